"""Three machines with etcd, which are migrated and rolled back by the commands of the guide."""

import itertools
import shutil

import pytest

from support import Failed, Writes, announced_warnings, eventually, manual, need, released, run, steps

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
        machine.allow_quick_restarts()
        machine.shell("sudo systemctl daemon-reload")
        machine.shell("sudo useradd --system etcd", "sudo systemctl start --no-block etcd")
    eventually(lambda: all(machine.unit("ActiveState", "etcd") == "active" for machine in machines))
    _, check, migrate, _, verify = steps("migrate.md")
    for machine in machines:
        machine.shell(check)

    def driftless(words):
        return machines[0].shell(f"driftless {words} --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379")

    [roll_back] = manual("guides/migrate.md", "Roll back")

    def interrupt_and_repeat(machine, procedure):
        """Each attempt gets one command further."""
        assert next(count for count in itertools.count(1) if not machine.is_interrupted(count, procedure)) > 1

    def wait_for_etcd():
        eventually(lambda: all(machine.unit("ActiveState", "etcd") == "active" for machine in machines))
        assert all("Go Version" in machine.shell("etcd --version") for machine in machines)
        writes.check()

    with Writes(driftless) as writes, announced_warnings("migrate.md", machines):
        # The first member returns to etcd after each command of its migration.
        for count in 1, 2, 3:
            assert machines[0].is_interrupted(count, migrate) == (count < 3)
            machines[0].shell(roll_back)
            wait_for_etcd()

        interrupt_and_repeat(machines[0], migrate)
        waiting = "waiting until a majority of the members is migrated"
        log = f"sudo journalctl _SYSTEMD_INVOCATION_ID={machines[0].unit('InvocationID', 'etcd')}"
        eventually(lambda: waiting in machines[0].shell(log))
        with pytest.raises(Failed, match="still runs"):
            machines[0].shell("sudo driftless data set-aside waiting --data-dir /var/lib/etcd")
        for machine in machines[1:]:
            interrupt_and_repeat(machine, migrate)
        assert "HEALTHY" in machines[0].shell(verify)
        writes.check()

        # A rollback that has stopped the member, or has also handed it back, is undone by the migration.
        for count in 1, 2:
            assert machines[0].is_interrupted(count, roll_back)
            machines[0].shell(migrate, verify)
            writes.check()

        removal = machines[0].shell("sudo apt-get remove --yes driftless 2>&1", "sudo apt-get install --yes ./*.deb")
        assert "etcd.service runs Driftless" in removal

        # The rollback of each member is interrupted after another command.
        for count, machine in enumerate(machines, 1):
            assert machine.is_interrupted(count, roll_back)
            machine.shell(roll_back, roll_back)
        wait_for_etcd()
    assert "Warning" not in machines[0].shell("sudo apt-get remove --yes driftless 2>&1")
