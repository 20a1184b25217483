//! The file that lists a benchmark's faulty problems: those whose official tests fail a right program.

use std::collections::BTreeMap;

use roundhouse_proto::wire::REASON_MAX_BYTES;
use roundhouse_proto::{Comparator, KnownFault, QuarantineReason};
use serde::Deserialize;
use toml::Spanned;

use super::checkers::PythonCheckers;
use super::download::BenchmarkVariants;
use super::error::{BenchmarkError, ManifestError, ensure};
use super::files::BenchmarkFiles;
use super::layout;
use super::manifest::SpannedString;
use crate::judging::RuleSource;

/// The faults of a benchmark's problems, and the rules that mend some of them.
#[derive(Debug, Default)]
pub(super) struct KnownFaults {
    /// The only variant that the ids belong to, if other variants use the same ids for other problems.
    pub(super) variant: Option<String>,
    pub(super) by_id: BTreeMap<String, KnownFault>,
    /// The statement rules that are built-in comparators, by their problems' ids.
    comparators: BTreeMap<String, Comparator>,
    /// The other statement rules.
    checkers: PythonCheckers,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FaultFile {
    variant: Option<SpannedString>,
    prelude: Option<String>,
    /// Short names for the sources that several problems share.
    #[serde(default)]
    sources: BTreeMap<String, String>,
    problems: BTreeMap<String, Spanned<FaultEntry>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FaultEntry {
    kind: QuarantineReason,
    reason: String,
    source: String,
    /// The name of a comparator, or the path of a Python checker.
    rule: Option<SpannedString>,
}

/// The content of the file, before its checkers are read.
struct ParsedFaults {
    faults: KnownFaults,
    prelude: Option<String>,
    checker_paths: BTreeMap<String, String>,
}

impl KnownFaults {
    /// Reads the file that `key` names, and its checkers. `located` places a mistake in `benchmark.toml`.
    pub(super) fn read(
        key: &SpannedString,
        variants: &BenchmarkVariants,
        files: &mut BenchmarkFiles,
        located: impl Fn(ManifestError) -> BenchmarkError,
    ) -> Result<Self, BenchmarkError> {
        let text = files.named_by(key, key.get_ref()).map_err(&located)?;
        let path = files.path_of(key.get_ref());
        let variants = files
            .origin_of(key)
            .map_or(variants, |extended| &extended.variants);
        let parsed = parse(&text, variants).map_err(|mistake| mistake.located(path, &text))?;

        let checkers = PythonCheckers::read(key, parsed.prelude.as_deref(), parsed.checker_paths, files);
        Ok(Self {
            checkers: checkers.map_err(located)?,
            ..parsed.faults
        })
    }

    /// Returns the statement rule of the problem that is listed under this id.
    pub(super) fn rule_of(&self, id: &str) -> Option<RuleSource> {
        if let Some(comparator) = self.comparators.get(id) {
            return Some((*comparator, None));
        }

        let (comparator, code) = self.checkers.for_problem(id)?;
        Some((comparator, Some(code.into())))
    }

    pub(super) fn has_rules(&self) -> bool {
        !self.comparators.is_empty() || !self.checkers.is_empty()
    }
}

/// Parses the file, and replaces the short name of a source with its text.
fn parse(text: &str, variants: &BenchmarkVariants) -> Result<ParsedFaults, ManifestError> {
    let file: FaultFile = toml::from_str(text)?;
    if let Some(name) = &file.variant {
        let is_known = variants.iter().any(|(known, _)| known == name.get_ref());
        ensure(is_known, name, "expected the name of a variant")?;
    }

    let mut faults = KnownFaults {
        variant: file.variant.map(Spanned::into_inner),
        ..KnownFaults::default()
    };
    let mut checker_paths = BTreeMap::new();
    for (id, spanned) in file.problems {
        let entry = spanned.get_ref();
        let fault = KnownFault {
            kind: entry.kind,
            reason: entry.reason.clone(),
            source: file.sources.get(&entry.source).unwrap_or(&entry.source).clone(),
        };
        let expected = "expected a `reason` and a `source` of one line and at most 4 KiB each";
        ensure(
            is_line(&fault.reason) && is_line(&fault.source),
            &spanned,
            expected,
        )?;

        match &entry.rule {
            Some(path) if path.get_ref().ends_with(".py") => {
                checker_paths.insert(id.clone(), path.get_ref().clone());
            }
            Some(name) => {
                faults.comparators.insert(id.clone(), layout::comparator(name)?);
            }
            None => {}
        }
        faults.by_id.insert(id, fault);
    }

    Ok(ParsedFaults {
        faults,
        prelude: file.prelude,
        checker_paths,
    })
}

fn is_line(text: &str) -> bool {
    !text.trim().is_empty() && text.len() <= REASON_MAX_BYTES && !text.contains(char::is_control)
}
