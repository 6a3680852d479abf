"""Starts and finds the runs that export results as tables (`domain.values.export`)."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from grampus.domain.access.caller import NODE_USER
from grampus.domain.access.roles import EVERYTHING
from grampus.domain.flow.elements import PARAM_INPUT
from grampus.domain.run import Value
from grampus.domain.values.export import RESULT
from grampus.ledger.access import author_rows
from grampus.ledger.access.rows import has_users
from grampus.ledger.commands import Refusal
from grampus.ledger.isolation.queries import team_of_version
from grampus.ledger.outputs.commands import SubmitExport
from grampus.ledger.runs.apply.rows import workflow_rows
from grampus.ledger.runs.apply.rows.run_rows import read_run
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import SubmitTrial
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries

#: How many exports of one workflow may be unfinished, and how many of the newest can be found.
MAX_ACTIVE, _MAX_SEARCHED = 8, 500
_ACTIVE = "SELECT count(*) FROM run WHERE workflow = ? AND state IN ('QUEUED', 'RUNNING', 'PAUSED')"
_NEWEST = f"""
SELECT id FROM (
    SELECT id, seq, request FROM run WHERE workflow = ? ORDER BY seq DESC LIMIT {_MAX_SEARCHED}
) WHERE request = ? ORDER BY seq DESC LIMIT 1
"""


class Maker(NamedTuple):
    """The task or element that has made a result."""

    run: str
    graph: Graph
    position: int


def submit_export(tx: RunTransaction, command: SubmitExport) -> object:
    source = msgspec.json.decode(command.params)["run"]
    if read_run(tx, source) is None:
        return Refusal("not-found", f"there is no run {source}")
    if tx.db.value(_ACTIVE, (command.workflow,)) >= MAX_ACTIVE:
        text = f"{MAX_ACTIVE} tables of this workflow are being converted. Try again later"
        return Refusal("too-many", text)
    answer = tx.handle(SubmitTrial, command)
    if answer != "created":
        return answer
    # This keeps it out of general lists, and from being the `last` run.
    workflow_rows.set_has_endpoint(tx.db, command.workflow, True)
    if has_users(tx.db):  # Whoever has asked for it, it runs the code of the source's team.
        team = team_of_version(tx.db, source)
        author_rows.replace_scope_of_run(
            tx.db, team or EVERYTHING, NODE_USER, not team, command.run
        )
    return answer


def find_maker(queries: RunQueries, run: str, task: str) -> Maker | None:
    """Follows a task that has started a workflow to the task whose result that returns."""
    found = queries.run_inputs(run)
    graph = found and queries.graph(*found[:2])
    if not graph or (index := graph.find(task)) is None:
        return None
    sql = "SELECT child FROM sub_run WHERE run = ? AND idx = ?"
    if child := queries.database.value(sql, (run, index)):
        called = (started := queries.run_inputs(child)) and queries.graph(*started[:2])
        if called and (maker := find_maker(queries, child, called.workflow.returns or "")):
            return maker
    return Maker(run, graph, index)


def find_export(queries: RunQueries, workflow: str, request: str) -> str:
    """Returns the newest run for a request, or ""."""
    return queries.database.value(_NEWEST, (workflow, request)) or ""


def read_source(queries: RunQueries, export: str) -> tuple[str, str]:
    """Returns the run and the task whose result an export converts."""
    sql = "SELECT params FROM run WHERE id = ?"
    params = msgspec.json.decode(queries.database.value(sql, (export,)))
    return params["run"], params["task"]


def export_inputs(queries: RunQueries, export: str) -> dict[str, Value]:
    """Returns none if the result has been deleted meanwhile."""
    output = queries.output(*read_source(queries, export))
    return {RESULT + PARAM_INPUT: output.value} if output and output.value else {}
