//! Tests of `# preload:`, with which the samples of a function are forked from one process.

use std::collections::BTreeSet;
use std::process::Stdio;

use roundhouse_tests::processes::kill_9;
use roundhouse_tests::skip::Need;
use roundhouse_tests::{assert_has, host};

use super::*;

/// The beginning of every preloaded module here. Its log is opened as loggers open theirs.
const COUNTING: &str = "\
import json, os
with open('loads', 'a') as loads:
    print(os.getpid(), file=loads)

def observe(value):
    with open('observed.jsonl', 'a') as file:
        file.write(json.dumps(value) + '\\n')
";
const ASKING: &str = "def solve(problem):\n    return problem.ask(problem.statement)";

/// Creates a project whose method preloads `heavy.py`.
fn project(problem_count: u32, module: &str, method: &str) -> TestDir {
    let place = place_with_function(
        problem_count,
        &format!("# preload: heavy\nimport heavy\n{method}"),
    );
    fs::write(place.path().join("heavy.py"), format!("{COUNTING}{module}")).unwrap();
    place
}

/// Returns the ids of the processes that have imported `heavy.py`.
fn loaders(place: &TestDir) -> Vec<u32> {
    let text = fs::read_to_string(place.path().join("loads")).unwrap();
    text.lines().map(|line| line.parse().unwrap()).collect()
}

fn distinct_count(observed: &[Value], key: &str) -> usize {
    let values: BTreeSet<String> = observed.iter().map(|sample| sample[key].to_string()).collect();
    values.len()
}

