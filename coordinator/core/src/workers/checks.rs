//! Passes a client's question on to the generation workers, and collects their answers.
//!
//! Nothing here is stored. The client repeats its request until the check is done, and each request asks the workers that
//! have not been asked on their current link. So a check survives a lost worker and a restart of the coordinator.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use roundhouse_proto::check::{CheckAnswer, CheckProgress, CheckQuestion, ModelQuestion, WorkerAnswer};
use roundhouse_proto::link::{CoordMsg, Hello};
use roundhouse_proto::{LeaseId, MethodSelector, WorkerId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::Effects;
use crate::event::LinkId;
use crate::limits::endpoint;
use crate::limits::health::ReplicaId;
use crate::owner::Owner;
use crate::run::CallLimits;

/// How long the workers may take to return after a restart, in milliseconds. They try at least every five seconds.
const RETURN_MS: u64 = 6_000;
/// The most checks of one owner at a time.
const CHECKS_MAX: usize = 256;
/// How long a check is kept after its client's last request, in milliseconds.
const KEPT_MS: u64 = 15_000;

/// Identifies a check.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CheckId {
    /// Who asks.
    pub owner: Option<Owner>,
    /// The number that the client has chosen.
    pub number: u64,
}

#[derive(Debug)]
pub(crate) struct WorkerCheck {
    question: CheckQuestion,
    /// The limits of the run for which a model is checked.
    limits: CallLimits,
    requested_ms: u64,
    asked: BTreeMap<Subject, AskedWorker>,
}

/// What gives one answer. Workers that call the same server would all find the same model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Worker(WorkerId),
    Server(ReplicaId),
}

#[derive(Debug)]
struct AskedWorker {
    link: LinkId,
    lease: LeaseId,
    /// The replica that it calls, if it checks a model.
    replica: String,
    part: WorkerAnswer,
}

/// What the limiter needs to know of a check's calls.
pub(crate) struct CheckCall {
    pub(crate) owner: Option<Owner>,
    pub(crate) limits: CallLimits,
    pub(crate) replica: String,
    pub(crate) model: String,
}

/// A connected worker that could answer for a subject.
struct Candidate {
    subject: Subject,
    link: LinkId,
    name: String,
    /// The replica that it would call, if it checks a model.
    replica: String,
}

impl Coordinator {
    /// Returns how far a check has come, or `None` if it is unknown.
    pub fn check_progress(&self, now: EventTime, id: &CheckId) -> Option<CheckProgress> {
        let check = self.checks.get(id)?;

        let may_return = self.epoch > 1 && now.monotonic_ms < self.started_ms + RETURN_MS;
        let is_awaited = |asked: &AskedWorker| asked.part.answer.is_none();

        let refusal = match &check.question {
            CheckQuestion::Model(question) if check.asked.is_empty() => {
                self.fleet.last_refusal(self.endpoint_for(question))
            }
            CheckQuestion::Model(_) | CheckQuestion::Methods | CheckQuestion::Files { .. } => None,
        };

        Some(CheckProgress {
            answers: check.asked.values().map(|asked| asked.part.clone()).collect(),
            is_pending: may_return || check.asked.values().any(is_awaited),
            refusal: refusal.map(|reason| reason.to_string()),
            own_files: Vec::new(),
            source_ticket: None,
        })
    }

    /// Counts the checks of a model that wait for a worker to join.
    pub fn waiting_check_count(&self) -> usize {
        self.checks
            .values()
            .filter(|check| matches!(check.question, CheckQuestion::Model(_)) && check.asked.is_empty())
            .count()
    }

