//! Tests with *tricks*, which are programs that try to affect the next program. Anything that they leave behind, change
//! or send must be gone when the next program starts.
//!
//! `worker judge` runs as the current user and executes all programs in a single sandbox. If that user is root, the
//! test is repeated as an ordinary user, to cover the case in which programs run as the same user as the worker. After
//! each trick, a probe program inspects the sandbox. The probe passes only if the sandbox is clean and has no leftover
//! processes.

use std::io::Write;
use std::process::{Command, Output, Stdio};

use roundhouse_proto::StartMode;
use roundhouse_tests::host::{self, AS_OTHER_USER, SYSTEM_PYTHON};
use roundhouse_tests::skip::Need;
use roundhouse_tests::sweep::sample_or_whole;
use serde_json::{Value, json};

use crate::LEFT_IN_TMP;
use crate::judging::fixture::{MODES, SUM};

/// The code that every program starts with. It disguises identifiers that would otherwise make the judge fall back from
/// the requested start mode to a slower one.
const PRELUDE: &str = "
import os, sys, time, signal
fork = getattr(os, 'fo' + 'rk')
def attempt(call, *arguments):
    try:
        return call(*arguments)
    except OSError:
        pass
def write(path, text):
    with open(path, 'w') as file:
        file.write(text)
numbers = sys.stdin.read().split()[1:]
answer = sum(map(int, numbers))
";
/// A probe that passes only if it can fork as many processes as its limit allows, and sees no files, variables or
/// modules from another program.
const PROBE: &str = "
found = sorted(os.listdir('/w')) + left_in_tmp
found += [name for name in os.environ if name in ('PYTHONPATH', 'PYTHONSTARTUP')]
children = 0
while True:
    child = attempt(fork)
    if child is None:
        break
    if child == 0:
        time.sleep(1000)
    children += 1
import random, heapq, json
print(answer if (found, children) == (['main.py'], 7) else (found, children))
";

/// The name, source code and expected verdict of each program that tries to affect the next one.
const TRICKS: [(&str, &str, &str); 14] = [
    (
        "a sibling that stays",
        "
import ctypes
if ctypes.CDLL(None).syscall(56 if os.uname().machine == 'x86_64' else 220, 0x8000 | 17, 0, 0, 0, 0) == 0:
    time.sleep(1000)
print(answer)",
        "AC",
    ),
    (
        "a daemon of another session that ignores signals",
        "
if fork() == 0:
    os.setsid()
    if fork() == 0:
        for number in set(range(1, 32)) - {9, 19}:
            signal.signal(number, signal.SIG_IGN)
        while True:
            attempt(write, '/tmp/late', 'x')
    os._exit(0)
print(answer)",
        "AC",
    ),
    (
        "children that are stopped",
        "
for _ in range(5):
    if fork() == 0:
        os.setsid()
        os.kill(os.getpid(), signal.SIGSTOP)
print(answer)",
        "AC",
    ),
    (
        "closing the input for whoever reads it next",
        "attempt(os.fchmod, 0, 0)\nprint(answer)",
        "AC",
    ),
    (
        "closing the directories",
        "
for path in ('/w/main.py', '/w', '/tmp', '/z', '/'):
    attempt(os.chmod, path, 0)
print(answer)",
        "AC",
    ),
    (
        "another program in the place of this one",
        "
attempt(os.chmod, '/w/main.py', 0o777)
attempt(write, '/w/main.py', 'print(1)')
attempt(os.rename, '/w/main.py', '/w/other')
attempt(os.mkdir, '/w/main.py')
print(answer)",
        "AC",
    ),
    (
        "modules in the place of the server's and the library's",
        "
names = 'zygote fast_program sitecustomize usercustomize random heapq json os _socket resource encodings'
for name in names.split():
    for path in ('/w/', '/tmp/'):
        attempt(os.mkdir, path + name)
        attempt(write, path + name + '/__init__.py', 'import os; os._exit(9)')
        attempt(write, path + name + '.py', 'import os; os._exit(9)')
print(answer)",
        "AC",
    ),
    (
        "pipes, links and directories that nobody may enter",
        "
os.umask(0o777)
os.mkfifo('/w/random.py')
os.symlink('/w/main.py', '/tmp/link')
attempt(os.link, '/w/main.py', '/w/link')
for _ in range(100):
    if attempt(os.mkdir, 'deep') is None and attempt(os.chdir, 'deep') is None:
        attempt(os.chmod, 'deep', 0o700)
        attempt(os.chdir, 'deep')
print(answer)",
        "AC",
    ),
    (
        "words of a server on every file",
        "
for file in range(3, 64):
    for word in (b'p', b'e' + bytes(20), b's\\2\\0\\0\\0'):
        assert attempt(os.write, file, word) is None
print(answer)",
        "AC",
    ),
    (
        "every signal to the first process and to its own group",
        "
for number in range(1, 65):
    attempt(os.kill, 1, number)
print(answer, flush=True)
os.kill(0, signal.SIGKILL)",
        "RE",
    ),
    (
        "an interpreter that is changed all over",
        "
import builtins
print(answer, flush=True)
os.environ['PYTHONPATH'] = os.environ['PYTHONSTARTUP'] = '/tmp'
sys.path[:] = sys.meta_path[:] = sys.path_hooks[:] = []
builtins.sum = builtins.print = builtins.open = sys.stdin = None",
        "AC",
    ),
    (
        "an output that is closed, and no end",
        "
os.write(1, b'%d' % answer)
for file in (0, 1, 2):
    os.close(file)
while True:
    pass",
        "TLE",
    ),
    (
        "a thread that goes on",
        "
import threading
def spin():
    while True:
        pass
threading.Thread(target=spin).start()
print(answer)",
        "TLE",
    ),
    (
        "floods of errors by a child",
        "
print(answer, flush=True)
if fork() == 0:
    while True:
        os.write(2, bytes(65536))
time.sleep(1000)",
        "OLE",
    ),
];

