//! Checks which tests run and what the coder is told in each tester mode, using scripted answers.

use super::scripted::*;
use super::*;

#[test]
fn public_examples_run_without_calling_the_tester() {
    let mut script = Script::new(
        3,
        &[Reply(PLAN, STOP), Reply(WRONG, STOP), Reply(RIGHT, STOP)],
        &[&[Some("1")], &[None]],
    );
    script.tester = TesterMode::Public;
    let held = held(&script);
    assert_eq!(held.outcome().stop_reason, StopReason::Passed);
    assert_eq!(held.tests[0].cases, script.task().public_cases);
    assert!(held.calls.iter().all(|call| call.speaker != Speaker::Tester));
}

#[test]
fn public_examples_take_precedence_over_tester_cases() {
    let script = script("public_and_cases");
    let held = held(&script);
    let inputs = |tests: &RoundTests| -> Vec<String> {
        let cases = tests.cases.cases.iter();
        cases
            .map(|case| String::from_utf8_lossy(&case.input).into_owned())
            .collect()
    };
    let expected: [&[&str]; 3] = [
        &["1\n", "5\n", "0\n"],
        &["1\n", "5\n", "0\n", "-1\n"],
        &["1\n", "5\n", "0\n", "-1\n"],
    ];
    assert_eq!(held.tests.iter().map(inputs).collect::<Vec<_>>(), expected);
    assert_eq!(
        held.rounds()[2].2,
        "",
        "the tester has used its repair and is not called again"
    );

    let mut disputed = Script::new(
        2,
        &[
            Reply(PLAN, STOP),
            Reply(RIGHT, STOP),
            Reply("Input: 1\nOutput: 3\n", STOP),
        ],
        &[&[None]],
    );
    disputed.tester = TesterMode::PublicAndCases;
    let held = super::scripted::held(&disputed);
    assert_eq!(held.tests[0].cases, disputed.task().public_cases);
    assert_eq!(held.outcome().stop_reason, StopReason::Passed);
    assert_eq!(
        Remark::texts(&held.outcome().notes),
        ["tester, round 0: cases dropped: 1 (1 repeated)"]
    );
}

#[test]
fn failing_public_example_triggers_another_repair() {
    let script = Script::new(
        4,
        &[
            Reply(PLAN, STOP),
            Reply(WRONG, STOP),
            Reply("Input: 5\nOutput: 7\n", STOP),
            Reply(RIGHT, STOP),
            Reply(RIGHT_TOO, STOP),
        ],
        &[&[None, Some("6\n")], &[Some("1\n"), None], &[None, None]],
    );
    let held = held(&script.with_tester(TesterMode::PublicAndCases));
    assert_eq!(held.outcome().stop_reason, StopReason::Passed);
    assert_eq!(held.tests.len(), 3);
}

#[test]
fn review_is_reported_in_place_of_tests() {
    let review = held(&script("review"));
    assert_eq!(review.tests, []);
    let report_prefix = "No test ran: the tester read the program and says ";
    assert_eq!(
        review.rounds(),
        [
            (
                0,
                format!("{report_prefix}FAIL\n\nOn 0 it prints 0, and 1 is right."),
                "On 0 it prints 0, and 1 is right.\n\nVERDICT: FAIL".to_owned()
            ),
            (
                1,
                format!("{report_prefix}PASS\n\nNo mistake."),
                "No mistake.\n\n**VERDICT: PASS**\n".to_owned()
            ),
        ]
    );
    let message = &review.calls[4].messages[2].content;
    assert!(
        message.contains(&review.rounds()[0].1),
        "the coder sees the report as stored"
    );
    assert_eq!(
        Remark::texts(&held(&script("review_without_verdict")).outcome().notes),
        [
            "tester, round 0: neither PASS nor FAIL, asked again",
            "tester, round 0: neither PASS nor FAIL again, taken as FAIL",
            "tester, round 1: cut off, asked again with room for 8192 tokens",
            "tester, round 1: neither PASS nor FAIL again, taken as FAIL",
        ]
    );
}

