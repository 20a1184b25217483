//! A mock Hugging Face Hub on 127.0.0.1, modelled on the Hub's documentation and its Python client.
//!
//! Each repository has a single set of files, shared by all revisions. As on the real Hub, a request for a large file
//! is redirected to another host, and the file is identified by its SHA-256. A request for a small file is redirected
//! within the Hub, and the file is identified by its Git SHA-1.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use parking_lot::Mutex;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use roundhouse_proto::Digest;
use serde_json::json;

/// The minimum size of a large file, in bytes.
pub const LARGE_BYTES: usize = 10_000;

/// A fault to inject into one download.
#[derive(Clone, Copy, Debug)]
pub enum DownloadFault {
    /// The connection closes after this many bytes of the body.
    Cut(usize),
    /// One bit of the body is flipped.
    Damaged,
    /// The response contains only the first half of the file, with a matching `Content-Length`.
    Half,
    /// The response contains the entire file, although a range was requested.
    RangeIgnored,
    /// The response has this status code.
    Status(u16),
    /// The server sends the Hub's rate limit response.
    Limited,
}

/// Modifies the headers of a `HEAD` response, as a mirror might.
pub type HeaderRewrite = fn(&mut Vec<(&'static str, String)>);

/// A running mock hub. Dropping it stops its threads.
pub struct MockHub {
    state: Arc<Mutex<HubState>>,
}

struct HubState {
    hub: SocketAddr,
    storage: SocketAddr,
    repositories: BTreeMap<String, BTreeMap<String, Vec<u8>>>,
    faults: VecDeque<DownloadFault>,
    requests: Vec<String>,
    downloads: Vec<String>,
    token: Option<String>,
    ignores_revisions: bool,
    rewrite: HeaderRewrite,
    is_over: bool,
}

/// A response's status, headers and body.
type HubResponse = (u16, Vec<(&'static str, String)>, Vec<u8>);

impl MockHub {
    /// Starts a hub without repositories.
    pub fn start() -> Self {
        let listen = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port on 127.0.0.1");
        let listeners = [listen(), listen()];
        let [hub, storage] = listeners
            .each_ref()
            .map(|listener| listener.local_addr().expect("the socket is bound"));
        let state = Arc::new(Mutex::new(HubState {
            hub,
            storage,
            repositories: BTreeMap::new(),
            faults: VecDeque::new(),
            requests: Vec::new(),
            downloads: Vec::new(),
            token: None,
            ignores_revisions: false,
            rewrite: |_| {},
            is_over: false,
        }));
        for listener in listeners {
            let state = Arc::clone(&state);
            std::thread::spawn(move || {
                for connection in listener
                    .incoming()
                    .flatten()
                    .take_while(|_| !state.lock().is_over)
                {
                    let _ = serve(&state, &connection);
                }
            });
        }
        Self { state }
    }

    /// The value for `HF_ENDPOINT`.
    pub fn url(&self) -> String {
        format!("http://{}", self.state.lock().hub)
    }

    /// Returns a file's URL on the separate storage host rather than on the hub itself.
    pub fn url_elsewhere(&self, repository: &str, path: &str) -> String {
        format!("{}/signed/{repository}/resolve/main/{path}", self.storage_url())
    }

    /// The host to which the hub redirects the download of a large file.
    pub fn storage_url(&self) -> String {
        format!("http://{}", self.state.lock().storage)
    }

    /// Adds or replaces a file, creating a new commit.
    pub fn put(&self, repository: &str, path: &str, content: impl Into<Vec<u8>>) {
        let mut state = self.state.lock();
        let files = state.repositories.entry(repository.to_owned()).or_default();
        files.insert(path.to_owned(), content.into());
    }

    /// Injects faults into the next downloads, one fault per download.
    pub fn fail(&self, faults: impl IntoIterator<Item = DownloadFault>) {
        self.state.lock().faults.extend(faults);
    }

    /// Rejects requests that lack this token.
    pub fn require_token(&self, token: &str) {
        self.state.lock().token = Some(format!("Bearer {token}"));
    }

    /// Makes the hub serve the latest commit, regardless of the requested revision.
    pub fn ignore_revisions(&self) {
        self.state.lock().ignores_revisions = true;
    }

    /// Applies `rewrite` to all subsequent `HEAD` responses.
    pub fn rewrite(&self, rewrite: HeaderRewrite) {
        self.state.lock().rewrite = rewrite;
    }

    /// Returns the requests received since this method was last called, each formatted as `METHOD PATH`. A request that
    /// carried a token has the suffix ` token`.
    pub fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().requests)
    }

    /// Returns the paths downloaded since this method was last called. A range request has the suffix ` from N`.
    pub fn take_downloads(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().downloads)
    }
}

impl Drop for MockHub {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        state.is_over = true;
        for address in [state.hub, state.storage] {
            let _ = TcpStream::connect(address);
        }
    }
}

