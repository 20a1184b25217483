//! The cryptography of every TLS connection.

use rustls::crypto::CryptoProvider;

/// Returns the provider that is built on `ring`.
///
/// It has no post-quantum key exchange. The provider `aws-lc-rs` has one, but adds a large C library to every build.
#[expect(
    deprecated,
    reason = "rustls deprecates every provider without post-quantum algorithms"
)]
pub fn tls_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
