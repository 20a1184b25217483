//! Downloads data sets into the cache that Hugging Face's own tools also use.
//!
//! Resolves a [`RemoteSource`] to the paths of fully downloaded files. Every file is verified against its checksum after
//! downloading and on each use. A source pinned to a commit or checksum needs no network once its files are cached.
//!
//! This module does not use the `hf-hub` crate. Version 1.0 of that crate requires `aws-lc` and the Xet client, cannot
//! resume downloads, and does not verify checksums.

mod cache;
mod error;
mod http;
mod transfer;

use std::io;
use std::path::PathBuf;

use anyhow::{Context as _, anyhow, bail};
use reqwest::Url;
use reqwest::header::HeaderValue;
use roundhouse_dataset::benchmark::download::{expand, is_pattern};
use roundhouse_proto::Digest;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_results::sentences::fill;
use roundhouse_runtime::home::expand_tilde;
use roundhouse_runtime::log::Message;
use roundhouse_text::number::bytes;

pub use self::cache::Checksum;
use self::cache::{CachePaths, CacheStatus, Coverage, KnownFiles, RepositoryCache, is_commit};
use self::error::DownloadError;
use self::http::{HubClient, RetryPolicy};
use crate::client::block_on;
use crate::console::messages::{self, line, note, warning};
use crate::messages::note_language;

/// The URL of the official Hugging Face hub.
const ENDPOINT: &str = "https://huggingface.co";

/// The location where a data set's files are published.
#[derive(Clone, Copy, Debug)]
pub enum RemoteSource<'a> {
    /// A repository on the hub.
    Repository {
        /// The repository name, such as `openai/openai_humaneval`.
        name: &'a str,
        /// A commit, branch or tag.
        revision: &'a str,
        /// Paths or glob patterns within the repository.
        files: &'a [String],
    },
    /// A single file at a URL.
    Url {
        /// The file's URL.
        url: &'a str,
        /// The file's checksum.
        sha256: Digest,
        /// The file's size in bytes.
        bytes: u64,
    },
}

/// A data set file, which might not be downloaded yet.
#[derive(Debug)]
pub struct DataFile {
    /// The file's path in the repository, or the last segment of its URL.
    pub name: String,
    /// The file's size in bytes.
    pub bytes: u64,
    /// The checksum of the file's content.
    pub checksum: Checksum,
    entry: CachePaths,
    /// The download URL, or `None` if the file is cached.
    url: Option<Url>,
    /// The file in which [`remember`] stores the checksum, if the blob's file name does not already give it.
    record: Option<PathBuf>,
    /// The path of the branch's ref file, and the commit that [`remember`] writes to it.
    reference: Option<(PathBuf, String)>,
}

impl DataFile {
    /// Returns the file's location after [`Hub::download`].
    pub fn path(&self) -> PathBuf {
        self.entry.path.clone()
    }
}

/// The hub and its cache, as configured by environment variables.
#[derive(Clone, Debug)]
pub struct Hub {
    /// The address of the hub.
    pub endpoint: String,
    token: Option<String>,
    /// Whether the network must not be used.
    pub is_offline: bool,
    /// The cache directory for repositories.
    pub cache: PathBuf,
    /// The cache directory for files that are not hosted on the hub.
    pub assets: PathBuf,
    retries: RetryPolicy,
}

impl Hub {
    /// Reads the configuration from this process's environment.
    pub fn from_environment() -> Self {
        Self::from_variables(|name| std::env::var(name).ok())
    }

