//! Language definitions, loaded from the built-in TOML file and from the user's language file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, OnceLock};

use serde::Deserialize;

use super::{CustomLanguage, EXTENSION_CHARS_MAX, JoinedTestRules, Language, NAME_CHARS_MAX};
use crate::text;

/// The environment variable that holds the path of the user's language file.
pub const LANGUAGE_FILE_VARIABLE: &str = "ROUNDHOUSE_LANGUAGE_FILE";
/// The maximum size of the user's language file, in bytes.
const FILE_BYTES_MAX: usize = 64 << 10;
/// The maximum number of languages in the user's file. A worker advertises all of them in a single message.
const LANGUAGES_MAX: usize = 32;
/// The default for [`LanguageSpec::reads`]: identifiers that common languages use to read input.
const COMMON_READS: &str = "\
    <> ARGF ReadLine STDIN Scanner StdIn cin fgets getContents getLine gets input interact read readLine readline \
    readlines readln scanf stdin";
/// The default for [`LanguageSpec::writes`]: identifiers that common languages use to write output.
const COMMON_WRITES: &str = "\
    STDOUT Write WriteLine cat cout display echo format interact print printf println putStr putStrLn puts say \
    stdout write writeln";

static BUILT_IN: LazyLock<LanguageSpecs> = LazyLock::new(|| {
    let text = concat!(include_str!("built_in.toml"), include_str!("joined.toml"));
    toml::from_str(text).expect("a test reads this text")
});
static WITHOUT_FILE: LazyLock<Vec<Language>> = LazyLock::new(|| with_built_in(Vec::new()));
static UNKNOWN: LazyLock<LanguageSpec> = LazyLock::new(LanguageSpec::default);
static USER_FILE: OnceLock<UserFile> = OnceLock::new();

/// Definitions keyed by language name.
type LanguageSpecs = BTreeMap<String, LanguageSpec>;

/// Describes how to prompt for, build and run programs in a language. `docs/reference/languages.md` documents
/// the variables that the scripts use.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LanguageSpec {
    /// The language's name in prompts.
    pub title: String,
    /// The file name extension, without the dot.
    pub extension: String,
    /// The lowercase tags that mark fenced code blocks in this language. Prompts ask the model to use the first tag.
    pub tags: Vec<String>,
    /// Additional tags that mark a code block in a reply as a program in this language.
    pub other_tags: Vec<String>,
    /// The marker that starts a line comment. The default is `#`.
    pub comment: String,
    /// The opening and closing delimiters of each kind of block comment.
    pub block_comments: Vec<(String, String)>,
    /// The delimiters of single-line strings. `/` stands for regular expressions.
    pub quotes: Vec<String>,
    /// The delimiters of multi-line strings.
    pub long_quotes: Vec<String>,
    /// The opening and closing delimiters of each kind of raw string, in which a backslash is not an escape.
    pub raw_quotes: Vec<(String, String)>,
    /// Strings that mark an entry point. A complete program must contain at least one. Empty for languages whose
    /// programs simply start at the first line.
    pub entry_points: Vec<String>,
    /// The line prefixes that mark the start of a program in a reply that has no code blocks.
    pub first_lines: Vec<String>,
    /// The prefixes of statements that belong at the top of a file.
    pub imports: Vec<String>,
    /// Identifiers whose presence suggests that a program reads stdin.
    pub reads: Vec<String>,
    /// Identifiers whose presence suggests that a program writes to stdout.
    pub writes: Vec<String>,
    /// The multiplier for a problem's original time limit. Such limits are calibrated for C++.
    pub time_factor: f64,
    /// The lower bound on the memory limit, applied when a problem's original limit is used.
    pub memory_floor_mib: u32,
    /// The compiler or runtime that a host must have.
    pub command: String,
    /// A shell script that inspects the host and sets variables.
    pub probe: String,
    /// A shell script that runs once on the host and creates files shared by all builds.
    pub prepare: Option<String>,
    /// Shell definitions that the build scripts and `syntax_check` may use.
    pub compile_functions: String,
    /// A shell script that builds the file `program` in a sandbox, or `None` if the source is run directly.
    pub compile: Option<String>,
    /// A quicker script for a checker or an interactor. Unless it exits, `compile` follows it.
    pub compile_checker: String,
    /// A shell script that fails if the source has a syntax error. It is for a runtime that parses the whole source before it
    /// runs any of it, so the script is needed only once a program has failed.
    pub syntax_check: Option<String>,
    /// The command that runs `program`.
    pub run: Vec<String>,
    /// Additional environment variables for programs and the compiler.
    pub environment: BTreeMap<String, String>,
    /// The text that the runtime writes to stderr when an allocation fails.
    pub out_of_memory: Option<String>,
    /// A program that exits with status 0, used to check that the toolchain works.
    pub example: String,
    /// The rules for judging a program that shares one source file with its test, or `None` if that is unsupported.
    pub joined: Option<JoinedTestRules>,
}

