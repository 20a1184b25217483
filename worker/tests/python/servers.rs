//! Tests of the fork server behavior that is not covered by the comparison of start modes.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use roundhouse_proto::StartMode;
use roundhouse_sandbox::ProcessTermination;

use crate::python::fixture::Fixture;
use crate::python::server::Server;

const FORKED: [StartMode; 2] = [StartMode::Fast, StartMode::Natural];

fn ready(fixture: &Fixture, mode: StartMode, program: &str) -> Server {
    fixture.load(program.as_bytes());
    let mut server = Server::start(fixture, mode);
    server.prepare().unwrap();
    server
}

/// Runs a program that must exit successfully, and returns its stdout.
fn written(server: &mut Server, input: &[u8]) -> String {
    let outcome = server.run(input).outcome;
    assert_eq!(
        outcome.ended,
        ProcessTermination::Exit(0),
        "{}",
        outcome.stderr.escape_ascii()
    );
    String::from_utf8(outcome.stdout).unwrap()
}

#[test]
fn each_run_gets_different_random_numbers() {
    let fixture = Fixture::of(None);
    let mut programs = vec!["import random\nprint(random.random())\n"];
    if fixture.has_numpy() {
        programs.push("import numpy as np\nprint(np.random.rand())\n");
        programs.push("import numpy as np\nprint(np.random.default_rng().random())\n");
    }
    for program in programs {
        for mode in FORKED {
            let mut server = ready(&fixture, mode, program);
            let numbers: BTreeSet<String> = (0..3).map(|_| written(&mut server, b"")).collect();
            assert_eq!(numbers.len(), 3, "{mode} {program}");
        }
    }
}

#[test]
fn runs_share_no_state() {
    let fixture = Fixture::of(None);
    let program = "import math, os, sys, threading\nprint(vars(math).get('own'), sys.path, os.environ.get('own'))\n\
                   math.own = 1\nsys.path.append('x')\nos.environ['own'] = '1'\nsys.setrecursionlimit(5000)\n\
                   print(os.getcwd(), threading.stack_size(1 << 20))\nos.chdir('/')\nsys.stdin.close()\n";
    for mode in FORKED {
        let mut server = ready(&fixture, mode, program);
        let first = written(&mut server, b"");
        assert!(first.starts_with("None ["), "{first}");
        assert_eq!(
            [first.clone(), first],
            [(); 2].map(|()| written(&mut server, b""))
        );
    }
}

#[test]
fn server_survives_every_kind_of_exit() {
    let fixture = Fixture::of(None);
    let program = "import os\nkind = input()\nif kind == 'signal':\n    os.kill(os.getpid(), 9)\n\
                   elif kind == 'raise':\n    raise ValueError\nprint(kind)\n";
    for mode in FORKED {
        let mut server = ready(&fixture, mode, program);
        for _ in 0..3 {
            assert_eq!(
                server.run(b"signal\n").outcome.ended,
                ProcessTermination::Signal(9)
            );
            assert_eq!(server.run(b"raise\n").outcome.ended, ProcessTermination::Exit(1));
            assert_eq!(server.run(b"").outcome.ended, ProcessTermination::Exit(1));
            assert_eq!(written(&mut server, b"well\n"), "well\n");
        }
        assert!(server.end().success());
    }
}

#[test]
fn server_in_natural_mode_runs_the_latest_program() {
    let fixture = Fixture::of(None);
    let mut server = ready(&fixture, StartMode::Natural, "print(1)\n");
    assert_eq!(written(&mut server, b""), "1\n");
    fixture.load(b"print(2)\n");
    assert_eq!(written(&mut server, b""), "2\n");
    fixture.load(b"print(\n");
    assert_eq!(server.run(b"").outcome.ended, ProcessTermination::Exit(1));
    fixture.load(b"print(3)\n");
    assert_eq!(written(&mut server, b""), "3\n");
}

#[test]
fn server_in_fast_mode_refuses_uncompilable_program() {
    let fixture = Fixture::of(None);
    for (program, reason) in [
        (&b"x = = 1\n"[..], "it does not compile: SyntaxError"),
        (b"return\n", "it does not compile: SyntaxError"),
        (b"if 1:\nprint(1)\n", "it does not compile: IndentationError"),
        (b"x = '\0'\n", "it has a NUL"),
    ] {
        fixture.load(program);
        let mut server = Server::start(&fixture, StartMode::Fast);
        assert_eq!(server.prepare(), Err(reason.to_owned()));
        assert!(server.end().success());
    }
}

