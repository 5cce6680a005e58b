//! Creates the data directories of a new cluster from a backup.

use crate::{Backup, BackupError, auth};
use driftless::NodeId;
use driftless::internal::FirstState;
use driftless::machine::{AppliedPosition, Batch, StateMachine as _};
use driftless::raft::{Index, Membership, Position, Term};
use driftless_etcd_files::schema::Member;
use driftless_kv::{Command, MemberAttributes, MemberIntent, Store};
use driftless_server_data::data_dir::{PendingRenewal, RestoreTarget, RestoredState, successor_id};
use driftless_server_data::{ConfigError, InitialCluster, InitialMember, Url};
use driftless_takeover::restored_cluster_id;
use std::collections::BTreeMap;

/// The members of a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewCluster {
    initial: InitialCluster,
    /// The members that are no voters with data, by their IDs.
    kinds: BTreeMap<u64, MemberKind>,
    /// Distinguishes the clusters of two restores of the same state.
    salt: u32,
    /// Whether the first start raises the revision, so that clients notice the restore.
    renews_revisions: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MemberKind {
    Learner,
    /// A learner that is promoted as soon as it has caught up.
    FutureVoter,
    Witness,
}

impl NewCluster {
    /// The cluster that these options of etcd describe. It must contain the member `name`, with its
    /// advertised URLs.
    pub fn from_options(
        name: &str,
        initial_cluster: &str,
        token: &str,
        advertised: Option<&str>,
    ) -> Result<Self, BackupError> {
        let initial = InitialCluster::for_member(name, initial_cluster, token, advertised)?;
        Ok(Self { initial, kinds: BTreeMap::new(), salt: 0, renews_revisions: false })
    }

    /// The cluster of the backup, with its IDs and the kinds of its members. `cluster_id` is used if the
    /// backup does not contain it. If that is `None` too, the cluster ID is that of a cluster whose
    /// members never changed.
    pub fn of_backup(backup: &Backup, cluster_id: Option<u64>) -> Result<Self, BackupError> {
        let member = |member: &Member| -> Result<InitialMember, BackupError> {
            let urls = member.peer_urls.iter().map(|url| Url::parse("initial-cluster", url));
            let peer_urls = urls.collect::<Result<_, _>>()?;
            Ok(InitialMember { id: member.id, name: member.name.clone(), peer_urls })
        };
        let members = backup.members.iter().map(member).collect::<Result<_, _>>()?;
        let mut cluster = InitialCluster::of_members(members);
        if let Some(id) = backup.cluster_id.or(cluster_id) {
            cluster.id = id;
        }
        let kind = |member: &Member| Some((member.id, backup.kind_of(member)?));
        let kinds = backup.members.iter().filter_map(kind).collect();
        Ok(Self { initial: cluster, kinds, salt: 0, renews_revisions: false })
    }

    /// Gives each member the kind that the member with its name has in the backup.
    pub fn with_kinds_of(mut self, backup: &Backup) -> Result<Self, BackupError> {
        let kind = |old: &Member| Some((self.initial.member(&old.name)?.id, backup.kind_of(old)?));
        self.kinds = backup.members.iter().filter_map(kind).collect();
        if self.kinds.len() == self.initial.members.len() {
            let text = "--initial-cluster contains only learners and witnesses: add a voter";
            return Err(ConfigError::Contradiction(text.to_owned()).into());
        }
        Ok(self)
    }

    /// Replaces the cluster ID.
    #[must_use]
    pub fn with_id(mut self, cluster_id: u64) -> Self {
        self.initial.id = cluster_id;
        self
    }

    /// Chooses whether the first start raises and compacts the revision. By default, the revisions continue.
    #[must_use]
    pub fn renewing_revisions(self, renews_revisions: bool) -> Self {
        Self { renews_revisions, ..self }
    }

    /// Makes the members refuse those with another label or another revision, also after a rollback to etcd.
    #[must_use]
    pub fn with_label(self, label: &str, revision: i64) -> Self {
        let digest = |text: String| crc32c::crc32c(text.as_bytes());
        let salt = digest(label.to_owned());
        // The lowest bit keeps the result from being zero.
        let restore = u64::from(salt) << 32 | u64::from(digest(format!("{revision} {label}"))) | 1;
        let id = restored_cluster_id(self.id(), restore);
        Self { salt, ..self.with_id(id) }
    }

    /// Whether the first start raises the revision.
    pub fn renews_revisions(&self) -> bool {
        self.renews_revisions
    }

    /// The cluster ID.
    pub fn id(&self) -> u64 {
        self.initial.id
    }

    /// The names of the members.
    pub fn names(&self) -> Vec<String> {
        self.initial.members.iter().map(|member| member.name.clone()).collect()
    }

    fn membership(&self) -> Membership {
        let mut membership = Membership::default();
        for member in &self.initial.members {
            let (id, kind) = (NodeId(member.id), self.kinds.get(&member.id));
            if kind == Some(&MemberKind::Witness) {
                membership.witnesses.insert(id);
            }
            match kind {
                Some(MemberKind::Learner | MemberKind::FutureVoter) => {
                    membership.learners.insert(id)
                }
                Some(MemberKind::Witness) | None => membership.voters.insert(id),
            };
        }
        membership
    }
}

