//! Checks that hostile clients cannot disrupt a cluster. While invalid, slow or silent peers are connected, a run must
//! produce its usual result, a new worker must be able to join, and the coordinator's memory must stay bounded.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;

use roundhouse_proto::link::{Hello, WorkerMsg};
use roundhouse_proto::wire::v1;
use roundhouse_proto::{Digest, Role};
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::peer::{PREFACE, Peer, connect_tcp, wire};
use roundhouse_tests::rng::SeededRng;
use roundhouse_tests::run_outcome::run_outcome;
use roundhouse_tests::{TestDir, wait_until};

use super::{assert_code, run_dir, text_of};

const BOTH: [&str; 4] = ["--role", "gen,eval", "--slots", "2"];
const SUBMIT: [&str; 6] = ["submit", "--model", "reference", "--limit", "3", "--wait"];
/// Limit for the coordinator's peak memory.
const MEMORY_MAX_KB: u64 = 256 << 10;
/// The coordinator's open file limit in this test. The test also opens this many connections to the coordinator.
const FILES: usize = 200;
const CONNECTIONS: usize = 300;

/// Asserts that a run completes and a worker can join while `hostile` is active.
fn assert_serving<T>(fleet: &mut Fleet, hostile: impl FnOnce(&Fleet) -> T) {
    let alone = TestDir::new();
    assert_code(
        &alone.coordinator(&["run", "--model", "reference", "--limit", "3"]),
        0,
    );
    let mut submit = fleet.spawn_client("submit", &SUBMIT);
    let hostile_guard = hostile(fleet);
    let worker = fleet.join(&BOTH, &[]);
    wait_until("a new worker joins", || {
        fleet.worker_output(worker).contains("joined ")
    });
    let mut ended = None;
    wait_until("the run ends", || {
        ended = submit.try_wait().unwrap();
        ended.is_some()
    });
    assert!(ended.unwrap().success(), "{}", text_of(fleet, "submit.err"));
    assert_eq!(run_outcome(&run_dir(fleet)), run_outcome(&alone.run_dir()));
    let memory = peak_memory_kb(fleet.coordinator_pid().unwrap());
    assert!(memory < MEMORY_MAX_KB, "the coordinator took {memory} KiB");
    drop(hostile_guard);
}

/// Peak memory of a process, in KiB.
fn peak_memory_kb(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let most = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let most = most.unwrap().trim().trim_end_matches(" kB");
    most.parse().unwrap()
}

fn hello() -> v1::WorkerMsg {
    let hello = Hello {
        build: "9.9".to_owned(),
        worker: "00000000-0000-4000-8000-000000000007".parse().unwrap(),
        process: roundhouse_proto::ProcessId(uuid::Uuid::nil()),
        session_languages: Vec::new(),
        allows_method_arguments: false,
        libraries: None,
        allows_loopback: false,
        name: "stranger".to_owned(),
        slots: BTreeMap::from([(Role::Gen, 64)]),
        languages: Vec::new(),
        isolation: None,
        cores: 1,
        boot_id: "another".to_owned(),
        cpu_limits: Default::default(),
        labels: BTreeMap::new(),
        endpoints: Vec::new(),
        time_limit_ms: None,
        test_sets: Vec::new(),
        methods: Vec::new(),
    };
    WorkerMsg::Hello(hello).into()
}

/// Connects peers that send every kind of invalid input.
fn send_garbage(fleet: &Fleet) -> Vec<Peer> {
    let mut rng = SeededRng::new(5);
    for _ in 0..50 {
        let length = rng.below(4_096);
        let bytes: Vec<u8> = (0..length).map(|_| rng.number().to_le_bytes()[0]).collect();
        // Ignore write errors here and below, because the coordinator may close the connection.
        let _ = connect_tcp(fleet).write_all(&bytes);
        let _ = wire(fleet).write_all(&bytes);
        let _ = wire(fleet).write_all(&[PREFACE, &bytes].concat());
    }
    let _ = wire(fleet).write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n");
    // A long, incomplete TLS ClientHello.
    let _ = connect_tcp(fleet).write_all(&[&[22, 3, 1, 64, 0, 1, 0, 63, 252, 3, 3][..], &[7; 900]].concat());

    let mut peers = Vec::new();
    for (role, method) in [
        ("worker", "Link/Link"),
        ("worker", "Blobs/Write"),
        ("admin", "ControlPlane/Submit"),
        ("admin", "ControlPlane/Nothing"),
    ] {
        let mut peer = Peer::begin(fleet, role, 0);
        let stream = peer.call(method);
        peer.send_bytes(stream, 20, &[0xff; 20]);
        let stream = peer.call(method);
        let long = vec![0; 64 << 20];
        peer.send_bytes(stream, long.len(), &long);
        peers.push(peer);
    }
    let mut guessing = Peer::begin(fleet, "admin", 1 << 16);
    for n in 0..300 {
        guessing.set_credential(&format!("rh_{n:064}"));
        guessing.call("ControlPlane/ListRuns");
        guessing.listen();
    }
    peers.push(guessing);
    peers
}

