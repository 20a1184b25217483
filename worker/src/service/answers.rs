//! `POST /judge`: accepts a model's answer and a row of a benchmark's data set, and returns the verdict that a
//! benchmark run would give.
//!
//! This module defines no rules of its own: [`roundhouse_dataset::judging`] has the judging rules, and
//! [`crate::prepare`] applies them to the answer. A request is refused if a setting cannot be honored, since
//! silently lowering or ignoring the setting would change the score.

mod packages;
mod reply;
mod request;

use bytes::Bytes;
use roundhouse_answers::extraction::{UNSEPARATED, without_thinking};
use roundhouse_dataset::benchmark::protocol::BenchmarkProtocol;
use roundhouse_dataset::judging::{self, ProblemRule};
use roundhouse_dataset::sent::{self, SentRow};
use roundhouse_dataset::{RowError, RowLayout, UnpackedProblem};
use roundhouse_judge::LoadedEvaluation;
use roundhouse_judge::language::Interpreter;
use roundhouse_proto::checker::{self, TESTLIB};
use roundhouse_proto::run::benchmark::ScoreTiers;
use roundhouse_proto::run::judging::limits_of;
use roundhouse_proto::{Comparator, FinishReason, Limits, ProblemSpec};

use self::packages::PackageCache;
use self::request::JudgeRequest;
use super::field::RequestField;
use super::refusal::ServiceRefusal;
use super::request::{RequestItems, ServiceCapabilities, TESTS_MAX, TIMEOUT_MAX};
use crate::prepare::{PreparedProblem, PreparedProgram, ProgramInput};

/// The request field that contains the benchmark row.
const ROW: &str = "row";
/// The maximum total size of the unpacked tests, checkers and programs in one request. A batch counts as one request.
const UNPACKED_BYTES_MAX: usize = 512 << 20;
/// The warning for an interactive problem without an interactor. If a program fails on such a problem, a benchmark run
/// reports the problem as not judgeable.
const NO_INTERACTOR: &str = "the problem is interactive and has no interactor, so a right program may fail";

/// Parses request bodies into answers to judge. Parsing blocks, and can take seconds for large rows.
#[derive(Debug)]
pub(super) struct AnswerParser {
    offer: ServiceCapabilities,
    packages: PackageCache,
}

/// An answer that is ready to be judged.
#[derive(Debug)]
pub(super) struct PreparedAnswer {
    program: PreparedProgram,
    finish: FinishReason,
    /// The title of the benchmark.
    benchmark: String,
    problem: ProblemSpec,
    /// Whether a program can forge its result.
    is_joined: bool,
    scores: ScoreTiers,
    warnings: Vec<String>,
    /// The warning that the answer itself caused, rather than its problem.
    answer_warning: Option<&'static str>,
}

impl AnswerParser {
    pub(super) fn new(offer: ServiceCapabilities, interpreter: Interpreter) -> Self {
        Self {
            offer,
            packages: PackageCache::new(interpreter),
        }
    }

    /// Parses a request body, and returns the answers in it and their size in memory. One invalid request makes the
    /// entire batch invalid.
    pub(super) fn read(
        &self,
        body: Vec<u8>,
    ) -> Result<(RequestItems<PreparedAnswer>, usize), ServiceRefusal> {
        let parts = String::from_utf8(body)
            .map_err(|error| error.to_string())
            .and_then(|text| sent::split(&text, ROW));
        let (rest, rows) =
            parts.map_err(|why| ServiceRefusal::Invalid(format!("the body is invalid: {why}")))?;
        let (mut rows, mut held) = (rows.into_iter(), 0);
        let order = RequestItems::of(RequestField::whole(rest), |request| {
            let request = JudgeRequest::parse(request, &self.offer)?;
            let row = rows.next().expect("each request has a row");
            let answer = self.answer(request, row, UNPACKED_BYTES_MAX - held)?;
            held += answer.bytes();
            match held <= UNPACKED_BYTES_MAX {
                true => Ok(answer),
                false => Err(ServiceRefusal::Unpacked(UNPACKED_BYTES_MAX)),
            }
        })?;
        Ok((order, held))
    }

