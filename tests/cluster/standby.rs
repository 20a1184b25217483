//! Tests of a coordinator and a standby that share a store in PostgreSQL.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::ModelServer;
use roundhouse_tests::model_server::sessions::answering_sessions;
use roundhouse_tests::monitoring::{address_in, page};
use roundhouse_tests::postgres::{PASSWORD, PostgresServer, own_address};
use roundhouse_tests::processes::{freeze, terminate, thaw};
use roundhouse_tests::proxy::{Network, Proxy};
use roundhouse_tests::run_outcome::{assert_calls_are_unique, calls, run_outcome};
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, entries, json, printed_command, wait_until};

use super::losses::{SUBMIT, bundled, join, undisturbed};
use super::{assert_code, run_dir, text_of, write_sums};

pub(super) const ACTIVE: &str = "listens on";
pub(super) const STANDBY: &str = "waiting as a standby";
/// Ends the lease of a coordinator that was killed.
pub(super) const EXPIRE: &str = "UPDATE roundhouse_lease SET until = '-infinity'";

/// Starts a coordinator in `place` on the store at `url`.
pub(super) fn spawn(place: TestDir, (postgres, url): (&PostgresServer, &str), flags: &[&str]) -> Fleet {
    let password = postgres.password_file();
    let store = [
        "--store",
        url,
        "--store-password-file",
        password.to_str().unwrap(),
    ];
    Fleet::spawn_at(place, own_address(), &[&store, flags].concat())
}

/// Runs a command that has the store's password in its environment.
fn command(place: &TestDir, words: &str) -> ProcessOutput {
    let mut command = place.command(&coordinator());
    ProcessOutput::of(
        command
            .args(words.split(' '))
            .env("PGPASSWORD", PASSWORD)
            .output()
            .unwrap(),
    )
}

/// An active coordinator and its standby, in the middle of a run.
struct Drill {
    /// The active coordinator, with the workers and the client.
    first: Fleet,
    second: Fleet,
    /// The network between both coordinators and PostgreSQL.
    network: Proxy,
    postgres: PostgresServer,
    is_model_paused: Arc<AtomicBool>,
}

impl Drill {
    /// Lets the model answer the calls that were in flight when the fault began.
    fn release_calls(&self) {
        self.is_model_paused.store(false, Ordering::SeqCst);
    }

    /// Causes `fault` after a third of a run's calls, and checks that the run ends like an undisturbed one.
    fn run(fault: impl FnOnce(&mut Self)) {
        let Some(postgres) = PostgresServer::start() else {
            return;
        };
        let (expected, served_once) = undisturbed();
        let (answer, is_model_paused) = (answering_sessions(), Arc::new(AtomicBool::new(true)));
        let (is_paused, third) = (Arc::clone(&is_model_paused), served_once.answers / 3);
        let model = ModelServer::start(move |request| {
            let may_answer = || (request.number as u64) < third || !is_paused.load(Ordering::SeqCst);
            wait_until("the fault has begun", may_answer);
            answer(request)
        });
        let network = Proxy::in_front_of(postgres.address);
        let url = PostgresServer::url_at(network.address());
        let mut first = spawn(TestDir::new(), (&postgres, &url), &[]);
        first.wait_for_output(ACTIVE, 1);
        let second = spawn(TestDir::new(), (&postgres, &url), &[]);
        second.wait_for_output(STANDBY, 1);
        first.url = format!("{},{}", first.url, second.url);
        join(&mut first, &model);
        let mut submit = first.spawn_client("submit", &[&SUBMIT[..], &["--problems", &bundled()]].concat());
        // With a free slot, an assignment could be lost on its way, and the successor would count a possible call for it.
        wait_until("all four slots wait for the model", || {
            model.calls_n() as u64 >= third + 4
        });

        let mut drill = Self {
            first,
            second,
            network,
            postgres,
            is_model_paused,
        };
        fault(&mut drill);
        let fleets = [&drill.first, &drill.second];
        let logs = || fleets.map(Fleet::coordinator_output).join("\n") + &text_of(&drill.first, "submit.err");
        assert!(submit.wait().unwrap().success(), "{}", logs());
        let finished = fleets.map(|fleet| fleet.place.path().join("baseline_outputs"));
        let finished = finished
            .iter()
            .flat_map(|outputs| entries(outputs).into_iter().map(|run| outputs.join(run)));
        let finished = Vec::from_iter(finished.filter(|run| run.join("summary.json").exists()));
        let [run_dir] = &finished[..] else {
            panic!("{finished:?}\n{}", logs())
        };
        assert_eq!(run_outcome(run_dir), expected);
        assert_calls_are_unique(run_dir);
        // The workers kept their jobs, so not even the calls in flight were repeated.
        let usage = &json(&run_dir.join("summary.json"))["summary"]["token_usage"];
        let ledger_n = fs::read_to_string(run_dir.join("ledger.jsonl"))
            .unwrap()
            .lines()
            .count();
        assert_eq!(
            [model.calls_n(), ledger_n, calls(run_dir).len()],
            [served_once.answers as usize; 3]
        );
        assert_eq!(usage["calls_unaccounted"], 0);
        assert!(!logs().contains(PASSWORD));
    }
}

