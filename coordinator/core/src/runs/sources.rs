//! Runs that take samples from other runs, their sources, so that each answer is paid for only once.
//!
//! Such a run passes through the stages of `CopyStage`. From there on, it is an ordinary run that no longer needs its
//! sources, and that asks for whatever they lacked. Copied calls count as the spending of the run that made them.

mod answerers;
mod local;
mod selection;

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::{CancelCause, RunId};

pub use self::answerers::{Answerers, ServerChange};
pub use self::local::{LocalCopy, LocalSource, SessionProgress};
pub(crate) use self::selection::SourceSession;
use self::selection::{Matches, Selection};
use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::{Effects, ProgressEvent};
use crate::leases::history::BreakLength;
use crate::record::StoreWrite;
use crate::run::questions::RunQuestions;
use crate::runs::pipeline::{IdleReason, ProblemState, Run};

/// The most sessions that a coordinator of many runs copies in one batch. A batch delays all other runs, and PostgreSQL
/// refuses one above 1 GB.
const COPIES_MAX: usize = 500;

/// How far a run is with its sources. This is not stored: after a restart, the stages follow from the records again.
#[derive(Debug, Default)]
pub(crate) enum CopyStage {
    /// The sources have not been examined yet, or the copy is complete.
    #[default]
    Unexamined,
    /// The sources are still working on some of the sessions.
    Waiting {
        matches: Matches,
        /// Those sessions. The run waits for the last one.
        pending: Vec<SourceSession>,
    },
    /// Only the samples that no source has are asked. The first one to finish shows who answers now.
    Probing {
        matches: Matches,
        positions: BTreeSet<u32>,
        /// The number of open sessions when this was last checked.
        open_count: usize,
    },
    /// The sessions are copied in parts, of which the next begins at the sample `next`.
    Copying { selection: Selection, next: usize },
}

impl CopyStage {
    /// Returns the index of the source that the run is waiting for.
    pub(crate) fn awaited_source(&self) -> Option<usize> {
        match self {
            Self::Waiting { pending, .. } => Some(pending.last()?.source),
            Self::Unexamined | Self::Probing { .. } | Self::Copying { .. } => None,
        }
    }

    /// Returns the positions of the samples that are asked before the copy, if the run is at that stage.
    pub(crate) fn probes(&self) -> Option<&BTreeSet<u32>> {
        match self {
            Self::Probing { positions, .. } => Some(positions),
            Self::Unexamined | Self::Waiting { .. } | Self::Copying { .. } => None,
        }
    }
}

impl Coordinator {
    /// Whether the next part of a copy waits for [`crate::Event::CopiesStored`].
    pub fn is_copying(&self) -> bool {
        self.is_copying
    }

    /// Returns the runs whose sessions other runs have yet to copy. Those runs wait until their sources are loaded.
    pub fn awaited_sources(&self) -> Vec<RunId> {
        self.runs
            .values()
            .filter(|run| run.record.awaits_source && !run.is_over())
            .filter_map(|run| self.sources_of(run))
            .flatten()
            .map(|source| source.spec.run)
            .collect()
    }

    /// Returns the run that has to make progress before `run` can, if that is another one.
    pub(crate) fn awaited_source(&self, run: &Run) -> Option<&Run> {
        let index = run.copy_stage.awaited_source()?;
        let source = *self.sources_of(run)?.get(index)?;
        self.awaited_source(source).or(Some(source))
    }

    /// Returns the sources of `run`, unless one is gone or belongs to someone else.
    fn sources_of(&self, run: &Run) -> Option<Vec<&Run>> {
        let owner = run.record.owner.as_ref();
        let is_usable = |source: &&Run| {
            owner.is_none_or(|owner| owner.continues(source.record.owner.as_ref()))
                && source.spec.run != run.spec.run
        };

        run.spec
            .sources()
            .map(|source| self.runs.get(&source.run).filter(is_usable))
            .collect()
    }

    /// Advances the runs that wait for their sources, oldest first. This is checked after every event.
    pub(crate) fn check_sources(&mut self, now: EventTime, effects: &mut Effects) {
        let runs = &self.runs;
        self.awaiting_source
            .retain(|id| runs.get(id).is_some_and(|run| run.record.awaits_source));

        let mut awaiting: Vec<RunId> = self.awaiting_source.iter().copied().collect();
        awaiting.sort_by_key(|id| runs[id].order);
        for id in awaiting {
            self.check_source(now, id, effects);
        }
    }

