//! The lock service: its length and its processes. Also the code of the tutorial.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod processes;
mod tutorial;

const SOURCE: &str = include_str!("../../src/main.rs");

#[test]
fn the_service_and_its_client_have_at_most_60_lines() {
    assert!(SOURCE.lines().count() <= 60, "{} lines", SOURCE.lines().count());
}

#[test]
fn the_readme_shows_the_whole_app() {
    let app = &SOURCE[SOURCE.find("#[derive").unwrap()..SOURCE.find("\n#[tokio::main").unwrap()];
    assert!(include_str!("../../../../README.md").contains(app));
}
