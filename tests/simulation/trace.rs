//! A log of the events in a simulation, for debugging.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use roundhouse_core::record::{StoreWrite, StoredState};
use roundhouse_core::{Command, Event};
use roundhouse_proto::link::{CoordMsg, JobResult, WorkerMsg};
use roundhouse_proto::{JobId, SessionEvent};

/// Maximum number of lines to keep. The oldest lines are dropped first.
const LINES_MAX: usize = 20_000;

/// The event log of one simulation. It stays empty unless enabled.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trace(Option<Rc<RefCell<VecDeque<String>>>>);

impl Trace {
    /// Creates an enabled log.
    pub(crate) fn enabled() -> Self {
        Self(Some(Rc::default()))
    }

    pub(crate) fn log(&self, line: impl FnOnce() -> String) {
        let Some(lines) = &self.0 else { return };
        let mut lines = lines.borrow_mut();
        if lines.len() == LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(line());
    }

    pub(crate) fn text(&self) -> String {
        let lines = self.0.as_ref().map(|lines| lines.borrow());
        lines
            .iter()
            .flat_map(|lines| lines.iter())
            .fold(String::new(), |text, line| text + line + "\n")
    }
}

/// Formats a job together with an abbreviated run id.
pub(crate) fn job(job: &JobId) -> String {
    format!("run {} {job}", job.run.0.as_u128() & 0xfff)
}

fn session(event: &SessionEvent) -> String {
    match event {
        SessionEvent::Said {
            speaker,
            round,
            ask,
            usage,
            ..
        } => {
            let serial = usage.map_or(0, |usage| usage.input);
            format!("reply by {speaker}, round {round}, ask {ask} (call {serial})")
        }
        SessionEvent::FilesRead { .. } => "files read".to_owned(),
        SessionEvent::MethodEnded(_) => "the method ended".to_owned(),
        SessionEvent::CallsInFlight { n } => format!("{n} calls in flight"),
        SessionEvent::TestRequest { round, .. } => format!("test request of round {round}"),
        SessionEvent::RoundEnd { round, .. } => format!("end of round {round}"),
        SessionEvent::Finished(outcome) => format!("finished: {}", outcome.stop_reason),
    }
}

fn result(result: &JobResult) -> String {
    match result {
        JobResult::Evaluated {
            internal_error: Some(error),
            ..
        } => format!("not judged: {error}"),
        JobResult::Evaluated { passed, total, .. } => format!("{passed} of {total} passed"),
        JobResult::Failed { failure, .. } => format!("failed ({:?}): {failure}", failure.class),
    }
}

/// A short description of an event.
pub(crate) fn event(event: &Event) -> String {
    match event {
        Event::Submitted { spec, .. } => format!("submitted run {}", spec.run.0.as_u128() & 0xfff),
        Event::Joined { link, hello } => format!("link {link}: `{}` joined", hello.name),
        Event::Received {
            link,
            msg: WorkerMsg::Inventory { running, spooled, .. },
        } => {
            let leases: Vec<_> = running
                .iter()
                .chain(spooled)
                .map(|held| held.lease.to_string())
                .collect();
            format!("link {link}: holds [{}]", leases.join(" "))
        }
        Event::Received {
            link,
            msg:
                WorkerMsg::Session {
                    job: of,
                    lease,
                    seq,
                    event,
                },
        } => format!(
            "link {link}: {} under {lease}, event {seq}: {}",
            job(of),
            session(event)
        ),
        Event::Received {
            link,
            msg:
                WorkerMsg::Result {
                    job: of,
                    lease,
                    result: came,
                },
        } => format!("link {link}: {} under {lease}: {}", job(of), result(came)),
        Event::RetryRequested { .. }
        | Event::CancelRequested { .. }
        | Event::DeleteRequested { .. }
        | Event::StopRequested { .. }
        | Event::JudgingDeferred { .. }
        | Event::ServersHeard { .. }
        | Event::SessionsLimited { .. }
        | Event::ReservedElsewhere { .. }
        | Event::OverlongAnswerElsewhere { .. }
        | Event::PauseRequested { .. }
        | Event::ResumeRequested { .. }
        | Event::PriorityRequested { .. }
        | Event::BudgetRequested { .. }
        | Event::LimitsRequested { .. }
        | Event::CheckRequested { .. }
        | Event::Repeated { .. }
        | Event::SourceHashed { .. }
        | Event::SourceChosen { .. }
        | Event::SharedBudgetRequested { .. }
        | Event::HoldEnded { .. }
        | Event::HoldsReviewed { .. }
        | Event::ComparisonsChanged { .. }
        | Event::CopiesStored
        | Event::SamplesLoaded { .. }
        | Event::ReleaseRequested { .. }
        | Event::RemovalRequested { .. }
        | Event::FilesMissing { .. }
        | Event::DrainRequested { .. }
        | Event::UndrainRequested { .. }
        | Event::Received { .. }
        | Event::LinkLost { .. }
        | Event::FileWritten(_)
        | Event::Ticked => format!("{event:?}"),
    }
}

/// A short description of a write.
pub(crate) fn write(write: &StoreWrite) -> String {
    match write {
        StoreWrite::Job(record) => {
            let state = match &record.state {
                StoredState::Queued => "queued".to_owned(),
                StoredState::Leased { lease, .. } => format!("leased under {lease}"),
                StoredState::Settled(outcome) => format!("settled: {outcome:?}"),
            };
            format!(
                "{}: {state}, attempt {} ({} failed), {} calls unaccounted, {:?}",
                job(&record.job),
                record.attempts,
                record.failed_attempts,
                record.calls_unaccounted,
                record.history,
            )
        }
        StoreWrite::Session(record) => {
            let description = session(&record.event);
            format!("{}: event {}: {description}", job(&record.job), record.seq)
        }
        StoreWrite::Run(record) => format!(
            "run {}: finished {:?}, cancelled {:?}, endpoint {:?}",
            record.run.0.as_u128() & 0xfff,
            record.finished.map(|at| at.unix_us),
            record.cancelled,
            record.endpoint
        ),
        StoreWrite::Epoch(_)
        | StoreWrite::Schema(_)
        | StoreWrite::Pending(_)
        | StoreWrite::Written(_)
        | StoreWrite::Draining(_)
        | StoreWrite::DrainEnded(_)
        | StoreWrite::Deleted(_) => format!("{write:?}"),
    }
}

/// A short description of a command.
pub(crate) fn command(command: &Command) -> String {
    match command {
        Command::Send { link, msg } => format!("to link {link}: {}", message(msg)),
        Command::Close { link } => format!("close link {link}"),
        Command::WriteFiles(files) => format!("write {:?}", files.pending()),
        Command::ForgetRun { run } => format!("forget run {run}"),
        Command::Notify { progress, .. } => {
            let text = format!("{progress:?}");
            format!("tell {}", text.chars().take(100).collect::<String>())
        }
    }
}

/// A short description of a message from the coordinator.
pub(crate) fn message(msg: &CoordMsg) -> String {
    let CoordMsg::Jobs(grants) = msg else {
        return format!("{msg:?}");
    };
    let grants = grants.iter().map(|grant| {
        format!(
            "{} under {}, attempt {}",
            job(&grant.job),
            grant.lease,
            grant.attempt
        )
    });
    format!("jobs [{}]", grants.collect::<Vec<_>>().join("; "))
}
