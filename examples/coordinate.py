"""Registers, discovers its peers, elects a leader and receives the leader's broadcast.

Start it in several terminals, each with an address of its own, and then stop the leader:

    python examples/coordinate.py 10.0.0.7:8000
"""

import asyncio
import contextlib
import sys

from grampus import Client
from grampus.errors import LockLost


def show(members):
    print("members:", *(member.address for member in members), flush=True)


async def lead(client, address):
    while True:
        try:
            async with client.aio.kv.elect("search", address):
                await client.aio.send_event("elected", {"leader": address})
                await asyncio.Event().wait()  # The leader's work goes here.
        except LockLost:
            print("no longer the leader", flush=True)


async def main(client, address):
    async with (
        client.aio.listen("elected", reconnect_timeout=None) as events,
        client.aio.kv.register("search", address),
        client.aio.kv.members("search", on_change=show),
        asyncio.TaskGroup() as tasks,
    ):
        if leader := await client.aio.kv.leader("search"):
            print("leader:", leader.value, flush=True)
        tasks.create_task(lead(client, address))
        async for event in events:
            print("new leader:", event.data["leader"], flush=True)


if __name__ == "__main__":
    with Client() as client, contextlib.suppress(KeyboardInterrupt):
        asyncio.run(main(client, sys.argv[1]))
