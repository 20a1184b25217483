//! Lists the model endpoints configured on this machine, and chooses one for a run.
//!
//! The endpoints and the choice come from flags and environment variables, which [`roundhouse_runtime::endpoint`] parses.
//! API keys are not read here.

use std::collections::BTreeSet;

use roundhouse_core::limits::endpoint::named_after;
use roundhouse_proto::ApiFormat;
use roundhouse_proto::shell::shell_word;
use roundhouse_runtime::endpoint::{
    ANTHROPIC_ENDPOINT, BASE_URL_ENDPOINT, BaseUrl, EndpointFlag, EndpointName, EndpointSetting, GatherError,
    ModelServer, NamedUrl, gather, key_variable, usable_key_variables, vendor,
};

use crate::request::machine::EndpointOptions;

/// Returns the endpoint setting implied by `--api`. Returns `None` for base models, because their API is set per run.
pub fn conversation_api(api: Option<ApiFormat>) -> Option<EndpointSetting<ApiFormat>> {
    let value = api.filter(|api| *api != ApiFormat::Completions)?;
    Some(EndpointSetting {
        endpoint: None,
        value,
    })
}

impl EndpointOptions {
    /// Formats the flags that are not stored with a run and must be passed again to resume it. Each flag is preceded by
    /// a space.
    pub fn unstored_flags(&self) -> String {
        let mut flags = Vec::new();
        if self.no_stream {
            flags.push("--no-stream".to_owned());
        }
        flags.extend(self.timeouts.words());
        if let Some(dir) = &self.answers {
            flags.push(format!("--answers={}", shell_word(&dir.display().to_string())));
        }
        if let Some(id) = &self.answers_id {
            flags.push(format!("--answers-id={}", shell_word(id)));
        }

        flags.iter().map(|flag| format!(" {flag}")).collect()
    }

    /// Returns the URLs specified by flags. The `--base-url` value comes first, under the endpoint name passed in
    /// `base`.
    pub fn addresses(&self, base: &EndpointName) -> Vec<NamedUrl> {
        let base_url = self.base_url.iter().map(|url| NamedUrl {
            name: base.clone(),
            url: url.clone(),
        });
        let named = self.endpoint.iter().filter_map(|flag| match flag {
            EndpointFlag::At(at) => Some(at.clone()),
            EndpointFlag::Chosen(_) => None,
        });
        base_url.chain(named).collect()
    }

    /// Returns the endpoint chosen with `--endpoint NAME`.
    ///
    /// # Errors
    /// Fails if more than one endpoint is chosen.
    pub fn asked(&self) -> Result<Option<&EndpointName>, FlagsError> {
        let mut asked = self.endpoint.iter().filter_map(|flag| match flag {
            EndpointFlag::Chosen(name) => Some(name),
            EndpointFlag::At(_) => None,
        });

        let first = asked.next();
        if asked.next().is_some() {
            return Err(FlagsError::TwoAsked);
        }
        Ok(first)
    }

    /// Returns the variables from which a new run would take a key for `server`, in the order in which it tries them.
    pub fn key_variables_for(&self, server: &ModelServer) -> Vec<&'static str> {
        let mut names = vec![server.name.clone()];

        // Anthropic's key can change the name of the server at `--base-url`.
        if self.base_url.as_ref() == Some(&server.url) && server.name.as_str() == BASE_URL_ENDPOINT {
            let asked = self.asked().ok().flatten();
            let has_anthropic_key = true;
            names.insert(
                0,
                self.base_url_endpoint(asked, Some(server.api), has_anthropic_key),
            );
            names.dedup();
        }

