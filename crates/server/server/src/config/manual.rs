//! Generates `docs/operators/configuration.md` from the table of options.
//!
//! To update the page, run `DRIFTLESS_WRITE_MANUAL=1 cargo test -p driftless-server manual`.

use super::flag::{Flag, Support};
use super::options::{all, sections};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

const INTRODUCTION: &str = "\
# Configuration

`driftless serve` reads etcd's options from flags such as `--data-dir`, or from variables such as `ETCD_DATA_DIR`. It warns about variables that name
no option. Write durations as `1m30s`. In the tables, text in square brackets describes a default.

With `--config-file`, the member reads only that YAML file, and ignores all other flags and variables. As in etcd, merge keys (`<<`) are applied, and a
duration may be a number of nanoseconds. [A few forms of YAML](etcd.md#configuration-file) are read differently, or refused.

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
    let mut names_by_reason: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for flag in all() {
        if let Support::Ignored(why) = flag.support {
            names_by_reason.entry(why).or_default().push(format!("`--{}`", flag.name));
        }
    }
    for (why, names) in names_by_reason {
        let _ = writeln!(page, "| {} | {why} |", names.join(", "));
    }
    page
}

#[test]
fn the_manual_has_every_option() {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/operators/configuration.md");
    if std::env::var_os("DRIFTLESS_WRITE_MANUAL").is_some() {
        std::fs::write(&path, page()).expect("the page is writable");
    }
    let written = std::fs::read_to_string(&path).expect("the page exists");
    assert!(written == page(), "docs/operators/configuration.md is outdated; see manual.rs");
}
