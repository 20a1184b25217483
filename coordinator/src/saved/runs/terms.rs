//! Keeps the terms of a method's conclusion, so that other commands reach the same outcome.

use std::fs::{self, File};
use std::io::{BufReader, Read as _};
use std::path::Path;

use anyhow::Context as _;
use roundhouse_results::model::terms::ComparisonTerms;
pub(crate) use roundhouse_results::model::terms::TERMS_FILE;

use crate::console::messages::warning;

/// The most that is read of that file.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Reads the file, if there is one, and warns if it is damaged.
pub(crate) fn read(path: &Path) -> Option<ComparisonTerms> {
    let file = File::open(path).ok()?;
    let terms = serde_json::from_reader(BufReader::new(file.take(FILE_BYTES_MAX))).ok();
    if terms.is_none() {
        warning!(
            "`{}` is damaged, so its prices and its number of methods are not used",
            path.display()
        );
    }
    terms
}

pub(crate) fn write(path: &Path, terms: &ComparisonTerms) -> anyhow::Result<()> {
    fs::write(path, serde_json::to_vec_pretty(terms)?).with_context(|| format!("write `{}`", path.display()))
}
