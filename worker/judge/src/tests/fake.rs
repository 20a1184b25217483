//! Fake sandboxes for tests, in which a script decides how each run ends.

use std::fs::File;
use std::io::Read;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use roundhouse_proto::{
    Case, CaseRules, Comparator, Digest, EvaluateWork, Execution, Harness, Language, Limits, Payload,
    StartMode, TaskType, TestSet, Tier,
};
use roundhouse_sandbox::{
    Containment, ContainmentLevel, CrossedLimit, ProcessStart, ProcessTermination, RunContinuation, RunEnd,
    RunParameters,
};

use crate::language::{FAST_SERVER, NATURAL_SERVER};
use crate::run::checker;

use crate::sandboxes::runner::{RunError, SandboxFailure, SandboxRunner, SandboxSource};

/// The description of a run, as passed to the script.
pub(crate) struct TestInput<'a> {
    /// The loaded program.
    pub(crate) program: &'a str,
    /// Standard input.
    pub(crate) input: &'a str,
    /// Whether this is only a compile check.
    pub(crate) compile: bool,
    /// The process's start mode.
    pub(crate) start: StartMode,
    /// Names and contents of the files added next to the program.
    pub(crate) beside: &'a [(String, String)],
}

/// A run's output and result, or the error that prevented the run.
pub(crate) type FakeRunResult = Result<(String, RunEnd), RunError>;

