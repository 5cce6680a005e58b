"""The scenarios of the library, which run its examples."""

import re
from collections import Counter

from machine import VOLUMES, DataLoss, Failure, Machine, Process

ACCOUNTS = range(4)


def typed_member(machine: Machine) -> None:
    """A member numbers tickets, and takes a snapshot after 40 entries."""
    program = machine.programs / "examples" / "typed_tickets"
    command = [str(program), "member", "1", "127.0.0.1:3101", "127.0.0.1:3001", "first/data"]
    member = machine.start(*command, has_fuse=True)
    client = machine.start(program, "client", "holder", "127.0.0.1:3001")

    def last_ticket() -> int:
        return max(map(int, re.findall(r"^(\d+)\n", machine.output(client), re.MULTILINE)), default=0)

    machine.wait_for([member, client], lambda: last_ticket() >= 30 or None)
    machine.cut_power()

    member = machine.start(*command)
    assert member.stdin
    # The member answers each line with its status.
    member.stdin.write(b"\n")
    member.stdin.flush()
    status = machine.wait_for([member], lambda: re.search(r"issued=(\d+) ", machine.output(member)))
    assert status
    if int(status[1]) < last_ticket():
        raise DataLoss(f"the client has ticket {last_ticket()}, but the member has issued only {status[1]}")


def sqlite_member(machine: Machine) -> None:
    """A member in SQLite takes a checkpoint for each export. Each transfer moves one unit."""
    bank, address = machine.programs / "bank", "127.0.0.1:3001"
    command = [str(bank), "serve", "1", "127.0.0.1:3101", address, "first/data"]
    export = [str(machine.programs / "driftless"), "app", "export", "export", "--data-dir", "first/data"]
    transfer = [str(bank), "transfer", address, "alice", "bob", "1"]
    requests = [[str(bank), "open", address, name, balance] for name, balance in [("alice", "100"), ("bob", "0")]]
    requests += [transfer, transfer, export, transfer, export, transfer]

    member = machine.start(*command, has_fuse=True)
    done: list[list[str]] = []
    for request in requests:
        if machine.wait_for([member], machine.start(*request).poll) != 0:
            break
        done.append(request)
    machine.cut_power()

    member = machine.start(*command)
    client = machine.start(bank, "balance", address, "bob")
    try:
        status = machine.wait_for([member], client.poll)
    except Failure as failure:
        raise DataLoss(f"the member does not start: {failure}") from failure
    # The transfer that was interrupted may have been applied.
    transfers = done.count(transfer)
    if len(done) >= 2 and (status != 0 or int(machine.output(client)) not in (transfers, transfers + 1)):
        raise DataLoss(f"after {transfers} transfers, the balance is {machine.output(client)}")


def three_hosts(machine: Machine) -> None:
    """All hosts lose their power at once, when the first of them reaches its sync. Each account is in its own group."""
    hosts = start_hosts(machine, has_fuse=True)
    balances: Counter[int] = Counter()
    for number in range(24):
        account = ACCOUNTS[number % len(ACCOUNTS)]
        balance = deposit(machine, hosts, account, 1)
        if balance is None:
            break
        balances[account] = balance
    machine.cut_power()

    hosts = start_hosts(machine, has_fuse=False)
    for account in ACCOUNTS:
        balance = deposit(machine, hosts, account, 0)
        assert balance is not None
        if balance < balances[account]:
            raise DataLoss(f"the balance of account {account} has fallen from {balances[account]} to {balance}")


def start_hosts(machine: Machine, has_fuse: bool) -> list[Process]:
    peers = "127.0.0.1:3101,127.0.0.1:3102,127.0.0.1:3103"
    return [
        machine.start(
            *(machine.programs / "accounts", "serve", f"127.0.0.1:300{number}", peers, str(number)),
            has_fuse=has_fuse,
            directory=VOLUMES[number % 2],
        )
        for number in (1, 2, 3)
    ]


def deposit(machine: Machine, hosts: list[Process], account: int, amount: int) -> int | None:
    """Returns the new balance, or `None` if the fuse has killed a host first."""
    while True:
        client = machine.start(machine.programs / "accounts", "deposit", "127.0.0.1:3001", str(account), str(amount))
        status = machine.wait_for(hosts, client.poll)
        if status is None:
            return None
        if status == 0:
            return int(machine.output(client))
        # The group may not exist yet.
        if machine.wait_for(hosts, lambda: "has started" in machine.output(hosts[0]) or None) is None:
            return None
