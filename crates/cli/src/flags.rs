//! Boolean options in the form of `etcdctl`, such as `--prefix=true`, which clap does not accept.

use clap::{Arg, Command, Id};
use std::ffi::OsString;

/// Resolves `--flag=BOOL` in the arguments of `command`. The last mention of a flag decides.
pub(crate) fn resolve_flags(
    command: &Command,
    mut words: impl Iterator<Item = OsString>,
) -> Vec<OsString> {
    // The words for another program are not changed.
    let trailing = command.get_positionals().position(Arg::is_trailing_var_arg_set);
    let (mut resolved, mut positionals) = (Vec::new(), 0);
    while let Some(word) = words.next() {
        let text = word.to_string_lossy().into_owned();
        let (name, value) = text.split_once('=').unwrap_or((&text, "true"));
        match (find_flag(command, name), value) {
            (Some(_), "true") => resolved.push(name.into()),
            (Some(flag), "false") => resolved.retain(|earlier: &OsString| {
                find_flag(command, &earlier.to_string_lossy()) != Some(flag)
            }),
            _ => {
                resolved.push(word);
                match words_of_option(command, &text) {
                    Some(count) => resolved.extend(words.by_ref().take(count - 1)),
                    None if text == "--" || trailing == Some(positionals) => break,
                    None => positionals += 1,
                }
            }
        }
    }
    resolved.extend(words);
    resolved
}

/// The number of words of the option that begins with `word`, if `command` has it.
pub(crate) fn words_of_option(command: &Command, word: &str) -> Option<usize> {
    if let Some(value) = word.strip_prefix("-w") {
        return Some(if value.is_empty() { 2 } else { 1 });
    }
    let (name, has_value) = word.split_once('=').map_or((word, false), |(name, _)| (name, true));
    let option = find_option(command, name)?;
    let takes_next = option.get_action().takes_values() && !option.is_require_equals_set();
    Some(if takes_next && !has_value { 2 } else { 1 })
}

fn find_flag<'a>(command: &'a Command, word: &str) -> Option<&'a Id> {
    find_option(command, word).filter(|option| !option.get_action().takes_values()).map(Arg::get_id)
}

fn find_option<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let name = word.strip_prefix("--")?;
    command.get_arguments().find(|option| {
        option.get_long() == Some(name)
            || option.get_all_aliases().unwrap_or_default().contains(&name)
    })
}
