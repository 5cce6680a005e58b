//! Finds the commands with their flags, aliases and possible values, and the options of `serve`.

use super::{Record, program};
use crate::common::succeeded;
use std::collections::BTreeSet;
use std::path::Path;

/// The aliases of commands that the help does not show.
const HIDDEN_COMMANDS: [&str; 1] = ["compaction"];
/// The options of `serve` that the manual does not list. Each option also has the prefix
/// `experimental-`, and one example stands for all.
const HIDDEN_OPTIONS: [&str; 2] = ["until-stdin-closes", "experimental-initial-corrupt-check"];

/// Adds a command and all its subcommands from their help. The empty path is the program itself.
pub(super) fn add_command(record: &mut Record, path: &[&str]) {
    let help = succeeded(&program().args(path).arg("--help").output().unwrap());
    let name = if path.is_empty() { "driftless".to_owned() } else { path.join(" ") };
    record.seen.insert(format!("command {name}"));
    if path == ["serve"] {
        return;
    }
    let mut position = 0;
    for (heading, entry) in entries(&help) {
        let (names, description) = entry.split_once("  ").unwrap_or((&entry, ""));
        let aliases = [listed(description, "[alias: "), listed(description, "[aliases: ")].concat();
        if heading == "Commands" {
            for command in aliases.into_iter().chain([names]).filter(|it| *it != "help") {
                add_command(record, &[path, &[command]].concat());
            }
            continue;
        }
        let subjects = if heading == "Arguments" {
            position += 1;
            record.seen.insert(format!("argument {name}: {position}"));
            vec![position.to_string()]
        } else {
            let (flags, value) = match names.split_once('<') {
                Some((flags, _)) if flags.contains('[') => (flags, " [VALUE]"),
                Some((flags, _)) => (flags, " VALUE"),
                None => (names, ""),
            };
            let flags = flags.trim_end_matches([' ', '[', '=']).split(", ").chain(aliases);
            let flags: Vec<String> = flags.map(str::to_owned).collect();
            record.seen.extend(flags.iter().map(|flag| format!("flag {name}: {flag}{value}")));
            flags
        };
        for value in possible_values(description) {
            record.seen.extend(subjects.iter().map(|it| format!("value {name}: {it} {value}")));
        }
    }
    if path.is_empty() {
        for hidden in HIDDEN_COMMANDS.into_iter().filter(|it| is_accepted(&[it, "--help"])) {
            add_command(record, &[hidden]);
        }
    }
}

/// The commands, arguments and flags in a help of clap, each with the heading of its section. Two
/// spaces separate the names from the description, and the lines of a description from each other.
fn entries(help: &str) -> Vec<(&str, String)> {
    let (mut entries, mut heading) = (Vec::<(&str, String)>::new(), None);
    for line in help.lines().filter(|line| !line.trim().is_empty()) {
        let text = line.trim_start();
        let indent = line.len() - text.len();
        match heading {
            // The program's own help has groups, such as "Everyday commands".
            _ if indent == 0 && line.ends_with(" commands:") => heading = Some("Commands"),
            _ if indent == 0 => heading = line.strip_suffix(':'),
            Some(heading @ ("Commands" | "Arguments")) if indent == 2 => {
                entries.push((heading, text.to_owned()));
            }
            Some(heading) if matches!(indent, 2 | 6) && text.starts_with('-') => {
                entries.push((heading, text.to_owned()));
            }
            Some(heading) => {
                if let Some((_, entry)) = entries.last_mut().filter(|last| last.0 == heading) {
                    entry.extend(["  ", text]);
                }
            }
            None => {}
        }
    }
    entries
}

/// The items of a list such as `[aliases: --a, --b]`.
fn listed<'a>(description: &'a str, opening: &str) -> Vec<&'a str> {
    let list = description.split_once(opening).and_then(|(_, rest)| rest.split_once(']'));
    list.map_or(Vec::new(), |(list, _)| list.split(',').map(str::trim).collect())
}

fn possible_values(description: &str) -> Vec<&str> {
    let Some((_, list)) = description.split_once("Possible values:") else {
        return listed(description, "[possible values: ");
    };
    list.split("  - ").skip(1).filter_map(|item| item.split([':', ' ']).next()).collect()
}

/// Adds the options that `serve` accepts, and returns their names. Its help omits etcd's options that
/// have no effect, so the candidates come from the manual and from the records.
pub(super) fn add_options_of_serve(record: &mut Record) -> Vec<String> {
    let manual =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operators/configuration.md");
    let manual = std::fs::read_to_string(manual).unwrap();
    let help = succeeded(&program().args(["serve", "--help"]).output().unwrap());
    let released = record.released.iter().filter_map(|it| it.strip_prefix("flag serve: --"));
    let texts = manual.split("--").skip(1).chain(help.split("--").skip(1)).chain(released);
    let names = texts.filter_map(|it| it.split(|c: char| !c.is_alphanumeric() && c != '-').next());
    let candidates: BTreeSet<String> = names.chain(HIDDEN_OPTIONS).map(str::to_owned).collect();

    let mut accepted = Vec::new();
    for name in candidates.into_iter().filter(|name| !name.is_empty()) {
        // With `--help`, the command only parses its options.
        let flag = format!("--{name}");
        if is_accepted(&["serve", "--help", &flag]) {
            record.seen.insert(format!("flag serve: {flag}"));
        } else if is_accepted(&["serve", "--help", &flag, "1"]) {
            record.seen.insert(format!("flag serve: {flag} VALUE"));
        } else {
            continue;
        }
        accepted.push(name);
    }
    accepted
}

fn is_accepted(arguments: &[&str]) -> bool {
    program().args(arguments).output().unwrap().status.success()
}