impl Backup {
    /// Creates the data directory of the member `name`, which starts with the content of this backup.
    /// All members need the same backup and the same cluster. Reserve `target` before you read the backup,
    /// and read the values into its file, or else they are copied.
    ///
    /// Returns the member ID, and the checksum of the state, which all members need.
    pub fn create_member(
        mut self,
        name: &str,
        cluster: &NewCluster,
        mut target: RestoreTarget,
    ) -> Result<(u64, u64), BackupError> {
        let own = cluster.initial.member(name).ok_or_else(|| {
            let (name, members) = (name.to_owned(), cluster.names());
            BackupError::NoMember { name, members }
        })?;
        // A member publishes its client URLs when it has started.
        self.members.clear();
        self.prepare(cluster)?;
        let checksum = self.store.checksum();
        // Members that would renew differently, or not at all as in release 0.1.7, must refuse each other.
        let checksum =
            checksum ^ u64::from(cluster.salt) ^ (1 + u64::from(cluster.renews_revisions));

        let token_key = self.store.reader().auth().token_key().map(|key| key.0);
        let restored = Some(RestoredState { revision: self.revision(), token_key });
        let path = target.directory().to_owned();
        (PendingRenewal {
            keeps_revisions: !cluster.renews_revisions,
            restored,
            ..PendingRenewal::default()
        }
        .write(&path))
        .map_err(|error| BackupError::Write { path, error })?;
        target.restoring.continue_after(Position::ZERO, self.store.newest_version());
        self.write(own.id, cluster, target, checksum)?;
        Ok((own.id, checksum))
    }

    /// The bootstrap ID of the cluster that [`Backup::continue_cluster`] creates with this secret.
    pub fn successor_id(&self, secret: [u8; 32]) -> Result<u64, BackupError> {
        Ok(successor_id(&NewCluster::of_backup(self, None)?.membership(), crc32c::crc32c(&secret)))
    }

    /// Creates the only state of a cluster that continues etcd's: the other members receive it from the
    /// member `id`. Its snapshot has the term after `term`.
    pub fn continue_cluster(
        &mut self,
        id: u64,
        term: u64,
        secret: [u8; 32],
        mut target: RestoreTarget,
    ) -> Result<(), BackupError> {
        let cluster = NewCluster::of_backup(self, None)?;
        self.token_seed = secret.to_vec().into();
        self.prepare(&cluster)?;
        let last = Position { term: Term(term), index: Index(self.last_entry) };
        target.restoring.continue_after(last, self.store.newest_version());
        // No other member creates this state, so any number identifies it.
        let identity = crc32c::crc32c(&secret).into();
        self.write(id, &cluster, target, identity)
    }

    /// Adds the key for tokens and the members to the store.
    fn prepare(&mut self, cluster: &NewCluster) -> Result<(), BackupError> {
        self.set_token_key(cluster.id())?;
        let members = &cluster.initial.members;
        let publish = |member: &InitialMember| {
            let (id, name) = (member.id, member.name.clone().into());
            let known = self.members.iter().filter(|known| known.id == id);
            let client_urls = known.flat_map(|it| it.client_urls.clone()).map(Into::into).collect();
            Command::Publish(MemberAttributes { id, name, client_urls }).encode()
        };
        let learners = cluster.kinds.iter().filter(|(_, kind)| **kind == MemberKind::Learner);
        let declared = learners
            .map(|(id, _)| Command::Declare { id: *id, intent: MemberIntent::Learner }.encode());
        let commands: Vec<_> = members.iter().map(publish).chain(declared).collect();
        let through = AppliedPosition { term: 1, index: 1 };
        self.store.apply(&Batch { through, ..Batch::new(&commands) });
        Ok(())
    }

    fn write(
        &mut self,
        id: u64,
        cluster: &NewCluster,
        mut target: RestoreTarget,
        checksum: u64,
    ) -> Result<(), BackupError> {
        let InitialCluster { members, id: cluster_id } = &cluster.initial;
        let address = |member: &InitialMember| {
            let urls: Vec<String> = member.peer_urls.iter().map(Url::to_string).collect();
            (NodeId(member.id), urls.join(","))
        };
        let addresses: BTreeMap<_, _> = members.iter().map(address).collect();
        let (id, membership) = (NodeId(id), cluster.membership());
        if self.cluster_id == Some(*cluster_id) {
            let removed = self.removed.iter().map(|id| NodeId(*id));
            target.restoring.keep_removed(removed.filter(|id| !membership.contains(*id)).collect());
        }

        if membership.is_witness(id) {
            // The backup may have been read into the file of this member.
            self.store = Store::new();
            target.values.truncate(0);
            let path = target.directory().to_owned();
            target.values.sync().map_err(|error| BackupError::Write { path, error })?;
        }
        let first = FirstState::Checkpoint(self.store.checkpoint_in(&target.values));
        (target.restoring)
            .complete((*cluster_id).into(), id, membership, &addresses, first, checksum)
            .map_err(BackupError::Create)
    }

    /// `None` for a voter with data.
    fn kind_of(&self, member: &Member) -> Option<MemberKind> {
        match () {
            () if member.is_learner => Some(MemberKind::Learner),
            () if self.witnesses.contains(&member.id) => Some(MemberKind::Witness),
            () => self.non_voters.contains(&member.id).then_some(MemberKind::FutureVoter),
        }
    }

    /// Sets the key with which the members of this cluster sign tokens.
    pub(crate) fn set_token_key(&mut self, cluster_id: u64) -> Result<(), BackupError> {
        let table = self.store.reader().auth();
        if table.is_enabled() {
            let key = auth::token_key(&table, &self.token_seed, cluster_id);
            self.store.replace_token_key(key.ok_or(BackupError::NoSecret)?);
        }
        Ok(())
    }
}
