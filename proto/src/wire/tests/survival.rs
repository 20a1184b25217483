//! Checks that values are unchanged after conversion to the wire format and back.

use std::fmt::Debug;

use bytes::BufMut;
use prost::Message;

use super::samples;
use crate::check::{CheckAnswer, CheckQuestion, ModelQuestion};
use crate::link::{CoordMsg, WorkerMsg};
use crate::method_files::FileContent;
use crate::wire::{REASON_MAX_BYTES, WIRE_INLINE_MAX, WireError, v1};
use crate::{CrashKind, ExpectedBill, Failure, FailureClass, Notice};
use crate::{
    Digest, EvaluationReport, LeaseId, MethodId, Payload, PromptSet, ReferenceMaterial, ReportedModel,
    TestSet,
};

fn assert_round_trips<D, W>(value: &D)
where
    D: Clone + Debug + PartialEq + TryFrom<W, Error = WireError>,
    W: Message + Default + From<D>,
{
    let bytes = W::from(value.clone()).encode_to_vec();
    assert_eq!(read::<D, W>(&bytes).as_ref(), Ok(value));

    // Append an unknown varint field, as a stored message might have.
    let mut extended = bytes;
    prost::encoding::encode_key(10_000, prost::encoding::WireType::Varint, &mut extended);
    extended.put_u8(1);
    assert_eq!(
        read::<D, W>(&extended).as_ref(),
        Ok(value),
        "with a field that is not known"
    );
}

fn read<D, W>(bytes: &[u8]) -> Result<D, WireError>
where
    D: TryFrom<W, Error = WireError>,
    W: Message + Default,
{
    W::decode(bytes).expect("the message decodes").try_into()
}

#[test]
fn worker_messages_survive_a_round_trip() {
    for msg in samples::worker::messages() {
        assert_round_trips::<WorkerMsg, v1::WorkerMsg>(&msg);
    }
}

#[test]
fn checks_survive_a_round_trip() {
    let lease = LeaseId { epoch: 1, seq: 2 };
    let method = MethodId {
        name: "mine".to_owned(),
        sha256: Digest([3; 32]),
        function: None,
    };
    let names = ["a", "b", "c"].map(str::to_owned);
    let model = ModelQuestion {
        endpoint: "lab/1".to_owned(),
        model: "m".to_owned(),
        options: "{}".to_owned(),
        max_tokens: 4,
        is_completion: true,
        is_about_reasoning: true,
    };

    let files = CheckQuestion::Files {
        method: method.clone(),
        is_named: true,
        names: names.to_vec(),
    };
    for question in [CheckQuestion::Methods, files, CheckQuestion::Model(model)] {
        assert_round_trips::<CoordMsg, v1::CoordMsg>(&CoordMsg::Check { lease, question });
    }

    let contents = [
        FileContent::Absent,
        FileContent::Overwritten,
        FileContent::Sha256(Digest([5; 32])),
    ];
    let answer = CheckAnswer {
        sources: [("prompt.txt".to_owned(), FileContent::Absent)].into(),
        model_reasons: Some(true),
        files: names.into_iter().zip(contents).collect(),
        model: Some(ReportedModel::default()),
        error: Some("why".to_owned()),
    };
    for msg in [
        WorkerMsg::Checked { lease, answer },
        WorkerMsg::MethodsOffered {
            methods: vec![method],
        },
    ] {
        assert_round_trips::<WorkerMsg, v1::WorkerMsg>(&msg);
    }
}

#[test]
fn coordinator_messages_survive_a_round_trip() {
    for msg in samples::coordinator::messages() {
        assert_round_trips::<CoordMsg, v1::CoordMsg>(&msg);
    }
}

#[test]
fn blob_messages_tolerate_unknown_fields() {
    assert_round_trips::<TestSet, v1::TestSet>(&samples::test_set());
    assert_round_trips::<ReferenceMaterial, v1::ReferenceMaterial>(&samples::reference());
    assert_round_trips::<EvaluationReport, v1::EvaluationReport>(&samples::report());
    assert_round_trips::<PromptSet, v1::PromptSet>(&samples::prompt_set());
}

#[test]
fn blobs_survive_encoding_and_decoding() {
    for tests in [samples::test_set(), TestSet::default()] {
        assert_eq!(TestSet::from_bytes(tests.to_bytes()), Ok(tests));
    }
    for material in [samples::reference(), ReferenceMaterial::default()] {
        assert_eq!(ReferenceMaterial::from_bytes(material.to_bytes()), Ok(material));
    }
    for set in [samples::prompt_set(), PromptSet::default()] {
        assert_eq!(PromptSet::from_bytes(set.to_bytes()), Ok(set));
    }
    let report = samples::report();
    assert_eq!(EvaluationReport::from_bytes(report.to_bytes()), Ok(report));
}

/// Test sets are identified by the digest of these bytes, so changing the encoding would change their identity.
#[test]
fn test_set_encoding_is_stable() {
    let expected: &[u8] = b"\x08\x01\
        \x12\x0f\x08\x01\x12\x041 2\n\x1a\x05YES\r\n\
        \x12\x09\x08\x02\x1a\x05YES\r\n\
        \x12\x0e\x08\x03\x12\x03\xff\x00\xfe\x1a\x05YES\r\n";
    let bytes = samples::test_set().to_bytes();
    assert_eq!(bytes, expected);
}

#[test]
fn test_set_decoding_is_zero_copy() {
    let bytes = samples::test_set().to_bytes();
    let tests = TestSet::from_bytes(bytes.clone()).expect("reads back");
    let whole = bytes.as_ptr_range();
    for case in tests.cases.iter().filter(|case| !case.input.is_empty()) {
        assert!(whole.contains(&case.input.as_ptr()), "input was copied");
        assert!(
            whole.contains(&case.expected.as_ptr()),
            "expected output was copied"
        );
    }
}

#[test]
fn largest_inline_payload_survives_a_round_trip() {
    for length in [0, Payload::INLINE_MAX + 1, WIRE_INLINE_MAX] {
        assert_round_trips::<Payload, v1::Payload>(&Payload::Inline(vec![7; length].into()));
    }
}

#[test]
fn long_reason_is_truncated_at_char_boundary() {
    let reason = format!("a{}", "中".repeat(REASON_MAX_BYTES));
    let kept = format!("a{}", "中".repeat((REASON_MAX_BYTES - 1) / 3));
    let sent = v1::WorkerMsg::from(WorkerMsg::Goodbye { reason });
    assert_eq!(WorkerMsg::try_from(sent), Ok(WorkerMsg::Goodbye { reason: kept }));
}

#[test]
fn notices_and_causes_round_trip() {
    let estimate = Notice::Estimate {
        basis: 5,
        total: 100,
        bill: ExpectedBill {
            tokens: 1e6,
            dollars: Some(2.5),
        },
        minutes_left: 3,
    };
    let remarks = samples::remarks().into_iter().map(Notice::Remark);
    for notice in remarks.chain([
        estimate,
        Notice::BudgetHoldsCalls,
        Notice::LossesRepeated { count: 2 },
        "the run resumes".into(),
    ]) {
        assert_round_trips::<Notice, v1::Notice>(&notice);
    }

    let crash = Failure::new(FailureClass::Job, "no terminal").into_crash(Some(CrashKind::NoDebugger));
    assert_round_trips::<Failure, v1::Failure>(&crash);
}
