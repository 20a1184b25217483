//! Chooses a run's interpreter. A resumed run keeps the one with which it began, since another may have other packages.
//!
//! The stored path is only compared and printed. It is never started, since the run directory may come from another user.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use roundhouse_core::record::RunRecord;
use roundhouse_core::run::RunSpec;
use roundhouse_core::run::observed::ObservedFacts;
use roundhouse_core::workers::interpreter::minor;
use roundhouse_judge::language::{PythonInstallation, Toolchain};
use roundhouse_proto::shell::{shell_path, shell_word};
use roundhouse_proto::{Language, SessionSettings};
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};

use super::deferred;
use crate::console::exit_code::{self, WithHint as _};
use crate::console::messages::{hint, warning};
use crate::execute::local::run::LocalRun;
use crate::execute::local::stored::observations::{self, usual_path};
use crate::request::Stages;
use crate::spec::environment;

/// The interpreters that this command has probed, by the path that named them.
static INTERPRETERS: Mutex<BTreeMap<Option<PathBuf>, PythonInstallation>> = Mutex::new(BTreeMap::new());
/// The toolchains that this command has probed.
static TOOLCHAINS: Mutex<BTreeMap<Language, Arc<Toolchain>>> = Mutex::new(BTreeMap::new());

/// The Python 3 interpreter of a run.
#[derive(Default)]
pub(crate) struct RunPython {
    /// The path that has selected it, unless it is the interpreter on the PATH.
    pub(crate) path: Option<PathBuf>,
    /// `None` if this machine runs no programs.
    pub(crate) installation: Option<PythonInstallation>,
}

/// Chooses the interpreter of the benchmark's `environment`, if that is installed and the user has not named another.
pub(crate) fn choose(
    run: LocalRun<'_>,
    stages: Stages,
    session: &SessionSettings,
    environment: Option<&str>,
) -> anyhow::Result<RunPython> {
    let named = &run.machine().host.python;
    if !deferred::needs_sandbox(stages, session) {
        return Ok(RunPython {
            path: named.clone(),
            installation: None,
        });
    }
    deferred::explain_sandbox(stages, session);

    let path = environment::python(named.as_deref(), environment);
    let installation = find(path.as_deref())?;
    Ok(RunPython {
        path,
        installation: Some(installation),
    })
}

/// Finds the Python 3 interpreter at `path`, or else the one on the PATH.
pub(crate) fn find(path: Option<&Path>) -> anyhow::Result<PythonInstallation> {
    let key = path.map(Path::to_owned);
    if let Some(known) = INTERPRETERS.lock().get(&key) {
        return Ok(known.clone());
    }

    let interpreter = PythonInstallation::find(path)?;
    INTERPRETERS.lock().insert(key, interpreter.clone());

    // Users filter logs by their targets, so this one does not follow the module's path.
    tracing::info!(
        target: "roundhouse_coordinator::commands::run",
        interpreter = interpreter.name,
        "using this interpreter for programs"
    );
    Ok(interpreter)
}

/// Finds the toolchain for a language. Returns `None` for Python, whose interpreter has already been found.
pub(crate) fn toolchain(language: Language) -> anyhow::Result<Option<Arc<Toolchain>>> {
    if language == Language::Python3 {
        return Ok(None);
    }
    if let Some(known) = TOOLCHAINS.lock().get(&language) {
        return Ok(Some(Arc::clone(known)));
    }

    let toolchain = Arc::new(Toolchain::require(language)?);
    TOOLCHAINS.lock().insert(language, Arc::clone(&toolchain));
    Ok(Some(toolchain))
}

/// Warns if the run in `run_dir`, whose programs are judged again, had another interpreter than `python`.
pub(crate) fn warn_of_other(python: &Path, run_dir: &Path) {
    if let Some(spec) = observations::read_spec(run_dir)
        && let Some(stored) = spec.observed.python
        && usual_path(Path::new(&stored)) != usual_path(python)
    {
        warning!(
            "the run used the interpreter `{}`, which is not kept; if its programs need that one, add `--python PATH`",
            one_line(&stored, MESSAGE_CHARS_MAX)
        );
    }
}

/// Checks that `python` is the run's interpreter. `--python` may name another one only if the run's is gone, if the
/// run allows mixed versions, or if it adds a package that the run has lacked.
///
/// `resume` is the command that resumes the run, without `--python`.
pub(crate) fn check_path(
    named: Option<&Path>,
    spec: &RunSpec,
    stored: &str,
    installation: &PythonInstallation,
    resume: &str,
) -> anyhow::Result<()> {
    let python = &installation.executable;
    if usual_path(Path::new(stored)) == usual_path(python) {
        return Ok(());
    }

    let is_gone = !Path::new(stored).exists();
    let stored = one_line(stored, MESSAGE_CHARS_MAX);
    let change = format!(
        "the run began with the interpreter `{stored}`, not with `{}`",
        python.display()
    );
    let adds_package = || !added_packages(spec, Some(&installation.libraries())).is_empty();
    if named.is_some() && (is_gone || spec.evaluation.mixed_versions || adds_package()) {
        warning!("{change}; programs fail if their packages are missing");
        return Ok(());
    }

    let hint = if is_gone {
        format!("that file is gone; name an interpreter with the same packages: `{resume} --python PATH`")
    } else {
        format!("resume the run with `{resume} --python {}`", shell_word(&stored))
    };
    Err(exit_code::usage(format!("{change}, and verdicts depend on its packages")).hint(hint))
}

