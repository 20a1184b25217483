//! Resolves `--benchmark` to a benchmark, its variant, and the variant's files.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::{Context as _, bail};
use roundhouse_dataset::benchmark::download::{BenchmarkVariant, VariantSource, files_in};
use roundhouse_dataset::benchmark::protocol::BenchmarkProtocol;
use roundhouse_dataset::{Benchmark, LoadedDataset};
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::run::benchmark::BenchmarkRules;
use roundhouse_results::sentences::fill;
use roundhouse_runtime::log::MessageKind;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};
use roundhouse_text::number::bytes;
use roundhouse_text::quote::quoted;

use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::in_backticks;
use crate::data::hub::{DataFile, Hub, RemoteSource, remember};
use crate::messages::list::MessageList;
use crate::messages::note_language;

/// The manifest file that marks a directory as a benchmark.
const MANIFEST: &str = "benchmark.toml";

/// The maximum length of a variant's warning, in characters.
const WARNING_CHARS_MAX: usize = 250;

/// A benchmark as the user specified it: `NAME` or `DIR`, optionally followed by `:VARIANT`.
#[derive(Clone, Debug)]
pub struct BenchmarkChoice {
    /// The benchmark.
    pub benchmark: &'static Benchmark,
    /// The benchmark's directory, or `None` if it is built in.
    pub directory: Option<PathBuf>,
    /// The protocol in the wording that the user has chosen.
    pub(super) worded: Option<&'static BenchmarkProtocol>,
    /// The variant given after the colon.
    pub(super) named: Option<String>,
    /// Whether to use a variant hosted on the Hugging Face hub instead of the default variant. This is decided only
    /// once, because the cache may change during a command.
    prefers_hub: OnceLock<bool>,
}

/// The location of a variant's files.
#[derive(Clone, Copy, Debug)]
pub enum DataLocation<'a> {
    /// The files are in the benchmark's directory.
    Local(&'a Path, &'a [String]),
    /// The files are on a remote server.
    Remote(RemoteSource<'a>),
}

impl BenchmarkChoice {
    /// Resolves a benchmark argument. A built-in name takes precedence over a directory with the same name.
    ///
    /// # Errors
    /// Fails if the benchmark or variant does not exist, or if the benchmark's directory is invalid.
    pub fn parse(text: &str, messages: &mut MessageList) -> anyhow::Result<Self> {
        let (name, named) = split(text);
        let directory = Path::new(name);

        let choice = match Benchmark::named(name) {
            Some(benchmark) => {
                if has_manifest(name) {
                    messages.warning(format!(
                        "`{name}` is the built-in benchmark; for the directory of that name, write \
                         `./{name}`"
                    ));
                }
                Self::built_in(benchmark)
            }
            None if has_manifest(name) || (name.contains('/') && !directory.is_file()) => {
                // Leaking the benchmark is fine, because a command loads only one and uses it until the process exits.
                let benchmark = Box::leak(Box::new(Benchmark::read(directory)?));
                Self {
                    directory: Some(directory.to_owned()),
                    ..Self::built_in(benchmark)
                }
            }
            None => return Err(unknown(name)),
        };

        match named {
            Some(variant) => choice.with_variant(variant),
            None => Ok(choice.compiled_for_variant()),
        }
    }

    /// Like [`Self::parse`], but for the value of an optional flag.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::parse`].
    pub fn from_flag(text: Option<&str>, messages: &mut MessageList) -> anyhow::Result<Option<Self>> {
        text.map(|text| Self::parse(text, messages)).transpose()
    }

    /// Selects a built-in benchmark with its default variant.
    pub fn built_in(benchmark: &'static Benchmark) -> Self {
        Self {
            benchmark,
            directory: None,
            worded: None,
            named: None,
            prefers_hub: OnceLock::new(),
        }
    }

