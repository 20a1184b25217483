//! Tests for when a run's records name a worker.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary};
use roundhouse_proto::method_files::{FileContent, FileRead, MethodFiles, SourceSnapshot};
use roundhouse_proto::{
    Digest, Failure, FailureClass, GenerationOutcome, MethodCrash, MethodEnding, Payload, SessionEvent,
    StopReason, Verdict,
};
use roundhouse_tests::run_fixture::Fixture;
use serde_json::{Value, json};

use crate::analysis::figures::RunStatistics;
use crate::analysis::summary::document;
use crate::files::judged::report_of;
use crate::model::caveat::CaveatKind;
use crate::model::summary::SummaryDocument;

const PROMPT: FileContent = FileContent::Sha256(Digest([1; 32]));

#[test]
fn worker_that_only_crashes_is_named() {
    for (crashed, finished, expected) in [
        ("a,a,a,b,c", "b", json!({"crashing": {"a": 3}})),
        ("a,a", "b", json!({})),
        ("a,a,a", "a,b", json!({})),
        ("a,a,b", "", json!({"all_crashing": {"a": 2, "b": 1}})),
        ("a,a", "", json!({})),
        ("a,a,a", "?", json!({})),
        ("?,?,?", "", json!({})),
    ] {
        assert_eq!(
            findings(&crashing(crashed, finished)),
            expected,
            "{crashed} {finished}"
        );
    }
}

#[test]
fn hostile_name_never_becomes_a_command() {
    for (name, word) in [
        ("a; b", "'a; b'"),
        ("--undo", "WORKER"),
        ("a`b", "WORKER"),
        ("Pass@1\u{1b}[2J", "WORKER"),
    ] {
        let fixture = crashing(&[name; 3].join(","), "b");

        let text = warnings(&figures(&fixture)).concat();
        assert!(text.contains(&format!("`coordinator drain {word}`")), "{text}");
        assert!(!text.contains("Pass@1") && !text.contains('\u{1b}'), "{text}");
    }
}

#[test]
fn retry_of_a_bug_blames_no_new_worker() {
    let mut fixture = crashing("new,new,new", "old");
    let crash = MethodCrash {
        log: Payload::text(""),
        tests: Payload::text(""),
    };
    let ending = MethodEnding {
        crash: Some(crash),
        ..MethodEnding::default()
    };
    for sample in &mut fixture.run.problems[1..] {
        sample.events.push(SessionEvent::MethodEnded(ending.clone()));
        sample.senders.push(recorded("old"));
    }

    assert_eq!(findings(&fixture), json!({}));
}

#[test]
fn module_is_named_if_another_judge_has_it() {
    let named = json!({"missing_modules": {"numpy": {"a": 1}}});
    let nothing = json!({});

    for (lists, expected) in [
        (["", "numpy\nsix\n"], &named),
        (["", "numpy_financial\n"], &nothing),
        (["numpy\n", "numpy\nsix\n"], &nothing),
    ] {
        let mut fixture = Fixture::empty();
        add_judged(&mut fixture, "a", "import numpy", Verdict::RuntimeError);
        add_judged(&mut fixture, "b", "import sys", Verdict::Accepted);
        for list in lists {
            let digest = Digest::compute(list.as_bytes());
            fixture.blobs.insert(digest, list.into());
            fixture.run.library_lists.push(digest);
        }

        assert_eq!(&findings(&fixture), expected, "{lists:?}");
    }
}

#[test]
fn differing_copies_are_not_an_edit() {
    for (reads, groups, changed_count) in [
        ("a=1,b=1", Value::Null, 0),
        ("a=1,b=2,c=1", json!([["a", "c"], ["b"]]), 0),
        ("a=1,a=2,b=2", Value::Null, 1),
        ("a=1,a=2,b=3", json!([["a"], ["b"]]), 1),
        ("?=1,?=2", Value::Null, 1),
        ("?=1,a=2", Value::Null, 1),
    ] {
        let fixture = reading(reads);
        assert_eq!(findings(&fixture)["differing_files"][".env"], groups, "{reads}");
        assert_eq!(
            figures(&fixture).method_faults.changed_files.len(),
            changed_count,
            "{reads}"
        );
    }
}

#[test]
fn warning_names_files_and_workers() {
    assert_eq!(
        warnings(&figures(&reading("a=1,b=2,c=1"))),
        [
            "The workers have different copies of the method's files, so the score may mix several versions: .env (a, c against b)"
        ]
    );
}

#[test]
fn files_of_an_abandoned_attempt_are_ignored() {
    let mut fixture = reading("a=1,b=2");
    fixture.run.problems[1].workers.generation = recorded("a");
    assert_eq!(warnings(&figures(&fixture)), [""; 0]);
}

#[test]
fn file_that_only_some_hosts_have_is_named() {
    let fixture = with_one_reader(&[PROMPT, FileContent::Absent], &MethodFiles::default());
    assert_eq!(
        findings(&fixture),
        json!({"differing_files": {"own.txt": [["idle"], ["reader"]]}})
    );
    assert!(figures(&fixture).method_faults.changed_files.is_empty());
}

#[test]
fn file_that_one_host_never_needed_is_not_named() {
    let fixture = with_one_reader(&[PROMPT], &MethodFiles::default());
    assert_eq!(warnings(&figures(&fixture)), [""; 0]);
}

#[test]
fn file_that_the_method_writes_is_not_named() {
    let mut writing = MethodFiles::default();
    writing.written.insert("/idle/own.txt".to_owned());

    let fixture = with_one_reader(&[PROMPT, FileContent::Absent], &writing);
    assert_eq!(findings(&fixture), json!({}));
}

