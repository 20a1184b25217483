//! `evaluate --samples RUN_DIR`: turns a run of that directory's programs into one that takes over their sessions.

use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use roundhouse_core::run::RunSpec;
use roundhouse_core::run::method_version::MethodVersion;
use roundhouse_core::runs::sources::LocalSource;
use roundhouse_dataset::BlobSpool;
use roundhouse_proto::run::benchmark::ProtocolDeparture;
use roundhouse_proto::{Digest, Payload, ProblemSpec};
use roundhouse_results::model::measurement::{Aspect, describe};
use roundhouse_results::model::settings::decides_column;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};

use super::sources::{RunSources, SourceDir};
use crate::console::exit_code::usage;
use crate::console::messages::note;
use crate::execute::local::stored::directory::read_blob;
use crate::plan::KnownRun;
use crate::plan::older_releases::wording;
use crate::spec::benchmark::split;

/// Makes the run in `dir` the source of `spec`, which has that run's programs as samples. If `spec` cannot take over
/// their sessions, it stays as it is.
pub(crate) fn for_samples(
    dir: &Path,
    spec: &mut RunSpec,
    parts: &mut BlobSpool,
) -> anyhow::Result<Option<RunSources>> {
    let adopted = adopt(dir, spec);
    match adopted.map_err(|error| one_line(&format!("{error:#}"), MESSAGE_CHARS_MAX)) {
        Ok(Some((adopted, source))) => {
            let given = spec.problems.iter().flat_map(|problem| &problem.given);
            for program in given.filter_map(|given| given.program) {
                parts.take(&program);
            }
            *spec = adopted;
            return Ok(Some(source));
        }
        Ok(None) if spec.evaluate_rounds => {
            return Err(usage("`--evaluate-rounds` needs a run that has rounds"));
        }
        Err(why) if spec.evaluate_rounds => {
            return Err(usage(format!("the run's rounds cannot be judged: {why}")));
        }
        Ok(None) => {}
        Err(why) => {
            note!("only the final programs are judged, without their rounds, tokens and cost: {why}");
        }
    }
    Ok(None)
}

/// Opens the run in `dir`, and also returns `spec` with that run's sessions. Returns `None` if it has none.
fn adopt(dir: &Path, spec: &RunSpec) -> anyhow::Result<Option<(RunSpec, RunSources)>> {
    let (source, run) = SourceDir::open(dir)?.context("the run has not begun")?;
    if source.spec.only_judges() {
        return Ok(None);
    }

    let mut adopted = with_sessions(&run, spec)?;
    if let Some(packages) = &source.known.packages {
        packages.pass_on(&mut adopted, |digest| read_blob(dir, digest));
    }

    let wanted = KnownRun::new("", &adopted);
    if wanted.fingerprints.asked != source.known.fingerprints.asked {
        let mut differences = source.known.differences(&wanted);
        differences.retain(|difference| matches!(difference.aspect, Aspect::Selection | Aspect::Asked));
        bail!(
            "the answers depend on what was asked, and {}",
            describe(&differences)
        );
    }

    if source.spec.evaluate_rounds && !adopted.evaluate_rounds {
        note!("keeping the run's `--evaluate-rounds`");
        adopted.evaluate_rounds = true;
    }
    Ok(Some((
        adopted,
        RunSources::new(vec![(source, run)], wanted.questions),
    )))
}

/// Returns the run that asks what `run` asked, and judges like `judging`, which has that run's programs.
fn with_sessions(run: &LocalSource, judging: &RunSpec) -> anyhow::Result<RunSpec> {
    let source = run.spec();
    let mut spec = judging.clone();
    let summary = run.summary();
    ensure!(
        !run.has_open_sessions(),
        "the run has not generated all of its samples"
    );
    ensure!(
        spec.problems.len() == source.problems.len(),
        "only some of the run's samples are selected"
    );

    let pairs = spec.problems.iter_mut().zip(&source.problems);
    for ((problem, asked), result) in pairs.zip(summary.problems) {
        let generation = result.generation.context("a sample ended with an error")?;
        let generated = generation.program.as_ref().map(Payload::digest);
        adopt_problem(problem, asked, generated)?;
    }

    ensure!(
        spec.session.language == source.session.language,
        "the run has another language"
    );
    spec.session = source.session.clone();
    spec.model_at = source.model_at.clone();
    if source.session.runs_tests() {
        spec.round_limits_rule = source.round_limits_rule;
    } else {
        spec.session.limits = judging.session.limits;
    }
    spec.prompts = source.prompts.clone();
    spec.prompt_set = source.prompt_set;
    spec.method_version = source.method_version.as_ref().map(|version| MethodVersion {
        number: version.number,
        ..MethodVersion::default()
    });

    adopt_departures(&mut spec, source)?;
    Ok(spec)
}

/// Replaces the problem's given program with what the source `asked`, provided that it `generated` no other program.
fn adopt_problem(
    problem: &mut ProblemSpec,
    asked: &ProblemSpec,
    generated: Option<Digest>,
) -> anyhow::Result<()> {
    let given = problem.given.take().and_then(|given| given.program);
    let is_other_program = generated.is_some() && generated != given;
    if problem.source_id != asked.source_id || is_other_program {
        bail!(
            "the program of `{}` is not the one that the run generated",
            asked.name
        );
    }

    wording::adopt(problem, asked);

    let asked = asked.clone();
    problem.reference = asked.reference;
    problem.recording = asked.recording;
    problem.completion = asked.completion;
    Ok(())
}

/// Keeps the departures from the protocol that concern judging, and takes the others from the source.
fn adopt_departures(spec: &mut RunSpec, source: &RunSpec) -> anyhow::Result<()> {
    let rules = &mut spec.data_set.benchmark;
    let earlier = &source.data_set.benchmark;
    let Some(departures) = &mut rules.departures else {
        return Ok(());
    };

    let benchmark = rules.name.as_ref().map(|name| split(name).0);
    let earlier_benchmark = earlier.name.as_ref().map(|name| split(name).0);
    ensure!(
        rules.name == earlier.name || (spec.judges_examples && benchmark == earlier_benchmark),
        "the run did not follow this benchmark's protocol"
    );

    departures.retain(concerns_judging);
    for departure in earlier.departures.iter().flatten() {
        if !concerns_judging(departure) {
            departures.push(departure.clone());
        }
    }
    Ok(())
}

fn concerns_judging(departure: &ProtocolDeparture) -> bool {
    decides_column(&departure.setting) || departure.setting == "quarantine"
}
