//! Keeps a plain copy of a method's source in its run directory. Nothing reads or runs that copy.
//!
//! People share run directories, so a file that may hold a secret is only listed. So is a file that is named by a
//! hash, as those of a cache are, and a file that was edited between its first use and its copy.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use roundhouse_proto::Digest;
use roundhouse_proto::method_files::{FileContent, FileRead, MethodFiles};
use roundhouse_results::files::run_dir::name::{OMITTED_SOURCE_FILE, SOURCE_DIR};
use roundhouse_results::sentences::file_list;
use roundhouse_storage::disk::if_found;
use roundhouse_text::secrets::{find_keys, is_secret_name};
use roundhouse_worker::external::{MethodPlace, SecretScreen, has_url_with_password, sets_secret};

use crate::messages::list::MessageList;

const FILE_BYTES_MAX: u64 = 1 << 20;
const TOTAL_BYTES_MAX: u64 = 16 << 20;
const SOURCE_EXTENSIONS: [&str; 7] = ["py", "txt", "md", "j2", "jinja", "jinja2", "prompt"];
/// Such files often hold passwords, so they have to pass a further check.
const SETTINGS_EXTENSIONS: [&str; 3] = ["yaml", "yml", "toml"];

/// The copy of one run's method.
pub(crate) struct SourceCopy {
    run_dir: PathBuf,
    place: MethodPlace,
    main_hash: Digest,
    secrets: SecretScreen,
    /// The list of omissions that an earlier command has left. That command may have known other secrets.
    earlier_list: String,
    /// The size of each file's copy or the reason why it has none, by the file's absolute path.
    outcomes: BTreeMap<PathBuf, Result<u64, Omission>>,
    /// The contents that the method had read when a file got its outcome.
    known_contents: BTreeMap<PathBuf, Vec<FileContent>>,
    copied_bytes: u64,
}

/// Why a file is not copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Omission {
    #[error("the method also writes it")]
    Output,
    #[error("it is outside the method's directory and the working directory")]
    Outside,
    #[error("it is hidden")]
    Hidden,
    #[error("its name suggests a secret")]
    SecretName,
    #[error("it is not a Python, text, Markdown, Jinja, YAML or TOML file")]
    OtherType,
    #[error("it is larger than {} MiB", FILE_BYTES_MAX >> 20)]
    TooLarge,
    #[error("the copy would be larger than {} MiB", TOTAL_BYTES_MAX >> 20)]
    NoRoom,
    #[error("it changed before it could be copied")]
    Changed,
    #[error("it holds a key, or the value of a withheld variable")]
    SecretContent,
    #[error("it holds a long random-looking string, which may be a key")]
    RandomString,
    #[error("it holds a URL with a password")]
    UrlWithPassword,
    #[error("it gives a value to a name that suggests a secret")]
    SecretSetting,
}

/// A file that may be copied.
struct SourceFile {
    content: Vec<u8>,
    permissions: Permissions,
}

impl SourceCopy {
    /// Prepares the copy of the method in `main_file`, which the run knows by `main_hash`.
    pub(crate) fn new(
        run_dir: &Path,
        main_file: &Path,
        main_hash: Digest,
        secrets: SecretScreen,
    ) -> io::Result<Self> {
        let earlier_list = if_found(fs::read_to_string(run_dir.join(OMITTED_SOURCE_FILE)))?;
        Ok(Self {
            run_dir: run_dir.to_owned(),
            place: MethodPlace::new(main_file)?,
            main_hash,
            secrets,
            earlier_list: earlier_list.unwrap_or_default(),
            outcomes: BTreeMap::new(),
            known_contents: BTreeMap::new(),
            copied_bytes: 0,
        })
    }

    /// Copies the files that are new in `files`, and lists those that have no copy.
    pub(crate) fn update(&mut self, files: &MethodFiles) -> io::Result<()> {
        let mut inputs: BTreeMap<PathBuf, Vec<FileContent>> = BTreeMap::new();
        for file in &files.read {
            if file.content == FileContent::Absent || file.is_listing() {
                continue;
            }

            let path = self.locate(file);
            if files.may_be_source(file) {
                inputs.entry(path).or_default().push(file.content);
            } else {
                self.withdraw(path)?;
            }
        }

        // Data must not take the room of the code.
        let mut inputs: Vec<_> = inputs.into_iter().collect();
        inputs.sort_by_key(|(path, _)| path.extension() != Some(OsStr::new("py")));

        self.add(
            self.place.main_file().to_owned(),
            &[FileContent::Sha256(self.main_hash)],
        )?;
        for (path, contents) in inputs {
            self.add(path, &contents)?;
        }
        self.write_list()
    }

