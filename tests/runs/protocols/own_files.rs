//! Tests of a user's own material: data files, spreadsheets, saved replies, and the prompts that they lead to.

use roundhouse_tests::contest::write_files;
use roundhouse_tests::host;
use roundhouse_tests::skip::Need;

use super::*;

const WITH_FILES: &str = r#"--- own/benchmark.toml
variants.all.files = ["p.csv"]
tests = [{ code = "test" }]
judging = { files = "data/words.txt" }
fields = { id = "id", statement = "id", function = "id", solution = "code", files = "files" }
--- own/p.csv
id,code,test,files
count,def count(path): return len(open(path).read().split()),assert count('words.txt') + count('deep/more.txt') == 3,data/first
sees,def sees(): return __import__('os').path.exists('words.txt'),assert open('words.txt').read() and sees() == False,
--- own/data/words.txt = one two
--- own/data/first/deep/more.txt = three"#;
const PROBLEMS: &str = "--- p.csv
task_id,entry_point,prompt,test
007,f,def f(x):,def check(f): assert f(1) == 2
008,f,def f(x):,def check(f): assert f(1) == 3
009,f,def f(x):,def check(f): assert f(1) == 4";

fn with(listing: &str) -> TestDir {
    let place = TestDir::new();
    write_files(place.path(), listing);
    place
}

#[test]
fn data_files_reach_tests_but_not_a_separate_program() {
    let place = with(WITH_FILES);
    run_coordinator(&place, 0, "dataset verify ./own --ids count");
    run_coordinator(&place, 3, "dataset verify ./own --ids sees");
    let fingerprint = || {
        run_coordinator(
            &place,
            0,
            "run --benchmark ./own --model reference --method direct --ids count",
        );
        summary(&place)["provenance"]["fingerprints"]["judged"]["sha256"].clone()
    };
    let before = fingerprint();
    write(&place, "own/data/words.txt", "one other");
    assert_ne!(fingerprint(), before);

    write_files(
        place.path(),
        "--- own/data/first/link -> ../../../secret\n--- secret",
    );
    assert_contains(
        &run_coordinator(&place, 1, "dataset show ./own").stderr,
        "outside the benchmark's directory",
    );
    let place = with(&WITH_FILES.replace("judging = {", "judging = { separate = true,"));
    run_coordinator(&place, 0, "dataset verify ./own --ids sees");
}

#[test]
fn missing_pytest_says_how_to_install_it() {
    let place = with("--- p.csv\nquestion,solution,test\nq,def f(): pass,def test_f(tmpdir): assert not f()");
    assert_eq!(place.shell("python3 -m venv --without-pip env").code, Some(0));
    let ran = run_coordinator(&place, 1, "dataset verify p.csv --python env/../env/bin/python");
    assert_contains(&ran.stderr, "env/bin/python -m pip install pytest");
}

#[test]
fn samples_of_other_tools_are_judged() {
    let place = with(PROBLEMS);
    let (program, reply) = (
        "def f(x):\n    return x + 1\n",
        "Like so:\n```python\ndef f(x):\n    return x + 1\n```",
    );
    for (name, content, flags, expected) in [
        (
            "s.csv",
            "task_id;solution\r\n007;\"def f(x):\r\n    return 2\"\r\n".to_owned(),
            "",
            "(1/1)",
        ),
        (
            "s.json",
            json!({"task_id": "007", "responses": [reply, "I cannot."]}).to_string(),
            "",
            "(1/2)",
        ),
        (
            "s.json",
            json!({"task_id": "007", "solution": reply}).to_string(),
            "",
            "(0/1)",
        ),
        (
            "s.json",
            json!({"task_id": "007", "completion": reply}).to_string(),
            "--extraction usual",
            "(1/1)",
        ),
        (
            "s.json",
            json!({"doc": {"task_id": "007"}, "filtered_resps": [[program]]}).to_string(),
            "",
            "(1/1)",
        ),
        (
            "s.json",
            json!([[program], [program]]).to_string(),
            "--limit 2",
            "(1/2)",
        ),
    ] {
        write(&place, name, &content);
        let ran = run_coordinator(
            &place,
            0,
            &format!("evaluate --problems p.csv --partial --samples {name} {flags}"),
        );
        assert_contains(&ran.stdout, expected);
    }
    write(&place, "s.json", "{\n\"results\": 1\n}");
    for command in [
        "evaluate --problems p.csv --samples s.json",
        "dataset show s.json",
    ] {
        assert_contains(
            &run_coordinator(&place, 1, command).stderr,
            "one JSON object with the fields `results`",
        );
    }
}

#[test]
fn shown_prompt_is_the_one_that_is_sent() {
    if !host::has_program(Need::COMPILERS, "g++") {
        return;
    }
    let row = json!({"id": "a", "prompt": "#include <cassert>\n// Triples n.\nint triple(int n)", "solution": "{ return 3 * n; }",
        "test": "int main() { assert(triple(2) == 6); }"});
    let place = with(&format!("--- own/p.jsonl = {row}"));
    assert_contains(
        &run_coordinator(&place, 0, "dataset new own --problems own/p.jsonl").stderr,
        "tried on 1 solution, and passed 1",
    );
    let server =
        ModelServer::start(|_| ScriptedResponse::text("```cpp\nint triple(int n) { return 3 * n; }\n```"));
    assert_contains(&run(&place, &server, "--benchmark ./own").stdout, "(1/1)");
    let shown = run_coordinator(&place, 0, "dataset show ./own --json --prompt a").stdout;
    assert_eq!(
        serde_json::from_str::<Value>(&shown).unwrap(),
        server.requests()[0].body["messages"]
    );
    assert!(
        shown.contains("C++17") && !shown.contains("standard input"),
        "{shown}"
    );
}
