//! How runs end: with a status, by a signal, at a limit, or stopped by the worker.

use std::os::fd::AsFd;

use roundhouse_sandbox::{
    Crossed, Ended, Flow, Run, RunLimits, Sandbox, SandboxConfig, SandboxError, Start, seal,
};

use crate::fixture::{Fixture, LIMITS, config, fixture, own_ms};
use crate::life::pids_below;

#[test]
fn standard_input_comes_out_again() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let text = "5\n1 2 3 4 5\n".repeat(20_000);
    let (end, output) = fixture.run(&["echo"], text.as_bytes(), LIMITS);
    assert_eq!(
        (end.ended, end.crossed, output == text),
        (Ended::Exit(0), None, true)
    );
}

#[test]
fn the_exit_status_is_reported() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    for status in [0, 1, 3, 255] {
        let (end, output) = fixture.run(&["exit", &status.to_string()], b"", LIMITS);
        assert_eq!(
            (end.ended, end.crossed, output.as_str()),
            (Ended::Exit(status), None, "left\n")
        );
    }
}

#[test]
fn an_abort_is_sigabrt() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let (end, _) = fixture.run(&["abort"], b"", LIMITS);
    assert_eq!((end.ended, end.crossed), (Ended::Signal(libc::SIGABRT), None));
}

#[test]
fn the_tail_of_standard_error_is_reported() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let (end, _) = fixture.run(&["no-such-word"], b"", LIMITS);
    let tail = String::from_utf8(end.stderr_tail).unwrap();
    assert!(tail.contains("unknown command: [\"no-such-word\"]"), "{tail}");
}

#[test]
fn a_spinning_program_crosses_the_cpu_limit() {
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
        (Ended::Signal(libc::SIGKILL), Some(Crossed::Cpu))
    );
    assert!((300..500).contains(&end.cpu_ms), "{} ms", end.cpu_ms);
    assert!(fixture.still_works());
}

#[test]
fn a_program_with_overtime_is_killed_well_beyond_its_limit() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let limits = RunLimits {
        cpu_ms: 100,
        overtime: roundhouse_sandbox::Overtime::Granted,
        ..LIMITS
    };
    let (end, _) = fixture.run(&["spin"], b"", limits);
    assert_eq!(end.crossed, Some(Crossed::Overtime));
    assert!(end.cpu_ms >= 115, "{} ms", end.cpu_ms);
}

#[test]
fn only_a_program_that_waits_by_itself_has_slept() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let mut has_slept = |word, wall_ms| {
        let (end, _) = fixture.run(&[word], b"", RunLimits { wall_ms, ..LIMITS });
        // A busy host may not give a spinning program enough time to reach its limit.
        let is_starved = word == "spin" && end.crossed == Some(Crossed::Starved);
        assert!(
            is_starved || end.crossed == Some(Crossed::Wall),
            "{word}: {end:?}"
        );
        end.has_slept
    };
    // On a busy host, its start may take too much of a short limit.
    for word in ["sleep", "deadlock"] {
        let mut limits = [1_000, 4_000, 16_000].into_iter();
        assert!(limits.any(|ms| has_slept(word, ms)), "{word}");
    }
    assert!(!has_slept("spin", 700) && !has_slept("stop", 700));
}

#[test]
fn waiting_for_a_processor_extends_the_wall_limit() {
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
        // This thread competes for the program's processor.
        rustix::thread::sched_setaffinity(None, &only_it).unwrap();
        while !run.is_finished() {
            std::hint::spin_loop();
        }
        run.join().unwrap()
    });
    match end.crossed {
        Some(Crossed::Wall) => assert!(end.cpu_ms >= 250, "{end:?}"),
        crossed => assert_eq!(crossed, Some(Crossed::Starved)),
    }
}

#[test]
fn the_cpu_time_of_children_counts_while_they_live() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let limits = RunLimits {
        cpu_ms: 300,
        ..LIMITS
    };
    let (end, _) = fixture.run(&["children-spin", "4"], b"", limits);
    assert_eq!(end.crossed, Some(Crossed::Cpu));
    assert!(own_ms(&end) < 2_000, "{end:?}");
    assert!(fixture.still_works());
}

#[test]
fn the_cpu_time_of_orphans_counts_when_they_are_gone() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let limits = RunLimits {
        cpu_ms: 300,
        ..LIMITS
    };
    let (end, _) = fixture.run(&["orphans-spin", "20"], b"", limits);
    assert_eq!(end.crossed, Some(Crossed::Cpu));
    assert!(fixture.still_works());
}

#[test]
fn a_program_that_waits_or_stops_itself_crosses_the_wall_limit() {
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
            (Ended::Signal(libc::SIGKILL), Some(Crossed::Wall)),
            "{word}"
        );
        assert!(end.wall_ms >= 300 && own_ms(&end) < 2_000, "{word}: {end:?}");
    }
    assert!(fixture.still_works());
}

