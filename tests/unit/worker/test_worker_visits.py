"""Which ports a worker opens for a visitor. The processes and their sockets are made up."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from grampus.errors import NotFound, Refused
from grampus.protocol import ConnectCommand, OpenPort
from grampus.worker.visits import visits

SESSION = 7
#: Each process listens on the port that equals its ID.
SHIMS, COMMANDS = {1: 1001, 2: 1002}, {1: 2001, 2: 2002}


class Listener:
    is_known = True

    def __init__(self, root):
        self.root = root

    def search(self, port):
        return port == self.root

    def find_ports(self):
        return [self.root]


@pytest.fixture
def relay():
    return Mock(find_problem=AsyncMock(return_value=""), is_missing=False)


@pytest.fixture
def open_port(monkeypatch, relay):
    monkeypatch.setattr(visits, "Listener", Listener)
    staged = {n: SimpleNamespace(slot=n, shim=pid) for n, pid in SHIMS.items()}
    worker = visits.Visits(staged, relay, lambda: SESSION, None)
    worker._commands = {str(n): SimpleNamespace(n=n, pid=pid) for n, pid in COMMANDS.items()}

    def open_port(n, port, session=SESSION):
        return asyncio.run(worker.answer(OpenPort(session=session, n=n, port=port, secret="s")))

    return open_port


@pytest.mark.parametrize("owners", [SHIMS, COMMANDS])
def test_a_port_opens_only_through_the_task_that_it_belongs_to(open_port, relay, owners):
    with pytest.raises(Refused, match=r"\(its ports: 1001, 2001\)"):
        open_port(1, owners[2])
    relay.add_port.assert_not_called()
    open_port(2, owners[2])
    relay.add_port.assert_called_once_with("s", "s", owners[2])


def test_an_attempt_of_an_earlier_session_is_not_taken_for_one_with_its_number(open_port):
    with pytest.raises(NotFound):
        open_port(1, SHIMS[1], SESSION - 1)


@pytest.fixture
def worker(monkeypatch, relay):
    monkeypatch.setattr(visits, "Listener", Listener)
    staged = Mock(get=lambda n: SimpleNamespace(slot=n, shim=1001))
    staged.running.return_value = [SimpleNamespace(n=1)]
    worker = visits.Visits(staged, relay, lambda: SESSION, None)
    worker._now = lambda: 100 + visits.UNUSED_S
    return worker


@pytest.mark.parametrize(
    ("n", "used_at", "is_known", "stays"),
    [(1, 100, True, True), (1, 99, True, False), (2, 100, True, False), (1, 100, False, False)],
)
def test_a_port_closes_with_its_task_its_listener_or_its_last_use(
    worker, relay, n, used_at, is_known, stays
):
    worker._ports["s"] = visits._Port(n, SimpleNamespace(is_known=is_known), used_at)
    worker._check()
    assert ("s" in worker._ports, relay.remove.called) == (stays, not stays)


def test_a_command_stops_with_its_task_and_is_forgotten_without_processes_and_client(worker):
    commands = {
        "running": Mock(n=1, account="ada"),
        "ended": Mock(n=2, pid=0, account="ada"),
        "over": Mock(n=1, pid=0, has_client=False),
        "tmux": Mock(n=1, has_client=False),
    }
    worker._commands = dict(commands)
    worker._check()
    assert [name for name, each in commands.items() if each.stop.called] == ["ended"]
    assert list(worker._commands) == ["running", "ended", "tmux"]
    assert worker.count_commands() == {"ada": 2}
    with pytest.raises(NotFound, match="the command is gone"):
        asyncio.run(worker.answer(ConnectCommand(SESSION, "tmux", "", b"")))


def test_the_folder_of_tmux_is_removed_with_its_task(worker, tmp_path):
    for n in 1, 2:
        (tmp_path / f"{n}/tmux-0").mkdir(parents=True)
        worker._tmux_folders[n] = str(tmp_path / str(n))
    worker._check()
    assert [each.name for each in tmp_path.iterdir()] == ["1"]


@pytest.mark.parametrize(
    ("accounts", "counts"), [(["max", "anna", "eva"], [16, 8, 4]), ([""], [32])]
)
def test_each_user_has_a_share_of_the_commands(worker, accounts, counts):
    def start_too_many(account):
        for number in range(33):
            worker._check_room(account)
            worker._commands[account, number] = Mock(account=account)

    for account in accounts:
        with pytest.raises(Refused, match=f"{account}.*end one first"):
            start_too_many(account)
    assert list(worker.count_commands().values()) == counts


def test_the_ports_are_limited_but_an_open_one_can_be_renewed(worker, monkeypatch):
    monkeypatch.setattr(visits, "MAX_PORTS", 2)

    def ask(secret):
        asyncio.run(worker.answer(OpenPort(session=SESSION, n=1, port=1001, secret=secret)))

    ask("a")
    ask("b")
    with pytest.raises(Refused, match="already has 2 open ports"):
        ask("c")
    worker._now = lambda: 1000
    ask("b")
    worker._check()
    assert list(worker._ports) == ["b"]
