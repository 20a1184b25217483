//! The tips for an unexpected argument, in both programs.
//!
//! Clap suggests any flag that has most letters in common with the argument. Among a hundred flags that is often a wrong
//! one, so a tip here needs a typo, an abbreviation, a known flag of another tool, or a flag that belongs to a worker.

use std::ffi::OsString;

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgMatches, Command};

/// Our flags, each with its names in other tools, such as EvalPlus, LiveCodeBench, Inspect and lm-evaluation-harness.
/// A flag with a `<VALUE>` is suggested only where it takes such a value.
const OTHER_NAMES: [(&str, &[&str]); 14] = [
    ("--benchmark", &["dataset", "task", "tasks"]),
    ("--samples <N>", &["epochs", "n", "n-samples", "num-samples"]),
    ("--temperature 0", &["greedy"]),
    ("--max-tokens", &["max-length-generation", "max-new-tokens"]),
    ("--model-option top_k=N", &["top-k"]),
    ("--model-option", &["gen-kwargs"]),
    ("--model-for", &["model-role"]),
    ("--base-url", &["model-base-url"]),
    ("--ids", &["sample-id"]),
    ("--since", &["start-date"]),
    ("--until", &["end-date"]),
    ("--output-dir", &["root", "log-dir", "output-path"]),
    ("--eval-workers", &["num-process-evaluate"]),
    ("--generate-only", &["generation-only"]),
];
/// The subcommands that describe a run for a cluster.
const CLUSTER_COMMANDS: [&str; 2] = ["submit", "start"];
/// The flags of `run` that belong to the workers in a cluster, each with the arguments of `worker join` that replace it.
const WORKER_FLAGS: [(&str, &str); 15] = [
    ("base-url", "--role gen --endpoint NAME=URL"),
    (
        "api-key-file",
        "--role gen --endpoint NAME=URL --api-key-file FILE",
    ),
    ("serve", "--role gen --serve COMMAND --model MODEL"),
    ("serve-timeout", "--role gen --serve COMMAND --serve-timeout TIME"),
    ("no-stream", "--role gen --no-stream"),
    ("first-token-timeout", "--role gen --first-token-timeout TIME"),
    ("next-token-timeout", "--role gen --next-token-timeout TIME"),
    ("answers", "--role gen --answers DIR"),
    ("answers-id", "--role gen --answers DIR --answers-id ID"),
    ("workers", "--role gen --slots N"),
    ("eval-workers", "--role eval --slots N"),
    ("python", "--role eval --python PATH"),
    ("allow-loopback", "--role eval --allow-loopback"),
    ("allow-weak-isolation", "--role eval --allow-weak-isolation"),
    ("i-know-this-is-unsafe", "--role eval --i-know-this-is-unsafe"),
];
/// The flags of other tools that only look like one of ours.
const FALSE_FRIENDS: [&str; 3] = ["evaluate", "timeout", "tp"];
/// The most edits that a typo has.
const EDITS_MAX: usize = 2;
/// The length of the shortest abbreviation, in bytes.
const ABBREVIATION_BYTES_MIN: usize = 3;

/// Parses the program's arguments, or exits with the error or the help.
pub fn matches_or_exit(program: &mut Command, is_benchmark: fn(&str) -> bool) -> ArgMatches {
    let words: Vec<OsString> = std::env::args_os().collect();
    matches(program, &words, is_benchmark).unwrap_or_else(|error| error.exit())
}

/// Parses a command line. `is_benchmark` tells whether a stray word is a value for `--benchmark`.
///
/// # Errors
/// Returns the usage error with our tips, or the help if the words ask for it.
pub fn matches(
    program: &mut Command,
    words: &[OsString],
    is_benchmark: fn(&str) -> bool,
) -> Result<ArgMatches, clap::Error> {
    let parsed = program.try_get_matches_from_mut(words);
    parsed.map_err(|mut error| {
        correct_tip(&mut error, program, words, is_benchmark);
        error
    })
}

