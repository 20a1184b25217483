//! Plans that begin with a batch.

use super::*;

/// Verdicts, audit and further runs of three test cases, after a batch with this outcome.
fn after(batch: Outcome, rules: Rules, script: Scripted) -> (String, Audit, String) {
    let mut test_plan = TestPlan::new(rules, 3, StartMode::Natural).with_batch();
    let step = test_plan.peek().unwrap();
    test_plan.begin(step);
    assert_eq!((step.purpose, test_plan.peek()), (Purpose::Batch, None));
    test_plan.end(step, batch);
    let (verdicts, steps) = finish(test_plan, &[script; 3]);
    (words(&verdicts), verdicts.audit, run_words(&steps))
}

fn passed(cases: &[u32]) -> Outcome {
    let ran = |case: &u32| match Right.outcome(*case, false) {
        Outcome::Ran(ran) => *ran,
        other => panic!("{other:?}"),
    };
    Outcome::Passed(cases.iter().map(ran).collect())
}

#[test]
fn only_what_a_batch_has_not_passed_runs_again() {
    for (batch, runs) in [
        (passed(&[0, 1, 2]), ""),
        (passed(&[0, 2]), "1 natural"),
        (passed(&[]), "0 natural, 1 natural, 2 natural"),
        (Failed.outcome(0, false), "0 natural, 1 natural, 2 natural"),
    ] {
        let expected = ("AC AC AC".to_owned(), audit(0, 0), runs.to_owned());
        assert_eq!(after(batch, rules(), Scripted::always(Right)), expected);
    }
}

#[test]
fn audit_that_contradicts_a_batch_discards_the_rest_of_it() {
    let (verdicts, found, runs) = after(passed(&[0, 1, 2]), auditing(), Scripted::always(Wrong));
    assert_eq!((verdicts.as_str(), found), ("WA WA WA", audit(1, 1)));
    assert_eq!(runs, "0 fresh Compare, 0 fresh CompareAgain, 1 fresh, 2 fresh");
}
