//! Builds a run's specification. Large parts of the problems become blobs, and the rest goes in the [`RunSpec`].

mod faults;
mod problems;
mod prompts;
mod sharing;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use anyhow::Context;
use roundhouse_core::WallTimestamp;
use roundhouse_core::run::{CallSettings, DataSet, KeptSettings, ModelAt, RunSpec};
use roundhouse_dataset::benchmark::environment::PythonEnvironment;
use roundhouse_dataset::judging::JudgingChoices;
use roundhouse_dataset::quarantine::QuarantineFile;
use roundhouse_dataset::samples::SampleSet;
use roundhouse_dataset::{BlobSpool, LoadedDataset, ProblemHead, ProblemSelection, UnsupportedRule};
use roundhouse_proto::run::benchmark::{
    BenchmarkRules, LocalEnvironment, PartOfProblems, rests_on_public_tests,
};
use roundhouse_proto::run::category::ProblemCategory;
use roundhouse_proto::{
    AssemblyRules, CaseRules, CompletionPrompt, Digest, EvaluationSettings, GivenProgram, Language, Limits,
    ProblemSpec, PromptSet, Quarantine, RunId, SessionSettings, TimeRule,
};
use roundhouse_results::files::recording::playback::LoadedRecording;
use roundhouse_results::model::provenance::REFERENCE_MODEL;
use roundhouse_storage::blobs::BlobStore;
use roundhouse_storage::single_run;
use uuid::Uuid;

use crate::console::count::CountProgress;
use crate::console::exit_code::{self, WithHint as _};
use crate::data::problem_cache::ProblemCache;
use crate::messages::list::MessageList;
use crate::request::machine::HostOptions;
use crate::request::options::{ATTEMPTS_MAX, RunOptions};
use crate::spec::checker::{ComparatorRules, read_quarantine};
use crate::spec::former_judging::{self, FormerJudging};
use crate::spec::inputs::{ProblemOrigin, RunInputs, RunProblems};
use crate::spec::presets;
use crate::spec::survey::ProblemSurvey;
use crate::spec::{announcement, estimate, packages, protocol, size, stage};

/// The error context for a failed blob write.
const STORE: &str = "store the problems";

/// Everything that defines a run whose directory has not been created yet.
pub struct RunDraft<'a> {
    /// What the user has chosen.
    pub options: &'a RunOptions,
    /// The model name shown in reports.
    pub model: &'a str,
    /// Where the model is served.
    pub model_at: ModelAt,
    /// The recording to replay instead of calling a model.
    pub playback: Option<&'a LoadedRecording>,
    /// Existing programs that are judged instead of generated ones.
    pub given: Option<&'a SampleSet>,
    /// The number of selected samples that are missing there, because their run had not finished them.
    not_generated: usize,
    /// The data set.
    pub loaded: &'a LoadedDataset,
    /// The origin of the data set.
    pub source: &'a ProblemOrigin,
    /// The selected problems.
    pub problems: Vec<&'a ProblemHead>,
    /// What the selected problems' tests and checkers require of the host.
    pub survey: ProblemSurvey,
    /// The specification of each selected problem's first sample, paired with the problem's existing programs.
    stored: Vec<(ProblemSpec, Vec<GivenProgram>)>,
    /// The blobs that `stored` refers to.
    blobs: BlobSpool,
    /// The blobs that come from the data set, each with a problem that has it.
    unpacked_blobs: BTreeMap<Digest, &'a ProblemHead>,
    cache: &'a ProblemCache,
    /// The base model's prompts under the earlier protocol, by row, if the current one trims them.
    pub(crate) earlier_prompts: BTreeMap<u32, CompletionPrompt>,
    /// The criteria that selected the problems.
    pub selection: ProblemSelection<'a>,
    /// The settings of the sessions.
    choices: SessionSettings,
    /// The prompt templates that override built-in ones.
    pub(super) templates: PromptSet,
    /// The rate limits and prices for model calls.
    pub calls: CallSettings,
    /// How to compare outputs.
    pub rules: ComparatorRules,
    /// Problems that cannot be judged.
    pub quarantine: Option<QuarantineFile>,
    /// The requested number of generation slots, or 0 to use all that the workers offer.
    pub workers: u32,
    /// The requested number of evaluation slots, or 0 to use all that the workers offer.
    pub eval_workers: u32,
    /// The detected environment of this machine, if the run is local.
    pub environment: Option<LocalEnvironment>,
    /// The judging of an older release, if the planner has chosen it for the run.
    pub former_judging: Option<FormerJudging>,
}

