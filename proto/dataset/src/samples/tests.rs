//! Tests for extracting programs from sample files and matching them to problems.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::fs;

use serde_json::{Value, json};

use super::{SampleOptions, SampleSet, SamplesError};
use crate::LoadedDataset;
use roundhouse_proto::Language;

const PROMPT: &str = "def f(x):\n    \"\"\"Doubles.\"\"\"\n";
const REFERENCE: &str = "def f(x):\n    return 2 * x\n";
const ANSWER: &str = "def f(x):\n    return 0\n";

fn human_eval(id: &str) -> Value {
    json!({
        "task_id": id, "prompt": PROMPT, "entry_point": "f", "canonical_solution": "    return 2 * x\n",
        "test": "def check(candidate): pass\n",
    })
}

fn mbpp(id: impl Into<Value>) -> Value {
    json!({"task_id": id.into(), "text": "Double.", "code": REFERENCE, "test_list": ["assert f(1) == 2"]})
}

fn apps(id: impl Into<Value>) -> Value {
    let tests = json!({"inputs": ["1"], "outputs": ["2"]});
    json!({"problem_id": id.into(), "question": "Double.", "input_output": tests, "solutions": [REFERENCE]})
}

/// Returns `row` extended with the fields of `more`.
fn with(row: &Value, more: &Value) -> Value {
    let mut row = row.as_object().unwrap().clone();
    row.extend(more.as_object().unwrap().clone());
    row.into()
}

fn lines(rows: &[Value]) -> String {
    rows.iter().map(|row| format!("{row}\n")).collect()
}

fn load(problems: &[Value]) -> LoadedDataset {
    crate::load_bytes("P", std::io::Cursor::new(lines(problems))).unwrap()
}

fn read_unchecked(
    loaded: &LoadedDataset,
    text: &str,
    language: Option<Language>,
) -> Result<SampleSet, SamplesError> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();
    let options = SampleOptions {
        language,
        ..SampleOptions::default()
    };
    SampleSet::read(file.path(), loaded, options, results_as_rows)
}

/// Reads samples, and refuses a bad answer to any problem.
fn read(loaded: &LoadedDataset, text: &str, language: Option<Language>) -> Result<SampleSet, String> {
    let samples = read_unchecked(loaded, text, language).map_err(|error| error.to_string())?;
    let problems = Vec::from_iter(&loaded.problems);
    super::faults::check(&samples.faults, &problems).map_err(|error| error.to_string())?;
    Ok(samples)
}

fn texts(samples: &SampleSet, loaded: &LoadedDataset) -> Vec<Vec<String>> {
    let unpacked = loaded.unpack(&loaded.problems, &[]);
    let samples = unpacked.map(|unpacked| {
        samples
            .for_problem(&unpacked.unwrap(), &loaded.info.layout)
            .unwrap()
    });
    samples
        .map(|of| of.into_iter().map(|sample| sample.text).collect())
        .collect()
}

/// Returns the programs that `rows` yield for each problem.
fn programs(problems: &[Value], rows: &[Value]) -> Result<Vec<Vec<String>>, String> {
    let loaded = load(problems);
    Ok(texts(&read(&loaded, &lines(rows), None)?, &loaded))
}

/// Stands in for the reader of summary.json, which has its own tests.
fn results_as_rows(summary: &[u8]) -> Result<Vec<Value>, Box<dyn std::error::Error + Send + Sync>> {
    Ok(serde_json::from_value(
        serde_json::from_slice::<Value>(summary)?["results"].take(),
    )?)
}

#[test]
fn completion_is_appended_to_prompt() {
    let rows = [
        json!({"task_id": "H/0", "completion": "    return 0\n"}),
        json!({"task_id": "H/0", "solution": ANSWER, "completion": "x = 1"}),
    ];
    assert_eq!(
        programs(&[human_eval("H/0")], &rows).unwrap(),
        [[format!("{PROMPT}    return 0\n"), ANSWER.to_owned()]]
    );
}

