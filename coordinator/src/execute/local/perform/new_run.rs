//! Starts a new run: checks this host and the model, creates the run directory, and follows the run to its end.

pub(super) mod hosting;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context;
use roundhouse_core::run::method_version::MethodVersion;
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_core::{Event, WallTimestamp};
use roundhouse_dataset::benchmark::environment::PythonEnvironment;
use roundhouse_judge::language::PythonInstallation;
use roundhouse_proto::method_files::{FileHistory, FileUse};
use roundhouse_proto::run::benchmark::LocalEnvironment;
use roundhouse_proto::{Digest, Language, SessionSettings};
use roundhouse_results::files::run_dir::RunDir;
use roundhouse_results::sentences::Texts;
use roundhouse_results::sentences::fill;
use roundhouse_server::PersistentState;
use roundhouse_server::driver::stamp;
use roundhouse_server::earlier_replies::ReplySources;
use roundhouse_server::memory;
use roundhouse_server::rpc::blobs_of;
use roundhouse_storage::blobs::BlobStore;
use roundhouse_storage::data_dir::{STATE_DIR, write_state_link};
use roundhouse_storage::single_run;

use super::foreground::{ForegroundRun, WorkerSetup, print_loaded};
use crate::console::exit_code::{INCOMPLETE, WithHint as _, usage};
use crate::console::key_hints;
use crate::console::messages::{self, note, note_outside_experiments, notice, printing, suggestion};
use crate::console::{RunConsole, TitleMethod};
use crate::execute::local::answers::sources::RunSources;
use crate::execute::local::answers::{earlier_replies, source_run};
use crate::execute::local::host::{deferred, interpreter, observed, proof, references};
use crate::execute::local::model::model_check;
use crate::execute::local::preview;
use crate::execute::local::run::{LocalRun, variable};
use crate::execute::local::stored::{directory, file_history, method_file};
use crate::messages::list::MessageList;
use crate::messages::note_language;
use crate::plan::older_releases::wording;
use crate::plan::reasons;
use crate::plan::token_limit::{LimitRule, LongAnswerRule};
use crate::request::{AnswerSource, Stages};
use crate::spec::build::{RunDraft, store_single_run};
use crate::spec::environment;
use crate::spec::inputs::{RunInputs, RunProblems};
use crate::spec::model_servers::ModelServers;
use crate::spec::test_packages;

/// How a run has stopped.
pub(crate) struct RunExit {
    pub(crate) code: ExitCode,
    /// The run's directory, or `None` if the run was only estimated.
    pub(crate) dir: Option<PathBuf>,
}

/// A run whose model is known, and whose directory does not exist yet.
struct NewRun<'a> {
    run: LocalRun<'a>,
    inputs: RunInputs,
    servers: ModelServers,
    /// The runs of its experiment from which it takes samples.
    sources: Option<RunSources>,
    /// Those whose replies its external method gets.
    replies: ReplySources,
    /// The files that the methods of its output directory have used.
    history: FileHistory,
}

/// A run whose directory and specification are stored.
struct CreatedRun {
    dir: RunDir,
    spec: RunSpec,
    spec_blob: Digest,
    state: PersistentState,
}

