//! Loads a directory with a `benchmark.toml` into a validated [`Benchmark`].
//!
//! The built-in benchmarks are in `benchmarks/`, and `docs/reference/benchmark-toml.md` describes the keys.
//! A benchmark is pure data: its templates only produce text, and its harness is only stored for use in the sandbox.
//! This module never runs a command or reads a file outside the benchmark's directory.

mod built_in;
mod checkers;
pub mod download;
pub mod environment;
mod error;
mod examples;
mod extension;
mod faulty;
pub(crate) mod files;
mod layout;
pub(crate) mod manifest;
pub mod protocol;
mod recognition;
pub(crate) mod template;
pub mod wording;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use roundhouse_proto::{Comparator, KnownFault};
use serde::Deserialize as _;
use toml::de::{DeTable, Deserializer};

pub(crate) use self::built_in::BenchmarkOutline;
use self::download::{BenchmarkVariants, DownloadSource};
pub use self::error::BenchmarkError;
use self::error::{ManifestError, ensure};
use self::faulty::KnownFaults;
use self::files::{BenchmarkFiles, FileSource, MANIFEST};
pub use self::layout::RowLayout;
pub(crate) use self::layout::{RowMapping, TestForm, TestSource};
use self::manifest::BenchmarkManifest;
use self::protocol::{BenchmarkProtocol, CODER, ProtocolsByVariant};
pub(crate) use self::recognition::LayoutChoice;
use self::wording::Wording;
use crate::judging::RuleSource;

/// A benchmark: where its data is, what its rows mean, and how programs are judged and scored.
#[derive(Debug)]
pub struct Benchmark {
    /// The name of the benchmark's directory.
    pub name: String,
    /// The name shown in reports.
    pub title: String,
    /// The licence of the benchmark's data.
    pub license: Option<String>,
    /// The publication to cite.
    pub citation: Option<String>,
    /// Where to download the data from.
    pub download: Option<DownloadSource>,
    /// The benchmark's named subsets or releases.
    pub variants: BenchmarkVariants,
    /// The published wordings of its prompts, by name.
    pub wordings: BTreeMap<String, Wording>,
    protocols: ProtocolsByVariant,
    faulty: KnownFaults,
    /// The supported row layouts, with the main layout first.
    layouts: Vec<Arc<RowLayout>>,
    files: BenchmarkFiles,
    /// A cache of the benchmarks compiled by [`Self::for_variant`].
    by_variant: BTreeMap<String, OnceLock<Self>>,
}

impl Benchmark {
    /// Reads the benchmark in a directory.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid. The error includes the key and the line number.
    pub fn read(directory: &Path) -> Result<Self, BenchmarkError> {
        let (name, files) = BenchmarkFiles::in_directory(directory)?;
        Self::from_files(&name, files)
    }

    /// Builds a user's benchmark from the text of a `benchmark.toml` that names no file of its own.
    pub(crate) fn from_text(text: String) -> Result<Self, BenchmarkError> {
        let mut files = BenchmarkFiles::new(FileSource::Directory {
            given: PathBuf::new(),
            resolved: PathBuf::new(),
        });
        files.texts.insert(MANIFEST.to_owned(), text);
        Self::from_files("draft", files)
    }

