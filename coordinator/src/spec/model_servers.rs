//! The model servers of a run. They are stored with the run, so that a resumed run uses the same addresses and keys, even if
//! the environment has changed.
//!
//! The servers are stored in a file in the run's data directory, which only the user can read. The file records each
//! server's address and where its key comes from, but never the key itself.

use std::path::Path;

use anyhow::Context;
use roundhouse_proto::ApiFormat;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::shell::shell_word;
use roundhouse_runtime::endpoint::{
    BaseUrl, EndpointName, KeySource, ModelServer, NamedUrl, gather, headers_source,
};
use roundhouse_storage::disk::if_found;
use roundhouse_storage::private_file;
use serde::{Deserialize, Serialize};

use crate::console::exit_code::{self, WithHint as _};
use crate::request::machine::EndpointOptions;
use crate::spec::endpoints::conversation_api;

/// The name of the file in the run's data directory.
const FILE: &str = "model-servers.json";
/// The version of the file format. Version 1 lacks the API, and version 2 the variable with headers.
const VERSION: u32 = 3;

/// The model servers of a run. Empty for an offline model.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ModelServers(Vec<ModelServer>);

#[derive(Debug, Serialize, Deserialize)]
struct ServersFile {
    version: u32,
    servers: Vec<ModelServer>,
}

