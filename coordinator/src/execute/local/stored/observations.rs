//! Reads and records what a run has observed of its model and its machine, and normalises those facts.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use roundhouse_core::record::{JobOutcome, StoreWrite};
use roundhouse_core::run::RunSpec;
use roundhouse_core::run::observed::ObservedFacts;
use roundhouse_proto::{Digest, EvaluationReport, JobKind, Language, Payload};
use roundhouse_results::analysis::failures;
use roundhouse_server::PersistentState;
use roundhouse_storage::blobs::BlobStore;
use roundhouse_storage::data_dir::state_dir_of;
use roundhouse_storage::single_run;
use roundhouse_storage::store::RecordStore as _;

use crate::execute::local::model::served;
use crate::spec::model_servers::ModelServers;

/// The file in which older releases stored the interpreter's path.
const OLD_PYTHON_FILE: &str = "python-path";
/// The file in which older releases stored the digest of the command of `--serve`.
const OLD_COMMAND_FILE: &str = "serve-digest";

/// Reads the specification of the run in `data_dir`, in today's form.
pub(crate) fn submitted_spec(data_dir: &Path) -> anyhow::Result<RunSpec> {
    let mut spec = Arc::new(single_run::submitted(data_dir)?.0);
    upgrade(&mut spec, data_dir);
    Ok(Arc::unwrap_or_clone(spec))
}

/// Returns the specification of the run in `run_dir`, if that can be read.
pub(crate) fn read_spec(run_dir: &Path) -> Option<RunSpec> {
    submitted_spec(&state_dir_of(run_dir).ok()?).ok()
}

/// Adds the facts that older releases kept in files of their own to a specification that was just loaded.
pub(crate) fn upgrade(spec: &mut Arc<RunSpec>, data_dir: &Path) {
    if spec.observed != ObservedFacts::default() {
        return;
    }

    let spec = Arc::make_mut(spec);
    let read = |name: &str| fs::read_to_string(data_dir.join(name)).ok();
    if depends_on_python(spec) {
        spec.observed.python = read(OLD_PYTHON_FILE).map(|path| usual_path(Path::new(&path)));
    }

    spec.observed.server = if served::was_served(spec) {
        read(OLD_COMMAND_FILE).and_then(|digest| digest.parse().ok())
    } else {
        let servers = ModelServers::read(data_dir).ok().flatten();
        servers.as_ref().and_then(address_digest)
    };
}

/// Whether a program of the run in `run_dir` has failed on an import. The run's store must not be open.
pub(crate) fn has_failed_import(run_dir: &Path) -> bool {
    let Some(data_dir) = state_dir_of(run_dir).ok().filter(|dir| dir.is_dir()) else {
        return false;
    };
    let Ok(state) = PersistentState::open(&data_dir) else {
        return false;
    };

    // Judging again would not repeat the tests between rounds.
    let mut verdicts = state
        .stored
        .jobs
        .iter()
        .filter(|job| !matches!(job.job.kind, JobKind::RoundTests { .. }));
    verdicts.any(|job| match job.state.outcome() {
        Some(JobOutcome::Evaluated {
            report,
            passed,
            total,
            ..
        }) if passed < total => {
            read_report(report, &state.blobs).is_some_and(|report| failures::has_failed_import(&report))
        }
        Some(_) | None => false,
    })
}

/// Stores `spec`, which differs from the run's specification only in its observed facts.
pub(crate) fn record(spec: &RunSpec, state: &mut PersistentState) -> anyhow::Result<()> {
    let text = serde_json::to_vec(spec).context("encode the run")?;
    let spec_blob = state.blobs.put(&text).context("store the settings of the run")?;

    // After a crash between these two steps, `new_rules::finish_change` makes the record and the file agree.
    if let [record] = &mut state.stored.runs[..] {
        record.spec = spec_blob;
        let write = StoreWrite::Run(record.clone());
        state.store_mut().commit(&[write])?;
    }
    single_run::record(&state.data_dir, spec_blob)
}

/// Returns one path for all names of an interpreter. In a virtual environment, the directory decides the packages, so
/// the link to the executable is not followed.
pub(crate) fn usual_path(python: &Path) -> String {
    let directory = python
        .parent()
        .and_then(|directory| directory.canonicalize().ok());
    let usual = match directory {
        Some(directory) if directory.with_file_name("pyvenv.cfg").is_file() => {
            let plain = directory.join("python");
            plain.exists().then_some(plain)
        }
        Some(_) | None => python.canonicalize().ok(),
    };

    usual.as_deref().unwrap_or(python).to_string_lossy().into_owned()
}

/// Identifies the servers by their addresses.
pub(crate) fn address_digest(servers: &ModelServers) -> Option<Digest> {
    let urls: BTreeSet<String> = servers
        .as_slice()
        .iter()
        .map(|server| format!("{}\n", server.url))
        .collect();
    let lines: String = urls.into_iter().collect();

    (!lines.is_empty()).then(|| Digest::compute(lines.as_bytes()))
}

/// Whether the verdicts of a run depend on the interpreter.
pub(crate) fn depends_on_python(spec: &RunSpec) -> bool {
    spec.session.language == Language::Python3 || spec.comparators().any(|rule| rule.checker().is_some())
}

fn read_report(report: &Payload, blobs: &BlobStore) -> Option<EvaluationReport> {
    let bytes = match report {
        Payload::Inline(bytes) => bytes.clone(),
        Payload::Blob(digest) => blobs.read(digest).ok()?,
    };
    EvaluationReport::from_bytes(bytes).ok()
}
