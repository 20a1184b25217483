//! Tests of repeating an experiment after an edit to its external method.

mod own_files;
mod source;

use std::fs;
use std::path::PathBuf;

use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, host, json};
use serde_json::{Value, json};

use super::{RIGHT, WRONG, lines, observed, resume, run, write_executable, write_method, write_rows};

/// A directory with two problems, and a server that numbers its replies. Only a careful prompt gets a right one.
struct Project {
    place: TestDir,
    server: ModelServer,
    variables: Vec<(&'static str, PathBuf)>,
}

/// What one command has printed, and the prompts of the method for which it has paid.
struct Repeat {
    output: String,
    paid: Vec<String>,
}

impl Project {
    fn new(method: &str) -> Self {
        let place = TestDir::new();
        let row = |name: &str| {
            json!({
                "name": name,
                "description": format!("Double the {name} number."),
                "public_tests": {"input": ["2\n"], "output": ["4\n"]},
                "private_tests": {"input": ["7\n"], "output": ["14\n"]},
                "generated_tests": {"input": [], "output": []},
            })
        };
        write_rows(&place, "problems.jsonl", &[row("first"), row("second")]);
        write_method(&place, method);

        let server = ModelServer::start(|request| {
            let program = if request.prompt().contains("careful") {
                RIGHT
            } else {
                WRONG
            };
            ScriptedResponse::text(format!("Reply {}.\n{program}", request.number))
        });
        let project = Self {
            place,
            server,
            variables: Vec::new(),
        };
        project.serve("step-1");
        project.write("trial.toml", "model = \"m\"\n");
        project.write("wording.py", "HINT = 'my hurried'");
        project
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.place.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn serve(&self, weights: &str) {
        self.server
            .set_model_entries(&[json!({"id": "m", "owned_by": "vllm", "root": weights})]);
    }

    fn repeat(&self, flags: &str) -> Repeat {
        self.repeat_with_code(flags, 0)
    }

    fn repeat_with_code(&self, flags: &str, code: i32) -> Repeat {
        let mut command = self.place.command(&coordinator());
        command.args("run --config trial.toml --problems problems.jsonl --lang en --sequential".split(' '));
        command
            .args(["--base-url", &self.server.url()])
            .args(flags.split_whitespace());
        for (flag, default) in [("--method", "./mine.py"), ("--limit", "1")] {
            if !flags.split(' ').any(|given| given == flag) {
                command.args([flag, default]);
            }
        }
        command
            .env("PYTHONPATH", self.place.path().join("extra"))
            .envs(self.variables.clone())
            .env_remove("PYTHONDONTWRITEBYTECODE");

        let before = self.server.requests().len();
        let ran = ProcessOutput::of(command.output().unwrap());
        assert_eq!(ran.code, Some(code), "{}", ran.stderr);

        let requests = self.server.requests();
        let prompts = requests[before..]
            .iter()
            .map(|request| request.prompt().to_owned());
        Repeat {
            output: ran.stdout + &ran.stderr,
            paid: prompts.filter(|prompt| prompt.starts_with("my ")).collect(),
        }
    }

    /// Returns the directories of the runs of a method, sorted by name.
    fn runs_of(&self, method: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.place.path().join("baseline_outputs/trial")).unwrap();
        let mut dirs: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
        dirs.retain(|dir| dir.is_dir() && dir.file_name().unwrap().to_string_lossy().contains(method));
        dirs.sort();
        dirs
    }

    fn summary(&self, index: usize) -> Value {
        json(&self.runs_of("mine")[index].join("summary.json"))["summary"].take()
    }
}

impl Repeat {
    #[track_caller]
    fn pays(&self, prompts: &[&str]) -> &Self {
        assert_eq!(self.paid, prompts, "{}", self.output);
        self
    }

