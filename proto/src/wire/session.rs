//! Wire conversions of session settings and session events.

use std::collections::BTreeMap;

use super::bounds::{NOTES_MAX, PARAMETERS_MAX_BYTES, SPEAKERS_MAX, TEMPERATURE_MAX};
use super::fields::{number_of, same_words};
use super::languages::custom_id;
use super::{FieldReader, WireError, v1};
use crate::external_method::{ExternalMethod, MethodCrash, MethodEnding, MethodId};
use crate::extraction::{ExtractionRule, ExtractionVersion};
use crate::old_sentences;
use crate::reported_model::ReportedModel;
use crate::session::{
    CallRules, FinalChoice, FinishReason, GenerationOutcome, ProgramRules, RepeatRules, Sampling,
    SessionEvent, SessionSettings, Speaker, StopReason, TesterMode, Usage,
};

same_words!(Speaker {
    Analyst,
    Coder,
    Tester
});
same_words!(FinishReason {
    Stop,
    Length,
    ContentFilter
});
same_words!(TesterMode {
    Cases,
    Public,
    PublicAndCases,
    Review
});
same_words!(FinalChoice { Last, Public });
same_words!(ProgramRules { First, Second });
same_words!(RepeatRules {
    Doubling,
    FixedLimit,
    DefaultLimit
});
same_words!(ExtractionRule {
    Usual,
    LastBlock,
    Definitions,
    Standalone,
    Tagged
});
same_words!(StopReason {
    Passed,
    RoundLimit,
    Unchanged,
    NoCode,
    NoCases,
    Budget,
    Refused,
    Truncated,
    ContextLimit,
    Disputed,
    Given,
    Answered,
});

message!(Usage {
    input,
    cached_input,
    cache_write,
    output,
    reasoning,
});

impl From<Sampling> for v1::Sampling {
    fn from(sampling: Sampling) -> Self {
        Self {
            temperature: sampling.temperature.unwrap_or_default(),
            omits_temperature: sampling.temperature.is_none(),
            top_p: sampling.top_p.unwrap_or_default(),
            omits_top_p: sampling.top_p.is_none(),
            max_tokens: sampling.max_tokens.into(),
        }
    }
}

impl TryFrom<v1::Sampling> for Sampling {
    type Error = WireError;
    fn try_from(sampling: v1::Sampling) -> Result<Self, WireError> {
        let fields = FieldReader::new("Sampling");
        let temperature = fields.fraction("temperature", sampling.temperature, TEMPERATURE_MAX)?;
        let top_p = fields.fraction("top_p", sampling.top_p, 1.0)?;
        Ok(Self {
            temperature: (!sampling.omits_temperature).then_some(temperature),
            top_p: (!sampling.omits_top_p).then_some(top_p),
            max_tokens: fields.number("max_tokens", sampling.max_tokens)?,
        })
    }
}

impl From<SessionSettings> for v1::SessionSettings {
    fn from(settings: SessionSettings) -> Self {
        let extraction = if settings.extraction.is_usual() {
            None
        } else {
            Some(number_of::<_, v1::ExtractionRule>(settings.extraction))
        };

        Self {
            method: settings.method.to_string(),
            model: settings.model,
            sampling: Some(settings.sampling.into()),
            max_rounds: settings.max_rounds.into(),
            tester: number_of::<_, v1::TesterMode>(settings.tester),
            language: number_of::<_, v1::Language>(settings.language),
            custom_language: custom_id(settings.language),
            patch: settings.patch,
            comparator: settings.comparator.to_string(),
            limits: Some(settings.limits.into()),
            final_choice: Some(number_of::<_, v1::FinalChoice>(settings.final_choice)),
            model_for: settings.model_for.into_iter().map(Into::into).collect(),
            options: settings.options,
            program_rules: Some(number_of::<_, v1::ProgramRules>(settings.program_rules)),
            preamble: settings.preamble,
            repeat_rules: Some(number_of::<_, v1::RepeatRules>(settings.repeat_rules)),
            completion: settings.completion.map(Into::into),
            extraction,
            extraction_version: Some(settings.extraction_version.0),
            external: settings.external.map(Into::into),
            neutral_sampling: settings.call_rules.neutral_sampling,
            prefill: settings.call_rules.prefill.map(Into::into),
            has_gaps: settings.has_gaps,
            reasoning_max_tokens: settings.reasoning_max_tokens,
            long_answer_max_tokens: settings.long_answer_max_tokens,
        }
    }
}

