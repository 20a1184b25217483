//! Chooses and labels the settings that tell the rows and the columns of the table apart.

use std::collections::BTreeMap;

use roundhouse_proto::Digest;

use super::names::line;
use crate::model::subject::arguments_label;

/// A longer value is shown as a hash.
const VALUE_CHARS_MAX: usize = 60;
/// The number of hexadecimal digits that are shown of a hash.
const HASH_CHARS: usize = 8;
/// The name of the setting that numbers runs which differ in nothing else.
const REPETITION: &str = "run";
/// The name of the number of problems, which the heading of a column always shows.
const PROBLEMS: &str = "problems";
/// The name of the setting that stands for the hashes of an external method's files.
pub(crate) const VERSION: &str = "method-version";
/// The name of that method's arguments.
pub(crate) const ARGUMENTS: &str = "method-arg";

/// A setting of a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RunSetting {
    pub(super) name: &'static str,
    /// `None` if the setting has its default value, does not apply to the run, or is unknown.
    pub(super) value: Option<String>,
}

impl RunSetting {
    /// Numbers a run among those with the same settings, from 1.
    pub(super) fn repetition(number: usize) -> Self {
        Self {
            name: REPETITION,
            value: Some(number.to_string()),
        }
    }

    /// Replaces the hashes of a method's files with the number of its version.
    pub(super) fn set_version(settings: &mut Vec<Self>, number: Option<u32>) {
        settings.retain(|setting| !["sha256", "method-files"].contains(&setting.name));

        // The padding sorts version 10 after version 9.
        let value = number.map(|number| format!("{number:10}"));
        settings.insert(0, Self { name: VERSION, value });
    }

    /// Whether a label from [`distinguishing`] numbers a run.
    pub(crate) fn is_repetition(label: &str) -> bool {
        label.split('=').next() == Some(REPETITION)
    }

    pub(super) fn label(&self) -> Option<String> {
        let value = self.value.as_ref()?;
        if self.name == VERSION {
            return Some(format!("{VERSION}={}", value.trim_start()));
        }
        if self.name == ARGUMENTS
            && let Ok(arguments) = serde_json::from_str(value)
        {
            return Some(format!("{ARGUMENTS}={}", shortened(&arguments_label(&arguments))));
        }
        if self.name == "tests" {
            // Commas separate the labels.
            return Some(format!("tests={}", value.replace(',', "+")));
        }
        if value.chars().count() <= VALUE_CHARS_MAX {
            return Some(format!("{}={value}", self.name));
        }

        let is_hash = value.bytes().all(|digit| digit.is_ascii_hexdigit());
        let hash = if is_hash {
            value.clone()
        } else {
            Digest::compute(value.as_bytes()).to_string()
        };
        Some(format!("{}={}", self.name, &hash[..HASH_CHARS]))
    }
}

/// Returns the labels, such as `language=cpp`, that tell each row or column from the others with the same name. A
/// setting is shown only if the settings before it are not enough, or if it is part of a method's name.
pub(crate) fn distinguishing<'s, N: Ord>(
    named: impl Iterator<Item = (N, &'s Vec<RunSetting>)>,
) -> Vec<Vec<String>> {
    let (names, settings): (Vec<N>, Vec<&Vec<RunSetting>>) = named.unzip();
    let setting_count = settings.first().map_or(0, |first| first.len());

    let mut labels = vec![Vec::new(); names.len()];
    for index in 0..setting_count {
        let values: Vec<&RunSetting> = settings.iter().map(|entry| &entry[index]).collect();
        let by_heading = grouped(0..names.len(), |entry| (&names[entry], labels[entry].clone()));

        for alike in by_heading.into_values() {
            let first = values[alike[0]];
            let names_method = [VERSION, ARGUMENTS].contains(&first.name);
            if names_method || alike.iter().any(|&entry| values[entry] != first) {
                for entry in alike {
                    labels[entry].extend(values[entry].label());
                }
            }
        }
    }

    for labels in &mut labels {
        labels.retain(|label| label.split('=').next() != Some(PROBLEMS));
    }
    labels
}

/// Appends labels from [`distinguishing`] to a name.
pub(crate) fn listed(first: &str, others: &[String]) -> String {
    let mut text = first.to_owned();
    for other in others {
        text = match other.split_once('=') {
            Some((VERSION, number)) => format!("{text} ({number})"),
            Some((ARGUMENTS, arguments)) => format!("{text}, {arguments}"),
            _ => format!("{text}, {other}"),
        };
    }
    line(&text)
}

/// Replaces the end of a long text with its hash.
fn shortened(text: &str) -> String {
    if text.chars().count() <= VALUE_CHARS_MAX {
        return text.to_owned();
    }

    let beginning: String = text.chars().take(VALUE_CHARS_MAX - HASH_CHARS).collect();
    let hash = Digest::compute(text.as_bytes()).to_string();
    format!("{beginning}...{}", &hash[..HASH_CHARS])
}

/// Groups indices by key. Each group keeps their order.
pub(crate) fn grouped<K: Ord>(
    indices: impl Iterator<Item = usize>,
    key: impl Fn(usize) -> K,
) -> BTreeMap<K, Vec<usize>> {
    let mut groups = BTreeMap::<K, Vec<usize>>::new();
    for at in indices {
        groups.entry(key(at)).or_default().push(at);
    }
    groups
}
