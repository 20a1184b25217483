//! Tests that a forked checker behaves like one in a fresh interpreter, and is isolated as well.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use bytes::Bytes;
use roundhouse_judge::language::Interpreter;
use roundhouse_judge::{LoadedEvaluation, SandboxPool};
use roundhouse_proto::package::{
    PackageRules, PackageTest, Validator, ValidatorConvention, ValidatorProgram,
};
use roundhouse_proto::{CaseResult, Comparator, Digest, Language, StartMode, Tier};
use roundhouse_tests::host;
use roundhouse_tests::skip::Need;

use crate::LEFT_IN_TMP;
use crate::judging::fixture::{MODES, evaluation, isolated_pool, judge_all, tests, work};

/// Checkers, each after a line with its name and how its outcome begins and ends.
const CORPUS: &str = include_str!("checkers.txt");
const ECHO: &str = "print(input())";

/// A checker whose message says how it was started. It splits the words that would choose a slower start mode.
const SPY: &str = "
import os, sys
runner = getattr(sys, '_get' + 'frame')(1)
script = getattr(runner, 'f_' + 'back')
if 'Fork' not in script.f_code.co_names:
    sys.exit('fresh')
def report_finalisation(self, write=os.write):
    write(2, b' finalised')
witness = type('Witness', (), {'__d' + 'el__': report_finalisation})()
source = 'source' if 'file' in runner.f_locals else 'bytecode'
imports = ' imports' if 'heapq' in getattr(sys, 'mod' + 'ules') else ''
sys.stderr.write(source + imports)
del runner, script
sys.exit(1)
";

/// Builds an evaluation with one test for each input. The expected output is always `treasure`.
fn checked(program: &str, checker: &str, inputs: &[&str], start: StartMode) -> LoadedEvaluation {
    let cases: Vec<_> = inputs.iter().map(|input| (*input, "treasure")).collect();
    let tests = tests(&cases);

    let mut evaluation = evaluation(program, &tests, work(&tests, start));
    evaluation.work.comparator = Comparator::Checker {
        program: Digest::compute(checker.as_bytes()),
    };
    evaluation.checker = Some(Bytes::copy_from_slice(checker.as_bytes()));
    evaluation
}

/// Returns each test's verdict, followed by the checker's message or the reason for an infrastructure error.
async fn outcomes(pool: &SandboxPool, evaluation: LoadedEvaluation) -> Vec<String> {
    let report = judge_all(pool, [evaluation], 1).await.remove(0);
    report.cases.iter().map(outcome).collect()
}

fn outcome(result: &CaseResult) -> String {
    let verdict: &str = result.verdict.into();
    let message = match &result.assessment {
        Some(feedback) => &feedback.message,
        None => &result.stderr_tail,
    };
    format!("{verdict} {message}").trim_end().to_owned()
}

#[tokio::test]
async fn all_start_modes_give_the_same_outcome() {
    let Some(pool) = isolated_pool(&[]) else { return };

    for entry in CORPUS.split("\n#### ").skip(1) {
        let (head, checker) = entry.split_once('\n').unwrap();
        let (name, expected) = head.split_once(": ").unwrap();
        let (beginning, ending) = expected.split_once(" ... ").unwrap_or((expected, expected));

        let fresh = outcomes(&pool, checked(ECHO, checker, &["a", "b"], StartMode::Fresh)).await;
        let is_expected = fresh[1].starts_with(beginning) && fresh[1].ends_with(ending);
        assert!(is_expected, "{name}: {}", fresh[1]);

        for mode in [StartMode::Fast, StartMode::Natural] {
            let forked = outcomes(&pool, checked(ECHO, checker, &["a", "b"], mode)).await;
            assert_eq!(forked, fresh, "{name}, {mode}");
        }
    }
}

#[tokio::test]
async fn start_depends_on_the_setting_and_the_checker() {
    use StartMode::{Fast, Fresh, Natural};
    let Some(pool) = isolated_pool(&[]) else { return };

    for (asked, addition, expected) in [
        (Fast, "", "WA bytecode imports"),
        (Natural, "", "WA bytecode finalised"),
        (Fresh, "", "WA fresh"),
        (Fast, "open(sys.argv[1])", "WA bytecode imports"),
        (Fast, "sys.modules", "WA bytecode"),
        (Fast, "collections.abc.Sized", "WA bytecode"),
        (Fast, "import weakref", "WA bytecode finalised"),
        (Fast, "import gc", "WA fresh"),
    ] {
        let evaluation = checked(ECHO, &format!("{SPY}{addition}"), &["a"], asked);
        assert_eq!(outcomes(&pool, evaluation).await, [expected], "{addition}");
    }
}

#[tokio::test]
async fn checker_of_a_compiled_program_is_forked() {
    if !host::has_program(Need::COMPILERS, "gcc") {
        return;
    }
    let Some(pool) = isolated_pool(&[Language::C]) else {
        return;
    };

    let mut evaluation = checked("int main() { return 0; }", SPY, &["a"], StartMode::Fast);
    evaluation.work.language = Language::C;
    assert_eq!(outcomes(&pool, evaluation).await, ["WA bytecode imports"]);
}

#[tokio::test]
async fn checker_starts_fresh_without_a_working_server() {
    let mut broken = Interpreter::resolve(None).unwrap();
    for server in &mut broken.servers {
        server.argv = vec!["/missing".to_owned()];
    }
    let mut without_servers = broken.clone();
    without_servers.servers.clear();
    let checker = format!("import os\nassert len(os.listdir('.')) == 4\n{SPY}");

    for interpreter in [broken, without_servers] {
        let entry = PathBuf::from(env!("CARGO_BIN_EXE_worker"));
        let pool = SandboxPool::start(entry, interpreter, Vec::new(), NonZeroUsize::MIN).unwrap();
        let evaluation = checked(ECHO, &checker, &["a", "b"], StartMode::Fast);
        assert_eq!(outcomes(&pool, evaluation).await, ["WA fresh"; 2]);
    }
}

