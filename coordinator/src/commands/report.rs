//! `coordinator report RUN_DIR`: regenerates a run's reports from its stored state. The new reports are identical to
//! the originals. If the state cannot be opened, only REPORT.txt is regenerated, using summary.json. Nothing
//! is written if the files are current.

use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use clap::Args;
use roundhouse_core::run::{ReportLanguage, RunFileSet};
use roundhouse_core::views::status::RunState;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_results::files::run_dir::name::HTML_REPORT_FILE;
use roundhouse_results::files::run_dir::{ProblemReader, RunDir};
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::output::pages::report as html;
use roundhouse_results::output::readable::{REPORT_FILE, report_of_bytes};
use roundhouse_server::PersistentState;
use roundhouse_server::driver::CoreClock;
use roundhouse_storage::data_dir::{STATE_DIR, state_dir_of};
use roundhouse_storage::disk::if_found;
use roundhouse_storage::store::StoreError;

use crate::console::messages::{note, warning};
use crate::console::table::print;
use crate::run_search::one_run;
use crate::saved::runs::{problem_files, read_results, read_summary};

/// Arguments of `coordinator report`.
#[derive(Debug, Args)]
pub struct ReportArgs {
    /// The run directory
    #[arg(value_name = "RUN_DIR")]
    pub run_dir: PathBuf,
    /// Also write REPORT.html, a single file with scores, plots, problems and failure details
    #[arg(long)]
    pub html: bool,
    /// Also write the directory of each sample, for a run that was started with `--files summary`
    #[arg(long, value_name = "all", value_parser = ["all"], hide_possible_values = true)]
    pub files: Option<String>,
    /// Language of the printed report and of REPORT.html [default: the run's language]
    #[arg(long, value_name = "zh|en")]
    pub lang: Option<ReportLanguage>,
}

/// Writes the reports and prints REPORT.txt.
pub fn run(args: &ReportArgs) -> anyhow::Result<()> {
    let run_dir = one_run(&args.run_dir)?;

    let current = match args.files {
        Some(_) => None,
        None => RunDir::open(&run_dir)?.current_report(),
    };
    let mut report = match current {
        Some(report) => report,
        None => rebuild(&run_dir)?,
    };
    if args.lang.is_some() {
        report = report_of_bytes(&read_summary(&run_dir)?, args.lang)?;
    }

    if args.files.is_some()
        && let Some(count) = RunDir::open(&run_dir)?.unpack_problems()?
    {
        note!("wrote the directories of {}", counted(count, "sample"));
    }
    if args.html {
        write_html(&run_dir, args.lang)?;
    }

    print(&report)
}

/// Writes REPORT.html.
fn write_html(path: &Path, lang: Option<ReportLanguage>) -> anyhow::Result<()> {
    let run_dir = RunDir::open(path)?;
    let run = read_results(path)?;
    let files = ProblemReader::open(path)?;

    let details = html::wanted(&run)
        .filter(|id| files.has(id))
        .map(|id| Ok((id.to_owned(), problem_files::read(&files, id)?)))
        .collect::<anyhow::Result<Vec<_>>>()?;
    let statement = |name: &str| problem_files::statement_beginning(&files, name);
    let page = html::html(lang.unwrap_or(run.lang()), &run, &details, &statement)?;

    run_dir.write_html(page)?;
    note!("wrote `{}`", path.join(HTML_REPORT_FILE).display());
    Ok(())
}

/// Regenerates the reports and returns the contents of REPORT.txt.
fn rebuild(path: &Path) -> anyhow::Result<String> {
    let run_dir = RunDir::open(path)?;
    match open_state(path) {
        Ok(state) => from_state(&run_dir, state),
        Err(unavailable) => from_summary(&run_dir, unavailable),
    }
}

