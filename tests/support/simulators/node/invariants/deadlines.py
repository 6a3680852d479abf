"""Checks that each run which exceeded its deadline was reported, at most once per start."""

from __future__ import annotations

from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.graph_cache import GraphCache


def check_deadlines(ledger: Ledger) -> None:
    """Checks a ledger in which every run is final.

    Only missing reports are errors. A run that was in time may have been reported as late, because
    the clock was wrong at that moment."""
    db, graphs = ledger.database, GraphCache()
    for run, workflow, version, state, started, due, late in db.query(
        "SELECT r.id, r.workflow, r.version, r.state, r.started, d.due, d.late"
        " FROM run_deadline d JOIN run r ON r.id = d.run ORDER BY r.seq"
    ):
        assert due is None, f"{run} is over, and its deadline is not"
        graph = graphs.get(db, workflow, version)
        assert graph is not None
        deadline = graph.workflow.deadline
        if deadline is None or deadline.after is None or started is None or state == "CANCELLED":
            continue
        ended = db.value("SELECT max(ended) FROM task_run WHERE run = ?", (run,))
        assert late or ended <= started + deadline.after, f"{run} was late, and nobody was told"
    rounds = db.query(
        "SELECT run, sum(kind = 'run.started'), sum(kind = 'run.late'"
        " AND instr(data, '\"text\":\"longer than') > 0) FROM event WHERE run != ''"
        " AND kind IN ('run.started', 'run.late') GROUP BY run ORDER BY run"
    )
    for run, started, told in rounds:
        assert told <= started, f"{run} was reported {told} times in {started} rounds"
