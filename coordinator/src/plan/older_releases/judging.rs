//! Keeps the comparison of outputs with which an experiment began. Its runs must be comparable, and a method that runs
//! tests would be paid for again.

use std::collections::BTreeMap;

use roundhouse_core::run::RunSpec;
use roundhouse_proto::run::benchmark::ComparatorOrigin;

use super::OlderRuns;
use super::packages::InheritanceScope;
use crate::messages::list::MessageList;
use crate::plan::KnownRun;
use crate::spec::former_judging::{FormerJudging, former_comparator, names_checkers};

impl OlderRuns<'_> {
    /// Makes `spec` judge like the stored runs of its benchmark. `again` tells the user how to start anew.
    pub(super) fn keep_judging(&self, spec: &mut RunSpec, again: &str, messages: &mut MessageList) {
        // A retry judges like the run that it retries.
        if spec.parent.is_some() || spec.data_set.benchmark.comparator_origin != ComparatorOrigin::Benchmark {
            return;
        }
        let Some(former) = self.former_judging_for(spec) else {
            return;
        };

        let has_rules = !spec.data_set.benchmark.mended.is_empty();
        if has_rules || former_comparator(spec) != spec.evaluation.comparator {
            messages.notice(format!(
                "outputs are compared as in the stored runs, which an older release began; for today's rules, {again}"
            ));
        }
        former.apply_to(spec);
    }

    /// Returns the judging of the stored runs that an older release made with the benchmark and the comparator of `spec`.
    fn former_judging_for(&self, spec: &RunSpec) -> Option<FormerJudging> {
        let is_related = |run: &&KnownRun| {
            let is_in_scope = match self.scope {
                InheritanceScope::Experiment => true,
                InheritanceScope::Name => run.model == spec.session.model,
                InheritanceScope::SameRun => run.label.has_model_and_method_of(spec),
            };
            is_in_scope && run.title == spec.data_set.name
        };
        let related: Vec<&KnownRun> = self.all().filter(is_related).collect();

        // A run with the former rules may also have joined a newer experiment, as the replay of a recording.
        let first = related.iter().min_by_key(|run| run.started.unix_us)?;
        first.former_judging.as_ref()?;

        let comparator = former_comparator(spec).to_string();
        let mut stored = related
            .iter()
            .filter(|run| run.fingerprints.part("comparator") == Some(&comparator))
            .filter_map(|run| run.former_judging.as_ref());

        if !names_checkers(spec) {
            return stored
                .find(|judging| **judging == FormerJudging::Official)
                .cloned();
        }

        // The runs may have different problems.
        let mut all_checkers = BTreeMap::new();
        let mut first_warning = None;
        for judging in stored {
            if let FormerJudging::Checked { checkers, warning } = judging {
                all_checkers.extend(checkers.clone());
                first_warning.get_or_insert(warning);
            }
        }
        Some(FormerJudging::Checked {
            checkers: all_checkers,
            warning: first_warning?.clone(),
        })
    }
}
