//! Keeps OpenAI's Python client waiting for a slow reply. Its timeout applies to each read, so any byte restarts it.
//!
//! The endpoint sends interim responses, because blank lines in a body would commit a later refusal to status 200. Other
//! clients get none, since some reject them or accept only a few. If such a client gives up, `attempt` restarts its method.

use std::io;
use std::time::Duration;

use hyper::HeaderMap;
use hyper::http::request::Parts;
use roundhouse_runtime::http_server::InterimReplies;

/// The number of interim responses within the timeout that a client has announced.
const REPLIES_PER_TIMEOUT: u32 = 10;
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_mins(1);

/// Waits for the reply to a request, and keeps its client waiting too.
///
/// # Errors
/// Fails if the client has left or does not read.
pub(super) async fn until<T>(head: &Parts, reply: impl Future<Output = T>) -> io::Result<T> {
    let interim = head.extensions.get::<InterimReplies>();
    let Some((interim, interval)) = interim.zip(interval_for(&head.headers)) else {
        return Ok(reply.await);
    };

    let mut reply = std::pin::pin!(reply);
    loop {
        match tokio::time::timeout(interval, &mut reply).await {
            Ok(reply) => return Ok(reply),
            Err(_) => interim.send()?,
        }
    }
}

/// Returns the time between two interim responses, or `None` for a client that might not accept them.
fn interval_for(headers: &HeaderMap) -> Option<Duration> {
    if headers.get("x-stainless-lang")? != "python" {
        return None;
    }

    let interval = announced_timeout(headers).map_or(INTERVAL_MAX, |timeout| timeout / REPLIES_PER_TIMEOUT);
    Some(interval.clamp(INTERVAL_MIN, INTERVAL_MAX))
}

fn announced_timeout(headers: &HeaderMap) -> Option<Duration> {
    let seconds = headers.get("x-stainless-read-timeout")?.to_str().ok()?;
    Duration::try_from_secs_f64(seconds.parse().ok()?).ok()
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderValue;

    use super::*;

    #[test]
    fn interval_suits_the_client() {
        assert_eq!(interval_for(&HeaderMap::new()), None);

        for (language, timeout, expected) in [
            ("js", "600", None),
            ("python", "600", Some(INTERVAL_MAX)),
            ("python", "30.0", Some(Duration::from_secs(3))),
            ("python", "0", Some(INTERVAL_MIN)),
            ("python", "inf", Some(INTERVAL_MAX)),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("x-stainless-lang", HeaderValue::from_static(language));
            headers.insert("x-stainless-read-timeout", HeaderValue::from_static(timeout));
            assert_eq!(interval_for(&headers), expected, "{language} {timeout}");
        }
    }
}
