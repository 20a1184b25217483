//! The command that the user has typed, from which messages derive the next one.

use std::fmt;

use roundhouse_proto::shell::shell_word;

use super::options::FlagValues;

/// The flags with which a client reaches its coordinator.
const CONNECTION_FLAGS: [&str; 4] = ["access", "coordinator", "credential-file", "tls-ca"];

/// A command line. It is displayed with the quotes that a shell needs.
#[derive(Clone, Debug, Default)]
pub struct TypedCommand {
    /// The program, the subcommand, and the flags about the experiment's file.
    pub words: Vec<String>,
    /// The other flags.
    pub flags: FlagValues,
}

impl TypedCommand {
    /// Gives a flag this value, in place of any other.
    pub fn set(&mut self, flag: &str, value: impl fmt::Display) {
        self.flags.insert(flag.to_owned(), vec![value.to_string()]);
    }

    /// Completes another command line, so that it reaches the same coordinator as this one.
    pub fn with_same_coordinator(&self, other: &str) -> String {
        let mut flags = self.flags.clone();
        flags.retain(|name, _| CONNECTION_FLAGS.contains(&name.as_str()));

        let mut words = vec![other.to_owned()];
        words.extend(arguments_of(&flags).map(|argument| shell_word(&argument)));
        words.join(" ")
    }
}

impl fmt::Display for TypedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = self.words.iter().cloned().chain(arguments_of(&self.flags));
        let quoted: Vec<String> = words.map(|word| shell_word(&word)).collect();
        f.write_str(&quoted.join(" "))
    }
}

/// Returns the command-line arguments that set `flags`.
pub fn arguments_of(flags: &FlagValues) -> impl Iterator<Item = String> {
    flags.iter().flat_map(|(name, values)| {
        if values.is_empty() {
            vec![format!("--{name}")]
        } else {
            values.iter().map(|value| format!("--{name}={value}")).collect()
        }
    })
}
