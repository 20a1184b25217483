//! Reads one file as a stream of rows.
//!
//! The compression and container format are detected from the content. A [`DataFile`] can be read any number of times,
//! even if it is a pipe. A reader holds one row in memory at a time, and decodes only the fields that its caller needs.
//! This module does not interpret the fields.

mod arrow;
mod cell;
mod content;
mod delimited;
mod json;
mod parquet;

use std::fs::{File, Metadata};
use std::io::{self, BufRead as _, BufReader, Read};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use flate2::read::MultiGzDecoder;
use roundhouse_proto::Digest;
use roundhouse_proto::text::{TextError, decode, decode_stream};
use roundhouse_text::quote::{QUOTED_CHARS_MAX, plain};
use sha2::{Digest as _, Sha256};

use self::content::{BoundedReader, FileContent, OverBound};
use self::delimited::DelimitedRows;
pub(crate) use self::delimited::{CellKind, SheetColumns, folded};
use self::json::{IndentedRows, JsonRows};
use crate::error::{DatasetError, RowError};
use crate::spool::SpoolError;
use crate::value::{FieldProjection, JsonObject};
use crate::{Compression, ContainerFormat, DataSetLimits};

/// The number of leading bytes used to detect the format.
const HEAD_BYTES: u64 = 512;

/// The size of the buffer between a file or decoder and its reader, in bytes.
const BUFFER_BYTES: usize = 1 << 18;

/// The base-2 logarithm of the largest accepted Zstandard window. It matches the default window of `zstd --long`.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;

/// How many bytes past an invalid row are decompressed to check whether the stream is corrupt.
const CHECKED_BYTES_MAX: u64 = 256 << 20;

const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];
const ZSTD_MAGIC: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];
const UTF8_MARK: &[u8] = &[0xef, 0xbb, 0xbf];

/// The position of a row in its file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RowPosition {
    /// The 1-based row number.
    pub(crate) row: u32,
    /// The 1-based line on which a JSON row starts.
    pub(crate) line: u64,
    /// The byte offset of the row in the JSON text.
    offset: u64,
}

/// A file whose compression format has been detected.
#[derive(Debug)]
pub(crate) struct DataFile {
    pub(crate) path: PathBuf,
    pub(crate) compression: Compression,
    origin: FileOrigin,
    pub(crate) bounds: DataSetLimits,
    /// The fields that are wanted, if the file is a sheet.
    columns: Arc<SheetColumns>,
    /// Whether each row is a JSON object that may span several lines.
    has_indented_rows: bool,
    /// The maximum decompressed size, in bytes.
    decoded_bytes_max: u64,
}

#[derive(Debug)]
enum FileOrigin {
    /// A file on disk. It is reopened for each pass, because a data set can have more files than a process can keep
    /// open.
    Disk(FileVersion),
    /// A stream that can only be read once, so a copy of its bytes is kept.
    Stream(FileContent),
}

/// A file's size and modification time, used to detect changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileVersion {
    length: u64,
    modified: (i64, i64),
}

impl FileVersion {
    fn from_metadata(metadata: &Metadata) -> Self {
        Self {
            length: metadata.len(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
        }
    }
}

/// An error that stops a reader. [`DataFile::error`] adds the position.
enum ReadFault {
    Io(io::Error),
    Truncated(String),
    Damaged(String),
    Sheet(String),
    Row(RowError),
    Inflated,
    TooManyRows,
    TooMuchSpace,
}

impl From<io::Error> for ReadFault {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl From<RowError> for ReadFault {
    fn from(error: RowError) -> Self {
        Self::Row(error)
    }
}

impl ReadFault {
    fn damaged(what: &str) -> Self {
        Self::Damaged(what.to_owned())
    }

    fn truncated(what: &str) -> Self {
        Self::Truncated(what.to_owned())
    }

    /// Creates the error for a part of the file that a decoder rejects.
    fn undecodable(part: &str, error: &impl ToString) -> Self {
        let why = plain(&error.to_string(), QUOTED_CHARS_MAX);
        Self::Damaged(format!("{part} cannot be decoded ({why})"))
    }
}

/// A row reader for one container format.
trait RowSource {
    /// Reads the row whose number is in `place`. That row must come after all rows read so far. Returns None at the end
    /// of the file. Readers for text formats store the row's line and offset in `place`.
    fn row(&mut self, place: &mut RowPosition) -> Result<Option<JsonObject>, ReadFault>;

