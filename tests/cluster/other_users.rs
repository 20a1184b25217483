//! Tests with two real users of one host. Neither can use the other's coordinator, workers or pages without being let in.

use std::fs::{self, File, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;

use roundhouse_tests::processes::{KillOnDrop, kill_9};
use roundhouse_tests::skip::Need;
use roundhouse_tests::{
    ProcessOutput, TestDir, assert_has, coordinator, entries, host, wait_until, worker, workspace,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::{assert_code, sums};

const ROOT: u32 = 0;
const OWNER: u32 = 1_234;
const COLLEAGUE: u32 = 1_235;

const SUBMIT: &str = "submit --problems sums.jsonl --model reference";
/// Every command that talks to a coordinator, except `health`. `alloc` needs a scheduler, and `view` only warns.
const COMMANDS: [&str; 18] = [
    SUBMIT,
    "evaluate --problems sums.jsonl --samples samples.jsonl",
    "status",
    "status last",
    "watch --once",
    "workers",
    "workers remove someone",
    "drain someone",
    "explain last 1 generate",
    "fetch last",
    "pause last",
    "resume last",
    "priority last 1",
    "retry last",
    "cancel last",
    "runs list",
    "runs usage",
    "runs delete last --force --with-results",
];
const PAGES: [&str; 9] = [
    "",
    "scores",
    "run",
    "problem",
    "compare",
    "workers",
    "style.css",
    "page.js",
    "missing",
];

/// Sends a whole HTTP/2 request that cancels a run, and closes the connection without reading.
const CANCEL_AND_CLOSE: &str = r#"
import socket, sys, uuid
host, port, run, protocol = sys.argv[1:]
def frame(kind, flags, stream, body):
    return len(body).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + body
headers = {":method": "POST", ":scheme": "http", ":authority": "x", ":path": "/roundhouse.v1.ControlPlane/Cancel",
           "content-type": "application/grpc", "roundhouse-protocol": protocol}
block = b"".join(bytes([0, len(name)]) + name.encode() + bytes([len(value)]) + value.encode() for name, value in headers.items())
message = b"\0\0\0\0\x12\x0a\x10" + uuid.UUID(run).bytes
with socket.create_connection((host, int(port)), timeout=60) as peer:
    peer.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, b"") + frame(1, 4, 1, block) + frame(0, 1, 1, message))
"#;

/// A host on which each user has a private home.
struct SharedHost {
    place: TestDir,
    started: KillOnDrop,
}

/// A coordinator that is listening.
struct Started {
    pid: u32,
    url: String,
    log: PathBuf,
}

impl SharedHost {
    fn new() -> Option<Self> {
        let is_ready = host::is_root()
            && host::has_program(Need::SYSTEM_TOOLS, "curl")
            && host::is_usable_by_ordinary_user(coordinator().to_str().unwrap());
        if !is_ready {
            return None;
        }

        let host = Self {
            place: TestDir::new(),
            started: KillOnDrop(Vec::new()),
        };
        fs::set_permissions(host.place.path(), Permissions::from_mode(0o711)).unwrap();
        for user in [ROOT, OWNER, COLLEAGUE] {
            let home = host.home(user);
            fs::create_dir(&home).unwrap();
            fs::write(home.join("sums.jsonl"), sums(1)).unwrap();
            fs::write(
                home.join("samples.jsonl"),
                r#"{"task_id": "sum-1", "solution": "pass"}"#,
            )
            .unwrap();
            fs::set_permissions(&home, Permissions::from_mode(0o700)).unwrap();
            chown(&home, Some(user), Some(user)).unwrap();
        }
        Some(host)
    }

    fn home(&self, user: u32) -> PathBuf {
        self.place.path().join(user.to_string())
    }

