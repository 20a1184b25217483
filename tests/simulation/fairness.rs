//! Simulates a worker that several owners share, and checks who gets its slots and when their calls start.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;

use roundhouse_core::record::{StoredRecords, UserPause};
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_core::{
    Command, Coordinator, CoordinatorTimeouts, Effects, Event, EventTime, LinkId, Owner, OwnerKind,
};
use roundhouse_proto::link::{CallEnd, CallWanted, CoordMsg, EndpointOffer, WorkerMsg};
use roundhouse_proto::{GenerationOutcome, JobId, LeaseId, Role, RunId, SessionEvent, Speaker, StopReason};
use roundhouse_tests::rng::SeededRng;
use roundhouse_tests::sweep::sample_or_whole;

use super::costs::hello;
use super::runs::{RunRequest, spec_blob, stamp};

const STEP_MS: u64 = 100;
const TICK_MS: u64 = 500;
/// The duration of the longest call, and so of one round of the slots.
const ROUND_MS: u64 = 2_000;
const LINK: LinkId = LinkId(1);

struct SharedRun {
    owner: usize,
    call_ms: u64,
    queued_n: u32,
    /// When each of its jobs was assigned.
    grants: Vec<u64>,
    /// When each of its calls started.
    calls: Vec<u64>,
}

/// A session, which makes one call. The call has the number of the session's lease.
struct Session {
    job: JobId,
    lease: LeaseId,
    ends_ms: Option<u64>,
}

struct Lab {
    core: Coordinator,
    now_ms: u64,
    slots: usize,
    runs: BTreeMap<RunId, SharedRun>,
    sessions: BTreeMap<u64, Session>,
    has_limits: bool,
}

fn time(monotonic_ms: u64) -> EventTime {
    EventTime {
        monotonic_ms,
        wall: stamp(monotonic_ms),
    }
}

impl Lab {
    fn new(slots: u32) -> Self {
        let (timing, stored) = (CoordinatorTimeouts::default(), StoredRecords::default());
        let mut lab = Self {
            core: Coordinator::start(timing, stored, &BTreeMap::new(), time(0), &mut Effects::default()),
            now_ms: 0,
            slots: slots as usize,
            runs: BTreeMap::new(),
            sessions: BTreeMap::new(),
            has_limits: false,
        };
        let mut hello = Box::new(hello(1));
        hello.slots.insert(Role::Gen, slots);
        hello.endpoints = vec![EndpointOffer {
            name: "local".to_owned(),
            unusable: None,
            server: None,
            command: None,
            checkpoint: None,
            has_key: false,
        }];
        lab.handle(Event::Joined { link: LINK, hello });
        lab.send(WorkerMsg::Credit {
            role: Role::Gen,
            n: slots,
        });
        lab
    }

    /// Submits a run. Owner 0 is an admin, and a rate of 0 is no limit.
    fn submit(&mut self, owner: usize, problems: u32, call_ms: u64, rate: u32) -> RunId {
        let asked = RunRequest {
            n: self.runs.len() + 1,
            problems,
            untested: Vec::new(),
            parallel: true,
            staged: false,
            attempts_max: 1,
            model_at: ModelAt::Endpoint { name: None },
            mixed_versions: false,
            evaluate_rounds: false,
        };
        let mut spec = RunSpec::clone(&asked.spec());
        spec.calls.limits.requests_per_minute = NonZeroU32::new(rate);
        self.has_limits |= rate > 0;
        let (run, spec_blob) = (spec.run, spec_blob(&spec));
        let (queued_n, grants, calls) = (problems, Vec::new(), Vec::new());
        self.runs.insert(
            run,
            SharedRun {
                owner,
                call_ms,
                queued_n,
                grants,
                calls,
            },
        );
        let kind = if owner == 0 {
            OwnerKind::Admin
        } else {
            OwnerKind::Personal
        };
        let (spec, owner) = (Arc::new(spec), Some(Owner::new(&owner.to_string(), kind)));
        self.handle(Event::Submitted {
            spec,
            spec_blob,
            owner,
        });
        run
    }

    fn send(&mut self, msg: WorkerMsg) {
        self.handle(Event::Received { link: LINK, msg });
    }

