//! Recovery of members whose data directory is lost.
//!
//! A running process still has its files open, so its data is not lost yet. The member is
//! replaced only when the other voters are a majority, and only one member at a time. The
//! replacement does not vote before the leader has re-admitted it, because it does not know
//! what its predecessor promised.

use crate::failure::{Context, Failure};
use driftless::internal::RealDisk;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{ClientChannel, ClusterClient, MaintenanceClient};
use driftless_etcd_client::accepts_connections;
use driftless_torture::process::{Launcher, LocalMember};
use std::convert::Infallible;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout};

/// There is no data without this file.
const IDENTITY: &str = "identity";

/// A member counts its starts in this file.
pub(crate) const BOOTS: &str = "boots";

/// A member adds each peer to this file before it exchanges messages with it.
pub(crate) const PEERS: &str = "peers";

/// Whether the directory contains a member's data.
pub(crate) fn has_data(directory: &Path) -> bool {
    data_id(directory).is_some()
}

/// Identifies the data, to notice when other files are restored.
pub(crate) fn data_id(directory: &Path) -> Option<(u64, i64, i64)> {
    let files = RealDisk::locate(directory);
    // After an upgrade, a data directory has a file with this name that is not a member's.
    files.join(BOOTS).metadata().ok()?;
    let identity = files.join(IDENTITY).metadata().ok()?;
    Some((identity.ino(), identity.ctime(), identity.ctime_nsec()))
}

/// Renames a damaged or incomplete directory, so that nothing is deleted. Returns the new name.
pub(crate) fn rename_damaged_dir(directory: &Path) -> Result<Option<PathBuf>, Failure> {
    let shown = directory.display();
    let is_empty = match std::fs::read_dir(directory) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        entries => entries.context(format!("cannot read {shown}"))?.next().is_none(),
    };
    if is_empty {
        return Ok(None);
    }
    let free = |n: &u32| !renamed_dir(directory, *n).exists();
    let moved_to = renamed_dir(directory, (1..=u32::MAX).find(free).expect("some number is free"));
    std::fs::rename(directory, &moved_to).context(format!("cannot move {shown}"))?;
    Ok(Some(moved_to))
}

fn renamed_dir(directory: &Path, number: u32) -> PathBuf {
    let mut name = directory.as_os_str().to_owned();
    name.push(format!(".remains-{number}"));
    name.into()
}

/// Only one member is recovered at a time, until it votes again.
pub(crate) struct RecoverySlot {
    permits: Semaphore,
}

/// Whether a member without data can be recovered.
pub(crate) enum Admission<'a> {
    /// It can be replaced now. No other member is, as long as the permit is held.
    Granted(SemaphorePermit<'a>),
    /// No: it was removed from the cluster.
    Removed,
    /// The others have been unable to re-admit it for some time.
    Impossible { others_serve: bool },
}

impl RecoverySlot {
    pub(crate) fn new() -> Self {
        Self { permits: Semaphore::new(1) }
    }

    /// Waits until the others can re-admit a member and no other one is being recovered.
    /// Returns `Impossible` only if `known_impossible` is false.
    pub(crate) async fn admit(
        &self,
        launcher: &Launcher,
        at: usize,
        known_impossible: bool,
    ) -> Admission<'_> {
        let max_wait = IMPOSSIBLE_TIMEOUT + launcher.election_timeout;
        let mut since = Instant::now();
        loop {
            // Also before the first check: several directories may be being deleted.
            sleep(ADMISSION_CHECK_INTERVAL).await;
            let members = members(launcher, at).await;
            if let Some(members) = &members {
                if !may_be_member(&launcher.members[at], members) {
                    return Admission::Removed;
                }
                match self.permits.try_acquire() {
                    Ok(permit) if others_can_readmit(launcher, at, members).await => {
                        return Admission::Granted(permit);
                    }
                    Ok(_) => {}
                    // Another member is being recovered, and this one is next.
                    Err(_) => since = Instant::now(),
                }
            }
            if !known_impossible && since.elapsed() >= max_wait {
                return Admission::Impossible { others_serve: members.is_some() };
            }
        }
    }
}

