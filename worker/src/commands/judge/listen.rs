//! `worker judge --listen`: starts the service, and stops it on a signal or when its parent ends.

use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use roundhouse_judge::isolation::EXIT_REFUSED;
use roundhouse_judge::{SandboxPool, sandboxes_for, usable_cpus};
use roundhouse_proto::text::{decode, read_bounded};
use roundhouse_proto::{Language, StartMode, amounts};
use roundhouse_runtime::access::Credential;
use roundhouse_runtime::log::Message;

use super::JudgeArgs;
use crate::commands::{EXIT_USAGE, io_runtime};
use crate::link::leaving::StopSignals;
use crate::log::print_message;
use crate::service::{HttpJudgeService, QueueLimits, ServedBenchmark, ServiceCapabilities, ShutdownPhase};

/// The maximum size of a credential file.
const CREDENTIAL_BYTES_MAX: usize = 4096;
/// The memory limit for programs on the SandboxFusion routes, unless `--memory-limit` is given.
const MEMORY_BYTES: u64 = 2 << 30;
/// The highest memory limit allowed when judging an answer on the `/judge` route, unless `--memory-limit` is given. It
/// is enough for every built-in benchmark.
const ANSWER_MEMORY_BYTES_MAX: u64 = 4 << 30;
/// The time allowed for notifying clients that their requests were aborted.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval at which the service checks whether its parent has ended.
const PARENT_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The limits of a benchmark's service. Its only client has a timeout of its own.
const BENCHMARK_LIMITS: QueueLimits = QueueLimits {
    requests: 4096,
    body_bytes: 16 << 20,
    wait: Duration::from_secs(60 * 60),
};

/// The settings of the service.
#[derive(Clone, Debug, clap::Args)]
#[group(conflicts_with = "cases")]
#[command(next_help_heading = "With --listen")]
pub(super) struct ListenArgs {
    /// File with the secret that every request must present: 32 to 512 characters, without spaces
    #[arg(long, value_name = "FILE")]
    pub(super) credential_file: Option<PathBuf>,
    /// Number of programs to run at once, up to the number of cores [default: all cores]
    #[arg(long, value_name = "N")]
    slots: Option<NonZeroUsize>,
    /// Take turns on the cores with all services that keep their lock files in this directory
    #[arg(long, value_name = "DIR")]
    share_cores: Option<PathBuf>,
    /// Contest packages, or directories of them, which a row can name with `contest_package`
    #[arg(long, value_name = "PATH", num_args = 1..)]
    problems: Vec<PathBuf>,
    /// Judge identical programs again instead of reusing their verdicts
    #[arg(long)]
    no_cache: bool,
    /// Languages to judge besides Python 3 [default: every language installed on this host]
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    languages: Option<Vec<Language>>,
    /// Memory limit per program; a request may ask for less [default: 2GiB; for `/judge`, the benchmark's limit up to
    /// 4GiB]
    #[arg(long, value_name = "SIZE", value_parser = amounts::bytes)]
    memory_limit: Option<u64>,
    /// Maximum size of a request, up to 1GiB
    #[arg(long, value_name = "SIZE", value_parser = body_bytes, default_value = "64MiB")]
    body_limit: usize,
    /// Maximum number of queued and running requests; any more get status 504
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..), default_value_t = 4096)]
    queue_limit: u16,
    /// How long a request may wait in the queue before it gets status 504
    #[arg(long, value_name = "TIME", value_parser = amounts::duration, default_value = "20s")]
    queue_timeout: Duration,
    /// How long accepted requests may continue after Ctrl-C or SIGTERM
    #[arg(long, value_name = "TIME", value_parser = amounts::duration, default_value = "25s")]
    stop_timeout: Duration,
    /// Exit as soon as this process is no longer the parent of the service
    #[arg(long, hide = true, value_name = "PID")]
    parent: Option<u32>,
}

