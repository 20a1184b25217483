//! A mock model that solves a known set of problems, counts its calls, and can hold back its answers.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use roundhouse_tests::model_server::sessions::Sessions;
use roundhouse_tests::model_server::{ModelServer, Reply, Request, ScriptedResponse};
use roundhouse_tests::wait_until;

/// The numbers of all problems.
pub(super) const PROBLEMS: RangeInclusive<usize> = 1..=8;
/// The problems that the model `strong` solves.
pub(super) const SOLVED_BY_STRONG: [usize; 5] = [1, 3, 4, 6, 8];
/// The problems that the model `weak` solves.
pub(super) const SOLVED_BY_WEAK: [usize; 1] = [2];
/// Both models solve every problem if the prompt begins with these words.
pub(super) const ADVICE: &str = "Take care. ";

pub(super) struct Model {
    server: ModelServer,
    gate: Arc<Gate>,
}

/// Counts the calls for samples, and lets only the first ones pass.
struct Gate {
    arrived: AtomicUsize,
    allowed: AtomicUsize,
}

impl Model {
    /// Starts a server for the problems in a file of [`crate::cluster::write_sums`].
    pub(super) fn start(problems: &Path) -> Self {
        let sessions = Sessions::of_jsonl(problems);
        let gate = Arc::new(Gate {
            arrived: AtomicUsize::new(0),
            allowed: AtomicUsize::new(usize::MAX),
        });

        let server = ModelServer::start({
            let gate = Arc::clone(&gate);
            move |request| answer(request, &sessions, &gate)
        });
        Self { server, gate }
    }

    pub(super) fn url(&self) -> String {
        self.server.url()
    }

    /// Answers this many calls for samples, and holds back the later ones.
    pub(super) fn hold_after(&self, calls: usize) {
        self.gate.allowed.store(calls, Ordering::SeqCst);
    }

    pub(super) fn wait_for_held_call(&self) {
        wait_until("the model holds back a call", || {
            self.gate.arrived.load(Ordering::SeqCst) > self.gate.allowed.load(Ordering::SeqCst)
        });
    }

    pub(super) fn release(&self) {
        self.hold_after(usize::MAX);
    }

    /// Counts the calls for samples.
    pub(super) fn sample_calls(&self) -> usize {
        self.gate.arrived.load(Ordering::SeqCst)
    }

    /// Counts all calls, including the checks of a model.
    pub(super) fn all_calls(&self) -> usize {
        self.server.calls_n()
    }

    /// Returns how often `model` was called for each problem. Problems without a call are left out.
    pub(super) fn calls_by_problem(&self, model: &str) -> BTreeMap<usize, usize> {
        let mut counts = BTreeMap::new();
        for request in self.server.requests() {
            if request.model() == model && !request.is_check() {
                *counts.entry(problem_number(&request)).or_default() += 1;
            }
        }
        counts
    }
}

impl Gate {
    /// Waits until a call may be answered, and returns its number, from 0.
    fn pass(&self) -> usize {
        let number = self.arrived.fetch_add(1, Ordering::SeqCst);
        wait_until("the call is allowed", || {
            number < self.allowed.load(Ordering::SeqCst)
        });
        number
    }
}

fn answer(request: &Request, sessions: &Sessions, gate: &Gate) -> ScriptedResponse {
    if request.is_check() {
        return ScriptedResponse::text("Hello!");
    }

    let call_number = gate.pass();
    let problem = problem_number(request);
    let is_solved = match request.model() {
        _ if request.prompt().starts_with(ADVICE) => true,
        "strong" => SOLVED_BY_STRONG.contains(&problem),
        _ => SOLVED_BY_WEAK.contains(&problem),
    };

    // In Self-collaboration, the coder's first program is wrong. The second is right if the model solves the problem.
    let text = request.body.to_string();
    let is_team_member = text.contains("Your part: ");
    let is_failing_coder = text.contains("Your part: you are the coder.") && !is_solved;
    if is_team_member && !is_failing_coder {
        return sessions.answer(request);
    }

    // The comment makes every sample unique, and the long preamble makes all calls cost about the same.
    let sign = if is_solved { '+' } else { '-' };
    let program = format!("print(int(input()) {sign} {problem})\n# {call_number:04}");
    let preamble = "Hm. ".repeat(1_000);
    ScriptedResponse::Reply(Reply {
        piece_chars: 1_000,
        ..Reply::text(format!("{preamble}\n```python\n{program}\n```"))
    })
}

fn problem_number(request: &Request) -> usize {
    let text = request.body.to_string();
    let mut numbers = PROBLEMS;
    let found = numbers.find(|number| text.contains(&format!("Problem {number}. ")));
    found.expect(&text)
}
