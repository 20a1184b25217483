//! How a request names its sender's release, and how a coordinator refuses another one.

use roundhouse_proto::protocol::{self, CallerKind, PROTOCOL, PeerRelease};
use roundhouse_proto::release;
use tonic::Status;
use tonic::codegen::http::HeaderMap;
use tonic::metadata::MetadataMap;

/// The header with the sender's protocol number. Its name and its form never change.
pub const PROTOCOL_HEADER: &str = "roundhouse-protocol";
/// The header with the name of the sender's release. Its name and its form never change.
pub const RELEASE_HEADER: &str = "roundhouse-release";

/// Names this build in a request.
pub(crate) fn add_headers(metadata: &mut MetadataMap) {
    metadata.insert(PROTOCOL_HEADER, PROTOCOL.into());
    if let Ok(name) = release::name().parse() {
        metadata.insert(RELEASE_HEADER, name);
    }
}

/// Returns the release that a request names.
pub fn release_in(headers: &HeaderMap) -> PeerRelease {
    let header = |name: &str| headers.get(name)?.to_str().ok();
    let number = header(PROTOCOL_HEADER).and_then(|number| number.parse().ok());

    match number {
        Some(number) => PeerRelease::new(header(RELEASE_HEADER).unwrap_or("unknown"), number),
        None => PeerRelease::Unnamed,
    }
}

/// Checks that a caller has the protocol of this coordinator.
///
/// # Errors
/// Fails with `PERMISSION_DENIED`. For that code, a worker of any release shows the message. If it has joined before, it
/// also finishes its calls and stores their answers, so an upgrade in the wrong order pays for none of them twice.
pub fn admit(caller: &PeerRelease, kind: CallerKind) -> Result<(), Status> {
    if caller.protocol() == Some(PROTOCOL) {
        return Ok(());
    }

    let refusal = protocol::refusal(&PeerRelease::own(), caller, kind);
    Err(Status::permission_denied(refusal))
}
