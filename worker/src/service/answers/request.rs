//! Parses one request for `/judge`, except for its row. The optional fields have the names and values of a run's flags.

use roundhouse_dataset::Benchmark;
use roundhouse_dataset::judging::Choices;
use roundhouse_proto::{Comparator, FinishReason, Language, Tier};
use roundhouse_text::quote::quoted;
use serde_json::Value;

use super::ROW;
use crate::service::field::Field;
use crate::service::refusal::Refusal;
use crate::service::request::{Offer, code, language};

/// The fields that a request may have.
const FIELDS: [&str; 12] = [
    "answer",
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
    "finish_reason",
];

/// What a client asks for.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) answer: String,
    pub(super) finish: FinishReason,
    /// Only the path of the row, for errors.
    pub(super) row: Field,
    pub(super) benchmark: Option<&'static Benchmark>,
    pub(super) choices: Choices,
    pub(super) no_patch: bool,
}

impl Request {
    pub(super) fn parse(mut request: Field, offer: &Offer) -> Result<Self, Refusal> {
        let mut names = request
            .value
            .as_object()
            .into_iter()
            .flat_map(serde_json::Map::keys);
        if let Some(unknown) = names.find(|name| !FIELDS.contains(&name.as_str())) {
            return Err(request.refuse(&format!(
                "has the unknown field {}; expected some of `{}`",
                quoted(unknown),
                FIELDS.join("`, `")
            )));
        }
        let (answer, row) = (code(request.take("answer")?)?, request.take(ROW)?);
        let request = &mut request;
        let language = optional(request, "language", |field| language(field, offer))?;
        let usual = Choices::usual(language.unwrap_or(Language::Python3));
        let choices = Choices {
            tiers: optional(request, "tiers", tiers)?.unwrap_or(usual.tiers),
            comparator: optional(request, "comparator", comparator)?,
            time_limit: optional(request, "time_limit", limit)?,
            memory_limit: optional(request, "memory_limit", limit)?,
            timeouts_max: optional(request, "timeouts_max", count)?,
            stop_on_first_failure: optional(request, "stop_on_first_failure", switch)?.unwrap_or_default(),
            ..usual
        };
        Ok(Self {
            answer,
            finish: optional(request, "finish_reason", finish)?.unwrap_or(FinishReason::Stop),
            row,
            benchmark: optional(request, "benchmark", benchmark)?,
            choices,
            no_patch: optional(request, "no_patch", switch)?.unwrap_or_default(),
        })
    }
}

fn optional<T>(
    request: &mut Field,
    name: &str,
    parse: impl FnOnce(&Field) -> Result<T, Refusal>,
) -> Result<Option<T>, Refusal> {
    request.take(name)?.given().as_ref().map(parse).transpose()
}

fn benchmark(field: &Field) -> Result<&'static Benchmark, Refusal> {
    field.value.as_str().and_then(Benchmark::named).ok_or_else(|| {
        let names = Benchmark::built_in().iter().map(|known| known.name.as_str());
        field.expected(&format!("one of `{}`", Vec::from_iter(names).join("`, `")))
    })
}

fn tiers(field: &Field) -> Result<Vec<Tier>, Refusal> {
    match serde_json::from_value::<Vec<Tier>>(field.value.clone()) {
        Ok(named) if !named.is_empty() => Ok(Tier::ALL
            .into_iter()
            .filter(|tier| named.contains(tier))
            .collect()),
        Ok(_) | Err(_) => Err(field.expected("a list of some of `public`, `private` and `generated`")),
    }
}

fn comparator(field: &Field) -> Result<Comparator, Refusal> {
    let comparator = field
        .value
        .as_str()
        .and_then(|name| name.parse::<Comparator>().ok());
    let built_in = comparator.filter(|comparator| comparator.checker().is_none());
    built_in.ok_or_else(|| field.expected("a built-in comparator, such as `tokens` or `exact`"))
}

/// A limit with its unit. A bare number is refused, since its unit would be a guess.
fn limit<T: std::str::FromStr<Err = &'static str>>(field: &Field) -> Result<T, Refusal> {
    let limit = field.value.as_str().unwrap_or_default().parse();
    limit.map_err(|expected| field.refuse(&format!("is not accepted; {expected}")))
}

fn count(field: &Field) -> Result<u32, Refusal> {
    let count = field.value.as_u64().and_then(|count| count.try_into().ok());
    count.ok_or_else(|| field.expected("a whole number, 0 or more"))
}

fn switch(field: &Field) -> Result<bool, Refusal> {
    Value::as_bool(&field.value).ok_or_else(|| field.expected("true or false"))
}

fn finish(field: &Field) -> Result<FinishReason, Refusal> {
    match field.value.as_str() {
        Some("stop") => Ok(FinishReason::Stop),
        Some("length") => Ok(FinishReason::Length),
        Some(_) | None => Err(field.expected("`stop` or `length`")),
    }
}