type Script = dyn Fn(&TestInput<'_>) -> FakeRunResult + Send + Sync;

/// Creates fake sandboxes and records the calls made to them.
#[derive(Clone)]
pub(crate) struct FakeSandboxes {
    script: Arc<Script>,
    log: Arc<Mutex<Vec<String>>>,
    pins: Arc<Mutex<Vec<Option<usize>>>>,
}

impl FakeSandboxes {
    pub(crate) fn new(script: impl Fn(&TestInput<'_>) -> FakeRunResult + Send + Sync + 'static) -> Self {
        Self {
            script: Arc::new(script),
            log: Arc::default(),
            pins: Arc::default(),
        }
    }

    /// The CPU that each sandbox was pinned to, in the order in which the sandboxes started.
    pub(crate) fn pins(&self) -> Vec<Option<usize>> {
        self.pins.lock().expect("the pins lock is not poisoned").clone()
    }

    /// Returns the recorded calls in chronological order: `start`, `load PROGRAM`, `add NAME`, `compile` and `check`. A
    /// run is recorded according to its start mode, as `fast INPUT`, `natural INPUT`, or `run INPUT` (a fresh start).
    pub(crate) fn log(&self) -> Vec<String> {
        self.log.lock().expect("the log lock is not poisoned").clone()
    }

    fn note(&self, text: String) {
        self.log.lock().expect("the log lock is not poisoned").push(text);
    }
}

impl SandboxSource for FakeSandboxes {
    fn start(
        &self,
        cpu: Option<usize>,
        _extra_bytes: u64,
        _harness: Option<&Harness>,
    ) -> Result<Box<dyn SandboxRunner>, SandboxFailure> {
        self.note("start".to_owned());
        self.pins.lock().expect("the pins lock is not poisoned").push(cpu);
        Ok(Box::new(FakeSandbox {
            sandboxes: self.clone(),
            program: String::new(),
            beside: Vec::new(),
        }))
    }
}

struct FakeSandbox {
    sandboxes: FakeSandboxes,
    program: String,
    beside: Vec<(String, String)>,
}

impl SandboxRunner for FakeSandbox {
    fn containment(&self) -> Containment {
        // A sandbox with namespaces but no other layer has the isolation level `partial`.
        Containment {
            level: ContainmentLevel::Namespaces,
            layers: [].into(),
            reason: None,
            landlock_version: 0,
            host_shares_pipes: true,
            host_shares_memory: true,
        }
    }

    fn load(&mut self, program: &[u8]) -> Result<(), SandboxFailure> {
        self.program = String::from_utf8_lossy(program).into_owned();
        self.beside.clear();
        self.sandboxes.note(format!("load {}", self.program));
        Ok(())
    }

    fn add(&mut self, name: &str, text: &[u8]) -> Result<(), SandboxFailure> {
        self.sandboxes.note(format!("add {name}"));
        self.beside
            .push((name.to_owned(), String::from_utf8_lossy(text).into_owned()));
        Ok(())
    }

    fn run(
        &mut self,
        run: &RunParameters<'_>,
        stdout: &mut dyn FnMut(&[u8]) -> RunContinuation,
    ) -> Result<RunEnd, RunError> {
        let stdin: OwnedFd = run.stdin.try_clone_to_owned().map_err(SandboxFailure::from)?;
        let mut input = String::new();
        File::from(stdin)
            .read_to_string(&mut input)
            .map_err(SandboxFailure::from)?;
        let last = match run.start {
            ProcessStart::Execute(argv) => argv.last().map(String::as_str),
            ProcessStart::Fork(_) => None,
        };
        let compile = last == Some("-c");
        let (start, word) = match run.start {
            ProcessStart::Fork(FAST_SERVER) => (StartMode::Fast, "fast"),
            ProcessStart::Fork(NATURAL_SERVER) => (StartMode::Natural, "natural"),
            ProcessStart::Fork(place) => {
                return Err(SandboxFailure(format!("no server has place {place}")).into());
            }
            ProcessStart::Execute(_) => (StartMode::Fresh, "run"),
        };
        self.sandboxes.note(match last {
            Some("-c") => "compile".to_owned(),
            Some(file) if file == checker::FILES[2] => "check".to_owned(),
            Some(_) | None => format!("{word} {input}"),
        });
        let asked = TestInput {
            program: &self.program,
            input: &input,
            compile,
            start,
            beside: &self.beside,
        };
        let (output, mut end) = (self.sandboxes.script)(&asked)?;
        for chunk in output.as_bytes().chunks(3) {
            if stdout(chunk) == RunContinuation::Stop {
                end.crossed = Some(CrossedLimit::Stopped);
                end.ended = ProcessTermination::Signal(9);
                break;
            }
        }
        Ok(end)
    }
}

/// Builds a result with the given termination status and minimal resource usage.
pub(crate) fn ended(ended: ProcessTermination) -> RunEnd {
    RunEnd {
        ended,
        lap: 0,
        delay_ms: 0,
        has_slept: false,
        overtime_percent: None,
        crossed: None,
        cpu_ms: 1,
        wall_ms: 2,
        memory_bytes: 3,
        stderr_tail: Vec::new(),
    }
}

/// A run that wrote `output` and succeeded.
pub(crate) fn wrote(output: &str) -> FakeRunResult {
    Ok((output.to_owned(), ended(ProcessTermination::Exit(0))))
}

/// A run that failed with the given stderr.
pub(crate) fn failed(stderr: &str) -> FakeRunResult {
    let end = RunEnd {
        stderr_tail: stderr.as_bytes().to_vec(),
        ..ended(ProcessTermination::Exit(1))
    };
    Ok((String::new(), end))
}

/// A run that was killed for exceeding a limit.
pub(crate) fn killed(crossed: CrossedLimit, cpu_ms: u64, wall_ms: u64) -> FakeRunResult {
    let end = RunEnd {
        crossed: Some(crossed),
        cpu_ms,
        wall_ms,
        ..ended(ProcessTermination::Signal(9))
    };
    Ok((String::new(), end))
}

/// A sandbox failure.
pub(crate) fn broken() -> FakeRunResult {
    Err(SandboxFailure("the init is gone".to_owned()).into())
}

/// The result of a run whose fork server does not support the program.
pub(crate) fn not_served() -> FakeRunResult {
    Err(RunError::NotServed("it says no".to_owned()))
}

/// Returns settings with a 1 s CPU limit, a 6 s wall-clock limit, a fresh interpreter per run, and no report reuse.
pub(crate) fn work() -> EvaluateWork {
    EvaluateWork {
        execution: Execution {
            start: StartMode::Fresh,
            audit_per_mille: 0,
            reuse: false,
        },
        program: Payload::text(""),
        language: Language::Python3,
        tests: Digest::compute(b"tests"),
        limits: Limits {
            cpu_ms: 1000,
            wall_ms: 6000,
            ..Limits::default()
        },
        comparator: Comparator::CodeContests,
        case_rules: CaseRules {
            timeouts_max: 3,
            ..CaseRules::default()
        },
        task: TaskType::Stdio,
        statement_rule: None,
        output_chars: 100,
        full_output: false,
        usual_packages: Vec::new(),
    }
}

/// Builds test cases whose expected output equals their input.
pub(crate) fn echo_cases(inputs: &[&str]) -> TestSet {
    let case = |input: &&str| Case {
        tier: Tier::Private,
        input: Bytes::copy_from_slice(input.as_bytes()),
        expected: Bytes::copy_from_slice(input.as_bytes()),
    };
    TestSet {
        cases: inputs.iter().map(case).collect(),
    }
}
