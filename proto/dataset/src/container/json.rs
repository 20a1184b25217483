//! Reads JSON rows, which are one object per line, a single array of objects, or indented objects.

use std::io::{self, BufRead as _, BufReader, Read};

use roundhouse_proto::text::is_utf16;

use super::content::FileContent;
use super::{BUFFER_BYTES, DataFile, ReadFault, RowPosition, RowSource, UTF8_MARK, append_within};
use crate::error::RowError;
use crate::parse::{ParseError, ends_with_escape, parse, parse_fields};
use crate::value::{DEPTH_MAX, FieldProjection, JsonObject, RowValue};
use crate::{Compression, DataSetLimits};

/// The maximum capacity of a line buffer that is kept for reuse, in bytes.
const SPARE_BYTES_MAX: usize = 16 << 20;

/// Reads one row per line, skipping empty lines.
pub(super) struct JsonRows<'a> {
    text: BufReader<Box<dyn Read + Send>>,
    /// Random access to the same text, if available.
    seekable: Option<FileContent>,
    projection: &'a FieldProjection,
    bounds: DataSetLimits,
    /// The number of bytes consumed so far.
    offset: u64,
    /// The 1-based line number of the next byte.
    line: u64,
    /// The number of bytes consumed on the current line.
    column: usize,
    /// The number of whitespace bytes seen outside rows so far.
    space: u64,
    /// The previous line's buffer, kept for reuse. Allocating a new buffer for each line would take longer than reading
    /// the line.
    spare: Vec<u8>,
}

/// Reads the elements of one array.
pub(super) struct ArrayRows<'a> {
    json: JsonRows<'a>,
    /// The byte that must precede the next element, or None if the reader is already at the start of an element.
    separator: Option<u8>,
}

/// Reads objects that follow each other, each on any number of lines.
pub(super) struct IndentedRows<'a>(pub(super) JsonRows<'a>);

impl<'a> JsonRows<'a> {
    /// Creates a row reader for a file's `content`. `head` holds the first bytes of the decompressed content.
    pub(super) fn new(
        file: &DataFile,
        content: FileContent,
        head: &[u8],
        projection: &'a FieldProjection,
    ) -> Result<Self, ReadFault> {
        let decoded = file.text_reader(&content)?;
        let is_seekable = file.compression == Compression::None && !is_utf16(head);

        Ok(Self {
            text: BufReader::with_capacity(BUFFER_BYTES, decoded),
            seekable: is_seekable.then_some(content),
            projection,
            bounds: file.bounds,
            offset: 0,
            line: 1,
            column: 0,
            space: 0,
            spare: Vec::new(),
        })
    }

