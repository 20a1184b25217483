//! The inputs of a run: the model and the problems that [`crate::spec::model_source`] selects.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use jiff::civil::Date;
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_dataset::benchmark::download::BenchmarkVariant;
use roundhouse_dataset::benchmark::protocol::BenchmarkProtocol;
use roundhouse_dataset::bundled;
use roundhouse_dataset::bundled::BUNDLED;
use roundhouse_dataset::{Benchmark, LoadedDataset, ProblemSelection, RowPurpose};
use roundhouse_proto::run::benchmark::{BenchmarkRules, is_label};
use roundhouse_proto::{PromptSet, SessionSettings};
use roundhouse_results::files::recording::playback::LoadedRecording;
use roundhouse_results::model::provenance::REFERENCE_MODEL;
use roundhouse_results::sentences::fill;

use crate::console::exit_code::{WithHint as _, usage};
use crate::data::hub::Hub;
use crate::data::problem_cache::ProblemCache;
use crate::messages::list::MessageList;
use crate::messages::note_language;
use crate::request::SampleSource;
use crate::request::options::RunOptions;
use crate::request::variant_data::VariantData;
use crate::spec::announcement::uncapitalised;
use crate::spec::benchmark::BenchmarkChoice;
use crate::spec::build::call_settings;
use crate::spec::checker;
use crate::spec::endpoints::ConfiguredEndpoints;
use crate::spec::given::GivenSamples;
use crate::spec::model_source;
use crate::spec::model_source::{ModelSource, ProblemSource};
use crate::spec::presets;
use crate::spec::{protocol, templates, wording};

/// The model and the problems of a run.
pub struct RunInputs {
    /// The model's name in reports.
    pub model: String,
    /// Where the model is served.
    pub model_at: ModelAt,
    /// The recording to replay instead of calling a model.
    pub playback: Option<LoadedRecording>,
    /// The user's own prompt templates.
    pub templates: PromptSet,
    problems: ProblemSource,
    samples: Option<SampleSource>,
    benchmark: Option<BenchmarkChoice>,
}

/// The listed problems of a run.
pub struct RunProblems {
    /// The data set.
    pub loaded: Arc<LoadedDataset>,
    /// The problems that need not be unpacked again.
    pub cache: ProblemCache,
    /// Where it came from.
    pub origin: ProblemOrigin,
    /// The programs to judge, if no model writes them.
    pub given: Option<GivenSamples>,
}

/// Where the problems of a run came from.
#[derive(Clone, Debug, Default)]
pub struct ProblemOrigin {
    /// The path of the first problem file, or a label for the bundled problems.
    pub path: String,
    /// The benchmark's name and variant details. With `--benchmark`, they are added to the rules derived from the data
    /// set's rows.
    pub benchmark: BenchmarkRules,
    /// The benchmark variant whose rules apply.
    pub variant: Option<&'static BenchmarkVariant>,
    /// The protocol of the benchmark specified with `--benchmark`.
    pub protocol: Option<&'static BenchmarkProtocol>,
    /// The benchmark specified with `--benchmark`.
    pub named: Option<&'static Benchmark>,
}

impl RunProblems {
    /// Returns the title of the console and the reports.
    pub fn title(&self) -> &str {
        let of_file = self.origin.file_title(&self.loaded);
        of_file.unwrap_or(&self.loaded.info.layout.title)
    }
}

impl ProblemOrigin {
    /// Returns the name of the variant that the data matches, if there is one.
    pub fn matched_variant(&self) -> Option<&str> {
        let (_, variant) = self.benchmark.name.as_deref()?.rsplit_once(':')?;
        Some(variant)
    }

    /// Returns the name of the problems' file, if its rows have a general layout and not that of a published benchmark.
    pub fn file_title(&self, loaded: &LoadedDataset) -> Option<&str> {
        let layout = &loaded.info.layout;
        if self.named.is_some() || layout.packages.is_some() {
            return None;
        }

        if Benchmark::titled(&layout.title).is_some_and(|benchmark| benchmark.citation.is_some()) {
            return None;
        }

        let name = Path::new(&self.path).file_name()?.to_str()?;
        is_label(name).then_some(name)
    }

    /// Returns the selection that narrows the rows to the variant's problems.
    pub fn window(&self) -> ProblemSelection<'static> {
        self.variant.map(BenchmarkVariant::window).unwrap_or_default()
    }

    /// Restricts the user's selection to the variant's date window.
    ///
    /// # Errors
    /// Fails if the selection includes dates outside the window, for which the variant's files may be incomplete.
    pub fn selection<'s>(&self, chosen: ProblemSelection<'s>) -> anyhow::Result<ProblemSelection<'s>> {
        let ProblemSelection { since, until, .. } = self.window();
        let outside_window = |flag: &str, day: Date| {
            usage(format!(
                "`{flag}` is outside the window of this variant, which has `{flag} {day}`"
            ))
            .hint("choose a variant without a window; `coordinator dataset list` shows all")
        };

        if let Some(first_day) = since
            && chosen.since.is_some_and(|day| day < first_day)
        {
            return Err(outside_window("--since", first_day));
        }
        if let Some(last_day) = until
            && chosen.until.is_some_and(|day| day > last_day)
        {
            return Err(outside_window("--until", last_day));
        }

        Ok(ProblemSelection {
            since: chosen.since.or(since),
            until: chosen.until.or(until),
            ..chosen
        })
    }
}

