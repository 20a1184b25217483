//! Keeps a local experiment from paying for the baseline of external methods that do not work.

use super::experiment::OpenExperiment;
use super::planning::PlannedRun;
use super::stored::directory::read_status;

impl OpenExperiment<'_> {
    /// Returns the runs in the order of their turns. A baseline of external methods comes after the last of them.
    pub(super) fn in_order(&self) -> Vec<&PlannedRun> {
        let mut runs: Vec<(usize, &PlannedRun)> = self.runs().iter().enumerate().collect();
        runs.sort_by_key(|&(index, run)| {
            let place = self.awaited_methods(run).into_iter().fold(index, usize::max);
            (place, place > index)
        });
        runs.into_iter().map(|(_, run)| run).collect()
    }

    /// Whether `run` is a baseline whose methods are all broken. They must have had their turns.
    pub(super) fn is_useless_baseline(&self, run: &PlannedRun) -> anyhow::Result<bool> {
        let methods = self.awaited_methods(run);
        for &method in &methods {
            let status = read_status(&self.dir.join(&self.runs()[method].step.run.name))?;
            if status.is_some_and(|status| !status.state.has_broken_method(status.progress.answers)) {
                return Ok(false);
            }
        }
        Ok(!methods.is_empty())
    }

    /// Returns the indices of the methods whose baseline is `run`, if all of them are external.
    fn awaited_methods(&self, run: &PlannedRun) -> Vec<usize> {
        let runs = self.runs();
        let is_external = |&method: &usize| runs[method].request.options.method.file().is_some();

        for (&baseline, methods) in &self.plan.baselines {
            if runs[baseline].step.run.name == run.step.run.name && methods.iter().all(is_external) {
                return methods.iter().copied().collect();
            }
        }
        Vec::new()
    }
}
