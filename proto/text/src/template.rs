//! The bounds on rendering a user's template, for the fields of a benchmark and for prompts alike.

use std::io::{self, Write};

/// The most steps that one rendering may take. The engine also counts a step for every 64 bytes that a template
/// produces, so this bounds the memory of its variables too.
pub const STEPS_MAX: u64 = 10_000_000;
/// The maximum size of a field's text, in bytes.
pub const TEXT_BYTES_MAX: usize = 512 << 20;

/// Says that a template has exceeded [`STEPS_MAX`].
pub const TOO_MANY_STEPS: &str = "the template takes too many steps, or builds too much text";

/// The output of a template. Writing fails once it would exceed its maximum size.
#[derive(Debug)]
pub struct BoundedText {
    bytes: Vec<u8>,
    bytes_max: usize,
}

impl BoundedText {
    /// Creates an empty text.
    pub fn new(bytes_max: usize) -> Self {
        let bytes = Vec::new();
        Self { bytes, bytes_max }
    }

    /// Returns what the template has written.
    ///
    /// # Panics
    /// Panics if that is not UTF-8.
    pub fn into_string(self) -> String {
        String::from_utf8(self.bytes).expect("a template writes only text")
    }
}

impl Write for BoundedText {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.bytes.len() + bytes.len() > self.bytes_max {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
