//! Programs of several files: an answer with the code that its package includes, or a package's validator or grader.
//!
//! Python's files become one script, which unpacks them in the sandbox. A compiler gets the files below `src/`.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use roundhouse_proto::package::sources::{IncludedCode, ProgramSources, SourceFiles, is_source};
use roundhouse_proto::{Digest, Language};
use serde_json::json;

use crate::language::{file_and_main_class, script_argv};
use crate::sandboxes::files::ProgramFiles;
use crate::sandboxes::runner::{ProgramText, RunError, unjudged};

const LINK: &str = include_str!("linked/link.sh");
const LAUNCHER: &str = include_str!("linked/launcher.py");
/// The status with which [`LINK`] says that the package's own sources do not compile.
pub(super) const PACKAGE_AT_FAULT: i32 = 70;

/// A program of several files that is ready to be built.
#[derive(Debug)]
pub(crate) struct LinkedProgram {
    /// The script of a Python program. Empty in other languages.
    pub(super) script: Vec<u8>,
    /// The command that builds a program in any language but `python3`.
    pub(super) build_argv: Vec<String>,
    pub(super) files: ProgramFiles,
    /// A digest of all of the above.
    pub(super) digest: Digest,
    /// The files beside the running program.
    pub(super) data: SourceFiles,
    /// The arguments of the running program.
    pub(crate) arguments: Vec<String>,
}

impl LinkedProgram {
    /// Prepares a validator or a grader.
    pub(crate) fn from_sources(sources: &ProgramSources) -> Self {
        Self::new(sources.language, &sources.files, None, &placed(&sources.main))
    }

    /// Adds a package's code to an answer.
    pub(crate) fn for_answer(answer: &[u8], language: Language, included: &IncludedCode) -> Self {
        let mut name = included.answer.clone();
        let mut entry = placed(included.main.as_ref().unwrap_or(&name));

        if language == Language::Java {
            let answer_text = String::from_utf8_lossy(answer);
            let [public_class, _] = file_and_main_class(&answer_text);
            let required_name = format!("{public_class}.java");
            if !included.files.contains_key(&required_name) {
                name = required_name;
            }

            let main_text = included.main.as_ref().and_then(|main| included.files.get(main));
            [_, entry] = file_and_main_class(main_text.map_or(&*answer_text, String::as_str));
        }

        let mut data = included.files.clone();
        data.retain(|path, _| included.data.contains(path));
        Self {
            data,
            ..Self::new(language, &included.files, Some((&name, answer)), &entry)
        }
    }

    /// `answer` is a file's name with its content. `entry` is the path of the main file, or Java's main class.
    fn new(language: Language, own_files: &SourceFiles, answer: Option<(&str, &[u8])>, entry: &str) -> Self {
        let contents = own_files
            .iter()
            .map(|(path, text)| (path.as_str(), text.as_bytes()));
        let given = contents
            .chain(answer)
            .map(|(path, text)| (placed(path), text.to_vec()));
        let files = ProgramFiles {
            given: given.collect(),
            ..ProgramFiles::default()
        };

        let answer_path = answer.map(|(name, _)| placed(name)).unwrap_or_default();
        let own_sources = own_files.keys().filter(|path| is_source(language, path));
        let mut build_argv = script_argv(&language.definition().with_functions(LINK));
        build_argv.extend([language.to_string(), answer_path, entry.to_owned()]);
        build_argv.extend(own_sources.map(|path| placed(path)));

        let script = if language.is_python() {
            python_script(&files, entry)
        } else {
            Vec::new()
        };
        Self {
            digest: Digest::compute(format!("{} {build_argv:?}", files.digest()).as_bytes()),
            script,
            build_argv,
            files,
            data: SourceFiles::new(),
            arguments: Vec::new(),
        }
    }

    /// Returns what a Python interpreter runs.
    pub(super) fn text(&self) -> ProgramText<'_> {
        ProgramText {
            digest: self.digest,
            bytes: &self.script,
        }
    }

    /// Returns each Python file with its path.
    pub(super) fn python_files(&self) -> impl Iterator<Item = (&str, ProgramText<'_>)> {
        let files = self.files.given.iter();
        files
            .filter(|(path, _)| is_source(Language::Python3, path))
            .map(|(path, bytes)| {
                let digest = Digest::compute(bytes);
                (path.as_str(), ProgramText { digest, bytes })
            })
    }
}

/// Returns the infrastructure error for a package whose own sources the compiler rejects with `message`.
pub(super) fn package_fault(message: &str) -> RunError {
    let message = message.trim_end();
    unjudged(format!("the package's own code does not compile: {message}"))
}

/// Returns a file's path in the sandbox, where it can be taken neither for an option nor for a file of the judge.
fn placed(path: &str) -> String {
    format!("src/{path}")
}

fn python_script(files: &ProgramFiles, main: &str) -> Vec<u8> {
    let encoded: BTreeMap<&String, String> = files
        .given
        .iter()
        .map(|(path, content)| (path, STANDARD.encode(content)))
        .collect();

    // Python reads JSON's strings and objects as its own.
    format!("{LAUNCHER}\n\nlaunch({}, {})\n", json!(main), json!(encoded)).into_bytes()
}
