//! Words the two ends of a conclusion: its outcome, and the command that would settle or confirm it.

use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::shell::shell_word;
use roundhouse_proto::token_limit::LONG_REASONING_MAX_TOKENS;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};
use roundhouse_text::number::thousands;

use crate::analysis::against_sampling::{Outcome, Reason, SamplingComparison};
use crate::caveats::is_exploratory;
use crate::model::stages::FIRST_STAGE;
use crate::sentences::retry::RetryTexts;
use crate::sentences::workers::drain_command;
use crate::sentences::{Template, file_list, fill, report_line};

/// How the suggested name of a confirming experiment begins.
pub const FRESH_PREFIX: &str = "fresh-";
/// How many characters of a run's id make the name of a fresh experiment unique.
const ID_CHARS: usize = 8;

/// How the command of a comparison has to change.
#[derive(Debug)]
pub enum Remedy {
    /// It stays the same.
    Repeat,
    /// This other command comes first. It lacks the flags that reach the coordinator.
    Preparation(String),
    /// It draws both sides again, in an experiment with this name.
    FreshSamples(String),
    /// It gets these values of `--price`, whose numbers the user has to fill in.
    Prices(Vec<String>),
    /// It gets this value of `--max-tokens`.
    TokenLimit(u32),
    /// It samples until the costs are equal.
    MoreTries {
        /// The estimated tokens of that baseline.
        tokens: f64,
        /// Its estimated cost, if there are prices.
        usd: Option<f64>,
    },
}

impl RetryTexts {
    /// Returns the outcome as one sentence, followed by any further reasons to doubt.
    pub(super) fn outcome_lines(
        &self,
        name: &str,
        comparison: &SamplingComparison,
        lang: ReportLanguage,
    ) -> Vec<String> {
        let reservation = comparison
            .main_reservation()
            .and_then(|caveat| caveat.reservation.as_ref());
        let clause = reservation.map(|clause| clause.line(lang)).unwrap_or_default();
        let rival = self.rival(comparison);
        let plain = |template| fill(template, &[&name, &rival]);
        let reserved = |template| fill(template, &[&name, &rival, &clause]);

        let sentence = match comparison.outcome {
            Outcome::Better if reservation.is_some() => reserved(self.is_exploratory),
            Outcome::Better => plain(self.is_better),
            Outcome::Worse if reservation.is_some() => reserved(self.is_doubtfully_worse),
            Outcome::Worse => plain(self.is_worse),
            Outcome::NoDifferenceFound if comparison.test.too_few_problems => {
                plain(self.no_difference_on_few)
            }
            Outcome::NoDifferenceFound => plain(self.no_difference),
            Outcome::CannotTell => return self.reason_lines(name, comparison),
        };
        vec![sentence]
    }

    /// Says what the method is compared with.
    fn rival(&self, comparison: &SamplingComparison) -> String {
        match retried_model(comparison) {
            Some(model) => fill(self.retrying_model, &[&model]),
            None => self.plain_retrying.to_owned(),
        }
    }

    fn reason_lines(&self, name: &str, comparison: &SamplingComparison) -> Vec<String> {
        let reasons = comparison.reasons.as_slice();
        if let [Reason::TriesExhausted { tries, cost_percent }] = reasons {
            let tries = thousands(u64::from(*tries));
            let percent = format!(
                "{cost_percent:.*}",
                usize::from(!(1.0..99.0).contains(cost_percent))
            );
            return vec![match retried_model(comparison) {
                Some(model) => fill(self.beats_all_tries_of, &[&name, &tries, &model, &percent]),
                None => fill(self.beats_all_tries, &[&name, &tries, &percent]),
            }];
        }

        let mut clauses = reasons.iter().map(|reason| self.clause(reason));
        let mut lines = vec![fill(
            self.cannot_tell,
            &[
                &name,
                &self.rival(comparison),
                &clauses.next().unwrap_or_default(),
            ],
        )];
        lines.extend(clauses.map(|clause| fill(self.further_reason, &[&clause])));
        lines
    }

