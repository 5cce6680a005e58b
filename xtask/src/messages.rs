//! Checks the references to the manual in the strings of the sources. A reference has one of these forms:
//! `docs/PAGE.md`, `docs/PAGE.md#anchor`, `"Title" in docs/PAGE.md` and `docs/PAGE.md, "Title"`.

use crate::Findings;
use crate::links::has_heading;

/// The references of a source file that lead nowhere. `read` returns a page by its path.
pub(crate) fn check(file: &str, source: &str, read: impl Fn(&str) -> Option<String>) -> Findings {
    let mut findings = Findings::new();
    // The tests of xtask have references to pages that do not exist.
    for text in strings(source).into_iter().filter(|_| !file.starts_with("xtask/")) {
        for (at, _) in text.match_indices("docs/") {
            let (before, rest) = text.split_at(at);
            let is_in_path = |c: char| c.is_alphanumeric() || "/-_".contains(c);
            let stem = prefix(rest, is_in_path);
            let Some(after) = rest[stem.len()..].strip_prefix(".md") else { continue };
            let path = format!("{stem}.md");
            let Some(page) = read(&path) else {
                findings.push(format!("{file}: a message names {path}, which does not exist"));
                continue;
            };
            let anchor = after.strip_prefix('#').map(|it| prefix(it, is_in_path));
            let anchor = anchor.filter(|it| !it.is_empty() && !has_heading(&page, it));
            let leading = before.strip_suffix("\" in ").and_then(|it| it.rsplit('"').next());
            let trailing = after.strip_prefix(", \"").and_then(|it| it.split('"').next());
            let headings = || page.lines().filter_map(|line| line.strip_prefix('#'));
            let is_missing =
                |title: &&str| !headings().any(|it| it.trim_start_matches('#').trim() == *title);
            for section in leading.into_iter().chain(trailing).filter(is_missing).chain(anchor) {
                findings.push(format!(
                    "{file}: a message names {section:?}, but {path} has no such section"
                ));
            }
        }
    }
    findings
}

fn prefix(text: &str, has: impl Fn(char) -> bool) -> &str {
    text.split(|c| !has(c)).next().unwrap_or_default()
}

/// The string literals of a source file, and each line of its comments, which may be help texts.
/// A run of white space becomes one space.
fn strings(source: &str) -> Vec<String> {
    let (mut found, mut rest) = (Vec::new(), source);
    while let Some(at) = rest.find(['"', '\'', '/']) {
        let (before, from) = rest.split_at(at);
        rest = &from[1..];
        let stem = before.trim_end_matches('#');
        if from.starts_with("//") {
            let line = from.lines().next().unwrap_or_default();
            found.push(line.to_owned());
            rest = &from[line.len()..];
        } else if !from.starts_with('"') {
            let characters = ["'\"'", "'\\\"'", "'\\''"];
            rest = characters.iter().find_map(|it| from.strip_prefix(it)).unwrap_or(rest);
        } else if stem.ends_with('r') {
            let end = format!("\"{}", &before[stem.len()..]);
            let (text, after) = rest.split_once(&end).unwrap_or((rest, ""));
            found.push(text.to_owned());
            rest = after;
        } else {
            let (mut text, mut characters) = (String::new(), rest.chars());
            while let Some(character) = characters.next().filter(|it| *it != '"') {
                match (character == '\\').then(|| characters.next()).flatten() {
                    None => text.push(character),
                    Some('\n') => characters = characters.as_str().trim_start().chars(),
                    Some('n') => text.push('\n'),
                    Some(escaped) => text.push(escaped),
                }
            }
            found.push(text);
            rest = characters.as_str();
        }
    }
    found.iter().map(|it| it.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

#[cfg(test)]
mod tests {
    use super::check;

    #[test]
    fn pages_anchors_and_titles_must_exist() {
        let read = |path: &str| (path == "docs/a.md").then(|| "# A\n## The end\n".to_owned());
        for (source, problems) in [
            (r#""see docs/a.md. Or docs/a.md#the-end.""#, 0),
            (r#""see docs/b.md""#, 1),
            (r#""see docs/a.md#end""#, 1),
            (r#""see \"The end\" in docs/a.md, or (docs/a.md, \"The end\")""#, 0),
            (r#""see \"The finish\" in docs/a.md, or (docs/a.md, \"End\")""#, 2),
            ("\"see \\\"The \\\n    finish\\\" in do\\\n    cs/a.md\"", 1),
            (r##"('"', r#"a "b" \"#, "docs/b.md")"##, 1),
            ("/// A \" and docs/b.md\n\"docs/c.md\"", 2),
            (r#""docs/{page}.md, docs/a.md#{anchor}""#, 0),
        ] {
            assert_eq!(check("a.rs", source, read).len(), problems, "{source}");
        }
    }
}
