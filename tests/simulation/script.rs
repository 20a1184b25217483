//! Scripted results for every session and evaluation. A script gives the same result on any worker and on every
//! attempt, so faults cannot change a run's results.

use roundhouse_proto::{
    Digest, Failure, FailureClass, FinishReason, GenerationOutcome, JobId, JobKind, LeaseId, Payload,
    SessionEvent, Speaker, StopReason, Usage,
};

use crate::simulation::runs::{CASES, round_cases};

/// The number of different kinds of script.
pub(crate) const KINDS: u32 = 9;

/// One step of a session.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ScriptStep {
    /// A billed call to the model.
    Call { speaker: Speaker, round: u32, ask: u32 },
    /// Tests a round's program. The next step waits for the test report.
    Tests { round: u32 },
    /// A round is complete.
    RoundEnd { round: u32 },
    /// The session is complete.
    Finish(GenerationOutcome),
    /// The session cannot continue.
    Fail(Failure),
}

/// The scripted session steps and evaluation results for one problem.
#[derive(Clone, Debug)]
pub(crate) struct Script {
    pub(crate) steps: Vec<ScriptStep>,
    /// The number of cases that the final program passes, or the failure that prevents judging it.
    pub(crate) verdict: Result<u32, Failure>,
    /// If set, the tests between rounds end with this failure.
    pub(crate) tests_fail: Option<Failure>,
    /// If set, evaluating a round's program ends with this failure.
    pub(crate) rounds_fail: Option<Failure>,
}

impl Script {
    /// Builds the script of the given kind for a problem. `kind` must be less than [`KINDS`].
    pub(crate) fn of(problem: u32, kind: u32) -> Self {
        let call = |speaker, round| ScriptStep::Call {
            speaker,
            round,
            ask: 0,
        };
        let plan = call(Speaker::Analyst, 0);
        let round = |round| {
            [
                call(Speaker::Coder, round),
                call(Speaker::Tester, round),
                ScriptStep::Tests { round },
                ScriptStep::RoundEnd { round },
            ]
        };
        let finish = || ScriptStep::Finish(with_program(problem));
        let steps = match kind {
            0 => [&[plan][..], &round(0), &round(1), &[finish()]].concat(),
            1 => {
                let again = ScriptStep::Call {
                    speaker: Speaker::Coder,
                    round: 0,
                    ask: 1,
                };
                vec![
                    plan,
                    call(Speaker::Coder, 0),
                    again,
                    ScriptStep::Finish(without_program()),
                ]
            }
            2 => vec![call(Speaker::Coder, 0), finish()],
            3 => {
                let gone = ScriptStep::Fail(failure(FailureClass::Model, "the model is gone"));
                [&[plan][..], &round(0)[..3], &[gone]].concat()
            }
            4 => [&round(0)[..], &round(1), &round(2), &[finish()]].concat(),
            // The round ends without tests, and the program is tested afterwards to choose the final program.
            5 => {
                let mut ended = round(0).to_vec();
                ended.swap(2, 3);
                [&[plan][..], &ended, &[finish()]].concat()
            }
            6 | 7 => [&[plan][..], &round(0), &[finish()]].concat(),
            _ => vec![finish()],
        };
        let unreadable = || failure(FailureClass::Job, "the tests cannot be read");
        Self {
            steps,
            verdict: match kind {
                0 | 2 | 8 => Ok(CASES),
                6 => Err(unreadable()),
                _ => Ok(problem % CASES),
            },
            tests_fail: (kind == 7).then(unreadable),
            rounds_fail: problem.is_multiple_of(5).then(unreadable),
        }
    }

    /// Returns the round whose test report the session needs before step `at`, if any.
    pub(crate) fn awaits(&self, at: usize) -> Option<u32> {
        match self.steps.get(at.checked_sub(1)?)? {
            ScriptStep::Tests { round } => Some(*round),
            ScriptStep::Call { .. }
            | ScriptStep::RoundEnd { .. }
            | ScriptStep::Finish(_)
            | ScriptStep::Fail(_) => None,
        }
    }

    /// Asserts that `events` are a prefix of the scripted session.
    pub(crate) fn assert_begins(&self, problem: u32, events: &[SessionEvent]) {
        for (step, event) in self.steps.iter().zip(events) {
            let usage = match event {
                SessionEvent::Said { usage, .. } => usage.unwrap_or_default(),
                SessionEvent::CallsInFlight { .. }
                | SessionEvent::FilesRead { .. }
                | SessionEvent::MethodEnded(_)
                | SessionEvent::TestRequest { .. }
                | SessionEvent::RoundEnd { .. }
                | SessionEvent::Finished(_) => Usage::default(),
            };
            assert_eq!(Some(event), step.event(problem, usage).as_ref());
        }
        assert!(events.len() <= self.steps.len(), "a session has too many events");
    }
}

