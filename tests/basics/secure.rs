//! Tests a coordinator that requires credentials. Covers a complete run over TLS, and the error message for each kind
//! of rejected client.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use roundhouse_tests::cluster::{assert_code, run_dir};
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::run_outcome::run_outcome;
use roundhouse_tests::{ProcessOutput, TestDir, entries, json, wait_until};

const BOTH: [&str; 4] = ["--role", "gen,eval", "--slots", "2"];
const SUBMIT: [&str; 6] = ["submit", "--model", "reference", "--limit", "3", "--wait"];

fn secure() -> Fleet {
    Fleet::start_with(&["--secure"])
}

/// Runs a `coordinator` command without adding the flags that connect it to the fleet's coordinator.
fn ask(fleet: &Fleet, args: &[&str]) -> ProcessOutput {
    fleet.place.coordinator(args)
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Runs a client command and a worker, both of which the coordinator should reject. Returns their output.
fn refusals(fleet: &Fleet, access_flags: &[&str]) -> [ProcessOutput; 2] {
    let status = ask(fleet, &[&["status"], access_flags].concat());
    let join = fleet
        .place
        .worker(&[&["join", "--role", "gen"], access_flags].concat());
    [status, join]
}

fn assert_refused(ran: &ProcessOutput, sentence: &str) {
    assert_code(ran, 1);
    assert!(
        ran.stderr.contains(sentence),
        "expected {sentence:?} in\n{}",
        ran.stderr
    );
    assert!(ran.stderr.contains("\nhint: "), "no hint in\n{}", ran.stderr);
    assert!(
        !ran.stderr.contains("rh_"),
        "credential leaked in\n{}",
        ran.stderr
    );
}

#[test]
fn tls_works_and_stays_enabled_after_restart() {
    let alone = TestDir::new();
    assert_code(
        &alone.coordinator(&["run", "--model", "reference", "--limit", "3"]),
        0,
    );

    let mut fleet = secure();
    assert!(fleet.url.starts_with("https://127.0.0.1:"), "{}", fleet.url);
    fleet.join(&BOTH, &[]);
    assert_code(&fleet.client(&SUBMIT), 0);
    assert_eq!(run_outcome(&run_dir(&fleet)), run_outcome(&alone.run_dir()));

    // After a restart without `--secure`, the coordinator still requires credentials, and the existing ones remain
    // valid.
    fleet.kill_coordinator();
    fleet.restart_without_flags();
    assert!(fleet.url.starts_with("https://"), "{}", fleet.url);
    let log = || fleet.worker_output(0);
    wait_until("the worker rejoins", || log().contains(" again as "));
    let client = fleet.access_file("client");
    let status = ask(&fleet, &["status", "last", "--access", text(&client)]);
    assert_code(&status, 0);
    assert!(status.stdout.contains("complete"), "{}", status.stdout);
    // The environment variable has the same effect as the flag.
    let mut command = fleet.place.command(&roundhouse_tests::coordinator());
    let output = command
        .arg("workers")
        .env("ROUNDHOUSE_ACCESS", &client)
        .output()
        .unwrap();
    assert!(output.status.success());
}

#[test]
fn secrets_are_private_and_never_printed() {
    let mut fleet = secure();
    fleet.join(&BOTH, &[("ROUNDHOUSE_LOG", "trace")]);
    assert_code(&fleet.client(&SUBMIT), 0);
    let security = fleet.place.path().join("roundhouse_data/security");
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    for dir in [security.clone(), security.join("access")] {
        assert_eq!(mode(&dir), 0o700, "{}", dir.display());
        for name in entries(&dir) {
            let path = dir.join(name);
            assert!(path.is_dir() || mode(&path) == 0o600, "{}", path.display());
        }
    }
    let mut secrets = Vec::new();
    for role in ["worker", "client", "admin"] {
        secrets.push(
            json(&fleet.access_file(role))["credential"]
                .as_str()
                .unwrap()
                .to_owned(),
        );
    }
    let stored = fs::read_to_string(security.join("credentials.json")).unwrap();
    for log in [fleet.worker_output(0), fleet.coordinator_output(), stored] {
        assert!(secrets.iter().all(|secret| !log.contains(secret)), "{log}");
    }

    let open = fleet.access_file("client");
    fs::set_permissions(&open, fs::Permissions::from_mode(0o644)).unwrap();
    let status = ask(&fleet, &["status", "--access", text(&open)]);
    assert_code(&status, 0);
    assert!(
        status
            .stderr
            .contains("others may read it (mode 644)\nhint: `chmod 600 "),
        "{}",
        status.stderr
    );
}

#[test]
fn bad_credentials_are_rejected_with_reason() {
    let fleet = secure();
    let [worker, client, admin] = ["worker", "client", "admin"].map(|role| fleet.access_file(role));
    let ca = fleet.place.path().join("roundhouse_data/security/ca.pem");
    for ran in refusals(&fleet, &["--coordinator", &fleet.url, "--tls-ca", text(&ca)]) {
        assert_refused(&ran, "error: this coordinator requires a credential");
    }
    let status = ask(&fleet, &["status", "--access", text(&worker)]);
    assert_refused(
        &status,
        "error: the credential `worker` is for workers, but this request is only allowed for clients and admins",
    );
    let cancel = ask(&fleet, &["cancel", "last", "--access", text(&client)]);
    // The run does not exist, but an unauthorized client is rejected before that is checked.
    assert_code(&cancel, 1);
    for file in [&client, &admin] {
        let join = fleet
            .place
            .worker(&["join", "--role", "gen", "--access", text(file)]);
        assert_refused(&join, "but this request is only allowed for workers");
    }
    let strange = fleet.place.path().join("strange");
    fs::write(&strange, format!("rh_{}\n", "0".repeat(64))).unwrap();
    let access_flags = ["--access", text(&client), "--credential-file", text(&strange)];
    for ran in refusals(&fleet, &access_flags) {
        assert_refused(&ran, "error: unknown credential: ");
    }
}

#[test]
fn cancel_requires_admin() {
    let fleet = secure();
    let client = fleet.access_file("client");
    let client = ["--access", text(&client)];
    let submitted = ask(
        &fleet,
        &[&["submit", "--model", "reference"], &client[..]].concat(),
    );
    assert_code(&submitted, 0);
    let cancel = ask(&fleet, &[&["cancel", "last"], &client[..]].concat());
    assert_refused(
        &cancel,
        "error: the credential `client` is for clients, but this request is only allowed for admins",
    );

    let run = submitted.stdout.split_whitespace().next().unwrap();
    let not_own = fleet.client(&["cancel", "last"]);
    assert_refused(&not_own, "error: `last` is your newest run");
    assert!(not_own.stderr.contains(&run[..8]), "{not_own:#?}");
    assert_code(&fleet.client(&["cancel", run]), 0);
}

#[test]
fn raising_priority_requires_admin() {
    let fleet = secure();
    let client = fleet.access_file("client");
    let submit = |priority: &str, access_flags: &[&str]| {
        let flags = ["submit", "--model", "reference", "--new", "--priority", priority];
        ask(&fleet, &[&flags, access_flags].concat())
    };
    let by_client = ["--access", text(&client)];
    let refused = submit("1", &by_client);
    assert_refused(&refused, "field `priority` of RunSpec: expected at most 0, got 1");
    assert_code(&submit("-1", &by_client), 0);
    let admin = fleet.access_file("admin");
    assert_code(&submit("1", &["--access", text(&admin)]), 0);
    assert_code(&fleet.client(&["pause", "last"]), 0);
    wait_until("the console explains how to continue the run", || {
        let log = fleet.coordinator_output();
        let hint = log
            .lines()
            .find(|line| line.starts_with("hint: resume it with `coordinator resume "));
        hint.is_some_and(|hint| hint.ends_with(&format!(" --access {}`", text(&admin))))
    });
}

#[test]
fn untrusted_coordinator_is_rejected() {
    let (fleet, other) = (secure(), secure());
    let file = other.access_file("client");
    let worker = other.access_file("worker");
    // Use another coordinator's access file with this coordinator's address.
    let status = ask(
        &fleet,
        &["status", "--access", text(&file), "--coordinator", &fleet.url],
    );
    assert_refused(&status, "is not trusted: UnknownIssuer");
    let join = [
        "join",
        "--role",
        "gen",
        "--access",
        text(&worker),
        "--coordinator",
        &fleet.url,
    ];
    assert_refused(&fleet.place.worker(&join), "is not trusted: UnknownIssuer");
    // Connect without specifying any trusted certificates.
    for ran in refusals(&fleet, &["--coordinator", &fleet.url]) {
        assert_refused(&ran, "is not trusted: UnknownIssuer");
    }
}

#[test]
fn coordinator_is_reachable_under_every_certificate_name() {
    let fleet = Fleet::start_with(&["--secure", "--tls-name", "localhost"]);
    assert!(fleet.url.starts_with("https://localhost:"), "{}", fleet.url);
    let client = fleet.access_file("client");
    let addresses = json(&client)["addresses"].clone();
    let ip = fleet.url.replace("localhost", "127.0.0.1");
    assert_eq!(addresses, serde_json::json!([fleet.url, ip]));
    let access_flags = ["--access", text(&client), "--coordinator", &ip];
    assert_code(&ask(&fleet, &[&["status"], &access_flags[..]].concat()), 0);
    let made = ask(&fleet, &["cert", "new", "--name", "tower.example"]);
    assert_code(&made, 0);
    assert_eq!(made.stdout, "roundhouse_data/security/server.pem\n");
    assert_code(&fleet.client(&["status"]), 0);
}

#[test]
fn tls_mismatch_in_either_direction_is_explained() {
    let (fleet, open) = (secure(), Fleet::start());
    let plain = fleet.url.replace("https", "http");
    for ran in refusals(&fleet, &["--coordinator", &plain]) {
        assert_refused(&ran, "error: the coordinator requires an encrypted connection");
    }
    let client = fleet.access_file("client");
    let encrypted = open.url.replace("http", "https");
    for ran in refusals(&fleet, &["--access", text(&client), "--coordinator", &encrypted]) {
        assert_refused(
            &ran,
            &format!("error: the coordinator at {encrypted} does not use encryption"),
        );
    }
    let status = ask(
        &fleet,
        &["status", "--access", text(&client), "--coordinator", &open.url],
    );
    assert_refused(&status, "is for an encrypted connection");

    // An invalid peer is disconnected promptly, without affecting other clients.
    let mut stranger = TcpStream::connect(fleet.url.trim_start_matches("https://")).unwrap();
    stranger.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
    let mut log = Vec::new();
    // The connection ends with a TLS alert or is reset.
    let _ = stranger.read_to_end(&mut log);
    assert!(!log.starts_with(b"HTTP"));
    assert_code(&fleet.client(&["status"]), 0);
}

#[test]
fn credential_rotation_and_revocation_take_effect() {
    let mut fleet = secure();
    let file = fleet.access_file("worker");
    let first = fleet.join(&BOTH, &[]);
    wait_until("the worker joins", || {
        fleet.worker_output(first).contains("joined ")
    });
    let new = ask(&fleet, &["credential", "new", "--role", "worker"]);
    assert_code(&new, 0);
    assert_eq!(new.stdout, "roundhouse_data/security/access/worker-2.access\n");
    let old = fleet.place.path().join("old.access");
    fs::rename(&file, &old).unwrap();
    fs::rename(fleet.access_file("worker-2"), &file).unwrap();
    assert_code(&ask(&fleet, &["credential", "revoke", "worker"]), 0);
    wait_until("the worker is accepted with its new credential", || {
        fleet.worker_output(first).contains(" again as ")
    });
    assert_code(&fleet.client(&SUBMIT), 0);

    // A worker that tries to join with a revoked credential exits. A worker that was already connected reports the
    // rejection and keeps retrying.
    let join = fleet
        .place
        .worker(&["join", "--role", "gen", "--access", text(&old)]);
    assert_refused(&join, "error: unknown credential: ");
    assert_code(&ask(&fleet, &["credential", "revoke", "worker-2"]), 0);
    wait_until("the worker reports the rejection", || {
        fleet
            .worker_output(first)
            .contains("no longer accepts this worker, retrying: unknown credential")
    });
    let list = ask(&fleet, &["credential", "list", "--json"]);
    let names = serde_json::from_str::<serde_json::Value>(&list.stdout).unwrap();
    let names: Vec<_> = names
        .as_array()
        .unwrap()
        .iter()
        .map(|entry| entry["name"].as_str().unwrap())
        .collect();
    assert_eq!(names, ["client", "admin"]);
    assert_refused(
        &ask(&fleet, &["credential", "revoke", "worker"]),
        "no credential named `worker`",
    );
}

#[test]
fn setting_client_ca_makes_client_certificates_mandatory() {
    let mut fleet = secure();
    fleet.kill_coordinator();
    fleet.restart_with(&["--client-ca", "roundhouse_data/security/ca.pem"]);
    let worker = fleet.access_file("worker");
    for ran in refusals(&fleet, &["--access", text(&worker)]) {
        assert_refused(&ran, "refuses an encrypted connection: CertificateRequired");
        assert!(
            ran.stderr
                .contains("`coordinator cert new --client NAME --access-file FILE`"),
            "{}",
            ran.stderr
        );
    }
    for role in ["worker", "admin"] {
        let file = fleet.access_file(role);
        assert_code(
            &ask(
                &fleet,
                &["cert", "new", "--client", role, "--access-file", text(&file)],
            ),
            0,
        );
    }
    fleet.join(&BOTH, &[]);
    assert_code(&fleet.client(&SUBMIT), 0);
}

#[test]
fn access_files_are_updated_for_custom_certificate() {
    let (mut fleet, other) = (secure(), secure());
    fleet.kill_coordinator();
    // Use another coordinator's certificate as a stand-in for one that the operator supplies.
    let brought = other.place.path().join("roundhouse_data/security");
    let (certificate, ca) = (brought.join("server.pem"), brought.join("ca.pem"));
    fleet.restart_with(&[
        "--tls-cert",
        text(&certificate),
        "--tls-key",
        text(&certificate),
        "--tls-ca",
        text(&ca),
    ]);
    fleet.wait_for_output("the address of this coordinator has changed", 1);
    let ca = fs::read_to_string(ca).unwrap();
    assert_eq!(json(&fleet.access_file("client"))["ca"], ca);
    assert_code(&fleet.client(&["status"]), 0);
}
