//! `coordinator dataset show`: shows the problems in a benchmark or in problem files.

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::Args;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::run::benchmark::{DateWindow, UnusedTests};
use roundhouse_proto::run::category::count_difficulties;
use roundhouse_proto::{Language, Tier};
use serde::Serialize;

use super::prompt::{self, PromptArgs};
use crate::console::count;
use crate::console::messages::{printing, warning};
use crate::console::table::print_json_or;
use crate::spec::benchmark::BenchmarkChoice;
use crate::spec::inputs::load_named;
use roundhouse_dataset::{
    LoadedDataset, ProblemSelection, RowLayout, RowPurpose, UnpackedProblem, UnsupportedRule,
};
use roundhouse_text::number::thousands;
use roundhouse_text::quote::plain;

/// The maximum number of warnings to print. The rest are only counted.
const WARNINGS_SHOWN_MAX: usize = 20;

/// The maximum length of an id in the table, in characters.
const ID_CHARS_MAX: usize = 48;

/// Arguments of `coordinator dataset show`.
#[derive(Debug, Args)]
pub struct ShowArgs {
    /// A built-in benchmark (see `coordinator dataset list`), a benchmark directory, or problem files or a directory of
    /// them
    #[arg(value_name = "BENCHMARK|PATH", required_unless_present_any = ["benchmark", "problems"])]
    pub data: Vec<PathBuf>,
    /// A built-in benchmark or a benchmark directory, as in `coordinator run`
    #[arg(long, value_name = "NAME[:VARIANT]|DIR")]
    pub benchmark: Option<String>,
    /// Problem files or contest packages, or a directory of them, as in `coordinator run`
    #[arg(long, value_name = "PATH", num_args = 1.., conflicts_with = "data")]
    pub problems: Vec<PathBuf>,
    /// Show what a base model receives for the first problem: the prompt, the code that precedes its answer, and
    /// the stop sequences
    #[arg(long, group = "shown_prompt")]
    pub base_prompt: bool,
    /// Show the first messages that a chat model receives for this problem [default: the first problem]
    #[arg(long, value_name = "ID", num_args = 0..=1, group = "shown_prompt")]
    pub prompt: Option<Vec<String>>,
    /// The flags of a run that change what is shown.
    #[command(flatten)]
    pub prompt_flags: PromptArgs,
    /// Print JSON instead of a table
    #[arg(long)]
    pub json: bool,
}

/// Prints the contents of a problems file.
pub fn run(args: &ShowArgs) -> anyhow::Result<()> {
    let (choice, paths) = printing(|messages| {
        BenchmarkChoice::from_arguments(args.benchmark.as_deref(), &args.data, &args.problems, messages)
    })?;
    if args.base_prompt || args.prompt.is_some() {
        // The warnings come last, so that a long prompt does not push them off the screen.
        return printing(|messages| prompt::show(args, choice, paths, messages));
    }

    let (loaded, origin) =
        printing(|messages| load_named(paths, choice.as_ref(), RowPurpose::Score, messages))?;
    let overview = DataSetOverview {
        benchmark: origin.benchmark.name.clone(),
        ..DataSetOverview::compute(&origin.path, &loaded, &origin.window())?
    };
    for warning in overview.warnings.iter().take(WARNINGS_SHOWN_MAX) {
        warning!("{warning}");
    }
    if overview.warnings.len() > WARNINGS_SHOWN_MAX {
        let more = overview.warnings.len() - WARNINGS_SHOWN_MAX;
        warning!("and {more} more");
    }
    print_json_or(args.json, &overview, &overview.table())
}

/// The output of `--json`.
#[derive(Debug, PartialEq, Serialize)]
struct DataSetOverview {
    #[serde(skip_serializing_if = "Option::is_none")]
    benchmark: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    window: Option<DateWindow>,
    file: String,
    files: Vec<String>,
    format: String,
    container: &'static str,
    compression: &'static str,
    sha256: String,
    bytes: u64,
    rows: u32,
    problems: usize,
    problems_without_tests: usize,
    problems_with_time_limit: usize,
    problems_joined: usize,
    /// The easiest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    difficulties: Vec<DifficultyCount>,
    tests: TestCounts,
    test_bytes: u64,
    /// The language of the solutions counted below.
    #[serde(skip)]
    language: Language,
    solutions: usize,
    incorrect_solutions: usize,
    warnings: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unused_tests: Vec<UnusedTests>,
    list: Vec<ProblemRow>,
}

#[derive(Debug, PartialEq, Serialize)]
struct DifficultyCount {
    difficulty: String,
    problems: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
struct TestCounts {
    public: usize,
    private: usize,
    generated: usize,
}

#[derive(Debug, PartialEq, Serialize)]
struct ProblemRow {
    position: u32,
    name: String,
    source_id: String,
    tests: TestCounts,
    test_bytes: u64,
    solutions: usize,
    incorrect_solutions: usize,
    time_limit_ms: Option<u64>,
    memory_limit_bytes: Option<u64>,
    /// The reason why a function task's tests run in the program's process.
    #[serde(skip_serializing_if = "Option::is_none")]
    joined: Option<String>,
}

impl TestCounts {
    fn for_problem(unpacked: &UnpackedProblem, layout: &RowLayout) -> Self {
        let problem = &unpacked.problem;
        let count = |tier| {
            problem
                .tests
                .cases
                .iter()
                .filter(|case| case.tier == tier)
                .count()
        };
        Self {
            public: layout.public_tests(unpacked).cases.len(),
            private: count(Tier::Private),
            generated: count(Tier::Generated),
        }
    }

