"""Knows where a server's automatic backups are, and lists them without a ledger.

A backup gets its name only once it is verified. The name ends with the cluster's ID, so a new node
in the same folder never deletes the backups of an earlier one.
"""

from __future__ import annotations

import os
import re
import shutil
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

import msgspec
from msgspec import Struct

from grampus.config import Config
from grampus.domain.health.upkeep import Backup
from grampus.errors import FolderError
from grampus.storage import secret_file

#: The folder in the data folder, and in the cluster's part of the bucket.
FOLDER = "backups"
#: The end of the name of a backup that is being written, being deleted, or was found damaged.
PARTIAL, DELETED, DAMAGED = ".partial", ".deleted", ".damaged"
#: A file in the data folder, with the number of the last backup.
_LAST_NUMBER = "last-backup"
_TIME = "%Y%m%dT%H%M%SZ"


class Shelf(Struct, frozen=True):
    """Its methods block."""

    data: str
    #: This server's folder in `backup_dir`, or "".
    named: str
    cluster: str
    keep: int

    @classmethod
    def of(cls, config: Config, cluster: str, owner: str) -> Shelf:
        """`owner` is the node's ID. A copy of its data folder adds an ID of its own."""
        named = "" if config.backup_dir is None else str(config.backup_dir / owner)
        return cls(str(config.data), named, cluster, config.backup_keep)

    @property
    def default_folder(self) -> Path:
        return Path(self.data, FOLDER)

    @property
    def destination(self) -> Path:
        return Path(self.named) if self.named else self.default_folder

    def backups(self) -> list[Backup]:
        """Returns the good backups in all places, oldest first."""
        return sorted([*self.in_folders(), *self.in_bucket()], key=lambda x: (x.number, x.taken))

    def next_number(self) -> int:
        """It also exceeds those in a folder that is unmounted or unused for now. Otherwise they
        would count as newer when it returns."""
        numbers = [each.number for each in (*self.backups(), *self.in_folders(DAMAGED))]
        return 1 + max([*numbers, self.last_number()])

    def last_number(self) -> int:
        """Returns that of the last backup that this server has noted, or 0."""
        with suppress(OSError, ValueError):
            return int(Path(self.data, _LAST_NUMBER).read_bytes())
        return 0

    def note_last_number(self) -> None:
        with suppress(FolderError):  # A full disk mustn't fail a backup on another one.
            secret_file.write(Path(self.data, _LAST_NUMBER), b"%d\n" % (self.next_number() - 1))

    def in_folders(self, suffix: str = "") -> list[Backup]:
        found = [
            parsed.backup
            for folder in {self.default_folder, self.destination}
            for name in _names_in(folder)
            if (parsed := parse_location(str(folder / name)))
            and parsed.ending == self.cluster + suffix
        ]
        return sorted(found, key=lambda each: each.number)

    def in_bucket(self) -> list[Backup]:
        try:
            return msgspec.json.decode(self._bucket_list.read_bytes(), type=list[Backup])
        except (OSError, msgspec.MsgspecError):
            return []

    def note_in_bucket(self, backups: list[Backup]) -> None:
        secret_file.write(self._bucket_list, msgspec.json.encode(backups))

    @property
    def _bucket_list(self) -> Path:
        return self.default_folder / f"in-bucket-{self.cluster}.json"

    def shares_disk(self, location: Path | str) -> bool:
        """Returns True if this is a folder on the data folder's disk."""
        try:
            return os.stat(location).st_dev == os.stat(self.data).st_dev
        except OSError:
            return False


def backup_name(number: int, taken: int, owner: str) -> str:
    return f"auto-{datetime.fromtimestamp(taken // 1000, UTC):{_TIME}}-{number}-{owner}"


class ParsedLocation(NamedTuple):
    backup: Backup
    #: What follows the number in its name.
    ending: str


def parse_location(location: str) -> ParsedLocation | None:
    """Returns None unless the path or URL ends with a `backup_name`."""
    with suppress(ValueError):
        if match := re.fullmatch(r"auto-(\w+)-(\d+)-(.+)", location.rpartition("/")[2]):
            taken = datetime.strptime(match[1], _TIME).replace(tzinfo=UTC).timestamp()
            return ParsedLocation(Backup(int(match[2]), int(taken) * 1000, location), match[3])
    return None


def delete_backup(location: str) -> None:
    """Takes its name away first, so that a crash leaves no half of a backup."""
    with suppress(FileNotFoundError):
        os.rename(location, location + DELETED)
        shutil.rmtree(location + DELETED, ignore_errors=True)


def leaves_machine(destination: str) -> bool:
    """Returns True for a storage service, and for a folder that is mounted from a host."""
    from grampus.storage.damage_notes import find_mount

    path = destination.removeprefix("file://")
    if "://" in path:
        return True
    mount = find_mount(Path(path))
    return ":" in mount.device or mount.device.startswith("//") or mount.kind.startswith("fuse.")


def _names_in(folder: Path) -> list[str]:
    try:
        return os.listdir(folder)
    except OSError:  # Writing the next backup reports it.
        return []
