//! The bounds on rendering a user's template, for the fields of a benchmark and for prompts alike.

use std::io::{self, Write};

/// The most steps that one rendering may take. The engine also counts a step for every 64 bytes that a template
/// produces, so this bounds the memory of its variables too.
pub const STEPS_MAX: u64 = 10_000_000;
/// The maximum size of a rendered text, in bytes.
const TEXT_BYTES_MAX: usize = 512 << 20;

/// Says that a template has exceeded [`STEPS_MAX`].
pub const TOO_MANY_STEPS: &str = "the template takes too many steps";
/// Says that a [`BoundedText`] is full.
pub const TOO_LONG: &str = "the text is longer than 512 MiB";

/// The output of a template. Writing fails once it would exceed the maximum size.
#[derive(Debug, Default)]
pub struct BoundedText(Vec<u8>);

impl BoundedText {
    /// Returns what the template has written.
    ///
    /// # Panics
    /// Panics if that is not UTF-8.
    pub fn into_string(self) -> String {
        String::from_utf8(self.0).expect("a template writes only text")
    }
}

impl Write for BoundedText {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > TEXT_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
