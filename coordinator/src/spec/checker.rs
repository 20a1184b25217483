//! Reads the files passed to the judging flags (checkers, interactors and a quarantine list) before a run is created.

mod directory;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, bail};
use bytes::Bytes;
use roundhouse_dataset::benchmark::protocol::BenchmarkProtocol;
use roundhouse_dataset::judging::{NEEDS_OWN_RULES, ProblemRule};
use roundhouse_dataset::quarantine::QuarantineFile;
use roundhouse_dataset::{Benchmark, LoadedDataset, RowLayout, UnpackedProblem};
use roundhouse_proto::checker::{self, CHECKER_BYTES_MAX, CheckerFile, CheckerKind, TESTLIB};
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::run::benchmark::ComparatorOrigin;
use roundhouse_proto::{Comparator, KnownFault};
use roundhouse_text::quote::quoted;

use crate::console::exit_code::{self, WithHint as _};
use crate::messages::list::MessageList;
use crate::request::judging::RuleChoice;
use crate::spec::inputs::ProblemOrigin;

/// Reads the file passed to `--quarantine`. Warns if the quarantine list was created with a different comparator.
///
/// # Errors
/// Fails if the file cannot be read or used.
pub fn read_quarantine(
    path: &Path,
    comparator: Comparator,
    loaded: &LoadedDataset,
    messages: &mut MessageList,
) -> anyhow::Result<QuarantineFile> {
    let file = QuarantineFile::read(path, &loaded.info, &loaded.problems)?;

    let run_rule = comparator.to_string();
    if let Some(rule) = &file.rule
        && *rule != run_rule
    {
        messages.warning(format!(
            "the quarantine `{}` was created with `--comparator {}`, but this run uses `{run_rule}`",
            path.display(),
            roundhouse_text::quote::plain(rule, roundhouse_text::quote::QUOTED_CHARS_MAX)
        ));
    }
    Ok(file)
}

/// Chooses each problem's comparator. In order of precedence: a file in the `--checkers` directory, the `--comparator`
/// flag, and the data set's own rules.
#[derive(Clone, Debug)]
pub struct ComparatorRules {
    /// The comparator for problems that do not have their own.
    pub comparator: Comparator,
    /// The source code of the default comparator's checker or interactor.
    pub text: Option<Bytes>,
    /// The checkers and interactors from the `--checkers` directory, keyed by problem position.
    files: BTreeMap<u32, CheckerFile>,
    /// Whether `--comparator` was given, which disables the data set's checkers.
    is_chosen: bool,
    layout: Arc<RowLayout>,
    /// The benchmark whose statement rules apply. It may only have been recognised from the rows.
    benchmark: Option<&'static Benchmark>,
    /// The variant that the data matches, if any.
    variant: Option<String>,
    /// The directories in which to look for the `testlib.h` that the data set's checkers need.
    testlib_directories: Vec<PathBuf>,
}

impl ComparatorRules {
    /// Reads the checker passed to `--comparator`, and finds the checkers in `directory`.
    ///
    /// # Errors
    /// Fails if a checker cannot be read or is not a program.
    pub fn read(
        rule: Option<&RuleChoice>,
        directory: Option<&Path>,
        loaded: &LoadedDataset,
        origin: &ProblemOrigin,
        protocol: Option<&BenchmarkProtocol>,
        messages: &mut MessageList,
    ) -> anyhow::Result<Self> {
        let layout = &loaded.info.layout;
        let ids = loaded.problems.iter().map(|problem| &*problem.source_id);
        let usual = match origin.named {
            Some(_) => layout.comparator,
            None => Benchmark::comparator_for_recognised(layout, ids),
        };
        let prescribed = protocol.and_then(|protocol| protocol.comparator);
        let (comparator, text) = match rule {
            None => (prescribed.unwrap_or(usual), None),
            Some(RuleChoice::Known(comparator)) => (*comparator, None),
            Some(RuleChoice::Checker(file)) => {
                let (comparator, text) = read_checker(file)?;
                (comparator, Some(text))
            }
        };
        let files = match directory {
            Some(directory) => directory::checkers(directory, &loaded.problems, messages)?,
            None => BTreeMap::new(),
        };

        let rules = Self {
            comparator,
            text,
            files,
            is_chosen: rule.is_some(),
            layout: Arc::clone(layout),
            benchmark: origin.named.or_else(|| Benchmark::with_layout(layout)),
            variant: origin.matched_variant().map(str::to_owned),
            testlib_directories: testlib_directories(directory, loaded),
        };
        if let Some(warning) = rules.replacement_warning() {
            messages.warning(warning);
        }
        Ok(rules)
    }

