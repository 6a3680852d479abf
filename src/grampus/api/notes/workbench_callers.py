"""Finds for whom a kernel or a notebook server acts, once there are users.

Rule: neither has rights of its own. A kernel is its owner, as an author at most. A notebook server
is the visitor whose ticket it sends.
"""

from __future__ import annotations

from msgspec.structs import replace

from grampus.api.backend import Backend
from grampus.api.directory import Directory
from grampus.auth.tickets import OF_NODE, OF_SERVICE, read_ticket
from grampus.domain.access.caller import NODE_USER, Caller, CallerKind
from grampus.domain.access.people import FOR_EDITORS, LOGIN_KINDS
from grampus.domain.access.roles import Role, narrow
from grampus.errors import Unauthorized
from grampus.ledger.services.queries.interpreters import read_interpreter


async def kernel_caller(backend: Backend, directory: Directory, run: str) -> Caller:
    """Returns the caller for the credential of the interpreter with this run."""
    view = await backend.reads.query(read_interpreter, run)
    owner = "" if view is None else view.setup.person
    table = await directory.table()
    if (due := table.login_due(owner)) is not None and due <= backend.clock.now():
        raise Unauthorized(f"this kernel belongs to {owner}, who has to log in again")
    caller = table.caller_for(owner, CallerKind.KERNEL)
    if not caller.may(Role.AUTHOR, None):
        raise Unauthorized(f"this kernel belongs to {owner}, who may no longer run cells")
    return replace(caller, grants=narrow(caller.grants, Role.AUTHOR, None), expires=due)


async def visitor_caller(backend: Backend, directory: Directory, key: bytes, ticket: str) -> Caller:
    """Returns the caller for the credential of a notebook server. `key` is the endpoint key."""
    if not ticket:
        raise Unauthorized(
            "a notebook server needs the ticket of its visitor. If it was started by an earlier"
            " release, replace it: grampus workbench"
        )
    kind, login = CallerKind.NOTEBOOK_SERVER, read_ticket(key, ticket, backend.clock.now())
    if login is None:
        raise Unauthorized("the ticket of this request is not valid or has expired: try again")
    table = await directory.table()
    if login in (OF_NODE, OF_SERVICE):
        caller = table.caller_for(NODE_USER, kind)
        highest = Role.AUTHOR if login == OF_SERVICE else None
        return replace(caller, grants=narrow(caller.grants, highest, None))
    if login not in table.tokens:
        # This server can be behind that of the gateway.
        await backend.barrier()
        table = await directory.table()
    token = table.tokens.get(login)
    is_login = token is not None and (token.kind in LOGIN_KINDS or FOR_EDITORS in token.operations)
    if token is None or not is_login or table.state_of(token, backend.clock.now()) != "valid":
        raise Unauthorized("your login has ended: log in again in another tab, then try again")
    caller = table.caller_of(token)
    return replace(caller, kind=kind, operations=caller.operations - {FOR_EDITORS})