    /// Interprets the environment variables the same way as Python's `huggingface_hub`.
    fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Self {
        let text = |name: &str| variable(name).filter(|value| !value.trim().is_empty());
        let is_on = |name: &str| {
            text(name)
                .is_some_and(|value| matches!(value.to_lowercase().as_str(), "1" | "on" | "yes" | "true"))
        };
        let user_home = text("HOME")
            .map(PathBuf::from)
            .or_else(std::env::home_dir)
            .unwrap_or_default();
        let path = |name: &str| {
            let value = text(name)?;
            Some(expand_tilde(&value, &user_home).unwrap_or_else(|| value.into()))
        };

        let hub_home = path("HF_HOME").unwrap_or_else(|| {
            let caches = path("XDG_CACHE_HOME").unwrap_or_else(|| user_home.join(".cache"));
            caches.join("huggingface")
        });
        let cache = path("HF_HUB_CACHE")
            .or_else(|| path("HUGGINGFACE_HUB_CACHE"))
            .unwrap_or_else(|| hub_home.join("hub"));
        let assets = path("HF_ASSETS_CACHE").unwrap_or_else(|| hub_home.join("assets"));

        let token_file = path("HF_TOKEN_PATH").unwrap_or_else(|| hub_home.join("token"));
        let token = text("HF_TOKEN")
            .or_else(|| roundhouse_proto::text::read(&token_file).ok())
            .map(|token| token.trim().to_owned())
            .filter(|token| !token.is_empty() && !is_on("HF_HUB_DISABLE_IMPLICIT_TOKEN"));

        Self {
            endpoint: text("HF_ENDPOINT").unwrap_or_else(|| ENDPOINT.to_owned()),
            token,
            is_offline: is_on("HF_HUB_OFFLINE"),
            cache,
            assets,
            retries: RetryPolicy::DEFAULT,
        }
    }

    /// Whether the user reaches the hub through a mirror.
    pub fn is_mirror(&self) -> bool {
        self.endpoint.trim().trim_end_matches('/') != ENDPOINT
    }

    /// Returns the paths of a source's files if all of them are cached. Does not verify the files or use the network.
    pub fn cached(&self, source: RemoteSource<'_>) -> Option<Vec<PathBuf>> {
        let paths = match source {
            RemoteSource::Url { url, sha256, .. } => {
                vec![CachePaths::for_asset(&self.assets, sha256, name_of(url)).path]
            }
            RemoteSource::Repository {
                name,
                revision,
                files,
            } => {
                let repository = RepositoryCache::new(&self.cache, name);
                let known = repository.known(revision, files)?;
                if matches!(known.coverage, Coverage::Partial(_)) {
                    return None;
                }
                known
                    .names
                    .iter()
                    .map(|name| repository.path(&known.commit, name))
                    .collect()
            }
        };

        paths.iter().all(|path| path.is_file()).then_some(paths)
    }

    /// Resolves a source to a list of files, in the source's order. Verifies the cached files, and queries the hub for
    /// the rest.
    ///
    /// # Errors
    /// Fails if a required request cannot reach the hub, or if the hub does not have the files.
    pub fn locate(&self, source: RemoteSource<'_>) -> anyhow::Result<Vec<DataFile>> {
        match source {
            RemoteSource::Url { url, sha256, bytes } => {
                let name = name_of(url).to_owned();
                let entry = CachePaths::for_asset(&self.assets, sha256, &name);
                let checksum = Checksum::Hash(sha256.to_string());
                let url = Url::parse(url).with_context(|| format!("read the address `{url}`"))?;
                let is_cached = checksum.matches_file(&entry.path);

                Ok(vec![DataFile {
                    name,
                    bytes,
                    checksum,
                    entry,
                    url: if is_cached { None } else { Some(url) },
                    record: None,
                    reference: None,
                }])
            }
            RemoteSource::Repository {
                name,
                revision,
                files,
            } => self.with_client(async |client| {
                let repository = RepositoryCache::new(&self.cache, name);
                let is_cached = self.cached(source).is_some();
                let (commit, names) = names(client, &repository, revision, files, is_cached).await?;

                let mut located = Vec::new();
                for name in names {
                    let mut file = locate(client, &repository, &commit, name).await?;
                    if revision != commit {
                        file.reference = Some((repository.reference(revision), commit.clone()));
                    }
                    located.push(file);
                }
                Ok(located)
            }),
        }
    }

