//! Simulates a run with long calls on workers that have time limits, and counts the calls that those limits cut.
//!
//! The workers behave as those of `coordinator alloc slurm` do. Each gets SIGTERM shortly before its limit, and exits early
//! if it is idle. Another allocation then takes its place.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use roundhouse_core::run::ModelAt;
use roundhouse_core::views::status::RunView;
use roundhouse_core::{Command, Coordinator, Effects, Event, EventTime, LinkId};
use roundhouse_proto::link::{CallEnd, CallWanted, CoordMsg, EndpointOffer, RunningLease, WorkerMsg};
use roundhouse_proto::{JobId, LeaseId, Role, RunId, SessionEvent, Speaker};
use roundhouse_tests::rng::SeededRng;

use super::budgets::session_events;
use super::costs::hello;
use super::runs::{RunRequest, spec_blob, stamp};

const MINUTE_MS: u64 = 60_000;
const STEP_MS: u64 = 10_000;
/// A run that takes longer than this hangs.
const RUN_MAX_MS: u64 = 30 * 24 * 60 * MINUTE_MS;

/// The number of answers that a run needs.
const CALLS: u32 = 144;
const SLOTS: u32 = 4;
/// When the first allocations start. Each one has a successor, so this is also the number of workers.
const FIRST_STARTS_MS: [u64; 3] = [0, 7 * MINUTE_MS, 31 * MINUTE_MS];
/// How long a successor waits in Slurm's queue.
const QUEUED_MS: u64 = 2 * MINUTE_MS;
const IDLE_MAX_MS: u64 = 5 * MINUTE_MS;
/// How long before its time limit a busy worker returns its jobs.
const RETURN_BEFORE_END_MS: u64 = 4_000;

#[derive(Clone, Debug)]
struct Scenario {
    allocation_minutes: u64,
    calls_per_session: u32,
    /// Each try of a call draws its length from this range.
    call_minutes: RangeInclusive<u32>,
}

#[derive(Debug)]
struct Outcome {
    cut_count: u32,
    answered_count: u32,
    error_count: u32,
    minutes: u64,
    /// Whether the run's status has ever said that calls are cut.
    has_warned: bool,
}

#[test]
fn no_call_is_cut_if_an_allocation_is_longer_than_a_call() {
    for calls_per_session in [1, 3] {
        for allocation_minutes in [480, 240, 100, 60] {
            let scenario = Scenario {
                allocation_minutes,
                calls_per_session,
                call_minutes: 40..=40,
            };
            let outcome = scenario.simulate();

            assert_eq!(outcome.cut_count, 0, "{scenario:?}");
            assert_eq!(outcome.answered_count, CALLS, "{scenario:?}");
            // Twelve slots without a limit would need 480 minutes.
            assert!(outcome.minutes < 600, "{scenario:?}: {outcome:?}");
        }
    }
}

#[test]
fn few_calls_of_varying_length_are_cut() {
    for (allocation_minutes, cuts_max) in [(480, 2), (240, 2), (100, 5), (60, 25)] {
        let scenario = Scenario {
            allocation_minutes,
            calls_per_session: 3,
            call_minutes: 20..=60,
        };
        let outcome = scenario.simulate();

        assert!(outcome.cut_count <= cuts_max, "{scenario:?}: {outcome:?}");
        assert_eq!(outcome.answered_count, CALLS, "{scenario:?}");
        assert!(outcome.minutes < 900, "{scenario:?}: {outcome:?}");
    }
}

#[test]
fn run_finishes_although_most_calls_outlast_an_allocation() {
    let scenario = Scenario {
        allocation_minutes: 30,
        calls_per_session: 3,
        call_minutes: 1..=79,
    };
    let outcome = scenario.simulate();

    assert_eq!((outcome.answered_count, outcome.error_count), (CALLS, 0));
    assert!(outcome.has_warned);
}

#[test]
fn cost_is_bounded_if_every_call_outlasts_an_allocation() {
    let scenario = Scenario {
        allocation_minutes: 30,
        calls_per_session: 3,
        call_minutes: 40..=40,
    };
    let outcome = scenario.simulate();

    let sample_count = CALLS / scenario.calls_per_session;
    assert_eq!(
        (outcome.cut_count, outcome.error_count),
        (20 * sample_count, sample_count)
    );
    assert!(outcome.has_warned);
}

impl Scenario {
    fn simulate(&self) -> Outcome {
        let mut lab = Lab::new(self.clone());
        let mut view = lab.view();
        let mut has_warned = false;

        while !view.state.is_over() {
            assert!(lab.now_ms < RUN_MAX_MS, "the run hangs: {self:?}");
            lab.step();
            view = lab.view();
            has_warned |= view.longest_cut_ms.is_some();
        }

        Outcome {
            cut_count: lab.cut_count,
            answered_count: lab.answered_count,
            error_count: view.error_count,
            minutes: lab.now_ms / MINUTE_MS,
            has_warned,
        }
    }
}