    /// Seeks forward to a position that an earlier reader recorded.
    fn skip_to(&mut self, _: RowPosition) -> Result<(), ReadFault> {
        Ok(())
    }
}

/// Reads the rows of a file sequentially.
pub(crate) struct RowReader<'a> {
    file: &'a DataFile,
    source: Box<dyn RowSource + 'a>,
    pub(crate) container: ContainerFormat,
    /// The position of the last row read.
    pub(crate) place: RowPosition,
}

impl DataFile {
    /// Opens a file or a pipe.
    pub(crate) fn open(path: &Path, bounds: DataSetLimits) -> Result<Self, DatasetError> {
        let failed = |error| DatasetError::unreadable(path, error);
        let file = File::open(path).map_err(failed)?;
        let metadata = file.metadata().map_err(failed)?;
        if !metadata.is_file() {
            return Self::from_stream(path, file, bounds);
        }

        let content = FileContent::from_file(file, metadata.len());
        let origin = FileOrigin::Disk(FileVersion::from_metadata(&metadata));
        Self::new(path, origin, &content, bounds)
    }

    /// Wraps a stream as a file. Errors refer to it as `name`.
    pub(crate) fn from_stream(
        name: &Path,
        stream: impl Read + Send + 'static,
        bounds: DataSetLimits,
    ) -> Result<Self, DatasetError> {
        let content = FileContent::from_stream(BoundedReader::new(stream, bounds.bytes_max));
        Self::new(name, FileOrigin::Stream(content.clone()), &content, bounds)
    }

    fn new(
        path: &Path,
        origin: FileOrigin,
        content: &FileContent,
        bounds: DataSetLimits,
    ) -> Result<Self, DatasetError> {
        let failed = |error| DatasetError::unreadable(path, error);
        let magic = content.bytes_up_to(0, 4).map_err(failed)?;
        let compression = if magic.starts_with(GZIP_MAGIC) {
            Compression::Gzip
        } else if magic.starts_with(ZSTD_MAGIC) {
            Compression::Zstd
        } else {
            Compression::None
        };

        // Text from a pipe is validated as it arrives, so that an endless stream of garbage does not fill the disk.
        let is_text = compression == Compression::None && table_container(&magic).is_none();
        let length = match origin {
            FileOrigin::Stream(_) if is_text => bounds.bytes_max,
            FileOrigin::Stream(_) | FileOrigin::Disk(_) => content.length().map_err(failed)?,
        };
        if length > bounds.bytes_max {
            return Err(DatasetError::TooLarge {
                path: path.to_owned(),
                bytes_max: bounds.bytes_max,
            });
        }

        Ok(Self {
            path: path.to_owned(),
            compression,
            origin,
            bounds,
            columns: Arc::default(),
            has_indented_rows: false,
            decoded_bytes_max: bounds.decoded_bytes_max(length),
        })
    }

    /// Sets the fields that the headings of a sheet are matched with. Other formats ignore them.
    pub(crate) fn with_columns(self, columns: impl Into<Arc<SheetColumns>>) -> Self {
        let columns = columns.into();
        Self { columns, ..self }
    }

    /// Whether the file is neither JSON nor a binary table, so that [`Self::with_columns`] may decide how it is read.
    pub(crate) fn may_be_sheet(&self) -> bool {
        match self.rows(&FieldProjection::All) {
            Ok(rows) => rows.container == ContainerFormat::Csv,
            Err(_) => true,
        }
    }

    /// Lets a row of JSON span several lines, provided that `is_row` accepts the first object. Returns whether it does.
    pub(crate) fn allow_indented_rows(&mut self, is_row: impl FnOnce(&JsonObject) -> bool) -> bool {
        self.has_indented_rows = true;
        let first = self.rows(&FieldProjection::All).and_then(|mut rows| rows.next());
        self.has_indented_rows = first.ok().flatten().is_some_and(|row| is_row(&row));
        self.has_indented_rows
    }

