"""Reads the join token of a new node, and creates the tokens for the rest of a new cluster."""

from __future__ import annotations

import os
import shlex
import stat
import sys
from pathlib import Path

from grampus.cli.output import note
from grampus.cli.secret_input import decode_secret, read_lines
from grampus.cli.setup.machine import Machine
from grampus.cli.setup.unit import Service, option_value
from grampus.cluster import join_token
from grampus.config import Listen, load_config, read_listen
from grampus.errors import Refused, UsageError
from grampus.rpc.certificates import authority_hash, first_certificate
from grampus.rpc.tls_folder import TlsFolder
from grampus.sdk.client import Client
from grampus.sdk.http.discovery import NodeFile

_MAX_BYTES = 4096
_TIMEOUT_S = 60


def read_given_token(file: Path | None) -> str:
    """Returns the token in the file or the environment, or "". Raises UsageError."""
    if file is None:
        return os.environ.get("GRAMPUS_JOIN_TOKEN", "").strip()
    try:
        with file.open("rb") as opened:
            content = opened.read(_MAX_BYTES + 1)
    except OSError as error:
        raise UsageError(f"the token file {file} can't be read: {error.strerror}") from None
    if len(content) > _MAX_BYTES or len(content.split()) != 1:
        raise UsageError(f"{file} must contain one join token and nothing else")
    return decode_secret(content).strip()


def ask_for_token(role: str) -> str:
    if token := read_lines([f"Join token for this {role}"])[0].strip():
        return token
    raise UsageError(
        "joining needs a token: paste it at the prompt, send it to stdin, or pass --token-file. To"
        f" create one, run on a server: grampus cluster token --role {role}"
    )


def check_token(token: str, service: Service, has_joined: bool) -> None:
    """Raises UsageError if it is malformed, and Refused if the node has joined another cluster."""
    if service.role == "worker" and token.isalnum():
        return  # The workers of a single node use its worker-credential.
    authority, tls = join_token.parse(token).authority, TlsFolder(service.data)
    if not has_joined:
        return
    files = tls.path.glob("ca*.pem")
    certificates = [file.read_bytes() for file in files if not file.stem.endswith("key")]
    own = [authority_hash(first_certificate(each)) for each in certificates]
    if authority not in (own or [join_token.PLAIN]):
        raise Refused(
            f"{service.data} already belongs to a cluster, and this token is for another one. To"
            " join that one, run this command with --undo, and then with an empty folder as --data"
        )


def is_exposed(file: Path) -> bool:
    return file.is_file() and bool(file.stat().st_mode & stat.S_IROTH)


def invite_others(machine: Machine, service: Service, node: NodeFile) -> None:
    """Shows how further machines join. Tokens only go to a terminal, because other output often
    ends up in a log that everyone can read."""
    flags = {"server": node.url, "ca": node.ca or None, "data": service.data}
    with Client(token=node.token, timeout=_TIMEOUT_S, config=load_config(flags, {})) as client:
        tokens = (
            f"second server  {client.join_token().token}\n"
            f"third server   {client.join_token().token}\n"
            f"all workers    {client.reusable_join_token(life=join_token.LIFE).token}\n"
        )
    listen = read_listen(option_value(service.options, "--listen") or node.url.partition("//")[2])
    address = Listen(option_value(service.options, "--advertise") or listen.host, listen.port)
    setup, join = f"sudo {shlex.quote(str(service.program))} setup", shlex.quote(str(address))
    note("\nTo add a machine, install Grampus there and run one of these commands:")
    note(f"  {setup} server --join {join} --listen ITS_ADDRESS:{listen.port}")
    note(f"  {setup} worker --join {join}")
    if sys.stdout.isatty():
        note("Paste a token when it asks. They are secret, and valid for an hour:")
        print(tokens, end="")
    else:
        file = invitations_file(machine, service)
        machine.write(file, tokens, 0o600)
        note(f"It asks for a token. For the next hour, you can use these: sudo cat {file}")


def invitations_file(machine: Machine, service: Service) -> Path:
    return machine.runtime / f"{service.unit}.tokens"
