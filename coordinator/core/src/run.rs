//! The specification of a run: fixed at submission, stored once, never changed.

pub mod benchmark;
pub mod category;
mod judging;
mod tagged;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

use roundhouse_proto::names::UnknownName;
use roundhouse_proto::{
    Comparator, CompletionPrompt, Digest, Execution, GenerationOutcome, Limits, Payload, RunId,
    SessionSettings, StopReason, TaskType, Tier, is_default,
};
use serde::{Deserialize, Serialize};
use strum::{Display, EnumString, VariantArray};

use self::benchmark::BenchmarkRules;
use self::category::ProblemCategory;
use crate::clock::WallTimestamp;
use crate::limits::pricing::{PriceTable, RunBudget};

/// How final programs are judged.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EvaluationSettings {
    /// The test tiers to judge, in the order public, private, generated.
    pub tiers: Vec<Tier>,
    /// How outputs are compared.
    pub comparator: Comparator,
    /// Resource limits of each test.
    pub limits: Limits,
    /// Whether a nonzero exit status is accepted.
    pub ignore_exit_status: bool,
    /// The number of timeouts after which the remaining cases count as timed out. With 0, all cases run.
    pub timeouts_max: u32,
    /// Whether the first failing case ends the evaluation.
    pub stop_on_first_failure: bool,
    /// How test processes are started, and when a test's verdict can be determined without starting a process.
    #[serde(default)]
    pub execution: Execution,
    /// Whether interpreters of different minor versions may judge the run's programs.
    #[serde(default)]
    pub mixed_versions: bool,
    /// The rules for when a problem's own limits apply.
    #[serde(default)]
    pub limits_rule: LimitsRule,
}

impl Default for EvaluationSettings {
    fn default() -> Self {
        Self {
            tiers: Tier::VARIANTS.to_vec(),
            comparator: Comparator::CodeContests,
            limits: Limits::default(),
            ignore_exit_status: false,
            timeouts_max: 3,
            stop_on_first_failure: false,
            execution: Execution::default(),
            mixed_versions: false,
            limits_rule: LimitsRule::default(),
        }
    }
}

/// The rules for when a problem's own limits override the run's limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LimitsRule {
    /// The rule for the CPU time limit.
    pub time: TimeRule,
    /// The rule for the memory limit.
    pub memory: MemoryRule,
}

/// Which CPU time limit applies to a test.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TimeRule {
    /// The run's limit, for every problem.
    #[default]
    Run,
    /// The problem's own limit (if known), multiplied by a factor.
    Problem {
        /// The factor, in thousandths. The problems' own limits need scaling because they are meant for compiled
        /// languages.
        factor_per_mille: u32,
    },
}

/// Which memory limit applies to a test.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemoryRule {
    /// The run's limit, for every problem.
    #[default]
    Run,
    /// The problem's own limit, if it is known.
    Problem {
        /// The minimum memory that an interpreter needs, in bytes.
        floor_bytes: u64,
    },
}

/// Where a limit came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LimitFrom {
    /// The run's limit, either because the rule selects it or because the problem's own limit is unknown.
    Run,
    /// The problem's own limit.
    Problem,
    /// The interpreter's minimum, which exceeds the problem's own limit.
    Floor,
}

/// Resource limits of a problem's final program, and where they came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProblemLimits {
    /// The limits.
    pub limits: Limits,
    /// Source of the CPU time limit.
    pub time_from: LimitFrom,
    /// Source of the memory limit.
    pub memory_from: LimitFrom,
}

/// The maximum CPU time limit of a test, in milliseconds. Limits are capped because data sets can contain any value.
pub const CPU_MS_MAX: u64 = 60 * 60 * 1_000;
/// The maximum memory limit of a test, in bytes.
pub const MEMORY_BYTES_MAX: u64 = 1 << 40;

impl TimeRule {
    /// Applies the rule to a test's CPU time and wall time limits, given the problem's own limit.
    pub fn apply(self, limits: &mut Limits, own_ms: Option<u64>) -> LimitFrom {
        match (self, own_ms) {
            (Self::Run, _) | (Self::Problem { .. }, None) => LimitFrom::Run,
            (Self::Problem { factor_per_mille }, Some(own_ms)) => {
                let scaled = own_ms.saturating_mul(factor_per_mille.into()).div_ceil(1_000);
                limits.cpu_ms = scaled.clamp(1, CPU_MS_MAX);
                limits.wall_ms = Limits::wall_for_cpu_ms(limits.cpu_ms);
                LimitFrom::Problem
            }
        }
    }
}

