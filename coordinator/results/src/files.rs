//! Reads and writes run directories and recordings.
//!
//! Stored records and blobs enter, and files leave. In the other direction, files become the types of [`crate::model`].
//! This layer never compares runs or words a report.

pub mod blobs;
pub(crate) mod cached_blobs;
pub mod checkpoint;
pub mod error;
pub mod evaluation;
pub(crate) mod json;
pub(crate) mod judged;
pub mod ledger;
pub(crate) mod losses;
pub mod method_rounds;
pub mod overview;
pub mod recording;
pub mod results_copy;
pub(crate) mod run_data;
pub mod run_dir;
pub mod session;
pub mod stage;
pub mod summary;
pub mod superseded;
pub(crate) mod test_runs;
