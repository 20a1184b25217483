//! Errors from reading data sets.
//!
//! An error's message gives the location (file, row, line), and its source error gives the reason (the field, and the
//! expected and actual values). [`DatasetError::hint`] suggests what the user can do next. The hint is printed on a
//! separate line.

use std::io;
use std::path::{Path, PathBuf};

use roundhouse_proto::amounts::plural;
use roundhouse_proto::shell::shell_word;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};
use roundhouse_text::quote::{plain, quoted};

use crate::benchmark::files::MANIFEST;
use crate::files::FileSetIssue;
use crate::parse::ParseError;

/// A data set could not be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum DatasetError {
    /// There is no such file.
    #[error("there is no file `{}`", display_path(path))]
    NotFound { path: PathBuf },
    /// A directory contains no files with a supported extension.
    #[error(
        "the directory `{}` has no JSON Lines, JSON, CSV, parquet or Arrow files, and no contest packages",
        display_path(path)
    )]
    NoFiles { path: PathBuf },
    /// The path is, or leads to, a problem in the layout in which the authors of APPS publish it.
    #[error(
        "`{}` is in the original layout of APPS, with a directory for each problem, which Roundhouse does not read",
        display_path(path)
    )]
    ProblemDirectories { path: PathBuf },
    /// A directory has too many entries to be a data set.
    #[error("the directory `{}` has more than {entries_max} files", display_path(path))]
    TooManyFiles { path: PathBuf, entries_max: usize },
    /// The files in a directory do not appear to form exactly one complete data set.
    #[error("the directory `{}` is not one whole data set: {doubt}", display_path(path))]
    Doubtful { path: PathBuf, doubt: FileSetIssue },
    /// Two paths refer to the same file.
    #[error("`{}` and `{}` are the same file", display_path(first), display_path(path))]
    Twice { path: PathBuf, first: PathBuf },
    /// Two contest packages have the same name.
    #[error(
        "the packages `{}` and `{}` have the same id",
        display_path(first),
        display_path(path)
    )]
    SameId { path: PathBuf, first: PathBuf },
    /// The benchmark's problems are contest packages, and there are none.
    #[error("`{}` has no package of this benchmark", display_path(path))]
    NoPackages {
        path: PathBuf,
        source_hint: Option<String>,
    },
    /// There are only problems in a format that is not supported.
    #[error("`{}` {format}", display_path(path))]
    ForeignPackage { path: PathBuf, format: &'static str },
    /// A contest package cannot be judged.
    #[error(
        "problem {} is not supported: {}",
        quoted(id),
        one_line(why, MESSAGE_CHARS_MAX)
    )]
    Package { id: String, why: String },
    /// Two files have rows with different layouts.
    #[error(
        "`{}` has rows of {}, but `{}` has rows of {}{}",
        display_path(&paths[0]),
        titles[0],
        display_path(&paths[1]),
        titles[1],
        if titles[0] == titles[1] { " in another form" } else { "" }
    )]
    Mixed {
        paths: [PathBuf; 2],
        titles: [String; 2],
    },
    /// The file was modified between the two passes that read it.
    #[error("`{}` changed while it was read", display_path(path))]
    Changed { path: PathBuf },
    /// The file cannot be read.
    #[error("read `{}`", display_path(path))]
    Read { path: PathBuf, source: io::Error },
    /// The file is empty or contains only whitespace.
    #[error("`{}` is empty", display_path(path))]
    Empty { path: PathBuf },
    /// The file has a known format but no rows.
    #[error("`{}` has no rows", display_path(path))]
    NoRows { path: PathBuf },
    /// The data set exceeds the size limit.
    #[error(
        "with `{}`, the data set is larger than {bytes_max} bytes",
        display_path(path)
    )]
    TooLarge { path: PathBuf, bytes_max: u64 },
    /// The file has too much whitespace between its rows.
    #[error(
        "`{}` has more than {bytes_max} bytes of empty lines and white space between its values",
        display_path(path)
    )]
    TooMuchSpace { path: PathBuf, bytes_max: u64 },
    /// The decompressed data exceeds the size limit.
    #[error(
        "`{}` unpacks to more than {bytes_max} bytes: it is damaged, or made to exhaust memory",
        display_path(path)
    )]
    Inflated { path: PathBuf, bytes_max: u64 },
    /// The data set exceeds the row limit.
    #[error("with `{}`, there are more than {rows_max} rows", display_path(path))]
    TooManyRows { path: PathBuf, rows_max: u32 },
    /// The file is not a data set.
    #[error("`{}` is not a data set: it is {found}", display_path(path))]
    Foreign { path: PathBuf, found: String },
    /// The file is one JSON object, and its rows are in a list inside it.
    #[error(
        "`{}` is one JSON object, and its rows are inside it, under the key{} {}",
        display_path(path),
        plural(keys.len(), "", "s"),
        listed(keys)
    )]
    WrappedRows {
        path: PathBuf,
        keys: Vec<String>,
        has_several_lists: bool,
        /// The shell command that writes the rows to a file of their own.
        command: String,
    },
    /// The rows or columns have an unknown schema.
    #[error(
        "`{}` has rows of an unknown schema, with the fields {}; known are the rows of {}",
        display_path(path),
        listed(fields),
        known_benchmarks()
    )]
    UnknownSchema { path: PathBuf, fields: Vec<String> },
    /// The end of the file is missing.
    #[error("`{}` is truncated: {what}", display_path(path))]
    Truncated { path: PathBuf, what: String },
    /// The file's content is inconsistent with its headers.
    #[error("`{}` is damaged: {what}", display_path(path))]
    Damaged { path: PathBuf, what: String },
    /// A CSV or TSV file is whole, but has to be saved in another way.
    #[error("read the table `{}`: {what}", display_path(path))]
    Sheet { path: PathBuf, what: String },
    /// A row is invalid.
    #[error("read problems from `{}`, row {row}{}", display_path(path), in_line(*line))]
    Row {
        path: PathBuf,
        /// The 1-based row number.
        row: u32,
        /// The 1-based line number, if the format has one row per line.
        line: Option<u64>,
        #[source]
        why: RowError,
    },
}

