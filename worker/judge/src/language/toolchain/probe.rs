//! Runs a language definition's scripts on the host. The scripts come from the operator, never from a coordinator, and
//! they never read a judged program.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use roundhouse_proto::language::LanguageSpec;

use super::{COMMANDS, LIBRARIES, SHELL, prepared};
use crate::language::command;

/// Timeout for a probe. A compiler's cold start from a network disk can take seconds.
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum number of characters to keep from a script's error message.
const MESSAGE_CHARS_MAX: usize = 300;

/// Shell variables by name.
pub(super) type ShellVariables = BTreeMap<String, String>;

/// Runs a language's probe script. Returns `COMMAND` and the variables that the script assigns, or the reason why this
/// host lacks the language.
pub(super) fn probe(definition: &LanguageSpec) -> Result<ShellVariables, String> {
    let wanted = &definition.command;
    let command = which(wanted).ok_or_else(|| format!("`{wanted}` is not on the PATH"))?;

    let mut names = assigned(&definition.probe);
    names.insert("COMMAND");
    let values: Vec<_> = names.iter().map(|name| format!("\"${name}\"")).collect();
    let functions = include_str!("probe.sh");
    let script = format!(
        "{functions}{{\n{}\n}} >&2\nprintf '%s\\0' {}",
        definition.probe,
        values.join(" ")
    );

    let mut shell = shell(&script);
    for name in &names {
        shell.env_remove(name);
    }
    shell
        .env("COMMAND", command)
        .env("LIBRARIES", LIBRARIES)
        .env("CACHE", prepared::cache().unwrap_or_default());

    let values =
        output(&mut shell, PROBE_TIMEOUT).map_err(|reason| format!("the probe of `{wanted}` {reason}"))?;
    let variables = names
        .into_iter()
        .zip(values.split('\0'))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    Ok(variables)
}

/// Returns the uppercase variables that a script assigns at the start of a line. Only these are passed to a sandbox,
/// because the rest of the worker's environment may contain API keys.
fn assigned(script: &str) -> BTreeSet<&str> {
    let is_name = |name: &&str| {
        name.starts_with(|c: char| c.is_ascii_uppercase())
            && name
                .bytes()
                .all(|byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_'))
    };

    script
        .lines()
        .filter_map(|line| line.trim_start().split_once('='))
        .map(|(name, _)| name)
        .filter(is_name)
        .collect()
}

/// Builds a shell command that exits on the first error.
pub(super) fn shell(script: &str) -> Command {
    let mut shell = Command::new(SHELL);
    shell
        .args(["-ec", script])
        .env("LC_ALL", "C")
        .env("PATH", search_path());
    shell
}

/// Runs a script. Returns its stdout, or a description of the failure.
pub(super) fn output(shell: &mut Command, timeout: Duration) -> Result<String, String> {
    let output = command::output(shell, timeout)
        .map_err(|error| format!("could not start: {error}"))?
        .ok_or_else(|| format!("took more than {} s", timeout.as_secs()))?;

    if !output.status.success() {
        let status = output.status;
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(format!(
            "failed ({status}): {:.MESSAGE_CHARS_MAX$}",
            stderr.trim()
        ));
    }

    Ok(String::from_utf8_lossy_owned(output.stdout))
}

/// Finds a command on this host's search path.
fn which(name: &str) -> Option<PathBuf> {
    let path = search_path();
    let mut files = std::env::split_paths(&path).map(|directory| directory.join(name));
    files.find(|file| file.is_absolute() && file.is_file())
}

/// Returns the worker's `PATH`, followed by the standard directories.
fn search_path() -> String {
    match std::env::var("PATH") {
        Ok(path) if !path.is_empty() => format!("{path}:{COMMANDS}"),
        Ok(_) | Err(_) => COMMANDS.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    fn probed(command: &str, script: &str) -> Result<ShellVariables, String> {
        probe(&LanguageSpec {
            command: command.to_owned(),
            probe: script.to_owned(),
            ..LanguageSpec::default()
        })
    }

    #[test]
    fn probe_exports_only_assigned_variables() {
        let script = "echo noise\nlocal=1\nVERSION=\"a $local\"\nif false; then\n  HOME=x\nfi";
        let expected = [("COMMAND", SHELL), ("HOME", ""), ("VERSION", "a 1")];
        assert_eq!(
            probed(SHELL, script),
            Ok(expected
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into())
        );
    }

    #[test]
    fn unfit_installation_names_the_needed_version() {
        // These are the files of TypeScript 7, and of a JDK before version 9.
        let home = tempfile::tempdir().unwrap();
        for file in ["bin/tsc", "lib/tsc.js", "bin/javac", "lib/tools.jar"] {
            let path = home.path().join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, "").unwrap();
        }

        for (name, needed) in [
            ("typescript", "TypeScript 6 or older"),
            ("java", "version 9 or later"),
        ] {
            let definition = name.parse::<roundhouse_proto::Language>().unwrap().definition();
            let command = home.path().join("bin").join(&definition.command);

            let reason = probed(command.to_str().unwrap(), &definition.probe).unwrap_err();

            assert!(reason.contains(needed), "{reason}");
        }
    }

    #[test]
    fn failed_probe_reports_reason() {
        assert_eq!(
            probed("no-such", ":"),
            Err("`no-such` is not on the PATH".to_owned())
        );
        let expected = "the probe of `sh` failed (exit status: 3): too old";
        assert_eq!(
            probed("sh", "VERSION=$(echo too old >&2; exit 3)\n:"),
            Err(expected.to_owned())
        );
    }
}
