//! Resolves the run or worker that a user specifies. A run can be specified by its id, a prefix of its id, its
//! directory, or `last`.

use std::path::Path;

use roundhouse_proto::RunId;
use roundhouse_proto::diagnostic::{Diagnose, Diagnostic};
use roundhouse_runtime::rpc::RUNS_MAX;
use roundhouse_text::run_id::{SHORT_CHARS_MIN, brief};

use super::CoordinatorConnection;
use super::listing::RunScope;
use super::seen::{RunList, SeenRun, SeenWorker};
use crate::run_search::{SeveralRuns, one_run};
use roundhouse_proto::shell::shell_word;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};

/// The alias for the newest run of the caller.
pub const LAST: &str = "last";
/// The minimum length of an id prefix. A shorter prefix could easily become ambiguous as runs are added.
pub const PREFIX_CHARS_MIN: usize = 4;
/// The length of a full id.
const ID_CHARS: usize = 36;
/// The maximum number of matches listed in an error.
const LISTED_MAX: usize = 10;

/// Whose run `last` stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastRun {
    /// The caller's, or one without an owner. This is for commands that change a run.
    Own,
    /// The same if there is one, and otherwise anyone's. This is for commands that only read.
    OwnOrAnyones,
    /// Anyone's. This is for the operator who works on a data directory, where there is no caller.
    Anyones,
}

/// Why no run or worker was found.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub enum FindError {
    /// No run matches.
    None {
        /// The user's input.
        asked: String,
        /// Whether there are older runs that were not searched.
        more: bool,
    },
    /// The name is `last`, and all runs have other owners.
    NoOwnRun {
        /// The newest of them.
        newest: RunId,
    },
    /// The name is that of an experiment.
    Experiment {
        /// The user's input.
        asked: String,
    },
    /// The name is that of a directory with several runs.
    Directory(SeveralRuns),
    /// No worker matches.
    NoWorker {
        /// The user's input.
        asked: String,
    },
    /// Several runs or workers match.
    Several {
        /// The user's input.
        asked: String,
        /// The number of matches.
        count: usize,
        /// Says what kind of item matched, and how the user can select just one.
        advice: &'static str,
        /// The first few matches, one per line.
        listed: String,
    },
}

impl Diagnose for FindError {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::None { asked, more } => {
                let scope = if *more {
                    format!(" among the newest {RUNS_MAX}")
                } else {
                    String::new()
                };
                Diagnostic::new(format!("no run `{asked}`{scope}")).hint(format!(
                    "list the runs with `coordinator status`; give the id of a run, at least its first \
                     {PREFIX_CHARS_MIN} characters, its directory, or `{LAST}`"
                ))
            }
            Self::NoOwnRun { newest } => Diagnostic::new(format!(
                "`{LAST}` is your newest run, and none of the runs is yours"
            ))
            .hint(format!(
                "to change another owner's run, give its id; the newest is {}",
                brief(*newest)
            )),
            Self::Experiment { asked } => Diagnostic::new(format!(
                "`{asked}` is an experiment, and this command takes a run"
            ))
            .hint(format!(
                "`coordinator status {}` lists the ids of its runs",
                shell_word(asked)
            )),
            Self::Directory(several) => several.diagnostic(),
            Self::NoWorker { asked } => Diagnostic::new(format!("no worker `{asked}`")).hint(
                "list the workers with `coordinator workers --json`; give the name of a worker, its id, \
                 or the beginning of either",
            ),
            Self::Several {
                asked,
                count,
                advice,
                listed,
            } => Diagnostic::new(format!("`{asked}` matches {count} {advice}{listed}")),
        }
    }
}

/// Returns the match if there is exactly one, and an error otherwise.
fn only<'a, T>(
    asked: &str,
    found: &[&'a T],
    none: FindError,
    advice: &'static str,
    line: impl Fn(&T) -> String,
) -> Result<&'a T, FindError> {
    match found {
        [] => Err(none),
        [one] => Ok(one),
        _ => Err(FindError::Several {
            asked: one_line(asked, NAME_CHARS_MAX),
            count: found.len(),
            advice,
            listed: found.iter().take(LISTED_MAX).map(|one| line(one)).collect(),
        }),
    }
}

/// Finds a run.
///
/// # Errors
/// Fails if the coordinator does not respond, or if there is not exactly one matching run.
pub async fn find(client: &CoordinatorConnection, asked: &str, last: LastRun) -> anyhow::Result<SeenRun> {
    let list = candidates(client, asked).await?;
    Ok(pick(asked, &list, last)?.clone())
}

