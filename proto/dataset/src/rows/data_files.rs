//! Gives a function task's tests the data files of their benchmark.
//!
//! The files become part of the harness, which writes them before the tests begin. So they reach a worker once, count in
//! a run's fingerprint, and stay out of the process of a separate program.

use std::fmt::Write as _;
use std::fs;
use std::io;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use roundhouse_proto::task::TESTS_LINE;
use roundhouse_proto::text::read_bounded;
use roundhouse_text::quote::quoted;

use super::{python, texts_of};
use crate::benchmark::RowMapping;
use crate::benchmark::files::path_within;
use crate::error::RowError;
use crate::value::JsonObject;

/// The maximum size of a problem's files together, and the maximum number of its files and directories.
const BYTES_MAX: usize = 8 << 20;
const ENTRIES_MAX: usize = 500;
/// The start of the harness's line that writes the files.
pub(super) const MARK: &str = "# The data files.\n";

/// The code that writes a problem's files.
pub(super) struct DataFiles {
    code: String,
    bytes: usize,
    entries_n: usize,
}

impl DataFiles {
    /// Reads the files that the benchmark and the row name. Returns `None` if they name none.
    pub(super) fn of(mapping: &RowMapping, row: &JsonObject) -> Result<Option<Self>, RowError> {
        let mut names = mapping.common_files.clone();
        match mapping.files.as_ref().map(|source| source.value(row)) {
            None | Some(Err(RowError::Missing(_))) => {}
            Some(found) => {
                let (field, value) = found?;
                let lines = || Some(value.as_text()?.lines().map(|it| it.trim().to_owned()).collect());
                let own = texts_of(&value).or_else(lines);
                names
                    .extend(own.ok_or_else(|| super::mistyped(field, "a path, or a list of paths", &value))?);
            }
        }
        let mut files = Self {
            code: MARK.to_owned(),
            bytes: 0,
            entries_n: 0,
        };
        for name in names.iter().filter(|name| !name.is_empty()) {
            let own = Path::new(name).file_name().unwrap_or_default();
            let is_directory = mapping.directory.join(name).is_dir();
            files
                .add(
                    &mapping.directory,
                    name.as_ref(),
                    if is_directory { ".".as_ref() } else { own.as_ref() },
                )
                .map_err(|error| {
                    RowError::Refused(format!("read its data files in {}: {error}", quoted(name)))
                })?;
        }
        Ok((files.entries_n > 0).then_some(files))
    }

    /// Puts the code before the part of a harness that only the tests run.
    pub(super) fn added_to(&self, harness: &str) -> String {
        let shared = harness
            .split_inclusive('\n')
            .take_while(|line| line.trim_end() != TESTS_LINE.trim_end());
        let (shared, rest) = harness.split_at(shared.map(str::len).sum());
        [shared, TESTS_LINE, &self.code, rest].concat()
    }

    /// Adds the file or directory `name` of the benchmark's directory `root`, as `target` in the working directory.
    fn add(&mut self, root: &Path, name: &Path, target: &Path) -> io::Result<()> {
        let (path, literal) = (
            path_within(root, name)?,
            python::literal(&target.to_string_lossy()),
        );
        let place = format!("__import__('pathlib').Path({literal})");
        self.entries_n += 1;
        if self.entries_n > ENTRIES_MAX {
            return Err(io::Error::other(format!(
                "a problem may have {ENTRIES_MAX} files and directories"
            )));
        }
        if path.is_dir() {
            let _ = writeln!(self.code, "{place}.mkdir(exist_ok=True)");
            let mut entries = fs::read_dir(path)?
                .map(|it| Ok(it?.file_name()))
                .collect::<io::Result<Vec<_>>>()?;
            entries.sort();
            return entries
                .iter()
                .try_for_each(|entry| self.add(root, &name.join(entry), &target.join(entry)));
        }
        if !path.is_file() || Path::new(".").join(target) == Path::new("./main.py") {
            return Err(io::Error::other(
                "expected regular files, and none with the program's name `main.py`",
            ));
        }
        let content = read_bounded(&path, BYTES_MAX - self.bytes).map_err(|error| match error.kind() {
            io::ErrorKind::FileTooLarge => {
                io::Error::other(format!("a problem's files may have {} MiB", BYTES_MAX >> 20))
            }
            _ => error,
        })?;
        self.bytes += content.len();
        let content = STANDARD.encode(content);
        let _ = writeln!(
            self.code,
            "{place}.write_bytes(__import__('binascii').a2b_base64('{content}'))"
        );
        Ok(())
    }
}
