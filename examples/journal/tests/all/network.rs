//! Stable addresses for processes that move, and an HTTP client.

use driftless_harness::{TIMEOUT, reserve_address};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Handle};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The runtime of the network and the clients. They go on while the operator waits for a command.
pub(crate) fn background() -> &'static Handle {
    static RUNTIME: LazyLock<Handle> = LazyLock::new(|| {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let handle = runtime.handle().clone();
        std::thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
        handle
    });
    &RUNTIME
}

/// Passes each connection to one of its targets. With one target, it stands for the name of a pod.
pub(crate) struct Balancer {
    pub(crate) address: String,
    /// By the number of the pod.
    targets: Arc<Mutex<BTreeMap<usize, String>>>,
    _task: JoinSet<()>,
}

impl Balancer {
    pub(crate) fn new() -> Self {
        let address = reserve_address();
        let listener = std::net::TcpListener::bind(&address).unwrap();
        listener.set_nonblocking(true).unwrap();
        let _within = background().enter();
        let listener = TcpListener::from_std(listener).unwrap();
        let targets: Arc<Mutex<BTreeMap<usize, String>>> = Arc::default();
        let current = targets.clone();
        let mut task = JoinSet::new();
        task.spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                if let Some(target) = fastrand::choice(current.lock().values().cloned()) {
                    tokio::spawn(forward(near, target));
                }
            }
        });
        Self { address, targets, _task: task }
    }

    pub(crate) fn point(&self, pod: usize, target: &str) {
        self.targets.lock().insert(pod, target.to_owned());
    }
}

async fn forward(mut near: TcpStream, target: String) -> std::io::Result<()> {
    let mut far = TcpStream::connect(target).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    copy_bidirectional(&mut near, &mut far).await.map(drop)
}

/// The body of the response, if its status is 200. `request` has a method and a path.
pub(crate) async fn http(address: &str, request: &str, body: &str) -> Option<String> {
    let exchange = async {
        let mut stream = TcpStream::connect(address).await.ok()?;
        let length = body.len();
        let text = format!("{request} HTTP/1.0\r\nContent-Length: {length}\r\n\r\n{body}");
        stream.write_all(text.as_bytes()).await.ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await.ok()?;
        let (head, body) = response.split_once("\r\n\r\n")?;
        (head.contains(" 200 ") && body.ends_with('\n')).then(|| body.to_owned())
    };
    timeout(TIMEOUT, exchange).await.ok()?
}
