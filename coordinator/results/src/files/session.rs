//! Generates a session's files in its problem directory: the history, transcript, final program and rounds.

use std::num::NonZeroU32;
use std::ops::Range;

use bytes::Bytes;
use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary};
use roundhouse_proto::file_marks::{NO_PROGRAM, STOP_REASON};
use roundhouse_proto::{
    FinishReason, Language, MethodEnding, Payload, ProblemSpec, Remark, SessionEvent, SessionSettings,
    Speaker, StopReason, Usage,
};
use roundhouse_text::line::one_line;
use serde::Serialize;
use serde_json::{Map, Value};

use super::blobs::{BlobReader, text};
use super::error::ReportError;
use super::json::{json, push_json_line};
use super::losses::content_or_note;
use super::method_rounds::MethodRounds;
use crate::model::history::{HistoryEntry, SessionHistory};

/// The file name of the session history.
pub const HISTORY_FILE: &str = "session_history.json";
/// The file name of the transcript.
pub const TRANSCRIPT_FILE: &str = "transcript.jsonl";
/// The file name of the problem statement.
pub const STATEMENT_FILE: &str = "problem_statement.txt";
/// The file name of what a crashed or interrupted method printed.
pub const CRASH_LOG_FILE: &str = "crash_log.txt";
/// The file name of the test runs of a crashed method.
pub const CRASH_TESTS_FILE: &str = "crash_tests.txt";

/// The maximum number of lines in a failure reason that is written in place of a program.
const REASON_LINES_MAX: usize = 20;
/// The maximum length, in characters, of each line of that failure reason.
const REASON_LINE_CHARS_MAX: usize = 300;

/// Returns the file name of the final program.
pub fn final_solution_file(language: Language) -> String {
    format!("final_solution.{}", language.extension())
}

/// A file's name and content.
pub type NamedFile = (String, Bytes);

/// Returns all files of a problem's directory except those of its evaluation. The name of a round's file begins with
/// the round's directory.
///
/// # Errors
/// Fails if a blob cannot be read.
pub fn problem_files(
    settings: &SessionSettings,
    spec: &ProblemSpec,
    problem: &ProblemSummary,
    blobs: &dyn BlobReader,
) -> Result<Vec<NamedFile>, ReportError> {
    let statement = content_or_note(&Payload::Blob(spec.statement), &spec.name, "statement", blobs)?;
    let mut files = vec![(STATEMENT_FILE.to_owned(), statement)];

    files.extend(files_of_rounds(settings, spec, problem, 0..u32::MAX, blobs)?);
    if problem.generation.is_some() || problem.outcome != ProblemOutcome::Open {
        files.extend(session_files(settings, spec, problem, blobs)?);
    }
    Ok(files)
}

/// Returns the files of those of a session's rounds whose numbers are `wanted`.
pub(crate) fn files_of_rounds(
    settings: &SessionSettings,
    spec: &ProblemSpec,
    problem: &ProblemSummary,
    wanted: Range<u32>,
    blobs: &dyn BlobReader,
) -> Result<Vec<NamedFile>, ReportError> {
    let method_rounds = MethodRounds::new(settings, spec, problem, blobs);

    let mut files = Vec::new();
    for event in &problem.events {
        if let SessionEvent::RoundEnd {
            round,
            code,
            report,
            tests_raw,
            ..
        } = event
            && wanted.contains(round)
        {
            let report = match &method_rounds {
                Some(rounds) => Payload::text(&rounds.report(*round, report)?),
                None => report.clone(),
            };
            files.extend(round_files(
                settings.language,
                &spec.name,
                *round,
                code,
                &report,
                tests_raw,
                blobs,
            )?);
        }
    }
    Ok(files)
}

/// Returns the files of a finished session: the history, transcript and final program.
///
/// # Errors
/// Fails if a blob cannot be read.
pub fn session_files(
    settings: &SessionSettings,
    spec: &ProblemSpec,
    problem: &ProblemSummary,
    blobs: &dyn BlobReader,
) -> Result<Vec<NamedFile>, ReportError> {
    let name = &spec.name;
    let history = json(HISTORY_FILE, &history(settings, spec, problem, blobs)?)?;
    let program = final_solution(settings.language, name, problem, blobs)?;

    let mut files = vec![(HISTORY_FILE.to_owned(), history)];
    files.extend(log_files(settings, name, &problem.events, blobs)?);
    files.push((final_solution_file(settings.language), program));
    Ok(files)
}

