//! Applies a benchmark's protocol to a run: supplies the templates, and lists the settings that depart from the
//! protocol.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use roundhouse_answers::assembly::CodeAssembler;
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_dataset::benchmark::protocol::{BenchmarkProtocol, CODER, ConcernedRuns, TEAM};
use roundhouse_dataset::benchmark::wording::OFFICIAL;
use roundhouse_dataset::judging::JudgingChoices;
use roundhouse_dataset::{LoadedDataset, ProblemSelection};
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::run::benchmark::ProtocolDeparture;
use roundhouse_proto::{AssemblyRules, GenerationMethod, Language, Problem, PromptSet, SessionSettings};
use roundhouse_results::model::measurement::Measurement;
use roundhouse_results::model::provenance::ProgramOrigin;
use roundhouse_text::escapes::escape;
use roundhouse_worker::generate::prompts::{self, PromptTemplates};

use crate::messages::list::MessageList;
use crate::spec::benchmark::BenchmarkChoice;
use crate::spec::build::RunDraft;
use crate::spec::presets;

/// The value shown for an unused setting.
const NONE: &str = "none";
/// Why `--wording` has no effect on another method.
pub const UNWORDED: &str = "only the benchmark's own method sends the benchmark's prompt";
/// The variable with the whole problem.
const STATEMENT: &str = "statement";

/// Checks the templates of a benchmark's protocol.
///
/// # Errors
/// Fails if a worker would be unable to render one of the templates.
pub fn check(choice: &BenchmarkChoice) -> anyhow::Result<()> {
    if let Some(protocol) = choice.protocol() {
        PromptTemplates::new(&protocol.prompts.templates).with_context(|| {
            format!(
                "use the keys `prompt` (the template `coder`) and `system` in the protocol of `{}`",
                choice.name()
            )
        })?;
    }
    Ok(())
}

/// Returns the protocol's templates if `method` is the protocol's method. Any other method uses only its own templates.
pub fn prompts(protocol: Option<&BenchmarkProtocol>, method: GenerationMethod) -> PromptSet {
    match protocol {
        Some(protocol) if protocol.method == method => protocol.prompts.clone(),
        Some(_) | None => PromptSet::default(),
    }
}

/// Warns if the coder's first message shows the problem twice, or not at all. `all` has the user's `own` templates, and
/// those of the protocol that they do not replace.
///
/// Both mistakes are easy to make, because the general templates show the problem in `team`, and a protocol's in `coder`.
pub fn check_problem_is_shown_once(own: &PromptSet, all: &PromptSet, messages: &mut MessageList) {
    let is_own = |name: &str| own.templates.contains_key(name);
    if !is_own(TEAM) && !is_own(CODER) {
        return;
    }
    let Ok(compiled) = PromptTemplates::new(&all.templates) else {
        return;
    };

    let shows_own_copy = |name: &str| is_own(name) && compiled.reads_any(name, &[STATEMENT, "question"]);
    let shows_any_part = |name: &str| compiled.reads_any(name, &[STATEMENT, "question", "starter_code"]);

    if shows_own_copy(TEAM) && shows_own_copy(CODER) {
        let warning =
            Diagnostic::new("`team.j2` and `coder.j2` both insert the problem, so the model gets it twice");
        messages.warning(warning.hint("to send only `coder.j2`, empty `team.j2`"));
    } else if ![PromptSet::SYSTEM, TEAM, CODER].into_iter().any(shows_any_part) {
        let warning = Diagnostic::new(
            "neither `team.j2` nor `coder.j2` inserts the problem, so the coder never sees it",
        );
        messages.warning(warning.hint("add `{{ statement }}` to `coder.j2`"));
    }
}

