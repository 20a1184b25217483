//! The descriptions of runs that the planner compares.

use roundhouse_core::WallTimestamp;
use roundhouse_core::run::fingerprint::{RunFingerprints, RunRelation};
use roundhouse_core::run::questions::RunQuestions;
use roundhouse_core::run::{KeptSettings, ModelAt, RunSource, RunSpec};
use roundhouse_core::runs::sources::{Answerers, SessionProgress};
use roundhouse_proto::{ExtractionVersion, GenerationMethod, RunId};
use roundhouse_results::model::measurement::{Aspect, Difference, Measurement};
use roundhouse_results::model::subject::RunLabel;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};

use super::KnownMethod;
use super::older_releases::protocol::{self, EarlierSettings};
use super::older_releases::questions::PackageQuestions;
use super::token_limit::{LimitRule, LongAnswerRule};
use crate::request::RunPurpose;
use crate::request::variant_data::VariantData;
use crate::spec::former_judging::FormerJudging;

/// What is kept of a run's specification in order to compare it with others.
#[derive(Clone, Debug)]
pub struct KnownRun {
    /// The run's name in messages: its short id on a fleet, or the name of its directory.
    pub name: String,
    /// Its model, benchmark and method.
    pub(super) label: RunLabel,
    /// The run's id.
    pub id: RunId,
    /// The run's fingerprints.
    pub fingerprints: RunFingerprints,
    /// What the run measures.
    pub measurement: Measurement,
    /// What each sample asks.
    pub questions: RunQuestions,
    /// The version of its extraction, unless its model is offline.
    pub extraction_version: Option<ExtractionVersion>,
    /// How it compares outputs, if that is the way of an older release.
    pub former_judging: Option<FormerJudging>,
    /// How its token limit is chosen.
    pub limit_rule: LimitRule,
    /// Whether a long answer raises that limit.
    pub long_answer_rule: LongAnswerRule,
    /// What it asks of its problems, if they are contest packages.
    pub packages: Option<PackageQuestions>,
    /// The runs from which it takes samples.
    pub sources: Vec<RunSource>,
    /// When it was started.
    pub started: WallTimestamp,
    /// Whether it has recorded the content of its model's files.
    pub has_checkpoint: bool,
    /// Whether its method runs tests between rounds.
    pub runs_tests: bool,
    pub(super) is_plain_sampling: bool,
    /// Whether it is a later stage of a baseline.
    pub is_later_stage: bool,
    /// Whether it waits until its comparison releases it.
    pub is_held: bool,
    pub(super) samples_per_problem: u32,
    /// Its method, unless that is built in.
    pub method: Option<KnownMethod>,
    /// Whether `evaluate --run` has changed the run's rules. It may then resemble a run under an earlier protocol.
    pub is_amended: bool,
    /// Whether the release that made it may have ignored the user's table `judging`.
    pub(super) may_ignore_own_judging: bool,
    /// The settings that it keeps when a repeated command finds it.
    pub kept: KeptSettings,
    pub(super) model: String,
    /// The benchmark, or else the file of problems.
    pub(super) data_set: String,
    /// The name of its data set.
    pub title: String,
    /// The user's files that it has read as a variant.
    pub variant_data: Option<VariantData>,
}

/// A run that an earlier command has made.
#[derive(Clone, Debug)]
pub struct StoredRun {
    /// Its description.
    pub run: KnownRun,
    /// `None` if the run has not begun, or if its store has not been read.
    pub progress: Option<RunProgress>,
}

/// How far a stored run has come.
#[derive(Clone, Debug, Default)]
pub struct RunProgress {
    /// The number of samples that it has generated.
    pub answers: u64,
    /// Whether every sample has its verdict.
    pub is_complete: bool,
    /// Whether a fleet is working on it.
    pub is_active: bool,
    /// Whether a fleet's run has stopped, and another has drawn some of its missing answers since.
    pub is_overtaken: bool,
    /// The progress of each sample. A fleet does not report that.
    pub sessions: Option<Vec<SessionProgress>>,
    /// The models that have answered, as far as they are known.
    pub answerers: Answerers,
    /// Whether a program has failed on an import, or `None` if the back end has not looked.
    pub has_failed_import: Option<bool>,
}

/// A stored or a planned run.
#[derive(Clone, Copy)]
pub(super) struct Candidate<'a> {
    pub(super) run: &'a KnownRun,
    pub(super) progress: Option<&'a RunProgress>,
    /// Whether an earlier step of the command finishes it.
    pub(super) is_planned: bool,
}

