//! Reads `include/`, whose files become part of every submission, and decides which languages a package takes.
//!
//! A contestant names the submitted file as the included code expects. An answer has no name, so this module finds it.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::Language;
use roundhouse_proto::package::sources::{ANY_NAME, IncludedCode, LINKED_LANGUAGES, SourceFiles, is_source};
use roundhouse_text::quote::quoted;
use serde_json::Value;

use super::programs::{SOURCES_BYTES_MAX, add_source, file_stem, is_main};
use crate::contest::Refusal;
use crate::contest::description::{extension, words};
use crate::contest::files::PackageFiles;
use crate::contest::languages::{AllowedLanguages, AnswerRules, kattis_name};
use crate::packages::imported;

/// The files for every language.
const DEFAULT: &str = "include/default";
/// The extensions of files that only a compiler reads, apart from sources.
const HEADERS: [&str; 6] = ["h", "hh", "hpp", "hxx", "inc", "tcc"];
/// The maximum number of files that a sandbox puts beside a compiled program.
const DATA_FILES_MAX: usize = 16;
/// The words with which Python code runs a file of any name.
const LOADERS: [&str; 5] = ["runpy", "importlib", "subprocess", "__import__", "exec("];
/// The directory of the commands on Kattis's machines. A sandbox does not have them.
const COMMANDS: &str = "/usr/bin/";

/// Reads `include/` and the manifest's `languages`.
pub(super) fn read(files: &PackageFiles, manifest: &Value) -> Result<AnswerRules, Refusal> {
    let mut listed = words(&manifest["languages"]);
    if listed == ["all"] {
        listed.clear();
    }

    files.check_link("include")?;
    let mut directories = files.children("include");
    for name in &directories {
        files.check_link(&format!("include/{name}"))?;
    }

    directories.retain(|name| files.has_directory(&format!("include/{name}")));
    if directories.is_empty() {
        return Ok(AnswerRules {
            included: BTreeMap::new(),
            languages: (!listed.is_empty()).then(|| AllowedLanguages::new("languages", listed)),
        });
    }

    let has_code = |name: &str| directories.contains(&name) || files.has_directory(DEFAULT);
    // A language without included code is taken only if the manifest says so.
    let mut names: Vec<String> = listed.iter().filter(|name| !has_code(name)).cloned().collect();
    let mut included = BTreeMap::new();
    let mut obstacles = BTreeMap::new();
    for language in LINKED_LANGUAGES {
        let name = kattis_name(&language).to_owned();
        if !has_code(&name) || !(listed.is_empty() || listed.contains(&name)) {
            continue;
        }

        match read_language(files, language) {
            Ok(code) => {
                included.insert(language, code);
                names.push(name);
            }
            Err(why) => _ = obstacles.insert(name, why),
        }
    }

    if names.is_empty() {
        let unknown = || "its `include/` has no code in C, C++, Go, Java, Python 3 or Rust".to_owned();
        return Err(obstacles.into_values().next().unwrap_or_else(unknown));
    }

    let origin = if listed.is_empty() {
        "include/"
    } else {
        "languages"
    };
    let mut languages = AllowedLanguages::new(origin, names);
    languages.obstacles = obstacles;
    Ok(AnswerRules {
        included,
        languages: Some(languages),
    })
}

fn read_language(files: &PackageFiles, language: Language) -> Result<IncludedCode, Refusal> {
    let own_directory = format!("include/{}", kattis_name(&language));
    let mut texts = SourceFiles::new();
    for directory in [DEFAULT, &own_directory] {
        for path in files
            .below(directory)
            .filter(|path| !path.contains("/__pycache__/"))
        {
            let name = &path[directory.len() + 1..];
            add_source(&mut texts, name, read_file(files, path)?)?;
        }
    }

    // A Python program has all of its files while it runs.
    let is_data = |name: &&String| !language.is_python() && !is_code(name);
    let data: Vec<String> = texts.keys().filter(is_data).cloned().collect();
    if data.len() > DATA_FILES_MAX || data.iter().any(|name| name.contains('/')) {
        return Err(format!(
            "its `include/` has data files in a subdirectory, or more than {DATA_FILES_MAX} of them"
        ));
    }

    let main = main_file(language, &texts);
    let name = match main {
        Some(main) if language.is_python() => python_module(files, &texts, main)?,
        Some(main) if language == Language::Rust => rust_module(&texts, main)?,
        Some(_) | None => ANY_NAME,
    };
    Ok(IncludedCode {
        answer: format!("{name}.{}", language.extension()),
        main: main.map(str::to_owned),
        files: texts,
        data,
    })
}

