//! Toolchain support for joined tests, which share one source file with the program. Assembles that file and locates
//! the libraries that it needs.
//!
//! A library is probed and prepared when a program first needs it. The library's directory is inside the toolchain's
//! prepared directory, so existing sandboxes can read it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use roundhouse_proto::Language;
use roundhouse_proto::diagnostic::{Diagnose, Diagnostic};
use roundhouse_proto::language::{JoinedTestRules, NoJoinedTests, OptionalLibrary};
use roundhouse_proto::task::{PROGRAM_LINE, code_of};

use super::probe::{self, PROBE_TIMEOUT};
use super::{Toolchain, prepared};

/// A toolchain's state for joined tests, which share one source file with the program.
#[derive(Debug)]
pub(super) struct JoinedState {
    pub(super) rules: &'static JoinedTestRules,
    /// Each library's directory, or the reason why this host lacks the library.
    libraries: BTreeMap<&'static str, OnceLock<Result<PathBuf, String>>>,
}

/// The inputs that the compiler's sandbox receives for a program and test that share one source file.
#[derive(Debug)]
pub(crate) struct JoinedSource {
    /// The command that builds the source.
    pub(crate) argv: Vec<String>,
    /// The complete source.
    pub(crate) text: Vec<u8>,
    /// The source's individual parts, each with its file name.
    pub(crate) parts: [(&'static str, Vec<u8>); 3],
}

/// An error that prevents this host from judging some joined tests (tests that share the program's source file).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub enum JoinedTestsError {
    /// The language does not support joined tests.
    #[error(transparent)]
    Language(#[from] NoJoinedTests),
    /// The `prepare` script failed.
    Prepare {
        /// The language.
        language: Language,
        /// The reason for the failure.
        reason: String,
    },
    /// A library is missing.
    Library {
        /// The language.
        language: Language,
        /// The name of the library.
        name: String,
        /// The reason why the library's script failed.
        reason: String,
        /// Instructions for installing the library.
        hint: &'static str,
    },
}

impl Diagnose for JoinedTestsError {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::Language(error) => error.diagnostic(),
            Self::Prepare { language, reason } => {
                Diagnostic::new(format!("prepare this host for tests in `{language}`: {reason}"))
                    .hint("the cache directory must be writable; `XDG_CACHE_HOME` chooses another one")
            }
            Self::Library {
                language,
                name,
                reason,
                hint,
            } => Diagnostic::new(format!(
                "this host lacks the library `{name}` for `{language}`: {reason}"
            ))
            .hint(hint),
        }
    }
}

/// Returns the marker that a joined test writes to stdout when it has passed.
pub(crate) fn proof(token: &str) -> String {
    format!("<{token}>")
}

impl JoinedState {
    /// Returns the `prepare` script. If the language has libraries but no such script, returns one that does nothing,
    /// because the libraries need a prepared directory.
    pub(super) fn prepare_script(&self, language: Language) -> Option<&'static str> {
        let language_script = language.definition().prepare.as_deref();
        let script = self.rules.prepare.as_deref().or(language_script);
        if script.is_none() && !self.libraries.is_empty() {
            return Some(":");
        }

        script
    }
}

impl Toolchain {
    /// Checks that this host can judge joined tests that need the given libraries. The first check prepares files,
    /// which can take a minute.
    ///
    /// # Errors
    /// See [`JoinedTestsError`].
    pub fn check_joined<'a>(
        &self,
        libraries: impl IntoIterator<Item = &'a str>,
    ) -> Result<(), JoinedTestsError> {
        let joined = self.for_joined_tests().ok_or(NoJoinedTests(self.language))?;
        joined.assignments(libraries).map(drop)
    }

    /// Returns a variant of this toolchain for joined tests, or `None` if the language does not support them.
    pub(crate) fn for_joined_tests(&self) -> Option<Self> {
        let rules = self.language.joined().ok()?;
        let names = rules.libraries.keys();
        let libraries = names.map(|name| (name.as_str(), OnceLock::new())).collect();

        Some(Self {
            language: self.language,
            name: self.name.clone(),
            variables: self.variables.clone(),
            prepared: OnceLock::new(),
            joined: Some(JoinedState { rules, libraries }),
        })
    }

    /// If this toolchain is for joined tests, returns a test that an empty program passes.
    pub(crate) fn joined_example(&self) -> Option<&'static str> {
        Some(&self.joined.as_ref()?.rules.example)
    }

    /// Combines a program and a test into one source file. The test proves that it passed by printing `token`.
    ///
    /// # Errors
    /// See [`JoinedTestsError`].
    pub(crate) fn join(
        &self,
        program: &[u8],
        test: &[u8],
        token: &str,
    ) -> Result<JoinedSource, JoinedTestsError> {
        let rules = self.state()?.rules;

        let test = String::from_utf8_lossy(test);
        let code = code_of(&test);
        let setup = &test[..test.len() - code.len()];
        let setup = setup.trim_suffix(PROGRAM_LINE).as_bytes();
        let solution = [program, b"\n"].concat();
        let text = [setup, &solution, rules.separator.as_bytes(), code.as_bytes()].concat();

        let libraries = self.assignments(rules.libraries_of(&test, &String::from_utf8_lossy(program)))?;
        let compile = self.language.definition().with_functions(&rules.compile);
        let script = format!("TOKEN={token}; {libraries}{compile}");

        Ok(JoinedSource {
            argv: self.make_argv(&script, &text),
            text,
            parts: [
                ("setup", setup.into()),
                ("solution", solution),
                ("test", code.into()),
            ],
        })
    }

    fn state(&self) -> Result<&JoinedState, NoJoinedTests> {
        self.joined.as_ref().ok_or(NoJoinedTests(self.language))
    }

    /// Returns shell commands that store each library's directory in a variable named after the library, in uppercase.
    fn assignments<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> Result<String, JoinedTestsError> {
        let language = self.language;
        let state = self.state()?;
        if state.prepare_script(language).is_none() {
            return Ok(String::new());
        }

        let prepared = self.prepared().map_err(|reason| JoinedTestsError::Prepare {
            language,
            reason: reason.to_owned(),
        })?;

        let mut commands = String::new();
        for name in names {
            let library = &state.rules.libraries[name];
            let found = state.libraries[name].get_or_init(|| self.find_library(name, library, prepared));
            let directory = found.as_ref().map_err(|reason| JoinedTestsError::Library {
                language,
                name: name.to_owned(),
                reason: reason.clone(),
                hint: &library.hint,
            })?;
            let quoted = directory.to_string_lossy().replace('\'', r"'\''");
            commands.push_str(&format!("{}='{quoted}'; ", name.to_uppercase()));
        }

        Ok(commands)
    }

    fn find_library(
        &self,
        name: &str,
        library: &OptionalLibrary,
        prepared: &Path,
    ) -> Result<PathBuf, String> {
        let mut variables = self.variables.clone();
        variables.insert("PREPARED".to_owned(), prepared.to_string_lossy().into_owned());

        if let Some(script) = &library.probe {
            probe::output(probe::shell(script).envs(&variables), PROBE_TIMEOUT)
                .map_err(|reason| format!("its probe {reason}"))?;
        }

        let script = library.prepare.as_deref().unwrap_or(":");
        prepared::directory(prepared, name, "LIBRARY", script, &variables).map_err(|error| error.to_string())
    }
}
