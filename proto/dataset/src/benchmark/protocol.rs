//! The `[protocol]` table of `benchmark.toml`, which describes how a benchmark's official harness prompts a model and
//! judges its answers.
//!
//! This module only loads the protocol's templates. Workers render them, just like the templates from `--prompts`.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;

use roundhouse_proto::language::words;
use roundhouse_proto::run::benchmark::{ProtocolDeparture, is_label};
use roundhouse_proto::wire::v1;
use roundhouse_proto::{Comparator, ExtractionRule, GenerationMethod, Prefill, PromptSet, Sampling};
use roundhouse_text::limits::TimeLimit;
use serde::Deserialize;
use toml::Spanned;

use super::error::{ManifestError, ensure};
use super::extension::INHERITED;
use super::files::BenchmarkFiles;
use super::layout::{comparator, time_limit_ms};
use super::manifest::{BenchmarkManifest, SpannedString};
use super::wording::AppliedWording;
use crate::samples::SAMPLES_MAX;

/// The name of the template for the start of the first message to the analyst, coder and tester.
pub const TEAM: &str = "team";
/// The name of the template that the `prompt` key replaces.
pub const CODER: &str = "coder";
/// The default temperature when a problem has several samples. At temperature 0, the samples would be nearly identical.
pub const SAMPLES_TEMPERATURE: f64 = 0.8;
/// The maximum number of departures that a protocol lists itself.
const LISTED_MAX: usize = 16;

/// The settings with which a benchmark's published scores are measured.
#[derive(Clone, Debug, PartialEq)]
pub struct BenchmarkProtocol {
    /// The method by which the model generates a program for a problem.
    pub method: GenerationMethod,
    /// The number of samples per problem.
    pub samples: u32,
    /// The number of samples behind the published scores, if it is not `samples`. It is only compared with the run's.
    pub published_samples: Option<u32>,
    /// The temperature and top-p. The token limit is left at its default, because the official harness's limit would
    /// truncate the answers of reasoning models.
    pub sampling: Sampling,
    /// The token limit of a base model.
    pub base_max_tokens: Option<u32>,
    /// Which part of an answer is judged.
    pub extraction: ExtractionRule,
    /// Whether to add missing imports and a missing call to `main()`.
    pub patch: bool,
    /// The templates that override the built-in templates of `method`.
    pub prompts: PromptSet,
    /// Whether the chat prompt is worded differently from the official harness's prompt.
    pub has_own_wording: bool,
    /// Whether the base model prompt is worded differently from the official harness's prompt.
    pub base_has_own_wording: bool,
    /// The token limit that the harness gives a chat model. It is only compared with the run's limit.
    pub chat_max_tokens: Option<u32>,
    /// Whether a base model's prompt is sent without the white space around it.
    pub trim_prompt: bool,
    /// How the harness begins the reply of an open chat model.
    pub prefill: Option<Prefill>,
    /// Whether requests turn off the sampling rules that some servers apply by default.
    pub neutral_sampling: bool,
    /// The time limit of a test, if it is not that of the row layout.
    pub time_limit: Option<TimeLimit>,
    /// The comparator, if it is not that of the row layout.
    pub comparator: Option<Comparator>,
    /// The differences from the harness that no flag removes, each with the runs that it concerns.
    pub departures: Vec<(ConcernedRuns, ProtocolDeparture)>,
    /// The published wording that has replaced the benchmark's own prompts.
    pub wording: Option<AppliedWording>,
}

/// The runs that a listed departure concerns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConcernedRuns {
    /// Every run, even one that only judges existing programs.
    All,
    /// The runs of chat models and base models.
    #[default]
    Models,
    /// The runs of chat models.
    Chat,
    /// The runs of base models.
    Base,
}

impl BenchmarkProtocol {
    /// Returns the protocol as earlier releases applied it. The judging service keeps these rules, so that an upgrade
    /// does not change the rewards of a training run.
    #[must_use]
    pub fn earlier(&self) -> Self {
        Self {
            extraction: self.extraction.with_statement(),
            trim_prompt: false,
            neutral_sampling: false,
            time_limit: None,
            comparator: None,
            ..self.clone()
        }
    }
}

impl Default for BenchmarkProtocol {
    fn default() -> Self {
        Self {
            method: GenerationMethod::Direct,
            samples: 1,
            published_samples: None,
            sampling: Sampling::default(),
            base_max_tokens: None,
            extraction: ExtractionRule::Usual,
            patch: false,
            prompts: PromptSet::default(),
            has_own_wording: false,
            base_has_own_wording: false,
            chat_max_tokens: None,
            trim_prompt: false,
            prefill: None,
            neutral_sampling: false,
            time_limit: None,
            comparator: None,
            departures: Vec::new(),
            wording: None,
        }
    }
}

