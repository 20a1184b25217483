//! Message delivery over the simulated links, and message handling at both ends.

use std::collections::VecDeque;

use roundhouse_core::{Event, LinkId};
use roundhouse_proto::link::{CoordMsg, Hello, JobGrant, RunningLease, WorkerMsg};
use roundhouse_proto::{LeaseId, Role, Work};

use super::{HostSeat, World};
use crate::simulation::ledger::CallFate;
use crate::simulation::links::DownstreamEvent;
use crate::simulation::trace;
use crate::simulation::worker::{HeldJob, JobStage, LinkPhase, role_of};

/// How many extra jobs a worker may receive beyond the slots that it offered, if they test a round's program.
pub(super) const OVERDRAW: u32 = 16;
/// The maximum number of evaluations of any kind that a worker may receive beyond the slots that it offered. Matches
/// the value in the coordinator's core.
const OVERDRAW_MAX: u32 = 48;

impl World {
    // --- to the coordinator

    /// Delivers a link's oldest message to the coordinator, possibly several times.
    pub(super) fn deliver_up(&mut self, id: LinkId, copies: usize) {
        let Some(event) = self.links.next_up(id) else {
            return;
        };
        match &event {
            Event::Joined { link, hello } => {
                let is_asked = hello.endpoints.iter().filter(|offer| offer.unusable.is_none());
                let names = is_asked.map(|offer| offer.name.clone()).collect();
                self.offers.insert(*link, names);
                self.record_joined(*link, hello);
            }
            Event::Received {
                link,
                msg: WorkerMsg::EndpointUnusable { endpoint, .. },
            } => {
                if let Some(names) = self.offers.get_mut(link) {
                    names.remove(endpoint);
                }
            }
            // Close the coordinator's end too, as the real server does when a connection ends.
            Event::LinkLost { link }
            | Event::Received {
                link,
                msg: WorkerMsg::Goodbye { .. },
            } => {
                self.links.close_down(*link);
                self.seats.remove(link);
            }
            Event::Submitted { .. }
            | Event::RetryRequested { .. }
            | Event::CancelRequested { .. }
            | Event::DeleteRequested { .. }
            | Event::StopRequested { .. }
            | Event::JudgingDeferred { .. }
            | Event::ServersHeard { .. }
            | Event::SessionsLimited { .. }
            | Event::ReservedElsewhere { .. }
            | Event::OverlongAnswerElsewhere { .. }
            | Event::PauseRequested { .. }
            | Event::ResumeRequested { .. }
            | Event::PriorityRequested { .. }
            | Event::BudgetRequested { .. }
            | Event::LimitsRequested { .. }
            | Event::CheckRequested { .. }
            | Event::Repeated { .. }
            | Event::SourceHashed { .. }
            | Event::SourceChosen { .. }
            | Event::SharedBudgetRequested { .. }
            | Event::HoldEnded { .. }
            | Event::HoldsReviewed { .. }
            | Event::ComparisonsChanged { .. }
            | Event::CopiesStored
            | Event::SamplesLoaded { .. }
            | Event::ReleaseRequested { .. }
            | Event::RemovalRequested { .. }
            | Event::FilesMissing { .. }
            | Event::DrainRequested { .. }
            | Event::UndrainRequested { .. }
            | Event::Received { .. }
            | Event::FileWritten(_)
            | Event::Ticked => {}
        }
        self.message_delivered(id);
        let is_repeatable = matches!(
            event,
            Event::Received {
                msg: WorkerMsg::Session { .. } | WorkerMsg::Result { .. },
                ..
            }
        );
        for _ in 0..if is_repeatable { copies } else { 1 } {
            self.handle(event.clone());
        }
    }

    /// Adds a newly joined evaluation worker to the coordinator's view in `seats`.
    fn record_joined(&mut self, link: LinkId, hello: &Hello) {
        if let Some(slots) = hello.slots.get(&Role::Eval) {
            let seat = HostSeat {
                allocation: format!("{} with the CPUs {:?}", hello.boot_id, hello.cpu_limits.cpus),
                cores: hello.cores,
                most: hello.cores.min(*slots),
                share: None,
            };
            self.seats.insert(link, seat);
        }
    }

