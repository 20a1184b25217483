//! The short form on a third-party server with a real model. docs/contributing/long-tests.md explains how to enable it.
//!
//! The model decides the scores, the warnings about its answers, and how long retrying goes on. So this test checks the
//! rest of each step, and takes the bill from the ledgers.

use std::env::var;

use roundhouse_proto::shell::shell_word;
use roundhouse_tests::skip::Need;

use super::bill::Bill;
use super::researcher::Researcher;
use super::step::Conclusion;
use super::steps::short_form;

/// The samples of each problem that the baseline always draws.
const FIRST_STAGE: usize = 3;

#[test]
fn short_form_with_real_model() {
    let Some(url) = Need::OPT_IN.variable("ROUNDHOUSE_REAL_MODEL", "model server") else {
        return;
    };
    let model = var("ROUNDHOUSE_REAL_MODEL_NAME").unwrap_or_else(|_| "any".to_owned());
    let key = var("ROUNDHOUSE_REAL_MODEL_KEY").unwrap_or_default();
    let command = format!(
        "run --base-url {} --model {}",
        shell_word(url.to_str().unwrap()),
        shell_word(&model)
    );

    let mut researcher = Researcher::new(&command, &key);
    let mut paid_before = Bill::default();
    for step in short_form() {
        researcher.apply(step.changes);
        let console = researcher.run();

        let context = format!("in the step `{}`:\n{}", step.name, console.text);
        let without_score = |conclusion| Conclusion {
            score: 0,
            ..conclusion
        };
        assert_eq!(console.code, Some(0), "{context}");
        assert_eq!(
            console.conclusion().map(without_score),
            step.conclusion.map(without_score),
            "{context}"
        );
        assert_eq!(console.doubts().next(), None, "{context}");

        let paid = researcher.recorded_bill();
        let bill = paid.since(paid_before);
        assert_eq!(bill.method, step.bill.method, "{context}");
        assert!(
            bill.baseline >= step.bill.baseline.min(FIRST_STAGE),
            "{bill:?} {context}"
        );
        paid_before = paid;
    }
}
