//! The raw TOML structure of `benchmark.toml`. `docs/reference/benchmark-toml.md` describes each key.

use std::collections::BTreeMap;
use std::fmt;

use roundhouse_proto::Tier;
use roundhouse_proto::run::judging::TimeLimitScope;
use serde::Deserialize;
use serde::de::{self, Deserializer, SeqAccess, Visitor};
use toml::Spanned;

use super::download::{BenchmarkVariants, DownloadSource};
use super::environment::EnvironmentKeys;
use super::protocol::ProtocolKeys;
use crate::container::CellKind;
use crate::contest::PackageKeys;

/// A string with its source span, for error messages.
pub(super) type SpannedString = Spanned<String>;
/// The test tiers that each named score requires.
pub(super) type ManifestScores = BTreeMap<SpannedString, Spanned<Vec<Tier>>>;

/// The top level of the file. It repeats the keys of [`LayoutKeys`] because serde's `flatten` loses source spans.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct BenchmarkManifest {
    pub(super) title: Option<SpannedString>,
    pub(super) license: Option<String>,
    pub(super) citation: Option<String>,
    pub(super) download: Option<DownloadSource>,
    pub(super) environment: Option<EnvironmentKeys>,
    #[serde(default)]
    pub(super) variants: BenchmarkVariants,
    pub(super) protocol: Option<ProtocolKeys>,
    pub(super) packages: Option<PackageKeys>,
    pub(super) faulty: Option<SpannedString>,
    pub(super) wordings: Option<SpannedString>,
    pub(super) id_prefix: Option<SpannedString>,
    #[serde(default)]
    pub(super) splits: BTreeMap<String, [u32; 2]>,
    pub(super) format: Option<SpannedString>,
    recognize: Option<RecognitionRule>,
    #[serde(default)]
    nested: Vec<NameList>,
    #[serde(default)]
    forms: Vec<FormKeys>,
    fields: Spanned<FieldKeys>,
    /// Only a benchmark of contest packages has none.
    pub(super) tests: Option<Spanned<Vec<Spanned<TestKeys>>>>,
    #[serde(default)]
    judging: JudgingKeys,
    #[serde(default)]
    scores: ManifestScores,
    pub(super) base: Option<BaseKeys>,
    #[serde(default)]
    pub(super) layouts: BTreeMap<SpannedString, LayoutKeys>,
}

impl BenchmarkManifest {
    /// Returns the layout that the top-level keys of the file describe.
    pub(super) fn main_layout(&self) -> LayoutKeys {
        LayoutKeys {
            format: self.format.clone(),
            recognize: self.recognize.clone(),
            nested: self.nested.clone(),
            forms: self.forms.clone(),
            fields: self.fields.clone(),
            tests: self.tests.clone().unwrap_or(Spanned::new(0..0, Vec::new())),
            judging: self.judging.clone(),
            scores: self.scores.clone(),
            base: None,
        }
    }
}

/// One row format, with its rules.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LayoutKeys {
    pub(super) format: Option<SpannedString>,
    pub(super) recognize: Option<RecognitionRule>,
    #[serde(default)]
    pub(super) nested: Vec<NameList>,
    #[serde(default)]
    pub(super) forms: Vec<FormKeys>,
    pub(super) fields: Spanned<FieldKeys>,
    pub(super) tests: Spanned<Vec<Spanned<TestKeys>>>,
    #[serde(default)]
    pub(super) judging: JudgingKeys,
    #[serde(default)]
    pub(super) scores: ManifestScores,
    pub(super) base: Option<BaseKeys>,
}

/// An entry of `forms`: the keys that replace those of a layout for some of its rows.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FormKeys {
    pub(super) when: SpannedString,
    nested: Option<Vec<NameList>>,
    function: Option<Spanned<NameList>>,
    class: Option<SpannedString>,
    tests: Option<Spanned<Vec<Spanned<TestKeys>>>>,
    harness: Option<Spanned<NameList>>,
    call: Option<SpannedString>,
    forgeable: Option<bool>,
}

