//! Tests of `founders.rs`.

use super::*;
use crate::membership::encode_membership;
use driftless_raft::NodeId;

fn founders() -> Founders {
    let membership = Membership::of([1, 2, 3].map(NodeId));
    let peer_address =
        |id, address: &str| PeerAddress { node_id: NodeId(id), address: address.to_owned() };
    let addresses = vec![peer_address(1, "http://a:2380,http://b:2380"), peer_address(3, "")];
    Founders { membership, contacts: addresses }
}

#[test]
fn founders_survive_encoding() {
    let founders = founders();
    assert_eq!(Founders::decode(&founders.encode()), Ok(founders));
}

#[test]
fn without_addresses_the_payload_is_a_membership() {
    let founders = Founders { contacts: Vec::new(), ..founders() };
    assert_eq!(founders.encode(), encode_membership(&founders.membership));
    assert_eq!(Founders::decode(&founders.encode()), Ok(founders));
}

#[test]
fn truncated_founders_are_refused() {
    let (whole, bytes) = (founders(), founders().encode());
    let ends = |count: usize| {
        let addresses = whole.contacts[..count].to_vec();
        Founders { contacts: addresses, ..whole.clone() }.encode().len()
    };
    let sound: Vec<usize> = (0..=whole.contacts.len()).map(ends).collect();
    for len in 0..bytes.len() {
        let read = Founders::decode(&bytes.slice(..len));
        assert_eq!(read.is_ok(), sound.contains(&len), "{len} bytes: {read:?}");
    }
}