/// Builds the settings for a run's model calls.
///
/// # Errors
/// Fails in the same cases as [`crate::request::calls::CallOptions::settings`].
pub(super) fn call_settings(
    options: &RunOptions,
    inputs: &RunInputs,
    messages: &mut MessageList,
) -> anyhow::Result<CallSettings> {
    if inputs.model_at == ModelAt::Offline {
        return Ok(CallSettings::default());
    }

    let speaker_models = options.model_for.iter().map(|flag| flag.model.as_str());
    options
        .calls
        .settings(speaker_models.chain([inputs.model.as_str()]), messages)
}

/// Returns the requested judging options for `language`, apart from the comparator.
pub(crate) fn judging_choices(options: &RunOptions, language: Language) -> JudgingChoices {
    JudgingChoices {
        timeouts_max: options.judging.timeouts_max,
        ..options.judging.choices(language)
    }
}

fn language_of(options: &RunOptions, given: Option<&SampleSet>, loaded: &LoadedDataset) -> Language {
    given
        .map(SampleSet::language)
        .or(options.language)
        .or(loaded.info.language)
        .unwrap_or(Language::Python3)
}

impl<'a> RunDraft<'a> {
    /// Drafts the run that the options describe. Unpacks its problems, and adds any warnings about them.
    ///
    /// # Errors
    /// Fails if no problem is selected, a problem has no given sample, or a file passed to a flag is unusable.
    pub fn new(
        options: &'a RunOptions,
        inputs: &'a RunInputs,
        data: &'a RunProblems,
        messages: &mut MessageList,
    ) -> anyhow::Result<Self> {
        let loaded = &data.loaded;
        let source = &data.origin;
        let given = data.given.as_ref();

        if let Some(score) =
            judging_choices(options, Language::Python3).invalidated_score(&loaded.info.layout)
        {
            return Err(exit_code::usage(format!(
                "the score `{score}` leaves out earlier tests, so it needs all tests to run"
            ))
            .hint("leave out `--stop-on-first-failure` and `--timeouts-max`"));
        }

        let selection = source.selection(options.selection.criteria())?;
        let unsupported = UnsupportedRule {
            are_skipped: options.selection.skip_unsupported,
            needs_statements: given.is_none() && inputs.model_at != ModelAt::Offline,
            language: Some(language_of(options, given.map(|given| &given.samples), loaded)),
        };
        let (mut problems, left_out) = packages::select(loaded, &selection, unsupported, messages)?;
        let not_generated = given.map_or(0, |given| given.samples.not_generated_count(&problems));
        if let Some(given) = given {
            given.samples.check(&problems, given.is_partial)?;
            problems.retain(|problem| given.samples.count(problem) > 0);
        }
        if let Some(stage) = &options.stage {
            problems.retain(|problem| stage.problems.contains(&problem.source_id));
        }

        let (choices, mut templates) = if given.is_some() {
            let mut choices = presets::session(options, None, None);
            choices.patch &= options.patch || source.protocol.is_none_or(|protocol| protocol.patch);
            (choices, PromptSet::default())
        } else {
            let choices = inputs.choices(options, data);
            let uses_templates = choices.completion.is_none() && choices.external.is_none();
            let protocol = if uses_templates { source.protocol } else { None };
            let templates = protocol::prompts(protocol, choices.method);
            (choices, templates)
        };
        presets::check_infill(&choices, loaded.info.layout.has_gaps(), &inputs.model)?;
        templates.templates.extend(inputs.templates.templates.clone());

        let calls = call_settings(options, inputs, messages)?;
        let rules = ComparatorRules::read(
            options.judging.comparator.as_ref(),
            options.judging.checkers.as_deref(),
            loaded,
            source,
            source.protocol,
            messages,
        )?;
        if let Some(given) = given {
            given.note_changed_default(rules.comparator, messages);
        }
        let quarantine = match &options.judging.quarantine {
            Some(path) => Some(read_quarantine(path, rules.comparator, loaded, messages)?),
            None => None,
        };

        let mut draft = Self {
            selection,
            choices,
            options,
            model: &inputs.model,
            model_at: inputs.model_at.clone(),
            playback: inputs.playback.as_ref(),
            given: given.map(|given| &given.samples),
            not_generated,
            loaded,
            source,
            templates,
            calls,
            rules,
            quarantine,
            problems,
            survey: ProblemSurvey::default(),
            stored: Vec::new(),
            blobs: BlobSpool::default(),
            unpacked_blobs: BTreeMap::new(),
            cache: &data.cache,
            earlier_prompts: BTreeMap::new(),
            workers: 0,
            eval_workers: 0,
            environment: None,
            former_judging: None,
        };
        draft.survey.package_notes.left_out = left_out;
        draft.store_problems(given, messages)?;
        if let Some(given) = given {
            let any_time = WallTimestamp {
                unix_us: 0,
                offset_s: 0,
            };
            let problems = draft.stored.iter().map(|(problem, _)| problem);
            given.warn_of_changed_problems(&draft.spec(any_time), problems, messages);
        }

        presets::check_round_tests(&draft.choices, draft.survey.joined.is_some())?;
        if given.is_none() {
            presets::check_tagged_prompt(&draft.choices, &draft.templates)?;
            protocol::check_problem_is_shown_once(&inputs.templates, &draft.templates, messages);
        }
        draft.survey.warn(draft.model, &loaded.info.layout, messages);
        Ok(draft)
    }

