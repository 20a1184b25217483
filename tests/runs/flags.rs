//! No flag is ignored in silence: it takes effect, is refused, or gets a warning. `flags.txt` says which.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, workspace, write_rows};
use serde_json::json;

const TABLE: &str = include_str!("flags.txt");
const OUTCOMES: [&str; 4] = ["effect", "accepted", "warned", "refused"];

/// A flag of the table.
#[derive(Clone, Copy)]
struct Flag {
    name: &'static str,
    /// The name with a value.
    words: &'static str,
    group: &'static str,
    trace: &'static str,
}

/// A way of running.
#[derive(Default)]
struct Way {
    title: &'static str,
    before: Option<&'static str>,
    command: &'static str,
    /// The outcomes of groups and of single flags.
    outcomes: BTreeMap<&'static str, &'static str>,
}

/// The files and the servers of one way.
struct Bench {
    place: TestDir,
    server: ModelServer,
    fleet: Option<Fleet>,
}

impl Flag {
    fn all() -> Vec<Self> {
        let mut flags = Vec::new();
        let mut group = "";
        for line in TABLE.lines() {
            if line.starts_with('[') {
                group = line.trim_matches(['[', ']']);
            } else if let Some((words, trace)) = line.split_once(" => ") {
                let name = words.split(' ').next().unwrap();
                flags.push(Self {
                    name,
                    words: words.trim(),
                    group,
                    trace,
                });
            }
        }
        flags
    }

    fn tested_in(self) -> Option<&'static str> {
        self.trace.strip_prefix("see ")
    }
}

impl Way {
    fn parse(section: &'static str) -> Self {
        let (title, lines) = section.split_once('\n').unwrap();
        let mut way = Self {
            title,
            ..Self::default()
        };

        for (key, text) in lines.lines().filter_map(|line| line.split_once(' ')) {
            match key {
                "before" => way.before = Some(text.trim()),
                "command" => way.command = text.trim(),
                outcome => {
                    assert!(OUTCOMES.contains(&outcome), "{title}: `{outcome}`");
                    way.outcomes
                        .extend(text.split_whitespace().map(|name| (name, outcome)));
                }
            }
        }
        way
    }

    /// Returns those of the flags `names` that have this outcome, unless they are part of the command.
    fn flags_with(&self, outcome: &str, names: &[String]) -> Vec<Flag> {
        let table = Flag::all();
        let mut flags = Vec::new();

        for name in names {
            if self.command.split(' ').any(|word| word == name) {
                continue;
            }
            let Some(flag) = table.iter().find(|flag| flag.name == name) else {
                panic!("add `{name}` to flags.txt");
            };
            let Some(expected) = self.outcomes.get(flag.name).or(self.outcomes.get(flag.group)) else {
                panic!("`{name}` has no outcome for {} in flags.txt", self.title);
            };

            if *expected == outcome {
                flags.push(*flag);
            }
        }
        flags
    }

    /// Runs the command with all flags at once, and with each refused one. Returns what differs from the table.
    fn check(&self, names: &[String]) -> Vec<String> {
        let [mut effective, mut accepted, warned, refused] =
            OUTCOMES.map(|outcome| self.flags_with(outcome, names));
        effective.retain(|flag| flag.tested_in().is_none());
        accepted.retain(|flag| flag.tested_in().is_none());
        let command = format!("{} {} {}", self.command, words(&effective), words(&accepted));

        let mut bench = Bench::for_command(self.command);
        match self.before {
            Some("itself") => assert_eq!(warnings(&bench.perform(&command)), [""; 0], "{}", self.title),
            Some(before) => drop(bench.run(before)),
            None => {}
        }

        let mut faults = Vec::new();
        for flag in refused {
            let ran = bench.run(&format!("{} {}", self.command, flag.words));
            if ran.code != Some(2) {
                faults.push(format!("`{}` is not refused: {}", flag.name, ran.stderr));
            }
        }

        let output = bench.perform(&format!("{command} {}", words(&warned)));
        let expected: BTreeSet<&str> = warned.iter().map(|flag| flag.name).collect();
        for name in warned_flags(&output).symmetric_difference(&expected) {
            faults.push(format!("the warning about `{name}` is false or missing"));
        }

        let traces = bench.traces() + &output;
        for flag in effective.iter().filter(|flag| !traces.contains(flag.trace)) {
            faults.push(format!("`{}` left no trace", flag.name));
        }
        faults
    }
}

