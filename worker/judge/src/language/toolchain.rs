//! The compilers and runtimes on this host. A toolchain combines a language definition with the results of the
//! definition's `probe` script.
//!
//! A program is built once, in a sandbox that has the compiler. The built program runs in a second sandbox that has
//! only the runtime dependencies.

mod java;
mod joined;
mod prepared;
mod probe;

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use roundhouse_proto::diagnostic::{Diagnose, Diagnostic};
use roundhouse_proto::language::LANGUAGE_FILE_VARIABLE;
use roundhouse_proto::{Language, Limits};
use tracing::{debug, warn};

pub(crate) use java::file_and_main_class;
pub use joined::JoinedTestsError;
pub(crate) use joined::{JoinedSource, proof};
use probe::ShellVariables;

const LOG_TARGET: &str = "roundhouse_worker::evaluate::language::toolchain";

/// The shell that runs a language definition's scripts.
const SHELL: &str = "/bin/sh";
/// The library paths that most programs need.
const LIBRARIES: &str = "/lib:/lib64:/usr/lib:/usr/lib64:/etc/ld.so.cache";
/// The command search path, both inside and outside a sandbox.
const COMMANDS: &str = "/usr/bin:/bin:/usr/local/bin";
/// Commands that are available to every `compile` script.
const BUILD_COMMANDS: [&str; 7] = ["sh", "cat", "head", "cp", "mkdir", "grep", "sed"];
/// Maximum length of a toolchain's name and version, in characters.
const NAME_CHARS_MAX: usize = 64;

/// A script that runs the command in its arguments and writes the resulting file `program` to stdout. If the command
/// fails, the script instead writes the beginning of the command's output to stderr, because the first errors explain
/// the later ones.
const MAKE: &str =
    "\"$@\" >messages 2>&1 && exec cat program; status=$?; head -c 2000 messages >&2; exit \"$status\"";
/// The file in which [`MAKE`] keeps the command's output.
pub(super) const MESSAGES_FILE: &str = "messages";

/// The toolchain for a language other than `python3`.
#[derive(Debug)]
pub struct Toolchain {
    language: Language,
    /// Name and version, such as `g++ 12.2.0`.
    name: String,
    variables: ShellVariables,
    /// The directory that the `prepare` script filled, or the reason why there is none. Initialised when a program
    /// first needs it.
    prepared: OnceLock<Result<PathBuf, String>>,
    /// Set if this toolchain builds programs that share one source file with their test, instead of standalone
    /// programs.
    joined: Option<joined::JoinedState>,
}

/// The error for a language that this host cannot judge.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub struct MissingToolchain {
    language: Language,
    reason: String,
}

impl Diagnose for MissingToolchain {
    fn diagnostic(&self) -> Diagnostic {
        let Self { language, reason } = self;
        Diagnostic::new(format!(
            "this host has no compiler or runtime for `{language}`: {reason}"
        ))
        .hint("install it, or submit the run to a coordinator whose workers have it")
    }
}

/// The files and environment that a sandbox provides to its processes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SandboxContents {
    /// Files and directories, read-only.
    pub(crate) runtime: Vec<PathBuf>,
    /// All environment variables.
    pub(crate) environment: Vec<(String, String)>,
}

impl Toolchain {
    /// Finds the toolchain for a language on this host.
    ///
    /// # Errors
    /// Returns an error if this host has no toolchain for the language.
    pub fn require(language: Language) -> Result<Self, MissingToolchain> {
        let missing = |reason| MissingToolchain { language, reason };
        if !Language::all().contains(&language) {
            return Err(missing(format!(
                "`{LANGUAGE_FILE_VARIABLE}` names no file that defines it"
            )));
        }

        let variables = probe::probe(language.definition()).map_err(missing)?;
        let version = variables
            .get("VERSION")
            .and_then(|version| version.trim().lines().next());
        let version = version.ok_or_else(|| missing("its probe does not set `VERSION`".to_owned()))?;

        // Compiled programs can behave differently on another processor, so a run must not mix them. Stored runs name
        // no processor for x86-64.
        let name = match std::env::consts::ARCH {
            "x86_64" => version.to_owned(),
            processor => format!("{processor} {version}"),
        };

        Ok(Self {
            language,
            name: name.chars().take(NAME_CHARS_MAX).collect(),
            variables,
            prepared: OnceLock::new(),
            joined: None,
        })
    }

