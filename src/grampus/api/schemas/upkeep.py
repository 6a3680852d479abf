"""Bodies of the routes for held work and for what expires."""

from __future__ import annotations

from pydantic import Field

from grampus.api.schemas.base import Answer, Request


class HeldLine(Answer):
    """A run, backfill, user, group or webhook that is held after a restore."""

    id: str
    kind: str = Field(description="`run`, `backfill`, `user`, `group` or `webhook`.")
    workflow: str
    tick: str | None = Field(description="The planned tick of a run that a schedule has started.")
    access: str = Field(description="The roles of a user or group, and their tokens and logins.")


class HeldList(Answer):
    items: list[HeldLine]


class HeldRequest(Request):
    ids: list[str] = Field([], max_length=1000, description="IDs, and names of users.")
    all: bool = Field(
        False,
        description="Everything that is held, instead of `ids`. `cancel` takes only work.",
    )


class ExpiryLine(Answer):
    kind: str = Field(
        description="`ca`, `old-ca`, `certificate`, `token`, `join-token` or `snapshot`."
    )
    name: str
    expires: str = Field(description="For `snapshot`, when the next one is due.")
    warning: str = Field(description="What to do about it; empty while there is enough time.")


class ExpiryAnswer(Answer):
    """What expires, soonest first. It lists the responding server's certificates."""

    items: list[ExpiryLine]
    last_snapshot: str | None
    snapshot_max_age: int | None = Field(description="In milliseconds.")


class SnapshotAgeRequest(Request):
    max_age: int = Field(ge=0, le=366 * 86_400_000, description="In milliseconds. 0 turns it off.")


class AuthorityAnswer(Answer):
    certificate: str = Field(description="The new `ca.pem`.")
    expires: str
