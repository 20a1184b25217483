//! Removes reasoning and the model's control tokens from a reply.
//!
//! Models wrap their reasoning in many different marks. Some servers leave the marks in the answer, or omit the opening
//! mark if it is part of the prompt. A mark that the reply only quotes is part of a program and is kept.

use std::cell::LazyCell;
use std::ops::Range;

use roundhouse_proto::ExtractionVersion;

use super::SplitReply;
use super::marks::ModelMarks;
use super::quoting::QuotedParts;

/// The token that ends every message in chat formats that put the reasoning in a separate message.
const END_OF_CHANNEL: &str = "<|end|>";
/// Maximum total length, in bytes, of the control tokens that can precede an opening tag on the same line.
const BEGINNING_BYTES_MAX: usize = 120;
/// Maximum length of a name between `<|` and `|>`, in bytes.
const NAME_BYTES_MAX: usize = 40;
/// The warning for a reply whose reasoning has no visible end.
pub const UNSEPARATED: &str = "the answer was decoded without the special token that ends its reasoning, so a draft may \
    be judged; keep special tokens, or let the server separate the reasoning";

/// A tag in a reply.
#[derive(Clone, Copy, Debug)]
struct ThinkingTag {
    start: usize,
    end: usize,
    pair: &'static (String, String),
    is_opening: bool,
}

impl ThinkingTag {
    /// Reads the opening or the closing tag of `pair`, if `reply` has one at `start`.
    fn read(reply: &str, start: usize, group: &ModelMarks, pair: &'static (String, String)) -> Option<Self> {
        let (opening, closing) = pair;
        let rest = &reply[start..];
        let is_opening = group.begins(rest, opening);
        if !is_opening && !group.begins(rest, closing) {
            return None;
        }

        let mark = if is_opening { opening } else { closing };
        Some(Self {
            start,
            end: start + mark.len(),
            pair,
            is_opening,
        })
    }
}

/// Splits a reply into its answer and its reasoning. If the reasoning is never closed, the answer is empty.
pub fn without_thinking(reply: &str, version: ExtractionVersion) -> SplitReply {
    let marks = KnownMarks(version);
    let mut split = marks.split_at_words(reply);

    let (text, tagged_reasoning) = marks.split_at_tags(&split.text);
    split.reasoning = match (split.reasoning, tagged_reasoning) {
        (Some(first), Some(second)) => Some(first + "\n\n" + &second),
        (first, second) => first.or(second),
    };

    let message = marks.unwrapped(marks.message(&text));
    split.text = if split.reasoning.is_some() || message.len() < text.len() {
        // Keep the first line's indentation, since that line may be code.
        without_blank_lines(message).to_owned()
    } else {
        text
    };
    split
}

/// Like [`without_thinking`] for a base model's answer, which continues its prompt and so keeps its whitespace.
pub fn split_completion(answer: &str, version: ExtractionVersion) -> SplitReply {
    let marks = KnownMarks(version);
    if !version.follows_quotes() {
        return SplitReply::whole(answer);
    }

    let split = without_thinking(answer, version);
    if split.reasoning.is_some() {
        return split;
    }

    // A base model that is not stopped at its end token continues with unrelated text.
    let end = marks.ends(answer).next().map_or(answer.len(), |end| end.start);
    SplitReply::whole(&answer[..end])
}

/// Trims leading blank lines and trailing whitespace.
pub(super) fn without_blank_lines(text: &str) -> &str {
    let text = text.trim_end();
    let first = text.find(|letter: char| !letter.is_whitespace()).unwrap_or(0);
    let line_start = text[..first].rfind('\n').map_or(0, |end| end + 1);
    &text[line_start..]
}

/// The marks that an extraction version knows.
#[derive(Clone, Copy)]
struct KnownMarks(ExtractionVersion);

