//! Tests for the ways in which a run ends: with an exit status, by a signal, at a limit, or on the worker's request.

use std::os::fd::AsFd;

use roundhouse_sandbox::{
    CrossedLimit, ProcessStart, ProcessTermination, RunContinuation, RunLimits, RunParameters, Sandbox,
    SandboxConfig, SandboxError, seal,
};

use roundhouse_tests::skip::Need;

use crate::fixture::{Fixture, LIMITS, config, fixture, own_ms};
use crate::life::pids_below;

#[test]
fn stdin_is_echoed_to_stdout() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let text = "5\n1 2 3 4 5\n".repeat(20_000);
    let (end, output) = fixture.run(&["echo"], text.as_bytes(), LIMITS);
    assert_eq!(
        (end.ended, end.crossed, output == text),
        (ProcessTermination::Exit(0), None, true)
    );
}

#[test]
fn exit_status_is_reported() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    for status in [0, 1, 3, 255] {
        let (end, output) = fixture.run(&["exit", &status.to_string()], b"", LIMITS);
        assert_eq!(
            (end.ended, end.crossed, output.as_str()),
            (ProcessTermination::Exit(status), None, "left\n")
        );
    }
}

#[test]
fn abort_is_reported_as_sigabrt() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let (end, _) = fixture.run(&["abort"], b"", LIMITS);
    assert_eq!(
        (end.ended, end.crossed),
        (ProcessTermination::Signal(libc::SIGABRT), None)
    );
}

#[test]
fn stderr_tail_is_reported() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let (end, _) = fixture.run(&["no-such-word"], b"", LIMITS);
    let tail = String::from_utf8(end.stderr_tail).unwrap();
    assert!(tail.contains("unknown command: [\"no-such-word\"]"), "{tail}");
}

#[test]
fn busy_loop_hits_cpu_limit() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let limits = RunLimits {
        cpu_ms: 300,
        ..LIMITS
    };
    let (end, _) = fixture.run(&["spin"], b"", limits);
    assert_eq!(
        (end.ended, end.crossed),
        (ProcessTermination::Signal(libc::SIGKILL), Some(CrossedLimit::Cpu))
    );
    assert!((300..500).contains(&end.cpu_ms), "{} ms", end.cpu_ms);
    assert!(fixture.still_works());
}

#[test]
fn overtime_lets_program_run_past_cpu_limit() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let limits = RunLimits {
        cpu_ms: 100,
        overtime: roundhouse_sandbox::OvertimePolicy::Granted,
        ..LIMITS
    };
    let (end, _) = fixture.run(&["spin"], b"", limits);
    assert_eq!(end.crossed, Some(CrossedLimit::Overtime));
    assert!(end.cpu_ms >= 105, "{} ms", end.cpu_ms);
}

#[test]
fn overtime_of_an_unpinned_program_is_measured() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let cpus = rustix::thread::sched_getaffinity(None).unwrap().count();
    if !Need::HOST.check(cpus > 1, "the host has only one CPU") {
        return;
    }
    let limits = RunLimits {
        cpu_ms: 400,
        overtime: roundhouse_sandbox::OvertimePolicy::Granted,
        ..LIMITS
    };
    // On an idle host, there would be almost no overtime in any case.
    let mut neighbour = Fixture::with(Sandbox::start(&config()).unwrap());
    let mut overtime_percent = || {
        std::thread::scope(|scope| {
            scope.spawn(|| {
                neighbour.run(
                    &["spin"],
                    b"",
                    RunLimits {
                        cpu_ms: 700,
                        ..LIMITS
                    },
                )
            });
            fixture.run(&["spin"], b"", limits).0.overtime_percent.unwrap()
        })
    };
    // Without a measurement, it is twice one of the margins. A busy host can really be that slow for a while.
    assert!((0..20).any(|_| ![210, 230, 300].contains(&overtime_percent())));
}

#[test]
fn only_voluntary_waits_count_as_sleep() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let mut has_slept = |word, wall_ms| {
        let (end, _) = fixture.run(&[word], b"", RunLimits { wall_ms, ..LIMITS });
        // On a busy host, a spinning program may not get enough CPU time to reach its limit.
        let is_starved = word == "spin" && end.crossed == Some(CrossedLimit::Starved);
        assert!(
            is_starved || end.crossed == Some(CrossedLimit::Wall),
            "{word}: {end:?}"
        );
        end.has_slept
    };
    // On a busy or emulated host, startup may use up too much of a short wall limit, so retry with longer limits.
    for word in ["sleep", "deadlock"] {
        let mut limits = [1_000, 4_000, 16_000, 64_000].into_iter();
        assert!(limits.any(|ms| has_slept(word, ms)), "{word}");
    }
    assert!(!has_slept("spin", 700) && !has_slept("stop", 700));
}