    /// Notes the range of the problems' contest dates, and any departures from the benchmark's protocol.
    pub fn announce(&self, started: WallTimestamp, messages: &mut MessageList) {
        let mut spec = self.spec(started);
        self.keep_former_judging(&mut spec);
        announcement::announce(&spec.data_set, messages);
    }

    fn keep_former_judging(&self, spec: &mut RunSpec) {
        // A replay needs the test results that the recorded sessions had.
        let replays_other_rules = self
            .playback
            .is_some_and(|playback| !playback.had_default_rules());
        if replays_other_rules && !former_judging::names_checkers(spec) {
            FormerJudging::Official.apply_to(spec);
        }
        if let Some(former) = &self.former_judging {
            former.apply_to(spec);
        }
    }

    /// Returns the environment that the run has on `host`, before its reference solutions are checked.
    pub fn local_environment(&self, host: &HostOptions) -> LocalEnvironment {
        let needed = self.loaded.info.layout.environment.as_ref();
        LocalEnvironment {
            id: needed.map(PythonEnvironment::id),
            loopback: host.allow_loopback,
            failing_references: None,
        }
    }

    /// Returns the note about the number of model calls, unless the run is offline or a later stage.
    pub fn calls_note(&self) -> Option<String> {
        if self.model_at == ModelAt::Offline || self.options.stage.is_some() {
            return None;
        }
        Some(estimate::calls(
            &self.choices,
            self.problems.len(),
            self.samples(),
        ))
    }

    /// Returns the problems that lack the hidden tests that their benchmark should have, if at least half do. Published
    /// data sets have a few such problems.
    fn without_hidden_tests(&self) -> BTreeSet<String> {
        let mut ids = self.survey.repeating_public_tests.clone();
        if self.loaded.info.layout.has_hidden_tests() || self.loaded.suggested.is_some() {
            let only_public = self
                .stored
                .iter()
                .filter(|(problem, _)| problem.has_only_public_tests());
            ids.extend(only_public.map(|(problem, _)| problem.source_id.clone()));
        }

        if rests_on_public_tests(ids.len(), self.stored.len()) {
            ids
        } else {
            BTreeSet::new()
        }
    }

    /// Returns how `--limit` or `--subset` has reduced the problems, if it has.
    fn part(&self) -> Option<PartOfProblems> {
        let limit = self.selection.limit?;
        let unlimited = ProblemSelection {
            limit: None,
            ..self.selection
        };
        let matching = roundhouse_dataset::select(self.loaded, &unlimited).ok()?.len();
        let available = matching - self.survey.package_notes.left_out.len();

        (limit < available).then_some(PartOfProblems {
            problems: limit,
            of: available,
            seed: self.selection.seed,
        })
    }

