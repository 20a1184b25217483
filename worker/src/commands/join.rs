//! `worker join`: sets up the worker's roles, connects to the coordinator, and runs jobs until the worker leaves.

mod generation;

use std::collections::BTreeMap;
#[cfg(feature = "judge")]
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use futures_util::future::OptionFuture;
use roundhouse_proto::amounts::plural;
use roundhouse_proto::link::{CpuLimits, Hello};
use roundhouse_proto::wire::TRAITS_MAX;
use roundhouse_proto::{CoordinatorId, Language, ProcessId, Role, amounts};
use roundhouse_runtime::access::{CoordinatorAccess, CoordinatorArgs};
use roundhouse_runtime::log::Message;
use roundhouse_runtime::monitoring::MonitoringArgs;
use roundhouse_text::number;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use uuid::Uuid;

use super::labels;
use crate::external::{InstalledMethod, MethodHost, OfferedMethods};
use crate::generate::prompts::PromptTemplates;
use crate::link::blob_client::BlobClient;
use crate::link::leaving::StopSignals;
use crate::link::notices::{ConnectionNotices, StderrSharing};
use crate::link::{ConnectOptions, INVENTORY_EVERY, Link, LinkError, SilencePolicy, leaving, uploader};
use crate::llm::checkpoint::CheckpointStamp;
use crate::llm::endpoint::EndpointFlags;
use crate::llm::models::ModelClients;
use crate::llm::reasoning::ReasoningFindings;
use crate::llm::served::{ServeArgs, ServedModel};
use crate::log::print_message;

use crate::outbox::data_dir::{DataDir, DataDirChoice, DataDirError};
use crate::outbox::{Outbox, OutboxLimits};
use crate::slots::{JobResources, JudgingResources};

