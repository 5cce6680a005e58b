//! The service on `StateMachine`, with its own encoding, snapshot and client.

use crate::layered_map::{LayeredMap, Objects};
use crate::wire::{self, Connection};
use crate::{Result, Settings};
use driftless::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use driftless::{Builder, Bytes, NodeId, NodeOptions, Running};
use std::io::{self, BufRead, BufReader, Read};
use std::ops::Bound;
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

#[derive(Default)]
pub struct Map(LayeredMap);

impl StateMachine for Map {
    type Reader = ();

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let apply = |command: &Bytes| {
            let pair = read_pair(&mut &command[..]).ok();
            let mut reply = Vec::new();
            if let Some(previous) = pair.and_then(|(key, value)| self.0.set(key, value)) {
                write_string(&mut reply, &previous);
            }
            reply.into()
        };
        batch.commands.iter().map(apply).collect()
    }

    fn reader(&self) {}

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        Box::new(Frozen { objects: self.0.freeze(), next: Bound::Unbounded })
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let (mut snapshot, mut objects) = (BufReader::new(snapshot), Objects::new());
        while !snapshot.fill_buf()?.is_empty() {
            objects.extend([read_pair(&mut snapshot)?]);
        }
        self.0 = LayeredMap::new(objects);
        Ok(())
    }
}

struct Frozen {
    objects: Arc<Objects>,
    next: Bound<String>,
}

impl Snapshot for Frozen {
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> io::Result<()> {
        let (until, mut last) = (out.len() + bytes_max, None);
        for (key, value) in self.objects.range((self.next.clone(), Bound::Unbounded)) {
            write_string(out, key);
            write_string(out, value);
            last = Some(key);
            if out.len() >= until {
                break;
            }
        }
        if let Some(last) = last {
            self.next = Bound::Excluded(last.clone());
        }
        Ok(())
    }
}

pub async fn start(settings: Settings) -> Result<Running<Map>> {
    let id = NodeId(settings.id);
    let mut options = NodeOptions::new(id);
    options.snapshot_every_entries = settings.snapshot_every;
    let builder = Builder::new(id, "map", settings.directory, Map::default()).options(options);
    let member = builder.members(settings.peers.into_values()).start_on_current()?;
    let handle = Arc::new(member.handle());
    let answer = move |command: Vec<u8>| {
        let (handle, deadline) = (handle.clone(), Instant::now() + Duration::from_secs(10));
        async move {
            let applied = handle.propose(command.into(), deadline).await;
            Ok(applied.map_err(io::Error::other)?.reply.into())
        }
    };
    wire::listen(&settings.client_address, answer).await?;
    Ok(member)
}

pub async fn set(connection: &Connection, key: String, value: String) -> Result<Option<String>> {
    let mut command = Vec::with_capacity(8 + key.len() + value.len());
    write_string(&mut command, &key);
    write_string(&mut command, &value);
    let reply = connection.call_until_answered(command).await;
    Ok((!reply.is_empty()).then(|| read_string(&mut &reply[..])).transpose()?)
}

fn write_string(out: &mut Vec<u8>, string: &str) {
    out.reserve(4 + string.len());
    out.extend((string.len() as u32).to_le_bytes());
    out.extend(string.as_bytes());
}

fn read_pair(input: &mut impl Read) -> io::Result<(String, String)> {
    Ok((read_string(input)?, read_string(input)?))
}

fn read_string(input: &mut impl Read) -> io::Result<String> {
    let mut length = [0; 4];
    input.read_exact(&mut length)?;
    let mut bytes = vec![0; u32::from_le_bytes(length) as usize];
    input.read_exact(&mut bytes)?;
    String::from_utf8(bytes).map_err(io::Error::other)
}
