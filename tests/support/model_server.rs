//! A mock model server for OpenAI's Chat Completions, Completions and Responses APIs, and Anthropic's Messages API. A
//! script decides each response, and the request path selects the API. The server counts the tokens that it serves. A
//! request that does not conform to the vendor's API documentation gets the vendor's error and never reaches the
//! script. An [`Imitation`] adds the rules of one vendor's model.
//!
//! The server uses only the standard library, with one thread per connection on a free port of 127.0.0.1. Token counts
//! are derived from the texts ([`Tokens::of`]), so that tests can check totals.

mod chat;
mod completions;
mod format;
mod http;
mod imitation;
mod messages;
mod reasoning;
mod responses;
mod script;
pub mod sessions;
pub mod vendors;

use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};

use format::EventStream;
pub use imitation::Imitation;
pub use script::{ReasoningVisibility, Reply, Request, ScriptedResponse, ServerFault, Tokens, UsageDialect};

/// Size of the listen backlog.
const WAITING_MAX: i32 = 4_096;

type Script = dyn Fn(&Request) -> ScriptedResponse + Send + Sync;

#[derive(Default)]
struct Counts {
    requests: Vec<Request>,
    served: Tokens,
    broken: Tokens,
}

struct Shared {
    script: Box<Script>,
    /// The models that the server lists. If `None`, a request for the list gets a "too busy" error.
    listed: Mutex<Option<Vec<Value>>>,
    counts: Mutex<Counts>,
    in_flight: AtomicUsize,
    in_flight_max: AtomicUsize,
    is_over: AtomicBool,
    /// Open connections. They are closed on shutdown so that no thread blocks forever.
    connections: Mutex<Vec<TcpStream>>,
}

/// A running server. Dropping it closes all connections, even in the middle of a response.
pub struct ModelServer {
    address: SocketAddr,
    shared: Arc<Shared>,
    accepting: Option<JoinHandle<()>>,
}

impl ModelServer {
    /// Starts a server that answers each request according to `script`. Requests on different connections run `script`
    /// in parallel.
    pub fn start(script: impl Fn(&Request) -> ScriptedResponse + Send + Sync + 'static) -> Self {
        Self::start_at((Ipv4Addr::LOCALHOST, 0).into(), script)
    }

    /// Like [`Self::start`], but at a given address.
    pub fn start_at(
        address: SocketAddr,
        script: impl Fn(&Request) -> ScriptedResponse + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind(address).expect("the address is free");
        // Use a backlog as large as a real server's. If the backlog overflows, a client waits a second before retrying.
        rustix::net::listen(&listener, WAITING_MAX)
            .expect("`listen` can be called again on a listening socket");
        let address = listener.local_addr().expect("a bound socket has an address");
        let shared = Arc::new(Shared {
            script: Box::new(script),
            listed: Mutex::default(),
            counts: Mutex::default(),
            in_flight: AtomicUsize::new(0),
            in_flight_max: AtomicUsize::new(0),
            is_over: AtomicBool::new(false),
            connections: Mutex::default(),
        });
        let accepting = std::thread::spawn({
            let shared = Arc::clone(&shared);
            move || shared.accept(&listener)
        });
        Self {
            address,
            shared,
            accepting: Some(accepting),
        }
    }

    /// Starts a server that sends the given responses in order, then repeats the last one.
    ///
    /// # Panics
    /// Panics if `answers` is empty.
    pub fn in_sequence(answers: impl IntoIterator<Item = ScriptedResponse>) -> Self {
        let answers: Vec<ScriptedResponse> = answers.into_iter().collect();
        assert!(!answers.is_empty(), "a server needs an answer");
        Self::start(move |request| answers[request.number.min(answers.len() - 1)].clone())
    }

    /// Sets the models listed at `/v1/models`. Until this is called, a request for the list gets a "too busy" error.
    /// Requests for the list are not counted.
    pub fn set_models(&self, models: &[&str]) {
        let models = models.iter().map(|id| json!({"id": id, "object": "model"}));
        *self.shared.listed.lock() = Some(models.collect());
    }

    /// Sets the models listed at `/v1/models`, with an `owned_by` value such as `openai` or `vllm`.
    pub fn set_models_owned_by(&self, owner: &str, models: &[&str]) {
        let model = |id| json!({"id": id, "object": "model", "created": 1, "owned_by": owner});
        *self.shared.listed.lock() = Some(models.iter().map(model).collect());
    }

    /// Sets the whole entries of `/v1/models`. `/props` and `/model_info` repeat the first, and `/api/ps` all.
    pub fn set_model_entries(&self, entries: &[Value]) {
        *self.shared.listed.lock() = Some(entries.to_vec());
    }

    /// The base URL for clients.
    pub fn url(&self) -> String {
        format!("http://{}/v1", self.address)
    }

    /// The address that the server listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the token totals for responses that were sent completely.
    pub fn served(&self) -> Tokens {
        self.shared.counts.lock().served
    }

