//! The flags that say how long a call waits for a model's tokens.

use std::time::Duration;

use roundhouse_proto::amounts::duration;

/// The longest wait that a flag can set.
const WAIT_MAX: Duration = Duration::from_hours(7 * 24);

// A doc comment here would replace the description of the command.
#[expect(missing_docs, reason = "the module's comment describes it")]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct TokenTimeoutFlags {
    /// Retry a call whose answer has not begun after this time, such as `2h` [default: 30m to 4h, by the token limit]
    ///
    /// The wait includes the server's queue and hidden reasoning. With `--no-stream`, it includes the whole answer.
    #[arg(long, value_name = "TIME", value_parser = wait, help_heading = "Model")]
    pub first_token_timeout: Option<Duration>,
    /// Retry a call whose answer has stopped growing for this time [default: 5m]
    ///
    /// The answer keeps waiting, for up to four hours, while its server sends tokens to other calls.
    #[arg(long, value_name = "TIME", value_parser = wait, help_heading = "Model")]
    pub next_token_timeout: Option<Duration>,
}

/// The waits that the user has chosen, which a coordinator passes on to its own worker.
#[derive(Clone, Copy, Debug, Default)]
pub struct TokenTimeouts {
    first: Option<Duration>,
    next: Option<Duration>,
}

impl From<TokenTimeoutFlags> for TokenTimeouts {
    fn from(flags: TokenTimeoutFlags) -> Self {
        Self {
            first: flags.first_token_timeout,
            next: flags.next_token_timeout,
        }
    }
}

impl TokenTimeouts {
    /// Returns their flags as the words of a command.
    pub fn words(self) -> impl Iterator<Item = String> {
        let flags = [("first", self.first), ("next", self.next)];
        flags
            .into_iter()
            .filter_map(|(token, wait)| Some(format!("--{token}-token-timeout={}", wait?.as_secs())))
    }
}

fn wait(text: &str) -> Result<Duration, String> {
    let wait = duration(text)?;
    if wait > WAIT_MAX {
        return Err("expected at most a week (`168h`)".to_owned());
    }
    Ok(wait)
}