        names
            .iter()
            .filter_map(|name| key_variable(name.as_str()))
            .collect()
    }

    /// Returns the endpoint that `--base-url` configures. The endpoint's name determines which API key is sent to it.
    fn base_url_endpoint(
        &self,
        asked: Option<&EndpointName>,
        api: Option<ApiFormat>,
        has_anthropic_key: bool,
    ) -> EndpointName {
        let named: Vec<&str> = self
            .api_key_file
            .iter()
            .filter_map(|file| file.endpoint.as_ref())
            .chain(asked)
            .map(EndpointName::as_str)
            .collect();
        let is_anthropic = api == Some(ApiFormat::Messages)
            && (has_anthropic_key || named.contains(&ANTHROPIC_ENDPOINT))
            && !named.contains(&BASE_URL_ENDPOINT);

        let name = if is_anthropic {
            ANTHROPIC_ENDPOINT
        } else {
            BASE_URL_ENDPOINT
        };
        name.parse().expect("the name of a vendor is one")
    }
}

/// The endpoints configured on this machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfiguredEndpoints {
    /// The servers of all endpoints. Servers specified by flags come first.
    servers: Vec<ModelServer>,
    /// The number of servers that come from flags.
    flagged_count: usize,
    /// The endpoint chosen with `--endpoint NAME`.
    asked: Option<String>,
    has_key_flags: bool,
    /// Whether the run measures a base model. If so, the vendors' default models do not apply, since none is a base
    /// model.
    is_for_base_model: bool,
    /// The variables in which a key would give the run an endpoint.
    usable_key_variables: Vec<&'static str>,
}

/// An error caused by contradictory flags.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FlagsError {
    /// The addresses and keys are inconsistent.
    #[error(transparent)]
    Gather(#[from] GatherError),
    /// More than one endpoint was chosen.
    #[error("a run uses only one endpoint; choose it with `--endpoint NAME`")]
    TwoAsked,
}

/// The reason why a model and an endpoint cannot be chosen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EndpointChoiceError {
    /// No model was specified, and no endpoint in the environment has a default model.
    NoModel,
    /// No endpoint is configured for the model.
    NoEndpoint {
        /// The model.
        model: String,
    },
    /// The chosen endpoint is unknown.
    UnknownEndpoint {
        /// The endpoint's name.
        name: String,
        /// The names of the known endpoints.
        known: Vec<String>,
    },
    /// There are several endpoints, and no flag chooses one.
    ManyEndpoints {
        /// The endpoint names, sorted.
        names: Vec<String>,
    },
    /// No model was specified, and the endpoint has no default model.
    NoModelAt {
        /// The endpoint's name.
        endpoint: String,
    },
}

