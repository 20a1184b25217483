//! Parses one `/judge` request, except for its benchmark row. The optional fields use the same names and values as a
//! run's command-line flags.

use roundhouse_dataset::benchmark::protocol::BenchmarkProtocol;
use roundhouse_dataset::judging::JudgingChoices;
use roundhouse_dataset::sent::RowOptions;
use roundhouse_dataset::{Benchmark, RowPurpose};
use roundhouse_proto::{Comparator, Digest, FinishReason, Language, Tier};
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};
use roundhouse_text::quote::quoted;
use serde_json::Value;
use strum::VariantArray;

use super::ROW;
use crate::service::field::RequestField;
use crate::service::refusal::ServiceRefusal;
use crate::service::request::{ServiceCapabilities, code, language};

/// The field that stands for a row that was sent to `/rows`, and for its options.
pub(super) const ROW_ID: &str = "row_id";
/// The fields of a request that describe its answer.
pub(super) const ANSWER_FIELDS: &[&str] = &["answer", "finish_reason"];
/// The fields that describe the row, and how to judge it.
pub(super) const ROW_FIELDS: &[&str] = &[
    ROW,
    "benchmark",
    "language",
    "tiers",
    "comparator",
    "time_limit",
    "memory_limit",
    "timeouts_max",
    "stop_on_first_failure",
    "no_patch",
    "reward",
];

/// The parsed [`ROW_FIELDS`] of a request.
#[derive(Debug)]
pub(super) struct JudgeRequest {
    purpose: RowPurpose,
    /// The `row` field. Only its path within the request is kept, for use in error messages.
    row: RequestField,
    pub(super) benchmark: Option<&'static Benchmark>,
    pub(super) protocol: Option<&'static BenchmarkProtocol>,
    /// The language specified in the request.
    language: Option<Language>,
    pub(super) choices: JudgingChoices,
}

impl JudgeRequest {
    pub(super) fn parse(
        mut request: RequestField,
        offer: &ServiceCapabilities,
    ) -> Result<Self, ServiceRefusal> {
        let row = request.take(ROW)?;
        let language = request.optional("language", |field| language(field, offer))?;

        let usual = JudgingChoices::usual(language.unwrap_or(Language::Python3));
        let choices = JudgingChoices {
            tiers: request.optional("tiers", tiers)?.unwrap_or(usual.tiers),
            comparator: request.optional("comparator", comparator)?,
            time_limit: request.optional("time_limit", limit)?,
            memory_limit: request.optional("memory_limit", limit)?,
            timeouts_max: request.optional("timeouts_max", count)?,
            stop_on_first_failure: request
                .optional("stop_on_first_failure", switch)?
                .unwrap_or_default(),
            no_patch: request.optional("no_patch", switch)?.unwrap_or_default(),
            ..usual
        };

        let (benchmark, protocol) = request.optional("benchmark", benchmark)?.unzip();
        let purpose = match request.optional("reward", switch)? {
            Some(true) => RowPurpose::Reward,
            Some(false) | None => RowPurpose::Score,
        };

        Ok(Self {
            purpose,
            row,
            benchmark,
            protocol: protocol.flatten(),
            language,
            choices,
        })
    }

    pub(super) fn row_options(&self) -> RowOptions<'_> {
        RowOptions {
            benchmark: self.benchmark,
            purpose: self.purpose,
            language: self.language,
            tiers: &self.choices.tiers,
        }
    }

    pub(super) fn refuse_row(&self, why: &str) -> ServiceRefusal {
        self.row.refuse(&format!("cannot be judged: {why}"))
    }

    /// Uses the benchmark row's language if the request does not specify a language.
    pub(super) fn adopt_language(
        &mut self,
        row_language: Option<Language>,
        offer: &ServiceCapabilities,
    ) -> Result<(), ServiceRefusal> {
        if self.language.is_none()
            && let Some(language) = row_language
        {
            self.choices.language = language;
            if !offer.languages.contains(&language) {
                let why = format!("it is written for `{language}`, which is not a language of this service");
                return Err(self.refuse_row(&why));
            }
        }
        Ok(())
    }
}

