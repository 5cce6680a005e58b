//! `backup run`, `backup verify` and the restore of moments, and `snapshot save` and `restore`.

use super::model::{Model, Operation, state_of};
use super::source::{Source, as_root};
use super::{damage, for_seeds};
use crate::common::{Process, driftless, eventually, failed, is_alive, signal, succeeded};
use driftless_backup::Backup;
use driftless_backup::continuous::BackupDirectory;
use driftless_server_data::value_file;
use fastrand::Rng;
use rustix::process::Signal;
use std::fs;
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The command is killed, and its last write is incomplete.
    PowerFailure,
    /// The command is killed soon after its start, or while it creates a file.
    EarlyKill,
    /// The cluster compacts revisions that the backup lacks.
    Compaction,
    MemberRestart,
    CutOff,
    /// A byte at the end of the log changes while the command does not run.
    Damage,
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_continuous_backup_restores_states_that_the_cluster_had() {
    for_seeds(0..1, |random| {
        let mut source = Source::start(random);
        let (directory, early) = (source.path("backup"), source.path("early.db"));
        let early_model = source.save(&early);
        let mut backup = start(&source, &directory);
        backup.expect("saved a snapshot");
        let mut faults = [
            Fault::PowerFailure,
            Fault::EarlyKill,
            Fault::Compaction,
            Fault::MemberRestart,
            Fault::CutOff,
        ];
        source.random.shuffle(&mut faults);
        for fault in faults {
            backup = inject(fault, &mut source, &directory, backup);
            verify(&directory).unwrap();
        }
        backup = check_last_moment(&mut source, &directory, backup);
        let restored = check_moments(&source.model, &directory);
        assert!(restored > 10, "only {restored} revisions can be restored");
        check_damage(&source.model, &directory, &mut source.random);

        backup = inject(Fault::Damage, &mut source, &directory, backup);
        source.put("before the restore");
        stop(backup);
        let old_model = source.model.clone();
        source.restore(&early, early_model);
        let mut backup = start(&source, &directory);
        assert!(!backup.ended().success());
        assert!(backup.output.concat().contains("was restored"), "{:?}", backup.output);
        check_moments(&old_model, &directory);
        assert_eq!(&state_of(&last(&directory).unwrap().reader()), old_model.now());
    });
}

fn start(source: &Source, directory: &Path) -> Process {
    Process::spawn(as_root(&source.endpoints(), &["backup", "run", directory.to_str().unwrap()]))
}

fn stop(mut backup: Process) {
    signal(backup.pid(), Signal::TERM);
    assert!(backup.ended().success(), "{:?}", backup.output);
}

/// Returns the running backup, which is up to date.
fn inject(fault: Fault, source: &mut Source, directory: &Path, mut backup: Process) -> Process {
    println!("{fault:?}");
    source.work();
    match fault {
        Fault::MemberRestart => source.restart_member(),
        Fault::CutOff => {
            source.cut_off();
            source.save(&source.path("cut-off.db"));
        }
        Fault::PowerFailure | Fault::EarlyKill | Fault::Compaction | Fault::Damage => {
            backup.kill();
            while_stopped(fault, source, directory);
            backup = start(source, directory);
        }
    }
    source.work();
    catch_up(source, directory, &mut backup);
    source.heal();
    backup
}

fn while_stopped(fault: Fault, source: &mut Source, directory: &Path) {
    let file = files(directory, "log").pop().unwrap();
    let mut log = fs::read(&file).unwrap();
    // The header of the file is durable.
    let at = source.random.usize(log.len().min(64)..=log.len());
    source.work();
    match fault {
        Fault::PowerFailure => {
            log.truncate(at);
            log.resize(at + [0, 4096][source.random.usize(..2)], 0);
            fs::write(file, log).unwrap();
        }
        Fault::EarlyKill => {
            let name = format!("revisions-{:08}.log", files(directory, "log").len() + 1);
            log.truncate(source.random.usize(..40));
            fs::write(directory.join(name), log).unwrap();
            let mut backup = start(source, directory);
            std::thread::sleep(std::time::Duration::from_millis(source.random.u64(..150)));
            backup.kill();
        }
        Fault::Damage => {
            // The version of the format is in the first 20 bytes.
            let at = source.random.usize(20..log.len());
            damage(&mut log, at, &mut source.random);
            fs::write(file, log).unwrap();
            return assert!(verify(directory).is_err());
        }
        _ => source.execute(&Operation::Compact(source.model.now().revision)),
    }
    // The command may have been killed before it saved the newest users.
    if let Err(error) = verify(directory) {
        assert!(error.contains("no snapshot has them yet") && last(directory).is_err(), "{error}");
    }
    check_moments(&source.model, directory);
}