    pub(crate) fn check_requested(
        &mut self,
        now: EventTime,
        id: CheckId,
        question: CheckQuestion,
        limits: CallLimits,
        effects: &mut Effects,
    ) {
        let mut check = match self.checks.remove(&id) {
            Some(check) => check,
            None if self.checks.keys().filter(|other| other.owner == id.owner).count() >= CHECKS_MAX => {
                return;
            }
            None => WorkerCheck {
                question,
                limits,
                requested_ms: 0,
                asked: BTreeMap::new(),
            },
        };
        check.requested_ms = now.monotonic_ms;
        check
            .asked
            .retain(|_, asked| asked.part.answer.is_some() || self.fleet.worker_on(asked.link).is_some());

        for candidate in self.candidates_for(&check.question) {
            if let Entry::Vacant(unasked) = check.asked.entry(candidate.subject) {
                unasked.insert(self.ask(candidate, check.question.clone(), effects));
            }
        }

        self.checks.insert(id, check);
    }

    pub(crate) fn check_answered(&mut self, link: LinkId, lease: LeaseId, answer: CheckAnswer) {
        let mut workers = self
            .checks
            .values_mut()
            .flat_map(|check| check.asked.values_mut());
        if let Some(asked) = workers.find(|asked| asked.holds(link, lease)) {
            asked.part.answer = Some(answer);
        }
    }

    /// Describes the calls under `lease`, if that belongs to the check of a model.
    pub(crate) fn check_call(&self, link: LinkId, lease: LeaseId) -> Option<CheckCall> {
        self.checks.iter().find_map(|(id, check)| {
            let CheckQuestion::Model(question) = &check.question else {
                return None;
            };
            let asked = check.asked.values().find(|asked| asked.holds(link, lease))?;

            Some(CheckCall {
                owner: id.owner.clone(),
                limits: check.limits,
                replica: asked.replica.clone(),
                model: question.model.clone(),
            })
        })
    }

    /// Forgets the checks whose clients have stopped asking.
    pub(crate) fn expire_checks(&mut self, now: EventTime) {
        self.checks
            .retain(|_, check| now.monotonic_ms < check.requested_ms + KEPT_MS);
    }

    fn ask(&mut self, worker: Candidate, mut question: CheckQuestion, effects: &mut Effects) -> AskedWorker {
        if let CheckQuestion::Model(question) = &mut question {
            question.endpoint.clone_from(&worker.replica);
        }

        let lease = self.next_lease();
        effects.send(worker.link, CoordMsg::Check { lease, question });
        AskedWorker {
            link: worker.link,
            lease,
            replica: worker.replica,
            part: WorkerAnswer {
                worker: worker.name,
                answer: None,
            },
        }
    }

    /// Returns the workers that a question concerns.
    fn candidates_for(&self, question: &CheckQuestion) -> Vec<Candidate> {
        let mut candidates = Vec::new();
        for (link, hello) in self.fleet.generators() {
            let itself = || Candidate::new(Subject::Worker(hello.worker), link, hello, "");

            match question {
                CheckQuestion::Methods => candidates.push(itself()),
                CheckQuestion::Files { method, is_named, .. } => {
                    let wanted = MethodSelector {
                        id: method,
                        is_named: *is_named,
                    };
                    if wanted.is_among(&hello.methods) {
                        candidates.push(itself());
                    }
                }
                CheckQuestion::Model(question) => {
                    let endpoint = self.endpoint_for(question).unwrap_or_default();
                    for offer in self.fleet.replicas(hello.worker, endpoint) {
                        let server = Subject::Server(ReplicaId::from_offer(offer));
                        candidates.push(Candidate::new(server, link, hello, &offer.name));
                    }
                }
            }
        }

        candidates
    }

    /// Returns the endpoint that a new run with the question's model would get.
    fn endpoint_for<'a>(&'a self, question: &'a ModelQuestion) -> Option<&'a str> {
        match question.endpoint.as_str() {
            "" => endpoint::choose(&question.model, &self.fleet.capacity().open_endpoints),
            name => Some(name),
        }
    }
}

impl AskedWorker {
    fn holds(&self, link: LinkId, lease: LeaseId) -> bool {
        self.link == link && self.lease == lease
    }
}

impl Candidate {
    fn new(subject: Subject, link: LinkId, hello: &Hello, replica: &str) -> Self {
        Self {
            subject,
            link,
            name: hello.name.clone(),
            replica: replica.to_owned(),
        }
    }
}
