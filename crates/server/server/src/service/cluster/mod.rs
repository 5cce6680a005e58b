//! `etcdserverpb.Cluster`: the members and their changes.
//!
//! A member that is added as a voter starts as a learner, and votes once it has caught up
//! ([`Cluster::attend_members`]). Until then, its vote could only cost the cluster its
//! majority. Clients see it as a voter from the start, as in etcd. A member that is added as a
//! learner stays one until it is promoted.

mod reconfig_check;

use crate::backend::Backend;
use crate::service::call::Call;
use crate::service::member::LocalMember;
use crate::service::member::check_root;
use crate::status::Status;
use bytes::Bytes;
use driftless::raft::{Change, ChangeRefusal, Term};
use driftless::{MemberChange, MemberKind, Members, NodeId, RequestError};
use driftless_etcd_api as pb;
use driftless_kv::Reader;
use driftless_kv::{Command, MemberAttributes, MemberIntent};
use driftless_server_data::{Url, member_id, share_address};
use reconfig_check::ReconfigCheck;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::{Instant, sleep};

/// Changes the members of the cluster.
pub(super) struct Cluster<B> {
    member: Arc<LocalMember<B>>,
}

impl<B: Backend> Cluster<B> {
    pub(super) fn new(member: Arc<LocalMember<B>>) -> Self {
        Self { member }
    }

    pub(crate) async fn member_list(
        &self,
        request: pb::MemberListRequest,
        call: Call,
    ) -> Result<pb::MemberListResponse, Status> {
        if request.linearizable {
            self.member.barrier_for_operator(call).await?;
        }
        Ok(pb::MemberListResponse {
            header: Some(self.member.header(0)),
            members: self.member.members(),
        })
    }

    pub(crate) async fn member_add(
        &self,
        store: &Reader,
        request: pb::MemberAddRequest,
        call: Call,
    ) -> Result<pb::MemberAddResponse, Status> {
        let urls = peer_urls(&request.peer_urls)?;
        let kind = NewMemberKind::of(&request)?;
        let current = self
            .members_to_change(store, call, |voters| voters.may_add(request.is_learner))
            .await?;
        if has_url(&current, &urls, None) {
            return Err(Status::PEER_URL_EXISTS);
        }
        let stores_data = |member: &&pb::Member| member.role == pb::MemberRole::Voter as i32;
        if request.is_witness && current.iter().filter(stores_data).count() < 2 {
            return Err(Status::WITNESS_TOO_EARLY);
        }
        let learners = current.iter().filter(|member| member.is_learner).count();
        if request.is_learner && learners >= self.member.limits().learners_max {
            return Err(Status::TOO_MANY_LEARNERS);
        }

        let id = self.new_member_id(&urls);
        let mut attributes = Vec::new();
        if request.is_learner {
            attributes.push(Command::Declare { id, intent: MemberIntent::Learner });
        }
        // A member publishes its client URLs when it starts. A witness never has any, because clients
        // that follow the member list must not connect to it.
        if !request.name.is_empty() {
            let name = Bytes::copy_from_slice(request.name.as_bytes());
            attributes.push(Command::Publish(MemberAttributes {
                id,
                name,
                client_urls: Vec::new(),
            }));
        }
        for attributes in &attributes {
            self.record(attributes, call.deadline).await.map_err(|error| call.refusal(error))?;
        }
        let addresses = BTreeMap::from([(NodeId(id), urls.join(","))]);
        let change = match kind {
            NewMemberKind::Voter | NewMemberKind::Learner => Change::AddLearner(NodeId(id)),
            NewMemberKind::Witness => Change::AddWitness(NodeId(id)),
        };
        let change = MemberChange { contacts: addresses, ..change.into() };
        if let Err(error) = self.member.backend().change_members(change, call.deadline).await {
            // After a timeout the change may still be made.
            if !attributes.is_empty() && error != RequestError::TimedOut {
                let _ = self.declare(id, MemberIntent::Gone, call.deadline).await;
            }
            return Err(refusal(error));
        }
        let members = self.member.members();
        if has_url(&members, &urls, Some(id)) {
            // Another member has handled a request with the same URL meanwhile.
            let change = Change::Remove(NodeId(id)).into();
            let rollback = self.member.backend().change_members(change, call.deadline).await;
            rollback.map_err(refusal)?;
            return Err(Status::PEER_URL_EXISTS);
        }
        let member = members.iter().find(|member| member.id == id).cloned();
        Ok(pb::MemberAddResponse { header: Some(self.member.header(0)), member, members })
    }

