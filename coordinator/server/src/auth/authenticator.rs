//! Authenticates requests against the credentials file, which is reloaded whenever it changes.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use roundhouse_core::Owner;
use roundhouse_proto::Digest;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_runtime::access::Credential;
use tokio::sync::watch;
use tonic::Status;

use super::SecurityError;
use super::credentials::{CredentialList, CredentialRejection};
use super::methods::callers;
use super::security_dir::damaged;

const LOG_TARGET: &str = "roundhouse_coordinator::server::auth::authenticator";

/// How often the credentials file is checked. A revoked or expired credential stops working within this time, and its
/// connections are closed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Authenticates requests. Clones share the same credentials.
#[derive(Clone, Debug)]
pub struct Authenticator(watch::Receiver<Arc<CredentialList>>);

/// The authenticated sender of a request, stored in the request's extensions.
#[derive(Clone, Debug)]
pub struct AuthenticatedCaller {
    /// The credential as an owner of runs.
    pub owner: Owner,
    pub(crate) digest: Digest,
    credentials: watch::Receiver<Arc<CredentialList>>,
}

impl Authenticator {
    /// Reads the credentials, and watches the file for changes for as long as the authenticator exists. Must be called
    /// within a runtime.
    ///
    /// # Errors
    /// Fails if the file is missing, invalid or unreadable.
    pub fn start(path: &Path) -> Result<Self, SecurityError> {
        let version = FileVersion::read(path);
        let missing =
            Diagnostic::new("it does not exist").hint("create it with `coordinator credential new`");
        let credentials = CredentialList::read(path)?.ok_or_else(|| damaged(path, missing))?;

        let (sender, receiver) = watch::channel(Arc::new(credentials));
        tokio::spawn(follow_file(path.to_owned(), version, sender));
        Ok(Self(receiver))
    }

    /// Authenticates a request for the method at `path`, using its `authorization` header.
    ///
    /// # Errors
    /// Returns `UNAUTHENTICATED` if the request has no valid credential, `PERMISSION_DENIED` if the credential does not
    /// permit the method, and `UNIMPLEMENTED` if the method does not exist. The first two include a hint for the user.
    pub(crate) fn authenticate(
        &self,
        path: &str,
        authorization: Option<&[u8]>,
    ) -> Result<AuthenticatedCaller, Status> {
        let authorization = authorization.ok_or_else(|| {
            Status::unauthenticated(Diagnostic::new("this coordinator requires a credential").hint(
                "give one of its access files with `--access FILE` or `ROUNDHOUSE_ACCESS`; they are in \
                 `security/access` of its data directory",
            ))
        })?;
        let credential = std::str::from_utf8(authorization)
            .ok()
            .and_then(|text| text.strip_prefix("Bearer "))
            .and_then(|text| Credential::parse(text).ok());

        let credentials = self.0.borrow();
        let lookup = match &credential {
            Some(credential) => credentials.find(credential, Timestamp::now()),
            None => Err(CredentialRejection::Unknown),
        };
        let entry = lookup.map_err(|rejection| {
            Status::unauthenticated(Diagnostic::new(rejection).hint(
                "create another access file with `coordinator credential new` on the coordinator's host",
            ))
        })?;

        let callers = callers(path).ok_or_else(|| Status::unimplemented("unknown method"))?;
        if !callers.include(entry) {
            return Err(Status::permission_denied(
                Diagnostic::new(format!(
                    "the credential `{}` is for {}s, but this request is only allowed for {}",
                    entry.name, entry.role, callers
                ))
                .hint("use the access file of one of them with `--access FILE`"),
            ));
        }

        Ok(AuthenticatedCaller {
            owner: entry.owner(),
            digest: entry.digest,
            credentials: self.0.clone(),
        })
    }

    /// Whether the credential with this hash is neither revoked nor expired.
    pub(crate) fn still_accepts(&self, digest: Digest) -> bool {
        self.0.borrow().still_accepts(digest, Timestamp::now())
    }

    /// Whether a browser may view the web pages. The password that it sends through Basic authentication (RFC 7617)
    /// must be a credential that is allowed to fetch results. The user name is ignored.
    pub(crate) fn admits_browser(&self, authorization: &[u8]) -> bool {
        let Some(password) = basic_password(authorization) else {
            return false;
        };

        let bearer = format!("Bearer {password}");
        self.authenticate("/roundhouse.v1.ControlPlane/Fetch", Some(bearer.as_bytes()))
            .is_ok()
    }
}