impl ModelServers {
    /// Creates a list from `servers`.
    pub fn new<'a>(servers: impl IntoIterator<Item = &'a ModelServer>) -> Self {
        Self(servers.into_iter().cloned().collect())
    }

    /// Returns the same servers at another address.
    #[must_use]
    pub fn at(&self, url: &BaseUrl) -> Self {
        let moved = |server: &ModelServer| ModelServer {
            url: url.clone(),
            ..server.clone()
        };
        Self(self.0.iter().map(moved).collect())
    }

    /// Returns the servers as a slice.
    pub fn as_slice(&self) -> &[ModelServer] {
        &self.0
    }

    /// Saves the servers in the run's data directory, unless the list is empty. Paths of key files are made absolute,
    /// because the run may be resumed from another directory.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn store(&self, data_dir: &Path) -> anyhow::Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }

        let mut servers = self.0.clone();
        for server in &mut servers {
            if let Some(KeySource::File(path)) = &mut server.key
                && let Ok(absolute) = std::path::absolute(&*path)
            {
                *path = absolute;
            }
        }

        let stored = ServersFile {
            version: VERSION,
            servers,
        };
        let text = serde_json::to_string_pretty(&stored).context("encode the model's servers")?;
        let path = data_dir.join(FILE);
        private_file::write(&path, &(text + "\n")).with_context(|| format!("write `{}`", path.display()))
    }

    /// Reads the servers from a run's data directory. Returns `None` if the run was created by an older release that
    /// did not store them.
    ///
    /// # Errors
    /// Fails if the file cannot be read or was written by a newer release.
    pub fn read(data_dir: &Path) -> anyhow::Result<Option<Self>> {
        #[derive(Deserialize)]
        struct Version {
            version: u32,
        }

        let path = data_dir.join(FILE);
        let context = || format!("read `{}`", path.display());
        let Some(text) = if_found(std::fs::read(&path)).with_context(context)? else {
            return Ok(None);
        };

        let Version { version } = serde_json::from_slice(&text).with_context(context)?;
        if version > VERSION {
            anyhow::bail!(
                Diagnostic::new(format!(
                    "`{}` has format version {version}, but this release supports versions up to {VERSION}",
                    path.display()
                ))
                .hint("resume the run with the release that wrote it, or a newer one")
            );
        }

        let ServersFile { servers, .. } = serde_json::from_slice(&text).with_context(context)?;
        Ok(Some(Self(servers)))
    }

    /// Returns the servers for a resumed run that uses `endpoint`. Addresses given in flags override the stored ones.
    ///
    /// Each server keeps its stored key source unless a flag specifies a key file, and keeps its stored API unless
    /// `api` is given. A run that started without a key continues without one. A run that had headers keeps them,
    /// unless it gets both another address and a key file. Any other run gets headers only if it has a key.
    ///
    /// # Errors
    /// Fails if the flags specify a different endpoint, or if no address is stored and no flag supplies one.
    pub fn resumed(
        stored: Option<&Self>,
        endpoint: &EndpointName,
        options: &EndpointOptions,
        api: Option<ApiFormat>,
        variable: impl Fn(&str) -> Option<String>,
    ) -> anyhow::Result<Self> {
        let from_flags = options.addresses(endpoint);
        let asked = options.asked().map_err(exit_code::usage)?;
        let mut named = from_flags
            .iter()
            .map(|address| address.name.endpoint())
            .chain(asked.cloned());
        if let Some(other) = named.find(|name| name != endpoint) {
            return Err(
                exit_code::usage(format!("the run uses the endpoint `{endpoint}`, not `{other}`")).hint(
                    "a resumed run keeps its endpoint and its model; to change the endpoint's address, \
                     use `--base-url URL`",
                ),
            );
        }

        let known = stored.map(Self::as_slice).unwrap_or_default();
        let addresses = if from_flags.is_empty() {
            known.iter().map(named_url).collect()
        } else {
            from_flags
        };
        if addresses.is_empty() {
            return Err(exit_code::usage(format!(
                "the run uses the endpoint `{endpoint}`, but the release that started it did not save the \
                 address"
            ))
            .hint("add `--base-url URL`"));
        }

        // If no key source is stored, look up keys the same way as for a new run.
        let unless_stored = |name: &str| if stored.is_none() { variable(name) } else { None };
        let servers =
            gather(&addresses, &options.api_key_file, &[], unless_stored).map_err(exit_code::usage)?;

        let api = conversation_api(api).map(|flag| flag.value);
        let servers = servers.into_iter().take(addresses.len()).map(|server| {
            let previous = known
                .iter()
                .find(|known| known.name == server.name)
                .or(known.first());

            let is_same_server = |previous: &&ModelServer| server.key.is_none() || previous.url == server.url;
            let kept_headers = previous
                .filter(is_same_server)
                .and_then(|previous| previous.headers.clone());
            let key = server.key.or_else(|| previous?.key.clone());
            let new_headers = key
                .as_ref()
                .and_then(|key| headers_source(&server.name, Some(key), &variable));

            ModelServer {
                key,
                headers: server.headers.or(kept_headers).or(new_headers),
                api: api.or(previous.map(|previous| previous.api)).unwrap_or_default(),
                ..server
            }
        });
        Ok(Self(servers.collect()))
    }

    /// Returns the flags that specify these addresses, each preceded by a space. Empty for an offline model.
    pub fn flags(&self) -> String {
        let flags = self.0.iter().map(|ModelServer { name, url, .. }| {
            let url = shell_word(&url.to_string());
            match self.0.len() {
                1 => format!(" --base-url {url}"),
                _ => format!(" --endpoint {name}={url}"),
            }
        });
        flags.collect()
    }
}

