//! The escapes with which a flag's value holds a line break, a tab or a backslash.

/// Writes a text with `\n`, `\t` and `\\`.
pub fn escape(text: &str) -> String {
    text.replace('\\', r"\\")
        .replace('\n', r"\n")
        .replace('\t', r"\t")
}

/// The inverse of [`escape`]; None if a backslash starts no such escape.
pub fn unescape(text: &str) -> Option<String> {
    let mut plain = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        plain.push(match c {
            '\\' => match chars.next()? {
                'n' => '\n',
                't' => '\t',
                '\\' => '\\',
                _ => return None,
            },
            c => c,
        });
    }
    Some(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_text_is_read_back() {
        let (plain, escaped) = ("\nif\t\\n", r"\nif\t\\n");
        assert_eq!(escape(plain), escaped);
        assert_eq!(unescape(escaped).as_deref(), Some(plain));
        assert_eq!((unescape(r"\r"), unescape(r"a\")), (None, None));
    }
}
