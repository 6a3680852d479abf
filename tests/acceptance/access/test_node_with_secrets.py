"""What a real node does beside its tasks as soon as it has secrets and connections."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.fakes.receivers import receiving
from tests.support.processes.node import Ground, Node, until

#: Starts a command that may write core dumps, as far as this user can allow it.
WITH_DUMPS = ["sh", "-c", 'ulimit -S -c "$(ulimit -H -c)"; exec "$@"', "sh"]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Ground(tmp_path_factory.mktemp("node")).up(slots=1, prefix=WITH_DUMPS) as node:
        yield node


def core_limits(node: Node) -> list[str]:
    """Returns the soft and the hard limit of its core dumps."""
    lines = Path(f"/proc/{node.pid}/limits").read_text().splitlines()
    (line,) = [line for line in lines if line.startswith("Max core file size")]
    return line.split()[4:6]


def test_a_server_that_holds_secrets_writes_no_core_dumps(node: Node) -> None:
    soft, hard = core_limits(node)
    assert soft == hard
    with node.ground.client() as client:
        client.secrets.put("crm", "t0ken-of-the-crm")
    # With 1 byte, the kernel does not pass the memory to another program either.
    assert core_limits(node) == ["0" if hard == "0" else "1", hard]


def test_a_node_calls_its_heartbeat(node: Node) -> None:
    with receiving() as web, node.ground.client() as client:
        client.connections.put("watch", web.url, kind="heartbeat")
        until(lambda: web.received)
        assert web.received[0].path == "/hook/secret-part"
        client.connections.delete("watch")
