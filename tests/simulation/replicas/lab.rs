//! The real core, with simulated workers and model servers. Each session makes one call.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use roundhouse_core::record::StoredRecords;
use roundhouse_core::run::ModelAt;
use roundhouse_core::{
    Command, Coordinator, CoordinatorTimeouts, Effects, Event, EventTime, LinkId, ProgressEvent,
};
use roundhouse_proto::link::{
    CallEnd, CallProgress, CallWanted, CoordMsg, EndpointOffer, JobGrant, JobResult, OutputVisibility,
    ProbeResult, WorkerMsg,
};
use roundhouse_proto::{
    Failure, FailureClass, GenerationOutcome, JobId, LeaseId, Role, RunId, SessionEvent, Speaker, StopReason,
    Work,
};
use roundhouse_tests::rng::SeededRng;

use crate::simulation::costs::hello;
use crate::simulation::runs::{RunRequest, spec_blob, stamp};

const STEP_MS: u64 = 2_000;
const SERVERS: u64 = 8;
const FAULTY: u64 = 3;
/// A server works on two requests at a time, and gets four. So a probe has to queue even at a healthy server.
const BATCH: usize = 2;
const SLOTS: u32 = 32;
/// The worker's defaults.
const TRIES_MAX: u32 = 12;
const THROTTLED_MAX: u32 = 60;
const FIRST_TOKEN_MS: u64 = 30 * 60_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    OneWorker,
    /// Eight workers use one endpoint name for eight servers.
    WorkerBesideEach,
    /// Two workers call all servers.
    SharedByTwo,
    /// One worker with a single slot lists the faulty server first.
    OneSlot,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Hangs,
    Dies,
    Answers500,
    StaysOverloaded,
    /// Every server answers 500 to the first problem.
    BadPrompt,
    TenTimesSlower,
    /// Each answer takes five minutes.
    GetsHardProblems,
    /// Each answer takes five hours.
    GetsEndlessProblem,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Output {
    Streamed,
    /// The answer is streamed, but nothing arrives before its end.
    HiddenReasoning,
    Whole,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Scenario {
    pub(super) seed: u64,
    pub(super) layout: Layout,
    pub(super) fault: Fault,
    pub(super) output: Output,
    pub(super) from_ms: u64,
    pub(super) until_ms: u64,
    pub(super) problems_n: u32,
    pub(super) answer_s_max: u32,
}

#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) length_ms: u64,
    pub(super) abandoned_n: u32,
    pub(super) timed_out_n: u32,
    pub(super) failed_n: u32,
    pub(super) last_call_at_faulty_ms: u64,
    pub(super) answered_at_faulty_n: u32,
    pub(super) console: BTreeSet<String>,
    pub(super) status: BTreeSet<String>,
    pub(super) explained: BTreeSet<String>,
}

struct Session {
    job: JobId,
    lease: LeaseId,
    link: LinkId,
    server: u64,
    failed_n: u32,
}

struct Call {
    session: Session,
    /// When the request was sent or its last token arrived. `None` before it is sent.
    heard_ms: Option<u64>,
    chunks_n: u64,
    worked_ms: u64,
    /// The probe's deadline, and the last call that is ahead of it in the server's queue.
    probe: Option<(u64, u64)>,
}

struct Lab {
    scenario: Scenario,
    core: Coordinator,
    now_ms: u64,
    events: VecDeque<Event>,
    calls: BTreeMap<u64, Call>,
    last_call: u64,
    finished_n: u32,
    outcome: Outcome,
}

fn time(monotonic_ms: u64) -> EventTime {
    EventTime {
        monotonic_ms,
        wall: stamp(monotonic_ms),
    }
}

impl Scenario {
    pub(super) fn new(seed: u64, layout: Layout, fault: Fault, output: Output) -> Self {
        Self {
            seed,
            layout,
            fault,
            output,
            from_ms: seed * 157 % 170 * 1_000,
            until_ms: u64::MAX,
            problems_n: 160,
            answer_s_max: 40,
        }
    }

