"""Remembers where a server listens, and under which names, so that a restart needs only `--data`.

Only options of the command line are stored. Files and variables are read again anyway, and win.
"""

from __future__ import annotations

import logging

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from grampus.config import Config, read_listen
from grampus.errors import FolderError
from grampus.rpc.address import is_everywhere
from grampus.storage import secret_file

log = logging.getLogger("grampus.server")

FILE = "last-server.json"
_SOURCE = "the last start in this folder"


class ServerOptions(Struct, frozen=True, omit_defaults=True):
    listen: str = ""
    advertise: str | None = None
    tls_names: tuple[str, ...] = ()


def with_last_options(config: Config) -> Config:
    """Fills in the options that aren't set now. Raises FolderError."""
    if not (path := config.data / FILE).exists():
        return config
    try:
        last = msgspec.json.decode(secret_file.read(path, public=True), type=ServerOptions)
        listen = read_listen(last.listen) if last.listen else None
    except (msgspec.MsgspecError, ValueError) as error:
        text = f"{path} is damaged ({error}): remove it, and start with all options"
        raise FolderError(text) from None
    known = {"listen": listen, "advertise": last.advertise, "tls_names": last.tls_names}
    is_elsewhere = listen is not None and config.listen.host != listen.host
    if config.sources["listen"] != "default" and is_elsewhere:
        if not is_everywhere(config.listen.host):
            del known["advertise"]  # The server has moved, and the others reach it there.
    unset = {name: x for name, x in known.items() if x and config.sources[name] == "default"}
    return replace(config, **unset, sources=config.sources | dict.fromkeys(unset, _SOURCE))


def remember_options(config: Config) -> None:
    """Call it once the server listens. A failure is logged."""
    given = {name for name, x in config.sources.items() if x.startswith(("option", _SOURCE))}
    options = ServerOptions(
        str(config.listen) if "listen" in given and config.listen.port else "",
        config.advertise if "advertise" in given else None,
        config.tls_names if "tls_names" in given else (),
    )
    path, text = config.data / FILE, msgspec.json.encode(options) + b"\n"
    try:
        if not path.exists() or secret_file.read(path, public=True) != text:
            secret_file.write(path, text)
    except FolderError as error:
        log.warning("the next start needs the same options: %s", error)
