//! Accepts submitted runs. It validates the specification, creates the run directory, and adds the run to the registry
//! and then to the core.
//!
//! After a crash at any point, the run is either in the registry or unknown to the coordinator. A registered run is
//! added to the core on the next startup. An unknown run is submitted again by the client. At worst, an empty directory
//! is left behind.

mod outputs;
mod release;
mod replies;
mod unlisted;

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;

use roundhouse_core::run::{PRIORITY_MAX, RunSpec};
use roundhouse_core::{Event, Owner, OwnerKind};
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::wire::{DIGESTS_MAX, FieldReader, v1};
use roundhouse_proto::{Digest, RunId};
use roundhouse_results::files::run_dir::error::RunDirError;
use roundhouse_results::files::run_dir::{RunDir, name};
use roundhouse_runtime::log::{self, Message};
use roundhouse_runtime::rpc::invalid;
use roundhouse_storage::blobs::{BLOB_BYTES_MAX, BlobError, BlobStore};
use roundhouse_storage::failpoint;
use roundhouse_storage::registry::{RegistryEntry, RegistryError, RunRegistry};
use roundhouse_storage::store::format_error_chain;
use roundhouse_text::run_id::brief;
use tokio::sync::{Mutex, MutexGuard};
use tonic::Status;

use super::{joined, parse_run_id, query, send, spec};
use crate::driver::DriverHandle;
use crate::memory;
use crate::rpc::blobs::{blocking, refuse as refuse_blob};

const LOG_TARGET: &str = "roundhouse_coordinator::server::rpc::control::submission";

/// The maximum size of a specification, in bytes. This is enough for about two million samples.
pub const SPEC_BYTES_MAX: usize = BLOB_BYTES_MAX as usize;
/// The name prefix of run directories. The name of a subdirectory that groups runs must not start with it.
pub const RUN_DIR_PREFIX: &str = "run_";

/// Accepts submitted runs. Clones share the same state.
#[derive(Clone)]
pub struct RunSubmitter {
    output_dir: PathBuf,
    events: DriverHandle,
    blobs: BlobStore,
    registry: Arc<RunRegistry>,
    /// Serializes submissions, so that concurrent requests for the same run create it once.
    lock: Arc<Mutex<()>>,
    ended_runs: Arc<Mutex<outputs::EndedRuns>>,
}

/// The result of reading a specification and checking for its blobs.
enum SpecAvailability {
    /// These blobs are missing.
    Incomplete(Vec<Digest>),
    Complete(Arc<RunSpec>),
}

impl RunSubmitter {
    /// Creates a handler that puts run directories in `output_dir`, which must be absolute.
    pub fn new(
        output_dir: PathBuf,
        events: DriverHandle,
        blobs: BlobStore,
        registry: Arc<RunRegistry>,
    ) -> Self {
        Self {
            output_dir,
            events,
            blobs,
            registry,
            lock: Arc::default(),
            ended_runs: Arc::default(),
        }
    }

    /// Accepts a run, which is durable when this returns. Idempotent: submitting the same run again has no effect.
    ///
    /// # Errors
    /// Fails if the specification is invalid, another run has the same id, or the disk fails. The status carries a
    /// user-facing message.
    pub async fn submit(
        &self,
        request: v1::SubmitRequest,
        owner: Option<Owner>,
    ) -> Result<v1::SubmitReply, Status> {
        let fields = FieldReader::new("SubmitRequest");
        let run = parse_run_id(fields, &request.run)?;
        let spec = fields.digest("spec", &request.spec).map_err(invalid)?;

        let name = request.name;
        if !name.is_empty() && (name::check(&name).is_err() || name.starts_with(RUN_DIR_PREFIX)) {
            let expected = format!(
                "one part of a path that does not begin with `.` or `{RUN_DIR_PREFIX}`, such as `nightly`"
            );
            let got = format!("`{}`", name.escape_debug());
            return Err(invalid(fields.refuse("name", expected, got)));
        }

        let parse_ids = |listed: v1::ListedRuns| -> Result<BTreeSet<RunId>, Status> {
            listed.runs.iter().map(|id| parse_run_id(fields, id)).collect()
        };
        let listed = request.listed.map(parse_ids).transpose()?;

        // Use a separate task, so that the submission completes even if the client disconnects.
        let submissions = self.clone();
        let accepted = tokio::spawn(async move { submissions.accept(run, spec, name, owner, listed).await });
        joined(accepted).await?
    }

