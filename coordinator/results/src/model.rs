//! A run, its samples and its settings, as plain data.
//!
//! The layers above fill these types from stored records or from files, and pass them to each other. This layer never
//! reads a file or a blob.

pub(crate) mod answer_days;
pub mod answered_by;
pub mod caveat;
pub mod comparison;
pub mod copies;
pub mod diagnosis;
pub mod failures;
pub(crate) mod history;
pub(crate) mod judged_samples;
pub mod measurement;
pub mod method_faults;
pub mod moment;
pub mod provenance;
pub mod retry;
pub mod run_data;
pub mod scores;
pub mod settings;
pub mod stages;
pub mod subject;
pub mod summary;
pub mod terms;
pub mod test_caveats;
pub mod unequal_workers;
pub mod warnings;
