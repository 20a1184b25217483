//! Runs sessions on the bundled problems against the scripted model server. The token usage that the sessions report
//! must match the server's own totals, even when requests fail along the way.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use roundhouse_proto::{
    CaseResult, Clip, EvaluationReport, Isolation, SessionEvent, SessionSettings, StopReason, TestSet, Usage,
    Verdict,
};
use roundhouse_tests::model_server::sessions::{Sessions, answering_sessions};
use roundhouse_tests::model_server::{ModelServer, Reply, Request, ScriptedResponse};
use roundhouse_worker::generate::prompts::PromptTemplates;
use roundhouse_worker::generate::{GenerationSession, RoundTests, SessionPort, SessionTask, run_session};
use roundhouse_worker::llm::SessionInterruption;
use roundhouse_worker::llm::endpoint::Endpoint;
use roundhouse_worker::llm::headers::CustomHeaders;
use roundhouse_worker::llm::models::ModelClients;
use roundhouse_worker::llm::remote::{CallOptions, DeliveryMode};
use roundhouse_worker::llm::retry::RetryLimits;

/// An in-memory stand-in for the coordinator. It reports every case as failed, unless the program is the data set's
/// reference solution.
struct MemoryPort {
    right: Option<String>,
    events: Vec<SessionEvent>,
}

impl SessionPort for MemoryPort {
    type Error = SessionInterruption;

    async fn store(&mut self, event: SessionEvent, _: Vec<Bytes>) -> Result<(), SessionInterruption> {
        self.events.push(event);
        Ok(())
    }

    async fn tests(&mut self, tests: &RoundTests) -> Result<EvaluationReport, SessionInterruption> {
        let is_right = self.right.as_ref() == Some(&tests.program);
        let verdict = if is_right {
            Verdict::Accepted
        } else {
            Verdict::WrongAnswer
        };
        let result = |case| CaseResult {
            case,
            verdict,
            not_run: false,
            cpu_ms: 1,
            wall_ms: 1,
            memory_bytes: 1,
            exit_code: Some(0),
            signal: None,
            stdout: Clip::default(),
            stderr_tail: String::new(),
            assessment: None,
            call: None,
            uncopied: None,
            is_unofficial: false,
        };
        let n = u32::try_from(tests.cases.cases.len()).unwrap();
        Ok(EvaluationReport {
            audit: roundhouse_proto::Audit::default(),
            reused: false,
            cases: (0..n).map(result).collect(),
            missing_layers: Vec::new(),
            unsupported: Vec::new(),
            points: None,
            isolation: Isolation::None,
            interpreter: String::new(),
            busy_ms: 1,
        })
    }
}

/// Returns the statement and correct program of every bundled problem.
fn problems() -> Vec<(String, Option<String>)> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../proto/dataset/bundled/problems.jsonl");
    let text = std::fs::read_to_string(file).unwrap();
    let rows = text.lines().map(|line| {
        let row: serde_json::Value = serde_json::from_str(line).unwrap();
        let right = row["solutions"]["solution"][0].as_str().map(str::to_owned);
        (row["description"].as_str().unwrap().to_owned(), right)
    });
    rows.collect()
}

fn task(statement: &str) -> SessionTask {
    SessionTask {
        has_driver: false,
        has_statement_rule: false,
        parts: None,
        task_type: roundhouse_proto::TaskType::Stdio,
        statement: statement.to_owned(),
        time_limit_ms: Some(2_000),
        memory_limit_bytes: None,
        public_cases: TestSet::default(),
        settings: SessionSettings {
            max_rounds: 3,
            patch: false,
            ..SessionSettings::for_model("m")
        },
        completion: None,
    }
}

