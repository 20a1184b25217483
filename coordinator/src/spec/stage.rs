//! Derives the specification of a baseline's later stage from the stored one of its first stage.
//!
//! This needs no data set, and the stage asks exactly what the first one has asked, whichever release began that.

use std::collections::BTreeSet;

use roundhouse_core::WallTimestamp;
use roundhouse_core::run::{DataSet, KeptSettings, RunSpec};
use roundhouse_proto::{ProblemSpec, QuarantinedProblem, RunId};
use roundhouse_results::model::run_data::SAMPLE_PREFIX;
use uuid::Uuid;

use crate::request::baseline::StageOptions;

/// Returns the stage's specification, with the `settings` of the current command. Its id is random.
pub fn derive(options: &StageOptions, settings: KeptSettings, started: WallTimestamp) -> RunSpec {
    let first = &*options.first;
    let chosen: Vec<&ProblemSpec> = first
        .problems
        .iter()
        .filter(|problem| problem.sample == 0 && options.problems.contains(&problem.source_id))
        .collect();
    let rows: BTreeSet<u32> = chosen.iter().map(|problem| problem.position).collect();

    let mut spec = RunSpec {
        run: RunId(Uuid::new_v4()),
        started,
        version: roundhouse_proto::release::name().to_owned(),
        stage: Some(options.stage),
        is_held: false,
        continues: None,
        source: None,
        further_sources: Vec::new(),
        checked_models: None,
        problems: Vec::new(),
        ..first.clone()
    };
    settings.apply_to(&mut spec);

    for sample in options.samples.clone() {
        spec.problems.extend(
            chosen
                .iter()
                .map(|problem| sample_of(problem, sample, &first.data_set)),
        );
    }
    if let Some(quarantine) = &mut spec.quarantine {
        let mut of_rows = std::mem::take(&mut quarantine.problems);
        of_rows.retain(|problem| rows.contains(&problem.position));

        for sample in options.samples.clone() {
            quarantine
                .problems
                .extend(quarantined_samples(&of_rows, sample, &first.data_set));
        }
    }

    spec.categories.retain(|row, _| rows.contains(row));
    let benchmark = &mut spec.data_set.benchmark;
    benchmark.retain_listed(|id| options.problems.contains(id));
    spec
}

/// Returns the sample of a problem that has the given number. `first` is its sample 0.
pub(super) fn sample_of(first: &ProblemSpec, sample: u32, data_set: &DataSet) -> ProblemSpec {
    let name = match sample {
        0 => first.name.clone(),
        _ => format!("{}/{SAMPLE_PREFIX}{sample}", first.name),
    };
    ProblemSpec {
        position: data_set.position_of(first.position, sample),
        sample,
        name,
        ..first.clone()
    }
}

/// Like [`sample_of`], for the entries of a quarantine.
pub(super) fn quarantined_samples(
    firsts: &[QuarantinedProblem],
    sample: u32,
    data_set: &DataSet,
) -> impl Iterator<Item = QuarantinedProblem> {
    firsts.iter().map(move |problem| QuarantinedProblem {
        position: data_set.position_of(problem.position, sample),
        ..*problem
    })
}

#[cfg(test)]
mod tests {
    use roundhouse_core::run::LaterStage;
    use roundhouse_proto::{Quarantine, QuarantineReason};
    use roundhouse_tests::run_fixture::Fixture;

    use super::*;

    #[test]
    fn quarantine_follows_the_samples_of_the_stage() {
        let mut first = RunSpec::clone(&Fixture::mixed().run.spec);
        let quarantined = |position| QuarantinedProblem {
            position,
            reason: QuarantineReason::Interactive,
        };
        first.quarantine = Some(Quarantine {
            sha256: first.data_set.sha256,
            problems: first
                .problems
                .iter()
                .map(|problem| quarantined(problem.position))
                .collect(),
        });

        let chosen = &first.problems[1];
        let options = StageOptions {
            stage: LaterStage {
                baseline: first.run,
                number: 2,
            },
            first: first.clone().into(),
            samples: 3..5,
            problems: [chosen.source_id.clone()].into(),
        };
        let stage = derive(&options, KeptSettings::new(&first), first.started);

        let expected = [3, 4].map(|sample| chosen.position + sample * first.data_set.rows);
        let positions: Vec<u32> = stage.problems.iter().map(|problem| problem.position).collect();
        assert_eq!(positions, expected);
        assert_eq!(
            stage.quarantine.expect("a quarantine").problems,
            expected.map(quarantined)
        );
    }

    #[test]
    fn stage_inherits_no_hold() {
        let mut first = RunSpec::clone(&Fixture::mixed().run.spec);
        first.is_held = true;
        let options = StageOptions {
            stage: LaterStage {
                baseline: first.run,
                number: 2,
            },
            first: first.clone().into(),
            samples: 3..5,
            problems: [first.problems[0].source_id.clone()].into(),
        };

        assert!(!derive(&options, KeptSettings::new(&first), first.started).is_held);
    }
}
