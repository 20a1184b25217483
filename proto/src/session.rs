//! The settings of a generation session, and the events that it produces.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strum::{AsRefStr, Display, EnumString, IntoStaticStr, VariantArray};

use crate::comparator::Comparator;
use crate::completion::{Completion, Prefill};
use crate::digest::{Digest, Payload};
use crate::external_method::{ExternalMethod, MethodEnding};
use crate::extraction::{ExtractionRule, ExtractionVersion};
use crate::is_default;
use crate::language::Language;
use crate::limits::Limits;
use crate::names::UnknownName;
use crate::remark::Remark;

/// The role that the model plays in a call.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize
)]
#[derive(AsRefStr, Display, EnumString)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Speaker {
    /// Writes the plan.
    Analyst,
    /// Writes the program.
    Coder,
    /// Writes test cases, or judges the program by reading it.
    Tester,
}

/// The token usage of one call, as reported by the server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The number of prompt tokens, including cached ones.
    pub input: u64,
    /// The number of `input` tokens that the server read from its cache.
    pub cached_input: u64,
    /// The number of `input` tokens that the server wrote to its cache. These do not overlap with `cached_input`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cache_write: u64,
    /// The number of response tokens, including reasoning.
    pub output: u64,
    /// The number of `output` tokens that were spent on reasoning.
    pub reasoning: u64,
}

impl Usage {
    /// Zero tokens.
    pub const NONE: Self = Self {
        input: 0,
        cached_input: 0,
        cache_write: 0,
        output: 0,
        reasoning: 0,
    };

    /// Returns the sum of input and output tokens.
    pub fn total(self) -> u64 {
        self.input.saturating_add(self.output)
    }

    /// Adds two sets of token counts.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            input: self.input.saturating_add(other.input),
            cached_input: self.cached_input.saturating_add(other.cached_input),
            cache_write: self.cache_write.saturating_add(other.cache_write),
            output: self.output.saturating_add(other.output),
            reasoning: self.reasoning.saturating_add(other.reasoning),
        }
    }
}

/// Why the server ended a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FinishReason {
    /// The response is complete.
    Stop,
    /// The response reached the token limit.
    Length,
    /// The response was filtered, or the model refused.
    ContentFilter,
}

/// Sampling parameters of the model.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sampling {
    /// The sampling temperature, where 0 always picks the most likely token. `None` omits the parameter from requests.
    pub temperature: Option<f64>,
    /// The cumulative probability mass of the tokens to sample from. `None` omits the parameter from requests.
    pub top_p: Option<f64>,
    /// The maximum number of tokens in one response.
    pub max_tokens: u32,
}

impl Default for Sampling {
    fn default() -> Self {
        Self {
            temperature: Some(0.0),
            top_p: Some(0.95),
            max_tokens: 4096,
        }
    }
}

/// What the tester does in a round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[derive(AsRefStr, Display, EnumString, VariantArray)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
#[strum(parse_err_ty = UnknownName, parse_err_fn = unknown_tester)]
pub enum TesterMode {
    /// The tester writes cases, and the worker runs them.
    #[default]
    Cases,
    /// The worker runs the problem's public examples instead of cases written by the tester.
    Public,
    /// The worker runs the public examples first, then the tester's cases. A failure on the tester's cases is only
    /// advisory.
    #[serde(rename = "public+cases")]
    #[strum(serialize = "public+cases")]
    PublicAndCases,
    /// The tester reads the program and answers PASS or FAIL; nothing is run.
    Review,
}

fn unknown_tester(text: &str) -> UnknownName {
    UnknownName::new::<TesterMode>("tester", text)
}

/// Selects which of a session's programs is judged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[derive(Display, EnumString, VariantArray)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[strum(parse_err_ty = UnknownName, parse_err_fn = unknown_choice)]
pub enum FinalChoice {
    /// The last program.
    #[default]
    Last,
    /// The program that passes the most public examples. Ties go to the latest one.
    Public,
}

fn unknown_choice(text: &str) -> UnknownName {
    UnknownName::new::<FinalChoice>("choice", text)
}

