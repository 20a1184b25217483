# Runs the gate, as CI does.
gate:
    bash .ci/run

# Checks the format, runs clippy, and runs the unit tests.
quick:
    bash .ci/quick

# Runs every variant of the tests of some modules, or of all.
sweep *modules:
    bash .ci/sweep {{modules}}

# Checks the links in the API docs, which needs a separate compile pass.
lint:
    RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked

# Regenerates the wire code after a change to proto/schema.
wire:
    cargo run -p roundhouse-generator --features codegen
    bash .ci/check-wire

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

# Tests the sandbox under the emulated kernels of older Debian releases.
kernels:
    tests/deploy/kernels.sh