/// Returns the first line for a method that needs the test packages, or `None` if Python lacks them.
fn python_with_packages() -> Option<String> {
    let python = std::env::var("ROUNDHOUSE_TEST_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let has_packages = host::succeeds([&python, "-c", "import numpy, openai"]);
    Need::PYTHON_PACKAGES
        .check(has_packages, "Python lacks `numpy` or `openai`")
        .then(|| format!("#!/usr/bin/env {python}\n"))
}

fn prepend(place: &TestDir, text: &str) {
    let path = place.path().join("mine.py");
    fs::write(&path, format!("{text}{}", fs::read_to_string(&path).unwrap())).unwrap();
}

#[test]
fn samples_share_one_import_and_no_state() {
    let module = "\
import multiprocessing, random, tempfile
LOCK = multiprocessing.get_context('forkserver').Lock()
SEEN, OWN, SEEDED = [], random.Random(), random.Random(7)
INDEX = open('index.txt', 'rb', buffering=0)
INDEX.read(1)
os.environ['SET_BY_MODULE'] = 'kept'
tempfile.gettempdir()
";
    let method = "\
import multiprocessing, os, random, tempfile

def child(problem):
    return problem.ask('from a child')

def solve(problem):
    heavy.SEEN.append(problem.statement)
    heavy.observe({
        'same': [len(heavy.SEEN), heavy.INDEX.read(2).decode(), os.environ['SET_BY_MODULE'], heavy.SEEDED.random()],
        'has_lock': heavy.LOCK.acquire(block=False),
        'is_own_directory': tempfile.gettempdir() == str(problem.directory),
        'directory': str(problem.directory), 'token': os.environ['OPENAI_API_KEY'],
        'random': random.random(), 'own_random': heavy.OWN.random(),
    })
    print('the log of', problem.statement)
    if problem.statement != '1':
        return problem.ask(problem.statement)
    with multiprocessing.get_context('spawn').Pool(1) as pool:
        return pool.apply(child, [problem])
";
    let place = project(6, module, method);
    fs::write(place.path().join("index.txt"), "abcdefghijklmnop").unwrap();

    let ran = run_function(&place, &answering(RIGHT), "--workers 3 --fail-under 100", 0);

    assert!(!ran.stderr.contains("preload"), "{}", ran.stderr);
    // A child that multiprocessing starts is a new interpreter.
    let loaders = loaders(&place);
    assert_eq!(loaders.len(), 2);
    wait_until("the parent has ended", || !is_alive(loaders[0]));

    let observed = observed(&place);
    for sample in &observed {
        assert_eq!(sample["same"], json!([1, "bc", "kept", 0.323_832_764_833_162_37]));
        assert_eq!([&sample["is_own_directory"], &sample["has_lock"]], [true, true]);
    }
    for key in ["directory", "token", "random", "own_random"] {
        assert_eq!(distinct_count(&observed, key), 6, "{key}");
    }

    let log = fs::read_to_string(place.run_dir().join("problem_002/round_0/report_iteration.txt")).unwrap();
    assert_eq!(log.matches("the log of").count(), 1, "{log}");
    let files = &summary(&place)["summary"]["provenance"]["method_files"];
    assert_eq!(
        Vec::from_iter(files.as_object().unwrap().keys()),
        ["heavy.py", "index.txt"]
    );
}

#[test]
fn use_of_the_parents_client_or_directory_is_never_scored() {
    let Some(first_line) = python_with_packages() else {
        return;
    };
    let module = "import openai, tempfile\nCLIENT, WORK = openai.OpenAI(), tempfile.mkdtemp()\n\
                  NEAR = tempfile.mkdtemp(dir='.')";
    let method = "\
import multiprocessing, openai, os

def solve(problem):
    try:
        if problem.statement == '3':
            open(heavy.WORK + '/solution.py', 'w')
        client = heavy.CLIENT if problem.statement == '2' else openai.OpenAI()
        reply = client.chat.completions.create(model='m', messages=[{'role': 'user', 'content': 'Go.'}])
        if problem.statement == '4':
            child = multiprocessing.get_context('fork').Process(target=os.symlink, args=['.', heavy.NEAR + '/link'])
            child.start()
            child.join()
        return reply.choices[0].message.content
    except BaseException:
        return None
";
    let place = project(4, module, method);
    prepend(&place, &first_line);
    let ran = run_function(&place, &answering(RIGHT), "", 3);

    let summary = &summary(&place)["summary"];
    assert_eq!([&summary["passed"], &summary["errors"]], [1, 3]);
    assert_has(
        &ran.stdout,
        "at mine.py:11: PreloadError: a preloaded module has no",
    );
    assert_has(&ran.stdout, "at mine.py:9: PreloadError: all samples would share");
}

#[test]
fn samples_can_use_openmp_after_their_parent() {
    let module = "\
import ctypes
OPENMP, BODY = ctypes.CDLL('libgomp.so.1'), ctypes.CFUNCTYPE(None, ctypes.c_void_p)(lambda _: None)

def compute():
    OPENMP.GOMP_parallel(BODY, None, 2, 0)

compute()
";
    let has_openmp = host::succeeds(["python3", "-c", "import ctypes; ctypes.CDLL('libgomp.so.1')"]);
    if !Need::COMPILERS.check(has_openmp, "GCC's OpenMP library is missing") {
        return;
    }

    let method = "def solve(problem):\n    heavy.compute()\n    return problem.ask(problem.statement)";
    let place = project(2, module, method);
    run_function(
        &place,
        &answering(RIGHT),
        "--method-timeout 30s --fail-under 100",
        0,
    );

    assert_eq!(loaders(&place).len(), 1);
}

#[test]
fn forked_sample_fails_like_any_other() {
    let method = "\
import os, subprocess, time

def solve(problem):
    heavy.observe(subprocess.Popen(['sleep', '600']).pid)
    if problem.statement == '1' and not os.path.exists('killed'):
        open('killed', 'w').close()
        os.kill(os.getpid(), 9)
    if problem.statement == '2':
        raise KeyError('plan')
    if problem.statement == '3':
        time.sleep(600)
    return problem.ask(problem.statement)
";
    let place = project(3, "", method);
    let ran = run_function(&place, &answering(RIGHT), "--method-timeout 5s", 3);

    assert_eq!(summary(&place)["summary"]["passed"], 1);
    assert_has(&ran.stdout, "an exception at mine.py:11: KeyError: 'plan'");
    assert_has(&ran.stdout, "it was at mine.py:13");
    assert_eq!(loaders(&place).len(), 1);

    for child in observed(&place) {
        let pid = u32::try_from(child.as_u64().unwrap()).unwrap();
        wait_until("the method's child has ended", || !is_alive(pid));
    }
}

#[test]
fn modules_are_imported_again_if_their_process_or_their_input_is_gone() {
    let method = "\
import os

def solve(problem):
    heavy.observe(heavy.NOTES)
    if problem.statement == '1':
        # The file keeps its size and its time.
        times = os.stat('notes.dat')
        open('notes.dat', 'w').write('new')
        os.utime('notes.dat', ns=(times.st_atime_ns, times.st_mtime_ns))
    if problem.statement == '2':
        os.kill(heavy.LOADER, 9)
    return problem.ask(problem.statement)
";
    let place = project(4, "NOTES, LOADER = open('notes.dat').read(), os.getpid()", method);
    fs::write(place.path().join("notes.dat"), "old").unwrap();

    run_function(&place, &answering(RIGHT), "--workers 1 --fail-under 100", 0);

    assert_eq!(observed(&place), ["old", "new", "new", "new"]);
    assert_eq!(loaders(&place).len(), 3);
}

#[test]
fn killed_worker_leaves_no_process_behind() {
    let method = "import os, time\ndef solve(problem):\n    heavy.observe(os.getpid())\n    time.sleep(600)";
    let place = project(1, "", method);
    let mut command = place.command(&coordinator());
    command.args("run --problems problems.jsonl --model reference --method mine.py:solve".split(' '));
    let mut child = command
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();

    let log = place.path().join("observed.jsonl");
    wait_until("the sample runs", || {
        fs::read_to_string(&log).is_ok_and(|text| text.ends_with('\n'))
    });
    let parent = loaders(&place)[0];
    let sample = u32::try_from(observed(&place)[0].as_u64().unwrap()).unwrap();

    let status = fs::read_to_string(format!("/proc/{parent}/status")).unwrap();
    let worker = status
        .lines()
        .find_map(|line| line.strip_prefix("PPid:"))
        .unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    kill_9(worker.trim().parse().unwrap());

    wait_until("both processes have ended", || {
        !is_alive(parent) && !is_alive(sample)
    });
}

mod sweeps {
    use super::*;

    #[test]
    fn only_a_chosen_seed_gives_all_samples_the_same_numbers() {
        let Some(first_line) = python_with_packages() else {
            return;
        };
        let method = "\
    import numpy, random

def solve(problem):
    heavy.observe({'python': random.random(), 'numpy': numpy.random.rand(), 'generator': heavy.draw()})
";
        let unseeded =
            "GENERATOR = numpy.random.default_rng(); draw = lambda: GENERATOR.spawn(1)[0].random()";
        let seeded_by_system = "random.seed(); numpy.random.seed(); draw = numpy.random.RandomState().rand";
        let restored = "\
    states = random.getstate(), numpy.random.get_state()
random.seed(0); numpy.random.seed(0); random.random(); numpy.random.rand()
random.setstate(states[0]); numpy.random.set_state(states[1])
draw = numpy.random.default_rng().random";
        let seeded = "random.seed(1); numpy.random.seed(1); draw = numpy.random.default_rng(2**127 + 1).random; draw()";

        for (module, expected) in [(unseeded, 3), (seeded_by_system, 3), (restored, 3), (seeded, 1)] {
            let place = project(3, &format!("import numpy, random\n{module}"), method);
            prepend(&place, &first_line);
            run_function(&place, &answering(RIGHT), "--generate-only", 0);

            assert_eq!(loaders(&place).len(), 1, "{module}");
            for key in ["python", "numpy", "generator"] {
                assert_eq!(
                    distinct_count(&observed(&place), key),
                    expected,
                    "{key}: {module}"
                );
            }
        }
    }

    #[test]
    fn modules_that_cannot_be_shared_are_imported_by_each_sample() {
        let thread = "import threading, time\nthreading.Thread(target=time.sleep, args=[99], name='batcher', daemon=True).start()";
        let call = "import urllib.request\nurl = os.environ['OPENAI_BASE_URL'] + '/models'\n\
                    try: urllib.request.urlopen(url)\nexcept OSError: pass";

        for (module, header, reason) in [
            (thread, "", "starts the thread `batcher`"),
            (
                "import sqlite3\nDB = sqlite3.connect('notes.db')",
                "",
                "notes.db` open",
            ),
            (
                "import random\nSHOT = random.random()",
                "",
                "draws random numbers without a seed",
            ),
            ("import mmap\nCOUNTS = mmap.mmap(-1, 8)", "", "has shared memory"),
            (call, "", "has no endpoint while it is imported"),
            ("", "#preload: json,typo # slow\r\n", "No module named 'typo'"),
        ] {
            let place = project(2, module, ASKING);
            prepend(&place, header);
            let ran = run_function(&place, &answering(RIGHT), "--fail-under 100", 0);

            assert_eq!(
                ran.stderr.matches("`# preload:` has no effect").count(),
                1,
                "{}",
                ran.stderr
            );
            assert_has(&ran.stderr, reason);
            assert!(loaders(&place).len() >= 2);
        }
    }

    #[test]
    fn only_an_installed_dependency_may_draw_at_import() {
        for (module, named, is_shared) in [
            ("import ids", "heavy", true),
            ("import ids", "heavy, ids", false),
            ("import ids\nSHOT = ids.draw()", "heavy", false),
            (
                "import random\nSHOT = random.random()\nimport ids",
                "heavy",
                false,
            ),
        ] {
            let module = format!("import sys\nsys.path.append(os.path.abspath('site-packages'))\n{module}");
            let place = project(2, &module, ASKING);
            prepend(&place, &format!("# preload: {named}\n"));
            let packages = place.path().join("site-packages");
            fs::create_dir(&packages).unwrap();
            fs::write(
                packages.join("ids.py"),
                "from random import random as draw\nFIRST = draw()\n",
            )
            .unwrap();

            let ran = run_function(&place, &answering(RIGHT), "--fail-under 100", 0);

            assert_eq!(
                ran.stderr.contains("draws random numbers"),
                !is_shared,
                "{module}\n{}",
                ran.stderr
            );
            assert_eq!(loaders(&place).len() == 1, is_shared, "{module}");
        }
    }
}