    /// Plays the run to its end, and asserts that only a bad prompt ends as an infrastructure error.
    pub(super) fn play(self) -> Outcome {
        let (timing, stored) = (CoordinatorTimeouts::default(), StoredRecords::default());
        let mut lab = Lab {
            scenario: self,
            core: Coordinator::start(timing, stored, &BTreeMap::new(), time(0), &mut Effects::default()),
            now_ms: 0,
            events: VecDeque::new(),
            calls: BTreeMap::new(),
            last_call: 0,
            finished_n: 0,
            outcome: Outcome::default(),
        };
        self.links().for_each(|link| lab.join(link));
        let run = lab.submit();
        while lab.finished_n < self.problems_n {
            assert!(lab.now_ms < 6 * 3_600_000, "{self:?}: the run does not end");
            lab.step();
            if lab.now_ms < 600_000 && lab.now_ms.is_multiple_of(10_000) {
                lab.ask(run);
            }
        }
        let view = lab.core.run_view(time(lab.now_ms), run).unwrap();
        assert_eq!(
            (view.generated_count, view.error_count, lab.core.repairs()),
            (self.problems_n, u32::from(self.fault == Fault::BadPrompt), 0),
            "{self:?}"
        );
        Outcome {
            length_ms: lab.now_ms,
            ..lab.outcome
        }
    }

    fn links(self) -> impl Iterator<Item = LinkId> {
        let workers_n = match self.layout {
            Layout::OneWorker | Layout::OneSlot => 1,
            Layout::SharedByTwo => 2,
            Layout::WorkerBesideEach => SERVERS,
        };
        (1..=workers_n).map(LinkId)
    }
}

impl Lab {
    fn join(&mut self, link: LinkId) {
        let offer = |name, server| EndpointOffer {
            name,
            unusable: None,
            server: Some(server),
            command: None,
            checkpoint: None,
            has_key: false,
        };
        let mut hello = Box::new(hello(link.0 as usize));
        let n = if self.scenario.layout == Layout::OneSlot {
            1
        } else {
            SLOTS / self.scenario.links().count() as u32
        };
        hello.slots.insert(Role::Gen, n);
        hello.endpoints = match self.scenario.layout {
            Layout::WorkerBesideEach => vec![offer("lab".to_owned(), link.0)],
            Layout::OneSlot => (FAULTY..=SERVERS).map(|n| offer(format!("lab/{n}"), n)).collect(),
            Layout::OneWorker | Layout::SharedByTwo => {
                (1..=SERVERS).map(|n| offer(format!("lab/{n}"), n)).collect()
            }
        };
        self.events.push_back(Event::Joined { link, hello });
        self.send(link, WorkerMsg::Credit { role: Role::Gen, n });
    }

    fn submit(&mut self) -> RunId {
        let request = RunRequest {
            n: 1,
            problems: self.scenario.problems_n,
            untested: Vec::new(),
            parallel: true,
            staged: false,
            attempts_max: 1,
            model_at: ModelAt::Endpoint { name: None },
            mixed_versions: false,
            evaluate_rounds: false,
        };
        let spec = request.spec();
        let (run, spec_blob, owner) = (spec.run, spec_blob(&spec), None);
        self.events.push_back(Event::Submitted {
            spec,
            spec_blob,
            owner,
        });
        self.deliver();
        run
    }

    fn ask(&mut self, run: RunId) {
        let now = time(self.now_ms);
        self.outcome
            .status
            .extend(self.core.run_view(now, run).unwrap().waits);
        if let Some(call) = self.calls.values().find(|call| call.session.server == FAULTY) {
            let jobs = self.core.explain(now, run, call.session.job.problem).unwrap();
            self.outcome.explained.insert(jobs[0].details());
        }
    }

    fn send(&mut self, link: LinkId, msg: WorkerMsg) {
        self.events.push_back(Event::Received { link, msg });
    }

    fn deliver(&mut self) {
        while let Some(event) = self.events.pop_front() {
            let mut effects = Effects::default();
            self.core.handle(time(self.now_ms), event, &mut effects);
            for command in effects.commands {
                match command {
                    Command::Send { link, msg } => self.receive(link, msg),
                    Command::Notify {
                        progress: ProgressEvent::Retried { reason, .. },
                        ..
                    } => {
                        self.outcome.console.insert(reason);
                    }
                    Command::Notify {
                        progress: ProgressEvent::Notice(notice),
                        ..
                    } => {
                        self.outcome.console.insert(notice.to_string());
                    }
                    _ => {}
                }
            }
        }
    }

