//! Tests how a checker decides the verdict of a program.

use roundhouse_proto::CaseRules;

use super::*;

/// Judges the program `p` with the checker `c`.
fn judge_checked(
    ignore_exit_status: bool,
    inputs: &[&str],
    script: impl Fn(&TestInput<'_>) -> FakeRunResult + Send + Sync + 'static,
) -> (ProgramVerdicts, Vec<String>) {
    let work = EvaluateWork {
        comparator: Comparator::Checker {
            program: Digest::compute(b"c"),
        },
        case_rules: CaseRules {
            ignore_exit_status,
            ..work().case_rules
        },
        ..work()
    };
    let sandboxes = FakeSandboxes::new(script);
    let mut slot = ThreadSandboxes::start(Arc::new(sandboxes.clone()), None).unwrap();
    let judge = JudgeTask {
        work: &work,
        run_variables: &[],
        package: None,
        linked: None,
        linked_validator: None,
        files: None,
        core: None,
        program: text(PROGRAM),
        tests: &echo_cases(inputs),
        checker: Some(b"c"),
        harness: None,
        resources: &resources(),
        is_stopped: &|| false,
    };
    let verdicts = follow(&judge, &mut slot, &mut |_| {}).unwrap();
    (verdicts, sandboxes.log())
}

/// Scripts a program that writes `out of INPUT`, and a checker that exits with `status`.
fn ends(asked: &TestInput<'_>, status: i32, stderr: &str) -> FakeRunResult {
    if asked.program == "p" {
        return wrote(&format!("out of {}", asked.input));
    }
    let end = RunEnd {
        stderr_tail: stderr.as_bytes().to_vec(),
        ..ended(ProcessTermination::Exit(status))
    };
    Ok(("noise".to_owned(), end))
}

#[test]
fn checker_receives_files_after_program_exits() {
    let (report, log) = judge_checked(false, &["a", "b"], |asked| {
        let beside = |input: &str| {
            [
                ("input.txt", input),
                ("output.txt", &format!("out of {input}")),
                ("expected.txt", input),
            ]
            .map(|(name, text)| (name.to_owned(), text.to_owned()))
        };
        match asked.program {
            "c" if asked.input.is_empty() && asked.beside == beside("a") => ends(asked, 0, ""),
            "c" if asked.input.is_empty() && asked.beside == beside("b") => ends(asked, 1, ""),
            "c" if asked.beside[1].1.is_empty() => ends(asked, 1, ""),
            "p" if asked.beside.is_empty() => ends(asked, 0, ""),
            _ => broken(),
        }
    });
    assert_eq!(verdicts(&report), "AC WA");
    let shown: Vec<_> = report
        .cases
        .iter()
        .map(|case| case.stdout.head.as_str())
        .collect();
    assert_eq!(shown, ["out of a", "out of b"]);
    let checked = [
        "load c",
        "add input.txt",
        "add output.txt",
        "add expected.txt",
        "check",
        "load ",
    ];
    let expected = [
        // The checker gets a sandbox of its own, so the program stays loaded.
        &["start", "load p", "run a", "start"][..],
        &checked,
        // The second check tests whether the checker accepts an empty output.
        &checked,
        &["run b"],
        &checked,
    ];
    assert_eq!(log, expected.concat());
}

#[test]
fn checker_is_skipped_after_program_failure() {
    let script = |asked: &TestInput<'_>| match (asked.program, asked.input) {
        ("p", "late") => killed(CrossedLimit::Cpu, 1001, 1001),
        ("p", "big") => killed(CrossedLimit::Output, 1, 1),
        ("p", "fails") => failed("Traceback (most recent call last):\nValueError\n"),
        _ => ends(asked, 0, ""),
    };
    let inputs = ["late", "big", "fails", "ok"];
    let (report, log) = judge_checked(false, &inputs, script);
    assert_eq!(verdicts(&report), "TLE OLE RE AC");
    assert_eq!(log.iter().filter(|line| *line == "check").count(), 1);
    let (report, log) = judge_checked(true, &inputs, script);
    assert_eq!(verdicts(&report), "TLE OLE AC AC");
    assert_eq!(log.iter().filter(|line| *line == "check").count(), 2);
}

#[test]
fn checker_failure_gives_infrastructure_error_without_retry() {
    let (report, log) = judge_checked(false, &["a", "b", "c", "d"], |asked| {
        ends(asked, 3, "cannot read\n")
    });
    assert_eq!(verdicts(&report), "IE IE IE [IE]");
    assert_eq!(
        report.cases[0].stderr_tail,
        "not judged: the checker ended with status 3, expected 0 for right or 1 for wrong: cannot read"
    );
    assert_eq!(log.iter().filter(|line| line.starts_with("start")).count(), 2);
    assert_eq!(log.iter().filter(|line| *line == "check").count(), 3);
}

#[test]
fn sandbox_that_fails_during_check_is_replaced() {
    let checks = AtomicU32::new(0);
    let (report, log) = judge_checked(false, &["a"], move |asked| match asked.program {
        "c" if checks.fetch_add(1, Ordering::Relaxed) == 0 => broken(),
        _ => ends(asked, 0, ""),
    });
    assert_eq!(verdicts(&report), "AC");
    let once = [
        "start",
        "load p",
        "run a",
        "start",
        "load c",
        "add input.txt",
        "add output.txt",
        "add expected.txt",
        "check",
    ];
    assert_eq!(
        log,
        [&once[..], &once, &["load "], &once[4..], &["load "]].concat()
    );
}

#[test]
fn checker_runs_if_rerun_finishes_in_time() {
    let runs = AtomicU32::new(0);
    let (report, log) = judge_checked(false, &["a"], move |asked| {
        match asked.program == "p" && runs.fetch_add(1, Ordering::Relaxed) == 0 {
            true => killed(CrossedLimit::Wall, 900, 6000),
            false => ends(asked, 1, ""),
        }
    });
    assert_eq!(verdicts(&report), "WA");
    assert_eq!(log[..4], ["start", "load p", "run a", "run a"]);
}

#[test]
fn missing_checker_is_an_infrastructure_error() {
    let checked = EvaluateWork {
        comparator: Comparator::Checker {
            program: Digest::compute(b"c"),
        },
        ..work()
    };
    let (report, _) = judge(&checked, &["a"], |asked| wrote(asked.input));
    assert_eq!(verdicts(&report), "IE");
    assert_eq!(
        report.cases[0].stderr_tail,
        "not judged: the checker's text is not there"
    );
}
