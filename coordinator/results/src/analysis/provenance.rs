//! Completes a run's provenance with the facts that only its calls and evaluations show.

use std::collections::BTreeSet;

use roundhouse_core::run::fingerprint::RunFingerprints;
use roundhouse_core::views::summary::RunSummary;
use roundhouse_proto::{Isolation, Remark};

use super::requests::{RequestSummary, all_remarks};
use crate::model::provenance::Provenance;

/// The maximum number of remarks (notes about model calls) to list. The rest are only counted, because an endpoint can
/// send a new remark with every response.
const REMARKS_MAX: usize = 100;

impl Provenance {
    /// Builds the provenance of the run in `run_dir`. `isolation` is the weakest isolation level that any program had.
    pub(super) fn from_run(
        run: &RunSummary,
        run_dir: &str,
        requests: RequestSummary,
        isolation: Option<Isolation>,
        interpreters: BTreeSet<String>,
    ) -> Self {
        let (typed_remarks, remarks_left_out) = remarks(run);
        let are_requests_known = !requests.has_unknown && !requests.listed.is_empty();

        Self {
            output: run_dir.to_owned(),
            endpoint: run.endpoint.clone(),
            api: requests.api,
            sampling_changed: are_requests_known.then_some(requests.changed),
            requests: requests.listed,
            calls_left_out: requests.calls_left_out,
            remarks: Remark::texts(&typed_remarks),
            typed_remarks,
            remarks_left_out,
            cores: run.cores,
            isolation,
            interpreters,
            fingerprints: Some(RunFingerprints::compute(&run.spec)),
            ..Self::from_spec(&run.spec)
        }
    }
}

/// Returns up to `REMARKS_MAX` distinct notes about a run's model calls, and the number of notes omitted.
fn remarks(run: &RunSummary) -> (Vec<Remark>, usize) {
    let mut known = BTreeSet::new();
    let mut listed = Vec::new();
    for remark in all_remarks(run) {
        let is_new = known.insert(remark);
        if is_new && listed.len() < REMARKS_MAX {
            listed.push(remark.clone());
        }
    }

    let left_out = known.len() - listed.len();
    (listed, left_out)
}
