//! Checks before a run that the benchmark's Python packages are installed. Without them, correct programs would fail.

use std::collections::BTreeSet;

use roundhouse_judge::language::{HIDDEN_PACKAGE_HINT, ModuleAbsence, PythonInstallation, USUAL_PACKAGES};
use roundhouse_proto::diagnostic::Diagnostic;

use crate::console::messages::in_backticks;
use crate::messages::list::MessageList;

/// Checks that the sandboxed interpreter can import the packages that the tests need. A missing package that is listed
/// only in `harness_packages` causes a warning. That is for `/judge`, which fails a program that imports such a package.
///
/// # Errors
/// Fails if a package that the tests need is missing. The error lists the packages and the remedy.
pub(crate) fn check(
    interpreter: &PythonInstallation,
    test_packages: &BTreeSet<String>,
    harness_packages: &[String],
    messages: &mut MessageList,
) -> anyhow::Result<()> {
    let harness_only = harness_packages
        .iter()
        .filter(|package| !test_packages.contains(*package));
    let packages: Vec<&str> = test_packages
        .iter()
        .chain(harness_only)
        .map(String::as_str)
        .collect();
    if packages.is_empty() {
        return Ok(());
    }

    let missing = interpreter.examine_without_servers()?.missing(&packages)?;
    let executable = interpreter.executable.display();
    let mut errors = Vec::new();
    let mut remedies = Vec::new();
    let mut has_explained_hiding = false;
    for absence in [ModuleAbsence::NotInstalled, ModuleAbsence::Hidden] {
        let names: Vec<&str> = missing
            .keys()
            .filter(|name| missing[*name] == absence)
            .map(String::as_str)
            .collect();
        let (why, remedy) = match absence {
            ModuleAbsence::NotInstalled => (
                format!("which `{executable}` cannot import"),
                installation_hint(interpreter, &names),
            ),
            ModuleAbsence::Hidden => (
                format!("which `{executable}` has but the sandbox hides"),
                HIDDEN_PACKAGE_HINT.to_owned(),
            ),
        };

        let (needed, optional): (Vec<&str>, Vec<&str>) =
            names.iter().partition(|name| test_packages.contains(**name));
        if !needed.is_empty() {
            errors.push(format!("{}, {why}", in_backticks(&needed)));
            if !has_explained_hiding {
                remedies.push(remedy.clone());
            }
            has_explained_hiding = may_be_hidden(&names);
        }
        if !optional.is_empty() {
            messages.warning(format!(
                "this benchmark's own harness always has {}, {why}; programs that use it will fail here, \
                 and the score may be too low",
                in_backticks(&optional)
            ));
            messages.hint(remedy);
        }
    }

    if !errors.is_empty() {
        let text = format!("the tests need {}", errors.join(", and "));
        anyhow::bail!(Diagnostic::new(text).with_hints(remedies));
    }
    Ok(())
}

/// Whether the sandbox would hide one of these modules once it is installed. The hint then says how to show it.
fn may_be_hidden(modules: &[&str]) -> bool {
    modules != ["pytest"] && !modules.iter().all(|name| USUAL_PACKAGES.contains(name))
}

/// Tells the user how to get modules that are not installed.
fn installation_hint(interpreter: &PythonInstallation, modules: &[&str]) -> String {
    if let [package @ ("numpy" | "pytest")] = modules {
        let executable = interpreter.executable.display();
        return format!(
            "run `{executable} -m pip install {package}`; if pip refuses, run `python3 -m venv .venv && .venv/bin/pip \
             install {package}`, and add `--python .venv/bin/python`"
        );
    }

    // No other command is suggested: a package of the module's name may belong to anyone, and a benchmark is untrusted.
    let install = "install the packages that provide these modules, whose names may differ, or choose another \
                   Python with `--python PATH`";
    if !may_be_hidden(modules) {
        return install.to_owned();
    }

    Diagnostic::new(install)
        .hint(format!("the sandbox hides most packages; {HIDDEN_PACKAGE_HINT}"))
        .hint("tests import the program itself as `solution`")
        .to_string()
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
