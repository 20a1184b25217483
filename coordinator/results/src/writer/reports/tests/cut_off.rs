//! Tests for what reports say about the cost and the causes of cut-off answers.

use super::*;

const PARSER: &str = "`--reasoning-parser`";
const NO_TEMPERATURE: &str = "`--temperature none`";

#[derive(Clone, Copy)]
struct Call {
    prompt: &'static str,
    max_tokens: Option<u32>,
    temperature: Option<f64>,
    reply: &'static str,
    reasoning: Option<&'static str>,
    reasoning_tokens: u64,
    finish: FinishReason,
}

const FINISHED: Call = Call {
    prompt: "Solve it.",
    max_tokens: Some(4_096),
    temperature: Some(0.0),
    reply: "So.",
    reasoning: None,
    reasoning_tokens: 0,
    finish: FinishReason::Stop,
};
const CUT_OFF: Call = Call {
    finish: FinishReason::Length,
    ..FINISHED
};

impl Call {
    fn with_higher_limit(self) -> Self {
        Self {
            max_tokens: Some(131_072),
            ..self
        }
    }

    fn with_reasoning_text(self) -> Self {
        Self {
            reasoning: Some("Hm."),
            ..self
        }
    }

    fn with_reasoning_tokens(self) -> Self {
        Self {
            reasoning_tokens: 9,
            ..self
        }
    }

    fn event(&self) -> SessionEvent {
        let usage = Usage {
            output: 10,
            reasoning: self.reasoning_tokens,
            ..Usage::NONE
        };
        let mut event = reply_event(Speaker::Coder, self.reply, Some(usage));
        if let SessionEvent::Said {
            prompt,
            parameters,
            reasoning,
            finish,
            ..
        } = &mut event
        {
            *prompt = Payload::text(self.prompt);
            *parameters = json!({"max_tokens": self.max_tokens, "temperature": self.temperature}).to_string();
            *reasoning = self.reasoning.map(Payload::text);
            *finish = self.finish;
        }
        event
    }
}

/// Returns a run of six samples, in which one that has passed and two that have failed made these calls.
fn run_with(passed: &[Call], failed: &[Call]) -> Fixture {
    let mut fixture = Fixture::mixed();
    Arc::make_mut(&mut fixture.run.spec).session.sampling.temperature = Some(0.0);
    for (index, sample) in fixture.run.problems.iter_mut().enumerate() {
        let calls = match index {
            0 => passed,
            1 | 2 => failed,
            _ => &[],
        };
        sample.events = calls.iter().map(Call::event).collect();
    }
    fixture
}

fn lost_samples(fixture: &Fixture) -> Option<u64> {
    let file: Value = serde_json::from_slice(&summary_json(fixture)).unwrap();
    file["summary"]["cut_off_loss"]["samples"].as_u64()
}

/// Returns the flags that the report names in both languages.
fn advice(finished: Call, cut_off: Call) -> Vec<&'static str> {
    let summary = summary_json(&run_with(&[finished], &[cut_off]));
    let [english, chinese] = [ReportLanguage::En, ReportLanguage::Zh].map(|lang| {
        let report = report_of_bytes(&summary, Some(lang)).unwrap();
        let mut flags = vec![PARSER, NO_TEMPERATURE];
        flags.retain(|flag| report.contains(flag));
        flags
    });

    assert_eq!(english, chinese);
    english
}

#[test]
fn bound_counts_each_failed_sample_once_and_rounds_up() {
    let summary = summary_json(&run_with(&[CUT_OFF], &[CUT_OFF, CUT_OFF]));

    let english = report_of_bytes(&summary, Some(ReportLanguage::En)).unwrap();
    assert!(english.contains("at most 33.4 points"), "{english}");
    assert_eq!(english.matches("`--max-tokens N`").count(), 1);

    let chinese = readable(&summary);
    assert!(chinese.contains("33.4 个百分点"), "{chinese}");
    assert_eq!(searched(&chinese).len(), 2);
}

#[test]
fn only_a_repeat_with_a_higher_limit_replaces_an_answer() {
    let lost = |calls: &[Call]| lost_samples(&run_with(&[], calls));
    let repeat = FINISHED.with_higher_limit();
    let plan = Call {
        prompt: "Plan it.",
        ..CUT_OFF
    };

    assert_eq!(lost(&[CUT_OFF, repeat]), None);
    assert_eq!(lost(&[CUT_OFF, CUT_OFF, repeat, repeat]), None);
    assert_eq!(lost(&[CUT_OFF, CUT_OFF, repeat]), Some(2));
    assert_eq!(lost(&[CUT_OFF, CUT_OFF.with_higher_limit()]), Some(2));
    assert_eq!(lost(&[CUT_OFF, FINISHED]), Some(2));
    assert_eq!(lost(&[plan, repeat]), Some(2));

    let cached = [CUT_OFF, repeat].map(|call| Call {
        max_tokens: None,
        ..call
    });
    assert_eq!(lost(&cached), None);
}

#[test]
fn open_samples_and_unjudged_runs_have_no_bound() {
    let mut fixture = run_with(&[], &[CUT_OFF]);
    fixture.run.problems[1].outcome = ProblemOutcome::Open;
    assert_eq!(lost_samples(&fixture), Some(1));

    fixture.run.is_unjudged = true;
    assert_eq!(lost_samples(&fixture), None);
}

#[test]
fn only_inline_reasoning_needs_a_parser() {
    let split = FINISHED.with_reasoning_text();
    let whole = Call {
        reply: "Hm.</think>So.",
        ..FINISHED
    };

    assert_eq!(advice(split, CUT_OFF), [PARSER, NO_TEMPERATURE]);
    assert_eq!(advice(whole, CUT_OFF), [PARSER, NO_TEMPERATURE]);
    assert_eq!(advice(split, CUT_OFF.with_reasoning_text()), [NO_TEMPERATURE]);
    assert!(advice(split.with_reasoning_tokens(), CUT_OFF).is_empty());
}

#[test]
fn only_greedy_reasoning_needs_another_temperature() {
    let hidden = CUT_OFF.with_reasoning_tokens();

    assert_eq!(advice(FINISHED, hidden), [NO_TEMPERATURE]);
    assert!(advice(FINISHED, CUT_OFF).is_empty());
    for temperature in [None, Some(0.8)] {
        assert!(
            advice(
                FINISHED,
                Call {
                    temperature,
                    ..hidden
                }
            )
            .is_empty()
        );
    }
}
