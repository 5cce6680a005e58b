"""The test that `run` starts: check.py PROGRAM FOLDER."""

import base64
import os
import re
import shutil
import signal
import sys
import time
import traceback
from collections import Counter
from pathlib import Path
from typing import Any

from load import APPS, CORE, LEASES, REPLICAS, WIDGETS, Load, version
from plane import CONTROLLERS, EVENT_TTL, Lab, Machine, b64, run, say, until

NODES = int(os.environ.get("NODES", 200))
DEPLOYMENTS = [f"app-{number}" for number in range(int(os.environ.get("DEPLOYMENTS", 20)))]
KILLS = int(os.environ.get("KILLS", 4))
ORDER = os.environ.get("ORDER", "123")
failed: list[str] = []


def test(program: Path, folder: Path) -> None:
    if sorted(ORDER) != list("123"):
        sys.exit("ORDER must name each of the machines 1, 2 and 3 once")
    etcd = shutil.which("etcd") or sys.exit("etcd is not in PATH")
    lab = Lab(folder, Path(etcd).resolve())
    say(f"kubeadm has set up three members: {run(etcd, '--version').splitlines()[0]}")
    load = Load(lab.api, NODES)
    load.prepare()
    load.start_nodes()
    for name in DEPLOYMENTS:
        load.deploy(name)
    say(f"{len(DEPLOYMENTS) * REPLICAS} pods run on {NODES} nodes")
    load.start_writers(DEPLOYMENTS)
    leaders = holders(lab)

    exchange(lab, load, program)
    check_components(lab, leaders)
    kill_leaders(lab, load)
    load.stop_writers()
    check_components(lab, leaders)
    check_writes(load)
    check_store(lab, load)
    for message, count in load.errors.most_common(10):
        say(f"{count} requests failed: {message}")
    load.closed.set()
    recover(lab, load)


def check(what: str, holds: object, detail: object = "") -> None:
    say(f"ok: {what}" if holds else f"FAILED: {what}: {str(detail)[:1000]}")
    if not holds:
        failed.append(what)


def exchange(lab: Lab, load: Load, program: Path) -> None:
    """Changes one image after the other, with a minute after the first and no pause before the last."""

    def change(machine: Machine) -> None:
        began = time.monotonic()
        machine.stop("etcd")
        machine.install(program)
        machine.start("etcd")
        say(f"{machine.name} is migrated; etcd needed {time.monotonic() - began:.1f} s to exit")

    first, second, last = (lab.machines[int(number) - 1] for number in ORDER)
    before, since = lists(lab, load), time.monotonic()
    change(first)
    time.sleep(60)
    check("the first migrated member is ready", first.probe())
    say(f"longest pause of writes with one member migrated: {load.longest_pause(since):.1f} s")
    check("no informer has listed again", not (again := lists(lab, load) - before), again)

    before, since = lists(lab, load), time.monotonic()
    change(second)
    change(last)
    for machine in lab.machines:
        machine.await_ready()
    time.sleep(20)  # longer than the leases of the controllers
    say(f"longest pause of writes while the others were migrated: {load.longest_pause(since):.1f} s")
    check("no informer has listed again", not (again := lists(lab, load) - before), again)
    written = dict(load.acknowledged)
    check(f"{len(written)} acknowledged objects are intact", not (missing := load.missing(written)), missing)


def lists(lab: Lab, load: Load) -> Counter[str]:
    """Counts the lists of the test's informers, and of the API server's caches, which serve all other informers."""
    pattern = r"^apiserver_watch_cache_initializations_total(\S+) (\d+)$"
    caches = {labels: int(count) for labels, count in re.findall(pattern, lab.api.must("GET", "/metrics"), re.M)}
    if not caches:
        raise RuntimeError("the API server has no metric for the lists of its caches")
    return load.lists + Counter(caches)


def kill_leaders(lab: Lab, load: Load) -> None:
    for _ in range(KILLS):
        leader, since = until(30, "a leader", lab.leader), time.monotonic()
        leader.stop("etcd", signal.SIGKILL)
        time.sleep(2)
        leader.start("etcd")
        leader.await_ready()
        time.sleep(5)
        say(f"the leader {leader.name} was killed; longest pause of writes: {load.longest_pause(since):.1f} s")


def holders(lab: Lab) -> list[object]:
    leases = [lab.api.must("GET", f"{LEASES.format('kube-system')}/{name}")["spec"] for name in CONTROLLERS]
    return [(lease["holderIdentity"], lease.get("leaseTransitions", 0)) for lease in leases]


def check_components(lab: Lab, leaders: list[object]) -> None:
    ended = [pod for machine in lab.machines for pod, process in machine.pods.items() if process.poll() is not None]
    if ended or lab.incidents:
        raise RuntimeError(f"a kubelet would have restarted components: {lab.incidents or ended}")
    check("no component has exited or lost its leadership", holders(lab) == leaders)


