//! Warns of flags that a command accepts, but that cannot take effect. `rules` says which they are, and why.
//!
//! Only the command line and an experiment's file count. A variable may be meant for other commands.

mod facts;
mod rules;

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::amounts::plural;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};

pub(crate) use self::facts::{RunFacts, ServerFacts, Way};
use self::rules::{IDENTIFYING_REASONS, RUN_RULES, SERVER_RULES};
use crate::console::messages::{hint, warning};
use crate::request::options::FlagValues;

/// Collects the flags that take effect in none of a command's runs.
#[derive(Default)]
pub(crate) struct UnusedFlags {
    /// The reason for each flag with its values, or `None` once a run uses it.
    reasons: BTreeMap<(String, Vec<String>), Option<&'static str>>,
    /// Whether a repeated command would find a paid run again.
    is_repeatable: bool,
}

impl RunFacts<'_> {
    /// Prints the warnings of a command that has only this run.
    pub(crate) fn warn(&self) {
        let mut unused = UnusedFlags::default();
        unused.add(self);
        unused.warn();
    }
}

impl ServerFacts {
    /// Prints the warnings about the server's flags.
    pub(crate) fn warn(&self, flags: &FlagValues) {
        let mut unused = UnusedFlags::default();
        unused.add_flags(flags, |flag| {
            let rule = SERVER_RULES
                .iter()
                .find(|rule| rule.flags.contains(&flag) && (rule.applies)(self))?;
            Some(rule.reason)
        });
        unused.warn();
    }
}

impl UnusedFlags {
    /// Adds the flags of one run.
    pub(crate) fn add(&mut self, run: &RunFacts<'_>) {
        self.is_repeatable |= run.is_repeatable();
        self.add_flags(&run.options.given_flags, |flag| {
            let rule = RUN_RULES
                .iter()
                .find(|rule| rule.flags.contains(&flag) && (rule.applies)(run))?;
            Some(rule.reason)
        });
    }

    /// Prints one warning for each reason.
    pub(crate) fn warn(&self) {
        let mut by_reason: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for ((flag, values), reason) in &self.reasons {
            if let Some(reason) = reason {
                by_reason
                    .entry(reason)
                    .or_default()
                    .insert(self.label(flag, values));
            }
        }

        for (reason, flags) in by_reason {
            let flags: Vec<String> = flags.into_iter().collect();
            let have = plural(flags.len(), "has", "have");
            warning!("{} {have} no effect, because {reason}", flags.join(", "));
            if self.is_repeatable && IDENTIFYING_REASONS.contains(&reason) {
                hint!(
                    "such flags still identify the run; once it has begun, removing them asks the model again"
                );
            }
        }
    }

    fn add_flags(&mut self, flags: &FlagValues, reason_for: impl Fn(&str) -> Option<&'static str>) {
        for (flag, values) in flags {
            let key = (flag.clone(), values.clone());
            if let Some(reason) = reason_for(flag) {
                self.reasons.entry(key).or_insert(Some(reason));
            } else {
                self.reasons.insert(key, None);
            }
        }
    }

    /// Names a flag. If an experiment gives it different values, the name says which one is meant.
    fn label(&self, flag: &str, values: &[String]) -> String {
        let value_count = self.reasons.keys().filter(|(name, _)| name == flag).count();
        if value_count == 1 {
            return format!("`--{flag}`");
        }

        format!("`--{flag} {}`", one_line(&values.join(" "), NAME_CHARS_MAX))
    }
}
