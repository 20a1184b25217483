//! Reads the `data/` of a Kattis package: its tests, and the groups in which they earn points.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::Tier;
use roundhouse_proto::package::scoring::{
    AcceptanceRule, GroupPart, POINTS_MAX, PointsRule, Scoring, TestGroup,
};
use roundhouse_text::quote::quoted;
use serde_json::{Map, Value};

use crate::contest::Refusal;
use crate::contest::description::{
    TESTS_MAX, TestFiles, add_test, number, text, too_many_tests, unsupported, words,
};
use crate::contest::files::PackageFiles;

const SAMPLE: &str = "data/sample";
const SECRET: &str = "data/secret";
/// The names of a group's file of settings. The drafts of 2025-09 kept the legacy name.
const SETTINGS: [&str; 2] = ["test_group.yaml", "testdata.yaml"];
/// The settings of a test, and of a group, that do not concern a judge.
const IGNORED: &str = "input_validator_flags input_validator_args input_visualizer_args output_visualizer_args \
                       static_validator_args full_feedback hint description";
const ARGUMENTS: [&str; 2] = ["output_validator_args", "output_validator_flags"];
const LEGACY_KEYS: &str = "on_reject grading grader_flags accept_score reject_score range";
const CURRENT_KEYS: &str = "max_score score_aggregation require_pass";

type Settings = Map<String, Value>;
type TestsAndPoints = (Vec<TestFiles>, Option<Scoring>);

/// Collects the tests of a package.
pub(super) struct TestReader<'f> {
    pub(super) files: &'f PackageFiles,
    pub(super) is_scoring: bool,
    /// Whether the validator of a legacy package gives every test its score.
    pub(super) has_own_scores: bool,
    pub(super) has_public_samples: bool,
    /// The validator's arguments for every test.
    pub(super) common_arguments: Vec<String>,
    pub(super) tests: Vec<TestFiles>,
}

