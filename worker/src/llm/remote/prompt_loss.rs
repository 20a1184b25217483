//! Detects a prompt that the server truncated without an error.
//!
//! If the messages do not fit the context (4,096 tokens on a host with less than 24 GiB of video memory), Ollama drops the
//! oldest messages, or the beginning of a single long one. Only the low count of prompt tokens shows it.

use roundhouse_proto::Usage;

use crate::llm::{Message, is_context_size};

/// Most characters per token, on average over a prompt, with repeated characters counted once. The tokenizers of GPT-4,
/// GPT-4o and Mistral have at most 4.9, in samples of 3,000 characters of 100 languages, Python, Rust and problem
/// statements.
const CHARS_PER_TOKEN_MAX: usize = 6;
/// Shortest prompt that is checked. Shorter ones vary too much, and fit every context.
const CHARS_LEAST: usize = 3_000;

/// Whether the server counted fewer tokens than the messages can have.
pub(super) fn is_cut(messages: &[Message], usage: Usage) -> bool {
    // The server may not count prompts at all, or only the tokens that were not cached.
    if usage.input == 0 || usage.cached_input > 0 {
        return false;
    }
    let chars: usize = messages.iter().map(|message| weight(&message.content)).sum();
    let tokens_max = usize::try_from(usage.input).unwrap_or(usize::MAX);
    chars >= CHARS_LEAST && chars / CHARS_PER_TOKEN_MAX > tokens_max
}

/// Whether the server certainly dropped a part of the problem statement: the prompt is a single message, and was cut to the
/// size of a context. Ollama keeps the whole context, or half of it and a few tokens. Any other low count may come
/// from a server that counts wrongly.
pub(super) fn is_statement_cut(messages: &[Message], usage: Usage) -> bool {
    messages.len() == 1 && is_context_size(usage.input) && is_cut(messages, usage)
}

/// Characters of a text. A run of equal characters counts once, because tokenizers have tokens for runs of blanks.
fn weight(text: &str) -> usize {
    let mut last = None;
    text.chars().filter(|c| last.replace(*c) != Some(*c)).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Texts, and the tokens that GPT-4o's tokenizer makes of each: the most frugal of those measured.
    const SAMPLES: &[(&str, u64)] = &[
        (
            "Given a list of whole numbers, print the largest sum of neighbouring elements that can be reached. ",
            20,
        ),
        (
            "Gegeben ist eine Liste ganzer Zahlen; gesucht ist die größte Summe benachbarter Elemente. ",
            22,
        ),
        (
            "Dada una lista de números enteros, imprime la mayor suma posible de elementos contiguos. ",
            21,
        ),
        (
            "Дан список целых чисел; найдите наибольшую сумму подряд идущих элементов. ",
            22,
        ),
        ("给定一个整数列表，求相邻元素的最大和，并将结果输出。", 18),
        (
            "整数のリストが与えられる。隣り合う要素の和の最大値を出力せよ。",
            28,
        ),
        ("पूर्णांकों की एक सूची दी गई है; लगातार तत्वों का सबसे बड़ा योग लिखिए। ", 21),
        (
            "قائمة من الأعداد الصحيحة معطاة؛ اطبع أكبر مجموع لعناصر متجاورة. ",
            22,
        ),
        (
            "def best(values):\n    total = top = values[0]\n    for value in values[1:]:\n        total = max(value, total + value)\n        top = max(top, total)\n    return top\n",
            44,
        ),
    ];

    fn is_cut_of(texts: &[&str], input: u64) -> bool {
        let messages: Vec<Message> = texts
            .iter()
            .map(|text| Message::user((*text).to_owned()))
            .collect();
        let usage = Usage {
            input,
            ..Usage::default()
        };
        is_cut(&messages, usage)
    }

    #[test]
    fn whole_prompt_in_any_language_is_not_taken_for_a_cut_one() {
        for (text, tokens) in SAMPLES.iter().copied() {
            let times = 1 + CHARS_LEAST / weight(text);
            let whole = text.repeat(times);
            assert!(!is_cut_of(&[&whole], tokens * times as u64), "{text}");
            assert!(is_cut_of(&[&whole], tokens * times as u64 / 8), "{text}");
        }
    }

    #[test]
    fn long_runs_and_short_prompts_prove_nothing() {
        let table = format!("{}\n{}\n", "=".repeat(9_000), " ".repeat(9_000));
        assert!(!is_cut_of(&[&table], 40));
        assert!(!is_cut_of(&["two words"], 1));
    }

    #[test]
    fn count_without_the_cached_part_and_a_missing_one_prove_nothing() {
        let text = "many different words ".repeat(1_000);
        let messages = [Message::user(text)];
        let usage = |input, cached_input| Usage {
            input,
            cached_input,
            ..Usage::default()
        };
        assert!(is_cut(&messages, usage(100, 0)));
        assert!(!is_cut(&messages, usage(100, 100)));
        assert!(!is_cut(&messages, usage(0, 0)));
    }
}
