//! Detection of a stalled disk and of a paused process.

use super::*;

#[test]
fn a_disk_is_stalled_until_it_responds() {
    let mut detector = StallDetector::new(1_000);
    assert_eq!((detector.deadline(Role::Follower), detector.update(Time(10_000))), (None, None));
    detector.submitted(Ticket(1), Time(10_000), Some(Index(1)));
    detector.submitted(Ticket(2), Time(10_400), Some(Index(2)));
    assert_eq!(detector.deadline(Role::Follower), Some(Time(10_500)));
    assert_eq!(detector.update(Time(10_499)), None);
    assert_eq!(detector.update(Time(10_500)), Some(true));
    assert!(detector.gives_up(Time(10_500), Role::Follower, |_| false));
    assert_eq!(
        (detector.deadline(Role::Follower), detector.update(Time(10_600))),
        (None, None),
        "reported once"
    );
    assert!(!detector.gives_up(Time(10_600), Role::Follower, |_| true));
    detector.completed(Ticket(1), Time(10_700));
    assert_eq!(detector.update(Time(10_700)), Some(false), "the second record is not late yet");
    assert_eq!(detector.deadline(Role::Follower), Some(Time(10_900)));
    detector.completed(Ticket(2), Time(10_800));
    assert_eq!((detector.deadline(Role::Follower), detector.update(Time(20_000))), (None, None));
}

#[test]
fn a_leader_gives_up_only_for_a_follower_that_keeps_up() {
    // The leader appends an entry every 125 µs. Returns when it gives up.
    let gives_up_at = |stored: &dyn Fn(u64) -> u64| {
        let mut detector = StallDetector::new(1_000);
        (0..100).map(|n| n * 125).find(|&now| {
            detector.submitted(Ticket(now), Time(now), Some(Index(now)));
            detector.update(Time(now));
            detector.gives_up(Time(now), Role::Leader, |index| index.0 < stored(now))
        })
    };
    assert_eq!(gives_up_at(&|now| now), Some(500));
    assert_eq!(
        gives_up_at(&|now| now.saturating_sub(125)),
        Some(1_000),
        "the follower is slow too"
    );
    assert_eq!(gives_up_at(&|_| 1), None, "the follower has stalled a moment later");
    assert_eq!(gives_up_at(&|now| if now < 1_000 { 0 } else { now }), Some(1_375));
}

#[test]
fn a_late_deadline_is_detected_as_a_pause() {
    let mut detector = StallDetector::new(1_000);
    let mut was_paused =
        |now, deadline: Option<u64>| detector.was_paused(Time(now), || deadline.map(Time));
    assert!(!was_paused(10_000, Some(1)), "there was no earlier event");
    assert!(!was_paused(10_100, Some(10_050)));
    assert!(!was_paused(20_000, None), "there was no deadline");
    assert!(!was_paused(30_000, Some(29_900)));
    assert!(was_paused(40_000, Some(31_000)));
    assert!(detector.has_just_resumed(Time(40_249)));
    assert!(!detector.has_just_resumed(Time(40_250)));
}