/// Waits until the last moment is the state of the cluster. Before, it is an earlier one.
fn catch_up(source: &mut Source, directory: &Path, backup: &mut Process) {
    source.put("up to date");
    eventually("the backup is up to date", || {
        assert!(is_alive(backup.pid()), "{}: {:?}", backup.ended(), backup.output);
        let store = last(directory).ok()?.reader();
        source.model.assert_had(&store);
        (state_of(&store) == *source.model.now()).then_some(())
    });
}

/// A backup that is stopped contains the last changes, also those without a revision.
fn check_last_moment(source: &mut Source, directory: &Path, backup: Process) -> Process {
    source.execute(&Operation::Grant { id: 1, ttl: 700 });
    let is_enabled = source.model.now().users.is_enabled;
    source.execute(if is_enabled { &Operation::DisableAuth } else { &Operation::EnableAuth });
    stop(backup);
    assert_eq!(&state_of(&last(directory).unwrap().reader()), source.model.now());
    let mut backup = start(source, directory);
    source.work();
    catch_up(source, directory, &mut backup);
    backup
}

/// Restores each revision. Returns how many were not refused.
fn check_moments(model: &Model, path: &Path) -> usize {
    let directory = BackupDirectory::open(path).unwrap();
    let revisions =
        directory.spans().unwrap().into_iter().flat_map(|it| it.first.revision..=it.last.revision);
    let mut restored = 0;
    for revision in revisions {
        // A damaged or incomplete log may end before the last snapshot.
        let Ok(moment) = directory.at_revision(revision) else { continue };
        let by_time = directory.at_time(moment.time_ms).ok();
        for moment in by_time.into_iter().chain([moment]) {
            match directory.load(moment, 0, &value_file::temporary(&std::env::temp_dir()), false) {
                Ok(backup) => {
                    assert_eq!(backup.revision(), moment.revision);
                    model.assert_had(&backup.reader());
                }
                Err(error) => {
                    assert!(error.to_string().contains("users or roles have changed"), "{error}");
                }
            }
        }
        restored += usize::from(
            directory.load(moment, 0, &value_file::temporary(&std::env::temp_dir()), false).is_ok(),
        );
    }
    restored
}

/// With a damaged byte in any file, the last moment is the same or refused, and `verify` fails.
fn check_damage(model: &Model, directory: &Path, random: &mut Rng) {
    let copy = tempfile::tempdir().unwrap();
    for file in [files(directory, "db"), files(directory, "log")].concat() {
        fs::copy(&file, copy.path().join(file.file_name().unwrap())).unwrap();
    }
    let directory = copy.path();
    let (logs, snapshots) = (files(directory, "log"), files(directory, "db"));
    let intact = state_of(&last(directory).unwrap().reader());
    for round in 0..400 {
        let file = match round % 8 {
            0 => random.choice(&snapshots),
            1 | 2 => random.choice(&logs),
            _ => logs.iter().rev().nth(random.usize(..2)),
        };
        let (file, whole) = (file.unwrap(), fs::read(file.unwrap()).unwrap());
        // An incomplete write contains nothing.
        if whole.len() < 40 {
            continue;
        }
        let (mut damaged, at) = (whole.clone(), random.usize(..whole.len()));
        damage(&mut damaged, at, random);
        fs::write(file, damaged).unwrap();
        if let Ok(backup) = last(directory) {
            assert_eq!(state_of(&backup.reader()), intact, "byte {at} of {}", file.display());
            model.assert_had(&backup.reader());
        }
        if round % 32 == 0 {
            let name = file.file_name().unwrap().to_str().unwrap();
            assert!(verify(directory).unwrap_err().contains(name));
        }
        fs::write(file, whole).unwrap();
    }
}

fn last(directory: &Path) -> Result<Backup, String> {
    let directory = BackupDirectory::open(directory).map_err(|error| error.to_string())?;
    let moment = directory.last().map_err(|error| error.to_string())?;
    directory
        .load(moment, 0, &value_file::temporary(&std::env::temp_dir()), false)
        .map_err(|error| error.to_string())
}

fn verify(directory: &Path) -> Result<(), String> {
    let output = driftless(["backup", "verify", directory.to_str().unwrap()]);
    if !output.status.success() {
        return Err(failed(&output, 1));
    }
    assert_eq!(succeeded(&output).lines().count(), 1);
    Ok(())
}

/// The files of the backup with this extension, in order.
fn files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> = files.filter(|file| file.extension().unwrap() == extension).collect();
    files.retain(|file| !file.ends_with("incoming.db"));
    files.sort();
    files
}
