"""Finds running servers of a cluster. The data folder of a stopped server has their addresses.

Recovery without a majority needs this, because every other server must be stopped. A server counts
as running if it answers at all, even if it has no majority, because it could get one later.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Sequence

from grampus.config import Listen
from grampus.consensus.members import Members
from grampus.domain.cluster.member import Member
from grampus.errors import GrampusError
from grampus.protocol import CONTROL_FRAME, Goodbye, Message
from grampus.rpc.client import ResponsesOnly, connect
from grampus.rpc.wire.calls import ConnectionLost
from grampus.rpc.wire.codec import Codec
from grampus.server.bootstrap.identity import ServerIdentity
from grampus.server.bootstrap.startup import StartOptions, open_or_join
from grampus.storage.data_folder import DataFolder

#: How long a server may take to answer, in seconds.
ANSWER_TIMEOUT_S = 2.0
#: Causes of a failed connection that prove that a server runs at the address.
_SERVER_ERRORS = (ConnectionLost, ssl.SSLCertVerificationError)


async def find_live_servers(folder: DataFolder, me: Member, members: Members) -> list[Member]:
    """Returns the members that run, without `me`, the server of the folder. All are contacted at
    the same time. Raises the errors of `open_or_join`."""
    identity = await open_or_join(folder, Listen(me.host, me.port), me.name, StartOptions(), 0)
    others = sorted((m for m in members.servers if m.id != me.id), key=lambda m: m.name)
    answers = await ask_members(identity, others)
    return [each for each, answer in answers.items() if answer is not None]


async def ask_members(
    identity: ServerIdentity, members: Sequence[Member]
) -> dict[Member, Message | None]:
    """Returns what each member answers to a Hello, or None if no server runs at its address."""
    answers = await asyncio.gather(*(_ask(identity, each) for each in members))
    return dict(zip(members, answers, strict=True))


async def _ask(identity: ServerIdentity, member: Member) -> Message | None:
    answers: list[Message] = []

    def accept_any(answer: Message) -> int:
        answers.append(answer)
        return CONTROL_FRAME

    async with asyncio.TaskGroup() as tasks:
        try:
            connection, _ = await connect(
                member.host, member.node_port, Codec[Message](Message), ResponsesOnly(),
                identity.hello("control"), accept_any, ANSWER_TIMEOUT_S, tasks=tasks,
                tls=identity.tls(),
            )  # fmt: skip
        except GrampusError as error:
            if answers:
                return answers[0]
            # A server also runs if TLS fails, as with an expired certificate or a wrong clock.
            return Goodbye(str(error)) if isinstance(error.__cause__, _SERVER_ERRORS) else None
        connection.close("the check is finished")
        await connection.wait_closed()
    return answers[0]
