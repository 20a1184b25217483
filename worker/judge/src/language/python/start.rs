//! Selects the fastest start mode that a program cannot distinguish from a fresh interpreter.
//!
//! The choice is based on the words in the program's source, before anything runs. Words in comments and strings count
//! too, because choosing a needlessly slow mode costs only milliseconds, whereas choosing too fast a mode could fail a
//! correct program. `servers.rs` describes the fast and natural modes.
//!
//! - *Fast* runs the program from within `fast.py` and skips finalisation. Programs that inspect the stack, depend on
//!   finalisers, or measure the exact recursion depth therefore need one of the other modes.
//! - *Natural* lets the interpreter start, run and finalise the program as usual, but in a forked process. Programs
//!   that inspect the process itself (its parent, memory, initial environment or initial limits) need a fresh
//!   interpreter.

use std::collections::HashSet;

use roundhouse_proto::StartMode;

/// If a program's source contains one of these words, the program might notice how the fast mode starts or ends it.
const NATURAL_WORDS: [&str; 60] = [
    // Finalisers, and output streams that flush when they are finalised. Streams that open their own file need not be
    // listed, because the server sees the open file at exit.
    "__del__",
    "weakref",
    "finalize",
    "fdopen",
    "FileIO",
    "IOBase",
    "RawIOBase",
    "BufferedIOBase",
    "TextIOBase",
    "TextIOWrapper",
    "BufferedWriter",
    "BufferedRandom",
    "BufferedRWPair",
    "StreamReaderWriter",
    "gzip",
    "bz2",
    "lzma",
    "zipfile",
    "tarfile",
    "async",
    "await",
    // Inspection of the stack.
    "_getframe",
    "_current_frames",
    "_getframemodulename",
    "currentframe",
    "f_back",
    "inspect",
    "traceback",
    "stacklevel",
    "stack_info",
    "excepthook",
    "unraisablehook",
    "settrace",
    "setprofile",
    "set_trace",
    "breakpoint",
    "addaudithook",
    "faulthandler",
    "tracemalloc",
    "orig_argv",
    // Measurement of the recursion depth.
    "RecursionError",
    "getrecursionlimit",
    // Native code, and other ways to run code.
    "ctypes",
    "cffi",
    "importlib",
    "__import__",
    "runpy",
    "pkgutil",
    "multiprocessing",
    "concurrent",
    "asyncio",
    "subprocess",
    "popen",
    "Popen",
    "fork",
    "forkpty",
    "posix_spawn",
    "_run_exitfuncs",
    "_shutdown",
    "_clear",
];

/// If a program's source contains one of these words, the program might notice that its process was forked.
const FRESH_WORDS: [&str; 13] = [
    "gc",
    "getrefcount",
    "gettotalrefcount",
    "getallocatedblocks",
    "_debugmallocstats",
    "resource",
    "getrlimit",
    "prlimit",
    "getppid",
    "native_id",
    "get_native_id",
    "PYTHONPATH",
    "sitecustomize",
];

/// The path through which a program can inspect processes. The pattern includes the slash, because `proc` is a common
/// variable name.
const PROCESSES: &[u8] = b"/proc";

/// The source encodings that are compatible with ASCII, spelled as [`cookie`] returns them.
const PLAIN_ENCODINGS: [&str; 12] = [
    "utf-8",
    "utf8",
    "utf-8-sig",
    "u8",
    "ascii",
    "us-ascii",
    "latin-1",
    "latin1",
    "l1",
    "iso-8859-1",
    "iso-8859-15",
    "iso8859-1",
];

/// Returns the start mode for `program`, which is never faster than the requested mode `asked`.
pub fn select_start_mode(program: &[u8], asked: StartMode) -> StartMode {
    asked.max(fastest(program, |text| {
        may_open_output(text) || may_list_modules(text)
    }))
}

/// Returns the fastest start mode for a checker. Two reasons against the fast mode do not apply to checkers: their
/// processes look for unflushed streams when they exit, and one of their servers has imported nothing.
pub(super) fn fastest_for_checker(checker: &[u8]) -> StartMode {
    fastest(checker, |_| false)
}

/// Whether a checker might notice that its server has imported modules that the checker does not import.
pub(super) fn may_notice_imports(checker: &[u8]) -> bool {
    let text = String::from_utf8_lossy(checker);
    // In a fresh interpreter, `import collections` does not provide this module.
    let may_omit_import = text.contains("collections.abc.") && !text.contains("import collections.abc");
    may_omit_import || may_list_modules(&text)
}