/// A benchmark's protocols, keyed by variant name. The empty name is used when no variant is selected.
pub(super) type ProtocolsByVariant = BTreeMap<String, BenchmarkProtocol>;

/// The raw TOML form of the `[protocol]` table.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ProtocolKeys {
    method: Option<SpannedString>,
    samples: Option<Spanned<u32>>,
    published_samples: Option<Spanned<u32>>,
    temperature: Option<Spanned<f64>>,
    top_p: Option<Spanned<f64>>,
    base_max_tokens: Option<Spanned<u32>>,
    extraction: Option<SpannedString>,
    patch: Option<bool>,
    prompt: Option<SpannedString>,
    system: Option<SpannedString>,
    own_wording: Option<bool>,
    base_own_wording: Option<bool>,
    chat_max_tokens: Option<Spanned<u32>>,
    trim_prompt: Option<bool>,
    prefill: Option<Spanned<Prefill>>,
    time_limit: Option<SpannedString>,
    comparator: Option<SpannedString>,
    #[serde(default)]
    departures: BTreeMap<SpannedString, DepartureKeys>,
}

/// An entry of the `[protocol.departures]` table.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
struct DepartureKeys {
    #[serde(default)]
    runs: ConcernedRuns,
    ours: String,
    theirs: String,
}

/// Builds and validates the protocols of a benchmark and its variants.
pub(super) fn build_all(
    manifest: &BenchmarkManifest,
    files: &mut BenchmarkFiles,
) -> Result<ProtocolsByVariant, ManifestError> {
    let mut protocols = ProtocolsByVariant::new();
    if let Some(common) = &manifest.protocol {
        protocols.insert(String::new(), common.clone().checked("", files)?);
    }

    for (name, variant) in manifest.variants.iter() {
        let keys = match (variant.protocol.clone(), manifest.protocol.clone()) {
            (Some(overrides), Some(common)) => overrides.or(common),
            (Some(keys), None) | (None, Some(keys)) => keys,
            (None, None) => continue,
        };
        protocols.insert(name.to_owned(), keys.checked(name, files)?);
    }
    Ok(protocols)
}

impl ProtocolKeys {
    fn or(self, other: Self) -> Self {
        Self {
            method: self.method.or(other.method),
            samples: self.samples.or(other.samples),
            published_samples: self.published_samples.or(other.published_samples),
            temperature: self.temperature.or(other.temperature),
            top_p: self.top_p.or(other.top_p),
            base_max_tokens: self.base_max_tokens.or(other.base_max_tokens),
            extraction: self.extraction.or(other.extraction),
            patch: self.patch.or(other.patch),
            prompt: self.prompt.or(other.prompt),
            system: self.system.or(other.system),
            own_wording: self.own_wording.or(other.own_wording),
            base_own_wording: self.base_own_wording.or(other.base_own_wording),
            chat_max_tokens: self.chat_max_tokens.or(other.chat_max_tokens),
            trim_prompt: self.trim_prompt.or(other.trim_prompt),
            prefill: self.prefill.or(other.prefill),
            time_limit: self.time_limit.or(other.time_limit),
            comparator: self.comparator.or(other.comparator),
            departures: other.departures.into_iter().chain(self.departures).collect(),
        }
    }

