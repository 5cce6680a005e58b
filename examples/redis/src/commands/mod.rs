//! The table of the commands that transactions and scripts can run.
//!
//! A command gets its arguments without its name, and in a number that the table allows. It checks them
//! in the order in which Redis does, so that the same error comes first.

#![expect(clippy::unnecessary_wraps, reason = "the functions of the table have one signature")]

pub(crate) mod batch;
mod expiry;
mod hashes;
pub(crate) mod keys;
pub(crate) mod lists;
mod lua;
mod scripts;
mod sets;
mod sorted_sets;
mod strings;

use crate::number::integer;
use crate::reply::{Error, Reply, Result};
use crate::store::{List, Set, View, Writer};
use Run::{Add, Alone, Ask, Blocking, Delete, Read, Script};
use bytes::Bytes;
use expiry::Unit::{Milliseconds, Seconds, UnixMilliseconds, UnixSeconds};
use lists::End::{Left, Right};
use lists::Pop;
use sets::Combination::{Difference, Intersection, Union};
use sorted_sets::{By, Order};
use std::collections::BTreeMap;
use std::sync::LazyLock;

type Write = fn(&mut Writer, &[Bytes]) -> Result;

/// The requirements of a command, and its function.
#[derive(Clone, Copy)]
pub(crate) enum Run {
    /// Nothing of the store.
    Alone(fn(&[Bytes]) -> Result),
    Read(fn(View, &[Bytes]) -> Result),
    /// It only reads, but needs the time, which only entries of the log have.
    Ask(Write),
    /// It is accepted while disks are full.
    Delete(Write),
    Add(Write),
    /// Outside of transactions and scripts, its connection repeats it when there is a list.
    Blocking(fn(&[Bytes]) -> Result<Pop>),
    /// Scripts cannot call it.
    Script(Write),
}

