//! Tests of the messages to workers and users about calls that are paused, silent or broken.

use roundhouse_core::{Command, Event, LinkId, ProgressEvent};
use roundhouse_proto::link::{CallEnd, CallProgress, CoordMsg, OutputVisibility, WorkerMsg};

use crate::expected::*;
use crate::spec::*;

const SERVER: u64 = 7;
const OTHER_SERVER: u64 = 8;

/// Starts three workers with one call each. The first two share a server.
fn calling() -> TestBench {
    let mut bench = TestBench::new();
    bench.on(submitted(&paid(3, |_| {})));

    for (number, server) in [(1, SERVER), (2, SERVER), (3, OTHER_SERVER)] {
        let mut hello = local(number, 1);
        hello.endpoints[0].server = Some(server);
        let link = number.into();
        bench.join_as(link, hello);
        bench.on(call_request(link, lease(link), 1));
    }
    bench
}

fn progressed(link: u64, chunks_n: u64, silent_minutes: u64) -> Event {
    let progress = CallProgress {
        call: 1,
        silent_ms: silent_minutes * 60_000,
        chunks_n,
        answer_tokens: 0,
        visibility: OutputVisibility::Unknown,
    };
    Event::Received {
        link: LinkId(link),
        msg: WorkerMsg::CallsProgressed {
            calls: vec![progress],
        },
    }
}

fn timed_out(link: u64, visibility: Option<OutputVisibility>) -> Event {
    let end = CallEnd {
        is_broken: true,
        error: Some("see `--next-token-timeout`".to_owned()),
        has_remedy: true,
        visibility,
        ..CallEnd::default()
    };
    Event::Received {
        link: LinkId(link),
        msg: WorkerMsg::CallEnded { call: 1, end },
    }
}

/// Returns whether each worker is notified that its server is active.
fn notified(bench: &mut TestBench) -> [bool; 3] {
    [1, 2, 3].map(|link| match &bench.on(ping(link)).commands[..] {
        [
            Command::Send {
                msg: CoordMsg::Pong { active_endpoints, .. },
                ..
            },
        ] => active_endpoints == &["local"],
        other => panic!("{other:?}"),
    })
}

fn warnings(bench: &mut TestBench, event: Event) -> Vec<String> {
    let warning_of = |command| match command {
        Command::Notify {
            progress: ProgressEvent::Warning(warning),
            ..
        } => Some(warning.to_string()),
        _ => None,
    };
    bench
        .on(event)
        .commands
        .into_iter()
        .filter_map(warning_of)
        .collect()
}

#[test]
fn new_tokens_reach_the_servers_other_workers() {
    let mut bench = calling();
    bench.on(progressed(1, 5, 0));
    assert_eq!(notified(&mut bench), [false, true, false]);
    assert_eq!(bench.coordinator.active_servers(), [SERVER]);

    for _ in 0..3 {
        bench.pass(2_000);
        bench.on(progressed(1, 5, 0));
        bench.on(Event::Ticked);
    }
    assert_eq!(notified(&mut bench), [false; 3]);
}

#[test]
fn news_of_another_run_is_not_echoed() {
    let mut bench = calling();
    bench.on(Event::ServersHeard {
        servers: vec![SERVER],
    });

    assert_eq!(notified(&mut bench), [true, true, false]);
    assert!(bench.coordinator.active_servers().is_empty());
}

#[test]
fn half_an_hour_of_silence_warns_once() {
    let mut bench = calling();
    assert!(warnings(&mut bench, progressed(1, 0, 29)).is_empty());

    let first = warnings(&mut bench, progressed(1, 0, 30));
    assert!(
        matches!(&first[..], [text] if text.contains("`--first-token-timeout`")),
        "{first:?}"
    );
    assert!(warnings(&mut bench, progressed(2, 0, 31)).is_empty());
}

#[test]
fn only_the_first_begun_answer_warns() {
    let mut bench = calling();
    let begun = Some(OutputVisibility::Shown);
    let expected = "an unfinished answer was discarded, and may still be billed: see `--next-token-timeout`";

    assert!(warnings(&mut bench, timed_out(1, None)).is_empty());
    assert_eq!(warnings(&mut bench, timed_out(2, begun)), [expected]);
    assert!(warnings(&mut bench, timed_out(3, begun)).is_empty());
}