#[test]
fn host_without_samples_casts_no_doubt() {
    let mut fixture = with_one_reader(&[PROMPT, FileContent::Absent], &MethodFiles::default());
    fixture.run.problems[1].workers.generation = recorded("reader");
    fixture.run.problems[1].senders = vec![recorded("reader")];
    assert_eq!(warnings(&figures(&fixture)), [""; 0]);
}

fn figures(fixture: &Fixture) -> SummaryDocument {
    document(&fixture.run, "run", &fixture.reader()).unwrap()
}

/// Leaves out that the samples of these fixtures have no programs.
fn warnings(summary: &SummaryDocument) -> Vec<String> {
    summary
        .caveats()
        .into_iter()
        .filter(|caveat| !matches!(caveat.kind, CaveatKind::EarlyFailures | CaveatKind::NoProgram))
        .map(|caveat| caveat.text.en)
        .collect()
}

/// Returns what summary.json says, which must be what a console says.
fn findings(fixture: &Fixture) -> Value {
    let summary = figures(fixture);
    assert_eq!(
        summary.findings(),
        RunStatistics::with_reports(&fixture.run, &fixture.reader()).findings
    );
    json!(summary.unequal_workers)
}

/// `?` stands for a name that is not recorded.
fn recorded(worker: &str) -> Option<String> {
    (worker != "?").then(|| worker.to_owned())
}

fn add_finished<'f>(fixture: &'f mut Fixture, worker: &str) -> &'f mut ProblemSummary {
    let generation = GenerationOutcome {
        program: None,
        stop_reason: StopReason::NoCode,
        patched: Vec::new(),
        notes: Vec::new(),
        unaccounted: 0,
    };
    let position = u32::try_from(fixture.run.problems.len()).unwrap() + 1;
    fixture.add(
        position,
        ProblemOutcome::NoProgram(StopReason::NoCode),
        Vec::new(),
        Some(generation),
    );

    let sample = fixture.run.problems.last_mut().unwrap();
    sample.workers.generation = recorded(worker);
    sample
}

/// Builds a run with one sample for each worker in the two lists.
fn crashing(crashed: &str, finished: &str) -> Fixture {
    let mut fixture = Fixture::empty();
    for worker in finished.split_terminator(',') {
        add_finished(&mut fixture, worker);
    }

    for worker in crashed.split(',') {
        let failure =
            Failure::new(FailureClass::Job, "the method `mine` ended with status 1").into_crash(None);
        let sample = add_finished(&mut fixture, worker);
        sample.generation = None;
        sample.outcome = ProblemOutcome::Error(failure);
    }
    fixture
}

fn add_judged(fixture: &mut Fixture, judge: &str, program: &str, verdict: Verdict) {
    let mixed = Fixture::mixed();
    let model = report_of(
        &mixed.run.spec.problems[1],
        &mixed.run.problems[1],
        &mixed.reader(),
    );
    let mut report = model.unwrap().unwrap();
    for case in &mut report.cases {
        case.verdict = verdict;
        case.stderr_tail = "ModuleNotFoundError: No module named 'numpy'\n".to_owned();
    }

    let sample = add_finished(fixture, "?");
    sample.workers.evaluation = recorded(judge);
    sample.generation.as_mut().unwrap().program = Some(Payload::text(program));
    sample.outcome = ProblemOutcome::Judged {
        passed: report.passed(),
        total: 2,
        report: Some(Payload::Inline(report.to_bytes())),
    };
}

/// Builds a run with one sample for each `WORKER=CONTENT`. Each worker has the method in a directory of its own.
fn reading(reads: &str) -> Fixture {
    let mut fixture = Fixture::empty();
    for (worker, content) in reads.split(',').filter_map(|read| read.split_once('=')) {
        let mut list = MethodFiles::default();
        list.read.insert(FileRead {
            name: ".env".to_owned(),
            path: format!("/{worker}/.env"),
            from_working_dir: format!("{worker}/.env"),
            content: FileContent::Sha256(Digest::compute(content.as_bytes())),
        });
        add_reading(&mut fixture, worker, &list);
    }
    fixture
}

/// Builds a run in which only the first of two workers reads `own.txt`. The workers had these `copies` of it.
fn with_one_reader(copies: &[FileContent], other_list: &MethodFiles) -> Fixture {
    let mut list = MethodFiles::default();
    list.read.insert(FileRead {
        name: "own.txt".to_owned(),
        path: "/reader/own.txt".to_owned(),
        from_working_dir: "reader/own.txt".to_owned(),
        content: PROMPT,
    });

    let mut fixture = Fixture::empty();
    add_reading(&mut fixture, "reader", &list);
    add_reading(&mut fixture, "idle", other_list);

    let snapshot = SourceSnapshot {
        files: [("own.txt".to_owned(), copies.iter().copied().collect())].into(),
        ..SourceSnapshot::default()
    };
    let source = Digest::compute(&snapshot.to_bytes());
    fixture.blobs.insert(source, snapshot.to_bytes().into());
    fixture.run.source = Some(source);
    fixture
}

fn add_reading(fixture: &mut Fixture, worker: &str, list: &MethodFiles) {
    let blob = serde_json::to_vec(list).unwrap();
    let files = Digest::compute(&blob);
    fixture.blobs.insert(files, blob.into());

    let sample = add_finished(fixture, worker);
    sample.events.push(SessionEvent::FilesRead { files });
    sample.senders.push(recorded(worker));
}
