//! `worker judge`: judges programs without a coordinator. The programs come from a file or from HTTP clients (see
//! `listen`).
//!
//! The command reads all input lines first. It then judges the programs in input order in a single sandbox, and writes
//! one output line for each.

mod lines;
pub mod listen;

use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, anyhow};
use bytes::Bytes;
use roundhouse_judge::isolation::EXIT_REFUSED;
use roundhouse_judge::language::{Interpreter, Toolchain};
use roundhouse_judge::{LoadedEvaluation, SandboxPool};
use roundhouse_proto::checker::{CHECKER_BYTES_MAX, CheckerFile};
use roundhouse_proto::text::{decode, first_chars};
use roundhouse_proto::{
    Case, CaseResult, CaseRules, Comparator, Digest, EvaluateWork, Execution, Isolation, Language, Payload,
    StartMode, TestSet, Tier, Verdict,
};
use serde::Serialize;

use lines::{ComparisonRule, InputLine};

/// Maximum size of the input file.
const FILE_BYTES_MAX: u64 = 1 << 30;
/// Number of output characters that are kept. `stdout_head` contains the first half of them.
const OUTPUT_CHARS: u32 = 4000;
/// The executable for the sandbox's init. This path stays valid even if the file on disk is replaced.
const THIS_EXECUTABLE: &str = "/proc/self/exe";
/// The exit code when an infrastructure error left some programs without a verdict.
const EXIT_INCOMPLETE: u8 = 3;

/// Arguments of `worker judge`.
#[derive(Clone, Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("programs").args(["cases", "listen"]).required(true))]
pub struct JudgeArgs {
    /// JSON Lines file of programs to judge, or `-` for standard input
    ///
    /// Each line needs `id`, `language`, `source`, `input` and `expected`, and may have `limits` and `comparator`. The
    /// comparator can also be `checker:FILE` or `interactor:FILE`, in Python or C++.
    ///
    /// To test a function, name it in `entry_point`; `input` is then Python code that calls it. `harness` is Python
    /// code that runs before the program. If `separate` is true or `joined` is false, `input` and the program run in
    /// separate processes.
    #[arg(long, value_name = "FILE")]
    cases: Option<PathBuf>,
    /// Serve the judge over HTTP at this address (127.0.0.1:8080 if none is given)
    ///
    /// The service also supports SandboxFusion's API. Port 0 picks a free port and prints it. Any address other than
    /// loopback needs `--credential-file`.
    #[arg(long, value_name = "IP:PORT", num_args = 0..=1, default_missing_value = "127.0.0.1:8080")]
    listen: Option<SocketAddr>,
    /// Python 3 interpreter that runs the programs [default: `python3` on the PATH]
    #[arg(long, value_name = "PATH")]
    python: Option<PathBuf>,
    /// How to start the Python process for each test
    ///
    /// `fast` forks an interpreter that has already compiled the program, `natural` forks one that has not loaded it,
    /// and `fresh` starts a new interpreter. A program that could notice the difference gets a slower mode.
    #[arg(long, value_name = "fast|natural|fresh", default_value_t = StartMode::Fast)]
    zygote: StartMode,
    /// The weakest sandbox that is accepted.
    #[command(flatten)]
    isolation: super::isolation::IsolationArgs,
    #[command(flatten)]
    service: listen::ListenArgs,
}

impl JudgeArgs {
    /// Creates the sandboxes. If their isolation is too weak, prints the reason and returns `None`.
    fn start_pool(
        &self,
        languages: &[Language],
        sandboxes: NonZeroUsize,
    ) -> anyhow::Result<Option<SandboxPool>> {
        let interpreter =
            Interpreter::resolve(self.python.as_deref())?.with_network(self.isolation.flags().network());
        let toolchains = Toolchain::find_all(languages);
        let pool = SandboxPool::start(THIS_EXECUTABLE.into(), interpreter, toolchains, sandboxes)?;

        let private = self.service.credential_file.as_slice();
        if !super::is_admitted(&pool, self.isolation.flags(), private) {
            return Ok(None);
        }
        Ok(Some(pool))
    }
}

