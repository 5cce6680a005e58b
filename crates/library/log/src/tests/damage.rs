//! Damage to a small log: every byte flipped, every prefix of its files, random bytes. The log
//! must open with its full content, open and report the damaged payloads, or refuse and name
//! the place. It must never panic, contain invented data, or silently lose data that the log
//! itself confirms as durable.

use super::basics::{GROUP, entry, identity, members, record};
use super::model::{GROUPS, Model, Step, random_step};
use crate::memory::{MemoryDisk, SplitMix64};
use crate::mutation::{Mutation, with};
use crate::reached::REACHED;
use crate::{Disk, Log, OpenError, Opened, Options, ReadError, Record, Recovered, verify};
use driftless_codec::Entry;
use driftless_raft::Position;

/// The result of opening a damaged log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OpenResult {
    /// The state before the step with this number.
    Intact(usize),
    /// The state before the step with this number, in which some payloads are reported as damaged.
    Reported(usize),
    Refused,
    /// A state that never existed.
    Invented,
}

struct SmallLog {
    disk: MemoryDisk,
    options: Options,
    /// The states before each record, and the final one.
    history: Vec<Model>,
    /// The last state that the log itself confirms as durable.
    confirmed: usize,
}

impl SmallLog {
    fn new(seed: u64, steps: usize, segment_bytes: u64, ends_idle: bool) -> Self {
        let mut random = SplitMix64::new(seed);
        let disk = MemoryDisk::new();
        let options = Options::small(segment_bytes);
        let groups = GROUPS.map(|group| (group, members()));
        let mut log = Log::create(disk.clone(), &identity(), &groups, options.clone()).unwrap().log;
        let mut history = vec![Model::new()];
        let mut confirmed = 0;
        let mut done = 0;
        while done < steps {
            let step = random_step(&mut random, history.last().unwrap());
            let is_append = matches!(step, Step::Append(_));
            if done + 1 == steps && !is_append {
                continue;
            }
            if is_append {
                confirmed = history.len() - 1;
            }
            step.run(&mut log).unwrap();
            history.extend(step.outcomes(history.last().unwrap()).into_iter().skip(1));
            done += 1;
        }
        if ends_idle {
            Step::Idle.run(&mut log).unwrap();
            confirmed = history.len() - 1;
        }
        Self { disk, options, history, confirmed }
    }

    fn last(&self) -> usize {
        self.history.len() - 1
    }

    /// Opens a damaged copy.
    fn result(&self, disk: &MemoryDisk) -> OpenResult {
        let report = verify(disk);
        let opened = match Log::open(disk.clone(), None, self.options.clone()) {
            Ok(opened) => opened,
            Err(OpenError::Damaged(_) | OpenError::NotFound) => {
                assert!(!report.is_whole(), "`verify` has found no damage");
                return OpenResult::Refused;
            }
            Err(error) => panic!("refused for the wrong reason: {error}"),
        };
        if opened.groups.iter().any(|group| !group.damaged.is_empty()) {
            assert!(!report.is_whole());
            let Some(at) = self.reported(&opened) else { return OpenResult::Invented };
            self.check_repair(disk, opened, &self.history[at]);
            return OpenResult::Reported(at);
        }
        if opened.groups.len() < GROUPS.len() {
            return OpenResult::Invented;
        }
        let found = Model::of(&opened);
        let at = self.history.iter().rposition(|model| *model == found);
        at.map_or(OpenResult::Invented, OpenResult::Intact)
    }

    /// The state with the same entries, if all payloads are correct or reported as damaged.
    fn reported(&self, opened: &Opened<MemoryDisk>) -> Option<usize> {
        self.history.iter().rposition(|model| {
            opened.groups.iter().all(|group| {
                let expected = &model.groups[&group.group];
                group.hard_state == expected.hard_state
                    && group.trail.base() == expected.base.last
                    && group.trail.last() == expected.last()
                    && expected.entries.iter().all(|entry| {
                        group.trail.contains(entry.position) && Self::is_valid(opened, group, entry)
                    })
            })
        })
    }

    /// Repairing the log with payloads from other members restores it completely and durably.
    fn check_repair(&self, disk: &MemoryDisk, mut opened: Opened<MemoryDisk>, original: &Model) {
        for group in &opened.groups {
            let entries = &original.groups[&group.group].entries;
            let other = |entry: &Entry| Entry { payload: "other bytes".into(), ..entry.clone() };
            let others: Vec<Entry> = entries.iter().map(other).collect();
            assert_eq!(opened.log.repair_entries(group.group, &others).unwrap(), []);
            let is_damaged = |entry: &&Entry| group.damaged.contains(&entry.position);
            let damaged: Vec<Entry> = entries.iter().filter(is_damaged).cloned().collect();
            assert_eq!(opened.log.repair_entries(group.group, &damaged).unwrap(), group.damaged);
        }
        // The next records overwrite the last page, which may contain a repaired payload.
        let mut random = SplitMix64::new(3);
        let mut steps = std::iter::repeat_with(|| random_step(&mut random, original));
        let step = steps.find(|step| matches!(step, Step::Append(_))).unwrap();
        step.run(&mut opened.log).unwrap();
        drop(opened);
        let again = Log::open(disk.clone(), None, self.options.clone()).unwrap();
        assert_eq!(Some(&Model::of(&again)), step.outcomes(original).last());
    }

