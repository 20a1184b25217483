//! Default session settings, and the presets.
//!
//! The order of precedence, highest first, is: flags, the preset, the settings of a replayed recording, the benchmark's
//! protocol, and the defaults.

mod checks;

use roundhouse_dataset::benchmark::protocol::{BenchmarkProtocol, SAMPLES_TEMPERATURE};
use roundhouse_proto::token_limit::{LONG_ANSWER_MAX_TOKENS, LONG_REASONING_MAX_TOKENS};
use roundhouse_proto::{
    ApiFormat, Completion, GenerationMethod, REASONING_MAX_TOKENS, RepeatRules, Sampling, SessionSettings,
    TesterMode,
};
use roundhouse_results::files::recording::RecordedSettings;
use roundhouse_text::or_none::OrNone;

use crate::request::options::{Preset, RunOptions};

pub use self::checks::{
    check, check_infill, check_prefill, check_protocol, check_retrying, check_round_tests, check_stop,
    check_tagged_prompt,
};

impl Preset {
    fn choices(self) -> SessionSettings {
        let usual = defaults();
        match self {
            Self::Paper => SessionSettings {
                max_rounds: 4,
                tester: TesterMode::Review,
                ..usual
            },
            Self::Seed => SessionSettings {
                max_rounds: 2,
                tester: TesterMode::Cases,
                sampling: Sampling {
                    temperature: Some(0.3),
                    max_tokens: 1400,
                    ..usual.sampling
                },
                repeat_rules: RepeatRules::FixedLimit,
                ..usual
            },
        }
    }
}

/// The default settings, without a model.
fn defaults() -> SessionSettings {
    SessionSettings::for_model("")
}

fn from_recording(recorded: &RecordedSettings) -> SessionSettings {
    SessionSettings {
        method: recorded.method,
        max_rounds: recorded.max_rounds,
        tester: recorded.tester,
        sampling: recorded.sampling,
        repeat_rules: recorded.repeat_rules,
        reasoning_max_tokens: recorded.reasoning_max_tokens,
        final_choice: recorded.final_program,
        patch: recorded.patch,
        extraction: recorded.extraction,
        extraction_version: recorded.extraction_version,
        completion: recorded.completion.clone(),
        ..defaults()
    }
}

/// Returns the session settings that a protocol prescribes for its own method.
pub(super) fn from_protocol(protocol: &BenchmarkProtocol) -> SessionSettings {
    SessionSettings {
        method: protocol.method,
        sampling: protocol.sampling,
        extraction: protocol.extraction,
        ..defaults()
    }
}

/// Returns a base model's settings under a protocol, without the stop sequences.
pub(super) fn completion_of(protocol: Option<&BenchmarkProtocol>) -> Completion {
    Completion {
        trim_prompt: protocol.is_some_and(|protocol| protocol.trim_prompt),
        ..Completion::default()
    }
}