    pub(crate) fn clause(&self, reason: &Reason) -> String {
        let shown = |text: &str| one_line(text, NAME_CHARS_MAX);
        match reason {
            Reason::CrashingWorkers { workers } => fill(
                self.crashing_workers,
                &[&report_line(&workers.join(", "), NAME_CHARS_MAX)],
            ),
            Reason::DifferentModels { method, baseline } => {
                fill(self.different_models, &[&shown(method), &shown(baseline)])
            }
            Reason::TemperatureIgnored => self.temperature_ignored.to_owned(),
            Reason::UncountedAnswers => self.uncounted_answers.to_owned(),
            Reason::MissingTokenCounts => self.missing_token_counts.to_owned(),
            Reason::MissingPrices { models } => fill(self.missing_prices, &[&shown(&models.join(", "))]),
            Reason::Unfinished { samples } => fill(self.open_samples, &[samples]),
            Reason::MissingSamples { samples } => fill(self.missing_samples, &[samples]),
            Reason::LowerTokenLimit => self.lower_token_limit.to_owned(),
            Reason::UnexpectedReasoning => self.unexpected_reasoning.to_owned(),
            Reason::UnrecordedPublicScores => self.unrecorded_public_scores.to_owned(),
            Reason::TooFewTries | Reason::TriesExhausted { .. } => self.too_few_tries.to_owned(),
        }
    }

    /// Says how to remove the weightiest reason, or how to confirm an exploratory result.
    pub(super) fn next_step(
        &self,
        comparison: &SamplingComparison,
        command: &dyn Fn(&Remedy) -> Option<String>,
        lang: ReportLanguage,
    ) -> Option<String> {
        // Fresh samples would not remove a reservation that has its own advice.
        if let Some(advice) = comparison
            .main_reservation()
            .and_then(|caveat| caveat.hints.first())
        {
            return Some(fill(self.settle, &[&advice.line(lang)]));
        }

        let id: String = comparison
            .run_id
            .chars()
            .filter(char::is_ascii_hexdigit)
            .take(ID_CHARS)
            .collect();
        let fresh = Remedy::FreshSamples(format!("{FRESH_PREFIX}{id}"));

        // What the samples have shared would be left over for the next run.
        let own_files = &comparison.possible_caches | &comparison.shared_files;
        if !own_files.is_empty()
            && let Some(template) = self.step_without_files(comparison)
        {
            return Some(fill(
                template,
                &[&file_list(&own_files), &self.action(&fresh, command)],
            ));
        }

        let (template, remedy) = match comparison.reasons.first() {
            None if is_exploratory(comparison.outcome, &comparison.caveats) => (self.confirm, fresh),
            None => return None,
            Some(Reason::CrashingWorkers { workers }) => return Some(self.drain_step(workers, command)),
            Some(Reason::DifferentModels { .. }) => (self.fix_model, fresh),
            Some(Reason::TemperatureIgnored) => (self.fix_temperature, fresh),
            Some(Reason::UncountedAnswers) => (self.fix_calls, fresh),
            Some(Reason::MissingTokenCounts) => (self.fix_counts, fresh),
            Some(Reason::UnexpectedReasoning) => (self.settle, Remedy::TokenLimit(LONG_REASONING_MAX_TOKENS)),
            Some(Reason::LowerTokenLimit | Reason::UnrecordedPublicScores) => (self.settle, fresh),
            Some(Reason::MissingPrices { models }) => {
                let prices = models
                    .iter()
                    .map(|model| format!("{}=IN,OUT", one_line(model, NAME_CHARS_MAX)));
                (self.fix_prices, Remedy::Prices(prices.collect()))
            }
            Some(Reason::Unfinished { .. }) => (self.finish_run, Remedy::Repeat),
            Some(Reason::MissingSamples { .. }) => (self.settle, Remedy::Repeat),
            // Those tries are paid for already.
            Some(Reason::TooFewTries) if comparison.missing_stage.is_some() => return None,
            Some(Reason::TooFewTries) => (self.settle, more_tries(comparison)),
            Some(Reason::TriesExhausted { .. }) => (self.fix_cost, Remedy::Repeat),
        };

        Some(fill(template, &[&self.action(&remedy, command)]))
    }