/// Refuses a request with a field that is in none of the `allowed` lists.
pub(super) fn check_fields(request: &RequestField, allowed: &[&[&str]]) -> Result<(), ServiceRefusal> {
    let allowed = allowed.concat();
    let mut names = request
        .value
        .as_object()
        .into_iter()
        .flat_map(serde_json::Map::keys);

    match names.find(|name| !allowed.contains(&name.as_str())) {
        Some(unknown) => {
            let why = format!(
                "has the unknown field {}; expected some of `{}`",
                quoted(unknown),
                allowed.join("`, `")
            );
            Err(ServiceRefusal::Field {
                path: one_line(unknown, NAME_CHARS_MAX),
                message: request.refuse(&why).to_string(),
            })
        }
        None => Ok(()),
    }
}

/// Takes the [`ANSWER_FIELDS`] out of a request.
pub(super) fn take_answer(request: &mut RequestField) -> Result<(String, FinishReason), ServiceRefusal> {
    let answer = code(request.take("answer")?)?;
    let finish = request.optional("finish_reason", finish)?;
    Ok((answer, finish.unwrap_or(FinishReason::Stop)))
}

pub(super) fn row_id(field: &RequestField) -> Result<Digest, ServiceRefusal> {
    let id = field.value.as_str().and_then(|id| id.parse().ok());
    id.ok_or_else(|| field.expected("an id from `/rows`"))
}

/// Looks up the built-in benchmark `NAME` or `NAME:VARIANT`, and its protocol.
fn benchmark(
    field: &RequestField,
) -> Result<(&'static Benchmark, Option<&'static BenchmarkProtocol>), ServiceRefusal> {
    let one_of = |names: Vec<String>| field.expected(&format!("one of `{}`", names.join("`, `")));
    let text = field.value.as_str().unwrap_or_default();
    let (name, named_variant) = match text.split_once(':') {
        Some((name, variant)) => (name, Some(variant)),
        None => (text, None),
    };

    let Some(benchmark) = Benchmark::named(name) else {
        let names = Benchmark::built_in_names().map(str::to_owned);
        return Err(one_of(names.collect()));
    };

    let variants = &benchmark.variants;
    let default = variants.iter().find(|(_, variant)| variant.is_default);
    let Some(variant) = named_variant.or(default.map(|(name, _)| name)) else {
        return Ok((benchmark, benchmark.protocol(None)));
    };

    let Some(chosen) = benchmark.for_variant(variant) else {
        let names = variants.iter().map(|(variant, _)| format!("{name}:{variant}"));
        return Err(one_of(names.collect()));
    };
    Ok((chosen, benchmark.protocol(Some(variant))))
}

fn tiers(field: &RequestField) -> Result<Vec<Tier>, ServiceRefusal> {
    match serde_json::from_value::<Vec<Tier>>(field.value.clone()) {
        Ok(named) if !named.is_empty() => Ok(Tier::VARIANTS
            .iter()
            .copied()
            .filter(|tier| named.contains(tier))
            .collect()),
        Ok(_) | Err(_) => Err(field.expected("a list of some of `public`, `private` and `generated`")),
    }
}

fn comparator(field: &RequestField) -> Result<Comparator, ServiceRefusal> {
    let comparator = field
        .value
        .as_str()
        .and_then(|name| name.parse::<Comparator>().ok());
    let built_in = comparator.filter(|comparator| comparator.checker().is_none());
    built_in.ok_or_else(|| field.expected("a built-in comparator, such as `tokens` or `exact`"))
}

/// Parses a limit with its unit. A bare number is refused, since the unit would have to be guessed.
fn limit<T: std::str::FromStr<Err = &'static str>>(field: &RequestField) -> Result<T, ServiceRefusal> {
    let limit = field.value.as_str().unwrap_or_default().parse();
    limit.map_err(|expected| field.refuse(&format!("is not accepted; {expected}")))
}

fn count(field: &RequestField) -> Result<u32, ServiceRefusal> {
    let count = field.value.as_u64().and_then(|count| count.try_into().ok());
    count.ok_or_else(|| field.expected("a whole number, 0 or more"))
}

fn switch(field: &RequestField) -> Result<bool, ServiceRefusal> {
    Value::as_bool(&field.value).ok_or_else(|| field.expected("true or false"))
}

fn finish(field: &RequestField) -> Result<FinishReason, ServiceRefusal> {
    match field.value.as_str() {
        Some("stop") => Ok(FinishReason::Stop),
        Some("length") => Ok(FinishReason::Length),
        Some(_) | None => Err(field.expected("`stop` or `length`")),
    }
}
