//! The flags that describe a model server's command.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use roundhouse_proto::amounts;
use roundhouse_runtime::home::in_own_home;

const MODEL: &str = "{model}";
const PORT: &str = "{port}";
/// The words that a shell would interpret, and that a server would get as arguments instead.
const SHELL_OPERATORS: [&str; 9] = ["|", "||", "&", "&&", ";", "<", ">", ">>", "2>&1"];

/// The flags of a model server that this process starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct ServeArgs {
    /// Start the model's server with this command, and stop it at the end
    ///
    /// `{port}` stands for a free port on 127.0.0.1, and `{model}` for the value of `--model`. The command is split
    /// into words before these are filled in, and no shell reads it.
    #[arg(long, value_name = "COMMAND", help_heading = "Model")]
    pub serve: Option<ServeCommand>,
    /// How long the server of `--serve` may take to answer after its start [default: 20m]
    #[arg(long, value_name = "TIME", value_parser = amounts::duration, help_heading = "Model")]
    pub serve_timeout: Option<Duration>,
}

/// How a model server is started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServeOptions {
    /// The command.
    pub command: ServeCommand,
    /// How long the server may take to answer after its start.
    pub timeout: Option<Duration>,
    /// The working directory of the command, if it is not the current one.
    pub directory: Option<PathBuf>,
}

/// The command of a model server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServeCommand {
    text: String,
    words: Vec<String>,
}

impl ServeArgs {
    /// Returns the options of the server, if there is a command. It starts in `directory`, or else in the current one.
    pub fn options(&self, directory: Option<PathBuf>) -> Option<ServeOptions> {
        Some(ServeOptions {
            command: self.serve.clone()?,
            timeout: self.serve_timeout,
            directory,
        })
    }
}

impl ServeOptions {
    /// Returns the command with its working directory, which together say what a model's name stands for.
    pub fn identity(&self) -> String {
        let directory = self
            .directory
            .as_deref()
            .unwrap_or(".".as_ref())
            .canonicalize()
            .unwrap_or_default();
        format!("{}: {}", directory.display(), self.command)
    }

    /// Whether the id of an answer cache comes from [`Self::identity`] instead of the user.
    pub(crate) fn is_identity(id: &str) -> bool {
        id.contains(PORT)
    }
}

impl ServeCommand {
    /// Whether the command depends on the model's name.
    pub fn has_model(&self) -> bool {
        self.text.contains(MODEL)
    }

    pub(crate) fn words(&self, model: &str, port: u16) -> Vec<String> {
        // The name comes last, so that a placeholder within it stays as it is.
        let fill = |word: &String| word.replace(PORT, &port.to_string()).replace(MODEL, model);
        self.words.iter().map(|word| fill(&with_home(word))).collect()
    }
}

/// Replaces a leading `~` with the user's home directory.
pub fn with_home(path: &str) -> String {
    in_own_home(path).map_or_else(|| path.to_owned(), |path| path.display().to_string())
}

impl FromStr for ServeCommand {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // In a file with CRLF, a backslash would escape the carriage return instead of continuing its line.
        let words = shell_words::split(&text.replace('\r', "")).map_err(|error| error.to_string())?;

        if let Some(operator) = words.iter().find(|word| SHELL_OPERATORS.contains(&word.as_str())) {
            return Err(format!(
                "no shell reads the command, so `{operator}` would have no effect; put it into a script"
            ));
        }
        if let Some(first) = words.first()
            && first.contains('=')
            && !first.contains('/')
        {
            return Err("to set a variable, begin the command with `env`".to_owned());
        }
        if !words.iter().any(|word| word.contains(PORT)) {
            return Err(format!("expected `{PORT}` in the command"));
        }

        Ok(Self {
            text: text.to_owned(),
            words,
        })
    }
}

impl fmt::Display for ServeCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn model_name_stays_one_word() {
        let command = "serve 'my dir/{model}' --port={port}".parse::<ServeCommand>();
        assert_eq!(
            command
                .map(|it| it.words("a b'; $(c) {port}", 7).join("|"))
                .as_deref(),
            Ok("serve|my dir/a b'; $(c) {port}|--port=7")
        );
    }

    #[test]
    fn lines_may_end_with_crlf() {
        let command = "serve \\\r\n  --port {port}\r\n".parse::<ServeCommand>();
        assert_eq!(
            command.map(|it| it.words("m", 7).join("|")).as_deref(),
            Ok("serve|--port|7")
        );
    }

    #[test]
    fn commands_for_a_shell_are_refused() {
        for (text, expected) in [
            ("", "`{port}`"),
            ("serve", "`{port}`"),
            ("serve '{port}", "quote"),
            ("serve {port} > log", "`>`"),
            ("GPU=1 serve {port}", "`env`"),
        ] {
            assert!(
                text.parse::<ServeCommand>()
                    .is_err_and(|error| error.contains(expected)),
                "{text}"
            );
        }
    }
}
