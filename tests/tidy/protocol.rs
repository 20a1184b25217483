//! Ties the protocol number to what the programs of a cluster must agree on.

use std::fs;

use roundhouse_proto::protocol::PROTOCOL;
use roundhouse_proto::{Digest, ExtractionVersion};
use roundhouse_tests::{entries, workspace};

/// Each protocol number with the [`digest_of_contract`] that it stands for. Never change the line of a release.
const PROTOCOLS: [(u64, &str); 2] = [
    (
        6,
        "8eaf5a77b33deab22485c7521658262030a48b25d3ca240e7d1360d9976b8cde",
    ),
    (
        7,
        "2a53f14ecc4bb4cf531778536b8f90939b0760ba359a8593b777f7c9fcf03da8",
    ),
];

/// Returns the words of a schema file, without its comments.
fn definitions_in(schema: &str) -> Vec<&str> {
    let code = schema.lines().filter_map(|line| line.split("//").next());
    code.flat_map(str::split_whitespace).collect()
}

/// Hashes the release, the current version of the extraction, and the schema.
fn digest_of_contract() -> String {
    let mut contract = format!("{} {}", env!("CARGO_PKG_VERSION"), ExtractionVersion::CURRENT.0);

    let dir = workspace().join("proto/schema/roundhouse/v1");
    for file in entries(&dir) {
        let schema = fs::read_to_string(dir.join(file)).unwrap();
        contract += &definitions_in(&schema).join(" ");
    }
    Digest::compute(contract.as_bytes()).to_string()
}

#[test]
fn protocol_number_changes_with_the_schema() {
    let digest = digest_of_contract();

    assert_eq!(
        PROTOCOLS.last(),
        Some(&(PROTOCOL, digest.as_str())),
        "the schema, the release or the extraction has changed: raise `PROTOCOL`, and add it to `PROTOCOLS` in {}",
        file!()
    );
    assert!(
        PROTOCOLS.is_sorted_by(|earlier, later| earlier.0 < later.0),
        "a protocol number is used twice"
    );
}

#[test]
fn only_definitions_count() {
    let schema = "message A {\n  // A number.\n  uint64 n = 1;\n}";

    assert_eq!(
        definitions_in(schema),
        definitions_in("message A { uint64 n = 1; }")
    );
    assert_ne!(
        definitions_in(schema),
        definitions_in("message A { uint64 n = 2; }")
    );
}
