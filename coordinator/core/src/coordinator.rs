//! The state machine, which turns each event into writes and commands.
//!
//! This file contains the state, the startup logic, and the entry point for events. Each event is handled in the module
//! for its subject.

mod invariants;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use roundhouse_proto::link::{CoordMsg, WorkerMsg};
use roundhouse_proto::method_files::FileRecords;
use roundhouse_proto::{Digest, JobId, LeaseId, Role, RunId, WorkerId};

use crate::clock::EventTime;
use crate::effects::Effects;
use crate::event::{Event, LinkId};
use crate::job::Job;
use crate::leases::pending_cancels::PendingCancels;
use crate::leases::table::{Lease, LeaseTable};
use crate::leases::take_back::AttemptEnd;
use crate::limits::activity::ActivityTable;
use crate::limits::call_warnings::CallWarnings;
use crate::limits::health::HealthTable;
use crate::limits::limiter::CallLimiter;
use crate::queue::JobQueue;
use crate::record::{JobRecord, PendingFile, RunRecord, StoreWrite, StoredRecords};
use crate::run::{CallLimits, RunSpec};
use crate::runs::pending_files::PendingFiles;
use crate::runs::pipeline::Run;
use crate::views::figures::LifetimeCounters;
use crate::views::summary::RunSummary;
use crate::workers::checks::{CheckId, WorkerCheck};
use crate::workers::fleet::Fleet;
use crate::workers::join::RemovalReason;

/// The coordinator's timeouts, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CoordinatorTimeouts {
    /// How long a link may be silent before it counts as lost.
    pub silence_ms: u64,
    /// The interval between a worker's pings.
    pub ping_ms: u64,
    /// How long a lost worker's sessions stay reserved for it. This is 0 if workers exit with the coordinator. In that
    /// case, jobs are requeued immediately, and a returning worker cannot resume them.
    pub grace_gen_ms: u64,
    /// How long a lost worker's evaluations stay reserved for it. As with `grace_gen_ms`, 0 disables the grace period.
    pub grace_eval_ms: u64,
    /// How long a run must be stalled before the stall is reported.
    pub waiting_ms: u64,
    /// How long a worker may take to stop a cancelled job.
    pub dropping_ms: u64,
    /// The maximum time between two events of a session, excluding the time spent on its tests and on calls in flight.
    pub progress_gen_ms: u64,
    /// How long an evaluation may run, and how long it may stay queued on a worker that is not running any evaluation.
    /// The timeout is raised to at least twice the combined time limit of the evaluation's test cases.
    pub progress_eval_ms: u64,
}

impl Default for CoordinatorTimeouts {
    fn default() -> Self {
        Self {
            silence_ms: 10_000,
            ping_ms: 2_000,
            grace_gen_ms: 120_000,
            grace_eval_ms: 30_000,
            waiting_ms: 5_000,
            dropping_ms: 60_000,
            // This is longer than a worker can spend retrying one call, including all backoff delays.
            progress_gen_ms: 4 * 60 * 60_000,
            progress_eval_ms: 60 * 60_000,
        }
    }
}

impl CoordinatorTimeouts {
    /// Returns the timeouts for workers that exit with the coordinator. Jobs do not wait for a lost worker.
    pub fn without_grace() -> Self {
        Self {
            grace_gen_ms: 0,
            grace_eval_ms: 0,
            ..Self::default()
        }
    }

    /// Returns the grace period during which a lost worker keeps its jobs of this role.
    pub fn grace_ms(&self, role: Role) -> u64 {
        match role {
            Role::Gen => self.grace_gen_ms,
            Role::Eval => self.grace_eval_ms,
        }
    }

    /// Whether the workers exit with the coordinator, as in [`Self::without_grace`]. A fleet always has a grace period.
    pub(crate) fn is_for_local_workers(&self) -> bool {
        self.grace_max_ms() == 0
    }

    /// Returns the longest grace period of any role.
    pub(crate) fn grace_max_ms(&self) -> u64 {
        self.grace_gen_ms.max(self.grace_eval_ms)
    }
}