    fn answer(
        &self,
        mut request: JudgeRequest,
        row: SentRow,
        bytes_max: usize,
    ) -> Result<PreparedAnswer, ServiceRefusal> {
        let (layout, unpacked) = match row.read(request.row_options(), bytes_max as u64) {
            Err(RowError::Inflated) => return Err(ServiceRefusal::Unpacked(UNPACKED_BYTES_MAX)),
            read => read.map_err(|error| request.refuse_row(&error.to_string()))?,
        };
        request.adopt_language(unpacked.language, &self.offer)?;
        let refuse = |why: String| request.refuse_row(&why);
        let (problem, choices) = (&unpacked.problem, &request.choices);
        let rule = self
            .rule(&layout, &unpacked, choices.comparator)
            .map_err(refuse)?;
        let prepared = PreparedProblem::new(problem, rule, &choices.tiers);
        check_problem(&request, &layout, &unpacked, &prepared.spec).map_err(refuse)?;

        let mut settings = choices.settings(&layout);
        settings.execution.start = self.offer.start;
        self.check_limits(limits_of(&settings, &prepared.spec))
            .map_err(refuse)?;
        let needed = roundhouse_dataset::packages::of_tests([problem]);
        if let Some(why) = self.packages.describe_missing(&needed, "which its tests need")? {
            return Err(refuse(why));
        }
        let warning = self.packages.describe_missing(
            layout.usual_packages(choices.language),
            "which programs can use in the benchmark's own harness",
        )?;
        let interactive = prepared.spec.lacks_interactor.then(|| NO_INTERACTOR.to_owned());
        let protocol = request.protocol.map(BenchmarkProtocol::earlier);
        let rules = choices.assembly(&layout, protocol.as_ref());
        let is_unseparated = without_thinking(&request.answer, rules.version).is_unseparated;
        let ignored = unpacked.ignored.iter();
        let ignored = ignored.map(|why| format!("the row has an unreadable field, which is ignored: {why}"));

        let reply = ProgramInput::Reply(&request.answer, request.finish);
        Ok(PreparedAnswer {
            program: prepared.prepare(reply, rules, &settings),
            finish: request.finish,
            benchmark: layout.title.clone(),
            problem: prepared.spec,
            is_joined: unpacked.is_joined(),
            scores: layout.rules(&choices.tiers).scores,
            answer_warning: is_unseparated.then_some(UNSEPARATED),
            warnings: warning.into_iter().chain(interactive).chain(ignored).collect(),
        })
    }

    fn rule(
        &self,
        layout: &RowLayout,
        unpacked: &UnpackedProblem,
        chosen: Option<Comparator>,
    ) -> Result<ProblemRule, String> {
        let read_checker = |source: &str| {
            let directory = std::path::Path::new(".");
            if !directory.join(TESTLIB).is_file() {
                return Err(format!(
                    "its checker needs `{TESTLIB}` in the working directory of the service; a `comparator` judges without it"
                ));
            }
            checker::of_data_set(source, directory).map_err(|error| format!("read its checker: {error}"))
        };
        let chosen = chosen.map(|comparator| (comparator, None));
        let rule = ProblemRule::of(layout, unpacked, chosen, layout.comparator, read_checker)?;
        match rule.comparator.language() {
            Some(language) if !self.offer.languages.contains(&language) => Err(format!(
                "its checker needs `{language}`, which is not a language of this service"
            )),
            Some(_) | None => Ok(rule),
        }
    }

    fn check_limits(&self, limits: Limits) -> Result<(), String> {
        if limits.cpu_ms as f64 > TIMEOUT_MAX * 1000.0 {
            return Err(format!(
                "a test may have at most {TIMEOUT_MAX} s; send a lower `time_limit`"
            ));
        }
        if limits.memory_bytes > self.offer.answer_memory_bytes_max {
            return Err(format!(
                "its tests get {} MiB of memory, but the service allows {} MiB; raise `--memory-limit`, or send a lower \
                 `memory_limit`",
                limits.memory_bytes.div_ceil(1 << 20),
                self.offer.answer_memory_bytes_max >> 20
            ));
        }
        Ok(())
    }
}

/// Refuses a problem that cannot be judged as requested.
fn check_problem(
    request: &JudgeRequest,
    layout: &RowLayout,
    unpacked: &UnpackedProblem,
    spec: &ProblemSpec,
) -> Result<(), String> {
    let problem = &unpacked.problem;
    let why = if let Some(why) = judging::language_refusal(unpacked, request.choices.language) {
        format!("it {why}")
    } else if let Some(score) = request.choices.invalidated_score(layout) {
        format!(
            "the score `{score}` needs all tests to run; leave out `stop_on_first_failure` and `timeouts_max`"
        )
    } else if problem.tests.cases.is_empty() {
        "it has no tests".to_owned()
    } else if spec.cases_n() == 0 {
        "it has no tests in the requested `tiers`".to_owned()
    } else if spec.cases_n() as usize > TESTS_MAX {
        format!("it has more than {TESTS_MAX} tests")
    } else {
        return Ok(());
    };
    Err(why)
}

impl PreparedAnswer {
    /// Returns the evaluation to submit to the pool, or `None` if the answer contains no program.
    pub(super) fn evaluation(&self) -> Option<LoadedEvaluation> {
        let PreparedProgram {
            evaluation,
            extracted,
            ..
        } = &self.program;
        extracted.as_ref().map(|_| evaluation.clone())
    }

    /// Returns the answer's approximate size in memory.
    fn bytes(&self) -> usize {
        let LoadedEvaluation {
            program,
            checker,
            tests,
            ..
        } = &self.program.evaluation;
        let cases = tests.cases.iter();
        let of_cases = cases.map(|case| size_of_val(case) + case.input.len() + case.expected.len());
        2 * program.len() + checker.as_ref().map_or(0, Bytes::len) + of_cases.sum::<usize>()
    }
}
