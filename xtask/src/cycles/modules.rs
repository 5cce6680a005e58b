//! Reads the modules of a crate: the names that each defines, and the paths that it mentions.
//!
//! The reader works on tokens, not on a syntax tree, so it also finds paths inside of macros.

use crate::Failure;
use proc_macro2::{Delimiter, TokenStream, TokenTree};
use std::collections::{BTreeMap, BTreeSet};

/// The keywords that the name of an item follows.
const ITEMS: [&str; 7] = ["const", "enum", "fn", "static", "struct", "trait", "type"];

/// The segments of a path: `a::b` is `["a", "b"]`.
pub(super) type Path = Vec<String>;

/// The modules of a crate. The root has the empty path.
pub(super) type Modules = BTreeMap<Path, Module>;

/// Returns the text of a file.
type ReadFile<'a> = &'a dyn Fn(&str) -> Result<String, Failure>;

/// A module, without its children and its inline tests.
#[derive(Default)]
pub(super) struct Module {
    pub(super) file: String,
    /// The names of the items that the module defines.
    pub(super) items: BTreeSet<String>,
    /// The path behind each name that a `use` introduces.
    pub(super) uses: BTreeMap<String, Path>,
    /// `a::b` for each `use a::b::*`.
    pub(super) globs: Vec<Path>,
    pub(super) mentions: Vec<Mention>,
}

/// A path as the source spells it, in a `use` or in the code.
pub(super) struct Mention {
    pub(super) path: Path,
    pub(super) line: usize,
    /// The name after `as`.
    alias: Option<String>,
}

/// Reads the crate whose root is the file `root` in `folder`.
pub(super) fn read(folder: &str, root: &str, read_file: ReadFile) -> Result<Modules, Failure> {
    let mut reader = Reader { folder, read_file, modules: Modules::new() };
    reader.file(&[], &format!("{folder}/{root}"))?;
    Ok(reader.modules)
}

struct Reader<'a> {
    folder: &'a str,
    read_file: ReadFile<'a>,
    modules: Modules,
}

impl Reader<'_> {
    fn file(&mut self, path: &[String], file: &str) -> Result<(), Failure> {
        let text = (self.read_file)(file)?;
        let body = text.parse().map_err(|error| format!("{file} is not valid Rust: {error}"))?;
        self.module(path, file, body)
    }

    fn module(&mut self, path: &[String], file: &str, body: TokenStream) -> Result<(), Failure> {
        let mut module = Module { file: file.to_owned(), ..Module::default() };
        let tokens = without_tests(body);
        for window in tokens.windows(3) {
            let [TokenTree::Ident(keyword), TokenTree::Ident(name), next] = window else {
                continue;
            };
            if ITEMS.iter().any(|item| keyword == item) {
                module.items.insert(name.to_string());
            } else if keyword == "mod" {
                let child = [path, &[name.to_string()]].concat();
                match next {
                    TokenTree::Group(body) => self.module(&child, file, body.stream())?,
                    _ => self.file(&child, &self.file_of(&child))?,
                }
            }
        }
        module.find_paths(&tokens);
        self.modules.insert(path.to_vec(), module);
        Ok(())
    }

    fn file_of(&self, path: &[String]) -> String {
        let stem = format!("{}/{}", self.folder, path.join("/"));
        let in_folder = format!("{stem}/mod.rs");
        if (self.read_file)(&in_folder).is_ok() { in_folder } else { format!("{stem}.rs") }
    }
}

impl Module {
    fn find_paths(&mut self, mut tokens: &[TokenTree]) {
        loop {
            match tokens {
                [] => return,
                [keyword, _name, _body, rest @ ..] if is(keyword, "mod") => tokens = rest,
                [keyword, rest @ ..] if is(keyword, "use") => {
                    tokens = rest;
                    for mention in take_paths(&mut tokens, &[]) {
                        self.add_use(mention);
                    }
                }
                [TokenTree::Ident(_), rest @ ..] if after_colons(rest).is_some() => {
                    self.mentions.extend(take_paths(&mut tokens, &[]));
                }
                [TokenTree::Group(group), rest @ ..] => {
                    self.find_paths(&without_tests(group.stream()));
                    tokens = rest;
                }
                [_, rest @ ..] => tokens = rest,
            }
        }
    }

    fn add_use(&mut self, mut mention: Mention) {
        mention.path.pop_if(|last| last == "self");
        if mention.path.pop_if(|last| last == "*").is_some() {
            self.globs.push(mention.path.clone());
        } else if let Some(name) = mention.alias.as_ref().or(mention.path.last()) {
            self.uses.insert(name.clone(), mention.path.clone());
        }
        self.mentions.push(mention);
    }
}

/// Takes a path, or a tree such as `a::{b, c::*}`, from the front of `tokens`. Returns its paths,
/// each with `prefix` before it.
fn take_paths(tokens: &mut &[TokenTree], prefix: &[String]) -> Vec<Mention> {
    let Some(first) = tokens.split_off_first() else { return Vec::new() };
    if let TokenTree::Group(group) = first {
        let branches: Vec<TokenTree> = group.stream().into_iter().collect();
        let branches = branches.split(|token| is(token, ","));
        return branches.flat_map(|mut branch| take_paths(&mut branch, prefix)).collect();
    }
    let path = [prefix, &[first.to_string()]].concat();
    if let Some(rest @ [next, ..]) = after_colons(tokens)
        && !is(next, "<")
    {
        *tokens = rest;
        return take_paths(tokens, &path);
    }
    let alias = match tokens {
        [keyword, alias, ..] if is(keyword, "as") => Some(alias.to_string()),
        _ => None,
    };
    vec![Mention { path, line: first.span().start().line, alias }]
}

/// The tokens, without those from each `#[cfg(test)]` to the next semicolon or block. `mod name;` stays.
fn without_tests(stream: TokenStream) -> Vec<TokenTree> {
    let mut kept = Vec::new();
    let mut in_test: Option<Vec<TokenTree>> = None;
    for token in stream {
        if let Some(item) = &mut in_test {
            let has_ended = is(&token, ";") || is_group(&token, Delimiter::Brace);
            item.push(token);
            if matches!(&item[..], [.., keyword, _, end] if is(keyword, "mod") && is(end, ";")) {
                kept.append(item);
            }
            in_test.take_if(|_| has_ended);
        } else if is_group(&token, Delimiter::Bracket) && token.to_string() == "[cfg (test)]" {
            in_test = Some(Vec::new());
        } else {
            kept.push(token);
        }
    }
    kept
}

/// The rest of `tokens`, if they begin with `::`.
fn after_colons(tokens: &[TokenTree]) -> Option<&[TokenTree]> {
    match tokens {
        [first, second, rest @ ..] if is(first, ":") && is(second, ":") => Some(rest),
        _ => None,
    }
}

fn is(token: &TokenTree, text: &str) -> bool {
    match token {
        TokenTree::Ident(word) => word == text,
        TokenTree::Punct(sign) => text.starts_with(sign.as_char()),
        _ => false,
    }
}

fn is_group(token: &TokenTree, delimiter: Delimiter) -> bool {
    matches!(token, TokenTree::Group(group) if group.delimiter() == delimiter)
}