/// A comparator, and the checker's source if the checker was read from a file.
type ComparatorWithChecker = (Comparator, Option<Bytes>);

/// The output line for one program.
#[derive(Debug, Serialize)]
struct ResultLine<'a> {
    id: &'a serde_json::Value,
    verdict: Verdict,
    cpu_ms: u64,
    wall_ms: u64,
    memory_bytes: u64,
    exit_code: Option<i32>,
    signal: Option<i32>,
    stdout_head: &'a str,
    stderr_tail: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    checker_message: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    score: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    arguments: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expected: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    uncopied: Option<&'a str>,
    isolation: Isolation,
}

/// Judges the programs in a file, writing and flushing one JSON line per program to stdout. With `--listen`, serves
/// requests until a signal arrives.
///
/// The exit code is 0 on success, 3 if an infrastructure error left some programs without a verdict, or 78 if this
/// host's sandbox is too weak.
///
/// # Errors
/// Fails if the file is unreadable or has an invalid line, in which case no program is judged. Also fails if no
/// interpreter or sandbox is available, or stdout is closed.
pub fn run(args: &JudgeArgs) -> anyhow::Result<ExitCode> {
    if let Some(address) = args.listen {
        return listen::run(address, args);
    }

    let path = args
        .cases
        .as_deref()
        .context("expected `--cases` or `--listen`")?;
    let lines = read(path)?;
    let Some(pool) = args.start_pool(&languages_needed(&lines), NonZeroUsize::MIN)? else {
        return Ok(EXIT_REFUSED.into());
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .context("start the runtime")?;

    let mut code = ExitCode::SUCCESS;
    for (line, comparison) in lines {
        let (id, evaluation) = evaluation(line, comparison, args.zygote);
        let report = runtime.block_on(pool.evaluate(evaluation))?;
        let [result] = report.cases.as_slice() else {
            anyhow::bail!("one case was judged, but the report has {}", report.cases.len());
        };

        if result.verdict == Verdict::InternalError {
            code = ExitCode::from(EXIT_INCOMPLETE);
        }
        write(&judged(&id, result, report.isolation)).context("write to standard output")?;
    }

    Ok(code)
}

/// Returns the languages of the programs and of their checkers.
fn languages_needed(lines: &[(InputLine, ComparatorWithChecker)]) -> Vec<Language> {
    let mut languages = BTreeSet::new();
    for (line, (comparator, checker)) in lines {
        languages.insert(line.language);
        if checker.is_some()
            && let Some(language) = comparator.language()
        {
            languages.insert(language);
        }
    }
    languages.into_iter().collect()
}

/// Reads the lines of the input file and loads the checker for each line that specifies one.
fn read(path: &Path) -> anyhow::Result<Vec<(InputLine, ComparatorWithChecker)>> {
    let mut bytes = Vec::new();
    let mut read_all = |source: &mut dyn Read| source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes);
    let (file, read) = if path == Path::new("-") {
        ("standard input".to_owned(), read_all(&mut io::stdin()))
    } else {
        let read = File::open(path).and_then(|mut file| read_all(&mut file));
        (path.display().to_string(), read)
    };
    read.with_context(|| format!("read programs from `{file}`"))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        anyhow::bail!("read programs from `{file}`: expected at most {FILE_BYTES_MAX} bytes");
    }

    let mut checkers = HashMap::new();
    let mut lines = Vec::new();
    for line in parse(&bytes, &file)? {
        let comparison = match &line.rule {
            ComparisonRule::Comparator(comparator) => (*comparator, None),
            ComparisonRule::Checker(named) => checker(named, path, &mut checkers)?,
        };
        lines.push((line, comparison));
    }
    Ok(lines)
}

