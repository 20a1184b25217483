//! What a running coordinator and a running worker both need: the gRPC stubs, access to a coordinator, the addresses of
//! model servers, an HTTP server, logs and metrics.
//!
//! Flags, variables and access files enter. Connections, log lines and metrics leave. This crate never decides anything
//! about a run or a job.

#![cfg_attr(not(test), warn(clippy::match_bool))]

pub mod access;
pub mod address;
pub mod backoff;
pub mod certificate;
pub mod crypto;
pub mod endpoint;
pub mod home;
pub mod http_server;
pub mod local_user;
pub mod log;
pub mod monitoring;
pub mod open_files;
pub mod protocol;
pub mod rpc;
pub mod secret_gate;

// The generated stubs find their messages in `crate::wire`.
use roundhouse_proto::wire;

pub use access::CoordinatorAccess;
pub use address::CoordinatorAddress;
