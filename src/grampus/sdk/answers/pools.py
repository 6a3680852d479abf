"""Defines the answers about pools, and the tasks that occupy places in them."""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct


class PoolHolder(Struct, frozen=True, kw_only=True):
    """An attempt that has `places` in a pool."""

    run: str
    task: str
    attempt: int
    worker: str
    started: datetime
    places: int = 1


class PoolInfo(Struct, frozen=True, kw_only=True):
    """A pool.

    `places`: how many can be in use at once. `used`: how many are.
    `waiting`: how many tasks could start, and wait for a place.
    `holders`: the tasks that have places, the oldest first; at most 100.
    `workflows`: names of the workflows whose newest version uses the pool.
    `rate`: how many attempts may start in a period, such as "60/1m".
    """

    name: str
    places: int
    used: int = 0
    waiting: int = 0
    holders: list[PoolHolder] = []
    workflows: list[str] = []
    changed: datetime
    author: str = ""
    rate: str | None = None
