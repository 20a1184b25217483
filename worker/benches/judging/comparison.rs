//! Compares a Roundhouse command with a benchmark's own harness by running them alternately, with the same programs,
//! cores and time limit.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::process::Command;

use roundhouse_tests::skip::Need;
use roundhouse_tests::{TestDir, json};
use serde_json::Value;

use crate::judged::interpreter;
use crate::parts::{line, mean_ms, median, ratio};
use crate::recorded::text;
use crate::table::{OWN_TIME, best_schedule_ms, cores, row};
use crate::whole::coordinator;

/// The Python script that invokes a harness.
const HARNESSES: &str = include_str!("harnesses.py");
/// The Python script that does less than any judge with separate tests has to do.
const TWO_FORKS: &str = include_str!("two_forks.py");
/// The arguments that name the programs.
const FILES: &str = "--problems problems.jsonl --samples samples.jsonl";
/// CPU time above which a program counts as slow, in milliseconds.
const SLOW_MS: f64 = 100.0;
/// If the best possible schedule takes longer than this many milliseconds, the programs' own CPU time dominates the
/// run.
const LONG_MS: f64 = 10_000.0;

/// A set of programs that both Roundhouse and a harness judge.
#[derive(Clone, Copy)]
pub(crate) struct Comparison<'a> {
    pub(crate) name: &'a str,
    /// The harness's package name.
    pub(crate) package: &'a str,
    /// The lines of the problems file.
    pub(crate) problems: &'a [String],
    pub(crate) samples: &'a [Value],
    pub(crate) judge: JudgeCommand,
    /// How many times as fast as the harness Roundhouse should be.
    pub(crate) goal: f64,
    /// Number of repetitions after the first run. The first run counts only if there are none.
    pub(crate) rounds: usize,
}

/// The Roundhouse command to measure.
#[derive(Clone, Copy)]
pub(crate) enum JudgeCommand {
    /// Runs `evaluate` by the rule of the harnesses, which stop at the first failure and judge equal programs again.
    Evaluate,
    /// Runs `evaluate` with its default flags.
    EvaluateDefault,
    /// Runs `evaluate --files summary`.
    EvaluateSummary,
    /// Runs `dataset verify`, which judges the solutions included in the problems file.
    Verify,
}

/// The results of one Roundhouse invocation.
struct JudgeResults {
    ms: f64,
    /// The CPU time that tests used beyond their limit, divided by the number of cores.
    overtime_ms: f64,
    /// The time during which tests were repeated alone.
    alone_ms: f64,
    /// For each program: its problem, whether it passed, and its CPU time in milliseconds if the command reports that.
    programs: Vec<(String, bool, f64)>,
}

impl JudgeResults {
    fn of(ms: f64, list: &Value, program: impl FnMut(&Value) -> (String, bool, f64)) -> Self {
        let programs = list.as_array().unwrap().iter().map(program).collect();
        Self {
            ms,
            overtime_ms: 0.0,
            alone_ms: 0.0,
            programs,
        }
    }
}

