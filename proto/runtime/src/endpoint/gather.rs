//! Combines flags and environment variables into a list of servers. The caller supplies both, so this module performs
//! no I/O.

use roundhouse_proto::ApiFormat;
use roundhouse_proto::diagnostic::{Diagnose, Diagnostic};
use roundhouse_proto::link::endpoint_of;

use super::{
    BASE_URL_ENDPOINT, BaseUrl, EndpointName, EndpointSetting, KeyFileFlag, KeySource, ModelServer, NamedUrl,
    ParseBaseUrlError, VENDORS, Vendor, vendor,
};

/// An error from combining flags and environment variables into a list of servers.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub enum GatherError {
    /// One endpoint has two addresses.
    TwoAddresses(EndpointName),
    /// One endpoint has two keys.
    TwoKeys(EndpointName),
    /// The user specified a key file for an endpoint that has no address.
    KeyAlone(EndpointName),
    /// The user specified an API for an endpoint that has no address.
    ApiAlone(EndpointName),
    /// The user specified the completions API for an endpoint, but that API can only be chosen for a run.
    Completions,
    /// An environment variable contains an invalid URL.
    UrlVariable {
        /// The variable.
        variable: &'static str,
        /// The parse error.
        why: ParseBaseUrlError,
    },
}

impl Diagnose for GatherError {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::TwoAddresses(name) => Diagnostic::new(format!("the endpoint `{name}` has two addresses"))
                .hint(format!(
                    "`--endpoint {of}/1=URL --endpoint {of}/2=URL` if both have the same models",
                    of = name.endpoint()
                )),
            Self::TwoKeys(name) => {
                Diagnostic::new(format!("`--api-key-file` names the key of `{name}` twice"))
            }
            Self::KeyAlone(name) => Diagnostic::new(format!(
                "`--api-key-file {name}=…`: the endpoint `{name}` has no address"
            ))
            .hint(format!("add `--endpoint {name}=URL`")),
            Self::ApiAlone(name) => {
                Diagnostic::new(format!("`--api {name}=…`: there is no endpoint `{name}`"))
                    .hint(format!("add `--endpoint {name}=URL`, or set the vendor's key"))
            }
            Self::Completions => {
                Diagnostic::new("`--api completions` changes the prompt, so it belongs to a run")
                    .hint("give it to `coordinator submit`; every generation worker serves such runs")
            }
            Self::UrlVariable { variable, why } => Diagnostic::new(format!("`{variable}`: {why}")),
        }
    }
}

/// Returns the servers specified by flags, in command-line order, followed by those configured in the environment.
///
/// Flags take precedence. An endpoint that is named after a vendor uses the key in that vendor's environment variable,
/// unless a flag specifies a key file. The same applies to its replicas. An API flag without an endpoint name applies
/// to every server that has no API flag of its own. `variable` looks up an environment variable, and an empty value
/// counts as unset.
///
/// # Errors
/// Fails if a name is duplicated, a flag specifies a key or API for an unknown endpoint, or a variable contains an
/// invalid URL.
pub fn gather(
    endpoints: &[NamedUrl],
    key_files: &[KeyFileFlag],
    apis: &[EndpointSetting<ApiFormat>],
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Vec<ModelServer>, GatherError> {
    let variable = |name: &str| variable(name).filter(|value| !value.trim().is_empty());
    if apis.iter().any(|flag| flag.value == ApiFormat::Completions) {
        return Err(GatherError::Completions);
    }

    let requested = if endpoints.is_empty() {
        vendor_implied_by_api(apis, variable)
    } else {
        None
    };
    let first = match (endpoints.first(), requested) {
        (Some(flag), _) => flag.name.clone(),
        (None, Some(vendor)) => EndpointName(vendor.name.to_owned()),
        (None, None) => EndpointName(BASE_URL_ENDPOINT.to_owned()),
    };
    let files = key_files_by_endpoint(key_files, &first)?;

    let mut servers: Vec<ModelServer> = Vec::new();
    for NamedUrl { name, url } in endpoints {
        if servers.iter().any(|server| server.name == *name) {
            return Err(GatherError::TwoAddresses(name.clone()));
        }
        let key = key_source(name, &files, variable);
        servers.push(ModelServer {
            name: name.clone(),
            url: url.clone(),
            headers: headers_source(name, key.as_ref(), variable),
            key,
            api: server_api(apis, name).unwrap_or_default(),
        });
    }

    for vendor in &VENDORS {
        let name = EndpointName(vendor.name.to_owned());
        if servers.iter().any(|server| server.name.endpoint() == name) {
            continue;
        }

        let key = key_source(&name, &files, variable);
        let custom_url = variable(vendor.url_variable);
        let may_lack_key = vendor.may_lack_key || requested == Some(vendor);
        let is_configured = key.is_some() || (may_lack_key && custom_url.is_some());
        if !is_configured {
            continue;
        }

        let is_named = api_flag(apis, Some(&name)).is_some() || matches!(key, Some(KeySource::File(_)));
        let gives_way = match requested {
            Some(requested) => requested != vendor,
            None => vendor.is_fallback && !servers.is_empty(),
        };
        if gives_way && !is_named {
            continue;
        }

        let url = custom_url.as_deref().unwrap_or(vendor.url);
        let url: BaseUrl = url.parse().map_err(|why| GatherError::UrlVariable {
            variable: vendor.url_variable,
            why,
        })?;
        let api = server_api(apis, &name).unwrap_or(vendor.api);
        let headers = headers_source(&name, key.as_ref(), variable);
        servers.push(ModelServer {
            name,
            url,
            key,
            headers,
            api,
        });
    }

    check_all_used(&servers, apis, &files)?;
    Ok(servers)
}

/// Returns the variable from which the endpoint or replica `name` takes its key, unless it has a key file. Only an
/// endpoint that is named after a vendor has one, so that no other server receives a vendor's key.
pub fn key_variable(name: &str) -> Option<&'static str> {
    let vendor = vendor(endpoint_of(name))?;
    Some(vendor.key_variable)
}

