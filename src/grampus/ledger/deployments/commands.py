"""Commands for deployments. The rules of `ledger.runs.commands` apply."""

from __future__ import annotations

from typing import Literal

from msgspec import UNSET, Struct, UnsetType
from msgspec.structs import asdict, astuple, replace

from grampus.domain.definition.file_dates import FileChanges
from grampus.domain.definition.origin import Checkout, Repository
from grampus.ledger.alerts.commands import AddAlertRule, AddLabeledAlertRule
from grampus.ledger.commands import Command, needed_version, without_unused_fields
from grampus.ledger.pools.commands import SetPool
from grampus.ledger.publishing.commands import Member, StagePart, split_into_parts
from grampus.ledger.runs.commands import ApplyWorkflow, ApplyWorkflow2


class Deployment(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """All that a project declares."""

    #: Empty only in a dry run, which then compares the members with the cluster.
    source: str
    checkout: Checkout
    members: list[Member]
    #: The file of each member.
    files: list[str]
    pools: list[SetPool] = []
    rules: list[AddAlertRule | AddLabeledAlertRule] = []
    #: The `number` of the source before the client has read its files; None skips this check.
    after: int | None = None
    #: True if the client knows that its commit is an ancestor of the deployed one.
    older: bool = False
    prune: bool = False
    take_over: bool = False
    #: True if an older commit is confirmed, and pruning even where it looks like a mistake.
    confirmed: bool = False
    #: The patterns of the names that the caller may change.
    patterns: tuple[str, ...] = ("*",)
    #: True if the caller may change pools and alert rules.
    is_admin: bool = True
    by: str = ""
    #: As in `Caller`: reserved patterns that the caller cannot reach in spite of `patterns`.
    barred: tuple[str, ...] = ()
    #: The ancestors of the commit, as far as the client knows them. Unset if it has sent none.
    ancestors: tuple[str, ...] | UnsetType = UNSET
    #: True if the bundles hold a whole project.
    is_whole: bool | UnsetType = UNSET
    #: For a rollback: the version that each member brings back.
    restores: tuple[int, ...] | UnsetType = UNSET
    #: By pool. Unset if none has a rate.
    rates: dict[str, str] | UnsetType = UNSET
    #: Workflows that aren't gone, although they aren't among the members.
    skipped: tuple[str, ...] | UnsetType = UNSET
    #: Unset for a rollback, and below `PRODUCTION_VERSION`. Then a namesake isn't refused.
    repository: Repository | UnsetType = UNSET


class Deploy(Command, frozen=True, tag="deploy"):
    """Applies an encoded `Deployment`: all of it, or nothing. The fields are those of `PublishAll`.

    Answer: an `Outcome`, as builtin values."""

    at: int
    id: str
    staged: int
    data: bytes
    dry_run: bool
    needs: int = 0


class Published(Struct, frozen=True):
    """What has happened to a member."""

    version: int
    created: bool
    #: The newest version before the deployment; None if the workflow did not exist.
    before: int | None
    #: What else has changed, such as the number of replicas.
    changes: list[str] = []


class Changed(Struct, frozen=True):
    """What has happened to a pool, an alert rule, or a workflow that is no longer declared."""

    kind: Literal["workflow", "service", "pool", "alert"]
    name: str
    change: Literal["new", "changed", "same", "pruned", "paused", "gone"]
    note: str = ""


class Outcome(Struct, frozen=True):
    #: For each member, its result or why it is refused.
    members: list[Published | str]
    others: list[Changed]
    #: Why the deployment as a whole is refused.
    refusals: list[str]


class ApplyFromProject(Command, frozen=True, tag="apply-from-project"):
    """Publishes a definition from a file of a project, without deploying the rest. It can be in
    the list of a `PublishAll`. Answers like `member`."""

    at: int
    name: str
    project: str
    file: str
    member: Member


class ApplyToStart(Command, frozen=True, tag="apply-to-start"):
    """Publishes the definition of a file that somebody starts, unless that would replace
    production. It can be in the list of a `PublishAll`. Answers like `member`."""

    at: int
    name: str
    #: Identifies the file's project or folder.
    folder: str
    member: Member | ApplyFromProject


class RecordOrigin(Command, frozen=True, tag="record-origin"):
    """Stores the origin of a version that was applied by hand, unless it has one. Answer:
    "recorded"."""

    at: int
    workflow: str
    version: int
    file: str
    checkout: Checkout


class RollBackWorkflow(Command, frozen=True, tag="roll-back-workflow"):
    """Applies the definition of an earlier version, and copies its origin. Answer: the version,
    and True if it was created."""

    at: int
    workflow: str
    restored: int
    member: ApplyWorkflow | ApplyWorkflow2


class RecordFileChanges(Command, frozen=True, tag="record-file-changes"):
    """Says how two bundles differ, for the dates of the next versions. Answer: "recorded"."""

    at: int
    old_bundle: str
    new_bundle: str
    changes: FileChanges


def deploy_commands(
    at: int, id: str, deployment: Deployment, *, dry_run: bool = False
) -> list[StagePart | Deploy]:
    """Returns the commands that apply `deployment`, in order."""
    fields = {name: without_unused_fields(value) for name, value in asdict(deployment).items()}
    staged, last = split_into_parts(at, id, replace(deployment, **fields))
    needs = needed_version(astuple(deployment))
    return [*staged, Deploy(at, id, len(staged), last, dry_run, needs)]
