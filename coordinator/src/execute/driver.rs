//! Decides what an experiment does next: start a run, release a baseline, draw a stage, or conclude.
//!
//! The outline of the plan and the stored facts enter, and one decision at a time leaves. The driver never prints, and
//! does not know where the runs take place. It remembers only what it has asked for, and asking again costs nothing. So a
//! new driver can take over at any time, which is what a repeated command does.

pub(super) mod facts;
pub(super) mod next_stage;
mod obstacle;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use self::facts::{MethodHealth, RunOutline, StageOutline, StoredFacts};
use self::next_stage::WantedStage;
pub(super) use self::obstacle::Obstacle;
use crate::plan::ModelCheck;

/// Drives the runs of one command.
pub(super) struct Driver {
    /// The planned runs, followed by the later stages.
    runs: Vec<DrivenRun>,
    /// The runs that have started and not stopped, the oldest first.
    running: VecDeque<usize>,
    order: StartOrder,
    /// The baselines that may need another stage. The last one comes first, since its model is still being served.
    growing: Vec<usize>,
}

/// When runs start beside others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartOrder {
    /// Each run starts as soon as it can, and the back end shares its slots among them.
    Together,
    /// The runs start in the order in which they would take turns. The next one starts early if there is room for it.
    #[cfg_attr(
        not(any(feature = "local", test)),
        expect(dead_code, reason = "only local runs take turns")
    )]
    InTurn,
}

/// What happens next.
#[derive(Debug)]
pub(super) enum Decision {
    /// Something is done for this run.
    Perform(usize, Command),
    /// This run cannot go on, because the facts that it depends on cannot be read.
    GiveUp(usize, anyhow::Error),
    /// Nothing is left to do.
    Conclude,
}

/// What is done for a run. If that fails, the caller reports [`RunEnd::Abandoned`].
#[derive(Debug, PartialEq)]
pub(super) enum Command {
    /// Start it, or continue it.
    Start,
    /// Do the same for a later stage.
    DrawStage(WantedStage),
    /// Follow it until there may be room for another run, or until it stops. In that case, call [`Driver::record_end`].
    Follow,
    /// Wait a moment, because a baseline is held until this method has finished a sample.
    AwaitSample,
    /// Plan the next stage of this baseline, and then call [`Driver::add_stage`].
    PlanStage(WantedStage),
    /// Ask which model this stage would get, and then call [`Driver::record_model`].
    CheckModel { baseline: usize },
    /// Leave it out, and say why.
    Skip(Obstacle),
}

/// How a run has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RunEnd {
    /// The command has nothing more to do for it.
    Settled,
    /// It was skipped, or has failed.
    Abandoned,
}

struct DrivenRun {
    outline: RunOutline,
    phase: Phase,
    stage: Option<DrivenStage>,
}

/// ```text
/// Waiting ──▶ Running ──▶ Stopped
///    └───────────────────────▲
/// ```
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Waiting,
    Running,
    Stopped(RunEnd),
}

struct DrivenStage {
    wanted: WantedStage,
    outline: StageOutline,
    /// `None` until the server has been asked.
    model: Option<ModelCheck>,
}

/// What a waiting run needs.
enum Readiness {
    /// It is time for this command.
    Due(Command),
    /// Another run has to start or to stop first.
    Later,
    /// This method has to finish a sample first.
    Held(usize),
    /// It is a stage whose results exist.
    Stored,
}

impl Driver {
    pub(super) fn new(outlines: Vec<RunOutline>, order: StartOrder) -> Self {
        let growing = (0..outlines.len())
            .filter(|&run| outlines[run].growth.is_some())
            .collect();
        Self {
            runs: outlines
                .into_iter()
                .map(|outline| DrivenRun::new(outline, None))
                .collect(),
            running: VecDeque::new(),
            order,
            growing,
        }
    }

    /// Returns the next decision. Apart from the commands that wait, there are only a few for each run, and the number of
    /// stages is bounded by `TRIES_MAX`.
    pub(super) fn decide(&mut self, facts: &impl StoredFacts) -> Decision {
        let start = if self.order == StartOrder::Together || self.running.is_empty() {
            self.start_next(facts)
        } else {
            self.start_early(facts)
        };
        if let Some(decision) = start {
            return decision;
        }
        if let Some(run) = self.oldest_running() {
            return Decision::Perform(run, Command::Follow);
        }

        self.grow_baseline(facts).unwrap_or(Decision::Conclude)
    }

