//! Contest packages: problems that come as a directory or a zip each.
//!
//! `search` finds the packages, and the rows that give them statements. `files` opens one, the reader of its format makes
//! a `description`, and `cases` reads its tests. A problem stays in memory if the data set's budget allows it, and is
//! otherwise read again when it is selected. Nothing in a package is ever run here.
//!
//! A reader refuses a package whose verdicts would be wrong. If they only could be, it records a *finding*, which stands
//! beside the score. `keys` and `unused` make findings of whatever no reader has used.

mod cases;
pub mod checked;
mod description;
mod dmoj;
mod files;
pub(crate) mod foreign;
mod kattis;
mod keys;
pub mod languages;
mod lightcp;
pub(crate) mod search;
mod statement;
pub mod submissions;
mod unused;
mod yaml;

use std::path::PathBuf;
use std::sync::Arc;

use roundhouse_proto::package::PackageRules;
use roundhouse_proto::run::benchmark::{PackageFormat, PackagePoints};
use roundhouse_proto::{Digest, Problem, TaskType, TestSet};
use serde::{Deserialize, Serialize};

use self::cases::{PackageTests, TestContents};
use self::description::{Description, Surroundings, other_limit};
use self::files::PackageFiles;
use self::languages::AllowedLanguages;
use self::statement::Statement;
use self::submissions::{LimitDerivation, Submission, SubmissionLabel};
use crate::{DatasetError, ProblemHead, RowPurpose, UnpackedProblem};

/// How LaTeX, Markdown and HTML refer to a picture.
const PICTURE_MARKS: [&str; 4] = ["\\includegraphics", "\\illustration", "![", "<img"];

/// The file in which a contest lists its problems, with their time limits.
const CONTEST_PROBLEMS_FILE: &str = "problems.yaml";

/// Why a package cannot be judged, as a clause such as "it uses a static validator". It may quote the package.
type Refusal = String;

/// The `[packages]` table of a benchmark whose problems are contest packages.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct PackageKeys {
    /// The subdirectories that hold the packages, if the directory that the user names has them.
    directories: Vec<String>,
    /// The file of rows in that directory.
    rows: Option<String>,
    /// Whether the rows say which problems there are.
    needs_rows: bool,
    /// Its subdirectories that may hold `testlib.h`.
    testlib: Vec<String>,
    /// Which points a problem has.
    pub points: PackagePoints,
    /// How to get the packages, if they cannot be downloaded by name.
    pub source: Option<String>,
    /// A caveat for everyone who reads a score.
    pub warning: Option<String>,
    /// The download that the benchmark was checked with.
    pub checked: Option<checked::CheckedDownload>,
    /// The field that holds a model's reply in the answer files of the benchmark's harness.
    pub(crate) reply: Option<String>,
}

/// What a problem has from its package, beyond its statement, tests and programs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PackageDetails {
    /// The package's format.
    pub format: PackageFormat,
    /// How programs are judged. A C++ validator may still lack `testlib.h`.
    pub rules: PackageRules,
    /// `None` if it takes answers in every language.
    pub languages: Option<AllowedLanguages>,
    /// The submissions, by the index of their [`Program`](roundhouse_proto::Program).
    pub submissions: Vec<Submission>,
    /// The number of submissions that consist of several files, or are in an unknown language.
    pub unread_submission_count: usize,
    /// The statement as release 0.5 sent it to a model.
    pub earlier_statement: String,
    /// Whether the judge adds code of its own to every program.
    pub is_linked: bool,
    /// The time limit that the package or its contest states. Only this one is shown to a model.
    pub stated_time_limit_ms: Option<u64>,
    /// Whether only the contest states that limit.
    pub has_contest_limit: bool,
    /// What could make its verdicts wrong, each as a clause. The texts are untrusted.
    pub findings: Vec<String>,
    /// How the time limit would follow from the submissions.
    pub derivation: Option<LimitDerivation>,
    /// The file that takes a derived time limit.
    pub limits_file: PathBuf,
    /// Whether the statement refers to pictures, which a model does not get.
    pub has_pictures: bool,
}

/// Where a package is, and what it gets from its surroundings.
#[derive(Clone, Debug, Default)]
pub(crate) struct PackageSource {
    path: PathBuf,
    /// The canonical form of the path that the user named.
    boundary: PathBuf,
    points: PackagePoints,
    testlib: Option<Arc<[u8]>>,
    /// The statement from a row, which replaces the package's own.
    statement: Option<String>,
    /// The limit from [`submissions::TIME_LIMITS_FILE`].
    time_limit_ms: Option<u64>,
    /// The limit from [`CONTEST_PROBLEMS_FILE`], or why that file cannot be read.
    contest_limit_ms: Option<Result<u64, Refusal>>,
    /// The problem as it was listed, without its position.
    kept: Option<Box<UnpackedProblem>>,
    /// What [`ReadPackage::digest`] was when the package was listed.
    digest: Option<Digest>,
    /// A hash of every field that its problem had then.
    pub(crate) problem_digest: Option<Digest>,
}

/// A package whose description and tests have been read.
struct ReadPackage {
    files: PackageFiles,
    description: Description,
    tests: PackageTests,
}

impl PackageSource {
    /// Reads the problem of a package that has been listed.
    pub(crate) fn unpack(&self, head: &ProblemHead) -> Result<UnpackedProblem, DatasetError> {
        if let Some(kept) = &self.kept {
            let mut unpacked = UnpackedProblem::clone(kept);
            unpacked.problem.position = head.position;
            return Ok(unpacked);
        }

        let package = self.read_again(head)?;
        Ok(self.problem(head, package))
    }

