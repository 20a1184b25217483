//! Identifies the caller of a request as an owner of runs, and checks what they may do to a run.

use roundhouse_core::{Owner, OwnerKind, RunAction};
use roundhouse_proto::RunId;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::wire::{FieldReader, NAME_MAX_BYTES, v1};
use roundhouse_runtime::rpc::invalid;
use roundhouse_text::line::one_line;
use roundhouse_text::run_id::brief;
use tonic::{Request, Status};

use super::{ControlService, parse_run_id, unknown};
use crate::auth::AuthenticatedCaller;
use crate::delegate::OnBehalfOf;

/// The maximum length of a user name, in characters. A longer one is shortened.
const USER_CHARS_MAX: usize = 64;

/// Returns the owner that a request's credential stands for, or `None` if the coordinator requires no credentials.
pub(super) fn authenticated<T>(request: &Request<T>) -> Option<Owner> {
    if let Some(OnBehalfOf(owner)) = request.extensions().get() {
        return owner.clone().filter(|owner| owner.kind != OwnerKind::Unverified);
    }

    let caller = request.extensions().get::<AuthenticatedCaller>();
    caller.map(|caller| caller.owner.clone())
}

/// Returns the caller. The name `user`, which the client has sent, counts only if there is no credential.
pub(super) fn caller<T>(
    request: &Request<T>,
    fields: FieldReader,
    user: &str,
) -> Result<Option<Owner>, Status> {
    if let Some(OnBehalfOf(owner)) = request.extensions().get() {
        return Ok(owner.clone());
    }

    fields
        .bounded("user", user.len(), NAME_MAX_BYTES, "bytes")
        .map_err(invalid)?;

    let user = one_line(user, USER_CHARS_MAX);
    let unverified = (!user.is_empty()).then(|| Owner::new(&user, OwnerKind::Unverified));
    Ok(authenticated(request).or(unverified))
}

impl ControlService {
    /// Checks that the request's credential permits `action` on a run.
    pub(super) fn authorize<T>(
        &self,
        request: &Request<T>,
        run: RunId,
        action: RunAction,
    ) -> Result<(), Status> {
        let Some(caller) = authenticated(request) else {
            return Ok(());
        };

        // Unlike the core, the registry also knows the owners of damaged and partly deleted runs.
        let entry = self.registry.entry(run);
        let owner = entry.as_ref().and_then(|entry| entry.owner.as_ref());
        if caller.may(action, owner) {
            return Ok(());
        }

        let whose = match owner {
            Some(owner) => format!("belongs to {owner}"),
            None if entry.is_none() && !self.registry.is_set_aside(run) => return Err(unknown(run)),
            None => "has no owner".to_owned(),
        };
        Err(Status::permission_denied(
            Diagnostic::new(format!(
                "run {} {whose}, so {caller} may not change it",
                brief(run)
            ))
            .hint("ask an admin; `--mine` limits `status` and `runs delete` to your own runs"),
        ))
    }
}

/// Finds the run that an id stands for when the caller submits it.
pub(super) async fn resolve(
    control: &ControlService,
    request: Request<v1::ResolveRunRequest>,
) -> Result<v1::ResolveRunReply, Status> {
    let fields = FieldReader::new("ResolveRunRequest");
    let asked = parse_run_id(fields, &request.get_ref().run)?;
    let caller = caller(&request, fields, &request.get_ref().user)?;

    let resolved = control.read(move |core, now| {
        let run = core.resolve_run(asked, caller.as_ref());
        let is_continued =
            |owner: Option<&Owner>| caller.as_ref().is_none_or(|caller| caller.continues(owner));
        let view = core
            .run_view(now, run)
            .filter(|view| is_continued(view.owner.as_ref()));
        let deleted = core.deleted_spent(run);
        let reply = v1::ResolveRunReply {
            run: run.into(),
            budget_runs_n: core.budget_run_count(run) as u64,
            budget_spent_micros: core.group_spent(run).unwrap_or_default().cost.micros(),
            deleted_tokens: deleted.tokens,
            deleted_micros: deleted.cost.micros(),
            escapes_dollar_budget: core.escapes_dollar_budget(run),
            ..Default::default()
        };
        (reply, view, core.loaded_sample_count())
    });
    let (reply, view, loaded_samples) = resolved.await?;

    Ok(v1::ResolveRunReply {
        status: view.map(|view| control.status_of(&view)),
        memory_bytes: crate::memory::memory_bytes(loaded_samples),
        ..reply
    })
}

/// Converts an owner to its wire form.
pub(super) fn owner_to_wire(owner: &Owner) -> v1::Owner {
    let kind = match owner.kind {
        OwnerKind::Unverified => v1::OwnerKind::Unverified,
        OwnerKind::Shared => v1::OwnerKind::Shared,
        OwnerKind::Personal => v1::OwnerKind::Personal,
        OwnerKind::Admin => v1::OwnerKind::Admin,
    };
    v1::Owner {
        name: owner.name.to_string(),
        kind: kind.into(),
    }
}
