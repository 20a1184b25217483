//! Builds a run's specification. Large parts of the problems become blobs, and the rest goes in the [`RunSpec`].

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::str::FromStr as _;

use anyhow::Context;
use roundhouse_core::WallTimestamp;
use roundhouse_core::run::{CallSettings, DataSet, ModelAt, RunSpec};
use roundhouse_proto::run::benchmark::{BenchmarkRules, LocalEnvironment, PartOfProblems};
use roundhouse_proto::{
    AssemblyRules, Case, Completion, CompletionPrompt, Digest, EvaluationSettings, GivenProgram, KnownFault,
    Language, Limits, Problem, ProblemSpec, PromptSet, Quarantine, QuarantinedProblem, ReferenceMaterial,
    RunId, SessionSettings, Tier,
};

use uuid::Uuid;

use crate::console::count::{self, CountProgress};
use crate::console::messages::note;
use crate::console::{self, exit_code};
use crate::spec::args::{ProblemNames, SpecArgs};
use crate::spec::checker::{ComparatorRules, read_quarantine};
use crate::spec::given::GivenSamples;
use crate::spec::inputs::{ProblemOrigin, RunInputs};
use crate::spec::presets;
use crate::spec::survey::ProblemSurvey;
use crate::spec::{estimate, packages, protocol, single_run, size};
use roundhouse_answers::patch::PatchedProgram;
use roundhouse_dataset::judging::{self, JudgingChoices, ProblemRule};
use roundhouse_dataset::quarantine::QuarantineFile;
use roundhouse_dataset::samples::SampleSet;
use roundhouse_dataset::{
    BasePrompt, BlobSpool, HashedBlob, InfillFormat, LoadedDataset, ProblemHead, ProblemSelection,
    UnpackedProblem, UnsupportedRule,
};
use roundhouse_results::files::recording::playback::LoadedRecording;
use roundhouse_results::files::run_dir::name::safe_names;
use roundhouse_results::model::provenance::REFERENCE_MODEL;
use roundhouse_results::model::run_data::SAMPLE_PREFIX;
use roundhouse_storage::blobs::BlobStore;

/// The maximum number of hidden test cases that the `reference` model returns as its tests when a problem has no public
/// cases.
const REFERENCE_CASES_MAX: usize = 3;
/// The error context for a failed blob write.
const STORE: &str = "store the problems";

/// Everything that defines a run whose directory has not been created yet.
pub struct RunPlan<'a> {
    /// The flags.
    pub args: &'a SpecArgs,
    /// The model name shown in reports.
    pub model: &'a str,
    /// Where the model is served.
    pub model_at: ModelAt,
    /// The recording to replay instead of calling a model.
    pub playback: Option<&'a LoadedRecording>,
    /// Existing programs that are judged instead of generated ones.
    pub given: Option<&'a SampleSet>,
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
    /// The base model's prompts under the earlier protocol, by row, if the current one trims them.
    pub(super) earlier_prompts: BTreeMap<u32, CompletionPrompt>,
    /// The criteria that selected the problems.
    pub selection: ProblemSelection<'a>,
    /// The settings of the sessions.
    choices: SessionSettings,
    /// The prompt templates that override built-in ones.
    templates: PromptSet,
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
}

/// Builds the settings for a run's model calls.
///
/// # Errors
/// Fails in the same cases as [`crate::spec::args::calls::CallArgs::settings`].
pub(super) fn calls_of(args: &SpecArgs, inputs: &RunInputs) -> anyhow::Result<CallSettings> {
    if inputs.model_at == ModelAt::Offline {
        return Ok(CallSettings::default());
    }
    let others = args.model_for.iter().map(|own| own.model.as_str());
    args.calls.settings(others.chain([inputs.model.as_str()]))
}

/// Returns the judging options that the flags specify for `language`, apart from the comparator.
pub(super) fn choices_of(args: &SpecArgs, language: Language) -> JudgingChoices {
    JudgingChoices {
        timeouts_max: args.timeouts_max,
        ..args.judging.choices(language)
    }
}

