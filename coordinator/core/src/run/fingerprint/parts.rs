//! Assigns each field of a run's specification to a fingerprint.
//!
//! No pattern here has a `..`, so a new field does not compile until it is classified. If in doubt, add it to `asked`:
//! paying again is a smaller fault than a score for answers to other questions. The names of the parts are keys in
//! summary.json, and comparisons rely on their values being the same in every release.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::package::PackageKind;
use roundhouse_proto::run::benchmark::{BenchmarkRules, LocalEnvironment};
use roundhouse_proto::task::IN_ORDER_LINE;
use roundhouse_proto::{
    CallRules, CaseRules, Comparator, Digest, EvaluationSettings, Execution, Limits, LimitsRule, ProblemSpec,
    RepeatRules, Sampling, SessionSettings, TaskType, TesterMode,
};

use super::RunFingerprints;
use crate::run::{DataSet, RunSpec};

/// The digests of built-in harnesses that were edited without changing a verdict, each with its first digest. Without an
/// entry, a repeated command judges again, and a method that runs tests pays again. They are those of CRUXEval,
/// of the methods in training sets, and of EvalPlus.
const EDITED_HARNESSES: [(&str, &str); 3] = [
    (
        "3e07d99cf489ff799da5899ea4ca70b1b2458ec7f8aa21cabfa200fc4878fbd9",
        "91d364a4d0e83d8dd66085524a09ee4486a705cfd04b4f744626c5aff16b1fc9",
    ),
    (
        "5dd3ddcc06a6cee0878535207fef354f2400077d3684bd1dfc92b2fbe7afbb14",
        "6013358c1da09d8a75b7ceb19b199ad673c6b233b3886e136f25904a26847fb3",
    ),
    (
        "0a6f52c801b149369a58f8757ab2e6a2d0728466ad9b39be8edcd9e288b47100",
        "ef4283387e46be2f90952b8eaf4cb8a0639b98f437370eb225942c67562e59ab",
    ),
];

impl RunFingerprints {
    pub(super) fn add_settings(&mut self, spec: &RunSpec) {
        let RunSpec {
            session,
            model_at,
            prompts,
            parent,
            stage,
            evaluation,
            evaluate_rounds,
            round_limits_rule,
            judges_examples,
            quarantine,
            parallel,
            staged,
            attempts_max,
            data_set,
            problems,
            given_method,
            // `prompts` has the digest of each template in the set.
            prompt_set: _,
            // This only enforces the token limit. An answer that has exceeded it says so, also in a copy.
            may_bound_reasoning: _,
            // This changes no request. An outgrown answer that an older run has judged says so, also in a copy.
            pauses_for_context: _,
            // Observed facts never change an id.
            observed: _,
            checked_models: _,
            method_version: _,
            // These say who does the work and when, who pays, and how the results are shown.
            run: _,
            started: _,
            version: _,
            workers: _,
            eval_workers: _,
            priority: _,
            is_held: _,
            calls: _,
            continues: _,
            source: _,
            further_sources: _,
            superseded: _,
            lang: _,
            files: _,
            categories: _,
        } = spec;

        self.asked.add("endpoint", model_at);
        self.asked.add("prompts", prompts);
        self.asked.add("retry-of", parent);
        self.judged.add("evaluate-rounds", evaluate_rounds);
        self.judged.add("quarantine", quarantine);
        self.judged.add("scores", &data_set.benchmark.scores);
        self.incidental.add("sequential", !parallel);
        self.incidental.add("staged", staged);
        self.incidental.add("attempts-max", attempts_max);

        if let Some(name) = given_method {
            self.asked.add("given-method", name);
        }
        // A baseline that is judged again gets stages of its own, which take the samples of the earlier ones.
        if let Some(stage) = stage {
            self.judged.add("stage", stage);
        }
        if *judges_examples {
            let examples: BTreeSet<_> = problems
                .iter()
                .map(|problem| (&problem.source_id, problem.public_cases))
                .collect();
            self.judged.add("examples", (examples, session.limits));
        }

        self.add_session(session, *round_limits_rule);
        self.add_evaluation(evaluation, session);
        self.add_data_set(data_set, session);
    }

