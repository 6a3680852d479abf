"""Stores and reads the secrets and connections of a cluster.

Reading needs only the ledger of this server. Values are encrypted before they are proposed, and
decrypted each time they are read. This module keeps only vault keys in memory.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from pathlib import Path

import msgspec

from grampus.clock import Clock
from grampus.domain.definition.workflow_pattern import FOR_NOTES, best_pattern
from grampus.domain.secrets.choice import explain_limit, missing_choice
from grampus.domain.secrets.connection import (
    CLUSTER_KINDS,
    TASK_KINDS,
    Connection,
    ConnectionKind,
    all_fields,
    check_fields,
    complete_fields,
    mask_field,
    pick_field,
    put_arguments,
    shown_fields,
)
from grampus.domain.secrets.provider import PROVIDER_NAME
from grampus.domain.secrets.secret import (
    CONNECTIONS,
    MAX_ATTEMPT_BYTES,
    MAX_VALUE_BYTES,
    MIN_VALUE_BYTES,
    SECRETS,
    check_value,
    describe_item,
)
from grampus.errors import (
    InvalidInput,
    Problem,
    SecretMissing,
    TooLarge,
    VaultLocked,
)
from grampus.ledger.access.queries import has_users
from grampus.ledger.commands import Refusal
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.vault.commands import PutForAll, PutItem
from grampus.ledger.vault.queries import SealedItem, list_items, sealed_items
from grampus.server.vault.vault_keys import VaultKeys

#: Maximum number of encryptions of a value. It is encrypted again if its key is not in the ledger.
MAX_TRIES = 3
#: Kind of an item that is not a connection.
SECRET_KIND = "secret"
_DECODER = msgspec.json.Decoder(dict[str, str])


class Vault:
    """Secrets and connections, as one server can read them. All methods run on the event loop."""

    def __init__(
        self,
        data: Path,
        queries: RunQueries,
        proposer: Proposer,
        clock: Clock,
        entropy: Callable[[int], bytes] = os.urandom,
    ) -> None:
        """`data` is the data folder of the server, and `queries` read its ledger on the event
        loop."""
        self._queries = queries
        self._proposer = proposer
        self._clock = clock
        self.keys = keys = VaultKeys(data, queries, proposer, clock, entropy)
        self.locked, self.key_ids, self.advice = keys.locked, keys.ids, keys.advice
        self.backup_key, self.unlock = keys.backup_key, keys.unlock
        self.check_lost, self.needs_backup = keys.check_lost, keys.needs_backup

    def is_locked(self) -> bool:
        """Returns True if there are items that this server cannot decrypt."""
        return bool(self.keys.locked())

    def read(
        self,
        workflow: str,
        names: Iterable[str],
        defaulted: Collection[str] = (),
        for_notes: Collection[str] = (),
        scopes: Iterable[tuple[str, str]] | None = None,
        is_earlier: bool = False,
    ) -> dict[str, str]:
        """Returns values by the names that templates use: `secrets.NAME`, `connections.NAME.FIELD`.
        If several items have the same name, the one with the longest pattern that covers the
        workflow is used. The fields in `defaulted` are left out if their connection lacks them.
        The items in `for_notes` have to be stored for FOR_NOTES, unless there are `scopes`: see
        `SecretNames`. Limited items need `is_earlier`: see `ledger.vault.choices`.

        Raises SecretMissing, VaultLocked, and TooLarge if all values together exceed
        MAX_ATTEMPT_BYTES."""
        found: dict[str, str] = {}
        chosen = dict(scopes or ())

        def find(item: str) -> SealedItem:
            if item not in for_notes:
                return self._find(workflow, item, is_earlier)
            stored = (each.scope for each in sealed_items(self._queries, item))
            user = (
                FOR_NOTES if scopes is None or FOR_NOTES in stored else chosen.get(item, workflow)
            )
            # A kernel has got `*` only if that reaches its notebook.
            return self._find(user, item, is_earlier or user == "*")

        for name in names:
            if name.startswith(SECRETS):
                found[name] = self._open(name, find(name))["value"]
            else:
                item, _, field = name.rpartition(".")
                found |= self._read_field(find(item), item, field, name in defaulted)
        size = sum(len(value.encode()) for value in found.values())
        if size > MAX_ATTEMPT_BYTES:
            raise TooLarge(
                f"{', '.join(found)} have {size} bytes together, and one task gets at most"
                f" {MAX_ATTEMPT_BYTES}"
            )
        return found

    def _read_field(
        self, item: SealedItem, name: str, field: str, has_default: bool
    ) -> dict[str, str]:
        kind = ConnectionKind(item.kind)
        if kind not in TASK_KINDS:
            what = describe_item(name)
            text = f"the {what} is of the kind {kind}, which only servers use, not tasks"
            raise SecretMissing(f"{name}.{field}", text)
        fields = pick_field(kind, self._open(name, item), field, has_default)
        if fields is None:
            known = ", ".join(sorted(all_fields(kind, self._open(name, item))))
            text = f"the {describe_item(name)} has no `{field}`; it has {known}"
            raise SecretMissing(f"{name}.{field}", text)
        return {f"{name}.{each}": value for each, value in fields.items()}

    def _find(self, workflow: str, name: str, is_earlier: bool) -> SealedItem:
        items = {item.scope: item for item in sealed_items(self._queries, name)}
        scope = best_pattern(items, workflow)
        if scope is not None and (is_earlier or not items[scope].is_limited):
            return items[scope]
        what = describe_item(name)
        section, _, short = what.partition(" ")
        if scope is not None:
            raise SecretMissing(name, explain_limit(section, [short], workflow))
        advice = f"grampus {section} put {short}{' URL' if section == 'connection' else ''}"
        if items:
            scopes = ", ".join(items)
            text = f"the {what} is only for {scopes}, not for {workflow}: {advice} --for {workflow}"
            raise SecretMissing(name, text)
        if workflow == FOR_NOTES or has_users(self._queries):
            advice += f" --for {workflow}"
        raise SecretMissing(name, f"there is no {what}: {advice}")

    def connection(self, name: str) -> Connection:
        """Returns a connection that the server itself uses: the one for the pattern `*`, or the
        only one with this name.

        Raises SecretMissing and VaultLocked."""
        full = CONNECTIONS + name
        items = {item.scope: item for item in sealed_items(self._queries, full)}
        item = items.get("*") or (next(iter(items.values())) if len(items) == 1 else None)
        if item is None:
            text = f"there is no connection {name} for `*`: grampus connection put {name} URL"
            raise SecretMissing(full, text)
        kind = ConnectionKind(item.kind)
        return Connection(kind, all_fields(kind, self._open(full, item)))

    async def all_secret_texts(self) -> list[str]:
        """Returns the encrypted values of all items that this server can open, for masking. Texts
        that are too short for a secret are left out, because they occur anywhere."""
        texts: set[str] = set()
        for name in {item.name for item in list_items(self._queries)}:
            for item in sealed_items(self._queries, name):
                with suppress(VaultLocked):
                    for field, value in self._open(name, item).items():
                        if value != item.fields.get(field):
                            texts.update((value, *mask_field(field, value)))
            await asyncio.sleep(0)
        return [text for text in texts if len(text.encode()) >= MIN_VALUE_BYTES]

    def _open(self, name: str, item: SealedItem) -> dict[str, str]:
        return item.fields | _DECODER.decode(
            self.keys.open(item.key, item.sealed, (name, item.scope, item.kind))
        )

    async def seal_wait(self, run: str, state: str) -> tuple[str, bytes]:
        """Encrypts the state of a deferred task, whose trigger may have credentials. Returns the id
        of the key, and the result. Raises VaultLocked."""
        key = await self.keys.newest()
        return key, self.keys.seal(key, state.encode(), ("wait", run))

    def open_wait(self, run: str, key: str, sealed: bytes) -> str:
        """Decrypts the state of a deferred task. Raises VaultLocked."""
        return self.keys.open(key, sealed, ("wait", run)).decode()

    async def seal_password(self, user: str, hashed: str) -> tuple[str, bytes]:
        """Encrypts the hash of a user's password, so that a snapshot gives nothing to crack.
        Returns the id of the key, and the result. Raises VaultLocked."""
        key = await self.keys.newest()
        return key, self.keys.seal(key, hashed.encode(), ("password", user))

    def open_password(self, user: str, key: str, sealed: bytes) -> str:
        """Decrypts the hash of a user's password. Raises VaultLocked."""
        return self.keys.open(key, sealed, ("password", user)).decode()

    async def put_secret(
        self,
        name: str,
        value: str,
        *,
        scope: str | None = None,
        if_stamp: int | None = None,
        by: str,
    ) -> bool | Refusal:
        """Stores a secret. Returns True if it was created. `scope` is the pattern of the workflows
        that may read it, and `if_stamp` the revision of the last change, see PutItem. Without a
        scope it is stored for `*`, but that is no choice, so with users it has to exist already.

        Raises InvalidInput, VaultLocked, and what `Proposer.propose` raises."""
        check_value(value)
        if scope is None and self._needs_choice(SECRETS + name):
            raise missing_choice("secret", [name])
        return await self._put(
            SECRETS + name, scope, SECRET_KIND, {}, {"value": value}, if_stamp, by
        )

    async def put_connection(
        self,
        name: str,
        kind: ConnectionKind,
        fields: Mapping[str, str],
        *,
        scope: str | None = None,
        if_stamp: int | None = None,
        by: str,
    ) -> bool | Refusal:
        """Stores a connection with the fields of `domain.secrets.connection.GIVEN_FIELDS`.
        Otherwise like `put_secret`."""
        fields = complete_fields(kind, fields)
        check_fields(kind, fields)
        if kind is ConnectionKind.OIDC and (name, scope or "*") != (PROVIDER_NAME, "*"):
            text = f"a cluster has one identity provider: name it {PROVIDER_NAME}, without --for"
            raise InvalidInput([Problem(text, field="name")])
        for field, value in fields.items():
            for text in mask_field(field, value) if kind in TASK_KINDS else ():
                check_value(text, field, "the password or token in it")
        size = sum(len(value.encode()) for value in fields.values())
        if size > MAX_VALUE_BYTES:
            text = f"the fields have {size} bytes, and at most {MAX_VALUE_BYTES} are allowed"
            raise InvalidInput([Problem(text, field="fields")])
        shown = shown_fields(kind, fields)
        if scope is None and kind not in CLUSTER_KINDS and self._needs_choice(CONNECTIONS + name):
            raise missing_choice("connection", [name, *put_arguments(kind, shown)])
        return await self._put(CONNECTIONS + name, scope, kind, shown, dict(fields), if_stamp, by)

    def read_connection(self, name: str, scope: str, kind: ConnectionKind) -> dict[str, str]:
        """Returns the fields of a connection, for an edit that keeps some of them. Raises
        InvalidInput and VaultLocked."""
        for item in sealed_items(self._queries, CONNECTIONS + name):
            if (item.scope, item.kind) == (scope, kind):
                return self._open(CONNECTIONS + name, item)
        text = f"there is no {kind} connection {name} for {scope} whose secrets could be kept"
        raise InvalidInput([Problem(text, field="keep")])

    def _needs_choice(self, name: str) -> bool:
        stored = sealed_items(self._queries, name)
        return has_users(self._queries) and not any(each.scope == "*" for each in stored)

    async def copy(self, name: str, source: str, scope: str, by: str) -> bool | Refusal:
        """Stores the value that an item has for the pattern `source` for a chosen pattern. It
        replaces no other value. Raises SecretMissing and VaultLocked."""
        views = {each.scope: each for each in list_items(self._queries, "", name)}
        item = next((x for x in sealed_items(self._queries, name) if x.scope == source), None)
        if item is None or source not in views:
            raise SecretMissing(name)
        stamp = views[source].stamp if scope == source else 0
        secret = self._open(name, item)
        return await self._put(name, scope, item.kind, item.fields, secret, stamp, by)

    def read_variable(self, name: str, scope: str) -> str | None:
        """Returns an item of `domain.airflow.variables` by its full name. Raises VaultLocked."""
        for item in sealed_items(self._queries, name):
            if item.scope == scope:
                return self._open(name, item)["value"]
        return None

    async def put_variable(
        self,
        name: str,
        scope: str | None,
        kind: str,
        value: str,
        by: str,
        if_stamp: int | None = None,
    ) -> bool | Refusal:
        """Stores an item of `domain.airflow.variables`. The caller checks if it needs a scope."""
        return await self._put(name, scope, kind, {}, {"value": value}, if_stamp, by)

    async def _put(
        self,
        name: str,
        scope: str | None,
        kind: str,
        shown: dict[str, str],
        secret: dict[str, str],
        if_stamp: int | None,
        by: str,
    ) -> bool | Refusal:
        command = PutForAll if scope == "*" else PutItem
        text, scope = msgspec.json.encode(secret), scope or "*"
        for _ in range(MAX_TRIES):
            key = await self.keys.newest()
            sealed = self.keys.seal(key, text, (name, scope, kind))
            (answer,) = await self._proposer.propose(
                command(self._clock.now(), name, scope, kind, shown, key, sealed, if_stamp, by)
            )
            if not (isinstance(answer, Refusal) and answer.code == "no-key"):
                return answer  # type: ignore[return-value]
        raise VaultLocked("the key of the secrets has changed several times: try again")
