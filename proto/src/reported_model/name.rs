//! Decides whether two names mean the same model.

use std::collections::BTreeSet;

/// The words that name a vendor, a region or a kind of file instead of a model.
const FILLERS: &str =
    "anthropic apac eu ggml gguf global google latest meta mlx model openai snapshots ud us";
/// The letters with which a number format begins, as in `q4` or `bf16`.
const FORMATS: [&str; 7] = ["q", "iq", "f", "bf", "fp", "mxfp", "int"];
/// The length of a commit's hash, which names a directory in Hugging Face's cache.
const HASH_CHARS: usize = 40;

/// The last meaningful part of a path, in lower case.
#[derive(Default)]
struct ModelName {
    /// Their order is ignored, because OpenRouter answers `claude-haiku-4.5` as `claude-4.5-haiku`.
    words: BTreeSet<String>,
    /// Versions and sizes, in order.
    numbers: Vec<String>,
    /// The digits of a date or a revision.
    snapshot: String,
    quantization: String,
}

/// Whether the names differ only in spelling and path, or in a tag, snapshot or quantization that just one of them has.
pub(super) fn is_same(a: &str, b: &str) -> bool {
    let agree = |a: &str, b: &str| a.is_empty() || b.is_empty() || a == b;
    let matches = |(a, b)| match (ModelName::of(a), ModelName::of(b)) {
        (Some(a), Some(b)) => {
            (a.words, a.numbers) == (b.words, b.numbers)
                && agree(&a.snapshot, &b.snapshot)
                && agree(&a.quantization, &b.quantization)
        }
        _ => a == b.trim_end_matches(".gguf"),
    };
    [(a, b), (untagged(a), b), (a, untagged(b))]
        .into_iter()
        .any(matches)
}

/// Whether both names state a number of parameters, such as `32B`, and have none in common.
pub(super) fn sizes_differ(a: &str, b: &str) -> bool {
    let is_size = |number: &String| {
        number
            .strip_suffix(['b', 'm'])
            .is_some_and(|n| n.parse::<u16>().is_ok())
    };
    let numbers = |name| ModelName::of(name).unwrap_or_default().numbers.into_iter();
    let [a, b] = [a, b].map(|name| BTreeSet::from_iter(numbers(name).filter(is_size)));
    !a.is_empty() && !b.is_empty() && a.is_disjoint(&b)
}

fn untagged(name: &str) -> &str {
    name.rsplit_once(':').map_or(name, |(name, _)| name)
}

impl ModelName {
    fn of(path: &str) -> Option<Self> {
        // Amazon Bedrock appends a version of its own.
        let path = path.trim_end_matches("-v1:0").to_lowercase().replace("--", "/");
        path.rsplit('/')
            .map(Self::of_part)
            .find(|name| !name.words.is_empty() || !name.numbers.is_empty())
    }

    fn of_part(part: &str) -> Self {
        let mut name = Self::default();
        let unsharded = part.split("-00001-of-").next().unwrap_or(part);
        let tokens = unsharded.split(|c: char| !c.is_alphanumeric());
        let is_filler =
            |token: &str| token.len() == HASH_CHARS || FILLERS.split(' ').any(|word| word == token);
        let mut tokens = tokens.filter(|token| !is_filler(token)).peekable();
        let is_number = |token: &str| token.parse::<u32>().is_ok();
        while let Some(token) = tokens.next() {
            let (word, number) =
                token.split_at(token.find(|c: char| c.is_ascii_digit()).unwrap_or(token.len()));
            if FORMATS.contains(&word) && is_number(number) || ["awq", "gptq"].contains(&token) {
                name.quantization += token;
                let is_variant = |next: &&str| next.len() == 1 || next.starts_with('x');
                name.quantization
                    .extend(std::iter::from_fn(|| tokens.next_if(is_variant)));
            } else if is_number(token)
                && matches!(
                    (token.len(), token.starts_with('0')),
                    (4 | 6 | 8, _) | (2 | 3, true)
                )
            {
                name.snapshot += token;
                name.snapshot
                    .extend(std::iter::from_fn(|| tokens.next_if(|next| is_number(next))));
            } else {
                name.words.extend((!word.is_empty()).then(|| word.to_owned()));
                name.numbers
                    .extend((!number.is_empty()).then(|| number.to_owned()));
            }
        }
        // Version 4.0 is version 4.
        name.numbers.pop_if(|last| last == "0");
        name
    }
}