impl TestReader<'_> {
    /// Reads a legacy package, in which every directory is a group and inherits the settings of its parent.
    pub(super) fn legacy(mut self) -> Result<TestsAndPoints, Refusal> {
        self.check_files()?;
        let settings = self.settings("data", &Settings::new(), LEGACY_KEYS)?;
        let mut root = self.legacy_group("data", &settings)?;
        let has_flag = |flag| {
            words(value(&settings, "grader_flags"))
                .iter()
                .any(|it| it == flag)
        };
        if has_flag("ignore_sample")
            && root.parts.len() == 2
            && let GroupPart::Group(sample) = root.parts.remove(0)
        {
            // If the samples end the judging, the secret tests do not run.
            match (root.stops_at_rejection, sample.accepts) {
                (false, _) | (true, AcceptanceRule::Always) => {}
                (true, AcceptanceRule::All) => sample.for_each_test(&mut |case, _| root.requires.push(case)),
                (true, AcceptanceRule::Any) => {
                    return Err(unsupported("`accept_if_any_accepted` for its samples"));
                }
            }
        }
        let max = highest(&settings)?.or_else(|| Some(root.best_points()).filter(|_| !self.has_own_scores));
        self.finish(max, root)
    }

    /// Reads a package of 2025-09, in which only `secret` and the directories in it that have settings are groups.
    pub(super) fn current(mut self) -> Result<TestsAndPoints, Refusal> {
        self.check_files()?;
        let top = self.settings("data", &Settings::new(), "")?;
        let sample = self.settings(SAMPLE, &top, "")?;
        let mut passing = BTreeMap::from([("sample".to_owned(), self.tests_below(SAMPLE, &sample)?)]);
        let secret = self.settings(SECRET, &top, CURRENT_KEYS)?;
        let mut shared = secret.clone();
        shared.retain(|key, _| ARGUMENTS.contains(&key.as_str()));
        let directories = self
            .files
            .children(SECRET)
            .into_iter()
            .map(|name| format!("{SECRET}/{name}"));
        let directories = Vec::from_iter(directories.filter(|it| self.files.below(it).next().is_some()));
        let max = max_score(&secret, Some(100.0))?;
        let mut root = if directories.iter().any(|it| self.settings_file(it).is_some()) {
            let mut parts = Vec::new();
            for directory in &directories {
                let settings = self.settings(directory, &shared, CURRENT_KEYS)?;
                let cases = self.tests_below(directory, &settings)?;
                let group = current_group(
                    &cases,
                    &settings,
                    (max_score(&settings, None)?, "pass-fail"),
                    &passing,
                )?;
                passing.insert(
                    directory["data/".len()..].to_owned(),
                    [cases, group.requires.clone()].concat(),
                );
                parts.push(GroupPart::Group(group));
            }
            if passing.values().map(Vec::len).sum::<usize>() > TESTS_MAX {
                return Err(too_many_tests());
            }
            if self
                .files
                .children(SECRET)
                .iter()
                .any(|name| name.ends_with(".in"))
            {
                return Err(format!("`{SECRET}` has both tests and groups"));
            }
            let mut root = current_group(&[], &secret, (max, "sum"), &passing)?;
            root.parts = match secret
                .get("score_aggregation")
                .is_some_and(|it| it == "pass-fail")
            {
                true => tests_worth(
                    &Vec::from_iter(passing["sample"].len()..self.tests.len()),
                    max.unwrap_or(0.0),
                ),
                false => parts,
            };
            root
        } else {
            current_group(
                &self.tests_below(SECRET, &secret)?,
                &secret,
                (max, "sum"),
                &passing,
            )?
        };
        root.accepts = AcceptanceRule::Always;
        self.finish(max, root)
    }

    fn finish(self, max: Option<f64>, root: TestGroup) -> Result<TestsAndPoints, Refusal> {
        if !self
            .tests
            .iter()
            .any(|test| test.test.name.starts_with("secret/"))
        {
            return Err(format!("`{SECRET}` has no tests"));
        }
        let scoring = self.is_scoring.then(|| {
            max.map(|max| Scoring { max, root })
                .ok_or("its score has no maximum")
        });
        Ok((self.tests, scoring.transpose()?))
    }

    /// Notices a file that an incomplete copy has lost, and tests that need more than standard input.
    fn check_files(&self) -> Result<(), Refusal> {
        for path in self.files.below(SAMPLE).chain(self.files.below(SECRET)) {
            self.files.entry(path)?;
            if path.contains(".files/") {
                return Err(unsupported("input files beside standard input (`.files`)"));
            }
            match path.rsplit_once('.') {
                Some((base, "in")) => drop(self.files.entry(&format!("{base}.ans"))?),
                Some((base, "ans")) => drop(self.files.entry(&format!("{base}.in"))?),
                _ => {}
            }
        }
        Ok(())
    }

    fn legacy_group(&mut self, directory: &str, settings: &Settings) -> Result<TestGroup, Refusal> {
        if settings.get("grading").is_some_and(|it| it != "default") {
            return Err(unsupported("a custom grader"));
        }
        if number(value(settings, "reject_score"), "reject_score")? > Some(0.0) {
            return Err(unsupported("points for failed tests (`reject_score`)"));
        }
        let mut group = TestGroup {
            accepts: AcceptanceRule::All,
            stops_at_rejection: value(settings, "on_reject") != "continue",
            ..TestGroup::default()
        };
        let mut accepts_any = false;
        for flag in words(value(settings, "grader_flags")) {
            match flag.as_str() {
                "worst_error" | "first_error" | "no_errors" => group.accepts = AcceptanceRule::All,
                _ if !self.is_scoring => {
                    return Err(unsupported(&format!("{} without points", quoted(&flag))));
                }
                "always_accept" => group.accepts = AcceptanceRule::Always,
                "accept_if_any_accepted" => accepts_any = true,
                "sum" => group.points = PointsRule::Sum,
                "avg" => group.points = PointsRule::Mean,
                "min" => group.points = PointsRule::Min,
                "max" => group.points = PointsRule::Max,
                // The default grader ignores other words.
                _ => {}
            }
        }
        if accepts_any && group.accepts == AcceptanceRule::All {
            group.accepts = AcceptanceRule::Any;
        }
        let points = match self.has_own_scores {
            true => highest(settings)?.unwrap_or(POINTS_MAX),
            false => number(value(settings, "accept_score"), "accept_score")?.unwrap_or(1.0),
        };
        let mut names = self.files.children(directory);
        names.retain(|name| directory != "data" || matches!(*name, "sample" | "secret"));
        names.sort_by_key(|name| name.strip_suffix(".in").unwrap_or(name));
        for path in names.into_iter().map(|name| format!("{directory}/{name}")) {
            if self.files.below(&path).any(|path| path.ends_with(".in")) {
                let own = self.settings(&path, settings, LEGACY_KEYS)?;
                group
                    .parts
                    .push(GroupPart::Group(self.legacy_group(&path, &own)?));
            } else if let Some(base) = path.strip_suffix(".in") {
                let case = self.add(base, settings)?;
                group.parts.push(GroupPart::Test { case, points });
            }
        }
        Ok(group)
    }

    /// Adds all tests below a directory of 2025-09, and returns their indices.
    fn tests_below(&mut self, directory: &str, settings: &Settings) -> Result<Vec<usize>, Refusal> {
        let files = self.files;
        let mut bases = Vec::from_iter(files.below(directory).filter_map(|path| path.strip_suffix(".in")));
        bases.sort_unstable();
        let add = |base: &str| {
            let parent = base.rsplit_once('/').map_or(directory, |(parent, _)| parent);
            if parent != directory && self.settings_file(parent).is_some() {
                return Err(unsupported(&format!(
                    "a group within a group, {}",
                    quoted(parent)
                )));
            }
            let own = self.merged(
                Some(format!("{base}.yaml")).filter(|it| files.has(it)),
                settings,
                "",
            )?;
            self.add(base, &own)
        };
        bases.into_iter().map(add).collect()
    }

    fn add(&mut self, base: &str, settings: &Settings) -> Result<usize, Refusal> {
        let arguments = ARGUMENTS.map(|key| value(settings, key));
        if arguments.iter().any(|it| it.is_object()) {
            return Err(unsupported("arguments for several validators"));
        }
        let [input, answer] = ["in", "ans"].map(|ending| Some(format!("{base}.{ending}")));
        let mut files = TestFiles::hidden(&base["data/".len()..], input, answer);
        files.test.arguments = [self.common_arguments.clone(), arguments.map(words).concat()].concat();
        if self.has_public_samples && files.test.name.starts_with("sample/") {
            files.test.tier = Tier::Public;
        }
        add_test(&mut self.tests, files)
    }

    fn settings_file(&self, directory: &str) -> Option<String> {
        SETTINGS
            .iter()
            .map(|name| format!("{directory}/{name}"))
            .find(|path| self.files.has(path))
    }

    fn settings(&self, directory: &str, inherited: &Settings, known: &str) -> Result<Settings, Refusal> {
        self.merged(self.settings_file(directory), inherited, known)
    }

    /// Adds the settings in a file to the inherited ones. `known` lists the keys for points that it may have.
    fn merged(&self, file: Option<String>, inherited: &Settings, known: &str) -> Result<Settings, Refusal> {
        let mut settings = inherited.clone();
        let Some(file) = file else { return Ok(settings) };
        for (key, value) in self.files.yaml(&file)?.as_object().into_iter().flatten() {
            let mut listed = known.split(' ').chain(IGNORED.split(' ')).chain(ARGUMENTS);
            if !listed.any(|it| it == key) && !words(value).is_empty() {
                return Err(unsupported(&format!("{} in {}", quoted(key), quoted(&file))));
            }
            settings.insert(key.clone(), value.clone());
        }
        Ok(settings)
    }
}

