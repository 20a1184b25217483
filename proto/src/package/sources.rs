//! Programs of several files: a package's own, and an answer with the code that its package adds.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Language;
use crate::language::{Lexer, words};

/// The languages in which a package may add code to an answer.
pub const LINKED_LANGUAGES: [Language; 7] = [
    Language::Cpp,
    Language::C,
    Language::Python3,
    Language::Pypy3,
    Language::Java,
    Language::Rust,
    Language::Go,
];

/// The name of an answer that no included file refers to.
pub const ANY_NAME: &str = "submitted_answer";

/// The texts of files, by their relative paths.
pub type SourceFiles = BTreeMap<String, String>;

/// A validator or a grader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProgramSources {
    /// C, C++ or Python 3.
    pub language: Language,
    /// Its files.
    pub files: SourceFiles,
    /// The file with which it starts.
    pub main: String,
}

/// What a package adds to every answer in one language.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IncludedCode {
    /// The files beside the answer.
    pub files: SourceFiles,
    /// The file name under which they expect the answer.
    pub answer: String,
    /// The file with which the program starts, unless that is the answer or a linker finds it.
    pub main: Option<String>,
    /// Those of the files that a compiled program may read while it runs.
    pub data: Vec<String>,
}

impl IncludedCode {
    pub(super) fn is_driver(&self, language: Language) -> bool {
        // Python code that imports no answer may run it as a script.
        if language.is_python() {
            return self.main.is_some() && !self.answer.starts_with(ANY_NAME);
        }

        let mut sources = self.files.iter().filter(|(path, _)| is_source(language, path));
        sources.any(|(_, text)| has_main(language, text))
    }
}

fn has_main(language: Language, source: &str) -> bool {
    let mut lexer = Lexer::new(language.definition());
    source.lines().any(|line| {
        let code = lexer.read(line);
        words(&code).any(|word| word == "main") && code.contains('(')
    })
}

impl ProgramSources {
    /// Returns the language whose toolchain builds the program. That of C++ also builds C, so a worker needs only one.
    pub fn toolchain(&self) -> Language {
        match self.language {
            Language::C => Language::Cpp,
            other => other,
        }
    }
}

/// Whether Kattis's format counts a file as a source in `language`. A header is none.
pub fn is_source(language: Language, path: &str) -> bool {
    let Some((_, extension)) = path.rsplit_once('.') else {
        return false;
    };

    match language {
        Language::Cpp => matches!(extension, "cc" | "C" | "cpp" | "cxx" | "c++"),
        other => extension == other.extension(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_code_that_has_main_is_a_driver() {
        for (language, source, expected) in [
            (Language::Cpp, "int main () {}", true),
            (
                Language::Cpp,
                "// Call this from main().\nint remain(int);",
                false,
            ),
            (Language::Go, "package main\nfunc main() {}", true),
            (Language::Go, "package main\nfunc ask() {}", false),
        ] {
            assert_eq!(has_main(language, source), expected, "{source}");
        }
    }
}
