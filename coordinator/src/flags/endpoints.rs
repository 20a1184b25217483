//! The flags that say how this machine reaches a model.

use std::path::PathBuf;

use clap::Args;
use roundhouse_runtime::endpoint::{BaseUrl, EndpointFlag, KeyFileFlag, TokenTimeoutFlags};

use crate::request::machine::EndpointOptions;

/// The endpoint flags. They configure this machine, not the run.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Model")]
pub struct EndpointArgs {
    /// Base URL of a model server, such as `http://127.0.0.1:8080/v1`
    ///
    /// The API key is read from OPENAI_API_KEY, if it is set. With `--api messages`, ANTHROPIC_API_KEY is tried first.
    /// A resumed run keeps its URL unless you give another.
    #[arg(long, value_name = "URL")]
    pub base_url: Option<BaseUrl>,
    /// Use the endpoint NAME; add its URL unless the environment defines it
    ///
    /// To spread the load over several servers with the same models, use NAME/1=URL, NAME/2=URL, and so on.
    #[arg(long, value_name = "NAME[=URL]")]
    pub endpoint: Vec<EndpointFlag>,
    /// Read an endpoint's API key from a file
    ///
    /// The file contains the key alone, or a line such as `OPENAI_API_KEY=KEY`.
    ///
    /// Without NAME, the key is for the first endpoint whose URL is on the command line. If there is none, it is for
    /// `openai`, or for `anthropic` if a flag selects that endpoint.
    #[arg(long, value_name = "[NAME=]FILE")]
    pub api_key_file: Vec<KeyFileFlag>,
    /// Disable streaming, for servers that do not support it
    #[arg(long)]
    pub no_stream: bool,
    /// Cache answers in this directory, so that an identical request at the same step is paid for only once
    #[arg(long, value_name = "DIR")]
    pub answers: Option<PathBuf>,
    /// Key the answer cache by this name instead of the server's address
    ///
    /// The cache then still works when the model moves to another host or port. To reuse answers that were cached
    /// without a name, pass the earlier base URL as the name.
    #[arg(long, value_name = "ID", requires = "answers", value_parser = not_blank)]
    pub answers_id: Option<String>,
    /// The waits for tokens.
    #[command(flatten)]
    pub timeouts: TokenTimeoutFlags,
}

impl From<EndpointArgs> for EndpointOptions {
    fn from(args: EndpointArgs) -> Self {
        Self {
            base_url: args.base_url,
            endpoint: args.endpoint,
            api_key_file: args.api_key_file,
            no_stream: args.no_stream,
            answers: args.answers,
            answers_id: args.answers_id,
            timeouts: args.timeouts.into(),
        }
    }
}

fn not_blank(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        "" => Err("expected a name"),
        name => Ok(name.to_owned()),
    }
}
