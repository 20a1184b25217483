//! Keeps overlapping runs within the slots, the budget and the cores of one.
//!
//! The load of each run's core enters, and limits for that core leave. [`allocation`] decides. Nothing is stored for the
//! group, so each run can be moved and resumed alone.

pub(super) mod allocation;
pub(super) mod server_news;

use std::path::PathBuf;
use std::time::Duration;

use roundhouse_core::Event;
use roundhouse_core::limits::pricing::{RunBudget, Spending};
use roundhouse_core::runs::load::RunLoad;
use roundhouse_proto::RunId;
use roundhouse_server::driver::DriverHandle;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::allocation::{Allocation, RunDemand, RunPhase};
use self::server_news::ServerNews;
use crate::console::signals::was_signalled;

/// How often a run that only has judging left reports its load. A report after each event would break up its batches.
const JUDGING_REPORT_INTERVAL: Duration = Duration::from_millis(100);
/// How long a run that stops waits for its core, which does not answer while the store is failing.
const LAST_UPDATE_TIMEOUT: Duration = Duration::from_secs(1);

/// What overlapping runs have in common. Clones share it.
#[derive(Clone)]
pub(crate) struct SharedMachine {
    pub(crate) allocation: watch::Sender<Allocation>,
    /// The directory through which the judges take turns on the cores.
    pub(crate) core_locks: PathBuf,
    /// Asks all runs to stop as they do after Ctrl-C.
    pub(crate) stop: CancellationToken,
    pub(crate) server_news: ServerNews,
}

/// One run's part of the machine.
#[derive(Clone)]
pub(crate) struct RunShare {
    pub(crate) machine: SharedMachine,
    run: usize,
}

/// Passes a run's share on to its core.
pub(crate) struct CoreLimiter<'a> {
    share: &'a RunShare,
    core: DriverHandle,
    id: RunId,
    /// The limits that the core has been sent.
    sessions_max: Option<usize>,
    budget: RunBudget,
    reserved_elsewhere: Spending,
    overlong_tokens: u64,
}

impl SharedMachine {
    /// Adds a run that is about to be prepared.
    pub(crate) fn open(&self, demand: RunDemand) -> RunShare {
        let mut run = 0;
        self.allocation
            .send_modify(|allocation| run = allocation.open(demand));
        RunShare {
            machine: self.clone(),
            run,
        }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stop.is_cancelled() || was_signalled()
    }
}

impl RunShare {
    pub(crate) fn phase(&self) -> RunPhase {
        self.machine.allocation.borrow().phase_of(self.run)
    }

    pub(crate) fn load(&self) -> RunLoad {
        self.machine.allocation.borrow().load_of(self.run)
    }

    /// See [`Allocation::set_phase`].
    pub(crate) fn set_phase(&self, phase: RunPhase) {
        self.machine
            .allocation
            .send_modify(|allocation| allocation.set_phase(self.run, phase));
    }

    /// See [`Allocation::set_slots`].
    pub(crate) fn set_slots(&self, slots: usize) {
        self.machine
            .allocation
            .send_modify(|allocation| allocation.set_slots(self.run, slots));
    }

    /// See [`Allocation::budget_of`].
    pub(crate) fn budget(&self) -> RunBudget {
        self.machine.allocation.borrow().budget_of(self.run)
    }

    /// See [`Allocation::overlong_tokens`].
    pub(crate) fn overlong_tokens(&self) -> u64 {
        self.machine.allocation.borrow().overlong_tokens
    }

    fn reserved_elsewhere(&self) -> Spending {
        self.machine.allocation.borrow().reserved_by_others(self.run)
    }

    fn claim(&self) -> usize {
        let mut sessions_max = 0;
        // A claim frees nothing, so no other run has to wake up.
        self.machine.allocation.send_if_modified(|allocation| {
            sessions_max = allocation.claim(self.run);
            false
        });
        sessions_max
    }

    fn report(&self, load: RunLoad, sessions_max: usize) {
        self.machine
            .allocation
            .send_if_modified(|allocation| allocation.report(self.run, load, sessions_max));
    }
}

impl<'a> CoreLimiter<'a> {
    /// Gives the core its first limits. Its workers must not have started yet.
    pub(crate) async fn start(share: &'a RunShare, core: DriverHandle, id: RunId) -> Self {
        let mut limiter = Self {
            share,
            core,
            id,
            sessions_max: None,
            budget: RunBudget::default(),
            reserved_elsewhere: Spending::default(),
            overlong_tokens: 0,
        };
        limiter.send_limits().await;
        limiter
    }

    /// Keeps the limits current until `work` ends, and then updates them once more.
    pub(crate) async fn accompany<T>(mut self, work: impl Future<Output = T>) -> T {
        let RunShare { machine, run } = self.share;
        let news = machine.server_news.exchange(*run, self.core.clone());
        let result = tokio::select! {
            result = work => result,
            never = news => match never {},
            never = self.keep_current() => match never {},
        };

        let _ = tokio::time::timeout(LAST_UPDATE_TIMEOUT, self.update()).await;
        result
    }

    async fn keep_current(&mut self) -> ! {
        let mut changes = self.share.machine.allocation.subscribe();
        loop {
            let load = self.update().await.unwrap_or_default();
            if load.open_sessions == 0 {
                tokio::time::sleep(JUDGING_REPORT_INTERVAL).await;
                continue;
            }

            tokio::select! {
                _ = changes.changed() => {}
                () = self.core.changed() => {}
            }
        }
    }

    /// Sends the core its current limits, and reports its load. Returns `None` if the core has stopped.
    async fn update(&mut self) -> Option<RunLoad> {
        let sessions_max = self.send_limits().await;

        let id = self.id;
        let load = self.core.query(move |core, _| core.run_load(id)).await??;
        self.share.report(load, sessions_max);
        Some(load)
    }

    /// Returns the number of sessions that the core may hold from now on.
    async fn send_limits(&mut self) -> usize {
        let run = self.id;
        let sessions_max = self.share.claim();
        // This is read before the budget and sent after it, so that a call which ends in between is in at least one of them.
        let reserved = self.share.reserved_elsewhere();

        // The core stores its budget. So a run that is resumed alone, even after a crash, knows what was left for it.
        let budget = self.share.budget();
        if budget != self.budget {
            self.core.send(Event::BudgetRequested { run, budget }).await;
            self.budget = budget;
        }

        if reserved != self.reserved_elsewhere {
            self.core.send(Event::ReservedElsewhere { run, reserved }).await;
            self.reserved_elsewhere = reserved;
        }

        let tokens = self.share.overlong_tokens();
        if tokens != self.overlong_tokens {
            self.core
                .send(Event::OverlongAnswerElsewhere { run, tokens })
                .await;
            self.overlong_tokens = tokens;
        }

        if self.sessions_max != Some(sessions_max) {
            self.core.send(Event::SessionsLimited { run, sessions_max }).await;
            self.sessions_max = Some(sessions_max);
        }
        sessions_max
    }
}
