//! The names and addresses of model endpoints, and where their API keys come from.
//!
//! `worker join` and `coordinator run` use this module to parse their flags and environment variables. The module
//! refers to an API key only by its variable name or file path. The key itself is read only by the process that sends
//! it.

mod gather;
mod timeouts;

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use roundhouse_proto::link::{ENDPOINT_NAME_BYTES_MAX, endpoint_of, is_endpoint_name};
use roundhouse_proto::{ApiFormat, is_default};
use serde::{Deserialize, Serialize};
use url::Url;

use crate::address::is_this_host;
use crate::secret_gate::{SecretGate, is_open_to_eavesdroppers};

pub use gather::{
    GatherError, gateway_clause, gather, headers_source, key_variable, unsent_headers, usable_key_variables,
};
pub use timeouts::{TokenTimeoutFlags, TokenTimeouts};

/// The name of the endpoint that `--base-url` configures.
pub const BASE_URL_ENDPOINT: &str = "openai";

/// The name of the endpoint for DeepSeek's official API.
pub const DEEPSEEK_ENDPOINT: &str = "deepseek";
/// The name of the endpoint for Anthropic's official API.
pub const ANTHROPIC_ENDPOINT: &str = "anthropic";

/// How the name of a variable with request headers ends.
pub const HEADERS_VARIABLE_ENDING: &str = "_CUSTOM_HEADERS";

/// The request paths that users often mistakenly include in the base URL.
const CALL_PATHS: [&str; 4] = ["/chat/completions", "/completions", "/responses", "/messages"];
/// The path prefix under which most servers expose their API.
const VERSION_PATH: &str = "/v1";
/// The only query parameter allowed in a base URL. It selects the Azure API version. Any other parameter might contain
/// a key.
const API_VERSION: &str = "api-version";

/// A provider whose endpoint can be configured with environment variables.
#[derive(Debug, PartialEq, Eq)]
pub struct Vendor {
    /// The endpoint name.
    pub name: &'static str,
    /// The environment variable that holds the API key.
    pub key_variable: &'static str,
    /// The environment variable from which the provider's own client takes further request headers, if it has one.
    pub headers_variable: Option<&'static str>,
    /// The environment variable that overrides `url`.
    pub url_variable: &'static str,
    /// The provider's official URL.
    pub url: &'static str,
    /// Whether the endpoint can be configured with just an address and no key, as a self-hosted server can.
    pub may_lack_key: bool,
    /// The API to use when the endpoint is configured through the environment.
    pub api: ApiFormat,
    /// Whether this provider's key is used only if no other server is configured. Many users set the key for other
    /// programs, so its presence does not mean that the user wants this provider.
    pub is_fallback: bool,
    /// The model that `coordinator run` uses by default at the provider's official URL. This is the model that the
    /// provider recommends for cheap, high-volume use. When the model is retired, only this value needs to change.
    pub model: &'static str,
}

/// The known providers.
pub const VENDORS: [Vendor; 3] = [
    Vendor {
        name: BASE_URL_ENDPOINT,
        key_variable: "OPENAI_API_KEY",
        headers_variable: Some("OPENAI_CUSTOM_HEADERS"),
        url_variable: "OPENAI_BASE_URL",
        url: "https://api.openai.com/v1",
        may_lack_key: true,
        api: ApiFormat::Chat,
        is_fallback: false,
        model: "gpt-6-luna",
    },
    Vendor {
        name: DEEPSEEK_ENDPOINT,
        key_variable: "DEEPSEEK_API_KEY",
        headers_variable: None,
        url_variable: "DEEPSEEK_BASE_URL",
        url: "https://api.deepseek.com/v1",
        may_lack_key: false,
        api: ApiFormat::Chat,
        is_fallback: false,
        model: "deepseek-flash",
    },
    Vendor {
        name: ANTHROPIC_ENDPOINT,
        key_variable: "ANTHROPIC_API_KEY",
        headers_variable: Some("ANTHROPIC_CUSTOM_HEADERS"),
        url_variable: "ANTHROPIC_BASE_URL",
        url: "https://api.anthropic.com/v1",
        may_lack_key: false,
        api: ApiFormat::Messages,
        is_fallback: true,
        model: "claude-haiku-5-5",
    },
];

/// The provider with this name.
pub fn vendor(name: &str) -> Option<&'static Vendor> {
    VENDORS.iter().find(|vendor| vendor.name == name)
}

