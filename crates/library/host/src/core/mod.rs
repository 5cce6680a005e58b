//! The host: [`HostCore::handle`] takes an event, and [`HostCore::flush`] runs the members and returns their actions.
//!
//! | file | job |
//! |---|---|
//! | `arrivals.rs` | sorts the inputs, so that each member has one turn for all of them |
//! | `turns.rs` | begins and ends turns, and wakes members |
//! | `frames.rs` | passes frames to the members, and follows the connections |
//! | `log_reports.rs` | passes the log's results to the members, and keeps the log small |
//! | `job_results.rs` | passes the results of jobs to the members |
//! | `calls.rs` | sends requests to hosts, and answers theirs |
//! | `reconcile.rs` | starts the host, and keeps its members equal to those in the metadata group |

mod arrivals;
mod calls;
mod frames;
mod job_results;
mod log_reports;
mod reconcile;
mod turns;

#[cfg(test)]
mod tests;

use crate::calls::CallId;
use crate::connections::Direction;
use crate::files::Files;
use crate::log::{Stored, StoredMember};
use crate::member::Member;
use crate::metadata::{METADATA_GROUP, Metadata, Slot};
use crate::placement::Placements;
use crate::port::{HostAction, HostEvent, Settings};
use crate::schedule::Schedule;
use crate::shared::{OWN_TOKENS, Requester, Shared};
use arrivals::{Arrival, Arrivals};
use driftless_node::machine::Durable;
use driftless_node::raft::{GroupId, Index, Moment, Time};
use driftless_node::{Event, Memory, Node, RequestToken, StartError};
use std::collections::BTreeMap;
use std::time::Duration;

/// A group that has not settled stops counting as waking after this many election timeouts.
const WAKING_TIMEOUTS: u64 = 4;

/// A starting host waits this many election timeouts for a majority. Meanwhile, any host that knows its disk to be an
/// old copy can refuse it.
const RESUME_TIMEOUTS: u64 = 4;

/// The members of one host. It is deterministic: its state depends only on the events.
///
/// # Invariants
///
/// - The metadata group's member always exists. No other member is created or erased before the stage `Serving`.
/// - A node gets events only during a turn of its member.
/// - Only the member of `open_turn` can have an open turn. After a flush, no turn is open and no input waits.
pub struct HostCore {
    shared: Shared,
    /// The members that have started. A stopped member stays until the metadata group drops it.
    members: BTreeMap<GroupId, Box<Member>>,
    placements: Placements,
    schedule: Schedule,
    arrivals: Arrivals,
    open_turn: Option<GroupId>,
    stage: Stage,
    /// Set until the host has resumed its members or serves: when it stops waiting for current metadata.
    resume_at: Option<Time>,
    /// The requests that the metadata group's node has not answered yet.
    metadata_requests: BTreeMap<RequestToken, Requester>,
    last_token: u64,
    /// The open requests to hosts, with their deadlines.
    calls: BTreeMap<CallId, Time>,
    tick_at: Time,
    cleaning: Cleaning,
    /// The last member that was reported to pin the log, so that the operator is warned only once.
    reported_stuck: Option<Slot>,
    /// The erased members whose last batches still occupy threads, each with the time of the erasure.
    abandoned_batches: BTreeMap<Slot, Time>,
}

/// How far the start of the host has come.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The host's copy of the metadata may be outdated.
    Starting,
    /// The copy is current, but the metadata group may not know the disk of this host yet.
    Current,
    /// The host runs its members. The values are those of the last [`HostAction::Serving`].
    Serving { applied: Index, applied_by_all: Index },
}

/// Whether the oldest segment of the log must be freed. The log has at most one such task at a time.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cleaning {
    NotNeeded,
    /// The log is oversized, and gets the task at the next tick.
    Needed,
    /// The log has the task, and has not answered yet.
    Requested,
}

impl HostCore {
    /// Creates a host from the content of its log. Call [`HostCore::flush`] immediately afterwards.
    pub fn new(
        mut settings: Settings,
        files: Files,
        Stored { identity, mut members }: Stored,
        moment: Moment,
    ) -> Result<Self, StartError> {
        // With `Builder::replace_lost_disk`, the operator confirms that the old disk is gone.
        settings.options.readmit_lost_disks = true;
        // These two options apply only to the member of a single group.
        settings.options.is_cluster_closed = false;
        settings.options.unassigned_addresses.clear();
        let mut options = settings.options.clone();
        // There is only one metadata group, so its heartbeats cost little.
        options.raft.quiesce_after_us = None;
        // The hosts do not compare their copies of the metadata periodically.
        options.compare_every_us = u64::MAX;
        let missing = StartError::Machine("the log has no metadata group");
        let StoredMember { recovered, peers } = members.remove(&Slot::METADATA).ok_or(missing)?;
        let durable = Durable::default();
        let mut node = Node::new(options, identity.clone(), recovered, peers, &durable, moment)?;
        node.record_commits();
        if settings.adds_itself {
            node.add_itself();
        }

        let shared = Shared::new(settings, moment);
        let machine = Box::new(shared.metadata.clone());
        let member = Member::new(METADATA_GROUP, Slot::METADATA, node, machine, &files);
        let waking_timeout_us = WAKING_TIMEOUTS * shared.election_timeout_us();
        let schedule = Schedule::new(shared.settings.waking_max, waking_timeout_us);
        let resume_at = Some(moment.now.after(RESUME_TIMEOUTS * shared.election_timeout_us()));
        let mut host = Self {
            shared,
            members: BTreeMap::from([(METADATA_GROUP, Box::new(member))]),
            placements: Placements::new(files, identity, members),
            schedule,
            arrivals: Arrivals::default(),
            open_turn: None,
            stage: Stage::Starting,
            resume_at,
            metadata_requests: BTreeMap::new(),
            last_token: OWN_TOKENS,
            calls: BTreeMap::new(),
            tick_at: moment.now,
            cleaning: Cleaning::NotNeeded,
            reported_stuck: None,
            abandoned_batches: BTreeMap::new(),
        };
        host.wake(METADATA_GROUP);
        Ok(host)
    }