    /// Returns a warning if `--comparator` replaces the variant's checkers. The reports show it instead of the variant's
    /// own warning, which assumes that those checkers are used.
    pub fn replacement_warning(&self) -> Option<&'static str> {
        let replaces_checkers = self.is_chosen && self.layout.has_variant_checkers();
        replaces_checkers.then_some("`--comparator` replaces the variant's checkers, so none of them is used")
    }

    /// Returns who has chosen the comparator.
    pub fn origin(&self) -> ComparatorOrigin {
        if self.is_chosen {
            ComparatorOrigin::Flag
        } else {
            ComparatorOrigin::Benchmark
        }
    }

    /// Returns the fault that the benchmark lists for a problem.
    pub fn fault_of(&self, id: &str) -> Option<&'static KnownFault> {
        self.benchmark?.fault_of(self.variant.as_deref(), id)
    }

    /// Returns the rule for a problem.
    ///
    /// # Errors
    /// Fails if the problem's checker cannot be read or is not a program.
    pub fn rule_for(&self, unpacked: &UnpackedProblem) -> anyhow::Result<ProblemRule> {
        let problem = &unpacked.problem;
        if unpacked.is_linked() && (self.is_chosen || self.files.contains_key(&problem.position)) {
            let id = quoted(&problem.source_id);
            return Err(exit_code::usage(format!("problem {id} {NEEDS_OWN_RULES}"))
                .hint("leave out `--comparator`, and any file for this problem in `--checkers`"));
        }

        if let Some(file) = self.files.get(&problem.position) {
            let (comparator, text) = read_checker(file)?;
            return Ok(ProblemRule::own(problem, comparator, text));
        }

        let chosen = self.is_chosen.then(|| (self.comparator, self.text.clone()));
        let variant = self.variant.as_deref();
        let listed = self
            .benchmark
            .and_then(|benchmark| benchmark.statement_rule_of(variant, &problem.source_id));
        let read_source = |source: &str| {
            let testlib_directory = testlib_in(&self.testlib_directories)?;
            anyhow::Ok(checker::from_data_set(source, testlib_directory)?)
        };
        ProblemRule::resolve(
            &self.layout,
            unpacked,
            chosen,
            self.comparator,
            listed,
            read_source,
        )
        .with_context(|| format!("read the checker of problem {}", quoted(&problem.source_id)))
    }
}

/// Returns the directories in which to look for `testlib.h`, in order.
fn testlib_directories(checkers: Option<&Path>, loaded: &LoadedDataset) -> Vec<PathBuf> {
    let beside_problems = loaded.files().filter_map(Path::parent);
    let mut directories: Vec<PathBuf> = checkers
        .into_iter()
        .chain(beside_problems)
        .map(Path::to_owned)
        .collect();

    // For packages, the reader has already searched the named paths, without following a link out of them.
    if loaded.info.layout.packages.is_none() {
        directories.extend_from_slice(&loaded.paths);
    }

    directories.dedup();
    directories
}

fn testlib_in(directories: &[PathBuf]) -> anyhow::Result<&PathBuf> {
    let mut directories = directories.iter();
    directories
        .find(|directory| directory.join(TESTLIB).is_file())
        .with_context(|| {
            Diagnostic::new(format!("it needs `{TESTLIB}`")).hint(
                "download that file from https://github.com/MikeMirzayanov/testlib into the directory of \
                 `--checkers DIR` or beside the problems, or judge without checkers: \
                 `--comparator code-contests`",
            )
        })
}

/// Validates the flags that [`ComparatorRules::read`] will use, before a benchmark's data is downloaded.
///
/// # Errors
/// Fails if a checker cannot be read, or if the header that the benchmark's checkers need is missing.
pub fn check_flags(
    rule: Option<&RuleChoice>,
    directory: Option<&Path>,
    benchmark: &Benchmark,
) -> anyhow::Result<()> {
    if let Some(directory) = directory {
        directory
            .read_dir()
            .with_context(|| format!("read `{}`", directory.display()))?;
    }

    if let Some(RuleChoice::Checker(file)) = rule {
        read_checker(file)?;
    }

    let has_row_checkers = benchmark.layouts().iter().all(|layout| layout.has_row_checkers());
    if rule.is_none() && has_row_checkers {
        let directory = directory.map(Path::to_owned);
        testlib_in(directory.as_slice()).with_context(|| format!("use a checker of {}", benchmark.title))?;
    }
    Ok(())
}

fn read_checker(file: &CheckerFile) -> anyhow::Result<(Comparator, Bytes)> {
    if let Some(checker) = &file.then_checker {
        // Read each file separately first, so that an error refers to the right file.
        read_checker(&CheckerFile::new(file.kind, &file.path))?;
        read_checker(&CheckerFile::new(CheckerKind::Checker, checker))?;
    }

    let shown = file.path.display();
    let (comparator, text) = match file.read() {
        Err(error) if error.kind() == ErrorKind::FileTooLarge => {
            bail!("the checker `{shown}` has more than {CHECKER_BYTES_MAX} bytes")
        }
        read => read.with_context(|| format!("read the checker `{shown}`"))?,
    };

    match std::str::from_utf8(&text) {
        Err(_) => bail!("the checker `{shown}` is not UTF-8 text"),
        Ok(text) if text.trim().is_empty() => bail!("the checker `{shown}` is empty"),
        Ok(_) => Ok((comparator, text.into())),
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    #[test]
    fn checkers_are_validated_and_read_verbatim() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("c.py");
        let read_checker = |path: &Path| read_checker(&CheckerFile::new(CheckerKind::Checker, path));
        let read = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            read_checker(&path).map(|(_, text)| text)
        };
        assert_eq!(read(b"print(1)\r\n").unwrap(), &b"print(1)\r\n"[..]);
        let error = |read: anyhow::Result<Bytes>| {
            let text = format!("{:#}", read.unwrap_err());
            text.replace(&dir.path().display().to_string(), "DIR")
        };
        assert_eq!(error(read(b" \n")), "the checker `DIR/c.py` is empty");
        assert_eq!(error(read(b"\xff")), "the checker `DIR/c.py` is not UTF-8 text");
        assert!(read(&[b'#'; CHECKER_BYTES_MAX]).is_ok());
        let more = error(read(&[b'#'; CHECKER_BYTES_MAX + 1]));
        assert_eq!(more, "the checker `DIR/c.py` has more than 1048576 bytes");
        let missing = error(read_checker(&dir.path().join("missing")).map(|(_, text)| text));
        assert!(
            missing.starts_with("read the checker `DIR/missing`: "),
            "{missing}"
        );
    }
}
