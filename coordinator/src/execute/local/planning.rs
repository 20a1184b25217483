//! Describes the runs of a local experiment, and those in its directory, to the planner.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::bail;
use roundhouse_core::run::RunSpec;
use roundhouse_core::run::fingerprint::{RunFingerprints, RunRelation};
use roundhouse_proto::SessionSettings;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_results::files::run_dir::name::safe_name;
use roundhouse_results::model::measurement::Aspect;
use roundhouse_server::driver::stamp;
use roundhouse_text::quote::quoted;
use roundhouse_worker::llm::served::ServedModel;

use super::host::{observed, proof};
use super::model::{model_check, served};
use super::run::{LocalRun, variable};
use super::stored::directory::{self, ID_CHARS, StoredRuns, UnreadableRun};
use super::stored::method_edits::StoredFiles;
use super::stored::observations;
use crate::client::block_on;
use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::{hint, notice, printing, warning};
use crate::execute::unused::UnusedFlags;
use crate::execute::{equal_rules, reasons};
use crate::message_list::MessageList;
use crate::plan::packages::WordingScope;
use crate::plan::{Action, KnownRun, MethodHistory, Planner, ReuseScope, Step, WantedRun, packages};
use crate::request::machine::Machine;
use crate::request::options::RunOptions;
use crate::request::{Approval, LocalExperiment, Reuse, RunPurpose, RunRequest, Stages};
use crate::saved_runs::superseded::SupersededRuns;
use crate::spec::announcement;
use crate::spec::build::RunDraft;
use crate::spec::earlier::{self, EarlierSettings};
use crate::spec::estimate::RunEstimate;
use crate::spec::model_servers::ModelServers;
use crate::spec::package_wording;
use crate::spec::presets;

/// What follows the estimates for `--baseline-samples auto`.
const LATER_STAGES: &str = "\nThese estimates have only the baseline's first stage. With its later stages, the baseline costs \
    about as much as the method, plus three samples.\nIts last stage is drawn whole, which can add about half: \
    15 samples for a method that costs ten.\nFor a dearer method, it goes beyond the cost of ten samples only with \
    `--budget` or `--budget-tokens`.\n";

/// The distinct runs of an experiment.
pub(super) struct LocalPlan {
    pub(super) runs: Vec<PlannedRun>,
    /// The methods of each baseline, as indices into `runs`.
    pub(super) baselines: BTreeMap<usize, BTreeSet<usize>>,
    pub(super) superseded: SupersededRuns,
}

/// A run with its step. Its problems are read again when its turn comes, so that only one data set is held at a time.
pub(super) struct PlannedRun {
    pub(super) request: RunRequest<Machine>,
    pub(super) step: Step,
    /// The names of the runs whose replies its external method may get.
    pub(super) reply_sources: Vec<String>,
    pub(super) servers: ModelServers,
    pub(super) session: SessionSettings,
    /// `None` for an offline model.
    pub(super) estimate: Option<RunEstimate>,
}

struct ResolvedRun {
    spec: RunSpec,
    /// The same run without the defaults that it shares with a baseline.
    own_spec: Option<RunSpec>,
    earlier: Option<EarlierSettings>,
    servers: ModelServers,
    /// The length of each sample's statement, in bytes.
    statements: Vec<usize>,
}

struct DirectoryPlanner<'a> {
    dir: &'a Path,
    approval: Approval,
    reuse: Reuse,
    stored: StoredRuns,
    files: StoredFiles,
    /// The names of the runs whose verdicts have been searched for a failed import.
    searched_for_imports: BTreeSet<String>,
    started_unix_us: i64,
    /// The baseline's first stage, if a later one is planned.
    first_stage: Option<&'a KnownRun>,
    planner: Planner,
    unused: UnusedFlags,
}

/// Plans the experiment, without changing its directory.
pub(super) fn plan(
    requests: Vec<RunRequest<Machine>>,
    experiment: &LocalExperiment,
    approval: Approval,
) -> anyhow::Result<LocalPlan> {
    served::check_commands_differ(&requests)?;
    let mut directory = DirectoryPlanner::read(&experiment.dir, approval, experiment.reuse)?;

    let mut runs = Vec::new();
    for mut request in requests {
        request.place.output_dir.clone_from(&experiment.dir);
        request.place.data_dir = None;
        request.prepare_for_baseline();

        let measured = directory.add(request, RunPurpose::Measured)?;
        let Some(request) = measured.request.baseline_run() else {
            runs.push(measured);
            continue;
        };

        let baseline = directory.add(request, RunPurpose::Baseline)?;
        equal_rules::name_differences(&measured.step.run, &baseline.step.run);
        runs.extend([measured, baseline]);
    }
    runs.retain(|planned| !matches!(planned.step.action, Action::Shared));

    directory.unused.warn();
    Ok(LocalPlan {
        runs,
        baselines: directory.planner.into_baselines(),
        superseded: directory.stored.superseded,
    })
}