/// Rewords the built-in templates if a problem has same-file tests, and its statement does not show which function they call.
pub fn fit_prompts(prompts: &mut PromptSet, problem: &Problem, rules: AssemblyRules<'_>) {
    // A prompt of the user or of a protocol may replace both templates that describe the task.
    let is_described = [CODER, TEAM]
        .iter()
        .all(|name| prompts.templates.contains_key(*name));
    if is_described || !problem.task.is_joined() {
        return;
    }

    let assembler = CodeAssembler::new(rules, &problem.task, &problem.statement);
    if assembler.joined.is_some_and(|task| task.function().is_none()) {
        for (name, source) in prompts::for_unnamed_functions() {
            prompts.templates.entry(name).or_insert(source);
        }
    }
}

/// Returns a fallback protocol if the problems have no protocol of their own and the default method does not suit them.
pub fn fallback(loaded: &LoadedDataset) -> Option<BenchmarkProtocol> {
    if loaded.info.layout.packages.is_some() {
        return Some(BenchmarkProtocol::default());
    }

    // Tests can run in the program's process only if the data set's rows specify a language.
    loaded.info.language?;
    // Ignore an unusable row here. It is reported later, when the selected problems are read.
    let first = loaded.unpack(loaded.problems.first(), &[]).next()?.ok()?;
    first.problem.task.is_joined().then(BenchmarkProtocol::default)
}

/// Returns the settings in which a run departs from the protocol. `spec` is the specification built from `draft`. It
/// does not need to include the problems.
pub(super) fn departures(
    draft: &RunDraft<'_>,
    protocol: &BenchmarkProtocol,
    spec: &RunSpec,
) -> Vec<ProtocolDeparture> {
    let mut list = DepartureList::default();
    list.add_problems(draft);
    list.add_packages(draft);

    let usual_samples = protocol.published_samples.unwrap_or(protocol.samples);
    list.compare("samples", &shown_samples(draft), &usual_samples);
    let asks_model = draft.given.is_none();
    if asks_model {
        list.add_prompts(draft, protocol, spec);
    }

    let mut usual = prescribed(draft, protocol, spec);
    if draft.survey.has_stdio() {
        if draft.options.judging.comparator.is_some() && spec.data_set.benchmark.has_checkers {
            list.add("comparator", &spec.evaluation.comparator, &"checker");
            usual.evaluation.comparator = spec.evaluation.comparator;
        }
        list.compare("checkers", &draft.options.judging.checkers.is_some(), &false);

        let has_rules = !spec.data_set.benchmark.mended.is_empty();
        let judged_rounds = has_rules && spec.session.runs_public_tests() && asks_model;
        list.compare(ProtocolDeparture::ROUND_CHECKERS, &judged_rounds, &false);
    }

    let origin = if asks_model {
        ProgramOrigin::Model
    } else {
        ProgramOrigin::Given
    };
    let run_settings = Measurement::from_settings(spec, origin);
    let usual_settings = Measurement::from_settings(&usual, origin);
    for change in usual_settings.differences(&run_settings) {
        if change.concerns_protocol() {
            list.add(&change.name, &change.now, &change.earlier);
        }
    }

    for (runs, departure) in &protocol.departures {
        let applies = match runs {
            ConcernedRuns::All => true,
            ConcernedRuns::Models => asks_model,
            ConcernedRuns::Chat => asks_model && spec.session.completion.is_none(),
            ConcernedRuns::Base => asks_model && spec.session.completion.is_some(),
        };
        if applies {
            list.0.push(departure.clone());
        }
    }
    list.0
}

/// Formats the number of samples per problem, as a range if the problems have different numbers of existing programs.
fn shown_samples(draft: &RunDraft<'_>) -> String {
    let samples = draft.samples();
    if let Some(given) = draft.given
        && let Some(fewest) = draft.problems.iter().map(|problem| given.count(problem)).min()
        && fewest != samples as usize
    {
        return format!("{fewest}–{samples}");
    }
    samples.to_string()
}

