//! Reads a benchmark's files, which are either embedded in this program or stored in a user's directory.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Component, Path, PathBuf};

use roundhouse_proto::Digest;
use roundhouse_proto::text::decode;
use roundhouse_text::quote::quoted;
use serde::de::DeserializeOwned;
use toml::Spanned;

use super::download::{BenchmarkVariant, BenchmarkVariants};
use super::error::ManifestError;
use super::extension::INHERITED;
use super::{Benchmark, BenchmarkError};

/// The file that describes a benchmark.
pub(crate) const MANIFEST: &str = "benchmark.toml";

/// Directory, relative path and text of every built-in file.
const BUILT_IN: &[(&str, &str, &str)] = include!(concat!(env!("OUT_DIR"), "/benchmarks.rs"));
/// The directory with files that several built-in benchmarks use.
const SHARED: &str = "shared";
/// The maximum size of a file, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The names of the built-in benchmarks.
pub(super) fn built_in_names() -> impl Iterator<Item = &'static str> {
    let manifests = BUILT_IN.iter().filter(|(_, file, _)| *file == MANIFEST);
    manifests.map(|(name, ..)| *name)
}

/// The files of one benchmark, with a cache of those already read.
#[derive(Clone, Debug)]
pub(super) struct BenchmarkFiles {
    place: FileSource,
    /// The files that were read, by name.
    pub(super) texts: BTreeMap<String, String>,
    /// The name of the variant that the templates are compiled for.
    pub(super) variant: Option<String>,
    /// The built-in benchmark that the key `extends` names.
    pub(super) extended: Option<&'static Benchmark>,
}

#[derive(Clone, Debug)]
pub(super) enum FileSource {
    BuiltIn(&'static str),
    Directory { given: PathBuf, resolved: PathBuf },
}

impl BenchmarkFiles {
    pub(super) fn new(place: FileSource) -> Self {
        Self {
            place,
            texts: BTreeMap::new(),
            variant: None,
            extended: None,
        }
    }

    /// Opens a benchmark directory, and returns its name and files.
    pub(super) fn in_directory(directory: &Path) -> Result<(String, Self), BenchmarkError> {
        let resolved = directory.canonicalize().map_err(|source| BenchmarkError::Read {
            path: directory.to_owned(),
            source,
        })?;
        let name = resolved.file_name().unwrap_or_default().display().to_string();
        let given = directory.to_owned();
        Ok((name, Self::new(FileSource::Directory { given, resolved })))
    }

    /// Returns the canonical path of the user's directory, or `None` for a built-in benchmark.
    pub(super) fn directory(&self) -> Option<&Path> {
        match &self.place {
            FileSource::BuiltIn(_) => None,
            FileSource::Directory { resolved, .. } => Some(resolved),
        }
    }

    /// Returns the extended benchmark, if `key` is inherited from it.
    pub(super) fn origin_of<T>(&self, key: &Spanned<T>) -> Option<&'static Benchmark> {
        self.extended.filter(|_| key.span() == INHERITED)
    }

    /// Returns the value of `variant` in templates. Inherited templates know only the variants of their own benchmark.
    pub(super) fn template_variant(&self) -> Option<&str> {
        let name = self.variant.as_deref()?;
        let is_known = self
            .extended
            .is_none_or(|extended| extended.variants.named(name).is_some());
        is_known.then_some(name)
    }

    /// Hashes every file that has been read so far, for the layout with this index.
    pub(super) fn digest_for_layout(&self, index: usize) -> Digest {
        let Self {
            place,
            texts,
            variant,
            extended,
        } = self;
        let directory = match place {
            FileSource::BuiltIn(name) => Path::new(name),
            FileSource::Directory { resolved, .. } => resolved,
        };
        let digests: Vec<(&String, Digest)> = texts
            .iter()
            .chain(extended.iter().flat_map(|extended| extended.files()))
            .map(|(name, text)| (name, Digest::compute(text.as_bytes())))
            .collect();

        let sources = (directory, variant, index, digests);
        Digest::compute(format!("{sources:?}").as_bytes())
    }

