//! Expands a `model` with `*` into the checkpoints that it matches, for experiments with `serve`.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use glob::{MatchOptions, Pattern};
use roundhouse_dataset::natural_order;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};
use roundhouse_worker::llm::served::with_home;

use super::served;
use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::note;
use crate::request::machine::Machine;
use crate::request::{LocalRequest, RUNS_MAX, RunRequest};

/// A checkpoint that has changed within this time may still be being written.
const QUIET_TIME: Duration = Duration::from_mins(1);
/// The endings of the files and directories that trainers and download tools rename once they are complete.
const UNFINISHED: [&str; 4] = ["tmp", "part", "partial", "incomplete"];
/// The depth to which a checkpoint's directory is examined.
const DEPTH_MAX: u32 = 3;

/// Replaces the runs of each pattern with those of its finished checkpoints. The runs of one model stay together.
pub(crate) fn expanded(request: &LocalRequest) -> anyhow::Result<Vec<RunRequest<Machine>>> {
    let mut all = Vec::new();
    for runs in request.runs.chunk_by(served::share_server) {
        if let Some(serve) = &runs[0].place.serve
            && let Some(pattern) = &runs[0].options.model
            && pattern.contains('*')
        {
            if request.experiment.is_none() {
                return Err(usage("a pattern in `--model` makes several runs")
                    .hint("put it into an experiment file, for `--config FILE`"));
            }

            let directory = serve.directory.as_deref().unwrap_or(Path::new(""));
            let models = finished(directory, pattern)?;
            if all.len() + models.len() * runs.len() > RUNS_MAX {
                return Err(usage(format!("an experiment may have at most {RUNS_MAX} runs")));
            }

            for model in models {
                for mut run in runs.iter().cloned() {
                    run.options.model = Some(model.clone());
                    all.push(run);
                }
            }
        } else {
            all.extend_from_slice(runs);
        }
    }
    Ok(all)
}

/// Returns the paths that match, relative to `directory` and in natural order.
fn finished(directory: &Path, pattern: &str) -> anyhow::Result<Vec<String>> {
    let pattern = &with_home(pattern);
    let shown = one_line(pattern, MESSAGE_CHARS_MAX);
    let directory = std::path::absolute(directory.join(".")).context("find the working directory")?;
    let whole = Path::new(&Pattern::escape(&directory.to_string_lossy())).join(pattern);
    let options = MatchOptions {
        require_literal_leading_dot: true,
        ..MatchOptions::new()
    };

    let paths = glob::glob_with(&whole.to_string_lossy(), options)
        .map_err(|error| usage(format!("`{shown}`: {}", error.msg)))?;
    let mut paths: Vec<PathBuf> = paths.take(RUNS_MAX + 1).collect::<Result<_, _>>()?;
    if paths.is_empty() {
        return Err(usage(format!(
            "nothing in `{}` matches the model `{shown}`",
            directory.display()
        )));
    }

    remove_aliases(&mut paths);
    paths.sort_by_key(|path| natural_order(path.as_os_str()));

    let mut models = Vec::new();
    for path in paths {
        let model_path = if pattern.starts_with('/') {
            &path
        } else {
            path.trim_prefix(&directory)
        };
        let model = model_path.to_string_lossy().into_owned();

        if is_finished(&path, 0) {
            models.push(model);
        } else {
            note!(
                "skipping `{}`, which seems to be still being written",
                one_line(&model, MESSAGE_CHARS_MAX)
            );
        }
    }
    Ok(models)
}

/// Removes the links to other paths in the list. A link such as `latest` would keep the score of its first target.
fn remove_aliases(paths: &mut Vec<PathBuf>) {
    let originals: Vec<PathBuf> = paths
        .iter()
        .filter(|path| !path.is_symlink())
        .filter_map(|path| path.canonicalize().ok())
        .collect();

    paths.retain(|path| {
        let is_alias = path.is_symlink()
            && path
                .canonicalize()
                .is_ok_and(|target| originals.contains(&target));
        !is_alias
    });
}

/// Whether nothing at `path` is empty, temporary, recently changed, or an index of weights that are missing.
fn is_finished(path: &Path, depth: u32) -> bool {
    let Ok(metadata) = path.metadata() else {
        return false;
    };

    let is_recent = metadata
        .modified()
        .is_ok_and(|time| time.elapsed().unwrap_or_default() < QUIET_TIME);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_empty_file = depth == 0 && metadata.is_file() && metadata.len() == 0;
    if is_recent || is_temporary(&name) || is_empty_file {
        return false;
    }

    // Hugging Face's libraries write the index after the shards.
    if is_shard(&name) && !has_index_beside(path) {
        return false;
    }
    if name.ends_with(".index.json") && lacks_shard(path).unwrap_or(true) {
        return false;
    }

    match fs::read_dir(path) {
        Ok(entries) if depth < DEPTH_MAX => {
            let mut entries = entries.flatten().peekable();
            let is_empty_checkpoint = depth == 0 && entries.peek().is_none();
            !is_empty_checkpoint && entries.all(|entry| is_finished(&entry.path(), depth + 1))
        }
        Ok(_) | Err(_) => true,
    }
}

fn is_temporary(name: &str) -> bool {
    let ending = name.rsplit(['.', '-', '_']).next().unwrap_or(name);
    name.starts_with("tmp-") || UNFINISHED.contains(&ending)
}

fn is_shard(name: &str) -> bool {
    name.starts_with("model-") && name.contains("-of-") && name.ends_with(".safetensors")
}

fn has_index_beside(shard: &Path) -> bool {
    let Some(Ok(siblings)) = shard.parent().map(fs::read_dir) else {
        return false;
    };

    siblings
        .flatten()
        .any(|entry| entry.file_name().to_string_lossy().ends_with(".index.json"))
}

/// Reads an index of Hugging Face's format. Returns `None` if it is not complete JSON.
fn lacks_shard(index: &Path) -> Option<bool> {
    let bytes = fs::read(index).ok()?;
    let json: serde_json::Value = serde_json::from_slice(&bytes).ok()?;
    let Some(weight_map) = json["weight_map"].as_object() else {
        return Some(false);
    };

    let mut shards = weight_map.values().filter_map(serde_json::Value::as_str);
    Some(shards.any(|name| !index.with_file_name(name).exists()))
}
