//! The `--prices` file, which lists model prices in dollars per million tokens.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context;
use roundhouse_core::limits::pricing::{ModelPrice, PriceDays, PriceTable, PriceWindow};
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::text;
use serde::Deserialize;

use crate::request::calls::micros;

/// The JSON key that holds a per-token price in LiteLLM's published price list.
const LITELLM_KEY: &str = "input_cost_per_token";

/// An amount in millionths of a dollar, parsed from a JSON number that is in dollars.
#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "f64")]
struct MicroDollars(u64);

impl TryFrom<f64> for MicroDollars {
    type Error = String;
    fn try_from(dollars: f64) -> Result<Self, String> {
        micros(dollars).map(Self).ok_or_else(|| {
            format!("invalid price `{dollars}`; expected dollars per million tokens, at least 0")
        })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ListedPrice {
    input: MicroDollars,
    cached_input: Option<MicroDollars>,
    cache_write: Option<MicroDollars>,
    output: MicroDollars,
    #[serde(default)]
    windows: Vec<ListedWindow>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ListedWindow {
    utc: DailyTimeRange,
    #[serde(default)]
    days: PriceDays,
    input: MicroDollars,
    cached_input: Option<MicroDollars>,
    cache_write: Option<MicroDollars>,
    output: MicroDollars,
}

/// A time range such as `16:30-00:30`, stored as minutes since midnight.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct DailyTimeRange {
    from_min: u16,
    to_min: u16,
}

impl TryFrom<String> for DailyTimeRange {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        if let Some((from, to)) = text.split_once('-')
            && let Some(from_min) = minutes_since_midnight(from)
            && let Some(to_min) = minutes_since_midnight(to)
            && from_min != to_min
        {
            return Ok(Self { from_min, to_min });
        }

        Err(format!(
            "invalid hours `{text}`; expected `HH:MM-HH:MM` in UTC, such as `16:30-00:30`"
        ))
    }
}

/// Parses a time from `00:00` to `24:00`.
fn minutes_since_midnight(time: &str) -> Option<u16> {
    let (hours, minutes) = time.trim().split_once(':')?;
    let hours: u16 = hours.parse().ok()?;
    let minutes: u16 = minutes.parse().ok()?;

    let total = hours.checked_mul(60)?.checked_add(minutes)?;
    (minutes < 60 && total <= 24 * 60).then_some(total)
}

impl From<ListedWindow> for PriceWindow {
    fn from(window: ListedWindow) -> Self {
        let price = ListedPrice {
            input: window.input,
            cached_input: window.cached_input,
            cache_write: window.cache_write,
            output: window.output,
            windows: Vec::new(),
        };

        Self {
            days: window.days,
            from_min: window.utc.from_min,
            to_min: window.utc.to_min,
            price: price.into(),
        }
    }
}

impl From<ListedPrice> for ModelPrice {
    fn from(listed: ListedPrice) -> Self {
        Self {
            input: listed.input.0,
            cached_input: listed.cached_input.unwrap_or(listed.input).0,
            cache_write: listed.cache_write.map(|price| price.0),
            output: listed.output.0,
            windows: listed.windows.into_iter().map(PriceWindow::from).collect(),
        }
    }
}

/// Reads the prices from a file.
///
/// # Errors
/// Fails if the file cannot be read or is not a list of prices. The message includes the line number.
pub(super) fn read(path: &Path) -> anyhow::Result<PriceTable> {
    let context = || format!("read the prices in `{}`", path.display());
    let text = text::read(path).with_context(context)?;

    let listed: BTreeMap<String, ListedPrice> = serde_json::from_str(&text).map_err(|error| {
        let hint = if text.contains(LITELLM_KEY) {
            "these look like prices per token, as LiteLLM lists them; multiply them by a million, as in "
        } else {
            "give prices in dollars per million tokens, as in "
        };
        let example = r#"{"MODEL": {"input": 0.28, "cached_input": 0.028, "output": 0.42}}"#;
        Diagnostic::new(format!("{}: {error}", context())).hint(format!("{hint}`{example}`"))
    })?;

    Ok(listed
        .into_iter()
        .map(|(model, listed)| (model, listed.into()))
        .collect())
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    fn read_text(text: &[u8]) -> Result<PriceTable, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        let shown = file.path().display().to_string();
        read(file.path()).map_err(|error| format!("{error:#}").replace(&shown, "FILE"))
    }