/// Returns the names of the templates that the user has replaced. Those that [`fit_prompts`] has reworded do not count.
fn replaced_templates<'a>(protocol: &BenchmarkProtocol, spec: &'a RunSpec) -> BTreeSet<&'a str> {
    let usual = prompts::hashes(&prompts(Some(protocol), spec.session.method).templates);
    let reworded = prompts::hashes(&prompts::for_unnamed_functions().collect());
    let is_built_in = |name: &str| usual.get(name) == prompts::hashes(&BTreeMap::new()).get(name);

    let mut replaced = BTreeSet::new();
    for (name, digest) in &spec.prompts {
        if usual.get(name) == Some(digest) {
            continue;
        }
        let is_reworded = reworded.get(name) == Some(digest) && is_built_in(name);
        if !is_reworded {
            replaced.insert(name.as_str());
        }
    }
    replaced
}

/// Returns how a prompt that is not in our words differs from that of the benchmark's harness.
fn wording_differences(draft: &RunDraft<'_>) -> Vec<&'static str> {
    let mut differences = Vec::new();
    if let Some(wording) = draft.wording().filter(|wording| wording.name != OFFICIAL) {
        differences.push(wording.name.as_str());
    }
    if draft.loaded.info.layout.has_altered_statements {
        differences.push("altered statements");
    }
    differences
}

/// Returns the parts of a chat request that are still in our words, although the main template is not.
fn remaining_own_words(
    draft: &RunDraft<'_>,
    session: &SessionSettings,
    replaced: &BTreeSet<&str>,
) -> Vec<&'static str> {
    let templates = &draft.templates.templates;
    let wording = draft.wording();

    let mut remaining = Vec::new();
    if wording.is_none() && templates.contains_key(PromptSet::SYSTEM) && !replaced.contains(PromptSet::SYSTEM)
    {
        remaining.push("Roundhouse's system message");
    }
    if session.call_rules.prefill.is_some() && !wording.is_some_and(|wording| wording.has_prefill) {
        remaining.push("Roundhouse's prefill");
    }

    let reads_statement = |compiled: PromptTemplates| {
        let first_templates = [PromptSet::SYSTEM, TEAM, CODER];
        first_templates
            .iter()
            .any(|name| compiled.reads_any(name, &[STATEMENT]))
    };
    if draft.survey.has_merged_starter && PromptTemplates::new(templates).is_ok_and(reads_statement) {
        remaining.push("Roundhouse's sentence before the starter code in `statement`");
    }
    remaining
}

/// Returns the run that the protocol prescribes. It has the values of `spec` for the settings that cannot matter.
fn prescribed(draft: &RunDraft<'_>, protocol: &BenchmarkProtocol, spec: &RunSpec) -> RunSpec {
    let layout = &draft.loaded.info.layout;
    let run = &spec.session;
    let mut session = presets::from_protocol(protocol);
    let mut evaluation = JudgingChoices::usual(run.language)
        .under(Some(protocol))
        .settings(layout);

    session.completion = run
        .completion
        .is_some()
        .then(|| presets::completion_of(Some(protocol)));
    session.call_rules.neutral_sampling = run.call_rules.neutral_sampling;
    if run.completion.is_some() || run.external.is_some() {
        session.method = run.method;
        session.external.clone_from(&run.external);
    }

    let max_tokens = if run.completion.is_some() {
        protocol.base_max_tokens
    } else if draft.model_at == ModelAt::Offline {
        None
    } else {
        protocol.chat_max_tokens
    };
    session.sampling.max_tokens = max_tokens.unwrap_or(run.sampling.max_tokens);
    // Top-p has no effect on greedy decoding.
    if run.sampling.temperature == Some(0.0) {
        session.sampling.top_p = run.sampling.top_p;
    }

    let is_patchable = draft.survey.has_stdio() && run.language.is_python() && layout.preamble.is_empty();
    session.patch = if is_patchable { protocol.patch } else { run.patch };
    session.language = draft.loaded.info.language.unwrap_or(Language::Python3);
    // Unless programs read standard input, the tests determine the language and do their own comparisons.
    if !draft.survey.has_stdio() {
        session.language = run.language;
        evaluation.comparator = spec.evaluation.comparator;
        evaluation.case_rules.ignore_exit_status = spec.evaluation.case_rules.ignore_exit_status;
    }

    RunSpec {
        evaluation,
        ..RunSpec::new(spec.run, spec.started, session, spec.data_set.clone())
    }
}

