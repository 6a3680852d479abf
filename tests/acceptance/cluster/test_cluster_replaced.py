"""A server that stands still (SIGSTOP) is given up, and goes on (SIGCONT) over its old connections:
nobody hears it any more, and it finds out and ends."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from grampus.consensus.members import REMOVED, REPLACED, explain_refusal
from grampus.errors import GrampusError, NotFound
from grampus.sdk.client import Client
from tests.support.ports import free_ports
from tests.support.processes.cluster import Site, site
from tests.support.processes.node import COMMAND, Node, until

pytestmark = [pytest.mark.raft, pytest.mark.timeout(180)]


@pytest.fixture
def ground(tmp_path: Path) -> Iterator[Site]:
    with site(tmp_path) as made:
        made.grow()
        yield made


class Ghost:
    """A server that was stopped, and is no more one of the site's."""

    def __init__(self, ground: Site, name: str) -> None:
        self.name = name
        #: Whoever knows no other server.
        self.client = ground.client(servers=name, timeout=3.0)
        self.client.kv.put("/k", b"old")
        ground.hold(name)
        self.node: Node = ground.servers.pop(name)
        (ground.ports[name],) = free_ports(1)

    def ask(self) -> None:
        """It acknowledges nothing, and knows nothing that is older than what the others told."""
        with suppress(GrampusError):
            self.client.kv.put("/ghost", b"it was here")
            raise AssertionError("a server that was given up has taken a write")
        with suppress(GrampusError):
            assert self.client.kv.get("/k").value == b"new"

    def goes_on_and_ends(self) -> tuple[int, str]:
        self.node.process.send_signal(signal.SIGCONT)
        until(lambda: self.ask() or self.node.process.poll() is not None)
        return self.node.ended()

    def close(self) -> None:
        self.client.close()
        with suppress(ProcessLookupError):
            self.node.process.send_signal(signal.SIGCONT)
        self.node.kill()


def give_up(ground: Site, ghost: Ghost) -> Client:
    """A client of the others."""
    rest = "".join(ground.servers)
    client = ground.client(servers=rest)
    ground.leader(among=rest)
    until(lambda: {m.name: m.state for m in client.cluster().members}[ghost.name] == "silent")
    client.change_member(ghost.name, "replace")
    client.kv.put("/k", b"new")
    return client


def succeed(ground: Site, name: str) -> None:
    """Another folder takes its place under its name."""
    by = ground.leader(among="".join(ground.servers))
    options = ("--join", ground.address(by), "--token-file", ground.token())
    folder = ground.folder / "successor"
    ground.launch(name, *options, folder=folder, log="successor.log").ready()
    ground.settled(3)


def nothing_came_of_it(client: Client) -> None:
    with pytest.raises(NotFound):
        client.kv.get("/ghost")
    assert client.kv.get("/k").value == b"new"


@pytest.mark.rotates("role")
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_its_successor_is_there_when_it_goes_on(ground: Site, role: str) -> None:
    leader = ground.leader()
    name = leader if role == "leader" else ground.others(leader)[0]
    with ExitStack() as stack:
        ghost = Ghost(ground, name)
        stack.callback(ghost.close)
        client = stack.enter_context(give_up(ground, ghost))
        succeed(ground, name)
        before = client.cluster()
        code, said = ghost.goes_on_and_ends()
        assert (code, "Traceback" in said) == (4, False), said
        # The one that it has read in its log, or the one that it was told.
        assert any(explain_refusal(x) in said.splitlines()[-1] for x in (REMOVED, REPLACED)), said
        # It has brought about no election.
        after = client.cluster()
        assert (after.leader, after.term) == (before.leader, before.term)
        assert not any(member.complaint for member in after.members)
        nothing_came_of_it(client)
    for node in ground.servers.values():
        assert "Traceback" not in node.said()


