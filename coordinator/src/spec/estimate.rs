//! Estimates a run's calls, tokens, cost and duration before the run starts. Each quantity has a low, a likely and a
//! high estimate.
//!
//! The estimate is based on the lengths of the problem statements and of typical responses. `high` is the maximum that
//! the settings allow, not counting retries. If the run can raise its limit, a further line has the bound for a model that
//! reasons, which does count them.

use std::fmt::Write as _;
use std::num::NonZeroU32;

use roundhouse_core::limits::pricing::{Money, PriceTable, Spending, cost_of};
use roundhouse_core::run::{CallLimits, CallSettings};
use roundhouse_proto::amounts::{counted, usd};
use roundhouse_proto::{
    GenerationMethod, REASONING_MAX_TOKENS, RepeatRules, SessionSettings, Speaker, TesterMode, Usage,
};

use roundhouse_results::sentences::fill;
use roundhouse_text::number::thousands;

use crate::messages::note_language;

/// The number of tokens in a prompt, excluding the problem statement.
const PROMPT_TOKENS: u64 = 350;
/// The number of tokens in one round's test report.
const REPORT_TOKENS: u64 = 250;
/// The average number of bytes per token in a problem statement.
const BYTES_PER_TOKEN: u64 = 4;

/// The assumptions behind the low, likely or high estimate.
#[derive(Clone, Copy, Debug)]
struct EstimateScenario {
    name: &'static str,
    /// `None` means that each answer has the maximum length.
    answers: Option<AnswerTokens>,
    /// The share of the optional rounds (those after the first) that is used: 0 means none, 1 means half and 2 means
    /// all.
    half_rounds: u32,
    /// Output tokens per second.
    speed: u64,
    /// The output tokens of each call, if reasoning makes that more than its answer.
    billed_tokens: Option<u64>,
}

/// The length of each speaker's answer, in tokens.
#[derive(Clone, Copy, Debug)]
struct AnswerTokens {
    plan: u64,
    program: u64,
    tests: u64,
}

impl EstimateScenario {
    /// Returns the lengths of the answers if none may exceed `max_tokens`.
    fn answers_within(&self, max_tokens: u64) -> AnswerTokens {
        match self.answers {
            Some(typical) => AnswerTokens {
                plan: typical.plan.min(max_tokens),
                program: typical.program.min(max_tokens),
                tests: typical.tests.min(max_tokens),
            },
            None => AnswerTokens {
                plan: max_tokens,
                program: max_tokens,
                tests: max_tokens,
            },
        }
    }
}

const SCENARIOS: [EstimateScenario; 3] = [
    EstimateScenario {
        name: "low",
        answers: Some(AnswerTokens {
            plan: 200,
            program: 250,
            tests: 150,
        }),
        half_rounds: 0,
        speed: 120,
        billed_tokens: None,
    },
    EstimateScenario {
        name: "likely",
        answers: Some(AnswerTokens {
            plan: 400,
            program: 500,
            tests: 350,
        }),
        half_rounds: 1,
        speed: 60,
        billed_tokens: None,
    },
    EstimateScenario {
        name: "high",
        answers: None,
        half_rounds: 2,
        speed: 30,
        billed_tokens: None,
    },
];

/// The estimated totals for a group of calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EstimatedTotals {
    calls: u64,
    usage: Usage,
    cost: Money,
    /// The duration in milliseconds. Within a run, this assumes that the calls run sequentially, until
    /// [`RunEstimate::compute`] accounts for concurrency.
    ms: u64,
}

impl EstimatedTotals {
    fn spending(self) -> Spending {
        Spending {
            tokens: self.usage.total(),
            cost: self.cost,
        }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            calls: self.calls + other.calls,
            usage: self.usage.plus(other.usage),
            cost: self.cost.plus(other.cost),
            ms: self.ms + other.ms,
        }
    }
}

/// The low, likely and high estimates for a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunEstimate {
    session_count: usize,
    width: u32,
    knows_prices: bool,
    /// Whether the method is external. The estimate then covers one call for each sample.
    is_external: bool,
    totals: [EstimatedTotals; 3],
    /// The most that a model that reasons can use. It equals the high estimate if the limit is fixed.
    reasoning: EstimatedTotals,
}

