//! Parses requests into programs to judge. Parsing is deterministic, except for the random markers of `AutoEvalDataset`.
//!
//! The fields and defaults follow SandboxFusion's `sandbox/server/sandbox_api.py` and `sandbox/datasets/`. As in
//! SandboxFusion, unknown fields are allowed, but each is logged once. If a request asks for a higher limit than the
//! service allows, the limit is lowered, because clients would count a refusal as a failed test. If a known field asks for
//! anything else that is unsupported, the request is refused.

use std::sync::Arc;

use bytes::Bytes;
use roundhouse_judge::LoadedEvaluation;
use roundhouse_proto::{
    Case, CaseRules, Comparator, Digest, EvaluateWork, Execution, Language, Limits, Payload, StartMode,
    TestSet, Tier,
};
use serde_json::Value;

use super::extraction::{self, TestScript};
use super::field::RequestField;
use super::files::RequestFiles;
use super::refusal::ServiceRefusal;
use super::test_start::MarkedScript;
use super::unknown_fields::UnknownFieldLog;

/// The maximum number of programs in a batch.
const BATCH_MAX: usize = 4096;
/// The maximum number of tests for one program.
pub(super) const TESTS_MAX: usize = 10_000;
/// The maximum size in bytes of a program, a model's answer or a test's code.
const CODE_BYTES_MAX: usize = 8 << 20;
/// The maximum output size of one program execution, in bytes. This value also limits the total number of output
/// characters in a reply, across all executions of one program.
const OUTPUT_BYTES_MAX: u32 = 16 << 20;
/// The maximum time limit for a test, in seconds.
pub(super) const TIMEOUT_MAX: f64 = 600.0;
/// The default values for `run_timeout`, in milliseconds.
const SHORT_TIMEOUT_MS: u64 = 10_000;
const LONG_TIMEOUT_MS: u64 = 20_000;
/// Maps SandboxFusion's language names to ours, where they differ.
const OTHER_NAMES: [(&str, &str); 2] = [("python", "python3"), ("nodejs", "javascript")];
/// SandboxFusion's fields of `config` that a request may have without effect, and that are therefore not logged.
const UNUSED_CONFIG: [&str; 4] = ["compile_timeout", "is_fewshot", "language", "locale"];
const NO_FILES: &str = "only `/run_code` takes files";

/// The languages and resources that the service provides to programs.
#[derive(Clone, Debug)]
pub(crate) struct ServiceCapabilities {
    /// The languages that the sandboxes support.
    pub(crate) languages: Vec<Language>,
    /// A program's memory limit, unless the request specifies a lower one.
    pub(crate) memory_bytes: u64,
    /// The highest memory limit that a benchmark or a request may set for `/judge`.
    pub(crate) answer_memory_bytes_max: u64,
    /// The fastest start mode (way of launching a program) that the service allows.
    pub(crate) start: StartMode,
    /// Whether `/judge` reuses the reports of identical programs.
    pub(crate) reuses_reports: bool,
    /// Where the contest packages for `/judge` are.
    pub(crate) problems: Vec<std::path::PathBuf>,
}

/// A SandboxFusion endpoint that runs programs.
#[derive(Clone, Copy, Debug)]
pub(super) enum FusionRoute {
    RunCode,
    Submit,
}

/// The programs in a request: either a single one or a batch.
#[derive(Debug)]
pub(super) enum RequestItems<T = SubmittedProgram> {
    One(Box<T>),
    Batch(Vec<T>),
}

/// A program with at least one test.
#[derive(Debug)]
pub(super) struct SubmittedProgram {
    pub(super) language: Language,
    pub(super) code: String,
    pub(super) tests: Arc<TestSet>,
    pub(super) limits: Limits,
    pub(super) kind: ProgramKind,
}

/// The kind of result that the client wants for a program.
#[derive(Debug)]
pub(super) enum ProgramKind {
    /// `/run_code`: the program's exit status and output, and the files to fetch.
    Run(Option<RequestFiles>),
    /// `CommonOJDataset`: whether the program prints the expected outputs.
    Outputs {
        id: Value,
        run_all_cases: bool,
        return_full_case: bool,
    },
    /// `AutoEvalDataset`: whether the source file that combines the program and its test exits successfully, and prints
    /// its markers.
    Asserts {
        id: Value,
        extracted: String,
        /// The source file as SandboxFusion builds it, without the line that prints `start_marker`.
        full_code: String,
        /// The text that is printed before the test's first statement. The reply never shows it.
        start_marker: Option<String>,
        /// The text that the final line prints, if the request has `append_flag`.
        end_marker: Option<String>,
    },
}

