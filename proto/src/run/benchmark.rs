//! The benchmark details that a run keeps for reports and exports. The judging rules are kept in the run's settings
//! instead.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::judging::TimeLimitScope;
use crate::{EvaluationReport, KnownFault, ProblemSpec, Tier};

/// The named score of the official judge, in a run whose Pass@1 follows statement rules.
pub const OFFICIAL_SCORE: &str = "official";
/// The maximum number of named scores in a benchmark.
pub const SCORES_MAX: usize = 16;
/// The maximum number of ways in which a run can deviate from its benchmark's protocol (at most one per setting).
pub const DEPARTURES_MAX: usize = 64;
/// The maximum number of packages that a benchmark can provide to its programs.
pub const USUAL_PACKAGES_MAX: usize = 1_024;
/// The maximum length in bytes of a title, an id prefix, or a score name.
const LABEL_BYTES_MAX: usize = 100;

/// Maps each score's name to the test tiers that a program must pass to earn it.
pub type ScoreTiers = BTreeMap<String, Vec<Tier>>;

/// The scores that are reported in addition to Pass@1.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedScores {
    /// Those that the benchmark defines.
    pub tiers: ScoreTiers,
    /// Whether there is [`OFFICIAL_SCORE`] too. A score of that name in `tiers` replaces it.
    pub has_official: bool,
}

impl NamedScores {
    /// Returns whether a sample has earned each score. It has no `report` if it has no program.
    pub fn earned_by(
        &self,
        problem: &ProblemSpec,
        report: Option<&EvaluationReport>,
    ) -> BTreeMap<&str, bool> {
        let mut earned = BTreeMap::new();
        if self.has_official {
            earned.insert(
                OFFICIAL_SCORE,
                report.is_some_and(EvaluationReport::passes_officially),
            );
        }

        let results = report.map_or(&[][..], |report| &report.cases);
        for (name, tiers) in &self.tiers {
            earned.insert(name, problem.passes(tiers, results));
        }
        earned
    }
}

/// How the results of a benchmark are reported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BenchmarkRules {
    /// The value of `--benchmark`, including the variant's name if the data matches a variant. None if the benchmark
    /// was detected from the rows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The name of the problems' file, if its rows belong to no benchmark. Reports show it as the title.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file_title: Option<String>,
    /// The variant whose rules were applied. Only set if the files have a different number of problems than the
    /// variant, in which case `name` omits the variant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rules_of_variant: Option<String>,
    /// The date range of the contests that the problems were selected from, if the rows have dates.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window: Option<DateWindow>,
    /// The settings in which the run differs from the benchmark's official protocol, or None if there is no protocol.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub departures: Option<Vec<ProtocolDeparture>>,
    /// The value of `--wording`, if it changes the run's requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wording: Option<String>,
    /// Whether the run uses the variant's own files, so that `name` is enough to find them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_own_files: bool,
    /// Whether a user's benchmark directory supplies the harness, although `name` has no `/`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_own_harness: bool,
    /// The number of edits to a built-in harness that have changed verdicts.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub harness_revision: u32,
    /// What `--time-limit` applies to.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub time_limit_flag: TimeLimitScope,
    /// A caveat for anyone who reads this variant's scores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// The fields of the rows that seem to hold tests, and that the benchmark does not read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unused_tests: Vec<UnusedTests>,
    /// The ids of the problems whose hidden tests are missing or only repeat the public ones, if they are at least half.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub without_hidden_tests: BTreeSet<String>,
    /// The scores that are reported in addition to Pass@1.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub scores: ScoreTiers,
    /// The prefix that the benchmark's own tools add to numeric ids.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id_prefix: Option<String>,
    /// Whether the benchmark or its rows include checkers or interactors.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_checkers: bool,
    /// Whether the report counts the programs that might fail if a harness wrapped them in a function.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub counts_harness_idioms: bool,
    /// The environment in which a single-machine run judged its programs, if the benchmark or the flags require a
    /// specific one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub environment: Option<LocalEnvironment>,
    /// The Python packages that the official harness provides. A program has no verdict if its judge lacks one that it imports.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub usual_packages: Vec<String>,
    /// Whether some tests open sockets, so that only a worker with `--allow-loopback` may judge the run.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub expects_loopback: bool,
    /// The run's problems that the benchmark lists as faulty, by id.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub faulty: BTreeMap<String, KnownFault>,
    /// The listed problems that a statement rule judges, by id. They are faulty only for the official judge.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub mended: BTreeMap<String, KnownFault>,
    /// Who has chosen how outputs are compared.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub comparator_origin: ComparatorOrigin,
    /// Set if `--limit` or `--subset` left out some problems.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part: Option<PartOfProblems>,
    /// The number of samples that `--partial` left out, because their run had not finished them.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub not_generated: usize,
    /// The ids of the rows that `--skip-unsupported` left out. Those of contest packages are in `packages`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<String>,
    /// Set if the problems are contest packages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub packages: Option<PackageNotes>,
}