impl ProblemLimits {
    /// Computes the limits for one problem of a run. A limit of 0 counts as unknown.
    pub fn of(settings: &EvaluationSettings, problem: &ProblemSpec) -> Self {
        let mut limits = settings.limits;
        let known = |limit: Option<u64>| limit.filter(|limit| *limit > 0);
        let time_from = settings
            .limits_rule
            .time
            .apply(&mut limits, known(problem.time_limit_ms));
        let memory_from = match (settings.limits_rule.memory, known(problem.memory_limit_bytes)) {
            (MemoryRule::Run, _) | (MemoryRule::Problem { .. }, None) => LimitFrom::Run,
            (MemoryRule::Problem { floor_bytes }, Some(own)) if own < floor_bytes => {
                limits.memory_bytes = floor_bytes;
                LimitFrom::Floor
            }
            (MemoryRule::Problem { .. }, Some(own)) => {
                limits.memory_bytes = own.min(MEMORY_BYTES_MAX);
                LimitFrom::Problem
            }
        };
        Self {
            limits,
            time_from,
            memory_from,
        }
    }
}

/// Returns the per-test resource limits for a problem's final program.
pub fn limits_of(settings: &EvaluationSettings, problem: &ProblemSpec) -> Limits {
    ProblemLimits::of(settings, problem).limits
}

/// Why a problem cannot be judged. The reason is inferred from how the data set's accepted solutions fail.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize
)]
#[derive(Display, VariantArray)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum QuarantineReason {
    /// Several outputs are correct, but the comparator accepts only one.
    SeveralRightAnswers,
    /// The program has to talk to another program.
    Interactive,
    /// The program needs more time, memory or output than the limits allow.
    Limit,
    /// The program needs something that its environment lacks: a file, a module, a deeper stack.
    Environment,
    /// The test cases contradict each other or the accepted solutions.
    WrongData,
    /// None of these reasons was detected.
    Unknown,
}

/// The problems of a run that cannot be judged. They are still run and counted, but reports also show the pass rate
/// without them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quarantine {
    /// Digest of the quarantine file.
    pub sha256: Digest,
    /// The run's quarantined problems, ordered by position.
    pub problems: Vec<QuarantinedProblem>,
}

/// A problem that cannot be judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuarantinedProblem {
    /// 1-based position in the unfiltered data set.
    pub position: u32,
    /// Why the problem cannot be judged.
    pub reason: QuarantineReason,
}

/// The data set of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataSet {
    /// The name shown in reports.
    pub name: String,
    /// The file or directory that the user specified, or `bundled`. If the user specified several, this is the first.
    pub path: String,
    /// All the paths that the user specified, if there are several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<String>,
    /// The digest of the file. For several files, this is the combined digest of the individual digests.
    pub sha256: Digest,
    /// The format that the file was read as, such as `code_contests parquet`.
    pub format: String,
    /// The number of rows in the file, before any filtering.
    pub rows: u32,
    /// The rules for reporting results. Older releases did not store them, so use [`Self::rules`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub benchmark: Option<BenchmarkRules>,
}

/// One problem of a run. Its large parts are stored as blobs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ProblemSpec {
    /// The 1-based position in the unfiltered data set. If a run makes several independent tries (samples) per problem,
    /// the additional samples are numbered as if the data set were repeated.
    pub position: u32,
    /// The zero-based index of this sample (one of the independent tries at the same problem).
    #[serde(default, skip_serializing_if = "is_default")]
    pub sample: u32,
    /// The name of the problem's directory. Each additional sample of the problem gets a subdirectory there.
    pub name: String,
    /// The problem's id in the data set.
    pub source_id: String,
    /// The digest of the problem statement.
    pub statement: Digest,
    /// The digest of the encoded [`roundhouse_proto::TestSet`] used for judging, or None if there are no test cases.
    pub tests: Option<Digest>,
    /// The number of cases in each tier, in the order in which the tiers appear in the test set.
    pub tiers: Vec<(Tier, u32)>,
    /// The digest of the encoded public examples, if there are any.
    pub public_cases: Option<Digest>,
    /// The digest of the encoded [`roundhouse_proto::ReferenceMaterial`]. Only set for the offline model `reference`.
    pub reference: Option<Digest>,
    /// The digest of the encoded [`roundhouse_proto::Recording`]. Only set for the offline model `recorded`.
    pub recording: Option<Digest>,
    /// The kind of program that the problem expects, and the digest of its harness.
    #[serde(default, rename = "entry_point")]
    pub task: TaskType,
    /// The problem's own time limit, in milliseconds.
    pub time_limit_ms: Option<u64>,
    /// The problem's own memory limit, in bytes.
    pub memory_limit_bytes: Option<u64>,
    /// A ready-made program to judge, so that no session is needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub given: Option<GivenProgram>,
    /// The problem's own checker or interactor, which overrides the run's comparator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comparator: Option<Comparator>,
    /// Whether the problem is interactive but has no interactor. If so, a failed test is meaningless.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_interactor: bool,
    /// The prompt for a base model. Only set in runs that use a base model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completion: Option<CompletionPrompt>,
}