/// Returns a sentence that states how many calls the run makes.
pub fn calls(settings: &SessionSettings, problems: usize, samples: u32) -> String {
    let each = match &settings.external {
        Some(method) => method.calls_max.into(),
        None => speakers(settings, settings.max_rounds).len() as u64,
    };
    let all = thousands(problems as u64 * u64::from(samples) * each);
    let problems = thousands(problems as u64);
    let samples = thousands(samples.into());

    let words = &note_language::texts().notes;
    if settings.external.is_some() {
        return fill(words.calls_of_method, &[&all, &problems, &samples, &each]);
    }
    if !has_one_answer(settings) {
        return fill(words.calls_in_rounds, &[&all, &problems, &samples, &each]);
    }

    let mut text = fill(words.calls, &[&all, &problems, &samples]);
    if settings.completion.is_none() && settings.repeat_rules == RepeatRules::DefaultLimit {
        text += words.calls_repeated_if_cut_off;
    }
    text
}

/// Returns the speaker (analyst, coder or tester) of each call in a session with `rounds` rounds, in call order.
fn speakers(settings: &SessionSettings, rounds: u32) -> Vec<Speaker> {
    let has_analyst = matches!(
        settings.method,
        GenerationMethod::SelfCollaboration | GenerationMethod::AnalystCoder
    );
    let has_rounds = settings.method.has_rounds();
    let rounds = if has_rounds { rounds } else { 1 };

    let mut speakers = Vec::new();
    if has_analyst {
        speakers.push(Speaker::Analyst);
    }
    for round in 0..rounds {
        speakers.push(Speaker::Coder);
        // The program from the last allowed round is not tested.
        let is_tested = has_rounds && round + 1 < settings.max_rounds;
        let asks_tester = settings.tester != TesterMode::Public;
        if is_tested && asks_tester {
            speakers.push(Speaker::Tester);
        }
    }
    speakers
}

/// Estimates one session, whose prompts grow with the answers so far.
fn session(
    settings: &SessionSettings,
    prices: &PriceTable,
    statement_bytes: usize,
    scenario: &EstimateScenario,
) -> EstimatedTotals {
    let answers = scenario.answers_within(settings.sampling.max_tokens.into());
    let optional_rounds = settings.max_rounds.saturating_sub(1);
    let rounds = 1 + (optional_rounds * scenario.half_rounds).div_ceil(2);

    // A base model's prompt contains no instructions.
    let instructions = if settings.completion.is_some() {
        0
    } else {
        PROMPT_TOKENS
    };
    let first_prompt = instructions + statement_bytes as u64 / BYTES_PER_TOKEN;

    let mut plans = 0;
    let mut programs = 0;
    let mut totals = EstimatedTotals::default();
    for speaker in speakers(settings, rounds) {
        let (history, output) = match speaker {
            Speaker::Analyst => {
                plans += 1;
                (0, answers.plan)
            }
            Speaker::Coder => {
                let history = plans * answers.plan + programs * (answers.program + REPORT_TOKENS);
                programs += 1;
                (history, answers.program)
            }
            Speaker::Tester => (programs * (answers.program + answers.tests), answers.tests),
        };

        let output = scenario.billed_tokens.unwrap_or(output);
        let usage = Usage {
            input: first_prompt + history,
            output,
            ..Usage::NONE
        };
        totals = totals.plus(EstimatedTotals {
            calls: 1,
            usage,
            cost: cost_of(prices, settings.model_of(speaker), usage, None),
            ms: 1_000 + output * 1_000 / scenario.speed,
        });
    }
    totals
}

