//! Picks a variant's files out of a directory that `--problems` names, such as a download of the whole benchmark.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use roundhouse_dataset::benchmark::download::{VariantSource, files_in};
use roundhouse_dataset::{DatasetError, LoadedDataset, RowPurpose};
use roundhouse_proto::Digest;

use crate::data::problem_cache::ProblemCache;
use crate::messages::list::MessageList;
use crate::request::variant_data::VariantData;
use crate::spec::benchmark::BenchmarkChoice;

impl BenchmarkChoice {
    /// Returns the files of the variant that the user has named, if `paths` is one directory that has them all.
    pub fn variant_files_in(&self, paths: &[PathBuf]) -> Option<Vec<PathBuf>> {
        let [directory] = paths else { return None };
        let variant = self.benchmark.variants.named(self.named.as_deref()?)?;
        let patterns = match &variant.data {
            VariantSource::Files(patterns) => patterns.iter().map(String::as_str).collect(),
            VariantSource::Url { url, .. } => vec![url.rsplit('/').next()?],
        };
        // The problems of contest packages are the directories themselves.
        if self.benchmark.layouts()[0].packages.is_some() {
            return None;
        }

        let mut files = Vec::new();
        for pattern in patterns {
            let mut matching = files_in(directory, pattern);
            if matching.is_empty() {
                return None;
            }
            matching.sort();
            matching.retain(|path| !files.contains(path));
            files.extend(matching);
        }
        Some(files)
    }

    /// Lists the problems in the user's `paths`. `stored` is what the runs of the experiment have read.
    pub(super) fn list_given(
        &self,
        cache: &ProblemCache,
        paths: &[PathBuf],
        purpose: RowPurpose,
        stored: &BTreeSet<VariantData>,
        messages: &mut MessageList,
    ) -> Result<Arc<LoadedDataset>, DatasetError> {
        let list = |paths: &[PathBuf]| cache.list(purpose, paths, Some(self.benchmark));
        let Some(files) = self.variant_files_in(paths) else {
            return list(paths);
        };
        let variant = self.named.as_deref().unwrap_or_default();

        let of_variant = list(&files)?;
        let stored_digests: Vec<Digest> = stored
            .iter()
            .filter(|data| data.variant == variant && data.sha256 != of_variant.info.sha256)
            .map(|data| data.sha256)
            .collect();
        if !stored_digests.is_empty()
            && let Ok(whole) = list(paths)
            && stored_digests.contains(&whole.info.sha256)
        {
            messages.notice(format!(
                "this experiment began with all files in `{}`, and keeps them; a new experiment reads only those \
                 of `{variant}`",
                paths[0].display()
            ));
            return Ok(whole);
        }
        Ok(of_variant)
    }
}