impl Bench {
    fn new() -> Self {
        let server = ModelServer::start(|_| ScriptedResponse::text("```python\nprint(2)\n```"));
        server.set_models(&["m", "m2"]);
        Self {
            place: place_with_files(),
            server,
            fleet: None,
        }
    }

    fn for_command(command: &str) -> Self {
        let mut bench = Self::new();
        if command.contains("FLEET") {
            let fleet = bench.fleet.insert(Fleet::start());
            if command.starts_with("evaluate") {
                fleet.join(&["--role", "eval", "--slots", "1", "--languages", "python3"], &[]);
            }
        }
        bench
    }

    fn run(&self, command: &str) -> ProcessOutput {
        let mut process = self.place.command(&coordinator());
        for word in command.split_whitespace() {
            match word {
                "FLEET" => process.arg(&self.fleet.as_ref().unwrap().url),
                "RUN" => process.arg(self.place.run_dir()),
                _ => process.arg(word.replace("URL", &self.server.url())),
            };
        }

        // `--budget` needs prices. A variable also must never cause a warning.
        process.env("ROUNDHOUSE_PRICES", "prices.json");
        ProcessOutput::of(process.output().unwrap())
    }

    /// Returns the output of a command that has to succeed.
    fn perform(&mut self, command: &str) -> String {
        if let Some(flags) = command.strip_prefix("start ") {
            return self.start(flags);
        }

        let ran = self.run(command);
        assert_eq!(ran.code, Some(0), "{command}\n{}", ran.stderr);
        ran.stdout + &ran.stderr
    }

    /// Starts a coordinator, or starts it again, and returns its output once it has its run.
    fn start(&mut self, flags: &str) -> String {
        let flags: Vec<&str> = flags.split_whitespace().collect();
        let place = match self.fleet.take() {
            Some(mut earlier) => std::mem::replace(&mut earlier.place, TestDir::new()),
            None => place_with_files(),
        };

        let fleet = self.fleet.insert(Fleet::start_in(place, &[], &flags));
        fleet.wait_for_output("run run_", 1);
        fleet.coordinator_output()
    }

    /// Returns the paths and contents of all files, and how the model was called.
    fn traces(&self) -> String {
        let mut traces = String::new();
        append_files(self.place.path(), &mut traces);
        if let Some(fleet) = &self.fleet {
            append_files(fleet.place.path(), &mut traces);
        }

        if let Some(request) = self.server.requests().last() {
            let key = request.key().unwrap_or_default();
            write!(traces, "sent with {key}, streamed: {}", request.is_stream()).unwrap();
        }
        traces
    }

    fn write_experiment(&self, keys: &str) {
        let text = format!("problems = 'rows.jsonl'\nlimit = 1\n{keys}");
        fs::write(self.place.path().join("experiment.toml"), text).unwrap();
    }
}

fn place_with_files() -> TestDir {
    let place = TestDir::new();
    let names = ["a", "b", "c", "d"];
    let tests = json!({"input": [""], "output": ["2\n"]});
    let solutions = json!({"language": [3], "solution": ["print(2)"]});
    let row = |name| {
        json!({
            "name": name,
            "description": "Print 2.",
            "public_tests": tests,
            "private_tests": tests,
            "solutions": solutions,
        })
    };
    let sample = |name| json!({"task_id": name, "solution": "```python\nprint(2)\n```"});
    let price = json!({"input": 1, "output": 2});

    write_rows(&place, "rows.jsonl", &names.map(row));
    write_rows(&place, "samples.jsonl", &names.map(sample));
    write_rows(&place, "prices.json", &[json!({"m": price, "m2": price})]);
    fs::write(place.path().join("key.txt"), "my-key").unwrap();
    fs::write(place.path().join("experiment.toml"), "").unwrap();
    place
}

fn append_files(dir: &Path, traces: &mut String) {
    // A running coordinator may remove a file at any time.
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        writeln!(traces, "{}", path.display()).unwrap();

        if path.is_dir() {
            append_files(&path, traces);
        } else if let Ok(bytes) = fs::read(&path) {
            traces.push_str(&String::from_utf8_lossy(&bytes));
        }
    }
}

fn words(flags: &[Flag]) -> String {
    let words: Vec<&str> = flags.iter().map(|flag| flag.words).collect();
    words.join(" ")
}

