//! The specification of a run: fixed before its first job, and never changed afterwards.

pub mod fingerprint;
mod kept;
pub mod method_version;
pub mod observed;
mod overlap;
pub mod questions;
pub(crate) mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

use roundhouse_proto::check::AnsweringModel;
use roundhouse_proto::names::UnknownName;
use roundhouse_proto::run::benchmark::{BenchmarkRules, NamedScores, OFFICIAL_SCORE, ProtocolDeparture};
use roundhouse_proto::run::category::ProblemCategory;
use roundhouse_proto::run::judging::limits_of;
use roundhouse_proto::{
    Comparator, Digest, EvaluationSettings, Limits, LimitsRule, ProblemSpec, Quarantine, QuarantineReason,
    RunId, SessionSettings, Tier, is_default,
};
use serde::{Deserialize, Serialize};
use strum::{Display, EnumString, VariantArray};

pub use self::kept::KeptSettings;
use self::method_version::MethodVersion;
use self::observed::ObservedFacts;
use crate::clock::WallTimestamp;
use crate::limits::pricing::{PriceTable, RunBudget};

/// The data set of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataSet {
    /// The name shown in reports.
    pub name: String,
    /// The file or directory that the user specified, or `bundled`. If the user specified several, this is the first.
    pub path: String,
    /// All the paths that the user specified, if there are several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<String>,
    /// The digest of the file. For several files, this is the combined digest of the individual digests.
    pub sha256: Digest,
    /// The format that the file was read as, such as `code_contests parquet`.
    pub format: String,
    /// The number of rows in the file, before any filtering.
    pub rows: u32,
    /// The rules for reporting results.
    #[serde(default)]
    pub benchmark: BenchmarkRules,
}

impl RunSpec {
    /// Whether all programs were supplied ready-made, so that the run only evaluates them.
    pub fn only_judges(&self) -> bool {
        !self.problems.is_empty() && self.problems.iter().all(|problem| problem.given.is_some())
    }

    /// Returns the runs from which this run takes samples, the preferred one first.
    pub fn sources(&self) -> impl Iterator<Item = &RunSource> {
        self.source.iter().chain(&self.further_sources)
    }

    /// Replaces the run's sources.
    pub fn set_sources(&mut self, sources: Vec<RunSource>) {
        let mut sources = sources.into_iter();
        self.source = sources.next();
        self.further_sources = sources.collect();
    }

    /// The difficulty, the tags and the date of a problem.
    pub fn category_of(&self, problem: &ProblemSpec) -> ProblemCategory {
        let row = self.data_set.row_of(problem);
        self.categories.get(&row).cloned().unwrap_or_default()
    }

    /// The comparator that has the last word on a problem's own tests.
    pub fn comparator_of(&self, problem: &ProblemSpec) -> Comparator {
        problem
            .statement_rule
            .unwrap_or(self.evaluation.comparator_of(problem))
    }

    /// The comparators of the run and of its problems.
    pub fn comparators(&self) -> impl Iterator<Item = Comparator> {
        let problem_comparators = self
            .problems
            .iter()
            .flat_map(|problem| [problem.comparator, problem.statement_rule])
            .flatten();
        [self.evaluation.comparator, self.session.comparator]
            .into_iter()
            .chain(problem_comparators)
    }

    /// Returns the scores beside Pass@1. The official one is unknown if a checker has replaced the official comparison.
    pub fn named_scores(&self) -> NamedScores {
        let tiers = self.data_set.benchmark.scores.clone();
        let has_rules = self
            .problems
            .iter()
            .any(|problem| problem.statement_rule.is_some());
        let is_replaced = self.problems.iter().any(|problem| problem.comparator.is_some());

        NamedScores {
            has_official: has_rules && !is_replaced && !tiers.contains_key(OFFICIAL_SCORE),
            tiers,
        }
    }

    /// Removes the statement rules, which makes their problems faulty again.
    pub fn drop_statement_rules(&mut self) {
        for problem in &mut self.problems {
            problem.statement_rule = None;
        }

        let rules = &mut self.data_set.benchmark;
        rules.faulty.append(&mut rules.mended);
        if let Some(departures) = &mut rules.departures {
            departures.retain(|departure| departure.setting != ProtocolDeparture::ROUND_CHECKERS);
        }
    }

