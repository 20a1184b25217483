//! Builds the judge's inputs from a benchmark's rules, a problem and the user's options.
//!
//! This module is shared by runs, `coordinator dataset verify` and the judging service, so all give the same verdicts.

use bytes::Bytes;
use roundhouse_proto::checker::lacks_testlib;
use roundhouse_proto::package::{PackageRules, Validator};
use roundhouse_proto::run::SessionChanges;
use roundhouse_proto::run::judging::TimeLimitScope;
use roundhouse_proto::{
    AssemblyRules, CaseRules, Comparator, Digest, EvaluationSettings, ExtractionVersion, Language, Limits,
    LimitsRule, MemoryRule, Problem, ProblemSpec, TestSet, Tier, TimeRule,
};
use roundhouse_text::limits::{MemoryLimit, TimeLimit};
use serde::{Deserialize, Serialize};
use strum::VariantArray;

use crate::benchmark::protocol::BenchmarkProtocol;
use crate::quarantine::reason::is_interactive;
use crate::{RowLayout, RowPurpose, UnpackedProblem};

/// Why a problem with included code takes no other comparator, in words that follow its name.
pub const NEEDS_OWN_RULES: &str = "adds its `include/` to every program, so only its own rules can judge it";

/// A comparator, and the source code of its checker or interactor.
pub type RuleSource = (Comparator, Option<Bytes>);

/// The user's judging options. Fields that are `None` fall back to the benchmark's rules.
#[derive(Clone, Debug, PartialEq)]
pub struct JudgingChoices {
    /// The language of the programs.
    pub language: Language,
    /// The tiers of tests to run, in the order of [`Tier`].
    pub tiers: Vec<Tier>,
    /// How outputs are compared.
    pub comparator: Option<Comparator>,
    /// The CPU time limit per test, or per call if the benchmark says so.
    pub time_limit: Option<TimeLimit>,
    /// The CPU time limit per test that a protocol prescribes.
    pub protocol_time_limit: Option<TimeLimit>,
    /// The memory limit per test.
    pub memory_limit: Option<MemoryLimit>,
    /// The number of timeouts after which the remaining tests count as timed out. 0 runs all tests.
    pub timeouts_max: Option<u32>,
    /// Whether the first failed test ends the evaluation.
    pub stop_on_first_failure: bool,
    /// Whether to judge programs without adding missing imports or a call to `main()`.
    pub no_patch: bool,
}

/// How the outputs of one problem are compared.
#[derive(Clone, Debug, PartialEq)]
pub struct ProblemRule {
    /// The comparator.
    pub comparator: Comparator,
    /// Judges the outputs that `comparator` rejects.
    pub statement_rule: Option<Comparator>,
    /// The source code of the checker or interactor.
    pub text: Option<Bytes>,
    /// Whether the comparator is specific to this problem rather than shared by the run.
    pub is_own: bool,
    /// Whether the problem is interactive and has no interactor.
    pub lacks_interactor: bool,
    /// The points for full marks, if the rule gives points.
    pub points_max: Option<f64>,
    /// The languages in which the problem's package has the entry point.
    pub driven_languages: Vec<Language>,
}

impl JudgingChoices {
    /// Returns the default choices, which run all tests under the benchmark's own rules.
    pub fn usual(language: Language) -> Self {
        Self {
            language,
            tiers: Tier::VARIANTS.to_vec(),
            comparator: None,
            time_limit: None,
            protocol_time_limit: None,
            memory_limit: None,
            timeouts_max: None,
            stop_on_first_failure: false,
            no_patch: false,
        }
    }

    /// Takes the time limit and the comparator from `protocol`, unless the user has chosen them.
    #[must_use]
    pub fn under(self, protocol: Option<&BenchmarkProtocol>) -> Self {
        let Some(protocol) = protocol else {
            return self;
        };

        Self {
            protocol_time_limit: self.protocol_time_limit.or(protocol.time_limit),
            comparator: self.comparator.or(protocol.comparator),
            ..self
        }
    }

