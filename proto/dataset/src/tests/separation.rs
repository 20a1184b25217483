//! Tests that check which function tasks run their test code in a separate process, and which helpers that code
//! receives from the problem.

use roundhouse_proto::Harness;
use roundhouse_tests::fuzz::{corrupted, fuzz};
use serde_json::json;

use super::*;

const MANIFEST: &str = "tests = [{ code = 'test' }]\n\
    fields = { id = 'id', statement = 'statement', function = 'function', solution = 'solution' }\n\
    [judging]\nharness = 'harness.py'\n";
const HARNESS: &str = "\
import io, json
from dataclasses import dataclass
@dataclass
class Node:
    value: int
    rest: object
def _chain(items):
    return Node(items[0], _chain(items[1:])) if items else None
def _items(node):
    return [node.value, *_items(node.rest)] if node else []
def _graph(items):
    return Graph(items)
def _same(a, b):
    return json.dumps(a).strip() == json.dumps(b)
def guess(number):
    return number == 7
#: tests
def _check(function, reference, inputs):
    exec(reference, globals())
";
const STATEMENT: &str = "\
'''Codes.'''
import math
from typing import List
BASE = 2
log = []
def unused():
    return 0
def digits(n):  # é

    return math.log(n, BASE)
def encode(xs: List[int]):
    return [digits(x) for x in xs]
def unfinished(x):
    pass
def f(x):
    '''Decodes.'''
";
const SOLUTION: &str = "import numpy as np\nfrom heapq import merge\nLIMIT = 3\ndef f(x):\n    return x\n";

/// The parts of a problem that asks for the function `f`.
#[derive(Clone, Copy)]
struct ProblemParts<'a> {
    keys: &'a str,
    harness: &'a str,
    statement: &'a str,
    solution: &'a str,
}

const USUAL: ProblemParts<'static> = ProblemParts {
    keys: "",
    harness: HARNESS,
    statement: STATEMENT,
    solution: SOLUTION,
};

impl ProblemParts<'_> {
    fn benchmark(self) -> Benchmark {
        let directory = tempfile::tempdir().unwrap();
        let manifest = format!("{MANIFEST}{}", self.keys);
        std::fs::write(directory.path().join("benchmark.toml"), manifest).unwrap();
        std::fs::write(directory.path().join("harness.py"), self.harness).unwrap();
        Benchmark::read(directory.path()).unwrap()
    }

    fn read(self, layout: &RowLayout, test: &str) -> Result<Problem, RowError> {
        let row = json!({
            "id": 1, "function": "f", "statement": self.statement, "solution": self.solution, "test": test,
        });
        let Ok(value::RowValue::Object(row)) = parse::parse(&row.to_string()) else {
            panic!("{row}")
        };
        let unpacked = layout.read(
            row,
            1,
            RowPurpose::Score,
            &mut rows::InflationBudget::new(u64::MAX),
        )?;
        Ok(unpacked.problem)
    }

    /// Returns the final test code if the tests can run in a separate process, or else the reason why they cannot.
    fn outcome(self, test: &str) -> Result<String, String> {
        let benchmark = self.benchmark();
        let layout = &benchmark.layouts()[0];
        let problem = self.read(layout, test).unwrap();
        let text = String::from_utf8(problem.tests.cases[0].input.to_vec()).unwrap();
        let reason = layout.why_joined(&problem);
        assert_eq!(reason.is_none(), problem.task.is_separate(), "{test}");
        assert!(reason.is_none() || text == test, "{text}");
        reason.map_or(Ok(text), Err)
    }
}

#[test]
fn plain_value_tests_are_separated_without_changes() {
    for test in [
        "assert set(f((1, 2), key='open(x.y)')) == {1}  # lambda",
        "def check(g):\n    for n in range(3):\n        assert g(n).lower() == str(n)\ncheck(candidate)",
        "xs = [2, 1]\nf(xs, -1, reverse=True)\nassert xs == [1, 2]",
        "assert sorted(f([x for x in 'ab'], sum(x for x in [1])), key=lambda x: -x) is not None",
        "import random\nrng = random.Random(1)\nassert f(rng.randint(1, 2))",
        "import numpy\nx = f(1)\nif isinstance(x, numpy.ndarray):\n    assert x.ndim",
        "try:\n    f(0)\nexcept ValueError:\n    pass\nelse:\n    assert False",
        "import unittest\nclass T(unittest.TestCase):\n  def test(self):\n    self.assertTrue(f(1))\n\
         assert unittest.TestLoader().loadTestsFromTestCase(T).run().wasSuccessful()",
        "assert _same(f(_chain([1]), Node(1, None)), 2)",
        "xs = [1, 2]\nfor x in range(3):\n    assert f(xs, x)",
        "n = 10 ** 5\nfor x in range(n):\n    xs = [x]\n    assert f(xs, n)",
        "xs = []\nfor x in range(1000):\n    xs.append(x)\nassert f(xs)",
        "class Point:\n    pass\n#: program\nassert f(Point())",
        "_check(candidate, \"def f(x): return y\", \"lambda given: given\")",
    ] {
        assert_eq!(USUAL.outcome(test).as_deref(), Ok(test));
    }
}

