"""One machine: the life of the package, and what its unit permits.

`systemd-analyze verify` must have no warning.
"""

import shutil

import pytest

from support import Failed, eventually, manual, released

VALUE = "driftless get greeting --print-value-only"
VERIFY = "sudo systemd-analyze verify --man=no driftless.service driftless-backup.service 2>&1"


@pytest.fixture
def machine(boot):
    [machine] = boot(1)
    shutil.copy(released("*.deb"), machine.home)
    return machine


def test_the_archive_is_installed(machine):
    shutil.copy(released("*.tar.gz"), machine.home)
    machine.shell(*manual("operators/packages.md", "The archive"))
    assert machine.shell(VALUE) == "hello\n"
    assert machine.shell(VERIFY) == ""


def test_data_and_settings_outlast_the_package(machine):
    machine.shell(*manual("operators/packages.md", "The Debian package"))
    assert machine.shell(VERIFY) == ""
    machine.shell("echo ETCD_QUOTA_BACKEND_BYTES=123456789 | sudo tee -a /etc/default/driftless")
    settings = machine.shell("sudo cat /etc/default/driftless")
    for removal in "remove", "purge":
        machine.shell(f"sudo apt-get {removal} --yes driftless")
        assert machine.unit("MainPID") == "0"
        machine.shell("sudo apt-get install --yes ./driftless_*.deb", "sudo systemctl start driftless")
        assert machine.shell(VALUE) == "hello\n"
        assert machine.shell("sudo cat /etc/default/driftless") == settings


def test_a_forgotten_member_list_starts_no_cluster(machine):
    machine.shell("sudo apt-get install --yes ./driftless_*.deb")
    assert (machine.unit("ActiveState"), machine.unit("UnitFileState")) == ("inactive", "disabled")
    machine.shell(f"sudo sed -i '/URLS=/s/localhost/{machine.address}/' /etc/default/driftless")
    with pytest.raises(Failed):
        machine.shell("sudo systemctl start driftless")
    # A unit that waits for its restart would be activating.
    assert (machine.unit("ActiveState"), machine.unit("ExecMainStatus")) == ("failed", "2")
    eventually(lambda: "--initial-cluster" in machine.shell("sudo journalctl --unit=driftless"))


def test_the_unit_permits_other_directories_and_restarts_a_killed_member(machine):
    machine.shell(
        "sudo apt-get install --yes ./driftless_*.deb",
        "sudo install -d -o driftless /srv/wal",
        "sudo sed -i '/ADVERTISE_CLIENT/d; /LISTEN_CLIENT/s/localhost/0.0.0.0/' /etc/default/driftless",
        "sudo tee -a /etc/default/driftless <<'END'",
        "ETCD_WAL_DIR=/srv/wal",
        "ETCD_LOG_OUTPUTS=/var/log/driftless/member.log",
        "ETCD_ENABLE_LOG_ROTATION=true",
        """ETCD_LOG_ROTATION_CONFIG_JSON='{"maxsize": 1}'""",
        "END",
        # The first line makes the member rotate this file.
        "sudo install -d -o driftless -g driftless /var/log/driftless",
        "sudo -u driftless truncate --size=1M /var/log/driftless/member.log",
        "sudo systemctl start driftless",
        "driftless put greeting hello",
    )
    assert machine.shell("sudo ls /srv/wal/driftless")
    assert len(machine.shell("sudo ls /var/log/driftless").split()) == 2
    assert f"http://{machine.address}:2379" in machine.shell("driftless members")
    for restarts, signal in enumerate(["HUP", "KILL"], start=1):
        machine.shell(f"sudo systemctl kill --signal={signal} driftless")
        eventually(lambda restarts=restarts: machine.unit("NRestarts") == str(restarts))
        assert eventually(lambda: machine.shell(VALUE)) == "hello\n"

    # As with etcd, deleting the data directory wipes the member.
    machine.shell("sudo systemctl stop driftless", "sudo rm -r /var/lib/driftless /srv/wal/driftless")
    assert machine.unit("Result") == "success"
    with pytest.raises(Failed, match="exit code 4"):
        machine.shell("sudo systemctl start driftless", VALUE)
