//! A cache of decoded test sets, shared by all programs that are judged against them.
//!
//! The cache is limited by size and evicts the least recently used set first. An evicted set's memory is freed once no
//! evaluation uses it any more. If there are concurrent requests for a set, it is loaded only once. If the request that
//! is doing the loading is dropped, another request takes over.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use roundhouse_proto::lru_cache::LruCache;
use roundhouse_proto::{Digest, Failure, TestSet};
use tokio::sync::OnceCell;

/// The maximum total size of the cached test sets.
const TEST_SETS_BYTES_MAX: usize = 256 << 20;
/// The maximum total size of the cached test sets for a worker started by `coordinator run`.
const LOCAL_BYTES_MAX: usize = 64 << 20;

/// The cached test sets.
#[derive(Debug)]
pub(crate) struct TestSets {
    held: Mutex<CacheState>,
    /// The number of test sets loaded.
    pub(crate) loaded: Counter,
    /// The number of cache hits.
    pub(crate) reused: Counter,
}

/// A test set that is being loaded.
type LoadCell = OnceCell<Arc<TestSet>>;

#[derive(Debug)]
struct CacheState {
    sets: LruCache<Digest, Arc<TestSet>>,
    /// The sets that are being loaded. Entries for abandoned loads are removed by the next request.
    loading: HashMap<Digest, Weak<LoadCell>>,
    /// The sets that are still in memory. Without this, each program would have its own copy of a set that is too large
    /// for the cache.
    alive: HashMap<Digest, Weak<TestSet>>,
}

impl TestSets {
    /// Creates an empty cache. The cache is smaller if the blobs are in a local directory, since reloading a set is
    /// then cheap.
    pub(crate) fn new(blobs: Option<&Path>) -> Self {
        let bytes_max = if blobs.is_some() {
            LOCAL_BYTES_MAX
        } else {
            TEST_SETS_BYTES_MAX
        };

        Self {
            held: Mutex::new(CacheState {
                // No separate limit on the number of sets is needed, because even an empty set counts towards the size
                // limit.
                sets: LruCache::bounded(bytes_max, usize::MAX),
                loading: HashMap::new(),
                alive: HashMap::new(),
            }),
            loaded: Counter::default(),
            reused: Counter::default(),
        }
    }

    /// Returns a test set, calling `load` only if the set is neither cached nor being loaded.
    ///
    /// # Errors
    /// Returns any error from `load`.
    ///
    /// # Cancel safety
    /// If the future is dropped, only the progress made by this call's `load` is lost.
    pub(crate) async fn find(
        &self,
        digest: Digest,
        load: impl Future<Output = Result<TestSet, Failure>>,
    ) -> Result<Arc<TestSet>, Failure> {
        let cell = match self.held.lock().reuse(digest) {
            Ok(set) => {
                self.reused.inc();
                return Ok(set);
            }
            Err(cell) => cell,
        };

        let set = cell
            .get_or_try_init(async || {
                let set = load.await?;
                self.loaded.inc();
                Ok::<_, Failure>(Arc::new(set))
            })
            .await
            .map(Arc::clone)?;

        let bytes = bytes_of(&set);
        let mut held = self.held.lock();
        held.sets.insert(digest, Arc::clone(&set), bytes);

        let (cached_count, _) = held.sets.size();
        if held.alive.len() > 2 * cached_count {
            held.alive.retain(|_, set| set.strong_count() > 0);
        }
        held.alive.insert(digest, Arc::downgrade(&set));
        Ok(set)
    }

    /// Returns the number of cached sets and their approximate size in memory.
    pub(crate) fn size(&self) -> (usize, usize) {
        self.held.lock().sets.size()
    }

    /// Returns the digests of up to `count_max` cached sets, most recently used first.
    pub(crate) fn most_recently_used(&self, count_max: usize) -> Vec<Digest> {
        self.held.lock().sets.keys().take(count_max).collect()
    }
}