    /// Says for each run whether its start depends on the results of another one.
    pub(super) fn dependent_runs(&self) -> Vec<bool> {
        let mut dependent: Vec<bool> = Vec::new();
        for DrivenRun { outline, .. } in &self.runs {
            let has_dependent_source = outline.sources.iter().any(|&source| dependent[source]);
            dependent.push(
                has_dependent_source || !outline.after.is_empty() || self.are_all_external(&outline.methods),
            );
        }
        dependent
    }

    /// Returns the oldest run that has started and not stopped.
    pub(super) fn oldest_running(&self) -> Option<usize> {
        self.running.front().copied()
    }

    /// Notes that a run has stopped.
    pub(super) fn record_end(&mut self, run: usize, end: RunEnd) {
        self.set_phase(run, Phase::Stopped(end));
    }

    /// Adds a stage as the next run.
    pub(super) fn add_stage(&mut self, wanted: WantedStage, outline: StageOutline) {
        self.growing.push(wanted.baseline);

        let run = RunOutline {
            sources: outline.sources.clone(),
            ..RunOutline::default()
        };
        let model = (!outline.is_paid).then_some(ModelCheck::Passed);
        self.runs.push(DrivenRun::new(
            run,
            Some(DrivenStage {
                wanted,
                outline,
                model,
            }),
        ));
    }

    /// Notes which model a stage would get.
    pub(super) fn record_model(&mut self, run: usize, check: ModelCheck) {
        if let Some(stage) = &mut self.runs[run].stage {
            stage.model = Some(check);
        }
    }

    fn set_phase(&mut self, run: usize, phase: Phase) {
        self.runs[run].phase = phase;
        self.running.retain(|&other| other != run);
        if phase == Phase::Running {
            self.running.push_back(run);
        }
    }

    /// Takes the first waiting run that need not wait any longer.
    fn start_next(&mut self, facts: &impl StoredFacts) -> Option<Decision> {
        let mut awaited = None;
        for run in 0..self.runs.len() {
            if self.runs[run].phase != Phase::Waiting {
                continue;
            }

            match self.readiness(run, facts) {
                Ok(Readiness::Due(command)) => {
                    if matches!(command, Command::Start | Command::DrawStage(_)) {
                        self.set_phase(run, Phase::Running);
                    } else if matches!(command, Command::Skip(_)) {
                        self.record_end(run, RunEnd::Abandoned);
                    }
                    return Some(Decision::Perform(run, command));
                }
                Ok(Readiness::Later) => {}
                Ok(Readiness::Held(method)) => awaited = awaited.or(Some(method)),
                Ok(Readiness::Stored) => self.record_end(run, RunEnd::Settled),
                Err(error) => {
                    self.record_end(run, RunEnd::Abandoned);
                    return Some(Decision::GiveUp(run, error));
                }
            }
        }

        Some(Decision::Perform(awaited?, Command::AwaitSample))
    }

    /// Starts the run whose turn is next, if it can run beside the active ones. An obstacle or an error is left for that
    /// turn.
    fn start_early(&mut self, facts: &impl StoredFacts) -> Option<Decision> {
        let is_waiting = |&run: &usize| self.runs[run].phase == Phase::Waiting;
        let next = (0..self.runs.len())
            .filter(is_waiting)
            .find(|&run| !self.predecessors(run).iter().any(is_waiting))?;

        if !facts.has_room_for(next)
            || !matches!(self.readiness(next, facts), Ok(Readiness::Due(Command::Start)))
        {
            return None;
        }
        self.set_phase(next, Phase::Running);
        Some(Decision::Perform(next, Command::Start))
    }

    /// Returns the runs that have to start before this one.
    fn predecessors(&self, run: usize) -> Vec<usize> {
        let outline = &self.runs[run].outline;
        let mut earlier = [outline.after.as_slice(), &outline.sources].concat();
        if self.are_all_external(&outline.methods) {
            earlier.extend(&outline.methods);
        }
        earlier
    }

