//! Lists the files of `benchmarks/` for `src/benchmark/files.rs`, so that a new built-in benchmark needs no Rust code.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=benchmarks");

    let mut entries = Vec::new();
    for directory in fs::read_dir("benchmarks")? {
        let directory = directory?.path();
        for file in sources_in(&directory)? {
            entries.push(entry(&name(&directory), &file));
        }
    }
    entries.sort();

    let out = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    fs::write(out.join("benchmarks.rs"), format!("&[{}]", entries.join("\n")))
}

/// Returns the relative paths of the source files in a directory and its subdirectories.
fn sources_in(directory: &Path) -> io::Result<Vec<String>> {
    let mut sources = Vec::new();
    for child in fs::read_dir(directory).into_iter().flatten() {
        let child = child?.path();
        if child.is_dir() {
            let inner = sources_in(&child)?;
            sources.extend(inner.iter().map(|path| format!("{}/{path}", name(&child))));
        } else if is_source(&child) {
            sources.push(name(&child));
        }
    }
    Ok(sources)
}

fn is_source(file: &Path) -> bool {
    let extension = file.extension().unwrap_or_default();
    matches!(extension.to_str(), Some("toml" | "j2" | "py" | "txt"))
}

/// Returns the Rust code of a tuple with a file's directory, name and text.
fn entry(directory: &str, file: &str) -> String {
    let path = format!("/benchmarks/{directory}/{file}");
    let text = format!("include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), {path:?}))");
    format!("({directory:?}, {file:?}, {text}),")
}

fn name(path: &Path) -> String {
    path.file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}