    pub(super) fn into_array(self) -> ArrayRows<'a> {
        ArrayRows {
            json: self,
            separator: Some(b'['),
        }
    }

    /// Skips whitespace and peeks at the next byte. A byte order mark counts as whitespace, because concatenated files
    /// can each start with one.
    pub(super) fn first_byte(&mut self) -> Result<Option<u8>, ReadFault> {
        loop {
            let buffer = self.text.fill_buf()?;
            let is_space = |byte: &u8| byte.is_ascii_whitespace() || UTF8_MARK.contains(byte);
            let length = buffer.iter().take_while(|byte| is_space(byte)).count();
            if length == 0 {
                return Ok(buffer.first().copied());
            }

            for byte in &buffer[..length] {
                if *byte == b'\n' {
                    self.line += 1;
                    self.column = 0;
                } else if byte.is_ascii() {
                    self.column += 1;
                }
            }

            self.text.consume(length);
            self.offset += length as u64;
            self.space += length as u64;
            if self.space > self.bounds.space_bytes_max {
                return Err(ReadFault::TooMuchSpace);
            }
        }
    }

    /// Parses the entire text as one object. The object contains many rows, so its size limits are several times those
    /// of a single row.
    pub(super) fn document(mut self) -> Result<JsonObject, ReadFault> {
        self.bounds.row_bytes_max *= 4;
        self.bounds.row_values_max *= 10;

        self.first_byte()?;
        let document = self.value()?;
        self.end()?;
        Ok(document)
    }

    /// Parses the object that starts at the next byte. It can span any number of lines.
    fn value(&mut self) -> Result<JsonObject, ReadFault> {
        let bytes = self.value_bytes()?;
        let text = str::from_utf8(&bytes).map_err(|error| RowError::Utf8 {
            field: None,
            offset: self.offset + error.valid_up_to() as u64,
            within: "file",
        })?;
        let value = parse_fields(text, self.projection, self.bounds.row_values_max).map_err(|error| {
            let before = if error.line == 1 { self.column } else { 0 };
            let line = self.line + error.line as u64 - 1;
            json_error(&error, format!("line {line}, column {}", before + error.column))
        })?;

        self.offset += text.len() as u64;
        self.line += text.matches('\n').count() as u64;
        self.column = match text.rsplit_once('\n') {
            Some((_, last)) => last.len(),
            None => self.column + text.len(),
        };

        object(value)
    }

    /// Reads the bytes of the next value, using brackets and quotes to find its end. Syntax errors are left to the
    /// parser.
    fn value_bytes(&mut self) -> Result<Vec<u8>, ReadFault> {
        let mut bytes = Vec::new();
        let mut depth = 0;
        let is_mark = |byte: &u8| matches!(byte, b'"' | b'[' | b'{' | b']' | b'}' | b',');

        loop {
            let buffer = self.text.fill_buf()?;
            let mut length = buffer.iter().position(is_mark).unwrap_or(buffer.len());
            let mark = buffer.get(length).copied();

            if length == BUFFER_BYTES && buffer.trim_ascii().is_empty() {
                self.space += length as u64;
            }
            if self.space > self.bounds.space_bytes_max {
                return Err(ReadFault::TooMuchSpace);
            }

            let is_at_end = buffer.is_empty() || (depth == 0 && matches!(mark, Some(b']' | b'}' | b',')));
            // A mark that follows the value is not part of it. If the value is missing, keep the mark so that the
            // parser rejects it.
            let is_value_empty = bytes.is_empty() && length == 0;
            if mark.is_some() && (!is_at_end || is_value_empty) {
                length += 1;
            }
            append_within(&mut bytes, &buffer[..length], self.bounds.row_bytes_max)?;
            self.text.consume(length);
            if is_at_end {
                return Ok(bytes);
            }

            match mark {
                Some(b'"') => self.read_rest_of_string(&mut bytes)?,
                Some(b'[' | b'{') => depth += 1,
                Some(b']' | b'}') => depth -= 1,
                Some(_) | None => continue,
            }
            if depth == 0 || depth > DEPTH_MAX {
                return Ok(bytes);
            }
        }
    }

    /// Appends bytes up to and including the next quotation mark that is not escaped.
    fn read_rest_of_string(&mut self, bytes: &mut Vec<u8>) -> Result<(), ReadFault> {
        while self.read_until(b'"', bytes)? {
            let before_quote = &bytes[..bytes.len() - 1];
            if !ends_with_escape(before_quote) {
                break;
            }
        }
        Ok(())
    }

    /// Appends bytes up to and including `last`. Returns `false` if the text ends first.
    fn read_until(&mut self, last: u8, bytes: &mut Vec<u8>) -> Result<bool, ReadFault> {
        loop {
            let buffer = self.text.fill_buf()?;
            let length = io::Cursor::new(buffer).skip_until(last)?;
            let is_found = buffer[..length].last() == Some(&last);
            append_within(bytes, &buffer[..length], self.bounds.row_bytes_max)?;
            self.text.consume(length);

            if is_found || length == 0 {
                return Ok(is_found);
            }
        }
    }

    /// Consumes the byte that [`Self::first_byte`] returned.
    fn take_byte(&mut self) {
        self.text.consume(1);
        self.offset += 1;
        self.column += 1;
    }

    /// Checks that only whitespace remains.
    fn end(&mut self) -> Result<(), ReadFault> {
        match self.first_byte()? {
            None => Ok(()),
            Some(_) => Err(self.unexpected("expected nothing after the value")),
        }
    }

    fn unexpected(&self, reason: &'static str) -> ReadFault {
        let position = format!("line {}, column {}", self.line, self.column + 1);
        ReadFault::Row(RowError::Json { position, reason })
    }

    fn record_position(&self, place: &mut RowPosition) {
        place.line = self.line;
        place.offset = self.offset;
    }
}