    fn readiness(&self, run: usize, facts: &impl StoredFacts) -> anyhow::Result<Readiness> {
        let DrivenRun { outline, stage, .. } = &self.runs[run];
        if let Some(stage) = stage {
            if let Some(command) = stage.precondition() {
                return Ok(Readiness::Due(command));
            }
            // After a crash, the files of a complete run may be missing or out of date.
            if stage.outline.is_complete
                && facts
                    .results(run)?
                    .is_some_and(|results| !results.has_lost_samples())
            {
                return Ok(Readiness::Stored);
            }
        }

        let has_stopped = |&earlier: &usize| matches!(self.runs[earlier].phase, Phase::Stopped(_));
        if !outline.after.iter().all(has_stopped) {
            return Ok(Readiness::Later);
        }
        if let Some(hold) = self.hold_for(&outline.methods, facts)? {
            return Ok(hold);
        }

        for &source in &outline.sources {
            match self.runs[source].phase {
                Phase::Waiting => return Ok(Readiness::Later),
                Phase::Stopped(_) if facts.status(source)?.has_open_sessions => {
                    return Ok(Readiness::Due(Command::Skip(Obstacle::UnfinishedSource(source))));
                }
                // A fleet makes a run wait for the samples of an active source. Locally, `has_room_for` rules that case out.
                Phase::Running | Phase::Stopped(_) => {}
            }
        }

        Ok(Readiness::Due(match stage {
            Some(stage) => Command::DrawStage(stage.wanted.clone()),
            None => Command::Start,
        }))
    }

    /// Holds the baseline of `methods` until one of them works. Returns `None` once it is released.
    fn hold_for(&self, methods: &[usize], facts: &impl StoredFacts) -> anyhow::Result<Option<Readiness>> {
        if !self.are_all_external(methods) {
            return Ok(None);
        }
        if methods
            .iter()
            .any(|&method| self.runs[method].phase == Phase::Waiting)
        {
            return Ok(Some(Readiness::Later));
        }

        let mut untried = None;
        for &method in methods {
            match facts.status(method)?.method {
                MethodHealth::Working => return Ok(None),
                MethodHealth::Untried => untried = untried.or(Some(method)),
                MethodHealth::Broken => {}
            }
        }

        Ok(Some(match untried {
            Some(method) => Readiness::Held(method),
            None => Readiness::Due(Command::Skip(Obstacle::BrokenMethods)),
        }))
    }

    /// A built-in method needs its baseline in any case, and may take samples from it.
    fn are_all_external(&self, methods: &[usize]) -> bool {
        !methods.is_empty()
            && methods
                .iter()
                .all(|&method| self.runs[method].outline.is_external)
    }

    fn grow_baseline(&mut self, facts: &impl StoredFacts) -> Option<Decision> {
        while let Some(baseline) = self.growing.pop() {
            let stages: Vec<usize> = (0..self.runs.len())
                .filter(|&run| self.runs[run].extends(baseline))
                .collect();
            let latest = stages.last().copied().unwrap_or(baseline);
            if self.runs[latest].phase == Phase::Stopped(RunEnd::Abandoned) {
                continue;
            }

            match WantedStage::derive(baseline, &self.runs[baseline].outline, &stages, facts) {
                Ok(Some(stage)) => return Some(Decision::Perform(baseline, Command::PlanStage(stage))),
                Ok(None) => {}
                Err(error) => return Some(Decision::GiveUp(baseline, error)),
            }
        }
        None
    }
}

impl DrivenRun {
    fn new(outline: RunOutline, stage: Option<DrivenStage>) -> Self {
        Self {
            outline,
            phase: Phase::Waiting,
            stage,
        }
    }

    fn extends(&self, baseline: usize) -> bool {
        self.stage
            .as_ref()
            .is_some_and(|stage| stage.wanted.baseline == baseline)
    }
}

impl DrivenStage {
    /// Returns what has to be done before the stage is drawn, or instead of that.
    fn precondition(&self) -> Option<Command> {
        let baseline = self.wanted.baseline;
        if self.wanted.lacks_budget && self.outline.is_paid {
            return Some(Command::Skip(Obstacle::NoBudget(self.wanted.clone())));
        }

        match self.model.clone() {
            None => Some(Command::CheckModel { baseline }),
            Some(ModelCheck::Passed) => None,
            Some(ModelCheck::Changed(change)) => {
                Some(Command::Skip(Obstacle::OtherModel { baseline, change }))
            }
            Some(ModelCheck::Unanswered(reason)) => {
                Some(Command::Skip(Obstacle::UnknownModel { baseline, reason }))
            }
        }
    }
}
