//! Creates a host from its disk. The host starts its members later.

use crate::cluster::Cluster;
use crate::cluster::host::machine::{NextMachine, SharedMachine};
use crate::cluster::host::{HostedMember, SimHost};
use crate::cluster::running::{Program, Running};
use crate::cluster::start::{Start, StartFailure};
use crate::engine::network::Replica;
use crate::property::{Breach, Check};
use crate::scenario::HostSettings;
use crate::scenario::zone;
use driftless_host::{Files, HostCore, LogPort, Settings};
use driftless_node::Machine;
use driftless_node::log::OpenError;
use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The time from a command to the next comparison of its group.
pub(crate) const COMPARE_EVERY_US: u64 = 3_000_000;

impl Cluster<'_> {
    pub(in crate::cluster) fn start_host(
        &mut self,
        start: &mut Start,
        host_settings: HostSettings,
    ) -> Result<Program, StartFailure> {
        let id = start.process.member;
        let files = Files::open(self.members[&id].disk.clone()).map_err(OpenError::Io)?;
        let mut opened = self.open_log(id, files.for_log())?;
        let mut options = self.recover(start, &mut opened)?;
        options.compare_every_us = COMPARE_EVERY_US;
        // These zones guide only the placement.
        options.raft.zone = zone(id, 3);
        match self.hosted.check_recovered(id, &opened.groups) {
            Err(Breach { detail: why, .. }) if self.members[&id].is_damaged() => {
                return Err(StartFailure::NeedsDisk(why));
            }
            check => self.enforce(check, ())?,
        }
        let (log, stored) = LogPort::new(opened);

        let next_machine = NextMachine::default();
        let prepared = next_machine.clone();
        let settings = Settings {
            options,
            factory: Arc::new(move |_, _| Some(Box::new(prepared.lock().ok()?.take()?))),
            machines: Vec::new(),
            problem: Arc::new(|| None),
            client_address: id.0.to_string(),
            adds_itself: self.members[&id].join.is_some(),
            waking_max: host_settings.waking_max,
            throttle: Arc::new(|frozen| frozen),
        };
        let now = self.now;
        let moment = self.member(id).moment(now);
        let core = HostCore::new(settings, files, stored, moment)
            .map_err(|error| self.node_failure(id, &error))?;
        Ok(Program::Host(Box::new(SimHost {
            core,
            log,
            started_at: now,
            is_serving: false,
            is_upgraded: self.upgraded_hosts.contains(&id),
            members: BTreeMap::new(),
            stopping: BTreeSet::new(),
            log_tasks: Vec::new(),
            log_began_at: 0,
            later_log_tasks: Vec::new(),
            is_log_busy: false,
            log_idle_at: 0,
            next_machine,
        })))
    }

    /// A host has started a member, whose state machine has this reader.
    pub(crate) fn hosted_member_started(
        &mut self,
        replica: Replica,
        reader: Box<dyn Any + Send>,
    ) -> Check {
        let Replica { process, group } = replica;
        let machine: SharedMachine = *reader.downcast().expect("the factory has returned it");
        let host = self.members[&process.member].running.as_ref().and_then(Running::as_host);
        // The host may have erased the member in the same turn.
        let Some(node) = host.and_then(|host| host.core.node(group)) else { return Ok(()) };
        self.hosted.member_started(group, node.raft())?;
        if let Some(command) = machine.condition().initial_command {
            self.checker(group).command_requested(&command);
        }
        let member = HostedMember {
            machine,
            started_at: self.now,
            applied: 0,
            open_requests: BTreeSet::new(),
        };
        self.host(process).members.insert(group, member);
        self.log_about(replica, |name| format!("{name} starts"));
        Ok(())
    }
}