/// Starts the run, unless the user only wants its estimate.
pub(super) async fn start(run: LocalRun<'_>) -> anyhow::Result<RunExit> {
    let options = &run.request.options;
    let stages = run.request.stages;
    if stages == Stages::Generate && run.machine().data_dir.is_some() {
        note!("the machine that judges this run also needs its `--data-dir`, under the same path");
    }

    // Check this before anything else, because no program can be judged without an interpreter.
    if stages != Stages::Generate {
        interpreter::find(run.machine().host.python.as_deref())?;
    }
    let mut new = NewRun::resolve(run).await?;

    let cache = &run.machine().problem_cache;
    let problems = run.announcing(|messages| new.inputs.load_with(options, cache, messages))?;
    if run.part.is_none() {
        cache.forget_listings();
    }

    let session = new.inputs.choices(options, &problems);
    let environment = problems
        .loaded
        .info
        .layout
        .environment
        .as_ref()
        .map(PythonEnvironment::id);
    let python = interpreter::choose(run, stages, &session, environment.as_deref())?;
    let installation = python.installation.as_ref();

    let mut console = RunConsole::new(
        std::io::stdout(),
        Texts::for_language(options.lang.unwrap_or_default()),
    );
    if !run.is_dry() {
        new.check_environment(installation, &problems)?;
        let method = match problems.given {
            Some(_) => TitleMethod::Given(options.given_method.as_deref()),
            None => TitleMethod::Own(&session),
        };
        console.header(problems.title(), method);
    }

    let started = stamp();
    let draft = draft(run, &new.inputs, &problems)?;
    if let Some(installation) = installation {
        new.check_host(installation, &draft, &[]).await?;
    }

    // An experiment has warned for all of its runs together.
    if run.part.is_none() {
        run.facts(&draft.spec(started)).warn();
    }
    run.announcing(|messages| draft.announce(started, messages));
    if run.source().is_none()
        && let Some(calls) = draft.calls_note()
    {
        note_outside_experiments(calls);
    }
    if let Some(method) = options.method.file()
        && run.part.is_none()
    {
        printing(|messages| file_history::note_possible_caches(&new.history, &method.id.name, messages));
    }
    if !preview::is_run_approved(run.approval, &draft)? {
        return Ok(RunExit {
            code: ExitCode::SUCCESS,
            dir: None,
        });
    }

    new.check_models().await?;
    if let Some(part) = run.part
        && !new.has_answers()
    {
        new.replies = earlier_replies::open(&part.reply_sources, &new.servers);
        let session = draft.spec(started).session;
        let costs_more = confirm_models(
            new.run,
            new.sources.as_mut(),
            &mut new.replies,
            &session,
            &new.servers,
        )
        .await?;
        if costs_more && !preview::is_run_approved(part.approval, &draft)? {
            return Ok(RunExit {
                code: INCOMPLETE.into(),
                dir: None,
            });
        }
    }

    let CreatedRun {
        dir,
        spec,
        spec_blob,
        state,
    } = new.create(draft, installation, started).await?;
    drop(problems);
    cache.hand_over(&spec.problems, &state.data_dir);
    new.print_advice(&spec);
    print_loaded(&mut console, &spec, &dir)?;

    let setup = WorkerSetup {
        stages: new.remaining_stages(&spec),
        python,
        method: options.method.file().cloned(),
        servers: new.servers,
    };
    drop(new.sources);
    drop(new.replies);

    let path = dir.path().to_owned();
    let spec = Arc::new(spec);
    let foreground = ForegroundRun::new(run, setup, dir, Arc::clone(&spec), &state, console);
    let submitted = Event::Submitted {
        spec,
        spec_blob,
        owner: None,
    };

    let code = foreground.follow_to_the_end(state, submitted).await?;
    Ok(RunExit {
        code,
        dir: Some(path),
    })
}

/// Fails if [`start`] would refuse the run's samples. It leaves their warnings to that function, which can name the run.
pub(crate) fn check_samples(run: LocalRun<'_>) -> anyhow::Result<()> {
    let options = &run.request.options;
    let (inputs, _) = printing(|messages| run.inputs(messages))?;
    let cache = &run.machine().problem_cache;

    // A download has to show its progress.
    if printing(|messages| inputs.check_before_download(options, messages))? {
        printing(|messages| inputs.load_with(options, cache, messages))?;
    }

    let unshown = &mut MessageList::default();
    let problems = inputs.load_with(options, cache, unshown)?;
    let draft = RunDraft::new(options, &inputs, &problems, unshown)?;
    for language in needed_languages(&draft) {
        interpreter::toolchain(language)?;
    }
    Ok(())
}

