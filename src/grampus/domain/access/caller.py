"""Who sends a request, and the decision whether they may do something."""

from __future__ import annotations

from enum import Enum, StrEnum

from msgspec import Struct

from grampus.domain.access.roles import ADMIN, Grant, Role, overlap, patterns_for, role_on

#: The user whom the node's token stands for.
NODE_USER = "user"


class CallerKind(StrEnum):
    """The credential that a request has."""

    #: The node's token, or a login that was signed with it.
    NODE = "node"
    #: A user's API token, and their logins.
    TOKEN = "token"
    BROWSER = "browser"
    CLI = "cli"
    #: The credential of an attempt: of a task, of a notebook's kernel, of a notebook server.
    TASK = "task"
    KERNEL = "kernel"
    NOTEBOOK_SERVER = "notebook-server"
    #: The token of a service. Only gateways accept it.
    SERVICE = "service"


class Caller(Struct, frozen=True, kw_only=True):
    """The sender of a request, with the rights that they have now."""

    kind: CallerKind
    #: The name that stories and histories show. It is verified if `user` is set.
    name: str
    #: The grants of the user and their groups, narrowed by the token.
    grants: tuple[Grant, ...]
    #: The user for whom the caller acts; "" for the node's token and for tasks.
    user: str = ""
    groups: tuple[str, ...] = ()
    #: The ID of the token or login, or "".
    token: str = ""
    #: The stamp of the user when the grants were read. It changes with their rights.
    stamp: int = 0
    #: The only operations of the API that the token may use; empty for all.
    operations: frozenset[str] = frozenset()
    #: Wall time in ms at which the credential ends; None if it does not.
    expires: int | None = None
    #: For the credential of an attempt: its run and workflow.
    run: str = ""
    workflow: str = ""
    #: For a task that runs a note: its path.
    note: str = ""
    #: For the credential of an attempt: the reserved patterns that its group cannot reach.
    barred: tuple[str, ...] = ()
    #: The user whose private notes, and the runs of those, the caller may see; "" for none.
    home: str = ""
    #: The teams whose keys take a role on their name: see `key_teams`.
    teams: tuple[str, ...] = ()
    #: Whose share of a limit the caller uses: see `shares`. It is "" until there are users.
    account: str = ""

    @property
    def is_admin(self) -> bool:
        return ADMIN in self.grants

    def role_on(self, name: str | None) -> Role | None:
        """Returns the highest role on a name or pattern; with None, on anything."""
        return None if self.barred and self.is_barred(name) else role_on(self.grants, name)

    def is_barred(self, name: str | None) -> bool:
        return name is not None and any(overlap(each, name) for each in self.barred)

    def may(self, role: Role, name: str | None) -> bool:
        """Returns True if the caller has `role` on a name or pattern; with None, on anything."""
        has = self.role_on(name)
        return has is not None and has.includes(role)

    def patterns(self, role: Role = Role.VIEWER) -> tuple[str, ...]:
        """Returns the patterns on which the caller has `role`. For all but admins, they do not
        include the names that begin with `grampus.`."""
        return patterns_for(self.grants, role)


def node_caller(name: str = NODE_USER) -> Caller:
    """Returns the caller who has the node's token. `name` is what they call themselves."""
    return Caller(kind=CallerKind.NODE, name=name, grants=(ADMIN,))


class Verdict(Enum):
    ALLOWED = "allowed"
    #: The caller lacks a role, and may be told which: HTTP 403.
    FORBIDDEN = "forbidden"
    #: The caller may not even know that the name exists: HTTP 404.
    HIDDEN = "hidden"


def decide(caller: Caller, role: Role, name: str | None, operation: str = "") -> Verdict:
    """Decides whether the caller may do something that takes `role` on `name`.

    `name` can be a pattern, which has to lie within one grant. With None, the role on any pattern
    is enough. `operation` is the ID of the operation in the OpenAPI document, if there is one."""
    if caller.operations and operation and operation not in caller.operations:
        return Verdict.FORBIDDEN
    has = caller.role_on(name)
    if has is not None and has.includes(role):
        return Verdict.ALLOWED
    if name is None or name.endswith("*") or (has is not None and has is not Role.GUEST):
        return Verdict.FORBIDDEN
    return Verdict.HIDDEN


def explain_refusal(caller: Caller, role: Role, name: str | None, operation: str = "") -> str:
    """Returns the message for a request that `decide` has not allowed: what is missing, and how to
    get it."""
    if caller.operations and operation and operation not in caller.operations:
        allowed = ", ".join(sorted(caller.operations))
        return f"this token is limited to the operations {allowed}, and this is {operation}"
    if caller.is_barred(name):
        return f"only code in its reserved worker groups can reach {name}"
    is_admin = role is Role.ADMIN or (name is not None and role_on((_AUTHOR,), name) is None)
    needed = "admin" if is_admin else f"{role}" if name is None else f"{role} for {name}"
    has = ", ".join(map(str, caller.grants[:_MAX_SHOWN])) or "no role"
    has += ", ..." * (len(caller.grants) > _MAX_SHOWN)
    who = f"this token of {caller.name}" if caller.kind is CallerKind.TOKEN else caller.name
    text = f"this needs the role {needed}, but {who} has {has}"
    if not caller.user or caller.kind is CallerKind.KERNEL:
        return text
    options = "--role admin" if is_admin else f"--role {role} --for '{name or 'PATTERN'}'"
    unless = " (unless the token itself is limited)" * (caller.kind is CallerKind.TOKEN)
    return f"{text}. An admin can grant it{unless}: grampus user grant {caller.user} {options}"


_AUTHOR = Grant(Role.AUTHOR, "*")
#: Maximum number of grants in a message.
_MAX_SHOWN = 5
