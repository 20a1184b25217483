//! Tests a fleet in containers: program isolation, file ownership, edits to a method, and recovery from containers
//! that are stopped, killed or disconnected.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use roundhouse_proto::protocol::PROTOCOL;
use roundhouse_tests::host::AS_OTHER_USER;
use roundhouse_tests::run_outcome::run_outcome;
use roundhouse_tests::skip::Need;
use roundhouse_tests::sweep::sample_or_whole;
use roundhouse_tests::{TestDir, assert_has, json, shared, wait_until, workspace};

use super::stack::{ComposeStack, docker};

/// How long a container stays disconnected. This is long enough for every lease to expire once heartbeats stop.
const CUT_OFF: Duration = Duration::from_secs(60);

/// The exit code of a container that was killed because it did not stop in time.
const KILLED: &str = "137";

/// The positions of the real problems whose first reference solution is accepted.
const PASSED: [u64; 9] = [1, 3, 4, 6, 8, 10, 12, 14, 16];

/// A hub that has invented problems in the form of HumanEval+, and exits after one download.
const HUB: &str = r#"
import hashlib, http.server, json, os

test = "import numpy\ndef check(f):\n    inputs, results = [1], [2]\n"
test += "    for i, (given, wanted) in enumerate(zip(inputs, results)):\n        assert numpy.isclose(f(given), wanted)\n"
row = {"prompt": "def f(x):\n", "entry_point": "f", "canonical_solution": "    return x + 1\n", "test": test}
content = "".join(json.dumps({"task_id": f"HumanEval/{n}", **row}) + "\n" for n in range(164)).encode()

class Hub(http.server.BaseHTTPRequestHandler):
    def do_HEAD(self):
        self.send_response(200)
        self.send_header("ETag", hashlib.sha256(content).hexdigest())
        self.send_header("Content-Length", len(content))
        self.end_headers()

    def do_GET(self):
        self.do_HEAD()
        self.wfile.write(content)
        os._exit(0)

http.server.HTTPServer(("", 8000), Hub).serve_forever()
"#;

/// Starts a cluster with real problems, for the tests that take minutes.
fn slow_stack() -> Option<ComposeStack> {
    if !Need::OPT_IN.check(
        sample_or_whole(false, true),
        "it takes minutes; set ROUNDHOUSE_THOROUGH",
    ) {
        return None;
    }
    ComposeStack::up(&shared()?.join("data/code_contests/test.parquet"))
}

fn passed(run_dir: &Path) -> Vec<u64> {
    let summary = json(&run_dir.join("summary.json"));
    let results = summary["results"].as_array().unwrap().iter();
    results
        .filter(|result| result["passed"] == true)
        .map(|result| result["position"].as_u64().unwrap())
        .collect()
}

fn assert_belongs_to(dir: &Path, user: u32) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let found = path.symlink_metadata().unwrap();
        assert_eq!(found.uid(), user, "{}", path.display());
        if found.is_dir() {
            assert_belongs_to(&path, user);
        }
    }
}

#[test]
fn compose_cluster_completes_run_with_isolation() {
    let Some(stack) = ComposeStack::up(&workspace().join("proto/dataset/bundled/problems.jsonl")) else {
        return;
    };
    stack.submit();
    // The last of the 14 problems has no known solution.
    assert_eq!(passed(&stack.wait_for_the_end()), Vec::from_iter(1..=13));
    assert_belongs_to(&stack.outputs(), stack.user());
    let worker = &stack.joined("eval")[0];
    assert!(
        worker["isolation"] == "full" || worker["isolation"] == "full-nocg",
        "{worker}"
    );

    // Tests of their own would have to start further clusters.
    assert_other_users_stay_out(&stack);
    assert_generation_worker_has_its_settings(&stack);
    assert_method_edits_are_measured(&stack);
    assert_benchmark_is_downloaded_once(&stack);
}

/// The host can reach a container's address, even in an internal network.
fn assert_other_users_stay_out(stack: &ComposeStack) {
    let address = stack.address_in("fleet", &stack.container("coordinator"));
    let place = TestDir::new();
    let prefix = if rustix::process::geteuid().is_root() {
        AS_OTHER_USER.join(" ")
    } else {
        String::new()
    };
    let request = format!(
        "{prefix} curl --silent --include --insecure --noproxy '*' --max-time 60 --http2 -X POST \
         -H 'roundhouse-protocol: {PROTOCOL}' https://{address}:7717/roundhouse.v1.ControlPlane/ListRuns"
    );
    // That status is UNAUTHENTICATED.
    assert_has(&place.shell(&request).stdout, "grpc-status: 16");

    for service in ["gen", "eval"] {
        let search = "find /run /data -name '*.access' -o -name credentials.json";
        let found = docker(&[
            "exec",
            &stack.container(service),
            "sh",
            "-c",
            &format!("{search}; true"),
        ]);
        assert_eq!(found, "/run/access/worker.access\n", "{service}");
    }
}

