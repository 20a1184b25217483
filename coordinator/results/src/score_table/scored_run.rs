//! The little that the table of scores needs of one run.

use std::collections::BTreeMap;

use roundhouse_core::run::DataSet;
use roundhouse_proto::Digest;
use roundhouse_proto::run::benchmark::BenchmarkRules;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::settings::{self, RunSetting, SettingScope};
use super::{LeftOutReason, LeftOutRun, ScoreCell};
use crate::pages::run_data::{RunData, SampleOutcome, SampleTableRow};
use crate::report::figures::ScoreRange;
use crate::report::paired::SolveCounts;
use crate::report::pass_at::of_samples;
use crate::report::subject::RunSubject;

/// A run that has a place in the table.
#[derive(Debug)]
pub struct ScoredRun {
    pub(super) subject: RunSubject,
    /// The benchmark without the names of its files, which differ between copies of the same data.
    pub(super) benchmark_id: String,
    pub(super) rules: BenchmarkRules,
    pub(super) started: String,
    /// The counts of each problem, ordered by id. All runs of a column have the same ids.
    pub(super) solved: Vec<SolveCounts>,
    /// The run's cell, without its position and rank.
    pub(super) cell: ScoreCell,
    /// Every run has the same names in the same order.
    pub(super) settings: Vec<(SettingScope, RunSetting)>,
}

impl ScoredRun {
    /// Scores the run in the directory `key`.
    ///
    /// # Errors
    /// Fails if the run has no score that can be compared with others.
    pub fn of(key: &str, run: &RunData) -> Result<Self, LeftOutRun> {
        let (summary, provenance) = (&run.summary, &run.summary["provenance"]);
        let left_out = |reason| LeftOutRun {
            run: key.to_owned(),
            reason,
        };
        if summary.is_null() || run.rows.is_empty() {
            return Err(left_out(LeftOutReason::NoResults));
        }
        if !provenance["parent"].is_null() {
            return Err(left_out(LeftOutReason::Retry));
        }
        let is_passed = |row: &SampleTableRow| row.result == SampleOutcome::Passed;
        let mut solved = BTreeMap::<&str, SolveCounts>::new();
        for row in &run.rows {
            let counts = solved.entry(row.problem_id()).or_default();
            counts.judged += u32::from(!matches!(row.result, SampleOutcome::Error | SampleOutcome::Open));
            counts.passed += u32::from(is_passed(row));
        }
        let sum = |count: fn(&SolveCounts) -> u32| solved.values().map(count).sum::<u32>() as usize;
        let samples = run.rows.len();
        let unfinished = ScoreRange::of(sum(|of| of.passed), samples - sum(|of| of.judged), samples);
        let if_finished = |key: &str| unfinished.map_or_else(|| summary[key].clone(), |_| Value::Null);
        let score = of_samples(run.rows.iter().map(|row| (row.problem_id(), is_passed(row))));

        let mut subject = RunSubject::of(summary);
        if subject.model.is_empty() {
            // Runs of unknown models must not share a row.
            key.clone_into(&mut subject.model);
        }
        let data_set = DataSet::deserialize(&provenance["data_set"]).ok();
        let rules = data_set.as_ref().map(|data_set| data_set.rules().into_owned());
        let rules = rules.unwrap_or_default();
        let derived = json!({
            "ids": Digest::of(json!(Vec::from_iter(solved.keys())).to_string().as_bytes()),
            "problems": solved.len(),
            "samples": samples as f64 / solved.len() as f64,
            "joined": run.rows.iter().any(|row| row.is_joined),
        });
        let started = summary["started"].as_str().or(summary["timestamp"].as_str());
        Ok(Self {
            benchmark_id: (rules.name.clone())
                .or(data_set.map(|data_set| data_set.name))
                .unwrap_or_default(),
            started: started.unwrap_or_default().to_owned(),
            solved: solved.into_values().collect(),
            settings: settings::of(&subject, provenance, &derived),
            cell: ScoreCell {
                row: 0,
                column: 0,
                run: key.to_owned(),
                samples,
                score: score.filter(|_| unfinished.is_none()),
                unfinished,
                rank: None,
                p_value: None,
                departures: Vec::deserialize(&summary["departures"]).ok(),
                offline: provenance["offline"] == true,
                pass_at_k: if_finished("pass_at_k"),
                suites: if_finished("suites"),
            },
            subject,
            rules,
        })
    }

    /// Returns the model and the method.
    pub(super) fn row_name(&self) -> (&str, Option<&str>) {
        (&self.subject.model, self.subject.method.as_deref())
    }

    /// Returns the settings of one scope.
    pub(super) fn settings_of(&self, scope: SettingScope) -> Vec<RunSetting> {
        let of_scope = self.settings.iter().filter(|(of, _)| *of == scope);
        of_scope.map(|(_, setting)| setting.clone()).collect()
    }
}