impl<'a> RunPlan<'a> {
    /// Plans the run that the flags describe. Unpacks its problems, and prints any warnings about them.
    ///
    /// # Errors
    /// Fails if no problem is selected, a problem has no sample in `given`, or a file passed to a flag is unusable.
    pub fn of(
        args: &'a SpecArgs,
        inputs: &'a RunInputs,
        own_templates: PromptSet,
        (loaded, source): (&'a LoadedDataset, &'a ProblemOrigin),
        given: Option<&'a GivenSamples>,
    ) -> anyhow::Result<Self> {
        if let Some(score) = choices_of(args, Language::Python3).invalidated_score(&loaded.info.layout) {
            return Err(crate::console::exit_code::usage(format!(
                "the score `{score}` leaves out earlier tests, so it needs all tests to run\n\
                 hint: leave out `--stop-on-first-failure` and `--timeouts-max`"
            )));
        }
        let selection = source.selection(args.selection.criteria())?;
        let unsupported = UnsupportedRule {
            are_skipped: args.selection.skip_unsupported,
            needs_statements: given.is_none() && inputs.model_at != ModelAt::Offline,
        };
        let (mut problems, left_out) = packages::select(loaded, &selection, unsupported)?;
        if let Some(given) = given {
            given.samples.check(&problems, given.is_partial)?;
            problems.retain(|problem| given.samples.count(problem) > 0);
        }
        let (choices, mut templates) = if given.is_some() {
            (presets::session(args, None, None), PromptSet::default())
        } else {
            let choices = inputs.choices(args, (loaded, source));
            let protocol = source
                .protocol
                .filter(|_| choices.completion.is_none() && choices.external.is_none());
            let templates = protocol::prompts(protocol, choices.method);
            (choices, templates)
        };
        presets::check_infill(&choices, loaded.info.layout.has_gaps(), &inputs.model)?;
        templates.templates.extend(own_templates.templates);
        let calls = calls_of(args, inputs)?;
        let rules = ComparatorRules::read(
            args.judging.comparator.as_ref(),
            args.judging.checkers.as_deref(),
            loaded,
            source.protocol,
        )?;
        let quarantine = args.judging.quarantine.as_deref();
        let quarantine = quarantine.map(|path| read_quarantine(path, rules.comparator, loaded));
        let mut plan = Self {
            selection,
            choices,
            args,
            model: &inputs.model,
            model_at: inputs.model_at.clone(),
            playback: inputs.playback.as_ref(),
            given: given.map(|given| &given.samples),
            loaded,
            source,
            templates,
            calls,
            rules,
            quarantine: quarantine.transpose()?,
            problems,
            survey: ProblemSurvey::default(),
            stored: Vec::new(),
            blobs: BlobSpool::default(),
            earlier_prompts: BTreeMap::new(),
            workers: 0,
            eval_workers: 0,
            environment: None,
        };
        plan.survey.package_notes.left_out = left_out;
        let mut names = plan.source_names();
        // Only the `reference` model needs the solutions that come with the data set.
        let languages = Vec::from_iter((plan.model == REFERENCE_MODEL).then(|| plan.language()));
        let completion = plan.choices.completion.clone().filter(|_| given.is_none());
        let all = loaded.unpack_with_blobs(plan.problems.clone(), &languages, &args.judging.tests.0);
        for unpacked in count::shown(loaded, plan.problems.len(), all) {
            let (unpacked, tests) = unpacked?;
            let problem = &unpacked.problem;
            plan.check_language(&unpacked)?;
            let rule = plan.rules.of(&unpacked)?;
            plan.survey.add(&unpacked, &rule);
            if given.is_none() && completion.is_none() && plan.choices.external.is_none() {
                let rules = plan.assembly(plan.language());
                protocol::fit_prompts(&mut plan.templates, problem, rules);
            }
            let name = names.remove(&problem.position).unwrap_or_else(|| problem.name());
            let base = completion
                .as_ref()
                .map(|completion| plan.base_prompt(&unpacked, completion));
            let spec = plan
                .problem(problem, tests, name, &rule, base.transpose()?)
                .context(STORE)?;
            let programs = given.map(|given| plan.programs(&unpacked, given)).transpose()?;
            plan.stored.push((spec, programs.unwrap_or_default()));
        }
        presets::check_round_tests(&plan.choices, plan.survey.joined.is_some())?;
        presets::check_tagged_prompt(&plan.choices, &plan.templates)?;
        plan.survey.warn(plan.model, &loaded.info.layout);
        Ok(plan)
    }

