//! Changes the judging rules of a stored run that has no verdict yet, for `evaluate --run`.
//!
//! Both a file and the run's record name its specification. The change takes effect when the file is replaced, since
//! experiments read only that. If the process dies before the record follows, the next one that resumes the run
//! updates it.

use std::fmt::Display;
use std::path::Path;

use anyhow::Context as _;
use roundhouse_core::record::{JobRecord, StoreWrite, StoredState};
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_proto::JobKind;
use roundhouse_proto::shell::shell_path;
use roundhouse_server::PersistentState;
use roundhouse_storage::data_dir::state_dir_of;
use roundhouse_storage::store::RecordStore as _;
use roundhouse_storage::{private_file, single_run};

use super::directory::AMENDED_FILE;
use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::{note, notice};
use crate::plan::directory::ends_with_id;
use crate::request::judging::{FLAGS_FOR_NEW_RUNS, FLAGS_FOR_STORED_RUNS};
use crate::request::machine::Machine;
use crate::request::{RunRequest, Stages};
use crate::spec::amended;

/// Checks that every stored run can take its flags, so that a refusal does not leave the runs with different rules.
pub(crate) fn check_all(requests: &[RunRequest<Machine>]) -> anyhow::Result<()> {
    for request in requests {
        if let Some(run_dir) = request.stored_run()
            && has_flags(request)
        {
            let state = PersistentState::open(&state_dir_of(run_dir)?)?;
            changed_spec(request, run_dir, &state)?;
        }
    }
    Ok(())
}

/// Returns the run's specification under the request's flags, or `None` if they change nothing.
pub(crate) fn changed_spec(
    request: &RunRequest<Machine>,
    run_dir: &Path,
    state: &PersistentState,
) -> anyhow::Result<Option<RunSpec>> {
    if !has_flags(request) {
        return Ok(None);
    }
    let options = &request.options;
    if let Some(flag) = FLAGS_FOR_NEW_RUNS.iter().find(|flag| options.has_flag(flag)) {
        return Err(refusal(run_dir, format!("`--{flag}` applies only to a new run")));
    }

    let (stored, _) = single_run::submitted(&state.data_dir)?;
    let Some(spec) = amended::with_flags(&stored, options).map_err(|why| refusal(run_dir, why))? else {
        return Ok(None);
    };

    if has_verdicts(state) {
        return Err(refusal(run_dir, "it already has verdicts"));
    }
    // An experiment recognises a run with an earlier protocol or extraction only by its unchanged rules.
    let is_paid = stored.model_at != ModelAt::Offline;
    if is_paid && stored.version != roundhouse_proto::release::name() && is_of_experiment(run_dir) {
        return Err(refusal(
            run_dir,
            "another release made it, so its experiment might pay for its answers again",
        ));
    }
    Ok(Some(spec))
}

/// Makes `spec` the run's specification.
pub(crate) fn store(spec: &RunSpec, state: &mut PersistentState) -> anyhow::Result<()> {
    let text = serde_json::to_vec(spec).context("encode the run")?;
    let spec_blob = state.blobs.put(&text).context("store the settings of the run")?;

    private_file::write(&state.data_dir.join(AMENDED_FILE), "").context("mark the run as amended")?;
    single_run::record(&state.data_dir, spec_blob)?;
    finish_change(state)?;

    note!("the run had no verdict yet, so these judging flags now belong to it");
    if spec.session.runs_tests() {
        notice!(
            "the tests between rounds had the old rules, so `run` with these flags may ask the model again"
        );
    }
    Ok(())
}

/// Makes the run's record and its file name the same specification.
pub(crate) fn finish_change(state: &mut PersistentState) -> anyhow::Result<()> {
    let has_verdicts = has_verdicts(state);
    let Some(spec_blob) = single_run::submitted_blob(&state.data_dir) else {
        return Ok(());
    };
    let [record] = &mut state.stored.runs[..] else {
        return Ok(());
    };
    if record.spec == spec_blob {
        return Ok(());
    }

    // An older release may have judged by the record since the crash, or the file may be damaged.
    if has_verdicts || single_run::submitted(&state.data_dir).is_err() {
        return single_run::record(&state.data_dir, record.spec);
    }

    record.spec = spec_blob;
    let mut writes = vec![StoreWrite::Run(record.clone())];
    // A worker's outbox may hold a verdict under the old rules. Without its lease, that verdict is discarded.
    for job in &mut state.stored.jobs {
        if is_evaluation(job) && matches!(job.state, StoredState::Leased { .. }) {
            job.state = StoredState::Queued;
            writes.push(StoreWrite::Job(job.clone()));
        }
    }

    state.store_mut().commit(&writes)?;
    Ok(())
}

fn has_flags(request: &RunRequest<Machine>) -> bool {
    let mut flags = FLAGS_FOR_STORED_RUNS.iter().chain(&FLAGS_FOR_NEW_RUNS);
    request.stages == Stages::Judge && flags.any(|flag| request.options.has_flag(flag))
}

/// Whether the run has a verdict, apart from those between rounds.
pub(crate) fn has_verdicts(state: &PersistentState) -> bool {
    let is_finished = state.stored.runs.iter().any(|record| record.finished.is_some());
    let mut evaluations = state.stored.jobs.iter().filter(|job| is_evaluation(job));
    is_finished || evaluations.any(|job| job.state.outcome().is_some())
}

fn is_evaluation(job: &JobRecord) -> bool {
    matches!(job.job.kind, JobKind::Evaluate | JobKind::EvaluateRound { .. })
}

fn is_of_experiment(run_dir: &Path) -> bool {
    let path = run_dir.canonicalize().unwrap_or_default();
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    ends_with_id(&name)
}

fn refusal(run_dir: &Path, why: impl Display) -> anyhow::Error {
    usage(format!("the judging rules of `{}` cannot change: {why}", run_dir.display()))
        .hint(format!(
            "judge its programs in a new run: `coordinator evaluate --samples {}`, with these flags and the run's \
             `--benchmark` or `--problems`",
            shell_path(run_dir)
        ))
        .hint("to finish the run under its own rules, leave out the judging flags")
}
