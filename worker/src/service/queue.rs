//! Limits the requests that the service holds, their bytes, and their wait for a sandbox. Programs get their turns in
//! the order in which they ask.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use super::refusal::Refusal;

/// Bytes of all requests and unsent replies beyond which requests are refused.
const HELD_BYTES_MAX: usize = 1 << 30;
/// Further bytes for the replies to batches that have begun.
const REPLY_BYTES_MAX: usize = 1 << 30;

/// Most requests whose rows are unpacked at once. Each may take several times the memory of its tests.
const READERS_MAX: usize = 8;

/// The limits that the operator sets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueueLimits {
    /// Requests that wait or run.
    pub(crate) requests: usize,
    /// Bytes of one request, up to [`Self::BODY_BYTES_MAX`].
    pub(crate) body_bytes: usize,
    /// The wait of a request for its first turn.
    pub(crate) wait: Duration,
}

impl QueueLimits {
    /// The longest request that fits in the queue.
    pub(crate) const BODY_BYTES_MAX: usize = HELD_BYTES_MAX;
}

/// Counts what the service holds.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) limits: QueueLimits,
    requests: AtomicUsize,
    bytes: AtomicUsize,
    turns: Semaphore,
    turns_max: usize,
    readers: Arc<Semaphore>,
}

/// The right to have one program in the pool.
pub(super) type Turn<'q> = SemaphorePermit<'q>;

/// The place of one request; dropping it frees the place and its bytes.
#[derive(Debug)]
pub(super) struct Place {
    queue: Arc<Queue>,
    bytes: usize,
}

/// A reply whose bytes count until it is dropped.
struct Unsent {
    queue: Arc<Queue>,
    json: String,
}

impl Queue {
    pub(super) fn new(limits: QueueLimits, turns: usize) -> Arc<Self> {
        Arc::new(Self {
            limits,
            requests: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
            turns: Semaphore::new(turns),
            turns_max: turns,
            readers: Arc::new(Semaphore::new(turns.min(READERS_MAX))),
        })
    }

    /// Takes a place, without waiting for one.
    pub(super) fn enter(self: &Arc<Self>) -> Result<Place, Refusal> {
        let before = self.requests.fetch_add(1, Relaxed);
        let place = Place {
            queue: Arc::clone(self),
            bytes: 0,
        };
        (before < self.limits.requests)
            .then_some(place)
            .ok_or(Refusal::Full)
    }

    /// Waits for the right to unpack the rows of a request.
    pub(super) async fn reader(&self) -> Result<OwnedSemaphorePermit, Refusal> {
        let reader = tokio::time::timeout(self.limits.wait, Arc::clone(&self.readers).acquire_owned()).await;
        Ok(reader
            .map_err(|_| Refusal::Waited)?
            .expect("the semaphore is never closed"))
    }

    /// Waits for the first turn of a request.
    pub(super) async fn first_turn(&self) -> Result<Turn<'_>, Refusal> {
        let turn = tokio::time::timeout(self.limits.wait, self.turn()).await;
        let turn = turn.map_err(|_| Refusal::Waited)?;
        // Replies that their clients do not read may have filled the memory meanwhile.
        self.has_room_for_reply(0).then_some(turn).ok_or(Refusal::Full)
    }

    /// Waits for a turn. The limits of the programs ahead bound the wait.
    pub(super) async fn turn(&self) -> Turn<'_> {
        self.turns.acquire().await.expect("the semaphore is never closed")
    }

    pub(super) fn has_room_for_reply(&self, bytes: usize) -> bool {
        self.bytes.load(Relaxed) + bytes <= HELD_BYTES_MAX + REPLY_BYTES_MAX
    }

    /// Requests that wait or run.
    pub(super) fn requests(&self) -> usize {
        self.requests.load(Relaxed)
    }

    /// Programs that have a turn.
    pub(super) fn programs(&self) -> usize {
        self.turns_max - self.turns.available_permits()
    }
}

impl Place {
    /// Counts the next bytes of the request, and checks the limits.
    pub(super) fn receive(&mut self, bytes: usize) -> Result<(), Refusal> {
        self.count(bytes);
        if self.bytes > self.queue.limits.body_bytes {
            return Err(Refusal::TooLong(self.queue.limits.body_bytes));
        }
        self.check_room()
    }

    /// Counts the bytes of the unpacked request instead of its body.
    pub(super) fn unpacked(&mut self, bytes: usize) -> Result<(), Refusal> {
        self.queue
            .bytes
            .fetch_sub(std::mem::take(&mut self.bytes), Relaxed);
        self.count(bytes);
        self.check_room()
    }

    fn check_room(&self) -> Result<(), Refusal> {
        match self.queue.bytes.load(Relaxed) > HELD_BYTES_MAX {
            true => Err(Refusal::Full),
            false => Ok(()),
        }
    }

    /// Counts bytes that are held for the request.
    pub(super) fn count(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.queue.bytes.fetch_add(bytes, Relaxed);
    }

    /// Frees the place, and counts the reply until the connection has sent it.
    pub(super) fn until_sent(self, json: String) -> Bytes {
        let queue = Arc::clone(&self.queue);
        queue.bytes.fetch_add(json.len(), Relaxed);
        Bytes::from_owner(Unsent { queue, json })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.queue.bytes.fetch_sub(self.bytes, Relaxed);
        self.queue.requests.fetch_sub(1, Relaxed);
    }
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        self.json.as_bytes()
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.queue.bytes.fetch_sub(self.json.len(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_of_requests_and_of_unsent_replies_count_until_they_are_dropped() -> Result<(), Refusal> {
        let limits = QueueLimits {
            requests: 2,
            body_bytes: HELD_BYTES_MAX,
            wait: Duration::ZERO,
        };
        let queue = Queue::new(limits, 1);
        let mut first = queue.enter()?;
        first.receive(HELD_BYTES_MAX)?;
        assert_eq!(queue.enter()?.receive(1), Err(Refusal::Full));
        assert!(queue.has_room_for_reply(REPLY_BYTES_MAX) && !queue.has_room_for_reply(REPLY_BYTES_MAX + 1));
        let reply = first.until_sent("{}".to_owned());
        assert_eq!(queue.enter()?.receive(HELD_BYTES_MAX - 1), Err(Refusal::Full));
        drop(reply);
        assert_eq!((queue.requests(), queue.bytes.load(Relaxed)), (0, 0));
        let mut packed = queue.enter()?;
        packed.receive(1)?;
        packed.unpacked(HELD_BYTES_MAX)?;
        assert_eq!(queue.enter()?.unpacked(1), Err(Refusal::Full));
        Ok(())
    }
}
