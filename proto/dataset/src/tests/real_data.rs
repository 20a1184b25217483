//! Tests on public data sets. They run only if `ROUNDHOUSE_SHARED` points to a directory that contains the data.

use super::*;

fn real(name: &str) -> Option<PathBuf> {
    Some(roundhouse_tests::shared()?.join("data").join(name))
}

fn tests(problems: &[Problem], tier: Tier) -> usize {
    problems
        .iter()
        .flat_map(|problem| &problem.tests.cases)
        .filter(|case| case.tier == tier)
        .count()
}

#[test]
fn parquet_and_json_test_splits_are_identical() {
    let (Some(parquet), Some(json)) = (
        real("code_contests/test.parquet"),
        real("code_contests/test.jsonl"),
    ) else {
        return;
    };
    let (parquet, json) = (
        load_and_unpack(&parquet).unwrap(),
        load_and_unpack(&json).unwrap(),
    );
    assert_eq!(parquet.problems, json.problems);
    let categories = |of: &UnpackedDataset| Vec::from_iter(of.heads.iter().map(|head| head.category.clone()));
    assert_eq!(categories(&parquet), categories(&json));
    let second = parquet.heads[1].category.as_ref().unwrap();
    assert_eq!(second.difficulty, "I");
    assert_eq!(second.tags, ["data structures", "trees"]);
    assert_eq!((parquet.problems.len(), parquet.warnings.len()), (16, 0));
    assert_eq!(tests(&parquet.problems, Tier::Public), 30);
    assert_eq!(tests(&parquet.problems, Tier::Private), 0);
    assert_eq!(tests(&parquet.problems, Tier::Generated), 2_952);
    assert_eq!(parquet.problems[4].time_limit_ms, Some(2_500));
    assert_eq!(parquet.problems[0].solutions.len(), 4);
}

#[test]
fn parquet_and_json_training_splits_are_identical() {
    let (Some(parquet), Some(json)) = (
        real("code_contests/train_human.parquet"),
        real("code_contests/train_human.jsonl"),
    ) else {
        return;
    };
    let (parquet, json) = (
        load_and_unpack(&parquet).unwrap(),
        load_and_unpack(&json).unwrap(),
    );
    assert_eq!(parquet.problems, json.problems);
    assert_eq!(parquet.problems.len(), 150);
    assert!(
        parquet
            .problems
            .iter()
            .all(|problem| problem.time_limit_ms.is_none())
    );
    assert_eq!(
        parquet
            .problems
            .iter()
            .map(|problem| problem.solutions.len())
            .sum::<usize>(),
        150
    );
}

#[test]
fn apps_problems_have_two_tiers() {
    let Some(path) = real("apps/problems.jsonl") else {
        return;
    };
    let apps = load_and_unpack(&path).unwrap();
    assert_eq!((&*apps.info.layout.format, apps.problems.len()), ("apps", 25));
    assert_eq!(
        (
            tests(&apps.problems, Tier::Public),
            tests(&apps.problems, Tier::Private)
        ),
        (50, 289)
    );
    assert_eq!(
        apps.problems[0].tests.cases[0],
        case(Tier::Public, "1 1\n.\n", "1\n")
    );
}

#[test]
fn human_eval_problems_have_one_test_and_solution() {
    let Some(path) = real("humaneval/HumanEval.jsonl") else {
        return;
    };
    let loaded = load_and_unpack(&path).unwrap();
    assert_eq!(loaded.warnings, []);
    assert_eq!(
        (&*loaded.info.layout.format, loaded.problems.len()),
        ("humaneval", 164)
    );
    assert_eq!(tests(&loaded.problems, Tier::Private), 164);
    for problem in &loaded.problems {
        assert_eq!(problem.tests.cases.len(), 1, "{}", problem.source_id);
        assert_eq!(problem.solutions.len(), 1, "{}", problem.source_id);
        assert!(problem.task.is_separate(), "{}", problem.source_id);
        let entry_point = problem.task.entry_point().unwrap();
        let signature = format!("def {entry_point}(");
        assert!(problem.statement.contains(&signature), "{}", problem.source_id);
        assert!(problem.solutions[0].source.starts_with(&problem.statement));
    }
}

/// Corrupts real pages, which are larger and more varied than those written by the other tests.
#[test]
fn corrupt_public_parquet_never_causes_a_panic() {
    let Some(path) = real("code_contests/test.parquet") else {
        return;
    };
    let whole = std::fs::read(&path).unwrap();
    let mut damaged = 0;
    for round in 0..60 {
        let mut bytes = whole.clone();
        let place = 4 + round * (bytes.len() - 8) / 60;
        bytes[place] ^= 0xff;
        let end = bytes.len() - 8 - round * 37;
        bytes[end] ^= 1 << (round % 8);
        damaged += usize::from(loaded(&bytes).is_err());
    }
    assert!(damaged > 30, "only {damaged} of 60 damaged files were noticed");
}

#[test]
fn references_pass_the_listed_examples() {
    let Some(path) = real("humaneval/HumanEval.jsonl") else {
        return;
    };
    let benchmark = crate::Benchmark::named("humaneval").unwrap();
    let layout = &benchmark.for_variant("examples").unwrap().layouts()[0];
    let (mut script, mut examples_n) = (Vec::new(), 0);
    let loaded = crate::load(&[path], None).unwrap();
    for unpacked in loaded.unpack(&loaded.problems, roundhouse_proto::Language::all()) {
        let unpacked = unpacked.unwrap();
        script.extend(unpacked.problem.solutions[0].source.bytes().chain(*b"\n"));
        for case in layout.public_tests(&unpacked).cases {
            script.extend(case.input);
            examples_n += 1;
        }
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, script).unwrap();
    let status = std::process::Command::new("python3").arg(file.path()).status();
    assert_eq!((status.unwrap().code(), examples_n), (Some(0), 457));
}
