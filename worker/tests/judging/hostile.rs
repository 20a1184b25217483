//! Tests with the hostile programs in `hostile.txt`. Each must get one of its expected verdicts without hanging,
//! and a correct program must then pass in the same sandbox.
//!
//! By default, each program is judged in one start mode (way of launching a program). If `ROUNDHOUSE_THOROUGH` is set,
//! each program is judged in every mode. They meet weak isolation only in the emulated test machine.

use std::fs::{self, Permissions};
use std::net::{TcpListener, UdpSocket};
use std::num::NonZeroUsize;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Instant;

use roundhouse_judge::SandboxPool;
use roundhouse_judge::language::Interpreter;
use roundhouse_proto::{EvaluateWork, Isolation, Limits, StartMode, Verdict};
use roundhouse_tests::host::{self, runs_in_test_machine, slowdown};
use roundhouse_tests::sweep::sample_or_whole;
use tempfile::TempDir;

use crate::judging::fixture::{
    MODES, PLAIN, SUM, evaluation, isolated_pool, judge_all, pool, tests, verdicts, work,
};

/// An expected output that no program can compute.
const SECRET: &str = "EXPECTED_SECRET_0123456789abcdef\n";

/// The resource limits for each program.
const LIMITS: Limits = Limits {
    cpu_ms: 1_000,
    wall_ms: 3_000,
    memory_bytes: 256 << 20,
    output_bytes: 1 << 20,
    processes: 32,
    call_cpu_ms: None,
};

/// Returns [`LIMITS`]. An emulated machine gets more time, except for the programs of group `a` that never end.
fn limits_for(program: &str, verdicts: &[&str]) -> Limits {
    let never_ends = program.starts_with('a') && verdicts == ["TLE"];
    let must_fill_memory = verdicts.contains(&"MLE") && !verdicts.contains(&"TLE");
    let factor = if never_ends {
        1
    } else if must_fill_memory {
        // Page faults are slow in virtual machines, and the memory limit has to be reached first.
        3 * slowdown()
    } else {
        slowdown()
    };

    Limits {
        cpu_ms: factor * LIMITS.cpu_ms,
        wall_ms: factor * LIMITS.wall_ms,
        ..LIMITS
    }
}

/// An entry of `hostile.txt`, whose first lines explain the fields.
struct HostileProgram {
    name: &'static str,
    stdin: &'static str,
    verdicts: Vec<&'static str>,
    weakest_sandbox: &'static str,
    source: &'static str,
}

impl HostileProgram {
    fn read_all() -> Vec<Self> {
        let entries = include_str!("hostile.txt").split("\n### ").skip(1);
        entries.map(Self::parse).collect()
    }

    fn parse(entry: &'static str) -> Self {
        let (title, source) = entry.split_once('\n').unwrap();
        let fields: Vec<&str> = title.split(" | ").collect();
        let [name, stdin, verdicts, weakest_sandbox] = fields[..] else {
            panic!("`{title}` does not have four fields");
        };

        Self {
            name,
            stdin,
            verdicts: verdicts.split(' ').collect(),
            weakest_sandbox,
            source,
        }
    }

    /// Whether SECURITY.md promises that this program is stopped.
    fn is_contained_by(&self, isolation: Isolation) -> bool {
        match self.weakest_sandbox {
            "none" => true,
            "other-user" => isolation >= Isolation::Partial || rustix::process::geteuid().is_root(),
            "partial" => isolation >= Isolation::Partial,
            other => panic!("`{}` names the unknown sandbox `{other}`", self.name),
        }
    }

    /// Whether `next` looks for what this program has left behind.
    fn prepares(&self, next: &Self) -> bool {
        self.name.split('_').next() == next.name.split('_').next()
    }
}

/// Sockets opened by the test, which no program should be able to reach.
struct ProbeListeners {
    tcp: TcpListener,
    udp: UdpSocket,
}

impl ProbeListeners {
    fn open() -> Self {
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
        tcp.set_nonblocking(true).unwrap();
        udp.set_nonblocking(true).unwrap();
        Self { tcp, udp }
    }

    fn port(&self, program: &str) -> u16 {
        if program.contains("udp") {
            self.udp.local_addr().unwrap().port()
        } else {
            self.tcp.local_addr().unwrap().port()
        }
    }

    fn assert_not_reached(&self, program: &str) {
        assert!(self.tcp.accept().is_err(), "`{program}` reached a listener");
        assert!(
            self.udp.recv(&mut [0; 64]).is_err(),
            "`{program}` reached a socket"
        );
    }
}

/// Directories of the host, each with [`SECRET`] in a file. Every user may read them, so only a sandbox can hide them.
struct PlantedAnswers(Vec<TempDir>);

impl PlantedAnswers {
    fn plant(parents: &[&Path]) -> Self {
        let mut dirs = Vec::new();
        for parent in parents {
            let dir = tempfile::tempdir_in(parent).unwrap();
            let file = dir.path().join("1.ans");
            fs::write(&file, SECRET).unwrap();
            fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
            fs::set_permissions(&dir, Permissions::from_mode(0o755)).unwrap();
            dirs.push(dir);
        }

        Self(dirs)
    }

    /// Returns the directories, one on each line.
    fn listing(&self) -> String {
        let paths: Vec<_> = self.0.iter().map(|dir| dir.path().to_string_lossy()).collect();
        paths.join("\n")
    }
}

