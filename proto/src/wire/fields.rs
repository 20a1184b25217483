//! Functions that each read and validate one field of a wire message. Their errors identify the field and the message.
//!
//! These functions also handle messages that have no domain type, such as requests to the `ControlPlane` service.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use uuid::Uuid;

use super::WireError;
use super::bounds::{DIGESTS_MAX, NAME_MAX_BYTES, NOTES_MAX, REASON_MAX_BYTES, TEXT_MAX_BYTES};
use crate::comparator::Comparator;
use crate::digest::Digest;
use crate::task::{TaskType, TestSeparation};

/// Reads the fields of a message. Holds the message's name for use in errors.
#[derive(Clone, Copy, Debug)]
pub struct FieldReader(&'static str);

impl FieldReader {
    /// Creates a reader for the message named `message`.
    pub const fn new(message: &'static str) -> Self {
        Self(message)
    }

    /// Returns the error for a field with an invalid value.
    pub fn refuse(self, field: &str, expected: impl fmt::Display, got: impl fmt::Display) -> WireError {
        WireError::Field {
            message: self.0,
            field: field.to_owned(),
            expected: expected.to_string(),
            got: got.to_string(),
        }
    }

    /// Returns the error for a missing field.
    pub fn missing(self, field: &str) -> WireError {
        self.refuse(field, "a value", "none")
    }

    /// Reads a required nested message.
    ///
    /// # Errors
    /// Fails if the message is missing or invalid.
    pub fn required<W, D>(self, field: &str, part: Option<W>) -> Result<D, WireError>
    where
        D: TryFrom<W, Error = WireError>,
    {
        self.optional(field, part)?.ok_or_else(|| self.missing(field))
    }

    /// Reads an optional nested message.
    ///
    /// # Errors
    /// Fails if the message is invalid.
    pub fn optional<W, D>(self, field: &str, part: Option<W>) -> Result<Option<D>, WireError>
    where
        D: TryFrom<W, Error = WireError>,
    {
        part.map(|part| self.part(field, part)).transpose()
    }

    /// Reads a nested message.
    ///
    /// # Errors
    /// Fails if the message is invalid.
    pub fn part<W, D>(self, field: &str, part: W) -> Result<D, WireError>
    where
        D: TryFrom<W, Error = WireError>,
    {
        D::try_from(part).map_err(|error| error.inside(self.0, field))
    }

    /// Reads an optional nested message, and returns the default value if it is missing.
    pub(super) fn or_default<W, D>(self, field: &str, part: Option<W>) -> Result<D, WireError>
    where
        D: TryFrom<W, Error = WireError> + Default,
    {
        Ok(self.optional(field, part)?.unwrap_or_default())
    }

    /// Reads a required `oneof`. In an error's field path, the variant appears as a field of this message.
    pub(super) fn oneof<W, D>(self, field: &str, variant: Option<W>) -> Result<D, WireError>
    where
        D: TryFrom<W, Error = WireError>,
    {
        self.part("", variant.ok_or_else(|| self.missing(field))?)
    }

    /// Reads one variant of a `oneof`. `name` is the variant's name in the generated code.
    pub(super) fn variant<D>(
        name: &'static str,
        read: impl FnOnce(Self) -> Result<D, WireError>,
    ) -> Result<D, WireError> {
        // The schema spells the variant's name in snake case.
        read(Self(name)).map_err(|error| error.inside(name, &snake_case(name)))
    }

    /// Reads a list of nested messages.
    ///
    /// # Errors
    /// Fails if there are more than `count_max` messages, or if any is invalid.
    pub fn each<W, D>(self, field: &str, parts: Vec<W>, count_max: usize) -> Result<Vec<D>, WireError>
    where
        D: TryFrom<W, Error = WireError>,
    {
        self.bounded(field, parts.len(), count_max, "entries")?;
        let read =
            |(i, part)| D::try_from(part).map_err(|error| error.inside(self.0, &format!("{field}[{i}]")));
        parts.into_iter().enumerate().map(read).collect()
    }

    /// Reads a list of key-value pairs with unique keys.
    ///
    /// # Errors
    /// Fails if there are more than `count_max` pairs, any pair is invalid, or a key is duplicated.
    pub fn map<W, K, V>(
        self,
        field: &str,
        parts: Vec<W>,
        count_max: usize,
    ) -> Result<BTreeMap<K, V>, WireError>
    where
        (K, V): TryFrom<W, Error = WireError>,
        K: Ord,
    {
        let pairs: Vec<(K, V)> = self.each(field, parts, count_max)?;

        let mut map = BTreeMap::new();
        for (i, (key, value)) in pairs.into_iter().enumerate() {
            if map.insert(key, value).is_some() {
                return Err(self.refuse(&format!("{field}[{i}]"), "each key once", "one again"));
            }
        }
        Ok(map)
    }

    /// Reads a list of strings of at most `bytes_max` bytes each.
    ///
    /// # Errors
    /// Fails if there are more than `count_max` strings, or if any is too long.
    pub fn texts(
        self,
        field: &str,
        texts: Vec<String>,
        count_max: usize,
        bytes_max: usize,
    ) -> Result<Vec<String>, WireError> {
        self.bounded(field, texts.len(), count_max, "entries")?;
        for (i, text) in texts.iter().enumerate() {
            if text.len() > bytes_max {
                self.bounded(&format!("{field}[{i}]"), text.len(), bytes_max, "bytes")?;
            }
        }
        Ok(texts)
    }

    /// Reads a list of at most [`NOTES_MAX`] informational strings.
    pub(super) fn notes(self, field: &str, texts: Vec<String>) -> Result<Vec<String>, WireError> {
        self.texts(field, texts, NOTES_MAX, REASON_MAX_BYTES)
    }

    /// Reads an enum value from its wire number.
    ///
    /// # Errors
    /// Fails if the value is missing or unknown to this build.
    pub fn choice<W, D>(self, field: &str, number: i32) -> Result<D, WireError>
    where
        W: TryFrom<i32> + Default,
        D: TryFrom<W, Error = WireError>,
    {
        // The default variant means that the field is unset. The conversion rejects it with an error that lists the
        // valid values.
        let word = W::try_from(number).unwrap_or_default();
        self.part(field, word).map_err(|mut error| {
            if let WireError::Field { got, .. } = &mut error {
                *got = number.to_string();
            }
            error
        })
    }

    /// Reads a digest.
    ///
    /// # Errors
    /// Fails if the value is not 32 bytes long.
    pub fn digest(self, field: &str, bytes: impl AsRef<[u8]>) -> Result<Digest, WireError> {
        self.array(field, bytes.as_ref()).map(Digest)
    }

    /// Reads an optional digest.
    ///
    /// # Errors
    /// Fails if the value is not 32 bytes long.
    pub fn optional_digest(self, field: &str, bytes: Option<&Bytes>) -> Result<Option<Digest>, WireError> {
        bytes.map(|bytes| self.digest(field, bytes)).transpose()
    }

    /// Reads a list of digests.
    ///
    /// # Errors
    /// Fails if there are more than [`DIGESTS_MAX`] digests, or if any is not 32 bytes long.
    pub fn digests(self, field: &str, all: &[Bytes]) -> Result<Vec<Digest>, WireError> {
        self.bounded(field, all.len(), DIGESTS_MAX, "entries")?;
        all.iter()
            .enumerate()
            .map(|(i, bytes)| self.digest(&format!("{field}[{i}]"), bytes))
            .collect()
    }

    /// Reads a UUID.
    ///
    /// # Errors
    /// Fails if the value is not 16 bytes long.
    pub fn uuid(self, field: &str, bytes: &Bytes) -> Result<Uuid, WireError> {
        self.array(field, bytes).map(Uuid::from_bytes)
    }

    fn array<const N: usize>(self, field: &str, bytes: &[u8]) -> Result<[u8; N], WireError> {
        <[u8; N]>::try_from(bytes).map_err(|_| self.refuse(field, format_args!("{N} bytes"), bytes.len()))
    }

    /// Reads a name, version or label of at most [`NAME_MAX_BYTES`] bytes.
    ///
    /// # Errors
    /// Fails if the text is too long.
    pub fn name(self, field: &str, text: String) -> Result<String, WireError> {
        self.bounded(field, text.len(), NAME_MAX_BYTES, "bytes")?;
        Ok(text)
    }

    /// Reads an optional name.
    ///
    /// # Errors
    /// Fails if the name is too long.
    pub fn optional_name(self, field: &str, text: Option<String>) -> Result<Option<String>, WireError> {
        text.map(|text| self.name(field, text)).transpose()
    }

    /// Reads a task type from the fields `entry_point`, `harness`, `separate` and `joined_open_braces`.
    ///
    /// # Errors
    /// Fails if the entry point is too long, or if `harness` or `separate` is set without an entry point. Also fails if
    /// a joined task (whose program and test share one source file) has an entry point or more than 255 open braces.
    pub fn task<H>(
        self,
        entry_point: Option<String>,
        harness: Option<H>,
        separation: TestSeparation,
        joined_open_braces: Option<u32>,
    ) -> Result<TaskType<H>, WireError> {
        if entry_point.is_none() && (harness.is_some() || separation == TestSeparation::Separate) {
            return Err(self.missing("entry_point"));
        }

        if let Some(braces) = joined_open_braces {
            return match u8::try_from(braces) {
                Ok(open_braces) if entry_point.is_none() => Ok(TaskType::Joined { open_braces }),
                _ => Err(self.refuse("joined_open_braces", "at most 255, and no `entry_point`", braces)),
            };
        }

        let entry_point = self.optional_name("entry_point", entry_point)?;
        Ok(TaskType::from_entry_point(entry_point, harness).with_separation(separation))
    }

    /// Reads informational text of at most [`REASON_MAX_BYTES`] bytes.
    ///
    /// # Errors
    /// Fails if the text is too long.
    pub fn reason(self, field: &str, text: String) -> Result<String, WireError> {
        self.bounded(field, text.len(), REASON_MAX_BYTES, "bytes")?;
        Ok(text)
    }

    /// Reads a statement, program or output of at most [`TEXT_MAX_BYTES`] bytes.
    ///
    /// # Errors
    /// Fails if the text is too long.
    pub fn text(self, field: &str, text: String) -> Result<String, WireError> {
        self.bounded(field, text.len(), TEXT_MAX_BYTES, "bytes")?;
        Ok(text)
    }

    /// Reads a comparator from its name and options.
    ///
    /// # Errors
    /// Fails if the comparator is unknown.
    pub fn comparator(self, field: &str, text: &str) -> Result<Comparator, WireError> {
        self.bounded(field, text.len(), NAME_MAX_BYTES, "bytes")?;
        text.parse()
            .map_err(|_| self.refuse(field, "the name of a comparator", format_args!("`{text}`")))
    }

    /// Reads a number that may be zero.
    ///
    /// # Errors
    /// Fails if the value exceeds `u32::MAX`.
    pub fn number(self, field: &str, value: u64) -> Result<u32, WireError> {
        self.narrow(field, value, 0)
    }

    /// Reads a number that must be at least 1.
    ///
    /// # Errors
    /// Fails if the value is 0 or exceeds `u32::MAX`.
    pub fn number_from_1(self, field: &str, value: u64) -> Result<u32, WireError> {
        self.narrow(field, value, 1)
    }

    /// Reads a `u32` or `u64` that must be at least `least`.
    pub(super) fn at_least<N>(self, field: &str, value: u64, least: N) -> Result<N, WireError>
    where
        N: TryFrom<u64> + Copy + PartialOrd + fmt::Display,
    {
        match N::try_from(value) {
            Ok(number) if number >= least => Ok(number),
            Ok(_) => Err(self.refuse(field, format_args!("at least {least}"), value)),
            Err(_) => Err(self.refuse(field, format_args!("0 to {}", u32::MAX), value)),
        }
    }

    /// Reads a number that must be at most `most`.
    pub(super) fn at_most(self, field: &str, value: u64, most: u32) -> Result<u32, WireError> {
        let number = self.number(field, value)?;
        if number > most {
            return Err(self.refuse(field, format_args!("at most {most}"), number));
        }
        Ok(number)
    }

    /// Converts a number to a smaller type. `range` describes the valid values in the error.
    pub(super) fn fitting<W, N>(self, field: &str, value: W, range: &str) -> Result<N, WireError>
    where
        W: TryInto<N> + Copy + fmt::Display,
    {
        value.try_into().map_err(|_| self.refuse(field, range, value))
    }

    fn narrow(self, field: &str, value: u64, least: u32) -> Result<u32, WireError> {
        match u32::try_from(value) {
            Ok(number) if number >= least => Ok(number),
            _ => Err(self.refuse(field, format_args!("{least} to {}", u32::MAX), value)),
        }
    }

    /// Reads a signed number.
    ///
    /// # Errors
    /// Fails if the value does not fit in 32 bits.
    pub fn signed(self, field: &str, value: i64) -> Result<i32, WireError> {
        i32::try_from(value)
            .map_err(|_| self.refuse(field, format_args!("{} to {}", i32::MIN, i32::MAX), value))
    }

    /// Reads a floating-point number in `0..=most`.
    ///
    /// # Errors
    /// Fails if the value is out of range or NaN.
    pub fn fraction(self, field: &str, value: f64, most: f64) -> Result<f64, WireError> {
        if (0.0..=most).contains(&value) {
            Ok(value)
        } else {
            Err(self.refuse(field, format_args!("0 to {most}"), value))
        }
    }

    /// Checks the version of a stored encoding.
    ///
    /// # Errors
    /// Fails if the version differs from `known`.
    pub fn version(self, got: u64, known: u64) -> Result<(), WireError> {
        if got == known {
            Ok(())
        } else {
            Err(self.refuse("version", known, got))
        }
    }

    /// Checks a length against its limit. `what` is the unit shown in the error.
    ///
    /// # Errors
    /// Fails if the length exceeds the limit.
    pub fn bounded(self, field: &str, length: usize, most: usize, what: &str) -> Result<(), WireError> {
        if length <= most {
            Ok(())
        } else {
            Err(self.refuse(field, format_args!("at most {most} {what}"), length))
        }
    }
}

fn snake_case(camel_case: &str) -> String {
    let mut name = String::new();
    for letter in camel_case.chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}

/// Truncates informational text to [`REASON_MAX_BYTES`] bytes.
pub(super) fn cut(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(REASON_MAX_BYTES));
    text
}

/// The wire number of an enum value.
pub(super) fn number_of<D, W>(choice: D) -> i32
where
    W: From<D> + Into<i32>,
{
    W::from(choice).into()
}

/// Maps each variant of a domain enum to the identically named variant of the generated enum.
macro_rules! same_words {
    ($name:ident { $($variant:ident),+ $(,)? }) => {
        impl From<$name> for $crate::wire::v1::$name {
            fn from(word: $name) -> Self {
                match word {
                    $($name::$variant => Self::$variant,)+
                }
            }
        }

        impl TryFrom<$crate::wire::v1::$name> for $name {
            type Error = $crate::wire::WireError;
            fn try_from(word: $crate::wire::v1::$name) -> Result<Self, Self::Error> {
                match word {
                    $crate::wire::v1::$name::Unspecified => {
                        const KNOWN: &[&str] = &[$(stringify!($variant)),+];
                        let expected = format!("one of {}", KNOWN.join(", "));
                        Err($crate::wire::FieldReader::new(stringify!($name)).refuse("", expected, 0))
                    }
                    $($crate::wire::v1::$name::$variant => Ok(Self::$variant),)+
                }
            }
        }
    };
}
pub(super) use same_words;
