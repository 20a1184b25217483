//! Loads samples, which are programs that other tools generated for a data set's problems.
//!
//! Supports the sample files written by the benchmarks' own harnesses, and a run's files. Compression is detected in
//! the same way as for data sets. `source` and `run_dir` read the rows, `ids` matches each row to its problem, and
//! `answer` extracts the row's programs.

mod answer;
mod faults;
mod harness;
mod ids;
mod run_dir;
mod source;
mod unused_ids;

use std::collections::BTreeMap;
use std::error::Error;
use std::path::{Path, PathBuf};

use roundhouse_proto::Language;
use roundhouse_proto::amounts::{counted, plural};
use roundhouse_text::quote::quoted;

use self::answer::{AnswerFields, MatchedRow, RowAnswer};
use self::faults::{FaultKind, RowFault};
use self::ids::ProblemIds;
use self::source::SampleRow;
use self::unused_ids::{IdReading, UnusedIds};
use super::container::DataFile;
use super::error::joined;
use super::value::RowValue;
use super::{
    BasePromptError, Compression, DataSetLimits, DatasetError, LoadedDataset, ProblemHead, RowLayout,
    UnpackedProblem, wrapped_rows,
};

/// The maximum number of samples per problem.
pub const SAMPLES_MAX: usize = 1_000;
/// The maximum number of unknown ids listed in a message. Further ids are only counted.
const NAMED_IDS_MAX: usize = 30;

/// Converts the contents of a run's summary.json to one JSON object for each sample, with the program in `code`.
pub type SummaryReader = fn(&[u8]) -> Result<Vec<serde_json::Value>, Box<dyn Error + Send + Sync>>;

/// Why samples cannot be used.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum SamplesError {
    /// The file cannot be read.
    #[error(transparent)]
    File(#[from] DatasetError),
    /// A run's summary.json cannot be read.
    #[error("read samples from `{}`", path.display())]
    Summary {
        path: PathBuf,
        source: Box<dyn Error + Send + Sync>,
    },
    /// A directory has no samples.
    #[error(
        "read samples from `{}`: the directory has neither the files of a run nor programs such as \
         `HumanEval_0/0.{extension}`, and no JSON files with `completions`",
        path.display()
    )]
    Directory { path: PathBuf, extension: String },
    /// A problem directory of a run does not fit the data set.
    #[error(
        "read samples from `{}`: the statement in {} does not identify a problem of the data set",
        path.display(),
        quoted(name)
    )]
    OtherStatement { path: PathBuf, name: String },
    /// A row is malformed or ambiguous.
    #[error("read samples from `{}`, {place}: {why}", path.display())]
    Row {
        path: PathBuf,
        place: String,
        why: String,
    },
    /// Some answers are null. `place` is the row of the first one.
    #[error(
        "read samples from `{}`, {place}: an answer is null; found {} in all",
        path.display(),
        counted(count, "null answer")
    )]
    NullAnswers {
        path: PathBuf,
        place: String,
        count: usize,
    },
    /// A samples file has no problem ids, and it covers a different number of problems than the data set has.
    #[error(
        "read samples from `{}`: it has programs for {} and no ids, but the data set has {}",
        path.display(),
        counted(lists, "problem"),
        counted(problems, "problem")
    )]
    Order {
        path: PathBuf,
        lists: usize,
        problems: usize,
    },
    /// None of the samples belongs to a problem in the data set.
    #[error("read samples from `{}`: the data set has none of their problems: {ids}", path.display())]
    UnknownProblems { path: PathBuf, ids: String },
    /// The samples are in several languages.
    #[error(
        "read samples from `{}`, {place}: the program is in `{found}`, others are in `{expected}`",
        path.display()
    )]
    Languages {
        path: PathBuf,
        place: String,
        found: Language,
        expected: Language,
    },
    /// Some problems have no sample.
    #[error(
        "{missing} of {problems} problems {} no sample, such as {}",
        plural(missing, "has", "have"),
        quoted(first)
    )]
    Missing {
        missing: usize,
        problems: usize,
        first: String,
    },
    /// The samples come from a run that has not finished generating them.
    #[error(
        "the samples come from an unfinished run: {count} of them {} no program, such as one of {}",
        plural(count, "has", "have"),
        quoted(first)
    )]
    Unfinished { count: usize, first: String },
    /// A problem has too many samples.
    #[error("problem {} has more than {SAMPLES_MAX} samples", quoted(id))]
    TooMany { id: String },
}

