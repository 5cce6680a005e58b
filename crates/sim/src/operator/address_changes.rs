//! Members that change their peer address: the operator announces the new address before or
//! after the move, and repeats it until it is committed.

use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::engine::event::OperatorEvent;
use crate::engine::network::PeerAddress;
use crate::operator::Operator;
use crate::operator::{AddressChange, ChangeReason, OperatorAction};
use crate::random::Random;
use crate::scenario::Target;
use crate::situation::Situation;
use driftless_node::MemberChange;
use driftless_node::raft::NodeId;
use std::collections::BTreeMap;

/// How often the operator repeats the request.
const ANNOUNCE_INTERVAL_US: u64 = 300_000;

impl Operator {
    /// Changes the address of a member.
    pub(super) fn change_address(
        &mut self,
        cluster: &mut Cluster<'_>,
        clients: &mut Clients<'_>,
        target: Target,
        random: &mut Random,
    ) {
        let id = cluster.resolve_target(target);
        let is_running = cluster.members[&id].running.is_some();
        if !is_running || !cluster.committed.contains(id) || self.is_changing_address(id) {
            cluster.log(|| format!("member {id} keeps its address"));
            return;
        }
        if random.chance(1, 2) {
            self.address_changes.insert(id, AddressChange::Announced);
            cluster.member(id).next_address =
                Some(announced_address(cluster, id, AddressChange::Announced));
        } else {
            self.stop_process(cluster, clients, id, false);
            use_new_address(cluster, id);
            // Other addresses may have changed too, and the cluster may be unable to report
            // them.
            cluster.member(id).known_addresses = cluster.addresses();
            cluster.count(Situation::RestartedAtNewAddress);
            self.address_changes.insert(id, AddressChange::Done);
            cluster.schedule_start(id, random.below(500_000));
        }
        let soon_us = random.below(ANNOUNCE_INTERVAL_US);
        cluster.after(soon_us, OperatorEvent::AnnounceAddress(id));
    }

    /// Whether the address of `id` may still change. A repeated request that is still open could undo a later change.
    fn is_changing_address(&self, id: NodeId) -> bool {
        self.address_changes.contains_key(&id)
            || self.requests.values().any(|request| match request.action {
                OperatorAction::Change { reason: ChangeReason::Address(to), .. } => to.member == id,
                _ => false,
            })
    }

    /// Repeats the new address of a member until the cluster confirms that it is committed. The
    /// member list is not sufficient: for a member without an address in the log, it contains the
    /// address from the options of the member that returns the list.
    pub(super) fn announce_address(&mut self, cluster: &mut Cluster<'_>, id: NodeId) {
        let Some(&how) = self.address_changes.get(&id) else { return };
        if !cluster.invariants.membership(&cluster.initial).contains(id) {
            self.address_changes.remove(&id);
            cluster.member(id).next_address = None;
            return;
        }
        let address = announced_address(cluster, id, how);
        let pick = cluster.random.draw();
        let receiver = match how {
            AddressChange::Announced => cluster.members[&id].process(),
            AddressChange::Done => cluster.any_member(pick, &[]),
        };
        // Each open request repeats its entry. Dozens of them would add entries faster than the smallest window sends them.
        let is_open_at = |process| {
            self.requests.values().any(|open| open.receiver.process == process
 && matches!(open.action, OperatorAction::Change { reason, .. } if reason == ChangeReason::Address(address)))
        };
        if let Some(receiver) = receiver.filter(|process| !is_open_at(*process)) {
            let addresses = BTreeMap::from([(id, address.to_string())]);
            let change = MemberChange { contacts: addresses, ..MemberChange::default() };
            self.submit_change(
                cluster,
                receiver,
                change,
                ChangeReason::Address(address),
                false,
                false,
            );
        }
        cluster.after(ANNOUNCE_INTERVAL_US, OperatorEvent::AnnounceAddress(id));
    }

    /// A member must not move while another member has moved without an announcement: neither
    /// would know the address of the other.
    pub(super) fn holds_back(&self, how: AddressChange) -> bool {
        how == AddressChange::Announced
            && self.address_changes.values().any(|other| *other == AddressChange::Done)
    }

    /// The new address of a member is committed. An announced move takes effect now.
    pub(super) fn on_address_committed(&mut self, cluster: &mut Cluster<'_>, address: PeerAddress) {
        let id = address.member;
        // An earlier request may be answered late.
        let Some(&how) = self.address_changes.get(&id) else { return };
        if announced_address(cluster, id, how) != address {
            return;
        }
        if self.holds_back(how) {
            return;
        }
        self.address_changes.remove(&id);
        cluster.member(id).next_address = None;
        if how == AddressChange::Announced {
            use_new_address(cluster, id);
            cluster.count(Situation::AddressChanged);
            for link in cluster.network.find(|connection| connection.touches(id)) {
                cluster.break_link(link);
            }
        }
    }
}

fn use_new_address(cluster: &mut Cluster<'_>, id: NodeId) {
    let address = &mut cluster.member(id).address;
    address.moves += 1;
    let address = *address;
    cluster.log(|| format!("member {id} has the address {address} from now on"));
}

/// The current address of a member, or the address that it will have after an announced move.
fn announced_address(cluster: &Cluster<'_>, id: NodeId, how: AddressChange) -> PeerAddress {
    let PeerAddress { member, moves } = cluster.members[&id].address;
    let moves = if how == AddressChange::Announced { moves + 1 } else { moves };
    PeerAddress { member, moves }
}