/// Serves until a signal arrives.
pub(super) fn run(address: SocketAddr, judge: &JudgeArgs) -> anyhow::Result<ExitCode> {
    let args = &judge.service;
    let credential = args.credential_file.as_deref().map(credential).transpose()?;
    match check_exposure(address, credential.as_ref()) {
        Ok(None) => {}
        Ok(Some(warning)) => print_message(warning),
        Err(error) => {
            print_message(error);
            return Ok(EXIT_USAGE.into());
        }
    }
    for path in &args.problems {
        path.metadata()
            .with_context(|| format!("read the packages at `{}`", path.display()))?;
    }

    let sandboxes = sandboxes_for(args.slots.unwrap_or(NonZeroUsize::MAX));
    let languages = args.languages.as_deref().unwrap_or(Language::all());
    let Some(pool) = judge.start_pool(languages, sandboxes)? else {
        return Ok(EXIT_REFUSED.into());
    };
    if let Some(directory) = &args.share_cores {
        share_cores(&pool, directory)?;
    }

    let installed = pool.languages().into_iter().map(|(language, _)| language);
    let offer = ServiceCapabilities {
        languages: installed.collect(),
        memory_bytes: args.memory_limit.unwrap_or(MEMORY_BYTES),
        answer_memory_bytes_max: args.memory_limit.unwrap_or(ANSWER_MEMORY_BYTES_MAX),
        start: judge.zygote,
        reuses_reports: !args.no_cache,
        problems: args.problems.clone(),
    };
    let limits = QueueLimits {
        requests: args.queue_limit.into(),
        body_bytes: args.body_limit,
        wait: args.queue_timeout,
    };
    let service = HttpJudgeService::new(pool, offer, limits, credential, None);

    let runtime = io_runtime(sandboxes.get()).context("start the runtime")?;
    runtime.block_on(async {
        let signals = StopSignals::watch(false)?;
        let listener = HttpJudgeService::listen(address).with_context(|| format!("listen on `{address}`"))?;
        print_message(format!("listening on http://{}", listener.local_addr()?));

        tokio::select! {
            () = Arc::clone(&service).serve(listener) => {}
            () = stop(&service, signals, args.stop_timeout) => {}
            () = parent_ended(args.parent) => {}
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Serves a benchmark to the parent process. Reads the credential from stdin, and writes the URL to stdout.
///
/// # Errors
/// Fails if the service cannot start.
pub async fn serve_benchmark(
    benchmark: Arc<dyn ServedBenchmark>,
    pool: SandboxPool,
    core_locks: &Path,
) -> anyhow::Result<()> {
    let credential = credential(Path::new("/dev/stdin"))?;
    share_cores(&pool, core_locks)?;

    // The benchmark has its own languages and limits, and the other routes get none.
    let offer = ServiceCapabilities {
        languages: Vec::new(),
        memory_bytes: 0,
        answer_memory_bytes_max: 0,
        start: StartMode::Fresh,
        reuses_reports: false,
        problems: Vec::new(),
    };
    let service = HttpJudgeService::new(pool, offer, BENCHMARK_LIMITS, Some(credential), Some(benchmark));

    let mut signals = StopSignals::watch(false)?;
    let listener = HttpJudgeService::listen((Ipv4Addr::LOCALHOST, 0).into()).context("listen on loopback")?;
    let line = format!("http://{}\n", listener.local_addr()?);
    std::io::stdout().write_all(line.as_bytes())?;

    tokio::select! {
        () = service.serve(listener) => {}
        _ = signals.next() => {}
    }
    Ok(())
}

fn share_cores(pool: &SandboxPool, directory: &Path) -> anyhow::Result<()> {
    pool.share_cores(directory, &usable_cpus())
        .with_context(|| format!("create the lock files of the cores in `{}`", directory.display()))
}

/// Drains the service on the first signal. Closes the service on a second signal or once `limit` has passed.
async fn stop(service: &HttpJudgeService, mut signals: StopSignals, limit: Duration) {
    signals.next().await;
    service.enter(ShutdownPhase::Draining);
    print_message(format!(
        "finishing the accepted requests for at most {} s; press Ctrl-C again to stop now",
        limit.as_secs()
    ));

    let _ = tokio::time::timeout(limit, signals.next()).await;
    service.enter(ShutdownPhase::Closing);
    tokio::time::sleep(CLOSE_TIMEOUT).await;
}

/// Waits until `parent` has ended, or forever if it is `None`.
///
/// `PR_SET_PDEATHSIG` would fire when the parent's creating thread ends, and a pipe would stay open in the parent's
/// forks. The parent's process id has neither problem.
pub async fn parent_ended(parent: Option<u32>) {
    let Some(parent) = parent else {
        return std::future::pending().await;
    };
    while std::os::unix::process::parent_id() == parent {
        tokio::time::sleep(PARENT_POLL_INTERVAL).await;
    }
}

/// Checks whether the service may listen on `address`. If it may, returns an optional warning. Otherwise returns an
/// error message.
fn check_exposure(address: SocketAddr, credential: Option<&Credential>) -> Result<Option<Message>, Message> {
    if address.ip().is_loopback() {
        return Ok(None);
    }

    match credential {
        Some(_) => Ok(Some(
            Message::warning("requests and their credential are not encrypted")
                .hint("outside a network that you trust, listen on loopback behind a proxy with TLS"),
        )),
        None => Err(
            Message::error(format!("anyone who reaches `{address}` could run programs here"))
                .hint("add `--credential-file FILE`; `openssl rand -hex 32` prints a secret for it"),
        ),
    }
}

fn credential(path: &Path) -> anyhow::Result<Credential> {
    let read = || -> anyhow::Result<Credential> {
        let bytes = read_bounded(path, CREDENTIAL_BYTES_MAX)?;
        let text = decode(&bytes)?;
        Ok(Credential::parse(&text)?)
    };
    read().with_context(|| format!("read the credential from `{}`", path.display()))
}

fn body_bytes(text: &str) -> Result<usize, String> {
    let bytes = usize::try_from(amounts::bytes(text)?).ok();
    let bytes = bytes.filter(|bytes| *bytes <= QueueLimits::BODY_BYTES_MAX);
    bytes.ok_or_else(|| "expected at most 1GiB".to_owned())
}

#[cfg(test)]
mod tests {
    use roundhouse_tests::encodings::with_byte_order_marks;

    use super::*;

    #[test]
    fn built_in_benchmarks_fit_default_memory_limit() {
        for benchmark in roundhouse_dataset::Benchmark::built_in() {
            for layout in benchmark.layouts() {
                assert!(
                    layout.limits.memory_bytes <= ANSWER_MEMORY_BYTES_MAX,
                    "{}",
                    layout.title
                );
            }
        }
    }

    #[test]
    fn non_loopback_address_requires_credential() -> anyhow::Result<()> {
        let credential = Credential::parse(&"x".repeat(32))?;
        for address in ["127.0.0.1:0", "[::1]:0"] {
            assert_eq!(check_exposure(address.parse()?, None), Ok(None));
        }
        for address in ["0.0.0.0:0", "[::]:0"] {
            assert!(check_exposure(address.parse()?, None).is_err());
            assert!(matches!(
                check_exposure(address.parse()?, Some(&credential)),
                Ok(Some(_))
            ));
        }
        Ok(())
    }

    #[test]
    fn credential_may_have_a_byte_order_mark() -> anyhow::Result<()> {
        let secret = "x".repeat(32);
        let file = tempfile::NamedTempFile::new()?;
        for bytes in with_byte_order_marks(&format!("{secret}\r\n")) {
            std::fs::write(file.path(), bytes)?;
            assert_eq!(credential(file.path())?.secret(), secret);
        }
        Ok(())
    }
}