    #[track_caller]
    fn says(&self, text: &str) -> &Self {
        assert!(self.output.contains(text), "no `{text}` in:\n{}", self.output);
        self
    }
}

const TWO_STEPS: &str = "from wording import HINT\nask('my plan')\nprint(ask(HINT))";

#[test]
fn edited_prompt_is_measured() {
    let project = Project::new("");
    let source = format!("{}\n{TWO_STEPS}", include_str!("prelude.py"));
    write_executable(&project.place, "/usr/bin/env -S python3 -S", &source);
    let flags = "--against-sampling --baseline-samples 2 --price 1,1,1";
    project.repeat(flags).pays(&["my plan", "my hurried"]);

    project.write("wording.py", "HINT = 'my careful'");
    let edited = project.repeat(flags);
    edited
        .pays(&["my careful"])
        .says("`wording.py` changed")
        .says("mine.py (2)");

    let (first, second) = (project.summary(0), project.summary(1));
    assert_eq!((&first["passed"], &second["passed"]), (&json!(0), &json!(1)));
    assert_eq!(first["token_usage"]["total"], second["token_usage"]["total"]);
    let ledger = lines(&project.runs_of("mine")[1].join("ledger.jsonl"));
    assert_eq!(
        (&ledger[0]["paid_by"], &ledger[1]["paid_by"]),
        (&first["run_id"], &Value::Null)
    );

    project.write("wording.py", "HINT = 'my hurried'");
    project
        .repeat(flags)
        .pays(&[])
        .says("its main file and 1 file that it read")
        .says("`--new`");
    assert_eq!(project.runs_of("mine").len(), 2);
}

#[test]
fn only_inputs_are_recorded() {
    let project = Project::new(
        "import builtins, glob, sqlite3, subprocess, tempfile\n\
         assert builtins.IS_CUSTOMIZED\n\
         sys.path.append('env/site-packages')\n\
         import installed, editable\n\
         for name in glob.glob('shots/*.txt'): open(name).read()\n\
         open('log.txt').read(); open('log.txt', 'a').write('more')\n\
         sqlite3.connect('cache.db').execute('create table if not exists t (a)')\n\
         tempfile.TemporaryFile(dir='.').close()\n\
         os.system('date > by-shell.txt'); open('by-shell.txt').read()\n\
         subprocess.run([sys.executable, 'child.py'])\n\
         print(ask('my ' + os.urandom(8).hex()))",
    );
    project.write(
        "extra/sitecustomize.py",
        "import builtins\nbuiltins.IS_CUSTOMIZED = True",
    );
    project.write("child.py", "import wording");
    for name in [
        "env/site-packages/installed.py",
        "extra/editable.py",
        "shots/a.txt",
        "log.txt",
    ] {
        project.write(name, "");
    }
    project.repeat("");

    for name in [
        "env/site-packages/installed.py",
        "shots/notes.md",
        "notes.txt",
        "log.txt",
    ] {
        project.write(name, "# changed");
    }
    project.repeat("").pays(&[]).says("nothing to do");

    // This version loads its modules from their bytecode.
    project.write("shots/b.txt", "");
    project.repeat("").says("`shots/*.txt` changed");
    let summary = project.summary(1);
    let files = summary["provenance"]["method_files"].as_object().unwrap();
    let names: Vec<&str> = files.keys().map(String::as_str).collect();
    assert_eq!(
        names.join(" "),
        "child.py extra/editable.py extra/sitecustomize.py shots/*.txt shots/a.txt shots/b.txt wording.py"
    );
}

#[test]
fn identical_requests_keep_their_order_through_crashes() {
    let project = Project::new(
        "from wording import HINT\n\
         replies = [ask('my idea')]\n\
         if 'careful' in HINT and is_first_time('kill'): os.kill(os.getpid(), 9)\n\
         replies.append(ask('my idea', role=HINT[3:]))\n\
         observe(replies)\n\
         if 'hurried' in HINT: os._exit(1)\n\
         print(ask('my idea'))",
    );
    project.repeat_with_code("", 3).pays(&["my idea", "my idea"]);

    project.write("wording.py", "HINT = (");
    project.repeat_with_code("", 3).pays(&[]);

    project.write("wording.py", "HINT = 'my careful'");
    project.repeat("").pays(&["my idea"]).says("mine.py (3)");
    let replies = observed(&project.place);
    assert_eq!(replies[0], replies[1]);
    assert_ne!(replies[0][0], replies[0][1]);
}

#[test]
fn other_requests_and_models_get_no_reply() {
    let project = Project::new("from wording import HINT\nask('my plan', temperature=1)\nprint(ask(HINT))");
    project.repeat("");
    project.repeat("--temperature 0.5").pays(&["my hurried"]);

    project.serve("step-2");
    project.write("wording.py", "HINT = 'my careful'");
    project
        .repeat("")
        .pays(&["my plan", "my careful"])
        .says("the answering model changed");
}

#[test]
fn edit_during_a_run_stops_it() {
    // The shell stands for the user's editor.
    let project = Project::new(&format!("{TWO_STEPS}\nos.system('cp next.py wording.py')"));
    project.write("next.py", "HINT = 'my careful'");

    project
        .repeat_with_code("--limit 2", 3)
        .says("`wording.py` has changed");

    project.repeat("--limit 2").says("Pass@1: 100.00% (2/2)");
}

#[test]
fn resume_refuses_to_mix_versions() {
    let crash = "assert 'first' in problem['statement'] or not is_first_time('crash')";
    let project = Project::new(&format!("{TWO_STEPS}\n{crash}"));
    run(&project.place, &project.server, &[], 3);

    project.write("wording.py", "HINT = 'my careful'");
    let refused = resume(&project.place, &[], 2);
    assert!(
        refused.stderr.contains("`wording.py` changed"),
        "{}",
        refused.stderr
    );

    project.write("wording.py", "HINT = 'my hurried'");
    resume(&project.place, &[], 0);
}

#[test]
fn other_language_says_what_was_compared() {
    let project = Project::new("");
    write_executable(&project.place, "/bin/sh", "cat answer.txt");
    project.write("answer.txt", WRONG);
    project.repeat("");

    project.write("answer.txt", RIGHT);
    project
        .repeat("")
        .says("its main file, but not other files")
        .says("`--new`");
    project.repeat("--limit 2").says("(2/2)");
}

/// Edits `prompts/hint.txt`, which the method reads after it has run `preparation`.
fn assert_edit_is_measured(preparation: &str) {
    let last_step = "print(ask(open('prompts/hint.txt').read()))";
    let project = Project::new(&format!("{preparation}\n{last_step}"));
    project.write("prompts/hint.txt", "my hurried");
    project.repeat("").pays(&["my hurried"]);

    project.write("prompts/hint.txt", "my careful");
    project.repeat("").pays(&["my careful"]);
}

#[test]
fn edited_default_is_measured() {
    assert_edit_is_measured(
        "try: open('prompts/hint.txt', 'x').write('my default')\n\
         except FileExistsError: pass",
    );
}

#[test]
fn reproduce_names_an_edited_file() {
    let project = Project::new(TWO_STEPS);
    project.repeat("");
    let dir = project.runs_of("mine")[0].display().to_string();
    let command = ["reproduce", dir.as_str(), "--method", "mine.py"];

    let before = project.place.coordinator(&command).stderr;
    assert!(before.contains("recorded files are unchanged"), "{before}");

    project.write("wording.py", "HINT = 'my careful'");
    let after = project.place.coordinator(&command).stderr;
    assert!(after.contains("`wording.py` changed"), "{after}");
}

mod sweeps {
    use super::*;