/// An error in a single row.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum RowError {
    /// The row is not valid UTF-8.
    #[error("{}byte {offset} of the {within} is not UTF-8", in_field(field.as_deref()))]
    Utf8 {
        field: Option<String>,
        /// The zero-based offset of the first invalid byte.
        offset: u64,
        /// What the offset is relative to: `line`, `field` or `file`.
        within: &'static str,
    },
    /// The row is not valid JSON.
    #[error("not JSON at {position}: {reason}")]
    Json {
        /// The 1-based column, preceded by the line number if the file is a single JSON value.
        position: String,
        reason: &'static str,
    },
    /// The row is truncated.
    #[error("the row breaks off at {position}")]
    Cut {
        /// The 1-based column, preceded by the line number if the file is a single JSON value.
        position: String,
        /// Whether more lines follow the truncated row.
        more_follows: bool,
    },
    /// The row exceeds the size limit.
    #[error("the row is longer than {bytes_max} bytes")]
    TooLong { bytes_max: u64 },
    /// The row has too many values.
    #[error("the row has more than {values_max} values")]
    TooManyValues { values_max: u64 },
    /// The row is not a JSON object.
    #[error("expected an object with named fields, found {found}")]
    NotObject { found: &'static str },
    /// The field at this dotted path is missing.
    #[error("field {} is missing", quoted(.0))]
    Missing(String),
    /// A field has the wrong type or an invalid value.
    #[error("field {}: expected {expected}, found {found}", quoted(field))]
    Mistyped {
        /// The field's dotted path, with zero-based list indices.
        field: String,
        expected: &'static str,
        found: String,
    },
    /// A string field that should contain JSON is malformed.
    #[error(
        "field {} does not hold JSON, at {} of its text: {}",
        quoted(field),
        fault.position(),
        fault.reason
    )]
    InnerJson { field: String, fault: ParseError },
    /// One of the benchmark's templates failed for this row, or the row's tests are inconsistent.
    #[error("{0}")]
    Refused(String),
    /// The cells of a sheet with the input and the output have two readings.
    #[error(
        "the cells {} could hold one test, or a list of tests",
        joined(fields, " and ")
    )]
    TestOrList { fields: [String; 2] },
    /// A cell of a sheet begins like a list, but is none.
    #[error(
        "field {}: expected a list as JSON or as Python writes it, found one that is malformed, cut off, or shortened \
         or rounded by NumPy",
        quoted(.0)
    )]
    BrokenList(String),
    /// Two parallel lists differ in length.
    #[error("field {}: {} but {}", quoted(field), lengths[0], lengths[1])]
    Unequal { field: String, lengths: [String; 2] },
    /// The combined size of the tests in this row and all earlier rows exceeds the limit.
    #[error("its tests, with those of the rows before it, come to more bytes than a data set may have")]
    Inflated,
    /// Another row has the same id.
    #[error("its id {} is that of row {first_row}{} too", quoted(id), file_clause(other_file.as_deref()))]
    DuplicateId {
        id: String,
        /// The 1-based number of the first row with this id.
        first_row: u32,
        /// The file that contains the first row with this id, if it is a different file.
        other_file: Option<PathBuf>,
    },
}

