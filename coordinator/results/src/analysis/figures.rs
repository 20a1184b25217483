//! A run's statistics, computed once and shared by the console, summary.json and REPORT.txt.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::record::LostCalls;
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary, RunSummary, RunTimes};
use roundhouse_proto::{Audit, SessionEvent, Usage};
use roundhouse_text::number::ratio;

use crate::files::ledger::{self, PaidTotals};
use crate::model::answered_by::AnsweringModel;
use crate::model::caveat::Caveat;
use crate::model::failures::FailureSummary;
use crate::model::scores::{CategoryScore, HarnessIdioms, MeanPoints, RoundStatistics, SuiteScores};
use crate::model::summary::RepeatedCalls;
use crate::statistics::pass_at::{PassAt, PassAtRange, SampleCounts, estimate_each_k};
use crate::statistics::score_range::{PassRate, PercentRange};

/// A run's statistics.
#[derive(Clone, Debug, PartialEq)]
pub struct RunStatistics {
    /// Whether the run has no score, because it only generated its programs.
    pub is_unjudged: bool,
    /// Whether the run has no score, because it is a later stage of a baseline.
    pub is_later_stage: bool,
    /// The total number of samples, which is the denominator of Pass@1.
    pub total: usize,
    /// The number of samples that passed.
    pub passed: usize,
    /// Pass@1, wherever it may differ from the share of all samples.
    pub uneven_score: Option<PassRate>,
    /// The number of distinct problems.
    pub problems: usize,
    /// The number of problems whose tests run in the program's process.
    pub problems_joined: usize,
    /// The percentage of the judging time that went into tests after a failure, if it is a large share of a long run.
    pub percent_after_failures: Option<f64>,
    /// The mean share of the points, if some problem has points.
    pub points: Option<MeanPoints>,
    /// Takes the place of `points` while some samples have no verdict.
    pub points_range: Option<PercentRange>,
    /// Why the samples failed.
    pub failures: FailureSummary,
    /// The caveats, together with the minor findings.
    pub findings: Vec<Caveat>,
    /// The models that answered, according to their servers.
    pub answered_by: Vec<AnsweringModel>,
    /// pass@k for each k, starting at 1.
    pub pass_at: Vec<PassAt>,
    /// Takes the place of `pass_at` while some samples have no verdict.
    pub pass_at_range: Vec<PassAtRange>,
    /// Problems that ended with an error.
    pub errors: usize,
    /// The number of samples that are unfinished or lost.
    pub without_verdict: usize,
    /// Problems that have not finished.
    pub open: usize,
    /// Counts for the problems that can be judged. `None` if there is no quarantine file and every problem can be
    /// judged.
    pub judgeable: Option<PassRate>,
    /// The benchmark's named scores.
    pub suites: Option<SuiteScores>,
    /// The scores of contest packages by split and difficulty. For other problems, only the reports have them.
    pub by_category: Vec<CategoryScore>,
    /// Counts of programs that might fail under the benchmark's own harness, if the benchmark opts in.
    pub harness_idioms: Option<HarnessIdioms>,
    /// The results of the rounds, if the run has judged them.
    pub rounds: Option<RoundStatistics>,
    /// The audit results.
    pub audit: Audit,
    /// The run's durations.
    pub times: RoundedTimes,
    /// The run's call and token counts.
    pub tokens: TokenTotals,
    /// Calls that were repeated after an unusable response.
    pub repeated: RepeatedCalls,
    /// The cost of the calls, including late responses. `None` if no tokens were counted.
    pub cost: Option<CallCost>,
    /// Whether a restored backup or a failover of the database may have lost some of the run's calls and their cost.
    pub cost_may_be_incomplete: bool,
    /// Calls that might have been billed but whose tokens are not in any total.
    pub calls_unaccounted: u64,
    /// Calls whose responses arrived too late to be used.
    pub lost: LostCalls,
    /// An estimate for the calls whose responses broke off.
    pub broken: LostCalls,
    /// The peak number of generation slots available to the run, or the requested number if the run has had no slots
    /// yet.
    pub workers: u32,
    /// The peak number of evaluation slots available to the run, or the requested number if the run has had no slots
    /// yet.
    pub eval_workers: u32,
}

