//! Selects a run's problems according to `--ids`, `--split`, `--since`, `--until`, `--filter`, `--difficulty`,
//! `--subset` and `--limit`.

mod split;
mod supported;

use std::collections::{HashMap, HashSet};
use std::ops::RangeInclusive;

use jiff::civil::Date;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::run::benchmark::DateWindow;
use roundhouse_proto::run::category::count_difficulties;
use roundhouse_proto::{Digest, Language};

pub use self::split::check_split;
use self::split::retain_split;
pub use self::supported::{SupportedProblems, UnsupportedRule, select_supported};
use super::error::{RowError, joined, listed};
use super::{LoadedDataset, ProblemHead};
use roundhouse_text::quote::quoted;

/// The maximum number of suggestions for an unknown id.
const SUGGESTIONS_MAX: usize = 3;

/// The maximum number of comma-separated pieces to rejoin into one id, since an id can contain commas.
const PIECES_MAX: usize = 16;

/// The number of leading characters compared when searching for similar ids.
const COMPARED_CHARS_MAX: usize = 64;

/// Selection criteria; the default selects all problems.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProblemSelection<'a> {
    /// The maximum number of problems, applied after all other criteria.
    pub limit: Option<usize>,
    /// If set, the problems that `limit` keeps are drawn at random with this seed, instead of being the first ones.
    pub seed: Option<u64>,
    /// The value of `--ids`, split at commas. Each piece is looked up as a data set id, then as a name like
    /// `problem_007`, then as a position. An empty list selects all problems.
    pub ids: &'a [String],
    /// A substring that the id must contain, ignoring case.
    pub filter: Option<&'a str>,
    /// The difficulties to keep, ignoring case. An empty list selects all problems.
    pub difficulties: &'a [String],
    /// The name of one of the benchmark's splits.
    pub split: Option<&'a str>,
    /// The earliest contest date, inclusive.
    pub since: Option<Date>,
    /// The latest contest date, inclusive.
    pub until: Option<Date>,
}

impl ProblemSelection<'_> {
    /// Returns the range of contest dates that the selection allows.
    fn days(&self) -> RangeInclusive<Date> {
        self.since.unwrap_or(Date::MIN)..=self.until.unwrap_or(Date::MAX)
    }
}

/// The selection is invalid or empty.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum SelectionError {
    /// Some ids are unknown. Each is listed with similar known ids.
    #[error("no problem is called {}", unknown(ids))]
    UnknownIds {
        ids: Vec<(String, Vec<String>)>,
        positions: (u32, u32),
    },
    /// The user specified `--limit 0`.
    #[error("`--limit 0` leaves no problem")]
    LimitZero,
    /// No problem matches `--filter`.
    #[error(
        "searched {}, but none has {} in its id (`--filter`)",
        counted(candidates, "problem"),
        quoted(filter)
    )]
    Filtered { filter: String, candidates: usize },
    /// No problem of the data set has this difficulty.
    #[error("no problem has the difficulty {} (`--difficulty`)", quoted(difficulty))]
    UnknownDifficulty { difficulty: String, known: Vec<String> },
    /// The other criteria leave no problem with the difficulties.
    #[error(
        "searched {}, but none has such a difficulty (`--difficulty`)",
        counted(candidates, "problem")
    )]
    OtherDifficulties { candidates: usize },
    /// The benchmark has no such split.
    #[error("{title} has no split {} (`--split`)", quoted(split))]
    UnknownSplit {
        title: String,
        split: String,
        known: Vec<String>,
        /// The variants of the benchmark that the user named, as `--benchmark` takes them.
        variants: Vec<String>,
    },
    /// What the benchmark's authors call a split is a variant here.
    #[error(
        "{} is a variant of `{benchmark}`, and `--split` cannot choose a variant",
        quoted(split)
    )]
    SplitIsVariant { benchmark: String, split: String },
    /// No problem's id is in the split's range.
    #[error(
        "searched {}, but none has an id from {} to {} (`--split`)",
        counted(candidates, "problem"),
        ids.start(),
        ids.end()
    )]
    NotInSplit {
        ids: RangeInclusive<u32>,
        candidates: usize,
    },
    /// The split has none of the problems that `--ids` names.
    #[error("none of the problems of `--ids` is in the split {}", quoted(split))]
    IdsOutsideSplit { split: String },
    /// The user specified `--since` or `--until`, but the data set has no dates.
    #[error("`--since` and `--until` need the dates of contests, and these problems have none")]
    NoDates,
    /// A date range applies, but a problem's date is unreadable.
    #[error("cannot tell whether problem {} is in the range of dates: {why}", quoted(id))]
    UnreadableDate { id: String, why: Box<RowError> },
    /// No problem has a contest date in the given range.
    #[error(
        "searched {}, but none is from a contest {}",
        counted(candidates, "problem"),
        between(*since, *until)
    )]
    NoContest {
        since: Option<Date>,
        until: Option<Date>,
        candidates: usize,
    },
    /// Some problems cannot be judged. Each id is listed with the reason.
    #[error("{} of {} cannot be used:{}", problems.len(), counted(candidates, "problem"), supported::reasons(problems))]
    Unsupported {
        problems: Vec<(String, String)>,
        candidates: usize,
        /// The language that most of them take, if some exclude the run's.
        better_language: Option<Language>,
    },
    /// The data set is empty.
    #[error("there are no problems to select from")]
    NoProblems,
}

