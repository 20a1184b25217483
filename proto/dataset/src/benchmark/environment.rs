//! The `[environment]` table of `benchmark.toml`, which describes the Python environment that a benchmark's tests need.
//!
//! These values end up in installer arguments and Python code, so this module validates all of them. It does not
//! install anything.

use roundhouse_proto::Digest;
use roundhouse_text::quote::quoted;
use serde::Deserialize;

use super::error::{ManifestError, ensure};
use super::files::BenchmarkFiles;
use super::manifest::SpannedString;

/// Python source that defines `_check_environment`.
const CHECK: &str = include_str!("environment.py");
/// How many hex digits of the digest are included in an environment id.
const ID_DIGITS: usize = 16;

/// The raw TOML form of the `[environment]` table.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EnvironmentKeys {
    python: SpannedString,
    packages: SpannedString,
    #[serde(default)]
    nltk_data: Vec<SpannedString>,
    #[serde(default)]
    expects_loopback: bool,
}

/// A Python version and a set of packages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PythonEnvironment {
    /// The minor version, such as `3.10`.
    pub python: String,
    /// The required packages, each as `NAME==VERSION`.
    pub packages: Vec<String>,
    /// The NLTK data that the tests read, such as `corpora/stopwords`.
    pub nltk_data: Vec<String>,
    /// Whether some tests open sockets. A run then needs `--allow-loopback`; the key itself grants no access.
    pub expects_loopback: bool,
}

impl PythonEnvironment {
    pub(super) fn from_keys(
        keys: &EnvironmentKeys,
        files: &mut BenchmarkFiles,
    ) -> Result<Self, ManifestError> {
        let minor = keys.python.get_ref().strip_prefix("3.");
        let is_minor = minor.is_some_and(|minor| is_made_of(minor, "") && minor.parse::<u8>().is_ok());
        ensure(is_minor, &keys.python, "expected a version such as `3.10`")?;

        for path in &keys.nltk_data {
            let parts = path.get_ref().split_once('/');
            let is_data = parts.is_some_and(|(kind, name)| is_made_of(kind, "_") && is_made_of(name, "_-"));
            ensure(is_data, path, "expected a name such as `corpora/stopwords`")?;
        }

        let name = keys.packages.get_ref();
        let list = files.named_by(&keys.packages, name)?;
        let packages = packages_of(&list).map_err(|reason| {
            ManifestError::at(&keys.packages, format!("read {}: {reason}", quoted(name)))
        })?;

        Ok(Self {
            python: keys.python.get_ref().clone(),
            packages,
            nltk_data: keys.nltk_data.iter().map(|path| path.get_ref().clone()).collect(),
            expects_loopback: keys.expects_loopback,
        })
    }

    /// Returns an id that depends only on the environment's contents.
    pub fn id(&self) -> String {
        let content = [self.packages.join(" "), self.nltk_data.join(" ")].join("\n");
        let digest = Digest::compute(content.as_bytes()).to_string();
        format!("python{}-{}", self.python, &digest[..ID_DIGITS])
    }

    /// Returns Python code that raises an `ImportError` unless it runs in this environment. The code is prepended to
    /// the benchmark's harness, so a worker without the packages cannot produce a verdict.
    pub fn check(&self) -> String {
        let python = &self.python;
        let packages = self.packages.join(" ");
        format!("{CHECK}\n\n_check_environment(\"{python}\", \"{packages}\")\n")
    }
}

/// Parses a package list, ignoring comments. Rejects options, URLs and paths.
fn packages_of(list: &str) -> Result<Vec<String>, String> {
    let mut packages = Vec::new();
    for (index, line) in list.lines().enumerate() {
        let requirement = line.split('#').next().unwrap_or_default().trim();
        if requirement.is_empty() {
            continue;
        }

        let is_pinned = requirement
            .split_once("==")
            .is_some_and(|(name, version)| is_made_of(name, "._-") && is_version(version));
        if !is_pinned {
            return Err(format!(
                "line {}: expected `NAME==VERSION`, found {}",
                index + 1,
                quoted(requirement)
            ));
        }
        packages.push(requirement.to_owned());
    }
    Ok(packages)
}

/// Whether `text` is a valid version. Rejects values such as `1.whl` or `1.tar.bz2`, which would make an installer
/// treat the requirement as a file name.
fn is_version(text: &str) -> bool {
    let is_part = |part: &str| {
        let number = part.trim_start_matches("post").trim_start_matches("dev");
        is_made_of(number, "") && number.starts_with(|first: char| first.is_ascii_digit())
    };
    text.split('.').all(is_part)
}

/// Whether `text` starts with a letter or digit, and contains only letters, digits and characters from `others`.
pub(super) fn is_made_of(text: &str, others: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn package_list_accepts_only_pinned_versions() {
        let list = "# Comment\nFlask-Mail==0.9.1\n\npytz==2023.3.post1 # why\nx_y==1.0rc1\n";
        let expected = ["Flask-Mail==0.9.1", "pytz==2023.3.post1", "x_y==1.0rc1"];
        assert_eq!(packages_of(list), Ok(expected.map(str::to_owned).to_vec()));
        for line in [
            "numpy",
            "numpy>=1",
            "numpy==",
            "numpy==1.*",
            "-rother==1",
            "a==1 --pre",
            "./a==1",
            "a==1.whl",
            "a @ https://example.org/a==1",
            "a==1\"",
        ] {
            let expected = format!("line 2: expected `NAME==VERSION`, found {}", quoted(line));
            assert_eq!(packages_of(&format!("\n{line}")), Err(expected));
        }
    }
}