impl RowSource for JsonRows<'_> {
    fn row(&mut self, place: &mut RowPosition) -> Result<Option<JsonObject>, ReadFault> {
        if self.first_byte()?.is_none() {
            return Ok(None);
        }
        self.record_position(place);

        let indent = std::mem::take(&mut self.column);
        let mut bytes = std::mem::take(&mut self.spare);
        bytes.clear();
        self.read_until(b'\n', &mut bytes)?;
        self.offset += bytes.len() as u64;
        self.line += 1;

        let line = bytes.trim_ascii_end();
        self.space += (bytes.len() - line.len()) as u64;
        let text = str::from_utf8(line).map_err(|error| RowError::Utf8 {
            field: damaged_field(line),
            offset: (indent + error.valid_up_to()) as u64,
            within: "line",
        })?;

        match parse_fields(text, self.projection, self.bounds.row_values_max) {
            Ok(value) => {
                if bytes.capacity() <= SPARE_BYTES_MAX {
                    self.spare = bytes;
                }
                object(value).map(Some)
            }
            Err(error) => {
                let mut why = json_error(&error, format!("column {}", indent + error.column));
                if let RowError::Cut { more_follows, .. } = &mut why {
                    *more_follows = !self.text.fill_buf()?.is_empty();
                }
                Err(why.into())
            }
        }
    }

    fn skip_to(&mut self, place: RowPosition) -> Result<(), ReadFault> {
        let distance = place.offset.saturating_sub(self.offset);
        if let Some(content) = &self.seekable
            && distance > BUFFER_BYTES as u64
        {
            let rest = Box::new(content.reader(place.offset, u64::MAX));
            self.text = BufReader::with_capacity(BUFFER_BYTES, rest);
        } else {
            let mut skipped = self.text.by_ref().take(distance);
            io::copy(&mut skipped, &mut io::sink())?;
        }

        self.offset = place.offset;
        self.line = place.line;
        self.column = 0;
        Ok(())
    }
}

impl RowSource for ArrayRows<'_> {
    fn row(&mut self, place: &mut RowPosition) -> Result<Option<JsonObject>, ReadFault> {
        let json = &mut self.json;
        if let Some(separator) = self.separator.replace(b',') {
            let mut next = json.first_byte()?;
            let is_separated = next == Some(separator);
            if is_separated {
                json.take_byte();
                next = json.first_byte()?;
            }

            match next {
                Some(b']') if !is_separated || separator == b'[' => {
                    json.take_byte();
                    json.end()?;
                    return Ok(None);
                }
                Some(_) if !is_separated => return Err(json.unexpected("expected `,` or `]`")),
                // EOF needs no handling here, because the parser will report the row as truncated.
                Some(_) | None => {}
            }
        }

        json.record_position(place);
        json.value().map(Some)
    }

    fn skip_to(&mut self, place: RowPosition) -> Result<(), ReadFault> {
        self.separator = None;
        self.json.skip_to(place)
    }
}

impl RowSource for IndentedRows<'_> {
    fn row(&mut self, place: &mut RowPosition) -> Result<Option<JsonObject>, ReadFault> {
        let Self(json) = self;
        if json.first_byte()?.is_none() {
            return Ok(None);
        }

        json.record_position(place);
        json.value().map(Some)
    }

    fn skip_to(&mut self, place: RowPosition) -> Result<(), ReadFault> {
        self.0.skip_to(place)
    }
}

fn object(value: RowValue) -> Result<JsonObject, ReadFault> {
    match value {
        RowValue::Object(fields) => Ok(fields),
        other => Err(RowError::NotObject { found: other.kind() }.into()),
    }
}

fn json_error(error: &ParseError, position: String) -> RowError {
    if error.is_truncated {
        RowError::Cut {
            position,
            more_follows: false,
        }
    } else {
        RowError::Json {
            position,
            reason: error.reason,
        }
    }
}

/// Returns the first field that contains invalid UTF-8, provided that the row otherwise parses as an object.
fn damaged_field(line: &[u8]) -> Option<String> {
    let Ok(RowValue::Object(JsonObject(fields))) = parse(&String::from_utf8_lossy(line)) else {
        return None;
    };
    let is_damaged = |(_, value): &(String, RowValue)| value.has_any(&[char::REPLACEMENT_CHARACTER]);
    fields.into_iter().find(is_damaged).map(|(name, _)| name)
}
