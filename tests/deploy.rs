//! Tests the artifacts built from `deploy/`. The containers must survive being killed and disconnected from each other,
//! and the portable binaries must not depend on the host system. Apart from those of the recipes' text, the
//! tests are skipped unless these environment variables enable them:
//!
//! - `ROUNDHOUSE_DIST=dist`: the directory in which `deploy/dist.sh` put the binaries.
//! - `ROUNDHOUSE_COMPOSE="docker compose"`: enables a test that performs one run in containers. Also set
//!   `ROUNDHOUSE_THOROUGH` to enable the slow tests. Compose builds the images first. `.ci/compose` makes Compose use
//!   prebuilt binaries, and `base-image.sh` builds a base image if none can be pulled.

mod containers;
mod portable;
mod recipes;
mod stack;