impl FormKeys {
    /// Returns the keys of `layout` with those of this form in their places.
    pub(super) fn applied_to(&self, layout: &LayoutKeys) -> LayoutKeys {
        let form = self.clone();
        let mut keys = layout.clone();

        let fields = keys.fields.get_mut();
        fields.function = form.function.or(fields.function.take());
        fields.class = form.class.or(fields.class.take());

        let judging = &mut keys.judging;
        judging.harness = form.harness.or(judging.harness.take());
        judging.call = form.call.or(judging.call.take());
        judging.forgeable = form.forgeable.unwrap_or(judging.forgeable);

        keys.nested = form.nested.unwrap_or(keys.nested);
        keys.tests = form.tests.unwrap_or(keys.tests);
        keys
    }
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RecognitionRule {
    pub(super) when: SpannedString,
    #[serde(default)]
    pub(super) priority: i32,
    #[serde(default)]
    pub(super) suggest_only: bool,
    pub(super) comparator: Option<SpannedString>,
}

/// The `[fields]` table.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct FieldKeys {
    pub(super) id: Option<Spanned<NameList>>,
    #[serde(default)]
    pub(crate) numbered: bool,
    pub(super) statement: Spanned<NameList>,
    /// Whether the statements differ from those of the published scores.
    #[serde(default)]
    pub(super) altered: bool,
    pub(super) suffix: Option<Spanned<NameList>>,
    pub(super) language: Option<Spanned<NameList>>,
    pub(super) function: Option<Spanned<NameList>>,
    pub(super) class: Option<SpannedString>,
    pub(super) solution: Option<Spanned<NameList>>,
    pub(super) incorrect_solution: Option<Spanned<NameList>>,
    pub(super) difficulty: Option<Spanned<NameList>>,
    pub(super) files: Option<Spanned<NameList>>,
    pub(crate) starter_code: Option<String>,
    pub(crate) solutions: Option<String>,
    pub(crate) incorrect_solutions: Option<String>,
    pub(crate) checker: Option<String>,
    pub(crate) time_limit: Option<String>,
    pub(crate) time_limit_ms: Option<String>,
    pub(crate) memory_limit_bytes: Option<String>,
    pub(crate) memory_limit_mib: Option<String>,
    pub(crate) time_limit_words: Option<String>,
    pub(crate) memory_limit_words: Option<String>,
    pub(crate) date: Option<String>,
    #[serde(default = "usual_tags")]
    pub(crate) tags: NameList,
    /// The fields whose tests the benchmark leaves out on purpose.
    #[serde(default)]
    pub(crate) omitted_tests: Vec<String>,
    /// How to read those columns of a sheet for which the other keys leave it open.
    #[serde(default)]
    pub(crate) cells: BTreeMap<String, CellKind>,
}

impl FieldKeys {
    /// Returns the optional fields that are only read when a problem is fully unpacked.
    pub(crate) fn plain(&self) -> impl Iterator<Item = &str> {
        let plain = [
            &self.starter_code,
            &self.solutions,
            &self.incorrect_solutions,
            &self.checker,
            &self.time_limit,
            &self.time_limit_ms,
            &self.memory_limit_bytes,
            &self.memory_limit_mib,
            &self.time_limit_words,
            &self.memory_limit_words,
        ];
        plain.into_iter().filter_map(Option::as_deref)
    }
}

fn usual_tags() -> NameList {
    NameList(vec!["tags".to_owned()])
}

/// An entry of `tests`.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TestKeys {
    pub(super) tier: Option<Tier>,
    pub(super) field: Option<String>,
    pub(super) each: Option<String>,
    pub(super) code: Option<Spanned<NameList>>,
    pub(super) input: Option<NameList>,
    pub(super) output: Option<NameList>,
    #[serde(default)]
    pub(super) packed: bool,
    #[serde(default)]
    pub(super) optional: bool,
    pub(super) scored: Option<bool>,
    pub(super) if_missing: Option<String>,
}

/// The `[judging]` table.
#[derive(Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct JudgingKeys {
    pub(super) comparator: Option<SpannedString>,
    pub(super) time_limit: Option<SpannedString>,
    pub(super) round_time_limit: Option<SpannedString>,
    pub(super) time_limit_flag: TimeLimitScope,
    pub(super) memory_limit: Option<SpannedString>,
    pub(super) checker: Option<SpannedString>,
    pub(super) interactor: Option<SpannedString>,
    pub(super) preamble: Option<SpannedString>,
    pub(super) harness: Option<Spanned<NameList>>,
    pub(super) files: Option<NameList>,
    pub(super) call: Option<SpannedString>,
    pub(super) separate: Option<bool>,
    pub(super) forgeable: bool,
    pub(super) usual_packages: Vec<SpannedString>,
    pub(super) check_references: bool,
    pub(super) count_harness_idioms: bool,
    pub(super) harness_revision: u32,
}

/// The `[base]` table.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct BaseKeys {
    pub(super) language: Option<SpannedString>,
    pub(super) prompt: Spanned<NameList>,
    pub(super) prefix: Option<Spanned<NameList>>,
    pub(super) stop: Option<Spanned<Vec<String>>>,
    pub(super) row_stop: Option<Spanned<NameList>>,
}

/// A single string, or a non-empty list of strings.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct NameList(pub(crate) Vec<String>);

impl<'de> Deserialize<'de> for NameList {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NamesVisitor)
    }
}

struct NamesVisitor;

impl<'de> Visitor<'de> for NamesVisitor {
    type Value = NameList;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, or an array of at least one string")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<NameList, E> {
        Ok(NameList(vec![text.to_owned()]))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<NameList, A::Error> {
        let names = Vec::deserialize(de::value::SeqAccessDeserializer::new(items))?;
        if names.is_empty() {
            return Err(de::Error::invalid_length(0, &self));
        }
        Ok(NameList(names))
    }
}
