//! `driftless snapshot restore` and `driftless import`: the data directory of a new member from a
//! backup.

use crate::data;
use crate::failure::{Context as _, Failure};
use crate::hexadecimal;
use crate::output::{print, print_json};
use crate::owner::KeepOwner;
use clap::Args;
use driftless::internal::RealDisk;
use driftless_backup::RestoreTarget;
use driftless_backup::{Backup, BackupError, LoadOptions, NewCluster};
use driftless_server_data::data_dir::{
    DataDir, Inventory, Outcome, PendingRenewal, Refusal, Replacement,
};
use driftless_server_data::stopped::StoppedMember;
use driftless_server_data::value_file::{self, Values};
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

const RENEWAL_NOTICE: &str = "The first start raises the revision, so that clients list again.\n";

const DEFAULT_NAME: &str = "default";
const DEFAULT_PEER_URL: &str = "http://localhost:2380";
const DEFAULT_TOKEN: &str = "etcd-cluster";

/// Create the data directory of a member of a new cluster from a snapshot file
#[derive(Args)]
#[command(after_help = "\
Run this command for each member of the new cluster, with the same file, --initial-cluster and
--initial-cluster-token. Then start all members with their --data-dir. The options are those of
`etcdutl snapshot restore`.

The first start raises the revision and compacts the history, so that watchers and caches list again.
With --keep-revisions or --bump-revision, you choose the revision yourself.

With --replace, the command restores the data directory of an existing member, and keeps the old
data for `driftless data undo`. The cluster ID then depends on the label. If the command is
interrupted, repeat it.

Examples:
  driftless snapshot restore backup.db --data-dir ./restored
  driftless snapshot restore backup.db --name n1 --data-dir ./n1 \\
      --initial-cluster n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,n3=http://10.0.0.3:2380 \\
      --initial-advertise-peer-urls http://10.0.0.1:2380")]
pub(crate) struct RestoreArguments {
    /// The snapshot file
    file: PathBuf,
    #[command(flatten)]
    options: RestoreOptions,
    /// Accept a file without a correct checksum, such as a copy of etcd's database
    #[arg(long)]
    skip_hash_check: bool,
}

/// The new member, and its first revision.
#[derive(Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is an option")]
pub(crate) struct RestoreOptions {
    #[command(flatten)]
    member: MemberArguments,
    /// Name of the new member
    #[arg(long, default_value = DEFAULT_NAME)]
    name: String,
    /// The directory for the log of the new member [default: the data directory]
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// Keep the exact revisions and their history. Clients that have seen later revisions can then miss changes
    #[arg(long, conflicts_with = "bump_revision")]
    keep_revisions: bool,
    /// Increase the revision by this number, instead of raising it at the first start
    #[arg(long, default_value_t = 0, value_name = "REVISIONS", requires = "mark_compacted")]
    bump_revision: u64,
    /// Compact all revisions before the increased one. Required with --bump-revision
    #[arg(long, requires = "bump_revision")]
    mark_compacted: bool,
    /// Replace the data of a stopped member, and keep the old data. Choose a new label for each
    /// restore, and give the same one to all members
    #[arg(long, value_name = "LABEL", requires = "data_dir", value_parser = Replacement::parse_label)]
    replace: Option<String>,
    /// With --replace: only create the new data beside the old, while the member may still run
    #[arg(long, requires = "replace")]
    prepare: bool,
    /// With --replace: accept a revision below that of the old data
    #[arg(long, requires = "replace")]
    allow_lower_revision: bool,
}

/// Take over the data of an etcd cluster
#[derive(Args)]
#[command(after_help = "\
SOURCE is the data directory of a stopped etcd (3.5 to 3.7), or a snapshot file. The new member
has the same revisions, leases and IDs, so clients notice nothing.

For a cluster with several members, stop all of them. Copy the data directory of one to all
machines: the one whose last log entry has the highest term, and then the highest index. This command
shows both. Then run it on each machine with that copy and the --name of the member there.

The old data is not changed. Start the new members with their usual options, and the new
--data-dir.

Examples:
  driftless import /var/lib/etcd --data-dir /var/lib/driftless
  driftless import backup.db --name n1 --data-dir /var/lib/driftless")]
