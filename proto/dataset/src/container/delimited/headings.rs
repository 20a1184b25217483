//! Finds the delimiter of a sheet and its row of headings, which may stand below a title and notes.

use std::cmp::Reverse;

use super::SheetColumns;
use super::records::RecordReader;
use crate::container::UTF8_MARK;
use crate::rows::is_name;

/// Of delimiters that fit equally well, the last is chosen.
const DELIMITERS: [u8; 3] = *b";\t,";
/// The number of rows among which the headings are looked for. Blank rows do not count.
const SEARCHED_ROWS_MAX: usize = 20;
/// The number of known names that mark a row as the headings. A title or a value may equal one name by chance.
const KNOWN_NAMES_MIN: usize = 2;

/// A row that may hold the headings.
pub(super) struct TableStart {
    pub(super) delimiter: u8,
    /// The number of bytes before the row.
    pub(super) offset: u64,
    known_names: usize,
    filled_cells: usize,
}

impl TableStart {
    /// Chooses the row with the most names of `columns`, or else the first that has several cells.
    pub(super) fn find(text: &[u8], columns: &SheetColumns) -> Self {
        let mut rest = text.trim_prefix(UTF8_MARK);
        let mut delimiters = &DELIMITERS[..];

        // Excel reads and writes a first line such as `sep=;`.
        if let Some([delimiter, b'\n' | b'\r', after @ ..]) = rest.trim_ascii_start().strip_prefix(b"sep=") {
            delimiters = std::slice::from_ref(delimiter);
            rest = after;
        }

        let likeliest = delimiters
            .iter()
            .filter(|delimiter| rest.contains(*delimiter) || delimiters.last() == Some(*delimiter))
            .flat_map(|delimiter| Self::candidates(rest, *delimiter, columns))
            .max_by_key(|row| {
                (
                    row.known_names,
                    row.filled_cells > 1,
                    Reverse(row.offset),
                    row.filled_cells,
                )
            });
        let mut start = likeliest.unwrap_or(Self {
            delimiter: b',',
            offset: 0,
            known_names: 0,
            filled_cells: 0,
        });

        start.offset += (text.len() - rest.len()) as u64;
        start
    }

    fn candidates(text: &[u8], delimiter: u8, columns: &SheetColumns) -> Vec<Self> {
        let mut records = RecordReader::new(text, delimiter, u64::MAX);
        let mut rows = Vec::new();

        while rows.len() < SEARCHED_ROWS_MAX {
            let offset = records.offset;
            let Ok(Some(cells)) = records.read(&|_| true) else {
                break;
            };

            let known_names = columns.count_known(cells.iter().filter_map(|cell| str::from_utf8(cell).ok()));
            let may_be_chance = known_names < KNOWN_NAMES_MIN && !rows.is_empty();
            rows.push(Self {
                delimiter,
                offset,
                known_names: if may_be_chance { 0 } else { known_names },
                filled_cells: cells.iter().filter(|cell| !cell.trim_ascii().is_empty()).count(),
            });
        }
        rows
    }
}

/// Whether a text begins like a sheet, although its file is not named like one.
pub(in crate::container) fn has_headings(head: &[u8], columns: &SheetColumns) -> bool {
    let head = String::from_utf8_lossy(head).replace(['\0', '\u{feff}', '\u{fffd}', '"'], "");
    let line = head.lines().next().unwrap_or_default();
    let names: Vec<&str> = line.split(DELIMITERS.map(char::from)).collect();

    let begins_with_names = names.len() > 1 && names.into_iter().all(is_name);
    begins_with_names || TableStart::find(head.as_bytes(), columns).known_names >= KNOWN_NAMES_MIN
}