/// Replaces clap's tip if `error` is about an unexpected argument.
fn correct_tip(
    error: &mut clap::Error,
    program: &Command,
    words: &[OsString],
    is_benchmark: fn(&str) -> bool,
) {
    let argument = match error.get(ContextKind::InvalidArg) {
        Some(ContextValue::String(argument)) if error.kind() == ErrorKind::UnknownArgument => {
            argument.clone()
        }
        _ => return,
    };
    let command = refusing_command(program, words, &argument);

    let name = argument.trim_start_matches('-').to_lowercase().replace('_', "-");
    let counterpart = if argument.starts_with('-') {
        counterpart_of(&name, command).map(str::to_owned)
    } else {
        let is_meant = flag_named(command, "benchmark").is_some() && is_benchmark(&argument);
        is_meant.then(|| format!("--benchmark {argument}"))
    };
    let for_workers = worker_tips(&argument, command);
    let similar = if argument.starts_with("--") && counterpart.is_none() && for_workers.is_empty() {
        similar_flag(&name, command)
    } else {
        None
    };

    // Clap's usage line includes the flag that it suggests.
    let similar = similar.map(|name| ContextValue::String(format!("--{name}")));
    let earlier = error.remove(ContextKind::SuggestedArg);
    if earlier.is_some() && earlier != similar {
        let usage = command.clone().render_usage();
        error.insert(ContextKind::Usage, ContextValue::StyledStr(usage));
    }

    // Clap's other tips are sound if they repeat the argument, as in "'run --model' exists".
    let mut tips = match error.remove(ContextKind::Suggested) {
        Some(ContextValue::StyledStrs(tips)) => tips,
        _ => Vec::new(),
    };
    tips.retain(|tip| tip.to_string().contains(&format!("{argument}'")));

    if let Some(similar) = similar {
        error.insert(ContextKind::SuggestedArg, similar);
        return;
    }
    if let Some(counterpart) = counterpart {
        let valid = command.get_styles().get_valid();
        tips = vec![StyledStr::from(format!(
            "use '{valid}{counterpart}{valid:#}' instead"
        ))];
    }
    if !for_workers.is_empty() {
        tips = for_workers;
    }
    if !tips.is_empty() {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
    }
}

/// Returns the subcommand that the words before `argument` select.
fn refusing_command<'c>(program: &'c Command, words: &[OsString], argument: &str) -> &'c Command {
    let is_argument = |word: &OsString| word.to_string_lossy().split('=').next() == Some(argument);

    let mut command = program;
    for word in words.iter().skip(1).take_while(|word| !is_argument(word)) {
        command = command.find_subcommand(word).unwrap_or(command);
    }
    command
}

/// Returns what to write instead of another tool's flag, if the command has that.
fn counterpart_of(name: &str, command: &Command) -> Option<&'static str> {
    let (ours, _) = OTHER_NAMES.into_iter().find(|(_, names)| names.contains(&name))?;
    let long = ours.trim_start_matches('-').split(' ').next()?;
    let flag = flag_named(command, long)?;

    let takes_value = !ours.contains('<') || flag.to_string() == ours;
    takes_value.then_some(ours)
}

/// Returns the tips for a flag of `run` that a cluster's workers take instead of `command`.
fn worker_tips(argument: &str, command: &Command) -> Vec<StyledStr> {
    let name = argument.strip_prefix("--").unwrap_or_default().replace('_', "-");
    let Some((_, arguments)) = WORKER_FLAGS.into_iter().find(|(flag, _)| *flag == name) else {
        return Vec::new();
    };
    if !CLUSTER_COMMANDS.contains(&command.get_name()) {
        return Vec::new();
    }

    let valid = command.get_styles().get_valid();
    let mut tips = vec![format!(
        "in a cluster, this setting belongs to the workers; start them with '{valid}worker join {arguments}{valid:#}'"
    )];
    if arguments.contains("--endpoint") {
        tips.push(format!(
            "if the workers have several endpoints, choose one here with '{valid}--endpoint NAME{valid:#}'"
        ));
    }
    tips.into_iter().map(StyledStr::from).collect()
}

/// Returns the flag of which `name` is a misspelling, or the only one that it abbreviates.
fn similar_flag<'c>(name: &str, command: &'c Command) -> Option<&'c str> {
    let is_foreign = OTHER_NAMES.iter().any(|(_, names)| names.contains(&name));
    if is_foreign || FALSE_FRIENDS.contains(&name) {
        return None;
    }

    let visible = command.get_arguments().filter(|flag| !flag.is_hide_set());
    let flags: Vec<&str> = visible.filter_map(Arg::get_long).collect();

    let edits_max = (name.len() / 4).clamp(1, EDITS_MAX);
    let distances = flags
        .iter()
        .map(|flag| (strsim::damerau_levenshtein(name, flag), *flag));
    if let Some((edits, nearest)) = distances.min()
        && edits <= edits_max
    {
        return Some(nearest);
    }

    let completions: Vec<&str> = flags.into_iter().filter(|flag| flag.starts_with(name)).collect();
    match completions[..] {
        [only] if name.len() >= ABBREVIATION_BYTES_MIN => Some(only),
        _ => None,
    }
}

fn flag_named<'c>(command: &'c Command, name: &str) -> Option<&'c Arg> {
    command.get_arguments().find(|flag| flag.get_long() == Some(name))
}
