//! Scores, causes of failure, results by round, and comparisons of runs.
//!
//! A run's records or its parsed files enter, and figures leave. This layer never writes a file, and it
//! words nothing but caveats.

pub mod against_sampling;
mod answered_by;
pub(crate) mod categories;
mod cut_off;
mod departures;
mod diagnosis;
pub mod experiment;
pub mod failures;
pub mod figures;
mod harness;
mod judges;
mod judging_time;
mod method_faults;
pub(crate) mod points;
mod provenance;
pub mod recipe;
pub mod recorded_rules;
mod repeats;
mod requests;
pub mod retry;
mod round_points;
mod rounds;
pub mod run_pair;
pub mod same_work;
pub mod saved_figures;
pub mod score_table;
pub(crate) mod shared_samples;
mod suites;
pub(crate) mod summary;
mod temperature;
mod test_caveats;
pub mod tried_methods;
mod unequal_workers;
mod warnings;
