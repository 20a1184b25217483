//! `POST /judge`: accepts a model's answer and a row of a benchmark's data set, and returns the verdict that a
//! benchmark run would give. `POST /rows` keeps a parsed row in memory, so that its answers need not repeat it.
//!
//! This module defines no rules of its own: [`roundhouse_dataset::judging`] has the judging rules, and
//! [`crate::prepare`] applies them to the answer. A request is refused if a setting cannot be honored, since
//! silently lowering or ignoring the setting would change the score.

mod contest;
mod packages;
pub(super) mod reply;
mod request;

use std::sync::Arc;

use parking_lot::Mutex;
use roundhouse_answers::extraction::{UNSEPARATED, without_thinking};
use roundhouse_dataset::benchmark::protocol::BenchmarkProtocol;
use roundhouse_dataset::judging::{self, JudgingChoices, ProblemRule};
use roundhouse_dataset::sent::{self, SentRow};
use roundhouse_dataset::{Benchmark, RowError, RowLayout, UnpackedProblem};
use roundhouse_judge::LoadedEvaluation;
use roundhouse_judge::language::{Interpreter, PackageCache};
use roundhouse_proto::checker::{self, TESTLIB};
use roundhouse_proto::lru_cache::LruCache;
use roundhouse_proto::run::benchmark::NamedScores;
use roundhouse_proto::run::judging::limits_of;
use roundhouse_proto::{Comparator, Digest, EvaluationSettings, FinishReason, Limits, ProblemSpec};

use self::contest::ContestPackages;
use self::packages::describe_missing;
use self::request::{ANSWER_FIELDS, JudgeRequest, ROW_FIELDS, ROW_ID, check_fields, row_id, take_answer};
use super::field::RequestField;
use super::refusal::ServiceRefusal;
use super::request::{RequestItems, ServiceCapabilities, TESTS_MAX, TIMEOUT_MAX};
use crate::prepare::{PreparedProblem, PreparedProgram, ProgramInput};

/// The request field that contains the benchmark row.
const ROW: &str = "row";
/// The maximum total size of the unpacked tests, checkers and programs in one request. A batch counts as one request.
const UNPACKED_BYTES_MAX: usize = 512 << 20;
/// The maximum total size and number of the rows that `/rows` keeps. The least recently used row is dropped first.
const KEPT_BYTES_MAX: usize = UNPACKED_BYTES_MAX;
const KEPT_ROWS_MAX: usize = 256;
/// The warning for an interactive problem without an interactor. If a program fails on such a problem, a benchmark run
/// reports the problem as not judgeable.
const NO_INTERACTOR: &str = "the problem is interactive and has no interactor, so a right program may fail";
const NO_TIME_LIMIT: &str =
    "the package states no time limit, so it gets the default; `coordinator dataset verify` derives one";

/// Parses request bodies into answers to judge. Parsing blocks, and can take seconds for large rows.
#[derive(Debug)]
pub(super) struct AnswerParser {
    offer: ServiceCapabilities,
    packages: PackageCache,
    contest: ContestPackages,
    rows: Mutex<LruCache<Digest, Arc<PreparedRow>>>,
}

/// An answer that is ready to be judged.
#[derive(Debug)]
pub(super) struct PreparedAnswer {
    program: PreparedProgram,
    finish: FinishReason,
    row: Arc<PreparedRow>,
    /// The warning that the answer itself caused, rather than its problem.
    answer_warning: Option<&'static str>,
}

/// A row and the rules for judging its answers.
#[derive(Debug)]
struct PreparedRow {
    problem: PreparedProblem,
    layout: Arc<RowLayout>,
    choices: JudgingChoices,
    protocol: Option<BenchmarkProtocol>,
    settings: EvaluationSettings,
    /// Whether a program can forge its result.
    is_joined: bool,
    scores: NamedScores,
    warnings: Vec<String>,
}

impl AnswerParser {
    pub(super) fn new(offer: ServiceCapabilities, interpreter: Interpreter) -> Self {
        Self {
            contest: ContestPackages::new(offer.problems.clone()),
            offer,
            packages: PackageCache::new(interpreter),
            rows: Mutex::new(LruCache::bounded(KEPT_BYTES_MAX, KEPT_ROWS_MAX)),
        }
    }

