//! The rules that each [`ExtractionVersion`] has added, in the order of their first versions.
//!
//! Stored sessions are replayed with their own version, so a rule's first version never changes. The marks of reasoning
//! state their first versions as `since` in `worker/answers/src/extraction/marks.toml`.

use crate::ExtractionVersion;

impl ExtractionVersion {
    /// Whether quoted marks of reasoning are found by following the reply's quotes. Otherwise, only the character after
    /// a mark decides.
    pub fn follows_quotes(self) -> bool {
        self >= Self::THIRD
    }

    /// Whether the text after a statement's code block can name the function to repair.
    pub fn reads_repair_instruction(self) -> bool {
        self >= Self::THIRD
    }

    /// Whether an answer that is a whole file or module is fitted to joined tests by rules of its own.
    pub fn fits_whole_files(self) -> bool {
        self >= Self::THIRD
    }

    /// Whether the imports of a statement in Rust go into a module of their own.
    pub fn isolates_rust_imports(self) -> bool {
        self >= Self::THIRD
    }

    /// Whether a tagged answer keeps its indentation.
    pub fn keeps_tagged_indentation(self) -> bool {
        self >= Self::FOURTH
    }

    /// Whether another program in the reply is preferred to one that only quotes the statement.
    pub fn skips_quoted_statement(self) -> bool {
        self >= Self::FOURTH
    }

    /// Whether an infill loses the lines that it repeats from around its gap.
    pub fn drops_repeated_neighbours(self) -> bool {
        self >= Self::FIFTH
    }

    /// Whether tests in C++ get the answer's function, even if `std` has one of the same name.
    pub fn prefers_own_function_to_std(self) -> bool {
        self >= Self::FIFTH
    }

    /// Whether a prompt names the version of the language as which joined tests are compiled.
    pub fn names_language_of_joined_tests(self) -> bool {
        self >= Self::FIFTH
    }

    /// Whether any Python statement can begin a bare program.
    pub fn reads_any_python_statement(self) -> bool {
        self >= Self::SIXTH
    }

    /// Whether every form of Python's import statement is recognised, with the names that it binds.
    pub fn reads_any_python_import(self) -> bool {
        self >= Self::SIXTH
    }

    /// Whether the names from `typing` that a statement uses without importing them are supplied.
    pub fn supplies_typing_names(self) -> bool {
        self >= Self::SIXTH
    }

    /// Whether blanks before a bare program are dropped, instead of being taken for indentation.
    pub fn drops_first_blanks(self) -> bool {
        self >= Self::SEVENTH
    }

    /// Whether only a statement's code joins a program, even if no fence separates it from the prose.
    pub fn drops_statement_prose(self) -> bool {
        self > Self::SEVENTH
    }
}
