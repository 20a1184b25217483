//! Sets the sentences of the console for a page: a command becomes code, and Chinese gets its own punctuation.
//!
//! The console and the reports keep their ASCII marks, because other programs search them.

use minijinja::HtmlEscape;

/// How far each full-width form is from its ASCII character in Unicode.
const FULL_WIDTH_OFFSET: u32 = 0xfee0;

/// Escapes a sentence, and turns the text between each pair of backticks into code.
pub(super) fn html(text: &str) -> String {
    let text = punctuated(text);
    let pieces: Vec<&str> = text.split('`').collect();
    let has_only_pairs =
        pieces.len() % 2 == 1 && pieces.iter().skip(1).step_by(2).all(|code| !code.is_empty());
    if !has_only_pairs {
        return HtmlEscape(&text).to_string();
    }

    let mut html = String::new();
    for (index, piece) in pieces.into_iter().enumerate() {
        html += &match index % 2 {
            0 => HtmlEscape(piece).to_string(),
            _ => format!("<code>{}</code>", HtmlEscape(piece)),
        };
    }
    html
}

/// Gives a text that has Chinese in it full-width marks. Code, intervals and marks inside a word stay as they are.
pub(super) fn punctuated(text: &str) -> String {
    if !text.chars().any(is_chinese) {
        return text.to_owned();
    }

    let mut result = String::new();
    let mut literal_end = None;
    // Whether each open bracket was replaced.
    let mut brackets = Vec::new();
    let mut rest = text.chars().peekable();
    while let Some(sign) = rest.next() {
        let ends_word = rest
            .peek()
            .is_none_or(|next| next.is_whitespace() || is_chinese(*next));
        let begins_word = result
            .chars()
            .next_back()
            .is_none_or(|last| !last.is_ascii_graphic());

        let is_widened = match sign {
            _ if literal_end.is_some() => {
                literal_end = literal_end.filter(|end| *end != sign);
                false
            }
            '`' | '[' => {
                literal_end = Some(if sign == '[' { ']' } else { sign });
                false
            }
            '(' => {
                brackets.push(begins_word);
                begins_word
            }
            // A link may stand between a bracket and its partner.
            ')' => brackets.pop().unwrap_or(true),
            ',' | ';' | ':' => ends_word,
            _ => false,
        };

        if is_widened {
            // A full-width mark has its own space.
            result.truncate(result.trim_end_matches(' ').len());
            rest.next_if_eq(&' ');
            result.extend(char::from_u32(u32::from(sign) + FULL_WIDTH_OFFSET));
        } else {
            result.push(sign);
        }
    }
    result
}

fn is_chinese(sign: char) -> bool {
    ('\u{4e00}'..='\u{9fff}').contains(&sign)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_become_escaped_code() {
        assert_eq!(
            html("run `a <b>` & `c`"),
            "run <code>a &lt;b&gt;</code> &amp; <code>c</code>"
        );
        assert_eq!(html("one ` <"), "one ` &lt;");
        assert_eq!(html("``` and ```"), "``` and ```");
    }

    #[test]
    fn only_chinese_prose_gets_wide_marks() {
        for (text, expected) in [
            (
                "提示: 共 1,234 个 (其中 2 个), 请看; 好",
                "提示：共 1,234 个（其中 2 个），请看；好",
            ),
            (
                "差异 [+1.0, +2.0], 运行 `a, b: (c)`",
                "差异 [+1.0, +2.0]，运行 `a, b: (c)`",
            ),
            ("调用 mine.py:solve(x) 于 10:30", "调用 mine.py:solve(x) 于 10:30"),
            (" 个, 共 12 个):", " 个，共 12 个）："),
            ("hint: a, b (c)", "hint: a, b (c)"),
        ] {
            assert_eq!(punctuated(text), expected);
        }
    }
}