/// The state machine that makes the coordinator's decisions. See [`Coordinator::handle`].
#[derive(Debug, Default)]
pub struct Coordinator {
    pub(crate) timing: CoordinatorTimeouts,
    pub(crate) epoch: u32,
    pub(crate) lease_seq: u64,
    pub(crate) runs: BTreeMap<RunId, Run>,
    pub(crate) queue: JobQueue,
    pub(crate) fleet: Fleet,
    pub(crate) checks: BTreeMap<CheckId, WorkerCheck>,
    /// The blobs of [`Event::SourceHashed`], the newest first.
    pub(crate) snapshots: VecDeque<Digest>,
    /// When each draining worker that has a deadline loses its jobs.
    pub(crate) drain_deadlines: BTreeMap<WorkerId, u64>,
    pub(crate) leases: LeaseTable,
    /// Runs that a user paused.
    pub(crate) paused: BTreeSet<RunId>,
    /// Runs that have yet to copy the sessions of their sources.
    pub(crate) awaiting_source: BTreeSet<RunId>,
    pub(crate) pending_cancels: PendingCancels,
    pub(crate) limiter: CallLimiter,
    /// The runs whose waiting calls do not fit into their budgets.
    pub(crate) held_by_budget: BTreeSet<RunId>,
    pub(crate) health: HealthTable,
    pub(crate) activity: ActivityTable,
    pub(crate) call_warnings: CallWarnings,
    /// The operator's limits on the calls to each model.
    pub(crate) fleet_limits: CallLimits,
    pub(crate) pending_files: PendingFiles,
    /// See [`Self::serve_many`].
    pub(crate) serves_many: bool,
    /// See [`Self::enable_loss_repeats`].
    pub(crate) repeats_losses: bool,
    /// See [`crate::comparison::stopped_runs`].
    pub(crate) stopped_comparison_runs: BTreeSet<RunId>,
    /// See [`Self::is_copying`].
    pub(crate) is_copying: bool,
    /// When the coordinator started.
    pub(crate) started_ms: u64,
    /// Time of the last tick.
    pub(crate) ticked_ms: u64,
    /// Whether the last tick was late.
    pub(crate) is_late: bool,
    /// When the invariants were last checked.
    pub(crate) checked_ms: u64,
    /// Inconsistencies found so far.
    pub(crate) repairs: u64,
    pub(crate) tally: LifetimeCounters,
}

impl Coordinator {
    /// Restores the state from a store. `specs` holds the specifications of the stored runs, and a run without one is
    /// skipped. The resulting effects record the new epoch and request that the pending files be written.
    ///
    /// Workers that can outlive the coordinator are treated as lost from startup. If workers cannot outlive it, leased
    /// jobs are requeued in the store. Their in-flight calls are counted as unaccounted for in the same batch, so
    /// that the next startup does not count them again.
    pub fn start(
        timing: CoordinatorTimeouts,
        stored: StoredRecords,
        specs: &BTreeMap<RunId, Arc<RunSpec>>,
        now: EventTime,
        effects: &mut Effects,
    ) -> Self {
        let epoch = stored.epoch + 1;
        effects.write(StoreWrite::Epoch(epoch));

        let mut coordinator = Self {
            timing,
            epoch,
            runs: restore_runs(stored.runs, specs, now),
            started_ms: now.monotonic_ms,
            ticked_ms: now.monotonic_ms,
            checked_ms: now.monotonic_ms,
            ..Self::default()
        };

        let leases = coordinator.restore_jobs(stored.jobs, now);
        for record in stored.sessions {
            if let Some(run) = coordinator.runs.get_mut(&record.job.run) {
                run.restore_session(record);
            }
        }

        for worker in stored.draining {
            coordinator.fleet.start_draining(worker);
        }
        coordinator.restore_leases(leases, now, effects);

        for pending in stored.pending {
            if coordinator.runs.contains_key(&pending.run()) {
                coordinator.pending_files.add(pending);
            }
        }

        coordinator.share_spending();
        let run_ids: Vec<RunId> = coordinator.runs.keys().copied().collect();
        for id in run_ids {
            coordinator.continue_restored_run(id, now, effects);
        }
        coordinator.check_pauses(now, effects);

        coordinator
    }

