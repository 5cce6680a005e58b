//! The operations on one member, and their checks.

use super::connection::{Executing, Reply, Service};
use super::protocol::AdminError::{self, Negative, Refused, Unavailable};
use super::protocol::Request;
use super::status;
use super::verdict::Verdict;
use crate::handle::{Handle, TIMEOUT};
use crate::net::address;
use crate::net::inquiry::inquire;
use crate::net::security::Security;
use crate::operations::choice::despite_difference;
use crate::operations::inquiries::Respondent;
use crate::operations::snapshots::SnapshotError;
use crate::storage::export_file::Export;
use driftless_node::machine::StateMachine;
use driftless_node::machine::internal::Trial;
use driftless_node::raft::{Change, ChangeRefusal, NodeId, TransferRefusal};
use driftless_node::{Member, MemberKind, Members, Readmission, RequestError, Upgrade};
use driftless_url::share_address;
use std::fmt::Write as _;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

/// The node enforces the deadline of a request, unless `apply` blocks the consensus thread.
const NODE_TIMEOUT: Duration = TIMEOUT.saturating_add(Duration::from_secs(5));
const READMISSION_POLL: Duration = Duration::from_millis(100);

/// Executes the requests of operators.
pub(crate) struct MemberService<M: StateMachine> {
    pub(crate) handle: Handle<M>,
    /// Whether the data directory has replaced a lost one.
    pub(crate) is_replacement: bool,
    /// `None` on a host, which judges all of its groups together.
    pub(crate) inquirer: Option<Inquirer<M>>,
}

/// Asks this member and the others about their health.
pub(crate) struct Inquirer<M: StateMachine> {
    pub(crate) respondent: Arc<Respondent<M>>,
    pub(crate) security: Option<Arc<dyn Security>>,
}

impl<M: StateMachine> Service for MemberService<M> {
    fn execute<'a>(&'a self, request: Request<'a>) -> Executing<'a> {
        Box::pin(self.reply_to(request))
    }

    fn own_removal(&self, word: &str) -> Option<String> {
        hexadecimal(word).filter(|id| *id == self.handle.status().node_id).map(removed)
    }
}

impl<M: StateMachine> MemberService<M> {
    async fn reply_to(&self, request: Request<'_>) -> Result<Reply, AdminError> {
        let member = |word| find_member(word, &self.handle.members());
        Ok(Reply::Text(match request {
            Request::Status => status::text(&self.handle, self.is_replacement),
            Request::Check | Request::MayStop if self.inquirer.is_some() => {
                let verdict = self.judge().await;
                let text =
                    format!("{verdict}\n{}", status::text(&self.handle, self.is_replacement));
                let is_yes =
                    if request == Request::Check { verdict.is_healthy() } else { verdict.may_stop };
                if !is_yes {
                    return Err(Negative(text));
                }
                text
            }
            Request::Metrics => self.handle.prometheus(),
            Request::Add(id, address) => add(&self.handle, NodeId(id), address).await?,
            Request::Remove(word) => self.remove(member(word)?).await?,
            Request::MoveLeader(word) => self.move_leader(member(word)?).await?,
            Request::Readmit(word) => self.readmit(member(word)?).await?,
            Request::ChooseState => {
                in_time(self.handle.choose_state()).await??;
                log::warn!("an operator has chosen the state of this member");
                "The state of this member is chosen. Each member with another state saves that as \
                 `corrupt-INDEX`, and loads this one.\n"
                    .to_owned()
            }
            Request::TryUpgrade => self.try_upgrade().await?,
            Request::CompleteUpgrade => self.complete_upgrade().await?,
            Request::Export => return self.export().await.map(Reply::Export),
            _ => {
                return Err(Refused(
                    "this request is for a host of many groups, and not for one member".into(),
                ));
            }
        }))
    }

    async fn try_upgrade(&self) -> Result<String, AdminError> {
        in_time(self.handle.read_barrier(self.handle.deadline())).await??;
        let reader = self.handle.reader().clone();
        let trial = spawn_blocking(move || (M::abilities().try_migrations)(&reader)).await;
        let trial = trial.map_err(io::Error::other).flatten();
        let Trial { succeeded, failure } =
            trial.map_err(|error| Refused(format!("the migrations were not tried: {error}")))?;

        let mut text = String::new();
        for (version, took) in succeeded {
            let _ = writeln!(text, "The migration to version {version} has taken {took:.1?}.");
        }
        match failure {
            Some(why) => Err(Negative(format!("{text}On a copy of the data, {why}.\n"))),
            None if text.is_empty() => {
                Ok("The program of this member has no pending migration.\n".into())
            }
            None => Ok(text + "The data of this member is unchanged.\n"),
        }
    }

    async fn complete_upgrade(&self) -> Result<String, AdminError> {
        let result = self.handle.complete_upgrade().await;
        let Upgrade { agreed, waits_for, .. } = self.handle.upgrade();
        if let (Err(RequestError::MigrationFailed), Some(wait)) = (result, waits_for) {
            return Err(Refused(format!("the upgrade {wait}")));
        }
        result?;
        log::info!("an operator has completed the upgrade");
        Ok(format!("The members have agreed on version {}.\n", agreed.machine))
    }