impl RunStatistics {
    /// Computes the statistics that need no evaluation report or program. [`Self::with_reports`] has the others too.
    pub fn compute(run: &RunSummary) -> Self {
        let count = |test: fn(&ProblemOutcome) -> bool| {
            run.problems
                .iter()
                .filter(|problem| test(&problem.outcome))
                .count()
        };
        let slots = |served: u32, asked: u32| if served > 0 { served } else { asked };

        let mut tokens = TokenTotals::default();
        let mut lost = LostCalls::default();
        let mut broken = LostCalls::default();
        for problem in &run.problems {
            tokens = tokens.plus(TokenTotals::for_problem(problem));
            lost = lost.plus(problem.lost);
            broken = broken.plus(problem.broken);
        }

        let rounds = if run.is_unjudged {
            None
        } else {
            RoundStatistics::compute(run)
        };

        let without_verdict = run.problems.iter().filter(|problem| !problem.is_scored()).count();
        let (pass_at, pass_at_range) = if without_verdict == 0 {
            (pass_at(run, |problem| problem.outcome.is_pass()), Vec::new())
        } else {
            (Vec::new(), pass_at_range(run))
        };

        Self {
            is_unjudged: run.is_unjudged,
            is_later_stage: run.spec.stage.is_some(),
            total: run.problems.len(),
            passed: run.passed(),
            uneven_score: uneven_score(run),
            problems: run.spec.problem_count(),
            problems_joined: problems_joined(&run.spec),
            points: None,
            points_range: None,
            percent_after_failures: None,
            failures: FailureSummary::default(),
            findings: Vec::new(),
            answered_by: super::answered_by::for_run(run),
            pass_at,
            pass_at_range,
            without_verdict,
            errors: count(|outcome| matches!(outcome, ProblemOutcome::Error(_))),
            open: count(|outcome| matches!(outcome, ProblemOutcome::Open)),
            judgeable: judgeable_rate(run),
            suites: None,
            by_category: Vec::new(),
            harness_idioms: None,
            rounds,
            audit: run.audit,
            times: RoundedTimes::from_times(&run.times),
            tokens,
            repeated: RepeatedCalls::count(run),
            cost: CallCost::compute(ledger::paid(run), tokens.total()),
            cost_may_be_incomplete: run.cost_may_be_incomplete,
            calls_unaccounted: tokens.calls_unaccounted(&run.spec.model_at),
            lost,
            broken,
            workers: slots(run.generation_slots, run.spec.workers),
            eval_workers: slots(run.evaluation_slots, run.spec.eval_workers),
        }
    }

    /// Returns Pass@1, or its range.
    pub fn pass_at_1(&self) -> PassRate {
        self.uneven_score
            .unwrap_or_else(|| PassRate::new(self.passed, self.without_verdict, self.total))
    }

    /// Whether the run has stopped before any of its samples had ended.
    pub fn has_finished_nothing(&self) -> bool {
        self.open > 0 && self.open == self.total && !self.is_unjudged
    }

    /// Returns the price in dollars per million tokens, or `None` if it cannot be derived from the cost. The price is
    /// rounded to the fewest digits that still reproduce the cost to a hundredth of a cent.
    pub fn usd_per_million_tokens(&self) -> Option<f64> {
        let total = self.tokens.total()?;
        let usd = self.cost?.usd;
        if total == 0 {
            return (usd == 0.0).then_some(USD_PER_MILLION_TOKENS);
        }

        let exact = usd / total as f64 * 1e6;
        let rounded = |decimals: i32| {
            let unit = 10_f64.powi(decimals);
            (exact * unit).round() / unit
        };
        let shown = |usd: f64| format!("{usd:.4}");

        let shortest = (2..=RATE_DECIMALS_MAX)
            .map(rounded)
            .find(|&rate| shown(usd_of(total, rate)) == shown(usd));
        Some(shortest.unwrap_or(exact))
    }

    /// Returns the average number of tokens per problem, or `None` if token counts are unknown.
    pub fn tokens_per_problem(&self) -> Option<f64> {
        self.tokens
            .total()
            .map(|total| ratio(total as f64, self.problems as f64))
    }
}

/// Counts the problems whose tests run in the program's process. Each counts once, however many samples it has.
fn problems_joined(run: &RunSpec) -> usize {
    let joined = run
        .problems
        .iter()
        .filter(|problem| problem.has_joined_tests() == Some(true));
    let rows: BTreeSet<u32> = joined.map(|problem| run.data_set.row_of(problem)).collect();
    rows.len()
}

