//! Carries the judging flags of a run over to the run that judges its programs again.
//!
//! A run records its rules, and not its flags, so a rule counts as a flag if it departs from the run's benchmark. The
//! directory may come from another user. A flag that names a file or opens the sandbox is therefore only mentioned.

use std::fmt::Display;
use std::sync::Arc;

use roundhouse_core::run::DataSet;
use roundhouse_dataset::benchmark::protocol::BenchmarkProtocol;
use roundhouse_dataset::judging::JudgingChoices;
use roundhouse_dataset::{Benchmark, RowLayout};
use roundhouse_proto::run::benchmark::ComparatorOrigin;
use roundhouse_proto::run::judging::TimeLimitScope;
use roundhouse_proto::{Comparator, EvaluationSettings, ExtractionRule};
use roundhouse_results::analysis::recorded_rules::RecordedRules;
use roundhouse_text::limits::{AuditRate, MemoryLimit, TimeLimit};
use roundhouse_text::quote::quoted;

use super::benchmark::{BenchmarkChoice, split};
use crate::console::messages::in_backticks;
use crate::messages::list::MessageList;
use crate::request::judging::{RuleChoice, TierList};
use crate::request::options::RunOptions;

/// The options of a command, while the flags of a run are added to them.
struct KeptFlags<'a> {
    run: &'a RecordedRules,
    /// The rules of the run's benchmark without its protocol, or `None` if that benchmark is not at hand.
    usual: Option<EvaluationSettings>,
    options: RunOptions,
    kept: Vec<String>,
    /// The flags that the user has to repeat.
    lost: Vec<&'static str>,
}

/// Adds the flags of `run` that `options` do not replace, and reports them.
pub(super) fn keep(
    run: &RecordedRules,
    options: &mut RunOptions,
    messages: &mut MessageList,
) -> anyhow::Result<()> {
    let choice = BenchmarkChoice::from_flag(options.benchmark.as_deref(), messages)?;
    let named_layout = choice
        .as_ref()
        .and_then(|choice| layout_in(choice.benchmark, &run.data_set));
    let layout = named_layout.or_else(|| built_in_layout(&run.data_set));

    let mut flags = KeptFlags {
        run,
        usual: layout.map(|layout| JudgingChoices::usual(run.language).settings(layout)),
        options: options.clone(),
        kept: Vec::new(),
        lost: Vec::new(),
    };
    flags.add_limits();
    flags.add_comparator();
    let has_rules_of_benchmark = !flags.kept.is_empty();
    flags.add_tests();
    flags.add_assembly();
    flags.add_execution();
    flags.note_files();

    if choice.is_some() && named_layout.is_none() {
        flags.report_replaced(messages);
        return Ok(());
    }
    flags.report_kept(messages);
    if choice.is_none() {
        warn_of_lost_protocol(run, messages);
    }

    let may_be_edited = choice.is_some_and(|choice| choice.directory.is_some());
    if run.departures.is_none() && may_be_edited && has_rules_of_benchmark {
        messages.warning(
            "if you have edited the benchmark's limits or comparator since the run, the old ones are \
             among these",
        );
        messages.hint("pass the new values as flags");
    }

    *options = flags.options;
    Ok(())
}

/// Warns if `run` has followed a benchmark's protocol, for a command that names no benchmark.
fn warn_of_lost_protocol(run: &RecordedRules, messages: &mut MessageList) {
    if run.departures.is_some()
        && let Some(name) = &run.data_set.benchmark.name
    {
        messages.warning(format!(
            "the run followed the protocol of {}, whose limits and comparator do not apply without `--benchmark`, so \
             the score may differ",
            quoted(name)
        ));
        messages.hint("to judge by the same rules, repeat the run's `--benchmark`");
    }
}

