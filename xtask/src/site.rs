//! `cargo xtask site --out DIR`: the manual as a site with search, which mdBook builds from the
//! Markdown of the repository. `docs/README.md` gives the order of the pages.

use crate::links::{LESSON, links, resolve};
use crate::workspace::Workspace;
use crate::{Failure, Findings, page};
use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;

const INDEX: &str = "docs/README.md";
/// Without the default preprocessors, each page keeps the name of its file.
const SETTINGS: &str = "[book]\ntitle = 'Driftless'\n[build]\nuse-default-preprocessors = false\n\
                        [output.html]\nno-section-label = true\nsmart-punctuation = false\n\
                        print.enable = false\nplayground.runnable = false\n";

/// Without the lesson, links to its scenes lead to `driftless play`.
pub(crate) fn run(workspace: &Workspace, out: &str, has_lesson: bool) -> Result<Findings, Failure> {
    // mdBook empties the folder.
    let has_files = fs::read_dir(out).is_ok_and(|mut entries| entries.next().is_some());
    if has_files && !Path::new(out).join("toc.html").exists() {
        return Err(format!("{out} contains other files; name a new or empty folder").into());
    }
    let book = workspace.target().join("book");
    let _ = fs::remove_dir_all(&book);
    let write = |file: &str, content: &[u8]| {
        let path = book.join(file);
        fs::create_dir_all(path.parent().unwrap_or(&book))?;
        fs::write(path, content)
    };
    let (summary, mut files) = contents(workspace)?;
    write("book.toml", SETTINGS.as_bytes())?;
    write("src/SUMMARY.md", summary.as_bytes())?;
    for extension in ["png", "svg"] {
        files.extend(workspace.files("docs/images", extension)?);
    }
    for file in &files {
        let mut content = fs::read(workspace.path(file))?;
        if let Ok(text) = str::from_utf8(&content) {
            content = with_links_of_site(file, text, &files, has_lesson).into_bytes();
        }
        write(&format!("src/{file}"), &content)?;
    }
    let mut mdbook = Command::new("mdbook");
    mdbook.arg("build").arg(&book).arg("--dest-dir").arg(std::path::absolute(out)?);
    if !mdbook.status().map_err(|error| format!("install mdBook 0.5: {error}"))?.success() {
        return Err("mdBook has failed".into());
    }
    if has_lesson { page::run(workspace, &format!("{out}/lesson")) } else { Ok(Findings::new()) }
}

/// The table of contents for mdBook, and the pages in it.
fn contents(workspace: &Workspace) -> Result<(String, Vec<String>), Failure> {
    let mut summary = format!("# Summary\n\n[Driftless](README.md)\n[Contents]({INDEX})\n");
    let mut pages = vec!["README.md".to_owned(), INDEX.to_owned()];
    for line in workspace.read(INDEX)?.lines().skip(1) {
        if line.starts_with('#') {
            writeln!(summary, "\n#{}\n", line.trim_start_matches('#'))?;
        }
        for (title, link) in links(line) {
            let page = resolve("docs", link);
            if Path::new(&page).extension() == Some("md".as_ref()) && !pages.contains(&page) {
                writeln!(summary, "- [{title}]({page})")?;
                pages.push(page);
            }
        }
    }
    Ok((summary, pages))
}

/// The site has no source code, so a link to it becomes text.
fn with_links_of_site(file: &str, text: &str, files: &[String], has_lesson: bool) -> String {
    let folder = file.rsplit_once('/').map_or("", |(folder, _)| folder);
    let mut changed = text.to_owned();
    for (label, link) in links(text) {
        let path = link.split('#').next().unwrap_or(link);
        if !path.is_empty() && !link.contains("://") && !files.contains(&resolve(folder, path)) {
            changed = changed.replace(&format!("[{label}]({link})"), label);
        }
    }
    let lesson = format!("{}lesson/index.html#", "../".repeat(file.matches('/').count()));
    if has_lesson { changed.replace(LESSON, &lesson) } else { changed }
}

#[cfg(test)]
mod tests {
    use super::with_links_of_site;

    #[test]
    fn links_lead_to_pages_and_scenes_but_not_to_code() {
        let text = "[a](b.md#c) [`d`](../crates/d.rs) [e](http://127.0.0.1:7500/#write/1) [f](#f)";
        assert_eq!(
            with_links_of_site("docs/a.md", text, &["docs/b.md".to_owned()], true),
            "[a](b.md#c) `d` [e](../lesson/index.html#write/1) [f](#f)"
        );
    }
}