/// The reason why a run's stored state cannot be used.
#[derive(Debug)]
enum StateUnavailable {
    /// The directory has no state, for example because it was downloaded from a coordinator.
    Absent,
    /// Another process is using the state, so the run is still in progress.
    InUse(anyhow::Error),
    /// The state cannot be found or read.
    Unreadable(anyhow::Error),
}

fn open_state(path: &Path) -> Result<PersistentState, StateUnavailable> {
    if !path.join(STATE_DIR).exists() {
        return Err(StateUnavailable::Absent);
    }

    let state = state_dir_of(path).and_then(|data_dir| PersistentState::open(&data_dir));
    let state = state.map_err(|error| match error.downcast_ref::<StoreError>() {
        Some(StoreError::InUse { .. }) => StateUnavailable::InUse(error),
        Some(_) | None => StateUnavailable::Unreadable(error),
    })?;

    if state.stored.runs.is_empty() {
        let error = anyhow!("`{}` contains no run", state.data_dir.display());
        return Err(StateUnavailable::Unreadable(error));
    }
    Ok(state)
}

/// Regenerates REPORT.txt from summary.json, and returns its contents.
fn from_summary(run_dir: &RunDir, unavailable: StateUnavailable) -> anyhow::Result<String> {
    let file = run_dir.path().join(SUMMARY_FILE);
    let summary = if_found(std::fs::read(&file)).with_context(|| format!("read `{}`", file.display()))?;
    let Some(summary) = summary else {
        return Err(without_summary(run_dir.path(), unavailable));
    };

    match unavailable {
        StateUnavailable::Absent => run_dir.remove_leftovers()?,
        // Keep temporary files, because they may belong to the other process.
        StateUnavailable::InUse(error) => note!(
            "{error:#}: the run is still in progress; rebuilding {REPORT_FILE} from the existing \
             {SUMMARY_FILE}"
        ),
        StateUnavailable::Unreadable(error) => {
            warning!("{error:#}; rebuilding only {REPORT_FILE}, from {SUMMARY_FILE}");
        }
    }
    Ok(run_dir.write_report(&summary)?)
}

/// Returns the error for a directory without summary.json.
fn without_summary(run_dir: &Path, unavailable: StateUnavailable) -> anyhow::Error {
    let shown = run_dir.display();
    match unavailable {
        StateUnavailable::Absent => Diagnostic::new(format!(
            "`{shown}` is not a run directory: expected `{STATE_DIR}` or `{SUMMARY_FILE}` in it"
        ))
        .hint(format!(
            "the directories of `coordinator run` are named `OUTPUT_DIR/run_YYYYmmdd_HHMMSS`; a run on \
             another coordinator has `{SUMMARY_FILE}` once it has finished"
        ))
        .into(),
        StateUnavailable::InUse(error) => Diagnostic::new(format!(
            "{error:#}: the run is still in progress, and there is no `{SUMMARY_FILE}` in `{shown}` yet"
        ))
        .hint("its reports are written when it finishes")
        .into(),
        StateUnavailable::Unreadable(error) => error,
    }
}