impl RunInputs {
    /// Resolves the inputs for a local run.
    ///
    /// # Errors
    /// Fails, with hints, if a flag is missing or the session flags conflict.
    pub fn for_local_run(
        options: &RunOptions,
        endpoints: &ConfiguredEndpoints,
        messages: &mut MessageList,
    ) -> anyhow::Result<Self> {
        let benchmark = BenchmarkChoice::from_flag(options.benchmark.as_deref(), messages)?;
        let (source, problems) = model_source::decide(options, endpoints, Path::exists)?;
        Self::resolve(options, source, problems, benchmark, messages)
    }

    /// Resolves the inputs for a run that a coordinator's workers will execute. `endpoint` selects one of the workers'
    /// endpoints.
    ///
    /// # Errors
    /// Fails, with hints, if a flag is missing or the session flags conflict.
    pub fn for_fleet(
        options: &RunOptions,
        endpoint: Option<&str>,
        messages: &mut MessageList,
    ) -> anyhow::Result<Self> {
        let benchmark = BenchmarkChoice::from_flag(options.benchmark.as_deref(), messages)?;
        let (source, problems) = model_source::decide_for_fleet(options, endpoint, Path::exists)?;
        Self::resolve(options, source, problems, benchmark, messages)
    }

    /// Resolves the inputs for judging existing programs.
    ///
    /// # Errors
    /// Fails if the benchmark or its split is unknown, or if it has to be downloaded and the samples are missing.
    pub fn for_samples(
        options: &RunOptions,
        samples: &SampleSource,
        messages: &mut MessageList,
    ) -> anyhow::Result<Self> {
        let benchmark = BenchmarkChoice::from_flag(options.benchmark.as_deref(), messages)?;
        check_split(options, benchmark.as_ref())?;

        let path = &samples.path;
        if let Some(choice) = &benchmark
            && choice.needs_download(&options.problems)
        {
            path.metadata()
                .with_context(|| format!("read `{}`", path.display()))?;
        }

        let file_name = path.file_name().unwrap_or("samples".as_ref()).display();
        Ok(Self {
            model: options.model.clone().unwrap_or_else(|| file_name.to_string()),
            model_at: ModelAt::Offline,
            playback: None,
            templates: PromptSet::default(),
            problems: ProblemSource::Named(options.problems.clone()),
            samples: Some(samples.clone()),
            benchmark,
        })
    }

    fn resolve(
        options: &RunOptions,
        source: ModelSource,
        mut problems: ProblemSource,
        mut benchmark: Option<BenchmarkChoice>,
        messages: &mut MessageList,
    ) -> anyhow::Result<Self> {
        let (model, model_at, playback) = match source {
            ModelSource::Reference => (REFERENCE_MODEL.to_owned(), ModelAt::Offline, None),
            ModelSource::Recorded(file) => {
                let playback = LoadedRecording::read(&file)?;
                if problems == ProblemSource::OfRecording {
                    let is_of_bundled = playback.data_set() == bundled::digest();
                    problems = model_source::problems_of_recording(is_of_bundled, Path::exists)?;
                }
                (playback.model(), ModelAt::Offline, Some(playback))
            }
            ModelSource::Model { endpoint, model } => (model, ModelAt::Endpoint { name: endpoint }, None),
        };

        presets::check(
            options,
            playback.as_ref().map(LoadedRecording::settings),
            messages,
        )?;
        presets::check_stop(&options.stop)?;
        check_split(options, benchmark.as_ref())?;
        if options.prefill {
            presets::check_prefill(options, benchmark.as_ref().and_then(BenchmarkChoice::protocol))?;
        }

        if let Some(choice) = &benchmark {
            protocol::check(choice)?;
            let variant = choice.named_or_default().map(|(_, variant)| variant);
            let origin = ProblemOrigin {
                variant,
                ..ProblemOrigin::default()
            };
            origin.selection(options.selection.criteria())?;
            if playback.is_none()
                && let Some(protocol) = choice.protocol()
            {
                presets::check_protocol(options, protocol.method)?;
                let session = presets::session(options, None, Some(protocol));
                presets::check_round_tests(&session, false)?;
            }
        }

        let templates = match &options.prompts {
            Some(dir) => templates::load(dir)?,
            None => PromptSet::default(),
        };
        if let Some(choice) = &mut benchmark {
            if let Some(playback) = &playback {
                wording::check_replay(options, playback)?;
            }
            let recorded = playback.as_ref().map(LoadedRecording::settings);
            let session = presets::session(options, recorded, choice.protocol());
            choice.apply_wording(options, &session, messages)?;
        }

        Ok(Self {
            model,
            model_at,
            playback,
            templates,
            problems,
            samples: None,
            benchmark,
        })
    }

