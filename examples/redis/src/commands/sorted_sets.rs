//! Commands for sorted sets, by score and by rank.

use super::keys::{Scan, cursor, scanned};
use super::{is, keyword};
use crate::number::{self, NOT_POSITIVE, double, integer};
use crate::reply::{Error, Reply, Result, SYNTAX, format_double};
use crate::store::{Members, SortedSet, View, Work, Writer};
use bytes::Bytes;
use std::ops::RangeInclusive;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum By {
    Rank,
    Score,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Order {
    Up,
    Down,
}

impl Order {
    /// The members in this order. Each one that is visited counts as work.
    fn walk<'a>(self, members: Members<'a>, work: &'a Work) -> Members<'a> {
        let members = members.inspect(|_| work.add(1));
        if self == Self::Up { Box::new(members) } else { Box::new(members.rev()) }
    }
}

/// A part of a sorted set.
enum Range {
    /// The first and the last rank. Negative ones count from the end.
    Ranks(i64, i64),
    Scores(RangeInclusive<f64>),
}

impl Range {
    fn parse(by: By, first: &[u8], last: &[u8]) -> Result<Self> {
        if by == By::Rank {
            return Ok(Self::Ranks(integer(first)?, integer(last)?));
        }
        // Nothing is beyond an infinity, and a range with NaN is empty.
        let bound = |text: &[u8], next: fn(f64) -> f64| match text.strip_prefix(b"(") {
            None => double(text),
            Some(text) => double(text).map(|score| {
                if next(score).to_bits() == score.to_bits() { f64::NAN } else { next(score) }
            }),
        };
        match (bound(first, f64::next_up), bound(last, f64::next_down)) {
            (Ok(first), Ok(last)) => Ok(Self::Scores(first..=last)),
            _ => Err(Error::new("ERR min or max is not a float")),
        }
    }

    fn members<'a>(self, set: &'a SortedSet, order: Order, work: &'a Work) -> Members<'a> {
        let (first, last) = match self {
            Self::Scores(scores) => return order.walk(set.between(scores), work),
            Self::Ranks(first, last) => (first, last),
        };
        let length = set.len() as i64;
        let resolve = |rank: i64| if rank < 0 { length + rank } else { rank };
        let from = resolve(first).clamp(0, length);
        let until = resolve(last).saturating_add(1).clamp(from, length);
        let (all, count) = (order.walk(set.members(), work), (until - from) as usize);
        // The walk begins at the nearer end.
        if from <= length - until {
            Box::new(all.skip(from as usize).take(count).collect::<Vec<_>>().into_iter())
        } else {
            let found: Vec<_> = all.rev().skip((length - until) as usize).take(count).collect();
            Box::new(found.into_iter().rev())
        }
    }
}

fn with_scores<'a>(members: impl Iterator<Item = (&'a Bytes, f64)>) -> Vec<Reply> {
    members.flat_map(|(member, score)| [member.into(), Reply::Double(score)]).collect()
}

/// `ZADD`, and `ZINCRBY`, which is the same with `INCR`.
pub(super) fn add(writer: &mut Writer, arguments: &[Bytes], mut increments: bool) -> Result {
    let [mut nx, mut xx, mut gt, mut lt, mut counts_changes] = [false; 5];
    let mut rest = &arguments[1..];
    while let [option, after @ ..] = rest {
        match keyword(option).as_str() {
            "nx" => nx = true,
            "xx" => xx = true,
            "gt" => gt = true,
            "lt" => lt = true,
            "ch" => counts_changes = true,
            "incr" => increments = true,
            _ => break,
        }
        rest = after;
    }
    let (pairs @ [_, ..], []) = rest.as_chunks::<2>() else { return Err(SYNTAX) };
    if nx && xx {
        return Err(Error::new("ERR XX and NX options at the same time are not compatible"));
    }
    if u8::from(nx) + u8::from(gt) + u8::from(lt) > 1 {
        return Err(Error::new(
            "ERR GT, LT, and/or NX options at the same time are not compatible",
        ));
    }
    if increments && pairs.len() > 1 {
        return Err(Error::new("ERR INCR option supports a single increment-element pair"));
    }
    let scores = pairs.iter().map(|[score, _]| double(score)).collect::<Result<Vec<f64>>>()?;
    writer.change(&arguments[0], |set: &mut SortedSet| {
        let (mut added, mut changed, mut last) = (0usize, 0usize, None);
        for ([_, member], score) in pairs.iter().zip(scores) {
            let old = set.scores().get(member).copied();
            if if old.is_some() { nx } else { xx } {
                continue;
            }
            let new = old.filter(|_| increments).map_or(score, |old| old + score);
            if new.is_nan() {
                return Err(Error::new("ERR resulting score is not a number (NaN)"));
            }
            if old.is_some_and(|old| (gt && new <= old) || (lt && new >= old)) {
                continue;
            }
            if old != Some(new) {
                set.insert(member, new);
                added += usize::from(old.is_none());
                changed += 1;
            }
            last = Some(Reply::Double(new));
        }
        let count = if counts_changes { changed } else { added };
        Ok((if increments { last.into() } else { count.into() }, changed > 0))
    })
}

pub(super) fn remove(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    remove_members(writer, &arguments[0], &arguments[1..])
}

