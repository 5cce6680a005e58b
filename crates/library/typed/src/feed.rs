//! The recent events of a member, and the cursors that read them (ADR 12).
//!
//! An event has the number of its *step*, the call of `apply` that has emitted it. That number is the same
//! on all members, so a subscriber can continue at any of them. All subscribers share the stored events,
//! so a slow one costs only its cursor.
//!
//! After a restore or a recovery, the same numbers belong to other steps. So a subscriber also has the
//! *mark* of its position: the stamp of the last tick before it.

use crate::failures::EncodingError;
use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::sync::{Arc, Weak};
use std::task::{Poll, Waker};

/// The size of the stored events. The oldest ones are deleted beyond it.
const STORED_BYTES_MAX: usize = if cfg!(test) { 4_000 } else { 32 << 20 };
/// A delivery ends with the step that exceeds this size.
const DELIVERY_BYTES: usize = if cfg!(test) { 600 } else { 256 << 10 };
/// The memory of an event besides its bytes, if it has a topic of its own.
const EVENT_BYTES: usize = 256;
/// The number of stored marks. A busy leader appends a tick in each millisecond, so they last four minutes.
const MARKS_MAX: usize = 1 << 18;
/// A quiet group keeps this many marks in any case, for the subscribers that have read all of its events.
const MARKS_MIN: usize = 16;

/// An event, as `apply` has emitted it.
#[derive(Clone, Debug)]
pub struct Emitted {
    /// The number of the step.
    pub step: u64,
    /// The event's topic.
    pub topic: Bytes,
    /// The encoded event and, if it is checked, its fingerprint; or why it cannot be encoded.
    pub content: Result<(Bytes, u64), EncodingError>,
}

/// The events of one topic, from the position of a cursor on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// The last step that the delivery covers. The next delivery begins after that step.
    pub through: u64,
    /// The encoded events. `None`: some of them may be lost.
    pub events: Option<Vec<Bytes>>,
    /// The mark of `through`, or 0 if it is unknown.
    #[serde(default)]
    pub mark: u64,
}

/// The events and the marks of a batch that may still be undone.
#[derive(Default)]
pub(crate) struct Held {
    pub(crate) events: Vec<Emitted>,
    pub(crate) marks: Vec<(u64, u64)>,
}

#[derive(Default)]
pub(crate) struct Feed(Mutex<Stored>);

#[derive(Default)]
struct Stored {
    /// The last step that cursors can read. The events of later ones belong to a batch in progress.
    through: u64,
    /// Events up to this step may be missing, in topics that have no entry.
    lost_through: u64,
    /// The topics that have events or cursors.
    topics: BTreeMap<Bytes, Topic>,
    /// The topic of each event, oldest first.
    order: VecDeque<Bytes>,
    bytes: usize,
    /// For each tick, the last step before it and its stamp.
    marks: VecDeque<(u64, u64)>,
    cursors: usize,
    cursors_opened: u64,
    /// The cursors to wake at the end of that batch.
    woken: Vec<Waker>,
    /// The limit that this feed shares with those of other groups, if it does.
    budget: Option<Arc<EventBudget>>,
    /// The size of the events, and the number of marks, that the budget has not counted yet.
    added: (usize, usize),
}

/// One limit for the events of all groups of a host. The oldest events are deleted, whichever group
/// has them.
pub struct EventBudget {
    bytes_max: usize,
    /// The batches, oldest first, and their total size.
    batches: Mutex<(VecDeque<CountedBatch>, usize)>,
}

struct CountedBatch {
    feed: Weak<Feed>,
    last_step: u64,
    marks: usize,
    bytes: usize,
}

impl EventBudget {
    /// The size of the budget in a real host.
    pub const BYTES: usize = 2 * STORED_BYTES_MAX;

    /// An unused budget.
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { bytes_max, batches: Mutex::default() })
    }

    fn add(&self, batch: CountedBatch) {
        let (batches, bytes) = &mut *self.batches.lock();
        *bytes += batch.bytes;
        batches.push_back(batch);
        while *bytes > self.bytes_max
            && let Some(oldest) = batches.pop_front()
        {
            *bytes -= oldest.bytes;
            oldest.feed.upgrade().inspect(|feed| feed.0.lock().delete(&oldest));
        }
    }
}

#[derive(Default)]
struct Topic {
    events: VecDeque<(u64, Bytes)>,
    lost_through: u64,
    cursors: usize,
    /// The cursors that have read all events.
    waiting: BTreeMap<u64, Waker>,
}