impl BenchmarkRules {
    /// Whether the harness comes from the user, so that only its content identifies it.
    pub fn has_custom_harness(&self) -> bool {
        // No built-in benchmark has a `/` in its name.
        self.has_own_harness || self.name.as_ref().is_some_and(|name| name.contains('/'))
    }

    /// Returns the notes on the contest packages, which are empty if there are none.
    pub fn package_notes(&self) -> PackageNotes {
        self.packages.clone().unwrap_or_default()
    }

    /// Keeps only the listed problems whose ids are selected.
    pub fn retain_listed(&mut self, is_selected: impl Fn(&String) -> bool) {
        self.faulty.retain(|id, _| is_selected(id));
        self.mended.retain(|id, _| is_selected(id));
    }
}

/// Whether a score rests on public tests, if `only_public` of its `total` problems or samples have no others.
pub fn rests_on_public_tests(only_public: usize, total: usize) -> bool {
    2 * only_public >= total
}

/// Who has chosen how a run compares outputs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ComparatorOrigin {
    /// A release before 0.10 has begun the run, its experiment or its recording. It had no statement rules.
    #[default]
    OlderRelease,
    /// The run has the default for its problems.
    Benchmark,
    /// The user has given `--comparator`.
    Flag,
}

/// A field that seems to hold tests, and that a benchmark does not read. Its texts are untrusted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnusedTests {
    /// The field's name.
    pub field: String,
    /// Whether its name suggests that a model may see the tests.
    pub public: bool,
    /// How a run can use the tests.
    pub remedy: TestsRemedy,
}

impl UnusedTests {
    /// The maximum number of such fields that a run names.
    pub const FIELDS_MAX: usize = 32;
}

/// How a run can use the tests in a field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TestsRemedy {
    /// The built-in benchmark of this name reads them.
    Benchmark(String),
    /// This command drafts a benchmark that reads them.
    Draft(String),
    /// The user's own `benchmark.toml` needs an entry of `tests` with these keys.
    Entry(String),
}

/// What the reader of a score should know about a run's contest packages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PackageNotes {
    /// The formats whose rules the problems are judged by.
    pub formats: BTreeSet<PackageFormat>,
    /// Which points the problems have.
    pub points: PackagePoints,
    /// The ids of the problems that were left out, because they are not supported.
    pub left_out: Vec<String>,
    /// By a problem's id, what was found in its package that could make its verdicts wrong. The texts are untrusted.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub findings: BTreeMap<String, Vec<String>>,
    /// The number of problems that have the default time limit, because they have none of their own.
    pub without_time_limit: usize,
    /// The number of problems whose statements refer to pictures.
    pub with_pictures: usize,
    /// The benchmark's caveat.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// The format of a contest package.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    strum::Display
)]
#[serde(rename_all = "lowercase")]
pub enum PackageFormat {
    /// The format of ICPC and Kattis, with a `problem.yaml`.
    Kattis,
    /// DMOJ's format, with an `init.yml`.
    #[strum(serialize = "DMOJ")]
    Dmoj,
    /// LightCPVerifier's format, with a `config.yaml`.
    #[strum(serialize = "LightCPVerifier")]
    LightCpVerifier,
}

