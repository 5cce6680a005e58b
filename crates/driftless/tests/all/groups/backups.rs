//! Backups of all groups, and exports between single clusters and groups.

use super::{
    Command, Counter, Hosts, RECORDERS, add, count, counter, create, ids, start, stop_all, whole,
};
use crate::support::recorder::Recorder;
use crate::support::soon;
use driftless::internal::{mark_as_replacement, mark_for_restore};
use driftless::{Builder, GroupError, GroupId, LocalCluster, NodeId, Typed};
use driftless_harness::{TIMEOUT, eventually_async};
use std::fs;
use std::time::{Duration, SystemTime};

#[tokio::test]
async fn fewer_hosts_start_from_a_backup_with_its_timers_and_request_ids() {
    let old = Hosts::new(4);
    let mut hosts = old.start_all();
    create(&hosts[0], (0..40).chain([RECORDERS]), &[2, 3, 4]).await;
    for group in 0..40 {
        add(&hosts[2], group, group).await;
    }
    let large = hosts[2].group::<Recorder>(GroupId(RECORDERS)).await.unwrap();
    for byte in 0..5 {
        large.propose(vec![byte; 1 << 20].into(), soon()).await.unwrap();
    }
    hosts[0].delete_group(GroupId(39)).await.unwrap();
    let client = old.connect(3).await.group::<Counter>(GroupId(1)).with_timeout(TIMEOUT);
    let request = client.request_id().await.unwrap();
    assert_eq!(client.call_once(request, Command::Add(10)).await, Ok(11));
    hosts.remove(1).stop().await;
    counter(&hosts[1], 2).await.call(Command::AddLater(Duration::from_secs(3))).await.unwrap();
    let file = old.cluster.directory_of(9);
    hosts[0].export(&file).await.unwrap();
    stop_all(hosts).await;

    let new = Hosts::new(2);
    let truncated = old.cluster.directory_of(8);
    fs::write(&truncated, &fs::read(&file).unwrap()[..3 << 20]).unwrap();
    let error = new.builder(1).start_from(&truncated).start_host().unwrap_err().to_string();
    assert!(error.contains("incomplete"), "{error}");
    for restarts in 0..2 {
        let hosts = [1, 2].map(|id| start(new.builder(id).start_from(&file)));
        create(&hosts[0], 0..39, &[1, 2]).await;
        assert_eq!(
            hosts[0].create_group(GroupId(39), ids(&[1])).await,
            Err(GroupError::Deleted(GroupId(39)))
        );
        let client = new.connect(1).await.group::<Counter>(GroupId(1)).with_timeout(TIMEOUT);
        assert_eq!(client.call_once(request, Command::Add(10)).await, Ok(11));
        eventually_async("the timer fires", async || {
            (count(&hosts[0], 2).await == 3).then_some(())
        })
        .await;
        for group in 3..39 {
            assert_eq!(add(&hosts[1], group, 1).await, group + restarts + 1);
        }
        whole(&hosts[0]).await;
        let restored = hosts[0].group::<Recorder>(GroupId(RECORDERS)).await.unwrap();
        assert!(*restored.reader().lock().unwrap() == *large.reader().lock().unwrap());
        stop_all(hosts).await;
    }
}

#[tokio::test]
async fn a_single_cluster_becomes_a_group_and_a_single_cluster_again() {
    let cluster = Hosts::new(3);
    let [file, other, foreign] = [7, 8, 9].map(|id| cluster.cluster.directory_of(id));
    let single = LocalCluster::start(1, |_| Typed::<Counter>::new()).unwrap();
    single.leader().await.export(&other).await.unwrap();
    single.leader().await.call(Command::Add(5)).await.unwrap();
    single.leader().await.export(&file).await.unwrap();
    let recorder = LocalCluster::start(1, |_| Recorder::default()).unwrap();
    recorder.leader().await.export(&foreign).await.unwrap();

    let mut hosts = cluster.start_all();
    let import = async |host: &driftless::Host, file| {
        host.import_group(GroupId(0), ids(&[1, 2]), file).await
    };
    assert!(matches!(import(&hosts[0], &foreign).await, Err(GroupError::Invalid(_))));
    assert!(matches!(import(&hosts[2], &file).await, Err(GroupError::Invalid(_))));
    assert!(hosts[0].groups().await.unwrap().is_empty());

    // Without a majority of the group, the import cannot end. It is repeated on the other host.
    hosts.remove(1).stop().await;
    assert!(import(&hosts[0].with_timeout(Duration::from_secs(1)), &file).await.is_err());
    hosts.insert(1, cluster.start(2));
    import(&hosts[1], &file).await.unwrap();
    assert_eq!(add(&hosts[0], 0, 1).await, 6);
    import(&hosts[0], &file).await.unwrap();
    assert!(matches!(import(&hosts[0], &other).await, Err(GroupError::Invalid(_))));
    hosts[0].move_group(GroupId(0), ids(&[3])).await.unwrap();
    counter(&hosts[2], 0).await.export(&file).await.unwrap();
    stop_all(hosts).await;

    let builder =
        Builder::new(NodeId(1), "again", cluster.cluster.directory_of(6), Typed::<Counter>::new());
    let again = builder.members(["127.0.0.1:0"]).start_from(&file).start().unwrap();
    assert_eq!(again.handle().with_timeout(TIMEOUT).call(Command::Add(1)).await, Ok(7));
    again.stop().await;
}

