//! Members that change their peer address: the operator announces the new address before or
//! after the move, and repeats it until it is committed.

use crate::engine::network::PeerAddress;
use crate::operator::ChangeReason;
use crate::plan::fault::Target;
use crate::random::Random;
use crate::report::Situation;
use crate::workload::Workload;
use crate::world::{SimEvent, World};
use driftless_node::MemberChange;
use driftless_node::machine::StateMachine;
use driftless_node::raft::NodeId;
use std::collections::BTreeMap;

/// How often the operator repeats the request.
const ANNOUNCE_INTERVAL_US: u64 = 300_000;

/// How a member changes its address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AddressChange {
    /// Its process keeps running and is reachable at both addresses until the new one is
    /// committed and the member has read it in its own log. From then on it is reachable only
    /// at the new one.
    Announced,
    /// It was restarted at the new address, which is in its options.
    Done,
}

impl<M: StateMachine, W: Workload<M>> World<'_, M, W> {
    /// The current addresses of all members.
    pub(crate) fn addresses(&self) -> BTreeMap<NodeId, String> {
        let members = self.invariants.membership(&self.cluster.initial);
        let address = |id| Some((id, self.members.get(&id)?.address.to_string()));
        members.iter().filter_map(address).collect()
    }

    /// Changes the address of a member.
    pub(crate) fn change_address(&mut self, target: Target, random: &mut Random) {
        let id = self.resolve_target(target);
        let is_running = self.members[&id].running.is_some();
        if !is_running
            || !self.cluster.committed.contains(id)
            || self.operator.address_changes.contains_key(&id)
        {
            self.log(|| format!("member {id} keeps its address"));
            return;
        }
        if random.chance(1, 2) {
            self.operator.address_changes.insert(id, AddressChange::Announced);
        } else {
            self.end_process(id, false);
            self.use_new_address(id);
            // Other addresses may have changed too, and the cluster may be unable to report
            // them.
            self.member(id).known_addresses = self.addresses();
            self.count(Situation::RestartedAtNewAddress);
            self.operator.address_changes.insert(id, AddressChange::Done);
            self.schedule_start(id, random.below(500_000));
        }
        let soon_us = random.below(ANNOUNCE_INTERVAL_US);
        self.after(soon_us, SimEvent::AnnounceAddress(id));
    }

    fn use_new_address(&mut self, id: NodeId) {
        let address = &mut self.member(id).address;
        address.moves += 1;
        let address = *address;
        self.log(|| format!("member {id} has the address {address} from now on"));
    }

    /// Repeats the new address of a member until the cluster confirms that it is committed. The
    /// member list is not sufficient: for a member without an address in the log, it contains the
    /// address from the options of the member that returns the list.
    pub(crate) fn announce_address(&mut self, id: NodeId) {
        let Some(&how) = self.operator.address_changes.get(&id) else { return };
        if !self.invariants.membership(&self.cluster.initial).contains(id) {
            self.operator.address_changes.remove(&id);
            return;
        }
        let address = self.announced_address(id, how);
        let pick = self.random.draw();
        let receiver = match how {
            AddressChange::Announced => self.members[&id].process(),
            AddressChange::Done => self.any_member(pick, &[]),
        };
        if let Some(receiver) = receiver {
            let addresses = BTreeMap::from([(id, address.to_string())]);
            let change = MemberChange { contacts: addresses, ..MemberChange::default() };
            self.submit_change(receiver, change, ChangeReason::Address(address), false, false);
        }
        self.after(ANNOUNCE_INTERVAL_US, SimEvent::AnnounceAddress(id));
    }

    /// Whether a member is reachable at `address`.
    pub(crate) fn is_reachable(&self, address: PeerAddress) -> bool {
        let Some(member) = self.members.get(&address.member) else { return false };
        let moving = self.operator.address_changes.get(&address.member);
        member.address == address
            || moving.is_some_and(|&how| self.announced_address(address.member, how) == address)
    }

    /// The current address of a member, or the one that it will have after an announced move.
    fn announced_address(&self, id: NodeId, how: AddressChange) -> PeerAddress {
        let PeerAddress { member, moves } = self.members[&id].address;
        let moves = if how == AddressChange::Announced { moves + 1 } else { moves };
        PeerAddress { member, moves }
    }

    /// The new address of a member is committed. An announced move takes effect now.
    pub(crate) fn on_address_committed(&mut self, address: PeerAddress) {
        let id = address.member;
        // An earlier request may be answered late.
        let Some(&how) = self.operator.address_changes.get(&id) else { return };
        if self.announced_address(id, how) != address {
            return;
        }
        // The member must not move while another one has moved without an announcement: neither
        // would know the address of the other.
        if how == AddressChange::Announced
            && self.operator.address_changes.values().any(|other| *other == AddressChange::Done)
        {
            return;
        }
        self.operator.address_changes.remove(&id);
        if how == AddressChange::Announced {
            self.use_new_address(id);
            self.count(Situation::AddressChanged);
            for link in self.network.find(|connection| connection.touches(id)) {
                self.break_link(link);
            }
        }
    }
}
