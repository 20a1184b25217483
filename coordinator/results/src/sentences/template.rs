//! Sentences with placeholders. The number of placeholders is part of a sentence's type, so the compiler checks each
//! call of [`fill`], and that both languages take the same number of values.

use std::fmt::{self, Display};

use roundhouse_proto::amounts::plural;
use serde::Serialize;

/// A sentence with `N` placeholders.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Template<const N: usize>(&'static str);

impl<const N: usize> Template<N> {
    /// # Panics
    /// Panics if `text` has another number of placeholders. In a table, that is an error of the build.
    pub(super) const fn new(text: &'static str) -> Self {
        assert!(
            placeholder_count(text) == N,
            "a sentence needs the same number of placeholders in both languages"
        );
        Self(text)
    }

    /// Returns the text around the placeholders, which is `N + 1` parts.
    pub(super) fn parts(self) -> impl Iterator<Item = &'static str> {
        self.0.split("{}")
    }
}

impl<const N: usize> fmt::Debug for Template<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.0, f)
    }
}

/// Replaces each `{}` in the template with the next value. Braces inside a value are not interpreted.
///
/// `{s}` becomes a plural "s" if the preceding value calls for one, as in `{} slot{s}`.
pub fn fill<const N: usize>(template: Template<N>, values: &[&dyn Display; N]) -> String {
    fill_unchecked(template.0, values)
}

/// Like [`fill`], for the HTML templates, which the compiler does not read. A test checks their calls.
pub(crate) fn fill_unchecked(template: &str, values: &[&dyn Display]) -> String {
    let mut parts = template.split("{}");
    let mut text = parts.next().unwrap_or_default().to_owned();

    for (value, part) in values.iter().zip(parts) {
        let value = value.to_string();
        text.push_str(&value);
        text.push_str(&part.replace("{s}", plural(&value, "", "s")));
    }
    text
}

/// Counts the occurrences of `{}`.
pub const fn placeholder_count(text: &str) -> usize {
    let mut rest = text.as_bytes();
    let mut count = 0;
    while let [_, after @ ..] = rest {
        if let [b'{', b'}', ..] = rest {
            count += 1;
        }
        rest = after;
    }
    count
}

/// Chooses the type of a table's entry with `N` placeholders.
#[derive(Debug)]
pub struct Placeholders<const N: usize>;

/// The choice of [`Placeholders`].
pub trait EntryType {
    /// Plain text if there is no placeholder, and a [`Template`] otherwise.
    type Entry;
}

impl EntryType for Placeholders<0> {
    type Entry = &'static str;
}

impl Placeholders<0> {
    pub(super) const fn entry(text: &'static str) -> &'static str {
        Template::<0>::new(text).0
    }
}

macro_rules! template_entries {
    ($($count:literal)+) => {$(
        impl EntryType for Placeholders<$count> {
            type Entry = Template<$count>;
        }

        impl Placeholders<$count> {
            pub(super) const fn entry(text: &'static str) -> Template<$count> {
                Template::new(text)
            }
        }
    )+};
}
template_entries!(1 2 3 4 5);
