"""Refuses to found a second cluster beside an existing one.

While any server named in grampus.toml answers, an empty folder founds no cluster, even with
`--init`: the folder may be empty because this server has lost its data, and then it has to rejoin.
The check sends no credentials, and the answer is used for nothing else.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence

from grampus.cluster.admission import JOIN
from grampus.config import Listen
from grampus.domain.scalars.loopback import is_local_host
from grampus.errors import GrampusError, Refused
from grampus.protocol import HELLO_FRAME, PROTOCOL_VERSION, Hello, Message, Welcome, accept_welcome
from grampus.rpc.client import ResponsesOnly, connect
from grampus.rpc.tls import Tls, unverified_tls
from grampus.rpc.wire.codec import Codec

log = logging.getLogger("grampus.server")

#: How long a server may take to answer, in seconds.
ANSWER_TIMEOUT_S = 2.0


async def check_no_other_cluster(others: Sequence[Listen], name: str) -> None:
    """Raises Refused if a server of a cluster answers at one of the addresses. `name` is the name
    of this server, for the error message."""
    async with asyncio.TaskGroup() as tasks:
        checks = [tasks.create_task(_find_cluster(at, name)) for at in others]
    for at, check in zip(others, checks, strict=True):
        if cluster := check.result():
            raise Refused(
                f"a server of cluster {cluster} responds at {at}, which is listed in [cluster]"
                " servers: no second cluster is founded beside it. If this server has lost its"
                f" folder, run on that one: grampus cluster replace {name}, and join with --join"
                f" {at} --token-file FILE"
            )
    if others:
        log.warning(
            "--init founds a new, empty cluster, because no server in [cluster] servers responds."
            " If they are only stopped, stop this one and join with a new folder. In a command"
            " that is run again, use --peers instead of --init"
        )


async def _find_cluster(at: Listen, name: str) -> str:
    """Returns the id of the cluster whose server answers at the address, or "". On this machine the
    server may use no TLS, so both ways are tried."""
    found = ""
    for tls in [None, unverified_tls()] if is_local_host(at.host) else [unverified_tls()]:
        try:
            async with asyncio.TaskGroup() as tasks:
                found = found or await _request_welcome(at, name, tls, tasks)
        except* GrampusError as errors:
            log.debug("no cluster at %s: %s", at, errors.exceptions[0])
    return found


async def _request_welcome(at: Listen, name: str, tls: Tls | None, tasks: asyncio.TaskGroup) -> str:
    hello = Hello(PROTOCOL_VERSION, "control", JOIN, name, "", "")
    connection, answer = await connect(
        at.host, at.node_port, Codec[Message](Message), ResponsesOnly(), hello,
        accept_welcome(HELLO_FRAME, "it does not accept joining nodes"),
        ANSWER_TIMEOUT_S,
        tasks=tasks, tls=tls,
    )  # fmt: skip
    connection.close("the check is finished")
    await connection.wait_closed()
    assert isinstance(answer, Welcome)
    return answer.cluster
