//! Keeps a secret from the environment away from a server that does not need it.
//!
//! People set a vendor's key for other programs, and then call a lab's server that has no keys. Over plain HTTP, everyone
//! on the way could read it. So such a server gets the secret only once it has refused a request without it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hyper::StatusCode;
use url::Url;

use crate::address::is_this_host;

/// Whether one server's secrets are sent. Clones share their state, and by default they are.
#[derive(Clone, Debug, Default)]
pub struct SecretGate {
    is_closed: Arc<AtomicBool>,
}

impl SecretGate {
    /// Creates the gate for the server at `url`. It is closed if that is another host, without encryption.
    pub fn for_server(url: &Url) -> Self {
        let is_closed = Arc::new(AtomicBool::new(is_open_to_eavesdroppers(url)));
        Self { is_closed }
    }

    /// Whether the next request carries the secrets.
    pub fn is_open(&self) -> bool {
        !self.is_closed.load(Ordering::Relaxed)
    }

    /// Takes the status of a request that lacked the secrets, and returns whether to repeat the request with them.
    ///
    /// Any redirect or client error counts, because servers also ask for a key with a login page, a 400 or a 404.
    pub fn open_if_refused(&self, status: StatusCode) -> bool {
        let is_refused = status.is_redirection() || status.is_client_error();
        if is_refused {
            self.is_closed.store(false, Ordering::Relaxed);
        }
        is_refused
    }
}

impl PartialEq for SecretGate {
    fn eq(&self, other: &Self) -> bool {
        self.is_open() == other.is_open()
    }
}

impl Eq for SecretGate {}

/// Whether traffic to `url` leaves this host unencrypted.
pub(crate) fn is_open_to_eavesdroppers(url: &Url) -> bool {
    url.scheme() != "https" && !url.host_str().is_some_and(is_this_host)
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    fn gate(url: &str) -> SecretGate {
        SecretGate::for_server(&url.parse().unwrap())
    }

    #[test]
    fn only_plain_http_to_another_host_starts_closed() {
        for url in [
            "https://lab",
            "http://localhost:1",
            "http://127.0.0.2",
            "http://[::1]",
        ] {
            assert!(gate(url).is_open(), "{url}");
        }
        for url in ["http://lab", "http://10.0.0.1:8000", "http://localhost.example"] {
            assert!(!gate(url).is_open(), "{url}");
        }
    }

    #[test]
    fn redirect_or_client_error_opens_it_for_all_clones() {
        for (status, opens) in [(200, false), (302, true), (400, true), (429, true), (503, false)] {
            let gate = gate("http://lab");
            let clone = gate.clone();
            assert_eq!(gate.open_if_refused(status.try_into().unwrap()), opens);
            assert_eq!(clone.is_open(), opens, "{status}");
        }
    }
}
