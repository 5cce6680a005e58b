//! Commands for sets.

use super::is;
use super::keys::{Scan, cursor, scanned};
use crate::number::{self, NO_KEYS, NOT_POSITIVE, integer};
use crate::reply::{Error, Reply, Result, SYNTAX};
use crate::store::{Set, Value, View, Writer};
use bytes::Bytes;
use std::collections::BTreeSet;

/// The most members that `SRANDMEMBER` repeats.
const SAMPLES_MAX: u64 = 100_000;
/// The work to find a member, without its bytes.
const LOOKUP_INSTRUCTIONS: usize = 20;

static EMPTY: Set = Set::new();

fn get<'a>(view: View<'a>, key: &Bytes) -> Result<&'a Set> {
    Ok(view.get(key)?.unwrap_or(&EMPTY))
}

fn names(set: &Set) -> impl Iterator<Item = &Bytes> {
    set.iter().map(|(member, ())| member)
}

pub(super) fn add(writer: &mut Writer, key: &Bytes, members: &[Bytes]) -> Result {
    writer.change(key, |set: &mut Set| {
        let count = members.iter().filter(|member| set.insert(member, ()).is_none()).count();
        Ok((count.into(), count > 0))
    })
}

pub(super) fn remove(writer: &mut Writer, key: &Bytes, members: &[Bytes]) -> Result {
    writer.change(key, |set: &mut Set| {
        let count = members.iter().filter_map(|member| set.remove(member)).count();
        Ok((count.into(), count > 0))
    })
}

pub(super) fn members(view: View, arguments: &[Bytes]) -> Result {
    Ok(Reply::Set(names(get(view, &arguments[0])?).map(Reply::from).collect()))
}

pub(super) fn contains(view: View, arguments: &[Bytes]) -> Result<Vec<Reply>> {
    let set = get(view, &arguments[0])?;
    Ok(arguments[1..].iter().map(|member| set.get(member).is_some().into()).collect())
}

pub(super) fn move_member(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let (key, target, member) = (&arguments[0], &arguments[1], &arguments[2..]);
    let Some(set) = writer.view().get::<Set>(key)? else { return Ok(false.into()) };
    let is_member = set.get(&member[0]).is_some();
    get(writer.view(), target)?;
    if is_member && key != target {
        remove(writer, key, member)?;
        add(writer, target, member)?;
    }
    Ok(is_member.into())
}

pub(super) fn scan(view: View, arguments: &[Bytes]) -> Result {
    let cursor = cursor(&arguments[1])?;
    let Some(set) = view.get::<Set>(&arguments[0])? else { return Ok(scanned(0, Vec::new())) };
    let scan = Scan::parse(cursor, &arguments[2..], "sscan")?;
    Ok(scan.run(set, view.work, |member, (), found| found.push(member.into())))
}

/// Up to `count` different members, from a random place on.
fn draw(writer: &mut Writer, key: &Bytes, count: usize) -> Result<Vec<Bytes>> {
    let random = writer.context.random();
    Ok(get(writer.view(), key)?.rotated(random).take(count).cloned().collect())
}

pub(super) fn pop(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let count = match arguments {
        [_] => None,
        [_, count] => Some(number::count(count, 0, NOT_POSITIVE)?),
        _ => return Err(SYNTAX),
    };
    let members = draw(writer, &arguments[0], count.unwrap_or(1))?;
    remove(writer, &arguments[0], &members)?;
    let mut replies = members.iter().map(Reply::from);
    Ok(if count.is_some() { Reply::Set(replies.collect()) } else { replies.next().into() })
}

/// `SRANDMEMBER`. With a negative count, members may be repeated.
pub(super) fn sample(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let (key, count) = match arguments {
        [key] => return Ok(draw(writer, key, 1)?.first().into()),
        [key, count] => (key, integer(count)?),
        _ => return Err(SYNTAX),
    };
    match usize::try_from(count) {
        Ok(count) => Ok(draw(writer, key, count)?.iter().collect()),
        Err(_) if count.unsigned_abs() > SAMPLES_MAX => {
            Err(format!("ERR the count is below -{SAMPLES_MAX}").into())
        }
        Err(_) => {
            let randoms: Vec<u64> = (count..0).map(|_| writer.context.random()).collect();
            writer.work.add(randoms.len() * LOOKUP_INSTRUCTIONS);
            let set = get(writer.view(), key)?;
            Ok(randoms.into_iter().filter_map(|random| set.rotated(random).next()).collect())
        }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Combination {
    Difference,
    Intersection,
    Union,
}

impl Combination {
    /// Visits each member of the sets at most about once, however often their keys are repeated.
    fn members<'a>(self, view: View<'a>, keys: &[Bytes]) -> Result<BTreeSet<&'a Bytes>> {
        let first = get(view, &keys[0])?;
        let others = keys[1..].iter().collect::<BTreeSet<_>>().into_iter();
        let others = others.map(|key| get(view, key)).collect::<Result<Vec<_>>>()?;
        let charge = |member: &Bytes| view.work.add(LOOKUP_INSTRUCTIONS + member.len() / 8);
        let visit = |set| names(set).inspect(|member| charge(member));
        let has = |set: &Set, member| {
            charge(member);
            set.get(member).is_some()
        };
        let all = || others.iter().copied().chain([first]);
        Ok(match self {
            Self::Union => all().flat_map(visit).collect(),
            Self::Intersection => {
                let smallest = all().min_by_key(|set| set.len()).unwrap_or(first);
                visit(smallest).filter(|member| all().all(|set| has(set, member))).collect()
            }
            Self::Difference => {
                let mut left: BTreeSet<_> = visit(first).collect();
                for set in others {
                    if set.len() < left.len() {
                        visit(set).for_each(|member| _ = left.remove(member));
                    } else {
                        left.retain(|member| !has(set, member));
                    }
                }
                left
            }
        })
    }

    pub(super) fn reply(self, view: View, keys: &[Bytes]) -> Result {
        Ok(Reply::Set(self.members(view, keys)?.into_iter().map(Reply::from).collect()))
    }

    pub(super) fn store(self, writer: &mut Writer, arguments: &[Bytes]) -> Result {
        let mut set = Set::new();
        self.members(writer.view(), &arguments[1..])?.iter().for_each(|it| _ = set.insert(it, ()));
        let count = set.len();
        if count == 0 {
            writer.remove(&arguments[0]);
        } else {
            writer.set(&arguments[0], Value::Set(set), None);
        }
        Ok(count.into())
    }
}

/// `SINTERCARD`.
pub(super) fn count_common(view: View, arguments: &[Bytes]) -> Result {
    let parts = arguments[1..].split_at_checked(number::count(&arguments[0], 1, NO_KEYS)?);
    let (keys, options) =
        parts.ok_or(Error::new("ERR Number of keys can't be greater than number of args"))?;
    let limit = options.chunks(2).try_fold(0, |_, option| match option {
        [name, limit] if is(name, "limit") => {
            number::count(limit, 0, "ERR LIMIT can't be negative")
        }
        _ => Err(SYNTAX),
    })?;
    let count = Combination::Intersection.members(view, keys)?.len();
    Ok(if limit == 0 { count } else { count.min(limit) }.into())
}
