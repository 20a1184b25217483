//! Turns the specification that an earlier release has stored into today's form.
//!
//! This happens in memory. The stored blob is never rewritten, because records name its digest.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use roundhouse_proto::run::benchmark::{BenchmarkRules, ScoreTiers};
use roundhouse_proto::{ProblemSpec, Tier, is_default};
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use strum::VariantArray;

use super::{DataSet, RunSpec};
use crate::record::RunRecord;

impl RunSpec {
    /// Reads a specification that any release has stored.
    ///
    /// # Errors
    /// Fails if `text` is no specification.
    pub fn from_stored(text: &[u8]) -> serde_json::Result<Self> {
        let mut spec: Self = serde_json::from_slice(text)?;

        // The second pass over the text tells missing rules from empty ones. Few runs need it.
        if let Some(mut rules) = spec.data_set.rules_of_format()
            && serde_json::from_slice::<StoredKeys>(text)?
                .data_set
                .benchmark
                .is_none()
        {
            if !spec.problems.iter().any(separates_added_tests) {
                rules.scores.clear();
            }
            spec.data_set.benchmark = rules;
        }
        Ok(spec)
    }
}

impl DataSet {
    /// Returns the rules that follow from the format of the rows, if there are some and the data set has none. Releases
    /// up to 0.2 stored no rules.
    pub fn rules_of_format(&self) -> Option<BenchmarkRules> {
        if !is_default(&self.benchmark) {
            return None;
        }

        let format = self.format.split(' ').next().unwrap_or_default();
        let scores = if matches!(format, "humaneval_plus" | "mbpp_plus") {
            ScoreTiers::from([
                ("base".to_owned(), Tier::VARIANTS[..2].to_vec()),
                ("plus".to_owned(), Tier::VARIANTS.to_vec()),
            ])
        } else {
            ScoreTiers::new()
        };

        let rules = BenchmarkRules {
            scores,
            id_prefix: format.starts_with("mbpp").then(|| "Mbpp/".to_owned()),
            has_checkers: format == "code_contests_plus",
            counts_harness_idioms: format == "livecodebench",
            ..BenchmarkRules::default()
        };
        (!is_default(&rules)).then_some(rules)
    }
}

/// Shows whether a stored specification has the key `data_set.benchmark`.
#[derive(Deserialize)]
struct StoredKeys {
    data_set: DataSetKeys,
}

#[derive(Deserialize)]
struct DataSetKeys {
    benchmark: Option<IgnoredAny>,
}

/// Whether a problem keeps the benchmark's original tests apart from those added later, as named scores require.
fn separates_added_tests(problem: &ProblemSpec) -> bool {
    problem.tiers.len() > 1 && problem.tiers.iter().any(|(tier, _)| *tier == Tier::Generated)
}

/// Applies what a run's record says about how an earlier release has really begun the run.
pub(crate) fn apply_record(spec: &mut Arc<RunSpec>, record: &RunRecord) {
    // Release 0.6 ignored a hold.
    if spec.is_held && record.first_grant_ms.is_some() {
        Arc::make_mut(spec).is_held = false;
    }
    if record.has_former_limits {
        Arc::make_mut(spec).session.reasoning_max_tokens = None;
    }
}

/// Reads a part that releases up to 0.9 may have stored as `[TAG, PART]`. The tag says nothing that the part does not.
pub(super) fn without_tag<'de, P: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<P, D::Error> {
    deserializer.deserialize_any(PartVisitor(PhantomData))
}

/// Unlike an untagged enum, this visitor preserves the errors from the part's fields.
struct PartVisitor<P>(PhantomData<P>);

impl<'de, P: Deserialize<'de>> Visitor<'de> for PartVisitor<P> {
    type Value = P;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object, or an array of a tag and an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<P, A::Error> {
        P::deserialize(MapAccessDeserializer::new(map))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<P, A::Error> {
        seq.next_element::<IgnoredAny>()?;
        seq.next_element()?.ok_or_else(|| Error::invalid_length(1, &self))
    }
}
