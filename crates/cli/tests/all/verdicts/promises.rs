//! Random faults and pairs of faults. Clients judge the verdict, and no cause is expected:
//!
//! - While the puts at a member that runs have been failing for seconds, the cluster is not healthy.
//! - If the verdict says that a failure is survived, the writes that succeed continue after any voter is killed.
//!
//! `DRIFTLESS_TEST_SEEDS=0..100` runs other seeds.

use super::expectation::{Expected, client_of_all};
use super::{MACHINE, NAMES, Repeated, TIMING};
use crate::common::cluster::Cluster;
use crate::common::network::{Connections, Fault, Network};
use crate::common::{Client, eventually, signal};
use driftless_diagnosis::{State, Verdict};
use fastrand::Rng;
use rustix::process::Signal;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// The time in which the verdict must notice a fault. A broken link between followers takes longest.
const NOTICED_IN: Duration = Duration::from_secs(20);
/// The time for which puts must have failed.
const FAILING_FOR: Duration = Duration::from_secs(12);

#[test]
#[ignore = "long: .ci/run runs it"]
fn the_verdict_keeps_its_promises_under_random_faults() {
    let _alone = MACHINE.lock().unwrap_or_else(PoisonError::into_inner);
    let seeds = std::env::var("DRIFTLESS_TEST_SEEDS").unwrap_or_else(|_| "0..8".to_owned());
    let (from, until) = seeds.split_once("..").expect("a range such as 0..100");
    let seeds: Vec<u64> = (from.parse().unwrap()..until.parse().unwrap()).collect();
    let mut failed = Vec::new();
    for some in seeds.chunks(4) {
        let trials: Vec<_> =
            some.iter().map(|&seed| (seed, thread::spawn(move || trial(seed)))).collect();
        failed.extend(
            trials.into_iter().filter_map(|(seed, trial)| trial.join().err().map(|_| seed)),
        );
    }
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Network,
    Alarm,
    SmallQuota,
    Killed,
    Suspended,
}

fn trial(seed: u64) {
    use Kind::{Alarm, Killed, Network, SmallQuota, Suspended};
    let random = &mut Rng::with_seed(seed);
    let (mut cluster, network, ids) = Cluster::on_a_network(&TIMING);
    cluster.expect(&Expected::healthy());
    // Each kind comes first in turn. Half of the trials have a second fault.
    let all = [Network, Alarm, Network, SmallQuota, Network, Killed, Network, Suspended];
    let mut kinds = vec![all[seed as usize % all.len()]];
    kinds.extend(random.choice(all).filter(|other| random.bool() && *other != kinds[0]));
    // An alarm needs a quorum.
    kinds.sort_by_key(|kind| *kind != Alarm);
    let mut story = format!("seed {seed}:");
    let mut answering = NAMES.to_vec();
    for kind in kinds {
        let name = answering[random.usize(..answering.len())];
        let id = ids[NAMES.iter().position(|it| *it == name).unwrap()];
        story = format!("{story} {kind:?} at {name}");
        match kind {
            Network => story += impair(&network, id, random),
            Alarm => eventually("the alarm is raised", || raise_alarm(&cluster.endpoint(name))),
            SmallQuota => {
                cluster.kill(name);
                let listen = network.listen_option(id);
                cluster
                    .restart(name, &[TIMING[0], TIMING[1], &listen, "--quota-backend-bytes=1000"]);
            }
            Killed => cluster.kill(name),
            Suspended => signal(cluster.process(name).pid(), Signal::STOP),
        }
        answering.retain(|it| *it != name || !matches!(kind, Killed | Suspended));
    }

    let writers: Vec<_> = answering.iter().map(|name| Writer::start(&cluster, name)).collect();
    thread::sleep(NOTICED_IN);
    let verdict = verdict(&cluster);
    let failing = writers.iter().filter(|writer| writer.fails()).count();
    story = format!("{story}: {failing} writers fail, and the verdict is {verdict:?}");
    println!("{story}");
    assert!(failing == 0 || verdict.state != State::Healthy, "{story}");
    let victim = answering[random.usize(..answering.len())];
    let is_served = answering.iter().zip(&writers).any(|(name, it)| *name != victim && !it.fails());
    if verdict.survives > 0 && is_served {
        cluster.kill(victim);
        let killed = Instant::now();
        let continues = || writers.iter().any(|it| it.success() > killed).then_some(());
        eventually(&format!("writes continue without {victim} ({story})"), continues);
    }
}

/// Returns the words for the fault.
fn impair(network: &Network, id: u64, random: &mut Rng) -> &'static str {
    let (connections, fault, words) = *random
        .choice(&[
            (Connections::To(id), Fault::Narrow(2_000), ", narrow to it"),
            (Connections::From(id), Fault::Narrow(2_000), ", narrow from it"),
            (Connections::To(id), Fault::Drop, ", dropped to it"),
            (Connections::From(id), Fault::Drop, ", dropped from it"),
            (Connections::Of(id), Fault::Reject, ", rejected"),
            (Connections::Of(id), Fault::Delay(Duration::from_millis(20)), ", delayed"),
            (Connections::All, Fault::Narrow(2_000), ", all narrow"),
        ])
        .expect("not empty");
    network.impair(connections, fault);
    words
}

fn raise_alarm(endpoint: &str) -> Option<()> {
    let body = r#"{"action":"ACTIVATE","memberID":1,"alarm":"NOSPACE"}"#;
    let (mut stream, mut answer) = (TcpStream::connect(endpoint).ok()?, String::new());
    let head = format!("Host: {endpoint}\r\nConnection: close\r\nContent-Length: {}", body.len());
    write!(stream, "POST /v3/maintenance/alarm HTTP/1.1\r\n{head}\r\n\r\n{body}").ok()?;
    stream.read_to_string(&mut answer).ok()?;
    answer.contains("NOSPACE").then_some(())
}

fn verdict(cluster: &Cluster) -> Verdict {
    eventually("status answers", || {
        let output = client_of_all(cluster).run(&["status", "--json"]);
        let mut status: serde_json::Value = serde_json::from_slice(&output.stdout).ok()?;
        serde_json::from_value(status["verdict"].take()).ok()
    })
}

/// A client that puts values of 8 kB at one member.
struct Writer {
    /// When its last successful put began, or else when it started.
    success: Arc<Mutex<Instant>>,
    _puts: Repeated,
}

impl Writer {
    fn start(cluster: &Cluster, name: &str) -> Self {
        let (client, value) = (Client { endpoints: cluster.endpoint(name) }, "v".repeat(8_000));
        let success = Arc::new(Mutex::new(Instant::now()));
        let last = Arc::clone(&success);
        let puts = Repeated::every(Duration::from_millis(300), move || {
            let began = Instant::now();
            if client.run(&["put", "k", &value, "--timeout=2"]).status.success() {
                *last.lock().unwrap() = began;
            }
        });
        Self { success, _puts: puts }
    }

    fn success(&self) -> Instant {
        *self.success.lock().unwrap()
    }

    fn fails(&self) -> bool {
        self.success().elapsed() >= FAILING_FOR
    }
}
