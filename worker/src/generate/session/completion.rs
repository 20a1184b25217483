//! The session for a base model. It makes a single call, in which the model continues the prompt up to the first stop
//! sequence.
//!
//! As in the benchmarks' own harnesses, the response is judged verbatim. Only an end token, marked reasoning and the
//! benchmark's extraction rule can shorten it, and a response that hit the token limit is not resampled.

use roundhouse_proto::{CodeGap, Completion, FinishReason, Speaker, StopReason};

use super::GenerationSession;
use super::RoundCheck;
use crate::llm::{CallKind, ConversationMessage, ModelCall};

/// The input for a base model on one problem.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompletionTask {
    /// The text that the model continues.
    pub prompt: String,
    /// The code that precedes the model's response in the program. Empty if the response is the entire program.
    pub prefix: String,
    /// The stop sequences specified by the run and by the problem, most important first.
    pub stop: Vec<String>,
}

impl CompletionTask {
    /// Truncates the response at its earliest stop sequence, and returns the text and the finish reason. A server may
    /// accept only some of the stop sequences. A response that contains any stop sequence therefore counts as having
    /// ended normally, whatever the server reported.
    pub(super) fn cut<'a>(&self, answer: &'a str, finish: FinishReason) -> (&'a str, FinishReason) {
        let places = self.stop.iter().filter_map(|stop| answer.find(stop.as_str()));
        match places.min() {
            Some(end) => (&answer[..end], FinishReason::Stop),
            None => (answer, finish),
        }
    }
}

impl GenerationSession {
    /// Builds the only call in a base model's session.
    pub(super) fn completion_call(&self, completion: &CompletionTask) -> ModelCall {
        let settings = &self.task.settings;
        let prompt = ConversationMessage::user(completion.prompt.clone());

        ModelCall {
            model: settings.model_of(Speaker::Coder).to_owned(),
            kind: CallKind::Completion {
                stop: completion.stop.clone(),
                suffix: self.suffix_parameter().map(str::to_owned),
            },
            sampling: settings.sampling,
            options: settings.options.clone(),
            ..ModelCall::from_messages(vec![prompt])
        }
    }

    /// Returns the code after the problem's gap, if the run sends it as a parameter of its own.
    fn suffix_parameter(&self) -> Option<&str> {
        let completion = self.task.settings.completion.as_ref()?;
        if completion.infill != Completion::SUFFIX_PARAMETER {
            return None;
        }

        let gap = CodeGap::find(&self.task.statement)?;
        // Servers take an empty suffix for none, and then do not use the model's infilling tokens.
        Some(if gap.suffix.is_empty() { "\n" } else { gap.suffix })
    }