/// Returns the password in an `authorization` header of the Basic scheme.
fn basic_password(authorization: &[u8]) -> Option<String> {
    let (scheme, encoded) = str::from_utf8(authorization).ok()?.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }

    let decoded = STANDARD.decode(encoded.trim()).ok()?;
    let (_user, password) = str::from_utf8(&decoded).ok()?.split_once(':')?;
    Some(password.to_owned())
}

impl AuthenticatedCaller {
    /// Waits until the caller's credential is revoked or expires. Never resolves if no credential is required.
    pub async fn revoked(caller: Option<Self>) {
        let Some(mut caller) = caller else {
            return std::future::pending().await;
        };

        loop {
            let credentials = Arc::clone(&caller.credentials.borrow_and_update());
            if !credentials.still_accepts(caller.digest, Timestamp::now()) {
                return;
            }
            if caller.credentials.changed().await.is_err() {
                // The coordinator is stopping.
                return std::future::pending().await;
            }
        }
    }
}

/// Reloads the file whenever it changes, until all receivers are dropped. If the file is unreadable, the previous
/// credentials stay in effect.
async fn follow_file(
    path: PathBuf,
    mut version: Option<FileVersion>,
    credentials: watch::Sender<Arc<CredentialList>>,
) {
    let mut last_check = Timestamp::now();
    let mut interval = tokio::time::interval(CHECK_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);

    loop {
        tokio::select! {
            _ = interval.tick() => {}
            () = credentials.closed() => return,
        }

        let now = Timestamp::now();
        let current_version = FileVersion::read(&path);
        if current_version != version {
            version = current_version;
            reload(&path, &credentials);
        }

        let has_expired = credentials
            .borrow()
            .entries()
            .iter()
            .filter_map(|entry| entry.expires)
            .any(|expires| expires > last_check && expires <= now);
        if has_expired {
            // Wake the receivers so that they check for expiry.
            credentials.send_modify(|_| {});
        }
        last_check = now;
    }
}

fn reload(path: &Path, credentials: &watch::Sender<Arc<CredentialList>>) {
    match CredentialList::read(path) {
        Ok(Some(new)) => {
            tracing::info!(target: LOG_TARGET, credentials = new.entries().len(), "credentials reloaded");
            credentials.send_replace(Arc::new(new));
        }
        Ok(None) => {
            tracing::error!(
                target: LOG_TARGET,
                path = %path.display(),
                "the credentials file is missing; keeping the previous credentials"
            );
        }
        Err(error) => {
            let error = roundhouse_storage::store::format_error_chain(&error);
            tracing::error!(
                target: LOG_TARGET,
                error,
                "cannot read the credentials file; keeping the previous credentials"
            );
        }
    }
}

/// File metadata used to detect that a file was replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileVersion {
    inode: u64,
    modified: (i64, i64),
    bytes: u64,
}

