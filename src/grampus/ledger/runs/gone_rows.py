"""Knows the workflows that their project no longer declares, and hasn't pruned."""

from __future__ import annotations

from grampus.storage.sqlite import Database

#: `schedule.paused_by` of their schedules, unless somebody else has paused them too.
GONE = "its project, which no longer has it"


def is_gone(db: Database, workflow: str) -> bool:
    return db.one("SELECT 1 FROM gone_workflow WHERE workflow = ?", (workflow,)) is not None
