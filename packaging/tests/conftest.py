"""The network of the tests, their fixtures, and the report of skipped tests."""

import pytest

from containers import Image
from machines import Machine
from support import released, run


@pytest.fixture(scope="session", autouse=True)
def network():
    assert run("ip", "-oneline", "link").count("state UP") == 0, "start the tests with packaging/check"
    run("mount", "-t", "tmpfs", "run", "/run")
    batch = "link set lo up\nlink add br0 type bridge\naddress add 10.0.0.254/24 dev br0\nlink set br0 up\n"
    run("ip", "-batch", "-", stdin=batch)


@pytest.fixture
def boot(tmp_path):
    """Boots this number of empty machines. They have the addresses of the manual, from 10.0.0.1 on."""
    machines = []

    def boot(count):
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "id_ed25519")
        machines.extend(Machine(tmp_path, number) for number in range(1, count + 1))
        for machine in machines:
            machine.wait_for_boot()
        return machines

    yield boot
    for machine in machines:
        machine.power_off()


@pytest.fixture(scope="session")
def image(tmp_path_factory):
    return Image.pull(f"oci-archive:{released('*.oci.tar')}", tmp_path_factory.mktemp("image"))


def pytest_terminal_summary(terminalreporter):
    for report in terminalreporter.stats.get("skipped", []):
        terminalreporter.write_line(f"SKIPPED: {report.head_line}: {report.longrepr[2].removeprefix('Skipped: ')}")
