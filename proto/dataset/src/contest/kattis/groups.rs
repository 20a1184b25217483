//! Reads the `data/` of a Kattis package: its tests, and the groups in which they earn points.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::Tier;
use roundhouse_proto::package::grading::GroupGrading;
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
/// For each group that has been read, by name, the tests on which its verdict depends.
type DecidingTests = BTreeMap<String, Vec<usize>>;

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
    /// The settings of a legacy manifest, which replace those of every group.
    pub(super) overrides: Settings,
    /// Whether any group uses the package's own grader.
    pub(super) has_grader: bool,
}

impl TestReader<'_> {
    /// Reads a legacy package, in which every directory is a group and inherits the settings of its parent.
    pub(super) fn read_legacy(mut self) -> Result<TestsAndPoints, Refusal> {
        self.check_files()?;
        self.has_grader = self.uses_grader()?;
        let settings = self.legacy_settings("data", &Settings::new())?;
        let mut root = self.legacy_group("data", &settings)?;

        let grader_flags = words(value(&settings, "grader_flags"));
        if grader_flags.iter().any(|flag| flag == "ignore_sample")
            && !self.has_grader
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

        let mut max = range_end(&settings)?;
        let is_bounded = if self.has_grader {
            root.best_points() < POINTS_MAX
        } else {
            !self.has_own_scores
        };
        if max.is_none() && is_bounded {
            max = Some(root.best_points());
        }
        self.finish(max, root)
    }

    /// Reads a package of 2025-09, in which only `secret` and the directories in it that have settings are groups.
    pub(super) fn read_current(mut self) -> Result<TestsAndPoints, Refusal> {
        self.check_files()?;
        let top_settings = self.settings("data", &Settings::new(), "")?;

        let sample_settings = self.settings(SAMPLE, &top_settings, "")?;
        let samples = self.add_tests_below(SAMPLE, &sample_settings)?;
        let deciding = DecidingTests::from([("sample".to_owned(), samples)]);

        let secret_settings = self.settings(SECRET, &top_settings, CURRENT_KEYS)?;
        let max = max_score(&secret_settings, Some(100.0))?;
        let directories: Vec<String> = self
            .files
            .children(SECRET)
            .into_iter()
            .map(|name| format!("{SECRET}/{name}"))
            .filter(|path| self.files.has_directory(path))
            .collect();
        let has_groups = directories.iter().any(|path| self.settings_file(path).is_some());

        let mut root = if has_groups {
            self.secret_with_groups(&directories, &secret_settings, max, deciding)?
        } else {
            let cases = self.add_tests_below(SECRET, &secret_settings)?;
            current_group(&cases, &secret_settings, max, "sum", &deciding)?
        };
        root.accepts = AcceptanceRule::Always;

        self.finish(max, root)
    }

    /// Reads a `secret` of 2025-09 in which each of `directories` is a group.
    fn secret_with_groups(
        &mut self,
        directories: &[String],
        secret_settings: &Settings,
        max: Option<f64>,
        mut deciding: DecidingTests,
    ) -> Result<TestGroup, Refusal> {
        let mut inherited = secret_settings.clone();
        inherited.retain(|key, _| ARGUMENTS.contains(&key.as_str()));

        let mut groups = Vec::new();
        for directory in directories {
            let settings = self.settings(directory, &inherited, CURRENT_KEYS)?;
            let cases = self.add_tests_below(directory, &settings)?;
            let group_max = max_score(&settings, None)?;
            let group = current_group(&cases, &settings, group_max, "pass-fail", &deciding)?;

            let name = directory["data/".len()..].to_owned();
            deciding.insert(name, [cases, group.requires.clone()].concat());
            groups.push(GroupPart::Group(group));
        }

        if deciding.values().map(Vec::len).sum::<usize>() > TESTS_MAX {
            return Err(too_many_tests());
        }
        let children = self.files.children(SECRET);
        if children.iter().any(|name| name.ends_with(".in")) {
            return Err(format!("`{SECRET}` has both tests and groups"));
        }

        let mut root = current_group(&[], secret_settings, max, "sum", &deciding)?;
        root.parts = if value(secret_settings, "score_aggregation") == "pass-fail" {
            let secret_cases: Vec<usize> = (deciding["sample"].len()..self.tests.len()).collect();
            tests_worth(&secret_cases, max.unwrap_or(0.0))
        } else {
            groups
        };
        Ok(root)
    }

    fn finish(self, max: Option<f64>, root: TestGroup) -> Result<TestsAndPoints, Refusal> {
        let has_secret_tests = self
            .tests
            .iter()
            .any(|files| files.test.name.starts_with("secret/"));
        if !has_secret_tests {
            return Err(format!("`{SECRET}` has no tests"));
        }
        if !self.is_scoring {
            return Ok((self.tests, None));
        }

        let max = max.ok_or("its score has no maximum")?;
        Ok((self.tests, Some(Scoring { max, root })))
    }

    /// Notices a file that an incomplete copy has lost, and tests that need more than standard input.
    fn check_files(&self) -> Result<(), Refusal> {
        for directory in ["data", SAMPLE, SECRET] {
            self.files.check_link(directory)?;
        }

        for path in self.files.below(SAMPLE).chain(self.files.below(SECRET)) {
            self.files.entry(path)?;
            if path.contains(".files/") {
                return Err(unsupported("input files beside standard input (`.files`)"));
            }

            let counterpart = match path.rsplit_once('.') {
                Some((base, "in")) => format!("{base}.ans"),
                Some((base, "ans")) => format!("{base}.in"),
                _ => continue,
            };
            self.files.entry(&counterpart)?;
        }
        Ok(())
    }

    /// Whether the settings of any group ask for the package's own grader.
    fn uses_grader(&self) -> Result<bool, Refusal> {
        let group_files = self.files.below(SAMPLE).chain(self.files.below(SECRET));
        let directories: BTreeSet<&str> = group_files
            .filter_map(|path| Some(path.rsplit_once('/')?.0))
            .collect();

        let mut is_used = false;
        for file in directories
            .into_iter()
            .chain(["data"])
            .filter_map(|path| self.settings_file(path))
        {
            match text(&self.files.yaml(&file)?["grading"]).as_deref() {
                None | Some("default") => {}
                Some("custom") if self.is_scoring => is_used = true,
                Some("custom") => return Err(unsupported("a custom grader without `type: scoring`")),
                Some(other) => return Err(unsupported(&format!("the `grading` {}", quoted(other)))),
            }
        }
        Ok(is_used)
    }

    fn legacy_settings(&self, directory: &str, inherited: &Settings) -> Result<Settings, Refusal> {
        let mut settings = self.settings(directory, inherited, LEGACY_KEYS)?;
        settings.extend(self.overrides.clone());
        Ok(settings)
    }

    /// Reads a directory of a legacy package, with its tests and subgroups.
    fn legacy_group(&mut self, directory: &str, settings: &Settings) -> Result<TestGroup, Refusal> {
        let mut group = self.empty_legacy_group(settings)?;
        let points = if self.has_own_scores {
            range_end(settings)?.unwrap_or(POINTS_MAX)
        } else {
            number(value(settings, "accept_score"), "accept_score")?.unwrap_or(1.0)
        };

        let mut names = self.files.children(directory);
        if directory == "data" {
            names.retain(|name| matches!(*name, "sample" | "secret"));
        }
        // A grader gets the results in the order of problemtools, which compares whole file names.
        if !self.has_grader {
            names.sort_by_key(|name| name.trim_suffix(".in"));
        }

        for name in names {
            let path = format!("{directory}/{name}");
            if self.files.below(&path).any(|file| file.ends_with(".in")) {
                let subgroup_settings = self.legacy_settings(&path, settings)?;
                let subgroup = self.legacy_group(&path, &subgroup_settings)?;
                group.parts.push(GroupPart::Group(subgroup));
            } else if let Some(base) = path.strip_suffix(".in") {
                let case = self.add_test(base, settings)?;
                group.parts.push(GroupPart::Test { case, points });
            }
        }
        Ok(group)
    }

    /// Returns a group without parts that follows the grading rules in `settings`.
    fn empty_legacy_group(&self, settings: &Settings) -> Result<TestGroup, Refusal> {
        if self.has_grader {
            return empty_graded_group(settings);
        }

        let reject_score = number(value(settings, "reject_score"), "reject_score")?;
        if reject_score.is_some_and(|score| score > 0.0) {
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
                other if !self.is_scoring => {
                    return Err(unsupported(&format!("{} without points", quoted(other))));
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
        Ok(group)
    }

    /// Adds all tests below a directory of 2025-09, and returns their indices.
    fn add_tests_below(&mut self, directory: &str, settings: &Settings) -> Result<Vec<usize>, Refusal> {
        let files = self.files;
        let mut bases: Vec<&str> = files
            .below(directory)
            .filter_map(|path| path.strip_suffix(".in"))
            .collect();
        bases.sort_unstable();

        let mut cases = Vec::new();
        for base in bases {
            let parent = base.rsplit_once('/').map_or(directory, |(parent, _)| parent);
            if parent != directory && self.settings_file(parent).is_some() {
                return Err(unsupported(&format!(
                    "a group within a group, {}",
                    quoted(parent)
                )));
            }

            let settings_path = format!("{base}.yaml");
            let settings_file = files.has(&settings_path).then_some(settings_path);
            let test_settings = self.merged(settings_file, settings, "")?;
            cases.push(self.add_test(base, &test_settings)?);
        }
        Ok(cases)
    }

    /// Adds the test whose files are `base` with `.in` and `.ans`, and returns its index.
    fn add_test(&mut self, base: &str, settings: &Settings) -> Result<usize, Refusal> {
        let mut arguments = self.common_arguments.clone();
        for key in ARGUMENTS {
            let setting = value(settings, key);
            if setting.is_object() {
                return Err(unsupported("arguments for several validators"));
            }
            arguments.extend(words(setting));
        }

        let name = &base["data/".len()..];
        let mut files = TestFiles::hidden(name, Some(format!("{base}.in")), Some(format!("{base}.ans")));
        files.test.arguments = arguments;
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
            let is_known = known
                .split(' ')
                .chain(IGNORED.split(' '))
                .chain(ARGUMENTS)
                .any(|name| name == key);
            if !is_known && !words(value).is_empty() {
                return Err(unsupported(&format!("{} in {}", quoted(key), quoted(&file))));
            }
            settings.insert(key.clone(), value.clone());
        }
        Ok(settings)
    }
}

