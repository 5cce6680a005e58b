//! Upgrades of the schema.

use crate::support::{
    EDITED, EVERYTHING, FAILING, FIRST, MISSPELT, Member, Notes, REBUILT, REFORMATTED, WITH_TIME,
    WITH_TIMESTAMP, builder, failure, fill, read, refusal, rows, run, start, steps,
};
use driftless::internal::{AdminError, Request, ask};
use driftless::{CallError, NodeId, RequestError, Tester, UpgradeWait};
use driftless_harness::{Cluster, TIMEOUT, eventually_async, skip_without_unix};
use driftless_sqlite::{Context, Function, Result, Sql, SqlApp, Sqlite};

#[tokio::test]
async fn a_migration_runs_once_when_all_members_have_it() {
    let cluster = Cluster::of(3);
    let old: Vec<Member> = (1..=3).map(|id| start(&cluster, id)).collect();
    fill(&old[0]).await;
    let notes = read(&old[0], "SELECT count(*) FROM notes").await;

    let mut new = Vec::<Member<REBUILT>>::new();
    for (id, member) in (1..).zip(old) {
        assert_eq!(member.read(|sql| sql.version()).await.unwrap(), 0);
        member.stop().await;
        new.push(start(&cluster, id));
        run(&new[id - 1], &format!("INSERT INTO authors (name) VALUES ('{id}')")).await.unwrap();
    }
    eventually_async("the members migrate", async || {
        (new[0].read(|sql| sql.version()).await.ok()? == 1).then_some(())
    })
    .await;

    // The table was replaced, and the rows that refer to it have stayed.
    let state = "SELECT (SELECT count(*) FROM notes), group_concat(key) FROM authors";
    let expected = read(&new[0], state).await;
    assert!(expected.starts_with(&format!("{notes} ")), "{expected}");
    new.pop().unwrap().stop().await;
    assert!(refusal::<FIRST>(builder(&cluster, 3)).contains("needs version 1"));
    new.push(start(&cluster, 3));
    for member in &new {
        assert_eq!(read(member, state).await, expected);
    }
    run(&new[2], "DELETE FROM authors").await.unwrap();
    assert_eq!(read(&new[2], "SELECT count(*) FROM notes").await, "0");
}

async fn waits_for<const V: usize>(
    member: &Member<V>,
    is_it: fn(&UpgradeWait) -> bool,
) -> UpgradeWait {
    eventually_async("the upgrade waits", async || member.upgrade().waits_for.filter(is_it)).await
}

async fn failed_migration<const V: usize>(member: &Member<V>) -> (u64, String) {
    match waits_for(member, |wait| matches!(wait, UpgradeWait::FailedMigration { .. })).await {
        UpgradeWait::FailedMigration { attempts, why } => (attempts, why),
        other => unreachable!("{other}"),
    }
}

async fn until_migrated<const V: usize>(member: &Member<V>) {
    let has_agreed = async || (member.versions().agreed.machine == 1).then_some(());
    eventually_async("the members agree", has_agreed).await;
}

#[tokio::test]
async fn a_failed_migration_changes_nothing_and_a_corrected_one_continues() {
    let cluster = Cluster::of(1);
    let member: Member = start(&cluster, 1);
    fill(&member).await;
    let numbers = read(&member, "SELECT count(*) FROM numbers").await;
    member.stop().await;

    assert!(
        refusal::<MISSPELT>(builder(&cluster, 1))
            .contains("entry 1 of `SCHEMA` has failed (no such table: nots")
    );
    assert!(refusal::<EDITED>(builder(&cluster, 1)).contains("entry 0 of `SCHEMA` has changed"));
    assert!(refusal::<WITH_TIMESTAMP>(builder(&cluster, 1)).contains("non-deterministic"));

    let member: Member<WITH_TIME> = start(&cluster, 1);
    assert!(failed_migration(&member).await.1.contains("cannot read the current time"));
    member.stop().await;
    for _ in 0..2 {
        let member: Member<FAILING> = start(&cluster, 1);
        assert_eq!(read(&member, "SELECT count(*) FROM numbers").await, numbers);
        let (attempts, why) = failed_migration(&member).await;
        assert!(why.contains("entry 1 of `SCHEMA` has failed (UNIQUE constraint failed"), "{why}");
        assert!(why.contains("in `CREATE UNIQUE INDEX one_each ON notes (author)`"), "{why}");
        assert_eq!(attempts, 2, "a restart repeats no attempt");
        member.stop().await;
    }

    let member: Member<REBUILT> = start(&cluster, 1);
    until_migrated(&member).await;
    assert_eq!(read(&member, "SELECT count(*) FROM numbers").await, numbers);
    assert_eq!(read(&member, "SELECT count(key) FROM authors").await, "2");
}

