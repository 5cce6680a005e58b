//! Generates `docs/operators/configuration.md` from the table of options.
//!
//! To update the page, run `DRIFTLESS_WRITE_MANUAL=1 cargo test -p driftless-server manual`.

use super::flag::{Flag, Support};
use super::options::{all, sections};
use std::fmt::Write as _;
use std::path::Path;

const INTRODUCTION: &str = "\
# Configuration

`driftless serve` reads etcd's options: as flags, as environment variables (`ETCD_` and the name in capitals, with `_` for each dash),
or from a YAML file that `--config-file` names. With a file, all other options are ignored. Durations are written as `1m30s`, in the
file also as nanoseconds.

An `ETCD_` or `DRIFTLESS_` variable that names no option gets a warning with the nearest name, and without its value. The variables that
Kubernetes sets for a Service get none. The client commands warn about `DRIFTLESS_` variables.

The `--initial-*` options are used only by a member [without data](operations.md#the---initial--options).

This page is generated from the table of options in the source code.
";

fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    for section in sections() {
        let _ = write!(page, "\n## {}\n\n| option | default | |\n|---|---|---|\n", section.title);
        for Flag { name, value, default, help, .. } in section.flags {
            let name = format!("--{name} {value}");
            let default = if default.is_empty() { String::new() } else { format!("`{default}`") };
            let _ = writeln!(page, "| `{}` | {default} | {help} |", name.trim_end());
        }
    }
    page.push_str(
        "\n## Refused\n\nIt would be unsafe to ignore these.\n\n| option | |\n|---|---|\n",
    );
    for flag in all() {
        if let Support::Refused(_, why) | Support::RefusedWithoutData(why) = flag.support {
            let _ = writeln!(page, "| `--{}` | {why} |", flag.name);
        }
    }
    page.push_str(
        "\n## Without effect\n\nThese options of etcd are accepted, and the log names those that are \
         given.\n\n| option | it |\n|---|---|\n",
    );
    for flag in all() {
        if let Support::Ignored(why) = flag.support {
            let _ = writeln!(page, "| `--{}` | {why} |", flag.name);
        }
    }
    page
}

#[test]
fn the_manual_has_every_option() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operators/configuration.md");
    if std::env::var_os("DRIFTLESS_WRITE_MANUAL").is_some() {
        std::fs::write(&path, page()).expect("the page is writable");
    }
    let written = std::fs::read_to_string(&path).expect("the page exists");
    assert!(written == page(), "docs/operators/configuration.md is outdated; see manual.rs");
}
