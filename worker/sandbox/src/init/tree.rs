//! The file tree that programs see. It contains the language runtime (read-only, at its original paths), five devices,
//! the fork servers' files and the scratch space.
//!
//! Given the runtime's paths, this module builds a new root that omits the host's other files, and returns the open
//! scratch directories. The init process builds the tree while it can still access the host's files, even those under a
//! private directory such as `/root`. It then detaches the host's tree. Symlinks along a runtime path are recreated,
//! and their final target (a directory or a file) is mounted.

use std::collections::BTreeSet;
use std::ffi::CString;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{CWD, FileType, Mode, OFlags, mkdirat, openat, statat, symlinkat};
use rustix::io::Errno;
use rustix::mount::{MountFlags, MountPropagationFlags, UnmountFlags, mount_bind, mount_change, unmount};

mod merge;

use super::mounts::{self, BindMounts, READ_ONLY, mount_tmpfs};
use super::{SetupRefusal, StepContext, own_proc};
use crate::files::{DIRECTORY, create_at, open_at};
use crate::message::SandboxSetup;
use crate::sandbox::NetworkAccess;

/// The work directory.
pub(super) const WORK: &str = "/w";
/// The name of the work directory within the scratch space.
pub(super) const WORK_NAME: &str = "work";
/// The name of the directory for temporary files. Programs find it at `../tmp`, with and without namespaces.
pub(super) const TEMPORARY_NAME: &str = "tmp";
/// The file that [`hide_enclosing_project`] creates in the scratch space.
pub(super) const PROJECT_FILE: &str = "package.json";
/// The directory with the fork servers' files.
pub(super) const SERVERS: &str = "/z";
/// The name of that directory. Without namespaces, it is in the scratch space, beside the work directory.
pub(super) const SERVERS_NAME: &str = "z";
/// The name of the directory that [`link_modules`] creates in the scratch space.
pub(super) const MODULES_NAME: &str = "modules";
/// Mode of the fork servers' files, which lets programs read and execute them.
const SERVER_FILE: u32 = 0o555;
/// The contents of `/etc/hosts` in a sandbox that has a loopback device.
const HOSTS: &str = "127.0.0.1 localhost sandbox\n";
/// Maximum number of symlinks followed for one runtime path. Matches the kernel's limit.
const LINKS_MAX: usize = 40;
/// Size of the root file system, which has only directories, links and mount points.
const ROOT_BYTES: u64 = 4 << 20;
/// Size of a cover, which is a tmpfs mounted over a directory to hide it. A cover contains only mount points.
const COVER_BYTES: u64 = 1 << 20;
/// Maximum number of inodes in a tmpfs that hides a directory.
const COVER_INODES: u64 = 4096;
/// Maximum number of names tried for a scratch directory on the host.
const HOMES_MAX: u32 = 100;
/// Maximum number of inodes in the root file system.
const ROOT_INODES: u64 = 16_384;

/// Devices that programs may use.
pub(super) const DEVICES: [&str; 5] = ["null", "zero", "full", "random", "urandom"];
/// The directory for temporary files. Parts of a runtime, such as a temporary virtual environment, may be inside it.
const TEMPORARY: &str = "/tmp";
/// Paths that the sandbox itself uses. A runtime in one of them would be hidden or writable.
const RESERVED: [&str; 5] = [WORK, SERVERS, TEMPORARY, "/dev", "/proc"];

/// Whether `path` is forbidden as part of the runtime. The forbidden paths are the host's root, paths that the sandbox
/// itself uses, and paths reached through a symlink in `/tmp`, since programs could replace that symlink.
pub(crate) fn is_reserved(path: &Path) -> bool {
    match entry_of_temporary(path) {
        Some(entry) => entry.is_symlink(),
        None => path == Path::new("/") || RESERVED.iter().any(|reserved| path.starts_with(reserved)),
    }
}