#[test]
fn cpu_contention_extends_the_wall_limit() {
    let cpu = rustix::thread::sched_getcpu();
    let mut only_it = rustix::thread::CpuSet::new();
    only_it.set(cpu);
    let config = SandboxConfig {
        cpu: Some(cpu),
        ..config()
    };
    let mut fixture = Fixture::with(Sandbox::start(&config).unwrap());
    let limits = RunLimits {
        wall_ms: 300,
        ..LIMITS
    };
    let (end, _) = std::thread::scope(|scope| {
        let run = scope.spawn(|| fixture.run(&["spin"], b"", limits));
        // This thread competes for the program's CPU.
        rustix::thread::sched_setaffinity(None, &only_it).unwrap();
        while !run.is_finished() {
            std::hint::spin_loop();
        }
        run.join().unwrap()
    });
    match end.crossed {
        Some(CrossedLimit::Wall) => assert!(end.cpu_ms >= 250, "{end:?}"),
        crossed => assert_eq!(crossed, Some(CrossedLimit::Starved)),
    }
}

#[test]
fn cpu_time_of_running_children_is_counted() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let limits = RunLimits {
        cpu_ms: 300,
        ..LIMITS
    };
    let (end, _) = fixture.run(&["children-spin", "4"], b"", limits);
    assert_eq!(end.crossed, Some(CrossedLimit::Cpu));
    assert!(own_ms(&end) < 2_000, "{end:?}");
    assert!(fixture.still_works());
}

#[test]
fn cpu_time_of_exited_orphans_is_counted() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let limits = RunLimits {
        cpu_ms: 300,
        ..LIMITS
    };
    let (end, _) = fixture.run(&["orphans-spin", "20"], b"", limits);
    assert_eq!(end.crossed, Some(CrossedLimit::Cpu));
    assert!(fixture.still_works());
}

#[test]
fn sleeping_or_stopped_program_hits_wall_limit() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    for word in ["sleep", "stop"] {
        let limits = RunLimits {
            wall_ms: 300,
            ..LIMITS
        };
        let (end, _) = fixture.run(&[word], b"", limits);
        assert_eq!(
            (end.ended, end.crossed),
            (
                ProcessTermination::Signal(libc::SIGKILL),
                Some(CrossedLimit::Wall)
            ),
            "{word}"
        );
        assert!(end.wall_ms >= 300 && own_ms(&end) < 2_000, "{word}: {end:?}");
    }
    assert!(fixture.still_works());
}

#[test]
fn program_flooding_its_output_is_killed_promptly() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    for word in ["flood", "flood-errors"] {
        let (end, output) = fixture.run(&[word], b"", LIMITS);
        assert_eq!(
            (end.ended, end.crossed),
            (
                ProcessTermination::Signal(libc::SIGKILL),
                Some(CrossedLimit::Output)
            ),
            "{word}"
        );
        assert!(
            output.len() as u64 <= LIMITS.output_bytes,
            "{word}: {}",
            output.len()
        );
        assert!(end.stderr_tail.len() <= 8 << 10, "{word}");
        assert!(own_ms(&end) < 2_000, "{word}: {end:?}");
    }
    assert!(fixture.still_works());
}

#[test]
fn output_limit_is_inclusive() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let text = vec![b'x'; 100_000];
    for (output_bytes, crossed) in [(100_000, None), (99_999, Some(CrossedLimit::Output))] {
        let (end, _) = fixture.run(
            &["echo"],
            &text,
            RunLimits {
                output_bytes,
                ..LIMITS
            },
        );
        assert_eq!(end.crossed, crossed);
    }
}