    /// Blocks new submissions for as long as the returned guard is held.
    pub(super) async fn lock(&self) -> MutexGuard<'_, ()> {
        self.lock.lock().await
    }

    /// Refuses a run that would hide another person's run from the tables. Only a personal credential identifies a person.
    fn check_superseded(&self, spec: &RunSpec, caller: Option<&Owner>) -> Result<(), Status> {
        for &run in &spec.superseded {
            if let Some(owner) = self.registry.entry(run).and_then(|entry| entry.owner.clone())
                && let Some(caller) = caller
                && [owner.kind, caller.kind].contains(&OwnerKind::Personal)
                && *caller != owner
            {
                let reason = format!(
                    "run {} belongs to {owner}, so {caller} may not replace it",
                    brief(run)
                );
                return Err(Status::permission_denied(reason));
            }
        }
        Ok(())
    }

    async fn accept(
        &self,
        run: RunId,
        mut digest: Digest,
        name: String,
        owner: Option<Owner>,
        listed: Option<BTreeSet<RunId>>,
    ) -> Result<v1::SubmitReply, Status> {
        let _lock = self.lock().await;
        let registry = &self.registry;
        if registry.is_set_aside(run) || registry.entry(run).is_some_and(|entry| entry.deleting.is_some()) {
            return Err(Status::failed_precondition(
                Diagnostic::new(format!("run {run} is damaged or partly deleted")).hint(format!(
                    "remove the rest of it with `coordinator runs delete {}`, then submit it again",
                    brief(run)
                )),
            ));
        }

        let known = registry.find(run);
        if let Some(known) = &known
            && known.spec != digest
        {
            // An interrupted submission may have added the run to the registry but not to the core.
            self.resubmit(run, known).await?;
            return Err(Status::already_exists(
                Diagnostic::new(format!("run {run} already exists with different settings"))
                    .hint("give every run its own id"),
            ));
        }

        // A client repeats a request that takes long, and reading a large run again would take as long.
        if let Some(known) = &known
            && query(&self.events, move |core, _| core.runs().contains(&run)).await?
        {
            return Ok(v1::SubmitReply {
                repeated: true,
                missing: Vec::new(),
                dir: known.dir.display().to_string(),
                model_change: None,
            });
        }

        let blobs = self.blobs.clone();
        let mut spec = match blocking(move || read(&blobs, run, &digest)).await? {
            SpecAvailability::Complete(spec) => spec,
            SpecAvailability::Incomplete(missing) => {
                return Ok(v1::SubmitReply {
                    repeated: false,
                    missing: missing.into_iter().take(DIGESTS_MAX).map(Into::into).collect(),
                    dir: String::new(),
                    model_change: None,
                });
            }
        };
        let priority_max = priority_max(owner.as_ref());
        if spec.priority > priority_max {
            return Err(Status::permission_denied(
                Diagnostic::new(format!(
                    "field `priority` of RunSpec: expected at most {priority_max}, got {}; only admins \
                     may set a higher priority",
                    spec.priority
                ))
                .hint("submit without `--priority`, or use the access file of an admin with `--access FILE`"),
            ));
        }

        self.check_superseded(&spec, owner.as_ref())?;

        // This happens under the lock, so of two runs that arrive together, the second always finds the first.
        if known.is_none()
            && let Some(listed) = &listed
        {
            let unlisted = self.unlisted_runs(listed, &name, owner.as_ref()).await?;
            let adding = self.add_sources(Arc::clone(&spec), unlisted, name.clone());
            if let Some((with_sources, its_digest)) = adding.await? {
                spec = Arc::new(with_sources);
                digest = its_digest;
            }
        }

        let mut source_holds = Vec::new();
        for source in spec.sources() {
            source_holds.push(self.events.load(source.run).await?);
        }

        let repeated = known.is_some();
        let mut model_change = None;
        let entry = match known {
            Some(known) => known,
            None => {
                // Other runs may have taken memory since the client checked this.
                let loaded_samples = query(&self.events, |core, _| core.loaded_sample_count()).await?;
                memory::check_shared_memory(
                    spec.problems.len(),
                    memory::memory_bytes(loaded_samples),
                    print_warning,
                )
                .map_err(|error| Status::failed_precondition(error.to_string()))?;

                if let Some(supplied) = self
                    .supply_from_earlier_runs(&spec, &name, owner.as_ref())
                    .await?
                {
                    spec = Arc::new(supplied.spec);
                    digest = supplied.digest;
                    model_change = supplied.model_change;
                }

                let submissions = self.clone();
                let started = spec.started;
                blocking(move || submissions.register(run, digest, name, owner, started)).await?
            }
        };

        // The core ignores a run that it already has.
        let event = Event::Submitted {
            spec,
            spec_blob: digest,
            owner: entry.owner.clone(),
        };
        send(&self.events, event).await?;
        // A query returns only once the events before it are durable.
        query(&self.events, |_, _| ()).await?;

        failpoint::reach("submission.reply");
        Ok(v1::SubmitReply {
            repeated,
            missing: Vec::new(),
            dir: entry.dir.display().to_string(),
            model_change,
        })
    }

    /// Sends a registered run to the core, unless some of its blobs are missing.
    async fn resubmit(&self, run: RunId, entry: &RegistryEntry) -> Result<(), Status> {
        let blobs = self.blobs.clone();
        let spec_blob = entry.spec;
        let SpecAvailability::Complete(spec) = blocking(move || read(&blobs, run, &spec_blob)).await? else {
            return Ok(());
        };

        let event = Event::Submitted {
            spec,
            spec_blob,
            owner: entry.owner.clone(),
        };
        send(&self.events, event).await
    }

    /// Creates the run directory and adds the run to the registry.
    fn register(
        &self,
        run: RunId,
        spec: Digest,
        name: String,
        owner: Option<Owner>,
        started: roundhouse_core::WallTimestamp,
    ) -> Result<Arc<RegistryEntry>, Status> {
        let output_dir = match name.as_str() {
            "" => self.output_dir.clone(),
            name => self.output_dir.join(name),
        };
        let created = RunDir::create::<(), RunDirError>(&output_dir, started, |_| Ok(()));
        let (run_dir, ()) = created.map_err(|error| run_dir_error_status(&error))?;

        let dir = run_dir.path().to_owned();
        let entry = RegistryEntry {
            run,
            spec,
            dir,
            name,
            deleting: None,
            owner,
        };
        if let Err(error) = self.registry.add(entry.clone()) {
            // The directory is still empty.
            let _ = std::fs::remove_dir(run_dir.path());
            return Err(registry_error_status(&error));
        }

        let owner = entry.owner.as_ref().map(|owner| &*owner.name);
        tracing::info!(target: LOG_TARGET, %run, owner, "run submitted");
        Ok(Arc::new(entry))
    }
}

