//! Detection of a stalled disk and of a paused process.

use super::*;

#[test]
fn a_disk_is_stalled_until_it_responds() {
    let mut detector = StallDetector::new(1_000);
    assert_eq!((detector.deadline(), detector.disk(Time(10_000))), (None, None));
    detector.submitted(Ticket(1), Time(10_000));
    detector.submitted(Ticket(2), Time(10_400));
    assert_eq!(detector.deadline(), Some(Time(10_500)));
    assert_eq!(detector.disk(Time(10_499)), None);
    assert_eq!(detector.disk(Time(10_500)), Some(Input::DiskStalled));
    assert_eq!((detector.deadline(), detector.disk(Time(10_600))), (None, None), "reported once");
    detector.completed(Ticket(1));
    let recovered = Some(Input::DiskRecovered);
    assert_eq!(detector.disk(Time(10_700)), recovered, "the second record is not late yet");
    assert_eq!(detector.deadline(), Some(Time(10_900)));
    detector.completed(Ticket(2));
    assert_eq!((detector.deadline(), detector.disk(Time(20_000))), (None, None));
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
