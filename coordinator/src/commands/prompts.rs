//! `coordinator prompts`: shows or exports the prompt templates.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::{Args, Subcommand};
use roundhouse_proto::PromptSet;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::shell::shell_path;
use roundhouse_worker::generate::prompts::{self, PromptError};

use crate::console::exit_code::{self, WithHint as _};
use crate::console::messages::{hint, note, printing};
use crate::console::table::print;
use crate::spec::benchmark::BenchmarkChoice;
use crate::spec::templates::file_name;

/// Templates by name.
type TemplateSources = BTreeMap<String, &'static str>;

/// Subcommands of `coordinator prompts`.
#[derive(Debug, Subcommand)]
pub enum PromptsCommand {
    /// List the built-in templates, or print one of them
    Show(ShowArgs),
    /// Export the built-in templates, to edit them and use them with `run --prompts DIR`
    Export(ExportArgs),
}

/// Arguments of `coordinator prompts show`.
#[derive(Debug, Args)]
pub struct ShowArgs {
    /// Name of a template
    #[arg(value_name = "NAME")]
    pub name: Option<String>,
    /// Show the templates that this benchmark uses
    #[arg(long, value_name = "NAME[:VARIANT]|DIR")]
    pub benchmark: Option<String>,
}

/// Arguments of `coordinator prompts export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Directory to write to, created if necessary; existing template files are not overwritten
    #[arg(value_name = "DIR")]
    pub dir: PathBuf,
    /// Export only the templates that this benchmark uses
    #[arg(long, value_name = "NAME[:VARIANT]|DIR")]
    pub benchmark: Option<String>,
}

/// Shows or exports templates.
pub fn run(command: &PromptsCommand) -> anyhow::Result<()> {
    match command {
        PromptsCommand::Show(args) => show(
            args.name.as_deref(),
            benchmark_templates(args.benchmark.as_deref())?,
        ),
        PromptsCommand::Export(args) => export(&args.dir, benchmark_templates(args.benchmark.as_deref())?),
    }
}

/// Returns the templates of a benchmark's protocol, by name. The map is empty if no benchmark is given, or if the
/// benchmark uses the built-in templates.
fn benchmark_templates(flag: Option<&str>) -> anyhow::Result<TemplateSources> {
    let choice = printing(|messages| BenchmarkChoice::from_flag(flag, messages))?;
    let protocol = choice.and_then(|choice| choice.protocol());
    let templates = protocol
        .into_iter()
        .flat_map(|protocol| &protocol.prompts.templates);
    Ok(templates
        .map(|(name, source)| (name.clone(), source.as_str()))
        .collect())
}

fn show(name: Option<&str>, overrides: TemplateSources) -> anyhow::Result<()> {
    if name.is_none() && !overrides.is_empty() {
        let blocks: Vec<String> = overrides
            .iter()
            .rev()
            .filter(|(_, source)| !source.is_empty())
            .map(|(name, source)| format!("==> {} <==\n{}\n", file_name(name), source.trim_end()))
            .collect();
        return print(&blocks.join("\n"));
    }

    let mut sources = prompts::sources();
    sources.extend(overrides);

    let text = match name {
        Some(PromptSet::SYSTEM) if !sources.contains_key(PromptSet::SYSTEM) => {
            return Err(exit_code::usage("there is no built-in system message")
                .hint("write one to `system.j2` in the directory of `--prompts`"));
        }
        Some(name) => {
            let unknown = || PromptError::Unknown {
                name: name.to_owned(),
            };
            let source = sources.get(name).ok_or_else(|| exit_code::usage(unknown()))?;
            (*source).to_owned()
        }
        None => prompts::names()
            .into_iter()
            .map(|name| format!("{name:<14} {}\n", prompts::purpose(name).unwrap_or_default()))
            .collect(),
    };
    print(&text)
}

fn export(dir: &Path, overrides: TemplateSources) -> anyhow::Result<()> {
    std::fs::create_dir_all(dir).with_context(|| format!("create `{}`", dir.display()))?;

    let is_general = overrides.is_empty();
    let sources = if is_general { prompts::sources() } else { overrides };
    let places: Vec<(PathBuf, &str)> = sources
        .iter()
        .map(|(name, source)| (dir.join(file_name(name)), *source))
        .collect();
    if let Some((place, _)) = places.iter().find(|(place, _)| place.exists()) {
        return Err(exit_code::usage(format!("`{}` already exists", place.display()))
            .hint("choose another directory, or remove the file to write it again"));
    }

    for (place, source) in &places {
        std::fs::write(place, source).with_context(|| format!("write `{}`", place.display()))?;
    }

    note!(
        "wrote {} to `{}`",
        counted(places.len(), "template"),
        dir.display()
    );
    hint!(
        "use them with `coordinator run --prompts {}`; the built-in template is used for each one that you \
         delete",
        shell_path(dir)
    );
    if is_general {
        hint!(
            "most benchmarks have a prompt of their own; to start from that, export with `--benchmark NAME`"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;
    use crate::spec::templates::load;

    #[test]
    fn export_round_trips_and_never_overwrites() {
        let place = tempfile::tempdir().unwrap();
        let dir = place.path().join("a/b");
        export(&dir, TemplateSources::new()).unwrap();
        std::fs::write(dir.join(".coder.j2.swp"), "an editor's").unwrap();
        let read = load(&dir).unwrap().templates;
        let written = prompts::sources()
            .into_iter()
            .map(|(name, text)| (name, text.to_owned()));
        assert_eq!(read, written.collect());
        std::fs::write(dir.join("coder.j2"), "Mine.").unwrap();
        let error = export(&dir, TemplateSources::new()).unwrap_err().to_string();
        assert!(error.contains("already exists"), "{error}");
        assert_eq!(load(&dir).unwrap().templates["coder"], "Mine.");
    }
}