/// Returns the layout of the run's problems, if `benchmark` is the run's benchmark. Its directory may have moved.
fn layout_in<'b>(benchmark: &'b Benchmark, data_set: &DataSet) -> Option<&'b RowLayout> {
    let is_built_in = |name: &str| Benchmark::named(name).is_some();
    let mut layouts = benchmark.layouts().iter().map(Arc::as_ref);
    let has_format = |layout: &RowLayout| data_set.format.starts_with(&format!("{} ", layout.format));

    match data_set.benchmark.name.as_deref().map(split) {
        Some((name, _)) if is_built_in(name) && name != benchmark.name => None,
        Some((name, _)) if !is_built_in(name) => {
            layouts.find(|layout| has_format(layout) || layout.title == data_set.name)
        }
        Some(_) | None => layouts.find(|layout| has_format(layout)),
    }
}

/// Returns what `--time-limit` applies to in a new run on a stored run's problems.
pub(crate) fn time_limit_scope(data_set: &DataSet) -> TimeLimitScope {
    let rules = &data_set.benchmark;
    match built_in_layout(data_set) {
        Some(layout) if !rules.has_own_harness => layout.time_limit_flag,
        Some(_) | None => rules.time_limit_flag,
    }
}

fn built_in_layout(data_set: &DataSet) -> Option<&'static RowLayout> {
    if let Some(name) = &data_set.benchmark.name {
        return layout_in(Benchmark::named(split(name).0)?, data_set);
    }

    Benchmark::built_in().find_map(|benchmark| layout_in(benchmark, data_set))
}