#[test]
fn floods_cross_the_output_limit_at_once() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    for word in ["flood", "flood-errors"] {
        let (end, output) = fixture.run(&[word], b"", LIMITS);
        assert_eq!(
            (end.ended, end.crossed),
            (Ended::Signal(libc::SIGKILL), Some(Crossed::Output)),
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
fn exactly_the_output_limit_is_within_it() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let text = vec![b'x'; 100_000];
    for (output_bytes, crossed) in [(100_000, None), (99_999, Some(Crossed::Output))] {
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
fn the_worker_can_stop_a_run() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let stdin = seal(b"").unwrap();
    let argv = ["./probe".to_owned(), "flood".to_owned()];
    let run = Run {
        start: Start::Execute(&argv),
        stdin: stdin.as_fd(),
        limits: LIMITS,
    };
    let mut pieces = 0;
    let end = fixture.sandbox.run(&run, &mut |_| {
        pieces += 1;
        Flow::Stop
    });
    let end = end.unwrap();
    assert_eq!(
        (end.ended, end.crossed, pieces),
        (Ended::Signal(libc::SIGKILL), Some(Crossed::Stopped), 1)
    );
    assert!(fixture.still_works());
}

#[test]
fn the_worker_can_stop_a_silent_program() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let stdin = seal(b"").unwrap();
    let argv = ["./probe".to_owned(), "sleep".to_owned()];
    let run = Run {
        start: Start::Execute(&argv),
        stdin: stdin.as_fd(),
        limits: LIMITS,
    };
    let end = fixture.sandbox.run(&run, &mut |piece| {
        assert!(piece.is_empty());
        Flow::Stop
    });
    assert_eq!(end.unwrap().crossed, Some(Crossed::Stopped));
    assert!(fixture.still_works());
}

#[test]
fn too_much_memory_is_reported_for_killed_and_for_ended_programs() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let limits = RunLimits {
        memory_bytes: 64 << 20,
        ..LIMITS
    };
    let (end, _) = fixture.run(&["fill", "80"], b"", limits);
    assert_eq!(end.crossed, Some(Crossed::Memory));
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
fn the_memory_of_several_processes_counts_together() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let limits = RunLimits {
        memory_bytes: 64 << 20,
        ..LIMITS
    };
    let (end, _) = fixture.run(&["children-fill", "4", "30"], b"", limits);
    assert_eq!(end.crossed, Some(Crossed::Memory));
    assert!(own_ms(&end) < 5_000, "{end:?}");
}

#[test]
fn a_fork_bomb_is_bounded_and_leaves_a_sandbox_that_works() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let limits = RunLimits {
        cpu_ms: 500,
        ..LIMITS
    };
    let (end, _) = fixture.run(&["bomb"], b"", limits);
    assert!(
        matches!(end.crossed, Some(Crossed::Cpu | Crossed::Wall)),
        "{end:?}"
    );
    assert!(fixture.still_works());
}

#[test]
fn a_daemon_that_holds_standard_output_does_not_hold_the_run() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let (end, output) = fixture.run(&["daemon"], b"", LIMITS);
    assert_eq!(
        (end.ended, end.crossed, output.as_str()),
        (Ended::Exit(0), None, "done\n")
    );
    assert!(own_ms(&end) < 2_000, "{end:?}");
}

#[test]
fn a_sibling_of_the_program_does_not_outlive_it() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let before = pids_below(fixture.sandbox.pid());
    assert_eq!(fixture.output(&["sibling"]), "done");
    assert_eq!(pids_below(fixture.sandbox.pid()), before);
}

#[test]
fn limits_without_bound_are_limits_too() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let limits = RunLimits {
        cpu_ms: u64::MAX,
        overtime: roundhouse_sandbox::Overtime::None,
        wall_ms: u64::MAX,
        memory_bytes: u64::MAX,
        output_bytes: u64::MAX,
        processes: u32::MAX,
    };
    let (end, output) = fixture.run(&["echo"], b"15", limits);
    assert_eq!(
        (end.ended, end.crossed, output.as_str()),
        (Ended::Exit(0), None, "15")
    );
}

#[test]
fn a_missing_program_is_an_error() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let stdin = seal(b"").unwrap();
    let argv = ["/usr/bin/no-such-interpreter".to_owned()];
    let run = Run {
        start: Start::Execute(&argv),
        stdin: stdin.as_fd(),
        limits: LIMITS,
    };
    let error = fixture.sandbox.run(&run, &mut |_| Flow::Continue).unwrap_err();
    assert_eq!(
        error.to_string(),
        "run `/usr/bin/no-such-interpreter`: could not execute it"
    );
    assert!(matches!(error, SandboxError::NotStarted { .. }) && error.leaves_the_sandbox_usable());
    assert!(fixture.still_works());
}