#[test]
fn examples_for_choosing_final_program_are_not_reported() {
    let script = script("final_public");
    let public = script.task().public_cases.cases;
    let chosen = held(&script);
    let cases: Vec<usize> = chosen.tests.iter().map(|tests| tests.cases.cases.len()).collect();
    assert_eq!(cases, [3, 4, 1]);
    assert!(
        chosen
            .tests
            .iter()
            .all(|tests| tests.cases.cases.starts_with(&public))
    );
    let reports: Vec<String> = chosen.rounds().into_iter().map(|round| round.1).collect();
    assert!(reports[0].contains("Test Case 2 Failed:"), "{}", reports[0]);
    assert!(
        !reports[1].contains("Test Case 1 Failed:"),
        "its failing public example is not reported"
    );
    assert_eq!(reports[2], "No test ran: the round limit was reached.");

    let mut last = script;
    last.final_choice = FinalChoice::Last;
    last.reports = vec![vec![None, Some("5\n")], vec![None, Some("5\n"), None], vec![]];
    let last = held(&last);
    assert_eq!(last.calls, chosen.calls, "no model sees the choice");
    assert_eq!(last.program(), Some("print(0)\n".to_owned()));
}

#[test]
fn latest_program_is_chosen_in_a_tie() {
    let script = Script::new(
        3,
        &[
            Reply(PLAN, STOP),
            Reply(RIGHT, STOP),
            Reply("Input: 5\nOutput: 7\n", STOP),
            Reply(WRONG, STOP),
            Reply("Input: 5\nOutput: 7\n", STOP),
            Reply(RIGHT_TOO, STOP),
        ],
        &[&[None, Some("6\n")], &[Some("1\n"), Some("5\n")], &[None]],
    );
    let held = held(&script.with_final(FinalChoice::Public));
    let expected = "def main():\n    print(1 + int(input()))\nmain()\n";
    assert_eq!(held.program(), Some(expected.to_owned()));
}

#[test]
fn single_program_is_chosen_without_running_tests() {
    let one = Script::new(1, &[Reply(PLAN, STOP), Reply(RIGHT, STOP)], &[]);
    let one = held(&one.with_final(FinalChoice::Public));
    assert_eq!(one.tests, []);
    let unchanged = Script::new(
        3,
        &[
            Reply(PLAN, STOP),
            Reply(RIGHT, STOP),
            Reply("Input: 5\nOutput: 7\n", STOP),
            Reply(RIGHT, STOP),
        ],
        &[&[None, Some("6\n")]],
    );
    let unchanged = held(&unchanged.with_final(FinalChoice::Public));
    assert_eq!(
        unchanged.tests.len(),
        1,
        "the results of an unchanged program are already known"
    );
    assert_eq!(unchanged.outcome().stop_reason, StopReason::Unchanged);
}

#[test]
fn round_end_records_program_and_outcome() {
    let patched = "def main():\n    print(int(input()) + 1)\nmain()\n".to_owned();
    let wrong = "def main():\n    print(int(input()))\nmain()\n".to_owned();
    let repaired = Script::new(
        3,
        &[
            Reply(PLAN, STOP),
            Reply(WRONG, STOP),
            Reply("Input: 5\nOutput: 6\n", STOP),
            Reply(RIGHT, STOP),
            Reply(NEXT_CASE, STOP),
        ],
        &[&[Some("5\n")], &[None, None]],
    );
    assert_eq!(
        held(&repaired).ends(),
        [(wrong.clone(), Some(false)), (patched.clone(), Some(true))]
    );

    let reviewed = [
        Reply(PLAN, STOP),
        Reply(WRONG, STOP),
        Reply("It prints n.\nFAIL", STOP),
        Reply(RIGHT, STOP),
    ];
    let last = Script::new(2, &reviewed, &[]).with_tester(TesterMode::Review);
    assert_eq!(
        held(&last).ends(),
        [(wrong.clone(), Some(false)), (patched.clone(), None)],
        "the last round is not tested"
    );
    let passed = [&reviewed[..], &[Reply("PASS", STOP)]].concat();
    let passed = Script::new(3, &passed, &[]).with_tester(TesterMode::Review);
    assert_eq!(
        held(&passed).ends(),
        [(wrong, Some(false)), (patched, Some(true))]
    );
}
