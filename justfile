# Runs the gate, as CI does.
gate:
    bash .ci/run

# Runs the quick tier of tests: the unit tests, and the checks of the source tree and the manual.
quick:
    cargo test --workspace --lib
    cargo test --workspace --test it -- tidy:: readme:: tutorial::

# Checks the links in the API docs, which needs a separate compile pass.
lint:
    RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked

# Regenerates the wire code after a change to proto/schema.
wire:
    cargo run -p roundhouse-proto --features codegen --bin generate-wire
    proto/checksum.sh >proto/src/generated/checksum

# Builds portable Linux binaries for this architecture in dist/.
dist:
    deploy/dist.sh

# Builds a release: the portable binaries, a Python package and checksums. The version comes from Cargo.toml.
release: lint
    deploy/dist.sh --wheel