/// A name, the number of words with the name (negative: at least so many), and what to run.
pub(crate) type Row<R> = (&'static str, i8, R);

/// The commands by the version of the store that has added them.
const TABLES: [&[Row<Run>]; 2] = [SINCE_0, SINCE_1];

const SINCE_0: &[Row<Run>] = &[
    ("echo", 2, Alone(|arguments| Ok((&arguments[0]).into()))),
    ("ping", -1, Alone(ping)),
    // In a transaction or a script. The connection handles these two elsewhere.
    ("select", 2, Ask(keys::select)),
    ("unwatch", 1, Alone(|_| Ok(Reply::OK))),
    ("dbsize", 1, Read(|view, _| Ok(view.keys().len().into()))),
    ("del", -2, Delete(keys::delete)),
    ("exists", -2, Read(keys::exists)),
    ("flushall", -1, Delete(keys::flush_all)),
    ("flushdb", -1, Delete(keys::flush)),
    ("keys", 2, Read(keys::keys)),
    ("rename", 3, Add(|writer, arguments| keys::rename(writer, arguments, true))),
    ("renamenx", 3, Add(|writer, arguments| keys::rename(writer, arguments, false))),
    ("scan", -2, Read(keys::scan)),
    ("touch", -2, Read(keys::exists)),
    ("type", 2, Read(keys::type_of)),
    ("unlink", -2, Delete(keys::delete)),
    ("expire", -3, Delete(|w, a| expiry::expire(w, a, Seconds, "expire"))),
    ("expireat", -3, Delete(|w, a| expiry::expire(w, a, UnixSeconds, "expireat"))),
    ("expiretime", 2, Ask(|w, a| Ok(expiry::time_of(w, a, UnixSeconds)))),
    ("persist", 2, Delete(expiry::persist)),
    ("pexpire", -3, Delete(|w, a| expiry::expire(w, a, Milliseconds, "pexpire"))),
    ("pexpireat", -3, Delete(|w, a| expiry::expire(w, a, UnixMilliseconds, "pexpireat"))),
    ("pexpiretime", 2, Ask(|w, a| Ok(expiry::time_of(w, a, UnixMilliseconds)))),
    ("pttl", 2, Ask(|w, a| Ok(expiry::time_of(w, a, Milliseconds)))),
    ("time", 1, Ask(|writer, _| Ok(expiry::time(writer)))),
    ("ttl", 2, Ask(|w, a| Ok(expiry::time_of(w, a, Seconds)))),
    ("append", 3, Add(strings::append)),
    ("decr", 2, Add(|w, a| strings::increment(w, &a[0], -1))),
    ("decrby", 3, Add(strings::decrement_by)),
    ("get", 2, Read(|view, a| Ok(view.get::<Bytes>(&a[0])?.into()))),
    ("getdel", 2, Delete(strings::get_and_delete)),
    ("getex", -2, Delete(strings::get_and_expire)),
    ("getrange", 4, Read(strings::get_range)),
    ("getset", 3, Add(strings::get_and_set)),
    ("incr", 2, Add(|w, a| strings::increment(w, &a[0], 1))),
    ("incrby", 3, Add(|w, a| strings::increment(w, &a[0], integer(&a[1])?))),
    ("incrbyfloat", 3, Add(strings::increment_by_float)),
    ("mget", -2, Read(|view, a| Ok(a.iter().map(|key| view.get::<Bytes>(key).ok()?).collect()))),
    ("mset", -3, Add(strings::set_many)),
    ("msetnx", -3, Add(|w, a| strings::set_missing(w, a, "msetnx"))),
    ("psetex", 4, Add(|w, a| strings::set_expiring(w, a, Milliseconds, "psetex"))),
    ("set", -3, Add(strings::set)),
    ("setex", 4, Add(|w, a| strings::set_expiring(w, a, Seconds, "setex"))),
    ("setnx", 3, Add(|w, a| strings::set_missing(w, a, "setnx"))),
    ("setrange", 4, Add(strings::set_range)),
    ("strlen", 2, Read(|view, a| Ok(view.get(&a[0])?.map_or(0, Bytes::len).into()))),
    ("hdel", -3, Delete(hashes::delete)),
    ("hexists", 3, Read(|view, a| Ok(hashes::field(view, a)?.is_some().into()))),
    ("hget", 3, Read(|view, a| Ok(hashes::field(view, a)?.into()))),
    ("hgetall", 2, Read(hashes::get_all)),
    ("hincrby", 4, Add(hashes::increment)),
    ("hincrbyfloat", 4, Add(hashes::increment_by_float)),
    ("hkeys", 2, Read(|view, a| Ok(hashes::fields(view, a)?.map(|field| field.0).collect()))),
    ("hlen", 2, Read(hashes::length)),
    ("hmget", -3, Read(hashes::get_many)),
    ("hmset", -4, Add(|w, a| hashes::set(w, a, "hmset").and(Ok(Reply::OK)))),
    ("hscan", -3, Read(hashes::scan)),
    ("hset", -4, Add(|w, a| hashes::set(w, a, "hset"))),
    ("hsetnx", 4, Add(hashes::set_missing)),
    ("hstrlen", 3, Read(|view, a| Ok(hashes::field(view, a)?.map_or(0, Bytes::len).into()))),
    ("hvals", 2, Read(|view, a| Ok(hashes::fields(view, a)?.map(|field| field.1).collect()))),
    ("zadd", -4, Add(|w, a| sorted_sets::add(w, a, false))),
    ("zcard", 2, Read(sorted_sets::length)),
    ("zcount", 4, Read(sorted_sets::count)),
    ("zincrby", 4, Add(|w, a| sorted_sets::add(w, a, true))),
    ("zmscore", -3, Read(|view, a| sorted_sets::scores(view, a).map(Reply::Array))),
    ("zpopmax", -2, Delete(|w, a| sorted_sets::pop(w, a, Order::Down))),
    ("zpopmin", -2, Delete(|w, a| sorted_sets::pop(w, a, Order::Up))),
    ("zrange", -4, Read(|view, a| sorted_sets::range(view, a, None))),
    ("zrangebyscore", -4, Read(|v, a| sorted_sets::range(v, a, Some((By::Score, Order::Up))))),
    ("zrank", -3, Read(|view, a| sorted_sets::rank(view, a, Order::Up, "zrank"))),
    ("zrem", -3, Delete(sorted_sets::remove)),
    ("zremrangebyrank", 4, Delete(|w, a| sorted_sets::remove_range(w, a, By::Rank))),
    ("zremrangebyscore", 4, Delete(|w, a| sorted_sets::remove_range(w, a, By::Score))),
    ("zrevrange", -4, Read(|v, a| sorted_sets::range(v, a, Some((By::Rank, Order::Down))))),
    ("zrevrangebyscore", -4, Read(|v, a| sorted_sets::range(v, a, Some((By::Score, Order::Down))))),
    ("zrevrank", -3, Read(|view, a| sorted_sets::rank(view, a, Order::Down, "zrevrank"))),
    ("zscan", -3, Read(sorted_sets::scan)),
    ("zscore", 3, Read(|view, a| Ok(sorted_sets::scores(view, a)?.pop().into()))),
    ("eval", -3, Script(|w, a| scripts::evaluate(w, a, false))),
    ("eval_ro", -3, Script(|w, a| scripts::evaluate(w, a, true))),
    ("evalsha", -3, Script(|w, a| scripts::evaluate_known(w, a, false))),
    ("evalsha_ro", -3, Script(|w, a| scripts::evaluate_known(w, a, true))),
    ("script", -2, Script(scripts::script)),
];

const SINCE_1: &[Row<Run>] = &[
    ("move", 3, Add(keys::move_to)),
    ("publish", 3, Add(publish)),
    ("blmove", 6, Blocking(|a| Pop::moving(a, None)?.with_timeout(&a[4]))),
    ("blmpop", -5, Blocking(|a| Pop::counted(&a[1..])?.with_timeout(&a[0]))),
    ("blpop", -3, Blocking(|a| Pop::first_of(a, Left))),
    ("brpop", -3, Blocking(|a| Pop::first_of(a, Right))),
    ("brpoplpush", 4, Blocking(|a| Pop::moving(a, Some((Right, Left)))?.with_timeout(&a[2]))),
    ("lindex", 3, Read(lists::element)),
    ("linsert", 5, Add(lists::insert)),
    ("llen", 2, Read(|view, a| Ok(view.get(&a[0])?.map_or(0, List::len).into()))),
    ("lmove", 5, Delete(|w, a| Pop::moving(a, None)?.run(w))),
    ("lmpop", -4, Delete(|w, a| Pop::counted(a)?.run(w))),
    ("lpop", -2, Delete(|w, a| lists::pop(w, a, Left, "lpop"))),
    ("lpos", -3, Read(lists::positions)),
    ("lpush", -3, Add(|w, a| lists::push(w, a, Left, true))),
    ("lpushx", -3, Add(|w, a| lists::push(w, a, Left, false))),
    ("lrange", 4, Read(lists::range)),
    ("lrem", 4, Delete(lists::remove)),
    ("lset", 4, Add(lists::set)),
    ("ltrim", 4, Delete(lists::trim)),
    ("rpop", -2, Delete(|w, a| lists::pop(w, a, Right, "rpop"))),
    ("rpoplpush", 3, Delete(|w, a| Pop::moving(a, Some((Right, Left)))?.run(w))),
    ("rpush", -3, Add(|w, a| lists::push(w, a, Right, true))),
    ("rpushx", -3, Add(|w, a| lists::push(w, a, Right, false))),
    ("sadd", -3, Add(|w, a| sets::add(w, &a[0], &a[1..]))),
    ("scard", 2, Read(|view, a| Ok(view.get(&a[0])?.map_or(0, Set::len).into()))),
    ("sdiff", -2, Read(|view, a| Difference.reply(view, a))),
    ("sdiffstore", -3, Add(|w, a| Difference.store(w, a))),
    ("sinter", -2, Read(|view, a| Intersection.reply(view, a))),
    ("sintercard", -3, Read(sets::count_common)),
    ("sinterstore", -3, Add(|w, a| Intersection.store(w, a))),
    ("sismember", 3, Read(|view, a| Ok(sets::contains(view, a)?.pop().into()))),
    ("smembers", 2, Read(sets::members)),
    ("smismember", -3, Read(|view, a| sets::contains(view, a).map(Reply::Array))),
    ("smove", 4, Delete(sets::move_member)),
    ("spop", -2, Delete(sets::pop)),
    ("srandmember", -2, Ask(sets::sample)),
    ("srem", -3, Delete(|w, a| sets::remove(w, &a[0], &a[1..]))),
    ("sscan", -3, Read(sets::scan)),
    ("sunion", -2, Read(|view, a| Union.reply(view, a))),
    ("sunionstore", -3, Add(|w, a| Union.store(w, a))),
];

pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    TABLES.into_iter().flatten().map(|row| row.0)
}

