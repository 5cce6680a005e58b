//! Generates the text of `serve --help` from the table of options.

use super::flag::Flag;
use super::options::sections;
use std::fmt::Write;

const INTRODUCTION: &str = "\
Runs one member of a cluster, in the foreground. It accepts etcd's options: as flags,
as environment variables (ETCD_<FLAG>), or in a YAML file (--config-file). With a
file, all other options are ignored.

Usage: driftless serve [options]
";

const END: &str = "
Example, the first of three members:
  driftless serve --name m1 --data-dir ./m1 \\
    --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \\
    --listen-peer-urls http://127.0.0.1:2380 --initial-advertise-peer-urls http://127.0.0.1:2380 \\
    --initial-cluster m1=http://127.0.0.1:2380,m2=http://127.0.0.1:22380,m3=http://127.0.0.1:32380

docs/operators/beyond-etcd.md explains the options that etcd does not have.
etcd's other options are accepted. The log lists those that have no effect. Options that would be
unsafe to ignore are refused.

Exit codes:
  0  stopped, or removed from the cluster
  1  failed; a restart may succeed
  2  invalid options or data directory; a restart without a change fails again
  5  the log is damaged, and the other members cannot repair it
";

/// The column of the descriptions, and the maximum width of a line.
const INDENT: usize = 40;
const WIDTH: usize = 100;

/// The text of `serve --help`.
pub(crate) fn help() -> String {
    let mut text = INTRODUCTION.to_owned();
    for section in sections() {
        let _ = writeln!(text, "\n{}:", section.title);
        for flag in section.flags {
            describe(&mut text, flag);
        }
    }
    text + END
}

fn describe(text: &mut String, flag: &Flag) {
    let mut line = format!("  --{} {}", flag.name, flag.value).trim_end().to_owned();
    if line.len() >= INDENT {
        text.push_str(&line);
        text.push('\n');
        line.clear();
    }
    let default = format!("[{}]", flag.default);
    let default = (!flag.default.is_empty()).then_some(default.as_str());
    let mut is_first = true;
    for word in flag.help.split(' ').chain(default) {
        if !is_first && line.len() + 1 + word.len() > WIDTH {
            text.push_str(&line);
            text.push('\n');
            line.clear();
            is_first = true;
        }
        if is_first {
            line = format!("{line:INDENT$}{word}");
        } else {
            line.push(' ');
            line.push_str(word);
        }
        is_first = false;
    }
    text.push_str(&line);
    text.push('\n');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_lists_each_option_on_its_own_line() {
        let text = help();
        for flag in sections().flat_map(|section| section.flags) {
            let begin = format!("  --{}", flag.name);
            let is_named = |line: &str| {
                line.strip_prefix(&begin)
                    .is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
            };
            assert_eq!(text.lines().filter(|line| is_named(line)).count(), 1, "{}", flag.name);
            assert!(text.contains(flag.help.split(' ').next().unwrap()));
        }
        assert!(text.lines().all(|line| line.len() <= WIDTH));
        assert!(text.contains("limit of a request [1572864]\n"));
    }
}
