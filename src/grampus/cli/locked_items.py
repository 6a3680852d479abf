"""Deletes the secrets and connections that no server can read any more, because their key is lost,
and prints how to store them again."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from msgspec.structs import replace

from grampus.cli.options import Connect, confirm
from grampus.cli.output import escape, note
from grampus.config import read_listen
from grampus.domain.secrets.connection import ConnectionKind, put_arguments
from grampus.errors import GrampusError, NotFound, Refused

if TYPE_CHECKING:
    from grampus.config import Config
    from grampus.sdk.answers import ConnectionInfo, SecretInfo
    from grampus.sdk.client import Client

#: Timeout in seconds for the answers of one other server.
TIMEOUT_S = 5.0


def delete_locked(connect: Connect, yes: bool) -> None:
    """Lists the locked items, asks for confirmation once, and deletes them. Raises Refused if
    another server may be able to read them."""
    with connect() as client:
        secrets = [each for each in client.secrets.list() if each.locked]
        connections = [each for each in client.connections.list() if each.locked]
        variables = [each for each in client.variables.list() if each.locked]
        if not (secrets or connections or variables):
            note("no secret and no connection is locked: nothing was changed")
            return
        _check_other_servers(client, connect.config())
        for what, found in (
            ("secret", secrets),
            ("connection", connections),
            ("variable", variables),
        ):
            for each in found:
                note(f"{what} {escape(each.name)} for {each.workflows}")
        count = len(secrets) + len(connections) + len(variables)
        confirm(
            f"Delete these {count}? With their key, grampus secret unlock FILE.key would open"
            " them.",
            yes,
        )
        how_to_put = partial(_how_to_put, client.me().has_users)
        commands = [
            *(how_to_put("secret", [each.name], each) for each in secrets),
            *(how_to_put("connection", _arguments(each), each) for each in connections),
        ]
        deleted = _delete(client.secrets.delete, secrets)
        deleted += _delete(client.connections.delete, connections)
        for variable in variables:
            deleted += _delete(partial(client.variables.delete, kind=variable.kind), [variable])
            flags = ["--connection"] if variable.kind == "connection" else []
            commands.append(how_to_put("variable", [variable.name, *flags], variable))
    note(f"{deleted} deleted; to store them again:")
    for command in commands:
        print(command)


def _delete(delete: Callable[..., None], found: Sequence[SecretInfo | ConnectionInfo]) -> int:
    """Deletes the items, except those that another user has replaced or deleted since they were
    listed. Returns the number of deleted items."""
    deleted = 0
    for each in found:
        try:
            delete(each.name, workflows=each.workflows, if_revision=each.revision, if_locked=True)
        except (NotFound, Refused) as error:
            note(f"{escape(each.name)} for {each.workflows} is left as it is: {error}")
        else:
            deleted += 1
    return deleted


def _check_other_servers(client: Client, config: Config) -> None:
    """Raises Refused unless all items are locked on the other servers, too. If only the data folder
    of this server has lost a file, the others can still read the items."""
    from grampus.sdk.client import Client

    found = client.cluster()
    for member in found.members:
        if member.name == found.server or member.role == "lost":
            continue
        other = replace(config, server=(), cluster_servers=(read_listen(member.address),))
        try:
            with Client(config=other, timeout=TIMEOUT_S) as another:
                items: list[SecretInfo | ConnectionInfo] = [
                    *another.secrets.list(), *another.connections.list(), 
                    *another.variables.list(),
                ]  # fmt: skip
        except GrampusError as error:
            raise Refused(
                f"{member.name} may be able to read them, and does not respond: {error}. Start it"
                " first, or remove it from the cluster"
            ) from error
        if not all(each.locked for each in items):
            raise Refused(
                f"{member.name} can read some of them, and {found.server} cannot, because its data"
                " folder has lost a file: replace that server instead"
            )


def _arguments(connection: ConnectionInfo) -> list[str]:
    """Returns the arguments of `connection put` without the secret parts, for which that command
    asks."""
    if connection.kind == ConnectionKind.OIDC:
        options = {"url": "--issuer", "ca": "--provider-ca"}
        given = {**connection.fields, **({"ca": "FILE"} if "ca" in connection.fields else {})}
        pairs = [
            (options.get(field, f"--{field.replace('_', '-')}"), text)
            for field, text in given.items()
            if field != "secret"
        ]
        return [connection.name, connection.kind, *(each for pair in pairs for each in pair)]
    return [connection.name, *put_arguments(connection.kind, connection.fields)]


def _how_to_put(
    has_users: bool, noun: str, arguments: Sequence[str], item: SecretInfo | ConnectionInfo
) -> str:
    scope = ["--for", "PATTERN" if item.limited else item.workflows]
    is_needed = has_users or item.workflows != "*"
    return escape(shlex.join(["grampus", noun, "put", *arguments, *(scope if is_needed else ())]))
