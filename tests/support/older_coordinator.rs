//! Makes a coordinator look like one of an older release, so that a client drives a comparison itself.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;

/// The fields `checks_workers` and `drives_comparisons` of a `ResolveRunReply`, both true.
const ABILITIES: [u8; 4] = [7 << 3, 1, 8 << 3, 1];

/// Forwards connections to a coordinator, which then seems unable to drive a comparison. Returns the new address.
pub fn disguise(coordinator: String) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("a bound socket");

    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let mut server = TcpStream::connect(&coordinator).expect("the coordinator listens");
            let [from, to] = [&server, &client].map(|stream| {
                stream.set_nodelay(true).expect("an open socket");
                stream.try_clone().expect("an open socket")
            });

            thread::spawn(|| forward_replies(from, to));
            thread::spawn(move || io::copy(&mut client, &mut server).and(server.shutdown(Shutdown::Both)));
        }
    });
    address
}

/// A short reply arrives in one read, since the client makes one request at a time.
fn forward_replies(mut from: TcpStream, mut to: TcpStream) -> io::Result<()> {
    let mut buffer = vec![0; 1 << 16];
    while let length @ 1.. = from.read(&mut buffer)? {
        if let Some(start) = buffer[..length].windows(4).position(|bytes| bytes == ABILITIES) {
            buffer[start + 3] = 0;
        }
        to.write_all(&buffer[..length])?;
    }
    Ok(())
}