/// `needs_natural` finds further reasons against the fast mode.
fn fastest(program: &[u8], needs_natural: fn(&str) -> bool) -> StartMode {
    if program.windows(PROCESSES.len()).any(|bytes| bytes == PROCESSES) {
        return StartMode::Fresh;
    }
    if program.contains(&0) || !is_plain(program) {
        return StartMode::Natural;
    }

    // Words consist only of ASCII characters. Any other character is a separator.
    let text = String::from_utf8_lossy(program);
    let words: HashSet<&str> = text.split(|character| !is_word_char(character)).collect();
    let has_any = |list: &[&str]| list.iter().any(|word| words.contains(word));

    // Whether the program might leave a generator suspended, so that the generator's cleanup code would run during
    // finalisation.
    let may_run_at_finalisation = has_any(&["yield"]) && has_any(&["finally", "with", "except"]);
    // Whether the program might measure the recursion depth by setting the limit and catching the error.
    let may_count_depth = has_any(&["setrecursionlimit"]) && has_any(&["except"]);
    let may_notice =
        has_any(&NATURAL_WORDS) || may_run_at_finalisation || may_count_depth || needs_natural(&text);

    if has_any(&FRESH_WORDS) {
        StartMode::Fresh
    } else if may_notice || text.contains(may_normalise_to_ascii) {
        StartMode::Natural
    } else {
        StartMode::Fast
    }
}

/// Whether the source might inspect `sys.modules`.
fn may_list_modules(text: &str) -> bool {
    let mut words = text.split(|character| !is_word_char(character));
    words.any(|word| word == "modules")
}

/// Whether the source uses the word `open` in a way that might open an output descriptor.
fn may_open_output(text: &str) -> bool {
    text.match_indices("open").any(|(start, word)| {
        let before = &text[..start];
        let after = &text[start + word.len()..];
        let is_whole_word = !before.ends_with(is_word_char) && !after.starts_with(is_word_char);
        is_whole_word && !opens_by_name_or_input(after)
    })
}

/// Whether `open` is called with a string literal (a file name) or with stdin's descriptor. Opening an output
/// descriptor instead could create a stream whose data is never flushed.
fn opens_by_name_or_input(rest: &str) -> bool {
    let Some(arguments) = rest.trim_start_matches([' ', '\t']).strip_prefix('(') else {
        return false;
    };
    let arguments = arguments.trim_start_matches([' ', '\t']);

    let is_stdin = arguments
        .strip_prefix('0')
        .is_some_and(|after| after.starts_with([',', ')']));
    let after_prefix = arguments.trim_start_matches(['r', 'b', 'u', 'f', 'R', 'B', 'U', 'F']);
    let is_string_literal = after_prefix.starts_with(['"', '\'']);
    is_stdin || is_string_literal
}

