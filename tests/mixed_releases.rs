//! Tests fleets whose client, coordinator and workers are of different releases: this checkout and the previous one.
//!
//! The tests build the previous release, so they run only if `ROUNDHOUSE_MIXED_RELEASES` is set.

mod commands;
mod lab;
mod model;
mod previous_release;
mod upgrade;
mod workloads;

use std::path::PathBuf;
use std::thread;

use roundhouse_tests::fleet::FleetPrograms;
use roundhouse_tests::host::has_sandbox;
use roundhouse_tests::skip::Need;

use self::lab::Lab;

/// The environment variable that enables these tests.
const OPT_IN: &str = "ROUNDHOUSE_MIXED_RELEASES";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Release {
    Previous,
    Current,
}

/// The release of each role in a fleet.
#[derive(Clone, Copy, Debug)]
struct Mix {
    client: Release,
    coordinator: Release,
    workers: Release,
}

impl Mix {
    /// Returns the six combinations that have both releases.
    fn all() -> Vec<Self> {
        let releases = [Release::Previous, Release::Current];
        let mut mixes = Vec::new();
        for client in releases {
            for coordinator in releases {
                for workers in releases {
                    if client != coordinator || client != workers {
                        mixes.push(Self {
                            client,
                            coordinator,
                            workers,
                        });
                    }
                }
            }
        }
        mixes
    }
}

/// The programs of both releases.
struct Releases {
    previous_dir: PathBuf,
}

impl Releases {
    /// Builds the programs, or skips the current test if it lacks a need.
    fn build() -> Option<Self> {
        let is_enabled = std::env::var_os(OPT_IN).is_some_and(|value| !value.is_empty());
        let reason = format!("this builds the previous release, so it needs {OPT_IN}=1");
        if !Need::OPT_IN.check(is_enabled, &reason) || !has_sandbox() {
            return None;
        }

        let previous_dir = previous_release::programs()?;
        Some(Self { previous_dir })
    }

    fn programs(&self, mix: Mix) -> FleetPrograms {
        let choose = |release, name: &str| match release {
            Release::Previous => self.previous_dir.join(name),
            Release::Current => roundhouse_tests::coordinator().with_file_name(name),
        };
        FleetPrograms {
            client: choose(mix.client, "coordinator"),
            coordinator: choose(mix.coordinator, "coordinator"),
            worker: choose(mix.workers, "worker"),
        }
    }
}

/// Runs `check` on a new fleet of each mix. A failure does not stop the other mixes, because the set of failing mixes
/// shows which role is at fault.
fn in_every_mix(check: impl Fn(&Lab) + Sync) {
    let Some(releases) = Releases::build() else {
        return;
    };

    let mut failed = Vec::new();
    for mix in Mix::all() {
        // A panic's message has the name of its thread.
        let builder = thread::Builder::new().name(format!("{mix:?}"));
        let outcome = thread::scope(|scope| {
            let running = builder.spawn_scoped(scope, || check(&Lab::start(releases.programs(mix))));
            running.unwrap().join()
        });
        if outcome.is_err() {
            failed.push(mix);
        }
    }
    assert!(failed.is_empty(), "these mixes have failed: {failed:#?}");
}
