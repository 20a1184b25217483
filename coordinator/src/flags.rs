//! The flags that several commands share, and experiment files. The layers below never see a command line.

pub mod baseline;
pub mod calls;
pub mod config;
pub mod data_dir;
pub mod endpoints;
pub mod experiment;
pub mod judging;
pub(crate) mod labels;
pub mod method;
pub mod priority;
pub mod run;
pub mod run_at;
pub mod selection;
pub mod spec;
pub mod store;
pub mod values;
