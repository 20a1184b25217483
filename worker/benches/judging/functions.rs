//! Function tasks for comparing Roundhouse with each benchmark's own harness.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use roundhouse_tests::shared;
use roundhouse_tests::skip::Need;
use roundhouse_tests::sweep::sample_or_whole;
use serde_json::{Value, json};

use crate::comparison::{Comparison, JudgeCommand};
use crate::judged::interpreter;
use crate::recorded::{rows, text};

/// The Python script that prints LeetCodeDataset's problems and samples.
const LEETCODE: &str = include_str!("leetcode.py");
/// Number of tests in each synthetic problem.
const TESTS: usize = 15;
/// The rounds of the whole LeetCode set. Its time depends on whether a test near its limit is repeated.
const WHOLE_ROUNDS: usize = 3;
/// The MBPP+ tasks with the slowest reference solutions. They account for 95 % of the CPU time of all 378 tasks.
const MBPP_SLOW: [u32; 20] = [
    84, 96, 123, 162, 247, 255, 256, 271, 300, 301, 389, 392, 453, 583, 589, 592, 599, 603, 630, 745,
];

/// Compares the judges on HumanEval, using the reference solutions and the recorded answers of a model.
pub(crate) fn human_eval() {
    let Some((problems, answers)) = human_eval_answers() else {
        return;
    };
    for (judge, samples) in [
        (JudgeCommand::Evaluate, answers[..problems.len()].to_vec()),
        (JudgeCommand::Verify, references(&problems)),
    ] {
        let comparison = Comparison {
            name: "HumanEval",
            package: "human-eval",
            problems: &problems,
            samples: &samples,
            judge,
            goal: 4.0,
            rounds: 5,
        };
        comparison.run();
    }
}

/// Compares the judges on 20 samples of each HumanEval task, or on the 200 of a pass@100 experiment. No two
/// programs are equal.
pub(crate) fn many_samples() {
    let Some((problems, answers)) = human_eval_answers() else {
        return;
    };
    let sample = |n| distinct_sample(&answers, n);
    let comparison = Comparison {
        name: "HumanEval",
        package: "human-eval",
        problems: &problems,
        samples: &Vec::from_iter((0..sample_or_whole(20, 200) * problems.len()).map(sample)),
        judge: JudgeCommand::EvaluateSummary,
        goal: 6.0,
        rounds: 0,
    };
    comparison.run();
}

/// Returns sample `n` of an endless series that repeats `answers` with different comments.
pub(crate) fn distinct_sample(answers: &[Value], n: usize) -> Value {
    let answer = &answers[n % answers.len()];
    let completion = format!("{}\n# sample {n}\n", text(&answer["completion"]));
    json!({"task_id": answer["task_id"], "completion": completion})
}

/// Returns the lines of HumanEval's problems file, and two models' answers as samples.
pub(crate) fn human_eval_answers() -> Option<(Vec<String>, Vec<Value>)> {
    let data = shared()?.join("data/humaneval");
    let sessions = ["sessions_doubao.jsonl", "sessions_gpt35.jsonl"].map(|name| rows(&data.join(name)));
    let sample = |row: &Value| json!({"task_id": row["task_id"], "completion": row["completion"]});
    let answers = sessions.iter().flatten().map(sample).collect();
    Some((lines(&data.join("HumanEval.jsonl")), answers))
}

/// Compares the judges on MBPP+, using a model's answers if available and the reference solutions otherwise.
pub(crate) fn mbpp_plus() {
    let Some(file) = Need::OPT_IN.variable("ROUNDHOUSE_MBPP_PLUS", "file of MBPP+") else {
        return;
    };
    let problems = lines(Path::new(&file));
    let mut samples = references(&problems);
    if let Some(file) = std::env::var_os("ROUNDHOUSE_MBPP_ANSWERS") {
        let answers = rows(Path::new(&file));
        for sample in &mut samples {
            let id = text(&sample["task_id"]);
            let answer = answers
                .iter()
                .find(|answer| format!("Mbpp/{}", answer["task_id"]) == id);
            *sample = json!({"task_id": id, "solution": answer.unwrap()["completion"]});
        }
    }
    let slow = MBPP_SLOW.map(|number| format!("Mbpp/{number}"));
    all_and_quick("MBPP+", ("evalplus", 5.0, 1), (&problems, &samples), slow.into());
}

