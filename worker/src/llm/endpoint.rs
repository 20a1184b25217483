//! A worker's model endpoints and their API keys.
//!
//! [`roundhouse_runtime::endpoint`] parses the flags and the environment, and this module reads the keys. An endpoint's
//! address, key and headers are never sent anywhere but to that endpoint.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use reqwest::header::AUTHORIZATION;
use reqwest::{RequestBuilder, Response};
use roundhouse_proto::ApiFormat;
use roundhouse_proto::diagnostic::{Diagnose, Diagnostic};
use roundhouse_runtime::endpoint::{
    BaseUrl, EndpointSetting, KeyFileFlag, KeySource, ModelServer, NamedUrl, TokenTimeoutFlags,
    unsent_headers,
};
use roundhouse_runtime::secret_gate::SecretGate;
use roundhouse_text::secrets::{MASK, mask};

use crate::llm::CallKind;
use crate::llm::headers::{CustomHeaders, HeaderLineError};
use crate::llm::key::{ApiKey, KeyFile, KeyFileError, KeyFormat, SECRET_BYTES_MIN};

pub use roundhouse_runtime::endpoint::EndpointName;

/// The header in which Azure's versioned API expects the key.
const AZURE_KEY_HEADER: &str = "api-key";

/// A model server and its API key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The endpoint's name.
    pub name: EndpointName,
    /// The base URL.
    pub url: BaseUrl,
    /// The API key, or `None` if the server does not require one.
    pub key: Option<ApiKey>,
    /// The user's own request headers.
    pub headers: CustomHeaders,
    /// The API used for conversations.
    pub api: ApiFormat,
    /// When the key and the headers are sent.
    pub sending: SecretSending,
}

/// When an endpoint's secrets are sent. By default, they always are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecretSending {
    /// The gate for whatever comes from the environment.
    gate: SecretGate,
    /// Whether the key comes from there. The user has named a key file for this very server.
    is_key_from_environment: bool,
}

/// The secrets that one request carries.
#[derive(Clone, Copy)]
pub(super) struct RequestSecrets<'a> {
    pub(super) url: &'a BaseUrl,
    pub(super) key: Option<&'a ApiKey>,
    headers: Option<&'a CustomHeaders>,
}

impl Endpoint {
    /// Returns the API to use for this kind of call.
    pub fn api_of(&self, kind: &CallKind) -> ApiFormat {
        match kind {
            CallKind::Conversation { .. } | CallKind::Relayed(_) => self.api,
            CallKind::Completion { .. } => ApiFormat::Completions,
        }
    }

    /// Whether the endpoint has a key, which may be in one of the user's headers.
    pub(super) fn has_key(&self) -> bool {
        self.key.is_some() || !self.headers.secrets().is_empty()
    }

    /// Returns the key and the secrets in the headers, longest first. Placeholders are left out.
    pub(super) fn secrets(&self) -> Vec<&str> {
        let key = self.key.as_ref().filter(|key| !key.is_placeholder());

        let mut secrets = self.headers.secrets();
        secrets.extend(key.map(ApiKey::as_str));
        secrets.sort_by_key(|secret| Reverse(secret.len()));
        secrets
    }

    /// Masks the key and the value of each header in a server's message, because some servers echo them. A short value is
    /// masked only as a whole word, so that `X-Debug: 1` leaves the numbers readable.
    pub(super) fn without_credentials(&self, message: &str) -> String {
        let key = self.key.as_ref().map(ApiKey::as_str);
        let mut values = self.headers.values();
        values.extend(key);
        // One value may contain another.
        values.sort_by_key(|value| Reverse(value.len()));

        let mut message = message.to_owned();
        for value in values {
            message = if value.len() >= SECRET_BYTES_MIN || key == Some(value) {
                message.replace(value, MASK)
            } else {
                without_word(&message, value)
            };
        }
        message
    }

    /// Sends the request that `build` makes. If the server refuses it while secrets are withheld, sends it again with them.
    pub(super) async fn send(
        &self,
        build: impl Fn(RequestSecrets<'_>) -> RequestBuilder,
    ) -> reqwest::Result<Response> {
        if self.withholds_secrets() {
            let reduced = RequestSecrets {
                url: &self.url,
                key: self.key_from_file(),
                headers: None,
            };
            let response = build(reduced).send().await?;
            if !self.sending.gate.open_if_refused(response.status()) {
                return Ok(response);
            }
        }

        build(self.all_secrets()).send().await
    }

    pub(super) fn all_secrets(&self) -> RequestSecrets<'_> {
        RequestSecrets {
            url: &self.url,
            key: self.key.as_ref(),
            headers: Some(&self.headers),
        }
    }

