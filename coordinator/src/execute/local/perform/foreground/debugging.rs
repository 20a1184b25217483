//! Builds the command that repeats one sample of a run in the debugger.

use std::io::Write;

use roundhouse_proto::RepeatRules;
use roundhouse_text::or_none::OrNone;

use super::ForegroundRun;
use crate::request::command::TypedCommand;

/// The flags that would draw more than one sample, or set its stored replies aside.
const DROPPED_FLAGS: [&str; 7] = [
    "against-sampling",
    "baseline-samples",
    "baseline-temperature",
    "limit",
    "new",
    "subset",
    "subset-seed",
];

impl<W: Write> ForegroundRun<'_, W> {
    /// Returns the command that runs one sample of the problem `id`. A resumed run has no flags that would start another.
    pub(super) fn debugging_command(&self, id: &str) -> Option<TypedCommand> {
        let mut flags = self.run.request.options.given_flags.clone();
        if flags.contains_key("resume") {
            return None;
        }
        flags.retain(|name, _| !DROPPED_FLAGS.contains(&name.as_str()));

        let mut command = TypedCommand {
            words: vec!["coordinator".to_owned(), "run".to_owned()],
            flags,
        };
        command.set("ids", id);
        // Some protocols draw several samples by default.
        command.set("samples", 1);

        if self.run.part.is_some()
            && let Some(experiment) = self.run_dir.path().parent()?.file_name()
        {
            command.set("name", experiment.display());
            self.keep_requests(&mut command);
        }
        Some(command)
    }

    /// Gives `command` the settings that a comparison or several samples have implied. Only equal requests get the stored
    /// replies, and another reply may not show the bug.
    fn keep_requests(&self, command: &mut TypedCommand) {
        let session = &self.spec.session;
        command.set("temperature", OrNone(session.sampling.temperature));
        if session.repeat_rules == RepeatRules::FixedLimit {
            command.set("max-tokens", session.sampling.max_tokens);
        }
        if session.call_rules.neutral_sampling {
            command.flags.insert("neutral-sampling".to_owned(), Vec::new());
        }
    }
}