    fn command(&self, user: u32, program: &Path, arguments: &str) -> Command {
        let (id, home) = (user.to_string(), self.home(user));
        let mut command = self.place.command(Path::new("setpriv"));
        command.args(["--reuid", &id, "--regid", &id, "--clear-groups"]);
        command.arg(program).args(arguments.split(' ')).current_dir(&home);
        command.envs(["HOME", "TMPDIR", "XDG_STATE_HOME", "XDG_CACHE_HOME"].map(|name| (name, &home)));
        command.env("USER", &id).env_remove("SUDO_UID");
        command
    }

    /// Starts a command that stays, and returns its process id and its log.
    fn spawn(&mut self, mut command: Command) -> (u32, PathBuf) {
        let log = self
            .place
            .path()
            .join(format!("{}.log", self.place.entries().len()));
        let file = File::create(&log).unwrap();
        command.stdout(file.try_clone().unwrap()).stderr(file);
        let child = self.started.0.push_mut(command.spawn().unwrap());
        (child.id(), log)
    }

    fn start(&mut self, user: u32, flags: &str) -> Started {
        let mut command = self.command(user, &coordinator(), &format!("start {flags}"));
        command.env("ROUNDHOUSE_LOG", "info");
        let (pid, log) = self.spawn(command);
        let url = word_after(&log, "listens on ");
        Started { pid, url, log }
    }

    fn client(&self, user: u32, at: &Started, arguments: &str) -> Command {
        self.command(
            user,
            &coordinator(),
            &format!("{arguments} --coordinator {}", at.url),
        )
    }

    fn newest_run(&self, user: u32, at: &Started) -> Value {
        let status = output(self.client(user, at, "status last --json"));
        assert_code(&status, 0);
        serde_json::from_str(&status.stdout).unwrap()
    }

    /// Returns the headers and the body of a response.
    fn curl(&self, user: u32, arguments: &str) -> String {
        let arguments = format!("--silent --include --globoff --noproxy * --max-time 60 {arguments}");
        output(self.command(user, Path::new("curl"), &arguments)).stdout
    }

    fn assert_pages_need_the_link(&self, link: &str) {
        let (site, _secret) = link.trim_end_matches('/').rsplit_once('/').unwrap();

        for page in PAGES {
            let own = self.curl(OWNER, &format!("{site}/{page}"));
            assert!(
                own.starts_with("HTTP/1.1 ") && !own.starts_with("HTTP/1.1 403"),
                "{own}"
            );
            for user in [COLLEAGUE, ROOT] {
                assert_has(&self.curl(user, &format!("{site}/{page}")), "HTTP/1.1 403");
            }
        }

        // The owner's browser would send a cookie to the colleague's ports too.
        assert!(!self.curl(OWNER, link).contains("set-cookie"));
        assert_has(
            &self.curl(COLLEAGUE, &format!("--cookie-jar jar {link}")),
            "HTTP/1.1 200",
        );
        assert_has(
            &self.curl(COLLEAGUE, &format!("--cookie jar {site}/workers")),
            "HTTP/1.1 200",
        );
    }
}

fn output(mut command: Command) -> ProcessOutput {
    ProcessOutput::of(command.output().unwrap())
}

/// Makes a command trust the coordinator of `user`, as if that user had run `sudo`.
fn trusting(user: u32, mut command: Command) -> Command {
    command.env("SUDO_UID", user.to_string());
    command
}

/// Waits until `log` has a whole line with `text`, and returns the next word.
fn word_after(log: &Path, text: &str) -> String {
    let mut word = None;
    wait_until(&format!("`{text}` is printed"), || {
        let printed = fs::read_to_string(log).unwrap();
        let rest = printed
            .split_once(text)
            .and_then(|(_, rest)| rest.split_once('\n'));
        word = rest.map(|(line, _)| line.split(' ').next().unwrap().to_owned());
        word.is_some()
    });
    word.unwrap()
}