/// Plans a later stage of the baseline whose first stage is the stored run `first`.
pub(super) fn plan_stage(
    request: RunRequest<Machine>,
    dir: &Path,
    first: &KnownRun,
) -> anyhow::Result<PlannedRun> {
    let mut directory = DirectoryPlanner::read(dir, Approval::Given, Reuse::StoredRuns)?;
    directory.first_stage = Some(first);
    directory.add(request, RunPurpose::Baseline)
}

impl<'a> DirectoryPlanner<'a> {
    fn read(dir: &'a Path, approval: Approval, reuse: Reuse) -> anyhow::Result<Self> {
        Ok(Self {
            dir,
            approval,
            reuse,
            stored: StoredRuns::read(dir)?,
            files: StoredFiles::default(),
            searched_for_imports: BTreeSet::new(),
            started_unix_us: stamp().unix_us,
            first_stage: None,
            planner: Planner::new(ReuseScope::SamplesAlsoForStoredRuns),
            unused: UnusedFlags::default(),
        })
    }

    fn add(&mut self, mut request: RunRequest<Machine>, purpose: RunPurpose) -> anyhow::Result<PlannedRun> {
        let server = served::server_for(&request)?;
        let ResolvedRun {
            mut spec,
            earlier,
            servers,
            statements,
            ..
        } = self.resolve_like_stored(&mut request, server.as_ref(), purpose)?;
        let run = LocalRun::new(&request, self.approval, server.as_ref());

        printing(|messages| announce_protocol(run, &spec, messages));
        spec.observed = observed::current(run, request.stages, &spec, &servers)?;

        let subject = subject(&request.options, &spec);
        let mut wanted = WantedRun::new(&spec, earlier.as_ref(), purpose);
        wanted.may_repeat = request.baseline.is_some();
        wanted.is_renewed = self.reuse == Reuse::Nothing;
        let id = wanted.run.fingerprints.run_id("").0.simple().to_string();
        let name = format!("{subject}_{}", &id[..ID_CHARS]);

        let mut reply_sources = self.place_among_versions(&mut wanted, &request.options)?;
        if self.reuse == Reuse::Nothing {
            self.supersede(&wanted, &name);
            if purpose == RunPurpose::Baseline {
                self.supersede_other_models(&wanted, run, &spec, &servers);
            }
        }

        wanted.run.name = self.stored.place_for(&name, &wanted.run, &self.planner);
        wanted.server = match &request.place.serve {
            Some(serve) => serve.identity(),
            None => servers.flags(),
        };

        self.read_progress(&wanted);
        self.keep_model_of_first_stage(&wanted.run)?;
        let step = self
            .planner
            .add(&wanted, &self.stored.runs)
            .map_err(|duplicate| {
                usage(duplicate)
                    .hint("remove one, or give each server a name of its own with `endpoint = \"NAME=URL\"`")
            })?;

        match (&step.action, self.reuse) {
            // The user has asked for new answers, so they need neither a check nor a reason.
            (Action::Ask, Reuse::Nothing) => {}
            (Action::Reuse(_), Reuse::StoredRuns) if step.judged_source().is_none() => {
                self.check_unreadable(&subject)?;
                reasons::explain(&step);
            }
            (Action::Ask, Reuse::StoredRuns) if wanted.is_paid => {
                self.check_unreadable(&subject)?;
                self.check_loopback(spec.clone())?;
                if self.stored.superseded.contains(&name) && reply_sources.is_empty() {
                    notice!("the model is asked again, because `--new` has replaced `{name}`");
                } else {
                    reasons::explain(&step);
                }
            }
            _ => reasons::explain(&step),
        }
        self.files.explain(&step);
        reply_sources.retain(|name| step.sources().iter().all(|source| source.name != *name));
        note_earlier_replies(&step, &reply_sources);
        if self.reuse == Reuse::Nothing && purpose == RunPurpose::Baseline {
            self.note_kept_baseline(&step);
        }

        let mut facts = run.facts(&spec).with_step(&step, &self.stored.runs);
        facts.is_experiment = true;
        self.unused.add(&facts);

        let unpaid = unpaid(&step, &statements);
        let estimate = wanted
            .is_paid
            .then(|| RunEstimate::compute(&spec.session, &spec.calls, &unpaid, run.generation_slots()));
        Ok(PlannedRun {
            request,
            step,
            reply_sources,
            servers,
            session: spec.session.clone(),
            estimate,
        })
    }

