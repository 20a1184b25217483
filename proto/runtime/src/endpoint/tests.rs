//! Tests the parsing of addresses, names and flags, and the resulting server lists.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use super::*;

#[test]
fn request_path_is_stripped_from_base_url() {
    for (text, base, completions, models) in [
        (
            "http://127.0.0.1:8080",
            "http://127.0.0.1:8080",
            "http://127.0.0.1:8080/chat/completions",
            "http://127.0.0.1:8080/models",
        ),
        (
            " https://api.openai.com/v1/ ",
            "https://api.openai.com/v1",
            "https://api.openai.com/v1/chat/completions",
            "https://api.openai.com/v1/models",
        ),
        (
            "https://h/v1/chat/completions/",
            "https://h/v1",
            "https://h/v1/chat/completions",
            "https://h/v1/models",
        ),
        (
            "https://r.azure.example/openai/deployments/d?api-version=2024-10-21",
            "https://r.azure.example/openai/deployments/d?api-version=2024-10-21",
            "https://r.azure.example/openai/deployments/d/chat/completions?api-version=2024-10-21",
            "https://r.azure.example/openai/deployments/d/models?api-version=2024-10-21",
        ),
    ] {
        let url: BaseUrl = text.parse().unwrap();
        assert_eq!(url.to_string(), base);
        assert_eq!(url.join("/chat/completions").as_str(), completions);
        assert_eq!(url.join("/models").as_str(), models);
        assert_eq!(base.parse(), Ok(url), "{base} parses back to the original URL");
    }
}

#[test]
fn appending_path_does_not_repeat_version_prefix() {
    for (base, joined) in [
        ("https://h", "https://h/v1/messages"),
        ("https://h/v1/", "https://h/v1/messages"),
        ("https://h/v1/messages", "https://h/v1/messages"),
        ("https://h/v1/responses", "https://h/v1/messages"),
        ("https://h/anthropic", "https://h/anthropic/v1/messages"),
    ] {
        let url: BaseUrl = base.parse().unwrap();
        assert_eq!(url.join("/v1/messages").as_str(), joined);
    }
}

#[test]
fn version_prefix_is_appended_only_if_missing() {
    let with_version = |text: &str| {
        let url: BaseUrl = text.parse().unwrap();
        url.with_version().map(|url| url.to_string())
    };
    assert_eq!(with_version("http://h:8000").as_deref(), Some("http://h:8000/v1"));
    assert_eq!(with_version("http://h/api/").as_deref(), Some("http://h/api/v1"));
    assert_eq!(with_version("http://h/v1"), None);
}

#[test]
fn url_errors_redact_secrets() {
    let refused = |text: &str| {
        let error = text.parse::<BaseUrl>().unwrap_err();
        (error.text, error.why)
    };
    let scheme = "it does not begin with `http://` or `https://`";
    for text in ["api.openai.com/v1", "ftp://h/v1", "localhost:8080", "http://", ""] {
        assert_eq!(refused(text), (text.to_owned(), scheme));
    }
    let (shown, why) = refused("https://u:secret@h/v1");
    assert_eq!((shown.as_str(), why.contains("password")), ("h/v1", true));
    for text in [
        "https://h/v1?key=secret",
        "https://h/v1?api-version=1&key=secret",
        "https://h/v1#secret",
    ] {
        let (shown, why) = refused(text);
        assert_eq!((shown.as_str(), why.contains("query")), ("https://h/v1", true));
    }
}

#[test]
fn endpoint_name_length_and_charset_are_validated() {
    let long = "a".repeat(ENDPOINT_NAME_BYTES_MAX);
    for name in ["openai", "vllm-2", "a.b_c", "vllm/2", &long] {
        assert_eq!(name.parse::<EndpointName>().unwrap().as_str(), name);
    }
    let too_long = "a".repeat(ENDPOINT_NAME_BYTES_MAX + 1);
    for name in ["", "OpenAI", "a b", "a/", "/b", "a/b/c", "é", &too_long] {
        assert_eq!(
            name.parse::<EndpointName>(),
            Err(ParseEndpointNameError(name.to_owned()))
        );
    }
}

#[test]
fn only_remote_http_is_open_to_eavesdropping() {
    let is_open = |text: &str| text.parse::<BaseUrl>().unwrap().is_open_to_eavesdroppers();
    for text in [
        "http://localhost:1/v1",
        "http://127.0.0.2/v1",
        "http://[::1]:8/v1",
        "https://far/v1",
    ] {
        assert!(!is_open(text), "{text}");
    }
    assert!(is_open("http://far/v1"));
}

