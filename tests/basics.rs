//! Whole cases of the basic uses: a run on this machine, a cluster and its commands, and a crash.

mod cluster;
mod cluster_commands;
mod crashes;
mod first_run;
mod local_run;
mod losses;
mod naming;
mod readme;
mod reporting;
mod scores;
mod secure;
mod watching;

use std::fs;
use std::path::Path;

/// Compares `found` with a golden file. `UPDATE_GOLDEN=1` rewrites the file.
fn golden(name: &str, found: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("basics").join(name);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(&path, found).unwrap();
    }
    assert_eq!(
        found,
        fs::read_to_string(&path).unwrap(),
        "it differs from {}",
        path.display()
    );
}
