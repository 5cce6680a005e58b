//! Downgrades, alarms, hashes, and the load of a member.

use crate::support::{Server, put_request, range_request, start};
use driftless_etcd_api::{self as pb, DowngradeAction, client::LoadClient};
use tonic::{Code, Status};

async fn downgrade(
    server: &Server,
    action: DowngradeAction,
    version: &str,
) -> Result<String, Status> {
    let request = pb::DowngradeRequest { action: action as i32, version: version.to_owned() };
    Ok(server.maintenance().downgrade(request).await?.into_inner().version)
}

#[tokio::test]
async fn members_can_return_to_the_previous_release_until_all_run_this_one() {
    let server = start().await;
    for action in [DowngradeAction::Validate, DowngradeAction::Enable] {
        server.backend.agree_on_store(1);
        for (version, message) in [
            ("", "etcdserver: wrong downgrade target version format"),
            ("latest", "etcdserver: wrong downgrade target version format"),
            ("3.5.0", "etcdserver: invalid downgrade target version"),
            ("3.7", "etcdserver: invalid downgrade target version"),
        ] {
            let status = downgrade(&server, action, version).await.unwrap_err();
            assert_eq!((status.code(), status.message()), (Code::InvalidArgument, message));
        }
        assert_eq!(downgrade(&server, action, "3.6").await.unwrap(), "3.7");

        server.backend.agree_on_store(4);
        let status = downgrade(&server, action, "3.6.0").await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument);
        let text = "etcdserver: invalid downgrade target version: the members have agreed on";
        assert!(status.message().starts_with(text), "{status:?}");
    }
    assert_eq!(downgrade(&server, DowngradeAction::Cancel, "").await.unwrap(), "3.7");
}

#[tokio::test]
async fn the_heaviest_clients_and_prefixes_are_known() {
    let server = start().await;
    for n in 0..5 {
        server.put(&format!("/registry/pods/{n}"), &"x".repeat(10_000)).await;
        server.put("/registry/nodes/1", "").await;
    }
    server.put("other", "").await;
    let load = LoadClient::new(server.channel.clone()).load(pb::LoadRequest {}).await.unwrap();
    let load = load.into_inner();
    let [client] = &load.clients[..] else { panic!("{load:?}") };
    assert_eq!((&client.name[..], client.requests), (&b"127.0.0.1"[..], 11));
    assert!(client.bytes > 50_000 && client.time_us > 0, "{client:?}");
    let prefixes: Vec<_> = load.prefixes.iter().map(|row| (&row.name[..], row.requests)).collect();
    let expected = [(&b"/registry/pods/"[..], 5), (b"/registry/nodes/", 5), (b"other", 1)];
    assert_eq!(prefixes, expected);
}

#[tokio::test]
async fn an_alarm_of_a_client_refuses_writes_until_it_is_disarmed() {
    use pb::AlarmAction::{Activate, Deactivate, Get};
    use pb::AlarmType::{Corrupt, Nospace};
    let server = start().await;
    for (kind, code) in [(Nospace, Code::ResourceExhausted), (Corrupt, Code::DataLoss)] {
        let alarm = async |action: pb::AlarmAction, member_id| {
            let request = pb::AlarmRequest { action: action as i32, member_id, alarm: kind as i32 };
            server.maintenance().alarm(request).await.unwrap().into_inner().alarms
        };
        let raised = [pb::AlarmMember { member_id: 123, alarm: kind as i32 }];
        for action in [Activate, Activate, Get] {
            assert_eq!(alarm(action, 123).await, raised);
        }
        assert_eq!(alarm(Deactivate, 0).await, []);
        assert_eq!(server.kv().put(put_request("a", "1")).await.unwrap_err().code(), code);
        let grant = pb::LeaseGrantRequest { ttl: 60, id: 0 };
        assert_eq!(server.leases().lease_grant(grant).await.unwrap_err().code(), code);
        let delete = pb::DeleteRangeRequest { key: "a".into(), ..Default::default() };
        assert_eq!(server.kv().delete_range(delete).await.is_ok(), kind == Nospace);
        server.kv().range(range_request("a", "")).await.unwrap();
        assert_eq!(alarm(Deactivate, 123).await, raised);
        assert_eq!(alarm(Get, 0).await, []);
        server.put("a", "1").await;
    }
    server.backend.agree_on_store(3);
    let raise = pb::AlarmRequest { action: Activate as i32, member_id: 0, alarm: Nospace as i32 };
    assert_eq!(server.maintenance().alarm(raise).await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn the_hash_of_a_revision_stays_when_it_is_compacted() {
    let server = start().await;
    server.put("a", "1").await;
    let revision = server.put("a", "2").await;
    let hash = async || server.maintenance().hash_kv(pb::HashKvRequest { revision }).await.unwrap();
    let before = hash().await.into_inner();
    server.compact(revision).await;
    assert_eq!(hash().await.into_inner(), before);
}
