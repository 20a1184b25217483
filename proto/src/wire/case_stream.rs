//! Decodes a test set one case at a time, because a whole set may take gigabytes.

use std::io::{self, BufRead, BufReader, Read};

use bytes::Bytes;
use prost::Message as _;

use super::{CASES_MAX, FieldReader, WireError, v1};
use crate::problem::{Case, TestSet};

const NAME: &str = "TestSet";
/// The maximum length of a varint, in bytes.
const VARINT_BYTES_MAX: u32 = 10;

impl TestSet {
    /// Reads a blob to its end, and passes each case to `visit` with its number. The cases are valid only if the whole
    /// blob turns out to be.
    ///
    /// # Errors
    /// The outer error is that of `blob`. The inner one is like that of [`Self::from_bytes`].
    pub fn read_cases(
        blob: impl Read,
        mut visit: impl FnMut(u32, Case),
    ) -> io::Result<Result<(), WireError>> {
        let (mut blob, mut rest, mut number) = (BufReader::new(blob), v1::TestSet::default(), 0_u32);
        let mut add = |field: Bytes| {
            rest.merge(field).map_err(|source| WireError::Encoding {
                message: NAME,
                source,
            })?;
            for case in rest.cases.drain(..) {
                // Cases beyond the limit are only counted, so that the error can state their number.
                if (number as usize) < CASES_MAX {
                    let case =
                        Case::try_from(case).map_err(|error| error.inside(NAME, &format!("cases[{number}]")));
                    visit(number, case?);
                }
                number = number.saturating_add(1);
            }
            Ok(())
        };
        while !blob.fill_buf()?.is_empty() {
            if let Err(error) = add(read_field(&mut blob)?) {
                // A reader that checks a digest reports the cause at the end.
                io::copy(&mut blob, &mut io::sink())?;
                return Ok(Err(error));
            }
        }
        let counted = FieldReader::of(NAME).bounded("cases", number as usize, CASES_MAX, "entries");
        Ok(Self::try_from(rest).and(counted))
    }
}

/// Returns the bytes of the next field, including its key. The decoder is left to reject a malformed field.
fn read_field(blob: &mut impl BufRead) -> io::Result<Bytes> {
    let mut field = Vec::new();
    let key = read_varint(blob, &mut field)?;
    // The last three bits are the wire type.
    let length = match key & 7 {
        0 => read_varint(blob, &mut field).map(|_| 0)?,
        1 => 8,
        2 => read_varint(blob, &mut field)?,
        5 => 4,
        // The end of a group is unknown.
        _ => u64::MAX,
    };
    blob.take(length).read_to_end(&mut field)?;
    Ok(field.into())
}

/// Reads a varint, and appends its bytes to `field`.
fn read_varint(blob: &mut impl BufRead, field: &mut Vec<u8>) -> io::Result<u64> {
    let mut value = 0;
    for (index, byte) in (0..VARINT_BYTES_MAX).zip(blob.bytes()) {
        let byte = byte?;
        field.push(byte);
        value |= u64::from(byte & 0x7f) << (7 * index);
        if byte < 0x80 {
            break;
        }
    }
    Ok(value)
}