/// Returns the direct child of `/tmp` that contains `path`, if any.
fn entry_of_temporary(path: &Path) -> Option<PathBuf> {
    let below = path.strip_prefix(TEMPORARY).ok()?;
    Some(Path::new(TEMPORARY).join(below.components().next()?))
}

/// A directory that exists on every host. The new tree is mounted there until it becomes the root.
const STAGE: &str = "/proc";

/// The directories of the scratch space. They are kept open so that a program cannot hide them from the init by
/// renaming them.
pub(super) struct ScratchDirectories {
    pub(super) root: OwnedFd,
    pub(super) work: OwnedFd,
    pub(super) temporary: OwnedFd,
    /// Backups of the loaded files. No path inside the sandbox reaches this directory.
    pub(super) kept: OwnedFd,
    /// Entries of `temporary` on which parts of the runtime are mounted.
    pub(super) mounted_on: Vec<CString>,
}

/// The parts of the tree that the init keeps open.
pub(super) struct EnteredTree {
    pub(super) scratch: ScratchDirectories,
    /// The `/proc` of the init's pid namespace, or the reason why the host refused it. No path reaches it.
    pub(super) proc: io::Result<OwnedFd>,
}

/// Builds the tree, makes it the root of this mount namespace and detaches the host's tree. `server_files` holds the
/// concatenated contents of the fork servers' files.
pub(super) fn enter(
    setup: &SandboxSetup,
    server_files: Option<OwnedFd>,
) -> Result<EnteredTree, SetupRefusal> {
    mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)
        .step("make mounts private")?;

    let plan = MountPlan::new(&setup.runtime)?;
    let mut binds = BindMounts::new().step("open the table of mounts")?;
    mount_tmpfs(Path::new(STAGE), root_bytes(setup), ROOT_INODES).step("make the root file system")?;
    let root = open_at(CWD, STAGE, DIRECTORY).step("open the new root")?;

    // Attach the scratch space before the runtime, because parts of the runtime may be in `/tmp`.
    let mut scratch = attach_scratch(&root, setup).step("make the scratch")?;
    scratch.mounted_on = plan.entries_of_temporary().step("name the runtime in `/tmp`")?;
    attach_runtime(&root, &plan, &mut binds)?;

    // POSIX semaphores and shared memory are files in `/dev/shm`. Linking that directory to `/tmp` makes them count
    // towards the size limit of the scratch space.
    make_directory(&root, Path::new("dev")).step("make `/dev`")?;
    symlinkat(TEMPORARY, &root, "dev/shm").step("link `/dev/shm`")?;

    make_directory(&root, inside(Path::new(own_proc::MOUNT_POINT))).step("make `/proc`")?;
    let proc = own_proc::mount_for_init(&staged(own_proc::MOUNT_POINT));
    mounts::hide_directory(&staged(own_proc::MOUNT_POINT)).step("hide the init's `/proc`")?;
    for (link, target) in own_proc::LINKS {
        symlinkat(target, &root, link).step(&format!("link `/{link}`"))?;
    }

    // A cover can be made read-only only after its mount points have been created.
    for path in &plan.covers {
        mounts::restrict(&staged(path), READ_ONLY).step(&format!("cover `{}`", path.display()))?;
    }
    binds.finish().step("make the runtime read-only")?;

    if setup.network == NetworkAccess::OwnLoopback {
        write_hosts(&root).step("write `/etc/hosts`")?;
    }
    if let Some(server_files) = server_files {
        write_server_files(&root, setup, server_files).step(&format!("fill `{SERVERS}`"))?;
    }

    rustix::process::fchdir(&root).step("enter the new root")?;
    rustix::process::pivot_root(".", ".").step("change the root")?;
    unmount(".", UnmountFlags::DETACH).step("detach the host's tree")?;
    rustix::process::chdir("/").step("enter the new root")?;
    mounts::restrict(Path::new("/"), READ_ONLY).step("make the root read-only")?;

    // Reopen the work directory through the new tree. The old descriptor belongs to a mount that is now detached, so a
    // program started there would have no path to its working directory.
    scratch.work = open_at(CWD, WORK, DIRECTORY).step(&format!("open `{WORK}`"))?;
    Ok(EnteredTree { scratch, proc })
}