    /// Returns the built-in benchmark that the key `extends` names.
    pub fn extended(&self) -> Option<&'static Self> {
        self.files.extended
    }

    /// Returns the variant that the templates are compiled for, unless that is the default.
    pub(crate) fn chosen_variant(&self) -> Option<&str> {
        let name = self.files.variant.as_deref()?;
        (!self.variants.named(name)?.is_default).then_some(name)
    }

    /// Returns the name and the chosen variant, as `--benchmark` takes them.
    pub(crate) fn full_name(&self) -> String {
        match self.chosen_variant() {
            Some(variant) => format!("{}:{variant}", self.name),
            None => self.name.clone(),
        }
    }

    /// Returns this benchmark with the template variable `variant` set to the given name, or None if there is no such
    /// variant.
    pub fn for_variant(&self, variant: &str) -> Option<&Self> {
        let compile = || {
            let mut files = self.files.clone();
            files.variant = Some(variant.to_owned());
            Self::from_files(&self.name, files).expect("the same texts had no mistake")
        };
        Some(self.by_variant.get(variant)?.get_or_init(compile))
    }

    /// Returns the contents of `benchmark.toml` and of all files that it references, keyed by relative path.
    pub fn files(&self) -> &BTreeMap<String, String> {
        &self.files.texts
    }

    /// Returns how the benchmark's official harness prompts a model. `variant` is the selected variant, if any. Returns
    /// None if the benchmark does not define a protocol.
    pub fn protocol(&self, variant: Option<&str>) -> Option<&BenchmarkProtocol> {
        self.protocols.get(variant.unwrap_or_default())
    }

    /// Returns the fault that the benchmark lists for a problem. `variant` is the one that the data matches, if any. The
    /// id may lack the benchmark's `id_prefix`.
    pub fn fault_of(&self, variant: Option<&str>, id: &str) -> Option<&KnownFault> {
        self.listed(variant, id).map(|(_, fault)| fault)
    }

    /// Returns the statement rule that the benchmark lists for a problem. The arguments are those of [`Self::fault_of`].
    pub fn statement_rule_of(&self, variant: Option<&str>, id: &str) -> Option<RuleSource> {
        let (listed_id, _) = self.listed(variant, id)?;
        self.faulty.rule_of(listed_id)
    }

    /// Whether some problem of `variant` has a statement rule.
    pub fn has_statement_rules(&self, variant: Option<&str>) -> bool {
        self.has_list_for(variant) && self.faulty.has_rules()
    }

    /// Returns the comparator for rows that were recognised as having `layout`, although no benchmark was named. One id
    /// from the benchmark's list shows that they are its published problems, and not a user's own.
    pub fn comparator_for_recognised<'i>(
        layout: &Arc<RowLayout>,
        mut ids: impl Iterator<Item = &'i str>,
    ) -> Comparator {
        let Some(benchmark) = Self::with_layout(layout) else {
            return layout.comparator;
        };

        if let Some(comparator) = layout.own_rows_comparator
            && !ids.any(|id| benchmark.fault_of(None, id).is_some())
        {
            return comparator;
        }

        let prescribed = benchmark.protocol(None).and_then(|protocol| protocol.comparator);
        prescribed.unwrap_or(layout.comparator)
    }

    /// Returns a problem's entry in the list of faulty problems, and the id that it has there.
    fn listed(&self, variant: Option<&str>, id: &str) -> Option<(&String, &KnownFault)> {
        if !self.has_list_for(variant) {
            return None;
        }

        self.faulty.by_id.get_key_value(id).or_else(|| {
            let prefix = self.layouts[0].id_prefix.as_ref()?;
            self.faulty.by_id.get_key_value(&format!("{prefix}{id}"))
        })
    }

    fn has_list_for(&self, variant: Option<&str>) -> bool {
        let only_variant = self.faulty.variant.as_deref();
        only_variant.is_none() || only_variant == variant
    }

    /// Returns the row layouts that the benchmark supports.
    pub fn layouts(&self) -> &[Arc<RowLayout>] {
        &self.layouts
    }

    /// Whether its rows can be recognised without `--benchmark`.
    pub fn is_recognised(&self) -> bool {
        let layout = &self.layouts[0];
        layout.recognize.is_some() && !layout.is_only_suggested()
    }

    fn from_files(name: &str, mut files: BenchmarkFiles) -> Result<Self, BenchmarkError> {
        let path = files.path_of(MANIFEST);
        let text = files.text(MANIFEST).map_err(|source| BenchmarkError::Read {
            path: path.clone(),
            source,
        })?;
        let located = |mistake: ManifestError| mistake.located(path.clone(), &text);
        let mut keys = DeTable::parse(&text).map_err(|error| located(error.into()))?;
        // Only a user's benchmark can extend another one.
        if files.directory().is_some() {
            files.extended = extension::resolve(keys.get_mut()).map_err(located)?;
        }
        let manifest = BenchmarkManifest::deserialize(Deserializer::from(keys))
            .map_err(|error| located(error.into()))?;

        let faulty = match &manifest.faulty {
            Some(key) => KnownFaults::read(key, &manifest.variants, &mut files, located)?,
            None => KnownFaults::default(),
        };

        let wordings_key = manifest.wordings.clone();
        let mut benchmark = Self::checked(name, manifest, faulty, files).map_err(located)?;

        if let Some(key) = &wordings_key {
            let has_one_prompt =
                |protocol: &BenchmarkProtocol| protocol.prompts.templates.contains_key(CODER);
            let has_prompts = benchmark.protocol(None).is_some_and(has_one_prompt);
            ensure(has_prompts, key, "expected a `[protocol]` with a `prompt`").map_err(located)?;

            let files = &mut benchmark.files;
            let list = files.named_by(key, key.get_ref()).map_err(located)?;
            let path = files.path_of(key.get_ref());

            // Inherited wordings name the templates of their own benchmark.
            let variant = files.template_variant().unwrap_or_default().to_owned();
            let mut inherited_files = files.origin_of(key).map(|extended| extended.files.clone());
            let templates = inherited_files.as_mut().unwrap_or(files);
            benchmark.wordings =
                wording::parse(&list, &variant, templates).map_err(|mistake| mistake.located(path, &list))?;
        }
        Ok(benchmark)
    }

    fn checked(
        name: &str,
        manifest: BenchmarkManifest,
        faulty: KnownFaults,
        mut files: BenchmarkFiles,
    ) -> Result<Self, ManifestError> {
        let layouts = layout::build_all(name, &manifest, &mut files)?;
        let protocols = protocol::build_all(&manifest, &mut files)?;
        let by_variant = manifest
            .variants
            .iter()
            .map(|(name, _)| (name.to_owned(), OnceLock::new()))
            .collect();

        Ok(Self {
            protocols,
            wordings: BTreeMap::new(),
            faulty,
            name: name.to_owned(),
            title: layouts[0].title.clone(),
            license: manifest.license,
            citation: manifest.citation,
            download: manifest.download,
            by_variant,
            variants: manifest.variants,
            layouts: layouts.into_iter().map(Arc::new).collect(),
            files,
        })
    }
}

#[cfg(test)]
mod tests;