#[test]
fn standby_replaces_a_lost_host() {
    Drill::run(|drill| {
        drill.first.kill_coordinator();
        for dir in ["roundhouse_data", "baseline_outputs"] {
            fs::remove_dir_all(drill.first.place.path().join(dir)).unwrap();
        }
        drill.release_calls();
    });
}

#[test]
fn thawed_coordinator_becomes_a_standby() {
    Drill::run(|drill| {
        let pid = drill.first.coordinator_pid().unwrap();
        freeze(pid);
        drill.release_calls();
        // The workers must find the successor while the frozen coordinator's port still accepts connections.
        drill.second.wait_for_output("joined: gen", 1);
        thaw(pid);
        drill.first.wait_for_output(STANDBY, 1);
        assert!(std::net::TcpStream::connect(drill.first.address().split(',').next().unwrap()).is_err());
    });
}

#[test]
fn run_survives_a_killed_store() {
    Drill::run(|drill| {
        drill.postgres.kill();
        drill.release_calls();
        drill.second.wait_for_output("cannot use the store", 1);
        drill.postgres.restart(&[]);
    });
}

fn copy_files(from: &Path, to: &Path, names: &[&str]) {
    fs::create_dir_all(to).unwrap();
    for name in names {
        fs::copy(from.join(name), to.join(name)).unwrap();
    }
}

#[test]
fn credentials_and_revocations_reach_the_successor() {
    let Some(postgres) = PostgresServer::start() else {
        return;
    };
    let store = (&postgres, &*postgres.url());
    let security = |place: &TestDir| place.path().join("roundhouse_data/security");
    let mut first = spawn(TestDir::new(), store, &["--secure"]);
    first.wait_for_output(ACTIVE, 1);
    // The store has credentials, so a standby needs the CA even without `--secure`.
    let (status, output) = spawn(TestDir::new(), store, &[]).wait_for_coordinator_with_output();
    assert!(
        !status.success() && output.contains("lacks the certificate authority"),
        "{output}"
    );
    let place = TestDir::new();
    copy_files(&security(&first.place), &security(&place), &["ca.pem", "ca.key"]);
    let tagged = postgres.url() + "?application_name=second";
    let second = spawn(place, (&postgres, &tagged), &["--metrics", "127.0.0.1:0"]);
    second.wait_for_output(STANDBY, 1);
    let metrics = address_in(&second.coordinator_output()).unwrap();
    assert_eq!(page(&metrics, "/health").0, 503);
    assert!(page(&metrics, "/metrics").1.contains("\nroundhouse_standby 1"));

    // A standby outlasts a refused password, and reports that it cannot take over meanwhile.
    let is_ready = || {
        page(&metrics, "/metrics")
            .1
            .contains("\nroundhouse_standby_ready 1")
    };
    assert!(is_ready());
    fs::write(postgres.password_file(), "outdated").unwrap();
    postgres.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'second'");
    second.wait_for_output("; retrying\nhint: give the password", 1);
    assert!(!is_ready());
    fs::write(postgres.password_file(), PASSWORD).unwrap();
    wait_until("the standby is ready again", is_ready);

    // Either host can change the credentials.
    let both = format!("{},{}", second.url, first.url).replace("http", "https");
    let new = format!("credential new --role client --name anna --address {both}");
    assert_code(&command(&second.place, &new), 0);
    let anna = format!(
        "status --access {}",
        security(&second.place).join("access/anna.access").display()
    );
    let client = format!(
        "status --coordinator {both} --access {}",
        first.access_file("client").display()
    );
    wait_until("the new credential works", || {
        command(&second.place, &anna).code == Some(0)
    });
    assert_code(&command(&second.place, &client), 0);
    assert_code(&command(&first.place, "credential revoke client"), 0);

    terminate(first.coordinator_pid().unwrap());
    assert!(first.wait_for_coordinator().success());
    second.wait_for_output(ACTIVE, 1);
    second.wait_for_output("these access files are not on this host", 1);
    assert_code(&command(&second.place, &anna), 0);
    wait_until("the revoked credential is refused", || {
        command(&second.place, &client).stderr.contains("it was revoked")
    });
    assert_eq!(page(&metrics, "/health").0, 200);
    let stored = postgres.sql("SELECT convert_from(content, 'UTF8') FROM roundhouse_files");
    assert!(
        stored.contains("anna") && !stored.contains("PRIVATE KEY") && !stored.contains("rh_"),
        "{stored}"
    );
}