impl<T> RequestItems<T> {
    /// Parses a single request or a list of requests. One invalid request makes the entire batch invalid.
    pub(super) fn from_body(
        body: RequestField,
        mut parse: impl FnMut(RequestField) -> Result<T, ServiceRefusal>,
    ) -> Result<Self, ServiceRefusal> {
        if !body.value.is_array() {
            return Ok(Self::One(Box::new(parse(body)?)));
        }

        let items: Result<Vec<T>, _> = body.items(BATCH_MAX)?.map(parse).collect();
        items.map(Self::Batch)
    }
}

impl RequestItems {
    /// Parses a request body.
    pub(super) fn parse(
        route: FusionRoute,
        body: &[u8],
        offer: &ServiceCapabilities,
        unknown: &UnknownFieldLog,
    ) -> Result<Self, ServiceRefusal> {
        Self::from_body(RequestField::parse(body)?, |request| match route {
            FusionRoute::RunCode => run_code(request, offer, unknown),
            FusionRoute::Submit => submit(request, offer, unknown),
        })
    }
}

impl SubmittedProgram {
    /// Builds the evaluation to submit to the pool.
    pub(super) fn evaluation(&self, fastest: StartMode) -> LoadedEvaluation {
        let cases = &self.tests.cases;
        // Programs with identical inputs share the same sealed input files.
        let inputs: Vec<u8> = cases
            .iter()
            .flat_map(|case| Digest::compute(&case.input).0)
            .collect();
        let (comparator, stop_on_first_failure) = match self.kind {
            ProgramKind::Outputs { run_all_cases, .. } => (Comparator::SandboxFusion, !run_all_cases),
            ProgramKind::Run(_) | ProgramKind::Asserts { .. } => (Comparator::Any, false),
        };

        let work = EvaluateWork {
            program: Payload::Inline(Bytes::new()),
            language: self.language,
            tests: Digest::compute(&inputs),
            limits: self.limits,
            comparator,
            case_rules: CaseRules {
                stop_on_first_failure,
                ..CaseRules::default()
            },
            statement_rule: None,
            output_chars: OUTPUT_BYTES_MAX / u32::try_from(cases.len()).unwrap_or(u32::MAX),
            full_output: false,
            task: roundhouse_proto::TaskType::Stdio,
            // Do not reuse reports, because a program may use random numbers and the `tests` digest does not cover the
            // expected outputs.
            execution: Execution {
                start: fastest,
                reuse: false,
                ..Execution::default()
            },
            usual_packages: Vec::new(),
        };

        let program = Bytes::copy_from_slice(self.code.as_bytes());
        let mut evaluation = LoadedEvaluation::new(work, program, Arc::clone(&self.tests));
        // SandboxFusion enables Java's `assert`, and the tests that its clients send rely on that.
        evaluation.run_variables = &[("ASSERTIONS", "-ea")];
        if let ProgramKind::Run(Some(files)) = &self.kind {
            evaluation.files = Some(Arc::clone(&files.program_files));
        }
        evaluation.with_cheapest_start()
    }
}

fn run_code(
    mut request: RequestField,
    offer: &ServiceCapabilities,
    unknown: &UnknownFieldLog,
) -> Result<SubmittedProgram, ServiceRefusal> {
    let stdin = request
        .take("stdin")?
        .given()
        .map(RequestField::text)
        .transpose()?;
    let cpu_ms = request.optional("run_timeout", timeout_ms)?;
    let memory_bytes = memory_bytes(&request.take("memory_limit_MB")?, offer)?;
    let code = code(request.take("code")?)?;
    let language = language(&request.take("language")?, offer)?;
    let files = RequestFiles::parse(&mut request, language)?;

    // SandboxFusion's clients always send this field, which has no effect here.
    request.take("compile_timeout")?;
    unknown.record("/run_code", "", &request.value);

    Ok(SubmittedProgram {
        code,
        language,
        tests: one_test(stdin.unwrap_or_default()),
        limits: limits(cpu_ms.unwrap_or(SHORT_TIMEOUT_MS), memory_bytes),
        kind: ProgramKind::Run(files),
    })
}

/// The fields common to all `/submit` requests.
struct SubmitFields {
    id: Value,
    answer: String,
    cpu_ms: Option<u64>,
    row: RequestField,
    extra: RequestField,
}