#[test]
fn tls_cluster_survives_garbage_input() {
    assert_serving(&mut Fleet::start_with(&["--secure"]), send_garbage);
}

/// Opens more connections than the coordinator has file descriptors. The connections stay open and send either nothing
/// or a partial handshake.
fn exhaust_files(flags: &[&str]) {
    let few_files = format!("ulimit -n {FILES} && exec \"$0\" \"$@\"");
    let prefix = ["sh", "-c", &few_files].map(str::to_owned);
    let mut fleet = Fleet::start_in(TestDir::new(), &prefix, flags);
    let first = fleet.join(&BOTH, &[]);
    wait_until("a worker joins", || {
        fleet.worker_output(first).contains("joined ")
    });
    assert_serving(&mut fleet, |fleet| {
        let connect = |n: usize| {
            let mut stream = connect_tcp(fleet);
            let half: &[u8] = match n % 3 {
                0 => b"",
                1 => &PREFACE[..9],
                _ => &[22, 3, 1, 2, 0, 1],
            };
            let _ = stream.write_all(half);
            stream
        };
        (0..CONNECTIONS).map(connect).collect::<Vec<_>>()
    });
    let output = fleet.worker_output(first);
    assert!(
        !output.contains(" again as "),
        "the worker was disconnected:\n{output}"
    );
}

#[test]
fn partial_tls_handshakes_cannot_exhaust_descriptors() {
    exhaust_files(&["--secure"]);
}

#[test]
fn worker_that_stops_reading_loses_its_jobs() {
    let mut fleet = Fleet::start_with(&["--grace-gen", "1", "--grace-eval", "1"]);
    assert_serving(&mut fleet, |fleet| {
        let mut peer = Peer::begin(fleet, "worker", 0);
        let link = peer.call("Link/Link");
        peer.send_message(link, &hello());
        let (running, spooled) = (Vec::new(), Vec::new());
        peer.send_message(
            link,
            &v1::WorkerMsg::from(WorkerMsg::Inventory {
                running,
                spooled,
                is_leaving: false,
            }),
        );
        let (role, n) = (Role::Gen, 64);
        peer.send_message(link, &v1::WorkerMsg::from(WorkerMsg::Credit { role, n }));
        wait_until("it is assigned sessions", || {
            fleet
                .client(&["workers", "--json"])
                .stdout
                .contains("\"busy\": 3")
        });
        let ping = |seq| v1::WorkerMsg::from(WorkerMsg::Ping { seq });
        for seq in 0..2_000 {
            peer.send_message(link, &ping(seq));
        }
        let staying = peer.keep_open(move |peer| peer.send_message(link, &ping(2_000)));
        wait_until("its connection closes", || staying.has_ended());
    });
}

#[test]
fn slow_uploads_do_not_delay_sessions() {
    let mut fleet = Fleet::start();
    assert_serving(&mut fleet, |fleet| {
        let mut peer = Peer::begin(fleet, "worker", 1 << 16);
        let piece = |n: u8, offset: u64| v1::Chunk {
            digest: Digest::compute(&[n]).0.to_vec().into(),
            offset,
            total_bytes: 1 << 20,
            data: vec![n].into(),
        };
        let uploads: Vec<(u8, u32)> = (0..100).map(|n| (n, peer.call("Blobs/Write"))).collect();
        // Each time the peer has checked for incoming data, it sends one byte, cycling through the upload streams.
        let mut sent_n = 0;
        peer.keep_open(move |peer| {
            let (n, stream) = uploads[sent_n % uploads.len()];
            peer.send_message(stream, &piece(n, (sent_n / uploads.len()) as u64));
            sent_n += 1;
        })
    });
}

#[test]
fn endless_prompt_template_fails_only_its_own_run() {
    let mut fleet = Fleet::start();
    super::write_sums(&fleet.place, 1);
    fleet.join(&["--role", "gen,eval"], &[]);

    // The check before a submission does not reach this branch.
    let endless = "Solve it.{% if 'Read one number' in statement %}\
                   {% for a in range(99999) %}{% for b in range(99999) %}{% endfor %}{% endfor %}{% endif %}";
    let prompts = fleet.place.path().join("prompts");
    std::fs::create_dir(&prompts).unwrap();
    std::fs::write(prompts.join("coder.j2"), endless).unwrap();
    let submit = [
        "submit",
        "--problems",
        "sums.jsonl",
        "--model",
        "reference",
        "--method",
        "direct",
        "--wait",
    ];

    let failed = fleet.client(&[&submit[..], &["--prompts", "prompts"]].concat());
    let printed = failed.stdout + &failed.stderr;
    roundhouse_tests::assert_has(&printed, "the prompt `coder` exceeds its bounds");
    super::assert_code(&fleet.client(&submit), 0);
}

mod sweeps {
    use super::*;

    #[test]
    fn cluster_survives_garbage_input() {
        assert_serving(&mut Fleet::start(), send_garbage);
    }

    #[test]
    fn idle_connections_cannot_exhaust_descriptors() {
        exhaust_files(&[]);
    }
}