impl<'a> NewRun<'a> {
    /// Finds the model. If the problems have to be downloaded, first checks whatever does not depend on them.
    async fn resolve(run: LocalRun<'a>) -> anyhow::Result<Self> {
        let options = &run.request.options;
        let (inputs, servers) = printing(|messages| run.inputs(messages))?;
        if options.model.is_none()
            && let ModelAt::Endpoint { name: Some(name) } = &inputs.model_at
        {
            note!(
                "{}",
                fill(note_language::texts().notes.usual_model, &[&inputs.model, name])
            );
        }
        model_check::warn_of_ignored_effort(options, &servers);
        run.check_recording(options.method.external().as_ref())?;

        let sources = match run.part {
            Some(part) if !part.sources.is_empty() => {
                Some(RunSources::open(&part.sources, &part.run.questions)?)
            }
            Some(_) | None => None,
        };

        let dir = &run.machine().output_dir;
        let history = match (options.method.file(), run.part) {
            (None, _) => FileHistory::default(),
            (Some(_), None) => file_history::read(dir),
            (Some(_), Some(_)) => file_history::around_experiment(dir),
        };

        let new = Self {
            run,
            inputs,
            servers,
            sources,
            replies: ReplySources::default(),
            history,
        };
        if printing(|messages| new.inputs.check_before_download(options, messages))? && !run.is_dry() {
            proof::before_download(run, &new.inputs, &new.servers).await?;
            // `--serve` loads its model only after the proof in the problems' own language and environment.
            if run.server.is_none() {
                new.check_models().await?;
            }
        }
        Ok(new)
    }

    /// Checks the Python environment that the benchmark needs, and that its tests can open their sockets.
    fn check_environment(
        &self,
        python: Option<&PythonInstallation>,
        problems: &RunProblems,
    ) -> anyhow::Result<()> {
        let layout = &problems.loaded.info.layout;
        let Some(needed) = &layout.environment else {
            return Ok(());
        };

        if let Some(python) = python {
            environment::check(python, needed, &problems.origin, &layout.format)?;
        }
        // A later stage keeps the rules of its baseline, which an older release may have begun.
        if needed.expects_loopback && self.run.request.options.stage.is_none() {
            environment::require_loopback(self.run.isolation())?;
        }
        Ok(())
    }

    /// Checks that this machine has the packages and the compilers that the tests need. Before a paid run, also proves
    /// that it can judge.
    async fn check_host(
        &self,
        python: &PythonInstallation,
        draft: &RunDraft<'_>,
        harness_packages: &[String],
    ) -> anyhow::Result<()> {
        if let AnswerSource::Samples(samples) = &self.run.request.answers
            && self.run.machine().host.python.is_none()
        {
            interpreter::warn_of_other(&python.executable, &samples.path);
        }

        let survey = &draft.survey;
        printing(|messages| test_packages::check(python, &survey.packages, harness_packages, messages))?;

        let languages = needed_languages(draft);
        for language in &languages {
            if let Some(toolchain) = interpreter::toolchain(*language)?
                && !self.run.is_dry()
            {
                survey.check_joined_tests(&toolchain)?;
            }
        }

        let needs_proof = draft.model_at != ModelAt::Offline || proof::worker_may_lack(&languages);
        if needs_proof && !self.run.is_dry() {
            let data_dir = self.run.machine().data_dir.as_deref();
            proof::prove(self.run, python, &languages, &self.servers, data_dir).await?;
        }
        Ok(())
    }

    /// Checks that every model is available on the model servers, unless the run has its answers already.
    async fn check_models(&self) -> anyhow::Result<()> {
        if self.has_answers() {
            return Ok(());
        }
        let options = &self.run.request.options;
        let model = self.inputs.model.as_str();
        self.run.wait_for_server(model)?;

        let speaker_models = options.model_for.iter().map(|choice| choice.model.as_str());
        let models = speaker_models.chain([model]).collect();
        let endpoints = &self.run.machine().endpoints;
        let trial = model_check::trial_for_options(options, endpoints);
        let infill = options.infill.as_deref();
        let key_hint = |server: &_| key_hints::for_new_run(server, &endpoints.key_variables_for(server));

        model_check::check(&self.servers, &models, trial, infill, key_hint, variable).await?;
        if options.prefill {
            model_check::check_prefill(&self.servers, model, variable).await?;
        }
        Ok(())
    }

