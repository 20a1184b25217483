//! Tests of how a run in the foreground reports its end.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use roundhouse_core::views::status::PauseCause;
use roundhouse_proto::CancelCause;
use roundhouse_results::files::run_dir::error::RunDirError;
use roundhouse_results::sentences::Texts;
use roundhouse_tests::run_fixture::{Fixture, STARTED};

use super::*;
use crate::request::machine::Machine;
use crate::request::options::RunOptions;
use crate::request::{Approval, RunRequest};

#[test]
fn unfinished_run_shows_reason_and_hint() {
    let resume = "coordinator run --resume d";
    let reason = "2 errors\x1b[2J\nreally".to_owned();
    let of = |status| unfinished(&status, resume);
    let incomplete = RunState::incomplete(reason.clone());
    assert_eq!(
        of(incomplete),
        Some((
            "incomplete: 2 errors [2J really".to_owned(),
            Some(format!("retry only the errors with `{resume}`"))
        ))
    );
    assert_eq!(
        of(RunState::Cancelled {
            cause: CancelCause::Other,
            reason
        }),
        Some((
            "cancelled: 2 errors [2J really".to_owned(),
            Some(format!("resume the unfinished problems with `{resume}`"))
        ))
    );
    assert_eq!(of(RunState::Complete), None);
}

#[test]
fn paused_run_is_reported_as_unfinished() {
    let temp = tempfile::tempdir().unwrap();
    let request = RunRequest::new(RunOptions::default(), Machine::default());
    let local = LocalRun::new(&request, Approval::Given, None);
    let Fixture { mut run, .. } = Fixture::mixed();
    run.status = RunState::Paused {
        cause: PauseCause::NoModel,
        reason: "the endpoint refuses the key".to_owned(),
    };
    let (run_dir, ()) = RunDir::create::<(), RunDirError>(temp.path(), STARTED, |_| Ok(())).unwrap();
    let state = PersistentState::open(&temp.path().join("state")).unwrap();
    let mut out = Vec::new();
    let console = RunConsole::new(&mut out, Texts::for_language(run.spec.lang));
    let spec = Arc::clone(&run.spec);
    let setup = WorkerSetup {
        stages: Stages::Both,
        python: RunPython::default(),
        method: None,
        servers: ModelServers::default(),
    };
    let mut foreground = ForegroundRun::new(local, setup, run_dir, spec, &state, console);

    let stuck = ProgressEvent::Stuck(vec![StallReason::NoEndpoint { name: None }]);
    for progress in [
        stuck,
        ProgressEvent::Stuck(Vec::new()),
        ProgressEvent::Notice("a".into()),
    ] {
        assert!(foreground.on_progress(run.spec.run, progress).is_none());
    }
    let end = foreground.on_progress(run.spec.run, ProgressEvent::Paused(Box::new(run.clone())));
    assert!(matches!(end, Some(RunEnd::Paused(summary)) if *summary == run));
    foreground.printer.end(
        &run.times,
        &RunStatistics::compute(&run),
        "d",
        Some("baseline_results.json"),
        &run.status,
    );
    assert_ne!(foreground.explain_pause(&run, 0), ExitCode::SUCCESS);
    drop(foreground);
    let out = String::from_utf8(out).unwrap();
    let has = |text: &str| out.contains(text);
    assert!(has("Pass@1: 16.67% – 50.00% (1/6)") && has("REPORT.txt"), "{out}");
    assert!(has("个没有判定") && has("以上结果不是最终结果"), "{out}");
    assert!(!has("🎉") && !has("代码生成完成"), "{out}");
}
