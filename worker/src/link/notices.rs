//! User-facing messages about the connection to the coordinator, one line each on stderr.

use std::time::{Duration, Instant};

use roundhouse_proto::amounts::counted;
use roundhouse_runtime::log::Message;
use roundhouse_text::number;

use crate::log::print_message;
use crate::outbox::OutboxSize;

/// How long the coordinator may be unreachable before the user sees a warning.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(1);
/// How long the coordinator may be unreachable before the user is told what to do if it is permanently gone.
const GONE_AFTER: Duration = Duration::from_secs(10 * 60);

/// Whether the worker shares stderr with another writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StderrSharing {
    /// Only this worker writes to stderr, so it reports all changes.
    Own,
    /// A run shows its progress on the same stderr, so the worker reports only problems.
    Shared,
}

/// A change in the connection state.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LinkEvent<'a> {
    /// The worker connected, and resent an outbox of this size.
    Joined(OutboxSize),
    /// The connection was lost.
    Lost,
    /// A connection attempt failed.
    Unreachable(&'a str),
    /// The coordinator does not accept this worker yet.
    NotYetAccepted(&'a str),
    /// The coordinator refuses this worker after having accepted it earlier.
    Refused(&'a str),
}

/// The connection state, and how much of it has been reported to the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReportedState {
    Up,
    Down {
        since: Instant,
        /// Whether the worker was connected before.
        was_up: bool,
        is_reported: bool,
        /// Whether the user has seen the hint on what to do if the coordinator is permanently gone.
        is_hinted: bool,
    },
    /// The worker was connected before, but the coordinator now refuses it.
    Refused,
}

/// Reports the state of a worker's connection to the user.
#[derive(Debug)]
pub struct ConnectionNotices {
    console: StderrSharing,
    /// Address of the coordinator.
    coordinator: String,
    worker: String,
    reported: ReportedState,
}

impl ConnectionNotices {
    /// Creates the reporter for a worker that starts connecting at `now`. `worker` is a description such as `host-1
    /// (gen 8)`.
    pub fn new(console: StderrSharing, coordinator: String, worker: String, now: Instant) -> Self {
        Self {
            console,
            coordinator,
            worker,
            reported: ReportedState::Down {
                since: now,
                was_up: false,
                is_reported: false,
                is_hinted: false,
            },
        }
    }

    /// Prints a message about an event if the user needs to know about it.
    pub(crate) fn report(&mut self, event: LinkEvent<'_>) {
        if let Some(message) = self.message(Instant::now(), event) {
            print_message(message);
        }
    }

    fn hint_if_gone(&self) -> Message {
        let coordinator = &self.coordinator;
        let minutes = GONE_AFTER.as_secs() / 60;
        Message::warning(format!(
            "no connection to the coordinator at {coordinator} for {minutes} minutes, still retrying"
        ))
        .hint(
            "if it has moved, stop this worker, which keeps its results, and run the same `worker join` \
             with the new address; if the coordinator no longer exists, just stop this worker",
        )
    }

    fn message(&mut self, now: Instant, event: LinkEvent<'_>) -> Option<Message> {
        let coordinator = &self.coordinator;
        match event {
            LinkEvent::Joined(resent) => self.on_joined(now, resent),
            LinkEvent::Lost => self.on_lost(now),
            LinkEvent::Refused(why) => self.on_refused(why),
            LinkEvent::Unreachable(why) => {
                let warning = format!("cannot reach the coordinator at {coordinator}, retrying: {why}");
                self.on_failed_attempt(now, warning)
            }
            LinkEvent::NotYetAccepted(why) => {
                let warning = format!("{coordinator} does not accept this worker yet, retrying: {why}");
                self.on_failed_attempt(now, warning)
            }
        }
    }

    fn on_joined(&mut self, now: Instant, resent: OutboxSize) -> Option<Message> {
        let before = std::mem::replace(&mut self.reported, ReportedState::Up);
        if self.console == StderrSharing::Shared {
            return None;
        }

        let (again, away_s) = match before {
            ReportedState::Up => return None,
            ReportedState::Down { was_up: false, .. } => ("", 0),
            ReportedState::Down { since, .. } => (" again", now.duration_since(since).as_secs()),
            ReportedState::Refused => (" again", 0),
        };
        let after = match away_s {
            0 => String::new(),
            _ => format!(" after {away_s} s"),
        };

        let coordinator = &self.coordinator;
        let worker = &self.worker;
        let resent = resent_text(resent);
        Some(format!("joined {coordinator}{again} as {worker}{after}{resent}").into())
    }

    fn on_lost(&mut self, now: Instant) -> Option<Message> {
        let is_reported = self.console == StderrSharing::Own;
        self.reported = ReportedState::Down {
            since: now,
            was_up: true,
            is_reported,
            is_hinted: false,
        };
        if !is_reported {
            return None;
        }

        let coordinator = &self.coordinator;
        let lost = format!("lost the connection to the coordinator at {coordinator}");
        Some(format!("{lost}; jobs keep running, reconnecting").into())
    }

    fn on_refused(&mut self, why: &str) -> Option<Message> {
        if self.reported == ReportedState::Refused {
            return None;
        }
        self.reported = ReportedState::Refused;

        let coordinator = &self.coordinator;
        Some(Message::warning(format!(
            "{coordinator} no longer accepts this worker, retrying: {why}\n\
             note: its results are kept; a new access file or credential in the place of the old one is picked \
             up automatically"
        )))
    }

    /// Returns `warning` once the connection has been down for a while, and a hint much later. Each appears only once.
    fn on_failed_attempt(&mut self, now: Instant, warning: String) -> Option<Message> {
        let ReportedState::Down {
            since,
            is_reported,
            is_hinted,
            ..
        } = &mut self.reported
        else {
            return None;
        };
        let away = now.duration_since(*since);

        if self.console == StderrSharing::Own && away >= GONE_AFTER && !*is_hinted {
            *is_hinted = true;
            *is_reported = true;
            return Some(self.hint_if_gone());
        }
        if away >= UNREACHABLE_AFTER && !*is_reported {
            *is_reported = true;
            return Some(Message::warning(warning));
        }
        None
    }
}

fn resent_text(resent: OutboxSize) -> String {
    if resent.messages == 0 {
        return String::new();
    }

    let messages = counted(resent.messages, "unacknowledged message");
    match resent.file_bytes {
        0 => format!("; resent {messages}"),
        bytes => format!("; resent {messages} ({} on disk)", number::bytes(bytes)),
    }
}

/// Returns the innermost cause of a connection failure, which is the most specific one.
pub(crate) fn cause(status: &tonic::Status) -> String {
    let mut cause: &dyn std::error::Error = status;
    while let Some(source) = cause.source() {
        cause = source;
    }

    if cause.is::<tonic::Status>() {
        status.message().to_owned()
    } else {
        cause.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joined(messages: usize, file_bytes: u64) -> LinkEvent<'static> {
        LinkEvent::Joined(OutboxSize { messages, file_bytes })
    }

    impl ConnectionNotices {
        fn line(&mut self, now: Instant, event: LinkEvent<'_>) -> Option<String> {
            self.message(now, event).map(|message| message.text)
        }
    }

    fn notices(console: StderrSharing, now: Instant) -> ConnectionNotices {
        ConnectionNotices::new(console, "http://h:1".to_owned(), "host-1 (gen 8)".to_owned(), now)
    }

    #[test]
    fn each_connection_change_is_reported_once() {
        let now = Instant::now();
        let later = now + UNREACHABLE_AFTER;
        let mut notices = notices(StderrSharing::Own, now);
        assert_eq!(notices.line(now, LinkEvent::Unreachable("refused")), None);
        assert_eq!(
            notices.line(later, LinkEvent::Unreachable("refused")).as_deref(),
            Some("warning: cannot reach the coordinator at http://h:1, retrying: refused")
        );
        assert_eq!(notices.line(later, LinkEvent::Unreachable("refused")), None);
        assert_eq!(
            notices.line(later, joined(1, 0)).as_deref(),
            Some("joined http://h:1 as host-1 (gen 8); resent 1 unacknowledged message")
        );
        assert_eq!(
            notices.line(now, LinkEvent::Lost).as_deref(),
            Some("lost the connection to the coordinator at http://h:1; jobs keep running, reconnecting")
        );
        assert_eq!(notices.line(later, LinkEvent::Unreachable("refused")), None);
        assert_eq!(
            notices
                .line(later + Duration::from_secs(12), joined(3, 12 << 10))
                .as_deref(),
            Some(
                "joined http://h:1 again as host-1 (gen 8) after 13 s; resent 3 unacknowledged messages (12.0 \
                 KiB on disk)"
            )
        );
        assert!(notices.line(later, LinkEvent::Lost).is_some());
        assert_eq!(
            notices.line(later, joined(0, 0)).as_deref(),
            Some("joined http://h:1 again as host-1 (gen 8)")
        );
    }

    #[test]
    fn hint_is_printed_once_during_long_outage() {
        let now = Instant::now();
        for (console, is_hinted) in [(StderrSharing::Own, true), (StderrSharing::Shared, false)] {
            let mut notices = notices(console, now);
            notices.line(now, joined(0, 0));
            notices.line(now, LinkEvent::Lost);
            notices.line(now + UNREACHABLE_AFTER, LinkEvent::Unreachable("refused"));
            let reported = notices.line(now + GONE_AFTER, LinkEvent::Unreachable("refused"));
            assert_eq!(
                reported.is_some_and(|line| line.contains("hint: if it has moved")),
                is_hinted
            );
            assert_eq!(
                notices.line(now + GONE_AFTER * 2, LinkEvent::Unreachable("refused")),
                None
            );
        }
    }

    #[test]
    fn refusal_after_connecting_is_reported_once() {
        let now = Instant::now();
        let mut notices = notices(StderrSharing::Own, now);
        notices.line(now, joined(0, 0));
        notices.line(now, LinkEvent::Lost);
        let reported = notices
            .line(now, LinkEvent::Refused("revoked\nhint: ask"))
            .unwrap_or_default();
        assert!(
            reported.starts_with(
                "warning: http://h:1 no longer accepts this worker, retrying: revoked\nhint: ask\n"
            ),
            "{reported}"
        );
        assert_eq!(notices.line(now, LinkEvent::Refused("revoked")), None);
        let later = now + UNREACHABLE_AFTER;
        assert_eq!(notices.line(later, LinkEvent::Unreachable("refused")), None);
        assert_eq!(
            notices.line(now, joined(0, 0)).as_deref(),
            Some("joined http://h:1 again as host-1 (gen 8)")
        );
    }

    #[test]
    fn lasting_refusal_at_startup_is_reported_once() {
        let now = Instant::now();
        let later = now + UNREACHABLE_AFTER;
        let mut notices = notices(StderrSharing::Own, now);
        assert_eq!(
            notices.line(now, LinkEvent::NotYetAccepted("another is joined")),
            None
        );
        assert_eq!(
            notices
                .line(later, LinkEvent::NotYetAccepted("another is joined\nhint: go"))
                .as_deref(),
            Some(
                "warning: http://h:1 does not accept this worker yet, retrying: another is joined\nhint: go"
            )
        );
        assert_eq!(
            notices.line(later, LinkEvent::NotYetAccepted("another is joined")),
            None
        );
    }

    #[test]
    fn shared_console_shows_only_persistent_problems() {
        let now = Instant::now();
        let later = now + UNREACHABLE_AFTER;
        let mut notices = notices(StderrSharing::Shared, now);
        assert_eq!(notices.line(now, joined(0, 0)), None);
        assert_eq!(notices.line(now, LinkEvent::Lost), None);
        assert_eq!(notices.line(now, LinkEvent::Unreachable("refused")), None);
        assert!(notices.line(later, LinkEvent::Unreachable("refused")).is_some());
        assert_eq!(notices.line(later, LinkEvent::Unreachable("refused")), None);
        assert_eq!(notices.line(now, joined(0, 0)), None);
    }
}
