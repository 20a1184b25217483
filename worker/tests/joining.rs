//! Tests of the real worker binary against a mock coordinator and a mock model server that counts requests.

mod coordinator;
mod restarts;

use std::process::Stdio;

use roundhouse_proto::link::{CoordMsg, EndpointOffer, WorkerMsg};
use roundhouse_proto::{GenerationOutcome, KeyRefusal, KeyRefusalCause, Role, SessionEvent, Speaker};
use roundhouse_tests::model_server::{ModelServer, Reply, ScriptedResponse};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};

use coordinator::{Coordinator, MockConnection, PATIENCE, lease, session};

/// A worker process with captured stderr.
struct Worker {
    child: Child,
    /// The directory that the worker uses for its state, unless its arguments specify another one.
    _state: TempDir,
    /// The stderr output read so far.
    stderr: String,
}

/// A worker's exit status and stderr.
type WorkerExit = (Option<i32>, String);

impl Worker {
    fn start(coordinator: &Coordinator, args: &[&str], environment: &[(&str, &str)]) -> Self {
        Self::start_reading(Stdio::null(), coordinator, args, environment)
    }

    /// Starts a worker with this stdin.
    fn start_reading(
        stdin: Stdio,
        coordinator: &Coordinator,
        args: &[&str],
        environment: &[(&str, &str)],
    ) -> Self {
        Self::start_with((stdin, Stdio::piped()), coordinator, args, environment)
    }

    /// Starts a worker with this stdin and stderr.
    fn start_with(
        (stdin, stderr): (Stdio, Stdio),
        coordinator: &Coordinator,
        args: &[&str],
        environment: &[(&str, &str)],
    ) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_worker"));
        for (name, _) in std::env::vars_os() {
            let text = name.to_string_lossy().to_ascii_uppercase();
            let is_foreign = ["ROUNDHOUSE_", "OPENAI_", "DEEPSEEK_", "ANTHROPIC_"]
                .iter()
                .any(|prefix| text.starts_with(prefix));
            if is_foreign || text.ends_with("_PROXY") {
                command.env_remove(name);
            }
        }
        let state = tempfile::tempdir().unwrap();
        let child = command
            .env("XDG_STATE_HOME", state.path())
            .args(["join", "--name", "w", "--coordinator", &coordinator.url])
            .args(args)
            .envs(environment.iter().copied())
            .stdin(stdin)
            .stdout(Stdio::null())
            .stderr(stderr)
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        Self {
            child,
            _state: state,
            stderr: String::new(),
        }
    }

    fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.child.id().unwrap()).unwrap();
        kill_process(Pid::from_raw(pid).unwrap(), signal).unwrap();
    }

    /// Waits until the worker's stderr contains `word`.
    async fn wait_for_stderr(&mut self, word: &str) {
        let pipe = self.child.stderr.as_mut().unwrap();
        let reading = async {
            while !self.stderr.contains(word) {
                self.stderr.push(char::from(pipe.read_u8().await.unwrap()));
            }
        };
        tokio::time::timeout(PATIENCE, reading)
            .await
            .expect("the worker prints the expected text");
    }

    /// Waits for the worker's exit status without reading its stderr.
    async fn status(mut self) -> Option<i32> {
        let status = tokio::time::timeout(PATIENCE, self.child.wait()).await;
        status.expect("the worker exits").unwrap().code()
    }

    async fn end(mut self) -> WorkerExit {
        let mut pipe = self.child.stderr.take().unwrap();
        let ending = async {
            pipe.read_to_string(&mut self.stderr).await.unwrap();
            self.child.wait().await.unwrap()
        };
        let status = tokio::time::timeout(PATIENCE, ending).await;
        (status.expect("the worker exits").code(), self.stderr)
    }
}

fn joined(coordinator: &Coordinator, slots: &str) -> String {
    format!("joined {} as w ({slots})", coordinator.url)
}

fn lines(text: &str) -> Vec<&str> {
    text.lines().collect()
}

/// A response that contains one program. It serves as the answer for both the analyst and the coder.
fn program() -> ScriptedResponse {
    ScriptedResponse::Reply(Reply::text("```python\nprint(1)\n```"))
}

