//! Tests that the hint for a missing key names the variables that would be read, and no others.

use std::fs;

use roundhouse_tests::cluster::write_sums;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, assert_has, coordinator, printed_command};

const OPENAI: &str = "OPENAI_API_KEY";
const DEEPSEEK: &str = "DEEPSEEK_API_KEY";
const ANTHROPIC: &str = "ANTHROPIC_API_KEY";
const VARIABLES: [&str; 3] = [OPENAI, DEEPSEEK, ANTHROPIC];

const KEY: &str = "sk-of-a-test";

/// One problem, and a server that accepts only [`KEY`].
struct Lab {
    place: TestDir,
    server: ModelServer,
    problems: String,
}

impl Lab {
    /// The server lists `models` without a key. The check before a run calls only a model that is not listed.
    fn new(models: &[&str]) -> Self {
        let server = ModelServer::start(|request| match request.key() {
            Some(KEY) => ScriptedResponse::text("```python\nprint(1)\n```"),
            Some(_) | None => ScriptedResponse::refusal(401, "invalid_api_key", "Who are you?"),
        });
        server.set_models(models);

        let place = TestDir::new();
        let problems = write_sums(&place, 1).display().to_string();
        Self {
            place,
            server,
            problems,
        }
    }

    /// Starts a new run, and returns its messages. `URL` stands for the server's address.
    #[track_caller]
    fn run(&self, flags: &str, environment: &[(&str, &str)], code: i32) -> String {
        let usual = format!(
            "run --problems {} --model m --method direct --generate-only",
            self.problems
        );
        self.coordinator(&format!("{usual} {flags}"), environment, code)
    }

    #[track_caller]
    fn coordinator(&self, line: &str, environment: &[(&str, &str)], code: i32) -> String {
        let url = self.server.url();
        let mut command = self.place.command(&coordinator());
        command.args(line.replace("URL", &url).split_whitespace());
        for (name, value) in environment {
            command.env(name, value.replace("URL", &url));
        }

        let ran = ProcessOutput::of(command.output().unwrap());
        assert_eq!(ran.code, Some(code), "{line}\n{}", ran.stderr);
        ran.stderr
    }

    fn has_received_a_key(&self) -> bool {
        self.server
            .requests()
            .iter()
            .any(|request| request.key().is_some())
    }
}

/// Returns the key variables that a message names.
fn named_variables(message: &str) -> Vec<&'static str> {
    VARIABLES
        .into_iter()
        .filter(|name| message.contains(name))
        .collect()
}

#[test]
fn check_names_exactly_the_variables_that_are_read() {
    for (flags, address_variable, expected) in [
        ("--base-url URL", None, vec![OPENAI]),
        ("--base-url URL --api responses", None, vec![OPENAI]),
        ("--base-url URL --api messages", None, vec![OPENAI, ANTHROPIC]),
        (
            "--base-url URL --api messages --endpoint openai",
            None,
            vec![OPENAI],
        ),
        ("--api messages", Some("OPENAI_BASE_URL"), vec![OPENAI]),
        ("--api messages", Some("ANTHROPIC_BASE_URL"), vec![ANTHROPIC]),
        ("--endpoint deepseek", Some("DEEPSEEK_BASE_URL"), vec![DEEPSEEK]),
        ("--endpoint anthropic=URL", None, vec![ANTHROPIC]),
        (
            "--endpoint deepseek/1=URL --endpoint deepseek/2=URL",
            None,
            vec![DEEPSEEK],
        ),
        ("--endpoint lab=URL", None, vec![]),
    ] {
        let lab = Lab::new(&["other"]);
        let address: Vec<(&str, &str)> = address_variable.iter().map(|name| (*name, "URL")).collect();

        let message = lab.run(flags, &address, 2);
        assert_eq!(named_variables(&message), expected, "{flags}\n{message}");

        assert!(!lab.has_received_a_key());

        for variable in expected {
            let with_key = [address.as_slice(), &[(variable, "sk-wrong")]].concat();
            let message = lab.run(flags, &with_key, 2);
            assert_has(&message, &format!("the key came from `{variable}`"));
            assert!(lab.has_received_a_key());
        }
    }
}

#[test]
fn keys_of_other_vendors_are_withheld() {
    for (flags, expected) in [
        ("--base-url URL", vec![OPENAI]),
        ("--endpoint deepseek=URL", vec![DEEPSEEK]),
        ("--endpoint lab/1=URL --endpoint lab/2=URL --api messages", vec![]),
    ] {
        let lab = Lab::new(&["other"]);
        let others = VARIABLES.into_iter().filter(|name| !expected.contains(name));
        let environment: Vec<(&str, &str)> = others.map(|name| (name, KEY)).collect();

        let message = lab.run(flags, &environment, 2);
        assert_eq!(named_variables(&message), expected, "{flags}\n{message}");
        assert!(!lab.has_received_a_key(), "{flags}");
    }
}

#[test]
fn replica_without_a_key_gets_a_hint() {
    let lab = Lab::new(&["other"]);
    fs::write(lab.place.path().join("key"), KEY).unwrap();

    let flags = "--endpoint openai/1=URL --endpoint openai/2=URL --api-key-file openai/1=key";
    assert_has(
        &lab.run(flags, &[], 0),
        "using the other servers\n\
         hint: no key was sent; set `OPENAI_API_KEY`, or add one with `--api-key-file openai=FILE`",
    );
}

#[test]
fn stored_run_without_a_key_asks_for_a_file() {
    const NEW_RUN: &str = "only a new run would read `OPENAI_API_KEY`";
    let lab = Lab::new(&["m"]);
    fs::write(lab.place.path().join("key"), KEY).unwrap();

    let paused = lab.run("--endpoint openai/1=URL --endpoint openai/2=URL", &[], 3);
    assert_has(&paused, NEW_RUN);
    assert!(!paused.contains("restart this worker"), "{paused}");

    lab.server.set_models(&["other"]);
    let resume = format!("run --generate-only --resume {}", lab.place.run_dir().display());
    let refused = lab.coordinator(&resume, &[(OPENAI, KEY)], 2);
    assert_has(
        &refused,
        &format!("add one with `--api-key-file openai=FILE`; {NEW_RUN}"),
    );
    assert!(!lab.has_received_a_key());

    let advice = printed_command(&paused, "coordinator run --resume");
    let ran = lab.place.shell(&advice.replace("=FILE", "=key"));
    assert_eq!(ran.code, Some(0), "{advice}\n{}", ran.stderr);
}

#[test]
fn paused_run_names_the_variable_of_its_key() {
    let lab = Lab::new(&["m"]);

    let paused = lab.run("--endpoint deepseek=URL", &[(DEEPSEEK, "sk-wrong")], 3);
    assert_has(
        &paused,
        "fix the key of `deepseek` in `DEEPSEEK_API_KEY`, then resume",
    );

    let advice = printed_command(&paused, "coordinator run --resume");
    lab.coordinator(advice.trim_start_matches("coordinator"), &[(DEEPSEEK, KEY)], 0);
}
