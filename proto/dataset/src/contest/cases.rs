//! Reads the tests of a package, and merges those that several groups share.

use std::collections::BTreeMap;

use bytes::Bytes;
use roundhouse_proto::package::PackageRules;
use roundhouse_proto::package::scoring::{GroupPart, POINTS_MAX, TestGroup};
use roundhouse_proto::{Case, Digest};
use roundhouse_text::number::bytes;

use super::Refusal;
use super::description::Description;
use super::files::PackageFiles;

/// The maximum size of all different tests of a problem, in bytes.
const TESTS_BYTES_MAX: u64 = 1 << 30;

/// Whether the contents of the tests are wanted, or only their checksum.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TestContents {
    Kept,
    Dropped,
}

/// The different tests of a package.
pub(super) struct PackageTests {
    pub(super) rules: PackageRules,
    /// Their files are empty unless they were kept.
    pub(super) cases: Vec<Case>,
    /// A hash of the rules and the tests.
    pub(super) digest: Digest,
    pub(super) bytes: u64,
}

/// Reads the tests, one file at a time.
pub(super) fn read(
    files: &PackageFiles,
    of: &Description,
    contents: TestContents,
) -> Result<PackageTests, Refusal> {
    // Links to one file are read once, and copies of it are kept once.
    let (mut by_entry, mut by_digest) = (BTreeMap::new(), BTreeMap::new());
    let mut read = |path: &Option<String>, mends_lines| {
        let Some(path) = path else {
            return Ok::<_, Refusal>((Digest::of(b""), 0, Bytes::new()));
        };
        let key = (files.entry(path)?, mends_lines);
        if let Some(known) = by_entry.get(&key) {
            return Ok(Clone::clone(known));
        }
        let content = files.read(path, TESTS_BYTES_MAX)?;
        let content = if mends_lines {
            with_line_feeds(content)
        } else {
            content
        };
        let (digest, length) = (Digest::of(&content), content.len() as u64);
        let kept = by_digest.entry(digest).or_insert_with(|| match contents {
            TestContents::Kept => Bytes::from(content),
            TestContents::Dropped => Bytes::new(),
        });
        Ok(by_entry
            .entry(key)
            .or_insert((digest, length, kept.clone()))
            .clone())
    };
    let (mut tests, mut cases, mut digests, mut total) = (Vec::new(), Vec::new(), Vec::new(), 0);
    let (mut places, mut place_of) = (Vec::new(), BTreeMap::new());
    for test in &of.tests {
        let (input, answer) = (
            read(&test.input, test.mends_lines)?,
            read(&test.answer, test.mends_lines)?,
        );
        let place = *place_of
            .entry((input.0, answer.0, &test.test.arguments))
            .or_insert(tests.len());
        places.push(place);
        if place == tests.len() {
            total += input.1 + answer.1;
            if total > TESTS_BYTES_MAX {
                return Err(format!("its tests have more than {}", bytes(TESTS_BYTES_MAX)));
            }
            digests.extend([input.0.0, answer.0.0].concat());
            tests.push(test.test.clone());
            cases.push(Case {
                tier: test.test.tier,
                input: input.2,
                expected: answer.2,
            });
        }
    }
    if tests.is_empty() {
        return Err("it has no tests".to_owned());
    }
    let mut scoring = of.scoring.clone();
    if let Some(scoring) = &mut scoring {
        let (max, best) = (scoring.max, scoring.root.best_points());
        if !(1e-3..POINTS_MAX).contains(&max) {
            return Err(format!("its maximum of {max} points is too small or too large"));
        }
        // Points are counted in millionths.
        if best < max - 4e-7 {
            return Err(format!(
                "its tests can earn only {best} of its {max} points, so some may be missing"
            ));
        }
        renumber(&mut scoring.root, &places);
    }
    let rules = PackageRules {
        validator: of.validator.clone(),
        output_bytes: of.output_bytes,
        tests,
        scoring,
    };
    digests.extend(rules.to_comparator().1);
    Ok(PackageTests {
        rules,
        cases,
        digest: Digest::of(&digests),
        bytes: total,
    })
}

fn renumber(group: &mut TestGroup, places: &[usize]) {
    for case in &mut group.requires {
        *case = places[*case];
    }
    for part in &mut group.parts {
        match part {
            GroupPart::Test { case, .. } => *case = places[*case],
            GroupPart::Group(group) => renumber(group, places),
        }
    }
}

/// Ends every line with a line feed, and with nothing else.
fn with_line_feeds(mut text: Vec<u8>) -> Vec<u8> {
    let mut is_after_return = false;
    text.retain_mut(|byte| {
        let was_return = std::mem::replace(&mut is_after_return, *byte == b'\r');
        if is_after_return {
            *byte = b'\n';
        }
        is_after_return || !was_return || *byte != b'\n'
    });
    if text.last().is_some_and(|last| *last != b'\n') {
        text.push(b'\n');
    }
    text
}
