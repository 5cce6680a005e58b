//! Commands for lists.

use super::{is, keyword};
use crate::number::{self, NO_KEYS, NOT_POSITIVE, double, integer};
use crate::reply::{Error, Reply, Result, SYNTAX};
use crate::store::{List, View, Work, Writer, owned};
use bytes::Bytes;
use std::ops::Range;
use std::time::Duration;

#[derive(Clone, Copy)]
pub(super) enum End {
    Left,
    Right,
}

impl End {
    fn parse(text: &[u8]) -> Result<Self> {
        match keyword(text).as_str() {
            "left" => Ok(Self::Left),
            "right" => Ok(Self::Right),
            _ => Err(SYNTAX),
        }
    }

    fn push(self, list: &mut List, element: Bytes) {
        match self {
            Self::Left => list.push_front(element),
            Self::Right => list.push_back(element),
        }
    }

    fn pop(self, list: &mut List) -> Option<Bytes> {
        match self {
            Self::Left => list.pop_front(),
            Self::Right => list.pop_back(),
        }
    }

    /// Removes up to `count` elements. `None` if there is no list.
    fn take(self, writer: &mut Writer, key: &Bytes, count: usize) -> Result<Option<Vec<Bytes>>> {
        writer.change(key, |list: &mut List| {
            let exists = !list.is_empty();
            let taken = exists.then(|| (0..count).map_while(|_| self.pop(list)).collect());
            Ok((taken, exists && count > 0))
        })
    }
}

/// A command that takes elements from the first of its lists that exists.
pub(crate) struct Pop {
    pub(crate) keys: Vec<Bytes>,
    /// How long it may wait for one. `None`: without a limit.
    pub(crate) timeout: Option<Duration>,
    end: End,
    kind: PopKind,
}

enum PopKind {
    /// The reply has the key and one element.
    One,
    /// The reply has the key and up to so many elements.
    Many(usize),
    /// The element is added to this list.
    Move(Bytes, End),
}

impl Pop {
    /// `BLPOP` and `BRPOP`.
    pub(super) fn first_of(arguments: &[Bytes], end: End) -> Result<Self> {
        let (timeout, keys) = arguments.split_last().ok_or(SYNTAX)?;
        Self { keys: keys.to_vec(), timeout: None, end, kind: PopKind::One }.with_timeout(timeout)
    }

    /// `LMPOP`.
    pub(super) fn counted(arguments: &[Bytes]) -> Result<Self> {
        let keys = number::count(&arguments[0], 1, NO_KEYS)?;
        let Some((keys, [end, options @ ..])) = arguments[1..].split_at_checked(keys) else {
            return Err(SYNTAX);
        };
        let end = End::parse(end)?;
        let count = match options {
            [] => 1,
            [option, count, rest @ ..] if is(option, "count") => {
                let count = number::count(count, 1, "ERR count should be greater than 0")?;
                rest.is_empty().then_some(count).ok_or(SYNTAX)?
            }
            _ => return Err(SYNTAX),
        };
        Ok(Self { keys: keys.to_vec(), timeout: None, end, kind: PopKind::Many(count) })
    }

    /// `LMOVE`, and the older command, whose name has the `ends`.
    pub(super) fn moving(arguments: &[Bytes], ends: Option<(End, End)>) -> Result<Self> {
        let (end, to) = match ends {
            Some(ends) => ends,
            None => (End::parse(&arguments[2])?, End::parse(&arguments[3])?),
        };
        let kind = PopKind::Move(arguments[1].clone(), to);
        Ok(Self { keys: arguments[..1].to_vec(), timeout: None, end, kind })
    }

    pub(super) fn with_timeout(self, seconds: &[u8]) -> Result<Self> {
        let invalid = Error::new("ERR timeout is not a float or out of range");
        match (double(seconds).or(Err(invalid))? * 1e3).ceil() {
            ..0.0 => Err(Error::new("ERR timeout is negative")),
            9e18.. => Err(Error::new("ERR timeout is out of range")),
            ms => {
                Ok(Self { timeout: (ms > 0.0).then(|| Duration::from_millis(ms as u64)), ..self })
            }
        }
    }

    /// Runs the command without waiting.
    pub(super) fn run(self, writer: &mut Writer) -> Result {
        let mut lists =
            self.keys.iter().map(|key| Ok(writer.view().get::<List>(key)?.map(|_| key)));
        let Some(key) = lists.find_map(Result::transpose).transpose()? else {
            return Ok(if let PopKind::Move(..) = self.kind {
                Reply::Null
            } else {
                Reply::NullArray
            });
        };
        let popped = match self.kind {
            PopKind::One => pop(writer, std::slice::from_ref(key), self.end, "")?,
            PopKind::Many(count) => self.end.take(writer, key, count)?.iter().flatten().collect(),
            PopKind::Move(target, to) => return move_element(writer, key, self.end, &target, to),
        };
        Ok(Reply::Array(vec![key.into(), popped]))
    }
}

fn move_element(writer: &mut Writer, key: &Bytes, from: End, target: &Bytes, to: End) -> Result {
    writer.view().get::<List>(target)?;
    // A list that is its own target is never empty, and so keeps its deadline.
    let element = writer.change(key, |list: &mut List| {
        let element = from.pop(list).ok_or(SYNTAX)?;
        if key == target {
            to.push(list, element.clone());
        }
        Ok((element, true))
    })?;
    if key != target {
        writer.change(target, |list: &mut List| {
            to.push(list, element.clone());
            Ok(((), true))
        })?;
    }
    Ok(Reply::String(element))
}