    /// Sends a message from a worker if its link is up.
    pub(super) fn send_up(&mut self, i: usize, event: impl FnOnce(LinkId) -> Event) {
        if let Some(link) = self.workers[i].link() {
            self.links.send_up(link, event(link));
        }
    }

    pub(super) fn join(&mut self, i: usize) {
        let link = self.links.open(i);
        self.workers[i].phase = LinkPhase::Joining(link);
        self.workers[i].share = None;
        let hello = self.workers[i].hello();
        self.links.send_up(link, Event::Joined { link, hello });
    }

    /// Performs a newly accepted worker's first steps: reports its leases, offers its free slots, and resends
    /// unacknowledged messages.
    fn start_link(&mut self, i: usize, link: LinkId) {
        let worker = &mut self.workers[i];
        worker.phase = LinkPhase::Up(link);
        let held = worker.inventory();
        self.links.send_up(link, inventory(link, held));
        for role in [Role::Gen, Role::Eval] {
            let worker = &mut self.workers[i];
            let (room, held) = (worker.member.capacity(role), worker.held(role));
            worker.owed.insert(role, held.saturating_sub(room));
            let n = room.saturating_sub(held);
            if n > 0 {
                self.links.send_up(
                    link,
                    Event::Received {
                        link,
                        msg: WorkerMsg::Credit { role, n },
                    },
                );
            }
        }
        let tasks = self.workers[i].tasks.iter();
        let again: Vec<_> = tasks
            .flat_map(|(lease, task)| task.unacknowledged(link, *lease))
            .collect();
        for event in again {
            self.links.send_up(link, event);
        }
    }

    pub(super) fn ping(&mut self, i: usize) {
        self.workers[i].pings += 1;
        let seq = self.workers[i].pings;
        self.send_up(i, |link| Event::Received {
            link,
            msg: WorkerMsg::Ping { seq },
        });
    }

    /// Makes a worker send its list of leases without being asked.
    pub(super) fn take_inventory(&mut self, i: usize) {
        let held = self.workers[i].inventory();
        self.send_up(i, |link| inventory(link, held));
    }

    // --- to a worker

    /// Delivers a link's oldest message to its worker, unless the worker is suspended.
    pub(super) fn deliver_down(&mut self, id: LinkId) {
        let Some(i) = self.links.worker(id).filter(|i| !self.workers[*i].is_stalled) else {
            return;
        };
        let Some(down) = self.links.next_down(id) else {
            return;
        };
        self.message_delivered(id);
        if !self.workers[i].is_on(id) {
            return;
        }
        let msg = match down {
            DownstreamEvent::Message(msg) => msg,
            DownstreamEvent::Ended => {
                self.log(|| format!("worker {}: link {id} has ended", self.workers[i].n));
                self.workers[i].phase = LinkPhase::Off;
                self.links.close_up(id);
                return;
            }
        };
        self.log(|| format!("worker {} hears {}", self.workers[i].n, trace::message(&msg)));
        match msg {
            CoordMsg::Welcome { .. } => self.start_link(i, id),
            CoordMsg::Jobs(grants) => {
                for grant in &grants {
                    self.accept_job(i, grant);
                }
            }
            CoordMsg::Ack { lease, seq: 0 } => self.result_acknowledged(i, lease),
            CoordMsg::Ack { lease, seq } => self.event_acknowledged(i, lease, seq),
            CoordMsg::TestReport { lease, round, report } => {
                if let Some(task) = self.workers[i].tasks.get_mut(&lease) {
                    task.reports.insert(round, report);
                }
            }
            CoordMsg::Forget { lease } | CoordMsg::Cancel { lease, .. } => self.drop_job(i, lease),
            CoordMsg::Adopt { old, new } => self.adopt(i, old, new),
            CoordMsg::Sandboxes { n } => self.workers[i].share = Some(n),
            CoordMsg::Pong { .. } => {}
            CoordMsg::Restarting { retry_after_ms, .. } => {
                let worker = &mut self.workers[i];
                worker.phase = LinkPhase::Off;
                worker.joins_at_ms = self.now_ms + retry_after_ms;
                self.links.close_up(id);
            }
            // In the simulation, a drained worker stays connected.
            CoordMsg::Drain { .. } | CoordMsg::Undrain => {}
            other @ (CoordMsg::Reject { .. }
            | CoordMsg::CallAllowed { .. }
            | CoordMsg::Probe { .. }
            | CoordMsg::Abandon { .. }
            | CoordMsg::Check { .. }
            | CoordMsg::CallRefused { .. }) => {
                panic!("the coordinator sent {other:?}, which simulated workers do not handle")
            }
        }
    }