impl DatasetError {
    /// Suggests what the user can do next, as one sentence without a full stop.
    pub fn hint(&self) -> Option<String> {
        let or_fetch = |step: &str| {
            Some(format!(
                "{step}, or use a benchmark of `coordinator dataset list`"
            ))
        };

        let hint = match self {
            Self::NotFound { .. } | Self::Empty { .. } | Self::NoRows { .. } => {
                return or_fetch("check the name");
            }
            Self::NoFiles { .. } => return or_fetch("name the files themselves"),
            Self::ProblemDirectories { .. } => {
                "`--benchmark apps` without `--problems` downloads the same problems as rows, and `apps:train` those for \
                 training; for problems of your own, write a JSON Lines file with `problem_id`, `question`, \
                 `input_output` and `solutions` in each row"
            }
            Self::WrappedRows {
                command,
                has_several_lists,
                ..
            } => {
                let choice = if *has_several_lists {
                    "; that joins all the lists, so keep only one if they belong to different models or splits"
                } else {
                    ""
                };
                return Some(format!(
                    "extract them with `{command}`, and name the new file instead{choice}"
                ));
            }
            Self::Foreign { found, .. } if found.contains("git-lfs") => {
                return or_fetch("run `git lfs pull` where it came from");
            }
            Self::Foreign { .. } => return or_fetch("name a JSON Lines, JSON, CSV, parquet or Arrow file"),
            Self::Doubtful {
                doubt: FileSetIssue::MissingShards { .. } | FileSetIssue::Unfinished(_),
                ..
            } => "finish the download; to use a part of the data set, name its files instead",
            Self::Doubtful { .. } | Self::Mixed { .. } | Self::TooManyFiles { .. } => {
                "name the directory or the files of one data set, for instance with a pattern such as `DIR/test*`"
            }
            Self::Twice { .. } => "name each file once",
            Self::ForeignPackage { .. } => crate::contest::foreign::ADVICE,
            Self::SameId { .. } => "rename or remove one of them",
            Self::NoPackages { source_hint, .. } => source_hint.as_deref()?,
            Self::Changed { .. } => "wait until the file is complete, and try again",
            Self::Truncated { .. } | Self::Damaged { .. } | Self::Inflated { .. } => {
                "copy or download the file again and compare its size and checksum"
            }
            Self::TooLarge { .. } | Self::TooManyRows { .. } => "use fewer or smaller files in one run",
            Self::Row { path, why, .. } if why.may_be_of_other_layout() => {
                let manifest = path.with_file_name(MANIFEST);
                if manifest.exists() {
                    return Some(format!(
                        "correct the row, or the description of its fields in `{}`",
                        display_path(&manifest)
                    ));
                }
                return Some(format!(
                    "if the row is correct, describe its fields in a `benchmark.toml`; `{}` drafts one",
                    draft_command(path)
                ));
            }
            Self::Row { why, .. } => why.hint()?,
            Self::UnknownSchema { path, .. } => {
                return Some(format!(
                    "describe the rows in a `benchmark.toml` and pass its directory with `--benchmark DIR`; `{}` drafts one",
                    draft_command(path)
                ));
            }
            Self::Read { .. } | Self::Sheet { .. } | Self::TooMuchSpace { .. } | Self::Package { .. } => {
                return None;
            }
        };
        Some(hint.to_owned())
    }

