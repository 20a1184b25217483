//! The layout of records in an ordered map of byte strings.
//!
//! Every store uses this layout, so they all reject the same records. A key is one byte that identifies the table,
//! followed by fixed-length big-endian fields, so keys sort in id order. A value is a version byte followed by the
//! record as JSON.
//!
//! ```text
//! M name                                              store metadata
//! R run:16                                            runs
//! J run:16 problem:4 kind:1 round:4 program:32        jobs
//! S <as J> seq:8                                      session events
//! P file:1 run:16 problem:4 round:4                   files waiting to be written
//! D worker:16                                         draining workers
//! ```

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use roundhouse_core::record::{JobRecord, PendingFile, RunRecord, SessionRecord, StoreWrite, StoredRecords};
use roundhouse_proto::{JobId, JobKind, RunId, WorkerId};
use serde::de::DeserializeOwned;

use super::StoreError;
use super::texts::{EncodedWrites, record_in};

/// The maximum size of an encoded record, in bytes. Above about 8 KiB, sled moves pages into separate files, which it
/// never removes.
pub const RECORD_BYTES_MAX: usize = 8 * 1024;

/// The version of keys and values, and of the specifications that they name. Increment it for any change that older code
/// would misread. A store gets it with its first commit under this release.
pub(super) const SCHEMA: u32 = 7;
/// First byte of every value.
const VALUE_VERSION: u8 = 1;

/// The key that stores the schema version as a four-byte value.
pub(super) const SCHEMA_KEY: &[u8] = b"Mschema";
/// The key that stores the last commit number as an eight-byte value.
pub(super) const COMMIT_KEY: &[u8] = b"Mcommit";
const EPOCH_KEY: &[u8] = b"Mepoch";

const META: u8 = b'M';
const RUN: u8 = b'R';
const JOB: u8 = b'J';
const SESSION: u8 = b'S';
const PENDING: u8 = b'P';
const DRAINING: u8 = b'D';
/// The number of kinds of pending file (a file not yet written to the run directory). The kinds are numbered from 0.
const PENDING_FILES: u8 = 4;

/// A single change to the map.
#[derive(Debug, PartialEq)]
pub(super) struct KeyChange {
    /// The key to change.
    pub(super) key: Vec<u8>,
    /// The new value, or `None` to remove the key.
    pub(super) value: Option<Vec<u8>>,
}

impl KeyChange {
    fn put(key: Vec<u8>, value: Vec<u8>) -> Self {
        Self {
            key,
            value: Some(value),
        }
    }

    fn remove(key: Vec<u8>) -> Self {
        Self { key, value: None }
    }

    /// Applies the change to a map in memory.
    pub(super) fn apply_to(self, map: &mut BTreeMap<Vec<u8>, Vec<u8>>) {
        match self.value {
            Some(value) => map.insert(self.key, value),
            None => map.remove(&self.key),
        };
    }
}

/// Puts the write of this release's version before `writes`, unless an earlier commit has stored it. As a write, it also
/// reaches the journal, and so every backup.
pub(super) fn with_version(writes: &[StoreWrite], is_stored: bool) -> Cow<'_, [StoreWrite]> {
    if is_stored {
        return writes.into();
    }
    [&[StoreWrite::Schema(SCHEMA)], writes].concat().into()
}

/// Returns the map changes for `writes`, in the same order. `keys` must return all keys in the map that start with a
/// given prefix.
pub(super) fn changes(
    writes: &EncodedWrites<'_>,
    keys: impl Fn(&[u8]) -> Result<Vec<Vec<u8>>, StoreError>,
) -> Result<Vec<KeyChange>, StoreError> {
    let writes = writes.iter();
    let mut changes = Vec::with_capacity(writes.len());

    for (write, text) in writes {
        let encode = |record| value(record, text);
        let change = match write {
            StoreWrite::Epoch(_) => KeyChange::put(EPOCH_KEY.to_vec(), encode("epoch")?),
            StoreWrite::Schema(version) => {
                KeyChange::put(SCHEMA_KEY.to_vec(), version.to_be_bytes().to_vec())
            }
            StoreWrite::Run(record) => KeyChange::put(run_key(record.run), encode("run")?),
            StoreWrite::Job(record) => KeyChange::put(job_key(JOB, &record.job), encode("job")?),
            StoreWrite::Session(record) => KeyChange::put(session_key(record), encode("session")?),
            StoreWrite::Pending(file) => KeyChange::put(pending_key(file), encode("pending")?),
            StoreWrite::Written(file) => KeyChange::remove(pending_key(file)),
            StoreWrite::Draining(worker) => KeyChange::put(draining_key(*worker), encode("draining")?),
            StoreWrite::DrainEnded(worker) => KeyChange::remove(draining_key(*worker)),
            StoreWrite::Deleted(run) => {
                let prefixes = prefixes_of(*run);
                let is_of_run = |key: &[u8]| prefixes.iter().any(|prefix| key.starts_with(prefix));
                changes.retain(|change: &KeyChange| !is_of_run(&change.key));

                for prefix in &prefixes {
                    let stored_keys = keys(prefix)?;
                    changes.extend(stored_keys.into_iter().map(KeyChange::remove));
                }
                continue;
            }
        };
        changes.push(change);
    }

    Ok(changes)
}