    /// Names the inputs that the user would have to restore in another way.
    pub(crate) fn note_omissions(&self, messages: &mut MessageList) {
        let names: BTreeSet<String> = self
            .omissions()
            .filter(|(_, reason)| *reason != Omission::Output)
            .map(|(name, _)| name)
            .collect();

        if !names.is_empty() {
            messages.note(format!(
                "the run's copy of the method lacks {}; its file `{OMITTED_SOURCE_FILE}` says why",
                file_list(&names)
            ));
        }
    }

    /// Returns where a file is today. The samples that a run has reused may be from before the project moved.
    fn locate(&self, file: &FileRead) -> PathBuf {
        if !file.name.starts_with("../") {
            self.place.dir().join(&file.name)
        } else if !file.from_working_dir.starts_with("../") {
            self.place.working_dir().join(&file.from_working_dir)
        } else {
            PathBuf::from(&file.path)
        }
    }

    /// Returns a file's path within the copy. That starts at the outer one of the two directories. If neither contains
    /// the other, the working directory becomes a subdirectory.
    fn name_of(&self, path: &Path) -> Option<PathBuf> {
        let working_dir = self.place.working_dir();
        let from_working_dir = path.strip_prefix(working_dir).ok();
        if self.place.dir().starts_with(working_dir) {
            return from_working_dir.map(Path::to_owned);
        }

        match path.strip_prefix(self.place.dir()) {
            Ok(name) => Some(name.to_owned()),
            Err(_) => Some(Path::new("working_dir").join(from_working_dir?)),
        }
    }

    fn target_of(&self, path: &Path) -> Option<PathBuf> {
        Some(self.run_dir.join(SOURCE_DIR).join(self.name_of(path)?))
    }

    /// Copies a file if it still has one of the `contents` that the method has read.
    fn add(&mut self, path: PathBuf, contents: &[FileContent]) -> io::Result<()> {
        // A file that only interrupted samples have read may be edited before the run is resumed.
        let known = self.known_contents.entry(path.clone()).or_default();
        let is_news = contents.iter().any(|content| !known.contains(content));
        if is_news {
            known.extend(contents);
        }
        match self.outcomes.get(&path) {
            Some(Ok(bytes)) if is_news => self.copied_bytes -= bytes,
            Some(Err(Omission::Changed)) if is_news => {}
            Some(_) => return Ok(()),
            None => {}
        }

        let Some(target) = self.target_of(&path) else {
            self.outcomes.insert(path, Err(Omission::Outside));
            return Ok(());
        };

        let source = match self.check_path(&path).and_then(|()| self.read(&path, contents)) {
            // The run may have copied it before it was resumed.
            Err(Omission::Changed) => self.read(&target, contents),
            source => source,
        };
        match &source {
            Ok(source) => source.write(&target)?,
            Err(_) if matches!(self.outcomes.get(&path), Some(Ok(_))) => fs::remove_file(&target)?,
            Err(_) => {}
        }

        let outcome = source.map(|source| source.content.len() as u64);
        self.copied_bytes += outcome.unwrap_or(0);
        self.outcomes.insert(path, outcome);
        Ok(())
    }

    /// Removes the copy of a file that has turned out to be an output.
    fn withdraw(&mut self, path: PathBuf) -> io::Result<()> {
        let target = self.target_of(&path);
        if let Some(Ok(bytes)) = self.outcomes.insert(path, Err(Omission::Output))
            && let Some(target) = target
        {
            self.copied_bytes -= bytes;
            if_found(fs::remove_file(target))?;
        }
        Ok(())
    }