    /// Returns the rules that turn an answer to a problem of `layout` into a program. `protocol` is that of the
    /// benchmark, if the user named one.
    pub fn assembly<'l>(
        &self,
        layout: &'l RowLayout,
        protocol: Option<&BenchmarkProtocol>,
    ) -> AssemblyRules<'l> {
        AssemblyRules {
            language: self.language,
            extraction: protocol.map(|protocol| protocol.extraction).unwrap_or_default(),
            version: ExtractionVersion::CURRENT,
            preamble: &layout.preamble,
            adds_missing: !self.no_patch && protocol.is_none_or(|protocol| protocol.patch),
            has_driver: false,
        }
    }

    /// Returns the evaluation settings for the problems of `layout`.
    pub fn settings(&self, layout: &RowLayout) -> EvaluationSettings {
        let usual = EvaluationSettings::default();
        let mut limits = layout.limits;

        let usual_time = match self.protocol_time_limit {
            Some(limit) => limit.apply(&mut limits, TimeLimitScope::Test, self.language),
            None if layout.has_own_time_limit => TimeRule::Problem {
                factor_per_mille: 1_000,
            },
            None => TimeRule::Run,
        };
        let time = match self.time_limit {
            Some(limit) => limit.apply(&mut limits, layout.time_limit_flag, self.language),
            None => usual_time,
        };

        let default_memory_limit = layout.has_own_memory_limit.then_some(MemoryLimit::Problem);
        let memory = match self.memory_limit.or(default_memory_limit) {
            None => MemoryRule::Run,
            Some(limit) => apply_memory_limit(limit, &mut limits, self.language),
        };

        let needs_all_tests = !layout.scores_that_need_all_tests().is_empty();
        let usual_timeouts_max = if needs_all_tests {
            0
        } else {
            usual.case_rules.timeouts_max
        };

        EvaluationSettings {
            tiers: self.tiers.clone(),
            comparator: self.comparator.unwrap_or(layout.comparator),
            limits,
            limits_rule: LimitsRule { time, memory },
            case_rules: CaseRules {
                timeouts_max: self.timeouts_max.unwrap_or(usual_timeouts_max),
                stop_on_first_failure: self.stop_on_first_failure,
                ..usual.case_rules
            },
            ..usual
        }
    }

    /// Returns the name of a score, if any, that would be wrong because these options can end an evaluation before all
    /// tests have run.
    pub fn invalidated_score<'l>(&self, layout: &'l RowLayout) -> Option<&'l str> {
        let ends_early = self.stop_on_first_failure || self.timeouts_max.is_some_and(|most| most > 0);
        if !ends_early {
            return None;
        }
        layout.scores_that_need_all_tests().first().copied()
    }
}

impl ProblemRule {
    /// Determines how a problem's outputs are compared. The order of precedence is: the user's `chosen` comparator, the
    /// rules of its package, the row's checker, the variant's checker for the problem, the benchmark's checker, and the
    /// `usual` comparator. `read_checker` adds `testlib.h` to a source. A reward replaces a layout's lenient comparator with the
    /// strict one. Only the last two are followed by the `listed` statement rule.
    ///
    /// # Errors
    /// Propagates errors from `read_checker`.
    pub fn resolve<E>(
        layout: &RowLayout,
        unpacked: &UnpackedProblem,
        chosen: Option<RuleSource>,
        usual: Comparator,
        listed: Option<RuleSource>,
        read_checker: impl FnOnce(&str) -> Result<(Comparator, Vec<u8>), E>,
    ) -> Result<Self, E> {
        let problem = &unpacked.problem;
        if let Some((comparator, text)) = chosen {
            return Ok(Self::common(problem, comparator, text));
        }

        if let Some(package) = &unpacked.package {
            return Self::from_package(problem, package.rules.clone(), read_checker);
        }

        if let Some(source) = &unpacked.checker {
            let (comparator, text) = read_checker(source)?;
            return Ok(Self::own(problem, comparator, text.into()));
        }

        let variant_checker = layout.variant_checkers.for_problem(&problem.source_id);
        if problem.task.is_stdio()
            && let Some((comparator, text)) = variant_checker.or_else(|| layout.checker.clone())
        {
            return Ok(Self::own(problem, comparator, text.into()));
        }

        let mut rule = Self::common(problem, usual, None);
        if unpacked.purpose == RowPurpose::Reward && layout.comparator.is_lenient() {
            let has_fractions = problem.tests.expects_fractions();
            rule.comparator = Comparator::Strict { has_fractions };
            rule.is_own = true;
        }
        if problem.task.is_stdio()
            && let Some((comparator, text)) = listed
        {
            rule.statement_rule = Some(comparator);
            rule.text = text;
        }
        Ok(rule)
    }

    fn from_package<E>(
        problem: &Problem,
        mut rules: PackageRules,
        read_checker: impl FnOnce(&str) -> Result<(Comparator, Vec<u8>), E>,
    ) -> Result<Self, E> {
        if let Validator::Program(program) = &mut rules.validator
            && program.is_cpp
            && lacks_testlib(&program.source)
        {
            let (_, with_testlib) = read_checker(&program.source)?;
            program.source = String::from_utf8_lossy_owned(with_testlib);
        }

        let (comparator, text) = rules.to_comparator();
        Ok(Self {
            lacks_interactor: false,
            driven_languages: rules.driven_languages(),
            points_max: rules.scoring.map(|scoring| scoring.max),
            ..Self::own(problem, comparator, text.into())
        })
    }

