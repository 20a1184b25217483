//! Sends the same programs through every entry to the judge: `run`, `evaluate`, `dataset verify`, the check of reference
//! solutions and `/judge`.

use std::fs;

use roundhouse_tests::judge_service::JudgeService;
use roundhouse_tests::skip::Need;
use roundhouse_tests::{TestDir, host, json, worker, write_rows};
use serde_json::{Value, json};

/// A stand-in for testlib, which is enough for a checker that only uses its exit code.
const TESTLIB: &str = "#include <cstdio>\n";

/// Programs for one built-in benchmark.
struct ProgramSet<'a> {
    benchmark: &'a str,
    language: &'a str,
    /// Builds the row with the given id, whose reference solution is the given program.
    row: fn(&str, &str) -> Value,
    /// The programs, each with its verdict.
    programs: &'a [(&'a str, &'a str)],
}

/// Returns the verdicts of the latest run, and the ids whose reference solution failed before it.
fn outcome_of_run(place: &TestDir) -> (Vec<Value>, Value) {
    let mut file = json(&place.path().join("baseline_results.json"));
    let verdict = |result: &Value| {
        let mut statuses = result["test_results"]
            .as_array()
            .unwrap()
            .iter()
            .map(|test| &test["status"]);
        assert_ne!(statuses.len(), 0, "{result}");
        statuses
            .find(|status| *status != "AC")
            .map_or(json!("AC"), Value::clone)
    };
    let verdicts = file["results"].as_array().unwrap().iter().map(verdict).collect();
    let benchmark = &mut file["summary"]["provenance"]["data_set"]["benchmark"];
    (verdicts, benchmark["environment"]["failing_references"].take())
}

impl ProgramSet<'_> {
    fn id(&self, number: usize) -> String {
        // HumanEvalPack takes the language from the id.
        format!("{}/{number}", self.language)
    }

    /// Copies the benchmark to `own`, turns on the check of its reference solutions, and writes the input files.
    fn prepare(&self, place: &TestDir, rows: &[Value]) {
        let name = self.benchmark.split(':').next().unwrap();
        let exported = place.coordinator(&["dataset", "export", name, "own"]);
        assert_eq!(exported.code, Some(0), "{exported:?}");
        let path = place.path().join("own/benchmark.toml");
        let (manifest, table) = (
            fs::read_to_string(&path).unwrap(),
            "\n[judging]\ncheck_references = true\n",
        );
        let manifest = match manifest.contains("\n[judging]\n") {
            true => manifest.replacen("\n[judging]\n", table, 1),
            false => manifest + table,
        };
        fs::write(path, manifest).unwrap();
        fs::write(place.path().join("testlib.h"), TESTLIB).unwrap();
        write_rows(place, "rows.jsonl", rows);
        let sample = |(number, (program, _)): (usize, &(&str, &str))| json!({"task_id": self.id(number), "solution": program});
        write_rows(
            place,
            "samples.jsonl",
            &Vec::from_iter(self.programs.iter().enumerate().map(sample)),
        );
    }

    fn assert_same_verdicts_everywhere(&self) {
        let place = TestDir::new();
        let numbered = self.programs.iter().enumerate();
        let rows = Vec::from_iter(
            numbered
                .clone()
                .map(|(number, (program, _))| (self.row)(&self.id(number), program)),
        );
        self.prepare(&place, &rows);
        let expected = Vec::from_iter(self.programs.iter().map(|(_, verdict)| json!(verdict)));
        // Only Python's reference solutions are checked.
        let failing = numbered.filter(|(_, (_, verdict))| *verdict != "AC" && self.language == "python3");
        let failing = Value::from_iter(failing.map(|(number, _)| self.id(number)));
        let variant = self
            .benchmark
            .find(':')
            .map_or("", |colon| &self.benchmark[colon..]);
        let command = |words: &str| {
            let words = format!("{words} --benchmark ./own{variant} --problems rows.jsonl");
            let ran = place.coordinator(&Vec::from_iter(words.split(' ')));
            assert!(matches!(ran.code, Some(0 | 3)), "{words}: {ran:?}");
            ran.stdout
        };

        for entry in [
            "run --model reference --method direct",
            "evaluate --samples samples.jsonl",
        ] {
            command(&format!("{entry} --no-cache --language {}", self.language));
            assert_eq!(
                outcome_of_run(&place),
                (expected.clone(), failing.clone()),
                "{entry}"
            );
        }

        let verified: Value = serde_json::from_str(&command("dataset verify --json")).unwrap();
        let programs = verified["programs"].as_array().unwrap().iter();
        let references = programs.filter(|program| program["kind"] == "correct");
        assert_eq!(
            Vec::from_iter(references.map(|program| program["verdict"].clone())),
            expected,
            "verify"
        );

        let languages = format!("{},cpp", self.language);
        let service = JudgeService::start(
            worker(),
            &[
                "--slots",
                "1",
                "--memory-limit",
                "4GiB",
                "--languages",
                &languages,
            ],
        );
        fs::write(service.place.path().join("testlib.h"), TESTLIB).unwrap();
        let judge = |(row, (program, _)): (&Value, &(&str, &str))| {
            let answer = match self.benchmark.starts_with("cruxeval") {
                true => format!("[ANSWER]{program}[/ANSWER]"),
                false => format!("```{}\n{program}\n```", self.language),
            };
            let request =
                json!({"benchmark": self.benchmark, "language": self.language, "row": row, "answer": answer});
            service.client.post("/judge", &request).result()["verdict"].take()
        };
        assert_eq!(
            Vec::from_iter(rows.iter().zip(self.programs).map(judge)),
            expected,
            "/judge"
        );
    }
}

