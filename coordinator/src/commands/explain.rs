//! `coordinator explain RUN JOB`: explains why a job is waiting, where it is running, or how it ended.

use clap::{Args, ValueEnum};
use roundhouse_proto::WorkerId;
use roundhouse_proto::wire::{FieldReader, WireError, v1};
use serde::Serialize;

use crate::client::ControlPlaneClient;
use crate::client::find::LastRun;
use crate::console::exit_code::{self, WithHint as _};
use crate::console::table::print_json_or;
use crate::flags::run_at::RunAt;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};

/// The maximum length of a job's explanation, in characters.
const TEXT_CHARS_MAX: usize = 2_000;
/// The maximum number of jobs per problem.
const JOBS_MAX: usize = 4_096;

/// Arguments of `coordinator explain`.
#[derive(Debug, Args)]
pub struct ExplainArgs {
    #[command(flatten)]
    of: RunAt,
    /// A problem's name (`problem_003`) or its number in the data set (`3`), or a single job (`evaluate:003`)
    #[arg(value_name = "JOB")]
    pub job: String,
    /// Show only jobs of this kind
    #[arg(value_name = "KIND")]
    pub kind: Option<JobKindArg>,
}

/// The kind of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum JobKindArg {
    /// Generating a program
    Generate,
    /// Judging the final program, or the program of one round
    Evaluate,
    /// Running the tests whose results the model sees between rounds
    Tests,
    /// Running the final program on the examples that do not count for its score
    Examples,
}

/// The requested jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
struct JobSelector {
    problem: String,
    kind: Option<JobKindArg>,
    round: Option<u32>,
}

impl JobSelector {
    /// Parses a problem, or a job id such as `tests:003:0`.
    fn parse(job: &str, kind: Option<JobKindArg>) -> anyhow::Result<Self> {
        let whole_problem = Self {
            problem: job.to_owned(),
            kind,
            round: None,
        };
        let Some((word, numbers)) = job.split_once(':') else {
            return Ok(whole_problem);
        };
        let Ok(job_kind) = JobKindArg::from_str(word, false) else {
            return Ok(whole_problem);
        };
        if kind.is_some() {
            return Err(exit_code::usage(format!(
                "`{}` already includes the kind of job",
                one_line(job, NAME_CHARS_MAX)
            ))
            .hint("leave out the last argument"));
        }

        let parse_number = |text: &str| {
            text.parse::<u32>().map_err(|_| {
                exit_code::usage(format!(
                    "invalid job `{}`; expected a job such as `generate:003`, `tests:003:0` or `evaluate:003`",
                    one_line(job, NAME_CHARS_MAX)
                ))
            })
        };
        let (position, round) = match numbers.split_once(':') {
            Some((position, round)) => (parse_number(position)?, Some(parse_number(round)?)),
            None => (parse_number(numbers)?, None),
        };

        Ok(Self {
            problem: position.to_string(),
            kind: Some(job_kind),
            round,
        })
    }
}

/// The jobs of a problem, as printed by `--json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct SeenJobs {
    problem: String,
    jobs: Vec<SeenJob>,
}

/// The state of a job, with an explanation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct SeenJob {
    job: String,
    state: String,
    text: String,
    attempts: u32,
    failed_attempts: u32,
    worker: Option<WorkerId>,
    worker_name: String,
    held_ms: u64,
    before_n: u64,
}

impl TryFrom<v1::JobExplanation> for SeenJob {
    type Error = WireError;

    fn try_from(job: v1::JobExplanation) -> Result<Self, WireError> {
        let fields = FieldReader::new("JobExplanation");
        let attempts = fields.number("attempts", job.attempts)?;
        let failed_attempts = fields.number("failed_attempts", job.failed_attempts)?;
        let worker = if job.worker.is_empty() {
            None
        } else {
            Some(WorkerId(fields.uuid("worker", &job.worker)?))
        };

        Ok(Self {
            job: one_line(&job.job, NAME_CHARS_MAX),
            state: one_line(&job.state, NAME_CHARS_MAX),
            text: one_line(&job.text, TEXT_CHARS_MAX),
            attempts,
            failed_attempts,
            worker,
            worker_name: one_line(&job.worker_name, NAME_CHARS_MAX),
            held_ms: job.held_ms,
            before_n: job.before_n,
        })
    }
}

/// Prints the explanation.
pub async fn run(args: &ExplainArgs) -> anyhow::Result<()> {
    let selector = JobSelector::parse(&args.job, args.kind)?;
    let (client, run) = args.of.find(LastRun::OwnOrAnyones).await?;

    let kind = selector.kind.and_then(|kind| kind.to_possible_value());
    let request = v1::ExplainRequest {
        run: run.run.into(),
        problem: selector.problem,
        kind: kind.map_or_else(String::new, |kind| kind.get_name().to_owned()),
        round: selector.round.map(u64::from),
    };
    let reply = client.call(ControlPlaneClient::explain, request).await?;

    let seen = SeenJobs {
        problem: one_line(&reply.problem, NAME_CHARS_MAX),
        jobs: FieldReader::new("ExplainReply").each("jobs", reply.jobs, JOBS_MAX)?,
    };
    let lines: String = seen.jobs.iter().map(|job| format!("  {}\n", job.text)).collect();
    print_json_or(args.of.json, &seen, &format!("{}\n{lines}", seen.problem))
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    fn selector(problem: &str, kind: Option<JobKindArg>, round: Option<u32>) -> JobSelector {
        JobSelector {
            problem: problem.to_owned(),
            kind,
            round,
        }
    }

    #[test]
    fn selector_accepts_problem_or_job_id() {
        for (job, kind, expected) in [
            ("problem_003", None, selector("problem_003", None, None)),
            (
                "3",
                Some(JobKindArg::Tests),
                selector("3", Some(JobKindArg::Tests), None),
            ),
            (
                "evaluate:003",
                None,
                selector("3", Some(JobKindArg::Evaluate), None),
            ),
            (
                "tests:003:1",
                None,
                selector("3", Some(JobKindArg::Tests), Some(1)),
            ),
            ("odd:name", None, selector("odd:name", None, None)),
        ] {
            assert_eq!(JobSelector::parse(job, kind).unwrap(), expected);
        }
        for (job, kind) in [
            ("generate:x", None),
            ("tests:3:", None),
            ("generate:3", Some(JobKindArg::Generate)),
        ] {
            assert!(JobSelector::parse(job, kind).is_err(), "{job}");
        }
    }
}