    fn is_valid(opened: &Opened<MemoryDisk>, group: &Recovered, entry: &Entry) -> bool {
        let index = entry.position.index;
        match opened.log.read(group.group, index, index, 0) {
            Ok(read) => read == std::slice::from_ref(entry),
            Err(ReadError::Damaged { position }) => {
                position == entry.position && group.damaged.contains(&position)
            }
            Err(error) => panic!("{error}"),
        }
    }
}

/// How often each result occurred.
#[derive(Debug, Default)]
struct Tally {
    whole: u64,
    shorter: u64,
    reported: u64,
    refused: u64,
    invented: u64,
}

impl Tally {
    fn count(&mut self, result: OpenResult, log: &SmallLog) {
        match result {
            OpenResult::Intact(at) if at == log.last() => self.whole += 1,
            OpenResult::Reported(at) if at == log.last() => self.reported += 1,
            OpenResult::Intact(_) | OpenResult::Reported(_) => self.shorter += 1,
            OpenResult::Refused => self.refused += 1,
            OpenResult::Invented => self.invented += 1,
        }
    }
}

fn flip_every_byte(log: &SmallLog) -> Tally {
    let mut tally = Tally::default();
    for name in log.disk.names() {
        for offset in 0..log.disk.contents(&name).unwrap().len() as u64 {
            let disk = log.disk.fork();
            assert!(disk.flip_byte(&name, offset, 1 << (offset % 8)));
            tally.count(log.result(&disk), log);
        }
    }
    tally
}

/// Data that was written but not synced is only in the page cache.
#[test]
fn a_repair_that_is_not_synced_does_not_count() {
    let log = SmallLog::new(1, 8, 16 << 10, true);
    let original = log.history.last().unwrap();
    let mut tried = 0;
    for offset in
        (0..log.disk.contents("segment-0000000000000001").unwrap().len() as u64).step_by(50)
    {
        let disk = log.disk.fork();
        disk.flip_byte("segment-0000000000000001", offset, 1);
        let Ok(mut opened) = Log::open(disk.clone(), None, log.options.clone()) else { continue };
        let Some(reported) = opened.groups.iter().find(|group| !group.damaged.is_empty()) else {
            continue;
        };
        disk.fail_syncs(1);
        let entries = &original.groups[&reported.group].entries;
        let damaged: Vec<Entry> = entries
            .iter()
            .filter(|entry| reported.damaged.contains(&entry.position))
            .cloned()
            .collect();
        assert!(opened.log.repair_entries(reported.group, &damaged).is_err());
        let (group, positions) = (reported.group, reported.damaged.clone());
        drop(opened);
        let again = Log::open(disk, None, log.options.clone()).unwrap();
        let found = again.groups.iter().find(|found| found.group == group).unwrap();
        assert_eq!(found.damaged, positions);
        tried += 1;
    }
    assert!(tried > 10, "{tried}");
}

