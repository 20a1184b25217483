//! Prompts for base models: the text that the model continues, and the stop sequences that end its answer.
//!
//! These prompts are only rendered on demand. A row can therefore be used with a chat model even if it lacks a field
//! that the base model prompt needs.

mod infill;

use std::sync::LazyLock;

use roundhouse_proto::wire::{STOP_MAX_BYTES, STOPS_MAX};
use roundhouse_proto::{CodeGap, Language};
use roundhouse_text::quote::quoted;

pub use self::infill::InfillFormat;
use crate::benchmark::protocol::BenchmarkProtocol;
use crate::benchmark::template::{Template, TextSource};
use crate::error::RowError;
use crate::rows::texts_of;
use crate::value::JsonObject;
use crate::{RowLayout, UnpackedProblem};

/// The default prompt for benchmarks that do not define one. It opens a code block.
const DEFAULT_PROMPT: &str = include_str!("base/usual.j2");
/// The default stop sequence, which closes the prompt's code block.
const DEFAULT_STOP: &str = "\n```";

/// The input to a base model for one problem.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct BasePrompt {
    /// The text that the model continues. Only the text before a gap can be empty.
    pub prompt: String,
    /// The code that precedes the completion in the program. Empty if the completion is the entire program.
    pub prefix: String,
    /// The code that follows the completion in the program, if the problem has a gap.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suffix: Option<String>,
    /// The row's own stop sequences, in addition to those from [`RowLayout::stop_sequences`].
    pub stop: Vec<String>,
}

/// The error for a row whose prompt cannot be rendered.
#[derive(Debug, thiserror::Error)]
#[error("write the prompt for a base model from row {row} ({})", quoted(.source_id))]
pub struct BasePromptError {
    row: u32,
    source_id: String,
    #[source]
    why: RowError,
}

impl BasePromptError {
    fn new(unpacked: &UnpackedProblem, why: RowError) -> Self {
        Self {
            row: unpacked.problem.position,
            source_id: unpacked.problem.source_id.clone(),
            why,
        }
    }
}

/// The `[base]` table of a benchmark.
#[derive(Debug)]
pub(crate) struct BaseRules {
    /// If set, the rules apply only to the language with this tag.
    pub(crate) language: Option<String>,
    pub(crate) prompt: TextSource,
    pub(crate) prefix: Option<TextSource>,
    pub(crate) stop: Vec<String>,
    pub(crate) row_stop: Option<TextSource>,
}

static DEFAULT_RULES: LazyLock<BaseRules> = LazyLock::new(|| BaseRules::new(DEFAULT_PROMPT, &[DEFAULT_STOP]));
static GAP_RULES: LazyLock<BaseRules> = LazyLock::new(|| BaseRules::new("{{ statement }}", &[]));

impl RowLayout {
    /// Returns the stop sequences shared by all problems in this language, most important first.
    pub fn stop_sequences(&self, language: Language) -> &[String] {
        &self.base_rules(language).stop
    }

    /// Renders the prompt that asks a base model to solve a problem in this language.
    ///
    /// # Errors
    /// Fails if the row lacks a field that the prompt needs, or if the prompt or a stop sequence is empty.
    pub fn base_prompt(
        &self,
        unpacked: &UnpackedProblem,
        language: Language,
    ) -> Result<BasePrompt, BasePromptError> {
        let prompt = self.base_rules(language).prompt(unpacked, language);
        prompt.map_err(|why| BasePromptError::new(unpacked, why))
    }

    fn base_rules(&self, language: Language) -> &BaseRules {
        let tags = &language.definition().tags;
        if let Some(rules) = &self.mapping.base
            && rules.language.as_ref().is_none_or(|tag| tags.contains(tag))
        {
            return rules;
        }

        if self.has_gaps() {
            &GAP_RULES
        } else {
            &DEFAULT_RULES
        }
    }
}

impl BasePrompt {
    /// Replaces the prompt if the protocol has a published wording for base models.
    ///
    /// # Errors
    /// Fails if the wording's template cannot be rendered.
    pub fn worded(
        mut self,
        protocol: Option<&BenchmarkProtocol>,
        unpacked: &UnpackedProblem,
    ) -> Result<Self, BasePromptError> {
        let wording = protocol.and_then(|protocol| protocol.wording.as_ref());
        if let Some(prompt) = wording.and_then(|wording| wording.base_prompt(unpacked)) {
            self.prompt = prompt.map_err(|why| BasePromptError::new(unpacked, why))?;
        }
        Ok(self)
    }