impl ConfiguredEndpoints {
    /// Collects the endpoints from flags and the environment. An empty variable counts as unset.
    ///
    /// # Errors
    /// Fails if the flags contradict each other.
    pub fn new(
        options: &EndpointOptions,
        api: Option<ApiFormat>,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, FlagsError> {
        let mut endpoints = Self::gather(options, api, &variable)?;

        endpoints.usable_key_variables = usable_key_variables(variable, |environment| {
            let assumed = Self::gather(options, api, environment).ok()?;
            let chosen = assumed.endpoint(None).ok()?;
            Some(assumed.servers_of(&chosen).cloned().collect())
        });
        Ok(endpoints)
    }

    /// Like [`Self::new`], but does not look for the usable variables.
    fn gather(
        options: &EndpointOptions,
        api: Option<ApiFormat>,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, FlagsError> {
        let anthropic = vendor(ANTHROPIC_ENDPOINT).expect("it is a known vendor");
        let asked = options.asked()?;
        let has_anthropic_key = variable(anthropic.key_variable).is_some_and(|key| !key.trim().is_empty());
        let base_url_endpoint = options.base_url_endpoint(asked, api, has_anthropic_key);
        let addresses = options.addresses(&base_url_endpoint);

        let mut apis: Vec<EndpointSetting<ApiFormat>> = conversation_api(api).into_iter().collect();
        let mut key_files = options.api_key_file.clone();
        // `--endpoint anthropic` selects Anthropic even if the environment configures other servers. A key file without
        // an endpoint name then applies to Anthropic.
        if addresses.is_empty() && asked.is_some_and(|name| name.as_str() == anthropic.name) {
            for file in &mut key_files {
                if file.endpoint.is_none() {
                    file.endpoint = asked.cloned();
                }
            }
            if has_anthropic_key {
                let value = apis.first().map_or(anthropic.api, |flag| flag.value);
                apis.push(EndpointSetting {
                    endpoint: asked.cloned(),
                    value,
                });
            }
        }

        let servers = gather(&addresses, &key_files, &apis, variable)?;
        Ok(Self {
            servers,
            flagged_count: addresses.len(),
            asked: asked.map(ToString::to_string),
            is_for_base_model: api == Some(ApiFormat::Completions),
            has_key_flags: !options.api_key_file.is_empty(),
            usable_key_variables: Vec::new(),
        })
    }

    /// Returns the variables in which a key would give the run an endpoint.
    pub fn usable_key_variables(&self) -> &[&'static str] {
        &self.usable_key_variables
    }

    /// Whether any endpoint flag was given.
    pub fn is_flagged(&self) -> bool {
        self.flagged_count > 0 || self.has_key_flags || self.asked.is_some()
    }

    /// Returns an endpoint's servers. An endpoint with replicas has several.
    pub fn servers_of(&self, endpoint: &str) -> impl Iterator<Item = &ModelServer> {
        let servers = self.servers.iter();
        servers.filter(move |server| server.name.endpoint().as_str() == endpoint)
    }

    /// Returns the names of all endpoints, sorted.
    pub fn names(&self) -> Vec<String> {
        endpoint_names(&self.servers)
    }

    /// Chooses the endpoint and the model. An endpoint chosen with a flag takes precedence. Otherwise, the candidates
    /// are the endpoints whose addresses are given in flags or, if there are none, those in the environment. If there
    /// are several candidates, the one that the model is named after is chosen.
    ///
    /// # Errors
    /// Fails if the flags and the environment do not determine both the model and the endpoint.
    pub fn choose(&self, model: Option<&str>) -> Result<(String, String), EndpointChoiceError> {
        let endpoint = self.endpoint(model)?;
        match model.or_else(|| self.default_model(&endpoint)) {
            Some(model) => Ok((endpoint, model.to_owned())),
            None => Err(EndpointChoiceError::NoModelAt { endpoint }),
        }
    }

    /// Returns the vendor's default model, if the endpoint uses the vendor's official URL.
    fn default_model(&self, endpoint: &str) -> Option<&'static str> {
        if self.is_for_base_model {
            return None;
        }

        let vendor = vendor(endpoint)?;
        let official: BaseUrl = vendor.url.parse().ok()?;
        let is_official = |url: &BaseUrl| *url == official || url.with_version().as_ref() == Some(&official);
        self.servers_of(endpoint)
            .all(|server| is_official(&server.url))
            .then_some(vendor.model)
    }

    fn endpoint(&self, model: Option<&str>) -> Result<String, EndpointChoiceError> {
        if let Some(name) = self.asked.clone() {
            let known = self.names();
            if !known.contains(&name) {
                return Err(EndpointChoiceError::UnknownEndpoint { name, known });
            }
            return Ok(name);
        }

        let (from_flags, from_environment) = self.servers.split_at(self.flagged_count);
        let candidates = if from_flags.is_empty() {
            from_environment
        } else {
            from_flags
        };
        let names = endpoint_names(candidates);

        match (&names[..], model) {
            ([only], _) => Ok(only.clone()),
            ([], Some(model)) => Err(EndpointChoiceError::NoEndpoint {
                model: model.to_owned(),
            }),
            ([], None) => Err(EndpointChoiceError::NoModel),
            (several, _) => model
                .and_then(|model| named_after(model, several.iter().map(String::as_str)))
                .map(str::to_owned)
                .ok_or(EndpointChoiceError::ManyEndpoints { names }),
        }
    }
}

/// Returns the names of the endpoints that these servers belong to, sorted and without duplicates.
fn endpoint_names(servers: &[ModelServer]) -> Vec<String> {
    let names: BTreeSet<String> = servers
        .iter()
        .map(|server| server.name.endpoint().to_string())
        .collect();
    names.into_iter().collect()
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
        #[arg(long)]
        api: Option<ApiFormat>,
    }