    /// Parses a request body, and returns the answers in it and their size in memory. One invalid request makes the
    /// entire batch invalid.
    pub(super) fn read(
        &self,
        body: Vec<u8>,
    ) -> Result<(RequestItems<PreparedAnswer>, usize), ServiceRefusal> {
        let (rest, rows) = split(body)?;
        let mut rows = rows.into_iter();
        let mut held_bytes = 0;

        let items = RequestItems::from_body(rest, |mut request| {
            let id = request.optional(ROW_ID, row_id)?;
            let sent = rows.next().expect("each request has a row");
            let row_fields = if id.is_some() { &[ROW_ID] } else { ROW_FIELDS };
            check_fields(&request, &[ANSWER_FIELDS, row_fields])?;

            let (answer, finish) = take_answer(&mut request)?;
            let row = match id {
                Some(id) => self.rows.lock().find(id).ok_or(ServiceRefusal::RowGone)?,
                None => self.row(request, sent, UNPACKED_BYTES_MAX - held_bytes)?,
            };
            let answer = PreparedAnswer::new(row, &answer, finish);

            held_bytes += answer.bytes();
            if held_bytes > UNPACKED_BYTES_MAX {
                return Err(ServiceRefusal::Unpacked(UNPACKED_BYTES_MAX));
            }
            Ok(answer)
        })?;

        Ok((items, held_bytes))
    }

    /// Parses the body of `/rows`, keeps the row, and returns its id.
    pub(super) fn keep_row(&self, body: Vec<u8>) -> Result<Digest, ServiceRefusal> {
        let id = Digest::compute(&body);
        if self.rows.lock().find(id).is_some() {
            return Ok(id);
        }

        let sent_bytes = body.len();
        let (request, mut rows) = split(body)?;
        check_fields(&request, &[ROW_FIELDS])?;
        let row = self.row(request, rows.pop().unwrap_or_default(), UNPACKED_BYTES_MAX)?;

        // The tests may keep other parts of the row alive, such as the tiers that are not judged.
        let bytes = row.problem.bytes().max(sent_bytes);
        if bytes > KEPT_BYTES_MAX {
            return Err(ServiceRefusal::Unpacked(KEPT_BYTES_MAX));
        }
        self.rows.lock().insert(id, row, bytes);
        Ok(id)
    }

    fn row(
        &self,
        request: RequestField,
        row: SentRow,
        bytes_max: usize,
    ) -> Result<Arc<PreparedRow>, ServiceRefusal> {
        let Some(id) = row.contest_package() else {
            let request = JudgeRequest::parse(request, &self.offer)?;
            return match row.read(request.row_options(), bytes_max as u64) {
                Err(RowError::Inflated) => Err(ServiceRefusal::Unpacked(UNPACKED_BYTES_MAX)),
                Err(error) => Err(request.refuse_row(&error.to_string())),
                Ok((layout, unpacked)) => self.prepare(request, layout, &unpacked),
            };
        };

        // A package is kept like a row that was sent to `/rows`, whose body is never a list.
        let key = Digest::compute(serde_json::json!([id, request.value]).to_string().as_bytes());
        if let Some(kept) = self.rows.lock().find(key) {
            return Ok(kept);
        }

        let request = JudgeRequest::parse(request, &self.offer)?;
        let read = self.contest.unpack(&id, request.benchmark);
        let (layout, unpacked) = read.map_err(|why| request.refuse_row(&why))?;
        let row = self.prepare(request, layout, &unpacked)?;

        let bytes = row.problem.bytes();
        self.rows.lock().insert(key, Arc::clone(&row), bytes);
        Ok(row)
    }

    fn prepare(
        &self,
        mut request: JudgeRequest,
        layout: Arc<RowLayout>,
        unpacked: &UnpackedProblem,
    ) -> Result<Arc<PreparedRow>, ServiceRefusal> {
        request.adopt_language(unpacked.language, &self.offer)?;
        let refuse = |why: String| request.refuse_row(&why);
        let problem = &unpacked.problem;
        let choices = &request.choices;

        let benchmark = request.benchmark.or_else(|| Benchmark::with_layout(&layout));
        let rule = self
            .rule(&request, benchmark, &layout, unpacked)
            .map_err(refuse)?;
        let comparator = rule.comparator;
        // Every row of such a benchmark has the score, so that a client can add it up.
        let has_official_score = choices.comparator.is_none()
            && comparator == layout.comparator
            && benchmark.is_some_and(|benchmark| benchmark.has_statement_rules(None));
        let prepared = PreparedProblem::new(problem, rule, &choices.tiers);
        check_problem(&request, &layout, unpacked, &prepared.spec).map_err(refuse)?;

        let mut settings = choices.settings(&layout);
        settings.comparator = comparator;
        settings.execution.start = self.offer.start;
        settings.execution.reuse = self.offer.reuses_reports;
        self.check_limits(limits_of(&settings, &prepared.spec))
            .map_err(refuse)?;

        let needed = roundhouse_dataset::packages::imported_by_tests([problem]);
        if let Some(why) = describe_missing(&self.packages, &needed, "which its tests need")? {
            return Err(refuse(why));
        }
        let warnings = self.warnings(&layout, unpacked, choices, &prepared.spec)?;

        Ok(Arc::new(PreparedRow {
            problem: prepared,
            is_joined: unpacked.is_joined(),
            scores: NamedScores {
                tiers: layout.rules(&choices.tiers).scores,
                has_official: has_official_score,
            },
            warnings,
            layout,
            choices: request.choices,
            protocol: request.protocol.map(BenchmarkProtocol::earlier),
            settings,
        }))
    }