impl Default for LanguageSpec {
    fn default() -> Self {
        let words = |list: &str| list.split_whitespace().map(str::to_owned).collect();
        Self {
            title: String::new(),
            extension: String::new(),
            tags: Vec::new(),
            other_tags: Vec::new(),
            comment: "#".to_owned(),
            block_comments: Vec::new(),
            quotes: words("\" '"),
            long_quotes: words("\"\"\""),
            raw_quotes: Vec::new(),
            entry_points: Vec::new(),
            first_lines: Vec::new(),
            imports: Vec::new(),
            reads: words(COMMON_READS),
            writes: words(COMMON_WRITES),
            time_factor: 1.0,
            memory_floor_mib: 256,
            command: String::new(),
            probe: String::new(),
            prepare: None,
            compile_functions: String::new(),
            compile: None,
            compile_checker: String::new(),
            syntax_check: None,
            run: Vec::new(),
            environment: BTreeMap::new(),
            out_of_memory: None,
            example: String::new(),
            joined: None,
        }
    }
}

impl LanguageSpec {
    /// Returns the preferred tag for fenced code blocks in this language.
    pub fn tag(&self) -> &str {
        self.tags.first().map_or("", String::as_str)
    }

    /// [`Self::time_factor`] in thousandths.
    pub fn time_factor_per_mille(&self) -> u32 {
        (self.time_factor * 1_000.0).round() as u32
    }

    /// Returns a build script with [`Self::compile_functions`] before it.
    pub fn with_functions(&self, script: &str) -> String {
        format!("{}\n{script}", self.compile_functions)
    }

    fn check(&self) -> Result<(), String> {
        let required = [
            ("extension", self.extension.is_empty()),
            ("command", self.command.is_empty()),
            ("probe", self.probe.is_empty()),
            ("run", self.run.is_empty()),
            ("example", self.example.is_empty()),
        ];
        if let Some((key, _)) = required.iter().find(|(_, is_missing)| *is_missing) {
            return Err(format!("`{key}` is missing"));
        }

        let pairs = self.block_comments.iter().chain(&self.raw_quotes);
        let mut delimiters = pairs
            .flat_map(|(open, close)| [open, close])
            .chain(&self.quotes)
            .chain(&self.long_quotes);
        if delimiters.any(String::is_empty) {
            return Err(
                "`block_comments`, `quotes`, `long_quotes` or `raw_quotes` has an empty text".to_owned(),
            );
        }

        if !(0.01..=100.0).contains(&self.time_factor) {
            return Err(format!(
                "`time_factor` is {}; expected 0.01 to 100",
                self.time_factor
            ));
        }

        self.joined.as_ref().map_or(Ok(()), JoinedTestRules::check)
    }
}

/// An error from loading the user's language file.
#[derive(Debug, thiserror::Error)]
#[error("read the languages in `{path}`, which `{LANGUAGE_FILE_VARIABLE}` names: {reason}")]
pub struct LanguageFileError {
    path: PathBuf,
    reason: String,
}

/// Loads the user-defined languages from the file named by [`LANGUAGE_FILE_VARIABLE`], if that variable is set. Call
/// this before parsing flags. Later calls have no effect.
///
/// # Errors
/// Fails if the file cannot be read or a definition is invalid.
pub fn load_user_file() -> Result<(), LanguageFileError> {
    if let Some(path) = std::env::var_os(LANGUAGE_FILE_VARIABLE).filter(|path| !path.is_empty()) {
        let path = PathBuf::from(path);
        let file = UserFile::read(&path).map_err(|reason| LanguageFileError { path, reason })?;
        USER_FILE.get_or_init(|| file);
    }
    Ok(())
}

pub(super) fn languages() -> &'static [Language] {
    match USER_FILE.get() {
        Some(file) => &file.languages,
        None => &WITHOUT_FILE,
    }
}

pub(super) fn lookup(language: Language) -> &'static LanguageSpec {
    user_defined(language)
        .or_else(|| built_in(language))
        .unwrap_or(&UNKNOWN)
}

pub(super) fn is_built_in(language: Language) -> bool {
    user_defined(language).is_none() && built_in(language).is_some()
}

fn user_defined(language: Language) -> Option<&'static LanguageSpec> {
    if !matches!(language, Language::Custom(_)) {
        return None;
    }
    USER_FILE.get()?.definitions.get(language.as_str())
}

fn built_in(language: Language) -> Option<&'static LanguageSpec> {
    let definition = BUILT_IN.get(language.as_str())?;
    let is_other = matches!(language, Language::Custom(custom) if custom.parts().1 != definition.extension);
    (!is_other).then_some(definition)
}

