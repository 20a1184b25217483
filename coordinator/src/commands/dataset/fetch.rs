//! `coordinator dataset fetch`: downloads the data of a benchmark into the cache, and copies it to a directory.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_storage::new_file::NewFile;

use crate::console::exit_code::usage;
use crate::console::messages::{note, printing};
use crate::console::table::print;
use crate::data::hub::{DataFile, Hub, remember};
use crate::spec::benchmark::{BenchmarkChoice, DataLocation};

/// Arguments of `coordinator dataset fetch`.
#[derive(Debug, Args)]
#[command(after_help = "\
Prints the paths of the files. `run --benchmark` downloads its data automatically; use this command to prepare for \
offline use, or to get files for `--problems`.")]
pub struct FetchArgs {
    /// A built-in benchmark (see `coordinator dataset list`) or a benchmark directory, optionally followed by
    /// `:VARIANT`
    #[arg(value_name = "BENCHMARK", required_unless_present = "benchmark")]
    dataset: Option<String>,
    /// The benchmark, as an alternative to the positional argument
    #[arg(long, value_name = "NAME[:VARIANT]|DIR", conflicts_with = "dataset")]
    benchmark: Option<String>,
    /// The variant to download, such as `test`, `valid` or `train` for `code_contests`
    #[arg(long, value_name = "VARIANT")]
    split: Option<String>,
    /// Also download the sentences of this published wording, such as `official`, into the cache
    #[arg(long, value_name = "NAME")]
    wording: Option<String>,
    /// Directory to save the files in
    #[arg(long, value_name = "DIR", default_value = "./Datasets")]
    output: PathBuf,
    /// Download only to the cache that `--benchmark` reads, without copying to `--output`
    #[arg(long, conflicts_with = "output")]
    cache_only: bool,
    /// URL of the Hugging Face hub; your token is sent nowhere else [default: HF_ENDPOINT, or `https://huggingface.co`]
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
}

/// Downloads the data of a benchmark.
pub fn run(args: &FetchArgs) -> anyhow::Result<()> {
    let named = args.dataset.as_deref().or(args.benchmark.as_deref());
    let mut choice = printing(|messages| BenchmarkChoice::parse(named.unwrap_or_default(), messages))?;
    if let Some(variant) = &args.split {
        choice = choice.with_variant(variant)?;
    }
    let mut hub = Hub::from_environment();
    if let Some(endpoint) = &args.endpoint {
        hub.endpoint.clone_from(endpoint);
    }

    if let Some(wording) = &args.wording {
        for path in choice.fetch_wording(wording, &hub)? {
            note!("the wording `{wording}` has its file at `{}`", path.display());
        }
    }

    let (name, variant) = printing(|messages| choice.announce_variant(&hub, messages))?;
    let title = format!("`{}:{name}`", choice.name());
    let DataLocation::Remote(source) = choice.place(variant) else {
        if args.wording.is_some() {
            return Ok(());
        }
        return Err(usage(format!(
            "{title} has its files in its own directory; there is nothing to download"
        )));
    };

    // Fall back to a temporary cache for users without a home directory, as is common in containers.
    let mut temporary = None;
    if !args.cache_only && fs::create_dir_all(&hub.cache).is_err() {
        create(&args.output)?;
        let created = tempfile::tempdir_in(&args.output).context("create a temporary directory")?;
        let dir = temporary.insert(created).path();
        hub.cache = dir.join("hub");
        hub.assets = dir.join("assets");
    }

    let files = printing(|messages| choice.locate(&hub, variant, source, messages))?;
    let paths = if args.cache_only {
        hub.download(&title, files.iter())?;
        files.iter().map(DataFile::path).collect()
    } else {
        let names: Vec<&str> = files.iter().map(|file| file.name.as_str()).collect();
        let paths = target_paths(&args.output, &format!("{}-{name}", choice.benchmark.name), &names);
        copy(&hub, &title, files.iter().zip(&paths))?;
        paths
    };
    remember(&files);

    for path in paths {
        print(&format!("{}\n", path.display()))?;
    }
    Ok(())
}

/// Copies each file to its target path, unless an identical file already exists there.
fn copy<'f>(
    hub: &Hub,
    title: &str,
    files: impl Iterator<Item = (&'f DataFile, &'f PathBuf)>,
) -> anyhow::Result<()> {
    let mut missing = Vec::new();
    for (file, path) in files {
        if file.checksum.matches_file(path) {
            note!("`{}` is already downloaded and verified", path.display());
        } else if path.exists() {
            bail!(
                Diagnostic::new(format!(
                    "`{}` exists, but is not the file `{}` of {title}",
                    path.display(),
                    file.name
                ))
                .hint("move it away, or choose another directory with `--output`")
            );
        } else {
            create(path.parent().unwrap_or(path))?;
            missing.push((file, path));
        }
    }

    hub.download(title, missing.iter().map(|(file, _)| *file))?;
    for (file, path) in missing {
        let copied = NewFile::create(path).and_then(|mut new| {
            std::io::copy(&mut File::open(file.path())?, &mut new)?;
            new.finish()
        });
        copied.with_context(|| format!("write `{}`", path.display()))?;
    }
    Ok(())
}

fn create(directory: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(directory).with_context(|| format!("create `{}`", directory.display()))
}

/// Returns the target path of each file. A single file is named `stem`, plus its extension. Multiple files keep their
/// names and go in a directory named `stem`.
fn target_paths(output: &Path, stem: &str, names: &[&str]) -> Vec<PathBuf> {
    if let [only] = names {
        let name = only.rsplit('/').next().unwrap_or(only);
        let ending = name.find('.').map_or("", |dot| &name[dot..]);
        return vec![output.join(format!("{stem}{ending}"))];
    }

    let common_parent = names
        .first()
        .into_iter()
        .flat_map(|name| Path::new(name).ancestors().skip(1))
        .find(|parent| names.iter().all(|name| Path::new(name).starts_with(parent)))
        .unwrap_or(Path::new(""));
    names
        .iter()
        .filter_map(|name| Path::new(name).strip_prefix(common_parent).ok())
        .map(|name| output.join(stem).join(name))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_paths_depend_on_file_count() {
        for (names, expected) in [
            (&["data/test-0.parquet"][..], &["out/b-v.parquet"][..]),
            (&["Plus.jsonl.gz"], &["out/b-v.jsonl.gz"]),
            (
                &["data/0.parquet", "data/1.parquet"],
                &["out/b-v/0.parquet", "out/b-v/1.parquet"],
            ),
            (
                &["d/en/t.json", "d/zh/t.json"],
                &["out/b-v/en/t.json", "out/b-v/zh/t.json"],
            ),
        ] {
            let expected: Vec<&Path> = expected.iter().map(Path::new).collect();
            assert_eq!(target_paths(Path::new("out"), "b-v", names), expected);
        }
    }
}