    fn key_from_file(&self) -> Option<&ApiKey> {
        if self.sending.is_key_from_environment {
            return None;
        }
        self.key.as_ref()
    }

    fn withholds_secrets(&self) -> bool {
        let has_any = self.sending.is_key_from_environment || !self.headers.as_map().is_empty();
        has_any && !self.sending.gate.is_open()
    }

    /// Returns a warning if a key now goes to the server without encryption.
    pub fn eavesdropping_warning(&self) -> Option<String> {
        let sends_key = self.key_from_file().is_some() || (self.has_key() && !self.withholds_secrets());
        if !sends_key || !self.url.is_open_to_eavesdroppers() {
            return None;
        }

        let name = &self.name;
        Some(format!(
            "the key of endpoint `{name}` is sent unencrypted, because its URL starts with `http://`"
        ))
    }
}

impl RequestSecrets<'_> {
    /// Adds the key and the user's headers to a request. As in the vendors' clients, the user's headers replace any others
    /// of the same name.
    pub(super) fn authorize(self, request: RequestBuilder) -> RequestBuilder {
        let request = match self.key {
            Some(key) if self.url.has_api_version() => request.header(AZURE_KEY_HEADER, key.plain()),
            Some(key) => request.header(AUTHORIZATION, key.bearer()),
            None => request,
        };
        match self.headers {
            Some(headers) => request.headers(headers.as_map().clone()),
            None => request,
        }
    }
}

fn without_word(text: &str, word: &str) -> String {
    let places = text
        .match_indices(word)
        .map(|(start, _)| start..start + word.len());
    let words = places.filter(|place| {
        !text[..place.start].ends_with(char::is_alphanumeric)
            && !text[place.end..].starts_with(char::is_alphanumeric)
    });
    mask(text, words)
}

/// The endpoint flags of `worker join`.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct EndpointFlags {
    /// Add a model server; repeatable
    ///
    /// To spread the load over several servers with the same models, use NAME/1=URL, NAME/2=URL, and so on.
    ///
    /// The environment can define two more endpoints: `openai` (`OPENAI_API_KEY`, `OPENAI_BASE_URL`) and `deepseek`
    /// (`DEEPSEEK_API_KEY`, `DEEPSEEK_BASE_URL`). If there is no other endpoint, it can also define `anthropic`
    /// (`ANTHROPIC_API_KEY`, `ANTHROPIC_BASE_URL`).
    #[arg(long = "endpoint", value_name = "NAME=URL", help_heading = "Model")]
    pub endpoints: Vec<NamedUrl>,
    /// Read an endpoint's API key from a file; repeatable
    ///
    /// The file contains the key alone, or a line such as `OPENAI_API_KEY=KEY`. Without NAME, the key is for the first
    /// endpoint.
    #[arg(long = "api-key-file", value_name = "[NAME=]FILE", help_heading = "Model")]
    pub key_files: Vec<KeyFileFlag>,
    /// The API that an endpoint speaks; repeatable [default: chat; messages for `anthropic` from the environment]
    ///
    /// Without NAME, this applies to all endpoints.
    #[arg(
        long = "api",
        value_name = "[NAME=]chat|responses|messages",
        help_heading = "Model"
    )]
    pub apis: Vec<EndpointSetting<ApiFormat>>,
    /// Disable streaming, for servers that do not support it
    #[arg(long, help_heading = "Model")]
    pub no_stream: bool,
    /// The waits for tokens.
    #[command(flatten)]
    pub timeouts: TokenTimeoutFlags,
    /// Cache answers in this directory and reuse them; several workers can share it
    #[arg(long, value_name = "DIR", help_heading = "Model")]
    pub answers: Option<PathBuf>,
    /// Key an endpoint's answer cache by this ID instead of its address; repeatable
    ///
    /// The cache then still works when the model moves to another host or port. Without NAME, this applies to the first
    /// endpoint.
    #[arg(
        long = "answers-id",
        value_name = "[NAME=]ID",
        requires = "answers",
        help_heading = "Model"
    )]
    pub answers_ids: Vec<EndpointSetting<String>>,
}

