"""Removes the runs that a caller may not see from the reasons why their own run waits."""

from __future__ import annotations

import re

from msgspec.structs import replace

from grampus.api.backend import Backend
from grampus.domain.access.visible import Visible
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.reason_codes import Explanation, Reason

#: What looks like the ID of a run, with the task or element that follows it.
_RUN = re.compile(r"(?:\brun )?\b([a-z2-7]{12})\b(?:/[^\s,;]+)?")
_HIDDEN = "a run that you can't see"
_DEADLOCK = (
    "deadlock: the run waits in a circle with runs that you can't see. Cancel it, or ask an admin"
    " to explain it"
)


async def hide_other_runs(backend: Backend, found: Explanation, visible: Visible) -> Explanation:
    if visible.is_all:
        return found
    reasons = [*found.reasons, *(reason for task in found.tasks for reason in task.reasons)]
    ids = {id for each in reasons for id in _RUN.findall(" ".join((each.text, *each.names)))}
    hidden = await backend.reads.query(RunQueries.hidden_runs, ids, visible)

    def clean(reason: Reason) -> Reason:
        text = _RUN.sub(lambda run: _HIDDEN if run[1] in hidden else run[0], reason.text)
        names = tuple(name for name in reason.names if name.partition("/")[0] not in hidden)
        if reason.code == "deadlock" and text != reason.text:
            text = _DEADLOCK
        action = None if reason.action and reason.action.subject in hidden else reason.action
        return replace(reason, text=text, names=names, action=action)

    tasks = tuple(replace(task, reasons=tuple(map(clean, task.reasons))) for task in found.tasks)
    return replace(found, reasons=tuple(map(clean, found.reasons)), tasks=tasks)