/// Capacity of the queue of leased jobs that have not started yet. It exceeds the number of jobs that any worker
/// requests.
const GRANTS_MAX: usize = 8_192;
/// The file in the data directory with the output of the server of `--serve`.
const SERVER_LOG: &str = "server.log";
/// The exit code when the worker exits with unacknowledged messages.
const EXIT_UNDELIVERED: u8 = 3;
/// How long a stopping worker waits for model calls and running programs. A call that is cut is paid again, and a model
/// may reason for most of an hour.
const STOP_TIMEOUT_GEN: Duration = Duration::from_secs(3_600);
/// How long a stopping worker that makes no model calls waits for running programs.
const STOP_TIMEOUT_EVAL: Duration = Duration::from_secs(50);
/// How long a worker started by `coordinator run` waits for the previous worker to release the data directory. The
/// previous worker exits when its parent process does.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay between attempts to open the data directory.
const PREDECESSOR_PAUSE: Duration = Duration::from_millis(50);
/// Timeout for flushing the outbox to disk when the worker exits.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Arguments of `worker join`.
#[derive(Debug, clap::Args)]
pub struct JoinArgs {
    /// Kinds of jobs to run: `gen` calls models, `eval` judges programs, `gen,eval` does both
    #[arg(
        long = "role",
        value_name = "gen|eval",
        required = true,
        value_delimiter = ','
    )]
    pub roles: Vec<Role>,
    /// Jobs to run at once per role [default: half the cores for gen, all cores for eval]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub slots: Option<u32>,
    /// The coordinator.
    #[command(flatten)]
    pub at: CoordinatorArgs,
    /// Name of this worker [default: the host name and process id]
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// Label to show in `coordinator workers`, such as `rack=b3`; repeatable
    ///
    /// Labels do not affect scheduling.
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = labels::parse)]
    pub labels: Vec<(String, String)>,
    /// Directory for the worker's id and its unacknowledged results
    ///
    /// Each worker needs its own. The default is `$XDG_STATE_HOME/roundhouse/worker-NAME`. Without `--name`, the
    /// directory is named after the roles, with a number added if it is in use.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Disk space for unacknowledged results; at this limit, the worker stops accepting jobs
    #[arg(long, value_name = "SIZE", value_parser = amounts::bytes, default_value = "1GiB")]
    pub spool_limit: u64,
    /// Exit with code 0 after this many seconds without a job (60 if no number is given)
    #[arg(
        long,
        value_name = "SECONDS",
        num_args = 0..=1,
        default_missing_value = "60",
        value_parser = clap::value_parser!(u64).range(1..),
        help_heading = "Stopping"
    )]
    pub exit_when_idle: Option<u64>,
    /// Exit within this time, such as `3600`, `90m` or `1h30m`
    ///
    /// Jobs that cannot finish in time are returned to the coordinator.
    #[arg(long, value_name = "TIME", value_parser = amounts::duration, help_heading = "Stopping")]
    pub time_limit: Option<Duration>,
    /// How long running jobs may continue after Ctrl-C or SIGTERM [default: 1h with the gen role, otherwise 50s]
    ///
    /// The worker waits this long for model answers and running programs, then returns the jobs to the coordinator.
    #[arg(
        long,
        value_name = "TIME",
        value_parser = amounts::duration,
        env = "ROUNDHOUSE_STOP_TIMEOUT",
        help_heading = "Stopping"
    )]
    pub stop_timeout: Option<Duration>,
    /// Python 3 interpreter that runs the programs [default: `python3` on the PATH]
    #[arg(
        long,
        value_name = "PATH",
        env = "ROUNDHOUSE_PYTHON",
        help_heading = "Judging"
    )]
    pub python: Option<PathBuf>,
    /// Languages to judge besides Python 3 [default: every language installed on this host]
    ///
    /// A comma-separated list of `cpp`, `c`, `rust`, `java`, `javascript`, `go`, `pypy3`, `typescript`, `csharp`,
    /// `php`, `bash`, or languages that you define.
    #[arg(
        long,
        value_name = "LIST",
        value_delimiter = ',',
        env = "ROUNDHOUSE_LANGUAGES",
        help_heading = "Judging"
    )]
    pub languages: Option<Vec<Language>>,
    /// Executable, or Python function as FILE:FUNCTION, that runs may use as their method; repeatable
    ///
    /// It runs outside the sandbox, as this worker's user. `coordinator submit --method NAME` selects it. Without NAME,
    /// it is named after its file.
    #[arg(long = "method", value_name = "NAME=PATH")]
    pub methods: Vec<InstalledMethod>,
    /// Let runs pass any `--method-arg` to this worker's methods
    #[arg(long, requires = "methods")]
    pub allow_method_args: bool,
    /// The address of its metrics.
    #[command(flatten)]
    pub monitoring: MonitoringArgs,
    /// The endpoints of models.
    #[command(flatten)]
    pub endpoints: EndpointFlags,
    /// The model server that this worker starts.
    #[command(flatten)]
    pub serve: ServeArgs,
    /// The model of `--serve`, after which its endpoint is named
    #[arg(long, value_name = "MODEL", requires = "serve", help_heading = "Model")]
    pub model: Option<String>,
    /// The weakest sandbox that is accepted.
    #[cfg(feature = "judge")]
    #[command(flatten)]
    pub isolation: super::isolation::IsolationArgs,
    /// Exit when standard input closes, that is, when the process that started this worker has ended
    #[arg(long, hide = true)]
    pub with_parent: bool,
    /// Show the methods' logs on the terminal, and let their debuggers read it
    #[arg(long, hide = true, requires = "with_parent")]
    pub with_terminal: bool,
    /// The directory with the blobs of a coordinator on this host, which are then read from there
    #[arg(long, hide = true, value_name = "DIR")]
    pub blobs: Option<PathBuf>,
    /// The directory through which the runs of a local experiment take turns on the cores, and on their methods' files
    #[arg(long, hide = true, value_name = "DIR")]
    pub core_locks: Option<PathBuf>,
    /// What a coordinator on this host has observed of the model's files, for the answer cache
    #[arg(long, hide = true, value_name = "STAMP")]
    pub checkpoint: Option<CheckpointStamp>,
}