impl Candidate<'_> {
    /// Returns the number of samples that it has generated.
    pub(super) fn answers(&self) -> usize {
        self.progress.map_or(0, |progress| progress.answers as usize)
    }

    pub(super) fn is_active(&self) -> bool {
        self.progress.is_some_and(|progress| progress.is_active)
    }

    pub(super) fn has_all_answers(&self) -> bool {
        self.answers() == self.run.questions.count()
    }
}

/// A run that a command asks for.
pub struct WantedRun {
    /// Its description, with the name and the id that it gets if it is new.
    pub run: KnownRun,
    /// Identifies the model's server, where that is known. Runs of one command on different servers share nothing.
    pub server: String,
    /// Whether the command may have this run more than once.
    pub may_repeat: bool,
    /// Whether the command compares this run with plain sampling.
    pub has_baseline: bool,
    /// Whether its answers cost money.
    pub is_paid: bool,
    /// Whether `--new` asks for new answers.
    pub is_renewed: bool,
    /// Whether it replaces stored runs because other weights have answered them.
    pub has_new_weights: bool,
    pub(super) purpose: RunPurpose,
    /// The runs that earlier releases made of the same request.
    pub(super) earlier: Vec<EarlierRun>,
}

pub(super) struct EarlierRun {
    spec: RunSpec,
    pub(super) run: KnownRun,
    /// How the protocol has changed since.
    pub(super) changes: String,
    /// Whether it has the rules of an inherited protocol instead of the user's.
    has_inherited_rules: bool,
}

impl EarlierRun {
    /// Whether the release that made `stored` could have made this run.
    pub(super) fn suits_release_of(&self, stored: &KnownRun) -> bool {
        !self.has_inherited_rules || stored.may_ignore_own_judging
    }
}

impl KnownRun {
    /// Describes a run.
    pub fn new(name: &str, spec: &RunSpec) -> Self {
        let benchmark = spec.data_set.benchmark.name.clone();
        let fingerprints = RunFingerprints::compute(spec);

        Self {
            name: name.to_owned(),
            label: RunLabel::from_spec(spec),
            id: spec.run,
            measurement: Measurement::with_fingerprints(spec, fingerprints.clone()),
            fingerprints,
            questions: RunQuestions::compute(spec),
            extraction_version: (spec.model_at != ModelAt::Offline)
                .then_some(spec.session.extraction_version),
            former_judging: FormerJudging::from_spec(spec),
            limit_rule: LimitRule::from_spec(spec),
            long_answer_rule: LongAnswerRule::from_spec(spec),
            packages: PackageQuestions::from_spec(spec),
            sources: spec.sources().cloned().collect(),
            started: spec.started,
            has_checkpoint: spec.observed.checkpoint.is_some(),
            runs_tests: spec.session.runs_tests(),
            is_plain_sampling: spec.session.external.is_none()
                && spec.session.method == GenerationMethod::Direct,
            is_later_stage: spec.stage.is_some(),
            is_held: spec.is_held,
            samples_per_problem: spec
                .problems
                .iter()
                .map(|problem| problem.sample + 1)
                .max()
                .unwrap_or(0),
            method: KnownMethod::from_spec(spec),
            is_amended: false,
            may_ignore_own_judging: protocol::may_ignore_own_judging(&spec.version),
            kept: KeptSettings::new(spec),
            title: spec.data_set.name.clone(),
            variant_data: VariantData::from_data_set(&spec.data_set),
            model: spec.session.model.clone(),
            data_set: benchmark.unwrap_or_else(|| spec.data_set.path.clone()),
        }
    }

    /// Whether it has several plain samples of each problem.
    pub(super) fn may_be_baseline(&self) -> bool {
        self.is_plain_sampling && self.samples_per_problem > 1
    }

    /// Gives `spec` this source's prices.
    pub fn pass_prices_to(&self, spec: &mut RunSpec, only_judges: bool) {
        spec.calls.inherit_prices(&self.kept.calls.prices, only_judges);
    }

    /// Lists what `now` measures differently.
    pub fn differences(&self, now: &Self) -> Vec<Difference> {
        let mut differences = self.measurement.differences(&now.measurement);
        if self.has_method_of(now) {
            differences.extend(self.edited_files().map(Difference::for_method_files));
        }
        differences
    }