    /// Builds the specification and its blobs. The run id is random.
    ///
    /// # Errors
    /// Fails if there are too many samples, or if a blob cannot be written to the temporary file.
    pub fn build_spec(mut self, started: WallTimestamp) -> anyhow::Result<(RunSpec, BlobSpool)> {
        size::check_list(self.sample_counts())?;
        let mut spec = self.spec(started);
        if let Some(completion) = &spec.session.completion {
            presets::check_stop(&completion.stop)?;
        }

        if !self.templates.templates.is_empty() {
            spec.prompt_set = Some(self.blobs.put(&self.templates.to_bytes()).context(STORE)?);
        }
        if let Some(text) = &self.rules.text {
            self.blobs.put(text).context(STORE)?;
        }

        if let Some(options) = &self.options.stage {
            spec = stage::derive(options, KeptSettings::new(&spec), started);
            spec.workers = self.workers;
            spec.eval_workers = self.eval_workers;
            spec.data_set.benchmark.environment = self.environment.take();
        } else {
            for sample in 0..self.samples() {
                self.add_sample(&mut spec, sample).context(STORE)?;
            }
        }

        self.keep_former_judging(&mut spec);
        Ok((spec, self.blobs))
    }

    /// Returns the length in bytes of each problem's statement, or of its prompt for a base model.
    pub fn statement_lengths(&self) -> Vec<usize> {
        let statements = self.stored.iter().map(|(problem, _)| match &problem.completion {
            Some(completion) => &completion.prompt,
            None => &problem.statement,
        });
        statements
            .filter_map(|digest| self.blobs.length_of(digest))
            .collect()
    }

    /// Returns the language of the programs. It is taken from the existing programs, or else the flags, or else the
    /// data set.
    pub fn language(&self) -> Language {
        language_of(self.options, self.given, self.loaded)
    }