fn from_state(run_dir: &RunDir, mut state: PersistentState) -> anyhow::Result<String> {
    run_dir.remove_leftovers()?;

    let inspected = state.inspect(CoreClock::start().now())?;
    let summary = inspected.and_then(|(core, run)| core.summary(run));
    let mut summary = summary.with_context(|| format!("`{}` contains no run", state.data_dir.display()))?;

    // This process has the store's lock, so nothing is working on the run.
    if summary.status == RunState::Active {
        summary.status = RunState::incomplete("interrupted");
    }

    if summary.spec.files == RunFileSet::All {
        run_dir.write_problems(&summary, &state.blobs)?;
    }
    Ok(run_dir.write_reports(&summary, &state.blobs)?)
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::fs;

    use super::*;
    use roundhouse_tests::run_fixture::Fixture;

    /// Creates a run directory that has no state. It holds the mixed fixture's summary and a half-written file from
    /// another process.
    fn finished(place: &Path) -> String {
        let fixture = Fixture::mixed();
        let run_dir = RunDir::open(place).unwrap();
        run_dir.write_reports(&fixture.run, &fixture.reader()).unwrap();
        let report = fs::read_to_string(place.join(REPORT_FILE)).unwrap();
        fs::remove_file(place.join(REPORT_FILE)).unwrap();
        fs::write(half_written(place), "half").unwrap();
        report
    }

    fn half_written(place: &Path) -> std::path::PathBuf {
        place.join(".roundhouse-1-0.tmp")
    }

    /// Regenerates the reports. Returns the contents of REPORT.txt and whether the half-written file still exists.
    fn rebuilt(place: &Path) -> (String, bool) {
        let report = rebuild(place).unwrap();
        assert_eq!(report, fs::read_to_string(place.join(REPORT_FILE)).unwrap());
        (report, half_written(place).exists())
    }

    #[test]
    fn missing_state_falls_back_to_summary() {
        let temp = tempfile::tempdir().unwrap();
        let report = finished(temp.path());
        assert_eq!(rebuilt(temp.path()), (report, false));
    }

    #[test]
    fn changed_results_remove_the_html_report() {
        let temp = tempfile::tempdir().unwrap();
        let run_dir = RunDir::open(temp.path()).unwrap();
        let keeps_page = |fixture: Fixture| {
            run_dir.write_html("old".to_owned()).unwrap();
            run_dir.write_reports(&fixture.run, &fixture.reader()).unwrap();
            temp.path().join(HTML_REPORT_FILE).exists()
        };
        finished(temp.path());

        assert!(!keeps_page(Fixture::sample()));
        assert!(keeps_page(Fixture::sample()));
        assert!(!keeps_page(Fixture::mixed()));
    }

    #[test]
    fn locked_state_falls_back_to_summary() {
        let temp = tempfile::tempdir().unwrap();
        let _held = PersistentState::open(&temp.path().join(STATE_DIR)).unwrap();
        fs::write(half_written(temp.path()), "half").unwrap();
        let error = rebuild(temp.path()).unwrap_err().to_string();
        let (shown, state) = (temp.path().display(), temp.path().join(STATE_DIR));
        assert_eq!(
            error,
            format!(
                "`{}` is in use by another coordinator: process {}: the run is still in progress, and there \
                 is no `summary.json` in `{shown}` yet\n\
                 hint: its reports are written when it finishes",
                state.display(),
                std::process::id()
            )
        );
        assert!(half_written(temp.path()).exists());

        let report = finished(temp.path());
        assert_eq!(rebuilt(temp.path()), (report, true));
    }

    #[test]
    fn unusable_state_falls_back_to_summary() {
        type Break = fn(&Path);
        let breaks: [(&str, Break); 3] = [
            ("which is not a directory", |state| {
                fs::write(state, "/nowhere").unwrap();
            }),
            ("is damaged", |state| {
                fs::create_dir_all(state.join("db")).unwrap();
                fs::write(state.join("db/conf"), "no database").unwrap();
            }),
            ("contains no run", |state| {
                drop(PersistentState::open(state).unwrap());
            }),
        ];
        for (why, make) in breaks {
            let temp = tempfile::tempdir().unwrap();
            make(&temp.path().join(STATE_DIR));
            let error = rebuild(temp.path()).unwrap_err().to_string();
            assert!(error.contains(why), "{why}: {error}");
            let report = finished(temp.path());
            assert_eq!(rebuilt(temp.path()), (report, true), "{why}");
        }
    }

    #[test]
    fn report_fails_without_state_or_summary() {
        let temp = tempfile::tempdir().unwrap();
        let error = rebuild(temp.path()).unwrap_err().to_string();
        assert!(
            error.contains("expected `.state` or `summary.json` in it\nhint: "),
            "{error}"
        );
        assert_eq!(
            fs::read_dir(temp.path()).unwrap().count(),
            0,
            "nothing was created"
        );
    }
}