/// Serves one request, after which the connection is closed.
fn serve(state: &Mutex<HubState>, mut connection: &TcpStream) -> io::Result<()> {
    let lines = BufReader::new(connection).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let mut words = head.first().map_or("", String::as_str).split([' ', '?']);
    let (method, path) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let header = |name: &str| {
        let mut headers = head.iter().filter_map(|line| line.split_once(": "));
        Some(headers.find(|(found, _)| found.eq_ignore_ascii_case(name))?.1)
    };
    let from =
        header("range").and_then(|range| range.strip_prefix("bytes=")?.strip_suffix('-')?.parse().ok());
    let answer = state.lock().answer(method, path, header("authorization"), from);
    let (status, mut headers, body) = answer.unwrap_or((404, Vec::new(), Vec::new()));
    if headers.iter().all(|(name, _)| *name != "content-length") {
        headers.push(("content-length", body.len().to_string()));
    }
    if method == "HEAD" {
        (state.lock().rewrite)(&mut headers);
    }
    let mut message = format!("HTTP/1.1 {status} Mock\r\nconnection: close\r\n");
    message.extend(headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
    connection.write_all(format!("{message}\r\n").as_bytes())?;
    connection.write_all(if method == "HEAD" { &[] } else { &body })
}

impl HubState {
    /// Builds the response to a request. Returns `None` if the repository or file does not exist.
    fn answer(
        &mut self,
        method: &str,
        path: &str,
        token: Option<&str>,
        from: Option<usize>,
    ) -> Option<HubResponse> {
        self.requests
            .push(format!("{method} {path}{}", token.map_or("", |_| " token")));
        let (route, rest) = [
            "/api/datasets/",
            "/api/resolve-cache/",
            "/datasets/",
            "/stored/",
            "/signed/",
        ]
        .into_iter()
        .find_map(|route| Some((route, path.strip_prefix(route)?)))?;
        if !["/stored/", "/signed/"].contains(&route)
            && self.token.is_some()
            && self.token.as_deref() != token
        {
            return Some((401, Vec::new(), Vec::new()));
        }
        let [owner, name, verb, after] = rest.splitn(4, '/').collect::<Vec<_>>()[..] else {
            return None;
        };
        let files = self.repositories.get(&format!("{owner}/{name}"))?;
        let (revision, file) = after.split_once('/').unwrap_or((after, ""));
        let commit = match revision.len() == 40 && !self.ignores_revisions {
            true => revision.to_owned(),
            false => git_id(&files.values().flatten().copied().collect::<Vec<_>>()),
        };
        if (route, verb) == ("/api/datasets/", "revision") {
            let siblings: Vec<_> = files.keys().map(|path| json!({"rfilename": path})).collect();
            let info = json!({"id": format!("{owner}/{name}"), "sha": commit, "siblings": siblings});
            return Some((200, Vec::new(), info.to_string().into_bytes()));
        }
        if (route, verb) == ("/api/datasets/", "tree") {
            let entry = |(path, content): (&String, &Vec<u8>)| json!({"type": "file", "path": path, "size": content.len(), "oid": git_id(content)});
            let tree = serde_json::Value::from_iter(files.iter().map(entry));
            return Some((200, Vec::new(), tree.to_string().into_bytes()));
        }
        let content = files.get(file)?.clone();
        let mut headers = vec![("x-repo-commit", commit)];
        match route {
            "/datasets/" if content.len() >= LARGE_BYTES => {
                headers.push(("x-linked-etag", format!("\"{}\"", Digest::compute(&content))));
                headers.push(("x-linked-size", content.len().to_string()));
                headers.push(("location", format!("http://{}/stored/{rest}", self.storage)));
                return Some((302, headers, Vec::new()));
            }
            "/datasets/" => {
                headers.push(("location", format!("/api/resolve-cache/{rest}")));
                return Some((307, headers, Vec::new()));
            }
            "/stored/" => {
                return Some((
                    307,
                    vec![("location", format!("/signed/{rest}?key=k"))],
                    Vec::new(),
                ));
            }
            "/signed/" => headers = vec![("etag", "\"of-the-storage\"".to_owned())],
            _ => headers.push(("etag", format!("\"{}\"", git_id(&content)))),
        }
        if method == "HEAD" {
            return Some((200, headers, content));
        }
        self.downloads
            .push(from.map_or_else(|| file.to_owned(), |from| format!("{file} from {from}")));
        Some(download(content, headers, from, self.faults.pop_front()))
    }
}

fn download(
    mut content: Vec<u8>,
    mut headers: Vec<(&'static str, String)>,
    mut from: Option<usize>,
    fault: Option<DownloadFault>,
) -> HubResponse {
    match fault {
        Some(DownloadFault::Status(status)) => {
            return (status, vec![("retry-after", "1".to_owned())], Vec::new());
        }
        Some(DownloadFault::Limited) => {
            headers.push(("ratelimit", "\"resolvers\";r=0;t=1".to_owned()));
            headers.push(("x-error-message", "Slow down.".to_owned()));
            return (429, headers, Vec::new());
        }
        Some(DownloadFault::Damaged) => content[0] ^= 1,
        Some(DownloadFault::Half) => content.truncate(content.len() / 2),
        Some(DownloadFault::RangeIgnored) => from = None,
        Some(DownloadFault::Cut(_)) | None => {}
    }
    if let Some(from) = from {
        let bytes = content.len();
        headers.push(("content-range", format!("bytes {from}-{}/{bytes}", bytes - 1)));
        content.drain(..from);
    }
    headers.push(("content-length", content.len().to_string()));
    if let Some(DownloadFault::Cut(bytes)) = fault {
        content.truncate(bytes);
    }
    (from.map_or(200, |_| 206), headers, content)
}

/// Returns the Git object id for a file with this content.
fn git_id(content: &[u8]) -> String {
    let object = [format!("blob {}\0", content.len()).as_bytes(), content].concat();
    let id = digest(&SHA1_FOR_LEGACY_USE_ONLY, &object);
    id.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}
