//! Checks the links in documents: to files and their headings, to functions and types in the code, and to
//! moments of the page "Watch Raft decide".

use crate::source::{function_name, type_name};
use crate::workspace::Workspace;
use crate::{Failure, Findings};

/// Links to moments begin with this: `driftless play` serves the page there.
pub(crate) const LESSON: &str = "http://127.0.0.1:7500/#";
const SCENES: &str = "page/src/scenes.json";

/// Checks all documents.
pub(crate) fn check(workspace: &Workspace) -> Result<Findings, Failure> {
    let mut findings = Findings::new();
    // The dashboard has a copy of a page of the manual.
    for file in workspace.files("", "md")?.into_iter().filter(|it| !it.contains("/server/page/")) {
        let text = workspace.read(&file)?;
        for link in links(&text) {
            findings.extend(check_link(workspace, &file, &text, link)?);
        }
    }
    Ok(findings)
}

/// The text and the target of each `[text](target)` outside of code.
pub(crate) fn links(text: &str) -> Vec<(&str, &str)> {
    let mut inside = false;
    let mut links = Vec::new();
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            inside = !inside;
        } else if !inside {
            links.extend(line.match_indices("](").filter_map(|(at, _)| {
                let label = line[..at].rsplit('[').next()?;
                Some((label, line[at + 2..].split(')').next()?))
            }));
        }
    }
    links
}

fn check_link(
    workspace: &Workspace,
    file: &str,
    text: &str,
    (label, link): (&str, &str),
) -> Result<Option<String>, Failure> {
    if let Some(moment) = link.strip_prefix(LESSON) {
        let exists = has_moment(&workspace.read(SCENES)?, moment)?;
        return Ok(
            (!exists).then(|| format!("{file}: links to {link}, but {SCENES} has no such moment"))
        );
    }
    if link.contains("://") || link.starts_with("mailto:") {
        return Ok(None);
    }
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let folder = file.rsplit_once('/').map_or("", |(folder, _)| folder);
    let target = if path.is_empty() { file.to_owned() } else { resolve(folder, path) };
    if !workspace.exists(&target) {
        return Ok(Some(format!("{file}: links to {link}, but there is no {target}")));
    }
    if let Some(item) = item_named(label)
        && target.rsplit('.').next() == Some("rs")
        && !workspace.read(&target)?.lines().any(|line| declares(line, item))
    {
        return Ok(Some(format!(
            "{file}: links to `{item}` in {target}, which declares no such item"
        )));
    }
    if anchor.is_empty() || !target.to_ascii_lowercase().ends_with(".md") {
        return Ok(None);
    }
    let exists = if path.is_empty() {
        has_heading(text, anchor)
    } else {
        has_heading(&workspace.read(&target)?, anchor)
    };
    Ok((!exists).then(|| format!("{file}: links to {link}, but {target} has no such heading")))
}

/// Resolves `path`, which is relative to `folder`. The result is relative to the root.
pub(crate) fn resolve(folder: &str, path: &str) -> String {
    let mut parts: Vec<&str> = folder.split('/').filter(|part| !part.is_empty()).collect();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    parts.join("/")
}

/// Whether a heading of `text` has this anchor on GitHub.
pub(crate) fn has_heading(text: &str, anchor: &str) -> bool {
    text.lines().filter(|line| line.starts_with('#')).any(|line| {
        let heading = line.trim_start_matches('#').trim().to_lowercase();
        let kept = heading.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
        kept.map(|c| if c == ' ' { '-' } else { c }).collect::<String>() == anchor
    })
}

/// Whether the page has this moment: `split-vote` is a scene, and `split-vote/3` its third moment.
fn has_moment(scenes: &str, moment: &str) -> Result<bool, Failure> {
    let scenes: Vec<serde_json::Value> = serde_json::from_str(scenes)?;
    let (id, number) = moment.split_once('/').unwrap_or((moment, "1"));
    let scene = scenes.iter().find(|scene| scene["id"] == id);
    let count = scene.and_then(|scene| scene["moments"].as_array()).map_or(0, Vec::len);
    Ok(number.parse().is_ok_and(|number| (1..=count).contains(&number)))
}

/// The function or type that the text of a link names: a single name, marked as code.
fn item_named(label: &str) -> Option<&str> {
    let name = label.strip_prefix('`')?.strip_suffix('`')?;
    name.chars().all(|c| c.is_alphanumeric() || c == '_').then_some(name)
}

fn declares(line: &str, item: &str) -> bool {
    function_name(line) == Some(item) || type_name(line) == Some(item)
}

#[cfg(test)]
mod tests {
    use super::{declares, has_heading, has_moment, item_named, links, resolve};

    #[test]
    fn links_in_code_are_ignored() {
        let text = "see [a](b.md) and [`c`](d/e.md#f)\n```\n[not](this)\n```\n";
        assert_eq!(links(text), [("a", "b.md"), ("`c`", "d/e.md#f")]);
    }

    #[test]
    fn paths_and_anchors_are_resolved() {
        assert_eq!(resolve("docs/adr", "../paper.md"), "docs/paper.md");
        assert_eq!(resolve("", "./docs/paper.md"), "docs/paper.md");
        assert!(has_heading("# A\n## What is not there, yet\n", "what-is-not-there-yet"));
        assert!(!has_heading("# A\n", "b"));
    }

    #[test]
    fn moments_are_found_by_scene_and_number() {
        let scenes = r#"[{"id": "write", "moments": [{}, {}]}]"#;
        for (moment, exists) in [
            ("write", true),
            ("write/2", true),
            ("write/3", false),
            ("write/0", false),
            ("write/x", false),
            ("read", false),
        ] {
            assert_eq!(has_moment(scenes, moment).unwrap(), exists, "{moment}");
        }
    }

    #[test]
    fn linked_functions_and_types_must_be_declared() {
        assert_eq!(item_named("`wake`"), Some("wake"));
        assert_eq!(item_named("`crates/raft`"), None);
        assert_eq!(item_named("wake"), None);
        assert!(declares("    pub(crate) fn wake(&mut self) {", "wake"));
        assert!(declares("pub enum Property {", "Property"));
        assert!(!declares("    self.wake(context);", "wake"));
    }
}
