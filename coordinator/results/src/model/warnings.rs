//! The warnings about a score that follow from how a run's sessions ended.

use serde::{Deserialize, Serialize};

use super::failures::FailureRemedy;

/// A reason to doubt a score. [`crate::sentences`] has the wording.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
#[expect(missing_docs, reason = "the fields are what their names say")]
pub enum SessionWarning {
    /// Samples have no program, because their answers reached the token limit.
    CutOff { samples: usize },
    /// Samples have no program, because the conversation outgrew the model's context.
    ContextLimit { samples: usize },
    /// Samples have no program, because the model or its provider refused.
    Refused { samples: usize },
    /// Samples have no program, because a base model ended its answer at once.
    EmptyAnswer { samples: usize, remedy: FailureRemedy },
    /// Reasoning has used up a limit that was meant for the answer alone, as that of `--preset seed` is.
    CutOffReasoning { answers: usize, max_tokens: u32 },
    /// Programs may come from unfinished reasoning.
    UnmarkedReasoning { samples: usize },
    /// Sessions ended after their first program, because the problem has no public tests.
    NoPublicTests { samples: usize },
    /// Sessions ended after their first program, because the tester wrote no usable tests.
    NoUsableTests { samples: usize },
    /// Stored samples have the note that a worker of an older release extracted their programs by its own rules.
    OlderExtraction { samples: usize },
    /// Samples have an answer that is longer than its token limit allowed. The longest has `longest_tokens`.
    ExceededLimit { samples: usize, longest_tokens: u64 },
    /// Samples did not pass, and have an answer that went on after Ollama's context was full.
    OutgrownContext { samples: usize },
    /// A warning of a newer release.
    #[serde(other)]
    Unknown,
}

impl SessionWarning {
    pub(crate) fn is_about_token_limit(&self) -> bool {
        matches!(
            self,
            Self::CutOff { .. } | Self::CutOffReasoning { .. } | Self::UnmarkedReasoning { .. }
        )
    }
}

/// What cut-off answers may have cost a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CutOffLoss {
    /// The samples that did not pass, and have a cut-off answer whose call was not repeated with a higher limit.
    pub(crate) samples: usize,
    /// Whether the server seems to leave the model's reasoning in its answers.
    pub(crate) inline_reasoning: bool,
    /// Whether reasoning was cut off at a temperature of 0.
    pub(crate) greedy_reasoning: bool,
    /// Whether a comparison has chosen the limit for a model that does not reason, and it has often cut off reasoning.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) unexpected_reasoning: bool,
}

impl CutOffLoss {
    /// Returns the most that these samples could add to Pass@1, in points. It is rounded up to a tenth.
    pub(crate) fn points_max(self, total: usize) -> f64 {
        let tenths = self.samples.saturating_mul(1_000).div_ceil(total.max(1));
        tenths as f64 / 10.0
    }
}