/// Lists the runs that `asked` may refer to.
///
/// # Errors
/// Fails if the coordinator does not respond.
pub async fn candidates(client: &CoordinatorConnection, asked: &str) -> anyhow::Result<RunList> {
    if let Ok(id) = asked.parse::<RunId>()
        && let Some(run) = client.run(id).await?
    {
        return Ok(RunList {
            runs: vec![run],
            ..RunList::default()
        });
    }

    if asked == LAST {
        // Beyond its first page, this list lacks the finished runs.
        let list = client.runs(RunScope::Current).await?;
        let mut first_page = list.runs.iter().take(RUNS_MAX as usize);
        if !list.more || first_page.any(|run| list.is_own_or_unowned(run)) {
            return Ok(list);
        }
    }
    Ok(client.runs(RunScope::All).await?)
}

/// Finds a run in a list that is sorted newest first. Unless `asked` is a name that the list knows, it may be a directory
/// on this machine that holds the run.
///
/// # Errors
/// Fails unless exactly one run matches.
pub fn pick<'a>(asked: &str, list: &'a RunList, last: LastRun) -> Result<&'a SeenRun, FindError> {
    let runs = &list.runs;
    let more = list.more;
    if asked == LAST
        && let Some(newest) = runs.first()
    {
        let own = runs.iter().find(|run| list.is_own_or_unowned(run));
        return match last {
            LastRun::Own => own.ok_or(FindError::NoOwnRun { newest: newest.run }),
            LastRun::OwnOrAnyones => Ok(own.unwrap_or(newest)),
            LastRun::Anyones => Ok(newest),
        };
    }

    let listed = pick_listed(asked, runs, more);
    let is_group = runs.iter().any(|run| run.subdirectory.as_deref() == Some(asked));
    if is_group || !matches!(listed, Err(FindError::None { .. })) {
        return listed;
    }

    let run_dir = one_run(Path::new(asked)).map_err(FindError::Directory)?;
    pick_listed(&run_dir.to_string_lossy(), runs, more).or(listed)
}

fn pick_listed<'a>(asked: &str, runs: &'a [SeenRun], more: bool) -> Result<&'a SeenRun, FindError> {
    let none = FindError::None {
        asked: one_line(asked, NAME_CHARS_MAX),
        more,
    };

    let mut found = by_id(asked, runs);
    if found.is_empty() {
        found = by_dir(asked, runs);
    }

    let is_part = |run: &SeenRun| run.experiment.as_ref().is_some_and(|part| part.name == asked);
    if found.is_empty() && runs.iter().any(is_part) {
        return Err(FindError::Experiment {
            asked: one_line(asked, NAME_CHARS_MAX),
        });
    }

    let advice = "runs; give more characters of the id";
    only(asked, &found, none, advice, |run| {
        format!("\n  {} {} {}", run.run, run.started, run.dir)
    })
}

/// Finds a worker by its exact name or id, falling back to a prefix of either.
///
/// # Errors
/// Fails unless exactly one worker matches.
pub fn pick_worker<'a>(asked: &str, workers: &'a [SeenWorker]) -> Result<&'a SeenWorker, FindError> {
    let id = |worker: &SeenWorker| worker.worker.to_string();
    let lower = asked.to_ascii_lowercase();
    let is_exact = |worker: &&SeenWorker| worker.name == asked || id(worker) == lower;
    let has_prefix = |worker: &&SeenWorker| worker.name.starts_with(asked) || id(worker).starts_with(&lower);

    let mut found: Vec<&SeenWorker> = workers.iter().filter(is_exact).collect();
    if found.is_empty() && !asked.is_empty() {
        found = workers.iter().filter(has_prefix).collect();
    }

    let none = FindError::NoWorker {
        asked: one_line(asked, NAME_CHARS_MAX),
    };
    only(asked, &found, none, "workers; give the id of one", |worker| {
        format!("\n  {} {}", worker.worker, worker.name)
    })
}

fn by_id<'a>(asked: &str, runs: &'a [SeenRun]) -> Vec<&'a SeenRun> {
    let asked = asked.to_ascii_lowercase();
    if asked.len() < PREFIX_CHARS_MIN {
        return Vec::new();
    }

    let full_id = asked.parse::<RunId>().ok();
    let fits = |run: &&SeenRun| {
        let id = run.run.to_string();
        full_id == Some(run.run) || id.starts_with(&asked) || id.replace('-', "").starts_with(&asked)
    };
    runs.iter().filter(fits).collect()
}

