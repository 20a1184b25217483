//! The options that describe a run, wherever it takes place.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::str::FromStr;

use jiff::civil::Date;
use roundhouse_core::run::{ReportLanguage, RunFileSet};
use roundhouse_dataset::ProblemSelection;
use roundhouse_proto::{ApiFormat, ExtractionRule, FinalChoice, Language, Speaker, TesterMode};
use roundhouse_text::or_none::OrNone;
use serde_json::{Map, Value};

use super::baseline::StageOptions;
use super::calls::CallOptions;
use super::judging::JudgingOptions;
use super::method::MethodOptions;
use super::variant_data::VariantData;

/// The default for `--attempts-max`.
pub const ATTEMPTS_MAX: u32 = 3;

/// Flags by their long names, each with its values. A switch has no values.
pub type FlagValues = BTreeMap<String, Vec<String>>;

/// What the user has chosen for a run. Whatever is left open comes from the benchmark, or has a default.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "each field is described by its flag")]
pub struct RunOptions {
    pub benchmark: Option<String>,
    pub problems: Vec<PathBuf>,
    pub model: Option<String>,
    pub api: Option<ApiFormat>,
    pub model_for: Vec<SpeakerModel>,
    pub method: MethodOptions,
    /// The name of the method that wrote given programs.
    pub given_method: Option<String>,
    pub extraction: Option<ExtractionRule>,
    pub reasoning_effort: Option<String>,
    pub seed: Option<i64>,
    pub stop: Vec<String>,
    pub trim_prompt: bool,
    pub no_trim_prompt: bool,
    pub patch: bool,
    pub infill: Option<String>,
    pub prefill: bool,
    pub neutral_sampling: bool,
    pub model_option: Vec<(String, Value)>,
    pub language: Option<Language>,
    pub selection: SelectionOptions,
    pub samples: Option<u32>,
    pub sequential: bool,
    pub staged: bool,
    pub problem_names: ProblemNames,
    pub preset: Option<Preset>,
    pub max_rounds: Option<u32>,
    pub temperature: Option<OrNone>,
    pub top_p: Option<OrNone>,
    pub max_tokens: Option<u32>,
    pub tester: Option<TesterMode>,
    pub final_choice: Option<FinalChoice>,
    pub prompts: Option<PathBuf>,
    pub wording: Option<String>,
    pub evaluate_rounds: bool,
    pub judging: JudgingOptions,
    pub calls: CallOptions,
    pub attempts_max: Option<u32>,
    pub lang: Option<ReportLanguage>,
    pub files: RunFileSet,
    /// Set for both sides of a comparison, which then share their defaults for sampling.
    pub baseline_temperature: Option<OrNone>,
    /// The token limit that such a comparison has chosen for its model.
    pub comparison_limit: Option<u32>,
    /// The files that the stored runs of the experiment have read as a variant.
    pub stored_data: BTreeSet<VariantData>,
    /// Set for a later stage of a baseline.
    pub stage: Option<StageOptions>,
    /// The flags of the command line and of the experiment's file, for warnings about those without an effect.
    pub given_flags: FlagValues,
}

impl RunOptions {
    /// Whether these are the options of a comparison's baseline.
    pub fn is_baseline(&self) -> bool {
        self.method.baseline_of.is_some()
    }

    /// Whether the user gave the flag with this long name, even with its default value.
    pub fn has_flag(&self, flag: &str) -> bool {
        self.given_flags.contains_key(flag)
    }

    /// Returns the extra fields for each request as a JSON object, or an empty string if there are none.
    pub fn request_fields(&self) -> String {
        let mut options = Map::new();
        if let Some(level) = &self.reasoning_effort {
            options.insert("reasoning_effort".to_owned(), Value::String(level.clone()));
        }
        if let Some(seed) = self.seed {
            options.insert("seed".to_owned(), Value::from(seed));
        }
        options.extend(self.model_option.iter().cloned());

        if options.is_empty() {
            return String::new();
        }
        Value::Object(options).to_string()
    }

    /// Returns the model overrides by speaker. If a speaker has several flags, the last one wins.
    pub fn models_for(&self) -> BTreeMap<Speaker, String> {
        self.model_for
            .iter()
            .map(|flag| (flag.speaker, flag.model.clone()))
            .collect()
    }
}

/// Which problems of the data set a run takes.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "each field is described by its flag")]
pub struct SelectionOptions {
    pub subset: Option<usize>,
    pub subset_seed: Option<u64>,
    pub limit: Option<usize>,
    pub ids: Vec<String>,
    pub filter: Option<String>,
    pub difficulty: Vec<String>,
    pub split: Option<String>,
    pub since: Option<Date>,
    pub until: Option<Date>,
    pub skip_unsupported: bool,
}

impl SelectionOptions {
    /// Returns the criteria for [`roundhouse_dataset::select`].
    pub fn criteria(&self) -> ProblemSelection<'_> {
        ProblemSelection {
            limit: self.subset.or(self.limit),
            seed: self.subset.map(|_| self.subset_seed.unwrap_or(0)),
            ids: &self.ids,
            filter: self.filter.as_deref(),
            difficulties: &self.difficulty,
            split: self.split.as_deref(),
            since: self.since,
            until: self.until,
        }
    }
}

/// A model override for one speaker (analyst, coder or tester).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpeakerModel {
    /// The speaker.
    pub speaker: Speaker,
    /// The speaker's model.
    pub model: String,
}

impl FromStr for SpeakerModel {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Some((speaker, model)) = text.split_once('=')
            && let Ok(speaker) = speaker.parse()
            && !model.is_empty()
        {
            return Ok(Self {
                speaker,
                model: model.to_owned(),
            });
        }

        Err("expected `SPEAKER=MODEL`, where SPEAKER is `analyst`, `coder` or `tester`")
    }
}

/// The naming scheme for problem directories.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProblemNames {
    /// By position in the data set.
    #[default]
    Position,
    /// By id in the data set.
    Source,
}

/// A named set of settings that reproduces a known experiment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preset {
    /// Four rounds and a tester that only reads the program, as in Dong et al. (arXiv 2304.07590).
    Paper,
    /// The settings of the reference program.
    Seed,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn model_override_for_session_role_is_parsed() {
        let own = SpeakerModel {
            speaker: Speaker::Tester,
            model: "a=b".to_owned(),
        };
        assert_eq!("tester=a=b".parse(), Ok(own));
        for text in ["", "tester", "tester=", "=m", "judge=m"] {
            assert!(text.parse::<SpeakerModel>().is_err(), "{text}");
        }
    }
}
