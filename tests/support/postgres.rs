//! A real PostgreSQL server with a new, empty database, for one test.

use std::fs::{self, File};
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU16, Ordering};

use rustix::process::{Pid, Signal, kill_process};

use crate::processes::{is_alive, kill_9, tree};
use crate::skip::Need;
use crate::{ProcessOutput, TestDir, entries, wait_until};

/// The password of the user `roundhouse`.
pub const PASSWORD: &str = "a password of a test";
/// The server refuses to run as root, so root runs it with this id.
const UNPRIVILEGED: u32 = 65_534;

/// Returns a loopback address that no other test uses, even while nothing listens on it. The host comes from the
/// process id, and the port is below those that the kernel hands out.
pub fn own_address() -> SocketAddr {
    static PORT: AtomicU16 = AtomicU16::new(20_000);
    let host = Ipv4Addr::from_bits(0x7f40_0000 | std::process::id());
    (host, PORT.fetch_add(1, Ordering::Relaxed)).into()
}

/// A running server. Dropping it stops the server and removes its data.
pub struct PostgresServer {
    /// The address that the server listens on.
    pub address: SocketAddr,
    programs: PathBuf,
    place: TestDir,
    process: Option<Child>,
}

impl PostgresServer {
    /// Starts a server, or skips the test if PostgreSQL is not installed.
    pub fn start() -> Option<Self> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        // Debian keeps the server's programs out of the PATH.
        let debian = Path::new("/usr/lib/postgresql");
        let versions = entries(debian)
            .into_iter()
            .rev()
            .map(|version| debian.join(version).join("bin"));
        let Some(programs) = std::env::split_paths(&path)
            .chain(versions)
            .find_map(|dir| Some(dir.join("initdb").canonicalize().ok()?.parent()?.to_owned()))
        else {
            Need::POSTGRES.skip("`initdb` is not installed");
            return None;
        };
        let mut server = Self {
            address: own_address(),
            programs,
            place: TestDir::new(),
            process: None,
        };
        server.give(server.place.path());
        fs::write(server.password_file(), format!("{PASSWORD}\n")).expect("a new file");
        server.create_data();
        server.restart(&[]);
        Some(server)
    }

    /// Creates the data directory. `initdb` is slow, so all servers of a test program unpack the output of one call.
    fn create_data(&self) {
        static ARCHIVE: OnceLock<Vec<u8>> = OnceLock::new();
        let tar = || self.place.command(Path::new("tar"));
        let archive = ARCHIVE.get_or_init(|| {
            let mut initdb = self.command("initdb");
            initdb.args(
                "--no-sync --no-locale -E UTF8 -U roundhouse -A scram-sha-256 --pwfile password -D data"
                    .split(' '),
            );
            let ran = ProcessOutput::of(initdb.output().expect("initdb starts"));
            assert_eq!(ran.code, Some(0), "{}", ran.stderr);
            tar()
                .args(["-cf", "-", "data"])
                .output()
                .expect("tar starts")
                .stdout
        });
        let mut unpacking = tar()
            .args(["-xf", "-"])
            .stdin(Stdio::piped())
            .spawn()
            .expect("tar starts");
        let written = unpacking.stdin.take().expect("it is piped").write_all(archive);
        assert!(
            unpacking.wait().is_ok_and(|status| status.success()),
            "{written:?}"
        );
    }

    /// Returns the URL of the database, without the password.
    pub fn url(&self) -> String {
        Self::url_at(self.address)
    }

    /// Returns the URL of the database when it is reached through `address`, such as that of a proxy.
    pub fn url_at(address: SocketAddr) -> String {
        format!("postgres://roundhouse@{address}/postgres")
    }

    /// Returns the path of a file with the password.
    pub fn password_file(&self) -> PathBuf {
        self.place.path().join("password")
    }

    /// Runs SQL and returns the output, without headings.
    pub fn sql(&self, sql: &str) -> String {
        let ran = ProcessOutput::of(self.psql().args(["-c", sql]).output().expect("psql starts"));
        assert_eq!(ran.code, Some(0), "{sql}: {}", ran.stderr);
        ran.stdout.trim().to_owned()
    }

    /// Returns a command that starts a session.
    pub fn psql(&self) -> Command {
        let mut psql = self.command("psql");
        psql.args(["-XAtq", &self.url()]).env("PGPASSWORD", PASSWORD);
        psql
    }

    /// Kills all processes of the server with SIGKILL.
    pub fn kill(&mut self) {
        let mut process = self.process.take().expect("it runs");
        // Stop the main process first, so that it starts no further ones.
        crate::processes::freeze(process.id());
        let all = tree(process.id());
        all.iter().copied().for_each(kill_9);
        let _ = process.wait();
        wait_until("PostgreSQL has ended", || !all.iter().copied().any(is_alive));
    }

    /// Starts the server again, with TLS. The PEM file holds its certificate and its key.
    pub fn restart_with_tls(&mut self, identity: &Path) {
        let own = self.place.path().join("server.pem");
        fs::copy(identity, &own).expect("the certificate exists");
        fs::set_permissions(&own, fs::Permissions::from_mode(0o600)).expect("it was just created");
        self.give(&own);
        self.restart(&[
            "ssl=on",
            "ssl_cert_file=../server.pem",
            "ssl_key_file=../server.pem",
        ]);
    }

    /// Starts the server with further settings, and waits until it accepts connections.
    pub fn restart(&mut self, settings: &[&str]) {
        self.stop();
        let (host, port) = (self.address.ip().to_string(), self.address.port().to_string());
        let log = self.place.path().join("log");
        let mut postgres = self.command("postgres");
        postgres.args(["-D", "data", "-k", "", "-h", &host, "-p", &port]);
        for setting in ["dynamic_shared_memory_type=mmap"].iter().chain(settings) {
            postgres.args(["-c", setting]);
        }
        postgres.stderr(File::create(&log).expect("a new file"));
        let process = self.process.insert(postgres.spawn().expect("postgres starts"));
        wait_until("PostgreSQL accepts connections", || {
            let log = fs::read_to_string(&log).unwrap_or_default();
            assert!(is_alive(process.id()), "{log}");
            log.contains("ready to accept connections")
        });
    }

    fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            // This signal ends the server at once, and still frees its shared memory.
            let _ = kill_process(Pid::from_child(&process), Signal::QUIT);
            let _ = process.wait();
        }
    }

    fn command(&self, program: &str) -> Command {
        let mut command = self.place.command(&self.programs.join(program));
        command.env("LC_ALL", "C");
        if rustix::process::geteuid().is_root() {
            command.uid(UNPRIVILEGED).gid(UNPRIVILEGED);
        }
        command
    }

    /// Makes the server's user the owner of a file.
    fn give(&self, path: &Path) {
        if rustix::process::geteuid().is_root() {
            chown(path, Some(UNPRIVILEGED), Some(UNPRIVILEGED)).expect("root may do that");
        }
    }
}

impl Drop for PostgresServer {
    fn drop(&mut self) {
        self.stop();
    }
}
