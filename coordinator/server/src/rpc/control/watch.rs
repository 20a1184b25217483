//! Streams the progress of a run to a client: first its complete status, then every change.
//!
//! The watcher is registered in the same atomic step that takes the status snapshot, so no change is missed or
//! repeated. The stream ends when the run ends. It ends with a retryable error if the client falls behind or the
//! coordinator stops.

use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use roundhouse_core::ProgressEvent;
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::{ProblemView, RunView};
use roundhouse_core::views::summary::RunSummary;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::wire::v1;
use roundhouse_proto::wire::v1::problem_update::Step;
use roundhouse_proto::wire::v1::run_update::What;
use roundhouse_proto::{Failure, Notice, RunId};
use roundhouse_text::number::percent;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{ControlService, in_time, stopping, unknown};

/// The number of updates buffered for one client, in addition to its progress queue.
const UPDATES_MAX: usize = 64;
/// The timeout for a client to receive an update.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

type UpdateSender = mpsc::Sender<Result<v1::RunUpdate, Status>>;

/// The reason why a stream ends.
enum StreamEnd {
    /// The run has ended or the client has disconnected.
    Complete,
    /// The stream was interrupted, and the client can watch again.
    Interrupted(Status),
}

pub(super) async fn watch(
    control: ControlService,
    run: RunId,
) -> Result<impl Stream<Item = Result<v1::RunUpdate, Status>> + Send, Status> {
    let permit = control.stream_permit()?;
    let busy = control.activity.begin();

    let watchers = control.watchers.clone();
    let subscription = control.events.query_then(
        move |core, now| {
            let view = core.run_view(now, run)?;
            Some((view, core.problem_views(run)))
        },
        move |snapshot| {
            let (view, problems) = snapshot?;
            Some((view, problems, watchers.watch(run)))
        },
    );
    let (view, problems, progress) = in_time(subscription).await?.ok_or_else(|| unknown(run))?;

    let (updates, outgoing) = mpsc::channel(UPDATES_MAX);
    let watcher = UpdateStreamer {
        control,
        spec: Arc::clone(&view.spec),
        updates: updates.clone(),
    };

    // Use a separate task to drain the progress queue even while the client is slow.
    tokio::spawn(async move {
        let _guards = (permit, busy);
        if let Err(StreamEnd::Interrupted(status)) = watcher.send_all(&view, problems, progress).await {
            let _ = tokio::time::timeout(SEND_TIMEOUT, updates.send(Err(status))).await;
        }
    });
    Ok(ReceiverStream::new(outgoing))
}

struct UpdateStreamer {
    control: ControlService,
    spec: Arc<RunSpec>,
    updates: UpdateSender,
}

impl UpdateStreamer {
    async fn send_all(
        &self,
        view: &RunView,
        problems: Vec<ProblemView>,
        mut progress: mpsc::Receiver<Arc<ProgressEvent>>,
    ) -> Result<(), StreamEnd> {
        self.send(What::Status(self.control.status_of(view))).await?;
        if let Some(message) = &view.asked_again {
            self.send_notice(message.clone()).await?;
        }
        // The first calls often begin before the client watches.
        if view.budget_hold_reported {
            self.send_notice(Notice::BudgetHoldsCalls).await?;
        }
        let count = view.loss_repeats.sessions.max(view.loss_repeats.evaluations);
        if count > 0 {
            self.send_notice(Notice::LossesRepeated { count }).await?;
        }
        for (index, problem) in (1..).zip(problems) {
            self.send_problem(index, problem).await?;
        }
        if let Some(generation_ms) = view.generation_ms {
            self.send(What::GenerationDoneMs(generation_ms)).await?;
        }
        if view.reports_written {
            self.send_reports_written(view).await?;
        }

        let mut unwritten = self.control.unwritten.clone();
        unwritten.mark_unchanged();
        loop {
            tokio::select! {
                Ok(()) = unwritten.changed() => {
                    self.send_current_status().await?;
                }
                next = progress.recv() => match next {
                    Some(progress) => self.send_progress(&progress).await?,
                    None => break,
                },
                // Detect disconnects explicitly, because a blocked run may never send another update.
                () = self.updates.closed() => return Err(StreamEnd::Complete),
            }
        }

        let status = if self.control.watchers.is_closed() {
            stopping()
        } else {
            Status::unavailable(
                Diagnostic::new("this client reads too slowly")
                    .hint("watch the run again; no results are lost"),
            )
        };
        Err(StreamEnd::Interrupted(status))
    }

