"""Bodies of the routes for cluster members, ledger checks and join tokens."""

from __future__ import annotations

from typing import Literal

from pydantic import BaseModel, ConfigDict, Field

from grampus.api.schemas.base import Answer, Time
from grampus.api.schemas.health import ConditionAnswer
from grampus.cluster.join_token import REUSABLE_LIFE
from grampus.domain.definition.groups import GROUP_NAME


class MemberAnswer(Answer):
    name: str
    id: str = Field(
        description="ID of the server. It changes when the server gets a new data folder."
    )
    address: str
    role: Literal["voter", "learner", "lost"]
    state: Literal["leads", "follows", "behind", "silent", "waits", "unknown"]
    behind: int | None = Field(
        description="Number of log entries that the server lacks; null if unknown."
    )
    complaint: str = Field(
        description="Why the server cannot be reached, or what is wrong with it; empty if it works."
    )
    apply_version: int = Field(
        description="Newest apply version that the server supports; 0 if it does not respond."
    )
    cpu: int | None = Field(
        description="CPU use of the machine in percent, averaged over the last minute; null if"
        " unknown."
    )
    memory: int | None = Field(
        description="Free memory in bytes, averaged over the last minute; null if unknown."
    )
    lacks: int = Field(
        description="Number of stored files that the server still has to fetch from others."
    )
    disk: int = Field(
        description="Time in ms. 0: the disk works well. From 2000 on: a write has not returned for"
        " this time. Otherwise: writes repeatedly take this time."
    )
    free_disk: int | None = Field(None, description="Free disk space in bytes; null if unknown.")
    sync_ms: float | None = Field(
        None, description="Median duration of recent syncs of its log; null if unknown."
    )
    clock_offset: int | None = Field(
        None, description="How many ms its clock is ahead of the majority's; null if unknown."
    )
    complete: bool = Field(
        True, description="Whether it has checked that it lacks no file that another server has."
    )
    copies_logs: bool = Field(
        False, description="Whether it has yet to hand over the only copies of some task logs."
    )


class ClusterAnswer(Answer):
    cluster: str
    history: str = Field(
        description="ID of the cluster history. It changes when the cluster is recovered or"
        " restored."
    )
    server: str = Field(description="Name of the server that sends this response.")
    leader: str | None
    led: int = Field(
        description="Time in ms for which `leader` has led, or for which there is no leader."
    )
    term: int
    commit: int
    applied: int
    members: list[MemberAnswer]
    can_lose: int | None = Field(
        description="Number of voters that may still fail; -1 if there is no majority; null if"
        " unknown."
    )
    advice: list[str]
    advice_kinds: dict[str, str] = Field(
        default_factory=dict,
        description="The items of `advice` that repeat a condition, each with its `kind`.",
    )
    growth_advice: str = Field("", description="The item of `advice` on adding a second server.")
    is_node: bool = Field(False, description="True for the single node of `grampus up`.")
    needs_key_backup: bool = Field(
        False, description="For admins: true while nobody has a copy of the secrets' key."
    )
    apply_version: int = Field(
        description="Version of the rules by which the ledger applies entries. It increases when"
        " every server supports a newer one."
    )
    held_back: list[str] = Field(
        description="Servers that do not support a newer apply version, while others do."
    )
    conditions: list[ConditionAnswer] = Field(description="As in `GET /api/v1/health`.")
    last_backup: Time | None = Field(
        None, description="When the newest automatic backup was taken; null if there is none."
    )
    scarce_files: int | None = Field(
        None, description="Number of stored files with too few copies; null if unknown."
    )
    lost_files: int | None = Field(
        None, description="Number of stored files that no server has; null if unknown."
    )


class MissingFilesAnswer(Answer):
    count: int
    owners: list[str] = Field(description="What they belong to, such as `dataset sales`.")


class FileCheckAnswer(Answer):
    lost: MissingFilesAnswer = Field(description="Every server has said that it lacks these.")
    unreachable: MissingFilesAnswer = Field(
        description="Only a server that doesn't respond may have these."
    )


class LedgerLine(Answer):
    name: str
    state: Literal["same", "differs", "waits", "unclear"] = Field(
        description="`waits`: the server has not reported yet. `unclear`: no majority has the"
        " same checksum."
    )
    sum: str = Field(description="SHA-256 of all rows; empty if not reported yet.")


class CheckAnswer(Answer):
    index: int = Field(
        description="Index of the log entry after which all servers compute the checksum."
    )
    agreed: str | None = Field(description="Checksum that most voters have; null while unknown.")
    servers: list[LedgerLine]


class TokenRequest(BaseModel):
    """Creates a join token."""

    model_config = ConfigDict(extra="forbid")

    role: Literal["server", "worker"] = "server"
    name: str = Field(
        "", max_length=63, description="Name of the only node that may use it; empty for any node."
    )
    life: int = Field(
        3_600_000,
        ge=1_000,
        le=REUSABLE_LIFE,
        description="Time in ms for which the token is valid: at most 7 days. For a reusable"
        " token, the default and the limit are 3,650 days.",
    )
    group: str = Field(
        "",
        pattern=f"^({GROUP_NAME})?$",
        description="The only group in which the worker can run. A reserved group needs this.",
    )
    reusable: bool = Field(False, description="Lets any number of workers join with it.")


class TokenAnswer(Answer):
    token: str = Field(
        description="The secret token. It is not stored, and no later response contains it."
    )
    role: Literal["server", "worker"]
    expires: Time


class TokenLine(Answer):
    """A join token, without its secret."""

    id: str
    role: Literal["server", "worker"]
    name: str = Field(description="Name of the only node that may use it; empty for any node.")
    group: str = Field(description="The only group in which its worker can run; empty for any.")
    created: Time
    expires: Time
    used: Time | None
    used_by: str = Field(description="Name of the node that joined with it; empty if unused.")
    reusable: bool = Field(description="True if it admits many workers. It never counts as used.")


class TokenList(Answer):
    items: list[TokenLine]
