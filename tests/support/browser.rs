//! A headless Chromium with one tab. It is driven through the DevTools pipe, which carries NUL-terminated JSON messages
//! on file descriptors 3 and 4.

use std::io::{BufRead, BufReader, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};

use crate::processes::{kill_9, tree};
use crate::skip::Need;
use crate::{TestDir, host, wait_until};

/// The timeout for a browser response. The browser's first launch can be slow on a busy host.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(90);
/// The command that starts Chromium. Chromium's own sandbox is disabled because it does not work as root. Name
/// resolution is disabled, so the browser can reach only this host.
const COMMAND: &str = "exec chromium --headless --no-sandbox --disable-gpu --remote-debugging-pipe --user-data-dir=. \
    --disable-background-networking --disable-component-update --disable-extensions --no-proxy-server --no-startup-window \
    --host-resolver-rules='MAP * ~NOTFOUND, EXCLUDE 127.0.0.1' --accept-lang=en 3<&0 4>&0";

/// A running browser, which is killed on drop.
pub struct Browser {
    child: Child,
    pipe: BufReader<UnixStream>,
    session: Option<Value>,
    calls_n: u64,
    /// The URL of every request that the tab has made.
    pub requests: Vec<String>,
    /// Exceptions, dialogs and console errors, such as Content Security Policy violations.
    pub errors: Vec<Value>,
    _profile: TestDir,
    _interfaces: MutexGuard<'static, ()>,
}

/// Chromium cancels its requests when the host's network interfaces change. A test that changes them holds this lock.
pub static NETWORK_INTERFACES: Mutex<()> = Mutex::new(());

impl Browser {
    /// Starts the browser. Skips the current test if Chromium is not installed.
    pub fn start() -> Option<Self> {
        if !host::has_program(Need::BROWSER, "chromium") {
            return None;
        }
        let interfaces = NETWORK_INTERFACES.lock();
        let profile = TestDir::new();
        let (ours, theirs) = UnixStream::pair().expect("a socket pair");
        ours.set_read_timeout(Some(ANSWER_TIMEOUT))
            .expect("the timeout is nonzero");
        let child = profile
            .command(Path::new("sh"))
            .args(["-c", COMMAND])
            .envs([("HOME", profile.path()), ("TMPDIR", profile.path())])
            .stdin(OwnedFd::from(theirs))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("a shell starts");
        let mut browser = Self {
            child,
            _interfaces: interfaces,
            pipe: BufReader::new(ours),
            session: None,
            calls_n: 0,
            requests: Vec::new(),
            errors: Vec::new(),
            _profile: profile,
        };
        let tab = browser.call("Target.createTarget", &json!({"url": "about:blank"}));
        let attach = json!({"targetId": tab["targetId"], "flatten": true});
        browser.session = Some(browser.call("Target.attachToTarget", &attach)["sessionId"].take());
        for domain in ["Page", "Runtime", "Log", "Network"] {
            browser.call(&format!("{domain}.enable"), &json!({}));
        }
        Some(browser)
    }

    /// Navigates to `url` and waits for the page to load.
    pub fn open(&mut self, url: &str) {
        self.load("Page.navigate", &json!({"url": url}));
    }

    /// Clicks the first element that a CSS selector matches, and waits for the next page.
    pub fn click(&mut self, selector: &str) {
        let click = format!("document.querySelector({}).click()", json!(selector));
        self.load("Runtime.evaluate", &json!({"expression": click}));
    }

    /// Evaluates a JavaScript expression. Returns null if the evaluation fails.
    pub fn value(&mut self, expression: &str) -> Value {
        let asked = json!({"expression": expression, "returnByValue": true});
        self.call("Runtime.evaluate", &asked)["result"]["value"].take()
    }

    /// Waits until a JavaScript expression is true.
    pub fn wait_for(&mut self, condition: &str) {
        wait_until(condition, || self.value(condition) == true);
    }

    /// Calls a DevTools protocol method, and records the events that arrive before the result.
    pub fn call(&mut self, method: &str, params: &Value) -> Value {
        self.calls_n += 1;
        let mut call = json!({"id": self.calls_n, "method": method, "params": params});
        if let Some(session) = &self.session {
            call["sessionId"] = session.clone();
        }
        self.pipe
            .get_mut()
            .write_all(format!("{call}\0").as_bytes())
            .expect("the browser is running");
        loop {
            let mut bytes = Vec::new();
            self.pipe.read_until(0, &mut bytes).expect("the browser responds");
            assert_eq!(bytes.pop(), Some(0), "the browser has exited");
            let mut message: Value = serde_json::from_slice(&bytes).expect("the browser sends valid JSON");
            let params = message["params"].take();
            match message["method"].as_str() {
                None => return message["result"].take(),
                Some("Network.requestWillBeSent") => self
                    .requests
                    .extend(params["request"]["url"].as_str().map(str::to_owned)),
                Some("Runtime.exceptionThrown" | "Page.javascriptDialogOpening") => self.errors.push(params),
                Some("Log.entryAdded") if params["entry"]["level"] == "error" => self.errors.push(params),
                Some(_) => {}
            }
        }
    }

    fn load(&mut self, method: &str, params: &Value) {
        self.value("window.isLeft = true");
        let result = self.call(method, params);
        assert!(result["exceptionDetails"].is_null(), "{params}: {result}");
        self.wait_for("!window.isLeft && document.readyState == 'complete'");
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        tree(self.child.id()).into_iter().for_each(kill_9);
        let _ = self.child.wait();
    }
}
