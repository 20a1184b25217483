//! `coordinator export RUN_DIR`: writes the results of a run in the format of another tool.

use std::fs;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Context;
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use roundhouse_results::output::export::{ExportFormat, ExportRequest, export};
use strum::VariantNames;

use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::{note, warning};
use crate::console::table::print_bytes;
use crate::run_search::one_run;

/// Arguments of `coordinator export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// The run directory
    #[arg(value_name = "RUN_DIR")]
    run_dir: PathBuf,
    /// Output format: `samples` (for human-eval and EvalPlus), `csv` or `parquet` (one row per sample), `inspect` (for
    /// `inspect view`), or `every-eval-ever`
    #[arg(long, value_name = "FORMAT", value_parser = export_format(), hide_possible_values = true)]
    to: ExportFormat,
    /// Output file, or a directory in which to create it under the name that the target tool expects [default: standard
    /// output]
    #[arg(long, short, value_name = "FILE|DIR/")]
    output: Option<PathBuf>,
    /// The organisation that made the model, for `every-eval-ever` [default: inferred from the model name]
    #[arg(long, value_name = "NAME")]
    developer: Option<String>,
}

/// Returns the argument parser for an export format.
fn export_format() -> impl TypedValueParser<Value = ExportFormat> {
    PossibleValuesParser::new(ExportFormat::VARIANTS)
        .map(|name| name.parse().expect("it is the name of a format"))
}

/// Writes the exported file, plus a companion file if the format has one.
pub fn run(args: &ExportArgs) -> anyhow::Result<()> {
    let run_dir = one_run(&args.run_dir)?;

    let output = args.output.as_deref();
    if let Some(path) = output
        && path.extension().is_some_and(|ending| ending == "eval")
        && !path.is_dir()
    {
        return Err(
            usage("Inspect takes a file named `.eval` for a ZIP archive, and no export is one").hint(
                "use `--to inspect` with a name that ends in `.json`; `inspect log convert` makes an \
                 `.eval` file of it",
            ),
        );
    }

    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let request = ExportRequest {
        format: args.to,
        now_s: now.as_secs(),
        developer: args.developer.as_deref(),
    };
    let exported = export(&run_dir, request)?;
    for text in &exported.warnings {
        warning!("{text}");
    }

    let Some(output) = output else {
        if exported.second.is_some() {
            return Err(usage("this format has two files")
                .hint("name the first one with `--output FILE`, or their directory with `--output DIR/`"));
        }
        return print_bytes(&exported.main);
    };

    let is_directory = output.is_dir() || output.as_os_str().as_encoded_bytes().ends_with(b"/");
    let path = if is_directory {
        output.join(&exported.path)
    } else {
        output.to_owned()
    };
    if is_directory && let Some(dir) = path.parent() {
        fs::create_dir_all(dir).with_context(|| format!("create `{}`", dir.display()))?;
    }

    let mut files = Vec::new();
    if let Some((ending, bytes)) = exported.second {
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        files.push((path.with_file_name(format!("{stem}{ending}")), bytes));
    }
    files.push((path, exported.main));

    for (path, bytes) in files {
        fs::write(&path, bytes).with_context(|| format!("write `{}`", path.display()))?;
        if is_directory {
            note!("wrote `{}`", path.display());
        }
    }
    Ok(())
}
