//! An external method's file on this host.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use roundhouse_proto::diagnostic::{Diagnose, Diagnostic};
use roundhouse_proto::{Digest, GenerationMethod, MethodId};
use rustix::fs::{Access, access};
use sha2::{Digest as _, Sha256};

/// The maximum length of a method's name, in characters.
const NAME_CHARS_MAX: usize = 64;
/// The size of the pieces in which an executable is hashed.
const CHUNK_BYTES: u64 = 64 << 10;

/// An executable or a Python function that the operator allows this host to run as a method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstalledMethod {
    /// The method's name, and the hash that the file had when it was opened.
    pub id: MethodId,
    /// The absolute path of the file.
    pub path: PathBuf,
}

/// Why a file cannot be used as a method.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the variants are")]
#[error("{}", self.diagnostic())]
pub enum MethodFileError {
    Read { path: PathBuf, cause: io::Error },
    NotFile(PathBuf),
    NotExecutable(PathBuf),
    NoInterpreter(PathBuf),
    MissingInterpreter(PathBuf),
    LeftWorkingDir(PathBuf),
    Encoding { path: PathBuf, fault: &'static str },
    Name(String),
}

impl Diagnose for MethodFileError {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::Read { path, cause } => {
                Diagnostic::new(format!("cannot read the method `{}`: {cause}", path.display()))
            }
            Self::NotFile(path) => {
                Diagnostic::new(format!("the method `{}` is not a regular file", path.display()))
            }
            Self::NotExecutable(path) => Diagnostic::new(format!(
                "the method `{path}` is not executable",
                path = path.display()
            ))
            .hint(format!("run `chmod +x {path}`", path = path.display())),
            Self::NoInterpreter(path) => Diagnostic::new(format!(
                "the method `{}` does not name its interpreter",
                path.display()
            ))
            .hint(format!(
                "name its Python function, as in `{}:solve`, or make `#!/usr/bin/env python3` or a similar line its \
                 first line",
                path.display()
            )),
            Self::MissingInterpreter(program) => {
                Diagnostic::new(format!("its interpreter `{}` is not installed", program.display()))
                    .hint("install it, or name another one in a first line such as `#!/opt/venv/bin/python`")
            }
            Self::LeftWorkingDir(path) => {
                Diagnostic::new(format!("`{}` is no longer in the worker's working directory", path.display()))
                    .hint("restart the worker in the method's new directory")
            }
            Self::Encoding { path, fault } => Diagnostic::new(format!(
                "the method `{}` has {fault}, so Linux cannot start it",
                path.display()
            ))
            .hint("save it as UTF-8 without a byte order mark, and with LF line endings"),
            Self::Name(name) => Diagnostic::new(format!(
                "invalid method name `{}`; expected 1 to {NAME_CHARS_MAX} characters without `/` or `=`, \
                 and not the name of a built-in method",
                name.escape_debug()
            )),
        }
    }
}

impl InstalledMethod {
    /// Opens `FILE` or `FILE:FUNCTION`. The default for `name` is that text without the file's directory.
    ///
    /// # Errors
    /// Fails if the file cannot be started, or the name is invalid.
    pub fn open(name: Option<&str>, location: &Path) -> Result<Self, MethodFileError> {
        match location.to_str().and_then(split_function) {
            // An executable may have a colon in its name.
            Some((file, function)) if !location.exists() => {
                Self::open_file(name, Path::new(file), Some(function))
            }
            _ => Self::open_file(name, location, None),
        }
    }

    /// Opens the file at `path` in the place of the method `id`. The caller compares the hashes.
    ///
    /// # Errors
    /// Fails if the file cannot be started.
    pub fn reopen(id: &MethodId, path: &Path) -> Result<Self, MethodFileError> {
        Self::open_file(Some(&id.name), path, id.function.as_deref())
    }

    /// Returns the value of `--method` that selects this method from any directory.
    pub fn location(&self) -> OsString {
        let mut location = self.path.clone().into_os_string();
        if let Some(function) = &self.id.function {
            location.push(format!(":{function}"));
        }
        location
    }

    /// Checks that the file can be started, and hashes it.
    fn open_file(name: Option<&str>, path: &Path, function: Option<&str>) -> Result<Self, MethodFileError> {
        let unreadable = |cause| MethodFileError::Read {
            path: path.to_owned(),
            cause,
        };
        if !path.metadata().map_err(unreadable)?.is_file() {
            return Err(MethodFileError::NotFile(path.to_owned()));
        }

        let mut file = File::open(path).map_err(unreadable)?;
        let mut chunk = read_chunk(&mut file).map_err(unreadable)?;
        if function.is_none() {
            check_beginning(&chunk, path)?;
            if access(path, Access::EXEC_OK).is_err() {
                return Err(MethodFileError::NotExecutable(path.to_owned()));
            }
        }

        let mut hash = Sha256::new();
        while !chunk.is_empty() {
            hash.update(&chunk);
            chunk = read_chunk(&mut file).map_err(unreadable)?;
        }
        let sha256 = Digest(hash.finalize().into());

        let file_name = path.file_name().unwrap_or_default().to_string_lossy();
        let mut default_name = file_name.replace('=', "-");
        if let Some(function) = function {
            default_name += &format!(":{function}");
        }
        let name = checked_name(name.unwrap_or(&default_name))?;

        Ok(Self {
            id: MethodId {
                name,
                sha256,
                function: function.map(str::to_owned),
            },
            path: std::path::absolute(path).map_err(unreadable)?,
        })
    }
}

