//! Generates the code of `driftless-etcd-api` from its schema. The output is committed, so a build needs
//! neither this program nor `protoc`.

/// Appends a formatted line to a `String`.
macro_rules! put {
    ($out:ident, $($arguments:tt)+) => {{
        use std::fmt::Write as _;
        let _ = writeln!($out, $($arguments)+);
    }};
}

mod calls;
mod messages;
mod schema;
#[cfg(test)]
mod tests;

use crate::workspace::Workspace;
use crate::{Failure, Findings};
use schema::Schema;

const SCHEMA: &str = "crates/server/etcd-api/api.schema";
const FOLDER: &str = "crates/server/etcd-api/src/generated";

/// Checks that the committed code matches the schema.
pub(crate) fn check(workspace: &Workspace) -> Result<Findings, Failure> {
    let files = generate(workspace)?.into_iter();
    let outdated = files.filter(|(path, text)| workspace.read(path).ok().as_ref() != Some(text));
    Ok(outdated
        .map(|(path, _)| format!("{path}: does not match {SCHEMA}: run `cargo xtask api --write`"))
        .collect())
}

/// Updates the committed code.
pub(crate) fn write(workspace: &Workspace) -> Result<Findings, Failure> {
    for (path, text) in generate(workspace)? {
        workspace.write(&path, &text)?;
    }
    Ok(Findings::new())
}

/// The path and the text of each file.
fn generate(workspace: &Workspace) -> Result<Vec<(String, String)>, Failure> {
    let text = workspace.read(SCHEMA)?;
    let schema = Schema::parse(&text).map_err(|error| format!("{SCHEMA}: {error}"))?;
    let modules = "pub mod client;\npub mod field;\npub mod json;\n\
                   pub(crate) mod messages;\npub(crate) mod method;\n";
    let files = [
        ("mod", "The code that follows from the schema.", modules.to_owned()),
        ("messages", "The messages.", messages::structs(&schema)),
        ("field", "Field numbers, for code that encodes by hand.", messages::numbers(&schema)),
        ("json", "The fields of the messages in JSON.", messages::json(&schema)),
        ("method", "The table of calls.", calls::table(&schema)),
        ("client", "Client stubs. Clones share their connection.", calls::stubs(&schema)),
    ];
    let file = |(name, title, code): (&str, &str, String)| {
        let origin =
            format!("Generated from `{SCHEMA}` by `cargo xtask api --write`. Do not edit.");
        (format!("{FOLDER}/{name}.rs"), format!("//! {title}\n// {origin}\n\n{code}"))
    };
    Ok(files.map(file).into())
}
