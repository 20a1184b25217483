//! Hints for a model server that refuses a run's key, or its lack of one.
//!
//! A hint names a variable only where it would be read. A stored run keeps the source of its key, so one that began
//! without a key reads no variable.

use std::collections::BTreeSet;

use roundhouse_proto::names::alternatives;
use roundhouse_runtime::endpoint::{BASE_URL_ENDPOINT, KeySource, ModelServer, gateway_clause, key_variable};

/// Returns the hint for a server that refuses the check before a new run. `variables` are those that the run would read
/// for that server.
pub fn for_new_run(server: &ModelServer, variables: &[&str]) -> String {
    key_for_new_run(server, variables) + &headers_clause(server)
}

fn key_for_new_run(server: &ModelServer, variables: &[&str]) -> String {
    if let Some(key) = &server.key {
        return replace_key(server, key);
    }

    let flag = key_file_flag(server);
    if variables.is_empty() {
        let endpoint = server.name.endpoint();
        return format!(
            "no key was sent, since the endpoint `{endpoint}` reads no variable; add one with `{flag}`"
        );
    }
    format!(
        "no key was sent; set {}, or add one with `{flag}`",
        alternatives(variables)
    )
}

/// Returns the hint for a server that refuses the check before a run is resumed.
pub fn for_resumed_run(server: &ModelServer) -> String {
    match &server.key {
        Some(key) => replace_key(server, key) + &headers_clause(server),
        None => add_key_to_stored_run(server, &key_file_flag(server)),
    }
}

/// Returns the hint for a run that all its `servers` have refused. `resume` is the command that resumes the run.
pub fn for_paused_run(servers: &[ModelServer], resume: &str) -> String {
    let keys = servers.iter().filter_map(|server| server.key.as_ref());
    let sources: BTreeSet<String> = keys.map(ToString::to_string).collect();

    let place = match servers.first() {
        None => String::new(),
        Some(server) if sources.is_empty() => {
            let command = format!("{resume} {}", key_file_flag(server));
            return add_key_to_stored_run(server, &command);
        }
        Some(server) => {
            let sources: Vec<String> = sources.into_iter().collect();
            format!(" of `{}` in {}", server.name.endpoint(), sources.join(" or "))
        }
    };
    let headers = servers.first().map(headers_clause).unwrap_or_default();
    format!("fix the key{place}, then resume the run with `{resume}`; the answers so far are kept{headers}")
}

/// Says where a server's headers came from, or else where a gateway's would go. A vendor's own server is no gateway.
fn headers_clause(server: &ModelServer) -> String {
    match &server.headers {
        Some(variable) => format!("; the headers came from `{variable}`"),
        None if server.url.is_at(server.name.endpoint().as_str()) => String::new(),
        None => gateway_clause(server.name.as_str()),
    }
}

fn replace_key(server: &ModelServer, key: &KeySource) -> String {
    format!(
        "the key came from {key}; use another one with `{}`",
        key_file_flag(server)
    )
}

/// `words` are the flag or the command that gives the run a key file.
fn add_key_to_stored_run(server: &ModelServer, words: &str) -> String {
    let hint = format!("no key was sent; add one with `{words}`");

    match key_variable(server.name.as_str()) {
        Some(variable) => format!(
            "{hint}; only a new run would read `{variable}`{}",
            headers_clause(server)
        ),
        None => hint,
    }
}

/// Returns the flag that gives a server a key. Replicas without a key get one file for all of them.
fn key_file_flag(server: &ModelServer) -> String {
    // For any other name, a file without that name could be assigned, and sent, to a different endpoint.
    if server.name.as_str() == BASE_URL_ENDPOINT {
        return "--api-key-file FILE".to_owned();
    }

    match server.key {
        Some(_) => format!("--api-key-file {}=FILE", server.name),
        None => format!("--api-key-file {}=FILE", server.name.endpoint()),
    }
}
