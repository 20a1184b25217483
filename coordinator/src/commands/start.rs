//! `coordinator start`: runs a coordinator that accepts runs until it is stopped.
//!
//! The listen address, run progress, and each worker's arrival and departure are printed to stderr. Unfinished runs
//! resume on the next start with the same data directory, or on a standby that shares the store.

mod address;
mod fleet;
mod monitor;
mod overview;
mod own_run;
mod security;
mod standby;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use roundhouse_core::CoordinatorTimeouts;
use roundhouse_core::run::CallLimits;
use roundhouse_proto::amounts::plural;
use roundhouse_proto::diagnostic::{Diagnostic, Hint};
use roundhouse_proto::shell::{own_arguments, shell_path};
use roundhouse_runtime::access::CredentialRole;
use roundhouse_runtime::log;
use roundhouse_runtime::log::Message;
use roundhouse_runtime::monitoring::MonitoringArgs;
use roundhouse_server::auth::ServerSecurity;
use roundhouse_server::{
    CoordinatorServer, CoordinatorUrl, PersistentState, STOP_MAX, ServerSettings, is_store_outage,
};
use roundhouse_text::run_id::brief;
use roundhouse_worker::log::LogPrinter;

use self::monitor::{CoordinatorMonitor, RunEnd};
use self::overview::ClusterOverview;
use self::own_run::OwnRun;
pub(crate) use self::own_run::is_described;
use self::security::SecurityArgs;
use self::standby::{Standby, WaitContext};
use crate::console::exit_code::{self, WithHint as _};
use crate::console::signals::ShutdownSignals;
use crate::execute::fleet::drive::supervisor;
use crate::execute::unused::ServerFacts;
use crate::flags::config::FlagValues;
use crate::flags::spec::SpecArgs;
use crate::flags::store::StoreArgs;
use crate::observer::follow;
use crate::request::DEFAULT_OUTPUT_DIR;
use crate::request::calls::CallOptions;
use crate::saved::page_server::PageServer;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};

/// Prints lines to stderr without ever blocking the coordinator, even if a pager or a stopped terminal is not reading
/// them.
static SCREEN: LogPrinter = LogPrinter::new(|skipped| {
    let lines_were = plural(skipped, "line was", "lines were");
    log::message(format!(
        "note: {skipped} {lines_were} skipped because the output was blocked"
    ))
});

/// The timeout for querying the runs' states one last time when the coordinator exits.
const FINAL_QUERY_TIMEOUT: Duration = Duration::from_millis(500);

/// The maximum grace period for a lost worker's jobs, in seconds.
const GRACE_S_MAX: i64 = 24 * 60 * 60;
/// The maximum time for shutdown. Service managers kill a process after ten seconds.
const END_MAX: Duration = Duration::from_secs(5);
const _: () = assert!(
    FINAL_QUERY_TIMEOUT.saturating_add(STOP_MAX).as_millis() < END_MAX.as_millis(),
    "a coordinator exits in time"
);

/// Arguments of `coordinator start`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Start workers with `worker join --role gen --slots 8` and `worker join --role eval --slots 8`, and submit \
runs with `coordinator submit`. `start` also accepts the flags that describe a run: given `--benchmark NAME --model \
MODEL`, for example, it submits that run immediately. Repeat the command to resume the run. Without a run, `--rpm`, \
`--tpm` and `--max-connections` limit the calls of all runs to each model.