/// Returns the settings for groups that early packages have under their manifest's key `grading`.
pub(super) fn manifest_settings(grading: &Value) -> Settings {
    let mut settings = grading.as_object().cloned().unwrap_or_default();
    settings.retain(|key, value| {
        matches!(key.as_str(), "accept_score" | "reject_score" | "range") && !value.is_null()
    });

    let on_reject = match grading["on_reject"].as_str() {
        Some("first_error") => "break",
        Some("grade") => "continue",
        _ => return settings,
    };
    settings.insert("on_reject".to_owned(), on_reject.into());
    settings
}

/// Returns a group without parts, for a package that has its own grader.
fn empty_graded_group(settings: &Settings) -> Result<TestGroup, Refusal> {
    let grading = GroupGrading {
        is_custom: value(settings, "grading") == "custom",
        flags: words(value(settings, "grader_flags")),
        reject_score: number(value(settings, "reject_score"), "reject_score")?.unwrap_or(0.0),
        score_max: range_end(settings)?,
    };

    Ok(TestGroup {
        stops_at_rejection: value(settings, "on_reject") != "continue",
        grading: Some(grading),
        ..TestGroup::default()
    })
}

/// Builds a group of 2025-09.
fn current_group(
    cases: &[usize],
    settings: &Settings,
    max: Option<f64>,
    default_aggregation: &str,
    deciding: &DecidingTests,
) -> Result<TestGroup, Refusal> {
    let max = max.unwrap_or(0.0);
    let aggregation = text(value(settings, "score_aggregation"));
    let (rule, points_per_test) = match aggregation.as_deref().unwrap_or(default_aggregation) {
        "pass-fail" | "min" => (PointsRule::Min, max),
        "sum" => (PointsRule::Sum, max / cases.len().max(1) as f64),
        other => return Err(unsupported(&format!("the `score_aggregation` {}", quoted(other)))),
    };

    let mut requires = BTreeSet::<usize>::new();
    for name in words(value(settings, "require_pass")) {
        let Some(required) = deciding.get(&name) else {
            return Err(format!(
                "`require_pass` names {}, which is no earlier group",
                quoted(&name)
            ));
        };
        requires.extend(required);
    }

    Ok(TestGroup {
        parts: tests_worth(cases, points_per_test),
        points: rule,
        accepts: AcceptanceRule::All,
        stops_at_rejection: false,
        requires: requires.into_iter().collect(),
        grading: None,
    })
}

fn tests_worth(cases: &[usize], points: f64) -> Vec<GroupPart> {
    cases
        .iter()
        .map(|&case| GroupPart::Test { case, points })
        .collect()
}

/// Returns a group's `max_score`, or `None` if it is unbounded.
fn max_score(settings: &Settings, default: Option<f64>) -> Result<Option<f64>, Refusal> {
    let max = value(settings, "max_score");
    if max == "unbounded" {
        return Ok(None);
    }
    Ok(number(max, "max_score")?.or(default))
}

/// Returns the upper end of a legacy group's `range`, unless it is infinite.
fn range_end(settings: &Settings) -> Result<Option<f64>, Refusal> {
    match words(value(settings, "range")).pop() {
        Some(end) if !end.ends_with("inf") => number(&end.into(), "range"),
        _ => Ok(None),
    }
}

fn value<'s>(settings: &'s Settings, key: &str) -> &'s Value {
    settings.get(key).unwrap_or(&Value::Null)
}
