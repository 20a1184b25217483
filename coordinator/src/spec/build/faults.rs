//! Finds the known faulty problems of a [`RunDraft`], and the variant whose checkers mend them.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_dataset::Benchmark;
use roundhouse_proto::KnownFault;
use roundhouse_proto::run::benchmark::VariantWithCheckers;

use super::RunDraft;
use crate::spec::benchmark::split;

impl RunDraft<'_> {
    /// Returns the selected problems that the benchmark lists as faulty. A checker of a problem's own may have mended it.
    pub(super) fn faulty(&self) -> BTreeMap<String, KnownFault> {
        let Some(benchmark) = self.source.named else {
            return BTreeMap::new();
        };
        let name = self.source.benchmark.name.as_deref();
        let variant = name
            .and_then(|name| name.rsplit_once(':'))
            .map(|(_, variant)| variant);

        let mut faulty = BTreeMap::new();
        for (problem, _) in &self.stored {
            if problem.comparator.is_none()
                && let Some(fault) = benchmark.fault_of(variant, &problem.source_id)
            {
                faulty.insert(problem.source_id.clone(), fault.clone());
            }
        }
        faulty
    }

    /// Returns the variant that has checkers for selected problems that lack one in this run. The benchmark may be one
    /// that was only recognised from the rows.
    pub(super) fn variant_with_checkers(&self) -> Option<VariantWithCheckers> {
        // Judging again keeps `--comparator`, and that flag would replace the checkers.
        let layout = &self.loaded.info.layout;
        if self.rules.comparator != layout.comparator {
            return None;
        }

        let benchmark = self.source.named.or_else(|| Benchmark::with_layout(layout))?;
        let (variant, checked_layout) = benchmark.variant_with_checkers()?;

        let mut problems = BTreeSet::new();
        for (problem, _) in &self.stored {
            if problem.comparator.is_none() && checked_layout.has_checker_for(&problem.source_id) {
                problems.insert(problem.source_id.clone());
            }
        }
        if problems.is_empty() {
            return None;
        }

        let (name, _) = split(self.source.benchmark.name.as_ref().unwrap_or(&benchmark.name));
        Some(VariantWithCheckers {
            name: format!("{name}:{variant}"),
            problems,
        })
    }
}