#[test]
fn helpers_and_imports_come_from_problem() {
    let helpers = "from typing import List\nimport math\nBASE = 2\n\
        def digits(n):  # é\n    return math.log(n, BASE)\n\
        def encode(xs: List[int]):\n    return [digits(x) for x in xs]\n";
    for (code, addition) in [
        ("assert f(encode([1])) == [digits(1)]", helpers),
        ("assert f(1) < sys.maxsize", "import sys\n"),
        ("assert f(1) == list(merge())", "from heapq import merge\n"),
    ] {
        for setup in ["", "a = 1\n#: program\n"] {
            let expected = format!("{setup}{addition}{code}");
            assert_eq!(USUAL.outcome(&format!("{setup}{code}")), Ok(expected));
        }
    }
}

#[test]
fn harness_imports_packages_added_to_a_test() {
    let problem = USUAL.read(&USUAL.benchmark().layouts()[0], "assert np.isclose(f(1), 1)");
    let expected = Harness::new(&format!("{HARNESS}__import__(\"numpy\")\n"));
    assert_eq!(problem.unwrap().task.harness(), Some(&expected));
}

#[test]
fn test_stays_in_program_process_when_necessary() {
    for (test, name) in [
        ("assert f(1) == other(1)", "other"),
        ("assert f(1) == f'{other(1)} (a)'", "other"),
        ("assert f(1) == unfinished(1)", "unfinished"),
        ("f(1)\nassert log == [1]", "log"),
        ("assert f(1) == LIMIT", "LIMIT"),
        ("assert f(_graph([]))", "Graph"),
        ("assert f(1) == Node(1, None)", "Node"),
        ("assert _items(f(_chain([1])))", "value"),
        ("assert f('a').group(0)", "group"),
        ("assert f.count", "count"),
        ("assert getattr(f(1), 'a')", "getattr"),
        ("assert f(open('a'))", "open"),
        ("assert f(io.StringIO())", "io"),
        ("import inspect\nassert f(1)", "inspect"),
        ("import pandas as pd\nassert f(pd.Series())", "pandas"),
        ("from unittest.mock import patch\nassert f(1)", "mock"),
        ("import signal\n#: program\nassert f(1)", "signal"),
        ("random.seed(1)\nassert f(1)", "seed"),
        ("math.pi = 3\nassert f(1)", "pi"),
        ("assert isinstance(f(1), collections.Counter)", "collections"),
        ("assert f([1], key=lambda x: x)", "lambda"),
        ("def g():\n    pass\nassert f(g)", "g"),
        ("assert f(x for x in [1])", "for"),
        ("g = f(1)\nassert g(2)", "g"),
        ("xs = []\nassert f(xs) is xs", "xs"),
    ] {
        assert_eq!(
            USUAL.outcome(test),
            Err(format!("a test uses `{name}`")),
            "{test}"
        );
    }
    let discards = "discards the result of a call";
    for (test, reason) in [
        ("a = [[1]]\nfor _ in a: f(*a)\nassert a", discards),
        ("def check(g):\n    a = [[1]]\n    g(a[0])\ncheck(f)", discards),
        ("a = np.ones(1)\nf(a)\nassert a[0]", discards),
        ("m = f(2)\nm[0][0] = 1\nassert m", "changes the result `m`"),
        (
            "a = [[1]]\nk = f(*a)\nassert a[0][:k]",
            "looks at the argument `a` again",
        ),
        (
            "c = {1: [2]}\nassert f(c[1]) is None\nassert c[1]",
            "looks at the argument `c` again",
        ),
        (
            "a = [[1]]\nassert list(map(f, a))\nassert a[0]",
            "looks at the argument `a` again",
        ),
        ("assert f(1) is f(1)", "uses `f`"),
        (
            "import itertools\nc = itertools.count()\nassert f(c)",
            "passes `c`, whose state is not copied back",
        ),
        (
            "g = (x for x in [1])\nassert f(g)",
            "passes `g`, whose state is not copied back",
        ),
        (
            "xs = list(range(10 ** 5))\nassert all(f(xs, x) for x in xs)",
            "passes `xs` to many calls, and each would copy it",
        ),
        ("assert f(1)(2)", "calls the result of a call"),
        ("class A:\n    pass\nassert f(A())", "defines a class"),
        ("LIMIT = 4\nassert f(1)", "sets `LIMIT` for the program"),
    ] {
        assert_eq!(USUAL.outcome(test), Err(format!("a test {reason}")), "{test}");
    }
}

