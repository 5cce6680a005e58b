//! Simulated power failures.

use super::state::{ContentChange, DiskState, FileState};
use super::{MemoryDisk, SECTOR, SplitMix64};

/// Which changes that were not synced survive a power failure.
#[derive(Clone, Copy)]
enum Survivors {
    Nothing,
    Everything,
    /// Each sector independently, with this probability in percent.
    Some(u64),
    /// All changes before a point in time. Of the change at that time, each sector
    /// independently.
    Until(u64),
}

impl MemoryDisk {
    /// Simulates a power failure and a restart. Open files become invalid. `seed` determines
    /// which changes that were not synced survive.
    pub fn crash(&self, seed: u64) {
        let mut random = SplitMix64::new(seed);
        let mut state = self.lock();
        let took = state.crash(&mut random);
        state.counters.power_cuts += u64::from(took);
        state.faults.restore_power();
        state.boot += 1;
    }
}

impl DiskState {
    fn crash(&mut self, random: &mut SplitMix64) -> bool {
        let mut had_pending = !self.pending.is_empty();
        // Names.
        let survivors = Survivors::choose(random, self.pending.len() as u64);
        for (at, change) in std::mem::take(&mut self.pending).iter().enumerate() {
            if survivors.survives(random, at as u64) {
                change.carry_out(&mut self.durable);
            }
        }
        self.live = self.durable.clone();
        // Contents.
        for file in self.files.values_mut() {
            had_pending |= !file.pending.is_empty();
            let pending = std::mem::take(&mut file.pending);
            let survivors = Survivors::choose(random, pending.len() as u64);
            for (at, change) in pending.into_iter().enumerate() {
                file.survive(random, survivors, at as u64, change);
            }
            file.current = file.durable.clone();
        }
        self.forget_unreachable();
        had_pending
    }
}

impl FileState {
    fn survive(
        &mut self,
        random: &mut SplitMix64,
        survivors: Survivors,
        at: u64,
        change: ContentChange,
    ) {
        match change {
            ContentChange::SetLen(len) => {
                if survivors.survives(random, at) {
                    self.durable.resize(len, 0);
                }
            }
            ContentChange::Write { offset, bytes } => {
                let mut from = 0;
                while from < bytes.len() {
                    let sector_end = (offset + from + 1).next_multiple_of(SECTOR) - offset;
                    let until = sector_end.min(bytes.len());
                    if survivors.survives(random, at) {
                        FileState::write(&mut self.durable, offset + from, &bytes[from..until]);
                    }
                    from = until;
                }
            }
        }
    }
}

impl Survivors {
    fn choose(random: &mut SplitMix64, changes: u64) -> Self {
        match random.below(5) {
            0 => Self::Nothing,
            1 => Self::Everything,
            2 => Self::Until(random.below(changes + 1)),
            _ => Self::Some(10 + random.below(81)),
        }
    }

    fn survives(self, random: &mut SplitMix64, at: u64) -> bool {
        match self {
            Self::Nothing => false,
            Self::Everything => true,
            Self::Some(percent) => random.chance(percent),
            Self::Until(until) => at < until || (at == until && random.chance(50)),
        }
    }
}