impl Feed {
    /// Stores an event at once, so that the limit also holds during a batch.
    pub(crate) fn push(&self, Emitted { step, topic: name, content }: Emitted) {
        let mut stored = self.0.lock();
        let topic = stored.topic(&name);
        if content.is_err() {
            topic.lost_through = step;
        }
        let event = content.map_or_default(|(event, _)| event);
        let (bytes, waiting) = (EVENT_BYTES + name.len() + event.len(), take(&mut topic.waiting));
        topic.events.push_back((step, event));
        stored.woken.extend(waiting.into_values());
        stored.order.push_back(name);
        stored.bytes += bytes;
        stored.added.0 += bytes;
        while stored.bytes > STORED_BYTES_MAX {
            stored.delete_oldest();
        }
    }

    /// A tick follows this step.
    pub(crate) fn mark(&self, step: u64, stamp: u64) {
        let Stored { marks, added, .. } = &mut *self.0.lock();
        added.1 += 1;
        if marks.len() == MARKS_MAX {
            marks.pop_front();
        }
        marks.push_back((step, stamp));
    }

    /// The batch with these events is committed.
    pub(crate) fn accept(&self, Held { events, marks }: Held) {
        for event in events {
            self.push(event);
        }
        for (step, stamp) in marks {
            self.mark(step, stamp);
        }
    }

    pub(crate) fn cursors(&self) -> usize {
        self.0.lock().cursors
    }

    /// A batch has ended with this step.
    pub(crate) fn advance(self: &Arc<Self>, step: u64) {
        let mut stored = self.0.lock();
        stored.through = step;
        let (woken, (bytes, marks)) = (take(&mut stored.woken), take(&mut stored.added));
        let budget = stored.budget.clone().filter(|_| bytes + marks > 0);
        drop(stored);
        woken.into_iter().for_each(Waker::wake);
        if let Some(budget) = budget {
            let bytes = bytes + marks * size_of::<(u64, u64)>() + size_of::<CountedBatch>();
            budget.add(CountedBatch { feed: Arc::downgrade(self), last_step: step, marks, bytes });
        }
    }

    pub(crate) fn share(&self, budget: Arc<EventBudget>) {
        self.0.lock().budget = Some(budget);
    }

    /// The state was replaced by a snapshot after `step`. Snapshots contain no events.
    pub(crate) fn restart(&self, step: u64, stamp: u64) {
        let (mut stored, mut woken) = (self.0.lock(), Vec::new());
        stored.topics.retain(|_, topic| {
            (topic.events, topic.lost_through) = (VecDeque::new(), step);
            woken.extend(take(&mut topic.waiting).into_values());
            topic.cursors > 0
        });
        (stored.through, stored.lost_through) = (step, step);
        (stored.order, stored.bytes) = Default::default();
        stored.marks = [(step, stamp)].into();
        drop(stored);
        woken.into_iter().for_each(Waker::wake);
    }

    /// A cursor after a step, or else after the last one. The member must have passed a read barrier.
    pub(crate) fn cursor(self: &Arc<Self>, topic: &[u8], after: Option<u64>) -> Cursor {
        let (mut stored, topic) = (self.0.lock(), Bytes::copy_from_slice(topic));
        stored.topic(&topic).cursors += 1;
        stored.cursors += 1;
        stored.cursors_opened += 1;
        // A later step belongs to another history.
        let after = Some(after.unwrap_or(stored.through)).filter(|it| *it <= stored.through);
        Cursor { feed: self.clone(), id: stored.cursors_opened, topic, after }
    }
}

impl Stored {
    /// The marks that a position after `step` can have had, newest first.
    fn marks_of(&self, step: u64) -> impl Iterator<Item = u64> {
        let until = self.marks.partition_point(|(before, _)| *before <= step);
        let from = self.marks.partition_point(|(before, _)| *before < step).saturating_sub(1);
        self.marks.range(from..until).rev().map(|(_, stamp)| *stamp)
    }

    fn topic(&mut self, name: &Bytes) -> &mut Topic {
        let lost_through = self.lost_through;
        self.topics.entry(name.clone()).or_insert(Topic { lost_through, ..Topic::default() })
    }

    fn delete(&mut self, batch: &CountedBatch) {
        let oldest = |it: &Self| Some(it.topics.get(it.order.front()?)?.events.front()?.0);
        while oldest(self).is_some_and(|step| step <= batch.last_step) {
            self.delete_oldest();
        }
        self.marks.drain(..batch.marks.min(self.marks.len().saturating_sub(MARKS_MIN)));
        if self.marks.len() < self.marks.capacity() / 4 {
            self.marks.shrink_to(2 * self.marks.len());
        }
        if self.order.len() < self.order.capacity() / 4 {
            self.order.shrink_to(2 * self.order.len());
        }
    }

