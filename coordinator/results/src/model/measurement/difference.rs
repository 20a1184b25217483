//! One way in which two runs differ, and the words that a message has for it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};
use roundhouse_text::secrets::mask_label;
use serde::Deserialize;

use super::fact::edited_files;
use super::parts::ChangedPart;
use crate::model::settings::{Setting, SettingScope, is_implied_by, words_for};

/// The number of differences that a message names. It only counts the rest.
const CLAUSES_MAX: usize = 6;
/// The same for the libraries that have changed.
const LIBRARIES_MAX: usize = 4;
/// The same for a method's files.
const FILES_MAX: usize = 5;
/// A longer value is not shown.
const VALUE_CHARS_MAX: usize = 120;
/// The length of a SHA-256 in hexadecimal digits.
const HASH_CHARS: usize = 64;

/// What a difference concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Aspect {
    /// Which problems the run has, and how many samples of each.
    Selection,
    /// Whatever else can affect a call or the final program.
    Asked,
    /// Whatever else can affect a verdict or a score.
    Judged,
    /// The model's address, or the command of `--serve`.
    Server,
    /// The content of a local model's files.
    Checkpoint,
    /// The model that the server names in its answers.
    AnsweringModel,
    /// The path or the version of the interpreter or compiler.
    Toolchain,
    /// The libraries that programs can import.
    Libraries,
    /// The files that an external method reads, apart from its main file.
    MethodFiles,
    /// A setting that affects no result.
    Incidental,
}

impl Aspect {
    /// Whether a run observes this, so that it is in no fingerprint.
    pub fn is_observed(self) -> bool {
        match self {
            Self::Selection | Self::Asked | Self::Judged | Self::Incidental => false,
            Self::Server
            | Self::Checkpoint
            | Self::AnsweringModel
            | Self::Toolchain
            | Self::Libraries
            | Self::MethodFiles => true,
        }
    }
}

/// One way in which two runs differ. It is displayed as a clause, which is safe to print on a terminal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// What it concerns.
    pub aspect: Aspect,
    /// The name of the setting, or of the part of a fingerprint.
    pub name: String,
    /// The earlier run's value, which is untrusted text.
    pub earlier: String,
    /// The later run's value, which is untrusted text.
    pub now: String,
    /// `None` if only the fingerprints show the difference.
    pub(crate) setting: Option<&'static Setting>,
    clause: String,
}

/// Puts differences into one line of bounded length, such as "`--temperature` changed from 0 to 0.5".
pub fn describe(differences: &[Difference]) -> String {
    let mut clauses = Vec::new();
    for difference in differences {
        let is_implied = differences
            .iter()
            .filter(|cause| cause.aspect != Aspect::Judged || difference.aspect != Aspect::Asked)
            .any(|cause| is_implied_by(&difference.name, &cause.name));
        let clause = difference.to_string();
        if !is_implied && !clauses.contains(&clause) {
            clauses.push(clause);
        }
    }

    shorten(&mut clauses, CLAUSES_MAX, "other settings changed");
    if let [_, .., last] = clauses.as_mut_slice() {
        last.insert_str(0, "and ");
    }
    clauses.join(", ")
}

impl Difference {
    pub(super) fn for_setting(setting: &'static Setting, aspect: Aspect, values: [&str; 2]) -> Self {
        let mut difference = Self::without_shown_values(&setting.name, aspect, values);
        difference.setting = Some(setting);
        if setting.name == "method-arg" {
            [difference.earlier, difference.now] = values.map(mask_label);
        }

        if aspect == Aspect::Libraries {
            difference.narrow_to_changed_libraries();
        } else if aspect == Aspect::MethodFiles {
            let earlier = serde_json::from_str(&difference.earlier).unwrap_or_default();
            let now = serde_json::from_str(&difference.now).unwrap_or_default();
            difference.clause = Self::for_method_files(&edited_files(&earlier, &now)).clause;
        } else {
            difference.show_values(&setting.unit);
        }
        difference
    }

    /// Describes an edit to these files of an external method.
    pub fn for_method_files(names: &BTreeSet<String>) -> Self {
        let mut quoted: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
        shorten(&mut quoted, FILES_MAX, "others");
        let noun = if names.len() == 1 { "file" } else { "files" };

        Self {
            clause: format!("the method's {noun} {} changed", quoted.join(", ")),
            ..Self::without_shown_values("method-files", Aspect::MethodFiles, ["", ""])
        }
    }