    #[test]
    fn versions_say_that_they_share_replies() {
        let project = Project::new(TWO_STEPS);
        project.repeat("");
        project.write("wording.py", "HINT = 'my hurried' # The same.");
        project.repeat("").pays(&[]);

        let runs = project.runs_of("mine");
        let report = fs::read_to_string(runs[1].join("REPORT.txt")).unwrap();
        assert!(
            report.contains("come from earlier runs of the method"),
            "{report}"
        );

        for (words, expected) in [
            ("compare --lang en", "share answers in 1 sample"),
            ("compare --lang en --table", "shares samples with another run"),
        ] {
            let mut command = project.place.command(&coordinator());
            command.args(words.split(' ')).args(&runs);
            let ran = ProcessOutput::of(command.output().unwrap());
            assert!(ran.stdout.contains(expected), "{}{}", ran.stdout, ran.stderr);
        }
    }

    #[test]
    fn new_file_counts_where_the_method_chooses_from_a_listing() {
        let project = Project::new(
            "import glob\n\
             os.listdir('.'); open('style.md').read(); open('settings.json').read()\n\
             if is_first_time('log'): open('log.md', 'w').close()\n\
             print(ask(open(sorted(glob.glob('shots/*.txt'))[-1]).read()))",
        );
        for name in ["style.md", "settings.json", "shots/1.txt", "shots/2.txt"] {
            project.write(name, "my hurried");
        }
        project.repeat("--limit 2").pays(&["my hurried"; 2]);

        for name in [
            "shots/notes.md",
            "notes.txt",
            "log-2.md",
            "plot.py",
            "baseline_results.json",
        ] {
            project.write(name, "");
        }
        project.repeat("--limit 2").pays(&[]).says("nothing to do");

        project.write("shots/3.txt", "my careful");
        project
            .repeat("--limit 2")
            .pays(&["my careful"; 2])
            .says("`shots/*.txt` changed");
    }

    #[test]
    fn new_keeps_only_a_baseline_of_the_same_model() {
        let project = Project::new(TWO_STEPS);
        let flags = "--against-sampling --baseline-samples 2 --new";
        project.repeat(flags);

        project.write("wording.py", "HINT = 'my careful'");
        project.repeat(flags).pays(&["my plan", "my careful"]);
        assert_eq!(project.runs_of("direct").len(), 1);

        project.serve("step-2");
        project.repeat(flags).says("`--new` also replaces the baseline");
        assert_eq!(project.runs_of("direct").len(), 2);
    }

