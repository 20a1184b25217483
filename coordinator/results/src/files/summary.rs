//! Parses summary.json. Every reader of that file goes through this module.

mod upgrade;

use std::io::Read;

use serde::de::{self, DeserializeOwned, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer as _, Serialize};
use serde_json::Value;

use crate::model::summary::{ProblemResult, SCHEMA_VERSION, SummaryDocument};

/// The file name of the summary.
pub const SUMMARY_FILE: &str = "summary.json";

/// The complete file. A reader that keeps less of each result converts it to its own `R`.
#[derive(Serialize, Deserialize)]
pub(crate) struct SummaryFile<R = ProblemResult, S = SummaryDocument> {
    pub(crate) summary: S,
    #[serde(default = "Vec::new")]
    pub(crate) results: Vec<R>,
}

impl SummaryFile {
    /// Parses the whole file, and upgrades it to today's form.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, SummaryError> {
        let mut file = Self::parse_as_stored(bytes)?;
        file.upgrade();
        Ok(file)
    }
}

impl<R: DeserializeOwned> SummaryFile<R> {
    /// Parses the whole file. The caller must upgrade it.
    pub(super) fn parse_as_stored(bytes: &[u8]) -> Result<Self, SummaryError> {
        match serde_json::from_slice(bytes) {
            Ok(SummaryFile { summary, results }) => Ok(Self {
                summary: SummaryDocument::from_json(summary)?,
                results,
            }),
            Err(error) => {
                // A newer file may have a different structure, so its version is the better explanation.
                SummaryDocument::read(bytes)?;
                Err(SummaryError::Shape(error))
            }
        }
    }
}

/// Why summary.json cannot be read.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum SummaryError {
    /// The file does not have the expected structure.
    #[error("read summary.json")]
    Shape(#[from] serde_json::Error),
    /// The file was written by a newer release.
    #[error(
        "summary.json has schema version {found}, but this program knows versions up to {SCHEMA_VERSION}"
    )]
    Newer { found: u64 },
}

impl SummaryDocument {
    /// Reads a run's statistics from summary.json, without reading the results that follow them.
    ///
    /// # Errors
    /// Fails if the file is not a valid summary.json or was written by a newer release.
    pub fn read(file: impl Read) -> Result<Self, SummaryError> {
        let mut summary = None;
        let parsed =
            serde_json::Deserializer::from_reader(file).deserialize_map(StatisticsVisitor(&mut summary));

        let mut summary = match (summary, parsed) {
            // The visitor stops the parser with an error once it has the summary.
            (Some(summary), _) => Self::from_json(summary)?,
            (None, Err(error)) => return Err(SummaryError::Shape(error)),
            (None, Ok(())) => return Err(SummaryError::Shape(de::Error::missing_field("summary"))),
        };
        summary.upgrade();
        Ok(summary)
    }

    fn from_json(summary: Value) -> Result<Self, SummaryError> {
        if let Some(found) = summary["schema_version"].as_u64()
            && found > SCHEMA_VERSION
        {
            return Err(SummaryError::Newer { found });
        }

        // A default for these keys would be a made-up score.
        if let Some(key) = ["passed", "total"].into_iter().find(|key| summary[key].is_null()) {
            return Err(SummaryError::Shape(de::Error::missing_field(key)));
        }

        Ok(serde_json::from_value(summary)?)
    }
}

/// Captures the value of the `summary` key, then aborts parsing by returning an error.
struct StatisticsVisitor<'f>(&'f mut Option<Value>);

impl<'de> Visitor<'de> for StatisticsVisitor<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut keys: A) -> Result<(), A::Error> {
        while let Some(key) = keys.next_key::<String>()? {
            if key == "summary" {
                *self.0 = Some(keys.next_value()?);
                return Err(de::Error::custom("the rest is not read"));
            }
            keys.next_value::<IgnoredAny>()?;
        }
        Ok(())
    }
}
