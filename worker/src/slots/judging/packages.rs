//! Keeps a program from being judged if it imports a package that its benchmark provides and this worker lacks.
//!
//! The program's source and the interpreter's packages decide that, before any test runs and any cached report is used.
//! What a program prints has no say.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use roundhouse_judge::LoadedEvaluation;
use roundhouse_judge::language::{HIDDEN_PACKAGE_HINT, Interpreter, ModuleAbsence, PackageCache};
use roundhouse_proto::language::Lexer;
use roundhouse_proto::work::Priority;
use roundhouse_proto::{Failure, FailureClass};

/// The beginnings of the calls that import a module by its name.
const IMPORT_CALLS: [&str; 2] = ["__import__(", "import_module("];

/// Compares the imports of programs with the packages of this worker's Python.
pub(crate) struct PackageCheck {
    cache: Arc<PackageCache>,
    python: PathBuf,
    lifetime: WorkerLifetime,
}

/// Decides what the user must do so that a worker sees a new package.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WorkerLifetime {
    /// The worker ends with the command that has started it.
    OneCommand,
    /// The worker belongs to a fleet, whose operator must restart it.
    Lasting,
}

impl PackageCheck {
    pub(crate) fn new(interpreter: Interpreter, python: PathBuf, lifetime: WorkerLifetime) -> Self {
        Self {
            cache: Arc::new(PackageCache::new(interpreter)),
            python,
            lifetime,
        }
    }

    /// Fails with [`FailureClass::MissingPackage`] if this worker must not judge the program.
    pub(super) async fn check(&self, evaluation: &LoadedEvaluation) -> Result<(), Failure> {
        let needed = needed_packages(evaluation);
        if needed.is_empty() {
            return Ok(());
        }

        let cache = Arc::clone(&self.cache);
        let query = tokio::task::spawn_blocking(move || cache.missing(&needed));
        let missing = query.await.map_err(unanswered)?.map_err(unanswered)?;

        match missing.first() {
            Some((package, absence)) => Err(self.failure(package, *absence)),
            None => Ok(()),
        }
    }

    fn failure(&self, package: &str, absence: ModuleAbsence) -> Failure {
        let remedy = match absence {
            ModuleAbsence::NotInstalled => {
                format!("the judge lacks it; install it for `{}`", self.python.display())
            }
            ModuleAbsence::Hidden => format!("the sandbox hides it; {HIDDEN_PACKAGE_HINT}"),
        };

        let mut message =
            format!("a program imports `{package}`, which its benchmark provides, but {remedy}");
        if self.lifetime == WorkerLifetime::Lasting {
            message += ", and restart the evaluation worker";
        }
        Failure::new(FailureClass::MissingPackage, message)
    }
}

fn unanswered(error: impl std::fmt::Display) -> Failure {
    Failure::new(
        FailureClass::InfraRetry,
        format!("list the packages of Python: {error}"),
    )
}

/// Returns the benchmark's packages that the program imports. Between rounds, a model's own tests count too.
fn needed_packages(evaluation: &LoadedEvaluation) -> Vec<String> {
    let usual = &evaluation.work.usual_packages;
    let mentions_any = |code: &str| usual.iter().any(|package| code.contains(package.as_str()));
    let mut imported = BTreeSet::new();

    let program = String::from_utf8_lossy(&evaluation.program);
    if mentions_any(&program) {
        imported.extend(imported_by_statements(&program));
        imported.extend(imported_by_calls(&program));
    }

    if evaluation.priority == Priority::URGENT && evaluation.work.task.is_function() {
        for case in &evaluation.tests.cases {
            let test = String::from_utf8_lossy(&case.input);
            if mentions_any(&test) {
                imported.extend(imported_by_statements(&test));
            }
        }
    }

    imported.into_iter().filter(|name| usual.contains(name)).collect()
}

/// Returns the top-level modules that the statements `import` and `from` name.
fn imported_by_statements(code: &str) -> Vec<String> {
    let masked = Lexer::python().read(&code.replace("\r\n", "\n"));
    let joined = masked.replace("\\\n", " ");

    let mut modules = Vec::new();
    for statement in joined.split(['\n', ';', ':']) {
        match statement.trim_start().split_once(char::is_whitespace) {
            Some(("import", list)) => modules.extend(list.split(',').filter_map(first_name)),
            Some(("from", rest)) => modules.extend(first_name(rest)),
            Some(_) | None => {}
        }
    }
    modules
}

/// Returns the top-level modules that [`IMPORT_CALLS`] name in a literal string.
fn imported_by_calls(code: &str) -> Vec<String> {
    let is_argument = |before: &str| IMPORT_CALLS.iter().any(|call| before.ends_with(call));
    let masked = Lexer::python().mask(code, |before| (!is_argument(before)).then_some('"'));

    let arguments = IMPORT_CALLS.iter().flat_map(|call| masked.split(call).skip(1));
    arguments
        .filter_map(|argument| argument.strip_prefix(['"', '\'']))
        .filter_map(first_name)
        .collect()
}

/// Returns the identifier with which `text` begins.
fn first_name(text: &str) -> Option<String> {
    let ends_name = |letter: char| !letter.is_alphanumeric() && letter != '_';
    let name = text.trim_start().split(ends_name).next()?;
    (!name.is_empty()).then(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn imports_numpy(code: &str) -> bool {
        let modules = [imported_by_statements(code), imported_by_calls(code)].concat();
        modules.iter().any(|module| module == "numpy")
    }

    #[test]
    fn every_form_of_import_is_found() {
        for code in [
            "import sys, numpy as np",
            "def f():\n\tfrom numpy.linalg import det",
            "x = 1; import numpy.fft",
            "try: import numpy\nexcept ImportError: pass",
            "import sys, \\\r\n  numpy\r\n",
            "np = __import__('numpy')",
            "np = importlib.import_module(\"numpy.fft\")",
        ] {
            assert!(imports_numpy(code), "{code}");
        }
    }

    #[test]
    fn mention_is_no_import() {
        for code in [
            "# import numpy",
            "'''\nimport numpy\n__import__(\"numpy\")\n'''",
            "import numpy_financial",
            "from . import numpy",
            "raise ModuleNotFoundError(\"No module named 'numpy'\")",
        ] {
            assert!(!imports_numpy(code), "{code}");
        }
    }
}
