//! Simulates the history of one experiment: runs are submitted, held, limited, cancelled and deleted, and the coordinator
//! restarts. No call may start once the experiment has spent its budget.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use roundhouse_core::limits::pricing::RunBudget;
use roundhouse_core::record::{JobRecord, RunRecord, SessionRecord, StoreWrite, StoredRecords};
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_core::{
    Command, Coordinator, CoordinatorTimeouts, Effects, Event, EventTime, LinkId, Owner, OwnerKind,
};
use roundhouse_proto::link::{CallEnd, CallWanted, CoordMsg, EndpointOffer, WorkerMsg};
use roundhouse_proto::{
    CancelCause, FinishReason, GenerationOutcome, JobId, LeaseId, Payload, Role, RunId, SessionEvent,
    Speaker, StopReason, Usage,
};
use roundhouse_tests::rng::SeededRng;
use roundhouse_tests::sweep::sample_or_whole;

use super::costs::hello;
use super::runs::{RunRequest, spec_blob, stamp};

const CALL_TOKENS: u64 = 10;
const LINK: LinkId = LinkId(1);

/// A coordinator, its store, and a worker whose sessions make one call each.
#[derive(Default)]
struct Lab {
    core: Coordinator,
    now_ms: u64,
    submitted_count: usize,
    specs: BTreeMap<RunId, Arc<RunSpec>>,
    runs: BTreeMap<RunId, RunRecord>,
    jobs: BTreeMap<JobId, JobRecord>,
    sessions: Vec<SessionRecord>,
    /// The leased sessions, by the numbers of their calls.
    leased: BTreeMap<u64, (JobId, LeaseId)>,
    in_flight: VecDeque<u64>,
    /// What the owner has last set, and what the worker has paid.
    limit: Option<u64>,
    spent: u64,
}

#[test]
fn experiment_stays_within_its_budget() {
    let mut stopped_count = 0;
    for seed in 0..sample_or_whole(200, 20_000) {
        let history = std::panic::catch_unwind(|| {
            let mut rng = SeededRng::new(seed);
            let mut lab = Lab::new();
            for _ in 0..80 {
                lab.step(&mut rng);
            }
            lab.limit.is_some_and(|limit| lab.spent >= limit)
        });
        stopped_count += usize::from(history.unwrap_or_else(|_| panic!("with the seed {seed}")));
    }
    assert!(
        stopped_count > 20,
        "only {stopped_count} histories have reached their budget"
    );
}

#[test]
fn raising_wakes_only_the_commands_runs() {
    let mut lab = Lab::new();
    let stopped = lab.submit(OwnerKind::Personal, |spec| spec.calls.budget = tokens(20));
    lab.answer_all();

    let raised = lab.submit(OwnerKind::Personal, |spec| spec.calls.budget = tokens(90));
    lab.answer_all();
    let inheriting = lab.submit(OwnerKind::Personal, |_| {});
    lab.answer_all();

    assert_eq!(
        [stopped, raised, inheriting].map(|run| lab.spent_by(run)),
        [20, 50, 20]
    );
}

#[test]
fn raising_reaches_a_run_that_is_still_going() {
    let mut lab = Lab::new();
    lab.submit(OwnerKind::Personal, |spec| spec.calls.budget = tokens(20));
    lab.submit(OwnerKind::Personal, |spec| spec.calls.budget = tokens(1_000));

    lab.answer_all();

    assert_eq!(lab.spent, 100);
}

#[test]
fn retried_run_gets_the_raised_budget() {
    let mut lab = Lab::new();
    let run = lab.submit(OwnerKind::Personal, |spec| spec.calls.budget = tokens(20));
    lab.answer_all();
    lab.handle(Event::CancelRequested {
        run,
        reason: String::new(),
        cause: CancelCause::Other,
    });
    lab.submit(OwnerKind::Personal, |spec| spec.calls.budget = tokens(1_000));

    lab.handle(Event::RetryRequested { run });
    lab.answer_all();

    assert_eq!(lab.spent_by(run), 50);
}

#[test]
fn dollars_leave_the_tokens_alone() {
    let mut lab = Lab::new();
    lab.submit(OwnerKind::Personal, |spec| spec.calls.budget = tokens(20));
    lab.submit(OwnerKind::Personal, |spec| {
        spec.calls.budget.micros = Some(5_000_000);
    });

    lab.answer_all();

    assert_eq!(lab.spent, 20);
}

#[test]
fn shared_credential_limits_only_its_new_runs() {
    let mut lab = Lab::new();
    let earlier = lab.submit(OwnerKind::Shared, |_| {});
    let limited = lab.submit(OwnerKind::Shared, |spec| spec.calls.budget = tokens(1));

    lab.answer_all();

    assert_eq!([earlier, limited].map(|run| lab.spent_by(run)), [50, 0]);
}