    fn check_path(&self, path: &Path) -> Result<(), Omission> {
        self.check_name(path)?;

        let as_secret = list_line(&self.listed_name(path), Omission::SecretContent);
        if self.earlier_list.lines().any(|line| line == as_secret) {
            return Err(Omission::SecretContent);
        }

        let is_source = has_extension(path, &SOURCE_EXTENSIONS) || has_extension(path, &SETTINGS_EXTENSIONS);
        if !is_source && path != self.place.main_file() {
            return Err(Omission::OtherType);
        }

        // A link with a harmless name may lead to a secret.
        self.check_name(&path.canonicalize().map_err(|_| Omission::Changed)?)
    }

    fn check_name(&self, path: &Path) -> Result<(), Omission> {
        let dirs = [self.place.dir(), self.place.working_dir()];
        let name = dirs.iter().find_map(|dir| path.strip_prefix(dir).ok());
        let name = name.ok_or(Omission::Outside)?.to_string_lossy();

        if name.split('/').any(|part| part.starts_with('.')) {
            Err(Omission::Hidden)
        } else if is_secret_name(&name) {
            Err(Omission::SecretName)
        } else {
            Ok(())
        }
    }

    fn read(&self, path: &Path, contents: &[FileContent]) -> Result<SourceFile, Omission> {
        let source = SourceFile::read(path).map_err(|_| Omission::Changed)?;
        let bytes = source.content.len() as u64;

        if bytes > FILE_BYTES_MAX {
            Err(Omission::TooLarge)
        } else if !contents.contains(&FileContent::Sha256(Digest::compute(&source.content))) {
            Err(Omission::Changed)
        } else if self.copied_bytes + bytes > TOTAL_BYTES_MAX {
            Err(Omission::NoRoom)
        } else {
            self.check_content(path, &source.content).map(|()| source)
        }
    }

    fn check_content(&self, path: &Path, content: &[u8]) -> Result<(), Omission> {
        // Without its zero bytes, UTF-16 reads like ASCII.
        let text = String::from_utf8_lossy(content).replace('\0', "");

        if self.secrets.finds_secret_in(&text) {
            Err(Omission::SecretContent)
        } else if find_keys(&text).next().is_some() {
            Err(Omission::RandomString)
        } else if has_url_with_password(&text) {
            Err(Omission::UrlWithPassword)
        } else if has_extension(path, &SETTINGS_EXTENSIONS) && sets_secret(&text) {
            Err(Omission::SecretSetting)
        } else {
            Ok(())
        }
    }

    fn omissions(&self) -> impl Iterator<Item = (String, Omission)> {
        self.outcomes
            .iter()
            .filter_map(|(path, outcome)| Some((self.listed_name(path), outcome.err()?)))
    }

    fn listed_name(&self, path: &Path) -> String {
        let name = self.name_of(path).unwrap_or_else(|| path.to_owned());
        name.display().to_string()
    }

    fn write_list(&self) -> io::Result<()> {
        let lines: String = self
            .omissions()
            .map(|(name, reason)| list_line(&name, reason) + "\n")
            .collect();

        if lines.is_empty() {
            return Ok(());
        }
        fs::write(self.run_dir.join(OMITTED_SOURCE_FILE), lines)
    }
}

impl SourceFile {
    /// Reads one byte more than a copy may have.
    fn read(path: &Path) -> io::Result<Self> {
        let status = path.metadata()?;
        if !status.is_file() {
            return Err(io::ErrorKind::InvalidInput.into());
        }

        let mut content = Vec::new();
        File::open(path)?
            .take(FILE_BYTES_MAX + 1)
            .read_to_end(&mut content)?;
        Ok(Self {
            content,
            permissions: Permissions::from_mode(status.permissions().mode() & 0o777),
        })
    }

    fn write(&self, target: &Path) -> io::Result<()> {
        let dir = &target.with_file_name("");
        fs::create_dir_all(dir)?;

        let mut file = tempfile::Builder::new()
            .permissions(self.permissions.clone())
            .tempfile_in(dir)?;
        file.write_all(&self.content)?;
        file.persist(target)?;
        Ok(())
    }
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    let extension = path.extension().unwrap_or_default();
    extensions
        .iter()
        .any(|known| extension.eq_ignore_ascii_case(known))
}

fn list_line(name: &str, reason: Omission) -> String {
    format!("{}: {reason}", name.escape_debug())
}