    async fn send_problem(&self, index: u32, problem: ProblemView) -> Result<(), StreamEnd> {
        if problem.is_started {
            self.send_step(index, Step::Started(true)).await?;
        }
        if let Some(program) = problem.generated {
            self.send_step(index, generated(program)).await?;
        }
        if problem.state.is_settled() {
            self.send_step(index, Step::Judged(true)).await?;
        }
        Ok(())
    }

    async fn send_progress(&self, progress: &ProgressEvent) -> Result<(), StreamEnd> {
        match progress {
            ProgressEvent::GenerationStarted { index } => self.send_step(*index, Step::Started(true)).await,
            ProgressEvent::GenerationEnded { index, program } => {
                self.send_step(*index, generated(program.clone())).await
            }
            ProgressEvent::Judged { index } => self.send_step(*index, Step::Judged(true)).await,
            ProgressEvent::Retried { index, job, reason } => {
                let place = (*index as usize).checked_sub(1);
                let problem = place.and_then(|place| self.spec.problems.get(place));
                let name = problem.map_or("", |problem| problem.name.as_str());
                self.send_notice(format!("retrying {job} of {name}: {reason}"))
                    .await
            }
            ProgressEvent::GenerationDone { generation_ms } => {
                // Send the status first. The client is about to print the number of evaluation slots, which may have
                // changed.
                self.send_current_status().await?;
                self.send(What::GenerationDoneMs(*generation_ms)).await
            }
            ProgressEvent::AllJudged(summary) => self.send_notice(only_rounds_left(summary)).await,
            ProgressEvent::Notice(notice) => self.send_notice(notice.clone()).await,
            ProgressEvent::Warning(warning) => {
                let update = v1::RunUpdate {
                    what: Some(What::Notice(warning.clone().into())),
                    is_warning: true,
                };
                self.send_update(update).await
            }
            ProgressEvent::Drained => {
                let notice = "all running jobs have finished; the run is waiting to be resumed";
                self.send_notice(notice).await
            }
            ProgressEvent::Started { .. } | ProgressEvent::Stuck(_) => {
                self.send_current_status().await.map(drop)
            }
            ProgressEvent::Paused(_) | ProgressEvent::Done(_) => {
                let view = self.send_current_status().await?;
                // If the run has since been resumed, it will write new reports later.
                if view.reports_written {
                    self.send_reports_written(&view).await?;
                }
                Ok(())
            }
        }
    }

    /// Sends `ReportsWritten`, and ends the stream if the run has ended.
    async fn send_reports_written(&self, view: &RunView) -> Result<(), StreamEnd> {
        self.send(What::ReportsWritten(true)).await?;
        if view.state.is_over() {
            return Err(StreamEnd::Complete);
        }
        Ok(())
    }

    async fn send_current_status(&self) -> Result<RunView, StreamEnd> {
        let view = self
            .control
            .view(self.spec.run)
            .await
            .map_err(StreamEnd::Interrupted)?;
        self.send(What::Status(self.control.status_of(&view))).await?;
        Ok(view)
    }

    async fn send_notice(&self, notice: impl Into<Notice>) -> Result<(), StreamEnd> {
        let notice: Notice = notice.into();
        self.send(What::Notice(notice.into())).await
    }

    async fn send_step(&self, index: u32, step: Step) -> Result<(), StreamEnd> {
        let update = v1::ProblemUpdate {
            index: index.into(),
            step: Some(step),
        };
        self.send(What::Problem(update)).await
    }

    async fn send(&self, what: What) -> Result<(), StreamEnd> {
        let update = v1::RunUpdate {
            what: Some(what),
            is_warning: false,
        };
        self.send_update(update).await
    }

    async fn send_update(&self, update: v1::RunUpdate) -> Result<(), StreamEnd> {
        match tokio::time::timeout(SEND_TIMEOUT, self.updates.send(Ok(update))).await {
            Ok(Ok(())) => Ok(()),
            // The client has disconnected or stopped reading.
            Ok(Err(_)) | Err(_) => Err(StreamEnd::Complete),
        }
    }
}

/// Converts a session's result to a progress update, which says whether the session produced a program or why it
/// failed.
fn generated(program: Result<bool, Failure>) -> Step {
    match program {
        Ok(program) => Step::Generated(program),
        Err(failure) => Step::NotGenerated(failure.into()),
    }
}

/// Returns the notice shown when the only work left in a run is judging the programs from intermediate rounds.
pub fn only_rounds_left(run: &RunSummary) -> String {
    let passed = run.passed();
    let total = run.problems.len();
    let percent = percent(passed as f64, total as f64);
    format!(
        "all problems are judged: Pass@1 is {percent:.2}% ({passed}/{total}); still judging the programs of \
         individual rounds"
    )
}
