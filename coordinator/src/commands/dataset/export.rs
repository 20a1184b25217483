//! `coordinator dataset export`: writes a built-in benchmark to a directory, as a starting point for a custom
//! benchmark.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;

use anyhow::{Context as _, bail};
use clap::Args;
use roundhouse_dataset::Benchmark;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::shell::shell_path;

use crate::console::messages::hint;
use crate::console::table::print;
use crate::spec::benchmark::{split, unknown};

/// Arguments of `coordinator dataset export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// A built-in benchmark (see `coordinator dataset list`); all of its variants are exported
    name: String,
    /// Directory for `benchmark.toml` and its files; existing files are never overwritten
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

/// Writes the files, and prints their paths.
pub fn run(args: &ExportArgs) -> anyhow::Result<()> {
    let (name, _) = split(&args.name);
    let benchmark = Benchmark::named(name).ok_or_else(|| unknown(name))?;

    let directory = &args.directory;
    let files = benchmark
        .files()
        .iter()
        .map(|(name, text)| (directory.join(name), text));
    if let Some((path, _)) = files.clone().find(|(path, _)| path.symlink_metadata().is_ok()) {
        bail!(
            Diagnostic::new(format!(
                "`{}` exists already; nothing was written",
                path.display()
            ))
            .hint("choose another directory")
        );
    }

    for (path, text) in files {
        let parent = path.parent().unwrap_or(directory);
        fs::create_dir_all(parent).with_context(|| format!("create `{}`", parent.display()))?;
        File::create_new(&path)
            .and_then(|mut file| file.write_all(text.as_bytes()))
            .with_context(|| format!("write `{}`", path.display()))?;
        print(&format!("{}\n", path.display()))?;
    }

    // Make sure the path contains a slash, so that it cannot be mistaken for a built-in benchmark's name.
    let directory = shell_path(&PathBuf::from(".").join(directory));
    hint!("edit the files, then check them with `coordinator dataset show {directory}`");
    Ok(())
}
