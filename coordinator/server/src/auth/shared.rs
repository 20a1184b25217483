//! Keeps the credentials of coordinators that share a store the same.
//!
//! The store has the authoritative list, and the file in each data directory is a copy of it. The store also has the
//! CA's certificate, but only to check that every coordinator was given the same CA.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use roundhouse_storage::store::PostgresStore;
use roundhouse_storage::store::postgres::{AUTHORITY_FILE, CREDENTIALS_FILE, StoreAddress};

use super::SecurityError;
use super::certificates::authority;
use super::credentials::CredentialList;
use super::security_dir::{SecurityDir, read_if_exists, write_private};

const LOG_TARGET: &str = "roundhouse_coordinator::server::auth::shared";

/// How often a coordinator copies the credentials from the store.
const COPY_INTERVAL: Duration = Duration::from_secs(1);

/// The credentials of a data directory, wherever they are kept.
#[derive(Clone, Debug)]
pub struct CredentialSource {
    dir: SecurityDir,
    store: Option<PostgresStore>,
}

/// The lock of a security directory whose credentials file is up to date.
pub struct CredentialsLock<'a> {
    source: &'a CredentialSource,
    /// What the store had when the lock was taken.
    stored: Option<String>,
    _lock: File,
}

impl CredentialSource {
    /// Finds out whether a data directory belongs to a shared store.
    ///
    /// # Errors
    /// Fails if the store's address is unusable.
    pub fn for_data_dir(data_dir: &Path) -> Result<Self, SecurityError> {
        let store = StoreAddress::read(data_dir)?.map(|address| PostgresStore::at(&address));
        Ok(Self {
            dir: SecurityDir::for_data_dir(data_dir),
            store: store.transpose()?,
        })
    }

    /// Locks the security directory, and brings its credentials file up to date.
    ///
    /// # Errors
    /// Fails on a disk error, or if the store is unreachable.
    pub fn lock(&self) -> Result<CredentialsLock<'_>, SecurityError> {
        let lock = self.dir.lock()?;
        Ok(CredentialsLock {
            source: self,
            stored: self.copy()?,
            _lock: lock,
        })
    }

    /// Brings the credentials file up to date, if it is a copy.
    ///
    /// # Errors
    /// Fails like [`Self::lock`].
    pub fn update(&self) -> Result<(), SecurityError> {
        if self.store.is_some() {
            // Taking the lock copies the credentials.
            drop(self.lock()?);
        }
        Ok(())
    }

    /// Keeps the credentials file up to date for as long as the runtime runs.
    pub(super) fn follow(self) {
        let following = async move {
            while self.store.is_some() {
                tokio::time::sleep(COPY_INTERVAL).await;
                if let Err(error) = tokio::task::block_in_place(|| self.update()) {
                    tracing::warn!(
                        target: LOG_TARGET,
                        error = &error as &dyn std::error::Error,
                        "cannot update the credentials"
                    );
                }
            }
        };
        tokio::spawn(following);
    }

    /// Copies the store's credentials into the file and returns them. A store without any gets those of the file.
    fn copy(&self) -> Result<Option<String>, SecurityError> {
        if self.store.is_none() {
            return Ok(None);
        }

        let path = self.dir.credentials();
        let local = read_if_exists(&path)?;
        let stored = self.agree_on(CREDENTIALS_FILE, local.as_deref())?;
        if let Some(stored) = &stored
            && local.as_ref() != Some(stored)
        {
            write_private(&path, stored)?;
        }
        Ok(stored)
    }

    /// Returns the store's version of a file. If the store has none, `local` becomes that version.
    fn agree_on(&self, name: &str, local: Option<&str>) -> Result<Option<String>, SecurityError> {
        let Some(store) = &self.store else { return Ok(None) };

        let mut stored = store.file(name)?;
        if stored.is_none()
            && let Some(local) = local
        {
            store.replace_file(name, None, local.as_bytes())?;
            stored = store.file(name)?;
        }
        Ok(stored.map(String::from_utf8_lossy_owned))
    }
}

impl CredentialsLock<'_> {
    /// Saves credentials in the file at `path`. Those of the default file go to the store first.
    ///
    /// # Errors
    /// Fails on a disk error, if the store is unreachable, or if another host has changed the credentials meanwhile.
    pub fn save(&self, credentials: &CredentialList, path: &Path) -> Result<(), SecurityError> {
        let text = credentials.to_text();

        if let Some(store) = &self.source.store
            && path == self.source.dir.credentials()
        {
            let expected = self.stored.as_deref().map(str::as_bytes);
            let is_replaced = store.replace_file(CREDENTIALS_FILE, expected, text.as_bytes())?;
            if !is_replaced {
                self.source.copy()?;
                return Err(SecurityError::Changed);
            }
        }

        write_private(path, &text)
    }

    /// Checks that this coordinator has the same CA as the others. Otherwise, workers would refuse it after a takeover.
    pub(super) fn check_authority(&self) -> Result<(), SecurityError> {
        let dir = &self.source.dir;
        let local = authority(dir)?;
        let Some(stored) = self.source.agree_on(AUTHORITY_FILE, local.as_deref())? else {
            return Ok(());
        };

        let is_same = local.is_some_and(|local| local.split_whitespace().eq(stored.split_whitespace()));
        if !is_same {
            return Err(SecurityError::OtherAuthority { dir: dir.file("") });
        }
        Ok(())
    }
}