    fn delete_oldest(&mut self) {
        let name = self.order.pop_front().expect("only events have bytes");
        let topic = self.topic(&name);
        let (step, event) = topic.events.pop_front().expect("each event is in its topic");
        topic.lost_through = topic.lost_through.max(step);
        if topic.events.len() < topic.events.capacity() / 4 {
            topic.events.shrink_to(2 * topic.events.len());
        }
        self.lost_through = step;
        self.bytes -= EVENT_BYTES + name.len() + event.len();
        self.remove_if_unused(&name);
    }

    fn remove_if_unused(&mut self, name: &Bytes) {
        if self.topics.get(name).is_some_and(|it| it.cursors == 0 && it.events.is_empty()) {
            self.topics.remove(name);
        }
    }
}

/// The position of a subscriber in the events of one topic.
pub struct Cursor {
    feed: Arc<Feed>,
    id: u64,
    topic: Bytes,
    /// `None`: this member does not have that step.
    after: Option<u64>,
}

impl Cursor {
    /// Begins with a gap unless the cursor's position has this mark in the history of this member.
    pub(crate) fn require_mark(&mut self, mark: u64) {
        let stored = self.feed.0.lock();
        self.after.take_if(|after| mark != 0 && !stored.marks_of(*after).any(|it| it == mark));
    }

    /// The next events, or a gap. If there is neither, `waker` is woken when there is.
    pub fn poll(&mut self, waker: &Waker) -> Poll<Delivery> {
        let delivery = self.read(Some(waker));
        if delivery.events == Some(Vec::new()) { Poll::Pending } else { Poll::Ready(delivery) }
    }

    /// About the size of the next delivery.
    pub(crate) fn unread_bytes(&self) -> usize {
        let mut stored = self.feed.0.lock();
        let (events, after) = (&stored.topic(&self.topic).events, self.after.unwrap_or(u64::MAX));
        let unread = events.range(events.partition_point(|(step, _)| *step <= after)..);
        unread.take(DELIVERY_BYTES / EVENT_BYTES).map(|(_, event)| event.len()).sum()
    }

    /// Returns the next delivery without waiting. The delivery may have no events.
    pub(crate) fn take(&mut self) -> Delivery {
        self.read(None)
    }

    fn read(&mut self, waker: Option<&Waker>) -> Delivery {
        let mut stored = self.feed.0.lock();
        let readable = stored.through;
        let mut through = readable.max(self.after.unwrap_or(0));
        let topic = stored.topic(&self.topic);
        let events =
            self.after.filter(|after| *after >= topic.lost_through.min(readable)).map(|after| {
                let from = topic.events.partition_point(|(step, _)| *step <= after);
                let (mut events, mut bytes, mut last_step) = (Vec::new(), 0, after);
                for (step, event) in topic.events.range(from..).take_while(|it| it.0 <= readable) {
                    if bytes > DELIVERY_BYTES && *step > last_step {
                        through = last_step;
                        break;
                    }
                    events.push(event.clone());
                    (bytes, last_step) = (bytes + EVENT_BYTES + event.len(), *step);
                }
                events
            });
        if let Some(waker) = waker.filter(|_| events.as_ref().is_some_and(Vec::is_empty)) {
            if topic.events.back().map_or(topic.lost_through, |(step, _)| *step) > readable {
                stored.woken.push(waker.clone());
            } else {
                topic.waiting.insert(self.id, waker.clone());
            }
        }
        self.after = Some(through);
        let mark = stored.marks_of(through).next().unwrap_or(0);
        Delivery { through, events, mark }
    }
}