    async fn judge(&self) -> Verdict {
        let Inquirer { respondent, security } = self.inquirer.as_ref().expect("this is no host");
        let own = self.handle.status().node_id;
        let own_answer = respondent.answer(respondent.question()).await;

        let members = self.handle.members();
        let mut inquiries = JoinSet::new();
        for (&id, member) in members.members.iter().filter(|(id, _)| **id != own) {
            let address = member.address.clone().unwrap_or_default();
            let question = respondent.question();
            let security = security.clone();
            inquiries.spawn(async move {
                (id, inquire(&address, &question, security.as_deref()).await)
            });
        }
        let answers = inquiries.join_all().await.into_iter().chain([(own, own_answer)]).collect();
        Verdict::of(own, &members, &answers)
    }

    async fn remove(&self, id: NodeId) -> Result<String, AdminError> {
        let (handle, own) = (&self.handle, self.handle.status().node_id);
        let members = handle.members();
        if members.removed.contains(&id) {
            return Ok(removed(id));
        }
        check_quorum_without(id, &members, |it| it == own || handle.reached_for(it).is_some())?;
        if id == own {
            in_time(handle.leave()).await??;
        } else {
            in_time(handle.remove_patiently(id, Instant::now() + TIMEOUT / 2, handle.deadline()))
                .await??;
        }
        Ok(removed(id))
    }

    async fn move_leader(&self, to: NodeId) -> Result<String, AdminError> {
        let own = self.handle.status().node_id;
        let leads = || Ok(format!("Member {to} is the leader.\n"));
        match in_time(self.handle.transfer_leadership(to, self.handle.deadline())).await? {
            Err(RequestError::NotLeader { leader: Some(leader) }) if leader != to => {
                let address =
                    self.handle.members().members.remove(&leader).and_then(|it| it.address);
                let at = address.map_or_default(|address| format!(" at {address}"));
                Err(Refused(format!(
                    "only the leader can transfer the leadership: run this command on member \
                     {leader}{at}"
                )))
            }
            Ok(()) | Err(RequestError::NotLeader { leader: Some(_) }) => leads(),
            // Only the leader refuses a transfer for this reason.
            Err(RequestError::Transfer(TransferRefusal::CannotLead(_))) if to == own => leads(),
            Err(error) => Err(error.into()),
        }
    }

    /// Takes the steps that a leader with `readmit_lost_disks` takes. Each step follows from the
    /// membership, so a second call continues an interrupted one, also on another member.
    async fn readmit(&self, id: NodeId) -> Result<String, AdminError> {
        let handle = &self.handle;
        if id == handle.status().node_id {
            return Err(Refused(format!(
                "this is member {id}: run this command on another member"
            )));
        }
        let mut deadline = handle.deadline();
        while Instant::now() < deadline {
            let stage = handle.shared.views.readmissions.borrow().get(&id).copied();
            let is_connected = handle.reached_for(id).is_some();
            if is_connected {
                // Catching up takes as long as the state is large.
                deadline = handle.deadline();
            }
            let change = match stage {
                Some(Readmission::Waits { incarnation }) => {
                    Some(Change::Readmit { id, incarnation })
                }
                Some(Readmission::CatchesUp) => Some(Change::Promote(id)),
                None if is_connected => {
                    return Ok(format!("Member {id} is admitted, and has its previous role.\n"));
                }
                None => None,
            };
            if let Some(change) = change {
                match in_time(handle.change_members(change.into(), handle.deadline())).await? {
                    Ok(_) => deadline = handle.deadline(),
                    // The leader may also have taken the step by itself.
                    Err(RequestError::Change(
                        ChangeRefusal::NotCaughtUp(_)
                        | ChangeRefusal::NotLearner(_)
                        | ChangeRefusal::NoChange,
                    )) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            sleep(READMISSION_POLL).await;
        }
        Err(Unavailable(format!(
            "member {id} has not connected with a new disk: run `driftless app replace-disk` on its \
             empty data directory, start it, and repeat this command"
        )))
    }

    async fn export(&self) -> Result<Export, AdminError> {
        despite_difference(in_time(self.handle.read_barrier(self.handle.deadline())).await?)?;
        match self.handle.open_new_snapshot().await {
            Ok(Ok(export)) => Ok(export),
            Ok(Err(error)) => Err(Refused(format!("the member cannot read its snapshot: {error}"))),
            Err(SnapshotError::Request(error)) => Err(error.into()),
            Err(error) => Err(Refused(error.to_string())),
        }
    }
}

impl From<RequestError> for AdminError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::NoLeader
            | RequestError::NotLeader { leader: None }
            | RequestError::TimedOut
            | RequestError::Stopped => Unavailable(format!("{error}: see `driftless app status`")),
            error => Refused(error.to_string()),
        }
    }
}