    /// Returns the problems that cannot be judged, keyed by position. These are the problems that the benchmark or a
    /// quarantine file lists, and interactive problems without an interactor.
    pub fn not_judgeable(&self) -> BTreeMap<u32, QuarantineReason> {
        let rules = &self.data_set.benchmark;
        let faulty = self.problems.iter().filter_map(|problem| {
            let fault = rules.faulty.get(&problem.source_id)?;
            Some((problem.position, fault.kind))
        });
        let quarantined = self
            .quarantine
            .iter()
            .flat_map(|quarantine| &quarantine.problems)
            .map(|problem| (problem.position, problem.reason));
        let interactive = self
            .problems
            .iter()
            .filter(|problem| problem.lacks_interactor)
            .map(|problem| (problem.position, QuarantineReason::Interactive));

        faulty.chain(quarantined).chain(interactive).collect()
    }

    /// Returns the number of distinct problems, regardless of how many samples each has.
    pub fn problem_count(&self) -> usize {
        let rows: BTreeSet<u32> = self
            .problems
            .iter()
            .map(|problem| self.data_set.row_of(problem))
            .collect();
        rows.len()
    }
}

impl DataSet {
    /// Returns the title of the console and the reports.
    pub fn title(&self) -> &str {
        self.benchmark.file_title.as_ref().unwrap_or(&self.name)
    }

    /// Returns the 1-based position for the given `sample` of the problem in `row`.
    pub fn position_of(&self, row: u32, sample: u32) -> u32 {
        row.saturating_add(self.rows.saturating_mul(sample))
    }

    /// Returns the 1-based row of a problem, which is the same for all its samples.
    pub fn row_of(&self, problem: &ProblemSpec) -> u32 {
        problem
            .position
            .saturating_sub(self.rows.saturating_mul(problem.sample))
    }
}

/// Where a run's model responses come from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ModelAt {
    /// No model is called. Responses come from blobs.
    #[default]
    Offline,
    /// An endpoint that the generation workers offer.
    Endpoint {
        /// The endpoint's name. If None, one of the offered endpoints is chosen when the first session is assigned.
        name: Option<String>,
    },
}

/// Language of the reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[derive(Display, EnumString, VariantArray)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[strum(parse_err_ty = UnknownName, parse_err_fn = unknown_lang)]
pub enum ReportLanguage {
    /// Chinese. Tools that read the files written by earlier programs expect this language.
    #[default]
    Zh,
    /// English.
    En,
}

fn unknown_lang(text: &str) -> UnknownName {
    UnknownName::new::<ReportLanguage>("language", text)
}

/// Which files a run directory gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[derive(Display, EnumString, VariantArray)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[strum(parse_err_ty = UnknownName, parse_err_fn = unknown_file_set)]
pub enum RunFileSet {
    /// The reports, and a directory for each sample.
    #[default]
    All,
    /// The reports, and one archive in place of the directories.
    Summary,
}

fn unknown_file_set(text: &str) -> UnknownName {
    UnknownName::new::<RunFileSet>("set of files", text)
}

/// Limits on the calls that all workers together make to a model. If a limit is None, only the endpoint restricts the calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct CallLimits {
    /// The maximum number of calls started per minute, including failed tries.
    pub requests_per_minute: Option<NonZeroU32>,
    /// The maximum number of prompt and response tokens per minute.
    pub tokens_per_minute: Option<NonZeroU32>,
    /// The maximum number of concurrent calls.
    pub connections: Option<NonZeroU32>,
}

impl CallLimits {
    /// Takes each limit that is not set from `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            requests_per_minute: self.requests_per_minute.or(other.requests_per_minute),
            tokens_per_minute: self.tokens_per_minute.or(other.tokens_per_minute),
            connections: self.connections.or(other.connections),
        }
    }

    /// Combines two sets of limits, using the stricter value for each field.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let least = |a: Option<NonZeroU32>, b: Option<NonZeroU32>| a.into_iter().chain(b).min();
        Self {
            requests_per_minute: least(self.requests_per_minute, other.requests_per_minute),
            tokens_per_minute: least(self.tokens_per_minute, other.tokens_per_minute),
            connections: least(self.connections, other.connections),
        }
    }
}