    fn check_source(&mut self, now: EventTime, id: RunId, effects: &mut Effects) {
        let Some(run) = self.runs.get_mut(&id) else { return };
        // A run that is over forgets its stage, since its sources may be replaced before it is retried.
        let stage = std::mem::take(&mut run.copy_stage);
        if run.is_over() || run.spec.is_held {
            return;
        }

        let was_probing = stage.probes().is_some();
        let stage = match self.next_stage(&self.runs[&id], stage) {
            Ok(stage) => stage,
            Err(reason) => return self.cancel_requested(now, id, reason, CancelCause::Other, effects),
        };
        let is_probing = stage.probes().is_some();
        if let Some(run) = self.runs.get_mut(&id) {
            run.copy_stage = stage;
        }

        if is_probing != was_probing {
            self.update_readiness(id);
        }
        self.stop_with_source(now, id, effects);
        if !self.is_copying {
            self.copy_next_part(now, id, effects);
        }
    }

    /// Returns the stage that `run` has reached, or why it must be cancelled.
    fn next_stage(&self, run: &Run, stage: CopyStage) -> Result<CopyStage, &'static str> {
        let sources = self
            .sources_of(run)
            .ok_or("its source is gone, so delete it and submit it again")?;
        if sources.iter().any(|source| source.unloaded().is_some()) {
            return Ok(CopyStage::Unexamined);
        }

        match stage {
            CopyStage::Unexamined => {
                let matches = Matches::find(&RunQuestions::compute(&run.spec), &sources);
                if matches.by_sample.iter().all(Vec::is_empty) {
                    return Err("its source asked the model something else");
                }

                let pending = unfinished_sessions(&matches, &sources);
                self.next_stage(run, CopyStage::Waiting { matches, pending })
            }
            CopyStage::Waiting { matches, mut pending } => {
                while let Some(session) = pending.last() {
                    if is_worth_waiting(run, *session, &matches, &sources) {
                        return Ok(CopyStage::Waiting { matches, pending });
                    }
                    pending.pop();
                }
                Ok(self.probe_or_copy(run, matches, &sources))
            }
            CopyStage::Probing {
                matches,
                positions,
                open_count,
            } => {
                if open_count != run.generation_open && has_probed(run, &positions) {
                    let answerers = self.current_answerers(run);
                    let answerers = answerers.unwrap_or_else(|| matches.latest_answerers(&sources));
                    let selection = matches.select(&sources, &answerers);
                    return Ok(CopyStage::Copying { selection, next: 0 });
                }

                let open_count = run.generation_open;
                Ok(CopyStage::Probing {
                    matches,
                    positions,
                    open_count,
                })
            }
            CopyStage::Copying { .. } => Ok(stage),
        }
    }

    /// Decides whether the run must first find out who answers now.
    fn probe_or_copy(&self, run: &Run, matches: Matches, sources: &[&Run]) -> CopyStage {
        if let Some(answerers) = self.current_answerers(run) {
            let selection = matches.select(sources, &answerers);
            return CopyStage::Copying { selection, next: 0 };
        }

        let selection = matches.select(sources, &matches.latest_answerers(sources));
        let positions = probe_positions(run, &selection, sources);
        if matches.continues_source || selection.is_complete() || has_probed(run, &positions) {
            return CopyStage::Copying { selection, next: 0 };
        }

        CopyStage::Probing {
            matches,
            positions,
            open_count: run.generation_open,
        }
    }

    /// Returns who answers the run's own calls, or `None` if neither a session nor a check has shown that yet.
    fn current_answerers(&self, run: &Run) -> Option<Answerers> {
        let mut own = run
            .problems()
            .iter()
            .filter(|problem| shows_answerers(problem))
            .peekable();
        if own.peek().is_none() {
            return self.checked_answerers(&run.spec);
        }

        let mut answerers = Answerers::default();
        for problem in own {
            answerers.add_session(run, problem);
        }

        // After a restart, the workers may not be back yet, but the copies so far have servers that were accepted.
        let callers = run
            .problems()
            .iter()
            .flat_map(|problem| problem.callers.iter().flatten());
        answerers
            .servers
            .extend(callers.filter_map(|caller| caller.server));
        if let Some(endpoint) = &run.record.endpoint {
            let replicas = self.fleet.servers(endpoint);
            answerers
                .servers
                .extend(replicas.flat_map(|(_, offer)| offer.known_ids()));
        }
        Some(answerers)
    }

    /// Suspends a run for as long as it waits for a source that has stopped.
    fn stop_with_source(&mut self, now: EventTime, id: RunId, effects: &mut Effects) {
        let is_source_stopped = self.awaited_source(&self.runs[&id]).is_some_and(is_stopped);
        let Some(run) = self.runs.get_mut(&id) else { return };

        if is_source_stopped && run.idle.is_none() {
            self.pause_if_idle(now, id, IdleReason::Source, effects);
        } else if !is_source_stopped && run.idle == Some(IdleReason::Source) {
            run.resume(now);
        }
    }

    fn copy_next_part(&mut self, now: EventTime, id: RunId, effects: &mut Effects) {
        let Some(run) = self.runs.get_mut(&id) else { return };
        let CopyStage::Copying { selection, next } = &mut run.copy_stage else {
            return;
        };

        let sample_count = selection.sessions.len();
        let part_size = if self.serves_many {
            COPIES_MAX
        } else {
            sample_count
        };
        let part = *next..sample_count.min(*next + part_size);
        *next = part.end;
        if let Some(message) = selection.asked_again.take() {
            effects.notify(id, ProgressEvent::Notice(message.clone().into()));
            run.record.asked_again = Some(message);
        }

        let run = &self.runs[&id];
        if let CopyStage::Copying { selection, .. } = &run.copy_stage
            && let Some(sources) = self.sources_of(run)
        {
            let copies = run.copies_of(&sources, &selection.sessions, part);
            let broken_samples = selection.broken_samples.clone();
            self.store_copies(now, id, copies, &broken_samples, effects);
        }
    }

    /// Gives a run one part of its sources' sessions. After the last part, the run's jobs are queued.
    fn store_copies(
        &mut self,
        now: EventTime,
        id: RunId,
        copies: Vec<StoreWrite>,
        broken_samples: &BTreeMap<usize, BreakLength>,
        effects: &mut Effects,
    ) {
        let Some(run) = self.runs.get_mut(&id) else { return };

        let jobs = run.take_sessions(&copies, broken_samples, now);
        effects.writes.extend(copies);
        for record in jobs {
            effects.write(StoreWrite::Job(record));
        }

        if run.record.awaits_source {
            self.is_copying = true;
            return;
        }

        run.copy_stage = CopyStage::Unexamined;
        self.write_all_files(id, effects);
        self.update_readiness(id);
        self.repeat_losses(id, now, effects);
        self.after_settling(id, now, effects);
    }
}

