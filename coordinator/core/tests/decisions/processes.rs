//! Tests of two processes with the same worker id. This happens with a copied data directory, a cloned machine, or a
//! restart before the old link is known to be lost.

use roundhouse_core::{Effects, Event, LinkId};
use roundhouse_proto::link::{CoordMsg, Hello};
use roundhouse_proto::{ProcessId, Role};

use crate::expected::*;
use crate::spec::*;

/// Builds the `Hello` of process `n` of worker 1.
fn process(n: u8) -> Box<Hello> {
    let mut hello = hello(1, 1, 0);
    // Any unique id will do.
    hello.process = ProcessId(worker(n).0);
    hello
}

/// Sets up a coordinator where process 1 holds a session on link 1.
fn held_by_the_first() -> TestBench {
    let mut bench = TestBench::new();
    bench.on(submitted(&spec(2, |_| {})));
    bench.join_as(1, process(1));
    bench.on(started_at(1, lease(1)));
    bench
}

/// Whether the only effect is to reject the worker on link 2, with a reason and a request to retry later.
fn is_turned_away(effects: &Effects) -> bool {
    use roundhouse_core::Command::{Close, Send};
    let link = LinkId(2);
    match &effects.commands[..] {
        [
            Send {
                link: on,
                msg: CoordMsg::Restarting {
                    reason: Some(reason), ..
                },
            },
            Close { link: closed },
        ] => (*on, *closed) == (link, link) && reason.contains("--data-dir") && effects.writes.is_empty(),
        _ => false,
    }
}

#[test]
fn duplicate_of_connected_process_is_rejected() {
    let mut bench = held_by_the_first();
    for _ in 0..20 {
        bench.pass(2_000);
        bench.on(ping(1));
        bench.expect_nothing(Event::Ticked);
        let effects = bench.on(joined(2, process(2)));
        assert!(is_turned_away(&effects), "{effects:?}");
        bench.expect_nothing(inventory(2, &[]));
        bench.expect_nothing(credit(2, Role::Gen, 1));
        bench.expect_nothing(lost(2));
    }
    let effects = bench.on(session(1, generate(1), lease(1), 1, coder_reply(1, 0)));
    assert_eq!(effects.commands, [ack(1, lease(1), 1)]);
}

#[test]
fn restarted_process_joins_after_old_link_ends() {
    let is_lost = |bench: &mut TestBench| drop(bench.on(lost(1)));
    let is_silent = |bench: &mut TestBench| {
        for _ in 0..6 {
            bench.pass(2_000);
            bench.on(Event::Ticked);
        }
    };
    let ends: [&dyn Fn(&mut TestBench); 2] = [&is_lost, &is_silent];
    for end in ends {
        let mut bench = held_by_the_first();
        assert!(is_turned_away(&bench.on(joined(2, process(2)))));
        end(&mut bench);
        bench.on(joined(3, process(2)));
        bench.on(inventory(3, &[]));
        let effects = bench.on(credit(3, Role::Gen, 1));
        assert_eq!(granted(&effects, 3), [generate(1)]);
    }
}

#[test]
fn same_process_replaces_its_link_immediately() {
    let mut bench = held_by_the_first();
    let effects = bench.on(joined(2, process(1)));
    assert_eq!(effects.commands.first(), Some(&close(1)));
    bench.expect_nothing(inventory(2, &[running(generate(1), lease(1))]));
}
