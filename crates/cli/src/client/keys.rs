//! `get`, `put` and `del`.

use super::Connection;
use super::key_output::{
    GetOutput, JsonInParts, del_json, get_json, print_del, print_put, put_json,
};
use super::key_requests::{Del, Get, Put};
use super::leases::failure_with_lease;
use super::range_parts::Part;
use crate::failure::{Context, Failure};
use crate::output::{notify, print_json};
use bytes::Bytes;
use clap::Args;
use driftless_etcd_api::RangeResponse;
use driftless_etcd_api::client::KvClient;
use std::io::{IsTerminal as _, Read as _};
use std::time::Duration;

/// The time to cancel `del KEY END`.
const RANGE_DELAY: Duration = Duration::from_secs(2);

/// Read a key, or a range of keys
#[derive(Args)]
#[command(after_help = "\
Examples:
  driftless get greeting                 the key, its value and its revisions
  driftless get greeting --value-only    only the bytes of the value
  driftless get --prefix app/            all keys that start with app/
  driftless get a n                      all keys from a to before n
  driftless get --prefix '' --count      the number of keys
  driftless get greeting --rev 7         the value at revision 7")]
pub(crate) struct GetArguments {
    #[command(flatten)]
    get: Get,
    #[command(flatten)]
    connection: Connection,
}

/// Store a value
#[derive(Args)]
#[command(after_help = "\
Examples:
  driftless put greeting hello
  driftless put -- key --value-with-dashes
  driftless put config - < config.json   the value from standard input")]
pub(crate) struct PutArguments {
    #[command(flatten)]
    put: Put,
    #[command(flatten)]
    connection: Connection,
}

/// Delete a key, or a range of keys
#[derive(Args)]
#[command(after_help = "\
Examples:
  driftless del greeting
  driftless del --prefix app/
  driftless del a n --range              all keys from a to before n")]
pub(crate) struct DelArguments {
    #[command(flatten)]
    del: Del,
    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn get(GetArguments { get, connection }: &GetArguments) -> Result<(), Failure> {
    if get.value_only && connection.json {
        return Err(Failure::usage("--value-only cannot be used with --json or -w json"));
    }
    let cluster = connection.cluster()?;
    let key = get.keys.name();
    let what = format!("get {key}");
    let mut part = Part::first(&cluster, &what, &get.request()).await?;

    if !connection.json {
        let mut output = GetOutput::new(get);
        output.print_keys(&part.response.kvs)?;
        while part.advance(&cluster, &what).await? {
            output.print_keys(&part.response.kvs)?;
        }
        output.finish(&part.response)?;
    } else if part.is_last() {
        print_json(&get_json(&part.response, revision_of(&part.response)))?;
    } else {
        let mut output = JsonInParts::begin()?;
        output.print_keys(&part.response.kvs)?;
        while part.advance(&cluster, &what).await? {
            output.print_keys(&part.response.kvs)?;
        }
        JsonInParts::finish(&part.response, revision_of(&part.response))?;
    }

    if part.response.count == 0 && get.keys.is_one_key() && !get.count {
        let revision = revision_of(&part.response);
        return Err(Failure::Absent(format!(
            "key {key:?} does not exist (at revision {revision})"
        )));
    }
    Ok(())
}

fn revision_of(response: &RangeResponse) -> i64 {
    response.header.map_or(0, |header| header.revision)
}

pub(super) async fn put(PutArguments { put, connection }: &PutArguments) -> Result<(), Failure> {
    let lacks_value = || Failure::usage("put needs a value, after the key or on standard input");
    if put.lacks_value() && std::io::stdin().is_terminal() {
        return Err(lacks_value());
    }
    let cluster = connection.cluster()?;
    let mut request = put.request();
    if put.lacks_value() || request.value == "-" {
        request.value = read_stdin()?;
        // As in etcdctl. The cause is usually an empty variable in a script.
        if put.lacks_value() && request.value.is_empty() {
            return Err(lacks_value());
        }
    }
    let answer = cluster
        .write(&format!("put {}", put.key.display()), async |channel| {
            KvClient::new(channel)
                .max_decoding_message_size(usize::MAX)
                .put(cluster.request(request.clone()))
                .await
        })
        .await
        .map_err(failure_with_lease)?
        .into_inner();
    let revision = answer.header.map_or(0, |header| header.revision);
    if connection.json {
        print_json(&put_json(&answer, revision))
    } else {
        print_put(&answer, revision)
    }
}

pub(super) async fn del(DelArguments { del, connection }: &DelArguments) -> Result<(), Failure> {
    // As in etcdctl. The user may have meant two keys, or one key with a space.
    if del.keys.has_end() && !del.range {
        let (first, end) = del.keys.bounds();
        notify(&format!(
            "del: deleting all keys from {:?} to before {:?} in {RANGE_DELAY:?}. Ctrl-C cancels; \
             --range avoids the delay",
            String::from_utf8_lossy(&first),
            String::from_utf8_lossy(&end)
        ));
        tokio::time::sleep(RANGE_DELAY).await;
    }
    let cluster = connection.cluster()?;
    let answer = cluster
        .write(&format!("del {}", del.keys.name()), async |channel| {
            let mut client = KvClient::new(channel).max_decoding_message_size(usize::MAX);
            client.delete_range(cluster.request(del.request())).await
        })
        .await?
        .into_inner();
    let revision = answer.header.map_or(0, |header| header.revision);
    if connection.json {
        return print_json(&del_json(del, &answer, revision));
    }
    print_del(&answer, revision)
}

fn read_stdin() -> Result<Bytes, Failure> {
    let mut value = Vec::new();
    std::io::stdin().read_to_end(&mut value).context("cannot read standard input")?;
    Ok(value.into())
}
