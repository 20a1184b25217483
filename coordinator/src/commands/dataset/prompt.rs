//! `coordinator dataset show --prompt` and `--base-prompt`: the first request that a run sends for a problem.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use clap::Args;
use roundhouse_dataset::benchmark::protocol::BenchmarkProtocol;
use roundhouse_dataset::judging::{JudgingChoices, language_refusal};
use roundhouse_dataset::{BasePrompt, LoadedDataset, ProblemSelection, RowPurpose, UnpackedProblem};
use roundhouse_proto::{
    ApiFormat, GenerationMethod, Language, ProblemParts, PromptSet, SessionSettings, TesterMode,
};
use roundhouse_text::quote::plain;
use roundhouse_worker::generate::prompts::PromptTemplates;
use roundhouse_worker::generate::session::{GenerationSession, SessionStep, SessionTask};
use roundhouse_worker::llm::CallKind;
use serde::Serialize;

use super::show::ShowArgs;
use crate::console::table::print_json_or;
use crate::messages::list::MessageList;
use crate::request::method::{MethodChoice, MethodOptions};
use crate::request::options::{Preset, RunOptions};
use crate::spec::benchmark::BenchmarkChoice;
use crate::spec::inputs::{ProblemOrigin, load_named};
use crate::spec::{package_wording, presets, protocol, templates};

/// The flags of `coordinator run` that change the first request.
#[derive(Debug, Args)]
pub struct PromptArgs {
    /// A published wording of the prompt, as in `coordinator run`
    #[arg(long, value_name = "NAME", requires = "shown_prompt")]
    wording: Option<String>,
    /// The programming language, as in `coordinator run`
    #[arg(long, value_name = "LANGUAGE", requires = "shown_prompt")]
    language: Option<Language>,
    /// A directory of prompt templates, as in `coordinator run`
    #[arg(long, value_name = "DIR", requires = "prompt", conflicts_with = "base_prompt")]
    prompts: Option<PathBuf>,
    /// Also show how `coordinator run --prefill` begins the model's reply
    #[arg(long, requires = "prompt", conflicts_with = "base_prompt")]
    prefill: bool,
    /// A built-in method, as in `coordinator run`
    #[arg(
        long,
        value_name = "METHOD",
        requires = "prompt",
        conflicts_with = "base_prompt"
    )]
    method: Option<GenerationMethod>,
    /// How each round is tested, as in `coordinator run`
    #[arg(
        long,
        value_name = "MODE",
        requires = "prompt",
        conflicts_with = "base_prompt"
    )]
    tester: Option<TesterMode>,
    /// The settings of a known experiment, as in `coordinator run`
    #[arg(
        long,
        value_name = "paper|seed",
        hide_possible_values = true,
        requires = "prompt",
        conflicts_with = "base_prompt"
    )]
    preset: Option<Preset>,
}

#[derive(Serialize)]
struct ShownMessage {
    role: String,
    content: String,
}

impl ShownMessage {
    fn text(&self) -> String {
        let lines: String = self
            .content
            .split('\n')
            .map(|line| format!("| {}\n", plain(line, usize::MAX)))
            .collect();
        format!("{}:\n{lines}", self.role)
    }
}