    /// Resolves the benchmark and the problem paths. The positional argument `data` can specify either of them.
    ///
    /// A single argument is treated as a benchmark if it is a benchmark directory, or if it resembles the name of a
    /// built-in benchmark and no such file exists.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::parse`].
    pub fn from_arguments<'p>(
        flag: Option<&str>,
        data: &'p [PathBuf],
        problems: &'p [PathBuf],
        messages: &mut MessageList,
    ) -> anyhow::Result<(Option<Self>, &'p [PathBuf])> {
        if flag.is_none()
            && let [only] = data
            && let Some(text) = only.to_str()
        {
            let (name, _) = split(text);
            let is_benchmark = has_manifest(name)
                || (!only.exists() && similar(name, Benchmark::built_in_names()).is_some());
            if is_benchmark {
                return Ok((Some(Self::parse(text, messages)?), &[]));
            }
        }

        let choice = Self::from_flag(flag, messages)?;
        let paths = if data.is_empty() { problems } else { data };
        Ok((choice, paths))
    }

    /// Selects a variant of the benchmark.
    ///
    /// # Errors
    /// Fails if the variant does not exist, or if a different variant was already specified.
    pub fn with_variant(mut self, variant: &str) -> anyhow::Result<Self> {
        if let Some(other) = &self.named
            && other != variant
        {
            return Err(usage(format!(
                "both `{other}` and {} are named as the variant",
                quoted(variant)
            )));
        }

        if self.benchmark.variants.named(variant).is_some() {
            self.named = Some(variant.to_owned());
            return Ok(self.compiled_for_variant());
        }

        let name = self.name();
        let variant_names = self.benchmark.variants.iter().map(|(name, _)| name);
        let all = in_backticks(variant_names.clone());
        let hint = if all.is_empty() {
            "it has no variants; leave out the colon".to_owned()
        } else if let Some(near) = similar(variant, variant_names) {
            format!("did you mean `{name}:{near}`? Its variants are {all}")
        } else {
            format!("its variants are {all}")
        };
        Err(usage(format!("`{name}` has no variant {}", quoted(variant))).hint(hint))
    }

    /// Returns the name or directory, in the form that `--benchmark` accepts.
    pub fn name(&self) -> String {
        match &self.directory {
            Some(directory) => directory.display().to_string(),
            None => self.benchmark.name.clone(),
        }
    }

    /// Returns the variant to read: the one that the user specified, or else the default. Users of a Hugging Face
    /// mirror often cannot reach any other host. For them, the default is a variant hosted on the hub, unless the
    /// normal default is already cached. The same applies offline if only the variant on the hub is cached.
    pub fn variant(&self, hub: &Hub) -> Option<(&'static str, &'static BenchmarkVariant)> {
        let (name, variant) = self.named_or_default()?;
        let is_elsewhere = |variant: &BenchmarkVariant| matches!(variant.data, VariantSource::Url { .. });
        let may_switch = self.named.is_none() && is_elsewhere(variant) && self.benchmark.download.is_some();
        let on_hub = self
            .benchmark
            .variants
            .iter()
            .find(|(_, other)| !is_elsewhere(other));

        if may_switch && let Some((hub_name, hub_variant)) = on_hub {
            let prefers_hub = *self.prefers_hub.get_or_init(|| {
                self.is_missing(hub, variant)
                    && (hub.is_mirror() || (hub.is_offline && !self.is_missing(hub, hub_variant)))
            });
            if prefers_hub {
                return Some((hub_name, hub_variant));
            }
        }

        Some((name, variant))
    }

    /// Whether a variant's files would have to be downloaded.
    fn is_missing(&self, hub: &Hub, variant: &BenchmarkVariant) -> bool {
        match self.place(variant) {
            DataLocation::Local(..) => false,
            DataLocation::Remote(source) => hub.cached(source).is_none(),
        }
    }

    /// Returns the protocol of the specified or default variant.
    pub fn protocol(&self) -> Option<&'static BenchmarkProtocol> {
        let variant = self.named_or_default().map(|(name, _)| name);
        self.worded.or_else(|| self.benchmark.protocol(variant))
    }

    /// Like [`Self::variant`], but also adds notes and warnings about the variant. Used by commands that go on to
    /// read the variant's data.
    ///
    /// # Errors
    /// Fails if the benchmark specifies no data.
    pub fn announce_variant(
        &self,
        hub: &Hub,
        messages: &mut MessageList,
    ) -> anyhow::Result<(&'static str, &'static BenchmarkVariant)> {
        let name = self.name();
        if let Some(packages) = &self.benchmark.layouts()[0].packages
            && let Some(source) = &packages.source
        {
            let source = one_line(source, MESSAGE_CHARS_MAX);
            return Err(usage(format!("the problems of `{name}` cannot be downloaded by name")).hint(source));
        }

        let (chosen, variant) = self.variant(hub).ok_or_else(|| self.no_variant_error())?;
        if let Some((usual, _)) = self.named_or_default()
            && usual != chosen
        {
            let why = if hub.is_mirror() {
                "`HF_ENDPOINT` names a mirror"
            } else {
                "`HF_HUB_OFFLINE` is set"
            };
            messages.note(format!(
                "using `{name}:{chosen}`, because {why} and the usual variant `{name}:{usual}` is \
                 neither on the hub nor in the cache"
            ));
        }

        self.warn_of(chosen, variant, messages);
        Ok((chosen, variant))
    }

    /// Returns the error for a benchmark that has no default variant, or no variants at all.
    fn no_variant_error(&self) -> anyhow::Error {
        let name = self.name();
        let mut variants = self.benchmark.variants.iter().map(|(name, _)| name);
        let all = in_backticks(variants.clone());

        match variants.next() {
            Some(first) => usage(format!("the benchmark `{name}` has no default variant")).hint(format!(
                "choose one, as in `{name}:{first}`; its variants are {all}"
            )),
            None if self.directory.is_none() => usage(format!("the benchmark `{name}` names no data"))
                .hint("name your copy of it with `--problems PATH`"),
            None => usage(format!("the benchmark `{name}` names no data")).hint(format!(
                "name its files with `--problems PATH`, or in the table `[variants]` of its `{MANIFEST}`"
            )),
        }
    }

    /// Returns the location of a variant's files.
    pub fn place<'a>(&'a self, variant: &'a BenchmarkVariant) -> DataLocation<'a> {
        let download = variant.download.as_ref().or(self.benchmark.download.as_ref());
        match (&variant.data, download) {
            (VariantSource::Url { url, sha256, bytes }, _) => DataLocation::Remote(RemoteSource::Url {
                url,
                sha256: *sha256,
                bytes: *bytes,
            }),
            (VariantSource::Files(files), Some(download)) => DataLocation::Remote(RemoteSource::Repository {
                name: &download.repository,
                revision: &download.revision,
                files,
            }),
            (VariantSource::Files(files), None) => {
                DataLocation::Local(self.directory.as_deref().unwrap_or(Path::new("")), files)
            }
        }
    }

    /// Whether a command with these `--problems` paths will need to download anything, given what is already cached.
    pub fn needs_download(&self, problems: &[PathBuf]) -> bool {
        let hub = Hub::from_environment();
        let Some((_, variant)) = self.variant(&hub) else {
            return false;
        };
        problems.is_empty() && self.is_missing(&hub, variant)
    }

    /// Returns the variant's verified files, downloading them if necessary.
    ///
    /// # Errors
    /// Fails if the benchmark specifies no data, or if a missing file cannot be downloaded.
    pub fn files(&self, hub: &Hub, messages: &mut MessageList) -> anyhow::Result<Vec<PathBuf>> {
        let (name, variant) = self.announce_variant(hub, messages)?;
        let title = format!("`{}:{name}`", self.name());

        let files = match self.place(variant) {
            DataLocation::Local(directory, files) => local(directory, files),
            DataLocation::Remote(source) => self.locate(hub, variant, source, messages).and_then(|files| {
                messages.flush();
                hub.download(&title, files.iter())?;
                remember(&files);
                Ok(files.iter().map(DataFile::path).collect())
            }),
        };
        files.with_context(|| format!("get the problems of {title}"))
    }

    /// Calls [`Hub::locate`] for a variant's source. Adds a benchmark-specific hint to errors, and warns if the files
    /// are unexpectedly small.
    ///
    /// # Errors
    /// Fails in the same cases as [`Hub::locate`].
    pub fn locate(
        &self,
        hub: &Hub,
        variant: &BenchmarkVariant,
        source: RemoteSource<'_>,
        messages: &mut MessageList,
    ) -> anyhow::Result<Vec<DataFile>> {
        messages.flush();
        let files = hub
            .locate(source)
            .map_err(|error| self.with_local_files_hint(error, variant))?;

        let total_bytes = files.iter().map(|file| file.bytes).fold(0, u64::saturating_add);
        if self.directory.is_none()
            && let Some(stated) = variant.bytes
            && total_bytes < stated / 2
        {
            messages.warning(format!(
                "the files of this variant of `{}` should have about {}, but have only {}; tests may be \
                 missing",
                self.name(),
                bytes(stated),
                bytes(total_bytes)
            ));
        }
        Ok(files)
    }

    /// Adds a hint to a download error if the benchmark's directory has some of the variant's files.
    fn with_local_files_hint(&self, error: anyhow::Error, variant: &BenchmarkVariant) -> anyhow::Error {
        if let Some(directory) = &self.directory
            && let VariantSource::Files(files) = &variant.data
            && files
                .iter()
                .any(|file| local(directory, std::slice::from_ref(file)).is_ok())
        {
            return Diagnostic::new(format!("{error:#}"))
                .hint(format!(
                    "to use the files in `{}`, remove the table `[download]` from its `{MANIFEST}`",
                    directory.display()
                ))
                .into();
        }
        error
    }

    /// Returns the benchmark name and rules to record in the results when the benchmark's own files ([`Self::files`])
    /// are used. `problems` is the number of problems in those files.
    pub fn naming_of_own(&self, hub: &Hub, problems: u32, messages: &mut MessageList) -> BenchmarkRules {
        let variant = self
            .variant(hub)
            .filter(|(name, variant)| self.has_count(name, variant, problems, messages));
        BenchmarkRules {
            has_own_files: variant.is_some(),
            ..self.naming(variant)
        }
    }

    /// Returns the benchmark name and rules to record in the results when user-supplied files are used. `problems` is
    /// the number of problems in those files.
    ///
    /// The number of problems is the only clue to which variant the files hold. Unless the user specified the variant,
    /// it is therefore recognised only if no other variant has the same number of problems.
    pub fn naming_of_given(&self, problems: u32, messages: &mut MessageList) -> BenchmarkRules {
        let variants = self.benchmark.variants.iter();
        let alike = variants.filter(|(_, variant)| variant.problems == Some(problems));
        // A variant that adds examples or checkers has the rows of another one.
        let has_own_rows =
            |variant: &BenchmarkVariant| variant.examples.is_none() && variant.checkers.is_none();
        let alike = alike.filter(|(_, variant)| variant.is_default || has_own_rows(variant));
        let is_identifiable = self.named.is_some() || alike.count() == 1;

        // Check the count first, so that its warning also appears for a variant that cannot be identified.
        if let Some((name, variant)) = self.named_or_default()
            && self.has_count(name, variant, problems, messages)
            && is_identifiable
        {
            self.warn_of(name, variant, messages);
            return self.naming(Some((name, variant)));
        }
        self.naming(None)
    }

    /// If the user's rows appear to belong to a different built-in benchmark, returns the benchmark name and rules to
    /// record in the results. Otherwise returns `None`.
    ///
    /// For example, HumanEval and HumanEval+ have the same fields and the same number of problems, but different tests.
    pub fn naming_of_mismatched(
        &self,
        loaded: &LoadedDataset,
        messages: &mut MessageList,
    ) -> Option<BenchmarkRules> {
        if self.directory.is_some() || !self.benchmark.is_recognised() {
            return None;
        }

        let title = &self.benchmark.title;
        let detected = loaded.detected_layout()?;
        // A suggested benchmark has a warning of its own.
        let is_suggested = loaded
            .suggested
            .is_some_and(|suggested| suggested.title == detected.title);
        if detected.title == *title || is_suggested {
            return None;
        }

        let text = format!(
            "the rows look like those of {}, so the score may not be one of {title}",
            detected.title
        );
        messages.warning(&text);
        Some(BenchmarkRules {
            warning: Some(text),
            ..self.naming(None)
        })
    }

    fn naming(&self, variant: Option<(&str, &BenchmarkVariant)>) -> BenchmarkRules {
        let name = self.name();
        let mut rules = BenchmarkRules {
            has_own_harness: self.directory.is_some() && !name.contains('/'),
            ..BenchmarkRules::default()
        };

        match variant {
            Some((variant_name, variant)) => {
                rules.name = Some(format!("{name}:{variant_name}"));
                rules.warning = warning_of(variant);
            }
            None => {
                rules.name = Some(name);
                rules.rules_of_variant = self.named.clone();
            }
        }
        rules
    }

    /// Makes the variant's name available to the benchmark's templates.
    fn compiled_for_variant(mut self) -> Self {
        if let Some((name, _)) = self.named_or_default() {
            self.benchmark = self.benchmark.for_variant(name).unwrap_or(self.benchmark);
        }
        self
    }

    /// Returns the specified or default variant, whose rules apply to the `--problems` files.
    pub fn named_or_default(&self) -> Option<(&'static str, &'static BenchmarkVariant)> {
        let mut variants = self.benchmark.variants.iter();
        match &self.named {
            Some(named) => variants.find(|(name, _)| named == name),
            None => variants.find(|(_, variant)| variant.is_default),
        }
    }

    /// Whether the variant has `found` problems, or states no number. Warns if it states another one.
    fn has_count(
        &self,
        name: &str,
        variant: &BenchmarkVariant,
        found: u32,
        messages: &mut MessageList,
    ) -> bool {
        let Some(expected) = variant.problems.filter(|expected| *expected != found) else {
            return true;
        };

        let full_name = format!("{}:{name}", self.name());
        let template = note_language::texts().notes.other_problem_count;
        messages.warning(fill(template, &[&full_name, &expected, &found]));
        false
    }

    fn warn_of(&self, name: &str, variant: &BenchmarkVariant, messages: &mut MessageList) {
        match (warning_of(variant), &self.directory) {
            (Some(text), Some(_)) => messages.warning(format!("`{}:{name}`: {text}", self.name())),
            // The user cannot mend a built-in benchmark, and the reports repeat its caveat beside the score.
            (Some(text), None) => {
                messages.notice(format!("`{}:{name}`: {text}", self.name()));
                messages.set_kind(MessageKind::Routine);
            }
            (None, _) => {}
        }
    }
}

