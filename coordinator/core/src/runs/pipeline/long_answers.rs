//! Stops a run whose answers cost more than its user had reason to expect, until the user gives it a budget.
//!
//! This concerns only a token limit that the run has chosen itself. The stop acts like an exhausted budget, so the calls in
//! progress finish.

use roundhouse_proto::amounts::rounded_tokens;
use roundhouse_proto::{ExpectedBill, SessionEvent};

use super::{ProblemState, Run};

/// The highest mean of the answers' tokens that needs no budget. It is the most that an answer could cost in release 0.7,
/// which repeated a call of 4,096 tokens with 32,768.
const UNBUDGETED_MEAN_MAX: u64 = 36_864;
/// While the first wave is open, the mean needs this many answers, and two for each slot.
const ANSWERS_MIN: u32 = 16;

impl Run {
    /// Whether the run should stop now, if its calls cost money.
    pub(crate) fn has_unexpected_cost(&self) -> bool {
        if self.record.needs_budget || self.has_budget() || self.spec.session.long_reasoning_limit().is_none()
        {
            return false;
        }

        // The wave leaves out the answers from before the limit was raised, and the totals overstate those without usage.
        let is_wave_long = self
            .mean_answer_tokens()
            .is_some_and(|mean| mean > UNBUDGETED_MEAN_MAX);
        if is_wave_long && self.paid_tokens_per_answer() > UNBUDGETED_MEAN_MAX {
            return true;
        }

        // A gateway that ends every long call lets no wave finish.
        let has_broken_wave = self.broken.calls >= self.record.generation_slots.max(2);
        if has_broken_wave && self.tokens_per_begun_answer() > UNBUDGETED_MEAN_MAX {
            return true;
        }

        // One paused call can keep the first wave open for hours, and calls with different limits never fill it.
        let answers = self.calls.paid_answers;
        let has_enough = answers >= ANSWERS_MIN.max(self.record.generation_slots.saturating_mul(2));
        has_enough && self.calls.usage.output / u64::from(answers) > UNBUDGETED_MEAN_MAX
    }

    /// Whether the run has stopped for that reason, and still has no budget.
    pub(super) fn awaits_budget(&self) -> bool {
        self.record.needs_budget && !self.has_budget()
    }

    pub(super) fn describe_long_answers(&self) -> String {
        let tokens = self.paid_tokens_per_answer().max(self.tokens_per_begun_answer());
        let mean = rounded_tokens(tokens as f64);
        format!("it has no budget, and its answers average {mean}")
    }

    /// Estimates what the whole run would cost. This takes time in proportion to the number of samples.
    pub(super) fn bill_of_whole_run(&self) -> ExpectedBill {
        let (ended, open): (Vec<_>, Vec<_>) =
            self.problems.iter().partition(|problem| problem.has_generated());
        let ended_answers: f64 = ended.iter().copied().map(answer_count).sum();
        let per_session = if ended.is_empty() {
            open.iter().copied().map(answer_count).fold(0.0, f64::max) + 1.0
        } else {
            ended_answers / ended.len() as f64
        };

        let missing_answers = |problem| (per_session - answer_count(problem)).max(1.0);
        let remaining: f64 = open.into_iter().map(missing_answers).sum();
        let growth = 1.0 + remaining / f64::from(self.begun_answers().max(1));

        let spent = self.spent();
        self.expected_bill(spent.tokens as f64 * growth, spent.cost.dollars() * growth)
    }

    pub(super) fn describe_expected_bill(&self, bill: ExpectedBill) -> String {
        let is_guess = !self.problems.iter().any(ProblemState::has_generated);
        let doubt = if is_guess {
            ", which is a guess, since no sample has finished"
        } else {
            ""
        };
        format!("the whole run would take about {bill}{doubt}")
    }

    fn begun_answers(&self) -> u32 {
        self.calls.paid_answers.saturating_add(self.broken.calls)
    }

    fn tokens_per_begun_answer(&self) -> u64 {
        let tokens = self.calls.usage.plus(self.broken.usage).output;
        tokens / u64::from(self.begun_answers().max(1))
    }

    fn paid_tokens_per_answer(&self) -> u64 {
        let tokens = self.calls.usage.plus(self.calls.guessed).output;
        tokens / u64::from(self.calls.paid_answers.max(1))
    }
}

/// Counts the answers that a session's method has received.
fn answer_count(problem: &ProblemState) -> f64 {
    SessionEvent::count_requests(&problem.events) as f64
}