/// The row of a command, and the first version that has it.
pub(crate) fn row(name: &[u8]) -> Option<&'static (Row<Run>, u32)> {
    static ROWS: LazyLock<BTreeMap<u128, (Row<Run>, u32)>> = LazyLock::new(|| {
        let rows =
            (0..).zip(TABLES).flat_map(|(since, rows)| rows.iter().map(move |it| (*it, since)));
        rows.map(|found| (folded(found.0.0.as_bytes()), found)).collect()
    });
    ROWS.get(&folded(name)).filter(|(row, _)| is(name, row.0))
}

/// Finds the command of a request in a version, and checks the number of its arguments.
pub(crate) fn find(request: &[Bytes], version: u32) -> Result<Run> {
    let found = row(&request[0]).filter(|(_, since)| *since <= version);
    check_arity(&found.ok_or_else(|| unknown(request))?.0, request)
}

/// The beginning of a name in lower case, as one number.
fn folded(name: &[u8]) -> u128 {
    name.iter().take(16).fold(0, |number, byte| number << 8 | u128::from(byte.to_ascii_lowercase()))
}

pub(crate) fn check_arity<R: Copy>(&(name, arity, run): &Row<R>, request: &[Bytes]) -> Result<R> {
    let words = usize::from(arity.unsigned_abs());
    let fits = request.len() == words || (arity < 0 && request.len() > words);
    if fits { Ok(run) } else { Err(Error::arity(name)) }
}

