//! The user's terminal, on which a local run of one sample shows the method's log and reads a debugger's commands.
//!
//! The method's process group is in the background, so reading the terminal would stop it with SIGTTIN. Instead, the
//! worker stays in the foreground with its coordinator, and relays both directions. Ctrl-C thus still reaches the
//! coordinator, and a killed debugger cannot leave the terminal in raw mode.

use std::io::{self, ErrorKind};

use rustix::fs::{Mode, OFlags};
use tokio::net::unix::pipe::{Receiver, Sender};

/// The longest line that a Linux terminal delivers.
const LINE_BYTES_MAX: usize = 4_096;

/// The controlling terminal of this process. Tokio's types for pipes work with any non-blocking descriptor.
pub(super) struct DebugTerminal {
    input: Receiver,
    output: Sender,
}

impl DebugTerminal {
    /// Opens the terminal anew, because the shell would notice if its own descriptor became non-blocking.
    pub(super) fn open() -> io::Result<Self> {
        let open = |access: OFlags| {
            let flags = access | OFlags::NONBLOCK | OFlags::CLOEXEC;
            rustix::fs::open("/dev/tty", flags, Mode::empty())
        };

        Ok(Self {
            input: Receiver::from_owned_fd_unchecked(open(OFlags::RDONLY)?)?,
            output: Sender::from_owned_fd_unchecked(open(OFlags::WRONLY)?)?,
        })
    }

    /// Shows a piece of the log. It may quote a model, so it loses the characters that would control the terminal.
    pub(super) async fn show(&self, text: &str) -> io::Result<()> {
        let text = text.replace(|c: char| c.is_control() && !"\n\r\t".contains(c), " ");

        let mut rest = text.as_bytes();
        while !rest.is_empty() {
            self.output.writable().await?;
            match self.output.try_write(rest) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                written => rest = &rest[written?..],
            }
        }
        Ok(())
    }

    /// Waits for the next line that the user types. It is empty after Ctrl-D.
    ///
    /// # Cancel safety
    /// This method is cancel safe: an unread line stays in the terminal.
    pub(super) async fn read_line(&self) -> io::Result<String> {
        // After a short read, `AsyncRead` would wait for new input, although further pasted lines may be there already.
        let mut line = vec![0; LINE_BYTES_MAX];
        loop {
            self.input.readable().await?;
            match self.input.try_read(&mut line) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                length => return Ok(String::from_utf8_lossy(&line[..length?]).into_owned()),
            }
        }
    }
}
