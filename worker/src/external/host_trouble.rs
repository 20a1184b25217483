//! Recognises a method that has ended because its host failed.

use std::path::Path;
use std::time::Duration;

use roundhouse_proto::text::last_chars;

use super::traceback::Traceback;

/// How long a sample waits after the host has failed. Otherwise a brief outage would use up all of its attempts.
pub(super) const RECOVERY_WAIT: Duration = Duration::from_secs(2);
/// How much of the end of standard error is searched for a traceback, in characters.
const TRACEBACK_CHARS: usize = 64 << 10;
/// How much of it stands for the error of a method that has printed no traceback of Python.
const LAST_WORDS_CHARS: usize = 2_000;

/// The errors that a host causes, in lower case, as the C library, Python and SQLite word them. `MemoryError` and a
/// process's own limit of open files are absent, because a method's code reaches those on any host.
const HOST_ERRORS: [&str; 11] = [
    "no space left on device",
    "disk quota exceeded",
    "input/output error",
    "stale file handle",
    "cannot allocate memory",
    "too many open files in system",
    "resource temporarily unavailable",
    "can't start new thread",
    "no usable temporary directory",
    "database or disk is full",
    "disk i/o error",
];

/// Whether the standard error of a failed method ends with an error of the host.
pub(super) fn ends_with_host_error(stderr: &str) -> bool {
    let traceback = Traceback::last_in(last_chars(stderr, TRACEBACK_CHARS), Path::is_file);
    let error = match traceback {
        Some(traceback) => traceback.ending,
        None => last_chars(stderr, LAST_WORDS_CHARS),
    };

    let error = error.to_lowercase();
    HOST_ERRORS.iter().any(|words| error.contains(words))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_error_counts() {
        let traceback = |error: &str| format!("Traceback:\n  File \"m.py\", line 1, in solve\n{error}\n");
        let full_disk = traceback("OSError: [Errno 28] No space left on device");
        let own_mistake = traceback("FileNotFoundError: [Errno 2] No such file or directory: 'notes'");

        assert!(ends_with_host_error(&full_disk));
        assert!(ends_with_host_error("cat: write error: Disk quota exceeded\n"));
        assert!(!ends_with_host_error(&own_mistake));
        assert!(!ends_with_host_error(&(full_disk + &own_mistake)));
    }
}