impl SelectionError {
    /// Suggests a next step to the user.
    pub fn hint(&self) -> Option<String> {
        let hint: &str = match self {
            Self::UnknownIds {
                positions: (first, last),
                ..
            } => &format!(
                "`--ids` takes ids of the data set, names like `problem_007`, or positions from {first} to {last}; \
                 `coordinator dataset show FILE` lists them"
            ),
            Self::Filtered { .. } => "`coordinator dataset show FILE` lists the ids",
            Self::IdsOutsideSplit { .. } => "leave out `--ids` or `--split`",
            Self::LimitZero => "leave `--limit` out for all problems",
            Self::UnknownSplit { known, .. } if !known.is_empty() => {
                &format!("its splits are {}", joined(known, ", "))
            }
            Self::UnknownSplit { variants, .. } if variants.len() > 1 => &format!(
                "leave out `--split`, and choose a variant with `--benchmark`: {}",
                listed(variants)
            ),
            Self::SplitIsVariant { benchmark, split } => &format!(
                "leave out `--split`, and write `--benchmark {benchmark}:{split}`; that reads the variant's own files, \
                 unless `--problems` names others"
            ),
            Self::UnknownDifficulty { known, .. } if !known.is_empty() => {
                &format!("the difficulties are {}", joined(known, ", "))
            }
            Self::UnknownDifficulty { .. } => {
                "these problems have no difficulties; `--ids` and `--filter` choose problems of any data set"
            }
            Self::OtherDifficulties { .. } => {
                "leave out `--difficulty`, or the other flags that choose problems"
            }
            Self::NoDates | Self::UnknownSplit { .. } => {
                "`--ids` and `--filter` choose problems of any data set"
            }
            Self::NotInSplit { .. } | Self::NoContest { .. } => {
                "`coordinator dataset show FILE` lists the problems"
            }
            Self::UnreadableDate { .. } => "correct the row or remove it",
            Self::Unsupported {
                problems,
                candidates,
                better_language: Some(language),
            } => {
                let or_skip = if problems.len() < *candidates {
                    ", or add `--skip-unsupported` to use the other problems"
                } else {
                    ""
                };
                &format!("choose another language, as with `--language {language}`{or_skip}")
            }
            Self::Unsupported {
                problems, candidates, ..
            } if problems.len() < *candidates => "to use the other problems, add `--skip-unsupported`",
            Self::NoProblems | Self::Unsupported { .. } => return None,
        };
        Some(hint.to_owned())
    }
}

/// Returns the selected problems in data set order, with their original positions.
///
/// # Errors
/// Fails if an id is unknown, the data set does not support a criterion, or no problem matches.
pub fn select<'p>(
    loaded: &'p LoadedDataset,
    selection: &ProblemSelection<'_>,
) -> Result<Vec<&'p ProblemHead>, SelectionError> {
    let problems = &loaded.problems;
    if problems.is_empty() {
        return Err(SelectionError::NoProblems);
    }
    if selection.limit == Some(0) {
        return Err(SelectionError::LimitZero);
    }

    let mut selected: Vec<&ProblemHead> = problems.iter().collect();
    if !selection.ids.is_empty() {
        let wanted = positions_of(problems, selection.ids)?;
        selected.retain(|problem| wanted.contains(&problem.position));
    }
    if let Some(split) = selection.split {
        retain_split(&mut selected, loaded, split)?;
    }
    if selection.since.is_some() || selection.until.is_some() {
        check_dates(&selected, problems)?;
        retain_dates(&mut selected, selection)?;
    }
    if let Some(filter) = selection.filter {
        retain_matching(&mut selected, filter)?;
    }
    if !selection.difficulties.is_empty() {
        retain_difficulties(&mut selected, problems, selection.difficulties)?;
    }

    Ok(limited(selected, selection))
}

