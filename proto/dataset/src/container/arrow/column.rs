//! Reads the values of one column in an Arrow batch from the file, one value at a time.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::io::Read as _;
use std::rc::Rc;

use super::flat::{self, FlatBufferTable};
use super::schema::{ArrowField, FieldKind, IntegerType};
use crate::container::cell::{self, DEPTH_MAX, DecodeBudget};
use crate::container::content::{FileContent, ReadWindow};
use crate::container::{ReadFault, zstd_decoder};
use crate::value::{JsonObject, RowValue};

/// The maximum length, in bytes, of a string that an Arrow string view stores inline.
const INLINE_BYTES_MAX: u64 = 12;

/// The parts of each dictionary, keyed by id. A stream can add parts between batches.
pub(super) type ArrowDictionaries = HashMap<u64, Vec<ArrowColumn>>;

/// The shared state needed to read values from a column.
pub(super) struct ColumnReadContext<'a> {
    pub(super) dictionaries: &'a ArrowDictionaries,
    pub(super) budget: &'a mut DecodeBudget,
}

pub(super) struct ArrowColumn {
    pub(super) field: Rc<ArrowField>,
    length: u64,
    /// The validity bitmap. Only present if some values are null.
    validity: Option<ColumnBuffer>,
    buffers: Vec<ColumnBuffer>,
    children: Vec<ArrowColumn>,
    /// The index of the most recently read buffer in a view column. Only one buffer is kept open, because there can be
    /// thousands.
    last_viewed: Cell<usize>,
}

/// The metadata of a batch. Each column in turn takes the next nodes and buffers from it.
pub(super) struct BatchMetadata<'a> {
    file: &'a FileContent,
    /// The offset and length of the message body in the file.
    body: (u64, u64),
    codec: Option<u8>,
    nodes: std::slice::Iter<'a, [u8; 16]>,
    buffers: std::slice::Iter<'a, [u8; 16]>,
    view_buffer_counts: std::slice::Iter<'a, [u8; 8]>,
}

impl<'a> BatchMetadata<'a> {
    pub(super) fn new(table: FlatBufferTable<'a>, file: &'a FileContent, body: (u64, u64)) -> Self {
        Self {
            file,
            body,
            codec: table.table(3).map(|compression| compression.byte(0).unwrap_or(0)),
            nodes: table.vector(1).unwrap_or_default().iter(),
            buffers: table.vector(2).unwrap_or_default().iter(),
            view_buffer_counts: table.vector(4).unwrap_or_default().iter(),
        }
    }

    /// Builds the next column. Returns None if the metadata does not match the field.
    pub(super) fn column(&mut self, field: &Rc<ArrowField>) -> Option<ArrowColumn> {
        let (length, nulls) = pair(self.nodes.next()?)?;
        let validity = match field.kind {
            FieldKind::Null | FieldKind::Union { .. } | FieldKind::Runs => None,
            _ => Some(self.buffer()?).filter(|_| nulls > 0),
        };
        let buffers_n = match field.kind {
            FieldKind::Null | FieldKind::Runs | FieldKind::Struct | FieldKind::FixedList { .. } => 0,
            FieldKind::Text { .. } | FieldKind::ListView { .. } | FieldKind::Union { is_dense: true, .. } => {
                2
            }
            FieldKind::TextView => u64::from_le_bytes(*self.view_buffer_counts.next()?).checked_add(1)?,
            _ => 1,
        };
        Some(ArrowColumn {
            field: Rc::clone(field),
            length,
            validity,
            buffers: (0..buffers_n).map(|_| self.buffer()).collect::<Option<_>>()?,
            children: field
                .children
                .iter()
                .map(|child| self.column(child))
                .collect::<Option<_>>()?,
            last_viewed: Cell::new(1),
        })
    }

    fn buffer(&mut self) -> Option<ColumnBuffer> {
        let (offset, length) = pair(self.buffers.next()?)?;
        (offset.checked_add(length)? <= self.body.1).then(|| ColumnBuffer {
            file: self.file.clone(),
            offset: self.body.0 + offset,
            length,
            codec: self.codec,
            open: RefCell::new(None),
        })
    }
}

fn pair(bytes: &[u8; 16]) -> Option<(u64, u64)> {
    let number = |at| flat::bytes(bytes, at).map(u64::from_le_bytes);
    number(0).zip(number(8))
}

fn out_of_bounds() -> ReadFault {
    ReadFault::damaged("a value lies outside of its column")
}