    /// Whether `now` differs in one of these aspects.
    pub fn differs_in(&self, now: &Self, aspects: &[Aspect]) -> bool {
        let differences = self.differences(now);
        differences
            .iter()
            .any(|difference| aspects.contains(&difference.aspect))
    }

    /// Finds this run among the `stored` ones.
    pub fn find_in<'a>(&self, stored: &'a [StoredRun]) -> Option<&'a StoredRun> {
        let is_this = |other: &&StoredRun| other.run.id == self.id && other.run.name == self.name;
        stored.iter().find(is_this)
    }

    /// Describes this run as the source of one that has these questions.
    pub fn as_source(&self, questions: &RunQuestions) -> RunSource {
        let shared_count = questions.count_shared_with(&self.questions);
        RunSource {
            run: self.id,
            name: one_line(&self.name, NAME_CHARS_MAX),
            samples: (shared_count < questions.count()).then_some(shared_count),
        }
    }

    /// Returns the number of paid questions for which a run like this one could take the answers of `other`.
    pub fn count_combinable_with(&self, other: &Self) -> usize {
        let is_paid = self.extraction_version.is_some();
        let has_same_origin = self.method_number() == other.method_number()
            && !self.differs_in(other, &[Aspect::Server, Aspect::Checkpoint]);

        if is_paid && has_same_origin {
            self.questions.count_shared_with(&other.questions)
        } else {
            0
        }
    }

    /// Returns the version of its external method.
    pub(super) fn method_number(&self) -> Option<u32> {
        self.method.as_ref().map(|method| method.number)
    }

    /// Whether a larger selection of the same data could take samples from both runs.
    pub(super) fn could_be_combined_with(&self, other: &Self) -> bool {
        self.model == other.model
            && self.data_set == other.data_set
            && self.questions.has_settings_of(&other.questions)
    }

    /// Whether both runs measure the same model on the same data set.
    pub(super) fn has_subject_of(&self, other: &Self) -> bool {
        self.model == other.model && (self.data_set == other.data_set || self.title == other.title)
    }
}

impl WantedRun {
    /// Describes the run `spec`. `earlier_settings` are those that its request had under an earlier protocol.
    pub fn new(spec: &RunSpec, earlier_settings: Option<&EarlierSettings>, purpose: RunPurpose) -> Self {
        let describe = |earlier_spec: RunSpec| {
            let earlier_spec = protocol::without_call_limit(earlier_spec, spec);
            EarlierRun {
                run: KnownRun::new("", &earlier_spec),
                changes: protocol::changes(&earlier_spec, spec),
                spec: earlier_spec,
                has_inherited_rules: false,
            }
        };

        let mut earlier = Vec::new();
        if let Some(inherited) = earlier_settings.and_then(|settings| settings.run_with_inherited_rules(spec))
        {
            earlier.push(EarlierRun {
                has_inherited_rules: true,
                ..describe(inherited)
            });
        }
        if spec.session.runs_tests() {
            earlier.push(describe(protocol::with_default_round_limits(spec)));
        }
        if let Some(settings) = earlier_settings {
            earlier.push(describe(settings.run_for(spec)));
        }

        Self {
            run: KnownRun::new("", spec),
            server: String::new(),
            may_repeat: true,
            has_baseline: false,
            is_renewed: false,
            has_new_weights: false,
            is_paid: spec.model_at != ModelAt::Offline,
            purpose,
            earlier,
        }
    }

    /// Whether the planner could continue `stored` for this run, or take samples from it.
    pub fn may_use(&self, stored: &KnownRun) -> bool {
        self.repeats(stored) || self.run.questions.count_shared_with(&stored.questions) > 0
    }

    /// Whether `stored` has exactly this run's questions, also under an earlier protocol.
    pub fn repeats(&self, stored: &KnownRun) -> bool {
        let is_related =
            |run: &KnownRun| run.fingerprints.relation_to(&stored.fingerprints) != RunRelation::Different;

        is_related(&self.run) || self.earlier.iter().any(|earlier| is_related(&earlier.run))
    }

    /// Returns the specification of the `planned` run, if that keeps an earlier protocol.
    pub fn into_earlier_spec(self, planned: &KnownRun) -> Option<RunSpec> {
        if planned.fingerprints == self.run.fingerprints {
            return None;
        }

        let is_planned = |earlier: &EarlierRun| earlier.run.fingerprints == planned.fingerprints;
        Some(self.earlier.into_iter().find(is_planned)?.spec)
    }
}