fn warning_of(variant: &BenchmarkVariant) -> Option<String> {
    let text = variant.warning.as_deref().filter(|text| !text.trim().is_empty());
    text.map(|text| one_line(text, WARNING_CHARS_MAX))
}

/// Expands `files` to paths under `directory`. The order follows `files`, and the matches for each pattern are sorted.
fn local(directory: &Path, files: &[String]) -> anyhow::Result<Vec<PathBuf>> {
    let root = directory.canonicalize()?;
    let mut all = Vec::new();
    for file in files {
        let mut paths = files_in(directory, file);
        if paths.is_empty() {
            bail!("no file in `{}` matches {}", directory.display(), quoted(file));
        }

        // Reject symlinks that point outside the directory, because a benchmark may be untrusted and its rows are sent
        // to a model.
        let is_inside = |path: &PathBuf| path.canonicalize().is_ok_and(|path| path.starts_with(&root));
        if !paths.iter().all(is_inside) {
            bail!(
                Diagnostic::new(format!(
                    "{} is a link to a file outside `{}`",
                    quoted(file),
                    directory.display()
                ))
                .hint("name such files with `--problems PATH`")
            );
        }

        paths.sort();
        paths.retain(|path| !all.contains(path));
        all.extend(paths);
    }
    Ok(all)
}