/// Returns the files that say what a session has done so far: its transcript, and the log of an external method that
/// has crashed or was interrupted. Once that method has finished, empty files replace its log and its test runs.
pub(crate) fn log_files(
    settings: &SessionSettings,
    name: &str,
    events: &[SessionEvent],
    blobs: &dyn BlobReader,
) -> Result<Vec<NamedFile>, ReportError> {
    let transcript = transcript(settings, name, events, blobs)?;
    let mut files = vec![(TRANSCRIPT_FILE.to_owned(), transcript)];

    let has_log =
        |event: &SessionEvent| matches!(event, SessionEvent::MethodEnded(ending) if ending.log().is_some());
    if !events.iter().any(has_log) {
        return Ok(files);
    }

    let content = |payload: Option<&Payload>, what| match payload {
        Some(payload) => content_or_note(payload, name, what, blobs),
        None => Ok(Bytes::new()),
    };
    let ending = MethodEnding::last_in(events);
    let log = ending.and_then(MethodEnding::log);
    let tests = ending.and_then(|ending| Some(&ending.crash.as_ref()?.tests));

    files.push((CRASH_LOG_FILE.to_owned(), content(log, "log")?));
    files.push((CRASH_TESTS_FILE.to_owned(), content(tests, "test runs")?));
    Ok(files)
}

/// Returns the files of a round. Their names begin with the round's directory, `round_K`.
///
/// # Errors
/// Fails if a blob cannot be read.
pub fn round_files(
    language: Language,
    name: &str,
    round: u32,
    code: &Payload,
    report: &Payload,
    tests_raw: &Payload,
    blobs: &dyn BlobReader,
) -> Result<Vec<NamedFile>, ReportError> {
    let file = |file: &str, payload, what| {
        content_or_note(payload, name, what, blobs).map(|bytes| (format!("round_{round}/{file}"), bytes))
    };

    let code_file = format!("code_iteration.{}", language.extension());
    Ok(vec![
        file(&code_file, code, "code of a round")?,
        file("report_iteration.txt", report, "report of a round")?,
        file("tests_raw.txt", tests_raw, "tests of a round")?,
    ])
}

pub(crate) fn history(
    settings: &SessionSettings,
    spec: &ProblemSpec,
    problem: &ProblemSummary,
    blobs: &dyn BlobReader,
) -> Result<SessionHistory, ReportError> {
    let read =
        |payload: &Payload, what| content_or_note(payload, &spec.name, what, blobs).map(|bytes| text(&bytes));
    let method_rounds = MethodRounds::new(settings, spec, problem, blobs);

    let mut plan = String::new();
    let mut rounds = Vec::new();
    for event in &problem.events {
        match event {
            // If the analyst responded more than once, keep the last response.
            SessionEvent::Said {
                speaker: Speaker::Analyst,
                exchange: None,
                reply,
                ..
            } => plan = read(reply, "plan")?,
            SessionEvent::RoundEnd {
                round,
                code,
                report,
                tests_raw,
                tests_used,
                ..
            } => {
                let code = read(code, "code of a round")?;
                let tests = read(tests_raw, "tests of a round")?;

                let method_report = match &method_rounds {
                    Some(rounds) => rounds.test_results(*round)?,
                    None => None,
                };

                let entry = if let Some(report) = method_report {
                    HistoryEntry::Tested {
                        code,
                        report,
                        tests,
                        test_report: String::new(),
                    }
                } else if tests_used.is_none() && tests.is_empty() {
                    HistoryEntry::Untested { code }
                } else {
                    let report = read(report, "report of a round")?;
                    let test_report = match tests_used {
                        Some(cases) => read(cases, "cases of a round")?,
                        None => String::new(),
                    };
                    HistoryEntry::Tested {
                        code,
                        report,
                        tests,
                        test_report,
                    }
                };
                rounds.push((format!("Round_{round}"), entry));
            }
            SessionEvent::Said { .. }
            | SessionEvent::CallsInFlight { .. }
            | SessionEvent::FilesRead { .. }
            | SessionEvent::MethodEnded(_)
            | SessionEvent::TestRequest { .. }
            | SessionEvent::Finished(_) => {}
        }
    }

    let mut entries = vec![("plan".to_owned(), HistoryEntry::Plan(plan))];
    entries.append(&mut rounds);
    Ok(SessionHistory(entries))
}

#[derive(Serialize)]
struct TranscriptLine<'a> {
    speaker: &'a str,
    round: u32,
    /// For a call of an external method, whose `round` counts its calls, the round that has this call.
    #[serde(skip_serializing_if = "Option::is_none")]
    method_round: Option<u32>,
    ask: u32,
    /// The model that responded. Present only if the analyst, coder and tester do not all use the same model.
    #[serde(skip_serializing_if = "Option::is_none")]
    model: Option<&'a str>,
    /// The API and the parameters that were sent, if they are known.
    #[serde(skip_serializing_if = "Option::is_none")]
    parameters: Option<Map<String, Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    system: Option<String>,
    prompt: String,
    reply: String,
    reasoning: Option<String>,
    finish: FinishReason,
    usage: Option<Usage>,
    duration_ms: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    remarks: Vec<String>,
    #[serde(skip_serializing_if = "<[Remark]>::is_empty")]
    typed_remarks: &'a [Remark],
    #[serde(skip_serializing_if = "Option::is_none")]
    unaccounted: Option<NonZeroU32>,
    /// For a call of an external method, the complete request and any tool calls in the reply.
    #[serde(flatten)]
    exchange: Option<Map<String, Value>>,
}

