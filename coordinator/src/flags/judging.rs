//! The flags for judging, shared by `run`, `submit` and `evaluate`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use roundhouse_proto::{Execution, StartMode, Tier};
use roundhouse_text::limits::{AuditRate, MemoryLimit, TimeLimit};

use crate::request::judging::{JudgingOptions, RuleChoice, TierList};
use crate::request::machine::HostOptions;

/// The flags that choose the tests, their limits, and how their processes start.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Judging")]
pub struct JudgingArgs {
    /// After N timeouts, count a program's remaining tests as timed out; 0 runs every test [default: 3]
    #[arg(long, value_name = "N")]
    pub timeouts_max: Option<u32>,
    /// Accept correct output even if the program exits with a nonzero code
    #[arg(long)]
    pub ignore_exit_status: bool,
    /// Allow different versions of Python or of a compiler within one run
    ///
    /// By default, every program is judged with the same minor version as the first.
    #[arg(long)]
    pub mixed_versions: bool,
    /// Which tests to run: `all`, or any of `public,private,generated`
    #[arg(long, value_name = "TIERS", default_value = "all", value_parser = parse_tiers)]
    pub tests: TierList,
    /// How to compare outputs [default: the benchmark's, or strict for your own rows]
    ///
    /// The built-in rules are code-contests, strict, tokens, lines, exact, float, float:abs=1e-6,rel=1e-6,
    /// unordered-lines and livecodebench. With this flag, the benchmark's checkers and tolerances are not used.
    ///
    /// You can also supply a program in Python, or in C++ with testlib: checker:FILE checks the output, interactor:FILE
    /// talks to the judged program, and interactor:FILE,checker:FILE does both.
    #[arg(long, value_name = "RULE")]
    pub comparator: Option<RuleChoice>,
    /// Judge programs exactly as written, without adding missing imports or a call to `main()`
    ///
    /// Function tasks are always judged the way their benchmark judges them.
    #[arg(long)]
    pub no_patch: bool,
    /// Stop testing a program after its first failed test
    #[arg(long)]
    pub stop_on_first_failure: bool,
    /// How to start the Python process for each test
    ///
    /// `fast` forks an interpreter that has already compiled the program, `natural` forks one that has not loaded it,
    /// and `fresh` starts a new interpreter.
    #[arg(long, value_name = "fast|natural|fresh", default_value = "fast")]
    pub zygote: StartMode,
    /// Percentage of tests to rerun in a new interpreter, to check `--zygote`
    ///
    /// If the verdicts differ, the verdict from a fresh interpreter counts.
    #[arg(
        long,
        value_name = "PERCENT",
        default_value = "1",
        allow_negative_numbers = true
    )]
    pub audit_rate: AuditRate,
    /// Judge identical programs again instead of reusing their verdicts
    #[arg(long)]
    pub no_cache: bool,
    /// CPU time limit per test, such as `500ms` [default: the benchmark's, or 10s]
    ///
    /// `problem` multiplies each problem's own limit by the language's factor, which is 5 for Python. A problem without a
    /// limit gets 10 s. `problem*3` sets the factor to 3.
    ///
    /// If this flag is not set, LiveCodeBench tests get 6 s. On HumanEval+ and MBPP+, a test makes many calls. There the flag
    /// sets the limit of each call, and never lowers that of the test.
    #[arg(long, value_name = "LIMIT")]
    pub time_limit: Option<TimeLimit>,
    /// Memory limit per test, such as `256MiB` [default: the benchmark's, or 1GiB]
    ///
    /// `problem` uses each problem's own limit, but at least 256 MiB, or 1 GiB if it has none.
    ///
    /// If this flag is not set, HumanEval+, MBPP+ and LiveCodeBench tests get 4 GiB.
    #[arg(long, value_name = "LIMIT")]
    pub memory_limit: Option<MemoryLimit>,
    /// Directory of per-problem checkers and interactors
    ///
    /// Name each file after its problem: `ID.py`, `ID.cpp`, `ID.interactor.py` or `ID.interactor.cpp`. For
    /// CodeContests+, put `testlib.h` here too.
    #[arg(long, value_name = "DIR")]
    pub checkers: Option<PathBuf>,
    /// File that lists problems which cannot be judged correctly
    ///
    /// Create it with `coordinator dataset verify --write-quarantine FILE`. These problems still count in Pass@1, and
    /// the pass rate without them is reported too.
    #[arg(long, value_name = "FILE")]
    pub quarantine: Option<PathBuf>,
}

impl From<JudgingArgs> for JudgingOptions {
    fn from(args: JudgingArgs) -> Self {
        Self {
            tests: args.tests,
            comparator: args.comparator,
            no_patch: args.no_patch,
            stop_on_first_failure: args.stop_on_first_failure,
            time_limit: args.time_limit,
            memory_limit: args.memory_limit,
            checkers: args.checkers,
            quarantine: args.quarantine,
            execution: Execution {
                start: args.zygote,
                audit_per_mille: args.audit_rate.per_mille,
                reuse: !args.no_cache,
            },
            timeouts_max: args.timeouts_max,
            ignore_exit_status: args.ignore_exit_status,
            mixed_versions: args.mixed_versions,
        }
    }
}

