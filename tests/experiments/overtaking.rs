//! Whichever way two overlapping commands have stopped, neither a command nor its hint pays for an answer twice.

use std::sync::atomic::Ordering;

use roundhouse_tests::host::has_sandbox;
use roundhouse_tests::{ProcessOutput, assert_has, wait_until};

use super::{Lab, write};

const SECOND_BILL: &str = "may pay for answers";

impl Lab {
    fn submit_direct(&self, flags: &str) -> ProcessOutput {
        self.submit(&format!("--method direct --name paper {flags}"))
    }

    /// Submits a run, stops the experiment with `stop` during that run's first call, and returns the run's id.
    fn stop_during_first_call(&self, flags: &str, stop: &str) -> String {
        let earlier_calls = self.model.calls("Double");
        self.model.hold();
        let submitted = self.submit_direct(flags);
        wait_until("the run has called the model", || {
            self.model.calls("Double") > earlier_calls
        });

        self.client(&format!("{stop} paper"));
        self.model.release();
        self.fleet.wait_for_rest();
        submitted.stdout.lines().next().unwrap().to_owned()
    }

    fn calls_at_rest(&self) -> usize {
        self.fleet.wait_for_rest();
        self.model.calls("Double")
    }
}

#[test]
fn hint_for_an_overtaken_run_pays_once() {
    if !has_sandbox() {
        return;
    }

    let lab = Lab::start();
    let overtaken = lab.stop_during_first_call("--limit 4", "pause");
    lab.stop_during_first_call("--limit 3", "pause");

    let status = lab.client(&format!("status {overtaken}"));
    let followed = lab.follow(&status, "to reuse the answers");
    assert_has(&followed.stderr, "repeat this run's `submit` command");

    assert_has(&lab.submit_direct("--limit 4 --wait").stdout, "(4/4)");
    assert_eq!(lab.calls_at_rest(), 4);
}

#[test]
fn run_is_overtaken_during_the_later_runs_first_call() {
    if !has_sandbox() {
        return;
    }

    let lab = Lab::start();
    lab.stop_during_first_call("--limit 4", "pause");
    lab.model.hold();
    lab.submit_direct("--limit 3");

    let resumed = lab.client_of("anna", "resume paper");
    assert_has(&resumed.stderr, "these runs stay paused");
    lab.submit_direct("--limit 4");
    lab.model.release();

    assert_eq!(lab.calls_at_rest(), 4);
}

#[test]
fn copied_sample_leaves_its_lost_call_on_the_bill_of_its_source() {
    if !has_sandbox() {
        return;
    }

    let lab = Lab::start();
    let cancelled = lab.stop_during_first_call("--limit 2", "cancel");
    lab.client(&format!("retry {cancelled}"));
    lab.fleet.wait_for_rest();
    lab.submit_direct("--limit 3 --wait");

    let runs = lab.fleet.runs();
    let lost_calls: Vec<_> = runs.iter().map(|run| &run["calls_unaccounted_n"]).collect();
    assert_eq!(lost_calls, [1, 0]);
}

#[test]
fn run_with_errors_takes_the_answers_of_an_unfinished_one() {
    if !has_sandbox() {
        return;
    }

    let lab = Lab::start();
    lab.model.refuses.store(true, Ordering::SeqCst);
    lab.submit_direct("--limit 1");
    let refused_calls = lab.calls_at_rest();
    assert_eq!(lab.fleet.runs()[0]["state"], "incomplete");
    lab.model.refuses.store(false, Ordering::SeqCst);
    lab.stop_during_first_call("--limit 3", "pause");

    assert_has(&lab.submit_direct("--limit 1 --wait").stdout, "(1/1)");
    assert_eq!(lab.calls_at_rest(), refused_calls + 1);
}

mod sweeps {
    use super::*;

    #[test]
    fn runs_that_were_paused_together_resume_together() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        lab.model.hold();
        lab.submit_direct("--limit 4");
        lab.model.await_first_call();
        lab.submit_direct("--limit 3");
        lab.client("pause paper");
        lab.model.release();
        assert_eq!(lab.calls_at_rest(), 1);

        lab.client("resume paper");

