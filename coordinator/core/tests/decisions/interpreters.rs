//! Tests that a run's interpreter is chosen when its first program is assigned, and is then used for all later
//! programs.

use std::sync::Arc;

use roundhouse_core::Effects;
use roundhouse_core::record::StoreWrite;
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::StallReason;
use roundhouse_proto::link::Hello;
use roundhouse_proto::{
    Comparator, Digest, JobId, Language, Role, SessionEvent, TaskType, TestSeparation, Work,
};

use crate::expected::*;
use crate::spec::*;

/// Builds the `Hello` of an evaluation worker with 8 slots, its own host, and these interpreters.
fn with(n: u8, interpreters: &[&str]) -> Box<Hello> {
    let mut hello = hello(n, 0, 8);
    hello.boot_id = format!("host {n}");
    let interpreters = interpreters.iter().map(|name| (*name).to_owned());
    hello.languages = interpreters.map(|name| (Language::Python3, name)).collect();
    hello
}

fn granted(effects: &Effects) -> Vec<(u64, JobId)> {
    let grants = grants(effects).into_iter();
    grants.map(|(link, grant)| (link, grant.job)).collect()
}

/// Starts a run whose sessions are all leased to worker 1.
fn generating(spec: &Arc<RunSpec>) -> TestBench {
    let problems = u32::try_from(spec.problems.len()).expect("the count fits");
    TestBench::serving(spec, problems, 0)
}

fn others(bound: &str, offered: &[&str]) -> StallReason {
    StallReason::OtherInterpreters {
        bound: bound.to_owned(),
        offered: offered.iter().map(|name| (*name).to_owned()).collect(),
    }
}

#[test]
fn first_evaluation_pins_minor_version() {
    let spec = spec(4, |_| {});
    let mut bench = generating(&spec);
    bench.join_as(2, with(2, &["CPython 3.12.1"]));
    let effects = bench.on(session(
        1,
        generate(1),
        lease(1),
        1,
        SessionEvent::Finished(with_program(1)),
    ));
    assert_eq!(granted(&effects), [(2, evaluate(1))]);
    let bound = roundhouse_core::record::RunRecord {
        interpreter: Some("CPython 3.12".to_owned()),
        // The fleet has two hosts of 8 cores each.
        cores: 16,
        ..served_record(&spec, 4, 8)
    };
    assert_eq!(effects.writes.last(), Some(&StoreWrite::Run(bound)));

    bench.judge_on(2, 1, lease(5));
    bench.finish(2, lease(2), 1);
    bench.on(left(2));
    for (link, name) in [(3, "CPython 3.11.7"), (4, "PyPy 3.12.1"), (5, "CPython 3.1.2")] {
        let effects = bench.join_as(link.into(), with(link, &[name]));
        assert_eq!(granted(&effects), [], "{name}");
    }
    let effects = bench.join_as(6, with(6, &["CPython 3.12.9"]));
    assert_eq!(granted(&effects), [(6, evaluate(2))]);
}

#[test]
fn interpreter_can_change_before_first_verdict() {
    let mut bench = generating(&spec(1, |_| {}));
    bench.join_as(2, with(2, &["CPython 3.13.0"]));
    bench.finish(1, lease(1), 1);
    let effects = bench.join_as(3, with(3, &["CPython 3.11.7"]));
    assert_eq!(granted(&effects), []);
    let effects = bench.on(left(2));
    assert_eq!(granted(&effects), [(3, evaluate(1))]);
}

#[test]
fn round_tests_also_pin_interpreter() {
    let mut bench = generating(&spec(2, |_| {}));
    bench.join_as(2, with(2, &["CPython 3.12.1"]));
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0), test_request(1, 0)]);
    bench.on(result(2, tests(1, 0), lease(3), evaluated(round_report(1, 0), 2)));
    bench.on(left(2));
    bench.join_as(3, with(3, &["CPython 3.11.7"]));
    bench.finish(2, lease(2), 1);
    assert_eq!(bench.view().stuck, [others("CPython 3.12", &["CPython 3.11"])]);
}