fn is_word_char(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

/// Whether Python might treat this character in an identifier as an ASCII character. Python normalises identifiers to
/// NFKC.
fn may_normalise_to_ascii(character: char) -> bool {
    matches!(character,
        // Full-width digits, letters and underscore. Full-width punctuation is excluded because it is common in Chinese
        // comments.
        '\u{ff10}'..='\u{ff19}' | '\u{ff21}'..='\u{ff3a}' | '\u{ff3f}' | '\u{ff41}'..='\u{ff5a}'
        // Mathematical and other letter-like symbols, ligatures, superscripts and subscripts.
        | '\u{1d400}'..='\u{1d7ff}' | '\u{2100}'..='\u{214f}' | '\u{fb00}'..='\u{fb06}'
        | '\u{aa}' | '\u{ba}' | '\u{17f}' | '\u{2b0}'..='\u{2b8}' | '\u{2071}'..='\u{209c}'
        | '\u{1d2c}'..='\u{1d6a}' | '\u{2c7c}'..='\u{2c7d}' | '\u{fe33}'..='\u{fe34}' | '\u{fe4d}'..='\u{fe4f}')
}

/// Whether Python decodes the source as UTF-8 or a similar encoding.
fn is_plain(program: &[u8]) -> bool {
    match cookie(program) {
        Some(encoding) => PLAIN_ENCODINGS.contains(&encoding.as_str()),
        None => std::str::from_utf8(program).is_ok(),
    }
}

/// Returns the source encoding declared in the first two lines, in lowercase and with `_` replaced by `-`. Any comment
/// there that looks like a declaration counts.
fn cookie(program: &[u8]) -> Option<String> {
    program
        .split(|byte| matches!(byte, b'\n' | b'\r'))
        // Take four pieces to cover two lines, because splitting at both CR and LF yields two pieces per line.
        .take(4)
        .find_map(declared_encoding)
}

/// Parses a line with a comment such as `# coding: utf-8` (PEP 263).
fn declared_encoding(line: &[u8]) -> Option<String> {
    let line = String::from_utf8_lossy(line);
    let (_, comment) = line.split_once('#')?;
    let (_, after_keyword) = comment.split_once("coding")?;
    let value = after_keyword
        .strip_prefix([':', '='])?
        .trim_start_matches([' ', '\t']);

    let ends_name = |character: char| !(is_word_char(character) || matches!(character, '-' | '.'));
    let end = value.find(ends_name).unwrap_or(value.len());
    (end > 0).then(|| value[..end].to_ascii_lowercase().replace('_', "-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(program: &str) -> StartMode {
        select_start_mode(program.as_bytes(), StartMode::Fast)
    }

    #[test]
    fn keywords_match_as_whole_words_anywhere_in_source() {
        use StartMode::{Fast, Fresh, Natural};
        for (program, mode) in [
            ("print(input())", Fast),
            ("", Fast),
            ("from math import gcd", Fast),
            ("import gc", Fresh),
            ("# gc", Fresh),
            ("process = proc = 1; resources = []", Fast),
            ("open('/proc/self/maps')", Fresh),
            ("open('/dev/stdin')", Fast),
            ("class A:\n def __del__(self): pass", Natural),
            ("x = '__del__'", Natural),
            ("a.weakref", Natural),
            ("inspected = 1", Fast),
            ("traceback", Natural),
            ("sys.modules", Natural),
            ("ünspect = 1; 数inspect", Natural),
        ] {
            assert_eq!(start(program), mode, "{program}");
        }
    }

    #[test]
    fn opening_output_descriptors_rules_out_fast_start() {
        use StartMode::{Fast, Natural};
        for (program, mode) in [
            ("open(0)", Fast),
            ("open( 0, 'rb').read()", Fast),
            ("io.open('a.txt', 'w')", Fast),
            ("open (rb\"x\")", Fast),
            ("open(0x1, 'w')", Natural),
            ("open(00001, 'w')", Natural),
            ("open(1, 'w')", Natural),
            ("open(sys.stdout.fileno(), 'w')", Natural),
            ("open(\n1, 'w')", Natural),
            ("write = open", Natural),
            ("# open the door", Natural),
            ("reopen(1)", Fast),
        ] {
            assert_eq!(start(program), mode, "{program}");
        }
    }

    #[test]
    fn some_keywords_prevent_fast_start_only_in_pairs() {
        use StartMode::{Fast, Natural};
        for (program, mode) in [
            ("yield 1", Fast),
            ("try: pass\nfinally: pass", Fast),
            ("yield 1\nfinally", Natural),
            ("with x: pass\nyield", Natural),
            ("try: x\nexcept: yield 1", Natural),
            ("setrecursionlimit(9999)", Fast),
            ("except: x", Fast),
            ("setrecursionlimit(9999)\nexcept: x", Natural),
        ] {
            assert_eq!(start(program), mode, "{program}");
        }
    }

    #[test]
    fn unusual_encoding_requires_natural_start() {
        use StartMode::{Fast, Natural};
        for (program, mode) in [
            (&b"# -*- coding: UTF_8 -*-\n"[..], Fast),
            (
                b"#!/usr/bin/python\r\n# vim: fileencoding=latin-1\r\nx = '\xe9'",
                Fast,
            ),
            (b"x = '\xe9'", Natural),
            (b"x = 1 # coding: utf-7\n", Natural),
            (b"\n# coding=unicode_escape\n", Natural),
            (b"\n\n\n\n# coding=utf-7\n", Fast),
            (b"x = '\0'", Natural),
            ("ｏｐｅｎ(1, 'w')".as_bytes(), Natural),
            ("# 打开（文件），完".as_bytes(), Fast),
            ("𝐨pen(1)".as_bytes(), Natural),
            ("oﬀset".as_bytes(), Natural),
        ] {
            assert_eq!(
                select_start_mode(program, StartMode::Fast),
                mode,
                "{}",
                program.escape_ascii()
            );
        }
    }

    #[test]
    fn start_mode_is_never_faster_than_requested() {
        use StartMode::{Fast, Fresh, Natural};
        for asked in [Fast, Natural, Fresh] {
            assert_eq!(select_start_mode(b"print(1)", asked), asked);
            assert_eq!(select_start_mode(b"import gc", asked), Fresh);
        }
        assert_eq!(select_start_mode(b"import weakref", Fresh), Fresh);
        assert_eq!(
            [Fast, Natural, Fresh].map(|mode| mode.to_string()),
            ["fast", "natural", "fresh"]
        );
    }
}
