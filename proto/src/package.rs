//! The rules of a contest package, in one form for all formats: how an output is judged, and how tests earn points.
//!
//! The rules travel as the blob of a [`Comparator::Package`]. They are untrusted, like the package that they came from.

pub mod grading;
pub mod scoring;
pub mod sources;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use self::scoring::Scoring;
use self::sources::{IncludedCode, ProgramSources};
use crate::{Comparator, Digest, Language, TestSet, Tier};

/// The maximum size of encoded rules, in bytes.
pub const RULES_BYTES_MAX: usize = 16 << 20;
/// The highest output limit that a package may ask for, in bytes.
pub const OUTPUT_BYTES_MAX: u64 = 256 << 20;

/// How the programs for one package are judged.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PackageRules {
    /// What decides whether an output is right.
    pub validator: Validator,
    /// The most that a program may print, in bytes.
    pub output_bytes: u64,
    /// The tests, in the order of the problem's test set.
    pub tests: Vec<PackageTest>,
    /// `None` if a program only passes or fails.
    pub scoring: Option<Scoring>,
    /// The package's own grader, if a group uses it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grader: Option<ProgramSources>,
    /// The code that is added to an answer, by its language.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub included: BTreeMap<Language, IncludedCode>,
}

/// What a coordinator must know of a package's rules without reading them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PackageKind {
    /// They have neither a grader nor included code, and at most a validator of one source without ratios.
    Plain,
    /// They have a grader, or another kind of validator. This is part of a comparator's name, and so of fingerprints.
    Extended,
    /// They add code to an answer, which the answer can then read.
    Linked,
}

/// What the rules say about one test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PackageTest {
    /// The test's name in its package, such as `secret/group1/003`.
    pub name: String,
    /// Public for a sample, and otherwise private.
    pub tier: Tier,
    /// Further arguments for a Kattis validator.
    pub arguments: Vec<String>,
}

/// What decides whether an output is right.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Validator {
    /// Kattis's default validator, which takes its [`KattisFlags`] from each test's arguments.
    Kattis,
    /// DMOJ's `standard` checker: the same tokens on the same lines, not counting empty lines.
    DmojStandard,
    /// DMOJ's checkers for real numbers, with their tolerances.
    DmojFloats(Tolerance),
    /// The same bytes.
    Identical,
    /// A program of the package.
    Program(ValidatorProgram),
}

/// How far a number may be from the expected one. It is enough to be within either bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Tolerance {
    /// The greatest difference.
    pub absolute: Option<f64>,
    /// The greatest difference, as a share of the expected number.
    pub relative: Option<f64>,
}

/// A package's own checker or interactor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ValidatorProgram {
    /// How it is called, and how it answers.
    pub convention: ValidatorConvention,
    /// Whether the compiler for C++ builds it. Otherwise it is in Python.
    pub is_cpp: bool,
    /// Whether it talks to the judged program.
    pub is_interactive: bool,
    /// Its source, with the files that it includes.
    pub source: String,
    /// Replaces `source` if it is in C, or has several sources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sources: Option<ProgramSources>,
}

/// How a package's checker or interactor is called, and how it answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ValidatorConvention {
    /// It reads the output from standard input, exits with 42 or 43, and may write a score to a file.
    Kattis,
    /// Like `Kattis`, but every accepted output must get a score.
    KattisWithScore,
    /// It follows testlib, and `quitp` gives a share from 0 to 1. Every other exit but 0 is a rejection.
    LightCpVerifier,
    /// It follows testlib, and `quitp` gives points.
    DmojTestlib,
    /// It exits with 0 or 1.
    Dmoj,
}

/// The flags of Kattis's default validator.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct KattisFlags {
    /// Whether the case of a letter counts.
    pub is_case_sensitive: bool,
    /// Whether all white space has to match.
    pub is_space_sensitive: bool,
    /// Without any bound, numbers are compared as text.
    pub tolerance: Tolerance,
}

impl PackageRules {
    /// Encodes the rules, and returns them with the comparator that refers to them.
    pub fn to_comparator(&self) -> (Comparator, Vec<u8>) {
        let bytes = serde_json::to_vec(self).expect("the rules have only text as keys");
        let program = self.validator.program();
        let grader_toolchain = self.grader.as_ref().map(ProgramSources::toolchain);
        let comparator = Comparator::Package {
            rules: Digest::compute(&bytes),
            has_cpp: program.is_some_and(|program| program.is_cpp) || grader_toolchain == Some(Language::Cpp),
            is_interactive: program.is_some_and(|program| program.is_interactive),
            kind: self.kind(),
        };
        (comparator, bytes)
    }

    /// Returns the languages in which the included code has the entry point, and calls the answer's functions.
    pub fn driven_languages(&self) -> Vec<Language> {
        let drivers = self
            .included
            .iter()
            .filter(|(language, code)| code.is_driver(**language));
        drivers.map(|(language, _)| *language).collect()
    }