/// The head of such a record is longer than what the search for later records reads at a time, and
/// its length is not aligned.
#[test]
fn a_damaged_payload_among_thousands_in_a_record_is_reported() {
    const ENTRIES: u64 = 22_001;
    let (disk, options) = (MemoryDisk::new(), Options::small(1 << 20));
    let groups = [(GROUP, members())];
    let mut log = Log::create(disk.clone(), &identity(), &groups, options.clone()).unwrap().log;
    let damaged = entry(1, 9, 100);
    let length = |index| if index == 9 { 100 } else { 1 };
    let entries = (1..=ENTRIES).map(|index| entry(1, index, length(index))).collect();
    log.append(&[Record { entries, ..record(1, 1..=1, 1) }]).unwrap();
    // It confirms that the first record is durable.
    log.append(&[record(1, ENTRIES + 1..=ENTRIES + 1, 1)]).unwrap();
    drop(log);
    let segment = "segment-0000000000000001";
    let contents = disk.contents(segment).unwrap();
    let offset = contents.windows(100).position(|bytes| bytes == damaged.payload).unwrap();
    assert!(disk.flip_byte(segment, offset as u64, 1));
    assert!(!verify(&disk).end.unwrap().is_torn);
    let opened = Log::open(disk, None, options).unwrap();
    assert_eq!(opened.groups[0].damaged, [Position::new(1, 9)]);
    assert_eq!(opened.groups[0].trail.last(), Position::new(1, ENTRIES + 1));
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_flipped_byte_loses_no_records() {
    for (seed, segment_bytes) in [(1, 16 << 10), (2, 8 << 10), (5, 8 << 10)] {
        let tally = flip_every_byte(&SmallLog::new(seed, 8, segment_bytes, true));
        println!("{tally:?}");
        // The end was confirmed: nothing may be lost.
        assert_eq!(tally.shorter + tally.invented, 0, "seed {seed}: {tally:?}");
        let least = tally.whole.min(tally.reported).min(tally.refused);
        assert!(least > 100, "seed {seed}: {tally:?}");
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_flipped_byte_loses_no_confirmed_records() {
    let log = SmallLog::new(1, 8, 16 << 10, false);
    let mut tally = Tally::default();
    for name in log.disk.names() {
        for offset in 0..log.disk.contents(&name).unwrap().len() as u64 {
            let disk = log.disk.fork();
            disk.flip_byte(&name, offset, 0x80);
            let result = log.result(&disk);
            assert!(result != OpenResult::Invented, "byte {offset} of {name}");
            if let OpenResult::Intact(at) | OpenResult::Reported(at) = result {
                assert!(at >= log.confirmed, "byte {offset} of {name} lost a confirmed record");
            }
            tally.count(result, &log);
        }
    }
    println!("{tally:?}");
    assert!(tally.shorter.min(tally.refused) > 50, "{tally:?}");
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_truncated_file_loses_no_records() {
    let log = SmallLog::new(1, 8, 16 << 10, true);
    let mut tally = Tally::default();
    for name in log.disk.names() {
        let contents = log.disk.contents(&name).unwrap();
        for length in 0..contents.len() {
            let disk = log.disk.fork();
            disk.put(&name, &contents[..length]);
            tally.count(log.result(&disk), &log);
        }
    }
    println!("{tally:?}");
    assert_eq!(tally.shorter + tally.invented, 0, "{tally:?}");
    assert!(tally.refused > 16 << 10, "{tally:?}");
}

#[test]
fn a_missing_file_is_detected() {
    let log = SmallLog::new(3, 60, 8 << 10, true);
    let end = verify(&log.disk).end.unwrap().file;
    let mut refused = 0;
    let is_needed =
        |name: &&String| **name <= end && *name != REACHED && !name.starts_with("free-");
    for name in log.disk.names().iter().filter(is_needed) {
        let disk = log.disk.fork();
        disk.remove(name).unwrap();
        assert_eq!(log.result(&disk), OpenResult::Refused, "{name}");
        refused += 1;
    }
    assert!(refused >= 5, "too few files");
    // Without the newest segment and the prepared ones, the log ends earlier.
    let disk = log.disk.fork();
    for name in disk.names().iter().filter(|name| **name >= end && name.starts_with("segment")) {
        disk.remove(name).unwrap();
    }
    let refused = Log::open(disk.fork(), None, log.options.clone()).err().unwrap().to_string();
    assert!(refused.contains(&format!("{end} at byte 0: the file is missing")), "{refused}");
    // A directory of the first release has no file that could detect this.
    disk.remove(REACHED).unwrap();
    assert!(matches!(log.result(&disk), OpenResult::Intact(_)));
}

#[test]
fn a_directory_with_one_remaining_file_is_not_new() {
    let log = SmallLog::new(3, 10, 8 << 10, true);
    for name in log.disk.names().iter().filter(|name| *name != REACHED) {
        log.disk.remove(name).unwrap();
    }
    assert_eq!(log.result(&log.disk), OpenResult::Refused);
    let created = Log::create(log.disk.clone(), &identity(), &[], log.options.clone());
    assert!(matches!(created, Err(OpenError::Damaged(_))));
}

#[test]
fn overwritten_bytes_never_create_records() {
    let mut random = SplitMix64::new(9);
    let mut tally = Tally::default();
    for seed in 0..20 {
        let log = SmallLog::new(100 + seed, 20, 8 << 10, seed % 2 == 0);
        let names = log.disk.names();
        for _ in 0..60 {
            let disk = log.disk.fork();
            let name = &names[random.below(names.len() as u64) as usize];
            let mut contents = disk.contents(name).unwrap();
            let from = random.below(contents.len() as u64) as usize;
            let length = 1 + random.below(600) as usize;
            let kind = random.below(3);
            for byte in contents.iter_mut().skip(from).take(length) {
                *byte = match kind {
                    0 => random.next_u64() as u8,
                    1 => 0,
                    _ => 0xff,
                };
            }
            disk.put(name, &contents);
            tally.count(log.result(&disk), &log);
        }
    }
    println!("{tally:?}");
    assert_eq!(tally.invented, 0, "{tally:?}");
    assert!(tally.whole.min(tally.refused) > 100, "{tally:?}");
}

/// Mutation 30.
#[test]
#[ignore = "long: .ci/run runs it"]
fn treating_all_damage_as_a_torn_tail_is_detected() {
    let log = SmallLog::new(1, 8, 16 << 10, true);
    let tally = with(Mutation::EveryDamageIsATornTail, || flip_every_byte(&log));
    assert!(tally.shorter > 100, "{tally:?}");
}
