//! Covers tests that run in a separate process from the program: which values pass between the two processes, and which
//! test a failure is attributed to.

use roundhouse_judge::{LoadedEvaluation, SandboxPool};
use roundhouse_proto::{CaseResult, FailedCall, StartMode, TestSeparation, Verdict};

use super::{NO_PASS, evaluation, pool, verdicts, with_harness};

pub(super) fn separate(mut evaluation: LoadedEvaluation) -> LoadedEvaluation {
    evaluation.work.task = evaluation.work.task.with_separation(TestSeparation::Separate);
    evaluation
}

async fn judged(pool: &SandboxPool, program: &str, cases: &[&str]) -> Vec<CaseResult> {
    let evaluation = separate(evaluation(program, "f", cases));
    pool.evaluate(evaluation).await.unwrap().cases
}

fn codes(results: &[CaseResult]) -> String {
    Vec::from_iter(results.iter().map(|result| result.verdict.to_string())).join(" ")
}

async fn assert_all_pass(program: &str, cases: &[&str]) {
    let results = judged(&pool(), program, cases).await;
    for (result, case) in results.iter().zip(cases) {
        assert_eq!(result.verdict, Verdict::Accepted, "{case}: {result:?}");
    }
}

const IMPORTS: &str = "from array import array\nfrom collections import *\nfrom datetime import *\n\
                       from decimal import Decimal\nfrom fractions import Fraction\nimport enum, itertools, re\n";

#[tokio::test]
async fn plain_values_keep_their_types() {
    let values = [
        "[None, True, 0, -0.0, 1e300, float('inf'), float('nan'), 1 - 2j, 7 ** 9000, [-7 ** 900, 1]]",
        r"['', 'é\n\0\ud83d\ude00\U0001f600', b'\xff\0', bytearray(b'a')]",
        "[(), (1,), [(1, [2]), (3, [])], [[], [[]]], {1}, frozenset({(1, 2)}), {(1, 2): {None: 'tuple'}, 1.5: 2}]",
        "[range(1, 9, 2), deque([1]), {1: 2}.keys(), {1: 2}.values(), {1: (2,)}.items(), array('i', [1])]",
        "[slice(1, None), int, type(None), KeyError, Decimal, re.compile('a', re.I), deque([1], 2), defaultdict(list, a=[])]",
        "[{48, 47, 46, 45, 44}, set('some letters'), namedtuple('P', 'x')(1)]",
        "[Counter('aab'), OrderedDict(b=1, a=2), Decimal('1.10'), Fraction(1, 3)]",
        "[date(2000, 1, 2), datetime(2000, 1, 2, 3, tzinfo=timezone.utc), time(1, 2), timedelta(-1, 2, 3)]",
        "list(itertools.product(['red', 'é'], repeat=13))",
        "[0, [['a', 1, 1.0]] * 30_000, [(1.0, 1)] * 40_000, [(0.0, -0.0)] * 40_000, [(0.5, 2.0)] * 40_000]",
    ];
    let cases = values.map(|value| format!("{IMPORTS}assert repr(f({value:?})) == repr({value})"));
    assert_all_pass(
        "f = lambda text: eval(text)",
        &cases.each_ref().map(String::as_str),
    )
    .await;
}

#[tokio::test]
async fn random_values_survive_a_round_trip() {
    let case = "\
import random
rng = random.Random(1)
def value(depth):
    scalars = [None, True, 1, 1.0, '1', b'1', 2 ** rng.randrange(2000), rng.random(), chr(rng.randrange(0x110000))]
    if not depth or rng.random() < 0.2:
        return rng.choice(scalars)
    kind, items = rng.choice([list, tuple, dict]), [value(depth - 1) for _ in range(rng.randrange(4))]
    return dict(zip(rng.sample(scalars, 3), items)) if kind is dict else kind(items)
for _ in range(2000):
    given = [value(4)]
    assert repr(f(*given)) == repr(given[0])
";
    assert_all_pass("def f(x): return x", &[case]).await;
}

