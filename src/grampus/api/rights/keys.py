"""Decides who may read and write which keys.

Rule: a team's keys are for its authors and tasks (`domain.access.key_teams`), and the others for
all authors and tasks. Those below `/grampus/` are for admins, except as listed here. Only admins
change the keys by which nodes announce their addresses.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from grampus.api.rights.rights import Rights
from grampus.cluster.client_side.messages import View
from grampus.cluster.server_side.server import ClusterServer
from grampus.domain.access.caller import CallerKind, explain_refusal
from grampus.domain.access.key_teams import is_of_team, name_of_key, team_names_below, team_of
from grampus.domain.access.roles import EVERYTHING, Role
from grampus.domain.access.shares import describe_account
from grampus.domain.cluster.key_names import LOCKS, OF_GRAMPUS, RESERVED
from grampus.domain.service import SERVICE_KEYS
from grampus.domain.workbench import KERNEL_KEYS
from grampus.errors import Forbidden
from grampus.ledger.access.session_owners import Owner, read_owner_and_keys
from grampus.ledger.keys.commands import Compare, GetOp, Op, PutOp
from grampus.ledger.keys.holders import keys_of_lock_owners

_PEOPLE = b"/grampus/people/"


def may_read(rights: Rights, key: bytes, *, is_prefix: bool = False) -> bool:
    """Returns True if the caller may read a key, or all keys that begin with a prefix."""
    caller = rights.caller
    if caller.is_admin:
        return True
    if key.startswith(SERVICE_KEYS):
        service, slash, _ = key.removeprefix(SERVICE_KEYS).partition(b"/")
        return bool(slash) and caller.may(Role.VIEWER, service.decode(errors="replace"))
    if _touches(key, is_prefix, RESERVED):
        is_allowed = key.startswith(KERNEL_KEYS) or _is_own(rights, key)
    else:
        is_allowed = not find_closed_name(rights, key, is_prefix)
    return is_allowed and caller.may(_common_role(rights), None)


def check_read(rights: Rights, key: bytes, *, is_prefix: bool = False) -> None:
    """Raises Forbidden."""
    if not may_read(rights, key, is_prefix=is_prefix):
        _check_team(rights, key, is_prefix)
        if not key.startswith(RESERVED):
            rights.require(None, _common_role(rights))
        _refuse(rights, key)


def check_list(rights: Rights, prefix: bytes) -> None:
    """Raises Forbidden if the prefix names what the caller may not read. A wider one is allowed, so
    filter the list with `may_read`."""
    if prefix.startswith(SERVICE_KEYS):
        return
    role = _common_role(rights)
    if find_closed_name(rights, prefix):
        name, is_complete = name_of_key(prefix)
        if is_complete or not any(own.startswith(name) for own in rights.caller.patterns(role)):
            _check_team(rights, prefix, False)
    rights.require(None, role)


def check_write(rights: Rights, key: bytes, *, is_prefix: bool = False) -> None:
    """Raises Forbidden. The table has required the role already."""
    if rights.caller.is_admin:
        return
    if key.startswith(OF_GRAMPUS) or (is_prefix and any(x.startswith(key) for x in OF_GRAMPUS)):
        if not _is_own(rights, key):
            _refuse(rights, key)
    _check_team(rights, key, is_prefix)


async def check_break(rights: Rights, keys: ClusterServer, start: bytes, end: bytes = b"") -> None:
    """Changing a lock's key ends its session, so it takes the right to delete all of that session's
    keys. `end` is that of the prefix `start`, or empty for one key. Raises Forbidden."""
    if _touches(start, bool(end), LOCKS) and not rights.caller.is_admin:
        end = end or start + b"\0"
        for key in await keys.query(lambda queries: keys_of_lock_owners(queries, start, end)):
            check_write(rights, key)


def may_use_all_sessions(rights: Rights) -> bool:
    """Returns True if no team is closed to the caller."""
    return not rights.caller.teams or rights.caller.may(_common_role(rights), EVERYTHING)


def may_use_sessions_of(rights: Rights, owner: Owner) -> bool:
    """You may use your own sessions, those of your team, and those without an owner."""
    if may_use_all_sessions(rights) or owner.account in ("", rights.caller.account):
        return True
    return any(rights.caller.may(_common_role(rights), each) for each in owner.patterns)


def owns_session(rights: Rights, keys: ClusterServer, session: int) -> bool:
    """Waits for nothing, so it may be False for a session that another server has just opened."""
    return bool(rights.caller.account) and keys.owner_of(session) == rights.caller.account


async def check_session(rights: Rights, keys: ClusterServer, session: int | None) -> None:
    """Raises Forbidden unless the caller may keep a session alive and give it keys. One without an
    owner is for all who may write its keys. Reads only from this server, so that a keep-alive waits
    for nothing else."""
    if session is None or may_use_all_sessions(rights) or owns_session(rights, keys, session):
        return
    owner, owned = await keys.query(partial(read_owner_and_keys, id=session), View(stale=True))
    _check_owner(rights, session, owner)
    if not owner.account:
        for key in owned:
            check_write(rights, key)


async def check_end(rights: Rights, keys: ClusterServer, session: int) -> None:
    """Ending a session takes the right to delete all its keys, or to use it if it has none. Raises
    Forbidden."""
    if not rights.caller.is_admin:
        owner, owned = await keys.query(partial(read_owner_and_keys, id=session))
        for key in owned:
            check_write(rights, key)
        if not owned:
            _check_owner(rights, session, owner)


def _check_owner(rights: Rights, session: int, owner: Owner) -> None:
    if not may_use_sessions_of(rights, owner):
        raise Forbidden(
            f"session {session} belongs to {describe_account(owner.account)}, outside your team:"
            " open one of your own, with a random `instance` or none"
        )


def check_txn(rights: Rights, compare: Sequence[Compare], ops: Sequence[Op]) -> None:
    """Raises Forbidden unless the caller may use all keys of both branches."""
    for each in compare:
        check_read(rights, each.key)
    for op in ops:
        if isinstance(op, PutOp):
            check_write(rights, op.key)
        else:
            check = check_read if isinstance(op, GetOp) else check_write
            check(rights, op.start, is_prefix=bool(op.end))


def find_closed_name(rights: Rights, key: bytes, is_prefix: bool = False) -> str:
    """Returns the name of a key if it is another team's, or "". For a prefix, returns the first
    such name or pattern below it."""
    caller = rights.caller
    if not caller.teams or key.startswith(OF_GRAMPUS):
        return ""
    if is_prefix:
        names = team_names_below(caller.teams, key)
        return next((each for each in names if not _may_use(rights, each)), "")
    name = name_of_key(key).text
    is_closed = not _may_use(rights, name) and is_of_team(caller.teams, name)
    return name if is_closed else ""


def _may_use(rights: Rights, name: str) -> bool:
    """A role on `etl_*` also counts for the name `etl`, and so does its reservation."""
    caller, role, team = rights.caller, _common_role(rights), f"{name}_*"
    if team in caller.barred:
        return False
    return caller.may(role, name) or (
        not caller.is_barred(name)
        and any(each.pattern == team and each.role.includes(role) for each in caller.grants)
    )


def _check_team(rights: Rights, key: bytes, is_prefix: bool) -> None:
    """The message has only the name, because the caller may not know the rest of the key."""
    if name := find_closed_name(rights, key, is_prefix):
        team = team_of(rights.caller.teams, name)
        missing = explain_refusal(rights.caller, _common_role(rights), team)
        raise Forbidden(f"the keys and locks of {name[:100]} belong to the team {team}: {missing}")


def _common_role(rights: Rights) -> Role:
    return Role.OPERATOR if rights.caller.kind is CallerKind.TASK else Role.AUTHOR


def _is_own(rights: Rights, key: bytes) -> bool:
    user = rights.caller.user
    return bool(user) and key.startswith(_PEOPLE + user.encode() + b"/")


def _touches(key: bytes, is_prefix: bool, folder: bytes) -> bool:
    return key.startswith(folder) or (is_prefix and folder.startswith(key))


def _refuse(rights: Rights, key: bytes) -> None:
    shown = key[:100].decode(errors="replace")
    rights.require(None, Role.ADMIN, why=f"{shown!r} is or includes a key of Grampus itself")
