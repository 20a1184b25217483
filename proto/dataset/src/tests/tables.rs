//! Checks that Parquet and Arrow files written by pyarrow (`pyarrow/write.py`) yield the same rows as their JSON
//! equivalents.

use super::*;
use crate::value::{FieldProjection, RowValue};

/// The fixtures that contain the same rows as `problems.jsonl`.
pub(super) const PROBLEMS: [&str; 11] = [
    "problems.none.parquet",
    "problems.snappy.parquet",
    "problems.gzip.parquet",
    "problems.brotli.parquet",
    "problems.lz4.parquet",
    "problems.zstd.parquet",
    "problems.v2.parquet",
    "problems.delta.parquet",
    "problems.stream.arrow",
    "problems.zstd.arrow",
    "problems.lz4.arrow",
];

pub(super) fn fixture(name: &str) -> Vec<u8> {
    std::fs::read(
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("src/tests/pyarrow")
            .join(name),
    )
    .unwrap()
}

/// Reads all rows and formats each as JSON.
pub(super) fn rows_of(bytes: Vec<u8>, bounds: DataSetLimits) -> Result<Vec<String>, DatasetError> {
    let file = DataFile::from_stream(Path::new("FILE"), std::io::Cursor::new(bytes), bounds)?;
    let mut rows = file.rows(&FieldProjection::All)?;
    let rows = std::iter::from_fn(|| rows.next().transpose());
    rows.map(|row| Ok(RowValue::Object(row?).to_json())).collect()
}

#[test]
fn every_column_type_matches_its_json_equivalent() {
    for name in ["types.parquet", "types.arrow", "layouts.arrow", "int96.parquet"] {
        let rows = |name: &str| rows_of(fixture(name), DataSetLimits::DEFAULT).unwrap();
        let json = Path::new(name).with_extension("jsonl");
        assert_eq!(rows(name), rows(json.to_str().unwrap()), "{name}");
    }
}

#[test]
fn every_file_format_supports_random_access() {
    let json = fixture("problems.jsonl");
    let expected = loaded(&json).unwrap().problems;
    let array = format!(
        "[\n{}\n]",
        str::from_utf8(&json).unwrap().trim().replace('\n', ",\n")
    );
    let marked = format!("\u{feff}{array}");
    let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let packed = [
        gzip(&json),
        zstd(array.as_bytes()),
        gzip(&fixture("problems.stream.arrow")),
    ];
    let files = PROBLEMS
        .map(fixture)
        .into_iter()
        .chain(packed)
        .chain([json, array.into(), utf16]);
    for (number, bytes) in files.enumerate() {
        let file = TempDataFile::new(&bytes);
        // With a limit of 0, nearly every page counts as large.
        for page_bytes_max in [0, DataSetLimits::DEFAULT.page_bytes_max] {
            let bounds = DataSetLimits {
                page_bytes_max,
                ..DataSetLimits::DEFAULT
            };
            let loaded = listing::list_paths(&[file.path()], LayoutChoice::default(), bounds).unwrap();
            for indices in [&Vec::from_iter(0..12)[..], &[11], &[1, 2, 7, 10], &[9, 3, 3]] {
                let heads = indices.iter().map(|index| &loaded.problems[*index]);
                let read: Vec<Problem> = loaded
                    .unpack(heads, &[])
                    .map(|read| read.unwrap().problem)
                    .collect();
                let expected = Vec::from_iter(indices.iter().map(|index| expected[*index].clone()));
                assert_eq!(
                    read, expected,
                    "file {number}, rows {indices:?}, {page_bytes_max}"
                );
            }
        }
    }
}

#[test]
fn truncated_arrow_file_is_detected() {
    for name in ["problems.stream.arrow", "problems.lz4.arrow"] {
        let bytes = fixture(name);
        // Messages end at multiples of eight bytes. The first truncation removes only the end marker.
        for length in (8..bytes.len()).rev().skip((bytes.len() - 1) % 8).step_by(40) {
            let error = rows_of(bytes[..length].to_vec(), DataSetLimits::DEFAULT).unwrap_err();
            assert!(
                matches!(error, DatasetError::Truncated { .. }),
                "{name}, {length}: {error}"
            );
        }
    }
}

#[test]
fn concatenated_arrow_streams_are_rejected() {
    assert_eq!(
        failure(&fixture("problems.stream.arrow").repeat(2)),
        "`FILE` is damaged: bytes follow the end of its Arrow stream"
    );
}

#[test]
fn tables_over_the_size_limits_are_rejected() {
    type Change = fn(&mut DataSetLimits);
    let changes: [(Change, &str); 4] = [
        (|bounds| bounds.rows_max = 11, "there are more than 11 rows"),
        (
            |bounds| bounds.row_bytes_max = 100,
            "the row is longer than 100 bytes",
        ),
        (
            |bounds| bounds.row_values_max = 9,
            "the row has more than 9 values",
        ),
        (
            |bounds| (bounds.decoded_bytes_min, bounds.expansion_max) = (2_000, 0),
            "unpacks to more than 2000 bytes",
        ),
    ];
    for name in ["problems.zstd.parquet", "problems.zstd.arrow"] {
        for (change, expected) in changes {
            let mut bounds = DataSetLimits::DEFAULT;
            change(&mut bounds);
            let text = failure_within(&fixture(name), bounds);
            assert!(text.contains(expected), "{name}: {text}");
        }
    }
}