    /// Builds the endpoints from `flags`, as if the environment variables listed in `set` were defined.
    fn endpoints(flags: &str, set: &[&str]) -> Result<ConfiguredEndpoints, FlagsError> {
        let words = ["run"].into_iter().chain(flags.split_whitespace());
        let line = TestCli::try_parse_from(words).unwrap();
        let value = |name: &str| match name.ends_with("_URL") {
            true => "http://elsewhere/v1".to_owned(),
            false => "sk-1".to_owned(),
        };
        ConfiguredEndpoints::new(&line.endpoints.into(), line.api, |name| {
            set.contains(&name).then(|| value(name))
        })
    }

    fn choice(
        flags: &str,
        set: &[&str],
        model: Option<&str>,
    ) -> Result<(String, String), EndpointChoiceError> {
        endpoints(flags, set).unwrap().choose(model)
    }

    fn answered(endpoint: &str, model: &str) -> Result<(String, String), EndpointChoiceError> {
        Ok((endpoint.to_owned(), model.to_owned()))
    }

    #[test]
    fn api_key_variable_selects_endpoint_and_model() {
        let (openai, deepseek) = ("OPENAI_API_KEY", "DEEPSEEK_API_KEY");
        assert_eq!(
            choice("", &[deepseek], None),
            answered("deepseek", "deepseek-flash")
        );
        assert_eq!(choice("", &[openai], None), answered("openai", "gpt-6-luna"));
        assert_eq!(choice("", &[openai], Some("m")), answered("openai", "m"));
        let both = ["deepseek", "openai"].map(str::to_owned).to_vec();
        let many = Err(EndpointChoiceError::ManyEndpoints { names: both });
        assert_eq!(choice("", &[openai, deepseek], None), many);
        assert_eq!(choice("", &[openai, deepseek], Some("qwen")), many);
        assert_eq!(
            choice("", &[openai, deepseek], Some("deepseek-reasoner")),
            answered("deepseek", "deepseek-reasoner")
        );
        assert_eq!(
            choice("", &[openai, deepseek], Some("GPT-4o")),
            answered("openai", "GPT-4o")
        );
        assert_eq!(
            choice("--endpoint deepseek", &[openai, deepseek], None),
            answered("deepseek", "deepseek-flash")
        );
        assert_eq!(choice("", &[], None), Err(EndpointChoiceError::NoModel));
        let model = "m".to_owned();
        assert_eq!(
            choice("", &[], Some("m")),
            Err(EndpointChoiceError::NoEndpoint { model })
        );
    }

    #[test]
    fn url_flag_overrides_environment_and_requires_model() {
        let base = "--base-url http://127.0.0.1:8080/v1";
        let keys = ["OPENAI_API_KEY", "DEEPSEEK_API_KEY"];
        assert_eq!(choice(base, &keys, Some("qwen")), answered("openai", "qwen"));
        let endpoint = "openai".to_owned();
        let unknown = Err(EndpointChoiceError::NoModelAt { endpoint });
        assert_eq!(choice(base, &keys, None), unknown);
        assert_eq!(choice("", &["OPENAI_BASE_URL"], None), unknown);
        // DeepSeek requires a key, so its URL alone does not configure an endpoint.
        assert_eq!(
            choice("", &["DEEPSEEK_BASE_URL"], None),
            Err(EndpointChoiceError::NoModel)
        );
        assert_eq!(
            choice("--api-key-file deepseek=k", &[], None),
            answered("deepseek", "deepseek-flash")
        );
        assert_eq!(
            choice("--api-key-file k", &[], None),
            answered("openai", "gpt-6-luna")
        );
        assert_eq!(
            choice("--endpoint here=https://h/v1", &keys, Some("m")),
            answered("here", "m")
        );
        let two = "--endpoint b=http://h/1 --endpoint a=http://h/2";
        let names = ["a", "b"].map(str::to_owned).to_vec();
        assert_eq!(
            choice(two, &[], Some("m")),
            Err(EndpointChoiceError::ManyEndpoints { names })
        );
        assert_eq!(
            choice(&format!("{two} --endpoint a"), &[], Some("m")),
            answered("a", "m")
        );
        assert_eq!(choice(two, &[], Some("b-2")), answered("b", "b-2"));
        let replicas = "--endpoint openai/1=http://h/1 --endpoint openai/2=http://h/2 --api-key-file k";
        assert_eq!(choice(replicas, &keys, Some("m")), answered("openai", "m"));
        let unknown = EndpointChoiceError::UnknownEndpoint {
            name: "c".to_owned(),
            known: ["a", "b"].map(str::to_owned).to_vec(),
        };
        assert_eq!(
            choice(&format!("{two} --endpoint c"), &[], Some("m")),
            Err(unknown)
        );
    }

