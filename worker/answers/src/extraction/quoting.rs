//! Tells whether a reply uses a mark such as `</think>`, or only quotes it in code or in quotation marks.
//!
//! A reply mixes prose with code in any language, and its drafts may stop anywhere. So quotation marks count only if they
//! pair up nearby, and the lexer, which would follow a stray one to the end of the reply, is not used.

use std::ops::Range;

const FENCE: &str = "```";
/// How much of the word before a mark is examined.
const WORD_BYTES_MAX: usize = 60;
/// The words that may directly precede the quotation mark of a string, as in `f"…"`.
const STRING_PREFIXES: [&str; 7] = ["", "r", "f", "b", "rb", "rf", "fr"];

/// The parts of a reply in which marks are only quoted. Each list is sorted, and its ranges do not overlap.
pub(super) struct QuotedParts<'a> {
    reply: &'a str,
    /// The code in closed blocks, without trailing whitespace.
    blocks: Vec<Range<usize>>,
    strings: Vec<Range<usize>>,
    comments: Vec<Range<usize>>,
}

impl<'a> QuotedParts<'a> {
    pub(super) fn of(reply: &'a str) -> Self {
        let (mut strings, mut comments, mut at) = (Vec::new(), Vec::<Range<usize>>::new(), 0);
        // If a kind of quotation mark is not closed, no other of that kind is closed before the same limit.
        let mut unclosed_until = [0; 5];
        while let Some(found) = reply[at..].find(['"', '\'', '`', '#', '/']) {
            let (before, rest) = reply.split_at(at + found);
            let start = before.len();
            at = start + 1;
            let quotes = ["\"\"\"", "'''", "\"", "'", "`"].into_iter().enumerate();
            if rest.starts_with("``") {
                at = reply.len() - rest.trim_start_matches('`').len();
            } else if let Some((kind, quote)) = quotes.clone().find(|(_, quote)| rest.starts_with(quote)) {
                at = start + quote.len();
                if start >= unclosed_until[kind] && opens_string(before) {
                    match string_length(&rest[quote.len()..], quote) {
                        Ok(length) => {
                            at += length;
                            strings.push(start..at);
                        }
                        Err(limit) => unclosed_until[kind] = at + limit,
                    }
                }
            } else if (rest.starts_with("# ") || rest.starts_with("// "))
                && comments.last().is_none_or(|last| last.end <= start)
            {
                comments.push(start..start + rest.find('\n').unwrap_or(rest.len()));
            }
        }
        Self {
            reply,
            blocks: closed_blocks(reply),
            strings,
            comments,
        }
    }

    /// Whether the mark at `mark` is only quoted.
    pub(super) fn contains(&self, mark: &Range<usize>) -> bool {
        let around = |parts: &[Range<usize>]| {
            let part = parts.get(parts.partition_point(|part| part.end <= mark.start))?;
            (part.start <= mark.start).then_some(part.end)
        };
        // A model that stops in the middle of a block or a comment writes its mark directly after the last word.
        let before = &self.reply[self
            .reply
            .floor_char_boundary(mark.start.saturating_sub(WORD_BYTES_MAX))
            ..mark.start];
        let word = before.rsplit(char::is_whitespace).next().unwrap_or(before);
        around(&self.strings).is_some()
            || around(&self.blocks).is_some_and(|end| mark.end < end)
            || around(&self.comments).is_some() && (matches!(word, "" | "(") || word.starts_with('<'))
    }
}

/// Whether a quotation mark that follows `before` can open a string. An apostrophe cannot.
fn opens_string(before: &str) -> bool {
    let word = &before[before.trim_end_matches(char::is_alphanumeric).len()..];
    STRING_PREFIXES
        .iter()
        .any(|prefix| prefix.eq_ignore_ascii_case(word))
}

/// Returns the length of a string's content and its closing `quote`.
///
/// # Errors
/// Returns how far the search went: to the end of the line, or for triple quotes to the next fence.
fn string_length(text: &str, quote: &str) -> Result<usize, usize> {
    let mut signs = text.char_indices();
    while let Some((at, sign)) = signs.next() {
        let rest = &text[at..];
        if rest.starts_with(FENCE) || sign == '\n' && quote.len() == 1 {
            return Err(at);
        } else if sign == '\\' && quote != "`" {
            signs.next();
        } else if (rest.strip_prefix(quote)).is_some_and(|after| !after.starts_with(char::is_alphanumeric)) {
            return Ok(at + quote.len());
        }
    }
    Err(text.len())
}

/// Returns the code in closed blocks. If a fence without a language is left over, it is unclear which fences belong
/// together, and the result is empty.
fn closed_blocks(reply: &str) -> Vec<Range<usize>> {
    let (mut blocks, mut open, mut start) = (Vec::new(), None, 0);
    for line in reply.split_inclusive('\n') {
        let mut rest = line.trim();
        let after_fence = rest.starts_with(FENCE).then(|| rest.trim_start_matches('`'));
        if let Some(((code, _), after)) = open.zip(after_fence)
            && !after.starts_with(char::is_alphanumeric)
        {
            blocks.push(code..code + reply[code..start].trim_end().len());
            (open, rest) = (None, after);
        }
        start += line.len();
        let is_tag = |tag: &str| {
            tag.chars()
                .all(|sign| sign.is_alphanumeric() || "+#-".contains(sign))
        };
        if let Some((_, tag)) = rest.rsplit_once(FENCE).filter(|(_, tag)| is_tag(tag)) {
            open = Some((start, tag.is_empty()));
        }
    }
    match open {
        Some((_, true)) => Vec::new(),
        Some((_, false)) | None => blocks,
    }
}
