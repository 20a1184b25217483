//! Wire conversions of ids, payloads, limits and failures.

use bytes::Bytes;

use super::bounds::WIRE_INLINE_MAX;
use super::fields::same_words;
use super::{FieldReader, WireError, v1};
use crate::digest::{Digest, Payload};
use crate::evaluation::Isolation;
use crate::ids::{CoordinatorId, JobId, JobKind, LeaseId, ProcessId, RunId, WorkerId};
use crate::limits::Limits;
use crate::work::{FailureClass, Role};

same_words!(Role { Gen, Eval });
same_words!(Isolation {
    None,
    Partial,
    FullNocg,
    Full
});
same_words!(FailureClass {
    Model,
    Job,
    InfraRetry,
    InfraFatal,
    Cancelled,
    MissingPackage
});

impl From<Digest> for Bytes {
    fn from(digest: Digest) -> Self {
        Self::copy_from_slice(&digest.0)
    }
}

/// Converts between an id and the 16 bytes of its UUID.
macro_rules! uuid_bytes {
    ($($name:ident),+) => {$(
        impl From<$name> for Bytes {
            fn from(id: $name) -> Self {
                Self::copy_from_slice(id.0.as_bytes())
            }
        }

        impl TryFrom<Bytes> for $name {
            type Error = WireError;
            fn try_from(bytes: Bytes) -> Result<Self, WireError> {
                FieldReader::new(stringify!($name)).uuid("", &bytes).map(Self)
            }
        }
    )+};
}
uuid_bytes!(RunId, WorkerId, ProcessId, CoordinatorId);

message!(JobId {
    run: part,
    problem: number_from_1,
    kind: oneof,
});

oneof! {
    JobKind as job_id::Kind;
    Generate(Empty {}),
    RoundTests(RoundTests { round: number, program: digest }),
    Evaluate(Empty {}),
    EvaluateRound(EvaluateRound { round: number, program: digest }),
}

message!(LeaseId {
    epoch: number_from_1,
    seq: at_least(1),
});

impl From<Payload> for v1::Payload {
    fn from(payload: Payload) -> Self {
        use v1::payload::Form;
        let form = match payload {
            Payload::Inline(bytes) => Form::Inline(bytes),
            Payload::Blob(digest) => Form::Blob(digest.into()),
        };
        Self { form: Some(form) }
    }
}

impl TryFrom<v1::Payload> for Payload {
    type Error = WireError;
    fn try_from(payload: v1::Payload) -> Result<Self, WireError> {
        use v1::payload::Form;
        let fields = FieldReader::new("Payload");
        match payload.form.ok_or_else(|| fields.missing("form"))? {
            Form::Inline(bytes) => {
                fields.bounded("inline", bytes.len(), WIRE_INLINE_MAX, "bytes")?;
                Ok(Self::Inline(bytes))
            }
            Form::Blob(digest) => Ok(Self::Blob(fields.digest("blob", &digest)?)),
        }
    }
}

message!(Limits {
    cpu_ms,
    wall_ms,
    memory_bytes,
    output_bytes,
    processes: number,
    call_cpu_ms,
});
