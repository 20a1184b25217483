//! The store in PostgreSQL, which an active coordinator shares with its standbys.
//!
//! It holds the records, the blobs, and the few small files that a successor needs. A coordinator's data directory is
//! then only a cache. The holder of the [`StoreLease`] is the active coordinator. Safety does not depend on clocks:
//! every commit checks, in the statement that writes it, that no other process has taken the lease.
//!
//! Every change is a single statement, so no transaction stays open while the server waits for a coordinator.

mod address;
mod blobs;
mod causes;
mod compaction;
mod connection;
mod data_dir;
mod files;
mod fleet_name;
mod history;
mod lease;
mod transfer;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use roundhouse_core::record::{StoreWrite, StoredRecords};
use tokio::sync::watch;
use tokio_postgres::Row;
use tokio_postgres::types::ToSql;
use uuid::Uuid;

pub use self::address::StoreAddress;
use self::connection::{PostgresServer, SqlConnection, pages};
pub use self::data_dir::SharedDataDir;
pub use self::files::{AUTHORITY_FILE, CREDENTIALS_FILE};
use self::history::CommitWitness;
use self::lease::LeaseState;
pub use self::lease::{LeaseAttempt, StoreLease};
use super::layout::{self, SCHEMA, SCHEMA_KEY};
use super::texts::EncodedWrites;
use super::{RecordReader, RecordStore, StoreError, decode};

/// The version of the tables. The records in them have the same version as in any other store.
const TABLES_VERSION: i32 = 1;
/// The time limit of an ordinary statement. It is shorter than the lease.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(8);
/// The time limit of a commit with more than [`LARGE_COMMIT`] changes. A successor cancels such a commit.
const LARGE_COMMIT_TIMEOUT: Duration = Duration::from_secs(600);
const LARGE_COMMIT: usize = 10_000;
/// The pause before a failed statement is repeated.
const REPEAT_PAUSE: Duration = Duration::from_millis(100);
/// The number of rows that one statement reads.
const PAGE_ROWS: i64 = 5_000;
/// The number of connections for blobs and files. Each is opened when it is first needed.
const POOL_CONNECTIONS: usize = 8;

/// Creates the tables. The lock makes coordinators that start at the same time take turns.
const CREATE_TABLES: &str = "
    SELECT pg_advisory_xact_lock(7717);
    CREATE TABLE IF NOT EXISTS roundhouse_store (version integer NOT NULL, holder bytea UNIQUE, last_commit bigint NOT NULL);
    CREATE TABLE IF NOT EXISTS roundhouse_lease (holder bytea, name text NOT NULL, until timestamptz NOT NULL);
    CREATE TABLE IF NOT EXISTS roundhouse_records (key bytea PRIMARY KEY, value bytea NOT NULL) WITH (fillfactor = 70);
    CREATE TABLE IF NOT EXISTS roundhouse_files (name text PRIMARY KEY, content bytea NOT NULL);
    CREATE TABLE IF NOT EXISTS roundhouse_blobs (
        digest bytea, piece integer, length bigint NOT NULL, content bytea NOT NULL, PRIMARY KEY (digest, piece));
    INSERT INTO roundhouse_store SELECT 1, NULL, 0 WHERE NOT EXISTS (SELECT FROM roundhouse_store);
    INSERT INTO roundhouse_lease SELECT NULL, '', '-infinity' WHERE NOT EXISTS (SELECT FROM roundhouse_lease)";

/// Applies commit `$2` if `$1` still holds the lease. It also checks the previous number, so that an attempt that timed
/// out and reaches the server late cannot overwrite later commits.
const COMMIT: &str = "
    WITH fence AS (
        UPDATE roundhouse_store SET last_commit = $2 WHERE holder = $1 AND last_commit = $2::bigint - 1 RETURNING 1),
    stored AS (
        INSERT INTO roundhouse_records SELECT * FROM unnest($3::bytea[], $4::bytea[]) WHERE EXISTS (SELECT FROM fence)
        ON CONFLICT (key) DO UPDATE SET value = excluded.value),
    removed AS (DELETE FROM roundhouse_records WHERE key = ANY($5) AND EXISTS (SELECT FROM fence))
    SELECT FROM fence";

/// A store in PostgreSQL. Clones share the connections and the lease. Every call blocks, and a call from an
/// asynchronous task needs a multi-threaded runtime.
#[derive(Clone)]
pub struct PostgresStore(Arc<StoreHandle>);

struct StoreHandle {
    server: Arc<PostgresServer>,
    /// The random id under which this process holds the lease.
    holder: Uuid,
    lease: watch::Sender<LeaseState>,
    lease_connection: Mutex<SqlConnection>,
    commits: Mutex<CommitConnection>,
    pool: [Mutex<SqlConnection>; POOL_CONNECTIONS],
    /// Only a coordinator has a witness.
    witness: Mutex<Option<CommitWitness>>,
}