impl TryFrom<v1::SessionSettings> for SessionSettings {
    type Error = WireError;
    fn try_from(settings: v1::SessionSettings) -> Result<Self, WireError> {
        let fields = FieldReader::new("SessionSettings");
        let method = settings
            .method
            .parse()
            .map_err(|_| fields.refuse("method", "the name of a method", &settings.method))?;
        let extraction_version = settings
            .extraction_version
            .map(ExtractionVersion)
            .unwrap_or_default();

        Ok(Self {
            method,
            model: fields.name("model", settings.model)?,
            sampling: fields.required("sampling", settings.sampling)?,
            max_rounds: fields.number_from_1("max_rounds", settings.max_rounds)?,
            tester: fields.choice::<v1::TesterMode, _>("tester", settings.tester)?,
            language: fields.language(settings.language, &settings.custom_language)?,
            patch: settings.patch,
            comparator: fields.comparator("comparator", &settings.comparator)?,
            limits: fields.required("limits", settings.limits)?,
            final_choice: match settings.final_choice {
                Some(choice) => fields.choice::<v1::FinalChoice, _>("final_choice", choice)?,
                None => FinalChoice::Last,
            },
            model_for: fields.map("model_for", settings.model_for, SPEAKERS_MAX)?,
            options: fields.reason("options", settings.options)?,
            program_rules: match settings.program_rules {
                Some(rules) => fields.choice::<v1::ProgramRules, _>("program_rules", rules)?,
                None => ProgramRules::First,
            },
            extraction_version,
            preamble: fields.reason("preamble", settings.preamble)?,
            repeat_rules: match settings.repeat_rules {
                Some(rules) => fields.choice::<v1::RepeatRules, _>("repeat_rules", rules)?,
                None => RepeatRules::Doubling,
            },
            completion: fields.optional("completion", settings.completion)?,
            extraction: match settings.extraction {
                Some(rule) => fields.choice::<v1::ExtractionRule, _>("extraction", rule)?,
                None => ExtractionRule::Usual,
            },
            external: fields.optional("external", settings.external)?,
            call_rules: CallRules {
                neutral_sampling: settings.neutral_sampling,
                prefill: fields.optional("prefill", settings.prefill)?,
            },
            has_gaps: settings.has_gaps,
            reasoning_max_tokens: settings.reasoning_max_tokens,
            long_answer_max_tokens: settings.long_answer_max_tokens,
        })
    }
}

message! {
    MethodId { name: name, sha256: digest, function: optional(name) }
}

impl From<ExternalMethod> for v1::ExternalMethod {
    fn from(method: ExternalMethod) -> Self {
        Self {
            arguments: method.arguments_json(),
            id: Some(method.id.into()),
            timeout_ms: method.timeout_ms,
            calls_max: method.calls_max.into(),
        }
    }
}

impl TryFrom<v1::ExternalMethod> for ExternalMethod {
    type Error = WireError;
    fn try_from(method: v1::ExternalMethod) -> Result<Self, WireError> {
        let fields = FieldReader::new("ExternalMethod");
        fields.bounded(
            "arguments",
            method.arguments.len(),
            Self::ARGUMENTS_BYTES_MAX,
            "bytes",
        )?;
        let arguments = match method.arguments.as_str() {
            "" => BTreeMap::new(),
            json => serde_json::from_str(json)
                .map_err(|error| fields.refuse("arguments", "a JSON object", error))?,
        };

        Ok(Self {
            id: fields.required("id", method.id)?,
            timeout_ms: method.timeout_ms,
            calls_max: fields.number("calls_max", method.calls_max)?,
            arguments,
        })
    }
}

