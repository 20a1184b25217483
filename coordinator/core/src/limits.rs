//! Limits on model calls: rate limits, concurrency limits and budgets.
//!
//! `calls` permits each call, and `limited_slots` frees the slots of sessions that wait for a rate limit. `health`
//! decides when a replica is faulty, and `replicas` where its sessions go. A used-up budget suspends its run in
//! `runs::stalls`. Until then, `reservations` holds back the calls that the budget may not cover, given the run's
//! `open_calls` and the length that `waves` expects of an answer. `broken_answers` charges what arrived in vain.

pub(crate) mod activity;
pub(crate) mod backoffs;
mod broken_answers;
pub(crate) mod call_warnings;
pub(crate) mod calls;
pub mod endpoint;
mod hangs;
pub(crate) mod health;
pub(crate) mod limited_slots;
pub(crate) mod limiter;
pub(crate) mod open_calls;
mod pace;
pub mod pricing;
pub(crate) mod replicas;
pub mod reservations;
mod waves;
