//! Leaves out or refuses the selected problems that a run cannot judge.

use std::collections::BTreeMap;

use roundhouse_proto::Language;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};
use roundhouse_text::quote::quoted;

use super::{ProblemSelection, SelectionError, limited, select};
use crate::judging::language_refusal;
use crate::{LoadedDataset, ProblemHead};

/// The maximum number of problems that a message names for one reason.
const NAMED_PER_REASON_MAX: usize = 5;

/// What to do about problems that cannot be used.
#[derive(Clone, Copy, Debug, Default)]
pub struct UnsupportedRule {
    /// Whether they are left out. Otherwise they are an error.
    pub are_skipped: bool,
    /// Whether a model will be asked, so that a package needs a statement.
    pub needs_statements: bool,
    /// The language of the answers, if all have the same.
    pub language: Option<Language>,
}

impl UnsupportedRule {
    /// Returns why a problem cannot be used, if it cannot.
    fn refusal(self, problem: &ProblemHead) -> Option<&str> {
        if let Some(why) = &problem.refusal {
            Some(why)
        } else if self.needs_statements {
            problem.statement_fault.as_deref()
        } else {
            None
        }
    }

    fn language_refusal(self, problem: &ProblemHead) -> Option<String> {
        let why = problem.languages.as_ref()?.refusal(self.language?)?;
        Some(format!("it {why}"))
    }

    /// Finds the rows to leave out for their language, by position. Only an unpacked row shows what it asks for, so
    /// nothing is read unless a row could be left out.
    fn refused_rows(self, loaded: &LoadedDataset, problems: &[&ProblemHead]) -> BTreeMap<u32, RefusedRow> {
        let mut refused = BTreeMap::new();
        let layout = &loaded.info.layout;
        let Some(language) = self.language else {
            return refused;
        };
        let takes_all_rows = language == Language::Python3 && layout.mapping.language.is_none();
        if !self.are_skipped || layout.packages.is_some() || takes_all_rows {
            return refused;
        }

        // An unusable row is not left out. The caller reports it if the limit keeps it.
        for unpacked in loaded.unpack(problems.iter().copied(), &[]).flatten() {
            if let Some(why) = language_refusal(&unpacked, language) {
                let row = RefusedRow {
                    why: format!("it {why}"),
                    language: unpacked.language.unwrap_or(Language::Python3),
                };
                refused.insert(unpacked.problem.position, row);
            }
        }
        refused
    }

    /// Returns the language that the most of those problems take which exclude the rule's language.
    fn better_language(self, problems: &[&ProblemHead]) -> Option<Language> {
        let current = self.language?;
        let gain = |language: &Language| {
            let lists = problems.iter().filter_map(|problem| problem.languages.as_ref());
            lists
                .filter(|list| !list.allows(current) && list.allows(*language))
                .count()
        };

        let useful = Language::all()
            .iter()
            .copied()
            .filter(|language| gain(language) > 0);
        useful.rev().max_by_key(gain)
    }
}

/// A row that the run's language cannot solve.
struct RefusedRow {
    why: String,
    /// The language that can solve it.
    language: Language,
}

/// A selection without the problems that cannot be used.
#[derive(Debug)]
pub struct SupportedProblems<'p> {
    /// The selected problems.
    pub problems: Vec<&'p ProblemHead>,
    /// The id of each problem that was left out, with the reason in one line.
    pub left_out: Vec<(String, String)>,
}

impl SupportedProblems<'_> {
    /// Lists the problems that were left out, with their reasons. Each item begins with a line break.
    pub fn reasons(&self) -> String {
        reasons(&self.left_out)
    }
}

/// Like [`select`], for problems that will be judged. A limit applies after unsupported problems have been left out.
///
/// # Errors
/// Also fails if a selected package is unsupported and may not be left out, or if no problem remains. A row that may
/// not be left out is selected, and the caller refuses it once it is unpacked.
pub fn select_supported<'p>(
    loaded: &'p LoadedDataset,
    selection: &ProblemSelection<'_>,
    rule: UnsupportedRule,
) -> Result<SupportedProblems<'p>, SelectionError> {
    let limit = selection.limit.filter(|limit| !rule.are_skipped || *limit == 0);
    let selected = select(loaded, &ProblemSelection { limit, ..*selection })?;

    let refused_rows = rule.refused_rows(loaded, &selected);

    let mut problems = Vec::new();
    let mut left_out = Vec::new();
    for &problem in &selected {
        let language_refusal = match refused_rows.get(&problem.position) {
            Some(row) => Some(row.why.clone()),
            None => rule.language_refusal(problem),
        };
        match rule.refusal(problem).or(language_refusal.as_deref()) {
            Some(why) => left_out.push((problem.source_id.clone(), one_line(why, MESSAGE_CHARS_MAX))),
            None => problems.push(problem),
        }
    }
    if problems.is_empty() || (!rule.are_skipped && !left_out.is_empty()) {
        let language_of_rows = refused_rows.values().next().map(|row| row.language);
        return Err(SelectionError::Unsupported {
            problems: left_out,
            better_language: language_of_rows.or_else(|| rule.better_language(&selected)),
            candidates: selected.len(),
        });
    }

    let problems = limited(problems, selection);
    Ok(SupportedProblems { problems, left_out })
}

/// Lists problems with their reasons, and only counts the later ones of a frequent reason.
pub(super) fn reasons(problems: &[(String, String)]) -> String {
    let mut lines = Vec::new();
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (id, why) in problems {
        let count = counts.entry(why).or_default();
        *count += 1;
        if *count <= NAMED_PER_REASON_MAX {
            lines.push(format!("\n  - {}: {why}", quoted(id)));
        }
    }

    for (why, count) in counts {
        if count > NAMED_PER_REASON_MAX {
            lines.push(format!(
                "\n  - each of {} more: {why}",
                count - NAMED_PER_REASON_MAX
            ));
        }
    }
    lines.concat()
}
