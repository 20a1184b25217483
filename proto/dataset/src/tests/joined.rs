//! Tests for rows whose tests share a source file with the program, and for rows without an id.

use serde_json::json;

use super::*;

const JAVA_TESTS: &str =
    "    }\n    public static void main(String[] a) {\n    assert(f(\"}\") == '{');\n    }\n}\n";

fn translated(name: &str, language: &str, tests: &str) -> String {
    let row = json!({"name": name, "language": language, "prompt": "head {\n", "tests": tests, "stop_tokens": ["\n}"]});
    format!("{row}\n")
}

fn of_variant(benchmark: &str, variant: &str, rows: &str) -> Result<Vec<UnpackedProblem>, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, rows).unwrap();
    let benchmark = Benchmark::named(benchmark).unwrap().for_variant(variant);
    let loaded = load(&[file.path().to_owned()], benchmark).map_err(|error| described(&error))?;
    let unpacked = loaded.unpack(&loaded.problems, Language::all());
    unpacked
        .collect::<Result<_, _>>()
        .map_err(|error| described(&error))
}

#[test]
fn language_and_brace_count_come_from_the_row() {
    for (tag, tests, language, open_braces) in [
        ("java", JAVA_TESTS, Language::Java, 2),
        ("cpp", "}\nint main() { /* } */ }\n", Language::Cpp, 1),
        ("go_test.go", "func TestF(t *testing.T) {}\n", Language::Go, 0),
    ] {
        let loaded = loaded(translated("F_0", tag, tests).as_bytes()).unwrap();
        let expected = Problem {
            task: TaskType::Joined { open_braces },
            ..problem(1, "F_0", "head {\n", vec![case(Tier::Private, tests, "")])
        };
        assert_eq!(
            (loaded.problems, loaded.info.language),
            (vec![expected], Some(language))
        );
    }
}

#[test]
fn rows_in_the_wrong_language_are_rejected() {
    let java = translated("F_0", "java", JAVA_TESTS);
    for (error, part) in [
        (
            failure((java.clone() + &translated("F_1", "cpp", "}")).as_bytes()),
            "it is in `cpp` and the rows before it in `java`",
        ),
        (
            failure(translated("F_0", "rkt", "x").as_bytes()),
            "its language `rkt` is unknown",
        ),
        (
            failure(translated("F_0", "java", " \n").as_bytes()),
            "every program would pass",
        ),
        (
            of_variant("multipl-e", "mbpp-java", &java.replace("F_0", "HumanEval_0")).unwrap_err(),
            "expected a problem of the variant `mbpp-java`, found `HumanEval_0`",
        ),
        (
            of_variant("multipl-e", "humaneval-cs", &java).unwrap_err(),
            "expected the language of the variant `humaneval-cs`, found `java`",
        ),
    ] {
        assert!(error.contains(part), "{error}");
    }
}

#[test]
fn repair_variant_shows_buggy_program_and_tests() {
    let row = json!({
        "task_id": "Rust/0", "prompt": "// One.\nfn f() -> u8 {\n", "declaration": "fn f() -> u8 {\n", "entry_point": "f",
        "instruction": "Write f.", "canonical_solution": "1 }", "buggy_solution": "2 }", "test": "#[test] fn t() {}",
    });
    let read = |variant| {
        of_variant("humanevalpack", variant, &row.to_string())
            .unwrap()
            .remove(0)
            .problem
    };
    let (written, repaired) = (read("rust"), read("rust-repair"));
    assert_eq!(
        written.statement,
        "Write f.\n\n```rust\n// One.\nfn f() -> u8 {\n```\n"
    );
    assert_eq!(
        repaired.statement,
        "```rust\nfn f() -> u8 {\n2 }\n\n#[test] fn t() {}\n```\n\nThe function `f` fails these tests. Correct it.\n"
    );
    let wrong = Program {
        language: Language::Rust,
        ..program(0, "// One.\nfn f() -> u8 {\n2 }")
    };
    assert_eq!(written.incorrect_solutions, [wrong]);
    assert_eq!(written.tests, repaired.tests);
}

#[test]
fn missing_ids_and_unparsable_limits_are_tolerated() {
    let row = |time, memory| {
        let tests = json!({"inputs": ["1"], "outputs": ["2"]}).to_string();
        json!({"question": "Add 1.", "input_output": tests, "skill_types": "[]", "time_limit": time, "memory_limit": memory})
    };
    let rows = format!("{}\n{}\n", row("1.5 seconds", "64 megabytes"), row("a while", ""));
    let problems = loaded(rows.as_bytes()).unwrap().problems;
    let found = problems
        .iter()
        .map(|one| (&*one.source_id, one.time_limit_ms, one.memory_limit_bytes));
    assert_eq!(
        Vec::from_iter(found),
        [("0", Some(1_500), Some(64 << 20)), ("1", None, None)]
    );
}