    fn checked(self, variant: &str, files: &mut BenchmarkFiles) -> Result<BenchmarkProtocol, ManifestError> {
        let usual = BenchmarkProtocol::default();
        let method = parsed(self.method.as_ref())?.unwrap_or(usual.method);
        let prompts = self.prompts(method, variant, files)?;

        let is_count = |samples: u32| (1..=SAMPLES_MAX).contains(&(samples as usize));
        let counts = format!("from 1 to {SAMPLES_MAX}");
        let samples = number(self.samples, is_count, &counts)?.unwrap_or(usual.samples);
        let is_inherited = self
            .temperature
            .as_ref()
            .is_some_and(|key| key.span() == INHERITED);
        let mut temperature = number(self.temperature, |t| (0.0..=2.0).contains(&t), "from 0 to 2")?;

        // An extended benchmark's temperature of 0 is meant for its single sample.
        let lacks_temperature = temperature.is_none() || (is_inherited && temperature == Some(0.0));
        if samples > 1 && lacks_temperature {
            temperature = Some(SAMPLES_TEMPERATURE);
        }

        let top_p = number(self.top_p, |p| p > 0.0 && p <= 1.0, "above 0 and at most 1")?;
        let sampling = Sampling {
            temperature: temperature.or(usual.sampling.temperature),
            top_p: top_p.or(usual.sampling.top_p),
            ..usual.sampling
        };

        let departures = departures(&self.departures)?;
        let time_limit_ms = self.time_limit.as_ref().map(time_limit_ms).transpose()?;

        Ok(BenchmarkProtocol {
            method,
            samples,
            published_samples: number(self.published_samples, is_count, &counts)?,
            sampling,
            base_max_tokens: number(self.base_max_tokens, |tokens| tokens > 0, "above 0")?,
            extraction: parsed(self.extraction.as_ref())?.unwrap_or(usual.extraction),
            patch: self.patch.unwrap_or(usual.patch),
            prompts,
            has_own_wording: self.own_wording.unwrap_or(false),
            base_has_own_wording: self.base_own_wording.or(self.own_wording).unwrap_or(false),
            chat_max_tokens: number(self.chat_max_tokens, |tokens| tokens > 0, "above 0")?,
            trim_prompt: self.trim_prompt.unwrap_or(false),
            prefill: self.prefill.as_ref().map(prefill).transpose()?,
            neutral_sampling: true,
            time_limit: time_limit_ms.map(|cpu_ms| TimeLimit::Fixed { cpu_ms }),
            comparator: self.comparator.as_ref().map(comparator).transpose()?,
            departures,
            wording: None,
        })
    }

    /// Reads the templates of the keys `prompt` and `system`.
    fn prompts(
        &self,
        method: GenerationMethod,
        variant: &str,
        files: &mut BenchmarkFiles,
    ) -> Result<PromptSet, ManifestError> {
        let mut templates = BTreeMap::new();
        if let Some(prompt) = &self.prompt {
            let has_one_call = matches!(
                method,
                GenerationMethod::Direct | GenerationMethod::ChainOfThought
            );
            let reason = "expected a method with one call: `direct` or `chain-of-thought`";
            ensure(has_one_call, prompt, reason)?;

            templates.insert(TEAM.to_owned(), String::new());
            templates.insert(CODER.to_owned(), template(prompt, variant, files)?);
        }
        if let Some(system) = &self.system {
            templates.insert(PromptSet::SYSTEM.to_owned(), template(system, variant, files)?);
        }

        Ok(PromptSet { templates })
    }
}

fn departures(
    table: &BTreeMap<SpannedString, DepartureKeys>,
) -> Result<Vec<(ConcernedRuns, ProtocolDeparture)>, ManifestError> {
    let mut departures = Vec::new();
    for (name, DepartureKeys { runs, ours, theirs }) in table {
        let is_valid = is_label(name.get_ref()) && departures.len() < LISTED_MAX;
        let reason = format!("expected at most {LISTED_MAX} departures with short names");
        ensure(is_valid, name, reason)?;

        departures.push((*runs, ProtocolDeparture::new(name.get_ref(), ours, theirs)));
    }
    Ok(departures)
}

/// Validates a prefill as a worker will.
fn prefill(key: &Spanned<Prefill>) -> Result<Prefill, ManifestError> {
    let has_text = !key.get_ref().text.trim().is_empty();
    ensure(has_text, key, "expected a `text` that is not empty")?;

    let on_wire = v1::Prefill::from(key.get_ref().clone());
    Prefill::try_from(on_wire).map_err(|error| ManifestError::at(key, error))
}

fn parsed<T: FromStr<Err: Display>>(key: Option<&SpannedString>) -> Result<Option<T>, ManifestError> {
    let parse = |key: &SpannedString| {
        key.get_ref()
            .parse()
            .map_err(|reason| ManifestError::at(key, reason))
    };
    key.map(parse).transpose()
}

fn number<T: Copy>(
    key: Option<Spanned<T>>,
    is_valid: impl Fn(T) -> bool,
    range: &str,
) -> Result<Option<T>, ManifestError> {
    let Some(key) = key else { return Ok(None) };
    ensure(
        is_valid(*key.get_ref()),
        &key,
        format!("expected a number {range}"),
    )?;
    Ok(Some(key.into_inner()))
}

/// Returns the source of an inline template or template file. Workers know nothing about variants, so if the template
/// uses the variable `variant`, a definition of that variable is prepended.
pub(super) fn template(
    key: &SpannedString,
    variant: &str,
    files: &mut BenchmarkFiles,
) -> Result<String, ManifestError> {
    let source = match key.get_ref() {
        name if name.ends_with(".j2") => files.named_by(key, name)?,
        source => source.clone(),
    };

    let uses_variant = words(&source).any(|word| word == "variant");
    if uses_variant {
        Ok(format!("{{% set variant = \"{variant}\" %}}{source}"))
    } else {
        Ok(source)
    }
}
