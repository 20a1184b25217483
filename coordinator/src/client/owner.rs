//! The client as an owner of runs: its user name, and the runs that are its own.

use roundhouse_core::Owner;
use roundhouse_core::limits::pricing::{Money, Spending};
use roundhouse_proto::RunId;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::wire::{FieldReader, v1};
use uuid::Uuid;

use super::seen::{RunList, SeenRun};
use super::{ClientError, ControlClient, CoordinatorConnection};

/// What the id of a run stands for when this client submits it.
#[derive(Debug)]
pub struct ResolvedRun {
    /// The id under which the run exists, or must be submitted.
    pub run: RunId,
    /// The run's status, if it exists.
    pub known: Option<SeenRun>,
    /// The number of runs that share the run's budget, including itself. `None` if the coordinator is too old to know
    /// owners.
    pub budget_run_count: Option<u64>,
    /// The most memory that the coordinator could give a new run, if it reports that.
    pub memory_bytes: Option<u64>,
    /// What counts against the run's shared budget. An older coordinator reports nothing.
    pub budget_spent: Money,
    /// What deleted runs have taken from that budget.
    pub deleted: Spending,
    /// Whether that budget has a limit in dollars, but no price for one of the run's models.
    pub escapes_dollar_budget: bool,
}

/// What a coordinator can do that older releases cannot.
#[derive(Clone, Copy, Debug, Default)]
pub struct CoordinatorAbilities {
    /// Whether a run may take only some of its samples from other runs.
    pub combines_samples: bool,
    /// Whether the coordinator passes checks on to its workers, and accepts the version of a method.
    pub checks_workers: bool,
    /// Whether the coordinator finishes a comparison by itself.
    pub drives_comparisons: bool,
    /// Whether the coordinator and all connected generation workers can raise a token limit.
    pub allows_long_reasoning: bool,
    /// Whether the coordinator accepts the parts of a run's problems, and the flag of a departure.
    pub accepts_problem_parts: bool,
    /// Whether the coordinator accepts the name of the variant that has checkers for a run's problems.
    pub accepts_variant_with_checkers: bool,
    /// Whether it accepts a run's `may_bound_reasoning`.
    pub bounds_reasoning: bool,
}

/// Returns the user's name from the environment.
pub fn user_name() -> Option<String> {
    let name = |variable| std::env::var(variable).ok().filter(|name| !name.is_empty());
    name("USER").or_else(|| name("LOGNAME"))
}

impl CoordinatorConnection {
    /// Returns what the coordinator can do. Only the first call asks it.
    ///
    /// # Errors
    /// Same as [`Self::request`].
    pub async fn abilities(&self) -> Result<CoordinatorAbilities, ClientError> {
        if let Some(known) = self.abilities.get() {
            return Ok(*known);
        }

        // They are part of the reply about any run.
        let request = v1::ResolveRunRequest {
            run: RunId(Uuid::new_v4()).into(),
            user: user_name().unwrap_or_default(),
        };
        let abilities = match self.call(ControlClient::resolve_run, request).await {
            Ok(reply) => CoordinatorAbilities {
                combines_samples: reply.combines_samples,
                checks_workers: reply.checks_workers,
                drives_comparisons: reply.drives_comparisons,
                allows_long_reasoning: reply.allows_long_reasoning,
                accepts_problem_parts: reply.accepts_problem_parts,
                accepts_variant_with_checkers: reply.accepts_variant_with_checkers,
                bounds_reasoning: reply.bounds_reasoning,
            },
            Err(ClientError::Unknown { .. }) => CoordinatorAbilities::default(),
            Err(error) => return Err(error),
        };
        Ok(*self.abilities.get_or_init(|| abilities))
    }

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
        match self.call(ControlClient::resolve_run, request).await {
            Ok(reply) => Ok(ResolvedRun {
                run: RunId(fields.uuid("run", &reply.run)?),
                known: fields.optional("status", reply.status)?,
                budget_run_count: Some(reply.budget_runs_n),
                memory_bytes: reply.memory_bytes,
                budget_spent: Money::from_micros(reply.budget_spent_micros),
                escapes_dollar_budget: reply.escapes_dollar_budget,
                deleted: Spending {
                    tokens: reply.deleted_tokens,
                    cost: Money::from_micros(reply.deleted_micros),
                },
            }),
            Err(ClientError::Unknown { .. }) => Ok(ResolvedRun {
                run: asked,
                known: self.run(asked).await?,
                budget_run_count: None,
                memory_bytes: None,
                budget_spent: Money::default(),
                deleted: Spending::default(),
                escapes_dollar_budget: false,
            }),
            Err(error) => Err(error),
        }
    }
}

impl RunList {
    /// Returns the owner whose runs `--mine` selects.
    ///
    /// # Errors
    /// Fails if the coordinator has not said who the caller is.
    pub fn me(&self) -> anyhow::Result<&Owner> {
        if let Some(caller) = &self.caller {
            return Ok(caller);
        }

        let error = match user_name() {
            Some(_) => {
                Diagnostic::new("the coordinator does not record the owners of runs, which `--mine` needs")
                    .hint("use the same release for client and coordinator")
            }
            None => {
                Diagnostic::new("`--mine` needs a credential or a user name").hint("set the variable `USER`")
            }
        };
        Err(error.into())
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
