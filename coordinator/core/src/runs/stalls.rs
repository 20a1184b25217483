//! Stalls: determines why a run cannot make progress, when to report this, and when to suspend the run.
//!
//! Stalls are checked on every tick. The reasons depend on the queued jobs and the connected workers. A run that is
//! only waiting for a free slot is not stalled.

use roundhouse_proto::{ExternalMethod, JobId, Language, Role, RunId};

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
        let run = self.awaited_source(run).filter(|_| !run.is_over()).unwrap_or(run);
        let mut reasons = Vec::new();
        if !run.generation_is_over() {
            reasons.extend(self.outage(run).cloned());
        }
        for role in [Role::Gen, Role::Eval] {
            if self.has_ready(run, role) {
                reasons.extend(self.worker_missing(now, run, role));
            }
        }
        reasons
    }

    /// Returns why no connected worker can accept a run's queued jobs of the given role.
    pub(crate) fn worker_missing(&self, now: EventTime, run: &Run, role: Role) -> Option<StallReason> {
        if self.fleet.capacity().slots(role) == 0 {
            return Some(match self.fleet.has_draining(role) {
                true => StallReason::Draining { role },
                false => StallReason::NoWorker { role },
            });
        }
        let missing = match role {
            Role::Gen => self.endpoint_missing(run).or_else(|| self.feature_missing(run)),
            Role::Eval => self.interpreter_missing(run),
        };
        missing.or_else(|| {
            let firsts = self
                .queue
                .firsts_of(role, run.order)
                .filter(|id| self.may_start(id));
            let short: Option<Vec<StallReason>> = firsts.map(|id| self.time_missing(now, run, &id)).collect();
            short?.into_iter().next()
        })
    }

    /// Returns a stall reason if every suitable worker will exit before the job can finish.
    pub(crate) fn time_missing(&self, now: EventTime, run: &Run, id: &JobId) -> Option<StallReason> {
        let role = role_of(id);
        let (needs, needed_ms) = (self.needs(run, role)?, run.expected_ms(id));
        let has_time = self.fleet.has_time(role, needs, now.monotonic_ms, needed_ms);
        (!has_time).then_some(StallReason::NoTime { role, needed_ms })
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
            language,
            feature: None,
            method: None,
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

    /// Returns a stall reason if all generation workers that can reach the run's model lack its external method, or
    /// are too old for its sessions.
    fn feature_missing(&self, run: &Run) -> Option<StallReason> {
        let reason = match (&run.spec.session.external, run.session_feature) {
            (Some(ExternalMethod { id, .. }), _) => StallReason::NoMethod { method: id.clone() },
            (None, feature) => StallReason::NoFeature { feature: feature? },
        };
        (!self.fleet.serves(Role::Gen, self.needs_of_sessions(run)?)).then_some(reason)
    }

    /// Returns why no connected evaluation worker can judge a run's programs.
    fn interpreter_missing(&self, run: &Run) -> Option<StallReason> {
        let language = run.spec.session.language;
        let interpreters = self.fleet.capacity().interpreters.iter();
        let of_language = interpreters.filter(|(of, _)| *of == language);
        let offered: Vec<String> = of_language.map(|(_, minor)| minor.clone()).collect();
        if offered.is_empty() {
            return Some(StallReason::NoInterpreter { language });
        }
        let mut interpreters = self.fleet.capacity().interpreters.iter();
        if let Some(language) = run.judge_needs.language
            && !interpreters.any(|(of, _)| *of == language)
        {
            return Some(StallReason::NoInterpreter { language });
        }
        match self.needs_of_programs(run) {
            JobRequirements::Evaluation {
                minor: Some(minor), ..
            } if !offered.iter().any(|offered| offered == minor) => {
                let bound = minor.to_owned();
                Some(StallReason::OtherInterpreters { bound, offered })
            }
            needs if self.fleet.serves(Role::Eval, needs) => None,
            // If function tasks need a worker feature, report that feature first, because any worker that has it can
            // also run interactors.
            _ => match (run.judge_needs.functions, run.judge_needs.language) {
                (Some(feature), None) => Some(StallReason::NoFeature { feature }),
                (None, _) | (_, Some(_)) => Some(StallReason::NoCheckers),
            },
        }
    }

    /// Reports runs that have stalled or recovered, and suspends runs whose model is unavailable or whose judging
    /// is deferred.
    pub(crate) fn check_stalls(&mut self, now: EventTime, effects: &mut Effects) {
        let open = self.runs.iter().filter(|(_, run)| !run.is_over());
        let open: Vec<RunId> = open.map(|(id, _)| *id).collect();
        let waiting_ms = self.timing.waiting_ms;
        for id in open {
            if let Some(run) = self.runs.get_mut(&id) {
                run.outages.expire(now.monotonic_ms);
            }
            let Some(reasons) = self.runs.get(&id).map(|run| self.stuck(now, run)) else {
                continue;
            };
            let Some(run) = self.runs.get_mut(&id) else {
                continue;
            };
            if let Some(reported) = run.stall.note(&reasons, now.monotonic_ms, waiting_ms) {
                effects.notify(id, ProgressEvent::Stuck(reported));
            }
            let has_lasted = run.stall.has_lasted(now.monotonic_ms, waiting_ms);
            let lacks_model = reasons.iter().any(StallReason::is_pause) && (has_lasted || run.judges_early);
            let is_halted = lacks_model || run.budget_reached().is_some();
            let judges_early = run.spec.staged && is_halted && self.leases.n_of(id, Role::Gen) == 0;
            if std::mem::replace(&mut run.judges_early, judges_early) != judges_early {
                self.sort_jobs(id);
            }
            let Some(run) = self.runs.get_mut(&id) else {
                continue;
            };
            match run.idle {
                // Resume only if nothing at all blocks sessions. It is not enough that the original reason for the
                // suspension is gone. That reason also disappears when the worker with the rejected key leaves,
                // although the run still has no key.
                Some(IdleReason::NoModel(_)) if !reasons.iter().any(is_about_sessions) => run.resume(now),
                Some(IdleReason::Budget) if run.budget_reached().is_none() => run.resume(now),
                Some(
                    IdleReason::NoModel(_)
                    | IdleReason::Paused
                    | IdleReason::Budget
                    | IdleReason::Unjudged
                    | IdleReason::Source,
                ) => {}
                None if run.awaits_judging() => self.pause_if_idle(now, id, IdleReason::Unjudged, effects),
                None if run.budget_reached().is_some()
                    && !run.generation_is_over()
                    && !run.record.awaits_source =>
                {
                    self.pause_if_idle(now, id, IdleReason::Budget, effects);
                }
                None => {
                    if has_lasted && let Some(reason) = reasons.iter().find(|reason| reason.is_pause()) {
                        self.pause_if_idle(now, id, IdleReason::NoModel(reason.to_string()), effects);
                    }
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
        why: IdleReason,
        effects: &mut Effects,
    ) {
        let is_judging = |run: &Run| self.has_ready(run, Role::Eval);
        if self.is_leased(id) || self.runs.get(&id).is_none_or(is_judging) {
            return;
        }
        if let Some(run) = self.runs.get_mut(&id) {
            run.suspend(why, now);
        }
        self.write_files(PendingFile::Reports { run: id }, effects);
    }
}

/// Whether `reason` prevents sessions from running.
fn is_about_sessions(reason: &StallReason) -> bool {
    if let StallReason::NoFeature { feature } = reason {
        return feature.role() == Role::Gen;
    }
    !matches!(
        reason,
        StallReason::NoWorker { role: Role::Eval }
            | StallReason::Draining { role: Role::Eval }
            | StallReason::NoTime { role: Role::Eval, .. }
            | StallReason::NoInterpreter { .. }
            | StallReason::NoCheckers
            | StallReason::OtherInterpreters { .. }
    )
}