fn submit(
    mut request: RequestField,
    offer: &ServiceCapabilities,
    unknown: &UnknownFieldLog,
) -> Result<SubmittedProgram, ServiceRefusal> {
    let id = request.take("id")?;
    if !id.value.is_string() && !id.value.is_number() {
        return Err(id.expected("a string or a number"));
    }
    request.take("dataset")?.text()?;

    let mut config = request.take("config")?;
    config
        .take("custom_extract_logic")?
        .unsupported("send the program in a fenced block")?;
    let row = config.take("provided_data")?;
    if !row.value.is_object() {
        return Err(row.expected("the problem as an object: this service holds no data sets"));
    }

    let timeout = config.take("run_timeout")?;
    let answer = code(request.take("completion")?)?;
    // A `run_timeout` of 0 selects the default.
    let cpu_ms = if timeout.is_set() {
        Some(timeout_ms(&timeout)?)
    } else {
        None
    };
    let submission = SubmitFields {
        id: id.value,
        answer,
        cpu_ms,
        row,
        extra: config.take("extra")?,
    };

    let class = config.take("dataset_type")?;
    // Clients omit `dataset_type` for a data set that SandboxFusion knows by name. A list of tests implies
    // `CommonOJDataset`, because no other type has such a list.
    let implied_class = is_list(&submission.row.value["test"]).then_some("CommonOJDataset");
    let program = match class.value.as_str().or(implied_class) {
        Some("CommonOJDataset") => {
            let language = language(&config.take("language")?, offer)?;
            submission.with_outputs(language, offer)
        }
        Some("AutoEvalDataset") => submission.with_asserts(offer),
        _ => Err(class.expected("`CommonOJDataset` or `AutoEvalDataset`")),
    }?;

    // The keys of `provided_data` and `extra` differ between data sets, so none of them counts as unknown.
    for name in UNUSED_CONFIG {
        config.take(name)?;
    }
    unknown.record("/submit", "", &request.value);
    unknown.record("/submit", "config.", &config.value);
    Ok(program)
}

/// Whether a value is a list, or a string with the JSON of one.
fn is_list(value: &Value) -> bool {
    match value {
        Value::String(json) => json.trim_start().starts_with('['),
        other => other.is_array(),
    }
}

impl SubmitFields {
    fn with_outputs(
        mut self,
        language: Language,
        offer: &ServiceCapabilities,
    ) -> Result<SubmittedProgram, ServiceRefusal> {
        let tests = self.row.take("test")?.decoded()?;
        if !tests.is_set() {
            return Err(tests.expected("at least one test"));
        }

        let mut cases = Vec::new();
        for mut test in tests.items(TESTS_MAX)? {
            let input = only_stream(test.take("input")?, "stdin")?;
            let expected = only_stream(test.take("output")?, "stdout")?;
            cases.push(case(input, expected));
        }

        let usual_ms = match language.as_str() {
            "cpp" | "go" | "java" => SHORT_TIMEOUT_MS,
            _ => LONG_TIMEOUT_MS,
        };
        Ok(SubmittedProgram {
            language,
            code: extraction::program(&self.answer, language),
            tests: Arc::new(TestSet { cases }),
            limits: limits(self.cpu_ms.unwrap_or(usual_ms), offer.memory_bytes),
            kind: ProgramKind::Outputs {
                id: self.id,
                run_all_cases: self.extra.take("run_all_cases")?.is_set(),
                return_full_case: self.extra.take("return_full_case")?.is_set(),
            },
        })
    }

