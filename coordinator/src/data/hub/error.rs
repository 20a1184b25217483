//! Download errors, whether they can be retried, and hints for the user.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use reqwest::{StatusCode, Url};
use roundhouse_dataset::FileSetIssue;
use roundhouse_runtime::certificate::certificate_remedy;
use roundhouse_text::number::bytes;
use roundhouse_text::quote::quoted;

use super::Checksum;

/// Where a request failed.
#[derive(Clone, Debug)]
pub(super) enum RequestTarget {
    /// At the host that was asked first. Holds the URL.
    Asked(Box<str>),
    /// At another host. The rest of that URL is left out, because it may contain a signature.
    Redirected { file: Box<str>, origin: Box<str> },
}

impl RequestTarget {
    /// Describes a request for `asked` that has got as far as `reached`.
    pub(super) fn new(asked: &Url, reached: &Url) -> Self {
        if reached.origin() == asked.origin() {
            return Self::Asked(asked.as_str().into());
        }

        let file = asked.path().rsplit('/').next().unwrap_or_default();
        Self::Redirected {
            file: file.into(),
            origin: reached.origin().ascii_serialization().into(),
        }
    }

    fn is_redirected(&self) -> bool {
        matches!(self, Self::Redirected { .. })
    }
}

impl fmt::Display for RequestTarget {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Asked(url) => write!(out, "`{url}`"),
            Self::Redirected { file, origin } => write!(out, "`{file}` from `{origin}`"),
        }
    }
}

/// An error while downloading a file.
#[derive(Debug, thiserror::Error)]
pub(super) enum DownloadError {
    #[error("`{url}` is not in the cache, and `HF_HUB_OFFLINE` forbids downloading it")]
    Offline { url: Url },
    #[error(
        "the cache has only a part of `{repository}`, and `HF_HUB_OFFLINE` forbids downloading the rest: {issue}"
    )]
    Partial { repository: String, issue: FileSetIssue },
    #[error(
        "the cache has `{repository}`, but not its revision `{revision}`, and `HF_HUB_OFFLINE` forbids downloading it"
    )]
    OtherRevision { repository: String, revision: String },
    #[error("no file of the repository `{repository}` matches {}", quoted(pattern))]
    NoMatch { repository: String, pattern: String },
    /// The response does not appear to come from the hub.
    #[error("get `{url}`: {why}")]
    Unusable { url: Url, why: String },
    #[error("get {target}: the server answered {status}{message}")]
    Status {
        target: RequestTarget,
        status: StatusCode,
        /// The server's explanation, prefixed with a colon. Empty if there is none.
        message: Box<str>,
        /// The retry delay requested by the server, in seconds.
        wait_seconds: Option<u32>,
        /// Whether the response came from the hub itself, the only host that receives the token.
        is_of_hub: bool,
    },
    /// No response arrived, or it was cut off.
    #[error("get {target}")]
    Transport {
        target: RequestTarget,
        source: reqwest::Error,
    },
    /// The response was complete, but did not contain the whole file.
    #[error("get {target}: the answer ended after {received} of {expected} bytes")]
    Short {
        target: RequestTarget,
        received: u64,
        expected: u64,
    },
    #[error("get {target}: expected {expected} bytes, but the server has {found}")]
    Size {
        target: RequestTarget,
        expected: u64,
        found: u64,
    },
    #[error("get `{url}`: the content does not have the checksum {expected}; the download was deleted")]
    Checksum { url: Url, expected: Checksum },
    #[error("another process holds `{}`, and its download makes no progress", lock.display())]
    Busy { lock: PathBuf },
    #[error("the download needs {}, but only {} are free in `{}`", bytes(*needed), bytes(*free), path.display())]
    NoRoom { path: PathBuf, needed: u64, free: u64 },
    #[error("{doing} `{}`", path.display())]
    Disk {
        doing: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

impl DownloadError {
    /// Whether retrying the request might succeed.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Transport { source, .. } => !source.is_builder() && transport_remedy(source).is_none(),
            Self::Short { .. } => true,
            Self::Status { status, .. } => {
                status.is_server_error()
                    || matches!(
                        *status,
                        StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT
                    )
            }
            Self::Offline { .. }
            | Self::Partial { .. }
            | Self::OtherRevision { .. }
            | Self::NoMatch { .. }
            | Self::Unusable { .. }
            | Self::Size { .. }
            | Self::Checksum { .. }
            | Self::Busy { .. }
            | Self::NoRoom { .. }
            | Self::Disk { .. } => false,
        }
    }

    /// Returns a hint on what the user can do.
    pub(super) fn hint(&self) -> Option<&'static str> {
        let check_address =
            "check the hub's address (`HF_ENDPOINT`), or name a local copy with `--problems PATH`";
        let repeat = "repeat the command to continue; you can also name a mirror of the hub in `HF_ENDPOINT`, or a local \
                      copy with `--problems PATH`";
        let allow_host = "the download was redirected to that host; check that your proxy or firewall allows it, and repeat \
                          the command to continue, or name a local copy with `--problems PATH`";

        Some(match self {
            Self::OtherRevision { .. } => {
                "pass that revision to `hf download --revision`, or name the cached files with `--problems PATH`"
            }
            Self::Offline { .. } | Self::Partial { .. } => {
                "download it with `coordinator dataset fetch` where there is a network, or name a local copy with \
                 `--problems PATH`"
            }
            Self::Transport { target, source } if target.is_redirected() => {
                transport_remedy(source).unwrap_or(allow_host)
            }
            Self::Status {
                target,
                status,
                is_of_hub,
                ..
            } => match *status {
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN if *is_of_hub => {
                    "check the name of the repository; a private or gated one needs a token with read access in `HF_TOKEN`"
                }
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                    "the host that stores the file refused it; check that your proxy or firewall allows that host, or name a \
                     local copy with `--problems PATH`"
                }
                StatusCode::NOT_FOUND if !target.is_redirected() => check_address,
                _ => repeat,
            },
            Self::Unusable { .. } => check_address,
            Self::Transport { source, .. } => transport_remedy(source).unwrap_or(repeat),
            Self::Short { .. } => repeat,
            Self::Busy { .. } => "end that process, then repeat the command",
            Self::NoRoom { .. } | Self::Disk { .. } => "choose another place for the cache with `HF_HOME`",
            Self::NoMatch { .. } | Self::Size { .. } | Self::Checksum { .. } => return None,
        })
    }
}

/// Returns the remedy if the server's certificate was refused.
fn transport_remedy(error: &reqwest::Error) -> Option<&'static str> {
    anyhow::Chain::new(error).find_map(|cause| certificate_remedy(&cause.to_string()))
}

/// Returns a function that wraps the I/O error from a file operation.
pub(super) fn disk<'p>(doing: &'static str, path: &'p Path) -> impl Fn(io::Error) -> DownloadError + use<'p> {
    move |source| DownloadError::Disk {
        doing,
        path: path.to_owned(),
        source,
    }
}