fn assert_generation_worker_has_its_settings(stack: &ComposeStack) {
    let inspect = |service, format| docker(&["inspect", "--format", format, &stack.container(service)]);

    let variables = inspect("gen", "{{json .Config.Env}}");
    assert_has(&variables, r#""ROUNDHOUSE_STOP_TIMEOUT=120s""#);
    assert_has(&variables, r#"HEADERS=X-Team: evaluation\nX-Project: contests""#);
    assert!(!inspect("eval", "{{json .Config.Env}}").contains("X-Team"));

    let seconds_until_kill = inspect("gen", "{{.Config.StopTimeout}}");
    assert!(
        seconds_until_kill.trim().parse::<u32>().unwrap() > 120,
        "{seconds_until_kill}"
    );
}

/// Runs a named benchmark whose tests import numpy. The hub has exited when the second command starts.
fn assert_benchmark_is_downloaded_once(stack: &ComposeStack) {
    // Only containers that are on the outer network can reach this address.
    let container = stack.container("gen");
    let address = stack.address_in("outside", &container);
    docker(&["exec", "--detach", &container, "python3", "-c", HUB]);

    let command = format!(
        "run --rm -T -e HF_ENDPOINT=http://{address}:8000 -e HF_HUB_OFFLINE=0 -e NO_PROXY=* submit \
         --benchmark humaneval+:hub --model reference --limit 1 --new --wait --lang en"
    );
    let words: Vec<&str> = command.split_whitespace().collect();
    for _ in 0..2 {
        assert_has(&stack.compose(&words).stdout, "Pass@1: 100.00% (1/1)");
    }
}

/// Edits one file at a time, since a new main file would hide an overlooked module. An edit may cost the method's one
/// call, but not the baseline's two.
fn assert_method_edits_are_measured(stack: &ComposeStack) {
    let calls = compare_method(stack, "mine scores 100.0 %");
    assert_eq!(calls, 1 + 2);

    stack.save_method_file("steps.py", "def finish(answer): return 'print(0)'\n");
    let calls = compare_method(stack, "mine (2) scores 0.0 %");
    assert!(calls <= 1, "{calls} calls after an edit to the module");

    let without_module = "def solve(problem): return problem.ask(problem.statement)\n";
    stack.save_method_file("mine.py", without_module);
    let calls = compare_method(stack, "mine (3) scores 100.0 %");
    assert!(calls <= 1, "{calls} calls after an edit to the main file");
}

/// Compares `mine` with plain sampling, asserts that the output has `conclusion`, and returns the number of new calls.
fn compare_method(stack: &ComposeStack, conclusion: &str) -> u64 {
    let command = "run --rm -T submit --model reference --limit 1 --method mine --against-sampling \
                   --baseline-samples 2 --wait --lang en";
    let words: Vec<&str> = command.split_whitespace().collect();
    let calls_before = stack.call_count();

    let ran = stack.compose(&words);
    assert!(
        ran.stdout.contains(conclusion),
        "expected `{conclusion}`\n{}\n{}",
        ran.stdout,
        ran.stderr
    );

    stack.call_count() - calls_before
}

#[test]
fn four_evaluation_containers_give_same_results() {
    let Some(stack) = slow_stack() else {
        return;
    };
    stack.compose(&["up", "--detach", "--scale", "eval=4"]);
    wait_until("four workers have joined", || stack.joined("eval").len() == 4);
    stack.submit();
    assert_eq!(passed(&stack.wait_for_the_end()), PASSED);
}

#[derive(Clone, Copy, Debug)]
enum ContainerFault {
    Killed(&'static str),
    Restarted(&'static str),
    CutOff(&'static str),
    /// All containers are stopped and started again.
    Stopped,
}

fn inject_fault(stack: &ComposeStack, fault: ContainerFault) {
    match fault {
        ContainerFault::Killed(service) => {
            let container = stack.container(service);
            docker(&["kill", &container]);
            docker(&["start", &container]);
        }
        ContainerFault::Restarted(service) => {
            stack.compose(&["restart", service]);
        }
        ContainerFault::Stopped => {
            stack.compose(&["stop"]);
            for service in ["coordinator", "gen", "eval"] {
                let code = docker(&[
                    "inspect",
                    "--format",
                    "{{.State.ExitCode}}",
                    &stack.container(service),
                ]);
                assert_ne!(code.trim(), KILLED, "{service} did not stop in time");
            }
            stack.compose(&["up", "--detach"]);
        }
        ContainerFault::CutOff(service) => {
            let (container, network) = (stack.container(service), stack.network());
            docker(&["network", "disconnect", &network, &container]);
            let begun = Instant::now();
            wait_until("it has been disconnected long enough", || {
                begun.elapsed() >= CUT_OFF
            });
            docker(&["network", "connect", "--alias", service, &network, &container]);
        }
    }
}

#[test]
fn container_faults_do_not_change_results() {
    let Some(stack) = slow_stack() else {
        return;
    };
    stack.submit();
    let undisturbed = stack.wait_for_the_end();
    assert_eq!(passed(&undisturbed), PASSED);
    let expected = run_outcome(&undisturbed);
    for fault in [
        ContainerFault::Killed("coordinator"),
        ContainerFault::Killed("gen"),
        ContainerFault::Killed("eval"),
        ContainerFault::Restarted("coordinator"),
        ContainerFault::Restarted("eval"),
        ContainerFault::Stopped,
        ContainerFault::CutOff("coordinator"),
        ContainerFault::CutOff("gen"),
        ContainerFault::CutOff("eval"),
    ] {
        stack.submit();
        stack.wait_for_verdicts(1);
        inject_fault(&stack, fault);
        assert_eq!(run_outcome(&stack.wait_for_the_end()), expected, "{fault:?}");
    }
}
