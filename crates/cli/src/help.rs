//! Groups the commands in `driftless --help` by task. clap itself lists all under one heading.

use clap::Command;

/// The commands of one task.
struct Group {
    /// Ends with "commands". `packaging/build` and the test of the released interface rely on that.
    heading: &'static str,
    commands: &'static [&'static str],
}

const GROUPS: [Group; 8] = [
    Group {
        heading: "Everyday commands",
        commands: &["up", "serve", "status", "get", "put", "del", "watch"],
    },
    Group { heading: "Coordination commands", commands: &["txn", "lease", "lock", "elect"] },
    Group {
        heading: "Cluster commands",
        commands: &["members", "member", "move-leader", "endpoint", "usage", "compact"],
    },
    Group { heading: "Access control commands", commands: &["auth", "user", "role"] },
    Group {
        heading: "Backup and recovery commands",
        commands: &["history", "revert", "snapshot", "backup", "data", "log", "recover"],
    },
    Group {
        heading: "Migration commands",
        commands: &["preflight", "import", "follow", "hand-back"],
    },
    Group {
        heading: "Learning and testing commands",
        commands: &["play", "bench", "sim", "torture"],
    },
    Group { heading: "Other commands", commands: &["app", "completion", "help"] },
];

/// clap adds the command `help` only while it parses, so its summary is not available earlier.
const HELP_SUMMARY: &str = "Print this message, or the help of a command";

/// Replaces the list of commands in the help of `program`. Parsing and completions stay the same.
pub(crate) fn with_groups(program: Command) -> Command {
    let header = program.get_styles().get_header();
    let literal = program.get_styles().get_literal();
    let names = GROUPS.iter().flat_map(|group| group.commands);
    let width = names.map(|name| name.len()).max().unwrap_or_default();

    let mut lines = vec!["{about-with-newline}\n{usage-heading} {usage}".to_owned()];
    for group in &GROUPS {
        lines.push(format!("\n{header}{}:{header:#}", group.heading));
        for name in group.commands {
            let summary = summary(&program, name);
            lines.push(format!("  {literal}{name:width$}{literal:#}  {summary}"));
        }
    }
    lines.push(format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}"));
    program.help_template(lines.join("\n"))
}

fn summary(program: &Command, name: &str) -> String {
    if name == "help" {
        return HELP_SUMMARY.to_owned();
    }
    let about = program.find_subcommand(name).and_then(Command::get_about);
    about.map_or_default(ToString::to_string)
}

#[cfg(test)]
mod tests {
    use crate::Arguments;
    use crate::command_line::commands;
    use clap::Command;

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let mut program = commands::<Arguments>();
        let help = program.render_help().to_string();
        let mut listed = Vec::new();
        for (_, group) in help.split("\n\n").filter_map(|part| part.split_once(" commands:\n")) {
            for line in group.lines() {
                let Some((name, _summary)) = line.trim().split_once("  ") else {
                    panic!("this command is unknown, or has no summary: {line}");
                };
                listed.push(name);
            }
        }
        let visible = program.get_subcommands().filter(|command| !command.is_hide_set());
        let mut visible: Vec<_> = visible.map(Command::get_name).collect();
        listed.sort_unstable();
        visible.sort_unstable();
        assert_eq!(listed, visible);
    }
}