impl KeptFlags<'_> {
    fn add_limits(&mut self) {
        // Only the flag gives calls a limit.
        let test_limit = self
            .run
            .time_limit
            .filter(|limit| self.departs("time-limit", |usual| TimeLimit::from_settings(usual) != *limit));
        if let Some(limit) = self.run.call_time_limit.or(test_limit)
            && self.keep_value("time-limit", limit)
        {
            self.options.judging.time_limit = Some(limit);
        }

        if let Some(limit) = self.run.memory_limit
            && self.departs("memory-limit", |usual| MemoryLimit::from_settings(usual) != limit)
            && self.keep_value("memory-limit", limit)
        {
            self.options.judging.memory_limit = Some(limit);
        }
    }

    fn add_comparator(&mut self) {
        let name = &self.run.comparator;
        // Every package has a validator, unless the flag has replaced it.
        let replaced_validators = self.run.data_set.benchmark.packages.is_some() && !self.run.has_checkers;
        let was_given = match self.run.data_set.benchmark.comparator_origin {
            ComparatorOrigin::Flag => true,
            ComparatorOrigin::Benchmark => false,
            ComparatorOrigin::OlderRelease => {
                replaced_validators
                    || self.departs("comparator", |usual| usual.comparator.to_string() != *name)
            }
        };
        if !was_given || name.is_empty() || self.options.has_flag("comparator") {
            return;
        }

        match name.parse::<Comparator>() {
            Ok(comparator) if comparator.checker().is_none() => {
                self.keep_value("comparator", comparator);
                self.options.judging.comparator = Some(RuleChoice::Known(comparator));
            }
            Ok(_) | Err(_) => self.lost.push("--comparator"),
        }
    }

    fn add_tests(&mut self) {
        let tiers = TierList(self.run.tests.clone());
        let names: Vec<String> = tiers.0.iter().map(ToString::to_string).collect();
        if !names.is_empty() && tiers != TierList::default() && self.keep_value("tests", names.join(",")) {
            self.options.judging.tests = tiers;
        }

        let rules = self.run.case_rules;
        if rules.ignore_exit_status && self.keep_switch("ignore-exit-status") {
            self.options.judging.ignore_exit_status = true;
        }
        if rules.stop_on_first_failure && self.keep_switch("stop-on-first-failure") {
            self.options.judging.stop_on_first_failure = true;
        }

        let usual = self.usual.clone().unwrap_or_default().case_rules;
        // A benchmark whose scores need all tests refuses this flag.
        if usual.timeouts_max > 0
            && rules.timeouts_max != usual.timeouts_max
            && self.keep_value("timeouts-max", rules.timeouts_max)
        {
            self.options.judging.timeouts_max = Some(rules.timeouts_max);
        }
    }

    /// Keeps the new run from adding anything to programs that the run judged without it.
    fn add_assembly(&mut self) {
        let run = self.run;
        let usually_patches = run.data_set.benchmark.packages.is_none() || BenchmarkProtocol::default().patch;
        if !run.patch
            && run.language.is_python()
            && self.departs("patch", |_| usually_patches)
            && self.keep_switch("no-patch")
        {
            self.options.judging.no_patch = true;
        }

        if matches!(
            run.extraction,
            ExtractionRule::Standalone | ExtractionRule::Tagged
        ) && self.departs("extraction", |_| true)
            && self.options.extraction.is_none()
        {
            self.keep_value("extraction", run.extraction);
            self.options.extraction = Some(run.extraction);
        }
    }

    fn add_execution(&mut self) {
        let execution = self.run.execution;
        let usual = EvaluationSettings::default().execution;
        let audit_rate = AuditRate {
            per_mille: execution.audit_per_mille,
        };

        if execution.start != usual.start && self.keep_value("zygote", execution.start) {
            self.options.judging.execution.start = execution.start;
        }
        if audit_rate.per_mille != usual.audit_per_mille && self.keep_value("audit-rate", audit_rate) {
            self.options.judging.execution.audit_per_mille = audit_rate.per_mille;
        }
        if !execution.reuse && self.keep_switch("no-cache") {
            self.options.judging.execution.reuse = false;
        }
        if self.run.mixed_versions && self.keep_switch("mixed-versions") {
            self.options.judging.mixed_versions = true;
        }
    }

    fn note_files(&mut self) {
        let rules = &self.run.data_set.benchmark;
        let judging = &self.options.judging;

        let brings_checkers = rules.has_checkers || rules.packages.is_some();
        if self.run.has_checkers
            && self.departs("checkers", |_| !brings_checkers)
            && judging.checkers.is_none()
        {
            self.lost.push("--checkers");
        }
        if self.run.has_quarantine && judging.quarantine.is_none() {
            self.lost.push("--quarantine");
        }

        let had_loopback = rules.environment.as_ref().is_some_and(|local| local.loopback);
        if had_loopback && !self.options.has_flag("allow-loopback") {
            self.lost.push("--allow-loopback");
        }
    }

    /// Whether the run departed from its benchmark in a setting. A run with a protocol has recorded that, so the answer
    /// holds even if the benchmark has changed since.
    fn departs(&self, setting: &str, differs: impl FnOnce(&EvaluationSettings) -> bool) -> bool {
        match &self.run.departures {
            Some(departures) => departures.iter().any(|departure| departure.setting == setting),
            None => self.usual.as_ref().is_some_and(differs),
        }
    }

    /// Lists a flag as kept, unless the command has it too. Returns whether it is kept.
    fn keep_switch(&mut self, flag: &str) -> bool {
        self.keep_as(flag, format!("--{flag}"))
    }

    /// Like [`Self::keep_switch`], for a flag that has a value.
    fn keep_value(&mut self, flag: &str, value: impl Display) -> bool {
        self.keep_as(flag, format!("--{flag} {value}"))
    }

    fn keep_as(&mut self, flag: &str, shown: String) -> bool {
        let is_kept = !self.options.has_flag(flag);
        if is_kept {
            self.kept.push(shown);
        }
        is_kept
    }

    fn report_kept(&self, messages: &mut MessageList) {
        if !self.kept.is_empty() {
            messages.notice(format!(
                "keeping the run's judging flags: {}",
                in_backticks(&self.kept)
            ));
        }
        if !self.lost.is_empty() {
            messages.warning(format!(
                "the run had {}, which cannot be kept, so the results may differ",
                in_backticks(&self.lost)
            ));
            messages.hint("a flag that names a file or opens the sandbox must be given again");
        }
        if self.usual.is_none() && self.run.departures.is_none() {
            messages.warning(
                "the run's limits and comparator are not kept, because they may be those of its benchmark",
            );
            messages.hint("name that benchmark with `--benchmark DIR`");
        }
    }

    fn report_replaced(&self, messages: &mut MessageList) {
        let mut flags: Vec<&str> = self.kept.iter().map(String::as_str).collect();
        flags.extend(&self.lost);

        if !flags.is_empty() {
            messages.warning(format!(
                "this is not the run's benchmark, so its own rules replace the run's {}",
                in_backticks(flags)
            ));
            messages.hint("repeat any of these flags that you want to keep");
        }
    }
}