/// Three members with rows on which the migration of `FAILING` fails. They are stopped.
async fn filled_cluster() -> Cluster {
    let cluster = Cluster::of(3);
    let members: Vec<Member> = (1..=3).map(|id| start(&cluster, id)).collect();
    fill(&members[0]).await;
    stop_all(members).await;
    cluster
}

async fn stop_all<const V: usize>(members: Vec<Member<V>>) {
    for member in members {
        member.stop().await;
    }
}

#[tokio::test]
async fn the_previous_program_and_a_corrected_one_replay_a_failed_migration_as_it_was() {
    let cluster = filled_cluster().await;
    let failing: Vec<Member<FAILING>> = (1..=3).map(|id| start(&cluster, id)).collect();
    for (id, member) in (1..).zip(&failing) {
        failed_migration(member).await;
        run(member, &format!("INSERT INTO authors (name) VALUES ('{id}')")).await.unwrap();
    }
    let everything = read(&failing[0], EVERYTHING).await;
    stop_all(failing).await;

    // Without its database, a member replays the whole log.
    std::fs::remove_dir_all(cluster.data_dir(1).join("state")).unwrap();
    let previous: Vec<Member> = (1..=3).map(|id| start(&cluster, id)).collect();
    for member in &previous {
        assert_eq!(read(member, EVERYTHING).await, everything);
        assert_eq!(member.upgrade().waits_for, None);
    }
    stop_all(previous).await;

    std::fs::remove_dir_all(cluster.data_dir(2).join("state")).unwrap();
    let corrected: Vec<Member<REBUILT>> = (1..=3).map(|id| start(&cluster, id)).collect();
    for member in &corrected {
        until_migrated(member).await;
        assert_eq!(read(member, "SELECT count(key) FROM authors").await, "5");
        assert_eq!(member.watch_comparison().borrow().found_at, None);
    }
}

#[tokio::test]
async fn members_with_other_migrations_do_not_agree_but_another_layout_is_no_difference() {
    let cluster = filled_cluster().await;
    let first: Member<FAILING> = start(&cluster, 1);
    let second: Member<REFORMATTED> = start(&cluster, 2);
    let other: Member<REBUILT> = start(&cluster, 3);

    let wait = waits_for(&first, |wait| matches!(wait, UpgradeWait::OtherMigrations(_))).await;
    assert_eq!(wait, UpgradeWait::OtherMigrations(vec![NodeId(3)]));
    assert_eq!(first.complete_upgrade().await, Err(RequestError::OtherMigrations(NodeId(3))));
    run(&other, "INSERT INTO authors (name) VALUES ('meanwhile')").await.unwrap();
    assert_eq!(other.read(|sql| sql.version()).await, Ok(0));

    other.stop_gracefully(TIMEOUT).await;
    let third: Member<FAILING> = start(&cluster, 3);
    assert_eq!(failed_migration(&second).await.0, 1);
    assert_eq!(second.complete_upgrade().await, Err(RequestError::MigrationFailed));

    run(&third, "DELETE FROM likes; DELETE FROM notes").await.unwrap();
    assert_eq!(second.complete_upgrade().await, Ok(()));
    let schema = "SELECT sql FROM sqlite_schema WHERE name = 'one_each'";
    assert_eq!(read(&first, schema).await, read(&second, schema).await);
}

