"""Manages the vault keys, which encrypt secrets and connections. They are stored in the ledger,
encrypted with the root keys of the servers.

The first `put` creates a vault key. If two servers do so at the same time, the ledger accepts one
key, and the other server uses it. Keys that this server has decrypted stay in memory.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from grampus.clock import Clock
from grampus.consensus.interfaces import Stopped
from grampus.errors import FolderError, GrampusError, Overloaded, Refused, VaultLocked
from grampus.ledger.commands import Refusal
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.vault.commands import AddVaultKey, RecordKeyBackup
from grampus.ledger.vault.queries import KeyView, list_keys, wrapped_keys
from grampus.server.vault.encryption import KEY_BYTES, SALT_BYTES, key_id, open_sealed, seal
from grampus.server.vault.root_keys import RootKey, create_root_key, read_root_keys
from grampus.system.core_dumps import CORE_DUMPS

log = logging.getLogger("grampus.vault")

#: How often a new key is proposed at most, if other servers do the same.
MAX_TRIES = 5
#: Pause after a failure of `share`, in seconds.
RETRY_S = 5.0
LOCKED = (
    "the secrets are locked, because this server has no key for them, as after a restore without"
    " FILE.key: run grampus secret unlock FILE.key; if that file is lost: grampus secret delete"
    " --locked, which says what to store again"
)
BACKUP_ADVICE = (
    "Back up the key of your secrets: run grampus cluster snapshot FILE, which also writes"
    " FILE.key, and store that file separately. Without it, a restored cluster cannot read them"
)


class VaultKeys:
    def __init__(
        self,
        data: Path,
        queries: RunQueries,
        proposer: Proposer,
        clock: Clock,
        entropy: Callable[[int], bytes],
    ) -> None:
        self._data = data
        self._queries = queries
        self._proposer = proposer
        self._clock = clock
        self._entropy = entropy
        self._roots: list[RootKey] = []
        #: Decrypted keys by id.
        self._opened: dict[str, bytes] = {}

    def seal(self, id: str, text: bytes, context: Sequence[str]) -> bytes:
        """Encrypts an item with the key whose id `newest` has returned."""
        return seal(self._opened[id], text, context, self._entropy(SALT_BYTES))

    def open(self, id: str, sealed: bytes, context: Sequence[str]) -> bytes:
        """Decrypts an item. Raises VaultLocked."""
        key = self._find(id)
        text = None if key is None else open_sealed(key, sealed, context)
        if text is None:
            raise VaultLocked(LOCKED)
        return text

    def locked(self) -> list[str]:
        """Returns the ids of the keys that items need and that this server cannot decrypt."""
        keys = list_keys(self._queries)
        return [key.id for key in keys if key.is_used and self._find(key.id) is None]

    def check_lost(self, id: str) -> None:
        """Checks that this server has no root key for a vault key, so that its items can be
        deleted.

        Raises Refused if this server can decrypt the key, and FolderError if the root keys in its
        folder cannot be read: after a repair of the folder, it may be able to decrypt the key."""
        self._root_keys()
        if self._find(id) is not None:
            raise Refused("it is not locked: this server can read it")

    def backup_key(self) -> list[str]:
        """Returns the keys that items need, as in `domain.secrets.backup_key`.

        Raises VaultLocked."""
        if self.locked():
            raise VaultLocked(LOCKED)
        return [self._opened[id].hex() for id in self.ids()]

    def ids(self) -> list[str]:
        """Returns the ids of the keys that items and passwords need."""
        return [key.id for key in list_keys(self._queries) if self._is_needed(key)]

    def _is_needed(self, key: KeyView) -> bool:
        # A lost key of passwords locks nothing else: an invitation replaces each of them.
        return key.is_used or (key.has_passwords and self._find(key.id) is not None)

    def advice(self) -> list[str]:
        """Returns what an administrator should do, as sentences."""
        if self.locked():
            return [LOCKED[0].upper() + LOCKED[1:]]
        return [BACKUP_ADVICE] if self.needs_backup() else []

    def needs_backup(self) -> bool:
        keys = filter(self._is_needed, list_keys(self._queries))
        return not self.locked() and not all(key.is_backed_up for key in keys)

    def _find(self, id: str) -> bytes | None:
        """Returns a decrypted key, or None if this server has no root key for it."""
        if id not in self._opened:
            try:
                roots = self._root_keys()
            except FolderError as error:
                log.error("secrets cannot be read: %s", error)
                return None
            wrapped = wrapped_keys(self._queries, id)
            for root in roots:
                key = root.id in wrapped and open_sealed(root.key, wrapped[root.id], (id, root.id))
                if key:
                    self._keep(id, key)
        return self._opened.get(id)

    def _keep(self, id: str, key: bytes) -> None:
        """Keeps a decrypted key in memory, after it has forbidden core dumps of this process."""
        CORE_DUMPS.forbid()
        self._opened[id] = key

    def _root_keys(self) -> list[RootKey]:
        self._roots = self._roots or read_root_keys(self._data)
        return self._roots

    async def newest(self) -> str:
        """Returns the id of the key for new items. Creates a key if there is none, or if this
        server cannot decrypt the newest one and no item needs it. Raises VaultLocked and
        FolderError."""
        # Raises FolderError. Without this, an unreadable folder would look like a restored ledger
        # without its backup key.
        self._root_keys()
        for _ in range(MAX_TRIES):
            await self._proposer.read_barrier()
            known = list_keys(self._queries)
            last = known[-1].id if known else ""
            if last and self._find(last) is not None:
                return last
            if known and known[-1].is_used:
                raise VaultLocked(LOCKED)
            if await self._add(self._entropy(KEY_BYTES), last):
                log.info("created a key for secrets")
        raise Overloaded("several servers create a key for secrets: try again")

    async def _add(self, key: bytes, newest: str) -> bool:
        """Adds a key, encrypted with the root key that all servers have. Returns False if another
        key was added meanwhile."""
        self._roots = self._root_keys() or [create_root_key(self._data)]
        id, root = key_id(key), self._roots[0]
        wrapped = seal(root.key, key, (id, root.id), self._entropy(SALT_BYTES))
        (answer,) = await self._proposer.propose(
            AddVaultKey(self._clock.now(), id, root.id, wrapped, newest)
        )
        if isinstance(answer, Refusal) and answer.code != "conflict":
            raise Refused(answer.reason)
        return not isinstance(answer, Refusal)

    async def unlock(self, keys: Iterable[str], by: str) -> int:
        """Encrypts keys from a backup with the root key of this cluster, and records that the user
        `by` has a backup of them. Keys that are not in the ledger are ignored. Returns the number
        of the others."""
        await self._proposer.read_barrier()
        known = [key.id for key in list_keys(self._queries)]
        fitting = [key for key in map(bytes.fromhex, keys) if key_id(key) in known]
        for key in fitting:
            await self._add(key, "")
            self._keep(key_id(key), key)
        if fitting:
            ids = tuple(map(key_id, fitting))
            await self._proposer.propose(RecordKeyBackup(self._clock.now(), ids, by))
        return len(fitting)

    async def share(self) -> None:
        """Makes all keys readable for every server of the cluster, then returns.

        If the data folder belonged to a lone node or to a cluster without TLS before, its ledger
        has keys that only this server can decrypt."""
        while True:
            try:
                await self._proposer.read_barrier()
                if known := list_keys(self._queries):
                    self._roots = self._roots or await asyncio.to_thread(read_root_keys, self._data)
                    await self._share(known)
                return
            except Stopped:
                # This also happens after this server has joined: it installs a snapshot, is opened
                # again, and then calls this function again.
                return
            except GrampusError as error:
                log.warning("keys of secrets are not checked yet: %s", error)
                await asyncio.sleep(RETRY_S)

    async def _share(self, known: Sequence[KeyView]) -> None:
        for each in known:
            key = self._find(each.id)
            if key is not None and self._roots[0].id not in each.roots:
                await self._add(key, "")
                log.info("every server of the cluster can read the secrets now")