/// The connection for records, and the number of the last commit.
struct CommitConnection {
    connection: SqlConnection,
    last_commit: i64,
    /// Whether a commit of this process has recorded this release's version.
    has_stored_version: bool,
}

/// Shows the server's address, which never has a password.
impl fmt::Display for PostgresStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.server.shown)
    }
}

impl fmt::Debug for PostgresStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PostgresStore({self})")
    }
}

impl PostgresStore {
    /// Prepares to use the store at `address`, without connecting yet.
    ///
    /// # Errors
    /// Fails if the address is invalid or a file that it names cannot be read.
    pub fn at(address: &StoreAddress) -> Result<Self, StoreError> {
        let server = Arc::new(address.server()?);
        let connection = |timeout| SqlConnection::new(Arc::clone(&server), timeout);
        let commits = CommitConnection {
            connection: connection(STATEMENT_TIMEOUT),
            last_commit: 0,
            has_stored_version: false,
        };

        Ok(Self(Arc::new(StoreHandle {
            holder: Uuid::new_v4(),
            lease: watch::Sender::new(LeaseState::NotHeld),
            lease_connection: Mutex::new(connection(lease::STATEMENT_TIMEOUT)),
            commits: Mutex::new(commits),
            pool: std::array::from_fn(|_| Mutex::new(connection(STATEMENT_TIMEOUT))),
            witness: Mutex::default(),
            server,
        })))
    }

    /// Connects, and creates the tables if they are missing.
    ///
    /// # Errors
    /// Fails if the server is unreachable or refuses, or if a newer release has written the store.
    pub fn prepare(&self) -> Result<(), StoreError> {
        let mut connection = self.pooled();

        // A pooler in transaction mode would drop the session's settings in silence. It usually gives the session that
        // one connection has just used to the next one.
        let pooled_session = backend_pid(&mut connection)?;
        let lease_session = backend_pid(&mut self.0.lease_connection.lock())?;
        if pooled_session == lease_session {
            return Err(self.0.server.refusal(causes::SHARED_SESSION));
        }

        let sql = "SELECT WHERE to_regclass('roundhouse_lease') IS NOT NULL";
        let lacks_tables = connection.query(sql, &[])?.is_empty();
        if lacks_tables {
            connection.script(CREATE_TABLES)?;
        }

        self.check_versions(&mut connection)
    }

    fn check_versions(&self, connection: &mut SqlConnection) -> Result<(), StoreError> {
        let sql =
            "SELECT version, (SELECT value FROM roundhouse_records WHERE key = $1) FROM roundhouse_store";
        let row = connection.query_one(sql, &[&SCHEMA_KEY])?;

        let tables_version: i32 = row.get(0);
        // Big-endian bytes compare like the numbers that they encode.
        let is_newer_schema = |schema: &[u8]| schema > SCHEMA.to_be_bytes().as_slice();
        if tables_version > TABLES_VERSION || row.get::<_, Option<&[u8]>>(1).is_some_and(is_newer_schema) {
            let detail = "a newer release has written this store; use that release";
            return Err(self.0.server.refusal(detail));
        }

        Ok(())
    }

    /// Whether the store has any commit.
    fn is_used(&self) -> Result<bool, StoreError> {
        let sql = "SELECT last_commit > 0 FROM roundhouse_store";
        Ok(self.pooled().query_one(sql, &[])?.get(0))
    }

    /// Returns an idle connection of the pool, or waits for a random one.
    fn pooled(&self) -> MutexGuard<'_, SqlConnection> {
        let pool = &self.0.pool;
        if let Some(idle) = pool.iter().find_map(Mutex::try_lock) {
            return idle;
        }

