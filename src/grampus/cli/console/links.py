"""Makes the address that opens the web console with a code, and decides how the user gets it."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from typing import TYPE_CHECKING
from urllib.parse import quote

import msgspec

from grampus.auth.login import ID_BYTES, make_code, make_service_code
from grampus.auth.tokens import read_secret
from grampus.domain.service import service_path
from grampus.errors import Forbidden

if TYPE_CHECKING:
    from grampus.http_client.address import Address
    from grampus.http_client.transport import Transport


def make_link(base: str, token: str, now: int, life: int, page: str = "") -> str:
    """Returns the address of `page` at the server `base`, with a new code that is valid for `life`
    ms from `now`. The code is after #, in the part that browsers send to no server, so it gets into
    no log and to no other site."""
    code = make_code(token, now, os.urandom(ID_BYTES), life)
    return f"{base}/#code={code}" + (f"&to={page}" if page else "")


def signs_links(server: Address) -> bool:
    """Returns False for a user's or a task's token. Only the node's token can sign a link."""
    return not (server.is_of_task or read_secret(server.token or ""))


def ask_for_link(transport: Transport, base: str, life: int, page: str = "") -> str:
    """Like `make_link`, for a user, whose code a server makes. An API token gets no code, so its
    link leads to the login page."""
    try:
        answer = transport.request("POST", "/api/v1/login/codes", body={"expires_in": life // 1000})
    except Forbidden:
        return f"{base}/#{page or '/'}"
    code = msgspec.json.decode(answer.content)["code"]
    return f"{base}/#code={code}" + (f"&to={page}" if page else "")


def make_service_link(base: str, token: str, now: int, life: int, service: str, page: str) -> str:
    """Returns the address that logs a browser in to one service at the gateway `base`, and then
    shows `page`, a path below that of the service."""
    code = make_service_code(token, service, now, os.urandom(ID_BYTES), life)
    return f"{base}/login?code={code}&next={quote(f'{service_path(service)}/{page}')}"


def is_remote(env: Mapping[str, str]) -> bool:
    """Returns True if the user has logged in to this machine by SSH."""
    return bool(env.get("SSH_CONNECTION"))


def has_browser(env: Mapping[str, str], platform: str = sys.platform) -> bool:
    """Returns True if this machine can show a graphical browser to the user.

    Without a display, Python would start a text browser such as w3m, which cannot show the
    console."""
    shows = platform != "linux" or env.get("DISPLAY") or env.get("WAYLAND_DISPLAY")
    return bool(shows or env.get("BROWSER")) and not is_remote(env)
