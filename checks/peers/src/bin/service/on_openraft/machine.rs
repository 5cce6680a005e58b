//! openraft's state machine: the map in memory, and its newest snapshot in a file.

use super::{Set, Types, decode, encode};
use crate::layered_map::{LayeredMap, Objects};
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{EntryPayload, RaftSnapshotBuilder, StoredMembership};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use tokio::task::spawn_blocking;

type Meta = SnapshotMetaOf<Types>;

/// The data is the content of the file: the metadata, and then the objects.
pub type Snapshot = SnapshotOf<Types, Vec<u8>>;

pub struct Map {
    applied: Meta,
    objects: LayeredMap,
    file: Arc<SnapshotFile>,
}

impl Map {
    pub fn open(path: PathBuf) -> io::Result<Self> {
        let (applied, objects): (Meta, _) =
            read(&path)?.map_or(Ok(Default::default()), |saved| decode(&saved.snapshot))?;
        let file = Arc::new(SnapshotFile { path, last: Mutex::new(applied.last_log_id) });
        Ok(Self { applied, objects: LayeredMap::new(objects), file })
    }
}

impl RaftStateMachine<Types> for Map {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = Frozen;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        Ok((self.applied.last_log_id, self.applied.last_membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.applied.last_log_id = Some(entry.log_id);
            let mut previous = None;
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(Set { key, value }) => previous = self.objects.set(key, value),
                EntryPayload::Membership(members) => {
                    self.applied.last_membership =
                        StoredMembership::new(Some(entry.log_id), members);
                }
            }
            if let Some(responder) = responder {
                responder.send(previous);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Frozen {
        Frozen(self.applied.clone(), self.objects.freeze(), self.file.clone())
    }

    async fn install_snapshot(&mut self, meta: &Meta, data: Vec<u8>) -> io::Result<()> {
        let (file, saved) = (self.file.clone(), Snapshot { meta: meta.clone(), snapshot: data });
        let loaded = spawn_blocking(move || decode(&file.save(saved)?.snapshot));
        let (applied, objects) = loaded.await??;
        (self.applied, self.objects) = (applied, LayeredMap::new(objects));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let file = self.file.clone();
        spawn_blocking(move || read(&file.path)).await?
    }
}

pub struct Frozen(Meta, Arc<Objects>, Arc<SnapshotFile>);

impl RaftSnapshotBuilder<Types> for Frozen {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let (meta, objects, file) = (self.0.clone(), std::mem::take(&mut self.1), self.2.clone());
        let build = move || {
            let snapshot = encode(&(&meta, &*objects))?;
            drop(objects);
            file.save(Snapshot { meta, snapshot })
        };
        spawn_blocking(build).await?
    }
}

struct SnapshotFile {
    path: PathBuf,
    /// A snapshot that is being built must not replace a newer one from the leader.
    last: Mutex<Option<LogIdOf<Types>>>,
}

impl SnapshotFile {
    fn save(&self, snapshot: Snapshot) -> io::Result<Snapshot> {
        let mut last = self.last.lock().expect("no panic while a snapshot is saved");
        if snapshot.meta.last_log_id > *last {
            let temporary = self.path.with_extension("new");
            let mut file = File::create(&temporary)?;
            // A sync of the log can wait for that of another file, so keep each of these short.
            for chunk in snapshot.snapshot.chunks(4 << 20) {
                file.write_all(chunk)?;
                file.sync_data()?;
            }
            fs::rename(temporary, &self.path)?;
            File::open(self.path.with_file_name("."))?.sync_all()?;
            *last = snapshot.meta.last_log_id;
        }
        Ok(snapshot)
    }
}

fn read(path: &Path) -> io::Result<Option<Snapshot>> {
    let Some(snapshot) = path.try_exists()?.then(|| fs::read(path)).transpose()? else {
        return Ok(None);
    };
    Ok(Some(Snapshot { meta: decode(&snapshot)?, snapshot }))
}