/// Prints the request for the problem that `args` names, or else for the first one.
pub(super) fn show(
    args: &ShowArgs,
    mut choice: Option<BenchmarkChoice>,
    paths: &[PathBuf],
    messages: &mut MessageList,
) -> anyhow::Result<()> {
    let options = run_options(args);
    let named_protocol = choice.as_ref().and_then(BenchmarkChoice::protocol);
    if options.prefill {
        presets::check_prefill(&options, named_protocol)?;
    }
    match &mut choice {
        Some(choice) => {
            let session = presets::session(&options, None, named_protocol);
            choice.apply_wording(&options, &session, messages)?;
        }
        None if options.wording.is_some() => {
            bail!("`--wording` needs a benchmark; name it with `--benchmark`")
        }
        None => {}
    }

    let (loaded, origin) = load_named(paths, choice.as_ref(), RowPurpose::Score, messages)?;
    let selection = ProblemSelection {
        ids: args.prompt.as_deref().unwrap_or_default(),
        limit: Some(1),
        ..origin.window()
    };
    let heads = roundhouse_dataset::select(&loaded, &selection)?;
    let unaskable = heads.first().and_then(|head| head.statement_warning());
    let unpacked = loaded.unpack(heads, &[]).next();
    let unpacked = unpacked.context("the data set has no problems")??;
    for warning in unpacked.warnings().chain(unaskable) {
        messages.warning(warning.to_string());
    }

    let language = options
        .language
        .unwrap_or_else(|| language_for(&unpacked, &loaded));
    if let Some(why) = language_refusal(&unpacked, language) {
        bail!("problem `{}` {why}", unpacked.problem.source_id);
    }

    if args.base_prompt {
        let example = base_example(&loaded, origin.protocol, &unpacked, language)?;
        return print_json_or(args.json, &example, &base_text(&example));
    }

    let shown = chat_messages(&options, &loaded, &origin, unpacked, language, messages)?;
    let text: String = shown.iter().map(ShownMessage::text).collect();
    print_json_or(args.json, &shown, &text)
}

fn run_options(args: &ShowArgs) -> RunOptions {
    let flags = &args.prompt_flags;
    RunOptions {
        api: args.base_prompt.then_some(ApiFormat::Completions),
        wording: flags.wording.clone(),
        language: flags.language,
        prompts: flags.prompts.clone(),
        prefill: flags.prefill,
        method: MethodOptions {
            choice: flags.method.map(MethodChoice::BuiltIn),
            ..MethodOptions::default()
        },
        tester: flags.tester,
        preset: flags.preset,
        ..RunOptions::default()
    }
}

fn chat_messages(
    options: &RunOptions,
    loaded: &LoadedDataset,
    origin: &ProblemOrigin,
    unpacked: UnpackedProblem,
    language: Language,
    messages: &mut MessageList,
) -> anyhow::Result<Vec<ShownMessage>> {
    let layout = &loaded.info.layout;
    let usual = origin.protocol.cloned().or_else(|| protocol::fallback(loaded));
    if let Some(protocol) = origin.protocol {
        presets::check_protocol(options, protocol.method)?;
    }
    let mut settings = SessionSettings {
        language,
        ..presets::session(options, None, usual.as_ref())
    };

    let mut prompts = protocol::prompts(origin.protocol, settings.method);
    if options.wording.is_some() && !prompts.templates.contains_key(PromptSet::PIECES) {
        messages.warning(format!(
            "`--wording` has no effect, because {}",
            protocol::UNWORDED
        ));
    }
    if let Some(dir) = &options.prompts {
        let own = templates::load(dir)?;
        prompts.templates.extend(own.templates.clone());
        protocol::check_problem_is_shown_once(&own, &prompts, messages);
    }
    let assembly = JudgingChoices::usual(language).assembly(layout, origin.protocol);
    protocol::fit_prompts(&mut prompts, &unpacked.problem, assembly);

    let comparator = layout
        .checker
        .as_ref()
        .map_or(layout.comparator, |(checker, _)| *checker);
    let kind = package_wording::kind_of(&unpacked, comparator);
    let prompts = kind.templates(&prompts).unwrap_or(prompts);
    settings.tester = package_wording::replaced_tester(kind, &settings).unwrap_or(settings.tester);

    let prefill = settings.call_rules.prefill.clone();
    let templates = Arc::new(PromptTemplates::new(&prompts.templates)?);
    let session = GenerationSession::begin(task_of(loaded, unpacked, settings), templates)?;
    let SessionStep::Call(call) = session.step()? else {
        bail!("a run calls no model for this problem");
    };

    let mut shown = Vec::new();
    let mut add = |role: &dyn ToString, content| {
        let role = role.to_string();
        shown.push(ShownMessage { role, content });
    };
    if let CallKind::Conversation {
        system: Some(content),
    } = call.kind
    {
        add(&"system", content);
    }
    for message in call.messages {
        add(&message.role, message.content);
    }
    if let Some(prefill) = prefill {
        add(&"assistant", prefill.text);
    }
    Ok(shown)
}