/// Checks that the dates of the selected problems are readable, and that the data set has any.
fn check_dates(selected: &[&ProblemHead], problems: &[ProblemHead]) -> Result<(), SelectionError> {
    for problem in selected {
        if let Some(why) = problem.date_error.clone() {
            let id = problem.source_id.clone();
            return Err(SelectionError::UnreadableDate { id, why });
        }
    }

    if problems.iter().all(|problem| problem.date.is_none()) {
        return Err(SelectionError::NoDates);
    }
    Ok(())
}

/// Applies `--since` and `--until`.
fn retain_dates(
    selected: &mut Vec<&ProblemHead>,
    selection: &ProblemSelection<'_>,
) -> Result<(), SelectionError> {
    let candidates = selected.len();
    selected.retain(|problem| problem.date.is_some_and(|date| selection.days().contains(&date)));

    if selected.is_empty() {
        return Err(SelectionError::NoContest {
            since: selection.since,
            until: selection.until,
            candidates,
        });
    }
    Ok(())
}

/// Applies `--filter`.
fn retain_matching(selected: &mut Vec<&ProblemHead>, filter: &str) -> Result<(), SelectionError> {
    let candidates = selected.len();
    let needle = filter.to_lowercase();
    selected.retain(|problem| problem.source_id.to_lowercase().contains(&needle));

    if selected.is_empty() {
        return Err(SelectionError::Filtered {
            filter: filter.to_owned(),
            candidates,
        });
    }
    Ok(())
}

/// Applies `--difficulty`. Each value must occur among all `problems`, so that a mistyped one is never ignored.
fn retain_difficulties(
    selected: &mut Vec<&ProblemHead>,
    problems: &[ProblemHead],
    difficulties: &[String],
) -> Result<(), SelectionError> {
    let known = count_difficulties(problems.iter().map(ProblemHead::difficulty));

    let mut wanted = Vec::new();
    for difficulty in difficulties {
        let lower = difficulty.trim().to_lowercase();
        if known.iter().all(|(name, _)| name.to_lowercase() != lower) {
            return Err(SelectionError::UnknownDifficulty {
                difficulty: difficulty.clone(),
                known: known.iter().map(|(name, _)| (*name).to_owned()).collect(),
            });
        }
        wanted.push(lower);
    }

    let candidates = selected.len();
    selected.retain(|problem| wanted.contains(&problem.difficulty().to_lowercase()));
    if selected.is_empty() {
        return Err(SelectionError::OtherDifficulties { candidates });
    }
    Ok(())
}

/// Applies the selection's limit.
fn limited<'p>(mut selected: Vec<&'p ProblemHead>, selection: &ProblemSelection<'_>) -> Vec<&'p ProblemHead> {
    if let Some(seed) = selection.seed {
        // The order depends only on the seed and the ids, so a larger subset contains every smaller one.
        selected.sort_by_cached_key(|problem| {
            Digest::compute(format!("{seed} {}", problem.source_id).as_bytes())
        });
    }
    selected.truncate(selection.limit.unwrap_or(usize::MAX));
    selected.sort_by_key(|problem| problem.position);
    selected
}

/// Returns the selection's date range. A missing bound defaults to the date of the first or last contest. Returns
/// `None` if no problem's date is in the range.
pub fn window(loaded: &LoadedDataset, selection: &ProblemSelection<'_>) -> Option<DateWindow> {
    let dates = loaded.problems.iter().filter_map(|problem| problem.date);
    let dates = dates.filter(|date| selection.days().contains(date));
    let first = dates.clone().min()?;
    let last = dates.clone().max()?;

    Some(DateWindow {
        since: selection.since.unwrap_or(first).to_string(),
        until: selection.until.unwrap_or(last).to_string(),
        problems: dates.count(),
    })
}