/// Which points the problems of a benchmark have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PackagePoints {
    /// Those that the package's format gives.
    #[default]
    Format,
    /// None: a program passes all tests, or fails.
    None,
    /// As with `Format`, but a LightCPVerifier package has the mean of its tests' scores, out of 100.
    Mean,
}

/// The part of the selected problems that a small run uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartOfProblems {
    /// The number of problems that the run uses.
    pub problems: usize,
    /// The number of problems that they were taken from.
    pub of: usize,
    /// The seed of a random subset, or None if the run uses the first problems.
    pub seed: Option<u64>,
}

/// The environment in which a single-machine run judges programs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LocalEnvironment {
    /// Identifies the Python version and packages that the benchmark requires, if it lists any.
    pub id: Option<String>,
    /// Whether programs can use a loopback network interface.
    pub loopback: bool,
    /// The ids of the problems whose reference solution fails, or None if the references were not checked.
    pub failing_references: Option<Vec<String>>,
}

/// An inclusive range of days, each in the form `2024-08-01`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DateWindow {
    /// The first day.
    pub since: String,
    /// The last day.
    pub until: String,
    /// The number of the data set's problems in this date range, including any that the run does not use.
    pub problems: usize,
}

/// A setting in which a run differs from its benchmark's official protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProtocolDeparture {
    /// The setting's name, which is usually the name of its flag.
    pub setting: String,
    /// The value that the run uses.
    pub run: String,
    /// The value that the protocol prescribes.
    pub protocol: String,
    /// The flag that removes the departure, if the values do not show it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flag: Option<String>,
}

impl ProtocolDeparture {
    /// The setting name used when the number of problems differs from the protocol's.
    pub const PROBLEMS: &'static str = "problems";
    /// The setting name used when the prompt has the same structure as the benchmark's but different wording.
    pub const WORDING: &'static str = "wording";
    /// The run's value of that setting if the whole prompt is in our words.
    pub const OWN_WORDING: &'static str = "roundhouse";
    /// The setting name used when the user has replaced templates.
    pub const PROMPTS: &'static str = "prompts";
    /// The setting name used to report how many samples had their last answer cut off by the token limit.
    pub const CUT_OFF: &'static str = "cut-off";
    /// The setting name used when the benchmark's harness begins the reply of an open chat model, and the run does not.
    pub const PREFILL: &'static str = "prefill";
    /// The setting name used when statement rules have judged the tests between rounds.
    pub const ROUND_CHECKERS: &'static str = "round-checkers";
    /// The maximum length of a value, in characters.
    const VALUE_CHARS_MAX: usize = 200;

    /// Records a difference from the protocol. Each value is reduced to a single line of bounded length.
    pub fn new(setting: &str, run: &dyn ToString, protocol: &dyn ToString) -> Self {
        let line = |value: &dyn ToString| {
            let text = value.to_string().replace(char::is_control, " ");
            text.chars().take(Self::VALUE_CHARS_MAX).collect()
        };
        Self {
            setting: setting.to_owned(),
            run: line(run),
            protocol: line(protocol),
            flag: None,
        }
    }

    /// Whether this only says that the prompt is in our words, as it is by default.
    pub fn is_own_wording(&self) -> bool {
        self.setting == Self::WORDING && self.run == Self::OWN_WORDING
    }
}

/// Whether `text` is valid as a title, an id prefix, or a score name.
pub fn is_label(text: &str) -> bool {
    !text.trim().is_empty() && text.len() <= LABEL_BYTES_MAX && !text.contains(char::is_control)
}