#[test]
fn code_outside_the_tests_can_prevent_separation() {
    let with_solution = |solution| ProblemParts { solution, ..USUAL };
    let with_harness = |harness| ProblemParts { harness, ..USUAL };
    let with_statement = |statement| ProblemParts { statement, ..USUAL };
    for (parts, reason) in [
        (with_harness("import signal"), "the harness uses `signal`"),
        (
            with_solution("def f(x): guess(x)"),
            "the program calls `guess` of the harness",
        ),
        (
            with_solution("class f: pass"),
            "the tests may work on objects of `f`",
        ),
        (
            with_solution("class A:\n  def __len__(self): pass"),
            "the tests may work on objects of `A`",
        ),
        (with_solution("def digits(n): return 1"), "a test uses `digits`"),
        (
            with_solution("import pandas"),
            "the reference solution uses `pandas`",
        ),
        (with_solution("class Stack: pass"), "a test uses `pop`"),
        (with_statement("class digits: pass"), "a test uses `digits`"),
        (
            with_statement("Fix this:\ndef digits(n): return 1"),
            "a test uses `digits`",
        ),
    ] {
        assert_eq!(parts.outcome("assert f(digits(1)).pop()"), Err(reason.to_owned()));
    }
}

#[test]
fn list_of_assertions_about_a_class_is_joined_in_order() {
    for (test, is_separate) in [
        ("assert Find_Min([2, 1]) == 1", true),
        ("assert not IsPrime(4), 'even'", true),
        ("assert len(Bag([1])) == 1", false),
        ("assert Bag([1]) == Bag([1])", false),
    ] {
        let row = json!({"task_id": 1, "text": "", "code": "", "test_list": [test, test]});
        let file = TempDataFile::new(row.to_string().as_bytes());
        let problems = UnpackedDataset::of(load(&[file.path()], None).unwrap())
            .unwrap()
            .problems;
        let task = &problems[0].task;
        assert_eq!(task.is_separate(), is_separate, "{test}");
        assert_eq!(
            task.harness().is_some_and(Harness::is_in_order),
            !is_separate,
            "{test}"
        );
    }
}

#[test]
fn benchmark_setting_overrides_analysis() {
    let with_keys = |keys| ProblemParts { keys, ..USUAL };
    assert_eq!(
        with_keys("separate = true").outcome("assert f(sys.argv).a"),
        Ok("import sys\nassert f(sys.argv).a".to_owned())
    );
    assert_eq!(
        with_keys("separate = false").outcome("assert f(math.pi)"),
        Err("the benchmark has `separate = false`".to_owned())
    );
}

#[test]
fn copy_of_builtin_benchmark_also_separates_tests() {
    let apps = r#"{"id":1,"question":"q","solutions":["import os"],
        "input_output":{"fn_name":"f","inputs":[[1],[LONG]],"outputs":[[2],NaN]}}"#;
    let livecodebench = r#"{"question_id":1,"question_content":"q","metadata":{"func_name":"f"},
        "private_test_cases":[{"input":"1","output":"[2]"},{"input":"LONG","output":"2"}]}"#;
    for (name, row) in [("apps", apps), ("livecodebench", livecodebench)] {
        let built_in = Benchmark::named(name).unwrap();
        let file = TempDataFile::new(row.replace('\n', "").replace("LONG", &"1".repeat(50)).as_bytes());
        for (name, text) in built_in.files() {
            let path = file.directory.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let copy = Benchmark::read(file.directory.path()).unwrap();
        let [original, copy] = [built_in, &copy].map(|it| {
            UnpackedDataset::of(load(&[file.path()], Some(it)).unwrap())
                .unwrap()
                .problems
        });
        assert!(original[0].task.is_separate(), "{name}");
        assert_eq!(copy, original);
    }
}

#[test]
fn corrupt_code_never_causes_a_panic() {
    let benchmark = USUAL.benchmark();
    const WORDS: [&[u8]; 10] = [
        b"(",
        b")",
        b"'''",
        b"\\\n",
        b";",
        b":",
        b".",
        b" for ",
        b"f(",
        "é".as_bytes(),
    ];
    let test = "for x in encode([1]): f(x, y=[a.b for a in x]); assert x";
    let inputs = [STATEMENT, test].map(|code| corrupted(vec![code], &WORDS));
    fuzz(500, &inputs, |codes| {
        let [statement, test] = codes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let parts = ProblemParts {
            statement: &statement,
            ..USUAL
        };
        if let Ok(problem) = parts.read(&benchmark.layouts()[0], &test) {
            let mut cases = problem.tests.cases.iter();
            assert!(cases.all(|case| case.input.ends_with(test.as_bytes())));
        }
    });
}
