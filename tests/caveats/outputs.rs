//! Crosses every kind of caveat with every output.
//!
//! A fleet concludes one ordinary comparison. Its files then lose their lists, as if an older release had written them,
//! and get the records of one kind at a time.

use std::collections::HashSet;
use std::fs;
use std::mem::discriminant;
use std::path::{Path, PathBuf};
use std::process::Child;

use roundhouse_results::model::caveat::CaveatKind;
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::host::has_sandbox;
use roundhouse_tests::monitoring::page;
use roundhouse_tests::sweep::sample_or_whole;
use roundhouse_tests::terminal::on_terminal;
use roundhouse_tests::{assert_has, coordinator, json, wait_until, workspace};
use serde_json::{Value, json};
use strum::VariantArray;

use super::examples::{Expected, Records};
use super::{concluded, python, repairing};

/// The directories of a comparison.
pub(super) struct RunDirs {
    pub(super) method: String,
    baseline: String,
}

struct Outputs {
    fleet: Fleet,
    dirs: RunDirs,
    viewer: Child,
    viewer_address: String,
}

#[test]
fn every_output_has_every_caveat() {
    if !has_sandbox() {
        return;
    }
    let server = repairing("print('wrong')");
    let outputs = Outputs::new(concluded(&server));
    let ordinary = outputs.records_without_lists();
    let manual = fs::read_to_string(workspace().join("docs/reference/caveats.md")).unwrap();

    let mut crossed = HashSet::new();
    for &kind in CaveatKind::VARIANTS {
        let mut records = ordinary.clone();
        let expected = records.cause(kind);
        outputs.write(&records);

        let name: &str = kind.into();
        assert_has(&manual, &format!("| `{name}` |"));

        // The sample crosses one kind of each sort with every output, and looks for the others only in a table.
        let is_first_of_its_sort = crossed.insert(discriminant(&expected));
        if !sample_or_whole(is_first_of_its_sort, true) {
            outputs.check_one_table(&expected);
            continue;
        }

        match expected {
            Expected::Run(words) => {
                outputs.check_run(name, words);
                outputs.check_pair(name, words);
                outputs.check_comparison(name, words, records);
            }
            Expected::Pair(words) => {
                outputs.check_pair(name, words);
                outputs.check_comparison(name, words, records);
            }
            Expected::Comparison(words) => outputs.check_comparison(name, words, records),
            Expected::SavedConclusion(words) => outputs.check_saved_conclusion(name, words),
        }
    }
}

pub(super) fn run_dirs(fleet: &Fleet) -> RunDirs {
    let runs = fleet.runs();
    let dir_of = |method: &str| {
        let run = runs.iter().find(|run| run["experiment"]["method"] == method);
        run.unwrap()["dir"].as_str().unwrap().to_owned()
    };
    RunDirs {
        method: dir_of("self-repair"),
        baseline: dir_of("direct"),
    }
}

impl Outputs {
    fn new(fleet: Fleet) -> Self {
        let dirs = run_dirs(&fleet);
        let printed = fleet.place.path().join("view.out");
        let mut view = fleet.place.command(&coordinator());
        view.args(["view", "--quiet", &dirs.method, &dirs.baseline]);
        let viewer = view.stdout(fs::File::create(&printed).unwrap()).spawn().unwrap();

        let url = || fs::read_to_string(&printed).unwrap();
        let mut outputs = Self {
            fleet,
            dirs,
            viewer,
            viewer_address: String::new(),
        };
        wait_until("the address is printed", || url().ends_with('\n'));
        outputs.viewer_address = url().split('/').nth(2).unwrap().trim().to_owned();
        outputs
    }

    fn check_one_table(&self, expected: &Expected) {
        let RunDirs { method, baseline } = &self.dirs;
        let (runs, words) = match expected {
            Expected::Run(words) | Expected::SavedConclusion(words) => (method.clone(), words),
            Expected::Pair(words) | Expected::Comparison(words) => (format!("{baseline} {method}"), words),
        };

        let table = self
            .fleet
            .place
            .shell(&format!("coordinator compare --table {runs}"));
        assert_has(&table.stdout, words);
    }

    fn check_run(&self, name: &str, words: &str) {
        let run = &self.dirs.method;
        let shell = |command: &str| self.fleet.place.shell(command);
        let stdout = |command: &str| shell(&format!("coordinator {command} {run}")).stdout;

        self.check_tables(run, name, words);
        assert_has(&stdout("export --to csv"), name);
        assert_has(&stdout("export --to inspect"), words);
        for (format, expected) in [("parquet", name), ("every-eval-ever", words)] {
            let command =
                format!("coordinator export {run} --to {format} -o file && grep -ao '{expected}' file");
            assert_has(&shell(&command).stdout, expected);
        }
        for command in ["export --to samples", "figures"] {
            assert_has(&shell(&format!("coordinator {command} {run}")).stderr, words);
        }

        let report = format!(
            "rm -rf alone; mkdir alone; cp {run}/summary.json alone; coordinator report alone; cat alone/REPORT.txt"
        );
        assert_has(&shell(&report).stdout, words);
        assert_has(&self.page(&format!("/run?run={run}")), words);

        assert_has(&self.fleet.client(&["status"]).stdout, &name.replace('_', " "));
        assert_has(&self.fleet.client(&["status", run]).stdout, words);
        assert_has(&self.fleet.client(&["status", "--json"]).stdout, words);
        for fetched in [run, "paper"] {
            assert_has(&self.fleet.client(&["fetch", fetched]).stderr, words);
        }

        let script = format!(
            "import roundhouse_bench; print(roundhouse_bench.load_run('{run}').rows()[0]['caveats'])"
        );
        assert_has(&python(&self.fleet.place, &script).stdout, name);
    }

