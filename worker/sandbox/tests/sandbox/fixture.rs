//! Test fixtures: sandboxes loaded with the test program `sandbox-probe` (the probe), and helpers that run it.

use std::os::fd::AsFd;
use std::path::PathBuf;

use roundhouse_sandbox::{
    ContainmentLevel, ForkServer, ProcessStart, RunContinuation, RunEnd, RunLimits, RunParameters, Sandbox,
    SandboxConfig, SandboxError, SandboxLayer, ServerPreload, seal,
};
use roundhouse_tests::host;
use roundhouse_tests::skip::Need;

/// The path of the test program `sandbox-probe` on the host. It is the `entry` executable of every sandbox, and can
/// also act as a standalone worker. It is looked for above this program, so that both can be copied for another user.
pub(crate) fn probe_path() -> &'static str {
    static PATH: std::sync::LazyLock<std::path::PathBuf> = std::sync::LazyLock::new(|| {
        let tests = std::env::current_exe().unwrap();
        let mut candidates = tests.ancestors().map(|dir| dir.join("sandbox-probe"));
        candidates.find(|path| path.is_file()).unwrap()
    });
    PATH.to_str().unwrap()
}

/// Limits that the probe never reaches when it behaves normally.
pub(crate) const LIMITS: RunLimits = RunLimits {
    cpu_ms: 5_000,
    overtime: roundhouse_sandbox::OvertimePolicy::None,
    wall_ms: 10_000,
    memory_bytes: 256 << 20,
    output_bytes: 1 << 20,
    processes: 32,
};

/// Returns the time that a program spent running or sleeping. Unlike wall time, this does not grow with host load.
pub(crate) fn own_ms(end: &RunEnd) -> u64 {
    end.wall_ms.saturating_sub(end.delay_ms)
}

/// A running sandbox, loaded with the test program `sandbox-probe`.
pub(crate) struct Fixture {
    pub(crate) sandbox: Sandbox,
}

pub(crate) fn config() -> SandboxConfig {
    SandboxConfig {
        entry: probe_path().into(),
        runtime: ["/lib", "/lib64", "/usr/lib"].map(PathBuf::from).to_vec(),
        environment: vec![("LANG".to_owned(), "C.UTF-8".to_owned())],
        scratch_bytes: 256 << 20,
        scratch_inodes: 1024,
        cpu: None,
        network: roundhouse_sandbox::NetworkAccess::None,
        module_dirs: Vec::new(),
        has_readable_proc: false,
        servers: Vec::new(),
        server_files: Vec::new(),
    }
}

/// Index of the fork server in [`config_with_servers`] that does not preload the program.
pub(crate) const NOTHING: usize = 0;
/// Index of the fork server that preloads the program.
pub(crate) const PROGRAM: usize = 1;
/// Index of a fork server whose executable is missing.
pub(crate) const MISSING: usize = 2;

/// Returns [`config`] with fork servers added.
pub(crate) fn config_with_servers() -> SandboxConfig {
    let server = |argv: &[&str], holds| ForkServer {
        argv: argv.iter().map(|word| (*word).to_owned()).collect(),
        environment: vec![("SERVED".to_owned(), "yes".to_owned())],
        holds,
    };
    SandboxConfig {
        servers: vec![
            server(&["/z/probe", "serve", "nothing"], ServerPreload::Nothing),
            server(&["/z/probe", "serve", "program"], ServerPreload::Program),
            server(&["/z/missing"], ServerPreload::Program),
        ],
        server_files: vec![
            ("probe".to_owned(), std::fs::read(probe_path()).unwrap()),
            ("note".to_owned(), b"for servers".to_vec()),
        ],
        ..config()
    }
}

/// Starts a sandbox with namespaces. The test is skipped if the host refuses namespaces.
pub(crate) fn fixture() -> Option<Fixture> {
    with_namespaces(&config()).map(Fixture::with)
}

/// Starts a sandbox with namespaces and fork servers. The test is skipped if the host refuses namespaces.
pub(crate) fn fork_fixture() -> Option<ForkFixture> {
    let sandbox = with_namespaces(&config_with_servers())?;
    Some(ForkFixture { sandbox })
}

/// Starts a sandbox with namespaces, using `config`. The test is skipped if the host refuses namespaces.
pub(crate) fn with_namespaces(config: &SandboxConfig) -> Option<Sandbox> {
    let sandbox = host::has_sandbox().then(|| Sandbox::start(config).unwrap())?;
    let containment = sandbox.containment();
    assert_eq!(containment.level, ContainmentLevel::Namespaces, "{containment:?}");
    Some(sandbox)
}

/// Whether the kernel supports Landlock `version` or later. If not, the test is skipped.
pub(crate) fn has_landlock(version: libc::c_long) -> bool {
    const ASK_FOR_VERSION: u32 = 1;
    // SAFETY: with this flag the call reads no memory.
    let found = unsafe { libc::syscall(libc::SYS_landlock_create_ruleset, 0usize, 0usize, ASK_FOR_VERSION) };
    Need::HOST.check(found >= version, &format!("the kernel lacks Landlock {version}"))
}