/// Joins the coordinator and runs its jobs.
///
/// # Errors
/// Fails if a role's prerequisites are missing or the coordinator rejects this worker.
pub fn run(args: &JoinArgs) -> anyhow::Result<ExitCode> {
    anyhow::ensure!(
        args.methods.len() <= TRAITS_MAX,
        "a worker can have at most {TRAITS_MAX} methods"
    );

    let runtime = super::io_runtime(super::cores() as usize).context("start the runtime")?;
    let code = runtime.block_on(join_with_usable_directory(args));

    // Do not wait for tasks that are still running.
    runtime.shutdown_background();
    code
}

/// Joins the coordinator, and starts over if the data directory turns out to belong to another coordinator.
async fn join_with_usable_directory(args: &JoinArgs) -> anyhow::Result<ExitCode> {
    let end = args.time_limit.map(|limit| Instant::now() + limit);
    let mut known = None;

    loop {
        let joined = join(args, known, end).await;

        // Retry now that the coordinator's id is known, so that the worker picks a directory that holds no messages
        // intended for another coordinator. With `--data-dir`, a different address is more likely a mistake.
        if let Err(error) = &joined
            && let Some(LinkError::OwnerMismatch(mismatch)) = error.downcast_ref()
            && (args.data_dir.is_none() || mismatch.is_replaced())
            && let Some(id) = mismatch.id
            && known != Some(id)
        {
            known = Some(id);
            print_message(Message::warning(format!(
                "{}\nnote: the results stay there, and this worker continues with another directory",
                mismatch.cause()
            )));
            continue;
        }
        return joined;
    }
}