pub(crate) struct ImportArguments {
    /// The data directory of a stopped etcd, or a snapshot file
    source: PathBuf,
    #[command(flatten)]
    member: MemberArguments,
    /// Name of the member [default: the only member of the cluster]
    #[arg(long)]
    name: Option<String>,
    /// The ID of the cluster in hexadecimal, for a snapshot file of a cluster whose members have
    /// changed since it was created
    #[arg(long, value_name = "ID", value_parser = hexadecimal::parse)]
    cluster_id: Option<u64>,
    /// The directory of etcd's write-ahead log, if it is not in the data directory
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// Accept a file without a correct checksum, such as a copy of etcd's database
    #[arg(long)]
    skip_hash_check: bool,
}

/// The options of the new member.
#[derive(Args)]
struct MemberArguments {
    /// The new data directory [default: NAME.etcd]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The members of the cluster: NAME=PEER_URL,...
    #[arg(long, value_name = "MEMBERS")]
    initial_cluster: Option<String>,
    /// A name for the cluster, which distinguishes it from others with the same peer URLs
    #[arg(long, value_name = "TOKEN", default_value = DEFAULT_TOKEN)]
    initial_cluster_token: String,
    /// The peer URLs of this member
    #[arg(long, value_name = "URLS")]
    initial_advertise_peer_urls: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl MemberArguments {
    /// The cluster in these options. Without any, a cluster of one member.
    fn cluster(&self, name: &str) -> Result<NewCluster, BackupError> {
        let advertised = self.initial_advertise_peer_urls.as_deref();
        let single = || {
            let urls = advertised.unwrap_or(DEFAULT_PEER_URL).split(',');
            urls.map(|url| format!("{name}={url}")).collect::<Vec<_>>().join(",")
        };
        let members = self.initial_cluster.clone().unwrap_or_else(single);
        NewCluster::from_options(name, &members, &self.initial_cluster_token, advertised)
    }

    fn directory(&self, name: &str) -> PathBuf {
        self.data_dir.clone().unwrap_or_else(|| format!("{name}.etcd").into())
    }

    /// To be called as early as possible: if the command is killed afterwards, no member bootstraps an
    /// empty cluster in the directory.
    fn reserve(&self, name: &str) -> Result<RestoreTarget, Failure> {
        RestoreTarget::reserve(&self.directory(name)).map_err(|it| Failure::new(it.to_string()))
    }

    fn create(
        &self,
        backup: Backup,
        name: &str,
        cluster: &NewCluster,
        target: RestoreTarget,
    ) -> Result<(), Failure> {
        let (object, text) = self.write(backup, name, cluster, target)?;
        self.print(&object, &text)
    }

    fn print(&self, object: &Value, text: &str) -> Result<(), Failure> {
        if self.json { print_json(object) } else { print(text) }
    }

    /// Returns the result for programs and for people.
    fn write(
        &self,
        backup: Backup,
        name: &str,
        cluster: &NewCluster,
        target: RestoreTarget,
    ) -> Result<(Value, String), Failure> {
        let directory = self.directory(name);
        let (revision, keys, leases) =
            (backup.revision(), backup.key_count(), backup.lease_count());
        let uncommitted = backup.uncommitted_entries;
        let (last_entry, last_term) = (backup.last_entry, backup.last_term);
        let users = backup.user_count();
        let is_authentication_enabled = backup.is_authentication_enabled();
        let (id, checksum) = backup.create_member(name, cluster, target)?;
        let cluster_id = cluster.id();
        let object = json!({
                "member": format!("{id:x}"),
                "cluster_id": format!("{cluster_id:x}"),
                "data_dir": directory,
                "revision": revision,
                "keys": keys,
                "leases": leases,
                "users": users,
                "last_entry": last_entry,
                "last_term": last_term,
                "uncommitted_entries": uncommitted,
                "checksum": format!("{checksum:016x}"),
        });
        let mut text = format!(
            "{} contains the member {name} ({id:x}) of cluster {cluster_id:x}\n\
             Revision {revision}, {keys} keys, {leases} leases, {users} users, log entries up to \
             {last_entry} of term {last_term}\n",
            directory.display()
        );
        if uncommitted > 0 {
            let what = "were not known to be committed, and are included";
            writeln!(text, "The last {uncommitted} entries {what}.").expect("writing to a String");
        }
        if cluster.renews_revisions() {
            text.push_str(RENEWAL_NOTICE);
        }
        if is_authentication_enabled {
            text.push_str("Authentication is enabled: clients need a user of the backup.\n");
        }
        if cluster.names().len() > 1 {
            writeln!(
                text,
                "The state has the checksum {checksum:016x}. Before you start any member, run this \
                 command for each of the others with a copy of the same source: members with \
                 different checksums refuse each other."
            )
            .expect("writing to a String");
        }
        Ok((object, text))
    }
}

impl RestoreOptions {
    /// Creates the data directory. `load` reads the backup. It gets the number by which to increase the
    /// revision, and the value file of the new member. `describe` identifies the backup.
    pub(crate) fn create(
        &self,
        describe: impl FnOnce() -> Result<String, Failure>,
        load: impl FnOnce(u64, &Values) -> Result<Backup, BackupError>,
    ) -> Result<(), Failure> {
        // Before the backup is read, which may take long.
        let cluster =
            self.member.cluster(&self.name)?.renewing_revisions(!self.has_exact_revision());
        if let Some(label) = &self.replace {
            return self.replace(label, cluster, &describe()?, load);
        }
        let refused = |error: Refusal| Failure::new(error.to_string());
        let inventory =
            Inventory::read(&self.member.directory(&self.name), self.wal_dir.as_deref());
        let _owner = KeepOwner::of(&self.member.directory(&self.name), self.wal_dir.as_deref());
        // This refusal comes first: if the directory has a member, the log may be its own.
        let target = self.member.reserve(&self.name)?;
        inventory.map_err(Refusal::from).and_then(|it| it.check_no_log()).map_err(refused)?;
        let backup = load(self.bump_revision, &target.values)?;
        self.member.create(backup, &self.name, &cluster, target)?;
        // If this is interrupted, the first start of the member moves the log.
        match (&self.wal_dir, DataDir::open(&self.member.directory(&self.name))) {
            (Some(wal_dir), Ok(restored)) => {
                restored.place_log(Some(wal_dir)).map_err(refused)?;
                restored.record_log(Some(wal_dir)).map_err(|error| refused(error.into()))
            }
            _ => Ok(()),
        }
    }

