//! Recognises an answer that has fallen into a loop, which no number of tokens would complete.

/// How often a passage must occur in a row. Code often has two similar blocks.
const OCCURRENCES_MIN: usize = 3;

/// Whether the second half of `text` consists of one passage, over and over. A loop that counts or varies is not recognised.
pub(crate) fn repeats_itself(text: &str) -> bool {
    repeated_passage(text).is_some()
}

/// Whether that passage is a single word, or spans lines. Only such an answer is denied a higher limit. A phrase that
/// recurs within one line gets the benefit of the doubt, which costs one call.
pub(crate) fn repeats_word_or_lines(text: &str) -> bool {
    let Some(passage) = repeated_passage(text) else {
        return false;
    };

    let space_count = passage.iter().filter(|byte| **byte == b' ').count();
    space_count <= 1 || passage.contains(&b'\n')
}

/// Returns one period of the second half of `text`. It may begin in the middle of a word or a character.
fn repeated_passage(text: &str) -> Option<&[u8]> {
    let second_half = &text.as_bytes()[text.len() / 2..];
    let period = shortest_period(second_half);
    let is_repeated = period > 0 && period * OCCURRENCES_MIN <= second_half.len();
    is_repeated.then(|| &second_half[..period])
}

/// Returns the smallest shift at which `bytes` match themselves. It uses the prefix function of Knuth, Morris and Pratt,
/// which takes linear time.
fn shortest_period(bytes: &[u8]) -> usize {
    // For each end, the length of the longest proper prefix that also ends there.
    let mut borders = vec![0; bytes.len()];
    let mut border = 0;

    for (end, byte) in bytes.iter().enumerate().skip(1) {
        while border > 0 && *byte != bytes[border] {
            border = borders[border - 1];
        }
        if *byte == bytes[border] {
            border += 1;
        }
        borders[end] = border;
    }
    bytes.len() - border
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steps(count: u32) -> String {
        let steps: Vec<String> = (1..=count).map(|step| format!("Step {step} follows.")).collect();
        steps.join("\n")
    }

    #[test]
    fn loop_may_follow_other_text_and_end_anywhere() {
        assert!(repeats_itself(&"so, ".repeat(1_000)));
        assert!(repeats_itself(&format!(
            "{}{}等",
            steps(50),
            "等一下。".repeat(200)
        )));
        assert!(repeats_itself(&steps(40).repeat(7)));
    }

    #[test]
    fn phrase_within_a_line_is_no_reason_to_deny_tokens() {
        assert!(repeats_word_or_lines(&"so, ".repeat(1_000)));
        assert!(repeats_word_or_lines(&"Let me try that again.\n".repeat(1_000)));
        assert!(!repeats_word_or_lines(&"Let us see. ".repeat(1_000)));
        assert!(!repeats_word_or_lines(&steps(1_000)));
    }

    #[test]
    fn text_that_makes_progress_is_no_loop() {
        assert!(!repeats_itself(""));
        assert!(!repeats_itself(&steps(1_000)));
        assert!(!repeats_itself(&steps(40).repeat(2)));
        assert!(!repeats_itself(&format!("{}{}", "=".repeat(5_000), steps(5))));
    }
}
