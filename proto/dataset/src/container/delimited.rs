//! Reads a sheet: CSV or TSV, as people type it, spreadsheets save it and pandas writes it.
//!
//! Text enters, with the [`SheetColumns`] that the caller wants. Rows leave as JSON Lines would have them, so no later
//! step knows about sheets. `records` splits the text, `headings` finds where the table begins, `columns` names its
//! fields, and `cells` decodes the values that the caller wants. Any other cell stays text, so `007` keeps its zeros.

mod cells;
mod columns;
mod headings;
mod records;

use std::io::{self, Read};

use roundhouse_proto::amounts::counted;

pub(crate) use self::cells::CellKind;
pub(crate) use self::columns::{SheetColumns, folded};
use self::headings::TableStart;
pub(super) use self::headings::has_headings;
use self::records::RecordReader;
use super::{BUFFER_BYTES, ReadFault, RowPosition, RowSource};
use crate::error::RowError;
use crate::value::{FieldProjection, JsonObject, RowValue};

type SheetText = Box<dyn Read + Send>;

pub(super) struct DelimitedRows<'a> {
    records: RecordReader<SheetText>,
    /// The field of each column. It is empty for a column without a heading, such as the index that pandas writes.
    names: Vec<String>,
    columns: &'a SheetColumns,
    projection: &'a FieldProjection,
    rows_read: u32,
}

impl<'a> DelimitedRows<'a> {
    /// Reads the headings. Each call of `open` returns the text from its beginning.
    pub(super) fn new(
        open: impl Fn() -> io::Result<SheetText>,
        columns: &'a SheetColumns,
        projection: &'a FieldProjection,
        row_bytes_max: u64,
    ) -> Result<Self, ReadFault> {
        let mut beginning = Vec::new();
        open()?.take(BUFFER_BYTES as u64).read_to_end(&mut beginning)?;
        let start = TableStart::find(&beginning, columns);

        let open_table = || -> io::Result<_> {
            let mut text = open()?;
            io::copy(&mut text.by_ref().take(start.offset), &mut io::sink())?;
            Ok(RecordReader::new(text, start.delimiter, row_bytes_max))
        };
        let mut records = open_table()?.with_scout(open_table()?);

        let cells = records.read(&|_| true)?.unwrap_or_default();
        let headings: Vec<String> = cells.into_iter().map(cell_text).collect::<Result<_, _>>()?;

        Ok(Self {
            records,
            names: columns.names_for(&headings).map_err(ReadFault::Sheet)?,
            columns,
            projection,
            rows_read: 0,
        })
    }

    /// Checks that a row has a cell for each heading. An unquoted delimiter would otherwise shift cells in silence.
    fn check_width(&self, cell_count: usize) -> Result<(), RowError> {
        let surplus_headings = self.names.get(cell_count..);
        if surplus_headings.is_some_and(|names| names.iter().all(String::is_empty)) {
            return Ok(());
        }

        Err(RowError::Refused(format!(
            "expected {}, as in the headings, found {cell_count}",
            counted(self.names.len(), "cell")
        )))
    }
}

impl RowSource for DelimitedRows<'_> {
    fn row(&mut self, place: &mut RowPosition) -> Result<Option<JsonObject>, ReadFault> {
        while self.rows_read + 1 < place.row {
            self.records.read(&|_| false)?;
            self.rows_read += 1;
        }

        let is_wanted = |column: usize| {
            self.names
                .get(column)
                .is_some_and(|name| self.projection.has(name))
        };
        let Some(cells) = self.records.read(&is_wanted)? else {
            return Ok(None);
        };
        self.rows_read += 1;
        self.check_width(cells.len())?;

        let mut row = JsonObject::default();
        for (name, cell) in self.names.iter().zip(cells) {
            if name.is_empty() {
                continue;
            }

            let value = if self.projection.has(name) {
                RowValue::Text(cell_text(cell)?)
            } else {
                RowValue::Null
            };
            row.0.push((name.clone(), value));
        }

        self.columns.decode(&mut row)?;
        Ok(Some(row))
    }
}

fn cell_text(cell: Vec<u8>) -> Result<String, ReadFault> {
    // Most bytes are valid in several older encodings, so a guess could change a test in silence.
    let Ok(text) = String::from_utf8(cell) else {
        let why = "its text is not in UTF-8, but in another encoding such as GBK or Windows-1252; save it from the \
                   spreadsheet as \"CSV UTF-8\"";
        return Err(ReadFault::Sheet(why.to_owned()));
    };

    if text.contains('\r') {
        Ok(text.replace("\r\n", "\n"))
    } else {
        Ok(text)
    }
}
