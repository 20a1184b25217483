//! The file in which a run keeps the outlines of its problems for later runs. The run itself never needs it.
//!
//! The first line lists the digests of the readings that the outlines come from. Each further line is
//! `CHECKSUM KEY OUTLINE`, where the checksum covers the rest of the line. The keys include the program, so the format
//! needs no version.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Write as _};
use std::path::Path;

use roundhouse_proto::Digest;

use super::CachedProblem;

const FILE_NAME: &str = "outlines";
/// A longer line is read in pieces, which fail their checksums.
const LINE_BYTES_MAX: u64 = 64 << 20;

/// An open file of outlines.
pub(super) struct OutlineFile(BufReader<File>);

pub(super) fn exists(data_dir: &Path) -> bool {
    data_dir
        .join(FILE_NAME)
        .symlink_metadata()
        .is_ok_and(|metadata| metadata.is_file())
}

/// Replaces a run's file. It is not synced, since the checksums reveal what a crash has left of it.
pub(super) fn write(data_dir: &Path, problems: &[(Digest, CachedProblem)]) -> io::Result<()> {
    let temporary = tempfile::Builder::new()
        .prefix(".roundhouse-")
        .tempfile_in(data_dir)?;
    let mut out = BufWriter::new(temporary);

    let readings: BTreeSet<Digest> = problems.iter().map(|(_, problem)| problem.reading).collect();
    serde_json::to_writer(&mut out, &readings)?;
    writeln!(out)?;

    for (key, problem) in problems {
        let text = problem.text.read()?;
        let entry = format!("{key} {}", String::from_utf8_lossy(&text));
        writeln!(out, "{} {entry}", Digest::compute(entry.as_bytes()))?;
    }

    out.into_inner()?.persist(data_dir.join(FILE_NAME))?;
    Ok(())
}

impl OutlineFile {
    /// Opens a run's file, if it has outlines from `reading`.
    pub(super) fn open(data_dir: &Path, reading: Digest) -> Option<Self> {
        if !exists(data_dir) {
            return None;
        }

        let mut file = Self(BufReader::new(File::open(data_dir.join(FILE_NAME)).ok()?));
        let readings: Vec<Digest> = serde_json::from_slice(&file.next_line()?).ok()?;
        readings.contains(&reading).then_some(file)
    }

    /// Returns the key and the text of the next intact outline that is `wanted`.
    pub(super) fn next_among(&mut self, wanted: &BTreeSet<Digest>) -> Option<(Digest, Vec<u8>)> {
        std::iter::from_fn(|| self.next_line()).find_map(|line| parse(&line, wanted))
    }

    fn next_line(&mut self) -> Option<Vec<u8>> {
        let mut line = Vec::new();
        self.0
            .by_ref()
            .take(LINE_BYTES_MAX)
            .read_until(b'\n', &mut line)
            .ok()?;
        (!line.is_empty()).then_some(line)
    }
}

fn parse(line: &[u8], wanted: &BTreeSet<Digest>) -> Option<(Digest, Vec<u8>)> {
    let line = str::from_utf8(line).ok()?.trim_end();
    let (checksum, entry) = line.split_once(' ')?;
    let (key, text) = entry.split_once(' ')?;
    let key = key.parse().ok()?;

    let is_usable = wanted.contains(&key) && checksum.parse() == Ok(Digest::compute(entry.as_bytes()));
    is_usable.then(|| (key, text.into()))
}