#[test]
fn shared_credential_keeps_its_latest_limit() {
    let mut lab = Lab::new();
    lab.submit(OwnerKind::Shared, |spec| spec.calls.budget = tokens(20));
    lab.answer_all();

    lab.submit(OwnerKind::Shared, |_| {});
    lab.answer_all();
    assert_eq!(lab.spent, 20);

    lab.submit(OwnerKind::Shared, |spec| spec.calls.budget = tokens(40));
    lab.submit(OwnerKind::Shared, |_| {});
    lab.answer_all();
    assert_eq!(lab.spent, 40);
}

impl Lab {
    fn new() -> Self {
        let mut lab = Self::default();
        lab.restart();
        lab
    }

    fn step(&mut self, rng: &mut SeededRng) {
        let ids: Vec<RunId> = self.runs.keys().copied().collect();
        let budget = tokens(self.spent.saturating_sub(20) + u64::from(rng.between(1, 60)));
        let Some(run) = rng.pick(&ids) else {
            self.submit(OwnerKind::Personal, |_| {});
            return;
        };

        match rng.below(24) {
            0..3 => {
                self.submit(OwnerKind::Personal, |spec| {
                    spec.is_held = rng.one_in(3);
                    if rng.one_in(2) {
                        spec.calls.budget = budget;
                    }
                });
            }
            3 => {
                self.limit = budget.tokens;
                self.handle(Event::SharedBudgetRequested {
                    run,
                    budget,
                    caller: Some(anna(OwnerKind::Personal)),
                });
                self.handle(Event::BudgetRequested { run, budget });
            }
            4 => {
                let caller = Some(Owner::new("bob", OwnerKind::Personal));
                self.handle(Event::SharedBudgetRequested {
                    run,
                    budget: tokens(u64::MAX),
                    caller,
                });
            }
            // A driver passes on the budget of an earlier command.
            5 => self.handle(Event::BudgetRequested {
                run,
                budget: tokens(u64::MAX),
            }),
            6 | 7 if self.specs[&run].is_held => {
                let mut spec = RunSpec::clone(&self.specs[&run]);
                spec.is_held = false;
                spec.calls.budget = tokens(u64::MAX);
                let spec_blob = spec_blob(&spec);
                let spec = Arc::new(spec);
                self.specs.insert(run, Arc::clone(&spec));
                self.handle(Event::HoldEnded { spec, spec_blob });
            }
            8 | 9 if ids.len() > 1 => {
                self.handle(Event::CancelRequested {
                    run,
                    reason: String::new(),
                    cause: CancelCause::Other,
                });
                self.handle(Event::DeleteRequested { run });
            }
            10 => self.restart(),
            _ => self.answer_one(),
        }

        self.now_ms += 100;
        self.handle(Event::Ticked);
        for &run in self.runs.keys() {
            assert_eq!(self.core.group_spent(run).unwrap().tokens, self.spent);
        }
    }

    /// Submits a run of five samples.
    fn submit(&mut self, kind: OwnerKind, change: impl FnOnce(&mut RunSpec)) -> RunId {
        self.submitted_count += 1;
        let asked = RunRequest {
            n: self.submitted_count,
            problems: 5,
            untested: Vec::new(),
            parallel: true,
            staged: false,
            attempts_max: 3,
            model_at: ModelAt::Endpoint { name: None },
            mixed_versions: false,
            evaluate_rounds: false,
        };
        let mut spec = RunSpec::clone(&asked.spec());
        spec.calls.budget_group = Some("paper".to_owned());
        change(&mut spec);
        if kind == OwnerKind::Personal {
            self.limit = spec.calls.budget.tokens.or(self.limit);
        }

        let run = spec.run;
        let spec_blob = spec_blob(&spec);
        let spec = Arc::new(spec);
        self.specs.insert(run, Arc::clone(&spec));
        self.handle(Event::Submitted {
            spec,
            spec_blob,
            owner: Some(anna(kind)),
        });
        run
    }

    fn restart(&mut self) {
        let stored = StoredRecords {
            epoch: self.core.epoch(),
            runs: self.runs.values().cloned().collect(),
            jobs: self.jobs.values().cloned().collect(),
            sessions: self.sessions.clone(),
            ..StoredRecords::default()
        };
        let mut effects = Effects::default();
        self.core = Coordinator::start(
            CoordinatorTimeouts::without_grace(),
            stored,
            &self.specs,
            self.now(),
            &mut effects,
        );
        self.store(effects.writes);
        self.leased.clear();
        self.in_flight.clear();

        let mut hello = Box::new(hello(1));
        hello.slots.insert(Role::Gen, 2);
        hello.endpoints = vec![EndpointOffer {
            name: "local".to_owned(),
            unusable: None,
            server: None,
            command: None,
            checkpoint: None,
            has_key: false,
        }];
        self.handle(Event::Joined { link: LINK, hello });
        self.send(WorkerMsg::Credit {
            role: Role::Gen,
            n: 2,
        });
    }

    fn answer_all(&mut self) {
        while !self.in_flight.is_empty() {
            self.answer_one();
        }
    }