    fn kind(&self) -> PackageKind {
        let program = self.validator.program();
        let is_extended = self.grader.is_some() || program.is_some_and(|program| program.sources.is_some());
        let has_ratios = self.scoring.is_some()
            && program.is_some_and(|program| program.convention == ValidatorConvention::LightCpVerifier);

        if !self.included.is_empty() {
            PackageKind::Linked
        } else if is_extended || has_ratios {
            PackageKind::Extended
        } else {
            PackageKind::Plain
        }
    }

    /// Decodes the blob of a comparator.
    ///
    /// # Errors
    /// Says what is wrong with the blob.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, String> {
        if bytes.len() > RULES_BYTES_MAX {
            return Err(format!("expected at most {RULES_BYTES_MAX} bytes"));
        }
        serde_json::from_slice(bytes).map_err(|error| error.to_string())
    }

    /// Hashes what decides the verdicts on the samples, which are the only tests that a method can run.
    pub fn digest_for_samples(&self) -> Digest {
        let samples = self.tests.iter().filter(|test| test.tier == Tier::Public);
        let arguments: Vec<&Vec<String>> = samples.map(|test| &test.arguments).collect();

        let parts = (&self.validator, self.output_bytes, arguments);
        let encoded = if self.included.is_empty() {
            serde_json::to_vec(&parts)
        } else {
            serde_json::to_vec(&(parts, &self.included))
        };
        Digest::compute(&encoded.expect("the rules have only text as keys"))
    }

    /// Keeps the tests in `tiers`. Points need all tests.
    pub fn keep_tiers(&mut self, tiers: &[Tier]) {
        let count_before = self.tests.len();
        self.tests.retain(|test| tiers.contains(&test.tier));
        if self.tests.len() < count_before {
            self.scoring = None;
        }
    }

    /// Returns the rules for `tests`, which are all tests of some tiers, or include cases that a method wrote.
    ///
    /// # Errors
    /// Fails if they are other tests.
    pub fn for_tests(mut self, tests: &TestSet) -> Result<Self, String> {
        let mut tiers: Vec<Tier> = tests.cases.iter().map(|case| case.tier).collect();
        tiers.dedup();
        if tiers.contains(&Tier::Generated) {
            return Ok(self.for_written_cases(tests));
        }
        self.keep_tiers(&tiers);

        let expected = self.tests.len();
        let actual = tests.cases.len();
        if actual != expected {
            return Err(format!("expected {expected} tests, found {actual}"));
        }
        Ok(self)
    }

    /// Keeps the included code, without which an answer cannot run. The package's validator assumes valid tests.
    fn for_written_cases(self, tests: &TestSet) -> Self {
        let unnamed = tests.cases.iter().map(|case| PackageTest {
            name: String::new(),
            tier: case.tier,
            arguments: Vec::new(),
        });

        Self {
            validator: Validator::Kattis,
            tests: unnamed.collect(),
            scoring: None,
            ..self
        }
    }
}

impl Validator {
    /// Returns the package's own program, if it has one.
    pub fn program(&self) -> Option<&ValidatorProgram> {
        match self {
            Self::Program(program) => Some(program),
            Self::Kattis | Self::DmojStandard | Self::DmojFloats(_) | Self::Identical => None,
        }
    }
}

impl Tolerance {
    /// Whether `found` is close enough to `expected`.
    pub fn allows(self, found: f64, expected: f64) -> bool {
        let difference = (found - expected).abs();
        self.absolute.is_some_and(|bound| difference <= bound)
            || self
                .relative
                .is_some_and(|bound| difference <= bound * expected.abs())
    }
}

impl KattisFlags {
    /// Reads the arguments of the default validator.
    ///
    /// # Errors
    /// Returns the first flag that is unknown or lacks its number.
    pub fn parse(arguments: &[String]) -> Result<Self, &str> {
        let mut flags = Self::default();
        let mut words = arguments.iter().map(String::as_str);

        while let Some(flag) = words.next() {
            let mut next_bound = || words.next().and_then(parse_bound).ok_or(flag);
            match flag {
                "case_sensitive" => flags.is_case_sensitive = true,
                "space_change_sensitive" => flags.is_space_sensitive = true,
                "float_absolute_tolerance" => flags.tolerance.absolute = Some(next_bound()?),
                "float_relative_tolerance" => flags.tolerance.relative = Some(next_bound()?),
                "float_tolerance" => {
                    let bound = next_bound()?;
                    flags.tolerance.absolute = Some(bound);
                    flags.tolerance.relative = Some(bound);
                }
                _ => return Err(flag),
            }
        }

        Ok(flags)
    }
}

/// Parses a tolerance, which must be finite and not negative.
fn parse_bound(word: &str) -> Option<f64> {
    let bound: f64 = word.parse().ok()?;
    (bound.is_finite() && bound >= 0.0).then_some(bound)
}