    pub(crate) async fn member_remove(
        &self,
        store: &Reader,
        request: pb::MemberRemoveRequest,
        call: Call,
    ) -> Result<pb::MemberRemoveResponse, Status> {
        let id = request.id;
        let current = self.members_to_change(store, call, |voters| voters.may_remove(id)).await?;
        if !current.iter().any(|member| member.id == id) {
            return Err(Status::MEMBER_NOT_FOUND);
        }
        let forced = !self.member.limits().strict_reconfig_check;
        let change = MemberChange { forced, ..Change::Remove(NodeId(id)).into() };
        self.change(change, call).await?;
        let mut members = self.member.members();
        // A member that removes itself stops applying entries before it sees its own removal.
        members.retain(|member| member.id != id);
        Ok(pb::MemberRemoveResponse { header: Some(self.member.header(0)), members })
    }

    pub(crate) async fn member_update(
        &self,
        store: &Reader,
        request: pb::MemberUpdateRequest,
        call: Call,
    ) -> Result<pb::MemberUpdateResponse, Status> {
        let id = request.id;
        let urls = peer_urls(&request.peer_urls)?;
        self.member.barrier_for_operator(call).await?;
        check_root(store)?;
        let current = self.member.members();
        if !current.iter().any(|member| member.id == id) {
            return Err(Status::MEMBER_NOT_FOUND);
        }
        if has_url(&current, &urls, Some(id)) {
            return Err(Status::PEER_URL_EXISTS);
        }
        let addresses = BTreeMap::from([(NodeId(id), urls.join(","))]);
        self.change(MemberChange { contacts: addresses, ..MemberChange::default() }, call).await?;
        Ok(pb::MemberUpdateResponse {
            header: Some(self.member.header(0)),
            members: self.member.members(),
        })
    }

    pub(crate) async fn member_promote(
        &self,
        store: &Reader,
        request: pb::MemberPromoteRequest,
        call: Call,
    ) -> Result<pb::MemberPromoteResponse, Status> {
        let id = request.id;
        let may = |voters: &ReconfigCheck| match voters.is_learner(id) {
            Some(true) => voters.may_promote(),
            _ => Ok(()),
        };
        let current = self.members_to_change(store, call, may).await?;
        let Some(member) = current.iter().find(|member| member.id == id) else {
            return Err(Status::MEMBER_NOT_FOUND);
        };
        if member.role == pb::MemberRole::Witness as i32 {
            return Err(Status::WITNESS_STAYS);
        }
        if !member.is_learner {
            return Err(Status::NOT_LEARNER);
        }
        // Not forced: that would also skip the check that the learner has caught up.
        self.change(Change::Promote(NodeId(id)).into(), call).await?;
        Ok(pb::MemberPromoteResponse {
            header: Some(self.member.header(0)),
            members: self.member.members(),
        })
    }

    /// `etcdserverpb.Maintenance.MoveLeader`.
    pub(crate) async fn move_leader(
        &self,
        request: pb::MoveLeaderRequest,
        call: Call,
    ) -> Result<pb::MoveLeaderResponse, Status> {
        let to = NodeId(request.target_id);
        let status = self.member.backend().status();
        if status.leader != Some(status.node_id) {
            return Err(Status::NOT_LEADER);
        }
        let done = Ok(pb::MoveLeaderResponse { header: None });
        if to == status.node_id {
            return done;
        }
        let members = self.member.backend().members().members;
        match members.get(&to).map(|member| member.kind) {
            Some(MemberKind::Voter) => {}
            Some(MemberKind::Witness) => return Err(Status::WITNESS_CANNOT_LEAD),
            Some(MemberKind::Learner) | None => return Err(Status::BAD_TRANSFEREE),
        }
        match self.member.backend().transfer_leadership(to, call.deadline).await {
            Ok(()) => done,
            Err(RequestError::TimedOut) => Err(Status::TRANSFER_TIMED_OUT),
            Err(error) => Err(refusal(error)),
        }
    }

    /// The members after all completed changes. With strict checks, `may` can refuse the next
    /// change. It is called even if the read barrier fails, because both usually have the same
    /// cause.
    async fn members_to_change(
        &self,
        store: &Reader,
        call: Call,
        may: impl Fn(&ReconfigCheck) -> Result<(), Status>,
    ) -> Result<Vec<pb::Member>, Status> {
        let barrier = self.member.barrier_for_operator(call).await;
        let current = self.member.members();
        if self.member.limits().strict_reconfig_check {
            let own = self.member.identity().member_id;
            may(&ReconfigCheck::of(&current, own, |id| {
                self.member.backend().reached_for(NodeId(id))
            }))?;
        }
        barrier?;
        check_root(store)?;
        Ok(current)
    }

