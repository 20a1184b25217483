//! Tests the screens that redraw themselves in a terminal emulator, in both languages and at two widths.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use roundhouse_tests::emulator::EmulatedTerminal;
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{TestDir, assert_has, wait_until};

use super::viewing::pages_of;
use super::{KEY, write_sums};

/// The language, the width, and a part of every estimate.
const SCREENS: [(&str, u16, &str); 4] = [
    ("en", 60, " left"),
    ("en", 120, " left"),
    ("zh", 60, "还需"),
    ("zh", 120, "还需"),
];
const RUN: &str = "--problems sums.jsonl --method direct";

/// Starts a model that answers the third problem only while the returned flag is set.
fn hesitant_model() -> (ModelServer, Arc<AtomicBool>) {
    let may_finish = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&may_finish);
    let server = ModelServer::start(move |request| {
        if request.prompt().contains("Problem 3.") {
            wait_until("the screen has been read", || flag.load(Ordering::SeqCst));
        }
        ScriptedResponse::text("```python\nprint(int(input()) + 1)\n```")
    });
    (server, may_finish)
}

/// Asserts that the progress has left nothing behind: a line that is too wide stays on the screen each time it is drawn.
fn assert_is_clean(screen: &str) {
    assert_has(screen, "Pass@1: 33.33%");
    assert!(!screen.contains("] 2/3") && !screen.contains("] 0/3"), "{screen}");
}

#[test]
fn run_redraws_its_progress_in_place() {
    for (lang, width, estimate) in SCREENS {
        let (server, may_finish) = hesitant_model();
        let place = TestDir::new();
        write_sums(&place, 3);

        let words = format!(
            "run {RUN} --model m --workers 1 --lang {lang} --base-url {}",
            server.url()
        );
        let terminal = EmulatedTerminal::start(&place, width, &words);
        terminal.wait_for(estimate);
        may_finish.store(true, Ordering::SeqCst);

        assert_is_clean(&terminal.final_text());
    }
}

mod sweeps {
    use super::*;

    #[test]
    fn every_view_of_a_cluster_has_the_estimate_and_the_method() {
        let (server, may_finish) = hesitant_model();
        let mut fleet = Fleet::start_with(&["--view", "127.0.0.1:0"]);
        write_sums(&fleet.place, 3);
        let endpoint = format!("openai={}", server.url());
        fleet.join(
            &["--role", "gen,eval", "--slots", "1", "--endpoint", &endpoint],
            &[KEY],
        );
        let site = pages_of(&fleet);

        for (lang, width, estimate) in SCREENS {
            let open = |command: &str| {
                let words = format!("{command} --lang {lang} --coordinator http://{}", fleet.address());
                EmulatedTerminal::start(&fleet.place, width, &words)
            };
            may_finish.store(false, Ordering::SeqCst);

            let submit = open(&format!("submit {RUN} --model {lang}{width} --wait"));
            submit.wait_for(estimate);
            let watch = open("watch");
            watch.wait_for(estimate);
            assert_eq!(watch.text().matches("\n> ").count(), 1, "{}", watch.text());

            let status = fleet.client(&["status"]).stdout;
            assert!(
                status.contains(" left\n") && status.contains(" direct "),
                "{status}"
            );
            let run = fleet.runs().pop().unwrap();
            let address = format!("/run?lang={lang}&run={}", run["dir"].as_str().unwrap());
            let (_, page) = roundhouse_tests::monitoring::page(site.split('/').nth(2).unwrap(), &address);
            assert!(page.contains(estimate) && page.contains("direct"), "{page}");

            may_finish.store(true, Ordering::SeqCst);
            assert_is_clean(&submit.final_text());
        }
    }
}