impl EndpointFlags {
    /// Returns the name of the first endpoint flag that the user specified, if any.
    pub fn given(&self) -> Option<&'static str> {
        let flags = [
            (!self.endpoints.is_empty(), "--endpoint"),
            (!self.key_files.is_empty(), "--api-key-file"),
            (!self.apis.is_empty(), "--api"),
            (self.no_stream, "--no-stream"),
            (
                self.timeouts.first_token_timeout.is_some(),
                "--first-token-timeout",
            ),
            (self.timeouts.next_token_timeout.is_some(), "--next-token-timeout"),
            (self.answers.is_some(), "--answers"),
        ];

        flags
            .into_iter()
            .find_map(|(is_set, name)| is_set.then_some(name))
    }

    /// Returns the `--answers-id` values, keyed by the name of an endpoint in `servers`.
    ///
    /// # Errors
    /// Fails if an id is blank or refers to an unknown endpoint.
    pub fn answers_ids(&self, servers: &[ModelServer]) -> Result<BTreeMap<String, String>, EndpointError> {
        let known: Vec<EndpointName> = servers.iter().map(|server| server.name.endpoint()).collect();

        let mut ids = BTreeMap::new();
        for flag in &self.answers_ids {
            let endpoint = flag.endpoint.as_ref().or(known.first());
            let endpoint = endpoint.ok_or(EndpointError::AnswersId)?;
            if !known.contains(endpoint) || flag.value.trim().is_empty() {
                return Err(EndpointError::AnswersId);
            }
            ids.insert(endpoint.to_string(), flag.value.clone());
        }
        Ok(ids)
    }
}

/// Why an endpoint cannot be set up.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub enum EndpointError {
    /// An `--answers-id` value is blank or refers to an unknown endpoint.
    AnswersId,
    /// A key file does not contain a valid key.
    #[error(transparent)]
    KeyFile(#[from] KeyFileError),
    /// An environment variable does not contain a valid key.
    KeyVariable {
        /// The variable.
        variable: String,
        /// The problem with the value.
        why: KeyFormat,
    },
    /// The environment variable that should hold the endpoint's key is not set.
    NoKeyVariable {
        /// The variable.
        variable: String,
        /// The endpoint that needs the key.
        endpoint: EndpointName,
    },
    /// An environment variable has a line that is no header.
    HeadersVariable {
        /// The variable.
        variable: String,
        /// The problem with the line.
        why: HeaderLineError,
    },
    /// The environment variable from which a stored run took its headers is not set.
    NoHeadersVariable(String),
}

impl Diagnose for EndpointError {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::AnswersId => Diagnostic::new(
                "invalid `--answers-id`: expected `ID` or `NAME=ID`, where NAME is an endpoint of this \
                 worker, not a replica",
            )
            .hint("an ID that contains `=` needs the NAME, as in `--answers-id openai=lr=3e-4`"),
            Self::KeyFile(error) => Diagnostic::new(error),
            Self::KeyVariable { variable, why } => Diagnostic::new(format!("`{variable}` {why}")),
            Self::NoKeyVariable { variable, endpoint } => Diagnostic::new(format!(
                "`{variable}` is not set, but the endpoint `{endpoint}` took its key from there"
            ))
            .hint(format!("set it, or use `--api-key-file {endpoint}=FILE`")),
            Self::HeadersVariable { variable, why } => Diagnostic::new(format!("`{variable}`: {why}"))
                .hint("write one header on each line, as `NAME: VALUE`"),
            Self::NoHeadersVariable(variable) => Diagnostic::new(format!(
                "`{variable}` is not set, but the run took its headers from there"
            ))
            .hint("set it; to continue without headers, set it to an empty text"),
        }
    }
}