/// A program that was supplied to the run instead of being generated by it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivenProgram {
    /// The digest of the program text, including any code that was added to it.
    pub program: Digest,
    /// The snippets that were added to the program (such as `import sys`), in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub patched: Vec<String>,
}

impl GivenProgram {
    /// Returns the outcome that stands in for a session's.
    pub fn outcome(&self) -> GenerationOutcome {
        GenerationOutcome {
            program: Some(Payload::Blob(self.program)),
            stop_reason: StopReason::Given,
            patched: self.patched.clone(),
            notes: Vec::new(),
            unaccounted: 0,
        }
    }
}

impl RunSpec {
    /// Whether all programs were supplied ready-made, so that the run only evaluates them.
    pub fn only_judges(&self) -> bool {
        let mut problems = self.problems.iter();
        !self.problems.is_empty() && problems.all(|problem| problem.given.is_some())
    }

    /// The difficulty and the tags of a problem.
    pub fn category_of(&self, problem: &ProblemSpec) -> ProblemCategory {
        let limits_tuple = self.categories.get(&self.data_set.row_of(problem));
        limits_tuple.cloned().unwrap_or_default()
    }

    /// The comparator for a problem's own tests.
    pub fn comparator_of(&self, problem: &ProblemSpec) -> Comparator {
        self.evaluation.comparator_of(problem)
    }

    /// The comparators of the run and of its problems.
    pub fn comparators(&self) -> impl Iterator<Item = Comparator> {
        let own = self.problems.iter().filter_map(|problem| problem.comparator);
        [self.evaluation.comparator, self.session.comparator]
            .into_iter()
            .chain(own)
    }

    /// Returns the problems that cannot be judged, keyed by position. These are quarantined problems, and interactive
    /// problems without an interactor.
    pub fn not_judgeable(&self) -> BTreeMap<u32, QuarantineReason> {
        let listed = self.quarantine.iter().flat_map(|quarantine| &quarantine.problems);
        let interactive = self.problems.iter().filter(|problem| problem.lacks_interactor);
        listed
            .map(|problem| (problem.position, problem.reason))
            .chain(interactive.map(|problem| (problem.position, QuarantineReason::Interactive)))
            .collect()
    }

    /// Returns the number of distinct problems, regardless of how many samples each has.
    pub fn problems_n(&self) -> usize {
        let rows = self.problems.iter().map(|problem| self.data_set.row_of(problem));
        rows.collect::<BTreeSet<_>>().len()
    }
}

impl DataSet {
    /// Returns the 1-based position for the given `sample` of the problem in `row`.
    pub fn position_of(&self, row: u32, sample: u32) -> u32 {
        row.saturating_add(self.rows.saturating_mul(sample))
    }

    /// Returns the 1-based row of a problem, which is the same for all its samples.
    pub fn row_of(&self, problem: &ProblemSpec) -> u32 {
        problem
            .position
            .saturating_sub(self.rows.saturating_mul(problem.sample))
    }
}

impl ProblemSpec {
    /// Returns the number of test cases used for judging.
    pub fn cases_n(&self) -> u32 {
        self.tiers.iter().map(|(_, n)| n).sum()
    }
}

/// Where a run's model responses come from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ModelAt {
    /// No model is called. Responses come from blobs.
    #[default]
    Offline,
    /// An endpoint that the generation workers offer.
    Endpoint {
        /// The endpoint's name. If None, one of the offered endpoints is chosen when the first session is assigned.
        name: Option<String>,
    },
}

