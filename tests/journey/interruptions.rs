//! The parts of the journey in which the researcher acts while the comparison is under way.

use std::fs;
use std::path::PathBuf;

use roundhouse_tests::model_server::vendors;
use roundhouse_tests::{assert_has, wait_until};

use super::bill::Bill;
use super::cluster::Cluster;
use super::model::MockModel;
use super::researcher::Researcher;

const METHOD: &str = "--model m --method=mine.py:solve --subset=2 --method-arg=drafts=3";

#[test]
fn edit_during_a_run_on_a_fleet() {
    let model = MockModel::start(&vendors::PLAIN, None);
    let (fleet, mut researcher) = on_a_fleet(&model);

    edit_and_undo(&mut researcher, &model, &fleet.method_dirs());
}

#[test]
fn cancelled_experiment_spends_no_more() {
    let model = MockModel::start(&vendors::PLAIN, None);
    let (mut fleet, mut researcher) = on_a_fleet(&model);
    let before_second_stage = Bill {
        method: 2 * 4,
        baseline: 2 * 3,
    };
    model.hold_after(before_second_stage.total());
    let (submitted, _) = researcher.submit();
    wait_until("the second stage has begun", || model.account().held > 0);

    researcher.succeed(submitted.hint("can stop that").unwrap());
    fleet.restart_coordinator();
    fleet.wait_for_rest();

    assert_has(&researcher.status(&fleet.access_flag()), "was cancelled");
    assert_eq!(model.account().bill, before_second_stage);
}

fn on_a_fleet(model: &MockModel) -> (Cluster, Researcher) {
    let mut fleet = Cluster::start();
    let researcher = Researcher::new(&format!("submit --wait {} {METHOD}", fleet.access_flag()), "");
    fleet.start_workers(researcher.project(), &model.url(), "chat");
    (fleet, researcher)
}

/// The edit would raise the score from 0 to 100. The comparison draws no second stage until it is undone.
fn edit_and_undo(researcher: &mut Researcher, model: &MockModel, dirs: &[PathBuf]) {
    let edited = dirs.to_vec();
    model.during_next_call(move || replace_in_prompts(&edited, "quickly", "carefully"));

    let stopped = researcher.run();
    assert_has(&stopped.text, "`prompts.py` has changed");
    assert_eq!(
        (stopped.code, model.account().bill),
        (
            Some(3),
            Bill {
                method: 4,
                baseline: 2 * 3
            }
        ),
        "{}",
        stopped.text
    );

    replace_in_prompts(dirs, "carefully", "quickly");
    let finished = researcher.run();
    assert_eq!(
        (finished.code, model.account().bill),
        (
            Some(0),
            Bill {
                method: 2 * 4,
                baseline: 2 * 5
            }
        ),
        "{}",
        finished.text
    );
    assert_eq!(finished.conclusion().unwrap().score, 0);
    assert_eq!(finished.warnings().count(), 0, "{}", finished.text);
}

fn replace_in_prompts(dirs: &[PathBuf], old: &str, new: &str) {
    for path in dirs.iter().map(|dir| dir.join("prompts.py")) {
        fs::write(&path, fs::read_to_string(&path).unwrap().replace(old, new)).unwrap();
    }
}

mod sweeps {
    use super::*;

    #[test]
    fn edit_during_a_run_on_this_machine() {
        let model = MockModel::start(&vendors::PLAIN, None);
        let mut researcher = Researcher::new(&format!("run --base-url {} {METHOD}", model.url()), "");

        let dirs = [researcher.project().to_owned()];
        edit_and_undo(&mut researcher, &model, &dirs);
    }
}