/// Allows the process at `address` to join the group of `handle` under this ID.
pub(crate) async fn add<M: StateMachine>(
    handle: &Handle<M>,
    id: NodeId,
    address: &str,
) -> Result<String, AdminError> {
    if address::parse(address).next().is_none()
        || !address::parse(address).all(|it| it.is_complete())
    {
        return Err(Refused(format!("{address:?} is no peer address: write it as host:port")));
    }
    despite_difference(in_time(handle.read_barrier(handle.deadline())).await?)?;

    let members = handle.members().members;
    let has_address = |it: &Member| {
        share_address(it.address.iter().flat_map(|it| it.split(',')), address.split(','))
    };
    match members.iter().find(|(_, member)| has_address(member)) {
        Some((other, _)) if *other == id => {}
        Some((other, _)) => {
            return Err(Refused(format!("{address} is the address of member {other}")));
        }
        None if members.contains_key(&id) => {
            return Err(Refused(format!(
                "the ID {} is in use: take the ID from the latest refusal in the log",
                id.0
            )));
        }
        None => _ = in_time(handle.add_learner(id, address, handle.deadline())).await??,
    }
    Ok(format!("The process at {address} is added. It votes once it has caught up.\n"))
}

async fn in_time<T>(request: impl Future<Output = T>) -> Result<T, RequestError> {
    timeout(NODE_TIMEOUT, request).await.map_err(|_| RequestError::TimedOut)
}

fn removed(id: NodeId) -> String {
    format!("Member {id} is removed. Its data directory can be deleted once it has stopped.\n")
}

fn hexadecimal(word: &str) -> Option<NodeId> {
    u64::from_str_radix(word.trim_start_matches("0x"), 16).ok().map(NodeId)
}

/// The present or former member that `word` names. Logs show IDs in hexadecimal, but programs
/// usually count in decimal, so a word that could name two members is refused.
fn find_member(word: &str, members: &Members) -> Result<NodeId, AdminError> {
    if members.members.is_empty() {
        let text = "this member is not admitted yet: run this command on another member";
        return Err(Refused(text.into()));
    }
    let is_known = |id: &NodeId| members.members.contains_key(id) || members.removed.contains(id);
    let decimal = word.parse().ok().map(NodeId).filter(is_known);
    match (hexadecimal(word).filter(is_known), decimal) {
        (Some(id), Some(other)) if id != other => {
            Err(Refused(format!("{word} could name two members: write 0x{id} or 0x{other}")))
        }
        (Some(id), _) => Ok(id),
        (None, _) => Err(Refused(format!(
            "there is no member {word}: the IDs in hexadecimal are {}",
            list(members.members.keys())
        ))),
    }
}

/// Refuses a removal after which the voters that are up would be no majority. The leader checks this
/// too, but it may wait for an election timeout, and does not name the voters that are down.
fn check_quorum_without(
    id: NodeId,
    members: &Members,
    is_up: impl Fn(NodeId) -> bool,
) -> Result<(), AdminError> {
    let voters = members.members.iter().filter(|(_, member)| member.kind != MemberKind::Learner);
    let (up, down): (Vec<_>, Vec<_>) =
        voters.map(|(id, _)| *id).filter(|it| *it != id).partition(|it| is_up(*it));
    if down.is_empty() || up.len() > down.len() {
        return Ok(());
    }
    Err(Refused(format!(
        "without member {id}, the cluster would have no quorum: first start or remove the voters \
         that are not connected to this member ({})",
        list(&down)
    )))
}

fn list<'a>(ids: impl IntoIterator<Item = &'a NodeId>) -> String {
    ids.into_iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_node::raft::Membership;

    fn voters(ids: &[u64]) -> Members {
        Members::of(&Membership::of(ids.iter().copied().map(NodeId)), |_| None)
    }

    #[test]
    fn an_id_that_could_be_decimal_names_no_member_by_accident() {
        let members = voters(&[1, 10, 16, 17]);
        let find = |word| find_member(word, &members).map(|id| id.0).ok();
        assert_eq!(["1", "a", "0x10", "11"].map(find), [1, 10, 16, 17].map(Some));
        assert_eq!(["10", "17", "2", "", "n1"].map(find), [None; 5]);
    }

    #[test]
    fn a_removal_must_leave_a_majority_that_is_up() {
        let mut members = voters(&[1, 2, 3, 4]);
        members.members.get_mut(&NodeId(4)).unwrap().kind = MemberKind::Learner;
        let allowed = |down: &[u64]| {
            let is_up = |id: NodeId| !down.contains(&id.0);
            [1, 2, 3, 4].map(|id| check_quorum_without(NodeId(id), &members, is_up).is_ok())
        };
        assert_eq!(allowed(&[4]), [true; 4]);
        assert_eq!(allowed(&[3]), [false, false, true, true]);
        assert_eq!(allowed(&[2, 3]), [false; 4]);
    }
}
