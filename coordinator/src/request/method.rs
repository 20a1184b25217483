//! The options that choose a run's method.

use std::collections::BTreeSet;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::names::UnknownName;
use roundhouse_proto::{ExternalMethod, GenerationMethod, MethodId};
use roundhouse_text::secrets::find_keys;
use roundhouse_worker::external::{InstalledMethod, MethodFileError, split_function};
use serde_json::Value;

use crate::console::exit_code::{self, WithHint as _};
use crate::messages::list::MessageList;

/// The default for `--method-timeout`.
const TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// The default for `--method-calls`.
const CALLS_MAX: u32 = 100;

/// The method of a run.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "each field is described by its flag")]
pub struct MethodOptions {
    pub choice: Option<MethodChoice>,
    pub arguments: Vec<(String, Value)>,
    pub method_timeout: Option<Duration>,
    pub method_calls: Option<u32>,
    /// For a baseline, the method that it is compared with. The programs of both get the same additions.
    pub baseline_of: Option<Box<Self>>,
}

/// The value of `--method`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MethodChoice {
    /// A built-in method.
    BuiltIn(GenerationMethod),
    /// An executable or a Python function on this machine.
    File(InstalledMethod),
    /// Any other name. `submit` looks it up among the workers' methods.
    Unknown(String),
    /// A method that `submit` found on the workers.
    OfWorkers(MethodId),
}

impl FromStr for MethodChoice {
    type Err = MethodFileError;

    fn from_str(text: &str) -> Result<Self, MethodFileError> {
        let is_function_here = split_function(text).is_some_and(|(file, _)| Path::new(file).exists());
        match text.parse() {
            Ok(method) => Ok(Self::BuiltIn(method)),
            Err(_) if text.contains('/') || is_function_here => {
                InstalledMethod::open(None, Path::new(text)).map(Self::File)
            }
            Err(_) => Ok(Self::Unknown(text.to_owned())),
        }
    }
}

impl MethodOptions {
    /// Whether the method is external, even if the workers have yet to say which one its name stands for.
    pub fn is_external(&self) -> bool {
        !matches!(self.choice, None | Some(MethodChoice::BuiltIn(_)))
    }

    /// Returns the built-in method that the flag selects. An external method takes the other settings of `direct`.
    pub fn built_in(&self) -> Option<GenerationMethod> {
        match self.choice.as_ref()? {
            MethodChoice::BuiltIn(method) => Some(*method),
            MethodChoice::File(_) | MethodChoice::Unknown(_) | MethodChoice::OfWorkers(_) => {
                Some(GenerationMethod::Direct)
            }
        }
    }

    /// Returns the executable, if the flag names one on this machine.
    pub fn file(&self) -> Option<&InstalledMethod> {
        match &self.choice {
            Some(MethodChoice::File(method)) => Some(method),
            _ => None,
        }
    }

    /// Returns the settings of the external method, if the flag selects one.
    pub fn external(&self) -> Option<ExternalMethod> {
        let id = match self.choice.as_ref()? {
            MethodChoice::File(method) => &method.id,
            MethodChoice::OfWorkers(id) => id,
            MethodChoice::BuiltIn(_) | MethodChoice::Unknown(_) => return None,
        };

        let timeout_ms = self.method_timeout.unwrap_or(TIMEOUT).as_millis();
        Some(ExternalMethod {
            id: id.clone(),
            timeout_ms: u64::try_from(timeout_ms).unwrap_or(u64::MAX),
            calls_max: self.method_calls.unwrap_or(CALLS_MAX),
            arguments: self.arguments.iter().cloned().collect(),
        })
    }

    /// Checks that the method is known, and that the limits and arguments apply to it.
    ///
    /// # Errors
    /// Returns a usage error with the reason and a hint.
    pub fn check(&self, messages: &mut MessageList) -> anyhow::Result<()> {
        let has_limits = self.method_timeout.is_some() || self.method_calls.is_some();
        match &self.choice {
            Some(MethodChoice::Unknown(name)) => {
                if let Some((file, _)) = split_function(name) {
                    return Err(exit_code::usage(format!(
                        "the method's file `{file}` does not exist"
                    )));
                }

                let error = UnknownName::new::<GenerationMethod>("method", name);
                let example = if Path::new(name).is_file() {
                    name
                } else {
                    "mine.py"
                };
                Err(exit_code::usage(error).hint(format!(
                    "name a function of your own as `--method {example}:solve`, or an executable as `--method ./{example}`"
                )))
            }
            None | Some(MethodChoice::BuiltIn(_)) if has_limits => Err(exit_code::usage(
                "`--method-timeout` and `--method-calls` apply only to an executable method",
            )
            .hint("leave them out, or add `--method PATH`")),
            None | Some(MethodChoice::BuiltIn(_)) if !self.arguments.is_empty() => Err(exit_code::usage(
                "`--method-arg` applies only to a method of your own",
            )
            .hint("leave it out, or add `--method FILE.py:FUNCTION`")),
            _ => self.check_arguments(messages),
        }
    }

    fn check_arguments(&self, messages: &mut MessageList) -> anyhow::Result<()> {
        let mut names = BTreeSet::new();
        for (name, value) in &self.arguments {
            if !names.insert(name) {
                return Err(exit_code::usage(format!("`--method-arg` sets `{name}` twice")));
            }
            if let Some(text @ ("True" | "False" | "None")) = value.as_str() {
                messages.warning(format!(
                    "`--method-arg {name}={text}` passes a text; JSON has `true`, `false` and `null`"
                ));
            }

            let is_key = find_keys(&value.to_string()).next().is_some();
            if is_key {
                let warning = Diagnostic::new(format!(
                    "`--method-arg {name}` looks like a key, and will be stored in the run directory and its reports"
                ));
                messages.warning(
                    warning.hint("if it is a secret, let the method read it from a file, such as `.env`"),
                );
            }
        }

        let bytes = self.external().map_or(0, |method| method.arguments_json().len());
        if bytes > ExternalMethod::ARGUMENTS_BYTES_MAX {
            let kibibytes = ExternalMethod::ARGUMENTS_BYTES_MAX >> 10;
            return Err(
                exit_code::usage(format!("the values of `--method-arg` exceed {kibibytes} KiB"))
                    .hint("put long texts into a file that the method reads"),
            );
        }
        Ok(())
    }
}
