//! `coordinator fetch RUN`: downloads a run directory, or all those of an experiment.
//!
//! Files are staged in a hidden directory until the download is complete. [`place`] then renames that directory, or
//! merges the files into an earlier download of the same run. What that earlier download already has is not sent again.

mod experiment;
pub mod place;

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::Args;
use roundhouse_runtime::access::CoordinatorArgs;
use roundhouse_text::run_id::brief;

use crate::client::CoordinatorConnection;
use crate::client::find::{LastRun, candidates, pick};
use crate::client::run_files::fetch_all;
use crate::client::seen::SeenRun;
use crate::console::messages::{hint, note, warning};
use crate::console::table::print;
use crate::console::warnings;
use crate::request::DEFAULT_OUTPUT_DIR;
use crate::saved::runs::terms::{self, TERMS_FILE};
use place::PlacementOutcome;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::shell::shell_word;
use roundhouse_results::files::recording;
use roundhouse_results::files::results_copy::ResultsCopy;
use roundhouse_results::files::run_dir::name;
use roundhouse_results::files::stage;
use roundhouse_results::files::summary::SUMMARY_FILE;

/// Arguments of `coordinator fetch`.
#[derive(Debug, Args)]
pub struct FetchArgs {
    /// The run (an id, an id prefix, a run directory, or `last`), or the name of an experiment
    #[arg(value_name = "RUN")]
    pub run: String,
    /// Directory to download into; the run or the experiment keeps its name
    #[arg(
        long,
        value_name = "DIR",
        env = "ROUNDHOUSE_OUTPUT_DIR",
        default_value = DEFAULT_OUTPUT_DIR
    )]
    pub output_dir: PathBuf,
    /// Also save all model answers to this file, for replay with `--model recorded:FILE`
    #[arg(long, value_name = "FILE")]
    pub record: Option<PathBuf>,
    /// Abort if a run directory is larger than this
    #[arg(long, value_name = "BYTES", default_value_t = 64 << 30)]
    pub bytes_max: u64,
    #[command(flatten)]
    at: CoordinatorArgs,
}

/// Downloads the run directory, and saves the summary in the working directory.
pub async fn run(args: &FetchArgs) -> anyhow::Result<()> {
    if let Some(file) = &args.record {
        recording::check(file)?;
    }

    let client = CoordinatorConnection::new(&args.at.options())?;
    let working_dir = std::env::current_dir().context("find the working directory")?;
    let list = candidates(&client, &args.run).await?;
    let run = match pick(&args.run, &list, LastRun::OwnOrAnyones) {
        Ok(run) => run,
        Err(error) => {
            let runs = list.named(&args.run);
            if runs.is_empty() {
                return Err(error.into());
            }
            return experiment::fetch(&client, args, &runs, &working_dir).await;
        }
    };

    let run_dir = fetch_into(&client, run, &args.output_dir, args.bytes_max, &working_dir).await?;

    if let Some(file) = &args.record {
        crate::console::messages::recorded(recording::write(&run_dir, file)?, file);
    }
    Ok(())
}

async fn fetch_into(
    client: &CoordinatorConnection,
    run: &SeenRun,
    output_dir: &Path,
    bytes_max: u64,
    working_dir: &Path,
) -> anyhow::Result<PathBuf> {
    let download = download(client, run, output_dir, bytes_max).await?;
    let path = download.path;

    print(&format!("{}\n", path.display()))?;
    let files = counted(download.files, "file");
    let bytes = download.bytes;
    match download.placed {
        PlacementOutcome::New => note!("{files}, {bytes} bytes"),
        PlacementOutcome::Updated if download.files == 0 => note!("the earlier copy is up to date"),
        PlacementOutcome::Updated => note!("{files}, {bytes} bytes; updated the earlier copy"),
        PlacementOutcome::Own => note!("this is the coordinator's own run directory; nothing to download"),
        PlacementOutcome::Outdated => {
            note!(
                "the run is still in progress, and the coordinator may be writing to this directory, so it is not updated"
            );
            hint!("fetch the run again when it has finished, or choose another `--output-dir`");
            return Ok(path);
        }
    }

    keep_terms(run, &path, working_dir);

    if stage::read(&path).is_some() {
        note!("a later stage has no score, so its summary is not saved in the working directory");
    } else if path.join(SUMMARY_FILE).exists() {
        let copy = ResultsCopy::new(working_dir.to_owned());
        copy.write_from(&path);
        if let Some(copy) = crate::console::messages::name_of_copy(&copy) {
            note!("summary saved to `{copy}`");
        }
    } else {
        note!("the run has no summary yet");
    }

    if let Some(part) = &run.experiment {
        let command = client.command(&format!("fetch {}", shell_word(&part.name)));
        hint!("download its whole experiment with `{command}`");
    }
    warnings::print_caveats(&format!("run {}", brief(run.run)), &path);
    if !run.state.is_at_rest() {
        note!("the run is still in progress; fetch it again when it has finished");
    }
    Ok(path)
}

/// Where a run's files are now, and how many of them were sent.
struct RunDownload {
    path: PathBuf,
    placed: PlacementOutcome,
    files: u64,
    bytes: u64,
}

/// Downloads the files of `run` that `output_dir` lacks.
async fn download(
    client: &CoordinatorConnection,
    run: &SeenRun,
    output_dir: &Path,
    bytes_max: u64,
) -> anyhow::Result<RunDownload> {
    let name = dir_name(run);
    let usual = output_dir.join(&name);
    if place::is_original(&usual, Path::new(&run.dir)) {
        return Ok(RunDownload {
            path: usual,
            placed: PlacementOutcome::Own,
            files: 0,
            bytes: 0,
        });
    }

    let copy = place::find_copy(output_dir, &name, run.run);
    let incoming = fetch_all(client, run.run, output_dir, copy.as_deref(), bytes_max).await?;
    // An experiment's other runs are still worth fetching.
    if incoming.files == 0 && copy.is_none() && run.experiment.is_none() {
        bail!("run {} has no files yet", brief(run.run));
    }

    let (path, placed) = place::place(&incoming, copy.as_deref(), output_dir, &name, run)?;
    Ok(RunDownload {
        path,
        placed,
        files: incoming.files,
        bytes: incoming.bytes,
    })
}

/// Gives the run in `run_dir` the terms that a waiting command has saved, unless the coordinator has concluded it.
fn keep_terms(run: &SeenRun, run_dir: &Path, working_dir: &Path) {
    if run.comparison().is_none()
        && let Some(saved) = terms::read(&working_dir.join(format!("{}.{TERMS_FILE}", brief(run.run))))
        && let Err(error) = terms::write(&run_dir.join(TERMS_FILE), &saved)
    {
        warning!("the run lacks the prices and the number of methods of its conclusion: {error:#}");
    }
}

/// Returns the name of the run directory. If that name is invalid, derives one from the run id instead.
fn dir_name(run: &SeenRun) -> String {
    let name = run.dir_name();
    match name::check(name) {
        Ok(()) => name.to_owned(),
        Err(_) => format!("run_{}", brief(run.run)),
    }
}

#[cfg(test)]
mod tests;