fn read_file(files: &PackageFiles, path: &str) -> Result<String, Refusal> {
    if is_code(path) {
        return read_code(files, path);
    }

    let content = files.read(path, SOURCES_BYTES_MAX)?;
    String::from_utf8(content).map_err(|_| format!("{} is not a text in UTF-8", quoted(path)))
}

/// Reads a source, unless it would make every answer crash.
fn read_code(files: &PackageFiles, path: &str) -> Result<String, Refusal> {
    let text = files.text(path)?;

    let mut mentions = text.match_indices(COMMANDS);
    if mentions.any(|(start, _)| text[..start].ends_with(['"', '\''])) {
        return Err(format!(
            "{} starts a command in `{COMMANDS}`, which the sandbox does not have",
            quoted(path)
        ));
    }
    Ok(text)
}

fn is_code(path: &str) -> bool {
    HEADERS.contains(&extension(path)) || LINKED_LANGUAGES.iter().any(|language| is_source(*language, path))
}

/// Returns the included file with which a program starts. Older packages do not call it `main`.
fn main_file(language: Language, texts: &SourceFiles) -> Option<&str> {
    let sources = || texts.iter().filter(|(path, _)| is_source(language, path));
    let is_driver = |path: &str, text: &str| match language {
        Language::Java => text.contains("void main"),
        Language::Rust => text.contains("fn main"),
        // A `grader.py` that imports no answer is a library.
        _ => language.is_python() && file_stem(path) == "grader" && !missing_imports(texts, text).is_empty(),
    };

    let named_main = sources().find(|(path, _)| is_main(path));
    let (path, _) = named_main.or_else(|| sources().find(|(path, text)| is_driver(path, text)))?;
    Some(path)
}

/// Returns the name under which included Python code imports the answer.
fn python_module<'t>(files: &PackageFiles, texts: &'t SourceFiles, main: &str) -> Result<&'t str, Refusal> {
    let imports: BTreeSet<&str> = texts
        .values()
        .flat_map(|text| missing_imports(texts, text))
        .collect();

    // The package's submissions and templates tell the answer from a library.
    let examples = files.below("submissions").chain(files.below("attachments"));
    let mut example_names = examples.filter(|path| extension(path) == "py").map(file_stem);
    if let Some(name) = example_names.find_map(|name| imports.get(name)) {
        return Ok(name);
    }
    if LOADERS.iter().any(|word| texts[main].contains(word)) {
        return Ok(ANY_NAME);
    }
    only_name(&imports, main)
}

/// Returns the modules that `text` imports, and that are neither included nor well known.
fn missing_imports<'t>(texts: &SourceFiles, text: &'t str) -> BTreeSet<&'t str> {
    let mut names = imported(text);
    names.retain(|name| !has_module(texts, name));
    names
}

/// Returns the module that included Rust code declares, and that has no file.
fn rust_module<'t>(texts: &'t SourceFiles, main: &str) -> Result<&'t str, Refusal> {
    let declared = texts[main].lines().filter_map(|line| {
        let rest = line.trim().trim_start_matches("pub ").strip_prefix("mod ")?;
        let (name, _) = rest.split_once(';')?;
        Some(name.trim())
    });
    let missing = declared.filter(|name| !has_module(texts, name)).collect();
    only_name(&missing, main)
}

fn has_module(texts: &SourceFiles, name: &str) -> bool {
    let mut parts = texts
        .keys()
        .filter(|path| is_code(path))
        .flat_map(|path| path.split('/'));
    parts.any(|part| file_stem(part) == name)
}

fn only_name<'t>(names: &BTreeSet<&'t str>, main: &str) -> Result<&'t str, Refusal> {
    match names.first() {
        Some(name) if names.len() == 1 => Ok(name),
        Some(_) | None => Err(format!(
            "its included {} does not show which file name a submission must have",
            quoted(main)
        )),
    }
}
