//! Loads data sets of problems.
//!
//! This crate reads files and directories and yields problems one at a time, along with warnings. It never judges a
//! problem, runs a program or repairs a file. An unusable row causes an error that identifies the row, and a
//! questionable row causes a [`RowWarning`].
//!
//! Every command that accepts `--problems` first calls [`load`] to list all problems, then [`select`], and finally
//! [`LoadedDataset::unpack`] to read the tests of the selected problems. Only a few rows are in memory at a time. A
//! file's format is detected from its content, never from its name.
//!
//! Inputs and expected outputs are kept byte for byte, without adding or removing a final newline.

#![cfg_attr(not(test), warn(clippy::match_bool))]

pub mod benchmark;
pub mod bundled;
pub mod contest;
pub mod draft;
pub mod judging;
pub mod outline;
pub mod quarantine;

mod ahead;
mod base;
mod category;
mod container;
mod error;
mod fields;
mod files;
mod listing;
mod overlap;
pub mod packages;
mod parse;
mod rows;
pub mod samples;
mod selection;
pub mod sent;
mod spool;
mod statement_fields;
mod test_fields;
mod value;
mod wrapped_rows;

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use roundhouse_proto::Digest;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};
use roundhouse_text::quote::quoted;
use strum::{Display, IntoStaticStr};

pub use base::{BasePrompt, BasePromptError, InfillFormat};
use benchmark::LayoutChoice;
pub use benchmark::{Benchmark, BenchmarkError, RowLayout};
use container::DataFile;
pub use error::{DatasetError, RowError};
pub use fields::RowFields;
pub use files::{
    FileSetIssue, is_one_series, missing_shards, refuse_problem_directories, sort_key as natural_order,
};
pub use listing::{LoadedDataset, ProblemHead, UnpackedProblem};
pub use rows::python::to_json as python_to_json;
pub use selection::{
    ProblemSelection, SelectionError, SupportedProblems, UnsupportedRule, check_split, select,
    select_supported, window,
};
pub use spool::{BlobPlace, BlobSpool, HashedBlob};

/// Metadata about a data set's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatasetInfo {
    /// The layout of the rows, including the rules of the benchmark that they belong to.
    pub layout: Arc<RowLayout>,
    /// The language in which the problems must be solved, if the rows specify one.
    pub language: Option<roundhouse_proto::Language>,
    /// The container format of the first file.
    pub container: ContainerFormat,
    /// The compression of the first file.
    pub compression: Compression,
    /// The SHA-256 of the file as stored on disk. For several files, this is the SHA-256 of their checksums.
    pub sha256: Digest,
    /// The total size of all files.
    pub bytes: u64,
    /// The total number of rows.
    pub rows: u32,
}

/// What the verdicts on a row are for.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    serde::Serialize,
    serde::Deserialize
)]
pub enum RowPurpose {
    /// A score, by the benchmark's own rules.
    #[default]
    Score,
    /// A reward in training, which must not pay for a wrong answer that a lenient rule accepts.
    Reward,
}

/// The file format that holds the rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum ContainerFormat {
    /// Apache Parquet.
    Parquet,
    /// One JSON object per line.
    #[strum(serialize = "jsonl")]
    JsonLines,
    /// One JSON array of objects, or objects that span several lines.
    #[strum(serialize = "json")]
    JsonArray,
    /// Apache Arrow, in either the stream format or the file format.
    Arrow,
    /// A spreadsheet, with commas, semicolons or tabs between its cells.
    Csv,
    /// A directory or a zip for each problem.
    Packages,
}

/// The compression of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Compression {
    /// No outer compression. A Parquet file may still be compressed internally.
    None,
    /// gzip, including files that consist of several concatenated streams.
    Gzip,
    /// Zstandard.
    Zstd,
}

