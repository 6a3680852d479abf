"""Finds the reused tasks whose code has been edited, for plans and for retries with new code."""

from __future__ import annotations

import re
from collections.abc import Sequence

from grampus.api.backend import Backend
from grampus.api.definitions.code import Code, read_code
from grampus.api.reruns.preview import Line
from grampus.api.reruns.task_code import TaskCode
from grampus.domain.reruns.plan import Obstacle, Step
from grampus.domain.reruns.selection import Selection

_EDITED = "its code was edited, so select it if the edit matters"
#: An error names at most so many tasks.
_MAX_NAMED = 20
_CALL_NUMBER = re.compile(r"\.\d+$")


class Edits:
    """Compares bundles, for one request."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._code: dict[str | None, TaskCode] = {}

    async def step_of(self, line: Line) -> Step:
        """Returns the step, with a mention of the edit if there was one."""
        if not await self._has_other_files(line):
            return line.step
        return line.step._replace(reason="; ".join(filter(None, (line.step.reason, _EDITED))))

    async def find_obstacle(self, lines: Sequence[Line], selection: Selection) -> Obstacle | None:
        """A retry with new code doesn't reuse results of the old, unless the user says so."""
        if not selection.unfinished or selection.keeps_results:
            return None
        edited = list[str]()
        for line in lines:
            task = _CALL_NUMBER.sub("", line.step.name)
            if task not in edited and len(edited) < _MAX_NAMED and await self._is_edited(line):
                edited.append(task)
        if not edited:
            return None
        results = "their results" if edited[1:] else "its result"
        text = f"the code of {', '.join(edited)} has changed, but the retry would reuse {results}"
        return Obstacle(text, tuple(edited), keep_hint=f"To keep {results}, add --keep-results")

    async def _is_edited(self, line: Line) -> bool:
        """As in Airflow, a DAG's finished tasks stay finished."""
        if line.tasks is None or line.tasks[1].airflow is not None:
            return False
        old, new = map(TaskCode.in_definition, line.tasks)
        return old != new or await self._has_other_files(line)

    async def _has_other_files(self, line: Line) -> bool:
        if line.tasks is None or line.bundles[0] == line.bundles[1]:
            return False
        pairs = zip(line.tasks, line.bundles, strict=True)
        old, new = [await (await self._of(bundle)).in_files(task) for task, bundle in pairs]
        return old != new

    async def _of(self, bundle: str | None) -> TaskCode:
        if bundle not in self._code:
            self._code[bundle] = TaskCode(await read_code(self._backend, bundle) or Code())
        return self._code[bundle]