    /// Removes trailing whitespace from the prompt. The whitespace is also removed from the prefix, because the model
    /// will generate it. If the harness of `protocol` trims prompts, leading whitespace is removed too, as it does.
    #[must_use]
    pub fn trimmed(mut self, protocol: Option<&BenchmarkProtocol>) -> Self {
        if protocol.is_some_and(|protocol| protocol.trim_prompt) {
            self.prompt = self.prompt.trim_start().to_owned();
        }

        let removed = self.prompt.split_off(self.prompt.trim_end().len());
        if self.prefix.ends_with(&removed) {
            self.prefix.truncate(self.prefix.len() - removed.len());
        }
        self
    }

    /// Returns the completion that would produce `program`. If `program` contains the prompt or the prefix, the
    /// completion is the text that follows, up to the suffix.
    pub fn completion_for<'p>(&self, program: &'p str) -> &'p str {
        let suffix = self.suffix.as_deref().unwrap_or_default();
        let program = program.trim_suffix(suffix);

        for beginning in [&self.prompt, &self.prefix] {
            if !beginning.is_empty()
                && let Some((_, completion)) = program.split_once(beginning.as_str())
            {
                return completion;
            }
        }
        program
    }
}

impl BaseRules {
    fn new(prompt: &str, stop: &[&str]) -> Self {
        let prompt = Template::new(None, prompt.to_owned()).expect("a test writes this prompt");
        Self {
            language: None,
            prompt: TextSource::Template(prompt),
            prefix: None,
            stop: stop.iter().map(|stop| (*stop).to_owned()).collect(),
            row_stop: None,
        }
    }

    /// Returns the names of all row fields that these rules might read.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.sources().flat_map(TextSource::names)
    }

    pub(crate) fn sources(&self) -> impl Iterator<Item = &TextSource> {
        [&self.prompt]
            .into_iter()
            .chain(&self.prefix)
            .chain(&self.row_stop)
    }

    fn prompt(&self, unpacked: &UnpackedProblem, language: Language) -> Result<BasePrompt, RowError> {
        let problem = &unpacked.problem;
        let row = &unpacked.base_fields;

        let definition = language.definition();
        let function = problem
            .task
            .entry_point()
            .and_then(|name| name.rsplit('.').next());
        let gap = CodeGap::find(&problem.statement);
        let statement = gap.map_or(problem.statement.as_str(), |gap| gap.prefix);
        let variables = [
            ("statement", statement.into()),
            ("function", function.unwrap_or("").into()),
            ("is_joined", problem.task.is_joined().into()),
            ("language_title", definition.title.as_str().into()),
            ("language_tag", definition.tag().into()),
        ];

        let prompt = self.prompt.render(row, &variables)?;
        if prompt.is_empty() && gap.is_none() {
            return Err(RowError::Refused("the prompt is empty".to_owned()));
        }

        let prefix = match (gap, &self.prefix) {
            (Some(gap), _) => gap.prefix.to_owned(),
            (None, Some(source)) => source.render(row, &variables)?,
            (None, None) => String::new(),
        };
        let stop = match &self.row_stop {
            Some(source) => row_stop(source, row)?,
            None => Vec::new(),
        };

        Ok(BasePrompt {
            prompt,
            prefix,
            suffix: gap.map(|gap| gap.suffix.to_owned()),
            stop,
        })
    }
}

fn row_stop(source: &TextSource, row: &JsonObject) -> Result<Vec<String>, RowError> {
    let (field, value) = source.value(row)?;
    let refused = |expected| RowError::Refused(format!("field `{field}`: {expected}"));
    let stop = texts_of(&value).ok_or_else(|| refused("expected a list of texts".to_owned()))?;
    check_stop(&stop).map_err(refused)?;
    Ok(stop)
}

/// Checks that the stop sequences are within a job's limits, leaving room for any that the user adds with `--stop`.
pub(crate) fn check_stop(stop: &[String]) -> Result<(), String> {
    let count_max = STOPS_MAX / 2;
    let has_valid_lengths = stop.iter().all(|text| (1..=STOP_MAX_BYTES).contains(&text.len()));
    if stop.len() > count_max || !has_valid_lengths {
        return Err(format!(
            "expected a list of at most {count_max} stop sequences, each of 1 to {STOP_MAX_BYTES} bytes"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