#[test]
fn backups_move_a_fleet_between_stores() {
    let Some(postgres) = PostgresServer::start() else {
        return;
    };
    let finish = |fleet: &mut Fleet, limit: &str| {
        fleet.join(&["--role", "gen,eval"], &[]);
        assert_code(
            &fleet.client(&["submit", "--model", "reference", "--wait", "--limit", limit]),
            0,
        );
        assert_code(&command(&fleet.place, "backup backup.tar.zst"), 0);
    };
    let restore = |from: &Fleet, flags: &str| {
        let (place, backup) = (TestDir::new(), from.place.path().join("backup.tar.zst"));
        let restored = command(&place, &format!("restore {}{flags}", backup.display()));
        (place, restored)
    };
    let mut embedded = Fleet::start_with(&["--secure"]);
    finish(&mut embedded, "1");
    let to_store = format!(
        " --store {} --store-password-file {}",
        postgres.url(),
        postgres.password_file().display()
    );
    let (place, restored) = restore(&embedded, &to_store);
    assert_code(&restored, 0);
    assert_eq!(
        entries(&place.path().join("roundhouse_data")),
        ["lock", "security", "store.json"]
    );
    let (again, refused) = restore(&embedded, &to_store);
    assert!(
        refused.stderr.contains("has used this store already") && again.entries().is_empty(),
        "{}",
        refused.stderr
    );
    let refused = command(&place, "repair");
    assert!(refused.stderr.contains("is in PostgreSQL"), "{}", refused.stderr);

    // The data directory remembers its store.
    let mut shared = Fleet::start_in(place, &[], &[]);
    finish(&mut shared, "2");
    let (place, restored) = restore(&shared, "");
    assert_code(&restored, 0);
    drop(postgres);
    let back = Fleet::start_in(place, &[], &[]);
    let id = |fleet: &Fleet| text_of(fleet, "roundhouse_data/coordinator-id");
    assert_eq!(id(&back), id(&embedded));
    let outputs = back.place.path().join("baseline_outputs");
    let finished = || {
        Vec::from_iter(
            entries(&outputs)
                .into_iter()
                .filter(|run| outputs.join(run).join("summary.json").exists()),
        )
    };
    wait_until("both run directories are written", || finished().len() == 2);
    assert_eq!(
        run_outcome(&outputs.join(&finished()[0])),
        run_outcome(&run_dir(&embedded))
    );
    assert_eq!(run_outcome(&outputs.join(&finished()[1])).len(), 2);
    let status = format!(
        "status --coordinator {} --access {}",
        back.url,
        embedded.access_file("client").display()
    );
    assert_code(&command(&back.place, &status), 0);
}

mod sweeps {
    use super::*;

    #[test]
    fn run_survives_a_cut_off_store() {
        Drill::run(|drill| {
            let began = Instant::now();
            drill.network.set(Network::Silent);
            drill.release_calls();
            drill.first.wait_for_output("could not renew its lease", 1);
            wait_until("the outage is over", || {
                began.elapsed() >= Duration::from_secs(30)
            });
            drill.network.set(Network::Open);
        });
    }

    #[test]
    fn compact_frees_deleted_runs_and_keeps_the_rest() {
        let Some(postgres) = PostgresServer::start() else {
            return;
        };
        let mut fleet = spawn(TestDir::new(), (&postgres, &postgres.url()), &["--fleet", "lab"]);
        fleet.wait_for_output(ACTIVE, 1);
        let (small, large) = (
            write_sums(&fleet.place, 2),
            fleet.place.path().join("large.jsonl"),
        );
        let input = String::from_iter((0..1_400_000_u64).map(|n| format!("{} ", n * n % 999_983)));
        let mut problem: serde_json::Value = serde_json::from_str(&crate::cluster::sums(1)).unwrap();
        problem["private_tests"]["input"][0] = input.into();
        fs::write(&large, problem.to_string()).unwrap();
        let submit = |problems: &Path, more: &[&str]| {
            let ran = fleet.client(&[&["submit", "--problems", problems.to_str().unwrap()], more].concat());
            assert_code(&ran, 0);
            ran
        };
        assert!(
            submit(&large, &["--model", "m"])
                .stderr
                .contains("note: uploading 9.")
        );
        assert_code(&fleet.client(&["runs", "delete", "--force", "last"]), 0);
        submit(&small, &["--model", "reference"]);

        let other_host = TestDir::new();
        let data = |place: &TestDir| place.path().join("roundhouse_data");
        copy_files(&data(&fleet.place), &data(&other_host), &["store.json", "lock"]);
        let refused = command(&other_host, "compact");
        assert!(
            refused.stderr.contains("is in use by process"),
            "{}",
            refused.stderr
        );
        terminate(fleet.coordinator_pid().unwrap());
        fleet.wait_for_coordinator();
        let megabytes = || postgres.sql("SELECT pg_total_relation_size('roundhouse_blobs') / 1000000");
        for (words, is_freed) in [("compact --dry-run", false), ("compact", true)] {
            postgres.sql(EXPIRE);
            assert_code(&command(&fleet.place, words), 0);
            let is_cached = data(&fleet.place).join("cache").exists();
            assert_eq!((megabytes() == "0", !is_cached), (is_freed, is_freed));
        }

        fleet.restart_coordinator();
        fleet.join(&["--role", "gen,eval"], &[]);
        let again = [
            "submit",
            "--problems",
            small.to_str().unwrap(),
            "--model",
            "reference",
        ];
        assert!(fleet.client(&again).stderr.contains("was submitted before"));
        assert_code(
            &fleet.client(&[&again[..], &["--wait", "--fail-under", "100"]].concat()),
            0,
        );
    }