/// The flags that choose the interpreter and the sandbox of a run on this machine.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Judging")]
pub struct HostArgs {
    /// Python 3 interpreter that runs the programs [default: `python3` on the PATH]
    #[arg(
        long,
        value_name = "PATH",
        env = "ROUNDHOUSE_PYTHON",
        overrides_with = "python"
    )]
    pub python: Option<PathBuf>,
    /// Run programs even if this host supports only a weaker sandbox (isolation `partial`)
    #[arg(long)]
    pub allow_weak_isolation: bool,
    /// Run programs with resource limits but no sandbox (isolation `none`) if this host supports nothing better
    ///
    /// Root may use this only where programs get a user of their own and a system-call filter.
    #[arg(long)]
    pub i_know_this_is_unsafe: bool,
    /// Give Python programs and their tests a private loopback device
    ///
    /// They can then open sockets, but cannot reach this host or any network.
    #[arg(long)]
    pub allow_loopback: bool,
    /// Skip the check of the reference solutions that some benchmarks run first
    #[arg(long)]
    pub skip_references: bool,
}

impl From<HostArgs> for HostOptions {
    fn from(args: HostArgs) -> Self {
        Self {
            python: args.python,
            allow_weak_isolation: args.allow_weak_isolation,
            i_know_this_is_unsafe: args.i_know_this_is_unsafe,
            allow_loopback: args.allow_loopback,
            skip_references: args.skip_references,
        }
    }
}

fn parse_tiers(text: &str) -> Result<TierList, String> {
    if text == "all" {
        return Ok(TierList::default());
    }

    let parse = |word: &str| {
        word.parse().map_err(|_| {
            format!("unknown group of tests `{word}`; expected `all`, or some of `public,private,generated`")
        })
    };
    let tiers: BTreeSet<Tier> = text.split(',').map(parse).collect::<Result<_, _>>()?;
    Ok(TierList(tiers.into_iter().collect()))
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use clap::Parser;
    use roundhouse_dataset::Benchmark;
    use roundhouse_proto::checker::CheckerFile;
    use roundhouse_proto::comparator::UnknownComparator;
    use roundhouse_proto::{Comparator, Language, Limits, LimitsRule, MemoryRule, TimeRule};
    use strum::VariantArray as _;

    use super::*;

    #[derive(Debug, Parser)]
    struct TestCli {
        #[command(flatten)]
        judging: JudgingArgs,
    }

    fn args(flags: &str) -> JudgingOptions {
        let words = ["run"].into_iter().chain(flags.split_whitespace());
        TestCli::try_parse_from(words).unwrap().judging.into()
    }

    fn limits_of(args: &JudgingOptions) -> (Limits, LimitsRule) {
        let layout = &Benchmark::named("code_contests").unwrap().layouts()[0];
        let settings = args.choices(Language::Python3).settings(layout);
        (settings.limits, settings.limits_rule)
    }

    #[test]
    fn flag_defaults_match_default_settings() {
        let usual = args("");
        assert_eq!(usual.execution, Execution::default());
        let limits = (Limits::default(), LimitsRule::default());
        assert_eq!(limits_of(&usual), limits);
        assert_eq!(usual.quarantine, None);
    }

    #[test]
    fn flags_are_converted_to_settings() {
        let own =
            args("--zygote natural --audit-rate 2.5 --no-cache --time-limit problem --memory-limit problem");
        let execution = Execution {
            start: StartMode::Natural,
            audit_per_mille: 25,
            reuse: false,
        };
        assert_eq!(own.execution, execution);
        let rule = LimitsRule {
            time: TimeRule::Problem {
                factor_per_mille: 5_000,
            },
            memory: MemoryRule::Problem {
                floor_bytes: 256 << 20,
            },
        };
        assert_eq!(limits_of(&own), (Limits::default(), rule));

        let fixed = limits_of(&args("--time-limit 500ms --memory-limit 64MiB"));
        let limits = Limits {
            cpu_ms: 500,
            wall_ms: 5_500,
            memory_bytes: 64 << 20,
            ..Limits::default()
        };
        assert_eq!(fixed, (limits, LimitsRule::default()));
    }

    #[test]
    fn tiers_are_sorted_and_validated() {
        assert_eq!(parse_tiers("all"), Ok(TierList(Tier::VARIANTS.to_vec())));
        assert_eq!(
            parse_tiers("private,public,private"),
            Ok(TierList(vec![Tier::Public, Tier::Private]))
        );
        let error = "unknown group of tests `hidden`; expected `all`, or some of `public,private,generated`";
        assert_eq!(parse_tiers("public,hidden"), Err(error.to_owned()));
        assert!(parse_tiers("").is_err());
    }

    #[test]
    fn negative_number_is_parsed_as_flag_value() {
        let refused = TestCli::try_parse_from(["run", "--audit-rate", "-1"]).unwrap_err();
        assert_eq!(refused.kind(), clap::error::ErrorKind::ValueValidation);
    }

    #[test]
    fn comparator_flag_accepts_built_in_name_or_file() {
        let known = |text: &str| text.parse::<RuleChoice>();
        assert_eq!(
            known("unordered-lines"),
            Ok(RuleChoice::Known(Comparator::UnorderedLines))
        );
        let file = CheckerFile::new(roundhouse_proto::checker::CheckerKind::Checker, "a:b.py");
        assert_eq!(known("checker:a:b.py"), Ok(RuleChoice::Checker(file)));
        for text in ["checker:", "checker", "token"] {
            assert_eq!(known(text), Err(UnknownComparator(text.to_owned())));
        }
    }
}