/// A program to be judged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProgramSample {
    /// The source code.
    pub text: String,
    /// The lines that were added to the program, in order, such as `import sys`.
    pub added: Vec<String>,
    /// Whether the program must be judged unmodified. For example, this applies to a base model's completion that
    /// shares a source file with its tests.
    pub is_final: bool,
    /// Whether the text is a model's whole reply, from which the program has to be extracted.
    pub is_reply: bool,
    /// Whether the answer is empty, or is a run's note that the model wrote no program.
    pub lacks_program: bool,
    /// The name of the sample's directory, if it comes from a run.
    pub name_in_run: Option<String>,
}

/// What the user has said about a file of samples.
#[derive(Clone, Copy, Debug, Default)]
pub struct SampleOptions {
    /// The language of programs that do not specify one.
    pub language: Option<Language>,
    /// The number of problems that `--limit` selects.
    pub limit: Option<usize>,
    /// Whether every answer is a model's whole reply, whatever its field.
    pub are_replies: bool,
}

/// The samples (generated programs) for a data set's problems.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SampleSet {
    /// The answers for each problem position, in file order.
    by_position: BTreeMap<u32, Vec<RowAnswer>>,
    /// For each problem position, the number of samples that an unfinished run has not generated.
    not_generated: BTreeMap<u32, usize>,
    /// The rows whose answers are unusable, in file order. They count only if their problems are selected.
    faults: Vec<RowFault>,
    /// The number of samples for each id that is not in the data set.
    unknown: BTreeMap<String, usize>,
    /// The number of samples that belong to other variants of the benchmark.
    for_other_variants: usize,
    id_reading: IdReading,
    /// The language of all programs. `None` means Python.
    language: Option<Language>,
}

impl SamplesError {
    /// Suggests a next step to the user.
    pub fn hint(&self) -> Option<String> {
        let hint = match self {
            Self::File(DatasetError::NotFound { .. }) => "check the name after `--samples`",
            Self::File(error) => return error.hint(),
            Self::Directory { .. } => "`--language` names the language of the programs in a directory",
            Self::OtherStatement { .. } => "give the same `--benchmark` and `--problems` as for that run",
            Self::NullAnswers { .. } => {
                "a null may be a failed call, so ask the model again; if the model gave no answer, write `\"\"`, which \
                 scores as a failure"
            }
            Self::Missing { .. } => {
                "`--partial` judges only the problems that have samples; `--ids` and `--limit` choose problems"
            }
            Self::Unfinished { .. } => {
                "finish the run with `coordinator run --resume RUN_DIR`, or judge only the programs that exist with `--partial`"
            }
            Self::UnknownProblems { .. } => {
                "name the data set that the samples were written for with `--problems`"
            }
            Self::Order { .. } => {
                "if the samples are for the first N problems, add `--limit N`; otherwise name exactly their problems with \
                 `--problems`, or write rows with `task_id` and `solution`"
            }
            Self::Languages { .. } => {
                "judge the programs of each language by themselves, from a file of their own"
            }
            Self::Summary { path, .. } => {
                return Some(format!(
                    "a file with `summary` and `results` is read as a run's summary.json; if another tool wrote it, extract \
                     its rows with `{}`, and name the new file instead",
                    wrapped_rows::command(path, Compression::None, ".results[]")
                ));
            }
            Self::Row { .. } | Self::TooMany { .. } => return None,
        };
        Some(hint.to_owned())
    }
}

impl SampleSet {
    /// Reads the samples for a data set's problems from a file or directory.
    ///
    /// # Errors
    /// The error identifies the file, the row and the expected value. A bad answer to a known problem is left to
    /// [`Self::check`].
    pub fn read(
        path: &Path,
        loaded: &LoadedDataset,
        options: SampleOptions,
        read_summary: SummaryReader,
    ) -> Result<Self, SamplesError> {
        Self::from_rows_at(path, loaded, options, read_summary).map_err(|error| match error {
            SamplesError::Row { .. }
            | SamplesError::UnknownProblems { .. }
            | SamplesError::File(DatasetError::Foreign { .. }) => {
                wrapped_samples(path, loaded).map_or(error, SamplesError::File)
            }
            other => other,
        })
    }