    fn handle(&mut self, event: Event) {
        let (mut effects, mut replies) = (Effects::default(), Vec::new());
        self.core.handle(time(self.now_ms), event, &mut effects);
        for command in effects.commands {
            let Command::Send { msg, .. } = command else {
                continue;
            };
            match msg {
                CoordMsg::Jobs(grants) => {
                    replies.extend(grants.iter().map(|grant| self.begin(grant.job, grant.lease)));
                }
                CoordMsg::CallAllowed { call, after_ms, .. } => {
                    let session = self.sessions.get_mut(&call).unwrap();
                    let run = self.runs.get_mut(&session.job.run).unwrap();
                    run.calls.push(self.now_ms + after_ms);
                    session.ends_ms = Some(self.now_ms + after_ms + run.call_ms);
                }
                CoordMsg::CallRefused { call } => {
                    let Session { job, lease, .. } = self.sessions.remove(&call).unwrap();
                    self.runs.get_mut(&job.run).unwrap().queued_n += 1;
                    let (reason, unaccounted, is_outage, needed_api) = (String::new(), 0, false, None);
                    replies.push(WorkerMsg::Nack {
                        edited_file: None,
                        small_context: None,
                        lease,
                        reason,
                        unaccounted,
                        is_outage,
                        needed_api,
                    });
                    replies.push(WorkerMsg::Credit {
                        role: Role::Gen,
                        n: 1,
                    });
                }
                _ => {}
            }
        }
        replies.into_iter().for_each(|msg| self.send(msg));
    }

    /// Begins a session. Asserts that no waiting owner, and no waiting run of its owner, has fewer slots.
    fn begin(&mut self, job: JobId, lease: LeaseId) -> WorkerMsg {
        let owner_of = |run: &RunId| self.runs[run].owner;
        let held = || self.sessions.values().map(|session| session.job.run);
        let of_owner = |run: &RunId| held().filter(|other| owner_of(other) == owner_of(run)).count();
        let of_run = |run: &RunId| held().filter(|other| other == run).count();
        for (other, _) in self
            .runs
            .iter()
            .filter(|(_, run)| run.queued_n > 0 && !self.has_limits)
        {
            assert!(
                of_owner(&job.run) <= of_owner(other),
                "an owner exceeds their share"
            );
            let is_sibling = owner_of(other) == owner_of(&job.run);
            assert!(
                !is_sibling || of_run(&job.run) <= of_run(other),
                "a run exceeds its share"
            );
        }
        let run = self.runs.get_mut(&job.run).unwrap();
        run.queued_n -= 1;
        run.grants.push(self.now_ms);
        self.sessions.insert(
            lease.seq,
            Session {
                job,
                lease,
                ends_ms: None,
            },
        );
        let wanted = CallWanted {
            call: lease.seq,
            speaker: Speaker::Coder,
            prompt_tokens: 1,
            max_tokens: roundhouse_proto::Sampling::default().max_tokens,
            context_tokens: None,
            has_begun: false,
        };
        WorkerMsg::CallWanted { lease, wanted }
    }

    /// Lets time pass. Asserts after each step that no slot is idle while a job waits.
    fn pass(&mut self, ms: u64) {
        for _ in 0..ms / STEP_MS {
            self.now_ms += STEP_MS;
            let has_ended = |session: &Session| session.ends_ms.is_some_and(|ms| ms <= self.now_ms);
            let ended = self.sessions.iter().filter(|(_, session)| has_ended(session));
            for call in Vec::from_iter(ended.map(|(call, _)| *call)) {
                self.finish(call);
            }
            if self.now_ms.is_multiple_of(TICK_MS) {
                self.send(WorkerMsg::Ping { seq: self.now_ms });
                self.handle(Event::Ticked);
            }
            let has_work = self.runs.values().any(|run| run.queued_n > 0);
            assert!(!has_work || self.sessions.len() == self.slots, "a slot is idle");
        }
    }

    fn finish(&mut self, call: u64) {
        let Session { job, lease, .. } = self.sessions.remove(&call).unwrap();
        self.send(WorkerMsg::CallEnded {
            call,
            end: CallEnd::default(),
        });
        let event = SessionEvent::Finished(GenerationOutcome {
            program: None,
            stop_reason: StopReason::NoCode,
            patched: Vec::new(),
            notes: Vec::new(),
            unaccounted: 0,
        });
        self.send(WorkerMsg::Session {
            job,
            lease,
            seq: 1,
            event,
        });
        self.send(WorkerMsg::Credit {
            role: Role::Gen,
            n: 1,
        });
    }

    fn waits(&self, run: RunId) -> Vec<String> {
        self.core.run_view(time(self.now_ms), run).unwrap().waits
    }
}