impl Comparison<'_> {
    /// Runs the comparison and adds its rows to the results table. Returns the problems that have a slow program, or
    /// `None` if the comparison is skipped.
    pub(crate) fn run(&self) -> Option<BTreeSet<String>> {
        let python = Need::OPT_IN.variable("ROUNDHOUSE_HARNESSES", "Python with the harnesses")?;
        let place = TestDir::new();
        write(&place, "problems.jsonl", self.problems);
        write(&place, "samples.jsonl", self.samples);
        let mut harness = Command::new(python);
        harness.args(["-c", HARNESSES, self.package, &cores().to_string()]);
        harness.current_dir(place.path());
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..=self.rounds {
            let mut output = None;
            // Flush dirty pages, so that neither judge has to wait for the other's pending writes.
            rustix::fs::sync();
            theirs.push(mean_ms(1, || output = harness.output().ok()));
            if let Some(failed) = output.filter(|output| !output.status.success()) {
                let stderr = String::from_utf8_lossy(&failed.stderr);
                println!(
                    "{}: not measured: {}",
                    self.name,
                    stderr.lines().last().unwrap_or_default()
                );
                return None;
            }
            rustix::fs::sync();
            ours.push(self.judge.run(&place));
        }
        self.report(&ours, &theirs, &json(&place.path().join("theirs.json")));
        self.report_bound(&place, &ours, self.typical_ms(theirs.iter().copied()));
        let slow = ours.pop()?.programs.into_iter().filter(|(.., ms)| *ms > SLOW_MS);
        Some(slow.map(|(problem, ..)| problem).collect())
    }

    /// Names the programs and the command with its flags.
    fn work(&self) -> String {
        let (name, programs) = (self.name, self.samples.len());
        format!("{name}, {programs} programs, `{}`", self.judge.command())
    }

    /// Returns the median time of the runs that count.
    fn typical_ms(&self, times: impl Iterator<Item = f64>) -> f64 {
        median(&mut Vec::from_iter(times.skip(self.rounds.min(1))))
    }

    fn report(&self, ours: &[JudgeResults], theirs: &[f64], answer: &Value) {
        let expected: BTreeMap<String, u64> = serde_json::from_value(answer["passed"].clone()).unwrap();
        let mut differing = BTreeSet::new();
        for judged in ours {
            let mut passed = BTreeMap::<_, u64>::new();
            for (problem, has_passed, _) in &judged.programs {
                *passed.entry(problem).or_default() += u64::from(*has_passed);
            }
            passed.retain(|problem, n| expected.get(*problem).unwrap_or(&0) != n);
            differing.extend(passed.into_keys());
        }
        let peer = format!("{} {}", self.package, text(&answer["version"]));
        let mut work = self.work();
        let passed: u64 = expected.values().sum();
        println!("{work}: {passed} pass; verdicts that differ: {differing:?}");
        if !differing.is_empty() {
            work = format!("{work} (verdicts that differ: {})", differing.len());
        }
        // Both Roundhouse and the harness compute the expected outputs in their first run and cache them.
        if self.package == "evalplus" {
            row(&format!("{work}, first run"), ours[0].ms, &peer, theirs[0]);
        }
        let ours_ms = self.typical_ms(ours.iter().map(|judged| judged.ms));
        let theirs_ms = self.typical_ms(theirs.iter().copied());
        line(&peer, theirs_ms);
        line("judged", ours_ms);
        ratio(
            "programs/s against the harness",
            theirs_ms / ours_ms,
            &format!(">= {}", self.goal),
        );
        row(&work, ours_ms, &peer, theirs_ms);
        if ours
            .iter()
            .any(|judged| judged.overtime_ms + judged.alone_ms > 0.0)
        {
            self.report_timeouts(ours, theirs);
        }
    }

    /// Prints each round that counts, with its overtime and repetitions apart.
    fn report_timeouts(&self, ours: &[JudgeResults], theirs: &[f64]) {
        println!(
            "| Roundhouse | overtime per core | repetitions | the harness | speed | without those two |"
        );
        for (judged, theirs_ms) in ours.iter().zip(theirs).skip(self.rounds.min(1)) {
            let times = [judged.ms, judged.overtime_ms, judged.alone_ms, *theirs_ms];
            println!(
                "| {} | {:.2}x | {:.2}x |",
                times.map(|ms| format!("{:.1} s", ms / 1e3)).join(" | "),
                theirs_ms / judged.ms,
                theirs_ms / (judged.ms - judged.overtime_ms - judged.alone_ms)
            );
        }
    }

    /// Adds a row with a lower bound on Roundhouse's time, unless Roundhouse reaches its goal.
    fn report_bound(&self, place: &TestDir, ours: &[JudgeResults], theirs_ms: f64) {
        let ours_ms = self.typical_ms(ours.iter().map(|judged| judged.ms));
        if ours_ms < theirs_ms / self.goal || matches!(self.judge, JudgeCommand::Verify) {
            return;
        }
        let times = Vec::from_iter(ours[ours.len() - 1].programs.iter().map(|(.., ms)| *ms));
        let own_ms = best_schedule_ms(times.iter().sum(), times);
        if own_ms > LONG_MS {
            return row(&self.work(), ours_ms, OWN_TIME, own_ms);
        }
        let mut bare = Command::new(&interpreter().executable);
        bare.args(["-c", TWO_FORKS, &cores().to_string()])
            .current_dir(place.path());
        let once = |_| mean_ms(1, || assert!(bare.output().unwrap().status.success()));
        let bare_ms = self.typical_ms((0..=self.rounds).map(once));
        let work = format!(
            "{}, {} programs, lower bound: two bare forks each",
            self.name,
            self.samples.len()
        );
        row(&work, bare_ms, "the harness", theirs_ms);
    }
}

