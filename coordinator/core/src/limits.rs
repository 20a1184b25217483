//! Limits on model calls: rate limits, concurrency limits and budgets.

pub(crate) mod calls;
pub mod endpoint;
mod hangs;
pub(crate) mod health;
mod limited_slots;
pub(crate) mod limiter;
mod pace;
pub mod pricing;
pub(crate) mod replicas;
