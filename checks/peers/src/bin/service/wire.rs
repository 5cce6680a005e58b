//! Pipelined requests over TCP, for the services whose library has no client. A frame is a length and
//! that many bytes. Replies have the order of their requests.

use futures_util::{Stream, StreamExt, TryStreamExt, future, stream};
use std::{io, pin::pin, time::Duration};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};

const PENDING_MAX: usize = 4096;

type Call = (Vec<u8>, oneshot::Sender<Vec<u8>>);

/// One connection. After a failure, it continues with the next address.
#[derive(Clone)]
pub struct Connection(mpsc::UnboundedSender<Call>);

impl Connection {
    pub fn new(addresses: Vec<String>) -> Self {
        let (sender, mut calls) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            for address in addresses.iter().cycle() {
                if exchange(address, &mut calls).await.is_ok() || calls.is_closed() {
                    return;
                }
                while calls.try_recv().is_ok() {}
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
        Self(sender)
    }

    /// Queues the request at once, so that requests keep the order of the calls.
    pub fn call(&self, request: Vec<u8>) -> oneshot::Receiver<Vec<u8>> {
        let (caller, reply) = oneshot::channel();
        let _ = self.0.send((request, caller));
        reply
    }

    /// Repeats the request until a member answers. It may be applied more than once.
    pub async fn call_until_answered(&self, request: Vec<u8>) -> Vec<u8> {
        loop {
            if let Ok(reply) = self.call(request.clone()).await {
                return reply;
            }
        }
    }
}

/// Answers requests in the background. An error of `answer` closes the connection.
pub async fn listen<A, F>(address: &str, answer: A) -> io::Result<()>
where
    A: Fn(Vec<u8>) -> F + Clone + Send + 'static,
    F: Future<Output = io::Result<Vec<u8>>> + Send,
{
    let listener = TcpListener::bind(address).await?;
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let answer = answer.clone();
            tokio::spawn(async move {
                socket.set_nodelay(true)?;
                let (reader, writer) = socket.split();
                // If tokio interrupted an answer, a later request could overtake it.
                let begin = move |request| tokio::task::unconstrained(answer(request));
                let replies = read_frames(reader).map_ok(begin).try_buffered(PENDING_MAX);
                write_frames(writer, replies.boxed()).await
            });
        }
    });
    Ok(())
}

async fn exchange(address: &str, calls: &mut mpsc::UnboundedReceiver<Call>) -> io::Result<()> {
    let mut socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    let (reader, writer) = socket.split();
    let (waiting, mut callers) = mpsc::unbounded_channel();
    let requests = stream::poll_fn(|context| calls.poll_recv(context)).map(|(request, caller)| {
        let _ = waiting.send(caller);
        Ok(request)
    });
    let replies = read_frames(reader).try_for_each(|reply| {
        let caller = callers.try_recv().map_err(io::Error::other);
        future::ready(caller.map(|caller| drop(caller.send(reply))))
    });
    tokio::select! {
        ended = write_frames(writer, requests.boxed()) => ended,
        ended = replies => ended,
    }
}

fn read_frames(reader: ReadHalf<'_>) -> impl Stream<Item = io::Result<Vec<u8>>> {
    stream::try_unfold(BufReader::with_capacity(64 << 10, reader), |mut reader| async {
        let mut frame = vec![0; reader.read_u32().await? as usize];
        reader.read_exact(&mut frame).await?;
        Ok(Some((frame, reader)))
    })
}

/// Writes the frames that are ready with one system call.
async fn write_frames(
    mut writer: WriteHalf<'_>,
    frames: impl Stream<Item = io::Result<Vec<u8>>>,
) -> io::Result<()> {
    let mut batches = pin!(frames.ready_chunks(1024));
    let mut buffer = Vec::new();
    while let Some(batch) = batches.next().await {
        for frame in batch {
            let frame = frame?;
            buffer.extend((frame.len() as u32).to_be_bytes());
            buffer.extend(frame);
        }
        writer.write_all(&buffer).await?;
        buffer.clear();
    }
    Ok(())
}
