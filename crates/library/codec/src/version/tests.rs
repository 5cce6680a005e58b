//! Tests of `version.rs`.

use super::*;

fn versions(protocol: u16, machine: u32) -> Versions {
    Versions { protocol: Version(protocol), machine }
}

#[test]
fn versions_survive_encoding() {
    let payload = versions(2, 70_000).encode();
    assert_eq!(Versions::decode(&payload), Ok(versions(2, 70_000)));
    assert!(Versions::decode(&payload.slice(..5)).is_err());
    assert!(Versions::decode(&[&payload[..], &[0]].concat().into()).is_err());
}

#[test]
fn both_versions_must_be_supported() {
    assert!(versions(2, 3).covers(versions(2, 3)));
    assert!(!versions(2, 3).covers(versions(3, 1)));
    assert!(!versions(2, 3).covers(versions(1, 4)));
    assert_eq!(versions(2, 3).min(versions(1, 4)), versions(1, 3));
    assert_eq!(versions(2, 3).max(versions(1, 4)), versions(2, 4));
}