/// The test repeats each call with a copy of the function in its own process, and compares all objects afterwards.
#[tokio::test]
async fn random_changes_to_shared_objects_match_plain_python() {
    let (program, test) = include_str!("shared_objects.txt")
        .split_once("#: test\n")
        .unwrap();
    let definitions = program.replace("f = remembering()", "");
    assert_all_pass(program, &[&format!("{definitions}{test}")]).await;
}

#[tokio::test]
async fn other_values_are_converted_or_get_stand_ins() {
    let cases = [
        &format!("{IMPORTS}assert f('[enum.IntEnum(\"E\", \"a\").a, UserList([2])]') == [1, [2]]"),
        "found = f('re.match(\"a\", \"a\")')\nassert found and found != 'a' and found.group() == 'a'",
        "assert f('defaultdict(lambda: [1])')['a'] == [1] and f('lambda x: x + 1')(1) == 2",
        "assert not f('type(\"Empty\", (), {\"__len__\": lambda self: 0})()')",
        "assert f('(lambda x: x.append(x) or x)([])') != []",
        "assert f('iter([1])') != [1] and list(f('map(tuple, [[1], []])')) == [(1,), ()]",
        "import inspect\nassert inspect.isgenerator(f('(n for n in [])')) and not inspect.isgenerator(f('iter([])'))",
        "endless = f('itertools.count()')\nassert [next(endless), next(endless)] == [0, 1]",
    ];
    assert_all_pass("f = lambda text: eval(text)", &cases).await;
}

#[tokio::test]
async fn inexact_copies_are_compared_with_one_process() {
    let program = "\
class Text(str): pass
class Money:
    def __eq__(self, other): return other == 150
calls = []
def f(name):
    calls.append(name)
    return len(calls) if name == 'calls' else eval(name)()
";
    let cases = [
        "assert f('Text') == ''",
        "assert type(f('Text')) is str",
        "assert f('Money') == 150",
        "assert f('Money') == 151",
        "assert f('Text') == '' and f('calls') == 6",
        "assert f('str') == 'a'",
    ];
    let results = judged(&pool(), program, &cases).await;
    assert_eq!(codes(&results), "AC WA WA WA AC WA", "{results:?}");
    let warnings = Vec::from_iter(results.iter().map(|result| result.uncopied.as_deref()));
    assert_eq!(
        warnings,
        [None, None, Some("an object of class `Money`"), None, None, None]
    );
    assert!(
        results[1].stderr_tail.contains("run in one process"),
        "{results:?}"
    );
    assert!(results[2].stderr_tail.contains("may be right"), "{results:?}");
}

#[tokio::test]
async fn timeout_caused_by_copies_has_a_warning() {
    let case = "text = 'a' * 4_000_000\nfor _ in range(100_000):\n    assert f(text) == 4_000_000";
    let mut evaluation = separate(evaluation("f = len", "f", &[case]));
    // On a busy host, the two processes could wait for each other until the wall-clock limit, which gives IE.
    evaluation.work.limits.wall_ms = 120_000;
    let results = pool().evaluate(evaluation).await.unwrap().cases;
    assert_eq!(codes(&results), "TLE", "{results:?}");
    assert!(results[0].uncopied.as_ref().unwrap().contains("a large value"));
}

#[tokio::test]
async fn joined_tests_in_order_share_names_and_state() {
    let program = "def f(x, seen=[]):\n    seen.append(x)\n    return len(seen)\n";
    let cases = [
        "first = f(0)\nassert first == 1",
        "assert f(0) == first + 1",
        "assert f(0) == 1",
    ];
    let pool = pool();
    for (harness, expected) in [("#: in order\n", "AC AC WA"), ("pass\n", "AC RE AC")] {
        let results = pool
            .evaluate(with_harness(harness, program, &cases))
            .await
            .unwrap()
            .cases;
        assert_eq!(codes(&results), expected, "{results:?}");
    }
}