    fn has_exact_revision(&self) -> bool {
        self.keep_revisions || self.bump_revision > 0
    }

    /// Refuses to replace the data in `old` by that in `new`, if the cluster would use revisions a second time. Data that
    /// cannot be read, or that is etcd's, is not checked.
    fn check_revision(&self, old: &Path, new: &Path) -> Result<(), Failure> {
        if !self.has_exact_revision() || self.allow_lower_revision {
            return Ok(());
        }
        let new_revision =
            PendingRenewal::read(new).ok().flatten().and_then(|it| Some(it.restored?.revision));
        let old_revision = StoppedMember::open(&RealDisk::locate(old)).and_then(|mut member| {
            member.apply_committed()?;
            Ok(member.reader().revision())
        });
        // An earlier restore that has not served hides the revision of the data that it has replaced.
        let is_unrenewed =
            PendingRenewal::read(old).ok().flatten().is_some_and(|it| !it.keeps_revisions);
        match (old_revision, new_revision) {
            _ if is_unrenewed => Err(Failure::new(format!(
                "{}: the data was not replaced, because it has not served since its own restore, so clients may know higher \
                 revisions. Omit --bump-revision and --keep-revisions, or add --allow-lower-revision",
                old.display()
            ))),
            (Ok(old_revision), Some(new_revision)) if new_revision < old_revision => {
                Err(Failure::new(format!(
                    "{}: the data was not replaced, because its revision {old_revision} would fall to {new_revision}, and \
                 clients could miss changes. Omit --bump-revision and --keep-revisions, or add --allow-lower-revision",
                    old.display()
                )))
            }
            _ => Ok(()),
        }
    }

