//! The port of a host for clients. It passes each stream to the service of its group, which exists only
//! while the group has clients, or else names the hosts of the group.

use super::pool::Pool;
use super::streams::{Connection, Substream};
use super::{GroupError, Host, hosts_of};
use crate::handle::Handle;
use crate::typed::connection::Stream;
use crate::typed::listener::{OpenPort, accept};
use crate::typed::service::{GREETING_TIMEOUT, Service};
use driftless_host::internal::{DIRECTORY, Directory, host_of};
use driftless_node::raft::{GroupId, NodeId};
use driftless_typed::internal::{
    AcceptedStream, Acceptor, GroupLookup, Limits, Routing, redirection, route_stream,
};
use driftless_typed::{App, Typed};
use parking_lot::Mutex;
use std::any::Any;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use tokio::io::AsyncWriteExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The most streams of all clients. A client has one for each group that it has used in the last seconds.
const STREAMS_MAX: usize = 100_000;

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
    of.host = of.host.with_timeout(GroupLookup::WAIT);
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
        let connection = Arc::new(Connection::default());
        let acceptor = Mutex::new(Acceptor::new(self.limits.cluster));
        let all_hosts = || {
            let hosts = self.of.host.hosts().members.into_keys();
            hosts.filter_map(|id| self.of.hosted.client_address(id)).collect()
        };
        let running = connection.run(socket, || {
            while let Some(accepted) = connection
                .with_multiplexer(|multiplexer| acceptor.lock().accept(multiplexer, all_hosts))?
            {
                let stream = connection.own_stream(accepted.id);
                if let Ok(permit) = self.permits.clone().try_acquire_owned() {
                    tokio::spawn(self.clone().route((stream, permit), accepted));
                }
            }
            Ok(())
        });
        let says_nothing = async {
            sleep(GREETING_TIMEOUT).await;
            !acceptor.lock().has_accepted()
        };
        tokio::select! { ended = running => ended, true = says_nothing => Ok(()) }
    }

    async fn route(
        self: Arc<Self>,
        mut opened: (Substream, OwnedSemaphorePermit),
        accepted: AcceptedStream,
    ) {
        let group = accepted.group;
        let serve = self.of.host.kinds.of(group).and_then(|kind| kind.serve);
        let mut member = None;
        let lookup = if !accepted.cluster_matches {
            GroupLookup::OtherCluster
        } else if group == DIRECTORY {
            GroupLookup::Directory
        } else {
            match self.of.host.member(group).await {
                Ok(_) if serve.is_none() => GroupLookup::UntypedMember,
                Ok(handle) => {
                    member = Some(handle);
                    GroupLookup::TypedMember
                }
                Err(GroupError::Elsewhere(..) | GroupError::NotStarted(..)) => {
                    GroupLookup::Elsewhere { hosts: self.addresses_of(group) }
                }
                Err(GroupError::Request(_)) => GroupLookup::NotCurrent,
                Err(error) => GroupLookup::NoSuchGroup { why: error.to_string() },
            }
        };
        match route_stream(self.of.host.id(), group, lookup) {
            Routing::Serve => {
                let (handle, serve) = member.zip(serve).expect("only a typed member serves");
                let mut services = self.services.lock();
                let service = services.entry(group).or_insert_with(|| {
                    let (sender, streams) = mpsc::unbounded_channel();
                    tokio::spawn(serve(&*handle, GroupService(self.clone(), group), streams));
                    sender
                });
                let _ = service.send(opened);
            }
            Routing::Answer(answer) => {
                let _ = timeout(GREETING_TIMEOUT, opened.0.write_all(&answer)).await;
            }
        }
    }

    /// The hosts of `group`, with their addresses.
    fn addresses_of(&self, group: GroupId) -> BTreeMap<NodeId, String> {
        let hosts = self.of.host.read(|state| hosts_of(state, group));
        hosts.into_iter().filter_map(|id| Some((id, self.of.hosted.client_address(id)?))).collect()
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
        let answer = redirection(port.of.host.id(), port.addresses_of(group));
        let _ = timeout(GREETING_TIMEOUT, stream.write_all(&answer)).await;
    }
}