/// Joins the coordinator once. `known` is the coordinator's id, if an earlier attempt learned it. `end` is the
/// worker's time limit.
async fn join(
    args: &JoinArgs,
    known: Option<CoordinatorId>,
    end: Option<Instant>,
) -> anyhow::Result<ExitCode> {
    let mut signals = StopSignals::watch(args.with_parent)?;
    let console = if args.with_parent {
        StderrSharing::Shared
    } else {
        StderrSharing::Own
    };
    let (access, warnings) = CoordinatorAccess::from_options(&args.at.options())?;
    for warning in warnings {
        print_message(Message::warning(warning));
    }

    let cores = super::cores();
    let slots = slots(args, cores);
    let labels = labels::gather(&args.labels)?;

    // All workers started by a benchmark run inherit the same environment, but only one process can bind the metrics
    // address.
    let metrics = match console {
        StderrSharing::Own => args.monitoring.open().await?,
        StderrSharing::Shared => None,
    };

    let served = match args.serve.options(None) {
        Some(options) => Some(ServedModel::new(options, print_message).context("find a free port")?),
        None => None,
    };
    let models = generation::models(args, served.as_ref(), console)?;
    let data_dir = data_dir(args, &access, known).await?;
    let methods = generation::methods(args, &data_dir);
    let method_host = Arc::new(generation::method_host(args, &models));

    // Check the host first, because the server may take minutes to load its model.
    let judging = match slots.get(&Role::Eval) {
        None => None,
        Some(slots) => match start_judging(args, *slots)? {
            Ok(judging) => Some(Arc::new(judging)),
            Err(code) => return Ok(code),
        },
    };

    let served = served.map(Arc::new);
    if let Some(served) = served.clone()
        && let Some(model) = args.model.clone()
    {
        let log = data_dir.path.join(SERVER_LOG);
        let ready = tokio::task::spawn_blocking(move || served.wait_until_ready(&model, log));
        tokio::select! {
            ready = ready => ready??,
            _ = signals.next() => return Ok(ExitCode::SUCCESS),
        }
    }

    let limits = OutboxLimits::with_capacity(args.spool_limit);
    let outbox = Arc::new(Outbox::open(data_dir.spool(), limits)?);

    let hello = initial_hello(args, &data_dir, &models, &methods, slots, cores, labels);
    let description = format!("{} ({})", hello.name, slots_text(&hello.slots));
    let notices = ConnectionNotices::new(console, access.to_string(), description, Instant::now());
    let offered = judging.clone();
    let refresh = move |hello: &mut Hello| refresh_hello(hello, end, offered.as_deref());
    let link = Link::new(hello, refresh, INVENTORY_EVERY, Arc::clone(&outbox));

    let (grants_in, grants) = mpsc::channel(GRANTS_MAX);
    let prompts = Arc::new(PromptTemplates::new(&BTreeMap::new()).context("read the prompts")?);
    let blobs = BlobClient::new(access.channel(), args.blobs.clone());
    let uploads = uploader::upload(Arc::clone(&outbox), blobs.clone());
    let resources = Arc::new(JobResources {
        link: Arc::clone(&link),
        blobs,
        prompts,
        judging,
        models,
        reasoning: ReasoningFindings::default(),
        methods: Arc::new(methods),
        method_host: Arc::clone(&method_host),
        allows_method_arguments: args.allow_method_args,
        console,
    });

    let mut tasks = JoinSet::new();
    tasks.spawn(uploads);
    if let Some(judging) = resources.judging.clone() {
        let share = link.share();
        tasks.spawn(async move { judging.follow_share(share).await });
    }
    if let Some(mut metrics) = metrics {
        print_message(metrics.to_string());
        let resources = Arc::clone(&resources);
        tasks.spawn(async move { match metrics.serve(resources).await {} });
    }
    tasks.spawn(resources.run(grants));
    spawn_exit_conditions(&mut tasks, args, &link, method_host, signals, end);

    let silence = if access.is_local() {
        SilencePolicy::IsBorne
    } else {
        SilencePolicy::Ends
    };
    let options = ConnectOptions {
        silence,
        access,
        owner: data_dir.owner.clone(),
    };
    let link_ended = link
        .run_on_thread(options, grants_in, notices)
        .context("start the connection thread")?;
    let result = tokio::select! {
        result = link_ended => result.unwrap_or(Err(LinkError::Thread)),
        Some(error) = OptionFuture::from(served.as_deref().map(ServedModel::failure)) => {
            tasks.shutdown().await;
            // The server's failure decides the exit code.
            let _ = flush_outbox(&outbox, &data_dir, console).await;
            return Err(error.into());
        }
    };
    tasks.shutdown().await;

    if let Err(error @ LinkError::OwnerMismatch(_)) = result {
        // The error message already says where the unacknowledged messages are stored.
        return Err(error.into());
    }

    let code = flush_outbox(&outbox, &data_dir, console).await;
    result?;
    Ok(code)
}

/// Describes this worker to the coordinator. [`refresh_hello`] fills in the parts that change.
fn initial_hello(
    args: &JoinArgs,
    data_dir: &DataDir,
    models: &ModelClients,
    methods: &OfferedMethods,
    slots: BTreeMap<Role, u32>,
    cores: u32,
    labels: BTreeMap<String, String>,
) -> Hello {
    let name = match &args.name {
        Some(name) => name.clone(),
        None => format!("{}-{}", host_name(), std::process::id()),
    };
    let endpoints = generation::endpoint_offers(args, models);

    Hello {
        build: roundhouse_proto::release::name().to_owned(),
        worker: data_dir.worker,
        name,
        languages: Vec::new(),
        libraries: None,
        allows_loopback: false,
        isolation: None,
        slots,
        cores,
        boot_id: boot_id(),
        cpu_limits: CpuLimits::default(),
        labels,
        endpoints,
        methods: methods.ids(),
        time_limit_ms: None,
        test_sets: Vec::new(),
        process: ProcessId(Uuid::new_v4()),
        session_languages: Language::all().to_vec(),
        allows_method_arguments: args.allow_method_args,
    }
}

