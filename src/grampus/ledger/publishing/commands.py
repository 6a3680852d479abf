"""Commands that publish several definitions at once. The rules of `ledger.runs.commands` apply.

The commands for the single definitions are encoded as one list. What does not fit into `PublishAll`
is sent before it, in `StagePart`s.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec
from msgspec import Struct
from msgspec.structs import astuple

from grampus.ledger.commands import Command, needed_version, without_unused_fields
from grampus.ledger.runs.commands import (
    COMMAND_LIMIT,
    ApplyWorkflow,
    ApplyWorkflow2,
    StoreCallee,
    SubmitTrial,
    SubmitTrialPart,
)
from grampus.ledger.services.commands import ApplyService

#: Maximum size of the data in one command, in bytes.
PART_LIMIT = COMMAND_LIMIT - 1024

Member = ApplyWorkflow | ApplyWorkflow2 | ApplyService


class StagePart(Command, frozen=True, tag="stage-part"):
    """Stores a part of the list of a later `PublishAll`. Answer: "staged"."""

    at: int
    id: str
    #: Position of the part, from 0 on.
    number: int
    data: bytes


class PublishAll(Command, frozen=True, tag="publish-all"):
    """Applies all members of a list. If one is refused, none has any effect. Deletes the staged
    parts of the list.

    Answer: a list with an entry for each member: [version, created], or the reason why it is
    refused."""

    at: int
    id: str
    #: Number of parts that come before `data`.
    staged: int
    data: bytes
    #: If true, nothing is published even if no member is refused.
    dry_run: bool
    #: `needed_version` of the members. The check before the proposal cannot decode a part.
    needs: int = 0


class SubmitTrialGroup(Command, frozen=True, tag="submit-trial-group"):
    """Creates a trial together with the workflows that it calls. Answers like SubmitRun."""

    at: int
    workflow: str
    #: As in `PublishAll`, for an encoded `TrialGroup`.
    id: str
    staged: int
    data: bytes
    needs: int = 0


class TrialGroup(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    trial: SubmitTrial | SubmitTrialPart
    callees: tuple[StoreCallee, ...]


def trial_commands(id: str, group: TrialGroup) -> list[Command]:
    """Returns the commands that start a trial with its callees, in order."""
    trial, contents = group.trial, astuple(group)
    staged, last = split_into_parts(trial.at, id, without_unused_fields(contents))
    needs = needed_version(contents)
    return [*staged, SubmitTrialGroup(trial.at, trial.workflow, id, len(staged), last, needs)]


def publish_commands(
    at: int, id: str, members: Sequence[Command], *, dry_run: bool = False
) -> list[Command]:
    """Returns the commands that publish `members`, in order. Each is a `Member`, an
    `ApplyFromProject` or an `ApplyToStart`."""
    staged, last = split_into_parts(at, id, without_unused_fields(members))
    return [*staged, PublishAll(at, id, len(staged), last, dry_run, needed_version(members))]


def split_into_parts(at: int, id: str, contents: object) -> tuple[list[StagePart], bytes]:
    """Returns the commands that stage `contents`, and the rest, which fits into another one."""
    data = msgspec.msgpack.encode(contents)
    *first, last = (data[start : start + PART_LIMIT] for start in range(0, len(data), PART_LIMIT))
    return [StagePart(at, id, number, part) for number, part in enumerate(first)], last