#[cfg(unix)]
#[tokio::test]
async fn an_export_follows_a_link_and_replaces_no_special_file() {
    let directory = tempfile::tempdir().unwrap();
    let [target, link, socket] =
        ["target", "link", "socket"].map(|name| directory.path().join(name));
    fs::write(&target, "").unwrap();
    std::os::unix::fs::symlink(&target, &link).unwrap();
    let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    let single = LocalCluster::start(1, |_| Typed::<Counter>::new()).unwrap();
    single.leader().await.export(&link).await.unwrap();
    assert!(link.is_symlink() && target.metadata().unwrap().len() > 0);
    assert!(single.leader().await.export(&socket).await.is_err());
}

#[tokio::test]
async fn a_backup_replaces_a_damaged_snapshot_and_a_start_refuses_a_later_file() {
    let old = Hosts::new(1);
    let host = old.start(1);
    create(&host, [7], &[1]).await;
    add(&host, 7, 5).await;
    let file = old.cluster.directory.path().join("backup");
    host.export(&file).await.unwrap();
    for entry in fs::read_dir(old.cluster.directory_of(1).join("snapshots")).unwrap() {
        let path = entry.unwrap().path();
        let mut bytes = fs::read(&path).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(path, bytes).unwrap();
    }
    host.export(&file).await.unwrap();
    host.stop().await;
    let host = old.start(1);
    assert_eq!(count(&host, 7).await, 5);

    let new = Hosts::new(1);
    let directory = new.cluster.directory_of(1);
    fs::create_dir_all(&directory).unwrap();
    mark_for_restore(&directory, &file).unwrap();
    host.export(&file).await.unwrap();
    let earlier = SystemTime::now() - Duration::from_secs(1_000);
    fs::File::options().write(true).open(&file).unwrap().set_modified(earlier).unwrap();
    assert!(!file.with_added_extension("kept-1").exists());
    let refusal = new.builder(1).start_host().unwrap_err().to_string();
    assert!(refusal.contains("has changed since"), "{refusal}");
    mark_for_restore(&directory, &file).unwrap();
    let restored = new.start(1);
    assert_eq!(count(&restored, 7).await, 5);
    stop_all([host, restored]).await;
}

#[tokio::test]
async fn an_import_into_a_group_whose_only_disk_was_replaced_is_refused() {
    let cluster = Hosts::new(3);
    let mut hosts = cluster.start_all();
    create(&hosts[0], [0], &[1]).await;
    add(&hosts[0], 0, 5).await;
    let file = cluster.cluster.directory.path().join("export");
    counter(&hosts[0], 0).await.export(&file).await.unwrap();
    hosts[2].import_group(GroupId(1), ids(&[3]), &file).await.unwrap();

    stop_all(hosts.pop()).await;
    let directory = cluster.cluster.directory_of(3);
    fs::remove_dir_all(&directory).unwrap();
    fs::create_dir(&directory).unwrap();
    mark_as_replacement(&directory).unwrap();
    hosts.push(cluster.start(3));
    super::health_where(&hosts[0], |it| {
        it.to_string().contains("too many of its disks were replaced")
    })
    .await;
    let refusal = hosts[2].import_group(GroupId(1), ids(&[3]), &file).await.unwrap_err();
    assert!(refusal.to_string().contains("under another ID"), "{refusal}");
    hosts[2].import_group(GroupId(2), ids(&[3]), &file).await.unwrap();
    assert_eq!(count(&hosts[2], 2).await, 5);
    stop_all(hosts).await;
}
