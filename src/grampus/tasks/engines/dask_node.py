"""Runs one member's Dask workers, and on member 0 the scheduler. Unlike Dask's own commands, it
says when they are ready whatever the log level."""

from __future__ import annotations

import argparse
import asyncio
import importlib
from collections.abc import Iterable
from typing import Any

from grampus.tasks.engines.dask import READY
from grampus.tasks.engines.member import LOOPBACK

#: A resource that only member 0's workers have.
_FIRST_DISK = "member-0"
#: The tasks that create the folder of a shuffle on disk, for bags and for data frames.
_SHUFFLE_FOLDERS = ("partd", "zpartd")
_MAX_BUFFER_BYTES = 1 << 30


def keep_disk_shuffles_together(scheduler: Any, *, tasks: Iterable[Any], **ignored: Any) -> None:
    """Such a shuffle assumes one disk, and silently drops the rows that are on another. A bag
    chooses it by itself if it is grouped before there is a client."""
    for key in tasks:
        task = scheduler.tasks.get(key)
        if task is not None and task.prefix.name in _SHUFFLE_FOLDERS:
            for each in (task, *task.dependents):
                each.resource_restrictions = {**(each.resource_restrictions or {}), _FIRST_DISK: 1}
                each.loose_restrictions = False


async def serve(options: argparse.Namespace) -> None:
    distributed = importlib.import_module("distributed")
    host = f"[{options.host}]" if ":" in options.host else options.host
    scheduler = None
    config, memory = importlib.import_module("dask.config"), options.memory // options.processes
    # A shuffle's buffers can't spill, and by default take 1.1 GiB in a process of any size.
    buffer = {"buffer": min(memory // 20, _MAX_BUFFER_BYTES)}
    config.update_defaults({"distributed": {"p2p": {"comm": buffer, "storage": buffer}}})
    # Daemonic workers can't use `multiprocessing`. The supervisor ends all of them anyway.
    config.update_defaults({"distributed": {"worker": {"daemon": False}}})
    resources = dict(config.get("distributed.worker.resources"))
    if options.scheduler_port:
        resources[_FIRST_DISK] = options.threads
        plugin = distributed.SchedulerPlugin()
        plugin.update_graph = keep_disk_shuffles_together
        scheduler = await distributed.Scheduler(
            host=host,
            port=options.scheduler_port,
            protocol="tls",
            plugins=[plugin],
            dashboard=bool(options.dashboard),
            dashboard_address=f"{LOOPBACK}:{options.dashboard}",
        )
    nannies = [
        distributed.Nanny(
            host=host,
            protocol="tls",
            nthreads=(options.threads + number) // options.processes,
            memory_limit=memory,
            resources=resources,
            dashboard=False,
            dashboard_address=f"{LOOPBACK}:0",
        )
        for number in range(options.processes)
    ]
    await asyncio.gather(*nannies)
    print(READY, flush=True)
    await asyncio.gather(*(each.finished() for each in nannies))
    if scheduler is None or scheduler.status.name != "running":
        await asyncio.Event().wait()  # The task has called `shutdown`, and may go on without Dask.


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--host")
    for name in ("processes", "threads", "memory", "scheduler-port", "dashboard"):
        parser.add_argument(f"--{name}", type=int, default=0)
    asyncio.run(serve(parser.parse_args()))