/// A coordinator with one run, and the allocations that serve it.
struct Lab {
    scenario: Scenario,
    core: Coordinator,
    run: RunId,
    now_ms: u64,
    rng: SeededRng,
    /// When each queued allocation starts.
    starts_ms: Vec<u64>,
    allocations: BTreeMap<LinkId, Allocation>,
    started_count: usize,
    /// The sessions that workers hold. A call has the number of its session's lease.
    sessions: BTreeMap<u64, Session>,
    stored_answers: BTreeMap<JobId, u64>,
    /// The messages that the workers have yet to receive.
    inbox: VecDeque<(LinkId, CoordMsg)>,
    cut_count: u32,
    answered_count: u32,
}

#[derive(Clone, Copy)]
struct Allocation {
    signal_ms: u64,
    end_ms: u64,
    last_busy_ms: u64,
}

#[derive(Clone, Copy)]
struct Session {
    link: LinkId,
    job: JobId,
    lease: LeaseId,
    call: Option<Call>,
}

#[derive(Clone, Copy)]
struct Call {
    start_ms: u64,
    length_ms: u64,
}

impl Lab {
    fn new(scenario: Scenario) -> Self {
        let request = RunRequest {
            n: 1,
            problems: CALLS / scenario.calls_per_session,
            untested: Vec::new(),
            parallel: true,
            staged: false,
            attempts_max: 3,
            model_at: ModelAt::Endpoint { name: None },
            mixed_versions: false,
            evaluate_rounds: false,
        };
        let spec = request.spec();

        let mut lab = Self {
            scenario,
            core: Coordinator::default(),
            run: spec.run,
            now_ms: 0,
            rng: SeededRng::new(1),
            starts_ms: FIRST_STARTS_MS.to_vec(),
            allocations: BTreeMap::new(),
            started_count: 0,
            sessions: BTreeMap::new(),
            stored_answers: BTreeMap::new(),
            inbox: VecDeque::new(),
            cut_count: 0,
            answered_count: 0,
        };
        lab.handle(Event::Submitted {
            spec_blob: spec_blob(&spec),
            spec,
            owner: None,
        });
        lab
    }

    fn step(&mut self) {
        let due = self.starts_ms.extract_if(.., |start_ms| *start_ms <= self.now_ms);
        for _ in 0..due.count() {
            self.start_allocation();
        }

        for session in self.sessions.clone().into_values() {
            if let Some(call) = session.call
                && call.start_ms + call.length_ms <= self.now_ms
            {
                self.answer(session, call);
            }
        }

        for link in self.allocations.clone().into_keys() {
            self.send(link, WorkerMsg::Ping { seq: 0 });
            self.exit_if_due(link);
        }

        self.handle(Event::Ticked);
        while let Some((link, msg)) = self.inbox.pop_front() {
            self.receive(link, msg);
        }
        self.now_ms += STEP_MS;
    }

    fn start_allocation(&mut self) {
        self.started_count += 1;
        let link = LinkId(self.started_count as u64);
        let limit_ms = self.scenario.allocation_minutes * MINUTE_MS;
        let warning_ms = (limit_ms / 10).min(5 * MINUTE_MS);
        let allocation = Allocation {
            signal_ms: self.now_ms + limit_ms - warning_ms,
            end_ms: self.now_ms + limit_ms,
            last_busy_ms: self.now_ms,
        };
        self.allocations.insert(link, allocation);

        let mut hello = Box::new(hello(self.started_count));
        hello.time_limit_ms = Some(limit_ms);
        hello.slots.insert(Role::Gen, SLOTS);
        hello.endpoints = vec![EndpointOffer {
            name: "local".to_owned(),
            unusable: None,
            server: None,
            command: None,
            checkpoint: None,
            has_key: false,
        }];
        self.handle(Event::Joined { link, hello });
        self.offer_slots(link, SLOTS);
    }

