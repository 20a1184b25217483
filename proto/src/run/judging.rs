//! The settings for judging final programs, whether they belong to a run or are submitted individually.

use serde::{Deserialize, Serialize};
use strum::VariantArray;

use crate::{
    Comparator, Digest, EvaluateWork, Execution, Language, Limits, Payload, ProblemSpec, StatementRule, Tier,
};

/// How many characters of a wrong output the final report keeps.
const FINAL_OUTPUT_CHARS: u32 = 1_000;

/// How final programs are judged.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EvaluationSettings {
    /// The test tiers to judge, in the order public, private, generated.
    pub tiers: Vec<Tier>,
    /// How outputs are compared.
    pub comparator: Comparator,
    /// Resource limits of each test.
    pub limits: Limits,
    /// When a test case fails, and when failures end the evaluation.
    #[serde(flatten)]
    pub case_rules: CaseRules,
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
            case_rules: CaseRules {
                timeouts_max: 3,
                ..CaseRules::default()
            },
            execution: Execution::default(),
            mixed_versions: false,
            limits_rule: LimitsRule::default(),
        }
    }
}

impl EvaluationSettings {
    /// The comparator for a problem's own tests.
    pub fn comparator_of(&self, problem: &ProblemSpec) -> Comparator {
        problem.comparator.unwrap_or(self.comparator)
    }

    /// Builds the work item that judges a final program against the test set with the digest `tests`.
    pub fn work(
        &self,
        problem: &ProblemSpec,
        language: Language,
        program: Payload,
        tests: Digest,
    ) -> EvaluateWork {
        EvaluateWork {
            program,
            language,
            tests,
            limits: limits_of(self, problem),
            comparator: self.comparator_of(problem),
            statement_rule: problem.statement_rule.map(|comparator| StatementRule {
                comparator,
                is_for_public_only: false,
            }),
            case_rules: self.case_rules,
            output_chars: FINAL_OUTPUT_CHARS,
            full_output: false,
            task: problem.task.clone(),
            execution: self.execution,
            usual_packages: Vec::new(),
        }
    }
}

/// The rules for judging a program's test cases. They pass as a whole from a run's settings to its workers and to
/// summary.json. By default, every case runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaseRules {
    /// Whether a non-zero exit status is allowed.
    pub ignore_exit_status: bool,
    /// After this many cases have timed out, the remaining cases are skipped and counted as timed out. 0 means that all
    /// cases run.
    pub timeouts_max: u32,
    /// Whether the cases after the first failing one are skipped.
    pub stop_on_first_failure: bool,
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

/// What a fixed `--time-limit` applies to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TimeLimitScope {
    /// Each test.
    #[default]
    Test,
    /// Each call that a test makes. The test keeps the benchmark's limit, unless that is lower.
    Call,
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
                limits.set_cpu_ms(scaled.clamp(1, CPU_MS_MAX));
                LimitFrom::Problem
            }
        }
    }
}

impl MemoryRule {
    /// Applies the rule to a test's memory limit, given the problem's own limit.
    fn apply(self, limits: &mut Limits, own_bytes: Option<u64>) -> LimitFrom {
        match (self, own_bytes) {
            (Self::Run, _) | (Self::Problem { .. }, None) => LimitFrom::Run,
            (Self::Problem { floor_bytes }, Some(own_bytes)) if own_bytes < floor_bytes => {
                limits.memory_bytes = floor_bytes;
                LimitFrom::Floor
            }
            (Self::Problem { .. }, Some(own_bytes)) => {
                limits.memory_bytes = own_bytes.min(MEMORY_BYTES_MAX);
                LimitFrom::Problem
            }
        }
    }
}

impl ProblemLimits {
    /// Computes the limits for one problem of a run. A limit of 0 counts as unknown.
    pub fn compute(settings: &EvaluationSettings, problem: &ProblemSpec) -> Self {
        let known = |limit: Option<u64>| limit.filter(|limit| *limit > 0);
        let rule = settings.limits_rule;

        let mut limits = settings.limits;
        let time_from = rule.time.apply(&mut limits, known(problem.time_limit_ms));
        let memory_from = rule.memory.apply(&mut limits, known(problem.memory_limit_bytes));
        // A test has time for at least one call.
        if let Some(call_cpu_ms) = limits.call_cpu_ms
            && call_cpu_ms > limits.cpu_ms
        {
            limits.set_cpu_ms(call_cpu_ms);
        }

        Self {
            limits,
            time_from,
            memory_from,
        }
    }
}

/// Returns the per-test resource limits for a problem's final program.
pub fn limits_of(settings: &EvaluationSettings, problem: &ProblemSpec) -> Limits {
    ProblemLimits::compute(settings, problem).limits
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TaskType;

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
            parts: None,
            statement: Digest::compute(b""),
            tests: None,
            tiers: Vec::new(),
            public_cases: None,
            reference: None,
            recording: None,
            given: None,
            comparator: None,
            statement_rule: None,
            lacks_interactor: false,
            points_max: None,
            package: None,
            interaction: Default::default(),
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
    fn case_rules_are_stored_flat_and_required() {
        let stored = serde_json::to_string(&EvaluationSettings::default()).expect("settings are JSON");
        let rules =
            r#"},"ignore_exit_status":false,"timeouts_max":3,"stop_on_first_failure":false,"execution""#;
        assert!(stored.contains(rules), "{stored}");

        let read = |text: &str| serde_json::from_str::<EvaluationSettings>(text).ok();
        assert_eq!(read(&stored), Some(EvaluationSettings::default()));
        assert_eq!(read(&stored.replace(r#""timeouts_max":3,"#, "")), None);
    }

    #[test]
    fn run_limits_override_problem_limits_if_selected() {
        let settings = settings(TimeRule::Run, MemoryRule::Run);
        let own = ProblemLimits::compute(&settings, &problem(Some(2_000), Some(64 * MIB)));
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
        let of = |time, memory| limits_tuple(ProblemLimits::compute(&settings, &problem(time, memory)));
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

    #[test]
    fn test_has_time_for_one_call() {
        let mut settings = settings(TimeRule::Run, MemoryRule::Run);
        for (call_cpu_ms, test_cpu_ms) in [(3_000, 10_000), (30_000, 30_000)] {
            settings.limits.call_cpu_ms = Some(call_cpu_ms);
            let limits = limits_of(&settings, &problem(None, None));
            assert_eq!((limits.cpu_ms, limits.wall_ms), (test_cpu_ms, 4 * test_cpu_ms));
        }
    }
}
