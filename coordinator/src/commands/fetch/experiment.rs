//! `coordinator fetch NAME`: downloads all runs of an experiment, and prints the conclusions of its latest command.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::shell::shell_path;
use roundhouse_results::model::terms::ComparisonTerms;
use roundhouse_text::quote::plain;
use roundhouse_text::run_id::brief;

use super::{FetchArgs, RunDownload, download, keep_terms};
use crate::client::CoordinatorConnection;
use crate::client::experiments::SeenComparison;
use crate::client::seen::SeenRun;
use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::{hint, note, notice, warning};
use crate::console::table::print;
use crate::console::warnings;
use crate::saved::comparison::baseline::CONCLUSION_FILE;
use crate::saved::runs::terms::{self, TERMS_FILE};

/// Downloads `runs`, which have the newest first, into one directory.
pub(super) async fn fetch(
    client: &CoordinatorConnection,
    args: &FetchArgs,
    runs: &[SeenRun],
    working_dir: &Path,
) -> anyhow::Result<()> {
    if args.record.is_some() {
        return Err(usage(format!(
            "`--record` takes one run, but `{}` is an experiment",
            args.run
        ))
        .hint(format!("name one of its runs, such as `{}`", brief(runs[0].run))));
    }

    let dir = args.output_dir.join(&args.run);
    let mut fetched = Vec::new();
    for run in runs.iter().rev().filter(|run| !run.is_held()) {
        let fetching = download(client, run, &dir, args.bytes_max);
        let RunDownload { path, .. } = fetching
            .await
            .with_context(|| format!("fetch run {}", brief(run.run)))?;

        keep_terms(run, &path, working_dir);
        fetched.push((run, path));
    }

    print(&format!("{}\n", dir.display()))?;
    note!(
        "fetched {}; `coordinator view {}` shows them in a browser",
        counted(fetched.len(), "run"),
        shell_path(&dir)
    );

    let is_working =
        |run: &SeenRun| !run.state.is_at_rest() || run.comparison().is_some_and(SeenComparison::is_working);
    if runs.iter().any(is_working) {
        notice!("the experiment is still in progress; fetch it again when it has finished");
    }
    print_conclusions(client, &fetched)
}

/// Prints the conclusions of each owner's latest command, and the caveats of all other runs.
fn print_conclusions(client: &CoordinatorConnection, fetched: &[(&SeenRun, PathBuf)]) -> anyhow::Result<()> {
    let methods: Vec<_> = fetched
        .iter()
        .filter_map(|(run, path)| Some((*run, run.comparison()?, path)))
        .collect();
    if methods.is_empty() {
        notice!("the coordinator has no conclusion for this experiment");
        hint!("if it is a comparison that an older release began, repeat its command with `--wait`");
    }

    let mut latest = methods.clone();
    latest.retain(|(run, own, _)| {
        methods
            .iter()
            .all(|(other, theirs, _)| other.owner != run.owner || theirs.number <= own.number)
    });
    if latest.len() < methods.len() {
        note!("earlier commands have their `{CONCLUSION_FILE}` in the directories of their methods");
    }

    let reasons: BTreeSet<&String> = latest
        .iter()
        .flat_map(|(_, comparison, _)| &comparison.reasons)
        .collect();
    for reason in reasons {
        notice!("{}", client.with_own_flags(reason));
    }

    let mut text = String::new();
    // The runs whose caveats the printed conclusions have.
    let mut concluded = BTreeSet::new();
    for (run, _, path) in latest
        .iter()
        .filter(|(_, comparison, _)| comparison.sentence.is_some())
    {
        let file = path.join(CONCLUSION_FILE);
        let mut conclusion =
            fs::read_to_string(&file).with_context(|| format!("read `{}`", file.display()))?;
        note!("the conclusion is saved in `{}`", file.display());
        if let Some(terms) = terms::read(&path.join(TERMS_FILE)) {
            warn_of_deleted_stages(&terms, fetched);
            if terms.has_saved_caveats() {
                concluded.extend([run.run.to_string(), terms.baseline]);
            } else {
                let lang = warnings::language_of(path);
                conclusion.extend(
                    terms
                        .caveats()
                        .iter()
                        .map(|caveat| format!("  {}\n", caveat.diagnostic(lang))),
                );
            }
        }

        if latest.len() > 1 {
            let owner = run.owner.as_ref().map(|owner| format!(" · {}", owner.name));
            text += &format!(
                "\n{} · {}{}\n",
                run.model,
                run.data_set,
                owner.unwrap_or_default()
            );
        }
        text.push('\n');
        for line in conclusion.lines() {
            text += &format!("{}\n", plain(line, usize::MAX));
        }
    }

    for (run, path) in fetched {
        let first_stage = run.first_stage();
        if !concluded.contains(&first_stage.to_string()) {
            let method = run
                .experiment
                .as_ref()
                .map(|part| format!(" · {}", part.method))
                .unwrap_or_default();
            warnings::print_caveats(&format!("run {} ({}{method})", brief(run.run), run.model), path);
        }
    }
    print(&text)
}

fn warn_of_deleted_stages(terms: &ComparisonTerms, fetched: &[(&SeenRun, PathBuf)]) {
    let stages = fetched.iter().map(|(run, _)| {
        run.later_stage()
            .map_or((run.run, 1), |stage| (stage.baseline, stage.number))
    });
    let numbers: BTreeSet<usize> = stages
        .filter(|(baseline, _)| baseline.to_string() == terms.baseline)
        .map(|(_, number)| number)
        .collect();

    if let Some(missing) = (1..=terms.later_stages.saturating_add(1)).find(|number| !numbers.contains(number))
    {
        warning!(
            "stage {missing} of its baseline was deleted, so `compare` and `view` may not reach that conclusion"
        );
    }
}
