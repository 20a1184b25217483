//! A run keeps to the version of its method that was submitted.

use std::{fs, thread};

use roundhouse_tests::host::has_sandbox;
use roundhouse_tests::{ProcessOutput, TestDir, assert_has};

use super::{GatedModel, Lab, METHOD, project, set_wording, write};

const COMPARISON: &str = "--method mine --against-sampling --baseline-samples 2";
const LOCAL: &str = "--model m --method mine.py:solve --name paper";

const REMEMBERING_METHOD: &str = "\
import pathlib

def solve(problem):
    notes = pathlib.Path('notes.txt')
    answer = problem.ask(problem.statement + notes.read_text())
    notes.write_text(answer)
    return answer
";

#[test]
fn repeated_command_measures_the_edit() {
    if !has_sandbox() {
        return;
    }

    let lab = Lab::start();
    lab.model.hold();
    lab.submit("--method direct --limit 1");
    lab.model.await_first_call();
    lab.submit(&format!("{COMPARISON} --name paper"));
    set_wording(&lab.fleet.place, "well");
    lab.model.release();
    lab.await_status("paper", "paused");

    assert_has(
        &lab.submit(&format!("{COMPARISON} --name paper --wait")).stdout,
        "mine scores 100.0 %",
    );
    assert_eq!(
        (lab.model.calls("Work carelessly"), lab.model.calls("Work well")),
        (0, 4)
    );
}

#[test]
fn local_run_stops_until_the_edit_is_undone() {
    if !has_sandbox() {
        return;
    }

    let place = project();
    let model = GatedModel::start();

    let stopped = run_with_edit(&model, &place, LOCAL, || set_wording(&place, "well"));
    assert_eq!(stopped.code, Some(3), "{stopped:#?}");
    assert_has(&stopped.stderr, "`wording.py` has changed");

    set_wording(&place, "carelessly");
    let finished = model.run(&place, LOCAL);
    assert_has(&finished.stdout, "Pass@1: 0.00% (0/4)");
    assert!(!finished.stdout.contains("wording.py"), "{finished:#?}");
    assert_eq!((finished.code, model.calls("Double")), (Some(0), 4));
}

#[test]
fn written_and_unread_files_stop_nothing() {
    if !has_sandbox() {
        return;
    }

    let place = project();
    let model = GatedModel::start();
    write(&place, "mine.py", REMEMBERING_METHOD);
    write(&place, "notes.txt", "Nothing yet.");

    let ran = run_with_edit(&model, &place, LOCAL, || set_wording(&place, "well"));

    assert_eq!((ran.code, model.calls("Double")), (Some(0), 4), "{ran:#?}");
}

#[test]
fn sample_in_progress_follows_the_repeated_command() {
    if !has_sandbox() {
        return;
    }

    let lab = Lab::start();
    write(&lab.fleet.place, "mine.py", &reading_late());
    lab.model.hold();
    lab.submit("--method mine --limit 1 --name paper");
    lab.model.await_first_call();

    set_wording(&lab.fleet.place, "well");
    lab.submit("--method mine --limit 1 --name paper");
    lab.model.release();

    lab.await_status("paper", "complete");
    assert_eq!(
        (lab.model.calls("Double it."), lab.model.calls("Work well")),
        (1, 1)
    );
}

/// Returns a method that reads its wording only after its first call.
fn reading_late() -> String {
    METHOD.replace("from wording import HOW", "").replace(
        "    return",
        "    problem.ask('Double it.')\n    from wording import HOW\n    return",
    )
}

/// Runs a local command, and makes the `edit` during its first call.
fn run_with_edit(model: &GatedModel, place: &TestDir, flags: &str, edit: impl Fn()) -> ProcessOutput {
    model.hold();
    thread::scope(|scope| {
        let running = scope.spawn(|| model.run(place, flags));
        model.await_first_call();
        edit();
        model.release();
        running.join().unwrap()
    })
}

mod sweeps {
    use super::*;

    #[test]
    fn queued_run_waits_for_its_own_prompt() {
        if !has_sandbox() {
            return;
        }

        let mut lab = Lab::start();
        lab.model.hold();
        lab.submit("--method direct --limit 1");
        lab.model.await_first_call();
        lab.submit(&format!("{COMPARISON} --name poor"));
        set_wording(&lab.fleet.place, "well");
        lab.model.release();
        lab.await_status("poor", "`wording.py` has changed");

        lab.fleet.kill_coordinator();
        lab.fleet.restart_coordinator();
        lab.await_status("poor", "`wording.py` has changed");
        lab.fleet.wait_for_rest();
        assert_eq!(lab.model.calls("Double"), 1);

        set_wording(&lab.fleet.place, "carelessly");
        lab.await_status("poor", "concluded");
        assert_has(&lab.client("fetch poor").stdout, "mine scores 0.0 %");
        assert_eq!(
            (lab.model.calls("Work carelessly"), lab.model.calls("Work well")),
            (4, 0)
        );
    }

