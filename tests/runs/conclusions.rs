//! Where the conclusion of `--against-sampling` appears, and whether the commands that it suggests work.

mod caches;
mod paper;

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::monitoring::viewed;
use roundhouse_tests::{ProcessOutput, TestDir, assert_has, coordinator, entries, write_rows};
use serde_json::{Value, json};

const FLAGS: &str = "--problems p.jsonl --model m --against-sampling --baseline-samples 2 --lang en";
const EXPERIMENT: &str = "baseline_outputs/against-sampling_m";
const BETTER: &str = "is better than retrying at the same cost.";
const METHOD: &str =
    "def solve(problem):\n return [problem.ask(f'Please {n}' + ' go' * 300) for n in range(CALLS)][0]\n";

/// Only the method gets right answers. Plain samples print `plain`, and the public test expects 4.
fn prepared(plain: u32) -> (TestDir, ModelServer) {
    let row = |number| {
        json!({
            "name": format!("p{number}"), "description": format!("Double the number. Task {number}."),
            "public_tests": {"input": ["2"], "output": ["4"]}, "private_tests": {"input": ["7"], "output": ["14"]},
            "generated_tests": {"input": [], "output": []},
        })
    };
    let rows: Vec<Value> = (0..10).map(row).collect();
    let place = TestDir::new();
    write_rows(&place, "p.jsonl", &rows);

    let server = ModelServer::start(move |request| {
        let value = if request.prompt().starts_with("Please") {
            "2 * int(input())".to_owned()
        } else {
            format!("{plain} + 0 * int(input())")
        };
        ScriptedResponse::text(format!("```python\nprint({value})\n```"))
    });
    (place, server)
}

fn printed(place: &TestDir, words: &str) -> String {
    let ran = ProcessOutput::of(
        place
            .command(&coordinator())
            .args(words.split(' '))
            .output()
            .unwrap(),
    );
    assert_eq!(ran.code, Some(0), "{}{}", ran.stdout, ran.stderr);
    ran.stdout
}

fn run_method(place: &TestDir, server: &ModelServer, calls: &str) -> String {
    fs::write(place.path().join("mine.py"), METHOD.replace("CALLS", calls)).unwrap();
    printed(
        place,
        &format!(
            "run {FLAGS} --method mine.py:solve --answers cache --base-url {}",
            server.url()
        ),
    )
}

fn run_dir(place: &TestDir, part: &str) -> String {
    let names = entries(&place.path().join(EXPERIMENT));
    let name = names.iter().find(|name| name.contains(part)).unwrap();
    format!("{EXPERIMENT}/{name}")
}

/// Runs the command in the last line.
fn follow_advice(place: &TestDir, output: &str) -> String {
    let (_, command) = output
        .lines()
        .last()
        .unwrap()
        .split_once("`coordinator ")
        .expect(output);
    printed(place, &command.trim_end_matches("`.").replace('\'', ""))
}

#[test]
fn conclusion_is_saved_and_shown_in_either_order() {
    let (place, server) = prepared(4);
    let output = run_method(&place, &server, "1");
    assert!(
        output.contains("a single try") && !output.contains("the best score"),
        "{output}"
    );

    let [method, baseline] = ["mine", "_direct_"].map(|part| run_dir(&place, part));
    let saved = fs::read_to_string(place.path().join(&method).join("conclusion.txt")).unwrap();
    assert!(
        saved.lines().next().unwrap().ends_with(BETTER) && output.ends_with(&saved),
        "{output}"
    );
    assert!(place.path().join(&method).join("conclusion.svg").is_file());

    let mut addresses = vec!["/?lang=en".to_owned()];
    for [a, b] in [[&method, &baseline], [&baseline, &method]] {
        assert!(printed(&place, &format!("compare {a} {b}")).ends_with(&saved));
        let pairs: Value =
            serde_json::from_str(&printed(&place, &format!("compare --json {a} {b}"))).unwrap();
        assert_eq!(pairs[0]["conclusion"]["outcome"], "better");
        addresses.push(format!("/compare?lang=en&run={a}&run={b}"));
    }

    for page in viewed(&place, &addresses) {
        let (unfolded, _) = page.split_once("<details id=\"computation\"").expect(&page);
        assert!(!unfolded.contains("<table"), "{page}");
        for part in [BETTER, "<dd>100.0%", "<dd>0.0%", "<dd>+100.0 points"] {
            assert_has(unfolded, part);
        }
    }

    assert_pages_have_no_console_marks(&place, &method, &baseline);
}