fn positions_of(problems: &[ProblemHead], pieces: &[String]) -> Result<HashSet<u32>, SelectionError> {
    let by_id: HashMap<&str, u32> = problems
        .iter()
        .map(|problem| (problem.source_id.as_str(), problem.position))
        .collect();
    let known: HashSet<u32> = problems.iter().map(|problem| problem.position).collect();
    let find = |id: &str| {
        let id = id.trim();
        let number = id.trim_prefix("problem_");
        by_id
            .get(id)
            .copied()
            .or_else(|| number.parse().ok().filter(|position| known.contains(position)))
    };

    let mut positions = HashSet::new();
    let mut unknown = Vec::new();
    let mut rest = pieces;
    while let Some(piece) = rest.first().map(|piece| piece.trim()) {
        // An id may contain commas, and then consists of several pieces.
        let shortest_match = (1..=rest.len().min(PIECES_MAX)).find_map(|piece_count| {
            let position = find(&rest[..piece_count].join(","))?;
            Some((position, piece_count))
        });

        if let Some((position, piece_count)) = shortest_match {
            positions.insert(position);
            rest = &rest[piece_count..];
        } else {
            if !piece.is_empty() {
                unknown.push((piece.to_owned(), near(problems, piece)));
            }
            rest = &rest[1..];
        }
    }
    if unknown.is_empty() && !positions.is_empty() {
        return Ok(positions);
    }

    if unknown.is_empty() {
        unknown.push((String::new(), Vec::new()));
    }
    let first = known.iter().min().copied().unwrap_or(0);
    let last = known.iter().max().copied().unwrap_or(0);
    Err(SelectionError::UnknownIds {
        ids: unknown,
        positions: (first, last),
    })
}

/// Returns the ids most similar to `id`. Ids that contain it come first, followed by ids within a small edit distance.
fn near(problems: &[ProblemHead], id: &str) -> Vec<String> {
    let id = id.to_lowercase();
    let distance_max = id.chars().count() / 3;

    let mut similar = Vec::new();
    for problem in problems {
        let candidate = problem.source_id.to_lowercase();
        let distance = if candidate.contains(&id) {
            0
        } else {
            distance(&id, &candidate)
        };
        if distance <= distance_max {
            similar.push((distance, problem));
        }
    }

    similar.sort_by_key(|(distance, problem)| (*distance, problem.position));
    similar
        .into_iter()
        .take(SUGGESTIONS_MAX)
        .map(|(_, problem)| problem.source_id.clone())
        .collect()
}

/// Returns the Levenshtein distance between the first [`COMPARED_CHARS_MAX`] characters of each string.
fn distance(left: &str, right: &str) -> usize {
    let left: String = left.chars().take(COMPARED_CHARS_MAX).collect();
    let right: String = right.chars().take(COMPARED_CHARS_MAX).collect();
    strsim::levenshtein(&left, &right)
}

fn between(since: Option<Date>, until: Option<Date>) -> String {
    let since = since.map(|since| format!("since {since} (`--since`)"));
    let until = until.map(|until| format!("until {until} (`--until`)"));
    let bounds: Vec<String> = since.into_iter().chain(until).collect();
    bounds.join(" and ")
}

