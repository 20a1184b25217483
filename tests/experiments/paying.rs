//! Samples that are paid for are used, or pointed to.

use roundhouse_tests::host::has_sandbox;
use roundhouse_tests::{ProcessOutput, assert_has};
use serde_json::json;

use super::{Lab, write};

#[test]
fn runs_under_one_name_share_samples() {
    if !has_sandbox() {
        return;
    }

    let lab = Lab::start();
    for (flags, calls) in [("--subset 2", 2), ("--subset 3", 3), ("--subset 3 --new", 6)] {
        lab.submit(&format!("--method direct --name paper --wait {flags}"));
        assert_eq!(lab.model.calls("Double"), calls, "{flags}");
    }
}

#[test]
fn direct_row_shares_the_baseline() {
    if !has_sandbox() {
        return;
    }

    let lab = Lab::start();
    let tests = |input: &str| json!([{"input": input, "output": "4", "testtype": "stdin"}]).to_string();
    let problem = json!({
        "question_id": "a", "question_title": "a", "question_content": "Double it.", "platform": "atcoder", "contest_id": "c",
        "contest_date": "2024-01-01T00:00:00", "starter_code": "", "difficulty": "easy", "metadata": "{}",
        "public_test_cases": tests("2"), "private_test_cases": tests("02"),
    });
    write(&lab.fleet.place, "p.jsonl", &problem.to_string());

    for (command, method) in both_back_ends(&lab).iter().zip(["mine.py:solve", "mine"]) {
        write(
            &lab.fleet.place,
            "e.toml",
            &format!("method = ['direct', '{method}']\nbenchmark = 'livecodebench'"),
        );
        let before = lab.model.calls("Double");

        let ran =
            command("--config e.toml --trust-config --samples 1 --against-sampling --baseline-samples 3");

        assert_eq!(lab.model.calls("Double") - before, 1 + 1 + 3, "{ran:#?}");
    }
}

type Command<'a> = Box<dyn Fn(&str) -> ProcessOutput + 'a>;

/// Returns `run` and `submit --wait`.
fn both_back_ends(lab: &Lab) -> [Command<'_>; 2] {
    [
        Box::new(|flags| lab.model.run(&lab.fleet.place, &format!("--model m {flags}"))),
        Box::new(|flags| lab.submit(&format!("--wait {flags}"))),
    ]
}

mod sweeps {
    use super::*;

    #[test]
    fn new_experiment_points_to_its_neighbour() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        write(&lab.fleet.place, "paper.toml", "method = 'direct'\nlimit = 1");

        for command in both_back_ends(&lab) {
            let stderr = |flags: &str| command(&format!("--config paper.toml {flags}")).stderr;
            stderr("--name first");

            assert_has(&stderr("--dry-run"), "`--name first`");
            for flags in ["--name first", "--name fresh-1", "--new", "--temperature 0.9"] {
                assert!(
                    !stderr(&format!("--dry-run {flags}")).contains("`--name first`"),
                    "{flags}"
                );
            }
        }
    }

    #[test]
    fn hint_judges_failed_imports_again() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        let command = "submit --problems p.jsonl --model importer --method direct --subset 2 --wait";
        lab.client(command);

        let judged = lab.follow(&lab.client(command), "to judge its answers again");

        assert_has(&judged.stdout, "(0/2)");
        assert_eq!((lab.fleet.runs().len(), lab.model.calls("Double")), (2, 2));
    }
}
