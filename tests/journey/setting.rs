//! Takes the steps in one setting, and compares what happens with what they state.

use std::collections::BTreeSet;

use roundhouse_tests::model_server::{Imitation, vendors};

use super::bill::Bill;
use super::model::MockModel;
use super::researcher::Researcher;
use super::step::{Conclusion, End, Step};

/// Where the journey takes place. No setting changes an exit code, a conclusion, a warning or a bill.
pub(super) struct Setting {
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
        vendor: &vendors::PLAIN,
        api: "chat",
        refusals: &[],
        says: &[],
        extra_checks: 0,
    };

    pub(super) fn check(&self, steps: impl IntoIterator<Item = &'static Step>) {
        let model = MockModel::start(self.vendor);
        let flags = format!(
            "--base-url {} --api {} --model {}",
            model.url(),
            self.api,
            self.vendor.model
        );
        let mut researcher = Researcher::new(&flags, "sk-of-the-journey");

        for step in steps {
            self.check_step(step, &mut researcher, &model);
        }

        let account = model.account();
        assert_eq!(
            researcher.recorded_bill(),
            account.bill,
            "the ledgers have the server's bill"
        );

        let expected = self.refusals.iter().copied().collect();
        let refusals = account.refusals.iter().map(String::as_str);
        assert_eq!(shortened(refusals, &expected), expected);
    }

    fn check_step(&self, step: &Step, researcher: &mut Researcher, model: &MockModel) {
        let before = model.account();
        researcher.apply(step.changes);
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