#[test]
fn server_reports_cpu_and_memory_usage() {
    let fixture = Fixture::of(None);
    let program = "import time\nx = bytearray(int(input()) << 20)\n\
                   while time.process_time() < 0.1: pass\n";
    for mode in FORKED {
        let mut server = ready(&fixture, mode, program);
        let (small, large) = (server.run(b"1\n"), server.run(b"64\n"));
        for run in [&small, &large] {
            assert!((100_000..10_000_000).contains(&run.cpu_us), "{}", run.cpu_us);
        }
        let memory = [small.memory_bytes, large.memory_bytes];
        assert!(
            memory[0] > 1 << 20 && memory[1] > memory[0] + (50 << 20),
            "{memory:?}"
        );
        assert_ne!(small.pid, large.pid);
    }
}

#[test]
fn unprepared_server_exits_when_socket_closes() {
    let fixture = Fixture::of(None);
    fixture.load(b"print(1)\n");
    for mode in FORKED {
        assert!(Server::start(&fixture, mode).end().success());
    }
}

/// Creates a virtual environment without pip, and returns the path of its interpreter.
fn virtual_environment(directory: &Path) -> PathBuf {
    let base = Fixture::of(None);
    let mut command = Command::new(&base.interpreter.executable);
    let status = command
        .args(["-m", "venv", "--without-pip"])
        .arg(directory)
        .status();
    assert!(status.unwrap().success());
    directory.join("bin/python")
}

#[test]
fn virtual_environment_keeps_its_paths() {
    let directory = tempfile::tempdir().unwrap();
    let python = virtual_environment(directory.path());
    let fixture = Fixture::of(Some(&python));
    let program = "import sys\nprint(sys.prefix, sys.path, sys.executable, sys.prefix != sys.base_prefix)\n";
    fixture.load(program.as_bytes());
    let plain = fixture.run_plainly(b"");
    let text = String::from_utf8_lossy(&plain.stdout).into_owned();
    assert!(
        text.contains(&directory.path().display().to_string()) && text.ends_with("True\n"),
        "{text}"
    );
    for mode in FORKED {
        assert_eq!(ready(&fixture, mode, program).run(b"").outcome, plain, "{mode}");
    }
}

#[test]
fn installed_sitecustomize_module_is_still_loaded() {
    let directory = tempfile::tempdir().unwrap();
    let python = virtual_environment(directory.path());
    let fixture = Fixture::of(Some(&python));
    let version = format!("lib/python3.{}/site-packages", fixture.minor());
    let place = directory.path().join(version).join("sitecustomize.py");
    let program = "import builtins, sys\nmodule = sys.modules.get('sitecustomize')\n\
                   print(getattr(builtins, 'customized', None), getattr(module, '__file__', None), sys.path)\n";
    for text in [
        "import builtins\nbuiltins.customized = 'by the real one'\n",
        "raise ValueError('broken')\n",
    ] {
        fs::write(&place, text).unwrap();
        fixture.load(program.as_bytes());
        let plain = fixture.run_plainly(b"");
        for mode in FORKED {
            let outcome = ready(&fixture, mode, program).run(b"").outcome;
            assert_eq!(outcome.stdout, plain.stdout, "{mode} {text}");
            assert_eq!(outcome.ended, plain.ended);
        }
    }
    assert!(!fixture.run_plainly(b"").stdout.is_empty());
}

#[test]
fn fast_start_mode_adds_no_memory_overhead() {
    let fixture = Fixture::of(None);
    let texts: String = (0..100_000).map(|number| format!("'text {number}', ")).collect();
    let program = format!("texts = [{texts}]\nprint(len(texts))\n");
    let [fast, natural] = FORKED.map(|mode| {
        let mut server = ready(&fixture, mode, &program);
        server.run(b"").memory_bytes
    });
    // Inherited memory counts towards a forked process's usage. Allow a margin of one third, because machines differ.
    assert!(fast < natural + natural / 3, "{fast} instead of {natural} bytes");
}
