//! Resolves the command that `reproduce` has built, and compares its fingerprints with the run's.
//!
//! The check only warns. It calls no model, reads no key and downloads nothing.

use std::path::Path;

use anyhow::Context as _;
use roundhouse_core::run::fingerprint::RunFingerprints;
use roundhouse_proto::ApiFormat;
use roundhouse_results::analysis::recipe::{ProgramSource, RunRecipe};
use roundhouse_results::model::measurement::{Difference, Measurement, describe};
use roundhouse_results::model::provenance::RECORDED_PREFIX;
use roundhouse_server::driver::stamp;
use roundhouse_worker::external::MethodPlace;

use super::{CommandParser, URL_PLACEHOLDER};
use crate::console::messages::{hint, note, warning};
use crate::messages::list::MessageList;
use crate::request::judging::RuleChoice;
use crate::request::machine::Machine;
use crate::request::options::RunOptions;
use crate::request::{AnswerSource, RunRequest};
use crate::spec::build::RunDraft;
use crate::spec::inputs::RunInputs;

/// Stands for the address that the user has yet to fill in. It is only parsed.
const UNKNOWN_URL: &str = "https://model.invalid/v1";

/// What the check has found.
enum Finding {
    /// How the command differs from the run.
    Compared(Vec<Difference>),
    /// Why nothing could be compared.
    Unknown(&'static str),
}

/// Warns if the command `words` would fail, or would give another run than that of `recipe`.
pub(super) fn warn_of_differences(recipe: &RunRecipe, words: &[String], parse: CommandParser) {
    // The command says all about its problems when it runs.
    let mut dropped = MessageList::default();
    let request = parse(&with_address(words), &mut dropped);
    let finding = request.and_then(|request| compare(recipe, request, &mut dropped));

    match finding {
        Ok(Finding::Compared(changes)) if changes.is_empty() => {}
        Ok(Finding::Compared(changes)) => warning!(
            "the command does not repeat the run exactly, because {}",
            describe(&changes)
        ),
        Ok(Finding::Unknown(reason)) => {
            note!("it is unknown whether the command repeats the run exactly, because {reason}");
        }
        Err(error) => warning!("the command would fail here: {error:#}"),
    }

    if let Some(rule) = &recipe.checker_rule
        && words.contains(rule)
    {
        hint!("name the run's checker or interactor with `--comparator`, as in `--comparator checker:FILE`");
    }
    if recipe.has_quarantine && !words.iter().any(|word| word == "--quarantine") {
        hint!("name the run's quarantine list with `--quarantine FILE`");
    }
}

/// Warns if the method in `main_file` would find other files than the run has recorded.
pub(super) fn warn_of_method_files(recipe: &RunRecipe, main_file: &Path) -> anyhow::Result<()> {
    if recipe.method_files.is_empty() {
        note!("only the method's main file was compared, because the run recorded no other");
        return Ok(());
    }

    let place = MethodPlace::new(main_file).context("find the method's files")?;
    let differing = place.differing_files(&recipe.method_files);
    if differing.is_empty() {
        note!("the method's recorded files are unchanged; any others were not compared");
    } else {
        let change = Difference::for_method_files(&differing);
        warning!("the command does not repeat the run exactly, because {change}");
    }
    Ok(())
}

fn with_address(words: &[String]) -> Vec<String> {
    let mut words = words.to_vec();
    let placeholder = ["--base-url", URL_PLACEHOLDER];
    if let Some(index) = words.windows(2).position(|pair| pair == placeholder) {
        UNKNOWN_URL.clone_into(&mut words[index + 1]);
    }
    words
}

fn compare(
    recipe: &RunRecipe,
    request: RunRequest<Machine>,
    messages: &mut MessageList,
) -> anyhow::Result<Finding> {
    let mut options = request.options;
    if reads_pipe(&options) {
        return Ok(Finding::Unknown("one of its files can be read only once"));
    }

    // A fleet's run needs no endpoint or key here. The API of a conversation belongs to the endpoint.
    options.api = options.api.filter(|api| *api == ApiFormat::Completions);
    let inputs = match &request.answers {
        AnswerSource::Samples(samples) => RunInputs::for_samples(&options, samples, messages)?,
        AnswerSource::Model | AnswerSource::StoredRun(_) => RunInputs::for_fleet(&options, None, messages)?,
    };

    let Some(recorded) = &recipe.fingerprints else {
        return Ok(Finding::Unknown("the run's release recorded no fingerprints"));
    };
    if inputs.check_before_download(&options, messages)? {
        return Ok(Finding::Unknown("the benchmark's data is not downloaded"));
    }

    let problems = inputs.load(&options, messages)?;
    let mut draft = RunDraft::new(&options, &inputs, &problems, messages)?;
    draft.environment = Some(draft.local_environment(&request.place.host));
    let (spec, _) = draft.build_spec(stamp())?;

    let current = RunFingerprints::compute(&spec);
    Ok(Finding::Compared(changes(&recipe.source, recorded, &current)))
}

/// Whether the check would use up an input of the command, or wait for one that has been read already.
fn reads_pipe(options: &RunOptions) -> bool {
    let mut paths: Vec<&Path> = options.problems.iter().map(AsRef::as_ref).collect();
    paths.extend(options.judging.quarantine.as_deref());
    if let Some(model) = &options.model {
        paths.extend(model.strip_prefix(RECORDED_PREFIX).map(Path::new));
    }
    if let Some(RuleChoice::Checker(file)) = &options.judging.comparator {
        paths.push(&file.path);
    }

    paths
        .iter()
        .any(|path| path.exists() && !path.is_file() && !path.is_dir())
}

fn changes(source: &ProgramSource, recorded: &RunFingerprints, current: &RunFingerprints) -> Vec<Difference> {
    let earlier = Measurement::from_fingerprints(recorded);
    let mut changes = earlier.differences(&Measurement::from_fingerprints(current));
    changes.retain(|change| must_match(&change.name, source, recorded));
    changes
}

/// Whether a faithful repetition has the run's value for this part.
fn must_match(part: &str, source: &ProgramSource, recorded: &RunFingerprints) -> bool {
    match part {
        // The user chooses the server, and the command names the problems of a retry itself.
        "endpoint" | "retry-of" => false,
        // A fleet's run does not record the environment.
        "environment" => recorded.part(part).is_some_and(|id| id != "null"),
        // Given programs are already extracted and patched, and `stored-answers` compares them.
        "extraction" | "extraction-version" | "patch" | "prompts" | "repeat-rules" | "reasoning-limit"
        | "long-answer-limit" => !matches!(source, ProgramSource::Given(_)),
        _ => true,
    }
}
