//! Tests of the column for the problems that runs share.

use super::*;
use crate::analysis::score_table::shared_column::SharedColumn;

fn shared_column(runs: &[FoundRun]) -> Option<SharedColumn> {
    ScoreTable::from_runs(runs).shared_columns.pop()
}

fn rates(column: &SharedColumn) -> Vec<f64> {
    column.cells.iter().map(|cell| cell.score.rate).collect()
}

/// Builds a run from a file of its own. Each letter of `contents` stands for the statement and the tests of a problem.
fn run_of_own_file(model: &str, outcomes: &str, contents: &str) -> FoundRun {
    let mut results = results_of(outcomes);
    for (result, content) in results.iter_mut().zip(contents.bytes()) {
        result["problem_sha256"] = json!(Digest::compute(&[content]));
    }

    let data = json!(Digest::compute(model.as_bytes()));
    run_with(model, model, results, &[("provenance/data_set/sha256", data)])
}

/// Run `c` is the best on the three shared problems, although `a` has the highest score of its own.
fn uneven_runs() -> Vec<FoundRun> {
    vec![
        run("a", "1 1 0 1", &[]),
        run("b", "1 0 0 - 0", &[]),
        run("c", "1 1 1 0 0 0", &[]),
    ]
}

#[test]
fn shared_problems_decide_the_best_score() {
    let expected = "\
Model  Method  bench                  bench
               3 shared problems      each run's own problems
a      direct   66.7 [20.8, 93.9] =    75.0 [30.1, 95.4] of 4
b      direct   33.3 [6.1, 79.2] =     25.0 [4.6, 69.9] of 4
c      direct  100.0 [43.9, 100.0] *   50.0 [18.8, 81.2] of 6
";
    let text = ScoreTable::from_runs(&uneven_runs()).text(En);

    assert!(text.starts_with(expected), "{text}");
}

#[test]
fn json_and_csv_keep_one_entry_for_each_run() {
    let table = ScoreTable::from_runs(&uneven_runs());
    let json = serde_json::to_value(&table).unwrap();

    assert_eq!(json["cells"].as_array().unwrap().len(), 3);
    assert_eq!(table.csv().lines().count(), 1 + 3);
    assert_eq!(
        json["shared_columns"][0]["problem_ids"],
        json!(["s0", "s1", "s2"])
    );
}

#[test]
fn samples_count_by_problem() {
    let runs = [run("a", "1110 0000 1111", &[]), run("b", "10 1", &[])];

    assert_eq!(rates(&shared_column(&runs).unwrap()), [37.5, 75.0]);
}

#[test]
fn pilot_stays_out_and_is_named() {
    let mut runs = uneven_runs();
    runs.push(run("pilot", "1 1", &[]));

    let table = ScoreTable::from_runs(&runs);

    assert_eq!(table.shared_columns[0].problems, 3);
    assert_eq!(table.shared_columns[0].cells.len(), 3);
    let note = "under half the problems of the largest run: pilot / direct (2 problems)";
    assert!(table.notes(En)[0].ends_with(note), "{:?}", table.notes(En));
}

#[test]
fn note_on_a_merged_column_names_its_run() {
    let departures = json!([{"setting": "samples", "run": "1", "protocol": "10"}]);
    let runs = [
        run("a", "1 0 1", &[("departures", departures)]),
        run("b", "1 0", &[]),
    ];

    let notes = ScoreTable::from_runs(&runs).notes(En);

    assert_eq!(
        notes,
        ["bench, 3 problems, a / direct: samples: 1 (protocol: 10)"]
    );
}

#[test]
fn own_score_beside_a_shared_one_is_of_the_same_run() {
    let runs = [
        run("a", "1 1 1 1", &[]),
        run("a", "0 0 0", &[]),
        run("b", "1 0 0", &[]),
        run("c", "1 0", &[]),
    ];

    let text = ScoreTable::from_runs(&runs).text(En);

    assert!(
        text.contains("100.0 [51.0, 100.0] of 4") && !text.contains("of 3"),
        "{text}"
    );
}

#[test]
fn unfinished_run_can_keep_the_shared_column_undecided() {
    let with = |outcomes| {
        let runs = [
            run("a", "1 1 0", &[]),
            run("b", "1 0 0 1", &[]),
            run("c", outcomes, &[]),
        ];
        let table = ScoreTable::from_runs(&runs);
        assert!(table.notes(En).concat().contains("until they finish: c / direct"));
        table.shared_columns[0].cells[0].rank
    };

    assert_eq!(with("1 E E 0 0"), None);
    assert_eq!(with("0 E E 1 1"), Some(ScoreRank::Best));
}

#[test]
fn column_needs_several_columns_and_a_problem() {
    let large = || run("a", "1 0 1 0 1", &[]);
    let other_limit = [("provenance/time_limit", json!("1s"))];

    assert!(shared_column(&[large(), run("b", "1 1 1", &[])]).is_some());
    for other in [
        run("same problems", "1 1 1 1 1", &[]),
        run("pilot", "1 1", &[]),
        run("disjoint", "- - - - - 1 1 1", &[]),
        run("unfinished", "1 1 E", &[]),
        run("other benchmark", "1 1 1", &[other_benchmark()]),
        run("other judging", "1 1 1", &other_limit),
    ] {
        assert!(shared_column(&[large(), other]).is_none());
    }
}

#[test]
fn equal_ids_do_not_make_problems_equal() {
    let first = || run_of_own_file("a", "1 0 1", "xyz");

    let edited = shared_column(&[first(), run_of_own_file("b", "0 1 1", "xYz")]).unwrap();
    assert_eq!((edited.problems, edited.unequal_problems), (2, 1));
    assert_eq!(rates(&edited), [100.0, 50.0]);

    // An earlier release has recorded no hashes, so only the same file proves that its problems are the same.
    assert!(shared_column(&[first(), run("b", "0 1 1", &[])]).is_none());
}

#[test]
fn only_the_largest_runs_keep_their_own_ranks() {
    use ScoreRank::{Best, Tied};
    let runs = [
        run("a", "1 1 0", &[]),
        run("b", "1 0 0", &[]),
        run("c", "1 1 1 0", &[]),
        run("d", "0 0 1 1", &[]),
    ];

    assert_eq!(ranks(&runs), [None, None, Some(Best), Some(Tied)]);
    assert_eq!(ranks(&runs[..3]), [None; 3]);
}

#[test]
fn figure_has_the_shared_scores_by_difficulty() {
    let with_difficulties = |model: &str, outcomes: &str, difficulties: &str| {
        let mut results = results_of(outcomes);
        for (result, difficulty) in results.iter_mut().zip(difficulties.split(' ')) {
            result["difficulty"] = json!(difficulty);
        }
        run_with(model, model, results, &[])
    };
    let table = ScoreTable::from_runs(&[
        with_difficulties("a", "0 1 0 1", "hard easy easy hard"),
        with_difficulties("b", "0 1 1", "hard hard easy"),
    ]);

    let rankings = table.shared_rankings(&EN);

    let mut scores = Vec::new();
    for run in &rankings[0].runs {
        let groups = run.by_difficulty.iter();
        scores.extend(groups.map(|group| (group.difficulty.as_str(), group.problems, group.score.rate)));
    }
    let expected = [
        ("easy", 2, 100.0),
        ("hard", 1, 0.0),
        ("easy", 2, 50.0),
        ("hard", 1, 0.0),
    ];
    assert_eq!(scores, expected);
}
