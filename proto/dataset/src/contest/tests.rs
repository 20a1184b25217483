//! Tests of contest packages.