/// Builds a group of 2025-09. `passing` has, for each earlier group, the tests on which its verdict depends.
fn current_group(
    cases: &[usize],
    settings: &Settings,
    (max, usual): (Option<f64>, &str),
    passing: &BTreeMap<String, Vec<usize>>,
) -> Result<TestGroup, Refusal> {
    let max = max.unwrap_or(0.0);
    let (points, each) = match text(value(settings, "score_aggregation"))
        .as_deref()
        .unwrap_or(usual)
    {
        "pass-fail" | "min" => (PointsRule::Min, max),
        "sum" => (PointsRule::Sum, max / cases.len().max(1) as f64),
        other => return Err(unsupported(&format!("the `score_aggregation` {}", quoted(other)))),
    };
    let mut requires = BTreeSet::<usize>::new();
    for name in words(value(settings, "require_pass")) {
        let unknown = || {
            format!(
                "`require_pass` names {}, which is no earlier group",
                quoted(&name)
            )
        };
        requires.extend(passing.get(&name).ok_or_else(unknown)?);
    }
    Ok(TestGroup {
        parts: tests_worth(cases, each),
        points,
        accepts: AcceptanceRule::All,
        stops_at_rejection: false,
        requires: requires.into_iter().collect(),
    })
}

fn tests_worth(cases: &[usize], points: f64) -> Vec<GroupPart> {
    cases
        .iter()
        .map(|&case| GroupPart::Test { case, points })
        .collect()
}

/// Returns a group's `max_score`, or `None` if it is unbounded.
fn max_score(settings: &Settings, usual: Option<f64>) -> Result<Option<f64>, Refusal> {
    match value(settings, "max_score") {
        max if max == "unbounded" => Ok(None),
        max => Ok(number(max, "max_score")?.or(usual)),
    }
}

/// Returns the upper end of a legacy group's `range`, unless it is infinite.
fn highest(settings: &Settings) -> Result<Option<f64>, Refusal> {
    match words(value(settings, "range"))
        .pop()
        .filter(|it| !it.ends_with("inf"))
    {
        Some(end) => number(&end.into(), "range"),
        None => Ok(None),
    }
}

fn value<'s>(settings: &'s Settings, key: &str) -> &'s Value {
    settings.get(key).unwrap_or(&Value::Null)
}
