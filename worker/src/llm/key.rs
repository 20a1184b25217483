//! API keys. A key is sent in one request header, and never printed or stored.

use std::fmt;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use reqwest::header::HeaderValue;
use roundhouse_proto::text::decode;
use roundhouse_runtime::access::OpenToOthers;

/// The maximum size of a key file, in bytes.
const FILE_BYTES_MAX: u64 = 64 << 10;
/// A shorter key or header value is no secret.
pub(super) const SECRET_BYTES_MIN: usize = 8;

/// The API key of an endpoint. It is printed as `***`.
#[derive(Clone, PartialEq, Eq)]
pub struct ApiKey(String);

impl fmt::Debug for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// Why a string is not a valid key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyFormat {
    /// The string is blank.
    #[error("contains no key")]
    Empty,
    /// The string contains whitespace, control characters or non-ASCII characters.
    #[error(
        "contains a space, a line break or another character that is not allowed in a key; expected only the \
         key, on one line"
    )]
    Characters,
}

/// Why a key could not be read from a file.
#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    /// The file cannot be read.
    #[error("read the key from `{}`", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// The file is a pipe that has been read before, as from `<(COMMAND)`.
    #[error(
        "read the key from `{}`: the pipe is empty, and each worker reads the key again; use a regular file or an \
         environment variable",
        path.display()
    )]
    EmptyPipe {
        /// The pipe.
        path: PathBuf,
    },
    /// The file does not contain a valid key.
    #[error("read the key from `{}`: the file {why}", path.display())]
    Format {
        /// The file.
        path: PathBuf,
        /// The problem with the file's contents.
        why: KeyFormat,
    },
}

impl ApiKey {
    /// Parses a key, tolerating the ways that users commonly save one: with surrounding whitespace or quotes, with a
    /// byte order mark, or as a `NAME=KEY` line of an environment file.
    ///
    /// # Errors
    /// Fails if the key is empty or contains characters that are not allowed in a key.
    pub fn parse(text: &str) -> Result<Self, KeyFormat> {
        let text = text.trim_start_matches('\u{feff}').trim();
        let text = text.trim_prefix("export ").trim_start();
        let text = match text.split_once('=') {
            Some((name, value)) if is_variable(name) && !value.trim().is_empty() => value.trim(),
            Some(_) | None => text,
        };

        let quoted = ['"', '\'']
            .into_iter()
            .find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote));
        let text = quoted.unwrap_or(text).trim();

        if text.is_empty() {
            Err(KeyFormat::Empty)
        } else if text.bytes().all(|byte| byte.is_ascii_graphic()) {
            Ok(Self(text.to_owned()))
        } else {
            Err(KeyFormat::Characters)
        }
    }

    /// Returns the value for the `Authorization` header.
    pub(super) fn bearer(&self) -> HeaderValue {
        Self::header(&format!("Bearer {}", self.0))
    }

    /// Returns the key by itself as a header value.
    pub(super) fn plain(&self) -> HeaderValue {
        Self::header(&self.0)
    }

    /// Returns the key itself, so that files can be searched for it.
    pub(crate) fn into_text(self) -> String {
        self.0
    }

    fn header(text: &str) -> HeaderValue {
        let mut value = HeaderValue::from_str(text).expect("printable ASCII is a header's value");
        value.set_sensitive(true);
        value
    }

    /// Whether the key is too short to be a secret, like the `x` or `llama` that people pass to a local server.
    pub(super) fn is_placeholder(&self) -> bool {
        self.0.len() < SECRET_BYTES_MIN
    }

    /// Returns the key itself, so that it can be masked.
    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

/// Whether a string looks like an environment variable name. This check is needed because a key itself may contain `=`.
fn is_variable(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_';
    let name = name.trim();
    name.contains('_') && name.bytes().all(is_allowed)
}

/// A key that was read from a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyFile {
    /// The key.
    pub key: ApiKey,
    /// The permissions of the file, if users other than its owner can read it.
    pub open_to_others: Option<u32>,
}

