//! Tells a client what stored samples have depended on, and has the workers check what those things are now.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use roundhouse_core::Event;
use roundhouse_core::runs::sources::ServerChange;
use roundhouse_core::workers::checks::CheckId;
use roundhouse_proto::check::{CHECKED_FILES_MAX, CheckQuestion};
use roundhouse_proto::method_files::{FileHistory, MethodFiles, SourceSnapshot};
use roundhouse_proto::wire::{FieldReader, REASON_MAX_BYTES, v1};
use roundhouse_proto::{Digest, RunId};
use roundhouse_runtime::rpc::invalid;
use roundhouse_storage::blobs::BlobStore;
use tonic::{Request, Status};

use super::{ControlService, call_limits, owners, parse_run_id, query, send, unknown};
use crate::driver::DriverHandle;
use crate::rpc::blobs::blocking;

/// The most bytes that the names in one check may have together, so that a worker's answer fits into one message.
const NAMES_BYTES_MAX: usize = 2 << 20;
const REQUEST: FieldReader = FieldReader::new("CheckWorkersRequest");

/// Begins or continues a check, and returns its progress.
pub(super) async fn check_workers(
    control: &ControlService,
    request: Request<v1::CheckWorkersRequest>,
) -> Result<v1::CheckWorkersReply, Status> {
    let owner = owners::caller(&request, REQUEST, &request.get_ref().user)?;
    let request = request.into_inner();
    let id = CheckId {
        owner,
        number: request.id,
    };
    let progress = |id: CheckId| query(&control.events, move |core, now| core.check_progress(now, &id));

    // A client must not learn of files that no method has read.
    let mut question: CheckQuestion = REQUEST.required("question", request.question).map_err(invalid)?;
    let mut own_files = BTreeSet::new();
    let mut method_name = None;
    if let CheckQuestion::Files { names, method, .. } = &mut question {
        names.clear();
        method_name = Some(method.name.clone());
        if progress(id.clone()).await?.is_none() {
            let history = file_history(control).await?;
            let outputs = history.outputs_for(&method.name);
            *names = names_read_by(control, &request.runs, &outputs).await?;
            own_files = history.own_files_of(&method.name, &outputs);
        }
    }

    let event = Event::CheckRequested {
        id: id.clone(),
        question,
        limits: call_limits(
            request.requests_per_minute,
            request.tokens_per_minute,
            request.connections,
        ),
    };
    send(&control.events, event).await?;

    let Some(mut progress) = progress(id).await? else {
        return Err(Status::resource_exhausted(
            "the workers have too many checks in progress",
        ));
    };
    progress.own_files = own_files.into_iter().collect();

    // The client must not see these.
    let answers = progress
        .answers
        .iter_mut()
        .filter_map(|part| part.answer.as_mut());
    let copies: Vec<_> = answers
        .map(|answer| std::mem::take(&mut answer.sources))
        .collect();
    let have_all_failed = !copies.is_empty() && copies.iter().all(BTreeMap::is_empty);

    if let Some(name) = method_name
        && !progress.is_pending
        && !have_all_failed
    {
        let mut snapshot = SourceSnapshot::from_copies(copies);
        snapshot.outputs = file_history(control).await?.outputs_for(&name);
        progress.source_ticket = Some(store_snapshot(control, snapshot).await?);
    }
    Ok(progress.into())
}

/// Stores the snapshot for the run that the client is about to submit, and returns its ticket.
async fn store_snapshot(control: &ControlService, snapshot: SourceSnapshot) -> Result<Digest, Status> {
    let blobs = control.blobs.clone();
    let failed = |error| {
        Status::unavailable(format!(
            "failed to store the hashes of the method's files: {error}"
        ))
    };
    let blob = blocking(move || blobs.put(&snapshot.to_bytes()).map_err(failed)).await?;

    send(&control.events, Event::SourceHashed { blob }).await?;
    Ok(SourceSnapshot::ticket(blob))
}

/// Returns the files that a run's samples have read, and the models that have answered them.
pub(super) async fn inspect_run(control: &ControlService, run: RunId) -> Result<v1::InspectRunReply, Status> {
    let _samples = control.events.load(run).await?;
    let found = query(&control.events, move |core, _| {
        Some((
            core.answerers_of(run)?,
            core.submitted_unix_us(run)?,
            core.server_change(run),
        ))
    });
    let (answerers, submitted_unix_us, server_change) = found.await?.ok_or_else(|| unknown(run))?;

    let mut files = files_of(&control.events, &control.blobs, run).await?;
    if !files.read.is_empty()
        && let Some(spec) = query(&control.events, move |core, _| core.spec_of(run)).await?
    {
        let history = file_history(control).await?;
        files.add_outputs(&history.outputs_for(spec.session.method_name()));
    }

    let contents: BTreeSet<_> = files
        .inputs()
        .map(|file| (file.name.clone(), file.content))
        .collect();

    Ok(v1::InspectRunReply {
        is_partial: files.is_partial || contents.len() > CHECKED_FILES_MAX,
        files: contents
            .into_iter()
            .take(CHECKED_FILES_MAX)
            .map(Into::into)
            .collect(),
        models: answerers.models().into_iter().map(Into::into).collect(),
        submitted_unix_us,
        own_files: files.own_files().into_iter().collect(),
        earlier_files: files.earlier_files().into_iter().collect(),
        has_other_server: server_change.is_some(),
        has_other_checkpoint: server_change == Some(ServerChange::Checkpoint),
    })
}

/// Names the files that these runs have read. Those that do not fit into one check stay unchecked.
async fn names_read_by(
    control: &ControlService,
    runs: &[Bytes],
    outputs: &BTreeSet<String>,
) -> Result<Vec<String>, Status> {
    let mut names = BTreeSet::new();
    for run in runs.iter().collect::<BTreeSet<_>>() {
        let mut files = files_of(&control.events, &control.blobs, parse_run_id(REQUEST, run)?).await?;
        files.add_outputs(outputs);
        names.extend(files.inputs().map(|file| file.name.clone()));
    }

    let mut bytes = 0;
    names.retain(|name| {
        bytes += name.len();
        name.len() <= REASON_MAX_BYTES && bytes <= NAMES_BYTES_MAX
    });
    Ok(names.into_iter().take(CHECKED_FILES_MAX).collect())
}

async fn file_history(control: &ControlService) -> Result<FileHistory, Status> {
    match &control.submissions {
        Some(submissions) => submissions.file_history().await,
        None => Ok(FileHistory::default()),
    }
}

/// Returns the files of a run.
pub(super) async fn files_of(
    events: &DriverHandle,
    blobs: &BlobStore,
    run: RunId,
) -> Result<MethodFiles, Status> {
    let _samples = events.load(run).await?;
    let found = query(events, move |core, _| {
        core.spec_of(run).zip(core.file_records(run))
    })
    .await?;
    let (spec, records) = found.ok_or_else(|| unknown(run))?;

    let blobs = blobs.clone();
    let mut files = blocking(move || Ok(records.load(|blob| blobs.read(blob).ok()))).await?;
    files.add_outputs(spec.earlier_outputs());
    Ok(files)
}
