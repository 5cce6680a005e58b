"""Three machines with etcd, which are migrated and rolled back by the commands of the guide."""

import shutil

import pytest

from support import Writes, eventually, manual, need, released, run, steps

UNIT = """[Service]
Type=notify
User=etcd
StateDirectory=etcd
Environment=ETCD_NAME={name} ETCD_DATA_DIR=/var/lib/etcd ETCD_INITIAL_CLUSTER={peers}
ExecStart=/usr/bin/etcd --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://{address}:2379 \
    --listen-peer-urls http://{address}:2380 --initial-advertise-peer-urls http://{address}:2380
"""


def test_etcd_is_migrated_and_rolled_back(boot):
    need("etcd")
    if "Version: 3.7" not in run("etcd", "--version"):
        pytest.skip("install etcd 3.7")
    machines = boot(3)
    peers = ",".join(f"{machine.name}=http://{machine.address}:2380" for machine in machines)
    for machine in machines:
        shutil.copy(shutil.which("etcd"), machine.root / "usr/bin/etcd")
        shutil.copy(released("*.deb"), machine.home)
        unit = UNIT.format(name=machine.name, address=machine.address, peers=peers)
        (machine.root / "etc/systemd/system/etcd.service").write_text(unit)
        machine.shell("sudo useradd --system etcd", "sudo systemctl start --no-block etcd")
    eventually(lambda: all(machine.unit("ActiveState", "etcd") == "active" for machine in machines))
    _, check, migrate, _, verify = steps("migrate.md")
    for machine in machines:
        machine.shell(check)

    def driftless(words):
        return machines[0].shell(f"driftless {words} --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379")

    with Writes(driftless) as writes:
        machines[0].shell(migrate)
        waiting = "waiting until a majority of the members is migrated"
        eventually(lambda: waiting in machines[0].shell("sudo journalctl --unit=etcd"))
        for machine in machines[1:]:
            machine.shell(migrate)
        assert "HEALTHY" in machines[0].shell(verify)
        writes.check()
        for machine in machines:
            machine.shell(*manual("guides/migrate.md", "Roll back"))
        eventually(lambda: all(machine.unit("ActiveState", "etcd") == "active" for machine in machines))
    assert all("Go Version" in machine.shell("etcd --version") for machine in machines)
