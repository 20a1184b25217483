//! Recognises an answer that has fallen into a loop, which no number of tokens would complete.

/// How often a passage must occur in a row. Code often has two similar blocks.
const OCCURRENCES_MIN: usize = 3;

/// Whether the second half of `text` consists of one passage, over and over. A loop that counts or varies is not recognised.
pub(crate) fn repeats_itself(text: &str) -> bool {
    let second_half = &text.as_bytes()[text.len() / 2..];
    !second_half.is_empty() && shortest_period(second_half) * OCCURRENCES_MIN <= second_half.len()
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
    fn text_that_makes_progress_is_no_loop() {
        assert!(!repeats_itself(""));
        assert!(!repeats_itself(&steps(1_000)));
        assert!(!repeats_itself(&steps(40).repeat(2)));
        assert!(!repeats_itself(&format!("{}{}", "=".repeat(5_000), steps(5))));
    }
}