/// Returns the sessions for those samples that no source has finished.
fn unfinished_sessions(matches: &Matches, sources: &[&Run]) -> Vec<SourceSession> {
    let is_finished = |session: &SourceSession| session.find_in(sources).has_generated();
    let unfinished = matches
        .by_sample
        .iter()
        .filter(|sessions| !sessions.iter().any(is_finished));
    unfinished.flatten().copied().collect()
}

/// Whether `run` waits for a session, rather than finishing it itself.
fn is_worth_waiting(run: &Run, session: SourceSession, matches: &Matches, sources: &[&Run]) -> bool {
    let source = sources[session.source];
    if source.is_over() || session.find_in(sources).generate.is_settled() {
        return false;
    }

    // Runs must never wait in a circle.
    if source.record.awaits_source && source.order > run.order {
        return false;
    }

    // A stopped source with other questions may never go on. But waiting costs nothing while the run is stopped too.
    let is_run_stopped = run.record.pause.is_some() || run.budget_reached().is_some();
    !is_stopped(source) || matches.continues_source || is_run_stopped
}

fn is_stopped(source: &Run) -> bool {
    matches!(
        source.idle,
        Some(
            IdleReason::Paused
                | IdleReason::Budget
                | IdleReason::Crashes
                | IdleReason::Source
                | IdleReason::Held
        )
    )
}

/// Returns the samples that get no session from a source. If there are none, one unfinished session has to begin again.
fn probe_positions(run: &Run, selection: &Selection, sources: &[&Run]) -> BTreeSet<u32> {
    let mut positions = BTreeSet::new();
    let mut first_unfinished = None;
    for (problem, session) in run.spec.problems.iter().zip(&selection.sessions) {
        match session {
            None => {
                positions.insert(problem.position);
            }
            Some(session) if !session.find_in(sources).has_generated() => {
                first_unfinished.get_or_insert(problem.position);
            }
            Some(_) => {}
        }
    }

    if positions.is_empty() {
        positions.extend(first_unfinished);
    }
    positions
}

/// Whether one of the sessions at `positions` has shown who usually answers, or all of them have ended.
fn has_probed(run: &Run, positions: &BTreeSet<u32>) -> bool {
    let probes: Vec<&ProblemState> = positions
        .iter()
        .filter_map(|position| Some(run.problem(*position)?.1))
        .collect();

    probes.iter().any(|probe| shows_answerers(probe))
        || probes.iter().all(|probe| probe.generate.is_settled())
}

/// Whether a session has finished with answers of its own, and without a gateway's fallback.
fn shows_answerers(problem: &ProblemState) -> bool {
    problem.has_generated() && problem.has_own_answers() && !problem.has_fallback()
}
