//! Uses the items that the manual of the last release names, but none of its programs. It is compiled, and never run.

#![allow(dead_code)]

use driftless::machine::StateMachine;
use driftless::{
    AgreedTime, App, Builder, CallError, Client, ClientPort, Context, GroupError, GroupId, Groups,
    Handle, Host, LocalCluster, LocalHosts, NodeId, NodeOptions, Notice, Queries, RequestError,
    Tls, TlsOptions, Typed, raft,
};
use driftless_sqlite::{Sql, SqlApp, SqlEvents, SqlQueries, Sqlite, rusqlite};
use std::time::Duration;
use tokio::time::Instant;

type Outcome = Result<(), Box<dyn std::error::Error>>;

fn application<A: Queries + Clone>(app: &mut A, context: &Context<A>, query: A::Query)
where
    A::Command: Clone,
{
    let _ = (A::after_restore, A::check, A::DROPPED_FIELDS, context.timer());
    let _ = |time: AgreedTime| app.query_at(query, time);
    let _ = Typed::<A>::new().with_frozen_copies();
}

fn machine_on_bytes<M: StateMachine>(machine: fn(GroupId, NodeId) -> M) {
    let _ = (M::frees_space, M::state_to_compare, M::reply_digest, M::snapshot_bytes);
    let _ = (M::failure, M::sync_job, M::try_apply, M::use_directory);
    let _ = Groups::new().bytes(1..10, machine);
}

fn in_sqlite<D: SqlEvents + SqlQueries>(
    sql: &Sql,
    context: &mut driftless_sqlite::Context<D>,
    event: &D::Event,
) -> driftless_sqlite::Result<Vec<rusqlite::types::Value>> {
    context.emit("topic", event);
    let _ = (<D as SqlApp>::frees_space, sql.version(), Typed::<Sqlite<D>>::with_queries());
    Ok(sql.query_all("SELECT 1", [], |row| row.get(0))?)
}

async fn options<A: App>(builder: Builder<Typed<A>>, time: Duration) -> Outcome {
    let tls = Tls::load(TlsOptions::mutual("member.crt", "member.key", "ca.crt"))?;
    let port = ClientPort::new("a:1").advertise("b:1").tls(tls.clone());
    let port = port.connections_max(1).pending_max(1).session_timeout(time).sessions_max(1);
    Client::<A>::connect_with_tls("name", "b:1", tls.clone()).await?;

    let mut options = NodeOptions::new(NodeId(1));
    options.pending_bytes_max = 1;
    options.snapshot_chunk_bytes = 1;
    options.raft.check_quorum = true;
    options.raft.commit_zones_min = 1;
    options.raft.election_jitter_us = 1;
    options.raft.election_rank = 1;
    options.raft.inflight_bytes_max = 1;
    options.raft.inflight_messages_max = 1;
    options.raft.lease_drift_ppm = Some(1);
    options.raft.pre_vote = true;
    options.raft.promotion = raft::Promotion::All;
    options.raft.quiesce_after_us = Some(1);
    options.raft.snapshots_from_followers = true;

    let builder = builder.options(options).tls(tls).listen_for_clients(port).join().witness();
    let builder = builder.allow_joins().readmit_lost_disks().compare_every(time);
    let builder = builder.apply_bytes_max(1).cache_bytes_max(1).pending_bytes_max(1);
    let builder = builder.retained_entries(1).snapshot_every_bytes(1);
    builder.heartbeat_interval(time).quiesce_after(time).start()?.stop().await;
    Ok(())
}

async fn member<A: App>(handle: Handle<Typed<A>>, id: NodeId, deadline: Instant) -> Outcome {
    handle.add_learner(id, "a:1", deadline).await?;
    handle.add_voter(id, "a:1", deadline).await?;
    handle.add_witness(id, "a:1", deadline).await?;
    handle.promote(id, deadline).await?;
    handle.remove(id, deadline).await?;
    handle.transfer_leadership(id, deadline).await?;
    handle.update_address(id, "a:1", deadline).await?;
    let _ = (handle.followers(), handle.prometheus(), handle.reader().time());
    let _ = (handle.watch_comparison(), handle.watch_members());
    handle.choose_state().await?;
    handle.clone().stop_gracefully(Duration::ZERO).await;
    handle.stop().await;
    driftless::recover("directory")?;
    Ok(())
}

async fn host(host: Host, id: NodeId, group: GroupId) -> Outcome {
    host.drain(id).await?;
    host.export("file").await?;
    host.export_without("file", [group]).await?;
    host.groups().await?;
    host.grow_groups(3).await?;
    host.hand_over().await?;
    host.member_id(group, id).await?;
    host.plan_rebalance().await?;
    host.prometheus().await?;
    host.ready().await?;
    host.rebalance().await?;
    host.remove_host(id).await?;
    let _ = (host.hosts(), host.health().await?.problems);
    host.clone().stop().await;
    host.stop_gracefully(Duration::ZERO).await;
    Ok(())
}

async fn tests<A: App>(cluster: LocalCluster<Typed<A>>, hosts: LocalHosts, id: NodeId) -> Outcome {
    cluster.client().await?;
    cluster.cut(id, id);
    cluster.heal(id, id);
    hosts.isolate(id);
    hosts.heal_all();
    Ok(())
}

fn errors(call: CallError, request: RequestError, group: GroupError, notice: Notice<()>) {
    use CallError::{DiskFull, Expired, Failed, Invalid, NotAgreed, Refused};
    use CallError::{ReplyLost, TooLarge, TooManySessions};
    use RequestError::{Busy, Corrupt, NoHandler, NoLeader, ReplayMismatch, Undecided};

    let _ = matches!(call, DiskFull { .. } | Expired { .. } | Invalid { .. } | NotAgreed { .. });
    let _ = matches!(call, Refused { .. } | ReplyLost { .. } | TooLarge { .. });
    let _ = matches!(call, Failed { .. } | TooManySessions { .. });
    let _ = matches!(request, ReplayMismatch { .. } | Undecided { .. });
    let _ = matches!(request, Busy { .. } | Corrupt { .. } | NoHandler { .. } | NoLeader { .. });
    let _ = request.may_be_done();
    let _ = matches!(group, GroupError::Elsewhere { .. });
    let _ = matches!(notice, Notice::Gap { .. });
}

fn algorithm(change: raft::Change, input: raft::Input, effect: raft::Effect) {
    use raft::Change::{AddLearner, AddWitness, Demote, Promote, Readmit};
    use raft::Input::{ChangeMembership, Disconnected, DiskStalled, Read, TransferLeadership};

    let _ = matches!(change, AddLearner(_) | AddWitness(_) | Demote(_) | Promote(_));
    let _ = matches!(change, Readmit { .. });
    let _ = matches!(input, ChangeMembership { .. } | Disconnected { .. } | DiskStalled);
    let _ = matches!(input, Read { .. } | TransferLeadership { .. });
    let _ = matches!(effect, raft::Effect::Persist(_));
}
