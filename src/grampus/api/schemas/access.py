"""Bodies of the routes for users, grants, tokens and the audit log."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from grampus.api.schemas.base import Answer, Request, Time
from grampus.domain.access.people import MAX_GRANTS, MAX_TOKEN_LIFE_MS, TOKEN_LIFE_MS

RoleName = Literal["guest", "viewer", "operator", "author", "admin"]
_PATTERN = "A name, the beginning of names such as `etl_*`, or `*`."
_DRY_RUN = "Check the request and return its `notices`, but change nothing."
_NOTICES = "What changes in the cluster because of this request, for a person to confirm."


class GrantItem(Request):
    role: RoleName
    pattern: str = Field("*", max_length=201, description=_PATTERN, examples=["etl_*"])


class UserRequest(Request):
    name: str = Field(max_length=200, examples=["anna"])
    grants: list[GrantItem] = Field([], max_length=MAX_GRANTS)
    login: bool = Field(True, description="False for the user of a program, who has only tokens.")
    issuer: str = Field(
        "", max_length=1000, description="With `subject`: their identity at the OIDC provider."
    )
    subject: str = Field("", max_length=255, description="Their `sub` claim at that provider.")
    dry_run: bool = Field(False, description=_DRY_RUN)


class GrantRequest(GrantItem):
    who: str = Field(
        max_length=300, description="A user, or `group:NAME`.", examples=["group:/data/etl"]
    )
    dry_run: bool = Field(False, description=_DRY_RUN)


class GrantAnswer(Answer):
    role: RoleName
    pattern: str = Field(description=_PATTERN, examples=["etl_*"])


class OwnedAnswer(Answer):
    kind: Literal["job", "invitation", "token", "webhook"] = Field(
        description="`job` stands for every trial, including the run of a single notebook."
    )
    id: str = Field(description="The ID of the run, invitation or token, or the webhook's name.")
    name: str = Field(description="The workflow of a job, or the name of a token or webhook.")
    user: str = Field(description='Whom a token or invitation is for, or "".')


class UserAnswer(Answer):
    name: str = Field(examples=["anna"])
    grants: list[GrantAnswer] = Field(description="Their own grants, without those of groups.")
    groups: list[str] = Field(description="The groups that the provider named at the last login.")
    login: Literal["password", "oidc", "invited", "not-invited", "none"] = Field(
        description="How they log in. `invited`: they have not chosen a password yet."
        " `not-invited`: they have no valid invitation either. `none`: they have only tokens."
    )
    has_password: bool
    issuer: str
    last_login: Time | None
    disabled: bool
    created: Time
    owned: list[OwnedAnswer] = Field(
        description="What they have started or issued that still runs or works, apart from their"
        " own tokens. Empty in lists of users."
    )
    ended: list[OwnedAnswer] = Field(description="What this request ended by disabling them.")


class GroupAnswer(Answer):
    name: str = Field(description="With the prefix `group:`.", examples=["group:/data/etl"])
    grants: list[GrantAnswer]


class UserList(Answer):
    items: list[UserAnswer]
    groups: list[GroupAnswer] = Field(description="The groups that have a role.")
    warnings: list[str] = Field(description="Where roles do not protect in this cluster.")


class AddedUser(Answer):
    user: UserAnswer
    notices: list[str] = Field(description=_NOTICES)


class GrantsAnswer(Answer):
    who: str
    grants: list[GrantAnswer] = Field(description="All grants of `who` after the request.")
    notices: list[str] = Field(description=_NOTICES)


class MeAnswer(Answer):
    name: str
    kind: str = Field(
        description="The credential: `node`, `token`, `browser`, `cli`, `task` or `kernel`."
    )
    has_users: bool = Field(description="False until the first user is added to the cluster.")
    is_admin: bool
    grants: list[GrantAnswer] = Field(description="What this credential may do now.")
    groups: list[str]
    operations: list[str] = Field(description="The only operations it may use; empty for all.")
    token: str = Field(description='ID of the token or login, or "".')
    token_name: str
    expires: Time | None
    has_password: bool
    issuer: str


class ApiTokenRequest(Request):
    name: str = Field(max_length=200, description="What the token is for.", examples=["deploy"])
    user: str | None = Field(
        None, max_length=200, description="Its user. Only admins can name another than themselves."
    )
    expires_in: int = Field(
        TOKEN_LIFE_MS // 1000,
        ge=1,
        le=MAX_TOKEN_LIFE_MS // 1000,
        description="Seconds until it expires: a year at most.",
    )
    role: RoleName | None = Field(None, description="The highest role that it has.")
    pattern: str | None = Field(
        None, max_length=201, description="Limits it to names that match this pattern."
    )
    operations: list[str] = Field(
        [],
        max_length=200,
        description="Limits it to these operation IDs. With `workbench` instead, it opens only your"
        " Workbench, for an editor.",
        examples=[["getRun"]],
    )


class ApiTokenAnswer(Answer):
    id: str
    name: str
    user: str
    kind: Literal["token", "browser", "cli", "invitation"]
    state: Literal["valid", "expired", "revoked", "disabled", "resting", "held"] = Field(
        description="`resting`: its user has to log in at the provider before it works again."
        " `held`: an admin has to release its user after a restore."
    )
    role: RoleName | None
    pattern: str | None
    operations: list[str]
    grants: list[GrantAnswer] = Field(description="What it may do now.")
    created: Time
    expires: Time


class NewApiToken(ApiTokenAnswer):
    token: str = Field(description="The secret. No other response contains it.")


class ApiTokenList(Answer):
    items: list[ApiTokenAnswer]


class RenewalRequest(Request):
    dry_run: bool = Field(False, description=_DRY_RUN)


class RenewalAnswer(Answer):
    number: int = Field(description="How often the token has been renewed.")
    notices: list[str] = Field(description=_NOTICES)


class AuditAnswer(Answer):
    """Equal changes within one hour."""

    who: str = Field(
        description="A user, `user` for the node's token, or `task:WORKFLOW`. Before the cluster"
        " has users, the name that the client gave."
    )
    token: str = Field(description='ID of the token or login, or "".')
    token_name: str = Field(description="Its name, until 30 days after it has ended.")
    operation: str = Field(description="The operation ID.", examples=["cancelRun"])
    target: str
    outcome: str = Field(description="`ok`, or why the change was refused, such as `conflict`.")
    first: Time
    last: Time
    count: int


class AuditPage(Answer):
    """Rows of the audit log, newest first."""

    items: list[AuditAnswer]
    next: str | None = Field(description="Cursor of the next page; null on the last one.")