#[derive(Default)]
struct DepartureList(Vec<ProtocolDeparture>);

impl DepartureList {
    fn add_problems(&mut self, draft: &RunDraft<'_>) {
        let count =
            |selection| roundhouse_dataset::select(draft.loaded, &selection).map_or(0, |all| all.len());
        let usual = draft.source.window();
        let chosen = draft.selection;

        let dates = ProblemSelection {
            since: chosen.since,
            until: chosen.until,
            ..ProblemSelection::default()
        };
        if count(dates) != count(usual) {
            let shown = |selection| {
                let window = roundhouse_dataset::window(draft.loaded, &selection);
                window
                    .map(|window| format!("{}..{}", window.since, window.until))
                    .unwrap_or_default()
            };
            self.add("window", &shown(dates), &shown(usual));
        }

        // A split that has its own files is a whole benchmark, unlike a range of ids.
        let has_files = |split: &&str| draft.problems.iter().any(|problem| problem.is_in(split));
        let split = chosen.split.filter(has_files);
        let expected = match draft.source.variant.and_then(|variant| variant.problems) {
            Some(stated) => stated as usize,
            None => count(ProblemSelection {
                split: split.or(usual.split),
                ..usual
            }),
        };
        // The files may hold more than the variant's problems, and the user may have selected a split to narrow them
        // down.
        let available = count(ProblemSelection {
            split: chosen.split,
            ..dates
        });
        let selected = draft.problems.len();
        if selected != expected {
            self.add(ProtocolDeparture::PROBLEMS, &selected, &expected);
        } else if selected < available {
            let share = format!("{selected}/{available}");
            self.add(ProtocolDeparture::PROBLEMS, &share, &expected);
        }

        if let Some(quarantine) = &draft.quarantine {
            let problems = quarantine.for_run(&draft.problems).problems;
            self.compare("quarantine", &problems.len(), &0);
        }
    }

    /// Adds the departures in the user's own download of contest packages.
    fn add_packages(&mut self, draft: &RunDraft<'_>) {
        if let Some(keys) = &draft.loaded.info.layout.packages
            && let Some(checked) = &keys.checked
        {
            self.0.extend(checked.departure(draft.loaded));
        }

        let splits: BTreeSet<&str> = draft
            .problems
            .iter()
            .flat_map(|problem| problem.splits())
            .collect();
        if splits.len() > 1 && draft.selection.split.is_none() {
            let names: Vec<&str> = splits.into_iter().collect();
            self.add("split", &names.join(", "), &"one of them, chosen with `--split`");
        }
    }

    /// Adds the departures in what the model is sent, which a comparison of the settings would not describe well.
    fn add_prompts(&mut self, draft: &RunDraft<'_>, protocol: &BenchmarkProtocol, spec: &RunSpec) {
        let session = &spec.session;
        if let Some(completion) = &session.completion {
            let mut differences = wording_differences(draft);
            if protocol.base_has_own_wording && draft.wording().is_none() {
                differences = vec![ProtocolDeparture::OWN_WORDING];
            }
            self.add_wording(draft, session, &differences);

            let usual = draft.loaded.info.layout.stop_sequences(session.language);
            let added = completion.stop.iter().filter(|stop| !usual.contains(stop));
            self.add_unless_empty("stop", added.map(|stop| format!("+{}", escape(stop))));
        } else if session.external.is_some() {
            self.add("method", &session.method_name(), &protocol.method);
        } else {
            self.add_chat_prompts(draft, protocol, spec);
        }

        // Every protocol lets the user choose the seed and the reasoning effort, so neither is a departure.
        let options = draft.options.model_option.iter().map(|(key, _)| key.clone());
        let is_free = |key: &String| matches!(key.as_str(), "seed" | "reasoning_effort");
        self.add_unless_empty("model-option", options.filter(|key| !is_free(key)));
    }

