//! Applies the judging flags of `evaluate --run` to a stored specification, without the data set.

use anyhow::{bail, ensure};
use roundhouse_core::run::RunSpec;
use roundhouse_dataset::judging::apply_memory_limit;
use roundhouse_proto::run::benchmark::{ComparatorOrigin, ProtocolDeparture};
use roundhouse_proto::{EvaluationSettings, TimeRule};
use roundhouse_results::model::measurement::{Aspect, Measurement, describe};
use roundhouse_results::model::provenance::ProgramOrigin;
use roundhouse_text::limits::TimeLimit;

use super::kept_flags::time_limit_scope;
use crate::request::judging::RuleChoice;
use crate::request::options::RunOptions;

/// Returns `stored` with the judging flags in `options`, or `None` if they change nothing.
///
/// # Errors
/// Says why only a new run can have these flags.
pub fn with_flags(stored: &RunSpec, options: &RunOptions) -> anyhow::Result<Option<RunSpec>> {
    let evaluation = evaluation_with(stored, options)?;
    let has_comparator = options.judging.comparator.is_some();
    let drops_rules = has_comparator && !stored.data_set.benchmark.mended.is_empty();
    if evaluation == stored.evaluation && !drops_rules {
        return Ok(None);
    }

    let mut spec = RunSpec {
        evaluation,
        ..stored.clone()
    };
    if has_comparator {
        spec.drop_statement_rules();
        spec.data_set.benchmark.comparator_origin = ComparatorOrigin::Flag;
    }
    if !spec.session.runs_tests() {
        update_session(&mut spec, stored);
    }
    update_departures(&mut spec, stored);
    update_package_notes(&mut spec);

    let mut changes = Measurement::from_spec(stored).differences(&Measurement::from_spec(&spec));
    changes.retain(|change| change.aspect == Aspect::Asked);
    ensure!(
        changes.is_empty(),
        "its method ran tests, so its answers depend on the judging, and {}",
        describe(&changes)
    );
    Ok(Some(spec))
}

fn evaluation_with(stored: &RunSpec, options: &RunOptions) -> anyhow::Result<EvaluationSettings> {
    let judging = &options.judging;
    let language = stored.session.language;
    let mut settings = stored.evaluation.clone();

    if let Some(limit) = judging.time_limit {
        let scope = stored.data_set.benchmark.time_limit_flag;
        // A run that began before its benchmark had a limit for each call may have a harness that ignores it.
        ensure!(
            scope == time_limit_scope(&stored.data_set) || limit == TimeLimit::from_settings(&settings),
            "an earlier release made it, in which `--time-limit` did not apply to each call"
        );
        settings.limits_rule.time = limit.apply(&mut settings.limits, scope, language);
    }
    if let Some(limit) = judging.memory_limit {
        settings.limits_rule.memory = apply_memory_limit(limit, &mut settings.limits, language);
    }

    if let Some(choice) = &judging.comparator {
        let RuleChoice::Known(comparator) = choice else {
            bail!("a checker can be added only together with the problems");
        };
        let own_rules = stored
            .problems
            .iter()
            .map(|problem| stored.evaluation.comparator_of(problem));
        let has_checkers = own_rules
            .chain([settings.comparator])
            .any(|rule| rule.checker().is_some());
        ensure!(!has_checkers, "`--comparator` cannot replace its checkers");
        settings.comparator = *comparator;
    }

    let ends_early = judging.stop_on_first_failure || judging.timeouts_max.is_some_and(|most| most > 0);
    ensure!(
        !(ends_early && needs_all_tests(stored)),
        "one of its scores needs all tests to run"
    );
    let rules = &mut settings.case_rules;
    rules.stop_on_first_failure |= judging.stop_on_first_failure;
    rules.ignore_exit_status |= judging.ignore_exit_status;
    rules.timeouts_max = judging.timeouts_max.unwrap_or(rules.timeouts_max);

    if options.has_flag("zygote") {
        settings.execution.start = judging.execution.start;
    }
    if options.has_flag("audit-rate") {
        settings.execution.audit_per_mille = judging.execution.audit_per_mille;
    }
    settings.execution.reuse &= judging.execution.reuse;
    settings.mixed_versions |= judging.mixed_versions;
    Ok(settings)
}

/// Whether a score leaves out tests that run before its own.
fn needs_all_tests(spec: &RunSpec) -> bool {
    spec.data_set.benchmark.scores.values().any(|counted| {
        let mut present = spec.problems.iter().flat_map(|problem| &problem.tiers);
        present.any(|(tier, _)| !counted.contains(tier) && Some(tier) < counted.iter().max())
    })
}

/// Gives the examples the new rules too, as in a run that had the flags from its start.
fn update_session(spec: &mut RunSpec, stored: &RunSpec) {
    let mut limits = spec.evaluation.limits.for_one_call();
    let round_cpu_ms = stored.session.limits.cpu_ms;
    let is_capped_by_benchmark = round_cpu_ms < stored.evaluation.limits.for_one_call().cpu_ms;
    if is_capped_by_benchmark && round_cpu_ms < limits.cpu_ms {
        limits.set_cpu_ms(round_cpu_ms);
    }

    spec.session.limits = limits;
    spec.round_limits_rule = spec.evaluation.limits_rule;
    if spec.evaluation.comparator != stored.evaluation.comparator {
        spec.session.comparator = spec.evaluation.comparator;
    }
}

fn update_departures(spec: &mut RunSpec, stored: &RunSpec) {
    let new_settings = Measurement::from_settings(spec, ProgramOrigin::Given);
    let old_settings = Measurement::from_settings(stored, ProgramOrigin::Given);
    let has_stdio = spec.problems.iter().any(|problem| problem.task.is_stdio());
    let Some(departures) = &mut spec.data_set.benchmark.departures else {
        return;
    };

    for change in old_settings.differences(&new_settings) {
        let is_for_stdio = matches!(change.name.as_str(), "comparator" | "ignore-exit-status");
        if !change.concerns_protocol() || (is_for_stdio && !has_stdio) {
            continue;
        }

        let listed = departures
            .iter()
            .position(|departure| departure.setting == change.name);
        let prescribed = match listed {
            Some(index) => departures.remove(index).protocol,
            None => change.earlier,
        };
        if change.now != prescribed {
            departures.push(ProtocolDeparture::new(&change.name, &change.now, &prescribed));
        }
    }
}

fn update_package_notes(spec: &mut RunSpec) {
    let Some(notes) = &mut spec.data_set.benchmark.packages else {
        return;
    };

    let first_samples = spec.problems.iter().filter(|problem| problem.sample == 0);
    notes.without_time_limit = match spec.evaluation.limits_rule.time {
        TimeRule::Run => 0,
        TimeRule::Problem { .. } => first_samples
            .filter(|problem| problem.time_limit_ms.is_none())
            .count(),
    };
}
