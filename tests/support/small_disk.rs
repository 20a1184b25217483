//! A small disk that a test can fill. It is a `tmpfs` in a private mount namespace, visible only to processes started
//! in that namespace. Requires permission to mount, and the programs `unshare` and `nsenter`.

use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::host;
use crate::skip::Need;

/// Size of each write while filling the disk, in bytes.
const PIECE_BYTES: usize = 64 << 10;

/// A mounted disk. Dropping it deletes everything on it.
pub struct SmallDisk {
    holder: Child,
    dir: PathBuf,
}

impl SmallDisk {
    /// Mounts a disk of `mib` MiB on an empty directory. Skips the current test if mounting is not permitted.
    pub fn at(dir: &Path, mib: u32) -> Option<Self> {
        if !host::has_program(Need::SYSTEM_TOOLS, "unshare") {
            return None;
        }
        // This process keeps the namespace alive. It exits when its stdin closes, which happens when the test process
        // exits.
        let script = r#"mount -t tmpfs -o "size=$2m,mode=700" none "$1" && echo mounted && cat"#;
        let mut holder = Command::new("unshare")
            .args(["--mount", "sh", "-c", script, "sh"])
            .arg(dir)
            .arg(mib.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("`unshare` starts");
        let mut line = String::new();
        let stdout = holder.stdout.take().map(BufReader::new);
        let read = stdout.map(|mut stdout| stdout.read_line(&mut line));
        if !matches!(read, Some(Ok(_))) || line.trim() != "mounted" {
            let _ = holder.kill();
            let _ = holder.wait();
            Need::ROOT.skip("this user may not mount a small disk");
            return None;
        }
        let dir = dir.to_owned();
        Some(Self { holder, dir })
    }

    /// Returns a command prefix that runs a program with access to the disk. The caller appends the program and its
    /// arguments.
    pub fn prefix(&self) -> Vec<String> {
        let namespace = format!("--mount=/proc/{}/ns/mnt", self.holder.id());
        ["nsenter", &namespace, "--"].map(str::to_owned).into()
    }

    /// Returns the path through which this process can access a file on the disk.
    pub fn host_path(&self, name: &str) -> PathBuf {
        let root = PathBuf::from(format!("/proc/{}/root", self.holder.id()));
        let dir = self.dir.trim_prefix("/");
        root.join(dir).join(name)
    }

    /// Fills the disk completely.
    pub fn fill(&self) {
        let mut filling = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.host_path("filling"))
            .or_else(|_| File::create(self.host_path("filling")))
            .expect("a file on the disk");
        let mut bytes = PIECE_BYTES;
        while bytes > 0 {
            if filling.write_all(&vec![0; bytes]).is_err() {
                bytes /= 2;
            }
        }
    }

    /// Frees the space that `fill` used.
    pub fn empty(&self) {
        let _ = std::fs::remove_file(self.host_path("filling"));
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}