/// An endpoint name, made of 1 to 64 characters from `a-z`, `0-9`, `.`, `_` and `-`. An endpoint can have several
/// replicas, which are servers or keys that offer the same models. A replica is named `NAME/REPLICA`, and both parts
/// use the same character set.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct EndpointName(String);

/// The error for an invalid endpoint name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid endpoint name `{0}`: expected 1 to {ENDPOINT_NAME_BYTES_MAX} of `a-z`, `0-9`, `.`, `_`, `-`, or `NAME/REPLICA` for one \
     of several servers with the same models"
)]
pub struct ParseEndpointNameError(pub String);

impl FromStr for EndpointName {
    type Err = ParseEndpointNameError;
    fn from_str(text: &str) -> Result<Self, ParseEndpointNameError> {
        if is_endpoint_name(text) {
            Ok(Self(text.to_owned()))
        } else {
            Err(ParseEndpointNameError(text.to_owned()))
        }
    }
}

impl TryFrom<String> for EndpointName {
    type Error = ParseEndpointNameError;
    fn try_from(text: String) -> Result<Self, ParseEndpointNameError> {
        text.parse()
    }
}

impl EndpointName {
    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the endpoint name without its replica part, if any.
    pub fn endpoint(&self) -> Self {
        Self(endpoint_of(&self.0).to_owned())
    }
}

impl fmt::Display for EndpointName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The base URL of an endpoint, such as `https://api.openai.com/v1`. It contains no key, user or password, so it can be
/// printed and stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct BaseUrl(Url);

/// The error for an invalid base URL.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid URL `{text}`: {why}; expected a base URL such as `http://127.0.0.1:8000/v1`")]
pub struct ParseBaseUrlError {
    /// The input, without any parts that may contain a password or key.
    pub text: String,
    /// The reason why the URL is invalid.
    pub why: &'static str,
}

impl FromStr for BaseUrl {
    type Err = ParseBaseUrlError;
    fn from_str(text: &str) -> Result<Self, ParseBaseUrlError> {
        let refuse = |why| {
            // There may be a password before an `@`, and a key after a `?`.
            let shown = text.rsplit_once('@').map_or(text, |(_, after)| after);
            let shown = shown.split_once(['?', '#']).map_or(shown, |(before, _)| before);
            Err(ParseBaseUrlError {
                text: shown.to_owned(),
                why,
            })
        };

        let parsed = Url::parse(text.trim()).ok();
        let Some(mut url) = parsed.filter(|url| matches!(url.scheme(), "http" | "https")) else {
            return refuse("it does not begin with `http://` or `https://`");
        };
        if !url.username().is_empty() || url.password().is_some() {
            return refuse("it has a user or a password, and a key belongs in a file (`--api-key-file`)");
        }
        if url.query_pairs().any(|(name, _)| name != API_VERSION) || url.fragment().is_some() {
            return refuse(
                "it has a query other than `api-version`, and a key belongs in a file (`--api-key-file`)",
            );
        }

        let path = url.path().trim_end_matches('/');
        let base = CALL_PATHS.iter().find_map(|call| path.strip_suffix(call));
        let base = base.unwrap_or(path).trim_end_matches('/').to_owned();
        url.set_path(&base);
        Ok(Self(url))
    }
}

impl TryFrom<String> for BaseUrl {
    type Error = ParseBaseUrlError;
    fn try_from(text: String) -> Result<Self, ParseBaseUrlError> {
        text.parse()
    }
}

impl From<BaseUrl> for String {
    fn from(url: BaseUrl) -> Self {
        url.to_string()
    }
}

impl fmt::Display for BaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let url = &self.0;
        match url.path() {
            // The `url` crate adds a trailing slash to a URL without a path.
            "/" if url.query().is_none() => f.write_str(url.as_str().trim_end_matches('/')),
            _ => f.write_str(url.as_str()),
        }
    }
}

impl BaseUrl {
    /// Appends `path` to this URL. If the URL ends in `/v1` and the path starts with `/v1`, that segment appears only
    /// once.
    pub fn join(&self, path: &str) -> Url {
        let base = self.0.path().trim_end_matches('/');
        let path = if base.ends_with(VERSION_PATH) {
            path.trim_prefix(VERSION_PATH)
        } else {
            path
        };

        let mut url = self.0.clone();
        url.set_path(&format!("{base}{path}"));
        url
    }

    /// Returns this URL with `/v1` appended, since most servers expose their API there. Returns `None` if the URL
    /// already ends in `/v1`.
    pub fn with_version(&self) -> Option<Self> {
        let versioned = Self(self.join(VERSION_PATH));
        (versioned != *self).then_some(versioned)
    }