impl CacheState {
    /// Returns the cached set. If the set is not cached, returns the cell into which it is being loaded.
    fn reuse(&mut self, digest: Digest) -> Result<Arc<TestSet>, Arc<LoadCell>> {
        let cached = self.sets.find(digest);
        if let Some(set) = cached.or_else(|| self.alive.get(&digest)?.upgrade()) {
            return Ok(set);
        }

        self.loading.retain(|_, cell| cell.strong_count() > 0);
        if let Some(cell) = self.loading.get(&digest).and_then(Weak::upgrade) {
            return Err(cell);
        }

        let cell = Arc::new(LoadCell::new());
        self.loading.insert(digest, Arc::downgrade(&cell));
        Err(cell)
    }
}

/// Returns a set's approximate size in memory.
fn bytes_of(set: &TestSet) -> usize {
    // Include the set's key, which is stored in two maps.
    set.memory_bytes() + 4 * size_of::<Digest>()
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::sync::atomic::{AtomicU32, Ordering};

    use bytes::Bytes;
    use roundhouse_proto::Case;
    use roundhouse_proto::{FailureClass, Tier};
    use tokio::sync::Semaphore;

    use super::*;

    fn set(input: &str) -> TestSet {
        TestSet {
            cases: vec![Case {
                tier: Tier::Private,
                input: Bytes::copy_from_slice(input.as_bytes()),
                expected: Bytes::new(),
            }],
        }
    }

    fn failure() -> Failure {
        Failure::new(FailureClass::InfraRetry, "injected failure")
    }

    #[tokio::test]
    async fn concurrent_requests_load_a_set_only_once() {
        let sets = TestSets::new(None);
        let (loads, go_on) = (AtomicU32::new(0), Semaphore::new(0));
        let find = || {
            sets.find(Digest::compute(b"a"), async {
                loads.fetch_add(1, Ordering::Relaxed);
                let _permit = go_on.acquire().await.unwrap();
                Ok(set("1"))
            })
        };
        let (one, two, ()) = tokio::join!(find(), find(), async { go_on.add_permits(9) });
        let three = find().await.unwrap();
        assert_eq!(*three, set("1"));
        assert!(Arc::ptr_eq(&one.unwrap(), &three) && Arc::ptr_eq(&two.unwrap(), &three));
        assert_eq!(loads.into_inner(), 1);
    }

    #[tokio::test]
    async fn failed_or_dropped_load_is_retried() {
        let sets = TestSets::new(None);
        let digest = Digest::compute(b"a");
        let failed = sets.find(digest, async { Err(failure()) }).await;
        assert_eq!(failed, Err(failure()));
        let mut dropped = Box::pin(sets.find(digest, std::future::pending()));
        let waiting = tokio::select! {
            biased;
            _ = &mut dropped => false,
            () = std::future::ready(()) => true,
        };
        assert!(waiting);
        let next = sets.find(digest, async { Ok(set("1")) });
        drop(dropped);
        assert_eq!(*next.await.unwrap(), set("1"));
        // The next request removes the abandoned entries.
        sets.find(Digest::compute(b"b"), async { Ok(set("2")) })
            .await
            .unwrap();
        let held = sets.held.lock();
        assert_eq!((held.loading.len(), held.sets.size().0), (1, 2));
        drop(held);
        assert_eq!(sets.most_recently_used(9), [Digest::compute(b"b"), digest]);
        assert_eq!(sets.most_recently_used(1), [Digest::compute(b"b")]);
    }

    #[tokio::test]
    async fn set_beyond_the_cache_is_shared_while_in_use() {
        let sets = TestSets::new(None);
        sets.held.lock().sets = LruCache::bounded(1, 1);
        let find = || sets.find(Digest::compute(b"a"), async { Ok(set("1")) });
        drop((find().await, find().await));
        assert_eq!(sets.loaded.get(), 1);
        find().await.unwrap();
        assert_eq!(sets.loaded.get(), 2);
    }

    #[test]
    fn size_of_a_set_includes_its_inputs() {
        assert_eq!(bytes_of(&set("12345")), bytes_of(&set("")) + 5);
    }
}