    #[test]
    fn saved_main_file_makes_no_errors() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        lab.model.hold();
        lab.submit(&format!("{COMPARISON} --name night"));
        lab.model.await_first_call();
        write(
            &lab.fleet.place,
            "mine.py",
            &format!("{METHOD}# An idea for tomorrow.\n"),
        );
        lab.model.release();
        lab.await_status("night", "`mine.py` has changed");

        // This makes the worker offer the new main file.
        lab.submit("--method mine --name day --dry-run");
        lab.await_status("night", "its main file has changed");

        write(&lab.fleet.place, "mine.py", METHOD);
        lab.await_status("night", "concluded");
        assert!(lab.fleet.runs().iter().all(|run| run["state"] == "complete"));
        assert_eq!(lab.model.calls("Work carelessly"), 4);
    }

    #[test]
    fn retry_keeps_to_the_submitted_version() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        lab.submit("--method mine --limit 1 --wait");
        set_wording(&lab.fleet.place, "well");

        lab.client("retry last --failed");

        lab.await_status("last", "`wording.py` has changed");
        assert_eq!(lab.model.calls("Work well"), 0);
    }

    #[test]
    fn later_run_of_a_local_experiment_stops_too() {
        if !has_sandbox() {
            return;
        }

        for (file, edited) in [
            ("wording.py", "HOW = 'well'".to_owned()),
            ("mine.py", METHOD.replace("{HOW}", "well")),
        ] {
            let place = project();
            let model = GatedModel::start();
            write(&place, "e.toml", "model = ['first', 'second']");

            let flags = "--config e.toml --method mine.py:solve --limit 1";
            let stopped = run_with_edit(&model, &place, flags, || write(&place, file, &edited));

            assert_has(&stopped.stderr, "the method was edited");
            assert_eq!(
                (stopped.code, model.calls("Double")),
                (Some(3), 1),
                "{stopped:#?}"
            );

            let repeated = model.run(&place, flags);
            let rows = repeated.stdout.lines().filter(|line| line.contains("100.0 ["));
            let versions: Vec<bool> = rows.map(|row| row.contains("mine.py:solve (2)")).collect();
            assert_eq!(versions, [true, true], "{repeated:#?}");
        }
    }

    #[test]
    fn new_worker_knows_what_the_method_writes() {
        if !has_sandbox() {
            return;
        }

        let mut lab = Lab::start();
        write(&lab.fleet.place, "mine.py", REMEMBERING_METHOD);
        write(&lab.fleet.place, "notes.txt", "Nothing yet.");
        lab.submit("--method mine --budget-tokens 1");
        lab.fleet.wait_for_rest();

        lab.fleet.kill_worker(0);
        lab.fleet.restart_worker(0);
        lab.client("resume last --budget-tokens 1000000");

        lab.await_status("last", "complete");
    }

    #[test]
    fn removed_prompt_stops_a_method_that_could_do_without_it() {
        if !has_sandbox() {
            return;
        }

        let place = project();
        let model = GatedModel::start();
        write(&place, "style.txt", "well");
        write(
            &place,
            "wording.py",
            "import glob\nHOW = [open(name).read() for name in glob.glob('*.txt')]",
        );

        let remove = || fs::remove_file(place.path().join("style.txt")).unwrap();
        let stopped = run_with_edit(&model, &place, "--model m --method mine.py:solve", remove);
        assert_has(&stopped.stderr, "`style.txt` has changed");
        assert_eq!((stopped.code, model.calls("Double")), (Some(3), 1));

        write(&place, "style.txt", "well");
        let resumed = place.shell("timeout 200 coordinator run --resume baseline_outputs/run_*");
        assert_eq!(
            (resumed.code, model.calls("Double")),
            (Some(0), 4),
            "{resumed:#?}"
        );
    }

    #[test]
    fn enlarged_run_and_its_source_get_one_version() {
        if !has_sandbox() {
            return;
        }

        let lab = Lab::start();
        write(&lab.fleet.place, "mine.py", &reading_late());
        lab.model.hold();
        lab.submit("--method mine --limit 2 --name paper");
        lab.model.await_first_call();

        set_wording(&lab.fleet.place, "well");
        lab.submit("--method mine --limit 3 --name paper");
        lab.model.release();
        lab.fleet.wait_for_rest();

        assert!(lab.fleet.runs().iter().all(|run| run["state"] == "complete"));
        assert_eq!(
            (lab.model.calls("Work carelessly"), lab.model.calls("Work well")),
            (0, 3)
        );
    }
}
