//! Upgrades of the schema.

use crate::support::{
    EDITED, FAILING, FIRST, MISSPELT, Member, Notes, REBUILT, WITH_TIME, WITH_TIMESTAMP, builder,
    failure, fill, read, refusal, rows, run, start, steps,
};
use driftless::Tester;
use driftless::internal::{AdminError, Request, ask};
use driftless_harness::{Cluster, eventually_async, skip_without_unix};
use driftless_sqlite::Sqlite;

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
    assert!(
        failure::<WITH_TIME>(&start(&cluster, 1)).await.contains("cannot read the current time")
    );
    for _ in 0..2 {
        let why = failure::<FAILING>(&start(&cluster, 1)).await;
        assert!(why.contains("entry 1 of `SCHEMA` has failed (UNIQUE constraint failed"), "{why}");
    }

    let member: Member<REBUILT> = start(&cluster, 1);
    assert_eq!(read(&member, "SELECT count(*) FROM numbers").await, numbers);
    assert_eq!(read(&member, "SELECT count(key) FROM authors").await, "2");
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
