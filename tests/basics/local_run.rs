//! Runs the bundled problems on this machine, and checks the console and the result files.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use roundhouse_tests::{TestDir, entries, grep, json, mask};

use super::golden;

#[test]
fn bundled_run_matches_golden_files() {
    let place = TestDir::new();
    let ran = place.coordinator(&["run", "--model", "reference", "--sequential"]);
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    let run_dir = place.run_dir();

    golden("console.txt", &mask::run(&ran.stdout));
    assert_eq!(
        fs::read_to_string(run_dir.join("console.log")).unwrap(),
        ran.stdout
    );

    let report = fs::read_to_string(run_dir.join("REPORT.txt")).unwrap();
    golden("report.txt", &mask::run(&report));
    assert_eq!(grep(&report, &["Pass@1", "总耗时"]), 2);

    assert_eq!(place.entries(), ["baseline_outputs", "baseline_results.json"]);
    let copy = fs::read(place.path().join("baseline_results.json")).unwrap();
    assert_eq!(copy, fs::read(run_dir.join("summary.json")).unwrap());
    let problem = run_dir.join("problem_001");
    assert_eq!(
        entries(&problem),
        [
            "evaluation.json",
            "final_solution.py",
            "problem_statement.txt",
            "round_0",
            "round_1",
            "session_history.json",
            "transcript.jsonl"
        ]
    );
    for round in ["round_0", "round_1"] {
        let files = ["code_iteration.py", "report_iteration.txt", "tests_raw.txt"];
        assert_eq!(entries(&problem.join(round)), files);
    }
    assert_eq!(
        fs::metadata(run_dir.join(".state")).unwrap().permissions().mode() & 0o777,
        0o700
    );

    let summary = &json(&run_dir.join("summary.json"))["summary"];
    assert_eq!(
        (summary["passed"].as_u64(), summary["total"].as_u64()),
        (Some(13), Some(14))
    );
    assert_eq!(summary["status"], "complete");
    assert_eq!(summary["provenance"]["data_set"]["path"], "bundled");
    assert!(ran.stderr.contains("`reference` 不是模型"), "{}", ran.stderr);
    assert!(ran.stderr.contains("评估耗时从生成结束时算起"), "{}", ran.stderr);
}

#[test]
fn evaluating_each_round_leaves_final_results_unchanged() {
    let summary_of = |flags: &[&str]| {
        let place = TestDir::new();
        let args = [&["run", "--model", "reference", "--limit", "6"], flags].concat();
        let ran = place.coordinator(&args);
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
        assert_eq!(grep(&ran.stdout, &["Pass@1"]), 1, "{}", ran.stdout);
        json(&place.run_dir().join("summary.json"))
    };
    let without = summary_of(&[]);
    let with = summary_of(&["--evaluate-rounds"]);
    assert_eq!(with["summary"]["pass_at_1"], without["summary"]["pass_at_1"]);
    let keys = ["pass_by_round", "tester", "round_errors"];
    assert!(keys.iter().all(|key| without["summary"][key].is_null()));

    // Each session's first program is deliberately wrong, and the round's tests detect that.
    let last = &with["summary"]["pass_at_1"];
    assert_eq!(with["summary"]["pass_by_round"], serde_json::json!([0.0, last]));
    let tester = serde_json::json!({"agreed": 6, "false_alarms": 0, "missed": 0});
    assert_eq!(with["summary"]["tester"], tester);
    assert_eq!(with["summary"]["round_errors"], 0);
    let rounds = &with["results"][0]["round_results"];
    assert_eq!(
        (&rounds[0]["passed"], &rounds[0]["tester"]),
        (&false.into(), &false.into())
    );
    assert_eq!(rounds[1]["passed"], with["results"][0]["passed"]);
    for (with, without) in with["results"]
        .as_array()
        .unwrap()
        .iter()
        .zip(without["results"].as_array().unwrap())
    {
        for key in ["code", "passed", "passed_tests", "rounds"] {
            assert_eq!(with[key], without[key]);
        }
    }
}