impl ArrowColumn {
    /// Reads the value at the zero-based `index`. `depth` counts the enclosing dictionaries, to guard against cycles.
    pub(super) fn value(
        &self,
        index: u64,
        context: &mut ColumnReadContext<'_>,
        depth: usize,
    ) -> Result<RowValue, ReadFault> {
        if index >= self.length || depth > DEPTH_MAX {
            return Err(out_of_bounds());
        }
        let budget = &mut *context.budget;
        budget.spend(1, 0)?;
        if let Some(validity) = &self.validity
            && !validity.bit(index, budget)?
        {
            return Ok(RowValue::Null);
        }
        let mut number = |buffer: usize, index: u64, integer: IntegerType| {
            let bytes = self.buffer(buffer)?.item(index, integer.width, budget)?;
            let number = cell::integer(&bytes, integer.is_signed);
            number
                .and_then(|number| u64::try_from(number).ok())
                .ok_or_else(out_of_bounds)
        };
        let mut between = |width: u64| {
            let start = number(0, index, IntegerType::signed(width))?;
            let end = number(0, index + 1, IntegerType::signed(width))?;
            Ok::<_, ReadFault>((start, end.checked_sub(start).ok_or_else(out_of_bounds)?))
        };
        match &self.field.kind {
            FieldKind::Null => Ok(RowValue::Null),
            FieldKind::Bool => self.buffer(0)?.bit(index, budget).map(RowValue::Bool),
            FieldKind::Integer(integer, meaning) => {
                let bytes = self.buffer(0)?.item(index, integer.width, budget)?;
                let number = cell::integer(&bytes, integer.is_signed);
                Ok(number.map_or(RowValue::Null, |number| meaning.value(number)))
            }
            FieldKind::Float { width } => Ok(cell::float(&self.buffer(0)?.item(index, *width, budget)?)),
            FieldKind::Text { width } => self.text(1, between(*width)?, budget),
            FieldKind::FixedText { width } => self.text(0, (index.saturating_mul(*width), *width), budget),
            FieldKind::TextView => self.viewed_text(index, budget),
            FieldKind::List { width } => self.items(between(*width)?, context, depth).map(RowValue::List),
            FieldKind::Map => self.items(between(4)?, context, depth).map(cell::map),
            FieldKind::ListView { width } => {
                let integer = IntegerType::signed(*width);
                let range = (number(0, index, integer)?, number(1, index, integer)?);
                self.items(range, context, depth).map(RowValue::List)
            }
            FieldKind::FixedList { length } => {
                let range = (index.saturating_mul(*length), *length);
                self.items(range, context, depth).map(RowValue::List)
            }
            FieldKind::Struct => {
                let field =
                    |child: &Self| Ok((child.field.name.clone(), child.value(index, context, depth)?));
                let fields: Result<_, ReadFault> = self.children.iter().map(field).collect();
                Ok(RowValue::Object(JsonObject(fields?)))
            }
            FieldKind::Union { is_dense, tags } => {
                let tag = number(0, index, IntegerType::signed(1))?;
                let child = tags.iter().position(|own| u64::try_from(*own) == Ok(tag));
                let index = if *is_dense {
                    number(1, index, IntegerType::signed(4))?
                } else {
                    index
                };
                self.child(child.unwrap_or(tag as usize))?
                    .value(index, context, depth)
            }
            FieldKind::Runs => {
                let ends = self.child(0)?;
                let (mut low, mut high) = (0, ends.length);
                while low < high {
                    let middle = low.midpoint(high);
                    let end = ends.value(middle, context, depth)?.as_integer();
                    match end
                        .and_then(|end| u64::try_from(end).ok())
                        .ok_or_else(out_of_bounds)?
                        > index
                    {
                        true => high = middle,
                        false => low = middle + 1,
                    }
                }
                self.child(1)?.value(low, context, depth)
            }
            FieldKind::Dictionary(integer, id) => {
                let mut index = number(0, index, *integer)?;
                for part in context.dictionaries.get(id).into_iter().flatten() {
                    match index.checked_sub(part.length) {
                        Some(rest) => index = rest,
                        None => return part.value(index, context, depth + 1),
                    }
                }
                Err(out_of_bounds())
            }
        }
    }

    fn text(
        &self,
        buffer: usize,
        (start, length): (u64, u64),
        budget: &mut DecodeBudget,
    ) -> Result<RowValue, ReadFault> {
        budget.spend(0, length)?;
        cell::text(
            self.buffer(buffer)?.bytes(start, length, budget)?,
            &self.field.path,
            self.field.is_binary,
        )
    }

