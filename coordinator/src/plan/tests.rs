//! Changes each flag and each key of benchmark.toml in turn, as `changes.txt` lists them.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use clap::{Args as _, Command, FromArgMatches as _};
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_proto::run::benchmark::ComparatorOrigin;
use roundhouse_proto::{Digest, ExtractionVersion, GenerationMethod, RepeatRules, TaskType};
use roundhouse_tests::run_fixture::Fixture;
use serde_json::json;

use super::older_releases::OlderRuns;
use super::older_releases::packages::InheritanceScope;
use super::older_releases::protocol::{self, EarlierSettings};
use super::*;
use crate::commands::submit::SubmitArgs;
use crate::execute::fleet::plan::built_run::BuiltRun;
use crate::flags::spec::SpecArgs;

const USUAL: &str = r#"--model m; --benchmark DIR; title = "Sums"; fields.id = "id"; fields.statement = "task";
    protocol.method = "direct"; tests = [{ field = "shown", tier = "public" }, { field = "hidden" }]"#;

/// Returns what both commands have, the outcome and the change of each line.
fn changes() -> Vec<[&'static str; 3]> {
    let sections = include_str!("changes.txt").split("\n== ").skip(1);
    let of_section = |section: &'static str| {
        let (common, lines) = section.split_once('\n').unwrap();
        let lines = lines
            .lines()
            .filter(|line| !line.starts_with('#'))
            .filter_map(|line| line.split_once(' '));
        lines.map(move |(outcome, change)| [common, outcome, change.trim()])
    };
    sections.flat_map(of_section).collect()
}

fn write_files(dir: &Path) {
    let row = |n: u32| {
        let cases = |input: u32| json!([{"input": input.to_string(), "output": (input + n).to_string()}]);
        let row = json!({
            "id": n, "task": format!("Add {n}."), "hint": format!("plus{n}"), "name": "add", "day": format!("2024-01-0{n}"),
            "shown": cases(1), "hidden": cases(2), "more": cases(3), "asserts": ["assert add(0) > 0"],
            "code": "def add(x): pass", "codes": ["pass"], "checker": "#include \"testlib.h\"\nint main() {}",
            "number": 512, "duration": {"seconds": 2, "nanos": 0}, "time": "2 seconds", "memory": "256 megabytes",
        });
        format!("{row}\n")
    };
    let rows = String::from_iter((1..=4).map(row));
    let quarantine = json!({"roundhouse_quarantine": 1, "data_set": {"sha256": Digest::compute(rows.as_bytes())}, "problems": []});
    for (name, text) in [
        ("rows.jsonl", &*rows),
        ("copy.jsonl", &rows),
        ("reformatted.jsonl", &rows.replace("\":", "\": ")),
        ("prices.json", r#"{"m": {"input": 1, "output": 2}}"#),
        ("quarantine.json", &quarantine.to_string()),
        (
            "faulty.toml",
            "[problems]\n1 = { kind = 'limit', source = 'errata', reason = 'It is slow.' }",
        ),
        (
            "checkers/1.py",
            "def check(input, expected, output):\n    return True\n",
        ),
        ("checkers.toml", "problems.1 = 'checkers/1.py'"),
        ("testlib/testlib.h", "// testlib\n"),
        ("prompts/coder.j2", "Solve this: {{ statement }}"),
        ("wordings.toml", "wordings.official.prompt = 'Do {{ question }}'"),
        (
            "other-wordings.toml",
            "wordings.official.prompt = 'Try {{ question }}'",
        ),
        ("examples.toml", "1 = ['add(1) == 2']"),
        ("harness.py", "import math\n"),
        ("packages.txt", "six==1.16.0\n"),
        ("other-packages.txt", "six==1.17.0\n"),
        ("method.sh", "#!/bin/sh\n"),
    ] {
        fs::create_dir_all(dir.join(name).parent().unwrap()).unwrap();
        fs::write(dir.join(name), text).unwrap();
    }
    fs::set_permissions(dir.join("method.sh"), fs::Permissions::from_mode(0o755)).unwrap();
}

/// Builds the run for these flags and keys. A later one replaces an earlier one of the same name.
fn built(dir: &Path, items: &[&str]) -> anyhow::Result<BuiltRun> {
    let items = items.join(";").replace("DIR", dir.to_str().unwrap());
    let items = BTreeMap::from_iter(
        items
            .split(';')
            .map(|item| (item.split_whitespace().next(), item.trim())),
    );
    let (flags, keys): (Vec<_>, Vec<_>) = items.into_values().partition(|item| item.starts_with("--"));
    fs::write(dir.join("benchmark.toml"), keys.join("\n"))?;
    let command = SubmitArgs::augment_args(Command::new("submit").no_binary_name(true));
    let args = SubmitArgs::from_arg_matches(&command.try_get_matches_from(flags.join(" ").split(' '))?)?;
    BuiltRun::load(&args.run_request())
}

fn stored_run(name: &str, spec: &RunSpec, answers: u64) -> StoredRun {
    let progress = RunProgress {
        answers,
        ..RunProgress::default()
    };
    StoredRun {
        run: KnownRun::new(name, spec),
        progress: Some(progress),
    }
}

fn outcome(stored: &RunSpec, spec: &RunSpec, earlier: Option<&EarlierSettings>) -> &'static str {
    let stored = [stored_run("stored", stored, 1)];
    let wanted = WantedRun::new(spec, earlier, RunPurpose::Measured);
    let step = Planner::default().add(&wanted, &stored).unwrap();
    assert!(wanted.may_use(&stored[0].run) || matches!(step.action, Action::Ask));

    match (step.action, step.reason) {
        (Action::Continue, Reason::Repeated(_)) => "same",
        (Action::Continue, Reason::EarlierProtocol { .. }) => "earlier",
        (Action::Reuse(_), _) => "judged",
        (Action::Ask, _) => "asked",
        other => panic!("unexpected step: {other:?}"),
    }
}

