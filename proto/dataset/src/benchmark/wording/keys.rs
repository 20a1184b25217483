//! Reads and checks the file of a benchmark's wordings.

use std::collections::BTreeMap;

use roundhouse_proto::Digest;
use serde::Deserialize;
use toml::Spanned;

use super::{Piece, PieceEncoding, PieceFile, Wording, piece_names};
use crate::benchmark::error::{ManifestError, ensure};
use crate::benchmark::files::BenchmarkFiles;
use crate::benchmark::manifest::SpannedString;
use crate::benchmark::template::Template;
use crate::benchmark::{download, protocol};

/// The maximum size of a file with pieces, in bytes.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// The maximum length of a piece, in bytes.
const PIECE_BYTES_MAX: usize = 64 << 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WordingsFile {
    #[serde(default)]
    files: BTreeMap<SpannedString, FileKeys>,
    #[serde(default)]
    pieces: BTreeMap<String, Spanned<PieceKeys>>,
    wordings: BTreeMap<SpannedString, WordingKeys>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FileKeys {
    #[serde(deserialize_with = "download::url")]
    url: Option<String>,
    sha256: Digest,
    bytes: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PieceKeys {
    file: String,
    offset: usize,
    length: usize,
    sha256: Digest,
    #[serde(default)]
    encoding: PieceEncoding,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WordingKeys {
    language: Option<String>,
    prompt: SpannedString,
    system: Option<SpannedString>,
    prefill: Option<SpannedString>,
    base: Option<SpannedString>,
}

/// Parses the file. `variant` is the value of that variable in its templates.
pub(in crate::benchmark) fn parse(
    text: &str,
    variant: &str,
    files: &mut BenchmarkFiles,
) -> Result<BTreeMap<String, Wording>, ManifestError> {
    let keys: WordingsFile = toml::from_str(text)?;
    let pieces = keys.checked_pieces()?;

    let mut wordings = BTreeMap::new();
    for (name, wording) in &keys.wordings {
        let is_name = crate::rows::is_name(&name.get_ref().replace('-', "_"));
        ensure(is_name, name, "expected a name of letters, digits, `-` and `_`")?;

        let name = name.get_ref();
        wordings.insert(name.clone(), wording.checked(name, &pieces, variant, files)?);
    }
    Ok(wordings)
}

impl WordingsFile {
    fn checked_pieces(&self) -> Result<BTreeMap<String, Piece>, ManifestError> {
        let mut files = BTreeMap::new();
        for (name, FileKeys { url, sha256, bytes }) in &self.files {
            ensure(
                *bytes <= FILE_BYTES_MAX,
                name,
                "expected a file of at most 16 MiB",
            )?;
            let file = PieceFile {
                url: url.clone().unwrap_or_default(),
                sha256: *sha256,
                bytes: *bytes,
            };
            files.insert(name.get_ref(), file);
        }

        let mut pieces = BTreeMap::new();
        for (name, entry) in &self.pieces {
            let keys = entry.get_ref();
            let unknown = || ManifestError::at(entry, "expected a `file` from the table `files`");
            let file = files.get(&keys.file).ok_or_else(unknown)?;

            let end = keys.offset.saturating_add(keys.length) as u64;
            let is_inside = keys.length <= PIECE_BYTES_MAX && end <= file.bytes;
            ensure(
                is_inside,
                entry,
                "expected at most 64 KiB that end within the file",
            )?;

            let piece = Piece {
                file: file.clone(),
                offset: keys.offset,
                length: keys.length,
                sha256: keys.sha256,
                encoding: keys.encoding,
            };
            pieces.insert(name.clone(), piece);
        }
        Ok(pieces)
    }
}

impl WordingKeys {
    fn checked(
        &self,
        name: &str,
        pieces: &BTreeMap<String, Piece>,
        variant: &str,
        files: &mut BenchmarkFiles,
    ) -> Result<Wording, ManifestError> {
        let mut template = |key: &SpannedString| {
            let source = protocol::template(key, variant, files)?;
            if let Some(unknown) = piece_names(&source).find(|name| !pieces.contains_key(*name)) {
                return Err(ManifestError::at(key, format!("no piece is called `{unknown}`")));
            }
            Template::new(None, source.clone()).map_err(|reason| ManifestError::at(key, reason))?;
            Ok(source)
        };

        Ok(Wording {
            name: name.to_owned(),
            language: self.language.clone(),
            prompt: template(&self.prompt)?,
            system: self.system.as_ref().map(&mut template).transpose()?,
            prefill: self.prefill.as_ref().map(&mut template).transpose()?,
            base: self.base.as_ref().map(&mut template).transpose()?,
            pieces: pieces.clone(),
        })
    }
}