#[test]
fn answer_is_preferred_to_reference_solution() {
    let trimmed = json!({"task_id": 11, "code": REFERENCE});
    let reply = format!("```python\n{ANSWER}```");
    for (row, more, answer) in [
        (&mbpp(11), json!({"completion": ANSWER}), ANSWER),
        (&mbpp(11), json!({"solution": ANSWER}), ANSWER),
        (&mbpp(11), json!({"code": ANSWER, "reply": reply}), ANSWER),
        (&mbpp(11), json!({"completion": "", "reply": "Sorry."}), ""),
        (
            &mbpp(11),
            json!({"code_list": [ANSWER], "solution": REFERENCE, "completion": "0"}),
            ANSWER,
        ),
        (&trimmed, json!({"completion": ANSWER}), ANSWER),
        (&trimmed, json!({"completion": ""}), ""),
        (&trimmed, json!({"code": ANSWER, "completion": reply}), ANSWER),
        // A model's answer can be identical to the reference solution.
        (&trimmed, json!({"model": "m"}), REFERENCE),
        (&mbpp(11), json!({"completion": REFERENCE}), REFERENCE),
    ] {
        assert_eq!(
            programs(&[mbpp(11)], &[with(row, &more)]),
            Ok(vec![vec![answer.to_owned()]]),
            "{more}"
        );
    }
}

#[test]
fn error_for_ambiguous_row_lists_its_fields() {
    let with_completion = with(&human_eval("11"), &json!({"completion": "    return x + x"}));
    let bare = json!({"task_id": 11});
    for (problem, row, more, names) in [
        (&mbpp(11), &mbpp(11), json!({}), ["`code` is", "`solution`"]),
        (
            &mbpp(11),
            &mbpp(11),
            json!({"generation": ANSWER}),
            ["`code` is", "`generation`"],
        ),
        (
            &mbpp(11),
            &bare,
            json!({"code": REFERENCE, "out": [{"text": ANSWER}]}),
            ["`code` is", "`out`"],
        ),
        // `code` might be the reference solution from a different release of the data set.
        (
            &mbpp(11),
            &mbpp(11),
            json!({"code": "f = abs", "output": ANSWER}),
            ["`code` may", "`output`"],
        ),
        (
            &mbpp(11),
            &bare,
            json!({"code": "f = abs", "completion": ANSWER}),
            ["`code` may", "`completion`"],
        ),
        (
            &apps(11),
            &apps(11),
            json!({"solution": REFERENCE, "code": ANSWER}),
            ["`solution` may", "`code`"],
        ),
        (
            &with_completion,
            &with_completion,
            json!({"output": ANSWER}),
            ["`completion` is", "`output`"],
        ),
    ] {
        let error = programs(std::slice::from_ref(problem), &[with(row, &more)]).unwrap_err();
        assert!(names.iter().all(|name| error.contains(name)), "{error}");
    }
}

#[test]
fn reference_never_replaces_missing_answer() {
    for (reference, answer) in [
        ("code", "completion"),
        ("solution", "code"),
        ("completion", "solution"),
    ] {
        let problems = [11, 12].map(|id| with(&apps(id), &json!({reference: "print(2)"})));
        let rows = [with(&problems[0], &json!({answer: ANSWER})), problems[1].clone()];
        assert_eq!(programs(&problems, &rows[..1]).unwrap()[0], [ANSWER]);
        let error = programs(&problems, &rows).unwrap_err();
        assert!(error.contains("line 2: expected a program"), "{error}");
    }
}

#[test]
fn human_eval_results_can_be_read() {
    let row = |body: &str, result: &str| json!({"task_id": "H/0", "completion": body, "result": result});
    let right = row("    return 2 * x\n", "passed");
    let rows = [right.clone(), right, row("    return 0\n", "failed: f(1) is 0")];
    assert_eq!(programs(&[human_eval("H/0")], &rows).unwrap()[0].len(), 3);
}

#[test]
fn each_id_matches_only_its_own_problem() {
    for (problem, id, is_match) in [
        (mbpp(11), "Mbpp/11", true),
        (mbpp("Mbpp/11"), "11", true),
        (human_eval("MBPP/11"), "Mbpp/11", true),
        (human_eval("HumanEval/11"), "problem_001", true),
        (human_eval("HumanEval/11"), "Mbpp/11", false),
        (human_eval("HumanEval/11"), "1", false),
        (mbpp(11), "HumanEval/11", false),
        (apps(11), "Mbpp/11", false),
        (apps("problem_007"), "problem_001", false),
    ] {
        let found = programs(&[problem], &[json!({"task_id": id, "solution": ""})]);
        assert_eq!(found.is_ok(), is_match, "{id}");
    }
    let numbered = json!({"task_id": 0, "problem_id": 1, "solution": "a"});
    assert_eq!(
        programs(&[apps(0), apps(1)], &[numbered]).unwrap(),
        [vec![], vec!["a"]]
    );
}

