//! Runs a command in a terminal emulator, so that a test sees what a user sees.

use std::io::Read as _;
use std::process::{Child, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

use crate::{TestDir, wait_until};

/// Becomes the command, on a terminal of the given rows and columns. A child copies the output to the emulator.
const WRAPPER: &str = "
import contextlib, os, sys, termios
screen, terminal = os.openpty()
termios.tcsetwinsize(terminal, (int(sys.argv[1]), int(sys.argv[2])))
if os.fork() == 0:
    os.close(terminal)
    with contextlib.suppress(OSError):
        while text := os.read(screen, 4096):
            os.write(1, text)
    os._exit(0)
os.login_tty(terminal)
os.execv(sys.argv[3], sys.argv[3:])
";

/// So many rows that nothing scrolls away.
const ROWS: u16 = 200;

/// A terminal with a running `coordinator`. Dropping it kills the command.
pub struct EmulatedTerminal {
    command: Child,
    screen: Arc<Mutex<vt100::Parser>>,
    reader: Option<JoinHandle<()>>,
}

impl EmulatedTerminal {
    /// Starts `coordinator` with the arguments in `words`.
    pub fn start(place: &TestDir, columns: u16, words: &str) -> Self {
        let mut command = place
            .command("python3".as_ref())
            .args(["-c", WRAPPER, &ROWS.to_string(), &columns.to_string()])
            .arg(crate::coordinator())
            .args(words.split_whitespace())
            .env("TERM", "xterm-256color")
            .stdout(Stdio::piped())
            .spawn()
            .expect("Python starts");
        let mut output = command.stdout.take().expect("the output is piped");

        let [rows, columns] = [ROWS, columns].map(|size| size.try_into().expect("a terminal is not empty"));
        let screen = Arc::new(Mutex::new(vt100::Parser::new(rows, columns, 0)));
        let shared = Arc::clone(&screen);
        let reader = std::thread::spawn(move || {
            let mut bytes = [0; 4_096];
            while let Ok(length @ 1..) = output.read(&mut bytes) {
                let mut screen = shared.lock().unwrap_or_else(PoisonError::into_inner);
                screen.process(&bytes[..length]);
            }
        });
        Self {
            command,
            screen,
            reader: Some(reader),
        }
    }

    /// Returns the text on the screen, with each wrapped line as one.
    pub fn text(&self) -> String {
        let parser = self.screen.lock().unwrap_or_else(PoisonError::into_inner);
        parser.screen().contents()
    }

    /// Waits until the screen shows `part`.
    pub fn wait_for(&self, part: &str) {
        wait_until(&format!("the terminal shows `{part}`"), || {
            self.text().contains(part)
        });
    }

    /// Waits for the command to succeed, and returns the text that it leaves.
    pub fn final_text(mut self) -> String {
        let status = self.command.wait().expect("the command is a child");
        let reader = self.reader.take().expect("only this function takes it");
        reader.join().expect("the emulator accepts any output");

        let text = self.text();
        assert!(status.success(), "{text}");
        text
    }
}

impl Drop for EmulatedTerminal {
    #[expect(clippy::print_stderr, reason = "the screen explains a failed test")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the terminal shows:\n{}", self.text());
        }

        // Both fail only if the command has ended.
        let _ = self.command.kill();
        let _ = self.command.wait();
    }
}
