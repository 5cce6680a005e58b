//! Small crates with and without import cycles.

use super::{cycles, modules};
use crate::Findings;

/// Checks a crate. Each of `files` is a name in `src`, and a text.
fn check(files: &[(&str, &str)]) -> Findings {
    let read_file = |wanted: &str| {
        let file = files.iter().find(|(name, _)| format!("src/{name}") == wanted);
        let (_, text) = file.ok_or("no such file")?;
        Ok((*text).to_owned())
    };
    cycles(&modules::read("src", "lib.rs", &read_file).unwrap())
}

/// Whether `code` in `a.rs` imports `b/c.rs`, which imports `a.rs`.
fn closes_cycle(code: &str) -> bool {
    let findings = check(&[
        ("lib.rs", "mod a; mod b; pub use b::c::C as Renamed; pub use b::c::*;"),
        ("a.rs", &format!("pub struct A; {code}")),
        ("b/mod.rs", "pub mod c; pub struct B;"),
        ("b/c.rs", "use crate::a::A; pub struct C; pub const fn make() {}"),
    ]);
    !findings.is_empty()
}

#[test]
fn a_cycle_is_shown_once_with_its_files_and_lines() {
    let findings = check(&[
        ("lib.rs", "mod a; mod b; mod c; mod user;"),
        ("a.rs", "use crate::{\n    b::B,\n};\nstruct A;"),
        ("b.rs", "//! B.\n\nstruct B(super::c::C);"),
        ("c.rs", "use crate::a::A; struct C;"),
        ("user.rs", "use crate::a::A;"),
    ]);
    let expected = "\
import cycle: move one of these items to a file below its users
  src/a.rs:2: imports `crate::b::B` from src/b.rs
  src/b.rs:3: imports `super::c::C` from src/c.rs
  src/c.rs:1: imports `crate::a::A` from src/a.rs";
    assert_eq!(findings, [expected]);
}

#[test]
fn every_branch_of_a_use_tree_is_an_import() {
    assert!(closes_cycle("use crate::{b::{B, c::{C as D}}};"));
    assert!(closes_cycle("use {std::fmt, crate::b::c::{self}};"));
    assert!(closes_cycle("use crate::b::c::*;"));
    assert!(!closes_cycle("use crate::{b::{self, B}};"));
}

#[test]
fn super_is_relative_to_the_module() {
    assert!(closes_cycle("use super::b::c::C;"));
    assert!(closes_cycle("mod inner { use super::super::b::c::C; }"));
    assert!(!closes_cycle("struct C; mod inner { use super::C; }"));
}

#[test]
fn paths_in_the_code_are_imports() {
    assert!(closes_cycle("fn f(c: crate::b::c::C) {}"));
    assert!(closes_cycle("fn f() { assert!(crate::b::c::make::<u8>()); }"));
    assert!(closes_cycle("fn f() { Vec::<crate::b::c::C>::new(); }"));
    assert!(closes_cycle("use crate::b::{self}; fn f() { b::c::C::new(); }"));
}

#[test]
fn a_re_export_does_not_hide_a_cycle() {
    assert!(closes_cycle("use crate::Renamed;"));
    assert!(closes_cycle("use crate::make;"));
}

#[test]
fn comments_strings_and_other_crates_are_not_imports() {
    assert!(!closes_cycle("/// [`crate::b::c::C`]\nfn f() {} // crate::b::c::C"));
    assert!(!closes_cycle(r#"const TEXT: &str = "use crate::b::c::C;";"#));
    assert!(!closes_cycle("use other::b::c::C; use log::log; use other::*;"));
}

#[test]
fn tests_are_ignored_but_the_code_after_them_is_not() {
    assert!(!closes_cycle("#[cfg(test)] mod tests { use crate::b::c::C; }"));
    assert!(!closes_cycle("impl A { #[cfg(test)] fn f(c: crate::b::c::C) {} }"));
    assert!(closes_cycle("#[cfg(test)] use std::fmt; use crate::b::c::C;"));
    assert!(closes_cycle("#[cfg(test)] mod tests {} use crate::b::c::C;"));
}

#[test]
fn a_child_may_use_its_parent_but_not_a_user_of_its_parent() {
    let with_child = |child| {
        check(&[
            ("lib.rs", "mod parent; mod user;"),
            ("parent.rs", "mod child; struct Parent(child::Child);"),
            ("parent/child.rs", child),
            ("user.rs", "struct User(crate::parent::Parent);"),
        ])
    };
    assert_eq!(with_child("struct Child(super::Parent);").len(), 0);
    assert_eq!(with_child("struct Child(crate::user::User);").len(), 1);
}

#[test]
fn a_macro_a_re_export_or_a_folder_of_tests_hides_no_cycle() {
    let user = ("b.rs", "use crate::a::A; pub struct B;");
    let by_macro = [("lib.rs", "mod a; mod b;"), ("a.rs", "use crate::b::B; declare!(A);"), user];
    assert_eq!(check(&by_macro).len(), 1);

    let re_exported = [
        ("lib.rs", "mod a; mod b;"),
        ("a.rs", "mod inner; pub use inner::A; use crate::b::B;"),
        ("a/inner.rs", "pub struct A;"),
        user,
    ];
    assert_eq!(check(&re_exported).len(), 1);

    let in_tests = [
        ("lib.rs", "#[cfg(test)] mod search;"),
        ("search/mod.rs", "mod a; mod b;"),
        ("search/a.rs", "use super::b::B; struct A;"),
        ("search/b.rs", "use super::a::A; struct B;"),
    ];
    assert_eq!(check(&in_tests).len(), 1);
}
