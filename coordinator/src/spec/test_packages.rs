//! Checks before a run that the tests of function tasks can import their packages; otherwise every program would fail.

use roundhouse_proto::Problem;
use roundhouse_worker::evaluate::language::Installation;

use roundhouse_dataset::packages;

/// Checks that the interpreter can import the packages of the tests in the sandbox.
///
/// # Errors
/// Names the missing packages and the command that installs them.
pub(crate) fn check<'p>(
    interpreter: &Installation,
    problems: impl IntoIterator<Item = &'p Problem>,
) -> anyhow::Result<()> {
    let packages = packages::of_tests(problems);
    if packages.is_empty() {
        return Ok(());
    }
    let packages: Vec<&str> = packages.iter().map(String::as_str).collect();
    let missing = interpreter.examine()?.missing(&packages)?;
    if missing.is_empty() {
        return Ok(());
    }
    let executable = interpreter.executable.display();
    let quoted: Vec<String> = missing.iter().map(|package| format!("`{package}`")).collect();
    Err(anyhow::anyhow!(
        "the tests need {}, which `{executable}` cannot import\n\
         hint: install what is missing with `{executable} -m pip install {}`, or choose another Python with \
         `--python PATH`",
        quoted.join(", "),
        missing.join(" ")
    ))
}