    fn problem(&self, head: &ProblemHead, package: ReadPackage) -> UnpackedProblem {
        let ReadPackage {
            files,
            description,
            tests,
        } = package;

        let stated_time_limit_ms = description
            .time_limit_ms
            .or_else(|| self.limit_of_contest(&files));

        let package_submissions = submissions::read(&files, description.answers.languages.as_ref());
        let mut submissions = Vec::new();
        let mut solutions = Vec::new();
        let mut incorrect_solutions = Vec::new();
        for (submission, program) in package_submissions.programs {
            if submission.label == SubmissionLabel::Accepted {
                solutions.push(program);
            } else {
                incorrect_solutions.push(program);
            }
            submissions.push(submission);
        }

        let statement = description.statement.unwrap_or_default();
        let package = PackageDetails {
            format: description.format,
            rules: tests.rules,
            languages: description.answers.languages,
            submissions,
            unread_submission_count: package_submissions.unread_count,
            earlier_statement: statement.earlier,
            is_linked: statement::is_linked(&files),
            stated_time_limit_ms,
            has_contest_limit: stated_time_limit_ms != description.time_limit_ms,
            findings: files.findings(),
            derivation: description.derivation,
            limits_file: self.limits_file(),
            has_pictures: PICTURE_MARKS.iter().any(|mark| statement.text.contains(mark)),
        };
        let problem = Problem {
            position: head.position,
            source_id: head.source_id.clone(),
            statement: statement.text,
            tests: TestSet { cases: tests.cases },
            time_limit_ms: stated_time_limit_ms.or(self.time_limit_ms),
            memory_limit_bytes: description.memory_limit_bytes,
            solutions,
            incorrect_solutions,
            task: TaskType::Stdio,
        };

        UnpackedProblem {
            problem,
            package: Some(Box::new(package)),
            checker: None,
            language: None,
            ignored: Vec::new(),
            excerpts: Vec::new(),
            unscored_tests: Vec::new(),
            skip_mark: None,
            has_doubtful_guard: false,
            purpose: RowPurpose::Score,
            is_forgeable: false,
            base_fields: crate::value::JsonObject::default(),
            starter: crate::rows::starter::StarterCode::default(),
            data_files: None,
        }
    }

    /// Reads a listed package with the contents of its tests, and checks that it has not changed since.
    fn read_again(&self, head: &ProblemHead) -> Result<ReadPackage, DatasetError> {
        let refuse = |why| DatasetError::Package {
            id: head.source_id.clone(),
            why,
        };
        if let Some(why) = &head.refusal {
            return Err(refuse(why.to_string()));
        }

        match self.read().map_err(refuse)? {
            Some(package) if Some(package.digest()) == self.digest => Ok(package),
            _ => Err(DatasetError::Changed {
                path: self.path.clone(),
            }),
        }
    }

    /// Returns `None` if the path holds no package.
    fn read(&self) -> Result<Option<ReadPackage>, Refusal> {
        let mut files = PackageFiles::open(&self.path, &self.boundary)?;
        let Some(description) = self.describe(&mut files)? else {
            return Ok(None);
        };
        ReadPackage::new(files, description, TestContents::Kept).map(Some)
    }

    /// Returns `None` if the files are no package.
    fn describe(&self, files: &mut PackageFiles) -> Result<Option<Description>, Refusal> {
        let surroundings = Surroundings {
            points: self.points,
            testlib: self.testlib.as_deref(),
        };
        let Some(mut description) = Description::read(files, surroundings)? else {
            return Ok(None);
        };

        let statement = self
            .statement
            .clone()
            .map(Statement::verbatim)
            .or(description.statement);
        description.statement = statement.filter(|statement| !statement.text.trim().is_empty());

        Ok(Some(description))
    }

    /// Returns the time limit for a package that has none of its own.
    fn limit_of_contest(&self, files: &PackageFiles) -> Option<u64> {
        match self.contest_limit_ms.as_ref()? {
            Ok(limit_ms) => {
                if self
                    .time_limit_ms
                    .is_some_and(|derived_ms| derived_ms != *limit_ms)
                {
                    files.warn(other_limit(*limit_ms, submissions::TIME_LIMITS_FILE));
                }
                Some(*limit_ms)
            }
            Err(why) => {
                files.warn(format!(
                    "the time limits in `{CONTEST_PROBLEMS_FILE}` cannot be read: {why}"
                ));
                None
            }
        }
    }

    fn limits_file(&self) -> PathBuf {
        self.path.with_file_name(submissions::TIME_LIMITS_FILE)
    }
}

impl ReadPackage {
    fn new(files: PackageFiles, description: Description, contents: TestContents) -> Result<Self, Refusal> {
        let tests = cases::read(&files, &description, contents)?;
        unused::check(&files, &description);
        Ok(Self {
            files,
            description,
            tests,
        })
    }

    /// Says why no model can be asked, if that is so.
    fn statement_fault(&self) -> Option<String> {
        let Some(statement) = &self.description.statement else {
            return Some(
                "it has no statement as text, so its programs can be judged but no model can be asked"
                    .to_owned(),
            );
        };

        let error = self.files.decoding_error.get()?;
        let is_garbled = statement.text.contains(char::REPLACEMENT_CHARACTER);
        is_garbled.then(|| format!("no model can be asked, because its statement is unreadable: {error}"))
    }

    /// Hashes all that a verdict depends on, and the statement's main file. It is the same for a directory and for its zip.
    fn digest(&self) -> Digest {
        let Description {
            statement,
            time_limit_ms,
            memory_limit_bytes,
            ..
        } = &self.description;
        let statement = statement.as_ref().map(|statement| &statement.earlier);
        let parts = serde_json::json!([self.tests.digest, statement, time_limit_ms, memory_limit_bytes]);
        Digest::compute(parts.to_string().as_bytes())
    }
}

#[cfg(test)]
mod tests;