/// Returns the runs whose directories share the longest path suffix with `asked`.
fn by_dir<'a>(asked: &str, runs: &'a [SeenRun]) -> Vec<&'a SeenRun> {
    fn parts(path: &str) -> impl Iterator<Item = &str> {
        path.rsplit('/').filter(|part| !part.is_empty() && *part != ".")
    }

    let shared = |run: &SeenRun| {
        parts(asked)
            .zip(parts(&run.dir))
            .take_while(|(a, b)| a == b)
            .count()
    };
    let longest = runs.iter().map(shared).max().unwrap_or(0);
    if longest == 0 {
        return Vec::new();
    }

    runs.iter().filter(|run| shared(run) == longest).collect()
}

/// Returns how many id characters are needed to tell these runs apart. The result is at least 8.
pub fn short_chars(runs: &[SeenRun]) -> usize {
    let mut ids: Vec<String> = runs.iter().map(|run| run.run.to_string()).collect();
    ids.sort();
    ids.dedup();

    let common_prefix = |a: &str, b: &str| a.bytes().zip(b.bytes()).take_while(|(a, b)| a == b).count();
    let needed = ids
        .windows(2)
        .map(|pair| common_prefix(&pair[0], &pair[1]) + 1)
        .fold(SHORT_CHARS_MIN, usize::max);

    let ends_in_hyphen = |chars: usize| ids.iter().any(|id| id.as_bytes().get(chars - 1) == Some(&b'-'));
    (needed..ID_CHARS)
        .find(|&chars| !ends_in_hyphen(chars))
        .unwrap_or(ID_CHARS)
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_core::{Owner, OwnerKind};
    use roundhouse_proto::WorkerId;
    use roundhouse_text::run_id::short;
    use uuid::Uuid;

    use super::*;
    use crate::client::fake::{fleet_of_three, status};

    fn run(id: u128, dir: &str) -> SeenRun {
        let mut run = status(id);
        run.dir = dir.to_owned();
        run.try_into().unwrap()
    }

    fn runs() -> Vec<SeenRun> {
        vec![
            run(0x1111_2222_0000 << 80, "out/a/run_20260209_153045"),
            run(0x1111_3333_0000 << 80, "out/b/run_20260209_153045"),
            run(0xabcd_ef01_2345 << 80, "out/run_20260209_160000"),
        ]
    }

    fn list() -> RunList {
        RunList {
            runs: runs(),
            ..RunList::default()
        }
    }

    fn place_in(list: &RunList, asked: &str, last: LastRun) -> Result<usize, FindError> {
        let found = pick(asked, list, last)?.run;
        Ok(list.runs.iter().position(|run| run.run == found).unwrap())
    }

    fn picked(asked: &str) -> Result<usize, FindError> {
        let runs = runs();
        let found = pick_listed(asked, &runs, false)?.run;
        Ok(runs.iter().position(|run| run.run == found).unwrap())
    }

    #[test]
    fn last_prefers_runs_of_the_caller_or_without_owner() {
        let person = |name| Some(Owner::new(name, OwnerKind::Personal));
        let mut list = list();
        list.caller = person("anna");
        list.runs[0].owner = person("ben");
        list.runs[1].owner = Some(Owner::for_start_command());

        for owner in [person("anna"), None] {
            list.runs[2].owner = owner;
            assert_eq!(place_in(&list, LAST, LastRun::Own), Ok(2));
            assert_eq!(place_in(&list, LAST, LastRun::OwnOrAnyones), Ok(2));
            assert_eq!(place_in(&list, LAST, LastRun::Anyones), Ok(0));
        }

        list.runs[2].owner = person("ben");
        assert_eq!(
            place_in(&list, LAST, LastRun::Own),
            Err(FindError::NoOwnRun {
                newest: list.runs[0].run
            })
        );
        assert_eq!(place_in(&list, LAST, LastRun::OwnOrAnyones), Ok(0));

        for kind in [OwnerKind::Unverified, OwnerKind::Admin] {
            list.caller = Some(Owner::new("operator", kind));
            assert_eq!(place_in(&list, LAST, LastRun::Own), Ok(1));
        }
    }

    #[test]
    fn run_is_found_by_id_directory_or_alias() {
        for (asked, place) in [
            ("abcd", 2),
            ("ABCDEF012345", 2),
            ("abcdef01-2345", 2),
            ("abcdef01-2345-0000-0000-000000000000", 2),
            ("11113", 1),
            ("run_20260209_160000", 2),
            ("/home/me/elsewhere/run_20260209_160000/", 2),
            ("b/run_20260209_153045", 1),
            ("./out/a/run_20260209_153045", 0),
        ] {
            assert_eq!(picked(asked), Ok(place), "{asked}");
        }
    }

    #[test]
    fn local_directory_stands_for_its_only_run() {
        let temp = tempfile::tempdir().unwrap();
        let asked = temp.path().to_str().unwrap();
        let mut list = list();

        std::fs::create_dir(temp.path().join("run_20260209_160000")).unwrap();
        assert_eq!(place_in(&list, asked, LastRun::Own), Ok(2));

        std::fs::create_dir(temp.path().join("run_20260209_170000")).unwrap();
        assert!(matches!(
            pick(asked, &list, LastRun::Own),
            Err(FindError::Directory(_))
        ));

        // The name of a group of runs keeps its meaning.
        list.runs[0].subdirectory = Some(asked.to_owned());
        assert!(matches!(
            pick(asked, &list, LastRun::Own),
            Err(FindError::None { .. })
        ));
    }

    #[test]
    fn lookup_error_lists_matches_or_gives_hint() {
        let several = FindError::Several {
            asked: "1111".to_owned(),
            count: 2,
            advice: "runs; give more characters of the id",
            listed: "\n  11112222-0000-0000-0000-000000000000 2026-02-09 15:30:45 out/a/run_20260209_153045\
                     \n  11113333-0000-0000-0000-000000000000 2026-02-09 15:30:45 out/b/run_20260209_153045"
                .to_owned(),
        };
        assert_eq!(picked("1111"), Err(several));
        let by_name = picked("run_20260209_153045").unwrap_err().to_string();
        assert!(
            by_name.starts_with("`run_20260209_153045` matches 2 runs"),
            "{by_name}"
        );
        for asked in ["abc", "", "/", "run_2026", "abcdef0g", "no\x1bwhere"] {
            assert!(matches!(picked(asked), Err(FindError::None { .. })), "{asked:?}");
        }
        let empty = RunList {
            more: true,
            ..RunList::default()
        };
        let error = pick("last", &empty, LastRun::Own).unwrap_err().to_string();
        let wanted = "no run `last` among the newest 1024\n\
                      hint: list the runs with `coordinator status`; give the id of a run, at least its \
                      first 4 characters, its directory, or `last`";
        assert_eq!(error, wanted);
    }

    #[test]
    fn ids_are_shortened_to_unique_prefix() {
        assert_eq!(short_chars(&runs()), 8);
        assert_eq!(short_chars(&[]), 8);
        let mut close = runs();
        close.push(run(0x1111_2222_0010 << 80, "x"));
        assert_eq!(short_chars(&close), 12);
        assert_eq!(short(close[3].run, 12), "11112222-001");
        close.push(run(0x1111_2223_0000 << 80, "y"));
        assert_eq!(short_chars(&close), 12);
        // A 9-character prefix would end in a hyphen.
        let pair = [run(1 << 95, "x"), run(0, "y")];
        assert_eq!(short_chars(&pair), 10);
    }

    fn fleet() -> Vec<SeenWorker> {
        let mut workers = fleet_of_three();
        for (worker, (name, id)) in workers.iter_mut().zip([
            ("gpu", 0x1111_2222_u128 << 96),
            ("gpu-2", 0x1111_3333 << 96),
            ("eval", 0xabcd << 112),
        ]) {
            worker.name = name.to_owned();
            worker.worker = WorkerId(Uuid::from_u128(id));
        }
        workers
    }

    #[test]
    fn worker_is_found_by_name_id_or_prefix() {
        let workers = fleet();
        for (asked, place) in [
            ("gpu", 0),
            ("gpu-2", 1),
            ("gpu-", 1),
            ("e", 2),
            ("ABCD", 2),
            ("abcd0000-0000-0000-0000-000000000000", 2),
            ("11113", 1),
        ] {
            assert_eq!(pick_worker(asked, &workers), Ok(&workers[place]), "{asked}");
        }
    }

    #[test]
    fn ambiguous_or_unknown_worker_is_rejected() {
        let workers = fleet();
        let several = pick_worker("g", &workers).unwrap_err();
        let expected = "`g` matches 2 workers; give the id of one\
                        \n  11112222-0000-0000-0000-000000000000 gpu\
                        \n  11113333-0000-0000-0000-000000000000 gpu-2";
        assert_eq!(several.to_string(), expected);
        for asked in ["", "gpu-3", "no\x1bwhere"] {
            let none = pick_worker(asked, &workers);
            assert!(matches!(none, Err(FindError::NoWorker { .. })), "{asked:?}");
        }
        let mut twins = fleet();
        twins[1].name = "gpu".to_owned();
        assert!(matches!(
            pick_worker("gpu", &twins),
            Err(FindError::Several { count: 2, .. })
        ));
    }
}