/// Returns the path of every gRPC method in the schema.
fn routes() -> Vec<String> {
    let dir = workspace().join("proto/schema/roundhouse/v1");
    let mut routes = Vec::new();
    for file in entries(&dir) {
        let schema = fs::read_to_string(dir.join(file)).unwrap();
        let mut service = "";
        for line in schema.lines() {
            match line.trim().split([' ', '(']).collect::<Vec<_>>()[..] {
                ["service", name, ..] => service = name,
                ["rpc", name, ..] => routes.push(format!("/roundhouse.v1.{service}/{name}")),
                _ => {}
            }
        }
    }
    routes
}

fn assert_refused(ran: &ProcessOutput, refusal: &str) {
    assert_code(ran, 1);
    for part in [refusal, "coordinator start --secure", "--listen 127.0.0.1:PORT"] {
        assert_has(&ran.stderr, part);
    }
}

fn assert_colleague_stays_out(ip: &str, bracketed: &str) {
    let Some(mut host) = SharedHost::new() else {
        return;
    };
    let flags = format!("--listen {bracketed}:0 --view {bracketed}:0 --metrics {bracketed}:0");
    let owners = host.start(OWNER, &flags);
    assert_code(&output(host.client(OWNER, &owners, SUBMIT)), 0);

    // The colleague's programs refuse the coordinator. If they trust it, it refuses them.
    let join = format!("join --role gen --coordinator {}", owners.url);
    let commands = || {
        let clients = COMMANDS.map(|command| host.client(COLLEAGUE, &owners, command));
        clients
            .into_iter()
            .chain([host.command(COLLEAGUE, &worker(), &join)])
    };
    for command in commands() {
        let refusal = format!(
            "the coordinator at {} belongs to another user (uid {OWNER})",
            owners.url
        );
        assert_refused(&output(command), &refusal);
    }
    for command in commands() {
        assert_refused(
            &output(trusting(OWNER, command)),
            "this coordinator belongs to another user",
        );
    }

    let routes = routes();
    assert!(routes.len() > COMMANDS.len(), "{routes:?}");
    for route in routes {
        let answer = host.curl(
            COLLEAGUE,
            &format!("--http2-prior-knowledge -X POST {}{route}", owners.url),
        );
        assert_has(&answer, "grpc-status: ");
        assert_eq!(
            answer.contains("grpc-status: 7"),
            !route.ends_with("/Health"),
            "{route}: {answer}"
        );
    }

    assert_code(&output(host.client(COLLEAGUE, &owners, "health")), 0);
    let metrics = word_after(&owners.log, "metrics: ");
    assert_has(
        &host.curl(COLLEAGUE, metrics.trim_end_matches(',')),
        "HTTP/1.1 200",
    );
    host.assert_pages_need_the_link(&word_after(&owners.log, "runs in a browser: "));

    // While the coordinator stands still, the colleague's socket is closed, and the kernel lists it under root.
    let run = host.newest_run(OWNER, &owners);
    let (_, port) = owners.url.rsplit_once(':').unwrap();
    let mut cancel = host.command(COLLEAGUE, Path::new(host::SYSTEM_PYTHON), "-c");
    cancel.args([CANCEL_AND_CLOSE, ip, port, run["run"].as_str().unwrap()]);
    cancel.arg(roundhouse_proto::protocol::PROTOCOL.to_string());
    let pid = Pid::from_raw(owners.pid.cast_signed()).unwrap();
    let unknown_count = || {
        fs::read_to_string(&owners.log)
            .unwrap()
            .matches("cannot tell who is calling")
            .count()
    };
    let count_before = unknown_count();
    kill_process(pid, Signal::STOP).unwrap();
    assert_code(&output(cancel), 0);
    kill_process(pid, Signal::CONT).unwrap();
    wait_until("the closed connection is refused", || {
        unknown_count() > count_before
    });

    assert_eq!(host.newest_run(OWNER, &owners)["state"], "active");
    let as_root = output(trusting(OWNER, host.client(ROOT, &owners, "runs list --json")));
    let listed: Value = serde_json::from_str(&as_root.stdout).unwrap();
    assert_eq!(listed["runs"].as_array().unwrap().len(), 1, "{listed}");
}