/// Compares the judges on a model's answers to LeetCode problems. These problems stand in for the LiveCodeBench tasks
/// that call a method, which have the same form but come with gigabytes of tests.
pub(crate) fn leetcode() {
    let Some(file) = Need::OPT_IN.variable("ROUNDHOUSE_LEETCODE", "file of LeetCodeDataset") else {
        return;
    };
    let mut convert = Command::new(&interpreter().executable);
    let output = convert.args(["-c", LEETCODE]).arg(file).output().unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let pairs = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<(Value, Value)>();
    let pairs = pairs.map(|pair| {
        pair.map(|(problem, sample)| (problem.to_string(), sample))
            .unwrap()
    });
    let (problems, samples): (Vec<_>, Vec<_>) = pairs.unzip();
    let by_default = Comparison {
        name: "LeetCode",
        package: "livecodebench",
        problems: &problems,
        samples: &samples,
        judge: JudgeCommand::EvaluateDefault,
        goal: 1.0,
        rounds: WHOLE_ROUNDS,
    };
    by_default.run();
    all_and_quick(
        "LeetCode",
        ("livecodebench", 1.0, WHOLE_ROUNDS),
        (&problems, &samples),
        BTreeSet::new(),
    );
}

/// Compares the judges on synthetic problems in LiveCodeBench's format, first with one program per problem and then
/// with the usual ten. Every fifth program is wrong.
pub(crate) fn live_code_bench() {
    let problem = |id: usize| {
        let test = |test: usize| {
            let numbers: Vec<usize> = (0..=test * 5).map(|at| at * id % 97).collect();
            let sum = numbers.iter().sum::<usize>() + id;
            json!({"input": json!(numbers).to_string(), "output": sum.to_string(), "testtype": "functional"})
        };
        json!({
            "question_id": format!("q{id}"),
            "question_content": "Add the numbers.",
            "metadata": r#"{"func_name": "total"}"#,
            "public_test_cases": "[]",
            "private_test_cases": Value::from_iter((0..TESTS).map(test)).to_string(),
        })
    };
    let sample = |id: usize, n: usize| {
        let solution = format!(
            "# {n}\nclass Solution:\n    def total(self, nums: List[int]) -> int:\n        total = {id} + {}\n        \
             for number, times in Counter(nums).items():\n            total += number * times\n        return total\n",
            u8::from(n.is_multiple_of(5))
        );
        json!({"task_id": format!("q{id}"), "solution": solution})
    };
    for (problems, each) in [(400, 1), (200, 10)] {
        let comparison = Comparison {
            name: &format!("{problems} made-up methods with {TESTS} tiny tests each"),
            package: "livecodebench",
            problems: &Vec::from_iter((0..problems).map(|id| problem(id).to_string())),
            samples: &Vec::from_iter((0..problems * each).map(|n| sample(n / each, n))),
            judge: JudgeCommand::Evaluate,
            goal: 1.0,
            rounds: 3,
        };
        comparison.run();
    }
}

/// Compares Roundhouse with the harness on all problems, with one program each. Then repeats the comparison without the
/// problems that are listed in `slow` or were measured as slow. With either judge, a few programs account for most of
/// the time in the first comparison.
fn all_and_quick(
    name: &str,
    (package, goal, rounds): (&str, f64, usize),
    (problems, samples): (&[String], &[Value]),
    slow: BTreeSet<String>,
) {
    let all = Comparison {
        name,
        package,
        problems,
        samples,
        judge: JudgeCommand::Evaluate,
        goal,
        rounds,
    };
    let Some(mut found) = all.run() else { return };
    found.extend(slow);
    let pairs = problems.iter().cloned().zip(samples.iter().cloned());
    let quick = pairs.filter(|(_, sample)| !found.contains(&text(&sample["task_id"])));
    let (problems, samples): (Vec<_>, Vec<_>) = quick.unzip();
    let quick = Comparison {
        name: &format!("{name} without its {} slow tasks", found.len()),
        problems: &problems,
        samples: &samples,
        rounds: 3,
        ..all
    };
    quick.run();
}

fn lines(file: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(file).unwrap();
    text.lines().map(str::to_owned).collect()
}

fn references(problems: &[String]) -> Vec<Value> {
    let sample = |line: &String| {
        // Strip EvalPlus's inputs, which come after the solution in the line, because they contain numbers that are not
        // valid JSON.
        let head = line
            .split_once(r#", "base_input""#)
            .map(|(head, _)| format!("{head}}}"));
        let row: Value = serde_json::from_str(head.as_ref().unwrap_or(line)).unwrap();
        json!({"task_id": row["task_id"], "completion": row["canonical_solution"]})
    };
    problems.iter().map(sample).collect()
}
