//! Watches one run: enforces its CPU, memory and wall limits and the worker's own memory limit, and detects its end.
//!
//! Takes a program that has just started (executed by the init process or forked by a server), handles the worker's
//! messages during the run, and returns a [`RunEnd`]. A run ends when its main process exits. All other processes are
//! killed and reaped before the init replies. The worker enforces the output limit by sending `Kill`.

use std::cell::Cell;
use std::io;
use std::os::fd::BorrowedFd;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::process::Signal;

use super::broker::BrokeredRun;
use super::cgroup::{CgroupControls, WorkerMemory};
use super::process_limit::{ProcessCount, ThreadExcess};
use super::processes::{ProcessScope, ProcessUsage, ProgramProcesses};
use super::server::{ForkServerProcess, ServerError, ServerMessage};
use super::wall_clock::WallClock;
use crate::channel::{MessageChannel, timespec};
use crate::laps::{CpuAndWallTime, LapClock, LapTracker};
use crate::message::InitRequest;
use crate::overtime::{
    CpuSpeed, FACTOR_MAX, HostLoad, MemoryFootprint, OvertimePolicy, WATCH_LOAD_AFTER_US, own_pace,
    unpinned_pace,
};
use crate::process_end::ProcessEnd;
use crate::run::{CrossedLimit, ProcessTermination, RunContinuation, RunEnd, RunLimits};
use crate::sys::{self, ProcessId, ReapedChild, WaitMode, WaitOutcome};

/// The longest measurement interval for a steady program: one that has neither changed its size nor begun a new lap or step for
/// [`STEADY_AFTER`]. At the usual interval, measuring takes about 3 % of the program's CPU.
const MEASURE_STEADY_EVERY: Duration = Duration::from_millis(40);
const STEADY_AFTER: Duration = Duration::from_millis(200);
/// A steady program is measured at least this many times within its CPU limit, since a lap is noticed that much later.
const STEADY_MEASUREMENTS_MIN: u32 = 200;
/// The minimum measurement interval, used as a program approaches its CPU limit.
const MEASURE_PAUSE_MIN: Duration = Duration::from_millis(2);
/// The interval between measurements of proportional memory, which counts shared pages once.
const SUM_EVERY: Duration = Duration::from_millis(100);
/// A program that uses at most this much memory may continue when the worker is short of memory.
const SMALL_PROGRAM_BYTES: u64 = 64 << 20;
/// Timeout for a fork server to report the exit of a killed program. It is shorter than the time that the worker waits
/// for the init's reply.
const SERVER_REPORTS_WITHIN: Duration = Duration::from_secs(2);
/// The fraction of the wall limit that a program must spend asleep before host load is ruled out as the cause of a
/// timeout.
const ASLEEP_SHARE_MIN: f64 = 0.95;

/// Why the init cannot continue.
pub(super) enum FatalInitError {
    /// The worker closed its socket.
    WorkerEnded,
    Failed(io::Error),
}

impl From<io::Error> for FatalInitError {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}

/// The channel through which the worker can stop or pause a run.
pub(super) struct RunControl<'a> {
    pub(super) channel: &'a mut MessageChannel,
    pub(super) seq: u64,
    pub(super) flow: RunContinuation,
    pub(super) is_paused: bool,
}

impl RunControl<'_> {
    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.channel.fd()
    }

    /// Receives one message from the worker, which may stop or pause the run.
    pub(super) fn receive(&mut self) -> Result<(), FatalInitError> {
        match self.channel.receive()? {
            Some((InitRequest::Kill { seq }, _)) => {
                // Ignore a late `Kill` that was meant for an earlier run.
                if seq == self.seq {
                    self.flow = RunContinuation::Stop;
                }
                Ok(())
            }
            Some((InitRequest::Pause { seq, is_paused }, _)) => {
                self.is_paused = is_paused && seq == self.seq;
                Ok(())
            }
            Some((other, _)) => Err(io::Error::other(format!("`{other:?}` came during a run")).into()),
            None => Err(FatalInitError::WorkerEnded),
        }
    }
}