    /// Reads a string from an Arrow string view. A view holds the length, followed by either the string itself or a
    /// four-byte prefix, a buffer index and an offset.
    fn viewed_text(&self, index: u64, budget: &mut DecodeBudget) -> Result<RowValue, ReadFault> {
        let view = self.buffer(0)?.item(index, 16, budget)?;
        let part = |at| flat::bytes(&view, at).map_or(0, u32::from_le_bytes);
        let length = u64::from(part(0));
        if length <= INLINE_BYTES_MAX {
            return self.text(0, (index * 16 + 4, length), budget);
        }
        let buffer = 1 + part(8) as usize;
        let last = self.last_viewed.replace(buffer);
        if buffer > last {
            self.buffer(last)?.open.take();
        }
        self.text(buffer, (part(12).into(), length), budget)
    }

    fn items(
        &self,
        (start, length): (u64, u64),
        context: &mut ColumnReadContext<'_>,
        depth: usize,
    ) -> Result<Vec<RowValue>, ReadFault> {
        // Check the length against a copy of the budget first, to reject an overlong list before reading any item.
        { *context.budget }.spend(length, 0)?;
        let items = self.child(0)?;
        let indices = start..start.checked_add(length).ok_or_else(out_of_bounds)?;
        indices.map(|index| items.value(index, context, depth)).collect()
    }

    fn buffer(&self, index: usize) -> Result<&ColumnBuffer, ReadFault> {
        self.buffers.get(index).ok_or_else(out_of_bounds)
    }

    fn child(&self, index: usize) -> Result<&Self, ReadFault> {
        self.children.get(index).ok_or_else(out_of_bounds)
    }
}

/// A region of the file. A compressed region is decompressed lazily, up to the last byte that is read.
struct ColumnBuffer {
    file: FileContent,
    offset: u64,
    length: u64,
    codec: Option<u8>,
    /// A cached reader for the decompressed bytes, followed by the offset and length of those bytes. None while the
    /// buffer is closed.
    open: RefCell<Option<(ReadWindow, u64, u64)>>,
}

impl ColumnBuffer {
    fn bit(&self, index: u64, budget: &mut DecodeBudget) -> Result<bool, ReadFault> {
        let bytes = self.bytes(index / 8, 1, budget)?;
        Ok(bytes.first().is_some_and(|byte| (byte >> (index % 8)) & 1 == 1))
    }

    fn item(&self, index: u64, width: u64, budget: &mut DecodeBudget) -> Result<Vec<u8>, ReadFault> {
        self.bytes(index.saturating_mul(width), width, budget)
    }

    fn bytes(&self, start: u64, length: u64, budget: &mut DecodeBudget) -> Result<Vec<u8>, ReadFault> {
        if length == 0 {
            return Ok(Vec::new());
        }
        let mut open = self.open.borrow_mut();
        let (window, offset, bytes_n) = match &mut *open {
            Some(open) => open,
            closed @ None => closed.insert(self.decompressed(budget)?),
        };
        if start.saturating_add(length) > *bytes_n {
            return Err(out_of_bounds());
        }
        Ok(window.bytes(*offset + start, length)?)
    }

    /// Opens the buffer. A compressed buffer starts with its decompressed length, or with -1 if it was stored
    /// uncompressed.
    fn decompressed(&self, budget: &mut DecodeBudget) -> Result<(ReadWindow, u64, u64), ReadFault> {
        let Some(codec) = self.codec else {
            return Ok((ReadWindow::new(self.file.clone()), self.offset, self.length));
        };
        let (offset, length) = (
            self.offset + 8,
            self.length.checked_sub(8).ok_or_else(out_of_bounds)?,
        );
        let declared = flat::bytes(&self.file.bytes(self.offset, 8)?, 0).map_or(0, u64::from_le_bytes);
        if declared == u64::MAX {
            return Ok((ReadWindow::new(self.file.clone()), offset, length));
        }
        budget.spend_of_file(declared)?;
        let stored = self.file.reader(offset, length);
        let content = match codec {
            0 => FileContent::of_stream(lz4_flex::frame::FrameDecoder::new(stored).take(declared)),
            1 => FileContent::of_stream(zstd_decoder(stored)?.take(declared)),
            _ => return Err(ReadFault::damaged("its buffers have an unknown compression")),
        };
        Ok((ReadWindow::new(content), 0, declared))
    }
}
