//! Reads Python's tracebacks and stacks in a method's log, to find the line of the user's code.

use std::path::Path;

/// Parts of the paths of files that are not the user's.
const FOREIGN_PARTS: [&str; 6] = [
    "-packages/",
    "/lib/python",
    "/lib64/python",
    "/lib/pypy",
    "/roundhouse_method.py",
    "/sitecustomize.py",
];

/// A list of frames in a log.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Traceback<'a> {
    /// The file and the line number of the innermost frame in the user's code.
    pub(super) place: Option<(&'a Path, &'a str)>,
    /// The line after the frames. In the traceback of an exception, that names the exception.
    pub(super) ending: &'a str,
}

impl<'a> Traceback<'a> {
    /// Returns the last traceback with a frame of the user's, or else the last one. A method may also have printed those
    /// of the programs that it has tested, whose files are not found with `exists`.
    pub(super) fn last_in(log: &'a str, exists: impl Fn(&Path) -> bool) -> Option<Self> {
        let mut all: Vec<Self> = Vec::new();
        let mut open: Option<Self> = None;

        for line in log.lines().map(without_margin) {
            if let Some(frame) = Frame::parse(line) {
                let traceback = open.get_or_insert_default();
                let is_inner = traceback.place.is_none() || !frame.is_innermost_first;
                if is_inner && !frame.is_foreign() && exists(frame.path()) {
                    traceback.place = Some((frame.path(), frame.line_number));
                }
            } else if !line.starts_with(' ')
                && let Some(traceback) = open.take()
            {
                all.push(Self {
                    ending: line,
                    ..traceback
                });
            }
        }
        all.extend(open);

        all.into_iter().max_by_key(|traceback| traceback.place.is_some())
    }
}

/// Removes the bar with which Python indents the members of an exception group.
fn without_margin(line: &str) -> &str {
    line.trim_start().strip_prefix("| ").unwrap_or(line)
}

struct Frame<'a> {
    file: &'a str,
    line_number: &'a str,
    /// Whether `faulthandler` wrote it, which lists the frames in the opposite order.
    is_innermost_first: bool,
}

impl<'a> Frame<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (file, rest) = line.strip_prefix("  File \"")?.rsplit_once("\", line ")?;
        let digit_count = rest.bytes().take_while(u8::is_ascii_digit).count();
        let (line_number, function) = rest.split_at(digit_count);

        Some(Self {
            file,
            line_number,
            is_innermost_first: function.starts_with(" in "),
        })
    }

    fn path(&self) -> &'a Path {
        Path::new(self.file)
    }

    fn is_foreign(&self) -> bool {
        FOREIGN_PARTS.iter().any(|part| self.file.contains(part))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(log: &str) -> Option<String> {
        let traceback = Traceback::last_in(log, |path| !path.starts_with("/sandbox"))?;
        let (file, line) = traceback.place?;
        Some(format!("{}:{line} {}", file.display(), traceback.ending))
    }

    #[test]
    fn library_and_tested_program_are_skipped() {
        let log = r#"my print
Traceback (most recent call last):
  File "/me/mine.py", line 3, in solve
    return check(reply)
  File "/me/steps.py", line 12, in check
    json.loads(reply)
  File "/usr/lib/python3.11/json/decoder.py", line 355, in raw_decode
    raise JSONDecodeError("Expecting value", s, err.value) from None
ValueError: the test printed:
Traceback (most recent call last):
  File "/sandbox/main.py", line 1, in <module>
NameError: name 'x' is not defined
"#;
        let expected = "/me/steps.py:12 ValueError: the test printed:";
        assert_eq!(read(log).as_deref(), Some(expected));
    }

    #[test]
    fn member_of_a_group_is_found() {
        let log = r#"  + Exception Group Traceback (most recent call last):
  |   File "/me/mine.py", line 5, in solve
  | ExceptionGroup: unhandled errors in a TaskGroup (1 sub-exception)
  +-+---------------- 1 ----------------
    | Traceback (most recent call last):
    |   File "/me/mine.py", line 2, in step
    | KeyError: 'plan'
    +------------------------------------
"#;
        assert_eq!(read(log).as_deref(), Some("/me/mine.py:2 KeyError: 'plan'"));
    }

    #[test]
    fn reversed_stack_gives_its_first_frame() {
        let log = "Stack (most recent call first):\n  File \"/me/steps.py\", line 7 in spin\n  File \"/me/mine.py\", line 2 in solve\n";
        assert_eq!(read(log).as_deref(), Some("/me/steps.py:7 "));
    }
}
