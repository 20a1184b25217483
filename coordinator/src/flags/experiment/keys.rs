//! The keys of an experiment file: which ones it may have, and how their values become flag values.

use std::collections::BTreeSet;
use std::path::Path;

use clap::{Arg, ArgAction, Args, Command};
use roundhouse_dataset::python_to_json;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_runtime::home::in_own_home;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};
use roundhouse_worker::external::split_function;
use toml::{Table, Value};

use crate::console::messages::in_backticks;
use crate::flags::config::FlagValues;
use crate::flags::spec::SpecArgs;
use crate::spec::benchmark::{has_manifest, similar};

/// The keys besides the flags of [`SpecArgs`], which any client may send to a coordinator. Every other flag is refused,
/// so a new flag is safe until it is listed here.
const MACHINE_KEYS: [&str; 19] = [
    "against-sampling",
    "baseline-samples",
    "baseline-temperature",
    "base-url",
    "endpoint",
    "serve",
    "serve-timeout",
    "api-key-file",
    "python",
    "no-stream",
    "first-token-timeout",
    "next-token-timeout",
    "answers",
    "answers-id",
    "workers",
    "eval-workers",
    "output-dir",
    "skip-references",
    "priority",
];
/// The keys that are paths, which are relative to the file.
const PATH_KEYS: [&str; 7] = [
    "problems",
    "prices",
    "prompts",
    "checkers",
    "quarantine",
    "answers",
    "output-dir",
];
/// The keys whose values are `NAME=VALUE` pairs.
const PAIR_KEYS: [&str; 4] = ["method-arg", "model-option", "model-for", "price"];
/// The keys that set a budget. TOML puts them into a table if they follow its heading.
const BUDGET_KEYS: [&str; 2] = ["budget", "budget-tokens"];
/// How to make a key that is in a table apply to the whole file.
pub(super) const MOVE_UP: &str = "to set a budget, move the line above the first table of the file";
/// Stands for a switch that is `false`, so that an entry of a list can turn off a common switch.
pub(super) const SWITCHED_OFF: &str = "\0";

/// Converts the tables of one file into the flags of one command.
pub(super) struct KeyReader<'a> {
    command: &'a Command,
    /// The directory of the file.
    directory: &'a Path,
    allowed: BTreeSet<String>,
    /// The keys that were skipped because only the other command has such a flag.
    pub(super) ignored: BTreeSet<String>,
    /// The warnings about pairs that are lost because a flag's values replace others.
    pub(super) dropped: BTreeSet<String>,
}

impl<'a> KeyReader<'a> {
    pub(super) fn new(command: &'a Command, directory: &'a Path) -> Self {
        let spec_command = SpecArgs::augment_args(Command::new("run"));
        let allowed = spec_command
            .get_arguments()
            .filter_map(Arg::get_long)
            .chain(MACHINE_KEYS);

        Self {
            command,
            directory,
            allowed: allowed.map(str::to_owned).collect(),
            ignored: BTreeSet::new(),
            dropped: BTreeSet::new(),
        }
    }

    /// Notes the pairs of `replaced` that a run loses because of `flags`. `origin` says where `flags` are set.
    pub(super) fn note_dropped(&mut self, replaced: &FlagValues, flags: &FlagValues, origin: &str) {
        for flag in PAIR_KEYS {
            if let Some(old) = pair_names(replaced, flag)
                && let Some(new) = pair_names(flags, flag)
                && !old.is_subset(&new)
            {
                let lost = in_backticks(old.difference(&new).map(String::as_str));
                self.dropped.insert(format!(
                    "`{flag}` {origin} replaces all other values, which drops {lost}"
                ));
            }
        }
    }

