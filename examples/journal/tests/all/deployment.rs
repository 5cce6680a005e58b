//! The pods, and the commands of their operator. Each start of a pod has new ports, as it would have a new IP address.

use crate::network::{Balancer, http};
use driftless::internal::{AdminError, Request, ask, mark_as_replacement};
use driftless_harness::{Process, Signal, command, eventually_async, reserve_address, signal};
use std::path::PathBuf;

pub(crate) const INITIAL: usize = 3;
const PODS_MAX: usize = 8;

pub(crate) struct Deployment {
    pods: Vec<Pod>,
    http_service: Balancer,
    client_service: Balancer,
    volumes: tempfile::TempDir,
}

struct Pod {
    /// Its stable peer address.
    name: Balancer,
    /// The process, and its address for HTTP.
    running: Option<(Process, String)>,
}

impl Deployment {
    pub(crate) fn new() -> Self {
        let mut pods = Vec::new();
        for _ in 0..PODS_MAX {
            pods.push(Pod { name: Balancer::new(), running: None });
        }
        Self {
            pods,
            http_service: Balancer::new(),
            client_service: Balancer::new(),
            volumes: driftless_harness::directory_for_members(),
        }
    }

    pub(crate) fn replicas(&self) -> usize {
        self.pods.iter().filter(|pod| pod.running.is_some()).count()
    }

    pub(crate) fn http_service(&self) -> String {
        self.http_service.address.clone()
    }

    pub(crate) fn client_service(&self) -> String {
        self.client_service.address.clone()
    }

    /// Kills any process of the pod, and starts a new one.
    pub(crate) fn start(&mut self, pod: usize) {
        self.pods[pod].running = None;
        let [peers, clients, http] = [(); 3].map(|()| reserve_address());
        let initial: Vec<&str> = self.pods[..INITIAL].iter().map(|it| &*it.name.address).collect();
        let process = Process::spawn(
            command(env!("CARGO_BIN_EXE_journal"))
                .env("PEER_ADDRESS", &self.pods[pod].name.address)
                .env("INITIAL_MEMBERS", initial.join(","))
                .env("DATA_DIR", self.volume(pod))
                .env("LISTEN_PEERS", &peers)
                .env("LISTEN_CLIENTS", &clients)
                .env("LISTEN_HTTP", &http),
        );
        self.pods[pod].name.point(pod, &peers);
        self.client_service.point(pod, &clients);
        self.http_service.point(pod, &http);
        self.pods[pod].running = Some((process, http));
    }

    pub(crate) fn terminate(&mut self, pod: usize) {
        let process = self.process(pod);
        signal(process.pid(), Signal::TERM);
        assert!(process.ended().success(), "{:?}", process.output);
    }

    pub(crate) fn delete_volume(&mut self, pod: usize) {
        self.process(pod).kill();
        std::fs::remove_dir_all(self.volume(pod)).unwrap();
        std::fs::create_dir(self.volume(pod)).unwrap();
    }

    /// Follows the guide, once the pod has said that it waits for that.
    pub(crate) async fn replace_disk(&mut self, pod: usize, id: &str) {
        self.process(pod).expect("has lost its disk");
        let other = (pod + 1) % INITIAL;
        let Err(AdminError::Negative(status)) = self.app(other, Request::Check) else {
            panic!("the cluster counts as healthy");
        };
        assert!(status.contains("replace-disk"), "{status}");

        mark_as_replacement(&self.volume(pod)).unwrap();
        eventually_async("it is admitted", async || self.app(other, Request::Readmit(id)).ok())
            .await;
    }

    pub(crate) async fn remove(&mut self, pod: usize, id: &str) {
        let other = (pod + 1) % INITIAL;
        eventually_async("it is removed", async || self.app(other, Request::Remove(id)).ok()).await;
        self.expect_removal(pod);
    }

    pub(crate) fn expect_removal(&mut self, pod: usize) {
        self.process(pod).expect("with a new data directory");
        assert!(!self.process(pod).ended().success());
    }

    /// Waits until all pods are ready, and are the only members of one healthy cluster.
    pub(crate) async fn wait_until_ready(&self) {
        for pod in 0..self.replicas() {
            eventually_async("the pod is ready", async || self.get(pod, "/ready").await).await;
        }
        let status =
            eventually_async("all are healthy", async || self.app(0, Request::Check).ok()).await;
        assert_eq!(status.matches("127.0.0.1:").count(), self.replicas(), "{status}");
    }

    pub(crate) async fn wait_until_may_stop(&self, pod: usize) {
        eventually_async("it may stop", async || self.app(pod, Request::MayStop).ok()).await;
    }

    /// In the form that the operator's commands accept.
    pub(crate) fn id_of(&self, pod: usize) -> String {
        let status = self.app(pod, Request::Status).unwrap();
        format!("0x{}", status.split_whitespace().nth(1).unwrap())
    }

    pub(crate) async fn get(&self, pod: usize, path: &str) -> Option<String> {
        let (_, address) = self.pods[pod].running.as_ref().unwrap();
        http(address, &format!("GET {path}"), "").await
    }

    fn app(&self, pod: usize, request: Request<'_>) -> Result<String, AdminError> {
        ask(&self.volume(pod), request)
    }

    fn process(&mut self, pod: usize) -> &mut Process {
        &mut self.pods[pod].running.as_mut().unwrap().0
    }

    fn volume(&self, pod: usize) -> PathBuf {
        self.volumes.path().join(pod.to_string())
    }
}
