//! The journal for a series of tests: an in-memory file that delivers the tests to the test process and carries their
//! outcomes back.
//!
//! Only the test process (`tests_side.py`) can open the journal. The file has three parts:
//!
//! | offset | content |
//! |---|---|
//! | 0 | the progress fields of [`roundhouse_sandbox::LapTracker`]. Lap 0 is the preparation, followed by one lap per test |
//! | [`ENTRIES_AT`] | one line of JSON per [`JournalEntry`], followed by zeros |
//! | [`TESTS_AT`] | pairs of byte strings, each pair prefixed with its two 64-bit lengths. The first pair is the [`SeriesSettings`] and the compiled code of the tests, if it is known. The second is the tests' harness and the program's harness (empty if the fork servers preload them). Each remaining pair is a test and its previously recorded results |

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Seek, SeekFrom, Write};
use std::os::fd::{AsFd, BorrowedFd};

use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, memfd_create};
use serde::{Deserialize, Serialize};

use crate::sandboxes::runner::SCRATCH_BYTES_MAX;

const ENTRIES_AT: u64 = 16;
/// The offset of the tests in the file. No process can write past this offset. The region before the offset uses no
/// memory until it is written.
const TESTS_AT: u64 = SCRATCH_BYTES_MAX;

/// The settings that the test process needs.
#[derive(Debug, Serialize)]
pub(super) struct SeriesSettings<'a> {
    pub(super) entry_point: &'a str,
    /// The number of tests.
    pub(super) tests: usize,
    pub(super) stop_on_first_failure: bool,
    /// The CPU time of each call until the test or its harness changes it, in milliseconds. 0 means no limit.
    pub(super) call_cpu_ms: u64,
    /// Maximum size of a message from the program, in bytes.
    pub(super) answer_bytes_max: u64,
    pub(super) recorded_bytes_max: usize,
    /// Whether the test process only reports the compiled code of the tests, and runs nothing.
    pub(super) only_compiles: bool,
}

/// A record that the test process writes.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(super) struct JournalEntry {
    pub(super) outcome: JournalEvent,
    /// For a test outcome, the CPU time that the program reports. For [`JournalEvent::Recorded`], the test's own CPU time.
    pub(super) cpu_ms: u64,
    pub(super) wall_ms: u64,
    pub(super) arguments: String,
    pub(super) expected: String,
    pub(super) returned: String,
    pub(super) error: String,
    /// The payload of a [`JournalEvent::Recorded`] or [`JournalEvent::Compiled`] entry.
    pub(super) base64: String,
}

/// The kind of a [`JournalEntry`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum JournalEvent {
    /// The harness raised an exception.
    HarnessFailed,
    /// The harness and the tests' setup code have run in both processes, but none of the program's code has run yet.
    Prepared,
    /// The current test recorded results for reuse with later programs.
    Recorded,
    /// Something did not cross exactly in the current test. `error` says what it was.
    Uncopied,
    Passed,
    /// One of the test's assertions failed.
    Wrong,
    Raised,
    OutOfMemory,
    Uncompiled,
    /// The test or its setup code is at fault, not the program.
    #[default]
    Invalid,
    /// The program's process exited during the current test.
    Lost,
    /// No further tests run in this series.
    Finished,
    /// The compiled code of the tests, for reuse with later programs.
    Compiled,
}

/// The in-memory journal file.
#[derive(Debug)]
pub(super) struct TestJournal(File);

impl TestJournal {
    /// Creates a journal that contains the settings and the compiled code, followed by `pairs`.
    pub(super) fn new<'a>(
        settings: &SeriesSettings<'_>,
        code: &[u8],
        pairs: impl Iterator<Item = [&'a [u8]; 2]>,
    ) -> io::Result<Self> {
        let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
        let file = File::from(memfd_create("journal", flags)?);

        let mut writer = BufWriter::with_capacity(64 << 10, &file);
        writer.seek(SeekFrom::Start(TESTS_AT))?;
        write_pair(&mut writer, &serde_json::to_vec(settings)?, code)?;
        for [first, second] in pairs {
            write_pair(&mut writer, first, second)?;
        }
        writer.flush()?;
        drop(writer);

        fcntl_add_seals(&file, SealFlags::GROW | SealFlags::SHRINK | SealFlags::SEAL)?;
        Ok(Self(file))
    }

    /// Reads the entries up to the first incomplete one. The test process may still be writing.
    pub(super) fn entries(&self) -> io::Result<Vec<JournalEntry>> {
        let mut reader = BufReader::new(&self.0);
        let mut text = Vec::new();
        reader.seek(SeekFrom::Start(ENTRIES_AT))?;
        reader.read_until(0, &mut text)?;

        let entries = serde_json::Deserializer::from_slice(&text).into_iter();
        Ok(entries.map_while(Result::ok).collect())
    }
}

impl AsFd for TestJournal {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Writes the lengths of two byte strings, followed by their contents.
fn write_pair(writer: &mut impl Write, first: &[u8], second: &[u8]) -> io::Result<()> {
    let lengths = [first, second].map(|part| (part.len() as u64).to_le_bytes());
    writer.write_all(lengths.as_flattened())?;
    writer.write_all(first)?;
    writer.write_all(second)
}