#[test]
fn chosen_interpreter_survives_restart() {
    let spec = spec(2, |_| {});
    let mut bench = generating(&spec);
    bench.join_as(2, with(2, &["CPython 3.12.1"]));
    bench.finish(1, lease(1), 1);
    bench.judge_on(2, 1, lease(3));
    bench.finish(2, lease(2), 1);
    let mut bench = bench.restart(&spec, 5);
    let effects = bench.join_as(1, with(3, &["CPython 3.11.7"]));
    assert_eq!(granted(&effects), []);
    let effects = bench.join_as(2, with(2, &["CPython 3.12.1"]));
    assert_eq!(granted(&effects), [(2, evaluate(2))]);
}

#[test]
fn allowing_mixed_versions_disables_pinning() {
    let spec = spec(2, |spec| spec.evaluation.mixed_versions = true);
    let mut bench = generating(&spec);
    bench.join_as(2, with(2, &["CPython 3.12.1"]));
    let effects = bench.on(session(
        1,
        generate(1),
        lease(1),
        1,
        SessionEvent::Finished(with_program(1)),
    ));
    assert_eq!(granted(&effects), [(2, evaluate(1))]);
    let record = roundhouse_core::record::RunRecord {
        cores: 16,
        ..served_record(&spec, 2, 8)
    };
    assert_eq!(effects.writes.last(), Some(&StoreWrite::Run(record)));
    bench.on(left(2));
    let effects = bench.join_as(3, with(3, &["CPython 3.11.7"]));
    assert_eq!(granted(&effects), [(3, evaluate(1))]);
}

#[test]
fn worker_can_offer_several_interpreters() {
    let mut bench = generating(&spec(2, |_| {}));
    bench.join_as(2, with(2, &["CPython 3.12.1"]));
    bench.finish(1, lease(1), 1);
    bench.on(left(2));
    let effects = bench.join_as(3, with(3, &["CPython 3.11.7", "CPython 3.12.4"]));
    assert_eq!(granted(&effects), [(3, evaluate(1))]);
}

#[test]
fn missing_language_stalls_run() {
    let mut bench = generating(&spec(1, |_| {}));
    bench.join_as(2, with(2, &[]));
    bench.finish(1, lease(1), 1);
    let language = Language::Python3;
    let stuck = StallReason::NoInterpreter { language };
    assert_eq!(
        stuck.to_string(),
        "no evaluation worker judges programs in python3"
    );
    assert_eq!(bench.view().stuck, [stuck]);
    let effects = bench.join_as(3, with(3, &["CPython 3.11.7"]));
    assert_eq!(granted(&effects), [(3, evaluate(1))]);
    assert_eq!(bench.view().stuck, []);
}

#[test]
fn version_mismatch_is_reported_with_a_hint() {
    let mut bench = generating(&spec(3, |_| {}));
    bench.join_as(2, with(2, &["CPython 3.11.7"]));
    bench.finish(3, lease(3), 1);
    bench.judge_on(2, 3, lease(4));
    bench.finish(1, lease(1), 1);
    bench.finish(2, lease(2), 1);
    bench.on(left(2));
    bench.join_as(3, with(3, &["CPython 3.13.0"]));
    bench.join_as(4, with(4, &["CPython 3.12.1", "CPython 3.12.4"]));
    let stuck = others("CPython 3.11", &["CPython 3.12", "CPython 3.13"]);
    assert_eq!(
        stuck.to_string(),
        "the programs of the run are judged by CPython 3.11, but the evaluation workers only have CPython \
         3.12, CPython 3.13; only runs with `--mixed-versions` accept others"
    );
    assert!(!stuck.is_pause());
    assert_eq!(bench.view().stuck, [stuck]);
    let effects = bench.join_as(5, with(5, &["CPython 3.11.2"]));
    assert_eq!(granted(&effects), [(5, evaluate(1)), (5, evaluate(2))]);
    assert_eq!(bench.view().stuck, []);
}