    /// Returns the rules that turn code in `language` into a program.
    pub fn assembly(&self, language: Language) -> AssemblyRules<'a> {
        let mut rules =
            judging_choices(self.options, language).assembly(&self.loaded.info.layout, self.source.protocol);
        rules.adds_missing = self.choices.patch;
        if self.given.is_none() {
            rules.extraction = self.choices.extraction;
        }
        rules.extraction = self.options.extraction.unwrap_or(rules.extraction);
        rules
    }

    /// Returns the number of samples per problem.
    pub fn samples(&self) -> u32 {
        let recorded = self.playback.map(LoadedRecording::samples);
        let given = self.given.and_then(|given| {
            let counts = self.problems.iter().map(|problem| given.count(problem));
            u32::try_from(counts.max()?).ok()
        });

        // Ignore the protocol's sample count if a preset is used, since presets take one sample. Also ignore it for the
        // `reference` model, whose samples would all be identical.
        let is_sampled = self.options.preset.is_none() && self.model != REFERENCE_MODEL;
        let default = match self.source.protocol {
            Some(protocol) if is_sampled => protocol.samples,
            Some(_) | None => 1,
        };

        self.options.samples.or(recorded).or(given).unwrap_or(default)
    }

    /// Returns each problem with its number of samples.
    pub fn sample_counts(&self) -> impl Iterator<Item = (&ProblemSpec, usize)> {
        let samples = self.samples() as usize;
        self.stored.iter().map(move |(problem, programs)| {
            let count = if self.given.is_some() {
                programs.len().min(samples)
            } else {
                samples
            };
            (problem, count)
        })
    }

    /// Adds one sample of each problem. All first samples are queued before all second samples, so a run that stops
    /// early has nearly the same number of samples for every problem.
    fn add_sample(&mut self, spec: &mut RunSpec, sample: u32) -> io::Result<()> {
        let answers = self
            .playback
            .map(|playback| playback.answers(&source_ids(self.loaded), sample));

        for (problem, programs) in &self.stored {
            let given = programs.get(sample as usize).cloned();
            // Problems may have different numbers of samples.
            if self.given.is_some() && given.is_none() {
                continue;
            }

            // A problem without recorded answers has an empty recording.
            let recording = match &answers {
                Some(answers) => {
                    let recording = answers.get(&problem.position).copied().cloned();
                    Some(self.blobs.put(&recording.unwrap_or_default().to_bytes())?)
                }
                None => None,
            };
            spec.problems.push(ProblemSpec {
                recording,
                given,
                ..stage::sample_of(problem, sample, &spec.data_set)
            });
        }

        if let Some(quarantine) = &self.quarantine {
            let selected = quarantine.for_run(&self.problems);
            let samples = stage::quarantined_samples(&selected.problems, sample, &spec.data_set);
            let run_quarantine = spec.quarantine.get_or_insert_with(|| Quarantine {
                sha256: selected.sha256,
                problems: Vec::new(),
            });
            run_quarantine.problems.extend(samples);
        }
        Ok(())
    }

    /// Builds the specification, without its problems.
    pub fn spec(&self, started: WallTimestamp) -> RunSpec {
        let options = self.options;
        let layout = &self.loaded.info.layout;
        let judging = judging_choices(options, self.language())
            .under(self.source.protocol)
            .settings(layout);
        let session = self.session_settings(judging.limits);
        let data_set = self.data_set(judging.limits_rule.time);
        let prompts = match session.external {
            Some(_) => BTreeMap::new(),
            None => roundhouse_worker::generate::prompts::hashes(&self.templates.templates),
        };
        let is_compared = options.baseline_temperature.is_some() || options.is_baseline();

        let mut spec = RunSpec {
            version: roundhouse_proto::release::name().to_owned(),
            model_at: self.model_at.clone(),
            lang: options.lang.unwrap_or_default(),
            files: options.files,
            prompts,
            round_limits_rule: judging.limits_rule,
            judges_examples: layout.has_examples(),
            may_bound_reasoning: self.model_at != ModelAt::Offline && !is_compared,
            pauses_for_context: self.model_at != ModelAt::Offline,
            evaluation: EvaluationSettings {
                execution: options.judging.execution,
                comparator: self.rules.comparator,
                case_rules: CaseRules {
                    ignore_exit_status: options.judging.ignore_exit_status,
                    ..judging.case_rules
                },
                mixed_versions: options.judging.mixed_versions,
                ..judging
            },
            parallel: !options.sequential,
            staged: options.staged,
            stage: options.stage.as_ref().map(|options| options.stage),
            workers: self.workers,
            eval_workers: self.eval_workers,
            evaluate_rounds: options.evaluate_rounds,
            attempts_max: options.attempts_max.unwrap_or(ATTEMPTS_MAX),
            calls: self.calls.clone(),
            given_method: options.given_method.clone(),
            categories: self.categories(),
            ..RunSpec::new(RunId(Uuid::new_v4()), started, session, data_set)
        };

        let departures = self
            .source
            .protocol
            .map(|protocol| protocol::departures(self, protocol, &spec));
        spec.data_set.benchmark.departures = departures;
        spec
    }

    /// Returns the limits of the tests between rounds: those of one call, unless the benchmark allows less time.
    pub(crate) fn round_limits(&self, limits: Limits) -> Limits {
        let mut limits = limits.for_one_call();
        if let Some(cpu_ms) = self.loaded.info.layout.round_cpu_ms_max
            && cpu_ms < limits.cpu_ms
        {
            limits.set_cpu_ms(cpu_ms);
        }
        limits
    }

    /// Completes the session settings. `limits` are those of the final tests.
    fn session_settings(&self, limits: Limits) -> SessionSettings {
        let language = self.language();
        let layout = &self.loaded.info.layout;
        let model_for = match self.playback {
            Some(playback) => playback.model_for(),
            None => self.options.models_for(),
        };
        // Test cases written by a model specify fixed inputs and outputs, so they cannot be used with an interactor.
        let comparator = if self.rules.comparator.is_interactive() {
            layout.comparator
        } else {
            self.rules.comparator
        };

        SessionSettings {
            model: self.model.to_owned(),
            model_for,
            options: self.options.request_fields(),
            language,
            comparator,
            preamble: layout.preamble.clone(),
            has_gaps: layout.has_gaps(),
            completion: presets::completion_with(&self.choices, layout.stop_sequences(language)),
            limits: self.round_limits(limits),
            ..self.choices.clone()
        }
    }

    /// Describes the data set, without the departures from its protocol.
    fn data_set(&self, time_rule: TimeRule) -> DataSet {
        let info = &self.loaded.info;
        let paths = match &self.loaded.paths[..] {
            [] | [_] => Vec::new(),
            several => several.iter().map(|path| path.display().to_string()).collect(),
        };

        let named = &self.source.benchmark;
        let replacement_warning = self.rules.replacement_warning().map(str::to_owned);
        let listed = self.listed_problems();
        let benchmark = BenchmarkRules {
            name: named.name.clone(),
            wording: self.wording().map(|wording| wording.name.clone()),
            file_title: self.source.file_title(self.loaded).map(str::to_owned),
            has_own_files: named.has_own_files,
            has_own_harness: named.has_own_harness,
            warning: replacement_warning.or_else(|| named.warning.clone()),
            unused_tests: self.loaded.unused_tests.clone(),
            without_hidden_tests: self.without_hidden_tests(),
            environment: self.environment.clone(),
            usual_packages: info.layout.usual_packages(self.language()).to_vec(),
            rules_of_variant: named.rules_of_variant.clone(),
            window: roundhouse_dataset::window(self.loaded, &self.selection),
            faulty: listed.faulty,
            mended: listed.mended,
            comparator_origin: self.rules.origin(),
            part: self.part(),
            not_generated: self.not_generated,
            left_out: match info.layout.packages {
                Some(_) => Vec::new(),
                None => self.survey.package_notes.left_out.clone(),
            },
            packages: packages::notes(self, time_rule),
            ..info.layout.rules(&self.options.judging.tests.0)
        };

        DataSet {
            name: info.layout.title.clone(),
            path: self.source.path.clone(),
            paths,
            sha256: info.sha256,
            format: format!("{} {}", info.layout.format, info.container),
            rows: info.rows,
            benchmark,
        }
    }

    /// Returns the category of each problem that has one, keyed by position.
    fn categories(&self) -> BTreeMap<u32, ProblemCategory> {
        let mut categories = BTreeMap::new();
        for problem in &self.problems {
            let mut category = problem.category.as_deref().cloned().unwrap_or_default();
            category.date = problem.date.map(|day| day.to_string()).unwrap_or_default();
            if let Some(chosen) = self.selection.split {
                // The run has only a part of any split that overlaps the chosen one.
                category.splits.retain(|split| split == chosen);
            }

            if !roundhouse_proto::is_default(&category) {
                categories.insert(problem.position, category);
            }
        }
        categories
    }
}

