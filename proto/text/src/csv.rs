//! Formats CSV rows according to RFC 4180.

/// The characters with which a spreadsheet's formula may begin.
const FORMULA_STARTS: [char; 6] = ['=', '+', '-', '@', '\t', '\r'];

/// Formats a row, including its line terminator.
pub fn row<'a>(cells: impl Iterator<Item = &'a str>) -> String {
    let cells: Vec<String> = cells.map(cell).collect();
    escaped_row(&cells)
}

/// Formats a row whose texts have been through [`cell`]. A negative number must not, since it would become text.
pub fn escaped_row(cells: &[String]) -> String {
    format!("{}\r\n", cells.join(","))
}

/// Removes the apostrophe that [`row`] has put before a formula.
pub fn without_formula_guard(text: &str) -> &str {
    let formula = text
        .strip_prefix('\'')
        .filter(|rest| rest.starts_with(FORMULA_STARTS));
    formula.unwrap_or(text)
}

/// Escapes a cell. Text that a spreadsheet would treat as a formula is prefixed with an apostrophe.
pub fn cell(text: &str) -> String {
    let is_formula = text.starts_with(FORMULA_STARTS);
    let prefix = if is_formula { "'" } else { "" };
    let text = format!("{prefix}{text}");

    if text.contains([',', '"', '\n', '\r']) {
        return format!("\"{}\"", text.replace('"', "\"\""));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formulas_and_quotes_are_escaped() {
        let cells = ["=1+1", "a,\"b\"", "two\nlines", "plain"];
        assert_eq!(
            row(cells.into_iter()),
            "'=1+1,\"a,\"\"b\"\"\",\"two\nlines\",plain\r\n"
        );
    }
}
