//! The journal of a series: a file in memory that brings the tests to their process, and their outcomes back.
//!
//! Only that process can open it (`tests_side.py`). It has three parts:
//!
//! | from | content |
//! |---|---|
//! | 0 | the progress of [`roundhouse_sandbox::Laps`]: lap 0 is the preparation, and each test has the next one |
//! | [`ENTRIES_AT`] | a line of JSON for each [`Entry`], and then zeros |
//! | [`TESTS_AT`] | pairs of byte strings, each behind its two lengths of 64 bits: the [`Settings`] and nothing; the harnesses of the tests and of the program, unless fork servers have them; then each test and what it has recorded earlier |

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Seek, SeekFrom, Write};
use std::os::fd::{AsFd, BorrowedFd};

use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, memfd_create};
use serde::{Deserialize, Serialize};

use crate::sandboxes::runner::SCRATCH_BYTES_MAX;

const ENTRIES_AT: u64 = 16;
/// No process can write beyond this place. What precedes it takes no memory until it is written.
const TESTS_AT: u64 = SCRATCH_BYTES_MAX;

/// What the process of the tests has to know.
#[derive(Debug, Serialize)]
pub(super) struct Settings<'a> {
    pub(super) entry_point: &'a str,
    /// The number of tests.
    pub(super) tests: usize,
    pub(super) stop_on_first_failure: bool,
    /// The longest message that the program may send.
    pub(super) answer_bytes_max: u64,
    pub(super) recorded_bytes_max: usize,
}

/// What the process of the tests reports.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(super) struct Entry {
    pub(super) outcome: Event,
    /// For a test, what the program states; for [`Event::Recorded`], that of the test itself.
    pub(super) cpu_ms: u64,
    pub(super) wall_ms: u64,
    pub(super) arguments: String,
    pub(super) expected: String,
    pub(super) returned: String,
    pub(super) error: String,
    /// The bytes of [`Event::Recorded`].
    pub(super) base64: String,
}

/// What an [`Entry`] is about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Event {
    /// The harness has raised an exception.
    HarnessFailed,
    /// The harness and the setup have run in both processes, and no code of the program yet.
    Prepared,
    /// The current test leaves something for later programs.
    Recorded,
    Passed,
    /// An assertion of the test has failed.
    Wrong,
    Raised,
    OutOfMemory,
    Uncompiled,
    /// The test or its setup is at fault.
    #[default]
    Invalid,
    /// The program's process has ended during the current test.
    Lost,
    /// No further test runs in this series.
    Finished,
}

/// The file.
#[derive(Debug)]
pub(super) struct Journal(File);

impl Journal {
    /// A journal with these pairs after the settings.
    pub(super) fn new<'a>(
        settings: &Settings<'_>,
        pairs: impl Iterator<Item = [&'a [u8]; 2]>,
    ) -> io::Result<Self> {
        let file = File::from(memfd_create(
            "journal",
            MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING,
        )?);
        let mut writer = BufWriter::with_capacity(64 << 10, &file);
        writer.seek(SeekFrom::Start(TESTS_AT))?;
        let mut write = |pair: [&[u8]; 2]| {
            let lengths = pair.map(|part| (part.len() as u64).to_le_bytes());
            [lengths.as_flattened(), pair[0], pair[1]]
                .into_iter()
                .try_for_each(|part| writer.write_all(part))
        };
        write([&serde_json::to_vec(settings)?, b""])?;
        for pair in pairs {
            write(pair)?;
        }
        writer.flush()?;
        drop(writer);
        fcntl_add_seals(&file, SealFlags::GROW | SealFlags::SHRINK | SealFlags::SEAL)?;
        Ok(Self(file))
    }

    /// The entries up to the first incomplete one, once the process of the tests has ended.
    pub(super) fn entries(&self) -> io::Result<Vec<Entry>> {
        let (mut reader, mut text) = (BufReader::new(&self.0), Vec::new());
        reader.seek(SeekFrom::Start(ENTRIES_AT))?;
        reader.read_until(0, &mut text)?;
        let entries = serde_json::Deserializer::from_slice(&text).into_iter();
        Ok(entries.map_while(Result::ok).collect())
    }
}

impl AsFd for Journal {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
