//! Finds the Python modules that only some of a run's judges have.
//!
//! A judge has a module if a program that imports it unconditionally has passed a test there.

use std::collections::BTreeMap;

use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary, RunSummary};
use roundhouse_proto::EvaluationReport;
use roundhouse_proto::language::Lexer;

use crate::analysis::failures::messages::missing_module;
use crate::files::blobs::{BlobReader, content, text};
use crate::model::unequal_workers::SamplesByWorker;

/// The samples that failed to import each module.
#[derive(Default)]
pub(in crate::analysis) struct FailedImports {
    by_module: BTreeMap<String, SamplesByWorker>,
}

impl FailedImports {
    pub(in crate::analysis) fn add(&mut self, sample: &ProblemSummary, report: &EvaluationReport) {
        if let Some(judge) = &sample.workers.evaluation
            && let Some(module) = report.deciding_failure().and_then(missing_module)
        {
            let judges = self.by_module.entry(module.to_owned()).or_default();
            *judges.entry(judge.clone()).or_default() += 1;
        }
    }

    /// Returns the failures whose module another judge has.
    pub(in crate::analysis) fn available_elsewhere(
        &self,
        run: &RunSummary,
        blobs: &dyn BlobReader,
    ) -> BTreeMap<String, SamplesByWorker> {
        let mut unproven = self.by_module.clone();
        let mut available = BTreeMap::new();

        for (spec, sample) in run.spec.problems.iter().zip(&run.problems) {
            let Some(judge) = &sample.workers.evaluation else {
                continue;
            };
            let may_have_one = unproven.values().any(|lacking| !lacking.contains_key(judge));
            if !may_have_one {
                continue;
            }
            let Some(program) = working_program(&spec.name, sample, blobs) else {
                continue;
            };

            for module in unconditional_imports(&program) {
                if unproven
                    .get(&module)
                    .is_some_and(|lacking| !lacking.contains_key(judge))
                {
                    available.extend(unproven.remove_entry(&module));
                }
            }
        }
        available
    }
}

/// Returns a sample's program, if it has passed a test and can be read.
fn working_program(name: &str, sample: &ProblemSummary, blobs: &dyn BlobReader) -> Option<String> {
    if !matches!(sample.outcome, ProblemOutcome::Judged { passed: 1.., .. }) {
        return None;
    }

    let program = sample.generation.as_ref()?.program.as_ref()?;
    let bytes = content(program, name, "final program", blobs).ok()?;
    Some(text(&bytes))
}

/// Lists the modules of the imports without indentation, and the packages that contain them.
fn unconditional_imports(program: &str) -> Vec<String> {
    let mut modules = Vec::new();
    for (_, line) in Lexer::python().statements(program) {
        let statement = line.split(';').next().unwrap_or_default();
        let clauses = match statement.split_once(' ') {
            Some(("import", list)) => list.split(',').collect(),
            Some(("from", rest)) => vec![rest],
            _ => continue,
        };

        for module in clauses
            .iter()
            .filter_map(|clause| clause.split_whitespace().next())
        {
            let packages = module.match_indices('.').map(|(end, _)| module[..end].to_owned());
            modules.extend(packages);
            modules.push(module.to_owned());
        }
    }
    modules
}