#[test]
fn worker_can_stop_a_run() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let stdin = seal(b"").unwrap();
    let argv = ["./probe".to_owned(), "flood".to_owned()];
    let run = RunParameters {
        start: ProcessStart::Execute(&argv),
        stdin: stdin.as_fd(),
        limits: LIMITS,
    };
    let mut pieces = 0;
    let end = fixture.sandbox.run(&run, &mut |_| {
        pieces += 1;
        RunContinuation::Stop
    });
    let end = end.unwrap();
    assert_eq!(
        (end.ended, end.crossed, pieces),
        (
            ProcessTermination::Signal(libc::SIGKILL),
            Some(CrossedLimit::Stopped),
            1
        )
    );
    assert!(fixture.still_works());
}

#[test]
fn worker_can_stop_a_silent_program() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let stdin = seal(b"").unwrap();
    let argv = ["./probe".to_owned(), "sleep".to_owned()];
    let run = RunParameters {
        start: ProcessStart::Execute(&argv),
        stdin: stdin.as_fd(),
        limits: LIMITS,
    };
    let end = fixture.sandbox.run(&run, &mut |piece| {
        assert!(piece.is_empty());
        RunContinuation::Stop
    });
    assert_eq!(end.unwrap().crossed, Some(CrossedLimit::Stopped));
    assert!(fixture.still_works());
}

#[test]
fn memory_limit_and_usage_are_reported() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let limits = RunLimits {
        memory_bytes: 64 << 20,
        ..LIMITS
    };
    let (end, _) = fixture.run(&["fill", "80"], b"", limits);
    assert_eq!(end.crossed, Some(CrossedLimit::Memory));
    assert!(end.memory_bytes > 64 << 20, "{}", end.memory_bytes);
    let (end, output) = fixture.run(&["fill", "40"], b"", limits);
    assert_eq!((end.crossed, output.as_str()), (None, "filled\n"));
    assert!(
        (40 << 20..64 << 20).contains(&end.memory_bytes),
        "{}",
        end.memory_bytes
    );
}

#[test]
fn memory_is_summed_across_processes() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let limits = RunLimits {
        memory_bytes: 64 << 20,
        ..LIMITS
    };
    let (end, _) = fixture.run(&["children-fill", "4", "30"], b"", limits);
    assert_eq!(end.crossed, Some(CrossedLimit::Memory));
    assert!(own_ms(&end) < 5_000, "{end:?}");
}

#[test]
fn sandbox_survives_fork_bomb() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let limits = RunLimits {
        cpu_ms: 500,
        ..LIMITS
    };
    let (end, _) = fixture.run(&["bomb"], b"", limits);
    assert!(
        matches!(
            end.crossed,
            Some(CrossedLimit::Cpu | CrossedLimit::Wall | CrossedLimit::Processes)
        ),
        "{end:?}"
    );
    assert!(fixture.still_works());
}

#[test]
fn run_ends_even_if_daemon_holds_stdout() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let (end, output) = fixture.run(&["daemon"], b"", LIMITS);
    assert_eq!(
        (end.ended, end.crossed, output.as_str()),
        (ProcessTermination::Exit(0), None, "done\n")
    );
    assert!(own_ms(&end) < 2_000, "{end:?}");
}

#[test]
fn sibling_process_does_not_outlive_program() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let before = pids_below(fixture.sandbox.pid());
    assert_eq!(fixture.output(&["sibling"]), "done");
    assert_eq!(pids_below(fixture.sandbox.pid()), before);
}

#[test]
fn maximum_limits_do_not_overflow() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let limits = RunLimits {
        cpu_ms: u64::MAX,
        overtime: roundhouse_sandbox::OvertimePolicy::None,
        wall_ms: u64::MAX,
        memory_bytes: u64::MAX,
        output_bytes: u64::MAX,
        processes: u32::MAX,
    };
    let (end, output) = fixture.run(&["echo"], b"15", limits);
    assert_eq!(
        (end.ended, end.crossed, output.as_str()),
        (ProcessTermination::Exit(0), None, "15")
    );
}

#[test]
fn missing_program_is_an_error() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let stdin = seal(b"").unwrap();
    let argv = ["/usr/bin/no-such-interpreter".to_owned()];
    let run = RunParameters {
        start: ProcessStart::Execute(&argv),
        stdin: stdin.as_fd(),
        limits: LIMITS,
    };
    let error = fixture
        .sandbox
        .run(&run, &mut |_| RunContinuation::Continue)
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "run `/usr/bin/no-such-interpreter`: could not execute it"
    );
    assert!(matches!(error, SandboxError::NotStarted { .. }) && error.leaves_the_sandbox_usable());
    assert!(fixture.still_works());
}
