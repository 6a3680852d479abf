"""What tests run in a work process."""

import asyncio
import os
from pathlib import Path

from grampus.ledger.pools.commands import SetPool
from grampus.storage.sqlite.errors import Damaged
from grampus.system.allowance import spend


def pid(queries):
    return b"%d" % os.getpid()


def read(queries, path):
    return Path(path).read_bytes()


def allocate(queries, size):
    return bytes(size)[:1]


def die(queries):
    os._exit(1)


async def set_pool(backend, cost_before=0, cost_after=0, dies=False):
    spend(cost_before)
    await backend.propose(SetPool(backend.clock.now(), "p", 1, ""))
    spend(cost_after)
    if dies:
        os._exit(1)
    return os.getpid()


async def find_damage(path):
    spend(10**9)
    raise Damaged("a page is wrong", path)


async def read_much(backend):
    sql = "SELECT zeroblob(100000) FROM meta"
    await backend.reads.query(lambda queries: queries.database.query(sql))
    return os.getpid()


async def spend_in_another_task():
    async def shared_work():
        spend(10**9)

    await asyncio.create_task(shared_work())
    return os.getpid()