    /// Prints the range of the problems' contest dates, and any departures from the benchmark's protocol.
    pub fn announce(&self, started: WallTimestamp) {
        console::protocol::announce(&self.spec(started).data_set);
    }

    /// Prints the number of model calls.
    pub fn announce_calls(&self) {
        if self.model_at != ModelAt::Offline {
            note!(
                "{}",
                estimate::calls(&self.choices, self.problems.len(), self.samples())
            );
        }
    }

    fn base_prompt(
        &mut self,
        unpacked: &UnpackedProblem,
        completion: &Completion,
    ) -> anyhow::Result<BasePrompt> {
        let base = self.loaded.info.layout.base_prompt(unpacked, self.language())?;
        if base.suffix.is_some() {
            let base = if completion.trim_prompt {
                base.trimmed(None)
            } else {
                base
            };
            return Ok(match completion.infill.as_str() {
                "" => base,
                format => InfillFormat::from_str(format)
                    .map_err(anyhow::Error::msg)?
                    .applied_to(base),
            });
        }
        if !completion.trim_prompt {
            return Ok(base);
        }
        let earlier = match self.args.trim_prompt {
            true => base.clone().trimmed(None),
            false => base.clone(),
        };
        self.earlier_prompts
            .insert(unpacked.problem.position, digests_of(earlier));
        Ok(base.trimmed(self.source.protocol))
    }

    /// Returns the selected problems that the benchmark lists as faulty. A checker of a problem's own may have mended it.
    fn faulty(&self) -> BTreeMap<String, KnownFault> {
        let problems = self.stored.iter().map(|(problem, _)| problem);
        let name = self.source.benchmark.name.as_deref();
        let variant = name.and_then(|name| Some(name.rsplit_once(':')?.1));
        let fault_of = |id: &String| Some((id.clone(), self.source.named?.fault_of(variant, id)?.clone()));
        problems
            .filter(|problem| problem.comparator.is_none())
            .filter_map(|problem| fault_of(&problem.source_id))
            .collect()
    }

    /// Returns how `--limit` or `--subset` has reduced the problems, if it has.
    fn part(&self) -> Option<PartOfProblems> {
        let (problems, seed) = (self.selection.limit?, self.selection.seed);
        let whole = ProblemSelection {
            limit: None,
            ..self.selection
        };
        let of = roundhouse_dataset::select(self.loaded, &whole).ok()?.len();
        let of = of - self.survey.package_notes.left_out.len();
        (problems < of).then_some(PartOfProblems { problems, of, seed })
    }

    fn check_language(&self, unpacked: &UnpackedProblem) -> anyhow::Result<()> {
        let Some(why) = judging::language_refusal(unpacked, self.language()) else {
            if let (true, Err(error)) = (unpacked.problem.task.is_joined(), self.language().joined()) {
                return Err(exit_code::usage(error));
            }
            return Ok(());
        };
        Err(exit_code::usage(format!(
            "problem `{}` {why}\nhint: leave out `--language`, or choose problems whose programs read standard input",
            unpacked.problem.source_id
        )))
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
        for sample in 0..self.samples() {
            self.add_sample(&mut spec, sample).context(STORE)?;
        }
        if !self.templates.templates.is_empty() {
            spec.prompt_set = Some(self.blobs.put(&self.templates.to_bytes()).context(STORE)?);
        }
        if let Some(text) = &self.rules.text {
            self.blobs.put(text).context(STORE)?;
        }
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
        let given = self.given.map(SampleSet::language);
        given
            .or(self.args.language)
            .or(self.loaded.info.language)
            .unwrap_or(Language::Python3)
    }

