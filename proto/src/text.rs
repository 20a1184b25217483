//! Decodes text files written by users, in the encodings that editors and shells produce, and takes either end of a text.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};

/// The number of leading bytes that [`encoding_of`] looks at.
const START_BYTES: u64 = 4;

/// The bytes are not valid text in a supported encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// A line cannot be decoded.
    #[error("line {line} is not valid {encoding}: save the file as UTF-8")]
    InvalidLine {
        /// The 1-based number of the first such line.
        line: usize,
        /// The encoding of the file.
        encoding: &'static str,
    },
    /// The text begins like UTF-16, but has no byte order mark.
    #[error("the text has zero bytes, like UTF-16 without a byte order mark: save the file as UTF-8")]
    ZeroBytes,
    /// A stream of UTF-16 has an invalid character, or the character that replaces one.
    #[error(
        "the UTF-16 text has a cut or damaged character, or U+FFFD: check the file, and save it as UTF-8"
    )]
    DamagedStream,
}

impl From<TextError> for io::Error {
    fn from(error: TextError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. The result has no byte order mark.
///
/// # Errors
/// Fails if the bytes are invalid in their encoding, or are UTF-16 without a byte order mark.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, TextError> {
    let (encoding, mark_bytes) = encoding_of(bytes)?;
    let bytes = &bytes[mark_bytes..];
    if let Some(text) = encoding.decode_without_bom_handling_and_without_replacement(bytes) {
        return Ok(text);
    }

    // The decoder stops at the first invalid sequence. The UTF-8 output is less than twice as long as the input.
    let mut valid = String::with_capacity(2 * bytes.len());
    let mut decoder = encoding.new_decoder_without_bom_handling();
    let _ = decoder.decode_to_string_without_replacement(bytes, &mut valid, true);

    Err(TextError::InvalidLine {
        line: 1 + valid.matches('\n').count(),
        encoding: if encoding == UTF_8 { "UTF-8" } else { "UTF-16" },
    })
}

/// Returns a reader that converts `source` to UTF-8, for files that are too large for [`decode`].
///
/// UTF-8 passes through unchecked and with its byte order mark, so that an offset in the text is one in the file.
///
/// # Errors
/// Fails if `source` does, or is UTF-16 without a byte order mark. The reader fails at damaged UTF-16.
pub fn decode_stream<'a>(mut source: impl Read + Send + 'a) -> io::Result<Box<dyn Read + Send + 'a>> {
    let mut start = Vec::new();
    source.by_ref().take(START_BYTES).read_to_end(&mut start)?;
    let (encoding, _) = encoding_of(&start)?;

    let whole = io::Cursor::new(start).chain(source);
    if encoding == UTF_8 {
        return Ok(Box::new(whole));
    }

    let converted = DecodeReaderBytesBuilder::new()
        .encoding(Some(encoding))
        .build(whole);
    Ok(Box::new(LosslessReader(BufReader::new(converted))))
}

/// Whether [`decode_stream`] converts a file that begins with `start`.
pub fn is_utf16(start: &[u8]) -> bool {
    Encoding::for_bom(start).is_some_and(|(encoding, _)| encoding != UTF_8)
}

/// Returns the encoding of a text that begins with `start`, and the length of its byte order mark.
fn encoding_of(start: &[u8]) -> Result<(&'static Encoding, usize), TextError> {
    // Such bytes are valid UTF-8, so they would otherwise reach a parser or a prompt.
    if matches!(start, [1..=127, 0, 1..=127, 0, ..] | [0, 1..=127, 0, 1..=127, ..]) {
        return Err(TextError::ZeroBytes);
    }
    Ok(Encoding::for_bom(start).unwrap_or((UTF_8, 0)))
}

/// Fails at U+FFFD, which `encoding_rs_io` silently puts in place of an invalid character. That could change a test.
///
/// The buffer keeps a short read from splitting the character.
struct LosslessReader<R>(BufReader<DecodeReaderBytes<R, Vec<u8>>>);

impl<R: Read> Read for LosslessReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let replacement = "\u{fffd}".as_bytes();
        let text = self.0.fill_buf()?;
        if text.windows(replacement.len()).any(|bytes| bytes == replacement) {
            return Err(TextError::DamagedStream.into());
        }
        self.0.read(buffer)
    }
}

/// Reads a whole file that a user may have written, and decodes it like [`decode`].
///
/// # Errors
/// Fails if the file cannot be read, or with `InvalidData` if it cannot be decoded.
pub fn read(path: &Path) -> io::Result<String> {
    let bytes = std::fs::read(path)?;
    Ok(decode(&bytes)?.into_owned())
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

    fn streamed(bytes: &[u8]) -> Result<String, String> {
        let text = decode_stream(bytes).and_then(io::read_to_string);
        text.map_err(|error| error.to_string())
    }

    #[test]
    fn stream_converts_utf16_and_leaves_utf8_unchanged() {
        // The pairs of surrogates straddle the boundaries between buffers.
        let long = "😀".repeat(20_000);
        for text in ["", "a", &long] {
            for write in [u16::to_le_bytes, u16::to_be_bytes] {
                assert_eq!(streamed(&utf16_with_mark(text, write)).as_deref(), Ok(text));
            }
        }
        for text in ["", "a", "\u{feff}a \u{fffd}"] {
            assert_eq!(streamed(text.as_bytes()).as_deref(), Ok(text));
        }
    }

    #[test]
    fn stream_refuses_damaged_utf16() {
        let half_unit = &b"b"[..];
        let half_pair = &b"\x3d\xd8"[..];
        let unpaired_before_letter = &b"\x3d\xd8b\0"[..];
        for damage in [half_unit, half_pair, unpaired_before_letter] {
            // The damage lies at each place around the end of the first buffer.
            for length in 8_188..8_196 {
                let mut bytes = utf16_with_mark(&"a".repeat(length), u16::to_le_bytes);
                bytes.extend(damage);
                assert_eq!(streamed(&bytes), Err(TextError::DamagedStream.to_string()));
            }
        }
    }

    #[test]
    fn utf16_without_mark_is_refused() {
        for bytes in [b"{\0}\0", b"\0{\0}"] {
            assert_eq!(decode(bytes), Err(TextError::ZeroBytes));
            assert_eq!(streamed(bytes), Err(TextError::ZeroBytes.to_string()));
        }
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
        let error = TextError::InvalidLine {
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
