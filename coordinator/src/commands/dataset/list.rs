//! `coordinator dataset list`: lists the built-in benchmarks and their variants, without using the network.

use std::path::PathBuf;

use clap::Args;
use roundhouse_dataset::Benchmark;
use roundhouse_text::number::{bytes, thousands};
use serde::Serialize;

use crate::console::messages::{hint, in_backticks, note};
use crate::console::table::{print, print_json, table};
use crate::data::hub::{Hub, RemoteSource};
use crate::spec::benchmark::{BenchmarkChoice, DataLocation};

/// Arguments of `coordinator dataset list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// Print JSON, which adds sources, citations, warnings and the paths of downloaded files
    #[arg(long)]
    json: bool,
}

/// The output of `--json`.
#[derive(Serialize)]
struct BenchmarkList {
    benchmarks: Vec<ListedBenchmark>,
}

#[derive(Serialize)]
struct ListedBenchmark {
    name: &'static str,
    title: &'static str,
    license: Option<&'static str>,
    citation: Option<&'static str>,
    variants: Vec<ListedVariant>,
}

#[derive(Serialize)]
struct ListedVariant {
    name: &'static str,
    about: &'static str,
    default: bool,
    problems: Option<u32>,
    since: Option<String>,
    until: Option<String>,
    bytes: Option<u64>,
    /// `REPOSITORY@REVISION`, or a URL.
    source: String,
    warning: Option<&'static str>,
    downloaded: bool,
    /// The paths of the data files. Empty unless all of them have been downloaded.
    files: Vec<String>,
}

/// Prints the list.
pub fn run(args: &ListArgs) -> anyhow::Result<()> {
    let hub = Hub::from_environment();
    let benchmarks: Vec<ListedBenchmark> = Benchmark::built_in()
        .map(|benchmark| listed(benchmark, &hub))
        .collect();
    if args.json {
        return print_json(&BenchmarkList { benchmarks });
    }

    let mut rows = Vec::new();
    for benchmark in &benchmarks {
        rows.extend(benchmark.variants.iter().map(|variant| row(benchmark, variant)));
    }
    print(&table(
        ["BENCHMARK", "PROBLEMS", "SIZE", "LICENCE", "DOWNLOADED", "ABOUT"],
        &rows,
    ))?;

    hint!(
        "run one with `coordinator run --benchmark NAME:VARIANT`; without a variant, you get the one with `*`. Downloads go \
         to `{}`",
        hub.cache.display()
    );
    let package_formats = Benchmark::built_in()
        .filter(|benchmark| benchmark.layouts()[0].packages.is_some())
        .map(|benchmark| benchmark.name.as_str());
    note!(
        "for contest packages, choose one of {}, and name your download with `--problems`",
        in_backticks(package_formats)
    );

    let extended = Benchmark::built_in()
        .filter(|benchmark| !benchmark.is_recognised() && benchmark.layouts()[0].packages.is_none())
        .map(|benchmark| benchmark.name.as_str());
    note!(
        "for a paper's file with extended tests, choose {}, and name it with `--problems`",
        in_backticks(extended)
    );
    Ok(())
}

fn row(benchmark: &ListedBenchmark, variant: &ListedVariant) -> [String; 6] {
    let unknown = || "?".to_owned();
    let mark = if variant.default { " *" } else { "" };
    let downloaded = if variant.downloaded { "yes" } else { "no" };

    [
        format!("{}:{}{mark}", benchmark.name, variant.name),
        variant
            .problems
            .map_or_else(unknown, |problems| thousands(problems.into())),
        variant.bytes.map_or_else(unknown, bytes),
        benchmark.license.map_or_else(unknown, str::to_owned),
        downloaded.to_owned(),
        variant.about.to_owned(),
    ]
}

fn listed(benchmark: &'static Benchmark, hub: &Hub) -> ListedBenchmark {
    let choice = BenchmarkChoice::built_in(benchmark);
    let default = choice.variant(hub).map(|(name, _)| name);

    let variants = benchmark.variants.iter().filter_map(|(name, variant)| {
        let DataLocation::Remote(source) = choice.place(variant) else {
            return None;
        };
        let files: Vec<PathBuf> = hub.cached(source).unwrap_or_default();
        Some(ListedVariant {
            name,
            about: &variant.about,
            default: default == Some(name),
            problems: variant.problems,
            since: variant.since.map(|day| day.to_string()),
            until: variant.until.map(|day| day.to_string()),
            bytes: variant.bytes,
            source: match source {
                RemoteSource::Repository { name, revision, .. } => format!("{name}@{revision}"),
                RemoteSource::Url { url, .. } => url.to_owned(),
            },
            warning: variant.warning.as_deref(),
            downloaded: !files.is_empty(),
            files: files.iter().map(|file| file.display().to_string()).collect(),
        })
    });

    ListedBenchmark {
        name: &benchmark.name,
        title: &benchmark.title,
        license: benchmark.license.as_deref(),
        citation: benchmark.citation.as_deref(),
        variants: variants.collect(),
    }
}