    /// Resolves a request with the defaults under which its comparison was begun, if it was.
    fn resolve_like_stored(
        &self,
        request: &mut RunRequest<Machine>,
        server: Option<&ServedModel>,
        purpose: RunPurpose,
    ) -> anyhow::Result<ResolvedRun> {
        let resolved = self.resolve_with_stored_questions(request, server, purpose)?;
        let spec = &resolved.spec;
        let earlier = resolved.earlier.as_ref();
        let stored = &self.stored.runs;
        let may_keep = purpose == RunPurpose::Measured && self.reuse == Reuse::StoredRuns;

        if equal_rules::may_have_lower_limit(request) && !equal_rules::is_stored(spec, earlier, stored) {
            request.prepare_for_baseline();
        } else if may_keep
            && equal_rules::may_predate_shared_defaults(request, spec)
            && equal_rules::keeps_own_defaults(
                spec,
                resolved.own_spec.as_ref(),
                earlier,
                stored,
                "add `--new`",
            )
        {
            request.options.baseline_temperature = None;
        } else {
            return Ok(resolved);
        }

        self.resolve_with_stored_questions(request, server, purpose)
    }

    fn resolve_with_stored_questions(
        &self,
        request: &RunRequest<Machine>,
        server: Option<&ServedModel>,
        purpose: RunPurpose,
    ) -> anyhow::Result<ResolvedRun> {
        let mut resolved =
            printing(|messages| resolve(LocalRun::new(request, self.approval, server), messages))?;

        for spec in resolved.own_spec.iter_mut().chain([&mut resolved.spec]) {
            if packages::keep_earlier_wording(spec, &self.stored.runs, WordingScope::Experiment) {
                printing(|messages| package_wording::warn("choose another `--output-dir`", messages));
            }
        }
        printing(|messages| package_wording::warn_of_earlier_verdicts(&resolved.spec, messages));

        if self.reuse == Reuse::StoredRuns || purpose == RunPurpose::Baseline {
            for spec in resolved.own_spec.iter_mut().chain([&mut resolved.spec]) {
                packages::keep_earlier_questions(spec, &self.stored.runs, |run, digest| {
                    directory::read_blob(&self.dir.join(&run.name), digest)
                });
            }
        }
        Ok(resolved)
    }

    /// Keeps a later stage from taking the samples of a model that has since been replaced.
    fn keep_model_of_first_stage(&mut self, wanted: &KnownRun) -> anyhow::Result<()> {
        let Some(first) = self.first_stage else {
            return Ok(());
        };
        let Some(status) = directory::read_status(&self.dir.join(&first.name))? else {
            return Ok(());
        };

        let answerers = status.progress.answerers;
        self.stored
            .runs
            .retain(|stored| stored.may_serve_stage(wanted, first, &answerers));
        Ok(())
    }

    /// Sets aside the runs whose answers `wanted` would reuse, and an unreadable one that is in its place.
    fn supersede(&mut self, wanted: &WantedRun, name: &str) {
        for old_name in self.planner.superseded_by(wanted, &self.stored.runs) {
            self.stored.supersede(old_name);
        }

        let place = self.stored.place_for(name, &wanted.run, &self.planner);
        if self.stored.unreadable.iter().any(|run| run.name == place) {
            self.stored.supersede(place);
        }
    }

    /// Sets aside the baselines that another model has answered than the one that the method will get.
    fn supersede_other_models(
        &mut self,
        wanted: &WantedRun,
        run: LocalRun<'_>,
        spec: &RunSpec,
        servers: &ModelServers,
    ) {
        self.read_progress(wanted);
        let mut baselines = self.stored.runs.clone();
        baselines.retain(|stored| wanted.may_use(&stored.run) && !self.planner.has_planned(&stored.run.name));
        if baselines.is_empty() || !wanted.is_paid {
            return;
        }

        // The server of `--serve` has not started yet, so its command stands for its model.
        let is_served = run.machine().serve.is_some();
        let current = if is_served || run.is_dry() {
            None
        } else {
            let endpoints = &run.machine().endpoints;
            block_on(model_check::current_models(
                servers,
                &spec.session,
                endpoints,
                variable,
            ))
            .ok()
        };
        if let Some(current) = &current
            && let Some(reason) = current.why_unknown(&spec.session.model)
        {
            warning!("the stored baseline may come from another model, because {reason}");
        }
        let current = current.map(|current| current.answerers);

        let aspects: &[Aspect] = if is_served {
            &[Aspect::Checkpoint, Aspect::Server]
        } else {
            &[Aspect::Checkpoint]
        };
        for baseline in baselines {
            if let Some(change) = baseline.model_change(&wanted.run, aspects, current.as_ref()) {
                notice!(
                    "`--new` also replaces the baseline `{}`, because {change}",
                    baseline.run.name
                );
                self.stored.supersede(baseline.run.name);
            }
        }
    }