    /// Handles one event. Its actions are returned by the next [`HostCore::flush`].
    pub fn handle(&mut self, now: Time, event: HostEvent) {
        self.set_time(now);
        match event {
            HostEvent::Member(group, event) => self.on_arrival(group, Arrival::Application(event)),
            HostEvent::Log(report) => self.on_log_report(report),
            HostEvent::Done { done, busy_us } => self.on_job_done(done, busy_us),
            HostEvent::Frame(link, frame) => self.on_frame(link, frame),
            HostEvent::Accepted(link) => {
                self.shared.connections.open(now, link, Direction::Accepted);
                self.tell_metadata(Event::Accepted { link });
            }
            HostEvent::Connected(link, peer) => {
                self.shared.connections.open(now, link, Direction::Dialled);
                self.tell_metadata(Event::Connected { link, peer });
            }
            HostEvent::Closed(link) => {
                // The last frames of a stopping host may hand over its leaderships.
                self.deliver_all();
                self.on_closed(link);
            }
            HostEvent::Request(number, to, request) => self.send_request(number, to, request),
        }
    }

    /// Does a part of the next flush, so that the caller can execute the actions while they are in the CPU's cache. Returns
    /// false, and no actions, once only the flush is left.
    pub fn flush_part(
        &mut self,
        groups_max: usize,
        now: Time,
        wall_clock: Duration,
        actions: &mut Vec<HostAction>,
    ) -> bool {
        self.set_time(now);
        self.shared.wall_clock = wall_clock;
        self.deliver_to(groups_max);
        if self.arrivals.is_empty() {
            return false;
        }
        self.end_turn();
        actions.append(&mut self.shared.actions);
        true
    }

    /// Does the work whose time has come, and ends the turns of all members that have had events. The
    /// wall clock is the time since 1970.
    pub fn flush(&mut self, now: Time, wall_clock: Duration, actions: &mut Vec<HostAction>) {
        self.set_time(now);
        self.shared.wall_clock = wall_clock;
        self.deliver_all();
        self.update_connections();
        let is_tick = self.tick_at <= self.shared.now;
        if is_tick {
            self.tick();
        }
        self.wake_members();
        // The end of a turn can make work for other members, such as a request to the metadata group.
        loop {
            self.reconcile();
            self.start_catch_up_reads(is_tick);
            if self.open_turn.is_none() {
                break;
            }
            self.end_turn();
            self.update_connections();
        }
        self.send_responses();
        actions.append(&mut self.shared.actions);
    }

    /// When to call [`HostCore::flush`] at the latest.
    pub fn deadline(&self) -> Time {
        self.schedule.deadline().map_or(self.tick_at, |deadline| deadline.min(self.tick_at))
    }

    /// The metadata, as far as this host has applied it.
    pub fn metadata(&self) -> &Metadata {
        &self.shared.metadata
    }

    /// The node of this host's member of `group`.
    pub fn node(&self, group: GroupId) -> Option<&Node> {
        self.members.get(&group).map(|member| member.node())
    }

    /// The group of the member in `slot`.
    pub fn group_in(&self, slot: Slot) -> Option<GroupId> {
        self.placements.group_in(slot)
    }

    /// The memory that the entries of all members use, in bytes.
    pub fn memory(&self) -> Memory {
        self.shared.memory.used()
    }

    /// Whether the disk is nearly full. An idle member learns of a change only in its next turn.
    pub fn is_low_on_space(&self) -> bool {
        self.shared.space.free().low_space
    }

    fn metadata_node(&self) -> &Node {
        self.node(METADATA_GROUP).expect("the metadata group's member is never erased")
    }

    /// Whether the host creates and erases members as the metadata group says. Before that, it may have resumed members.
    pub fn is_serving(&self) -> bool {
        matches!(self.stage, Stage::Serving { .. })
    }

    fn set_time(&mut self, now: Time) {
        // A turn must not end at an earlier time than that of its request, or an expired lease is used.
        let now = now.max(self.shared.now);
        // A running process calls the host at each tick, so a much later call proves a pause.
        let expected = self.shared.now.max(self.tick_at);
        if now.since(expected) > self.shared.election_timeout_us() / 10 {
            self.shared.pauses += 1;
        }
        // A turn can end before the next flush reports the wall clock.
        self.shared.wall_clock += Duration::from_micros(now.since(self.shared.now));
        self.shared.now = now;
    }

    /// The work of each heartbeat interval.
    fn tick(&mut self) {
        self.tick_at = self.shared.now.after(self.shared.heartbeat_interval_us());
        let silent = self.shared.connections.tick(self.shared.now, &mut self.shared.actions);
        self.request_cleaning();
        for link in silent {
            self.close(link);
        }
        self.expire_calls();
        self.register();
        self.resume();
    }

    fn start_catch_up_reads(&mut self, is_tick: bool) {
        while let Some(read) = self.shared.next_catch_up_read(is_tick) {
            if let Some(group) = self.group_in(read.slot)
                && let Some(member) = self.members.get_mut(&group)
                && !member.has_stopped()
            {
                member.start_read(read.job, &mut self.shared);
            } else {
                self.shared.catch_up.done(read.host, read.source(), read.slot);
            }
        }
    }
}