fn remove_members(writer: &mut Writer, key: &Bytes, members: &[Bytes]) -> Result {
    writer.change(key, |set: &mut SortedSet| {
        let count = members.iter().filter(|member| set.remove(member)).count();
        Ok((count.into(), count > 0))
    })
}

pub(super) fn remove_range(writer: &mut Writer, arguments: &[Bytes], by: By) -> Result {
    let range = Range::parse(by, &arguments[1], &arguments[2])?;
    let Some(set) = writer.view().get(&arguments[0])? else { return Ok(Reply::Integer(0)) };
    let members = range.members(set, Order::Up, writer.work).map(|(member, _)| member.clone());
    let members: Vec<Bytes> = members.collect();
    remove_members(writer, &arguments[0], &members)
}

pub(super) fn pop(writer: &mut Writer, arguments: &[Bytes], order: Order) -> Result {
    let count = match arguments {
        [_] => 1,
        [_, count] => number::count(count, 0, NOT_POSITIVE)?,
        _ => return Err(SYNTAX),
    };
    let set = writer.view().get::<SortedSet>(&arguments[0])?;
    let popped =
        || set.into_iter().flat_map(|set| order.walk(set.members(), writer.work)).take(count);
    let members: Vec<Bytes> = popped().map(|(member, _)| member.clone()).collect();
    let replies = with_scores(popped());
    remove_members(writer, &arguments[0], &members)?;
    Ok(if arguments.len() == 1 { Reply::Array(replies) } else { Reply::Pairs(replies) })
}

pub(super) fn length(view: View, arguments: &[Bytes]) -> Result {
    Ok(view.get(&arguments[0])?.map_or(0, SortedSet::len).into())
}

pub(super) fn scores(view: View, arguments: &[Bytes]) -> Result<Vec<Reply>> {
    let set = view.get::<SortedSet>(&arguments[0])?;
    let score = |member| Some(Reply::Double(*set?.scores().get(member)?));
    Ok(arguments[1..].iter().map(|member| score(member).into()).collect())
}

pub(super) fn count(view: View, arguments: &[Bytes]) -> Result {
    let range = Range::parse(By::Score, &arguments[1], &arguments[2])?;
    let set = view.get(&arguments[0])?;
    Ok(set.map_or(0, |set| range.members(set, Order::Up, view.work).count()).into())
}

pub(super) fn rank(view: View, arguments: &[Bytes], order: Order, command: &str) -> Result {
    let has_score = match &arguments[2..] {
        [] => false,
        [option] if is(option, "withscore") => true,
        [_] => return Err(SYNTAX),
        _ => return Err(Error::arity(command)),
    };
    let found = view.get::<SortedSet>(&arguments[0])?.and_then(|set| {
        let score = *set.scores().get(&arguments[1])?;
        let mut members = order.walk(set.members(), view.work);
        Some((members.position(|(member, _)| *member == arguments[1])?, score))
    });
    Ok(match found {
        Some((rank, score)) if has_score => Reply::Array(vec![rank.into(), Reply::Double(score)]),
        None if has_score => Reply::NullArray,
        _ => found.map(|(rank, _)| rank).into(),
    })
}

/// `ZRANGE`, and the older commands, whose names say `by` what and in which order.
pub(super) fn range(view: View, arguments: &[Bytes], fixed: Option<(By, Order)>) -> Result {
    let (mut by, mut order) = fixed.unzip();
    let (mut has_scores, mut offset, mut limit) = (false, 0, -1);
    let mut options = &arguments[3..];
    while let [option, rest @ ..] = options {
        options = rest;
        match (keyword(option).as_str(), rest) {
            ("withscores", _) => has_scores = true,
            ("limit", [first, count, rest @ ..]) => {
                (offset, limit, options) = (integer(first)?, integer(count)?, rest);
            }
            ("rev", _) if order.is_none() => order = Some(Order::Down),
            ("byscore", _) if by.is_none() => by = Some(By::Score),
            _ => return Err(SYNTAX),
        }
    }
    let range = match (by.unwrap_or(By::Rank), order) {
        (By::Rank, _) if limit != -1 => {
            return Err(Error::new(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            ));
        }
        (By::Rank, _) => {
            offset = 0;
            Range::parse(By::Rank, &arguments[1], &arguments[2])?
        }
        (By::Score, Some(Order::Down)) => Range::parse(By::Score, &arguments[2], &arguments[1])?,
        (By::Score, _) => Range::parse(By::Score, &arguments[1], &arguments[2])?,
    };
    let Some(set) = view.get(&arguments[0])? else { return Ok(Reply::Array(Vec::new())) };
    // A negative offset skips all members, and a negative limit takes all.
    let members = range.members(set, order.unwrap_or(Order::Up), view.work);
    let members = members.skip(offset as usize).take(limit as usize);
    Ok(if has_scores {
        Reply::Pairs(with_scores(members))
    } else {
        members.map(|it| it.0).collect()
    })
}

pub(super) fn scan(view: View, arguments: &[Bytes]) -> Result {
    let cursor = cursor(&arguments[1])?;
    let Some(set) = view.get::<SortedSet>(&arguments[0])? else {
        return Ok(scanned(0, Vec::new()));
    };
    let scan = Scan::parse(cursor, &arguments[2..], "zscan")?;
    Ok(scan.run(set.scores(), view.work, |member, score, found| {
        found.extend([member.into(), Reply::string(format_double(*score))]);
    }))
}