    /// Returns the path to show for a file in messages.
    pub(super) fn path_of(&self, name: &str) -> PathBuf {
        match &self.place {
            FileSource::BuiltIn(benchmark) => Path::new(benchmark).join(name),
            FileSource::Directory { given, .. } => given.join(name),
        }
    }

    /// Returns the text of a file, with line endings normalized to LF.
    pub(super) fn text(&mut self, name: &str) -> io::Result<String> {
        if let Some(text) = self.texts.get(name) {
            return Ok(text.clone());
        }

        let text = match &self.place {
            FileSource::BuiltIn(benchmark) => built_in_text(benchmark, name)
                .or_else(|| built_in_text(SHARED, name))
                .ok_or(io::ErrorKind::NotFound)?
                .to_owned(),
            FileSource::Directory { resolved, .. } => read_within(resolved, Path::new(name))?,
        };
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");

        self.texts.insert(name.to_owned(), text.clone());
        Ok(text)
    }

    /// Returns the text of the file `name`, which the manifest references at `key`.
    pub(super) fn named_by<T>(&mut self, key: &Spanned<T>, name: &str) -> Result<String, ManifestError> {
        let text = match self.origin_of(key) {
            Some(extended) => extended
                .files()
                .get(name)
                .cloned()
                .ok_or(io::ErrorKind::NotFound.into()),
            None => self.text(name),
        };
        text.map_err(|error| ManifestError::at(key, format!("read {}: {error}", quoted(name))))
    }

    /// Calls `read` for each variant that has a certain key, so that a fault in any variant is reported. Returns the
    /// result for the selected variant, or the default value if that variant lacks the key.
    pub(super) fn read_for_variants<T: Default>(
        &mut self,
        variants: &BenchmarkVariants,
        key_of: fn(&BenchmarkVariant) -> Option<&Spanned<String>>,
        read: fn(&Spanned<String>, &mut Self) -> Result<T, ManifestError>,
    ) -> Result<T, ManifestError> {
        let mut selected = T::default();
        for (name, variant) in variants.iter() {
            let Some(key) = key_of(variant) else { continue };
            let content = read(key, self)?;
            if self.variant.as_deref() == Some(name) {
                selected = content;
            }
        }
        Ok(selected)
    }

    /// Parses the TOML file that `key` names.
    pub(super) fn parsed<T: DeserializeOwned>(&mut self, key: &Spanned<String>) -> Result<T, ManifestError> {
        let text = self.named_by(key, key.get_ref())?;
        toml::from_str(&text).map_err(|error: toml::de::Error| {
            let file = quoted(key.get_ref());
            let offset = error.span().map_or(0, |span| span.start);
            let line = text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1;
            ManifestError::at(key, format!("read {file}, line {line}: {}", error.message()))
        })
    }
}

/// Resolves a path, which must be inside `directory`. A benchmark may come from an untrusted source, and its text is sent
/// to a model, so it must not be able to read the user's other files.
pub(crate) fn path_within(directory: &Path, name: &Path) -> io::Result<PathBuf> {
    let outside = || io::Error::other("it is outside the benchmark's directory");
    let stays_inside = |part| matches!(part, Component::Normal(_) | Component::CurDir);
    if !name.components().all(stays_inside) {
        return Err(outside());
    }

    let path = directory.join(name).canonicalize()?;
    if !path.starts_with(directory) {
        return Err(outside());
    }
    Ok(path)
}

fn built_in_text(directory: &str, name: &str) -> Option<&'static str> {
    BUILT_IN
        .iter()
        .find(|(parent, file, _)| *parent == directory && *file == name)
        .map(|(.., text)| *text)
}

fn read_within(directory: &Path, name: &Path) -> io::Result<String> {
    let path = path_within(directory, name)?;
    let metadata = fs::metadata(&path)?;
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    if metadata.len() > FILE_BYTES_MAX {
        return Err(io::Error::other("it is larger than 1 MiB"));
    }

    let bytes = fs::read(&path)?;
    Ok(decode(&bytes)?.into_owned())
}