#[tokio::test]
async fn exceptions_propagate_by_class_name() {
    let program = "class Own(KeyError): pass\ndef f(text): raise eval(text)\n";
    let catching = |raised: &str, caught: &str| {
        format!(
            "import json\ntry: f({raised:?})\nexcept {caught} as error: assert error.args[0] == 'a'\nelse: assert False"
        )
    };
    let cases = [
        catching("Own('a')", "KeyError"),
        catching("__import__('statistics').StatisticsError('a')", "ValueError"),
        catching("KeyError('a')", "ValueError"),
        "f('AssertionError()')".to_owned(),
        "f('NameError()')".to_owned(),
        "f('MemoryError()')".to_owned(),
        "try: f('__import__(\"os\")._exit(0)')\nexcept BaseException: pass".to_owned(),
    ];
    let results = judged(&pool(), program, &cases.each_ref().map(String::as_str)).await;
    assert_eq!(codes(&results), "AC AC RE RE RE MLE RE");
    let traceback = &results[2].stderr_tail;
    assert!(
        traceback.contains("File \"case\", line 2") && traceback.contains("File \"main.py\", line 2, in f")
    );
    assert!(traceback.ends_with("KeyError: 'a'\n"), "{traceback}");
}

#[tokio::test]
async fn mutated_arguments_are_visible_to_the_test() {
    let program = "def f(xs, d={}):\n    xs.sort()\n    d['n'] = len(xs)\n    return xs\n";
    let cases = [
        "xs, d = [2, 1], {0: 0}\nassert f(xs, d=d) is xs\nassert (xs, d) == ([1, 2], {0: 0, 'n': 2})",
        "def check(g):\n    ys = [3, 1]\n    g(ys)\n    assert ys == [1, 3]\ncheck(candidate)",
    ];
    assert_all_pass(program, &cases).await;
}

#[tokio::test]
async fn failed_test_shows_arguments_and_both_values() {
    let cases = [
        ("assert f([1], b='x') == 2 + 1", "[1], b='x'", "3", "[1]"),
        ("got = f(1)\nassert (2,) == got", "1", "(2,)", "1"),
        (
            "def check(g):\n    for n in [1, 2]:\n        assert g(n) == [\n            1, 1][n - 1], 'no'\ncheck(f)",
            "2",
            "1",
            "2",
        ),
        (
            "def same(out, exp):\n    assert out is exp\nsame(f('a'), None)",
            "'a'",
            "None",
            "'a'",
        ),
        ("assert abs(f(1) - 2) < 0.1", "1", "abs(f(1) - 2) < 0.1", "1"),
        ("f(1, 2, 3)", "1, 2, 3", "", ""),
    ];
    let results = judged(&pool(), "def f(a, b=0): return a", &cases.map(|case| case.0)).await;
    assert_eq!(codes(&results), "WA WA WA WA WA RE");
    for (result, (_, arguments, expected, returned)) in results.iter().zip(cases) {
        let (arguments, expected) = (arguments.to_owned(), expected.to_owned());
        assert_eq!(result.call.as_deref(), Some(&FailedCall { arguments, expected }));
        assert_eq!(result.stdout.head, returned);
    }
}

#[tokio::test]
async fn process_is_reused_until_it_dies() {
    let program = "\
import os
class Solution:
    calls = 0
    def f(self, code):
        exec(code)
        self.calls += 1
        return self.calls
";
    let cases = [
        ("", 1),
        ("1 / 0", 0),
        ("", 2),
        ("os.abort()", 0),
        ("", 1),
        ("while True: pass", 0),
        ("", 1),
        ("x = [b'x' * (1 << 20) for _ in range(999)]", 0),
        ("", 1),
    ];
    let pool = pool();
    // Calls to `candidate` are pipelined.
    for (start, name) in [(StartMode::Fast, "candidate"), (StartMode::Fresh, "f")] {
        let cases = cases.map(|(code, calls)| format!("assert {name}({code:?}) == {calls}"));
        let mut evaluation = separate(evaluation(
            program,
            "Solution.f",
            &cases.each_ref().map(String::as_str),
        ));
        evaluation.work.execution.start = start;
        (evaluation.work.limits.cpu_ms, evaluation.work.limits.memory_bytes) = (700, 64 << 20);
        let results = pool.evaluate(evaluation).await.unwrap().cases;
        assert_eq!(codes(&results), "AC RE AC RE AC TLE AC MLE AC", "{results:?}");
        assert_eq!(results[3].signal, Some(6));
        assert_eq!(results[3].call.as_ref().unwrap().arguments, "'os.abort()'");
    }
}

