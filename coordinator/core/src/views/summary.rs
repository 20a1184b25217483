//! The results of a run as plain data. Reports are built entirely from this data and the blobs that it references.
#![expect(missing_docs, reason = "a field without a doc is what its name says")]

use std::sync::Arc;

use roundhouse_proto::{Audit, Digest, Failure, GenerationOutcome, Payload, SessionEvent, StopReason};
use serde::{Deserialize, Serialize};

use crate::clock::WallTimestamp;
use crate::leases::history::LostCalls;
use crate::record::{AnswerOrigin, UserPause, WindowDecrease};
use crate::run::RunSpec;
use crate::views::status::RunState;
use crate::views::tally::SampleScore;

/// Outcome of one problem.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ProblemOutcome {
    /// The problem has no final outcome yet.
    #[default]
    Open,
    /// The problem's program was judged.
    Judged {
        passed: u32,
        /// The number of test cases, which is 0 for a problem without tests.
        total: u32,
        /// The encoded [`roundhouse_proto::EvaluationReport`]; none for a problem without tests.
        report: Option<Payload>,
    },
    /// The model produced no program, which counts as a failure.
    NoProgram(StopReason),
    /// An infrastructure error occurred, so the problem neither passed nor failed.
    Error(Failure),
}

impl ProblemOutcome {
    /// Whether the sample has passed or failed. One without a program has failed.
    pub fn has_verdict(&self) -> bool {
        !matches!(self, Self::Open | Self::Error(_))
    }

    /// Whether the problem has at least one test case and the program passed them all.
    pub fn is_pass(&self) -> bool {
        match self {
            Self::Judged { passed, total, .. } => *total > 0 && passed == total,
            Self::Open | Self::NoProgram(_) | Self::Error(_) => false,
        }
    }
}

/// The results of one problem. Summaries are in the same order as [`RunSpec::problems`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProblemSummary {
    pub outcome: ProblemOutcome,
    /// Whether the outcome is an error that counts as a failure: the method has crashed or timed out, or the prompt is
    /// always rejected. Only a [`RunSummary`] has this.
    pub counts_as_failed: bool,
    /// The session's events, ordered by sequence number.
    pub events: Vec<SessionEvent>,
    /// The worker that delivered each model answer in `events`, if known.
    pub callers: Vec<Option<AnswerOrigin>>,
    /// For each event that [depends on its host](SessionEvent::depends_on_host), the name of its worker, if known.
    pub senders: Vec<Option<String>>,
    pub workers: SampleWorkers,
    /// The session's outcome, once it has ended.
    pub generation: Option<GenerationOutcome>,
    /// The number of session attempts since the job was created or last retried by the user.
    pub attempts: u32,
    /// The number of unanswered calls that may have been billed, in addition to those reported in `events`.
    pub calls_unaccounted: u32,
    /// The session's calls whose answers arrived too late to be used.
    pub lost: LostCalls,
    /// An estimate for the calls whose answers broke off. Only the budget counts it.
    pub broken: LostCalls,
    /// Whether an answer for the sample has broken off, in this run or in one of its sources, so late that a shorter one
    /// may have finished.
    pub has_long_break: bool,
    /// The tests that the session has requested, earliest first.
    pub test_runs: Vec<TestRunSummary>,
    /// The result of each round, earliest first. Empty unless the run evaluates rounds.
    pub rounds: Vec<RoundSummary>,
    /// The encoded [`roundhouse_proto::EvaluationReport`] of the final program on [`RunSpec::examples_of`].
    pub examples: Option<Payload>,
}

/// The names of a sample's workers, as far as they are recorded. They are untrusted text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SampleWorkers {
    /// The worker on which the session ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<String>,
    /// The worker that judged the final program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evaluation: Option<String>,
}

impl ProblemSummary {
    /// Whether scores count the sample as passed or failed. Otherwise, it widens their ranges.
    pub fn is_scored(&self) -> bool {
        self.outcome.has_verdict() || self.counts_as_failed
    }

    /// Returns what the sample adds to a score. `is_earned` says whether it has passed that score's tests.
    pub fn score_if(&self, is_earned: bool) -> SampleScore {
        if is_earned {
            SampleScore::Passed
        } else if self.is_scored() {
            SampleScore::Failed
        } else {
            SampleScore::Unknown
        }
    }

    /// Returns the events that depend on their host, each with the name of its worker if that is known.
    pub fn host_events(&self) -> impl Iterator<Item = (&SessionEvent, Option<&str>)> {
        let names = self.senders.iter().map(Option::as_deref);
        let events = self.events.iter().filter(|event| event.depends_on_host());
        events.zip(names.chain(std::iter::repeat(None)))
    }
}

/// A finished round.
pub struct FinishedRound<'a> {
    /// The zero-based round number.
    pub round: u32,
    /// The round's runnable program.
    pub program: &'a Payload,
    /// Whether the program passed the round's tests or review, or what an external method reported about it.
    pub passed: Option<bool>,
}