/// Builds a row of APPS or TACO that expects the output 2.
fn row_of_apps(id: &str, program: &str) -> Value {
    let tests = json!({"inputs": ["4 6\n"], "outputs": ["2\n"]});
    json!({"problem_id": id, "question": "Print 2.", "input_output": tests.to_string(), "solutions": json!([program]).to_string()})
}

fn row_of_cruxeval(id: &str, answer: &str) -> Value {
    json!({"id": id, "code": "def f(x):\n    return x + 1", "input": answer.trim_matches(['f', '(', ')']), "output": "2"})
}

#[test]
fn harness_applies_in_every_entry() {
    let programs = &[("f(1)", "AC"), ("f(5)", "WA")];
    ProgramSet {
        benchmark: "cruxeval:input",
        language: "python3",
        row: row_of_cruxeval,
        programs,
    }
    .assert_same_verdicts_everywhere();
}

#[test]
fn checker_applies_in_every_entry() {
    if !host::has_program(Need::COMPILERS, "g++") {
        return;
    }
    let row = |id: &str, program: &str| {
        let checker = "#include \"testlib.h\"\nint main(int, char **files) { return fgetc(fopen(files[2], \"r\")) % 2 == 0; }";
        json!({
            "id": id, "description": "Print any odd digit.", "checker": checker,
            "correct_submissions": [{"language": "py3", "code": program}], "test_cases": [{"input": "", "output": "1"}],
        })
    };
    let programs = &[("print(5)", "AC"), ("print(4)", "WA")];
    ProgramSet {
        benchmark: "code_contests+",
        language: "python3",
        row,
        programs,
    }
    .assert_same_verdicts_everywhere();
}

#[test]
fn joined_tests_apply_in_every_entry() {
    let row = |id: &str, program: &str| json!({"task_id": id, "text": "Call it.", "code": program, "test_list": ["assert call(lambda: 2) == 2"]});
    let programs = &[
        ("def call(f):\n    return f()", "AC"),
        ("def call(f):\n    return f() + 1", "WA"),
    ];
    ProgramSet {
        benchmark: "mbpp",
        language: "python3",
        row,
        programs,
    }
    .assert_same_verdicts_everywhere();

    if !host::has_program(Need::COMPILERS, "node") {
        return;
    }
    let row = |id: &str, program: &str| {
        let head = "const twice = (n) => {\n";
        json!({
            "task_id": id, "prompt": head, "declaration": head, "entry_point": "twice", "instruction": "Double n.",
            "canonical_solution": program.strip_prefix(head).unwrap(), "buggy_solution": "  return 0\n}\n",
            "test": "console.assert(twice(2) === 4)\n",
        })
    };
    let programs = &[
        ("const twice = (n) => {\n  return 2 * n\n}\n", "AC"),
        ("const twice = (n) => {\n  return n\n}\n", "WA"),
    ];
    ProgramSet {
        benchmark: "humanevalpack:js",
        language: "javascript",
        row,
        programs,
    }
    .assert_same_verdicts_everywhere();
}

mod sweeps {
    use super::*;

    #[test]
    fn preamble_applies_in_every_entry() {
        let programs = &[
            ("print(gcd(4, 6))", "AC"),
            ("print(gcd(3, 6))", "WA"),
            ("print(unknown(4, 6))", "RE"),
        ];
        ProgramSet {
            benchmark: "taco",
            language: "python3",
            row: row_of_apps,
            programs,
        }
        .assert_same_verdicts_everywhere();
    }

    #[test]
    fn patching_applies_in_every_entry() {
        let programs = &[
            ("print(math.gcd(4, 6))", "AC"),
            ("def main():\n    print(2)", "AC"),
            ("print(", "CE"),
        ];
        ProgramSet {
            benchmark: "apps",
            language: "python3",
            row: row_of_apps,
            programs,
        }
        .assert_same_verdicts_everywhere();
    }

    #[test]
    fn java_assertions_are_off_in_every_entry() {
        if !host::has_program(Need::COMPILERS, "javac") {
            return;
        }
        let row = |id: &str, program: &str| {
            json!({
                "name": id, "description": "Print 2.", "public_tests": {"input": [""], "output": ["2\n"]},
                "solutions": {"language": [4], "solution": [program]},
            })
        };
        let programs = &[(
            "class Main { public static void main(String[] a) { assert false; System.out.println(2); } }",
            "AC",
        )];
        ProgramSet {
            benchmark: "code_contests",
            language: "java",
            row,
            programs,
        }
        .assert_same_verdicts_everywhere();
    }
}