    /// Downloads the files that are not cached. `title` is the name used for them in messages.
    ///
    /// # Errors
    /// Fails if the disk is full or a file cannot be downloaded completely. The next download resumes from the partial
    /// file.
    pub fn download<'f>(&self, title: &str, files: impl Iterator<Item = &'f DataFile>) -> anyhow::Result<()> {
        let missing: Vec<(&DataFile, &Url)> = files
            .filter_map(|file| Some((file, file.url.as_ref()?)))
            .collect();
        let Some((first, url)) = missing.first() else {
            return Ok(());
        };

        let remaining_bytes = missing
            .iter()
            .map(|(file, _)| file.bytes.saturating_sub(file.entry.partial_bytes()))
            .fold(0, u64::saturating_add);
        let root = if first.entry.path.starts_with(&self.assets) {
            &self.assets
        } else {
            &self.cache
        };

        self.with_client(async |client| {
            client.require_network(url)?;
            cache::require_free_space(root, remaining_bytes)?;
            let host = url.host_str().unwrap_or_default();
            let words = &note_language::texts().notes;
            let total = bytes(remaining_bytes);
            note!(
                "{}",
                fill(words.downloading, &[&total, &title, &host, &root.display()])
            );

            for (number, (file, url)) in (1_usize..).zip(&missing) {
                let size = bytes(file.bytes);
                let text = fill(
                    words.downloading_file,
                    &[&number, &missing.len(), &file.name, &size],
                );
                line(format_args!("{text}"));
                transfer::download(client, url, file).await?;
            }
            Ok(())
        })
    }

    /// Runs requests on a dedicated thread, because the caller may or may not be inside a Tokio runtime.
    fn with_client<T: Send>(
        &self,
        work: impl AsyncFnOnce(&HubClient) -> Result<T, DownloadError> + Send,
    ) -> anyhow::Result<T> {
        let client = HubClient::new(endpoint(&self.endpoint)?, self.authorization()?, self);

        let work = move || block_on(async { work(&client).await.map_err(with_hint) });
        let result = std::thread::scope(|scope| scope.spawn(work).join());
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Builds the authorization header. The token is never printed.
    fn authorization(&self) -> anyhow::Result<Option<HeaderValue>> {
        let Some(token) = &self.token else {
            return Ok(None);
        };

        let mut value = HeaderValue::from_str(&format!("Bearer {token}"))
            .map_err(|_| anyhow!("the hub's token (`HF_TOKEN`) contains characters that are not allowed"))?;
        value.set_sensitive(true);
        Ok(Some(value))
    }
}

/// Stores the metadata that later commands need to use these files offline. Call this after the download, so that a
/// cached branch keeps pointing to its old commit until the new commit is fully downloaded.
pub fn remember(files: &[DataFile]) {
    // Ignore write errors, because a read-only cache may still contain the files.
    if let Err(error) = store_metadata(files) {
        tracing::info!(%error, "checksums and commit not stored");
    }
}

fn store_metadata(files: &[DataFile]) -> io::Result<()> {
    if !files.iter().all(|file| file.entry.path.is_file()) {
        return Ok(());
    }

    for file in files {
        if let Some(record) = &file.record
            && file.checksum.matches_file(&file.entry.path)
        {
            let checksum = Checksum::sha256(&file.entry.path)?;
            cache::write(record, checksum.to_string().as_bytes())?;
        }
    }

    if let Some(first) = files.first()
        && let Some((path, commit)) = &first.reference
    {
        cache::write(path, commit.as_bytes())?;
    }
    Ok(())
}

/// Resolves a revision to its commit, and expands `files` to the matching paths in that commit.
///
/// A branch may have moved, and a snapshot without a file list may lack files, so both are looked up on the hub. If the
/// hub does not respond, this falls back to the cached copy.
async fn names(
    client: &HubClient,
    repository: &RepositoryCache<'_>,
    revision: &str,
    files: &[String],
    is_cached: bool,
) -> Result<(String, Vec<String>), DownloadError> {
    let known = repository.known(revision, files);
    let name = repository.name;
    if client.is_offline && repository.has_only_others(revision) {
        return Err(DownloadError::OtherRevision {
            repository: name.to_owned(),
            revision: revision.to_owned(),
        });
    }

    let list = async || client.listing(name, revision).await;
    let listed = match known {
        Some(known) if known.coverage == Coverage::Listed && (is_commit(revision) || client.is_offline) => {
            return Ok((known.commit, known.names));
        }
        Some(known) if is_cached => match list().await {
            Ok(listed) => listed,
            Err(error) => {
                if !client.is_offline {
                    warning!("{error}; using the commit {} in the cache", known.commit);
                }
                if known.coverage == Coverage::Unknown {
                    let warning = Message::warning(format!(
                        "using {} of `{name}`, which may be only a part of the data: the cache lacks the \
                         list of its files",
                        counted(known.names.len(), "cached file")
                    ))
                    .hint("`coordinator dataset fetch` checks them where there is a network");
                    messages::print(warning);
                }
                return Ok((known.commit, known.names));
            }
        },
        Some(KnownFiles {
            coverage: Coverage::Partial(issue),
            ..
        }) if client.is_offline => {
            let repository = name.to_owned();
            return Err(DownloadError::Partial { repository, issue });
        }
        Some(_) | None => client.with_retries(list).await?,
    };

    let names = expand(files, &listed.files).map_err(|pattern| DownloadError::NoMatch {
        repository: repository.name.to_owned(),
        pattern: pattern.to_owned(),
    })?;

    let has_patterns = files.iter().any(|file| is_pattern(file));
    let listing = has_patterns.then_some(listed.files.as_slice());
    // Ignore write errors, because a read-only cache may still contain the files.
    if let Err(error) = repository.remember(&listed.commit, listing) {
        tracing::info!(%error, "listing not stored");
    }
    Ok((listed.commit, names))
}