    fn from_rows_at(
        path: &Path,
        loaded: &LoadedDataset,
        options: SampleOptions,
        read_summary: SummaryReader,
    ) -> Result<Self, SamplesError> {
        let default_language = options.language.unwrap_or(Language::Python3);
        let (path, mut rows) = source::rows(path, default_language, options.limit, loaded, read_summary)?;
        let row_count = rows.len();
        harness::convert(&mut rows, &loaded.info.layout);

        let ids = ProblemIds::new(loaded);
        let unused_ids = UnusedIds::new(loaded);
        let mut samples = Self {
            for_other_variants: row_count - rows.len(),
            id_reading: unused_ids.reading(&rows, &ids, &loaded.info.layout.title),
            ..Self::default()
        };
        let mut matched = Vec::new();
        for row in &rows {
            let id = ids.id_in(&row.fields).map_err(|why| row.error(&path, why))?;
            let problem = if samples.id_reading.are_own_ids {
                unused_ids.problem(&row.fields)
            } else {
                ids.problem(&id)
            };
            match problem {
                Some(problem) => matched.push(MatchedRow {
                    row,
                    problem,
                    copies: Vec::new(),
                }),
                None => *samples.unknown.entry(id).or_default() += answer::count(row),
            }
        }
        if matched.is_empty() && !rows.is_empty() {
            let ids = samples.unknown_ids();
            return Err(SamplesError::UnknownProblems { path, ids });
        }

        let fields = AnswerFields::classify(&mut matched, loaded, options)?;
        for row in &matched {
            if let Err(kind) = samples.add(row, &fields, default_language) {
                samples.faults.push(RowFault {
                    position: row.problem.position,
                    path: path.clone(),
                    place: row.row.place.clone(),
                    kind,
                });
            }
        }
        Ok(samples)
    }

    /// Adds the samples in a row, unless one of them is unusable.
    fn add(
        &mut self,
        matched: &MatchedRow<'_>,
        fields: &AnswerFields<'_>,
        default_language: Language,
    ) -> Result<(), FaultKind> {
        let MatchedRow { row, problem, .. } = matched;
        if answer::is_not_generated(row) {
            *self.not_generated.entry(problem.position).or_default() += 1;
            return Ok(());
        }

        let null_count = fields.null_count(row);
        if null_count > 0 {
            return Err(FaultKind::Nulls { count: null_count });
        }
        let found = language_of(row)
            .map_err(FaultKind::Malformed)?
            .unwrap_or(default_language);
        let new_answers = fields.samples(matched).map_err(FaultKind::Malformed)?;

        let expected = *self.language.get_or_insert(found);
        if found != expected {
            return Err(FaultKind::Language { found, expected });
        }

        let answers = self.by_position.entry(problem.position).or_default();
        if answers.len() + new_answers.len() > SAMPLES_MAX {
            let id = problem.source_id.clone();
            return Err(FaultKind::TooMany { id });
        }
        answers.extend(new_answers);
        Ok(())
    }