    /// Returns a reader for the file's rows. Fields that are not in `projection` are null.
    pub(crate) fn rows<'a>(&'a self, projection: &'a FieldProjection) -> Result<RowReader<'a>, DatasetError> {
        let failed = |fault| self.error(fault, 0, None);
        let content = self.content()?;
        let head = self
            .decompressed(&content)
            .and_then(head)
            .map_err(|error| failed(error.into()))?;

        let (container, source) = match table_container(&head) {
            Some(container) => {
                let source = self.binary_rows(container, content, projection).map_err(failed)?;
                (container, source)
            }
            None => self.text_rows(&content, &head, projection)?,
        };

        Ok(RowReader {
            file: self,
            source,
            container,
            place: RowPosition::default(),
        })
    }

    /// Opens the content as a Parquet or Arrow table.
    fn binary_rows<'a>(
        &self,
        container: ContainerFormat,
        content: FileContent,
        projection: &'a FieldProjection,
    ) -> Result<Box<dyn RowSource + 'a>, ReadFault> {
        let content = match self.compression {
            Compression::None => content,
            _ => FileContent::from_stream(self.decompressed(&content)?),
        };

        let budget = cell::DecodeBudget::new(self.bounds, self.decoded_bytes_max);
        match container {
            ContainerFormat::Parquet => parquet::open(content, projection, budget),
            _ => arrow::open(content, projection, budget),
        }
    }

    /// Opens the content as JSON or CSV, depending on how it begins.
    fn text_rows<'a>(
        &'a self,
        content: &FileContent,
        head: &[u8],
        projection: &'a FieldProjection,
    ) -> Result<(ContainerFormat, Box<dyn RowSource + 'a>), DatasetError> {
        let failed = |fault| self.error(fault, 0, None);
        let path = self.path.clone();

        let mut json = JsonRows::new(self, content.clone(), head, projection).map_err(failed)?;
        match json.first_byte().map_err(failed)? {
            Some(b'{') if self.has_indented_rows => {
                return Ok((ContainerFormat::JsonArray, Box::new(IndentedRows(json))));
            }
            Some(b'{') => return Ok((ContainerFormat::JsonLines, Box::new(json))),
            Some(b'[') => return Ok((ContainerFormat::JsonArray, Box::new(json.into_array()))),
            None => return Err(DatasetError::Empty { path }),
            Some(_) => {}
        }

        if let Some(description) = known_content(head) {
            let found = description.to_owned();
            return Err(DatasetError::Foreign { path, found });
        }
        if !crate::files::is_table(&path) && !delimited::has_headings(head, &self.columns) {
            let found = describe_start(head);
            return Err(DatasetError::Foreign { path, found });
        }

        let open = || self.text_reader(content);
        let rows =
            DelimitedRows::new(open, &self.columns, projection, self.bounds.row_bytes_max).map_err(failed)?;
        Ok((ContainerFormat::Csv, Box::new(rows)))
    }

    /// Reads the file as a single JSON object, which can span many lines.
    pub(crate) fn document(&self) -> Result<JsonObject, DatasetError> {
        let content = self.content()?;
        let read = || {
            let head = head(self.decompressed(&content)?)?;
            JsonRows::new(self, content.clone(), &head, &FieldProjection::All)?.document()
        };
        read().map_err(|fault| self.error(fault, 1, None))
    }

    /// Builds the error for a file that is valid JSON, but holds one object of no known layout instead of rows.
    pub(crate) fn without_rows(&self, document: &JsonObject) -> DatasetError {
        let names: Vec<String> = document.names().map(str::to_owned).collect();
        let fields = crate::error::listed(&names);
        DatasetError::Foreign {
            path: self.path.clone(),
            found: format!(
                "one JSON object with the fields {fields}; write a list of rows, or one row on each line"
            ),
        }
    }

    /// Reads the entire file as text, subject to the size limit for a row.
    pub(crate) fn text(&self) -> Result<String, DatasetError> {
        let content = self.content()?;
        self.read_text(&content)
            .map_err(|fault| self.error(fault, 0, None))
    }

    fn read_text(&self, content: &FileContent) -> Result<String, ReadFault> {
        let bytes_max = self.bounds.row_bytes_max;
        let mut reader = self.decompressed(content)?.take(bytes_max + 1);
        let mut bytes = Vec::new();
        reader.read_to_end(&mut bytes)?;
        if bytes.len() as u64 > bytes_max {
            return Err(ReadFault::Damaged(format!("it has more than {bytes_max} bytes")));
        }

        let text = decode(&bytes).map_err(io::Error::from)?;
        Ok(text.into_owned())
    }

    /// Runs `read` while hashing the file, and returns the checksum, the byte count and the result of `read`. Reading
    /// and hashing take about the same time, so they run concurrently.
    pub(crate) fn hashed_during<T>(
        &self,
        read: impl FnOnce() -> Result<T, DatasetError>,
    ) -> Result<(Digest, u64, T), DatasetError> {
        let content = self.content()?;
        let is_cancelled = AtomicBool::new(false);
        let hash = || hash_content(&content, &is_cancelled);

        let (read, hashed) = match self.origin {
            // Hash a pipe only after its rows are read, so that hashing never consumes data that the reader has not
            // validated.
            FileOrigin::Stream(_) => (read()?, hash()),
            FileOrigin::Disk(_) => {
                let (read, hashed) = std::thread::scope(|scope| {
                    let hashing = scope.spawn(hash);
                    let read = read();
                    is_cancelled.store(read.is_err(), Ordering::Relaxed);
                    (read, hashing.join().expect("a checksum does not panic"))
                });
                (read?, hashed)
            }
        };

        self.check_unchanged()?;
        let (sha256, bytes) = hashed.map_err(|error| DatasetError::unreadable(&self.path, error))?;
        Ok((sha256, bytes, read))
    }

    /// Checks that the file has not changed since it was opened, so that its checksum matches the rows that were read.
    pub(crate) fn check_unchanged(&self) -> Result<(), DatasetError> {
        self.content().map(drop)
    }

    /// Returns the file's raw bytes.
    fn content(&self) -> Result<FileContent, DatasetError> {
        let version = match &self.origin {
            FileOrigin::Stream(content) => return Ok(content.clone()),
            FileOrigin::Disk(version) => *version,
        };

        let failed = |error| DatasetError::unreadable(&self.path, error);
        let file = File::open(&self.path).map_err(failed)?;
        let metadata = file.metadata().map_err(failed)?;
        if FileVersion::from_metadata(&metadata) != version {
            return Err(self.changed());
        }

        Ok(FileContent::from_file(file, version.length))
    }

    /// Builds an error that refers to the row that a reader found at `place`.
    pub(crate) fn refuse_at(&self, place: RowPosition, why: RowError) -> DatasetError {
        match self.rows(&FieldProjection::from_names([])) {
            Ok(rows) => RowReader { place, ..rows }.refuse(why),
            Err(error) => error,
        }
    }

    pub(crate) fn changed(&self) -> DatasetError {
        DatasetError::Changed {
            path: self.path.clone(),
        }
    }

    /// Returns a reader of the content as UTF-8.
    fn text_reader(&self, content: &FileContent) -> io::Result<Box<dyn Read + Send>> {
        decode_stream(self.decompressed(content)?)
    }

    /// Returns a reader that decompresses the content.
    fn decompressed(&self, content: &FileContent) -> io::Result<Box<dyn Read + Send>> {
        let stored = content.reader(0, u64::MAX);
        Ok(match self.compression {
            Compression::None => Box::new(stored),
            Compression::Gzip => Box::new(BoundedReader::new(
                MultiGzDecoder::new(stored),
                self.decoded_bytes_max,
            )),
            Compression::Zstd => Box::new(BoundedReader::new(zstd_decoder(stored)?, self.decoded_bytes_max)),
        })
    }

    /// Converts a read fault into an error that refers to the given row and line.
    fn error(&self, fault: ReadFault, row: u32, line: Option<u64>) -> DatasetError {
        let path = self.path.clone();
        match fault {
            ReadFault::Io(source) => match self.fault_behind(&source) {
                Some(fault) => self.error(fault, row, line),
                None => DatasetError::Read { path, source },
            },
            ReadFault::Truncated(what) => DatasetError::Truncated { path, what },
            ReadFault::Damaged(what) => DatasetError::Damaged { path, what },
            ReadFault::Sheet(what) => DatasetError::Sheet { path, what },
            ReadFault::Row(why) => DatasetError::Row { path, row, line, why },
            ReadFault::Inflated => DatasetError::Inflated {
                path,
                bytes_max: self.decoded_bytes_max,
            },
            ReadFault::TooManyRows => DatasetError::TooManyRows {
                path,
                rows_max: self.bounds.rows_max,
            },
            ReadFault::TooMuchSpace => DatasetError::TooMuchSpace {
                path,
                bytes_max: self.bounds.space_bytes_max,
            },
        }
    }

    /// Returns the defect in the file that caused an I/O error, or `None` if the error is reported as it is.
    fn fault_behind(&self, error: &io::Error) -> Option<ReadFault> {
        let part = match self.compression {
            Compression::None => "a part of it".to_owned(),
            compression => format!("its {compression} stream"),
        };

        Some(match error.get_ref() {
            Some(cause) if cause.is::<OverBound>() => ReadFault::Inflated,
            Some(cause) if cause.is::<SpoolError>() || cause.is::<TextError>() => return None,
            _ if error.raw_os_error().is_some() => return None,
            _ if error.kind() == io::ErrorKind::UnexpectedEof => {
                ReadFault::Truncated(format!("{part} has no end"))
            }
            _ => ReadFault::undecodable(&part, error),
        })
    }
}

