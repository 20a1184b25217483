//! The file that lists the examples of a variant's statements. They serve as public tests, and never count for a score.

use std::collections::BTreeMap;

use roundhouse_proto::{Case, TestSet, Tier};
use roundhouse_text::quote::quoted;

use super::RowLayout;
use super::download::BenchmarkVariants;
use super::error::{ManifestError, ensure};
use super::files::BenchmarkFiles;
use super::manifest::SpannedString;
use crate::UnpackedProblem;
use crate::judging::tests_of;

/// The examples by problem id. Each is a Python expression that is true for a right program.
pub(super) type StatementExamples = BTreeMap<String, Vec<String>>;

/// Reads the files of all variants, and returns the examples of the selected one.
pub(super) fn read(
    variants: &BenchmarkVariants,
    files: &mut BenchmarkFiles,
) -> Result<StatementExamples, ManifestError> {
    files.read_for_variants(variants, |variant| variant.examples.as_ref(), read_file)
}

/// Reads and checks the file that `key` names.
fn read_file(key: &SpannedString, files: &mut BenchmarkFiles) -> Result<StatementExamples, ManifestError> {
    let examples: StatementExamples = files.parsed(key)?;

    let file = quoted(key.get_ref());
    let is_expression = |example: &String| example.contains('(') && !example.starts_with("assert ");
    let expected = format!("expected only expressions such as `twice(2) == 4` in {file}");
    ensure(examples.values().flatten().all(is_expression), key, expected)?;
    Ok(examples)
}

impl RowLayout {
    /// Whether problems may have public tests that count for no score.
    pub fn has_examples(&self) -> bool {
        let mut sources = self.mappings().flat_map(|mapping| &mapping.tests);
        !self.examples.is_empty() || sources.any(|source| !source.is_scored)
    }

    /// Returns the tests that a method may use. A function task without public tests of its own gets its examples.
    pub fn public_tests(&self, unpacked: &UnpackedProblem) -> TestSet {
        let problem = &unpacked.problem;
        let mut tests = tests_of(problem, &[Tier::Public]);

        // These public tests get the tier `Generated` on purpose. In any other, a test that does not compile would be an
        // infrastructure error instead of a failure.
        tests
            .cases
            .extend(unpacked.unscored_tests.iter().map(|code| Case {
                tier: Tier::Generated,
                input: code.clone().into(),
                expected: "".into(),
            }));

        if tests.cases.is_empty() && problem.task.is_function() {
            let examples = self.examples.get(&problem.source_id).into_iter().flatten();
            tests.cases.extend(examples.map(|example| Case {
                tier: Tier::Public,
                input: format!("assert {example}\n").into(),
                expected: "".into(),
            }));
        }
        tests
    }
}
