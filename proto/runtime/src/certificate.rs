//! Explains why an HTTPS server's certificate was refused.

/// Returns the remedy if an HTTP client's error, with all its causes, is about the server's certificate.
///
/// The client has no error type for these failures, so only its text tells them apart.
pub fn certificate_remedy(error: &str) -> Option<&'static str> {
    if error.contains("CaUsedAsEndEntity") {
        // `openssl req -x509` creates such certificates by default. curl and Python accept them, but rustls does not.
        Some(
            "the server's certificate is marked as an authority's, so create it again with `-addext \
             basicConstraints=critical,CA:FALSE`, and name it in `SSL_CERT_FILE`",
        )
    } else if error.contains("invalid peer certificate") {
        Some("to trust other certificates, set `SSL_CERT_FILE`")
    } else {
        None
    }
}