    pub(super) fn flags(&mut self, table: Table) -> Result<FlagValues, String> {
        let mut flags = FlagValues::new();
        for (key, value) in table {
            let key = key.replace('_', "-");
            let Some(flag) = self.flag(&key)? else { continue };

            if key == "model-option"
                && let Value::Table(options) = &value
                && let Some(name) = options.keys().find(|name| is_budget(name))
            {
                let fault = format!(
                    "`{name}` is in the table `model-option`, so it would only be sent to the model's server"
                );
                return Err(Diagnostic::new(fault).hint(MOVE_UP).to_string());
            }

            let values = values_of(flag, value).map_err(|expected| format!("`{key}` must be {expected}"))?;
            let values = values
                .into_iter()
                .map(|value| self.located(&key, value))
                .collect();
            if flags.insert(key.clone(), values).is_some() {
                return Err(format!("`{key}` is set twice"));
            }
        }
        Ok(flags)
    }

    /// Returns the flag for a key, or `None` if the key has no effect on this command.
    fn flag(&mut self, key: &str) -> Result<Option<&'a Arg>, String> {
        let flag = self
            .command
            .get_arguments()
            .find(|flag| flag.get_long() == Some(key));

        if !self.allowed.contains(key) {
            return Err(match flag {
                Some(_) => Diagnostic::new(format!("a file cannot set `{key}`"))
                    .hint(format!("use the flag `--{key}`"))
                    .to_string(),
                None => self.unknown_key_error(key),
            });
        }
        if flag.is_some() {
            return Ok(flag);
        }

        // Without its address, the run would measure whatever the workers serve under the model's name.
        if matches!(key, "base-url" | "serve") {
            return Err(Diagnostic::new(format!(
                "a cluster's workers have the addresses of the models, so `{key}` cannot be used"
            ))
            .hint("choose one of their endpoints with `endpoint = \"NAME\"`")
            .to_string());
        }

        self.ignored.insert(key.to_owned());
        Ok(None)
    }

    fn unknown_key_error(&self, key: &str) -> String {
        let hint = match similar(key, self.allowed.iter().map(String::as_str)) {
            Some(near) => format!("did you mean `{near}`?"),
            None => "the keys are the flags in `--help`, without the dashes in front".to_owned(),
        };
        Diagnostic::new(format!("unknown key `{}`", one_line(key, NAME_CHARS_MAX)))
            .hint(hint)
            .to_string()
    }

    /// If a value contains a relative path, makes that path start at the file's directory. Expands `~`.
    fn located(&self, key: &str, value: String) -> String {
        if PATH_KEYS.contains(&key) {
            return self.resolve(&value);
        }

        let before_colon = value.split(':').next().unwrap_or_default();
        match (key, before_colon) {
            ("method" | "python" | "benchmark", _) if value.contains('/') => self.resolve(&value),
            ("method", _) if split_function(&value).is_some() => self.resolve(&value),
            ("benchmark", name) if has_manifest(&self.resolve(name)) => self.resolve(&value),
            ("model", "recorded") | ("comparator", "checker") => self.resolve_after(':', &value),
            ("comparator", "interactor") => match value.split_once(",checker:") {
                Some((interactor, checker)) => {
                    let interactor = self.resolve_after(':', interactor);
                    format!("{interactor},checker:{}", self.resolve(checker))
                }
                None => self.resolve_after(':', &value),
            },
            ("api-key-file", _) => self.resolve_after('=', &value),
            _ => value,
        }
    }

    /// Resolves a path against the file's directory, or against the home directory if it starts with `~`.
    fn resolve(&self, path: &str) -> String {
        let resolved = in_own_home(path).unwrap_or_else(|| self.directory.join(path));
        resolved.display().to_string()
    }

    /// Resolves the path in a value that may begin with a name and `mark`, as `recorded:FILE` does.
    fn resolve_after(&self, mark: char, value: &str) -> String {
        match value.split_once(mark) {
            Some((prefix, path)) if !prefix.contains('/') => format!("{prefix}{mark}{}", self.resolve(path)),
            Some(_) | None => self.resolve(value),
        }
    }
}

/// Returns the names in the `NAME=VALUE` pairs of a flag, or `None` if the flag is not set.
fn pair_names(flags: &FlagValues, flag: &str) -> Option<BTreeSet<String>> {
    let pairs = flags.get(flag)?.iter().filter_map(|pair| pair.split_once('='));
    Some(pairs.map(|(name, _)| one_line(name, NAME_CHARS_MAX)).collect())
}