/// There are up to 36 runs on 2 to 6 slots. The newcomer is a new owner, or a new run of an old one.
#[test]
fn newcomer_starts_within_two_rounds_and_no_slot_idles() {
    for seed in 1..=sample_or_whole(40, 4_000) {
        let mut rng = SeededRng::new(seed);
        let mut lab = Lab::new(rng.between(2, 6));
        let owners = rng.between(1, 3) as usize;
        for owner in 1..=owners {
            for _ in 0..rng.between(1, 12) {
                lab.submit(owner, 200, u64::from(rng.between(5, 20)) * STEP_MS, 0);
            }
        }
        while lab.runs.values().any(|run| run.grants.is_empty()) {
            assert!(lab.now_ms < 40 * ROUND_MS, "seed {seed}: a run starves");
            lab.pass(STEP_MS);
        }
        lab.pass(u64::from(rng.between(0, 50)) * STEP_MS);
        let newcomer = lab.submit(1 + rng.below(owners + 1), 3, ROUND_MS, 0);
        lab.pass(2 * ROUND_MS);
        assert!(!lab.runs[&newcomer].grants.is_empty(), "seed {seed}");
    }
}

#[test]
fn owners_get_equal_shares_whatever_their_numbers_of_runs() {
    for slots in [1, 2, 3, 7] {
        let mut lab = Lab::new(slots);
        for owner in [1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 2, 2, 3] {
            lab.submit(owner, 400, STEP_MS, 0);
        }
        lab.pass(120 * STEP_MS);
        for run in lab.runs.values() {
            let share = 120 * slots as usize / 3 / [0, 10, 2, 1][run.owner];
            let got = run.grants.len();
            assert!(
                got.abs_diff(share) <= 2 + share / 6,
                "{got} jobs instead of {share} on {slots} slots"
            );
        }
    }
}

#[test]
fn owners_rate_limit_slows_nobody_else() {
    let mut lab = Lab::new(8);
    let limited = [6, 0].map(|rate| lab.submit(1, 10, ROUND_MS, rate));
    lab.pass(3_000);
    let other = lab.submit(2, 70, ROUND_MS, 0);
    lab.pass(1_000);
    assert_eq!(
        lab.waits(limited[0])[..].last().unwrap(),
        "all suitable generation slots are busy; other runs go first while the owner's rate limit delays its calls"
    );
    // Seven of the eight slots take ten rounds, or a little more while the limited owner has a call in flight.
    lab.pass(10 * ROUND_MS);
    assert_eq!(lab.runs[&other].calls.len(), 70);

    lab.pass(200_000);
    let mut calls = limited.map(|run| lab.runs[&run].calls.clone()).concat();
    calls.sort_unstable();
    assert_eq!(calls.len(), 20);
    assert!(
        calls[..10]
            .windows(2)
            .all(|pair| (10_000..13_000).contains(&(pair[1] - pair[0]))),
        "{calls:?}"
    );
    assert!(
        limited
            .iter()
            .all(|run| lab.core.summary(*run).unwrap().status.is_over())
    );
}

#[test]
fn two_limited_owners_do_not_keep_taking_slots_from_each_other() {
    let mut lab = Lab::new(32);
    let runs = [(1, 6), (2, 30)].map(|(owner, rate)| lab.submit(owner, 400, ROUND_MS, rate));
    lab.pass(300_000);
    let [slow, fast] = runs.map(|run| lab.runs[&run].calls.len());
    assert!(
        slow >= 27 && fast >= 135,
        "{slow} and {fast} calls in five minutes"
    );
    let grants = lab.runs.values().map(|run| run.grants.len()).sum::<usize>();
    assert!(grants <= 2 * (slow + fast) + 32, "{grants} assignments");

    let newcomer = lab.submit(3, 60, ROUND_MS, 0);
    lab.pass(3 * ROUND_MS);
    assert_eq!(lab.runs[&newcomer].calls.len(), 60);
}

#[test]
fn paused_run_limits_nobody() {
    let mut lab = Lab::new(2);
    let run = lab.submit(0, 20, STEP_MS, 6);
    let pause = UserPause {
        by: "0".to_owned(),
        reason: String::new(),
    };
    lab.handle(Event::PauseRequested { run, pause });
    lab.runs.get_mut(&run).unwrap().queued_n = 0;
    lab.pass(20_000);
    let other = lab.submit(1, 20, STEP_MS, 0);
    lab.pass(2_000);
    assert_eq!(lab.runs[&other].calls.len(), 20);
}

#[test]
fn admins_rate_limit_applies_to_everyone() {
    let mut lab = Lab::new(4);
    let runs = [lab.submit(0, 20, STEP_MS, 6), lab.submit(1, 20, STEP_MS, 0)];
    lab.pass(100_000);
    let [admin, client] = runs.map(|run| lab.runs[&run].calls.len());
    assert!(admin + client == 10 && client > 0, "{admin} and {client} calls");
    assert_eq!(
        lab.waits(runs[1]),
        [
            "calls to `m` are delayed by `--rpm 6`, which an admin's run or `coordinator start` sets for everyone",
            "all suitable generation slots are busy; they are shared equally with other owners",
        ]
    );
}