Exit codes: 0 done · 1 error · 2 usage · 3 done, but some problems have no verdict (--exit-when-done) · 130 \
interrupted with unfinished runs (they resume at the next start)")]
pub struct StartArgs {
    /// Address to listen on for workers and clients
    ///
    /// Port 0 picks a free port and prints it. A loopback address serves only your own user and root. If other hosts can
    /// reach the address, connections use TLS and need an access file. The first start creates the certificate and the
    /// access files.
    #[arg(
        long,
        value_name = "HOST[:PORT]",
        env = "ROUNDHOUSE_LISTEN",
        default_value = "127.0.0.1:7717",
        help_heading = "Server"
    )]
    pub listen: String,
    /// Directory that stores the state of all runs; with `--store`, it holds only keys and a cache
    #[arg(
        long,
        value_name = "DIR",
        env = "ROUNDHOUSE_DATA_DIR",
        default_value = "roundhouse_data",
        help_heading = "Server"
    )]
    pub data_dir: PathBuf,
    /// Directory in which to create run directories
    #[arg(
        long,
        value_name = "DIR",
        env = "ROUNDHOUSE_OUTPUT_DIR",
        default_value = DEFAULT_OUTPUT_DIR,
        help_heading = "Server"
    )]
    pub output_dir: PathBuf,
    /// The store that this coordinator shares with others.
    #[command(flatten)]
    pub store: StoreArgs,
    /// Encryption and credentials.
    #[command(flatten)]
    pub security: SecurityArgs,
    /// Where the metrics are served.
    #[command(flatten)]
    pub monitoring: MonitoringArgs,
    /// Also serve the pages of `coordinator view` at this address
    ///
    /// If other hosts can reach the address, the pages use TLS and ask for a client credential as the password.
    #[arg(long, value_name = "HOST:PORT", help_heading = "Server")]
    pub view: Option<SocketAddr>,
    /// How long to wait for a disconnected worker before reassigning its generation jobs
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 120,
        value_parser = clap::value_parser!(u32).range(1..=GRACE_S_MAX),
        help_heading = "Server"
    )]
    pub grace_gen: u32,
    /// How long to wait for a disconnected worker before reassigning its evaluation jobs
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 30,
        value_parser = clap::value_parser!(u32).range(1..=GRACE_S_MAX),
        help_heading = "Server"
    )]
    pub grace_eval: u32,
    /// Exit when all runs and comparisons have finished, once at least one has been submitted
    #[arg(long, help_heading = "Server")]
    pub exit_when_done: bool,
    /// The run to submit at once, if the command line describes one.
    #[command(flatten)]
    pub spec: SpecArgs,
    /// Which of the workers' model endpoints to use [default: the only one on offer]
    #[arg(long, value_name = "NAME", help_heading = "Model")]
    pub endpoint: Option<String>,
    /// Whether the command line describes a run.
    #[arg(skip)]
    pub describes_run: bool,
}

/// Runs a coordinator until it is stopped.
pub async fn run(args: &StartArgs, typed: &FlagValues) -> anyhow::Result<ExitCode> {
    let result = serve(args, typed).await;
    SCREEN.flush();
    match result {
        Err(error) if is_store_outage(&error) => {
            tokio::time::sleep(standby::RETRY_PAUSE).await;
            standby::start_over(&format!("{error:#}"))
        }
        result => result,
    }
}

/// The state that a coordinator starts from.
enum StartingState {
    Embedded(Box<PersistentState>),
    Shared(Standby),
}

