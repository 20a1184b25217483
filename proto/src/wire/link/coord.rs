//! Wire conversions of the coordinator's messages.

use crate::digest::Payload;
use crate::link::{CoordMsg, JobGrant};
use crate::wire::bounds::{GRANTS_MAX, NAME_MAX_BYTES, TRAITS_MAX};
use crate::wire::v1::test_report::Outcome;
use crate::wire::{FieldReader, WireError, v1};
use crate::work::{Failure, Priority};

message!(CoordMsg { msg: oneof } as CoordMsg => { msg });

oneof! {
    CoordMsg as coord_msg::Msg;
    Welcome(Welcome {
        epoch: number_from_1,
        lease_ms,
        ping_ms,
        coordinator: part,
    }),
    Reject(Reject { reason: reason }),
    Jobs(Jobs { grants: each(GRANTS_MAX) }) => { CoordMsg::Jobs(grants) },
    Ack(Ack { lease: required, seq }),
    TestReport(TestReport {
        lease: required,
        round: number,
        outcome: oneof,
    }) => { CoordMsg::TestReport { lease, round, report: outcome } },
    Cancel(Cancel { lease: required, reason: reason }),
    Adopt(Adopt { old: required, new: required }),
    Forget(Forget { lease: required }),
    CallAllowed(CallAllowed { call, after_ms, bounds_reasoning }),
    CallRefused(CallRefused { call }),
    Probe(Probe { call, wait_ms }),
    Abandon(Abandon { call }),
    Check(Check { lease: required, question: required }),
    Drain(Drain { last }),
    Undrain(Undrain {}),
    Restarting(Restarting { retry_after_ms, reason: optional(reason) }),
    Pong(Pong { seq, active_endpoints: texts(TRAITS_MAX, NAME_MAX_BYTES) }),
    Cages(Cages { n: at_least(1) }) => { CoordMsg::Sandboxes { n } },
}

impl From<Result<Payload, Failure>> for Outcome {
    fn from(report: Result<Payload, Failure>) -> Self {
        match report {
            Ok(report) => Self::Report(report.into()),
            Err(failure) => Self::Failed(failure.into()),
        }
    }
}

impl TryFrom<Outcome> for Result<Payload, Failure> {
    type Error = WireError;
    fn try_from(outcome: Outcome) -> Result<Self, WireError> {
        let fields = FieldReader::new("TestReport");
        Ok(match outcome {
            Outcome::Report(report) => Ok(fields.part("report", report)?),
            Outcome::Failed(failure) => Err(fields.part("failed", failure)?),
        })
    }
}

message!(JobGrant {
    job: required,
    lease: required,
    attempt: number_from_1,
    priority: fitting("0 to 255"),
    run_priority: fitting("-100 to 100"),
    work: required,
} as JobGrant => { JobGrant { job, lease, attempt, priority: Priority(priority), run_priority, work } });