/// Returns the prefixes that cover all of a run's keys.
fn prefixes_of(run: RunId) -> Vec<Vec<u8>> {
    let tables = [RUN, JOB, SESSION].map(|table| key(table, run));
    let files = (0..PENDING_FILES).map(|file| pending_prefix(file, run));
    tables.into_iter().chain(files).collect()
}

/// Returns the key ranges of a run's jobs and sessions. The byte for a job's kind is always below 255.
pub(super) fn samples_of(run: RunId) -> [Range<Vec<u8>>; 2] {
    [JOB, SESSION].map(|table| {
        let start = key(table, run);
        let mut end = start.clone();
        end.extend([u8::MAX; 5]);
        start..end
    })
}

/// Whether a key, or the start of one, belongs to a job or a session.
pub(super) fn is_of_sample(key: &[u8]) -> bool {
    matches!(key.first(), Some(&(JOB | SESSION)))
}

/// Returns the key ranges of everything but jobs and sessions.
pub(super) fn outside_samples() -> [Range<Vec<u8>>; 3] {
    [
        vec![0]..vec![JOB],
        vec![JOB + 1]..vec![SESSION],
        vec![SESSION + 1]..vec![u8::MAX],
    ]
}

/// Decodes an entry and adds it to `stored`.
pub(super) fn read_entry(stored: &mut StoredRecords, key: &[u8], value: &[u8]) -> Result<(), String> {
    let expected = match key.first() {
        Some(&META) if key == EPOCH_KEY => {
            stored.epoch = decode(value)?;
            return Ok(());
        }
        Some(&META) if key == SCHEMA_KEY || key == COMMIT_KEY => return Ok(()),
        Some(&RUN) => {
            let record: RunRecord = decode(value)?;
            let expected = run_key(record.run);
            stored.runs.push(record);
            expected
        }
        Some(&JOB) => {
            let record: JobRecord = decode(value)?;
            let expected = job_key(JOB, &record.job);
            stored.jobs.push(record);
            expected
        }
        Some(&SESSION) => {
            let record: SessionRecord = decode(value)?;
            let expected = session_key(&record);
            stored.sessions.push(record);
            expected
        }
        Some(&PENDING) => {
            let file: PendingFile = decode(value)?;
            stored.pending.push(file);
            pending_key(&file)
        }
        Some(&DRAINING) => {
            let worker: WorkerId = decode(value)?;
            stored.draining.push(worker);
            draining_key(worker)
        }
        _ => return Err("no table has such a key".to_owned()),
    };

    if key == expected {
        Ok(())
    } else {
        Err("its value belongs to another key".to_owned())
    }
}

/// Returns a user-facing plural name for the kind of record stored under `key`, or `None` for store metadata.
pub(super) fn records_at(key: &[u8]) -> Option<&'static str> {
    match *key.first()? {
        META if key == EPOCH_KEY => Some("numbers of starts"),
        RUN => Some("runs"),
        JOB => Some("jobs"),
        SESSION => Some("session events"),
        PENDING => Some("pending files"),
        DRAINING => Some("workers that drain"),
        _ => None,
    }
}

/// The key of a job.
pub(super) fn key_of_job(job: &JobId) -> Vec<u8> {
    job_key(JOB, job)
}

/// Splits a session event's key into the session prefix and the sequence number. Returns `None` for other keys.
pub(super) fn event_at(key: &[u8]) -> Option<(&[u8], u64)> {
    let (session, seq) = key.split_last_chunk()?;
    (key.first() == Some(&SESSION)).then_some((session, u64::from_be_bytes(*seq)))
}

/// Builds the stored value from a write's JSON text.
fn value(record: &'static str, text: &[u8]) -> Result<Vec<u8>, StoreError> {
    let json = record_in(text);
    let bytes = 1 + json.len();
    if bytes > RECORD_BYTES_MAX {
        return Err(StoreError::TooLarge {
            record,
            bytes,
            max: RECORD_BYTES_MAX,
        });
    }

    Ok([&[VALUE_VERSION], json].concat())
}

fn decode<T: DeserializeOwned>(value: &[u8]) -> Result<T, String> {
    match value.split_first() {
        Some((&VALUE_VERSION, json)) => serde_json::from_slice(json).map_err(|error| error.to_string()),
        Some((version, _)) => Err(format!(
            "its version is {version}, expected {VALUE_VERSION} at most"
        )),
        None => Err("it is empty".to_owned()),
    }
}

fn key(table: u8, run: RunId) -> Vec<u8> {
    let mut key = Vec::with_capacity(66);
    key.push(table);
    key.extend_from_slice(run.0.as_bytes());
    key
}

