//! Says which Python packages programs cannot import. Correct programs would fail if their tests needed such a package.

use roundhouse_judge::language::{HIDDEN_PACKAGE_HINT, ModuleAbsence, PackageCache};
use roundhouse_text::quote::quoted;

use crate::service::refusal::ServiceRefusal;

/// The maximum number of missing packages listed in a message.
const NAMED_MAX: usize = 8;

/// Returns a message that lists the missing packages, or `None` if all are available. `need` is a clause that says
/// who needs them.
pub(super) fn describe_missing<'p>(
    cache: &PackageCache,
    packages: impl IntoIterator<Item = &'p String>,
    need: &str,
) -> Result<Option<String>, ServiceRefusal> {
    let mut missing = cache
        .missing(packages)
        .map_err(|error| ServiceRefusal::NotJudged(error.to_string()))?;

    let Some(&(_, absence)) = missing.first() else {
        return Ok(None);
    };
    missing.retain(|(_, other)| *other == absence);
    let names: Vec<_> = missing
        .iter()
        .take(NAMED_MAX)
        .map(|(name, _)| quoted(name))
        .collect();
    let names = names.join(", ");

    Ok(Some(match absence {
        ModuleAbsence::NotInstalled => format!("the service's Python cannot import {names}, {need}"),
        ModuleAbsence::Hidden => {
            format!(
                "the service's Python has {names}, {need}, but the sandbox hides it; {HIDDEN_PACKAGE_HINT}"
            )
        }
    }))
}