/// Reads the API keys and the headers for these servers. Returns the endpoints and any warnings for the user. `variable`
/// looks up an environment variable.
///
/// # Errors
/// Fails if a key file or an environment variable does not contain a valid key, or if a header is invalid.
pub fn with_keys(
    servers: &[ModelServer],
    variable: impl Fn(&str) -> Option<String>,
) -> Result<(Vec<Endpoint>, Vec<String>), EndpointError> {
    let mut warnings = unsent_headers(servers, &variable);
    let mut endpoints = Vec::new();

    for ModelServer {
        name,
        url,
        key,
        headers,
        api,
    } in servers
    {
        let sending = SecretSending {
            gate: url.secret_gate(),
            is_key_from_environment: matches!(key, Some(KeySource::Variable(_))),
        };
        let key = match key {
            None => None,
            Some(KeySource::Variable(variable_name)) => {
                let text = variable(variable_name).ok_or_else(|| EndpointError::NoKeyVariable {
                    variable: variable_name.clone(),
                    endpoint: name.clone(),
                })?;
                let key = ApiKey::parse(&text).map_err(|why| EndpointError::KeyVariable {
                    variable: variable_name.clone(),
                    why,
                })?;
                Some(key)
            }
            Some(KeySource::File(path)) => Some(read_key_file(path, &mut warnings)?),
        };
        let headers = match headers {
            None => CustomHeaders::default(),
            Some(variable_name) => read_headers(variable_name, &variable)?,
        };

        let endpoint = Endpoint {
            name: name.clone(),
            url: url.clone(),
            key,
            headers,
            api: *api,
            sending,
        };
        warn_about_key(&endpoint, &mut warnings);
        endpoints.push(endpoint);
    }

    Ok((endpoints, warnings))
}

