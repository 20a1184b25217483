//! Tests for parsing assertions from replies.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use roundhouse_answers::signature::ProvidedSignature;

use super::*;
use crate::generate::cases::DroppedCounts;

const STATEMENT: &str =
    "import math\n\n\ndef helper(x):\n    return x\n\n\ndef wanted(x):\n    \"\"\" Wanted. \"\"\"\n";

fn gathered_after(
    reply: &str,
    finish: FinishReason,
    earlier: &[Case],
) -> (Vec<String>, DroppedCounts, Vec<Case>) {
    let signature =
        ProvidedSignature::parse(STATEMENT, "wanted", roundhouse_proto::ExtractionVersion::CURRENT);
    let function = RequestedFunction {
        name: "wanted",
        signature: &signature,
    };
    let GatheredCases { new, dropped } = gather(reply, finish, earlier, function);
    let text = |case: &Case| String::from_utf8(case.input.to_vec()).unwrap();
    (new.iter().map(text).collect(), dropped, new)
}

fn gathered(reply: &str) -> (Vec<String>, DroppedCounts) {
    let (texts, dropped, _) = gathered_after(reply, FinishReason::Stop, &[]);
    (texts, dropped)
}

fn none() -> DroppedCounts {
    DroppedCounts::default()
}

#[test]
fn format_requested_by_prompt_is_parsed() {
    let reply = "```python\nassert candidate(1) == 2\nassert candidate([]) == []\n```";
    let expected = ["assert candidate(1) == 2\n", "assert candidate([]) == []\n"];
    assert_eq!(gathered(reply), (expected.map(str::to_owned).to_vec(), none()));
}

#[test]
fn assertions_in_prose_are_parsed() {
    let reply = "Here are the tests:\n1. `assert wanted(1) == 2`\n- assert wanted(2) == 3\nassert that it works\nDone.";
    let (texts, dropped) = gathered(reply);
    assert_eq!(texts, ["assert wanted(1) == 2\n", "assert wanted(2) == 3\n"]);
    assert_eq!(
        dropped,
        DroppedCounts {
            unknown_name: 1,
            ..none()
        }
    );
}

#[test]
fn non_assertion_lines_are_dropped_and_counted() {
    let reply = "Tests:\n```python\nimport pytest\n# both\n\ndef test_it():\n    assert wanted(1) == 2\n    \
                 x = wanted(3)\n    assert x == 4\n```\nassert wanted(9) == 9";
    let dropped = DroppedCounts {
        no_assertion: 3,
        unknown_name: 1,
        ..none()
    };
    assert_eq!(
        gathered(reply),
        (vec!["assert wanted(1) == 2\n".to_owned()], dropped)
    );
    assert_eq!(
        dropped.to_string(),
        "1 without the function or with an unknown name, 3 no assertion"
    );
}

#[test]
fn multiline_assertions_need_balanced_brackets() {
    let reply = "```\nassert candidate(\n    [1,\n     2],\n) == ')'\nassert candidate(1\nassert candidate(2) == 1)\n```";
    let (texts, dropped) = gathered(reply);
    assert_eq!(texts, ["assert candidate(\n    [1,\n     2],\n) == ')'\n"]);
    assert_eq!(
        dropped,
        DroppedCounts {
            incomplete: 2,
            ..none()
        }
    );
}

#[test]
fn assertions_with_unknown_names_are_dropped() {
    for known in [
        "assert candidate(1, key=len) == sorted([x for x, y in zip([1], [2])])",
        "assert list(map(lambda a: a + 1, candidate('x'))) == [b'x', r\"y\"]",
        "assert helper(candidate(2)) == math.floor(2.5)",
        "assert abs(candidate(2) - 1e-6) < 0x1F and not wanted(3)",
    ] {
        assert_eq!(gathered(known), (vec![format!("{known}\n")], none()), "{known}");
    }
    for unknown in [
        "assert candidate(n) == 1",
        "assert result == candidate(1)",
        "assert np.allclose(candidate(1), 2)",
        "assert True",
        "assert 'candidate(1)' == 'x'",
    ] {
        let dropped = DroppedCounts {
            unknown_name: 1,
            ..none()
        };
        assert_eq!(gathered(unknown), (Vec::new(), dropped), "{unknown}");
    }
    let (texts, _) = gathered("assert candidate(1) < sys.maxsize");
    assert_eq!(texts, ["import sys\nassert candidate(1) < sys.maxsize\n"]);
}

#[test]
fn placeholders_duplicates_and_surplus_assertions_are_dropped() {
    let reply =
        "assert candidate([1, ..., 9]) == 1\nassert candidate(\"...\") == 1\nassert wanted(\"...\") == 1\n";
    let dropped = DroppedCounts {
        placeholder: 1,
        repeated: 1,
        ..none()
    };
    assert_eq!(
        gathered(reply),
        (vec!["assert candidate(\"...\") == 1\n".to_owned()], dropped)
    );
    let many = |from: usize| -> String {
        (from..from + 7)
            .map(|n| format!("assert candidate({n}) == 0\n"))
            .collect()
    };
    let mut cases = Vec::new();
    for round in 0..5 {
        let (_, dropped, new) = gathered_after(&many(round * 10), FinishReason::Stop, &cases);
        let taken = if round < 4 { 5 } else { 0 };
        assert_eq!(
            (new.len(), dropped.too_many),
            (taken, 7 - u32::try_from(taken).unwrap())
        );
        cases.extend(new);
    }
    assert_eq!(cases.len(), CASES_MAX);
    let long = format!("assert candidate('{}') == 1", "x".repeat(CASE_BYTES_MAX));
    assert_eq!(
        gathered(&long).1,
        DroppedCounts {
            too_long: 1,
            ..none()
        }
    );
}

#[test]
fn assertion_cut_off_by_truncation_is_dropped() {
    let cut = |reply: &str| gathered_after(reply, FinishReason::Length, &[]).0;
    assert_eq!(
        cut("```python\nassert candidate(1) == 1\nassert candidate(2) == 14"),
        ["assert candidate(1) == 1\n"]
    );
    assert_eq!(
        cut("```python\nassert candidate(2) == 14\n```"),
        ["assert candidate(2) == 14\n"]
    );
}

#[test]
fn rendered_cases_parse_back_as_assertions() {
    let case = |code: &str| Case {
        tier: Tier::Private,
        input: Bytes::copy_from_slice(code.as_bytes()),
        expected: Bytes::new(),
    };
    let check = "def check(candidate):\n    assert candidate(\"\\\\\") == 'ä'\n\ncheck(candidate)\n";
    let reply = render(&[case("assert wanted(1) == 2\n"), case(check)]);
    let expected = [
        "assert wanted(1) == 2\n",
        "assert exec(\"def check(candidate):\\n    assert candidate(\\\"\\\\\\\\\\\") == 'ä'\\n\\n\
         check(candidate)\\n\", {**globals(), \"candidate\": candidate}) is None\n",
    ];
    assert_eq!(gathered(&reply), (expected.map(str::to_owned).to_vec(), none()));
}

#[test]
fn known_names_are_sorted_and_unique() {
    assert!(KNOWN.split(", ").is_sorted_by(|left, right| left < right));
}