    /// Judges the reference solutions if the benchmark asks for that, and creates the run directory.
    async fn create(
        &self,
        mut draft: RunDraft<'_>,
        python: Option<&PythonInstallation>,
        mut started: WallTimestamp,
    ) -> anyhow::Result<CreatedRun> {
        let machine = self.run.machine();
        let layout = &draft.loaded.info.layout;
        let separate_state = machine.data_dir.as_deref().map(open_new_state).transpose()?;

        let mut local = draft.local_environment(&machine.host);
        if let Some(python) = python
            && layout.checks_references
            && !machine.host.skip_references
        {
            local.failing_references = references::failing(&draft, python, self.run).await?;
            started = stamp();
        }
        if local != LocalEnvironment::default() {
            draft.environment = Some(local);
        }

        let name = match self.run.part {
            Some(part) => part.run.name.clone(),
            None => RunDir::name_at(started),
        };
        let (dir, (spec, spec_blob)) = RunDir::create_named(&machine.output_dir, &name, |dir| {
            let own_data_dir = dir.join(STATE_DIR);
            if let Some(state) = &separate_state {
                write_state_link(&own_data_dir, &state.data_dir)?;
                self.store(draft, &state.data_dir, &state.blobs, started)
            } else {
                let blobs = BlobStore::open(&own_data_dir).context("create the state of the run")?;
                self.store(draft, &own_data_dir, &blobs, started)
            }
        })?;

        let state = match separate_state {
            Some(state) => state,
            None => PersistentState::open(&dir.path().join(STATE_DIR))?,
        };
        Ok(CreatedRun {
            dir,
            spec,
            spec_blob,
            state,
        })
    }

    /// Stores the run in `data_dir`. Returns its specification, and the digest of that.
    fn store(
        &self,
        mut draft: RunDraft<'_>,
        data_dir: &Path,
        blobs: &BlobStore,
        started: WallTimestamp,
    ) -> anyhow::Result<(RunSpec, Digest)> {
        let answering_servers = match &self.sources {
            Some(sources) => sources.answering_servers()?,
            None => None,
        };
        answering_servers
            .as_ref()
            .unwrap_or(&self.servers)
            .store(data_dir)?;

        printing(|messages| draft.share_tests(blobs, messages))?;
        if self.run.request.stages == Stages::Generate {
            deferred::store_needs(&draft, data_dir)?;
        }
        if let Some(method) = draft.options.method.file() {
            method_file::store(method, data_dir)?;
            // Without this file, another command would open the run's store.
            file_history::save(&FileUse::default(), data_dir)
                .context("create the list of the method's files")?;
        }

        let (mut spec, mut parts) = draft.build_spec(started)?;
        if let Some(part) = self.run.part
            && part.run.former_judging.is_some()
        {
            directory::add_stored_checkers(&part.experiment_dir, &spec, &mut parts)?;
        }
        let listed = &mut observed::ListedLibraries::new();
        spec.observed = observed::current(self.run, self.run.request.stages, &spec, &self.servers, listed)?;
        if let Some(first) = self.run.part.and_then(|part| part.first_stage.as_ref()) {
            // An older release may have stored other prompts or harnesses than the data set gives today.
            for digest in blobs_of(&spec) {
                if parts.length_of(&digest).is_none() && blobs.len(&digest).is_err() {
                    let content = directory::read_blob(first, digest);
                    parts.put(
                        &content.with_context(|| format!("read blob {digest} of `{}`", first.display()))?,
                    )?;
                }
            }
        } else if let Some(planned) = self.run.part.and_then(|part| part.run.packages.as_ref()) {
            if planned.has_earlier_wording_of(&spec) {
                wording::restore_all(&mut spec);
            }
            planned.pass_on(&mut spec, |_| None);
        }
        if let Some(version) = self.run.part.and_then(|part| part.run.extraction_version) {
            spec.session.extraction_version = version;
        }
        if let Some(part) = self.run.part
            && matches!(part.run.limit_rule, LimitRule::Former | LimitRule::Fixed(_))
        {
            spec.session.reasoning_max_tokens = None;
        }
        if let Some(part) = self.run.part
            && part.run.long_answer_rule == LongAnswerRule::Former
        {
            spec.session.long_answer_max_tokens = None;
        }
        self.run.check_planned(&spec)?;
        if spec.session.external.is_some() {
            let planned = self.run.part.and_then(|part| part.run.method.as_ref());
            spec.method_version = Some(MethodVersion {
                number: planned.map_or(1, |method| method.number),
                renewed_unix_us: planned.and_then(|method| method.renewed_unix_us),
                is_named: false,
                source_ticket: None,
                reply_sources: Vec::new(),
                earlier_replies: earlier_replies::collect(&self.replies, &spec, &mut parts)?,
                earlier_breaks: self.replies.breaks_for(&spec),
                earlier_outputs: self.history.outputs_for(spec.session.method_name()),
            });
        }

        let adopted = match self.run.source() {
            Some(dir) if spec.only_judges() => source_run::for_samples(dir, &mut spec, &mut parts)?,
            Some(_) | None => None,
        };
        let sources = adopted.as_ref().or(self.sources.as_ref());
        if let Some(sources) = sources {
            sources.attach_to(&mut spec);
        }

        let spec_blob = store_single_run(&spec, parts, data_dir, blobs)?;
        if let Some(sources) = sources {
            sources
                .copy_sessions(&spec, spec_blob, data_dir, blobs)
                .context("copy the answers")?;
        }
        Ok((spec, spec_blob))
    }

