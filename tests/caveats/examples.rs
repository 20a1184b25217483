//! For each kind of caveat, the records that cause it. The match has no default, so a new kind needs an example.

use roundhouse_results::model::caveat::CaveatKind;
use serde_json::{Value, json};

/// The files of a comparison.
#[derive(Clone)]
pub(super) struct Records {
    pub(super) method: Value,
    pub(super) baseline: Value,
    pub(super) conclusion: Value,
    pub(super) method_ledger: Vec<Value>,
    pub(super) baseline_ledger: Vec<Value>,
}

/// Where a caveat belongs, and words that each of its wordings has.
pub(super) enum Expected {
    Run(&'static str),
    /// It shows wherever a saved conclusion is not computed again.
    SavedConclusion(&'static str),
    /// It concerns the difference between any two runs.
    Pair(&'static str),
    Comparison(&'static str),
}

impl Records {
    /// Changes the records so that they have this kind of caveat.
    #[rustfmt::skip]
    pub(super) fn cause(&mut self, kind: CaveatKind) -> Expected {
        use CaveatKind as Kind;

        let (keys, words) = match kind {
            Kind::DoubtfulPackages => (json!({"judge": {"unused_scores": 2}}), "checker gave scores"),
            Kind::LimitedSandbox => (json!({"judge": {"unsupported": ["threads"]}}), "did not support threads"),
            Kind::UncopiedValues => (json!({"samples_uncopied": 2}), "could not be copied"),
            Kind::UnfinishedSource => (json!({"samples_not_generated": 2}), "had not finished them"),
            Kind::ErrorsAsFailures => (json!({"errors_counted_as_failed": 2}), "counts as a failure in 2 of"),
            Kind::MissingTests => {
                let only_public = json!({"samples": 8, "of": 8, "lacks_hidden": true, "method_ran": "nothing"});
                (json!({"test_caveats": {"only_public": only_public}}), "hidden tests are missing")
            }
            Kind::UnknownFinish => (json!({"unknown_finish_reasons": {"tired": 2}}), "tired"),
            Kind::RefusedRequests => (json!({"method_faults": {"first_refusal": "no images"}}), "no images"),
            Kind::ChangedFiles => (json!({"method_faults": {"changed_files": ["edited.py"]}}), "edited.py"),
            Kind::PossibleCaches => (json!({"method_faults": {"earlier_files": ["replies.db"]}}), "replies.db"),
            Kind::SharedFiles => (json!({"method_faults": {"shared_files": ["memory.txt"]}}), "memory.txt"),
            Kind::WithoutCall => (json!({"method_faults": {"samples_without_call": 2}}), "made no call"),
            Kind::SeveralPrograms => (json!({"method_faults": {"samples_with_several_programs": 2}}), "held several"),
            Kind::UnequalWorkers => (json!({"unequal_workers": {"missing_modules": {"scipy": {"old": 2}}}}), "scipy"),
            Kind::IdenticalSamples => (json!({"temperature_ignored": true}), "got identical samples"),
            Kind::OtherModel => (json!({"answered_by": [{"asked": "large", "model": "impostor"}]}), "asked for"),
            Kind::EarlyFailures => {
                let warning = json!({
                    "early": 5, "total": 8, "message": "NameError", "with_message": 5, "example": "p0", "remedy": "ask_for_code",
                });
                (json!({"failures": {"warning": warning}}), "NameError")
            }
            Kind::AuditMismatch => (json!({"judge": {"mismatched": 1}}), "in a fresh interpreter"),
            Kind::LenientChecker => (json!({"judge": {"empty_accepted": 1}}), "accepts an empty output"),
            Kind::CutOff => (json!({"cut_off_loss": {"samples": 2}}), "at most 25.0 points"),
            Kind::NoProgram => (json!({"warnings": [{"kind": "refused", "samples": 2}]}), "the model refused"),
            Kind::OlderExtraction => (json!({"warnings": [{"kind": "older_extraction", "samples": 2}]}), "by earlier rules"),
            Kind::ExceededLimit => (json!({"warnings": [{"kind": "exceeded_limit", "samples": 2, "longest_tokens": 70_200}]}), "up to 70,200 tokens"),
            Kind::OutgrownContext => (json!({"warnings": [{"kind": "outgrown_context", "samples": 2}]}), "lost its prompt"),
            Kind::JudgedDrafts => (json!({"warnings": [{"kind": "unmarked_reasoning", "samples": 2}]}), "a draft"),
            Kind::UntestedRounds => (json!({"warnings": [{"kind": "no_usable_tests", "samples": 2}]}), "no usable tests"),
            Kind::RedrawnAnswers => (json!({"samples_redrawn": 2}), "drawn again"),
            Kind::Unknown => (json!({"warnings": [{"kind": "of_the_future"}]}), "newer release"),

            Kind::MissingLibraries => (json!({"failures": {"failed_imports": 2}}), "failed to import"),
            Kind::CappedRecursion => (json!({"failures": {"capped_recursion": {"CPython 3.12.7": 2}}}), "CPython 3.12.7"),
            Kind::UncheckedOutcome => return Expected::SavedConclusion("An older release saved this outcome"),
            Kind::DifferentJudges | Kind::ChangedFingerprints | Kind::OtherTries
            | Kind::CachedAnswers | Kind::MissingStage | Kind::Crashes | Kind::RefusedPrompts | Kind::EstimatedCosts
            | Kind::WithoutVerdict | Kind::DifferentSettings | Kind::UnretriedModel | Kind::OnlyPublicTests => {
                return self.cause_in_comparison(kind);
            }
        };

        merge(&mut self.method["summary"], &keys);
        Expected::Run(words)
    }

    fn cause_in_comparison(&mut self, kind: CaveatKind) -> Expected {
        Expected::Comparison(match kind {
            CaveatKind::DifferentJudges => {
                self.change_baseline(
                    &json!({"test_results": [{"status": "TLE"}], "workers": {"evaluation": "oldhost"}}),
                );
                return Expected::Pair("oldhost");
            }

            CaveatKind::ChangedFingerprints => {
                for (run, fingerprint) in [(&mut self.method, "new"), (&mut self.baseline, "old")] {
                    let model = json!({"asked": "m", "model": "m", "system_fingerprints": {fingerprint: 8}});
                    run["summary"]["answered_by"] = json!([model]);
                }
                "share no system fingerprint"
            }
            CaveatKind::CachedAnswers => {
                for run in [&mut self.method, &mut self.baseline] {
                    let tokens = &mut run["summary"]["token_usage"];
                    tokens["reused"] = tokens.clone();
                }
                "come from the cache"
            }
            CaveatKind::OtherTries => {
                self.conclusion["result"]["other_tries"] = json!(2);
                "tried 2 other versions"
            }
            CaveatKind::MissingStage => {
                self.conclusion["later_stages"] = json!(1);
                "Stage 2 of the baseline is missing"
            }
            CaveatKind::Crashes => {
                self.fail_sample("job", "the method `mine.py` ended with exit status: 1");
                "crashed or timed out"
            }
            CaveatKind::RefusedPrompts => {
                self.fail_sample("model", "endpoint `lab`, model `m`: 400 Bad Request");
                "had its prompt refused"
            }
            CaveatKind::WithoutVerdict => {
                self.fail_sample("model", "endpoint `lab`, model `m`: 502 Bad Gateway");
                "leave out 1 sample"
            }
            CaveatKind::EstimatedCosts => {
                self.baseline_ledger[0]["usage"] = Value::Null;
                "whose cost is estimated"
            }
            CaveatKind::DifferentSettings => {
                self.method["summary"]["provenance"]["patch"] = json!(false);
                "also differ in"
            }
            CaveatKind::UnretriedModel => {
                self.method_ledger[0]["model"] = json!("helper");
                "method called"
            }
            CaveatKind::OnlyPublicTests => {
                self.baseline["summary"]["tiers"] = json!({"public": {}});
                "public tests are all the tests"
            }
            other => panic!("{other:?} has no example"),
        })
    }

    fn change_baseline(&mut self, keys: &Value) {
        for result in self.baseline["results"].as_array_mut().unwrap() {
            merge(result, keys);
        }
    }

    fn fail_sample(&mut self, class: &str, message: &str) {
        let keys =
            json!({"passed": false, "outcome": "error", "error": {"class": class, "message": message}});
        merge(&mut self.method["results"][0], &keys);
    }
}

fn merge(target: &mut Value, patch: &Value) {
    match patch.as_object() {
        Some(keys) => keys
            .iter()
            .for_each(|(key, value)| merge(&mut target[key], value)),
        None => target.clone_from(patch),
    }
}
