//! Checks that the hidden tests of published problems in `ROUNDHOUSE_SHARED` distinguish correct C++ programs from
//! incorrect ones.
//!
//! The data set has no C++ programs, so the programs here were written for this project.

use roundhouse_proto::{EvaluateWork, Language, StartMode};
use roundhouse_tests::sweep::sample_or_whole;
use serde_json::Value;

use super::pool_of;
use crate::judging::fixture::{evaluation, judge_all, tests, work};
use crate::judging::published::first_failure;

/// Each entry has a prefix of the problem's name, a correct program, and a text substitution that makes the program
/// incorrect.
const PROGRAMS: [(&str, &str, [&str; 2]); 5] = [
    (
        "1575_A.",
        "int main() { int n, m; cin >> n >> m; vector<pair<string, int>> a(n); for (int i = 0; i < n; i++) { cin >> \
         a[i].first; a[i].second = i + 1; for (int j = 1; j < m; j += 2) a[i].first[j] = 'Z' - a[i].first[j] + 'A'; } \
         sort(a.begin(), a.end()); for (auto &p : a) cout << p.second << ' '; }",
        ["int j = 1", "int j = 0"],
    ),
    (
        "1579_A.",
        "int main() { int t; cin >> t; while (t--) { string s; cin >> s; int b = count(s.begin(), s.end(), 'B'); \
         cout << (2 * b == (int)s.size() ? \"YES\" : \"NO\") << '\\n'; } }",
        ["2 * b ==", "2 * b >="],
    ),
    (
        "1582_A.",
        "int main() { int t; cin >> t; while (t--) { long long a, b, c; cin >> a >> b >> c; cout << (a + 2 * b + 3 * c) % 2 \
         << '\\n'; } }",
        ["2 * b", "b"],
    ),
    (
        "1594_A.",
        "int main() { int t; cin >> t; while (t--) { long long n; cin >> n; cout << -(n - 1) << ' ' << n << '\\n'; } }",
        ["-(n - 1)", "-(int)n"],
    ),
    (
        "1620_A.",
        "int main() { int t; cin >> t; while (t--) { string s; cin >> s; cout << (count(s.begin(), s.end(), 'N') == 1 ? \
         \"NO\" : \"YES\") << '\\n'; } }",
        ["== 1", "<= 1"],
    ),
];

#[tokio::test]
async fn hidden_tests_catch_wrong_cpp_programs() {
    let Some(shared) = roundhouse_tests::shared() else {
        return;
    };
    let Some(pool) = pool_of(Language::Cpp) else {
        return;
    };
    let text = std::fs::read_to_string(shared.join("data/code_contests/test.jsonl")).unwrap();
    let rows: Vec<Value> = text
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    for (name, program, [right, wrong]) in PROGRAMS.into_iter().step_by(sample_or_whole(3, 1)) {
        let is_named = |row: &&Value| row["name"].as_str().unwrap().starts_with(name);
        let hidden = &rows.iter().find(is_named).unwrap()["generated_tests"];
        let list = |field: &str| hidden[field].as_array().unwrap().iter();
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let cases: Vec<_> = list("input").map(text).zip(list("output").map(text)).collect();
        let set = tests(&cases);
        let whole = format!("#include <bits/stdc++.h>\nusing namespace std;\n{program}\n");
        let programs = [whole.clone(), whole.replace(right, wrong)];
        let evaluations = programs.iter().map(|program| {
            let work = EvaluateWork {
                language: Language::Cpp,
                ..work(&set, StartMode::Fast)
            };
            evaluation(program, &set, work)
        });
        let reports = judge_all(&pool, evaluations, 1).await;
        assert_eq!(first_failure(&reports[0]), None, "{name}");
        assert!(first_failure(&reports[1]).is_some(), "{name}");
    }
}
