"""What a leader advises when workers can't reach it."""

import socket
from asyncio import TaskGroup
from unittest.mock import AsyncMock, Mock

import pytest

from grampus.domain.cluster.member import Member
from grampus.errors import ServerUnreachable
from grampus.protocol import PROTOCOL_VERSION, Hello, Message
from grampus.rpc.client import NotGreeted, ResponsesOnly, connect
from grampus.rpc.wire.codec import Codec
from grampus.server.node_port.handover import Handover
from tests.support.looped import looped

LEADER, FOLLOWER = Member(1, "a", "h", 1, 2), Member(2, "b", "h", 3, 4)


@pytest.mark.parametrize(("overloaded", "advice"), [((), "firewall"), (("h:2",), "overloaded")])
@looped
async def test_the_advice_depends_on_whether_its_port_accepts_connections(overloaded, advice):
    def server(me):
        members = Mock(find=lambda id: LEADER, servers=[LEADER, FOLLOWER], voters=(1, 2))
        replica = Mock(id=me.id, term=1, members=members, leader_age_ms=0, is_starved=False)
        return Handover(replica, peers, Mock(), me, tuple, clock)

    clock, peers = Mock(), Mock(request=AsyncMock(side_effect=lambda _, x, __: leader.answer(x)))
    leader, follower = server(LEADER), server(FOLLOWER)
    worker = Mock(unreachable=("h:2",), overloaded=overloaded)
    worker.name = "w"
    for clock.ticks.return_value in (100_000, 103_000):
        follower.on_redirected(worker)
        await follower._report(["w"])
    (sentence,) = leader.advice()
    assert [word for word in ("firewall", "overloaded") if word in sentence] == [advice]


@pytest.mark.parametrize("listens", [True, False])
@looped
async def test_a_port_that_accepts_but_does_not_answer_has_its_own_error(listens):
    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        if listens:
            port.listen()
        hello = Hello(PROTOCOL_VERSION, "", "worker", "w", "", "")
        async with TaskGroup() as tasks:
            with pytest.raises(ServerUnreachable) as raised:
                await connect(
                    *port.getsockname(), Codec(Message), ResponsesOnly(), hello, Mock(), 1.0,
                    tasks=tasks,
                )  # fmt: skip
    assert isinstance(raised.value, NotGreeted) == listens
