//! Sample values for each of the coordinator's messages.

use uuid::Uuid;

use super::{blob, failures, grant, lease, works};
use crate::link::CoordMsg;
use crate::{CoordinatorId, LeaseId};

pub(crate) fn messages() -> Vec<CoordMsg> {
    let (lease, reason) = (lease(), "the run was cancelled".to_owned());
    let report = |report| CoordMsg::TestReport {
        lease,
        round: 2,
        report,
    };
    let mut msgs = vec![
        CoordMsg::Welcome {
            epoch: 1,
            lease_ms: 30_000,
            ping_ms: 5_000,
            coordinator: CoordinatorId(Uuid::from_u128(5)),
        },
        CoordMsg::Reject {
            reason: "too old".to_owned(),
        },
        CoordMsg::Jobs(works().into_iter().map(grant).collect()),
        CoordMsg::Jobs(vec![]),
        CoordMsg::Ack { lease, seq: 0 },
        CoordMsg::Ack { lease, seq: 9 },
        report(Ok(blob("report"))),
        CoordMsg::Cancel { lease, reason },
        CoordMsg::Adopt {
            old: lease,
            new: LeaseId { epoch: 4, seq: 1 },
        },
        CoordMsg::Forget { lease },
        CoordMsg::CallAllowed {
            call: 7,
            after_ms: 250,
            bounds_reasoning: true,
        },
        CoordMsg::CallRefused { call: 7 },
        CoordMsg::Probe {
            call: 7,
            wait_ms: 30_000,
        },
        CoordMsg::Abandon { call: 7 },
        CoordMsg::Drain { last: true },
        CoordMsg::Drain { last: false },
        CoordMsg::Undrain,
        CoordMsg::Restarting {
            retry_after_ms: 1_000,
            reason: None,
        },
        CoordMsg::Restarting {
            retry_after_ms: 500,
            reason: Some("another process is joined".to_owned()),
        },
        CoordMsg::Pong {
            seq: 6,
            active_endpoints: vec!["lab/1".to_owned()],
        },
        CoordMsg::Sandboxes { n: 3 },
    ];
    msgs.extend(failures().into_iter().map(|failure| report(Err(failure))));
    msgs
}
