//! An error that the rows cause fails only its command. The same error from a damaged file never becomes a reply.

use crate::files::{await_confirmation, stop};
use crate::support::{Member, STALE_INDEX, Step, database, failure, read, rows, run, start, steps};
use driftless::CallError;
use driftless_harness::Cluster;
use driftless_sqlite::rusqlite::Connection;

fn start_all(cluster: &Cluster) -> Vec<Member<STALE_INDEX>> {
    (1..=3).map(|id| start(cluster, id)).collect()
}

#[tokio::test]
async fn an_error_of_the_data_fails_only_its_command() {
    let cluster = Cluster::of(3);
    let members = start_all(&cluster);
    let preparation = "INSERT INTO numbers VALUES (1, 'apple'); UPDATE numbers SET padding = 'several other words';
        INSERT INTO words (rowid, padding) VALUES (77, 'ghost');
        INSERT INTO authors (name) VALUES ('ada'); INSERT INTO places VALUES (1, 2, 3);
        INSERT INTO notes (id, text) VALUES (1, 'a'); UPDATE sqlite_sequence SET seq = 9223372036854775807";
    run(&members[0], preparation).await.unwrap();

    for (statement, reason) in [
        ("DELETE FROM numbers", "full-text index does not fit"),
        ("SELECT padding FROM words('ghost')", "missing row 77"),
        (
            "INSERT INTO words (words, rank) VALUES ('integrity-check', 1)",
            "full-text index does not fit",
        ),
        ("INSERT INTO notes (text) VALUES ('b')", "AUTOINCREMENT"),
        ("INSERT INTO notes (text) SELECT name FROM authors", "AUTOINCREMENT"),
    ] {
        for last in [Step::Run(statement.into()), Step::Try(statement.into())] {
            let result =
                members[1].call([steps("UPDATE authors SET notes = 9"), vec![last]].concat()).await;
            assert!(
                matches!(&result, Err(CallError::Failed(why)) if why.contains(reason)),
                "{statement}: {result:?}"
            );
        }
    }

    for member in &members {
        let search = member.read(|sql| rows(sql, "SELECT padding FROM words('ghost')")).await;
        assert!(search.unwrap().unwrap_err().to_string().contains("'rebuild'"));
        assert_eq!(
            read(member, "SELECT notes, (SELECT count(*) FROM numbers) FROM authors").await,
            "0 1"
        );
    }

    let repair = "INSERT INTO words (words) VALUES ('rebuild'); DELETE FROM numbers; UPDATE sqlite_sequence SET seq = 1;
        INSERT INTO notes (text) VALUES ('b') RETURNING id";
    assert_eq!(run(&members[2], repair).await.unwrap(), "2");
}

#[tokio::test]
async fn a_damaged_full_text_index_gives_no_reply_and_is_replaced() {
    const SEARCH: &str = "SELECT count(*) FROM words('apple')";

    let cluster = Cluster::of(3);
    let mut members = start_all(&cluster);
    run(&members[2], "INSERT INTO numbers VALUES (1, 'apple'), (2, 'apple pie')").await.unwrap();

    for is_command in [true, false] {
        stop(&members[2]).await;
        // No comparison reads these rows.
        let damage = "UPDATE words_data SET block = x'00000000ffffffffffff' WHERE id > 10";
        Connection::open(database(&cluster, 3)).unwrap().execute_batch(damage).unwrap();
        members[2] = start(&cluster, 3);

        if is_command {
            assert!(run(&members[2], SEARCH).await.unwrap_err().may_be_done());
        } else {
            let error = members[2].read(|sql| rows(sql, SEARCH).ok()).await.unwrap_err();
            assert!(matches!(error, CallError::Unavailable { .. }), "{error}");
            run(&members[0], "SELECT 1").await.unwrap();
        }
        assert!(failure(&members[2]).await.contains("the database is damaged"));

        members[2] = start(&cluster, 3);
        assert_eq!(read(&members[2], SEARCH).await, "2");
        await_confirmation(&members[2]).await;
    }
}

#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn a_full_text_index_with_too_many_segments_fails_only_its_command() {
    let cluster = Cluster::of(1);
    let member: Member = start(&cluster, 1);
    let tuning = "INSERT INTO search (search, rank) VALUES ('automerge', 0), ('crisismerge', 2000)";
    run(&member, tuning).await.unwrap();

    for _ in 0..5000 {
        if let Err(error) = run(&member, "INSERT INTO search VALUES ('a word')").await {
            assert!(
                matches!(&error, CallError::Failed(why) if why.contains("too many segments")),
                "{error}"
            );
            run(&member, "INSERT INTO numbers VALUES (1, 1)").await.unwrap();
            return;
        }
    }
    panic!("the index has never had too many segments");
}
