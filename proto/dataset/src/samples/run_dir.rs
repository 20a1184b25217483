//! Reads the final programs in a run's problem directories. They are written as soon as each sample is generated, so
//! they survive a coordinator that is lost before it writes summary.json.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use roundhouse_proto::file_marks::{LOST, NO_PROGRAM, STOP_REASON};
use roundhouse_proto::{Digest, Language};
use roundhouse_text::quote::quoted;

use super::SamplesError;
use super::answer::is_not_generated;
use super::ids::ProblemIds;
use super::source::{RowOrigin, SampleRow, entries, read_text};
use crate::value::{JsonObject, RowValue};
use crate::{DatasetError, LoadedDataset, ProblemHead};

/// The file stem of a sample's program.
pub(super) const PROGRAM_STEM: &str = "final_solution";
/// The file that a run writes for every sample when it starts.
const STATEMENT_FILE: &str = "problem_statement.txt";
/// The name prefix of the directories of further samples, which are inside the first sample's directory.
const SAMPLE_PREFIX: &str = "sample_";

/// The directory of one problem in a run.
pub(super) struct ProblemDir {
    name: String,
    path: PathBuf,
}

/// Returns the problem directories in `dir`. There are none unless `dir` belongs to a run.
pub(super) fn problem_dirs(dir: &Path) -> Result<Vec<ProblemDir>, DatasetError> {
    let dirs = entries(dir)?
        .into_iter()
        .map(|(name, path)| ProblemDir { name, path });
    Ok(dirs
        .filter(|dir| dir.path.join(STATEMENT_FILE).is_file())
        .collect())
}

/// Returns one row for each sample of a run that has no summary.json.
pub(super) fn rows(
    run_dir: &Path,
    dirs: &[ProblemDir],
    usual: Language,
    loaded: &LoadedDataset,
) -> Result<Vec<SampleRow>, SamplesError> {
    let mut rows = Vec::new();
    for (dir, problem) in dirs.iter().zip(problems_of(dirs, loaded)?) {
        let problem = problem.ok_or_else(|| SamplesError::OtherStatement {
            path: run_dir.to_owned(),
            name: dir.name.clone(),
        })?;
        for (name, path) in dir.samples()? {
            rows.push(row(&name, &path, problem.source_id.clone(), usual)?);
        }
    }
    Ok(rows)
}

/// Adds the programs that a run has generated since it last wrote summary.json, from which `rows` come.
pub(super) fn complete(run_dir: &Path, rows: &mut [SampleRow], usual: Language) -> Result<(), DatasetError> {
    if !rows.iter().any(is_not_generated) {
        return Ok(());
    }

    let mut paths = HashMap::new();
    for dir in problem_dirs(run_dir)? {
        paths.extend(dir.samples()?);
    }

    for open in rows.iter_mut().filter(|row| is_not_generated(row)) {
        if let Some(instance_id) = open.fields.text("instance_id")
            && let Some((name, path)) = paths.get_key_value(instance_id)
            && let Some(id) = open.fields.text("source_id")
        {
            let language = super::language_of(open).ok().flatten().unwrap_or(usual);
            *open = row(name, path, id.to_owned(), language)?;
        }
    }
    Ok(())
}

impl ProblemDir {
    /// Returns the name within the run, and the path, of each sample's directory.
    fn samples(&self) -> Result<Vec<(String, PathBuf)>, DatasetError> {
        let mut samples = vec![(self.name.clone(), self.path.clone())];
        for (name, path) in entries(&self.path)? {
            if name.starts_with(SAMPLE_PREFIX) && path.is_dir() {
                samples.push((format!("{}/{name}", self.name), path));
            }
        }
        Ok(samples)
    }
}

