//! The disk of a member in a simulation. A power cut shortens the WAL, so SQLite returns to an earlier commit.

use crate::files::{Durability, Files};
use crate::sqlite::Sqlite;
use driftless_typed::TestDisk;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

pub struct SimulatedDisk {
    files: Arc<Files>,
    /// The random number of a power cut. It takes effect once the process has closed its files.
    power_cut: Option<u64>,
}

impl Default for SimulatedDisk {
    fn default() -> Self {
        let files = Files::temporary(Durability::Simulated(AtomicU64::new(0)));
        Self { files: files.expect("a simulation needs a temporary directory"), power_cut: None }
    }
}

impl SimulatedDisk {
    fn shorten_wal(&self, pick: u64) -> io::Result<()> {
        let (Durability::Simulated(synced), true) =
            (&self.files.durability, self.files.wal().exists())
        else {
            return Ok(());
        };
        let (wal, synced) =
            (File::options().write(true).open(self.files.wal())?, synced.load(Relaxed));
        let unsynced = wal.metadata()?.len() - synced;
        // Half of the cuts lose all that they may.
        wal.set_len(synced + pick % 2 * (pick / 2 % (unsynced + 1)))
    }
}

impl<D> TestDisk<Sqlite<D>> for SimulatedDisk {
    const HAS_MIGRATIONS: bool = true;

    fn attach(&mut self, app: &mut Sqlite<D>) {
        if let Some(pick) = self.power_cut.take() {
            self.shorten_wal(pick).expect("a simulation needs its temporary files");
        }
        app.use_files(self.files.clone());
    }

    fn cut_power(&mut self, pick: u64) {
        self.power_cut.get_or_insert(pick);
    }
}
