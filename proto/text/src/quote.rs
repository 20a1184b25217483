//! Quotes untrusted text from a data set for terminal output, such as errors, warnings and tables.
//!
//! Control characters and bidirectional formatting marks are escaped, and long text is truncated.

use std::fmt::Write as _;

/// The maximum length of quoted text, in characters.
pub const QUOTED_CHARS_MAX: usize = 80;

/// Returns `text` as one line, escaping unsafe characters and truncating it to `chars_max` characters.
pub fn plain(text: &str, chars_max: usize) -> String {
    let mut out = String::with_capacity(text.len().min(chars_max.saturating_mul(4)));
    for (count, character) in text.chars().enumerate() {
        if count == chars_max {
            out.push('…');
            break;
        }
        if is_unsafe(character) {
            // Writing to a String cannot fail.
            let _ = write!(out, "{}", character.escape_default());
        } else {
            out.push(character);
        }
    }
    out
}

/// Applies [`plain`] with a limit of [`QUOTED_CHARS_MAX`] characters, and wraps the result in backticks.
pub fn quoted(text: &str) -> String {
    format!("`{}`", plain(text, QUOTED_CHARS_MAX))
}

/// Whether this is a control character or a Unicode mark that reorders or hides text (bidirectional controls,
/// zero-width characters, line separators and tags).
fn is_unsafe(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{00ad}' | '\u{061c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}'
                | '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e007f}'
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_escapes_only_unsafe_characters() {
        assert_eq!(plain("A. Café 中文?", 80), "A. Café 中文?");
        assert_eq!(
            plain("a\u{1b}[2J\nb\u{202e}c\u{7}", 80),
            "a\\u{1b}[2J\\nb\\u{202e}c\\u{7}"
        );
    }

    #[test]
    fn long_text_is_truncated() {
        assert_eq!(plain("abcd", 4), "abcd");
        assert_eq!(plain("abcde", 4), "abcd…");
        assert_eq!(quoted("x"), "`x`");
    }
}