    fn add_chat_prompts(&mut self, draft: &RunDraft<'_>, protocol: &BenchmarkProtocol, spec: &RunSpec) {
        let is_protocol_method = spec.session.method == protocol.method;
        let replaced = replaced_templates(protocol, spec);

        let mut differences = wording_differences(draft);
        if protocol.has_own_wording && is_protocol_method {
            if draft.wording().is_none() && !replaced.contains(CODER) {
                differences = vec![ProtocolDeparture::OWN_WORDING];
            } else {
                differences.extend(remaining_own_words(draft, &spec.session, &replaced));
            }
        }
        self.add_wording(draft, &spec.session, &differences);
        self.add_unless_empty(
            ProtocolDeparture::PROMPTS,
            replaced.into_iter().map(str::to_owned),
        );

        let is_asked = is_protocol_method && draft.model_at != ModelAt::Offline;
        if is_asked && protocol.prefill.is_some() && spec.session.call_rules.prefill.is_none() {
            self.add(ProtocolDeparture::PREFILL, &false, &true);
        }
    }

    /// Adds how the prompt's words differ from the harness's. If all are ours, names the flag that sends the harness's.
    fn add_wording(&mut self, draft: &RunDraft<'_>, session: &SessionSettings, differences: &[&str]) {
        if differences.is_empty() {
            return;
        }
        let mut departure =
            ProtocolDeparture::new(ProtocolDeparture::WORDING, &differences.join(", "), &"original");

        let official = draft.source.named.and_then(|named| named.wordings.get(OFFICIAL));
        let suits_run = official.is_some_and(|wording| {
            wording.suits(session.language) && (session.completion.is_none() || wording.has_base_prompt())
        });
        if suits_run && departure.is_own_wording() && draft.playback.is_none() {
            departure.flag = Some(format!("--wording {OFFICIAL}"));
        }
        self.0.push(departure);
    }

    fn compare(&mut self, setting: &str, run: &dyn ToString, protocol: &dyn ToString) {
        if run.to_string() != protocol.to_string() {
            self.add(setting, run, protocol);
        }
    }

    fn add_unless_empty(&mut self, setting: &str, values: impl Iterator<Item = String>) {
        let values: Vec<String> = values.collect();
        if !values.is_empty() {
            self.add(setting, &values.join(", "), &NONE);
        }
    }

    fn add(&mut self, setting: &str, run: &dyn ToString, protocol: &dyn ToString) {
        self.0.push(ProtocolDeparture::new(setting, run, protocol));
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_dataset::Benchmark;
    use roundhouse_proto::Tier;
    use strum::VariantArray;

    use super::*;

    #[test]
    fn rules_of_older_runs_are_derived_from_format() {
        let names =
            "apps code_contests code_contests+ humaneval humaneval+ livecodebench mbpp mbpp+".split(' ');
        for layout in names.flat_map(|name| Benchmark::named(name).unwrap().layouts()) {
            let format = format!("{} jsonl", layout.format);
            let stored = serde_json::json!({
                "name": layout.title,
                "path": "p",
                "sha256": "0".repeat(64),
                "format": format,
                "rows": 1,
            });
            let stored: roundhouse_core::run::DataSet = serde_json::from_value(stored).unwrap();
            // Do not compare the scores, because an older run's scores also depend on its tests.
            let [older, newer] = [
                stored.rules_of_format().unwrap_or_default(),
                layout.rules(Tier::VARIANTS),
            ]
            .map(|rules| (rules.id_prefix, rules.has_checkers, rules.counts_harness_idioms));
            assert_eq!(older, newer, "{format}");
        }
    }

    #[test]
    fn prompts_of_built_in_protocols_compile() {
        for benchmark in Benchmark::built_in() {
            let variants = benchmark.variants.iter().map(|(name, _)| Some(name));
            for variant in variants.chain([None]) {
                let templates = benchmark
                    .protocol(variant)
                    .map(|protocol| &protocol.prompts.templates);
                let compiled = templates.map(PromptTemplates::new).transpose();
                assert!(compiled.is_ok(), "{} {variant:?}: {compiled:?}", benchmark.name);
            }
        }
    }
}
