//! Two short stories of a run whose samples a later run has drawn.

use roundhouse_tests::host::has_sandbox;

use super::command::{AMPLE_BUDGET, Experiment, HIGHER_BUDGET, Submit, TIGHT_BUDGET};
use super::lab::{Lab, kill};
use super::model::Wording;

#[test]
fn cancelled_command_takes_the_samples_of_a_later_pilot() {
    if !has_sandbox() {
        return;
    }

    let full = Submit {
        experiment: Experiment::Plain,
        wording: Wording::Direct,
        problems: 4,
        samples: 1,
        budget_tokens: None,
    };
    let pilot = Submit { problems: 3, ..full };
    let mut lab = Lab::start();

    let client = lab.start_until_held(full, 0);
    lab.run("cancel paper");
    lab.model.write_off_held_calls();
    lab.model.release();
    kill(client);

    lab.finish(pilot);
    assert_eq!(lab.model.bill().len(), 3);

    lab.finish(full);
    assert_eq!(lab.model.bill().len(), 4);
}

mod sweeps {
    use super::*;

    #[test]
    fn higher_budget_leaves_a_replaced_comparison_paused() {
        if !has_sandbox() {
            return;
        }

        let stopped = Submit {
            experiment: Experiment::Comparison,
            wording: Wording::Original,
            problems: 2,
            samples: 1,
            budget_tokens: Some(TIGHT_BUDGET),
        };
        let larger = Submit {
            samples: 2,
            budget_tokens: Some(AMPLE_BUDGET),
            ..stopped
        };
        let mut lab = Lab::start();

        lab.run(&stopped.waiting_line());
        lab.come_to_rest();
        assert_eq!(lab.model.bill().len(), 1);

        lab.finish(larger);
        let bill = lab.model.bill();

        lab.run(&format!("resume paper --budget-tokens {HIGHER_BUDGET}"));
        lab.come_to_rest();
        assert_eq!(lab.model.bill(), bill);
    }
}