    /// Ends the session with the base model's response.
    pub(super) fn take_completion(
        &mut self,
        completion: &CompletionTask,
        answer: &str,
        finish: FinishReason,
    ) {
        let (code, finish) = completion.cut(answer, finish);
        let gap = CodeGap::find(&self.task.statement);

        // The right answer for a gap can be empty.
        let lacks_code = code.trim().is_empty() && gap.is_none();
        let (note, reason) = match (finish, lacks_code) {
            (FinishReason::ContentFilter, _) => (Some("refused or filtered"), StopReason::Refused),
            (FinishReason::Stop, true) => (Some("empty completion"), StopReason::NoCode),
            (FinishReason::Length, true) => (Some("cut off"), StopReason::Truncated),
            (FinishReason::Stop, false) => (None, StopReason::RoundLimit),
            (FinishReason::Length, false) => (Some("cut off, judged as it is"), StopReason::RoundLimit),
        };

        let code = format!("{}{code}", completion.prefix);
        let code = match gap {
            Some(gap) => code + gap.suffix,
            None => self.task.assembly().reduced(code),
        };

        if let Some(note) = note {
            self.note(Speaker::Coder, 0, note);
        }
        if reason == StopReason::RoundLimit {
            self.history.programs.push(code);
            self.end_round(
                0,
                "No test ran: a base model gets no feedback.",
                "",
                None,
                RoundCheck::Skipped,
            );
        }
        self.finish(reason);
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_proto::{SessionEvent, Usage};

    use super::super::tests::scripted::*;
    use super::super::{SessionError, SessionTask};
    use super::*;
    use crate::llm::ModelReply;

    const HEAD: &str = "import math\n\ndef f(x):\n    \"\"\" Doc. \"\"\"\n";

    /// Builds a completion task. Its problem statement starts with blank lines, but its prompt, as in EvalPlus, does
    /// not.
    fn task(prefix: &str) -> SessionTask {
        let script = Script::new(2, &[], &[]).with_function("f", "\n\nimport math\n\ndef f(x):\n");
        SessionTask {
            completion: Some(CompletionTask {
                prompt: HEAD.to_owned(),
                prefix: prefix.to_owned(),
                stop: vec!["\ndef".to_owned(), "\n#".to_owned()],
            }),
            ..script.task()
        }
    }

    /// Runs a session, and checks that resuming after any of its events gives the same result.
    fn run(task: &SessionTask, answer: &'static str, finish: FinishReason) -> SessionRecord {
        let script = Script::new(2, &[Reply(answer, finish)], &[]);
        let whole = proceed(
            GenerationSession::begin(task.clone(), prompts()).unwrap(),
            &script,
            0,
        );
        for stored in 1..=whole.events.len() {
            let (before, after) = whole.events.split_at(stored);
            let resumed = GenerationSession::resume(task.clone(), prompts(), before, |_| None, &[]).unwrap();
            assert_eq!(proceed(resumed, &script, 1).events, after);
        }
        whole
    }

    #[test]
    fn stop_sequence_truncates_program_but_not_stored_reply() {
        let answer = "    return x\n\n# Tests\ndef check(";
        let held = run(&task(HEAD), answer, LENGTH);
        assert_eq!(held.program().unwrap(), format!("{HEAD}    return x\n"));
        assert_eq!(held.outcome().notes, []);
        let stop = task(HEAD).completion.unwrap().stop;
        let calls = Vec::from_iter(held.calls.iter().map(|call| (&call.messages, &call.kind)));
        assert_eq!(
            calls,
            [(
                &vec![ConversationMessage::user(HEAD.to_owned())],
                &CallKind::Completion { stop, suffix: None }
            )]
        );
        let SessionEvent::Said { reply, finish, .. } = &held.events[0] else {
            panic!("{:?}", held.events)
        };
        assert_eq!((&*text(reply), *finish), (answer, STOP));
    }

    #[test]
    fn answer_is_judged_verbatim() {
        for (answer, finish) in [
            ("\n\n\treturn x  ", STOP),
            ("    return '<think>a</think>' + '''\n```\n<|im_end|>'''", STOP),
            ("return x", STOP),
            ("    if x:\n        return (1 +", LENGTH),
        ] {
            let held = run(&task(HEAD), answer, finish);
            assert_eq!(held.program().unwrap(), format!("{HEAD}{answer}"));
            assert_eq!(held.outcome().notes.len(), usize::from(finish == LENGTH));
        }
    }

    #[test]
    fn unusable_answer_is_not_resampled() {
        for (answer, finish, reason) in [
            ("", STOP, StopReason::NoCode),
            ("\n\ndef g(): pass", LENGTH, StopReason::NoCode),
            ("\n\n", LENGTH, StopReason::Truncated),
            ("    return", FinishReason::ContentFilter, StopReason::Refused),
        ] {
            let held = run(&task(HEAD), answer, finish);
            assert_eq!((held.calls.len(), held.program()), (1, None));
            assert_eq!(held.outcome().stop_reason, reason);
        }
    }

    #[test]
    fn benchmark_preamble_is_added_to_complete_program() {
        let function = run(&task(""), "def f(x): return x\n", STOP).program().unwrap();
        assert!(function.contains("import math\n") && function.ends_with("\ndef f(x): return x\n"));
        let mut task = task("");
        task.task_type = roundhouse_proto::TaskType::Stdio;
        task.settings.preamble = "import os\n".to_owned();
        assert_eq!(
            run(&task, "print(1)", STOP).program().unwrap(),
            "import os\n\nprint(1)"
        );
    }

    #[test]
    fn only_unfinished_answers_fail_in_small_context() {
        let mut session = GenerationSession::begin(task(HEAD), prompts()).unwrap();
        for (answer, is_error) in [("    return x", true), ("    return x\n# More", false)] {
            let reply = ModelReply {
                finish: LENGTH,
                usage: Some(Usage {
                    input: 500,
                    output: 12,
                    ..Usage::NONE
                }),
                ..ModelReply::from_text(answer.to_owned())
            };
            assert_eq!(session.check_context_space(&reply).is_err(), is_error, "{answer}");
        }
        let ended = session.prompt_too_long("600 > 512", 0);
        assert!(
            matches!(ended, Err(SessionError::ContextTooSmall { .. })),
            "{ended:?}"
        );
    }
}