    /// Returns the session settings for these problems.
    pub fn choices(&self, options: &RunOptions, problems: &RunProblems) -> SessionSettings {
        let RunProblems { loaded, origin, .. } = problems;
        let protocol = origin.protocol.cloned().or_else(|| protocol::fallback(loaded));
        let recorded = self.playback.as_ref().map(LoadedRecording::settings);

        let mut choices = presets::session(options, recorded, protocol.as_ref());
        if self.model_at == ModelAt::Offline {
            choices.call_rules.neutral_sampling = false;
            choices.call_rules.prefill = None;
        } else {
            presets::allow_long_answers(&mut choices);
            presets::allow_long_reasoning(&mut choices, options);
        }
        choices
    }

    /// Returns the session settings as far as they are known without the problems.
    pub fn choices_before_download(&self, options: &RunOptions) -> SessionSettings {
        let recorded = self.playback.as_ref().map(LoadedRecording::settings);
        let protocol = self.benchmark.as_ref().and_then(BenchmarkChoice::protocol);
        presets::session(options, recorded, protocol)
    }

    /// Adds the warnings about replaying the recording in this run.
    pub fn warn_of_playback(&self, spec: &RunSpec, messages: &mut MessageList) {
        for warning in self.playback.iter().flat_map(|playback| playback.warnings(spec)) {
            messages.warning(warning);
        }
    }

    /// Returns whether [`Self::load`] will download the problems. If so, first validates the files passed in flags,
    /// since a download can take an hour.
    ///
    /// # Errors
    /// Fails if a download is needed and one of those files is unusable.
    pub fn check_before_download(
        &self,
        options: &RunOptions,
        messages: &mut MessageList,
    ) -> anyhow::Result<bool> {
        let Some(choice) = &self.benchmark else {
            return Ok(false);
        };
        let ProblemSource::Named(paths) = &self.problems else {
            return Ok(false);
        };
        if !choice.needs_download(paths) {
            return Ok(false);
        }

        call_settings(options, self, messages)?;
        if let Some(path) = &options.judging.quarantine {
            path.metadata()
                .with_context(|| format!("read `{}`", path.display()))?;
        }
        checker::check_flags(
            options.judging.comparator.as_ref(),
            options.judging.checkers.as_deref(),
            choice.benchmark,
        )?;
        Ok(true)
    }

    /// Lists the problems, and reads any samples for them.
    ///
    /// # Errors
    /// Fails if the problems cannot be downloaded or read.
    pub fn load(&self, options: &RunOptions, messages: &mut MessageList) -> anyhow::Result<RunProblems> {
        self.load_with(options, &ProblemCache::default(), messages)
    }

    /// Like [`Self::load`], for a run that shares its data with others.
    ///
    /// # Errors
    /// Fails in the same cases.
    pub fn load_with(
        &self,
        options: &RunOptions,
        cache: &ProblemCache,
        messages: &mut MessageList,
    ) -> anyhow::Result<RunProblems> {
        let (loaded, origin) = self.list_problems(cache, &options.stored_data, messages)?;
        let given = match &self.samples {
            Some(source) => Some(GivenSamples::read(source, options, &loaded, messages)?),
            None => None,
        };

        Ok(RunProblems {
            loaded,
            cache: cache.clone(),
            origin,
            given,
        })
    }

    fn list_problems(
        &self,
        cache: &ProblemCache,
        stored: &BTreeSet<VariantData>,
        messages: &mut MessageList,
    ) -> anyhow::Result<(Arc<LoadedDataset>, ProblemOrigin)> {
        match &self.problems {
            ProblemSource::Bundled | ProblemSource::OfRecording => {
                let origin = ProblemOrigin {
                    path: BUNDLED.to_owned(),
                    ..ProblemOrigin::default()
                };
                Ok((Arc::new(bundled::load()?), origin))
            }
            ProblemSource::Named(paths) => list_named(
                cache,
                paths,
                self.benchmark.as_ref(),
                RowPurpose::Score,
                stored,
                messages,
            ),
            ProblemSource::Usual(path) => {
                messages.note(fill(
                    note_language::texts().notes.usual_problems,
                    &[&path.display()],
                ));
                list_named(
                    cache,
                    std::slice::from_ref(path),
                    None,
                    RowPurpose::Score,
                    stored,
                    messages,
                )
            }
        }
    }
}