/// Returns the session settings for these flags. `recorded` holds the settings of a replayed recording. The caller adds
/// the models and the settings that depend on the problems, including the benchmark's stop sequences.
pub fn session(
    options: &RunOptions,
    recorded: Option<&RecordedSettings>,
    protocol: Option<&BenchmarkProtocol>,
) -> SessionSettings {
    let is_replay = options.preset.is_none() && recorded.is_some();
    let mut settings = base_settings(options, recorded, protocol);

    let has_several_samples = options.samples.is_some_and(|samples| samples > 1);
    if let Some(OrNone(temperature)) = options.temperature {
        settings.sampling.temperature = temperature;
    } else if let Some(OrNone(temperature)) = options.baseline_temperature
        && options.preset.is_none()
        && !is_replay
    {
        settings.sampling.temperature = temperature;
    } else if has_several_samples && !is_replay && settings.sampling.temperature == Some(0.0) {
        settings.sampling.temperature = Some(SAMPLES_TEMPERATURE);
    }

    let protocol = if is_replay { None } else { protocol };
    apply_completion_flags(&mut settings, options, protocol);
    if let Some(protocol) = protocol {
        apply_protocol(&mut settings, options, protocol);
    }
    settings.call_rules.neutral_sampling |= options.neutral_sampling;

    if let Some(OrNone(top_p)) = options.top_p {
        settings.sampling.top_p = top_p;
    }
    if let Some(max_tokens) = options.max_tokens {
        // When replaying with the original `--max-tokens`, keep the recorded rules for repeating calls, so that the
        // same calls are made.
        if !is_replay || max_tokens != settings.sampling.max_tokens {
            settings.reasoning_max_tokens = None;
            settings.repeat_rules = RepeatRules::FixedLimit;
        }
        settings.sampling.max_tokens = max_tokens;
    }
    if options.baseline_temperature.is_some() && recorded.is_none() {
        begin_with_highest_limit(&mut settings);
    }

    let method = options.method.built_in().unwrap_or(settings.method);
    SessionSettings {
        external: options.method.external(),
        extraction: options.extraction.unwrap_or(settings.extraction),
        method,
        final_choice: options.final_choice.unwrap_or(settings.final_choice),
        patch: (settings.patch || options.patch) && !options.judging.no_patch,
        max_rounds: options.max_rounds.unwrap_or(settings.max_rounds),
        tester: method.only_tester().or(options.tester).unwrap_or(settings.tester),
        ..settings
    }
}

/// Gives every call a high and fixed limit. Otherwise one side of a comparison could think for
/// longer than the other, or would pay for calls that were cut off. A base model's calls are never repeated.
fn begin_with_highest_limit(settings: &mut SessionSettings) {
    if settings.repeat_rules == RepeatRules::DefaultLimit && settings.completion.is_none() {
        settings.repeat_rules = RepeatRules::FixedLimit;
        settings.sampling.max_tokens = settings.sampling.max_tokens.max(REASONING_MAX_TOKENS);
    }
}

/// Makes room for long answers in the `settings` of a plain run that calls a chat model, unless its limit is given.
pub(super) fn allow_long_answers(settings: &mut SessionSettings) {
    if settings.repeat_rules == RepeatRules::DefaultLimit && settings.completion.is_none() {
        settings.long_answer_max_tokens = Some(LONG_ANSWER_MAX_TOKENS);
    }
}

/// Makes room for long reasoning in the `settings` of a run that calls a server, unless its limit is given. A base model
/// and a prefilled reply do not reason.
pub(super) fn allow_long_reasoning(settings: &mut SessionSettings, options: &RunOptions) {
    let is_limit_of_preset = |preset: Preset| preset.choices().repeat_rules == RepeatRules::FixedLimit;
    let is_given = options.max_tokens.is_some() || options.preset.is_some_and(is_limit_of_preset);
    if is_given || settings.completion.is_some() || settings.call_rules.prefill.is_some() {
        return;
    }

    settings.reasoning_max_tokens = Some(LONG_REASONING_MAX_TOKENS);
    if let Some(limit) = options.comparison_limit {
        fix_comparison_limit(settings, limit);
    }
}

/// Gives one side of a comparison the limit that was chosen for its model.
pub fn fix_comparison_limit(settings: &mut SessionSettings, limit: u32) {
    settings.sampling.max_tokens = limit;
    settings.reasoning_max_tokens = Some(limit);
}

/// Returns the settings that the flags override: those of the preset, the recording or the protocol, in this order.
fn base_settings(
    options: &RunOptions,
    recorded: Option<&RecordedSettings>,
    protocol: Option<&BenchmarkProtocol>,
) -> SessionSettings {
    let base = match (recorded, protocol) {
        (Some(recorded), _) => from_recording(recorded),
        (None, Some(protocol)) => from_protocol(protocol),
        (None, None) => defaults(),
    };
    let Some(preset) = options.preset else {
        return base;
    };

    // Presets do not override how the program is extracted from a response.
    SessionSettings {
        extraction: base.extraction,
        extraction_version: base.extraction_version,
        ..preset.choices()
    }
}