impl RunEstimate {
    /// Estimates a run. `statements` holds the length of each statement in bytes, and `width` is the number of
    /// concurrent sessions.
    pub fn compute(
        settings: &SessionSettings,
        calls: &CallSettings,
        statements: &[usize],
        width: u32,
    ) -> Self {
        let CallSettings { limits, prices, .. } = calls;
        let totals_in = |scenario: EstimateScenario| {
            let sequential = statements
                .iter()
                .map(|bytes| session(settings, prices, *bytes, &scenario))
                .fold(EstimatedTotals::default(), EstimatedTotals::plus);
            let ms = duration_ms(&sequential, *limits, statements.len(), width);
            EstimatedTotals { ms, ..sequential }
        };
        let [_, _, high] = SCENARIOS;

        Self {
            session_count: statements.len(),
            width,
            knows_prices: settings.models().iter().all(|model| prices.contains_key(*model)),
            is_external: settings.external.is_some(),
            totals: SCENARIOS.map(totals_in),
            reasoning: totals_in(EstimateScenario {
                billed_tokens: reasoning_tokens_max(settings),
                ..high
            }),
        }
    }

    /// Returns the estimate for this run and another one after it.
    #[must_use]
    pub fn followed_by(self, next: &Self) -> Self {
        Self {
            session_count: self.session_count + next.session_count,
            width: self.width.max(next.width),
            knows_prices: self.knows_prices && next.knows_prices,
            is_external: self.is_external || next.is_external,
            totals: std::array::from_fn(|index| self.totals[index].plus(next.totals[index])),
            reasoning: self.reasoning.plus(next.reasoning),
        }
    }

    /// Returns the likely estimate for the whole run.
    pub fn likely(&self) -> Spending {
        let [_, likely, _] = self.totals;
        likely.spending()
    }

    /// Returns the high estimate for a sample of average length.
    pub fn high_per_sample(&self) -> Spending {
        let [_, _, high] = self.totals;
        high.spending().times(1.0 / self.session_count.max(1) as f64)
    }

    /// Formats the estimate as a table.
    pub fn text(&self) -> String {
        let names: String = SCENARIOS
            .iter()
            .map(|scenario| format!("{:>14}", scenario.name))
            .collect();
        let mut text = format!(
            "rough estimate for {}, {} at a time\n{:<14}{names}\n",
            counted(self.session_count, "sample"),
            self.width,
            ""
        );

        let mut line = |name: &str, cell: &dyn Fn(&EstimatedTotals) -> String| {
            let cells: String = self
                .totals
                .iter()
                .map(|totals| format!("{:>14}", cell(totals)))
                .collect();
            let _ = writeln!(text, "{name:<14}{cells}");
        };
        line("calls", &|totals| thousands(totals.calls));
        line("input tokens", &|totals| thousands(totals.usage.input));
        line("output tokens", &|totals| thousands(totals.usage.output));
        if self.knows_prices {
            line("cost", &|totals| usd(totals.cost.dollars()));
        }
        line("time", &|totals| minutes(totals.ms));

        let [_, _, high] = self.totals;
        if self.reasoning != high {
            text.push_str(&self.reasoning_line());
        }
        if self.is_external {
            text.push_str(
                "this is for one call per sample; multiply it by the number of calls that the method makes\n",
            );
        }
        text
    }

    fn reasoning_line(&self) -> String {
        let EstimatedTotals { usage, cost, ms, .. } = self.reasoning;
        let cost = if self.knows_prices {
            format!(", {}", usd(cost.dollars()))
        } else {
            String::new()
        };
        format!(
            "if the model reasons: up to {} output tokens{cost} and {}\n",
            thousands(usage.output),
            minutes(ms)
        )
    }
}

/// Returns the most output tokens that a model that reasons can use in one turn, if the run chooses its limit.
fn reasoning_tokens_max(settings: &SessionSettings) -> Option<u64> {
    let cut_off = match settings.repeat_rules {
        RepeatRules::DefaultLimit if settings.completion.is_none() => u64::from(settings.sampling.max_tokens),
        _ => 0,
    };
    let Some(limit) = settings.long_reasoning_limit() else {
        return (cut_off > 0).then(|| cut_off + u64::from(REASONING_MAX_TOKENS));
    };

    let answers = if has_one_answer(settings) { 1 } else { 2 };
    Some(cut_off + answers * u64::from(limit))
}

/// Whether the method never asks again after an unusable answer.
fn has_one_answer(settings: &SessionSettings) -> bool {
    matches!(
        settings.method,
        GenerationMethod::Direct | GenerationMethod::ChainOfThought
    )
}

