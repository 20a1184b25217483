//! Resolves a request: lists its problems, and builds each run's specification. It never calls a model.
//!
//! It prints no message, but adds each to the caller's [`crate::messages::list::MessageList`]. It flushes that list before a
//! long step, such as a download, which shows its own progress.

pub mod amended;
pub mod announcement;
pub mod benchmark;
pub mod build;
mod calls;
pub mod checker;
pub mod endpoints;
#[cfg(feature = "local")]
pub mod environment;
pub mod estimate;
pub mod former_judging;
pub mod given;
pub mod inputs;
pub(crate) mod kept_flags;
pub mod model_servers;
pub mod model_source;
pub mod package_questions;
pub mod package_wording;
pub mod packages;
pub mod past_run;
pub mod presets;
pub mod protocol;
mod replies;
pub mod size;
pub mod stage;
pub mod survey;
pub mod templates;
#[cfg(feature = "local")]
pub mod test_packages;
mod variant_files;
mod wording;
