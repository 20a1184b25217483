//! The headings under which `coordinator --help` lists the commands.

use std::fmt::Write as _;

/// Each heading with its commands, in the order of the manual.
pub(super) const GROUPS: [(&str, &[&str]); 4] = [
    (
        "Run",
        &["run", "evaluate", "reproduce", "dataset", "prompts", "doctor"],
    ),
    (
        "Results",
        &["view", "show", "compare", "report", "export", "figures"],
    ),
    (
        "Cluster",
        &[
            "start", "submit", "status", "watch", "explain", "fetch", "pause", "resume", "priority",
            "cancel", "retry", "workers", "drain", "alloc", "health",
        ],
    ),
    (
        "Maintenance",
        &[
            "runs",
            "credential",
            "cert",
            "backup",
            "restore",
            "repair",
            "compact",
            "completions",
        ],
    ),
];

/// How many of the first groups `--help` lists last. The list is longer than a terminal, which then shows only its end.
const EVERYDAY_GROUPS: usize = 2;

/// Lists the subcommands under headings. Clap supports only one heading for subcommands, so the list is embedded in the
/// help template.
pub(super) fn with_headings(program: clap::Command) -> clap::Command {
    let styles = program.get_styles();
    let header = styles.get_header();
    let literal = styles.get_literal();
    let names = program.get_subcommands().map(clap::Command::get_name);
    let width = names.map(str::len).max().unwrap_or_default();

    let mut groups = GROUPS;
    groups.rotate_left(EVERYDAY_GROUPS);

    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    // Writing to a String cannot fail.
    for (heading, names) in groups {
        let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        for command in names.iter().filter_map(|name| program.find_subcommand(name)) {
            let name = command.get_name();
            let summary = command.get_about().cloned().unwrap_or_default();
            let _ = writeln!(template, "  {literal}{name:width$}{literal:#}  {summary}");
        }
    }
    let _ = write!(
        template,
        "\n{header}Options:{header:#}\n{{options}}{{after-help}}"
    );

    program.help_template(template)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::CoordinatorCli;

    #[test]
    fn every_command_belongs_to_exactly_one_group() {
        let program = CoordinatorCli::command();
        let visible = program.get_subcommands().filter(|command| !command.is_hide_set());
        let mut commands: Vec<&str> = visible.map(clap::Command::get_name).collect();
        let mut grouped = GROUPS.map(|(_, names)| names).concat();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }
}
