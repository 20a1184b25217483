//! Decides who gets the pages on a loopback address: their own user, and anyone who has the link with their secret.
//!
//! The secret is the first part of the link's path. A cookie then admits the visitor to the other pages.

use std::sync::Arc;

use axum::Router;
use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::{COOKIE, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::serve::IncomingStream;
use roundhouse_proto::Digest;
use roundhouse_runtime::local_user::{ConnectionEnds, UserId};
use tokio::net::TcpListener;

/// The number of random bytes in a secret.
const SECRET_BYTES: usize = 16;

/// The secret of one server of pages.
pub(super) struct LinkSecret {
    text: String,
    /// The port is part of the name, because browsers keep one set of cookies for all ports of a host.
    cookie_name: String,
}

impl LinkSecret {
    /// Draws the secret for the pages on `port`.
    pub(super) fn draw(port: u16) -> Self {
        let random = ring::rand::generate::<[u8; SECRET_BYTES]>(&ring::rand::SystemRandom::new())
            .expect("the system provides random numbers");
        Self {
            text: hex::encode(random.expose()),
            cookie_name: format!("roundhouse_secret_{port}"),
        }
    }

    /// Returns the path of the link.
    pub(super) fn path(&self) -> String {
        format!("/{}/", self.text)
    }

    /// Wraps the site so that it refuses other users who lack the secret.
    pub(super) fn guard(self, site: Router) -> Router {
        // A layer of the site itself would run after its routing, too late to take the secret out of the path.
        Router::new()
            .fallback_service(site)
            .layer(from_fn_with_state(Arc::new(self), admit))
    }

    /// Compares digests, so that the time of the comparison reveals nothing about the secret.
    fn matches(&self, text: &str) -> bool {
        Digest::compute(text.as_bytes()) == Digest::compute(self.text.as_bytes())
    }

    /// If the path begins with the secret, returns the address without it.
    fn strip_from(&self, uri: &Uri) -> Option<Uri> {
        let path = uri.path().strip_prefix('/')?;
        let (first, rest) = path.split_once('/').unwrap_or((path, ""));
        if !self.matches(first) {
            return None;
        }

        let query = uri.query().unwrap_or_default();
        format!("/{rest}?{query}").parse().ok()
    }

    fn is_in_cookies(&self, headers: &HeaderMap) -> bool {
        cookie(headers, &self.cookie_name).is_some_and(|value| self.matches(value))
    }

    fn to_cookie(&self) -> HeaderValue {
        let Self { text, cookie_name } = self;
        format!("{cookie_name}={text}; Path=/; SameSite=Strict; HttpOnly")
            .parse()
            .expect("the cookie is printable ASCII")
    }
}

/// The connection on which a request has arrived.
#[derive(Clone, Copy)]
pub(super) struct VisitorConnection {
    ends: Option<ConnectionEnds>,
}

impl Connected<IncomingStream<'_, TcpListener>> for VisitorConnection {
    fn connect_info(stream: IncomingStream<'_, TcpListener>) -> Self {
        let ends = ConnectionEnds::from_stream(stream.io()).ok();
        Self { ends }
    }
}

/// Returns the value of a request's cookie.
pub(super) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let cookies = headers.get(COOKIE)?.to_str().ok()?;
    let (_, value) = cookies
        .split(';')
        .filter_map(|cookie| cookie.trim().split_once('='))
        .find(|(key, _)| *key == name)?;
    Some(value)
}

async fn admit(State(secret): State<Arc<LinkSecret>>, mut request: Request, next: Next) -> Response {
    let stripped = secret.strip_from(request.uri());
    let has_link = stripped.is_some();
    if let Some(uri) = stripped {
        *request.uri_mut() = uri;
    }

    // The pages' own user gets no cookie, since a browser would also send it to other users' ports.
    let connection = request.extensions().get::<ConnectInfo<VisitorConnection>>();
    let ends = connection.and_then(|connection| connection.ends);
    if secret.is_in_cookies(request.headers()) || is_own_user(ends).await {
        return next.run(request).await;
    }
    if !has_link {
        let text = "These pages belong to another user. Open the whole link that their command has printed, or \
                    serve your own runs with `coordinator view`.\n";
        return (StatusCode::FORBIDDEN, text).into_response();
    }

    let mut response = next.run(request).await;
    response.headers_mut().append(SET_COOKIE, secret.to_cookie());
    response
}

async fn is_own_user(ends: Option<ConnectionEnds>) -> bool {
    match ends {
        Some(ends) => ends.peer_user().await == Some(UserId::own()),
        None => false,
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use axum::body::Body;
    use axum::routing::get;
    use tower::ServiceExt as _;

    use super::*;

    #[tokio::test]
    async fn unknown_visitor_needs_the_link_or_its_cookie() {
        let secret = LinkSecret::draw(8000);
        let link = secret.path();
        let site = secret.guard(Router::new().route("/run", get(async || "the run")));
        let visit = async |address: &str, cookies: &str| {
            let request = Request::get(address).header(COOKIE, cookies);
            let request = request.body(Body::empty()).unwrap();
            site.clone().oneshot(request).await.unwrap()
        };

        let first = visit(&format!("{link}run?run=a"), "").await;
        assert_eq!(first.status(), StatusCode::OK);
        let (given, _) = first.headers()[SET_COOKIE]
            .to_str()
            .unwrap()
            .split_once(';')
            .unwrap();
        assert_eq!(
            visit("/run", &format!("a=b; {given}")).await.status(),
            StatusCode::OK
        );

        let other_link = LinkSecret::draw(8000).path();
        for (address, cookies) in [
            ("/run", ""),
            ("/missing", ""),
            ("//run", "roundhouse_secret_8000="),
            (&format!("{other_link}run"), ""),
            ("/run", &given[..given.len() - 1]),
        ] {
            let refused = visit(address, cookies).await;
            assert_eq!(refused.status(), StatusCode::FORBIDDEN, "{address} {cookies}");
            assert!(!refused.headers().contains_key(SET_COOKIE));
        }
    }
}
