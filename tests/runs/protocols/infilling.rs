//! Tests of problems that have code after the answer.

use super::*;

const PREFIX: &str = "def total(xs):\n    \"\"\"The sum.\"\"\"\n    s = 0\n    for x i";
const MIDDLE: &str = "n xs:\n        s +";
const SUFFIX: &str = "= x\n    return s\n";
const BASE: &str = "--benchmark humaneval-infilling:random-span --problems p.jsonl --api completions";

/// Creates a test directory with two problems. The right answer to the second is empty, and so is its suffix.
fn place() -> TestDir {
    let place = TestDir::new();
    let row = |id, prompt, middle, suffix| {
        json!({"task_id": id, "entry_point": "total", "prompt": prompt, "suffix": suffix, "canonical_solution": middle,
            "test": "def check(candidate):\n    assert candidate([1, 2, 3]) == 6\n"})
    };
    let whole = [PREFIX, MIDDLE, SUFFIX].concat();
    let rows = format!(
        "{}\n{}\n",
        row("a", PREFIX, MIDDLE, SUFFIX),
        row("b", &whole, "", "")
    );
    write(&place, "p.jsonl", &rows);
    place
}

fn filling(end: &'static str) -> ModelServer {
    ModelServer::start(move |request| {
        let middle = if request.prompt().contains(MIDDLE) {
            ""
        } else {
            MIDDLE
        };
        ScriptedResponse::text(format!("{middle}{end}"))
    })
}

#[test]
fn base_model_gets_the_tokens_of_its_family() {
    let (place, server) = (place(), filling("<|fim_pad|>)"));
    run(
        &place,
        &server,
        &format!("{BASE} --infill qwen --record calls.jsonl"),
    );
    assert_eq!(summary(&place)["passed"], 2);
    let prompt = format!("<|fim_prefix|>{PREFIX}<|fim_suffix|>{SUFFIX}<|fim_middle|>");
    let requests = server.valid_requests();
    assert!(requests.iter().any(|request| request.prompt() == prompt));
    assert!(requests.iter().all(|request| request.body["suffix"].is_null()));
    let command = run_coordinator(&place, 0, &format!("reproduce {}", place.run_dir().display()));
    assert_contains(&command.stdout, " --infill qwen");

    run_coordinator(&place, 0, "run --problems p.jsonl --model recorded:calls.jsonl");
    assert_eq!(summary(&place)["passed"], 2);
}

#[test]
fn hidden_end_token_ends_the_answer() {
    for (owner, field, value) in [
        ("vllm", "skip_special_tokens", json!(false)),
        ("llamacpp", "preserved_tokens", json!([" <EOT>", "<EOT>"])),
    ] {
        let server = ModelServer::start(move |request| {
            let end = if request.body[field] == value {
                " <EOT>"
            } else {
                ""
            };
            ScriptedResponse::text(format!("{MIDDLE}{end})"))
        });
        server.set_models_owned_by(owner, &["m"]);
        let place = place();
        run(
            &place,
            &server,
            &format!("{BASE} --infill codellama --temperature none --limit 1"),
        );
        assert_eq!(summary(&place)["passed"], 1, "{owner}");
    }
}

#[test]
fn server_gets_the_suffix_as_a_parameter() {
    let (place, server) = (place(), filling(""));
    run(&place, &server, &format!("{BASE} --infill suffix"));
    assert_eq!(summary(&place)["passed"], 2);
    let requests = server.valid_requests();
    let sent =
        |prompt: &str| requests.iter().find(|it| it.prompt() == prompt).unwrap().body["suffix"].clone();
    assert_eq!(
        [sent(PREFIX), sent(&[PREFIX, MIDDLE, SUFFIX].concat())],
        [SUFFIX, "\n"]
    );
}

#[test]
fn format_is_never_guessed_or_dropped() {
    let (place, ignoring) = (place(), filling(""));
    let refusing =
        ModelServer::start(|_| ScriptedResponse::refusal(400, "bad", "suffix is not currently supported"));
    for (server, flags, message) in [
        (
            &ignoring,
            format!("{BASE} --model qwen2.5-coder"),
            "add `--infill FORMAT`",
        ),
        (
            &ignoring,
            format!("{BASE} --model ignores-suffix --infill suffix"),
            "whose suffix has 64 words",
        ),
        (
            &refusing,
            format!("{BASE} --model m --infill suffix"),
            "suffix is not currently supported",
        ),
        (
            &ignoring,
            "--model m --benchmark humaneval --problems p.jsonl --api completions --infill qwen".to_owned(),
            "needs problems with code after",
        ),
        (
            &ignoring,
            "--model m --problems p.jsonl --infill qwen".to_owned(),
            "only to base models",
        ),
    ] {
        let ran = run_coordinator(&place, 2, &format!("run --base-url {} {flags}", server.url()));
        assert_contains(&ran.stderr, message);
    }
    let ran = run_coordinator(&place, 0, "dataset show --benchmark humaneval --problems p.jsonl");
    assert_contains(
        &ran.stderr,
        "a field `suffix`, which this benchmark does not read",
    );
}

#[test]
fn references_and_samples_are_judged_with_their_suffix() {
    let place = place();
    run_coordinator(&place, 0, "dataset verify p.jsonl");
    let samples =
        [("a", MIDDLE), ("b", "")].map(|(id, text)| json!({"task_id": id, "completion": text}).to_string());
    write(&place, "s.jsonl", &samples.join("\n"));
    for command in [
        "evaluate --problems p.jsonl --samples s.jsonl",
        "run --model reference --problems p.jsonl --api completions",
        "run --model reference --problems p.jsonl --benchmark humaneval-infilling:random-span",
    ] {
        run_coordinator(&place, 0, command);
        assert_eq!(summary(&place)["passed"], 2, "{command}");
    }
}
