//! Python checkers for single problems, which a variant's list or the list of faulty problems names.

use std::collections::BTreeMap;

use roundhouse_proto::checker::CHECKER_BYTES_MAX;
use roundhouse_proto::{Comparator, Digest};
use roundhouse_text::quote::quoted;
use serde::Deserialize;

use super::download::BenchmarkVariants;
use super::error::{ManifestError, ensure};
use super::files::BenchmarkFiles;
use super::manifest::SpannedString;

/// The checkers of one list.
#[derive(Debug, Default)]
pub(crate) struct PythonCheckers {
    /// The code that is put before each checker, since a worker receives a checker as one text.
    prelude: String,
    /// The code of each checker, by its problem's id.
    by_id: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CheckerList {
    prelude: Option<String>,
    /// The path of each checker, by its problem's id.
    problems: BTreeMap<String, String>,
}

impl PythonCheckers {
    /// Reads the files of all variants, and returns the checkers of the selected one.
    pub(super) fn for_variant(
        variants: &BenchmarkVariants,
        files: &mut BenchmarkFiles,
    ) -> Result<Self, ManifestError> {
        files.read_for_variants(variants, |variant| variant.checkers.as_ref(), Self::read_list)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Returns a problem's checker, with the prelude, and the comparator that runs it.
    pub(crate) fn for_problem(&self, id: &str) -> Option<(Comparator, String)> {
        let code = format!("{}{}", self.prelude, self.by_id.get(id)?);
        let program = Digest::compute(code.as_bytes());
        Some((Comparator::Checker { program }, code))
    }

    /// Reads the list that `key` names, and the files that it lists.
    fn read_list(key: &SpannedString, files: &mut BenchmarkFiles) -> Result<Self, ManifestError> {
        let list: CheckerList = files.parsed(key)?;
        Self::read(key, list.prelude.as_deref(), list.problems, files)
    }

    /// Reads the files of the list that `key` names. `paths` has the path of each checker, by its problem's id.
    pub(super) fn read(
        key: &SpannedString,
        prelude: Option<&str>,
        paths: BTreeMap<String, String>,
        files: &mut BenchmarkFiles,
    ) -> Result<Self, ManifestError> {
        let prelude = match prelude {
            Some(path) => python_file(key, path, files)?,
            None => String::new(),
        };

        let mut by_id = BTreeMap::new();
        for (id, path) in paths {
            let code = python_file(key, &path, files)?;
            let reason = format!("{} and the prelude are larger than 1 MiB", quoted(&path));
            ensure(prelude.len() + code.len() <= CHECKER_BYTES_MAX, key, reason)?;
            by_id.insert(id, code);
        }
        Ok(Self { prelude, by_id })
    }
}

/// Reads a Python file, and ends it with a newline. An empty checker would accept every output.
fn python_file(key: &SpannedString, path: &str, files: &mut BenchmarkFiles) -> Result<String, ManifestError> {
    let code = files.named_by(key, path)?;

    let is_python = path.ends_with(".py") && !code.trim().is_empty();
    let reason = format!("expected a Python file that is not empty, found {}", quoted(path));
    ensure(is_python, key, reason)?;
    Ok(format!("{}\n", code.trim_end()))
}