/// How often to check whether a member can be recovered.
const ADMISSION_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How long the other members may take to become a majority, in addition to an election
/// timeout.
const IMPOSSIBLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether this is the member that was started here. `up` may have been given other ports
/// since its peer URL was replicated, but each member publishes its client URL when it starts.
fn is_same_member(member: &pb::Member, local: &LocalMember) -> bool {
    member.peer_urls.contains(&local.peer_url()) || member.client_urls.contains(&local.client_url())
}

/// Whether a member that does not run, and cannot have published a new address, may still
/// belong to the cluster.
fn may_be_member(local: &LocalMember, members: &[pb::Member]) -> bool {
    members.iter().any(|member| member.name == local.name || is_same_member(member, local))
}

/// Whether the other voters are a majority, including those that were started elsewhere, and
/// the leader can re-admit this member.
async fn others_can_readmit(launcher: &Launcher, at: usize, members: &[pb::Member]) -> bool {
    let votes = |member: &&pb::Member| {
        matches!(member.role(), pb::MemberRole::Voter | pb::MemberRole::Witness)
    };
    let mut present = 0;
    for other in members.iter().filter(votes) {
        if !is_same_member(other, &launcher.members[at]) && is_available(launcher, other).await {
            present += 1;
        }
    }
    present > members.iter().filter(votes).count() / 2
        && ensure_local_leader(launcher, at, members).await
}

/// Whether a member has all committed entries, and will not stop when another member returns,
/// because it has the file of peers. For a witness, whether it is reachable.
async fn is_available(launcher: &Launcher, member: &pb::Member) -> bool {
    let local = launcher.members.iter().find(|local| is_same_member(member, local));
    if local.is_some_and(|local| !RealDisk::locate(&launcher.data_dir(local)).join(PEERS).exists())
    {
        return false;
    }
    if member.role() == pb::MemberRole::Witness {
        return accepts_connections(member, CALL_TIMEOUT).await.is_ok();
    }
    for url in &member.client_urls {
        if members_known_by(launcher, url).await.is_some() {
            return true;
        }
    }
    false
}

/// Transfers leadership to another member that was started here, preferably one with a data
/// directory. Only these members have the option for re-admitting lost disks, and the snapshot
/// for the returning member is read from the directory.
async fn ensure_local_leader(launcher: &Launcher, at: usize, members: &[pb::Member]) -> bool {
    let mut fit = Vec::new();
    for (_, local) in launcher.members.iter().enumerate().filter(|(other, _)| *other != at) {
        let member = members.iter().find(|member| is_same_member(member, local));
        let votes = member.filter(|member| member.role() == pb::MemberRole::Voter);
        if let (Some(member), Some(leader)) =
            (votes, leader_known_by(launcher, &local.endpoint()).await)
        {
            fit.push((has_data(&launcher.data_dir(local)), member.id, leader));
        }
    }
    let any_has_data = fit.iter().any(|(has_data, ..)| *has_data);
    fit.retain(|(has_data, ..)| *has_data == any_has_data);
    for (_, id, leader) in &fit {
        if fit.iter().any(|(_, id, _)| id == leader) {
            return true;
        }
        let leader = members.iter().find(|member| member.id == *leader);
        for url in leader.iter().flat_map(|leader| &leader.client_urls) {
            if move_leader(launcher, url, *id).await.is_some() {
                return true;
            }
        }
    }
    false
}

/// A connection with the rights of the parent process, unless the member was started elsewhere.
async fn connect(launcher: &Launcher, endpoint: &str) -> Option<ClientChannel> {
    let channel = driftless_etcd_client::connect(&endpoint.parse().ok()?, CALL_TIMEOUT).await;
    Some(launcher.login.on(channel.ok()?))
}

async fn move_leader(launcher: &Launcher, from: &str, target_id: u64) -> Option<()> {
    let mut client = MaintenanceClient::new(connect(launcher, from).await?);
    let request = pb::MoveLeaderRequest { target_id };
    timeout(TRANSFER_TIMEOUT, client.move_leader(request)).await.ok()?.ok().map(drop)
}

