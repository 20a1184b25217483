//! The rules by which a run found and judged its programs, for a command that judges them again.

use roundhouse_core::run::{DataSet, RunSpec};
use roundhouse_proto::run::benchmark::ProtocolDeparture;
use roundhouse_proto::{
    CaseRules, Execution, ExtractionRule, ExtractionVersion, FinalChoice, Language, Tier,
};
use roundhouse_text::limits::{MemoryLimit, TimeLimit};

use crate::model::provenance::{ProgramOrigin, Provenance};
use crate::model::subject::{method_label, method_name};
use crate::model::summary::SummaryDocument;

/// A run's rules, whether they came from its flags or from its benchmark. What an older release did not record is
/// `None` or empty.
#[derive(Debug)]
#[expect(missing_docs, reason = "most fields are described by their flags")]
pub struct RecordedRules {
    pub model: String,
    /// The method with its version and its arguments, or `None` for given programs whose method has no name.
    pub method: Option<String>,
    pub data_set: DataSet,
    /// `None` if the run had no protocol.
    pub departures: Option<Vec<ProtocolDeparture>>,
    pub language: Language,
    pub tests: Vec<Tier>,
    /// The name of a built-in comparator, or the kind and the digest of a checker.
    pub comparator: String,
    pub time_limit: Option<TimeLimit>,
    pub call_time_limit: Option<TimeLimit>,
    pub memory_limit: Option<MemoryLimit>,
    pub case_rules: CaseRules,
    pub execution: Execution,
    pub mixed_versions: bool,
    pub evaluate_rounds: bool,
    pub patch: bool,
    pub extraction: ExtractionRule,
    pub extraction_version: ExtractionVersion,
    /// Whether any problem had a checker of its own.
    pub has_checkers: bool,
    pub has_quarantine: bool,
    pub final_programs: FinalPrograms,
}

/// Where a run's final programs came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FinalPrograms {
    /// Each was extracted from the coder's reply in the last round that had a program.
    LastReply,
    /// Tests chose each among the programs of the rounds.
    ChosenRound,
    /// A base model completed them.
    Completed,
    /// An external method printed them.
    External,
    /// They were given to the run.
    Given,
}

impl RecordedRules {
    /// Returns the rules in a run's specification.
    pub fn from_spec(spec: &RunSpec) -> Option<Self> {
        let departures = spec.data_set.benchmark.departures.clone();
        Self::new(Provenance::from_spec(spec), departures)
    }

    /// Returns the rules in a summary, or `None` if it does not record them.
    pub fn from_summary(summary: SummaryDocument) -> Option<Self> {
        Self::new(summary.provenance?, summary.departures)
    }

    fn new(run: Provenance, departures: Option<Vec<ProtocolDeparture>>) -> Option<Self> {
        let final_programs = FinalPrograms::classify(&run);
        let execution = match run.zygote.parse() {
            Ok(start) => Execution {
                start,
                audit_per_mille: (run.audit_rate.clamp(0.0, 100.0) * 10.0).round() as u32,
                reuse: run.cache,
            },
            Err(_) => Execution::default(),
        };

        let mut tests: Vec<Tier> = run.tests.iter().filter_map(|tier| tier.parse().ok()).collect();
        tests.sort();
        tests.dedup();

        Some(Self {
            method: method_label(&run).or_else(|| method_name(&run)),
            model: run.model,
            data_set: run.data_set?,
            departures,
            language: run.language.parse().unwrap_or(Language::Python3),
            tests,
            comparator: run.comparator,
            time_limit: run.time_limit.parse().ok(),
            call_time_limit: TimeLimit::of_calls(&run.limits),
            memory_limit: run.memory_limit.parse().ok(),
            case_rules: run.case_rules,
            execution,
            mixed_versions: run.mixed_versions,
            evaluate_rounds: run.evaluate_rounds,
            patch: run.patch,
            extraction: run.extraction,
            extraction_version: run.extraction_version,
            has_checkers: !run.checkers.is_empty(),
            has_quarantine: run.quarantine.is_some(),
            final_programs,
        })
    }
}

impl FinalPrograms {
    fn classify(run: &Provenance) -> Self {
        let choice = run.final_program.parse().unwrap_or(FinalChoice::Last);

        if run.origin() == ProgramOrigin::Given {
            Self::Given
        } else if run.external_method.is_some() {
            Self::External
        } else if run.completion.is_some() {
            Self::Completed
        } else if choice == FinalChoice::Last {
            Self::LastReply
        } else {
            Self::ChosenRound
        }
    }
}
