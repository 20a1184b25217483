//! The flags that select problems from a data set, shared by `run`, `submit` and `evaluate`.

use clap::Args;
use clap::builder::RangedU64ValueParser;
use jiff::civil::Date;

use crate::request::options::SelectionOptions;

/// The flags that select problems.
#[derive(Clone, Debug, Args)]
pub struct SelectionArgs {
    /// Use only N problems, drawn at random
    ///
    /// Every model gets the same problems, and a larger subset contains every smaller one.
    #[arg(
        long,
        value_name = "N",
        value_parser = RangedU64ValueParser::<usize>::new().range(1..),
        conflicts_with = "limit",
        help_heading = "Problems and samples"
    )]
    pub subset: Option<usize>,
    /// Seed with which `--subset` draws the problems [default: 0]
    #[arg(
        long,
        value_name = "N",
        requires = "subset",
        help_heading = "Problems and samples"
    )]
    pub subset_seed: Option<u64>,
    /// Use only the first N problems, which are often the easiest
    #[arg(long, value_name = "N", help_heading = "Problems and samples")]
    pub limit: Option<usize>,
    /// Use only these problems: ids, names (`problem_007`) or positions
    ///
    /// Separate them with commas. An id is the one that the problem has in the data set.
    #[arg(
        long,
        value_name = "A,B",
        value_delimiter = ',',
        help_heading = "Problems and samples"
    )]
    pub ids: Vec<String>,
    /// Use only problems whose id contains this text
    #[arg(long, value_name = "TEXT", help_heading = "Problems and samples")]
    pub filter: Option<String>,
    /// Use only problems of these difficulties, such as `easy,medium`
    ///
    /// `coordinator dataset show` lists the values that a data set has.
    #[arg(
        long,
        value_name = "A,B",
        value_delimiter = ',',
        help_heading = "Problems and samples"
    )]
    pub difficulty: Vec<String>,
    /// Use only this split of the benchmark
    ///
    /// MBPP has `test` (ids 11 to 510, used in published results), `prompt`, `validation` and `train`.
    #[arg(long, value_name = "SPLIT", help_heading = "Problems and samples")]
    pub split: Option<String>,
    /// Use only problems from contests on or after this date, such as 2024-08-01 (LiveCodeBench)
    #[arg(long, value_name = "DATE", value_parser = date, help_heading = "Problems and samples")]
    pub since: Option<Date>,
    /// Use only problems from contests on or before this date (LiveCodeBench)
    #[arg(long, value_name = "DATE", value_parser = date, help_heading = "Problems and samples")]
    pub until: Option<Date>,
    /// Leave out unsupported contest packages and problems that the language cannot solve, instead of refusing to run
    #[arg(long, help_heading = "Problems and samples")]
    pub skip_unsupported: bool,
}

impl From<SelectionArgs> for SelectionOptions {
    fn from(args: SelectionArgs) -> Self {
        Self {
            subset: args.subset,
            subset_seed: args.subset_seed,
            limit: args.limit,
            ids: args.ids,
            filter: args.filter,
            difficulty: args.difficulty,
            split: args.split,
            since: args.since,
            until: args.until,
            skip_unsupported: args.skip_unsupported,
        }
    }
}

fn date(text: &str) -> Result<Date, String> {
    text.parse()
        .map_err(|_| "expected a date such as `2024-08-01`".to_owned())
}
