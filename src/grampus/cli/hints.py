"""Commands that several parts of the command line suggest."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from grampus.sdk.answers import Reason

#: By the kind of a reason's action.
_HINTS = {
    "retry-run": "To continue: grampus run retry {run}",
    "stop-cleanup": "To end that: grampus run cancel {run} --now",
    "declare-lost": "If that machine is off for good: grampus run declare-lost {run} {task}",
    "trust-clock": "If the clock is right: grampus schedule trust-clock",
}


def with_hint(reason: Reason) -> str:
    """Returns the text of a reason, followed by the command for its action."""
    action = reason.action
    if action is None or action.kind not in _HINTS:
        return reason.text
    hint = _HINTS[action.kind].format(run=action.subject, task=shlex.quote(action.task))
    return f"{reason.text}. {hint}"


def repair_command(name: str) -> str:
    """Returns the command that brings a workflow and everything downstream up to date."""
    return f"grampus backfill start {name} --only outdated --dependents --wait"
