//! Waits for a verdict, in all the forms in which operators get it.

use super::NAMES;
use crate::common::cluster::Cluster;
use crate::common::{Client, TIMEOUT, get};
use driftless_diagnosis::{Cause, State, StatusReport, Verdict};
use serde_json::Value;
use std::thread;
use std::time::{Duration, Instant};

/// A verdict must be seen this many times in a row, so that one that flaps does not pass.
const STABLE_FOR: usize = 3;
const POLL_EVERY: Duration = Duration::from_millis(700);

/// A complete verdict on the members n1 to n3.
pub(super) struct Expected {
    state: State,
    survives: u32,
    /// The causes, and the names of their members; empty for the whole cluster.
    problems: Vec<(Cause, String)>,
    /// A member whose `/status` and metrics must agree with `driftless status`.
    observer: Option<&'static str>,
    /// Words that a problem must contain.
    words: &'static str,
}

impl Expected {
    pub(super) fn healthy() -> Self {
        let observer = Some("n2");
        Self { state: State::Healthy, survives: 1, problems: Vec::new(), observer, words: "" }
    }

    pub(super) fn degraded(cause: Cause, member: &str, survives: u32) -> Self {
        Self { state: State::Degraded, survives, ..Self::healthy() }.and(cause, member)
    }

    pub(super) fn unavailable(cause: Cause, member: &str, survives: u32) -> Self {
        Self { state: State::Unavailable, ..Self::degraded(cause, member, survives) }
    }

    pub(super) fn and(mut self, cause: Cause, member: &str) -> Self {
        self.problems.push((cause, member.to_owned()));
        self.problems.sort();
        self
    }

    pub(super) fn observed_by(self, observer: Option<&'static str>) -> Self {
        Self { observer, ..self }
    }

    pub(super) fn saying(self, words: &'static str) -> Self {
        Self { words, ..self }
    }

    /// Compares all forms of the verdict. Returns the first one that differs.
    fn compare(&self, cluster: &Cluster) -> Result<(), String> {
        let client = client_of_all(cluster);
        let output = client.run(&["status", "--json"]);
        let stderr = String::from_utf8_lossy(&output.stderr);
        let mut status: Value =
            serde_json::from_slice(&output.stdout).map_err(|_| format!("no JSON: {stderr}"))?;
        let verdict: Verdict = serde_json::from_value(status["verdict"].take()).expect("a verdict");
        self.compare_verdict("status --json", &verdict)?;
        let text_of_all: String =
            verdict.problems.iter().flat_map(|it| [&*it.text, &*it.remedy]).collect();
        if !text_of_all.contains(self.words) {
            return Err(format!("{:?} is missing in: {text_of_all}", self.words));
        }
        if let Some(observer) = self.observer {
            self.compare_pages(&cluster.endpoint(observer))?;
        }
        self.compare_text(&client, &verdict)
    }

    fn compare_verdict(&self, source: &str, verdict: &Verdict) -> Result<(), String> {
        let problems = verdict.problems.iter();
        let mut problems: Vec<_> =
            problems.map(|it| (it.cause.clone(), it.member.clone().unwrap_or_default())).collect();
        problems.sort();
        let found = (verdict.state, verdict.survives, &problems);
        if found == (self.state, self.survives, &self.problems) {
            return Ok(());
        }
        let texts: Vec<_> = verdict.problems.iter().map(|it| &it.text).collect();
        Err(format!("{source}: {found:?} {texts:?}"))
    }

    fn compare_pages(&self, endpoint: &str) -> Result<(), String> {
        let page = |path| get(endpoint, path).map_err(|error| format!("{path}: {error}"));
        let status = page("/status")?;
        let body = status.split_once("\r\n\r\n").unwrap_or_default().1;
        let report: StatusReport = serde_json::from_str(body).map_err(|_| status.clone())?;
        self.compare_verdict("/status", &report.verdict)?;

        let metrics = page("/metrics")?;
        let is_raised =
            |line: &&str| line.starts_with("driftless_problem{") && line.ends_with(" 1");
        let mut raised: Vec<&str> = metrics.lines().filter(is_raised).collect();
        let line = |(cause, member): &(Cause, String)| {
            let cause = serde_json::to_string(cause).expect("a name in quotes");
            format!("driftless_problem{{cause={cause},member=\"{member}\"}} 1")
        };
        let mut expected: Vec<String> = self.problems.iter().map(line).collect();
        raised.sort_unstable();
        expected.sort_unstable();
        if raised == expected { Ok(()) } else { Err(format!("/metrics: {raised:?}")) }
    }

    fn compare_text(&self, client: &Client, verdict: &Verdict) -> Result<(), String> {
        let output = client.run(&["status", "--check"]);
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.lines().all(|line| line.chars().count() <= 80), "too wide:\n{text}");
        let code = match self.state {
            State::Healthy => 0,
            State::Degraded => 6,
            State::Unavailable => 7,
        };
        // The link names the cause. The sentences contain measurements, which change.
        let has_links = verdict.problems.iter().all(|problem| {
            text.contains(problem.link.rsplit('/').next().expect("at least one part"))
        });
        if output.status.code() == Some(code) && has_links {
            return Ok(());
        }
        Err(format!("status --check, {}:\n{text}", output.status))
    }
}

/// A client of n1 to n3, whether they run or not.
pub(super) fn client_of_all(cluster: &Cluster) -> Client {
    Client { endpoints: NAMES.map(|name| cluster.endpoint(name)).join(",") }
}

impl Cluster {
    /// Waits until the verdict is exactly this one. Others may come first: a busy machine really
    /// has too little CPU, or a slow disk, for a while.
    #[track_caller]
    pub(super) fn expect(&self, expected: &Expected) {
        let scenario = thread::current().name().unwrap_or_default().to_owned();
        let (begun, mut last, mut in_a_row) = (Instant::now(), None, 0);
        loop {
            let result = expected.compare(self);
            if last.as_ref() != Some(&result) {
                let found = result.clone().err();
                let found =
                    found.unwrap_or_else(|| format!("as expected: {:?}", expected.problems));
                println!("{scenario}, after {:.1?}: {found}", begun.elapsed());
            }
            in_a_row = if result.is_ok() { in_a_row + 1 } else { 0 };
            // Only a problem can flap.
            if in_a_row == STABLE_FOR || result.is_ok() && expected.problems.is_empty() {
                return;
            }
            assert!(
                begun.elapsed() < 2 * TIMEOUT,
                "expected {:?}, but:\n{}",
                (expected.state, expected.survives, &expected.problems),
                String::from_utf8_lossy(&client_of_all(self).run(&["status"]).stdout),
            );
            last = Some(result);
            thread::sleep(POLL_EVERY);
        }
    }
}
