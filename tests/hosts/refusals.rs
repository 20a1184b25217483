//! Tests that a host is refused once, with a remedy, and before anything has been paid for.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use roundhouse_tests::hub::MockHub;
use roundhouse_tests::{coordinator, json, printed_command};

use super::*;

#[test]
fn refused_host_never_calls_the_model() {
    let (Some(place), model) = (place(), model()) else {
        return;
    };
    for (host, cause) in [
        (&*without("unshare"), "error: isolation is `"),
        ("unshare -r unshare -r", "error: programs are never run as root"),
    ] {
        assert_has(&expect(78, &place, host, &run_command(&model)).stderr, cause);
    }
    assert_eq!(model.calls_n(), 0);
    assert!(!place.path().join("baseline_outputs").exists());
}

#[test]
fn refusal_precedes_servers_and_downloads() {
    let Some(place) = place() else { return };
    let models = "model = ['a', 'b']\nmethod = 'direct'\n";
    fs::write(
        place.path().join("own.toml"),
        format!("{models}problems = 'problems.jsonl'"),
    )
    .unwrap();
    fs::write(
        place.path().join("named.toml"),
        format!("{models}benchmark = 'humaneval'"),
    )
    .unwrap();
    for flags in [
        "--problems problems.jsonl --model m",
        "--benchmark humaneval --model m",
        "--config own.toml",
        "--config named.toml",
    ] {
        let command = format!("coordinator run {flags} --serve 'touch served {{model}} {{port}}'");
        let ran = expect(78, &place, &without("unshare"), &command);
        assert_eq!(ran.stderr.matches("error: ").count(), 1, "{}", ran.stderr);
    }
    assert!(!place.path().join("served").exists());
}

#[test]
fn resumed_run_is_refused_before_calls() {
    let (Some(place), model) = (place(), model()) else {
        return;
    };
    expect(
        3,
        &place,
        "",
        &format!("{} --sequential --budget-tokens 1", run_command(&model)),
    );
    let calls_n = model.calls_n();
    let resume = "coordinator run --resume baseline_outputs/run_* --budget-tokens 99999";
    expect(78, &place, &without("unshare"), resume);
    assert_eq!(model.calls_n(), calls_n);
}

#[test]
fn broken_language_is_found_before_calls_and_verdicts() {
    let Some(place) = place() else { return };
    let model = ModelServer::start(|_| ScriptedResponse::text("```\necho 1\n```"));
    let host = "ROUNDHOUSE_LANGUAGE_FILE=languages.toml";
    let language = "[broken]\nextension = 'sh'\ncommand = 'sh'\nprobe = 'VERSION=1'\nrun = ['/nowhere']\nexample = ':'\n";
    fs::write(place.path().join("languages.toml"), language).unwrap();
    let command = format!("{} --language broken", run_command(&model));
    let ran = expect(78, &place, host, &command);
    assert_has(&ran.stderr, "the trial program in `broken` failed");
    assert_eq!(model.calls_n(), 0);

    expect(0, &place, host, &format!("{command} --generate-only"));
    expect(
        78,
        &place,
        host,
        "coordinator evaluate --run baseline_outputs/run_*",
    );
    let report = expect(0, &place, "", "coordinator report baseline_outputs/run_*");
    assert_has(&report.stdout, "No score");
}

#[test]
fn downloaded_problems_are_checked_before_serving() {
    let Some(place) = place() else { return };
    let test = "import absent_package\ndef check(candidate):\n    assert candidate() == 1\n";
    let row = json!({"task_id": "HumanEval/0", "prompt": "def f():\n", "entry_point": "f", "test": test});
    let hub = MockHub::start();
    hub.put("evalplus/humanevalplus", "test.jsonl", row.to_string());
    let host = format!("HF_HUB_OFFLINE=0 HF_ENDPOINT={}", hub.url());
    let command = "coordinator run --benchmark humaneval+:hub --model m --serve 'touch served {port}'";
    assert_has(
        &expect(1, &place, &host, command).stderr,
        "the tests need `absent_package`",
    );
    assert!(!place.path().join("served").exists());
}

#[test]
fn worker_without_any_sandbox_is_not_restarted() {
    let Some(place) = place() else { return };
    let command = "coordinator run --model reference --limit 1";
    let assert_refused_once = |host: &str| {
        let ran = expect(78, &place, host, command);
        assert_has(&ran.stderr, "hint: allow `capset`");
        let refusals = ran.stderr.matches("refused a sandbox").count();
        assert_eq!(refusals, 1, "{}", ran.stderr);
        assert!(!ran.stderr.contains("restarting"), "{}", ran.stderr);
    };

    // The other user goes first, because root's files would be in its way.
    let is_reachable = |path: &Path| host::is_usable_by_ordinary_user(path.to_str().unwrap());
    if host::is_root() && is_reachable(workspace()) && is_reachable(&coordinator()) {
        fs::set_permissions(place.path(), fs::Permissions::from_mode(0o777)).unwrap();
        let as_other_user = host::AS_OTHER_USER.join(" ");
        assert_refused_once(&format!(
            "HOME=$PWD {as_other_user} {}",
            without("unshare,capset")
        ));
        expect(0, &place, "", "rm -rf baseline_outputs state");
    }
    assert_refused_once(&without("unshare,capset"));
    assert_refused_once(&without("capset"));

    if host::is_root() {
        let ran = expect(78, &place, "setpriv --bounding-set=-all --inh-caps=-all", command);
        assert_has(&ran.stderr, "hint: start this as an ordinary user");
        assert!(!ran.stderr.contains("restarting"), "{}", ran.stderr);
        let host = format!(
            "{} setpriv --bounding-set=-kill --inh-caps=-all",
            without("unshare")
        );
        assert_has(&expect(78, &place, &host, command).stderr, "--cap-add KILL");
    }
}

#[test]
fn root_may_accept_no_isolation_with_private_keys() {
    let (Some(place), true, model) = (place(), host::is_root(), model()) else {
        return;
    };
    let key = tempfile::NamedTempFile::new_in("/tmp").unwrap();
    fs::write(&key, "sk-test").unwrap();
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).unwrap();
    let host = without("unshare,landlock");
    let command = format!(
        "{} --i-know-this-is-unsafe --api-key-file {}",
        run_command(&model),
        key.path().display()
    );
    let refusal = expect(78, &place, &host, &command).stderr;
    expect(0, &place, "", printed_command(&refusal, "chmod"));
    expect(0, &place, &host, &command);
    let summary = &json(&place.run_dir().join("summary.json"))["summary"];
    assert_eq!(
        json!([summary["passed"], summary["provenance"]["isolation"]]),
        json!([1, "none"])
    );
    assert_has(&summary["judge"]["missing_layers"].to_string(), "\"landlock\"");
}

#[test]
fn unreachable_python_is_named_in_the_hint() {
    let (Some(place), true, model) = (place(), host::is_root(), model()) else {
        return;
    };
    expect(
        0,
        &place,
        "",
        &format!("mkdir -m 700 home && {SYSTEM_PYTHON} -m venv --without-pip home/venv"),
    );
    let command = format!(
        "{} --allow-weak-isolation --python home/venv/bin/python",
        run_command(&model)
    );
    let ran = expect(78, &place, &without("unshare"), &command);
    assert_has(&ran.stderr, "cannot reach the Python below");
}
