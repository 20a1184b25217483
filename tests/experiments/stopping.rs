//! An experiment has one budget and one way to stop, and a failing model stops no other.

use roundhouse_tests::assert_has;
use roundhouse_tests::host::has_sandbox;

use super::{Lab, write};

const PAPER: &str = "--method self-repair --against-sampling --baseline-samples 3 --name paper";

#[test]
fn name_stands_for_the_callers_runs() {
    if !has_sandbox() {
        return;
    }

    let lab = Lab::start();
    lab.model.hold();
    lab.submit(PAPER);
    lab.model.await_first_call();
    lab.client_of(
        "bob",
        "submit --problems p.jsonl --model m --method direct --limit 1 --name paper",
    );

    assert_has(
        &lab.client_of("carl", "cancel paper").stderr,
        "none of the runs in `paper` is yours",
    );
    assert_eq!(lab.client("pause paper").stdout.matches(" paus").count(), 2);
    assert_eq!(lab.client("resume paper").stdout.matches(" active").count(), 2);
    let cancelled = lab.client("cancel paper");
    assert_eq!(cancelled.stdout.matches(" cancelled").count(), 2);
    assert_has(&cancelled.stderr, "`pause` keeps them");
    assert_eq!(lab.client_of("anna", "cancel paper").code, Some(4));

    lab.model.release();
    lab.fleet.wait_for_rest();
    assert_has(&lab.client_of("bob", "status paper").stdout, "complete");
    assert_eq!(lab.model.calls("Double"), 2);
}

#[test]
fn later_budget_covers_earlier_and_deleted_runs() {
    if !has_sandbox() {
        return;
    }

    let mut lab = Lab::start();
    lab.model.hold();
    lab.submit(PAPER);
    lab.model.await_first_call();
    lab.submit(&format!("{PAPER} --temperature 0.5 --budget-tokens 1"));
    lab.model.release();
    lab.fleet.wait_for_rest();
    assert_eq!(lab.model.calls("Double"), 1);

    let runs = lab.fleet.runs();
    let payer = runs.iter().find(|run| run["calls_n"] == 1).unwrap();
    lab.client(&format!("runs delete --force {}", payer["run"]));
    lab.fleet.kill_coordinator();
    lab.fleet.restart_coordinator();

    let later = lab.client_of(
        "anna",
        &format!("submit --problems p.jsonl --model m {PAPER} --temperature 0.7 --wait"),
    );
    assert_eq!(
        (later.code, lab.model.calls("Double")),
        (Some(3), 1),
        "{later:#?}"
    );
    assert_has(
        &later.stderr,
        "spent nothing; with all versions and stages, the experiment has cost",
    );
}

#[test]
fn stopped_run_takes_the_samples_of_a_larger_one() {
    if !has_sandbox() {
        return;
    }

    let lab = Lab::start();
    for (flags, calls) in [
        ("--limit 2 --budget-tokens 1", 1),
        ("--limit 3 --budget-tokens 1000000 --wait", 3 + 3 * 2),
        ("--limit 2 --budget-tokens 1000000 --wait", 3 + 3 * 2),
    ] {
        lab.submit(&format!(
            "--method mine --against-sampling --baseline-samples 2 --name paper {flags}"
        ));
        lab.fleet.wait_for_rest();
        assert_eq!(lab.model.calls("Double"), calls, "{flags}");
    }

    let run_count = lab.fleet.runs().len();
    lab.submit("--method mine --against-sampling --baseline-samples 2 --name paper --limit 2 --wait");
    assert_eq!(lab.fleet.runs().len(), run_count);

    // The replaced run is still open, and would ask for its second problem again.
    lab.client("resume paper --budget-tokens 2000000");
    lab.fleet.wait_for_rest();
    assert_eq!(lab.model.calls("Double"), 3 + 3 * 2);
}

#[test]
fn finished_experiment_takes_a_new_budget() {
    if !has_sandbox() {
        return;
    }

    let lab = Lab::start();
    write(&lab.fleet.place, "paper.toml", "method = 'direct'");
    lab.submit("--config paper.toml --limit 1 --wait");

    lab.client("resume paper --budget-tokens 1");
    lab.submit("--config paper.toml --limit 2");
    lab.fleet.wait_for_rest();

    assert_eq!(lab.model.calls("Double"), 1);
}

#[test]
fn failing_model_leaves_its_slot_to_another() {
    if !has_sandbox() {
        return;
    }

    let lab = Lab::start();
    lab.client_of(
        "bob",
        "submit --problems p.jsonl --model down --method direct --name outage",
    );
    lab.model.await_first_call();

    assert_has(
        &lab.submit("--method direct --wait").stdout,
        "Pass@1: 100.00% (4/4)",
    );
    assert!(lab.fleet.runs().iter().all(|run| run["errors_n"] == 0));
}

#[test]
fn only_the_experiments_own_commands_set_its_budget() {
    if !has_sandbox() {
        return;
    }

    let lab = Lab::start();
    write(&lab.fleet.place, "paper.toml", "method = 'direct'");
    lab.model.hold();
    lab.submit("--config paper.toml --budget-tokens 1000000");
    lab.model.await_first_call();
    lab.client("pause paper");

    lab.submit("--config paper.toml --budget-tokens 1");
    lab.client("resume paper");
    lab.submit("--method direct --name paper --time-limit 7s --budget-tokens 1000000");
    lab.model.release();
    lab.fleet.wait_for_rest();

    assert_eq!(lab.fleet.runs()[0]["calls_n"], 1);
}

