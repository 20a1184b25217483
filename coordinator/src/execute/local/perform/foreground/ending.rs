//! Ends a run in the foreground: prints its results and how to go on, and chooses the exit code.

use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;

use roundhouse_core::limits::pricing::{BudgetUnit, Money};
use roundhouse_core::run::RunFileSet;
use roundhouse_core::views::status::{PauseCause, RunState};
use roundhouse_core::views::summary::RunSummary;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::diagnostic::Hint;
use roundhouse_proto::shell::shell_word;
use roundhouse_results::analysis::figures::RunStatistics;
use roundhouse_results::files::recording::{self, RecordingError};
use roundhouse_results::files::results_copy::ResultsCopy;
use roundhouse_results::files::session::CRASH_LOG_FILE;
use roundhouse_results::sentences::fill;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};

use super::{ForegroundRun, first_failed, unfinished};
use crate::console::crashes::CrashedRun;
use crate::console::messages::{hint, kept, notice, recorded, stuck_hint, suggestion, warning};
use crate::console::{backlog, exit_code, key_hints, messages};
use crate::execute::experiment::ending::reports_budget;
use crate::execute::local::host::deferred;

impl<W: Write> ForegroundRun<'_, W> {
    /// Records an interrupted run, and prints how to resume it. Returns the exit code.
    pub(super) fn interrupted(&self, is_stored: bool) -> ExitCode {
        if let Err(error) = self.record(None) {
            warning!("{:#}", anyhow::Error::from(error));
        }

        if is_stored {
            notice!("interrupted: everything finished so far is saved");
        } else {
            notice!("interrupted: results that could not be saved in time will be computed again");
        }
        if let Some(problem) = self.first_with_log() {
            let dir = shell_word(&self.run_dir.shown());
            hint!("`coordinator show {dir} {problem}` prints the method's log");
        }
        hint!("resume the run with `{}`", self.resume);
        exit_code::INTERRUPTED.into()
    }

    /// Names the first sample whose method has crashed or was interrupted.
    fn first_with_log(&self) -> Option<&str> {
        self.setup.method.as_ref()?;

        let has_log = |name: &&str| {
            let log = self.run_dir.path().join(name).join(CRASH_LOG_FILE);
            log.metadata().is_ok_and(|file| file.len() > 0)
        };
        self.spec
            .problems
            .iter()
            .map(|problem| problem.name.as_str())
            .find(has_log)
    }

    /// Says how to go on after the method has crashed. Returns false if this command has seen no crash.
    fn explain_crash(&self, state: &RunState) -> bool {
        let Some(crash) = self.printer.first_crash(state) else {
            return false;
        };

        let debugger = crash
            .problem_at_breakpoint()
            .and_then(|id| self.debugging_command(id))
            .map(|command| command.to_string());
        crash.explain(&CrashedRun {
            state,
            dir: &shell_word(&self.run_dir.shown()),
            fetch: None,
            keeps_replies: self.run.part.is_some(),
            retry: self.run.part.is_none().then_some(&self.resume),
            debugger: debugger.as_deref(),
        });
        true
    }

    /// Writes the recording requested by `--record`.
    pub(super) fn record(&self, summary: Option<&RunSummary>) -> Result<(), RecordingError> {
        // Until a run has reports, its archive holds no transcripts.
        let has_transcripts = summary.is_some() || self.spec.files == RunFileSet::All;
        match &self.run.machine().record {
            Some(file) if has_transcripts => {
                let plan = recording::RecordingPlan::for_run(&self.spec, summary);
                recorded(plan.write(self.run_dir.path(), file)?, file);
            }
            Some(file) => notice!(
                "`{}` was not written, because a run with `--files summary` has no transcripts until it ends",
                file.display()
            ),
            None => {}
        }
        Ok(())
    }

    /// Prints why a run is paused, and how to resume it. Returns the exit code.
    pub(super) fn explain_pause(&self, summary: &RunSummary, error_count: usize) -> ExitCode {
        let (cause, reason) = match &summary.status {
            RunState::Paused { cause, reason } => (*cause, one_line(reason, MESSAGE_CHARS_MAX)),
            // The run is no longer paused, although it was when the reports were requested.
            _ => (PauseCause::NoModel, "no key works".to_owned()),
        };

        let resume = &self.resume;
        match cause {
            PauseCause::User | PauseCause::Source => {
                notice!("the run is paused {reason}");
                hint!("resume the run with `{resume}`");
            }
            PauseCause::Budget { unit, .. } => self.explain_budget(&summary.status, unit, &reason),
            PauseCause::NoBudget { .. } => self.explain_budget(&summary.status, BudgetUnit::Tokens, &reason),
            PauseCause::Crashes if self.explain_crash(&summary.status) => {}
            PauseCause::Crashes => {
                notice!("the run has stopped: {reason}");
                hint!("{}", messages::crash_hint(resume));
            }
            PauseCause::NoModel | PauseCause::SmallContext | PauseCause::EditedMethod => {
                notice!("the run is paused: {reason}");
                let servers = self.setup.servers.as_slice();
                let next = match &self.no_model {
                    Some(reason) => stuck_hint(reason, servers, resume),
                    None => key_hints::for_paused_run(servers, resume),
                };
                hint!("{next}");
            }
            PauseCause::Unjudged => {
                let evaluate = deferred::evaluate_command(self.run, self.run_dir.path());
                suggestion!(
                    "copy the whole run directory to a machine that can judge, and there run `{evaluate}`"
                );
                if error_count == 0 {
                    return ExitCode::SUCCESS;
                }

                let retry = format!(
                    "before that, retry {} with `{resume}`",
                    counted(error_count, "error")
                );
                messages::print(kept(Hint(retry).to_string()));
            }
        }
        exit_code::INCOMPLETE.into()
    }

    /// An experiment says at its end that its budget is used up, and how to go on.
    fn explain_budget(&self, state: &RunState, unit: BudgetUnit, reason: &str) {
        let origin = if state.lacks_budget() {
            ""
        } else {
            self.run.budget_origin(unit)
        };
        if !reports_budget(&self.run.request.options.calls, unit) {
            let note = kept(format!("note: the run has stopped: {reason}{origin}"));
            messages::print(note.with_dollars(state.stopping_cost().map(Money::dollars)));
        }

        if self.run.part.is_none() {
            hint!(
                "{}: `{} {} MORE`; answers that are already paid for are kept",
                state.budget_advice(),
                self.resume,
                unit.flag()
            );
        }
    }

    /// Copies the summary to the working directory. Returns the copy's name, unless writing it has already failed.
    pub(super) fn copy_summary(&self, copy: &Arc<ResultsCopy>) -> Option<&'static str> {
        // Readers of the copy expect the score of what they have measured.
        if self.spec.stage.is_some() || self.run.request.options.is_baseline() {
            return None;
        }

        // Overlapping runs end in any order, so each writes the copy in its turn.
        let pending = Arc::clone(copy);
        let run_dir = self.run_dir.path().to_owned();
        backlog::in_turn(move || {
            pending.write_from(&run_dir);
            if let Err(why) = pending.name() {
                warning!("{why}");
            }
        });
        copy.name().ok()
    }

    /// Prints the results and where they are saved. Returns the run's statistics.
    pub(super) fn print_end(&mut self, summary: &RunSummary, copy: Option<&str>) -> RunStatistics {
        let figures = RunStatistics::with_reports(summary, &self.blobs);
        self.printer.end(
            &summary.times,
            &figures,
            &self.run_dir.shown(),
            copy,
            &summary.status,
        );
        figures
    }

    pub(super) fn done(&mut self, summary: &RunSummary, copy: Option<&str>) -> anyhow::Result<ExitCode> {
        let figures = self.print_end(summary, copy);
        // A sealed directory has just got its reports, and with them its time.
        if !self.run_dir.is_sealed() {
            self.run_dir.touch()?;
        }

        if self.run.part.is_none()
            && let Some(name) = first_failed(summary)
        {
            let dir = shell_word(&self.run_dir.shown()).to_string();
            suggestion!(
                "{}",
                fill(self.printer.texts().notes.show_failure, &[&dir, &name])
            );
        }

        if self.explain_crash(&summary.status) {
            return Ok(exit_code::INCOMPLETE.into());
        }

        // A retry may need the model, which `evaluate` never calls.
        let retry = self
            .resume
            .replacen("coordinator evaluate --run", "coordinator run --resume", 1);
        let unfinished = unfinished(&summary.status, &retry);
        Ok(exit_code::for_run(
            unfinished,
            figures.pass_at_1().rate,
            self.run.request.fail_under,
        ))
    }
}