/// Determines which roles (analyst, coder, tester) the model plays for a problem, and how those roles interact.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[derive(AsRefStr, Display, EnumString, IntoStaticStr, VariantArray)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
#[strum(parse_err_ty = UnknownName, parse_err_fn = unknown_method)]
pub enum GenerationMethod {
    /// An analyst writes a plan, and then a coder and a tester alternate in rounds (Dong et al. 2023,
    /// arXiv:2304.07590).
    #[default]
    SelfCollaboration,
    /// A single call to the coder.
    Direct,
    /// An analyst writes a plan, and then the coder is called once.
    AnalystCoder,
    /// A coder and a tester work in rounds, without a plan.
    CoderTester,
    /// A single call to the coder, which is asked to reason before writing the program.
    ChainOfThought,
    /// The coder is shown the program's results on the public examples, and then repairs the program.
    SelfRepair,
    /// Like `SelfRepair`, but the coder explains its program before repairing it.
    SelfDebug,
}

impl GenerationMethod {
    /// Whether the method has rounds, in which the coder revises its program.
    pub fn has_rounds(self) -> bool {
        match self {
            Self::SelfCollaboration | Self::CoderTester | Self::SelfRepair | Self::SelfDebug => true,
            Self::Direct | Self::AnalystCoder | Self::ChainOfThought => false,
        }
    }

    /// If this method runs tests without a tester model, returns the only tester mode that the method allows.
    pub fn only_tester(self) -> Option<TesterMode> {
        match self {
            Self::SelfRepair | Self::SelfDebug => Some(TesterMode::Public),
            Self::SelfCollaboration
            | Self::Direct
            | Self::AnalystCoder
            | Self::CoderTester
            | Self::ChainOfThought => None,
        }
    }
}

fn unknown_method(text: &str) -> UnknownName {
    UnknownName::new::<GenerationMethod>("method", text)
}

/// The version of the rules for extracting a program from a response and adding any missing code. A run keeps the
/// version that it started with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProgramRules {
    /// The default for runs whose stored settings do not specify a version.
    #[default]
    First,
    /// Function tasks are judged by their benchmark's rules, and a call to `main()` is added only if the program would
    /// otherwise produce no output.
    Second,
}

impl ProgramRules {
    /// The version for new runs.
    pub const CURRENT: Self = Self::Second;
}

/// The rules for retrying a call whose response is unusable. Under every rule, a turn gets at most two responses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RepeatRules {
    /// The default for runs whose stored settings do not specify rules. Every method retries. If the response was
    /// truncated, the retry's token limit is at least twice as high.
    #[default]
    Doubling,
    /// The user set `max_tokens`, so no call exceeds that limit. Methods that make only one call per sample never
    /// retry.
    FixedLimit,
    /// `max_tokens` has its default value. If the model's reasoning uses up that limit, the call is retried with
    /// [`SessionSettings::reasoning_max_tokens`], or else with [`REASONING_MAX_TOKENS`]. Methods that make only one call per
    /// sample retry only in this case.
    DefaultLimit,
}

/// The highest limit that runs up to release 0.7 choose themselves, and that of a comparison whose model does not reason.
/// It must not change, because stored runs rely on it without naming it.
pub const REASONING_MAX_TOKENS: u32 = 32_768;

/// The optional rules for calling a model. They pass as a whole from a run's settings to summary.json. Recordings omit
/// them, because a replay calls no model.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CallRules {
    /// Whether requests turn off the sampling rules that some servers apply by default, such as a repetition penalty.
    #[serde(default, skip_serializing_if = "is_default")]
    pub neutral_sampling: bool,
    /// Set if the model continues a reply that has been begun for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefill: Option<Prefill>,
}