    fn total(self) -> usize {
        self.public + self.private + self.generated
    }
}

impl DataSetOverview {
    fn compute(file: &str, loaded: &LoadedDataset, window: &ProblemSelection<'_>) -> anyhow::Result<Self> {
        let language = loaded.info.language.unwrap_or(Language::Python3);
        let unsupported = UnsupportedRule {
            are_skipped: true,
            needs_statements: false,
            language: None,
        };
        let (problems, _) =
            printing(|messages| crate::spec::packages::select(loaded, window, unsupported, messages))?;

        let mut list = Vec::new();
        let mut warnings = Vec::new();
        for unpacked in count::shown(
            loaded,
            problems.len(),
            loaded.unpack(problems.iter().copied(), &[language]),
        ) {
            let unpacked = unpacked?;
            warnings.extend(unpacked.warnings().map(|warning| warning.to_string()));
            list.push(line(&unpacked, &loaded.info.layout));
        }
        let unaskable = problems.iter().filter_map(|head| head.statement_warning());
        warnings.extend(unaskable.map(|warning| warning.to_string()));

        let difficulties = count_difficulties(problems.iter().map(|head| head.difficulty()))
            .into_iter()
            .map(|(difficulty, problems)| DifficultyCount {
                difficulty: difficulty.to_owned(),
                problems,
            })
            .collect();

        let sum = |count: fn(&TestCounts) -> usize| list.iter().map(|line| count(&line.tests)).sum();
        let info = &loaded.info;
        Ok(Self {
            benchmark: None,
            window: roundhouse_dataset::window(loaded, window),
            file: file.to_owned(),
            files: loaded.files().map(|file| file.display().to_string()).collect(),
            format: info.layout.format.clone(),
            container: info.container.into(),
            compression: info.compression.into(),
            sha256: info.sha256.to_string(),
            bytes: info.bytes,
            rows: info.rows,
            problems: list.len(),
            problems_without_tests: list.iter().filter(|line| line.tests.total() == 0).count(),
            problems_with_time_limit: list.iter().filter(|line| line.time_limit_ms.is_some()).count(),
            problems_joined: list.iter().filter(|line| line.joined.is_some()).count(),
            difficulties,
            tests: TestCounts {
                public: sum(|tests| tests.public),
                private: sum(|tests| tests.private),
                generated: sum(|tests| tests.generated),
            },
            test_bytes: list.iter().map(|line| line.test_bytes).sum(),
            language,
            solutions: list.iter().map(|line| line.solutions).sum(),
            incorrect_solutions: list.iter().map(|line| line.incorrect_solutions).sum(),
            warnings,
            unused_tests: loaded.unused_tests.clone(),
            list,
        })
    }

    /// Formats the overview as text, escaping control characters in the ids.
    fn table(&self) -> String {
        self.totals_text() + &self.problems_text()
    }

    /// Formats the facts about the whole data set, one per line.
    fn totals_text(&self) -> String {
        let mut out = String::new();
        let mut head = |name: &str, value: String| {
            // Writing to a String cannot fail.
            let _ = writeln!(out, "{name:<15} {value}");
        };

        let compressed = match self.compression {
            "none" => String::new(),
            compression => format!(", {compression}"),
        };
        if let Some(benchmark) = &self.benchmark {
            head("benchmark", plain(benchmark, usize::MAX));
        }
        if let Some(DateWindow { since, until, .. }) = &self.window {
            head("window", format!("{since} to {until}"));
        }
        for file in &self.files {
            head("file", plain(file, usize::MAX));
        }
        head(
            "format",
            format!("{} ({}{compressed})", self.format, self.container),
        );
        head("sha256", self.sha256.clone());
        head("bytes", thousands(self.bytes));
        head("rows", self.rows.to_string());
        head("problems", self.problems.to_string());
        if !self.difficulties.is_empty() {
            let counts: Vec<String> = self
                .difficulties
                .iter()
                .map(|count| format!("{} ({})", plain(&count.difficulty, usize::MAX), count.problems))
                .collect();
            head("difficulties", counts.join(", "));
        }

        let TestCounts {
            public,
            private,
            generated,
        } = self.tests;
        let tiers = format!("public {public}, private {private}, generated {generated}");
        head("tests", format!("{} ({tiers})", self.tests.total()));
        head("test bytes", thousands(self.test_bytes));
        head("without tests", self.problems_without_tests.to_string());
        head("with time limit", self.problems_with_time_limit.to_string());
        if self.problems_joined > 0 {
            let count = self.problems_joined;
            head(
                "joined",
                format!("{count} (their tests run in the program's process)"),
            );
        }

        let solutions = counted(self.solutions, "solution");
        let incorrect = counted(self.incorrect_solutions, "incorrect solution");
        head(self.language.as_str(), format!("{solutions}, {incorrect}"));
        out
    }

