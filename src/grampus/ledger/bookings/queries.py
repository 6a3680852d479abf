"""Queries about booked attempts and the members of gangs."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from grampus.domain.flow.elements import element_number, task_index
from grampus.domain.training.booking import Booking
from grampus.domain.training.checkpoint_paths import CheckpointPaths
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.tasks import read_members
from grampus.ledger.runs.views import TaskView
from grampus.storage.sqlite import Database


class LiveBooking(NamedTuple):
    booking: Booking
    #: True if the attempt has to end, and if it first gets its notice.
    stopping: bool
    notice: bool


class Membership(NamedTuple):
    """What the assignment of a booked attempt needs. The fields are as in `Invocation`."""

    gpus: tuple[str, ...]
    memory: int
    members: tuple[str, ...]
    rank: int
    checkpoints: str
    fencing_token: int
    checkpoint_origin: str = ""


def read_booking(db: Database, session: int, n: int) -> LiveBooking | None:
    """Returns the booking of an attempt of a booked task, or None if it has ended."""
    row = db.one(
        "SELECT memory, gpus, share, priority, since, stop != '', notice FROM booking"
        " WHERE session = ? AND n = ?",
        (session, n),
    )
    if row is None:
        return None
    booking = Booking(row[0], tuple(msgspec.json.decode(row[1])), *row[2:5])
    return LiveBooking(booking, bool(row[5]), bool(row[6]))


def read_membership(
    db: Database, graph: Graph, run: str, index: int, session: int, n: int
) -> Membership | None:
    """Returns None if the attempt has ended."""
    rank = (element_number(index) or 0) if graph.is_member(index) else 0
    own = task_index(index) if rank else index
    row = db.one(
        "SELECT members, checkpoints,"
        " (SELECT max(token) FROM attempt WHERE run = ?1 AND task = ?2)"
        " FROM restart WHERE run = ?1 AND idx = ?2",
        (run, own),
    )
    live = read_booking(db, session, n)  # If it is still live, the row was that of this attempt.
    if live is None or row is None:
        return None
    members = tuple(msgspec.json.decode(row[0]))
    own_path, origin = CheckpointPaths.parse(row[1])
    return Membership(
        live.booking.gpus, live.booking.memory, members, rank, own_path, row[2], origin
    )


def tasks_and_members(queries: RunQueries, run: str) -> list[TaskView]:
    """Returns the tasks of a run, each gang followed by its members from 1 on."""
    found, inputs = [], queries.run_inputs(run)
    graph = None if inputs is None else queries.graph(*inputs[:2])
    for task in queries.tasks(run):
        found.append(task)
        if task.members and graph is not None:
            found += read_members(queries.database, graph, run, task.index)
    return found
