//! Tests of problems that accept several answers: their statement rules, and the official score beside Pass@1.

use roundhouse_tests::monitoring::viewed;
use roundhouse_tests::workspace;

use super::*;

const LISTED: &str = "1594_A. Consecutive Sum Riddle";
const DEFAULT: &str = "--benchmark code_contests --problems p.jsonl";
const OFFICIAL: &str = "--benchmark code_contests --problems p.jsonl --comparator code-contests";
const CHECKED: &str = "--benchmark code_contests:checked --problems p.jsonl";
const BOTH_SCORES: &str =
    "Pass@1: 33.33% (1/3)\n  - Official judge: 0.00% (0/3), comparable with published scores\n";
/// This answer is right for every problem of [`place`], but is never the expected one.
const OTHER_ANSWER: &str = "```python\nprint(1, 2)\n```";

/// Creates a test directory with a listed problem and two unlisted ones, of which only the first says "print any".
fn place() -> TestDir {
    let row = |name: &str, statement: &str| {
        let tests = json!([{"input": "1\n3\n", "output": "-2 3\n"}]);
        json!({"name": name, "description": statement, "public_tests": [], "private_tests": tests})
            .to_string()
    };
    let free_choice = "Find a range with the sum n. If there are <several>, print any.";
    let rows = [
        row(LISTED, free_choice),
        row("unlisted", free_choice),
        row("silent", "Find a range with the sum n."),
    ];

    let place = TestDir::new();
    write(&place, "p.jsonl", &rows.join("\n"));
    place
}

fn server(answer: &str) -> ModelServer {
    ModelServer::in_sequence([ScriptedResponse::text(answer)])
}

fn show(place: &TestDir, problem: usize) -> String {
    run_coordinator(place, 0, &format!("show {} {problem}", run_dir(place))).stdout
}

/// Creates a test directory with only the listed problem, which has a public test.
fn place_with_public_test() -> TestDir {
    let tests = json!([{"input": "1\n3\n", "output": "-2 3\n"}]);
    let row = json!({"name": LISTED, "description": "Find a range.", "public_tests": tests, "private_tests": tests});

    let place = TestDir::new();
    write(&place, "p.jsonl", &row.to_string());
    place
}

fn export(place: &TestDir, format: &str) -> String {
    let command = format!("export {} --to {format} -o exported.json", run_dir(place));
    run_coordinator(place, 0, &command);
    fs::read_to_string(place.path().join("exported.json")).unwrap()
}

#[test]
fn one_judging_gives_both_scores() {
    for flags in [
        DEFAULT,
        CHECKED,
        "--problems p.jsonl",
        "--problems p.jsonl --stop-on-first-failure",
    ] {
        let place = place();
        let ran = run(&place, &server(OTHER_ANSWER), &format!("{flags} --method direct"));

        assert_contains(&ran.stdout, BOTH_SCORES);
        let report = file(&place, "REPORT.txt");
        assert_contains(&report, BOTH_SCORES);
        assert!(
            !report.contains("faulty") && !report.contains("Score official"),
            "{report}"
        );
        assert_eq!(
            summary(&place)["suites"],
            json!({"official": {"passed": 0, "total": 3, "rate": 0.0, "by_official_judge": true}})
        );
    }
}

