//! The flags for judging, which control how test processes are started and what limits they have.

use std::path::PathBuf;
use std::str::FromStr;

use clap::Args;
use roundhouse_dataset::judging::JudgingChoices;
use roundhouse_proto::checker::CheckerFile;
use roundhouse_proto::comparator::UnknownComparator;
use roundhouse_proto::{Comparator, Execution, Language, StartMode};

use roundhouse_text::limits::{AuditRate, MemoryLimit, TimeLimit};

/// The flags that control how test processes are started and what limits they have.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Judging")]
pub struct JudgingArgs {
    /// How to start the Python process for each test
    ///
    /// `fast` forks an interpreter that has already compiled the program, `natural` forks one that has not loaded it,
    /// and `fresh` starts a new interpreter.
    #[arg(long, value_name = "fast|natural|fresh", default_value = "fast")]
    pub zygote: StartMode,
    /// Percentage of tests to rerun in a slower start mode, to check `--zygote`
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
    /// CPU time limit per test of the final program, such as `500ms` [default: 10s]
    ///
    /// `problem` uses 5 times each problem's own limit, or 10 s if it has none; `problem*3` uses 3 times the limit.
    ///
    /// If this flag is not set, LiveCodeBench tests get 6 s. HumanEval+ and MBPP+ tests get 60 s, or 180 s if they also
    /// run the reference solution.
    #[arg(long, value_name = "LIMIT")]
    pub time_limit: Option<TimeLimit>,
    /// Memory limit per test of the final program, such as `256MiB` [default: 1GiB]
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

impl JudgingArgs {
    /// Returns the settings for starting test processes.
    pub fn execution(&self) -> Execution {
        Execution {
            start: self.zygote,
            audit_per_mille: self.audit_rate.per_mille,
            reuse: !self.no_cache,
        }
    }

    /// Returns the default judging options, with the limits from these flags applied.
    pub fn choices(&self, language: Language) -> JudgingChoices {
        JudgingChoices {
            time_limit: self.time_limit,
            memory_limit: self.memory_limit,
            ..JudgingChoices::usual(language)
        }
    }
}

/// A built-in comparator or a checker file.
#[derive(Clone, Debug, PartialEq)]
pub enum RuleChoice {
    /// A built-in comparator.
    Known(Comparator),
    /// A checker or interactor read from this file.
    Checker(CheckerFile),
}

impl FromStr for RuleChoice {
    type Err = UnknownComparator;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match CheckerFile::parse(text) {
            Some(file) => Ok(Self::Checker(file)),
            None => text.parse().map(Self::Known),
        }
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use clap::Parser;
    use roundhouse_dataset::Benchmark;
    use roundhouse_proto::{Limits, LimitsRule, MemoryRule, TimeRule};

    use super::*;

    #[derive(Debug, Parser)]
    struct TestCli {
        #[command(flatten)]
        judging: JudgingArgs,
    }

    fn args(flags: &str) -> JudgingArgs {
        let words = ["run"].into_iter().chain(flags.split_whitespace());
        TestCli::try_parse_from(words).unwrap().judging
    }

    fn limits_of(args: &JudgingArgs) -> (Limits, LimitsRule) {
        let layout = &Benchmark::named("code_contests").unwrap().layouts()[0];
        let settings = args.choices(Language::Python3).settings(layout);
        (settings.limits, settings.limits_rule)
    }

    #[test]
    fn flag_defaults_match_default_settings() {
        let usual = args("");
        assert_eq!(usual.execution(), Execution::default());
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
        assert_eq!(own.execution(), execution);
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