#[test]
fn missing_interpreter_does_not_block_other_runs() {
    let mut bench = generating(&spec(3, |_| {}));
    bench.join_as(2, with(2, &["CPython 3.11.7"]));
    bench.finish(3, lease(3), 1);
    bench.judge_on(2, 3, lease(4));
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0), test_request(1, 0)]);
    bench.finish(2, lease(2), 1);
    bench.on(left(2));
    // All of the first run's evaluations, urgent or not, wait for a worker with Python 3.11.
    bench.on(submitted(&spec(1, |spec| spec.run = run_numbered(2))));
    bench.join_as(3, with(3, &["CPython 3.12.1"]));
    bench.on(credit(1, Role::Gen, 1));
    let of_second = |job: JobId| JobId {
        run: run_numbered(2),
        ..job
    };
    let effects = bench.on(session(
        1,
        of_second(generate(1)),
        lease(7),
        1,
        SessionEvent::Finished(with_program(1)),
    ));
    assert_eq!(granted(&effects), [(3, of_second(evaluate(1)))]);
}

#[test]
fn other_languages_need_workers_that_support_them() {
    let language = Language::Cpp;
    let spec = spec(1, |spec| spec.session.language = language);
    let mut bench = TestBench::new();
    bench.on(submitted(&spec));
    // This worker lacks the definition of the language.
    let effects = bench.join_as(1, hello(1, 1, 0));
    assert_eq!(granted(&effects), []);
    assert_eq!(
        StallReason::NoSessions { language }.to_string(),
        "no generation worker can ask a model for programs in cpp: all lack the definition of that language"
    );
    let mut knowing = hello(2, 1, 0);
    knowing.session_languages = vec![language];
    let effects = bench.join_as(2, knowing);
    assert_eq!(granted(&effects), [(2, generate(1))]);

    let effects = bench.join_as(3, with(3, &["CPython 3.11.7"]));
    assert_eq!(granted(&effects), []);
    let finished = SessionEvent::Finished(with_program(1));
    let effects = bench.on(session(2, generate(1), lease(1), 1, finished));
    assert_eq!(granted(&effects), []);
    assert_eq!(bench.view().stuck, [StallReason::NoInterpreter { language }]);
    let mut compiling = with(4, &["CPython 3.11.7"]);
    compiling.languages.push((language, "g++ 12.2.0".to_owned()));
    let effects = bench.join_as(4, compiling);
    assert_eq!(granted(&effects), [(4, evaluate(1))]);
    assert_eq!(bench.view().stuck, []);
}

#[test]
fn one_worker_must_have_both_the_language_and_that_of_the_checker() {
    let checker = Comparator::Testlib {
        program: Digest::compute(b"checker"),
    };
    let compiler = (Language::Cpp, "g++ 12.2.0".to_owned());
    let mut bench = generating(&spec(1, |spec| spec.problems[0].comparator = Some(checker)));
    bench.join_as(2, with(2, &["CPython 3.11.7"]));
    let mut without_python = with(3, &[]);
    without_python.languages.push(compiler.clone());
    bench.join_as(3, without_python);

    let finished = SessionEvent::Finished(with_program(1));
    let effects = bench.on(session(1, generate(1), lease(1), 1, finished));
    assert_eq!(granted(&effects), []);
    assert_eq!(bench.view().stuck, [StallReason::NoCheckers]);

    let mut with_both = with(4, &["CPython 3.11.7"]);
    with_both.languages.push(compiler);
    let effects = bench.join_as(4, with_both);
    assert_eq!(granted(&effects), [(4, evaluate(1))]);
    assert!(matches!(&grants(&effects)[0].1.work, Work::Evaluate(work) if work.comparator == checker));
}

#[test]
fn round_tests_always_run_in_program_process() {
    let joined = TaskType::function("f");
    let mut bench = generating(&spec(1, |spec| {
        spec.problems[0].task = joined.clone().with_separation(TestSeparation::Separate);
    }));
    bench.join_as(2, with(2, &["CPython 3.11.7"]));
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0)]);
    let effects = bench.on(session(1, generate(1), lease(1), 2, test_request(1, 0)));
    assert_eq!(granted(&effects), [(2, tests(1, 0))]);
    assert!(matches!(&grants(&effects)[0].1.work, Work::Evaluate(work) if work.task == joined));
}
