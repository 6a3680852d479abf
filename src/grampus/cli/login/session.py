"""Gets a login for the command line, saves it, and ends it.

The console shows a code that works only together with a random value, which never leaves this
process except to the server. So a code is of no use to anybody who sees or is sent it.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import secrets
import sys
import threading
import webbrowser
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from datetime import datetime
from pathlib import Path
from urllib.parse import urlsplit

import msgspec
from msgspec import Struct

from grampus.auth.tokens import read_secret
from grampus.cli.console.links import has_browser, is_remote
from grampus.cli.console.relay import HOST, Relay
from grampus.cli.options import Connect, Format
from grampus.cli.output import escape, note, print_json, stdout_to_stderr
from grampus.cli.secret_input import read_lines
from grampus.config import Config, load_config
from grampus.errors import GrampusError, NotFound, Refused, Unauthorized, UsageError
from grampus.http_client.address import Address
from grampus.http_client.transport import Transport
from grampus.sdk.client import TIMEOUT
from grampus.sdk.http.discovery import canonical, find_servers, running_nodes
from grampus.sdk.http.saved_logins import SavedLogin, fingerprint, read_logins, write_logins

LOGIN = "/api/v1/login"
#: Seconds that a busy server may need to check a password.
WORK_S = 25


class _Methods(Struct):
    users: bool
    url: str | None


class _Login(Struct):
    login: str
    user: str
    expires: datetime


def log_in(connect: Connect, user: str | None, print_only: bool, output: Format) -> None:
    config = connect.config()
    # With a token, this refuses addresses to which a password would go in the clear.
    found = find_servers(
        config.state, config.server, "grampus_", ca=config.ca, cluster=config.cluster_servers
    )
    addresses = [Address(each.url, None, each.ca) for each in found]
    urls = tuple(each.url for each in addresses)
    # Fail now if the login cannot be saved.
    write_logins(config.state, read_logins(config.state))
    with closing(Transport(addresses, TIMEOUT)) as transport:
        methods = _ask_for_methods(transport)
        if user is not None:
            (password,) = read_lines([f"Password of {user}"])
            proof: dict[str, object] = {"user": user, "password": password}
        else:
            addresses.sort(key=lambda each: each.url != transport.urls[0])
            proof = _ask_for_code(addresses, methods.url, print_only)
        try:
            answer = transport.request(
                "POST", LOGIN, body=proof | {"cli": True}, idempotent=False,
                retry_overloaded=False, work=WORK_S,
            )  # fmt: skip
        except Unauthorized as error:
            # Its second line is about tokens.
            raise Unauthorized(str(error).partition("\n")[0]) from None
    made = msgspec.json.decode(answer.content, type=_Login)
    nodes = running_nodes(config.state)
    own = next((node for node in nodes if node.url in map(canonical, urls)), None)
    ca = str(addresses[0].ca.absolute()) if addresses[0].ca else ""
    saved = SavedLogin(urls, made.user, made.login, ca, fingerprint(own.token) if own else "")
    replaced, others = _split(config.state, urls)
    write_logins(config.state, [saved, *others])
    for each in replaced:
        with suppress(GrampusError):
            _end(each, config.ca)
    if output is Format.json:
        print_json({"user": made.user, "servers": urls, "expires": made.expires})
    else:
        until = f"{made.expires.astimezone():%Y-%m-%d %H:%M}"
        note(f"logged in to {urls[0]} as {escape(made.user)}, until {until}")
    _note_what_comes_first(config, saved)


def log_out(connect: Connect) -> None:
    config = connect.config()
    logins = read_logins(config.state)
    ended, others = (
        _split(config.state, config.server) if config.server else (logins[:1], logins[1:])
    )
    if not ended:
        note(f"you are not logged in{f' to {config.server[0]}' if config.server else ''}")
        return
    write_logins(config.state, others)
    for login in ended:
        try:
            _end(login, config.ca)
        except GrampusError:
            secret = read_secret(login.token)
            note(
                "the login is removed from this machine, but no server has ended it. To do that"
                f" later: grampus token revoke {secret.id if secret else 'ID'}"
            )
            raise
        note(f"{escape(login.user)} is logged out of {login.urls[0]}")
    if others:
        note(f"you are still logged in to {', '.join(each.urls[0] for each in others)}")


def _split(state: Path, urls: Sequence[str]) -> tuple[list[SavedLogin], list[SavedLogin]]:
    """Returns the saved logins for these addresses, and the others."""
    logins, wanted = read_logins(state), set(map(canonical, urls))
    found = [each for each in logins if not wanted.isdisjoint(map(canonical, each.urls))]
    return found, [each for each in logins if each not in found]


def _end(login: SavedLogin, ca: Path | None) -> None:
    ca = ca or (Path(login.ca) if login.ca else None)
    addresses = [Address(url, login.token, ca) for url in login.urls]
    with closing(Transport(addresses, TIMEOUT)) as transport, suppress(Unauthorized):
        transport.request("POST", "/api/v1/logout")


def _ask_for_methods(transport: Transport) -> _Methods:
    """Raises Refused if nobody can log in to the server."""
    instead = "Use its API token instead: set GRAMPUS_TOKEN, or give --token-file"
    try:
        methods = msgspec.json.decode(transport.request("GET", LOGIN).content, type=_Methods)
    except (NotFound, Refused, UsageError, msgspec.DecodeError) as error:
        raise Refused(
            f"{transport.urls[0]} has no logins: it is not the address of"
            f" the API ({str(error).splitlines()[0]}). {instead}"
        ) from error
    if not methods.users:
        raise Refused(
            f"{transport.urls[0]} has no users, so there is nothing to log in to. {instead}. On"
            " the machine of the server you need neither"
        )
    return methods


def _ask_for_code(addresses: list[Address], url: str | None, print_only: bool) -> dict[str, object]:
    verifier = secrets.token_urlsafe(32)
    with _console(addresses, url) as base:
        page = f"{base}/#/cli?challenge={hashlib.sha256(verifier.encode()).hexdigest()}"
        if is_remote(os.environ) and base.startswith("http:"):
            at = urlsplit(base).netloc
            note(f"first run this on your own machine: ssh -L {at.rpartition(':')[2]}:{at} HOST")
        note(f"log in at this address, and copy the code that it shows:\n  {page}")
        if has_browser(os.environ) and not print_only:
            with stdout_to_stderr():
                webbrowser.open(page)
        sys.stderr.write("Code: ")
        sys.stderr.flush()
        code = sys.stdin.readline().strip() if sys.stdin else ""
    if not code:
        note("")
        raise UsageError(
            "no code was entered. Without a browser, use --user NAME; in a program, set"
            " GRAMPUS_TOKEN"
        )
    if read_secret(code) is None:
        raise UsageError("that is not a whole code, which begins with `grampus_`: try again")
    return {"code": code, "verifier": verifier}


@contextmanager
def _console(addresses: list[Address], url: str | None) -> Iterator[str]:
    """Yields the address at which a browser can open the console. If the browser doesn't know the
    certificate authority of the servers, this process passes its requests on meanwhile."""
    if url or addresses[0].ca is None or addresses[0].url.startswith("http:"):
        yield url or addresses[0].url
        return
    ports: list[int] = []
    started, stopped = threading.Event(), threading.Event()

    async def relay() -> None:
        try:
            listener = await Relay(addresses).start()
            ports.append(listener.sockets[0].getsockname()[1])
        finally:
            started.set()
        await asyncio.to_thread(stopped.wait)
        listener.close()

    thread = threading.Thread(target=lambda: asyncio.run(relay()), name="relay")
    thread.start()
    try:
        started.wait()
        yield f"http://{HOST}:{ports[0]}" if ports else addresses[0].url
    finally:
        stopped.set()
        thread.join()


def _note_what_comes_first(config: Config, login: SavedLogin) -> None:
    """Tells the user if other commands won't use the login without further options."""
    usual = load_config({})
    if usual.token_file or os.environ.get("GRAMPUS_TOKEN"):
        note("commands use GRAMPUS_TOKEN or the setting `token_file` instead, until you unset it")
        return
    with suppress(UsageError):
        found = find_servers(config.state, usual.server, cluster=usual.cluster_servers)
        if found[0].token != login.token:
            note(
                f"commands still go to {found[0].url}. To change that: export"
                f" GRAMPUS_SERVER={','.join(login.urls)}"
            )