fn read_headers(
    name: &str,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<CustomHeaders, EndpointError> {
    let text = variable(name).ok_or_else(|| EndpointError::NoHeadersVariable(name.to_owned()))?;

    CustomHeaders::parse(&text).map_err(|why| EndpointError::HeadersVariable {
        variable: name.to_owned(),
        why,
    })
}

/// Warns if others can read the endpoint's key on its way, if its headers are withheld, and if one replaces the key.
fn warn_about_key(endpoint: &Endpoint, warnings: &mut Vec<String>) {
    let Endpoint {
        name,
        url,
        key,
        headers,
        ..
    } = endpoint;

    warnings.extend(endpoint.eavesdropping_warning());
    // A gateway may answer without its headers, but with another model.
    if endpoint.withholds_secrets() && !headers.as_map().is_empty() {
        warnings.push(format!(
            "your headers are sent to endpoint `{name}` only once it refuses a request without them, because its \
             URL starts with `http://`"
        ));
    }

    let key_header = if url.has_api_version() {
        AZURE_KEY_HEADER
    } else {
        "Authorization"
    };
    if key.as_ref().is_some_and(|key| !key.is_placeholder()) && headers.as_map().contains_key(key_header) {
        warnings.push(format!(
            "your header `{key_header}` replaces the one with the key of endpoint `{name}`"
        ));
    }
}

/// Reads a key from a file, and adds a warning if other users can read it too.
fn read_key_file(path: &Path, warnings: &mut Vec<String>) -> Result<ApiKey, KeyFileError> {
    let file = KeyFile::read(path)?;

    if let Some(mode) = file.open_to_others {
        let path = path.display();
        let warning = Diagnostic::new(format!(
            "other users can read the key in `{path}` (mode {mode:03o})"
        ))
        .hint(format!("`chmod 600 {path}`"))
        .to_string();
        // Replicas can share a key file, so deduplicate the warning.
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }

    Ok(file.key)
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn load_endpoints(
        servers: &[ModelServer],
        environment: &[(&str, &str)],
    ) -> Result<(Vec<Endpoint>, Vec<String>), String> {
        let variable = |name: &str| {
            let set = environment.iter().find(|(known, _)| *known == name);
            set.map(|(_, value)| (*value).to_owned())
        };
        with_keys(servers, variable).map_err(|error| error.to_string())
    }

    /// Creates a key file with these permissions.
    fn key_file(mode: u32) -> tempfile::NamedTempFile {
        let permissions = std::fs::Permissions::from_mode(mode);
        let file = tempfile::Builder::new()
            .permissions(permissions)
            .tempfile()
            .unwrap();
        std::fs::write(&file, "sk-file\n").unwrap();
        file
    }

    fn server(name: &str, url: &str, key: Option<KeySource>) -> ModelServer {
        ModelServer {
            name: name.parse().unwrap(),
            url: url.parse().unwrap(),
            key,
            headers: None,
            api: ApiFormat::Chat,
        }
    }

    #[test]
    fn keys_are_read_from_variables_and_files() {
        let variable = Some(KeySource::Variable("K".to_owned()));
        let file = key_file(0o600);
        let servers = [
            server("a", "https://a", variable.clone()),
            server("b", "https://b", Some(KeySource::File(file.path().into()))),
            server("c", "https://c", None),
        ];
        let (endpoints, warnings) = load_endpoints(&servers, &[("K", "sk-1\n")]).unwrap();
        let keys: Vec<_> = endpoints.into_iter().map(|endpoint| endpoint.key).collect();
        let key = |text| Some(ApiKey::parse(text).unwrap());
        assert_eq!(keys, [key("sk-1"), key("sk-file"), None]);
        assert_eq!(warnings, Vec::<String>::new());

        let refused = load_endpoints(&servers[..1], &[]).unwrap_err();
        assert!(
            refused.starts_with("`K` is not set, but the endpoint `a` took its key from there\nhint: "),
            "{refused}"
        );
        let refused = load_endpoints(&servers[..1], &[("K", "sk one")]).unwrap_err();
        assert!(refused.starts_with("`K` contains a space"), "{refused}");
    }

    #[test]
    fn key_header_depends_on_the_url() {
        // This fails harmlessly if a TLS crypto provider is already installed.
        let _ = roundhouse_runtime::crypto::tls_provider().install_default();
        let headers = |url: &str| {
            let endpoint = Endpoint {
                name: "a".parse().unwrap(),
                url: url.parse().unwrap(),
                key: Some(ApiKey::parse("sk-1").unwrap()),
                headers: CustomHeaders::default(),
                sending: Default::default(),
                api: ApiFormat::Chat,
            };
            let request = endpoint
                .all_secrets()
                .authorize(reqwest::Client::new().get("http://h"))
                .build()
                .unwrap();
            let headers = request.headers().iter();
            let texts = headers.map(|(name, value)| format!("{name}: {}", value.to_str().unwrap()));
            texts.collect::<Vec<_>>()
        };
        assert_eq!(headers("http://h/v1"), ["authorization: Bearer sk-1"]);
        assert_eq!(
            headers("http://h/openai/deployments/d?api-version=1"),
            ["api-key: sk-1"]
        );
    }

    /// Loads a server that has a key and these headers.
    fn load_gateway(url: &str, key: &str, headers: &str) -> (Endpoint, Vec<String>) {
        let gateway = ModelServer {
            headers: Some("H".to_owned()),
            ..server("a", url, Some(KeySource::Variable("K".to_owned())))
        };
        let (mut endpoints, warnings) = load_endpoints(&[gateway], &[("K", key), ("H", headers)]).unwrap();
        (endpoints.remove(0), warnings)
    }

    #[test]
    fn message_loses_all_values_but_keeps_its_numbers() {
        let headers = "X-Debug: 1\nX-Empty:\nX-Team: evaluation\nX-Auth: Bearer sk-secret-and-more";
        let (endpoint, _) = load_gateway("https://a", "sk-secret", headers);

        assert_eq!(
            endpoint
                .without_credentials("debug=1 for evaluation: sk-secret and sk-secret-and-more exceed 8192"),
            "debug=*** for ***: *** and *** exceed 8192"
        );
    }

    #[test]
    fn replaced_key_produces_a_warning() {
        let warnings = |key| load_gateway("https://a", key, "authorization: Basic abc").1;

        assert_eq!(
            warnings("sk-secret"),
            ["your header `Authorization` replaces the one with the key of endpoint `a`"]
        );
        assert_eq!(warnings("unused"), [""; 0]);
    }

    #[test]
    fn exposed_key_produces_warnings() {
        let file = key_file(0o644);
        let path = file.path().display();
        let far = server("far", "http://far/v1", Some(KeySource::File(file.path().into())));
        assert_eq!(
            load_endpoints(&[far], &[]).unwrap().1,
            [
                format!("other users can read the key in `{path}` (mode 644)\nhint: `chmod 600 {path}`"),
                "the key of endpoint `far` is sent unencrypted, because its URL starts with `http://`"
                    .to_owned(),
            ]
        );
    }
}