    fn receive(&mut self, link: LinkId, msg: CoordMsg) {
        match msg {
            CoordMsg::Jobs(grants) => {
                for JobGrant { job, lease, work, .. } in grants {
                    let Work::Generate(work) = work else {
                        panic!("not a session")
                    };
                    let server = work
                        .endpoint
                        .unwrap()
                        .strip_prefix("lab/")
                        .map_or(link.0, |n| n.parse().unwrap());
                    self.want(Session {
                        job,
                        lease,
                        link,
                        server,
                        failed_n: 0,
                    });
                }
            }
            CoordMsg::CallAllowed { call, .. } if self.calls[&call].probe.is_none() => self.request(call),
            CoordMsg::CallRefused { call } => self.hand_back(call),
            CoordMsg::Probe { call, wait_ms } => {
                self.calls.get_mut(&call).unwrap().probe = Some((self.now_ms + wait_ms, self.last_call));
            }
            CoordMsg::Abandon { call } => {
                self.outcome.abandoned_n += 1;
                self.hand_back(call);
            }
            CoordMsg::Cancel { reason, .. } => panic!("{:?}: {reason}", self.scenario),
            _ => {}
        }
    }

    fn want(&mut self, session: Session) {
        self.last_call += 1;
        let (call, lease) = (self.last_call, session.lease);
        let wanted = CallWanted {
            call,
            speaker: Speaker::Coder,
            prompt_tokens: 1,
            max_tokens: roundhouse_proto::Sampling::default().max_tokens,
            context_tokens: None,
            has_begun: false,
        };
        self.send(session.link, WorkerMsg::CallWanted { lease, wanted });
        self.calls.insert(
            call,
            Call {
                session,
                heard_ms: None,
                chunks_n: 0,
                worked_ms: 0,
                probe: None,
            },
        );
    }

    fn request(&mut self, number: u64) {
        let call = self.calls.get_mut(&number).unwrap();
        call.heard_ms = Some(self.now_ms);
        if call.session.server == FAULTY {
            self.outcome.last_call_at_faulty_ms = self.now_ms;
        }
    }

    fn end(&mut self, call: u64, end: CallEnd) -> Session {
        let session = self.calls.remove(&call).unwrap().session;
        self.send(session.link, WorkerMsg::CallEnded { call, end });
        session
    }

    fn hand_back(&mut self, call: u64) {
        let Session { lease, link, .. } = self.end(call, CallEnd::default());
        let (reason, unaccounted, is_outage, needed_api) = (String::new(), 0, false, None);
        self.send(
            link,
            WorkerMsg::Nack {
                edited_file: None,
                small_context: None,
                lease,
                reason,
                unaccounted,
                is_outage,
                needed_api,
            },
        );
        self.send(
            link,
            WorkerMsg::Credit {
                role: Role::Gen,
                n: 1,
            },
        );
    }

    fn fail(&mut self, call: u64, error: &str) {
        let throttled_ms = (self.scenario.fault == Fault::StaysOverloaded).then_some(0);
        let end = CallEnd {
            is_broken: throttled_ms.is_none(),
            throttled_ms,
            error: Some(error.to_owned()),
            ..CallEnd::default()
        };
        let mut session = self.end(call, end);
        session.failed_n += 1;
        self.outcome.failed_n += 1;
        if session.failed_n < throttled_ms.map_or(TRIES_MAX, |_| THROTTLED_MAX) {
            return self.want(session);
        }
        let Session { job, lease, link, .. } = session;
        let result = JobResult::Failed {
            failure: Failure::new(FailureClass::Model, error),
            unaccounted: 0,
        };
        self.send(link, WorkerMsg::Result { job, lease, result });
        self.send(
            link,
            WorkerMsg::Credit {
                role: Role::Gen,
                n: 1,
            },
        );
        self.finished_n += 1;
    }

    fn finish(&mut self, call: u64) {
        let visibility = Some(match self.scenario.output {
            Output::Streamed => OutputVisibility::Shown,
            Output::HiddenReasoning => OutputVisibility::Hidden,
            Output::Whole => OutputVisibility::Unknown,
        });
        let Session {
            job,
            lease,
            link,
            server,
            ..
        } = self.end(
            call,
            CallEnd {
                tokens: Some(9),
                visibility,
                ..CallEnd::default()
            },
        );
        let event = SessionEvent::Finished(GenerationOutcome {
            program: None,
            stop_reason: StopReason::NoCode,
            patched: Vec::new(),
            notes: Vec::new(),
            unaccounted: 0,
        });
        self.send(
            link,
            WorkerMsg::Session {
                job,
                lease,
                seq: 1,
                event,
            },
        );
        self.send(
            link,
            WorkerMsg::Credit {
                role: Role::Gen,
                n: 1,
            },
        );
        self.finished_n += 1;
        self.outcome.answered_at_faulty_n += u32::from(server == FAULTY);
    }

