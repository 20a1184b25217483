//! The parts of a run's specification that both programs use. They are stored, and hashed into fingerprints.

pub mod benchmark;
pub mod category;
pub mod judging;
pub mod quarantine;

use serde::{Deserialize, Serialize};

use crate::{
    CaseResult, Comparator, CompletionPrompt, Digest, GenerationOutcome, Payload, StopReason, TaskType,
    TesterMode, Tier, Verdict, is_default,
};

/// One problem of a run. Its large parts are stored as blobs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ProblemSpec {
    /// The 1-based position in the unfiltered data set. If a run makes several independent tries (samples) per problem,
    /// the additional samples are numbered as if the data set were repeated.
    pub position: u32,
    /// The zero-based index of this sample (one of the independent tries at the same problem).
    #[serde(default, skip_serializing_if = "is_default")]
    pub sample: u32,
    /// The name of the problem's directory. Each additional sample of the problem gets a subdirectory there.
    pub name: String,
    /// The problem's id in the data set.
    pub source_id: String,
    /// The digest of the problem statement.
    pub statement: Digest,
    /// The digest of the encoded [`crate::TestSet`] used for judging, or None if there are no test cases.
    pub tests: Option<Digest>,
    /// The number of cases in each tier, in the order in which the tiers appear in the test set.
    pub tiers: Vec<(Tier, u32)>,
    /// The digest of the encoded public examples, if there are any.
    pub public_cases: Option<Digest>,
    /// The digest of the encoded [`crate::ReferenceMaterial`]. Only set for the offline model `reference`.
    pub reference: Option<Digest>,
    /// The digest of the encoded [`crate::Recording`]. Only set for the offline model `recorded`.
    pub recording: Option<Digest>,
    /// The kind of program that the problem expects, and the digest of its harness.
    #[serde(default, rename = "entry_point")]
    pub task: TaskType,
    /// The problem's own time limit, in milliseconds.
    pub time_limit_ms: Option<u64>,
    /// The problem's own memory limit, in bytes.
    pub memory_limit_bytes: Option<u64>,
    /// A ready-made program to judge, so that no session is needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub given: Option<GivenProgram>,
    /// The problem's own checker or interactor, which overrides the run's comparator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comparator: Option<Comparator>,
    /// Judges the outputs that the official comparator rejects. See [`crate::StatementRule`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statement_rule: Option<Comparator>,
    /// Whether the problem is interactive but has no interactor. If so, a failed test is meaningless.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_interactor: bool,
    /// The points for full marks, if the problem has points.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub points_max: Option<f64>,
    /// The prompt for a base model. Only set in runs that use a base model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completion: Option<CompletionPrompt>,
    /// What a method gets to see, if the problem is a contest package. Older releases left this out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub package: Option<Box<PackageQuestion>>,
    /// What an interactor changes in the sessions of a problem that is no package.
    #[serde(default, skip_serializing_if = "is_default")]
    pub interaction: SessionChanges,
    /// Set if the run's method or templates can read the parts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parts: Option<Box<ProblemParts>>,
}

/// What a problem's statement is made of, and how hard the problem is. The texts are digests unless they are loaded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProblemParts<Text = Digest> {
    /// The statement without the starter code.
    pub question: Text,
    /// The code that the program starts from, as the data set has it. It is empty if there is none.
    pub starter_code: Text,
    /// The data set's difficulty, such as `easy`.
    pub difficulty: Option<String>,
}

/// The part of a contest package's rules and limits that is asked. The rest belongs to the judging.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackageQuestion {
    /// The time limit that the package itself states, and the digest of the rules for its samples.
    pub own: AskedRules,
    /// Replaces `own` in a run that repeats the questions of an older release. That release also showed a derived time
    /// limit, and identified a question by all rules of its package.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<AskedRules>,
    /// `None` if the problem is asked in the words of release 0.5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wording: Option<PackageWording>,
    /// Whether the package has the entry point in the run's language, and calls the answer's functions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_driver: bool,
}

/// How a package's problem is put to a model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackageWording {
    /// What the kind of the problem changes in its sessions.
    pub session: SessionChanges,
    /// What release 0.5 sent instead, unless it refused the problem.
    pub earlier: Option<EarlierWording>,
}

