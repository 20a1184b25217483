//! Limits on model calls: rate limits, concurrency limits and budgets.
//!
//! `calls` permits each call, and `limited_slots` frees the slots of sessions that wait for a rate limit. `health`
//! decides when a replica is faulty, and `replicas` where its sessions go. A used-up budget suspends its run in
//! `runs::stalls`.

pub(crate) mod activity;
pub(crate) mod call_warnings;
pub(crate) mod calls;
pub mod endpoint;
mod hangs;
pub(crate) mod health;
mod limited_slots;
pub(crate) mod limiter;
mod pace;
pub mod pricing;
pub(crate) mod replicas;
