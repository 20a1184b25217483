//! Rejects session flags that conflict or would have no effect.

use roundhouse_core::run::RunSpec;
use roundhouse_dataset::InfillFormat;
use roundhouse_dataset::benchmark::protocol::{BenchmarkProtocol, CODER};
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::wire::STOPS_MAX;
use roundhouse_proto::{
    ApiFormat, ExtractionRule, FinalChoice, GenerationMethod, PromptSet, SessionSettings, Speaker, TesterMode,
};
use roundhouse_results::analysis::retry::has_public_tests;
use roundhouse_results::files::recording::RecordedSettings;
use roundhouse_results::model::provenance::REFERENCE_MODEL;

use crate::console::exit_code::{self, WithHint as _};
use crate::messages::list::MessageList;
use crate::request::options::RunOptions;

/// Checks that the session flags are compatible. `recorded` holds the settings of a replayed recording.
///
/// # Errors
/// Returns a usage error with the reason and a hint.
pub fn check(
    options: &RunOptions,
    recorded: Option<&RecordedSettings>,
    messages: &mut MessageList,
) -> anyhow::Result<()> {
    options.method.check(messages)?;
    if let Some(conflict) = find_conflict(options, recorded) {
        return Err(conflict.into());
    }

    if options.seed.is_some() && has_option(options, "seed") {
        return Err(
            exit_code::usage("`--seed` and `--model-option seed=` both set the seed")
                .hint("keep only `--seed`"),
        );
    }

    if let Some((_, value)) = options.model_option.iter().rfind(|(key, _)| key == "n")
        && let Some(count @ 2..) = value.as_u64()
    {
        let warning = Diagnostic::new(format!(
            "`--model-option n={count}` asks and pays for {count} answers in each call, but only one of them is used"
        ));
        messages.warning(warning.hint(format!(
            "to judge {count} answers to each problem, use `--samples {count}` instead"
        )));
    }
    Ok(())
}

/// Rejects the flags that configure test-and-repair rounds if the protocol's method has no such rounds.
///
/// # Errors
/// Fails if such a flag is given, since it would have no effect.
pub fn check_protocol(options: &RunOptions, method: GenerationMethod) -> anyhow::Result<()> {
    let is_chosen = options.method.choice.is_some() || options.preset.is_some();
    if is_chosen || method.has_rounds() {
        return Ok(());
    }

    let round_flags = [
        ("--tester", options.tester.is_some()),
        (
            "--max-rounds",
            options.max_rounds.is_some_and(|rounds| rounds > 1),
        ),
        ("--model-for", names_analyst_or_tester(options)),
    ];
    if let Some(flag) = first_given(&round_flags) {
        return Err(exit_code::usage(format!(
            "`{flag}` has no effect with `{method}`, the method of this benchmark"
        ))
        .hint("choose a method with rounds, such as `--method self-collaboration`"));
    }
    Ok(())
}

/// Checks that `--prefill` can take effect.
///
/// # Errors
/// Fails unless the protocol has a prefill, and the run uses its method and the chat API.
pub fn check_prefill(options: &RunOptions, protocol: Option<&BenchmarkProtocol>) -> anyhow::Result<()> {
    let session = super::session(options, None, protocol);
    let is_own_method = protocol.is_some_and(|protocol| protocol.method == session.method);

    let needed = if session.call_rules.prefill.is_none() {
        "a benchmark whose harness begins the model's reply, such as `--benchmark humaneval+`"
    } else if options.api.is_some_and(|api| api != ApiFormat::Chat) {
        "`--api chat`"
    } else if !is_own_method || session.method.has_rounds() || session.external.is_some() {
        "the benchmark's own method, with one call for each sample"
    } else {
        return Ok(());
    };

    Err(exit_code::usage(format!("`--prefill` needs {needed}")).hint("leave out `--prefill`"))
}

