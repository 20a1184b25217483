//! Takes the steps in one setting, and compares what happens with what they state.

use std::collections::BTreeSet;

use roundhouse_tests::model_server::{Imitation, vendors};
use roundhouse_tests::wait_until;

use super::bill::Bill;
use super::cluster::Cluster;
use super::console::Console;
use super::model::MockModel;
use super::researcher::Researcher;
use super::step::{Change, Conclusion, End, Step};

/// A step may lose one call to a low token limit for each slot of each run. The method and both stages have one slot.
const CUT_OFF_MAX: Bill = Bill {
    method: 1,
    baseline: 2,
};

/// Where the journey takes place. No setting changes an exit code, a conclusion, a warning or a bill.
pub(super) struct Setting {
    pub(super) way: Way,
    /// How the researcher changes the command before the first step.
    pub(super) first_changes: &'static [Change],
    /// Whether the method preloads the module with its prompts.
    pub(super) is_preloaded: bool,
    pub(super) vendor: &'static Imitation,
    /// The length of the reasoning about a problem, if the model reasons at length.
    pub(super) reasoning_tokens: Option<usize>,
    /// The value of `--api`.
    pub(super) api: &'static str,
    /// A part of each refusal by the vendor's rules that the journey meets. It may meet no other.
    pub(super) refusals: &'static [&'static str],
    /// The parts of the output that each step has besides its own.
    pub(super) says: &'static [&'static str],
    /// The checks that each step may make besides its own.
    pub(super) extra_checks: usize,
}

/// The commands with which the researcher gets a conclusion.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    Run,
    SubmitAndWait,
    /// `submit` without `--wait`, and later one `fetch`.
    SubmitAndFetch,
}

/// What a step states exactly.
#[derive(Debug, PartialEq)]
struct StepResult<'a> {
    code: Option<i32>,
    conclusion: Option<Conclusion>,
    warnings: BTreeSet<&'a str>,
    bill: Bill,
}

impl Setting {
    pub(super) const PLAIN: Self = Self {
        way: Way::Run,
        first_changes: &[],
        is_preloaded: false,
        vendor: &vendors::PLAIN,
        reasoning_tokens: None,
        api: "chat",
        refusals: &[],
        says: &[],
        extra_checks: 0,
    };

    pub(super) const FLEET: Self = Self {
        way: Way::SubmitAndWait,
        ..Self::PLAIN
    };

    pub(super) fn check(&self, steps: impl IntoIterator<Item = &'static Step>) {
        let model = MockModel::start(self.vendor, self.reasoning_tokens);
        let mut fleet = (self.way != Way::Run).then(Cluster::start);
        let start = match &fleet {
            Some(fleet) => format!("submit --wait {}", fleet.access_flag()),
            None => format!("run --base-url {} --api {}", model.url(), self.api),
        };
        let command = format!("{start} --model {}", self.vendor.model);
        let mut researcher = Researcher::new(&command, "sk-of-the-journey");
        researcher.apply(self.first_changes);
        if self.is_preloaded {
            researcher.preload_prompts();
        }
        if let Some(fleet) = &mut fleet {
            fleet.start_workers(researcher.project(), &model.url(), self.api);
        }

        for step in steps {
            self.check_step(step, &mut researcher, &model, fleet.as_mut());
        }

        let account = model.account();
        let recorded = match &fleet {
            Some(fleet) => fleet.recorded_bill(),
            None => researcher.recorded_bill(),
        };
        assert_eq!(
            recorded.since(account.cut_off),
            account.bill,
            "the ledgers have the server's bill"
        );

        let expected = self.refusals.iter().copied().collect();
        let refusals = account.refusals.iter().map(String::as_str);
        assert_eq!(shortened(refusals, &expected), expected);
    }

