//! Tests runs whose problems have their own checkers and interactors.

mod built_in;

use std::fs;

use roundhouse_tests::{ProcessOutput, TestDir, documented_code_block, json};
use serde_json::{Value, json};

fn write(place: &TestDir, name: &str, text: &str) {
    let path = place.path().join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

fn coordinator(place: &TestDir, args: &str) -> ProcessOutput {
    place.coordinator(&args.split(' ').collect::<Vec<_>>())
}

#[test]
fn each_problem_uses_its_own_checker() {
    let place = TestDir::new();
    let interactive = "This is an interactive\nproblem.";
    let counts_up = "for n in range(1, 8):\n    print(n, flush=True)\n    if input() == '=': break\n";
    let problems = [
        ("set/odd", "Print any odd number.", "print(5)"),
        ("guess", interactive, counts_up),
        ("lonely", interactive, counts_up),
        ("even", "Print any odd number.", "print(4)"),
    ];
    let rows = problems.map(|(name, statement, program)| {
        let tests = json!([{"input": "3", "output": "1"}]);
        json!({"name": name, "description": statement, "public_tests": tests, "solutions": [program]})
    });
    write(&place, "p.json", &json!(rows).to_string());
    let odd = "import sys\nsys.exit(0 if open(sys.argv[2]).read()[0] in '13579' else 'that is even')";
    for name in ["set_odd.py", "problem_004.py", "misspelt.py"] {
        write(&place, &format!("c/{name}"), odd);
    }
    write(
        &place,
        "c/guess.interactor.py",
        &documented_code_block("guides/checkers.md", "python"),
    );
    let run = "run --model reference --tester public --lang en --problems p.json --checkers c";
    let ran = coordinator(&place, run);
    assert_eq!(ran.code, Some(0), "{ran:?}");
    for warning in [
        "match no problem, such as `misspelt.py`",
        "without an interactor: 1 of 4, such as `lonely`",
    ] {
        assert!(ran.stderr.contains(warning), "{ran:?}");
    }
    let run_dir = place.run_dir();
    let summary = json(&run_dir.join("summary.json"));
    let outcomes: Vec<_> = (0..4)
        .map(|index| &summary["results"][index]["outcome"])
        .collect();
    assert_eq!(outcomes, ["passed", "passed", "not_judgeable", "failed"]);
    assert_eq!(summary["summary"]["judgeable"]["total"], 3);
    let report = fs::read_to_string(run_dir.join("REPORT.txt")).unwrap();
    assert!(report.contains("N/A problem_003 (not judgeable"), "{report}");

    let failed = run_dir.join("problem_004/failed_test.jsonl");
    let again = place.worker(&["judge", "--cases", failed.to_str().unwrap()]);
    let again: Value = serde_json::from_str(&again.stdout).unwrap();
    let first = json(&run_dir.join("problem_004/evaluation.json"));
    assert_eq!(
        [&first["tests"][0]["checker_message"], &again["checker_message"]],
        ["that is even"; 2]
    );
    let ran = place.coordinator(&["reproduce", run_dir.to_str().unwrap()]);
    assert!(ran.stderr.contains("`--checkers DIR`"), "{ran:?}");

    write(&place, "c/set_odd.cpp", odd);
    let ran = coordinator(&place, run);
    assert!(
        ran.code == Some(1) && ran.stderr.contains("problem `set/odd` has two checkers"),
        "{ran:?}"
    );
}

#[test]
fn interactor_defers_verdict_to_checker() {
    let place = TestDir::new();
    let tests = json!([{"input": "4", "output": "16"}]);
    let row = json!({"name": "square", "description": "Square the number.", "public_tests": tests});
    write(&place, "p.jsonl", &row.to_string());
    let samples = ["print(int(input()) ** 2)", "input(); print(0)"];
    let samples = samples.map(|program| json!({"task_id": "square", "solution": program}).to_string());
    write(&place, "s.jsonl", &samples.join("\n"));
    let relay = "print(open('input.txt').read(), flush=True)\nprint(input(), file=open('output.txt', 'w'))";
    write(&place, "c/square.interactor.py", relay);
    let is_right = "open('output.txt').read().split() == open('expected.txt').read().split()";
    write(&place, "c/square.py", &format!("exit(not {is_right})"));
    write(&place, "prints.py", &format!("print({is_right})"));
    let evaluate = |flags: &str| {
        let ran = coordinator(
            &place,
            &format!("evaluate --problems p.jsonl --samples s.jsonl {flags}"),
        );
        assert_eq!(ran.code, Some(0), "{ran:?}");
        ran
    };

    let ran = evaluate("--checkers c");
    assert!(
        ran.stdout.contains("(1/2)") && !ran.stderr.contains("too high"),
        "{ran:?}"
    );
    let failed = place.run_dir().join("problem_001/sample_1/failed_test.jsonl");
    let again = place.worker(&["judge", "--cases", failed.to_str().unwrap()]);
    assert!(again.stdout.contains(r#""verdict":"WA""#), "{again:?}");

    for (checker, warning) in [
        ("", "which no checker read"),
        (
            ",checker:prints.py",
            "accepts an empty output passed tests of 2 of",
        ),
    ] {
        let ran = evaluate(&format!(
            "--lang en --comparator interactor:c/square.interactor.py{checker}"
        ));
        assert!(
            ran.stdout.contains("(2/2)") && ran.stderr.contains(warning),
            "{ran:?}"
        );
    }
}

#[test]
fn code_contests_plus_uses_its_checkers() {
    let Some(place) = super::languages::place() else {
        return;
    };
    let row = json!({
        "source": "Codeforces", "id": "1_A", "description": "Print any odd digit.", "time_limit": 2000, "memory_limit": 256,
        "checker": "#include \"testlib.h\"\nint main(int, char **files) { return fgetc(fopen(files[2], \"r\")) % 2 == 0; }",
        "correct_submissions": [{"language": "py2", "code": "print 5"}, {"language": "py3", "code": "print(5)"}],
        "incorrect_submissions": [{"language": "py3", "code": "print(4)"}],
        "test_cases": [{"input": "", "output": "1"}],
    });
    write(&place, "plus.jsonl", &row.to_string());
    let verify = "dataset verify --problems plus.jsonl";
    let ran = coordinator(&place, verify);
    assert!(
        ran.code == Some(1) && ran.stderr.contains("it needs `testlib.h`"),
        "{ran:?}"
    );
    let ran = coordinator(&place, &format!("{verify} --comparator code-contests"));
    assert!(ran.stdout.contains("0 of 1 correct"), "{ran:?}");
    write(&place, "testlib.h", "#include <cstdio>\n");
    let ran = coordinator(&place, verify);
    assert_eq!(
        ran.stdout, "1 problem: 1 of 1 correct programs accepted, 1 of 1 incorrect programs rejected\n",
        "{ran:?}"
    );
}