/// Looks up one file of a commit, in the cache or on the hub.
async fn locate(
    client: &HubClient,
    repository: &RepositoryCache<'_>,
    commit: &str,
    name: String,
) -> Result<DataFile, DownloadError> {
    let path = repository.path(commit, &name);
    let size = path.metadata().map_or(0, |metadata| metadata.len());

    let data_file = |checksum: Checksum, bytes: u64| DataFile {
        name: name.clone(),
        bytes,
        entry: repository.entry(path.clone(), &checksum),
        checksum,
        url: None,
        record: None,
        reference: None,
    };

    let status = repository.check(commit, &name);
    match status {
        CacheStatus::Whole(checksum) => return Ok(data_file(checksum, size)),
        CacheStatus::Unchecked if client.is_offline => {
            warning!(
                "using `{}`, which could not be checked: the cache lacks its checksum",
                path.display()
            );
            let checksum = Checksum::sha256(&path).map_err(error::disk("read", &path))?;
            return Ok(data_file(checksum, size));
        }
        CacheStatus::Damaged => {
            warning!("`{}` is damaged, or the cache lacks its checksum", path.display());
        }
        CacheStatus::Missing | CacheStatus::Unchecked => {}
    }

    let url = client.file(repository.name, commit, &name);
    let (checksum, bytes) = client.describe(&url, commit).await?;
    if !checksum.is_hash() {
        warning!("the server gives no SHA-256 or SHA-1 for `{url}`, so only its size is checked");
    }

    let is_confirmed =
        (checksum.is_hash() || status == CacheStatus::Unchecked) && checksum.matches_file(&path);
    let needs_record = is_confirmed || !checksum.is_hash();
    Ok(DataFile {
        url: if is_confirmed { None } else { Some(url) },
        record: needs_record.then(|| repository.record(commit, &name)),
        ..data_file(checksum, bytes)
    })
}

/// Returns the last segment of a URL. The URL was validated when the benchmark was loaded.
fn name_of(url: &str) -> &str {
    url.rsplit('/').next().unwrap_or(url)
}

fn endpoint(text: &str) -> anyhow::Result<Url> {
    let why = match Url::parse(text.trim().trim_end_matches('/')) {
        Err(_) => "is not a URL: expected one like `https://huggingface.co`",
        Ok(url) if !matches!(url.scheme(), "http" | "https") || !url.has_host() => {
            "has another scheme than `https` or `http`"
        }
        Ok(url) if !url.username().is_empty() || url.password().is_some() => {
            "contains a password; put a token into `HF_TOKEN` instead"
        }
        Ok(url) if url.query().is_some() || url.fragment().is_some() => {
            "has a query or a fragment: expected only a host and a path"
        }
        Ok(url) => return Ok(url),
    };
    bail!("the hub's address (`HF_ENDPOINT`) {why}")
}

fn with_hint(error: DownloadError) -> anyhow::Error {
    match error.hint() {
        Some(hint) => Diagnostic::new(format!("{:#}", anyhow::Error::from(error)))
            .hint(hint)
            .into(),
        None => error.into(),
    }
}

#[cfg(test)]
mod tests;
