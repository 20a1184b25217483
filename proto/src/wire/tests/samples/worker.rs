//! Sample values for each of a worker's messages.

use std::collections::BTreeMap;

use super::{FAILED_TRIES, evaluated, events, failures, hello, jobs, lease, running};
use crate::link::{
    CallEnd, CallProgress, CallWanted, Hello, JobResult, OutputVisibility, ProbeResult, RunningLease,
    WorkerMsg,
};
use crate::{Isolation, KeyRefusal, KeyRefusalCause, Payload, Role, Speaker};

pub(crate) fn messages() -> Vec<WorkerMsg> {
    let bare = Hello {
        slots: BTreeMap::new(),
        languages: vec![],
        isolation: None,
        labels: BTreeMap::new(),
        endpoints: vec![],
        time_limit_ms: None,
        test_sets: vec![],
        session_languages: Vec::new(),
        allows_method_arguments: true,
        libraries: Some("numpy".to_owned()),
        allows_loopback: true,
        ..hello()
    };
    let isolations = [Isolation::None, Isolation::Partial, Isolation::FullNocg].map(|isolation| Hello {
        isolation: Some(isolation),
        ..hello()
    });
    let (job, lease, reason) = (jobs()[0], lease(), "asked to leave".to_owned());
    let result = |result| WorkerMsg::Result { job, lease, result };
    let clean = JobResult::Evaluated {
        audit: crate::Audit::default(),
        report: Payload::text(""),
        passed: 0,
        total: 0,
        busy_ms: 0,
        internal_error: None,
    };
    let mut msgs = vec![
        WorkerMsg::Hello(hello()),
        WorkerMsg::Hello(bare),
        WorkerMsg::Inventory {
            running: jobs().map(|job| RunningLease { job, ..running() }).into(),
            spooled: vec![running()],
            is_leaving: true,
        },
        WorkerMsg::Inventory {
            running: vec![],
            spooled: vec![],
            is_leaving: false,
        },
        WorkerMsg::Credit {
            role: Role::Gen,
            n: 1,
        },
        WorkerMsg::Credit {
            role: Role::Eval,
            n: 0,
        },
        WorkerMsg::Ping { seq: 6 },
        WorkerMsg::Started { lease },
        result(evaluated()),
        result(clean),
        WorkerMsg::Nack {
            lease,
            reason: reason.clone(),
            unaccounted: 5,
            is_outage: true,
            edited_file: Some("prompt.txt".to_owned()),
            small_context: Some(4_096),
            needed_api: Some(crate::ApiFormat::Responses),
        },
        WorkerMsg::Abandoned { lease },
        WorkerMsg::Dropped { lease },
        WorkerMsg::CallWanted {
            lease,
            wanted: CallWanted {
                call: u64::MAX,
                speaker: Speaker::Tester,
                prompt_tokens: 1_200,
                max_tokens: 131_072,
                context_tokens: Some(8_192),
                has_begun: true,
            },
        },
        WorkerMsg::CallsProgressed {
            calls: vec![CallProgress {
                call: 7,
                silent_ms: 30_000,
                chunks_n: 2,
                answer_tokens: 5,
                visibility: OutputVisibility::Hidden,
            }],
        },
        WorkerMsg::Probed {
            call: 7,
            result: ProbeResult::Unanswered,
        },
        WorkerMsg::CallEnded {
            call: 7,
            end: CallEnd {
                failed_tries: Some(FAILED_TRIES),
                is_broken: true,
                has_remedy: true,
                tokens: Some(9),
                answer_tokens: Some(6),
                throttled_ms: Some(0),
                error: Some(reason.clone()),
                visibility: Some(OutputVisibility::Shown),
            },
        },
        WorkerMsg::Goodbye {
            reason: reason.clone(),
        },
        WorkerMsg::EndpointUnusable {
            endpoint: "openai".to_owned(),
            refusal: KeyRefusal::new(KeyRefusalCause::Key, reason),
        },
    ];
    msgs.extend(isolations.map(WorkerMsg::Hello));
    msgs.extend(failures().into_iter().map(|failure| {
        result(JobResult::Failed {
            failure,
            unaccounted: 2,
        })
    }));
    msgs.extend((1..).zip(events()).map(|(seq, event)| WorkerMsg::Session {
        job,
        lease,
        seq,
        event,
    }));
    msgs
}
