//! Tests model and problem selection for every combination of flags.

use clap::Parser as _;

use super::*;
use crate::flags::endpoints::EndpointArgs;
use crate::flags::spec::SpecArgs;

#[derive(Debug, clap::Parser)]
struct EndpointCli {
    #[command(flatten)]
    endpoints: EndpointArgs,
}

fn endpoints(flags: &str, set: &[&str]) -> ConfiguredEndpoints {
    let words = ["run"].into_iter().chain(flags.split_whitespace());
    let args = EndpointCli::try_parse_from(words)
        .expect("the flags are valid")
        .endpoints
        .into();
    let variable = |name: &str| set.contains(&name).then(|| "sk-1".to_owned());
    ConfiguredEndpoints::new(&args, None, variable).expect("no flag contradicts another")
}

#[derive(Debug, clap::Parser)]
struct SpecCli {
    #[command(flatten)]
    spec: SpecArgs,
}

fn spec(flags: &[impl AsRef<str>]) -> RunOptions {
    let flags = flags.iter().map(AsRef::as_ref);
    SpecCli::try_parse_from(flags)
        .expect("the flags are valid")
        .spec
        .into()
}

/// Returns the selection or the error message, assuming that `files` exist.
fn decided(
    model: Option<&str>,
    problems: Option<&str>,
    endpoints: &ConfiguredEndpoints,
    files: &[&str],
) -> Result<(ModelSource, ProblemSource), String> {
    let mut flags = vec!["run".to_owned()];
    flags.extend(model.map(|model| format!("--model={model}")));
    flags.extend(problems.map(|file| format!("--problems={file}")));
    let spec = spec(&flags);
    let exists = |file: &Path| files.iter().any(|known| Path::new(known) == file);
    decide(&spec, endpoints, exists).map_err(|error| error.to_string())
}

fn model(endpoint: &str, model: &str) -> ModelSource {
    ModelSource::Model {
        endpoint: Some(endpoint.to_owned()),
        model: model.to_owned(),
    }
}

#[test]
fn defaults_come_from_environment_and_existing_files() {
    let deepseek = endpoints("", &["DEEPSEEK_API_KEY"]);
    let (old, fetched) = (
        "./Datasets/code_contests.jsonl",
        "./Datasets/code_contests-test.parquet",
    );
    let answered = model("deepseek", "deepseek-flash");
    let usual = |file: &str| Ok((answered.clone(), ProblemSource::Usual(file.into())));
    assert_eq!(decided(None, None, &deepseek, &[fetched, old]), usual(old));
    assert_eq!(decided(None, None, &deepseek, &[fetched]), usual(fetched));
    let named = Ok((answered.clone(), ProblemSource::Named(vec!["p.jsonl".into()])));
    assert_eq!(decided(None, Some("p.jsonl"), &deepseek, &[old]), named);
    let bundled = Ok((ModelSource::Reference, ProblemSource::Bundled));
    assert_eq!(decided(Some("reference"), None, &deepseek, &[old]), bundled);
}

#[test]
fn error_has_hint_for_every_option() {
    const REFERENCE: &str =
        "hint: to try it without a key, a network or problems of your own, use `--model reference`";
    const PROBLEMS: &str = "hint: name a benchmark of `coordinator dataset list` with `--benchmark NAME`, or your \
                            own files with `--problems PATH`\n";
    const KEYS: &str = "hint: set a key in `OPENAI_API_KEY`, `DEEPSEEK_API_KEY` or `ANTHROPIC_API_KEY`, or use your own server \
                        with `--base-url URL --model NAME`, with or without a key\n";
    let none = endpoints("", &[]);
    let both = endpoints("", &["OPENAI_API_KEY", "DEEPSEEK_API_KEY"]);
    let own = endpoints("--base-url http://h/v1", &[]);
    let unknown = endpoints("--endpoint lab", &["OPENAI_API_KEY"]);
    for (endpoints, model, problems, message) in [
        (
            &none,
            None,
            None,
            format!(
                "no model given, and no API key in the environment; no problems given either, and none found \
                 in `./Datasets`\n\
                 {PROBLEMS}{KEYS}{REFERENCE}"
            ),
        ),
        (
            &none,
            None,
            Some("p"),
            format!("no model given, and no API key in the environment\n{KEYS}{REFERENCE}"),
        ),
        (
            &none,
            Some("m"),
            Some("p"),
            format!("cannot use the model `m`: neither an API key nor a base URL is set\n{KEYS}{REFERENCE}"),
        ),
        (
            &own,
            Some("m"),
            None,
            format!("no problems given, and none found in `./Datasets`\n{PROBLEMS}{REFERENCE}"),
        ),
        (
            &own,
            None,
            Some("p"),
            "no model given for the endpoint `openai`\n\
             hint: give the name that the server uses for the model with `--model NAME`"
                .to_owned(),
        ),
        (
            &both,
            None,
            Some("p"),
            "a run uses only one endpoint, but there are `deepseek` and `openai`\n\
             hint: choose one of them: `--endpoint deepseek` or `--endpoint openai`"
                .to_owned(),
        ),
        (
            &unknown,
            Some("m"),
            Some("p"),
            "unknown endpoint `lab`; known are only `openai`\n\
             hint: give its address with `--endpoint lab=URL`"
                .to_owned(),
        ),
    ] {
        assert_eq!(decided(model, problems, endpoints, &[]), Err(message));
    }
}

#[test]
fn offline_model_rejects_endpoint_and_per_role_flags() {
    let none = ConfiguredEndpoints::default();
    let recorded = Ok((
        ModelSource::Recorded("a:b".into()),
        ProblemSource::Named(vec!["p".into()]),
    ));
    assert_eq!(decided(Some("recorded:a:b"), Some("p"), &none, &[]), recorded);
    let unnamed = "no recording given\n\
                   hint: replay the answers that `--record FILE` saved with `--model recorded:FILE`";
    for model in ["recorded", "recorded:"] {
        assert_eq!(
            decided(Some(model), Some("p"), &none, &[]),
            Err(unnamed.to_owned())
        );
    }
    let flagged = endpoints("--base-url http://h", &[]);
    assert_eq!(
        decided(Some("reference"), None, &flagged, &[]),
        Err("`reference` does not use an endpoint\nhint: leave out `--base-url` and `--endpoint`".to_owned())
    );
    let for_tester = |model: &'static str, own: &str| {
        let spec = spec(&["run", "--model", model, "--model-for", &format!("tester={own}")]);
        decide(&spec, &none, |_| true).map_err(|error| error.to_string())
    };
    assert_eq!(
        for_tester("recorded:f", "m"),
        Err("`recorded:f` is used for all roles\nhint: leave out `--model-for`".to_owned())
    );
    assert_eq!(
        for_tester("m", "reference"),
        Err("`reference` can only be used for all roles together\n\
             hint: choose it with `--model`, without `--model-for`"
            .to_owned())
    );
}

#[test]
fn replay_uses_bundled_problems_if_recorded_with_them() {
    let recorded = Ok((ModelSource::Recorded("f".into()), ProblemSource::OfRecording));
    let none = ConfiguredEndpoints::default();
    assert_eq!(decided(Some("recorded:f"), None, &none, &[]), recorded);
    let chosen = |is_of_bundled, there| problems_of_recording(is_of_bundled, |_| there).ok();
    assert_eq!(chosen(true, true), Some(ProblemSource::Bundled));
    let usual = ProblemSource::Usual("./Datasets/code_contests.jsonl".into());
    assert_eq!(chosen(false, true), Some(usual));
    assert_eq!(chosen(false, false), None);
}
