"""Reads which Jupyter kernels the workers have. Each worker writes its own kernels to the key
`/grampus/kernels/GROUP/WORKER`."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress

import msgspec

from grampus.api.schemas.workbench.interpreters import KernelAnswer
from grampus.cluster.monitor import About, worker_key
from grampus.cluster.server_side.server import ClusterServer
from grampus.domain.resources.booking import SIMILAR_LOAD_PERCENT
from grampus.domain.workbench import KERNEL_KEYS, WorkerKernel, WorkerKernels

#: Maximum number of workers that are read at a time, and of such pages.
PAGE, MAX_PAGES = 500, 20


async def read_kernels(keys: ClusterServer) -> dict[tuple[str, str], WorkerKernels]:
    """Returns what the workers have published, by group and name of the worker."""
    page = await keys.range(KERNEL_KEYS, PAGE)
    items = [*page.items]
    for _ in range(1, MAX_PAGES):
        if not page.more:
            break
        page = await keys.range(KERNEL_KEYS, PAGE, items[-1].key)
        items += page.items
    published = {}
    for item in items:
        try:
            group, _, worker = item.key[len(KERNEL_KEYS) :].decode().partition("/")
            published[group, worker] = msgspec.json.decode(item.value, type=WorkerKernels)
        except (msgspec.MsgspecError, UnicodeDecodeError):
            continue  # Any user may write these keys.
    return published


async def list_kernels(keys: ClusterServer) -> list[KernelAnswer]:
    """Returns the kernels by group and name, each with the workers that have it."""
    found: dict[tuple[str, str], tuple[WorkerKernel, list[str]]] = {}
    everywhere = await read_kernels(keys)
    for (group, worker), published in everywhere.items():
        for kernel in published.kernels:
            found.setdefault((group, kernel.name), (kernel, []))[1].append(worker)
    return [
        KernelAnswer(
            name=name, group=group, display_name=kernel.display_name, language=kernel.language,
            workers=workers, has_gpus=any(everywhere[group, each].offers_gpus for each in workers),
        )
        for (group, name), (kernel, workers) in sorted(found.items(), key=lambda item: item[0])
    ]  # fmt: skip


async def idlest_workers(keys: ClusterServer, group: str, workers: Sequence[str]) -> list[str]:
    """Returns those of the workers whose averaged load is the smallest, or close to it."""
    loads = await asyncio.gather(*(_load_percent(keys, group, worker) for worker in workers))
    limit = min(loads) + SIMILAR_LOAD_PERCENT
    return [worker for worker, load in zip(workers, loads, strict=True) if load <= limit]


async def _load_percent(keys: ClusterServer, group: str, worker: str) -> float:
    if item := (await keys.get(worker_key(group, worker))).item:
        with suppress(msgspec.MsgspecError):
            about = msgspec.json.decode(item.value, type=About)
            free = about.memory / about.total_memory if about.total_memory else 1
            return max(about.cpu, 100 * (1 - free))
    return float("inf")
