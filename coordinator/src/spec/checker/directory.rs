//! Matches the files in the `--checkers` directory to problems.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use anyhow::{Context, bail};
use roundhouse_dataset::ProblemHead;
use roundhouse_proto::checker::{CPP_EXTENSIONS, CheckerFile, CheckerKind};
use roundhouse_text::quote::quoted;

use crate::messages::list::MessageList;

/// Returns the checkers and interactors in a directory, keyed by problem position. Warns about files that match no
/// problem.
///
/// # Errors
/// Fails if the directory cannot be read, or if it has two checkers or two interactors for the same problem.
pub(super) fn checkers(
    directory: &Path,
    problems: &[ProblemHead],
    messages: &mut MessageList,
) -> anyhow::Result<BTreeMap<u32, CheckerFile>> {
    // Match each file name against the ids, so that a data set id is never used as a path. If a file name matches both
    // an id and a problem name, the id wins.
    let names = problems.iter().map(|problem| (problem.name(), problem));
    let ids = problems
        .iter()
        .map(|problem| (problem.source_id.replace('/', "_"), problem));
    let by_name: HashMap<_, _> = names.chain(ids).collect();

    let mut paths: Vec<_> = std::fs::read_dir(directory)
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect())
        .with_context(|| format!("read the directory of checkers `{}`", directory.display()))?;
    paths.sort();

    let mut checkers = BTreeMap::new();
    let mut interactors = BTreeMap::new();
    let mut unused = Vec::new();
    for path in paths {
        let file_name = path.file_name().unwrap_or_default().to_string_lossy();
        let Some((name, kind)) = parse(&file_name) else {
            continue;
        };
        let Some(problem) = by_name.get(name) else {
            unused.push(file_name.into_owned());
            continue;
        };

        let (files, what) = match kind {
            CheckerKind::Checker => (&mut checkers, "checkers"),
            CheckerKind::Interactor => (&mut interactors, "interactors"),
        };
        if let Some(other) = files.insert(problem.position, CheckerFile::new(kind, &path)) {
            bail!(
                "problem {} has two {what}, `{}` and {}; expected one",
                quoted(&problem.source_id),
                other.path.display(),
                quoted(&file_name)
            );
        }
    }

    if let Some(first) = unused.first() {
        messages.warning(format!(
            "{} of the files in `{}` match no problem, such as {}",
            unused.len(),
            directory.display(),
            quoted(first)
        ));
    }

    for (position, mut interactor) in interactors {
        interactor.then_checker = checkers.remove(&position).map(|checker| checker.path);
        checkers.insert(position, interactor);
    }
    Ok(checkers)
}

/// Parses a file name into the problem name and the checker kind. Returns `None` if the file is not a program.
fn parse(file_name: &str) -> Option<(&str, CheckerKind)> {
    let (stem, extension) = file_name.rsplit_once('.')?;
    let is_program = extension == "py" || CPP_EXTENSIONS.contains(&extension);
    if !is_program || stem.starts_with('.') {
        return None;
    }

    match stem.strip_suffix(".interactor") {
        Some(name) => Some((name, CheckerKind::Interactor)),
        None => Some((stem, CheckerKind::Checker)),
    }
}