async fn wait_for_calls(server: &ModelServer, n: usize) {
    let waiting = async {
        while server.calls_n() < n {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, waiting)
        .await
        .expect("the model is called");
}

/// Acknowledges session events until another kind of message arrives. Returns the events and that message.
async fn acknowledge_events(side: &mut MockConnection) -> (Vec<SessionEvent>, Option<WorkerMsg>) {
    let mut events = Vec::new();
    loop {
        match side.receive().await {
            Some(WorkerMsg::Session {
                lease, seq, event, ..
            }) => {
                events.push(event);
                side.send(CoordMsg::Ack { lease, seq }).await;
            }
            other => return (events, other),
        }
    }
}

fn credit(n: u32) -> Option<WorkerMsg> {
    let role = Role::Gen;
    Some(WorkerMsg::Credit { role, n })
}

#[tokio::test]
async fn session_calls_endpoint_with_key_from_file() {
    let server = ModelServer::in_sequence([program()]);
    let mut coordinator = Coordinator::start().await;
    let dir = tempfile::tempdir().unwrap();
    let key = dir.path().join("key");
    std::fs::write(&key, "sk-secret\n").unwrap();
    std::fs::set_permissions(&key, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    let endpoint = format!("far={}", server.url());
    let worker = Worker::start(
        &coordinator,
        &[
            "--role",
            "gen",
            "--slots",
            "2",
            "--endpoint",
            &endpoint,
            "--api-key-file",
            key.to_str().unwrap(),
        ],
        &[],
    );
    let mut side = coordinator.next_link().await;
    let hello = side.welcome().await;
    let offer = EndpointOffer {
        name: "far".to_owned(),
        unusable: None,
        server: hello.endpoints[0].server,
        command: hello.endpoints[0].lasting_id(),
        checkpoint: None,
        has_key: true,
    };
    assert_eq!(hello.endpoints, [offer]);
    assert!(!format!("{hello:?}").contains("sk-secret"));
    assert_eq!(side.receive().await, credit(2));
    side.send(CoordMsg::Jobs(vec![coordinator.grant(session(1, Some("far")))]))
        .await;
    let (events, next) = acknowledge_events(&mut side).await;
    assert_eq!(next, credit(1));
    let replies: Vec<(Speaker, u64)> = events
        .iter()
        .filter_map(|event| match event {
            SessionEvent::Said { speaker, usage, .. } => Some((*speaker, usage.unwrap().output)),
            _ => None,
        })
        .collect();
    let output = 1 + program_bytes() / 4;
    assert_eq!(replies, [(Speaker::Analyst, output), (Speaker::Coder, output)]);
    let Some(SessionEvent::Finished(GenerationOutcome { program, .. })) = events.last() else {
        panic!("the session should end: {events:?}");
    };
    assert!(program.is_some());
    assert_eq!(server.served().output, 2 * output);
    assert!(
        server
            .requests()
            .iter()
            .all(|request| request.key() == Some("sk-secret") && request.model() == "m")
    );

    // The worker holds no jobs, so it exits immediately.
    worker.signal(Signal::TERM);
    assert!(side.receives_goodbye().await);
    drop(side);
    let (code, stderr) = worker.end().await;
    assert_eq!(
        (code, lines(&stderr)),
        (Some(0), vec![joined(&coordinator, "gen 2").as_str()])
    );
}

fn program_bytes() -> u64 {
    "```python\nprint(1)\n```".len() as u64
}

#[tokio::test]
async fn endpoint_is_disabled_before_job_is_returned() {
    let refusal = ScriptedResponse::refusal(401, "invalid_api_key", "no such key: sk-secret");
    let server = ModelServer::in_sequence([program(), refusal]);
    let mut coordinator = Coordinator::start().await;
    let base = server.url();
    let environment = [
        ("OPENAI_API_KEY", "sk-secret"),
        ("OPENAI_BASE_URL", base.as_str()),
    ];
    let worker = Worker::start(&coordinator, &["--role", "gen", "--slots", "1"], &environment);
    let mut side = coordinator.next_link().await;
    side.welcome().await;
    assert_eq!(side.receive().await, credit(1));
    side.send(CoordMsg::Jobs(vec![
        coordinator.grant(session(1, Some("openai"))),
    ]))
    .await;

    let (events, next) = acknowledge_events(&mut side).await;
    // The earlier reply is stored, and another worker resumes from there.
    assert!(
        matches!(
            events[..],
            [SessionEvent::Said {
                speaker: Speaker::Analyst,
                ..
            }]
        ),
        "{events:?}"
    );
    let refusal = KeyRefusal::new(KeyRefusalCause::Key, "401 Unauthorized: no such key: ***");
    assert_eq!(
        next,
        Some(WorkerMsg::EndpointUnusable {
            endpoint: "openai".to_owned(),
            refusal: refusal.clone()
        })
    );
    let nack = |seq, reason: &str| {
        Some(WorkerMsg::Nack {
            lease: lease(seq),
            reason: reason.to_owned(),
            unaccounted: 0,
            is_outage: false,
            edited_file: None,
            small_context: None,
            needed_api: None,
        })
    };
    assert_eq!(side.receive().await, nack(1, &refusal.reason));
    assert_eq!(side.receive().await, credit(1));

    // The worker returns any further jobs without making a call.
    side.send(CoordMsg::Jobs(vec![
        coordinator.grant(session(2, Some("openai"))),
    ]))
    .await;
    assert_eq!(side.receive().await, nack(2, &refusal.reason));
    assert_eq!(side.receive().await, credit(1));
    side.send(CoordMsg::Jobs(vec![
        coordinator.grant(session(3, Some("elsewhere"))),
    ]))
    .await;
    assert_eq!(
        side.receive().await,
        nack(3, "this worker has no endpoint called `elsewhere`")
    );
    assert_eq!(server.calls_n(), 2);
    drop(side);

    let mut side = coordinator.next_link().await;
    let hello = side.welcome().await;
    let offer = EndpointOffer {
        name: "openai".to_owned(),
        unusable: Some(refusal),
        server: hello.endpoints[0].server,
        command: hello.endpoints[0].lasting_id(),
        checkpoint: None,
        has_key: true,
    };
    assert_eq!(hello.endpoints, [offer]);
    assert_eq!(side.receive().await, credit(1));
    worker.signal(Signal::INT);
    assert!(side.receives_goodbye().await);
    drop(side);
    let (code, stderr) = worker.end().await;
    let url = &coordinator.url;
    assert_eq!(
        (code, lines(&stderr)),
        (
            Some(0),
            vec![
                joined(&coordinator, "gen 1").as_str(),
                "warning: endpoint `openai` refuses the key and is not used any more: 401 Unauthorized: no \
                 such key: ***",
                &format!("lost the connection to the coordinator at {url}; jobs keep running, reconnecting"),
                &format!("joined {url} again as w (gen 1)"),
            ]
        )
    );
}

#[tokio::test]
async fn interrupted_worker_finishes_call_and_returns_jobs() {
    let (gate_in, gate) = std::sync::mpsc::sync_channel::<()>(0);
    let gate = std::sync::Mutex::new(gate);
    let server = ModelServer::start(move |_| {
        // Block until the test releases the response.
        let _ = gate.lock().unwrap().recv();
        program()
    });
    let mut coordinator = Coordinator::start().await;
    let base = server.url();
    let environment = [("OPENAI_BASE_URL", base.as_str())];
    let mut worker = Worker::start(&coordinator, &["--role", "gen", "--slots", "4"], &environment);
    let mut side = coordinator.next_link().await;
    side.welcome().await;
    assert_eq!(side.receive().await, credit(4));
    side.send(CoordMsg::Jobs(vec![
        coordinator.grant(session(1, Some("openai"))),
    ]))
    .await;
    wait_for_calls(&server, 1).await;
    worker.signal(Signal::INT);
    worker.wait_for_stderr("finishing").await;
    assert_eq!(side.expect_leaving().await, [lease(1)]);
    side.send(CoordMsg::Jobs(vec![
        coordinator.grant(session(2, Some("openai"))),
    ]))
    .await;
    let nack = WorkerMsg::Nack {
        lease: lease(2),
        reason: "the worker leaves and takes nothing new".to_owned(),
        unaccounted: 0,
        is_outage: false,
        edited_file: None,
        small_context: None,
        needed_api: None,
    };
    assert_eq!(side.receive().await, Some(nack));
    drop(gate_in);
    let (events, next) = acknowledge_events(&mut side).await;
    // The response is stored, and the rest of the session is left to another worker.
    assert!(matches!(events[..], [SessionEvent::Said { .. }]), "{events:?}");
    let returned = WorkerMsg::Nack {
        lease: lease(1),
        reason: "its worker stops".to_owned(),
        unaccounted: 0,
        is_outage: false,
        edited_file: None,
        small_context: None,
        needed_api: None,
    };
    assert_eq!(next, Some(returned));
    assert!(side.receives_goodbye().await);
    drop(side);
    let (code, stderr) = worker.end().await;
    assert_eq!(
        (code, lines(&stderr)),
        (
            Some(0),
            vec![
                joined(&coordinator, "gen 4").as_str(),
                "finishing 1 job for at most 3600 s; press Ctrl-C again to return them to the coordinator",
            ]
        )
    );
}

#[tokio::test]
async fn stopping_worker_starts_no_new_try() {
    let (gate_in, gate) = std::sync::mpsc::sync_channel::<()>(0);
    let gate = std::sync::Mutex::new(gate);
    let server = ModelServer::start(move |_| {
        // Block until the test releases the response.
        let _ = gate.lock().unwrap().recv();
        ScriptedResponse::Status {
            code: 429,
            headers: vec![("retry-after".to_owned(), "100".to_owned())],
            body: "slow down".to_owned(),
        }
    });
    let mut coordinator = Coordinator::start().await;
    let base = server.url();
    let environment = [("OPENAI_BASE_URL", base.as_str())];
    let mut worker = Worker::start(&coordinator, &["--role", "gen", "--slots", "1"], &environment);
    let mut side = coordinator.next_link().await;
    side.welcome().await;
    assert_eq!(side.receive().await, credit(1));
    let grant = coordinator.grant(session(1, Some("openai")));
    side.send(CoordMsg::Jobs(vec![grant])).await;
    wait_for_calls(&server, 1).await;

    worker.signal(Signal::TERM);
    worker.wait_for_stderr("finishing").await;
    assert_eq!(side.expect_leaving().await, [lease(1)]);
    drop(gate_in);

    let returned = side.receive().await;
    assert!(matches!(returned, Some(WorkerMsg::Nack { .. })), "{returned:?}");
    assert!(side.receives_goodbye().await);
    drop(side);
    let (code, stderr) = worker.end().await;
    assert_eq!((code, server.calls_n()), (Some(0), 1), "{stderr}");
}

#[tokio::test]
async fn second_signal_returns_jobs_immediately() {
    let server = ModelServer::in_sequence([ScriptedResponse::Hang]);
    let mut coordinator = Coordinator::start().await;
    let base = server.url();
    let environment = [("OPENAI_BASE_URL", base.as_str())];
    let mut worker = Worker::start(&coordinator, &["--role", "gen", "--slots", "2"], &environment);
    let mut side = coordinator.next_link().await;
    side.welcome().await;
    assert_eq!(side.receive().await, credit(2));
    let grants = [1, 2].map(|seq| coordinator.grant(session(seq, Some("openai"))));
    side.send(CoordMsg::Jobs(grants.to_vec())).await;
    wait_for_calls(&server, 2).await;
    worker.signal(Signal::INT);
    // Wait until the first signal is handled, because simultaneous signals would be coalesced.
    worker.wait_for_stderr("finishing").await;
    assert_eq!(side.expect_leaving().await, [lease(1), lease(2)]);
    worker.signal(Signal::TERM);
    assert!(side.receives_goodbye().await);
    drop(side);
    let (code, stderr) = worker.end().await;
    assert_eq!(
        (code, lines(&stderr)),
        (
            Some(0),
            vec![
                joined(&coordinator, "gen 2").as_str(),
                "finishing 2 jobs for at most 3600 s; press Ctrl-C again to return them to the coordinator",
                "returning 2 jobs to the coordinator",
            ]
        )
    );
}

#[tokio::test]
async fn hint_about_missing_endpoint_is_printed_once() {
    let mut coordinator = Coordinator::start().await;
    let worker = Worker::start(&coordinator, &["--role", "gen", "--slots", "1"], &[]);
    let mut side = coordinator.next_link().await;
    assert_eq!(side.welcome().await.endpoints, []);
    worker.signal(Signal::INT);
    while side
        .receive()
        .await
        .is_some_and(|msg| !matches!(msg, WorkerMsg::Goodbye { .. }))
    {}
    drop(side);
    let (code, stderr) = worker.end().await;
    assert_eq!(
        (code, lines(&stderr)),
        (
            Some(0),
            vec![
                "note: no endpoint and no API key; this worker can only run offline models",
                "hint: set `OPENAI_API_KEY`, `DEEPSEEK_API_KEY` or `ANTHROPIC_API_KEY`, or `OPENAI_BASE_URL` for your own server, \
                 or use `--endpoint NAME=URL` and `--api-key-file FILE`",
                joined(&coordinator, "gen 1").as_str(),
            ]
        )
    );
}

#[tokio::test]
async fn worker_that_an_older_coordinator_refuses_names_the_upgrade_and_exits() {
    let mut coordinator = Coordinator::start().await;
    let worker = Worker::start(&coordinator, &["--role", "gen"], &[("OPENAI_API_KEY", "sk-1")]);
    let mut side = coordinator.next_link().await;
    assert!(matches!(side.receive().await, Some(WorkerMsg::Hello(_))));
    side.send(CoordMsg::Reject {
        reason: "use the same release of both".to_owned(),
    })
    .await;
    let (code, stderr) = worker.end().await;
    assert_eq!(
        (code, stderr),
        (
            Some(1),
            format!(
                "error: use the same release of both\nhint: {}\n",
                roundhouse_proto::protocol::COORDINATOR_UPGRADE
            )
        )
    );
}

#[tokio::test]
async fn invalid_flags_and_keys_fail_early() {
    let coordinator = Coordinator::start().await;
    for (args, environment, expected) in [
        (
            &["--role", "eval", "--endpoint", "a=http://h/v1"][..],
            &[][..],
            "error: `--endpoint` is only for generation workers\n\
             hint: add `--role gen`, or leave out the flag; evaluation workers need no API key\n",
        ),
        (
            &["--role", "gen", "--api-key-file", "/nowhere/key"],
            &[],
            "error: read the key from `/nowhere/key`: No such file or directory (os error 2)\n",
        ),
        (
            &["--role", "gen"],
            &[("DEEPSEEK_API_KEY", "sk one")],
            "error: `DEEPSEEK_API_KEY` contains a space, a line break or another character that is not \
             allowed in a key; expected only the key, on one line\n",
        ),
    ] {
        let ended = Worker::start(&coordinator, args, environment).end().await;
        assert_eq!(ended, (Some(1), expected.to_owned()));
    }
}

#[tokio::test]
async fn child_worker_ignores_sigint_and_exits_with_parent() {
    let mut coordinator = Coordinator::start().await;
    let args = ["--role", "gen", "--slots", "1", "--with-parent"];
    let mut worker = Worker::start_reading(Stdio::piped(), &coordinator, &args, &[]);
    let mut side = coordinator.next_link().await;
    side.welcome().await;
    assert_eq!(side.receive().await, credit(1));
    worker.signal(Signal::INT);
    side.send(CoordMsg::Jobs(vec![
        coordinator.grant(session(1, Some("nowhere"))),
    ]))
    .await;
    let nack = WorkerMsg::Nack {
        lease: lease(1),
        reason: "this worker has no endpoint called `nowhere`".to_owned(),
        unaccounted: 0,
        is_outage: false,
        edited_file: None,
        small_context: None,
        needed_api: None,
    };
    assert_eq!(side.receive().await, Some(nack));
    assert_eq!(side.receive().await, credit(1));
    drop(worker.child.stdin.take());
    assert!(side.receives_goodbye().await);
    drop(side);
    assert_eq!(worker.end().await, (Some(0), String::new()));
}

/// When a run's child worker is terminated, the worker's jobs are returned and do not count as failed attempts.
#[tokio::test]
async fn child_worker_sends_goodbye_on_sigterm() {
    let mut coordinator = Coordinator::start().await;
    let args = ["--role", "gen", "--slots", "1", "--with-parent"];
    let worker = Worker::start_reading(Stdio::piped(), &coordinator, &args, &[]);
    let mut side = coordinator.next_link().await;
    side.welcome().await;
    assert_eq!(side.receive().await, credit(1));
    worker.signal(Signal::TERM);
    assert!(side.receives_goodbye().await);
    drop(side);
    assert_eq!(worker.end().await, (Some(0), String::new()));
}