/// Returns those of today's `libraries` that the run's benchmark provides, and that the run has lacked so far.
pub(crate) fn added_packages(
    spec: &RunSpec,
    libraries: Option<&BTreeMap<String, String>>,
) -> BTreeMap<String, String> {
    let (Some(before), Some(now)) = (&spec.observed.libraries, libraries) else {
        return BTreeMap::new();
    };
    let usual = &spec.data_set.benchmark.usual_packages;

    let mut added = now.clone();
    added.retain(|name, _| usual.contains(name) && !before.contains_key(name));
    added
}

/// Warns if the run in `run_dir` continues with other libraries than it began with.
pub(crate) fn warn_of_other_libraries(stored: &ObservedFacts, current: &ObservedFacts, run_dir: &Path) {
    let (Some(before), Some(now)) = (&stored.libraries, &current.libraries) else {
        return;
    };

    let names: BTreeSet<&str> = before.keys().chain(now.keys()).map(String::as_str).collect();
    let changed: Vec<&str> = names
        .into_iter()
        .filter(|name| before.get(*name) != now.get(*name))
        .collect();
    if changed.is_empty() {
        return;
    }

    warning!(
        "these libraries have changed since the run began: {}",
        one_line(&changed.join(", "), MESSAGE_CHARS_MAX)
    );
    hint!(
        "earlier verdicts stay; to judge all programs again afterwards, use `coordinator evaluate --samples {}` \
         with the run's `--benchmark` or `--problems`",
        shell_path(run_dir)
    );
}

/// Checks that the interpreter or compiler version matches the version that judged the run's first programs.
pub(crate) fn check_version(
    spec: &RunSpec,
    record: Option<&RunRecord>,
    interpreter: &str,
) -> anyhow::Result<()> {
    let Some(bound) = record.and_then(|record| record.interpreter.as_deref()) else {
        return Ok(());
    };
    if spec.evaluation.mixed_versions || bound == minor(interpreter) {
        return Ok(());
    }

    let remedy = match spec.session.language {
        Language::Python3 => format!("choose a {bound} interpreter with `--python PATH`"),
        _ => format!("put {bound} on the PATH"),
    };
    Err(exit_code::usage(format!(
        "the programs of this run are judged by {bound}, but the interpreter here is {interpreter}"
    ))
    .hint(format!(
        "{remedy}; only runs that were started with `--mixed-versions` accept others"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundhouse_tests::run_fixture::Fixture;

    fn record(spec: &RunSpec, interpreter: Option<&str>) -> RunRecord {
        RunRecord {
            limits: None,
            rooms: Vec::new(),
            is_restored: false,
            defers_judging: false,
            awaits_source: false,
            asked_again: None,
            has_former_limits: false,
            source: None,
            shared_budget: None,
            needs_budget: false,
            loss_repeats: Default::default(),
            repeated_unix_us: None,
            comparisons: None,
            library_lists: Vec::new(),
            continued_group: None,
            totals: None,
            owner: None,
            run: spec.run,
            spec: roundhouse_proto::Digest::compute(b"spec"),
            first_grant_ms: None,
            generation_slots: 0,
            evaluation_slots: 0,
            cores: 0,
            finished: None,
            cancelled: None,
            cancel_cause: None,
            endpoint: None,
            interpreter: interpreter.map(str::to_owned),
            priority: 0,
            pause: None,
            budget: None,
        }
    }

    #[test]
    fn resume_requires_same_python_version() {
        let mut spec = Arc::unwrap_or_clone(Fixture::empty().run.spec);
        let check = |spec: &RunSpec, bound: Option<&str>| {
            let checked = check_version(spec, Some(&record(spec, bound)), "CPython 3.12.1");
            checked.map_err(|error| error.to_string())
        };
        assert_eq!(check(&spec, None), Ok(()));
        assert_eq!(check(&spec, Some("CPython 3.12")), Ok(()));
        assert_eq!(
            check(&spec, Some("CPython 3.11")),
            Err(
                "the programs of this run are judged by CPython 3.11, but the interpreter here is CPython \
                 3.12.1\n\
                 hint: choose a CPython 3.11 interpreter with `--python PATH`; only runs that were started \
                 with `--mixed-versions` accept others"
                    .to_owned()
            )
        );
        spec.evaluation.mixed_versions = true;
        assert_eq!(check(&spec, Some("CPython 3.11")), Ok(()));
    }
}
