//! Explains why an HTTPS server's certificate was refused.

/// Parts of an error's text, and their remedies. The first match counts.
const REMEDIES: [(&[&str], &str); 4] = [
    (
        // `openssl req -x509` creates such certificates by default. curl and Python accept them, but rustls does not.
        &["CaUsedAsEndEntity"],
        "the server's certificate is marked as an authority's, so create it again with `-addext \
         basicConstraints=critical,CA:FALSE`, and name it in `SSL_CERT_FILE`",
    ),
    (
        &["certificate expired", "certificate not valid yet"],
        "renew the server's certificate, or correct the clock of this host",
    ),
    (
        &["certificate not valid for name"],
        "use a name that the certificate lists, or create it again with `-addext subjectAltName=DNS:HOST`, or with \
         `IP:ADDRESS` for an address",
    ),
    (
        &["invalid peer certificate"],
        "to trust other certificates, set `SSL_CERT_FILE`",
    ),
];

/// Returns the remedy if an HTTP client's error, with all its causes, is about the server's certificate.
///
/// The client has no error type for these failures, so only its text tells them apart.
pub fn certificate_remedy(error: &str) -> Option<&'static str> {
    let (_, remedy) = REMEDIES
        .iter()
        .find(|(symptoms, _)| symptoms.iter().any(|symptom| error.contains(symptom)))?;
    Some(remedy)
}
