//! `follow` and its switch.

use super::for_seeds;
use super::model::Operation;
use super::source::{CHEAP_PASSWORDS, Source, as_root, is_standby, saved};
use crate::common::cluster::Cluster;
use crate::common::{Process, eventually};
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The command is killed soon after its start.
    Kill,
    MemberRestart,
    Compaction,
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_switch_gives_the_last_state_of_the_source() {
    for_seeds(0..1, |random| {
        let mut source = Source::start(random);
        source.execute(&Operation::Compact(source.model.now().revision));
        source.work();
        let target = empty_cluster();
        let mut following = follow(&source, &target, &[]);
        let mut faults = [Fault::Kill, Fault::Kill, Fault::MemberRestart, Fault::Compaction];
        source.random.shuffle(&mut faults);
        for fault in faults {
            println!("{fault:?}");
            match fault {
                Fault::Kill => {
                    std::thread::sleep(Duration::from_millis(source.random.u64(..200)));
                    following.kill();
                    source.work();
                    following = follow(&source, &target, &[]);
                }
                Fault::MemberRestart => source.restart_member(),
                Fault::Compaction => {
                    catch_up(&source, &target);
                    source.execute(&Operation::Compact(source.model.now().revision));
                }
            }
            source.work();
        }
        following.kill();

        // The first member has older users and leases. A client writes at about the time of the switch.
        source.cut_off();
        let before = source.model.clone();
        let mut switch = follow(&source, &target, &["--switch", "--rehearse"]);
        switch.expect("following");
        std::thread::sleep(Duration::from_millis(source.random.u64(2900..3200)));
        source.put("late");
        let is_switched = switch.ended().success();
        assert_eq!(is_standby(&target.client()), !is_switched, "{:?}", switch.output);
        if !is_switched {
            let mut switch = follow(&source, &target, &["--switch", "--rehearse"]);
            assert!(switch.ended().success(), "{:?}", switch.output);
        }
        let store = saved(&target.client().endpoints, &source.path("target.db")).reader();
        let is_before = is_switched && store.revision() == before.now().revision;
        if is_before { &before } else { &source.model }.assert_is_now(&store);
    });
}

#[test]
fn a_source_that_was_restored_is_not_followed() {
    for_seeds(0..1, |random| {
        let (mut source, target) = (Source::start(random), empty_cluster());
        let early = source.path("early.db");
        let early_model = source.save(&early);
        let mut following = follow(&source, &target, &[]);
        source.work();
        source.put("before the restore");
        catch_up(&source, &target);
        let old_model = source.model.clone();
        // A running command sees the lower revision, and a later one the other keys.
        let is_running = source.random.bool();
        if !is_running {
            following.kill();
        }
        source.restore(&early, early_model);
        let later = follow(&source, &target, &["--switch", "--rehearse"]);
        for mut command in [Some(later), is_running.then_some(following)].into_iter().flatten() {
            assert!(!command.ended().success());
            assert!(command.output.concat().contains("restored"), "{:?}", command.output);
        }
        let store = saved(&target.client().endpoints, &source.path("target.db")).reader();
        assert_eq!(store.revision(), old_model.now().revision);
        assert!(is_standby(&target.client()));
    });
}

fn empty_cluster() -> Cluster {
    let mut cluster = Cluster::of(1);
    cluster.start("n1", "new", &cluster.initial_cluster(1), &[CHEAP_PASSWORDS]);
    cluster.expect_ready("n1");
    cluster
}

fn follow(source: &Source, target: &Cluster, more: &[&str]) -> Process {
    let mut follow = as_root(&target.client().endpoints, &["follow", &source.endpoints()]);
    follow.args(more);
    Process::spawn(follow)
}

fn catch_up(source: &Source, target: &Cluster) {
    eventually("the standby has the last revision", || {
        let store = saved(&target.client().endpoints, &source.path("target.db")).reader();
        (store.revision() == source.model.now().revision).then_some(())
    });
}