/// Returns the value of `--benchmark` that gives the rules of a run, as `NAME` or `NAME:VARIANT`.
pub fn recorded_name(rules: &BenchmarkRules) -> Option<String> {
    let name = rules.name.as_ref()?;
    match &rules.rules_of_variant {
        Some(variant) => Some(format!("{name}:{variant}")),
        None => Some(name.clone()),
    }
}

/// Splits `NAME:VARIANT` into the benchmark and the variant. A directory name may itself contain a colon.
pub fn split(text: &str) -> (&str, Option<&str>) {
    match text.rsplit_once(':') {
        Some((name, variant)) if !has_manifest(text) && !variant.contains('/') => (name, Some(variant)),
        Some(_) | None => (text, None),
    }
}

/// Whether a directory is a benchmark.
pub fn has_manifest(directory: &str) -> bool {
    !directory.is_empty() && Path::new(directory).join(MANIFEST).exists()
}

/// Returns the error for a name that is neither a built-in benchmark nor a benchmark directory.
pub fn unknown(name: &str) -> anyhow::Error {
    let all = in_backticks(Benchmark::built_in_names());
    let hint = match similar(name, Benchmark::built_in_names()) {
        Some(near) => format!("did you mean `{near}`? The built-in benchmarks are {all}"),
        None if Path::new(name).exists() => {
            format!(
                "`--benchmark` takes a directory with a `{MANIFEST}`; name files of problems with \
                 `--problems`"
            )
        }
        None => format!("the built-in benchmarks are {all}"),
    };
    usage(format!("unknown benchmark {}", quoted(name))).hint(hint)
}

