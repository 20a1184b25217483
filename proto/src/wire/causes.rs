//! Wire conversions of failures, refusals and cancellations.

use super::fields::{cut, number_of, same_words};
use super::{FieldReader, WireError, v1};
use crate::{CancelCause, CrashKind, ErrorCause, Failure, KeyRefusal, KeyRefusalCause, old_sentences};

same_words!(ErrorCause { Crash, Refusal, Loss });
same_words!(CrashKind {
    DebuggerQuit,
    NoDebugger,
    MissingPart
});
same_words!(CancelCause {
    Edit,
    Replaced,
    Other
});
same_words!(KeyRefusalCause {
    Key,
    Credit,
    LimitBeyondCredit
});

message! {
    KeyRefusal { cause: choice(KeyRefusalCause), reason: reason }
}

impl From<Failure> for v1::Failure {
    fn from(failure: Failure) -> Self {
        Self {
            class: number_of::<_, v1::FailureClass>(failure.class),
            message: cut(failure.message),
            cause: Some(number_of::<_, v1::ErrorCause>(failure.cause)),
            crash: failure.crash.map(number_of::<_, v1::CrashKind>),
        }
    }
}

impl TryFrom<v1::Failure> for Failure {
    type Error = WireError;
    fn try_from(wire: v1::Failure) -> Result<Self, WireError> {
        let fields = FieldReader::new("Failure");
        let class = fields.choice::<v1::FailureClass, _>("class", wire.class)?;
        let message = fields.reason("message", wire.message)?;
        let Some(cause) = wire.cause else {
            return Ok(old_sentences::failure(class, message));
        };

        let crash = wire
            .crash
            .map(|kind| fields.choice::<v1::CrashKind, _>("crash", kind));
        Ok(Self {
            class,
            message,
            cause: fields.choice::<v1::ErrorCause, _>("cause", cause)?,
            crash: crash.transpose()?,
        })
    }
}
