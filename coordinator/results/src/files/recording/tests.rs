//! Tests for writing a recording from a run directory.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::sync::Arc;

use roundhouse_core::views::summary::ProblemOutcome;
use roundhouse_tests::run_fixture::{Fixture, STARTED};

use super::*;
use crate::files::run_dir::RunDir;
use crate::files::run_dir::error::RunDirError;
use crate::files::session::session_files;

const HEAD: &str = concat!(
    r#"{"roundhouse_recording":3,"run_id":"00000000-0000-0000-0000-000000000007","model":"deepseek-chat","#,
    r#""data_set":{"name":"CodeContests","sha256":"#,
    r#""d3cbf22ab7b3ee4b2e6bafad3a1a6d8f3ee0dc7b0b9e4cfa30b3b0f9d6b1bd55"},"#,
    r#""settings":{"method":"self-collaboration","max_rounds":2,"tester":"cases","final_program":"last","#,
    r#""sampling":{"temperature":0.0,"top_p":0.95,"max_tokens":4096},"repeat_rules":"default_limit","patch":true,"comparator":"code-contests","extraction_version":8}}"#,
);

/// Returns a run whose second session hit the context limit and whose last session is unfinished.
fn fixture() -> Fixture {
    let mut fixture = Fixture::mixed();
    let session = &mut Arc::make_mut(&mut fixture.run.spec).session;
    session.model = "recorded:deepseek-chat".to_owned();
    let generation = &mut fixture.run.problems[1].generation;
    generation.as_mut().unwrap().stop_reason = StopReason::ContextLimit;
    fixture
}

/// Writes the fixture's run directory as it would be at the end of the run.
fn run_dir(fixture: &Fixture, output: &Path) -> PathBuf {
    let (run_dir, ()) = RunDir::create::<(), RunDirError>(output, STARTED, |_| Ok(())).unwrap();
    let (run, blobs) = (&fixture.run, fixture.reader());
    let mut batch = run_dir.begin();
    for (problem, run_outcome) in run.spec.problems.iter().zip(&run.problems) {
        if run_outcome.outcome != ProblemOutcome::Open {
            let files = session_files(&run.spec.session, problem, run_outcome, &blobs).unwrap();
            batch.add_files(problem, files).unwrap();
        }
    }
    batch.finish().unwrap();
    run_dir.write_reports(run, &blobs).unwrap();
    run_dir.path().to_owned()
}

