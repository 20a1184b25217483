//! Turns the specification that an earlier release has stored into today's form.
//!
//! This happens in memory. The stored blob is never rewritten, because records name its digest.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::RunSpec;
use crate::record::RunRecord;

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
