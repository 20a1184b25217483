//! Loads the directory of `--prompts`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use roundhouse_proto::PromptSet;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_worker::generate::prompts::{self, PromptTemplates};

/// The file extension of templates.
const EXTENSION: &str = "j2";
/// The maximum size of a template, in bytes.
const TEMPLATE_BYTES_MAX: u64 = 1 << 20;

/// Loads and validates the `NAME.j2` templates in a directory. Hidden files are ignored.
///
/// # Errors
/// Fails if a file cannot be read or is not a valid template.
pub fn load(dir: &Path) -> anyhow::Result<PromptSet> {
    let entries = std::fs::read_dir(dir)
        .and_then(Iterator::collect::<io::Result<Vec<_>>>)
        .with_context(|| reading(dir))?;
    let mut paths: Vec<PathBuf> = entries.iter().map(std::fs::DirEntry::path).collect();
    // Sort the paths, so that the same file is reported every time if several are invalid.
    paths.sort();

    let mut templates = BTreeMap::new();
    for path in paths {
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        if file.starts_with('.') {
            continue;
        }
        let Some(name) = prompts::names().into_iter().find(|name| file == file_name(name)) else {
            bail!(
                Diagnostic::new(format!(
                    "`{}` does not match any prompt; expected a name such as `coder.{EXTENSION}`",
                    path.display()
                ))
                .hint("list the names with `coordinator prompts show`")
            );
        };
        templates.insert(name.to_owned(), read_template(&path)?);
    }

    if templates.is_empty() {
        bail!(
            Diagnostic::new(format!("no prompt templates in `{}`", dir.display()))
                .hint("write the built-in ones to a directory with `coordinator prompts export DIR`")
        );
    }
    PromptTemplates::new(&templates).with_context(|| format!("use the prompts in `{}`", dir.display()))?;
    Ok(PromptSet { templates })
}

/// Reads a template, with Unix line endings.
fn read_template(path: &Path) -> anyhow::Result<String> {
    let size = std::fs::metadata(path).with_context(|| reading(path))?.len();
    if size > TEMPLATE_BYTES_MAX {
        bail!(
            "`{}` has {size} bytes; the maximum is {TEMPLATE_BYTES_MAX}",
            path.display()
        );
    }

    let text = roundhouse_proto::text::read(path).with_context(|| reading(path))?;
    Ok(text.replace("\r\n", "\n"))
}

/// Returns the context for an error in reading `path`.
fn reading(path: &Path) -> String {
    format!("read prompts from `{}`", path.display())
}

/// Returns the name of a template's file.
pub fn file_name(name: &str) -> String {
    format!("{name}.{EXTENSION}")
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    #[test]
    fn directory_with_single_template_is_accepted() {
        let place = tempfile::tempdir().unwrap();
        std::fs::write(place.path().join("analyst.j2"), "Plan.").unwrap();
        let expected = BTreeMap::from([("analyst".to_owned(), "Plan.".to_owned())]);
        assert_eq!(load(place.path()).unwrap(), PromptSet { templates: expected });
    }

    #[test]
    fn error_for_oversized_template_includes_size() {
        let place = tempfile::tempdir().unwrap();
        let path = place.path().join("analyst.j2");
        std::fs::write(&path, vec![b'a'; (1 << 20) + 1]).unwrap();
        assert_eq!(
            load(place.path()).unwrap_err().to_string(),
            format!("`{}` has 1048577 bytes; the maximum is 1048576", path.display())
        );
    }
}