    /// Returns the token totals for responses that were interrupted.
    pub fn broken(&self) -> Tokens {
        self.shared.counts.lock().broken
    }

    /// Number of requests so far.
    pub fn calls_n(&self) -> usize {
        self.shared.counts.lock().requests.len()
    }

    /// The requests so far, in order of arrival.
    pub fn requests(&self) -> Vec<Request> {
        self.shared.counts.lock().requests.clone()
    }

    /// Returns the requests so far, except those that did not conform to the vendor's API documentation.
    pub fn valid_requests(&self) -> Vec<Request> {
        let mut requests = self.requests();
        requests.retain(|request| format::of(request).reject(request).is_none());
        requests
    }

    /// Number of requests in progress.
    pub fn in_flight(&self) -> usize {
        self.shared.in_flight.load(Ordering::SeqCst)
    }

    /// Peak number of concurrent requests so far.
    pub fn in_flight_max(&self) -> usize {
        self.shared.in_flight_max.load(Ordering::SeqCst)
    }
}

impl Drop for ModelServer {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::SeqCst);
        // Wake the accept thread.
        drop(TcpStream::connect(self.address));
        if let Some(accepting) = self.accepting.take() {
            let _ = accepting.join();
        }
        for connection in self.shared.connections.lock().drain(..) {
            let _ = connection.shutdown(Shutdown::Both);
        }
    }
}

impl Shared {
    fn accept(self: Arc<Self>, listener: &TcpListener) {
        for connection in listener.incoming() {
            if self.is_over.load(Ordering::SeqCst) {
                return;
            }
            let Ok(connection) = connection else { continue };
            let Ok(other) = connection.try_clone() else {
                continue;
            };
            self.connections.lock().push(other);
            let shared = Arc::clone(&self);
            std::thread::spawn(move || {
                // An I/O error affects only this connection's thread.
                let _ = shared.serve(&connection);
                let _ = connection.shutdown(Shutdown::Both);
            });
        }
    }

    /// Serves the requests on one connection, one after another.
    fn serve(&self, connection: &TcpStream) -> std::io::Result<()> {
        connection.set_nodelay(true)?;
        let mut reader = std::io::BufReader::new(connection);
        while let Some((path, headers, body)) = http::read(&mut reader)? {
            let route = path.split('?').next().unwrap_or_default();
            if ["/models", "/props", "/model_info", "/api/ps"]
                .iter()
                .any(|end| route.ends_with(end))
            {
                self.list(route, connection)?;
                continue;
            }
            let request = {
                let mut counts = self.counts.lock();
                let request = Request {
                    number: counts.requests.len(),
                    path,
                    headers,
                    body,
                };
                counts.requests.push(request.clone());
                request
            };
            let in_flight = self.in_flight.fetch_add(1, Ordering::SeqCst) + 1;
            self.in_flight_max.fetch_max(in_flight, Ordering::SeqCst);
            let answered = self.answer(&request, connection);
            self.in_flight.fetch_sub(1, Ordering::SeqCst);
            if !answered? {
                break;
            }
        }
        Ok(())
    }

    /// Responds with the list of models.
    fn list(&self, path: &str, connection: &TcpStream) -> std::io::Result<()> {
        let listed = self.listed.lock().clone();
        let (code, body) = match listed {
            None => (503, json!({"error": {"message": "busy"}})),
            Some(models) if ["/props", "/model_info"].contains(&path) => (200, models[0].clone()),
            Some(models) if path == "/api/ps" => (200, json!({"models": models})),
            Some(_) if path != "/v1/models" => (404, json!({"detail": "Not Found"})),
            Some(models) => (200, json!({"object": "list", "data": models})),
        };
        http::write_whole(
            connection,
            code,
            "application/json",
            &[],
            body.to_string().as_bytes(),
        )
    }

    /// Responds to a request according to the script. Returns whether the connection can be reused.
    fn answer(&self, request: &Request, connection: &TcpStream) -> std::io::Result<bool> {
        let format = format::of(request);
        let answer = format.reject(request).unwrap_or_else(|| (self.script)(request));
        self.send(request, answer, connection)
    }