fn warnings(output: &str) -> Vec<&str> {
    output
        .lines()
        .filter_map(|line| line.strip_prefix("warning: "))
        .filter(|line| line.contains(" no effect"))
        .collect()
}

fn warned_flags(output: &str) -> BTreeSet<&str> {
    warnings(output)
        .into_iter()
        .flat_map(|line| line.split(" no effect").next().unwrap().split('`'))
        .filter(|word| word.starts_with("--"))
        .collect()
}

/// Returns the flags in a command's help.
fn flag_names(command: &str) -> Vec<String> {
    let help = TestDir::new().coordinator(&[command, "--help"]).stdout;
    let names: Vec<String> = help
        .lines()
        .filter(|line| line.starts_with("      --") || line.starts_with("  -"))
        .filter_map(|line| line.split(' ').find(|word| word.starts_with("--")))
        .filter(|name| !["--help", "--version"].contains(name))
        .map(str::to_owned)
        .collect();

    assert!(names.len() > 30, "{help}");
    names
}

fn check_ways(command: &str) {
    let names = flag_names(command);
    let ways = TABLE.split("\n== ").skip(1).map(Way::parse);

    let mut faults = Vec::new();
    for way in ways.filter(|way| way.command.starts_with(command)) {
        for fault in way.check(&names) {
            faults.push(format!("{}: {fault}", way.title));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn run_ignores_no_flag() {
    check_ways("run");
}

#[test]
fn submit_ignores_no_flag() {
    check_ways("submit");
}

#[test]
fn start_ignores_no_flag() {
    check_ways("start");
}

#[test]
fn evaluate_ignores_no_flag() {
    check_ways("evaluate");
}

#[test]
fn traces_need_their_flags() {
    let mut bench = Bench::new();
    let output = bench.perform("run --problems rows.jsonl --model m --base-url URL --method direct --ids a");
    let traces = bench.traces() + &output;

    for flag in Flag::all() {
        if let Some(file) = flag.tested_in() {
            let test = fs::read_to_string(workspace().join(file)).unwrap();
            assert!(test.contains(flag.name), "{file} lacks `{}`", flag.name);
        } else {
            assert!(
                !traces.contains(flag.trace),
                "every run has the trace of `{}`",
                flag.name
            );
        }
    }
}

#[test]
fn key_is_unused_only_if_no_run_uses_it() {
    let mut bench = Bench::new();
    bench.write_experiment(
        "model = ['reference', 'm']\nrpm = 5\nmax-rounds = 3\n\
         method = ['self-repair', 'chain-of-thought', { name = 'direct', max-rounds = 4, final = 'public' }]",
    );

    let output = bench.perform("run --config experiment.toml --dry-run --quiet");

    let expected = "`--final`, `--max-rounds 4` have no effect, because the method writes only one program for each sample";
    assert_eq!(warnings(&output), [expected]);
}

#[test]
fn fleet_warns_of_a_machines_keys() {
    let command = "submit --coordinator FLEET --config experiment.toml";
    let mut bench = Bench::for_command(command);
    bench.write_experiment("model = 'm'\nworkers = 3\nno-stream = true");

    let output = bench.perform(command);

    let expected =
        "`no-stream`, `workers` in `experiment.toml` have no effect, because this command has no such flags";
    assert_eq!(warnings(&output), [expected]);
}

#[test]
fn only_a_dry_run_needs_no_key() {
    let mut bench = Bench::new();
    for (flags, endpoint) in [
        ("", "openai"),
        ("--model m --api responses", "openai"),
        ("--model deepseek-flash", "deepseek"),
        ("--model claude-haiku-5-5", "anthropic"),
        ("--model m --endpoint anthropic", "anthropic"),
    ] {
        let output = bench.perform(&format!("run --problems rows.jsonl --dry-run {flags}"));
        assert!(
            output.contains(&format!("assumes the endpoint `{endpoint}`")),
            "{output}"
        );
    }

    let asking = bench.run("run --problems rows.jsonl --model m --confirm-cost");
    assert!(asking.stderr.contains("neither an API key nor"), "{asking:?}");
}

#[test]
fn unconfirmed_cost_starts_no_run() {
    let bench = Bench::new();

    let ran = bench.run("run --problems rows.jsonl --model m --base-url URL --confirm-cost");

    assert!(ran.stderr.contains("needs a terminal"), "{ran:?}");
    assert_eq!(bench.server.calls_n(), 0);
}
