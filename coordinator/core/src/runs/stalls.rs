//! Stalls: determines why a run cannot make progress, when to report this, and when to suspend the run.
//!
//! Stalls are checked on every tick. The reasons depend on the queued jobs and the connected workers. A run that is
//! only waiting for a free slot is not stalled.

use roundhouse_proto::{JobId, Language, Role, RunId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::{Effects, ProgressEvent};
use crate::queue::role_of;
use crate::record::PendingFile;
use crate::runs::pipeline::{IdleReason, Run};
use crate::views::status::StallReason;
use crate::workers::needs::JobRequirements;

impl Coordinator {
    /// Returns the reasons why a run cannot make progress. The list is empty unless the run is stalled.
    pub(crate) fn stuck(&self, now: EventTime, run: &Run) -> Vec<StallReason> {
        // A run that waits for its source is stalled by whatever stalls that source.
        let run = match self.awaited_source(run) {
            Some(source) if !run.is_over() => source,
            _ => run,
        };

        let mut reasons = Vec::new();
        if !run.generation_is_over() {
            reasons.extend(self.outage(run).cloned());
        }
        for role in [Role::Gen, Role::Eval] {
            if self.has_ready(run, role) {
                reasons.extend(self.worker_missing(now, run, role));
            }
        }

        reasons.retain(|reason| !self.is_mere_wait(run, reason));
        reasons
    }

    /// Whether `reason` only keeps further sessions from starting, while others are in progress.
    pub(crate) fn is_mere_wait(&self, run: &Run, reason: &StallReason) -> bool {
        matches!(reason, StallReason::NoTime { role: Role::Gen, .. }) && self.holds_session(run.spec.run)
    }

    /// Returns why no connected worker can accept a run's queued jobs of the given role.
    pub(crate) fn worker_missing(&self, now: EventTime, run: &Run, role: Role) -> Option<StallReason> {
        if self.fleet.capacity().slots(role) == 0 {
            return if self.fleet.has_draining(role) {
                Some(StallReason::Draining { role })
            } else {
                Some(StallReason::NoWorker { role })
            };
        }

        let missing = match role {
            Role::Gen => self
                .endpoint_missing(run)
                .or_else(|| self.checkpoint_missing(run))
                .or_else(|| self.source_missing(now, run))
                .or_else(|| self.method_missing(run)),
            Role::Eval => self.interpreter_missing(run),
        };
        if missing.is_some() {
            return missing;
        }

        // A lack of time stalls the run only if it affects the first job of every lane.
        let mut shortages = self
            .queue
            .firsts_of(role, run.order)
            .filter(|id| self.may_start(id))
            .map(|id| self.time_missing(now, run, &id));
        let first_shortage = shortages.next().flatten()?;
        shortages
            .all(|shortage| shortage.is_some())
            .then_some(first_shortage)
    }

    /// Returns a stall reason if every suitable worker will exit before the job can finish.
    pub(crate) fn time_missing(&self, now: EventTime, run: &Run, id: &JobId) -> Option<StallReason> {
        let role = role_of(id);
        let needs = self.needs(run, role)?;
        let needed_ms = self.needed_ms(now, run, id);

        let has_time = self.fleet.has_time(role, needs, now.monotonic_ms, needed_ms);
        (!has_time).then(|| StallReason::NoTime {
            role,
            needed_ms: needed_ms.max(run.lengths.expected_ms(id)),
        })
    }

    /// Whether a run has jobs of this role that are waiting only for a worker.
    fn has_ready(&self, run: &Run, role: Role) -> bool {
        let mut firsts = self.queue.firsts_of(role, run.order);
        firsts.any(|first| self.may_start(&first))
    }

    /// Returns why no connected generation worker can accept a run's sessions.
    fn endpoint_missing(&self, run: &Run) -> Option<StallReason> {
        let language = run.spec.session.newest_language();
        let needs = JobRequirements::Session {
            endpoint: None,
            checkpoint: None,
            language,
            method: None,
            has_arguments: false,
        };
        if language != Language::Python3 && !self.fleet.serves(Role::Gen, needs) {
            return Some(StallReason::NoSessions { language });
        }

        let open = &self.fleet.capacity().open_endpoints;
        let name = match self.needs_of_sessions(run) {
            Some(JobRequirements::Session {
                endpoint: Some(name), ..
            }) if !open.contains(name) => Some(name),
            Some(_) => return None,
            None if open.is_empty() => None,
            None => {
                let names = open.iter().cloned().collect();
                return Some(StallReason::ManyEndpoints { names });
            }
        };

        let refusal = self.fleet.last_refusal(name);
        let name = name.map(str::to_owned);
        refusal.or(Some(StallReason::NoEndpoint { name }))
    }

    /// Returns a stall reason if the run's endpoint is served only from other files than those that have answered it.
    fn checkpoint_missing(&self, run: &Run) -> Option<StallReason> {
        let answered = run.checkpoint?;
        let mut offers = self.fleet.servers(run.record.endpoint.as_deref()?);
        let is_replaced = offers.all(|(_, offer)| offer.checkpoint.is_some_and(|served| served != answered));
        is_replaced.then_some(StallReason::OtherCheckpoint)
    }

    /// Returns a stall reason if all generation workers that can reach the run's model lack its external method.
    fn method_missing(&self, run: &Run) -> Option<StallReason> {
        let method = &run.spec.session.external.as_ref()?.id;
        let mut needs = self.needs_of_sessions(run)?;
        if self.fleet.serves(Role::Gen, needs) {
            return None;
        }

        if let JobRequirements::Session { has_arguments, .. } = &mut needs {
            *has_arguments = false;
        }
        if self.fleet.serves(Role::Gen, needs) {
            Some(StallReason::NoArguments)
        } else {
            Some(StallReason::NoMethod {
                method: method.clone(),
            })
        }
    }

    /// Returns why no connected evaluation worker can judge a run's programs.
    fn interpreter_missing(&self, run: &Run) -> Option<StallReason> {
        let language = run.spec.session.language;
        let interpreters = &self.fleet.capacity().interpreters;
        let offered: Vec<String> = interpreters
            .iter()
            .filter(|(offered_language, _)| *offered_language == language)
            .map(|(_, minor)| minor.clone())
            .collect();
        if offered.is_empty() {
            return Some(StallReason::NoInterpreter { language });
        }

        if let Some(language) = run.checker_language
            && !interpreters
                .iter()
                .any(|(offered_language, _)| *offered_language == language)
        {
            return Some(StallReason::NoInterpreter { language });
        }

        let needs = self.needs_of_programs(run);
        if let JobRequirements::Evaluation {
            minor: Some(minor), ..
        } = needs
            && !offered.iter().any(|offered| offered == minor)
        {
            let bound = minor.to_owned();
            return Some(StallReason::OtherInterpreters { bound, offered });
        }
        if self.fleet.serves(Role::Eval, needs) {
            return None;
        }

        if self.lacks_loopback(run) {
            Some(StallReason::NoLoopback)
        } else {
            Some(StallReason::NoCheckers)
        }
    }

    /// Whether a run's tests open sockets, and there are judges, but none of them allows that.
    pub(crate) fn lacks_loopback(&self, run: &Run) -> bool {
        if !run.spec.data_set.benchmark.expects_loopback {
            return false;
        }

        let needs = |opens_sockets| JobRequirements::Evaluation {
            language: run.spec.session.language,
            minor: None,
            checkers: None,
            opens_sockets,
        };
        self.fleet.serves(Role::Eval, needs(false)) && !self.fleet.serves(Role::Eval, needs(true))
    }

    /// Reports runs that have stalled or recovered, and suspends runs whose model is unavailable or whose judging
    /// is deferred.
    pub(crate) fn check_stalls(&mut self, now: EventTime, effects: &mut Effects) {
        let open_runs: Vec<RunId> = self
            .runs
            .iter()
            .filter(|(_, run)| !run.is_over())
            .map(|(id, _)| *id)
            .collect();

        for id in open_runs {
            self.review_time(now, id);
            self.check_stall(now, id, effects);
        }
    }

    /// Reports a change in why a run is stalled, and updates its early judging and its suspension.
    fn check_stall(&mut self, now: EventTime, id: RunId, effects: &mut Effects) {
        if let Some(run) = self.runs.get_mut(&id) {
            run.outages.expire(now.monotonic_ms);
        }

        let Some(run) = self.runs.get(&id) else { return };
        let reasons = self.stuck(now, run);

        let Some(run) = self.runs.get_mut(&id) else { return };
        let waiting_ms = self.timing.waiting_ms;
        if let Some(reported) = run.stall.note(&reasons, now.monotonic_ms, waiting_ms) {
            effects.notify(id, ProgressEvent::Stuck(reported));
        }

        let has_lasted = run.stall.has_lasted(now.monotonic_ms, waiting_ms);
        let lacks_model = reasons.iter().any(StallReason::is_pause) && (has_lasted || run.judges_early);
        let is_halted = lacks_model || run.budget_reached().is_some();
        let judges_early = run.spec.staged && is_halted && self.leases.count_for_run(id, Role::Gen) == 0;
        if run.judges_early != judges_early {
            run.judges_early = judges_early;
            self.update_readiness(id);
        }

        self.update_suspension(now, id, &reasons, effects);
    }

    /// Suspends or resumes a run, given the current reasons for its stall.
    fn update_suspension(
        &mut self,
        now: EventTime,
        id: RunId,
        reasons: &[StallReason],
        effects: &mut Effects,
    ) {
        let Some(run) = self.runs.get_mut(&id) else { return };

        match run.idle {
            // Resume only if nothing at all blocks sessions. It is not enough that the original reason for the
            // suspension is gone. That reason also disappears when the worker with the rejected key leaves,
            // although the run still has no key.
            Some(IdleReason::NoModel(_)) if !reasons.iter().any(is_about_sessions) => run.resume(now),
            Some(IdleReason::Crashes) if !run.is_stopped_by_crashes() => run.resume(now),
            Some(IdleReason::Budget) if run.budget_reached().is_none() => run.resume(now),
            Some(
                IdleReason::NoModel(_)
                | IdleReason::Paused
                | IdleReason::Budget
                | IdleReason::Crashes
                | IdleReason::Unjudged
                | IdleReason::Source
                | IdleReason::Held,
            ) => {}
            None if run.spec.is_held => {}
            None => {
                let may_call = !run.record.awaits_source || run.copy_stage.probes().is_some();
                let needs_calls = may_call && !run.generation_is_over();
                let has_lasted = run.stall.has_lasted(now.monotonic_ms, self.timing.waiting_ms);

                if run.awaits_judging() {
                    self.pause_if_idle(now, id, IdleReason::Unjudged, effects);
                } else if run.is_stopped_by_crashes() {
                    self.pause_if_idle(now, id, IdleReason::Crashes, effects);
                } else if needs_calls && run.budget_reached().is_some() {
                    self.pause_if_idle(now, id, IdleReason::Budget, effects);
                } else if has_lasted && let Some(reason) = reasons.iter().find(|reason| reason.is_pause()) {
                    self.pause_if_idle(now, id, IdleReason::NoModel(reason.clone()), effects);
                }
            }
        }
    }

    /// Suspends a run once none of its jobs is leased and all its programs are judged, even if that means waiting for
    /// an evaluation worker. If the reason is a missing API key, the caller must wait a while before calling this.
    /// Workers return one by one after a coordinator restart, and the next one might have a key.
    pub(super) fn pause_if_idle(
        &mut self,
        now: EventTime,
        id: RunId,
        reason: IdleReason,
        effects: &mut Effects,
    ) {
        let is_judging = |run: &Run| self.has_ready(run, Role::Eval);
        if self.is_leased(id) || self.runs.get(&id).is_none_or(is_judging) {
            return;
        }

        if let Some(run) = self.runs.get_mut(&id) {
            run.suspend(reason, now);
        }
        self.write_files(PendingFile::Reports { run: id }, effects);
    }
}

/// Whether `reason` prevents sessions from running.
fn is_about_sessions(reason: &StallReason) -> bool {
    !matches!(
        reason,
        StallReason::NoWorker { role: Role::Eval }
            | StallReason::Draining { role: Role::Eval }
            | StallReason::NoTime { role: Role::Eval, .. }
            | StallReason::NoInterpreter { .. }
            | StallReason::NoCheckers
            | StallReason::NoLoopback
            | StallReason::OtherInterpreters { .. }
    )
}