    async fn change(&self, change: MemberChange, call: Call) -> Result<Members, Status> {
        let changed = self.member.backend().change_members(change, call.deadline).await;
        changed.map_err(refusal)
    }

    /// Created like etcd's IDs, but from a time in nanoseconds instead of seconds.
    fn new_member_id(&self, urls: &[String]) -> u64 {
        let known = self.member.backend().members();
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut ids = (0..).map(|n| {
            let salt = format!("{:x}{}", self.member.identity().cluster_id, since.as_nanos() + n);
            member_id(urls, &salt)
        });
        let is_new = |id: &u64| {
            let id = NodeId(*id);
            id.0 != 0 && !known.members.contains_key(&id) && !known.removed.contains(&id)
        };
        ids.find(is_new).expect("most numbers are unused")
    }

    async fn declare(
        &self,
        id: u64,
        intent: MemberIntent,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        self.record(&Command::Declare { id, intent }, deadline).await
    }

    /// Applies a command about a member. While the stores differ, its reply is withheld.
    async fn record(&self, command: &Command, deadline: Instant) -> Result<(), RequestError> {
        match self.member.backend().propose(command.encode(), deadline).await {
            Ok(_) | Err(RequestError::ReplyLost) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Background work: promotes future voters, removes former members' attributes, updates the own role.
    pub(crate) async fn attend_members(&self) {
        let mut changes = self.member.backend().watch_members();
        let mut leadership = self.member.backend().watch_status();
        let mut future_voters = FutureVoters::default();
        loop {
            changes.borrow_and_update();
            leadership.borrow_and_update();
            self.member.update_role();
            let status = self.member.backend().status();
            if status.leader == Some(status.node_id) {
                self.manage_members(status.term, &mut future_voters).await;
            }
            let changed = tokio::select! {
                changed = changes.changed() => changed,
                changed = leadership.changed() => changed,
                () = sleep(MEMBER_CHECK_INTERVAL) => Ok(()),
            };
            if changed.is_err() {
                return;
            }
        }
    }

    async fn manage_members(&self, term: Term, future_voters: &mut FutureVoters) {
        let (backend, deadline) = (self.member.backend(), Instant::now() + MEMBER_CHANGE_TIMEOUT);
        // A member can lead before it has loaded its store, and would take every learner for a future voter.
        let declared = backend.reader().declared_learners();
        let is_undeclared = |(id, member): (&NodeId, &driftless::Member)| {
            member.kind == MemberKind::Learner && !declared.contains(&id.0)
        };
        let Members { members, removed, .. } = backend.members();
        if members.iter().any(is_undeclared)
            && backend.barrier_for_operator(deadline).await.is_err()
        {
            return;
        }
        let declared = backend.reader().declared_learners();
        // Failed changes are repeated in the next round.
        let of_kind = |kind: MemberKind| {
            members.iter().filter(move |(_, member)| member.kind == kind).map(|(id, _)| *id)
        };
        let learners = of_kind(MemberKind::Learner).filter(|id| !declared.contains(&id.0));
        let requested = FutureVoters { term, ids: learners.collect() };
        if *future_voters != requested {
            for id in of_kind(MemberKind::Voter).filter(|id| future_voters.ids.contains(id)) {
                log::info!("member {:x} has caught up and was promoted to a voter", id.0);
            }
            if self.member.backend().promote_when_ready(requested.ids.clone()).await.is_ok() {
                *future_voters = requested;
            }
        }
        for id in of_kind(MemberKind::Voter).filter(|id| declared.contains(&id.0)) {
            let _ = self.declare(id.0, MemberIntent::Voter, deadline).await;
        }
        let published = self.member.backend().reader().members();
        self.publish_names(&members, &published, deadline).await;
        let known = published.into_iter().map(|attributes| attributes.id).chain(declared);
        for id in known.filter(|id| removed.contains(&NodeId(*id))) {
            let _ = self.declare(id, MemberIntent::Gone, deadline).await;
        }
    }

    /// Publishes the names of initial members that have not started yet, from this member's
    /// options. Those that run publish their names themselves.
    async fn publish_names(
        &self,
        members: &BTreeMap<NodeId, driftless::Member>,
        published: &[MemberAttributes],
        deadline: Instant,
    ) {
        for pb::Member { id, name, .. } in &self.member.identity().members {
            let is_connected = self.member.backend().reached_for(NodeId(*id)).is_some();
            let is_published = published.iter().any(|known| known.id == *id);
            let is_own = *id == self.member.identity().member_id;
            if name.is_empty()
                || is_own
                || is_connected
                || is_published
                || !members.contains_key(&NodeId(*id))
            {
                continue;
            }
            let name = Bytes::copy_from_slice(name.as_bytes());
            let attributes = MemberAttributes { id: *id, name, client_urls: Vec::new() };
            let command = Command::Publish(attributes).encode();
            if self.member.backend().propose(command, deadline).await.is_err() {
                return;
            }
        }
    }
}

/// The learners that are to become voters, as last told to the leader of a term, which promotes them.
#[derive(Debug, Default, PartialEq, Eq)]
struct FutureVoters {
    term: Term,
    ids: Vec<NodeId>,
}

/// The kind of member to add.
enum NewMemberKind {
    Voter,
    Learner,
    Witness,
}

impl NewMemberKind {
    fn of(request: &pb::MemberAddRequest) -> Result<Self, Status> {
        match (request.is_learner, request.is_witness) {
            (true, true) => Err(Status::LEARNER_OR_WITNESS),
            (true, false) => Ok(Self::Learner),
            (false, true) if request.name.is_empty() => Err(Status::WITNESS_NAMELESS),
            (false, true) => Ok(Self::Witness),
            (false, false) => Ok(Self::Voter),
        }
    }
}

/// How often failed changes are repeated.
const MEMBER_CHECK_INTERVAL: Duration = Duration::from_secs(2);
const MEMBER_CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// The status of a failed membership change or transfer, which may have been made.
fn refusal(error: RequestError) -> Status {
    use driftless::raft::TransferRefusal;
    match error {
        RequestError::Change(refusal) => match refusal {
            ChangeRefusal::NotMember(_) => Status::MEMBER_NOT_FOUND,
            ChangeRefusal::NotLearner(_) => Status::NOT_LEARNER,
            ChangeRefusal::NotCaughtUp(_) => Status::LEARNER_NOT_READY,
            ChangeRefusal::NoVoters => Status::NOT_ENOUGH_STARTED,
            ChangeRefusal::QuorumUnreachable => Status::UNHEALTHY,
            ChangeRefusal::TooManyWitnesses => Status::TOO_MANY_WITNESSES,
            _ => error.into(),
        },
        RequestError::IdRemoved(_) => Status::MEMBER_NOT_FOUND,
        RequestError::AddressTooLong(_) => Status::MEMBER_BAD_URLS,
        RequestError::NotLeader { .. }
        | RequestError::Transfer(TransferRefusal::NotLeader { .. }) => Status::NOT_LEADER,
        RequestError::Transfer(
            TransferRefusal::CannotLead(_) | TransferRefusal::Unreachable(_),
        ) => Status::BAD_TRANSFEREE,
        RequestError::Transfer(TransferRefusal::Behind(_)) => Status::TRANSFEREE_BEHIND,
        // An earlier step may have been made, and our client repeats a call after "no leader".
        RequestError::NoLeader => Status::TIMED_OUT,
        error => error.into(),
    }
}

/// Checks URLs like etcd: at least one, each with scheme, host and port.
fn peer_urls(texts: &[String]) -> Result<Vec<String>, Status> {
    let url = |text: &String| {
        let url = Url::parse("peer-urls", text.trim()).map_err(|_| Status::MEMBER_BAD_URLS)?;
        if text.trim().ends_with('/') {
            return Err(Status::MEMBER_BAD_URLS);
        }
        Ok(url.to_string())
    };
    let mut urls = texts.iter().map(url).collect::<Result<Vec<_>, _>>()?;
    if urls.is_empty() {
        return Err(Status::MEMBER_BAD_URLS);
    }
    urls.sort();
    Ok(urls)
}

/// Whether a member other than `except` has one of these URLs.
fn has_url(members: &[pb::Member], urls: &[String], except: Option<u64>) -> bool {
    let others = members.iter().filter(|member| Some(member.id) != except);
    share_address(others.flat_map(|member| &member.peer_urls), urls)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::member::urls_of;

    #[test]
    fn urls_are_validated_like_in_etcd() {
        let take = |texts: &[&str]| {
            let texts: Vec<String> = texts.iter().map(|text| (*text).to_owned()).collect();
            peer_urls(&texts)
        };
        let sorted = vec!["http://a:1".to_owned(), "http://b:2".to_owned()];
        assert_eq!(take(&["http://b:2", " http://a:1 "]), Ok(sorted));
        for wrong in ["", "a:1", "http://a", "http://a:1/", "http://a:1/x", "ftp://a:1"] {
            assert_eq!(take(&[wrong]), Err(Status::MEMBER_BAD_URLS), "{wrong:?}");
        }
        assert_eq!(take(&[]), Err(Status::MEMBER_BAD_URLS));
        assert_eq!(urls_of("h:1, https://g:2"), ["http://h:1", "https://g:2"]);
    }
}
