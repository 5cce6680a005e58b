//! The store in simulated clusters, with crashes, power cuts, partitions and wrong clocks.

use crate::generator::{self, pick};
use crate::support::encoded;
use driftless_redis::{Batch, Command, Protocol, Scope, Store};
use driftless_sim::random::Random;

const SCRIPTS: &[&str] = &[
    "return redis.call('zadd', 'z1', redis.call('time')[2], math.random(5))",
    "local t = {} for _, key in ipairs(redis.call('keys', '*')) do t[key] = 1 end return cjson.encode(t)",
    "redis.call('incr', 's1') return tostring({}) + 1",
];

fn command(random: &mut Random) -> Command {
    // Keys live for up to three seconds.
    let mut requests: Vec<_> =
        (0..=random.below(3)).map(|_| generator::request(random, 3)).collect();
    if random.below(20) == 0 {
        requests.push(vec!["eval".into(), pick(random, SCRIPTS).into(), "0".into()]);
    }
    let transaction =
        (random.below(4) == 0).then(|| vec![(generator::key(random).into(), random.below(200))]);
    let protocol = if random.below(2) == 0 { Protocol::Resp2 } else { Protocol::Resp3 };
    let batch = Batch { requests: encoded(&requests).into(), protocol, transaction };
    match random.below(3) as u8 {
        2 => Command::Run(batch),
        database => Command::RunIn(Scope { database, ..Scope::default() }, batch),
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn members_agree_under_faults() {
    driftless_sim::simulate(0..4, command, Store::is_consistent).unwrap();
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn members_agree_under_faults_for_many_seeds() {
    driftless_sim::simulate(4..64, command, Store::is_consistent).unwrap();
}