        let random_byte = Uuid::new_v4().as_bytes()[0];
        pool[usize::from(random_byte) % POOL_CONNECTIONS].lock()
    }

    /// Runs a statement that is safe to repeat. The holder of the lease repeats it during a short outage, so that a lost
    /// reply or a dead connection does not fail a request. A longer outage ends the lease.
    fn patiently(&self, sql: &'static str, values: &[&(dyn ToSql + Sync)]) -> Result<Vec<Row>, StoreError> {
        let give_up_at = Instant::now() + lease::LEASE;
        loop {
            let rows = self.pooled().query(sql, values);
            let may_repeat = self.holds_lease() && Instant::now() < give_up_at;
            match rows {
                Err(error) if error.is_transient() && may_repeat => std::thread::park_timeout(REPEAT_PAUSE),
                rows => return rows,
            }
        }
    }

    /// Returns a reader of the records.
    pub fn reader(&self) -> RecordReader {
        let sql =
            "SELECT key, value FROM roundhouse_records WHERE key > $1 AND key < $2 ORDER BY key LIMIT $3";
        let store = self.clone();

        RecordReader(Arc::new(move |keys| {
            let rows = pages(keys.start, |after| {
                store.patiently(sql, &[&after, &keys.end, &PAGE_ROWS])
            });
            let entries = rows.map(|row| Ok(record_entry(&row?)));
            decode::read(entries, |detail| store.damaged(&detail))
        }))
    }

    fn holder(&self) -> &[u8] {
        self.0.holder.as_bytes()
    }

    /// Returns the number of the store's last commit, after a commit that followed `acknowledged` was refused.
    fn last_commit(&self, connection: &mut SqlConnection, acknowledged: i64) -> Result<i64, StoreError> {
        let rows = connection.query(
            "SELECT last_commit FROM roundhouse_store WHERE holder = $1",
            &[&self.holder()],
        )?;
        let Some(row) = rows.first() else {
            return Err(self.fenced());
        };

        let last_commit: i64 = row.get(0);
        if last_commit < acknowledged {
            let went_back = StoreError::WentBack {
                acknowledged: acknowledged.cast_unsigned(),
                found: last_commit.cast_unsigned(),
            };
            self.lose(&went_back.to_string());
            return Err(StoreError::Fenced);
        }

        Ok(last_commit)
    }

    fn damaged(&self, detail: &str) -> StoreError {
        self.0.server.refusal(&format!("the store is damaged: {detail}"))
    }
}

impl RecordStore for PostgresStore {
    fn load(&mut self) -> Result<StoredRecords, StoreError> {
        let connection = &mut self.0.commits.lock().connection;
        self.check_versions(connection)?;
        decode::read(entries(connection), |detail| self.damaged(&detail))
    }

    fn commit(&mut self, writes: &[StoreWrite]) -> Result<u64, StoreError> {
        let has_stored_version = self.0.commits.lock().has_stored_version;
        let writes = &layout::with_version(writes, has_stored_version);

        let changes = layout::changes(&EncodedWrites::encode(writes)?, |prefix| {
            keys(&mut self.pooled(), prefix)
        })?;

        // A statement may change a row only once, so keep the last change to each key.
        let last_changes: BTreeMap<&[u8], Option<&[u8]>> = changes
            .iter()
            .map(|change| (change.key.as_slice(), change.value.as_deref()))
            .collect();

        let mut keys = Vec::new();
        let mut values = Vec::new();
        let mut removed_keys = Vec::new();
        for (&key, &value) in &last_changes {
            match value {
                Some(value) => {
                    keys.push(key);
                    values.push(value);
                }
                None => removed_keys.push(key),
            }
        }

        let mut commits = self.0.commits.lock();
        let CommitConnection {
            connection,
            last_commit,
            has_stored_version,
        } = &mut *commits;

        // A large commit gets a connection of its own, which has a longer timeout.
        let connection = if last_changes.len() > LARGE_COMMIT {
            &mut SqlConnection::new(Arc::clone(&self.0.server), LARGE_COMMIT_TIMEOUT)
        } else {
            connection
        };

        // The second attempt is needed if an earlier commit was stored although its reply was lost.
        for _ in 0..2 {
            let commit = *last_commit + 1;
            let fence =
                connection.query(COMMIT, &[&self.holder(), &commit, &keys, &values, &removed_keys])?;
            if !fence.is_empty() {
                *last_commit = commit;
                *has_stored_version = true;
                self.note_commit(commit);
                return Ok(commit.cast_unsigned());
            }

            *last_commit = self.last_commit(connection, *last_commit)?;
        }

        Err(StoreError::Closed)
    }
}

/// Returns the id of the server process that runs a connection's session.
fn backend_pid(connection: &mut SqlConnection) -> Result<i32, StoreError> {
    let row = connection.query_one("SELECT pg_backend_pid()", &[])?;
    Ok(row.get(0))
}

/// A key and its value.
type RecordEntry = (Vec<u8>, Vec<u8>);

fn record_entry(row: &Row) -> RecordEntry {
    (row.get(0), row.get(1))
}

/// Reads all records in key order.
fn entries(connection: &mut SqlConnection) -> impl Iterator<Item = Result<RecordEntry, StoreError>> {
    let sql = "SELECT key, value FROM roundhouse_records WHERE key > $1 ORDER BY key LIMIT $2";
    connection
        .pages(sql, Vec::new())
        .map(|row| Ok(record_entry(&row?)))
}

/// Returns the keys that start with `prefix` and are longer than it, and `prefix` itself, which may be a key too.
fn keys(connection: &mut SqlConnection, prefix: &[u8]) -> Result<Vec<Vec<u8>>, StoreError> {
    let sql = "SELECT key FROM roundhouse_records WHERE key > $1 ORDER BY key LIMIT $2";

    let mut keys = Vec::new();
    for row in connection.pages(sql, prefix.to_vec()) {
        let key: Vec<u8> = row?.get(0);
        if !key.starts_with(prefix) {
            break;
        }
        keys.push(key);
    }

    keys.push(prefix.to_vec());
    Ok(keys)
}