#[test]
fn unknown_problems_are_counted_and_listed() {
    let rows = [11, 14, 15].map(|id| json!({"question_id": id, "code_list": ["a", "b"]}));
    let loaded = load(&[apps(11)]);
    let samples = read(&loaded, &json!(rows).to_string(), None).unwrap();
    assert_eq!(texts(&samples, &loaded), [["a", "b"]]);
    assert_eq!(
        samples.warnings(),
        ["skipping 4 samples of 2 problems that the data set does not have: `14`, `15`"]
    );
    let error = read(&loaded, &lines(&rows[1..]), None).unwrap_err();
    assert!(
        error.ends_with("the data set has none of their problems: `14`, `15`"),
        "{error}"
    );
}

#[test]
fn samples_must_share_one_language() {
    let loaded = load(&[apps(11)]);
    let language = |names: &[Value], usual| {
        let row = |name: &Value| json!({"task_id": 11, "solution": "", "language": name});
        let rows: Vec<Value> = names.iter().map(row).collect();
        read(&loaded, &lines(&rows), usual).map(|samples| samples.language())
    };
    assert_eq!(language(&[Value::Null], None), Ok(Language::Python3));
    assert_eq!(language(&[Value::Null], Some(Language::Rust)), Ok(Language::Rust));
    assert_eq!(language(&[json!("C++")], None), Ok(Language::Cpp));
    let mixed = language(&[Value::Null, json!("cpp")], None).unwrap_err();
    assert!(
        mixed.ends_with("line 2: the program is in `cpp`, others are in `python3`"),
        "{mixed}"
    );
    let unknown = language(&[json!("cobol")], None).unwrap_err();
    assert!(
        unknown.contains("unknown language `cobol`; expected `python3`"),
        "{unknown}"
    );
}

#[test]
fn summary_yields_only_generated_programs() {
    let loaded = load(&[apps(7), apps(8), apps(9)]);
    let summary = json!({
        "summary": {},
        "results": [
            {"instance_id": "problem_001", "source_id": null, "code": REFERENCE, "language": "cpp"},
            {"instance_id": "problem_001", "source_id": "8", "code": "b", "outcome": "error", "language": "cpp"},
            {"source_id": "8", "code": null, "outcome": "open", "language": "cpp"},
            {"source_id": "9", "code": REFERENCE, "outcome": "passed", "language": "cpp"},
        ],
    });
    let samples = read(&loaded, &format!("{summary:#}"), None).unwrap();
    assert_eq!(texts(&samples, &loaded), [[REFERENCE], ["b"], [REFERENCE]]);
    assert_eq!(samples.language(), Language::Cpp);
    let problems: Vec<_> = loaded.problems.iter().collect();
    let checked = samples.check(&problems, false);
    assert!(
        matches!(checked, Err(SamplesError::Unfinished { count: 1, .. })),
        "{checked:?}"
    );
    assert!(samples.check(&problems, true).is_ok() && samples.check(&problems[..1], false).is_ok());
}

