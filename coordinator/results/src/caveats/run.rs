//! Derives a run's caveats from the other keys of its summary, so that runs of older releases have them too.

use roundhouse_proto::Audit;
use roundhouse_text::line::MESSAGE_CHARS_MAX;
use roundhouse_text::number::{percent, without_amounts};

use super::{Findings, is_frequent};
use crate::model::caveat::{Caveat, CaveatKind, Wording};
use crate::model::failures::{FailureRemedy, FailureSummary, FailureWarning};
use crate::model::method_faults::MethodFaults;
use crate::model::summary::{JudgeSummary, SummaryDocument};
use crate::sentences::workers::LINES_MAX;
use crate::sentences::{file_list, fill, report_line};

impl SummaryDocument {
    /// Returns the reasons to doubt the run's score.
    pub fn caveats(&self) -> Vec<Caveat> {
        let mut caveats = self.findings();
        caveats.retain(|caveat| !caveat.is_minor);
        caveats
    }

    /// Returns the caveats together with the minor findings.
    pub(crate) fn findings(&self) -> Vec<Caveat> {
        // There is no `..`, so that a new key forces a decision.
        let Self {
            total,
            judge,
            samples_uncopied,
            samples_not_generated,
            errors_counted_as_failed,
            test_caveats,
            unknown_finish_reasons,
            method_faults,
            unequal_workers,
            temperature_ignored,
            answered_by,
            failures,
            samples_redrawn,
            saved_caveats,
            // `add_sessions` reads these.
            warnings: _,
            cut_off_loss: _,
            // These cast no doubt on the score, or every output shows them as a part of it.
            pass_at_1: _,
            passed: _,
            time_cost: _,
            token_usage: _,
            config: _,
            timestamp: _,
            schema_version: _,
            run_id: _,
            status: _,
            state: _,
            budget_used_up: _,
            unjudged: _,
            stage: _,
            pass_at_1_range: _,
            errors: _,
            open: _,
            problems: _,
            problems_joined: _,
            pass_at_k: _,
            pass_at_k_range: _,
            retry: _,
            started: _,
            lang: _,
            model: _,
            models: _,
            answer_days: _,
            cost: _,
            copies: _,
            tiers: _,
            points: _,
            points_range: _,
            best_of_k: _,
            suites: _,
            by_category: _,
            harness_idioms: _,
            busy_s: _,
            rounds: _,
            diagnosis: _,
            model_rooms: _,
            judgeable: _,
            programs_patched: _,
            answers_cut_off: _,
            calls_repeated: _,
            departures: _,
            provenance: _,
            method_label: _,
        } = self;
        let JudgeSummary {
            audit,
            unused_scores,
            unsupported,
            reused: _,
            percent_after_failures: _,
            missing_layers: _,
        } = judge;

        let mut found = Findings::default();
        let packages = self.rules().package_notes();
        found.add_each(
            CaveatKind::DoubtfulPackages,
            (&packages, *unused_scores > 0),
            |texts| texts.packages.warnings(&packages, *unused_scores),
        );
        found.add_each(CaveatKind::LimitedSandbox, unsupported, |texts| {
            texts.unsupported(unsupported).into_iter().collect()
        });
        if *samples_uncopied > 0 {
            found
                .add(CaveatKind::UncopiedValues, |texts| {
                    fill(texts.samples_uncopied, &[samples_uncopied])
                })
                .concerning(*samples_uncopied, *total);
        }
        if *samples_not_generated > 0 {
            found.add(CaveatKind::UnfinishedSource, |texts| {
                fill(texts.samples_not_generated, &[samples_not_generated])
            });
        }
        if *errors_counted_as_failed > 0 {
            found
                .add(CaveatKind::ErrorsAsFailures, |texts| {
                    fill(texts.errors_as_failures, &[errors_counted_as_failed, total])
                })
                .concerning(*errors_counted_as_failed, *total);
        }
        found.add_each(CaveatKind::MissingTests, test_caveats, |texts| {
            texts.test_caveats.warnings(test_caveats)
        });

        found.add_each(CaveatKind::UnknownFinish, unknown_finish_reasons, |texts| {
            texts.failures.unknown_finishes(unknown_finish_reasons)
        });
        found.add_method_faults(method_faults);
        for (worker, samples) in unequal_workers.crashing.iter().take(LINES_MAX) {
            found
                .add(CaveatKind::UnequalWorkers, |texts| {
                    texts.unequal_workers.crashing_line(worker, *samples)
                })
                .subject
                .clone_from(worker);
        }
        found.add_each(CaveatKind::UnequalWorkers, unequal_workers, |texts| {
            texts.unequal_workers.warnings(unequal_workers)
        });
        if *temperature_ignored {
            found.add(CaveatKind::IdenticalSamples, |texts| texts.answered_by.greedy);
        }
        found.add_each(CaveatKind::OtherModel, answered_by, |texts| {
            texts.answered_by.warnings(answered_by)
        });

        found
            .0
            .extend(failures.warning.as_ref().map(Caveat::from_early_failures));
        if unequal_workers.missing_modules.is_empty() {
            found.add_failed_imports(failures, *total);
        }
        found.add_capped_recursion(failures, *total);
        found.add_audit(*audit);
        found.add_sessions(self);
        found.add_redrawn(*samples_redrawn, *total);

        let of_newer_release = saved_caveats
            .iter()
            .filter(|caveat| caveat.kind == CaveatKind::Unknown);
        for saved in of_newer_release {
            found.0.push_mut(saved.clone()).subject = format!("{saved:?}");
        }
        found.0
    }
}