/// Scores a run of given programs, whose problems may have different numbers of samples.
fn uneven_score(run: &RunSummary) -> Option<PassRate> {
    let samples = run.spec.problems.iter().zip(&run.problems);
    run.spec
        .only_judges()
        .then(|| super::categories::pass_rate(run, samples))
}

/// Scores the judgeable problems. Returns `None` if the run has no quarantine file and all its problems can be judged.
fn judgeable_rate(run: &RunSummary) -> Option<PassRate> {
    let quarantined = run.spec.not_judgeable();
    if run.spec.quarantine.is_none() && quarantined.is_empty() {
        return None;
    }

    let samples = run.spec.problems.iter().zip(&run.problems);
    let judgeable = samples.filter(|(spec, _)| !quarantined.contains_key(&spec.position));
    Some(super::categories::pass_rate(run, judgeable))
}

/// Durations in hundredths of a second, which is the precision used in reports. Evaluation time is defined as the total
/// minus generation time, so the parts always add up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RoundedTimes {
    /// The time from the start of the first generation to the last verdict.
    pub total_cs: u64,
    /// The time from the start of the first generation to the end of the last one.
    pub generation_cs: u64,
}

impl RoundedTimes {
    /// Rounds a run's durations.
    pub fn from_times(times: &RunTimes) -> Self {
        let rounded = |ms: u64| ms.saturating_add(5) / 10;
        let total_cs = rounded(times.total_ms);
        Self {
            total_cs,
            generation_cs: rounded(times.generation_ms).min(total_cs),
        }
    }

    /// Returns how long the run continued after generation ended.
    pub fn evaluation_cs(&self) -> u64 {
        self.total_cs - self.generation_cs
    }
}

/// Call and token counts for a session or a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TokenTotals {
    /// Calls whose response was accepted.
    pub calls: u64,
    /// The subset of `calls` for which the endpoint reported token counts.
    pub calls_counted: u64,
    /// Additional calls and retries that might have been billed but returned no response.
    pub calls_broken: u64,
    /// The reported token usage.
    pub usage: Usage,
    /// The number of `calls` whose response was reused instead of being paid for again, and their share of `usage`.
    pub reused: LostCalls,
}

impl TokenTotals {
    /// Counts a session's calls and tokens.
    pub fn for_problem(problem: &ProblemSummary) -> Self {
        let mut tokens = Self {
            calls_broken: problem.calls_unaccounted.into(),
            ..Self::default()
        };

        for event in &problem.events {
            if let SessionEvent::Said {
                usage,
                unaccounted,
                reused,
                ..
            } = event
            {
                let call = LostCalls {
                    calls: 1,
                    usage: usage.unwrap_or_default(),
                };
                tokens = tokens.plus(Self {
                    calls: 1,
                    calls_counted: u64::from(usage.is_some() || *reused),
                    calls_broken: (*unaccounted).into(),
                    usage: call.usage,
                    reused: if *reused { call } else { LostCalls::default() },
                });
            }
        }

        tokens
    }

    /// Returns the total number of tokens, or `None` if no call reported a count.
    pub fn total(&self) -> Option<u64> {
        (self.calls_counted > 0).then(|| self.usage.total())
    }

    /// Counts the calls that might have been billed but whose tokens are not in any total, because they have no
    /// response or no token count.
    ///
    /// Offline responses are free. An offline call that has no token count is included only if other calls do have one,
    /// because the token total is then incomplete.
    pub fn calls_unaccounted(&self, model_at: &ModelAt) -> u64 {
        let without_count = match model_at {
            ModelAt::Offline if self.calls_counted == 0 => 0,
            ModelAt::Offline | ModelAt::Endpoint { .. } => self.calls - self.calls_counted,
        };
        without_count + self.calls_broken
    }

    fn plus(self, other: Self) -> Self {
        Self {
            calls: self.calls + other.calls,
            calls_counted: self.calls_counted + other.calls_counted,
            calls_broken: self.calls_broken + other.calls_broken,
            usage: self.usage.plus(other.usage),
            reused: self.reused.plus(other.reused),
        }
    }
}

/// The assumed price, in US dollars per million tokens, for a model with no known price.
pub const USD_PER_MILLION_TOKENS: f64 = 0.27;

/// The maximum number of decimal places in a price. This is enough to reproduce the cost of any number of tokens.
const RATE_DECIMALS_MAX: i32 = 12;

