//! Runs every corpus program in every start mode that uses a fork server, and compares the results with those of the
//! plain interpreter.

use std::num::NonZero;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use roundhouse_proto::StartMode;
use roundhouse_sandbox::ProcessTermination;

use crate::python::corpus::{Sample, sampled};
use crate::python::fixture::{Fixture, Outcome};
use crate::python::server::Server;

/// How many times one server runs each program. A later run would expose any state left by an earlier one.
const RUNS: usize = 2;

/// A way of running programs through a fork server. Its results are compared with the plain interpreter's.
enum ForkedRunner {
    /// A new server is started for each program.
    Fast,
    /// One server runs all programs.
    Natural(Box<Server>),
}

impl ForkedRunner {
    fn all(fixture: &Fixture) -> Vec<Self> {
        let mut natural = Server::start(fixture, StartMode::Natural);
        natural.prepare().unwrap();
        vec![Self::Fast, Self::Natural(Box::new(natural))]
    }

    fn mode(&self) -> StartMode {
        match self {
            Self::Fast => StartMode::Fast,
            Self::Natural(_) => StartMode::Natural,
        }
    }

    /// Returns the outcome of each run of the program, or the reason why the server refuses it.
    fn outcomes(&mut self, fixture: &Fixture, sample: &Sample) -> Result<Vec<Outcome>, String> {
        let outcomes = |server: &mut Server| {
            let outcome = |_| {
                fixture.load(&sample.program);
                server.run(&sample.input).outcome
            };
            (0..RUNS).map(outcome).collect()
        };
        match self {
            Self::Fast => {
                fixture.load(&sample.program);
                let mut server = Server::start(fixture, StartMode::Fast);
                let outcomes = server.prepare().map(|()| outcomes(&mut server));
                assert!(server.end().success());
                outcomes
            }
            Self::Natural(server) => Ok(outcomes(server)),
        }
    }
}

#[test]
fn all_start_modes_behave_alike() {
    let samples = Fixture::of(None).runnable(sampled(1));
    let next = AtomicUsize::new(0);
    let work = || {
        let fixture = Fixture::of(None);
        let mut columns = ForkedRunner::all(&fixture);
        let mut faults = Vec::new();
        while let Some(sample) = samples.get(next.fetch_add(1, Ordering::Relaxed)) {
            faults.extend(compare(&fixture, &mut columns, sample));
        }
        faults
    };
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    let faults: Vec<String> = thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        workers
            .into_iter()
            .flat_map(|worker| worker.join().unwrap())
            .collect()
    });
    assert!(
        faults.is_empty(),
        "{} faults\n{}",
        faults.len(),
        faults.join("\n")
    );
}

fn compare(fixture: &Fixture, columns: &mut [ForkedRunner], sample: &Sample) -> Vec<String> {
    fixture.load(&sample.program);
    let plain = fixture.run_plainly(&sample.input);
    let mut faults = Vec::new();
    if sample.ended.is_some_and(|ended| ended != plain.ended) || plain.stdout.is_empty() != sample.is_silent {
        faults.push(format!(
            "{}: not what the corpus says:\n{}",
            sample.name,
            shown(&plain)
        ));
    }
    // The program must also work in every start mode that is slower than the one declared for it.
    for column in columns.iter_mut().filter(|column| column.mode() >= sample.mode) {
        let word = column.mode().to_string();
        match column.outcomes(fixture, sample) {
            Err(reason) if is_compile_error(&plain, &reason) => {}
            Err(reason) => faults.push(format!("{}: `{word}` does not serve it: {reason}", sample.name)),
            Ok(outcomes) => {
                let differing = outcomes.iter().find(|outcome| !is_alike(sample, &plain, outcome));
                faults.extend(differing.map(|outcome| fault(sample, column.mode(), &plain, outcome)));
            }
        }
    }
    faults
}

/// Whether the fork server refused the program because it does not compile. The judge then falls back to a slower start
/// mode, which reports the compile error.
pub(crate) fn is_compile_error(executed: &Outcome, reason: &str) -> bool {
    reason.contains("does not compile") && executed.ended == ProcessTermination::Exit(1)
}

/// Whether two outcomes match in the fields that are compared.
pub(crate) fn is_alike(sample: &Sample, plain: &Outcome, other: &Outcome) -> bool {
    plain.stdout == other.stdout
        && plain.ended == other.ended
        && (sample.stderr_varies || without_addresses(&plain.stderr) == without_addresses(&other.stderr))
}

/// Removes the hex digits after each `0x`.
fn without_addresses(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let mut parts = text.split("0x");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |before, part| {
        let after = part.trim_start_matches(|character: char| character.is_ascii_hexdigit());
        format!("{before}0x{after}")
    })
}

/// Describes two outcomes that should have matched.
pub(crate) fn fault(sample: &Sample, mode: StartMode, executed: &Outcome, other: &Outcome) -> String {
    let word = mode.as_ref();
    format!(
        "{}: executed\n{}`{word}`\n{}",
        sample.name,
        shown(executed),
        shown(other)
    )
}

fn shown(outcome: &Outcome) -> String {
    let clipped = |bytes: &[u8]| {
        let text = bytes.escape_ascii().to_string();
        let start = text.len().saturating_sub(1500);
        text[start..].to_owned()
    };
    let Outcome {
        stdout,
        stderr,
        ended,
    } = outcome;
    format!(
        "  {ended:?}\n  stdout {}\n  stderr {}\n",
        clipped(stdout),
        clipped(stderr)
    )
}