/// A run in progress.
pub(super) struct RunWatchdog<'a> {
    pub(super) processes: &'a ProgramProcesses,
    pub(super) main: MainProcess<'a>,
    pub(super) limits: RunLimits,
    pub(super) laps: Option<LapTracker<'a>>,
    /// The start of the run. A pause moves it forward, so that it counts towards no limit.
    pub(super) started: Instant,
    pub(super) process_count: ProcessCount,
    /// The number of CPUs that the program can use simultaneously.
    pub(super) processors: u32,
    pub(super) best_pace: &'a Cell<u64>,
    pub(super) controls: Option<&'a CgroupControls>,
    pub(super) worker_memory: &'a WorkerMemory,
}

/// The main process of a run.
pub(super) enum MainProcess<'a> {
    /// A child of this process.
    Child {
        pid: ProcessId,
        end: &'a ProcessEnd,
        brokered: Option<BrokeredRun<'a>>,
    },
    /// A child of a fork server. The server reaps the child and reports its exit.
    Forked {
        pid: ProcessId,
        server: &'a ForkServerProcess,
    },
}

/// The events that are ready to be handled.
struct ReadyEvents {
    worker: bool,
    /// The main process has exited, or its fork server has sent a message.
    main: bool,
    /// The server has exited.
    server: bool,
}

/// The measurements and events recorded so far for a run.
#[derive(Default)]
struct RunObservations {
    /// The wait status and elapsed time of the main process, once it has exited.
    main: Option<(i32, Duration)>,
    reaped_cpu_us: u64,
    /// The highest total CPU time measured. It includes children whose parent ignores SIGCHLD, since reaping never
    /// reports their usage.
    measured_cpu_us: u64,
    memory_bytes: u64,
    /// The latest sum of the resident sizes.
    resident_bytes: u64,
    limit: Option<CrossedLimit>,
    killed_at: Option<Instant>,
    summed_at: Option<Instant>,
    pace: CpuSpeed,
    /// The highest page fault count measured.
    faults: u64,
    /// The host's load early in the run. Sampled only if the run is allowed to exceed its CPU limit (overtime).
    first_load: Option<HostLoad>,
    /// The share of the program's CPU time during which other work may have run, unless that is all of it. Measured when
    /// the program reaches its CPU limit.
    contended_share: Option<f64>,
    /// The resident size of the largest process's mapped files, measured at the same time.
    file_bytes: u64,
    clock: WallClock,
    laps: LapClock,
    /// The elapsed time at the start of the current test (lap).
    elapsed_before_lap: Duration,
    /// The time that the program had slept by then.
    slept_before_lap: Duration,
    /// Whether the program has reached a CPU limit. If so, it may not start another test (lap) or another step of a
    /// test.
    is_late: bool,
    /// Whether the user's other processes have left the program too few.
    was_crowded: bool,
    /// The time up to which the current pause has been left out of the run's elapsed time.
    paused_until: Option<Instant>,
}

