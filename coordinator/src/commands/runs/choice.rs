//! Selects runs by name, age or state, optionally excluding the newest runs.

use std::str::FromStr;
use std::time::Duration;

use roundhouse_core::Owner;
use roundhouse_core::views::status::RunState;
use roundhouse_proto::RunId;
use roundhouse_proto::amounts::amount;

use super::DeleteArgs;
use crate::client::find::{FindError, LastRun, PREFIX_CHARS_MIN, pick};
use crate::client::seen::{RunList, SeenDamaged, SeenRun};
use crate::console::exit_code::{self, WithHint as _};
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};

/// An age such as `30d`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunAge(Duration);

impl FromStr for RunAge {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        const UNITS: [(&str, u64); 5] = [
            ("s", 1),
            ("m", 60),
            ("h", 60 * 60),
            ("d", 24 * 60 * 60),
            ("w", 7 * 24 * 60 * 60),
        ];
        let seconds = amount(text, &UNITS).map(Duration::from_secs);
        seconds
            .map(Self)
            .ok_or_else(|| "expected a whole number with the unit s, m, h, d or w, such as `30d`".to_owned())
    }
}

/// The state of a run, with an extra variant for damaged runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum ListedRunState {
    /// The run is not finished
    Active,
    /// The run is paused, for example until it has a valid API key
    Paused,
    /// Every problem has a verdict
    Complete,
    /// Some problems ended with an infrastructure error
    Incomplete,
    /// The run was cancelled
    Cancelled,
    /// The stored run cannot be read
    Damaged,
}

impl ListedRunState {
    fn for_run(run: &SeenRun) -> Self {
        match run.state {
            RunState::Active => Self::Active,
            RunState::Paused { .. } => Self::Paused,
            RunState::Complete => Self::Complete,
            RunState::Incomplete { .. } => Self::Incomplete,
            RunState::Cancelled { .. } => Self::Cancelled,
        }
    }
}

/// A run that may be selected.
pub(super) struct RunCandidate {
    pub(super) run: RunId,
    pub(super) state: ListedRunState,
    /// The start time in Unix seconds, or 0 if unknown.
    started_unix_s: i64,
    pub(super) dir: String,
    owner: Option<Owner>,
}

impl RunCandidate {
    fn readable(run: &SeenRun) -> Self {
        Self {
            run: run.run,
            state: ListedRunState::for_run(run),
            started_unix_s: run.started_unix_s,
            owner: run.owner.clone(),
            dir: run.dir.clone(),
        }
    }

    fn damaged(run: &SeenDamaged) -> Self {
        Self {
            run: run.run,
            state: ListedRunState::Damaged,
            started_unix_s: 0,
            owner: None,
            dir: run.dir.clone(),
        }
    }
}