/// A warning about a questionable row. It does not stop a run.
#[derive(
    Clone,
    Debug,
    PartialEq,
    Eq,
    thiserror::Error,
    serde::Serialize,
    serde::Deserialize
)]
pub enum RowWarning {
    /// The problem has no tests, so it always fails.
    #[error("row {row} ({}) has no tests: it counts as FAIL with 0 %", quoted(source_id))]
    NoTests {
        /// The 1-based row number.
        row: u32,
        /// The problem's id in the data set.
        source_id: String,
    },
    /// The problem's statement is empty or only whitespace.
    #[error("row {row} ({}) has an empty statement", quoted(source_id))]
    EmptyStatement {
        /// The 1-based row number.
        row: u32,
        /// The problem's id in the data set.
        source_id: String,
    },
    /// Something in a contest package could make a result wrong.
    #[error("package {}: {}", quoted(source_id), one_line(finding, MESSAGE_CHARS_MAX))]
    Package {
        /// The package's id.
        source_id: String,
        /// What was found, as a clause.
        finding: String,
    },
    /// A test runs a `__main__` guard that may only be a demonstration.
    #[error(
        "row {row} ({}) has a test whose code under `if __name__ == \"__main__\"` runs without arguments or input, \
         because it may hold checks; if it is a demonstration, remove it, since it can fail right programs",
        quoted(source_id)
    )]
    DoubtfulGuard {
        /// The 1-based row number.
        row: u32,
        /// The problem's id in the data set.
        source_id: String,
    },
    /// A field that judging can do without is unreadable.
    #[error(
        "row {row} ({}) has an unreadable field, which is ignored: {why}",
        quoted(source_id)
    )]
    IgnoredField {
        /// The 1-based row number.
        row: u32,
        /// The problem's id in the data set.
        source_id: String,
        /// The field and its fault.
        why: String,
    },
}

/// Size limits for a data set.
#[derive(Clone, Copy, Debug)]
struct DataSetLimits {
    /// The maximum total size of all files.
    bytes_max: u64,
    /// The maximum total number of rows in all files.
    rows_max: u32,
    /// The maximum ratio of a file's decompressed size to its stored size.
    expansion_max: u64,
    /// The decompressed size that is always allowed, regardless of `expansion_max`.
    decoded_bytes_min: u64,
    row_bytes_max: u64,
    row_values_max: u64,
    /// The maximum amount of whitespace between the rows of a file.
    space_bytes_max: u64,
    /// Parquet string pages above this size are read from disk on demand instead of being kept in memory.
    page_bytes_max: u64,
    /// The maximum total size of the contest packages that stay in memory, so that they are read only once.
    kept_bytes_max: u64,
}

impl DataSetLimits {
    /// The default limits. They are far above what any public data set of programming problems needs.
    const DEFAULT: Self = Self {
        bytes_max: 4 << 40,
        rows_max: 2_000_000,
        expansion_max: 100,
        decoded_bytes_min: 8 << 30,
        row_bytes_max: 1 << 30,
        row_values_max: 20_000_000,
        space_bytes_max: 16 << 20,
        page_bytes_max: 4 << 20,
        kept_bytes_max: 256 << 20,
    };

    /// Returns the maximum decompressed size for `stored` bytes on disk.
    fn decoded_bytes_max(self, stored: u64) -> u64 {
        stored
            .saturating_mul(self.expansion_max)
            .max(self.decoded_bytes_min)
    }
}

/// Lists the problems in the given files, pipes and directories. Rows are read according to `benchmark`. If that is
/// `None`, the benchmark is detected from the first row, and paths without rows may hold contest packages.
///
/// # Errors
/// The error identifies the file, the row and the expected value. [`DatasetError::hint`] suggests a next step to the
/// user.
pub fn load(paths: &[PathBuf], benchmark: Option<&Benchmark>) -> Result<LoadedDataset, DatasetError> {
    load_for(RowPurpose::Score, paths, benchmark)
}

/// Like [`load`], for any purpose.
///
/// # Errors
/// Fails in the same cases as [`load`].
pub fn load_for(
    purpose: RowPurpose,
    paths: &[PathBuf],
    benchmark: Option<&Benchmark>,
) -> Result<LoadedDataset, DatasetError> {
    listing::list_any(paths, LayoutChoice { benchmark, purpose }, DataSetLimits::DEFAULT)
}

/// Lists the problems in a byte stream. Errors refer to the stream as `name`.
///
/// # Errors
/// Fails in the same cases as [`load`].
pub fn load_bytes(name: &str, file: impl Read + Send + 'static) -> Result<LoadedDataset, DatasetError> {
    let file = DataFile::from_stream(Path::new(name), file, DataSetLimits::DEFAULT)?;
    listing::list_file(file)
}

/// Returns the checksum that [`load`] would compute. A single file is hashed without parsing its rows.
///
/// # Errors
/// Fails in the same cases as [`load`].
pub fn digest(paths: &[PathBuf], benchmark: Option<&Benchmark>) -> Result<Digest, DatasetError> {
    match paths {
        [path] if path.is_file() && !contest::search::is_zip(path) => {
            let file = DataFile::open(path, DataSetLimits::DEFAULT)?;
            let (digest, ..) = file.hashed_during(|| Ok(()))?;
            Ok(digest)
        }
        _ => Ok(load(paths, benchmark)?.info.sha256),
    }
}

#[cfg(test)]
mod tests;