/// Language of the reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[derive(Display, EnumString, VariantArray)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[strum(parse_err_ty = UnknownName, parse_err_fn = unknown_lang)]
pub enum ReportLanguage {
    /// Chinese. Tools that read the files written by earlier programs expect this language.
    #[default]
    Zh,
    /// English.
    En,
}

fn unknown_lang(text: &str) -> UnknownName {
    UnknownName::new::<ReportLanguage>("language", text)
}

/// Which files a run directory gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[derive(Display, EnumString, VariantArray)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[strum(parse_err_ty = UnknownName, parse_err_fn = unknown_file_set)]
pub enum RunFileSet {
    /// The reports, and a directory for each sample.
    #[default]
    All,
    /// The reports, and one archive in place of the directories.
    Summary,
}

fn unknown_file_set(text: &str) -> UnknownName {
    UnknownName::new::<RunFileSet>("set of files", text)
}

/// Fleet-wide limits on calls to a model. If a limit is None, only the endpoint restricts the calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct CallLimits {
    /// The maximum number of calls started per minute, including failed tries.
    pub requests_per_minute: Option<NonZeroU32>,
    /// The maximum number of prompt and response tokens per minute.
    pub tokens_per_minute: Option<NonZeroU32>,
    /// The maximum number of concurrent calls.
    pub connections: Option<NonZeroU32>,
}

impl CallLimits {
    /// Combines two sets of limits, using the stricter value for each field.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let least = |a: Option<NonZeroU32>, b: Option<NonZeroU32>| a.into_iter().chain(b).min();
        Self {
            requests_per_minute: least(self.requests_per_minute, other.requests_per_minute),
            tokens_per_minute: least(self.tokens_per_minute, other.tokens_per_minute),
            connections: least(self.connections, other.connections),
        }
    }
}

/// The limits, budget and prices for a run's model calls.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct CallSettings {
    /// Rate limits.
    pub limits: CallLimits,
    /// Initial budget; a user may change it later.
    pub budget: RunBudget,
    /// Prices by model.
    pub prices: PriceTable,
    /// If set, the budget also counts the spending of all other runs with the same group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub budget_group: Option<String>,
}

/// The highest run priority. The lowest is `-PRIORITY_MAX`.
pub const PRIORITY_MAX: i8 = 100;

/// The specification of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RunSpec {
    /// The run's id, generated by the client.
    pub run: RunId,
    /// When the run was started.
    pub started: WallTimestamp,
    /// The version of the program that started the run.
    pub version: String,
    /// The settings of the run's sessions.
    #[serde(with = "tagged")]
    pub session: SessionSettings,
    /// The source of the model's responses.
    #[serde(default)]
    pub model_at: ModelAt,
    /// The language of the reports.
    #[serde(default)]
    pub lang: ReportLanguage,
    /// Which files the run directory gets.
    #[serde(default, skip_serializing_if = "is_default")]
    pub files: RunFileSet,
    /// The digests of the prompt templates in use, by name.
    #[serde(with = "tagged")]
    pub prompts: BTreeMap<String, Digest>,
    /// The digest of the encoded [`roundhouse_proto::PromptSet`], or None if all templates are built in.
    pub prompt_set: Option<Digest>,
    /// How final programs are judged.
    pub evaluation: EvaluationSettings,
    /// Whether sessions run concurrently.
    pub parallel: bool,
    /// Whether evaluation waits until every session has ended.
    pub staged: bool,
    /// The requested number of generation slots.
    pub workers: u32,
    /// The requested number of evaluation slots.
    pub eval_workers: u32,
    /// Whether each round's program is judged like a final program. These results only appear in the summary.
    #[serde(default)]
    pub evaluate_rounds: bool,
    /// The number of failed attempts after which a job fails permanently.
    pub attempts_max: u32,
    /// The data set.
    pub data_set: DataSet,
    /// Problems that cannot be judged; None without a quarantine file.
    pub quarantine: Option<Quarantine>,
    /// The initial priority, in `-100..=100`. Higher priorities are scheduled first.
    #[serde(default, skip_serializing_if = "is_default")]
    pub priority: i8,
    /// The limits, budget and prices for model calls.
    #[serde(default, skip_serializing_if = "is_default")]
    pub calls: CallSettings,
    /// The earlier run whose failed problems are retried by this run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<RunId>,
    /// Difficulty and tags, keyed by 1-based data set row. Problems with neither are omitted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub categories: BTreeMap<u32, ProblemCategory>,
    /// The problems, in data-set order.
    pub problems: Vec<ProblemSpec>,
}