/// All settings of a session. The problem itself is not included.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SessionSettings {
    /// The method.
    pub method: GenerationMethod,
    /// The model name. `reference` and `recorded` are offline models.
    pub model: String,
    /// The models to use instead of `model` for individual roles (analyst, coder or tester).
    #[serde(default)]
    pub model_for: BTreeMap<Speaker, String>,
    /// Additional fields for each request, as a JSON object. Empty if there are none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub options: String,
    /// Sampling parameters.
    pub sampling: Sampling,
    /// Maximum number of coder turns, at least 1.
    pub max_rounds: u32,
    /// What the tester does in each round.
    pub tester: TesterMode,
    /// The language of the programs.
    pub language: Language,
    /// Whether missing imports and a missing call to `main()` are added before a program is run.
    pub patch: bool,
    /// Comparator for the tests of a round.
    pub comparator: Comparator,
    /// Resource limits for the tests of a round.
    pub limits: Limits,
    /// Which program is judged.
    #[serde(default)]
    pub final_choice: FinalChoice,
    /// How a program is extracted from a response.
    #[serde(default)]
    pub program_rules: ProgramRules,
    /// Code that the benchmark runs before every program that reads standard input. If set, nothing else is added to a
    /// program.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub preamble: String,
    /// When a call is retried, and with what token limit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub repeat_rules: RepeatRules,
    /// The limit for a model that reasons, if the run has chosen it: see [`crate::token_limit`]. `None` if the user has,
    /// and under the rule of releases up to 0.7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reasoning_max_tokens: Option<u32>,
    /// The limit for a long answer without reasoning, if the run has chosen it: see [`Self::long_answer_limit`]. `None` if the
    /// user has, and under the rule of releases up to 0.9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub long_answer_max_tokens: Option<u32>,
    /// Set if the model is a base model, which completes a text instead of answering chat messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completion: Option<Completion>,
    /// Which part of a response is judged.
    #[serde(default, skip_serializing_if = "ExtractionRule::is_usual")]
    pub extraction: ExtractionRule,
    /// The version of the code that finds that part.
    #[serde(default, skip_serializing_if = "is_default")]
    pub extraction_version: ExtractionVersion,
    /// Set if an executable generates the programs. `method` is then `Direct`, and the settings for rounds are unused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external: Option<ExternalMethod>,
    /// How the model is called, apart from the sampling parameters.
    #[serde(flatten)]
    pub call_rules: CallRules,
    /// Whether the statements have a [`crate::CodeGap`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_gaps: bool,
}

impl SessionSettings {
    /// Returns the default settings that `coordinator run` uses for `model`.
    pub fn for_model(model: &str) -> Self {
        Self {
            method: GenerationMethod::SelfCollaboration,
            model: model.to_owned(),
            model_for: BTreeMap::new(),
            options: String::new(),
            sampling: Sampling::default(),
            max_rounds: 2,
            tester: TesterMode::Cases,
            language: Language::Python3,
            patch: true,
            comparator: Comparator::CodeContests,
            limits: Limits::default(),
            final_choice: FinalChoice::Last,
            program_rules: ProgramRules::CURRENT,
            preamble: String::new(),
            repeat_rules: RepeatRules::DefaultLimit,
            reasoning_max_tokens: None,
            long_answer_max_tokens: None,
            completion: None,
            extraction: ExtractionRule::Usual,
            extraction_version: ExtractionVersion::CURRENT,
            external: None,
            call_rules: CallRules::default(),
            has_gaps: false,
        }
    }

    /// Returns the language that a worker must support in order to read these settings. Releases that support only
    /// Python reject settings that specify another language or a C++ checker.
    pub fn newest_language(&self) -> Language {
        match self.language {
            Language::Python3 => self.comparator.language().unwrap_or(self.language),
            language => language,
        }
    }

    /// Whether a session can run tests while it generates.
    pub fn runs_tests(&self) -> bool {
        let only_reads = self.tester == TesterMode::Review && self.final_choice == FinalChoice::Last;
        self.external.is_some() || (self.method.has_rounds() && self.max_rounds > 1 && !only_reads)
    }

    /// Whether a session may run the problem's public tests.
    pub fn runs_public_tests(&self) -> bool {
        let in_rounds = match self.tester {
            TesterMode::Public | TesterMode::PublicAndCases => true,
            TesterMode::Cases | TesterMode::Review => false,
        };

        self.runs_tests() && (in_rounds || self.final_choice != FinalChoice::Last || self.external.is_some())
    }

    /// The name of the built-in or external method.
    pub fn method_name(&self) -> &str {
        match &self.external {
            Some(external) => &external.id.name,
            None => self.method.into(),
        }
    }