impl Drop for Cursor {
    fn drop(&mut self) {
        let mut stored = self.feed.0.lock();
        stored.cursors -= 1;
        let topic = stored.topic(&self.topic);
        topic.cursors -= 1;
        let waker = topic.waiting.remove(&self.id);
        stored.remove_if_unused(&self.topic);
        // The waker may own a task that has another cursor.
        drop(stored);
        drop(waker);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
    use std::task::Wake;

    #[derive(Default)]
    struct Flag(AtomicBool);

    impl Wake for Flag {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Relaxed);
        }
    }

    struct Subscriber {
        cursor: Cursor,
        after: u64,
        /// The step at which it was opened, and the flag of a poll that was pending.
        opened_at: u64,
        pending: Option<Arc<Flag>>,
    }

    /// Two histories share their first ticks and steps. Each `true` is a tick, and each `false` a step.
    #[test]
    fn a_position_of_another_history_gives_a_gap_and_no_other_does() {
        for seed in 0..200 {
            let random = &mut fastrand::Rng::with_seed(seed);
            let (feeds, mut steps) = ([(); 2].map(|()| Arc::<Feed>::default()), [0; 2]);
            let (fork, mut positions) = (random.u64(2..30), Vec::new());
            for at in 1..40 {
                let is_common_tick = at == 1 || random.bool();
                for (index, feed) in feeds.iter().enumerate() {
                    // The second history has a new leader, which begins with a tick.
                    let is_own = at >= fork && index == 1;
                    if if is_own { at == fork || random.bool() } else { is_common_tick } {
                        feed.mark(steps[index], at + 100 * u64::from(is_own));
                    } else {
                        steps[index] += 1;
                        feed.advance(steps[index]);
                    }
                }
                positions.push((at, feeds[0].cursor(b"", None).take()));
            }
            for (at, Delivery { through, mark, .. }) in positions {
                let has_gap = feeds.each_ref().map(|feed| {
                    let mut cursor = feed.cursor(b"", Some(through));
                    cursor.require_mark(mark);
                    cursor.take().events.is_none()
                });
                assert_eq!(has_gap, [false, at >= fork], "seed {seed}");
            }
        }
    }

    /// The model keeps every event for ever.
    #[test]
    fn a_cursor_gets_each_event_once_or_a_gap_and_is_woken_for_both() {
        let mut seen = BTreeSet::new();
        for seed in 0..200 {
            let random = &mut fastrand::Rng::with_seed(seed);
            let (feed, mut all) = (Arc::<Feed>::default(), Vec::<Emitted>::new());
            let (mut subscribers, mut snapshot) = (Vec::<Subscriber>::new(), 0);
            let topic = |random: &mut fastrand::Rng| vec![random.u8(..6).min(random.u8(..6))];
            for step in 1..300 {
                let emitted: Vec<_> = (0..random.usize(..3))
                    .map(|it| {
                        let event = format!(
                            "{step}.{it:0$}",
                            random.usize(..300) << (4 * u8::from(random.u8(..) < 9))
                        )
                        .into();
                        let content = (random.u8(..) > 2).then_some((event, 0));
                        let content = content.ok_or(EncodingError(String::new()));
                        Emitted { step, topic: topic(random).into(), content }
                    })
                    .collect();
                all.extend(emitted.clone());
                if random.u8(..) < 3 {
                    snapshot = step;
                    feed.restart(step, 0);
                } else {
                    for event in emitted {
                        feed.push(event);
                    }
                    // A cursor that is opened during a batch is woken at its end.
                    let (mut early, flag) =
                        (feed.cursor(&topic(random), None), Arc::<Flag>::default());
                    assert!(early.poll(&flag.clone().into()).is_pending(), "seed {seed}");
                    feed.advance(step);
                    assert!(
                        flag.0.load(Relaxed) || early.take().events == Some(Vec::new()),
                        "seed {seed}"
                    );
                }
                if subscribers.len() < 4 {
                    let after = step.saturating_sub(random.u64(..20) * random.u64(..2));
                    let cursor = feed.cursor(&topic(random), Some(after));
                    subscribers.push(Subscriber { cursor, after, opened_at: step, pending: None });
                }
                let index = random.usize(..subscribers.len());
                let (it, flag) = (&mut subscribers[index], Arc::<Flag>::default());
                let polled = it.cursor.poll(&flag.clone().into());
                let own = all.iter().filter(|e| e.topic == it.cursor.topic && e.step > it.after);
                if let Some(earlier) = it.pending.take() {
                    assert!(polled.is_pending() || earlier.0.load(Relaxed), "seed {seed}");
                }
                seen.insert(match polled {
                    Poll::Pending => {
                        assert_eq!(own.count(), 0, "seed {seed}");
                        (it.pending, it.after) = (Some(flag), step);
                        "pending"
                    }
                    Poll::Ready(Delivery { through, events: Some(events), .. }) => {
                        let own = own.filter(|e| e.step <= through);
                        let own: Vec<_> = own.map(|e| e.content.clone().unwrap().0).collect();
                        assert_eq!(events, own, "seed {seed}");
                        it.after = through;
                        if through < step { "some events" } else { "all events" }
                    }
                    Poll::Ready(Delivery { through, events: None, .. }) => {
                        // The events of other topics cause no gap while a cursor is open.
                        let has_cause = own.count() > 0 || it.after < snapshot.max(it.opened_at);
                        assert!(has_cause && through == step, "seed {seed}");
                        it.after = through;
                        "gap"
                    }
                });
                subscribers.retain(|_| random.u8(..) > 5);
                assert!(feed.0.lock().bytes <= STORED_BYTES_MAX);
            }
            drop(subscribers);
            assert!(feed.0.lock().topics.values().all(|it| !it.events.is_empty()));
            let of_another_history = feed.cursor(b"", Some(300)).take();
            assert_eq!(of_another_history, Delivery { through: 299, events: None, mark: 0 });
        }
        assert_eq!(seen.len(), 4, "{seen:?}");
    }
}