    #[test]
    fn function_keeps_its_samples_in_a_copied_project() {
        let project = Project::new("");
        let function = "import os, pathlib\n\
                        HINT = (pathlib.Path(__file__).parent / '../hint.txt').read_text()\n\
                        def solve(problem, rounds): return problem.ask(HINT + os.urandom(8).hex())";
        for dir in ["old", "copy"] {
            project.write(&format!("{dir}/src/mine.py"), function);
            project.write(&format!("{dir}/hint.txt"), "my hurried");
        }
        project.repeat("--method old/src/mine.py:solve --method-arg rounds=3");

        let flags = "--method copy/src/mine.py:solve --method-arg rounds=3 --limit 2";
        assert_eq!(project.repeat(flags).says("reuses 1 of 2 samples").paid.len(), 1);

        fs::remove_dir_all(project.place.path().join("old")).unwrap();
        project.repeat(flags).pays(&[]);

        project.write("copy/hint.txt", "my careful");
        project
            .repeat(flags)
            .says("`../hint.txt` changed")
            .says(" (2), rounds=3");
    }

    #[test]
    fn edit_of_a_file_without_a_hash_is_reported() {
        let project = Project::new(&format!("{TWO_STEPS}\nos.system('cp next.py wording.py')"));
        project.write(
            "wording.py",
            &format!("HINT = 'my hurried'\n#{}", " ".repeat(1 << 20)),
        );
        project.write("next.py", "HINT = 'my careful'");
        let warning = "changed during the run, so the score may mix several versions: wording.py";

        project.repeat("--limit 2").says(warning);
        let report = fs::read_to_string(project.runs_of("mine")[0].join("REPORT.txt")).unwrap();
        assert!(report.contains(warning), "{report}");

        let again = project.repeat("--limit 2");
        assert!(!again.pays(&["my careful"]).output.contains(warning));
    }

    #[test]
    fn edit_behind_own_link_is_measured() {
        assert_edit_is_measured(
            "import tempfile\n\
             prompts = os.path.abspath('prompts')\n\
             os.chdir(tempfile.mkdtemp(dir='.'))\n\
             os.symlink(prompts, 'prompts')",
        );
    }

    #[test]
    fn bytecode_in_the_cache_leads_to_its_source() {
        let mut project = Project::new(TWO_STEPS);
        let home = TestDir::new();
        project.variables = vec![
            ("HOME", home.path().to_owned()),
            ("PYTHONPYCACHEPREFIX", home.path().join(".cache/python")),
        ];
        project.repeat("--name compiling");
        project.repeat("");

        project.write("wording.py", "HINT = 'my careful'");
        project.repeat("").pays(&["my careful"]);
    }

    #[test]
    fn edit_is_measured_without_getcwd() {
        assert_edit_is_measured("os.getcwd = None");
    }

    #[test]
    fn script_of_untraced_child_is_recorded() {
        for start in [
            "[sys.executable, 'src/main.py'], env={**os.environ, 'PYTHONPATH': 'src'}",
            "'python3 -X utf8 -uI main.py', shell=True, cwd='src'",
        ] {
            let project = Project::new(&format!(
                "import subprocess\nprint(ask(subprocess.check_output({start}, text=True).strip()))"
            ));
            project.write("src/main.py", "print('my hurried')");
            project.repeat("");
            project.repeat("").pays(&[]).says("but not other files");

            project.write("src/main.py", "print('my careful')");
            project.repeat("").pays(&["my careful"]);
        }
    }

    #[test]
    fn untraced_child_after_the_last_call_is_noted() {
        let project = Project::new("ask('my plan')\nprint(ask('my code'))\nos.system('python3 -S -c pass')");
        project.repeat("");
        project.repeat("").says("but not other files");
    }

    #[test]
    fn database_in_wal_mode_is_an_input_unless_written() {
        let project = Project::new(
            "import sqlite3\n\
             log, shots = sqlite3.connect('log.db'), sqlite3.connect('shots.db')\n\
             shots.execute('select * from t')\n\
             print(ask('my plan'), flush=True)\n\
             log.executescript('insert into t values (1)')\n\
             os._exit(0)",
        );
        let create = "import sqlite3, sys\n\
                      database = sqlite3.connect(sys.argv[1])\n\
                      database.executescript('pragma journal_mode=wal; create table t (a)')\n\
                      database.close()";
        for name in ["log.db", "shots.db"] {
            let path = project.place.path().join(name);
            assert!(host::succeeds(["python3", "-c", create, path.to_str().unwrap()]));
        }
        project.repeat("");

        let summary = project.summary(0);
        let files = summary["provenance"]["method_files"].as_object().unwrap();
        let names: Vec<&str> = files.keys().map(String::as_str).collect();
        assert_eq!(names, ["shots.db"]);
    }
}
