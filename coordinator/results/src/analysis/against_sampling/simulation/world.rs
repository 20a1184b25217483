//! A simulated model, server and judge, which produce the rows of runs.

use std::ops::Range;
use std::sync::Arc;

use roundhouse_core::limits::pricing::ModelPrice;

use crate::model::answered_by::AnsweringModel;
use crate::model::retry::{ErrorCause, ModelCalls, SampleCost};
use crate::model::run_data::{RunData, SampleTableRow, SpeakerSpending};
use crate::model::summary::{SampleOutcome, SummaryDocument};
use crate::statistics::pass_at::SeededRng;

const MODEL: &str = "m";
/// How often a command repeats a lost sample.
const REPEATS: usize = 3;

/// What could make a placebo look different from sampling. The baseline draws in stages, unless its size is named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Situation {
    Plain,
    ThreeSamples,
    TenSamples,
    /// The baseline's repeated prompts were billed at a tenth, and the method ran later at ten times the price.
    CacheAndNewPrice,
    /// 3% of the calls have no token count.
    Gaps,
    /// Tests give partial scores.
    Scores,
    /// The method crashes if its answer fails the public tests.
    Crashes,
    /// The server always refuses a tenth of the prompts.
    Refusals,
    /// 1% of the calls fail, and their samples are repeated.
    FailingCalls,
    /// A fifth of the method's wrong answers are lost for good.
    LostAnswers,
    /// The method gives up on a third of the problems without a call.
    Skipping,
    /// The method makes most of its calls behind our back.
    UncountedCalls,
    /// A better model answers the method.
    NewModel,
    /// The server repeats one answer to the baseline's prompt, and the run has noticed that.
    Greedy,
}

impl Situation {
    pub(super) const ALL: [Self; 14] = [
        Self::Plain,
        Self::ThreeSamples,
        Self::TenSamples,
        Self::CacheAndNewPrice,
        Self::Gaps,
        Self::Scores,
        Self::Crashes,
        Self::Refusals,
        Self::FailingCalls,
        Self::LostAnswers,
        Self::Skipping,
        Self::UncountedCalls,
        Self::NewModel,
        Self::Greedy,
    ];

    pub(super) fn fixed_samples(self) -> Option<u32> {
        match self {
            Self::ThreeSamples => Some(3),
            Self::TenSamples => Some(10),
            _ => None,
        }
    }
}

/// One sample passes the public tests on 83% of the easy problems, and on 20% of the hard ones.
#[derive(Clone, Copy, Debug)]
pub(super) enum Difficulty {
    Easy,
    Hard,
}

/// A method that draws samples, and submits the best by public score.
#[derive(Clone, Copy)]
pub(super) struct Method {
    pub(super) tries: usize,
    /// Whether it stops at full public marks.
    pub(super) stops_early: bool,
    /// The chance that it turns its answer into a right one, at no cost.
    pub(super) gain: f64,
}

impl Method {
    pub(super) fn retrying(tries: usize) -> Self {
        Self {
            tries,
            stops_early: true,
            gain: 0.0,
        }
    }
}

#[derive(Clone, Copy)]
struct Problem {
    number: usize,
    public_chance: f64,
    /// The chance of passing the hidden tests, after the public ones.
    hidden_chance: f64,
    tokens: f64,
    is_refused: bool,
}

pub(super) struct World {
    situation: Situation,
    problems: Vec<Problem>,
    rng: SeededRng,
}

impl World {
    pub(super) fn new(situation: Situation, count: usize, difficulty: Difficulty, seed: u64) -> Self {
        let mut world = Self {
            situation,
            problems: Vec::new(),
            rng: SeededRng(seed),
        };
        for number in 0..count {
            let problem = Problem {
                number,
                public_chance: match difficulty {
                    Difficulty::Easy => 1.0 - world.roll().powi(5),
                    Difficulty::Hard => world.roll().powi(4),
                },
                hidden_chance: 1.0 - world.roll().powi(6),
                tokens: 200.0 * (2.0 * world.roll()).exp(),
                is_refused: world.happens(Situation::Refusals, 0.1),
            };
            world.problems.push(problem);
        }
        world
    }

    pub(super) fn run_baseline(&mut self, problems: &[usize], samples: Range<u32>) -> RunData {
        let is_greedy = self.situation == Situation::Greedy;
        let mut rows: Vec<SampleTableRow> = Vec::new();
        for &number in problems {
            for sample in samples.clone() {
                let mut row = match rows.last() {
                    Some(last) if is_greedy && sample > samples.start => last.clone(),
                    _ => self.sample(self.problems[number], Method::retrying(1)),
                };
                let is_cached = self.situation == Situation::CacheAndNewPrice && sample > 0;
                bill(&mut row, if is_cached { 0.1 } else { 1.0 });
                rows.push(row);
            }
        }

        let summary = SummaryDocument {
            temperature_ignored: is_greedy,
            ..summary("m-1", 1)
        };
        run_of(summary, rows)
    }