/// Returns one JSON line per model response, in session order. The attempt number is omitted, so that a resumed session
/// has the same transcript as an uninterrupted one.
fn transcript(
    settings: &SessionSettings,
    name: &str,
    events: &[SessionEvent],
    blobs: &dyn BlobReader,
) -> Result<Bytes, ReportError> {
    let has_models = !settings.model_for.is_empty();
    let read =
        |payload: &Payload, what| content_or_note(payload, name, what, blobs).map(|bytes| text(&bytes));

    let mut lines = Vec::new();
    for (current_round, event) in SessionEvent::with_rounds(events) {
        if let SessionEvent::Said {
            speaker,
            round,
            ask,
            prompt,
            reply,
            reasoning,
            finish,
            usage,
            duration_ms,
            remarks,
            unaccounted,
            // Reusing a response does not change the session. It only affects the cost, which the ledger records.
            reused: _,
            paid_by: _,
            estimated_tokens: _,
            // The ledger has this too, so that a transcript is the same at every replica.
            answered_by: _,
            parameters,
            system,
            exchange,
            role,
        } = event
        {
            let reasoning = reasoning.as_ref().map(|payload| read(payload, "reasoning"));
            let system = system.as_ref().map(|payload| read(payload, "system message"));
            let exchange = exchange.map(|blob| read(&Payload::Blob(blob), "request"));

            let line = TranscriptLine {
                speaker: role.as_deref().unwrap_or(speaker.as_ref()),
                round: *round,
                method_round: exchange.is_some().then_some(current_round),
                ask: *ask,
                model: has_models.then(|| settings.model_of(*speaker)),
                parameters: serde_json::from_str(parameters).ok(),
                system: system.transpose()?,
                prompt: read(prompt, "prompt")?,
                reply: read(reply, "reply")?,
                reasoning: reasoning.transpose()?,
                finish: *finish,
                usage: *usage,
                duration_ms: *duration_ms,
                remarks: Remark::texts(remarks),
                typed_remarks: remarks,
                unaccounted: NonZeroU32::new(*unaccounted),
                exchange: exchange
                    .transpose()?
                    .and_then(|json| serde_json::from_str(&json).ok()),
            };
            push_json_line(&mut lines, TRANSCRIPT_FILE, &line)?;
        }
    }

    Ok(lines.into())
}

/// Returns the round of a line of the transcript. Releases up to 0.8 did not write it for an external method.
pub fn round_in_transcript(line: &Value) -> Option<usize> {
    let is_external = !line["request"].is_null();
    let key = if is_external { "method_round" } else { "round" };
    usize::try_from(line[key].as_u64()?).ok()
}

/// Returns the final program or, if there is none, comments that explain why.
pub(crate) fn final_solution(
    language: Language,
    name: &str,
    problem: &ProblemSummary,
    blobs: &dyn BlobReader,
) -> Result<Bytes, ReportError> {
    let generation = problem.generation.as_ref();
    if let Some(program) = generation.and_then(|generation| generation.program.as_ref()) {
        return content_or_note(program, name, "final program", blobs);
    }

    let stopped = |reason: StopReason| {
        let notes = generation.map(|generation| Remark::texts(&generation.notes).join("\n"));
        let details = match notes {
            Some(notes) if !notes.is_empty() => format!("notes:\n{notes}"),
            _ => String::new(),
        };
        (format!("{STOP_REASON}{reason}"), details)
    };
    let (heading, reason) = match (&problem.outcome, generation) {
        (ProblemOutcome::Error(failure), _) => ("infrastructure error:".to_owned(), failure.message.clone()),
        (ProblemOutcome::NoProgram(stop_reason), _) => stopped(*stop_reason),
        (ProblemOutcome::Open | ProblemOutcome::Judged { .. }, Some(generation)) => {
            stopped(generation.stop_reason)
        }
        (ProblemOutcome::Open | ProblemOutcome::Judged { .. }, None) => {
            ("generation has not finished".to_owned(), String::new())
        }
    };

    Ok(failed_program(language, &heading, &reason).into())
}

/// Builds a placeholder program that consists only of comments. `reason` may be untrusted, so each of its lines is
/// confined to a comment. No part of `reason` goes on the first two lines, where Python looks for an encoding
/// declaration.
fn failed_program(language: Language, heading: &str, reason: &str) -> String {
    let mark = &language.definition().comment;
    let mut program = format!("{mark} {NO_PROGRAM}\n{mark} {heading}\n");
    for line in reason.lines().take(REASON_LINES_MAX) {
        let line = one_line(line, REASON_LINE_CHARS_MAX);
        program.push_str(format!("{mark} {line}").trim_end());
        program.push('\n');
    }
    program
}
