"""Three machines, which are installed, restarted, upgraded and restored by the commands of the manual.

No acknowledged write may be lost, and a wrong CA must end a rolling restart.
"""

import itertools
import json
import re
import shutil

import pytest

from support import (
    REPOSITORY,
    Failed,
    Writes,
    announced_warnings,
    earlier_release,
    eventually,
    manual,
    released,
    run,
    steps,
)

INSTALL, UPGRADE, BACKUP = steps("install.md"), steps("upgrade.md"), steps("backup.md")
SESSION = "source ~/driftless/cluster.sh"


def with_later_version(package, folder):
    run("dpkg-deb", "--raw-extract", package, folder)
    control = folder / "DEBIAN/control"
    control.write_text(re.sub("Version: .*", "Version: 9.0.0", control.read_text()))
    run("dpkg-deb", "--build", "-Znone", folder, folder.parent)
    return next(folder.parent.glob("driftless_9.0.0_*.deb"))


def test_a_cluster_is_installed_restarted_upgraded_and_restored(boot, tmp_path):
    machines = boot(3)
    admin = machines[0]

    def driftless(words):
        return admin.shell(SESSION, f"driftless {words}")

    def processes():
        return [machine.unit("MainPID") for machine in machines]

    shutil.copy(released("*.deb"), admin.home)
    with announced_warnings("install.md", machines):
        output = admin.shell(*INSTALL)
    assert "HEALTHY" in output and "no damage found" in output
    assert len(json.loads(driftless("members --json"))["members"]) == 3
    assert [machine.unit("UnitFileState") for machine in machines] == ["enabled"] * 3
    with pytest.raises(Failed, match="certificate"):
        admin.shell(SESSION, "unset DRIFTLESS_CERT DRIFTLESS_KEY", "driftless get greeting")

    with pytest.raises(Failed, match="machine1 has data"):
        admin.shell(SESSION, INSTALL[3])

    with Writes(driftless) as writes, announced_warnings("upgrade.md", machines):
        authority = (admin.home / "driftless/client-ca.key").read_text()
        admin.shell(SESSION, INSTALL[2], INSTALL[4], *manual("guides/install.md", "Enable authentication"))
        assert (admin.home / "driftless/client-ca.key").read_text() == authority
        renewed = (admin.home / "driftless/n1.crt").read_text()
        eventually(lambda: renewed in admin.shell(f"openssl s_client -connect {admin.address}:2379 || true"))

        # The members read a changed setting, and compact.
        for machine in machines:
            machine.shell("sudo sed -i 's/RETENTION=1h/RETENTION=2s/' /etc/default/driftless")
        before = processes()
        admin.shell(SESSION, UPGRADE[2])
        assert all(old != new for old, new in zip(before, processes(), strict=True))
        eventually(lambda: "compacted" in driftless("get greeting --rev 2 2>&1 || true"))

        shutil.copy(with_later_version(released("*.deb"), tmp_path / "later"), admin.home)
        before = processes()
        admin.shell(SESSION, *UPGRADE[:2])
        assert [machine.shell("dpkg-query --show driftless") for machine in machines] == ["driftless\t9.0.0\n"] * 3
        assert processes() == before
        admin.shell(SESSION, *UPGRADE[2:])

    # The moment before a mistake is restored. One machine has also lost its data directory.
    revision = json.loads(driftless("put last write --json"))["revision"]
    eventually(lambda: f"revision {revision} " in admin.shell("sudo driftless backup verify /var/lib/driftless-backup"))
    export, name, replace, backup = BACKUP
    # Without a snapshot, the step that replaces the data stops no member.
    before = processes()
    with pytest.raises(Failed):
        admin.shell(SESSION, name, replace)
    assert processes() == before
    export = export.replace("2026-12-21 15:00", admin.shell("date -u +%FT%T.%NZ").strip())
    driftless("del --prefix load/")
    eventually(lambda: f"revision {revision + 1} " in admin.shell(*manual("guides/backup.md", "Check the backup")))
    machines[2].shell("sudo systemctl stop driftless", "sudo rm -r /var/lib/driftless")
    with announced_warnings("backup.md", machines):
        assert "no damage found" in admin.shell(SESSION, export, name, replace, backup)
    writes.check()
    driftless("put after restore")
    assert "true" in driftless("auth status --json")
    assert machines[1].shell("sudo sh -c 'ls /var/lib/driftless/replacement.*/old/member'")

    # With a wrong CA, the rolling restart ends at the first member, and the others serve.
    admin.shell("sudo sed -i 's/peer-ca.crt/client-ca.crt/' /etc/default/driftless")
    before = processes()
    with pytest.raises(Failed, match="timeout"):
        admin.shell(SESSION, UPGRADE[2])
    assert processes()[1:] == before[1:]
    assert any("trusted CA" in line for line in admin.warnings())
    driftless(f"put still serving --endpoints https://{machines[1].address}:2379")


