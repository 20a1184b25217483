//! Tests for pauses, priorities and drains, including across restarts, and for job explanations.

use super::*;

fn pause(by: &str, reason: &str) -> v1::PauseRequest {
    v1::PauseRequest {
        run: spec(1).run.into(),
        pause: Some(v1::Pause {
            by: by.to_owned(),
            reason: reason.to_owned(),
        }),
    }
}

#[tokio::test]
async fn pause_and_priority_survive_restart() {
    let mut bench = ControlFixture::new().await;
    let run: Bytes = spec(1).run.into();
    bench.submit_with_blobs(&spec(1), "").await;
    let request = v1::SetPriorityRequest {
        run: run.clone(),
        priority: -7,
    };
    assert_eq!(
        bench
            .control
            .set_priority(request)
            .await
            .unwrap()
            .into_inner()
            .priority,
        -7
    );
    for (by, reason) in [("an\u{1b}[2Jna", "too dear"), ("bob", "me too")] {
        let paused = bench.control.pause(pause(by, reason)).await.unwrap().into_inner();
        let by_anna = v1::Pause {
            by: "an [2Jna".to_owned(),
            reason: "too dear".to_owned(),
        };
        assert_eq!(
            (paused.state(), paused.pause),
            (v1::RunState::Paused, Some(by_anna))
        );
    }
    let mut bench = bench.restarted().await;
    let status = bench.get(spec(1).run).await.unwrap();
    assert_eq!((status.state(), status.priority), (v1::RunState::Paused, -7));
    assert_eq!(status.reason, "by an [2Jna: too dear");
    assert_eq!(status.pause_cause(), v1::PauseCause::User);
    join_idle_worker(&bench.channel).await;
    let resumed = bench
        .control
        .resume(v1::ResumeRequest {
            run,
            ..Default::default()
        })
        .await
        .unwrap();
    assert_eq!((resumed.into_inner().pause, status.generated_n), (None, 0));
    let mut updates = bench.watch(spec(1).run).await;
    assert_eq!(end(&mut updates).await, (v1::RunState::Complete, true));
}

#[tokio::test]
async fn drain_survives_restart_until_undone() {
    let mut bench = ControlFixture::new().await;
    bench.submit_with_blobs(&spec(1), "").await;
    let worker: Bytes = WorkerId(Uuid::from_u128(1)).into();
    let request = |undo| v1::DrainRequest {
        worker: worker.clone(),
        undo,
        deadline_ms: 0,
    };
    let unknown = bench.control.drain(request(false)).await.unwrap_err();
    assert_eq!(unknown.code(), Code::NotFound);
    // Pause the run so that the worker gets no jobs. This test worker ignores the drain's request to exit.
    bench.control.pause(pause("anna", "")).await.unwrap();
    join_idle_worker(&bench.channel).await;
    let drained = loop {
        match bench.control.drain(request(false)).await {
            Ok(drained) => break drained.into_inner(),
            Err(error) => assert_eq!(error.code(), Code::NotFound, "it is still joining"),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    };
    assert!(drained.draining);
    let run: Bytes = spec(1).run.into();
    bench
        .control
        .resume(v1::ResumeRequest {
            run,
            ..Default::default()
        })
        .await
        .unwrap();
    let mut bench = bench.restarted().await;
    join_idle_worker(&bench.channel).await;
    let warnings = loop {
        let warnings = bench.get(spec(1).run).await.unwrap().warnings;
        if !warnings[0].starts_with("no generation worker is connected") {
            break warnings;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    };
    assert!(
        warnings[0].starts_with(
            "all connected generation workers are draining\nhint: start a worker with `worker join"
        ),
        "{warnings:?}"
    );
    let back = bench.control.drain(request(true)).await.unwrap().into_inner();
    assert!(!back.draining);
    let mut updates = bench.watch(spec(1).run).await;
    assert_eq!(end(&mut updates).await, (v1::RunState::Complete, true));
}

#[tokio::test]
async fn explain_accepts_problem_name_or_number() {
    let mut bench = ControlFixture::new().await;
    bench.submit_with_blobs(&spec(1), "").await;
    let ask = |problem: &str, kind: &str, round| v1::ExplainRequest {
        run: spec(1).run.into(),
        problem: problem.to_owned(),
        kind: kind.to_owned(),
        round,
    };
    let name = spec(1).problems[1].name.clone();
    for problem in [name.as_str(), "2", "002"] {
        let reply = bench.control.explain(ask(problem, "generate", None)).await;
        let v1::ExplainReply { problem, jobs } = reply.unwrap().into_inner();
        assert_eq!((problem, jobs.len()), (name.clone(), 1));
        assert_eq!(
            (jobs[0].job.as_str(), jobs[0].state.as_str()),
            ("generate:002", "no-worker")
        );
        assert_eq!(
            jobs[0].text,
            "generate:002 is waiting: no generation worker is connected."
        );
        assert_eq!(jobs[0].details.as_str(), "no generation worker is connected.");
    }
    let all = bench
        .control
        .explain(ask("2", "", None))
        .await
        .unwrap()
        .into_inner();
    let jobs: Vec<&str> = all.jobs.iter().map(|job| job.job.as_str()).collect();
    assert_eq!(jobs, ["generate:002", "evaluate:002"]);
    for request in [ask("9", "", None), ask("2", "tests", None), ask("2", "", Some(0))] {
        let refused = bench.control.explain(request).await.unwrap_err();
        assert_eq!(refused.code(), Code::NotFound);
        assert!(refused.message().contains("\nhint: "), "{refused}");
    }
    join_idle_worker(&bench.channel).await;
    let mut updates = bench.watch(spec(1).run).await;
    assert_eq!(end(&mut updates).await, (v1::RunState::Complete, true));
    let reply = bench.control.explain(ask("2", "generate", None)).await;
    let job = reply.unwrap().into_inner().jobs.remove(0);
    assert_eq!((job.state.as_str(), job.attempts), ("settled", 1));
    let run = spec(1).run.into();
    let reply = bench.control.list_problems(v1::ListProblemsRequest { run }).await;
    let problems = reply.unwrap().into_inner().problems;
    let failed = |position| v1::ProblemStatus {
        position,
        state: v1::ProblemState::Failed.into(),
    };
    assert_eq!(problems, [failed(1), failed(2)]);
}

#[tokio::test]
async fn invalid_change_is_rejected() {
    let mut bench = ControlFixture::new().await;
    bench.submit_with_blobs(&spec(1), "").await;
    let run: Bytes = spec(1).run.into();
    let without_name = v1::PauseRequest {
        run: run.clone(),
        pause: None,
    };
    for request in [
        without_name,
        pause(&"x".repeat(257), ""),
        pause("anna", &"x".repeat(4_097)),
    ] {
        let refused = bench.control.pause(request).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument);
    }
    for priority in [-101, 101, i64::MAX] {
        let run = run.clone();
        let request = v1::SetPriorityRequest { run, priority };
        let refused = bench.control.set_priority(request).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument);
        assert!(refused.message().contains("-100 to 100"), "{refused}");
    }
    let status = bench.get(spec(1).run).await.unwrap();
    assert_eq!((status.pause, status.priority), (None, 0));
}
