//! Downgrades, and the load of a member.

use crate::support::{Server, start};
use driftless_server::pb::{self, DowngradeAction, client::LoadClient};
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

        server.backend.agree_on_store(3);
        let status = downgrade(&server, action, "3.6.0").await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument);
        let text = "etcdserver: invalid downgrade target version: all members run this release";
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