#[test]
fn each_program_has_both_verdicts() {
    let place = place_with_public_test();
    // The official comparison takes the second output for the expected one, although the checker would not.
    let programs = [
        "print(-2, 3)",
        "print(-2.0, 3)",
        "print(1, 2)",
        "print(1, 3)",
        "print(1, 2); 1 / 0",
    ];
    let samples = programs.map(|program| json!({"task_id": LISTED, "solution": program}).to_string());
    write(&place, "s.jsonl", &samples.join("\n"));

    let ran = run_coordinator(&place, 0, "evaluate --problems p.jsonl --samples s.jsonl");
    assert_contains(
        &ran.stdout,
        "Pass@1: 60.00% (3/5)\n  - 官方评测: 40.00% (2/5), 可与已发表的得分比较\n",
    );

    let saved = json(&place.path().join("baseline_results.json"));
    let values_of = |key: &str| -> Vec<bool> {
        let results = saved["results"].as_array().unwrap().iter();
        results.map(|result| result[key].as_bool().unwrap()).collect()
    };
    assert_eq!(values_of("passed"), [true, true, true, false, false]);
    assert_eq!(values_of("passed_official"), [true, true, false, false, false]);

    let record: Value = serde_json::from_str(&export(&place, "every-eval-ever")).unwrap();
    let pass_at = |k: usize| {
        let score = &record["evaluation_results"][k - 1]["score_details"]["score"];
        format!("{:.4}", score.as_f64().unwrap())
    };
    assert_eq!([1, 2].map(pass_at), ["0.4000", "0.7000"]);

    let log: Value = serde_json::from_str(&export(&place, "inspect")).unwrap();
    assert_eq!(log["results"]["scores"][1]["metrics"]["accuracy"]["value"], 0.4);
    assert_eq!(log["samples"][2]["scores"]["official"]["value"], "I");
    assert_contains(&export(&place, "csv"), ",official,");

    let table = format!("compare --table --cells official {}", run_dir(&place));
    assert_contains(&run_coordinator(&place, 0, &table).stdout, "40.0");
    run_coordinator(&place, 0, &format!("report {} --html", run_dir(&place)));
    assert_contains(&file(&place, "REPORT.html"), "官方评测，可与已发表的得分比较");
}

#[test]
fn comparator_flag_is_kept_and_leaves_the_problem_faulty() {
    let place = place();
    run(
        &place,
        &server(OTHER_ANSWER),
        &format!("{OFFICIAL} --method direct"),
    );
    assert_contains(
        &show(&place, 1),
        "Any range of consecutive numbers with the given sum is right",
    );

    run_coordinator(
        &place,
        0,
        &format!("evaluate --samples {} {DEFAULT}", run_dir(&place)),
    );
    assert_eq!(summary(&place)["passed"], 0);
}

#[test]
fn comparator_flag_replaces_the_rules_of_an_unjudged_run() {
    let place = place();
    run(
        &place,
        &server(OTHER_ANSWER),
        &format!("{DEFAULT} --method direct --generate-only"),
    );

    let evaluate = format!("evaluate --run {} --comparator code-contests", run_dir(&place));
    run_coordinator(&place, 0, &evaluate);
    assert_eq!(summary(&place)["passed"], 0);
    assert_contains(&file(&place, "REPORT.txt"), "faulty");
}

#[test]
fn right_output_is_not_repaired() {
    for (flags, calls) in [(DEFAULT, 1), (OFFICIAL, 2)] {
        let place = place_with_public_test();
        let server = server(OTHER_ANSWER);
        run(
            &place,
            &server,
            &format!("{flags} --method self-repair --max-rounds 2"),
        );
        assert_eq!(server.calls_n(), calls, "{flags}");
    }
}

#[test]
fn rule_judges_only_the_public_ones_of_a_methods_tests() {
    let method = r#"
def solve(problem):
    answer = problem.ask(problem.statement)
    own_test = {"input": "1\n3\n", "output": "0 2\n"}
    assert problem.run_tests(answer).passed
    mixed = problem.run_tests(answer, [own_test, *problem.public_tests])
    assert [test.verdict for test in mixed.tests] == ["WA", "AC"], mixed
    return answer
"#;
    let place = place_with_public_test();
    write(&place, "mine.py", method);

    run(
        &place,
        &server(OTHER_ANSWER),
        &format!("{DEFAULT} --method mine.py:solve"),
    );
    assert_eq!(summary(&place)["passed"], 1);
}

