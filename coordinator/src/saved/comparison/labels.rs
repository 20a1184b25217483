//! Finds the runs that the values of `--label` name.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use roundhouse_results::analysis::score_table::ScoreTable;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};
use roundhouse_text::quote::plain;

use super::shown;
use crate::console::exit_code::{WithHint as _, usage};
use crate::run_search::one_run;
use crate::saved::runs::RunPath;

/// Returns the labels, by the indices of their `runs`. `keys` identify the same runs in `table`.
pub(crate) fn resolve(
    values: &[String],
    runs: &[PathBuf],
    keys: &[String],
    table: &ScoreTable,
) -> anyhow::Result<BTreeMap<usize, String>> {
    let with_method = |name: &str| {
        (0..keys.len())
            .filter(|&run| table.has_method_label(&keys[run], name))
            .collect()
    };

    let mut labels = BTreeMap::new();
    for given in values {
        let (named, text) = parse(given, runs, with_method)?;
        for run in named {
            if labels.insert(run, text.clone()).is_some() {
                return Err(usage(format!("`{}` has two labels", shown(&runs[run]))));
            }
        }
    }
    Ok(labels)
}

/// Labels the rows of the table of `runs`.
pub(crate) fn apply(values: &[String], table: &mut ScoreTable, runs: &[RunPath]) -> anyhow::Result<()> {
    let paths: Vec<PathBuf> = runs.iter().map(|run| run.path.clone()).collect();
    let keys: Vec<String> = runs.iter().map(|run| run.key.clone()).collect();
    let labels = resolve(values, &paths, &keys, table)?;

    for (&run, text) in &labels {
        table
            .set_label(&runs[run].key, text)
            .map_err(|error| usage(format!("cannot label `{}`: {error}", shown(&paths[run]))))?;
    }
    Ok(())
}

/// Both a path and a label may have `=`, so this takes the first one that follows the name of a run or of a method.
fn parse(
    given: &str,
    runs: &[PathBuf],
    with_method: impl Fn(&str) -> Vec<usize>,
) -> anyhow::Result<(Vec<usize>, String)> {
    let flag = format!("`--label {}`", plain(given, NAME_CHARS_MAX));

    for (sign, _) in given.match_indices('=') {
        let text = one_line(given[sign + 1..].trim(), NAME_CHARS_MAX);
        let name = &given[..sign];
        let of_method = with_method(name);
        let mut named = runs_named(name, runs);
        if named.is_empty()
            && of_method.is_empty()
            && let Ok(run) = one_run(Path::new(name))
        {
            named = runs_named(&run.to_string_lossy(), runs);
        }

        match named[..] {
            [] if of_method.is_empty() => {}
            _ if text.is_empty() => return Err(usage(format!("{flag} has no text"))),
            [run] => return Ok((vec![run], text)),
            [first, second, ..] if of_method.is_empty() => {
                let [first, second] = [first, second].map(|run| shown(&runs[run]));
                let error = usage(format!("{flag} fits both `{first}` and `{second}`"));
                return Err(error.hint("give the whole path of one run"));
            }
            _ => return Ok((of_method, text)),
        }
    }

    let example = runs.first().map(|run| shown(run)).unwrap_or_default();
    Err(usage(format!("{flag} names none of these runs"))
        .hint(format!("write it like `--label '{example}=Ours'`")))
}

fn runs_named(name: &str, runs: &[PathBuf]) -> Vec<usize> {
    if let Ok(real) = Path::new(name).canonicalize()
        && let Some(run) = runs
            .iter()
            .position(|run| run.canonicalize().is_ok_and(|run| run == real))
    {
        return vec![run];
    }

    let has_ending = |run: &usize| runs[*run].to_string_lossy().trim_end_matches('/').ends_with(name);
    (0..runs.len())
        .filter(|run| !name.is_empty() && has_ending(run))
        .collect()
}
