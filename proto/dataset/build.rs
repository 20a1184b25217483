//! Lists the files of `benchmarks/` for `src/benchmark/files.rs`, so that a new built-in benchmark needs no Rust code.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=benchmarks");
    let mut entries = Vec::new();
    for directory in fs::read_dir("benchmarks")? {
        let directory = directory?.path();
        for file in fs::read_dir(&directory).into_iter().flatten() {
            let file = file?.path();
            let is_source = |ending| file.extension() == Some(ending);
            if ["toml", "j2", "py", "txt"]
                .map(AsRef::as_ref)
                .into_iter()
                .any(is_source)
            {
                let [directory, file] = [&directory, &file].map(|path| name(path));
                let path = format!("/benchmarks/{directory}/{file}");
                let text = format!("include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), {path:?}))");
                entries.push(format!("({directory:?}, {file:?}, {text}),"));
            }
        }
    }
    entries.sort();
    let out = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    fs::write(out.join("benchmarks.rs"), format!("&[{}]", entries.join("\n")))
}

fn name(path: &Path) -> String {
    path.file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}