/// Updates the worker's remaining time, and what it can judge, before a connection.
fn refresh_hello(hello: &mut Hello, end: Option<Instant>, judging: Option<&JudgingResources>) {
    let left = end.map(|end| end.saturating_duration_since(Instant::now()));
    hello.time_limit_ms = left.map(|left| u64::try_from(left.as_millis()).unwrap_or(u64::MAX));

    if let Some(judging) = judging {
        judging.offer(hello);
    }
}

/// Starts a task for each condition under which this worker exits.
fn spawn_exit_conditions(
    tasks: &mut JoinSet<()>,
    args: &JoinArgs,
    link: &Arc<Link>,
    method_host: Arc<MethodHost>,
    signals: StopSignals,
    end: Option<Instant>,
) {
    let default_timeout = if args.roles.contains(&Role::Gen) {
        STOP_TIMEOUT_GEN
    } else {
        STOP_TIMEOUT_EVAL
    };
    let stop_timeout = args.stop_timeout.unwrap_or(default_timeout);

    tasks.spawn(leaving::on_signal(
        Arc::clone(link),
        async move { method_host.stop_methods().await },
        signals,
        stop_timeout,
    ));
    tasks.spawn(leaving::when_unreachable(
        Arc::clone(link),
        leaving::UNREACHABLE_MAX,
    ));
    if let Some(seconds) = args.exit_when_idle {
        let limit = Duration::from_secs(seconds);
        tasks.spawn(leaving::when_idle(Arc::clone(link), limit));
    }
    if let Some(end) = end {
        tasks.spawn(leaving::at_time_limit(Arc::clone(link), end.into()));
    }
}

/// Returns the number of slots for each role.
fn slots(args: &JoinArgs, cores: u32) -> BTreeMap<Role, u32> {
    let slots_of = |role: &Role| {
        let usual = match role {
            Role::Gen => (cores / 2).max(1),
            Role::Eval => cores,
        };
        (*role, args.slots.unwrap_or(usual))
    };
    args.roles.iter().map(slots_of).collect()
}

/// Opens this worker's data directory.
async fn data_dir(
    args: &JoinArgs,
    access: &CoordinatorAccess,
    known: Option<CoordinatorId>,
) -> Result<DataDir, DataDirError> {
    let choice = match (&args.data_dir, known) {
        (Some(dir), None) => DataDirChoice::This(dir.clone()),
        // The directory itself holds the messages for this coordinator's predecessor.
        (Some(dir), Some(id)) => DataDirChoice::This(dir.join(format!("for-{id}"))),
        (None, _) => {
            let roles: Vec<&str> = args.roles.iter().map(Role::as_ref).collect();
            let name = args.name.clone().unwrap_or_else(|| roles.join("-"));
            DataDirChoice::default_for(&name, |variable| std::env::var_os(variable).map(PathBuf::from))?
        }
    };

    let coordinator = if args.with_parent {
        // Use a fixed description, because the path of the coordinator's socket changes between starts.
        "the run that this directory lies in".to_owned()
    } else {
        access.to_string()
    };

    let deadline = Instant::now() + PREDECESSOR_TIMEOUT;
    loop {
        match DataDir::open(&choice, &coordinator, known) {
            Err(DataDirError::InUse { .. }) if args.with_parent && Instant::now() < deadline => {
                tokio::time::sleep(PREDECESSOR_PAUSE).await;
            }
            opened => return opened,
        }
    }
}

/// Writes the unacknowledged messages to disk, and tells the user where they are.
async fn flush_outbox(outbox: &Outbox, data_dir: &DataDir, console: StderrSharing) -> ExitCode {
    // Even an outbox without messages may have files to remove.
    outbox.flush(FLUSH_TIMEOUT).await;
    if outbox.size().messages == 0 {
        return ExitCode::SUCCESS;
    }
    if console == StderrSharing::Shared {
        // No warning is needed, because a resumed run starts its workers with the same data directories.
        return ExitCode::SUCCESS;
    }

    let size = outbox.size();
    let count = size.messages;
    let messages = plural(count, "message was", "messages were");
    let dir = data_dir.path.display();
    print_message(
        Message::warning(format!(
            "{count} {messages} not acknowledged ({} in `{dir}`)",
            number::bytes(size.file_bytes)
        ))
        .hint(format!(
            "to deliver the rest, run the same `worker join` again with `--data-dir {dir}`"
        )),
    );
    ExitCode::from(EXIT_UNDELIVERED)
}

