//! Counts the samples that two runs share, because one has copied them from the other, or both from a third.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};

use crate::model::run_data::{RunData, SampleTableRow};

/// Where each sample of a run was drawn. It has only hashes, because a table keeps one for each of its runs.
#[derive(Clone, Debug, Default)]
pub(crate) struct SampleOrigins {
    /// The key of both maps stands for the problem and the sample's number.
    own: HashMap<u64, FirstCall>,
    copied: HashMap<u64, FirstCall>,
}

/// The call with which a sample begins.
#[derive(Clone, Debug)]
struct FirstCall {
    payer: u64,
    in_ledger: Option<u64>,
    /// For an external method, all runs that paid for a call of the sample. A later version can reuse any reply, and
    /// its ledger then has another worker and time.
    reply_payers: Vec<u64>,
}

impl SampleOrigins {
    pub(crate) fn from_run(run: &RunData) -> Self {
        let run_id = run.summary.as_ref().map(|summary| &summary.run_id);
        let is_external = run
            .provenance()
            .is_some_and(|provenance| provenance.external_method.is_some());

        let mut origins = Self::default();
        for row in &run.rows {
            let number = row.id.strip_prefix(row.problem());
            let (samples, payer) = match &row.copied {
                Some(copy) => (&mut origins.copied, copy.paid_by.first()),
                None => (&mut origins.own, run_id),
            };
            let call = FirstCall {
                payer: hash(payer),
                in_ledger: row.first_call,
                reply_payers: if is_external {
                    payers(row, run_id)
                } else {
                    Vec::new()
                },
            };
            samples.insert(hash((row.problem_id(), number)), call);
        }
        origins
    }

    /// Counts the samples that begin with the same call in both runs, or share a reply to an external method.
    pub(crate) fn shared_with(&self, other: &Self) -> usize {
        count_same(&self.copied, &other.own)
            + count_same(&self.copied, &other.copied)
            + count_same(&other.copied, &self.own)
    }
}

fn payers(row: &SampleTableRow, run_id: Option<&String>) -> Vec<u64> {
    let has_own_calls = row.copied.as_ref().is_none_or(|copy| copy.own_calls > 0);
    let others = row.copied.iter().flat_map(|copy| &copy.paid_by);
    others.chain(run_id.filter(|_| has_own_calls)).map(hash).collect()
}

fn count_same(copies: &HashMap<u64, FirstCall>, others: &HashMap<u64, FirstCall>) -> usize {
    copies
        .iter()
        .filter(|(sample, call)| others.get(sample).is_some_and(|other| call.is_same(other)))
        .count()
}

impl FirstCall {
    /// The ledger decides if it can. Runs of different fleets can have one id, and older releases named only the last
    /// run in a chain of copies.
    fn is_same(&self, other: &Self) -> bool {
        if self
            .reply_payers
            .iter()
            .any(|payer| other.reply_payers.contains(payer))
        {
            return true;
        }

        match (self.in_ledger, other.in_ledger) {
            (Some(ours), Some(theirs)) => ours == theirs,
            _ => self.payer == other.payer,
        }
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use serde_json::json;
    use uuid::Uuid;

    use super::*;

    /// Reads two samples as an older release wrote them. `worker` made the call of the first, which may be a copy.
    fn older_run(id: u128, source: Option<u128>, worker: Option<&str>) -> SampleOrigins {
        let source = source.map(|id| json!({"run": Uuid::from_u128(id), "name": "a", "samples": 1}));
        let summary =
            json!({"passed": 2, "total": 2, "run_id": Uuid::from_u128(id), "provenance": {"source": source}});
        let results = ["p", "p/sample_1"].map(|name| json!({"instance_id": name, "passed": true}));
        let file = json!({"summary": summary, "results": results}).to_string();
        let ledger = json!({"problem": "p", "worker": worker, "answered_unix_s": 1}).to_string();

        SampleOrigins::from_run(&RunData::parse(file.as_bytes(), ledger.as_bytes()).unwrap())
    }

    #[test]
    fn payer_decides_without_a_ledger() {
        let copy = older_run(2, Some(1), None);

        assert_eq!(older_run(1, None, None).shared_with(&copy), 1);
        assert_eq!(older_run(3, Some(1), None).shared_with(&copy), 1);
        assert_eq!(older_run(4, None, None).shared_with(&copy), 0);
    }

    #[test]
    fn ledger_finds_chains_and_tells_namesakes_apart() {
        let copy_of_copy = older_run(3, Some(2), Some("w"));

        assert_eq!(copy_of_copy.shared_with(&older_run(1, None, Some("w"))), 1);
        assert_eq!(copy_of_copy.shared_with(&older_run(2, None, Some("other"))), 0);
    }
}