/// Reads a checker, and caches it for other input lines that use it. If the checker's file is not in the working
/// directory, it is looked up in the directory of `cases`, the input file.
fn checker(
    named: &CheckerFile,
    cases: &Path,
    known: &mut HashMap<CheckerFile, ComparatorWithChecker>,
) -> anyhow::Result<ComparatorWithChecker> {
    if let Some(checker) = known.get(named) {
        return Ok(checker.clone());
    }

    let mut located = named.clone();
    for path in std::iter::once(&mut located.path).chain(&mut located.then_checker) {
        if !path.exists() {
            *path = cases.with_file_name(&*path);
        }
    }

    let doing = format!("read the checker `{}`", named.path.display());
    let (comparator, text) = located.read().map_err(|source| match source.kind() {
        io::ErrorKind::FileTooLarge => anyhow!("{doing}: expected at most {CHECKER_BYTES_MAX} bytes"),
        _ => anyhow!(source).context(doing),
    })?;

    let checker = (comparator, Some(Bytes::from(text)));
    known.insert(named.clone(), checker.clone());
    Ok(checker)
}

fn parse(bytes: &[u8], file: &str) -> anyhow::Result<Vec<InputLine>> {
    let text = decode(bytes).with_context(|| format!("read programs from `{file}`"))?;

    let numbered = text.lines().zip(1..);
    numbered
        .filter(|(text, _)| !text.trim_ascii().is_empty())
        .map(|(text, line)| {
            InputLine::parse(text.as_bytes())
                .map_err(|wrong| anyhow!("read programs from `{file}`, line {line}: {wrong}"))
        })
        .collect()
}

fn evaluation(
    line: InputLine,
    comparison: ComparatorWithChecker,
    start: StartMode,
) -> (serde_json::Value, LoadedEvaluation) {
    let (comparator, checker) = comparison;

    // Identical inputs share one sealed file.
    let tests = Digest::compute(line.input.as_bytes());
    let case = Case {
        tier: Tier::Private,
        input: Bytes::from(line.input),
        expected: Bytes::from(line.expected),
    };

    let work = EvaluateWork {
        execution: Execution {
            start,
            // Do not reuse results, because each line reports its own timings.
            reuse: false,
            ..Execution::default()
        },
        program: Payload::Inline(Bytes::new()),
        language: line.language,
        tests,
        limits: line.limits,
        comparator,
        case_rules: CaseRules::default(),
        statement_rule: None,
        output_chars: OUTPUT_CHARS,
        full_output: false,
        task: line.task.by_digest(),
        usual_packages: Vec::new(),
    };

    let program = Bytes::from(line.source);
    let test_set = Arc::new(TestSet { cases: vec![case] });
    let evaluation = LoadedEvaluation {
        checker,
        harness: line.task.harness().cloned(),
        ..LoadedEvaluation::new(work, program, test_set)
    };
    (line.id, evaluation)
}

fn judged<'a>(id: &'a serde_json::Value, result: &'a CaseResult, isolation: Isolation) -> ResultLine<'a> {
    let assessment = result.assessment.as_ref();

    ResultLine {
        id,
        verdict: result.verdict,
        cpu_ms: result.cpu_ms,
        wall_ms: result.wall_ms,
        memory_bytes: result.memory_bytes,
        exit_code: result.exit_code,
        signal: result.signal,
        stdout_head: first_chars(&result.stdout.head, OUTPUT_CHARS as usize / 2),
        stderr_tail: &result.stderr_tail,
        checker_message: assessment.map(|assessment| assessment.message.as_str()),
        score: assessment.and_then(|assessment| assessment.points()),
        arguments: result.call.as_ref().map(|call| call.arguments.as_str()),
        expected: result.call.as_ref().and_then(|call| call.known_expected()),
        uncopied: result.uncopied.as_deref(),
        isolation,
    }
}

