//! Checks applied to every request, and headers added to every response.

use axum::Router;
use axum::extract::Request;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, HOST, HeaderName, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::{Next, from_fn, map_response};
use axum::response::{IntoResponse, Response};
use roundhouse_results::output::pages::POLICY;
use roundhouse_runtime::address::is_loopback_host;

/// The headers added to every response.
const HEADERS: [(HeaderName, &str); 5] = [
    (CONTENT_SECURITY_POLICY, POLICY),
    (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (REFERRER_POLICY, "no-referrer"),
    (CACHE_CONTROL, "no-store"),
    (
        HeaderName::from_static("cross-origin-resource-policy"),
        "same-origin",
    ),
];

/// Wraps the site so that it only accepts requests addressed to this host.
pub(super) fn local(site: Router) -> Router {
    with_headers(site.layer(from_fn(check_host)))
}

/// Adds the standard headers to every response, without checking the Host header. With TLS, the certificate makes that
/// check unnecessary.
pub(super) fn with_headers(site: Router) -> Router {
    site.layer(map_response(async |response: Response| (HEADERS, response)))
}

/// Rejects requests whose Host header is not a local name. This prevents DNS rebinding, where a remote page points its
/// own domain at the loopback address to read the responses.
async fn check_host(request: Request, next: Next) -> Response {
    if !is_for_this_host(request.headers()) {
        let text = "The Host header names another host. Open the address that `coordinator view` prints.\n";
        return (StatusCode::MISDIRECTED_REQUEST, text).into_response();
    }
    next.run(request).await
}

/// Whether there is exactly one Host header, and it is `localhost` or a loopback address. Any port is allowed, because
/// the port may be forwarded.
fn is_for_this_host(headers: &HeaderMap) -> bool {
    let mut hosts = headers.get_all(HOST).iter();
    let Some(host) = hosts.next() else {
        return false;
    };
    let is_only_host = hosts.next().is_none();
    is_only_host && host.to_str().is_ok_and(is_loopback_host)
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn only_local_hosts_are_accepted() {
        let accepts = |hosts: &[&'static str]| {
            let mut headers = HeaderMap::new();
            for host in hosts {
                headers.append(HOST, HeaderValue::from_static(host));
            }
            is_for_this_host(&headers)
        };
        for host in [
            "127.0.0.1:8000",
            "localhost",
            "LOCALHOST:1",
            "[::1]:80",
            "[::1]",
            "127.0.0.1",
            "0.0.0.0:8000",
            "[::]:8000",
            "[::ffff:127.0.0.1]",
        ] {
            assert!(accepts(&[host]), "{host}");
        }
        for host in [
            "",
            "example.org",
            "example.org:8000",
            "127.0.0.1.example.org",
            "localhost.example.org",
            "0.0.0.0.example.org",
            "10.0.0.1:80",
            "localhost:80@example.org",
            "[::2]:80",
        ] {
            assert!(!accepts(&[host]), "{host}");
        }
        assert!(!accepts(&[]) && !accepts(&["localhost", "localhost"]));
    }
}