impl RowReader<'_> {
    /// Returns the next row, or None at the end of the file.
    pub(crate) fn next(&mut self) -> Result<Option<JsonObject>, DatasetError> {
        self.place.row += 1;
        let fault = match self.source.row(&mut self.place) {
            Ok(Some(_)) if self.place.row > self.file.bounds.rows_max => ReadFault::TooManyRows,
            Ok(row) => return Ok(row),
            Err(ReadFault::Row(why)) => return Err(self.refuse(why)),
            Err(fault) => fault,
        };
        Err(self.file.error(fault, self.place.row, self.line()))
    }

    /// Reads the row that an earlier reader found at `place`. That row must come after all rows that this reader has
    /// read.
    pub(crate) fn at(&mut self, place: RowPosition) -> Result<JsonObject, DatasetError> {
        self.source
            .skip_to(place)
            .map_err(|fault| self.file.error(fault, place.row, None))?;
        self.place.row = place.row - 1;
        self.next()?.ok_or_else(|| self.file.changed())
    }

    /// Builds an error that refers to the most recently read row.
    pub(crate) fn refuse(&self, why: RowError) -> DatasetError {
        let file = self.file;
        let needs_check = file.compression != Compression::None && !matches!(why, RowError::TooLong { .. });
        let fault = if let Ok(content) = file.content()
            && needs_check
            && let Err(error) = self.check_stream(&content)
        {
            ReadFault::Io(error)
        } else {
            ReadFault::Row(why)
        };

        file.error(fault, self.place.row, self.line())
    }

    /// Checks the compressed stream for corruption, which can produce a bad row long before the checksum reveals it.
    fn check_stream(&self, content: &FileContent) -> io::Result<()> {
        let checked_bytes = self.place.offset + CHECKED_BYTES_MAX;
        let mut stream = self.file.decompressed(content)?.take(checked_bytes);
        io::copy(&mut stream, &mut io::sink())?;
        Ok(())
    }

    /// Returns the line number of the last row read, if the format has one row per line.
    pub(crate) fn line(&self) -> Option<u64> {
        (self.container == ContainerFormat::JsonLines).then_some(self.place.line)
    }
}