/// Returns the duration with concurrent sessions, taking the per-minute rate limits into account.
fn duration_ms(totals: &EstimatedTotals, limits: CallLimits, session_count: usize, width: u32) -> u64 {
    let sessions = u64::try_from(session_count).unwrap_or(u64::MAX);
    let connections = limits.connections.map_or(u64::MAX, |limit| limit.get().into());
    let at_a_time = sessions.min(connections).min(width.into()).max(1);

    let ms_at_rate = |amount: u64, per_minute: Option<NonZeroU32>| {
        per_minute.map_or(0, |rate| amount * 60_000 / u64::from(rate.get()))
    };
    let requests_ms = ms_at_rate(totals.calls, limits.requests_per_minute);
    let tokens_ms = ms_at_rate(totals.usage.total(), limits.tokens_per_minute);

    (totals.ms / at_a_time).max(requests_ms).max(tokens_ms)
}

fn minutes(ms: u64) -> String {
    match ms.div_ceil(60_000) {
        minutes @ 0..120 => format!("{minutes} min"),
        minutes => format!("{} h", minutes.div_ceil(60)),
    }
}

#[cfg(test)]
mod tests {
    use roundhouse_core::limits::pricing::ModelPrice;

    use super::*;
    use roundhouse_tests::run_fixture::Fixture;

    fn settings(method: GenerationMethod, tester: TesterMode, max_rounds: u32) -> SessionSettings {
        SessionSettings {
            method,
            tester,
            max_rounds,
            ..Fixture::empty().run.spec.session.clone()
        }
    }

    fn calls(method: GenerationMethod, tester: TesterMode, max_rounds: u32) -> [u64; 3] {
        let settings = settings(method, tester, max_rounds);
        RunEstimate::compute(&settings, &CallSettings::default(), &[400; 10], 4)
            .totals
            .map(|totals| totals.calls)
    }

    #[test]
    fn call_count_depends_on_method_and_rounds() {
        use TesterMode::{Cases, Public};
        assert_eq!(calls(GenerationMethod::SelfCollaboration, Cases, 2), [30, 40, 40]);
        assert_eq!(calls(GenerationMethod::SelfCollaboration, Cases, 4), [30, 70, 80]);
        assert_eq!(calls(GenerationMethod::SelfCollaboration, Cases, 1), [20; 3]);
        assert_eq!(calls(GenerationMethod::Direct, Cases, 4), [10; 3]);
        assert_eq!(calls(GenerationMethod::SelfRepair, Public, 3), [10, 20, 30]);
    }

    #[test]
    fn base_model_input_excludes_instructions() {
        let settings = SessionSettings {
            completion: Some(roundhouse_proto::Completion::default()),
            ..settings(GenerationMethod::Direct, TesterMode::Cases, 2)
        };
        let estimate = RunEstimate::compute(&settings, &CallSettings::default(), &[400; 10], 4);
        assert_eq!(estimate.totals.map(|taken| taken.usage.input), [1_000; 3]);
    }

    #[test]
    fn estimates_ascend_and_include_cost_only_if_priced() {
        let settings = settings(GenerationMethod::SelfCollaboration, TesterMode::Cases, 2);
        let price = ModelPrice {
            input: 1_000_000,
            cached_input: 1_000_000,
            output: 2_000_000,
            ..ModelPrice::default()
        };
        let mut paid = CallSettings {
            prices: PriceTable::from([(settings.model.clone(), price)]),
            ..CallSettings::default()
        };
        let estimate = RunEstimate::compute(&settings, &paid, &[4_000; 100], 10);
        let [low, likely, high] = estimate.totals;
        assert!(low.cost < likely.cost && likely.cost < high.cost);
        assert!(low.ms < likely.ms && likely.ms < high.ms);
        assert!(estimate.text().contains("\ncost "), "{}", estimate.text());
        let free = CallSettings::default();
        let unknown = RunEstimate::compute(&settings, &free, &[4_000; 100], 10);
        assert!(!unknown.text().contains("cost"));

        // At one request per minute, each call adds a minute.
        paid.limits.requests_per_minute = NonZeroU32::new(1);
        let slow = RunEstimate::compute(&settings, &paid, &[4_000; 100], 10);
        assert_eq!(slow.totals[0].ms, low.calls * 60_000);
    }
}