    /// Adds the stored jobs to their runs. Returns the leases of the jobs that workers held.
    fn restore_jobs(&mut self, records: Vec<JobRecord>, now: EventTime) -> Vec<(LeaseId, Lease)> {
        let mut leases = Vec::new();
        for record in records {
            let id = record.job;
            let Some(run) = self.runs.get_mut(&id.run) else {
                continue;
            };

            run.restore_job(record, now);
            if let Some((lease_id, worker)) = run.job(&id).and_then(Job::holder) {
                let lease = Lease::new(id, run.suspicion(&id), worker, None, now.monotonic_ms);
                leases.push((lease_id, lease));
            }
        }

        leases
    }

    /// Requests a restored run's pending files, derives the state that is not stored, and queues the run's jobs.
    fn continue_restored_run(&mut self, id: RunId, now: EventTime, effects: &mut Effects) {
        self.request_files(id, effects);

        if let Some(run) = self.runs.get_mut(&id) {
            run.count_open();
            run.restore_lengths();
            self.queue
                .add_run(run.order, run.record.owner.clone(), run.record.priority);
            if run.record.pause.is_some() {
                self.paused.insert(run.spec.run);
            }
            if run.record.awaits_source {
                self.awaiting_source.insert(run.spec.run);
            }

            let reports = PendingFile::Reports { run: run.spec.run };
            run.generation_end_reported = run.is_over();
            run.verdicts_reported = run.is_over();
            run.reports_written = run.is_over() && !self.pending_files.contains(reports);
        }

        self.update_readiness(id);
        self.after_settling(id, now, effects);
    }

    /// Returns how many times the coordinator has started, including this time.
    pub fn epoch(&self) -> u32 {
        self.epoch
    }

    /// Returns how many inconsistencies were repaired since startup. Each repair indicates a bug in the coordinator.
    pub fn repairs(&self) -> u64 {
        self.repairs
    }

    /// The results of a run so far.
    pub fn summary(&self, run: RunId) -> Option<RunSummary> {
        self.runs.get(&run).map(Run::summary)
    }

    /// Returns the records of the files that a loaded run's method has read.
    pub fn file_records(&self, run: RunId) -> Option<FileRecords> {
        let problems = self.runs.get(&run)?.problems();
        Some(FileRecords::find(
            problems.iter().map(|problem| problem.events.as_slice()),
        ))
    }

    /// Returns a run's specification. It lacks the samples if the run has finished and is not loaded.
    pub fn spec_of(&self, run: RunId) -> Option<Arc<RunSpec>> {
        Some(Arc::clone(&self.runs.get(&run)?.spec))
    }