    /// Compares the files of an external method with those of its stored runs, and numbers its version. Returns the
    /// names of the runs whose replies it may get.
    fn place_among_versions(
        &mut self,
        wanted: &mut WantedRun,
        options: &RunOptions,
    ) -> anyhow::Result<Vec<String>> {
        let Some(installed) = options.method.file() else {
            return Ok(Vec::new());
        };
        self.files
            .compare(self.dir, &mut self.stored, &wanted.run, installed)?;

        let history = MethodHistory::new(
            &wanted.run,
            self.planner.all_runs(&self.stored.runs),
            &self.stored.replaced,
        );
        let number = history.current_number();
        let reply_sources = if wanted.is_paid && !wanted.is_renewed {
            history.reply_sources()
        } else {
            Vec::new()
        };

        if let Some(method) = &mut wanted.run.method {
            method.number = number;
            method.renewed_unix_us = wanted.is_renewed.then_some(self.started_unix_us);
        }
        Ok(reply_sources)
    }

    fn note_kept_baseline(&self, step: &Step) {
        let used = step.sources().first().unwrap_or(&step.run);
        if used.find_in(&self.stored.runs).is_some() {
            notice!("`--new` keeps the samples of the baseline `{}`", used.name);
            hint!("to draw those again too, start another experiment with `--name NAME`");
        }
    }

    /// Reads the progress of the runs that `wanted` may use. A store that cannot be opened fails when its turn comes.
    fn read_progress(&mut self, wanted: &WantedRun) {
        for stored in &mut self.stored.runs {
            if !wanted.may_use(&stored.run) {
                continue;
            }

            let run_dir = self.dir.join(&stored.run.name);
            if stored.progress.is_none()
                && let Ok(Some(status)) = directory::read_status(&run_dir)
            {
                stored.progress = Some(status.progress);
            }
            if let Some(progress) = &mut stored.progress
                && stored.run.differs_in(&wanted.run, &[Aspect::Libraries])
                && self.searched_for_imports.insert(stored.run.name.clone())
            {
                progress.has_failed_import = observations::has_failed_import(&run_dir);
            }
        }
    }

    /// Refuses to pay for a run only because of `--allow-loopback`, which is easy to forget since no file can set it.
    fn check_loopback(&self, mut spec: RunSpec) -> anyhow::Result<()> {
        let rules = spec.data_set.benchmark.get_or_insert_default();
        let local = rules.environment.get_or_insert_default();
        local.loopback = !local.loopback;
        let how = if local.loopback { "with" } else { "without" };

        let toggled = RunFingerprints::compute(&spec);
        for stored in &self.stored.runs {
            if stored.run.fingerprints.relation_to(&toggled) == RunRelation::Same {
                return Err(usage(format!(
                    "{} was started {how} `--allow-loopback`, and its results depend on that",
                    quoted(&stored.run.name)
                ))
                .hint(format!(
                    "repeat the command {how} the flag; to ask the model again, move that directory out \
                     of `{}`",
                    self.dir.display()
                )));
            }
        }
        Ok(())
    }

    /// Refuses to pay for a run whose answers may be in a directory that cannot be read.
    fn check_unreadable(&self, subject: &str) -> anyhow::Result<()> {
        for UnreadableRun { name, error } in &self.stored.unreadable {
            if name.rsplit_once('_').is_some_and(|(start, _)| start == subject) {
                bail!(
                    Diagnostic::new(format!(
                        "{} may be one of this experiment's runs, but it cannot be read: {error:#}",
                        quoted(name)
                    ))
                    .hint(format!(
                        "to ask the model again, move that directory out of `{}`",
                        self.dir.display()
                    ))
                );
            }
        }
        Ok(())
    }
}