#[test]
fn replica_flag_requires_address() {
    let read = |text: &str| text.parse::<EndpointFlag>();
    assert_eq!(read("a"), Ok(EndpointFlag::Chosen("a".parse().unwrap())));
    assert!(matches!(read("a/1=http://h"), Ok(EndpointFlag::At(_))));
    assert_eq!(read("a/1"), Err(ParseEndpointError::Replica));
    assert!(matches!(read("A"), Err(ParseEndpointError::Name(_))));
    assert!(matches!(read("a=h"), Err(ParseEndpointError::Url(_))));
    assert_eq!("a".parse::<NamedUrl>(), Err(ParseEndpointError::NoUrl));
}

#[test]
fn key_path_may_contain_equals_sign() {
    let read = |text: &str| {
        let Ok(KeyFileFlag { endpoint, value }) = text.parse();
        (endpoint.map(|name| name.to_string()), value)
    };
    assert_eq!(read("far=key"), (Some("far".to_owned()), "key".into()));
    assert_eq!(read("/x=y/key"), (None, "/x=y/key".into()));
}

#[test]
fn server_is_serialized_with_its_key_source() {
    let server = ModelServer {
        name: "far/1".parse().unwrap(),
        url: "http://h:1/v1".parse().unwrap(),
        key: Some(KeySource::Variable("OPENAI_API_KEY".to_owned())),
        headers: None,
        api: ApiFormat::Chat,
    };
    let text = serde_json::to_string(&server).unwrap();
    let expected = r#"{"name":"far/1","url":"http://h:1/v1","key":{"variable":"OPENAI_API_KEY"}}"#;
    assert_eq!(text, expected);
    assert_eq!(serde_json::from_str::<ModelServer>(&text).unwrap(), server);
}

/// Returns the servers formatted as `NAME URL KEY`, or the error message.
fn gathered(
    endpoints: &[&str],
    key_files: &[&str],
    environment: &[(&str, &str)],
) -> Result<Vec<String>, String> {
    gathered_with_apis(endpoints, key_files, &[], environment)
}

/// Like [`gathered`], but with `--api` flags. Any API other than `chat` is printed after the key.
fn gathered_with_apis(
    endpoints: &[&str],
    key_files: &[&str],
    apis: &[&str],
    environment: &[(&str, &str)],
) -> Result<Vec<String>, String> {
    let apis: Vec<EndpointSetting<ApiFormat>> = apis.iter().map(|text| text.parse().unwrap()).collect();
    let endpoints: Vec<NamedUrl> = endpoints.iter().map(|text| text.parse().unwrap()).collect();
    let key_files: Vec<KeyFileFlag> = key_files.iter().map(|text| text.parse().unwrap()).collect();
    let variable = |name: &str| {
        let set = environment.iter().find(|(known, _)| *known == name);
        set.map(|(_, value)| (*value).to_owned())
    };
    let servers = gather(&endpoints, &key_files, &apis, variable).map_err(|error| error.to_string())?;
    let text = |ModelServer {
                    name, url, key, api, ..
                }: ModelServer| {
        let key = key.map_or_else(|| "no key".to_owned(), |key| key.to_string());
        match api {
            ApiFormat::Chat => format!("{name} {url} {key}"),
            _ => format!("{name} {url} {key} {api}"),
        }
    };
    Ok(servers.into_iter().map(text).collect())
}

const OPENAI_KEY: (&str, &str) = ("OPENAI_API_KEY", "sk-1");
const DEEPSEEK_KEY: (&str, &str) = ("DEEPSEEK_API_KEY", "sk-2");

#[test]
fn key_variables_select_vendors() {
    let found = |environment: &[(&str, &str)]| gathered(&[], &[], environment).unwrap();
    assert_eq!(found(&[]), Vec::<String>::new());
    // DeepSeek requires a key, so its address alone is not enough.
    let none = found(&[("OPENAI_API_KEY", " "), ("DEEPSEEK_BASE_URL", "http://h/v1")]);
    assert_eq!(none, Vec::<String>::new());
    assert_eq!(
        found(&[OPENAI_KEY, DEEPSEEK_KEY, ("DEEPSEEK_BASE_URL", "https://d")]),
        [
            "openai https://api.openai.com/v1 `OPENAI_API_KEY`",
            "deepseek https://d `DEEPSEEK_API_KEY`",
        ]
    );
    assert_eq!(
        found(&[("OPENAI_BASE_URL", "http://127.0.0.1:8080/v1")]),
        ["openai http://127.0.0.1:8080/v1 no key"]
    );
}