#[test]
fn evalplus_directory_layout_can_be_read() {
    let dir = tempfile::tempdir().unwrap();
    let loaded = load(&[mbpp(11), mbpp(12)]);
    let write = |name: &str, text: &str| {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    for stray in [
        "eval_results.json",
        "Mbpp_11/._0.py",
        "Mbpp_11/notes.txt",
        "Mbpp_11/__pycache__/0.py",
        "problem_001/final_solution.py",
    ] {
        write(stray, "stray");
    }
    let empty = SampleSet::read(dir.path(), &loaded, SampleOptions::default(), results_as_rows);
    assert!(matches!(empty, Err(SamplesError::Directory { .. })), "{empty:?}");
    for (name, text) in [
        ("Mbpp_11/10.py", "b"),
        ("Mbpp_11/2.py", "\u{feff}a"),
        ("Mbpp_12/0.py", ""),
    ] {
        write(name, text);
    }
    let samples = SampleSet::read(dir.path(), &loaded, SampleOptions::default(), results_as_rows).unwrap();
    assert_eq!(texts(&samples, &loaded), [vec!["a", "b"], vec![""]]);
}

#[test]
fn formats_without_rows_can_be_read() {
    let loaded = load(&[apps(7), apps(8)]);
    let by_id = json!({"8": ["c"], "7": ["a", "b"]});
    for file in [
        json!([["a", "b"], ["c"]]),
        json!({"raw_generations": by_id, "pass_at_1": 50.0}),
        by_id,
        json!([{"task_id": 7, "prompt": "Double.", "output": ["a", "b"]}, {"task_id": 8, "prompt": "", "output": ["c"]}]),
    ] {
        for text in [format!("{file}"), format!("{file:#}")] {
            let samples = read(&loaded, &text, None).unwrap();
            assert_eq!(texts(&samples, &loaded), [vec!["a", "b"], vec!["c"]], "{text}");
        }
    }
    let error = read(&loaded, "[[\"a\"]]", None).unwrap_err();
    assert!(
        error.contains("for 1 problem and no ids, but the data set has 2"),
        "{error}"
    );
}

#[test]
fn completions_are_read_from_per_problem_files() {
    let dir = tempfile::tempdir().unwrap();
    let loaded = load(&[human_eval("H/0"), human_eval("H/1")]);
    let first =
        json!({"task_id": "H/0", "language": "a_test.go", "prompt": "own ", "completions": ["a", "b"]});
    let second = json!({"task_id": "H/1", "language": "go", "completions": ["c"]});
    for (name, file) in [
        ("0.json", &first),
        ("0.results.json", &first),
        ("1.json", &second),
    ] {
        fs::write(dir.path().join(name), format!("{file:#}")).unwrap();
    }
    let samples = SampleSet::read(dir.path(), &loaded, SampleOptions::default(), results_as_rows).unwrap();
    assert_eq!(samples.language(), Language::Go);
    let expected = [
        vec!["own a".to_owned(), "own b".to_owned()],
        vec![format!("{PROMPT}c")],
    ];
    assert_eq!(texts(&samples, &loaded), expected);
}

#[test]
fn problem_name_takes_precedence_over_row_number() {
    let problem = |name: &str| {
        let tests = json!({"input": ["1"], "output": ["2"]});
        json!({"name": name, "description": "Double.", "public_tests": tests, "private_tests": tests, "generated_tests": tests})
    };
    let rows = [
        json!({"name": "B", "task_id": 0, "solution": "b"}),
        json!({"name": "A", "solution": "a"}),
    ];
    assert_eq!(
        programs(&[problem("A"), problem("B")], &rows).unwrap(),
        [["a"], ["b"]]
    );
}

#[test]
fn error_for_malformed_row_gives_its_location() {
    let loaded = load(&[apps(11)]);
    for (text, why) in [
        ("{\"task_id\": \"x\"", "line 1: the row breaks off at column 15"),
        (
            "[1]",
            "row 1: expected an object with named fields, found a number",
        ),
        (
            "\n{\"a\": 1}",
            "line 2: expected the id of a problem in `task_id` or `question_id`",
        ),
        (
            "{\"task_id\": 11}",
            "line 1: expected a program in `completion` or `solution`",
        ),
        (
            "{\"task_id\": 11, \"code_list\": [1]}",
            "line 1: expected a list of programs in `code_list`",
        ),
        (
            "{\"task_id\": 11, \"response\": NaN}",
            "line 1: expected a text or a list of texts in `response`",
        ),
    ] {
        let error = read(&loaded, text, None).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn null_answers_are_counted_and_refused() {
    let id = json!({"task_id": 11});
    let answered = with(&id, &json!({"solution": null, "response": "", "replies": null}));
    assert_eq!(
        programs(&[mbpp(11)], std::slice::from_ref(&answered)).unwrap(),
        [[""]]
    );

    for (fields, count) in [
        (json!({"response": null, "reasoning": "Let f(x) be\n"}), 2),
        (json!({"responses": [null, ANSWER, null]}), 4),
        (json!({"solution": null}), 2),
        (json!({"code": null}), 2),
        (json!({"code": REFERENCE, "completion": null}), 2),
        (json!({"code_list": null}), 2),
        (json!({"code_list": [ANSWER, null]}), 2),
        (json!({"completions": [null, null]}), 4),
        (json!({"prompt": PROMPT, "output": [null]}), 2),
        (json!({"doc": id, "filtered_resps": [[null]]}), 2),
    ] {
        let row = with(&id, &fields);
        let error = programs(&[mbpp(11)], &[answered.clone(), row.clone(), row]).unwrap_err();
        let expected = format!("line 2: an answer is null; found {count} null answers in all");
        assert!(error.ends_with(&expected), "{fields}: {error}");
    }

    for text in ["[[null]]", r#"{"11": [null]}"#] {
        let error = read(&load(&[mbpp(11)]), text, None).unwrap_err();
        assert!(error.ends_with("found 1 null answer in all"), "{error}");
    }
}

/// Writes a run directory with the given files. Each of their directories gets the statement [`PROMPT`].
fn run_dir(files: &[(&str, &str)]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path.with_file_name("problem_statement.txt"), PROMPT).unwrap();
        fs::write(path, text).unwrap();
    }
    dir
}

#[test]
fn run_without_summary_gives_its_finished_programs() {
    let loaded = load(&["A/0", "A/1", "A/2"].map(human_eval));
    let no_code = "# Generation failed\n# stop reason: no_code\n";
    let dir = run_dir(&[
        ("problem_001/final_solution.py", ANSWER),
        ("problem_001/sample_1/final_solution.py", no_code),
        (
            "problem_002/final_solution.py",
            "# Generation failed\n# infrastructure error:\n# 503\n",
        ),
        ("problem_002/sample_1/final_solution.py", REFERENCE),
        ("problem_003/problem_statement.txt", PROMPT),
        (
            "problem_003/sample_1/final_solution.py",
            "# lost: the blob is missing\n",
        ),
    ]);
    let samples = SampleSet::read(dir.path(), &loaded, SampleOptions::default(), results_as_rows).unwrap();
    assert_eq!(
        texts(&samples, &loaded),
        [vec![ANSWER, no_code], vec![REFERENCE], vec![]]
    );
    let problems = Vec::from_iter(&loaded.problems);
    let checked = samples.check(&problems, false);
    assert!(
        matches!(checked, Err(SamplesError::Unfinished { count: 3, .. })),
        "{checked:?}"
    );
    assert!(samples.check(&problems, true).is_ok());
}

#[test]
fn run_without_summary_must_have_the_same_statements() {
    let read = |name: &str, problems: &[Value]| {
        let dir = run_dir(&[(&format!("{name}/final_solution.cpp"), "int f();")]);
        let loaded = load(problems);
        let samples = SampleSet::read(dir.path(), &loaded, SampleOptions::default(), results_as_rows)?;
        let counts = Vec::from_iter(loaded.problems.iter().map(|problem| samples.count(problem)));
        Ok((counts, samples.language()))
    };
    let other = with(
        &human_eval("B 1"),
        &json!({"prompt": "def f(x):\n    \"Halves.\"\n"}),
    );
    let different = [other, human_eval("B 2")];
    assert_eq!(read("B_2", &different).unwrap(), (vec![0, 1], Language::Cpp));
    for refused in [
        read("problem_001", &different),
        read("B_2", &["B 1", "B 2"].map(human_eval)),
    ] {
        assert!(
            matches!(refused, Err(SamplesError::OtherStatement { .. })),
            "{refused:?}"
        );
    }
}

#[test]
fn outdated_summary_is_completed_from_problem_directories() {
    let loaded = load(&["A/0", "A/1"].map(human_eval));
    let open = |name, id| json!({"instance_id": name, "source_id": id, "outcome": "open", "code": null});
    let summary = json!({"summary": {}, "results": [open("problem_001", "A/0"), open("problem_002", "A/1")]});
    let dir = run_dir(&[("problem_002/final_solution.py", ANSWER)]);
    fs::write(dir.path().join("summary.json"), summary.to_string()).unwrap();
    let samples = SampleSet::read(dir.path(), &loaded, SampleOptions::default(), results_as_rows).unwrap();
    assert_eq!(texts(&samples, &loaded), [vec![], vec![ANSWER]]);
}

#[test]
fn untidy_id_finds_its_only_problem() {
    let loaded = load(&[mbpp(11), mbpp("Mbpp/12"), mbpp("a "), mbpp("7"), mbpp("7.0")]);
    let sheet = "task_id,solution\n11.0,a\n11 ,b\n12.0,c\na,d\n7,e\n7.0,f\n7.00,g\n11.5,h\n";

    let samples = read(&loaded, sheet, None).unwrap();

    let found: Vec<String> = texts(&samples, &loaded)
        .iter()
        .map(|texts| texts.concat())
        .collect();
    assert_eq!(found, ["ab", "c", "d", "e", "f"]);
    assert_eq!(samples.unknown_ids(), "`11.5`, `7.00`");
}

#[test]
fn exact_heading_keeps_its_precedence() {
    let loaded = load(&[mbpp(1)]);
    let samples = read(&loaded, "task_id,Solution,code\n1,checked,pass\n", None).unwrap();
    assert_eq!(texts(&samples, &loaded), [["pass"]]);
}

#[test]
fn training_rows_are_found_by_their_own_ids_or_their_numbers() {
    let export = json!({"model": "m", "benchmark": "Training set"});
    for (own_ids, named, more, warns) in [
        (json!([1, 2]), json!([1, 2]), json!({}), true),
        (json!(["a", "b"]), json!(["a", "b"]), json!({}), false),
        (json!([1, 0]), json!([1, 0]), json!({"benchmark": "mine"}), true),
        (json!([1, 2]), json!([0, 1]), json!({}), true),
        (json!([1, 1]), json!([0, 1]), json!({}), false),
        (json!([1, 0]), json!([0, 1]), export, false),
    ] {
        let problems = [0, 1].map(
            |row| json!({"task_id": own_ids[row], "question": "Add.", "inputs": ["1"], "outputs": ["2"]}),
        );
        let samples = [0, 1].map(|row| {
            with(
                &json!({"task_id": named[row], "solution": format!("print({row})")}),
                &more,
            )
        });

        let found = programs(&problems, &samples).unwrap();
        assert_eq!(found, [["print(0)"], ["print(1)"]], "{own_ids} {named}");

        let reading = read(&load(&problems), &lines(&samples), None).unwrap().id_reading;
        assert_eq!(reading.warning().is_some(), warns, "{own_ids} {named}");
    }
}

#[test]
fn only_an_exported_table_loses_the_apostrophe_before_a_formula() {
    let row = json!({"source_id": 1, "solution": "'@f"});
    let exported = with(&row, &json!({"run_finished": "true"}));
    assert_eq!(programs(&[apps(1)], &[row, exported]).unwrap(), [["'@f", "@f"]]);
}

#[test]
fn bad_answer_counts_only_for_a_selected_problem() {
    let loaded = load(&[apps(1), apps(2)]);
    let [bad, good] = [&loaded.problems[0], &loaded.problems[1]];
    for (fields, why) in [
        (json!({"solution": null}), "line 2: an answer is null"),
        (json!({"code_list": [1]}), "line 2: expected a list"),
        (json!({}), "line 2: expected a program"),
        (
            json!({"solution": "", "language": "cobol"}),
            "line 2: unknown language",
        ),
        (
            json!({"solution": "", "language": "cpp"}),
            "line 2: the program is in `cpp`",
        ),
        (
            json!({"code_list": vec![""; super::SAMPLES_MAX + 1]}),
            "has more than",
        ),
    ] {
        let rows = [
            json!({"task_id": 2, "solution": ANSWER}),
            with(&json!({"task_id": 1}), &fields),
            json!({"task_id": 3, "solution": null}),
        ];
        let samples = read_unchecked(&loaded, &lines(&rows), None).unwrap();

        samples.check(&[good], false).unwrap();
        assert!(samples.warnings()[0].ends_with("does not have: `3`"));
        let error = samples.check(&[bad, good], true).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn refusal_extracts_samples_inside_an_object() {
    let loaded = load(&[apps(1)]);
    let rows = json!([{"task_id": 1, "solution": ANSWER}]);
    let by_id: Value = (0..9).map(|id| (id.to_string(), rows.clone())).collect();

    for (file, filter) in [
        (json!({"results": rows}), "'.results[]'"),
        (json!({"model": "m", "my rows": rows}), r#"'."my rows"[]'"#),
        (json!({"data": {"items": rows}}), "'.data.items[]'"),
        (json!({"failed": rows, "passed": rows}), "'.failed[], .passed[]'"),
        (json!({"hosts": [{"cores": 2}], "results": rows}), "'.results[]'"),
        (json!({"date": "today", "eval": by_id}), "'.eval[][]'"),
    ] {
        for text in [format!("{file}"), format!("{file:#}")] {
            let hint = read_unchecked(&loaded, &text, None).unwrap_err().hint().unwrap();
            assert!(hint.contains(&format!("`jq -c {filter} ")), "{hint}");
        }
    }
}
