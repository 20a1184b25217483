//! Methods whose win may rest on calls that the comparison does not see.

use std::fs;

use roundhouse_tests::TestDir;
use roundhouse_tests::fleet::Fleet;

use super::{BETTER, FLAGS, follow_advice, prepared, printed, run_dir};

/// It keeps each answer in a file, and ends with a call that changes nothing.
const CACHING: &str = "import hashlib, pathlib\n\
    def solve(problem):\n \
    file = pathlib.Path(__file__).parent / 'kept' / hashlib.md5(problem.statement.encode()).hexdigest()\n \
    file.parent.mkdir(exist_ok=True)\n \
    if not file.exists(): file.write_text(problem.ask('Please'))\n \
    problem.ask('Review')\n \
    return file.read_text()";
const DOUBTED: &str = "exploratory, and holds only if there are no model replies in `";

fn write_method(place: &TestDir) -> String {
    let file = place.path().join("mine.py");
    fs::write(&file, CACHING).unwrap();
    format!("{}:solve", file.display())
}

#[test]
fn win_is_exploratory_until_the_cache_is_moved() {
    let (place, server) = prepared(4);
    let command = format!(
        "run {FLAGS} --method {} --base-url {}",
        write_method(&place),
        server.url()
    );
    assert!(printed(&place, &command).contains(BETTER));

    let confirming = printed(&place, &format!("{command} --name again"));
    assert!(
        confirming.contains(DOUBTED) && confirming.contains("move `kept/*` aside"),
        "{confirming}"
    );
    let table = printed(&place, "compare --table baseline_outputs/again");
    assert!(
        table.contains("better, exploratory") && table.contains("writes kept/*"),
        "{table}"
    );

    fs::remove_dir_all(place.path().join("kept")).unwrap();
    let confirmed = follow_advice(&place, &confirming);
    assert!(confirmed.contains(BETTER), "{confirmed}");
}

mod sweeps {
    use super::*;

    #[test]
    fn later_run_reveals_the_cache_of_a_win() {
        let (place, server) = prepared(4);
        let flags = format!("--method {} --base-url {}", write_method(&place), server.url());
        let filling = format!("run --problems p.jsonl --model m {flags}");
        printed(&place, &format!("{filling} --output-dir elsewhere"));
        printed(&place, &format!("run {FLAGS} {flags}"));

        fs::remove_dir_all(place.path().join("kept")).unwrap();
        printed(&place, &format!("{filling} --limit 1"));

        let [method, baseline] = ["mine", "_direct_"].map(|part| run_dir(&place, part));
        for command in [
            format!("run {FLAGS} {flags}"),
            format!("compare {method} {baseline}"),
        ] {
            let output = printed(&place, &command);
            assert!(output.contains(DOUBTED), "{output}");
        }
    }

    #[test]
    fn samples_of_a_problem_must_not_share_a_cache() {
        let (place, server) = prepared(4);
        let method = write_method(&place);

        let flags = format!(
            "--samples 2 --sequential --method {method} --base-url {}",
            server.url()
        );
        let output = printed(&place, &format!("run {FLAGS} {flags}"));
        assert!(
            output.contains(DOUBTED) && output.contains("stop the method from using"),
            "{output}"
        );
    }

    #[test]
    fn fleet_knows_the_cache_of_another_experiment() {
        let (place, server) = prepared(4);
        let endpoint = format!("lab={}", server.url());
        let method = write_method(&place);
        let mut fleet = Fleet::start();
        fleet.join(
            &[
                "--role",
                "gen,eval",
                "--slots",
                "2",
                "--endpoint",
                &endpoint,
                "--method",
                &method,
            ],
            &[],
        );

        let submit = |flags: &str| {
            let command = format!("submit {FLAGS} --method {method} {flags}");
            let ran = fleet.client_in(place.path(), &command.split(' ').collect::<Vec<_>>());
            ran.stdout + &ran.stderr
        };
        for (flags, expected) in [
            ("--wait", BETTER),
            ("--wait --name again", DOUBTED),
            ("--dry-run --name third", "both read and wrote"),
        ] {
            let output = submit(flags);
            assert!(output.contains(expected), "{output}");
        }

        fs::remove_dir_all(place.path().join("kept")).unwrap();
        let calls_before = server.requests().len();
        let repeated = submit("--wait --name again");
        assert!(
            repeated.contains("also reads") && repeated.contains("has spent nothing"),
            "{repeated}"
        );
        assert_eq!(server.requests().len(), calls_before);
    }

    #[test]
    fn first_sentence_names_the_retried_model() {
        let (place, server) = prepared(4);
        let method = "def solve(problem): return problem.ask('Please', role='coder')";
        fs::write(place.path().join("mine.py"), method).unwrap();

        let flags = "--method mine.py:solve --model-for coder=cheap --price m=3,15 --price cheap=1,1";
        let output = printed(
            &place,
            &format!("run {FLAGS} {flags} --base-url {}", server.url()),
        );
        assert!(
            output.contains("is better than retrying the model m at the same cost."),
            "{output}"
        );
        assert!(printed(&place, "compare --table baseline_outputs").contains("Only the model m was retried"));
    }
}