impl KeyFile {
    /// Reads a file that contains only a key.
    ///
    /// # Errors
    /// Fails if the file cannot be read or does not contain a key.
    pub fn read(path: &Path) -> Result<Self, KeyFileError> {
        let failed = |source| KeyFileError::Read {
            path: path.to_owned(),
            source,
        };

        let metadata = std::fs::metadata(path).map_err(failed)?;
        if metadata.len() > FILE_BYTES_MAX {
            let message = format!("the file is longer than {FILE_BYTES_MAX} bytes");
            return Err(failed(std::io::Error::other(message)));
        }

        let bytes = std::fs::read(path).map_err(failed)?;
        if bytes.is_empty() && metadata.file_type().is_fifo() {
            let path = path.to_owned();
            return Err(KeyFileError::EmptyPipe { path });
        }

        let text = decode(&bytes).map_err(|error| failed(error.into()))?;
        let key = ApiKey::parse(&text).map_err(|why| KeyFileError::Format {
            path: path.to_owned(),
            why,
        })?;

        Ok(Self {
            key,
            open_to_others: OpenToOthers::check(path, &metadata).map(|open| open.mode),
        })
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::io::Write as _;
    use std::os::fd::AsRawFd as _;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn key_is_not_printed() {
        let key = ApiKey::parse(" sk-secret\n").unwrap();
        assert_eq!(format!("{key:?}"), "***");
        assert_eq!(format!("{:?}", key.bearer()), "Sensitive");
        assert_eq!(key.bearer().as_bytes(), b"Bearer sk-secret");
    }

    #[test]
    fn common_key_formats_are_parsed() {
        for text in [
            "sk-1",
            "\u{feff}sk-1\r\n",
            "\"sk-1\"\n",
            "'sk-1'",
            "OPENAI_API_KEY=sk-1\n",
            "export OPENAI_API_KEY=\"sk-1\"\n",
            "OPENAI_API_KEY = sk-1",
        ] {
            assert_eq!(ApiKey::parse(text), Ok(ApiKey("sk-1".to_owned())), "{text:?}");
        }
        for key in ["c2stMQ==", "ABC=", "a_b=c", "A_B="] {
            assert_eq!(ApiKey::parse(key), Ok(ApiKey(key.to_owned())), "{key}");
        }
    }

    #[test]
    fn blank_or_invalid_keys_are_rejected() {
        assert_eq!(ApiKey::parse(" \n"), Err(KeyFormat::Empty));
        for text in ["sk one", "sk\none", "sk\u{7}one", "sk-é"] {
            assert_eq!(ApiKey::parse(text), Err(KeyFormat::Characters), "{text:?}");
        }
    }

    #[test]
    fn loose_permissions_on_key_file_are_reported() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        std::fs::write(&path, "sk-1\n").unwrap();
        for (mode, open_to_others) in [(0o600, None), (0o640, Some(0o640)), (0o604, Some(0o604))] {
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
            let key = ApiKey::parse("sk-1").unwrap();
            assert_eq!(KeyFile::read(&path).unwrap(), KeyFile { key, open_to_others });
        }
    }

    #[test]
    fn pipe_gives_its_key_once_and_then_names_the_cause() {
        let (reader, mut writer) = std::io::pipe().unwrap();
        writer.write_all(b"sk-1\n").unwrap();
        drop(writer);
        let path = PathBuf::from(format!("/dev/fd/{}", reader.as_raw_fd()));

        assert_eq!(KeyFile::read(&path).unwrap().key, ApiKey::parse("sk-1").unwrap());
        assert!(matches!(
            KeyFile::read(&path),
            Err(KeyFileError::EmptyPipe { .. })
        ));
    }

    #[test]
    fn key_file_errors_include_the_path() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        let text = |error: KeyFileError| {
            error
                .to_string()
                .replace(&dir.path().display().to_string(), "DIR")
        };
        assert_eq!(
            text(KeyFile::read(&path).unwrap_err()),
            "read the key from `DIR/key`"
        );
        std::fs::write(&path, "\n").unwrap();
        assert_eq!(
            text(KeyFile::read(&path).unwrap_err()),
            "read the key from `DIR/key`: the file contains no key"
        );
    }
}