    /// Handles one event and updates the state immediately. The writes in `effects` form one batch, and the commands
    /// may be executed once that batch is durable. The caller may handle the next event before the batch is durable.
    pub fn handle(&mut self, now: EventTime, event: Event, effects: &mut Effects) {
        self.tally.events += 1;

        match event {
            Event::Submitted {
                spec,
                spec_blob,
                owner,
            } => self.submitted(now, spec, spec_blob, owner, effects),
            Event::Repeated { run, unix_us } => self.repeated(run, unix_us, effects),
            Event::SourceHashed { blob } => self.source_hashed(blob),
            Event::SourceChosen { run, ticket } => self.source_chosen(now, run, ticket, effects),
            Event::SharedBudgetRequested { run, budget, caller } => {
                self.set_shared_budget(run, budget, caller.as_ref(), effects);
            }
            Event::HoldEnded { spec, spec_blob } => self.hold_ended(now, spec, spec_blob, effects),
            Event::HoldsReviewed { unattended } => self.holds_reviewed(now, &unattended, effects),
            Event::ComparisonsChanged {
                run,
                blob,
                stopped_runs,
            } => {
                self.stopped_comparison_runs = stopped_runs;
                self.comparisons_changed(run, blob, effects);
            }
            Event::RetryRequested { run } => self.retry_requested(now, run, effects),
            Event::CancelRequested { run, reason, cause } => {
                self.cancel_requested(now, run, &reason, cause, effects);
            }
            Event::PauseRequested { run, pause } => self.pause_requested(run, pause, effects),
            Event::ResumeRequested { run } => self.resume_requested(now, run, effects),
            Event::PriorityRequested { run, priority } => self.priority_requested(run, priority, effects),
            Event::BudgetRequested { run, budget } => self.budget_requested(now, run, budget, effects),
            Event::LimitsRequested { run, limits } => self.limits_requested(now, run, limits, effects),
            Event::SessionsLimited { run, sessions_max } => self.sessions_limited(run, sessions_max),
            Event::ReservedElsewhere { run, reserved } => self.reserved_elsewhere(run, reserved),
            Event::OverlongAnswerElsewhere { run, tokens } => self.note_overlong_answer(run, tokens),
            Event::DrainRequested { worker, deadline_ms } => {
                self.drain_requested(now, worker, deadline_ms, effects);
            }
            Event::RemovalRequested { worker } => self.give_up_worker(now, worker, effects),
            Event::UndrainRequested { worker } => self.undrain_requested(worker, effects),
            Event::DeleteRequested { run } => self.delete_requested(now, run, effects),
            Event::JudgingDeferred { run } => self.judging_deferred(run, effects),
            Event::StopRequested { run } => self.stop_requested(run, effects),
            Event::CheckRequested { id, question, limits } => {
                self.check_requested(now, id, question, limits, effects);
            }
            Event::Joined { link, hello } => {
                self.fleet.note_activity(link, now.monotonic_ms);
                self.joined(now, link, *hello, effects);
            }
            Event::Received { link, msg } => {
                let is_periodic = matches!(msg, WorkerMsg::Ping { .. } | WorkerMsg::CallsProgressed { .. });
                self.received(now, link, msg, effects);
                // Return early: most events are periodic messages, which free no slot. A replica that has recovered gets
                // jobs at the next tick.
                if is_periodic {
                    return;
                }
            }
            Event::LinkLost { link } => self.remove_worker(now, link, RemovalReason::Lost, effects),
            Event::FilesMissing { run } => self.write_all_files(run, effects),
            Event::FileWritten(pending) => self.file_written(now, pending, effects),
            Event::SamplesLoaded { spec, stored } => self.samples_loaded(now, spec, stored),
            Event::ReleaseRequested { run } => self.release_requested(now, run, effects),
            Event::CopiesStored => self.is_copying = false,
            Event::ServersHeard { servers } => self.servers_heard(now, &servers),
            Event::Ticked => self.ticked(now, effects),
        }

        self.send_shares(effects);
        self.check_pauses(now, effects);
        self.check_sources(now, effects);
        self.dispatch(now, effects);
        self.answer_calls(now, effects);
    }