    pub(super) fn for_part(part: &ChangedPart<'_>) -> Self {
        let mut difference = Self::without_shown_values(part.name, part.aspect, part.values);

        // The user has not typed the JSON of a part.
        if !part.values.iter().any(|value| value.starts_with(['[', '{'])) {
            difference.show_values("");
        }
        difference
    }

    /// Whether a benchmark's protocol prescribes the setting.
    pub fn concerns_protocol(&self) -> bool {
        self.setting.is_some_and(|setting| setting.protocol)
    }

    /// Returns the setting, if comparisons of runs show it.
    pub(crate) fn shown_setting(&self) -> Option<&'static Setting> {
        self.setting.filter(|setting| setting.scope != SettingScope::None)
    }

    /// Whether a value has a hash, which tells a reader nothing.
    pub(crate) fn has_hash(&self) -> bool {
        [&self.earlier, &self.now]
            .iter()
            .flat_map(|value| value.split(|c: char| !c.is_ascii_hexdigit()))
            .any(|digits| digits.len() >= HASH_CHARS)
    }

    /// Whether `cause` explains this difference. A change of the judging never explains one of what was asked.
    pub(super) fn follows_from(&self, cause: &Self) -> bool {
        let can_explain =
            cause.aspect == self.aspect || matches!(cause.aspect, Aspect::Selection | Aspect::Asked);
        can_explain && self.setting.is_some_and(|setting| setting.follows(&cause.name))
    }

    fn without_shown_values(name: &str, aspect: Aspect, [earlier, now]: [&str; 2]) -> Self {
        Self {
            aspect,
            name: name.to_owned(),
            earlier: earlier.to_owned(),
            now: now.to_owned(),
            setting: None,
            clause: format!("{} changed", words_for(name)),
        }
    }

    /// Adds the values to the clause, if they are readable.
    fn show_values(&mut self, unit: &str) {
        let earlier = spoken(&self.earlier);
        let now = spoken(&self.now);
        if self.has_hash() || earlier.chars().count().max(now.chars().count()) > VALUE_CHARS_MAX {
            return;
        }

        let unit = unit.replace("{s}", if now == "1" { "" } else { "s" });
        self.clause = format!("{} from {earlier} to {now}{unit}", self.clause);
    }

    /// Replaces the values, which have the versions of all libraries, by those that differ.
    fn narrow_to_changed_libraries(&mut self) {
        let old: BTreeMap<String, String> = serde_json::from_str(&self.earlier).unwrap_or_default();
        let new: BTreeMap<String, String> = serde_json::from_str(&self.now).unwrap_or_default();
        let mut names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
        names.retain(|name| old.get(*name) != new.get(*name));

        let list = |entry: &dyn Fn(&String) -> String, rest: &str| {
            let mut entries: Vec<String> = names.iter().copied().map(entry).collect();
            shorten(&mut entries, LIBRARIES_MAX, rest);
            entries.join(", ")
        };
        let version_in = |versions: &BTreeMap<String, String>, name: &String| match versions.get(name) {
            Some(version) => format!("{name} {version}"),
            None => format!("no {name}"),
        };
        let change = |name: &String| match (old.get(name), new.get(name)) {
            (Some(earlier), Some(now)) => format!("{name} changed from {earlier} to {now}"),
            (None, _) => format!("{name} was installed"),
            (_, None) => format!("{name} was removed"),
        };

        self.earlier = list(&|name| version_in(&old, name), "more");
        self.now = list(&|name| version_in(&new, name), "more");
        self.clause = list(&change, "other libraries changed");
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&one_line(&self.clause, MESSAGE_CHARS_MAX))
    }
}

fn spoken(value: &str) -> &str {
    match value {
        "" | "null" | "[]" => "none",
        "true" => "on",
        "false" => "off",
        other => other,
    }
}

/// Keeps at most `count_max` entries, of which the last then counts the `rest`.
fn shorten(entries: &mut Vec<String>, count_max: usize, rest: &str) {
    if entries.len() > count_max {
        let left_out = entries.split_off(count_max - 1);
        entries.push(format!("{} {rest}", left_out.len()));
    }
}
