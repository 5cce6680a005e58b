//! The rates and durations of the last hour, for the plots of the page.

use driftless_diagnosis::{Facts, Point, WINDOW_S};
use std::collections::VecDeque;

const POINTS_MAX: usize = 3600 / WINDOW_S;

/// Older facts describe another time.
const AGE_MAX_MS: u64 = 5_000;

#[derive(Default)]
pub(super) struct History {
    points: VecDeque<Point>,
    /// For the next point.
    leaderless_ms: Vec<u64>,
}

impl History {
    pub(super) fn add_second_without_leader(&mut self, at_ms: u64) {
        self.leaderless_ms.push(at_ms);
    }

    pub(super) fn add<'a>(&mut self, at_ms: u64, all: impl Iterator<Item = &'a Facts>) {
        let leaderless_ms = std::mem::take(&mut self.leaderless_ms);
        let mut point = Point { at_ms, leaderless_ms, ..Point::default() };
        let (mut measured, mut time_ms) = (0.0, 0.0);
        let longer = |a: Option<f64>, b: Option<f64>| a.into_iter().chain(b).reduce(f64::max);
        for facts in all.filter(|facts| facts.age_ms <= AGE_MAX_MS) {
            let requests = &facts.requests;
            point.reads += (requests.reads - requests.failed_reads).max(0.0);
            point.writes += (requests.writes - requests.failed_writes).max(0.0);
            point.failures += requests.failed_reads + requests.failed_writes;
            if let Some(mean_ms) = requests.mean_ms {
                measured += requests.reads + requests.writes;
                time_ms += (requests.reads + requests.writes) * mean_ms;
            }
            point.sync_ms = longer(point.sync_ms, facts.disk.sync_ms);
            point.round_trip_ms = longer(point.round_trip_ms, facts.round_trip_ms);
        }
        point.request_ms = (measured > 0.0).then(|| time_ms / measured);
        if self.points.len() == POINTS_MAX {
            self.points.pop_front();
        }
        self.points.push_back(point);
    }

    pub(super) fn after(&self, at_ms: u64) -> Vec<Point> {
        self.points.iter().filter(|point| point.at_ms > at_ms).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_diagnosis::Requests;

    #[test]
    fn an_hour_of_the_current_members_is_kept() {
        let facts = |age_ms, writes, mean_ms| Facts {
            age_ms,
            requests: Requests { writes, mean_ms: Some(mean_ms), ..Requests::default() },
            ..Facts::default()
        };
        let all = [facts(0, 30.0, 1.0), facts(900, 10.0, 5.0), facts(60_000, 99.0, 99.0)];
        let mut history = History::default();
        (1..=400).for_each(|at_ms| history.add(at_ms, all.iter()));
        assert_eq!(history.after(0).len(), 360);
        let last = Point { at_ms: 400, writes: 40.0, request_ms: Some(2.0), ..Point::default() };
        assert_eq!(history.after(399), [last]);
    }
}
