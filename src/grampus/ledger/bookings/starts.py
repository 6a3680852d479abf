"""Starts the attempts of booked tasks."""

from __future__ import annotations

import msgspec

from grampus.domain.flow.elements import task_index
from grampus.domain.resources.booking import WHOLE_GPU, gpu_count, gpu_share
from grampus.domain.training.booking import Booking, Restart
from grampus.domain.training.gangs import member_address, member_index
from grampus.domain.workflow import Task
from grampus.ledger.bookings.commands import Placed, StartBooked
from grampus.ledger.runs.apply.attempts import Room, check_run, check_worker, start_attempt
from grampus.ledger.runs.apply.datasets.attempts import check_starts
from grampus.ledger.runs.apply.pool_places import take_places
from grampus.ledger.runs.apply.rows import session_rows
from grampus.ledger.runs.apply.rows.booking_rows import add_booking, put_restart, read_restart
from grampus.ledger.runs.apply.rows.run_rows import RunRow, table_of
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal, StartAttempts
from grampus.ledger.runs.graph import Graph


def start_booked(tx: RunTransaction, command: StartBooked) -> list[int] | Refusal:
    """Starts all members, or none."""
    starts = [
        StartAttempts(command.at, command.epoch, member.session, command.run, command.tasks)
        for member in command.members
    ]
    if not starts:
        return Refusal("not-due", f"{command.run}: a start needs a worker")
    row = check_run(tx, starts[0])
    if isinstance(row, Refusal):
        return row
    graph = tx.graph(row.workflow, row.version)
    if task_index(command.index) not in graph.booked:
        return Refusal("not-due", f"{command.run} task {command.index} is not booked")
    task, restart = graph.task(command.index), read_restart(tx.db, command.run, command.index)
    rooms = []
    for start, member in zip(starts, command.members, strict=True):
        room = check_worker(tx, start, graph)
        if isinstance(room, Refusal):
            return room
        if why := _refuse_gpus(tx, task, member, room.worker):
            return Refusal("no-slot", why)
        rooms.append(room)
    if why := _refuse_members(task, command.members, restart):
        return Refusal("no-slot", why)
    if refusal := check_starts(tx, command.run, graph, [command.index]):
        return refusal
    if task.claims and (refusal := take_places(tx, task.claims)):
        return refusal
    _start(tx, command, row, graph, list(zip(starts, rooms, strict=True)), restart)
    return [room.n for room in rooms]


def _refuse_members(task: Task, members: tuple[Placed, ...], restart: Restart | None) -> str:
    if len(members) != task.nodes or len({member.session for member in members}) != task.nodes:
        return f"{task.name} needs {task.nodes} different workers"
    if task.checkpoints:
        folder = members[0].folder if restart is None else restart.folder
        if not folder or any(member.folder != folder for member in members):
            return f"the checkpoints of {task.name} are in another directory"
    return ""


def _refuse_gpus(tx: RunTransaction, task: Task, member: Placed, worker: str) -> str:
    count, share = gpu_count(task.resources.gpu), gpu_share(task.resources.gpu)
    if len(member.gpus) != count or len(set(member.gpus)) != count:
        return f"{task.name} needs {count} different GPUs"
    if not count:
        return ""
    taken = dict(
        tx.db.query(
            "SELECT j.value, sum(b.share) FROM booking b, json_each(b.gpus) j WHERE b.session = ?"
            " GROUP BY j.value ORDER BY j.value",
            (member.session,),
        )
    )
    full = [gpu for gpu in member.gpus if taken.get(gpu, 0) + share > WHOLE_GPU]
    return f"{full[0]} of {worker} is in use" if full else ""


def _start(
    tx: RunTransaction,
    command: StartBooked,
    row: RunRow,
    graph: Graph,
    checked: list[tuple[StartAttempts, Room]],
    restart: Restart | None,
) -> None:
    task, key = graph.task(command.index), (command.run, command.index)
    if restart is None:
        due = tx.db.value(f"SELECT due FROM {table_of(key[1])} WHERE run = ? AND idx = ?", key)
        restart = Restart(due or command.at, 0, command.members[0].folder * task.checkpoints)
    memory, share = restart.memory or task.resources.memory, gpu_share(task.resources.gpu)
    priority, first_token, addresses = row.priority + task.priority, tx.next_revision(), []
    for rank, (member, (start, room)) in enumerate(zip(command.members, checked, strict=True)):
        addresses.append(member_address(member.address, tx.next_revision()))
        booking = Booking(memory, member.gpus, share, priority, restart.since)
        index = member_index(command.index, rank)
        start_attempt(tx, start, graph, index, command.attempt, room, booking)
        session_rows.count_start(tx.db, room.needed, member.session)
        add_booking(
            tx.db,
            (member.session, room.n, memory, _json(member.gpus), share, priority, restart.since),
        )
    has_ports = task.nodes > 1 or (bool(share) and task.endpoint is None)
    # The token keeps a new beginning, and a later run with the same id, from old checkpoints.
    path = f"{command.run}/{graph.label(command.index)}-{first_token}" if task.checkpoints else ""
    put_restart(
        tx.db, (*key, restart.since, restart.folder, path, _json(addresses if has_ports else []))
    )


def _json(value: object) -> str:
    return msgspec.json.encode(value).decode()
