//! Remembers which packages programs cannot import, because asking the interpreter takes longer than most tests.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::{Interpreter, InterpreterError, ModuleAbsence};

/// The maximum total size of the cached package names.
const NAMES_BYTES_MAX: usize = 64 << 10;

/// What is known about the packages of one interpreter.
#[derive(Debug)]
pub struct PackageCache {
    interpreter: Interpreter,
    absences: Mutex<BTreeMap<String, Option<ModuleAbsence>>>,
}

impl PackageCache {
    /// Creates an empty cache.
    pub fn new(interpreter: Interpreter) -> Self {
        Self {
            interpreter,
            absences: Mutex::default(),
        }
    }

    /// Returns those of the `packages` that programs cannot import, each with the reason. Their names must be plain
    /// identifiers. The check does not import them.
    ///
    /// # Errors
    /// Fails if the interpreter cannot be queried.
    pub fn missing<'p>(
        &self,
        packages: impl IntoIterator<Item = &'p String>,
    ) -> Result<Vec<(String, ModuleAbsence)>, InterpreterError> {
        let mut missing = Vec::new();
        let mut unknown = Vec::new();
        for package in packages {
            match self.absences.lock().get(package) {
                Some(Some(absence)) => missing.push((package.clone(), *absence)),
                Some(None) => {}
                None => unknown.push(package.as_str()),
            }
        }

        if !unknown.is_empty() {
            missing.extend(self.query_missing(&unknown)?);
        }
        Ok(missing)
    }

    /// Asks the interpreter which of these packages are missing, and caches the answer for all of them.
    fn query_missing(&self, packages: &[&str]) -> Result<BTreeMap<String, ModuleAbsence>, InterpreterError> {
        let missing = self.interpreter.missing(packages)?;

        let mut absences = self.absences.lock();
        for &package in packages {
            absences.insert(package.to_owned(), missing.get(package).copied());
        }
        let names_bytes: usize = absences.keys().map(String::len).sum();
        if names_bytes > NAMES_BYTES_MAX {
            absences.clear();
        }

        Ok(missing)
    }
}
