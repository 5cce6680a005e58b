//! The bytes in logs and snapshots, and programs of different versions that read them.

use crate::support::initial_command;
use crate::support::{admitted, apply, digest, entry, read, tick};
use crate::support::{after, apply_in};
use bytes::Bytes;
use driftless_machine::BatchContext;
use driftless_machine::StateMachine;
use driftless_typed::{
    App, CallError, ClientAddress, Context, Entry, Origin, Typed, decode_tolerantly,
    encode_request, value_in,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A program whose state and command have the fields `total` and `by`, and those that are given.
macro_rules! program {
    ($name:ident, $command:ident, $version:expr, $($field:ident)?) => {
        #[derive(Default, Serialize, Deserialize)]
        struct $name { $(#[serde(default)] $field: u8,)? total: u64 }

        #[derive(Default, Serialize, Deserialize)]
        struct $command { $(#[serde(default)] $field: u8,)? by: u64 }

        impl App for $name {
            type Command = $command;
            type Reply = u64;
            const VERSION: u32 = $version;

            fn apply(&mut self, command: $command, context: &mut Context<Self>) -> u64 {
                self.total += command.by;
                if command.by == 5 {
                    context.after(Duration::from_millis(9), $command::default());
                }
                self.total
            }
        }
    };
}

program!(One, AddOne, 1,);
program!(Two, AddTwo, 2, extra);
program!(Unnumbered, AddUnnumbered, 1, extra);

fn escaped(bytes: &[u8]) -> String {
    bytes.escape_ascii().to_string()
}

/// Stored data has these bytes. They must never change.
#[test]
fn entries_and_snapshots_have_their_format() {
    let mut member = Typed::<One>::new();
    let context = BatchContext { version: 1, ..after(tick(3)) };
    let open =
        Entry::Open { timeout_us: 1_000_000, sessions_max: 2, makes_room: false, is_plain: false }
            .encode();
    let opened = apply_in(&mut member, &context, std::slice::from_ref(&open)).remove(0);
    let session = decode_tolerantly(&value_in(&opened).unwrap()).unwrap();
    let origin = Origin { session, sequence: 2, done_below: 1 };
    let request = admitted::<One>(b"\x81\xa2by\x05", Some(origin)).unwrap();
    let address = ClientAddress { member: 1, peer_address: "p".into(), address: "c".into() };
    let entries =
        [open, request, entry::<One>(&AddOne { by: 1 }), Entry::Announce(address).encode()];
    let replies = apply(&mut member, &entries[1..]);
    let mut lines: Vec<String> =
        entries.iter().chain(&replies).map(|bytes| escaped(bytes)).collect();
    lines.extend([escaped(&read(member.snapshot()).unwrap()), escaped(&digest(&mut member))]);
    let replacing =
        Entry::Open { timeout_us: 1_000_000, sessions_max: 2, makes_room: true, is_plain: false };
    let mut new = Typed::<One>::new();
    let (begin, empty) = (initial_command(&new).unwrap(), read(new.snapshot()).unwrap());
    lines.extend([escaped(&replacing.encode()), escaped(&begin), escaped(&empty)]);
    assert_eq!(lines.join("\n") + "\n", include_str!("formats.txt"));
}

/// Why program `R` stops on a command of `W`, and on its snapshot at the agreed version.
fn failures<W: App<Command: Default>, R: App>(agreed: u32) -> [String; 2] {
    let (mut writer, command) = (Typed::<W>::new(), [entry::<W>(&Default::default())]);
    apply_in(&mut writer, &BatchContext { version: agreed, ..BatchContext::default() }, &command);
    let [mut applying, mut restoring] = [(); 2].map(|()| Typed::<R>::new());
    apply(&mut applying, &command);
    let _ = restoring.restore(&mut &*read(writer.snapshot()).unwrap());
    [applying, restoring].map(|it| it.failure().map_or_default(|failure| failure.why))
}

#[test]
fn a_later_program_may_add_fields() {
    assert_eq!(failures::<One, Two>(1), ["", ""]);
}

#[test]
fn a_program_that_is_too_old_says_which_version_it_needs() {
    let [command, snapshot] = failures::<Two, One>(2);
    assert!(
        command.contains("(unknown field `extra`): upgrade this member to version 2"),
        "{command}"
    );
    assert!(
        snapshot.contains("needs version 2 of the program, and this is version 1"),
        "{snapshot}"
    );
    // During a rolling upgrade, an old member may get the snapshot of a new one.
    assert_eq!(failures::<Two, One>(1)[1], "");
    for why in failures::<Unnumbered, One>(1) {
        assert!(why.contains("increase `VERSION`"), "{why}");
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Trees;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Tree {
    Leaf(serde_json::Value),
    Maybe(Option<()>),
    In(Box<Tree>),
    Tagged(Tagged),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Tagged {
    Host { address: std::net::IpAddr },
}

impl App for Trees {
    type Command = Tree;
    type Reply = Tree;

    fn apply(&mut self, tree: Tree, _: &mut Context<Self>) -> Tree {
        tree
    }
}

#[test]
fn a_request_arrives_as_it_was_sent_or_is_refused() {
    for tree in [
        Tree::Leaf(serde_json::json!({ "a": [null, 1.5, -1, {}, []] })),
        Tree::Tagged(Tagged::Host { address: [10, 0, 0, 1].into() }),
        Tree::Maybe(Some(())),
    ] {
        let reply = apply(&mut Typed::<Trees>::new(), &[entry::<Trees>(&tree)]).remove(0);
        assert_eq!(decode_tolerantly(&value_in(&reply).unwrap()), Ok(tree));
    }

    assert!(admitted::<One>(b"\x91\x05", None).is_err(), "a field by its position");

    let nested = |depth| [b"\x81\xa2In".repeat(depth), b"\x81\xa5Maybe\xc0".to_vec()].concat();
    assert!(admitted::<Trees>(&nested(99), None).is_ok());
    for (bytes, why) in [
        (nested(100), "nested too deeply"),
        (b"\x81\x01\xc0".to_vec(), "expected a borrowed string"),
        (nested(400_000), "nested too deeply"),
        (b"\xa3\x1b[m".to_vec(), "unknown variant `\\u{1b}[m`"),
    ] {
        let error = admitted::<Trees>(&bytes, None).unwrap_err();
        assert!(matches!(&error, CallError::Invalid(text) if text.contains(why)), "{error}");
    }
}

/// Whatever a member accepts, every member can apply.
#[test]
fn no_damaged_request_that_is_admitted_stops_a_member() {
    let mut random = fastrand::Rng::with_seed(1);
    let mut valid = Vec::new();
    let leaf = Tree::Leaf(serde_json::json!({ "key": [1, "text", { "a": 2.5 }] }));
    encode_request(&Tree::In(Box::new(leaf)), &mut valid).unwrap();
    let mut entries: Vec<Bytes> = Vec::new();
    for _ in 0..20_000 {
        let mut bytes = valid.clone();
        for _ in 0..random.usize(1..4) {
            bytes[random.usize(..valid.len())] = random.u8(..);
        }
        bytes.truncate(random.usize(..valid.len() * 8));
        entries.extend(admitted::<Trees>(&bytes, None));
    }
    assert!((100..10_000).contains(&entries.len()), "{}", entries.len());
    assert_eq!(apply(&mut Typed::<Trees>::new(), &entries).len(), entries.len());
}

#[test]
fn a_request_that_would_be_decoded_as_another_variant_is_refused() {
    #[derive(serde::Serialize, serde::Deserialize)]
    #[serde(untagged)]
    enum Command {
        Deposit { amount: u64 },
        Withdraw { amount: u64 },
        Rename { name: String },
    }
    let is_sent = |command| driftless_typed::encode_request(&command, &mut Vec::new()).is_ok();
    assert!(is_sent(Command::Deposit { amount: 30 }));
    assert!(is_sent(Command::Rename { name: "ann".into() }));
    assert!(!is_sent(Command::Withdraw { amount: 30 }));
}