    fn add_session(&mut self, session: &SessionSettings, limits_rule: LimitsRule) {
        let SessionSettings {
            method,
            model,
            model_for,
            options,
            sampling:
                Sampling {
                    temperature,
                    top_p,
                    max_tokens,
                },
            max_rounds,
            tester,
            language,
            patch,
            comparator,
            limits,
            final_choice,
            program_rules,
            preamble,
            repeat_rules,
            // A comparison has the value in `max_tokens`, and a plain run in `raised_limit`.
            reasoning_max_tokens: _,
            // `long_answer_limit` has the value wherever it affects a call.
            long_answer_max_tokens: _,
            completion,
            extraction,
            extraction_version,
            external,
            call_rules: CallRules {
                neutral_sampling,
                prefill,
            },
            has_gaps,
        } = session;

        let asked = &mut self.asked;
        asked.add("model", model);
        asked.add("model-for", model_for);
        asked.add("model-option", options);
        asked.add("method", method);
        asked.add("external-method", external);
        asked.add("temperature", temperature);
        asked.add("top-p", top_p);

        // In every other case, the rules for repeating a call follow from the limit and the release.
        if *repeat_rules == RepeatRules::FixedLimit && *max_tokens == Sampling::default().max_tokens {
            asked.add("max-tokens", format!("at most {max_tokens}"));
        } else {
            asked.add("max-tokens", max_tokens);
        }
        asked.add("repeat-rules", repeat_rules);
        if let Some(limit) = session.raised_limit() {
            asked.add("reasoning-limit", limit);
        }
        if let Some(limit) = session.long_answer_limit() {
            asked.add("long-answer-limit", limit);
        }

        asked.add("neutral-sampling", neutral_sampling);
        asked.add("max-rounds", max_rounds);
        asked.add("tester", tester);
        asked.add("final", final_choice);
        asked.add("language", language);
        asked.add("prefill", prefill);
        asked.add("completion", (completion, has_gaps));
        asked.add("extraction", (extraction, program_rules));
        asked.add("extraction-version", extraction_version);
        asked.add("patch", patch);
        asked.add("preamble", preamble);

        if session.runs_tests() {
            asked.add("round-comparator", comparator);
            match external {
                // The part `limits` has those of an external method.
                Some(_) => asked.add("round-limits", Limits::default()),
                None if limits_rule == LimitsRule::default() => asked.add("round-limits", limits),
                None => asked.add("round-limits", (limits, limits_rule)),
            }
        }
    }

    /// What the tests between rounds take from these settings is decided in `Run::work`.
    fn add_evaluation(&mut self, evaluation: &EvaluationSettings, session: &SessionSettings) {
        let EvaluationSettings {
            tiers,
            comparator,
            limits,
            limits_rule,
            case_rules:
                CaseRules {
                    ignore_exit_status,
                    timeouts_max,
                    stop_on_first_failure,
                },
            execution:
                Execution {
                    start,
                    audit_per_mille,
                    reuse,
                },
            mixed_versions,
        } = evaluation;

        let judged = &mut self.judged;
        judged.add("tests", tiers);
        judged.add("comparator", comparator);
        judged.add("limits", (limits, limits_rule));
        judged.add("ignore-exit-status", ignore_exit_status);
        judged.add("timeouts-max", timeouts_max);
        judged.add("stop-on-first-failure", stop_on_first_failure);
        judged.add("mixed-versions", mixed_versions);
        judged.add("zygote", start);
        judged.add("audit-rate", f64::from(*audit_per_mille) / 10.0);
        judged.add("no-cache", !reuse);

        if session.runs_tests() {
            self.asked.add("ignore-exit-status", ignore_exit_status);
            self.asked.add("timeouts-max", timeouts_max);
            self.asked.add("mixed-versions", mixed_versions);
        }
        if session.external.is_some() {
            self.asked.add("limits", (limits.for_one_call(), limits_rule));
        }
    }

