//! Names each of several samples files by the part of its path that tells it from the others.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use crate::console::exit_code::usage;
use crate::saved::comparison::shown;

/// The endings that a name leaves out, in the order in which they are removed.
const ENDINGS: [&str; 4] = [".gz", ".zst", ".jsonl", ".json"];

/// Returns a different name for each path, such as `direct` for `m/direct.jsonl` beside `m/plan.jsonl`.
///
/// # Errors
/// Fails if a file does not exist, or is named twice.
pub(super) fn distinct_names(paths: &[PathBuf]) -> anyhow::Result<Vec<String>> {
    let mut seen = BTreeSet::new();
    let mut absolute = Vec::new();
    for path in paths {
        let real = path
            .canonicalize()
            .with_context(|| format!("read `{}`", shown(path)))?;
        if !seen.insert(real) {
            return Err(usage(format!("`--samples` names `{}` twice", shown(path))));
        }
        absolute.push(std::path::absolute(path)?);
    }
    Ok(shortest_names(&absolute))
}

fn shortest_names(paths: &[PathBuf]) -> Vec<String> {
    let parts_of = |path: &Path| -> Vec<String> {
        path.iter()
            .map(|part| part.to_string_lossy().into_owned())
            .collect()
    };
    let mut all: Vec<Vec<String>> = paths.iter().map(|path| parts_of(path)).collect();

    let have_same = |all: &[Vec<String>], end: fn(&[String]) -> Option<&String>| {
        all.iter()
            .all(|parts| parts.len() > 1 && end(parts) == end(&all[0]))
    };
    while have_same(&all, <[String]>::first) {
        for parts in &mut all {
            parts.remove(0);
        }
    }
    while have_same(&all, <[String]>::last) {
        for parts in &mut all {
            parts.pop();
        }
    }

    let full_names: Vec<String> = all.iter().map(|parts| parts.join("/")).collect();
    let short_names: Vec<&str> = full_names.iter().map(|name| without_ending(name)).collect();
    let distinct: BTreeSet<&&str> = short_names.iter().filter(|name| !name.is_empty()).collect();
    if distinct.len() < paths.len() {
        return full_names;
    }
    short_names.into_iter().map(str::to_owned).collect()
}

fn without_ending(name: &str) -> &str {
    ENDINGS.iter().fold(name, |name, ending| name.trim_suffix(ending))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_the_part_that_differs() {
        for (paths, names) in [
            (["/a/direct.jsonl", "/a/plan.json.gz"], ["direct", "plan"]),
            (
                ["/a/direct/samples.jsonl", "/a/plan/samples.jsonl"],
                ["direct", "plan"],
            ),
            (["/a/x/direct.jsonl", "/a/y/plan.jsonl"], ["x/direct", "y/plan"]),
            (["/a/gpt-4.1", "/a/gpt-4.5"], ["gpt-4.1", "gpt-4.5"]),
            (["/a/s.json", "/a/s.jsonl"], ["s.json", "s.jsonl"]),
            (["/a/s.jsonl", "/a/new/s.jsonl"], ["s", "new/s"]),
        ] {
            assert_eq!(shortest_names(&paths.map(PathBuf::from)), names);
        }
    }
}