#[test]
fn tolerance_between_rounds_is_a_departure() {
    let tests = json!([{"input": "", "output": "0.333333333333\n", "testtype": "stdin"}]);
    let row = json!({"question_id": "abc350_e", "question_content": "A third.", "public_test_cases": tests.to_string()});
    let place = TestDir::new();
    write(&place, "p.jsonl", &row.to_string());
    let server = server("```python\nprint(1 / 3)\n```");

    for (method, departs) in [("direct", false), ("self-repair", true)] {
        let flags = format!("--benchmark livecodebench --problems p.jsonl --samples 1 --method {method}");
        run(&place, &server, &flags);

        let summary = summary(&place);
        assert_eq!(
            (&summary["passed"], &summary["suites"]["official"]["passed"]),
            (&json!(1), &json!(0))
        );
        assert_eq!(
            summary["departures"].to_string().contains("round-checkers"),
            departs
        );
    }
}

#[test]
fn replay_judges_like_its_recording() {
    for (flags, passed) in [(DEFAULT, 1), (OFFICIAL, 0)] {
        let place = place_with_public_test();
        let recorded = format!("{flags} --method self-repair --max-rounds 2 --record r.jsonl");
        run(&place, &server(OTHER_ANSWER), &recorded);

        run_coordinator(&place, 0, &format!("run {DEFAULT} --model recorded:r.jsonl"));
        assert_eq!(summary(&place)["passed"], passed, "{flags}");
    }
}

#[test]
fn export_repeats_the_warning_of_the_variant() {
    let place = place();
    run_coordinator(&place, 0, "dataset export code_contests copy");
    let variant = "[variants.easy]\nfiles = [\"p.jsonl\"]\nwarning = \"its score is not comparable\"\n";
    let manifest = fs::read_to_string(place.path().join("copy/benchmark.toml")).unwrap();
    write(&place, "copy/benchmark.toml", &format!("{manifest}\n{variant}"));
    let flags = "--benchmark copy:easy --problems p.jsonl --method direct";
    run(&place, &server(OTHER_ANSWER), flags);

    let export = format!(
        "export {} --to every-eval-ever --developer lab -o record.json",
        run_dir(&place)
    );
    assert_contains(&run_coordinator(&place, 0, &export).stderr, "not comparable");

    let text = fs::read_to_string(place.path().join("record.json")).unwrap();
    let record: Value = serde_json::from_str(&text).unwrap();
    let result = &record["evaluation_results"][0];
    let warning = &result["generation_config"]["additional_details"]["benchmark_warning"];
    assert_eq!(result["evaluation_name"], "CodeContests easy");
    assert_contains(warning.as_str().unwrap(), "not comparable");
}

#[test]
fn readme_command_runs_self_collaboration() {
    let place = place();
    let server = server(OTHER_ANSWER);
    server.set_models(&["deepseek-flash"]);

    let readme = fs::read_to_string(workspace().join("README.zh.md")).unwrap();
    let block = readme
        .split("```")
        .find(|block| block.contains("DEEPSEEK_API_KEY"));
    let script = block
        .unwrap()
        .replace("--limit 10", "--problems p.jsonl --sequential");
    let ran = place.shell(&format!("export DEEPSEEK_BASE_URL={}{script}", server.url()));

    assert_eq!(ran.code, Some(0), "{ran:?}");
    assert_contains(&ran.stdout, "CodeContests Baseline 运行报告");
    assert_contains(&ran.stdout, "self-collaboration");
    assert_contains(&ran.stdout, "  - 官方评测: 0.00% (0/3)");
}

#[test]
fn list_of_faulty_problems_changes_no_fingerprint() {
    let place = place();
    run(
        &place,
        &server(OTHER_ANSWER),
        &format!("{OFFICIAL} --method direct"),
    );

    // Release 0.8, which had no list, gave this value.
    let fingerprints = &summary(&place)["provenance"]["fingerprints"];
    assert_eq!(
        fingerprints["judged"]["sha256"],
        "14fc5aecf1bef0f3462434b57321b5d0c40fa671c5e391ce2588e776aa0fe976"
    );
}