/// Appends to the bytes of a row. Left to itself, a vector would grow to twice the limit, and abort without memory.
fn append_within(row: &mut Vec<u8>, bytes: &[u8], bytes_max: u64) -> Result<(), RowError> {
    let length = row.len() + bytes.len();
    if length as u64 > bytes_max {
        return Err(RowError::TooLong { bytes_max });
    }

    if length > row.capacity() {
        let capacity_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
        let capacity = (2 * row.capacity()).clamp(length, capacity_max);
        row.try_reserve_exact(capacity - row.len()).map_err(|_| {
            RowError::Refused(format!(
                "there is no memory for more than {} bytes of the row",
                row.len()
            ))
        })?;
    }

    row.extend_from_slice(bytes);
    Ok(())
}

/// Returns the SHA-256 checksum and the length of the content. Stops early once `is_cancelled` is set.
fn hash_content(content: &FileContent, is_cancelled: &AtomicBool) -> io::Result<(Digest, u64)> {
    let mut source = BufReader::with_capacity(BUFFER_BYTES, content.reader(0, u64::MAX));
    let mut hash = Sha256::new();
    let mut length = 0;

    while !is_cancelled.load(Ordering::Relaxed) && !source.fill_buf()?.is_empty() {
        let read = source.buffer().len();
        hash.update(source.buffer());
        source.consume(read);
        length += read as u64;
    }

    Ok((Digest(hash.finalize().into()), length))
}