    /// Returns the next step for a method that reads its own files, if those stand in the way.
    fn step_without_files(&self, comparison: &SamplingComparison) -> Option<Template<2>> {
        if comparison.reasons.first() == Some(&Reason::UncountedAnswers) && !comparison.may_share_replies {
            Some(self.settle_without_files)
        } else if !is_exploratory(comparison.outcome, &comparison.caveats) {
            None
        } else if comparison.may_share_replies {
            Some(self.confirm_without_sharing)
        } else {
            Some(self.confirm_without_files)
        }
    }

    /// Says how to drain the workers and to retry their samples, which a repeated command does.
    fn drain_step(&self, workers: &[String], command: &dyn Fn(&Remedy) -> Option<String>) -> String {
        let drains: Vec<String> = workers
            .iter()
            .map(|worker| drain_command(worker))
            .map(|drain| command(&Remedy::Preparation(drain.clone())).unwrap_or(drain))
            .collect();

        fill(
            self.fix_workers,
            &[&drains.join("; "), &self.action(&Remedy::Repeat, command)],
        )
    }

    fn action(&self, remedy: &Remedy, command: &dyn Fn(&Remedy) -> Option<String>) -> String {
        match command(remedy) {
            Some(command) => fill(self.run_command, &[&command]),
            None => self.changed_flags(remedy),
        }
    }

    fn changed_flags(&self, remedy: &Remedy) -> String {
        match remedy {
            Remedy::Repeat => self.repeat.to_owned(),
            Remedy::TokenLimit(limit) => fill(self.repeat_with, &[&format!("--max-tokens {limit}")]),
            Remedy::Preparation(command) => fill(self.run_command, &[command]),
            Remedy::FreshSamples(name) => fill(self.repeat_fresh, &[&format!("--name {name}")]),
            Remedy::Prices(prices) => {
                let flags: Vec<String> = prices
                    .iter()
                    .map(|price| format!("--price {}", shell_word(price)))
                    .collect();
                fill(self.repeat_with, &[&flags.join(" ")])
            }
            Remedy::MoreTries { usd, .. } => {
                let budget = if usd.is_some() {
                    "--budget DOLLARS"
                } else {
                    "--budget-tokens N"
                };
                fill(self.repeat_with, &[&format!("--baseline-samples auto {budget}")])
            }
        }
    }
}

/// Returns the baseline's model, if the method has called another one.
fn retried_model(comparison: &SamplingComparison) -> Option<String> {
    let model = comparison.retried_model.as_ref()?;
    Some(one_line(model, NAME_CHARS_MAX))
}

/// A baseline in stages costs about as much as the method, plus its first stage.
fn more_tries(comparison: &SamplingComparison) -> Remedy {
    let method = comparison.point.cost;
    let one_try = comparison.curve.first().map_or(method, |point| point.cost);
    let total = |method: Option<f64>, one_try: Option<f64>| {
        Some((method? + f64::from(FIRST_STAGE) * one_try?) * comparison.problems as f64)
    };

    // The method's model may be dearer than the baseline's, so its own tokens could be too few.
    let usd = total(method.cost_usd, one_try.cost_usd).filter(|usd| *usd > 0.0);
    let tokens = match (usd, one_try.cost_usd, one_try.tokens) {
        (Some(usd), Some(try_usd), Some(try_tokens)) if try_usd > 0.0 => usd / try_usd * try_tokens,
        _ => total(method.tokens, one_try.tokens).unwrap_or_default(),
    };
    Remedy::MoreTries { tokens, usd }
}