    fn add_data_set(&mut self, data_set: &DataSet, session: &SessionSettings) {
        let DataSet {
            name,
            sha256,
            format,
            rows,
            benchmark: _,
            path: _,
            paths: _,
        } = data_set;
        let BenchmarkRules {
            environment,
            harness_revision,
            // `add_settings` has the scores.
            scores: _,
            // The limits show what the flag has set.
            time_limit_flag: _,
            // These describe the problems, their prompts and their harnesses, whose content is compared instead.
            name: _,
            wording: _,
            rules_of_variant: _,
            window: _,
            departures: _,
            has_own_files: _,
            has_own_harness: _,
            has_checkers: _,
            comparator_origin: _,
            part: _,
            left_out: _,
            not_generated: _,
            // These decide which workers may judge a program, and change no verdict.
            usual_packages: _,
            expects_loopback: _,
            // These only add remarks to the reports.
            file_title: _,
            warning: _,
            unused_tests: _,
            without_hidden_tests: _,
            id_prefix: _,
            counts_harness_idioms: _,
            faulty: _,
            mended: _,
            packages: _,
        } = &data_set.benchmark;
        let LocalEnvironment {
            loopback,
            id,
            failing_references: _,
        } = environment.clone().unwrap_or_default();

        self.judged.add("environment", id);
        self.judged.add("allow-loopback", loopback);
        if session.runs_tests() {
            self.asked.add("allow-loopback", loopback);
        }
        self.judged.add("harness-revision", harness_revision);

        // A table has a column for each version of the data, so all runs of an experiment must name the current one.
        self.judged.add("data", (sha256, rows));
        self.incidental.add("title", name);
        self.incidental.add("format", format);
    }

    pub(super) fn add_problems(&mut self, problems: &[ProblemSpec], spec: &RunSpec) {
        let session = &spec.session;
        let evaluation = &spec.evaluation;

        // These have an entry for each sample.
        let mut samples = Vec::new();
        let mut answers = Vec::new();

        // These have an entry for each distinct problem.
        let mut rows = BTreeMap::new();
        let mut names = Vec::new();
        let mut statements = Vec::new();
        let mut base_prompts = Vec::new();
        let mut session_changes = Vec::new();
        let mut template_parts = Vec::new();
        let mut public_tests = Vec::new();
        let mut cases = Vec::new();
        let mut harnesses = Vec::new();
        let mut separations = Vec::new();
        let mut checkers = Vec::new();
        let mut sample_checkers = Vec::new();
        let mut statement_rules = Vec::new();
        let mut has_sample_rules = false;

        for problem in problems {
            let ProblemSpec {
                position,
                sample,
                name,
                source_id,
                statement,
                tests,
                tiers,
                public_cases,
                reference,
                recording,
                task,
                time_limit_ms,
                memory_limit_bytes,
                given,
                comparator,
                statement_rule,
                completion,
                package,
                parts,
                // `session_changes` has this.
                interaction: _,
                // These follow from the statement and the comparator.
                lacks_interactor: _,
                points_max: _,
            } = problem;

            // The samples of a problem share its content. Taking it once makes it comparable for any number of samples.
            let row = *rows
                .entry(spec.data_set.row_of(problem))
                .or_insert(statements.len());
            samples.push((row, sample));
            answers.push((reference, recording, given));
            if row < statements.len() {
                continue;
            }

            let (function, braces, harness, is_separate) = match task {
                TaskType::Stdio => (None, None, None, false),
                TaskType::Joined { open_braces } => (None, Some(open_braces), None, false),
                TaskType::Function {
                    entry_point,
                    harness,
                    separation: _,
                } => (Some(entry_point), None, *harness, task.is_separate()),
            };
            let limits = (time_limit_ms, memory_limit_bytes);
            let applied_limits = (evaluation.limits_rule != LimitsRule::default()).then_some(limits);
            let shown_limits = (problem.asked_rules().time_limit_ms, memory_limit_bytes);

            names.push((position, name, source_id));
            statements.push((statement, function, braces, shown_limits));
            base_prompts.push(completion);
            session_changes.push(problem.session_changes());
            template_parts.extend(parts.iter().map(|parts| (parts.question, parts.starter_code)));
            public_tests.push(public_cases);
            cases.push((tests, tiers, applied_limits));
            harnesses.push(harness.and_then(as_first_released));
            separations.push(is_separate);
            checkers.push(comparator.unwrap_or(evaluation.comparator));
            sample_checkers.push(asked_comparator(problem).unwrap_or(evaluation.comparator));
            statement_rules.push(*statement_rule);
            if let Some(package) = package {
                has_sample_rules |= package.own.digest.is_some() && package.kept.is_none();
            }
        }

        self.asked.add_each("samples", &samples);
        self.asked.add_each("stored-answers", &answers);
        self.asked.add_each("statements", &statements);
        self.asked.add_each("base-prompts", &base_prompts);
        if !session_changes.iter().all(roundhouse_proto::is_default) {
            self.asked.add_each("problem-prompts", &session_changes);
        }
        // Every external method gets the parts, so they would change the ids of its earlier runs.
        if !template_parts.is_empty() && session.external.is_none() {
            self.asked.add_each("problem-parts", &template_parts);
        }

        self.judged.add_each("problem-names", &names);
        self.judged.add_each("test-cases", &cases);
        self.judged
            .add_each("harness", &[(&harnesses, &session.preamble)]);
        self.judged.add_each("separation", &separations);
        self.judged.add_each("checkers", &checkers);
        let has_statement_rules = statement_rules.iter().any(Option::is_some);
        if has_statement_rules {
            self.judged.add_each("statement-rules", &statement_rules);
        }

        if session.runs_tests() {
            self.asked.add_each("harness", &harnesses);
        }
        if session.runs_public_tests() {
            if has_statement_rules {
                self.asked.add_each("statement-rules", &statement_rules);
            }
            self.asked.add_each("public-tests", &public_tests);
            let replaces_tester = session_changes.iter().any(|changes| changes.tester.is_some());
            if session.tester == TesterMode::Public || session.external.is_some() || replaces_tester {
                // A part of another name is unknown to the runs of older releases, and so does not differ from theirs.
                let name = if has_sample_rules {
                    "sample-checkers"
                } else {
                    "checkers"
                };
                self.asked.add_each(name, &sample_checkers);
            }
        }
    }
}

