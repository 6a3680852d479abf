"""The handlers of deadlines."""

from __future__ import annotations

from grampus.ledger.deadlines import apply
from grampus.ledger.deadlines.commands import PassDeadline, PassRunDeadline, PlanDeadline
from grampus.ledger.deadlines.observe import update_deadlines
from grampus.ledger.subject import Subject, on_events

DEADLINES = Subject(
    commands={
        PlanDeadline: apply.plan_deadline,
        PassDeadline: apply.pass_deadline,
        PassRunDeadline: apply.pass_run_deadline,
    },
    wraps=[on_events(update_deadlines)],
)
