//! The reasons to doubt a score.
//!
//! A run's summary enters, and its caveats leave, each with its wording and its hints. This layer knows no output. An
//! output may shorten a list to a mark, but never chooses from it:
//!
//! | output | what it shows |
//! |---|---|
//! | `run`, `evaluate`, `submit --wait` | a warning for each, also with `--quiet` and for a run that has already finished |
//! | REPORT.txt, the run's page, `status RUN` | each caveat with its hints |
//! | a conclusion, `status NAME`, the table of comparisons | the comparison's own, and those of all its runs |
//! | `compare A B` | those of both runs, and of their difference |
//! | the table of scores | the mark `!`, `m` or `p`, and a note. LaTeX prints the kinds, and has the notes as comments |
//! | `status` | the kinds of each run that is not active |
//! | `fetch`, `export` | a warning for each |
//! | `figures` | a warning for each, including those of the comparisons |

mod run;
mod sessions;

use std::fmt::Debug;

use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_text::number::without_amounts;

use crate::model::caveat::{Caveat, CaveatKind, Wording};
use crate::model::terms::ComparisonTerms;
use crate::sentences::{EN, Texts, ZH, fill};
use crate::statistics::retry::Outcome;

/// A finding is minor if it concerns less than this percentage of the samples.
const NOTABLE_PERCENT: usize = 1;
/// What also happens now and then in an ordinary run is a caveat only from this percentage on.
const FREQUENT_PERCENT: usize = 5;

/// Whether an outcome is a win that cannot be taken as it stands.
pub(crate) fn is_exploratory(outcome: Outcome, caveats: &[Caveat]) -> bool {
    outcome == Outcome::Better && caveats.iter().any(|caveat| caveat.reservation.is_some())
}

/// Whether enough samples had redrawn answers, or no program for an unexplained reason. One sample is never enough.
fn is_frequent(samples: usize, total: usize) -> bool {
    samples > 1 && samples.saturating_mul(100) >= total.saturating_mul(FREQUENT_PERCENT)
}

impl ComparisonTerms {
    /// Whether the conclusion was saved with its caveats. Releases up to 0.7 saved none.
    pub fn has_saved_caveats(&self) -> bool {
        self.result
            .as_ref()
            .is_some_and(|result| result.figures.caveats.is_some())
    }

    /// Returns the caveats of the saved conclusion.
    pub fn caveats(&self) -> Vec<Caveat> {
        let Some(result) = &self.result else {
            return Vec::new();
        };
        let saved = result.figures.caveats.clone();
        saved.unwrap_or_else(|| of_unchecked(result.figures.outcome))
    }
}

/// Returns what stands in for the caveats of a conclusion that was saved without any.
pub(crate) fn of_unchecked(outcome: Outcome) -> Vec<Caveat> {
    let mut found = Findings::default();
    if outcome.is_significant() {
        found.add(CaveatKind::UncheckedOutcome, |texts| {
            texts.retry.unchecked_outcome
        });
    }
    found.0
}

/// Caveats that are being collected, with the minor findings among them.
#[derive(Default)]
pub(crate) struct Findings(pub(crate) Vec<Caveat>);

impl Findings {
    pub(crate) fn add<T: Into<String>>(
        &mut self,
        kind: CaveatKind,
        text: impl Fn(&Texts) -> T,
    ) -> &mut Caveat {
        self.0.push_mut(Caveat::new(kind, Wording::new(text)))
    }

    /// Adds a caveat for each of the `lines`, which describe the `facts`. Those facts are its subject, without their counts.
    fn add_each(&mut self, kind: CaveatKind, facts: impl Debug, lines: impl Fn(&Texts) -> Vec<String>) {
        let facts = without_amounts(&format!("{facts:#?}"));
        for (index, (en, zh)) in lines(&EN).into_iter().zip(lines(&ZH)).enumerate() {
            self.0.push_mut(Caveat::new(kind, Wording { en, zh })).subject = format!("{index} of {facts}");
        }
    }
}

impl Caveat {
    /// Returns the text and the hints, for standard error.
    pub fn diagnostic(&self, lang: ReportLanguage) -> Diagnostic {
        let hints = self.hints.iter().map(|hint| hint.line(lang));
        Diagnostic::new(self.text.line(lang)).with_hints(hints)
    }

    /// Returns the text and the hints as the lines of a report.
    pub(crate) fn report_lines(&self, lang: ReportLanguage) -> Vec<String> {
        let template = Texts::for_language(lang).failures.hint;
        let mut lines = vec![self.text.capitalised(lang)];
        lines.extend(self.hints.iter().map(|hint| fill(template, &[&hint.line(lang)])));
        lines
    }

    pub(crate) fn new(kind: CaveatKind, text: Wording) -> Self {
        Self {
            kind,
            side: None,
            text,
            hints: Vec::new(),
            reservation: None,
            is_minor: false,
            extent: 0,
            subject: String::new(),
        }
    }