    /// Returns the notes of an event that concern the run as a whole. The notes on a built-in method's outcome concern
    /// only its problem.
    pub fn remarks_of<'e>(&self, event: &'e SessionEvent) -> &'e [Remark] {
        match event {
            SessionEvent::Said { remarks, .. } => remarks,
            SessionEvent::Finished(outcome) if self.external.is_some() => &outcome.notes,
            _ => &[],
        }
    }

    /// The model that a speaker uses.
    pub fn model_of(&self, speaker: Speaker) -> &str {
        self.model_for.get(&speaker).unwrap_or(&self.model)
    }

    /// The models for the analyst, coder and tester, in that order.
    pub fn models(&self) -> [&str; 3] {
        [Speaker::Analyst, Speaker::Coder, Speaker::Tester].map(|speaker| self.model_of(speaker))
    }
}

/// Why a session ended.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    AsRefStr,
    Display,
    VariantArray
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum StopReason {
    /// A round's program passed all of that round's cases.
    Passed,
    /// The last allowed round is complete.
    RoundLimit,
    /// The coder returned the same program again.
    Unchanged,
    /// The last response allowed by the method contained no program.
    NoCode,
    /// The tester produced no usable test case, even after a retry.
    NoCases,
    /// The budget is exhausted.
    Budget,
    /// The model refused, or its response was filtered.
    Refused,
    /// The last response allowed by the method was truncated at the token limit before the program was complete.
    Truncated,
    /// The conversation exceeded the model's context window.
    ContextLimit,
    /// The program fails only the tester's own cases, and the coder has already tried to fix those failures.
    Disputed,
    /// No session took place, because the program was supplied externally.
    Given,
    /// An external method printed a program.
    Answered,
}

/// The result of a session. An outcome without a program counts as the model's failure. Infrastructure errors are
/// reported as a [`crate::work::Failure`] instead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GenerationOutcome {
    /// The program to judge, including any added code. `None` if the session produced no program, in which case the
    /// problem counts as failed.
    pub program: Option<Payload>,
    /// Why the session ended.
    pub stop_reason: StopReason,
    /// The code snippets, such as `import sys`, that are added to the program before it runs, in the order added.
    pub patched: Vec<String>,
    /// Notes on invalid responses and how each was handled, such as `empty plan: asked again`.
    pub notes: Vec<Remark>,
    /// If the session's last call got no response, the number of attempts at that call that may have been billed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unaccounted: u32,
}

/// A session event. Each event is durably stored before the next model call starts. A new attempt at the job replays
/// the stored events and continues after the last one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SessionEvent {
    /// The model responded.
    Said {
        /// The speaker.
        speaker: Speaker,
        /// The role that an external method named, if it is no speaker's name. `speaker` then only selects the model.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        role: Option<String>,
        /// The zero-based round number. The analyst is called in round 0. Each call of an external method has its own.
        round: u32,
        /// The call's index within the turn: 0 for the first call, 1 for the retry after an unusable response.
        ask: u32,
        /// The user message that this call added to the conversation.
        prompt: Payload,
        /// The response, excluding reasoning.
        reply: Payload,
        /// Reasoning that the server sent separately from the response.
        reasoning: Option<Payload>,
        /// Why the response ended.
        finish: FinishReason,
        /// The token usage, if the server reported it.
        usage: Option<Usage>,
        /// Duration of the call, in milliseconds.
        duration_ms: u64,
        /// Anything unusual about the call, such as a parameter that the endpoint does not support.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        remarks: Vec<Remark>,
        /// The number of attempts at this call that failed without reporting token usage but may have been billed.
        #[serde(default, skip_serializing_if = "is_default")]
        unaccounted: u32,
        /// Whether the response was reused from an earlier call, at no cost.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        reused: bool,
        /// A JSON object with `api` and the request parameters, excluding the model and the prompt. Empty if unknown.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        parameters: String,
        /// The system message of this call.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        system: Option<Payload>,
        /// For a call of an external method, the digest of a JSON blob with `request`, `occurrence` and `tool_calls`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        exchange: Option<Digest>,
        /// What the server reported about the model. `None` for offline models, and in the answers that early releases stored.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        answered_by: Option<Box<crate::ReportedModel>>,
        /// The run that made this call, if an external method got the reply of an earlier version.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        paid_by: Option<crate::RunId>,
        /// Without `usage`, a generous estimate of the response's tokens, if its reasoning is visible.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        estimated_tokens: Option<u32>,
    },
    /// An external method has read further files.
    FilesRead {
        /// The digest of a [`crate::method_files::MethodFiles`] as JSON.
        files: Digest,
    },
    /// An external method is about to have several calls in flight, all of which a crash would waste.
    CallsInFlight {
        /// The number of calls, including those that had already started.
        n: u32,
    },
    /// Requests that a program be run against the round's cases. If the round has already ended, the program runs only
    /// against the public examples, and the result is used to choose the final program.
    TestRequest {
        /// The zero-based round number.
        round: u32,
        /// The program to run, including any added code.
        program: Payload,
        /// The digest of the encoded [`crate::TestSet`] that holds the cases.
        cases: Digest,
        /// Number of cases.
        cases_n: u32,
        /// Whether an external method wants the whole outputs.
        #[serde(default, skip_serializing_if = "is_default")]
        full_output: bool,
    },
    /// A round is complete and its directory can be written.
    RoundEnd {
        /// The zero-based round number.
        round: u32,
        /// The program as the coder wrote it.
        code: Payload,
        /// The test report for the coder, or an explanation of why no test ran.
        report: Payload,
        /// The tester's raw response, or empty if the tester was not called.
        tests_raw: Payload,
        /// The test cases that the report for the coder covers, as text. `None` if no test ran.
        tests_used: Option<Payload>,
        /// The program to run, including any added code. `None` if it equals `code`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        program: Option<Payload>,
        /// Whether the program passed the round's tests or the tester's review. `None` if neither took place.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        passed: Option<bool>,
        /// Set if the budget or the context has kept the tester from answering. A replay has no other sign of that.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        gave_up: Option<StopReason>,
    },
    /// The process of an external method has ended, and something went wrong in this start or an earlier one.
    MethodEnded(MethodEnding),
    /// The session is complete.
    Finished(GenerationOutcome),
}