/// Whether the kernel refuses a program exactly the first process that is too many. If not, the test is skipped.
pub(crate) fn has_exact_process_limit() -> bool {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
    let version = release.split('.').map_while(|number| number.parse::<u32>().ok());
    let is_exact = rustix::process::geteuid().is_root() || version.ge([5, 14]);
    Need::HOST.check(is_exact, "the kernel counts all threads of this user together")
}

/// A sandbox with fork servers.
pub(crate) struct ForkFixture {
    pub(crate) sandbox: Sandbox,
}

impl ForkFixture {
    /// Loads a command for the probe.
    pub(crate) fn load(&mut self, command: &str) {
        self.sandbox.load("command", command.as_bytes()).unwrap();
    }

    /// Runs the loaded command in a process forked by `server`.
    pub(crate) fn fork(
        &mut self,
        server: usize,
        stdin: &[u8],
        limits: RunLimits,
    ) -> Result<(RunEnd, String), SandboxError> {
        run(&mut self.sandbox, ProcessStart::Fork(server), stdin, limits)
    }

    /// Loads a command and runs it through `server`. Returns how the run ended and what it wrote to stdout.
    pub(crate) fn run(&mut self, server: usize, command: &str, limits: RunLimits) -> (RunEnd, String) {
        self.load(command);
        self.fork(server, b"", limits).unwrap()
    }

    /// Loads a command and runs it through `server` with the default limits. Returns its stdout.
    pub(crate) fn output(&mut self, server: usize, command: &str) -> String {
        self.run(server, command, LIMITS).1.trim_end().to_owned()
    }

    /// Runs a command that is expected to make `server` fail, and returns the reason for the failure.
    pub(crate) fn unserved(&mut self, server: usize, command: &str) -> String {
        self.load(command);
        let error = self.fork(server, b"", LIMITS).unwrap_err();
        assert!(error.leaves_the_sandbox_usable(), "{error}");
        match error {
            SandboxError::NotServed { reason } => reason,
            other => panic!("{other}"),
        }
    }

    /// Whether this sandbox can still run programs, both by executing them and by forking.
    pub(crate) fn still_works(&mut self) -> bool {
        let argv = ["/z/probe", "echo"].map(str::to_owned);
        self.load("echo");
        let executed = run(&mut self.sandbox, ProcessStart::Execute(&argv), b"15", LIMITS).unwrap();
        let forked = [NOTHING, PROGRAM].map(|server| self.fork(server, b"15", LIMITS).unwrap().1);
        [executed.1, forked.concat()] == ["15", "1515"]
    }
}

/// Performs one run. Returns how the run ended and what it wrote to stdout.
fn run(
    sandbox: &mut Sandbox,
    start: ProcessStart<'_>,
    stdin: &[u8],
    limits: RunLimits,
) -> Result<(RunEnd, String), SandboxError> {
    let stdin = seal(stdin).unwrap();
    let run = RunParameters {
        start,
        stdin: stdin.as_fd(),
        limits,
    };
    let mut output = Vec::new();
    let end = sandbox.run(&run, &mut |piece| {
        output.extend_from_slice(piece);
        RunContinuation::Continue
    });
    end.map(|end| (end, String::from_utf8(output).unwrap()))
}

impl Fixture {
    pub(crate) fn with(mut sandbox: Sandbox) -> Self {
        sandbox
            .load("probe", &std::fs::read(probe_path()).unwrap())
            .unwrap();
        Self { sandbox }
    }

    /// Asserts that the sandbox has the isolation layer `layer`, which the host is known to allow.
    pub(crate) fn expect_layer(self, layer: SandboxLayer) -> Self {
        let containment = self.sandbox.containment();
        assert!(
            containment.layers.contains(&layer),
            "`{layer}` is missing: {containment:?}"
        );
        self
    }

    /// Runs the probe. Returns how the run ended and what it wrote to stdout.
    pub(crate) fn run(&mut self, command: &[&str], stdin: &[u8], limits: RunLimits) -> (RunEnd, String) {
        let argv: Vec<String> = ["./probe"]
            .iter()
            .chain(command)
            .map(|word| (*word).to_owned())
            .collect();
        run(&mut self.sandbox, ProcessStart::Execute(&argv), stdin, limits).unwrap()
    }

    /// Runs the probe with the default limits and returns its stdout.
    pub(crate) fn output(&mut self, command: &[&str]) -> String {
        self.run(command, b"", LIMITS).1.trim_end().to_owned()
    }

    /// Whether a normal run still succeeds in this sandbox.
    pub(crate) fn still_works(&mut self) -> bool {
        self.run(&["echo"], b"15", LIMITS).1 == "15"
    }
}
