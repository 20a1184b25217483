//! One attempt of an external method on one sample, from the start of its process to the stored outcome.

use std::sync::Arc;

use roundhouse_proto::{
    ExternalMethod, Failure, FailureClass, FinishReason, GenerationOutcome, MethodCrash, MethodEnding,
    Payload, SessionEvent, Speaker, StopReason,
};
use serde_json::{Map, Value, json};
use tokio::sync::watch;

use super::call_table::StepClaim;
use super::chat::SPEAKERS;
use super::fault::MethodFault;
use super::installed::InstalledMethod;
use super::offered::OfferedMethods;
use super::output::has_several_programs;
use super::process::{MethodProcess, withheld_variables};
use super::reads::{FileRecorder, SubmittedSource, edited_main_file};
use super::server::{MethodServer, RequestCounts};
use super::session::{MethodSession, SessionStop};
use super::stored::StoredSteps;
use super::testing::{MethodTest, code_of};
use crate::generate::{SessionPort, SessionTask};
use crate::llm::{LanguageModel, SessionInterruption};

/// The note on a sample whose method did not retrace its steps.
const DIVERGED: &str = "after a restart, the method did not repeat all of its earlier calls and test runs, so it is \
                        not deterministic";
/// The note on a sample whose method ended without a reply that it had asked for.
const ABANDONED: &str = "the method stopped waiting for a call or a test run; if its client has a timeout, rate limits \
                         and load can change the score";
/// The note on a sample whose method asked for tests and got none.
const NO_TESTS: &str = "the method asked to test a program, but the problem has no public tests and the method \
                        supplied none";

/// The inputs of an attempt.
pub(crate) struct MethodAttempt<'a> {
    pub(crate) task: &'a SessionTask,
    pub(crate) method: &'a ExternalMethod,
    pub(crate) installed: &'a InstalledMethod,
    pub(crate) methods: &'a Arc<OfferedMethods>,
    /// The zero-based sample number.
    pub(crate) sample: u32,
    pub(crate) stored: StoredSteps,
    /// Whether the files that the method reads are recorded.
    pub(crate) records_files: bool,
    pub(crate) source: Option<&'a SubmittedSource<'a>>,
    /// Set once the method has ended. The model must then refuse the calls that have not been sent yet.
    pub(crate) has_ended: &'a watch::Sender<bool>,
}

