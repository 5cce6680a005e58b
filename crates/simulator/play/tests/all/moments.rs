//! Moments that were copied from the page as tests: the files in `moments/`. The first line that begins
//! with `>` is the run. The lines below it are the last decision, and the state of all servers.
//! `UPDATE_MOMENTS=1 cargo test -p driftless-play moments` updates them. Check the difference
//! before you commit it.

use driftless_play::{Run, call};
use serde_json::{Value, json};
use std::path::Path;
use std::{env, fs};

#[test]
fn moments_are_as_they_were() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/moments");
    let mut count = 0;
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let before = fs::read_to_string(&path).unwrap();
        let run = before.lines().find_map(|line| line.strip_prefix("> ")).unwrap();
        let after = Run::parse(run).unwrap().to_test(&[]).unwrap();
        let result = |text: &str| -> Vec<String> {
            text.lines().filter(|line| line.starts_with("  ")).map(str::to_owned).collect()
        };
        if env::var_os("UPDATE_MOMENTS").is_some() {
            let comments = before.lines().take_while(|line| line.starts_with('#'));
            let rest = after.lines().skip_while(|line| line.starts_with('#'));
            let lines: Vec<&str> = comments.chain(rest).collect();
            fs::write(&path, lines.join("\n") + "\n").unwrap();
        } else {
            assert_eq!(result(&before), result(&after), "{}", path.display());
        }
        count += 1;
    }
    assert!(count > 0);
}

#[test]
fn a_moment_can_be_copied_at_any_time() {
    let run: Value = serde_json::to_value(Run::draw(5)).unwrap();
    let input = json!({ "run": run, "at": 700_000 }).to_string();
    let answer: Value = serde_json::from_str(&call("test", &input, &[])).unwrap();
    let text = answer["ok"].as_str().unwrap();
    assert!(text.contains("\"until\":700000") && text.contains("\n  S1 "), "{text}");
}