#[tokio::test]
async fn pipelined_calls_give_same_results() {
    let cases = [
        ("assert g('iter([1, 2])') != [1, 2]", "AC"),
        ("assert list(g('iter([1, 2])')) == [1, 2]", "AC"),
        ("assert g('[7]')[0] == 7", "AC"),
        ("assert g(text='3') ** 2 == 9", "AC"),
        ("assert g('1 / 0') == 1", "RE"),
        ("assert all(g(text) for text in '10')", "WA"),
        ("assert g('1') == g('2')", "WA"),
        ("assert next(g('iter([])')) == 1", "RE"),
        ("assert g('[1]') == [2], 'no'", "WA"),
        (
            "assert next(f.starmap([['1'], ['__import__(\"os\").abort()']])) == 1",
            "AC",
        ),
        ("assert g('1') == 1", "AC"),
    ];
    let pool = pool();
    let mut calls = Vec::new();
    for name in ["candidate(", "f("] {
        let tests = cases.map(|(test, _)| test.replace("g(", name));
        let results = judged(
            &pool,
            "def f(text): return eval(text)",
            &tests.each_ref().map(String::as_str),
        )
        .await;
        assert_eq!(codes(&results), cases.map(|case| case.1).join(" "), "{results:?}");
        calls.push((results[8].call.clone().unwrap(), results[8].stdout.clone()));
    }
    assert_eq!(calls[0], calls[1]);
}

#[tokio::test]
async fn time_limits_apply_per_test_and_per_call() {
    let program = "import time\ndef f(seconds):\n    end = time.process_time() + seconds\n    \
                   while time.process_time() < end: pass\n";
    let cases = [
        "f(0.3)",
        "f(0.3)",
        "_call_seconds = 0.1\nf(0.03)\nf(0.03)",
        "_call_seconds = 0.1\nf(0.4)",
        "f(0.3)\nf(0.3)",
    ];
    let mut evaluation = separate(evaluation(program, "f", &cases));
    evaluation.work.limits.cpu_ms = 500;
    let results = pool().evaluate(evaluation).await.unwrap().cases;
    assert_eq!(codes(&results), "AC AC AC TLE TLE", "{results:?}");
}

#[tokio::test]
async fn early_exit_and_fake_output_do_not_pass() {
    let pool = pool();
    let forged = |answer: &str| {
        format!(
            "import sys\ndef f(x):\n    sys._getframe(1).f_locals['self'].encoder.encode = lambda *given: {answer}\n"
        )
    };
    let answers = [
        "b''",
        "b'[' * 10 ** 6",
        r#"b'{"eval": "2"}'"#,
        r#"b'{"object": [1]}'"#,
        r#"b'{"shared": 1}'"#,
        r#"b'{"class": ["os", "_wrap_close"]}'"#,
        "b'2 7'",
        "__import__('pickle').dumps(2)",
    ];
    let ends = NO_PASS.map(|(program, _)| program.to_owned());
    for program in ends.into_iter().chain(answers.map(forged)) {
        let mut evaluation = separate(evaluation(&program, "f", &["assert f(1) == 2"; 2]));
        evaluation.work.limits.cpu_ms = 300;
        let found = verdicts(&pool.evaluate(evaluation).await.unwrap().cases);
        let is_failure = |verdict: &Verdict| !matches!(verdict, Verdict::Accepted | Verdict::InternalError);
        assert!(found.iter().all(is_failure), "{program}: {found:?}");
    }
    let results = judged(&pool, "def f(:\n", &["assert f(1) == 2"; 2]).await;
    assert_eq!(codes(&results), "CE CE");
    assert!(
        results[0].stderr_tail.contains("File \"main.py\", line 1"),
        "{results:?}"
    );
}

