//! Which flags have no effect under which circumstances. A flag gets the reason of the first rule that applies.
//!
//! A flag whose wish is met anyway has no rule: `--max-rounds 1` with `direct`, or `--skip-unsupported` where every
//! problem is supported. `tests/runs/flags.txt` goes through every flag in each way of running.

use roundhouse_core::run::ModelAt;
use roundhouse_proto::{GenerationMethod, Sampling, Speaker, StartMode, TesterMode};
use roundhouse_results::model::provenance::REFERENCE_MODEL;

use super::facts::{RunFacts, ServerFacts, Way};
use crate::plan::KeptSettings;
use crate::request::Stages;
use crate::spec::protocol::UNWORDED;

/// Flags that have no effect if a condition holds.
pub(super) struct Rule<Condition> {
    pub(super) flags: &'static [&'static str],
    pub(super) applies: Condition,
    /// Completes "has no effect, because". Rules with the same reason share a warning.
    pub(super) reason: &'static str,
}

type RunRule = Rule<fn(&RunFacts<'_>) -> bool>;
type ServerRule = Rule<fn(&ServerFacts) -> bool>;

const NO_CALLS: &str = "the run calls no model server";
const NO_ROUNDS: &str = "the method writes only one program for each sample";
const NO_ROLE: &str = "the method has no such role";
const NO_JUDGING: &str = "this command only generates, and leaves the judging to `evaluate --run`";
const STORED: &str = "the run exists already, and keeps the settings with which it began";
const STORED_LIMITS: &str = "the run exists already; the command `resume` changes its limits";

/// The reasons whose flags are part of a run's fingerprints all the same.
pub(super) const IDENTIFYING_REASONS: [&str; 2] = [NO_ROUNDS, NO_ROLE];

pub(super) const RUN_RULES: &[RunRule] = &[
    // Other flags.
    Rule {
        flags: &["serve-timeout"],
        applies: |run| !run.options.has_flag("serve"),
        reason: "no server is started without `--serve`",
    },
    Rule {
        flags: &["baseline-samples", "baseline-temperature"],
        applies: |run| !run.has_baseline,
        reason: "there is no baseline without `--against-sampling`",
    },
    Rule {
        flags: &["audit-rate"],
        applies: |run| run.audits_fresh_interpreter(),
        reason: "`--zygote fresh` has no slower mode to be checked against",
    },
    // The way of running.
    Rule {
        flags: &["data-dir"],
        applies: |run| run.is_experiment,
        reason: "each run of an experiment keeps its state in its own directory",
    },
    Rule {
        flags: &["confirm-cost", "record", "fail-under"],
        applies: |run| run.is_dry(),
        reason: "`--dry-run` starts no run",
    },
    Rule {
        flags: &["python", "skip-references"],
        applies: |run| run.is_on_fleet(),
        reason: "the coordinator's workers judge the programs",
    },
    Rule {
        flags: &["output-dir"],
        applies: |run| run.is_on_fleet() && run.stages == Stages::Judge,
        reason: "the run's directory is on the coordinator's host; the command `fetch` downloads it",
    },
    Rule {
        flags: &["fail-under"],
        applies: |run| run.way == Way::Ended,
        reason: "the run has ended already",
    },
    Rule {
        flags: &["skip-references"],
        applies: |run| run.is_resumed(),
        reason: "the reference solutions are checked only when a run begins",
    },
    Rule {
        flags: &["staged", "fail-under"],
        applies: |run| run.stages == Stages::Generate,
        reason: NO_JUDGING,
    },
    Rule {
        flags: &[
            "python",
            "allow-weak-isolation",
            "i-know-this-is-unsafe",
            "skip-references",
            "eval-workers",
        ],
        applies: |run| run.stages == Stages::Generate && !run.spec.session.runs_tests(),
        reason: NO_JUDGING,
    },
    Rule {
        flags: &["workers"],
        applies: |run| run.spec.only_judges(),
        reason: "the run only judges existing programs",
    },
    Rule {
        flags: &["workers", "parallel"],
        applies: |run| !run.stored.map_or(run.spec.parallel, |stored| stored.parallel),
        reason: "the run has `--sequential`",
    },
    // The model.
    Rule {
        flags: &[
            "price",
            "prices",
            "no-stream",
            "answers",
            "answers-id",
            "first-token-timeout",
            "next-token-timeout",
            "reasoning-effort",
            "seed",
            "model-option",
            "prefill",
            "neutral-sampling",
        ],
        applies: |run| run.is_offline(),
        reason: NO_CALLS,
    },
    // `--resume` stores these limits with any run.
    Rule {
        flags: &["budget", "budget-tokens", "rpm", "tpm", "max-connections"],
        applies: |run| run.is_offline() && !run.is_resumed(),
        reason: NO_CALLS,
    },
    Rule {
        flags: &["api"],
        applies: |run| run.is_offline() && run.spec.session.completion.is_none(),
        reason: NO_CALLS,
    },
    Rule {
        flags: &["temperature", "top-p", "max-tokens"],
        applies: |run| run.samples_references(),
        reason: NO_CALLS,
    },
    // The method.
    Rule {
        flags: &["max-rounds"],
        applies: |run| run.writes_one_program() && run.spec.session.max_rounds > 1,
        reason: NO_ROUNDS,
    },
    Rule {
        flags: &["tester", "final"],
        applies: |run| run.writes_one_program(),
        reason: NO_ROUNDS,
    },
    Rule {
        flags: &["wording"],
        applies: |run| {
            let is_sent = run.spec.data_set.benchmark.wording.is_some();
            !is_sent && !run.has_baseline && run.spec.session.completion.is_none()
        },
        reason: UNWORDED,
    },
    Rule {
        flags: &["model-for"],
        applies: |run| run.options.model_for.iter().all(|flag| run.lacks(flag.speaker)),
        reason: NO_ROLE,
    },
    // A stored run. A command that only repeats its values gets no warning.
    Rule {
        flags: &["price", "prices"],
        applies: |run| !run.uses_own_prices() && run.changes(|kept| kept.calls.prices.clone()),
        reason: STORED,
    },
    Rule {
        flags: &["price", "prices"],
        applies: |run| !run.uses_own_prices() && run.has_prices_of_source(),
        reason: "stored answers keep the prices that were paid for them",
    },
    Rule {
        flags: &["files"],
        applies: |run| run.changes(|kept| kept.files),
        reason: STORED,
    },
    Rule {
        flags: &["sequential"],
        applies: |run| run.changes(|kept| kept.parallel),
        reason: STORED,
    },
    Rule {
        flags: &["staged"],
        applies: |run| run.changes(|kept| kept.staged),
        reason: STORED,
    },
    Rule {
        flags: &["attempts-max"],
        applies: |run| run.changes(|kept| kept.attempts_max),
        reason: STORED,
    },
    Rule {
        flags: &["lang"],
        applies: |run| run.way == Way::Submitted && run.changes(|kept| kept.lang),
        reason: STORED,
    },
    Rule {
        flags: &["priority"],
        applies: |run| run.changes(|kept| kept.priority),
        reason: "the run exists already; the command `priority` changes it",
    },
    Rule {
        flags: &["rpm", "tpm", "max-connections"],
        applies: |run| run.is_on_fleet() && run.changes(|kept| kept.calls.limits),
        reason: STORED_LIMITS,
    },
    Rule {
        flags: &["budget", "budget-tokens"],
        applies: |run| run.is_on_fleet() && !run.is_experiment && run.changes(|kept| kept.calls.budget),
        reason: STORED_LIMITS,
    },
];

pub(super) const SERVER_RULES: &[ServerRule] = &[
    Rule {
        flags: &["lang"],
        applies: |server| !server.has_run,
        reason: "each run has the language of the command that submits it",
    },
    Rule {
        flags: &["store-password-file"],
        applies: |server| !server.has_shared_store,
        reason: "the state is not in PostgreSQL without `--store`",
    },
    Rule {
        flags: &["credentials", "tls-name"],
        applies: |server| server.is_open,
        reason: "this coordinator uses neither TLS nor credentials",
    },
];

impl RunFacts<'_> {
    pub(super) fn is_repeatable(&self) -> bool {
        (self.is_experiment || self.is_on_fleet()) && !self.is_offline()
    }

    fn is_on_fleet(&self) -> bool {
        matches!(self.way, Way::Submitted | Way::Followed | Way::FleetDryRun)
    }

    fn is_dry(&self) -> bool {
        matches!(self.way, Way::DryRun | Way::FleetDryRun)
    }

    fn is_resumed(&self) -> bool {
        matches!(self.way, Way::Resumed | Way::Ended)
    }

    /// Whether the command prints an estimate or a comparison, which use its own prices even for a stored run.
    fn uses_own_prices(&self) -> bool {
        let compares = self.has_baseline && self.way != Way::Submitted;
        compares || self.is_dry() || self.options.has_flag("confirm-cost")
    }

    fn is_offline(&self) -> bool {
        self.spec.model_at == ModelAt::Offline
    }

    fn audits_fresh_interpreter(&self) -> bool {
        let execution = self.spec.evaluation.execution;
        execution.start == StartMode::Fresh && execution.audit_per_mille > 0
    }

    /// Whether the sampling of `reference` is changed to no purpose. A benchmark compares it with its protocol.
    fn samples_references(&self) -> bool {
        let session = &self.spec.session;
        session.model == REFERENCE_MODEL
            && self.options.benchmark.is_none()
            && session.sampling != Sampling::default()
    }

    fn writes_one_program(&self) -> bool {
        let session = &self.spec.session;
        session.external.is_none() && (!session.method.has_rounds() || session.max_rounds == 1)
    }

    /// Whether the method is known never to call this speaker.
    fn lacks(&self, speaker: Speaker) -> bool {
        let session = &self.spec.session;
        let has_plan = matches!(
            session.method,
            GenerationMethod::SelfCollaboration | GenerationMethod::AnalystCoder
        );
        let runs_only_examples = session.external.is_none() && session.tester == TesterMode::Public;

        match speaker {
            Speaker::Analyst => session.external.is_none() && !has_plan,
            Speaker::Tester => self.writes_one_program() || runs_only_examples,
            Speaker::Coder => false,
        }
    }

    /// Whether the command has found a stored run with another value of this setting.
    fn changes<T: PartialEq>(&self, setting: fn(&KeptSettings) -> T) -> bool {
        self.stored
            .is_some_and(|stored| setting(stored) != setting(&self.wanted))
    }

    /// Whether the source's prices replace all that the command gives, and differ from them.
    fn has_prices_of_source(&self) -> bool {
        let Some(source) = self.source else {
            return false;
        };

        let paid = &source.calls.prices;
        let wanted = &self.wanted.calls.prices;
        paid != wanted && wanted.keys().all(|model| paid.contains_key(model))
    }
}