message! {
    MethodEnding {
        refused: number, refusal: reason, is_shut_out, crash: optional(part), interrupted_log: optional(part),
    }
}

message! {
    MethodCrash { log: required, tests: required }
}

message!(SpeakerModel {
    speaker: choice(Speaker),
    model: name,
} as (Speaker, String) => { (speaker, model) });

message! {
    ReportedModel {
        replica: name, model: name, root: name, parent: name, weight_version: name, system_fingerprint: name,
    }
}

/// A method's ending travels beside the `oneof`, because outboxes store it in that form.
impl From<SessionEvent> for v1::SessionEvent {
    fn from(event: SessionEvent) -> Self {
        let method_ended = match &event {
            SessionEvent::MethodEnded(ending) => Some(ending.clone().into()),
            _ => None,
        };
        Self {
            method_ended,
            event: Some(event.into()),
        }
    }
}

impl TryFrom<v1::SessionEvent> for SessionEvent {
    type Error = WireError;
    fn try_from(wire: v1::SessionEvent) -> Result<Self, WireError> {
        let fields = FieldReader::new("SessionEvent");
        let event = fields.oneof("event", wire.event.map(with_typed_remarks))?;
        let ending = fields.optional("method_ended", wire.method_ended)?;
        Ok(ending.map_or(event, Self::MethodEnded))
    }
}

/// Turns the sentences in an old outbox into remarks.
fn with_typed_remarks(mut event: v1::session_event::Event) -> v1::session_event::Event {
    use v1::session_event::Event;

    let typed = |sentence: &String| v1::Remark::from(old_sentences::remark(sentence));
    match &mut event {
        Event::Said(said) => said.remarks.extend(said.old_sentences.iter().map(typed)),
        Event::Finished(outcome) => outcome.notes.extend(outcome.old_sentences.iter().map(typed)),
        Event::TestRequest(_) | Event::RoundEnd(_) | Event::CallsInFlight(_) | Event::FilesRead(_) => {}
    }
    event
}

oneof! {
    SessionEvent as session_event::Event, wrapping Finished, writing MethodEnded as SessionEvent::CallsInFlight { n: 0 };
    Said(Said, without old_sentences {
        speaker: choice(Speaker),
        round: number,
        ask: number,
        prompt: required,
        reply: required,
        reasoning: optional(part),
        finish: choice(FinishReason),
        usage: optional(part),
        duration_ms,
        remarks: each(NOTES_MAX),
        unaccounted: number,
        reused,
        parameters: parameters,
        system: optional(part),
        exchange: optional(digest),
        role: optional(name),
        answered_by: optional(boxed),
        paid_by: optional(part),
        estimated_tokens,
    }),
    FilesRead(FilesRead { files: digest }),
    CallsInFlight(CallsInFlight { n: number }),
    TestRequest(TestRequest {
        round: number,
        program: required,
        cases: digest,
        cases_n: number,
        full_output,
    }),
    RoundEnd(RoundEnd {
        round: number,
        code: required,
        report: required,
        tests_raw: required,
        tests_used: optional(part),
        program: optional(part),
        passed,
        gave_up: optional(choice(StopReason)),
    }),
}

message! {
    GenerationOutcome, without old_sentences {
        program: optional(part),
        stop_reason: choice(StopReason),
        patched: notes,
        notes: each(NOTES_MAX),
        unaccounted: number,
    }
}

impl FieldReader {
    /// Reads a model call's request parameters, which are a JSON object.
    fn parameters(self, field: &str, json: String) -> Result<String, WireError> {
        self.bounded(field, json.len(), PARAMETERS_MAX_BYTES, "bytes")?;
        Ok(json)
    }
}

/// Returns an empty string if `parameters` is too long, because a truncated JSON object would be useless.
pub(super) fn whole_or_empty(parameters: String) -> String {
    if parameters.len() <= PARAMETERS_MAX_BYTES {
        parameters
    } else {
        String::new()
    }
}