    /// Returns the rules that turn code in `language` into a program.
    pub fn assembly(&self, language: Language) -> AssemblyRules<'a> {
        let mut rules =
            choices_of(self.args, language).assembly(&self.loaded.info.layout, self.source.protocol);
        if self.given.is_none() {
            (rules.extraction, rules.adds_missing) = (self.choices.extraction, self.choices.patch);
        }
        rules.extraction = self.args.extraction.unwrap_or(rules.extraction);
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
        let is_sampled = self.args.preset.is_none() && self.model != REFERENCE_MODEL;
        let protocol = self.source.protocol.filter(|_| is_sampled);
        let usual = protocol.map_or(1, |protocol| protocol.samples);
        self.args.samples.or(recorded).or(given).unwrap_or(usual)
    }

    /// Returns each problem with its number of samples.
    pub fn sample_counts(&self) -> impl Iterator<Item = (&ProblemSpec, usize)> {
        let most = self.samples() as usize;
        let problems = self.stored.iter();
        problems.map(move |(problem, given)| (problem, self.given.map_or(most, |_| given.len().min(most))))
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
            let recording = answers.as_ref().map(|answers| {
                let recording = answers.get(&problem.position).copied().cloned();
                self.blobs.put(&recording.unwrap_or_default().to_bytes())
            });
            spec.problems.push(ProblemSpec {
                position: spec.data_set.position_of(problem.position, sample),
                sample,
                name: match sample {
                    0 => problem.name.clone(),
                    n => format!("{}/{SAMPLE_PREFIX}{n}", problem.name),
                },
                recording: recording.transpose()?,
                given,
                ..problem.clone()
            });
        }
        if let Some(quarantine) = &self.quarantine {
            let of_run = quarantine.of_run(&self.problems);
            let known = spec.quarantine.get_or_insert_with(|| Quarantine {
                sha256: of_run.sha256,
                problems: Vec::new(),
            });
            let moved = of_run.problems.iter().map(|problem| QuarantinedProblem {
                position: spec.data_set.position_of(problem.position, sample),
                ..*problem
            });
            known.problems.extend(moved);
        }
        Ok(())
    }

    /// Returns directory names derived from the data set's ids, keyed by position. They are computed over the whole
    /// data set, so that they do not depend on the selection.
    fn source_names(&self) -> BTreeMap<u32, String> {
        match self.args.problem_names {
            ProblemNames::Position => BTreeMap::new(),
            ProblemNames::Source => {
                let rows = source_ids(self.loaded);
                let names = safe_names(&rows);
                rows.iter().map(|(position, _)| *position).zip(names).collect()
            }
        }
    }

    /// Writes a problem's existing programs to blobs.
    fn programs(
        &mut self,
        unpacked: &UnpackedProblem,
        given: &GivenSamples,
    ) -> anyhow::Result<Vec<GivenProgram>> {
        let programs = given.programs(unpacked, &self.loaded.info.layout, self.assembly(self.language()))?;
        let store = |PatchedProgram { program, added }| {
            let program = self.blobs.put(program.as_bytes()).context(STORE)?;
            Ok(GivenProgram {
                program,
                patched: added,
            })
        };
        programs.into_iter().map(store).collect()
    }

    /// Writes the large parts of a problem to blobs. `tests` holds those that it is judged on.
    fn problem(
        &mut self,
        problem: &Problem,
        tests: Option<HashedBlob>,
        name: String,
        rule: &ProblemRule,
        base: Option<BasePrompt>,
    ) -> io::Result<ProblemSpec> {
        let judged = judging::tests_of(problem, &self.args.judging.tests.0);
        let spec = judging::spec_of(problem, rule, &judged);
        let is_reference = self.model == REFERENCE_MODEL;
        let reference = is_reference.then(|| reference_material(problem, self.language(), base.as_ref()));
        if let Some(ReferenceMaterial { program: None, .. }) = reference {
            self.survey.without_reference_n += 1;
        }
        let blobs = &mut self.blobs;
        if let Some(harness) = problem.task.harness() {
            blobs.put(harness.source().as_bytes())?;
        }
        if let Some(text) = rule.text.as_ref().filter(|_| rule.is_own) {
            blobs.put(text)?;
        }
        let public = self.loaded.info.layout.public_tests(problem);
        let mut test_set = |blob: Option<HashedBlob>| blob.map(|blob| blobs.put_hashed(&blob)).transpose();
        Ok(ProblemSpec {
            name,
            tests: test_set(tests)?,
            public_cases: test_set(HashedBlob::of_tests(&public))?,
            statement: blobs.put(problem.statement.as_bytes())?,
            completion: base.map(|base| completion_prompt(base, blobs)).transpose()?,
            reference: reference
                .map(|material| blobs.put(&material.to_bytes()))
                .transpose()?,
            ..spec
        })
    }

    /// Builds the specification, without its problems.
    pub fn spec(&self, started: WallTimestamp) -> RunSpec {
        let args = self.args;
        let language = self.language();
        let layout = &self.loaded.info.layout;
        let comparator = self.rules.comparator;
        let judging = choices_of(args, language)
            .under(self.source.protocol)
            .settings(layout);
        let mut limits = judging.limits;
        if let Some(cpu_ms) = layout.round_cpu_ms_max.filter(|most| *most < limits.cpu_ms) {
            (limits.cpu_ms, limits.wall_ms) = (cpu_ms, Limits::wall_for_cpu_ms(cpu_ms));
        }
        let session = SessionSettings {
            model: self.model.to_owned(),
            model_for: match self.playback {
                Some(playback) => playback.model_for(),
                None => args.models_for(),
            },
            options: args.options(),
            language,
            // Test cases written by a model specify fixed inputs and outputs, so they cannot be used with an
            // interactor.
            comparator: match comparator.is_interactive() {
                true => layout.comparator,
                false => comparator,
            },
            preamble: layout.preamble.clone(),
            has_gaps: layout.has_gaps(),
            completion: presets::completion_with(&self.choices, layout.stop_sequences(language)),
            limits,
            ..self.choices.clone()
        };
        let info = &self.loaded.info;
        let named = &self.source.benchmark;
        let data_set = DataSet {
            name: layout.title.clone(),
            path: self.source.path.clone(),
            paths: match &self.loaded.paths[..] {
                [] | [_] => Vec::new(),
                several => several.iter().map(|path| path.display().to_string()).collect(),
            },
            sha256: info.sha256,
            format: format!("{} {}", layout.format, info.container),
            rows: info.rows,
            benchmark: Some(BenchmarkRules {
                name: named.name.clone(),
                has_own_files: named.has_own_files,
                has_own_harness: named.has_own_harness,
                warning: named.warning.clone(),
                environment: self.environment.clone(),
                rules_of_variant: named.rules_of_variant.clone(),
                window: roundhouse_dataset::window(self.loaded, &self.selection),
                faulty: self.faulty(),
                part: self.part(),
                packages: packages::notes(self, judging.limits_rule.time),
                ..layout.rules(&args.judging.tests.0)
            }),
        };
        let categories = self.problems.iter().filter_map(|problem| {
            let mut category = problem.category.as_deref().cloned().unwrap_or_default();
            category.date = problem.date.map(|day| day.to_string()).unwrap_or_default();
            (!roundhouse_proto::is_default(&category)).then_some((problem.position, category))
        });
        let mut spec = RunSpec {
            version: roundhouse_proto::release::name().to_owned(),
            model_at: self.model_at.clone(),
            lang: args.output.lang.unwrap_or_default(),
            files: args.output.files,
            prompts: match session.external {
                Some(_) => BTreeMap::new(),
                None => roundhouse_worker::generate::prompts::hashes(&self.templates.templates),
            },
            round_limits_rule: judging.limits_rule,
            judges_examples: layout.has_examples(),
            evaluation: EvaluationSettings {
                execution: args.judging.execution(),
                comparator,
                ignore_exit_status: args.ignore_exit_status,
                mixed_versions: args.mixed_versions,
                ..judging
            },
            parallel: !args.sequential,
            staged: args.staged,
            workers: self.workers,
            eval_workers: self.eval_workers,
            evaluate_rounds: args.evaluate_rounds,
            attempts_max: args.attempts_max,
            calls: self.calls.clone(),
            categories: categories.collect(),
            ..RunSpec::new(RunId(Uuid::new_v4()), started, session, data_set)
        };
        let departures = self
            .source
            .protocol
            .map(|protocol| protocol::departures(self, protocol, &spec));
        spec.data_set.benchmark.get_or_insert_default().departures = departures;
        spec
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
        let programs = programs.filter_map(|given| parts.take(&given.program));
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
    let mut unread = Ok(());
    let bytes: usize = parts
        .digests()
        .filter_map(|digest| parts.length_of(&digest))
        .sum();
    let mut progress = CountProgress::if_large(
        bytes as u64,
        parts.digests().count(),
        "file",
        ["storing", "stored"],
    );
    let read = |digest| {
        progress.iter_mut().for_each(CountProgress::advance);
        parts.read(&digest).map_err(|error| unread = Err(error)).ok()
    };
    blobs.put_all(parts.digests().map_while(read)).context(STORE)?;
    unread.context(STORE)?;
    Ok(spec_blob)
}