    #[test]
    fn cache_write_and_time_window_prices_are_parsed() {
        let found = read_text(
            br#"{"m": {"input": 0.66, "cached_input": 0.022, "cache_write": 0.825, "output": 1.98, "windows": [
                {"utc": "01:00-04:00", "days": "weekdays", "input": 1.32, "output": 3.96},
                {"utc": "16:30-24:00", "input": 0, "cached_input": 0, "cache_write": 0, "output": 0}]}}"#,
        );
        let window = |days, from_min, to_min, price| PriceWindow {
            days,
            from_min,
            to_min,
            price,
        };
        let peak = ModelPrice {
            input: 1_320_000,
            cached_input: 1_320_000,
            output: 3_960_000,
            ..ModelPrice::default()
        };
        let free = ModelPrice {
            cache_write: Some(0),
            ..ModelPrice::default()
        };
        let price = ModelPrice {
            input: 660_000,
            cached_input: 22_000,
            cache_write: Some(825_000),
            output: 1_980_000,
            windows: vec![
                window(PriceDays::Weekdays, 60, 240, peak),
                window(PriceDays::All, 990, 1_440, free),
            ],
        };
        // The price round-trips through the format stored with the run.
        let stored = serde_json::to_vec(&price).unwrap();
        assert_eq!(serde_json::from_slice::<ModelPrice>(&stored).unwrap(), price);
        assert_eq!(found, Ok(PriceTable::from([("m".to_owned(), price)])));
    }

    #[test]
    fn price_from_release_0_1_0_round_trips() {
        let stored = r#"{"input":280000,"cached_input":28000,"output":420000}"#;
        let price: ModelPrice = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&price).unwrap(), stored);
    }

    #[test]
    fn byte_order_mark_and_crlf_are_accepted() {
        let text = "{\r\n\"m\": {\"input\": 1, \"output\": 2}\r\n}\r\n";
        let utf16 = format!("\u{feff}{text}");
        let utf16: Vec<u8> = utf16.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let found = read_text(text.as_bytes());
        assert!(found.is_ok());
        assert_eq!(read_text(format!("\u{feff}{text}").as_bytes()), found);
        assert_eq!(read_text(&utf16), found);
    }

    #[test]
    fn error_shows_line_and_expected_value() {
        for (text, expected) in [
            (
                "{\"m\": {\"input\": 1, \"output\": 2},\n}",
                "read the prices in `FILE`: trailing comma at line 2 column 1\n\
                 hint: give prices in dollars per million tokens",
            ),
            (
                "{\"m\": {\"input\": 1,\n\"cached\": 2}}",
                "unknown field `cached`, expected one of `input`, `cached_input`, `cache_write`, \
                 `output`, `windows` at line 2",
            ),
            (
                "{\"m\": {\n\"input\": -1, \"output\": 2}}",
                "invalid price `-1`; expected dollars per million tokens, at least 0 at line 2",
            ),
            (
                "{\"m\": {\"input\": 1, \"output\": 2, \"windows\": [{\"utc\": \"25:00-26:00\"}]}}",
                "invalid hours `25:00-26:00`; expected `HH:MM-HH:MM` in UTC, such as `16:30-00:30` at line 1",
            ),
            (
                "{\"m\": {\"input\": 1, \"output\": 2, \"windows\": [{\"utc\": \"1093:00-02:00\"}]}}",
                "invalid hours `1093:00-02:00`; expected `HH:MM-HH:MM` in UTC, such as `16:30-00:30` at \
                 line 1",
            ),
            (
                "{\"m\": {\"input_cost_per_token\": 1e-7, \"output_cost_per_token\": 1e-7}}",
                "hint: these look like prices per token, as LiteLLM lists them; multiply them by a million, \
                 as in `{\"MODEL\": ",
            ),
            ("\u{0}", "expected value at line 1 column 1"),
        ] {
            let error = read_text(text.as_bytes()).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let latin1 = read_text(b"{\n\"\xe9\": 1}").unwrap_err();
        assert!(
            latin1.ends_with("line 2 is not valid UTF-8: save the file as UTF-8"),
            "{latin1}"
        );
    }
}