impl RunSpec {
    /// Hashes what a problem asks and what tests it. Unlike a fingerprint, it does not depend on the run's other problems.
    pub fn content_of(&self, problem: &ProblemSpec) -> Digest {
        let (function, braces) = match &problem.task {
            TaskType::Stdio => (None, None),
            TaskType::Joined { open_braces } => (None, Some(open_braces)),
            TaskType::Function { entry_point, .. } => (Some(entry_point), None),
        };
        let limits = (problem.time_limit_ms, problem.memory_limit_bytes);
        let applied_limits = (self.evaluation.limits_rule != LimitsRule::default()).then_some(limits);
        // A built-in harness is identified by its revision, which belongs to the whole run.
        let harness = if self.data_set.benchmark.has_custom_harness() {
            problem.task.harness()
        } else {
            None
        };

        let question = (problem.statement, function, braces);
        let tests = (problem.tests, &problem.tiers, applied_limits, harness);
        Digest::compute(super::json(&(question, tests)).as_bytes())
    }
}

/// Returns the problem's own comparator, without what a package says about its hidden tests.
fn asked_comparator(problem: &ProblemSpec) -> Option<Comparator> {
    let mut comparator = problem.comparator?;
    if let Comparator::Package { rules, .. } = &mut comparator
        && let Some(asked) = problem.asked_rules().digest
    {
        *rules = asked;
    }

    // Release 0.5 stored the same rules as plain ones, which is no reason to ask again.
    if let Comparator::Package { kind, .. } = &mut comparator
        && *kind == PackageKind::Extended
    {
        *kind = PackageKind::Plain;
    }
    Some(comparator)
}

/// Returns the harness that older releases gave to the same problem.
fn as_first_released(harness: Digest) -> Option<Digest> {
    let edit = EDITED_HARNESSES
        .iter()
        .find(|(now, _)| now.parse().ok() == Some(harness));
    let first = edit.and_then(|(_, first)| first.parse().ok()).unwrap_or(harness);

    // A harness with only this line follows from the tests.
    (first != Digest::compute(IN_ORDER_LINE.as_bytes())).then_some(first)
}
