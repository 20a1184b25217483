//! Keeps what the journey shows on a terminal. docs/contributing/tests.md says how to review a change.

use roundhouse_tests::TestDir;
use roundhouse_tests::model_server::vendors;
use roundhouse_tests::terminal::steady_lines;

use super::model::MockModel;
use super::researcher::Researcher;
use super::step::End;
use super::steps::JOURNEY;

/// A script for `sed` that masks what differs between two journeys.
const MASKS: &str = r"
s/127\.0\.0\.1:[0-9]+/[server]/g
s/_[0-9a-f]{12}/_[id]/g
s/fresh-[0-9a-f]{8}/fresh-[id]/g
s/[0-9-]{10} [0-9:]{8}/[date]/g
s/, [0-9.]+ (ms|s|min)\b/, [time]/g
s/ and 1 call without a token count//
/estimate after /d
";

mod sweeps {
    use super::*;

    #[test]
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

        let place = TestDir::new();
        std::fs::write(place.path().join("screens"), screens).unwrap();
        let screens = place.shell(&format!("sed -E '{MASKS}' screens")).stdout;
        insta::with_settings!({ prepend_module_to_snapshot => false }, {
            insta::assert_snapshot!(screens);
        });
    }
}