    /// Returns warnings about the samples that will not be judged.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if !self.unknown.is_empty() {
            warnings.push(format!(
                "skipping {} of {} that the data set does not have: {}",
                counted(self.unknown.values().sum::<usize>(), "sample"),
                counted(self.unknown.len(), "problem"),
                self.unknown_ids()
            ));
        }

        warnings.extend(self.id_reading.warning().map(str::to_owned));

        if self.for_other_variants > 0 {
            let samples = counted(self.for_other_variants, "sample");
            warnings.push(format!("skipping {samples} for another variant of the benchmark"));
        }

        if !self.not_generated.is_empty() {
            let count: usize = self.not_generated.values().sum();
            warnings.push(format!(
                "{} cannot be judged, because the run has not generated {}",
                counted(count, "sample"),
                plural(count, "it", "them")
            ));
        }
        warnings
    }

    fn unknown_ids(&self) -> String {
        let named = joined(self.unknown.keys().take(NAMED_IDS_MAX), ", ");
        match self.unknown.len().saturating_sub(NAMED_IDS_MAX) {
            0 => named,
            more => format!("{named} and {more} more"),
        }
    }

    /// Checks that the answers to `problems` are usable, that every problem has a sample and that all samples have been
    /// generated. If `is_partial` is set, one problem with a sample is enough.
    ///
    /// # Errors
    /// Fails if samples are unusable or missing.
    pub fn check(&self, problems: &[&ProblemHead], is_partial: bool) -> Result<(), SamplesError> {
        faults::check(&self.faults, problems)?;

        let not_generated = |problem: &&ProblemHead| self.not_generated.get(&problem.position);
        if !is_partial && let Some(first) = problems.iter().find(|problem| not_generated(problem).is_some()) {
            return Err(SamplesError::Unfinished {
                count: self.not_generated_count(problems),
                first: first.source_id.clone(),
            });
        }

        let mut without = problems.iter().filter(|problem| self.count(problem) == 0);
        let Some(first) = without.next() else {
            return Ok(());
        };
        let missing = 1 + without.count();
        if is_partial && missing < problems.len() {
            return Ok(());
        }

        Err(SamplesError::Missing {
            missing,
            problems: problems.len(),
            first: first.source_id.clone(),
        })
    }

    /// Counts the samples of `problems` that their run has not generated.
    pub fn not_generated_count(&self, problems: &[&ProblemHead]) -> usize {
        let counts = problems
            .iter()
            .filter_map(|problem| self.not_generated.get(&problem.position));
        counts.sum()
    }

    /// The language of all samples.
    pub fn language(&self) -> Language {
        self.language.unwrap_or(Language::Python3)
    }

    /// Returns the names of the samples that come from a run.
    pub fn names_in_run(&self) -> impl Iterator<Item = &str> {
        let answers = self.by_position.values().flatten();
        answers.filter_map(|answer| answer.sample.name_in_run.as_deref())
    }

    /// The number of samples of a problem.
    pub fn count(&self, problem: &ProblemHead) -> usize {
        self.by_position.get(&problem.position).map_or(0, Vec::len)
    }

    /// Returns the samples for a problem with the given layout.
    ///
    /// # Errors
    /// Fails if the code that precedes a completion cannot be built from the problem's row.
    pub fn for_problem(
        &self,
        unpacked: &UnpackedProblem,
        layout: &RowLayout,
    ) -> Result<Vec<ProgramSample>, BasePromptError> {
        let problem = &unpacked.problem;
        let prefix = || Ok(layout.base_prompt(unpacked, self.language())?.prefix);
        let answers = self.by_position.get(&problem.position).into_iter().flatten();
        answers.map(|answer| answer.sample(problem, prefix)).collect()
    }
}

/// Returns the refusal of a file whose samples are inside an object. A pipe cannot be read again to find out.
fn wrapped_samples(path: &Path, loaded: &LoadedDataset) -> Option<DatasetError> {
    if !path.is_file() {
        return None;
    }

    let file = DataFile::open(path, DataSetLimits::DEFAULT).ok()?;
    let ids = ProblemIds::new(loaded);
    wrapped_rows::for_samples(&file, |object| ids.id_in(object).is_ok())
}

/// Looks up a language by its name, its tag, or a file name such as `go_test.go`.
fn language_named(name: &str) -> Option<Language> {
    let extension = name.rsplit('.').next().unwrap_or(name);
    let mut all = Language::all().iter().copied();
    Language::from_tag(name).or_else(|| all.find(|language| language.extension() == extension))
}

/// Returns the language that a row specifies, if any.
fn language_of(row: &SampleRow) -> Result<Option<Language>, String> {
    match row.fields.get("language") {
        None | Some(RowValue::Null) => Ok(None),
        Some(RowValue::Text(name)) => language_named(name).map(Some).ok_or_else(|| {
            format!(
                "unknown language {}; expected {}",
                quoted(name),
                Language::expected()
            )
        }),
        Some(other) => Err(format!("expected a text in `language`, found {}", other.kind())),
    }
}

#[cfg(test)]
mod tests;
