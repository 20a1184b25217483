//! Tests how many bytes a comparison examines, and how much memory it uses.

use super::*;

/// Size of the longest text, in bytes.
const BYTES: usize = 1 << 18;
/// The chunk size, which matches the size of the chunks that a sandbox delivers.
const PIECE_BYTES: usize = 64 << 10;
/// Maximum number of times that a byte may be examined. A byte is examined when it arrives, when its token's end is
/// located, and when it is parsed as a digit.
const LOOKS_MAX: usize = 6;
/// Maximum heap usage for any input, in bytes.
const HELD_BYTES_MAX: usize = 2048;

const COMPARATORS: [&str; 6] = [
    "code-contests",
    "tokens",
    "lines",
    "unordered-lines",
    "exact",
    "float",
];

/// Returns the number of compared bytes and the peak heap usage.
fn cost(comparator: Comparator, expected: &[u8], actual: &[u8]) -> (usize, usize) {
    STEPS.set(0);
    let mut comparison = OutputComparison::new(comparator, expected).unwrap();
    let mut held = 0;
    for piece in actual.chunks(PIECE_BYTES) {
        comparison.feed(piece);
        held = held.max(comparison.held_bytes());
    }
    comparison.finish();
    (STEPS.get(), held)
}

fn repeated(word: &str, bytes: usize) -> Vec<u8> {
    word.bytes().cycle().take(bytes).collect()
}

#[test]
fn comparison_takes_linear_time_and_constant_memory() {
    let words = [
        "a", "1", "0", "9.", "1e1", "-", "inf", " ", "\n", "\r\n", " \n", "\x0c", "a\n", "a b", "1 ", "1.0 ",
        "1.5\n", "nan\n", "\t \t", "a \t", "+0",
    ];
    let texts = |bytes| {
        words.map(|word| {
            [
                repeated(word, bytes),
                repeated(&format!("{word}{word} {word}1.0\n"), bytes),
            ]
        })
    };
    let texts: Vec<Vec<u8>> = texts(BYTES / 64).into_iter().flatten().collect();
    for comparator in COMPARATORS {
        let comparator = comparator.parse().unwrap();
        for expected in &texts {
            for actual in &texts {
                let (steps, held) = cost(comparator, expected, actual);
                let shown = || format!("{comparator}: {:?} and {:?}", &expected[..12], &actual[..12]);
                assert!(
                    steps <= LOOKS_MAX * (expected.len() + actual.len()),
                    "{steps} steps, {}",
                    shown()
                );
                assert!(held <= HELD_BYTES_MAX, "{held} bytes, {}", shown());
            }
        }
    }
}

#[test]
fn long_token_is_scanned_only_until_mismatch() {
    for (expected, word, lost) in [
        ("15", "1", false),
        ("15.5", "0", false),
        ("0", "0", false),
        ("15", "x", true),
        ("xyz", "1", true),
    ] {
        for comparator in ["code-contests", "float"] {
            let comparator = comparator.parse().unwrap();
            let steps = |bytes| cost(comparator, expected.as_bytes(), &repeated(word, bytes)).0;
            let (half, whole) = (steps(BYTES / 2), steps(BYTES));
            let few = 4 * HELD_BYTES_MAX;
            match lost {
                true => assert!(whole < few, "{comparator}: {expected} and {word}…: {whole} looks"),
                false => {
                    assert!(
                        half >= BYTES / 2,
                        "{comparator}: {expected} and {word}…: {half} steps"
                    );
                    assert!(
                        whole <= 2 * half + few,
                        "{comparator}: {half} steps, then {whole}"
                    );
                }
            }
        }
    }
}
