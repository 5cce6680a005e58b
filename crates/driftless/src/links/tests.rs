//! Links over the loopback, against each other and against bare sockets.

use super::dial::dial;
use super::*;
use crate::inbox::Inbox;
use crate::net::listen::PeerListener;
use driftless_node::codec::frame::HEADER_BYTES;
use driftless_node::raft::NodeId;
use std::future::poll_fn;
use tokio::io::AsyncWriteExt;

/// Receives the messages of links, in place of a consensus thread.
struct TestNode {
    context: Arc<LinkContext>,
    inbox: Arc<Inbox<LinkMessage>>,
    messages: VecDeque<LinkMessage>,
}

impl TestNode {
    fn new(limits: LinkLimits) -> Self {
        driftless_harness::limit_test_time();
        let inbox = Arc::new(Inbox::new(1 << 20));
        let context = Arc::new(LinkContext::new(inbox.clone(), Arc::default(), limits, None));
        Self { context, inbox, messages: VecDeque::new() }
    }

    async fn next(&mut self) -> LinkMessage {
        let waiting = async {
            while self.messages.is_empty() {
                poll_fn(|context| self.inbox.poll_waiting(context)).await;
                let mut batch = Vec::new();
                self.inbox.take(&mut batch);
                self.messages.extend(batch);
            }
        };
        timeout(Duration::from_secs(20), waiting).await.expect("no message arrived in time");
        self.messages.pop_front().unwrap()
    }

    async fn opened(&mut self) -> Arc<dyn PeerLink> {
        match self.next().await {
            LinkMessage::Accepted(link) | LinkMessage::Connected { link, .. } => link,
            _ => panic!("expected an open link"),
        }
    }

    async fn frame(&mut self) -> Bytes {
        match self.next().await {
            LinkMessage::Frame { frame, .. } => frame,
            _ => panic!("expected a frame"),
        }
    }

    async fn closed(&mut self, link: &dyn PeerLink) {
        match self.next().await {
            LinkMessage::Closed(closed) => assert_eq!(closed, link.id()),
            _ => panic!("expected a closed link"),
        }
    }

    /// Accepts links in the background.
    fn listen(&self) -> (SocketAddr, tokio::task::JoinHandle<()>) {
        let listener = PeerListener::bind("127.0.0.1:0", None).unwrap();
        let address = listener.local_addr();
        (address, tokio::spawn(accept(self.context.clone(), listener)))
    }
}

fn limits() -> LinkLimits {
    LinkLimits { redial_max: Duration::from_millis(20), ..LinkLimits::default() }
}

fn frame(body: &[u8]) -> Frame {
    let mut header = vec![0; HEADER_BYTES];
    let len = u32::try_from(HEADER_BYTES + body.len()).unwrap();
    header[..4].copy_from_slice(&len.to_le_bytes());
    Frame { parts: vec![header.into(), Bytes::copy_from_slice(body)] }
}

fn wire(body: &[u8]) -> Vec<u8> {
    frame(body).parts.concat()
}

#[tokio::test]
async fn frames_arrive_in_order_with_few_system_calls() {
    let mut caller = TestNode::new(limits());
    let mut callee = TestNode::new(limits());
    let (address, _accepting) = callee.listen();
    tokio::spawn(dial(caller.context.clone(), NodeId(2), address.to_string()));
    let out = caller.opened().await;
    let back = callee.opened().await;

    out.queue(frame(b"hello"));
    out.flush();
    assert_eq!(callee.frame().await, wire(b"hello"));
    back.queue(frame(b"welcome"));
    back.flush();
    assert_eq!(caller.frame().await, wire(b"welcome"));

    // More data than the socket accepts at once, so that the link's task writes the rest.
    let bodies: Vec<Vec<u8>> = (0..4_000_u32).map(|n| vec![n as u8; n as usize]).collect();
    for body in &bodies {
        out.queue(frame(body));
    }
    out.flush();
    for body in &bodies {
        assert_eq!(callee.frame().await, wire(body));
    }
    let metrics = caller.context.counters.read();
    assert_eq!(metrics.frames_out, 4_001);
    assert!(metrics.writes_out < 1_000, "{} system calls", metrics.writes_out);
    assert_eq!(callee.context.counters.read().bytes_in, metrics.bytes_out);
}

#[tokio::test]
async fn queued_frames_are_delivered_before_a_link_closes() {
    let mut caller = TestNode::new(limits());
    let mut callee = TestNode::new(limits());
    let (address, _accepting) = callee.listen();
    let dialling = tokio::spawn(dial(caller.context.clone(), NodeId(2), address.to_string()));
    let out = caller.opened().await;
    let back = callee.opened().await;
    back.queue(frame(b"go away"));
    back.close();
    assert_eq!(caller.frame().await, wire(b"go away"));
    caller.closed(&*out).await;
    callee.closed(&*back).await;
    // It dials again, after a pause.
    caller.opened().await;
    callee.opened().await;
    dialling.abort();
}

