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

# Builds and checks this architecture's part of a release: the portable binaries, a Python package and an image.
release: lint
    deploy/release/build.sh
    deploy/release/check.sh

# Cross-builds for arm64, and runs the bundled problems and the sandbox's tests under an emulated kernel.
arm64:
    tests/deploy/arm64.sh