fn write(judged: &ResultLine<'_>) -> io::Result<()> {
    let mut text = serde_json::to_vec(judged)?;
    text.push(b'\n');

    let mut stdout = io::stdout().lock();
    stdout.write_all(&text)?;
    stdout.flush()
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_proto::{Clip, FailedCall};
    use roundhouse_tests::encodings::with_byte_order_marks;

    use super::*;

    #[test]
    fn error_says_which_line_is_invalid() {
        let good = r#"{"id": 1, "language": "python3", "source": "", "input": "", "expected": ""}"#;
        assert_eq!(
            parse(format!("\n{good}\n\n{good}\r\n").as_bytes(), "f")
                .unwrap()
                .len(),
            2
        );
        let error = parse(format!("{good}\n\n{{\"id\": 1}}\n").as_bytes(), "f.jsonl").unwrap_err();
        assert_eq!(
            error.to_string(),
            "read programs from `f.jsonl`, line 3: field `language` is missing: expected a language such as \
             `python3` or `cpp`"
        );
    }

    #[test]
    fn cases_may_have_a_byte_order_mark() {
        let line = r#"{"id": 1, "language": "python3", "source": "", "input": "", "expected": "价"}"#;
        for bytes in with_byte_order_marks(&format!("{line}\r\n{line}\r\n")) {
            let lines = parse(&bytes, "f").unwrap();
            let expected = Vec::from_iter(lines.into_iter().map(|line| line.expected));
            assert_eq!(expected, ["价", "价"]);
        }
    }

    #[test]
    fn missing_file_is_named_in_error() {
        let error = read(Path::new("/nowhere/f.jsonl")).unwrap_err();
        assert_eq!(error.to_string(), "read programs from `/nowhere/f.jsonl`");
    }

    #[test]
    fn checkers_are_loaded_and_validated() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let line = |checker: &str| {
            let comparator = format!("checker:{}", path(checker).display());
            let line = serde_json::json!({
                "id": 1, "language": "python3", "source": "", "input": "", "expected": "", "comparator": comparator
            });
            format!("{line}\n")
        };
        std::fs::write(path("c.py"), "exit(0)").unwrap();
        std::fs::write(path("lines"), line("c.py").repeat(2)).unwrap();
        let lines = read(&path("lines")).unwrap();
        let text = Some(Bytes::from_static(b"exit(0)"));
        assert_eq!(lines.len(), 2);
        for (line, checker) in lines {
            let (_, evaluation) = evaluation(line, checker, StartMode::Fresh);
            let program = Digest::compute(b"exit(0)");
            assert_eq!(evaluation.work.comparator, Comparator::Checker { program });
            assert_eq!(evaluation.checker, text);
        }
        std::fs::write(path("long.py"), vec![b' '; CHECKER_BYTES_MAX + 1]).unwrap();
        for (checker, error) in [
            ("missing.py", ""),
            ("long.py", ": expected at most 1048576 bytes"),
        ] {
            std::fs::write(path("lines"), line(checker)).unwrap();
            let expected = format!("read the checker `{}`{error}", path(checker).display());
            assert_eq!(read(&path("lines")).unwrap_err().to_string(), expected);
        }
    }

    #[test]
    fn result_serializes_to_one_json_line() {
        let mut result = CaseResult {
            case: 0,
            verdict: Verdict::RuntimeError,
            not_run: false,
            cpu_ms: 1,
            wall_ms: 2,
            memory_bytes: 3,
            exit_code: None,
            signal: Some(11),
            stdout: Clip {
                head: "é".repeat(3000),
                ..Clip::default()
            },
            stderr_tail: "a\nb".to_owned(),
            assessment: None,
            call: None,
            uncopied: None,
            is_unofficial: false,
        };
        let id = serde_json::json!("x");
        let text = serde_json::to_string(&judged(&id, &result, Isolation::FullNocg)).unwrap();
        assert_eq!(
            text,
            format!(
                r#"{{"id":"x","verdict":"RE","cpu_ms":1,"wall_ms":2,"memory_bytes":3,"exit_code":null,"signal":11,"stdout_head":"{}","stderr_tail":"a\nb","isolation":"full-nocg"}}"#,
                "é".repeat(2000)
            )
        );
        result.uncopied = Some("a set".to_owned());
        let line = serde_json::json!(judged(&id, &result, Isolation::FullNocg));
        assert_eq!(line["uncopied"], "a set");
        result.uncopied = None;
        for (expected, keys) in [
            ("3", r#""arguments":"1, 2","expected":"3","#),
            ("", r#""arguments":"1, 2","#),
        ] {
            result.call = Some(Box::new(FailedCall {
                arguments: "1, 2".to_owned(),
                expected: expected.to_owned(),
            }));
            let with_call = serde_json::to_string(&judged(&id, &result, Isolation::FullNocg)).unwrap();
            assert_eq!(
                with_call,
                text.replace("\"isolation", &format!("{keys}\"isolation"))
            );
        }
    }
}