def check_writes(load: Load) -> None:
    api, made = load.api, load.increments
    check("the test's threads ran", not load.crashes, load.crashes)
    missing = load.missing(load.acknowledged)
    check(f"{len(load.acknowledged)} acknowledged objects are intact", not missing, missing)
    counted = int(api.must("GET", f"{CORE}/configmaps/counter")["data"]["n"])
    check(f"the counter has {counted} after {dict(made)}", made["done"] <= counted <= made["done"] + made["unknown"])
    check("no consistent list was stale", not load.stale, load.stale)
    stored = sorted(map(version, load.items(WIDGETS)))
    check(f"a watch saw each of {len(stored)} custom resources once, in order", load.watched_widgets == stored)
    for query in ("", "?resourceVersion=0"):
        listed = sorted(map(version, api.must("GET", WIDGETS + query)["items"]))
        check(f"the list of widgets{query} equals the list in pages", listed == stored)
    lifetimes = [round(seconds, 1) for seconds in load.event_lifetimes]
    check(f"events ended after their {EVENT_TTL} s: {lifetimes}", min(lifetimes, default=0) >= EVENT_TTL)
    unready = [node["metadata"]["name"] for node in load.items("/api/v1/nodes") if node["spec"].get("taints")]
    check("all nodes are ready", not unready, unready)


def check_store(lab: Lab, load: Load) -> None:
    def read(machine: Machine, folder: str, **options: object) -> Any:
        return machine.store("kv/range", key=b64(f"{folder}/"), range_end=b64(f"{folder}0"), **options)

    def stored_pods() -> dict[str, int]:
        kvs = read(lab.first, "/registry/pods/load", keys_only=True).get("kvs", [])
        return {base64.b64decode(kv["key"]).decode().split("/")[-1]: int(kv["mod_revision"]) for kv in kvs}

    lab.api.must("DELETE", f"{APPS}/{DEPLOYMENTS[0]}")
    wanted = (len(DEPLOYMENTS) - 1) * REPLICAS
    until(60, "the pods of a deleted Deployment are deleted", lambda: len(stored_pods()) == wanted, 1)
    pods = {pod["metadata"]["name"]: version(pod) for pod in load.items(f"{CORE}/pods")}
    check(f"the API server's cache and the store have the same {wanted} pods", pods == stored_pods())
    revision = read(lab.first, "/none")["header"]["revision"]
    copies = [read(machine, "/registry", revision=revision)["kvs"] for machine in lab.machines]
    check(f"all members have the same {len(copies[0])} keys at revision {revision}", copies == [copies[0]] * 3)
    old = [read(machine, "/none", revision=load.watched_widgets[0]) for machine in lab.machines]
    check("the history is compacted", all("compacted" in answer.get("message", "") for answer in old), old)


def recover(lab: Lab, before: Load) -> None:
    """Follows "Operating etcd clusters for Kubernetes", with etcd's own tools and unchanged manifests."""
    file = lab.folder / "snapshot.db"
    flags = [f"--{flag}={path}" for flag, path in zip(("cacert", "cert", "key"), lab.store_files, strict=True)]
    run(*lab.first.enter, "etcdctl", "--endpoints=https://127.0.0.1:2379", *flags, "snapshot", "save", file)
    run("etcdutl", "--write-out=table", "snapshot", "status", file)
    cluster = ",".join(f"{machine.name}=https://{machine.ip}:2380" for machine in lab.machines)

    # The documented command has no options for the members, and creates a cluster of one.
    for machines in (lab.machines, [lab.first]):
        lab.api.must("POST", f"{CORE}/configmaps", {"metadata": {"name": "later"}})
        for pod in (*CONTROLLERS, "kube-apiserver"):  # the controllers would exit without the API server
            lab.first.stop(pod)
        for machine in lab.machines:
            machine.stop("etcd")
            machine.data.rename(machine.data.with_name(f"etcd-before-restoring-{len(machines)}"))
        for machine in machines:
            url = f"https://{machine.ip}:2380"
            member = ["--name", machine.name, "--initial-cluster", cluster, "--initial-advertise-peer-urls", url]
            run("etcdutl", "--data-dir", machine.data, "snapshot", "restore", file, *(member if machines[1:] else []))
            machine.start("etcd")
        for machine in machines:
            machine.await_ready()
        lab.start_api()
        load = Load(lab.api, NODES)
        load.start_nodes()
        lab.start_controllers()
        missing = load.missing(before.acknowledged)
        check(f"a restored cluster of {len(machines)} has all objects of the snapshot", not missing, missing)
        check("it has no later object", lab.api.call("GET", f"{CORE}/configmaps/later")[0] == 404)
        load.deploy("restored")
        check("it runs new pods", not lab.incidents and not load.crashes, lab.incidents + load.crashes)
        load.closed.set()


if __name__ == "__main__":
    try:
        test(Path(sys.argv[1]), Path(sys.argv[2]).resolve())
    except Exception as error:
        traceback.print_exc()
        failed.append(repr(error)[:200])
    print(f"FAILED: {'; '.join(failed)}" if failed else "passed", flush=True)
    os._exit(bool(failed))  # without waiting for threads. The other processes end with the PID namespace
