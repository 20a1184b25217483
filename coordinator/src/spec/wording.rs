//! Resolves `--wording`: downloads the files with a published wording's sentences, and puts them into the protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::Context as _;
use roundhouse_dataset::Benchmark;
use roundhouse_dataset::benchmark::wording::{PieceFile, RequestKind, Wording};
use roundhouse_proto::SessionSettings;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_results::files::recording::playback::LoadedRecording;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};
use roundhouse_text::quote::quoted;

use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::in_backticks;
use crate::data::hub::{DataFile, Hub, RemoteSource};
use crate::messages::list::MessageList;
use crate::request::options::RunOptions;
use crate::spec::benchmark::BenchmarkChoice;
use crate::spec::protocol;

/// Checks that a replay has the wording of its recording. Otherwise its reports would misname the prompts.
pub(super) fn check_replay(options: &RunOptions, recording: &LoadedRecording) -> anyhow::Result<()> {
    match recording.wording() {
        recorded if recorded == options.wording.as_deref() => Ok(()),
        Some(name) => {
            let name = one_line(name, NAME_CHARS_MAX);
            Err(usage(format!("the recorded prompts have the wording `{name}`"))
                .hint(format!("add `--wording {name}`")))
        }
        None => Err(usage("the recorded prompts have no published wording").hint("leave out `--wording`")),
    }
}

impl BenchmarkChoice {
    /// Gives the protocol the wording that the options name, if they name one. It is fetched even if the session's
    /// method has its own prompts, since a baseline may need it once that method has been paid for.
    ///
    /// # Errors
    /// Fails if the benchmark has no such wording, if it does not suit the session, or if its files are missing.
    pub fn apply_wording(
        &mut self,
        options: &RunOptions,
        session: &SessionSettings,
        messages: &mut MessageList,
    ) -> anyhow::Result<()> {
        let Some(name) = &options.wording else {
            return Ok(());
        };
        let wording = self.wording(name)?;
        let protocol = self.protocol().context("the benchmark has no protocol")?;

        let kind = match (&session.completion, options.prefill) {
            (Some(_), _) => RequestKind::Base,
            (None, true) => RequestKind::Prefilled,
            (None, false) => RequestKind::Chat,
        };
        let refuse =
            |reason: String| usage(format!("the wording `{name}` {reason}")).hint("leave out `--wording`");
        if kind == RequestKind::Base && protocol.base_has_own_wording && !wording.has_base_prompt() {
            return Err(refuse("has no prompt for base models".to_owned()));
        }
        if let Some(language) = options.language.filter(|language| !wording.suits(*language)) {
            return Err(refuse(format!("asks for another language than `{language}`")));
        }

        messages.flush();
        let files = wording.files(kind);
        let paths = self.download(name, &files, &Hub::from_environment())?;
        let mut contents = BTreeMap::new();
        for (file, path) in files.into_iter().zip(paths) {
            let content = std::fs::read(&path).with_context(|| format!("read `{}`", path.display()))?;
            contents.insert(file, content);
        }

        let worded = wording
            .applied_to(protocol, kind, &contents)
            .with_context(|| format!("use {}", self.wording_title(name)))?;
        // A command has only a few runs, and uses their protocols until it exits.
        self.worded = Some(Box::leak(Box::new(worded)));
        protocol::check(self)
    }

    /// Downloads all files of a wording into the cache, and returns their paths.
    ///
    /// # Errors
    /// Fails if the benchmark has no such wording, or if a file cannot be downloaded.
    pub fn fetch_wording(&self, name: &str, hub: &Hub) -> anyhow::Result<Vec<PathBuf>> {
        let wording = self.wording(name)?;
        let mut files = wording.files(RequestKind::Prefilled);
        files.extend(wording.files(RequestKind::Base));
        self.download(name, &files, hub)
    }

    fn wording(&self, name: &str) -> anyhow::Result<&'static Wording> {
        let wordings = &self.benchmark.wordings;
        if let Some(wording) = wordings.get(name) {
            return Ok(wording);
        }

        let hint = if wordings.is_empty() {
            let worded = Benchmark::built_in().filter(|other| !other.wordings.is_empty());
            let names = in_backticks(worded.map(|other| other.name.as_str()));
            format!("leave out `--wording`; the benchmarks with a published wording are {names}")
        } else {
            format!(
                "its wordings are {}",
                in_backticks(wordings.keys().map(String::as_str))
            )
        };
        Err(usage(format!("`{}` has no wording {}", self.name(), quoted(name))).hint(hint))
    }

    /// Returns the path of each file, once it is in the cache and has its checksum.
    fn download(&self, name: &str, files: &BTreeSet<&PieceFile>, hub: &Hub) -> anyhow::Result<Vec<PathBuf>> {
        let mut located = Vec::new();
        for file in files {
            located.extend(hub.locate(RemoteSource::Url {
                url: &file.url,
                sha256: file.sha256,
                bytes: file.bytes,
            })?);
        }

        let title = self.wording_title(name);
        let Err(error) = hub.download(&title, located.iter()) else {
            return Ok(located.iter().map(DataFile::path).collect());
        };

        // The hub's own hints are about a mirror and `--problems`, neither of which helps here.
        let (reason, _) = Diagnostic::from_error(error.as_ref()).into_parts();
        let mut missing = Diagnostic::new(format!("get {title}: {reason}"));
        for (file, copy) in files.iter().zip(&located) {
            if !copy.checksum.matches_file(&copy.path()) {
                missing = missing.hint(format!(
                    "put an exact copy of {} at `{}`",
                    file.url,
                    copy.path().display()
                ));
            }
        }
        Err(missing.into())
    }

    fn wording_title(&self, name: &str) -> String {
        format!("the wording `{name}` of `{}`", self.name())
    }
}