    /// Creates the rule for a problem that has its own checker or interactor.
    pub fn own(problem: &Problem, comparator: Comparator, text: Bytes) -> Self {
        Self {
            is_own: true,
            ..Self::common(problem, comparator, Some(text))
        }
    }

    fn common(problem: &Problem, comparator: Comparator, text: Option<Bytes>) -> Self {
        Self {
            comparator,
            statement_rule: None,
            text,
            is_own: false,
            points_max: None,
            driven_languages: Vec::new(),
            lacks_interactor: problem.task.is_stdio()
                && !comparator.is_interactive()
                && is_interactive(&problem.statement),
        }
    }
}

/// If `limit` is fixed, writes it to `limits`. Returns the rule that determines each problem's memory limit.
pub fn apply_memory_limit(limit: MemoryLimit, limits: &mut Limits, language: Language) -> MemoryRule {
    match limit {
        MemoryLimit::Fixed { bytes } => {
            limits.memory_bytes = bytes;
            MemoryRule::Run
        }
        MemoryLimit::Problem => MemoryRule::Problem {
            floor_bytes: u64::from(language.definition().memory_floor_mib) << 20,
        },
    }
}

/// Returns why programs in `language` cannot be judged on a problem, or None if they can. The text completes a sentence
/// that starts with the problem's name.
pub fn language_refusal(unpacked: &UnpackedProblem, language: Language) -> Option<String> {
    if let Some(required) = unpacked.language
        && required != language
    {
        return Some(format!("is written for `{required}`, not for `{language}`"));
    }

    if let Some(package) = &unpacked.package
        && let Some(allowed) = &package.languages
    {
        return allowed.refusal(language);
    }

    // Function tests are written in Python.
    if unpacked.problem.task.is_function() && language != Language::Python3 {
        return Some(format!(
            "asks for a function, and functions are judged in `python3` only, not in `{language}`"
        ));
    }
    None
}

/// Returns the problem's tests in the given tiers, grouped by tier in the order of `tiers`.
pub fn tests_of(problem: &Problem, tiers: &[Tier]) -> TestSet {
    let cases_in = |tier| problem.tests.cases.iter().filter(move |case| case.tier == tier);
    TestSet {
        cases: tiers.iter().copied().flat_map(cases_in).cloned().collect(),
    }
}

/// Builds the specification for the first sample (independent try) of a problem that is judged on `tests`. The caller
/// stores the test sets and fills in their digests.
pub fn spec_of(problem: &Problem, rule: &ProblemRule, tests: &TestSet) -> ProblemSpec {
    spec_from_counts(problem, rule, TestCounts::new(problem, tests))
}

/// How many tests a problem is judged on.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct TestCounts {
    tiers: Vec<(Tier, u32)>,
    has_all_tests: bool,
}

impl TestCounts {
    pub(crate) fn new(problem: &Problem, judged: &TestSet) -> Self {
        let tiers = judged
            .cases
            .chunk_by(|one, next| one.tier == next.tier)
            .map(|cases| (cases[0].tier, u32::try_from(cases.len()).unwrap_or(u32::MAX)))
            .collect();
        let has_all_tests = judged.cases.len() == problem.tests.cases.len();
        Self { tiers, has_all_tests }
    }
}

pub(crate) fn spec_from_counts(problem: &Problem, rule: &ProblemRule, counts: TestCounts) -> ProblemSpec {
    let TestCounts { tiers, has_all_tests } = counts;
    let points_max = if has_all_tests { rule.points_max } else { None };

    ProblemSpec {
        position: problem.position,
        sample: 0,
        name: problem.name(),
        source_id: problem.source_id.clone(),
        statement: Digest::compute(problem.statement.as_bytes()),
        tests: None,
        tiers,
        public_cases: None,
        reference: None,
        recording: None,
        given: None,
        comparator: rule.is_own.then_some(rule.comparator),
        statement_rule: rule.statement_rule,
        lacks_interactor: rule.lacks_interactor,
        points_max,
        completion: None,
        package: None,
        parts: None,
        interaction: SessionChanges::default(),
        task: problem.task.by_digest(),
        time_limit_ms: problem.time_limit_ms,
        memory_limit_bytes: problem.memory_limit_bytes,
    }
}
