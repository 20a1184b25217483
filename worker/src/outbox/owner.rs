//! Tracks the outbox's *owner*, the coordinator that its messages are addressed to. The messages are never sent to any
//! other coordinator.
//!
//! A file named `coordinator` is stored next to the messages. It holds the owner's last known address on the first line
//! and the owner's id on the second. A coordinator is recognized by its id, regardless of its address. Until its id is
//! known, it is recognized by its address.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use roundhouse_proto::CoordinatorId;
use roundhouse_proto::diagnostic::{Diagnose, Diagnostic};

use super::file::write_atomically;

/// A coordinator's last known address and id.
#[derive(Clone, Debug, PartialEq, Eq)]
struct CoordinatorIdentity {
    address: String,
    id: Option<CoordinatorId>,
}

/// The messages are addressed to a different coordinator than the one that responded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub struct OwnerMismatch {
    /// The worker's directory.
    pub dir: PathBuf,
    /// The address of the coordinator that responded.
    pub here: String,
    /// The id of that coordinator, if it is known.
    pub id: Option<CoordinatorId>,
    /// The last known address of the coordinator that the messages are addressed to.
    pub there: String,
}

impl Diagnose for OwnerMismatch {
    fn diagnostic(&self) -> Diagnostic {
        Diagnostic::new(self.cause()).hint(self.hint())
    }
}

impl OwnerMismatch {
    /// Whether a different coordinator now answers at the owner's address, as after the loss of its data directory.
    pub fn is_replaced(&self) -> bool {
        self.here == self.there
    }

    /// Describes the mismatch, without advice.
    pub fn cause(&self) -> String {
        let Self { here, there, .. } = self;
        let dir = self.dir.display();

        if self.is_replaced() {
            format!(
                "the coordinator at {here} has a new data directory, so it cannot use the results that `{dir}` \
                 contains for its predecessor"
            )
        } else {
            format!(
                "`{dir}` contains results for another coordinator than the one at {here}; that one was last at {there}"
            )
        }
    }

    fn hint(&self) -> String {
        format!(
            "to deliver them, use `--data-dir {}` with the address of that coordinator; to join this one, use \
             another `--data-dir`, or none",
            self.dir.display()
        )
    }
}

/// The coordinator that the outbox's messages are addressed to.
#[derive(Clone, Debug)]
pub struct OutboxOwner {
    file: PathBuf,
    /// The recorded coordinator, or `None` for a new directory.
    known: Option<CoordinatorIdentity>,
    /// The address that this worker connects to.
    here: String,
}

impl OutboxOwner {
    /// Reads which coordinator the messages in `spool` belong to. `here` is the address that the worker connects to.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn read(spool: &Path, here: &str) -> io::Result<Self> {
        let file = spool.join("coordinator");
        let known = match fs::read_to_string(&file) {
            Ok(text) => {
                let mut lines = text.lines().map(str::trim);
                let address = lines.next().unwrap_or_default().to_owned();
                let id = lines.next().and_then(|line| line.parse().ok());
                Some(CoordinatorIdentity { address, id })
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };

        let here = here.to_owned();
        Ok(Self { file, known, here })
    }

    /// Checks whether the messages could belong to the coordinator being contacted, before that coordinator has
    /// responded. `id` is its id from an earlier connection, if there was one.
    ///
    /// # Errors
    /// Fails if the messages are addressed to a different coordinator.
    pub fn expect(&self, id: Option<CoordinatorId>) -> Result<(), OwnerMismatch> {
        match &self.known {
            // The coordinator may have moved to a new address.
            Some(CoordinatorIdentity { id: Some(_), .. }) if id.is_none() => Ok(()),
            _ => self.compare(id),
        }
    }

    fn compare(&self, id: Option<CoordinatorId>) -> Result<(), OwnerMismatch> {
        let Some(known) = &self.known else {
            return Ok(());
        };

        let is_same = match (known.id, id) {
            (Some(known), Some(id)) => known == id,
            (None, _) | (_, None) => known.address == self.here,
        };
        if is_same {
            return Ok(());
        }

        let worker = self.file.parent().and_then(Path::parent);
        Err(OwnerMismatch {
            dir: worker.unwrap_or(&self.file).to_owned(),
            here: self.here.clone(),
            id,
            there: known.address.clone(),
        })
    }