    fn send(
        &self,
        request: &Request,
        answer: ScriptedResponse,
        connection: &TcpStream,
    ) -> std::io::Result<bool> {
        let format = format::of(request);
        let stream = |reply: &Reply| format.stream(request, &reply.generated_for(request));
        let break_off = |reply: &Reply, text: String| -> std::io::Result<bool> {
            self.count_broken(request, reply);
            http::begin_chunks(connection, "text/event-stream")?;
            http::write_chunk(connection, text.as_bytes())?;
            http::end_chunks(connection)?;
            Ok(true)
        };
        match answer {
            ScriptedResponse::Fault(fault) => {
                let (code, error) = format.fault(fault);
                let answer = format.status(code, error).with_header("retry-after", "0");
                self.send(request, answer.with_header("retry-after-ms", "5"), connection)
            }
            ScriptedResponse::Reply(reply) => self.reply(request, &reply, connection),
            ScriptedResponse::Status { code, headers, body } => {
                http::write_whole(connection, code, "application/json", &headers, body.as_bytes())?;
                Ok(true)
            }
            ScriptedResponse::Raw { content_type, body } => {
                http::write_whole(connection, 200, &content_type, &[], &body)?;
                Ok(true)
            }
            ScriptedResponse::Hang => {
                let mut reader = connection;
                // Block until the client disconnects or the server shuts down.
                while std::io::Read::read(&mut reader, &mut [0; 64])? > 0 {}
                Ok(false)
            }
            ScriptedResponse::BreakAfter { reply, bytes } => {
                self.count_broken(request, &reply);
                let EventStream {
                    first,
                    content,
                    finish,
                    last,
                    ..
                } = stream(&reply);
                let whole = [first, content, finish, last].concat().into_bytes();
                http::begin_chunks(connection, "text/event-stream")?;
                http::write_chunk(connection, &whole[..bytes.min(whole.len())])?;
                Ok(false)
            }
            ScriptedResponse::NoDone(reply) => break_off(&reply, stream(&reply).unfinished()),
            ScriptedResponse::ErrorInStream { reply, error } => {
                let stream = stream(&reply);
                break_off(&reply, stream.unfinished() + &format.error_event(&stream, error))
            }
            ScriptedResponse::FaultInStream { reply, fault } => {
                let stream = stream(&reply);
                break_off(
                    &reply,
                    stream.unfinished() + &format.fault_event(request, &stream, fault),
                )
            }
            ScriptedResponse::Slow {
                reply,
                comments,
                pause,
            } => {
                http::begin_chunks(connection, "text/event-stream")?;
                let mut stream = stream(&reply);
                for n in 0..comments {
                    self.pause(pause);
                    let sign = match n {
                        0 => std::mem::take(&mut stream.first),
                        _ => format.keep_alive(),
                    };
                    http::write_chunk(connection, sign.as_bytes())?;
                }
                self.pause(pause);
                self.stream_out(request, &reply, &stream, connection)
            }
        }
    }

    fn pause(&self, pause: Duration) {
        let begun = std::time::Instant::now();
        while begun.elapsed() < pause && !self.is_over.load(Ordering::SeqCst) {
            std::thread::park_timeout(
                pause
                    .saturating_sub(begun.elapsed())
                    .min(Duration::from_millis(50)),
            );
        }
    }

    fn count_broken(&self, request: &Request, reply: &Reply) {
        self.counts.lock().broken.add(Tokens::of(request, reply));
    }

    /// Counts a response as served before sending its last bytes, so that the count is up to date by the time the
    /// client has read the response.
    fn served(
        &self,
        request: &Request,
        reply: &Reply,
        send: impl FnOnce() -> std::io::Result<()>,
    ) -> std::io::Result<bool> {
        let tokens = Tokens::of(request, reply);
        self.counts.lock().served.add(tokens);
        let sent = send();
        if sent.is_err() {
            let mut counts = self.counts.lock();
            counts.served.subtract(tokens);
            counts.broken.add(tokens);
        }
        sent.map(|()| true)
    }

    fn reply(&self, request: &Request, reply: &Reply, connection: &TcpStream) -> std::io::Result<bool> {
        let (format, generated) = (format::of(request), reply.generated_for(request));
        if request.is_stream() {
            http::begin_chunks(connection, "text/event-stream")?;
            return self.stream_out(request, reply, &format.stream(request, &generated), connection);
        }
        if !reply.pause.is_zero() {
            let events = format.stream(request, &generated).content_events().count();
            self.pause(reply.pause * events as u32);
        }
        let body = format.whole(request, &generated).to_string();
        self.served(request, reply, || {
            http::write_whole(connection, 200, "application/json", &[], body.as_bytes())
        })
    }

    /// Streams a response with the last event in a chunk of its own.
    fn stream_out(
        &self,
        request: &Request,
        reply: &Reply,
        stream: &EventStream,
        connection: &TcpStream,
    ) -> std::io::Result<bool> {
        if reply.pause.is_zero() {
            http::write_chunk(connection, (stream.unfinished() + &stream.finish).as_bytes())?;
        } else {
            self.stream_slowly(stream, reply.pause, connection)
                .inspect_err(|_| self.count_broken(request, reply))?;
        }
        self.served(request, reply, || {
            http::write_chunk(connection, stream.last.as_bytes())?;
            http::end_chunks(connection)
        })
    }

    /// Sends all events but the last, with a pause before each event of the content.
    fn stream_slowly(
        &self,
        stream: &EventStream,
        pause: Duration,
        connection: &TcpStream,
    ) -> std::io::Result<()> {
        http::write_chunk(connection, stream.first.as_bytes())?;
        for event in stream.content_events() {
            self.pause(pause);
            http::write_chunk(connection, event.as_bytes())?;
        }
        http::write_chunk(connection, stream.finish.as_bytes())
    }
}