#[test]
fn recording_lists_calls_and_explains_missing_answers() {
    let temp = tempfile::tempdir().unwrap();
    let run_dir = run_dir(&fixture(), temp.path());
    let file = temp.path().join("calls.jsonl");
    let written = write(&run_dir, &file).unwrap();
    assert_eq!(
        written,
        RecordingStats {
            calls: 3,
            sessions: 5,
            open: 1
        }
    );
    let usage = r#"{"input":1000,"cached_input":200,"output":50,"reasoning":10}"#;
    let prompt = Digest::compute(b"prompt");
    let call = |speaker, ask, model, reply, reasoning, usage| {
        format!(
            r#"{{"source_id":"1575_1. Sorting?","position":1,"speaker":"{speaker}","round":0,"ask":{ask},"#
        ) + &format!(r#""model":"{model}","prompt":"{prompt}","reply":{reply},"reasoning":{reasoning},"#)
            + &format!(r#""finish":"stop","usage":{usage},"duration_ms":1500}}"#)
    };
    let sha256 = Digest::compute(b"the file").to_string();
    let at = HEAD.find("d3cbf22a").unwrap();
    let expected = [
        format!("{}{sha256}{}", &HEAD[..at], &HEAD[at + sha256.len()..]),
        call("analyst", 0, "deepseek-chat", r#""""#, "null", usage),
        call("analyst", 1, "deepseek-chat", r#""先读 \"n\"""#, r#""hm""#, usage),
        call(
            "coder",
            0,
            "deepseek-chat",
            r#""```python\nprint(1)\n```""#,
            "null",
            "null",
        ),
        r#"{"source_id":"1575_2. Sorting?","position":2,"unanswered":"context_limit"}"#.to_owned(),
    ];
    let text = fs::read_to_string(&file).unwrap();
    assert_eq!(text.lines().collect::<Vec<_>>(), expected);
    let names: Vec<_> = fs::read_dir(temp.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    assert_eq!(
        names.len(),
        2,
        "only the run and the recording are left: {names:?}"
    );
}

#[test]
fn in_memory_plan_matches_plan_from_disk() {
    let temp = tempfile::tempdir().unwrap();
    let fixture = fixture();
    let run_dir = run_dir(&fixture, temp.path());
    let of_file = RecordingPlan::from_summary_file(&run_dir).unwrap();
    assert_eq!(
        RecordingPlan::for_run(&fixture.run.spec, Some(&fixture.run)),
        of_file
    );
    // An interrupted run has no summary, but its plan has the same header and includes all sessions.
    let interrupted = RecordingPlan::for_run(&fixture.run.spec, None);
    assert_eq!((interrupted.head, interrupted.sessions.len()), (of_file.head, 6));
}

#[test]
fn unusual_settings_are_recorded() {
    let changes: [fn(&mut SessionSettings); 2] = [
        |session| session.sampling.temperature = None,
        |session| {
            session.completion = Some(Completion {
                trim_prompt: true,
                infill: String::new(),
                stop: vec!["\nif".to_owned()],
            });
        },
    ];
    for change in changes {
        let temp = tempfile::tempdir().unwrap();
        let mut fixture = fixture();
        change(&mut Arc::make_mut(&mut fixture.run.spec).session);
        let (run, file) = (&fixture.run, temp.path().join("calls.jsonl"));
        write(&run_dir(&fixture, temp.path()), &file).unwrap();
        assert!(
            fs::read(&file)
                .unwrap()
                .starts_with(br#"{"roundhouse_recording":3,"#)
        );
        assert_eq!(RecordingPlan::for_run(&run.spec, Some(run)).head.version, 3);
        let played = playback::LoadedRecording::read(&file).unwrap();
        assert_eq!(
            *played.settings(),
            RecordedSettings::from_session(&run.spec.session)
        );
    }
}

#[test]
fn per_role_model_override_is_recorded() {
    let temp = tempfile::tempdir().unwrap();
    let mut fixture = fixture();
    let run_dir = run_dir(&fixture, temp.path());
    let file = run_dir.join(SUMMARY_FILE);
    let own = r#""model_for": {"coder": "recorded:big"}, "sampling""#;
    let text = fs::read_to_string(&file).unwrap().replace(r#""sampling""#, own);
    let of_file = RecordingPlan::from_summary(&file, text.as_bytes()).unwrap();
    let session = &mut Arc::make_mut(&mut fixture.run.spec).session;
    session.model_for = [(Speaker::Coder, "recorded:big".to_owned())].into();
    let of_run = RecordingPlan::for_run(&fixture.run.spec, Some(&fixture.run));
    assert_eq!(of_run, of_file);

    let file = temp.path().join("calls.jsonl");
    of_run.write(&run_dir, &file).unwrap();
    let text = fs::read_to_string(&file).unwrap();
    let lines = |word: &str| text.lines().filter(|line| line.contains(word)).count();
    assert_eq!(lines(r#""model_for":{"coder":"big"}"#), 1);
    assert_eq!(lines(r#""speaker":"coder","round":0,"ask":0,"model":"big""#), 1);
    assert_eq!(lines(r#""model":"deepseek-chat","prompt""#), 2);
}

#[test]
fn checking_the_path_modifies_no_files() {
    let temp = tempfile::tempdir().unwrap();
    let file = temp.path().join("calls.jsonl");
    check(&file).unwrap();
    assert_eq!(fs::read_dir(temp.path()).unwrap().count(), 0);
    fs::write(&file, "kept").unwrap();
    check(&file).unwrap();
    assert_eq!(fs::read_to_string(&file).unwrap(), "kept");
    let refused = check(&temp.path().join("none/calls.jsonl")).unwrap_err();
    assert!(matches!(refused, RecordingError::Write { .. }), "{refused}");
    let refused = check(temp.path()).unwrap_err();
    assert!(matches!(refused, RecordingError::Write { .. }), "{refused}");
}

#[test]
fn invalid_name_or_newer_summary_is_rejected() {
    let temp = tempfile::tempdir().unwrap();
    let run_dir = run_dir(&fixture(), temp.path());
    let file = run_dir.join(SUMMARY_FILE);
    let text = fs::read_to_string(&file).unwrap();
    let spoilt = |from: &str, to: &str| {
        assert!(text.contains(from), "{from}");
        RecordingPlan::from_summary(Path::new("s"), text.replace(from, to).as_bytes())
            .unwrap_err()
            .to_string()
    };
    let outside = spoilt(r#""name": "problem_001""#, r#""name": "../x""#);
    assert_eq!(
        outside,
        "`s` contains the problem name `../x`, which is not a valid directory name"
    );
    let newer = spoilt(r#""schema_version": 1"#, r#""schema_version": 2"#);
    assert_eq!(
        newer,
        "`s` has schema version 2, but this release supports versions up to 1"
    );
}

#[test]
fn old_recording_is_kept_if_transcript_is_corrupt() {
    let temp = tempfile::tempdir().unwrap();
    let run_dir = run_dir(&fixture(), temp.path());
    let file = temp.path().join("calls.jsonl");
    fs::write(&file, "kept").unwrap();
    fs::write(run_dir.join("problem_003").join(TRANSCRIPT_FILE), "\n").unwrap();
    let error = write(&run_dir, &file).unwrap_err().to_string();
    assert!(
        error.ends_with("problem_003/transcript.jsonl`, line 1"),
        "{error}"
    );
    assert_eq!(fs::read_to_string(&file).unwrap(), "kept");
}
