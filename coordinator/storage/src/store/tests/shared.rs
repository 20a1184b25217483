//! Tests of what only a store in PostgreSQL does: the lease, fencing, and the cache of blobs.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::io::Write as _;
use std::path::Path;
use std::process::Stdio;

use roundhouse_core::record::{PendingFile, StoreWrite, StoredRecords};
use roundhouse_proto::Digest;
use roundhouse_tests::postgres::PostgresServer;
use roundhouse_tests::proxy::{Network, Proxy};
use roundhouse_tests::wait_until;

use super::conformance::{job, run};
use crate::blobs::{BlobError, BlobStore};
use crate::registry::{RegistryEntry, RunRegistry};
use crate::store::postgres::{LeaseAttempt, SharedDataDir, StoreAddress, StoreLease};
use crate::store::{PostgresStore, RecordStore, SledStore, StoreError};

/// Ends the lease, as if its holder had been silent for long enough.
pub(super) const EXPIRE: &str = "UPDATE roundhouse_lease SET until = '-infinity'";

/// A store with its lease.
pub(super) struct LeasedStore {
    store: PostgresStore,
    _lease: StoreLease,
}

impl RecordStore for LeasedStore {
    fn load(&mut self) -> Result<StoredRecords, StoreError> {
        self.store.load()
    }

    fn commit(&mut self, writes: &[StoreWrite]) -> Result<u64, StoreError> {
        self.store.commit(writes)
    }
}

pub(super) fn address_of(server: &PostgresServer) -> StoreAddress {
    StoreAddress {
        url: server.url(),
        password_file: Some(server.password_file()),
    }
}

/// Waits for the lease of the store at `address`.
pub(super) fn lease_at(address: &StoreAddress) -> LeasedStore {
    lease_after(address, || {})
}

/// Takes the lease at once, even from a holder that is alive.
pub(super) fn take_over(server: &PostgresServer) -> LeasedStore {
    lease_after(&address_of(server), || drop(server.sql(EXPIRE)))
}

fn lease_after(address: &StoreAddress, refused: impl Fn()) -> LeasedStore {
    let (store, mut lease) = (PostgresStore::at(address).unwrap(), None);
    store.prepare().unwrap();
    wait_until("the lease is taken", || {
        match store.try_lease("a test") {
            Ok(LeaseAttempt::Taken(taken)) => lease = Some(taken),
            Ok(LeaseAttempt::HeldBy(_)) => refused(),
            Err(error) => assert!(error.is_transient(), "{error}"),
        }
        lease.is_some()
    });
    LeasedStore {
        store,
        _lease: lease.unwrap(),
    }
}

fn reason_of_loss(store: &PostgresStore) -> String {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    runtime.unwrap().block_on(store.lease_lost())
}

#[test]
fn takeover_fences_commits_and_the_registry() {
    let Some(server) = PostgresServer::start() else {
        return;
    };
    let (mut old, dir) = (take_over(&server), tempfile::tempdir().unwrap());
    old.commit(&[job(1)]).unwrap();
    let standby = PostgresStore::at(&address_of(&server)).unwrap();
    assert!(matches!(standby.try_lease("b"), Ok(LeaseAttempt::HeldBy(name)) if name == "a test"));
    let registry = RunRegistry::open(dir.path())
        .unwrap()
        .shared_through(Some(old.store.clone()));
    let entry = |n| RegistryEntry {
        run: run(n),
        spec: Digest::compute(b""),
        dir: "/d".into(),
        name: String::new(),
        deleting: None,
        owner: None,
    };
    for n in [1, 2] {
        registry.add(entry(n)).unwrap();
    }
    registry.remove(run(1)).unwrap();

    let mut new = take_over(&server);
    assert!(matches!(old.commit(&[job(2)]), Err(StoreError::Fenced)));
    assert!(registry.add(entry(3)).is_err() && registry.remove(run(2)).is_err());
    assert_eq!(reason_of_loss(&old.store), "another coordinator has taken over");
    // The old holder's release must not end the new lease.
    drop(old);
    assert!(matches!(standby.try_lease("b"), Ok(LeaseAttempt::HeldBy(_))));
    assert_eq!(new.load().unwrap().jobs.len(), 1);
    let cache = dir.path().join("cache");
    new.store.fill_cache(&cache).unwrap();
    assert_eq!(RunRegistry::open(&cache).unwrap().entries(), [entry(2).into()]);
}