impl RunSpec {
    /// Creates a run with an offline model, default settings, and no problems yet.
    pub fn new(run: RunId, started: WallTimestamp, session: SessionSettings, data_set: DataSet) -> Self {
        Self {
            run,
            started,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            session,
            model_at: ModelAt::Offline,
            lang: ReportLanguage::default(),
            files: RunFileSet::All,
            prompts: BTreeMap::new(),
            prompt_set: None,
            evaluation: EvaluationSettings::default(),
            parallel: true,
            staged: false,
            workers: 1,
            eval_workers: 1,
            evaluate_rounds: false,
            attempts_max: 3,
            data_set,
            quarantine: None,
            priority: 0,
            calls: CallSettings::default(),
            parent: None,
            categories: BTreeMap::new(),
            problems: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn settings(time: TimeRule, memory: MemoryRule) -> EvaluationSettings {
        EvaluationSettings {
            limits: Limits {
                processes: 7,
                ..Limits::default()
            },
            limits_rule: LimitsRule { time, memory },
            ..EvaluationSettings::default()
        }
    }

    fn problem(time_limit_ms: Option<u64>, memory_limit_bytes: Option<u64>) -> ProblemSpec {
        ProblemSpec {
            sample: 0,
            position: 1,
            name: "problem_001".to_owned(),
            source_id: "a".to_owned(),
            statement: Digest::of(b""),
            tests: None,
            tiers: Vec::new(),
            public_cases: None,
            reference: None,
            recording: None,
            given: None,
            comparator: None,
            lacks_interactor: false,
            completion: None,
            task: TaskType::Stdio,
            time_limit_ms,
            memory_limit_bytes,
        }
    }

    /// Returns the CPU time, wall time and memory limits, followed by where the CPU time and memory limits came from.
    fn limits_tuple(limits: ProblemLimits) -> (u64, u64, u64, LimitFrom, LimitFrom) {
        let ProblemLimits {
            limits,
            time_from,
            memory_from,
        } = limits;
        assert_eq!((limits.processes, limits.output_bytes), (7, 64 * MIB));
        (
            limits.cpu_ms,
            limits.wall_ms,
            limits.memory_bytes,
            time_from,
            memory_from,
        )
    }

    #[test]
    fn run_limits_override_problem_limits_if_selected() {
        let settings = settings(TimeRule::Run, MemoryRule::Run);
        let own = ProblemLimits::of(&settings, &problem(Some(2_000), Some(64 * MIB)));
        let run = (10_000, 40_000, 1024 * MIB, LimitFrom::Run, LimitFrom::Run);
        assert_eq!(limits_tuple(own), run);
    }

    #[test]
    fn problem_limits_are_scaled_when_known() {
        let time = TimeRule::Problem {
            factor_per_mille: 2_500,
        };
        let memory = MemoryRule::Problem {
            floor_bytes: 256 * MIB,
        };
        let settings = settings(time, memory);
        let of = |time, memory| limits_tuple(ProblemLimits::of(&settings, &problem(time, memory)));
        let (run, own, floor) = (LimitFrom::Run, LimitFrom::Problem, LimitFrom::Floor);
        assert_eq!(
            of(Some(2_000), Some(512 * MIB)),
            (5_000, 20_000, 512 * MIB, own, own)
        );
        assert_eq!(of(Some(1), Some(64 * MIB)), (3, 5_003, 256 * MIB, own, floor));
        let unknown = (10_000, 40_000, 1024 * MIB, run, run);
        assert_eq!((of(None, None), of(Some(0), Some(0))), (unknown, unknown));
        let most = of(Some(u64::MAX), Some(u64::MAX));
        assert_eq!(
            (most.0, most.1, most.2),
            (CPU_MS_MAX, 4 * CPU_MS_MAX, MEMORY_BYTES_MAX)
        );
        let problem = problem(Some(4_000), None);
        assert_eq!(limits_of(&settings, &problem).cpu_ms, 10_000);
    }
}