impl ScriptStep {
    /// Returns the event that this step produces, or `None` for a failure.
    pub(crate) fn event(&self, problem: u32, usage: Usage) -> Option<SessionEvent> {
        let event = match self {
            Self::Call { speaker, round, ask } => SessionEvent::Said {
                reused: false,
                parameters: String::new(),
                system: None,
                speaker: *speaker,
                round: *round,
                ask: *ask,
                prompt: Payload::text("go on"),
                reply: Payload::text(&format!(
                    "{speaker} on problem {problem}, round {round}, ask {ask}"
                )),
                reasoning: None,
                finish: FinishReason::Stop,
                usage: Some(usage),
                duration_ms: usage.output,
                remarks: Vec::new(),
                unaccounted: 0,
                exchange: None,
                role: None,
                paid_by: None,
                estimated_tokens: None,
                answered_by: None,
            },
            Self::Tests { round } => SessionEvent::TestRequest {
                round: *round,
                program: round_program(problem, *round),
                cases: round_cases(problem, *round),
                cases_n: CASES,
                full_output: false,
            },
            Self::RoundEnd { round } => SessionEvent::RoundEnd {
                round: *round,
                code: if round.is_multiple_of(2) {
                    round_program(problem, *round)
                } else {
                    Payload::text("as the coder wrote it")
                },
                program: (!round.is_multiple_of(2)).then(|| round_program(problem, *round)),
                passed: Some(false),
                report: Payload::text("2 of 4 passed"),
                tests_raw: Payload::text("cases"),
                tests_used: None,
                gave_up: None,
            },
            Self::Finish(outcome) => SessionEvent::Finished(outcome.clone()),
            Self::Fail(_) => return None,
        };
        Some(event)
    }
}

/// Returns the program that runs in a round. For some problems, the last round repeats the first round's program.
pub(crate) fn round_program(problem: u32, round: u32) -> Payload {
    let round = if problem.is_multiple_of(3) && round == 2 {
        0
    } else {
        round
    };
    Payload::text(&format!("program of problem {problem} in round {round}"))
}

fn with_program(problem: u32) -> GenerationOutcome {
    GenerationOutcome {
        unaccounted: 0,
        // For half of the problems, the final program is the same as the first round's program.
        program: Some(if problem.is_multiple_of(2) {
            round_program(problem, 0)
        } else {
            Payload::text(&format!("final program of problem {problem}"))
        }),
        stop_reason: StopReason::Passed,
        patched: Vec::new(),
        notes: Vec::new(),
    }
}

fn without_program() -> GenerationOutcome {
    GenerationOutcome {
        unaccounted: 0,
        program: None,
        stop_reason: StopReason::NoCode,
        patched: Vec::new(),
        notes: Vec::new(),
    }
}

/// Builds an evaluation report. The report's text includes the lease id, so that a test can check which attempt was
/// accepted.
pub(crate) fn report(job: &JobId, lease: LeaseId) -> Payload {
    Payload::text(&format!("report on {job} under lease {lease}"))
}

/// Returns how many cases a round's program passes.
pub(crate) fn round_verdict(problem: u32, round: u32) -> u32 {
    (problem + round) % (CASES + 1)
}

/// Returns how long the evaluation under `lease` occupies a slot, in milliseconds.
pub(crate) fn busy_ms(lease: LeaseId) -> u64 {
    10 + lease.seq % 90
}

/// Returns a call's token usage. The input token count is the call's serial number, so it identifies the call.
pub(crate) fn usage(serial: usize) -> Usage {
    let serial = u64::try_from(serial).expect("the value fits");
    Usage {
        input: serial,
        cached_input: serial / 2,
        output: 100 + serial % 7,
        reasoning: serial % 3,
        ..Usage::NONE
    }
}

/// Returns the id of the job that tests a round's program.
pub(crate) fn tests_job(session: &JobId, round: u32) -> JobId {
    let program: Digest = round_program(session.problem, round).digest();
    JobId {
        kind: JobKind::RoundTests { round, program },
        ..*session
    }
}

pub(crate) fn failure(class: FailureClass, message: &str) -> Failure {
    Failure::new(class, message.to_owned())
}
