"""Refuses the request of a task that waits for a run, if that run can never end because of it.

Each server knows only the waits that it is answering. That is enough for a cycle with one wait, and
for longer ones if their tasks use the same server.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Annotated
from urllib.parse import unquote

from fastapi import Depends, Request

from grampus.api.dependencies import AppState, TheState
from grampus.api.rights.rights import Rights, TheRights
from grampus.domain.access.roles import Role
from grampus.errors import Refused
from grampus.http_client.author import RUN_HEADER, TASK_HEADER
from grampus.ledger.datasets.wait_cycles import Waiter, find_cycle
from grampus.ledger.runs.queries.queries import RunQueries


@dataclass(frozen=True, slots=True)
class TaskWait:
    """Does nothing unless a task has sent the request."""

    shared: AppState
    rights: Rights
    waiter: Waiter | None

    @contextmanager
    def waiting_for(self, run: str) -> Iterator[None]:
        """Lets the checks of other tasks see this wait."""
        if self.waiter is None:
            yield
            return
        runs = self.shared.awaited_runs.setdefault(self.waiter, [])
        runs.append(run)
        try:
            yield
        finally:
            runs.remove(run)
            if not runs:
                del self.shared.awaited_runs[self.waiter]

    async def find_cycle(self, run: str) -> str:
        if self.waiter is None:
            return ""
        awaited = {each: list(runs) for each, runs in self.shared.awaited_runs.items()}
        awaited[self.waiter] = [run]
        query = self.shared.backend.reads.query
        return await query(find_cycle, self.waiter, awaited, self.rights.visible)

    async def refuse_cycle(self, run: str) -> None:
        if cycle := await self.find_cycle(run):
            raise Refused(
                f"this would wait forever: {cycle}. Wait in a later task that doesn't write the"
                " dataset, or start the run without waiting for it"
            )


async def get_task_wait(request: Request, shared: TheState, rights: TheRights) -> TaskWait:
    run, task = (unquote(request.headers.get(name, "")) for name in (RUN_HEADER, TASK_HEADER))
    if not (run and task):
        return TaskWait(shared, rights, None)
    if run != rights.caller.run:
        # A task can use somebody's token. Whoever can cancel its run may also speak for it.
        view = await shared.backend.reads.query(RunQueries.run, run)
        if view is None or not rights.caller.may(Role.OPERATOR, view.workflow):
            return TaskWait(shared, rights, None)
    return TaskWait(shared, rights, Waiter(run, task))


TheTaskWait = Annotated[TaskWait, Depends(get_task_wait)]
