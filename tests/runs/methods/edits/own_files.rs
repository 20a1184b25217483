//! Tests of the files that a method both reads and writes.

use std::fs;

use serde_json::{Value, json};

use super::Project;

/// Each line uses one file in a way that could keep replies.
const MEMORIES: &str = "import sqlite3\n\
    if os.path.exists('whole.json'): os.utime('whole.json'); open('whole.json').read()\n\
    open('next', 'w').write('{}'); os.replace('next', 'whole.json')\n\
    open('lines.jsonl', 'a').write('{}'); open('lines.jsonl').read()\n\
    db = sqlite3.connect('rows.db')\n\
    db.executescript('pragma journal_mode=wal; create table if not exists t (a); insert into t values (1)')\n\
    print(ask('my plan'))";

#[test]
fn run_with_unknown_files_is_named() {
    let project = Project::new(MEMORIES);
    project.write("baseline_outputs/damaged/.state/method-path", "mine.py");
    project.repeat("--dry-run").says("cannot be read: `damaged`");
}

#[test]
fn appended_file_counts_if_the_method_seeks() {
    let project = Project::new(
        "file = open('kept', 'a+'); file.seek(0); file.write(file.read() + ask('my plan'))\nfile.close()",
    );
    project.repeat("--limit 2").says("may not be independent: `kept`");
}

#[test]
fn logs_scratch_files_and_downloads_never_count() {
    let project = Project::new("");
    project.write(
        "extra/tiktoken/load.py",
        "import os\nopen('words').read() if os.path.exists('words') else open('words', 'w').write('a')",
    );
    project.write(
        "mine.py",
        "import os, sqlite3, tempfile, tiktoken.load, wording\n\
         def solve(problem):\n \
         open('log.txt', 'a').write('line'); open('other.log', 'a+').write('line')\n \
         open('lock', 'a+').close()\n \
         sqlite3.connect(':memory:').execute('create table t (a)')\n \
         for folder in ['.', problem.directory, tempfile.mkdtemp(dir='.')]:\n  \
         open(f'{folder}/program.py', 'w').write('pass'); open(f'{folder}/program.py').read()\n \
         return problem.ask('my plan')",
    );

    for flags in ["", "--new"] {
        let output = project
            .repeat(&format!("--method mine.py:solve --limit 2 {flags}"))
            .output;
        assert!(!output.contains("both read and wrote"), "{output}");
    }
    for run in 0..2 {
        assert_eq!(project.summary(run)["method_faults"], Value::Null);
    }
}

mod sweeps {
    use super::*;

    #[test]
    fn shared_and_earlier_files_are_named() {
        let project = Project::new(MEMORIES);
        let names = json!(["lines.jsonl", "rows.db", "whole.json"]);
        let list = "`lines.jsonl`, `rows.db`, `whole.json`";

        project
            .repeat("--limit 2")
            .says(&format!("may not be independent: {list}"));
        let faults = &project.summary(0)["method_faults"];
        assert_eq!(
            [&faults["shared_files"], &faults["earlier_files"]],
            [&names, &Value::Null]
        );

        project
            .repeat("--name other --dry-run")
            .says(&format!("both read and wrote {list}"));
        project
            .repeat("--name other")
            .says(&format!("are not counted: {list}"));

        project
            .repeat("--limit 2")
            .pays(&[])
            .says("nothing to do")
            .says(&format!("also reads {list}"));
    }

    #[test]
    fn reused_sample_does_not_make_a_file_new() {
        let project = Project::new(MEMORIES);
        project.repeat("");
        project
            .repeat("--limit 2")
            .says("reuses 1 of 2")
            .says("are not counted: `lines.jsonl`");
    }

    #[test]
    fn file_that_a_later_run_writes_makes_no_version() {
        let project = Project::new(
            "if 'second' in problem['statement']: open('kept.txt', 'a').write(' more')\n\
             print(ask(open('kept.txt').read()))",
        );
        project.write("kept.txt", "my plan");
        project.repeat("");
        project.repeat("--name other --limit 2");

        // An older release did not write these.
        for run in fs::read_dir(project.place.path().join("baseline_outputs/other")).unwrap() {
            fs::remove_file(run.unwrap().path().join(".state/method-files.json")).unwrap();
        }
        project.repeat("").pays(&[]).says("also reads `kept.txt`");
    }
}