    /// Restores in place of existing data.
    fn replace(
        &self,
        label: &str,
        cluster: NewCluster,
        backup: &str,
        load: impl FnOnce(u64, &Values) -> Result<Backup, BackupError>,
    ) -> Result<(), Failure> {
        let (name, directory) = (&self.name, self.member.directory(&self.name));
        let failed = |error| data::failure(&directory, &error);
        let _owner = KeepOwner::of(&directory, self.wal_dir.as_deref());
        let mut replacement =
            Replacement::open_or_create(&directory, self.wal_dir.as_deref(), label)
                .map_err(failed)?;
        let inventory = Inventory::read(&directory, None).map_err(|error| failed(error.into()))?;
        // The ID without the label, as release 0.1.4 has recorded it.
        let (id, bump) = (cluster.id(), self.bump_revision);
        let source = format!("{backup}, as {name} of cluster {id:x}, with --bump-revision {bump}");
        let source = if self.keep_revisions { source + " and --keep-revisions" } else { source };
        let (mut object, mut text) = (json!({ "data_dir": directory }), String::new());
        if let Some(new) = replacement.begin(&source).map_err(failed)? {
            let target = RestoreTarget::reserve(&new).map_err(BackupError::Create)?;
            let backup = load(bump, &target.values)?;
            let cluster = cluster.with_label(label, backup.revision());
            (object, _) = self.member.write(backup, name, &cluster, target)?;
            replacement.prepared().map_err(failed)?;
            let (revision, keys) = (&object["revision"], &object["keys"]);
            let checksum = object["checksum"].as_str().unwrap_or_default();
            text = format!("{name}: revision {revision}, {keys} keys, checksum {checksum}\n");
            if cluster.renews_revisions() {
                text.push_str(RENEWAL_NOTICE);
            }
        }
        if let Some(new) = replacement.prepared_data().filter(|_| !self.prepare) {
            self.check_revision(&directory, &new)?;
        }
        let shown = directory.display();
        let (state, result) = if self.prepare && !replacement.is_done() {
            let next = "To use it, stop all members, and repeat the command without --prepare";
            ("prepared", format!("The data of {label} is prepared in {shown}. {next}."))
        } else if replacement.finish().map_err(failed)? == Outcome::Changed {
            let next = "Start the members when all of them have it";
            ("replaced", format!("{shown} has the data of {label}. {next}."))
        } else {
            ("already replaced", data::already_finished(&directory, label))
        };
        object["state"] = state.into();
        object["kept"] = json!(replacement.kept());
        // A new volume has no data either, so a mistyped path cannot be refused.
        let kept = if inventory.stage.has_data() || !replacement.kept().is_empty() {
            data::kept("The old data", &replacement)
        } else {
            format!(
                "Warning: {shown} had no data of a member. Unless its disk is new, check --data-dir \
                 and its volume.\n"
            )
        };
        self.member.print(&object, &format!("{text}{result}\n{kept}"))
    }
}

pub(super) fn restore(arguments: &RestoreArguments) -> Result<(), Failure> {
    let RestoreArguments { file, options, skip_hash_check } = arguments;
    let describe =
        || Replacement::describe_file(file).context(format!("cannot read {}", file.display()));
    options.create(describe, |bump_revision, values| {
        let skip_hash_check = *skip_hash_check;
        let options = LoadOptions { skip_hash_check, bump_revision, ..LoadOptions::default() };
        Backup::of_snapshot_in(file, &options, values)
    })
}

/// Runs `driftless import`.
pub(crate) fn import(arguments: &ImportArguments) -> Result<(), Failure> {
    let ImportArguments { source, member, name, cluster_id, wal_dir, skip_hash_check } = arguments;
    let options = LoadOptions {
        skip_hash_check: *skip_hash_check,
        wal_directory: wal_dir.clone(),
        ..LoadOptions::default()
    };
    // The default directory depends on the name, which may be known only from the backup.
    let is_known = member.data_dir.is_some() || name.is_some();
    let keep_owner = |name: &str| KeepOwner::of(&member.directory(name), None);
    let mut owner = is_known.then(|| keep_owner(name.as_deref().unwrap_or_default()));
    let target = is_known.then(|| member.reserve(name.as_deref().unwrap_or_default()));
    let target = target.transpose()?;
    let temporary = value_file::temporary(Path::new("."));
    let values = target.as_ref().map_or(&temporary, |target| &target.values);
    let backup = if source.is_dir() {
        Backup::of_data_directory(source, &options, values)?
    } else {
        Backup::of_snapshot_in(source, &options, values)?
    };
    let known = NewCluster::of_backup(&backup, *cluster_id)?;
    let name = match (name, known.names().as_slice()) {
        (Some(name), _) => name.clone(),
        (None, [only]) => only.clone(),
        (None, []) => {
            return Err(Failure::new(
                "the backup does not name the members: use --name and --initial-cluster",
            ));
        }
        (None, names) => {
            return Err(Failure::new(format!(
                "the cluster has {} members: choose one of {} with --name",
                names.len(),
                names.join(", ")
            )));
        }
    };
    let cluster = if member.initial_cluster.is_some() {
        let cluster = member.cluster(&name)?.with_kinds_of(&backup)?;
        match backup.cluster_id.or(*cluster_id) {
            Some(id) => cluster.with_id(id),
            None => cluster,
        }
    } else {
        known
    };
    owner.get_or_insert_with(|| keep_owner(&name));
    let target = target.map_or_else(|| member.reserve(&name), Ok)?;
    member.create(backup, &name, &cluster, target)
}
