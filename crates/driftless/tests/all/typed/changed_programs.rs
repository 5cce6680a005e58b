//! The mistakes that every team makes at some time. None may change an acknowledged result in silence.

use super::{Members, until};
use driftless::internal::{Request, ask};
use driftless::{
    App, CallError, Context, Handle, NodeFailure, NodeId, Queries, RequestError, StopReason, Typed,
};
use driftless_harness::TIMEOUT;
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::time::{Duration, Instant};

/// A program that takes `FEE` from each deposit.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Shop<const FEE: u64 = 0, const VERSION: u32 = 0> {
    pub(crate) balance: u64,
    names: Vec<String>,
    /// The mistake: `after_restore` does not rebuild it.
    #[serde(skip)]
    index: HashSet<String>,
    slow: SlowToEncode,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    Deposit(u64),
    /// Gives each member another state and another reply.
    Gamble,
    /// Gives each member another reply, but the same state.
    Chat,
    Register(String),
    SlowDown(Duration),
}

/// Stands for a large state.
#[derive(Default, Deserialize)]
struct SlowToEncode(Duration);

impl Serialize for SlowToEncode {
    fn serialize<S: serde::Serializer>(&self, encoder: S) -> Result<S::Ok, S::Error> {
        std::thread::sleep(self.0);
        encoder.serialize_newtype_struct("SlowToEncode", &self.0)
    }
}

impl<const FEE: u64, const VERSION: u32> App for Shop<FEE, VERSION> {
    type Command = Command;
    type Reply = u64;
    const VERSION: u32 = VERSION;

    fn apply(&mut self, command: Command, context: &mut Context<Self>) -> u64 {
        match command {
            Command::Deposit(amount) if context.version() < VERSION => self.balance += amount,
            Command::Deposit(amount) => self.balance += amount - FEE,
            Command::Gamble => self.balance = fastrand::u64(..u64::MAX / 2),
            Command::Chat => return fastrand::u64(..),
            Command::Register(name) => {
                self.names.extend(self.index.insert(name.clone()).then_some(name));
                return self.names.len() as u64;
            }
            Command::SlowDown(time) => self.slow.0 = time,
        }
        self.balance
    }
}

impl<const FEE: u64, const VERSION: u32> Queries for Shop<FEE, VERSION> {
    type Query = ();
    type Answer = ();

    fn query(&self, (): ()) {}
}

type Member<const FEE: u64 = 0, const VERSION: u32 = 0> = Handle<Typed<Shop<FEE, VERSION>>>;

fn start<const FEE: u64, const VERSION: u32>(members: &Members, id: u64) -> Member<FEE, VERSION> {
    members.builder(id).start().unwrap().handle().with_timeout(TIMEOUT)
}

fn start_all<const FEE: u64, const VERSION: u32>(members: &Members) -> Vec<Member<FEE, VERSION>> {
    (1..=members.clients.len() as u64).map(|id| start(members, id)).collect()
}

/// Stops members without saving their states, as a crash does.
async fn crash<A: App>(running: Vec<Handle<Typed<A>>>) {
    for member in running {
        member.stop().await;
    }
}

async fn balance<const FEE: u64, const VERSION: u32>(
    member: &Member<FEE, VERSION>,
) -> Result<u64, CallError> {
    member.read(|shop| shop.balance).await
}

async fn until_all_read<const FEE: u64, const VERSION: u32>(
    running: &[Member<FEE, VERSION>],
    expected: u64,
) {
    for member in running {
        until("the member has the balance", async || balance(member).await == Ok(expected)).await;
    }
}

/// A cluster with the balance 200, which a comparison has recorded in each log.
async fn compared_cluster(count: usize) -> (Members, Vec<Member>) {
    let members = Members::new(count);
    let mut running = start_all(&members);
    for _ in 0..2 {
        running[0].call(Command::Deposit(100)).await.unwrap();
    }
    running.pop().unwrap().stop().await;
    let restarted = start(&members, count as u64);
    until("a majority confirms it", async || restarted.watch_comparison().borrow().is_confirmed)
        .await;
    running.push(restarted);
    until_all_read(&running, 200).await;
    (members, running)
}

fn choose(members: &Members, id: u64) -> Result<String, String> {
    ask(&members.cluster.directory_of(id), Request::ChooseState).map_err(|error| error.to_string())
}

fn kept_states(members: &Members, id: u64) -> usize {
    let files = std::fs::read_dir(members.cluster.directory_of(id)).unwrap();
    files
        .filter(|it| it.as_ref().unwrap().file_name().to_string_lossy().starts_with("corrupt-"))
        .count()
}

