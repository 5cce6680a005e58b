//! Members that compute differently, or hang. No caller learns an outcome that a majority has not computed.

use driftless::{
    Builder, CallError, Client, Confirmation, Handle, NodeId, Notice, Subscription, Typed,
};
use driftless_harness::{Cluster, TIMEOUT, eventually_async};
use driftless_sqlite::{Context, Result, Sql, SqlApp, SqlEvents, SqlQueries, Sqlite};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The time in which a test expects that nothing happens.
const A_WHILE: Duration = Duration::from_millis(400);

/// The program `VERSION`, which takes `FEE` from each deposit. Its versions word their replies differently.
struct Bank<const FEE: i64 = 0, const VERSION: usize = 0>;

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Command {
    Deposit(i64),
    /// A deposit of 1, in which one member makes a mistake.
    Slip(usize, Mistake),
    /// A deposit of 1, in which two members make different mistakes.
    SlipTwice([(usize, Mistake); 2]),
    /// A deposit of 1, after which each member gives another reply.
    Chat,
    /// A deposit of 1, before which these members wait while the file exists.
    Hang(Vec<usize>, PathBuf),
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Mistake {
    Row,
    Failure,
    Reply,
    Event,
    RowInTimer,
}

fn is_member(id: usize) -> bool {
    std::thread::current().name() == Some(&format!("apply-{id}"))
}

impl<const FEE: i64, const VERSION: usize> SqlApp for Bank<FEE, VERSION> {
    type Command = Command;
    /// The balance, and the version of the program.
    type Reply = (i64, usize);

    const SCHEMA: &[&str] = ["CREATE TABLE deposits (amount, note)", ""].split_at(VERSION + 1).0;

    fn apply(sql: &Sql, command: Command, context: &mut Context<Self>) -> Result<(i64, usize)> {
        let mut mistake = None;
        match &command {
            Command::Slip(id, Mistake::RowInTimer) => {
                context.after(Duration::ZERO, Command::Slip(*id, Mistake::Row));
                return Ok((balance(sql)?, VERSION));
            }
            Command::Slip(id, kind) if is_member(*id) => mistake = Some(*kind),
            Command::SlipTwice(slips) => {
                mistake = slips.iter().find(|(id, _)| is_member(*id)).map(|(_, kind)| *kind);
            }
            Command::Hang(ids, file) if ids.iter().any(|id| is_member(*id)) => {
                while file.exists() {
                    std::thread::sleep(Duration::from_millis(5));
                }
            }
            _ => {}
        }
        let is_wrong = |kind| i64::from(mistake == Some(kind));

        let amount = if let Command::Deposit(amount) = command { amount - FEE } else { 1 };
        sql.execute("INSERT INTO deposits VALUES (?, ?)", [amount, is_wrong(Mistake::Row)])?;
        if mistake == Some(Mistake::Failure) {
            return Err("only this member fails".into());
        }
        context.emit("balance", &(balance(sql)? + is_wrong(Mistake::Event)));
        if let Command::Chat = command {
            return Ok((fastrand::i64(..), VERSION));
        }
        Ok((balance(sql)? + is_wrong(Mistake::Reply), VERSION))
    }
}

impl<const FEE: i64, const VERSION: usize> SqlQueries for Bank<FEE, VERSION> {
    type Query = ();
    type Answer = i64;

    fn query(sql: &Sql, (): ()) -> Result<i64> {
        balance(sql)
    }
}

impl<const FEE: i64, const VERSION: usize> SqlEvents for Bank<FEE, VERSION> {
    type Event = i64;
}

fn balance(sql: &Sql) -> Result<i64> {
    let sum = "SELECT ifnull(sum(amount), 0) FROM deposits";
    Ok(sql.query_row(sum, [], |row| row.get(0))?)
}

type Member<const FEE: i64 = 0, const VERSION: usize = 0> =
    Handle<Typed<Sqlite<Bank<FEE, VERSION>>>>;

fn start<const FEE: i64, const VERSION: usize>(
    cluster: &Cluster,
    id: usize,
) -> Member<FEE, VERSION> {
    Builder::new(NodeId(id as u64), "bank", cluster.data_dir(id), Typed::with_queries())
        .members(cluster.peers().split(','))
        .listen_for_clients(cluster.member(id).client_address.as_str())
        .election_timeout(Duration::from_millis(400))
        .start()
        .unwrap()
        .handle()
        .with_timeout(TIMEOUT)
}

/// Copies the files of a member that applies no command.
fn copy_database(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for name in ["database.sqlite", "database.sqlite-wal"] {
        std::fs::copy(from.join(name), to.join(name)).unwrap();
    }
}

/// Three members with a balance of 100 that they have not synced, and the ID of their leader.
async fn started(cluster: &Cluster) -> (Vec<Member>, usize) {
    let members: Vec<Member> = (1..=3).map(|id| start(cluster, id)).collect();
    for (id, member) in (1..).zip(&members) {
        member.watch_comparison().wait_for(|it| it.is_confirmed).await.unwrap();
        copy_database(&cluster.data_dir(id).join("state"), &cluster.data_dir(id).join("synced"));
    }

    assert_eq!(members[0].call(Command::Deposit(100)).await, Ok((100, 0)));
    for member in &members {
        until_it_serves(member, 100).await;
        assert_eq!(member.watch_comparison().borrow().confirmation, Confirmation::ByMajority);
    }
    let leader = members[0].status().leader.unwrap().0 as usize;
    (members, leader)
}

/// The member may refuse at first, but it never shows a wrong row.
async fn until_it_serves<const FEE: i64, const VERSION: usize>(
    member: &Member<FEE, VERSION>,
    expected: i64,
) {
    let totals = |sql: &Sqlite<_>| {
        let notes = sql.query_row("SELECT total(note) FROM deposits", [], |row| row.get(0));
        (balance(sql).unwrap(), notes.unwrap())
    };
    let read = eventually_async("the member serves", async || member.read(totals).await.ok()).await;
    assert_eq!(read, (expected, 0.0), "member {}", member.status().node_id);
}

fn kept_states(cluster: &Cluster, id: usize) -> usize {
    let files = std::fs::read_dir(cluster.data_dir(id)).unwrap();
    files
        .filter(|it| it.as_ref().unwrap().file_name().to_string_lossy().starts_with("corrupt-"))
        .count()
}

async fn next_event(events: &mut Subscription<Sqlite<Bank>>) -> Option<Vec<i64>> {
    match tokio::time::timeout(A_WHILE, events.next()).await {
        Ok(Ok(Notice::Events(balances))) => Some(balances),
        _ => None,
    }
}

async fn survives(mistake: Mistake, is_of_leader: bool) {
    let cluster = Cluster::of(3);
    let (members, leader) = started(&cluster).await;
    let wrong = if is_of_leader { leader } else { leader % 3 + 1 };
    let mut events = members[wrong - 1].subscribe("balance").await.unwrap();

    match members[wrong - 1].call(Command::Slip(wrong, mistake)).await {
        Ok(reply) => assert_eq!((reply, mistake), ((100, 0), Mistake::RowInTimer)),
        Err(error) => assert!(error.may_be_done(), "{error}"),
    }
    assert_eq!(next_event(&mut events).await, None);

    assert_eq!(members[wrong % 3].call(Command::Deposit(10)).await, Ok((111, 0)));
    for member in &members {
        until_it_serves(member, 111).await;
    }
    assert_eq!(
        [1, 2, 3].map(|id| kept_states(&cluster, id)),
        [1, 2, 3].map(|id| usize::from(id == wrong))
    );
}

#[tokio::test]
async fn a_leader_that_computes_differently_acknowledges_nothing_and_is_repaired() {
    tokio::join!(
        survives(Mistake::Row, true),
        survives(Mistake::Failure, true),
        survives(Mistake::Event, true)
    );
}

#[tokio::test]
async fn a_follower_that_computes_differently_acknowledges_nothing_and_is_repaired() {
    tokio::join!(survives(Mistake::Reply, false), survives(Mistake::RowInTimer, false));
}

#[tokio::test]
async fn one_hung_member_delays_no_caller_of_the_others() {
    let cluster = Cluster::of(3);
    let (members, leader) = started(&cluster).await;
    let file = cluster.data_dir(1).join("hang");
    for (hung, expected) in [(leader % 3 + 1, 101), (leader, 102)] {
        std::fs::write(&file, "").unwrap();
        let caller = &members[hung % 3];
        assert_eq!(caller.call(Command::Hang(vec![hung], file.clone())).await, Ok((expected, 0)));
        until_it_serves(caller, expected).await;

        std::fs::remove_file(&file).unwrap();
        until_it_serves(&members[hung - 1], expected).await;
    }
}

#[tokio::test]
async fn nothing_shows_an_outcome_that_only_one_member_has() {
    let cluster = Cluster::of(3);
    let (members, leader) = started(&cluster).await;
    let member = &members[leader - 1];
    let address = &cluster.member(leader).client_address;
    let client = Client::<Sqlite<Bank>>::connect("bank", address.as_str()).await.unwrap();
    let id = client.request_id().await.unwrap();
    let mut events = member.subscribe("balance").await.unwrap();

    let file = cluster.data_dir(1).join("hang");
    std::fs::write(&file, "").unwrap();
    let hang = Command::Hang((1..=3).filter(|id| *id != leader).collect(), file.clone());
    let hasty = client.with_timeout(A_WHILE);
    assert!(hasty.call_once(id, hang.clone()).await.unwrap_err().may_be_done());
    let is_applied =
        async || member.reader().read(|sql| balance(sql).ok()).unwrap().filter(|it| *it == 101);
    eventually_async("the leader applies the command", is_applied).await;

    assert!(hasty.call_once(id, hang.clone()).await.unwrap_err().may_be_done());
    assert!(hasty.query(()).await.is_err());
    assert!(member.with_timeout(A_WHILE).read(|_| ()).await.is_err());
    assert_eq!(next_event(&mut events).await, None);

    std::fs::remove_file(&file).unwrap();
    assert_eq!(client.with_timeout(TIMEOUT).call_once(id, hang).await, Ok((101, 0)));
    assert_eq!(client.query(()).await, Ok(101));
    assert_eq!(events.next().await, Ok(Notice::Events(vec![101])));
}

#[tokio::test]
async fn replies_without_a_majority_cost_their_callers_an_error_and_no_repair() {
    let cluster = Cluster::of(3);
    let (members, _) = started(&cluster).await;
    let client = Client::<Sqlite<Bank>>::connect("bank", cluster.clients()).await.unwrap();

    let error = client.with_timeout(TIMEOUT).call(Command::Chat).await.unwrap_err();
    assert!(matches!(error, CallError::ReplyLost(_)), "{error}");
    assert_eq!(members[0].call(Command::Deposit(10)).await, Ok((111, 0)));
    for (id, member) in (1..).zip(&members) {
        until_it_serves(member, 111).await;
        assert_eq!(kept_states(&cluster, id), 0);
    }
}

#[tokio::test]
async fn a_repaired_member_does_not_confirm_the_reply_that_it_has_copied() {
    for offset in [0, 1] {
        let cluster = Cluster::of(3);
        let (members, leader) = started(&cluster).await;
        let other = (leader + offset) % 3 + 1;

        let command = Command::SlipTwice([(leader, Mistake::Row), (other, Mistake::Reply)]);
        let result = members[other - 1].call(command).await;
        assert!(result.as_ref().is_err_and(CallError::may_be_done), "{result:?}");
        for member in &members {
            until_it_serves(member, 101).await;
        }
        assert_eq!(kept_states(&cluster, 6 - leader - other), 0);
    }
}

/// The leader records the hash of the last command within two seconds.
async fn until_recorded(members: &[Member]) {
    tokio::time::sleep(Duration::from_secs(3)).await;
    for member in members {
        member.read(|_| ()).await.unwrap();
    }
}

/// Stops a member, whose database then lacks all that was not synced.
async fn cut_power(cluster: &Cluster, member: Member) {
    let id = member.status().node_id.0 as usize;
    member.stop().await;
    let state = cluster.data_dir(id).join("state");
    std::fs::remove_dir_all(&state).unwrap();
    copy_database(&cluster.data_dir(id).join("synced"), &state);
}

#[tokio::test]
async fn two_members_that_replay_differently_get_the_state_of_the_third() {
    let cluster = Cluster::of(3);
    let (mut members, _) = started(&cluster).await;
    until_recorded(&members).await;
    for member in members.drain(1..) {
        cut_power(&cluster, member).await;
    }

    let changed = [2, 3].map(|id| start::<1, 0>(&cluster, id));
    for member in &changed {
        until_it_serves(member, 100).await;
    }
    until_it_serves(&members[0], 100).await;
    assert_eq!([1, 2, 3].map(|id| kept_states(&cluster, id)), [0, 1, 1]);
}

#[tokio::test]
async fn members_that_all_contradict_the_log_refuse_also_after_a_restart_until_a_choice() {
    let cluster = Cluster::of(3);
    let (members, _) = started(&cluster).await;
    until_recorded(&members).await;
    for member in members {
        cut_power(&cluster, member).await;
    }

    for _ in 0..2 {
        let changed = [1, 2, 3].map(|id| start::<1, 0>(&cluster, id));
        for member in &changed {
            let error = member.read(|_| ()).await.unwrap_err().to_string();
            assert!(
                error.contains("previous program") && error.contains("choose-state"),
                "{error}"
            );
        }
        let client = Client::<Sqlite<Bank<1>>>::connect("bank", cluster.clients()).await.unwrap();
        let error = client.with_timeout(3 * A_WHILE).call(Command::Deposit(1)).await.unwrap_err();
        assert!(error.to_string().contains("choose-state"), "{error}");

        for member in changed {
            member.stop_gracefully(TIMEOUT).await;
        }
    }

    let changed = [1, 2, 3].map(|id| start::<1, 0>(&cluster, id));
    changed[1].choose_state().await.unwrap();
    for member in &changed {
        until_it_serves(member, 99).await;
    }
    assert_eq!(changed[0].call(Command::Deposit(10)).await, Ok((108, 0)));
}

#[tokio::test]
async fn programs_with_other_replies_confirm_each_other_and_compare_replies_again_afterwards() {
    let cluster = Cluster::of(3);
    let (old, _) = started(&cluster).await;
    let mut new = Vec::new();
    let mut expected = 100;
    for (id, member) in (1..).zip(&old) {
        member.clone().stop_gracefully(TIMEOUT).await;
        new.push(start::<0, 1>(&cluster, id));
        for member in &old[id..] {
            expected += 1;
            assert_eq!(member.call(Command::Deposit(1)).await, Ok((expected, 0)));
        }
        for member in &new {
            expected += 1;
            assert_eq!(member.call(Command::Deposit(1)).await, Ok((expected, 1)));
        }
    }
    assert_eq!([1, 2, 3].map(|id| kept_states(&cluster, id)), [0; 3]);

    // The leader lets the hashes of the replies begin again within two seconds.
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(new[0].call(Command::Slip(1, Mistake::Reply)).await.unwrap_err().may_be_done());
    until_it_serves(&new[0], expected + 1).await;
}

#[tokio::test]
async fn an_upgraded_member_that_writes_other_rows_is_repaired_and_serves_after_a_rollback() {
    let cluster = Cluster::of(3);
    let (mut members, _) = started(&cluster).await;
    members.pop().unwrap().stop_gracefully(TIMEOUT).await;

    let upgraded = start::<1, 1>(&cluster, 3);
    assert!(upgraded.call(Command::Deposit(10)).await.unwrap_err().may_be_done());
    until_it_serves(&members[0], 110).await;
    let is_repaired = async || (upgraded.metrics().snapshots_loaded > 0).then_some(());
    eventually_async("the member gets a copy", is_repaired).await;

    upgraded.stop_gracefully(TIMEOUT).await;
    until_it_serves(&start::<0, 0>(&cluster, 3), 110).await;
}

#[tokio::test]
async fn the_status_says_why_a_single_member_serves_unconfirmed() {
    let cluster = Cluster::of(1);
    let member: Member = start(&cluster, 1);
    assert_eq!(member.call(Command::Deposit(100)).await, Ok((100, 0)));

    let status =
        driftless::internal::ask(&cluster.data_dir(1), driftless::internal::Request::Status);
    assert!(status.unwrap().contains("unconfirmed, because the cluster has one voter"));
    assert!(member.prometheus().contains("driftless_outcomes_confirmed 0"));
}
