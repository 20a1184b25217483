//! Asks the workers for their copies of a method, and says where those differ or could not be checked.
//!
//! The workers hash the main file, and the files that the stored samples of the experiment have read. Paths are relative to the
//! main file's directory.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::run::RunSpec;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::check::CheckQuestion;
use roundhouse_proto::method_files::FileContent;
use roundhouse_proto::{MethodId, MethodSelector};
use roundhouse_text::quote::quoted;
use roundhouse_worker::external::{InstalledMethod, MethodPlace};

use crate::client::CoordinatorConnection;
use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::warning;
use crate::messages::list::MessageList;
use crate::plan::copies::{DifferingFile, MethodCopies, RecordedRun};
use crate::plan::{KnownRun, Step};

/// The most files or workers that one list names.
const LISTED_MAX: usize = 4;

/// Finds out what the stored `versions` have read, and what those files contain on the workers that offer `method`.
pub(super) async fn gather(
    client: &CoordinatorConnection,
    method: MethodSelector<'_>,
    versions: &[&mut KnownRun],
) -> anyhow::Result<MethodCopies> {
    let mut runs = BTreeMap::new();
    for run in versions {
        let recorded = RecordedRun {
            version: run.method.as_ref().map_or(1, |method| method.number),
            has_main_file: run
                .method
                .as_ref()
                .is_some_and(|stored| stored.id.is_same_code(method.id)),
            settings: run.fingerprints.run_id(""),
            inspection: client.inspect(run.id).await?,
        };
        runs.insert(run.id, recorded);
    }

    let question = CheckQuestion::Files {
        method: method.id.clone(),
        is_named: method.is_named,
        names: Vec::new(),
    };
    let ids: Vec<_> = runs.keys().copied().collect();
    let checked = client.hash_on_workers(question, &ids).await?;
    let mut workers = checked.answers;
    workers.sort_by(|a, b| a.worker.cmp(&b.worker));

    Ok(MethodCopies {
        workers,
        runs,
        own_files: checked.own_files.into_iter().collect(),
        source_ticket: checked.source_ticket,
    })
}

/// Warns about the workers' present copies, before `step` pays for anything.
///
/// # Errors
/// Fails if the step would ask for samples although the workers' copies have begun to differ.
pub(super) fn review(
    copies: &MethodCopies,
    method: &MethodId,
    step: &Step,
    warnings: &mut MessageList,
) -> anyhow::Result<()> {
    let name = quoted(&method.name);
    let (established, new): (Vec<_>, Vec<_>) = copies
        .differing_files()
        .into_iter()
        .partition(|file| file.is_established);

    if !new.is_empty() && step.unpaid_count() > 0 {
        return Err(usage(describe(&name, &new)).hint(
            "copy the same files to all of these workers, or drain those that lack the edit; if a file must differ \
             between hosts, use an environment variable instead, or draw all samples again under another `--name`",
        ));
    }

    // A finished run has a caveat for the copies that its own samples have read.
    let differing = if step.unpaid_count() > 0 { established } else { new };
    if !differing.is_empty() {
        warnings.warning(describe(&name, &differing));
    }
    if !copies.runs.is_empty() {
        warn_of_unchecked(copies, &name, step, warnings);
    }
    Ok(())
}

/// Prints the warnings about the files that the run `spec` has read, which may have been unknown when it was planned.
pub(crate) async fn review_afterwards(
    client: &CoordinatorConnection,
    spec: &RunSpec,
    step: &Step,
    own: Option<&InstalledMethod>,
) -> anyhow::Result<()> {
    let Some(method) = &spec.session.external else {
        return Ok(());
    };
    if step.unpaid_count() == 0 && own.is_none() {
        return Ok(());
    }

    // The coordinator may have given the run an id of its owner's.
    let mut run = step.run.clone();
    run.id = spec.run;
    let selector = MethodSelector {
        id: &method.id,
        is_named: own.is_none(),
    };
    let copies = gather(client, selector, &[&mut run]).await?;

    // A caveat names a file that the samples have read in several forms. It names one that only some hosts have only if
    // the snapshot of the source shows that, which leaves out files such as `.env`, and workers that joined later.
    let mut differing = copies.differing_files();
    differing.retain(|file| !file.is_established);
    if !differing.is_empty() && step.unpaid_count() > 0 {
        warning!("{}", describe(&quoted(&method.id.name), &differing));
    }

    if let Some(own) = own
        && let Some(files) = own_differences(own, &copies.runs[&spec.run].inspection.files)
    {
        warning!("the score is not that of your copy of the method, which differs in {files}");
    }
    Ok(())
}

/// Lists the files below the directory of the client's method `own` that have none of the `known` contents.
pub(super) fn own_differences(
    own: &InstalledMethod,
    known: &BTreeMap<String, BTreeSet<FileContent>>,
) -> Option<String> {
    let place = MethodPlace::new(&own.path).ok()?;
    let differing: Vec<&String> = known
        .iter()
        .filter(|(name, contents)| place.contains(name) && !contents.contains(&place.content(name)))
        .map(|(name, _)| name)
        .collect();

    (!differing.is_empty()).then(|| listed(&differing))
}

/// Quotes the first few of some untrusted names.
pub(super) fn listed(names: &[impl AsRef<str>]) -> String {
    let quoted: Vec<String> = names.iter().map(|name| quoted(name.as_ref())).collect();
    shortened(quoted, "other").join(", ")
}

/// Names groups of workers, in words that fit after "between".
pub(super) fn listed_groups<'a, N: AsRef<str> + 'a>(groups: impl Iterator<Item = &'a [N]>) -> String {
    let name_group = |workers: &[N]| match workers {
        [_] => listed(workers),
        _ => format!("({})", listed(workers)),
    };
    shortened(groups.map(name_group).collect(), "other group").join(" and ")
}

fn shortened(mut entries: Vec<String>, rest: &str) -> Vec<String> {
    if entries.len() > LISTED_MAX {
        let others = counted(entries.len() - LISTED_MAX, rest);
        entries.truncate(LISTED_MAX);
        entries.push(others);
    }
    entries
}

fn describe(method: &str, files: &[DifferingFile<'_>]) -> String {
    let clause = |file: &DifferingFile<'_>| {
        let groups = listed_groups(file.workers.iter().map(Vec::as_slice));
        format!("{} differs between {groups}", quoted(file.name))
    };

    let clauses = shortened(files.iter().map(clause).collect(), "other file");
    format!(
        "the workers have different copies of the method {method}: {}",
        clauses.join("; ")
    )
}

fn warn_of_unchecked(copies: &MethodCopies, method: &str, step: &Step, warnings: &mut MessageList) {
    let silent = copies.workers.iter().filter(|worker| worker.answer.is_none());
    let silent: Vec<&String> = silent.map(|worker| &worker.worker).collect();
    let outside: Vec<String> = copies
        .unchecked_files(step.answering_run().id)
        .into_iter()
        .collect();

    if copies.workers.is_empty() {
        warnings.warning(format!(
            "the files of {method} were not checked, because no connected worker offers it; it counts as the version \
             that was last submitted"
        ));
    } else if !silent.is_empty() {
        warnings.warning(format!(
            "the files of {method} were not checked on {}, which did not answer within a minute",
            listed(&silent)
        ));
    } else if !outside.is_empty() {
        warnings.warning(format!(
            "some files of {method} were not checked, because a worker has never read them, and may find them outside the \
             method's directory: {}",
            listed(&outside)
        ));
    } else {
        return;
    }

    if step.reused.count > 0 {
        warnings.hint("if you have edited them, add `--new`");
    }
}
