//! Checks before a run that the benchmark's Python packages are installed. Without them, correct programs would fail.

use std::collections::BTreeSet;

use roundhouse_judge::language::{HIDDEN_PACKAGE_HINT, ModuleAbsence, PythonInstallation};

use crate::console::messages::{hint, in_backticks, warning};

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
    let missing = interpreter.examine()?.missing(&packages)?;
    let executable = interpreter.executable.display();
    for absence in [ModuleAbsence::NotInstalled, ModuleAbsence::Hidden] {
        let names = missing.keys().filter(|name| missing[*name] == absence);
        let names = Vec::from_iter(names.map(String::as_str));
        let (why, remedy) = match absence {
            ModuleAbsence::NotInstalled => (
                format!("which `{executable}` cannot import"),
                format!(
                    "install what is missing with `{executable} -m pip install {}`, or choose another Python with \
                     `--python PATH`",
                    names.join(" ")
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
            anyhow::bail!("the tests need {}, {why}\nhint: {remedy}", in_backticks(&needed));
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
    Ok(())
}
