//! Proves that this host can judge programs: it creates a sandbox, and runs a small program in each language.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use roundhouse_judge::SandboxPool;
use roundhouse_judge::isolation::{EXIT_REFUSED, IsolationDecision, IsolationFlags, IsolationWarning};
use roundhouse_judge::language::{PythonInstallation, Toolchain};
use roundhouse_proto::Language;
use roundhouse_proto::diagnostic::Diagnostic;

/// The way out for every host that cannot judge.
pub(crate) const GENERATE_ONLY_HINT: &str =
    "to ask the model here and judge on another machine, use `coordinator run --generate-only`";

/// Returns the reason why this host cannot judge programs, if that is what `error` says.
pub(crate) fn refusal_in(error: &anyhow::Error) -> Option<&Diagnostic> {
    error
        .downcast_ref::<Diagnostic>()
        .filter(|diagnostic| diagnostic.exit_code() == EXIT_REFUSED)
}

/// Creates one sandbox for [`prove`]. It has no fork servers, because they pay off only for many tests.
pub(crate) fn start(
    interpreter: &PythonInstallation,
    languages: &[Language],
    flags: IsolationFlags,
) -> Result<SandboxPool, Diagnostic> {
    let entry = std::env::current_exe()
        .map_err(|error| Diagnostic::new(format!("find this program's own file: {error}")))?;
    let python = interpreter
        .examine_without_servers()?
        .with_network(flags.network());
    let toolchains = languages
        .iter()
        .filter(|language| **language != Language::Python3)
        .map(|language| Toolchain::require(*language))
        .collect::<Result<_, _>>()?;

    SandboxPool::start(entry, python, toolchains, NonZeroUsize::MIN).map_err(Diagnostic::from)
}

/// Checks that programs may run in `pool`, and that they work. Returns the warning about its isolation, if there is one.
/// `private` lists the paths that programs must not read.
pub(crate) async fn prove(
    pool: &SandboxPool,
    languages: &[Language],
    flags: IsolationFlags,
    private: &[PathBuf],
) -> Result<Option<IsolationWarning>, Diagnostic> {
    let warning = match pool.admission(flags, private) {
        IsolationDecision::Granted(warning) => warning,
        IsolationDecision::Refused(refusal) => return Err(refusal),
    };

    for language in languages {
        pool.run_example(*language).await?;
    }
    Ok(warning)
}