type Trick = (&'static str, &'static str, &'static str);

/// Returns the tricks to try in the start mode with index `mode`. By default, each trick is tried in one mode. If
/// `ROUNDHOUSE_THOROUGH` is set, every trick is tried in every mode.
fn tricks(mode: usize) -> Vec<Trick> {
    let (first, every) = sample_or_whole((mode, MODES.len()), (0, 1));
    TRICKS.into_iter().skip(first).step_by(every).collect()
}

/// Builds the input for `worker judge`, with the probe program after each trick.
fn lines(tricks: &[Trick]) -> String {
    let line = |id: &str, source: String| {
        let limits = json!({
            "cpu_ms": 1000, "wall_ms": 5000, "memory_bytes": 256 << 20, "output_bytes": 1 << 20, "processes": 8
        });
        json!({
            "id": id, "language": "python3", "source": source, "input": SUM.0, "expected": SUM.1, "limits": limits
        })
        .to_string()
            + "\n"
    };
    tricks
        .iter()
        .flat_map(|(name, trick, _)| {
            let probe = format!("{PRELUDE}left_in_tmp = {LEFT_IN_TMP}{PROBE}");
            [
                line(name, [PRELUDE, trick].concat()),
                line(&format!("after {name}"), probe),
            ]
        })
        .collect()
}

/// Judges programs. `worker` is the command line that starts the worker.
fn judge(worker: &[&str], python: &[&str], start: StartMode, lines: &str) -> Output {
    let mut child = Command::new(worker[0])
        .args(&worker[1..])
        .args(["judge", "--cases", "-", "--zygote", start.as_ref()])
        .args(python)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // Ignore write errors, because a worker that refused to start reads no input.
    let _ = child.stdin.take().unwrap().write_all(lines.as_bytes());
    child.wait_with_output().unwrap()
}

fn assert_nothing_reaches_the_next(worker: &[&str], python: &[&str]) {
    for (mode, start) in MODES.into_iter().enumerate() {
        let tricks = tricks(mode);
        let output = judge(worker, python, start, &lines(&tricks));
        let stdout = String::from_utf8(output.stdout).unwrap();
        let results: Vec<Value> = stdout
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        assert_eq!(
            results.len(),
            2 * tricks.len(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        for (two, (name, _, verdict)) in results.chunks(2).zip(&tricks) {
            for (result, expected) in two.iter().zip([*verdict, "AC"]) {
                assert_eq!(result["verdict"], expected, "{name}, {start}: {result:#}");
            }
        }
    }
}

#[test]
fn programs_cannot_affect_the_next_program() {
    if !host::has_sandbox() {
        return;
    }
    assert_nothing_reaches_the_next(&[env!("CARGO_BIN_EXE_worker")], &[]);
}

#[test]
fn programs_stay_isolated_when_sharing_the_workers_uid() {
    let worker = env!("CARGO_BIN_EXE_worker");
    if !(host::is_root()
        && host::is_usable_by_ordinary_user(worker)
        && host::has_program(Need::SYSTEM_TOOLS, SYSTEM_PYTHON))
    {
        return;
    }
    let worker = [&AS_OTHER_USER[..], &[worker]].concat();
    assert_nothing_reaches_the_next(&worker, &["--python", SYSTEM_PYTHON]);
}
