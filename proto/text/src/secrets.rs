//! Recognises keys and passwords in text by their form. When in doubt, it takes a word for a key.

use std::ops::Range;

/// The words that mark a name as a secret's.
pub const SECRET_WORDS: [&str; 6] = ["KEY", "APIKEY", "TOKEN", "SECRET", "PASSWORD", "CREDENTIALS"];
/// What stands in place of a key.
pub const MASK: &str = "***";

/// How the keys of vendors begin. Many share `sk-`, among them OpenAI, Anthropic, DeepSeek and OpenRouter.
const KEY_PREFIXES: [&str; 14] = [
    "sk-",
    "sk_",
    "AIza",
    "gsk_",
    "xai-",
    "hf_",
    "pplx-",
    "nvapi-",
    "csk-",
    "fw_",
    "tgp_",
    "AKIA",
    "ghp_",
    "github_pat_",
];
/// The number of characters that must follow such a prefix.
const AFTER_PREFIX_CHARS_MIN: usize = 16;
/// The length of the keys of Azure and Mistral, which have no prefix.
pub const BARE_KEY_CHARS_MIN: usize = 32;
/// No shorter word counts as random.
const RANDOM_CHARS_MIN: usize = 20;
/// The number of pieces that a random word has at least. See [`pieces_of`].
const RANDOM_PIECES_MIN: usize = 5;
/// The lengths of the groups of a UUID.
const UUID_GROUPS: [usize; 5] = [8, 4, 4, 4, 12];
/// How much of a key's end a label keeps, so that two runs still have different labels.
const LABEL_END_CHARS: usize = 4;

/// Whether a name or a path has one of the [`SECRET_WORDS`], in the singular or the plural.
pub fn is_secret_name(name: &str) -> bool {
    let mut spaced = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && spaced.ends_with(|last: char| last.is_ascii_lowercase()) {
            spaced.push(' ');
        }
        spaced.push(letter);
    }

    let singular = |word: &str| word.trim_end_matches(['s', 'S']).to_ascii_uppercase();
    let secret_words = SECRET_WORDS.map(singular);
    spaced
        .split(|c: char| !c.is_ascii_alphabetic())
        .any(|word| secret_words.contains(&singular(word)))
}

/// Whether a text has a key with a vendor's prefix.
pub fn has_vendor_key(text: &str) -> bool {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '_')
        .any(is_vendor_key)
}

/// Returns where a text has words that look like keys: those with a vendor's prefix, and long random ones.
pub fn find_keys(text: &str) -> impl Iterator<Item = Range<usize>> {
    // These are the characters of Base64, in both of its alphabets.
    let ends_word = |c: char| !c.is_ascii_alphanumeric() && !"-_+/".contains(c);

    text.split(ends_word)
        .filter(|word| is_random(word) || has_vendor_key(word))
        .map(move |word| {
            let start = word.as_ptr().addr() - text.as_ptr().addr();
            start..start + word.len()
        })
}

/// Replaces each word that looks like a key with [`MASK`] and the word's last few characters.
pub fn mask_label(label: &str) -> String {
    let hidden = find_keys(label).map(|key| key.start..key.end - LABEL_END_CHARS);
    mask(label, hidden)
}

/// Replaces the `hidden` parts of a text with [`MASK`]. They must be in order, and must not overlap.
pub fn mask(text: &str, hidden: impl Iterator<Item = Range<usize>>) -> String {
    let mut masked = String::new();
    let mut shown_from = 0;
    for part in hidden {
        masked += &text[shown_from..part.start];
        masked += MASK;
        shown_from = part.end;
    }

    masked + &text[shown_from..]
}

fn is_vendor_key(word: &str) -> bool {
    KEY_PREFIXES.iter().any(|prefix| {
        let rest = word.strip_prefix(prefix).unwrap_or_default();
        // A name such as `hf_model_name_or_path` consists of short words.
        let is_identifier =
            prefix.ends_with('_') && rest.split('_').all(|part| part.len() < AFTER_PREFIX_CHARS_MIN);
        rest.len() >= AFTER_PREFIX_CHARS_MIN && !is_identifier
    })
}

/// Whether a word is long, and changes between letters, capitals and digits more often than a name would.
///
/// The entropy of its characters would not do: an alphabet has more of that than a hexadecimal key.
fn is_random(word: &str) -> bool {
    if word.len() < RANDOM_CHARS_MIN {
        return false;
    }

    let parts: Vec<&str> = word.split(['-', '_', '+', '/']).collect();
    if parts.windows(UUID_GROUPS.len()).any(is_uuid) || parts.iter().any(|part| is_key_in_one_case(part)) {
        return true;
    }

    // Parts with fewer pieces, such as `70B` and `FP8`, are common in the names of models.
    let mixed_parts = parts.into_iter().map(pieces_of).filter(|pieces| pieces.len() > 2);
    let (syllables, others): (Vec<&str>, Vec<&str>) =
        mixed_parts.flatten().partition(|piece| is_pronounceable(piece));
    others.len() >= RANDOM_PIECES_MIN && others.len() > syllables.len()
}