    fn check_step(
        &self,
        step: &Step,
        researcher: &mut Researcher,
        model: &MockModel,
        mut fleet: Option<&mut Cluster>,
    ) {
        let before = model.account();
        researcher.apply(step.changes);
        if let Some(fleet) = &mut fleet {
            fleet.copy_method(researcher.project());
            if researcher.was_killed() {
                fleet.restart_generators();
            }
        }

        if matches!(step.end, End::Killed) {
            model.hold_after(step.bill.total());
        }
        let is_held = || model.account().held > before.held;

        let console = match (step.end, self.way, fleet) {
            (End::Exit(_), Way::SubmitAndFetch, Some(fleet)) => submit_and_fetch(researcher, fleet, model),
            (End::Exit(_), ..) => researcher.run(),
            (End::Killed, Way::SubmitAndFetch, Some(fleet)) => {
                researcher.submit();
                wait_until("the kill is due", is_held);
                fleet.restart_coordinator();
                let status = researcher.status(&fleet.access_flag());
                researcher.note_kill(status)
            }
            (End::Killed, ..) => researcher.run_and_kill(|_| is_held()),
            (End::KilledInSlowCall, ..) => {
                model.hold_method();
                researcher.run_and_kill(|researcher| {
                    is_held() && researcher.recorded_bill().since(before.bill) == step.bill
                })
            }
        };
        let after = model.account();

        let context = format!("in the step `{}`:\n{}", step.name, console.text);
        let expected = StepResult::from_step(step);
        let found = StepResult {
            code: console.code,
            conclusion: console.conclusion(),
            warnings: shortened(console.warnings(), &expected.warnings),
            bill: after.bill.since(before.bill),
        };
        assert_eq!(found, expected, "{context}");

        let cut_off = after.cut_off.since(before.cut_off);
        assert!(
            cut_off.method <= CUT_OFF_MAX.method && cut_off.baseline <= CUT_OFF_MAX.baseline,
            "{cut_off:?} were cut off {context}"
        );

        let checks = after.checks - before.checks;
        assert!(
            checks <= step.checks_max + self.extra_checks,
            "{checks} checks {context}"
        );
        let puzzles = after.puzzles - before.puzzles;
        assert!(puzzles <= checks.min(1), "{puzzles} puzzles {context}");

        for part in step.says.iter().chain(self.says) {
            assert!(console.text.contains(part), "no `{part}` {context}");
        }
    }
}

/// Submits without waiting, and fetches the conclusion once the fleet is at rest. Only a waiting command has an exit code and
/// whole commands in its hints, so one follows, which must not get any answer.
fn submit_and_fetch(researcher: &mut Researcher, fleet: &Cluster, model: &MockModel) -> Console {
    let (submitted, experiment) = researcher.submit();
    fleet.wait_for_rest();
    let arguments = format!("{experiment} {}", fleet.access_flag());
    let status = researcher.status(&arguments);
    let fetched = researcher.fetch(&arguments);

    let before = model.account();
    let watched = researcher.watch();
    let after = model.account();
    assert_eq!((after.bill, after.checks), (before.bill, before.checks));
    assert_eq!(fetched.conclusion(), watched.conclusion(), "{}", fetched.text);

    Console {
        code: watched.code,
        text: [submitted.text, watched.text, status, fetched.text].concat(),
    }
}

impl StepResult<'_> {
    fn from_step(step: &Step) -> Self {
        Self {
            code: match step.end {
                End::Exit(code) => Some(code),
                End::Killed | End::KilledInSlowCall => None,
            },
            conclusion: step.conclusion,
            warnings: step.warnings.iter().copied().collect(),
            bill: step.bill,
        }
    }
}

/// Replaces each message with the one of `parts` that it contains. Any other message stays whole.
fn shortened<'a>(messages: impl Iterator<Item = &'a str>, parts: &BTreeSet<&'a str>) -> BTreeSet<&'a str> {
    let part_of = |message: &str| parts.iter().copied().find(|part| message.contains(part));
    messages
        .map(|message| part_of(message).unwrap_or(message))
        .collect()
}
