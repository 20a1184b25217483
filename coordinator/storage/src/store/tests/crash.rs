//! Kills a committing process at random times, and checks that every acknowledged commit survives.
//!
//! The child process is this same test binary. It is started with the name of one test as an argument, and with the
//! place of the store in an environment variable.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::io::{BufRead, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use roundhouse_core::record::{PendingFile, StoreWrite, StoredRecords};
use roundhouse_tests::postgres::PostgresServer;

use super::conformance::{job, run, session};
use super::shared;
use crate::store::postgres::StoreAddress;
use crate::store::{MemoryStore, RecordStore, SledStore, journal};

const DIR: &str = "ROUNDHOUSE_TEST_COMMIT_IN";
const KILLS: u32 = 20;

/// Returns the writes for commit `n`. They are chosen so that the final state shows which commits were stored, and
/// whether each one is complete.
fn writes(n: u64) -> Vec<StoreWrite> {
    let file = |n| PendingFile::Round {
        run: run(1),
        problem: 1,
        round: u32::try_from(n).unwrap(),
    };
    let number = u32::try_from(n).unwrap();
    let mut writes = vec![
        StoreWrite::Epoch(number),
        StoreWrite::Session(session(1, n)),
        StoreWrite::Pending(file(n)),
        StoreWrite::Written(file(n - 1)),
    ];
    if n.is_multiple_of(16) {
        let jobs = (1..=200).map(job).map(|write| match write {
            StoreWrite::Job(record) => {
                StoreWrite::Job(roundhouse_core::record::JobRecord { at_ms: n, ..record })
            }
            other => other,
        });
        writes.extend(jobs);
    }
    writes
}

#[test]
#[ignore = "`commit_and_kill` runs it as a child process"]
fn child_commits_until_it_is_killed() {
    let dir = std::env::var_os(DIR).expect("the parent passes a directory");
    match StoreAddress::read(Path::new(&dir)).unwrap() {
        Some(address) => commit_forever(shared::lease_at(&address)),
        None => commit_forever(SledStore::open(Path::new(&dir)).unwrap()),
    }
}

fn commit_forever(mut store: impl RecordStore) {
    let mut n = u64::from(store.load().unwrap().epoch);
    let mut out = std::io::stdout();
    loop {
        n += 1;
        assert_eq!(store.commit(&writes(n)).unwrap(), n);
        writeln!(out, "\nacknowledged {n}").unwrap();
        out.flush().unwrap();
    }
}

/// Runs commits in a child process and kills the child shortly after it has acknowledged `acks` commits. Returns the
/// last commit number that the child printed.
fn commit_and_kill(dir: &Path, acks: u64, delay: Duration) -> u64 {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args([
            "--exact",
            "store::tests::crash::child_commits_until_it_is_killed",
            "--nocapture",
            "--ignored",
        ])
        .env(DIR, dir)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut acknowledged = lines.filter_map(|line| line.unwrap().strip_prefix("acknowledged ")?.parse().ok());
    let mut last = 0;
    for _ in 0..acks {
        last = acknowledged.next().expect("the child runs until it is killed");
    }
    std::thread::park_timeout(delay);
    child.kill().unwrap();
    let last = acknowledged.last().unwrap_or(last);
    child.wait().unwrap();
    last
}

#[test]
fn sled_keeps_acknowledged_commits_after_kill() {
    let dir = tempfile::tempdir().unwrap();
    survives_kills(dir.path(), || {
        let stored = SledStore::open(dir.path()).unwrap().load().unwrap();
        let mut lines = Vec::new();
        for path in journal::journal_files(dir.path()).unwrap() {
            lines.extend(journal::lines(&path).unwrap().map(Result::unwrap));
        }
        lines.sort_by_key(|line| line.commit);
        let mut replayed = MemoryStore::new();
        replayed
            .commit(&lines.into_iter().map(|line| line.write).collect::<Vec<_>>())
            .unwrap();
        assert_eq!(replayed.load().unwrap(), stored, "the journal matches the store");
        stored
    });
}

#[test]
fn postgres_keeps_acknowledged_commits_after_kill() {
    let Some(mut server) = PostgresServer::start() else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    shared::join(&server, dir.path(), None).unwrap();
    let mut kills_n = 0;
    survives_kills(dir.path(), || {
        kills_n += 1;
        if kills_n % 10 == 0 {
            server.kill();
            server.restart(&["synchronous_commit=off"]);
        }
        let stored = shared::take_over(&server).load().unwrap();
        server.sql(shared::EXPIRE);
        stored
    });
}

/// Kills a child that commits to the store of `dir` again and again. `load` reads that store.
fn survives_kills(dir: &Path, mut load: impl FnMut() -> StoredRecords) {
    let seed = std::env::var("ROUNDHOUSE_SEED")
        .ok()
        .and_then(|seed| seed.parse().ok());
    let seed: u64 = seed.unwrap_or_else(|| u64::from(std::process::id()) << 20 | 1);
    writeln!(std::io::stderr(), "ROUNDHOUSE_SEED={seed}").unwrap();
    let mut random = seed;
    let mut before = 0;
    for _ in 0..KILLS {
        // Generate the next pseudorandom number with xorshift64.
        random ^= random << 13;
        random ^= random >> 7;
        random ^= random << 17;
        let acknowledged = commit_and_kill(dir, 1 + random % 25, Duration::from_micros(random >> 32 & 4095));
        assert!(
            acknowledged > before,
            "the child resumed where the previous one was killed"
        );

        let stored = load();
        let n = u64::from(stored.epoch);
        assert!(
            n >= acknowledged,
            "commit {acknowledged} was acknowledged, the store ends at {n}"
        );

        // Each commit is stored either completely or not at all.
        let mut model = MemoryStore::new();
        for n in 1..=n {
            model.commit(&writes(n)).unwrap();
        }
        assert_eq!(stored, model.load().unwrap());
        before = n;
    }
}
