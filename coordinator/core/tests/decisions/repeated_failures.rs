//! Tests of runs whose sessions keep failing. Such a run stops early and reports the cause.

use roundhouse_core::views::status::{PauseCause, RunState};
use roundhouse_core::{Effects, Event};
use roundhouse_proto::link::CoordMsg;
use roundhouse_proto::{FailureClass, JobId, LeaseId, Role, SessionEvent};

use crate::expected::*;
use crate::spec::*;

/// One generation worker, and the sessions that it holds.
struct SessionDriver {
    bench: TestBench,
    held: Vec<(JobId, LeaseId)>,
}

impl SessionDriver {
    fn new(problems: u32, slots: u32) -> Self {
        Self {
            bench: TestBench::asking(&paid(problems, |_| {}), slots),
            held: (1..=slots).map(|n| (generate(n), lease(n.into()))).collect(),
        }
    }

    fn take(&mut self, effects: &Effects) {
        let grants = grants(effects).into_iter();
        self.held
            .extend(grants.map(|(_, grant)| (grant.job, grant.lease)));
    }

    /// Ends the newest session, and offers its slot again.
    fn end(&mut self, succeeds: bool) {
        let (job, lease) = self.held.pop().expect("a session is held");
        let effects = self.bench.on(match succeeds {
            true => session(1, job, lease, 1, SessionEvent::Finished(without_program())),
            false => result(1, job, lease, failed(FailureClass::Model, "no chat template")),
        });
        self.take(&effects);
        let effects = self.bench.on(credit(1, Role::Gen, 1));
        self.take(&effects);
    }

    /// Makes sessions fail until no more are started, and returns how many failed.
    fn fail_all(&mut self) -> usize {
        let mut failed_n = 0;
        while !self.held.is_empty() {
            self.end(false);
            failed_n += 1;
        }
        failed_n
    }
}

#[test]
fn five_failed_sessions_suspend_the_run() {
    let mut sessions = SessionDriver::new(100, 1);
    assert_eq!(sessions.fail_all(), 5);
    let bench = &mut sessions.bench;
    bench.on(Event::Ticked);
    bench.pass(5_000);
    bench.on(ping(1));
    bench.on(Event::Ticked);
    let reason = "several problems in a row failed: no chat template".to_owned();
    assert_eq!(
        bench.view().state,
        RunState::Paused {
            cause: PauseCause::NoModel,
            reason
        }
    );
}

#[test]
fn retry_gets_past_problems_that_always_fail() {
    let mut sessions = SessionDriver::new(100, 1);
    sessions.fail_all();
    let effects = sessions.bench.on(Event::RetryRequested { run: run() });
    sessions.take(&effects);
    assert_eq!(sessions.fail_all(), 10, "the first five again, and five new ones");
}

#[test]
fn one_success_raises_the_failure_threshold() {
    let mut sessions = SessionDriver::new(100, 1);
    sessions.end(true);
    (0..19).for_each(|_| sessions.end(false));
    sessions.end(true);
    assert_eq!(sessions.fail_all(), 20);
}

#[test]
fn late_success_ends_the_outage() {
    let mut sessions = SessionDriver::new(100, 2);
    (0..5).for_each(|_| sessions.end(false));
    assert_eq!(sessions.held, [(generate(1), lease(1))]);
    let allowed = send(
        1,
        CoordMsg::CallAllowed {
            call: 1,
            after_ms: 0,
            bounds_reasoning: false,
        },
    );
    sessions
        .bench
        .expect(call_request(1, lease(1), 1), &[], &[allowed]);
    sessions.end(true);
    assert_eq!(sessions.held.len(), 2);
}

#[test]
fn answered_call_does_not_reset_failure_count() {
    let mut sessions = SessionDriver::new(100, 2);
    (0..5).for_each(|_| sessions.end(false));
    let effects = sessions
        .bench
        .on(session(1, generate(1), lease(1), 1, coder_reply(1, 0)));
    assert_eq!(granted(&effects, 1), []);
    assert_eq!(sessions.fail_all(), 1);
}
