//! Shows a comparison that the coordinator drives, with the output of a command that drives it itself.

use std::collections::BTreeMap;

use anyhow::Context as _;
use roundhouse_core::comparison::{ComparisonEvent, ComparisonProgress, Omission};
use roundhouse_proto::RunId;

use super::{ExperimentFollower, introduce};
use crate::client::run_files::fetch_summary;
use crate::client::seen::SeenRun;
use crate::console::exit_code::INTERRUPTED;
use crate::console::messages::{self, kept, note, notice};
use crate::console::signals::{ShutdownSignals, exit_on_unawaited_signal};
use crate::console::verbosity;
use crate::execute::experiment::announcing::{self, Turns};
use crate::execute::fleet::plan::FleetPlan;
use crate::execute::fleet::submit::handover::{Handover, POLL_INTERVAL};
use crate::execute::tally::Tally;

struct Watcher<'a> {
    follower: &'a ExperimentFollower<'a>,
    has_only_crashed: &'a dyn Fn() -> bool,
    plan: &'a FleetPlan,
    /// The planned runs, followed by the stages that have been announced.
    runs: Vec<RunId>,
    /// The state in which each run was last shown, by its index.
    shown: BTreeMap<usize, SeenRun>,
    turns: Turns,
    tally: Tally,
}

/// Follows the comparison until its driver has ended, or until the user interrupts, and downloads its results.
/// `has_only_crashed` says whether the methods have only crashed, in which case nothing is said about omitted runs.
pub(crate) async fn watch(
    follower: &ExperimentFollower<'_>,
    plan: &FleetPlan,
    handover: &Handover<'_>,
    has_only_crashed: &dyn Fn() -> bool,
) -> anyhow::Result<Tally> {
    let mut interrupts = ShutdownSignals::listen().context("listen for Ctrl-C")?;
    exit_on_unawaited_signal().context("listen for Ctrl-C")?;

    let runs: Vec<RunId> = plan.runs.iter().map(|run| run.setup.built.spec.run).collect();
    note!("the coordinator finishes the comparison, with any further stages, even if you stop this command");

    let mut watcher = Watcher {
        follower,
        has_only_crashed,
        plan,
        turns: Turns::new(runs.len()),
        runs,
        shown: BTreeMap::new(),
        tally: Tally::default(),
    };
    tokio::select! {
        biased;
        () = interrupts.next() => watcher.tally.add(0, INTERRUPTED.into()),
        watched = watcher.show_all() => watched?,
    }

    verbosity::turn_to_run(None);
    if watcher.tally.is_interrupted() {
        handover.explain();
    }
    Ok(watcher.tally)
}

impl Watcher<'_> {
    async fn show_all(&mut self) -> anyhow::Result<()> {
        let mut number = None;
        let mut event_count = 0;

        while !self.tally.is_interrupted() {
            let progress = self.progress().await?;
            if number.replace(progress.number) != Some(progress.number) {
                event_count = 0;
            }

            if let Some(event) = progress.events.get(event_count) {
                event_count += 1;
                self.show_event(event).await?;
            } else if let Some(omissions) = &progress.omissions {
                if !self.show_changed_run().await? {
                    return self.end(omissions).await;
                }
            } else {
                if let Some(wait) = progress.wait.filter(|wait| verbosity::is_new(wait)) {
                    notice!("{wait}");
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Like the follower of a run, this waits for a lost coordinator until the user interrupts.
    async fn progress(&self) -> anyhow::Result<ComparisonProgress> {
        let client = self.follower.client;
        loop {
            match client.comparison(&self.runs[..self.plan.runs.len()]).await {
                Err(error) if error.is_transient() => {
                    notice!(
                        "the coordinator at {} does not answer; still trying",
                        client.address()
                    );
                }
                progress => return Ok(progress?),
            }
        }
    }

    /// A later command may have taken over the comparison, so some events may be known, or concern other runs.
    async fn show_event(&mut self, event: &ComparisonEvent) -> anyhow::Result<()> {
        let id = match event {
            ComparisonEvent::Started { run } | ComparisonEvent::LossesRepeated { run, .. } => *run,
            ComparisonEvent::StageDrawn {
                run,
                number,
                description,
            } => {
                if !self.runs.contains(run) {
                    self.runs.push(*run);
                    announcing::stage(*number, description);
                }
                *run
            }
            ComparisonEvent::Reported { text } => {
                messages::print(kept(text.clone()));
                return Ok(());
            }
        };

        if let Some(index) = self.runs.iter().position(|run| *run == id) {
            self.show_run(index).await?;
        }
        Ok(())
    }

    /// Follows a run that has gone on since it was shown. Returns whether there was one.
    async fn show_changed_run(&mut self) -> anyhow::Result<bool> {
        let indices: Vec<usize> = self.shown.keys().copied().collect();
        for index in indices {
            if self.show_run(index).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Follows a run, unless it has been shown as it is now. Returns whether it did.
    async fn show_run(&mut self, index: usize) -> anyhow::Result<bool> {
        let client = self.follower.client;
        let current = client.existing_run(self.runs[index]).await?;

        let progress = |run: &SeenRun| (run.as_str(), run.settled_count(), run.errors_n, run.calls_n);
        let before = self.shown.get(&index).map(progress);
        if before == Some(progress(&current)) {
            return Ok(false);
        }

        let followed = match self.plan.runs.get(index) {
            Some(run) => {
                if before.is_none() {
                    self.turns.announce(index, &run.step.run.name);
                    introduce(run);
                }
                self.follower.follow_and_download(&run.setup.built.spec).await?
            }
            None => {
                self.follower
                    .follow_and_download(&client.spec_of(&current).await?)
                    .await?
            }
        };

        self.tally.add(index, followed.code);
        if let Some(end) = followed.end {
            self.shown.insert(index, end.status);
        }
        Ok(true)
    }

    /// Says what was left out, and downloads the stages of earlier commands, which the conclusion also uses.
    async fn end(&mut self, omissions: &[Omission]) -> anyhow::Result<()> {
        let ExperimentFollower { client, request, .. } = *self.follower;

        verbosity::turn_to_run(None);
        let announces_omissions = !omissions.is_empty() && !(self.has_only_crashed)();
        for (index, omission) in (self.runs.len()..).zip(omissions) {
            if announces_omissions {
                announcing::omission(omission, &request.command);
            }
            self.tally.add_omission(index, omission);
        }

        for run in client.own_runs_in(&request.subdirectory).await?.runs {
            if let Some(stage) = run.later_stage()
                && run.state.is_over()
                && self.runs.contains(&stage.baseline)
                && !self.runs.contains(&run.run)
            {
                let summary = fetch_summary(client, run.run).await.context("fetch a stage")?;
                self.follower.download(run.run, &summary, Some(stage)).await?;
            }
        }
        Ok(())
    }
}
