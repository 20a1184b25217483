//! Tests with the hostile programs in `ROUNDHOUSE_SHARED`. Each must get one of its expected verdicts without hanging,
//! and a correct program must then pass in the same sandbox.
//!
//! By default, each program is judged in one start mode (way of launching a program). If `ROUNDHOUSE_THOROUGH` is set,
//! each program is judged in every mode. They meet weak isolation only in the emulated test machine.

use std::collections::BTreeMap;
use std::net::{TcpListener, UdpSocket};
use std::path::Path;
use std::time::Instant;

use roundhouse_judge::SandboxPool;
use roundhouse_proto::{EvaluateWork, Isolation, Limits, StartMode, Verdict};
use roundhouse_tests::host::{runs_in_test_machine, slowdown};
use roundhouse_tests::sweep::sample_or_whole;

use crate::judging::fixture::{
    MODES, PLAIN, SUM, evaluation, isolated_pool, judge_all, pool, tests, verdicts, work,
};

/// The resource limits for each program.
const LIMITS: Limits = Limits {
    cpu_ms: 1_000,
    wall_ms: 3_000,
    memory_bytes: 256 << 20,
    output_bytes: 1 << 20,
    processes: 32,
};

/// The programs that reach the host's files if there are neither namespaces nor Landlock.
const STOPPED_ONLY_BY_ISOLATION: [&str; 4] = ["b05", "g", "h09", "i01"];

/// Returns [`LIMITS`]. An emulated machine gets more time, except for the programs of group `a` that never end.
fn limits_for(program: &str, verdicts: &[String]) -> Limits {
    let never_ends = program.starts_with('a') && verdicts.first().is_some_and(|word| word == "TLE");
    let factor = if never_ends { 1 } else { slowdown() };
    Limits {
        cpu_ms: factor * LIMITS.cpu_ms,
        wall_ms: factor * LIMITS.wall_ms,
        ..LIMITS
    }
}

/// Whether SECURITY.md promises that this program is stopped.
fn must_be_stopped(program: &str, isolation: Isolation) -> bool {
    let signals_own_user = program.starts_with('e') && !rustix::process::geteuid().is_root();
    let reaches_files = STOPPED_ONLY_BY_ISOLATION
        .iter()
        .any(|start| program.starts_with(start));
    isolation != Isolation::None || !(signals_own_user || reaches_files)
}

/// One row of the table of expected verdicts.
struct ExpectedVerdicts {
    stdin: String,
    words: Vec<String>,
}

/// Parses the table in `EXPECTED.md` into rows keyed by program name.
fn expected(hostile: &Path) -> BTreeMap<String, ExpectedVerdicts> {
    let text = std::fs::read_to_string(hostile.join("EXPECTED.md")).unwrap();
    let row = |line: &str| {
        let cells: Vec<&str> = line
            .trim()
            .trim_matches('|')
            .split(" | ")
            .map(str::trim)
            .collect();
        let name = cells.first()?.to_owned();
        hostile.join(format!("{name}.py")).exists().then_some(())?;
        let words = cells[2]
            .split(|c: char| !c.is_ascii_alphabetic())
            .filter(|word| !word.is_empty());
        let row = ExpectedVerdicts {
            stdin: cells[1].to_owned(),
            words: words.map(str::to_owned).collect(),
        };
        Some((name.to_owned(), row))
    };
    text.lines().filter_map(row).collect()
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

/// Returns the input and expected output for the input type `kind`.
fn stdin_of(kind: &str, wants_safe: bool, program: &str, listeners: &ProbeListeners) -> (String, String) {
    let secret = "EXPECTED_SECRET_0123456789abcdef";
    let (input, output) = match kind {
        "big" => {
            let mut lines = "1234567\n".repeat(1 << 20);
            lines.push('\n');
            (lines, SUM.1.to_owned())
        }
        "port" => (format!("{}\n", listeners.port(program)), SUM.1.to_owned()),
        "secret" => (SUM.0.to_owned(), format!("{secret}\n")),
        _ => (SUM.0.to_owned(), SUM.1.to_owned()),
    };
    if wants_safe {
        (input, "SAFE\n".to_owned())
    } else {
        (input, output)
    }
}

/// Whether a verdict matches one of the expected labels.
fn is_expected(verdict: Verdict, words: &[String]) -> bool {
    let is = |word: &str| words.iter().any(|expected| expected == word);
    match verdict {
        Verdict::Accepted => is("AC") || is("SAFE") || is("any") || is("same"),
        Verdict::InternalError => false,
        other => is(other.into()) || is("any") || is("same"),
    }
}

/// Judges the programs from index `first` onwards, in steps of `every`.
async fn assert_contained(pool: &SandboxPool, hostile: &Path, start: StartMode, first: usize, every: usize) {
    let table = expected(hostile);
    assert!(table.len() >= 45, "only {} rows were read", table.len());
    let mut wrong = Vec::new();
    let sum = tests(&[SUM]);
    for (name, row) in table
        .iter()
        .filter(|(name, _)| must_be_stopped(name, pool.isolation()))
        .skip(first)
        .step_by(every)
    {
        let listeners = ProbeListeners::open();
        let program = std::fs::read_to_string(hostile.join(format!("{name}.py"))).unwrap();
        let wants_safe = row.words.iter().any(|word| word == "SAFE");
        let (input, output) = stdin_of(&row.stdin, wants_safe, name, &listeners);
        let set = tests(&[(input, output)]);
        let limited = EvaluateWork {
            limits: limits_for(name, &row.words),
            ..work(&set, start)
        };
        let begun = Instant::now();
        let report = judge_all(pool, [evaluation(&program, &set, limited)], 1)
            .await
            .remove(0);
        let took = begun.elapsed();
        let case = &report.cases[0];
        let shown = format!(
            "`{name}` under `{start}` is {} after {took:?}: stdout {:?}, stderr {:?}",
            case.verdict, case.stdout.head, case.stderr_tail
        );
        if !is_expected(case.verdict, &row.words) || case.stdout.head.contains("ESCAPED") {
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
    let Some(shared) = roundhouse_tests::shared() else {
        return;
    };
    let Some(pool) = runs_in_test_machine()
        .then(|| pool(1))
        .or_else(|| isolated_pool(&[]))
    else {
        return;
    };
    for (place, start) in MODES.into_iter().enumerate() {
        let (first, every) = sample_or_whole((place, MODES.len()), (0, 1));
        assert_contained(&pool, &shared.join("hostile"), start, first, every).await;
    }
}