/// Checks that `--infill` is given if and only if a base model has to fill gaps. The model's name is no reliable guide to
/// its tokens, and the wrong ones give a believable low score.
///
/// # Errors
/// Fails if the flag is missing or would have no effect.
pub fn check_infill(choices: &SessionSettings, has_gaps: bool, model: &str) -> anyhow::Result<()> {
    let Some(completion) = &choices.completion else {
        return Ok(());
    };
    let has_infill = !completion.infill.is_empty();

    if has_infill && !has_gaps {
        return Err(exit_code::usage(
            "`--infill` needs problems with code after the answer, such as those of \
             `--benchmark humaneval-infilling`",
        )
        .hint("leave out `--infill`"));
    }
    if has_gaps && !has_infill && model != REFERENCE_MODEL {
        return Err(exit_code::usage(
            "these problems have code after the answer, and each family of base models reads it in \
             another form",
        )
        .hint(format!(
            "add `--infill FORMAT`, where FORMAT is {}",
            InfillFormat::expected()
        )));
    }
    Ok(())
}

/// Some tasks allow only the final program to be tested. For such tasks, checks that sessions run no tests between
/// rounds. `has_joined` is true if any problem's tests run in the program's process.
///
/// # Errors
/// Fails if a session would run tests.
pub fn check_round_tests(choices: &SessionSettings, has_joined: bool) -> anyhow::Result<()> {
    let reason = if has_joined {
        "these problems are judged only together with their own tests"
    } else {
        match choices.extraction {
            ExtractionRule::Tagged => "a tagged answer is not a program",
            ExtractionRule::Usual
            | ExtractionRule::LastBlock
            | ExtractionRule::Definitions
            | ExtractionRule::Standalone => return Ok(()),
        }
    };

    let method = choices.method;
    if !method.has_rounds() || choices.max_rounds == 1 {
        return Ok(());
    }

    let (flags, hint) = match (choices.tester, choices.final_choice) {
        (TesterMode::Review, FinalChoice::Last) => return Ok(()),
        (TesterMode::Review, FinalChoice::Public) => ("`--final public`".to_owned(), "leave out `--final`"),
        (tester, _) => (
            format!("`--method {method}` with `--tester {tester}`"),
            "use `--method direct`, or `--method self-collaboration --tester review`, in which the tester \
             only reads",
        ),
    };
    Err(exit_code::usage(format!("{flags} runs tests between rounds, but {reason}")).hint(hint))
}

/// If only the text inside answer tags is judged, checks that a chat model's prompt asks for those tags. `templates`
/// override the built-in templates.
///
/// # Errors
/// Fails if the built-in prompt would be used, since it asks for a program instead of a tagged answer.
pub fn check_tagged_prompt(choices: &SessionSettings, templates: &PromptSet) -> anyhow::Result<()> {
    let is_asked =
        choices.completion.is_some() || choices.external.is_some() || templates.templates.contains_key(CODER);
    if choices.extraction != ExtractionRule::Tagged || is_asked {
        return Ok(());
    }

    Err(exit_code::usage(format!(
        "the prompt of the method `{}` asks for a program, but only a tagged answer is judged",
        choices.method
    ))
    .hint(format!(
        "use the benchmark's own method, or write `{CODER}.j2` in the directory of `--prompts`"
    )))
}

/// Checks the number of stop sequences in a run.
///
/// # Errors
/// Fails if there are more stop sequences than a worker accepts.
pub fn check_stop(stop: &[String]) -> anyhow::Result<()> {
    if stop.len() > STOPS_MAX {
        return Err(exit_code::usage(format!(
            "a run can have at most {STOPS_MAX} stop sequences, including those of its benchmark"
        ))
        .hint("use `--stop` less often"));
    }
    Ok(())
}

/// Checks that retrying is possible, as `--against-sampling` needs.
///
/// # Errors
/// Fails if no problem is judged on public tests.
pub fn check_retrying(spec: &RunSpec) -> anyhow::Result<()> {
    let can_retry = spec
        .problems
        .iter()
        .any(|problem| has_public_tests(spec, problem));
    if can_retry {
        return Ok(());
    }

    let hint = if spec.problems.iter().any(|problem| problem.public_cases.is_some()) {
        "add `public` to `--tests`"
    } else {
        "choose a benchmark that has some, such as `livecodebench` or `humaneval+:examples`"
    };
    Err(exit_code::usage(
        "`--against-sampling` retries until a sample passes the public tests, but this run has none",
    )
    .hint(hint))
}

