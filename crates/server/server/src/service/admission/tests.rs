//! The order in which the queue gives turns, and the work that it drops.

use super::*;
use std::sync::mpsc;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);

#[test]
fn connections_share_time_and_not_turns() {
    let (mut lines, mut now) = (Lines::new(1, 1), Instant::now());
    // Four connections have jobs of a second, and one has jobs of 10 ms.
    let lengths = [1000 * MS, 1000 * MS, 1000 * MS, 1000 * MS, 10 * MS];
    for (connection, length) in (0..).zip(lengths) {
        for _ in 0..10_000 {
            lines.push(ConnectionId(connection), length, now);
        }
    }
    let (mut short_jobs, mut long_in_a_row) = (0, 0);
    while short_jobs < 2_000 {
        let (turn, length) = lines.start(now).unwrap();
        now += length;
        lines.finish(turn, false, now);
        if length == 10 * MS {
            (short_jobs, long_in_a_row) = (short_jobs + 1, 0);
        } else {
            long_in_a_row += 1;
        }
        assert!(long_in_a_row <= if short_jobs == 0 { 4 } else { 1 }, "after {short_jobs}");
    }
    for line in lines.by_connection.values() {
        assert!(line.waiting.len() < 9_990, "no connection starves");
    }
}

#[test]
fn one_connection_leaves_a_thread_for_the_others() {
    let (mut lines, now) = (Lines::new(2, 1), Instant::now());
    lines.push(ConnectionId(0), "first", now);
    lines.push(ConnectionId(0), "second", now);
    assert_eq!(lines.start(now).unwrap().1, "first");
    assert!(lines.start(now).is_none());
    lines.push(ConnectionId(1), "other", now);
    assert_eq!(lines.start(now).unwrap().1, "other");
}

/// Jobs of 100 ms arrive at four times the rate that one thread can serve, with a timeout of 5 s.
#[test]
fn under_overload_every_second_job_succeeds() {
    for connections in [1, 200, u64::MAX] {
        let (mut lines, mut now) = (Lines::new(1, 1), Instant::now());
        let (mut arrived, mut in_time) = (0, 0);
        for _ in 0..1_000 {
            for _ in 0..4 {
                arrived += 1;
                lines.push(ConnectionId(arrived % connections), now + 4_950 * MS, now);
            }
            for line in lines.by_connection.values_mut() {
                line.waiting.retain(|_, (_, deadline)| *deadline > now);
            }
            let (turn, deadline) = lines.start(now).unwrap();
            now += 100 * MS;
            lines.finish(turn, deadline < now, now);
            in_time += u32::from(deadline >= now);
        }
        assert!(in_time >= 500, "{connections} connections: {in_time}");
        assert!(lines.by_connection.len() < 500, "idle connections are forgotten");
    }
}

#[tokio::test]
async fn work_is_dropped_after_its_deadline_or_its_client_and_other_work_waits() {
    driftless_harness::limit_test_time();
    let (admission, connection) = (Admission::new(1, 1), ConnectionId::unique());
    let (release, released) = mpsc::channel();
    let (report, has_run) = mpsc::channel();
    let run = |name: &'static str, deadline| {
        let report = report.clone();
        admission.run(connection, deadline, move || report.send(name).unwrap())
    };
    assert_eq!(run("late", Some(Instant::now())).await, Err(Status::DEADLINE_EXCEEDED));
    let long = admission.run(connection, None, move || released.recv().unwrap());
    let others = async {
        let expired = run("expired", Some(Instant::now() + MS)).await;
        assert_eq!(expired, Err(Status::DEADLINE_EXCEEDED));
        assert!(tokio::time::timeout(MS, run("cancelled", None)).await.is_err());
        assert!(
            admission.0.lock().by_connection[&connection].waiting.len() <= 1,
            "only the long one"
        );
        release.send(()).unwrap();
        run("patient", None).await
    };
    assert_eq!(tokio::join!(biased; long, others), (Ok(()), Ok(())));
    assert_eq!(has_run.try_iter().collect::<Vec<_>>(), ["patient"]);
}

#[tokio::test]
async fn a_panic_fails_only_its_call() {
    driftless_harness::limit_test_time();
    let (admission, connection) = (Admission::new(1, 1), ConnectionId::unique());
    let failed: Result<(), _> = admission.run(connection, None, || panic!("on purpose")).await;
    assert_eq!(failed, Err(Status::STOPPED));
    assert_eq!(admission.run(connection, None, || 7).await, Ok(7));
}

#[tokio::test]
async fn work_ends_when_its_client_has_gone() {
    driftless_harness::limit_test_time();
    let (admission, connection) = (Admission::new(1, 1), ConnectionId::unique());
    let (begin, begun) = oneshot::channel();
    let endless = admission.run_while_wanted(connection, None, |is_wanted| {
        begin.send(()).unwrap();
        while is_wanted() {
            std::thread::yield_now();
        }
        None::<()>
    });
    tokio::select! {
        result = endless => panic!("{result:?}"),
        _ = begun => {}
    }
    assert_eq!(admission.run(connection, None, || 7).await, Ok(7));
}