/// Returns the size of the root file system, including the fork servers' files.
fn root_bytes(setup: &SandboxSetup) -> u64 {
    // A tmpfs allocates whole pages.
    let page_bytes = rustix::param::page_size() as u64;
    setup
        .server_files
        .iter()
        .map(|(_, length)| length.saturating_add(page_bytes))
        .fold(ROOT_BYTES, u64::saturating_add)
}

/// Adds the plan's mounts, covers and symlinks to the new tree, along with the devices.
fn attach_runtime(root: &OwnedFd, plan: &MountPlan, binds: &mut BindMounts) -> Result<(), SetupRefusal> {
    let devices = DEVICES.map(|name| Path::new("/dev").join(name));
    let present_devices = devices.iter().filter(|device| device.exists());
    // The set's order mounts parents before their children.
    let paths: BTreeSet<&PathBuf> = plan
        .mounts
        .iter()
        .chain(&plan.covers)
        .chain(present_devices)
        .collect();

    let mut made = CreatedDirectories::default();
    for path in paths {
        make_mount_point(root, path, &mut made).step(&format!("make a place for `{}`", path.display()))?;
        let mounted = if plan.covers.contains(path) {
            mount_tmpfs(&staged(path), COVER_BYTES, COVER_INODES)
        } else if devices.contains(path) {
            binds.bind(path, &staged(path), MountFlags::NOSUID | MountFlags::NOEXEC)
        } else {
            binds.bind(path, &staged(path), READ_ONLY)
        };
        mounted.step(&format!("show `{}`", path.display()))?;
    }

    for (link, target) in &plan.links {
        let name = inside(link);
        make_parents(root, name, &mut made).step(&format!("make a place for `{}`", link.display()))?;
        match symlinkat(target, root, name) {
            Err(Errno::EXIST) => {}
            linked => linked.step(&format!("link `{}`", link.display()))?,
        }
    }

    Ok(())
}

fn write_hosts(root: &OwnedFd) -> io::Result<()> {
    make_directory(root, Path::new("etc"))?;
    create_at(root, "etc/hosts", 0o444)?.write_all(HOSTS.as_bytes())
}

