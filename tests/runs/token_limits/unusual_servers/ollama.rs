//! Tests of answers that outgrow Ollama's context.

use super::*;

const SMALL: u64 = 4_096;
const LARGE: u64 = 16_384;
const PAUSED: &str = "Ollama's context of 4,096 tokens is too small";

/// Is always right, but needs more than the small context from the second problem on.
fn ollama(request: &Request) -> ScriptedResponse {
    let is_easy = request.is_check() || request.prompt().contains("1. Double");
    let thought = if is_easy { 50 } else { 9_000 };
    from_ollama(Reply::text(RIGHT).with_reasoning_tokens(thought))
}

fn from_ollama(reply: Reply) -> ScriptedResponse {
    ScriptedResponse::Reply(Reply {
        fingerprint: Some("fp_ollama"),
        ..reply
    })
}

fn set_context(server: &ModelServer, tokens: u64) {
    let entry = json!({"id": "m", "owned_by": "library", "name": "m:latest", "context_length": tokens});
    server.set_model_entries(&[entry]);
}

impl Bench {
    /// Runs the command that a paused run has printed, and returns the output with the result.
    fn continue_after(&self, paused: &str, flags: &str) -> ProcessOutput {
        match &self.place {
            Place::Local(dir) => dir.shell(printed_command(paused, "coordinator run")),
            Place::Fleet(fleet) => {
                output_of(fleet.place.shell(printed_command(paused, "coordinator retry")), 0);
                self.command(flags)
            }
        }
    }
}

#[test]
fn outgrown_answer_waits_for_a_larger_context() {
    Bench::in_both_places(ollama, |bench| {
        set_context(&bench.server, SMALL);
        let paused = output_of(bench.command("--method direct"), 3);
        assert_has(&paused, PAUSED);
        assert_has(&paused, "OLLAMA_CONTEXT_LENGTH=32768");
        assert_eq!(limits_sent(&bench.server), [LOW, LOW]);

        set_context(&bench.server, LARGE);
        let finished = output_of(bench.continue_after(&paused, "--method direct"), 0);
        assert_has(&finished, "(3/3)");
        assert!(!finished.contains("too low"), "{finished}");
        assert_eq!(limits_sent(&bench.server), [LOW, LOW, HIGH, HIGH]);
    });
}

#[test]
fn loop_in_a_generous_context_is_the_models_failure() {
    let lab =
        Lab::new(|_| from_ollama(Reply::text("```python\nprint(0)\n```").with_reasoning_tokens(THOUGHT)));
    set_context(&lab.server, 32_768);

    let output = lab.run("--method direct --max-tokens 50000 --limit 1", 0);

    assert_has(&output, "(0/1)");
    assert!(!output.contains("too low"), "{output}");
}

#[test]
fn long_thought_in_a_generous_context_has_no_verdict() {
    let lab = Lab::new(|_| {
        let steps: Vec<String> = (0..15_000).map(|step| format!("Step {step}.")).collect();
        from_ollama(Reply {
            piece_chars: 4_000,
            ..Reply::text(RIGHT).with_reasoning(steps.join(" "))
        })
    });
    set_context(&lab.server, 32_768);

    let output = lab.run("--method direct --max-tokens 50000 --limit 1", 3);

    assert_has(&output, "OLLAMA_CONTEXT_LENGTH=65536");
}

#[test]
fn ollama_is_recognised_without_its_fingerprint() {
    for api in ["responses", "messages"] {
        let lab = Lab::new(ollama);
        set_context(&lab.server, SMALL);

        let flags = format!("--api {api} --api-key-file key --method direct --max-tokens 12000");
        assert_has(&lab.run(&flags, 3), PAUSED);
    }
}

mod sweeps {
    use super::*;

    #[test]
    fn method_never_sees_an_outgrown_answer_that_would_pass() {
        let flags = "--method mine.py:solve --max-tokens 12000";

        Bench::in_both_places(ollama, |bench| {
            set_context(&bench.server, SMALL);
            let paused = output_of(bench.command(flags), 3);
            let still_paused = output_of(bench.continue_after(&paused, flags), 3);
            assert_has(&still_paused, PAUSED);
            assert_eq!(limits_sent(&bench.server).len(), 2);

            set_context(&bench.server, LARGE);
            assert_has(&output_of(bench.continue_after(&paused, flags), 0), "(3/3)");
            assert_eq!(limits_sent(&bench.server).len(), 4);
        });
    }

    #[test]
    fn cached_outgrown_answer_is_replaced_only_in_a_larger_context() {
        let flags = "--method direct --max-tokens 12000 --answers answers";
        let lab = Lab::new(ollama);

        set_context(&lab.server, SMALL);
        lab.run(flags, 3);
        assert_has(&lab.run(flags, 3), PAUSED);
        assert_eq!(limits_sent(&lab.server).len(), 2);

        set_context(&lab.server, LARGE);
        assert_has(&lab.run(&format!("{flags} --record replies.jsonl"), 0), "(3/3)");
        assert_has(&lab.run(flags, 0), "(3/3)");
        assert_eq!(limits_sent(&lab.server).len(), 4);

        let replay = "coordinator run --lang en --problems p.jsonl --model recorded:replies.jsonl";
        assert_has(&output_of(lab.place.shell(replay), 0), "(3/3)");
    }

    #[test]
    fn comparison_charges_outgrown_answers_to_neither_side() {
        let flags = "--ids problem_002 --method mine.py:solve --against-sampling --baseline-samples 2 --max-tokens 12000";
        let cost_line = |output: &str| {
            let line = output.lines().find(|line| line.contains("mine.py:solve scores"));
            line.expect(output).to_owned()
        };

        let undisturbed = Lab::new(ollama);
        set_context(&undisturbed.server, LARGE);
        let expected = cost_line(&undisturbed.run(flags, 0));

        Bench::in_both_places(ollama, |bench| {
            set_context(&bench.server, SMALL);
            assert_has(&output_of(bench.command(flags), 3), PAUSED);

            set_context(&bench.server, LARGE);
            assert_eq!(cost_line(&bench.measure(flags)), expected);
        });
    }
}
