//! Checks that a sandbox takes nothing from the programs of the newest CPython, which `ROUNDHOUSE_NEWEST_PYTHON` names.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use roundhouse_tests::host;
use roundhouse_tests::skip::Need;
use serde_json::{Value, json};

use crate::poorer_host::on_poorer_host;

const WORKER: &str = env!("CARGO_BIN_EXE_worker");

/// Defines a function whose recursion passes through C. `depth(20000)` needs about 20 MB of stack.
const MEMOISED: &str = "
import functools, sys
sys.setrecursionlimit(10**6)
@functools.cache
def depth(n):
    return n and depth(n - 1) + 1
";
/// Prints the extension modules of the standard library that cannot be imported.
const UNLOADABLE: &str = "
import os, sys
directory, = [path for path in sys.path if path.endswith('lib-dynload')]
for file in sorted(os.listdir(directory)):
    try:
        exec('import ' + file.split('.')[0])
    except ImportError:
        print(file)
print('end')
";

/// Returns the newest CPython, or skips the test.
pub(super) fn python() -> Option<PathBuf> {
    let python = Need::NEWEST_PYTHON.variable("ROUNDHOUSE_NEWEST_PYTHON", "CPython 3.14 or later");
    python.map(PathBuf::from)
}

/// Returns a line for `worker judge` with a program that must print `expected`.
fn script(id: &str, source: &str, expected: &str) -> Value {
    json!({"id": id, "language": "python3", "source": source, "input": "", "expected": expected})
}

/// Returns right programs of every kind that starts in a way of its own.
fn programs(python: &Path, checker: &Path) -> Vec<Value> {
    let deep = |id, code: &str| script(id, &format!("{MEMOISED}{code}"), "20000");
    let function = |id, is_separate: bool| {
        json!({
            "id": id, "language": "python3", "source": MEMOISED, "entry_point": "depth", "separate": is_separate,
            "input": "assert candidate(20000) == 20000", "expected": "",
        })
    };

    std::fs::write(checker, format!("{MEMOISED}sys.exit(depth(20000) != 20000)")).unwrap();
    let mut checked = script("checker", "print(1)", "2");
    checked["comparator"] = json!(format!("checker:{}", checker.display()));

    let outside = Command::new(python)
        .args(["-I", "-c", UNLOADABLE])
        .output()
        .unwrap();
    assert!(outside.status.success(), "{outside:?}");

    let in_thread = "import threading\nthreading.Thread(target=lambda: print(depth(20000))).start()";
    let in_child = format!(
        "import subprocess, sys\nsubprocess.run([sys.executable, '-c', '''{MEMOISED}print(depth(20000))'''])"
    );
    let in_pool = "import multiprocessing\nif __name__ == '__main__':\n    print(multiprocessing.Pool(1).apply(depth, [20000]))";
    let zone = "import zoneinfo\nprint(zoneinfo.ZoneInfo('Asia/Tokyo'))";
    let traces = "import os, sys\n\
                  paths = sys.path + os.getenv('PYTHONPATH', '').split(':')\n\
                  print([path for path in paths if path.endswith('/z')], {'_ctypes', 'startup'} & set(sys.modules))";
    // conda-forge installs `pip` beside the standard library.
    let hidden = "try:\n    import pip\nexcept ModuleNotFoundError:\n    print('hidden')";

    vec![
        deep("script", "print(depth(20000))"),
        deep("thread", in_thread),
        deep("pool", in_pool),
        script("child", &in_child, "20000"),
        function("joined", false),
        function("separate", true),
        checked,
        script(
            "extensions",
            UNLOADABLE,
            &String::from_utf8_lossy(&outside.stdout),
        ),
        script("time zone", zone, "Asia/Tokyo"),
        script("no traces", traces, "[] set()"),
        script("hidden package", hidden, "hidden"),
    ]
}

/// Asserts that all programs are accepted. `run` gets the worker's command line and its input.
fn assert_all_accepted(python: &Path, flags: &[&str], run: impl Fn(&[&str], &str) -> Output) {
    // An ordinary user must be able to read the checker.
    let checker = tempfile::Builder::new()
        .suffix(".py")
        .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o644))
        .tempfile_in("/tmp")
        .unwrap();
    let programs = programs(python, checker.path());
    let input: String = programs.iter().map(|program| format!("{program}\n")).collect();

    let command = [
        WORKER,
        "judge",
        "--cases",
        "-",
        "--python",
        python.to_str().unwrap(),
    ];
    let output = run(&[&command, flags].concat(), &input);

    let results = String::from_utf8_lossy(&output.stdout);
    let (accepted, failed): (Vec<_>, Vec<_>) = results
        .lines()
        .partition(|line| line.contains(r#""verdict":"AC""#));
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(accepted.len(), programs.len(), "{flags:?}: {failed:#?}\n{stderr}");
}

fn on_this_host(command: &[&str], input: &str) -> Output {
    let mut child = Command::new(command[0])
        .args(&command[1..])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    child.wait_with_output().unwrap()
}

#[test]
fn right_programs_pass_in_every_start_mode() {
    let Some(python) = python().filter(|_| host::has_sandbox()) else {
        return;
    };
    for mode in ["fast", "natural", "fresh"] {
        assert_all_accepted(&python, &["--zygote", mode], on_this_host);
    }
}

#[test]
fn right_programs_pass_without_namespaces() {
    let Some(python) = python() else { return };
    if !(host::is_usable_by_ordinary_user(WORKER)
        && host::is_usable_by_ordinary_user(python.to_str().unwrap()))
    {
        return;
    }
    assert_all_accepted(&python, &["--allow-weak-isolation"], |command, input| {
        on_poorer_host("exec \"$0\" \"$@\"", input, command)
    });
}
