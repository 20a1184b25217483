//! Tests of a checker's input files and exit codes.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::process::{Command, Stdio};

use super::*;
use crate::language::{Interpreter, MAIN_FILE};
use crate::tests::fake::ended;

#[test]
fn message_quotes_the_limit_that_applied() {
    let end = RunEnd {
        crossed: Some(CrossedLimit::Cpu),
        ..ended(ProcessTermination::Signal(9))
    };
    let validator_limits = RunLimits {
        cpu_ms: 60_000,
        ..limits()
    };

    let failure = testlib_decision(&end, &validator_limits).unwrap_err().to_string();
    assert!(
        failure.contains("took more than 60000 ms of CPU time"),
        "{failure}"
    );
}

#[test]
fn only_exit_codes_0_and_1_give_verdicts() {
    let end = |crossed, ended_so: ProcessTermination, stderr: &str| RunEnd {
        crossed,
        stderr_tail: stderr.as_bytes().to_vec(),
        ..ended(ended_so)
    };
    assert_eq!(
        answer(&end(None, ProcessTermination::Exit(0), "noise"), &limits()),
        Ok(OutputMatch::Agrees)
    );
    assert_eq!(
        answer(&end(None, ProcessTermination::Exit(1), "noise"), &limits()),
        Ok(OutputMatch::Differs)
    );
    let failure = |crossed, ended, stderr: &str| {
        answer(&end(crossed, ended, stderr), &limits())
            .unwrap_err()
            .to_string()
    };
    for (crossed, ended, message) in [
        (
            None,
            ProcessTermination::Exit(2),
            "ended with status 2, expected 0 for right or 1 for wrong",
        ),
        (None, ProcessTermination::Signal(11), "was ended by signal 11"),
        (
            None,
            ProcessTermination::Signal(24),
            "took more than 10000 ms of CPU time",
        ),
        (
            Some(CrossedLimit::Cpu),
            ProcessTermination::Exit(0),
            "took more than 10000 ms of CPU time",
        ),
        (
            Some(CrossedLimit::Wall),
            ProcessTermination::Exit(1),
            "took more than 40000 ms",
        ),
        (
            Some(CrossedLimit::Memory),
            ProcessTermination::Signal(9),
            "took more than 1073741824 bytes of memory",
        ),
        (
            Some(CrossedLimit::Output),
            ProcessTermination::Exit(1),
            "wrote more than 1048576 bytes",
        ),
    ] {
        assert_eq!(
            failure(crossed, ended, "first\nlast\n"),
            format!("the checker {message}: first\nlast")
        );
    }
    let long = format!(
        "{}{}",
        "é".repeat(STDERR_CHARS_MAX),
        "x".repeat(STDERR_CHARS_MAX - 1)
    );
    assert!(
        failure(None, ProcessTermination::Exit(3), &long)
            .ends_with(&format!(": é{}", "x".repeat(STDERR_CHARS_MAX - 1)))
    );
    assert!(failure(None, ProcessTermination::Exit(3), "").ends_with(": it wrote nothing to standard error"));
}

/// Runs a checker with its usual files and arguments, but without a sandbox, because these test checkers are trusted.
fn status(interpreter: &Interpreter, checker: &str) -> (Option<i32>, String) {
    let directory = tempfile::tempdir().unwrap();
    let texts = FILES.map(|name| (name, name.to_owned()));
    for (name, text) in texts.into_iter().chain([(MAIN_FILE, checker.to_owned())]) {
        std::fs::write(directory.path().join(name), text).unwrap();
    }
    let argv = checkers::fresh_argv(&interpreter.executable.to_string_lossy(), &FILES);
    let output = Command::new(&argv[0])
        .args(&argv[1..])
        .current_dir(directory.path())
        .stdin(Stdio::null())
        .output()
        .unwrap();
    (output.status.code(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn checker_receives_files_and_exceptions_become_errors() {
    let interpreter = Interpreter::resolve(None).unwrap();
    for (checker, expected) in [
        ("", 0),
        (
            "import sys\nsys.exit(sys.argv != ['main.py', 'input.txt', 'output.txt', 'expected.txt'])",
            0,
        ),
        (
            "import sys\nassert [open(name).read() for name in sys.argv[1:]] == sys.argv[1:]",
            0,
        ),
        ("if __name__ == '__main__':\n    exit(1)", 1),
        ("import sys\nsys.exit('not sorted')", 1),
        ("raise SystemExit(7)", 7),
        ("assert False", 2),
        ("int('x')", 2),
        ("(", 2),
        ("sys.exit(1)", 2),
        ("import sys\nsys.excepthook = None\nraise ValueError", 2),
        (
            "import builtins\nbuiltins.print = None\ndel builtins.open\nraise KeyboardInterrupt",
            2,
        ),
        (
            "def run():\n    return f()\ndef f():\n    return 1\nimport os\nos._exit(run())",
            1,
        ),
        (
            "import __main__, dataclasses, pickle\n@dataclasses.dataclass\nclass A:\n    x: 'int' = 1\n\
             assert pickle.loads(pickle.dumps(A())) == __main__.A() and __file__ == 'main.py'",
            0,
        ),
    ] {
        let (status, stderr) = status(&interpreter, checker);
        assert_eq!(status, Some(expected), "{checker}\n{stderr}");
    }
    let (_, stderr) = status(
        &interpreter,
        "def decide():\n    raise ValueError('of the checker')\n\ndecide()\n",
    );
    assert!(
        stderr.contains("main.py\", line 2, in decide") && stderr.ends_with("ValueError: of the checker\n")
    );
}