mod sweeps {
    use super::*;

    #[test]
    fn hint_stops_the_whole_earlier_comparison() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        lab.model.hold();
        lab.submit(PAPER);
        lab.model.await_first_call();

        let corrected = lab.submit(&format!("{PAPER} --limit 1"));
        let cancelled = lab.follow(&corrected, "no longer need");
        lab.model.release();
        lab.fleet.wait_for_rest();

        assert_eq!(cancelled.stdout.matches(" cancelled").count(), 2);
        assert_eq!(lab.model.calls("Double"), 1 + 4);
    }

    #[test]
    fn higher_budget_leaves_enlarged_runs_paused() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        for (flags, calls) in [
            ("--limit 2 --budget-tokens 1", 1),
            ("--limit 3 --budget-tokens 2", 1),
        ] {
            lab.submit(&format!(
                "--method mine --against-sampling --baseline-samples 2 --name paper {flags}"
            ));
            lab.fleet.wait_for_rest();
            assert_eq!(lab.model.calls("Double"), calls, "{flags}");
        }

        let resumed = lab.client("resume paper --budget-tokens 1000000");
        lab.await_status("paper", "concluded");
        lab.fleet.wait_for_rest();

        assert_has(&resumed.stderr, "these runs stay paused");
        let status = lab.client("status paper");
        let paused_line = |stderr: &str| {
            stderr
                .lines()
                .find(|line| line.contains("stay paused"))
                .map(str::to_owned)
        };
        assert_eq!(paused_line(&status.stderr), paused_line(&resumed.stderr));
        assert_eq!(lab.model.calls("Double"), 3 + 3 * 2);
    }

    #[test]
    fn run_that_a_smaller_one_has_overtaken_stays_paused() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        let submit = |flags: &str| {
            lab.submit(&format!("--method direct --name paper {flags}"));
            lab.fleet.wait_for_rest();
            lab.model.calls("Double")
        };
        assert_eq!(submit("--limit 3 --budget-tokens 1"), 1);
        let larger = lab.fleet.runs()[0]["run"].as_str().unwrap().to_owned();
        let calls = submit("--limit 2 --budget-tokens 1000000");
        assert_eq!(calls, 2);

        let resumed = lab.client_of("anna", "resume paper --budget-tokens 2000000");
        lab.fleet.wait_for_rest();
        assert_has(&resumed.stderr, "repeat its `submit` command");
        assert_eq!(lab.model.calls("Double"), 2);
        assert_eq!(submit("--limit 3 --budget-tokens 2000000"), 3);

        let by_id = lab.client(&format!("resume {larger} --budget-tokens 3000000"));
        assert_has(&by_id.stderr, "may pay for answers");
    }

    #[test]
    fn overtaken_run_keeps_its_users_pause() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        let submit = |limit: u32| {
            lab.submit(&format!("--method direct --name paper --limit {limit}"));
        };
        let calls_at_rest = || {
            lab.fleet.wait_for_rest();
            lab.model.calls("Double")
        };
        lab.model.hold();
        submit(4);
        lab.model.await_first_call();
        lab.client("pause paper");
        lab.model.release();
        assert_eq!(calls_at_rest(), 1);
        submit(3);
        assert_eq!(calls_at_rest(), 3);

        let resumed = lab.client_of("anna", "resume paper");
        assert_has(&resumed.stderr, "repeat its `submit` command");
        assert_eq!(calls_at_rest(), 3);

        submit(4);
        assert_eq!(calls_at_rest(), 4);
        lab.client_of("anna", "resume paper");
        assert_eq!(calls_at_rest(), 4);
    }

    #[test]
    fn repeated_command_leaves_a_paused_experiment_alone() {
        if !has_sandbox() {
            return;
        }

        // The later run is paused too, or has only copied a sample.
        for (later, calls) in [("--limit 4 --budget-tokens 2", 2), ("--limit 1", 1)] {
            let lab = Lab::start();
            let submit = |flags: &str| {
                lab.submit(&format!("--method direct --name paper {flags}"));
                lab.fleet.wait_for_rest();
                (lab.fleet.runs().len(), lab.model.calls("Double"))
            };
            submit("--limit 3 --budget-tokens 1");
            assert_eq!(submit(later), (2, calls), "{later}");

            lab.client("pause paper");
            assert_eq!(submit("--limit 3 --budget-tokens 1000000"), (2, calls), "{later}");
        }
    }

    #[test]
    fn runs_outside_the_budget_say_so() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        lab.submit(&format!("{PAPER} --limit 1 --price 1,1 --budget 5 --wait"));
        lab.model.hold();

        let unpriced = lab.client(&format!(
            "submit --problems p.jsonl --model other {PAPER} --limit 1"
        ));
        assert_has(
            &unpriced.stderr,
            "budget in dollars does not limit the runs of `other`",
        );
        assert_has(
            &lab.submit("--method direct --name paper").stderr,
            "does not share the budget of the experiment `paper`",
        );
        assert_eq!(lab.client_of("anna", "resume paper --budget 9").code, Some(2));
        lab.model.release();
    }
}
