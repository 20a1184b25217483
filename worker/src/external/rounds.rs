//! The rounds of an external method: one for each program that it reports to `/v1/rounds`, and one for its answer.
//!
//! A round's event has only the program, the method's opinion of it and the log. The coordinator derives the round's calls
//! and test results from the other events.

use hyper::StatusCode;
use roundhouse_proto::file_marks::{EMPTY_LOG, LOG_HEADING, METHOD_REPORT};
use roundhouse_proto::text::last_chars;
use roundhouse_proto::{Digest, Payload, SessionEvent};
use serde::Deserialize;

use super::server::RequestRefusal;
use super::testing::code_of;
use crate::generate::SessionTask;

/// The maximum number of programs that a method may report for one sample.
const REPORTED_MAX: usize = 50;
/// How much of the end of its log a sample keeps unless it has crashed, in characters.
pub(super) const LOG_CHARS_MAX: usize = 64 << 10;

/// The rounds of one sample, from this attempt and earlier ones.
#[derive(Debug, Default)]
pub(super) struct MethodRounds {
    /// The digest of the code of each stored round.
    pub(super) stored: Vec<Digest>,
    /// The number of stored rounds that this attempt has repeated or passed.
    reached: usize,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RequestBody {
    answer: String,
    passed: Option<bool>,
}

impl MethodRounds {
    /// Returns the round that the method is in, unless it is still repeating a round of an earlier attempt.
    pub(super) fn open_round(&self) -> Option<usize> {
        (self.reached == self.stored.len()).then_some(self.reached)
    }

    /// Ends a round with the program in a request. Returns the event to store, unless an earlier attempt has stored it.
    pub(super) fn report(
        &mut self,
        body: &[u8],
        task: &SessionTask,
    ) -> Result<Option<SessionEvent>, RequestRefusal> {
        let RequestBody { answer, passed } =
            serde_json::from_slice(body).map_err(|error| RequestRefusal::invalid(error.to_string()))?;

        if self.reached >= REPORTED_MAX {
            let message = format!("the method may report {REPORTED_MAX} programs for a sample");
            return Err(RequestRefusal::new(
                StatusCode::BAD_REQUEST,
                "too_many_rounds",
                message,
            ));
        }

        let report = format!("{METHOD_REPORT} reported this program.");
        Ok(self.end(&answer, &report, passed, task))
    }

    /// Like [`Self::report`], for the method's answer, whose round must be the last one.
    pub(super) fn finish(&mut self, answer: &str, stderr: &str, task: &SessionTask) -> Option<SessionEvent> {
        let last_stored = self.stored.len().saturating_sub(1);
        self.reached = self.reached.max(last_stored);

        let report = if stderr.is_empty() {
            EMPTY_LOG.to_owned()
        } else {
            format!("{LOG_HEADING}{}", last_chars(stderr, LOG_CHARS_MAX))
        };
        self.end(answer, &report, None, task)
    }

    fn end(
        &mut self,
        answer: &str,
        report: &str,
        passed: Option<bool>,
        task: &SessionTask,
    ) -> Option<SessionEvent> {
        let code = code_of(answer, task);
        let program = code.as_deref().map(|code| task.assembly().assemble(code).program);
        // Without a program, keep what the method wrote, so that the user can see why. An empty program is judged then.
        let code = Payload::text(code.as_deref().unwrap_or(answer));

        let mut ahead = self.stored[self.reached..].iter();
        if let Some(skipped) = ahead.position(|stored| *stored == code.digest()) {
            self.reached += skipped + 1;
            return None;
        }
        self.stored.push(code.digest());
        self.reached = self.stored.len();

        let program = Payload::text(&program.unwrap_or_default());
        Some(SessionEvent::RoundEnd {
            round: u32::try_from(self.reached - 1).unwrap_or(u32::MAX),
            program: (program != code).then_some(program),
            code,
            report: Payload::text(report),
            tests_raw: Payload::text(""),
            tests_used: None,
            passed,
            gave_up: None,
        })
    }
}