/// The limits, budget and prices for a run's model calls.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct CallSettings {
    /// Rate limits.
    pub limits: CallLimits,
    /// Initial budget; a user may change it later.
    pub budget: RunBudget,
    /// Prices by model.
    pub prices: PriceTable,
    /// If set, the budget also counts the spending of the owner's other runs with the same group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub budget_group: Option<String>,
}

impl CallSettings {
    /// Adds the prices of a run's source. They replace its own only if it makes no call, and so shows what was paid.
    pub fn inherit_prices(&mut self, prices: &PriceTable, only_judges: bool) {
        for (model, price) in prices {
            if only_judges || !self.prices.contains_key(model) {
                self.prices.insert(model.clone(), price.clone());
            }
        }
    }
}

/// The maximum number of sources of one run.
pub const SOURCES_MAX: usize = 16;

/// The most runs that `--new` can replace in one experiment of a fleet.
pub const SUPERSEDED_MAX: usize = 20_000;

/// A run from which another run takes samples.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunSource {
    /// The run's id.
    pub run: RunId,
    /// The name by which users know the run: its short id on a fleet, or else the name of its directory.
    pub name: String,
    /// How many of the other run's samples it asks too, unless that is all of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub samples: Option<usize>,
}

/// Marks a run that adds samples to a baseline, for the problems on which retrying would go on. Since those problems
/// were chosen for their failures, such a run has no score.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaterStage {
    /// The run that has the baseline's first stage.
    pub baseline: RunId,
    /// The number of the stage, from 2.
    pub number: usize,
}

/// The highest run priority. The lowest is `-PRIORITY_MAX`.
pub const PRIORITY_MAX: i8 = 100;

/// The specification of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RunSpec {
    /// The run's id, generated by the client.
    pub run: RunId,
    /// When the run was started.
    pub started: WallTimestamp,
    /// The [name of the build](roundhouse_proto::release) that started the run.
    pub version: String,
    /// The settings of the run's sessions.
    #[serde(deserialize_with = "stored::without_tag")]
    pub session: SessionSettings,
    /// The source of the model's responses.
    #[serde(default)]
    pub model_at: ModelAt,
    /// The language of the reports.
    #[serde(default)]
    pub lang: ReportLanguage,
    /// Which files the run directory gets.
    #[serde(default, skip_serializing_if = "is_default")]
    pub files: RunFileSet,
    /// The digests of the prompt templates in use, by name.
    #[serde(deserialize_with = "stored::without_tag")]
    pub prompts: BTreeMap<String, Digest>,
    /// The digest of the encoded [`roundhouse_proto::PromptSet`], or None if all templates are built in.
    pub prompt_set: Option<Digest>,
    /// How final programs are judged.
    pub evaluation: EvaluationSettings,
    /// Whether sessions run concurrently.
    pub parallel: bool,
    /// Whether evaluation waits until every session has ended.
    pub staged: bool,
    /// The requested number of generation slots.
    pub workers: u32,
    /// The requested number of evaluation slots.
    pub eval_workers: u32,
    /// Whether each round's program is judged like a final program. These results only appear in the summary.
    #[serde(default)]
    pub evaluate_rounds: bool,
    /// When a problem's own limits replace those of `session`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub round_limits_rule: LimitsRule,
    /// Whether final programs also run on [`Self::examples_of`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub judges_examples: bool,
    /// Whether a model's requests get a second limit once one of its answers has exceeded the first. The requests of a
    /// comparison never change, or one side could think for longer.
    #[serde(default, skip_serializing_if = "is_default")]
    pub may_bound_reasoning: bool,
    /// Whether an answer that outgrows Ollama's context is set aside, and pauses the run. The runs of releases up to 0.9
    /// judge such an answer.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pauses_for_context: bool,
    /// The number of failed attempts after which a job fails permanently.
    pub attempts_max: u32,
    /// The data set.
    pub data_set: DataSet,
    /// Problems that cannot be judged; None without a quarantine file.
    pub quarantine: Option<Quarantine>,
    /// The initial priority, in `-100..=100`. Higher priorities are scheduled first.
    #[serde(default, skip_serializing_if = "is_default")]
    pub priority: i8,
    /// Whether the run waits until its comparison releases it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_held: bool,
    /// The limits, budget and prices for model calls.
    #[serde(default, skip_serializing_if = "is_default")]
    pub calls: CallSettings,
    /// The earlier run whose failed problems are retried by this run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<RunId>,
    /// Set if the run is a later stage of a baseline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<LaterStage>,
    /// An earlier run of the same experiment, whose budget this run shares.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continues: Option<RunId>,
    /// The first run from which this run takes samples.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<RunSource>,
    /// The runs that may have samples which `source` lacks, the preferred one first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further_sources: Vec<RunSource>,
    /// The runs of a fleet's experiment that `--new` had replaced when this one was submitted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub superseded: BTreeSet<RunId>,
    /// What a local run has observed of its model and of its machine.
    #[serde(default, skip_serializing_if = "is_default")]
    pub observed: ObservedFacts,
    /// The models that a fleet's workers found just before the run was submitted, if they were asked. The run takes only
    /// the stored samples and replies of these models.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checked_models: Option<Vec<AnsweringModel>>,
    /// Set for a run of an external method.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub method_version: Option<MethodVersion>,
    /// The user's name for the method that wrote the given programs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub given_method: Option<String>,
    /// Difficulty and tags, keyed by 1-based data set row. Problems with neither are omitted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub categories: BTreeMap<u32, ProblemCategory>,
    /// The problems, in data-set order.
    pub problems: Vec<ProblemSpec>,
}

