//! Records the source and data files that a Python method reads.
//!
//! An audit hook in the method's interpreter (`reads/sitecustomize.py`) lists them in a file. `trace` reads that list,
//! and `content` hashes the files. They are stored before the method's next request is served, so a run that is killed
//! still knows the files behind each of its calls. Nothing here decides whether a run is reused.
//!
//! `sources` hashes the files before a run begins. A sample that reads an edited one stops at once (`edits`), and that read
//! is not stored.
//!
//! Python finds the hook through a temporary directory at the start of `PYTHONPATH`. The user's own `sitecustomize` still runs.
//! The hook records modules, also from bytecode or an editable install, data files, and missing files that the method tried to
//! open. It leaves out libraries, system files, `~/.cache` and the downloads of some libraries. If the method's command shows
//! that a Python child will not load the hook, the child's script is recorded, and its other files count as unknown.

mod content;
mod edits;
mod sources;
mod trace;

use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use roundhouse_proto::method_files::{EditedFile, FileRead, MethodFiles};
use roundhouse_proto::{Digest, Failure, FailureClass, SessionEvent};
use tempfile::TempDir;
use tokio::process::Command;

pub use self::content::MethodPlace;
pub(crate) use self::edits::SubmittedSource;
pub(super) use self::edits::{OwnWrites, edited_main_file, is_undone};
use self::trace::TraceReader;
use super::function::interpreter_of;
use super::installed::InstalledMethod;
use super::offered::OfferedMethods;
use crate::generate::SessionPort;
use crate::llm::SessionInterruption;

const HOOK: &str = include_str!("reads/sitecustomize.py");
const HOOK_FILE: &str = "sitecustomize.py";
/// The hook imports this module if the environment names a SOCKS proxy.
const SOCKS_MODULE: &str = include_str!("reads/roundhouse_socks.py");
const SOCKS_FILE: &str = "roundhouse_socks.py";
/// The most events that an attempt stores while its method runs. One more at its end has the rest.
const INTERIM_EVENTS_MAX: usize = 8;

/// The recorder of one attempt. Dropping it removes its temporary directory.
pub(super) struct FileRecorder<'a> {
    source: Option<&'a SubmittedSource<'a>>,
    /// What has been read and checked, but not stored.
    unstored: MethodFiles,
    /// Once this is set, nothing more is stored, since another version has chosen the files.
    edited: Option<EditedFile>,
    directory: TempDir,
    reader: Arc<Mutex<TraceReader>>,
    main_file: PathBuf,
    methods: Arc<OfferedMethods>,
    event_count: usize,
    /// What the last stored event says. A session without any record counts as partly known.
    is_partial: bool,
}

