//! The three acts of a story: the stop, the detour and the way back.

use super::command::{AMPLE_BUDGET, Experiment, HIGHER_BUDGET, Submit, TIGHT_BUDGET};
use super::lab::{Lab, kill};
use super::model::Wording;

/// The answers that the first command has when the user stops it.
const ANSWERS_BEFORE_STOP: usize = 1;

#[derive(Clone, Copy, Debug)]
pub(super) struct Story {
    pub(super) experiment: Experiment,
    pub(super) stop: Stop,
    pub(super) detour: Detour,
    pub(super) way_back: WayBack,
}

/// What stops the first command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    Pause,
    Cancel,
    Budget,
    /// The waiting client is killed. Its runs go on beside those of the second command.
    KillClient,
    /// The coordinator is killed too, and then restarted.
    KillCoordinator,
}

/// How the second command differs from the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Detour {
    FewerProblems,
    MoreProblems,
    MoreSamples,
    /// The user edits the method's prompt, and undoes the edit before going back.
    EditedMethod,
}

/// How the user goes back to the first command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WayBack {
    Submit,
    SubmitWithHigherBudget,
    Resume,
    ResumeWithHigherBudget,
}

impl Story {
    pub(super) fn play(self) {
        let mut lab = Lab::start();

        self.stop_first_command(&mut lab);
        self.finish_second_command(&mut lab);
        self.go_back(&mut lab);

        // Both commands have finished, so the runs that they have left open must not wake up.
        lab.run(&format!("resume paper --budget-tokens {}", 2 * HIGHER_BUDGET));
        lab.come_to_rest();
    }

    fn first_command(self) -> Submit {
        let has_own_method = self.experiment == Experiment::Comparison || self.detour == Detour::EditedMethod;

        Submit {
            experiment: self.experiment,
            wording: if has_own_method {
                Wording::Original
            } else {
                Wording::Direct
            },
            problems: 4,
            samples: 1,
            budget_tokens: (self.stop == Stop::Budget).then_some(TIGHT_BUDGET),
        }
    }

    fn second_command(self) -> Submit {
        let mut command = self.first_command();
        command.budget_tokens = command.budget_tokens.map(|_| AMPLE_BUDGET);

        match self.detour {
            Detour::FewerProblems => command.problems -= 1,
            Detour::MoreProblems => command.problems += 1,
            Detour::MoreSamples => command.samples += 1,
            Detour::EditedMethod => command.wording = Wording::Edited,
        }
        command
    }

    fn stop_first_command(self, lab: &mut Lab) {
        let first = self.first_command();

        match self.stop {
            Stop::Pause => {
                let client = lab.start_until_held(first, ANSWERS_BEFORE_STOP);
                lab.run("pause paper");
                lab.model.release();
                lab.come_to_rest();
                kill(client);
            }
            Stop::Cancel => {
                let client = lab.start_until_held(first, ANSWERS_BEFORE_STOP);
                lab.run("cancel paper");
                lab.model.write_off_held_calls();
                lab.model.release();
                lab.come_to_rest();
                kill(client);
            }
            Stop::Budget => {
                let stopped = lab.run(&first.waiting_line());
                assert_eq!(stopped.code, Some(3), "the budget has not stopped the command");
                lab.come_to_rest();
            }
            Stop::KillClient => {
                kill(lab.start_until_held(first, ANSWERS_BEFORE_STOP));
                lab.model.write_off_held_calls();
            }
            Stop::KillCoordinator => {
                kill(lab.start_until_held(first, ANSWERS_BEFORE_STOP));
                lab.restart_coordinator();
                lab.model.write_off_held_calls();
            }
        }
    }

    fn finish_second_command(self, lab: &mut Lab) {
        let second = self.second_command();
        if self.detour == Detour::EditedMethod {
            lab.write_method(Wording::Edited);
        }

        // After a kill, the first command's runs are still active. They must not finish before the second command begins.
        if lab.model.is_holding_a_call() {
            lab.run(&second.line());
            lab.model.release();
        }
        lab.finish(second);
    }

    /// Every way back ends with the first command, since that prints the scores.
    fn go_back(self, lab: &mut Lab) {
        let mut first = self.first_command();
        if self.detour == Detour::EditedMethod {
            lab.write_method(Wording::Original);
        }

        match self.way_back {
            WayBack::Submit => {}
            WayBack::SubmitWithHigherBudget => first.budget_tokens = Some(HIGHER_BUDGET),
            WayBack::Resume => {
                let resumed = lab.run("resume paper");
                lab.follow_hints(&resumed);
                first.budget_tokens = None;
            }
            WayBack::ResumeWithHigherBudget => {
                let resumed = lab.run(&format!("resume paper --budget-tokens {HIGHER_BUDGET}"));
                lab.follow_hints(&resumed);
                first.budget_tokens = None;
            }
        }
        lab.finish(first);
    }
}