impl RunSpec {
    /// Creates a run with an offline model, default settings, and no problems yet.
    pub fn new(run: RunId, started: WallTimestamp, session: SessionSettings, data_set: DataSet) -> Self {
        Self {
            run,
            started,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            session,
            model_at: ModelAt::Offline,
            lang: ReportLanguage::default(),
            files: RunFileSet::All,
            prompts: BTreeMap::new(),
            prompt_set: None,
            evaluation: EvaluationSettings::default(),
            parallel: true,
            staged: false,
            workers: 1,
            eval_workers: 1,
            evaluate_rounds: false,
            round_limits_rule: LimitsRule::default(),
            judges_examples: false,
            may_bound_reasoning: false,
            pauses_for_context: false,
            attempts_max: 3,
            data_set,
            quarantine: None,
            priority: 0,
            is_held: false,
            calls: CallSettings::default(),
            parent: None,
            stage: None,
            continues: None,
            superseded: BTreeSet::new(),
            source: None,
            further_sources: Vec::new(),
            observed: ObservedFacts::default(),
            checked_models: None,
            method_version: None,
            given_method: None,
            categories: BTreeMap::new(),
            problems: Vec::new(),
        }
    }

    /// Returns a problem's public tests if they are only examples, which are not among the tests that count.
    pub fn examples_of(&self, problem: &ProblemSpec) -> Option<Digest> {
        let are_counted = problem.tiers.iter().any(|(tier, _)| *tier == Tier::Public);
        if self.judges_examples && !are_counted {
            problem.public_cases
        } else {
            None
        }
    }

    /// Returns the limits under which a method runs the tests `cases`. Examples have the same limits for every method.
    pub(crate) fn round_limits(&self, problem: &ProblemSpec, cases: Digest) -> Limits {
        let mut settings = self.evaluation.clone();
        settings.limits = settings.limits.for_one_call();
        if self.session.external.is_none() || self.examples_of(problem) == Some(cases) {
            settings.limits = self.session.limits;
            settings.limits_rule = self.round_limits_rule;
        }

        Limits {
            // Without this, a harness would apply its own limit to each call.
            call_cpu_ms: self.evaluation.limits.call_cpu_ms,
            ..limits_of(&settings, problem)
        }
    }
}
