//! A model whose right and wrong answers are known, and which lists the samples that it has answered.

use std::sync::Arc;

use parking_lot::Mutex;
use roundhouse_tests::model_server::{ModelServer, Request, ScriptedResponse};
use roundhouse_tests::wait_until;

/// What a prompt adds to a problem's statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wording {
    /// The prompt of `direct`, which is also the baseline of a comparison.
    Direct,
    /// The prompt of the user's method.
    Original,
    /// The prompt of the user's method after an edit.
    Edited,
}

/// One sample of one problem. Both count from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sample {
    pub(super) wording: Wording,
    pub(super) problem: u64,
    pub(super) number: u64,
}

pub(super) struct Model {
    server: ModelServer,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// The calls for samples, in the order of their arrival.
    calls: Vec<Call>,
    /// The index of the first call that has to wait.
    held_from: Option<usize>,
}

struct Call {
    sample: Sample,
    is_interrupted: bool,
}

impl Wording {
    pub(super) fn instruction(self) -> &'static str {
        match self {
            Self::Direct => "",
            Self::Original => "Work with care.",
            Self::Edited => "Work in a great hurry.",
        }
    }
}

impl Sample {
    /// Whether the model's answer is right. A run that took another wording's or sample's answers gets another score.
    pub(super) fn is_solved(self) -> bool {
        match self.wording {
            Wording::Direct => self.problem > 2 * self.number,
            Wording::Original => self.problem != 1 && self.problem >= 3 * self.number,
            Wording::Edited => self.problem == 1,
        }
    }

    /// Reads the sample from a request. With `seed = 0`, the seed of a request is the number of its sample.
    fn from_request(request: &Request) -> Self {
        let prompt = request.prompt();
        let (_, after_task) = prompt.split_once("This is task ").expect(prompt);
        let (problem, _) = after_task.split_once('.').expect(prompt);
        let wording = [Wording::Original, Wording::Edited]
            .into_iter()
            .find(|wording| prompt.contains(wording.instruction()));

        Self {
            wording: wording.unwrap_or(Wording::Direct),
            problem: problem.parse().unwrap(),
            number: request.body["seed"].as_u64().unwrap(),
        }
    }
}

impl Model {
    pub(super) fn start() -> Self {
        let state = Arc::<Mutex<State>>::default();
        let server = ModelServer::start({
            let state = Arc::clone(&state);
            move |request| answer(&state, request)
        });

        Self { server, state }
    }

    pub(super) fn url(&self) -> String {
        self.server.url()
    }

    /// Answers the first `count` calls, and lets the later ones wait for [`Self::release`].
    pub(super) fn hold_after(&self, count: usize) {
        self.state.lock().held_from = Some(count);
    }

    pub(super) fn is_holding_a_call(&self) -> bool {
        let state = self.state.lock();
        state.held_from.is_some_and(|first| first < state.calls.len())
    }

    /// Leaves the waiting calls out of the bill. They have not finished, so their samples may be asked again.
    pub(super) fn write_off_held_calls(&self) {
        let mut state = self.state.lock();
        let first = state.held_from.expect("the model holds calls");

        for call in &mut state.calls[first..] {
            call.is_interrupted = true;
        }
    }

    pub(super) fn release(&self) {
        self.state.lock().held_from = None;
    }

    /// Returns the sample of each paid call. Checks of the model do not count.
    pub(super) fn bill(&self) -> Vec<Sample> {
        let state = self.state.lock();
        let paid = state.calls.iter().filter(|call| !call.is_interrupted);

        paid.map(|call| call.sample).collect()
    }

    pub(super) fn samples_paid_twice(&self) -> Vec<Sample> {
        let bill = self.bill();
        let repeats = bill
            .iter()
            .enumerate()
            .filter(|(index, sample)| bill[..*index].contains(sample));

        repeats.map(|(_, sample)| *sample).collect()
    }
}

impl Drop for Model {
    fn drop(&mut self) {
        self.release();
    }
}

fn answer(state: &Mutex<State>, request: &Request) -> ScriptedResponse {
    if request.is_check() {
        return ScriptedResponse::text("Hello!");
    }

    let sample = Sample::from_request(request);
    let index = {
        let calls = &mut state.lock().calls;
        calls.push(Call {
            sample,
            is_interrupted: false,
        });
        calls.len() - 1
    };
    wait_until("the model may answer", || {
        state.lock().held_from.is_none_or(|first| index < first)
    });

    let factor = if sample.is_solved() { 2 } else { 3 };
    ScriptedResponse::text(format!(
        "```python\nprint({factor} * int(input()))\n# {index}\n```"
    ))
}