    /// Returns the warnings that every answer to a row gets.
    fn warnings(
        &self,
        layout: &RowLayout,
        unpacked: &UnpackedProblem,
        choices: &JudgingChoices,
        spec: &ProblemSpec,
    ) -> Result<Vec<String>, ServiceRefusal> {
        let missing_packages = describe_missing(
            &self.packages,
            layout.usual_packages(choices.language),
            "which programs can use in the benchmark's own harness",
        )?;
        let lacks_time_limit = layout.has_own_time_limit
            && unpacked.problem.time_limit_ms.is_none()
            && choices.time_limit.is_none();

        let mut warnings = Vec::new();
        warnings.extend(missing_packages);
        if spec.lacks_interactor {
            warnings.push(NO_INTERACTOR.to_owned());
        }
        if lacks_time_limit {
            warnings.push(NO_TIME_LIMIT.to_owned());
        }
        for why in &unpacked.ignored {
            warnings.push(format!(
                "the row has an unreadable field, which is ignored: {why}"
            ));
        }
        Ok(warnings)
    }

    fn rule(
        &self,
        request: &JudgeRequest,
        benchmark: Option<&Benchmark>,
        layout: &Arc<RowLayout>,
        unpacked: &UnpackedProblem,
    ) -> Result<ProblemRule, String> {
        let id = unpacked.problem.source_id.as_str();
        let chosen = request.choices.comparator.map(|comparator| (comparator, None));
        let usual = match request.benchmark {
            Some(_) => request
                .protocol
                .and_then(|protocol| protocol.comparator)
                .unwrap_or(layout.comparator),
            None => Benchmark::comparator_for_recognised(layout, std::iter::once(id)),
        };
        // A single row does not show its variant.
        let listed = benchmark.and_then(|benchmark| benchmark.statement_rule_of(None, id));
        let rule = ProblemRule::resolve(layout, unpacked, chosen, usual, listed, read_checker)?;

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

/// Prepares a data set's checker, which needs testlib from the service's working directory.
fn read_checker(source: &str) -> Result<(Comparator, Vec<u8>), String> {
    let directory = std::path::Path::new(".");
    if !directory.join(TESTLIB).is_file() {
        return Err(format!(
            "its checker needs `{TESTLIB}` in the working directory of the service; a `comparator` judges without it"
        ));
    }

    checker::from_data_set(source, directory).map_err(|error| format!("read its checker: {error}"))
}

/// Parses a body, and takes the rows out of it.
fn split(body: Vec<u8>) -> Result<(RequestField, Vec<SentRow>), ServiceRefusal> {
    let parts = String::from_utf8(body)
        .map_err(|error| error.to_string())
        .and_then(|text| sent::split(&text, ROW));
    let (rest, rows) = parts.map_err(|why| ServiceRefusal::Invalid(format!("the body is invalid: {why}")))?;
    Ok((RequestField::whole(rest), rows))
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
    } else if unpacked.is_linked() && !spec.is_linked() {
        format!("it {}; leave out `comparator`", judging::NEEDS_OWN_RULES)
    } else if let Some(score) = request.choices.invalidated_score(layout) {
        format!(
            "the score `{score}` needs all tests to run; leave out `stop_on_first_failure` and `timeouts_max`"
        )
    } else if problem.tests.cases.is_empty() {
        "it has no tests".to_owned()
    } else if spec.case_count() == 0 {
        "it has no tests in the requested `tiers`".to_owned()
    } else if spec.case_count() as usize > TESTS_MAX {
        format!("it has more than {TESTS_MAX} tests")
    } else {
        return Ok(());
    };
    Err(why)
}

impl PreparedAnswer {
    fn new(row: Arc<PreparedRow>, answer: &str, finish: FinishReason) -> Self {
        let rules = row.choices.assembly(&row.layout, row.protocol.as_ref());
        let is_unseparated = without_thinking(answer, rules.version).is_unseparated;
        let input = ProgramInput::Reply(answer, finish);
        let program = row.problem.prepare(input, rules, &row.settings);

        Self {
            answer_warning: is_unseparated.then_some(UNSEPARATED),
            program,
            finish,
            row,
        }
    }

    /// Returns the evaluation to submit to the pool, or `None` if the answer contains no program.
    pub(super) fn evaluation(&self) -> Option<LoadedEvaluation> {
        let has_program = self.program.extracted.is_some();
        has_program.then(|| self.program.evaluation.clone())
    }

    /// Returns the answer's approximate size in memory. A shared row counts in full, since this answer may be the last
    /// to hold it.
    fn bytes(&self) -> usize {
        2 * self.program.evaluation.program.len() + self.row.problem.bytes()
    }
}
