//! The results of a run: its files, times, views and summary.
//!
//! All results are derived from the run's state, so they can be rebuilt from the records after a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roundhouse_proto::amounts::counted;
use roundhouse_proto::{Audit, ProblemSpec, SessionEvent, Usage};

use super::IdleReason;
use super::Run;
use super::problem::ProblemState as State;
use crate::clock::EventTime;
use crate::effects::RunFiles;
use crate::job::Job;
use crate::leases::history::LostCalls;
use crate::limits::pricing::{BudgetUnit, Money, Spending, cost_of};
use crate::record::{JobOutcome, PendingFile, RunTotals, UserPause};
use crate::run::RunFileSet;
use crate::views::status::{
    IncompleteCause, PauseCause, ProblemState, ProblemView, RunState, RunView, StallReason,
};
use crate::views::summary::{ProblemOutcome, ProblemSummary, RunSummary, RunTimes};
use crate::views::tally::{SampleScore, SampleTally};

/// How many of a run's jobs are queued or leased.
#[derive(Clone, Copy)]
pub(crate) struct JobCounts {
    pub(crate) generations_ready: u32,
    pub(crate) evaluations_ready: u32,
    pub(crate) leased: u32,
}

impl Run {
    /// Builds the files that `pending` refers to. Returns None if the run has no data for them.
    pub(crate) fn files(&self, pending: PendingFile) -> Option<RunFiles> {
        let spec = || Arc::clone(&self.spec);
        let is_external = self.spec.session.external.is_some();

        match pending {
            PendingFile::Statements { .. } => Some(RunFiles::Statements { spec: spec() }),
            PendingFile::Round { problem, round, .. } if is_external => {
                let (_, state) = self.problem(problem)?;
                let has_ended = state.rounds_ended().any(|ended| ended.round == round);
                has_ended.then(|| RunFiles::MethodRound {
                    spec: spec(),
                    problem,
                    round,
                    events: state.events.clone(),
                    test_runs: state.test_runs(),
                })
            }
            PendingFile::Round { problem, round, .. } => {
                let (_, state) = self.problem(problem)?;
                state.events.iter().find_map(|event| match event {
                    SessionEvent::RoundEnd {
                        round: ended,
                        code,
                        report,
                        tests_raw,
                        ..
                    } if *ended == round => Some(RunFiles::Round {
                        spec: spec(),
                        problem,
                        round,
                        code: code.clone(),
                        report: report.clone(),
                        tests_raw: tests_raw.clone(),
                    }),
                    _ => None,
                })
            }
            PendingFile::Session { problem, .. } => {
                let (_, state) = self.problem(problem)?;
                let outcome = state.generation().map(Result::<&_, _>::cloned);
                (outcome.is_some() || state.was_interrupted()).then(|| RunFiles::Session {
                    spec: spec(),
                    problem,
                    events: state.events.clone(),
                    test_runs: if is_external {
                        state.test_runs()
                    } else {
                        Vec::new()
                    },
                    outcome,
                })
            }
            PendingFile::Reports { .. } => Some(RunFiles::Reports {
                summary: self.summary(),
            }),
        }
    }

    pub(crate) fn times(&self) -> RunTimes {
        let sessions = || self.problems.iter().map(|problem| &problem.generate);
        let evaluations = || self.problems.iter().filter_map(State::final_evaluation);
        let generation_ms = self.last_settled_ms(sessions());
        let verdict_ms = self.last_settled_ms(evaluations());

        RunTimes {
            total_ms: generation_ms.max(verdict_ms),
            generation_ms,
            generation_busy_ms: sessions().map(|job| job.busy_ms).sum(),
            evaluation_busy_ms: evaluations().map(|job| job.busy_ms).sum(),
        }
    }

