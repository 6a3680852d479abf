"""Remembers the options of the last start of a worker in its data folder, for the next start.

Options of the present start take precedence and are remembered in turn. Only those from the command
line are stored, because configuration files and environment variables are read again anyway. The
servers are those that were given and those that the cluster has named since.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from pathlib import Path

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from grampus.config import Config
from grampus.errors import FolderError
from grampus.rpc.address import address, host_and_port
from grampus.storage import secret_file
from grampus.worker.joining import joined_name
from grampus.worker.server_selection import Address

log = logging.getLogger("grampus.worker")

#: Name of the file in the data folder.
FILE = "last-start.json"
#: How many servers are remembered.
MAX_SERVERS = 32
_OPTIONS = (
    "group",
    "slots",
    "containment",
    "relay",
    "pass_env",
    "gpus",
    "labels",
    "memory",
    "cpu",
    "checkpoint_dir",
    "address",
)
_SOURCE = "the last start in this folder"


class LastOptions(Struct, frozen=True):
    """Options of the last start. Unknown ones are empty."""

    name: str = ""
    group: str = ""
    slots: int = 0
    #: HOST:PORT of the servers' node ports.
    servers: tuple[str, ...] = ()
    containment: str = ""
    relay: int | None = None
    pass_env: tuple[str, ...] = ()
    gpus: str = ""
    labels: tuple[str, ...] = ()
    memory: str = ""
    cpu: str = ""
    checkpoint_dir: str = ""
    address: str = ""

    @property
    def addresses(self) -> list[Address]:
        return [host_and_port(text) for text in self.servers]


def read_last_options(folder: Path) -> LastOptions:
    """Returns the remembered options. Raises FolderError if the file is damaged."""
    path = folder / FILE
    found = LastOptions()
    if path.exists():
        try:
            found = msgspec.json.decode(secret_file.read(path), type=LastOptions)
        except msgspec.MsgspecError as error:
            raise FolderError(
                f"{path} is damaged ({error}): remove it, and start with --join and all other"
                " options"
            ) from None
    # A folder that joined before this file existed knows at least its name.
    return found if found.name else replace(found, name=joined_name(folder))


def with_last_options(config: Config, last: LastOptions) -> Config:
    """Returns `config`, with the last options in place of those that are not set now."""
    known = {name: getattr(last, name) for name in ("name", *_OPTIONS)}
    # Port 0 is a value, too.
    is_known = {name: value not in ("", None, ()) for name, value in known.items()}
    is_known["slots"] = last.slots > 0
    unset = {k: v for k, v in known.items() if is_known[k] and config.sources[k] == "default"}
    sources = config.sources | dict.fromkeys(unset, _SOURCE)
    return replace(config, **unset, sources=sources)


def servers_to_try(folder: Path, given: Sequence[Address]) -> list[Address]:
    """Returns the given servers, and then the remembered ones. A folder that has joined belongs to
    its cluster for good. One that hasn't may be about to join another, so it only uses `given`."""
    remembered = read_last_options(folder).addresses if joined_name(folder) else []
    return list(dict.fromkeys([*given, *remembered]))


class LastOptionsFile:
    """Writes the options of the present start to the data folder."""

    def __init__(self, config: Config, given: Sequence[Address]) -> None:
        options = {
            name: getattr(config, name)
            for name in _OPTIONS
            if config.sources[name].startswith(("option", _SOURCE))
        }
        self._path = config.data / FILE
        self._given = [address(*each) for each in given]
        self._options = LastOptions(config.name, **options)
        self._saved: LastOptions | None = None
        #: What could not be written. Each keep-alive tries again, but only the first one warns.
        self._unsaved: LastOptions | None = None
        #: The servers that the cluster has named last in this start.
        self.named: list[Address] = []

    def save(self, servers: Sequence[str]) -> None:
        """Writes the options if they have changed. `servers` are all servers of the cluster, as
        HOST:PORT."""
        self.named = [host_and_port(text) for text in servers]
        known = tuple(dict.fromkeys([*servers, *self._given]))[:MAX_SERVERS]
        options = replace(self._options, servers=known)
        if options == self._saved:
            return
        try:
            secret_file.write(self._path, msgspec.json.encode(options) + b"\n")
            self._saved = options
        except FolderError as error:
            if options != self._unsaved:
                log.warning(
                    "the servers cannot be remembered, so the next start needs --join: %s", error
                )
            self._unsaved = options