#[test]
fn the_functions_of_a_failed_migration_do_not_stay() {
    struct Folding;

    impl SqlApp for Folding {
        type Command = String;
        type Reply = ();

        const SCHEMA: &[&str] =
            &["CREATE TABLE names (name)", "CREATE UNIQUE INDEX once ON names (name)"];
        const FUNCTIONS: &[Function] =
            &[Function { name: "fold", arguments: 0, since: 1, call: |_| Ok(1.into()) }];

        fn apply(sql: &Sql, statement: String, _: &mut Context<Self>) -> Result<()> {
            Ok(sql.execute(&statement, []).map(drop)?)
        }
    }

    let mut names = Tester::<Sqlite<Folding>>::at_version(0);
    names.call("INSERT INTO names VALUES (1), (1)".into()).unwrap();
    assert!(matches!(names.upgrade(), Err(CallError::Failed(_))));
    let mut restarted = names.restart_as::<Sqlite<Folding>>().unwrap();

    let error = names.call("INSERT INTO names VALUES (fold())".into()).unwrap_err();
    assert!(error.to_string().contains("no such function"), "{error}");

    restarted.call("DELETE FROM names".into()).unwrap();
    restarted.upgrade().unwrap();
    restarted.call("INSERT INTO names VALUES (fold())".into()).unwrap();
}

#[tokio::test]
async fn a_new_cluster_begins_with_the_newest_schema() {
    let cluster = Cluster::of(3);
    let members: Vec<Member<REBUILT>> = (1..=2).map(|id| start(&cluster, id)).collect();
    run(&members[0], "INSERT INTO authors (name, key) VALUES ('ada', 1)").await.unwrap();
}

/// The members with the old program could succeed with their own statement.
#[tokio::test]
async fn a_member_that_uses_a_column_before_its_migration_stops() {
    let cluster = Cluster::of(3);
    let mut old: Vec<Member> = (1..=3).map(|id| start(&cluster, id)).collect();
    fill(&old[2]).await;
    old.pop().unwrap().stop().await;

    let new: Member<REBUILT> = start(&cluster, 3);
    assert!(
        run(&new, "INSERT INTO authors (name) VALUES ('ada')")
            .await
            .unwrap_err()
            .to_string()
            .contains("UNIQUE")
    );
    assert!(run(&new, "UPDATE authors SET key = 1").await.unwrap_err().may_be_done());
    assert!(failure(&new).await.contains("sql.version()"));
}

#[test]
fn a_tester_runs_the_migrations_on_the_rows_of_the_previous_program() {
    let mut old = Tester::<Sqlite<Notes>>::new();
    old.call(steps("INSERT INTO authors (name) VALUES ('ada')")).unwrap();

    let mut new = old.restart_as::<Sqlite<Notes<REBUILT>>>().unwrap();
    assert_eq!(new.read(|sql| sql.version()), 0);
    new.upgrade().unwrap();
    assert_eq!(new.read(|sql| rows(sql, "SELECT count(key) FROM authors")).unwrap(), "1");

    let error = new.restart_as::<Sqlite<Notes>>().err().unwrap();
    assert!(error.to_string().contains("needs version 1"), "{error}");
}

#[tokio::test]
async fn a_trial_finds_a_migration_that_fails_on_the_data_while_the_previous_program_can_return() {
    if skip_without_unix("the trial uses the socket of `driftless app`") {
        return;
    }
    let cluster = Cluster::of(1);
    let member: Member = start(&cluster, 1);
    fill(&member).await;
    let numbers = read(&member, "SELECT count(*) FROM numbers").await;
    member.stop().await;

    let directory = cluster.data_dir(1);
    let files = || std::fs::read_dir(directory.join("state")).unwrap().count();
    let held = builder::<FAILING>(&cluster, 1).hold_upgrades().start().unwrap().handle();
    assert_eq!(read(&held, "SELECT count(*) FROM numbers").await, numbers);
    let files_before = files();

    let Err(AdminError::Negative(why)) = ask(&directory, Request::TryUpgrade) else { panic!() };
    assert!(
        why.contains("UNIQUE constraint failed") && why.contains("in `CREATE UNIQUE INDEX"),
        "{why}"
    );
    assert_eq!(files(), files_before);
    run(&held, "INSERT INTO authors (name) VALUES ('after the trial')").await.unwrap();
    held.stop().await;

    let member: Member = start(&cluster, 1);
    assert_eq!(read(&member, "SELECT count(*) FROM numbers").await, numbers);
    assert!(ask(&directory, Request::TryUpgrade).unwrap().contains("no pending migration"));
}