#[test]
fn colleague_stays_out_over_ipv4() {
    assert_colleague_stays_out("127.0.0.1", "127.0.0.1");
}

#[test]
fn worker_refuses_a_colleague_who_takes_the_port() {
    let Some(mut host) = SharedHost::new() else {
        return;
    };
    // No other test uses this address, so the port is still free after the kill.
    let owners = host.start(OWNER, "--listen 127.0.8.1:0");
    let join = format!("join --role gen --coordinator {}", owners.url);
    let (_, worker_log) = host.spawn(host.command(OWNER, &worker(), &join));
    word_after(&owners.log, " joined: ");

    kill_9(owners.pid);
    host.started.0.remove(0).wait().unwrap();
    let address = owners.url.trim_start_matches("http://");
    let colleagues = host.start(COLLEAGUE, &format!("--listen {address} --insecure"));

    word_after(&worker_log, "belongs to another user");
    assert_eq!(
        output(host.client(COLLEAGUE, &colleagues, "workers --json"))
            .stdout
            .trim(),
        "[]"
    );
    for user in [OWNER, ROOT] {
        assert_refused(
            &output(host.client(user, &colleagues, "status")),
            "belongs to another user",
        );
    }
    assert_code(
        &output(trusting(COLLEAGUE, host.client(OWNER, &colleagues, "status"))),
        0,
    );
}

#[test]
fn last_is_never_a_colleagues_run_to_change() {
    let Some(mut host) = SharedHost::new() else {
        return;
    };
    let roots = host.start(ROOT, "--listen 127.0.0.1:0 --insecure");
    assert_code(&output(host.client(OWNER, &roots, SUBMIT)), 0);
    let owners_run = host.newest_run(OWNER, &roots)["run"].clone();

    assert_eq!(host.newest_run(COLLEAGUE, &roots)["run"], owners_run);
    for command in [
        "pause last",
        "resume last",
        "priority last 1",
        "retry last",
        "cancel last",
        "runs delete last",
    ] {
        let refused = output(host.client(COLLEAGUE, &roots, command));
        assert_has(&refused.stderr, "none of the runs is yours");
    }

    assert_code(&output(host.client(COLLEAGUE, &roots, SUBMIT)), 0);
    assert_code(&output(host.client(OWNER, &roots, "cancel last")), 0);
    assert_eq!(host.newest_run(OWNER, &roots)["run"], owners_run);
    assert_eq!(host.newest_run(COLLEAGUE, &roots)["state"], "active");
}

#[test]
fn access_file_shares_the_cluster_but_not_its_pages() {
    let Some(mut host) = SharedHost::new() else {
        return;
    };
    let owners = host.start(OWNER, "--listen 127.0.0.1:0 --secure --view 127.0.0.1:0");
    let copy = host.home(COLLEAGUE).join("client.access");
    fs::copy(
        host.home(OWNER)
            .join("roundhouse_data/security/access/client.access"),
        &copy,
    )
    .unwrap();
    chown(&copy, Some(COLLEAGUE), None).unwrap();

    let submit = format!("{SUBMIT} --access client.access");
    assert_code(&output(host.command(COLLEAGUE, &coordinator(), &submit)), 0);
    host.assert_pages_need_the_link(&word_after(&owners.log, "runs in a browser: "));

    let (_, viewer_log) = host.spawn(host.command(OWNER, &coordinator(), "view"));
    host.assert_pages_need_the_link(&format!("http://{}", word_after(&viewer_log, "http://")));
}

mod sweeps {
    use super::*;

    #[test]
    fn colleague_stays_out_over_ipv6() {
        if Need::HOST.check(TcpListener::bind("[::1]:0").is_ok(), "the host has no IPv6") {
            assert_colleague_stays_out("::1", "[::1]");
        }
    }
}
