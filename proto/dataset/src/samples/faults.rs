//! The rows whose answers are unusable. Such a row refuses its file only if its problem is selected.

use std::collections::HashSet;
use std::path::PathBuf;

use roundhouse_proto::Language;

use super::SamplesError;
use crate::ProblemHead;

/// A row that names a known problem, but gives no sample.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RowFault {
    /// The position of the row's problem.
    pub(super) position: u32,
    pub(super) path: PathBuf,
    pub(super) place: String,
    pub(super) kind: FaultKind,
}

/// Why a row gives no sample.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum FaultKind {
    Nulls {
        count: usize,
    },
    Malformed(String),
    /// The row's language differs from that of the first usable row.
    Language {
        found: Language,
        expected: Language,
    },
    TooMany {
        id: String,
    },
}

impl RowFault {
    fn null_count(&self) -> usize {
        match self.kind {
            FaultKind::Nulls { count } => count,
            FaultKind::Malformed(_) | FaultKind::Language { .. } | FaultKind::TooMany { .. } => 0,
        }
    }
}

/// Fails with the first of the `faults` that belongs to one of `problems`.
pub(super) fn check(faults: &[RowFault], problems: &[&ProblemHead]) -> Result<(), SamplesError> {
    let positions: HashSet<u32> = problems.iter().map(|problem| problem.position).collect();
    let selected = || faults.iter().filter(|fault| positions.contains(&fault.position));
    let Some(RowFault {
        path, place, kind, ..
    }) = selected().next().cloned()
    else {
        return Ok(());
    };

    Err(match kind {
        FaultKind::Nulls { .. } => SamplesError::NullAnswers {
            path,
            place,
            count: selected().map(RowFault::null_count).sum(),
        },
        FaultKind::Malformed(why) => SamplesError::Row { path, place, why },
        FaultKind::Language { found, expected } => SamplesError::Languages {
            path,
            place,
            found,
            expected,
        },
        FaultKind::TooMany { id } => SamplesError::TooMany { id },
    })
}