    /// Probes all of `languages` in parallel, and returns the toolchains that this host has. `python3` needs no
    /// toolchain.
    pub fn find_all(languages: &[Language]) -> Vec<Self> {
        let log = |MissingToolchain { language, reason }: &MissingToolchain| {
            if language.is_built_in() {
                debug!(target: LOG_TARGET, %language, reason, "this host cannot judge a language");
            } else {
                // Warn, because the operator defined this language explicitly.
                warn!(target: LOG_TARGET, %language, reason, "this host cannot judge a language");
            }
        };

        std::thread::scope(|scope| {
            let searches: Vec<_> = languages
                .iter()
                .filter(|language| **language != Language::Python3)
                .map(|language| scope.spawn(|| Self::require(*language).inspect_err(log)))
                .collect();

            searches
                .into_iter()
                .filter_map(|search| search.join().ok())
                .filter_map(Result::ok)
                .collect()
        })
    }

    /// Disables the files that the `prepare` script creates, so that a performance test can measure how much time those
    /// files save.
    #[must_use]
    pub fn unprepared(self) -> Self {
        Self {
            prepared: OnceLock::from(Err(String::new())),
            ..self
        }
    }

    /// Returns the toolchain's language.
    pub fn language(&self) -> Language {
        self.language
    }

    /// Name and full version, such as `g++ 12.2.0`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the toolchain's language, and whether it builds programs together with their tests. This key is unique
    /// among a worker's toolchains.
    pub(crate) fn key(&self) -> (Language, bool) {
        (self.language, self.joined.is_some())
    }

    /// Returns the command that builds the source file in the sandbox and writes the program to stdout. `source` is
    /// that file's text. Returns `None` if the language has no build step.
    pub(crate) fn compile_argv(&self, source: &[u8]) -> Option<Vec<String>> {
        let definition = self.language.definition();
        let script = definition.with_functions(definition.compile.as_ref()?);
        Some(self.make_argv(&script, source))
    }

    /// Like [`Self::compile_argv`], for a checker or an interactor. These need not have the flags of a judged program.
    pub(crate) fn checker_compile_argv(&self, source: &[u8]) -> Option<Vec<String>> {
        let definition = self.language.definition();
        let check = definition.syntax_check.as_deref().unwrap_or_default();
        let quick = &definition.compile_checker;
        let usual = definition.compile.as_ref()?;
        let script = definition.with_functions(&format!("{check}\n{quick}{usual}"));
        Some(self.make_argv(&script, source))
    }

    /// Returns the command that checks the syntax of the source file, and builds an empty program. Returns `None` if the
    /// language has no such script.
    pub(crate) fn syntax_check_argv(&self, source: &[u8]) -> Option<Vec<String>> {
        let definition = self.language.definition();
        let check = definition.syntax_check.as_ref()?;
        let script = definition.with_functions(&format!("{check}\n: >program"));
        Some(self.make_argv(&script, source))
    }

    fn make_argv(&self, script: &str, source: &[u8]) -> Vec<String> {
        let mut argv = script_argv(script);

        if self.language == Language::Java {
            let source = String::from_utf8_lossy(source);
            let names = match self.joined {
                None => file_and_main_class(&source),
                Some(_) => java::file_and_test_class(&source),
            };
            argv.extend(names);
        }

        argv
    }

    /// Returns the source's file name in the compiler's sandbox.
    pub(crate) fn source_file(&self) -> String {
        format!("main.{}", self.language.extension())
    }

    /// Returns the files and environment of the compiler's sandbox. The first call may run `prepare`, which takes
    /// seconds.
    pub(crate) fn compiler_contents(&self) -> SandboxContents {
        let lists = [
            LIBRARIES,
            self.variable("COMMAND"),
            self.variable("COMPILE_PATHS"),
            self.variable("RUN_PATHS"),
        ];
        let commands = std::env::split_paths(COMMANDS)
            .flat_map(|directory| BUILD_COMMANDS.map(|name| directory.join(name)));
        let paths = lists.into_iter().flat_map(std::env::split_paths).chain(commands);

        let prepared = self.prepared().ok();
        let mut variables = self.variables.clone();
        variables.extend([("LC_ALL", "C"), ("TMPDIR", ".")].map(owned));
        if let Some(path) = prepared {
            variables.insert("PREPARED".to_owned(), path.to_string_lossy().into_owned());
        }

        self.sandbox_contents(paths.chain(prepared.map(Path::to_owned)), variables)
    }

