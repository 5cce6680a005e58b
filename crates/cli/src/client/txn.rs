//! `txn`: a transaction from standard input.

use super::Connection;
use super::key_output::{del_json, get_json, print_del, print_get, print_put, put_json};
use super::leases::failure_with_lease;
use super::txn_input::{Operation, Transaction};
use crate::failure::Failure;
use crate::output::{print, print_json};
use clap::Args;
use driftless_etcd_api::client::KvClient;
use driftless_etcd_api::response_op::Response;
use serde_json::json;
use std::io::IsTerminal as _;

/// Run several requests atomically, depending on conditions
#[derive(Args)]
#[command(
    after_help = r#"The input is that of `etcdctl txn`. It has three parts, each of which ends with an empty line:
the conditions, the requests if all of them hold, and the requests otherwise.

A condition compares value, version, create, mod or lease of a key with =, !=, < or >. A request is a
get, put or del with its options. The first line of the output is SUCCESS or FAILURE, and the exit
code is 0 for both.

Example: create a key, or read it if it exists
  printf '%s\n' 'create("owner") = "0"' '' 'put owner "worker 1"' '' 'get owner' '' | driftless txn"#
)]
pub(crate) struct TxnArguments {
    /// Ask for each part, also if the input is not a terminal
    #[arg(short, long)]
    interactive: bool,
    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn txn(arguments: &TxnArguments) -> Result<(), Failure> {
    let cluster = arguments.connection.cluster()?;
    let stdin = std::io::stdin();
    let transaction =
        Transaction::read(stdin.lock(), arguments.interactive || stdin.is_terminal())?;
    let answer = cluster
        .write("txn", async |channel| {
            let mut client = KvClient::new(channel).max_decoding_message_size(usize::MAX);
            client.txn(cluster.request(transaction.request())).await
        })
        .await
        .map_err(failure_with_lease)?
        .into_inner();
    let revision = answer.header.map_or(0, |header| header.revision);
    let operations = if answer.succeeded { &transaction.success } else { &transaction.failure };
    let mut results = operations.iter().zip(answer.responses.iter().map(|it| &it.response));
    let mismatch = || Failure::new("txn: it was executed, but a response does not fit its request");
    if arguments.connection.json {
        let responses = results.map(|result| match result {
            (_, Some(Response::ResponseRange(it))) => Ok(json!({ "get": get_json(it, revision) })),
            (_, Some(Response::ResponsePut(it))) => Ok(json!({ "put": put_json(it, revision) })),
            (Operation::Del(del), Some(Response::ResponseDeleteRange(it))) => {
                Ok(json!({ "del": del_json(del, it, revision) }))
            }
            _ => Err(mismatch()),
        });
        let responses = responses.collect::<Result<Vec<_>, _>>()?;
        return print_json(
            &json!({ "succeeded": answer.succeeded, "revision": revision, "responses": responses }),
        );
    }
    print(if answer.succeeded { "SUCCESS\n" } else { "FAILURE\n" })?;
    results.try_for_each(|result| {
        print("\n")?;
        match result {
            (Operation::Get(get), Some(Response::ResponseRange(it))) => print_get(get, it),
            (_, Some(Response::ResponsePut(it))) => print_put(it, revision),
            (_, Some(Response::ResponseDeleteRange(it))) => print_del(it, revision),
            _ => Err(mismatch()),
        }
    })
}
