//! Generates `docs/operators/configuration.md` from the table of options.
//!
//! To update the page, run `DRIFTLESS_WRITE_MANUAL=1 cargo test -p driftless-server manual`.

use super::options::{FLAGS, Help, Section, Support};
use std::fmt::Write as _;
use std::path::Path;

const INTRODUCTION: &str = "\
# Configuration

`driftless serve` reads etcd's options: as flags, as environment variables (`ETCD_` and the name in capitals, with `_` for each dash),
or from a YAML file that `--config-file` names. With a file, all other options are ignored. Durations are written as `1m30s`, in the
file also as nanoseconds.

The `--initial-*` options are used only by a member [without data](operations.md#the---initial--options).

This page is generated from the table of options in the source code.
";

fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    for section in Section::ALL {
        let _ = write!(page, "\n## {}\n\n| option | default | |\n|---|---|---|\n", section.title());
        for flag in FLAGS {
            let Support::Used(Help { section: Some(own), value, default, text }) = flag.support
            else {
                continue;
            };
            if own == section {
                let name = format!("--{} {value}", flag.name);
                let default =
                    if default.is_empty() { String::new() } else { format!("`{default}`") };
                let _ = writeln!(page, "| `{}` | {default} | {text} |", name.trim_end());
            }
        }
    }
    page.push_str(
        "\n## Refused\n\nIt would be unsafe to ignore these.\n\n| option | |\n|---|---|\n",
    );
    for flag in FLAGS {
        if let Support::Refused(_, why) | Support::RefusedWithoutData(why) = flag.support {
            let _ = writeln!(page, "| `--{}` | {why} |", flag.name);
        }
    }
    page.push_str(
        "\n## Without effect\n\nThese options of etcd are accepted, and the log names those that are \
         given.\n\n| option | it |\n|---|---|\n",
    );
    for flag in FLAGS {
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