/// Parses `NAME=PATH` or `PATH`.
impl FromStr for InstalledMethod {
    type Err = MethodFileError;

    fn from_str(text: &str) -> Result<Self, MethodFileError> {
        match text.split_once('=').filter(|(name, _)| !name.contains('/')) {
            Some((name, path)) => Self::open(Some(name), Path::new(path)),
            None => Self::open(None, Path::new(text)),
        }
    }
}

/// Splits `FILE:FUNCTION`. Returns `None` for any other text, including a method's name such as `mine:v2`.
pub fn split_function(text: &str) -> Option<(&str, &str)> {
    let (file, function) = text.rsplit_once(':')?;

    let is_file = file.contains('/')
        || Path::new(file)
            .extension()
            .is_some_and(|extension| extension == "py");
    let is_function = (1..=NAME_CHARS_MAX).contains(&function.chars().count())
        && function.chars().all(|c| c.is_alphanumeric() || c == '_');
    (is_file && is_function).then_some((file, function))
}

/// Reads the next piece of a file. The piece is empty at the end of the file.
fn read_chunk(file: &mut File) -> io::Result<Vec<u8>> {
    let mut chunk = Vec::new();
    file.take(CHUNK_BYTES).read_to_end(&mut chunk)?;
    Ok(chunk)
}

/// Checks that the kernel can execute a file that begins with `bytes`. Its own errors do not name the cause.
fn check_beginning(bytes: &[u8], path: &Path) -> Result<(), MethodFileError> {
    let first_line = bytes.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let fault = match first_line {
        [0x7f, b'E', b'L', b'F', ..] => return Ok(()),
        [b'#', b'!', line @ ..] if line.contains(&b'\r') => "Windows line endings",
        [b'#', b'!', ..] => return Ok(()),
        [0xef, 0xbb, 0xbf, ..] => "a byte order mark",
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => "the encoding UTF-16",
        _ => return Err(MethodFileError::NoInterpreter(path.to_owned())),
    };

    let path = path.to_owned();
    Err(MethodFileError::Encoding { path, fault })
}

fn checked_name(name: &str) -> Result<String, MethodFileError> {
    let is_valid = (1..=NAME_CHARS_MAX).contains(&name.chars().count())
        && !name.contains(|c: char| c.is_control() || c == '/' || c == '=')
        && name.parse::<GenerationMethod>().is_err();
    if !is_valid {
        return Err(MethodFileError::Name(name.to_owned()));
    }

    Ok(name.to_owned())
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn opened(flag: &str, content: &[u8], mode: u32) -> Result<MethodId, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a=b.py");
        fs::write(&path, content).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
        let method = format!("{flag}{}", path.display()).parse::<InstalledMethod>();
        method.map(|method| method.id).map_err(|error| error.to_string())
    }

    #[test]
    fn hash_covers_the_whole_file() {
        let content = [b"#!/bin/sh\n".as_slice(), &[b'#'; 200_000]].concat();
        let id = |name: &str| MethodId {
            name: name.to_owned(),
            sha256: Digest::compute(&content),
            function: None,
        };
        assert_eq!(opened("mine=", &content, 0o755), Ok(id("mine")));
        assert_eq!(opened("", &content, 0o755), Ok(id("a-b.py")));
    }

    #[test]
    fn errors_name_the_cause() {
        let cases: [(&str, &[u8], u32, &str); 7] = [
            ("", b"#!/bin/sh\n", 0o644, "chmod +x"),
            ("", b"print(1)\n", 0o755, "does not name its interpreter"),
            ("", b"", 0o755, "does not name its interpreter"),
            ("", b"#!/bin/sh\r\necho\r\n", 0o755, "Windows line endings"),
            ("", b"\xef\xbb\xbf#!/bin/sh\n", 0o755, "has a byte order mark"),
            ("", b"\xff\xfe#\0!\0", 0o755, "UTF-16"),
            ("direct=", b"#!/bin/sh\n", 0o755, "invalid method name `direct`"),
        ];
        for (flag, content, mode, cause) in cases {
            let error = opened(flag, content, mode).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
