//! The error for a file whose content cannot be built from a run's records.

use std::io;

use roundhouse_proto::WireError;

use super::summary::SummaryError;

/// Why a report cannot be generated.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum ReportError {
    /// A blob is missing or cannot be read.
    #[error("read the {what} of `{problem}`")]
    Blob {
        problem: String,
        what: &'static str,
        source: io::Error,
    },
    /// A blob is malformed.
    #[error("decode the {what} of `{problem}`")]
    Decode {
        problem: String,
        what: &'static str,
        source: Box<WireError>,
    },
    /// The summary does not match the run's spec.
    #[error("the run has {wanted} problems, but its summary {found}")]
    Problems { wanted: usize, found: usize },
    /// A value cannot be written as JSON.
    #[error("write {file} as JSON")]
    Encode {
        file: &'static str,
        source: serde_json::Error,
    },
    /// REPORT.txt cannot be generated from summary.json.
    #[error(transparent)]
    Summary(#[from] SummaryError),
}

impl ReportError {
    /// Whether the error is due to a lost or damaged blob, in which case retrying cannot help.
    pub fn is_loss(&self) -> bool {
        match self {
            Self::Blob { source, .. } => {
                matches!(
                    source.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::InvalidData
                )
            }
            Self::Decode { .. } => true,
            Self::Problems { .. } | Self::Encode { .. } | Self::Summary(_) => false,
        }
    }
}
