"""Runs one member's Dask workers, and on member 0 the scheduler. Unlike Dask's own commands, it
says when they are ready whatever the log level."""

from __future__ import annotations

import argparse
import asyncio
import importlib

from grampus.tasks.engines.dask import READY
from grampus.tasks.engines.member import LOOPBACK


async def serve(options: argparse.Namespace) -> None:
    distributed = importlib.import_module("distributed")
    host = f"[{options.host}]" if ":" in options.host else options.host
    scheduler = None
    if options.scheduler_port:
        scheduler = await distributed.Scheduler(
            host=host,
            port=options.scheduler_port,
            protocol="tls",
            dashboard=bool(options.dashboard),
            dashboard_address=f"{LOOPBACK}:{options.dashboard}",
        )
    nannies = [
        distributed.Nanny(
            host=host,
            protocol="tls",
            nthreads=(options.threads + number) // options.processes,
            memory_limit=options.memory // options.processes,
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