impl<'a> FinishedRound<'a> {
    /// Returns a session's finished rounds, earliest first.
    pub fn all_in(events: &'a [SessionEvent]) -> impl Iterator<Item = Self> {
        events.iter().filter_map(|event| match event {
            SessionEvent::RoundEnd {
                round,
                code,
                program,
                passed,
                ..
            } => Some(Self {
                round: *round,
                program: program.as_ref().unwrap_or(code),
                passed: *passed,
            }),
            SessionEvent::Said { .. }
            | SessionEvent::CallsInFlight { .. }
            | SessionEvent::FilesRead { .. }
            | SessionEvent::MethodEnded(_)
            | SessionEvent::TestRequest { .. }
            | SessionEvent::Finished(_) => None,
        })
    }
}

/// A run of tests that a session has requested. Identical requests in one round count once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestRunSummary {
    /// The number of rounds that had ended before the request.
    pub round: u32,
    /// The program as it was run.
    pub program: Digest,
    /// The digest of the encoded [`roundhouse_proto::TestSet`].
    pub cases: Digest,
    /// `None` unless the tests have verdicts.
    pub result: Option<TestRunResult>,
}

/// The verdicts of a [`TestRunSummary`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestRunResult {
    pub passed: u32,
    pub total: u32,
    /// The encoded [`roundhouse_proto::EvaluationReport`].
    pub report: Payload,
}

impl TestRunResult {
    /// Whether the program passed every test.
    pub fn is_pass(&self) -> bool {
        self.passed == self.total
    }
}

/// The result of a round whose program is judged like a final program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoundSummary {
    /// The zero-based round number.
    pub round: u32,
    /// Whether the program passed the round's own tests, or the tester's review; None if it had neither.
    pub passed_its_tests: Option<bool>,
    pub outcome: RoundOutcome,
    /// The encoded report on the program, if it is judged.
    pub report: Option<Payload>,
}

/// Outcome of a round's program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoundOutcome {
    /// The program has not been judged yet. It never will be if its session ended with an error.
    Unjudged,
    Judged {
        passed: u32,
        total: u32,
    },
    /// An infrastructure error.
    Error(Failure),
}

impl RoundOutcome {
    /// Whether the program passed every case; None if that is unknown.
    pub fn is_pass(&self) -> Option<bool> {
        match self {
            Self::Judged { passed, total } => Some(passed == total),
            Self::Unjudged | Self::Error(_) => None,
        }
    }
}

/// The durations of a run, in milliseconds. They exclude any time when no coordinator was running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunTimes {
    /// From the start of the first session to the last verdict.
    pub total_ms: u64,
    /// From the start of the first session to the end of the last.
    pub generation_ms: u64,
    /// The total busy time of all generation slots.
    pub generation_busy_ms: u64,
    /// The total time that evaluation slots spent on final programs.
    pub evaluation_busy_ms: u64,
}

impl RunTimes {
    /// Returns how long evaluation continued after generation ended, in milliseconds.
    pub fn evaluation_ms(&self) -> u64 {
        self.total_ms.saturating_sub(self.generation_ms)
    }
}

/// Results of a run.
#[derive(Clone, Debug, PartialEq)]
pub struct RunSummary {
    pub spec: Arc<RunSpec>,
    /// The endpoint that served the run's calls. None until one is chosen, and for offline models.
    pub endpoint: Option<String>,
    pub status: RunState,
    /// Whether the run has no score, because its judging is deferred.
    pub is_unjudged: bool,
    /// Set while the run is paused by a user.
    pub pause: Option<UserPause>,
    /// The recorded decreases in the endpoint's concurrency limit.
    pub rooms: Vec<WindowDecrease>,
    /// See [`crate::record::RunRecord::library_lists`].
    pub library_lists: Vec<Digest>,
    /// See [`crate::record::RunRecord::source`].
    pub source: Option<Digest>,
    /// Whether a restored backup or a failover of the database may have lost some of the run's calls and their cost.
    pub cost_may_be_incomplete: bool,
    pub times: RunTimes,
    /// The peak number of generation slots available to the run. The next two fields are also peak values.
    pub generation_slots: u32,
    pub evaluation_slots: u32,
    pub cores: u32,
    /// When the run's last job finished.
    pub finished: Option<WallTimestamp>,
    /// The audit results for final programs, and for the round tests of completed sessions.
    pub audit: Audit,
    /// One summary per problem, in the order of [`RunSpec::problems`].
    pub problems: Vec<ProblemSummary>,
}

impl RunSummary {
    /// Number of problems that passed.
    pub fn passed(&self) -> usize {
        self.problems
            .iter()
            .filter(|problem| problem.outcome.is_pass())
            .count()
    }
}