    /// Whether the run takes all of its answers from other runs.
    fn has_answers(&self) -> bool {
        match &self.sources {
            Some(sources) => sources.copy.is_complete(),
            None => self.run.source().is_some(),
        }
    }

    fn print_advice(&self, spec: &RunSpec) {
        printing(|messages| self.inputs.warn_of_playback(spec, messages));
        if self.run.has_few_sessions() && spec.model_at != ModelAt::Offline && spec.source.is_none() {
            suggestion!("{}", note_language::texts().notes.more_workers);
        }
    }

    /// Returns the stages that are left. A run of given programs has no sessions, so it need not leave them out.
    fn remaining_stages(&self, spec: &RunSpec) -> Stages {
        if self.run.request.stages == Stages::Generate {
            Stages::Generate
        } else if spec.source.is_some() && self.has_answers() {
            Stages::Judge
        } else {
            Stages::Both
        }
    }
}

/// Returns the languages of the programs and of their checkers.
fn needed_languages(draft: &RunDraft<'_>) -> Vec<Language> {
    let mut languages = vec![draft.language()];
    languages.extend(draft.survey.checker_language);
    languages
}

fn draft<'p>(
    run: LocalRun<'p>,
    inputs: &'p RunInputs,
    problems: &'p RunProblems,
) -> anyhow::Result<RunDraft<'p>> {
    let mut draft =
        run.announcing(|messages| RunDraft::new(&run.request.options, inputs, problems, messages))?;
    if !run.is_dry() {
        let sample_count = draft.sample_counts().map(|(_, count)| count).sum();
        memory::check_memory(sample_count, memory::memory_bytes(0), messages::print)?;
    }

    draft.workers = run.generation_slots();
    draft.eval_workers = run.evaluation_slots(draft.workers.saturating_mul(4).min(60));
    draft.former_judging = run.part.and_then(|part| part.run.former_judging.clone());
    Ok(draft)
}

/// Leaves out the stored samples and replies that another model than today's has answered, if they would stand beside new ones.
/// Returns whether that leaves more samples to ask for than were planned.
async fn confirm_models(
    run: LocalRun<'_>,
    sources: Option<&mut RunSources>,
    replies: &mut ReplySources,
    session: &SessionSettings,
    servers: &ModelServers,
) -> anyhow::Result<bool> {
    let of_samples = sources
        .as_ref()
        .and_then(|sources| sources.copy.answerers_to_confirm());
    let combines_samples = of_samples.is_some();
    let Some(earlier) = of_samples.or_else(|| replies.answerers()) else {
        return Ok(false);
    };

    let current = model_check::current_models(servers, session, &run.machine().endpoints, variable).await?;
    current.check_comparable(&earlier, session)?;

    if let Some(change) = replies.select_for(&current.answerers) {
        notice!("{}", reasons::unused_replies(&change));
    }
    if combines_samples
        && let Some(sources) = sources
        && let Some(message) = sources.copy.select_for(&current.answerers)
    {
        notice!("{message}");
        return Ok(true);
    }
    Ok(false)
}

/// Opens the state in a user-specified directory, which must not already contain a run.
fn open_new_state(data_dir: &Path) -> anyhow::Result<PersistentState> {
    let state = PersistentState::open(data_dir)?;
    if !state.stored.runs.is_empty() || single_run::submitted(data_dir).is_ok() {
        return Err(usage(format!(
            "`{}` contains the state of another run",
            data_dir.display()
        ))
        .hint("choose an empty or new directory with `--data-dir`"));
    }
    Ok(state)
}
