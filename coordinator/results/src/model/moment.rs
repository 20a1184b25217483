//! Formats timestamps in local time. Each timestamp stores its UTC offset, so the output does not depend on the current
//! time zone.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use roundhouse_core::clock::WallTimestamp;

/// Formats a timestamp as `2026-02-09 15:30:45`.
pub fn to_the_second(stamp: WallTimestamp) -> String {
    local(stamp).strftime("%Y-%m-%d %H:%M:%S").to_string()
}

/// Formats a timestamp as `20260209_153045`, for use in directory names.
pub fn for_a_name(stamp: WallTimestamp) -> String {
    local(stamp).strftime("%Y%m%d_%H%M%S").to_string()
}

/// Formats a timestamp as `2026-02-09T15:48:11.705519`. Like Python's `isoformat`, omits the fraction if it is zero.
pub fn iso(stamp: WallTimestamp) -> String {
    let local = local(stamp);
    let second = local.strftime("%Y-%m-%dT%H:%M:%S");
    match local.subsec_nanosecond() / 1_000 {
        0 => second.to_string(),
        microseconds => format!("{second}.{microseconds:06}"),
    }
}

/// Returns the timestamp `ms` milliseconds after `stamp`.
pub fn later(stamp: WallTimestamp, ms: u64) -> WallTimestamp {
    let us = i64::try_from(ms).unwrap_or(i64::MAX).saturating_mul(1_000);
    WallTimestamp {
        unix_us: stamp.unix_us.saturating_add(us),
        ..stamp
    }
}

/// Converts a timestamp to local time. An out-of-range timestamp becomes the Unix epoch, and an out-of-range offset
/// becomes UTC.
pub(super) fn local(stamp: WallTimestamp) -> DateTime {
    let moment = Timestamp::from_microsecond(stamp.unix_us).unwrap_or(Timestamp::UNIX_EPOCH);
    Offset::from_seconds(stamp.offset_s)
        .unwrap_or(Offset::UTC)
        .to_datetime(moment)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamp_uses_its_stored_offset() {
        // 2026-02-09 07:30:45.000001 UTC.
        let utc = WallTimestamp {
            unix_us: 1_770_622_245_000_001,
            offset_s: 0,
        };
        let shanghai = WallTimestamp {
            offset_s: 8 * 3600,
            ..utc
        };
        assert_eq!(to_the_second(utc), "2026-02-09 07:30:45");
        assert_eq!(to_the_second(shanghai), "2026-02-09 15:30:45");
        assert_eq!(for_a_name(shanghai), "20260209_153045");
        assert_eq!(iso(shanghai), "2026-02-09T15:30:45.000001");
        let whole = WallTimestamp {
            unix_us: 1_770_622_245_000_000,
            ..shanghai
        };
        assert_eq!(iso(whole), "2026-02-09T15:30:45");
        assert_eq!(iso(later(whole, 1_500)), "2026-02-09T15:30:46.500000");
    }

    #[test]
    fn out_of_range_timestamp_becomes_epoch() {
        let never = WallTimestamp {
            unix_us: i64::MAX,
            offset_s: i32::MAX,
        };
        assert_eq!(iso(never), "1970-01-01T00:00:00");
        assert_eq!(iso(later(never, u64::MAX)), "1970-01-01T00:00:00");
    }
}