    /// Whether this URL points at the given vendor's official host.
    pub fn is_at(&self, vendor_name: &str) -> bool {
        let home = vendor(vendor_name).and_then(|vendor| Url::parse(vendor.url).ok());
        home.is_some_and(|home| home.host() == self.0.host())
    }

    /// Whether the URL specifies an Azure API version.
    pub fn has_api_version(&self) -> bool {
        self.0.query().is_some()
    }

    /// Whether the server is on this host.
    pub fn is_loopback(&self) -> bool {
        self.0.host_str().is_some_and(is_this_host)
    }

    /// Whether traffic to this URL leaves this host unencrypted.
    pub fn is_open_to_eavesdroppers(&self) -> bool {
        is_open_to_eavesdroppers(&self.0)
    }

    /// Creates the gate for the secrets that this server may get from the environment.
    pub fn secret_gate(&self) -> SecretGate {
        SecretGate::for_server(&self.0)
    }

    /// Whether the connection is encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.0.scheme() == "https"
    }
}

/// An endpoint with its address: `NAME=URL` on the command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedUrl {
    /// The name.
    pub name: EndpointName,
    /// The address.
    pub url: BaseUrl,
}

/// An endpoint on the command line of `coordinator run`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EndpointFlag {
    /// `NAME`: the run uses this endpoint.
    Chosen(EndpointName),
    /// `NAME=URL`: defines an endpoint with this address.
    At(NamedUrl),
}

/// The error for an invalid `--endpoint` value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseEndpointError {
    /// The value contains no `=`.
    #[error("expected `NAME=URL`, such as `local=http://127.0.0.1:8080/v1`")]
    NoUrl,
    /// The value specifies a replica but no address.
    #[error(
        "expected `NAME`, `NAME=URL`, or `NAME/REPLICA=URL` for one of several servers with the same models"
    )]
    Replica,
    /// The name is invalid.
    #[error(transparent)]
    Name(#[from] ParseEndpointNameError),
    /// The URL is invalid.
    #[error(transparent)]
    Url(#[from] ParseBaseUrlError),
}

impl FromStr for NamedUrl {
    type Err = ParseEndpointError;
    fn from_str(text: &str) -> Result<Self, ParseEndpointError> {
        let (name, url) = text.split_once('=').ok_or(ParseEndpointError::NoUrl)?;
        Ok(Self {
            name: name.parse()?,
            url: url.parse()?,
        })
    }
}

impl FromStr for EndpointFlag {
    type Err = ParseEndpointError;
    fn from_str(text: &str) -> Result<Self, ParseEndpointError> {
        if text.contains('=') {
            return text.parse().map(Self::At);
        }

        let name: EndpointName = text.parse()?;
        let is_replica = name.endpoint() != name;
        if is_replica {
            return Err(ParseEndpointError::Replica);
        }
        Ok(Self::Chosen(name))
    }
}

/// A per-endpoint flag value, written as `NAME=VALUE` or just `VALUE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointSetting<T> {
    /// The endpoint or replica, if the flag specifies one.
    pub endpoint: Option<EndpointName>,
    /// The value.
    pub value: T,
}

impl<T: FromStr> FromStr for EndpointSetting<T> {
    type Err = T::Err;
    fn from_str(text: &str) -> Result<Self, T::Err> {
        // The value itself may contain a `=`.
        let (endpoint, value) = if let Some((name, value)) = text.split_once('=')
            && let Ok(name) = name.parse()
        {
            (Some(name), value)
        } else {
            (None, text)
        };

        let value = value.parse()?;
        Ok(Self { endpoint, value })
    }
}

/// The value of a key file flag: `NAME=FILE`, or just `FILE`, which applies to the first endpoint.
pub type KeyFileFlag = EndpointSetting<PathBuf>;

/// Where a key comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeySource {
    /// The environment variable with this name.
    Variable(String),
    /// A file.
    File(PathBuf),
}

impl fmt::Display for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Variable(name) => write!(f, "`{name}`"),
            Self::File(path) => write!(f, "`{}`", path.display()),
        }
    }
}

/// A model server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelServer {
    /// The name of the endpoint or replica.
    pub name: EndpointName,
    /// The server's address.
    pub url: BaseUrl,
    /// The source of the API key, or `None` if no key is sent.
    pub key: Option<KeySource>,
    /// The environment variable with further request headers, or `None` if none are sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub headers: Option<String>,
    /// The API used for conversations.
    #[serde(default, skip_serializing_if = "is_default")]
    pub api: ApiFormat,
}

#[cfg(test)]
mod tests;
