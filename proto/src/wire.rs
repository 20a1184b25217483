//! Conversions between the domain types and the wire format.
//!
//! These conversions are used only at the boundaries, where messages are sent or received and where blobs are written
//! or read. [`v1`] is generated from `schema/` and checked in.
//!
//! Conversions to the wire format implement `From` and cannot fail. Informational text (reasons, messages, notes) is
//! truncated before sending, so that its length never makes a message invalid.
//!
//! Conversions from the wire format implement `TryFrom`. They validate every length, number and enum value, and report
//! which field is invalid. Unknown fields are ignored, since stored messages may have fields that were since removed.

#[macro_use]
mod tables;

mod bounds;
mod case_stream;
mod causes;
mod check;
mod completion;
mod evaluation;
mod fields;
mod ids;
mod languages;
mod link;
mod problem;
mod recording;
mod remarks;
mod session;
mod work;

#[cfg(test)]
mod tests;

use bytes::Bytes;

pub use bounds::*;
pub use fields::FieldReader;

use crate::evaluation::EvaluationReport;
use crate::problem::{ReferenceMaterial, TestSet};
use crate::recording::Recording;
use crate::work::PromptSet;

/// The generated message types.
pub mod v1 {
    #![allow(
        clippy::all,
        missing_docs,
        unreachable_pub,
        clippy::allow_attributes,
        clippy::needless_pass_by_value,
        reason = "generated"
    )]
    include!("generated/roundhouse.v1.rs");
}

/// The error for undecodable bytes or an invalid message. Retrying does not help.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// A field is missing or has an invalid value.
    #[error("{}: expected {expected}, got {got}", place(message, field))]
    Field {
        /// The name of the outermost message.
        message: &'static str,
        /// The path of the field within the message, such as `result.job.run` or `slots[0].role`. Empty if the error
        /// concerns the message itself.
        field: String,
        /// The expected value.
        expected: String,
        /// The actual value.
        got: String,
    },
    /// The bytes cannot be decoded as the expected message type.
    #[error("read the bytes of {message}")]
    Encoding {
        /// The name of the expected message type.
        message: &'static str,
        /// The decoder's error.
        #[source]
        source: prost::DecodeError,
    },
}

fn place(message: &str, field: &str) -> String {
    if field.is_empty() {
        message.to_owned()
    } else {
        format!("field `{field}` of {message}")
    }
}

impl WireError {
    /// Prefixes the error's field path with `outer_field`, and attributes the error to the enclosing message `outer`.
    #[must_use]
    pub fn inside(mut self, outer: &'static str, outer_field: &str) -> Self {
        if let Self::Field { message, field, .. } = &mut self {
            *message = outer;
            let dot = if outer_field.is_empty() || field.is_empty() {
                ""
            } else {
                "."
            };
            *field = format!("{outer_field}{dot}{field}");
        }
        self
    }
}

/// Version of the encoded forms of [`TestSet`], [`ReferenceMaterial`], [`EvaluationReport`],
/// [`PromptSet`] and [`Recording`].
pub const BLOB_VERSION: u64 = 1;

fn encode<M: prost::Message>(message: &M) -> Bytes {
    message.encode_to_vec().into()
}

/// Decodes `bytes` without copying byte fields.
fn decode<M: prost::Message + Default>(name: &'static str, bytes: Bytes) -> Result<M, WireError> {
    M::decode(bytes).map_err(|source| WireError::Encoding {
        message: name,
        source,
    })
}

macro_rules! blob_form {
    ($name:ident) => {
        impl $name {
            /// Encodes the value for a blob. The encoding is deterministic.
            pub fn to_bytes(&self) -> Bytes {
                encode(&v1::$name::from(self.clone()))
            }

            /// Decodes a blob. Long values share memory with `bytes`.
            ///
            /// # Errors
            /// Fails if a field is invalid, or if the bytes encode a different type or a newer version.
            pub fn from_bytes(bytes: Bytes) -> Result<Self, WireError> {
                decode::<v1::$name>(stringify!($name), bytes)?.try_into()
            }
        }
    };
}
blob_form!(TestSet);
blob_form!(ReferenceMaterial);
blob_form!(EvaluationReport);
blob_form!(PromptSet);
blob_form!(Recording);