#[test]
fn exported_benchmark_keeps_its_checkers() {
    let place = place();
    run_coordinator(&place, 0, "dataset export code_contests copy");
    let flags = "--benchmark copy --problems p.jsonl --method direct";
    let ran = run(&place, &server(OTHER_ANSWER), flags);
    assert_contains(&ran.stdout, BOTH_SCORES);

    write(&place, "copy/checkers/1594_A.py", "\n");
    let refused = run_coordinator(&place, 1, &format!("run --model reference {flags}"));
    assert_contains(
        &refused.stderr,
        "expected a Python file that is not empty, found `checkers/1594_A.py`",
    );
}

#[test]
fn checker_of_a_variant_replaces_the_comparator() {
    let place = place();
    let manifest =
        "extends = \"code_contests\"\n[variants.own]\nfiles = [\"p.jsonl\"]\ncheckers = \"list.toml\"";
    write(&place, "mine/benchmark.toml", manifest);
    write(&place, "mine/list.toml", "problems = { silent = \"never.py\" }");
    write(&place, "mine/never.py", "raise SystemExit('no')");
    let flags = "--benchmark mine:own --problems p.jsonl --method direct";
    let server = server("```python\nprint(-2, 3)\n```");

    run(&place, &server, flags);
    assert_eq!(summary(&place)["passed"], 2);

    let ran = run(&place, &server, &format!("{flags} --comparator tokens"));
    assert_contains(&ran.stderr, "`--comparator` replaces the variant's checkers");
    assert_eq!(summary(&place)["passed"], 3);
    assert_contains(&file(&place, "REPORT.txt"), "none of them is used");
}

#[test]
fn downloaded_checkers_need_no_testlib() {
    let place = place();
    let refused = run_coordinator(
        &place,
        1,
        "run --model reference --benchmark code_contests:checked",
    );
    assert_contains(&refused.stderr, "HF_HUB_OFFLINE");
}

#[test]
fn fleet_gives_both_scores() {
    let server = server(OTHER_ANSWER);
    server.set_models(&["m"]);
    let mut fleet = Fleet::start_in(place(), &[], &[]);
    fleet.join(
        &["--role", "gen", "--endpoint", &format!("lab={}", server.url())],
        &[],
    );
    fleet.join(&["--role", "eval"], &[]);
    let client = |words: &str| {
        let ran = fleet.client(&words.split_whitespace().collect::<Vec<_>>());
        assert_eq!(ran.code, Some(0), "{ran:?}");
        ran
    };

    let submit = "submit --model m --method direct --name sums --wait --lang en";
    let official = client(&format!("{submit} {OFFICIAL}"));
    assert_contains(&official.stdout, "Pass@1: 0.00% (0/3)");

    let both = client(&format!("{submit} {DEFAULT}"));
    assert_contains(&both.stdout, BOTH_SCORES);
    assert_contains(&file(&fleet.place, "REPORT.txt"), BOTH_SCORES);
    assert_eq!(server.calls_n(), 3);
}

mod sweeps {
    use super::*;

    #[test]
    fn official_score_needs_a_rule_and_no_other_checker() {
        let place = place();
        let server = server(OTHER_ANSWER);
        write(&place, "c/unlisted.py", "raise SystemExit('it is too short')");

        for (flags, passed) in [
            ("--ids unlisted", 0),
            ("--comparator code-contests", 0),
            ("--checkers c", 1),
        ] {
            run(&place, &server, &format!("{DEFAULT} --method direct {flags}"));
            assert_eq!(summary(&place)["passed"], passed, "{flags}");
            assert_eq!(summary(&place)["suites"], Value::Null, "{flags}");
        }
    }

