//! Tests what `evaluate` takes from a run, and what it may change in one.

use super::*;

const RUN: &str = "run --model m --benchmark ./doubles --base-url URL";
const EVALUATE: &str = "evaluate --benchmark ./doubles --samples";

fn lab_with_reply(reply: &'static str) -> Lab {
    Lab {
        server: ModelServer::start(move |_| ScriptedResponse::text(reply)),
        ..Lab::new()
    }
}

#[test]
fn stored_replies_are_extracted_again() {
    let lab = lab_with_reply("```python\nprint(2 * int(input()))\n```\nIt prints:\n```\n2\n```");
    lab.command(0, &format!("{RUN} --extraction last-block --files summary"));
    let (dir, first) = lab.latest();
    assert_eq!(first["passed"], 0);

    lab.command(0, &format!("{EVALUATE} {dir} --extraction usual"));
    let (copy, second) = lab.latest();
    assert_eq!(second["passed"], 2);
    assert_eq!(second["model"], "m (extraction usual)");

    let ran = lab.command(0, &format!("{EVALUATE} {copy} --extraction last-block"));
    assert_has(&ran.stderr, "warning: `--extraction` has no effect");
    assert_eq!(lab.latest().1["passed"], 2);
    assert_eq!(lab.server.calls_n(), 2);
}

#[test]
fn judging_flags_are_kept_until_replaced() {
    let lab = lab_with_reply("```python\nprint(2)\nraise SystemExit(1)\n```");
    lab.add_tests();
    lab.command(
        0,
        &format!("{RUN} --generate-only --ignore-exit-status --time-limit 3s --tests public"),
    );
    let (dir, first) = lab.latest();

    // The old benchmark's comparator was no flag.
    lab.edit(
        "doubles/benchmark.toml",
        "fields =",
        "protocol.comparator = 'tokens'\nfields =",
    );
    let ran = lab.command(0, &format!("{EVALUATE} {dir}"));
    let (_, kept) = lab.latest();
    assert_has(
        &ran.stderr,
        "flags: `--time-limit 3s`, `--tests public`, `--ignore-exit-status`\n",
    );
    assert_same_answers(&kept, &first);
    assert_eq!(kept["passed"], 2);
    assert_eq!(kept["provenance"]["comparator"], "tokens");

    // A run that was fetched from a fleet has no state.
    fs::remove_dir_all(lab.path(&dir, ".state")).unwrap();
    let ran = lab.command(0, &format!("{EVALUATE} {dir} --tests all --time-limit 4s"));
    assert_has(&ran.stderr, "flags: `--ignore-exit-status`\n");
    assert_eq!(lab.latest().1["passed"], 0);

    lab.edit("doubles/benchmark.toml", "title = 'Doubles'", "title = 'Other'");
    fs::rename(lab.path("doubles", ""), lab.path("other", "")).unwrap();
    let ran = lab.command(0, &format!("evaluate --benchmark ./other --samples {dir}"));
    assert_has(&ran.stderr, "its own rules replace the run's `--time-limit 3s`");
    assert_eq!(lab.latest().1["provenance"]["ignore_exit_status"], false);
}

#[test]
fn run_directory_supplies_no_benchmark_directory() {
    let lab = Lab::new();
    lab.command(0, &format!("{RUN} --generate-only"));

    let ran = lab.command(2, &format!("evaluate --samples {}", lab.latest().0));

    assert_has(&ran.stderr, "is not built in\nhint: name its directory");
}

#[test]
fn run_directory_supplies_no_checker_or_loopback() {
    let lab = Lab::new();
    fs::write(lab.path("", "check.py"), "raise SystemExit(1)\n").unwrap();
    lab.command(
        0,
        &format!("{RUN} --generate-only --allow-loopback --comparator checker:check.py"),
    );

    let ran = lab.command(0, &format!("{EVALUATE} {}", lab.latest().0));
    let (_, judged) = lab.latest();

    assert_has(
        &ran.stderr,
        "`--comparator`, `--allow-loopback`, which cannot be kept",
    );
    assert_eq!(judged["passed"], 2);
    assert_eq!(
        judged["provenance"]["fingerprints"]["judged"]["parts"]["allow-loopback"],
        "false"
    );
}

#[test]
fn experiment_takes_flags_before_its_first_verdict() {
    let lab = Lab::new();
    lab.experiment(0, "--generate-only --temperature 0.5");
    lab.experiment(0, "--generate-only");
    let (replaced, _) = lab.latest();
    lab.experiment(0, "--generate-only --new");
    let (dir, _) = lab.latest();
    let (experiment, _) = dir.rsplit_once('/').unwrap();
    let evaluate = format!("evaluate --lang en --run {experiment}");

    let ran = lab.command(
        100,
        &format!("{evaluate} --time-limit 3s --comparator exact --fail-under 50"),
    );
    let changed = json(&lab.path(&dir, "summary.json"))["summary"].take();
    assert_has(&ran.stdout, "temperature");
    assert_eq!(changed["passed"], 0);
    assert_eq!(
        changed["departures"][1],
        json!({"setting": "time-limit", "run": "3s", "protocol": "10s"})
    );

    lab.command(100, &format!("{evaluate} --fail-under 50"));
    lab.command(0, &format!("{evaluate} --time-limit 3s"));
    let late = lab.command(2, &format!("{evaluate} --time-limit 4s"));
    assert_has(&late.stderr, "already has verdicts");
    assert_has(&late.stderr, "coordinator evaluate --samples");

    let entry_count = || fs::read_dir(lab.path(experiment, "")).unwrap().count();
    let count_before = entry_count();
    lab.experiment(0, "--time-limit 3s --comparator exact");
    assert_eq!(entry_count(), count_before);

    lab.experiment(0, "");
    let (own_dir, own) = lab.latest();
    assert_ne!(own_dir, dir);
    assert_eq!(own["passed"], 2);
    assert_eq!(lab.server.calls_n(), 6);
    assert_eq!(
        json(&lab.path(&replaced, "summary.json"))["summary"]["unjudged"],
        true
    );
}

#[test]
fn interrupted_change_of_rules_is_completed() {
    let lab = Lab::new();
    lab.command(0, &format!("{RUN} --generate-only"));
    let (dir, _) = lab.latest();
    assert_eq!(lab.place.shell(&format!("cp -r {dir} crashed")).code, Some(0));
    lab.command(0, &format!("evaluate --run {dir} --comparator exact"));
    let (_, changed) = lab.latest();

    // The copy gets what is written before the run's record.
    let copy = format!("cp -rf {dir}/.state/blobs {dir}/.state/submitted crashed/.state");
    assert_eq!(lab.place.shell(&copy).code, Some(0));
    lab.command(0, "evaluate --run crashed");

    let (_, resumed) = lab.latest();
    assert_eq!(resumed["passed"], 0);
    assert_eq!(
        resumed["provenance"]["fingerprints"],
        changed["provenance"]["fingerprints"]
    );
}

#[test]
fn rounds_under_another_limit_are_not_reused() {
    let lab = Lab::new();
    lab.experiment(0, "--method self-repair --generate-only");
    lab.command(0, "evaluate --run baseline_outputs/paper --time-limit 3s");

    let ran = lab.experiment(0, "--method self-repair --time-limit 3s");
    assert_has(&ran.stderr, "the model is asked again");
    assert_eq!(lab.server.calls_n(), 4);
}