/// Returns all languages. Built-in languages that have no enum number in the wire format are listed after the
/// user-defined ones, so that the user's names and tags take precedence.
fn with_built_in(user_languages: Vec<Language>) -> Vec<Language> {
    let mut languages = Language::NUMBERED.to_vec();
    languages.extend(user_languages);

    for (name, definition) in &*BUILT_IN {
        if languages.iter().any(|language| language.as_str() == name) {
            continue;
        }
        if let Some(custom) = CustomLanguage::parse(&format!("{name}.{}", definition.extension)) {
            languages.push(Language::Custom(custom));
        }
    }
    languages
}

#[derive(Debug)]
struct UserFile {
    /// All languages, including the built-in ones.
    languages: Vec<Language>,
    definitions: LanguageSpecs,
}

impl UserFile {
    fn read(path: &Path) -> Result<Self, String> {
        let bytes = text::read_bounded(path, FILE_BYTES_MAX).map_err(|error| error.to_string())?;
        let text = text::decode(&bytes).map_err(|error| error.to_string())?;
        Self::parse(&text)
    }

    fn parse(text: &str) -> Result<Self, String> {
        // Normalize line endings, because a shell treats a carriage return as part of a word.
        let mut definitions: LanguageSpecs = toml::from_str(&text.replace("\r\n", "\n"))
            .map_err(|error| error.to_string().trim_end().to_owned())?;
        if definitions.len() > LANGUAGES_MAX {
            return Err(format!("it has more than {LANGUAGES_MAX} languages"));
        }

        let mut languages = Vec::new();
        for (name, definition) in &mut definitions {
            let language = complete(name, definition)
                .map_err(|reason| format!("language `{}`: {reason}", name.escape_debug()))?;
            languages.push(language);
        }

        Ok(Self {
            languages: with_built_in(languages),
            definitions,
        })
    }
}

/// Validates a user-defined language, and fills in the defaults that depend on its name.
fn complete(name: &str, definition: &mut LanguageSpec) -> Result<Language, String> {
    if Language::NUMBERED
        .iter()
        .any(|language| language.as_str() == name)
    {
        return Err("it is built in; choose another name".to_owned());
    }
    definition.check()?;

    if definition.title.is_empty() {
        name.clone_into(&mut definition.title);
    }
    definition.tags.push(name.to_owned());
    definition.tags.push(definition.extension.clone());
    for tag in definition.tags.iter_mut().chain(&mut definition.other_tags) {
        *tag = tag.to_lowercase();
    }
    if definition.comment == "//" && definition.block_comments.is_empty() {
        definition.block_comments.push(("/*".to_owned(), "*/".to_owned()));
    }

    let custom = CustomLanguage::parse(&format!("{name}.{}", definition.extension));
    custom.map(Language::Custom).ok_or_else(|| {
        format!(
            "expected a name of at most {NAME_CHARS_MAX} characters and an `extension` of at most \
             {EXTENSION_CHARS_MAX}: a lower-case letter, then such letters, digits, `-` and `_`"
        )
    })
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    const SHELL: &str = "[shell]\nextension = 'sh'\ncommand = 'sh'\nprobe = \"\"\"\nVERSION=1\n\"\"\"\nrun = ['sh']\nexample = ':'\n";

    #[test]
    fn built_in_definitions_pass_validation() {
        assert_eq!(BUILT_IN.len(), Language::all().len());
        for language in &Language::all()[1..] {
            assert_eq!(language.definition().check(), Ok(()), "{language}");
        }
    }

    #[test]
    fn user_language_overrides_built_in_without_enum_number() {
        let text = SHELL
            .replace("[shell]", "[bash]")
            .replace("extension = 'sh'", "extension = 'bash'");
        let languages = UserFile::parse(&text).unwrap().languages;
        let added = languages[Language::NUMBERED.len()..].iter();
        let extensions: Vec<_> = added.map(Language::extension).collect();
        assert_eq!(extensions, ["bash", "cs", "php", "ts"]);
    }

    #[test]
    fn file_with_windows_encoding_is_parsed_correctly() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = format!("\u{feff}{}", SHELL.replace('\n', "\r\n"));
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.into_bytes(), utf16] {
            std::fs::write(&file, bytes).unwrap();
            let read = UserFile::read(file.path()).unwrap();
            assert_eq!(read.definitions, UserFile::parse(SHELL).unwrap().definitions);
            assert_eq!(read.definitions["shell"].tags, ["shell", "sh"]);
        }
    }

    #[test]
    fn error_identifies_language_and_key() {
        for (from, to, expected) in [
            ("[shell]", "[cpp]", "language `cpp`: it is built in"),
            ("[shell]", "['a b']", "language `a b`: expected a name"),
            ("run = ['sh']", "", "language `shell`: `run` is missing"),
            ("run =", "runs =", "unknown field `runs`"),
            ("run =", "time_factor = nan\nrun =", "`time_factor` is NaN"),
            (
                "run =",
                "joined = { example = ':' }\nrun =",
                "`joined.compile` is missing",
            ),
            ("run =", "quotes = ['']\nrun =", "has an empty text"),
        ] {
            let error = UserFile::parse(&SHELL.replace(from, to)).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
