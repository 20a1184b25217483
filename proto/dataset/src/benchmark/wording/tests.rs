//! Tests of the mistakes in a file of wordings.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use super::*;
use crate::Benchmark;

const MANIFEST: &str = "wordings = 'w.toml'\nfields = { id = 'id', statement = 'text' }\ntests = [{ field = 'tests' }]\n\
                        protocol = { prompt = '{{ statement }}' }";
const CONTENT: &[u8] = b"one \xff two";

/// Returns a valid file, whose piece `first` is the first word of [`CONTENT`].
fn valid_file() -> String {
    format!(
        "files.f = {{ url = 'https://host.example/f.py', sha256 = '{}', bytes = 9 }}\n\
         pieces.first = {{ file = 'f', offset = 0, length = 3, sha256 = '{}' }}\n\
         wordings.official = {{ prompt = '{{{{ pieces.first }}}}' }}",
        Digest::compute(CONTENT),
        Digest::compute(b"one")
    )
}

fn read(wordings: &str) -> Result<Benchmark, String> {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("benchmark.toml"), MANIFEST).unwrap();
    std::fs::write(directory.path().join("w.toml"), wordings).unwrap();
    Benchmark::read(directory.path()).map_err(|error| error.to_string())
}

fn apply(wordings: &str) -> Result<BenchmarkProtocol, WordingError> {
    let benchmark = read(wordings).unwrap();
    let wording = &benchmark.wordings[OFFICIAL];
    let files = wording.files(RequestKind::Chat).into_iter();
    let contents = files.map(|file| (file, CONTENT.to_vec())).collect();
    wording.applied_to(benchmark.protocol(None).unwrap(), RequestKind::Chat, &contents)
}

#[test]
fn mistake_is_reported_with_its_line() {
    for (right, wrong, reason) in [
        ("https:", "file:", "line 1"),
        ("bytes = 9", "bytes = 99_000_000", "at most 16 MiB"),
        ("file = 'f'", "file = 'g'", "from the table `files`"),
        ("offset = 0", "offset = 7", "end within the file"),
        (
            "{{ pieces.first }}",
            "{{ pieces.second }}",
            "no piece is called `second`",
        ),
        ("{{ pieces.first }}", "{% if %}", "line 3"),
    ] {
        let error = read(&valid_file().replace(right, wrong)).unwrap_err();
        assert!(error.contains("w.toml`") && error.contains(reason), "{error}");
    }
}

#[test]
fn piece_needs_its_hash_and_must_be_text() {
    let worded = apply(&valid_file()).unwrap();
    assert_eq!(worded.prompts.templates[PromptSet::PIECES], r#"{"first":"one"}"#);

    let moved = valid_file().replace("offset = 0", "offset = 4");
    assert!(matches!(apply(&moved), Err(WordingError::OtherPiece { .. })));

    let hashes = [&b"one"[..], b"\xff t"].map(|bytes| Digest::compute(bytes).to_string());
    let not_text = moved.replace(&hashes[0], &hashes[1]);
    assert!(matches!(apply(&not_text), Err(WordingError::NoText(_))));
}

#[test]
fn base_model_needs_only_the_files_of_its_template() {
    let benchmarks = Benchmark::built_in();
    let wordings = benchmarks.flat_map(|benchmark| benchmark.wordings.values());

    for wording in wordings {
        let chat_files = wording.files(RequestKind::Chat);
        assert!(!chat_files.is_empty(), "{wording:?}");
        assert!(
            chat_files.is_disjoint(&wording.files(RequestKind::Base)),
            "{wording:?}"
        );
    }
}