    fn with_asserts(mut self, offer: &ServiceCapabilities) -> Result<SubmittedProgram, ServiceRefusal> {
        let mut labels = self.row.take("labels")?.decoded()?;
        let written = labels.take("programming_language")?;
        // SandboxFusion tests Java with JUnit and rewrites Go imports. This service does neither.
        if written.value == "java" || written.value == "go" {
            return Err(written.expected("neither `java` nor `go` with `AutoEvalDataset`"));
        }
        let executed = labels.take("execution_language")?.given();
        let executed = language(executed.as_ref().unwrap_or(&written), offer)?;
        let written = language(&written, offer)?;

        self.extra
            .take("repr_code")?
            .unsupported("send the whole program to `/run_code`")?;
        let mut test = self.row.take("test")?.decoded()?;
        test.take("asset")?.decoded()?.unsupported(NO_FILES)?;

        let extracted = extraction::program(&self.answer, written);
        let extracted = extraction::without_main(&extracted, written).to_owned();
        let test_code = code(test.take("code")?)?;
        let mut script = TestScript::new(&extracted, &test_code);

        let is_marked = self.extra.take("append_flag")?.is_set() && executed == Language::Python3;
        let end_marker = is_marked.then(|| uuid::Uuid::new_v4().simple().to_string());
        if let Some(marker) = &end_marker {
            script.after.push_str(&format!("\n\nprint(\"{marker}\")"));
        }

        let full_code = script.code();
        let (code, start_marker) = match MarkedScript::new(&script, executed) {
            Some(marked) => (marked.code, Some(marked.marker)),
            None => (full_code.clone(), None),
        };

        Ok(SubmittedProgram {
            language: executed,
            code,
            tests: one_test(String::new()),
            limits: limits(self.cpu_ms.unwrap_or(LONG_TIMEOUT_MS), offer.memory_bytes),
            kind: ProgramKind::Asserts {
                id: self.id,
                extracted,
                full_code,
                start_marker,
                end_marker,
            },
        })
    }
}

/// Returns the text of the stream `name`, which must be the only field of a test's `input` or `output`.
fn only_stream(mut streams: RequestField, name: &str) -> Result<String, ServiceRefusal> {
    let text = streams.take(name)?.text()?;
    if streams.is_set() {
        return Err(streams.expected(&format!("`{name}` alone: {NO_FILES}")));
    }
    Ok(text)
}

pub(super) fn code(field: RequestField) -> Result<String, ServiceRefusal> {
    match field.value.as_str() {
        Some(text) if text.len() > CODE_BYTES_MAX => {
            Err(field.expected(&format!("at most {CODE_BYTES_MAX} bytes")))
        }
        Some(_) | None => field.text(),
    }
}

pub(super) fn language(
    field: &RequestField,
    offer: &ServiceCapabilities,
) -> Result<Language, ServiceRefusal> {
    let name = field.value.as_str().unwrap_or_default();
    let name = OTHER_NAMES
        .iter()
        .find(|(theirs, _)| *theirs == name)
        .map_or(name, |(_, ours)| ours);
    if let Ok(language) = name.parse()
        && offer.languages.contains(&language)
    {
        return Ok(language);
    }

    let names: Vec<String> = offer
        .languages
        .iter()
        .map(|language| format!("`{}`", sandbox_fusion_name(language.as_str())))
        .collect();
    Err(field.expected(&format!("a language of this service: {}", names.join(", "))))
}

fn sandbox_fusion_name(name: &str) -> &str {
    OTHER_NAMES
        .iter()
        .find(|(_, ours)| *ours == name)
        .map_or(name, |(theirs, _)| theirs)
}

fn timeout_ms(field: &RequestField) -> Result<u64, ServiceRefusal> {
    match field.number() {
        Some(seconds) if seconds > 0.0 => Ok((seconds.min(TIMEOUT_MAX) * 1000.0).ceil() as u64),
        Some(_) | None => Err(field.expected("seconds, above 0")),
    }
}

fn memory_bytes(field: &RequestField, offer: &ServiceCapabilities) -> Result<u64, ServiceRefusal> {
    let most = offer.memory_bytes >> 20;
    match field.number() {
        None if field.value.is_null() => Ok(offer.memory_bytes),
        Some(mib) if mib <= 0.0 => Ok(offer.memory_bytes),
        Some(mib) if mib <= most as f64 => Ok((mib.ceil() as u64) << 20),
        Some(mib) if !mib.is_nan() => Ok(offer.memory_bytes),
        Some(_) | None => Err(field.expected("a number of MiB, or -1")),
    }
}

fn limits(cpu_ms: u64, memory_bytes: u64) -> Limits {
    Limits {
        cpu_ms,
        wall_ms: Limits::wall_for_cpu_ms(cpu_ms),
        memory_bytes,
        output_bytes: OUTPUT_BYTES_MAX.into(),
        ..Limits::default()
    }
}

fn one_test(input: String) -> Arc<TestSet> {
    Arc::new(TestSet {
        cases: vec![case(input, String::new())],
    })
}

fn case(input: String, expected: String) -> Case {
    Case {
        tier: Tier::Private,
        input: input.into(),
        expected: expected.into(),
    }
}

#[cfg(test)]
mod tests;