        assert_eq!(lab.calls_at_rest(), 4);
        assert!(lab.fleet.runs().iter().all(|run| run["state"] == "complete"));
    }

    #[test]
    fn overtaken_run_stays_paused_if_the_later_run_was_paused_too() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        lab.stop_during_first_call("--limit 4", "pause");
        lab.stop_during_first_call("--limit 3", "pause");

        let resumed = lab.client("resume paper");
        assert_has(&resumed.stderr, "these runs stay paused");
        assert_eq!(lab.calls_at_rest(), 3);

        assert_has(&lab.submit_direct("--limit 4 --wait").stdout, "(4/4)");
        assert_eq!(lab.calls_at_rest(), 4);
    }

    #[test]
    fn retry_warns_only_of_an_overtaken_run() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        let first = lab.stop_during_first_call("--limit 4", "cancel");
        let second = lab.stop_during_first_call("--limit 3", "cancel");

        let harmless = lab.client(&format!("retry {second}"));
        assert!(!harmless.stderr.contains(SECOND_BILL), "{harmless:#?}");
        lab.fleet.wait_for_rest();

        let warned = lab.client(&format!("retry {first}"));
        let (before_acting, _) = warned.stderr.split_once("retrying 4 problems").unwrap();
        assert_has(before_acting, SECOND_BILL);
    }

    #[test]
    fn earlier_run_can_overtake_a_later_one() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        let first = lab.stop_during_first_call("--limit 4", "cancel");
        lab.stop_during_first_call("--limit 3", "cancel");
        lab.client(&format!("retry {first}"));
        let calls = lab.calls_at_rest();

        assert_has(&lab.submit_direct("--limit 3 --wait").stdout, "(3/3)");
        assert_eq!(lab.calls_at_rest(), calls);
    }

    #[test]
    fn budget_reaches_no_overtaken_baseline_through_its_method() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        let compare = |flags: &str| {
            lab.submit(&format!(
                "--against-sampling --baseline-samples 2 --name paper {flags}"
            ));
            lab.calls_at_rest()
        };
        compare("--method mine --limit 3 --budget-tokens 1");
        let calls = compare("--method self-repair --limit 2 --budget-tokens 1000000");

        let resumed = lab.client_of("anna", "resume paper --budget-tokens 2000000");
        assert_has(&resumed.stderr, "repeat its `submit` command");
        assert_eq!(lab.calls_at_rest(), calls);

        // The method lacks two problems, and the baseline both samples of the third.
        assert_eq!(
            compare("--method mine --limit 3 --budget-tokens 2000000 --wait"),
            calls + 2 + 2
        );
    }

    #[test]
    fn budget_of_a_plain_run_wakes_no_comparison_that_has_it() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        write(&lab.fleet.place, "paper.toml", "");
        let shared = "--config paper.toml --limit 3 --temperature 0.8 --max-tokens 4000";
        lab.submit(&format!(
            "{shared} --method mine --against-sampling --baseline-samples 2 --budget-tokens 1"
        ));
        assert_eq!(lab.calls_at_rest(), 1);

        lab.submit(&format!(
            "{shared} --method direct --samples 2 --budget-tokens 1000000 --wait"
        ));

        assert_eq!(lab.calls_at_rest(), 1 + 3 * 2);
        assert_eq!(lab.fleet.runs().len(), 2);
    }

    #[test]
    fn paused_comparison_gets_no_hint_to_repeat_its_command() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        let compare = "--method mine --name paper --against-sampling --baseline-samples";
        lab.model.hold();
        lab.submit(&format!("{compare} 2"));
        lab.model.await_first_call();
        lab.client("pause paper");
        lab.model.release();
        lab.fleet.wait_for_rest();

        let repeated = lab.client_of(
            "anna",
            &format!("submit --problems p.jsonl --lang en --model m {compare} 3 --wait"),
        );

        assert_has(&repeated.stderr, "resume the run with `coordinator resume ");
        assert!(
            !repeated.stderr.contains("continue the experiment"),
            "{repeated:#?}"
        );
    }

    #[test]
    fn replacing_run_names_the_budget_that_stops_it() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        write(&lab.fleet.place, "paper.toml", "");
        lab.submit_direct("--config paper.toml --limit 4 --budget-tokens 1");
        lab.fleet.wait_for_rest();
        let one_call = &lab.fleet.runs()[0]["usage"];
        let one_call = one_call["input"].as_u64().unwrap() + one_call["output"].as_u64().unwrap();
        lab.submit_direct(&format!(
            "--config paper.toml --limit 3 --budget-tokens {}",
            one_call + 1
        ));
        assert_eq!(lab.calls_at_rest(), 2);

        lab.submit_direct("--config paper.toml --limit 4");
        assert_eq!(lab.calls_at_rest(), 2);
        let replacing = lab.fleet.runs().pop().unwrap();
        let status = lab.client(&format!("status {}", replacing["run"]));
        lab.client(&format!("resume {} --budget-tokens 1000000", replacing["run"]));

        assert_has(&status.stderr, "--budget-tokens MORE");
        assert_eq!(lab.calls_at_rest(), 4);
    }

    #[test]
    fn runs_that_wait_for_a_paused_one_share_its_open_samples() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        lab.model.hold();
        let first = lab.submit_direct("--limit 4").stdout;
        lab.model.await_first_call();
        lab.submit_direct("--limit 2");
        lab.submit_direct("--limit 3");

        lab.client(&format!("pause {}", first.lines().next().unwrap()));
        lab.model.release();

        wait_until("both later runs are complete", || {
            lab.fleet.runs()[1..].iter().all(|run| run["state"] == "complete")
        });
        assert_eq!(lab.calls_at_rest(), 3);
    }

    #[test]
    fn repeated_command_names_the_run_that_stays_stopped() {
        if !has_sandbox() {
            return;
        }

        for (stop, state, remedy) in [("pause", "paused", "resume"), ("cancel", "cancelled", "retry")] {
            let lab = Lab::start();
            write(&lab.fleet.place, "paper.toml", "");
            lab.stop_during_first_call("--config paper.toml", stop);

            let repeated = lab.submit_direct("--config paper.toml");
            assert_has(&repeated.stderr, &format!("stays {state}"));
            assert_eq!(lab.calls_at_rest(), 1);

            lab.follow(&repeated, &format!("`coordinator {remedy} "));
            lab.fleet.wait_for_rest();
            assert_eq!(lab.fleet.runs()[0]["state"], "complete");
        }
    }
}