/// Stores the only run of `data_dir`, and returns the digest of its specification. The last step writes that digest to
/// `data_dir`; from then on, [`single_run::submitted`] can find the run.
///
/// # Errors
/// Fails if a blob cannot be stored.
pub fn store_single_run(
    spec: &RunSpec,
    mut parts: BlobSpool,
    data_dir: &Path,
    blobs: &BlobStore,
) -> anyhow::Result<Digest> {
    if spec.only_judges() {
        let programs = spec.problems.iter().flat_map(|problem| &problem.given);
        let programs = programs.filter_map(|given| parts.take(&given.program?));
        blobs.put_pack(programs).context(STORE)?;
    }

    let spec_blob = store_with_parts(spec, parts, blobs)?;
    single_run::record(data_dir, spec_blob)?;
    Ok(spec_blob)
}

/// Stores a specification and its blobs, one at a time, and returns the specification's digest. Everything is durable
/// when this returns.
///
/// # Errors
/// Fails if a blob cannot be read or stored.
pub fn store_with_parts(spec: &RunSpec, mut parts: BlobSpool, blobs: &BlobStore) -> anyhow::Result<Digest> {
    let text = serde_json::to_vec(spec).context("encode the run")?;
    let spec_blob = parts.put(&text).context(STORE)?;

    let bytes: usize = parts
        .digests()
        .filter_map(|digest| parts.length_of(&digest))
        .sum();
    let mut progress =
        CountProgress::if_large(bytes as u64, parts.digests().count(), "file", "storing", "stored");

    // The store takes plain values, so the first failed read ends the iteration and is reported afterwards.
    let mut read_error = None;
    let contents = parts.digests().map_while(|digest| {
        if let Some(progress) = &mut progress {
            progress.advance();
        }
        match parts.read(&digest) {
            Ok(content) => Some(content),
            Err(error) => {
                read_error = Some(error);
                None
            }
        }
    });
    blobs.put_all(contents).context(STORE)?;
    if let Some(error) = read_error {
        return Err(error).context(STORE);
    }

    Ok(spec_blob)
}

/// Returns the position and the id of every problem in the data set.
fn source_ids(loaded: &LoadedDataset) -> Vec<(u32, &str)> {
    loaded
        .problems
        .iter()
        .map(|problem| (problem.position, &*problem.source_id))
        .collect()
}
