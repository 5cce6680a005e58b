//! The verdict of `driftless status`. Each scenario produces one cause with real processes, and
//! expects that the verdict names this cause and its member, and nothing else.
//! A proxy between the members makes the faults of the network, and a preloaded library the slow disk.
//!
//! `--nocapture` shows each change of a verdict, with its time.

mod expectation;
mod load;
mod machines;
mod network;
mod processes;
mod promises;
mod slow_sync;
mod store;

use crate::common::cluster::Cluster;
use crate::common::{eventually, run_by};
use expectation::Expected;
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::sync::{Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

const NAMES: [&str; 3] = ["n1", "n2", "n3"];
/// The defaults, which the other tests shorten.
const TIMING: [&str; 2] = ["--heartbeat-interval=100", "--election-timeout=1000"];

/// The tests run one after the other, because too many clusters really lack CPU.
static MACHINE: Mutex<()> = Mutex::new(());

/// Runs scenarios at the same time, each in a thread with its name, because they mostly wait.
macro_rules! together {
    ($($scenario:ident),+ $(,)?) => {
        super::run_together(&[$((stringify!($scenario), $scenario)),+])
    };
}
use together;

fn run_together(scenarios: &[(&str, fn())]) {
    let _alone = MACHINE.lock().unwrap_or_else(PoisonError::into_inner);
    let spawn = |&(name, scenario): &(&str, fn())| {
        thread::Builder::new().name(name.to_owned()).spawn(scenario).expect("a thread")
    };
    let threads: Vec<_> = scenarios.iter().map(spawn).collect();
    let results = scenarios.iter().zip(threads);
    let failed: Vec<_> =
        results.filter_map(|(it, thread)| thread.join().err().map(|_| it.0)).collect();
    assert!(failed.is_empty(), "failed: {failed:?}");
}

/// Three healthy members with these options. n1 leads.
fn three(options: &[&str]) -> Cluster {
    let cluster = three_with(options, |_, _, serve| serve);
    cluster.expect(&Expected::healthy());
    cluster
}

/// Three members whose commands `adapt` may change. n1 leads.
fn three_with(options: &[&str], adapt: impl Fn(&Cluster, &str, Command) -> Command) -> Cluster {
    let mut cluster = Cluster::of(4);
    let all = cluster.initial_cluster(3);
    for name in NAMES {
        let serve = cluster.command(name, "new", &all, &[&TIMING, options].concat());
        let serve = adapt(&cluster, name, serve);
        cluster.launch(name, serve);
    }
    for name in NAMES {
        cluster.expect_ready(name);
    }
    make_leader(&cluster, "n1");
    cluster
}

fn make_leader(cluster: &Cluster, name: &str) {
    eventually("the leadership is transferred", || {
        cluster.run(&["move-leader", name]);
        (cluster.leader() == name).then_some(())
    });
}

/// Repeats an action with pauses, until it is dropped.
struct Repeated(Option<(Sender<()>, JoinHandle<()>)>);

impl Repeated {
    fn every(pause: Duration, action: impl Fn() + Send + 'static) -> Self {
        let (stop, stopped) = channel();
        let thread = thread::spawn(move || {
            while stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                action();
            }
        });
        Self(Some((stop, thread)))
    }

    /// A light load: a few writes per second through one member. They may fail.
    fn writes(cluster: &Cluster, name: &str, value_bytes: usize) -> Self {
        let client = crate::common::Client { endpoints: cluster.endpoint(name) };
        let value = "v".repeat(value_bytes);
        Self::every(Duration::from_millis(300), move || drop(client.run(&["put", "k", &value])))
    }
}

impl Drop for Repeated {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}
