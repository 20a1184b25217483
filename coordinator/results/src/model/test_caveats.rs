//! The reasons why a score may rest on fewer tests than its reader expects.

use roundhouse_proto::is_default;
use roundhouse_proto::run::benchmark::UnusedTests;
use serde::{Deserialize, Serialize};

/// The key `test_caveats` of summary.json.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TestCaveats {
    /// The fields of the data set whose tests were not read.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) unused: Vec<UnusedTests>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) only_public: Option<OnlyPublicTests>,
}

/// At least half of the samples were judged by public tests alone, and that is a reason to doubt their score.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OnlyPublicTests {
    /// The number of such samples, and of all samples that have tests.
    pub(crate) samples: usize,
    pub(crate) of: usize,
    /// Whether the benchmark should have hidden tests.
    pub(crate) lacks_hidden: bool,
    pub(crate) method_ran: TestsRun,
}

/// Which tests a method has run before it gave its answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TestsRun {
    Nothing,
    /// Tests that the method or its model wrote, and that may repeat the public ones.
    OwnTests,
    PublicTests,
}

impl TestCaveats {
    /// Whether tests that should decide the score did not. Unused public tests only put a method at a disadvantage.
    pub(crate) fn may_raise_score(&self) -> bool {
        self.only_public.is_some() || self.unused.iter().any(|unused| !unused.public)
    }
}