fn draining_key(worker: WorkerId) -> Vec<u8> {
    [&[DRAINING], worker.0.as_bytes().as_slice()].concat()
}

fn run_key(run: RunId) -> Vec<u8> {
    key(RUN, run)
}

fn job_key(table: u8, job: &JobId) -> Vec<u8> {
    let (kind, round, program) = match job.kind {
        JobKind::Generate => (0, 0, [0; 32]),
        JobKind::RoundTests { round, program } => (1, round, program.0),
        JobKind::Evaluate => (2, 0, [0; 32]),
        JobKind::EvaluateRound { round, program } => (3, round, program.0),
    };

    let mut key = key(table, job.run);
    key.extend_from_slice(&job.problem.to_be_bytes());
    key.push(kind);
    key.extend_from_slice(&round.to_be_bytes());
    key.extend_from_slice(&program);
    key
}

fn session_key(record: &SessionRecord) -> Vec<u8> {
    let mut key = job_key(SESSION, &record.job);
    key.extend_from_slice(&record.seq.to_be_bytes());
    key
}

fn pending_prefix(file: u8, run: RunId) -> Vec<u8> {
    [&[PENDING, file], run.0.as_bytes().as_slice()].concat()
}

fn pending_key(file: &PendingFile) -> Vec<u8> {
    let (file, run, problem, round) = match *file {
        PendingFile::Statements { run } => (0, run, 0, 0),
        PendingFile::Round { run, problem, round } => (1, run, problem, round),
        PendingFile::Session { run, problem } => (2, run, problem, 0),
        PendingFile::Reports { run } => (3, run, 0, 0),
    };

    let mut key = pending_prefix(file, run);
    key.extend_from_slice(&problem.to_be_bytes());
    key.extend_from_slice(&round.to_be_bytes());
    key
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_proto::Digest;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn job_keys_are_ordered_and_fixed_length() {
        let mut jobs = Vec::new();
        for run in [RunId(Uuid::from_u128(1)), RunId(Uuid::from_u128(1 << 120))] {
            for problem in [1, 255, 256, u32::MAX] {
                for kind in [
                    JobKind::EvaluateRound {
                        round: 0,
                        program: Digest([0; 32]),
                    },
                    JobKind::Evaluate,
                    JobKind::RoundTests {
                        round: 256,
                        program: Digest([0; 32]),
                    },
                    JobKind::RoundTests {
                        round: 1,
                        program: Digest([255; 32]),
                    },
                    JobKind::RoundTests {
                        round: 1,
                        program: Digest([0; 32]),
                    },
                    JobKind::Generate,
                ] {
                    jobs.push(JobId { run, problem, kind });
                }
            }
        }
        let mut by_key = jobs.clone();
        by_key.sort_by_key(|job| job_key(JOB, job));
        jobs.sort();
        assert_eq!(by_key, jobs);
        assert!(jobs.iter().all(|job| job_key(JOB, job).len() == 58));
    }

    #[test]
    fn run_prefixes_match_only_keys_of_that_run() {
        let run = RunId(Uuid::from_u128(7));
        let other = prefixes_of(RunId(Uuid::from_u128(8)));
        let job = JobId {
            run,
            problem: 1,
            kind: JobKind::Evaluate,
        };
        let files = [
            PendingFile::Statements { run },
            PendingFile::Round {
                run,
                problem: 1,
                round: 2,
            },
            PendingFile::Session { run, problem: 1 },
            PendingFile::Reports { run },
        ];
        let mut keys = vec![run_key(run), job_key(JOB, &job), job_key(SESSION, &job)];
        keys.extend(files.iter().map(pending_key));
        for key in keys {
            assert!(
                prefixes_of(run).iter().any(|prefix| key.starts_with(prefix)),
                "{key:?}"
            );
            assert!(!other.iter().any(|prefix| key.starts_with(prefix)), "{key:?}");
        }
    }

    #[test]
    fn invalid_entries_have_specific_errors() {
        let run = RunId(Uuid::nil());
        let writes = [
            StoreWrite::Epoch(7),
            StoreWrite::Pending(PendingFile::Reports { run }),
        ];
        let [epoch, pending] = changes(&EncodedWrites::encode(&writes).unwrap(), |_| Ok(Vec::new()))
            .unwrap()
            .try_into()
            .unwrap();
        let text =
            |key: &[u8], value: &[u8]| read_entry(&mut StoredRecords::default(), key, value).unwrap_err();
        assert_eq!(
            text(&epoch.key, &[2, b'7']),
            "its version is 2, expected 1 at most"
        );
        assert_eq!(text(&epoch.key, &[]), "it is empty");
        assert_eq!(text(b"X", b""), "no table has such a key");
        assert_eq!(
            text(b"P", &pending.value.unwrap()),
            "its value belongs to another key"
        );
    }
}
