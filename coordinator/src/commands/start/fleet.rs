//! Reports worker changes since the previous poll, one line per change.

use std::collections::BTreeMap;

use roundhouse_core::views::status::WorkerView;
use roundhouse_proto::WorkerId;
use roundhouse_proto::amounts::counted;
use roundhouse_runtime::log::Message;

use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};

/// The maximum length of a worker or endpoint name, in characters.
const NAME_CHARS_MAX: usize = 80;

/// The workers as of the previous poll.
#[derive(Debug, Default)]
pub(super) struct KnownWorkers(BTreeMap<WorkerId, WorkerView>);

impl KnownWorkers {
    /// Updates the known workers and returns one line per change.
    pub(super) fn changes(&mut self, views: &[WorkerView]) -> Vec<Message> {
        let mut lines = Vec::new();
        for view in views {
            let before = self.0.remove(&view.worker);
            let name = one_line(&view.name, NAME_CHARS_MAX);
            match (before.as_ref().map(|seen| seen.is_lost), view.is_lost) {
                (None, false) => lines.push(format!("worker {name} joined: {}", offer_of(view)).into()),
                (Some(false), true) => {
                    lines.push(
                        format!("worker {name} disconnected; its jobs wait for it to come back").into(),
                    );
                }
                (Some(true), false) => lines.push(format!("worker {name} reconnected").into()),
                (None, true) | (Some(false), false) | (Some(true), true) => {}
            }

            for offer in &view.endpoints {
                let Some(refusal) = &offer.unusable else { continue };
                let was_unusable = before
                    .iter()
                    .flat_map(|seen| &seen.endpoints)
                    .any(|seen| seen.name == offer.name && seen.unusable.is_some());
                if !was_unusable {
                    lines.push(Message::warning(format!(
                        "worker {name} is not accepted by the endpoint {}: {}",
                        one_line(&offer.name, NAME_CHARS_MAX),
                        one_line(&refusal.reason, MESSAGE_CHARS_MAX)
                    )));
                }
            }
        }

        let current = views.iter().map(|view| (view.worker, view.clone())).collect();
        let departed = std::mem::replace(&mut self.0, current);
        for worker in departed.into_values() {
            let name = one_line(&worker.name, NAME_CHARS_MAX);
            let line = if worker.is_lost {
                format!("worker {name} did not come back; its jobs go to other workers")
            } else {
                format!("worker {name} left")
            };
            lines.push(line.into());
        }
        lines
    }
}

/// Describes a worker's capabilities, such as `gen 8 slots, endpoint main` or `eval 2 slots, isolation full`.
fn offer_of(view: &WorkerView) -> String {
    let slots = view
        .roles
        .iter()
        .map(|(role, slots, _)| format!("{role} {}", counted(slots, "slot")));
    let isolation = view.isolation.map(|isolation| format!("isolation {isolation}"));
    let endpoints = view
        .endpoints
        .iter()
        .map(|offer| format!("endpoint {}", one_line(&offer.name, NAME_CHARS_MAX)));

    let parts: Vec<String> = slots.chain(isolation).chain(endpoints).collect();
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use roundhouse_proto::link::EndpointOffer;
    use roundhouse_proto::{Isolation, Role};
    use uuid::Uuid;

    use super::*;

    fn view(n: u128) -> WorkerView {
        WorkerView {
            worker: WorkerId(Uuid::from_u128(n)),
            name: format!("w{n}\u{1b}[2J"),
            build: "0.1.0".to_owned(),
            roles: vec![(Role::Gen, 8, 0), (Role::Eval, 1, 0)],
            languages: Vec::new(),
            isolation: Some(Isolation::Partial),
            cores: 2,
            endpoints: vec![EndpointOffer {
                name: "main".to_owned(),
                unusable: None,
                server: None,
                command: None,
                checkpoint: None,
                has_key: false,
            }],
            silent_ms: 0,
            joined_ms: 0,
            is_lost: false,
            is_draining: false,
            labels: BTreeMap::new(),
            methods: Vec::new(),
        }
    }

    fn texts(messages: Vec<Message>) -> Vec<String> {
        messages.into_iter().map(|message| message.text).collect()
    }

    #[test]
    fn worker_changes_are_reported_once() {
        let mut fleet = KnownWorkers::default();
        let lost = WorkerView {
            is_lost: true,
            ..view(1)
        };
        let steps: [(&[WorkerView], &[&str]); 8] = [
            (&[], &[]),
            (
                &[view(1)],
                &["worker w1 [2J joined: gen 8 slots, eval 1 slot, isolation partial, endpoint main"],
            ),
            (&[view(1)], &[]),
            (
                std::slice::from_ref(&lost),
                &["worker w1 [2J disconnected; its jobs wait for it to come back"],
            ),
            (&[view(1)], &["worker w1 [2J reconnected"]),
            (
                std::slice::from_ref(&lost),
                &["worker w1 [2J disconnected; its jobs wait for it to come back"],
            ),
            (
                &[],
                &["worker w1 [2J did not come back; its jobs go to other workers"],
            ),
            (&[], &[]),
        ];
        for (views, lines) in steps {
            assert_eq!(texts(fleet.changes(views)), lines);
        }
        fleet.changes(&[view(1), view(2)]);
        assert_eq!(texts(fleet.changes(&[view(2)])), ["worker w1 [2J left"]);
    }

    #[test]
    fn endpoint_rejection_is_reported_once() {
        let mut fleet = KnownWorkers::default();
        fleet.changes(&[view(1)]);
        let mut unusable = view(1);
        unusable.endpoints[0].unusable = Some(roundhouse_proto::KeyRefusal::new(
            roundhouse_proto::KeyRefusalCause::Key,
            "401\nno",
        ));
        let lines = fleet.changes(&[unusable.clone()]);
        assert_eq!(
            lines,
            [Message::warning(
                "worker w1 [2J is not accepted by the endpoint main: 401 no"
            )]
        );
        assert_eq!(fleet.changes(&[unusable]), Vec::<Message>::new());
    }
}