impl<'a> MethodAttempt<'a> {
    /// Runs the method to its end. The last stored event contains the outcome.
    ///
    /// # Errors
    /// Fails if the method crashes or hangs, or the session has to stop early.
    ///
    /// # Cancel safety
    /// Dropping the future kills the method and loses its calls in flight, but nothing that was already stored.
    pub(crate) async fn run<P: SessionPort<Error: Send> + Clone>(
        mut self,
        model: &impl LanguageModel,
        mut port: P,
    ) -> Result<(), P::Error> {
        let started = match self.reopen().await {
            Ok(current) => self.start(&current).await,
            Err(failure) if failure.class == FailureClass::Job && self.source.is_some() => {
                let file = Box::new(edited_main_file(self.installed));
                return Err(SessionInterruption::Edited { file, unaccounted: 0 }.into());
            }
            Err(failure) => Err(failure),
        };
        let (mut server, mut process, mut recorder) = match started {
            Ok(started) => started,
            Err(failure) => {
                let ending = ending_of(&RequestCounts::default(), Some(crash_of(&failure.message, "")));
                port.store(ending, Vec::new()).await?;
                return Err(SessionInterruption::from(failure).into());
            }
        };

        let had_ending = self.stored.has_ending;
        let stored = std::mem::take(&mut self.stored);
        let mut session =
            MethodSession::new(self.task, self.method, self.sample, stored, model, port.clone());
        let input = self.input();
        let answer = process.answer(input.as_bytes());
        let ended = session
            .serve(&mut server.requests, recorder.as_mut(), answer)
            .await;

        let stdout = process.stdout();
        let stderr = process.stderr();
        let counts = server.counts.borrow().clone();
        drop(process);
        drop(server);
        if let Some(recorder) = &recorder {
            recorder.remove_directory();
        }
        self.has_ended.send_replace(true);
        session.drain().await;

        if let Some(recorder) = recorder {
            let stored = recorder.finish(&mut port).await;
            // The cause of an interruption matters more, and the next attempt reads the files again.
            if !matches!(ended, Err(SessionStop::Interrupted(_) | SessionStop::Port(_))) {
                stored?;
            }
        }

        let (class, fault) = match ended {
            // The method may have given up because of a rate limit. The next attempt gets the stored replies at once.
            Ok(Ok(answer))
                if session.has_step(StepClaim::Abandoned) && code_of(&answer, self.task).is_none() =>
            {
                let fault = "stopped waiting for a call or a test run, and printed no program";
                (FailureClass::InfraRetry, fault.to_owned())
            }
            Ok(Ok(answer)) => {
                let mut outcome = self.outcome(&answer, session.last_finish);
                outcome.notes = self.notes(&answer, &session, &counts);
                outcome.unaccounted = session.unaccounted;

                if had_ending || counts.refused > 0 {
                    port.store(ending_of(&counts, None), Vec::new()).await?;
                }

                // An earlier attempt may have been interrupted between these two events.
                if let Some(round_end) = session.rounds.finish(&answer, &stderr, self.task) {
                    port.store(round_end, Vec::new()).await?;
                }
                return port.store(SessionEvent::Finished(outcome), Vec::new()).await;
            }
            Ok(Err(error)) if error.is_transient() => (FailureClass::InfraRetry, error.to_string()),
            // Its client may have timed out. A restart helps only a method that repeats its requests: any other would
            // pay for new calls each time.
            Ok(Err(error))
                if session.has_step(StepClaim::Abandoned) && !session.has_step(StepClaim::Stored) =>
            {
                let fault = format!("stopped waiting for a call or a test run, and {error}");
                (FailureClass::InfraRetry, fault)
            }
            Ok(Err(error)) => (FailureClass::Job, error.to_string()),
            Err(SessionStop::Timeout) => {
                let seconds = self.method.timeout_ms.div_ceil(1_000);
                (
                    FailureClass::Job,
                    format!("did not end within {seconds} s (`--method-timeout`)"),
                )
            }
            Err(SessionStop::Interrupted(mut interruption)) => {
                // An earlier crash is not the cause of this interruption, which matters more than a failure to say so.
                if had_ending {
                    let _ = port.store(ending_of(&counts, None), Vec::new()).await;
                }

                *interruption.unaccounted_mut() += session.unaccounted;
                return Err(interruption.into());
            }
            Err(SessionStop::Port(error)) => return Err(error),
        };

        let fault = MethodFault {
            class,
            summary: format!("the method `{}` {fault}", self.method.id.name),
            stdout: &stdout,
            stderr: &stderr,
            withheld: withheld_variables(),
        };
        fault.print_once();
        let crash = crash_of(&fault.log(), &session.test_log.text());
        port.store(ending_of(&counts, Some(crash)), Vec::new()).await?;

        let mut interruption = SessionInterruption::from(fault.failure());
        *interruption.unaccounted_mut() += session.unaccounted;
        Err(interruption.into())
    }

    /// Returns the reasons to doubt the score of a finished sample.
    fn notes<'s, M: LanguageModel, P: SessionPort<Error: Send> + Clone + 's>(
        &self,
        answer: &str,
        session: &MethodSession<'s, M, P>,
        counts: &RequestCounts,
    ) -> Vec<String> {
        let mut notes = Vec::new();
        if session.has_step(StepClaim::Stored) {
            notes.push(DIVERGED.to_owned());
        }
        if session.has_step(StepClaim::Abandoned) {
            notes.push(ABANDONED.to_owned());
        }
        if session.has_lacked_tests {
            notes.push(NO_TESTS.to_owned());
        }

        if let Some(refusal) = &counts.first_refusal {
            notes.push(format!(
                "the endpoint refused a request of the method with `{}`",
                refusal.code
            ));
        }
        if self.method.id.function.is_none() && has_several_programs(answer, &session.replies(), self.task) {
            notes.push(ExternalMethod::SEVERAL_PROGRAMS.to_owned());
        }
        notes
    }