    fn step(&mut self) {
        self.now_ms += STEP_MS;
        for server in BTreeSet::from_iter(self.calls.values().map(|call| call.session.server)) {
            self.serve(server);
        }
        self.deliver();
        for link in self.scenario.links() {
            let own = self.calls.iter().filter(|(_, call)| call.session.link == link);
            let calls = Vec::from_iter(own.filter_map(|(number, call)| {
                Some(CallProgress {
                    call: *number,
                    answer_tokens: 0,
                    silent_ms: self.now_ms - call.heard_ms?,
                    chunks_n: call.chunks_n,
                    visibility: match self.scenario.output {
                        Output::Whole => OutputVisibility::Hidden,
                        Output::Streamed | Output::HiddenReasoning => OutputVisibility::Unknown,
                    },
                })
            }));
            self.send(link, WorkerMsg::CallsProgressed { calls });
        }
        self.events.push_back(Event::Ticked);
        self.deliver();
    }

    /// Lets a server work for one step, on its requests in the order of their arrival.
    fn serve(&mut self, server: u64) {
        let is_faulty =
            server == FAULTY && (self.scenario.from_ms..self.scenario.until_ms).contains(&self.now_ms);
        let fault = is_faulty.then_some(self.scenario.fault);
        let own = || {
            self.calls
                .iter()
                .filter(|(_, call)| call.session.server == server)
        };
        let queue = Vec::from_iter(own().filter_map(|(number, call)| call.heard_ms.map(|_| *number)));
        for (call, (deadline_ms, behind)) in
            Vec::from_iter(own().filter_map(|(number, call)| Some((*number, call.probe?))))
        {
            if fault != Some(Fault::Hangs) && queue.iter().filter(|call| **call <= behind).count() < BATCH {
                self.end_probe(call, ProbeResult::Answered);
            } else if self.now_ms >= deadline_ms {
                self.end_probe(call, ProbeResult::Unanswered);
            }
        }
        for (place, call) in queue.into_iter().enumerate() {
            match fault {
                _ if self.scenario.fault == Fault::BadPrompt
                    && self.calls[&call].session.job.problem == 1 =>
                {
                    self.fail(call, "500");
                }
                Some(Fault::StaysOverloaded) => self.fail(call, "the queue is full"),
                Some(Fault::Dies) => self.fail(call, "connection refused"),
                Some(Fault::Answers500) => self.fail(call, "500 Internal Server Error"),
                _ if self.calls[&call].heard_ms.unwrap() + FIRST_TOKEN_MS <= self.now_ms => {
                    self.outcome.timed_out_n += 1;
                    self.fail(call, "no token arrived");
                }
                _ if place < BATCH && fault != Some(Fault::Hangs) => self.generate(call, fault),
                _ => {}
            }
        }
    }

    fn end_probe(&mut self, call: u64, result: ProbeResult) {
        self.calls.get_mut(&call).unwrap().probe = None;
        self.send(self.calls[&call].session.link, WorkerMsg::Probed { call, result });
        match (self.calls[&call].heard_ms, result) {
            (None, ProbeResult::Answered) => self.request(call),
            (None, ProbeResult::Unanswered) => self.hand_back(call),
            (Some(_), _) => {}
        }
    }

    /// Reading the prompt takes four seconds, in which no token arrives.
    fn generate(&mut self, number: u64, fault: Option<Fault>) {
        let call = self.calls.get_mut(&number).unwrap();
        let mut rng = SeededRng::new(self.scenario.seed << 16 | u64::from(call.session.job.problem));
        let needed_s = match fault {
            Some(Fault::GetsHardProblems) => 300,
            Some(Fault::GetsEndlessProblem) => 5 * 3_600,
            _ => rng.between(4, self.scenario.answer_s_max),
        };
        call.worked_ms += if fault == Some(Fault::TenTimesSlower) {
            STEP_MS / 10
        } else {
            STEP_MS
        };
        if call.worked_ms >= u64::from(needed_s) * 1_000 {
            self.finish(number);
        } else if call.worked_ms >= 4_000 && self.scenario.output == Output::Streamed {
            (call.heard_ms, call.chunks_n) = (Some(self.now_ms), call.chunks_n + 1);
        }
    }
}