fn usd_of(tokens: u64, usd_per_million: f64) -> f64 {
    tokens as f64 * usd_per_million / 1e6
}

/// The cost of calls.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CallCost {
    /// The amount in US dollars.
    pub usd: f64,
    /// Whether every model's price is known. If not, [`USD_PER_MILLION_TOKENS`] is used for the missing prices.
    pub is_exact: bool,
}

impl CallCost {
    /// Computes the cost. If no price is known, it is estimated from the token total, including reused responses.
    fn compute(paid: PaidTotals, total: Option<u64>) -> Option<Self> {
        match paid.priced {
            Some(priced) => Some(Self {
                usd: priced.dollars() + usd_of(paid.unpriced_tokens, USD_PER_MILLION_TOKENS),
                is_exact: paid.unpriced_tokens == 0,
            }),
            None => total.map(Self::without_prices),
        }
    }

    /// Estimates the cost of `total` tokens when no price is known.
    pub(super) fn without_prices(total: u64) -> Self {
        Self {
            usd: usd_of(total, USD_PER_MILLION_TOKENS),
            is_exact: false,
        }
    }
}

/// Returns a run's pass@k for every k up to the smallest number of samples per problem.
fn pass_at(run: &RunSummary, passes: fn(&ProblemSummary) -> bool) -> Vec<PassAt> {
    let mut problems = BTreeMap::<u32, SampleCounts>::new();
    for (spec, problem) in run.spec.problems.iter().zip(&run.problems) {
        let samples = problems.entry(run.spec.data_set.row_of(spec)).or_default();
        samples.judged += 1;
        samples.passed += u32::from(passes(problem));
    }

    let counts: Vec<SampleCounts> = problems.into_values().collect();
    estimate_each_k(&counts)
}

fn pass_at_range(run: &RunSummary) -> Vec<PassAtRange> {
    let at_worst = pass_at(run, |problem| problem.outcome.is_pass());
    let at_best = pass_at(run, |problem| problem.outcome.is_pass() || !problem.is_scored());

    let ends = at_worst.iter().zip(at_best);
    ends.map(|(worst, best)| PassAtRange {
        k: worst.k,
        range: PercentRange {
            low: worst.rate,
            high: best.rate,
        },
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundhouse_tests::run_fixture::Fixture;

    #[test]
    fn rounded_times_add_up_to_total() {
        for (total_ms, generation_ms) in [(0, 0), (10, 5), (14, 5), (1_045_770, 900_450), (7, 9)] {
            let times = RoundedTimes::from_times(&RunTimes {
                total_ms,
                generation_ms,
                ..RunTimes::default()
            });
            assert_eq!(times.total_cs, times.generation_cs + times.evaluation_cs());
        }
        let times = RoundedTimes::from_times(&RunTimes {
            total_ms: 1_045_770,
            generation_ms: 900_450,
            ..RunTimes::default()
        });
        assert_eq!(
            (times.total_cs, times.generation_cs, times.evaluation_cs()),
            (104_577, 90_045, 14_532)
        );
    }

    fn with_cost(total: u64, usd: f64) -> RunStatistics {
        let mut figures = RunStatistics::compute(&Fixture::empty().run);
        figures.tokens.calls_counted = 1;
        figures.tokens.usage.input = total;
        figures.cost = Some(CallCost { usd, is_exact: true });
        figures
    }

    #[test]
    fn price_reproduces_cost_with_fewest_digits() {
        let rate = |total, usd| with_cost(total, usd).usd_per_million_tokens();
        assert_eq!(
            rate(1_234_567, CallCost::without_prices(1_234_567).usd),
            Some(0.27)
        );
        assert_eq!(rate(6_000, 0.033), Some(5.5));
        assert_eq!(rate(6_000, 0.032_96), Some(5.493));
        assert_eq!(rate(6_000, 0.0), Some(0.0), "all answers were reused");
        assert_eq!(rate(0, 0.0), Some(0.27));
        assert_eq!(rate(0, 1.0), None, "only late answers were paid for");
        for total in [1, 999, 12_345, 9_876_543_210, u64::from(u32::MAX) * 1_000] {
            for price in [0.012_345_678, 0.27, 3.249_592_65, 75.0] {
                let usd = total as f64 * price / 1e6;
                let found = usd_of(total, rate(total, usd).expect("there are tokens"));
                assert_eq!(format!("{found:.4}"), format!("{usd:.4}"), "{total} at {price}");
            }
        }
    }
}
