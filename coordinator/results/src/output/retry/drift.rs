//! Words the signs that the model may have changed between the two sides of a comparison.

use std::cmp::Reverse;

use roundhouse_text::line::{NAME_CHARS_MAX, one_line};

use crate::analysis::against_sampling::{FingerprintCounts, SamplingComparison};
use crate::model::answer_days::AnswerDays;
use crate::output::sentences::fill;
use crate::output::sentences::retry::RetryTexts;

/// The number of fingerprints that are shown for each side.
const FINGERPRINTS_SHOWN: usize = 3;

impl RetryTexts {
    pub(super) fn drift_lines(&self, comparison: &SamplingComparison) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(change) = &comparison.system_fingerprints {
            let template = if change.disjoint {
                self.no_shared_fingerprint
            } else {
                self.other_fingerprints
            };
            let model = one_line(&change.model, NAME_CHARS_MAX);
            let method = self.commonest(&change.method);
            let baseline = self.commonest(&change.baseline);
            lines.push(fill(template, &[&model, &method, &baseline]));
        }

        if let Some(days) = &comparison.answer_days {
            lines.push(fill(
                self.different_days,
                &[&self.days(days.method), &self.days(days.baseline)],
            ));
        }
        lines
    }

    fn commonest(&self, counts: &FingerprintCounts) -> String {
        let mut sorted: Vec<_> = counts.iter().collect();
        sorted.sort_by_key(|(_, answers)| Reverse(**answers));

        let mut entries = Vec::new();
        for (fingerprint, answers) in sorted.into_iter().take(FINGERPRINTS_SHOWN) {
            entries.push(fill(
                self.fingerprint,
                &[&one_line(fingerprint, NAME_CHARS_MAX), answers],
            ));
        }
        if counts.len() > FINGERPRINTS_SHOWN {
            entries.push("…".to_owned());
        }
        entries.join(", ")
    }

    fn days(&self, AnswerDays { first, last }: AnswerDays) -> String {
        if first == last {
            fill(self.one_day, &[&first])
        } else {
            fill(self.several_days, &[&first, &last])
        }
    }
}
