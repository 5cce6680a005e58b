//! `driftless snapshot save`: receives a snapshot file from a member.

use super::cluster::{describe, is_unanswered, refused, unreachable};
use super::keys::current_header;
use super::{Cluster, Connection};
use crate::failure::{Context as _, Failure};
use crate::output::{human_bytes, print, print_json};
use clap::Args;
use driftless_server::etcd_files::snapshot::{Integrity, verify};
use driftless_server::pb;
use driftless_server::pb::client::{ClientChannel, MaintenanceClient};
use serde_json::json;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::Status;

const WHAT: &str = "snapshot save";

/// How long a member may take for the next part. It reads all data before it sends the first one.
const PART_TIMEOUT: Duration = Duration::from_secs(300);

/// Save the state of a running cluster to a file
#[derive(Args)]
#[command(after_help = "\
The file contains the state of one member at one moment, with all revisions and leases. Writes
continue meanwhile. The file appears when it is complete and checked. It is one of etcd:
`etcdutl snapshot restore` accepts it too. This command can also save the state of an etcd cluster.

Examples:
  driftless snapshot save backup.db
  driftless snapshot save backup.db --endpoints 10.0.0.1:2379")]
pub(crate) struct SaveArguments {
    /// The new file. An existing one is replaced
    file: PathBuf,
    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn save(arguments: &SaveArguments) -> Result<(), Failure> {
    let path = &arguments.file;
    let bytes = save_latest(&arguments.connection.cluster()?, path).await?;
    if arguments.connection.json {
        return print_json(&json!({ "file": path, "bytes": bytes }));
    }
    print(&format!("saved {} to {}\n", human_bytes(bytes), path.display()))
}

/// Prefers a member that has all acknowledged writes. One that is cut off sends its older state without
/// an error.
async fn save_latest(cluster: &Cluster, path: &Path) -> Result<u64, Failure> {
    for endpoint in cluster.endpoints() {
        let member = cluster.only(endpoint);
        if current_header(&member, WHAT).await.is_ok() {
            match save_to(&member, path).await {
                Err(Failure::Unreachable(_)) => {}
                saved => return saved,
            }
        }
    }
    let bytes = match save_to(cluster, path).await {
        // With a user, the login fails before a member can name the remedy.
        Err(Failure::Unreachable(why)) if !why.contains("driftless recover") => {
            return Err(Failure::Unreachable(format!(
                "{why}\nIf a majority is lost for good, stop a survivor and run `driftless recover`."
            )));
        }
        saved => saved?,
    };
    eprintln!(
        "driftless: no majority has confirmed the state of the member that sent the snapshot, so it \
         may lack the latest writes"
    );
    Ok(bytes)
}

/// Saves a snapshot. The file appears when it is complete and verified. Returns its size.
pub(super) async fn save_to(cluster: &Cluster, path: &Path) -> Result<u64, Failure> {
    let context = || format!("cannot write {}", path.display());
    if path.is_dir() {
        return Err(Failure::new(format!("{}: it is a directory", context())));
    }
    let mut partial = path.as_os_str().to_owned();
    partial.push(".part");
    let partial = PathBuf::from(partial);
    let received = receive(cluster, WHAT, &partial).await;
    if received.is_err() {
        // It may not exist.
        let _ = fs::remove_file(&partial);
    }
    let bytes = received?;
    fs::rename(&partial, path).context(context())?;
    let directory = path.parent().filter(|parent| *parent != Path::new(""));
    let directory = File::open(directory.unwrap_or(Path::new("."))).context(context())?;
    directory.sync_all().context(context())?;
    Ok(bytes)
}

/// Receives the file from the first member that sends all of it, and verifies it. Returns its size. `what`
/// is the operation, for errors.
pub(super) async fn receive(cluster: &Cluster, what: &str, path: &Path) -> Result<u64, Failure> {
    let mut tried = Vec::new();
    for endpoint in cluster.endpoints() {
        let channel = match cluster.connector().connect(endpoint, cluster.timeout()).await {
            Ok(channel) => channel,
            Err(reason) => {
                tried.push((endpoint, reason));
                continue;
            }
        };
        match receive_from(channel, path).await {
            Ok(bytes) => return Ok(bytes),
            Err(ReceiveError::Member(status)) if is_unanswered(&status) => {
                tried.push((endpoint, describe(&status)));
            }
            Err(ReceiveError::Member(status)) => return Err(refused(what, endpoint, &status)),
            Err(ReceiveError::File(error)) => {
                return Err(error).context(format!("cannot write {}", path.display()));
            }
        }
    }
    Err(unreachable(what, &tried))
}

/// Why a snapshot was not received.
enum ReceiveError {
    Member(Status),
    File(io::Error),
}

impl From<Status> for ReceiveError {
    fn from(status: Status) -> Self {
        Self::Member(status)
    }
}

impl From<io::Error> for ReceiveError {
    fn from(error: io::Error) -> Self {
        Self::File(error)
    }
}

async fn receive_from(channel: ClientChannel, path: &Path) -> Result<u64, ReceiveError> {
    let mut client = MaintenanceClient::new(channel).max_decoding_message_size(usize::MAX);
    let responses = within_part_timeout(client.snapshot(pb::SnapshotRequest {})).await?;
    let mut responses = responses.into_inner();
    // The file contains all data of the cluster.
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(true).mode(0o600);
    let mut file = options.open(path)?;
    let mut bytes = 0;
    while let Some(response) = within_part_timeout(responses.message()).await? {
        bytes += response.blob.len() as u64;
        file.write_all(&response.blob)?;
    }
    // This takes long for a large file, and `driftless backup` has other work.
    let verified = spawn_blocking(move || file.sync_all().and_then(|()| verify(&file)));
    match verified.await.map_err(io::Error::other)?? {
        Integrity::Verified => Ok(bytes),
        Integrity::Damaged | Integrity::NoChecksum => {
            Err(Status::unavailable("the received snapshot does not match its checksum").into())
        }
    }
}

async fn within_part_timeout<T>(
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let no_data = |_| Err(Status::deadline_exceeded("the member sends no data"));
    timeout(PART_TIMEOUT, call).await.unwrap_or_else(no_data)
}