/// Returns the variable from which the endpoint or replica `name` may take further request headers.
fn headers_variable(name: &str) -> Option<&'static str> {
    vendor(endpoint_of(name))?.headers_variable
}

/// Returns the clause with which a hint about a refused key ends. It is empty if the endpoint `name` takes no headers.
pub fn gateway_clause(name: &str) -> String {
    let clause = |variable| format!("; a gateway's headers go into `{variable}`");
    headers_variable(name).map(clause).unwrap_or_default()
}

/// Returns the variable whose headers the server `name` gets, if it is set. Headers follow the vendor's key: if that is set
/// but the server has another `key`, both are taken to belong to another server.
pub fn headers_source(
    name: &EndpointName,
    key: Option<&KeySource>,
    variable: impl Fn(&str) -> Option<String>,
) -> Option<String> {
    let is_set = |name: &str| variable(name).is_some_and(|value| !value.trim().is_empty());
    let headers = headers_variable(name.as_str())?;

    let has_other_key = matches!(key, Some(KeySource::File(_))) && is_set(key_variable(name.as_str())?);
    (is_set(headers) && !has_other_key).then(|| headers.to_owned())
}

/// Returns a warning for each variable with headers that is set, but that its vendor's `servers` do not get.
pub fn unsent_headers(servers: &[ModelServer], variable: impl Fn(&str) -> Option<String>) -> Vec<String> {
    let mut warnings = Vec::new();

    for vendor in &VENDORS {
        let is_set = |name: &&str| variable(name).is_some_and(|value| !value.trim().is_empty());
        let Some(headers) = vendor.headers_variable.filter(is_set) else {
            continue;
        };

        let is_own = |server: &&ModelServer| endpoint_of(server.name.as_str()) == vendor.name;
        let own: Vec<&ModelServer> = servers.iter().filter(is_own).collect();
        let why = match own.iter().find(|server| server.headers.is_none()) {
            Some(ModelServer { name, key: None, .. }) => {
                format!(" to `{name}`, since the run began without headers and without a key")
            }
            Some(ModelServer { name, .. }) => {
                format!(
                    " to `{name}`, since a key file replaces `{}` there",
                    vendor.key_variable
                )
            }
            None if own.is_empty() && !servers.is_empty() => {
                format!(", since they are only for an endpoint named `{}`", vendor.name)
            }
            None => continue,
        };
        warnings.push(format!("the headers in `{headers}` are not sent{why}"));
    }

    warnings
}

