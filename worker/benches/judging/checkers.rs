//! Measures how much longer a tiny test takes if a Python checker decides it.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use roundhouse_judge::SandboxPool;
use roundhouse_proto::{Comparator, Digest, StartMode, TestSet};

use crate::judged::{evaluation, judge, pool, same};
use crate::parts::{ROUNDS, TINY, TINY_INPUT, line, median, ratio};
use crate::table::row;

/// The number of tests of one program, as in a problem of CodeContests.
const TESTS: usize = 200;
/// The size of the long checker.
const LONG_BYTES: usize = 10 << 10;

const SHORT: &str = "\
import sys
numbers = open(sys.argv[1]).read().split()[1:]
output = open(sys.argv[2]).read().split()
if output != [str(sum(map(int, numbers)))]:
    sys.exit('wrong sum')
";
const WITH_IMPORTS: &str = "\
import collections, re, sys
output, expected = (re.findall('[0-9]+', open(name).read()) for name in sys.argv[2:])
sys.exit(collections.Counter(output) != collections.Counter(expected))
";
const UNUSED_FUNCTION: &str = "
def read_list_NUMBER(words, length, lowest, highest):
    values = [int(word) for word in words[:length]]
    if len(values) < length or not all(lowest <= value <= highest for value in values):
        sys.exit(f'expected {length} numbers from {lowest} to {highest}')
    return values
";

pub(crate) async fn all() {
    let checkers = [
        ("a checker of five lines", SHORT.to_owned()),
        ("a checker that imports `re`", WITH_IMPORTS.to_owned()),
        ("a checker of 10 KB", long_checker()),
    ];
    let pool = pool(1);
    let tests = same(TINY_INPUT, "15\n", TESTS);
    println!("checkers (isolation `{}`), per test", pool.isolation());

    for (name, checker) in checkers {
        let mut unchecked_ms = Vec::new();
        let mut checked_ms = Vec::new();
        for _ in 0..ROUNDS {
            unchecked_ms.push(test_ms(&pool, &tests, None).await);
            checked_ms.push(test_ms(&pool, &tests, Some(&checker)).await);
        }
        let unchecked_ms = median(&mut unchecked_ms);
        let checked_ms = median(&mut checked_ms);

        line(name, checked_ms);
        ratio("against no checker", checked_ms / unchecked_ms, "<= 4");
        let work = format!("a tiny Python test with {name}");
        row(&work, checked_ms, "the same test without a checker", unchecked_ms);
    }
}

/// Returns the short checker with many more functions to compile.
fn long_checker() -> String {
    let functions = (0..LONG_BYTES / UNUSED_FUNCTION.len())
        .map(|number| UNUSED_FUNCTION.replace("NUMBER", &number.to_string()));
    functions.chain([SHORT.to_owned()]).collect()
}

/// Judges the tiny program, and returns the mean time of a test.
async fn test_ms(pool: &SandboxPool, tests: &Arc<TestSet>, checker: Option<&str>) -> f64 {
    let mut evaluation = evaluation(TINY, tests, StartMode::Fast);
    if let Some(checker) = checker {
        let program = Digest::compute(checker.as_bytes());
        evaluation.work.comparator = Comparator::Checker { program };
        evaluation.checker = Some(Bytes::copy_from_slice(checker.as_bytes()));
    }

    let begun = Instant::now();
    judge(pool, evaluation).await;
    begun.elapsed().as_secs_f64() * 1e3 / TESTS as f64
}