/// How the sessions of one problem differ from the settings of their run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionChanges {
    /// The digest of the encoded [`crate::PromptSet`] that replaces the run's.
    pub prompts: Option<Digest>,
    /// Replaces the run's tester.
    pub tester: Option<TesterMode>,
}

/// The texts that release 0.5 sent for a package's problem.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierWording {
    /// The digest of the statement.
    pub statement: Digest,
    /// The prompt for a base model.
    pub completion: Option<CompletionPrompt>,
    /// Whether the time limit was left out, because only the contest's list of problems states it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lacks_time_limit: bool,
}

/// The rules under which a package's problem is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AskedRules {
    /// The time limit that a method sees, in milliseconds.
    pub time_limit_ms: Option<u64>,
    /// Identifies how the samples are judged, unless a flag has replaced the package's rules. It need not name a blob.
    pub digest: Option<Digest>,
}

/// A program that was supplied to the run instead of being generated by it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivenProgram {
    /// The digest of the program text, including any code that was added to it. `None` if the sample has no program.
    pub program: Option<Digest>,
    /// The snippets that were added to the program (such as `import sys`), in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub patched: Vec<String>,
}

impl GivenProgram {
    /// Returns the outcome that stands in for a session's.
    pub fn outcome(&self) -> GenerationOutcome {
        let stop_reason = match self.program {
            Some(_) => StopReason::Given,
            None => StopReason::NoCode,
        };

        GenerationOutcome {
            program: self.program.map(Payload::Blob),
            stop_reason,
            patched: self.patched.clone(),
            notes: Vec::new(),
            unaccounted: 0,
        }
    }
}

impl ProblemSpec {
    /// Whether the problem's package adds its code to every program.
    pub fn is_linked(&self) -> bool {
        self.comparator.is_some_and(Comparator::is_linked)
    }

    /// Whether the code of the tests runs in the program's process. Returns `None` if the tests have no code.
    pub fn has_joined_tests(&self) -> Option<bool> {
        let has_code = self.is_linked() || !self.task.is_stdio();
        has_code.then(|| !self.task.is_separate())
    }

    /// Returns the rules under which the problem is asked.
    pub fn asked_rules(&self) -> AskedRules {
        match &self.package {
            Some(package) => package.kept.unwrap_or(package.own),
            None => AskedRules {
                time_limit_ms: self.time_limit_ms,
                digest: self.package_rules(),
            },
        }
    }

    /// Returns how the problem is put to a model, if it is a package in the current wording.
    pub fn wording(&self) -> Option<&PackageWording> {
        self.package.as_ref()?.wording.as_ref()
    }

    /// Returns how the problem's sessions differ from the settings of their run.
    pub fn session_changes(&self) -> SessionChanges {
        self.wording().map_or(self.interaction, |wording| wording.session)
    }

    /// Returns the blob with all rules of the problem's package, if it is judged by those.
    pub fn package_rules(&self) -> Option<Digest> {
        self.comparator
            .filter(|comparator| comparator.is_package())?
            .checker()
    }

    /// Returns the number of test cases used for judging.
    pub fn case_count(&self) -> u32 {
        self.tiers.iter().map(|(_, count)| count).sum()
    }

    /// Whether the problem is judged by public tests, and by no others.
    pub fn has_only_public_tests(&self) -> bool {
        self.case_count() > 0
            && self
                .tiers
                .iter()
                .all(|(tier, count)| *tier == Tier::Public || *count == 0)
    }

    /// Whether `results` show a pass for every test in the given tiers. As with Pass@1, there must be at least one such
    /// test.
    pub fn passes(&self, tiers: &[Tier], results: &[CaseResult]) -> bool {
        let case_tiers = self
            .tiers
            .iter()
            .flat_map(|(tier, count)| std::iter::repeat_n(tier, *count as usize));
        let mut required = case_tiers
            .enumerate()
            .filter(|(_, tier)| tiers.contains(tier))
            .map(|(number, _)| results.get(number))
            .peekable();

        required.peek().is_some()
            && required.all(|result| result.is_some_and(|result| result.verdict == Verdict::Accepted))
    }
}