    pub(crate) fn hint(&mut self, text: impl Fn(&Texts) -> &'static str) -> &mut Self {
        self.hints.push(Wording::new(text));
        self
    }

    /// Notes how many of the `total` samples it concerns. Too few make it minor.
    fn concerning(&mut self, samples: usize, total: usize) -> &mut Self {
        self.is_minor = samples.saturating_mul(100) < total.saturating_mul(NOTABLE_PERCENT);
        self.extent = samples.saturating_mul(1_000) / total.max(1);
        self
    }
}

impl Wording {
    pub(crate) fn new<T: Into<String>>(text: impl Fn(&Texts) -> T) -> Self {
        Self {
            en: text(&EN).into(),
            zh: text(&ZH).into(),
        }
    }

    /// Puts the name of a run or of a side before the text.
    pub(crate) fn about(&self, name: &Self) -> Self {
        Self {
            en: format!("{}: {}", name.en, self.capitalised(ReportLanguage::En)),
            zh: format!("{}: {}", name.zh, self.zh),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::{Value, json};

    use super::*;
    use crate::model::summary::SummaryDocument;

    fn kinds(summary: Value) -> Vec<&'static str> {
        let mut summary: SummaryDocument =
            serde_json::from_value(summary).expect("these are keys of a summary");
        summary.upgrade();
        Caveat::kinds(&summary.caveats())
    }

    #[test]
    fn several_failed_imports_are_a_caveat() {
        let failing = |samples: usize| {
            kinds(
                json!({"total": 24, "failures": {"exceptions": [{"name": "ModuleNotFoundError", "samples": samples}]}}),
            )
        };
        assert_eq!(failing(1), [""; 0]);
        assert_eq!(failing(6), ["missing_libraries"]);
    }

    #[test]
    fn frequent_samples_without_a_program_are_one_caveat() {
        let lacking = |samples: usize, warnings: Value| {
            let failures = json!({"causes": {"no_program": samples}});
            let summary = json!({"total": 100, "failures": failures, "warnings": warnings});
            let summary: SummaryDocument =
                serde_json::from_value(summary).expect("these are keys of a summary");
            summary.caveats().len()
        };

        assert_eq!(lacking(4, json!([])), 0);
        assert_eq!(lacking(25, json!([])), 1);
        assert_eq!(lacking(25, json!([{"kind": "refused", "samples": 25}])), 1);
        assert_eq!(lacking(25, json!([{"kind": "refused", "samples": 5}])), 2);
    }

    fn topics(summary: Value) -> Vec<String> {
        let summary: SummaryDocument = serde_json::from_value(summary).expect("these are keys of a summary");
        summary.caveats().iter().map(Caveat::topic).collect()
    }

    #[test]
    fn topic_ignores_counts() {
        let finishing = |answers: usize| topics(json!({"unknown_finish_reasons": {"tired": answers}}));
        assert_eq!(finishing(1), finishing(20));

        let answering = |passed: usize| {
            let model =
                json!({"asked": "large", "model": "impostor", "samples": 2 * passed, "passed": passed});
            topics(json!({"answered_by": [model]}))
        };
        assert_eq!(answering(1).len(), 1);
        assert_eq!(answering(1), answering(20));
    }

    #[test]
    fn topic_keeps_names_that_look_like_numbers() {
        let changing = |file: &str| topics(json!({"method_faults": {"changed_files": [file]}}));
        assert_ne!(changing("1.txt"), changing("2.txt"));

        let crashing = |worker: &str| topics(json!({"unequal_workers": {"crashing": {worker: 3}}}));
        assert_ne!(crashing("10.0.0.1"), crashing("10.0.0.2"));
    }

    #[test]
    fn caveats_of_one_run_have_different_topics() {
        let warnings = json!([
            {"kind": "cut_off", "samples": 2},
            {"kind": "cut_off_reasoning", "answers": 2, "max_tokens": 100},
            {"kind": "context_limit", "samples": 2},
            {"kind": "refused", "samples": 2},
            {"kind": "no_public_tests", "samples": 2},
            {"kind": "no_usable_tests", "samples": 2},
        ]);
        let topics = topics(json!({
            "total": 8,
            "warnings": warnings,
            "cut_off_loss": {"samples": 2},
            "judge": {"empty_accepted": 1, "output_unchecked": 1},
            "unknown_finish_reasons": {"bored": 2, "tired": 2},
        }));

        let distinct: BTreeSet<&String> = topics.iter().collect();
        assert_eq!(distinct.len(), 11, "{topics:?}");
    }

    #[test]
    fn rare_findings_are_no_caveats() {
        assert_eq!(
            kinds(json!({"total": 164, "cut_off_loss": {"samples": 1}, "samples_redrawn": 8})),
            [""; 0]
        );
        assert_eq!(
            kinds(json!({"total": 164, "cut_off_loss": {"samples": 2}, "samples_redrawn": 9})),
            ["cut_off", "redrawn_answers"]
        );
    }
}