fn unknown(ids: &[(String, Vec<String>)]) -> String {
    let mut descriptions = Vec::new();
    for (id, similar) in ids {
        if similar.is_empty() {
            descriptions.push(quoted(id));
        } else {
            descriptions.push(format!("{} (near it: {})", quoted(id), joined(similar, ", ")));
        }
    }
    descriptions.join(" or ")
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;
    use crate::Benchmark;

    fn loaded(benchmark: &str, ids: &[&str], dates: &[&str]) -> LoadedDataset {
        let mut loaded = crate::bundled::load().unwrap();
        loaded.info.layout = Benchmark::named(benchmark).unwrap().layouts()[0].clone();
        loaded.problems = (1..)
            .zip(ids)
            .map(|(position, id)| problem(position, id))
            .collect();
        for (problem, date) in loaded.problems.iter_mut().zip(dates) {
            problem.date = Some(date.parse().unwrap());
        }
        loaded
    }

    fn problem(position: u32, id: &str) -> ProblemHead {
        ProblemHead {
            position,
            source_id: id.to_owned(),
            ..ProblemHead::default()
        }
    }

    /// Returns a data set whose problem positions are not consecutive.
    fn problems() -> LoadedDataset {
        let ids = [
            "1575_A. Another Sorting Problem",
            "7",
            "Work, Work, Work",
            "1580_A. Portal",
        ];
        let problems = ids
            .iter()
            .zip([1, 2, 3, 5])
            .map(|(id, position)| problem(position, id));
        let mut loaded = loaded("code_contests", &[], &[]);
        loaded.problems = problems.collect();
        loaded
    }

    fn positions(
        limit: Option<usize>,
        ids: &[&str],
        filter: Option<&str>,
    ) -> Result<Vec<u32>, SelectionError> {
        let ids: Vec<String> = ids.iter().map(|id| (*id).to_owned()).collect();
        let selection = ProblemSelection {
            limit,
            ids: &ids,
            filter,
            ..ProblemSelection::default()
        };
        chosen(&problems(), &selection)
    }

    fn chosen(loaded: &LoadedDataset, selection: &ProblemSelection<'_>) -> Result<Vec<u32>, SelectionError> {
        select(loaded, selection).map(|found| found.iter().map(|problem| problem.position).collect())
    }

    #[test]
    fn mbpp_split_selects_id_range() {
        let test = ProblemSelection {
            split: Some("test"),
            ..ProblemSelection::default()
        };
        let ids = ["10", "11", "510", "511", "Mbpp/20"];
        assert_eq!(chosen(&loaded("mbpp", &ids, &[]), &test), Ok(vec![2, 3, 5]));
        let none = chosen(&loaded("mbpp+", &["Mbpp/601"], &[]), &test).unwrap_err();
        assert_eq!(
            none.to_string(),
            "searched 1 problem, but none has an id from 11 to 510 (`--split`)"
        );
        let dev = ProblemSelection {
            split: Some("dev"),
            ..test
        };
        let other = chosen(&loaded("humaneval", &["HumanEval/11"], &[]), &dev).unwrap_err();
        assert_eq!(other.to_string(), "HumanEval has no split `dev` (`--split`)");
    }

    #[test]
    fn date_range_is_inclusive() {
        let dated = loaded(
            "livecodebench",
            &["a", "b", "c"],
            &["2023-05-13", "2024-01-01", "2024-08-31"],
        );
        let between = |since: &str, until: &str| {
            let selection = ProblemSelection {
                since: since.parse().ok(),
                until: until.parse().ok(),
                ..ProblemSelection::default()
            };
            chosen(&dated, &selection)
        };
        assert_eq!(between("2024-01-01", "2024-08-31"), Ok(vec![2, 3]));
        assert_eq!(between("", "2024-01-01"), Ok(vec![1, 2]));
        assert_eq!(
            between("2025-01-01", "").unwrap_err().to_string(),
            "searched 3 problems, but none is from a contest since 2025-01-01 (`--since`)"
        );
        let since = ProblemSelection {
            since: "2024-01-01".parse().ok(),
            ..ProblemSelection::default()
        };
        assert_eq!(chosen(&problems(), &since), Err(SelectionError::NoDates));
    }

    #[test]
    fn problems_are_selected_by_id_name_or_position() {
        assert_eq!(positions(None, &[], None), Ok(vec![1, 2, 3, 5]));
        assert_eq!(
            positions(None, &["1580_A. Portal", "problem_001", " 3 "], None),
            Ok(vec![1, 3, 5])
        );
        assert_eq!(positions(None, &["3", "3", "problem_3"], None), Ok(vec![3]));
    }

    #[test]
    fn source_ids_take_precedence_and_may_contain_commas() {
        assert_eq!(positions(None, &["7"], None), Ok(vec![2]));
        assert_eq!(
            positions(None, &["Work", " Work", " Work", "5"], None),
            Ok(vec![3, 5])
        );
    }

    #[test]
    fn filter_ignores_case_and_applies_before_limit() {
        assert_eq!(positions(None, &[], Some("_a. ")), Ok(vec![1, 5]));
        assert_eq!(positions(Some(1), &["5", "2"], Some("PORTAL")), Ok(vec![5]));
        assert_eq!(positions(Some(9), &[], None), Ok(vec![1, 2, 3, 5]));
    }

    #[test]
    fn unknown_ids_are_listed_with_suggestions() {
        let error = positions(
            None,
            &["1580_A", "2", "1575_A. Another Sortng ProblemHead", "4", "99"],
            None,
        )
        .unwrap_err();
        assert_eq!(
            error.to_string(),
            "no problem is called `1580_A` (near it: `1580_A. Portal`) or `1575_A. Another Sortng ProblemHead` \
             (near it: `1575_A. Another Sorting Problem`) or `4` or `99`"
        );
        assert!(error.hint().unwrap().contains("positions from 1 to 5"));
    }

    #[test]
    fn error_explains_why_selection_is_empty() {
        assert_eq!(positions(Some(0), &[], None), Err(SelectionError::LimitZero));
        assert_eq!(
            positions(None, &["7"], Some("portal")).unwrap_err().to_string(),
            "searched 1 problem, but none has `portal` in its id (`--filter`)"
        );
        assert!(matches!(
            positions(None, &["", " "], None),
            Err(SelectionError::UnknownIds { .. })
        ));
        let empty = loaded("apps", &[], &[]);
        assert_eq!(
            chosen(&empty, &ProblemSelection::default()),
            Err(SelectionError::NoProblems)
        );
    }
}