    /// Drops a job at the coordinator's request, and sends a confirmation.
    fn drop_job(&mut self, i: usize, lease: LeaseId) {
        let worker = &mut self.workers[i];
        if let Some(task) = worker.tasks.get(&lease) {
            // Count only jobs that are still held. The coordinator may be reacting to a list of leases that is out of
            // date.
            self.dropped_n += 1;
            if worker.is_wedged {
                let (job, calls) = (task.job, task.open_calls());
                worker.tasks.remove(&lease);
                worker.undropped.insert(lease, job);
                self.mark_calls_lost(calls);
                return;
            }
        }
        if !self.workers[i].undropped.contains_key(&lease) {
            self.release_job(i, lease);
            self.send_up(i, |link| Event::Received {
                link,
                msg: WorkerMsg::Dropped { lease },
            });
        }
    }

    /// Drops the jobs whose drop requests the worker previously ignored.
    pub(super) fn unwedge(&mut self, i: usize) {
        self.workers[i].is_wedged = false;
        for (lease, job) in std::mem::take(&mut self.workers[i].undropped) {
            self.send_up(i, |link| Event::Received {
                link,
                msg: WorkerMsg::Dropped { lease },
            });
            self.offer_again(i, role_of(&job));
        }
    }

    /// Moves a job to a new lease, and resends its unacknowledged messages under that lease.
    fn adopt(&mut self, i: usize, old: LeaseId, new: LeaseId) {
        let worker = &mut self.workers[i];
        if let Some(job) = worker.undropped.remove(&old) {
            worker.undropped.insert(new, job);
        }
        if let Some(task) = worker.tasks.remove(&old) {
            worker.tasks.insert(new, task);
            self.send_unacknowledged(i, new);
        }
    }

    fn accept_job(&mut self, i: usize, grant: &JobGrant) {
        let JobGrant {
            job,
            lease,
            run_priority,
            work,
            ..
        } = grant;
        let role = role_of(job);
        assert_eq!(work.role(), role);
        let worker = &mut self.workers[i];
        assert!(
            role == Role::Gen || worker.share.is_some(),
            "{job} was assigned to a worker that does not know its share"
        );
        assert!(
            worker
                .tasks
                .values()
                .all(|task| task.job != *job || matches!(task.stage, JobStage::Reporting(_))),
            "{job} was assigned to a worker that is already running it"
        );
        let (seq, stage, endpoint, reports) = match work {
            Work::Generate(work) => {
                let reports = work.reports.iter();
                let reports = reports.map(|(round, _, report)| (*round, Ok(report.clone())));
                let seq = work.resume.len() as u64;
                (seq, JobStage::Ready, work.endpoint.clone(), reports.collect())
            }
            Work::Evaluate(_) => (0, JobStage::Judging, None, [].into()),
        };
        let task = HeldJob {
            job: *job,
            endpoint,
            seq,
            spool: VecDeque::new(),
            stage,
            reports,
            is_spooled: false,
            run_priority: *run_priority,
        };
        worker.tasks.insert(*lease, task);
        let lease = *lease;
        self.send_up(i, |link| Event::Received {
            link,
            msg: WorkerMsg::Started { lease },
        });
        let worker = &self.workers[i];
        let room = worker.member.capacity(role);
        // A job from a higher-priority run may be assigned even if other jobs occupy all slots.
        let is_equal = |task: &HeldJob| {
            let is_known = !self.reordered.contains(&task.job.run);
            role_of(&task.job) != role || (is_known && task.run_priority == *run_priority)
        };
        assert!(
            worker.held_normal(role) <= room || !worker.tasks.values().all(is_equal),
            "worker {} holds {} jobs of role {role} but offered capacity for {room}",
            worker.n,
            worker.held_normal(role),
        );
        assert!(
            worker.held(role) <= room + OVERDRAW_MAX,
            "worker {} holds {} jobs of role {role}: the limit is {room} plus {OVERDRAW_MAX}",
            worker.n,
            worker.held(role),
        );
    }

