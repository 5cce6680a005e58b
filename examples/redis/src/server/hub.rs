//! Passes the events of the store, and the changes of the leader, to the clients that wait at this member.

use super::failure::failure;
use super::pubsub::Channels;
use super::queues::Queues;
use super::{Address, Server};
use crate::reply::Result;
use crate::store::{Event, Store, TOPIC};
use driftless::{CallError, Handle, Notice, Subscription, Typed};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OnceCell, watch};

/// How often a member with waiting clients checks that it still follows a majority.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// The clients that wait at one member.
#[derive(Default)]
pub(super) struct Hub {
    pub(super) channels: Mutex<Channels>,
    pub(super) queues: Mutex<Queues>,
    started: OnceCell<()>,
    /// The number of the last message that was passed on or lost.
    dispatched: watch::Sender<u64>,
}

impl Hub {
    /// Subscribes to the events of the store, when the first client needs them.
    pub(super) async fn start(self: &Arc<Self>, server: &Server) -> Result<()> {
        let start = || async {
            let events = server.member.subscribe(TOPIC).await.map_err(|error| failure(&error))?;
            self.skip_messages(&server.member);
            let (hub, member) = (self.clone(), server.member.clone());
            let (name, addresses) = (server.name.clone(), server.addresses.clone());
            let announcing = self.clone().announce(&member, name, addresses);
            tokio::spawn(async move {
                tokio::join!(hub.dispatch(&member, events), hub.probe(&member), announcing);
            });
            Ok(())
        };
        self.started.get_or_try_init(start).await.copied()
    }

    /// Waits until the subscribers have all messages that were acknowledged. Returns the number of the last.
    pub(super) async fn catch_up(self: &Arc<Self>, server: &Server) -> Result<u64> {
        self.start(server).await?;
        let last = server.member.read(|store| store.published).await.map_err(|it| failure(&it))?;
        let _ = self.dispatched.subscribe().wait_for(|dispatched| *dispatched >= last).await;
        Ok(last)
    }

    /// The messages so far may not arrive.
    fn skip_messages(&self, member: &Handle<Typed<Store>>) {
        self.note_dispatched(member.reader().read(|store| store.published).unwrap_or(u64::MAX));
    }

    fn note_dispatched(&self, number: u64) {
        self.dispatched.send_modify(|dispatched| *dispatched = number.max(*dispatched));
    }

    async fn dispatch(&self, member: &Handle<Typed<Store>>, mut subscription: Subscription<Store>) {
        while let Ok(notice) = subscription.next().await {
            let Notice::Events(events) = notice else {
                self.channels.lock().disconnect_all("messages may have been lost");
                self.queues.lock().wake_all(None);
                self.skip_messages(member);
                continue;
            };
            for event in events {
                match event {
                    Event::List(database, key) => self.queues.lock().wake(&(database, key), 1),
                    Event::Message { number, channel, message } => {
                        self.channels.lock().send(number, &channel, &message);
                        self.note_dispatched(number);
                    }
                }
            }
            // The connections can send these messages before the next ones arrive.
            tokio::task::yield_now().await;
        }
        self.note_dispatched(u64::MAX);
    }

    /// A member that is cut off gets no events, so its clients must use another one.
    async fn probe(&self, member: &Handle<Typed<Store>>) {
        loop {
            tokio::time::sleep(PROBE_INTERVAL).await;
            let has_clients = !self.channels.lock().is_empty() || !self.queues.lock().is_empty();
            if has_clients
                && let Err(error @ CallError::Unavailable { .. }) = member.read(|_| ()).await
            {
                self.channels.lock().disconnect_all("the member reaches no majority");
                self.queues.lock().wake_all(Some(&failure(&error)));
            }
        }
    }

    /// Sends the messages of a sentinel. The client of node-redis reacts only to `+sdown`.
    fn announce(
        self: Arc<Self>,
        member: &Handle<Typed<Store>>,
        name: String,
        addresses: Vec<Address>,
    ) -> impl Future<Output = ()> + use<> {
        let (mut status, mut known) = (member.watch_status(), member.status().leader);
        async move {
            while status.changed().await.is_ok() {
                let Some(leader) = status.borrow_and_update().leader else { continue };
                let words =
                    |id| Address::of(&addresses, id).map(|it| format!("{} {}", it.host, it.port));
                let old = known.replace(leader).filter(|old| *old != leader).and_then(words);
                if let Some((old, new)) = old.zip(words(leader)) {
                    let channels = self.channels.lock();
                    let send = |channel: &'static str, text: String| {
                        channels.send(u64::MAX, &channel.into(), &text.into());
                    };
                    send("+sdown", format!("master {name} {old}"));
                    send("+switch-master", format!("{name} {old} {new}"));
                }
            }
        }
    }
}