impl FileVersion {
    fn read(path: &Path) -> Option<Self> {
        let metadata = std::fs::metadata(path).ok()?;
        Some(Self {
            inode: metadata.ino(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            bytes: metadata.len(),
        })
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_runtime::access::CredentialRole;
    use strum::VariantArray;
    use tonic::Code;

    use super::super::credentials::CredentialEntry;
    use super::*;

    const SUBMIT: &str = "/roundhouse.v1.ControlPlane/Submit";
    const LINK: &str = "/roundhouse.v1.Link/Link";
    const CANCEL: &str = "/roundhouse.v1.ControlPlane/Cancel";

    fn secret(n: u8) -> Credential {
        Credential::from_secret(&[n; 32])
    }

    fn bearer(n: u8) -> String {
        format!("Bearer {}", secret(n).secret())
    }

    /// Returns credentials for a worker, a client and an admin, plus an expired credential.
    fn credentials() -> CredentialList {
        let mut credentials = CredentialList::default();
        let created: Timestamp = "2026-03-01T10:00:00Z".parse().unwrap();
        for (n, &role) in (1_u8..).zip(CredentialRole::VARIANTS) {
            credentials
                .add(CredentialEntry {
                    personal: false,
                    name: role.to_string(),
                    role,
                    digest: secret(n).digest(),
                    created,
                    expires: None,
                })
                .unwrap();
        }
        credentials
            .add(CredentialEntry {
                personal: false,
                name: "old".to_owned(),
                role: CredentialRole::Admin,
                digest: secret(4).digest(),
                created,
                expires: Some(created),
            })
            .unwrap();
        credentials
    }

    #[tokio::test]
    async fn caller_needs_credential_that_permits_the_method() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("credentials.json");
        credentials().write(&path).unwrap();
        let authenticator = Authenticator::start(&path).unwrap();
        let code = |path: &str, shown: Option<&str>| {
            authenticator
                .authenticate(path, shown.map(str::as_bytes))
                .map(|caller| caller.owner.name.to_string())
                .map_err(|status| status.code())
        };
        for (path, parties) in [
            (LINK, [true, false, false]),
            (SUBMIT, [false, true, true]),
            (CANCEL, [false, false, true]),
        ] {
            for ((n, &role), may) in (1..).zip(CredentialRole::VARIANTS).zip(parties) {
                let expected = if may {
                    Ok(role.to_string())
                } else {
                    Err(Code::PermissionDenied)
                };
                assert_eq!(code(path, Some(&bearer(n))), expected, "{role} {path}");
            }
        }
        let bare = secret(3);
        for shown in [
            None,
            Some(""),
            Some("Bearer "),
            Some(bare.secret()),
            Some(&*bearer(9)),
            Some(&*bearer(4)),
        ] {
            assert_eq!(code(SUBMIT, shown), Err(Code::Unauthenticated), "{shown:?}");
        }
        assert_eq!(
            code("/roundhouse.v1.ControlPlane/Nothing", Some(&bearer(3))),
            Err(Code::Unimplemented)
        );
        // Unauthenticated callers do not learn which methods exist.
        assert_eq!(
            code("/roundhouse.v1.ControlPlane/Nothing", None),
            Err(Code::Unauthenticated)
        );
    }

    #[tokio::test]
    async fn rejection_message_omits_the_secret() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("credentials.json");
        credentials().write(&path).unwrap();
        let authenticator = Authenticator::start(&path).unwrap();
        for n in [1, 4, 9] {
            let status = authenticator
                .authenticate(SUBMIT, Some(bearer(n).as_bytes()))
                .unwrap_err();
            assert!(
                !status.message().contains("rh_") && status.message().contains("\nhint: "),
                "{status}"
            );
        }
    }

    #[tokio::test]
    async fn revoked_caller_is_rejected_and_notified() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("credentials.json");
        credentials().write(&path).unwrap();
        let authenticator = Authenticator::start(&path).unwrap();
        let admit = |n| authenticator.authenticate(SUBMIT, Some(bearer(n).as_bytes()));
        let (client, admin) = (admit(2).unwrap(), admit(3).unwrap());
        let mut rest = credentials();
        rest.remove("client").unwrap();
        rest.write(&path).unwrap();
        tokio::time::timeout(
            Duration::from_secs(60),
            AuthenticatedCaller::revoked(Some(client)),
        )
        .await
        .unwrap();
        assert_eq!(admit(2).unwrap_err().code(), Code::Unauthenticated);
        assert!(admit(3).is_ok());
        assert!(futures_util::FutureExt::now_or_never(AuthenticatedCaller::revoked(Some(admin))).is_none());
    }

    #[tokio::test]
    async fn previous_credentials_apply_if_file_is_unreadable() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("credentials.json");
        credentials().write(&path).unwrap();
        let authenticator = Authenticator::start(&path).unwrap();
        let caller = authenticator
            .authenticate(SUBMIT, Some(bearer(2).as_bytes()))
            .unwrap();
        std::fs::write(&path, "nonsense").unwrap();
        std::fs::remove_file(&path).unwrap();
        assert!(
            authenticator
                .authenticate(SUBMIT, Some(bearer(2).as_bytes()))
                .is_ok()
        );
        CredentialList::default().write(&path).unwrap();
        tokio::time::timeout(
            Duration::from_secs(60),
            AuthenticatedCaller::revoked(Some(caller)),
        )
        .await
        .unwrap();
    }
}