    fn result_acknowledged(&mut self, i: usize, lease: LeaseId) {
        let task = self.workers[i].tasks.get(&lease);
        if let Some(HeldJob {
            job,
            stage: JobStage::Reporting(_),
            ..
        }) = task
        {
            self.ledger.result_acknowledged(*job, lease);
            self.release_job(i, lease);
        }
    }

    fn event_acknowledged(&mut self, i: usize, lease: LeaseId, seq: u64) {
        let Some(task) = self.workers[i].tasks.get_mut(&lease) else {
            return;
        };
        let (job, is_spooled) = (task.job, task.is_spooled);
        let was_unacknowledged = task.is_unacknowledged();
        let mut has_finished = false;
        while task.seq < seq
            && let Some((event, serial)) = task.spool.pop_front()
        {
            task.seq += 1;
            self.ledger.event_acknowledged(job, task.seq, &event);
            if let Some(serial) = serial {
                self.ledger.set_fate(serial, CallFate::Acknowledged);
            }
            has_finished |= matches!(event, roundhouse_proto::SessionEvent::Finished(_));
        }
        let is_empty = was_unacknowledged && !task.is_unacknowledged();
        if has_finished {
            self.release_job(i, lease);
        } else if is_spooled && is_empty {
            let msg = WorkerMsg::Abandoned { lease };
            self.send_up(i, |link| Event::Received { link, msg });
            self.release_job(i, lease);
        }
    }

    /// Removes a job, regardless of its result, and offers its slot again.
    pub(super) fn release_job(&mut self, i: usize, lease: LeaseId) {
        let worker = &mut self.workers[i];
        let Some(task) = worker.tasks.remove(&lease) else {
            return;
        };
        self.mark_calls_lost(task.open_calls());
        self.offer_again(i, role_of(&task.job));
    }

    /// Marks calls as lost from the point of view of the worker that made them.
    fn mark_calls_lost(&mut self, calls: Vec<usize>) {
        for serial in calls {
            self.ledger.set_fate(serial, CallFate::Lost);
        }
    }

    /// Offers a slot again after its job has been released.
    fn offer_again(&mut self, i: usize, role: Role) {
        let worker = &mut self.workers[i];
        let owed = worker.owed.entry(role).or_default();
        if *owed > 0 {
            *owed -= 1;
        } else {
            self.send_up(i, |link| Event::Received {
                link,
                msg: WorkerMsg::Credit { role, n: 1 },
            });
        }
    }

    /// Discards the worker's in-memory state, but keeps its outbox.
    pub(super) fn keep_spool_only(&mut self, i: usize) {
        self.start_process(i);
        let worker = &mut self.workers[i];
        worker.owed.clear();
        worker.phase = LinkPhase::Off;
        (worker.is_stalled, worker.is_wedged) = (false, false);
        worker.undropped.clear();
        let mut lost = Vec::new();
        for task in worker.tasks.values_mut() {
            task.is_spooled = true;
            if let JobStage::Calling(serial) = task.stage {
                lost.push(serial);
                task.stage = JobStage::Ready;
            }
        }
        worker.tasks.retain(|_, task| task.is_unacknowledged());
        self.mark_calls_lost(lost);
    }

    /// Gives the worker a new process number.
    fn start_process(&mut self, i: usize) {
        let process = self.next_process();
        let worker = &mut self.workers[i];
        worker.process = process;
        worker.joins_at_ms = 0;
    }

    /// Discards all of the worker's state, and marks its open calls with `fate`.
    pub(super) fn forget_all(&mut self, i: usize, fate: CallFate) {
        self.start_process(i);
        let worker = &mut self.workers[i];
        worker.owed.clear();
        worker.phase = LinkPhase::Off;
        (worker.is_stalled, worker.is_wedged) = (false, false);
        worker.undropped.clear();
        let open: Vec<usize> = worker.tasks.values().flat_map(HeldJob::open_calls).collect();
        worker.tasks.clear();
        for serial in open {
            self.ledger.set_fate(serial, fate);
        }
    }
}

fn inventory(link: LinkId, held: Vec<RunningLease>) -> Event {
    Event::Received {
        link,
        msg: WorkerMsg::Inventory {
            running: held,
            spooled: Vec::new(),
            is_leaving: false,
        },
    }
}
