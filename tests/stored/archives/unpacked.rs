//! An archive in a temporary directory, with a model that answers as the one of its runs did.

use std::fs;
use std::path::{Path, PathBuf};

use roundhouse_tests::model_server::{ModelServer, Request, ScriptedResponse};
use roundhouse_tests::run_outcome::assert_calls_are_unique;
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, entries, json};
use serde_json::{Value, json};

/// The port of the model server that the archives' runs have stored.
const STORED_PORT: &str = ":25001/";
/// The weights that the model server has named, in the archives that store them.
pub(super) const WEIGHTS: &str = "weights/mock";
/// The starts of the labels of the calls that the servers of cec10de and 52f75b0 always reject. Such a call costs nothing.
const REJECTED_CALLS: [&str; 2] = ["odd 10 ", "mock 10 "];

pub(super) struct UnpackedArchive {
    pub(super) place: TestDir,
    pub(super) model: ModelServer,
}

impl UnpackedArchive {
    /// Unpacks an archive, and points its runs at the new places of their model server and their method.
    pub(super) fn of(file: &Path) -> Self {
        let (place, model) = (TestDir::new(), ModelServer::start(answer));
        model.set_model_entries(&[
            json!({"id": "mock", "owned_by": "vllm", "root": WEIGHTS}),
            json!({"id": "other", "owned_by": "vllm"}),
        ]);
        let mut tar = place.command("tar".as_ref());
        assert!(
            tar.args(["--zstd", "--no-same-owner", "-xf"])
                .arg(file)
                .status()
                .unwrap()
                .success()
        );
        for run_dir in runs_below(place.path()) {
            let [servers, method] =
                ["model-servers.json", "method-path"].map(|name| run_dir.join(".state").join(name));
            if let Ok(text) = fs::read_to_string(&servers) {
                fs::write(
                    servers,
                    text.replace(STORED_PORT, &format!(":{}/", model.address().port())),
                )
                .unwrap();
            }
            if let Ok(stored) = fs::read_to_string(&method) {
                // Each archive was made in a directory `/tmp/NAME`.
                let in_archive: PathBuf = Path::new(&stored).components().skip(3).collect();
                fs::write(method, place.path().join(in_archive).to_str().unwrap()).unwrap();
            }
        }
        Self { place, model }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.place.path().join(name)
    }

    /// Points the absolute paths in a file at the archive's new place. The archive was made in `stored_dir`.
    pub(super) fn move_paths(&self, stored_dir: &str, file: &Path) {
        let text = fs::read_to_string(file).unwrap();
        let place = self.place.path().to_str().unwrap();
        fs::write(file, text.replace(stored_dir, place)).unwrap();
    }

    /// Runs the coordinator with the words of `line`, and with the system's Python.
    pub(super) fn try_coordinator(&self, line: &str) -> ProcessOutput {
        self.try_coordinator_with(line, &[])
    }

    /// Like [`Self::try_coordinator`], but with additional environment variables.
    pub(super) fn try_coordinator_with(&self, line: &str, environment: &[(&str, &str)]) -> ProcessOutput {
        let mut command = self.place.command(&coordinator());
        command.args(words(line)).env("PATH", "/usr/bin:/bin");
        // A fleet without credentials reuses only the runs of the same user name.
        command.env("USER", "lab");
        command.envs(environment.iter().copied());
        ProcessOutput::of(command.output().unwrap())
    }

    /// Returns the output of a command that must succeed.
    pub(super) fn coordinator(&self, line: &str) -> String {
        let ran = self.try_coordinator(line);
        assert_eq!(ran.code, Some(0), "{line}\n{}", ran.stderr);
        ran.stdout
    }

    /// Counts the answered calls about a problem, also those to the server that an experiment has started.
    pub(super) fn calls_n(&self) -> usize {
        let served = self.served_lines();
        self.model.valid_requests().iter().filter_map(addend).count() + served.len()
    }

    /// Returns the calls that the archive's own server logs while `action` runs.
    pub(super) fn calls_during(&self, action: impl FnOnce()) -> Vec<Value> {
        let earlier_count = self.served_lines().len();

        action();

        let lines = self.served_lines();
        lines[earlier_count..]
            .iter()
            .map(|line| line.parse().unwrap())
            .collect()
    }

    /// Reads the log of the archive's own server, without the calls that it always rejects.
    fn served_lines(&self) -> Vec<String> {
        let log = fs::read_to_string(self.path("calls.jsonl")).unwrap_or_default();
        let rejected = REJECTED_CALLS.map(|start| format!("\"label\": \"{start}"));
        let is_rejected = |line: &str| rejected.iter().any(|label| line.contains(label));
        let lines = log.lines().filter(|line| !is_rejected(line));
        lines.map(str::to_owned).collect()
    }
}

/// Splits a command line at its spaces. A text in single quotes is one word.
pub(super) fn words(line: &str) -> Vec<&str> {
    let mut words = Vec::new();
    for (index, part) in line.split('\'').enumerate() {
        let is_quoted = index % 2 == 1;
        if is_quoted {
            words.push(part);
        } else {
            words.extend(part.split_whitespace());
        }
    }
    words
}

/// Every problem asks for `a+b+N`. For N = 3, 10, 17, … the answer is `a-b+N`, which earns a part of a contest's points.
pub(super) fn answer(request: &Request) -> ScriptedResponse {
    let Some(n) = addend(request) else {
        return ScriptedResponse::text("ok");
    };
    let operator = if n % 7 == 3 { '-' } else { '+' };
    let value = format!("a{operator}b+{n}");

    let body = request.body.to_string();
    let is_open = request.body["prompt"].is_string() || request.messages().last().unwrap().0 == "assistant";
    let fence = if is_open { "\n" } else { "```python\n" };
    ScriptedResponse::text(if body.contains("<|fim_middle|>") {
        format!("    total = {value}\n")
    } else if body.contains("def add") {
        format!("{fence}def add(a, b):\n    return {value}\n```")
    } else {
        format!("{fence}a, b = map(int, input().split())\nprint({value})\n```")
    })
}

fn addend(request: &Request) -> Option<u32> {
    request
        .body
        .to_string()
        .split_once("a+b+")?
        .1
        .split('.')
        .next()?
        .parse()
        .ok()
}

/// Returns the run directories at any depth, sorted by their paths.
pub(super) fn runs_below(dir: &Path) -> Vec<PathBuf> {
    if dir.join(".state").exists() || dir.file_name().unwrap().as_encoded_bytes().starts_with(b"run_") {
        return vec![dir.to_owned()];
    }
    entries(dir)
        .iter()
        .flat_map(|name| runs_below(&dir.join(name)))
        .collect()
}

/// Returns `PASSED/TOTAL` for each run in `dir`, followed by `=PERCENT%` if it has points, or by its status if it is
/// not complete.
pub(super) fn scores(dir: &Path) -> String {
    let score = |run_dir: PathBuf| {
        let summary = &json(&run_dir.join("summary.json"))["summary"];
        assert_calls_are_unique(&run_dir);

        let passed = format!("{}/{}", summary["passed"], summary["total"]);
        let status = summary["status"].as_str().unwrap();
        if status != "complete" {
            return format!("{passed} {status}");
        }

        match summary["points"]["rate"].as_f64() {
            Some(percent) => format!("{passed}={percent}%"),
            None => passed,
        }
    };
    Vec::from_iter(runs_below(dir).into_iter().map(score)).join(" ")
}
