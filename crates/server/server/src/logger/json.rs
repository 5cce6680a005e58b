//! Lines of the log as JSON objects, with etcd's fields and, for events that scripts wait for,
//! etcd's messages.

use driftless_etcd_api::escape::escape_controls;
use jiff::Timestamp;
use serde::Serialize;

#[derive(Serialize)]
struct Line<'a> {
    level: &'a str,
    ts: String,
    caller: &'a str,
    msg: &'a str,
    /// Our message, if `msg` is etcd's.
    #[serde(skip_serializing_if = "Option::is_none")]
    detail: Option<&'a str>,
}

/// One line. `of_etcd` is etcd's message for the same event.
pub(super) fn line(level: &str, caller: &str, message: &str, of_etcd: Option<&str>) -> String {
    let ts = format!("{:.6}", Timestamp::now());
    let msg = of_etcd.unwrap_or(message);
    let line = Line { level, ts, caller, msg, detail: of_etcd.and(Some(message)) };
    let json = serde_json::to_string(&line).expect("it has only text");
    format!("{}\n", escape_controls(&json))
}

#[cfg(test)]
mod tests {
    use super::line;
    use crate::logger::etcd_messages;
    use driftless::{NodeId, Report};
    use serde_json::Value;

    #[test]
    fn text_of_users_stays_in_its_field() {
        let text = "a\"},\n{\"level\":\"fatal\" \u{1b}[2J \u{202e}\\";
        let line = line("warn", "a.rs:1", text, None);
        assert!(line.starts_with(r#"{"level":"warn","ts":""#) && line.is_ascii(), "{line}");
        assert_eq!(line.lines().count(), 1);
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap()["msg"], text);
    }

    #[test]
    fn reports_of_the_node_get_the_messages_of_etcd() {
        let report = Report::PeerReached { peer: NodeId(2) };
        let text = report.to_string();
        let line = line("info", "", &text, etcd_messages::of_report(&report));
        let object: Value = serde_json::from_str(&line).unwrap();
        assert_eq!(object["msg"], "peer became active");
        assert_eq!(object["detail"], text);
    }
}