fn named_url(server: &ModelServer) -> NamedUrl {
    NamedUrl {
        name: server.name.clone(),
        url: server.url.clone(),
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct TestCli {
        #[command(flatten)]
        endpoints: crate::flags::endpoints::EndpointArgs,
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

    fn variable(name: &str) -> Option<KeySource> {
        Some(KeySource::Variable(name.to_owned()))
    }

    /// Resumes a run on the `openai` endpoint and returns its servers as `URL KEY`. The simulated environment contains
    /// a key and an address that differs from the stored one.
    fn resumed(stored: Option<&ModelServers>, flags: &str) -> Result<Vec<String>, String> {
        let words = ["run"].into_iter().chain(flags.split_whitespace());
        let args = TestCli::try_parse_from(words).unwrap().endpoints.into();
        let environment = |name: &str| match name {
            "OPENAI_API_KEY" => Some("sk-other".to_owned()),
            "OPENAI_BASE_URL" => Some("http://elsewhere/v1".to_owned()),
            _ => None,
        };
        let servers = ModelServers::resumed(stored, &"openai".parse().unwrap(), &args, None, environment);
        let text = |server: &ModelServer| {
            let key = server
                .key
                .as_ref()
                .map_or_else(|| "-".to_owned(), ToString::to_string);
            format!("{} {key}", server.url)
        };
        servers
            .map(|servers| servers.as_slice().iter().map(text).collect())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn resumed_run_ignores_changed_environment() {
        let keyless = ModelServers(vec![server("openai", "http://here:1/v1", None)]);
        assert_eq!(resumed(Some(&keyless), "").unwrap(), ["http://here:1/v1 -"]);
        // The printed resume command includes the address and yields the same servers.
        assert_eq!(keyless.flags(), " --base-url http://here:1/v1");
        assert_eq!(
            resumed(Some(&keyless), &keyless.flags()).unwrap(),
            ["http://here:1/v1 -"]
        );
        assert_eq!(
            resumed(Some(&keyless), "--base-url http://there/v1").unwrap(),
            ["http://there/v1 -"]
        );
        assert_eq!(
            resumed(Some(&keyless), "--api-key-file /k").unwrap(),
            ["http://here:1/v1 `/k`"]
        );
        let with_key = ModelServers(vec![server("openai", "http://here:1/v1", variable("MINE"))]);
        assert_eq!(resumed(Some(&with_key), "").unwrap(), ["http://here:1/v1 `MINE`"]);
    }

    #[test]
    fn resumed_replicas_keep_their_keys() {
        let two = ModelServers(vec![
            server("openai/1", "http://a", variable("A")),
            server("openai/2", "http://b", variable("B")),
        ]);
        let both = ["http://a `A`", "http://b `B`"];
        assert_eq!(resumed(Some(&two), "").unwrap(), both);
        assert_eq!(
            two.flags(),
            " --endpoint openai/1=http://a --endpoint openai/2=http://b"
        );
        assert_eq!(resumed(Some(&two), &two.flags()).unwrap(), both);
    }

    #[test]
    fn flag_is_required_if_no_address_is_stored() {
        let error = resumed(None, "").unwrap_err();
        assert!(error.ends_with("hint: add `--base-url URL`"), "{error}");
        assert_eq!(
            resumed(None, "--base-url http://there/v1").unwrap(),
            ["http://there/v1 `OPENAI_API_KEY`"]
        );
        let error = resumed(None, "--endpoint far=http://there/v1").unwrap_err();
        assert!(
            error.starts_with("the run uses the endpoint `openai`, not `far`"),
            "{error}"
        );
    }

    #[test]
    fn servers_round_trip_and_newer_format_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(ModelServers::read(dir.path()).unwrap(), None);
        let servers = ModelServers(vec![server("far", "http://h/v1", variable("K"))]);
        servers.store(dir.path()).unwrap();
        assert_eq!(ModelServers::read(dir.path()).unwrap(), Some(servers));
        std::fs::write(dir.path().join(FILE), r#"{"version": 4, "hosts": []}"#).unwrap();
        let error = ModelServers::read(dir.path()).unwrap_err().to_string();
        assert!(
            error.contains("has format version 4, but this release supports versions up to 3"),
            "{error}"
        );
    }

    #[test]
    fn resumed_run_keeps_api_unless_overridden() {
        let stored = ModelServers(vec![ModelServer {
            api: ApiFormat::Messages,
            ..server("openai", "http://h/v1", None)
        }]);
        let dir = tempfile::tempdir().unwrap();
        stored.store(dir.path()).unwrap();
        let stored = ModelServers::read(dir.path()).unwrap();
        let args = TestCli::try_parse_from(["run", "--base-url", "http://there/v1"])
            .unwrap()
            .endpoints
            .into();
        let api_after = |api| {
            let servers =
                ModelServers::resumed(stored.as_ref(), &"openai".parse().unwrap(), &args, api, |_| None);
            servers.unwrap().0[0].api
        };
        assert_eq!(api_after(None), ApiFormat::Messages);
        assert_eq!(api_after(Some(ApiFormat::Responses)), ApiFormat::Responses);
    }
}