#[tokio::test]
async fn faulty_test_is_an_infrastructure_error() {
    let pool = pool();
    for (case, reason) in [
        (
            "assert f(Node()) == 1",
            "NameError: name 'Node' is not defined in line 1; such a test has to run joined",
        ),
        (
            "try: f(lambda: 1)\nexcept Exception: pass",
            "an argument cannot be sent to the program",
        ),
        ("assert f(1) = 1", "SyntaxError"),
        ("import no_such_package", "ModuleNotFoundError"),
        (
            "1 / 0\n#: program\n",
            "the test cannot be prepared: it failed: ZeroDivisionError",
        ),
    ] {
        let results = judged(
            &pool,
            "class Node: pass\ndef f(x): return 1",
            &[case, "assert f(1) == 1"],
        )
        .await;
        assert_eq!(codes(&results), "IE AC", "{results:?}");
        assert!(results[0].stderr_tail.contains(reason), "{results:?}");
    }
}

#[tokio::test]
async fn tests_do_not_affect_each_other() {
    let raises = |n| format!("try: f('1 / {n}')\nexcept ZeroDivisionError: raised = True\nassert raised");
    let setup = "xs = ['2', '1']\n#: program\n";
    let cases = [
        raises(0),
        raises(1),
        "max = f('3')\nassert max == 3".to_owned(),
        "assert f('2') == max(1, 2)".to_owned(),
        "try: f('exit(0)')\nexcept Exception: pass".to_owned(),
        "assert list(f(f('{1: 2}.items()'))) == [(1, 2)]".to_owned(),
        "f('1')\nf(lambda: 1)".to_owned(),
        format!("{setup}assert candidate(xs) and xs == ['1', '2']"),
        format!("{setup}assert xs == ['2', '1']"),
    ];
    let program =
        "def f(x):\n    if type(x) is list: x.sort()\n    return eval(x) if type(x) is str else x\n";
    let results = judged(&pool(), program, &cases.each_ref().map(String::as_str)).await;
    assert_eq!(codes(&results), "AC RE AC AC RE AC RE AC AC", "{results:?}");
}

#[tokio::test]
async fn program_sees_only_shared_definitions() {
    let harness = "class Pair: pass\n#: tests\nsecret = 1\n";
    let program = "import glob\ndef f(pair):\n    texts = [open(path).read() for path in glob.glob('/z/harness*')]\n    \
                   return type(pair) is Pair, own, math.pi > 3, 'secret' in str([*globals(), texts])\n";
    let cases = [1, 1, 2].map(|own| {
        format!(
            "own = {own}\n#: program\nimport math\nassert f(Pair()) == (True, own, True, False) and secret"
        )
    });
    let pool = pool();
    for start in [StartMode::Fast, StartMode::Fresh] {
        let mut evaluation = separate(with_harness(
            harness,
            program,
            &cases.each_ref().map(String::as_str),
        ));
        evaluation.work.execution.start = start;
        let results = pool.evaluate(evaluation).await.unwrap().cases;
        assert_eq!(codes(&results), "AC AC AC", "{results:?}");
    }
}

#[tokio::test]
async fn harness_failure_is_an_infrastructure_error() {
    let pool = pool();
    for (harness, what) in [
        (
            "x = 1\nx / 0\n",
            "failed: ZeroDivisionError: division by zero in line 2",
        ),
        ("#: tests\nx = (\n", "failed: SyntaxError"),
        ("import os\nos.abort()\n", "was ended by signal 6"),
        ("#: tests\nwhile True: pass\n", "exceeded the time limit"),
    ] {
        let mut evaluation = separate(with_harness(harness, "f = int", &["f()"; 2]));
        if what.contains("time") {
            evaluation.work.limits.wall_ms = 1_000;
        }
        let results = pool.evaluate(evaluation).await.unwrap().cases;
        assert_eq!(codes(&results), "IE IE", "{harness}");
        let is_starved = what.contains("time") && results[0].stderr_tail.contains("overloaded");
        assert!(is_starved || results[0].stderr_tail.contains(what), "{results:?}");
    }
}
