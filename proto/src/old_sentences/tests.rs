//! Checks what the stored sentences of earlier releases are read as, and that nothing newer is searched.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use serde_json::{Value, json};

use super::*;
use crate::SessionEvent;
use crate::wire::v1;

const OLD_REDRAWN: &str = "an answer broke off, and was drawn again";
const OLD_CRASH: &str = "the method `mine.py` ended with exit status: 1";

fn read<T: serde::de::DeserializeOwned>(stored: Value) -> T {
    serde_json::from_value(stored).unwrap()
}

#[test]
fn old_remarks_become_their_kinds() {
    let table = json!({
        "the answer ended with `tired`, taken as `stop`": {"kind": "unknown_finish", "reason": "tired"},
        "`top_p` has no effect: the vendor ignores it for this model": {"kind": "ignored_parameter", "name": "top_p"},
        "`top_p` is left out: the endpoint does not support it": {"kind": "unsupported_parameter", "name": "top_p"},
        "`max_tokens` is lowered to what the context has room for": {"kind": "lowered_to_fit", "bound": "context"},
        "`max_tokens` is lowered to what the account may use in a minute":
            {"kind": "lowered_to_fit", "bound": "rate_limit"},
        "`max_tokens` is lowered to what the account's quota or credit allows":
            {"kind": "lowered_to_fit", "bound": "quota"},
        "`max_tokens` is lowered to what the server accepts": {"kind": "lowered_to_fit", "bound": "unknown"},
        "`max_tokens` is lowered from 8192 to 4096: the endpoint takes no more for this model":
            {"kind": "lowered_for_model", "wanted": 8192, "allowed": 4096},
        "the method asks for more than 32768 tokens; to allow that, raise `--max-tokens`":
            {"kind": "lowered_for_method", "tokens": 32_768},
        "the model's reasoning was cut off, so that call is repeated, and its calls now get up to 131,072 tokens; to \
         choose the limit yourself, use `--max-tokens`": {"kind": "raised_limit", "tokens": 131_072},
        "an answer has more tokens than its limit allows; the server may leave reasoning out of `max_tokens`":
            {"kind": "exceeded_limit"},
        "calls now have `max_completion_tokens` too, so their token limit may cut the reasoning off":
            {"kind": "second_limit"},
        "an answer has outgrown Ollama's context of 4,096 tokens": {"kind": "outgrown_context", "tokens": 4096},
        "Ollama's context may be too small for answers of 131,072 tokens, and the model loses its prompt once the \
         context is full; raise `OLLAMA_CONTEXT_LENGTH`, or set a `--max-tokens` that fits":
            {"kind": "small_context", "tokens": 131_072},
        "the server read only 10 tokens of the prompt: its context is too small (for Ollama, set \
         `OLLAMA_CONTEXT_LENGTH`, or `num_ctx` in a Modelfile)": {"kind": "cut_prompt", "tokens": 10},
        "the server answers `a` with `b`": {"kind": "answering_model", "asked": "a", "reported": "b"},
        OLD_REDRAWN: {"kind": "redrawn"},
        "the method's standard output holds several programs, so a draft may be judged; print only the answer there, or \
         make the method a function": {"kind": "several_programs"},
        "the worker is of an older release, and has extracted the program by its own rules": {"kind": "older_extraction"},
        "an answer has outgrown Ollama's context of many tokens":
            {"kind": "other", "text": "an answer has outgrown Ollama's context of many tokens"},
    });

    for (sentence, typed) in table.as_object().unwrap() {
        let remark: Remark = read(json!(sentence));

        assert_eq!(json!(remark), *typed);
        assert_eq!(read::<Remark>(typed.clone()), remark);
    }
}

#[test]
fn new_text_is_never_searched() {
    let remark = Remark::other(OLD_REDRAWN);
    assert_eq!(read::<Remark>(json!(remark)), remark);
    assert_eq!(v1::Remark::from(remark.clone()).try_into(), Ok(remark));

    let loss = Failure::new(FailureClass::Job, OLD_CRASH);
    assert_eq!(read::<Failure>(json!(loss)), loss);
    assert_eq!(v1::Failure::from(loss.clone()).try_into(), Ok(loss));
}

#[test]
fn kind_of_a_newer_release_is_only_shown() {
    assert_eq!(
        read::<Remark>(json!({"kind": "sleepy", "hours": 2})),
        Remark::other("sleepy")
    );
}

#[test]
fn old_failures_get_their_causes() {
    let cause_of = |class: &str, message: &str| {
        let failure: Failure = read(json!({"class": class, "message": message}));
        (failure.cause, failure.crash)
    };
    let given_up = format!("given up after 3 attempts: {OLD_CRASH}");
    let at_breakpoint = format!("{OLD_CRASH} at mine.py:2: NoDebugger: no terminal");
    let rejected = "endpoint `e`, model `m`: 400 Bad Request: no";
    let quoting = format!("endpoint `e`, model `m`: 502 Bad Gateway: {rejected}");

    assert_eq!(cause_of("job", OLD_CRASH), (ErrorCause::Crash, None));
    assert_eq!(cause_of("infra_fatal", &given_up), (ErrorCause::Crash, None));
    assert_eq!(
        cause_of("job", &at_breakpoint),
        (ErrorCause::Crash, Some(CrashKind::NoDebugger))
    );
    assert_eq!(cause_of("model", rejected), (ErrorCause::Refusal, None));
    assert_eq!(cause_of("model", &quoting), (ErrorCause::Loss, None));
}

#[test]
fn messages_of_an_old_outbox_get_their_facts() {
    let outcome = v1::GenerationOutcome {
        stop_reason: v1::StopReason::Answered.into(),
        old_sentences: vec![OLD_REDRAWN.to_owned(), "asked again".to_owned()],
        ..Default::default()
    };
    let event = v1::SessionEvent {
        event: Some(v1::session_event::Event::Finished(outcome)),
        method_ended: None,
    };
    let Ok(SessionEvent::Finished(outcome)) = event.try_into() else {
        panic!("the event is valid");
    };
    assert_eq!(outcome.notes, [Remark::Redrawn, Remark::other("asked again")]);

    let crash = Failure::new(FailureClass::Job, OLD_CRASH).into_crash(None);
    let without_cause = v1::Failure {
        cause: None,
        ..crash.clone().into()
    };
    assert_eq!(without_cause.try_into(), Ok(crash));
}
