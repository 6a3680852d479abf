"""Decides why the queued runs of a workflow do not start now.

The reason that a submit returned is stored in its event, but it can become outdated: the workflow
is resumed, its limit changes, other runs start. So views of a queued run show the reason that
applies at the time of the query.
"""

from __future__ import annotations

from typing import NamedTuple

from grampus.ledger.runs.graph import Graph

#: Values of `run.alone`: the run leaves the queue only when no other run of its workflow, or of its
#: schedule, is active.
ALONE_IN_WORKFLOW, ALONE_IN_SCHEDULE = 1, 2


class Gate(NamedTuple):
    """The values that determine whether a queued run of a workflow can start."""

    workflow: str
    paused: bool
    #: Maximum number of active runs, according to the newest version; None means any number.
    limit: int | None
    #: Number of runs that have started and are not finished.
    active: int
    #: The oldest active run that prevents the start of a run that starts alone, or "".
    oldest: str

    def reason(self, alone: bool) -> str:
        """Returns why a queued run has not started. `alone` is true for a run that starts only when
        no other run of its workflow, or of its schedule, is active. Runs of backfills do not
        count."""
        if self.paused:
            return f"workflow {self.workflow} is paused"
        if alone and self.oldest:
            return f"overlap: waits for run {self.oldest}"
        if self.limit is not None and self.active >= self.limit:
            return f"max_active_runs: {self.active} of {self.limit} active"
        return "other runs of its workflow start first"


def run_limit(graph: Graph) -> int | None:
    """Returns the maximum number of active runs of the workflow. None means any number, also with
    `overlap: allow`."""
    if graph.runs_alone:
        return 1
    workflow = graph.workflow
    return None if workflow.overlap == "allow" else workflow.max_active_runs