/// Returns the position and the id of every problem in the data set.
fn source_ids(loaded: &LoadedDataset) -> Vec<(u32, &str)> {
    let all = loaded.problems.iter();
    all.map(|problem| (problem.position, &*problem.source_id))
        .collect()
}

/// Writes a base model's prompt and its code prefix to blobs.
fn completion_prompt(base: BasePrompt, blobs: &mut BlobSpool) -> io::Result<CompletionPrompt> {
    let prefix = (!base.prefix.is_empty()).then(|| blobs.put(base.prefix.as_bytes()));
    Ok(CompletionPrompt {
        prefix: prefix.transpose()?,
        prompt: blobs.put(base.prompt.as_bytes())?,
        stop: base.stop,
    })
}

fn digests_of(base: BasePrompt) -> CompletionPrompt {
    CompletionPrompt {
        prompt: Digest::of(base.prompt.as_bytes()),
        prefix: (!base.prefix.is_empty()).then(|| Digest::of(base.prefix.as_bytes())),
        stop: base.stop,
    }
}

fn reference_material(problem: &Problem, language: Language, base: Option<&BasePrompt>) -> ReferenceMaterial {
    let mut programs = problem.solutions.iter().chain(&problem.incorrect_solutions);
    let program = programs.find(|program| program.language == language);
    let all = &problem.tests.cases;
    let public = all.iter().filter(|case| case.tier == Tier::Public);
    let public: Vec<Case> = public.cloned().collect();
    let cases = if public.is_empty() {
        let mut hidden: Vec<&Case> = all.iter().collect();
        hidden.sort_by_key(|case| case.input.len() + case.expected.len());
        hidden.into_iter().take(REFERENCE_CASES_MAX).cloned().collect()
    } else {
        public
    };
    ReferenceMaterial {
        program: program.map(|program| match base {
            Some(base) => base.completion_for(&program.source).to_owned(),
            None => program.source.clone(),
        }),
        cases,
    }
}
