//! A reason to doubt a score or a comparison. [`crate::caveats`] derives those of a run.

use roundhouse_core::run::ReportLanguage;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};
use serde::{Deserialize, Serialize};

/// A caveat. It is saved with its wording, so that Python and other releases can show any kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caveat {
    /// What it is about.
    pub kind: CaveatKind,
    /// The side of a comparison that it concerns, if it concerns only one. The text names it too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) side: Option<ComparedSide>,
    /// What is wrong.
    pub text: Wording,
    /// What is likely to help.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hints: Vec<Wording>,
    /// The clause that it adds to a conclusion's first sentence. Any such clause makes a win exploratory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reservation: Option<Wording>,
    /// Whether it stays below its threshold. It is then no caveat, and only the full reports mention it.
    #[serde(skip)]
    pub is_minor: bool,
    /// The share of the samples that it concerns, in thousandths, or 0 if that is unknown.
    #[serde(skip)]
    pub(crate) extent: usize,
    /// The facts that tell it from others of its kind, such as a worker's name. It never depends on the wording, and is
    /// empty if those others differ only in their counts.
    #[serde(skip)]
    pub(crate) subject: String,
}

/// The kinds of caveats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[derive(strum::IntoStaticStr, strum::VariantArray)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[expect(missing_docs, reason = "docs/reference/caveats.md explains each kind")]
pub enum CaveatKind {
    DoubtfulPackages,
    LimitedSandbox,
    UncopiedValues,
    MissingTests,
    UnknownFinish,
    RefusedRequests,
    ChangedFiles,
    PossibleCaches,
    SharedFiles,
    WithoutCall,
    SeveralPrograms,
    UnequalWorkers,
    IdenticalSamples,
    OtherModel,
    EarlyFailures,
    AuditMismatch,
    LenientChecker,
    CutOff,
    NoProgram,
    JudgedDrafts,
    UntestedRounds,
    RedrawnAnswers,
    MissingLibraries,
    OlderExtraction,
    ExceededLimit,
    OutgrownContext,
    CappedRecursion,
    UnfinishedSource,
    ErrorsAsFailures,

    // Only comparisons have these.
    DifferentJudges,
    ChangedFingerprints,
    OtherTries,
    CachedAnswers,
    MissingStage,
    Crashes,
    RefusedPrompts,
    EstimatedCosts,
    WithoutVerdict,
    DifferentSettings,
    UnretriedModel,
    OnlyPublicTests,
    UncheckedOutcome,

    /// A kind of a newer release.
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ComparedSide {
    Method,
    Baseline,
}

/// A text in both languages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wording {
    pub(crate) en: String,
    pub(crate) zh: String,
}

impl Caveat {
    /// Returns a key that is equal for caveats of the same kind and subject.
    pub fn topic(&self) -> String {
        format!("{:?}:{}", self.kind, self.subject)
    }

    /// Whether a command names it once for all its runs. Answers break off because of a server or a network that the runs share.
    pub fn is_said_once(&self) -> bool {
        self.kind == CaveatKind::RedrawnAnswers
    }

    /// Returns the names of the kinds in a list, each once.
    pub fn kinds<'c>(list: impl IntoIterator<Item = &'c Self>) -> Vec<&'static str> {
        let mut names: Vec<&str> = list.into_iter().map(|caveat| caveat.kind.into()).collect();
        names.sort_unstable();
        names.dedup();
        names
    }
}

impl Wording {
    /// Returns the text as one line that is safe to print, since it may come from a file.
    pub fn line(&self, lang: ReportLanguage) -> String {
        let text = match lang {
            ReportLanguage::En => &self.en,
            ReportLanguage::Zh => &self.zh,
        };
        // Spaces stay as they are, because REPORT.txt disguises a searched string with them.
        let words: Vec<String> = text
            .split(' ')
            .map(|word| one_line(word, NAME_CHARS_MAX))
            .collect();
        words.join(" ")
    }

    /// Returns that line with a capital letter.
    pub fn capitalised(&self, lang: ReportLanguage) -> String {
        let mut text = self.line(lang);
        if let Some(initial) = text.get_mut(..1) {
            initial.make_ascii_uppercase();
        }
        text
    }
}