/// Creates the sandboxes. If the worker must not run programs on this host, prints the reason and returns the exit code
/// as the inner error.
#[cfg(feature = "judge")]
fn start_judging(args: &JoinArgs, slots: u32) -> anyhow::Result<Result<JudgingResources, ExitCode>> {
    use roundhouse_judge::isolation::EXIT_REFUSED;
    use roundhouse_judge::language::{HANDOVER_VARIABLE, PythonInstallation, Toolchain};
    use roundhouse_judge::{SandboxPool, sandboxes_for};

    use crate::slots::{PackageCheck, WorkerLifetime};

    let python = match std::env::var(HANDOVER_VARIABLE) {
        Ok(handover) if args.with_parent => PythonInstallation::from_handover(&handover)?,
        Ok(_) | Err(_) => PythonInstallation::find(args.python.as_deref())?,
    };
    let interpreter = python.examine()?.with_network(args.isolation.flags().network());
    let lifetime = if args.with_parent {
        WorkerLifetime::OneCommand
    } else {
        WorkerLifetime::Lasting
    };
    let packages = PackageCheck::new(interpreter.clone(), python.executable.clone(), lifetime);

    let slots = NonZeroUsize::new(slots as usize).unwrap_or(NonZeroUsize::MIN);
    let entry = std::env::current_exe().context("find this program's own file")?;
    let toolchains = Toolchain::find_all(args.languages.as_deref().unwrap_or(Language::all()));
    let pool = SandboxPool::start(entry, interpreter, toolchains, sandboxes_for(slots));
    let pool = pool.context("create the sandboxes")?;
    if let Some(directory) = &args.core_locks {
        pool.share_capacity(directory)
            .context("create the lock files of the cores")?;
    }

    if !super::is_admitted(&pool, args.isolation.flags(), &private_paths(args)) {
        return Ok(Err(EXIT_REFUSED.into()));
    }

    // A local run has no other judge to compare them with.
    let libraries =
        (!args.with_parent).then(|| python.libraries().into_keys().map(|name| name + "\n").collect());
    Ok(Ok(JudgingResources::new(
        pool,
        libraries,
        packages,
        args.blobs.as_deref(),
    )))
}

/// Returns the files and directories that programs must not be able to read.
#[cfg(feature = "judge")]
fn private_paths(args: &JoinArgs) -> Vec<PathBuf> {
    let coordinator_state = args
        .blobs
        .as_ref()
        .and_then(|blobs| blobs.parent())
        .map(PathBuf::from);
    let optional = [
        &coordinator_state,
        &args.data_dir,
        &args.at.access,
        &args.at.credential_file,
    ];
    let keys = args.endpoints.key_files.iter().map(|file| &file.value);

    optional.into_iter().flatten().chain(keys).cloned().collect()
}

#[cfg(not(feature = "judge"))]
fn start_judging(_: &JoinArgs, _: u32) -> anyhow::Result<Result<JudgingResources, ExitCode>> {
    Ok(Err(super::refuse_without_judge("--role eval")))
}

/// Formats the slots per role, for example `gen 8, eval 2`.
fn slots_text(slots: &BTreeMap<Role, u32>) -> String {
    let words: Vec<String> = slots
        .iter()
        .map(|(role, count)| format!("{role} {count}"))
        .collect();
    words.join(", ")
}

fn boot_id() -> String {
    match std::fs::read_to_string("/proc/sys/kernel/random/boot_id") {
        Ok(id) => id.trim().to_owned(),
        Err(_) => host_name(),
    }
}

fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}