    fn answer_one(&mut self) {
        let Some(call) = self.in_flight.pop_front() else {
            return;
        };
        let (job, lease) = self.leased.remove(&call).unwrap();
        self.send(WorkerMsg::CallEnded {
            call,
            end: CallEnd {
                tokens: Some(CALL_TOKENS),
                ..CallEnd::default()
            },
        });

        self.spent += CALL_TOKENS;
        for (seq, event) in (1..).zip(session_events()) {
            self.send(WorkerMsg::Session {
                job,
                lease,
                seq,
                event,
            });
        }
        self.send(WorkerMsg::Credit {
            role: Role::Gen,
            n: 1,
        });
    }

    fn handle(&mut self, event: Event) {
        let mut effects = Effects::default();
        self.core.handle(self.now(), event, &mut effects);
        self.store(effects.writes);

        let mut replies = Vec::new();
        for command in effects.commands {
            if let Command::Send { msg, .. } = command {
                self.receive(msg, &mut replies);
            }
        }
        for reply in replies {
            self.send(reply);
        }
    }

    fn receive(&mut self, msg: CoordMsg, replies: &mut Vec<WorkerMsg>) {
        let (call, farewell) = match msg {
            CoordMsg::Jobs(grants) => {
                for grant in grants {
                    let lease = grant.lease;
                    self.leased.insert(lease.seq, (grant.job, lease));
                    let wanted = CallWanted {
                        call: lease.seq,
                        speaker: Speaker::Coder,
                        prompt_tokens: 0,
                        max_tokens: 10,
                        context_tokens: Some(10),
                        has_begun: false,
                    };
                    replies.push(WorkerMsg::CallWanted { lease, wanted });
                }
                return;
            }
            CoordMsg::CallAllowed { call, .. } if self.leased.contains_key(&call) => {
                assert!(
                    self.limit.is_none_or(|limit| self.spent < limit),
                    "a call starts beyond the budget"
                );
                return self.in_flight.push_back(call);
            }
            CoordMsg::CallRefused { call } if let Some(&(_, lease)) = self.leased.get(&call) => (
                call,
                WorkerMsg::Nack {
                    lease,
                    reason: String::new(),
                    unaccounted: 0,
                    is_outage: false,
                    needed_api: None,
                    edited_file: None,
                    small_context: None,
                },
            ),
            CoordMsg::Cancel { lease, .. } => (lease.seq, WorkerMsg::Dropped { lease }),
            _ => return,
        };

        self.leased.remove(&call);
        self.in_flight.retain(|other| *other != call);
        replies.extend([
            WorkerMsg::CallEnded {
                call,
                end: CallEnd::default(),
            },
            farewell,
            WorkerMsg::Credit {
                role: Role::Gen,
                n: 1,
            },
        ]);
    }

    fn store(&mut self, writes: Vec<StoreWrite>) {
        for write in writes {
            match write {
                StoreWrite::Run(record) => drop(self.runs.insert(record.run, record)),
                StoreWrite::Job(record) => drop(self.jobs.insert(record.job, record)),
                StoreWrite::Session(record) => self.sessions.push(record),
                StoreWrite::Deleted(run) => {
                    self.runs.remove(&run);
                    self.jobs.retain(|job, _| job.run != run);
                    self.sessions.retain(|record| record.job.run != run);
                }
                _ => {}
            }
        }
    }

    fn send(&mut self, msg: WorkerMsg) {
        self.handle(Event::Received { link: LINK, msg });
    }

    fn spent_by(&self, run: RunId) -> u64 {
        self.core.spent(run).unwrap().tokens
    }

    fn now(&self) -> EventTime {
        EventTime {
            monotonic_ms: self.now_ms,
            wall: stamp(self.now_ms),
        }
    }
}

fn anna(kind: OwnerKind) -> Owner {
    Owner::new("anna", kind)
}

fn tokens(limit: u64) -> RunBudget {
    RunBudget {
        micros: None,
        tokens: Some(limit),
    }
}

pub(super) fn session_events() -> [SessionEvent; 2] {
    let answer = SessionEvent::Said {
        speaker: Speaker::Coder,
        round: 0,
        ask: 0,
        prompt: Payload::text("task"),
        reply: Payload::text("no"),
        reasoning: None,
        finish: FinishReason::Stop,
        usage: Some(Usage {
            output: CALL_TOKENS,
            ..Usage::NONE
        }),
        duration_ms: 1,
        remarks: Vec::new(),
        unaccounted: 0,
        reused: false,
        parameters: String::new(),
        system: None,
        exchange: None,
        role: None,
        paid_by: None,
        answered_by: None,
        estimated_tokens: None,
    };
    let outcome = GenerationOutcome {
        program: None,
        stop_reason: StopReason::NoCode,
        patched: Vec::new(),
        notes: Vec::new(),
        unaccounted: 0,
    };
    [answer, SessionEvent::Finished(outcome)]
}
