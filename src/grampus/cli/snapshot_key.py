"""Prints which file contains the key for the secrets in a snapshot, or that there is none."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from grampus.cli.output import note
from grampus.errors import Refused

if TYPE_CHECKING:
    from grampus.sdk.answers import ConnectionInfo, SecretInfo
    from grampus.sdk.client import Client


def save_with_key(client: Client, file: Path) -> tuple[int, bool]:
    """Writes a snapshot, and prints where its key is. Returns the size in bytes, and True if no key
    was written because the cluster cannot read its secrets itself."""
    key = file.with_name(file.name + ".key")
    before = _version_of(key)
    size = client.save_snapshot(file)
    if _version_of(key) != before:
        note(f"{key} opens the secrets in it: store that file separately")
        return size, False
    items: list[SecretInfo | ConnectionInfo] = [
        *client.secrets.list(),
        *client.connections.list(),
    ]
    return size, any(item.locked for item in items)


def refuse_without_key(file: Path) -> None:
    """Raises Refused for a snapshot that has secrets, but no key."""
    key = file.with_name(file.name + ".key")
    old = f" {key} was there before, and may be that of other secrets." if key.exists() else ""
    raise Refused(
        f"{file} is written, but no key for it: the cluster cannot read some of its secrets itself."
        f"{old} With the key from earlier: grampus secret unlock FILE.key; if it is lost: grampus"
        " secret delete --locked. Then repeat this command"
    )


def _version_of(file: Path) -> tuple[int, int] | None:
    """Returns inode and modification time, which change when a file is replaced; None if there is
    no file."""
    try:
        found = file.stat()
    except FileNotFoundError:
        return None
    return found.st_ino, found.st_mtime_ns
