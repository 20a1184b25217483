//! A problem as the first pass lists it, and as the second unpacks it.

use jiff::civil::Date;
use roundhouse_proto::problem::problem_name;
use roundhouse_proto::run::category::ProblemCategory;
use roundhouse_proto::{Language, Problem};
use serde::{Deserialize, Serialize};

use crate::benchmark::RowLayout;
use crate::container::RowPosition;
use crate::contest::PackageDetails;
use crate::contest::languages::AllowedLanguages;
use crate::error::RowError;
use crate::rows::DataFileStamp;
use crate::rows::starter::StarterCode;
use crate::value::JsonObject;
use crate::{RowPurpose, RowWarning};

/// The metadata of a problem that is available before its tests and programs are loaded.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProblemHead {
    /// The 1-based row number across the entire data set.
    pub position: u32,
    /// The problem's id or name in the data set.
    pub source_id: String,
    /// The field and the value of an id that the row has, if its layout only numbers the rows.
    pub(crate) unused_id: Option<Box<(&'static str, String)>>,
    /// The contest date, if the data set provides it.
    pub date: Option<Date>,
    /// Why the row's date is unreadable, if it is.
    pub(crate) date_error: Option<Box<RowError>>,
    /// The difficulty and tags, if any.
    pub category: Option<Box<ProblemCategory>>,
    /// Why the problem's contest package cannot be judged. The text is untrusted.
    pub refusal: Option<Box<str>>,
    /// Why its package has no statement that a model could be given.
    pub(crate) statement_fault: Option<Box<str>>,
    /// The languages of its package, if that does not take all.
    pub(crate) languages: Option<Box<AllowedLanguages>>,
    /// The index of the file or the package that contains the problem.
    pub(crate) file: usize,
    pub(crate) place: RowPosition,
}

/// A fully loaded problem.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UnpackedProblem {
    /// The problem, including its tests and programs.
    #[serde(with = "crate::outline::StoredProblem")]
    pub problem: Problem,
    /// The code of the public tests that count for no score.
    pub(crate) unscored_tests: Vec<String>,
    /// The C++ source of the problem's own checker.
    pub checker: Option<String>,
    /// What the problem has from its contest package, if it is one.
    pub package: Option<Box<PackageDetails>>,
    /// The language in which the problem must be solved, if its row specifies one.
    pub language: Option<Language>,
    /// The errors of the fields that are treated as missing: programs, limits and the date.
    pub ignored: Vec<String>,
    /// Parts of the row's strings, which identify it. Empty unless it was read from a file as a reward.
    pub excerpts: Vec<String>,
    /// In a user's benchmark, a string with which a test leaves out some of its checks.
    pub skip_mark: Option<String>,
    /// Whether a test runs a `__main__` guard that may only be a demonstration.
    pub(crate) has_doubtful_guard: bool,
    /// The benchmark's data files that are in the harness.
    pub data_files: Option<DataFileStamp>,
    /// What the row was read for.
    pub purpose: RowPurpose,
    /// Whether the benchmark says that an answer can forge its result, even if the tests are separate.
    pub(crate) is_forgeable: bool,
    /// The row's fields that [`RowLayout::base_prompt`] reads.
    pub(crate) base_fields: JsonObject,
    pub(crate) starter: StarterCode,
}

impl ProblemHead {
    /// Returns the problem's difficulty, which is empty if it is unknown.
    pub fn difficulty(&self) -> &str {
        self.category.as_ref().map_or("", |category| &category.difficulty)
    }

    /// Returns the same name as [`Problem::name`].
    pub fn name(&self) -> String {
        problem_name(self.position)
    }

    /// Returns a warning if the problem is a package that can be judged, but not given to a model.
    pub fn statement_warning(&self) -> Option<RowWarning> {
        Some(RowWarning::Package {
            source_id: self.source_id.clone(),
            finding: self.statement_fault.as_deref()?.to_owned(),
        })
    }

    /// Returns the splits whose files have a row for this contest package.
    pub fn splits(&self) -> impl Iterator<Item = &str> {
        let splits = self.category.iter().flat_map(|category| &category.splits);
        splits.map(String::as_str)
    }

    /// Whether `split` is one of [`Self::splits`].
    pub fn is_in(&self, split: &str) -> bool {
        self.splits().any(|own| own == split)
    }
}

impl UnpackedProblem {
    /// Whether a program can forge its result.
    pub fn is_joined(&self) -> bool {
        let task = &self.problem.task;
        self.is_forgeable || self.is_linked() || (!task.is_stdio() && !task.is_separate())
    }

    /// Whether the problem's package adds its code to every program.
    pub fn is_linked(&self) -> bool {
        let package = self.package.as_ref();
        package.is_some_and(|package| !package.rules.included.is_empty())
    }

    /// Whether the package's code for `language` has the entry point, and calls the answer's functions.
    pub fn has_driver(&self, language: Language) -> bool {
        let package = self.package.as_ref();
        package.is_some_and(|package| package.rules.driven_languages().contains(&language))
    }

    /// Returns why the code of the tests runs in the program's process, if it does.
    pub fn why_joined(&self, layout: &RowLayout) -> Option<String> {
        if self.is_linked() {
            return Some("its package's `include/` becomes part of the program".to_owned());
        }
        layout.why_joined(&self.problem)
    }

    /// Returns the warnings for this problem.
    pub fn warnings(&self) -> impl Iterator<Item = RowWarning> {
        let problem = &self.problem;
        let row = problem.position;

        let mut warnings = Vec::new();
        if problem.tests.cases.is_empty() {
            let source_id = problem.source_id.clone();
            warnings.push(RowWarning::NoTests { row, source_id });
        }
        if self.has_doubtful_guard {
            let source_id = problem.source_id.clone();
            warnings.push(RowWarning::DoubtfulGuard { row, source_id });
        }
        if problem.statement.trim().is_empty() && self.package.is_none() {
            let source_id = problem.source_id.clone();
            warnings.push(RowWarning::EmptyStatement { row, source_id });
        }
        for finding in self.package.iter().flat_map(|package| &package.findings) {
            warnings.push(RowWarning::Package {
                source_id: problem.source_id.clone(),
                finding: finding.clone(),
            });
        }
        for why in &self.ignored {
            warnings.push(RowWarning::IgnoredField {
                row,
                source_id: problem.source_id.clone(),
                why: why.clone(),
            });
        }
        warnings.into_iter()
    }
}