/// Suggests the closest name to `text`, such as `mbpp+` for `MbppPlus`, or `v6` for `release_v6`.
pub(crate) fn similar<'n>(text: &str, names: impl Iterator<Item = &'n str>) -> Option<&'n str> {
    let normalize = |text: &str| {
        text.to_lowercase()
            .replace("plus", "+")
            .replace(['-', '_', ' '], "")
    };
    let text = normalize(text);

    let candidates = names.filter_map(|name| {
        let normalized = normalize(name);
        let distance = strsim::damerau_levenshtein(&text, &normalized);
        let is_typo = distance <= normalized.len() / 4;
        let is_abbreviation = !text.is_empty() && normalized.starts_with(&text);
        let has_extra_prefix = text.ends_with(&normalized) && !text.contains('/');
        (is_typo || is_abbreviation || has_extra_prefix).then_some((distance, name))
    });
    candidates.min().map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    #[test]
    fn misspelled_names_get_suggestions() {
        for (text, near) in [
            ("MbppPlus", Some("mbpp+")),
            ("human-eval", Some("humaneval")),
            ("humanevl+", Some("humaneval+")),
            ("codecontests", Some("code_contests")),
            ("livecode", Some("livecodebench")),
            ("humaneval.jsonl", None),
            ("data/apps", None),
            ("swebench", None),
        ] {
            assert_eq!(similar(text, Benchmark::built_in_names()), near, "{text}");
        }
        assert_eq!(
            BenchmarkChoice::parse("livecodebench:release_v5", &mut MessageList::default())
                .unwrap_err()
                .to_string(),
            "`livecodebench` has no variant `release_v5`\n\
             hint: did you mean `livecodebench:v5`? Its variants are `v1`, `v2`, `v3`, `v4`, `v5`, `v5_2407_2412`, \
             `v5_2408_2502`, `v5_2410_2502`, `v5_only`, `v6`, `v6_2408_2505`, `v6_2502_2505`, `v6_only`"
        );
        assert_eq!(
            BenchmarkChoice::parse("mbpp:sanitised", &mut MessageList::default())
                .unwrap_err()
                .to_string(),
            "`mbpp` has no variant `sanitised`\n\
             hint: did you mean `mbpp:sanitized`? Its variants are `sanitized`, `test`"
        );
    }

    #[test]
    fn variant_is_recorded_only_if_problem_count_matches() {
        for (text, problems, name) in [
            ("livecodebench", 1055, "livecodebench:v6"),
            ("livecodebench:v6", 175, "livecodebench"),
            ("livecodebench", 880, "livecodebench"),
            ("livecodebench:v5", 880, "livecodebench:v5"),
            ("humaneval+", 164, "humaneval+"),
            ("humaneval+:hub", 164, "humaneval+:hub"),
        ] {
            let naming = BenchmarkChoice::parse(text, &mut MessageList::default())
                .unwrap()
                .naming_of_given(problems, &mut MessageList::default());
            assert_eq!(naming.name.unwrap(), name, "{text}");
        }
    }

    #[test]
    fn built_in_benchmarks_are_licensed_cited_and_pinned() {
        let for_own_files = ["humaneval-et", "leetcode", "mbpp-et", "training"];
        let downloadable = Benchmark::built_in()
            .filter(|benchmark| !for_own_files.contains(&benchmark.name.as_str()))
            .filter(|benchmark| benchmark.layouts()[0].packages.is_none());
        for benchmark in downloadable {
            let revision = benchmark
                .download
                .as_ref()
                .map(|download| download.revision.len());
            let is_pinned = |(_, variant): (_, &BenchmarkVariant)| {
                revision == Some(40) || matches!(variant.data, VariantSource::Url { .. })
            };
            let is_described = benchmark.license.is_some() && benchmark.citation.is_some();
            let mut variants = benchmark.variants.iter().peekable();
            assert!(
                is_described && variants.peek().is_some() && variants.all(is_pinned),
                "{}",
                benchmark.name
            );
        }
    }
}
