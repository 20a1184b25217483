//! Credentials for accessing a coordinator. A credential is printed as `***` and sent in a single header. The
//! coordinator stores only the credential's digest.

use std::fmt;

use roundhouse_proto::Digest;
use serde::{Deserialize, Serialize};
use strum::{AsRefStr, Display, EnumString, VariantArray};
use tonic::metadata::{Ascii, MetadataValue};

/// Prefix of generated credentials, so that a leaked one can be recognised.
const PREFIX: &str = "rh_";
/// The number of random bytes in a generated credential.
pub const SECRET_BYTES: usize = 32;
/// The allowed range of credential lengths. A credential shorter than the minimum could be guessed.
const CHARS: std::ops::RangeInclusive<usize> = 32..=512;

/// The permissions that a credential grants.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize
)]
#[derive(AsRefStr, Display, EnumString, VariantArray)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "snake_case")]
#[strum(parse_err_ty = ParseCredentialRoleError, parse_err_fn = unknown_role)]
pub enum CredentialRole {
    /// Runs jobs.
    Worker,
    /// Submits, watches and fetches runs.
    Client,
    /// Has a client's permissions, and may also cancel, pause and delete runs, set priorities and drain workers.
    Admin,
}

/// The error for an unknown role.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected worker, client or admin")]
pub struct ParseCredentialRoleError;

fn unknown_role(_: &str) -> ParseCredentialRoleError {
    ParseCredentialRoleError
}

/// A secret. Printed as `***`.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential(String);

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// The error for an invalid credential. It omits the input, which may contain most of a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected one credential alone: 32 to 512 printable characters without a space")]
pub struct ParseCredentialError;

impl Credential {
    /// Creates a credential from `secret`, which must come from a cryptographically secure random number generator.
    pub fn from_secret(secret: &[u8; SECRET_BYTES]) -> Self {
        Self(format!("{PREFIX}{}", hex::encode(secret)))
    }

    /// Parses a credential, ignoring surrounding whitespace.
    ///
    /// # Errors
    /// Fails if the text is too short, is too long, or contains an invalid character.
    pub fn parse(text: &str) -> Result<Self, ParseCredentialError> {
        let text = text.trim();
        let is_valid = CHARS.contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_valid {
            return Err(ParseCredentialError);
        }
        Ok(Self(text.to_owned()))
    }

    /// The secret as text, to be written to an access file.
    pub fn secret(&self) -> &str {
        &self.0
    }

    /// Returns the digest that the coordinator stores. The credential's high entropy makes it infeasible to recover
    /// from the digest.
    pub fn digest(&self) -> Digest {
        Digest::compute(self.0.as_bytes())
    }

    /// The value of the `authorization` header, marked as sensitive.
    pub(super) fn bearer(&self) -> MetadataValue<Ascii> {
        let mut value: MetadataValue<Ascii> = format!("Bearer {}", self.0)
            .parse()
            .expect("printable ASCII is a header's value");
        value.set_sensitive(true);
        value
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    #[test]
    fn credential_is_redacted_and_sent_as_bearer_token() {
        let credential = Credential::from_secret(&[0xab; SECRET_BYTES]);
        let secret = format!("rh_{}", "ab".repeat(32));
        assert_eq!(credential.secret(), secret);
        assert_eq!(Credential::parse(&format!(" {secret}\n")), Ok(credential.clone()));
        assert_eq!(
            format!("{credential:?} {:?}", credential.bearer()),
            "*** Sensitive"
        );
        assert_eq!(credential.bearer().to_str().unwrap(), format!("Bearer {secret}"));
    }

    #[test]
    fn malformed_credentials_are_rejected() {
        let long = "x".repeat(513);
        let two = format!("{}\n{}", "a".repeat(40), "b".repeat(40));
        for text in ["", "secret", &long, &two, &"é".repeat(40)] {
            assert_eq!(Credential::parse(text), Err(ParseCredentialError), "{text:?}");
        }
    }

    #[test]
    fn role_round_trips_through_text() {
        for &role in CredentialRole::VARIANTS {
            assert_eq!(role.as_ref().parse(), Ok(role));
        }
        assert_eq!("root".parse::<CredentialRole>(), Err(ParseCredentialRoleError));
    }
}