impl DeleteArgs {
    /// Checks that at least one condition was given.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let has_condition = self.older_than.is_some() || self.keep.is_some() || !self.state.is_empty();
        if !self.runs.is_empty() || has_condition {
            return Ok(());
        }
        Err(exit_code::usage("no run given")
            .hint("name the runs, or select them with `--older-than`, `--keep` or `--state`"))
    }

    /// Returns the matching runs, newest first. Unfinished runs match only when they are selected by name or by state.
    pub(super) fn choose(&self, listed: &RunList, now_unix_s: i64) -> anyhow::Result<Vec<RunCandidate>> {
        self.check()?;

        let mut candidates: Vec<RunCandidate> = listed.runs.iter().map(RunCandidate::readable).collect();
        candidates.extend(listed.damaged.iter().map(RunCandidate::damaged));

        if self.runs.is_empty() {
            // Damaged runs are selected only if the user explicitly asks for that state.
            let finished = [
                ListedRunState::Complete,
                ListedRunState::Incomplete,
                ListedRunState::Cancelled,
            ];
            candidates.retain(|run| finished.contains(&run.state) || self.state.contains(&run.state));
        } else {
            let named = self.named(listed)?;
            candidates.retain(|run| named.contains(&run.run));
        }

        if self.mine {
            let me = listed.me()?;
            candidates.retain(|run| run.owner.as_ref() == Some(me));
        }
        if !self.state.is_empty() {
            candidates.retain(|run| self.state.contains(&run.state));
        }
        if let Some(RunAge(age)) = self.older_than {
            let age = i64::try_from(age.as_secs()).unwrap_or(i64::MAX);
            let before = now_unix_s.saturating_sub(age);
            candidates.retain(|run| run.started_unix_s != 0 && run.started_unix_s <= before);
        }

        Ok(candidates.into_iter().skip(self.keep.unwrap_or(0)).collect())
    }

    fn named(&self, listed: &RunList) -> anyhow::Result<Vec<RunId>> {
        let damaged = &listed.damaged;
        let last = match self.data_dir {
            Some(_) => LastRun::Anyones,
            None => LastRun::Own,
        };

        let mut named = Vec::new();
        for name in &self.runs {
            let is_named = |run: &&SeenDamaged| {
                name.len() >= PREFIX_CHARS_MIN && run.run.to_string().starts_with(&name.to_ascii_lowercase())
            };
            let damaged_matches: Vec<RunId> = damaged.iter().filter(is_named).map(|run| run.run).collect();

            match (damaged_matches.as_slice(), pick(name, listed, last)) {
                ([], Ok(run)) => named.push(run.run),
                ([], Err(error)) => return Err(error.into()),
                ([only], Err(FindError::None { .. })) => named.push(*only),
                _ => {
                    let name = one_line(name, NAME_CHARS_MAX);
                    return Err(exit_code::usage(format!(
                        "`{name}` matches several runs; give more characters of the id"
                    )));
                }
            }
        }
        Ok(named)
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_proto::wire::v1;
    use uuid::Uuid;

    use super::*;
    use crate::client::fake::status;

    const DAY: i64 = 24 * 60 * 60;
    const NOW: i64 = 100 * DAY;

    /// Creates runs 1, 2, … with the given states, newest first. Each run is a day older than the previous one.
    fn runs(states: &[v1::RunState]) -> Vec<SeenRun> {
        let run = |(n, state): (u128, &v1::RunState)| {
            let mut run = status(n << 96);
            run.state = (*state).into();
            run.started_unix_s = NOW - i64::try_from(n).unwrap() * DAY;
            run.dir = format!("out/run_{n}");
            run.try_into().unwrap()
        };
        (1..).zip(states).map(run).collect()
    }

    fn damaged(n: u128) -> SeenDamaged {
        SeenDamaged {
            run: RunId(Uuid::from_u128(n << 96)),
            dir: String::new(),
            reason: "why".to_owned(),
        }
    }

    /// Returns the numbers of the runs that the filter selects. The candidates are four runs in different states and
    /// one damaged run.
    fn chosen(names: &[&str], change: impl FnOnce(&mut DeleteArgs)) -> Result<Vec<u128>, String> {
        use v1::RunState::{Active, Cancelled, Complete, Incomplete};
        let runs = runs(&[Active, Complete, Cancelled, Incomplete]);
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut choice = DeleteArgs {
            runs: names,
            ..DeleteArgs::default()
        };
        let listed = RunList {
            runs,
            more: false,
            caller: None,
            deleted: Vec::new(),
            damaged: vec![damaged(5)],
        };
        change(&mut choice);
        let chosen = choice.choose(&listed, NOW).map_err(|error| error.to_string())?;
        Ok(chosen
            .into_iter()
            .map(|chosen| chosen.run.0.as_u128() >> 96)
            .collect())
    }

    #[test]
    fn runs_are_selected_by_age_state_and_count() {
        let days = |n: &str| Some(n.parse::<RunAge>().unwrap());
        assert_eq!(chosen(&[], |choice| choice.keep = Some(0)), Ok(vec![2, 3, 4]));
        assert_eq!(chosen(&[], |choice| choice.keep = Some(2)), Ok(vec![4]));
        assert_eq!(
            chosen(&[], |choice| choice.older_than = days("3d")),
            Ok(vec![3, 4])
        );
        assert_eq!(
            chosen(&[], |choice| choice.state = vec![ListedRunState::Cancelled]),
            Ok(vec![3])
        );
        assert_eq!(
            chosen(&[], |choice| choice.state = vec![ListedRunState::Active]),
            Ok(vec![1])
        );
        assert_eq!(
            chosen(&[], |choice| choice.state = vec![ListedRunState::Damaged]),
            Ok(vec![5])
        );
        let both = chosen(&[], |choice| {
            choice.older_than = days("72h");
            choice.state = vec![ListedRunState::Incomplete, ListedRunState::Complete];
        });
        assert_eq!(both, Ok(vec![4]));
        assert_eq!(chosen(&[], |choice| choice.keep = Some(9)), Ok(vec![]));
    }

    #[test]
    fn named_runs_match_in_any_state() {
        assert_eq!(chosen(&["last", "run_3"], |_| {}), Ok(vec![1, 3]));
        assert_eq!(chosen(&["00000005"], |_| {}), Ok(vec![5]));
        assert_eq!(
            chosen(&["last", "run_3"], |choice| choice.state =
                vec![ListedRunState::Cancelled]),
            Ok(vec![3])
        );
        let none = chosen(&["run_9"], |_| {}).unwrap_err();
        assert!(none.starts_with("no run `run_9`\nhint: "), "{none}");
        let nothing = chosen(&[], |_| {}).unwrap_err();
        assert!(nothing.starts_with("no run given\nhint: "), "{nothing}");
        let several = chosen(&["0000"], |_| {}).unwrap_err();
        assert!(several.starts_with("`0000` matches several runs"), "{several}");
    }

    #[test]
    fn age_requires_integer_and_unit() {
        let seconds = |text: &str| text.parse::<RunAge>().map(|RunAge(age)| age.as_secs());
        assert_eq!(seconds("30d"), Ok(2_592_000));
        assert_eq!(seconds("2w"), Ok(1_209_600));
        assert_eq!(seconds("90s"), Ok(90));
        for odd in ["", "d", "30", "1.5d", "-1d", "3y", "99999999999999999999w", "3日"] {
            assert!(seconds(odd).is_err(), "{odd}");
        }
    }
}
