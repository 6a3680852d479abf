"""Reads the open questions of approvals, for `RunReaders.query`."""

from __future__ import annotations

import msgspec
from msgspec import Struct

from grampus.domain.access.approvers import refuse_answer, refuse_approval
from grampus.domain.access.caller import Caller
from grampus.domain.access.roles import Role
from grampus.domain.access.visible import Visible
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.workflow import Approve
from grampus.ledger.access.rows import run_authors
from grampus.ledger.approvals.handlers import refuse_closed
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.events import TaskWork
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.succeeded_ticks.upstreams import read_follower_needs
from grampus.storage.sqlite import Database

_OPEN = """
SELECT w.run, r.workflow, r.version, w.due, e.data FROM work w
CROSS JOIN event e ON e.run = w.run AND e.revision = w.opened CROSS JOIN run r ON r.id = w.run
WHERE w.kind = 'wait' AND instr(e.data, ?) > 0 AND w.opened > ? {} ORDER BY w.opened
"""
_EVENT = msgspec.json.Decoder(TaskWork)


class QuestionView(Struct, frozen=True):
    #: Revision of the event that asked.
    id: int
    run: str
    workflow: str
    task: str
    text: str
    approve: Approve
    asked: int
    expires: int
    #: Why the caller cannot approve, or "".
    refusal: str
    may_decline: bool


def list_questions(
    queries: RunQueries,
    caller: Caller,
    limit: int,
    after: int = 0,
    run: str = "",
    workflow: str = "",
    only_mine: bool = False,
    with_sub_runs: bool = False,
) -> list[QuestionView]:
    """Returns the open questions that the caller may see, oldest first."""
    db, found = queries.database, list[QuestionView]()
    is_one = run and not with_sub_runs
    only, values = ("AND w.run = ?", (run,)) if is_one else ("", ())
    sql = _OPEN.format(f"{only} AND {Visible.to(caller).run_sql('r')}")
    for id, name, version, due, data in db.query(sql, (b'"question":', after, *values)):
        if workflow not in ("", name) or not caller.may(Role.VIEWER, name):
            continue
        if run and not _is_within(db, id, run):
            continue
        event, graph = _EVENT.decode(data), queries.graph(name, version)
        approve = None if graph is None else graph.tasks[event.index].action
        if not isinstance(approve, Approve):
            continue  # The run was deleted meanwhile.
        barred = refuse_answer(caller, name, approve)
        refusal = barred or refuse_approval(
            caller, approve, find_starters(queries, id) if approve.second else ()
        )
        if not (only_mine and refusal):
            asked = (event.task, str(event.question), approve, event.at, due)
            found.append(QuestionView(event.revision, id, name, *asked, refusal, not barred))
        if len(found) == limit:
            break
    return found


def find_question(
    queries: RunQueries, caller: Caller, run: str, task: str
) -> QuestionView | Refusal:
    """Returns the open question of a task, or why there is none."""
    with queries.database.transaction():
        for question in list_questions(queries, caller, -1, run=run):
            if question.task == task:
                return question
        row = queries.run_inputs(run)
        graph = None if row is None else queries.graph(row[0], row[1])
        if graph is None:
            return Refusal("not-found", f"there is no run {run}")
        return refuse_closed(queries.database, graph, run, task)


def _is_within(db: Database, run: str, top: str) -> bool:
    """Returns True if `run` is `top`, or a sub-run of it at any depth."""
    while run and run != top:
        run = db.value("SELECT owner FROM origin WHERE run = ?", (run,))
    return bool(run)


def find_starters(queries: RunQueries, run: str) -> set[str]:
    """Returns the users who started or retried a run, or a run or backfill that led to it."""
    db = queries.database
    users, seen, left = set[str](), {"", None, run}, [run]
    while left:
        id = left.pop()
        authors = run_authors(db, id)
        users.update(user for _, user, _ in authors)
        users.update(
            name for (name,) in db.query("SELECT author FROM backfill WHERE id = ?", (id,))
        )
        owner = db.value("SELECT owner FROM origin WHERE run = ?", (id,))
        causes = {owner, *(sender for _, _, sender in authors), *_followed_runs(queries, id)} - seen
        seen |= causes
        left += causes
    return users


def _followed_runs(queries: RunQueries, run: str) -> list[str]:
    """Returns the runs whose success started this one through a schedule with `after`."""
    db = queries.database
    row = db.one(
        "SELECT workflow, version, tick, request FROM run WHERE id = ? AND request GLOB 'after:*'",
        (run,),
    )
    if row is None or (graph := queries.graph(row[0], row[1])) is None:
        return []
    tick, request = row[2:]
    name = request.removeprefix("after:").rpartition(":")[0]
    if (schedule := schedules_of(graph.workflow).get(name)) is None:
        return []
    needs = read_follower_needs(queries, schedule, tick)
    sql = "SELECT run FROM data WHERE name = ? AND tick BETWEEN ? AND ? AND run != ''"
    return [id for need in needs for (id,) in db.query(sql, need)]
