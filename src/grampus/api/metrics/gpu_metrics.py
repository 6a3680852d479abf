"""Renders the leader's view of the GPUs, in the text format of Prometheus."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from grampus.domain.resources.room import GpuRoom, Room

_STATES = ("free", "booked", "idle", "foreign", "broken")


def render_gpus(room: Room, names: Mapping[int, str]) -> str:
    """`names` has the name of the worker of each session."""
    lines = ["# HELP grampus_gpus GPUs by state.", "# TYPE grampus_gpus gauge"]
    for session, worker in room.workers.items():
        counts = Counter(_state(each) for each in worker.gpus if not each.is_duplicate)
        if counts and (name := names.get(session)):
            start = f'grampus_gpus{{worker="{name}"'
            lines += (f'{start},state="{state}"}} {counts[state]}' for state in _STATES)
    return "".join(f"{line}\n" for line in lines)


def _state(room: GpuRoom) -> str:
    if room.gpu.state != "ok":
        return room.gpu.state
    if not room.holders:
        return "free"
    return "booked" if room.idle_since is None else "idle"
