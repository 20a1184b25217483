//! Reads CSV and TSV as spreadsheets save them. The first row has the names of the fields, and every cell stays text.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Chain, Read, Take};

use csv::{ByteRecord, Reader, ReaderBuilder};
use roundhouse_proto::amounts::counted;
use roundhouse_text::quote::quoted;

use super::{BUFFER_BYTES, ReadFault, RowPosition, RowSource, UTF8_MARK};
use crate::error::RowError;
use crate::rows::is_name;
use crate::value::{FieldProjection, JsonObject, RowValue};

const DELIMITERS: [u8; 3] = *b";\t,";
const COLUMNS_MAX: usize = 10_000;
/// A last row that is appended to the text. The parser ends an open quote silently, and then that cell has this row.
const END: &[u8] = b"\n\0end\0";

type Text = Chain<BufReader<Box<dyn Read + Send>>, &'static [u8]>;

pub(super) struct DelimitedRows<'a> {
    reader: Reader<Take<Text>>,
    names: Vec<String>,
    projection: &'a FieldProjection,
    row_bytes_max: u64,
    rows_read: u32,
}

/// Whether a text begins with a row of names, although its file is not named like a table.
pub(super) fn has_headings(head: &[u8]) -> bool {
    let head = String::from_utf8_lossy(head).replace(['\0', '\u{feff}', '\u{fffd}', '"'], "");
    let line = head.lines().next().unwrap_or_default();
    let names = line.split(DELIMITERS.map(char::from));
    names.clone().count() > 1 && names.into_iter().all(is_name)
}

impl<'a> DelimitedRows<'a> {
    pub(super) fn new(
        text: Box<dyn Read + Send>,
        projection: &'a FieldProjection,
        row_bytes_max: u64,
    ) -> Result<Self, ReadFault> {
        let mut text = BufReader::with_capacity(BUFFER_BYTES, text);
        let start = text.fill_buf()?;
        let rest = start.strip_prefix(UTF8_MARK).unwrap_or(start).trim_ascii_start();
        let line = rest
            .split(|byte| matches!(byte, b'\n' | b'\r'))
            .next()
            .unwrap_or_default();
        let count = |delimiter: &u8| line.split(|byte| byte == delimiter).count();
        let (delimiter, skipped_n) = match line {
            // Excel reads and writes such a line.
            [b's', b'e', b'p', b'=', delimiter] => (*delimiter, start.len() - rest.len() + line.len()),
            _ => (DELIMITERS.into_iter().max_by_key(count).unwrap_or(b','), 0),
        };
        text.consume(skipped_n);
        let mut builder = ReaderBuilder::new();
        builder.delimiter(delimiter).has_headers(false).flexible(true);
        let mut rows = Self {
            reader: builder.from_reader(text.chain(END).take(0)),
            names: Vec::new(),
            projection,
            row_bytes_max,
            rows_read: 0,
        };
        rows.names = Vec::from_iter(rows.cells()?.iter().flatten().map(|name| name.trim().to_owned()));
        let mut seen = BTreeSet::new();
        match rows
            .names
            .iter()
            .find(|name| !name.is_empty() && !seen.insert(*name))
        {
            Some(name) => Err(ReadFault::Damaged(format!(
                "two columns have the heading {}",
                quoted(name)
            ))),
            None => Ok(rows),
        }
    }

    /// Reads the next row that is not empty.
    fn cells(&mut self) -> Result<Option<Vec<String>>, ReadFault> {
        let (mut record, bytes_max) = (ByteRecord::new(), self.row_bytes_max);
        // Empty rows count towards the limit of the next one.
        self.reader.get_mut().set_limit(bytes_max);
        while record.as_slice().trim_ascii().is_empty() {
            let has_row =
                self.reader
                    .read_byte_record(&mut record)
                    .map_err(|error| match error.into_kind() {
                        csv::ErrorKind::Io(error) => ReadFault::Io(error),
                        other => ReadFault::Damaged(format!("{other:?}")),
                    })?;
            if self.reader.get_ref().limit() == 0 {
                return Err(RowError::TooLong { bytes_max }.into());
            } else if !has_row || record.as_slice() == &END[1..] {
                return Ok(None);
            } else if record.as_slice().ends_with(END) {
                return Err(ReadFault::truncated("a quoted cell has no end"));
            } else if record.len() > COLUMNS_MAX {
                return Err(ReadFault::Damaged(format!(
                    "it has more than {COLUMNS_MAX} columns"
                )));
            }
        }
        let cells = record
            .iter()
            .map(|cell| Some(str::from_utf8(cell).ok()?.replace("\r\n", "\n")));
        let why = "its text is not UTF-8; save it from the spreadsheet as \"CSV UTF-8\"";
        Ok(Some(
            cells
                .collect::<Option<_>>()
                .ok_or_else(|| ReadFault::damaged(why))?,
        ))
    }
}

impl RowSource for DelimitedRows<'_> {
    fn row(&mut self, place: &mut RowPosition) -> Result<Option<JsonObject>, ReadFault> {
        let mut cells = None;
        while self.rows_read < place.row {
            cells = self.cells()?;
            self.rows_read += 1;
        }
        let Some(cells) = cells else { return Ok(None) };
        if cells.len() != self.names.len() {
            let why = format!(
                "expected {}, as in the headings, found {}",
                counted(self.names.len(), "cell"),
                cells.len()
            );
            return Err(RowError::Refused(why).into());
        }
        let field = |(name, cell): (&String, String)| match self.projection.has(name) {
            true => (name.clone(), RowValue::Text(cell)),
            false => (name.clone(), RowValue::Null),
        };
        // pandas writes its index into a column without a heading.
        let named = self.names.iter().zip(cells).filter(|(name, _)| !name.is_empty());
        Ok(Some(JsonObject(named.map(field).collect())))
    }
}
