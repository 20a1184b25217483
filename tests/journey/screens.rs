//! Keeps what the journey shows on a terminal. docs/contributing/tests.md says how to review a change.

use roundhouse_tests::model_server::vendors;
use roundhouse_tests::terminal::steady_lines;

use super::model::MockModel;
use super::researcher::Researcher;
use super::step::End;
use super::steps::JOURNEY;

/// The patterns of what differs between two journeys, each with its placeholder.
const MASKS: [(&str, &str); 6] = [
    (r"127\.0\.0\.1:\d+", "[server]"),
    (r"_[0-9a-f]{12}", "_[id]"),
    (r"fresh-[0-9a-f]{8}", "fresh-[id]"),
    (r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d", "[date]"),
    (r", [\d.]+ (ms|s|min)\b", ", [time]"),
    (r"estimate after .*", "[estimate]"),
];

#[test]
#[ignore = "slow tier"]
fn journey_on_a_terminal() {
    let model = MockModel::start(&vendors::PLAIN, None);
    let command = format!("run --base-url {} --model {}", model.url(), vendors::PLAIN.model);
    let mut researcher = Researcher::new(&command, "sk-of-the-journey");
    researcher.has_terminal = true;

    let mut screens = String::new();
    for step in JOURNEY {
        researcher.apply(step.changes);
        screens += &format!("## {}\n\n", step.name);

        // What a killed command has printed depends on the moment.
        if matches!(step.end, End::Killed) {
            model.hold_after(step.bill.total());
            researcher.run_and_kill(|_| model.account().held > 0);
        } else {
            screens += &steady_lines(&researcher.run().text).join("\n");
            screens += "\n\n";
        }
    }

    insta::with_settings!({ filters => MASKS.to_vec(), prepend_module_to_snapshot => false }, {
        insta::assert_snapshot!(screens);
    });
}