    fn check_pair(&self, name: &str, words: &str) {
        assert_has(&self.of_both("compare --format csv"), name);
        assert_has(&self.json_of_both("compare")[0]["caveats"].to_string(), words);
        assert_has(&self.json_of_both("compare --table")["cells"].to_string(), words);
    }

    fn check_saved_conclusion(&self, name: &str, words: &str) {
        self.check_tables(&self.dirs.method, name, words);
        for command in ["status", "fetch"] {
            assert_has(&self.fleet.client(&[command, "paper"]).stdout, words);
        }

        assert!(!self.of_both("compare --table").contains(words));
    }

    fn check_comparison(&self, name: &str, words: &str, mut records: Records) {
        let RunDirs { method, baseline } = &self.dirs;
        for command in ["compare", "compare --format md"] {
            let text = self.of_both(command);
            let (_, conclusion) = text.rsplit_once("\n\n").unwrap();
            assert_has(conclusion, words);
        }
        assert_has(
            &self.page(&format!("/compare?run={baseline}&run={method}")),
            words,
        );
        assert_has(&self.page("/"), words);
        let figures = self
            .fleet
            .place
            .shell(&format!("coordinator figures {baseline} {method}"));
        assert_has(&figures.stderr, words);

        let row = &self.json_of_both("compare --table")["comparisons"][0];
        assert_eq!(
            row["caveats"],
            self.json_of_both("compare")[0]["against_sampling"]["caveats"]
        );
        self.check_tables(&format!("{baseline} {method}"), name, words);

        records.conclusion["result"]["caveats"] = row["caveats"].clone();
        self.write(&records);
        assert_has(&self.fleet.client(&["status", "paper"]).stdout, words);
    }

    fn check_tables(&self, runs: &str, name: &str, words: &str) {
        let table = format!("coordinator compare --table {runs}");
        assert_has(&self.fleet.place.shell(&on_terminal(&table)).stdout, words);
        for (format, expected) in [("text", words), ("md", words), ("latex", words), ("csv", name)] {
            assert_has(
                &self
                    .fleet
                    .place
                    .shell(&format!("{table} --format {format}"))
                    .stdout,
                expected,
            );
        }
    }

    fn of_both(&self, command: &str) -> String {
        let RunDirs { method, baseline } = &self.dirs;
        let ran = self
            .fleet
            .place
            .shell(&format!("coordinator {command} {baseline} {method}"));
        assert_eq!(ran.code, Some(0), "{ran:#?}");
        ran.stdout
    }

    fn json_of_both(&self, command: &str) -> Value {
        serde_json::from_str(&self.of_both(&format!("{command} --json"))).unwrap()
    }

    fn page(&self, path: &str) -> String {
        let (_, html) = page(&self.viewer_address, path);
        html
    }

    fn records_without_lists(&self) -> Records {
        let without_list = |path: PathBuf, key: &str| {
            let mut file = json(&path);
            let list = file[key].as_object_mut().unwrap().remove("caveats");
            assert_eq!(list, Some(json!([])), "an ordinary comparison has no caveat");
            file
        };
        let ledger = |dir: &Path| {
            let text = fs::read_to_string(dir.join("ledger.jsonl")).unwrap();
            text.lines()
                .map(|line| serde_json::from_str(line).unwrap())
                .collect()
        };

        let method = Path::new(&self.dirs.method);
        let baseline = Path::new(&self.dirs.baseline);
        Records {
            method: without_list(method.join("summary.json"), "summary"),
            baseline: without_list(baseline.join("summary.json"), "summary"),
            conclusion: without_list(method.join("conclusion.json"), "result"),
            method_ledger: ledger(method),
            baseline_ledger: ledger(baseline),
        }
    }

    fn write(&self, records: &Records) {
        let RunDirs { method, baseline } = &self.dirs;
        let lines = |ledger: &[Value]| ledger.iter().map(|line| format!("{line}\n")).collect();
        for (dir, name, content) in [
            (method, "summary.json", records.method.to_string()),
            (baseline, "summary.json", records.baseline.to_string()),
            (method, "conclusion.json", records.conclusion.to_string()),
            (method, "ledger.jsonl", lines(&records.method_ledger)),
            (baseline, "ledger.jsonl", lines(&records.baseline_ledger)),
        ] {
            fs::write(Path::new(dir).join(name), content).unwrap();
        }
    }
}

impl Drop for Outputs {
    fn drop(&mut self) {
        _ = self.viewer.kill();
        _ = self.viewer.wait();
    }
}