/// Asserts that commands are shown as code, and that Chinese sentences have Chinese punctuation.
fn assert_pages_have_no_console_marks(place: &TestDir, method: &str, baseline: &str) {
    let addresses = [
        "/?lang=zh".to_owned(),
        "/scores?lang=zh".to_owned(),
        format!("/compare?lang=zh&run={method}&run={baseline}"),
        format!("/run?lang=zh&run={method}"),
    ];
    let is_chinese = |sign: char| ('\u{4e00}'..='\u{9fff}').contains(&sign);

    for page in viewed(place, &addresses) {
        // The text between the tags, without the attributes.
        for text in page.split('<').filter_map(|part| Some(part.split_once('>')?.1)) {
            let mut pairs = text.chars().zip(text.chars().skip(1));
            let has_narrow_mark = pairs.any(|(sign, next)| is_chinese(sign) && ",;:".contains(next));
            assert!(!has_narrow_mark && !text.contains('`'), "{text}");
        }
    }
}

#[test]
fn fleet_counts_earlier_methods_and_saves_each_conclusion() {
    let (place, server) = prepared(4);
    let mut fleet = Fleet::start();
    let endpoint = format!("lab={}", server.url());
    fleet.join(
        &["--role", "gen,eval", "--slots", "2", "--endpoint", &endpoint],
        &[],
    );

    for (flags, has_other_try) in [
        ("direct --limit 1", false),
        ("direct --limit 2", false),
        ("chain-of-thought --limit 2", true),
    ] {
        let command = format!("submit --wait {FLAGS} --method {flags}");
        let words: Vec<&str> = command.split(' ').collect();
        let ran = fleet.client_in(place.path(), &words);
        assert_eq!(
            ran.stdout.contains("You tried 1 other"),
            has_other_try,
            "{}{}",
            ran.stdout,
            ran.stderr
        );
    }

    let files = entries(place.path());
    assert_eq!(
        files.iter().filter(|name| name.contains(".conclusion.")).count(),
        9,
        "{files:?}"
    );

    let id = files
        .iter()
        .find_map(|name| name.strip_suffix(".conclusion.json"))
        .unwrap();
    let fetched = fleet.client_in(place.path(), &["fetch", id]);
    assert!(
        place
            .path()
            .join(fetched.stdout.trim())
            .join("conclusion.json")
            .is_file()
    );
}

mod sweeps {
    use super::*;

    #[test]
    fn second_version_is_exploratory_until_confirmed() {
        let (place, server) = prepared(4);
        run_method(&place, &server, "2");
        let second = run_method(&place, &server, "1");
        assert!(
            second.contains("exploratory, because you tried 1 other version"),
            "{second}"
        );

        // This is what happens if a worker has the cache, which no flag of the client can bypass.
        let flags = format!(
            "--method mine.py:solve --answers cache --name cached --base-url {}",
            server.url()
        );
        let cached = printed(&place, &format!("run {FLAGS} {flags}"));
        assert!(
            cached.contains("exploratory, because its answers are those of an earlier run"),
            "{cached}"
        );

        let calls_before = server.requests().len();
        let confirmed = follow_advice(&place, &second);
        assert!(confirmed.contains(BETTER), "{confirmed}");
        assert!(
            server.requests().len() > calls_before + 20,
            "both sides are drawn again"
        );
    }

    #[test]
    fn suggested_command_settles_too_few_tries() {
        let (place, server) = prepared(0);
        let undecided = run_method(&place, &server, "4");
        assert!(
            undecided.contains("further tries could remove its lead"),
            "{undecided}"
        );

        let settled = follow_advice(&place, &undecided);
        assert!(settled.contains(BETTER), "{settled}");
    }

    #[test]
    fn later_price_and_number_of_methods_count_everywhere() {
        let (place, server) = prepared(4);
        fs::write(
            place.path().join("e.toml"),
            "method = ['chain-of-thought', 'self-repair']",
        )
        .unwrap();
        let command = format!(
            "run {FLAGS} --config e.toml --name against-sampling_m --limit 2 --samples 2 --base-url {}",
            server.url()
        );
        printed(&place, &command);
        printed(&place, &format!("{command} --price 1000,1000"));

        let [method, baseline] = ["chain", "_direct_"].map(|part| run_dir(&place, part));
        let saved = fs::read_to_string(place.path().join(&method).join("conclusion.txt")).unwrap();
        let compared = printed(&place, &format!("compare {baseline} {method}"));
        assert!(compared.ends_with(&saved), "{compared}{saved}");

        let other = run_dir(&place, "repair");
        let pairs = printed(&place, &format!("compare --json {method} {other} {baseline}"));
        let pairs: Value = serde_json::from_str(&pairs).unwrap();
        for (index, name) in [other, method].iter().enumerate() {
            let found = &pairs[index]["conclusion"];
            assert_eq!(
                json!([found["method"], found["baseline"], found["outcome"]]),
                json!([name, baseline, "no_difference_found"])
            );
        }

        let page = viewed(&place, &["/?lang=en".to_owned()]).remove(0);
        for text in [saved, page] {
            assert!(
                text.contains("corrected for 2 methods") && text.contains("with $"),
                "{text}"
            );
        }
    }
}
