//! A program drops no field of an earlier version, unless it declares that.

use crate::support::initial_command;
use crate::support::{apply, entry, read};
use bytes::Bytes;
use driftless_machine::StateMachine;
use driftless_typed::{App, Context, Typed};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Defines a program. Each of the three names is the stored name of a field.
macro_rules! program {
    ($module:ident, version $version:literal, $top:literal, $deep:literal, $of_command:literal, drops $dropped:expr) => {
        mod $module {
            use super::*;

            #[derive(Default, Serialize, Deserialize)]
            #[serde(default)]
            pub(super) struct Shop {
                #[serde(rename = $top)]
                pub(super) notes: BTreeMap<String, Vec<Item>>,
                pub(super) items: BTreeMap<u8, Option<Vec<Item>>>,
            }

            #[derive(Default, Serialize, Deserialize)]
            #[serde(default)]
            pub(super) struct Item {
                #[serde(rename = $deep)]
                pub(super) price: u64,
            }

            #[derive(Serialize, Deserialize)]
            pub(super) enum Command {
                Add {
                    #[serde(default, rename = $of_command)]
                    price: u64,
                },
            }

            impl App for Shop {
                type Command = Command;
                type Reply = ();
                const VERSION: u32 = $version;
                const DROPPED_FIELDS: &[&str] = $dropped;

                fn apply(&mut self, command: Command, context: &mut Context<Self>) {
                    let Command::Add { price } = command;
                    self.notes.insert("a".into(), vec![Item { price }]);
                    self.items.insert(1, Some(vec![Item { price }]));
                    context.after(Duration::from_secs(60), command);
                }
            }
        }
    };
}

program!(first, version 0, "notes", "price", "amount", drops &[]);
program!(same, version 1, "notes", "price", "amount", drops &[]);
program!(top, version 1, "remarks", "price", "amount", drops &[]);
program!(deep, version 1, "notes", "cost", "amount", drops &[]);
program!(command, version 1, "notes", "price", "sum", drops &[]);
program!(unversioned, version 0, "remarks", "price", "amount", drops &[]);
program!(misdeclared, version 1, "notes", "cost", "amount", drops &["Shop.price", "price", "Item.notes"]);
program!(declared, version 1, "remarks", "price", "sum", drops &["Shop.notes", "Command.amount"]);

fn old_command() -> Bytes {
    entry::<first::Shop>(&first::Command::Add { price: 7 })
}

fn snapshot_of<A: App>() -> Vec<u8> {
    let mut machine = Typed::<A>::new();
    apply(&mut machine, &[old_command()]);
    read(machine.snapshot()).unwrap()
}

/// The failures of `A` with the initial state, the command and the snapshot of the first version.
fn failures<A: App>() -> [Option<String>; 3] {
    let initial = initial_command(&Typed::<first::Shop>::new()).unwrap();
    let mut machines = [(); 3].map(|()| Typed::<A>::new());
    apply(&mut machines[0], &[initial]);
    apply(&mut machines[1], &[old_command()]);
    let restored = machines[2].restore(&mut &snapshot_of::<first::Shop>()[..]);
    assert_eq!(restored.is_err(), machines[2].failure().is_some());
    machines.map(|machine| machine.failure().map(|failure| failure.why))
}

#[test]
fn a_field_that_would_be_dropped_is_named_with_both_remedies() {
    for (failures, expected, owner, field) in [
        (failures::<top::Shop>(), [true, false, true], "Shop", "notes"),
        (failures::<unversioned::Shop>(), [true, false, true], "Shop", "notes"),
        (failures::<deep::Shop>(), [false, false, true], "Item", "price"),
        (failures::<misdeclared::Shop>(), [false, false, true], "Item", "price"),
        // In the snapshot, a timer has the command.
        (failures::<command::Shop>(), [false, true, true], "Command", "amount"),
    ] {
        assert_eq!(failures.each_ref().map(Option::is_some), expected, "{failures:?}");
        for why in failures.into_iter().flatten() {
            assert!(why.contains(&format!("#[serde(rename = \"{field}\")]")), "{why}");
            assert!(
                why.contains(&format!("DROPPED_FIELDS: &[&str] = &[\"{owner}.{field}\"]")),
                "{why}"
            );
        }
    }
}

#[test]
fn a_declared_field_is_dropped_with_its_parts_and_the_others_stay() {
    assert_eq!(failures::<same::Shop>(), [None, None, None]);
    assert_eq!(failures::<declared::Shop>(), [None, None, None]);

    let mut machine = Typed::<declared::Shop>::new();
    machine.restore(&mut &snapshot_of::<first::Shop>()[..]).unwrap();
    let price =
        |shop: &declared::Shop| (shop.notes.len(), shop.items[&1].as_ref().unwrap()[0].price);
    assert_eq!(machine.reader().read(price), Ok((0, 7)));
}

#[test]
fn an_old_member_reads_the_snapshot_of_a_new_one_with_further_fields() {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Grown {
        #[serde(flatten)]
        shop: first::Shop,
        limit: u32,
    }

    impl Default for Grown {
        fn default() -> Self {
            Self { shop: first::Shop::default(), limit: 5 }
        }
    }

    impl App for Grown {
        type Command = first::Command;
        type Reply = ();
        const VERSION: u32 = 1;

        fn apply(&mut self, _: first::Command, _: &mut Context<Self>) {
            self.shop.items.insert(1, None);
        }
    }

    let mut machine = Typed::<first::Shop>::new();
    machine.restore(&mut &snapshot_of::<Grown>()[..]).unwrap();
    assert_eq!(machine.reader().read(|shop| shop.items.len()), Ok(1));
}

/// With `#[serde(alias)]`, a new program reads the old name, and writes the new one.
#[test]
fn an_old_member_refuses_a_snapshot_in_which_a_field_has_a_new_name() {
    for (snapshot, field) in
        [(snapshot_of::<top::Shop>(), "remarks"), (snapshot_of::<deep::Shop>(), "cost")]
    {
        let mut machine = Typed::<first::Shop>::new();
        assert!(machine.restore(&mut &snapshot[..]).is_err());
        let why = machine.failure().unwrap().why;
        assert!(why.contains(field) && why.contains("upgrade this member"), "{why}");
    }
}