    fn exit_if_due(&mut self, link: LinkId) {
        let sessions = self.sessions.values().filter(|session| session.link == link);
        let running: Vec<RunningLease> = sessions
            .map(|session| RunningLease {
                job: session.job,
                lease: session.lease,
                last_seq: 0,
                running_ms: 0,
            })
            .collect();
        let is_busy = !running.is_empty();

        let allocation = self.allocations.get_mut(&link).unwrap();
        if is_busy {
            allocation.last_busy_ms = self.now_ms;
        }
        let exit_ms = if is_busy {
            allocation.end_ms - RETURN_BEFORE_END_MS
        } else {
            allocation.signal_ms.min(allocation.last_busy_ms + IDLE_MAX_MS)
        };

        if self.is_stopping(link) {
            let inventory = WorkerMsg::Inventory {
                running,
                spooled: Vec::new(),
                is_leaving: true,
            };
            self.send(link, inventory);
        }
        if self.now_ms < exit_ms {
            return;
        }

        for (_, session) in self.sessions.extract_if(.., |_, session| session.link == link) {
            self.cut_count += u32::from(session.call.is_some());
        }
        self.allocations.remove(&link);
        self.starts_ms.push(self.now_ms + QUEUED_MS);
        self.send(
            link,
            WorkerMsg::Goodbye {
                reason: String::new(),
            },
        );
    }

    fn receive(&mut self, link: LinkId, msg: CoordMsg) {
        match msg {
            CoordMsg::Jobs(grants) => {
                for grant in grants {
                    let session = Session {
                        link,
                        job: grant.job,
                        lease: grant.lease,
                        call: None,
                    };
                    self.send(link, WorkerMsg::Started { lease: grant.lease });
                    self.ask_for_call(session);
                }
            }
            CoordMsg::CallAllowed { call, .. } => {
                let range = &self.scenario.call_minutes;
                let minutes = self.rng.between(*range.start(), *range.end());
                self.sessions.get_mut(&call).unwrap().call = Some(Call {
                    start_ms: self.now_ms,
                    length_ms: u64::from(minutes) * MINUTE_MS,
                });
            }
            CoordMsg::CallRefused { call } => self.hand_back(self.sessions[&call]),
            _ => {}
        }
    }

    fn ask_for_call(&mut self, session: Session) {
        let Session { link, lease, .. } = session;
        if self.is_stopping(link) {
            return self.hand_back(session);
        }

        self.sessions.insert(
            lease.seq,
            Session {
                call: None,
                ..session
            },
        );
        let wanted = CallWanted {
            call: lease.seq,
            speaker: Speaker::Coder,
            prompt_tokens: 0,
            max_tokens: 10,
            context_tokens: None,
            has_begun: false,
        };
        self.send(link, WorkerMsg::CallWanted { lease, wanted });
    }

    fn answer(&mut self, session: Session, call: Call) {
        let ended = WorkerMsg::CallEnded {
            call: session.lease.seq,
            end: CallEnd {
                tokens: Some(10),
                ..CallEnd::default()
            },
        };
        self.send(session.link, ended);
        self.answered_count += 1;

        let [mut answer, end] = session_events();
        if let SessionEvent::Said { duration_ms, .. } = &mut answer {
            *duration_ms = call.length_ms;
        }
        let stored_count = self.stored_answers.entry(session.job).or_default();
        *stored_count += 1;
        let seq = *stored_count;
        self.store(session, seq, answer);

        if seq < self.scenario.calls_per_session.into() {
            self.ask_for_call(session);
        } else {
            self.store(session, seq + 1, end);
            self.free_slot(session);
        }
    }

    fn store(&mut self, session: Session, seq: u64, event: SessionEvent) {
        let msg = WorkerMsg::Session {
            job: session.job,
            lease: session.lease,
            seq,
            event,
        };
        self.send(session.link, msg);
    }

    fn hand_back(&mut self, session: Session) {
        let returned = WorkerMsg::Nack {
            lease: session.lease,
            reason: String::new(),
            unaccounted: 0,
            is_outage: false,
            needed_api: None,
            edited_file: None,
            small_context: None,
        };
        self.send(session.link, returned);
        self.free_slot(session);
    }

    fn free_slot(&mut self, session: Session) {
        self.sessions.remove(&session.lease.seq);
        if !self.is_stopping(session.link) {
            self.offer_slots(session.link, 1);
        }
    }

    fn offer_slots(&mut self, link: LinkId, n: u32) {
        self.send(link, WorkerMsg::Credit { role: Role::Gen, n });
    }

    fn is_stopping(&self, link: LinkId) -> bool {
        let allocation = self.allocations.get(&link);
        allocation.is_none_or(|allocation| allocation.signal_ms <= self.now_ms)
    }

    fn send(&mut self, link: LinkId, msg: WorkerMsg) {
        self.handle(Event::Received { link, msg });
    }

    fn handle(&mut self, event: Event) {
        let mut effects = Effects::default();
        self.core.handle(self.now(), event, &mut effects);

        for command in effects.commands {
            if let Command::Send { link, msg } = command {
                self.inbox.push_back((link, msg));
            }
        }
    }

    fn view(&self) -> RunView {
        self.core.run_view(self.now(), self.run).unwrap()
    }

    fn now(&self) -> EventTime {
        EventTime {
            monotonic_ms: self.now_ms,
            wall: stamp(self.now_ms),
        }
    }
}
