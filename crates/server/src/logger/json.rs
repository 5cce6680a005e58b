//! Lines of the log as JSON objects, with etcd's fields and, for events that scripts wait for,
//! etcd's messages.

use driftless_api::escape::escape_controls;
use jiff::Timestamp;
use slog::{Drain, OwnedKVList, b, o, record};

pub(super) const PEER_ACTIVE: &str = "peer became active";
pub(super) const REMOVED: &str = "the member has been permanently removed from the cluster";

/// How our message begins, and etcd's message for the same event.
const ETCD_MESSAGES: [(&str, &str); 11] = [
    ("connected to member ", PEER_ACTIVE),
    ("lost the connection to member ", "peer became inactive (message send to peer failed)"),
    ("this member was removed ", REMOVED),
    ("saved a snapshot ", "saved snapshot to disk"),
    ("loaded the snapshot ", "restored snapshot"),
    ("sent a snapshot ", "sent database snapshot"),
    ("transferred leadership ", "leadership transfer finished"),
    ("received SIG", "received signal; shutting down"),
    ("slow request: ", "request stats"),
    ("apply request took too long", "apply request took too long"),
    ("stopped", "closed etcd server"),
];

/// etcd's message for the event that ours describes.
pub(super) fn message_of_etcd(message: &str) -> Option<&'static str> {
    // The library's messages begin with "member ID: ".
    let event = message.strip_prefix("member ").and_then(|rest| rest.split_once(": "));
    let event = event.map_or(message, |(_, event)| event);
    ETCD_MESSAGES.iter().find(|(ours, _)| event.starts_with(ours)).map(|(_, of_etcd)| *of_etcd)
}

/// One line. If `msg` is etcd's message, `detail` is ours.
pub(super) fn line(level: &str, caller: &str, message: &str) -> String {
    let time = format!("{:.6}", Timestamp::now());
    let mut bytes = Vec::new();
    let drain = slog_json::Json::new(&mut bytes).set_newlines(false).build();
    let write = |fields: slog::BorrowedKV<'_>| {
        // The level of this record is not written. Writing to memory cannot fail.
        let _ = drain.log(
            &record!(slog::Level::Info, "", &format_args!(""), fields),
            &OwnedKVList::from(o!()),
        );
    };
    // slog writes the last field first.
    match message_of_etcd(message) {
        Some(msg) => write(b!(
            "detail" => message, "msg" => msg, "caller" => caller, "ts" => &time, "level" => level
        )),
        None => write(b!("msg" => message, "caller" => caller, "ts" => &time, "level" => level)),
    }
    drop(drain);
    format!("{}\n", escape_controls(&String::from_utf8_lossy(&bytes)))
}

#[cfg(test)]
mod tests {
    use super::line;
    use driftless::{NodeId, Report};
    use serde_json::Value;

    #[test]
    fn text_of_users_stays_in_its_field() {
        let text = "a\"},\n{\"level\":\"fatal\" \u{1b}[2J \u{202e}\\";
        let line = line("warn", "a.rs:1", text);
        assert!(line.starts_with(r#"{"level":"warn","ts":""#) && line.is_ascii(), "{line}");
        assert_eq!(line.lines().count(), 1);
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap()["msg"], text);
    }

    #[test]
    fn reports_of_the_node_get_the_messages_of_etcd() {
        let text = format!("member 1: {}", Report::PeerReached { peer: NodeId(2) });
        let object: Value = serde_json::from_str(&line("info", "", &text)).unwrap();
        assert_eq!(object["msg"], "peer became active");
        assert_eq!(object["detail"], text);
    }
}