    /// Handles a message from a worker. If the message's lease was replaced on this link, the new lease is used.
    fn received(&mut self, now: EventTime, link: LinkId, mut msg: WorkerMsg, effects: &mut Effects) {
        // Ignore messages from a link that was closed or replaced.
        let Some(worker) = self.fleet.worker_on(link) else {
            return;
        };
        self.fleet.note_activity(link, now.monotonic_ms);

        if let WorkerMsg::Started { lease }
        | WorkerMsg::Dropped { lease }
        | WorkerMsg::Abandoned { lease }
        | WorkerMsg::Session { lease, .. }
        | WorkerMsg::Result { lease, .. }
        | WorkerMsg::CallWanted { lease, .. }
        | WorkerMsg::Nack { lease, .. } = &mut msg
        {
            *lease = self.leases.resolve(link, *lease);
        }

        match msg {
            // Ignore a duplicate hello.
            WorkerMsg::Hello(_) => {}
            WorkerMsg::Inventory {
                running,
                spooled,
                is_leaving,
            } => {
                if is_leaving {
                    self.fleet.leaves(link);
                }
                let reported_leases = [running, spooled].concat();
                self.inventory_taken(now, worker, link, reported_leases, effects);
            }
            WorkerMsg::Credit { role, n } => self.fleet.offer(link, role, n),
            WorkerMsg::Ping { seq } => {
                let active_endpoints = self.endpoints_active_elsewhere(worker);
                effects.send(
                    link,
                    CoordMsg::Pong {
                        seq,
                        active_endpoints,
                    },
                );
            }
            WorkerMsg::Started { lease } => self.job_started(now, link, lease),
            WorkerMsg::Dropped { lease } => self.lease_dropped(now, worker, link, lease, effects),
            WorkerMsg::Session {
                job,
                lease,
                seq,
                event,
            } => {
                let is_answer = event.is_answer();
                self.session_advanced(now, link, job, lease, seq, event, effects);

                if is_answer
                    && let Some(run) = self.runs.get(&job.run)
                    && run.group_spent.is_some()
                {
                    self.share_spending();
                }
            }
            WorkerMsg::Result { job, lease, result } => {
                self.result_received(now, link, job, lease, result, effects);
            }
            WorkerMsg::EndpointUnusable { endpoint, refusal } => {
                self.fleet.mark_endpoint_unusable(link, &endpoint, refusal);
            }
            WorkerMsg::CallWanted { lease, wanted } => {
                self.call_wanted(now, worker, link, lease, wanted, effects);
            }
            WorkerMsg::CallEnded { call, end } => self.call_ended(now, worker, call, &end, effects),
            WorkerMsg::CallsProgressed { calls } => {
                self.calls_progressed(now, worker, link, calls, effects);
            }
            WorkerMsg::Checked { lease, answer } => self.check_answered(link, lease, answer),
            WorkerMsg::MethodsOffered { methods } => {
                self.fleet.offer_methods(link, methods);
                self.forget_edits_on(link);
            }
            WorkerMsg::Probed { call, result } => self.probed(now, (worker, call), result, effects),
            WorkerMsg::Nack {
                lease,
                reason,
                unaccounted,
                is_outage,
                needed_api,
                edited_file,
                small_context,
            } => {
                let Some(id) = self.job_under(link, lease) else {
                    effects.send(link, CoordMsg::Forget { lease });
                    return;
                };

                if is_outage {
                    self.note_outage(now, &id, &reason, needed_api);
                }
                if let Some(tokens) = small_context {
                    self.note_small_context(now, &id, tokens);
                }
                if let Some(file) = edited_file {
                    self.note_edit(link, &id, file);
                }
                self.job_returned(now, id, lease, reason, unaccounted, effects);
            }
            WorkerMsg::Abandoned { lease } => self.job_abandoned(now, link, lease, effects),
            WorkerMsg::Goodbye { .. } => {
                self.end_drain(worker, effects);
                self.take_back_cut_sessions(now, worker, effects);
                self.remove_worker(now, link, RemovalReason::Left, effects);
            }
        }
    }

    /// Takes back a job that its worker has handed back, and counts the calls that went unanswered.
    fn job_returned(
        &mut self,
        now: EventTime,
        id: JobId,
        lease: LeaseId,
        mut reason: String,
        unaccounted: u32,
        effects: &mut Effects,
    ) {
        self.count_unaccounted(&id, unaccounted);

        // The worker does not know why its call was refused or abandoned.
        if let Some(wait) = self.replica_wait_of(now, &id)
            && self.has_better_replica(now, &id)
        {
            reason = wait.to_string();
        }
        self.take_back(now, lease, AttemptEnd::Returned(&reason), effects);
    }

    pub(crate) fn job(&self, id: &JobId) -> Option<&Job> {
        self.runs.get(&id.run)?.job(id)
    }

    pub(crate) fn job_mut(&mut self, id: &JobId) -> Option<&mut Job> {
        self.runs.get_mut(&id.run)?.job_mut(id)
    }

    pub(crate) fn next_lease(&mut self) -> LeaseId {
        self.lease_seq += 1;
        LeaseId {
            epoch: self.epoch,
            seq: self.lease_seq,
        }
    }

    /// Sends each worker its share of its host's cores, if that share has changed.
    pub(crate) fn send_shares(&mut self, effects: &mut Effects) {
        for (link, share) in self.fleet.take_changed_shares() {
            effects.send(link, CoordMsg::Sandboxes { n: share });
        }
    }
}

/// Builds the stored runs that have a specification, and numbers them in the order in which they started.
fn restore_runs(
    records: Vec<RunRecord>,
    specs: &BTreeMap<RunId, Arc<RunSpec>>,
    now: EventTime,
) -> BTreeMap<RunId, Run> {
    let mut with_specs: Vec<_> = records
        .into_iter()
        .filter_map(|record| Some((specs.get(&record.run)?, record)))
        .collect();
    with_specs.sort_by_key(|(spec, record)| (spec.started.unix_us, record.run));

    let mut runs = BTreeMap::new();
    for (order, (spec, record)) in (0..).zip(with_specs) {
        runs.insert(record.run, Run::new(Arc::clone(spec), record, order, now));
    }

    runs
}