def test_who_was_removed_while_it_was_off_is_told_so_at_its_start(ground: Site) -> None:
    """Nothing in its folder says so."""
    name = ground.others(ground.leader())[0]
    ground.kill(name)
    rest = ground.others(name)
    with ground.client(servers=rest) as client:
        until(lambda: {m.name: m.state for m in client.cluster().members}[name] == "silent")
        client.change_member(name, "remove")
        before = client.cluster()
        code, said = ground.launch(name).ended()
        assert (code, "Traceback" in said) == (4, False), said
        assert explain_refusal(REMOVED) in said.splitlines()[-1], said
        after = client.cluster()
        assert (after.leader, after.term) == (before.leader, before.term)
        assert [member.name for member in after.members] == sorted(rest)


def test_nobody_counts_its_vote_although_no_successor_is_there(ground: Site) -> None:
    """It is a voter as long as nobody has taken its place, and one of the others dies."""
    name = ground.leader()
    with ExitStack() as stack:
        ghost = Ghost(ground, name)
        stack.callback(ghost.close)
        client = stack.enter_context(give_up(ground, ghost))
        dies, left = "".join(ground.servers)
        ground.kill(dies)
        ghost.node.process.send_signal(signal.SIGCONT)
        with ground.client(servers=left, timeout=3.0) as lonely:

            def ask() -> bool:
                with suppress(GrampusError):
                    lonely.kv.put("/k", b"one of three")
                    raise AssertionError("a write was taken that one server of three has")
                ghost.ask()
                return ghost.node.process.poll() is not None

            until(ask)
        code, said = ghost.node.ended()
        assert (code, "Traceback" in said) == (4, False), said
        assert explain_refusal(REPLACED) in said.splitlines()[-1], said
        ground.launch(dies).ready()
        succeed(ground, name)
        # What was asked of the one that was left may have happened since.
        client.kv.put("/k", b"new")
        nothing_came_of_it(client)


@pytest.mark.rotates("tls")
@pytest.mark.parametrize("tls", [True, False])
def test_workers_and_clients_outlast_all_servers_that_they_knew(tmp_path: Path, tls: bool) -> None:
    """The leader goes last, so nobody has a reason to connect again before it is the only one."""
    with site(tmp_path, tls=tls) as ground, ExitStack() as stack:
        ground.grow()
        leader = ground.leader()
        data, first = str(ground.folder_of("w")), ground.address(leader)
        command = [*COMMAND, "worker", "start", "--data", data, "--name", "w", "--join", first]

        def start_worker(*options: str) -> None:
            ground.workers["w"] = Node(ground, [*command, *options], log="w.log")
            ground.workers["w"].ready(pattern="ready w\n")

        start_worker("--token-file", ground.token("worker"))
        holder, watcher = (stack.enter_context(ground.client()) for _ in range(2))
        lock = stack.enter_context(holder.kv.lock("backup", ttl=20))
        entry = stack.enter_context(holder.kv.register("search", "10.0.0.7:80", ttl=20))
        members = stack.enter_context(watcher.kv.members("search"))
        session = entry._session

        def replace(name: str) -> None:
            ground.kill(name)
            rest = ground.others(name)
            by = ground.leader(among=rest)
            with ground.client(servers=rest) as admin:
                until(lambda: {m.name: m.state for m in admin.cluster().members}[name] == "silent")
                admin.change_member(name, "replace")
            (ground.ports[name],) = free_ports(1)
            options = ("--join", ground.address(by), "--token-file", ground.token())
            ground.launch(name, *options, folder=tmp_path / f"new-{name}").ready()
            ground.settled(3)

        for name in ground.others(leader):
            replace(name)
        new = ground.address(name)
        for client in (holder, watcher):
            until(lambda: new in str(client._transport.known.addresses))  # noqa: B023
        replace(leader)

        # Only keep-alives at the new servers can prolong it.
        left = lock.session.left
        until(lambda: lock.session.left > left)
        assert lock.held
        assert (entry.registered, entry._session) == (True, session)
        with holder.copy() as copy, copy.kv.register("search", "10.0.0.8:80"):
            until(lambda: members.addresses == ["10.0.0.7:80", "10.0.0.8:80"])
        until(lambda: [each.connected for each in holder.workers()] == [True])
        until(lambda: list(holder.kv.range("/workers/")))
        ground.kill("w")
        start_worker()
