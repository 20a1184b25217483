//! Finds the validator or the grader of a Kattis package, which is a file or a directory in C, C++ or Python 3.

use roundhouse_proto::Language;
use roundhouse_proto::package::sources::{ProgramSources, SourceFiles, is_source};
use roundhouse_proto::package::{ValidatorConvention, ValidatorProgram};
use roundhouse_text::number::bytes;
use roundhouse_text::quote::quoted;

use crate::contest::Refusal;
use crate::contest::description::{Surroundings, is_python2, read_with_headers, unsupported};
use crate::contest::files::PackageFiles;

/// The maximum number of files in a validator, a grader, or the included code of one language.
const FILES_MAX: usize = 200;
/// The maximum size of those files together, in bytes.
pub(super) const SOURCES_BYTES_MAX: u64 = 4 << 20;
/// The languages of a package's own programs. If two have equally many files, the later one wins, as in problemtools.
const LANGUAGES: [Language; 3] = [Language::Python3, Language::C, Language::Cpp];

/// Reads the validator that consists of `paths`.
pub(super) fn read_validator(
    files: &PackageFiles,
    paths: &[&str],
    convention: ValidatorConvention,
    surroundings: Surroundings<'_>,
) -> Result<ValidatorProgram, Refusal> {
    let mut sources = read_program(files, paths, "validator", surroundings)?;
    let mut program = ValidatorProgram {
        convention,
        is_cpp: sources.toolchain() == Language::Cpp,
        is_interactive: false,
        source: String::new(),
        sources: None,
    };

    // Stored runs have the digest of the form with one source.
    let source_count = sources.files.keys().filter(|path| !is_package_mark(path)).count();
    if source_count == 1 && sources.language != Language::C {
        program.source = sources.files.remove(&sources.main).unwrap_or_default();
    } else {
        program.sources = Some(sources);
    }
    Ok(program)
}

/// Reads the program that consists of `paths`. Messages call it `role`.
pub(super) fn read_program(
    files: &PackageFiles,
    paths: &[&str],
    role: &str,
    surroundings: Surroundings<'_>,
) -> Result<ProgramSources, Refusal> {
    let Some(first) = paths.first() else {
        return Err(format!("its {role} is missing"));
    };
    if paths
        .iter()
        .any(|path| matches!(file_name(path), "build" | "run"))
    {
        return Err(unsupported(&format!("a {role} with a `build` or `run` script")));
    }

    let sources_in = |language| {
        paths
            .iter()
            .copied()
            .filter(move |path| is_source(language, path))
    };
    let language = LANGUAGES
        .into_iter()
        .max_by_key(|language| sources_in(*language).count())
        .expect("the list is not empty");
    let candidates = sources_in(language).filter(|path| !is_package_mark(path));
    let Some(main) = candidates.min_by_key(|path| !is_main(path)) else {
        return Err(format!(
            "its {role} is not in C, C++ or Python 3 (see {})",
            quoted(first)
        ));
    };

    let mut all_sources = LANGUAGES.into_iter().flat_map(sources_in);
    if let Some(other) =
        all_sources.find(|path| program_of(path) != program_of(main) && !is_package_mark(path))
    {
        return Err(format!(
            "it has more than one {role}: {} and {}",
            quoted(main),
            quoted(other)
        ));
    }

    let mut texts = SourceFiles::new();
    for path in sources_in(language) {
        let text = if language.is_python() {
            files.text(path)?
        } else {
            read_with_headers(files, path, surroundings)?
        };
        add_source(&mut texts, path, text)?;
    }
    if is_python2(&texts[main]) {
        return Err(format!("its {role} {} is in Python 2", quoted(main)));
    }

    Ok(ProgramSources {
        language,
        files: texts,
        main: main.to_owned(),
    })
}

/// Adds a file to a program, within the bounds.
pub(super) fn add_source(sources: &mut SourceFiles, path: &str, text: String) -> Result<(), Refusal> {
    sources.insert(path.to_owned(), text);

    let total_bytes: usize = sources.values().map(String::len).sum();
    if sources.len() > FILES_MAX || total_bytes as u64 > SOURCES_BYTES_MAX {
        return Err(format!(
            "the program with {} has more than {FILES_MAX} files, or more than {}",
            quoted(path),
            bytes(SOURCES_BYTES_MAX)
        ));
    }
    Ok(())
}

/// Whether a source's name says that its program starts there.
pub(super) fn is_main(path: &str) -> bool {
    let stem = file_stem(path);
    stem.eq_ignore_ascii_case("main") || stem == "__main__"
}

pub(super) fn file_stem(path: &str) -> &str {
    let name = file_name(path);
    name.split_once('.').map_or(name, |(stem, _)| stem)
}

fn file_name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

fn is_package_mark(path: &str) -> bool {
    file_name(path) == "__init__.py"
}

/// Returns the name of the program to which a file belongs. `output_validator/` is a program itself, and the other
/// directories hold programs.
fn program_of(path: &str) -> Option<&str> {
    let depth = usize::from(!path.starts_with("output_validator/"));
    path.split('/').nth(depth)
}
