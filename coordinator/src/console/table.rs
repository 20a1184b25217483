//! Formats and prints tables and JSON.
//!
//! `comfy-table` is not used, because it pads by display width and would change the output for wide characters.

use std::io::{self, Write};

use anyhow::Context;

/// The padding between columns.
const GAP: &str = "  ";

/// Formats a table with aligned columns.
pub fn table<const COLUMNS: usize>(headings: [&str; COLUMNS], rows: &[[String; COLUMNS]]) -> String {
    let mut widths = headings.map(width);
    for row in rows {
        for (widest, cell) in widths.iter_mut().zip(row) {
            *widest = (*widest).max(width(cell));
        }
    }

    let mut text = String::new();
    let mut line = |cells: [&str; COLUMNS]| {
        let mut padded = String::new();
        for (cell, widest) in cells.iter().zip(widths) {
            padded.push_str(cell);
            padded.extend(std::iter::repeat_n(' ', widest - width(cell)));
            padded.push_str(GAP);
        }
        text.push_str(padded.trim_end());
        text.push('\n');
    };

    line(headings);
    for row in rows {
        line(row.each_ref().map(String::as_str));
    }
    text
}

/// Returns a cell's width in characters. A wide character counts as one, so cells that contain any are misaligned.
fn width(cell: &str) -> usize {
    cell.chars().count()
}

/// Prints to standard output. It is not an error if the reader, such as `head`, has closed the pipe.
///
/// # Errors
/// Fails if stdout cannot be written.
pub fn print(text: &str) -> anyhow::Result<()> {
    print_bytes(text.as_bytes())
}

/// Like [`print()`], but for binary data.
///
/// # Errors
/// Fails if stdout cannot be written.
pub fn print_bytes(bytes: &[u8]) -> anyhow::Result<()> {
    let mut out = io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(error).context("write to standard output")
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Prints a value as JSON.
///
/// # Errors
/// Fails if stdout cannot be written.
pub fn print_json(value: &impl serde::Serialize) -> anyhow::Result<()> {
    let text = serde_json::to_string_pretty(value).context("encode the answer")?;
    print(&(text + "\n"))
}

/// Prints `value` as JSON if `--json` was given, and `text` otherwise.
///
/// # Errors
/// Fails if stdout cannot be written.
pub fn print_json_or(json: bool, value: &impl serde::Serialize, text: &str) -> anyhow::Result<()> {
    if json { print_json(value) } else { print(text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_without_trailing_spaces() {
        let rows = [
            ["1", "twelve", ""].map(str::to_owned),
            ["long cell", "2", "é"].map(str::to_owned),
        ];
        let wanted = "\
A          BB      C
1          twelve
long cell  2       é
";
        assert_eq!(table(["A", "BB", "C"], &rows), wanted);
        assert_eq!(table(["A", "BB"], &[]), "A  BB\n");
    }
}
