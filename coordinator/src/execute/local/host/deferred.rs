//! `run --generate-only` and `evaluate --run`: one machine generates a run's programs, and another one judges them.
//!
//! Both work on the same run, whose directory the user copies. Its state has the tests and every call, so the second
//! machine needs neither the data set nor a key, and the results are those of a run on one machine.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use roundhouse_core::run::RunSpec;
use roundhouse_judge::language::{PythonInstallation, Toolchain};
use roundhouse_proto::SessionSettings;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::shell::shell_path;
use roundhouse_storage::disk::if_found;
use roundhouse_storage::private_file;
use roundhouse_text::quote::quoted;
use serde::{Deserialize, Serialize};

use crate::console::messages::{hint, note, printing};
use crate::execute::local::run::LocalRun;
use crate::request::Stages;
use crate::spec::build::RunDraft;
use crate::spec::test_packages;

/// The file in the run's data directory that holds its [`TestNeeds`].
const NEEDS_FILE: &str = "test-needs.json";

/// What a run's tests need on the machine that judges them. Without it, correct programs would fail.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct TestNeeds {
    packages: BTreeSet<String>,
    /// The libraries of same-file tests, or `None` if the run has no such tests.
    libraries: Option<BTreeSet<String>>,
}

/// Whether this machine runs any of the run's programs.
pub(crate) fn needs_sandbox(stages: Stages, session: &SessionSettings) -> bool {
    stages != Stages::Generate || session.runs_tests()
}

/// Says why a run needs the sandbox in spite of `--generate-only`, if it does.
pub(crate) fn explain_sandbox(stages: Stages, session: &SessionSettings) {
    if stages == Stages::Generate && session.runs_tests() {
        let method = quoted(session.method_name());
        note!(
            "the method {method} can run tests while it generates, so it needs the sandbox even with \
             `--generate-only`"
        );
        hint!("`--method direct` and `--tester review` run no tests");
    }
}

/// Returns the command that judges the run.
pub(crate) fn evaluate_command(run: LocalRun<'_>, run_dir: &Path) -> String {
    let mut command = format!("coordinator evaluate --run {}", shell_path(run_dir));
    if run.machine().host.allow_loopback {
        command.push_str(" --allow-loopback");
    }
    command
}

/// Saves what the tests need, for [`check_needs`] on the other machine.
pub(crate) fn store_needs(draft: &RunDraft<'_>, data_dir: &Path) -> anyhow::Result<()> {
    let survey = &draft.survey;
    let libraries = survey.libraries.iter().cloned();
    let needs = TestNeeds {
        packages: survey.packages.clone(),
        libraries: survey.joined.is_some().then(|| libraries.collect()),
    };

    let path = data_dir.join(NEEDS_FILE);
    private_file::write(&path, &serde_json::to_string(&needs)?)
        .with_context(|| format!("write `{}`", path.display()))
}

/// Checks that this machine has what the tests need, if the run began with `--generate-only`.
pub(crate) fn check_needs(
    spec: &RunSpec,
    interpreter: &PythonInstallation,
    toolchain: Option<&Toolchain>,
    data_dir: &Path,
) -> anyhow::Result<()> {
    let path = data_dir.join(NEEDS_FILE);
    let reading = || format!("read `{}`", path.display());
    let Some(text) = if_found(std::fs::read(&path)).with_context(reading)? else {
        return Ok(());
    };
    let needs: TestNeeds = serde_json::from_slice(&text).with_context(reading)?;

    // The harness checks the versions of the environment's packages.
    let has_environment = spec
        .data_set
        .benchmark
        .environment
        .as_ref()
        .is_some_and(|local| local.id.is_some());
    if has_environment && interpreter.environment_file().is_none() {
        bail!(
            Diagnostic::new(format!(
                "`{}` is not the environment of this run's benchmark",
                interpreter.executable.display()
            ))
            .hint(
                "install it with `coordinator dataset install BENCHMARK`, or name its Python with \
                 `--python PATH`"
            )
        );
    }

    // The directory may come from another user, and locating `a.b` would run the package `a` outside the sandbox.
    ensure!(
        needs.packages.iter().all(|name| !name.contains('.')),
        "{}: expected top-level packages",
        reading()
    );
    printing(|messages| test_packages::check(interpreter, &needs.packages, &[], messages))?;

    if let Some(toolchain) = toolchain
        && let Some(libraries) = needs.libraries
    {
        let known = toolchain.language().joined()?.libraries.keys();
        let needed = known.filter(|name| libraries.contains(*name));
        toolchain.check_joined(needed.map(String::as_str))?;
    }
    Ok(())
}
