//! Receives a snapshot file from a member.

use crate::BoxedFuture;
use crate::copy_error::CopyError;
use crate::superseding::supersedes;
use driftless::internal::destination;
use driftless::internal::install_backup;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{ClientChannel, MaintenanceClient};
use driftless_etcd_client::{Candidates, Cluster, Error, NoAnswer, is_unanswered};
use driftless_etcd_files::snapshot::{Integrity, verify_during};
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::Status;

const WHAT: &str = "snapshot save";

/// How long a member may take for the next part. It reads all keys before it sends the first one.
const PART_TIMEOUT: Duration = Duration::from_secs(300);

/// The result of [`save_snapshot`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SavedSnapshot {
    /// The size of the file.
    pub bytes: u64,
    /// Whether a majority has confirmed that the member had all acknowledged writes.
    pub is_confirmed: bool,
    /// The new name of a file that was in the way.
    pub kept: Option<PathBuf>,
}

/// Saves the state of a cluster of Driftless or etcd. The file appears when it is complete and verified.
///
/// It prefers a member that has all acknowledged writes. One that is cut off sends its older state
/// without an error.
pub fn save_snapshot<'a>(
    cluster: &'a Cluster,
    path: &'a Path,
) -> BoxedFuture<'a, Result<SavedSnapshot, CopyError>> {
    Box::pin(async move {
        let mut saved = save_confirmed(cluster, path).await;
        // The member may have restarted.
        if matches!(&saved, Some(Err(error)) if error.is_unanswered()) {
            saved = save_confirmed(cluster, path).await.or(saved);
        }
        if let Some(saved) = saved {
            return Ok(SavedSnapshot { is_confirmed: true, ..saved? });
        }

        match save_to(cluster, path, supersedes).await {
            // With a user, the login fails before a member can name the remedy.
            Err(CopyError::Cluster(error)) if error.is_unanswered() && !names_recovery(&error) => {
                Err(CopyError::NoMajority(error))
            }
            saved => saved,
        }
    })
}

/// Tries each member that has all acknowledged writes. `None` if there is none.
async fn save_confirmed(
    cluster: &Cluster,
    path: &Path,
) -> Option<Result<SavedSnapshot, CopyError>> {
    let (mut candidates, mut unanswered) = (Candidates::new(cluster, 0), None);
    while let Some(candidate) = candidates.next().await {
        let member = cluster.only(candidate.endpoint);
        if candidate.failure().is_none() && member.current_header(WHAT).await.is_ok() {
            match save_to(&member, path, supersedes).await {
                Err(error) if error.is_unanswered() => unanswered = Some(Err(error)),
                saved => return Some(saved),
            }
        }
    }
    unanswered
}

/// Whether a member has advised a recovery itself. Members of 0.1.7 say that only in the text of a status.
fn names_recovery(error: &Error) -> bool {
    error.to_string().contains("driftless recover")
}

/// Saves a snapshot. The file appears when it is complete and verified. See [`install_backup`] for `supersedes`.
pub(crate) async fn save_to(
    cluster: &Cluster,
    path: &Path,
    supersedes: fn(&Path, &Path) -> bool,
) -> Result<SavedSnapshot, CopyError> {
    let failed = |error| CopyError::WriteFile { path: path.to_owned(), error };
    let path = &destination(path).map_err(failed)?;
    let mut partial = path.as_os_str().to_owned();
    partial.push(".part");
    let partial = PathBuf::from(partial);
    let received = receive(cluster, WHAT, &partial).await;
    if received.is_err() {
        // It may not exist.
        let _ = fs::remove_file(&partial);
    }
    let bytes = received?;
    let kept = install_backup(&partial, path, supersedes).map_err(failed)?;
    Ok(SavedSnapshot { bytes, is_confirmed: false, kept })
}

/// Receives the file from the first member that sends all of it, and verifies it. Returns its size. `what`
/// is the operation, for errors.
pub(crate) async fn receive(cluster: &Cluster, what: &str, path: &Path) -> Result<u64, CopyError> {
    let mut tried = Vec::new();
    let mut candidates = Candidates::new(cluster, 0);
    while let Some(candidate) = candidates.next().await {
        let endpoint = candidate.endpoint;
        let channel = match candidate.connect().await {
            Ok(channel) => channel,
            Err(reason) => {
                tried.push((endpoint, reason));
                continue;
            }
        };
        match receive_from(channel, path).await {
            Ok(bytes) => return Ok(bytes),
            Err(ReceiveError::Member(status)) if is_unanswered(&status) => {
                tried.push((endpoint, NoAnswer::of_status(&status)));
            }
            Err(ReceiveError::Member(status)) => {
                return Err(Error::refused(what, endpoint, status).into());
            }
            Err(ReceiveError::File(error)) => {
                return Err(CopyError::WriteFile { path: path.to_owned(), error });
            }
        }
    }
    Err(Error::unreachable(what, tried).into())
}

/// Repeats a refused download once with a new token, because the users may have changed.
pub(crate) async fn with_new_login<T>(
    cluster: &Cluster,
    download: impl AsyncFn() -> Result<T, CopyError>,
) -> Result<T, CopyError> {
    match download().await {
        Err(error) if !error.is_unanswered() => {
            cluster.connector().forget_login().await;
            download().await
        }
        received => received,
    }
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
    let verified = spawn_blocking(move || verify_during(&file, || file.sync_all()));
    let (integrity, synced) = verified.await.map_err(io::Error::other)??;
    synced?;
    match integrity {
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
