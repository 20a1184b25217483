//! Sockets between the processes of a sandbox: one datagram per message, open files beside it.
//!
//! In and out: any serde type as JSON, and up to [`FILES_MAX`] files. Both ends are the same binary, so there is no
//! version to agree on; a message that does not decode is an error. Fork servers may be written in any language and
//! have a protocol of their own (`init::server`), which uses [`send`] only.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, ReturnFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, SocketFlags, SocketType, recvmsg, sendmsg, socketpair,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Longest message, in bytes; below the default send buffer of a Unix socket.
const MESSAGE_BYTES_MAX: usize = 128 << 10;
/// Most files beside one message: standard input, output and error.
pub(crate) const FILES_MAX: usize = 4;

/// One end of a pair of sockets.
pub(crate) struct Channel {
    socket: OwnedFd,
    buffer: Vec<u8>,
}

/// A pair of connected sockets, closed on execution.
pub(crate) fn pair() -> io::Result<(OwnedFd, OwnedFd)> {
    Ok(socketpair(
        AddressFamily::UNIX,
        SocketType::SEQPACKET,
        SocketFlags::CLOEXEC,
        None,
    )?)
}

/// The bytes of a message.
///
/// # Errors
/// When it is longer than a message may be.
pub(crate) fn encode(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let bytes = serde_json::to_vec(message)?;
    if bytes.len() > MESSAGE_BYTES_MAX {
        let length = bytes.len();
        let why = format!("a message of {length} bytes is longer than {MESSAGE_BYTES_MAX}");
        return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
    }
    Ok(bytes)
}

/// Sends one datagram. When the peer has ended this is an error, never a signal.
pub(crate) fn send(socket: BorrowedFd<'_>, bytes: &[u8], files: &[BorrowedFd<'_>]) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES_MAX))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !files.is_empty() && !control.push(SendAncillaryMessage::ScmRights(files)) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let bytes = [IoSlice::new(bytes)];
    loop {
        match sendmsg(socket, &bytes, &mut control, SendFlags::NOSIGNAL) {
            Ok(_) => return Ok(()),
            Err(Errno::INTR) => {}
            // The peer ended with messages unread.
            Err(Errno::CONNRESET) => return Err(io::ErrorKind::BrokenPipe.into()),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Waits until `fd` can be read; false after a timeout.
pub(crate) fn can_be_read(fd: impl AsFd, within: Duration) -> io::Result<bool> {
    let until = Instant::now() + within;
    loop {
        let left = until.saturating_duration_since(Instant::now());
        match poll(&mut [PollFd::new(&fd, PollFlags::IN)], Some(&timespec(left))) {
            Ok(0) => return Ok(false),
            Ok(_) => return Ok(true),
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// A duration in the form that `poll` takes.
pub(crate) fn timespec(time: Duration) -> Timespec {
    Timespec {
        tv_sec: time.as_secs().try_into().unwrap_or(i64::MAX),
        tv_nsec: time.subsec_nanos().into(),
    }
}

impl Channel {
    pub(crate) fn new(socket: OwnedFd) -> Self {
        Self {
            socket,
            buffer: vec![0; MESSAGE_BYTES_MAX],
        }
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }

    /// Sends one message.
    ///
    /// # Errors
    /// When it is too long or the peer has ended.
    pub(crate) fn send(&self, message: &impl Serialize, files: &[BorrowedFd<'_>]) -> io::Result<()> {
        send(self.fd(), &encode(message)?, files)
    }

    /// Waits for one message with its files; `None` when the peer has ended.
    ///
    /// # Errors
    /// When the message is not a `T`.
    pub(crate) fn receive<T: DeserializeOwned>(&mut self) -> io::Result<Option<(T, Vec<OwnedFd>)>> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES_MAX))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let received = loop {
            let mut bytes = [IoSliceMut::new(&mut self.buffer)];
            match recvmsg(&self.socket, &mut bytes, &mut control, RecvFlags::CMSG_CLOEXEC) {
                Ok(received) => break received,
                Err(Errno::INTR) => {}
                Err(Errno::CONNRESET) => return Ok(None),
                Err(error) => return Err(error.into()),
            }
        };
        let mut files = Vec::new();
        for message in control.drain() {
            if let RecvAncillaryMessage::ScmRights(rights) = message {
                files.extend(rights);
            }
        }
        if received
            .flags
            .intersects(ReturnFlags::TRUNC | ReturnFlags::CTRUNC)
        {
            let why = "the system truncated a message";
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        match received.bytes {
            0 => Ok(None),
            length => Ok(Some((serde_json::from_slice(&self.buffer[..length])?, files))),
        }
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::fs::File;

    use super::*;
    use crate::message::Request;

    #[test]
    fn a_message_arrives_with_its_files() {
        let (one, other) = pair().unwrap();
        let (one, mut other) = (Channel::new(one), Channel::new(other));
        let file = crate::seal(b"inside").unwrap();
        let message = ("x".repeat(70_000), u64::MAX);
        one.send(&message, &[file.as_fd()]).unwrap();
        let (received, files) = other.receive::<(String, u64)>().unwrap().unwrap();
        assert!(received == message);
        let again = crate::reopen(files[0].as_fd()).unwrap();
        let text = std::io::read_to_string(File::from(again)).unwrap();
        assert_eq!((files.len(), text.as_str()), (1, "inside"));
    }

    #[test]
    fn a_message_that_is_too_long_or_of_another_type_is_an_error() {
        let (one, other) = pair().unwrap();
        let (one, mut other) = (Channel::new(one), Channel::new(other));
        let error = one.send(&"x".repeat(MESSAGE_BYTES_MAX), &[]).unwrap_err();
        assert_eq!(
            error.to_string(),
            "a message of 131074 bytes is longer than 131072"
        );
        for bytes in [
            &b"{\"Kill\":{\"seq\":1}"[..],
            b"{\"Kill\":{\"seq\":1,\"more\":1}}",
            b"\"Kill\"",
            b"\xff",
        ] {
            send(one.fd(), bytes, &[]).unwrap();
            assert!(other.receive::<Request>().is_err(), "{}", bytes.escape_ascii());
        }
        one.send(&Request::Kill { seq: 1 }, &[]).unwrap();
        let (received, _) = other.receive::<Request>().unwrap().unwrap();
        assert_eq!(received, Request::Kill { seq: 1 });
    }

    #[test]
    fn a_peer_that_has_ended_reads_as_none_and_writes_as_an_error() {
        let (one, other) = pair().unwrap();
        drop(other);
        let mut one = Channel::new(one);
        assert!(one.receive::<()>().unwrap().is_none());
        assert_eq!(one.send(&(), &[]).unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }
}
