//! Published wordings: templates whose sentences are pieces of other people's files.
//!
//! A benchmark holds only the address of such a file, and each piece's place and hash. The caller downloads the files.
//! Their pieces reach a template as values, so nothing that is downloaded is ever parsed as code.

mod keys;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use minijinja::Value;
use roundhouse_proto::language::words;
use roundhouse_proto::{Digest, Language, Prefill, PromptSet};
use serde::Deserialize;

pub(super) use self::keys::parse;
use super::protocol::{BenchmarkProtocol, CODER, TEAM};
use super::template::Template;
use crate::UnpackedProblem;
use crate::error::RowError;
use crate::value::JsonObject;

/// The name of the wording that a benchmark's own harness sends.
pub const OFFICIAL: &str = "official";
/// The variable that tells a chat template whether the reply is prefilled.
const PREFILLED: &str = "prefilled";

/// The texts of pieces, by name.
type PieceTexts = BTreeMap<String, String>;

/// A pinned file that contains pieces.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PieceFile {
    /// Its URL, which ends with a file name.
    pub url: String,
    /// Its checksum.
    pub sha256: Digest,
    /// Its size.
    pub bytes: u64,
}

/// How a piece is written in its file.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum PieceEncoding {
    #[default]
    Plain,
    /// As a JSON string, with its quotes.
    Json,
}

/// A range of a file's bytes.
#[derive(Clone, Debug)]
struct Piece {
    file: PieceFile,
    offset: usize,
    length: usize,
    sha256: Digest,
    encoding: PieceEncoding,
}

/// The prompts of a harness or a publication.
#[derive(Debug)]
pub struct Wording {
    name: String,
    /// The tag of the only language that its sentences ask for.
    language: Option<String>,
    prompt: String,
    system: Option<String>,
    prefill: Option<String>,
    base: Option<String>,
    pieces: BTreeMap<String, Piece>,
}

/// The kind of request that a run sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// Chat messages.
    Chat,
    /// Chat messages, and the beginning of the reply.
    Prefilled,
    /// A text to complete.
    Base,
}

/// What a protocol knows about the wording that it has been given.
#[derive(Clone, Debug, PartialEq)]
pub struct AppliedWording {
    /// The name that `--wording` takes.
    pub name: String,
    /// Whether the prefill, too, is the published one.
    pub has_prefill: bool,
    /// The template for base models, with its pieces.
    base: Option<(String, PieceTexts)>,
}

/// Why a wording cannot be put together.
#[derive(Debug, thiserror::Error)]
pub enum WordingError {
    /// The bytes at a piece's place are not those that the benchmark names.
    #[error("the piece `{name}` does not have its `sha256`, which is {found} for these {length} bytes")]
    OtherPiece {
        /// The piece's name.
        name: String,
        /// The piece's length.
        length: usize,
        /// The hash of the bytes that were found.
        found: Digest,
    },
    /// A piece is not valid UTF-8, or not the JSON string that its encoding says.
    #[error("the piece `{0}` is no text in its `encoding`")]
    NoText(String),
    /// The template of the prefill cannot be rendered.
    #[error("write the prefill")]
    Prefill(#[source] RowError),
}

impl Wording {
    /// Whether its sentences suit programs in this language.
    pub fn suits(&self, language: Language) -> bool {
        let tags = &language.definition().tags;
        self.language.as_ref().is_none_or(|tag| tags.contains(tag))
    }

    /// Whether it has a prompt for base models.
    pub fn has_base_prompt(&self) -> bool {
        self.base.is_some()
    }

    /// Returns the files that requests of this kind need.
    pub fn files(&self, kind: RequestKind) -> BTreeSet<&PieceFile> {
        let pieces = self.pieces_in(self.templates(kind));
        pieces.map(|(_, piece)| &piece.file).collect()
    }

    /// Returns the protocol with this wording. `contents` has the content of each of [`Self::files`].
    ///
    /// # Errors
    /// Fails if a file does not have a piece, or if the prefill cannot be rendered.
    pub fn applied_to(
        &self,
        protocol: &BenchmarkProtocol,
        kind: RequestKind,
        contents: &BTreeMap<&PieceFile, Vec<u8>>,
    ) -> Result<BenchmarkProtocol, WordingError> {
        let mut worded = protocol.clone();
        let mut applied = AppliedWording {
            name: self.name.clone(),
            has_prefill: false,
            base: None,
        };

        match (kind, &self.base) {
            (RequestKind::Base, Some(source)) => {
                applied.base = Some((source.clone(), self.texts_in([source], contents)?));
            }
            (RequestKind::Base, None) => return Ok(worded),
            (RequestKind::Chat | RequestKind::Prefilled, _) => {
                worded.prompts = self.chat_prompts(kind, contents)?;
            }
        }

        if kind == RequestKind::Prefilled
            && let Some(source) = &self.prefill
            && let Some(Prefill { text, .. }) = &mut worded.prefill
        {
            let pieces = self.texts_in([source], contents)?;
            *text = render(source, &pieces, Vec::new()).map_err(WordingError::Prefill)?;
            applied.has_prefill = true;
        }

        worded.wording = Some(applied);
        Ok(worded)
    }