    pub(super) fn run_method(&mut self, method: Method) -> RunData {
        let is_new_model = self.situation == Situation::NewModel;
        let price = if self.situation == Situation::CacheAndNewPrice {
            10
        } else {
            1
        };

        let mut rows = Vec::new();
        for mut problem in self.problems.clone() {
            if is_new_model {
                problem.public_chance = problem.public_chance.sqrt();
            }
            let tries = if self.happens(Situation::Skipping, 1.0 / 3.0) {
                0
            } else {
                method.tries
            };
            let mut row = self.sample(problem, Method { tries, ..method });

            if row.passed_public == Some(false) && self.situation == Situation::Crashes {
                row = with_error(row, ErrorCause::Crash);
            }
            if row.result == SampleOutcome::Failed && self.happens(Situation::LostAnswers, 0.2) {
                row = with_error(row, ErrorCause::Loss);
            }
            if self.happens(Situation::UncountedCalls, 0.8) {
                row.calls.clear();
                row.tokens = 0;
            }
            bill(&mut row, price as f64);
            rows.push(row);
        }
        run_of(summary(if is_new_model { "m-2" } else { "m-1" }, price), rows)
    }

    fn sample(&mut self, problem: Problem, method: Method) -> SampleTableRow {
        let mut row = SampleTableRow {
            source_id: problem.number.to_string(),
            ..SampleTableRow::default()
        };
        if problem.is_refused {
            return with_error(row, ErrorCause::Refusal);
        }

        let mut calls = ModelCalls {
            model: MODEL.to_owned(),
            ..ModelCalls::default()
        };
        let mut failures = 0;
        let mut best_public = 0.0;
        let mut score = 0.0;
        for _ in 0..method.tries {
            // A repeated sample keeps the answers that it has.
            while self.happens(Situation::FailingCalls, 0.01) {
                failures += 1;
            }
            self.count_call(problem, &mut calls);

            let (public, hidden) = self.answer(problem);
            if public >= best_public {
                best_public = public;
                score = hidden;
            }
            if method.stops_early && best_public >= 1.0 {
                break;
            }
        }
        if self.roll() < method.gain {
            score = 1.0;
        }

        row.tokens = calls.input + calls.output;
        row.calls = vec![calls];
        if failures > REPEATS {
            return with_error(row, ErrorCause::Loss);
        }

        let has_scores = self.situation == Situation::Scores;
        SampleTableRow {
            result: if score >= 1.0 {
                SampleOutcome::Passed
            } else {
                SampleOutcome::Failed
            },
            passed_public: Some(best_public > 0.0),
            public_score: has_scores.then_some(best_public),
            share: has_scores.then_some(score),
            ..row
        }
    }

    fn count_call(&mut self, problem: Problem, calls: &mut ModelCalls) {
        if self.happens(Situation::Gaps, 0.03) {
            calls.uncounted += 1;
        } else {
            calls.counted += 1;
            calls.input += problem.tokens as u64;
            calls.output += (2.0 * problem.tokens * self.roll()) as u64;
        }
    }

    /// Returns an answer's public and hidden score.
    fn answer(&mut self, problem: Problem) -> (f64, f64) {
        if self.roll() < problem.public_chance {
            (1.0, (self.roll() < problem.hidden_chance).into())
        } else if self.situation == Situation::Scores {
            let public = self.roll();
            (public, public * (0.5 + self.roll() / 2.0))
        } else {
            (0.0, 0.0)
        }
    }

    fn happens(&mut self, situation: Situation, chance: f64) -> bool {
        self.situation == situation && self.roll() < chance
    }

    /// Returns a uniform number in 0.0..1.0.
    fn roll(&mut self) -> f64 {
        self.rng.below(1 << 30) as f64 / f64::from(1 << 30)
    }
}

fn with_error(row: SampleTableRow, cause: ErrorCause) -> SampleTableRow {
    SampleTableRow {
        result: SampleOutcome::Error,
        error_cause: Some(cause),
        counts_as_failed: cause != ErrorCause::Loss,
        passed_public: None,
        ..row
    }
}

fn bill(row: &mut SampleTableRow, usd_per_million: f64) {
    let tokens = row.tokens as f64;
    row.usd = Some(tokens * usd_per_million / 1e6);
    row.cost = Some(SampleCost {
        tokens: Some(tokens),
        cost_usd: row.usd,
    });
}

fn summary(answering: &str, usd_per_million: u64) -> SummaryDocument {
    let mut model = AnsweringModel {
        asked: MODEL.to_owned(),
        ..AnsweringModel::default()
    };
    answering.clone_into(&mut model.reported.model);

    let micros = usd_per_million * 1_000_000;
    let price = ModelPrice {
        input: micros,
        output: micros,
        ..ModelPrice::default()
    };

    let mut summary = SummaryDocument {
        answered_by: vec![model],
        ..SummaryDocument::default()
    };
    summary
        .cost
        .get_or_insert_default()
        .prices
        .insert(MODEL.to_owned(), price);
    summary
}

fn run_of(summary: SummaryDocument, rows: Vec<SampleTableRow>) -> RunData {
    RunData {
        summary: Some(Arc::new(summary)),
        rows,
        spending: vec![SpeakerSpending::default()],
        ..RunData::default()
    }
}