/// Returns the error for a flag that does not suit the run's kind of method, model or recording.
fn find_conflict(options: &RunOptions, recorded: Option<&RecordedSettings>) -> Option<Diagnostic> {
    if options.method.external().is_some() {
        return external_method_conflict(options, recorded.is_some());
    }

    let asks_base_model = options.api.map(|api| api == ApiFormat::Completions);
    let replays_base_model = recorded.map(|recorded| recorded.completion.is_some());
    match (asks_base_model, replays_base_model) {
        (Some(true), Some(false)) => Some(other_api("conversations")),
        (Some(false), Some(true)) => Some(other_api("a base model")),
        (Some(true), _) | (_, Some(true)) => base_model_conflict(options),
        (_, _) => conversation_conflict(options),
    }
}

fn other_api(recorded: &str) -> Diagnostic {
    Diagnostic::usage(format!(
        "`--api` does not fit the recording, which is of {recorded}"
    ))
    .hint("leave out `--api`")
}

fn has_option(options: &RunOptions, key: &str) -> bool {
    options.model_option.iter().any(|(name, _)| name == key)
}

fn names_analyst_or_tester(options: &RunOptions) -> bool {
    options
        .model_for
        .iter()
        .any(|flag| flag.speaker != Speaker::Coder)
}

/// Returns the first flag that the user has given. Each flag is paired with whether it is given.
fn first_given(flags: &[(&'static str, bool)]) -> Option<&'static str> {
    let (flag, _) = flags.iter().find(|(_, is_given)| *is_given)?;
    Some(flag)
}

fn conversation_conflict(options: &RunOptions) -> Option<Diagnostic> {
    if !options.stop.is_empty() {
        return Some(Diagnostic::usage("`--stop` applies only to base models").hint(
            "add `--api completions`, or send stop sequences in a conversation with \
             `--model-option stop=TEXT`",
        ));
    }

    let flags = [
        ("--trim-prompt", options.trim_prompt),
        ("--no-trim-prompt", options.no_trim_prompt),
        ("--infill", options.infill.is_some()),
    ];
    if let Some(flag) = first_given(&flags) {
        return Some(
            Diagnostic::usage(format!("`{flag}` applies only to base models"))
                .hint("add `--api completions`"),
        );
    }

    let method = options.method.built_in()?;
    let tester = options.tester?;
    let only = method.only_tester().filter(|only| *only != tester)?;
    Some(
        Diagnostic::usage(format!(
            "`--method {method}` always uses `--tester {only}`, not `--tester {tester}`"
        ))
        .hint("leave out `--tester`"),
    )
}

fn external_method_conflict(options: &RunOptions, is_replay: bool) -> Option<Diagnostic> {
    if is_replay {
        let hint = "use the model itself with `--answers DIR`, so that no answer is paid for twice";
        return Some(Diagnostic::usage("an executable method cannot replay a recording").hint(hint));
    }

    let flags = [
        ("--api completions", options.api == Some(ApiFormat::Completions)),
        ("--preset", options.preset.is_some()),
        ("--prompts", options.prompts.is_some()),
        ("--max-rounds", options.max_rounds.is_some()),
        ("--tester", options.tester.is_some()),
        ("--final", options.final_choice.is_some()),
    ];
    match first_given(&flags) {
        Some(flag) => Some(
            Diagnostic::usage(
                "an executable method writes its own chat messages and decides on its own steps",
            )
            .hint(format!("leave out `{flag}`")),
        ),
        None => conversation_conflict(options),
    }
}

fn base_model_conflict(options: &RunOptions) -> Option<Diagnostic> {
    if has_option(options, "stop") {
        return Some(
            Diagnostic::usage("`--model-option stop=` would replace the stop sequences of the benchmark")
                .hint("add stop sequences with `--stop TEXT`"),
        );
    }

    let method = options.method.built_in().unwrap_or(GenerationMethod::Direct);
    let (flag, reason) = if method != GenerationMethod::Direct {
        ("--method", "every method except `direct` needs a conversation")
    } else if options.preset.is_some() {
        ("--preset", "the presets need a conversation")
    } else if options.tester.is_some() {
        ("--tester", "a tester needs a conversation")
    } else if options.max_rounds.is_some_and(|rounds| rounds > 1) {
        ("--max-rounds", "a second round needs a conversation")
    } else if names_analyst_or_tester(options) {
        ("--model-for", "an analyst or a tester needs a conversation")
    } else if options.reasoning_effort.is_some() {
        ("--reasoning-effort", "so it has no reasoning effort")
    } else if options.prompts.is_some() {
        (
            "--prompts",
            "its prompt comes from the benchmark, so the templates would not be used",
        )
    } else {
        return None;
    };

    Some(
        Diagnostic::usage(format!(
            "a base model (`--api completions`) only continues a text, and {reason}"
        ))
        .hint(format!("leave out `{flag}`")),
    )
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_proto::{Completion, SessionSettings};

    use super::super::tests::parsed;
    use super::*;

    fn refusal(flags: &str, recorded: Option<&RecordedSettings>) -> String {
        let checked = check(&parsed(flags).unwrap(), recorded, &mut MessageList::default());
        checked.err().map(|error| error.to_string()).unwrap_or_default()
    }

    fn recorded(completion: Option<Completion>) -> RecordedSettings {
        RecordedSettings {
            completion,
            ..RecordedSettings::from_session(&SessionSettings::for_model("m"))
        }
    }

    #[test]
    fn base_model_rejects_conversation_flags() {
        let base = recorded(Some(Completion::default()));
        for flags in [
            "--method chain-of-thought",
            "--preset paper",
            "--tester public",
            "--max-rounds 2",
            "--model-for tester=m",
            "--reasoning-effort low",
            "--prompts dir",
        ] {
            let hint = format!("\nhint: leave out `{}`", flags.split(' ').next().unwrap());
            assert!(
                refusal(&format!("--api completions {flags}"), None).ends_with(&hint),
                "{flags}"
            );
            assert!(refusal(flags, Some(&base)).ends_with(&hint), "{flags}");
            assert_eq!(refusal(flags, None), "");
        }
        let fitting =
            "--api completions --method direct --max-rounds 1 --model-for coder=m --stop x --seed 1";
        assert_eq!(refusal(fitting, None), "");
    }

    #[test]
    fn stop_flag_requires_base_model() {
        assert!(refusal("--stop x", None).contains("hint: add `--api completions`"));
        assert_eq!(refusal("--model-option stop=x", None), "");
        assert!(refusal("--api completions --model-option stop=x", None).ends_with("`--stop TEXT`"));
        let stop = vec!["x".to_owned(); STOPS_MAX + 1];
        assert!(check_stop(&stop).is_err() && check_stop(&stop[1..]).is_ok());
    }

    #[test]
    fn api_must_match_recording() {
        let (chat, base) = (recorded(None), recorded(Some(Completion::default())));
        assert!(refusal("--api completions", Some(&chat)).contains("of conversations"));
        assert!(refusal("--api chat", Some(&base)).contains("of a base model"));
        assert_eq!(refusal("--api completions", Some(&base)), "");
        assert_eq!(refusal("--api messages", Some(&chat)), "");
    }

    #[test]
    fn joined_or_tagged_tasks_forbid_tests_between_rounds() {
        for (flags, is_accepted) in [
            ("", false),
            ("--method self-repair", false),
            ("--tester review --final public", false),
            ("--tester review", true),
            ("--max-rounds 1", true),
            ("--method analyst-coder", true),
        ] {
            let check = |more, has_joined| {
                let args = parsed(&format!("{flags} {more}")).unwrap();
                check_round_tests(&super::super::session(&args, None, None), has_joined).is_ok()
            };
            let found = [
                check("", true),
                check("--extraction tagged", false),
                check("", false),
            ];
            assert_eq!(found, [is_accepted, is_accepted, true], "{flags}");
        }
    }

    #[test]
    fn setting_the_seed_twice_is_rejected() {
        assert!(refusal("--seed 1 --model-option seed=2", None).contains("both set the seed"));
        assert_eq!(parsed("--seed 7").unwrap().request_fields(), r#"{"seed":7}"#);
    }

    #[test]
    fn repair_methods_accept_only_the_public_tester() {
        assert_eq!(refusal("--method self-repair --tester public", None), "");
        assert_eq!(
            refusal("--method self-debug --tester review", None),
            "`--method self-debug` always uses `--tester public`, not `--tester review`\n\
             hint: leave out `--tester`"
        );
    }
}
