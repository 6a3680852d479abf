"""Names the target of a command for the audit log. It never contains a value."""

from __future__ import annotations

from grampus.api.schemas.base import time_text
from grampus.ledger.access.commands import AddPerson, CreateApiToken, GrantRole, RevokeRole
from grampus.ledger.airflow.commands import StartDagRun
from grampus.ledger.alerts.commands import AddLabeledAlertRule, MuteAlerts
from grampus.ledger.approvals.commands import AnswerTask
from grampus.ledger.bucket.commands import SetBucket, UnsetBucket
from grampus.ledger.datasets.commands import (
    DeletePartitions,
    PutPartitions,
    RestorePartitions,
    StagePartitions,
)
from grampus.ledger.dates.commands import AcceptTicks
from grampus.ledger.dependents.commands import RepairOutdated, WithDependents
from grampus.ledger.isolation.commands import SetIsolation
from grampus.ledger.keys.join_token_commands import CreateReusableToken
from grampus.ledger.links.commands import AcceptDates
from grampus.ledger.notes.commands import ChangeNotes, MoveNote
from grampus.ledger.pauses.commands import PauseProject, PauseUntil
from grampus.ledger.publishing.commands import SubmitTrialGroup
from grampus.ledger.quotas.commands import DeleteQuota, SetQuota
from grampus.ledger.reservations.commands import ReserveGroups, UnreserveGroups
from grampus.ledger.restores.commands import DecideHeld
from grampus.ledger.runs.commands import SubmitRun, SubmitTrial
from grampus.ledger.runs.flow_commands import SubmitPart
from grampus.ledger.services.commands import RenewServiceToken
from grampus.ledger.windows.commands import WithWindows

#: The fields that name the target of other commands, in the order of preference. Each can have a
#: field for a part of it.
_FIELDS = (
    ("run", "task"), ("model", "alias"), ("workflow", ""), ("backfill", ""), ("name", ""),
    ("path", ""), ("topic", ""), ("scope", ""), ("channel", ""),
)  # fmt: skip


def target_of(command: object) -> str:
    """Returns the target, or "" if the command does not name it."""
    match command:
        case WithWindows() | WithDependents() | StartDagRun():
            return target_of(command.command)
        case RepairOutdated():
            return target_of(command.backfills[0])
        case AcceptDates(ticks=(first, *_) as ticks):
            return f"{command.name} from {time_text(first)} to {time_text(ticks[-1])}"
        case AcceptTicks(first=first, last=last):
            return f"{command.name} from {time_text(first)} to {time_text(last)} done elsewhere"
        case AddLabeledAlertRule():
            return target_of(command.rule)
        case MuteAlerts(until=until) if until > command.at:
            return f"{command.scope} until {time_text(until)}"
        case MuteAlerts():
            return f"{command.scope} unmuted"
        case SubmitRun() | SubmitPart() | SubmitTrial() | SubmitTrialGroup():
            # Many starts share one row. The story of each run names who started it.
            return command.workflow
        case AnswerTask():
            answer = "declined" if command.output is None else "approved"
            return f"{command.run}/{command.task} {answer}"
        case AddPerson():
            return " ".join([command.name, ", ".join(map(str, command.grants))]).strip()
        case GrantRole():
            return f"{command.who} {command.grant}"
        case RevokeRole():
            return f"{command.who} {command.role or 'any role'} for {command.pattern or 'anything'}"
        case CreateApiToken(token=token):
            return f"{token.person} {token.kind} {token.label}".strip()
        case ReserveGroups() | UnreserveGroups():
            return f"{', '.join(command.groups)} for {', '.join(command.patterns) or 'anything'}"
        case PauseUntil():
            return f"{command.name} until {time_text(command.until)}"
        case PauseProject(until=until):
            return f"source {command.project}" + (f" until {time_text(until)}" if until else "")
        case SetIsolation():
            return command.mode
        case SetQuota():
            limits = {"slots": command.slots, "gpus": command.gpus, "priority": command.priority}
            changed = [f"{name}={limit}" for name, limit in limits.items() if limit is not None]
            return " ".join([command.pattern, *changed])
        case DecideHeld():
            return f"{command.name} {'released' if command.release else 'cancelled'}"
        case DeleteQuota():
            return command.pattern
        case CreateReusableToken():
            return f"{command.token.id} reusable {command.group}".strip()
        case MoveNote():
            return f"{command.path} to {command.to}"
        case RenewServiceToken():
            return f"{command.name} renewed"
        case DeletePartitions() | RestorePartitions():
            return f"{command.name}/{command.selectors[0]}"
        case StagePartitions(changes=(change, *others)):
            return f"{command.name}/{change.name}" + (f" and {len(others)} more" if others else "")
        case PutPartitions(converts=True):
            return f"{command.name} converted"
        case SetBucket():
            return command.url
        case UnsetBucket():
            return "bucket abandoned" if command.abandon else "bucket"
        case ChangeNotes():
            return "notes"
    for field, part in _FIELDS:
        if isinstance(value := getattr(command, field, None), str) and value:
            return f"{value}/{within}" if (within := getattr(command, part, "")) else value
    return ""
