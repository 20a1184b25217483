//! Tests the tips for unexpected arguments.

use super::parse;

/// Returns the error of a command line that is refused.
fn refusal(command_line: &str) -> String {
    let words: Vec<&str> = command_line.split(' ').collect();
    let error = parse(&words);

    assert_eq!(error.exit_code(), 2, "{command_line}: {error}");
    error.to_string()
}

#[test]
fn tip_names_what_was_meant() {
    for (command_line, meant) in [
        ("coordinator run --dataset humaneval", "--benchmark"),
        ("coordinator --lang en evaluate --dataset=mbpp", "--benchmark"),
        ("coordinator submit --epochs 2", "--samples <N>"),
        ("coordinator run --n_samples 2", "--samples <N>"),
        ("coordinator run --greedy", "--temperature 0"),
        ("coordinator run --top_k 20", "--model-option top_k=N"),
        ("coordinator run humaneval", "--benchmark humaneval"),
        (
            "coordinator submit livecodebench:v6",
            "--benchmark livecodebench:v6",
        ),
        ("coordinator run --sampels 2", "--samples"),
        ("coordinator run --max_tokens 2", "--max-tokens"),
        ("coordinator run --temp 1", "--temperature"),
        ("coordinator dataset list --lnag en", "--lang"),
        ("coordinator --model m run", "run --model"),
        ("worker join --slost 2", "--slots"),
        (
            "coordinator submit --workers 2",
            "worker join --role gen --slots N",
        ),
        (
            "coordinator start --no-stream",
            "worker join --role gen --no-stream",
        ),
    ] {
        let error = refusal(command_line);
        let tips: Vec<&str> = error.lines().filter(|line| line.contains("tip:")).collect();
        assert_eq!(tips.len(), 1, "{command_line}: {error}");
        assert!(tips[0].contains(&format!("'{meant}'")), "{command_line}: {error}");
    }
}

#[test]
fn address_for_a_cluster_is_sent_to_the_workers() {
    let error = refusal("coordinator submit --base-url=http://127.0.0.1:1/v1");
    assert!(
        error.contains("'worker join --role gen --endpoint NAME=URL'"),
        "{error}"
    );
    assert!(error.contains("here with '--endpoint NAME'"), "{error}");
}

#[test]
fn unrelated_argument_gets_no_tip() {
    for command_line in [
        "coordinator run --batch_size 8",
        "coordinator run --timeout 6",
        "coordinator run gpt-4",
        "coordinator evaluate --n_samples 2",
        "coordinator --dataset mbpp run",
        "worker join --port 80",
        "worker join --scenario a",
    ] {
        let error = refusal(command_line);
        assert!(!error.contains("tip:"), "{command_line}: {error}");
    }
}

#[test]
fn usage_omits_a_rejected_suggestion() {
    let error = refusal("coordinator run --epochs 2");
    assert!(error.contains("Usage: coordinator run [OPTIONS]\n"), "{error}");
}