fn is_budget(key: &str) -> bool {
    BUDGET_KEYS.contains(&key.replace('_', "-").as_str())
}

/// Returns the argument of a method that looks like a budget, if neither the file nor the command line sets a real one.
pub(super) fn misplaced_budget(flags: &FlagValues, command_line: &FlagValues) -> Option<String> {
    if flags.keys().chain(command_line.keys()).any(|key| is_budget(key)) {
        return None;
    }
    pair_names(flags, "method-arg")?
        .into_iter()
        .find(|name| is_budget(name))
}

/// Returns the settings that can send a key to a new address or start an executable, as the user should see them.
pub(super) fn risky_settings(flags: &FlagValues) -> Vec<String> {
    let settings = flags
        .iter()
        .flat_map(|(key, values)| values.iter().map(move |value| (key, value)));
    let risky = settings.filter(|(key, value)| match key.as_str() {
        "base-url" | "api-key-file" | "python" | "serve" => true,
        "endpoint" => value.contains('='),
        "method" => value.contains('/') || split_function(value).is_some(),
        _ => false,
    });

    // Show the whole value. An address could hide its real host behind a long beginning.
    risky.map(|(key, value)| format!("{key} = {value:?}")).collect()
}

/// Converts a value to the values of a flag. The error describes the expected value.
fn values_of(flag: &Arg, value: Value) -> Result<Vec<String>, &'static str> {
    if !flag.get_action().takes_values() {
        return match value {
            Value::Boolean(true) => Ok(Vec::new()),
            Value::Boolean(false) => Ok(vec![SWITCHED_OFF.to_owned()]),
            _ => Err("`true` or `false`"),
        };
    }

    let is_repeatable = matches!(flag.get_action(), ArgAction::Append);
    match value {
        Value::Array(values) if values.is_empty() => Err("a list with at least one value"),
        Value::Array(values) if is_repeatable => values.into_iter().map(text_of).collect(),
        Value::Array(values) if flag.get_long() == Some("tests") => {
            let tiers: Vec<String> = values.into_iter().map(text_of).collect::<Result<_, _>>()?;
            Ok(vec![tiers.join(",")])
        }
        Value::Table(pairs) if is_repeatable && !pairs.is_empty() => pairs
            .iter()
            .map(|(name, value)| format_pair(flag, name, value))
            .collect(),
        value => Ok(vec![text_of(value)?]),
    }
}

/// Formats an entry of a table as `NAME=VALUE`. The error describes the expected table.
fn format_pair(flag: &Arg, name: &str, value: &Value) -> Result<String, &'static str> {
    if let Value::String(text) = value
        && flag.get_long() != Some("method-arg")
        && (flag.get_long() != Some("model-option") || is_python(text))
    {
        return Ok(format!("{name}={text}"));
    }

    let json = serde_json::to_string(value).map_err(|_| "a table of JSON values")?;
    Ok(format!("{name}={json}"))
}

/// Whether a string holds a Python constant or collection, which the flag's parser then converts or refuses. Any other
/// string in a table is sent as it is, even if it looks like a number or JSON.
fn is_python(text: &str) -> bool {
    let is_literal = python_to_json(text).is_some_and(|value| !value.is_string() && !value.is_number());
    (is_literal || text.starts_with("{'")) && serde_json::from_str::<serde_json::Value>(text).is_err()
}

fn text_of(value: Value) -> Result<String, &'static str> {
    match value {
        Value::String(text) if !text.contains('\0') => Ok(text),
        Value::Integer(number) => Ok(number.to_string()),
        Value::Float(number) => Ok(number.to_string()),
        Value::Datetime(date) => Ok(date.to_string()),
        Value::String(_) | Value::Boolean(_) => Err("a text or a number"),
        Value::Array(_) | Value::Table(_) => Err(
            "a single value; only lists for `model`, `benchmark`, `problems` and `method` make several runs",
        ),
    }
}