/// Runs all sessions. Returns their stop reasons, their total reported usage, and the number of tries that may have
/// been charged.
async fn run_sessions(server: &ModelServer) -> (Vec<StopReason>, Usage, u32) {
    let endpoint = Endpoint {
        name: "test".parse().unwrap(),
        url: server.url().parse().unwrap(),
        key: None,
        headers: CustomHeaders::default(),
        sending: Default::default(),
        api: roundhouse_proto::ApiFormat::Chat,
    };
    let retries = RetryLimits {
        wait_first: Duration::from_millis(1),
        wait_max: Duration::from_millis(4),
        ..RetryLimits::DEFAULT
    };
    let options = CallOptions {
        retries,
        ..CallOptions::new(DeliveryMode::Stream)
    };
    let models = ModelClients::new(vec![endpoint], options).unwrap();
    let model = models.get("test").unwrap();
    let prompts = Arc::new(PromptTemplates::new(&BTreeMap::new()).unwrap());
    let (mut reasons, mut sum, mut in_doubt) = (Vec::new(), Usage::default(), 0);
    for (statement, right) in problems() {
        let session = GenerationSession::begin(task(&statement), Arc::clone(&prompts)).unwrap();
        let events = Vec::new();
        let mut port = MemoryPort { right, events };
        run_session(session, &**model, &mut port).await.unwrap();
        for event in port.events {
            match event {
                SessionEvent::Said {
                    usage, unaccounted, ..
                } => {
                    let usage = usage.unwrap();
                    sum.input += usage.input;
                    sum.cached_input += usage.cached_input;
                    sum.output += usage.output;
                    sum.reasoning += usage.reasoning;
                    in_doubt += unaccounted;
                }
                SessionEvent::Finished(outcome) => reasons.push(outcome.stop_reason),
                SessionEvent::CallsInFlight { .. }
                | SessionEvent::FilesRead { .. }
                | SessionEvent::MethodEnded(_)
                | SessionEvent::TestRequest { .. }
                | SessionEvent::RoundEnd { .. } => {}
            }
        }
    }
    (reasons, sum, in_doubt)
}

fn served(server: &ModelServer) -> Usage {
    let tokens = server.served();
    Usage {
        input: tokens.input,
        cached_input: tokens.cached,
        output: tokens.output,
        reasoning: tokens.reasoning,
        ..Usage::NONE
    }
}

/// Aborts or refuses two out of every three requests, in varying ways, and responds normally to the third.
fn flaky_answer(sessions: &Sessions, request: &Request) -> ScriptedResponse {
    let reply = Reply::text("this answer never ends as it should");
    match request.number % 6 {
        0 => ScriptedResponse::BreakAfter { reply, bytes: 700 },
        1 => ScriptedResponse::refusal(429, "rate_limit_exceeded", "slow down"),
        3 => ScriptedResponse::NoDone(reply),
        4 => ScriptedResponse::refusal(503, "", "not now"),
        _ => sessions.answer(request),
    }
}

#[tokio::test]
async fn reported_usage_matches_the_servers_totals() {
    let server = ModelServer::start(answering_sessions());
    let (reasons, reported, in_doubt) = run_sessions(&server).await;
    let n = problems().len();
    assert_eq!((reasons.len(), in_doubt), (n, 0));
    // Every problem is solved in the second round, except for the one that has no reference solution.
    let passed = reasons
        .iter()
        .filter(|reason| **reason == StopReason::Passed)
        .count();
    assert_eq!(passed, n - 1, "{reasons:?}");
    assert!(reported.cached_input > 0 && reported.reasoning > 0);
    assert_eq!(reported, served(&server));
}

#[tokio::test]
async fn transient_errors_leave_results_unchanged() {
    let smooth = ModelServer::start(answering_sessions());
    let (reasons, reported, _) = run_sessions(&smooth).await;
    let sessions = Sessions::bundled();
    let rough = ModelServer::start(move |request| flaky_answer(&sessions, request));
    let (rough_reasons, rough_reported, in_doubt) = run_sessions(&rough).await;
    assert_eq!((rough_reasons, rough_reported), (reasons, reported));
    assert_eq!(rough_reported, served(&rough));
    assert_eq!(u64::from(in_doubt), rough.broken().answers);
    assert_eq!(rough.calls_n(), 3 * smooth.calls_n());
}
