//! The leaders and the committed entries of a run, against which the safety properties are checked.
//!
//! Entries are compared with their commands, not only by their positions: with a broken rule, two
//! leaders can have the same term, and create different entries with the same position.

mod check;

use crate::event::{Breach, Property};
use crate::machine::Command;
use crate::server::Server;
use driftless_raft::{Index, NodeId, Position, Term};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The global state that the properties depend on. No server knows it.
#[derive(Default)]
pub(crate) struct Safety {
    leaders: BTreeMap<Term, NodeId>,
    committed: BTreeMap<Index, Committed>,
}

/// An entry that a server took for committed.
struct Committed {
    position: Position,
    command: Option<Command>,
    /// The term of that server.
    term: Term,
}

impl Safety {
    /// A leader has all entries that were committed in earlier terms.
    fn completeness(&self, leader: &Server, term: Term) -> Option<Breach> {
        let mut earlier = self.committed.values().filter(|committed| committed.term < term);
        let missing = earlier.find(|committed| !committed.is_in(leader))?;
        let entry = Some(missing.position);
        let other = leader.log().position_at(missing.position.index);
        Some(Breach { entry, other, ..breach(Property::LeaderCompleteness, &[leader.id]) })
    }

    /// A server takes these entries for committed. All servers must agree on them.
    fn commit(
        &mut self,
        server: &Server,
        term: Term,
        indexes: RangeInclusive<u64>,
    ) -> Option<Breach> {
        let mut found = None;
        for index in indexes.map(Index) {
            let position = server.log().position_at(index);
            let Some(position) = position.filter(|_| index > server.log().base().index) else {
                continue;
            };
            match self.committed.get(&index) {
                Some(committed) if !committed.is_in(server) => {
                    found = found.or_else(|| {
                        let (entry, other) = (Some(committed.position), Some(position));
                        let breach = breach(Property::StateMachineSafety, &[server.id]);
                        Some(Breach { entry, other, ..breach })
                    });
                }
                Some(_) => {}
                None => {
                    let command = server.commands.get(&position).cloned();
                    // A witness does not know the command.
                    if !server.is_witness() {
                        self.committed.insert(index, Committed { position, command, term });
                    }
                }
            }
        }
        found
    }
}

impl Committed {
    fn is_in(&self, server: &Server) -> bool {
        let Position { index, .. } = self.position;
        let is_equal =
            || server.is_witness() || server.commands.get(&self.position) == self.command.as_ref();
        index <= server.log().base().index || server.log().contains(self.position) && is_equal()
    }
}

fn breach(property: Property, servers: &[NodeId]) -> Breach {
    Breach { property, servers: servers.to_vec(), entry: None, other: None }
}
