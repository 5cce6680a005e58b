//! Creates the node and the state machine of a single member.

use crate::cluster::Cluster;
use crate::cluster::running::Program;
use crate::cluster::single::{GROUP, SingleMember};
use crate::cluster::start::{Start, StartFailure};
use crate::erased::AnyWorkload;
use crate::property::{Breach, Property};
use driftless_node::Node;
use driftless_node::SnapshotPort;
use driftless_node::log::{OpenError, Opened, SnapshotStore};
use driftless_node::raft::Index;
use std::collections::VecDeque;

impl Cluster<'_> {
    pub(in crate::cluster) fn start_single(
        &mut self,
        start: &mut Start,
        workload: &mut dyn AnyWorkload,
    ) -> Result<Program, StartFailure> {
        let id = start.process.member;
        let disk = self.members[&id].disk.clone();
        let mut opened = self.open_log(id, disk.clone())?;
        let store = SnapshotStore::open(disk).map_err(OpenError::Io)?;
        let options = self.recover(start, &mut opened)?;
        let Opened { log, identity, mut groups } = opened;
        let recovered = groups.pop().expect("a single member has one group");

        let mut machine = workload.machine(id);
        workload.use_disk(machine.as_mut(), &self.members[&id].disk.memory);
        let durable = machine.open();
        let applied_through = Index(durable.position.index);
        let applied = match applied_through {
            Index(0) => 0,
            through => self.invariants.check_restored(id, through)?,
        };
        let known = log.known_peers().clone();
        let now = self.now;
        let moment = self.member(id).moment(now);
        let mut node = Node::new(options, identity, recovered, known, &durable, moment)
            .map_err(|error| self.node_failure(id, &error))?;
        node.enable_checkpoints(machine.as_mut()).map_err(|error| self.node_failure(id, &error))?;
        node.attach(machine.as_ref(), &mut Vec::new());
        let condition = machine.condition();
        if let Some(failure) = condition.failure {
            return Err(
                Breach::new(Property::Starts, format!("member {id}: {}", failure.why)).into()
            );
        }
        if let Some(command) = condition.initial_command {
            self.invariants.command_requested(&command);
        }
        if self.comparison_interval_us.is_some() {
            node.enable_comparisons(machine.as_mut());
        }
        if self.is_observed() {
            node.record_notes();
        }
        if self.members[&id].join.is_some() {
            node.add_itself();
        }
        let mut snapshots = SnapshotPort::new(store, GROUP);
        snapshots.convert_for(machine.as_mut());
        Ok(Program::Single(Box::new(SingleMember {
            node,
            log,
            machine,
            snapshots,
            applied,
            applied_through,
            log_queue: VecDeque::new(),
            space_check_at: 0,
            log_batch: VecDeque::new(),
            apply: None,
            snapshot_queue: VecDeque::new(),
            snapshot_busy: false,
            comparing: None,
        })))
    }
}