    /// Opens the main file, unless it has changed. A run must not mix two versions of its method.
    async fn reopen(&self) -> Result<InstalledMethod, Failure> {
        let InstalledMethod { id, path } = self.installed.clone();
        let reopened = tokio::task::spawn_blocking(move || InstalledMethod::reopen(&id, &path))
            .await
            .map_err(|error| self.start_failure(&error.into()))?;
        let current = reopened.map_err(|error| Failure::new(FailureClass::Job, error.to_string()))?;
        if current.id.sha256 != self.method.id.sha256 {
            let message = format!(
                "the method `{}` has changed since the run began",
                current.path.display()
            );
            return Err(Failure::new(FailureClass::Job, message));
        }

        Ok(current)
    }

    async fn start(
        &self,
        current: &InstalledMethod,
    ) -> Result<(MethodServer, MethodProcess, Option<FileRecorder<'a>>), Failure> {
        let not_started = |error: std::io::Error| self.start_failure(&error);

        let recorder = self
            .records_files
            .then(|| FileRecorder::create(&current.path, Arc::clone(self.methods), self.source));
        let recorder = recorder
            .transpose()
            .map_err(std::io::Error::other)
            .map_err(not_started)?;

        let server = MethodServer::start().await.map_err(not_started)?;
        let model = self.task.settings.model_of(Speaker::Coder);
        let process =
            MethodProcess::start(current, &server, model, recorder.as_ref()).map_err(not_started)?;
        Ok((server, process, recorder))
    }

    fn start_failure(&self, error: &std::io::Error) -> Failure {
        let (class, hint) = match error.kind() {
            std::io::ErrorKind::NotFound => (FailureClass::Job, "; check the interpreter in its first line"),
            _ => (FailureClass::InfraRetry, ""),
        };
        let message = format!(
            "the method `{}` could not be started: {error}{hint}",
            self.method.id.name
        );
        Failure::new(class, message)
    }

    /// Returns the line that the method reads from standard input.
    fn input(&self) -> String {
        let task = self.task;
        let settings = &task.settings;

        let public_cases = &task.public_cases.cases;
        let public_tests: Vec<MethodTest> = public_cases
            .iter()
            .map(|case| MethodTest::from_case(case, task))
            .collect();
        let models: Map<String, Value> = SPEAKERS
            .into_iter()
            .map(|speaker| (speaker.to_string(), settings.model_of(speaker).into()))
            .collect();

        let mut problem: Value = json!({
            "statement": task.statement,
            "language": settings.language.as_str(),
            "entry_point": task.task_type.entry_point(),
            "public_tests": public_tests,
            "time_limit_ms": task.time_limit_ms,
            "memory_limit_bytes": task.memory_limit_bytes,
            "sample": self.sample,
            "model": settings.model_of(Speaker::Coder),
            "models": models,
        });
        if !self.method.arguments.is_empty() {
            problem["arguments"] = json!(self.method.arguments);
        }
        format!("{problem}\n")
    }

    fn outcome(&self, answer: &str, last_finish: Option<FinishReason>) -> GenerationOutcome {
        let code = code_of(answer, self.task);
        let patched = code.as_deref().map(|code| self.task.assembly().assemble(code));
        let program = patched.as_ref().map(|patched| Payload::text(&patched.program));

        let stop_reason = match (&program, last_finish) {
            (Some(_), _) => StopReason::Answered,
            (None, Some(FinishReason::Length)) => StopReason::Truncated,
            (None, Some(FinishReason::ContentFilter)) => StopReason::Refused,
            (None, Some(FinishReason::Stop) | None) => StopReason::NoCode,
        };

        GenerationOutcome {
            stop_reason,
            program,
            patched: patched.map(|patched| patched.added).unwrap_or_default(),
            notes: Vec::new(),
            unaccounted: 0,
        }
    }
}

fn ending_of(counts: &RequestCounts, crash: Option<MethodCrash>) -> SessionEvent {
    let refusal = counts
        .first_refusal
        .as_ref()
        .map(|refusal| refusal.message.clone());
    SessionEvent::MethodEnded(MethodEnding {
        refused: counts.refused,
        refusal: refusal.unwrap_or_default(),
        is_shut_out: counts.is_shut_out(),
        crash,
    })
}

fn crash_of(log: &str, tests: &str) -> MethodCrash {
    MethodCrash {
        log: Payload::text(log),
        tests: Payload::text(tests),
    }
}