#[tokio::test]
async fn a_renamed_field_stops_the_new_program_and_the_old_one_still_has_the_data() {
    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Renamed {
        total: u64,
    }

    impl App for Renamed {
        type Command = Command;
        type Reply = u64;
        const VERSION: u32 = 1;

        fn apply(&mut self, _: Command, _: &mut Context<Self>) -> u64 {
            self.total
        }
    }

    impl Queries for Renamed {
        type Query = ();
        type Answer = ();

        fn query(&self, (): ()) {}
    }

    let members = Members::new(1);
    let old: Member = start(&members, 1);
    old.call(Command::Deposit(100)).await.unwrap();
    old.stop_gracefully(TIMEOUT).await;

    let failure = members.builder::<Renamed>(1).start().unwrap().wait().await.unwrap_err();
    let NodeFailure::Stopped(StopReason::MachineFailed { why, .. }) = failure else {
        panic!("{failure}")
    };
    assert!(why.contains(r#"rename = "balance""#) && why.contains("Renamed.balance"), "{why}");
    assert_eq!(balance(&start::<0, 0>(&members, 1)).await, Ok(100));
}

#[tokio::test]
async fn after_a_graceful_stop_a_changed_program_continues_from_the_acknowledged_state() {
    let (members, running) = compared_cluster(3).await;
    running[0].call(Command::Deposit(100)).await.unwrap();
    until_all_read(&running, 300).await;
    for member in running {
        member.stop_gracefully(TIMEOUT).await;
    }

    let running = start_all::<1, 0>(&members);
    for member in &running {
        assert_eq!(balance(member).await, Ok(300));
    }
    assert_eq!(running[0].call(Command::Deposit(100)).await, Ok(399));
}

#[tokio::test]
async fn members_that_stop_together_under_load_keep_each_acknowledged_command() {
    let (members, running) = compared_cluster(3).await;
    let depositor = running[0].clone();
    let deposits = tokio::spawn(async move {
        let mut acknowledged = 0;
        while let Ok(balance) = depositor.call(Command::Deposit(100)).await {
            acknowledged = balance;
        }
        acknowledged
    });
    until("deposits arrive", async || balance(&running[1]).await.is_ok_and(|it| it > 2_000)).await;
    tokio::join!(
        running[0].clone().stop_gracefully(TIMEOUT),
        running[1].clone().stop_gracefully(TIMEOUT),
        running[2].clone().stop_gracefully(TIMEOUT)
    );
    let acknowledged = deposits.await.unwrap();

    // The new program takes a fee only from the one deposit that may have been open.
    let running = start_all::<1, 0>(&members);
    for member in &running {
        let is_kept = async || {
            let read = balance(member).await;
            if let Ok(balance) = read {
                assert!(
                    [0, 99, 100].map(|open| acknowledged + open).contains(&balance),
                    "{balance}"
                );
            }
            read.is_ok()
        };
        until("the member serves", is_kept).await;
    }
}

#[tokio::test]
async fn a_choice_also_replaces_the_state_of_a_member_that_was_upgraded_meanwhile() {
    let (members, mut running) = compared_cluster(3).await;
    let chosen = running[0].call(Command::Gamble).await.unwrap();
    for member in &running {
        until("the member refuses", async || member.watch_comparison().borrow().needs_choice).await;
    }
    running.pop().unwrap().stop_gracefully(TIMEOUT).await;
    let upgraded = start::<0, 1>(&members, 3);
    assert!(balance(&upgraded).await.is_err());

    choose(&members, 1).unwrap();
    until_all_read(&running, chosen).await;

    // Only members with the agreed version can confirm a state.
    assert!(balance(&upgraded).await.is_err());
    for (id, member) in (1..).zip(running) {
        member.stop_gracefully(TIMEOUT).await;
        start::<0, 1>(&members, id);
    }
    let has_chosen_state = async || {
        let read = balance(&upgraded).await;
        assert!(read.as_ref().is_err() || read == Ok(chosen), "{read:?}");
        read.is_ok()
    };
    until("the upgraded member serves", has_chosen_state).await;
}

#[tokio::test]
async fn after_a_crash_a_changed_program_serves_only_once_the_operator_accepts_its_state() {
    for count in [1, 3] {
        let (members, running) = compared_cluster(count).await;
        crash(running).await;

        // Neither a restart nor a graceful stop may hide the mismatch.
        for _ in 0..2 {
            for member in start_all::<1, 0>(&members) {
                let error = balance(&member).await.unwrap_err().to_string();
                if member.status().node_id == NodeId(1) {
                    assert!(
                        error.contains("`VERSION`") && error.contains("choose-state"),
                        "{error}"
                    );
                    assert!(!member.call(Command::Deposit(5)).await.unwrap_err().may_be_done());
                    until("the members compare", async || {
                        member.watch_comparison().borrow().is_undecided
                    })
                    .await;
                }
                member.stop_gracefully(TIMEOUT).await;
            }
        }
        let running = start_all::<0, 0>(&members);
        until_all_read(&running, 200).await;
        crash(running).await;

        let running = start_all::<1, 0>(&members);
        assert_eq!(running[0].choose_state().await, Ok(()));
        until_all_read(&running, 198).await;
        crash(running).await;
        until_all_read(&start_all::<1, 0>(&members), 198).await;
    }
}

#[tokio::test]
async fn a_changed_program_does_not_rewrite_the_commands_after_the_last_comparison() {
    for count in [1, 3] {
        let members = Members::new(count);
        let running = start_all::<0, 0>(&members);
        for member in &running {
            until("it is compared", async || member.watch_comparison().borrow().is_confirmed).await;
        }
        for _ in 0..2 {
            running[0].call(Command::Deposit(100)).await.unwrap();
        }
        // The hashes enter the log within three seconds.
        tokio::time::sleep(Duration::from_secs(4)).await;
        until_all_read(&running, 200).await;
        crash(running).await;

        let changed = start_all::<1, 0>(&members);
        for member in &changed {
            let error = balance(member).await.unwrap_err().to_string();
            assert!(error.contains("previous program"), "{error}");
        }
        for member in changed {
            member.stop_gracefully(TIMEOUT).await;
        }
        until_all_read(&start_all::<0, 0>(&members), 200).await;
    }
}

#[tokio::test]
async fn one_member_with_a_changed_replay_gets_the_state_of_the_others() {
    let (members, mut running) = compared_cluster(3).await;
    running.pop().unwrap().stop().await;
    let changed = start::<1, 0>(&members, 3);
    let is_repaired = async || {
        let read = balance(&changed).await;
        assert_ne!(read, Ok(198));
        assert_eq!(balance(&running[0]).await, Ok(200));
        read == Ok(200)
    };
    until("the member is repaired", is_repaired).await;
    assert_eq!(kept_states(&members, 3), 1);
}

#[tokio::test]
async fn a_raised_version_with_the_old_effects_replays_its_log() {
    let (members, running) = compared_cluster(3).await;
    crash(running).await;
    let running = start_all::<1, 1>(&members);
    for member in &running {
        assert_eq!(balance(member).await, Ok(200));
    }
}

#[tokio::test]
async fn members_that_answer_differently_stop_until_the_operator_chooses_a_state() {
    let (members, running) = compared_cluster(3).await;
    assert!(choose(&members, 2).unwrap_err().contains("nothing to choose"));
    let chosen = running[1].call(Command::Gamble).await.unwrap();

    // The next regular comparison is five minutes away, and no further command follows.
    for member in &running {
        until("the member refuses", async || member.watch_comparison().borrow().needs_choice).await;
        assert_eq!(
            member.read_barrier(tokio::time::Instant::now() + TIMEOUT).await,
            Err(RequestError::Undecided)
        );
        assert!(!member.call(Command::Deposit(1)).await.unwrap_err().may_be_done());
    }
    let verdict = ask(&members.cluster.directory_of(1), Request::Check).unwrap_err().to_string();
    assert!(verdict.starts_with("UNAVAILABLE") && verdict.contains("choose-state"), "{verdict}");
    running[0].export(members.cluster.directory_of(9)).await.unwrap();
    running[0].demote(NodeId(3), tokio::time::Instant::now() + TIMEOUT).await.unwrap();

    // A member that lags at its stop would get a copy of another state after the restart.
    let demoted = running[0].status().applied_index;
    for member in &running {
        until("it knows the demotion", async || member.status().applied_index >= demoted).await;
    }

    // A restart does not end the refusal.
    for member in running {
        member.stop_gracefully(TIMEOUT).await;
    }
    let running = start_all::<0, 0>(&members);
    assert!(balance(&running[0]).await.unwrap_err().to_string().contains("no majority agrees"));

    choose(&members, 2).unwrap();
    until_all_read(&running, chosen).await;
    assert_eq!([1, 2, 3].map(|id| kept_states(&members, id)), [1, 0, 1]);
}

#[tokio::test]
async fn a_member_without_its_index_is_found_and_a_returning_voter_ends_the_outage() {
    let (members, mut running) = compared_cluster(3).await;
    let register = || Command::Register("ann".into());
    assert_eq!(running[0].call(register()).await, Ok(1));
    until_all_read(&running, 200).await;
    running.pop().unwrap().stop().await;
    running.pop().unwrap().stop_gracefully(TIMEOUT).await;

    let without_index: Member = start(&members, 2);
    assert_eq!(without_index.call(register()).await, Ok(2), "no check precedes the first reply");
    until("the members refuse", async || balance(&running[0]).await.is_err()).await;

    running.extend([without_index, start(&members, 3)]);
    for member in &running {
        until("the member serves", async || member.read(|it| it.names.len()).await == Ok(1)).await;
    }
}

#[tokio::test]
async fn different_replies_of_equal_states_stop_nothing() {
    let (_members, running) = compared_cluster(3).await;
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(3) {
        running[0].call(Command::Chat).await.unwrap();
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(running[0].watch_comparison().borrow().found_at, None);
}

#[tokio::test]
async fn a_stop_does_not_wait_for_a_state_that_takes_too_long() {
    const ENCODING: Duration = Duration::from_secs(20);
    let (_members, mut running) = compared_cluster(1).await;
    let member = running.remove(0);
    member.call(Command::SlowDown(ENCODING)).await.unwrap();
    let began = Instant::now();
    member.stop_gracefully(Duration::from_secs(1)).await;
    assert!(began.elapsed() < ENCODING / 2, "{:?}", began.elapsed());
}