impl RunWatchdog<'_> {
    /// Waits until the run and all its processes have ended.
    ///
    /// # Errors
    /// Returns [`ServerError::NotServed`] if the server failed before it reported the exit of its child.
    pub(super) fn until_end(mut self, control: &mut RunControl<'_>) -> Result<RunEnd, ServerError> {
        let mut seen = RunObservations::default();
        let main_ended = match self.until_main_ends(&mut seen, control) {
            Err(ServerError::Fatal(fatal)) => return Err(fatal.into()),
            other => other,
        };

        // If the server has exited, the main process has been reparented to this process and is killed with the rest.
        self.processes
            .end_all(|child| seen.add(self.pid(), child, self.started))?;
        let orphans = self.processes.usage_of_orphans();
        seen.was_crowded |= self.process_count.is_crowded(0);
        seen.reaped_cpu_us += orphans.cpu_us;
        seen.memory_bytes = seen.memory_bytes.max(orphans.memory_bytes);

        if seen.limit.is_none() {
            // A new lap may have started since the last measurement.
            let elapsed = seen.clock.counted() + seen.clock.delay();
            self.follow_laps(&mut seen, elapsed);
        }

        let ending = self.ending(&seen);
        match main_ended {
            // If the run exceeded a limit or was killed, its result stands even if the fork server died too.
            Err(error) if seen.killed_at.is_none() && ending.crossed.is_none() => Err(error),
            _ => Ok(ending),
        }
    }

    /// Monitors the run until its main process has been reaped.
    fn until_main_ends(
        &mut self,
        seen: &mut RunObservations,
        control: &mut RunControl<'_>,
    ) -> Result<(), ServerError> {
        let every = self.processes.measure_every();
        let steady_every = self.steady_interval(every);
        let mut changed_at = self.started;
        let mut measure_at = self.started + self.pause_before_limit(0, every);

        loop {
            let now = Instant::now();
            self.follow_pause(seen, control, now)?;

            if seen.killed_at.is_none() {
                if now >= measure_at {
                    let before = (seen.resident_bytes, seen.laps.progress);
                    self.measure(seen, now);
                    if before != (seen.resident_bytes, seen.laps.progress) {
                        changed_at = now;
                    }

                    let is_steady = now - changed_at >= STEADY_AFTER;
                    let interval = if is_steady { steady_every } else { every };
                    measure_at = now + self.pause_before_limit(seen.lap_cpu_us(), interval);
                }
                if seen.limit.is_some() || control.flow == RunContinuation::Stop {
                    seen.killed_at = Some(now);
                    self.processes.signal_all(Signal::KILL)?;
                }
            }

            let pause = match seen.killed_at {
                Some(_) => every,
                None => measure_at - now,
            };
            let ready = self.wait(control.fd(), pause.max(MEASURE_PAUSE_MIN))?;
            if ready.worker {
                control.receive()?;
            }

            self.reap(seen, &ready)?;
            if seen.main.is_some() {
                return Ok(());
            }
            if let MainProcess::Forked { server, .. } = self.main
                && let Some(killed_at) = seen.killed_at
                && killed_at.elapsed() > SERVER_REPORTS_WITHIN
            {
                return Err(server.fail(Some("it did not report the end of its child")));
            }
        }
    }

    /// Returns the measurement interval for a steady program, which is never shorter than the `usual` one.
    fn steady_interval(&self, usual: Duration) -> Duration {
        // Only a control group stops a program that suddenly grows.
        if !self.controls.is_some_and(CgroupControls::counts_oom_kills) {
            return usual;
        }

        let longest = self.lap_limits().cpu / STEADY_MEASUREMENTS_MIN;
        longest.min(MEASURE_STEADY_EVERY).max(usual)
    }

    /// Stops or continues the program's processes as the worker asks. They are still measured during a pause, because a
    /// program can have a timer continue it.
    fn follow_pause(
        &mut self,
        seen: &mut RunObservations,
        control: &RunControl<'_>,
        now: Instant,
    ) -> io::Result<()> {
        let was_paused = seen.paused_until.is_some();
        if let Some(paused_until) = seen.paused_until {
            self.started += now - paused_until;
        }
        seen.paused_until = control.is_paused.then_some(now);

        match (was_paused, control.is_paused) {
            (false, true) => self.processes.signal_all(Signal::STOP),
            (true, false) => self.processes.signal_all(Signal::CONT),
            (false, false) | (true, true) => Ok(()),
        }
    }

    fn pid(&self) -> ProcessId {
        match self.main {
            MainProcess::Child { pid, .. } | MainProcess::Forked { pid, .. } => pid,
        }
    }

    /// Waits for a process to exit, a message to arrive, or the timeout to expire. Answers a brokered call.
    fn wait(&self, worker: BorrowedFd<'_>, time: Duration) -> io::Result<ReadyEvents> {
        let mut events = vec![PollFd::new(&worker, PollFlags::IN)];
        match &self.main {
            MainProcess::Child { end, brokered, .. } => {
                events.push(PollFd::new(end, PollFlags::IN));
                if let Some(run) = brokered {
                    events.push(PollFd::from_borrowed_fd(run.listener, PollFlags::IN));
                }
            }
            MainProcess::Forked { server, .. } => events.extend(server.events()),
        }

        match poll(&mut events, Some(&timespec(time))) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }

        if let MainProcess::Child {
            brokered: Some(run), ..
        } = self.main
            && events[2].revents().contains(PollFlags::IN)
        {
            run.answer(self.processes)?;
        }

        let is_ready = |at: usize| events.get(at).is_some_and(|event| !event.revents().is_empty());
        let (main, server) = match &self.main {
            MainProcess::Child { end, .. } => (is_ready(1) && end.confirm()?, false),
            MainProcess::Forked { server, .. } => (is_ready(1), is_ready(2) && server.end.confirm()?),
        };
        Ok(ReadyEvents {
            worker: is_ready(0),
            main,
            server,
        })
    }

    /// Reaps and records processes that have exited.
    fn reap(&self, seen: &mut RunObservations, ready: &ReadyEvents) -> Result<(), ServerError> {
        match &self.main {
            MainProcess::Child { pid, .. } => {
                let which = match self.processes.scope {
                    ProcessScope::Namespace { .. } if !ready.main => return Ok(()),
                    ProcessScope::Namespace { .. } => *pid,
                    // Without a pid namespace, orphans are reparented to this process.
                    ProcessScope::Descendants => -1,
                };
                while let WaitOutcome::Reaped(child) = sys::wait_for(which, WaitMode::NotAtAll)? {
                    seen.add(*pid, child, self.started);
                }
                Ok(())
            }
            MainProcess::Forked { .. } if !ready.main && !ready.server => Ok(()),
            MainProcess::Forked { pid, server } => match server.receive()? {
                Some(ServerMessage::Ended {
                    status,
                    cpu_us,
                    memory_bytes,
                }) => {
                    let child = ReapedChild {
                        pid: *pid,
                        status,
                        cpu_us,
                        memory_bytes,
                    };
                    seen.add(*pid, child, self.started);
                    Ok(())
                }
                Some(ServerMessage::Closed) => Err(server.fail(None)),
                None if ready.server => Err(server.fail(None)),
                None => Ok(()),
                Some(_) => Err(server.fail(Some("it sent an unexpected message during a run"))),
            },
        }
    }

    fn measure(&self, seen: &mut RunObservations, now: Instant) {
        // Read the orphans' usage before measuring the running processes. An orphan that is reaped between the two
        // reads is then missed until the next measurement. In the opposite order, it would be counted twice.
        let orphans = self.processes.usage_of_orphans();
        let threads_max = self.process_count.watched_limit(self.limits.processes);
        let usage = self.processes.count(self.pid(), threads_max);

        let is_crowded = || self.process_count.is_crowded(usage.threads);
        let count_again = || self.processes.count(self.pid(), threads_max).threads;
        let excess = ThreadExcess::find(usage.threads, threads_max, is_crowded, count_again);
        if excess == Some(ThreadExcess::Program) {
            seen.limit = Some(CrossedLimit::Processes);
            return;
        }

        seen.was_crowded |= excess == Some(ThreadExcess::Others);
        seen.faults = seen.faults.max(usage.faults);

        let total_us = seen.reaped_cpu_us + orphans.cpu_us + usage.cpu_us;
        seen.measured_cpu_us = seen.measured_cpu_us.max(total_us);
        let elapsed = now - self.started;
        let cpu = Duration::from_micros(seen.measured_cpu_us);
        seen.clock
            .sample(elapsed, cpu, || self.processes.activity(&usage.pids));

        seen.memory_bytes = seen.memory_bytes.max(orphans.memory_bytes);
        let lacks_memory = self.measure_memory(seen, &usage, now);

        let has_moved_on = self.follow_laps(seen, elapsed);
        let (cpu_share, wall_share) = seen.laps.shares(self.lap_limits(), seen.times());
        if self.limits.overtime == OvertimePolicy::Granted {
            self.measure_host(seen, &usage.pids);
        }

        if self.exceeds_memory(seen) {
            seen.limit = Some(CrossedLimit::Memory);
        } else if seen.is_late && has_moved_on {
            seen.limit = Some(CrossedLimit::Cpu);
        } else if cpu_share >= 1.0 {
            if !seen.is_late {
                seen.is_late = true;
                seen.contended_share = self.contended_share(seen);
                seen.file_bytes = usage.largest.map_or(0, |pid| self.processes.file_bytes(pid));
            }
            seen.limit = self.beyond_cpu_limit(seen, cpu_share);
        }

        if wall_share >= 1.0 {
            seen.limit.get_or_insert(CrossedLimit::Wall);
        } else if elapsed - seen.elapsed_before_lap >= self.limits.elapsed_max() {
            seen.limit.get_or_insert(CrossedLimit::Starved);
        } else if lacks_memory {
            seen.limit.get_or_insert(CrossedLimit::HostMemory);
        }
    }

    /// Records the memory of the running processes. Returns whether the worker is short of memory for this program.
    fn measure_memory(&self, seen: &mut RunObservations, usage: &ProcessUsage, now: Instant) -> bool {
        seen.memory_bytes = seen.memory_bytes.max(usage.largest_bytes);
        seen.resident_bytes = usage.sum_bytes;

        let may_be_large = usage.sum_bytes > SMALL_PROGRAM_BYTES || self.processes.proc.is_none();
        let lacks_memory = may_be_large && self.worker_memory.is_nearly_full();

        // A program above its own limit must get that verdict, even if the worker is short of memory too.
        let sum_is_due = lacks_memory || seen.summed_at.is_none_or(|at| now - at >= SUM_EVERY);
        if usage.pids.len() > 1 && usage.sum_bytes > self.limits.memory_bytes && sum_is_due {
            seen.summed_at = Some(now);
            let sum = self.processes.proportional_bytes(&usage.pids);
            seen.memory_bytes = seen.memory_bytes.max(sum);
        }

        lacks_memory
    }

    /// Records the CPU's speed and the host's load, from which the overtime is computed.
    fn measure_host(&self, seen: &mut RunObservations, pids: &[ProcessId]) {
        let is_long = seen.lap_cpu_us() >= WATCH_LOAD_AFTER_US;

        // A pause has no load, and would hide the slowdown that the program has met.
        if seen.paused_until.is_none() && (is_long || self.processors == 1) {
            self.measure_pace(seen, pids);
        }
        if seen.first_load.is_none() && is_long {
            seen.first_load = self.load(seen);
        }
    }

    /// Measures the speed of the program's CPU.
    fn measure_pace(&self, seen: &mut RunObservations, pids: &[ProcessId]) {
        let pace = match self.processors {
            1 => Some(own_pace()),
            _ => unpinned_pace(&self.processes.busy_cpus(pids), self.best_pace.get()),
        };
        if let Some(pace) = pace {
            self.best_pace.update(|best| best.max(pace));
            seen.pace.record(pace);
        }
    }

    /// Reads the progress file and returns whether the progress has changed. Call this after measuring CPU and wall
    /// time.
    fn follow_laps(&self, seen: &mut RunObservations, elapsed: Duration) -> bool {
        let Some(progress) = self.laps.and_then(|laps| laps.read()) else {
            return false;
        };
        if progress == seen.laps.progress {
            return false;
        }

        if !seen.is_late && seen.laps.advance(progress, seen.times()) {
            seen.elapsed_before_lap = elapsed;
            seen.slept_before_lap = seen.clock.slept();
            seen.pace = CpuSpeed::default();
            seen.first_load = None;
        }
        true
    }

    fn lap_limits(&self) -> CpuAndWallTime {
        CpuAndWallTime {
            cpu: Duration::from_millis(self.limits.cpu_ms),
            wall: self.limits.wall(),
        }
    }

    fn load(&self, seen: &RunObservations) -> Option<HostLoad> {
        Some(HostLoad {
            host_us: self.processes.cpu_of_host_us()?,
            program_us: seen.lap_cpu_us(),
        })
    }

    fn contended_share(&self, seen: &RunObservations) -> Option<f64> {
        // Ignore the load if the step has its own CPU limit. The load is measured over an entire lap, and may have been
        // higher during the latest step.
        if seen.laps.limits_step() {
            return None;
        }

        let first = seen.first_load?;
        self.load(seen)?.contended_share_since(first)
    }

    /// Returns the reason to kill a program that has reached its CPU limit, or `None` if it may continue in overtime.
    fn beyond_cpu_limit(&self, seen: &RunObservations, cpu_share: f64) -> Option<CrossedLimit> {
        if self.limits.overtime == OvertimePolicy::None {
            return Some(CrossedLimit::Cpu);
        }

        let factor = self.overtime_factor(seen);
        if factor > f64::from(FACTOR_MAX) {
            return Some(CrossedLimit::Cpu);
        }
        (cpu_share >= factor).then_some(CrossedLimit::Overtime)
    }

    fn overtime_factor(&self, seen: &RunObservations) -> f64 {
        let footprint = MemoryFootprint {
            data_bytes: seen.memory_bytes.saturating_sub(seen.file_bytes),
            faults: seen.faults,
            is_forked: matches!(self.main, MainProcess::Forked { .. }),
        };

        seen.pace
            .factor(self.best_pace.get(), footprint, seen.contended_share)
    }

    fn exceeds_memory(&self, seen: &RunObservations) -> bool {
        self.controls.is_some_and(CgroupControls::has_oom_kills)
            || seen.memory_bytes > self.limits.memory_bytes
    }

    /// Returns the shortest time in which the program could reach its CPU limit, capped at `every`.
    fn pause_before_limit(&self, used_us: u64, every: Duration) -> Duration {
        let Some(left) = self.cpu_limit_us().checked_sub(used_us) else {
            return every;
        };
        let left = left / u64::from(self.processors.max(1));
        Duration::from_micros(left).clamp(MEASURE_PAUSE_MIN, every)
    }

    fn ending(&self, seen: &RunObservations) -> RunEnd {
        // If the server did not report its child's exit, the init killed the child.
        let (status, wall) = seen.main.unwrap_or((libc::SIGKILL, self.started.elapsed()));
        let ended = if libc::WIFSIGNALED(status) {
            ProcessTermination::Signal(libc::WTERMSIG(status))
        } else {
            ProcessTermination::Exit(libc::WEXITSTATUS(status))
        };

        let cpu = Duration::from_micros(seen.reaped_cpu_us.max(seen.measured_cpu_us));
        let cpu_us = micros(seen.laps.lap_cpu(CpuAndWallTime { cpu, ..seen.times() }));
        let crossed = self.crossed_limit(seen, cpu_us);

        let lap_wall = wall.saturating_sub(seen.elapsed_before_lap);
        let lap_sleep = seen.clock.slept() - seen.slept_before_lap;
        let overtime_percent = match self.limits.overtime {
            OvertimePolicy::Granted => Some((self.overtime_factor(seen) * 100.0).ceil() as u32),
            OvertimePolicy::None => None,
        };

        RunEnd {
            ended,
            crossed,
            lap: seen.laps.progress.lap,
            cpu_ms: cpu_us / 1000,
            wall_ms: micros(lap_wall) / 1000,
            delay_ms: micros(seen.clock.delay()) / 1000,
            has_slept: lap_sleep >= self.limits.wall().mul_f64(ASLEEP_SHARE_MIN),
            overtime_percent,
            memory_bytes: seen.memory_bytes,
            stderr_tail: Vec::new(),
        }
    }

    /// Returns the limit to report for a run whose final lap has used `cpu_us`.
    fn crossed_limit(&self, seen: &RunObservations, cpu_us: u64) -> Option<CrossedLimit> {
        let is_over_cpu_limit = seen.is_late || cpu_us > self.cpu_limit_us();

        if self.exceeds_memory(seen) {
            Some(CrossedLimit::Memory)
        } else if seen.was_crowded && seen.limit != Some(CrossedLimit::Processes) {
            Some(CrossedLimit::HostProcesses)
        } else if is_over_cpu_limit && seen.limit != Some(CrossedLimit::Overtime) {
            Some(CrossedLimit::Cpu)
        } else {
            seen.limit
        }
    }

    fn cpu_limit_us(&self) -> u64 {
        self.limits.cpu_ms.saturating_mul(1000)
    }
}

fn micros(time: Duration) -> u64 {
    time.as_micros().try_into().unwrap_or(u64::MAX)
}

impl RunObservations {
    fn times(&self) -> CpuAndWallTime {
        CpuAndWallTime {
            cpu: Duration::from_micros(self.measured_cpu_us),
            wall: self.clock.counted(),
        }
    }

    fn lap_cpu_us(&self) -> u64 {
        micros(self.laps.lap_cpu(self.times()))
    }

    fn add(&mut self, main: ProcessId, child: ReapedChild, started: Instant) {
        self.reaped_cpu_us += child.cpu_us;
        self.memory_bytes = self.memory_bytes.max(child.memory_bytes);
        if child.pid == main {
            self.main = Some((child.status, started.elapsed()));
        }
    }
}