#[test]
fn anthropic_is_fallback_unless_requested() {
    const KEY: (&str, &str) = ("ANTHROPIC_API_KEY", "sk-3");
    const ANTHROPIC: &str = "anthropic https://api.anthropic.com/v1 `ANTHROPIC_API_KEY` messages";
    const OPENAI: &str = "openai https://api.openai.com/v1 `OPENAI_API_KEY`";
    let found = |apis: &[&str], set: &[(&str, &str)]| gathered_with_apis(&[], &[], apis, set).unwrap();
    assert_eq!(found(&[], &[KEY]), [ANTHROPIC]);
    assert_eq!(found(&[], &[KEY, OPENAI_KEY]), [OPENAI]);
    assert_eq!(found(&["messages"], &[KEY, OPENAI_KEY]), [ANTHROPIC]);
    assert_eq!(
        found(&["anthropic=messages"], &[KEY, OPENAI_KEY]),
        [OPENAI, ANTHROPIC]
    );
    assert_eq!(
        found(&["messages"], &[KEY, ("OPENAI_BASE_URL", "http://h/v1")]),
        ["openai http://h/v1 no key messages"]
    );
    assert_eq!(
        gathered(&["a=http://h"], &[], &[KEY]).unwrap(),
        ["a http://h no key"]
    );
    assert_eq!(found(&["messages"], &[OPENAI_KEY]), [""; 0]);
    assert_eq!(
        found(&["messages"], &[("ANTHROPIC_BASE_URL", "http://h")]),
        ["anthropic http://h no key messages"]
    );
    assert_eq!(
        gathered_with_apis(&[], &["f"], &["messages"], &[OPENAI_KEY]).unwrap(),
        ["anthropic https://api.anthropic.com/v1 `f` messages"]
    );
    // Older releases required this configuration to call Claude.
    assert_eq!(
        gathered(&["anthropic=https://h/v1"], &["f"], &[KEY]).unwrap(),
        ["anthropic https://h/v1 `f`"]
    );
}

#[test]
fn most_specific_api_flag_wins() {
    let endpoints = ["a/1=http://h", "a/2=http://h", "b=http://h"];
    let found = |apis: &[&str]| gathered_with_apis(&endpoints, &[], apis, &[]);
    assert_eq!(
        found(&["a/2=chat", "a=messages", "responses"]).unwrap(),
        [
            "a/1 http://h no key messages",
            "a/2 http://h no key",
            "b http://h no key responses"
        ]
    );
    assert!(
        found(&["c=chat"])
            .unwrap_err()
            .contains("there is no endpoint `c`")
    );
    assert!(found(&["completions"]).unwrap_err().contains("belongs to a run"));
}

#[test]
fn flag_overrides_url_but_keeps_vendor_key() {
    let environment = [OPENAI_KEY, ("OPENAI_BASE_URL", "https://ignored/v1")];
    assert_eq!(
        gathered(&["openai=https://mine/v1"], &[], &environment).unwrap(),
        ["openai https://mine/v1 `OPENAI_API_KEY`"]
    );
    assert_eq!(
        gathered(&["openai=https://mine/v1"], &["openai=f"], &environment).unwrap(),
        ["openai https://mine/v1 `f`"]
    );
    assert_eq!(
        gathered(&["local=http://localhost:1"], &[], &[OPENAI_KEY]).unwrap(),
        [
            "local http://localhost:1 no key",
            "openai https://api.openai.com/v1 `OPENAI_API_KEY`",
        ]
    );
}

#[test]
fn key_file_without_endpoint_applies_to_first_one() {
    assert_eq!(
        gathered(&[], &["f"], &[]).unwrap(),
        ["openai https://api.openai.com/v1 `f`"]
    );
    assert_eq!(
        gathered(&["a=https://a", "b=https://b"], &["f"], &[]).unwrap(),
        ["a https://a `f`", "b https://b no key"]
    );
}

#[test]
fn replica_falls_back_to_endpoint_key() {
    let replicas = ["openai/1=https://a", "openai/2=https://b"];
    assert_eq!(
        gathered(&replicas, &["openai=f", "openai/2=g"], &[OPENAI_KEY]).unwrap(),
        ["openai/1 https://a `f`", "openai/2 https://b `g`"]
    );
    assert_eq!(
        gathered(&replicas, &[], &[OPENAI_KEY]).unwrap(),
        [
            "openai/1 https://a `OPENAI_API_KEY`",
            "openai/2 https://b `OPENAI_API_KEY`"
        ]
    );
}

#[test]
fn configuration_errors_identify_their_source() {
    let refused = |endpoints: &[&str], keys: &[&str], environment: &[(&str, &str)]| {
        gathered(endpoints, keys, environment).unwrap_err()
    };
    assert_eq!(
        refused(&["a=http://h", "a=http://i"], &[], &[]),
        "the endpoint `a` has two addresses\nhint: `--endpoint a/1=URL --endpoint a/2=URL` if both have the same models"
    );
    assert_eq!(
        refused(&[], &["b=f"], &[]),
        "`--api-key-file b=…`: the endpoint `b` has no address\nhint: add `--endpoint b=URL`"
    );
    assert_eq!(
        refused(&[], &["f", "openai=g"], &[]),
        "`--api-key-file` names the key of `openai` twice"
    );
    let error = refused(&[], &[], &[("OPENAI_BASE_URL", "localhost")]);
    assert!(
        error.starts_with("`OPENAI_BASE_URL`: invalid URL `localhost`: "),
        "{error}"
    );
}