/// Applies the flags for a base model, if the run measures one.
fn apply_completion_flags(
    settings: &mut SessionSettings,
    options: &RunOptions,
    protocol: Option<&BenchmarkProtocol>,
) {
    if settings.completion.is_none() && options.api == Some(ApiFormat::Completions) {
        settings.completion = Some(completion_of(protocol));
    }
    let Some(completion) = &mut settings.completion else {
        return;
    };

    settings.method = GenerationMethod::Direct;
    completion.stop.extend_from_slice(&options.stop);
    completion.trim_prompt = (completion.trim_prompt || options.trim_prompt) && !options.no_trim_prompt;
    if let Some(infill) = &options.infill {
        completion.infill.clone_from(infill);
    }
}

/// Applies the rules of a protocol that depend on the run's method, temperature and kind of model.
fn apply_protocol(settings: &mut SessionSettings, options: &RunOptions, protocol: &BenchmarkProtocol) {
    let is_base_model = settings.completion.is_some();

    // Like prompts, the additions to a program depend on the method. The protocol's rules for them therefore apply
    // only if the run uses the protocol's method.
    let measured = options.method.baseline_of.as_deref().unwrap_or(&options.method);
    let is_protocol_method =
        measured.built_in().unwrap_or(settings.method) == protocol.method && !measured.is_external();
    if is_protocol_method || is_base_model {
        settings.patch = protocol.patch;
    } else {
        settings.patch = true;
        settings.extraction = settings.extraction.with_statement();
    }

    // A user who leaves the temperature to the server wants the server's other defaults too.
    settings.call_rules.neutral_sampling = protocol.neutral_sampling
        && (options.method.external().is_none() || options.baseline_temperature.is_some())
        && settings.sampling.temperature.is_some();
    settings.call_rules.prefill = if options.prefill {
        protocol.prefill.clone()
    } else {
        None
    };
    if is_base_model && let Some(max_tokens) = protocol.base_max_tokens {
        settings.sampling.max_tokens = max_tokens;
    }
}

