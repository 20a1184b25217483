//! Formats CSV rows according to RFC 4180.

use csv::{Terminator, WriterBuilder};

/// The characters with which a spreadsheet's formula may begin.
const FORMULA_STARTS: [char; 6] = ['=', '+', '-', '@', '\t', '\r'];
/// Each row has its own writer, whose default buffer of 8 KiB would take longer to clear than a usual row takes to write.
const ROW_BUFFER_BYTES: usize = 256;

/// Formats a row, including its line terminator.
pub fn row<'a>(cells: impl Iterator<Item = &'a str>) -> String {
    let cells: Vec<String> = cells.map(cell).collect();
    escaped_row(&cells)
}

/// Formats a row whose texts have been through [`cell`]. A negative number must not, since it would become text.
pub fn escaped_row(cells: &[String]) -> String {
    let mut writer = WriterBuilder::new()
        .buffer_capacity(ROW_BUFFER_BYTES)
        .terminator(Terminator::CRLF)
        .from_writer(Vec::new());
    writer.write_record(cells).expect("a vector accepts every write");

    let bytes = writer.into_inner().expect("a vector accepts every write");
    String::from_utf8(bytes).expect("the cells are UTF-8")
}

/// Removes the apostrophe that [`row`] has put before a formula.
pub fn without_formula_guard(text: &str) -> &str {
    let formula = text
        .strip_prefix('\'')
        .filter(|rest| rest.starts_with(FORMULA_STARTS));
    formula.unwrap_or(text)
}

/// Puts an apostrophe before text that a spreadsheet would treat as a formula.
pub fn cell(text: &str) -> String {
    let is_formula = text.starts_with(FORMULA_STARTS);
    let prefix = if is_formula { "'" } else { "" };
    format!("{prefix}{text}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formulas_and_quotes_are_escaped() {
        let cells = ["=1+1", "a,\"b\"", "two\nlines", "\r", "", "plain"];
        assert_eq!(
            row(cells.into_iter()),
            "'=1+1,\"a,\"\"b\"\"\",\"two\nlines\",\"'\r\",,plain\r\n"
        );
    }
}
