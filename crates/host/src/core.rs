//! The host: it passes events to its members, and gives each of them one turn for all of its events.

use crate::connections::Connections;
use crate::directory::{DIRECTORY, Directory, Slot, host_of};
use crate::files::Files;
use crate::job::{JobDone, Outcome};
use crate::log::{LogReport, LogTask, Stored};
use crate::machine::erased;
use crate::member::channels::send_close;
use crate::member::{Member, OWN_TOKENS};
use crate::placement::Placements;
use crate::port::{HostAction, HostEvent, MemberEvent, Settings};
use crate::schedule::Schedule;
use crate::shared::{Shared, Space, Transfers};
use bytes::Bytes;
use driftless_node::codec::PeerFrame;
use driftless_node::codec::internal::HostFrame;
use driftless_node::internal::{Memory, SharedNode};
use driftless_node::machine::Durable;
use driftless_node::raft::{GroupId, Index, Moment, NodeId, Time};
use driftless_node::{
    Answer, ClientRequest, Event, LinkId, Node, RequestToken, StartError, StopReason,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// A group makes room for the next one after this many election timeouts, if it has not settled.
const WAKING_TIMEOUTS: u64 = 4;
/// The most members with an open turn. Their turns end while their states are in the CPU's cache.
const OPEN_TURNS_MAX: usize = 16;
/// The most members whose timers fire in one turn, so that sockets are served in between.
const TIMERS_PER_TURN: usize = 2048;
/// The most members that take a snapshot at once to free the log.
const RELEASING_MAX: usize = 128;
/// A request to the directory is repeated after this many election timeouts.
const DIRECTORY_TIMEOUTS: u64 = 4;

/// The members of one host. It is deterministic: its state depends only on the events.
pub struct HostCore {
    shared: Shared,
    members: BTreeMap<GroupId, Box<Member>>,
    placements: Placements,
    schedule: Schedule,
    /// The members that have had events in this turn.
    touched: Vec<GroupId>,
    stage: Stage,
    /// The requests of the host to the directory, each with the group for which it was made.
    asked: BTreeMap<RequestToken, GroupId>,
    last_token: u64,
    tick_at: Time,
    cleaning: Cleaning,
    /// The last member that was reported to keep the log.
    stuck: Option<Slot>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The directory may be outdated.
    Starting,
    /// The directory is current, and may not know the disk of this host yet.
    Current,
    /// With the values of the last [`HostAction::Serving`].
    Serving(Index, Index),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cleaning {
    NotNeeded,
    Needed,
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
        let mut options = settings.options.clone();
        options.raft.quiesce_after_us = None;
        let missing = StartError::Machine("the log has no directory of groups");
        let (recovered, peers) = members.remove(&Slot::DIRECTORY).ok_or(missing)?;
        let durable = Durable::default();
        let mut node = Node::new(options, identity.clone(), recovered, peers, &durable, moment)?;
        if settings.adds_itself {
            node.add_itself();
        }
        let directory = Directory::default();
        let mut machine = erased(directory.clone());
        machine.introduce(&mut node, u64::MAX);
        let member = Member::new((DIRECTORY, Slot::DIRECTORY), node, machine, &files);
        let shared = Shared {
            addresses: settings.options.addresses.clone(),
            settings,
            directory,
            connections: Connections::default(),
            space: Space::default(),
            memory: Memory::default(),
            transfers: Transfers::default(),
            now: moment.now,
            pauses: 0,
            wall_clock: Duration::ZERO,
            random: moment.random,
            actions: Vec::new(),
            to_directory: Vec::new(),
            closed: Vec::new(),
            buffers: Vec::new(),
        };
        let mut host = Self {
            shared,
            members: BTreeMap::from([(DIRECTORY, Box::new(member))]),
            placements: Placements::new(files, identity, members),
            schedule: Schedule::default(),
            touched: Vec::new(),
            stage: Stage::Starting,
            asked: BTreeMap::new(),
            last_token: OWN_TOKENS,
            tick_at: moment.now,
            cleaning: Cleaning::NotNeeded,
            stuck: None,
        };
        host.with(DIRECTORY, |_, _| {});
        Ok(host)
    }

    /// The directory, as far as this host has applied it.
    pub fn directory(&self) -> &Directory {
        &self.shared.directory
    }

    /// The node of this host's member of `group`.
    pub fn node(&self, group: GroupId) -> Option<&Node> {
        self.members.get(&group).map(|member| &member.node)
    }

    /// The group of the member in `slot`.
    pub fn group_in(&self, slot: Slot) -> Option<GroupId> {
        self.placements.group_in(slot)
    }

    /// The memory that the entries of all members use, in bytes.
    pub fn memory(&self) -> Memory {
        self.shared.memory
    }

    /// When to call [`HostCore::flush`] at the latest.
    pub fn deadline(&self) -> Time {
        let members = self.schedule.deadline(self.shared.settings.waking_max);
        members.map_or(self.tick_at, |at| at.min(self.tick_at))
    }

    /// Handles one event. Its actions are returned by the next [`HostCore::flush`].
    pub fn handle(&mut self, now: Time, event: HostEvent) {
        self.set_time(now);
        match event {
            HostEvent::Accepted(link) => {
                self.shared.connections.open(now, link, false);
                self.tell_directory(Event::Accepted { link });
            }
            HostEvent::Connected(link, peer) => {
                self.shared.connections.open(now, link, true);
                self.tell_directory(Event::Connected { link, peer });
            }
            HostEvent::Frame(link, frame) => self.on_frame(link, frame),
            HostEvent::Closed(link) => self.on_closed(link),
            HostEvent::Log(report) => self.on_log(report),
            HostEvent::Done(done, busy_us) => self.on_job(done, busy_us),
            HostEvent::Member(group, event) => {
                self.with(group, |member, shared| member.on_event(event, shared));
            }
        }
    }

    /// Does the work whose time has come, and ends the turns of all members that have had events. The
    /// wall clock is the time since 1970.
    pub fn flush(&mut self, now: Time, wall_clock: Duration, actions: &mut Vec<HostAction>) {
        self.set_time(now);
        self.shared.wall_clock = wall_clock;
        let is_tick = self.tick_at <= self.shared.now;
        if is_tick {
            self.tick();
        }
        self.wake_members();
        loop {
            self.follow_directory();
            while let Some((slot, host, read)) = self.shared.next_transfer(is_tick) {
                let member = self.group_in(slot).and_then(|group| self.members.get_mut(&group));
                match member.filter(|member| !member.has_stopped()) {
                    Some(member) => member.read(read, &mut self.shared),
                    None => self.shared.transfers.done(host, read.source(), slot),
                }
            }
            if self.touched.is_empty() {
                break;
            }
            self.end_turns();
            self.update_connections();
        }
        actions.append(&mut self.shared.actions);
    }

    fn set_time(&mut self, now: Time) {
        // A turn must not end at an earlier time than that of its request, or an expired lease is used.
        let now = now.max(self.shared.now);
        let expected = std::mem::replace(&mut self.shared.now, now).max(self.tick_at);
        let pause_us = self.shared.settings.options.raft.election_timeout_us / 10;
        self.shared.pauses += u64::from(now.since(expected) > pause_us);
    }

    /// Lets `work` use the member of `group`, if there is one.
    fn with(&mut self, group: GroupId, work: impl FnOnce(&mut Member, &mut Shared)) {
        if self.touched.len() >= OPEN_TURNS_MAX && !self.touched.contains(&group) {
            self.end_turns();
        }
        let Some(member) = self.members.get_mut(&group) else { return };
        if !std::mem::replace(&mut member.is_touched, true) {
            self.touched.push(group);
            member.begin_turn(&mut self.shared);
        }
        work(member, &mut self.shared);
    }

    fn end_turns(&mut self) {
        for group in std::mem::take(&mut self.touched) {
            self.end_turn(group);
        }
    }

    fn end_turn(&mut self, group: GroupId) {
        let Some(member) = self.members.get_mut(&group).filter(|it| it.is_touched) else { return };
        let deadline = member.end_turn(&mut self.shared);
        (member.is_touched, member.deadline) = (false, deadline);
        if let Some(at) = deadline.filter(|at| member.timer.is_none_or(|timer| *at < timer)) {
            member.timer = Some(at);
            self.schedule.add_timer(at, group);
        }
        if member.is_settled() {
            self.schedule.settled(group);
        }
        if member.wants_to_balance() {
            self.schedule.add_to_backlog(group);
        }
        self.shared.actions.push(HostAction::Worked(group));
    }

    fn wake_members(&mut self) {
        let now = self.shared.now;
        for _ in 0..TIMERS_PER_TURN {
            let Some((at, group)) = self.schedule.next_timer(now) else { break };
            let Some(member) = self.members.get_mut(&group) else { continue };
            if member.timer.take_if(|it| *it == at).is_none() {
                continue;
            }
            match member.deadline {
                Some(deadline) if deadline <= now => self.with(group, |_, _| {}),
                Some(deadline) => self.schedule.add_timer(*member.timer.insert(deadline), group),
                None => {}
            }
        }
        let Settings { options, waking_max, .. } = &self.shared.settings;
        let (until, limit) =
            (now.after(WAKING_TIMEOUTS * options.raft.election_timeout_us), *waking_max);
        while let Some(group) = self.schedule.next_to_wake(now, until, limit) {
            self.with(group, Member::balance);
        }
    }

    /// The work of each heartbeat interval.
    fn tick(&mut self) {
        let Shared { settings, connections, actions, now, .. } = &mut self.shared;
        let config = &settings.options.raft;
        self.tick_at = now.after(config.heartbeat_interval_us);
        let silent = connections.tick(*now, config.election_timeout_us, actions);
        if self.cleaning == Cleaning::Needed && matches!(self.stage, Stage::Serving(..)) {
            self.cleaning = Cleaning::Requested;
            actions.push(HostAction::Log(LogTask::Clean));
        }
        for link in silent {
            self.close(link);
        }
        self.register();
    }

    /// Takes the next step towards a current directory that knows this host.
    fn register(&mut self) {
        if self.asked.values().any(|group| *group == DIRECTORY) {
            return;
        }
        let Shared { directory, settings, to_directory, .. } = &mut self.shared;
        let command =
            directory.read(|it| self.placements.registration(it, &settings.client_address));
        match self.stage {
            Stage::Starting => to_directory.push((DIRECTORY, None)),
            _ => to_directory.extend(command.map(|command| (DIRECTORY, Some(command)))),
        }
    }

    fn tell_directory(&mut self, event: Event) {
        self.with(DIRECTORY, |member, shared| member.handle(event, shared));
        self.update_connections();
    }

    /// Follows the handshakes of the directory's node.
    fn update_connections(&mut self) {
        while let Some(link) = self.shared.closed.pop() {
            self.close(link);
        }
        let node = &self.members[&DIRECTORY].node;
        let Shared { connections, actions, .. } = &mut self.shared;
        for host in connections.update(|link| node.peer_on(link), actions) {
            self.wake_concerned(host, None);
        }
    }

    fn wake_concerned(&mut self, host: NodeId, closed: Option<LinkId>) {
        for (group, member) in &self.members {
            if closed.is_some() && member.node.raft().leader().map(host_of) == Some(host) {
                self.schedule.add_to_front(*group);
            } else if member.is_concerned(host, closed) {
                self.schedule.add_to_backlog(*group);
            }
        }
    }

    fn close(&mut self, link: LinkId) {
        if self.shared.connections.get(link).is_some() {
            self.shared.actions.push(HostAction::Close(link));
            self.on_closed(link);
        }
    }

    fn on_closed(&mut self, link: LinkId) {
        if let Some(host) = self.shared.connections.remove(link) {
            self.wake_concerned(host, Some(link));
        }
        self.tell_directory(Event::Closed { link });
    }

    fn on_frame(&mut self, link: LinkId, mut frame: Bytes) {
        let Shared { connections, settings, actions, now, .. } = &mut self.shared;
        let kind = HostFrame::decode(&frame);
        if let Ok(HostFrame::Heartbeat(heartbeat)) = kind {
            connections.heard(*now, link, heartbeat);
            return self.update_connections();
        }
        connections.received(
            *now,
            link,
            (frame.len(), settings.options.snapshot_chunk_bytes),
            actions,
        );
        let Some(connection) = connections.get(link) else { return };
        let (host, kind, group) = match (connection.host, kind) {
            (
                Some(host),
                Ok(
                    kind @ (HostFrame::Hello(group)
                    | HostFrame::Close(group)
                    | HostFrame::Other(group)),
                ),
            ) if group != DIRECTORY => (host, kind, group),
            // The directory's node reports an invalid frame, and closes the connection.
            (_, kind) => {
                // The caller of a lookup does not know the group.
                if kind == Ok(HostFrame::Lookup)
                    && let Ok((_, lookup)) = PeerFrame::decode(&frame)
                {
                    frame = lookup.encode(DIRECTORY).concat().into();
                }
                return self.tell_directory(Event::Frame { link, frame });
            }
        };
        let is_hello = matches!(kind, HostFrame::Hello(_));
        if is_hello && connection.is_dialled {
            self.close(link);
        } else if connection.closing.contains(&group) {
            if let HostFrame::Close(_) = kind {
                connection.closing.remove(&group);
                self.with(group, |_, _| {});
            }
        } else if is_hello && !self.members.get(&group).is_some_and(|it| it.is_running()) {
            // A member that waits for its start dials the caller later.
            send_close(group, link, &mut self.shared);
        } else {
            self.with(group, |member, shared| member.on_frame((link, host), (kind, frame), shared));
        }
    }

    fn on_log(&mut self, report: LogReport) {
        let LogReport {
            done,
            settled_bytes,
            free_space: room,
            is_oversized,
            releases: pins,
            stuck,
            failure,
        } = report;
        if let Some(why) = failure {
            return self.shared.actions.push(HostAction::Stop(StopReason::LogFailed(why)));
        }
        self.shared.space.reported = room;
        self.shared.space.waiting_bytes -= settled_bytes;
        for (slot, done) in done {
            let Some(group) = self.group_in(slot) else { continue };
            self.with(group, |member, shared| member.on_log(done, shared));
            if group == DIRECTORY {
                self.update_connections();
            }
        }
        if self.cleaning != Cleaning::Requested || pins.is_some() {
            self.cleaning = if is_oversized { Cleaning::Needed } else { Cleaning::NotNeeded };
        }
        if stuck.is_some() && std::mem::replace(&mut self.stuck, stuck) != stuck {
            let group = stuck.and_then(|slot| self.group_in(slot));
            self.shared.actions.extend(group.map(HostAction::KeepsLog));
        }
        let mut saving = 0;
        for crate::log::Release { slot, through } in pins.into_iter().flatten() {
            match self.group_in(slot).filter(|group| self.members.contains_key(group)) {
                Some(group) if saving < RELEASING_MAX => self.with(group, |member, shared| {
                    member.release_log(through, shared);
                    saving += usize::from(member.uses_files());
                }),
                Some(_) => {}
                // The member has not started, and begins at its snapshot when it does.
                None => self
                    .shared
                    .actions
                    .push(HostAction::Log(LogTask::Rewrite(slot, Index(u64::MAX)))),
            }
        }
    }

    fn on_job(&mut self, JobDone { slot, outcome }: JobDone, busy_us: u64) {
        let Some(group) = self.group_in(slot) else {
            // The job may have written a file after its member was erased.
            if !matches!(outcome, Outcome::Erased) {
                self.placements.erase_files(slot, outcome, &mut self.shared);
            }
            return;
        };
        let started = match outcome {
            Outcome::Opened(machine, durable) => {
                self.placements.start(group, (machine, durable), &mut self.shared)
            }
            Outcome::Failed(why) if !self.members.contains_key(&group) => Err(why),
            _ => return self.with(group, |member, shared| member.on_job(outcome, busy_us, shared)),
        };
        match started {
            Ok(member) => {
                self.members.insert(group, Box::new(member));
                self.schedule.add_to_backlog(group);
            }
            Err(why) => self.shared.actions.push(HostAction::NotStarted(group, why)),
        }
    }

    /// Exchanges requests and answers with the directory's node, and carries out the directory.
    fn follow_directory(&mut self) {
        let directory = self.members.get_mut(&DIRECTORY).expect("it is never erased");
        for (token, answer) in std::mem::take(&mut directory.own_answers) {
            match self.asked.remove(&token) {
                Some(DIRECTORY) if answer == Answer::ReadReady => {
                    self.stage = Stage::Current;
                    self.register();
                }
                None | Some(DIRECTORY) => {}
                Some(group) => {
                    self.with(group, |it, shared| it.on_directory(Some(&answer), shared));
                }
            }
        }
        for (group, command) in std::mem::take(&mut self.shared.to_directory) {
            self.last_token += 1;
            let token = RequestToken(self.last_token);
            let timeout_us =
                DIRECTORY_TIMEOUTS * self.shared.settings.options.raft.election_timeout_us;
            let deadline = self.shared.now.after(timeout_us);
            let request = match command {
                Some(it) => ClientRequest::Propose { token, command: it.encode(), deadline },
                None => ClientRequest::Read { token, deadline },
            };
            self.asked.insert(token, group);
            self.with(DIRECTORY, |member, shared| {
                member.on_event(MemberEvent::Request(request), shared);
            });
        }
        let begins = self.stage == Stage::Current
            && self.shared.directory.read(|state| self.placements.knows_disk(state));
        if !begins && !matches!(self.stage, Stage::Serving(..)) {
            return;
        }
        self.shared.directory.take_changed().into_iter().for_each(|group| self.place(group));
        if begins {
            self.placements.erase_unplaced(&mut self.shared);
        }
        let own = self.members[&DIRECTORY].node.applied_position().index;
        self.shared.connections.serve(own, &mut self.shared.actions);
        let of_all = self.shared.connections.directory_index_of_all();
        if std::mem::replace(&mut self.stage, Stage::Serving(own, of_all)) != self.stage {
            self.shared.actions.push(HostAction::Serving(own, of_all));
        }
    }

    /// The directory may have changed for `group`.
    fn place(&mut self, group: GroupId) {
        let record = self.shared.directory.read(|state| state.group(group).ok().cloned());
        if self.placements.is_outdated(group, record.as_ref()) {
            let mut member = self.members.remove(&group);
            if let Some(member) = &mut member {
                member.remove(&mut self.shared);
            }
            self.placements.replace(group, member, record.as_ref(), &mut self.shared);
        } else if record.is_some_and(|record| record.moving.is_some()) {
            self.with(group, |member, shared| member.on_directory(None, shared));
        }
    }
}
