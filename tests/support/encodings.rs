//! Encodes a text as Windows programs save it.

/// Returns `text` in UTF-8, little-endian UTF-16 and big-endian UTF-16, each with its byte order mark.
pub fn with_byte_order_marks(text: &str) -> [Vec<u8>; 3] {
    let marked = format!("\u{feff}{text}");
    let little_endian = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big_endian = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
    [marked.into_bytes(), little_endian, big_endian]
}