pub(super) fn write_server_files(root: &OwnedFd, setup: &SandboxSetup, texts: OwnedFd) -> io::Result<()> {
    let place = Path::new(SERVERS_NAME);
    make_directory(root, place)?;
    let directory = open_at(root, place, DIRECTORY)?;

    let mut texts = File::from(texts);
    for (name, length) in &setup.server_files {
        let mut file = create_at(&directory, name.as_str(), SERVER_FILE)?;
        let copied = io::copy(&mut (&mut texts).take(*length), &mut file)?;
        if copied != *length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(())
}

fn attach_scratch(root: &OwnedFd, setup: &SandboxSetup) -> io::Result<ScratchDirectories> {
    // The scratch space is mounted here temporarily, until two of its directories have been bound elsewhere.
    let hidden = Path::new(".scratch");
    make_directory(root, hidden)?;
    mount_tmpfs(&staged(hidden), setup.scratch_bytes, setup.scratch_inodes)?;
    let directories = make_scratch_directories(root, hidden)?;

    for (name, place) in [(WORK_NAME, WORK), (TEMPORARY_NAME, TEMPORARY)] {
        make_directory(root, inside(Path::new(place)))?;
        mount_bind(staged(hidden).join(name), staged(place))?;
    }

    unmount(staged(hidden), UnmountFlags::DETACH)?;
    rustix::fs::unlinkat(root, hidden, rustix::fs::AtFlags::REMOVEDIR)?;
    Ok(directories)
}

/// Creates the scratch directories under `path`, which is relative to `parent`.
pub(super) fn make_scratch_directories(parent: impl AsFd, path: &Path) -> io::Result<ScratchDirectories> {
    let root = open_at(parent, path, DIRECTORY | OFlags::NOFOLLOW)?;
    let make = |name: &str| -> io::Result<OwnedFd> {
        make_directory(&root, Path::new(name))?;
        Ok(open_at(&root, name, DIRECTORY)?)
    };

    Ok(ScratchDirectories {
        work: make(WORK_NAME)?,
        temporary: make(TEMPORARY_NAME)?,
        kept: make("kept")?,
        root,
        mounted_on: Vec::new(),
    })
}

/// The mounts and symlinks that make up the runtime.
#[derive(Debug, Default, PartialEq, Eq)]
struct MountPlan {
    /// The resolved paths to mount, sorted so that parents come first.
    mounts: Vec<PathBuf>,
    /// Directories inside a mount that must stay hidden. An empty file system is mounted over each.
    covers: Vec<PathBuf>,
    /// Symlinks that are not inside any mount, and their targets.
    links: Vec<(PathBuf, PathBuf)>,
}

impl MountPlan {
    fn new(runtime: &[PathBuf]) -> Result<Self, SetupRefusal> {
        let mut mounts = Vec::new();
        let mut links = Vec::new();
        let mut known = BTreeSet::new();
        for path in runtime {
            let resolved =
                resolve(path, &mut links, &mut known).step(&format!("resolve `{}`", path.display()))?;
            let Some(real) = resolved else { continue };
            if is_reserved(&real) {
                return Err(format!(
                    "show `{}`: the sandbox has its own files there",
                    real.display()
                ));
            }
            mounts.push(real);
        }

        mounts.sort();
        mounts.dedup_by(|path, before| path.starts_with(&*before));
        let mut covers = merge::merge(&mut mounts, &links);

        // Programs could rename the parent directories of a mount under `/tmp`, but they cannot rename a mount point.
        // So make the topmost of those directories a mount point too.
        let in_temporary = mounts.iter().filter_map(|mount| entry_of_temporary(mount));
        covers.extend(in_temporary.filter(|entry| !mounts.contains(entry)));
        covers.dedup();

        links.retain(|(link, _)| {
            let is_in = |places: &[PathBuf]| places.iter().any(|place| link.starts_with(place));
            is_in(&covers) || !is_in(&mounts)
        });
        links.sort();
        links.dedup();

        Ok(Self {
            mounts,
            covers,
            links,
        })
    }

    /// Returns the names of the entries in `/tmp` that are mount points.
    fn entries_of_temporary(&self) -> io::Result<Vec<CString>> {
        let mounted = self.mounts.iter().chain(&self.covers);
        let entries = mounted.filter(|path| path.parent() == Some(Path::new(TEMPORARY)));
        entries
            .filter_map(|path| path.file_name())
            .map(|name| Ok(CString::new(name.as_bytes())?))
            .collect()
    }
}

/// Resolves `path`, and records in `links` every symlink followed along the way. Returns `None` if the path does not
/// exist or this user cannot access it.
///
/// `known` caches resolved directories, because an interpreter has hundreds of modules in a single directory.
fn resolve(
    path: &Path,
    links: &mut Vec<(PathBuf, PathBuf)>,
    known: &mut BTreeSet<PathBuf>,
) -> io::Result<Option<PathBuf>> {
    if !path.is_absolute() {
        return Err(io::Error::other("expected an absolute path"));
    }

    let mut real = PathBuf::from("/");
    let mut rest: Vec<_> = components(path);
    rest.reverse();
    let mut followed = 0;

    while let Some(name) = rest.pop() {
        if name == ".." {
            real.pop();
            continue;
        }
        let next = real.join(&name);
        if known.contains(&next) {
            real = next;
            continue;
        }

        let kind = match std::fs::symlink_metadata(&next) {
            Ok(metadata) => metadata.file_type(),
            Err(error) => match error.kind() {
                io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied => return Ok(None),
                _ => return Err(error),
            },
        };
        if !kind.is_symlink() {
            if kind.is_dir() {
                known.insert(next.clone());
            }
            real = next;
            continue;
        }

        followed += 1;
        if followed > LINKS_MAX {
            return Err(io::Error::from_raw_os_error(libc::ELOOP));
        }
        let target = std::fs::read_link(&next)?;
        if target.is_absolute() {
            real = PathBuf::from("/");
        }
        rest.extend(components(&target).into_iter().rev());
        links.push((next, target));
    }

    Ok(Some(real))
}

/// Returns the components of a path, including `..`.
fn components(path: &Path) -> Vec<std::ffi::OsString> {
    path.components()
        .filter_map(|component| match component {
            Component::Normal(name) => Some(name.to_owned()),
            Component::ParentDir => Some("..".into()),
            Component::RootDir | Component::CurDir | Component::Prefix(_) => None,
        })
        .collect()
}

fn inside(path: &Path) -> &Path {
    path.trim_prefix("/")
}

/// Returns where a path of the new tree is until that tree becomes the root.
fn staged(path: impl AsRef<Path>) -> PathBuf {
    Path::new(STAGE).join(inside(path.as_ref()))
}

/// Creates the directory or empty file on which the host's `path` will be mounted.
fn make_mount_point(root: &OwnedFd, path: &Path, made: &mut CreatedDirectories) -> io::Result<()> {
    let place = inside(path);
    make_parents(root, place, made)?;
    if path.is_dir() {
        make_directory(root, place)?;
    } else {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::CLOEXEC;
        openat(root, place, flags, Mode::from_raw_mode(0o444))?;
    }
    Ok(())
}

/// The directories that [`make_parents`] has created.
type CreatedDirectories = BTreeSet<PathBuf>;

/// Creates the parent directories of `path`. Programs can enter them even if the host's directories are private, as
/// `/root` is.
fn make_parents(root: &OwnedFd, path: &Path, made: &mut CreatedDirectories) -> io::Result<()> {
    let parents: Vec<&Path> = path
        .ancestors()
        .skip(1)
        .take_while(|parent| *parent != Path::new("") && !made.contains(*parent))
        .collect();

    for parent in parents.into_iter().rev() {
        make_directory(root, parent)?;
        made.insert(parent.to_owned());
    }
    Ok(())
}

fn make_directory(root: &OwnedFd, path: &Path) -> io::Result<()> {
    match mkdirat(root, path, Mode::from_raw_mode(0o755)) {
        Ok(()) => Ok(()),
        Err(Errno::EXIST) => {
            let there = statat(root, path, rustix::fs::AtFlags::SYMLINK_NOFOLLOW)?;
            match FileType::from_raw_mode(there.st_mode) {
                FileType::Directory => Ok(()),
                _ => Err(Errno::EXIST.into()),
            }
        }
        Err(error) => Err(error.into()),
    }
}

/// Creates the private directory that holds the scratch space when a sandbox has no file tree of its own.
pub(super) fn home_on_host(parent: &Path) -> io::Result<PathBuf> {
    let process = std::process::id();
    for attempt in 0..HOMES_MAX {
        // Never reuse an existing directory, because it must have been left behind by a sandbox that was killed.
        let home = parent.join(format!("roundhouse-sandbox-{process}-{attempt}"));
        match std::fs::DirBuilder::new().mode(0o700).create(&home) {
            Ok(()) => return Ok(home),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
        }
    }
    Err(io::ErrorKind::AlreadyExists.into())
}

/// Ends the search of Node.js for a `package.json` at the scratch space. If `TMPDIR` is inside a project, that project's
/// file would otherwise decide whether programs can use `require`.
pub(super) fn hide_enclosing_project(scratch: &ScratchDirectories) -> io::Result<()> {
    create_at(&scratch.root, PROJECT_FILE, 0o444)?.write_all(b"{}")
}

/// Links the visible modules of partly hidden directories into one directory. Returns whether there are any.
///
/// Python lists a directory before it imports from it. A Landlock rule for that would apply to the hidden entries too.
pub(super) fn link_modules(scratch: &ScratchDirectories, setup: &SandboxSetup) -> io::Result<bool> {
    let place = Path::new(MODULES_NAME);
    make_directory(&scratch.root, place)?;

    let mut has_links = false;
    for directory in &setup.module_dirs {
        let modules = setup
            .runtime
            .iter()
            .filter(|path| path.parent() == Some(directory));
        for module in modules {
            let Some(name) = module.file_name() else {
                continue;
            };
            match symlinkat(module, &scratch.root, place.join(name)) {
                // As in Python's own search, the earlier directory wins.
                Ok(()) | Err(Errno::EXIST) => has_links = true,
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(has_links)
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    fn plan(paths: &[&Path]) -> MountPlan {
        let paths: Vec<_> = paths.iter().map(|path| path.to_path_buf()).collect();
        MountPlan::new(&paths).unwrap()
    }

    #[test]
    fn symlink_is_recreated_and_its_target_mounted() {
        let home = tempfile::tempdir_in("/var/tmp").unwrap();
        let home = home.path().canonicalize().unwrap();
        std::fs::create_dir_all(home.join("usr/lib")).unwrap();
        std::os::unix::fs::symlink("usr/lib", home.join("lib")).unwrap();
        assert_eq!(
            plan(&[
                &home.join("lib"),
                &home.join("usr/lib/../lib"),
                &home.join("missing")
            ]),
            MountPlan {
                mounts: vec![home.join("usr/lib")],
                covers: vec![],
                links: vec![(home.join("lib"), PathBuf::from("usr/lib"))],
            }
        );
    }

    #[test]
    fn nested_paths_need_no_extra_mounts() {
        let home = tempfile::tempdir_in("/var/tmp").unwrap();
        let home = home.path().canonicalize().unwrap();
        std::fs::create_dir_all(home.join("usr/lib")).unwrap();
        std::os::unix::fs::symlink("lib", home.join("usr/lib64")).unwrap();
        assert_eq!(
            plan(&[&home.join("usr/lib64"), &home.join("usr")]),
            MountPlan {
                mounts: vec![home.join("usr")],
                covers: vec![],
                links: vec![],
            }
        );
    }

    #[test]
    fn root_and_reserved_paths_are_rejected() {
        for path in ["/", "/tmp", "/tmp/..", "/dev/null", "/usr/../proc"] {
            assert!(MountPlan::new(&[path.into()]).is_err(), "{path}");
        }
    }

    #[test]
    fn runtime_in_tmp_cannot_be_renamed() {
        let home = tempfile::tempdir_in("/tmp").unwrap();
        let deep = home.path().join("venv/lib");
        std::fs::create_dir_all(&deep).unwrap();
        let entry = home.path().to_owned();
        let names = [CString::new(entry.file_name().unwrap().as_bytes()).unwrap()];
        let planned = plan(&[&deep, &home.path().join("venv/lib/missing")]);
        assert_eq!(
            (planned.mounts.clone(), planned.covers.clone()),
            (vec![deep], vec![entry.clone()])
        );
        assert_eq!(planned.entries_of_temporary().unwrap(), names);
        let planned = plan(&[&entry]);
        assert_eq!(
            (planned.mounts.clone(), planned.covers.clone()),
            (vec![entry], vec![])
        );
        assert_eq!(planned.entries_of_temporary().unwrap(), names);
    }

    #[test]
    fn symlink_cycle_is_an_error() {
        let home = tempfile::tempdir_in("/var/tmp").unwrap();
        std::os::unix::fs::symlink("b", home.path().join("a")).unwrap();
        std::os::unix::fs::symlink("a", home.path().join("b")).unwrap();
        assert!(resolve(&home.path().join("a"), &mut Vec::new(), &mut BTreeSet::new()).is_err());
    }
}