const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// The progress of a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recovery {
    /// The member was re-admitted as a learner.
    Readmitted,
    /// The member votes again.
    Complete,
}

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const CALL_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns when the recovery has reached `target`.
pub(crate) async fn reached(target: Recovery, launcher: &Launcher, at: usize) {
    tokio::select! {
        () = wait_for_member(target, launcher, &launcher.members[at]) => {}
        never = keep_local_leader(launcher, at) => match never {},
    }
}

async fn wait_for_member(target: Recovery, launcher: &Launcher, member: &LocalMember) {
    // The first reply may be older than the readmission. The second one is not.
    let mut seen = 0;
    while seen < 2 {
        sleep(CHECK_INTERVAL).await;
        let is_reached = match target {
            // Other members do not accept a replacement before it is re-admitted.
            Recovery::Readmitted => leader_known_by(launcher, &member.endpoint()).await.is_some(),
            Recovery::Complete => votes(launcher, member).await,
        };
        seen = if is_reached { seen + 1 } else { 0 };
    }
}

/// Another leader may be elected meanwhile that cannot re-admit the member.
async fn keep_local_leader(launcher: &Launcher, at: usize) -> Infallible {
    loop {
        sleep(TRANSFER_TIMEOUT).await;
        if let Some(members) = members(launcher, at).await {
            ensure_local_leader(launcher, at, &members).await;
        }
    }
}

/// The leader that a member knows.
async fn leader_known_by(launcher: &Launcher, endpoint: &str) -> Option<u64> {
    let mut client = MaintenanceClient::new(connect(launcher, endpoint).await?);
    let answer = timeout(CALL_TIMEOUT, client.status(pb::StatusRequest {})).await;
    Some(answer.ok()?.ok()?.get_ref().leader).filter(|leader| *leader != 0)
}

/// Whether a member votes and has all committed entries.
async fn votes(launcher: &Launcher, member: &LocalMember) -> bool {
    let members = members_known_by(launcher, &member.endpoint()).await.unwrap_or_default();
    let itself = members.iter().find(|present| is_same_member(present, member));
    itself.is_some_and(|itself| itself.role() == pb::MemberRole::Voter)
}

/// The current members, if possible as seen by another member than this one.
pub(crate) async fn members(launcher: &Launcher, at: usize) -> Option<Vec<pb::Member>> {
    let (itself, others): (Vec<_>, Vec<_>) =
        launcher.members.iter().enumerate().partition(|(other, _)| *other == at);
    for (_, member) in others.into_iter().chain(itself) {
        if let Some(members) = members_known_by(launcher, &member.endpoint()).await {
            return Some(members);
        }
    }
    None
}

/// The members as one member knows them. It answers only after it has all entries that were
/// committed at the time of the request, which needs a majority.
async fn members_known_by(launcher: &Launcher, endpoint: &str) -> Option<Vec<pb::Member>> {
    let mut client = ClusterClient::new(connect(launcher, endpoint).await?);
    let request = pb::MemberListRequest { linearizable: true };
    let answer = timeout(CALL_TIMEOUT, client.member_list(request)).await;
    Some(answer.ok()?.ok()?.into_inner().members)
}

#[cfg(test)]
mod tests {
    use super::{is_same_member, may_be_member};
    use driftless_etcd_api as pb;
    use driftless_torture::process::LocalMember;

    #[test]
    fn a_member_with_changed_ports_is_not_considered_removed() {
        let local = LocalMember { name: "n1".to_owned(), client_port: 1, peer_port: 2 };
        let member = |name: &str, client_port: u16, peer_port: u16| pb::Member {
            name: name.to_owned(),
            client_urls: vec![format!("http://127.0.0.1:{client_port}")],
            peer_urls: vec![format!("http://127.0.0.1:{peer_port}")],
            ..pb::Member::default()
        };
        assert!(
            is_same_member(&member("n1", 1, 9), &local)
                && is_same_member(&member("", 9, 2), &local)
        );
        let before = member("n1", 8, 9);
        assert!(!is_same_member(&before, &local) && may_be_member(&local, &[before]));
        assert!(!may_be_member(&local, &[member("n2", 8, 9)]));
    }
}
