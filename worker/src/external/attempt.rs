//! One attempt of an external method on one sample, from the start of its process to the stored outcome.

use std::sync::Arc;
use std::time::Duration;

use roundhouse_proto::text::last_chars;
use roundhouse_proto::{
    ErrorCause, ExternalMethod, Failure, FailureClass, FinishReason, GenerationOutcome, MethodCrash,
    MethodEnding, Payload, Remark, RunId, SessionEvent, Speaker, StopReason,
};
use serde_json::{Map, Value, json};
use tokio::sync::watch;

use super::call_table::StepClaim;
use super::chat::SPEAKERS;
use super::clock::{MethodClock, TimeEnd};
use super::fault::{MethodFault, joined_output};
use super::host::MethodHost;
use super::host_trouble::RECOVERY_WAIT;
use super::installed::InstalledMethod;
use super::launch::withheld_variables;
use super::offered::OfferedMethods;
use super::output::has_several_programs;
use super::process::{MethodProcess, ProcessError};
use super::reads::{FileRecorder, SubmittedSource, edited_main_file};
use super::rounds::LOG_CHARS_MAX;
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
/// The note on a sample whose function gave no answer.
const RETURNED_NONE: &str =
    "the method returned `None`, which counts as no answer; did you forget a `return`?";

/// The inputs of an attempt.
pub(crate) struct MethodAttempt<'a> {
    pub(crate) run: RunId,
    pub(crate) task: &'a SessionTask,
    pub(crate) method: &'a ExternalMethod,
    pub(crate) installed: &'a InstalledMethod,
    pub(crate) methods: &'a Arc<OfferedMethods>,
    pub(crate) host: &'a MethodHost,
    /// The zero-based sample number.
    pub(crate) sample: u32,
    pub(crate) stored: StoredSteps,
    /// Whether the files that the method reads are recorded.
    pub(crate) records_files: bool,
    pub(crate) source: Option<&'a SubmittedSource<'a>>,
    /// Set once the method has ended. The model must then refuse the calls that have not been sent yet.
    pub(crate) has_ended: &'a watch::Sender<bool>,
}

/// What is known of a method once its process has ended.
struct MethodRemains {
    stdout: String,
    stderr: String,
    has_returned_none: bool,
    /// Whether it had to wait before it could write a file of another run.
    has_waited_for_file: bool,
    counts: RequestCounts,
    /// Whether an earlier attempt has stored an ending. That would count for this attempt too, unless another follows.
    had_ending: bool,
}