fn zstd_decoder(stored: impl Read + Send + 'static) -> io::Result<impl Read + Send + 'static> {
    let mut decoder = zstd::stream::read::Decoder::new(stored)?;
    decoder.window_log_max(ZSTD_WINDOW_LOG_MAX)?;
    Ok(decoder)
}

fn head(source: impl Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    source.take(HEAD_BYTES).read_to_end(&mut head)?;
    Ok(head)
}

/// Detects a binary container format from the first four bytes. Returns None for text.
fn table_container(head: &[u8]) -> Option<ContainerFormat> {
    match head.first_chunk()? {
        parquet::MAGIC => Some(ContainerFormat::Parquet),
        arrow::CONTINUATION | b"ARRO" => Some(ContainerFormat::Arrow),
        _ => None,
    }
}

/// Guesses the type of an unrecognised file from its first bytes. Returns a description for error messages, such as "a
/// PNG image".
fn known_content(head: &[u8]) -> Option<&'static str> {
    const TAR_MARK: std::ops::Range<usize> = 257..262;
    const WORKBOOK: &str = "a workbook: save the sheet as \"CSV UTF-8\", and name that file";

    let workbook_parts = [
        "[Content_Types].xml",
        "docProps/",
        "_rels/",
        "xl/",
        "opendocument.spreadsheet",
    ];
    if head.starts_with(b"PK")
        && workbook_parts
            .iter()
            .any(|part| String::from_utf8_lossy(head).contains(part))
    {
        return Some(WORKBOOK);
    }

    let starts: [(&[u8], &str); 11] = [
        (b"\xd0\xcf\x11\xe0", WORKBOOK),
        (
            b"version https://git-lfs",
            "a git-lfs pointer: the data itself was not downloaded",
        ),
        (b"PK\x03\x04", "a zip archive: unpack it first"),
        (b"\x89PNG", "a PNG image"),
        (b"\xff\xd8\xff", "a JPEG image"),
        (b"%PDF", "a PDF document"),
        (b"\x7fELF", "a program"),
        (b"FEA1", "a Feather file of version 1: write it as parquet"),
        (b"BZh", "compressed with bzip2: unpack it, or use gzip or zstd"),
        (b"\xfd7zXZ", "compressed with xz: unpack it, or use gzip or zstd"),
        (b"PARE", "a parquet file with an encrypted footer"),
    ];

    if let Some((_, what)) = starts.iter().find(|(start, _)| head.starts_with(start)) {
        return Some(what);
    }
    if head.get(TAR_MARK) == Some(b"ustar") {
        return Some("a tar archive: unpack it first");
    }

    let is_page = head.trim_ascii_start().starts_with(b"<");
    is_page.then_some("an HTML or XML page, perhaps the error page of a failed download")
}

/// Describes the first bytes of a file of no known type.
fn describe_start(head: &[u8]) -> String {
    const SHOWN_CHARS_MAX: usize = 24;
    let valid = match std::str::from_utf8(head) {
        Ok(text) => text.len(),
        // The leading bytes may end in the middle of a character.
        Err(error) if error.error_len().is_none() => error.valid_up_to(),
        Err(_) => return format!("binary data that starts with {:02x?}", &head[..head.len().min(8)]),
    };

    let text = String::from_utf8_lossy(&head[..valid]);
    format!(
        "text that starts with `{}`",
        plain(text.trim_start(), SHOWN_CHARS_MAX)
    )
}