    #[test]
    fn official_score_says_why_it_is_not_comparable() {
        for (flags, ending) in [
            ("--method self-collaboration", "comparable with published scores"),
            (
                "--method self-repair",
                "not comparable with published scores, because checkers or tolerances judged the public tests between rounds",
            ),
            (
                "--method direct --tests public",
                "not comparable with published scores, because only some of the tests were run",
            ),
            (
                "--method direct --ignore-exit-status",
                "not comparable with published scores, because the programs' exit statuses were ignored",
            ),
        ] {
            let place = place_with_public_test();
            let ran = run(&place, &server(OTHER_ANSWER), &format!("{DEFAULT} {flags}"));

            let line = format!("  - Official judge: 0.00% (0/1), {ending}\n");
            assert_contains(&ran.stdout, &line);
            assert_contains(&file(&place, "REPORT.txt"), &line);

            let table = format!("compare --table --cells official --lang en {}", run_dir(&place));
            let outputs = [
                run_coordinator(&place, 0, &table).stdout,
                run_coordinator(&place, 0, &format!("{table} --format latex")).stdout,
                export(&place, "every-eval-ever"),
            ];
            for output in outputs {
                assert_eq!(output.contains(ending), ending.starts_with("not"), "{output}");
            }
        }
    }

    #[test]
    fn table_tells_the_two_scores_apart() {
        let place = place();
        let server = server(OTHER_ANSWER);
        let note = "checkers or tolerances also accept right outputs that the official judge rejects";
        let table =
            |flags: &str| run_coordinator(&place, 0, &format!("compare --table --lang en {flags}")).stdout;

        run(&place, &server, &format!("{DEFAULT} --method direct"));
        let default = run_dir(&place);
        assert_contains(&table(&default), note);
        assert_contains(&table(&format!("{default} --format latex")), note);

        for (flags, has_value) in [
            (OFFICIAL, true),
            (&format!("{DEFAULT} --comparator exact"), false),
        ] {
            run(&place, &server, &format!("{flags} --method direct"));
            let both = table(&format!("{default} {} --cells official", run_dir(&place)));
            assert_eq!(!both.contains("no value for official"), has_value, "{both}");
            assert!(!both.contains(note), "{both}");
        }
    }

    #[test]
    fn comparison_says_that_only_one_run_had_checkers() {
        let place = place();
        let server = server(OTHER_ANSWER);
        let directory_of = |flags: &str| {
            run(&place, &server, &format!("{flags} --method direct"));
            run_dir(&place)
        };
        let official = directory_of(OFFICIAL);
        let compare =
            |other: String| run_coordinator(&place, 0, &format!("compare {official} {other}")).stdout;

        assert_contains(
            &compare(directory_of(DEFAULT)),
            "not comparable: the runs judged 1 problem with different comparators or checkers",
        );

        for flags in [OFFICIAL, &format!("{DEFAULT} --ids unlisted")] {
            let comparison = compare(directory_of(flags));
            assert!(!comparison.contains("different comparators"), "{comparison}");
        }
    }

    #[test]
    fn unlisted_problem_quotes_its_statement_unless_it_has_a_checker() {
        let place = place();
        let server = server(OTHER_ANSWER);
        run(&place, &server, &format!("{DEFAULT} --method direct"));

        let quote = "The statement says “If there are <several>, print any”, so several answers may be right";
        let quotes = [1, 2, 3].map(|problem| show(&place, problem).contains(quote));
        assert_eq!(quotes, [false, true, false]);

        let key = run_dir(&place);
        let addresses =
            [1, 2, 3].map(|problem| format!("/problem?run={key}&name=problem_00{problem}&lang=en"));
        let escaped = quote.replace('<', "&lt;").replace('>', "&gt;");
        let pages = viewed(&place, &addresses);
        let quotes: Vec<bool> = pages.iter().map(|page| page.contains(&escaped)).collect();
        assert_eq!(quotes, [false, true, false], "{}", pages[1]);

        write(&place, "c/unlisted.py", "raise SystemExit('it is too short')");
        run(
            &place,
            &server,
            &format!("{DEFAULT} --method direct --checkers c"),
        );
        let shown = show(&place, 2);
        assert!(
            shown.contains("it is too short") && !shown.contains(quote),
            "{shown}"
        );
    }
}