pub(super) fn push(writer: &mut Writer, arguments: &[Bytes], end: End, creates: bool) -> Result {
    writer.change(&arguments[0], |list: &mut List| {
        let is_pushed = creates || !list.is_empty();
        if is_pushed {
            arguments[1..].iter().for_each(|element| end.push(list, owned(element)));
        }
        Ok((list.len().into(), is_pushed))
    })
}

pub(super) fn pop(writer: &mut Writer, arguments: &[Bytes], end: End, command: &str) -> Result {
    match arguments {
        [key] => Ok(end.take(writer, key, 1)?.iter().flatten().next().into()),
        [key, count] => {
            let taken = end.take(writer, key, number::count(count, 0, NOT_POSITIVE)?)?;
            Ok(taken.map_or(Reply::NullArray, |taken| taken.iter().collect()))
        }
        _ => Err(Error::arity(command)),
    }
}

/// The position for an index. A negative one counts from the end.
fn position(list: &List, index: i64) -> Option<usize> {
    usize::try_from(if index < 0 { list.len() as i64 + index } else { index }).ok()
}

fn positions_between(list: &List, first: i64, last: i64) -> Range<usize> {
    let from = position(list, first).unwrap_or(0).min(list.len());
    from..position(list, last).map_or(0, |last| last + 1).clamp(from, list.len())
}

pub(super) fn element(view: View, arguments: &[Bytes]) -> Result {
    let Some(list) = view.get::<List>(&arguments[0])? else { return Ok(Reply::Null) };
    Ok(position(list, integer(&arguments[1])?).and_then(|at| list.get(at)).into())
}

pub(super) fn set(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    writer.change(&arguments[0], |list: &mut List| {
        list.front().ok_or(Error::new("ERR no such key"))?;
        let element = position(list, integer(&arguments[1])?).and_then(|at| list.get_mut(at));
        *element.ok_or(Error::new("ERR index out of range"))? = owned(&arguments[2]);
        Ok((Reply::OK, true))
    })
}

pub(super) fn range(view: View, arguments: &[Bytes]) -> Result {
    let (first, last) = (integer(&arguments[1])?, integer(&arguments[2])?);
    let lists = view.get::<List>(&arguments[0])?.into_iter();
    Ok(lists.flat_map(|list| list.range(positions_between(list, first, last))).collect())
}

pub(super) fn trim(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let (first, last) = (integer(&arguments[1])?, integer(&arguments[2])?);
    writer.change(&arguments[0], |list: &mut List| {
        let (kept, exists) = (positions_between(list, first, last), !list.is_empty());
        list.truncate(kept.end);
        list.drain(..kept.start);
        Ok((Reply::OK, exists))
    })
}

/// Compares an element, which counts as work.
fn is_equal(element: &Bytes, wanted: &Bytes, work: &Work) -> bool {
    work.add(1 + if element.len() == wanted.len() { element.len() / 8 } else { 0 });
    element == wanted
}

pub(super) fn insert(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let is_after = is(&arguments[1], "after");
    (is_after || is(&arguments[1], "before")).then_some(()).ok_or(SYNTAX)?;
    let work = writer.work;
    writer.change(&arguments[0], |list: &mut List| {
        let Some(at) = list.iter().position(|it| is_equal(it, &arguments[2], work)) else {
            return Ok((Reply::Integer(-i64::from(!list.is_empty())), false));
        };
        list.insert(at + usize::from(is_after), owned(&arguments[3]));
        Ok((list.len().into(), true))
    })
}

pub(super) fn remove(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let (count, work) = (integer(&arguments[1])?, writer.work);
    let end = if count < 0 { End::Right } else { End::Left };
    writer.change(&arguments[0], |list: &mut List| {
        let (mut passed, mut removed) = (Vec::new(), 0usize);
        while (count == 0 || (removed as u64) < count.unsigned_abs())
            && let Some(element) = end.pop(list)
        {
            if is_equal(&element, &arguments[2], work) {
                removed += 1;
            } else {
                passed.push(element);
            }
        }
        passed.into_iter().rev().for_each(|element| end.push(list, element));
        Ok((removed.into(), removed > 0))
    })
}

/// `LPOS`.
pub(super) fn positions(view: View, arguments: &[Bytes]) -> Result {
    let (mut rank, mut count, mut compared) = (1, None, 0);
    for option in arguments[2..].chunks(2) {
        match (keyword(&option[0]).as_str(), option.get(1)) {
            ("rank", Some(text)) => rank = integer(text)?,
            ("count", Some(text)) => {
                count = Some(number::count(text, 0, "ERR COUNT can't be negative")?);
            }
            ("maxlen", Some(text)) => {
                compared = number::count(text, 0, "ERR MAXLEN can't be negative")?;
            }
            _ => return Err(SYNTAX),
        }
        if rank == 0 {
            return Err(Error::new(
                "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or \
                 use negative to start from the end of the list",
            ));
        }
    }
    let unlimited_if_0 = |limit| if limit == 0 { usize::MAX } else { limit };
    let lists = view.get::<List>(&arguments[0])?.into_iter();
    let found = lists.flat_map(|list| {
        let steps = 0..list.len().min(unlimited_if_0(compared));
        let positions = steps.map(move |step| if rank < 0 { list.len() - 1 - step } else { step });
        positions.filter(|at| is_equal(&list[*at], &arguments[1], view.work))
    });
    let mut found = found.skip(rank.unsigned_abs() as usize - 1);
    Ok(match count {
        None => found.next().into(),
        Some(count) => found.take(unlimited_if_0(count)).collect(),
    })
}