    /// Records the responding coordinator, identified by `id`, as the outbox's owner. Returns true if the record
    /// changed and needs to be written.
    ///
    /// # Errors
    /// Fails if there are messages addressed to a different coordinator.
    pub fn set(&mut self, id: Option<CoordinatorId>, has_messages: bool) -> Result<bool, OwnerMismatch> {
        let is_same = match self.compare(id) {
            Ok(()) => true,
            Err(mismatch) if has_messages => return Err(mismatch),
            Err(_) => false,
        };

        // Before the coordinator has responded, the one at the same address is expected to have the recorded id.
        let id = match &self.known {
            Some(known) if is_same => id.or(known.id),
            Some(_) | None => id,
        };
        let address = self.here.clone();
        let known = Some(CoordinatorIdentity { address, id });

        let is_new = self.known != known;
        self.known = known;
        Ok(is_new)
    }

    /// Writes the owner file using blocking I/O.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn write(&self) -> io::Result<()> {
        let Some(CoordinatorIdentity { address, id }) = &self.known else {
            return Ok(());
        };
        let id = id.map(|id| format!("{id}\n")).unwrap_or_default();
        write_atomically(&self.file, format!("{address}\n{id}").as_bytes())
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use uuid::Uuid;

    use super::*;

    const HERE: &str = "http://h:1";
    const THERE: &str = "http://h:2";

    fn id(n: u128) -> Option<CoordinatorId> {
        Some(CoordinatorId(Uuid::from_u128(n)))
    }

    /// Whether stored messages may be sent to the coordinator with id `now` at `address`. The messages were stored for
    /// the coordinator with id `before` at `HERE`.
    fn is_owner(before: Option<CoordinatorId>, address: &str, now: Option<CoordinatorId>) -> bool {
        let dir = tempfile::tempdir().unwrap();
        let mut owner = OutboxOwner::read(dir.path(), HERE).unwrap();
        assert!(owner.set(before, false).unwrap());
        owner.write().unwrap();
        let set = OutboxOwner::read(dir.path(), address).unwrap().set(now, true);
        if let Err(mismatch) = &set {
            assert_eq!((mismatch.id, mismatch.there.as_str()), (now, HERE));
        }
        set.is_ok()
    }

    #[test]
    fn coordinator_is_matched_by_id_then_address() {
        for (before, address, now, expected) in [
            (id(1), THERE, id(1), true),
            (id(1), HERE, id(2), false),
            (id(1), HERE, None, true),
            (id(1), THERE, None, false),
            (None, HERE, id(1), true),
            (None, THERE, id(1), false),
            (None, HERE, None, true),
            (None, THERE, None, false),
        ] {
            assert_eq!(
                is_owner(before, address, now),
                expected,
                "{before:?} {address} {now:?}"
            );
        }
    }

    #[test]
    fn empty_outbox_accepts_any_coordinator() {
        let dir = tempfile::tempdir().unwrap();
        let mut owner = OutboxOwner::read(dir.path(), HERE).unwrap();
        assert_eq!(owner.set(id(1), false), Ok(true));
        assert_eq!(owner.set(id(1), true), Ok(false));
        assert_eq!(owner.set(id(2), false), Ok(true));
        owner.write().unwrap();
        let owner = OutboxOwner::read(dir.path(), THERE).unwrap();
        assert!(owner.expect(None).is_ok(), "it may have moved");
        assert!(owner.expect(id(2)).is_ok());
        assert!(owner.expect(id(1)).is_err());
    }

    #[test]
    fn legacy_owner_file_has_only_an_address() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("coordinator"), "http://h:1\n").unwrap();
        assert!(OutboxOwner::read(dir.path(), HERE).unwrap().expect(None).is_ok());
        assert!(
            OutboxOwner::read(dir.path(), THERE)
                .unwrap()
                .expect(None)
                .is_err()
        );
    }
}