/// Finds the problem of each directory. A name such as `problem_007` fits any data set, so the statement must match
/// too. A directory whose name is not an id is identified by its statement alone, if only one problem has it.
fn problems_of<'l>(
    dirs: &[ProblemDir],
    loaded: &'l LoadedDataset,
) -> Result<Vec<Option<&'l ProblemHead>>, DatasetError> {
    let ids = ProblemIds::new(loaded);
    let named: Vec<Option<&ProblemHead>> = dirs.iter().map(|dir| ids.problem(&dir.name)).collect();

    let mut candidates: Vec<&ProblemHead> = if named.contains(&None) {
        loaded.problems.iter().collect()
    } else {
        named.iter().flatten().copied().collect()
    };
    candidates.sort_by_key(|problem| problem.position);
    let by_statement = group_by_statement(&candidates, loaded);

    let mut problems = Vec::new();
    for (dir, named) in dirs.iter().zip(named) {
        let statement = read_text(&dir.path.join(STATEMENT_FILE))?;
        let matching = by_statement.get(&statement_digest(&statement)).map(Vec::as_slice);
        let problem = match (named, matching) {
            (Some(named), Some(matching)) if matching.contains(&named) => Some(named),
            (None, Some([only])) => Some(*only),
            _ => None,
        };
        problems.push(problem);
    }
    Ok(problems)
}

/// Groups problems by their [`statement_digest`].
fn group_by_statement<'l>(
    heads: &[&'l ProblemHead],
    loaded: &LoadedDataset,
) -> HashMap<Digest, Vec<&'l ProblemHead>> {
    let mut by_statement: HashMap<Digest, Vec<&ProblemHead>> = HashMap::new();
    let problems = loaded.unpack(heads.iter().copied(), &[]);
    for (head, unpacked) in heads.iter().zip(problems) {
        // A run cannot have contained a problem that cannot be unpacked.
        if let Ok(unpacked) = unpacked {
            let digest = statement_digest(&unpacked.problem.statement);
            by_statement.entry(digest).or_default().push(head);
        }
    }
    by_statement
}

/// Ignores line endings, which reading a file may change.
fn statement_digest(statement: &str) -> Digest {
    Digest::compute(statement.replace('\r', "").trim().as_bytes())
}

/// Builds the row for one sample, in the form of a result in summary.json.
fn row(name: &str, dir: &Path, id: String, usual: Language) -> Result<SampleRow, DatasetError> {
    let file = entries(dir)?
        .into_iter()
        .find(|(_, path)| path.file_stem().is_some_and(|stem| stem == PROGRAM_STEM));
    let program = file.as_ref().map(|(_, path)| read_text(path)).transpose()?;

    let mut fields = vec![("source_id", id), ("instance_id", name.to_owned())];
    match program {
        Some(program) if !is_infrastructure_note(&program) => fields.push(("code", program)),
        _ => fields.push(("outcome", "open".to_owned())),
    }

    // Several languages may have the same extension.
    let has_usual_extension =
        |path: &Path| path.extension().is_some_and(|ending| ending == usual.extension());
    let language = match file {
        Some((file_name, path)) if !has_usual_extension(&path) => file_name,
        _ => usual.to_string(),
    };
    fields.push(("language", language));

    let fields = fields
        .into_iter()
        .map(|(name, text)| (name.to_owned(), RowValue::Text(text)));
    Ok(SampleRow {
        place: quoted(name),
        fields: JsonObject(fields.collect()),
        origin: RowOrigin::ProblemDir,
    })
}

/// Whether a program's file holds only the comment that a run writes after an infrastructure error. The comment for a
/// model that wrote no program is different, and that sample counts as failed.
fn is_infrastructure_note(text: &str) -> bool {
    let mut lines = text.lines();
    let first = lines.next().unwrap_or_default();
    let Some(second) = lines.next() else {
        return first.starts_with(LOST);
    };

    is_failure_note(text) && !second.contains(STOP_REASON)
}

/// Whether a text is only the comment that a run writes in place of a missing program.
pub(super) fn is_failure_note(text: &str) -> bool {
    let first = text.lines().next().unwrap_or_default();
    let Some(comment_mark) = first.strip_suffix(&format!(" {NO_PROGRAM}")) else {
        return false;
    };
    text.lines().all(|line| line.starts_with(comment_mark))
}
