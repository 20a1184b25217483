//! Starts a method that is a Python function. The runner `roundhouse_method.py` calls it, and speaks the protocol of an
//! executable on its behalf.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use roundhouse_proto::wire::TEXT_MAX_BYTES;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use tempfile::TempDir;
use tokio::process::Command;

use super::installed::InstalledMethod;

const RUNNER: &str = include_str!("roundhouse_method.py");
const RUNNER_FILE: &str = "roundhouse_method.py";
const PRELOADER: &str = include_str!("roundhouse_preload.py");
const PRELOADER_FILE: &str = "roundhouse_preload.py";
/// How much of a file is searched for `# preload:`.
const HEAD_BYTES_MAX: u64 = 64 << 10;
/// How much of a file's first line is read to find its interpreter.
const FIRST_LINE_BYTES_MAX: u64 = 4 << 10;

/// The temporary directory of one sample, with the runner in it. Dropping it removes the directory.
pub(super) struct FunctionRunner {
    directory: TempDir,
}

impl FunctionRunner {
    pub(super) fn create() -> io::Result<Self> {
        let directory = tempfile::Builder::new()
            .prefix("roundhouse-method-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir()?;
        let runner = Self { directory };

        fs::write(runner.directory().join(RUNNER_FILE), RUNNER)?;
        fs::write(runner.directory().join(PRELOADER_FILE), PRELOADER)?;
        fs::create_dir(runner.scratch())?;
        Ok(runner)
    }

    pub(super) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the part of the directory that belongs to the method.
    pub(super) fn scratch(&self) -> PathBuf {
        self.directory().join("tmp")
    }

    /// Returns the command that calls `function` in the file at `path`.
    pub(super) fn command(&self, path: &Path, function: &str) -> io::Result<Command> {
        let mut command = interpreter_of(path)?;
        command
            .arg(self.directory().join(RUNNER_FILE))
            .arg(path)
            .arg(function);
        Ok(command)
    }

    /// Whether the function has returned `None`. Its answer is empty then.
    pub(super) fn has_returned_none(&self) -> bool {
        self.directory().join("none").symlink_metadata().is_ok()
    }

    /// Reads what the function returned, up to one byte more than an answer may have. `None` means that it never returned.
    pub(super) fn answer(&self) -> io::Result<Option<Vec<u8>>> {
        // The runner writes a regular file. A link could lead out of a confined method's reach, and a pipe would block.
        let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK;
        let file = match rustix::fs::open(self.directory().join("answer"), flags, Mode::empty()) {
            Ok(descriptor) => File::from(descriptor),
            Err(Errno::NOENT | Errno::LOOP | Errno::NXIO) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        if !file.metadata()?.is_file() {
            return Ok(None);
        }

        let mut answer = Vec::new();
        file.take(TEXT_MAX_BYTES as u64 + 1).read_to_end(&mut answer)?;
        Ok(Some(answer))
    }
}

/// Returns the modules that the file at `path` names in lines such as `# preload: openai, retriever`.
pub(super) fn preloaded_modules(path: &Path) -> io::Result<Vec<String>> {
    let mut head = Vec::new();
    File::open(path)?.take(HEAD_BYTES_MAX).read_to_end(&mut head)?;

    let mut modules = Vec::new();
    for line in String::from_utf8_lossy(&head).split(['\n', '\r', '\u{feff}']) {
        let comment = line.strip_prefix('#').unwrap_or_default();
        let list = comment.trim_start().strip_prefix("preload:").unwrap_or_default();
        let names = list.split('#').take(1).flat_map(|names| names.split(','));
        modules.extend(
            names
                .map(str::trim)
                .filter(|name| !name.is_empty())
                .map(str::to_owned),
        );
    }
    Ok(modules)
}

/// Returns the interpreter that the first line of the file at `path` names, or else `python3`.
pub(super) fn interpreter_of(path: &Path) -> io::Result<Command> {
    Ok(interpreter(&first_line(path)?))
}

/// Returns the interpreter of a function or a script, if this host certainly lacks it.
pub(super) fn missing_interpreter(method: &InstalledMethod) -> Option<PathBuf> {
    let line = first_line(&method.path).ok()?;
    if method.id.function.is_none() && !line.starts_with(b"#!") {
        return None;
    }

    let command = interpreter(&line).into_std();
    let mut program = Path::new(command.get_program());
    // The options of `env` may change where it looks.
    if program.ends_with("env")
        && let Some(argument) = command.get_args().next()
        && !argument.as_bytes().starts_with(b"-")
    {
        program = Path::new(argument);
    }

    let is_found = if program.components().count() > 1 {
        program.is_file()
    } else {
        std::env::split_paths(&std::env::var_os("PATH")?).any(|dir| dir.join(program).is_file())
    };
    (!is_found).then(|| program.to_owned())
}

fn first_line(path: &Path) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    let beginning = File::open(path)?.take(FIRST_LINE_BYTES_MAX);
    BufReader::new(beginning).read_until(b'\n', &mut line)?;
    Ok(line)
}

/// Reads a `#!` line as Linux does: a program, and at most one argument. Like Python, it also accepts a byte order mark
/// and Windows line endings.
fn interpreter(first_line: &[u8]) -> Command {
    let line = first_line
        .strip_prefix("\u{feff}".as_bytes())
        .unwrap_or(first_line);
    let line = line.strip_prefix(b"#!").unwrap_or_default().trim_ascii();

    let mut words = line
        .splitn(2, u8::is_ascii_whitespace)
        .filter(|word| !word.is_empty())
        .map(|word| OsStr::from_bytes(word.trim_ascii()));
    let mut command = Command::new(words.next().unwrap_or(OsStr::new("python3")));
    command.args(words);
    command
}