def test_a_restore_and_its_undo_are_interrupted_after_each_command(boot):
    admin, *_ = machines = boot(3)
    for machine in machines:
        machine.allow_quick_restarts()
    shutil.copy(released("*.deb"), admin.home)
    admin.shell(*INSTALL)
    export, name, *restore = BACKUP
    restore, [undo] = "\n".join(restore), manual("guides/backup.md", "Undo")
    serial = itertools.count()

    def driftless(words):
        return admin.shell(SESSION, f"driftless {words}")

    def put():
        key = f"key/{next(serial)}"
        eventually(lambda: driftless(f"put {key} value"))
        return key

    def check(expected):
        """Each member has exactly these keys."""
        for number in 1, 2, 3:
            get = f"get --prefix key/ --keys-only -w simple --endpoints https://10.0.0.{number}:2379"
            assert set(eventually(lambda get=get: driftless(get)).split()) == expected

    def wait_for_backup():
        revision = json.loads(driftless("put last write --json"))["revision"]
        eventually(lambda: f"revision {revision} " in admin.shell(*manual("guides/backup.md", "Check the backup")))

    saved = {put()}
    wait_for_backup()
    admin.shell(SESSION, re.sub(" --time .*", "", export))
    put()

    # The restore is repeated after each interruption, and gets one command further each time.
    for count in itertools.count(1):
        if not admin.is_interrupted(count, SESSION, name, restore):
            break
    assert count > 12
    check(saved)
    live = saved | {put()}
    admin.shell(SESSION, name, restore)
    check(live)

    # Later restores are undone. The first restore must stay in effect, with all writes after it.
    for count in itertools.count(1):
        session = SESSION, name, f"label=second-{count}"
        is_interrupted = admin.is_interrupted(count, *session, restore)
        if not is_interrupted:
            put()
            for undone in itertools.count(1):
                if not admin.is_interrupted(undone, *session, undo):
                    break
        admin.shell(*session, undo)
        check(live)
        live.add(put())
        if not is_interrupted:
            break
    wait_for_backup()


def test_lost_members_are_replaced_and_the_cluster_is_monitored(boot):
    admin, lost, reused, _ = machines = boot(4)
    admin.allow_quick_restarts()
    shutil.copy(released("*.deb"), admin.home)
    admin.shell(*INSTALL)
    find, _, *replace = steps("replace-member.md")

    def driftless(words):
        return admin.shell(SESSION, f"driftless {words}")

    def member_id(name):
        [found] = (it["id"] for it in json.loads(driftless("members --json"))["members"] if it["name"] == name)
        return found

    with Writes(driftless), announced_warnings("replace-member.md", machines):
        lost.shell("sudo systemctl stop driftless ssh")
        first = find.replace("8e9e05c52164694d", member_id("n2"))
        admin.shell(SESSION, first, *INSTALL[:3])
        ids = set()
        for count in itertools.count(1):
            is_interrupted = admin.is_interrupted(count, SESSION, first, "\n".join(replace))
            ids.add(member_id("n2"))
            if not is_interrupted:
                break
        assert count > 4 and len(ids) == 1

        # The machine of n3 is reused, and the first attempt has ended after the removal.
        reused.shell("sudo systemctl disable --now driftless")
        second = find.replace("n2 id=8e9e05c52164694d", f"n3 id={member_id('n3')}").replace("10.0.0.4", reused.address)
        driftless("member remove n3")
        admin.shell(SESSION, second, *replace, *replace)
    assert reused.shell("sudo sh -c 'ls /var/lib/driftless/replacement.*/old/member'")
    assert "10.0.0.4:2380" in driftless("members") and "10.0.0.4" in admin.shell(SESSION, "echo $peers")
    assert "driftless_failures_survived 1" in admin.shell(SESSION, *steps("monitor.md"))


def test_a_cluster_with_the_unit_of_0_1_2_is_upgraded(boot):
    program = earlier_release()
    unit = run("git", "-C", REPOSITORY, "show", "c6999dd3:packaging/systemd/driftless.service")
    machines = boot(3)
    peers = ",".join(f"{machine.name}=http://{machine.address}:2380" for machine in machines)
    for machine in machines:
        shutil.copy(program, machine.root / "usr/bin/driftless")
        shutil.copy(released("*.deb"), machine.home)
        (machine.root / "etc/systemd/system/driftless.service").write_text(unit)
        (machine.root / "etc/default/driftless").write_text(
            f"ETCD_LISTEN_CLIENT_URLS=http://{machine.address}:2379\n"
            f"ETCD_LISTEN_PEER_URLS=http://{machine.address}:2380\n"
            f"ETCD_INITIAL_ADVERTISE_PEER_URLS=http://{machine.address}:2380\n"
            f"ETCD_INITIAL_CLUSTER={peers}\n"
        )
        machine.shell("sudo systemctl daemon-reload", "sudo systemctl enable --now --no-block driftless")

    def driftless(words):
        return machines[0].shell(f"driftless {words} --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379")

    eventually(lambda: driftless("put before upgrade"))
    for machine in machines:
        machine.shell("sudo systemctl stop driftless")
    for machine in machines:
        machine.shell(*manual("operators/upgrades.md", "From the unit of 0.1.2 to the Debian package"))
    eventually(lambda: "protocol 5" in driftless("status --check"))
    for machine in machines:
        assert machine.unit("DynamicUser") == "no" and machine.unit("UnitFileState") == "enabled"
        assert machine.shell("stat --format=%U:%F /var/lib/driftless") == "driftless:directory\n"
    assert driftless("get before --print-value-only") == "upgrade\n"
