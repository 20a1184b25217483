//! Compares the start modes inside a sandbox, using a fresh interpreter in that sandbox as the reference.

use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use roundhouse_judge::language::Interpreter;
use roundhouse_proto::StartMode;
use roundhouse_sandbox::{
    ContainmentLevel, RunContinuation, RunLimits, RunParameters, Sandbox, SandboxConfig, SandboxError,
};
use roundhouse_tests::host;

use crate::python::corpus::{Sample, sampled};
use crate::python::differential::{fault, is_alike, is_compile_error};
use crate::python::fixture::{Fixture, Outcome, interpreter, stdin};
use crate::python::newest;

const LIMITS: RunLimits = RunLimits {
    cpu_ms: 10_000,
    overtime: roundhouse_sandbox::OvertimePolicy::None,
    wall_ms: 60_000,
    memory_bytes: 1 << 30,
    output_bytes: 64 << 20,
    processes: 64,
};

#[test]
fn sandboxed_start_modes_behave_alike() {
    assert_alike(None, sampled(0));
}

#[test]
fn start_modes_of_newest_python_behave_alike() {
    if let Some(python) = newest::python() {
        // The gate installs no packages for this interpreter.
        let mut samples = sampled(2);
        samples.retain(|sample| !sample.needs_numpy);
        assert_alike(Some(&python), samples);
    }
}

fn assert_alike(python: Option<&Path>, samples: Vec<Sample>) {
    if !host::has_sandbox() {
        return;
    }
    let interpreter = interpreter(python);
    let mut sandbox = sandbox(&interpreter);
    let containment = sandbox.containment();
    assert_eq!(containment.level, ContainmentLevel::Namespaces, "{containment:?}");
    let mut served = 0;
    let mut faults = Vec::new();
    let samples = Fixture::of(python).runnable(samples);
    for sample in &samples {
        sandbox.load("main.py", &sample.program).unwrap();
        let fresh = run(&mut sandbox, &interpreter, sample, StartMode::Fresh).unwrap();
        for mode in [StartMode::Fast, StartMode::Natural] {
            if mode < sample.mode {
                continue;
            }
            match run(&mut sandbox, &interpreter, sample, mode) {
                Err(reason) if is_compile_error(&fresh, &reason) => {}
                Err(reason) => {
                    let word = mode.as_ref();
                    faults.push(format!("{}: `{word}` does not serve it: {reason}", sample.name));
                }
                Ok(outcome) if is_alike(sample, &fresh, &outcome) => served += 1,
                Ok(outcome) => faults.push(fault(sample, mode, &fresh, &outcome)),
            }
        }
    }
    let count = faults.len();
    assert!(faults.is_empty(), "{count} faults\n{}", faults.join("\n"));
    assert!(served >= samples.len(), "{served} runs were forked");
}

fn sandbox(interpreter: &Interpreter) -> Sandbox {
    let config = SandboxConfig {
        entry: PathBuf::from(env!("CARGO_BIN_EXE_worker")),
        runtime: interpreter.runtime.clone(),
        environment: interpreter.environment.clone(),
        scratch_bytes: 64 << 20,
        scratch_inodes: 4096,
        cpu: None,
        network: roundhouse_sandbox::NetworkAccess::None,
        module_dirs: Vec::new(),
        has_readable_proc: false,
        servers: interpreter.servers.clone(),
        server_files: interpreter.server_files.clone(),
    };
    Sandbox::start(&config).unwrap()
}

/// Runs the loaded program. Returns its outcome, or the reason why the fork server refuses to run it. Only the tail of
/// stderr is captured.
fn run(
    sandbox: &mut Sandbox,
    interpreter: &Interpreter,
    sample: &Sample,
    mode: StartMode,
) -> Result<Outcome, String> {
    let input = stdin(&sample.input);
    let run = RunParameters {
        start: interpreter.start(mode),
        stdin: input.as_fd(),
        limits: LIMITS,
    };
    let mut stdout = Vec::new();
    let end = sandbox.run(&run, &mut |piece| {
        stdout.extend_from_slice(piece);
        RunContinuation::Continue
    });
    match end {
        Ok(end) => Ok(Outcome {
            stdout,
            stderr: end.stderr_tail,
            ended: end.ended,
        }),
        Err(SandboxError::NotServed { reason }) => Err(reason),
        Err(error) => panic!("{}: {error}", sample.name),
    }
}