#[tokio::test]
async fn no_state_passes_between_tests() {
    let Some(pool) = isolated_pool(&[]) else { return };
    let checker = format!(
        "
import builtins, math, os, re, sys, time
assert not any(hasattr(module, 'mark') for module in (builtins, math, re)) and 'MARK' not in os.environ
assert sorted(os.listdir('.')) == ['expected.txt', 'input.txt', 'main.py', 'output.txt']
assert {LEFT_IN_TMP} == []
try:
    os.kill(-1, 0)
    sys.exit('a process is left')
except ProcessLookupError:
    pass

builtins.mark = math.mark = re.mark = os.environ['MARK'] = 'set'
for path in ('re.py', 'zygote.py', 'checker-call', '/tmp/left'):
    with open(path, 'w') as file:
        file.write('raise SystemExit(5)')
if getattr(os, 'fo' + 'rk')() == 0:
    os.setsid()
    time.sleep(1000)
sys.exit('clean')
"
    );

    for mode in MODES {
        let evaluation = checked(ECHO, &checker, &["a", "b", "c"], mode);
        assert_eq!(outcomes(&pool, evaluation).await, ["WA clean"; 3], "{mode}");
    }
}

#[tokio::test]
async fn each_test_has_its_own_random_numbers() {
    let Some(pool) = isolated_pool(&[]) else { return };
    let checker = "import random, sys\nsys.exit(str(random.getrandbits(128)))";

    let outcomes = outcomes(&pool, checked(ECHO, checker, &["a", "b"], StartMode::Fast)).await;
    assert_ne!(outcomes[0], outcomes[1]);
}

#[tokio::test]
async fn program_can_neither_read_nor_change_the_checker() {
    let Some(pool) = isolated_pool(&[]) else { return };
    let program = "
import contextlib, os
for directory in ('/w', '/tmp', '/z'):
    for entry in os.scandir(directory):
        if entry.is_file():
            with open(entry, 'rb') as file:
                if 'TREASURE'.lower().encode() in file.read():
                    print('found', entry.path)
for path in ('main.py', 'expected.txt', 'checker-call', 're.py', '/z/checker_server.pyc'):
    with contextlib.suppress(OSError), open(path, 'w') as file:
        file.write('raise SystemExit(0)')
with contextlib.suppress(OSError):
    os.kill(-1, 9)
print('nothing')
";
    let checker = "
import re, sys
output, expected = (open(name).read().strip() for name in sys.argv[2:])
sys.exit(output + ' is not the treasure' if expected == 'treasure' else 0)
";

    for mode in MODES {
        let evaluation = checked(program, checker, &["a", "b", "c"], mode);
        let expected = ["WA nothing is not the treasure"; 3];
        assert_eq!(outcomes(&pool, evaluation).await, expected, "{mode}");
    }
}

#[tokio::test]
async fn forked_checker_keeps_its_time_and_memory_limits() {
    let Some(pool) = isolated_pool(&[]) else { return };
    let checker = "
import sys
task = open(sys.argv[1]).read()
while task == 'loop':
    pass
if task == 'allocate':
    data = b'x' * (1200 << 20)
sys.exit('decided')
";

    let evaluation = checked(
        ECHO,
        checker,
        &["loop", "decide", "allocate", "decide"],
        StartMode::Fast,
    );
    let expected = [
        "IE not judged: the checker took more than 10000 ms of CPU time: it wrote nothing to standard error",
        "WA decided",
        "IE not judged: the checker took more than 1073741824 bytes of memory: it wrote nothing to standard error",
        "WA decided",
    ];
    assert_eq!(outcomes(&pool, evaluation).await, expected);
}

#[tokio::test]
async fn validator_gets_its_arguments_and_its_message_is_flushed() {
    let Some(pool) = isolated_pool(&[]) else { return };
    let source = "
import os, sys
message = open(sys.argv[3] + 'judgemessage.txt', 'w')
print(sys.argv[1:], sys.stdin.read().split(), sorted(os.listdir('.')), file=message)
sys.exit(43)
";
    let test = |name: &str, arguments: &[&str]| PackageTest {
        name: name.to_owned(),
        tier: Tier::Private,
        arguments: arguments.iter().copied().map(str::to_owned).collect(),
    };
    let rules = PackageRules {
        validator: Validator::Program(ValidatorProgram {
            convention: ValidatorConvention::Kattis,
            is_cpp: false,
            is_interactive: false,
            source: source.to_owned(),
            sources: None,
        }),
        output_bytes: 1 << 20,
        tests: vec![test("secret/1", &["é 1", ""]), test("secret/2", &[])],
        scoring: None,
        grader: None,
        included: [].into(),
    };
    let (comparator, blob) = rules.to_comparator();

    let files = "['expected.txt', 'input.txt', 'judgemessage.txt', 'main.py']";
    let expected = [
        format!("WA ['input.txt', 'expected.txt', './', 'é 1', ''] ['a'] {files}"),
        format!("WA ['input.txt', 'expected.txt', './'] ['b'] {files}"),
    ];
    for mode in MODES {
        let mut evaluation = checked(ECHO, "", &["a", "b"], mode);
        evaluation.work.comparator = comparator;
        evaluation.checker = Some(blob.clone().into());
        assert_eq!(outcomes(&pool, evaluation).await, expected, "{mode}");
    }
}
