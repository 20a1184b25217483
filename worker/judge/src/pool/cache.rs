//! A cache of reports, reused for identical programs under identical conditions.
//!
//! Different rounds and samples of a problem often produce identical programs. Those that arrive together wait for the
//! first one. The cache is bounded by size, and evicts the least recently used report first. A report is reused
//! only if it is [stable](ReportStability) enough for its caller.

use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;

use parking_lot::Mutex;
use roundhouse_proto::lru_cache::LruCache;
use roundhouse_proto::work::Priority;
use roundhouse_proto::{Audit, CaseResult, Digest, EvaluateWork, EvaluationReport, Isolation, Payload};
use tokio::sync::watch;

use crate::plan::ReportStability;

/// Maximum total size of the cached reports, in bytes.
const REPORTS_BYTES_MAX: usize = 32 << 20;

/// A digest of all inputs that a report depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ReportKey(Digest);

impl ReportKey {
    /// Computes the key for the program whose digest is `program`.
    pub(crate) fn new(work: &EvaluateWork, program: Digest, interpreter: &str, isolation: Isolation) -> Self {
        let mut work = work.clone();
        work.program = Payload::Blob(program);
        work.execution.audit_per_mille = 0;
        work.execution.reuse = true;

        // The cache is never persisted, so the key can safely use the `Debug` output, which includes every field.
        let inputs = format!("{:?}", (work, interpreter, isolation));
        Self(Digest::compute(inputs.as_bytes()))
    }
}

/// A report's key and the priorities of its program, so that no program waits for a less urgent one.
type ClaimKey = (ReportKey, i8, Priority);

/// The cached reports, and those that are being made.
#[derive(Debug)]
pub(crate) struct ReportCache {
    reports: Mutex<LruCache<ReportKey, (Arc<EvaluationReport>, ReportStability)>>,
    claims: Mutex<BTreeMap<ClaimKey, watch::Sender<()>>>,
}

/// Marks a program as the first of its kind. Dropping it wakes the identical programs, with or without a report.
pub(crate) struct ReportClaim<'c> {
    cache: &'c ReportCache,
    key: ClaimKey,
}

impl Drop for ReportClaim<'_> {
    fn drop(&mut self) {
        self.cache.claims.lock().remove(&self.key);
    }
}

impl Default for ReportCache {
    fn default() -> Self {
        // The number of entries needs no limit, because every report has a minimum size and the total size is limited.
        Self {
            reports: Mutex::new(LruCache::bounded(REPORTS_BYTES_MAX, usize::MAX)),
            claims: Mutex::default(),
        }
    }
}

impl ReportCache {
    /// Claims a report. If an identical program has the claim, returns a channel that closes when that program ends.
    pub(crate) fn claim(&self, key: ClaimKey) -> Result<ReportClaim<'_>, watch::Receiver<()>> {
        match self.claims.lock().entry(key) {
            Entry::Occupied(first) => Err(first.get().subscribe()),
            Entry::Vacant(free) => {
                free.insert(watch::Sender::new(()));
                Ok(ReportClaim { cache: self, key })
            }
        }
    }

    /// Returns a cached report, marked as reused and with its busy time and audit counts cleared.
    pub(crate) fn find(&self, key: ReportKey, needed: ReportStability) -> Option<EvaluationReport> {
        let (report, stability) = self.reports.lock().find(key)?;
        if stability < needed {
            return None;
        }

        Some(EvaluationReport {
            busy_ms: 0,
            audit: Audit::default(),
            reused: true,
            ..EvaluationReport::clone(&report)
        })
    }

    /// Caches a report.
    pub(crate) fn keep(&self, key: ReportKey, report: &EvaluationReport, stability: ReportStability) {
        let bytes = bytes_of(report);
        let report = Arc::new(report.clone());
        self.reports.lock().insert(key, (report, stability), bytes);
    }
}

/// Estimates a report's memory usage, in bytes.
fn bytes_of(report: &EvaluationReport) -> usize {
    let cases: usize = report.cases.iter().map(case_bytes).sum();
    // Account for the key, which is stored in two maps.
    size_of::<EvaluationReport>() + 4 * size_of::<ReportKey>() + cases
}