async fn serve(args: &StartArgs, typed: &FlagValues) -> anyhow::Result<ExitCode> {
    let shared = args.store.find(&args.data_dir)?;
    // Do this before installing the signal handlers, so that a signal aborts a download immediately.
    let mut own_run = OwnRun::from_args(args, typed)?;
    let mut interrupts = ShutdownSignals::listen().context("listen for signals")?;
    let output_dir = output_dir(&args.output_dir)?;

    let mut metrics = args.monitoring.open().await?;
    if shared.is_some()
        && let Some(metrics) = &metrics
    {
        SCREEN.print_message(metrics.to_string());
    }

    let mut standby = None;
    if let Some(shared) = shared {
        let wait = WaitContext {
            metrics: metrics.as_mut(),
            interrupts: &mut interrupts,
        };
        standby = Standby::connect(shared, &args.data_dir, wait).await?;
        if standby.is_none() {
            return Ok(ExitCode::SUCCESS);
        }
    }

    let (listener, bound) = address::listen(&args.listen).await?;
    let state = match standby {
        Some(standby) => StartingState::Shared(standby),
        None => StartingState::Embedded(Box::new(PersistentState::open_for_many(&args.data_dir)?)),
    };
    create_output_dir(&output_dir)?;

    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let security = ServerSecurity::set_up(&args.security.options(), &args.data_dir, bound)?;
    let url = match &security.reached {
        None => CoordinatorUrl::from_tcp_address(bound, &host),
        Some((address, access_dir)) => CoordinatorUrl::guarded(address, access_dir.clone()),
    };
    let client_options = url.access_options(CredentialRole::Client);
    let pages = match args.view {
        None => None,
        Some(listen) => {
            Some(PageServer::open(listen, vec![output_dir.clone()], &client_options, &security).await?)
        }
    };

    let security_messages = security.messages.clone();
    let is_open = security.authenticator.is_none();
    let facts = ServerFacts {
        has_run: args.describes_run,
        has_shared_store: matches!(state, StartingState::Shared(_)),
        is_open,
    };
    facts.warn(typed);

    let settings = |listener| ServerSettings {
        listener,
        url: url.clone(),
        security,
        output_dir: output_dir.clone(),
        timing: timeouts(args),
        limits: fleet_limits(args),
    };

    let (blobs, answered, mut server, mut term) = match state {
        StartingState::Embedded(state) => {
            let blobs = state.blobs.clone();
            let answered = own_run::count_answered(&state.stored);
            let server = CoordinatorServer::start_for_many(*state, settings(listener)).await?;
            (blobs, answered, server, None)
        }
        StartingState::Shared(standby) => {
            let wait = WaitContext {
                metrics: metrics.as_mut(),
                interrupts: &mut interrupts,
            };
            let Some((state, listener, term)) = standby.take_over(listener, wait).await? else {
                return Ok(ExitCode::SUCCESS);
            };

            let blobs = state.blobs.clone();
            let answered = own_run::count_answered(&state.stored);
            let server = CoordinatorServer::start_for_many(state, settings(listener)).await?;
            (blobs, answered, server, Some(term))
        }
    };

    let data_dir = std::path::absolute(&args.data_dir).unwrap_or_else(|_| args.data_dir.clone());
    for line in banner(&url, &data_dir, &output_dir, !is_open) {
        SCREEN.print_message(line);
    }
    if let Some(mut metrics) = metrics {
        // A standby has printed the address already.
        if term.is_none() {
            SCREEN.print_message(metrics.to_string());
        }
        let process = Arc::clone(&server.metrics);
        tokio::spawn(async move { metrics.serve(process).await });
    }
    if let Some(pages) = pages {
        SCREEN.print_message(format!("runs in a browser: {pages}"));
        tokio::spawn(pages.serve());
    }

    for line in security_messages {
        SCREEN.print_message(line);
    }
    if is_open && args.security.insecure {
        SCREEN.print_message(Message::warning(
            "no encryption and no credentials: anyone who can reach this port can run programs, use \
             the workers' API keys, and read all results",
        ));
    }
    warn_of_unreadable_runs(&server, &data_dir, &url);

    let own_run_id = match &mut own_run {
        Some(own_run) => Some(own_run.identify(&server, &blobs, &answered)?),
        None => None,
    };
    let mut submitting = match (own_run, server.submissions.clone()) {
        (Some(own_run), Some(submissions)) => Some(own_run.submit(submissions, &server, blobs, &url)),
        (Some(_), None) | (None, _) => None,
    };

    supervisor::spawn(&mut server);
    let mut monitor = CoordinatorMonitor::new(&server, url, output_dir, args.exit_when_done, own_run_id);
    let end = follow(&mut server, &mut monitor, &mut interrupts, &mut submitting).await;
    if let Some(term) = &mut term {
        term.begin_shutdown();
    }
    finish(end, server, &mut interrupts).await
}

/// Returns the limits on the calls of all runs. If the flags describe a run, their limits are that run's.
fn fleet_limits(args: &StartArgs) -> CallLimits {
    if args.describes_run {
        return CallLimits::default();
    }

    CallOptions::from(args.spec.calls.clone())
        .limits()
        .unwrap_or_default()
}

fn timeouts(args: &StartArgs) -> CoordinatorTimeouts {
    CoordinatorTimeouts {
        grace_gen_ms: u64::from(args.grace_gen) * 1_000,
        grace_eval_ms: u64::from(args.grace_eval) * 1_000,
        ..CoordinatorTimeouts::default()
    }
}

fn warn_of_unreadable_runs(server: &CoordinatorServer, data_dir: &Path, url: &CoordinatorUrl) {
    for aside in server.registry.set_aside() {
        let run = brief(aside.run);
        let why = one_line(&aside.reason, MESSAGE_CHARS_MAX);
        SCREEN.print_message(Message::warning(format!(
            "skipping run {run}, which cannot be read: {why}"
        )));
        let hint = format!(
            "stop the coordinator and repair its data with `coordinator repair {}`, or delete the run \
             with `coordinator runs delete {run} {}`",
            shell_path(data_dir),
            url.flags(CredentialRole::Admin)
        );
        SCREEN.print_message(Hint(hint).to_string());
    }
}

