//! Parses the command line with the habits of `etcdctl`: options before the command, `--prefix=true`,
//! and `-w`.
//!
//! The global options of clap do not fit: `up --dir` and `get --dir` differ, and many commands connect to
//! no cluster.

use crate::client::Connection;
use crate::failure::Failure;
use crate::flags::{resolve_flags, words_of_option};
use crate::help::with_groups;
use crate::write_out::{WriteOut, set_write_out};
use clap::{Arg, ArgMatches, Args as _, Command, Parser, value_parser};
use std::ffi::OsString;

const WRITE_OUT: &str = "write_out";

/// The commands of `T`. Those with `--json` also get `--write-out`.
pub(crate) fn commands<T: Parser>() -> Command {
    with_groups(with_write_out(T::command())).args_override_self(true)
}

/// Parses the arguments of this process, and selects the format of its output.
pub(crate) fn parse<T: Parser>() -> Result<T, Failure> {
    let words: Vec<_> = std::env::args_os().collect();
    let matches = matches::<T>(words.clone()).map_err(|error| {
        if asks_for_json(&words) {
            set_write_out(WriteOut::Json);
        }
        Failure::Usage(error)
    })?;
    if let Ok(Some(format)) = innermost(&matches).try_get_one(WRITE_OUT) {
        set_write_out(*format);
    }
    T::from_arg_matches(&matches).map_err(Failure::Usage)
}

/// Parses `words`, of which the first is the name of the program.
pub(crate) fn matches<T: Parser>(words: Vec<OsString>) -> Result<ArgMatches, clap::Error> {
    let commands = commands::<T>();
    let normalized = normalize(&commands, words);
    commands.try_get_matches_from(normalized)
}

fn with_write_out(command: Command) -> Command {
    let command = command.mut_subcommands(with_write_out);
    let Some(json) = command.get_arguments().find(|option| option.get_id() == "json") else {
        return command;
    };
    let write_out = Arg::new(WRITE_OUT)
        .short('w')
        .long("write-out")
        .value_name("FORMAT")
        .value_parser(value_parser!(WriteOut))
        .help("The format of the output")
        .help_heading(json.get_help_heading().and(Some("Output")));
    command
        .mut_args(|option| match option.get_id().as_str() {
            "json" => option.default_value_if(WRITE_OUT, "json", "true"),
            _ => option,
        })
        .arg(write_out)
}

fn innermost(matches: &ArgMatches) -> &ArgMatches {
    matches.subcommand().map_or(matches, |(_, inner)| innermost(inner))
}

/// Moves the options of a connection behind the name of the command, and resolves `--flag=BOOL`.
fn normalize(commands: &Command, words: Vec<OsString>) -> Vec<OsString> {
    let movable = with_write_out(Connection::augment_args(Command::new("")));
    let mut words = words.into_iter().peekable();
    let mut names: Vec<_> = words.next().into_iter().collect();
    let (mut command, mut rest) = (commands, Vec::new());
    while command.has_subcommands() {
        let word = words.peek().map_or_default(|word| word.to_string_lossy());
        if let Some(inner) = command.find_subcommand(&*word) {
            command = inner;
            names.extend(words.next());
        } else if let Some(count) = words_of_option(&movable, &word) {
            rest.extend(words.by_ref().take(count));
        } else {
            // The help or the error is that of the line without these options.
            return names.into_iter().chain(words).collect();
        }
    }
    names.extend(resolve_flags(command, rest.into_iter().chain(words)));
    names
}

/// Whether a line that cannot be parsed has `-w json`.
fn asks_for_json(words: &[OsString]) -> bool {
    let options = words.split(|word| word == "--").next().unwrap_or_default();
    let is_in = |word: &OsString, forms: &[&str]| forms.iter().any(|form| word == form);
    options.iter().any(|word| is_in(word, &["-wjson", "-w=json", "--write-out=json"]))
        || options
            .windows(2)
            .any(|pair| is_in(&pair[0], &["-w", "--write-out"]) && pair[1] == "json")
}

#[cfg(test)]
mod tests {
    use super::{commands, normalize};
    use crate::Arguments;

    #[test]
    fn the_commands_are_consistent() {
        commands::<Arguments>().debug_assert();
    }

    #[test]
    fn options_move_behind_the_command() {
        let commands = commands::<Arguments>();
        for (line, expected) in [
            ("--endpoints a:1 get k", "get --endpoints a:1 k"),
            ("--user get --json get put", "get --user get --json put"),
            (
                "-w table lease --command-timeout=1s list",
                "lease list -w table --command-timeout=1s",
            ),
            ("--insecure-transport -wsimple get k", "get --insecure-transport -wsimple k"),
            ("--json=true get --prefix=false --count-only=true k", "get --json --count-only k"),
            ("put -- k --prev-kv=true", "put -- k --prev-kv=true"),
            ("--dir d lock l run --json=true", "lock --dir d l run --json=true"),
            ("del k --prefix --prev-kv --prefix=false", "del k --prev-kv"),
            ("get k --count=true --count-only=false", "get k"),
            (
                "--json=true lock --ttl 5 l --json=false run --json=false",
                "lock --ttl 5 l run --json=false",
            ),
            ("serve --name n --json=false", "serve --name n --json=false"),
            ("--endpoints a:1 --help", "--help"),
            ("--endpoints", ""),
            ("--unknown get k", "--unknown get k"),
        ] {
            let words = |line: &str| {
                let words = std::iter::once("driftless").chain(line.split_whitespace());
                words.map(Into::into).collect::<Vec<_>>()
            };
            assert_eq!(normalize(&commands, words(line)), words(expected));
        }
    }
}