#[test]
fn scheduling_modes_give_same_results() {
    let run_outcome = |flags: &[&str]| {
        let place = TestDir::new();
        let args = [&["run", "--model", "reference", "--limit", "6"], flags].concat();
        let ran = place.coordinator(&args);
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
        let summary = json(&place.run_dir().join("summary.json"));
        let results = summary["results"].as_array().unwrap().iter();
        results
            .map(|result| {
                let statuses: Vec<String> = result["test_results"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .map(|test| test["status"].as_str().unwrap().to_owned())
                    .collect();
                (
                    result["instance_id"].clone(),
                    result["code"].clone(),
                    result["passed"].clone(),
                    statuses,
                )
            })
            .collect::<Vec<_>>()
    };
    let sequential = run_outcome(&["--sequential"]);
    assert_eq!(sequential.len(), 6);
    assert_eq!(run_outcome(&["--workers", "4"]), sequential);
    assert_eq!(
        run_outcome(&["--workers", "3", "--staged", "--eval-workers", "2"]),
        sequential
    );
}

#[test]
fn selected_problems_keep_their_numbers() {
    let place = TestDir::new();
    let ran = place.coordinator(&[
        "run",
        "--model",
        "reference",
        "--ids",
        "problem_003,7",
        "--output-dir",
        "a/b",
    ]);
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    let run_dir = place
        .path()
        .join("a/b")
        .join(&entries(&place.path().join("a/b"))[0]);
    let problems: Vec<String> = entries(&run_dir)
        .into_iter()
        .filter(|name| name.starts_with("problem_"))
        .collect();
    assert_eq!(problems, ["problem_003", "problem_007"]);
    assert!(
        ran.stdout.contains("[1/2] 开始处理: problem_003\n"),
        "{}",
        ran.stdout
    );
    assert!(ran.stdout.contains("✅ 输出目录: a/b/run_"), "{}", ran.stdout);
}

#[test]
fn source_directory_names_are_sanitized() {
    let place = TestDir::new();
    let flags = ["--ids", "2,10", "--problem-names", "source"];
    let ran = place.coordinator(&[&["run", "--model", "reference"], &flags[..]].concat());
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    let run_dir = place.run_dir();
    let directories: Vec<String> = entries(&run_dir)
        .into_iter()
        .filter(|name| !name.starts_with('.') && run_dir.join(name).is_dir())
        .collect();
    assert_eq!(directories, ["Locker_Codes_1_3", "Who_s_Next"]);
    assert!(
        ran.stdout.contains("[1/2] 开始处理: Who_s_Next\n"),
        "{}",
        ran.stdout
    );
    let summary = json(&run_dir.join("summary.json"));
    let result = &summary["results"][0];
    assert_eq!(result["instance_id"], "Who_s_Next");
    assert_eq!(result["source_id"], "Who's Next?");
    assert!(result["problem_dir"].as_str().unwrap().ends_with("/Who_s_Next"));
    let file = run_dir.join("Locker_Codes_1_3/final_solution.py");
    let before = fs::read(&file).unwrap();
    fs::remove_file(&file).unwrap();
    let rebuilt = place.coordinator(&["report", run_dir.to_str().unwrap()]);
    assert_eq!(rebuilt.code, Some(0), "{}", rebuilt.stderr);
    assert_eq!(fs::read(&file).unwrap(), before);
}

#[test]
fn run_with_one_round_skips_round_tests() {
    let place = TestDir::new();
    let ran = place.coordinator(&["run", "--model", "reference", "--limit", "1", "--max-rounds", "1"]);
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    let run_dir = place.run_dir();
    assert_eq!(
        entries(&run_dir.join("problem_001"))
            .iter()
            .filter(|name| name.starts_with("round_"))
            .count(),
        1
    );
    let report = fs::read_to_string(run_dir.join("problem_001/round_0/report_iteration.txt")).unwrap();
    assert_eq!(report.lines().count(), 1);
    assert!(report.contains("round limit"), "{report}");
    let summary = json(&run_dir.join("summary.json"));
    assert_eq!(summary["results"][0]["passed"], true);
    assert_eq!(summary["results"][0]["test_results"][0]["status"], "AC");
}

#[test]
fn wrong_program_is_repaired_in_every_tester_mode() {
    for (tester, begins, cases) in [
        (
            "public",
            "The compilation output of the preceding code is: Test Case 1 Failed:",
            1,
        ),
        (
            "public+cases",
            "The compilation output of the preceding code is: Test Case 1 Failed:",
            1,
        ),
        (
            "review",
            "No test ran: the tester read the program and says FAIL\n\n",
            0,
        ),
    ] {
        let place = TestDir::new();
        let args = ["run", "--model", "reference", "--limit", "1", "--tester", tester];
        let ran = place.coordinator(&[&args[..], &["--max-rounds", "3"]].concat());
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
        let run_dir = place.run_dir();
        let read = |file: &str| fs::read_to_string(run_dir.join("problem_001").join(file)).unwrap();
        let report = read("round_0/report_iteration.txt");
        assert!(report.starts_with(begins), "{tester}: {report}");
        assert_eq!(read("round_0/tests_raw.txt").is_empty(), tester == "public");
        let history = json(&run_dir.join("problem_001/session_history.json"));
        let used = history["Round_0"]["test_report"].as_str().unwrap();
        assert_eq!(used.matches("### Test").count(), cases, "{tester}");
        let summary = json(&run_dir.join("summary.json"));
        assert_eq!(summary["summary"]["passed"], 1, "{tester}");
        assert_eq!(summary["summary"]["provenance"]["tester"], tester);
        assert!(!run_dir.join("problem_001/round_2").exists(), "{tester}");
    }
}

#[test]
fn public_examples_select_the_final_program() {
    let place = TestDir::new();
    let flags = ["--final", "public", "--tester", "review", "--limit", "1"];
    let ran = place.coordinator(&[&["run", "--model", "reference"], &flags[..]].concat());
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    let summary = json(&place.run_dir().join("summary.json"));
    assert_eq!(summary["summary"]["provenance"]["final_program"], "public");
    assert_eq!(summary["summary"]["passed"], 1);
}

#[test]
fn custom_prompts_are_used_and_hashed() {
    let place = TestDir::new();
    let exported = place.coordinator(&["prompts", "export", "mine"]);
    assert_eq!(
        (exported.code, exported.stdout.as_str()),
        (Some(0), ""),
        "{}",
        exported.stderr
    );
    let shown = place.coordinator(&["prompts", "show", "analyst"]);
    assert_eq!(
        shown.stdout,
        fs::read_to_string(place.path().join("mine/analyst.j2")).unwrap()
    );
    let names = place.coordinator(&["prompts", "show"]).stdout;
    // The system message has no built-in template.
    assert_eq!(
        names.lines().count(),
        entries(&place.path().join("mine")).len() + 1
    );

    let provenance_of = |flags: &[&str]| {
        let place_of_run = TestDir::new();
        let args = [&["run", "--model", "reference", "--limit", "1"], flags].concat();
        let ran = place_of_run.coordinator(&args);
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
        let run_dir = place_of_run.run_dir();
        let transcript = fs::read_to_string(run_dir.join("problem_001/transcript.jsonl")).unwrap();
        let summary = json(&run_dir.join("summary.json"));
        (summary["summary"]["provenance"]["prompts"].clone(), transcript)
    };
    let dir = place.path().join("mine");
    let (built_in, _) = provenance_of(&[]);
    assert_eq!(provenance_of(&["--prompts", dir.to_str().unwrap()]).0, built_in);
    fs::write(dir.join("analyst.j2"), "Plan it in verse.\n").unwrap();
    fs::write(dir.join("system.j2"), "You are the {{ speaker }}.\n").unwrap();
    let (changed, transcript) = provenance_of(&["--prompts", dir.to_str().unwrap()]);
    assert!(transcript.contains("\\n\\nPlan it in verse.\""), "{transcript}");
    assert!(
        transcript.contains(r#""system":"You are the coder.""#),
        "{transcript}"
    );
    assert!(changed["system"].is_string() && built_in.get("system").is_none());
    assert_ne!(changed["analyst"], built_in["analyst"]);
    assert_eq!(changed["coder"], built_in["coder"]);
}

#[test]
fn only_selected_tiers_are_judged() {
    let place = TestDir::new();
    let args = [
        "run",
        "--model",
        "reference",
        "--limit",
        "2",
        "--tests",
        "private,public",
        "--comparator",
        "lines",
    ];
    let ran = place.coordinator(&args);
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    let summary = json(&place.run_dir().join("summary.json"));
    let tiers = summary["summary"]["tiers"].as_object().unwrap();
    assert_eq!(tiers.keys().collect::<Vec<_>>(), ["private", "public"]);
    assert_eq!(summary["summary"]["provenance"]["comparator"], "lines");
    let tests = summary["results"][0]["test_results"].as_array().unwrap().len();
    assert_eq!(tests, 6, "problem 1 has one public and five private tests");
}

#[test]
fn low_score_or_needless_resume_gives_nonzero_status() {
    let place = TestDir::new();
    let ran = place.coordinator(&["run", "--model", "reference", "--ids", "14", "--fail-under", "50"]);
    assert_eq!(ran.code, Some(100), "{}", ran.stderr);
    let run_dir = place.run_dir();
    let again = place.coordinator(&["run", "--resume", run_dir.to_str().unwrap()]);
    assert_eq!((again.code, again.stdout.as_str()), (Some(4), ""));
}

#[test]
fn rebuilt_reports_are_byte_identical() {
    let place = TestDir::new();
    let ran = place.coordinator(&["run", "--model", "reference", "--limit", "2"]);
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    let run_dir = place.run_dir();
    let files = [
        "REPORT.txt",
        "summary.json",
        "eval_checkpoint.json",
        "problem_001/session_history.json",
        "problem_002/final_solution.py",
        "problem_002/round_0/report_iteration.txt",
    ];
    let read = || files.map(|file| fs::read_to_string(run_dir.join(file)).unwrap());
    let before = read();
    for file in files {
        fs::remove_file(run_dir.join(file)).unwrap();
    }
    let rebuilt = place.coordinator(&["report", run_dir.to_str().unwrap()]);
    assert_eq!(rebuilt.code, Some(0), "{}", rebuilt.stderr);
    // Rebuild the report again, this time with the relative path. The original files contain that path, not the
    // absolute path used above.
    let relative = run_dir.strip_prefix(place.path()).unwrap().to_str().unwrap();
    let again = place.coordinator(&["report", relative]);
    assert_eq!(again.code, Some(0), "{}", again.stderr);
    assert_eq!(read(), before);

    fs::remove_dir_all(run_dir.join(".state")).unwrap();
    fs::remove_file(run_dir.join("REPORT.txt")).unwrap();
    let from_summary = place.coordinator(&["report", relative]);
    assert_eq!(from_summary.code, Some(0), "{}", from_summary.stderr);
    assert_eq!(fs::read_to_string(run_dir.join("REPORT.txt")).unwrap(), before[0]);
    assert_eq!(from_summary.stdout, before[0]);
}

#[test]
fn output_path_may_exceed_socket_path_limit() {
    let place = TestDir::new();
    let deep = format!("{}/{}", "a".repeat(90), "b".repeat(90));
    let ran = place.coordinator(&[
        "run",
        "--model",
        "reference",
        "--limit",
        "1",
        "--output-dir",
        &deep,
    ]);
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
}

#[test]
fn worker_judges_cases_in_input_order() {
    let place = TestDir::new();
    let case = |id: &str, source: &str| {
        serde_json::json!({
            "id": id, "language": "python3", "source": source, "input": "5\n", "expected": "5\n",
            "limits": {"cpu_ms": 1000, "wall_ms": 60_000, "output_bytes": 1_000_000},
        })
        .to_string()
            + "\n"
    };
    let cases = [
        case("right", "print(input())"),
        case("wrong", "print(6)"),
        case("raises", "print(input())\nraise ValueError('no')"),
        case("loops", "while True: pass"),
        case("floods", "while True: print('x' * 1000)"),
        case("does not compile", "print("),
        case("right again", "print(input())"),
    ];
    fs::write(place.path().join("cases.jsonl"), cases.concat()).unwrap();
    let ran = place.worker(&["judge", "--cases", "cases.jsonl"]);
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    let lines: Vec<serde_json::Value> = ran
        .stdout
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let verdicts: Vec<&str> = lines
        .iter()
        .map(|line| line["verdict"].as_str().unwrap())
        .collect();
    assert_eq!(verdicts, ["AC", "WA", "RE", "TLE", "OLE", "CE", "AC"]);
    assert_eq!(lines[2]["exit_code"], 1);
    assert!(
        lines[2]["stderr_tail"]
            .as_str()
            .unwrap()
            .ends_with("ValueError: no\n")
    );
    let keys: Vec<&String> = lines[0].as_object().unwrap().keys().collect();
    assert_eq!(keys.len(), 10, "{keys:?}");
}

#[test]
fn compare_uses_first_run_as_baseline() {
    let place = TestDir::new();
    let summary = |name: &str, generation: f64, evaluation: f64| {
        let summary = serde_json::json!({"summary": {
            "passed": 45, "total": 100,
            "time_cost": {"total": generation + evaluation, "generation": generation, "evaluation": evaluation},
        }, "results": []});
        fs::write(place.path().join(name), summary.to_string()).unwrap();
    };
    summary("one.json", 3600.0, 300.0);
    summary("four.json", 900.0, 150.0);
    let ran = place.coordinator(&["compare", "one.json", "four.json"]);
    let expected = "\
one.json (45/100)
⏱️  生成耗时: 3600 秒 (~60 分钟)
⏱️  评估耗时: 300 秒 (~5 分钟)
⏱️  总耗时: 3900 秒 (~65 分钟)

four.json (45/100)
⏱️  生成耗时: 900 秒 (~15 分钟) ⚡ 4x 加速
⏱️  评估耗时: 150 秒 (~2.5 分钟) ⚡ 2x 加速
⏱️  总耗时: 1050 秒 (~17.5 分钟) ⚡ 3.7x 加速
";
    assert_eq!(
        (ran.code, ran.stdout.as_str()),
        (Some(0), expected),
        "{}",
        ran.stderr
    );
}
