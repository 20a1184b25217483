//! SHA-256 digests, which identify blobs by their content, and payloads, which hold either a value or its digest.

use std::borrow::Cow;
use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use bytes::Bytes;
use hex::FromHex;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest as _, Sha256};

/// A SHA-256 digest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest(pub [u8; 32]);

impl Digest {
    /// The digest of `bytes`.
    pub fn compute(bytes: &[u8]) -> Self {
        Self(Sha256::digest(bytes).into())
    }

    /// Returns the first eight bytes as a little-endian number, for use as a short id.
    pub fn truncated(&self) -> u64 {
        let bytes = self.0.first_chunk().expect("a digest has 32 bytes");
        u64::from_le_bytes(*bytes)
    }

    /// Returns this blob's path, `ab/cd…`, within a blob directory.
    pub fn path_in(&self, directory: &Path) -> PathBuf {
        let name = self.to_string();
        directory.join(&name[..2]).join(&name[2..])
    }
}

/// The error for text that is not 64 hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a digest is 64 hexadecimal digits, not `{0}`")]
pub struct ParseDigestError(pub String);

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Every stored record contains digests, and `hex::encode` takes several times as long.
        let mut digits = [0; 64];
        hex::encode_to_slice(self.0, &mut digits).expect("a byte has two digits");
        f.write_str(str::from_utf8(&digits).expect("the digits are ASCII"))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl FromStr for Digest {
    type Err = ParseDigestError;
    fn from_str(s: &str) -> Result<Self, Self::Err> {
        FromHex::from_hex(s)
            .map(Self)
            .map_err(|_| ParseDigestError(s.to_owned()))
    }
}

impl Serialize for Digest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Digest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(serde::de::Error::custom)
    }
}

/// Either a value that is small enough to be sent inline, or the digest of a blob that holds the value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// The value itself. In a stored record, it is at most [`Payload::INLINE_MAX`] bytes long.
    Inline(Bytes),
    /// The digest of a blob. The blob is durable before any message refers to it.
    Blob(Digest),
}

impl Payload {
    /// The maximum size of an inline value in a stored record, in bytes. Larger values are stored as blobs.
    pub const INLINE_MAX: usize = 2048;

    /// Creates an inline payload of any length. A long payload is converted to a blob when it is stored.
    pub fn text(text: &str) -> Self {
        Self::Inline(Bytes::copy_from_slice(text.as_bytes()))
    }

    /// Returns the digest of the value, whether it is inline or in a blob.
    pub fn digest(&self) -> Digest {
        match self {
            Self::Inline(bytes) => Digest::compute(bytes),
            Self::Blob(digest) => *digest,
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum PayloadText<'a> {
    Text(Cow<'a, str>),
    Hex(String),
    Blob(Digest),
}

impl Serialize for Payload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let stored = match self {
            Self::Blob(digest) => PayloadText::Blob(*digest),
            Self::Inline(bytes) => match std::str::from_utf8(bytes) {
                Ok(text) => PayloadText::Text(text.into()),
                Err(_) => PayloadText::Hex(hex::encode(bytes)),
            },
        };
        stored.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(match PayloadText::deserialize(deserializer)? {
            PayloadText::Text(text) => Self::Inline(text.into_owned().into()),
            PayloadText::Hex(digits) => {
                let bytes = hex::decode(digits).map_err(serde::de::Error::custom)?;
                Self::Inline(bytes.into())
            }
            PayloadText::Blob(digest) => Self::Blob(digest),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_of_empty_input_round_trips() {
        let text = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        assert_eq!(Digest::compute(b"").to_string(), text);
        assert_eq!(text.parse::<Digest>(), Ok(Digest::compute(b"")));
        assert_eq!("é".parse::<Digest>(), Err(ParseDigestError("é".to_owned())));
    }

    #[test]
    fn payloads_round_trip_through_json() {
        for payload in [
            Payload::text("plain, 中文"),
            Payload::Inline(Bytes::from_static(&[0xff, 0x00])),
            Payload::Blob(Digest::compute(b"x")),
        ] {
            let json = serde_json::to_string(&payload).expect("a payload is always text");
            assert_eq!(
                serde_json::from_str::<Payload>(&json).expect("reads back"),
                payload
            );
        }
    }
}
