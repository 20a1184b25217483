//! Applies `--split`. A split is a part of the problems that are read, while a variant decides which files are read.

use std::collections::BTreeSet;

use super::SelectionError;
use crate::{Benchmark, LoadedDataset, ProblemHead};

/// Checks `--split` without any data, so that a mistake costs no download. `name` is the benchmark as the user wrote it.
///
/// # Errors
/// Fails if the benchmark cannot have this split.
pub fn check_split(benchmark: &Benchmark, name: &str, split: &str) -> Result<(), SelectionError> {
    let layout = &benchmark.layouts()[0];
    // Only their files show which splits contest packages have.
    if layout.packages.is_some() || layout.splits.contains_key(split) {
        return Ok(());
    }
    check_not_variant(benchmark, name, split)?;

    let variants = benchmark
        .variants
        .iter()
        .map(|(variant, _)| format!("{name}:{variant}"));
    Err(SelectionError::UnknownSplit {
        title: layout.title.clone(),
        split: split.to_owned(),
        known: layout.splits.keys().cloned().collect(),
        variants: variants.collect(),
    })
}

/// Applies `--split`.
pub(super) fn retain_split(
    selected: &mut Vec<&ProblemHead>,
    loaded: &LoadedDataset,
    split: &str,
) -> Result<(), SelectionError> {
    let Some(ids) = loaded.info.layout.splits.get(split).cloned() else {
        return retain_split_of_files(selected, loaded, split);
    };

    let candidates = selected.len();
    // An id may have a prefix, as in `Mbpp/11`.
    let number = |problem: &ProblemHead| problem.source_id.rsplit('/').next()?.parse().ok();
    selected.retain(|problem| number(problem).is_some_and(|number| ids.contains(&number)));

    if selected.is_empty() {
        return Err(SelectionError::NotInSplit { ids, candidates });
    }
    Ok(())
}

/// Applies a `--split` that is no range of ids.
fn retain_split_of_files(
    selected: &mut Vec<&ProblemHead>,
    loaded: &LoadedDataset,
    split: &str,
) -> Result<(), SelectionError> {
    let layout = &loaded.info.layout;
    let mut known: BTreeSet<&str> = loaded.problems.iter().flat_map(ProblemHead::splits).collect();
    if !known.contains(split) {
        if let Some(benchmark) = Benchmark::with_layout(layout) {
            check_not_variant(benchmark, &benchmark.name, split)?;
        }

        known.extend(layout.splits.keys().map(String::as_str));
        return Err(SelectionError::UnknownSplit {
            title: layout.title.clone(),
            split: split.to_owned(),
            known: known.into_iter().map(str::to_owned).collect(),
            variants: Vec::new(),
        });
    }

    selected.retain(|problem| problem.is_in(split));
    if selected.is_empty() {
        return Err(SelectionError::IdsOutsideSplit {
            split: split.to_owned(),
        });
    }
    Ok(())
}

fn check_not_variant(benchmark: &Benchmark, name: &str, split: &str) -> Result<(), SelectionError> {
    match benchmark.variants.named(split) {
        Some(_) => Err(SelectionError::SplitIsVariant {
            benchmark: name.to_owned(),
            split: split.to_owned(),
        }),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hint(name: &str, split: &str) -> Option<String> {
        let benchmark = Benchmark::named(name).expect("the benchmark is built in");
        check_split(benchmark, name, split).err()?.hint()
    }

    #[test]
    fn refusal_leads_to_the_variants() {
        for (name, split, expected) in [
            ("code_contests", "valid", "`--benchmark code_contests:valid`"),
            ("code_contests", "validation", "`code_contests:valid`"),
            ("mbpp", "sanitized", "`--benchmark mbpp:sanitized`"),
            ("mbpp", "valid", "`validation`"),
        ] {
            let hint = hint(name, split).unwrap_or_default();
            assert!(hint.contains(expected), "{name} {split}: {hint}");
        }
    }

    #[test]
    fn split_beats_a_variant_of_its_name() {
        assert_eq!(hint("mbpp", "test"), None);
    }
}
