//! The client as an owner of runs: its user name, and the runs that are its own.

use roundhouse_core::limits::pricing::{Money, Spending};
use roundhouse_core::{Owner, OwnerKind};
use roundhouse_proto::RunId;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::wire::{FieldReader, v1};

use super::seen::{RunList, SeenRun};
use super::{ClientError, ControlPlaneClient, CoordinatorConnection};

/// What the id of a run stands for when this client submits it.
#[derive(Debug)]
pub struct ResolvedRun {
    /// The id under which the run exists, or must be submitted.
    pub run: RunId,
    /// The run's status, if it exists.
    pub known: Option<SeenRun>,
    /// The number of runs that share the run's budget, including itself.
    pub budget_run_count: u64,
    /// The most memory that the coordinator could give a new run.
    pub memory_bytes: u64,
    /// What counts against the run's shared budget.
    pub budget_spent: Money,
    /// What deleted runs have taken from that budget.
    pub deleted: Spending,
    /// Whether that budget has a limit in dollars, but no price for one of the run's models.
    pub escapes_dollar_budget: bool,
}

/// Returns the user's name from the environment.
pub fn user_name() -> Option<String> {
    let name = |variable| std::env::var(variable).ok().filter(|name| !name.is_empty());
    name("USER").or_else(|| name("LOGNAME"))
}

impl CoordinatorConnection {
    /// Asks which run the id `asked` stands for. Another owner may have a run with that very id.
    ///
    /// # Errors
    /// Same as [`Self::request`].
    pub async fn resolve(&self, asked: RunId) -> Result<ResolvedRun, ClientError> {
        let request = v1::ResolveRunRequest {
            run: asked.into(),
            user: user_name().unwrap_or_default(),
        };

        let fields = FieldReader::new("ResolveRunReply");
        let reply = self.call(ControlPlaneClient::resolve_run, request).await?;
        Ok(ResolvedRun {
            run: RunId(fields.uuid("run", &reply.run)?),
            known: fields.optional("status", reply.status)?,
            budget_run_count: reply.budget_runs_n,
            memory_bytes: reply.memory_bytes,
            budget_spent: Money::from_micros(reply.budget_spent_micros),
            escapes_dollar_budget: reply.escapes_dollar_budget,
            deleted: Spending {
                tokens: reply.deleted_tokens,
                cost: Money::from_micros(reply.deleted_micros),
            },
        })
    }
}

impl RunList {
    /// Returns the owner whose runs `--mine` selects.
    ///
    /// # Errors
    /// Fails if the caller has neither a credential nor a user name.
    pub fn me(&self) -> anyhow::Result<&Owner> {
        if let Some(caller) = &self.caller {
            return Ok(caller);
        }

        let error =
            Diagnostic::new("`--mine` needs a credential or a user name").hint("set the variable `USER`");
        Err(error.into())
    }

    /// Whether a run is the caller's, or has no owner. The run of `coordinator start` is the operator's, who has either no
    /// credential or an admin's.
    pub fn is_own_or_unowned(&self, run: &SeenRun) -> bool {
        let caller = self.caller.as_ref();
        let is_operator =
            caller.is_none_or(|caller| matches!(caller.kind, OwnerKind::Unverified | OwnerKind::Admin));

        run.owner.as_ref().is_none_or(|owner| {
            Some(owner) == caller || (is_operator && *owner == Owner::for_start_command())
        })
    }

    /// Keeps only the caller's runs.
    ///
    /// # Errors
    /// Same as [`Self::me`].
    pub fn keep_mine(&mut self) -> anyhow::Result<()> {
        let me = self.me()?.clone();
        self.runs.retain(|run| run.owner.as_ref() == Some(&me));
        self.deleted.retain(|run| run.owner.as_ref() == Some(&me));
        self.damaged.clear();
        Ok(())
    }
}
