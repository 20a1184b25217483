//! Tests of replaying a round in which no test ran. Only the user reads its report.

use super::*;

/// Resumes each script whose last round has no tests. `store` changes that round before it is replayed.
fn assert_resumes_alike(store: impl Fn(&mut Payload, &mut Option<StopReason>)) {
    let mut gave_up_count = 0;
    for (name, script) in scripts() {
        let whole = held(&script);
        let mut events = whole.events.clone();
        let Some(SessionEvent::Finished(expected)) = events.pop() else {
            panic!("{name} has not finished");
        };
        let Some(SessionEvent::RoundEnd {
            report,
            passed: None,
            gave_up,
            ..
        }) = events.last_mut()
        else {
            continue;
        };
        gave_up_count += usize::from(gave_up.is_some());
        store(report, gave_up);

        let report_on = |tests: &RoundTests| {
            (
                tests.round,
                Digest::compute(tests.program.as_bytes()),
                script.report(tests),
            )
        };
        let reports: Vec<_> = whole.tests.iter().map(report_on).collect();
        let session = GenerationSession::resume(script.task(), prompts(), &events, |_| None, &reports)
            .unwrap_or_else(|error| panic!("{name}: {error:?}"));

        let rest = proceed(session, &script, script.answers.len());
        assert_eq!(rest.events, [SessionEvent::Finished(expected)], "{name}");
    }
    assert!(gave_up_count > 0, "no script gives up on the tester");
}

#[test]
fn replay_does_not_read_why_no_test_ran() {
    assert_resumes_alike(|report, _| *report = Payload::text("in other words"));
}

#[test]
fn old_report_says_why_the_tester_gave_up() {
    assert_resumes_alike(|report, gave_up| match gave_up.take() {
        Some(StopReason::Budget) => *report = Payload::text("No test ran: the budget was reached."),
        Some(_) => {
            *report = Payload::text("No test ran: the tester's prompt did not fit the model's context.");
        }
        None => {}
    });
}