fn task_of(loaded: &LoadedDataset, unpacked: UnpackedProblem, settings: SessionSettings) -> SessionTask {
    let public_cases = loaded.info.layout.public_tests(&unpacked);
    let parts = ProblemParts {
        question: unpacked.question().to_owned(),
        starter_code: unpacked.starter_code().to_owned(),
        difficulty: None,
    };
    let problem = unpacked.problem;
    let time_limit_ms = match &unpacked.package {
        Some(package) => package.stated_time_limit_ms,
        None => problem.time_limit_ms,
    };

    SessionTask {
        time_limit_ms,
        memory_limit_bytes: problem.memory_limit_bytes,
        public_cases,
        settings,
        task_type: problem.task.by_digest(),
        has_driver: false,
        has_statement_rule: false,
        completion: None,
        statement: problem.statement,
        parts: Some(parts),
    }
}

/// Builds what `--base-prompt` prints.
fn base_example(
    loaded: &LoadedDataset,
    protocol: Option<&BenchmarkProtocol>,
    unpacked: &UnpackedProblem,
    language: Language,
) -> anyhow::Result<BasePrompt> {
    let layout = &loaded.info.layout;
    let mut example = layout
        .base_prompt(unpacked, language)?
        .worded(protocol, unpacked)?;
    if protocol.is_some_and(|protocol| protocol.trim_prompt) {
        example = example.trimmed(protocol);
    }

    let stop = [layout.stop_sequences(language), &example.stop].concat();
    Ok(BasePrompt { stop, ..example })
}

/// Formats the example as text. Each line is prefixed with `|` to make trailing blank lines visible.
fn base_text(example: &BasePrompt) -> String {
    let marked = |line: &str| format!("\n| {}", plain(line, usize::MAX));
    let lines = |text: &str| text.split('\n').map(marked).collect::<String>();

    let prefix = match &example.prefix {
        prefix if prefix.is_empty() => " none".to_owned(),
        prefix if *prefix == example.prompt => " the prompt".to_owned(),
        prefix => lines(prefix),
    };
    let suffix = match &example.suffix {
        Some(suffix) => format!("\nsuffix:{}", lines(suffix)),
        None => String::new(),
    };
    let stop: Vec<String> = example.stop.iter().map(|stop| format!("{stop:?}")).collect();

    format!(
        "prompt:{}\nprefix:{prefix}{suffix}\nstop: {}\n",
        lines(&example.prompt),
        stop.join(" ")
    )
}

/// Returns a run's default language or, if the problem does not take that, the first one that it takes.
fn language_for(unpacked: &UnpackedProblem, loaded: &LoadedDataset) -> Language {
    let usual = loaded.info.language.unwrap_or(Language::Python3);
    let mut candidates = [usual].into_iter().chain(Language::all().iter().copied());
    let taken = candidates.find(|language| language_refusal(unpacked, *language).is_none());
    taken.unwrap_or(usual)
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    #[test]
    fn base_prompt_shows_stop_sequences() {
        let loaded = roundhouse_dataset::bundled::load().unwrap();
        let first = loaded
            .unpack(loaded.problems.first(), &[])
            .next()
            .unwrap()
            .unwrap();

        let text = base_text(&base_example(&loaded, None, &first, Language::Python3).unwrap());

        assert!(
            text.ends_with("\n| ```python\n| \nprefix: none\nstop: \"\\n```\"\n"),
            "{text}"
        );
    }
}