    pub(super) fn unreadable(path: &Path, source: io::Error) -> Self {
        let path = path.to_owned();
        match source.kind() {
            io::ErrorKind::NotFound => Self::NotFound { path },
            _ => Self::Read { path, source },
        }
    }

    /// Whether the first row continues past the end of its line.
    pub(super) fn is_row_on_several_lines(&self) -> bool {
        matches!(self, Self::Row { row: 1, why: RowError::Cut { more_follows, .. }, .. } if *more_follows)
    }
}

impl RowError {
    fn may_be_of_other_layout(&self) -> bool {
        matches!(
            self,
            Self::Missing(_) | Self::Mistyped { .. } | Self::Refused(_) | Self::InnerJson { .. }
        )
    }

    fn hint(&self) -> Option<&'static str> {
        Some(match self {
            Self::Cut { more_follows, .. } if *more_follows => {
                "JSON Lines has one whole row in each line: write every row on one line, for instance with `jq -c`"
            }
            Self::Cut { .. } => "the end of the file is missing: copy or download it again",
            Self::DuplicateId { other_file, .. } if other_file.is_some() => {
                "the two files overlap, or one of them has samples: name only the files of one data set"
            }
            Self::DuplicateId { .. } => "remove one of the two rows, or give it an id of its own",
            Self::Unequal { .. } => "every input needs one output: correct the row or remove it",
            Self::Utf8 { .. } => "convert the file to UTF-8, for instance with `iconv`",
            Self::TestOrList { .. } => {
                "name the columns `inputs` and `outputs`, and write lists with a string for each test; or, in \
                 `fields.cells` of a `benchmark.toml`, set both to \"text\" for one test or to \"value\" for lists"
            }
            Self::BrokenList(_) => "correct the cell, or save the data as JSON Lines or Parquet",
            Self::Inflated => "split the file into smaller ones",
            Self::Json { .. }
            | Self::TooLong { .. }
            | Self::TooManyValues { .. }
            | Self::NotObject { .. }
            | Self::Missing(_)
            | Self::Mistyped { .. }
            | Self::Refused(_)
            | Self::InnerJson { .. } => return None,
        })
    }
}

/// Returns the command that drafts a benchmark for the rows in `path`.
pub(crate) fn draft_command(path: &Path) -> String {
    format!(
        "coordinator dataset new my-benchmark --problems {}",
        shell_word(&display_path(path))
    )
}

pub(super) fn known_benchmarks() -> String {
    let titles: Vec<&str> = crate::Benchmark::built_in()
        .filter(|benchmark| benchmark.is_recognised())
        .map(|benchmark| benchmark.title.as_str())
        .collect();
    titles.join(", ")
}

pub(crate) fn display_path(path: &Path) -> String {
    const PATH_CHARS_MAX: usize = 400;
    plain(&path.to_string_lossy(), PATH_CHARS_MAX)
}

fn file_clause(path: Option<&Path>) -> String {
    path.map(|path| format!(" of `{}`", display_path(path)))
        .unwrap_or_default()
}

fn in_line(line: Option<u64>) -> String {
    line.map(|line| format!(" (line {line})")).unwrap_or_default()
}

fn in_field(field: Option<&str>) -> String {
    field
        .map(|field| format!("field {}: ", quoted(field)))
        .unwrap_or_default()
}

pub(super) fn listed(names: &[String]) -> String {
    const NAMES_MAX: usize = 24;
    match names.len() {
        0 => "(none)".to_owned(),
        1..=NAMES_MAX => joined(names, ", "),
        _ => format!("{}, …", joined(&names[..NAMES_MAX], ", ")),
    }
}

/// Wraps each name in backticks, and joins the names with `separator`.
pub(crate) fn joined(names: impl IntoIterator<Item: AsRef<str>>, separator: &str) -> String {
    let quoted_names: Vec<String> = names.into_iter().map(|name| quoted(name.as_ref())).collect();
    quoted_names.join(separator)
}
