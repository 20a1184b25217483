//! Checks that decoding arbitrary bytes never panics, and that every successfully decoded value survives a round trip.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use prost::Message;
use roundhouse_tests::fuzz::{corrupted, fuzz};

use super::samples;
use crate::digest::Digest;
use crate::link::{CoordMsg, WorkerMsg};
use crate::recording::RecordedCall;
use crate::wire::v1;
use crate::{
    EvaluationReport, FinishReason, PromptSet, Recording, ReferenceMaterial, Speaker, StopReason, TestSet,
    Usage,
};

/// Default number of inputs.
const CASES: u64 = 5_000;
/// The maximum length of a random input, in bytes.
const RANDOM_BYTES_MAX: usize = 512;

/// Byte sequences to splice into inputs: protobuf tags and lengths, the largest varint, and invalid UTF-8.
const WORDS: [&[u8]; 9] = [
    &[0x0a],
    &[0x12, 0x00],
    &[0x08, 0x00],
    &[0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f],
    &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01],
    &[0x0b, 0x0b, 0x0b],
    &[0x80, 0x80, 0x80],
    &[0x1a, 0x02, 0x0a, 0x00],
    &[0x0a, 0x02, 0xc3, 0x28],
];

/// Tries to decode `bytes` as every type that the process can receive. Returns the number of successful decodes.
fn read_as_everything(bytes: &Bytes) -> u32 {
    let mut read = 0;
    let mut count = |is_read| read += u32::from(is_read);
    count(v1::WorkerMsg::decode(bytes.clone()).is_ok_and(|msg| WorkerMsg::try_from(msg).is_ok()));
    count(v1::CoordMsg::decode(bytes.clone()).is_ok_and(|msg| CoordMsg::try_from(msg).is_ok()));

    macro_rules! blob {
        ($name:ident) => {
            if let Ok(read) = $name::from_bytes(bytes.clone()) {
                assert_eq!($name::from_bytes(read.to_bytes()), Ok(read));
                count(true);
            }
        };
    }
    blob!(TestSet);
    let mut cases = Vec::new();
    let streamed = TestSet::read_cases(&bytes[..], |_, case| cases.push(case)).expect("a slice is readable");
    assert_eq!(
        streamed.ok().map(|()| TestSet { cases }),
        TestSet::from_bytes(bytes.clone()).ok()
    );
    blob!(ReferenceMaterial);
    blob!(EvaluationReport);
    blob!(PromptSet);
    blob!(Recording);
    read
}

fn recording() -> Recording {
    let call = |finish, usage| RecordedCall {
        speaker: Speaker::Coder,
        round: 1,
        ask: 0,
        prompt: Digest::compute(b"prompt"),
        reply: "```python\nprint(1)\n```".to_owned(),
        reasoning: Some("why".to_owned()),
        finish,
        usage,
    };
    Recording {
        calls: vec![
            call(FinishReason::Stop, Some(Usage::default())),
            call(FinishReason::Length, None),
        ],
        unanswered: Some(StopReason::ContextLimit),
    }
}

fn encoded_samples() -> Vec<Vec<u8>> {
    let worker = samples::worker::messages().into_iter().map(v1::WorkerMsg::from);
    let coord = samples::coordinator::messages()
        .into_iter()
        .map(v1::CoordMsg::from);
    let blobs = [
        samples::test_set().to_bytes().to_vec(),
        samples::reference().to_bytes().to_vec(),
        samples::report().to_bytes().to_vec(),
        samples::prompt_set().to_bytes().to_vec(),
        recording().to_bytes().to_vec(),
    ];
    let messages = worker
        .map(|msg| msg.encode_to_vec())
        .chain(coord.map(|msg| msg.encode_to_vec()));
    messages.chain(blobs).collect()
}

#[test]
fn corrupt_input_is_rejected_or_survives_round_trip() {
    let inputs = prop_oneof![
        7 => corrupted(encoded_samples(), &WORDS),
        1 => vec(any::<u8>(), 0..RANDOM_BYTES_MAX).prop_map(Bytes::from),
    ];
    let mut read = 0;
    let cases = fuzz(CASES, &inputs, |bytes| {
        read += u64::from(read_as_everything(&bytes) > 0);
    });
    // Enough inputs must decode, or the round-trip check would be vacuous.
    assert!(
        cases < 500 || read > cases / 50,
        "{read} of {cases} could be read"
    );
}

#[test]
fn every_sample_message_can_be_decoded() {
    for sample in encoded_samples() {
        assert!(!sample.is_empty() && read_as_everything(&sample.into()) > 0);
    }
}
