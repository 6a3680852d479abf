"""Keeps a second copy of a server's identity and keys, in memory and in DIR/spare-keys.

It reveals damage that still parses, and lets the server prove afterward where it belongs.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from grampus.cluster import credentials
from grampus.domain.cluster.member import Member
from grampus.errors import FolderError
from grampus.rpc.certificates import BadCertificate, check_issued
from grampus.server.repair.files import SPARE_FILE, read_record, write_record
from grampus.server.repair.watch import require
from grampus.storage import secret_file
from grampus.storage.damage_notes import record_damage
from grampus.storage.data_folder import Identity, is_bound_to, read_folder_identity
from grampus.storage.sqlite.errors import FolderDamaged
from grampus.storage.wal.disk import Disk

AUTHORITY, CERTIFICATE, NODE_KEY = "tls/ca.pem", "tls/node.pem", "tls/node-key.pem"
#: These never change. The two certificates are renewed.
_KEYS = (credentials.FILE, "tls/ca-key.pem", NODE_KEY)


class KeyDamaged(FolderDamaged):
    """A key differs from its copy, while log and vote are intact."""


class Successor(Struct, frozen=True):
    """The identity with which the folder joins again, and the damage that has led to it."""

    node: str
    key: bytes
    reason: str
    path: str


class Spare(Struct, frozen=True):
    identity: Identity
    me: Member
    #: By their paths in the data folder.
    files: dict[str, bytes]
    successor: Successor | None = None

    def __repr__(self) -> str:
        return "Spare()"


class SpareKeys:
    def __init__(self, data: Path) -> None:
        self._data = data
        self.spare = read_record(data / SPARE_FILE, Spare)
        if (spare := self.spare) is None:
            return
        with suppress(FolderError, OSError):
            found = read_folder_identity(data)
            is_rejoining = spare.successor is not None and spare.successor.node == found.node
            if spare.identity.history != found.history and not is_rejoining:
                self.spare = None  # An earlier release has recovered the cluster here.

    def remember(self, identity: Identity, me: Member) -> None:
        paths = {name: self._data / name for name in (*_KEYS, AUTHORITY, CERTIFICATE)}
        files = {name: path.read_bytes() for name, path in paths.items() if path.exists()}
        self.store(Spare(identity, me, files))

    def store(self, spare: Spare) -> None:
        if spare != self.spare:
            write_record(self._data / SPARE_FILE, spare, Disk())
            self.spare = spare

    def check(self, *, is_alone: bool) -> None:
        """Raises FolderDamaged. It restores certificates, and the keys of the only server."""
        if (spare := self.spare) is None:
            return
        if spare.successor is not None:
            raise FolderDamaged(spare.successor.reason, spare.successor.path)
        self._check_identity(spare.identity)
        renewed = {}
        for name, known in spare.files.items():
            path = self._data / name
            if (found := _read(path)) is None or found == known:
                continue
            if name in _KEYS and not is_alone:
                raise KeyDamaged(f"{path} is damaged or missing", path)
            if name not in _KEYS and _is_issued(found, spare.files[AUTHORITY]):
                renewed[name] = found
            else:
                write_key(self._data, name, known)
                record_damage(path, is_repaired=True, data=self._data)
        self.store(replace(spare, files=spare.files | renewed))

    def _check_identity(self, known: Identity) -> None:
        file = self._data / "node.toml"
        require(file, FolderDamaged)
        with suppress(OSError):
            found = read_folder_identity(self._data)
            # A user may remove the place, and a real copy is refused elsewhere.
            is_moved = found.place not in ("", known.place) and is_bound_to(self._data, known)
            if is_moved or (found.cluster, found.node) != (known.cluster, known.node):
                raise FolderDamaged(f"{file} is damaged: its IDs have changed", file)


def write_key(data: Path, name: str, content: bytes) -> None:
    (data / name).parent.mkdir(mode=0o700, exist_ok=True)
    secret_file.write(data / name, content, 0o644 if name == AUTHORITY else 0o600)


def _read(path: Path) -> bytes | None:
    """Returns None if the file can't be judged now."""
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""
    except OSError:
        return None


def _is_issued(certificates: bytes, authority: bytes) -> bool:
    end = b"-----END CERTIFICATE-----\n"
    *parts, rest = certificates.split(end)
    try:
        for part in parts:
            check_issued(part + end, authority)
    except BadCertificate:
        return False
    return bool(parts) and not rest.strip()
