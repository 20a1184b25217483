//! Reads the final programs in a run's problem directories. They are written as soon as each sample is generated, so
//! they survive a coordinator that is lost before it writes summary.json.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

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
        if let Some((name, path)) = open
            .fields
            .text("instance_id")
            .and_then(|name| paths.get_key_value(name))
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
        let further = entries(&self.path)?.into_iter();
        let further = further.filter(|(name, path)| name.starts_with(SAMPLE_PREFIX) && path.is_dir());
        let further = further.map(|(name, path)| (format!("{}/{name}", self.name), path));
        Ok([(self.name.clone(), self.path.clone())]
            .into_iter()
            .chain(further)
            .collect())
    }
}

/// Finds the problem of each directory. A name such as `problem_007` fits any data set, so the statement must match
/// too. A directory whose name is not an id is identified by its statement alone, if only one problem has it.
fn problems_of<'l>(
    dirs: &[ProblemDir],
    loaded: &'l LoadedDataset,
) -> Result<Vec<Option<&'l ProblemHead>>, DatasetError> {
    let ids = ProblemIds::of(loaded);
    let named = Vec::from_iter(dirs.iter().map(|dir| ids.problem(&dir.name)));
    let mut candidates = match named.contains(&None) {
        true => Vec::from_iter(&loaded.problems),
        false => named.iter().flatten().copied().collect(),
    };
    candidates.sort_by_key(|problem| problem.position);
    let mut by_statement: HashMap<Digest, Vec<&ProblemHead>> = HashMap::new();
    for (head, unpacked) in candidates
        .iter()
        .zip(loaded.unpack(candidates.iter().copied(), &[]))
    {
        // A run cannot have contained a problem that cannot be unpacked.
        if let Ok(unpacked) = unpacked {
            let digest = statement_digest(&unpacked.problem.statement);
            by_statement.entry(digest).or_default().push(head);
        }
    }
    let problem = |(dir, named): (&ProblemDir, Option<&'l ProblemHead>)| {
        let digest = statement_digest(&read_text(&dir.path.join(STATEMENT_FILE))?);
        let same = by_statement.get(&digest).map_or(&[][..], Vec::as_slice);
        Ok(match (named, same) {
            (None, [only]) => Some(*only),
            _ => named.filter(|named| same.contains(named)),
        })
    };
    dirs.iter().zip(named).map(problem).collect()
}

/// Ignores line endings, which reading a file may change.
fn statement_digest(statement: &str) -> Digest {
    Digest::of(statement.replace('\r', "").trim().as_bytes())
}

/// Builds the row for one sample, in the form of a result in summary.json.
fn row(name: &str, dir: &Path, id: String, usual: Language) -> Result<SampleRow, DatasetError> {
    let mut fields = vec![("source_id", id)];
    let mut files = entries(dir)?.into_iter();
    let file = files.find(|(_, path)| path.file_stem().is_some_and(|stem| stem == PROGRAM_STEM));
    let program = file.as_ref().map(|(_, path)| read_text(path)).transpose()?;
    match program.filter(|program| !is_infrastructure_note(program)) {
        Some(program) => fields.push(("code", program)),
        None => fields.push(("outcome", "open".to_owned())),
    }
    // Several languages may have the same extension.
    let other = file.filter(|(_, path)| path.extension().is_none_or(|own| own != usual.extension()));
    fields.push((
        "language",
        other.map_or_else(|| usual.to_string(), |(name, _)| name),
    ));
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
    match (lines.next(), lines.next()) {
        (Some(first), Some(second)) => first.strip_suffix(" Generation failed").is_some_and(|mark| {
            text.lines().all(|line| line.starts_with(mark)) && !second.contains(" stop reason: ")
        }),
        (only, _) => only.is_some_and(|line| line.starts_with("# lost: ")),
    }
}