/// Returns the highest priority with which a run of `owner` may begin.
pub(super) fn priority_max(owner: Option<&Owner>) -> i8 {
    match owner.map(|owner| owner.kind) {
        Some(OwnerKind::Shared | OwnerKind::Personal) => 0,
        Some(OwnerKind::Admin | OwnerKind::Unverified) | None => PRIORITY_MAX,
    }
}

/// Reads and validates a specification, and checks that its blobs are stored.
fn read(blobs: &BlobStore, run: RunId, digest: &Digest) -> Result<SpecAvailability, Status> {
    match blobs.len(digest) {
        // Reading holds both the text and the samples in it.
        Ok(bytes) if bytes > memory::memory_bytes(0) / 2 => {
            return Err(Status::failed_precondition(
                "the run has too many samples for the coordinator's memory",
            ));
        }
        Ok(_) => {}
        Err(BlobError::Missing { digest }) => return Ok(SpecAvailability::Incomplete(vec![digest])),
        Err(error) => return Err(refuse_blob(&error)),
    }

    let text = blobs.read(digest).map_err(|error| refuse_blob(&error))?;
    let spec = spec::read(&text)?;
    spec::check(&spec, run).map_err(invalid)?;

    let mut missing = Vec::new();
    for digest in spec::blobs_of(&spec) {
        match blobs.len(&digest) {
            Ok(_) => {}
            Err(BlobError::Missing { digest }) => missing.push(digest),
            Err(error) => return Err(refuse_blob(&error)),
        }
    }

    if missing.is_empty() {
        Ok(SpecAvailability::Complete(Arc::new(spec)))
    } else {
        Ok(SpecAvailability::Incomplete(missing))
    }
}

fn run_dir_error_status(error: &RunDirError) -> Status {
    let text = format!("failed to {}", format_error_chain(error));
    match error {
        RunDirError::Make { source, .. }
        | RunDirError::Open { source, .. }
        | RunDirError::Write { source, .. }
            if source.kind() == std::io::ErrorKind::StorageFull =>
        {
            Status::resource_exhausted(text)
        }
        RunDirError::Make { path, source } if source.kind() == std::io::ErrorKind::PermissionDenied => {
            let user = rustix::process::geteuid().as_raw();
            let group = rustix::process::getegid().as_raw();
            let dir = path.parent().unwrap_or(path).display();
            Status::failed_precondition(Diagnostic::new(text).hint(format!(
                "the coordinator runs as user {user}; on its host, give it the directory with \
                 `chown {user}:{group} {dir}`"
            )))
        }
        RunDirError::Make { .. } | RunDirError::Taken { .. } | RunDirError::Open { .. } => {
            Status::failed_precondition(
                Diagnostic::new(text).hint("the coordinator creates run directories in its `--output-dir`"),
            )
        }
        RunDirError::Read { .. }
        | RunDirError::Write { .. }
        | RunDirError::Name { .. }
        | RunDirError::Report(_) => Status::internal(text),
    }
}

pub(super) fn registry_error_status(error: &RegistryError) -> Status {
    let text = format_error_chain(error);
    match error {
        RegistryError::Io(error) if error.source.kind() == std::io::ErrorKind::StorageFull => {
            Status::resource_exhausted(text)
        }
        RegistryError::Store(_) => Status::unavailable(text),
        RegistryError::Io(_) | RegistryError::Damaged { .. } | RegistryError::Newer { .. } => {
            Status::internal(text)
        }
    }
}

/// Prints a warning for the operator. A closed stderr is not fatal.
fn print_warning(warning: Message) {
    let _ = writeln!(std::io::stderr(), "{}", log::message(warning));
}
