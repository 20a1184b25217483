//! Tests of the scores for a part of a benchmark: a subset, the first problems, and the problems without known faults.

use super::*;

fn ids(place: &TestDir) -> Vec<String> {
    let results = json(&place.path().join("baseline_results.json"))["results"].take();
    let id = |result: &Value| result["source_id"].as_str().unwrap().to_owned();
    results.as_array().unwrap().iter().map(id).collect()
}

#[test]
fn subset_grows_without_redrawing() {
    let place = place();
    let row = |n| json!({"id": n, "text": "Print 2.", "code": "print(2)", "day": "2024-01-05", "in": "", "out": "2"});
    write(
        &place,
        "own/p.jsonl",
        &String::from_iter((1..=20).map(|n| format!("{}\n", row(n)))),
    );
    let run = |flags: &str| {
        run_coordinator(
            &place,
            0,
            &format!("run --benchmark own --model reference --lang en {flags}"),
        )
    };
    // These are the ids with the lowest SHA-256 of the seed, a space and the id. Users rely on them never changing.
    for (flags, expected) in [
        ("--subset 3", "4 6 14"),
        ("--subset 5", "4 6 10 14 17"),
        ("--subset 3 --subset-seed 1", "1 16 20"),
    ] {
        run(flags);
        assert_eq!(ids(&place).join(" "), expected, "{flags}");
    }
    assert_contains(
        &file(&place, "REPORT.txt"),
        "\n  - Random subset: 3 of 20 problems (seed 1)\n",
    );

    let note = "the first 3 of 20 problems are used, so the score does not estimate the benchmark's";
    assert_contains(&run("--limit 3").stderr, note);
    assert_contains(&file(&place, "REPORT.txt"), note);
    assert!(!run("--limit 20").stderr.contains("the first"));
    for flags in ["--subset 0", "--subset 2 --limit 2", "--subset-seed 1"] {
        run_coordinator(&place, 2, &format!("run --model reference {flags}"));
    }
}

#[test]
fn faulty_problem_counts_but_is_named() {
    let place = place();
    write(
        &place,
        "own/benchmark.toml",
        &format!("faulty = 'faulty.toml'\n{MANIFEST}"),
    );
    let list = "[sources]\nlist = 'our errata'\n[problems]\n\
                b = { kind = 'wrong-data', source = 'list', reason = 'Its test <expects> too much.' }\n\
                elsewhere = { kind = 'interactive', source = 'list', reason = 'It is not in this run.' }";
    write(&place, "own/faulty.toml", list);
    let server = ModelServer::in_sequence(
        [RIGHT, "```python\nprint(3)\n```"]
            .repeat(2)
            .into_iter()
            .map(ScriptedResponse::text),
    );
    run(&place, &server, "--benchmark own");
    assert_eq!(departures(&place), [""; 0]);
    run_coordinator(&place, 0, &format!("report {} --html", run_dir(&place)));
    let report = file(&place, "REPORT.txt");
    assert_contains(&report, "Pass@1: 50.00% (2/4)");
    assert_contains(
        &report,
        "  - Pass rate of judgeable problems: 100.0% (2/2)\n  - Problems that are known to be faulty, and so not judgeable: 1 (b)\n",
    );
    assert_contains(
        &file(&place, "REPORT.html"),
        "known to be faulty, and so not judgeable: 1 (b)",
    );
    let show = |id: &str| run_coordinator(&place, 0, &format!("show {} {id}", run_dir(&place))).stdout;
    assert_contains(
        &show("b"),
        "a right program may fail. Its test <expects> too much. Source: our errata",
    );
    assert!(!show("a").contains("faulty"));

    write(&place, "own/faulty.toml", &list.replace("wrong-data", "odd"));
    let refused = run_coordinator(&place, 1, "run --benchmark own --model reference");
    assert_contains(&refused.stderr, "faulty.toml`, line 4, key `problems.b.kind`");
}