#[tokio::test]
async fn an_unreachable_listener_is_redialled() {
    let mut caller = TestNode::new(limits());
    let mut callee = TestNode::new(limits());
    let (address, accepting) = callee.listen();
    tokio::spawn(dial(caller.context.clone(), NodeId(2), address.to_string()));
    let out = caller.opened().await;
    let back = callee.opened().await;
    accepting.abort();
    caller.closed(&*out).await;
    callee.closed(&*back).await;
    let listener = PeerListener::bind(&address.to_string(), None).unwrap();
    tokio::spawn(accept(callee.context.clone(), listener));
    let out = caller.opened().await;
    callee.opened().await;
    out.queue(frame(b"again"));
    out.flush();
    assert_eq!(callee.frame().await, wire(b"again"));
}

#[tokio::test]
async fn an_invalid_frame_closes_the_link_after_earlier_frames_are_delivered() {
    let mut callee = TestNode::new(limits());
    let (address, _accepting) = callee.listen();
    let mut client = TcpStream::connect(address).await.unwrap();
    let link = callee.opened().await;
    let mut bytes = wire(b"good");
    bytes.extend_from_slice(&[0xff; 64]);
    client.write_all(&bytes).await.unwrap();
    assert_eq!(callee.frame().await, wire(b"good"));
    callee.closed(&*link).await;
    let mut rest = Vec::new();
    // End of stream or a reset; either way the other side is gone.
    let _ = client.read_to_end(&mut rest).await;
    assert!(rest.is_empty());
}

#[tokio::test]
async fn a_truncated_frame_is_discarded() {
    let mut callee = TestNode::new(limits());
    let (address, _accepting) = callee.listen();
    let mut client = TcpStream::connect(address).await.unwrap();
    let link = callee.opened().await;
    let bytes = wire(b"cut short");
    client.write_all(&bytes[..bytes.len() - 1]).await.unwrap();
    drop(client);
    callee.closed(&*link).await;
}

#[tokio::test]
async fn a_link_without_a_complete_hello_times_out() {
    let mut callee =
        TestNode::new(LinkLimits { handshake_max: Duration::from_millis(20), ..limits() });
    let (address, _accepting) = callee.listen();
    let mut client = TcpStream::connect(address).await.unwrap();
    let link = callee.opened().await;
    client.write_all(&wire(b"hello")[..7]).await.unwrap();
    callee.closed(&*link).await;
}

#[tokio::test]
async fn links_beyond_the_limit_are_refused_until_one_ends() {
    let mut callee = TestNode::new(LinkLimits { accepted_max: 2, ..limits() });
    let (address, _accepting) = callee.listen();
    let first = TcpStream::connect(address).await.unwrap();
    let one = callee.opened().await;
    let _second = TcpStream::connect(address).await.unwrap();
    callee.opened().await;
    let mut third = TcpStream::connect(address).await.unwrap();
    let refused = third.read(&mut [0; 1]).await;
    assert!(matches!(refused, Ok(0) | Err(_)), "the third connection is refused");
    drop(first);
    callee.closed(&*one).await;
    // Another link is accepted once the task of the closed one has ended.
    loop {
        let mut fourth = TcpStream::connect(address).await.unwrap();
        let mut byte = [0; 1];
        tokio::select! {
            _ = callee.opened() => break,
            end = fourth.read(&mut byte) => {
                assert!(matches!(end, Ok(0) | Err(_)), "the connection is refused");
            }
        }
    }
}

#[tokio::test]
async fn a_link_whose_peer_stops_reading_is_closed() {
    let stall = LinkLimits { stall_max: Duration::from_millis(50), ..limits() };
    let full = LinkLimits { queue_bytes_max: 8 << 20, ..limits() };
    for limits in [stall, full] {
        let mut callee = TestNode::new(limits);
        let (address, _accepting) = callee.listen();
        let _stranger = TcpStream::connect(address).await.unwrap();
        let link = callee.opened().await;
        for _ in 0..32 {
            link.queue(frame(&vec![0; 1 << 20]));
            link.flush();
        }
        callee.closed(&*link).await;
    }
}

/// A restarted member connects to the others. They dial it at once, and do not wait for their next
/// attempt.
#[tokio::test]
async fn a_peer_that_connects_is_dialled_immediately() {
    let pause = Duration::from_secs(3600);
    let limits = LinkLimits { redial_min: pause, redial_max: pause, ..limits() };
    let member = TestNode::new(limits);
    let (address, _accepting) = member.listen();
    let peer = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peers_address = peer.local_addr().unwrap().to_string();
    tokio::spawn(dial(member.context.clone(), NodeId(2), peers_address));
    drop(peer.accept().await.unwrap());

    let _call = TcpStream::connect(address).await.unwrap();
    let dialled = timeout(Duration::from_secs(20), peer.accept()).await;
    assert!(dialled.is_ok(), "the peer is not dialled");
}