    /// Returns the time from the start of the first session until the last of `jobs` was settled, or 0 if none was.
    fn last_settled_ms<'a>(&self, jobs: impl Iterator<Item = &'a Job>) -> u64 {
        let start_ms = self.record.first_grant_ms.unwrap_or(0);
        jobs.filter(|job| job.is_settled())
            .map(|job| job.at_ms.saturating_sub(start_ms))
            .max()
            .unwrap_or(0)
    }

    /// Returns the run's status and counts. The caller supplies the queue, lease and stall information, which the run
    /// does not have.
    pub(crate) fn view(&self, now: EventTime, jobs: JobCounts, stuck: Vec<StallReason>) -> RunView {
        let totals = self.unloaded().cloned().unwrap_or_else(|| self.totals(now));

        RunView {
            spec: Arc::clone(&self.spec),
            spec_blob: self.record.spec,
            owner: self.record.owner.clone(),
            state: self.state(self.record.finished.is_some(), totals.errors_n),
            priority: self.record.priority,
            pause: self.record.pause.clone(),
            stuck,
            waits: Vec::new(),
            longest_cut_ms: self.lengths.longest_cut_ms().filter(|_| !self.is_over()),
            budget_hold_reported: self.budget_hold_reported && !self.is_over(),
            loss_repeats: self.record.loss_repeats,
            problem_count: totals.problems_n,
            passed_count: totals.passed_n,
            failed_count: totals.failed_n,
            error_count: totals.errors_n,
            failed_error_count: totals.failed_errors_n,
            uneven_mean: totals.uneven_mean,
            generated_count: totals.generated_n,
            ready_job_count: jobs.generations_ready.saturating_add(jobs.evaluations_ready),
            ready_evaluation_count: jobs.evaluations_ready,
            leased_job_count: jobs.leased,
            usage: totals.usage,
            call_count: totals.calls_n,
            in_progress: self.open_calls.in_progress(),
            unaccounted_call_count: totals.calls_unaccounted_n,
            cost_may_be_incomplete: self.cost_may_be_incomplete(),
            lost: totals.lost,
            broken: totals.broken,
            cost: self.cost(),
            active_ms: totals.active_ms,
            time_left: self.time_left(now),
            generation_ms: totals.generation_ms,
            endpoint: self.record.endpoint.clone(),
            generation_slots: self.record.generation_slots,
            evaluation_slots: self.record.evaluation_slots,
            cores: self.record.cores,
            reports_written: self.reports_written,
            asked_again: self.record.asked_again.clone(),
        }
    }

    /// Adds up the samples that are in memory.
    pub(crate) fn totals(&self, now: EventTime) -> RunTotals {
        let spent = self.spent();
        let mut totals = RunTotals {
            problems_n: self.problems.len(),
            failed_errors_n: self.failed_error_positions().len() as u32,
            examples_errors_n: self.examples_error_count,
            is_shut_out: self.is_shut_out(),
            usage: self.calls.usage,
            calls_n: self.calls.answer_count,
            calls_unaccounted_n: self.unaccounted_call_count(),
            lost: self.lost,
            broken: self.broken,
            active_ms: self.clock_ms(now),
            generation_ms: self.generation_is_over().then(|| self.times().generation_ms),
            spent_tokens: spent.tokens,
            spent_micros: spent.cost.micros(),
            unpriced: self.unpriced_usage(),
            overlong_tokens: self.open_calls.overlong_tokens(),
            ..RunTotals::default()
        };

        // A model is asked equally often for each problem.
        let mut tally = self.spec.only_judges().then(SampleTally::default);

        for (spec, problem) in self.spec.problems.iter().zip(&self.problems) {
            let state = ProblemState::from(&self.interim_outcome(spec, problem));
            if let Some(tally) = &mut tally {
                let score = match state {
                    ProblemState::Passed => SampleScore::Passed,
                    ProblemState::Failed => SampleScore::Failed,
                    ProblemState::Open | ProblemState::Error => SampleScore::Unknown,
                };
                tally.add(self.spec.data_set.row_of(spec), score);
            }

            match state {
                ProblemState::Open => {}
                ProblemState::Error => totals.errors_n += 1,
                ProblemState::Passed => totals.passed_n += 1,
                ProblemState::Failed => totals.failed_n += 1,
            }
            if problem.generate.is_settled() {
                totals.generated_n += 1;
            }
        }

        totals.uneven_mean = tally.and_then(|tally| tally.uneven_mean());
        totals
    }

    /// Whether a model may have billed calls that a restore has lost.
    fn cost_may_be_incomplete(&self) -> bool {
        self.record.is_restored && self.pays_for_calls()
    }

    /// Derives the run's state from its counters, without scanning its problems.
    pub(crate) fn state_as_counted(&self) -> RunState {
        self.state(self.record.finished.is_some(), self.error_count)
    }

    fn state(&self, is_settled: bool, error_count: u32) -> RunState {
        if let Some((cause, reason)) = self.record.cancellation() {
            let reason = reason.to_owned();
            RunState::Cancelled { cause, reason }
        } else if is_settled && error_count > 0 {
            RunState::incomplete(counted(error_count, "error"))
        } else if is_settled && self.examples_error_count > 0 {
            let errors = counted(self.examples_error_count, "error");
            RunState::incomplete(format!("{errors} in judging examples"))
        } else if is_settled && self.is_shut_out() {
            RunState::Incomplete {
                cause: IncompleteCause::ShutOut,
                reason: "the method's requests were all refused".to_owned(),
            }
        } else if is_settled {
            RunState::Complete
        } else if let Some((cause, reason)) = self.suspension() {
            RunState::Paused { cause, reason }
        } else {
            RunState::Active
        }
    }

    /// What suspended the run, with the details as text.
    fn suspension(&self) -> Option<(PauseCause, String)> {
        // This follows from the records, so that regenerated reports equal the first ones.
        let idle_reason = if self.awaits_judging() {
            &IdleReason::Unjudged
        } else if self.idle.is_none() && self.rests_after_crashes() {
            &IdleReason::Crashes
        } else if self.idle == Some(IdleReason::Source) && self.budget_reached().is_some() {
            // Only a higher budget helps this run. With that, it may not even wait for its source.
            &IdleReason::Budget
        } else {
            self.idle.as_ref()?
        };

        Some(match idle_reason {
            IdleReason::Unjudged => (PauseCause::Unjudged, "not judged yet".to_owned()),
            IdleReason::Source => {
                let reason = format!(
                    "waiting for the answers of run {}, which has stopped",
                    self.spec
                        .sources()
                        .nth(self.copy_stage.awaited_source().unwrap_or(0))?
                        .name
                );
                (PauseCause::Source, reason)
            }
            IdleReason::Held => {
                let reason = "not started, because its comparison has stopped".to_owned();
                (PauseCause::Source, reason)
            }
            IdleReason::Crashes => (PauseCause::Crashes, self.describe_crashes()),
            IdleReason::NoModel(stall @ StallReason::EditedMethod { .. }) => {
                (PauseCause::EditedMethod, stall.to_string())
            }
            IdleReason::NoModel(stall @ StallReason::SmallContext { .. }) => {
                (PauseCause::SmallContext, stall.to_string())
            }
            IdleReason::NoModel(stall) => (PauseCause::NoModel, stall.to_string()),
            IdleReason::Paused => {
                let reason = self.record.pause.as_ref().map(UserPause::to_string);
                (PauseCause::User, reason.unwrap_or_default())
            }
            IdleReason::Budget if self.awaits_budget() => {
                let bill = self.bill_of_whole_run();
                let expected_cost = bill
                    .dollars
                    .map(|dollars| Money::from_micros((dollars * 1e6) as u64));
                let reason = format!(
                    "{}; {}",
                    self.describe_long_answers(),
                    self.describe_expected_bill(bill)
                );
                (PauseCause::NoBudget { expected_cost }, reason)
            }
            IdleReason::Budget => {
                let (unit, reason) = self.budget_reached()?;
                let spent = (unit == BudgetUnit::Dollars).then(|| self.spent_of_budget().cost);
                (PauseCause::Budget { unit, spent }, reason)
            }
        })
    }

    /// Returns the number of possibly billed calls with unknown token usage, or 0 if calls are not billed.
    fn unaccounted_call_count(&self) -> u32 {
        if !self.pays_for_calls() {
            return 0;
        }

        let from_answers = self
            .calls
            .uncounted_answers
            .saturating_add(self.calls.broken_tries);
        self.problems
            .iter()
            .map(|problem| problem.generate.calls_unaccounted)
            .fold(from_answers, u32::saturating_add)
    }

    /// Recounts the calls whose answers arrived too late to be used, or broke off.
    pub(crate) fn count_lost_calls(&mut self) {
        self.lost = self
            .problems
            .iter()
            .map(|problem| problem.generate.history().lost)
            .fold(LostCalls::default(), LostCalls::plus);
        self.broken = self
            .problems
            .iter()
            .map(|problem| problem.generate.history().partial.broken)
            .fold(LostCalls::default(), LostCalls::plus);
    }

    /// Returns the tokens and known cost of all answers, even late and broken ones. An answer without a token count is
    /// assumed to have used the maximum, so that budgets also work with servers that do not report usage.
    pub(crate) fn spent(&self) -> Spending {
        if let Some(totals) = self.unloaded() {
            return Spending {
                tokens: totals.spent_tokens,
                cost: Money::from_micros(totals.spent_micros),
            };
        }

        let late_usage = self.lost.usage;
        let late_cost = cost_of(
            &self.spec.calls.prices,
            &self.spec.session.model,
            late_usage,
            None,
        );
        let usage = self.calls.usage.plus(self.calls.guessed).plus(late_usage);

        Spending {
            tokens: usage.plus(self.broken.usage).total(),
            cost: self.calls.cost.plus(late_cost).plus(self.broken_cost()),
        }
    }

    /// Returns the billed usage of each model for which [`Self::spent`] has no price.
    pub(crate) fn unpriced_usage(&self) -> BTreeMap<String, Usage> {
        let (mut unpriced, unattributed) = match self.unloaded() {
            // The totals of an older release do not tell the models apart.
            Some(totals) if totals.unpriced.is_empty() && totals.spent_micros == 0 => {
                (BTreeMap::new(), totals.usage)
            }
            Some(totals) => return totals.unpriced.clone(),
            None => (
                self.calls.unpriced.clone(),
                self.lost.usage.plus(self.broken.usage),
            ),
        };

        let model = &self.spec.session.model;
        if !self.spec.calls.prices.contains_key(model) {
            let total = unpriced.entry(model.clone()).or_default();
            *total = total.plus(unattributed);
        }

        unpriced.retain(|_, usage| self.pays_for_calls() && usage.total() > 0);
        unpriced
    }

    /// Returns the cost so far without broken answers, or None if the price of any model is unknown.
    fn cost(&self) -> Option<Money> {
        let is_known = self.pays_for_calls() && self.has_all_prices();
        is_known.then(|| self.spent().cost.less(self.broken_cost()))
    }

    /// Whether the price of each of the run's models is known.
    pub(super) fn has_all_prices(&self) -> bool {
        let prices = &self.spec.calls.prices;
        self.spec
            .session
            .models()
            .into_iter()
            .all(|model| prices.contains_key(model))
    }

    /// Whether the run's directory gets files of this kind.
    pub(crate) fn wants(&self, file: PendingFile) -> bool {
        self.spec.files == RunFileSet::All || matches!(file, PendingFile::Reports { .. })
    }

    /// Returns the files that the run's directory should contain at this point.
    pub(crate) fn existing_files(&self) -> Vec<PendingFile> {
        let run = self.spec.run;
        let mut files = vec![PendingFile::Statements { run }];

        for (spec, state) in self.spec.problems.iter().zip(&self.problems) {
            let problem = spec.position;
            for round in state.rounds_ended().map(|ended| ended.round) {
                files.push(PendingFile::Round { run, problem, round });
            }
            if (state.generate.is_settled() || state.was_interrupted()) && spec.given.is_none() {
                files.push(PendingFile::Session { run, problem });
            }
        }

        if self.has_reports() {
            files.push(PendingFile::Reports { run });
        }

        files.retain(|file| self.wants(*file));
        files
    }

    /// The state of each problem, in data set order.
    pub(crate) fn problem_views(&self) -> Vec<ProblemView> {
        let view = |(spec, problem): (&ProblemSpec, &State)| ProblemView {
            position: spec.position,
            is_started: problem.generate.attempts > 0,
            generated: problem.has_program(),
            state: ProblemState::from(&problem.outcome(spec)),
        };
        self.spec.problems.iter().zip(&self.problems).map(view).collect()
    }

    /// Summarises a sample. `broken` comes from [`Self::positions_of_long_breaks`].
    pub(super) fn problem_summary(
        &self,
        spec: &ProblemSpec,
        problem: &State,
        broken: &BTreeSet<u32>,
    ) -> ProblemSummary {
        ProblemSummary {
            outcome: problem.outcome(spec),
            counts_as_failed: false,
            events: problem.events.clone(),
            callers: problem.callers.clone(),
            senders: problem.senders.clone(),
            workers: problem.workers(),
            generation: problem.generation().and_then(Result::ok).cloned(),
            attempts: problem.generate.attempts,
            calls_unaccounted: problem.generate.calls_unaccounted,
            lost: problem.generate.history().lost,
            broken: problem.generate.history().partial.broken,
            has_long_break: broken.contains(&spec.position),
            test_runs: problem.test_runs(),
            rounds: self.round_summaries(spec, problem),
            examples: problem.examples(),
        }
    }

    pub(crate) fn summary(&self) -> RunSummary {
        let broken = self.positions_of_long_breaks();
        let failed_errors = self.failed_error_positions();
        let problems: Vec<_> = self
            .spec
            .problems
            .iter()
            .zip(&self.problems)
            .map(|(spec, problem)| ProblemSummary {
                counts_as_failed: failed_errors.contains(&spec.position),
                ..self.problem_summary(spec, problem, &broken)
            })
            .collect();

        RunSummary {
            spec: Arc::clone(&self.spec),
            endpoint: self.record.endpoint.clone(),
            status: self.status(&problems),
            is_unjudged: self.record.defers_judging && self.state_as_counted() != RunState::Complete,
            pause: self.record.pause.clone(),
            rooms: self.record.rooms.clone(),
            library_lists: self.record.library_lists.clone(),
            source: self.record.source,
            cost_may_be_incomplete: self.cost_may_be_incomplete(),
            times: self.times(),
            generation_slots: self.record.generation_slots,
            evaluation_slots: self.record.evaluation_slots,
            cores: self.record.cores,
            finished: self.record.finished,
            audit: self.audit(),
            problems,
        }
    }

    /// Sums the audit results of the run's evaluations. Tests of failed sessions are excluded, because they can finish
    /// after the reports are written.
    fn audit(&self) -> Audit {
        let jobs = self
            .problems
            .iter()
            .filter(|problem| problem.has_generated())
            .flat_map(State::jobs);

        let mut total = Audit::default();
        for job in jobs {
            if let Some(JobOutcome::Evaluated { audit, .. }) = job.outcome() {
                total = total.plus(*audit);
            }
        }

        total
    }

    fn status(&self, problems: &[ProblemSummary]) -> RunState {
        let has_open_problem = problems
            .iter()
            .any(|problem| problem.outcome == ProblemOutcome::Open);
        let is_settled = !has_open_problem && self.rounds_open == 0;
        let error_count = problems
            .iter()
            .filter(|problem| matches!(problem.outcome, ProblemOutcome::Error(_)))
            .count();

        self.state(is_settled, u32::try_from(error_count).unwrap_or(u32::MAX))
    }
}