/// Returns the completion settings if the model is a base model. The benchmark's stop sequences come first, and
/// duplicates are removed.
pub fn completion_with(session: &SessionSettings, benchmark_stop: &[String]) -> Option<Completion> {
    let chosen = session.completion.as_ref()?;

    let mut stop = Vec::new();
    for text in benchmark_stop.iter().chain(&chosen.stop) {
        if !stop.contains(text) {
            stop.push(text.clone());
        }
    }

    Some(Completion {
        stop,
        ..chosen.clone()
    })
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use clap::{CommandFactory as _, Parser};
    use roundhouse_proto::{ExtractionRule, FinalChoice};

    use super::*;

    #[derive(Debug, Parser)]
    struct TestCli {
        #[command(flatten)]
        run: crate::flags::spec::SpecArgs,
    }

    pub(super) fn parsed(flags: &str) -> Result<RunOptions, clap::Error> {
        let words = ["run"].into_iter().chain(flags.split_whitespace());
        TestCli::try_parse_from(words).map(|line| line.run.into())
    }

    fn chosen(flags: &str) -> SessionSettings {
        session(&parsed(flags).unwrap(), None, None)
    }

    fn choices(max_rounds: u32, tester: TesterMode, temperature: f64, max_tokens: u32) -> SessionSettings {
        SessionSettings {
            max_rounds,
            tester,
            sampling: Sampling {
                temperature: Some(temperature),
                top_p: Some(0.95),
                max_tokens,
            },
            repeat_rules: match max_tokens {
                4096 => RepeatRules::DefaultLimit,
                _ => RepeatRules::FixedLimit,
            },
            ..defaults()
        }
    }

    #[test]
    fn baseline_gets_the_additions_of_its_method() {
        let protocol = roundhouse_dataset::Benchmark::named("humaneval+")
            .unwrap()
            .protocol(None);
        let baseline = crate::request::baseline::BaselineOptions::default();
        for (flags, expected) in [
            ("--method self-repair", (true, ExtractionRule::Definitions)),
            ("--method direct", (false, ExtractionRule::Standalone)),
        ] {
            let measured = parsed(flags).unwrap();
            let runs = [baseline.for_run(&measured), measured];
            let both = runs.iter().map(|options| session(options, None, protocol));
            assert_eq!(
                Vec::from_iter(both.map(|it| (it.patch, it.extraction))),
                [expected; 2]
            );
        }
    }

    #[test]
    fn preset_fills_in_unspecified_values() {
        assert_eq!(chosen(""), choices(2, TesterMode::Cases, 0.0, 4096));
        assert_eq!(
            chosen("--preset paper"),
            choices(4, TesterMode::Review, 0.0, 4096)
        );
        assert_eq!(chosen("--preset seed"), choices(2, TesterMode::Cases, 0.3, 1400));
    }

    #[test]
    fn explicit_default_value_overrides_preset() {
        assert_eq!(
            chosen("--max-rounds 2 --preset paper --tester cases"),
            choices(2, TesterMode::Cases, 0.0, 4096)
        );
        let mut expected = choices(2, TesterMode::Public, 0.0, 4096);
        expected.sampling.top_p = Some(0.5);
        expected.repeat_rules = RepeatRules::FixedLimit;
        assert_eq!(
            chosen("--preset seed --temperature 0 --max-tokens 4096 --tester public --top-p 0.5"),
            expected
        );
    }

    #[test]
    fn multiple_samples_raise_default_temperature() {
        assert_eq!(chosen("--samples 5"), choices(2, TesterMode::Cases, 0.8, 4096));
        assert_eq!(chosen("--samples 1"), choices(2, TesterMode::Cases, 0.0, 4096));
        assert_eq!(
            chosen("--samples 5 --temperature 0.2"),
            choices(2, TesterMode::Cases, 0.2, 4096)
        );
    }

    #[test]
    fn repair_methods_always_use_public_tests() {
        assert_eq!(chosen("--method self-repair").tester, TesterMode::Public);
        assert_eq!(
            chosen("--preset paper --method self-debug").tester,
            TesterMode::Public
        );
    }

    #[test]
    fn multiple_samples_do_not_restore_omitted_parameters() {
        let sampling = chosen("--samples 5 --temperature none --top-p none").sampling;
        assert_eq!((sampling.temperature, sampling.top_p), (None, None));
    }

    #[test]
    fn base_model_uses_direct_method_and_unique_stop_sequences() {
        let benchmark = ["\ndef".to_owned(), "\nif".to_owned()];
        assert_eq!(completion_with(&chosen("--api responses"), &benchmark), None);
        let base = chosen(r"--api completions --trim-prompt --stop \nif --stop --\t\\");
        assert_eq!(base.method, GenerationMethod::Direct);
        let completion = completion_with(&base, &benchmark);
        assert_eq!(completion.as_ref().unwrap().stop, ["\ndef", "\nif", "--\t\\"]);
        assert!(completion.as_ref().unwrap().trim_prompt);
        let recorded = RecordedSettings {
            completion: completion.clone(),
            ..RecordedSettings::from_session(&SessionSettings::for_model("m"))
        };
        let replayed = session(&parsed("").unwrap(), Some(&recorded), None);
        assert_eq!(completion_with(&replayed, &benchmark), completion);
        let long = format!("--stop {}", "x".repeat(257));
        for flags in ["--stop=", r"--stop \r", &long] {
            assert!(parsed(flags).is_err(), "{flags}");
        }
    }

    #[test]
    fn recording_overrides_defaults_but_not_flags() {
        let recorded = RecordedSettings {
            reasoning_max_tokens: None,
            method: GenerationMethod::Direct,
            max_rounds: 3,
            tester: TesterMode::Public,
            final_program: FinalChoice::Public,
            repeat_rules: RepeatRules::Doubling,
            extraction_version: defaults().extraction_version,
            sampling: Sampling {
                temperature: Some(0.5),
                top_p: Some(0.9),
                max_tokens: 7,
            },
            patch: false,
            comparator: "exact".to_owned(),
            extraction: ExtractionRule::Usual,
            completion: None,
        };
        let chosen = |flags: &str| {
            let words = ["run"].into_iter().chain(flags.split_whitespace());
            session(
                &TestCli::try_parse_from(words).unwrap().run.into(),
                Some(&recorded),
                None,
            )
        };
        let all = from_recording(&recorded);
        assert_eq!(chosen(""), all);
        let some = SessionSettings {
            max_rounds: 2,
            final_choice: FinalChoice::Last,
            method: GenerationMethod::CoderTester,
            ..all
        };
        assert_eq!(chosen("--max-rounds 2 --final last --method coder-tester"), some);
        assert_eq!(
            chosen("--preset paper"),
            choices(4, TesterMode::Review, 0.0, 4096)
        );
    }

    #[test]
    fn protocol_overrides_only_defaults() {
        let protocol = BenchmarkProtocol {
            sampling: choices(2, TesterMode::Cases, 0.2, 4096).sampling,
            base_max_tokens: Some(100),
            extraction: ExtractionRule::LastBlock,
            ..BenchmarkProtocol::default()
        };
        let recorded = RecordedSettings::from_session(&SessionSettings::for_model("m"));
        let chosen = |flags, recorded| {
            let all = session(&parsed(flags).unwrap(), recorded, Some(&protocol));
            let Sampling {
                temperature,
                max_tokens,
                ..
            } = all.sampling;
            let (method, temperature) = (all.method, temperature.unwrap());
            format!(
                "{method} {temperature} {max_tokens} {} {}",
                all.extraction, all.patch
            )
        };
        for (flags, expected) in [
            ("", "direct 0.2 4096 last-block false"),
            ("--samples 3", "direct 0.2 4096 last-block false"),
            ("--api completions", "direct 0.2 100 last-block false"),
            ("--temperature 1 --extraction usual", "direct 1 4096 usual false"),
            ("--method self-repair", "self-repair 0.2 4096 last-block true"),
            ("--preset seed", "self-collaboration 0.3 1400 last-block true"),
        ] {
            assert_eq!(chosen(flags, None), expected, "{flags}");
        }
        assert_eq!(
            chosen("", Some(&recorded)),
            "self-collaboration 0 4096 usual true"
        );
    }

    #[test]
    fn help_shows_actual_defaults() {
        let usual = defaults();
        let command = TestCli::command();
        for (flag, value) in [
            ("max_rounds", usual.max_rounds.to_string()),
            ("tester", usual.tester.to_string()),
            ("temperature", usual.sampling.temperature.unwrap().to_string()),
            ("top_p", usual.sampling.top_p.unwrap().to_string()),
            ("max_tokens", usual.sampling.max_tokens.to_string()),
            ("method", usual.method.to_string()),
            ("extraction", usual.extraction.to_string()),
            ("final_choice", usual.final_choice.to_string()),
        ] {
            let arg = command.get_arguments().find(|arg| arg.get_id() == flag).unwrap();
            let help = arg.get_help().unwrap().to_string();
            let qualifier = match flag {
                "temperature" | "top_p" | "extraction" => "the benchmark's, or ",
                "method" => "direct for most benchmarks, otherwise ",
                _ => "",
            };
            assert!(
                help.ends_with(&format!("[default: {qualifier}{value}]")),
                "{flag}: {help}"
            );
        }
    }
}