impl MethodRemains {
    /// Returns the event that keeps the log of an interrupted method, if one is needed.
    fn after_interruption(&self) -> Option<SessionEvent> {
        let output = joined_output(&self.stdout, &self.stderr);
        if output.is_empty() && !self.had_ending {
            return None;
        }

        let log = format!(
            "{}\n[the method was interrupted]\n",
            last_chars(&output, LOG_CHARS_MAX)
        );
        Some(SessionEvent::MethodEnded(MethodEnding {
            interrupted_log: Some(Payload::text(&log)),
            ..counted_ending(&self.counts)
        }))
    }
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
        let started = match self.check_main_file().await {
            Ok(()) => self.start().await,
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
                if failure.is_transient() {
                    tokio::time::sleep(RECOVERY_WAIT).await;
                }
                return Err(SessionInterruption::from(failure).into());
            }
        };

        let stored = std::mem::take(&mut self.stored);
        let had_ending = stored.has_ending;
        let mut session =
            MethodSession::new(self.task, self.method, self.sample, stored, model, port.clone());
        session.terminal = self.host.terminal.as_ref();

        let clock = MethodClock::new(Duration::from_millis(self.method.timeout_ms), process.group());
        let input = self.input();
        let answer = process.answer(input.as_bytes());
        let mut is_exiting = self.host.is_exiting.subscribe();
        let ended = session
            .serve(
                &mut server.requests,
                recorder.as_mut(),
                &mut is_exiting,
                clock,
                answer,
            )
            .await;
        if matches!(ended, Err(SessionStop::Timeout(_) | SessionStop::WorkerExit)) {
            process.stop().await;
        }

        let remains = self.remains(process, server, recorder.as_ref(), had_ending);
        if let Some(recorder) = &recorder {
            recorder.remove_directory();
        }
        self.has_ended.send_replace(true);

        // The calls in flight may take longer than an exiting worker waits, so the log goes first.
        let is_interrupted = matches!(
            ended,
            Err(SessionStop::WorkerExit | SessionStop::Interrupted(_) | SessionStop::Port(_))
        );
        if is_interrupted && let Some(ending) = remains.after_interruption() {
            // The cause of the interruption matters more than a failure to store this.
            let _ = port.store(ending, Vec::new()).await;
        }
        drop(is_exiting);
        session.drain().await;

        if let Some(recorder) = recorder {
            let stored = recorder.finish(&mut port).await;
            // After an interruption, the next attempt reads the files again.
            if !is_interrupted {
                stored?;
            }
        }
        self.conclude(ended, session, &remains, port).await
    }

    /// Kills what is left of the method, and keeps its output without the secrets in it.
    fn remains(
        &self,
        process: MethodProcess<'_>,
        server: MethodServer,
        recorder: Option<&FileRecorder<'_>>,
        had_ending: bool,
    ) -> MethodRemains {
        let stdout = process.stdout();
        let stderr = process.stderr();
        let has_returned_none = process.has_returned_none();
        let counts = server.counts.borrow().clone();
        drop(process);
        drop(server);

        let mask = self.host.mask.with_keys_in(&self.method.arguments_json());
        MethodRemains {
            stdout: mask.apply(&stdout),
            stderr: mask.apply(&stderr),
            has_returned_none,
            has_waited_for_file: recorder.is_some_and(FileRecorder::has_waited),
            counts,
            had_ending,
        }
    }

    /// Stores the method's answer or its crash, or passes on what has interrupted it.
    async fn conclude<'s, M: LanguageModel, P: SessionPort<Error: Send> + Clone + 's>(
        &self,
        ended: Result<Result<String, ProcessError>, SessionStop<P::Error>>,
        session: MethodSession<'s, M, P>,
        remains: &MethodRemains,
        mut port: P,
    ) -> Result<(), P::Error> {
        let status = match &ended {
            Ok(Err(error)) => error.status(),
            Ok(Ok(_)) | Err(_) => None,
        };

        if matches!(ended, Ok(Err(ProcessError::Host(_) | ProcessError::Io(_)))) {
            tokio::time::sleep(RECOVERY_WAIT).await;
        }

        let (class, cause, event) = match ended {
            // The method may have given up because of a rate limit. The next attempt gets the stored replies at once.
            Ok(Ok(answer))
                if session.has_step(StepClaim::Abandoned) && code_of(&answer, self.task).is_none() =>
            {
                let event = "stopped waiting for a call or a test run, and printed no program";
                (FailureClass::InfraRetry, ErrorCause::Loss, event.to_owned())
            }
            Ok(Ok(answer)) => return self.finish(&answer, session, remains, port).await,
            Ok(Err(error)) if error.is_from_outside() => {
                (FailureClass::InfraRetry, ErrorCause::Loss, error.to_string())
            }
            // Its client may have timed out. A restart helps only a method that repeats its requests: any other would
            // pay for new calls each time.
            Ok(Err(error)) if session.has_step(StepClaim::Abandoned) => {
                let class = if session.has_step(StepClaim::Stored) {
                    FailureClass::Job
                } else {
                    FailureClass::InfraRetry
                };
                let event = format!("stopped waiting for a call or a test run, and {error}");
                (class, ErrorCause::Loss, event)
            }
            Ok(Err(error)) => (FailureClass::Job, ErrorCause::Crash, error.to_string()),
            Err(SessionStop::Timeout(TimeEnd::Starved)) => {
                let event = "did not end in time, because its host is too busy";
                (FailureClass::InfraRetry, ErrorCause::Loss, event.to_owned())
            }
            // Two samples may wait for each other's files, so the clock runs during such a wait. A restart frees them.
            Err(SessionStop::Timeout(TimeEnd::Used)) if remains.has_waited_for_file => {
                let event = "did not end in time, after it had waited for a file of another run";
                (FailureClass::InfraRetry, ErrorCause::Loss, event.to_owned())
            }
            Err(SessionStop::Timeout(TimeEnd::Used)) => {
                let seconds = self.method.timeout_ms.div_ceil(1_000);
                let event = format!("did not end within {seconds} s (`--method-timeout`)");
                (FailureClass::Job, ErrorCause::Crash, event)
            }
            // The worker's goodbye returns the job. If it were returned earlier, this worker might get it again.
            Err(SessionStop::WorkerExit) => return std::future::pending().await,
            Err(SessionStop::Interrupted(mut interruption)) => {
                *interruption.unaccounted_mut() += session.unaccounted;
                return Err(interruption.into());
            }
            Err(SessionStop::Port(error)) => return Err(error),
        };

        let fault = MethodFault {
            class,
            cause,
            name: &self.method.id.name,
            is_function: self.method.id.function.is_some(),
            event,
            status,
            stdout: &remains.stdout,
            stderr: &remains.stderr,
            withheld: withheld_variables(),
            slots_flag: self.host.slots_flag,
        };
        if self.host.terminal.is_none() {
            fault.print_once();
        }
        let crash = crash_of(&fault.log(), &session.test_log.text());
        port.store(ending_of(&remains.counts, Some(crash)), Vec::new())
            .await?;

        let mut interruption = SessionInterruption::from(fault.failure());
        *interruption.unaccounted_mut() += session.unaccounted;
        Err(interruption.into())
    }

    /// Stores the last round and the outcome.
    async fn finish<'s, M: LanguageModel, P: SessionPort<Error: Send> + Clone + 's>(
        &self,
        answer: &str,
        mut session: MethodSession<'s, M, P>,
        remains: &MethodRemains,
        mut port: P,
    ) -> Result<(), P::Error> {
        let mut outcome = self.outcome(answer, session.last_finish);
        outcome.notes = self.notes(answer, &session, &remains.counts);
        outcome.unaccounted = session.unaccounted;
        // A method may well give up after a reply that was cut off or refused.
        if remains.has_returned_none && outcome.stop_reason == StopReason::NoCode {
            outcome.notes.push(Remark::other(RETURNED_NONE));
        }

        if remains.had_ending || remains.counts.refused > 0 {
            port.store(ending_of(&remains.counts, None), Vec::new()).await?;
        }

        // The round keeps an output without a program as it is, so that output is a log too.
        let is_log = outcome.program.is_none() && self.method.id.function.is_none();
        let answer = if is_log { &remains.stdout } else { answer };
        // An earlier attempt may have been interrupted between these two events.
        if let Some(round_end) = session.rounds.finish(answer, &remains.stderr, self.task) {
            port.store(round_end, Vec::new()).await?;
        }
        port.store(SessionEvent::Finished(outcome), Vec::new()).await
    }

    /// Returns the reasons to doubt the score of a finished sample.
    fn notes<'s, M: LanguageModel, P: SessionPort<Error: Send> + Clone + 's>(
        &self,
        answer: &str,
        session: &MethodSession<'s, M, P>,
        counts: &RequestCounts,
    ) -> Vec<Remark> {
        let mut notes = Vec::new();
        if session.has_step(StepClaim::Stored) {
            notes.push(Remark::other(DIVERGED));
        }
        if session.has_step(StepClaim::Abandoned) {
            notes.push(Remark::other(ABANDONED));
        }
        for cause in &session.missing_tests {
            notes.push(Remark::other(cause.note()));
        }

        if let Some(refusal) = &counts.first_refusal {
            notes.push(Remark::other(format!(
                "the endpoint refused a request of the method with `{}`",
                refusal.code
            )));
        }
        if self.method.id.function.is_none() && has_several_programs(answer, &session.replies(), self.task) {
            notes.push(Remark::SeveralPrograms);
        }
        notes
    }

    pub(super) fn model(&self) -> &'a str {
        self.task.settings.model_of(Speaker::Coder)
    }

    /// Fails if the main file has changed. A run must not mix two versions of its method.
    async fn check_main_file(&self) -> Result<(), Failure> {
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

        Ok(())
    }

    async fn start(&self) -> Result<(MethodServer, MethodProcess<'a>, Option<FileRecorder<'a>>), Failure> {
        let not_started = |error: std::io::Error| self.start_failure(&error);

        let recorder = self
            .records_files
            .then(|| FileRecorder::create(&self.installed.path, Arc::clone(self.methods), self.source));
        let recorder = recorder
            .transpose()
            .map_err(std::io::Error::other)
            .map_err(not_started)?;

        let server = MethodServer::start().await.map_err(not_started)?;
        let process = MethodProcess::start(self, &server, recorder.as_ref())
            .await
            .map_err(not_started)?;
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
            "model": self.model(),
            "models": models,
        });
        if let Some(parts) = &task.parts {
            problem["question"] = json!(parts.question);
            problem["starter_code"] = json!(parts.starter_code);
            problem["difficulty"] = json!(parts.difficulty);
        }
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
    SessionEvent::MethodEnded(MethodEnding {
        crash,
        ..counted_ending(counts)
    })
}

fn counted_ending(counts: &RequestCounts) -> MethodEnding {
    let refusal = counts
        .first_refusal
        .as_ref()
        .map(|refusal| refusal.message.clone());
    MethodEnding {
        refused: counts.refused,
        refusal: refusal.unwrap_or_default(),
        is_shut_out: counts.is_shut_out(),
        ..MethodEnding::default()
    }
}

fn crash_of(log: &str, tests: &str) -> MethodCrash {
    MethodCrash {
        log: Payload::text(log),
        tests: Payload::text(tests),
    }
}