fn unknown(request: &[Bytes]) -> Error {
    let mut quoted = Vec::new();
    for argument in &request[1..] {
        let Some(room @ 1..) = 128usize.checked_sub(quoted.len()) else { break };
        quoted.extend([b"'", &argument[..argument.len().min(room)], b"' "].concat());
    }
    let after = if quoted.is_empty() { "'" } else { "', with args beginning with: " };
    let Error(beginning) = Error::quoting("ERR unknown command '", &request[0], after);
    Error([&beginning, &quoted[..]].concat().into())
}

pub(crate) fn unknown_subcommand(command: &str, subcommand: &[u8]) -> Error {
    Error::quoting("ERR unknown subcommand '", subcommand, &format!("'. Try {command} HELP."))
}

impl Run {
    pub(crate) fn needs_log(self) -> bool {
        !matches!(self, Alone(_) | Read(_))
    }

    pub(crate) fn write(self, writer: &mut Writer, arguments: &[Bytes]) -> Result {
        match self {
            Alone(run) => run(arguments),
            Read(run) => run(writer.view(), arguments),
            Ask(run) | Delete(run) | Add(run) | Script(run) => run(writer, arguments),
            Blocking(parse) => parse(arguments)?.run(writer),
        }
    }
}

/// Whether an argument is this keyword, in any case.
pub(crate) fn is(argument: &[u8], keyword: &str) -> bool {
    argument.eq_ignore_ascii_case(keyword.as_bytes())
}

/// An argument in lower case, to be matched against keywords.
pub(crate) fn keyword(argument: &[u8]) -> String {
    String::from_utf8_lossy(&argument[..argument.len().min(32)]).to_ascii_lowercase()
}

fn pairs<'a>(arguments: &'a [Bytes], command: &str) -> Result<&'a [[Bytes; 2]]> {
    match arguments.as_chunks() {
        (pairs, []) => Ok(pairs),
        _ => Err(Error::arity(command)),
    }
}

fn ping(arguments: &[Bytes]) -> Result {
    match arguments {
        [] => Ok(Reply::status("PONG")),
        [message] => Ok(message.into()),
        _ => Err(Error::arity("ping")),
    }
}

/// The store does not know the subscribers. Outside of scripts, the batch has their number.
fn publish(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    writer.publish(&arguments[0], &arguments[1]);
    Ok(Reply::Integer(0))
}