#[test]
fn open_transaction_cannot_block_a_takeover() {
    let Some(server) = PostgresServer::start() else {
        return;
    };
    drop(take_over(&server));
    let mut frozen = server
        .psql()
        .stdin(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let sql = b"BEGIN; UPDATE roundhouse_store SET last_commit = 7;\n";
    frozen.stdin.as_ref().unwrap().write_all(sql).unwrap();
    let open = "SELECT count(*) FROM pg_stat_activity WHERE state = 'idle in transaction' AND backend_xid IS NOT NULL";
    wait_until("the transaction is open", || server.sql(open) == "1");
    assert_eq!(lease_at(&address_of(&server)).commit(&[job(1)]).unwrap(), 1);
    frozen.wait().unwrap();
}

#[test]
fn commit_that_arrives_late_is_counted_once() {
    let Some(server) = PostgresServer::start() else {
        return;
    };
    let proxy = Proxy::in_front_of(server.address);
    let url = PostgresServer::url_at(proxy.address());
    let mut store = lease_at(&StoreAddress {
        url,
        ..address_of(&server)
    });
    store.commit(&[StoreWrite::Epoch(1)]).unwrap();
    proxy.set(Network::Silent);
    assert!(store.commit(&[StoreWrite::Epoch(2)]).unwrap_err().is_transient());
    assert_eq!(
        reason_of_loss(&store.store),
        "it could not renew its lease in time"
    );
    proxy.set(Network::Open);
    wait_until("the commit arrives", || {
        server.sql("SELECT last_commit FROM roundhouse_store") == "2"
    });
    assert_eq!(store.commit(&[StoreWrite::Epoch(2)]).unwrap(), 3);
    assert_eq!(store.load().unwrap().epoch, 2);
}

#[test]
fn dead_connections_fail_no_read_or_write() {
    let Some(server) = PostgresServer::start() else {
        return;
    };
    let leased = take_over(&server);
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let cache = |n: usize| BlobStore::open_cache(dirs[n].path(), leased.store.clone()).unwrap();
    let end_sessions = || {
        server.sql("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE application_name = 'roundhouse'")
    };
    end_sessions();
    let digest = cache(0).put(b"a program").unwrap();
    end_sessions();
    assert_eq!(&*cache(1).read(&digest).unwrap(), b"a program");
    end_sessions();
    leased.store.write_file("runs/a.json", Some(b"{}")).unwrap();
}

#[test]
fn store_that_went_back_accepts_no_commit() {
    let Some(server) = PostgresServer::start() else {
        return;
    };
    let mut store = take_over(&server);
    for n in [1, 2] {
        store.commit(&[job(n)]).unwrap();
    }
    // This is what a failover to an asynchronous replica can do.
    server.sql("UPDATE roundhouse_store SET last_commit = 1");
    assert!(matches!(store.commit(&[job(3)]), Err(StoreError::Fenced)));
    assert!(reason_of_loss(&store.store).contains("went back to commit 1 after commit 2"));
    assert_eq!(store.load().unwrap().jobs.len(), 2);
}

/// Joins the store as the coordinator of `dir`.
pub(super) fn join(
    server: &PostgresServer,
    dir: &Path,
    fleet: Option<&str>,
) -> Result<PostgresStore, StoreError> {
    let (address, dir) = (address_of(server), SharedDataDir::lock(dir)?);
    let store = PostgresStore::at(&address)?;
    dir.join(&store, &address, fleet).map(|()| store)
}

/// Starts the coordinator of `dir`, and returns the number of runs that it marks. Returns `None` for a standby.
fn start(server: &PostgresServer, dir: &Path) -> Option<(LeasedStore, Option<usize>)> {
    let mut store = join(server, dir, None).unwrap();
    let LeaseAttempt::Taken(_lease) = store.try_lease("a test").unwrap() else {
        return None;
    };
    let (_, marked) = store.begin_term().unwrap();
    Some((LeasedStore { store, _lease }, marked))
}

fn run_record(n: u128, cancelled: Option<&str>) -> StoreWrite {
    let record = serde_json::json!({
        "run": run(n), "spec": Digest::compute(b""), "cancelled": cancelled,
        "generation_slots": 0, "evaluation_slots": 0, "cores": 0, "priority": 0,
    });
    StoreWrite::Run(serde_json::from_value(record).unwrap())
}

#[test]
fn lost_commits_mark_the_runs_that_were_open() {
    let Some(server) = PostgresServer::start() else {
        return;
    };
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [first, second] = dirs.each_ref().map(tempfile::TempDir::path);
    let stop = |store: LeasedStore| (drop(store), server.sql(EXPIRE));
    let lose_a_commit = |mut store: LeasedStore| {
        store.commit(&[job(1)]).unwrap();
        server.sql("UPDATE roundhouse_store SET last_commit = last_commit - 1");
        stop(store);
    };
    let restored = |store: &mut LeasedStore| {
        Vec::from_iter(store.load().unwrap().runs.iter().map(|record| record.is_restored))
    };
    // Ordinary takeovers in both directions mark nothing.
    for dir in [first, second, first] {
        let (mut store, marked) = start(&server, dir).unwrap();
        assert_eq!(marked, None);
        store
            .commit(&[run_record(1, Some("ended")), run_record(2, None)])
            .unwrap();
        stop(store);
    }

    // The standby is the first to reach the new server. It ends run 2, begins run 3, and passes the lost commit's number.
    lose_a_commit(start(&server, first).unwrap().0);
    let (mut unaware, marked) = start(&server, second).unwrap();
    assert_eq!(marked, None);
    for write in [run_record(2, Some("ended")), run_record(3, None)] {
        unaware.commit(&[write]).unwrap();
    }
    let (mut store, marked) = start(&server, first).unwrap();
    assert_eq!(
        (marked, restored(&mut store)),
        (Some(1), vec![false, true, false])
    );
    assert_eq!(
        store.load().unwrap().pending,
        [PendingFile::Reports { run: run(2) }]
    );
    assert!(matches!(unaware.commit(&[job(1)]), Err(StoreError::Fenced)));
    assert!(start(&server, second).is_none());

    // The same coordinator finds the loss, and only once.
    lose_a_commit(store);
    let (mut store, marked) = start(&server, first).unwrap();
    assert_eq!((marked, restored(&mut store)), (Some(1), vec![false, true, true]));
    assert!(store.load().unwrap().epoch > 1_000_000);
    stop(store);
    assert_eq!(start(&server, first).unwrap().1, None);
}

#[test]
fn two_witnesses_of_a_loss_cause_one_takeover() {
    let Some(server) = PostgresServer::start() else {
        return;
    };
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [first, second] = dirs.each_ref().map(tempfile::TempDir::path);
    let (mut old, _) = start(&server, first).unwrap();
    for n in [1, 2, 3] {
        old.commit(&[job(n)]).unwrap();
    }
    assert!(start(&server, second).is_none());
    server.sql("UPDATE roundhouse_store SET last_commit = 1");

    let mut loading = join(&server, first, None).unwrap();
    let lease = loading.try_lease("a test").unwrap();
    assert!(matches!(lease, LeaseAttempt::Taken(_)));
    assert!(start(&server, second).is_none());
    assert_eq!(loading.begin_term().unwrap().1, Some(0));
    assert!(start(&server, second).is_none());
}

#[test]
fn commits_wait_for_the_replica() {
    let Some(server) = PostgresServer::start() else {
        return;
    };
    drop(take_over(&server));
    server.sql("ALTER TABLE roundhouse_blobs ADD level text DEFAULT current_setting('synchronous_commit')");
    for (default, used) in [("off", "on"), ("local", "on"), ("remote_apply", "remote_apply")] {
        server.sql(&format!(
            "ALTER ROLE roundhouse SET synchronous_commit = {default}; DELETE FROM roundhouse_blobs"
        ));
        let (store, dir) = (
            PostgresStore::at(&address_of(&server)).unwrap(),
            tempfile::tempdir().unwrap(),
        );
        BlobStore::open_cache(dir.path(), store)
            .unwrap()
            .put(b"a program")
            .unwrap();
        assert_eq!(server.sql("SELECT level FROM roundhouse_blobs"), used);
    }
}

#[test]
fn another_fleet_is_refused() {
    let Some(server) = PostgresServer::start() else {
        return;
    };
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [own, other] = dirs.each_ref().map(tempfile::TempDir::path);
    let refusal = |dir, fleet| {
        let error = join(&server, dir, fleet).unwrap_err();
        assert!(!error.is_transient());
        error.to_string().split_once("belongs to ").unwrap().1.to_owned()
    };
    start(&server, own).unwrap().0.commit(&[job(1)]).unwrap();
    assert_eq!(refusal(other, Some("b")), "a cluster without a name");
    join(&server, own, Some("a")).unwrap();
    for (dir, fleet) in [(other, Some("b")), (other, None), (own, Some("b"))] {
        assert_eq!(refusal(dir, fleet), "the cluster `a`");
    }
    join(&server, own, None).unwrap();
    join(&server, other, Some("a")).unwrap();
}

#[test]
fn newer_store_is_refused() {
    let Some(server) = PostgresServer::start() else {
        return;
    };
    let mut store = take_over(&server);
    store.commit(&[StoreWrite::Epoch(1)]).unwrap();
    store.load().unwrap();
    store.commit(&[StoreWrite::Schema(8)]).unwrap();
    for error in [store.load().unwrap_err(), store.store.prepare().unwrap_err()] {
        assert!(
            !error.is_transient() && error.to_string().contains("a newer release"),
            "{error}"
        );
    }
}

#[test]
fn first_commit_sets_the_version_and_a_copy_keeps_an_older_one() {
    let Some(server) = PostgresServer::start() else {
        return;
    };
    let version_of_copy = |store: &LeasedStore| {
        let dir = tempfile::tempdir().unwrap();
        store.store.export(dir.path()).unwrap();
        let copy = SledStore::open(dir.path()).unwrap();
        let mut entries = copy.entries().map(Result::unwrap);
        entries.find(|(key, _)| key == b"Mschema").unwrap().1
    };
    let mut store = take_over(&server);

    store.commit(&[StoreWrite::Epoch(1)]).unwrap();
    assert_eq!(version_of_copy(&store), [0, 0, 0, 7]);

    store.commit(&[StoreWrite::Schema(5)]).unwrap();
    assert_eq!(version_of_copy(&store), [0, 0, 0, 5]);
}

#[test]
fn blobs_reach_another_cache() {
    let Some(server) = PostgresServer::start() else {
        return;
    };
    let store = take_over(&server);
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [one, other, third] = dirs
        .each_ref()
        .map(|dir| BlobStore::open_cache(dir.path(), store.store.clone()).unwrap());
    let large = Vec::from_iter((0..5_u32 << 18).flat_map(u32::to_le_bytes));
    let mut writer = one.begin(Digest::compute(&large), large.len() as u64).unwrap();
    writer.write(&large).unwrap();
    let digest = writer.finish().unwrap();
    let small = Vec::from_iter((0..1_200).map(|n| "x".repeat(n)));
    let digests = one.put_all(small.iter().chain(&small)).unwrap();
    assert_eq!(other.len(&digest).unwrap(), large.len() as u64);
    assert_eq!(other.read(&digest).unwrap(), large);
    for n in [0, 1, 1_199] {
        assert_eq!(other.read(&digests[n]).unwrap(), small[n]);
    }
    assert!(matches!(
        other.read(&Digest::compute(b"y")),
        Err(BlobError::Missing { .. })
    ));

    // A damaged copy is downloaded again, and a damaged original is replaced by the next upload.
    std::fs::write(digest.path_in(other.dir()), "damaged").unwrap();
    assert_eq!(other.read(&digest).unwrap(), large);
    server.sql("UPDATE roundhouse_blobs SET content = overlay(content PLACING 'x' FROM 1) WHERE piece = 3");
    assert!(matches!(third.read(&digest), Err(BlobError::Damaged { .. })));
    third.put(&large).unwrap();
    std::fs::remove_file(digest.path_in(other.dir())).unwrap();
    assert_eq!(other.read(&digest).unwrap(), large);

    // An outage must not look like a lost blob.
    drop(server);
    let error = std::io::Error::from(third.read(&digests[5]).unwrap_err());
    assert_eq!(error.kind(), std::io::ErrorKind::Other);
}
