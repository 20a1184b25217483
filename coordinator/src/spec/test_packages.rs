//! Checks before a run that the benchmark's Python packages are installed. Without them, correct programs would fail.

use std::collections::BTreeSet;
use std::thread::JoinHandle;

use roundhouse_judge::language::{HIDDEN_PACKAGE_HINT, ModuleAbsence, PythonInstallation, USUAL_PACKAGES};

use crate::console::messages::{hint, in_backticks, warning};

/// A [`check`] of a harness's packages on a thread of its own, because it starts the interpreter several times. Dropping
/// this value waits for the thread, so that no warning is lost.
pub(crate) struct BackgroundCheck(Option<JoinHandle<()>>);

impl BackgroundCheck {
    pub(crate) fn start(interpreter: &PythonInstallation, of_harness: &[String]) -> Self {
        let (interpreter, of_harness) = (interpreter.clone(), of_harness.to_vec());
        Self(Some(std::thread::spawn(move || {
            if let Err(error) = check(&interpreter, &BTreeSet::new(), &of_harness) {
                warning!("cannot check the packages of the benchmark's own harness: {error:#}");
            }
        })))
    }
}

impl Drop for BackgroundCheck {
    fn drop(&mut self) {
        let _ = self.0.take().map(JoinHandle::join);
    }
}

/// Checks that the sandboxed interpreter can import the packages that the tests need. A missing package that is listed
/// only in `of_harness` causes just a warning, since not every program needs it.
///
/// # Errors
/// Fails if a package that the tests need is missing. The error lists the packages and the remedy.
pub(crate) fn check(
    interpreter: &PythonInstallation,
    of_tests: &BTreeSet<String>,
    of_harness: &[String],
) -> anyhow::Result<()> {
    let only_of_harness = of_harness.iter().filter(|package| !of_tests.contains(*package));
    let packages = Vec::from_iter(of_tests.iter().chain(only_of_harness).map(String::as_str));
    if packages.is_empty() {
        return Ok(());
    }
    let missing = interpreter.examine_without_servers()?.missing(&packages)?;
    let executable = interpreter.executable.display();
    let mut errors = Vec::new();
    for absence in [ModuleAbsence::NotInstalled, ModuleAbsence::Hidden] {
        let names = missing.keys().filter(|name| missing[*name] == absence);
        let names = Vec::from_iter(names.map(String::as_str));
        let (why, remedy) = match absence {
            ModuleAbsence::NotInstalled if names == ["pytest"] => (
                format!("which `{executable}` cannot import"),
                format!(
                    "run `{executable} -m pip install pytest`, or choose another Python with `--python PATH`"
                ),
            ),
            // No other command is suggested: a package of the module's name may belong to anyone, and a benchmark is untrusted.
            ModuleAbsence::NotInstalled => (
                format!("which `{executable}` cannot import"),
                format!(
                    "install the packages that provide these modules, whose names may differ, or choose another Python \
                     with `--python PATH`{}",
                    match names.iter().all(|name| USUAL_PACKAGES.contains(name)) {
                        true => String::new(),
                        false => format!(
                            "\nhint: the sandbox hides most packages; {HIDDEN_PACKAGE_HINT}\nhint: tests import the program itself as `solution`"
                        ),
                    }
                ),
            ),
            ModuleAbsence::Hidden => (
                format!("which `{executable}` has but the sandbox hides"),
                HIDDEN_PACKAGE_HINT.to_owned(),
            ),
        };
        let (needed, optional): (Vec<&str>, Vec<&str>) =
            names.iter().partition(|name| of_tests.contains(**name));
        if !needed.is_empty() {
            errors.push((format!("{}, {why}", in_backticks(&needed)), remedy.clone()));
        }
        if !optional.is_empty() {
            warning!(
                "this benchmark's own harness always has {}, {why}; programs that use it will fail here, and the score \
                 may be too low",
                in_backticks(&optional)
            );
            hint!("{remedy}");
        }
    }
    let (needed, mut remedies): (Vec<_>, Vec<_>) = errors.into_iter().unzip();
    if remedies
        .first()
        .is_some_and(|first| first.contains(HIDDEN_PACKAGE_HINT))
    {
        remedies.truncate(1);
    }
    anyhow::ensure!(
        needed.is_empty(),
        "the tests need {}\nhint: {}",
        needed.join(", and "),
        remedies.join("\nhint: ")
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manual_lists_the_usual_packages() {
        let manual = include_str!("../../../docs/guides/environments.md");
        let list = manual
            .split("installed:")
            .nth(1)
            .and_then(|rest| rest.split("\n\n").next());
        assert_eq!(
            Vec::from_iter(list.unwrap_or_default().split('`').skip(1).step_by(2)),
            USUAL_PACKAGES
        );
    }
}