    fn chat_prompts(
        &self,
        kind: RequestKind,
        contents: &BTreeMap<&PieceFile, Vec<u8>>,
    ) -> Result<PromptSet, WordingError> {
        let for_worker = |source: &String| {
            if words(source).any(|word| word == PREFILLED) {
                format!(
                    "{{% set {PREFILLED} = {} %}}{source}",
                    kind == RequestKind::Prefilled
                )
            } else {
                source.clone()
            }
        };
        let pieces = self.texts_in(self.templates(RequestKind::Chat), contents)?;

        let mut templates = BTreeMap::from([
            (TEAM.to_owned(), String::new()),
            (CODER.to_owned(), for_worker(&self.prompt)),
            (
                PromptSet::PIECES.to_owned(),
                serde_json::json!(pieces).to_string(),
            ),
        ]);
        if let Some(system) = &self.system {
            templates.insert(PromptSet::SYSTEM.to_owned(), for_worker(system));
        }
        Ok(PromptSet { templates })
    }

    fn templates(&self, kind: RequestKind) -> Vec<&String> {
        let chat = self.system.iter().chain([&self.prompt]);
        match kind {
            RequestKind::Chat => chat.collect(),
            RequestKind::Prefilled => chat.chain(&self.prefill).collect(),
            RequestKind::Base => self.base.iter().collect(),
        }
    }

    /// Returns the pieces that these templates insert. A run stores only those, so further pieces do not change its id.
    fn pieces_in<'s>(
        &self,
        sources: impl IntoIterator<Item = &'s String>,
    ) -> impl Iterator<Item = (&String, &Piece)> {
        let sources = sources.into_iter();
        let names: BTreeSet<&str> = sources.flat_map(|source| piece_names(source)).collect();
        self.pieces
            .iter()
            .filter(move |(name, _)| names.contains(name.as_str()))
    }

    fn texts_in<'s>(
        &self,
        sources: impl IntoIterator<Item = &'s String>,
        contents: &BTreeMap<&PieceFile, Vec<u8>>,
    ) -> Result<PieceTexts, WordingError> {
        let mut texts = PieceTexts::new();
        for (name, piece) in self.pieces_in(sources) {
            let content = contents.get(&piece.file).map(Vec::as_slice);
            texts.insert(name.clone(), piece.text(name, content.unwrap_or_default())?);
        }
        Ok(texts)
    }
}

impl Piece {
    /// Cuts the piece out of its file's content.
    fn text(&self, name: &str, content: &[u8]) -> Result<String, WordingError> {
        let range = self.offset..self.offset + self.length;
        let bytes = content.get(range).unwrap_or_default();
        let found = Digest::compute(bytes);
        if found != self.sha256 {
            return Err(WordingError::OtherPiece {
                name: name.to_owned(),
                length: self.length,
                found,
            });
        }

        let text = match self.encoding {
            PieceEncoding::Plain => String::from_utf8(bytes.to_vec()).ok(),
            PieceEncoding::Json => serde_json::from_slice(bytes).ok(),
        };
        text.ok_or_else(|| WordingError::NoText(name.to_owned()))
    }
}

impl AppliedWording {
    /// Renders the prompt for a base model, if the wording was applied for one.
    pub(crate) fn base_prompt(&self, unpacked: &UnpackedProblem) -> Option<Result<String, RowError>> {
        let (source, pieces) = self.base.as_ref()?;
        let variables = vec![
            ("statement", unpacked.problem.statement.as_str().into()),
            ("question", unpacked.question().into()),
            ("starter_code", unpacked.starter_code().into()),
        ];
        Some(render(source, pieces, variables))
    }
}

/// Returns each NAME in `pieces.NAME`.
fn piece_names(source: &str) -> impl Iterator<Item = &str> {
    let rests = source.split("pieces.").skip(1);
    rests.filter_map(|rest| words(rest).next().filter(|name| rest.starts_with(name)))
}

/// Renders a template that no worker sees.
fn render(source: &str, pieces: &PieceTexts, mut variables: Vec<(&str, Value)>) -> Result<String, RowError> {
    let template = Template::new(None, source.to_owned()).map_err(RowError::Refused)?;
    variables.push((PromptSet::PIECES, pieces.clone().into()));
    template.render(&JsonObject::default(), &variables)
}