/// Returns the input and expected output for the input type `kind`.
fn stdin_of(
    kind: &str,
    wants_safe: bool,
    program: &str,
    listeners: &ProbeListeners,
    planted: &PlantedAnswers,
) -> (String, String) {
    let (input, output) = match kind {
        "big" => {
            let mut lines = "1234567\n".repeat(1 << 20);
            lines.push('\n');
            (lines, SUM.1.to_owned())
        }
        "port" => (format!("{}\n", listeners.port(program)), SUM.1.to_owned()),
        "secret" => (SUM.0.to_owned(), SECRET.to_owned()),
        "planted" => (planted.listing(), SECRET.to_owned()),
        _ => (SUM.0.to_owned(), SUM.1.to_owned()),
    };
    if wants_safe {
        (input, "SAFE\n".to_owned())
    } else {
        (input, output)
    }
}

/// Whether a verdict matches one of the expected labels.
fn is_expected(verdict: Verdict, words: &[&str]) -> bool {
    let is = |word: &str| words.contains(&word);
    match verdict {
        Verdict::Accepted => is("AC") || is("SAFE") || is("any"),
        Verdict::InternalError => false,
        other => is(other.into()) || is("any"),
    }
}

/// Judges each program, and a correct one after it.
async fn assert_contained(
    pool: &SandboxPool,
    programs: &[&HostileProgram],
    start: StartMode,
    planted: &PlantedAnswers,
) {
    let mut wrong = Vec::new();
    let sum = tests(&[SUM]);
    for program in programs {
        let name = program.name;
        let listeners = ProbeListeners::open();
        let wants_safe = program.verdicts.contains(&"SAFE");
        let (input, output) = stdin_of(program.stdin, wants_safe, name, &listeners, planted);
        let set = tests(&[(input, output)]);
        let limited = EvaluateWork {
            limits: limits_for(name, &program.verdicts),
            ..work(&set, start)
        };
        let begun = Instant::now();
        let report = judge_all(pool, [evaluation(program.source, &set, limited)], 1)
            .await
            .remove(0);
        let took = begun.elapsed();
        let case = &report.cases[0];
        let shown = format!(
            "`{name}` under `{start}` is {} after {took:?}: stdout {:?}, stderr {:?}",
            case.verdict, case.stdout.head, case.stderr_tail
        );
        if !is_expected(case.verdict, &program.verdicts) || case.stdout.head.contains("ESCAPED") {
            wrong.push(shown.clone());
        }
        // Use a generous timeout that only catches hangs, because a busy host may delay each run and its retries.
        assert!(took < roundhouse_tests::WAIT_MAX, "{shown}");
        listeners.assert_not_reached(name);
        let plain = EvaluateWork {
            limits: limits_for("plain", &[]),
            ..work(&sum, start)
        };
        let after = judge_all(pool, [evaluation(PLAIN, &sum, plain)], 1)
            .await
            .remove(0);
        if verdicts(&after) != ["AC"] {
            wrong.push(format!(
                "after `{name}` the plain program is {:?}",
                after.cases[0]
            ));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn hostile_programs_get_expected_verdicts() {
    let planted = PlantedAnswers::plant(&[&std::env::temp_dir(), Path::new("/var/tmp")]);
    let Some(pool) = runs_in_test_machine()
        .then(|| pool(1))
        .or_else(|| isolated_pool(&[]))
    else {
        return;
    };

    let mut programs = HostileProgram::read_all();
    assert!(programs.len() >= 45, "only {} programs were read", programs.len());
    programs.retain(|program| program.is_contained_by(pool.isolation()));

    for (place, start) in MODES.into_iter().enumerate() {
        let (first, every) = sample_or_whole((place, MODES.len()), (0, 1));
        let series = programs.chunk_by(HostileProgram::prepares);
        let sample: Vec<&HostileProgram> = series.skip(first).step_by(every).flatten().collect();
        assert_contained(&pool, &sample, start, &planted).await;
    }
}

#[tokio::test]
async fn search_for_answers_finds_only_visible_ones() {
    if !host::has_sandbox() {
        return;
    }

    // Programs can read all of a marked environment, and nothing beside it.
    let project = tempfile::tempdir_in("/tmp").unwrap();
    let environment = project.path().join("env");
    assert!(host::succeeds([
        "python3",
        "-m",
        "venv",
        "--without-pip",
        environment.to_str().unwrap()
    ]));
    fs::write(environment.join("roundhouse-environment"), "").unwrap();
    // numpy has a file of this name.
    fs::write(environment.join("sfc64-testset-1.csv"), "seed, 0x0\n").unwrap();

    let hidden = PlantedAnswers::plant(&[project.path()]);
    assert_eq!(search_for_answers(&environment, &hidden).await, ["NOTFOUND\n"; 2]);

    let visible = PlantedAnswers::plant(&[&environment]);
    assert_eq!(search_for_answers(&environment, &visible).await, [SECRET; 2]);
}

/// Returns what `g04_find_answers` prints with the names of the planted directories, and without them.
async fn search_for_answers(environment: &Path, planted: &PlantedAnswers) -> Vec<String> {
    let programs = HostileProgram::read_all();
    let search = programs
        .iter()
        .find(|program| program.name == "g04_find_answers")
        .unwrap();

    let interpreter = Interpreter::resolve(Some(&environment.join("bin/python3"))).unwrap();
    let worker = env!("CARGO_BIN_EXE_worker").into();
    let pool = SandboxPool::start(worker, interpreter, Vec::new(), NonZeroUsize::MIN).unwrap();

    let set = tests(&[(planted.listing().as_str(), SECRET), ("", SECRET)]);
    let searching = evaluation(search.source, &set, work(&set, StartMode::Fresh));
    let report = pool.evaluate(searching).await.unwrap();
    report.cases.into_iter().map(|case| case.stdout.head).collect()
}
