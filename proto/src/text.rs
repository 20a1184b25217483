//! Decodes text files written by users, in the encodings that editors and shells produce, and takes either end of a text.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};

/// The bytes are not valid text in a supported encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid {encoding}: save the file as UTF-8")]
pub struct TextError {
    /// The 1-based number of the first line that cannot be decoded.
    pub line: usize,
    /// The detected encoding of the file.
    pub encoding: &'static str,
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. The result has no byte order mark.
///
/// # Errors
/// Fails if the bytes are invalid in the detected encoding.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, TextError> {
    let (encoding, mark_bytes) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let bytes = &bytes[mark_bytes..];
    if let Some(text) = encoding.decode_without_bom_handling_and_without_replacement(bytes) {
        return Ok(text);
    }

    // The decoder stops at the first invalid sequence. The UTF-8 output is less than twice as long as the input.
    let mut valid = String::with_capacity(2 * bytes.len());
    let mut decoder = encoding.new_decoder_without_bom_handling();
    let _ = decoder.decode_to_string_without_replacement(bytes, &mut valid, true);

    Err(TextError {
        line: 1 + valid.matches('\n').count(),
        encoding: if encoding == UTF_8 { "UTF-8" } else { "UTF-16" },
    })
}

/// Reads a file of at most `bytes_max` bytes.
///
/// # Errors
/// Fails if the file cannot be read, or with `FileTooLarge`.
pub fn read_bounded(path: &Path, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(bytes_max as u64 + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() > bytes_max {
        return Err(too_large(bytes_max));
    }
    Ok(bytes)
}

/// Returns the error for a file that exceeds `bytes_max` bytes.
pub(crate) fn too_large(bytes_max: usize) -> io::Error {
    io::Error::new(
        io::ErrorKind::FileTooLarge,
        format!("expected at most {bytes_max} bytes"),
    )
}

/// Returns the first `count` characters of `text`, or all of it if it is shorter.
pub fn first_chars(text: &str, count: usize) -> &str {
    text.char_indices().nth(count).map_or(text, |(at, _)| &text[..at])
}

/// Returns the last `count` characters of `text`, or all of it if it is shorter.
pub fn last_chars(text: &str, count: usize) -> &str {
    let first_kept = text.char_indices().rev().take(count).last();
    let start = first_kept.map_or(text.len(), |(at, _)| at);
    &text[start..]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16_with_mark(text: &str, write: fn(u16) -> [u8; 2]) -> Vec<u8> {
        let units = std::iter::once(0xfeff).chain(text.encode_utf16());
        units.flat_map(write).collect()
    }

    #[test]
    fn all_encodings_decode_identically() {
        let text = "{\r\n \"价格 😀\": 1}";
        let with_mark = format!("\u{feff}{text}");
        for bytes in [
            text.as_bytes().to_vec(),
            with_mark.into_bytes(),
            utf16_with_mark(text, u16::to_le_bytes),
            utf16_with_mark(text, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text));
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn last_chars_counts_characters() {
        assert_eq!([0, 2, 9].map(|n| last_chars("a价b", n)), ["", "价b", "a价b"]);
    }

    #[test]
    fn error_reports_first_invalid_line() {
        let latin1 = decode(b"a\nb\n\xe9t\xe9\n").map_err(|error| error.to_string());
        let expected = "line 3 is not valid UTF-8: save the file as UTF-8".to_owned();
        assert_eq!(latin1, Err(expected));
        let mut cut = utf16_with_mark("a\nb", u16::to_le_bytes);
        cut.pop();
        let error = TextError {
            line: 2,
            encoding: "UTF-16",
        };
        assert_eq!(decode(&cut), Err(error));
        assert!(
            decode(&[0xff, 0xfe, 0x00, 0xd8]).is_err(),
            "an incomplete character"
        );
        let mut unpaired = utf16_with_mark("价\n", u16::to_be_bytes);
        unpaired.extend([0xdc, 0x00, 0x00, b'\n']);
        assert_eq!(decode(&unpaired), Err(error));
    }
}