    #[test]
    fn key_or_flag_selects_anthropic() {
        let both = ["ANTHROPIC_API_KEY", "OPENAI_API_KEY"];
        let claude = answered("anthropic", "claude-haiku-5-5");
        assert_eq!(choice("", &both[..1], None), claude);
        assert_eq!(choice("--api messages", &both, None), claude);
        assert_eq!(choice("--endpoint anthropic", &both, None), claude);
        assert_eq!(
            choice("--endpoint anthropic --api-key-file f", &both[1..], None),
            claude
        );
        assert_eq!(choice("", &both, None), answered("openai", "gpt-6-luna"));
        let endpoint = "openai".to_owned();
        assert_eq!(
            choice("--api completions", &both, None),
            Err(EndpointChoiceError::NoModelAt { endpoint })
        );
        let with_file = "--base-url http://h --api messages --api-key-file openai=f";
        assert_eq!(choice(with_file, &both, Some("m")), answered("openai", "m"));
        let own = "--base-url http://h --api messages";
        assert_eq!(choice(own, &both, Some("m")), answered("anthropic", "m"));
        assert_eq!(choice(own, &both[1..], Some("m")), answered("openai", "m"));
        assert_eq!(
            choice("--base-url http://h", &both, Some("m")),
            answered("openai", "m")
        );
    }

    #[test]
    fn usable_variables_depend_on_the_flags() {
        let openai = "OPENAI_API_KEY";
        let deepseek = "DEEPSEEK_API_KEY";
        let anthropic = "ANTHROPIC_API_KEY";

        for (flags, set, expected) in [
            ("", vec![], vec![openai, deepseek, anthropic]),
            ("--api responses", vec![], vec![openai, deepseek, anthropic]),
            ("--api messages", vec![openai], vec![anthropic]),
            ("--endpoint openai", vec![deepseek], vec![openai]),
            ("--endpoint deepseek", vec![openai], vec![deepseek]),
            ("--endpoint anthropic", vec![openai], vec![anthropic]),
            ("--endpoint deepseek --api messages", vec![], vec![]),
            ("--endpoint anthropic --base-url http://h", vec![], vec![]),
            ("--endpoint lab", vec![], vec![]),
        ] {
            let configured = endpoints(flags, &set).unwrap();
            assert_eq!(configured.usable_key_variables(), expected, "{flags}");
        }
    }

    #[test]
    fn resume_command_keeps_cache_and_streaming_flags() {
        let flags = |words: &[&str]| {
            TestCli::try_parse_from(words).map(|line| EndpointOptions::from(line.endpoints).unstored_flags())
        };
        assert_eq!(flags(&["run"]).unwrap(), "");
        let given = ["run", "--answers-id", "lr=1", "--answers", "a b", "--no-stream"];
        assert_eq!(
            flags(&given).unwrap(),
            " --no-stream --answers='a b' --answers-id=lr=1"
        );
        assert!(flags(&["run", "--answers", "a", "--answers-id", " "]).is_err());
    }

    #[test]
    fn choosing_two_endpoints_is_rejected() {
        assert_eq!(
            endpoints("--endpoint a --endpoint b", &[]),
            Err(FlagsError::TwoAsked)
        );
    }
}