fn note_earlier_replies(step: &Step, reply_sources: &[String]) {
    let is_new = matches!(step.action, Action::Ask | Action::Reuse(_));
    if is_new && step.reused.count < step.run.questions.count() && !reply_sources.is_empty() {
        notice!(
            "where a sample repeats a request from {} of the method, `{}` gets the stored reply at no cost",
            counted(reply_sources.len(), "earlier run"),
            step.run.name
        );
    }
}

/// Reads a run's problems, and builds its specification.
fn resolve(run: LocalRun<'_>, messages: &mut MessageList) -> anyhow::Result<ResolvedRun> {
    let request = run.request;
    let (inputs, servers) = run.inputs(messages)?;
    if inputs.check_before_download(&request.options, messages)? && !run.is_dry() {
        messages.flush();
        block_on(proof::before_download(run, &inputs, &servers))?;
    }

    let problems = inputs.load_with(&request.options, &request.place.problem_cache, messages)?;
    let mut draft = RunDraft::new(&request.options, &inputs, &problems, messages)?;
    draft.environment = Some(draft.local_environment(&request.place.host));

    let statements = draft.statement_lengths().repeat(draft.samples() as usize);
    let earlier = EarlierSettings::for_draft(&draft);
    let (spec, _) = draft.build_spec(stamp())?;
    if request.baseline.is_some() {
        presets::check_retrying(&spec)?;
    }

    Ok(ResolvedRun {
        own_spec: earlier::with_own_defaults(&spec, &request.options, &inputs, &problems),
        spec,
        earlier,
        servers,
        statements,
    })
}

fn announce_protocol(run: LocalRun<'_>, spec: &RunSpec, messages: &mut MessageList) {
    announcement::announce(&spec.data_set, messages);
    // No table follows, or the user decides before it.
    if run.approval != Approval::Given || run.request.stages == Stages::Generate {
        announcement::announce_departures(&spec.data_set, messages);
    }
}

/// Returns the `statements` of the samples that the step has to ask for.
fn unpaid(step: &Step, statements: &[usize]) -> Vec<usize> {
    let samples = statements.iter().zip(&step.reused.by_sample);
    samples
        .filter(|(_, is_reused)| !**is_reused)
        .map(|(length, _)| *length)
        .collect()
}

/// Returns `MODEL_DATASET_METHOD`, with which the name of a run's directory begins.
fn subject(options: &RunOptions, spec: &RunSpec) -> String {
    let file = options.problems.first().and_then(|path| path.file_stem());
    let data_set = match (&spec.data_set.rules().name, file) {
        (Some(benchmark), _) => benchmark.clone(),
        (None, Some(file)) => file.display().to_string(),
        (None, None) => spec.data_set.name.clone(),
    };
    let data_set = data_set.replace('+', "-plus");

    let subject = [&spec.session.model, &data_set, spec.session.method_name()]
        .map(safe_name)
        .join("_");
    match spec.stage {
        Some(stage) => format!("{subject}_stage-{}", stage.number),
        None => subject,
    }
}

/// Describes each step of an experiment, and adds up their estimates.
pub(super) fn describe_steps(runs: &[PlannedRun]) -> String {
    let mut text = String::new();
    let mut total: Option<RunEstimate> = None;

    for PlannedRun { step, estimate, .. } in runs {
        let name = &step.run.name;
        let stored_count = step.reused.count;
        let sample_count = step.run.questions.count();

        if matches!(step.action, Action::Finished) {
            text += &format!("{name}: complete\n\n");
        } else if let Some(source) = step.judged_source() {
            text += &format!(
                "{name}: judges the answers of {}, which costs nothing\n\n",
                source.name
            );
        } else if stored_count == sample_count {
            text += &format!("{name}: judges stored answers, which costs nothing\n\n");
        } else if let Some(estimate) = estimate {
            let rest = match stored_count {
                0 => String::new(),
                _ => format!(" (has {stored_count} of {sample_count} samples)"),
            };
            text += &format!("{name}{rest}: {}\n", estimate.text());
            total = Some(match total {
                Some(total) => total.followed_by(estimate),
                None => estimate.clone(),
            });
        } else {
            text += &format!("{name}: an offline model costs nothing\n\n");
        }
    }

    if let Some(total) = total {
        text += &format!("all of these runs: {}", total.text());
    }
    if runs
        .iter()
        .any(|run| run.request.has_auto_baseline() && run.estimate.is_some())
    {
        text += LATER_STAGES;
    }
    text
}