impl KnownMarks {
    fn groups(self) -> impl Iterator<Item = &'static ModelMarks> + Clone {
        ModelMarks::known_to(self.0)
    }

    /// Splits off reasoning that only plain words set apart.
    fn split_at_words(self, reply: &str) -> SplitReply {
        let quoted = LazyCell::new(|| QuotedParts::find(reply));
        let mut split = SplitReply::whole(reply);

        for words in self.groups().flat_map(|group| &group.words) {
            let Some(rest) = reply.trim_start().strip_prefix(&words.open) else {
                continue;
            };
            let Some(close) = &words.close else {
                // The fence that closes a draft may touch the one that opens the answer.
                split.text = rest.replace("``````", "```\n```");
                split.is_unseparated = true;
                continue;
            };

            let start = reply.len() - rest.len();
            let mut places = rest.rmatch_indices(close.as_str()).map(|(at, _)| start + at);
            if let Some(at) = places.find(|at| !quoted.contains(&(*at..at + close.len()))) {
                split.reasoning = Some(reply[start..at].trim().to_owned());
                reply[at + close.len()..].clone_into(&mut split.text);
                break;
            }

            // The opening word may also begin a sentence or an identifier.
            let is_longer = rest.starts_with(|sign: char| sign.is_lowercase() || " \n_:.,=([".contains(sign));
            if words.is_certain && !(is_longer && words.open.chars().all(char::is_alphabetic)) {
                split.text = String::new();
                split.reasoning = Some(rest.trim().to_owned());
            }
        }

        split
    }

    /// Returns the text outside the reasoning, and the reasoning. Some servers omit the first opening tag, so text
    /// before a lone closing tag is reasoning too.
    fn split_at_tags(self, reply: &str) -> (String, Option<String>) {
        let tags = self.tags(reply);
        let mut reasoning = Vec::new();
        let mut text = String::new();
        let mut at = 0;

        let mut next = tags.iter().position(|tag| tag.is_opening).unwrap_or(tags.len());
        if let Some(close) = tags[..next].iter().rfind(|tag| tag.pair.1 != END_OF_CHANNEL) {
            reasoning.push(reply[..close.start].trim());
            at = close.end;
        }

        while let Some(open) = tags.get(next).copied() {
            next += 1;
            if !open.is_opening {
                continue;
            }
            text.push_str(&reply[at..open.start]);

            let mut closing = (next..tags.len()).filter(|&place| !tags[place].is_opening);
            let last_matching = tags.iter().rfind(|tag| !tag.is_opening && tag.pair == open.pair);
            let close = if last_matching.is_some_and(|tag| tag.start >= open.end) {
                closing.find(|&place| tags[place].pair == open.pair)
            } else {
                closing.next()
            };
            let Some(place) = close else {
                reasoning.push(reply[open.end..].trim());
                text.clear();
                at = reply.len();
                break;
            };

            reasoning.push(reply[open.end..tags[place].start].trim());
            at = tags[place].end;
            next = place + 1;
        }

        text.push_str(&reply[at..]);
        let reasoning = (!reasoning.is_empty()).then(|| reasoning.join("\n\n"));
        (text, reasoning)
    }

    /// Returns the tags in a reply that are not quoted, in order. An opening tag must start a line.
    fn tags(self, reply: &str) -> Vec<ThinkingTag> {
        let quoted = LazyCell::new(|| QuotedParts::find(reply));
        let is_quoted = |tag: &ThinkingTag| {
            if self.0.follows_quotes() {
                return quoted.contains(&(tag.start..tag.end));
            }
            let after = &reply[tag.end..];
            !tag.is_opening && after.starts_with(['"', '\'', '`']) && !after.starts_with("```")
        };
        let pairs: Vec<_> = self
            .groups()
            .flat_map(|group| group.reasoning.iter().map(move |pair| (group, pair)))
            .collect();

        let mut tags: Vec<ThinkingTag> = Vec::new();
        let mut line_start = 0;
        for (start, sign) in reply.match_indices(['<', '[', '◁', '\n']) {
            if sign == "\n" {
                line_start = start + 1;
                continue;
            }
            if tags.last().is_some_and(|tag| start < tag.end) {
                continue;
            }

            let tag = pairs
                .iter()
                .filter_map(|&(group, pair)| ThinkingTag::read(reply, start, group, pair))
                .filter(|tag| !tag.is_opening || self.may_precede_opening(&reply[line_start..start]))
                .find(|tag| !is_quoted(tag));
            if let Some(tag) = tag {
                tags.push(tag);
            }
        }
        tags
    }

    /// Whether an opening tag that follows `text` still counts as the start of its line.
    fn may_precede_opening(self, text: &str) -> bool {
        text.len() <= BEGINNING_BYTES_MAX && self.without_beginning(text).trim().is_empty()
    }

    /// Returns the first non-blank message, without its surrounding control tokens.
    fn message(self, text: &str) -> &str {
        let after_beginning = |at: usize| text.len() - self.without_beginning(&text[at..]).len();
        let mut start = after_beginning(0);
        for end in self.ends(text) {
            let Some(message) = text.get(start..end.start) else {
                continue;
            };
            if !message.trim().is_empty() || end.end == text.len() {
                return message;
            }
            start = after_beginning(end.end);
        }
        &text[start..]
    }

    /// Removes tags such as `<answer>` from both ends of a message.
    fn unwrapped(self, message: &str) -> &str {
        let mut text = message;
        for (open, close) in self.groups().flat_map(|group| &group.wrappers) {
            if !open.is_empty() {
                text = text.trim_start().strip_prefix(open.as_str()).unwrap_or(text);
            }
            text = text.trim_end().strip_suffix(close.as_str()).unwrap_or(text);
        }
        text
    }

    fn without_beginning(self, text: &str) -> &str {
        let mut rest = text;
        while let Some(length) = self.mark_length(rest.trim_start(), |group| &group.starts) {
            rest = &rest.trim_start()[length..];
        }
        rest
    }

    /// Returns the tokens that end a message. Such a token is followed by the end of the line or by another token.
    fn ends(self, text: &str) -> impl Iterator<Item = Range<usize>> {
        let quoted = LazyCell::new(|| QuotedParts::find(text));
        text.match_indices(['<', '[']).filter_map(move |(start, _)| {
            let end = start + self.token(&text[start..])?;
            let rest = text[end..].trim_start_matches([' ', '\t', '\r']);
            let is_last = rest.is_empty() || rest.starts_with('\n') || self.token(rest).is_some();

            let ends_message = if self.0.follows_quotes() {
                is_end_token(&text[..start], &text[start..end], is_last) && !quoted.contains(&(start..end))
            } else {
                is_last
            };
            ends_message.then_some(start..end)
        })
    }

    /// Returns the length of the token that ends a message, if `text` begins with one.
    fn token(self, text: &str) -> Option<usize> {
        if let Some(length) = self.mark_length(text, |group| &group.ends) {
            return Some(length);
        }

        let rest = text.strip_prefix("<|")?;
        let name_length =
            rest.find(|letter: char| !letter.is_ascii_alphanumeric() && !"_- ".contains(letter))?;
        let is_token = rest[name_length..].starts_with("|>") && (1..=NAME_BYTES_MAX).contains(&name_length);
        is_token.then_some(name_length + "<||>".len())
    }

    fn mark_length(self, text: &str, marks: fn(&ModelMarks) -> &Vec<String>) -> Option<usize> {
        self.groups()
            .find_map(|group| marks(group).iter().find(|mark| group.begins(text, mark)))
            .map(String::len)
    }
}

/// Whether a token that follows `before` ends a message. Some tokens also occur in ordinary code or HTML.
fn is_end_token(before: &str, token: &str, is_last: bool) -> bool {
    let window_start = before.floor_char_boundary(before.len().saturating_sub(BEGINNING_BYTES_MAX));
    let window = &before[window_start..];
    let line = window.rsplit('\n').next().unwrap_or(window);
    let looks_like_index = token
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
        .is_some_and(|name| name.chars().all(char::is_alphabetic));

    match token {
        "</s>" => is_last && !line.contains("<s>"),
        "<|endoftext|>" | "<file_sep>" | "<｜end▁of▁sentence｜>" => is_last || !line.ends_with(' '),
        _ if looks_like_index => is_last && (line.is_empty() || line.ends_with(['`', ';', '}'])),
        _ => is_last,
    }
}

#[cfg(test)]
mod tests;
