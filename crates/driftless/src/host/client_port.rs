//! The port of a host for clients. It passes each stream to the service of its group, which exists only
//! while the group has clients, or else names the hosts of the group.

use super::pool::Pool;
use super::streams::{self, Incoming, Substream};
use super::{GroupError, Host, hosts_of};
use crate::handle::Handle;
use crate::typed::connection::Stream;
use crate::typed::listener::{OpenPort, accept};
use crate::typed::service::{GREETING_TIMEOUT, Service};
use driftless_host::internal::{DIRECTORY, Directory, host_of};
use driftless_node::raft::{GroupId, NodeId};
use driftless_typed::internal::wire::answer_of_host;
use driftless_typed::internal::{Limits, unavailable};
use driftless_typed::{App, CallError, Typed};
use parking_lot::Mutex;
use std::any::Any;
use std::collections::HashMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The most streams of all clients. A client has one for each group that it has used in the last seconds.
const STREAMS_MAX: usize = 100_000;
/// How long a stream waits for a host or a member that is starting, before its client tries another host.
const START_WAIT: Duration = Duration::from_millis(400);

/// The streams for one group.
pub(super) type GroupStreams = mpsc::UnboundedReceiver<(Substream, OwnedSemaphorePermit)>;

/// The resources of a host that the services of its groups use.
#[derive(Clone)]
pub(crate) struct Hosted {
    pub(super) directory: Directory,
    pub(crate) queries: Pool,
}

impl Hosted {
    /// The address at which clients reach `member`.
    pub(crate) fn client_address(&self, member: NodeId) -> Option<String> {
        self.directory.read(|state| state.client_address(host_of(member)).map(str::to_owned))
    }
}

#[derive(Clone)]
pub(super) struct PortOfHost {
    pub(super) host: Host,
    pub(super) hosted: Hosted,
}

/// The state of the port.
struct Port {
    of: PortOfHost,
    limits: Limits,
    permits: Arc<Semaphore>,
    services: Mutex<HashMap<GroupId, mpsc::UnboundedSender<(Substream, OwnedSemaphorePermit)>>>,
}

/// The port, as the service of one group uses it.
pub(super) struct GroupService(Arc<Port>, GroupId);

/// Serves the port until the future is dropped. `of` is a [`PortOfHost`].
pub(super) fn serve(of: &dyn Any, open: OpenPort) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    let mut of = of.downcast_ref::<PortOfHost>().expect("the host's own value").clone();
    of.host = of.host.with_timeout(START_WAIT);
    let limits = Limits {
        connections_max: STREAMS_MAX,
        ..open.options.limits(open.cluster, open.command_bytes_max)
    };
    let port = Arc::new(Port {
        of,
        limits,
        permits: Arc::new(Semaphore::new(STREAMS_MAX)),
        services: Mutex::default(),
    });
    Box::pin(async move { accept(&open, |socket| port.clone().converse(socket)).await })
}

impl Port {
    async fn converse(self: Arc<Self>, socket: Box<dyn Stream>) -> io::Result<()> {
        let (streams, has_spoken) = (Arc::new(streams::Streams::default()), AtomicBool::new(false));
        let running = streams.run(socket, |incoming| match incoming {
            Incoming::Open(stream, cluster, group) => {
                if !has_spoken.swap(true, Relaxed) && cluster == self.limits.cluster {
                    let hosts = self.of.host.hosts().members.into_keys();
                    let addresses: Vec<_> =
                        hosts.filter_map(|id| self.of.hosted.client_address(id)).collect();
                    streams.send_hosts(&addresses.join(","));
                }
                if let Ok(permit) = self.permits.clone().try_acquire_owned() {
                    tokio::spawn(self.clone().route((stream, permit), cluster, GroupId(group)));
                }
            }
            Incoming::Plain(_) => {
                let why = "this is a host of many groups: connect with `HostClient`";
                streams.send_plain(&answer_of_host(Err(CallError::Refused(why.into()))));
                streams.close();
            }
            Incoming::Hosts(_) => {}
        });
        let says_nothing = async {
            sleep(GREETING_TIMEOUT).await;
            !has_spoken.load(Relaxed)
        };
        tokio::select! { ended = running => ended, true = says_nothing => Ok(()) }
    }

    async fn route(
        self: Arc<Self>,
        mut opened: (Substream, OwnedSemaphorePermit),
        cluster: u64,
        group: GroupId,
    ) {
        let answer = match self.of.host.kinds.of(group).and_then(|kind| kind.serve) {
            _ if cluster != self.limits.cluster => {
                Err(CallError::Refused("the host belongs to a cluster with another name".into()))
            }
            _ if group == DIRECTORY => Ok(None),
            serve => match (self.of.host.member(group).await, serve) {
                (Ok(handle), Some(serve)) => {
                    let mut services = self.services.lock();
                    let service = services.entry(group).or_insert_with(|| {
                        let (sender, streams) = mpsc::unbounded_channel();
                        tokio::spawn(serve(&*handle, GroupService(self.clone(), group), streams));
                        sender
                    });
                    return drop(service.send(opened));
                }
                (Ok(_), None) => {
                    Err(CallError::Refused(format!("group {} has no typed state machine", group.0)))
                }
                (Err(GroupError::Elsewhere(..) | GroupError::NotStarted(..)), _) => {
                    Ok(Some(self.others(group)))
                }
                (Err(GroupError::Request(_)), _) => Err(unavailable(
                    "the host is starting, or reaches no majority of the hosts",
                    false,
                )),
                (Err(error), _) => Err(CallError::Refused(error.to_string())),
            },
        };
        let _ = timeout(GREETING_TIMEOUT, opened.0.write_all(&answer_of_host(answer))).await;
    }

    /// The other hosts of `group`, with their addresses.
    fn others(&self, group: GroupId) -> Vec<(u64, String)> {
        let PortOfHost { host, hosted, .. } = &self.of;
        let others =
            host.read(|state| hosts_of(state, group)).into_iter().filter(|id| *id != host.id());
        others.filter_map(|id| Some((id.0, hosted.client_address(id)?))).collect()
    }
}

/// Serves the streams of one group, until there are none or its member has ended.
pub(super) async fn serve_group<A: App>(
    handle: Handle<Typed<A>>,
    GroupService(port, group): GroupService,
    mut streams: GroupStreams,
) {
    let (id, hosted) = (handle.status().node_id, port.of.hosted.clone());
    let directory = hosted.clone();
    let own = move |_: &str| directory.client_address(id).unwrap_or_default();
    let service = Service::new(handle.clone(), port.limits, own, Some(hosted));
    let mut open = JoinSet::new();
    let accepting = async {
        loop {
            tokio::select! {
                biased;
                Some((stream, permit)) = streams.recv() => {
                    let service = service.clone();
                    open.spawn(async move { (service.converse(stream).await, permit) });
                }
                ended = open.join_next() => if ended.is_none() { return },
            }
        }
    };
    // A new member serves once it has applied its own addition.
    if handle.members().members.contains_key(&id) {
        tokio::select! {
            biased;
            _ = handle.ended() => {}
            () = accepting => {}
            () = service.run() => {}
        }
    } else {
        drop(accepting);
    }
    port.services.lock().remove(&group);
    drop(open);
    while let Some((mut stream, _)) = streams.recv().await {
        let answer = answer_of_host(Ok(Some(port.others(group))));
        let _ = timeout(GREETING_TIMEOUT, stream.write_all(&answer)).await;
    }
}