    /// Formats the table that has a row for each problem.
    fn problems_text(&self) -> String {
        let ids: Vec<String> = self
            .list
            .iter()
            .map(|line| plain(&line.source_id, ID_CHARS_MAX))
            .collect();
        let width = ids
            .iter()
            .map(|id| id.chars().count())
            .fold("source id".len(), usize::max);

        let mut out = String::new();
        let _ = writeln!(
            out,
            "\n{:>8}  {:<12} {:<width$} {:>6} {:>7} {:>9} {:>9} {:>9} {:>10}",
            "position",
            "name",
            "source id",
            "public",
            "private",
            "generated",
            "solutions",
            "incorrect",
            "time limit",
        );

        for (line, id) in self.list.iter().zip(&ids) {
            let limit = line
                .time_limit_ms
                .map_or_else(|| "-".to_owned(), |limit| format!("{limit} ms"));
            let joined = line.joined.as_ref().map(|reason| format!("  joined: {reason}"));
            let _ = writeln!(
                out,
                "{:>8}  {:<12} {id:<width$} {:>6} {:>7} {:>9} {:>9} {:>9} {limit:>10}{}",
                line.position,
                line.name,
                line.tests.public,
                line.tests.private,
                line.tests.generated,
                line.solutions,
                line.incorrect_solutions,
                joined.unwrap_or_default(),
            );
        }
        out
    }
}

fn line(unpacked: &UnpackedProblem, layout: &RowLayout) -> ProblemRow {
    let problem = &unpacked.problem;
    let test_bytes = problem
        .tests
        .cases
        .iter()
        .map(|case| (case.input.len() + case.expected.len()) as u64)
        .sum();

    ProblemRow {
        position: problem.position,
        name: problem.name(),
        source_id: problem.source_id.clone(),
        tests: TestCounts::for_problem(unpacked, layout),
        test_bytes,
        solutions: problem.solutions.len(),
        incorrect_solutions: problem.incorrect_solutions.len(),
        time_limit_ms: problem.time_limit_ms,
        memory_limit_bytes: problem.memory_limit_bytes,
        joined: unpacked.why_joined(layout),
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    const ROWS: &str = concat!(
        r#"{"name":"1_A. One","description":"d","public_tests":{"input":["1"],"output":["22"]},"generated_tests":{"input":["3","4"],"output":["",""]},"solutions":{"language":[3,2],"solution":["x","y"]},"time_limit":{"seconds":2,"nanos":0}}"#,
        "\n",
        r#"{"name":"\u001b[2J中文","description":"d","public_tests":[]}"#,
    );

    fn overview() -> DataSetOverview {
        let loaded = roundhouse_dataset::load_bytes("dir/p.jsonl", ROWS.as_bytes()).unwrap();
        DataSetOverview::compute("dir", &loaded, &ProblemSelection::default()).unwrap()
    }

    #[test]
    fn table_lists_problems_with_escaped_ids() {
        let overview = overview();
        assert_eq!(
            overview.table(),
            format!(
                "\
file            dir/p.jsonl
format          code_contests (jsonl)
sha256          {}
bytes           {}
rows            2
problems        2
tests           3 (public 1, private 0, generated 2)
test bytes      5
without tests   1
with time limit 1
python3         1 solution, 0 incorrect solutions

position  name         source id   public private generated solutions incorrect time limit
       1  problem_001  1_A. One         1       0         2         1         0    2000 ms
       2  problem_002  \\u{{1b}}[2J中文      0       0         0         0         0          -
",
                overview.sha256,
                ROWS.len()
            )
        );
    }

    #[test]
    fn table_counts_and_explains_joined_tests() {
        let rows = r#"{"task_id":1,"text":"t","test_list":["assert f(1)"]}
                      {"task_id":2,"text":"t","test_list":["assert f(Node(1))"]}"#;
        let loaded = roundhouse_dataset::load_bytes("p.jsonl", rows.as_bytes()).unwrap();
        let table = DataSetOverview::compute("p.jsonl", &loaded, &ProblemSelection::default())
            .unwrap()
            .table();
        let notes = table
            .lines()
            .filter_map(|line| Some(line.split_once("joined")?.1.trim()));
        assert_eq!(
            Vec::from_iter(notes),
            [
                "1 (their tests run in the program's process)",
                ": a test uses `Node`"
            ]
        );
    }

    #[test]
    fn json_includes_warnings_and_unescaped_ids() {
        let json = serde_json::to_value(overview()).unwrap();
        assert_eq!(json["list"][1]["source_id"], "\u{1b}[2J中文");
        assert_eq!(
            json["tests"],
            serde_json::json!({"public": 1, "private": 0, "generated": 2})
        );
        assert_eq!(
            json["warnings"],
            serde_json::json!(["row 2 (`\\u{1b}[2J中文`) has no tests: it counts as FAIL with 0 %"])
        );
    }
}
