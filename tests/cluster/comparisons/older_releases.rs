//! Tests a client that drives a comparison itself, as it does if it or its coordinator is of an older release.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;

use roundhouse_tests::fleet::Fleet;

use super::assert_has;
use super::study::{ALL_CALLS, BEFORE_STAGES, Study};
use crate::cluster::assert_code;

/// The fields `checks_workers` and `drives_comparisons` of a `ResolveRunReply`, both true.
const ABILITIES: [u8; 4] = [7 << 3, 1, 8 << 3, 1];

/// Forwards connections to a coordinator, which then seems unable to drive a comparison.
fn disguise(coordinator: String) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();

    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let mut server = TcpStream::connect(&coordinator).unwrap();
            let [from, to] = [&server, &client].map(|stream| {
                stream.set_nodelay(true).unwrap();
                stream.try_clone().unwrap()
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

#[test]
fn driving_client_gets_no_second_driver() {
    let study = Study::on(Fleet::start());
    let older = disguise(study.fleet.address().to_owned());
    let submit = |flags: &str| {
        let ran = study.fleet.place.shell(&format!(
            "coordinator {} --coordinator http://{older}",
            Study::submit_line(flags)
        ));
        assert_code(&ran, 0);
        ran.stderr + &ran.stdout
    };

    assert_has(&submit(""), "only its first stage");
    assert_eq!(study.finish(), BEFORE_STAGES);
    let output = submit("--wait");
    assert_has(
        &study.command("fetch paper", 0),
        "the coordinator has no conclusion",
    );

    study.submit("", 0);
    assert_eq!(
        (study.finish(), study.checks(), study.fleet.runs().len()),
        (ALL_CALLS, 4, 4)
    );
    assert_has(&output, &study.fetch());
}