impl Caveat {
    /// Words the warning about early failures, which a run can have before it ends.
    pub fn from_early_failures(warning: &FailureWarning) -> Self {
        let FailureWarning {
            early,
            total,
            message,
            cause: _,
            with_message,
            example,
            remedy,
        } = warning;
        let example = report_line(example, MESSAGE_CHARS_MAX);
        let message = report_line(message, MESSAGE_CHARS_MAX);
        let text = Wording::new(|texts| {
            fill(
                texts.failures.warning,
                &[early, total, with_message, &example, &message],
            )
        });

        let mut caveat = Self::new(CaveatKind::EarlyFailures, text);
        caveat
            .concerning(*early, *total)
            .hint(|texts| texts.failures.remedy(*remedy));
        caveat.subject = without_amounts(&message);
        caveat
    }
}

impl Findings {
    fn add_method_faults(&mut self, faults: &MethodFaults) {
        let MethodFaults {
            requests_refused,
            samples_refused,
            first_refusal,
            samples_without_call,
            samples_with_several_programs,
            changed_files,
            shared_files,
            earlier_files,
        } = faults;

        if let Some(reason) = first_refusal {
            let reason = report_line(reason, MESSAGE_CHARS_MAX);
            self.add(CaveatKind::RefusedRequests, |texts| {
                fill(
                    texts.failures.refused,
                    &[requests_refused, samples_refused, &reason],
                )
            })
            .subject = reason.clone();
        }

        if !changed_files.is_empty() {
            let names: Vec<&str> = changed_files.iter().map(String::as_str).collect();
            let names = report_line(&names.join(", "), MESSAGE_CHARS_MAX);
            self.add(CaveatKind::ChangedFiles, |texts| {
                fill(texts.failures.changed_files, &[&names])
            })
            .subject = file_list(changed_files);
        }
        if !earlier_files.is_empty() {
            self.add(CaveatKind::PossibleCaches, |texts| {
                fill(texts.failures.earlier_files, &[&file_list(earlier_files)])
            })
            .subject = file_list(earlier_files);
        }
        if !shared_files.is_subset(earlier_files) {
            self.add(CaveatKind::SharedFiles, |texts| {
                fill(texts.failures.shared_files, &[&file_list(shared_files)])
            })
            .subject = file_list(shared_files);
        }

        if *samples_without_call > 0 {
            self.add(CaveatKind::WithoutCall, |texts| {
                fill(texts.failures.without_call, &[samples_without_call])
            });
        }
        if *samples_with_several_programs > 0 {
            self.add(CaveatKind::SeveralPrograms, |texts| {
                fill(texts.failures.several_programs, &[samples_with_several_programs])
            });
        }
    }

    fn add_failed_imports(&mut self, failures: &FailureSummary, total: usize) {
        let samples = failures.failed_imports;

        // A single sample may have made up its library.
        if samples > 1 && !failures.advises(FailureRemedy::InstallLibrary) {
            self.add(CaveatKind::MissingLibraries, |texts| {
                fill(texts.warnings.failed_imports, &[&samples, &total])
            })
            .concerning(samples, total)
            .hint(|texts| texts.failures.install_library);
        }
    }

    fn add_capped_recursion(&mut self, failures: &FailureSummary, total: usize) {
        let samples: usize = failures
            .capped_recursion
            .values()
            .copied()
            .fold(0, usize::saturating_add);
        if samples == 0 {
            return;
        }

        let names: Vec<&str> = failures.capped_recursion.keys().map(String::as_str).collect();
        let names = report_line(&names.join(", "), MESSAGE_CHARS_MAX);
        self.add(CaveatKind::CappedRecursion, |texts| {
            fill(texts.warnings.capped_recursion, &[&samples, &total, &names])
        })
        .concerning(samples, total)
        .hint(|texts| texts.warnings.capped_recursion_hint);
    }

    fn add_audit(&mut self, audit: Audit) {
        let Audit {
            audited,
            mismatched,
            empty_accepted,
            output_unchecked,
        } = audit;

        if mismatched > 0 {
            self.add(CaveatKind::AuditMismatch, |texts| {
                fill(texts.warnings.mismatched, &[&mismatched, &audited])
            })
            .hint(|texts| texts.warnings.mismatched_hint);
        }
        if empty_accepted > 0 {
            self.add(CaveatKind::LenientChecker, |texts| {
                fill(texts.warnings.empty_accepted, &[&empty_accepted])
            })
            .hint(|texts| texts.warnings.empty_accepted_hint);
        }
        if output_unchecked > 0 {
            self.add(CaveatKind::LenientChecker, |texts| {
                fill(texts.warnings.unchecked, &[&output_unchecked])
            })
            .hint(|texts| texts.warnings.unchecked_hint)
            .subject = "interactor".into();
        }
    }

    fn add_redrawn(&mut self, samples: usize, total: usize) {
        if is_frequent(samples, total) {
            let points = format!("{:.1}", percent(samples as f64, total as f64));
            self.add(CaveatKind::RedrawnAnswers, |texts| {
                fill(texts.warnings.redrawn, &[&points, &samples, &total])
            })
            .concerning(samples, total)
            .hint(|texts| texts.warnings.redrawn_hint);
        }
    }
}
