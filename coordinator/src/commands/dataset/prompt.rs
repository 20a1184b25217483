//! `coordinator dataset show --prompt`: the first messages that a run sends for a problem.

use std::sync::Arc;

use anyhow::{Context as _, bail};
use roundhouse_dataset::judging::{JudgingChoices, language_refusal};
use roundhouse_dataset::{LoadedDataset, ProblemSelection, UnpackedProblem};
use roundhouse_proto::{Language, SessionSettings};
use roundhouse_text::quote::plain;
use roundhouse_worker::generate::prompts::PromptTemplates;
use roundhouse_worker::generate::session::{GenerationSession, SessionStep, SessionTask};
use roundhouse_worker::llm::CallKind;
use serde::Serialize;

use crate::client::table::print_json_or;
use crate::console::messages::warning;
use crate::request::options::RunOptions;
use crate::spec::inputs::ProblemOrigin;
use crate::spec::{package_wording, presets, protocol};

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

/// Prints the messages for the problem `id`, or else for the first one, under the default flags of a run.
pub(super) fn show(
    loaded: &LoadedDataset,
    origin: &ProblemOrigin,
    id: Option<&String>,
    as_json: bool,
) -> anyhow::Result<()> {
    let selection = ProblemSelection {
        ids: id.map_or(&[], std::slice::from_ref),
        limit: Some(1),
        ..origin.window()
    };
    let heads = roundhouse_dataset::select(loaded, &selection)?;
    let unaskable = heads.first().and_then(|head| head.statement_warning());
    let unpacked = loaded.unpack(heads, &[]).next();
    let unpacked = unpacked.context("the data set has no problems")??;
    for warning in unpacked.warnings().chain(unaskable) {
        warning!("{warning}");
    }

    let layout = &loaded.info.layout;
    let comparator = layout
        .checker
        .as_ref()
        .map_or(layout.comparator, |(checker, _)| *checker);
    let kind = package_wording::kind_of(&unpacked, comparator);
    let language = language_for(&unpacked, loaded);
    let public_cases = layout.public_tests(&unpacked);
    let problem = unpacked.problem;
    let time_limit_ms = match &unpacked.package {
        Some(package) => package.stated_time_limit_ms,
        None => problem.time_limit_ms,
    };

    let usual = origin.protocol.cloned().or_else(|| protocol::fallback(loaded));
    let settings = SessionSettings {
        language,
        ..presets::session(&RunOptions::default(), None, usual.as_ref())
    };

    let mut prompts = protocol::prompts(origin.protocol, settings.method);
    let assembly = JudgingChoices::usual(language).assembly(layout, origin.protocol);
    protocol::fit_prompts(&mut prompts, &problem, assembly);
    if let Some(fitted) = kind.templates(&prompts) {
        prompts = fitted;
    }

    let task = SessionTask {
        time_limit_ms,
        memory_limit_bytes: problem.memory_limit_bytes,
        public_cases,
        settings,
        task_type: problem.task.by_digest(),
        has_driver: false,
        completion: None,
        statement: problem.statement,
    };
    let templates = Arc::new(PromptTemplates::new(&prompts.templates)?);
    let session = GenerationSession::begin(task, templates)?;
    let SessionStep::Call(call) = session.step()? else {
        bail!("a run calls no model for this problem");
    };

    let mut messages = Vec::new();
    if let CallKind::Conversation {
        system: Some(content),
    } = call.kind
    {
        messages.push(ShownMessage {
            role: "system".to_owned(),
            content,
        });
    }
    messages.extend(call.messages.into_iter().map(|message| ShownMessage {
        role: message.role.to_string(),
        content: message.content,
    }));

    let text: String = messages.iter().map(ShownMessage::text).collect();
    print_json_or(as_json, &messages, &text)
}

/// Returns a run's default language or, if the problem does not take that, the first one that it takes.
fn language_for(unpacked: &UnpackedProblem, loaded: &LoadedDataset) -> Language {
    let usual = loaded.info.language.unwrap_or(Language::Python3);
    let mut candidates = [usual].into_iter().chain(Language::all().iter().copied());
    let taken = candidates.find(|language| language_refusal(unpacked, *language).is_none());
    taken.unwrap_or(usual)
}
