//! Rows that a client embeds in its requests. Each is read as if it were the only row in a file.

use std::sync::Arc;

use crate::benchmark::layout_of;
use crate::error::{RowError, known_benchmarks, listed};
use crate::parse::{ParseError, parse};
use crate::rows::InflationBudget;
use crate::value::RowValue;
use crate::{Benchmark, RowLayout, UnpackedProblem};

/// An unprocessed row: either an object, or a string that contains a JSON object.
#[derive(Debug, Default)]
pub struct SentRow(RowValue);

/// Parses a request or a list of requests, and extracts the field `name` from each as a row. Returns the remaining JSON
/// and one row per request. Only the rows may use Python's JSON extensions, and numbers in the rows keep all their
/// digits.
///
/// # Errors
/// The error explains why the text is not valid JSON.
pub fn split(text: &str, name: &str) -> Result<(serde_json::Value, Vec<SentRow>), String> {
    let mut body = parse(text).map_err(|error| not_json(&error).to_string())?;
    let requests = match &mut body {
        RowValue::List(requests) => requests.as_mut_slice(),
        request => std::slice::from_mut(request),
    };
    let take = |request: &mut RowValue| match request {
        RowValue::Object(fields) => SentRow(fields.take(name).unwrap_or_default()),
        _ => SentRow::default(),
    };
    let rows = requests.iter_mut().map(take).collect();
    let rest = serde_json::from_str(&body.to_json());
    let rest = rest.map_err(|_| format!("NaN, infinite numbers and deep nesting are for `{name}` only"))?;
    Ok((rest, rows))
}

impl SentRow {
    /// Reads the row according to `benchmark`. If that is `None`, uses the built-in benchmark that recognises the row.
    /// Compressed and generated tests may expand to at most `bytes_max` bytes.
    ///
    /// # Errors
    /// The error identifies the unusable field. [`RowError::Inflated`] means that the tests are too large.
    pub fn read(
        self,
        benchmark: Option<&Benchmark>,
        bytes_max: u64,
    ) -> Result<(Arc<RowLayout>, UnpackedProblem), RowError> {
        let value = match self.0 {
            RowValue::Text(text) => parse(&text).map_err(|error| not_json(&error))?,
            value => value,
        };
        let RowValue::Object(row) = value else {
            return Err(RowError::NotObject { found: value.kind() });
        };
        let Some(layout) = layout_of(benchmark, &row) else {
            return Err(RowError::Refused(format!(
                "no benchmark has rows with the fields {}; known are the rows of {}",
                listed(&Vec::from_iter(row.names().map(str::to_owned))),
                known_benchmarks()
            )));
        };
        layout.head(&row, 1)?;
        let unpacked = layout.read(row, 1, &mut InflationBudget { left: bytes_max })?;
        Ok((layout, unpacked))
    }
}

fn not_json(error: &ParseError) -> RowError {
    RowError::Json {
        position: error.position(),
        reason: error.reason,
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    const REQUESTS: &str = r#"[{"a": 1, "row": {"task_id": 1, "text": "", "code": "def f(): pass", "n": NaN,
        "test_list": ["assert f() == 1"]}}, 2]"#;

    #[test]
    fn rows_are_extracted_from_requests() {
        let (rest, rows) = split(REQUESTS, "row").unwrap();
        assert_eq!(rest, serde_json::json!([{"a": 1, "row": null}, 2]));
        let [row, none] = rows.try_into().unwrap();
        let (layout, unpacked) = row.read(None, 1_000).unwrap();
        assert_eq!(
            (&*layout.title, unpacked.problem.task.entry_point()),
            ("MBPP", Some("f"))
        );
        assert_eq!(none.read(None, 1_000), Err(RowError::NotObject { found: "null" }));
        assert!(split(REQUESTS, "a").is_err());
    }

    #[test]
    fn oversized_tests_are_rejected() {
        let row = split(REQUESTS, "row").unwrap().1.remove(0);
        assert_eq!(row.read(None, 10), Err(RowError::Inflated));
    }
}