impl JudgeCommand {
    fn command(self) -> &'static str {
        match self {
            Self::Evaluate => "evaluate --stop-on-first-failure --no-cache",
            Self::EvaluateDefault => "evaluate",
            Self::EvaluateSummary => "evaluate --stop-on-first-failure --no-cache --files summary",
            Self::Verify => "dataset verify",
        }
    }

    fn run(self, place: &TestDir) -> JudgeResults {
        let arguments = Vec::from_iter(self.command().split(' ').chain(FILES.split(' ')));
        match self {
            Self::Evaluate | Self::EvaluateDefault => evaluate(place, &arguments),
            Self::EvaluateSummary => evaluate_summary(place, &arguments),
            Self::Verify => verify(place),
        }
    }
}

fn write(place: &TestDir, file: &str, rows: impl IntoIterator<Item = impl Display>) {
    let lines: String = rows.into_iter().map(|row| format!("{row}\n")).collect();
    std::fs::write(place.path().join(file), lines).unwrap();
}

fn evaluate(place: &TestDir, arguments: &[&str]) -> JudgeResults {
    let (ms, ran) = coordinator(place, arguments);
    let summary = json(&place.path().join("baseline_results.json"));
    let program = |result: &Value| {
        let directory = place.path().join(text(&result["problem_dir"]));
        let seconds: f64 = if result["failure_cause"] == "no_program" {
            0.0
        } else {
            let evaluation = json(&directory.join("evaluation.json"));
            let tests = evaluation["tests"].as_array().unwrap().iter();
            tests.map(|test| test["cpu_s"].as_f64().unwrap()).sum()
        };
        (
            text(&result["source_id"]),
            result["passed"] == true,
            seconds * 1e3,
        )
    };
    let logged = |field: &str| -> f64 {
        let values = ran.stderr.split(field).skip(1);
        let number = |rest: &str| rest.split_whitespace().next().unwrap().parse::<f64>().unwrap();
        values.map(number).fold(0.0, |sum, value| sum + value)
    };
    JudgeResults {
        overtime_ms: logged("overtime_ms=") / cores() as f64,
        alone_ms: logged("alone_ms="),
        ..JudgeResults::of(ms, &summary["results"], program)
    }
}

/// Also prints what the run costs the coordinator. The programs' CPU times are not read.
fn evaluate_summary(place: &TestDir, arguments: &[&str]) -> JudgeResults {
    let ms = crate::footprint::measure(place, arguments);
    let summary = json(&place.path().join("baseline_results.json"));
    let program = |result: &Value| (text(&result["source_id"]), result["passed"] == true, 0.0);
    JudgeResults::of(ms, &summary["results"], program)
}

fn verify(place: &TestDir) -> JudgeResults {
    let (ms, verified) = crate::whole::verify(place, "problems.jsonl");
    let program = |program: &Value| (text(&program["problem"]), program["verdict"] == "AC", 0.0);
    JudgeResults::of(ms, &verified["programs"], program)
}