fn is_uuid(groups: &[&str]) -> bool {
    let is_hexadecimal = |group: &str| group.bytes().all(|digit| digit.is_ascii_hexdigit());
    let mut expected = groups.iter().zip(UUID_GROUPS);
    expected.all(|(group, length)| group.len() == length && is_hexadecimal(group))
}

/// The letters of such a key come in longer runs, which can often be pronounced.
fn is_key_in_one_case(part: &str) -> bool {
    let has_both_cases =
        part.contains(|c: char| c.is_ascii_lowercase()) && part.contains(|c: char| c.is_ascii_uppercase());
    part.len() >= BARE_KEY_CHARS_MIN && !has_both_cases && pieces_of(part).len() >= RANDOM_PIECES_MIN
}

fn is_pronounceable(piece: &str) -> bool {
    piece.len() > 2 && piece.contains(|letter: char| "aeiouy".contains(letter.to_ascii_lowercase()))
}

/// Splits ASCII letters and digits as a reader of camel case would: `parseHTTPReply2` has `parse`, `HTTP`, `Reply` and `2`.
fn pieces_of(part: &str) -> Vec<&str> {
    let bytes = part.as_bytes();
    let begins_piece = |index: usize| {
        let before = bytes[index - 1];
        let is_before_small = bytes.get(index + 1).is_some_and(u8::is_ascii_lowercase);
        let is_initial =
            bytes[index].is_ascii_uppercase() && (before.is_ascii_lowercase() || is_before_small);
        is_initial || before.is_ascii_digit() != bytes[index].is_ascii_digit()
    };

    let mut pieces = Vec::new();
    let mut start = 0;
    for index in (1..bytes.len()).filter(|&index| begins_piece(index)) {
        pieces.push(&part[start..index]);
        start = index;
    }

    pieces.push(&part[start..]);
    pieces
}

#[cfg(test)]
mod tests {
    use roundhouse_proto::Digest;

    use super::*;

    const DIGITS: &str = "0123456789";
    const SMALL: &str = "abcdefghijklmnopqrstuvwxyz";

    /// Draws each character from the hash of the seed and its position.
    fn random_key(alphabet: &str, length: usize, seed: usize) -> String {
        let draw = |position: usize| {
            let hash = Digest::compute(format!("{seed} {position}").as_bytes()).to_string();
            let number = usize::from_str_radix(&hash[..6], 16).expect("a hash is hexadecimal");
            char::from(alphabet.as_bytes()[number % alphabet.len()])
        };
        (0..length).map(draw).collect()
    }

    fn has_key(text: &str) -> bool {
        find_keys(text).next().is_some()
    }

    #[test]
    fn nearly_all_random_keys_are_found() {
        let capitals = SMALL.to_uppercase();
        let base62 = format!("{DIGITS}{SMALL}{capitals}");

        for (alphabet, length, missed_max) in [
            (format!("{DIGITS}abcdef"), 32, 0),
            (format!("{DIGITS}{SMALL}"), 32, 5),
            (base62.clone(), 24, 15),
            (base62.clone(), 32, 3),
            (format!("{base62}-_"), 43, 1),
            (format!("{base62}+/"), 40, 1),
        ] {
            let keys = (0..1_000).map(|seed| random_key(&alphabet, length, seed));
            let missed: Vec<String> = keys.filter(|key| !has_key(&format!("['{key}']"))).collect();
            assert!(missed.len() <= missed_max, "{missed:?}");
        }
    }

    #[test]
    fn every_uuid_is_found() {
        for seed in 0..200 {
            let groups = UUID_GROUPS.map(|length| random_key("0123456789abcdef", length, seed + length));
            let text = format!("https://host/v1/{}", groups.join("-"));
            assert!(has_key(&text), "{text}");
        }
    }

    #[test]
    fn ordinary_source_has_no_key() {
        for text in [
            "Qwen/Qwen3-235B-A22B-Instruct-2507-FP8",
            "meta-llama/Llama-4-Maverick-17B-128E-Instruct-FP8",
            "neuralmagic/Mixtral-8x22B-Instruct-quantized.w4a16",
            "claude-3-5-sonnet-20241022",
            "from transformers import Qwen2VLForConditionalGeneration",
            "ALPHABET = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/'",
            "assert factorial(30) == 265252859812191058636308480000000",
            "assert count('ACGTTGCATGTCGCATGATGCATGAGAGCTACGT') == 4",
            "hf_model_name_or_path = 'sk-...'",
            include_str!("../../../deploy/methods/agreement.py"),
            include_str!("../../../worker/src/external/roundhouse_method.py"),
        ] {
            let keys: Vec<&str> = find_keys(text).map(|key| &text[key]).collect();
            assert_eq!(keys, [""; 0]);
        }
    }

    #[test]
    fn label_keeps_the_end_of_a_key() {
        let label = format!("题=1, key=sk-{}, rounds=3", "a1B2".repeat(6));
        assert_eq!(mask_label(&label), "题=1, key=***a1B2, rounds=3");
    }

    #[test]
    fn only_whole_words_make_a_name_secret() {
        let names = [
            "api-keys.txt",
            "Secrets/a.py",
            "openaiKey2.txt",
            "tokenizer.py",
            "monkey.md",
        ];
        assert_eq!(names.map(is_secret_name), [true, true, true, false, false]);
    }
}
