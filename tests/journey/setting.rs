//! Takes the steps in one setting, and compares what happens with what they state.

use std::collections::BTreeSet;

use roundhouse_tests::model_server::{Imitation, vendors};

use super::bill::Bill;
use super::cluster::Cluster;
use super::model::MockModel;
use super::researcher::Researcher;
use super::step::{Conclusion, End, Step};

/// Where the journey takes place. No setting changes an exit code, a conclusion, a warning or a bill.
pub(super) struct Setting {
    /// Whether the researcher uses `submit --wait` in place of `run`.
    pub(super) is_on_fleet: bool,
    pub(super) vendor: &'static Imitation,
    /// The value of `--api`.
    pub(super) api: &'static str,
    /// A part of each refusal by the vendor's rules that the journey meets. It may meet no other.
    pub(super) refusals: &'static [&'static str],
    /// The parts of the output that each step has besides its own.
    pub(super) says: &'static [&'static str],
    /// The checks that each step may make besides its own.
    pub(super) extra_checks: usize,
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
        is_on_fleet: false,
        vendor: &vendors::PLAIN,
        api: "chat",
        refusals: &[],
        says: &[],
        extra_checks: 0,
    };

    pub(super) const FLEET: Self = Self {
        is_on_fleet: true,
        ..Self::PLAIN
    };

    pub(super) fn check(&self, steps: impl IntoIterator<Item = &'static Step>) {
        let model = MockModel::start(self.vendor);
        let mut fleet = self.is_on_fleet.then(Cluster::start);
        let start = match &fleet {
            Some(fleet) => format!("submit --wait {}", fleet.access_flag()),
            None => format!("run --base-url {} --api {}", model.url(), self.api),
        };
        let command = format!("{start} --model {}", self.vendor.model);
        let mut researcher = Researcher::new(&command, "sk-of-the-journey");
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
        assert_eq!(recorded, account.bill, "the ledgers have the server's bill");

        let expected = self.refusals.iter().copied().collect();
        let refusals = account.refusals.iter().map(String::as_str);
        assert_eq!(shortened(refusals, &expected), expected);
    }

    fn check_step(
        &self,
        step: &Step,
        researcher: &mut Researcher,
        model: &MockModel,
        fleet: Option<&mut Cluster>,
    ) {
        let before = model.account();
        researcher.apply(step.changes);
        if let Some(fleet) = fleet {
            fleet.copy_method(researcher.project());
            if researcher.was_killed() {
                fleet.restart_generators();
            }
        }

        let console = match step.end {
            End::Exit(_) => researcher.run(),
            End::Killed => {
                model.hold_after(step.bill.total());
                researcher.run_and_kill(|| model.account().held > before.held)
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

        let checks = after.checks - before.checks;
        assert!(
            checks <= step.checks_max + self.extra_checks,
            "{checks} checks {context}"
        );
        for part in step.says.iter().chain(self.says) {
            assert!(console.text.contains(part), "no `{part}` {context}");
        }
    }
}

impl StepResult<'_> {
    fn from_step(step: &Step) -> Self {
        Self {
            code: match step.end {
                End::Exit(code) => Some(code),
                End::Killed => None,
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