fn paid_run(change: impl FnOnce(&mut RunSpec)) -> RunSpec {
    let mut spec = RunSpec::clone(&Fixture::sample().run.spec);
    spec.model_at = ModelAt::Endpoint { name: None };
    change(&mut spec);
    spec
}

#[test]
fn each_change_has_its_outcome() {
    let dir = tempfile::tempdir().unwrap();
    write_files(dir.path());
    let (mut stored, mut wrong) = (BTreeMap::new(), Vec::new());
    for [common, expected, change] in changes() {
        let stored = stored
            .entry(common)
            .or_insert_with(|| built(dir.path(), &[USUAL, common]).unwrap().spec);
        let found = built(dir.path(), &[USUAL, common, change])
            .map(|new| outcome(stored, &new.spec, new.earlier.as_ref()));
        let found = found.map_or_else(|error| format!("{error:#}"), str::to_owned);
        wrong.extend((found != expected).then(|| format!("{change}: expected {expected}, got {found}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn each_change_is_named_with_its_aspect() {
    use roundhouse_results::model::measurement::{Aspect, Measurement, describe};

    let dir = tempfile::tempdir().unwrap();
    write_files(dir.path());
    let spec_of = |items: &[&str]| built(dir.path(), items).unwrap().spec;

    let mut stored = BTreeMap::new();
    let mut descriptions = BTreeMap::new();
    for [common, _, change] in changes() {
        let earlier = &*stored.entry(common).or_insert_with(|| spec_of(&[USUAL, common]));
        let now = spec_of(&[USUAL, common, change]);
        let differences = Measurement::from_spec(earlier).differences(&Measurement::from_spec(&now));
        let has = |aspect| differences.iter().any(|difference| difference.aspect == aspect);
        let text = describe(&differences);

        let [old, new] = [earlier, &now].map(roundhouse_core::run::fingerprint::RunFingerprints::compute);
        assert_eq!(
            has(Aspect::Asked) || has(Aspect::Selection),
            old.asked != new.asked
        );
        if old.asked == new.asked {
            assert_eq!(has(Aspect::Judged), old.judged != new.judged, "{change}: {text}");
        }
        descriptions.entry(change).or_insert(text);
    }

    for (change, text) in [
        ("--temperature 0.5", "`--temperature` changed from 0 to 0.5"),
        ("--max-tokens 99", "`--max-tokens` changed from 4096 to 99"),
        (
            "--subset 1",
            "the selection of problems changed from 4 to 1 problem",
        ),
        ("--subset 3", "`--subset` changed from 2 to 3"),
        ("--no-patch", "`--patch` changed from on to off"),
        (
            r#"tests = [{ field = "shown", tier = "public" }, { field = "more" }]"#,
            "the hidden tests changed",
        ),
    ] {
        assert_eq!(descriptions[change], text);
    }
}

#[test]
fn every_flag_and_key_is_changed() {
    let items = Vec::from_iter(changes().into_iter().flat_map(|[.., change]| change.split("; ")));
    let is_changed = |table: &str, name: &str| {
        let mut of_table = items.iter().filter_map(|item| item.strip_prefix(table));
        of_table.any(|item| item.split([' ', '.']).any(|word| word == name))
    };
    let command = SpecArgs::augment_args(Command::new("run"));
    let flags = command.get_arguments().filter_map(clap::Arg::get_long);
    let mut missing = Vec::from_iter(flags.filter(|flag| !is_changed("--", flag)));
    let sources = roundhouse_tests::workspace().join("proto/dataset/src/benchmark");
    let sources = ["manifest.rs", "protocol.rs", "download.rs", "environment.rs"]
        .map(|name| fs::read_to_string(sources.join(name)).unwrap())
        .concat();
    for (table, name) in [
        ("", "BenchmarkManifest"),
        ("fields", "FieldKeys"),
        ("tests", "TestKeys"),
        ("judging", "JudgingKeys"),
        ("base", "BaseKeys"),
        ("protocol", "ProtocolKeys"),
        ("variants", "VariantTable"),
        ("environment", "EnvironmentKeys"),
    ] {
        let (_, fields) = sources.split_once(&format!("struct {name} {{")).unwrap();
        let fields = fields
            .lines()
            .take_while(|line| *line != "}")
            .filter(|line| !line.contains("///"));
        let keys = fields.filter_map(|line| line.split_once(": ")?.0.rsplit(' ').next());
        missing.extend(keys.filter(|key| !is_changed(table, key)));
    }
    assert_eq!(missing, [""; 0], "add these to changes.txt");
}

#[test]
fn run_that_ignored_own_judging_keeps_its_rules() {
    let dir = tempfile::tempdir().unwrap();
    let row =
        json!({"problem_id": 0, "question": "Echo.", "input_output": {"inputs": ["1"], "outputs": ["1"]}});
    fs::write(dir.path().join("rows.jsonl"), row.to_string()).unwrap();
    let usual = "--model m; --benchmark DIR; extends = 'apps'; variants.all.files = ['rows.jsonl']";

    for (method, after_edit) in [
        ("--method direct", "judged"),
        ("--method self-collaboration", "asked"),
    ] {
        for (key, change) in [
            ("judging.time_limit = '1s'", "time-limit=4s (now 1s)"),
            ("judging.comparator = 'exact'", "(now exact)"),
        ] {
            let mut stored = built(dir.path(), &[usual, method]).unwrap().spec;
            let new = built(dir.path(), &[usual, method, key]).unwrap();
            assert_eq!(
                outcome(&stored, &new.spec, new.earlier.as_ref()),
                after_edit,
                "{key}"
            );

            stored.version = "0.8.0 (1a2b3c4d)".to_owned();
            assert_eq!(
                outcome(&stored, &new.spec, new.earlier.as_ref()),
                "earlier",
                "{key}"
            );
            let changes = protocol::changes(&stored, &new.spec);
            assert!(changes.ends_with(change), "{changes}");
        }
    }
}

#[test]
fn older_rules_are_kept_but_not_reused() {
    let older: [fn(&mut RunSpec); 2] = [
        |spec| spec.session.repeat_rules = RepeatRules::Doubling,
        |spec| spec.session.extraction_version = ExtractionVersion::default(),
    ];
    for stored in older.map(paid_run) {
        assert_eq!(outcome(&stored, &paid_run(|_| {}), None), "same");
        assert_eq!(
            outcome(&stored, &paid_run(|spec| spec.evaluate_rounds ^= true), None),
            "asked"
        );
    }
}

#[test]
fn experiment_keeps_its_extraction() {
    let of_model = |model: &str, version| {
        paid_run(|spec| {
            model.clone_into(&mut spec.session.model);
            spec.session.extraction_version = version;
        })
    };
    let stored = [("a", 4), ("b", 5)]
        .map(|(model, version)| stored_run(model, &of_model(model, ExtractionVersion(version)), 1));
    let replaced = [stored[0].run.clone()];
    let current = ExtractionVersion::CURRENT;

    for (model, scope, stored, replaced, expected) in [
        ("a", InheritanceScope::Experiment, &stored[..], &[][..], 4),
        ("new", InheritanceScope::Experiment, &stored, &[], 5),
        ("new", InheritanceScope::Experiment, &[], &replaced, 4),
        ("new", InheritanceScope::Experiment, &[], &[], current.0),
        ("a", InheritanceScope::SameRun, &stored, &[], 4),
        ("new", InheritanceScope::SameRun, &stored, &[], current.0),
    ] {
        let older = OlderRuns {
            stored,
            replaced,
            read_blob: &|_, _| None,
            scope,
            reuse: crate::request::Reuse::StoredRuns,
            purpose: RunPurpose::Measured,
        };
        let mut spec = of_model(model, current);
        older.fit(&mut spec, "", &mut crate::messages::list::MessageList::default());
        assert_eq!(spec.session.extraction_version.0, expected, "{model}");
    }
}

/// Returns `spec` as a command would submit it beside the `stored` runs.
fn fitted(mut spec: RunSpec, stored: &[&RunSpec], scope: InheritanceScope) -> RunSpec {
    let stored: Vec<StoredRun> = stored.iter().map(|spec| stored_run("stored", spec, 1)).collect();
    let older = OlderRuns {
        stored: &stored,
        replaced: &[],
        read_blob: &|_, _| None,
        scope,
        reuse: crate::request::Reuse::StoredRuns,
        purpose: RunPurpose::Measured,
    };

    older.fit(&mut spec, "", &mut crate::messages::list::MessageList::default());
    spec
}

#[test]
fn larger_run_under_a_name_keeps_its_extraction() {
    let smaller = paid_run(|spec| {
        spec.problems.truncate(1);
        spec.session.extraction_version = ExtractionVersion::SEVENTH;
    });
    let larger = paid_run(|spec| spec.session.extraction_version = ExtractionVersion::CURRENT);
    let mut unrelated = larger.clone();
    unrelated.session.sampling.temperature = Some(0.123);

    for (spec, scope, expected) in [
        (&larger, InheritanceScope::Name, ExtractionVersion::SEVENTH),
        (&larger, InheritanceScope::SameRun, ExtractionVersion::CURRENT),
        (&unrelated, InheritanceScope::Name, ExtractionVersion::CURRENT),
    ] {
        let spec = fitted(spec.clone(), &[&smaller], scope);
        assert_eq!(spec.session.extraction_version, expected);
    }
}

#[test]
fn stored_runs_keep_cutting_off_long_answers() {
    use InheritanceScope::{Experiment, Name, SameRun};

    let older = paid_run(|spec| spec.session.method = GenerationMethod::Direct);
    let mut smaller = older.clone();
    smaller.problems.truncate(1);

    let mut repeated = older.clone();
    repeated.session.long_answer_max_tokens = Some(32_768);
    let mut unrelated = repeated.clone();
    unrelated.session.sampling.temperature = Some(0.123);

    let limit_beside = |spec: &RunSpec, stored: &RunSpec, scope| {
        fitted(spec.clone(), &[stored], scope).session.long_answer_limit()
    };
    assert_eq!(limit_beside(&repeated, &older, SameRun), None);
    assert_eq!(limit_beside(&repeated, &smaller, Name), None);
    assert_eq!(limit_beside(&unrelated, &older, Experiment), None);
    assert_eq!(limit_beside(&unrelated, &older, Name), Some(32_768));
    assert_eq!(limit_beside(&unrelated, &repeated, Experiment), Some(32_768));

    // Samples under the two rules never mix.
    assert_eq!(outcome(&older, &repeated, None), "same");
    assert_eq!(outcome(&smaller, &repeated, None), "asked");
}

#[test]
fn first_related_run_decides_the_judging() {
    use ComparatorOrigin::{Benchmark, OlderRelease};
    use InheritanceScope::{Experiment, Name, SameRun};

    let run = |origin, started_unix_us| {
        paid_run(|spec| {
            spec.data_set.benchmark.name = Some("code_contests".to_owned());
            spec.data_set.benchmark.comparator_origin = origin;
            spec.started.unix_us = started_unix_us;
        })
    };
    let origin_beside = |stored: &[&RunSpec], scope| {
        let spec = fitted(run(Benchmark, 9), stored, scope);
        spec.data_set.benchmark.comparator_origin
    };

    let older = run(OlderRelease, 2);
    assert_eq!(
        origin_beside(&[&older, &run(Benchmark, 3)], Experiment),
        OlderRelease
    );
    assert_eq!(
        origin_beside(&[&older, &run(Benchmark, 1)], Experiment),
        Benchmark
    );
    assert_eq!(origin_beside(&[&older], SameRun), OlderRelease);

    let mut other_method = older;
    other_method.session.method = GenerationMethod::SelfRepair;
    assert_eq!(origin_beside(&[&other_method], Name), OlderRelease);
    assert_eq!(origin_beside(&[&other_method], SameRun), Benchmark);
}

#[test]
fn run_with_default_round_limits_is_found() {
    let dir = tempfile::tempdir().unwrap();
    write_files(dir.path());
    for (flags, expected) in [
        ("--method self-repair; --time-limit 3s", "earlier"),
        ("--method self-repair; --time-limit problem", "earlier"),
        ("--method direct; --time-limit 3s", "same"),
        ("--method DIR/method.sh; --time-limit 3s", "same"),
    ] {
        let new = built(dir.path(), &[USUAL, "--problems DIR/rows.jsonl", flags]).unwrap();
        let stored = protocol::with_default_round_limits(&new.spec);
        assert_eq!(
            outcome(&stored, &new.spec, new.earlier.as_ref()),
            expected,
            "{flags}"
        );
    }
}

#[test]
fn run_whose_time_limit_applied_to_tests_is_not_paid_again() {
    const COMMON: &str = r#"--problems DIR/rows.jsonl; --time-limit 30s; judging.time_limit = "180s";
        judging.round_time_limit = "4s""#;

    let dir = tempfile::tempdir().unwrap();
    write_files(dir.path());
    for method in ["direct", "self-repair", "DIR/method.sh"] {
        let method = format!("--method {method}");
        let stored = built(dir.path(), &[USUAL, COMMON, &method]).unwrap().spec;
        let for_calls = r#"judging.time_limit_flag = "call""#;
        let new = built(dir.path(), &[USUAL, COMMON, &method, for_calls]).unwrap();
        let outcome_of = |stored: &RunSpec| outcome(stored, &new.spec, new.earlier.as_ref());

        assert_eq!(outcome_of(&stored), "judged", "{method}");
        if method.ends_with("self-repair") {
            assert_eq!(
                outcome_of(&protocol::with_default_round_limits(&stored)),
                "earlier"
            );
        }
    }
}

#[test]
fn duplicates_of_older_releases_are_each_found() {
    let with = |attempts_max| paid_run(|spec| spec.attempts_max = attempts_max);
    let stored = [stored_run("3", &with(3), 0), stored_run("5", &with(5), 1)];

    let found = [3, 5, 7].map(|attempts_max| {
        let wanted = WantedRun::new(&with(attempts_max), None, RunPurpose::Measured);
        Planner::default().add(&wanted, &stored).unwrap().run.name
    });
    assert_eq!(found, ["3", "5", "5"]);
}

#[test]
fn new_answers_supersede_every_judging_but_no_baseline() {
    let spec = paid_run(|_| {});
    let stored = [
        stored_run("same", &spec, 1),
        stored_run("judged", &paid_run(|spec| spec.evaluate_rounds ^= true), 1),
        stored_run("other", &paid_run(|spec| spec.session.model.push('2')), 1),
    ];
    let superseded =
        |purpose| Planner::default().superseded_by(&WantedRun::new(&spec, None, purpose), &stored);

    assert_eq!(superseded(RunPurpose::Measured), ["same", "judged"]);
    assert_eq!(superseded(RunPurpose::Baseline), [""; 0]);
}

#[test]
fn two_methods_share_one_baseline() {
    let mut planner = Planner::default();
    let mut is_shared = |name: &str, purpose| {
        let mut wanted = WantedRun::new(
            &paid_run(|spec| spec.session.options = name.to_owned()),
            None,
            purpose,
        );
        wanted.run.name = name.to_owned();
        matches!(planner.add(&wanted, &[]).unwrap().action, Action::Shared)
    };

    let shared = [
        is_shared("a", RunPurpose::Measured),
        is_shared("plain", RunPurpose::Baseline),
        is_shared("b", RunPurpose::Measured),
        is_shared("plain", RunPurpose::Baseline),
    ];
    assert_eq!(shared, [false, false, false, true]);
    assert_eq!(
        *planner.baselines(),
        BTreeMap::from([(1, BTreeSet::from([0, 2]))])
    );
}

#[test]
fn enlarged_baseline_is_paid_once_for_two_judgings() {
    let dir = tempfile::tempdir().unwrap();
    write_files(dir.path());
    let spec = |flags| {
        built(dir.path(), &[USUAL, "--problems DIR/rows.jsonl", flags])
            .unwrap()
            .spec
    };
    let stored = [stored_run("small", &spec("--samples 2"), 8)];

    let mut planner = Planner::new(ReuseScope::Samples);
    let sources = ["--samples 4", "--samples 4; --time-limit 3s"].map(|flags| {
        let mut wanted = WantedRun::new(&spec(flags), None, RunPurpose::Baseline);
        wanted.run.name = flags.to_owned();
        let step = planner.add(&wanted, &stored).unwrap();
        step.sources()[0].name.clone()
    });
    assert_eq!(sources, ["small", "--samples 4"]);
}

#[test]
fn samples_are_counted_over_all_sources() {
    let dir = tempfile::tempdir().unwrap();
    write_files(dir.path());
    let spec = |flags| {
        built(
            dir.path(),
            &[USUAL, "--problems DIR/rows.jsonl; --temperature 1", flags],
        )
        .unwrap()
        .spec
    };
    let stored = [
        stored_run("deep", &spec("--limit 1; --samples 3"), 3),
        stored_run("wide", &spec("--limit 4"), 4),
        stored_run("stopped", &spec("--seed 1"), 3),
    ];

    for (flags, sources, count, is_lower_bound) in [
        ("--samples 3", "wide deep", 6, false),
        ("--ids 2,3", "wide", 2, false),
        ("--seed 1; --limit 3", "stopped", 2, true),
        ("--seed 2", "", 0, false),
    ] {
        let wanted = WantedRun::new(&spec(flags), None, RunPurpose::Measured);
        let step = Planner::new(ReuseScope::Samples).add(&wanted, &stored).unwrap();

        let names: Vec<&str> = step.sources().iter().map(|source| &*source.name).collect();
        assert_eq!(names.join(" "), sources, "{flags}");
        assert_eq!(
            (step.reused.count, step.reused.is_lower_bound),
            (count, is_lower_bound),
            "{flags}"
        );
    }
}

#[test]
fn overwritten_checkpoint_is_measured_again() {
    let with = |weights: &[u8]| paid_run(|spec| spec.observed.checkpoint = Some(Digest::compute(weights)));
    let old = with(b"old");
    let action = |answers| {
        let wanted = WantedRun::new(&with(b"new"), None, RunPurpose::Measured);
        let stored = [stored_run("old", &old, answers)];
        Planner::new(ReuseScope::Samples)
            .add(&wanted, &stored)
            .unwrap()
            .action
    };

    assert!(matches!(action(1), Action::Ask));
    assert!(matches!(action(old.problems.len() as u64), Action::Ask));
}

#[test]
fn planned_copy_does_not_pass_on_samples_of_another_server() {
    let with = |address: &[u8], samples, evaluate_rounds| {
        paid_run(|spec| {
            spec.observed.server = Some(Digest::compute(address));
            spec.problems.truncate(samples);
            spec.evaluate_rounds = evaluate_rounds;
        })
    };
    let stored = [stored_run("old", &with(b"old", 1, false), 1)];

    let mut planner = Planner::new(ReuseScope::Samples);
    let reused = [1, 2].map(|samples| {
        let wanted = WantedRun::new(&with(b"new", samples, true), None, RunPurpose::Measured);
        planner.add(&wanted, &stored).unwrap().reused.count
    });
    assert_eq!(reused, [1, 0]);
}

#[test]
fn edited_harness_keeps_its_first_digest() {
    let source = &roundhouse_dataset::Benchmark::named("cruxeval").unwrap().files()["harness.py"];
    let with = |source: &str| {
        paid_run(|spec| {
            spec.problems[0].task =
                TaskType::from_entry_point(Some("f".to_owned()), Some(Digest::compute(source.as_bytes())));
        })
    };
    assert_eq!(
        outcome(
            &with(&source.replace("ANSWER.strip()", "ANSWER")),
            &with(source),
            None
        ),
        "same"
    );
}
