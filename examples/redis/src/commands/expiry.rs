//! Commands for deadlines.
//!
//! A Unix time is converted once, by the leader's wall clock, to the time that is left. The key
//! expires after that time, or when a leader's wall clock has passed the Unix time.

use super::keyword;
use crate::number::integer;
use crate::reply::{Error, Reply, Result};
use crate::store::{Deadline, Writer};
use bytes::Bytes;

/// The meaning of a number that a client sends or gets.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Unit {
    Seconds,
    Milliseconds,
    UnixSeconds,
    UnixMilliseconds,
}

impl Unit {
    fn is_unix(self) -> bool {
        matches!(self, Self::UnixSeconds | Self::UnixMilliseconds)
    }

    fn milliseconds(self) -> i64 {
        if matches!(self, Self::Seconds | Self::UnixSeconds) { 1000 } else { 1 }
    }

    fn deadline(self, time: i64, now: Deadline) -> Option<Deadline> {
        let since_ms = if self.is_unix() { 0 } else { now.unix_ms };
        let unix_ms = time.checked_mul(self.milliseconds())?.checked_add(since_ms)?;
        let elapsed_ms = unix_ms.saturating_sub(now.unix_ms).saturating_add(now.elapsed_ms);
        Some(Deadline { elapsed_ms, unix_ms, is_unix: self.is_unix() })
    }

    /// The deadline for a command that also sets or gets a string. Its time must be positive.
    pub(super) fn positive_deadline(
        self,
        text: &[u8],
        now: Deadline,
        command: &str,
    ) -> Result<Deadline> {
        let time = integer(text)?;
        self.deadline(time, now).filter(|_| time > 0).ok_or_else(|| invalid_time(command))
    }
}

fn invalid_time(command: &str) -> Error {
    format!("ERR invalid expire time in '{command}' command").into()
}

pub(super) fn expire(
    writer: &mut Writer,
    arguments: &[Bytes],
    unit: Unit,
    command: &str,
) -> Result {
    let [mut nx, mut xx, mut gt, mut lt] = [false; 4];
    for option in &arguments[2..] {
        match keyword(option).as_str() {
            "nx" => nx = true,
            "xx" => xx = true,
            "gt" => gt = true,
            "lt" => lt = true,
            _ => return Err(Error::quoting("ERR Unsupported option ", option, "")),
        }
    }
    if nx && (xx || gt || lt) {
        return Err(Error::new(
            "ERR NX and XX, GT or LT options at the same time are not compatible",
        ));
    }
    if gt && lt {
        return Err(Error::new("ERR GT and LT options at the same time are not compatible"));
    }
    let new = unit.deadline(integer(&arguments[1])?, writer.now());
    let new = new.ok_or_else(|| invalid_time(command))?;
    let time = |at: Deadline| if unit.is_unix() { at.unix_ms } else { at.elapsed_ms };
    let is_set =
        writer.view().keys().get(&arguments[0]).is_some_and(|entry| match entry.deadline() {
            None => !xx && !gt,
            Some(old) => !nx && (!gt || time(new) > time(old)) && (!lt || time(new) < time(old)),
        });
    if is_set {
        writer.set_deadline(&arguments[0], Some(new));
    }
    Ok(is_set.into())
}

pub(super) fn persist(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let entry = writer.view().keys().get(&arguments[0]);
    let has_deadline = entry.is_some_and(|entry| entry.deadline().is_some());
    if has_deadline {
        writer.set_deadline(&arguments[0], None);
    }
    Ok(has_deadline.into())
}

/// The deadline of a key, rounded to the unit. -1 if it has none, and -2 if there is no such key.
pub(super) fn time_of(writer: &Writer, arguments: &[Bytes], unit: Unit) -> Reply {
    let Some(entry) = writer.view().keys().get(&arguments[0]) else { return Reply::Integer(-2) };
    let Some(deadline) = entry.deadline() else { return Reply::Integer(-1) };
    let now = writer.now();
    let by_wall_clock = if deadline.is_unix { deadline.unix_ms - now.unix_ms } else { i64::MAX };
    let left_ms = (deadline.elapsed_ms - now.elapsed_ms).min(by_wall_clock).max(0);
    let time_ms = if unit.is_unix() { deadline.unix_ms } else { left_ms };
    Reply::Integer(time_ms.saturating_add(unit.milliseconds() / 2) / unit.milliseconds())
}

pub(super) fn time(writer: &Writer) -> Reply {
    let now = writer.since_epoch();
    let parts = [now.as_secs(), now.subsec_micros().into()];
    parts.into_iter().map(|part| Reply::string(part.to_string())).collect()
}
