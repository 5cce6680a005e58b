//! Creates the data directories of a new cluster from a backup.

use super::{Backup, BackupError, auth};
use crate::config::{InitialCluster, InitialMember, Url};
use crate::data_dir::RestoreTarget;
use driftless::NodeId;
use driftless::machine::{AppliedPosition, Batch, StateMachine as _};
use driftless_etcd_files::schema::Member;
use driftless_kv::{Command, MemberAttributes};
use std::collections::BTreeMap;
use std::path::Path;

/// The members of a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewCluster(InitialCluster);

impl NewCluster {
    /// The cluster that these options of etcd describe. It must contain the member `name`, with its
    /// advertised URLs.
    pub fn from_options(
        name: &str,
        initial_cluster: &str,
        token: &str,
        advertised: Option<&str>,
    ) -> Result<Self, BackupError> {
        Ok(Self(InitialCluster::for_member(name, initial_cluster, token, advertised)?))
    }

    /// The cluster of the backup, with its IDs. `cluster_id` is used if the backup does not contain it.
    /// If that is `None` too, the cluster ID is that of a cluster whose members never changed.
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
        Ok(Self(cluster))
    }

    /// The same members with another cluster ID.
    #[must_use]
    pub fn with_id(mut self, cluster_id: u64) -> Self {
        self.0.id = cluster_id;
        self
    }

    /// The cluster ID.
    pub fn id(&self) -> u64 {
        self.0.id
    }

    /// The names of the members.
    pub fn names(&self) -> Vec<String> {
        self.0.members.iter().map(|member| member.name.clone()).collect()
    }
}

impl Backup {
    /// Creates the data directory of the member `name`, which starts with the content of this backup.
    /// All members need the same backup and the same cluster. Returns the member ID.
    pub fn create_member(
        self,
        name: &str,
        cluster: &NewCluster,
        directory: &Path,
    ) -> Result<u64, BackupError> {
        let target = RestoreTarget::reserve(directory).map_err(BackupError::Create)?;
        self.create_member_in(name, cluster, target)
    }

    /// The same in a directory that was reserved before the backup was read.
    #[doc(hidden)]
    pub fn create_member_in(
        mut self,
        name: &str,
        cluster: &NewCluster,
        mut target: RestoreTarget,
    ) -> Result<u64, BackupError> {
        let NewCluster(InitialCluster { members, id: cluster_id }) = cluster;
        let own = cluster.0.member(name).ok_or_else(|| {
            let (name, members) = (name.to_owned(), cluster.names());
            BackupError::NoMember { name, members }
        })?;
        self.set_token_key(*cluster_id)?;
        // A member publishes its client URLs when it has started.
        let publish = |member: &InitialMember| {
            let (id, name) = (member.id, member.name.clone().into());
            Command::Publish(MemberAttributes { id, name, client_urls: Vec::new() }).encode()
        };
        let commands: Vec<_> = members.iter().map(publish).collect();
        let through = AppliedPosition { term: 1, index: 1 };
        self.store.apply(&Batch {
            through,
            commands: &commands,
            sidecar: &|_| bytes::Bytes::new(),
        });
        let address = |member: &InitialMember| {
            let urls: Vec<String> = member.peer_urls.iter().map(Url::to_string).collect();
            (NodeId(member.id), urls.join(","))
        };
        let addresses: BTreeMap<_, _> = members.iter().map(address).collect();
        let checksum =
            self.store.reader().hash_all().expect("the latest revision is readable").hash;
        let id = NodeId(own.id);
        (target.restoring)
            .complete((*cluster_id).into(), id, &addresses, &mut self.store, checksum)
            .map_err(BackupError::Create)?;
        Ok(own.id)
    }

    /// Sets the key with which the members of this cluster sign tokens.
    pub(super) fn set_token_key(&mut self, cluster_id: u64) -> Result<(), BackupError> {
        let table = self.store.reader().auth();
        if table.is_enabled() {
            let key = auth::token_key(&table, &self.token_seed, cluster_id);
            self.store.replace_token_key(key.ok_or(BackupError::NoSecret)?);
        }
        Ok(())
    }
}