/// Refuses a `--split` that the named benchmark lacks, before its problems are downloaded.
fn check_split(options: &RunOptions, choice: Option<&BenchmarkChoice>) -> anyhow::Result<()> {
    if let Some(choice) = choice
        && let Some(split) = &options.selection.split
    {
        roundhouse_dataset::check_split(choice.benchmark, &choice.name(), split)?;
    }
    Ok(())
}

/// Lists the problems in `paths`, or in the benchmark's own files if `paths` is empty. Notes which files were read.
///
/// # Errors
/// Fails if the problems cannot be downloaded or read.
pub fn load_named(
    paths: &[PathBuf],
    choice: Option<&BenchmarkChoice>,
    purpose: RowPurpose,
    messages: &mut MessageList,
) -> anyhow::Result<(Arc<LoadedDataset>, ProblemOrigin)> {
    let cache = ProblemCache::default();
    list_named(&cache, paths, choice, purpose, &BTreeSet::new(), messages)
}

fn list_named(
    cache: &ProblemCache,
    paths: &[PathBuf],
    choice: Option<&BenchmarkChoice>,
    purpose: RowPurpose,
    stored: &BTreeSet<VariantData>,
    messages: &mut MessageList,
) -> anyhow::Result<(Arc<LoadedDataset>, ProblemOrigin)> {
    let hub = Hub::from_environment();
    let benchmark_files = match choice {
        Some(choice) if paths.is_empty() => Some(choice.files(&hub, messages)?),
        Some(_) | None => None,
    };
    let named = choice.map(|choice| choice.benchmark);

    messages.flush();
    let loaded = match (&benchmark_files, choice) {
        (Some(files), _) => cache.list(purpose, files, named)?,
        (None, Some(choice)) => choice.list_given(cache, paths, purpose, stored, messages)?,
        (None, None) => cache.list(purpose, paths, None)?,
    };
    note_files(&loaded, messages);

    let variant = choice.and_then(|choice| match benchmark_files {
        Some(_) => choice.variant(&hub),
        None => choice.named_or_default(),
    });
    let variant = variant.map(|(_, variant)| variant);
    let window = variant.map(BenchmarkVariant::window).unwrap_or_default();
    let problem_count = roundhouse_dataset::select(&loaded, &window).map_or(0, |problems| problems.len());
    let problem_count = u32::try_from(problem_count).unwrap_or(u32::MAX);

    let mut benchmark = match choice {
        Some(choice) if benchmark_files.is_some() => choice.naming_of_own(&hub, problem_count, messages),
        Some(choice) => choice
            .naming_of_mismatched(&loaded, messages)
            .unwrap_or_else(|| choice.naming_of_given(problem_count, messages)),
        None => BenchmarkRules::default(),
    };
    if let Some(text) = exposed_tests_warning(&loaded) {
        messages.warning(&text);
        benchmark.warning = Some(text);
    }

    let path = loaded.paths.first().map(|path| path.display().to_string());
    let origin = ProblemOrigin {
        path: path.unwrap_or_default(),
        benchmark,
        variant,
        protocol: choice.and_then(BenchmarkChoice::protocol),
        named,
    };
    Ok((loaded, origin))
}

/// Returns a warning if the hidden tests of an extended benchmark are read as public ones.
fn exposed_tests_warning(loaded: &LoadedDataset) -> Option<String> {
    let suggested = loaded.suggested?;
    if !loaded.info.layout.shows_hidden_tests_of(&suggested.layouts()[0]) {
        return None;
    }

    let Benchmark { name, title, .. } = suggested;
    Some(format!(
        "the rows look like those of {title}, but the model sees all of their tests; to hide the extended tests, \
         choose `--benchmark {name}`"
    ))
}

/// Notes which files make up a data set, unless the user specified exactly one file. Warns if the wrong files might
/// have been picked, or if some of their tests are not read.
fn note_files(loaded: &LoadedDataset, messages: &mut MessageList) {
    let shown = |path: &Path| roundhouse_text::quote::plain(&path.to_string_lossy(), usize::MAX);
    let texts = note_language::texts();
    let files: Vec<&Path> = loaded.files().collect();
    match files[..] {
        [only] if loaded.paths.iter().any(|path| path != only) => {
            messages.note(fill(texts.notes.reading_file, &[&shown(only)]));
        }
        [first, .., last] => {
            messages.note(fill(
                texts.notes.reading_files,
                &[&files.len(), &shown(first), &shown(last)],
            ));
        }
        _ => {}
    }

    for doubt in &loaded.doubts {
        messages.warning(doubt);
    }
    for unused in &loaded.unused_tests {
        messages.warning(uncapitalised(&texts.test_caveats.unused(unused)));
    }
}
