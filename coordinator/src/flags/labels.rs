//! The flag that names runs in tables and legends.

use clap::Args;

/// The labels of one command.
#[derive(Debug, Args)]
pub(crate) struct LabelArgs {
    /// Call a run's method TEXT in tables and legends; RUN is its directory, the end of that path, or its method in a table; repeatable
    #[arg(long, value_name = "RUN=TEXT")]
    pub(crate) label: Vec<String>,
}
