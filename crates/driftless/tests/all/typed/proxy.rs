//! A proxy between clients and a member, which breaks connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

#[derive(Default)]
pub(super) struct Faults {
    /// Of a hundred reads, so many are dropped, and end their connection.
    pub(super) breaks_percent: AtomicU64,
    /// Whether all bytes are dropped, while connections stay open.
    pub(super) hangs: AtomicBool,
    pub(super) broken: AtomicU64,
}

/// Returns the address of the proxy, which ends with the runtime.
pub(super) async fn start(member: String, faults: Arc<Faults>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        for seed in 0.. {
            let (client, _) = listener.accept().await.unwrap();
            if let Ok(member) = TcpStream::connect(&member).await {
                tokio::spawn(relay([client, member], faults.clone(), seed));
            }
        }
    });
    address
}

async fn relay([mut client, mut member]: [TcpStream; 2], faults: Arc<Faults>, seed: u64) {
    let mut random = fastrand::Rng::with_seed(seed);
    let (mut up, mut down) = ([0; 512], [0; 512]);
    client.set_nodelay(true).and(member.set_nodelay(true)).unwrap();
    loop {
        let (bytes, to) = tokio::select! {
            read = client.read(&mut up) => (&up[..read.unwrap_or(0)], &mut member),
            read = member.read(&mut down) => (&down[..read.unwrap_or(0)], &mut client),
        };
        if random.u64(0..100) < faults.breaks_percent.load(Relaxed) {
            faults.broken.fetch_add(1, Relaxed);
            return;
        }
        if bytes.is_empty() || !faults.hangs.load(Relaxed) && to.write_all(bytes).await.is_err() {
            return;
        }
    }
}