fn create_output_dir(dir: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(dir).map_err(|error| {
        Diagnostic::new(format!(
            "failed to create the directory `{}`: {error}",
            dir.display()
        ))
        .hint("choose another one with `--output-dir`")
        .into()
    })
}

/// Makes the output directory absolute, because the next start may use a different working directory.
fn output_dir(given: &Path) -> anyhow::Result<PathBuf> {
    let dir = std::path::absolute(given).with_context(|| format!("find `{}`", given.display()))?;
    if dir.to_str().is_none() {
        // The path must be valid UTF-8, because it is stored and sent as text.
        return Err(exit_code::usage(format!(
            "the name of the output directory `{}` is not valid UTF-8",
            dir.display()
        ))
        .hint("choose another one with `--output-dir`"));
    }
    Ok(dir)
}

fn banner(url: &CoordinatorUrl, data_dir: &Path, output_dir: &Path, is_guarded: bool) -> Vec<String> {
    let worker = url.flags(CredentialRole::Worker);
    let client = url.flags(CredentialRole::Client);
    let mut lines = vec![
        format!("coordinator {} listens on {url}", env!("CARGO_PKG_VERSION")),
        format!("  data: {}", data_dir.display()),
        format!("  output: {}", output_dir.display()),
        "start workers and submit runs with".to_owned(),
        format!("  worker join --role gen --slots 8 {worker}"),
        format!("  worker join --role eval --slots 8 {worker}"),
        format!("  coordinator submit --problems FILE --model MODEL {client}"),
    ];

    if is_guarded {
        lines.push(format!(
            "an access file grants access, so keep it secret, like a password; to cancel runs, use a personal credential or `{}`",
            url.flags(CredentialRole::Admin)
        ));
    }

    let worker_access = url.access_options(CredentialRole::Worker).access;
    if worker_access.is_some_and(|file| !file.exists()) {
        lines.push(
            "note: these access files are not on this host; `coordinator credential new` creates more"
                .to_owned(),
        );
    }
    lines
}

/// Stops the server, and prints whether any runs will resume on the next start.
async fn finish(
    end: anyhow::Result<RunEnd>,
    server: CoordinatorServer,
    interrupts: &mut ShutdownSignals,
) -> anyhow::Result<ExitCode> {
    let final_query = ClusterOverview::read(server.events.clone(), Arc::clone(&server.comparisons));
    let last = tokio::time::timeout(FINAL_QUERY_TIMEOUT, final_query).await;
    let open_count = last
        .ok()
        .flatten()
        .and_then(|overview| match overview.open_count() {
            // The stages that a comparison still needs are not known yet.
            0 if overview.has_working_comparison => None,
            count => Some(count),
        });

    let is_stored = tokio::select! {
        is_stored = server.stop() => is_stored,
        // Results that are not stored yet were never acknowledged, so they will be recomputed.
        () = interrupts.next() => false,
    };
    if !is_stored {
        SCREEN.print_message(Message::warning(
            "results that could not be saved in time will be computed again",
        ));
    }

    match end {
        Ok(RunEnd::Done { is_complete: true }) => Ok(ExitCode::SUCCESS),
        Ok(RunEnd::Done { is_complete: false }) => Ok(exit_code::INCOMPLETE.into()),
        Ok(RunEnd::Stopped) if open_count == Some(0) => {
            SCREEN.print_message("stopped: all runs are finished");
            Ok(ExitCode::SUCCESS)
        }
        Ok(RunEnd::Stopped) => {
            SCREEN.print_message(resume_message(open_count));
            Ok(exit_code::INTERRUPTED.into())
        }
        Err(error) => {
            SCREEN.print_message(resume_message(open_count));
            Err(error)
        }
    }
}

/// Says how the unfinished runs resume. `open_count` is `None` if the coordinator could not count them.
fn resume_message(open_count: Option<usize>) -> String {
    let open = match open_count {
        Some(1) => "the unfinished run resumes".to_owned(),
        Some(count) => format!("{count} unfinished runs resume"),
        None => "unfinished runs resume".to_owned(),
    };

    // The data directory does not remember flags such as `--listen` and `--output-dir`.
    Diagnostic::new(format!("stopped: {open} at the next start"))
        .hint(format!("start again with `coordinator {}`", own_arguments()))
        .to_string()
}