impl<'a> FileRecorder<'a> {
    pub(super) fn create(
        main_file: &Path,
        methods: Arc<OfferedMethods>,
        source: Option<&'a SubmittedSource<'a>>,
    ) -> io::Result<Self> {
        let place = MethodPlace::new(main_file)?;
        let directory = tempfile::Builder::new()
            .prefix("roundhouse-reads-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(std::env::temp_dir().canonicalize()?)?;

        fs::write(directory.path().join(HOOK_FILE), HOOK)?;
        fs::write(directory.path().join(SOCKS_FILE), SOCKS_MODULE)?;
        symlink(place.dir(), directory.path().join("method"))?;
        let trace = File::create_new(directory.path().join("trace"))?;

        let reader = Arc::new(Mutex::new(TraceReader::new(place, trace)));
        methods.own_writes.lock().follow(&reader);

        Ok(Self {
            source,
            unstored: MethodFiles::default(),
            edited: None,
            directory,
            reader,
            main_file: main_file.to_owned(),
            methods,
            event_count: 0,
            is_partial: true,
        })
    }

    pub(super) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Removes the directory once the method has ended, since its watchdog no longer can. The trace stays readable.
    pub(super) fn remove_directory(&self) {
        let _ = fs::remove_dir_all(self.directory());
    }

    /// Leaves out the files in a directory that is not the user's.
    pub(super) fn ignore(&self, dir: &Path) -> io::Result<()> {
        let mut reader = self.reader.lock();
        reader.ignore(dir);
        reader.ignore(&dir.canonicalize()?);
        Ok(())
    }

    /// Makes the method wait before it writes a file that a running sample of another worker with this `lock_dir` has written.
    pub(super) fn lock_writes(&self, lock_dir: &Path) -> io::Result<()> {
        symlink(std::process::id().to_string(), self.directory().join("worker"))?;
        symlink(lock_dir.join("written-files"), self.directory().join("locks"))
    }

    /// Whether the method has had to wait for such a file. The answer is lost with [`Self::remove_directory`].
    pub(super) fn has_waited(&self) -> bool {
        self.directory().join("waited").exists()
    }

    /// Adds the files of the process from which the method is forked.
    pub(super) fn inherit(&self, files: &MethodFiles) {
        self.reader.lock().inherit(files);
    }

    /// Returns the files so far, instead of storing them.
    pub(super) async fn into_files(mut self) -> io::Result<MethodFiles> {
        let read = self.read(TraceReader::finish).await;
        self.methods.own_writes.lock().remember(&self.reader);
        read.map_err(|_| io::Error::other("the list of its files cannot be read"))?;
        Ok(self.unstored)
    }

    /// Returns the value of `PYTHONPATH` with which Python finds the hook.
    pub(super) fn python_path(&self) -> OsString {
        let mut path = OsString::from(self.directory());
        if let Some(inherited) = std::env::var_os("PYTHONPATH").filter(|path| !path.is_empty()) {
            path.push(":");
            path.push(inherited);
        }
        path
    }

    /// Makes `command` start through the hook, if the flags in the method's first line keep Python from importing that.
    pub(super) fn wrap(&self, command: Command, method: &InstalledMethod) -> io::Result<Command> {
        let mut wrapped = interpreter_of(&method.path)?;
        if !skips_hook(wrapped.as_std()) {
            return Ok(command);
        }

        let script: Vec<PathBuf> = if method.id.function.is_some() {
            let flag_count = wrapped.as_std().get_args().len();
            command
                .as_std()
                .get_args()
                .skip(flag_count)
                .map(PathBuf::from)
                .collect()
        } else {
            vec![method.path.clone()]
        };
        wrapped.arg(self.directory().join(HOOK_FILE)).args(script);
        Ok(wrapped)
    }

    /// Stores the files that the running method has read since the last call.
    pub(super) async fn store_news<P: SessionPort>(&mut self, port: &mut P) -> Result<(), P::Error> {
        self.read(|_| {}).await?;
        if self.event_count >= INTERIM_EVENTS_MAX {
            return Ok(());
        }
        self.store(port).await
    }

    /// Stores the rest, once the method has ended in any way.
    pub(super) async fn finish<P: SessionPort>(mut self, port: &mut P) -> Result<(), P::Error> {
        let read = self.read(TraceReader::finish).await;
        self.methods.own_writes.lock().remember(&self.reader);
        read?;
        self.store(port).await
    }

    async fn read(&mut self, then: fn(&mut TraceReader)) -> Result<(), SessionInterruption> {
        let reader = Arc::clone(&self.reader);
        let methods = Arc::clone(&self.methods);
        let main_file = self.main_file.clone();
        let used_files = self
            .source
            .map(|source| Arc::clone(&source.used_files))
            .unwrap_or_default();

        let reading = tokio::task::spawn_blocking(move || {
            let mut reader = reader.lock();
            reader.advance()?;
            then(&mut reader);

            let news = reader.take_news();
            methods.add_traced(&main_file, &news);
            io::Result::Ok((news, reader.missing_among(&used_files)))
        });

        let (mut news, missing) = reading.await.map_err(unreadable)?.map_err(unreadable)?;

        if let Some(source) = self.source {
            let found = news.read.iter().chain(&missing);
            let changed = found
                .filter(|file| source.snapshot.contradicts(file))
                .cloned()
                .collect();
            self.refuse_edits(source, changed).await?;

            // The sample has read the submitted content, whatever has become of the file since.
            let reader = self.reader.lock();
            news.edited
                .retain(|path| !source.snapshot.files.contains_key(&reader.name_of(path)));
        }

        self.unstored.is_partial = news.is_partial;
        self.unstored.merge(news);
        Ok(())
    }

    async fn refuse_edits(
        &mut self,
        source: &SubmittedSource<'_>,
        changed: Vec<FileRead>,
    ) -> Result<(), SessionInterruption> {
        if self.edited.is_none() && !changed.is_empty() {
            let methods = Arc::clone(&self.methods);
            let reading = tokio::task::spawn_blocking(move || methods.own_writes.lock().so_far());
            self.edited = source
                .first_edit(changed, reading.await.map_err(unreadable)?)
                .await?;
        }

        match self.edited.clone() {
            Some(file) => Err(SessionInterruption::Edited {
                file: Box::new(file),
                unaccounted: 0,
            }),
            None => Ok(()),
        }
    }

    async fn store<P: SessionPort>(&mut self, port: &mut P) -> Result<(), P::Error> {
        let news = std::mem::take(&mut self.unstored);
        if news.is_empty() && news.is_partial == self.is_partial {
            return Ok(());
        }

        self.event_count += 1;
        self.is_partial = news.is_partial;
        let blob = serde_json::to_vec(&news).expect("its keys are texts");
        let files = Digest::compute(&blob);
        port.store(SessionEvent::FilesRead { files }, vec![blob.into()])
            .await
    }
}

fn unreadable(error: impl std::fmt::Display) -> Failure {
    Failure::new(
        FailureClass::InfraRetry,
        format!("read the list of the method's files: {error}"),
    )
}

/// Whether `interpreter` is a Python with `-E`, `-I` or `-S`.
fn skips_hook(interpreter: &std::process::Command) -> bool {
    let line = std::iter::once(interpreter.get_program()).chain(interpreter.get_args());
    let words = line
        .filter_map(|part| part.to_str())
        .flat_map(str::split_whitespace);
    let is_python = |word: &str| {
        word.rsplit('/')
            .next()
            .is_some_and(|name| name.starts_with("python"))
    };

    words
        .skip_while(|word| !is_python(word))
        .filter_map(|word| word.strip_prefix('-')?.split(['W', 'X']).next())
        .any(|flags| flags.contains(['E', 'I', 'S']))
}
