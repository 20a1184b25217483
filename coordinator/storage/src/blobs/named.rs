//! Finds the blobs that the stored state refers to. Every string that looks like a digest counts as a reference.
//!
//! Records and specifications are searched as plain JSON, so that references in fields added by later releases are
//! found too. Keeping an unused blob only wastes space, whereas removing a used one breaks a run.

use std::collections::BTreeSet;

use roundhouse_core::record::{JobOutcome, StoredRecords};
use roundhouse_proto::{Digest, Payload, SessionEvent};
use serde_json::Value;

use super::{BlobError, BlobStore};

/// An error while determining which blobs are in use.
#[derive(Debug, thiserror::Error)]
pub enum BlobReferenceError {
    /// A run's specification, which holds most of the blob references, cannot be read.
    #[error("read the settings of a run")]
    Spec(#[source] BlobError),
    /// A record cannot be converted to JSON.
    #[error("read a record")]
    Record(#[from] serde_json::Error),
}

/// Returns all blobs that records and specifications refer to. `specs` holds the digests of specifications that have no
/// record.
///
/// # Errors
/// Fails if a specification cannot be read.
pub fn named(
    stored: &StoredRecords,
    specs: impl IntoIterator<Item = Digest>,
    blobs: &BlobStore,
) -> Result<BTreeSet<Digest>, BlobReferenceError> {
    let mut named = BTreeSet::new();
    for record in &stored.jobs {
        collect_digests(&serde_json::to_value(record)?, &mut named);
    }
    for record in &stored.sessions {
        collect_digests(&serde_json::to_value(record)?, &mut named);
    }
    for record in &stored.runs {
        named.extend(&record.library_lists);
        named.extend(record.comparisons);
        named.extend(record.source);
    }

    let recorded_specs = stored.runs.iter().map(|record| record.spec);
    for spec in recorded_specs.chain(specs) {
        let text = blobs.read(&spec).map_err(BlobReferenceError::Spec)?;
        collect_digests(&serde_json::from_slice(&text)?, &mut named);
        named.insert(spec);
    }

    Ok(named)
}

/// Returns the blobs that records require, based on the fields known to this release. For the blobs that a
/// specification requires, see `rpc::blobs_of`.
pub fn needed(stored: &StoredRecords) -> BTreeSet<Digest> {
    let mut needed = BTreeSet::new();

    for job in &stored.jobs {
        if let Some(subject) = &job.subject {
            needed.extend(blob_of(&subject.program));
            needed.insert(subject.cases);
        }
        match job.state.outcome() {
            Some(JobOutcome::Generated(outcome)) => needed.extend(outcome.program.as_ref().and_then(blob_of)),
            Some(JobOutcome::Evaluated { report, .. }) => needed.extend(blob_of(report)),
            Some(JobOutcome::Error(_)) | None => {}
        }
    }

    for session in &stored.sessions {
        let mut event = session.event.clone();
        for payload in event.payloads_mut() {
            needed.extend(blob_of(payload));
        }
        if let SessionEvent::TestRequest { cases: blob, .. }
        | SessionEvent::FilesRead { files: blob }
        | SessionEvent::Said {
            exchange: Some(blob), ..
        } = event
        {
            needed.insert(blob);
        }
    }

    needed
}

fn blob_of(payload: &Payload) -> Option<Digest> {
    match payload {
        Payload::Blob(digest) => Some(*digest),
        Payload::Inline(_) => None,
    }
}

/// Adds every string in a JSON value that looks like a digest to `named`.
fn collect_digests(value: &Value, named: &mut BTreeSet<Digest>) {
    match value {
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
        Value::String(text) => named.extend(text.parse::<Digest>().ok()),
        Value::Array(values) => values.iter().for_each(|value| collect_digests(value, named)),
        Value::Object(fields) => fields.values().for_each(|value| collect_digests(value, named)),
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_core::record::{EvaluationSubject, JobRecord, RunRecord, StoredState};
    use roundhouse_proto::{JobId, JobKind};

    use super::super::tests::blobs;
    use super::*;
    use roundhouse_tests::run_fixture::Fixture;

    #[test]
    fn only_referenced_blobs_are_listed() {
        let (_dir, blobs) = blobs();
        let spec = (*Fixture::mixed().run.spec).clone();
        let spec_blob = blobs.put(&serde_json::to_vec(&spec).unwrap()).unwrap();
        let (program, cases) = (Digest::compute(b"program"), Digest::compute(b"cases"));
        let stored = StoredRecords {
            runs: vec![RunRecord {
                limits: None,
                rooms: Vec::new(),
                is_restored: false,
                defers_judging: false,
                awaits_source: false,
                asked_again: None,
                has_former_limits: false,
                source: None,
                shared_budget: None,
                needs_budget: false,
                loss_repeats: Default::default(),
                repeated_unix_us: None,
                comparisons: None,
                library_lists: Vec::new(),
                continued_group: None,
                totals: None,
                owner: None,
                run: spec.run,
                spec: spec_blob,
                first_grant_ms: None,
                generation_slots: 0,
                evaluation_slots: 0,
                cores: 0,
                finished: None,
                cancelled: None,
                cancel_cause: None,
                endpoint: None,
                interpreter: None,
                priority: 0,
                pause: None,
                budget: None,
            }],
            jobs: vec![JobRecord {
                replica: None,
                worker_name: None,
                job: JobId {
                    run: spec.run,
                    problem: 1,
                    kind: JobKind::Evaluate,
                },
                attempts: 0,
                failed_attempts: 0,
                subject: Some(EvaluationSubject {
                    program: Payload::Blob(program),
                    cases,
                    cases_n: 1,
                }),
                busy_ms: 0,
                at_ms: 0,
                calls_unaccounted: 0,
                last_failure: None,
                history: roundhouse_core::record::LeaseHistory::default(),
                state: StoredState::Queued,
            }],
            ..StoredRecords::default()
        };
        assert_eq!(needed(&stored), BTreeSet::from([program, cases]));
        let other = blobs.put(b"{\"statement\":\"none\"}").unwrap();
        let found = named(&stored, [other], &blobs).unwrap();
        for digest in [
            spec_blob,
            program,
            cases,
            other,
            spec.problems[0].statement,
            spec.data_set.sha256,
        ] {
            assert!(found.contains(&digest), "{digest}");
        }
        assert!(!found.contains(&Digest::compute(b"nobody's")));

        let lost = Digest::compute(b"lost");
        assert!(matches!(
            named(&stored, [lost], &blobs),
            Err(BlobReferenceError::Spec(_))
        ));
    }
}