/// Returns the vendors' variables from which a command would take a key if the user set one of them. `servers_in`
/// returns the servers that the command would call in an environment, and `variable` looks up the present one.
pub fn usable_key_variables(
    variable: impl Fn(&str) -> Option<String>,
    servers_in: impl Fn(&dyn Fn(&str) -> Option<String>) -> Option<Vec<ModelServer>>,
) -> Vec<&'static str> {
    let is_usable = |candidate: &&str| {
        let with_key = |name: &str| {
            if name == *candidate {
                Some("unused".to_owned())
            } else {
                variable(name)
            }
        };
        let servers = servers_in(&with_key).unwrap_or_default();

        let source = Some(KeySource::Variable((*candidate).to_owned()));
        servers.iter().any(|server| server.key == source)
    };

    let candidates = VENDORS.iter().map(|vendor| vendor.key_variable);
    candidates.filter(is_usable).collect()
}

/// Returns the vendor that `--api` implies. If no address is configured, `--api messages` selects Anthropic, because no
/// other vendor offers that API at its official URL.
fn vendor_implied_by_api(
    apis: &[EndpointSetting<ApiFormat>],
    variable: impl Fn(&str) -> Option<String>,
) -> Option<&'static Vendor> {
    let has_address = VENDORS
        .iter()
        .any(|vendor| !vendor.is_fallback && variable(vendor.url_variable).is_some());
    if has_address {
        return None;
    }

    let api = api_flag(apis, None)?;
    VENDORS
        .iter()
        .find(|vendor| vendor.is_fallback && vendor.api == api)
}

/// Returns the API that a flag sets for a server, or else for its endpoint, or else for all servers.
fn server_api(apis: &[EndpointSetting<ApiFormat>], name: &EndpointName) -> Option<ApiFormat> {
    api_flag(apis, Some(name))
        .or_else(|| api_flag(apis, Some(&name.endpoint())))
        .or_else(|| api_flag(apis, None))
}

/// Returns the value of the last `--api` flag with exactly this name, or without a name if `name` is `None`.
fn api_flag(apis: &[EndpointSetting<ApiFormat>], name: Option<&EndpointName>) -> Option<ApiFormat> {
    let flag = apis.iter().rfind(|flag| flag.endpoint.as_ref() == name)?;
    Some(flag.value)
}

/// Key files paired with their endpoints, in command-line order.
type KeyFiles<'a> = Vec<(&'a EndpointName, &'a KeyFileFlag)>;

/// Assigns each key file to its endpoint, or to `first` if the flag names none.
fn key_files_by_endpoint<'a>(
    flags: &'a [KeyFileFlag],
    first: &'a EndpointName,
) -> Result<KeyFiles<'a>, GatherError> {
    let mut files = KeyFiles::new();
    for flag in flags {
        let name = flag.endpoint.as_ref().unwrap_or(first);
        if files.iter().any(|(known, _)| *known == name) {
            return Err(GatherError::TwoKeys(name.clone()));
        }
        files.push((name, flag));
    }
    Ok(files)
}

/// Returns the source of a server's key: a key file if there is one, or else the vendor's environment variable.
fn key_source(
    name: &EndpointName,
    files: &KeyFiles<'_>,
    variable: impl Fn(&str) -> Option<String>,
) -> Option<KeySource> {
    let file = |name: &EndpointName| files.iter().find(|(known, _)| *known == name);
    // A replica without its own key falls back to its endpoint's key.
    if let Some((_, flag)) = file(name).or_else(|| file(&name.endpoint())) {
        return Some(KeySource::File(flag.value.clone()));
    }

    let key_variable = key_variable(name.as_str())?;
    let is_set = variable(key_variable).is_some();
    is_set.then(|| KeySource::Variable(key_variable.to_owned()))
}

/// Rejects an `--api` or `--api-key-file` flag whose endpoint name matches no server.
fn check_all_used(
    servers: &[ModelServer],
    apis: &[EndpointSetting<ApiFormat>],
    files: &KeyFiles<'_>,
) -> Result<(), GatherError> {
    let is_used = |name: &EndpointName| {
        servers
            .iter()
            .any(|server| server.name == *name || server.name.endpoint() == *name)
    };

    let mut named = apis.iter().filter_map(|flag| flag.endpoint.as_ref());
    if let Some(name) = named.find(|name| !is_used(name)) {
        return Err(GatherError::ApiAlone(name.clone()));
    }
    if let Some(&(name, _)) = files.iter().find(|(name, _)| !is_used(name)) {
        return Err(GatherError::KeyAlone(name.clone()));
    }
    Ok(())
}
