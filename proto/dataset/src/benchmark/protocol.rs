//! The `[protocol]` table of `benchmark.toml`, which describes how a benchmark's official harness prompts a model.
//!
//! This module only loads the protocol's templates. Workers render them, just like the templates from `--prompts`.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;

use roundhouse_proto::language::words;
use roundhouse_proto::{ExtractionRule, GenerationMethod, PromptSet, Sampling};
use serde::Deserialize;
use toml::Spanned;

use super::error::{ManifestError, ensure};
use super::files::BenchmarkFiles;
use super::manifest::{BenchmarkManifest, SpannedString};
use crate::samples::SAMPLES_MAX;

/// The name of the template for the start of the first message to the analyst, coder and tester.
const TEAM: &str = "team";
/// The name of the template that the `prompt` key replaces.
pub const CODER: &str = "coder";

/// The settings with which a benchmark's published scores are measured.
#[derive(Clone, Debug, PartialEq)]
pub struct BenchmarkProtocol {
    /// The method by which the model generates a program for a problem.
    pub method: GenerationMethod,
    /// The number of samples per problem.
    pub samples: u32,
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
}

impl Default for BenchmarkProtocol {
    fn default() -> Self {
        Self {
            method: GenerationMethod::Direct,
            samples: 1,
            sampling: Sampling::default(),
            base_max_tokens: None,
            extraction: ExtractionRule::Usual,
            patch: false,
            prompts: PromptSet::default(),
            has_own_wording: false,
            base_has_own_wording: false,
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
    temperature: Option<Spanned<f64>>,
    top_p: Option<Spanned<f64>>,
    base_max_tokens: Option<Spanned<u32>>,
    extraction: Option<SpannedString>,
    patch: Option<bool>,
    prompt: Option<SpannedString>,
    system: Option<SpannedString>,
    own_wording: Option<bool>,
    base_own_wording: Option<bool>,
}

/// Builds and validates the protocols of a benchmark and its variants.
pub(super) fn all_of(
    manifest: &BenchmarkManifest,
    files: &mut BenchmarkFiles,
) -> Result<ProtocolsByVariant, ManifestError> {
    let common = manifest.protocol.as_ref();
    let variants = manifest.variants.iter();
    let variants = variants.map(|(name, variant)| (name, variant.protocol.as_ref()));
    let mut all = ProtocolsByVariant::new();
    for (name, own) in [("", None)].into_iter().chain(variants) {
        if own.or(common).is_some() {
            let [own, common] = [own, common].map(|keys| keys.cloned().unwrap_or_default());
            all.insert(name.to_owned(), own.or(common).checked(name, files)?);
        }
    }
    Ok(all)
}

impl ProtocolKeys {
    fn or(self, other: Self) -> Self {
        Self {
            method: self.method.or(other.method),
            samples: self.samples.or(other.samples),
            temperature: self.temperature.or(other.temperature),
            top_p: self.top_p.or(other.top_p),
            base_max_tokens: self.base_max_tokens.or(other.base_max_tokens),
            extraction: self.extraction.or(other.extraction),
            patch: self.patch.or(other.patch),
            prompt: self.prompt.or(other.prompt),
            system: self.system.or(other.system),
            own_wording: self.own_wording.or(other.own_wording),
            base_own_wording: self.base_own_wording.or(other.base_own_wording),
        }
    }

    fn checked(self, variant: &str, files: &mut BenchmarkFiles) -> Result<BenchmarkProtocol, ManifestError> {
        let usual = BenchmarkProtocol::default();
        let method = parsed(self.method.as_ref())?.unwrap_or(usual.method);
        let mut templates = BTreeMap::new();
        if let Some(prompt) = &self.prompt {
            let reason = "expected a method with one call: `direct` or `chain-of-thought`";
            ensure(
                matches!(
                    method,
                    GenerationMethod::Direct | GenerationMethod::ChainOfThought
                ),
                prompt,
                reason,
            )?;
            templates.insert(TEAM.to_owned(), String::new());
            templates.insert(CODER.to_owned(), template(prompt, variant, files)?);
        }
        if let Some(system) = &self.system {
            templates.insert(PromptSet::SYSTEM.to_owned(), template(system, variant, files)?);
        }
        let is_count = |samples: u32| (1..=SAMPLES_MAX).contains(&(samples as usize));
        let samples = number(self.samples, is_count, &format!("from 1 to {SAMPLES_MAX}"))?;
        let temperature = number(self.temperature, |t| (0.0..=2.0).contains(&t), "from 0 to 2")?;
        let top_p = number(self.top_p, |p| p > 0.0 && p <= 1.0, "above 0 and at most 1")?;
        Ok(BenchmarkProtocol {
            method,
            samples: samples.unwrap_or(usual.samples),
            sampling: Sampling {
                temperature: temperature.or(usual.sampling.temperature),
                top_p: top_p.or(usual.sampling.top_p),
                ..usual.sampling
            },
            base_max_tokens: number(self.base_max_tokens, |tokens| tokens > 0, "above 0")?,
            extraction: parsed(self.extraction.as_ref())?.unwrap_or(usual.extraction),
            patch: self.patch.unwrap_or(usual.patch),
            prompts: PromptSet { templates },
            has_own_wording: self.own_wording.unwrap_or(false),
            base_has_own_wording: self.base_own_wording.or(self.own_wording).unwrap_or(false),
        })
    }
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
fn template(key: &SpannedString, variant: &str, files: &mut BenchmarkFiles) -> Result<String, ManifestError> {
    let source = match key.get_ref() {
        name if name.ends_with(".j2") => files.named_by(key, name)?,
        source => source.clone(),
    };
    let uses_variant = words(&source).any(|word| word == "variant");
    Ok(match uses_variant {
        true => format!("{{% set variant = \"{variant}\" %}}{source}"),
        false => source,
    })
}
