//! Generates problems by copying the bundled ones. Each copy has a different name and statement, so that it gets its
//! own session.

use std::fs;
use std::path::Path;

use roundhouse_tests::workspace;
use serde_json::{Value, json};

/// Writes `copies` copies of each problem to `path`.
pub(crate) fn write(path: &Path, copies: usize) {
    let bundled = workspace().join("proto/dataset/bundled/problems.jsonl");
    let text = fs::read_to_string(bundled).unwrap();
    let rows: Vec<Value> = text
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let mut lines = String::new();
    for time in 1..=copies {
        for row in &rows {
            let mut row = row.clone();
            let of = |key: &str| row[key].as_str().unwrap().to_owned();
            let (name, description) = (of("name"), of("description"));
            row["name"] = json!(format!("{name} ({time})"));
            row["description"] = json!(format!("Volume {time}, exercise.\n\n{description}"));
            lines += &format!("{row}\n");
        }
    }
    fs::write(path, lines).unwrap();
}
