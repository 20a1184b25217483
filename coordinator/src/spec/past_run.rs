//! Decides what `evaluate --samples RUN_DIR` takes from that run: its benchmark, its judging flags, and its sessions
//! or its replies.

mod benchmark;

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use roundhouse_proto::ExtractionVersion;
use roundhouse_proto::run::benchmark::ComparatorOrigin;
use roundhouse_proto::wire::NAME_MAX_BYTES;
use roundhouse_results::analysis::recorded_rules::{FinalPrograms, RecordedRules};
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::model::summary::SummaryDocument;
use roundhouse_storage::data_dir::state_dir_of;
use roundhouse_storage::single_run;
use roundhouse_text::line::one_line;

use super::kept_flags;
use crate::messages::list::MessageList;
use crate::request::options::RunOptions;
use crate::request::{RunContent, SampleSource};

/// Completes a request to judge `samples`, if they are the directory of a run that has recorded its rules.
///
/// # Errors
/// Fails if the benchmark in `options` cannot be read, or if neither they nor the run say where the problems are.
pub fn complete(
    options: &mut RunOptions,
    samples: &mut SampleSource,
    messages: &mut MessageList,
) -> anyhow::Result<()> {
    let Some(run) = read_rules(&samples.path) else {
        return Ok(());
    };
    benchmark::keep(&run.data_set, options, messages)?;

    let content = choose_content(&run, options, messages);
    samples.run_content = Some(content);
    if content == RunContent::Replies {
        messages.note(
            "the programs are extracted from the run's replies again, and judged without their rounds, \
             tokens and cost",
        );
        samples.keeps_sessions = false;
        options.patch = run.patch;
        // Tables compare no extraction for given programs, so the name has to show it.
        if let Some(rule) = options.extraction {
            options
                .model
                .get_or_insert_with(|| format!("{} (extraction {rule})", run.model));
        }
        if std::mem::take(&mut options.evaluate_rounds) {
            messages
                .warning("`--evaluate-rounds` has no effect, because `--extraction` replaces the programs");
        }
    } else if options.judging.no_patch && run.patch {
        messages.warning("`--no-patch` does not remove what the run has added to its programs");
        messages.hint(format!(
            "add `--extraction {}` to take the programs from its replies again",
            run.extraction
        ));
    }

    options.model.get_or_insert_with(|| run.model.clone());
    // The sessions of a run bring its method with them.
    let lacks_method = !samples.keeps_sessions || run.final_programs == FinalPrograms::Given;
    if lacks_method && options.given_method.is_none() {
        options.given_method = run.method.as_deref().map(as_name);
    }

    if run.evaluate_rounds && !samples.keeps_sessions {
        messages.warning("the run had `--evaluate-rounds`, but only its final programs are judged");
    }
    kept_flags::keep(&run, options, messages)?;

    let is_older = run.data_set.benchmark.comparator_origin == ComparatorOrigin::OlderRelease;
    if is_older && options.benchmark.is_none() && options.judging.comparator.is_none() {
        samples.former_comparator = run.comparator.parse().ok();
    }
    Ok(())
}

/// Shortens a method with long arguments to a name that a coordinator accepts.
fn as_name(method: &str) -> String {
    let mut name = one_line(method, NAME_MAX_BYTES);
    name.truncate(name.floor_char_boundary(NAME_MAX_BYTES));
    name
}

/// Reads a local run's specification, which exists from its start, or else the summary.
fn read_rules(run_dir: &Path) -> Option<RecordedRules> {
    if let Ok(data_dir) = state_dir_of(run_dir)
        && let Ok((spec, _)) = single_run::submitted(&data_dir)
    {
        return RecordedRules::from_spec(&spec);
    }

    // A damaged summary is reported when the samples are read from it.
    let file = File::open(run_dir.join(SUMMARY_FILE)).ok()?;
    let summary = SummaryDocument::read(BufReader::new(file)).ok()?;
    RecordedRules::from_summary(summary)
}

/// Decides whether `--extraction` is applied to the run's replies. If it cannot be, says why and drops the flag.
fn choose_content(run: &RecordedRules, options: &mut RunOptions, messages: &mut MessageList) -> RunContent {
    let Some(rule) = options.extraction else {
        return RunContent::Programs;
    };

    let removes_patches = options.judging.no_patch && run.patch;
    let is_same_rule = rule == run.extraction && run.extraction_version == ExtractionVersion::CURRENT;
    let obstacle = match run.final_programs {
        FinalPrograms::LastReply if is_same_rule && !removes_patches => {
            messages.notice(format!(
                "the run already used `--extraction {rule}`, so its programs stay the same"
            ));
            return RunContent::Programs;
        }
        FinalPrograms::LastReply => return RunContent::Replies,
        FinalPrograms::ChosenRound => "tests chose the run's final programs among its rounds",
        FinalPrograms::Completed => "the run has a base model's completions, and no replies",
        FinalPrograms::External => "an external method chose the run's programs",
        FinalPrograms::Given => "the run was given its programs, and has no replies",
    };

    messages.warning(format!("`--extraction` has no effect, because {obstacle}"));
    options.extraction = None;
    RunContent::Programs
}
