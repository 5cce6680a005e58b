//! Local links end at both ends, and are dialled again.

use super::*;
use crate::inbox::Inbox;
use crate::inbox::Message;

/// The next open link in `inbox`, with its peer if it was dialled. Other messages are dropped.
async fn next_link(inbox: &Inbox) -> (Arc<dyn PeerLink>, Option<NodeId>) {
    loop {
        std::future::poll_fn(|context| inbox.poll_waiting(context)).await;
        let mut batch = Vec::new();
        inbox.take(&mut batch);
        for message in batch {
            match message {
                Message::Link(LinkMessage::Accepted(link)) => return (link, None),
                Message::Link(LinkMessage::Connected { link, peer }) => return (link, Some(peer)),
                _ => {}
            }
        }
    }
}

#[tokio::test]
async fn a_link_closed_by_either_end_is_redialled() {
    driftless_harness::limit_test_time();
    let network = LocalNetwork::new();
    let (here, there) = (Arc::new(Inbox::new(1)), Arc::new(Inbox::new(1)));
    let peer = NodeId(2);
    let task = tokio::spawn(network.dialler(NodeId(1), here.clone()).dial(peer));
    // The peer starts later than it is dialled.
    let registration = network.register(peer, there.clone());
    for which in [0, 1, 0] {
        let (accepted, dialled) = next_link(&there).await;
        assert_eq!(dialled, None);
        let (connected, dialled) = next_link(&here).await;
        assert_eq!(dialled, Some(peer));
        assert_eq!(accepted.id(), connected.id());
        [&accepted, &connected][which].close();
    }

    // After a restart of the peer, the link uses its new inbox, although the older registration
    // is dropped later.
    let (link, _) = next_link(&there).await;
    let again = Arc::new(Inbox::new(1));
    let _newer = network.register(peer, again.clone());
    drop(registration);
    link.close();
    let (link, _) = next_link(&again).await;

    // Hanging up closes the link at the other end.
    task.abort();
    let is_end = |message: &Message| match message {
        Message::Link(LinkMessage::Closed(closed)) => *closed == link.id(),
        _ => false,
    };
    let mut batch = Vec::new();
    while !batch.iter().any(is_end) {
        batch.clear();
        std::future::poll_fn(|context| again.poll_waiting(context)).await;
        again.take(&mut batch);
    }
}