impl SessionEvent {
    /// Pairs each event of a session with its round, which is the number of rounds that have ended before it. A round
    /// therefore has the calls and test runs that led to it.
    pub fn with_rounds(events: &[Self]) -> impl Iterator<Item = (u32, &Self)> {
        let mut ended_count = 0;
        events.iter().map(move |event| {
            let round = ended_count;
            if matches!(event, Self::RoundEnd { .. }) {
                ended_count += 1;
            }
            (round, event)
        })
    }

    /// Whether the event is an answer of the model.
    pub fn is_answer(&self) -> bool {
        matches!(self, Self::Said { .. })
    }

    /// Returns the model's answers among a session's events.
    pub fn answers_in(events: &[Self]) -> impl Iterator<Item = &Self> {
        events.iter().filter(|event| event.is_answer())
    }

    /// Counts the answered requests of a session. An answer that was set aside does not count.
    pub fn count_requests(events: &[Self]) -> usize {
        Self::answers_in(events)
            .filter(|answer| !answer.is_set_aside())
            .count()
    }

    /// Whether the event can differ between workers because their hosts do, so that its worker is worth recording.
    pub fn depends_on_host(&self) -> bool {
        matches!(self, Self::FilesRead { .. } | Self::MethodEnded(_))
    }

    /// Returns the payloads that may be large, so that the caller can move them to blobs.
    pub fn payloads_mut(&mut self) -> Vec<&mut Payload> {
        match self {
            Self::Said {
                prompt,
                reply,
                reasoning,
                system,
                ..
            } => [prompt, reply]
                .into_iter()
                .chain(reasoning.as_mut())
                .chain(system.as_mut())
                .collect(),
            Self::CallsInFlight { .. } | Self::FilesRead { .. } => Vec::new(),
            Self::TestRequest { program, .. } => vec![program],
            Self::RoundEnd {
                code,
                report,
                tests_raw,
                tests_used,
                program,
                ..
            } => [code, report, tests_raw]
                .into_iter()
                .chain(tests_used.as_mut())
                .chain(program.as_mut())
                .collect(),
            Self::MethodEnded(ending) => match &mut ending.crash {
                Some(crash) => vec![&mut crash.log, &mut crash.tests],
                None => ending.interrupted_log.iter_mut().collect(),
            },
            Self::Finished(outcome) => outcome.program.iter_mut().collect(),
        }
    }
}
