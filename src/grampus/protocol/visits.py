"""Requests with which a person visits a running attempt: to run a command, or to open a port.

Any server sends them to the leader, which passes them to the worker. Each one can be repeated.
"""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

#: For this command, the worker starts OpenSSH's `sshd -i`. Its input begins with an SshLogin.
SSH_COMMAND = "grampus-sshd"
#: How many commands a worker runs at once.
MAX_COMMANDS = 32


class SshLogin(Struct, frozen=True):
    """A line of JSON. Arguments would end up in the audit log."""

    user: Annotated[str, Meta(pattern=r"^\w[\w.-]*\Z")]
    #: The name that the user gave to `ssh`, for messages.
    host: str
    #: The private key of `sshd`, and the public key that it lets in.
    host_key: str
    user_key: str


class StartCommand(Struct, frozen=True, array_like=True, tag="start-command"):
    """Starts a command beside attempt `n`. Answered by CommandReady."""

    session: int
    n: int
    id: str
    #: Empty for a shell.
    argv: list[str]
    #: Rows and columns of its terminal; None if it gets pipes.
    size: tuple[int, int] | None = None
    term: str = ""
    #: Whose share of the worker's commands it uses; "" without users.
    account: str = ""
    #: The key of its stream (`rpc.wire.command_stream`).
    key: bytes = b""


class ConnectCommand(Struct, frozen=True, array_like=True, tag="connect-command"):
    """Has the worker dial a node port with a ticket, and continue the command's stream there.
    Answered by CommandReady."""

    session: int
    id: str
    #: HOST:PORT; "" for the only server of a single node.
    server: str
    ticket: bytes


class CommandReady(Struct, frozen=True, array_like=True, tag="command-ready"):
    pass


class OpenPort(Struct, frozen=True, array_like=True, tag="open-port"):
    """Lets gateways reach a port of attempt `n` for a while. Answered by PortOpened."""

    session: int
    n: int
    port: int
    #: What gateways show to the worker's relay.
    secret: str


class PortOpened(Struct, frozen=True, array_like=True, tag="port-opened"):
    #: As in `Health`.
    relay: str


VisitRequest = StartCommand | ConnectCommand | OpenPort