    #[test]
    fn unusable_store_is_named_with_its_cause() {
        let Some(mut postgres) = PostgresServer::start() else {
            return;
        };
        let (place, url) = (TestDir::new(), postgres.url());
        let refusal = |flags: &str, code, expected: &str| {
            let ran = command(&place, &format!("start --listen 127.0.0.1:0 {flags}"));
            assert_code(&ran, code);
            assert!(
                ran.stderr.contains(expected) && !ran.stderr.contains("secret"),
                "{}",
                ran.stderr
            );
            ran.stderr
        };
        fs::write(place.path().join("wrong"), "secret").unwrap();
        refusal(
            &format!("--store {url} --store-password-file wrong"),
            1,
            "password authentication failed",
        );
        refusal(
            &format!("--store {}", url.replace('@', ":secret@")),
            2,
            "contains a password",
        );
        refusal(&format!("--store {url}x"), 1, "\"postgresx\" does not exist");
        refusal(
            &format!("--store {url}?sslmode=require"),
            1,
            "server does not support TLS",
        );
        fs::create_dir(place.path().join("embedded")).unwrap();
        fs::write(place.path().join("embedded/events.jsonl"), "").unwrap();
        refusal(
            &format!("--store {url} --data-dir embedded"),
            1,
            "without `--store`",
        );

        // The printed statement grants the missing right.
        postgres.sql(&format!(
            "CREATE USER lab PASSWORD '{PASSWORD}'; REVOKE CREATE ON SCHEMA public FROM PUBLIC"
        ));
        let as_lab = url.replace("roundhouse@", "lab@");
        let refused = refusal(&format!("--store {as_lab}"), 1, "lacks a right on the schema");
        postgres.sql(printed_command(&refused, "GRANT"));
        spawn(TestDir::new(), (&postgres, &as_lab), &[]).wait_for_output(ACTIVE, 1);

        for keys in ["keys", "other"] {
            let certificate = format!("cert new --data-dir {keys} --name {}", postgres.address.ip());
            assert_code(&command(&place, &certificate), 0);
        }
        postgres.restart_with_tls(&place.path().join("keys/security/server.pem"));
        refusal(
            &format!("--store {url}?sslrootcert=other/security/ca.pem"),
            1,
            "invalid peer certificate",
        );
        let with_own_ca = format!(
            "{url}?sslrootcert={}",
            place.path().join("keys/security/ca.pem").display()
        );
        postgres.sql(EXPIRE);
        spawn(TestDir::new(), (&postgres, &with_own_ca), &[]).wait_for_output(ACTIVE, 1);

        // The first recipe of PostgreSQL's manual is refused, and the printed one works.
        let mut use_recipe = |recipe: &str| {
            assert_code(
                &place.shell(&format!("{recipe} && cat server.crt server.key > server.pem")),
                0,
            );
            postgres.restart_with_tls(&place.path().join("server.pem"));
        };
        let trusted = format!("{url}?sslrootcert={}", place.path().join("server.crt").display());
        use_recipe("openssl req -new -x509 -nodes -out server.crt -keyout server.key -subj /CN=localhost");
        let refused = refusal(&format!("--store {trusted}"), 1, "`subjectAltName`");
        use_recipe(printed_command(&refused, "openssl"));
        postgres.sql(EXPIRE);
        let fleet = spawn(TestDir::new(), (&postgres, &trusted), &[]);
        fleet.wait_for_output(ACTIVE, 1);
        let encrypted = "SELECT bool_and(ssl) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE application_name = 'roundhouse'";
        assert_eq!(postgres.sql(encrypted), "t");
    }
}