    /// Returns the command that runs the loaded program. `overrides` replace variables of the toolchain.
    pub(crate) fn run_argv(&self, limits: &Limits, overrides: &[(&str, &str)]) -> Vec<String> {
        // Leave a quarter of the memory for the language runtime itself.
        let heap_mib = ((limits.memory_bytes >> 20) * 3 / 4).to_string();

        let expand = |word: &String| {
            let mut word = word
                .replace("${HEAP_MIB}", &heap_mib)
                .replace("${PREPARED}", &self.prepared_for_runs().to_string_lossy());
            let variables = self
                .variables
                .iter()
                .map(|(name, value)| (name.as_str(), value.as_str()));
            for (name, value) in overrides.iter().copied().chain(variables) {
                word = word.replace(&format!("${{{name}}}"), value);
            }
            word
        };

        self.run_words().iter().map(expand).collect()
    }

    fn run_words(&self) -> &[String] {
        let joined_command = self.joined.as_ref().and_then(|joined| joined.rules.run.as_ref());
        joined_command.unwrap_or(&self.language.definition().run)
    }

    /// Returns the files and environment of the sandbox in which a program runs.
    pub(crate) fn program_contents(&self) -> SandboxContents {
        let libraries = if self.joined.is_some() { LIBRARIES } else { "" };
        let paths = [self.variable("RUN_PATHS"), libraries]
            .into_iter()
            .flat_map(std::env::split_paths)
            .chain([self.prepared_for_runs().to_owned()]);

        self.sandbox_contents(paths, ShellVariables::new())
    }

    fn variable(&self, name: &str) -> &str {
        self.variables.get(name).map_or("", String::as_str)
    }

    fn prepared(&self) -> Result<&Path, &str> {
        let language = self.language;
        let script = match &self.joined {
            None => language.definition().prepare.as_deref(),
            Some(joined) => joined.prepare_script(language),
        };
        let script = script.ok_or("the language has no `prepare`")?;

        let prepare = || {
            prepared::for_language(language, script, &self.variables)
                .inspect_err(|error| {
                    if self.joined.is_none() {
                        warn!(target: LOG_TARGET, %language, %error, "programs are compiled without precompiled files");
                    }
                })
                .map_err(|error| error.to_string())
        };
        self.prepared
            .get_or_init(prepare)
            .as_deref()
            .map_err(String::as_str)
    }

    /// Returns the directory of prepared files if a running program may need it, and an empty path otherwise. A program
    /// may need it if the `run` command refers to it, or if the program is built together with its test, which might
    /// use a library from that directory.
    fn prepared_for_runs(&self) -> &Path {
        let is_named = self.run_words().iter().any(|word| word.contains("${PREPARED}"));
        let is_needed = is_named || self.joined.is_some();

        if is_needed && let Ok(directory) = self.prepared() {
            directory
        } else {
            Path::new("")
        }
    }

    /// Builds sandbox contents from those `paths` that exist. The base environment variables are the same on every
    /// host.
    fn sandbox_contents(
        &self,
        paths: impl Iterator<Item = PathBuf>,
        variables: ShellVariables,
    ) -> SandboxContents {
        let base = [
            ("PATH", COMMANDS),
            ("HOME", "/w"),
            ("LANG", "C.UTF-8"),
            ("ONLINE_JUDGE", "1"),
        ];
        let mut environment = ShellVariables::from(base.map(owned));
        environment.extend(self.language.definition().environment.clone());
        environment.extend(variables);

        SandboxContents {
            runtime: super::outermost_existing(paths),
            environment: environment.into_iter().collect(),
        }
    }
}

/// Returns the command that runs a build script, and writes its `program` to stdout. The script's arguments follow.
pub(crate) fn script_argv(script: &str) -> Vec<String> {
    [SHELL, "-c", MAKE, "sh", SHELL, "-ec", script, "compile"]
        .map(str::to_owned)
        .to_vec()
}

fn owned((name, value): (&str, &str)) -> (String, String) {
    (name.to_owned(), value.to_owned())
}