fn case_bytes(case: &CaseResult) -> usize {
    let call = case
        .call
        .as_ref()
        .map_or(0, |call| call.arguments.len() + call.expected.len());

    size_of::<CaseResult>()
        + case.stdout.head.len()
        + case.stdout.tail.len()
        + case.stderr_tail.len()
        + case.uncopied.as_ref().map_or(0, String::len)
        + call
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use roundhouse_proto::{CaseRules, Comparator, Execution, Limits, StartMode, Verdict};

    use roundhouse_proto::TaskType;

    use super::*;
    use crate::tests::fake::work;

    fn report(stderr: &str) -> EvaluationReport {
        EvaluationReport {
            cases: vec![CaseResult {
                stderr_tail: stderr.to_owned(),
                ..CaseResult::not_run(0, Verdict::Accepted)
            }],
            missing_layers: Vec::new(),
            unsupported: Vec::new(),
            points: None,
            isolation: Isolation::Partial,
            interpreter: "CPython 3.0.0".to_owned(),
            busy_ms: 7,
            audit: Audit {
                audited: 2,
                mismatched: 0,
                ..Audit::default()
            },
            reused: false,
        }
    }

    fn key(program: &[u8]) -> ReportKey {
        ReportKey::new(
            &work(),
            Digest::compute(program),
            "CPython 3.0.0",
            Isolation::Partial,
        )
    }

    #[test]
    fn reused_report_is_marked_and_has_zero_busy_time() {
        let reports = ReportCache::default();
        assert_eq!(reports.find(key(b"p"), ReportStability::Stable), None);
        reports.keep(key(b"p"), &report(""), ReportStability::Stable);
        let expected = EvaluationReport {
            busy_ms: 0,
            audit: Audit::default(),
            reused: true,
            ..report("")
        };
        assert_eq!(reports.find(key(b"p"), ReportStability::Stable), Some(expected));
        assert_eq!(reports.find(key(b"q"), ReportStability::Stable), None);
    }

    #[test]
    fn cache_key_ignores_only_audit_and_reuse_settings() {
        let work = work();
        let differing = [
            work.clone(),
            EvaluateWork {
                tests: Digest::compute(b"other"),
                ..work.clone()
            },
            EvaluateWork {
                limits: Limits {
                    cpu_ms: 1,
                    ..work.limits
                },
                ..work.clone()
            },
            EvaluateWork {
                comparator: Comparator::Exact,
                ..work.clone()
            },
            EvaluateWork {
                comparator: Comparator::Float { abs: 1e-6, rel: 1e-6 },
                ..work.clone()
            },
            EvaluateWork {
                comparator: Comparator::Float { abs: 1e-6, rel: 1e-7 },
                ..work.clone()
            },
            EvaluateWork {
                case_rules: CaseRules {
                    ignore_exit_status: true,
                    ..work.case_rules
                },
                ..work.clone()
            },
            EvaluateWork {
                case_rules: CaseRules {
                    timeouts_max: 17,
                    ..work.case_rules
                },
                ..work.clone()
            },
            EvaluateWork {
                case_rules: CaseRules {
                    stop_on_first_failure: true,
                    ..work.case_rules
                },
                ..work.clone()
            },
            EvaluateWork {
                output_chars: 17,
                ..work.clone()
            },
            EvaluateWork {
                task: TaskType::from_entry_point(Some("f".to_owned()), Some(Digest::compute(b""))),
                ..work.clone()
            },
            EvaluateWork {
                task: TaskType::function("f"),
                ..work.clone()
            },
            EvaluateWork {
                execution: Execution {
                    start: StartMode::Natural,
                    ..work.execution
                },
                ..work.clone()
            },
        ];
        let name = "CPython 3.0.0";
        let of = |work: &EvaluateWork, name: &str, isolation| {
            ReportKey::new(work, Digest::compute(b"p"), name, isolation)
        };
        let mut keys: Vec<ReportKey> = differing
            .iter()
            .map(|work| of(work, name, Isolation::Partial))
            .collect();
        keys.push(key(b"q"));
        keys.push(of(&work, "CPython 3.0.1", Isolation::Partial));
        keys.push(of(&work, name, Isolation::Full));
        assert_eq!(keys.iter().collect::<HashSet<_>>().len(), keys.len());
        let audited = EvaluateWork {
            execution: Execution {
                audit_per_mille: 999,
                reuse: !work.execution.reuse,
                ..work.execution
            },
            ..work.clone()
        };
        assert_eq!(of(&audited, name, Isolation::Partial), keys[0]);
    }

    #[test]
    fn estimated_report_size_includes_its_text() {
        assert_eq!(bytes_of(&report("12345")), bytes_of(&report("")) + 5);
    }
}
