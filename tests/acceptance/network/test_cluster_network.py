"""Three servers on three machines, as far as the network goes: each in a namespace of its own, on
one bridge. Cables are pulled while clients use keys. Beyond loopback a cluster has TLS."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from grampus.errors import GrampusError
from grampus.sdk.client import Client
from tests.acceptance.recorder import Crew, refuses
from tests.support.processes.lan import Machines, machines
from tests.support.processes.node import until
from tests.support.simulators.linearizability.checker import assert_linearizable

pytestmark = [pytest.mark.raft, pytest.mark.timeout(240)]


@pytest.fixture
def ground(tmp_path: Path) -> Iterator[Machines]:
    with machines(tmp_path) as made:
        yield made


@pytest.mark.covered_by(
    "acceptance/network/test_cluster_wires.py",
    "acceptance/keys/test_coordination_faults.py",
)
def test_cables_are_pulled_and_nothing_that_was_answered_is_lost(ground: Machines) -> None:
    ground.grow()
    with Crew(lambda: ground.client(timeout=3.0), count=3) as crew:
        crew.go_on()
        _the_leader_alone(ground, crew)
        _everybody_alone(ground, crew)
    assert_linearizable(crew.history())
    ground.settled(3)


def _the_leader_alone(ground: Machines, crew: Crew) -> None:
    """The others elect another one; the old one answers nothing that it cannot know."""
    old = ground.leader()
    ground.lan.pull(old)
    new = ground.leader(among=ground.others(old))
    assert new != old
    crew.go_on()
    ground.lan.plug(old)
    with ground.client(servers=ground.others(old)) as client:
        revision = client.kv.put("/after", "1")
    with ground.client(servers=old) as client:
        until(lambda: _answers(client))
        assert client.kv.get("/after").mod_revision == revision
    crew.go_on()


def _answers(client: Client) -> bool:
    try:
        client.kv.put("/here", "1")
    except GrampusError:
        return False
    return True


def _everybody_alone(ground: Machines, crew: Crew) -> None:
    """Clients reach every server, but no server another one: each refuses what is written."""
    ground.lan.part(True)
    for name in "abc":
        with ground.client(servers=name) as client:
            until(lambda client=client: refuses(client))
            assert client.cluster().leader is None
    ground.lan.part(False)
    crew.go_on()
