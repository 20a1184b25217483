//! The key `extends`, with which a user's `benchmark.toml` inherits the keys of a built-in one.
//!
//! The two files are merged before their keys are checked. Inherited keys get an empty span, since an error cannot point
//! to them. That span also tells later steps which files and tests are built in.

use std::ops::Range;

use roundhouse_text::quote::quoted;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::Benchmark;
use super::error::ManifestError;
use super::files::MANIFEST;

/// The span of an inherited key.
pub(super) const INHERITED: Range<usize> = 0..0;

/// The keys that describe a benchmark's published data, and not its rules.
const DATA_KEYS: [&str; 4] = ["title", "license", "citation", "download"];
/// The keys that a variant inherits from the variant of the same name.
const VARIANT_KEYS: [&str; 5] = ["protocol", "examples", "checkers", "since", "until"];
/// The top-level keys that also apply to the other inherited layouts.
const LAYOUT_KEYS: [&str; 4] = ["fields", "tests", "judging", "scores"];
/// The lists that grow instead of being replaced.
const GROWING_KEYS: [&str; 2] = ["tests", "omitted_tests"];

/// Replaces `extends` with the keys that it stands for. Returns the extended benchmark, if there is one.
pub(super) fn resolve(own: &mut DeTable<'_>) -> Result<Option<&'static Benchmark>, ManifestError> {
    let Some(key) = own.remove("extends") else {
        return Ok(None);
    };
    let name = key.get_ref().as_str();
    let Some(extended) = name.and_then(Benchmark::named) else {
        let found = name.map_or_else(|| "no text".to_owned(), quoted);
        let reason = format!("expected the name of a built-in benchmark, found {found}");
        return Err(ManifestError::at(&key, reason));
    };

    let built_in = DeTable::parse(&extended.files()[MANIFEST])?;
    let mut merged = as_inherited(built_in.into_inner());
    retain(&mut merged, |key| !DATA_KEYS.contains(&key));
    keep_namesakes(&mut merged, own);
    extend_layouts(&mut merged, own);

    merge(&mut merged, std::mem::take(own));
    *own = merged;
    Ok(Some(extended))
}

/// Keeps only the rules of those inherited variants whose names the user's file has too.
fn keep_namesakes(inherited: &mut DeTable<'_>, own: &DeTable<'_>) {
    let Some(DeValue::Table(variants)) = inherited.get_mut("variants").map(Spanned::get_mut) else {
        return;
    };
    let own_variants = own.get("variants").and_then(|value| value.get_ref().as_table());
    retain(variants, |name| {
        own_variants.is_some_and(|own| own.contains_key(name))
    });

    for (_, variant) in variants {
        if let DeValue::Table(keys) = variant.get_mut() {
            retain(keys, |key| VARIANT_KEYS.contains(&key));
        }
    }
}

/// Applies the user's keys to the inherited layouts and forms, which would otherwise ignore them.
fn extend_layouts<'i>(inherited: &mut DeTable<'i>, own: &DeTable<'i>) {
    let own_keys = |names: &[&str]| {
        let mut keys = own.clone();
        retain(&mut keys, |key| names.contains(&key));
        keys
    };

    if let Some(DeValue::Table(layouts)) = inherited.get_mut("layouts").map(Spanned::get_mut) {
        for (_, layout) in layouts {
            if let DeValue::Table(keys) = layout.get_mut() {
                merge(keys, own_keys(&LAYOUT_KEYS));
            }
        }
    }

    if let Some(DeValue::Array(forms)) = inherited.get_mut("forms").map(Spanned::get_mut) {
        for form in forms.iter_mut() {
            if let DeValue::Table(keys) = form.get_mut()
                && keys.contains_key("tests")
            {
                merge(keys, own_keys(&["tests"]));
            }
        }
    }
}

/// Puts the user's keys in place of the inherited ones. Tables are merged key by key.
fn merge<'i>(inherited: &mut DeTable<'i>, own: DeTable<'i>) {
    for (key, value) in own {
        let span = value.span();
        let grows = GROWING_KEYS.contains(&key.get_ref().as_ref());
        let earlier = inherited.remove(&key).map(Spanned::into_inner);
        let merged = match (earlier, value.into_inner()) {
            (Some(DeValue::Table(mut table)), DeValue::Table(own_table)) => {
                merge(&mut table, own_table);
                DeValue::Table(table)
            }
            (Some(DeValue::Array(items)), DeValue::Array(more)) if grows => {
                DeValue::Array(items.into_iter().chain(more).collect())
            }
            (_, own_value) => own_value,
        };
        inherited.insert(key, Spanned::new(span, merged));
    }
}

fn as_inherited(table: DeTable<'_>) -> DeTable<'_> {
    let entries = table.into_iter();
    entries
        .map(|(key, value)| (Spanned::new(INHERITED, key.into_inner()), inherited_value(value)))
        .collect()
}

fn inherited_value(value: Spanned<DeValue<'_>>) -> Spanned<DeValue<'_>> {
    let value = match value.into_inner() {
        DeValue::Table(table) => DeValue::Table(as_inherited(table)),
        DeValue::Array(items) => DeValue::Array(items.into_iter().map(inherited_value).collect()),
        plain => plain,
    };
    Spanned::new(INHERITED, value)
}

/// Stands in for the table's own method, which does not take keys with spans.
fn retain(table: &mut DeTable<'_>, is_kept: impl Fn(&str) -> bool) {
    let entries = std::mem::take(table).into_iter();
    *table = entries.filter(|(key, _)| is_kept(key.get_ref())).collect();
}
