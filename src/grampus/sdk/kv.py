"""Reads, writes and watches keys of the metadata center, also in transactions. See `Client().kv`.

A write is sent once. If its outcome is unknown, `OutcomeUnknown` is raised; it is never repeated,
so that it cannot overwrite a newer write of another client. Reads never go back in time, whichever
server answers: each one requires a state that is not older than the last one seen. After a recovery
of the cluster, the next read raises `WrongHistory` once; later ones return the new history. A
restored cluster is another cluster, and needs a new client.
"""

from __future__ import annotations

import base64
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, TypeVar

import msgspec

from grampus.errors import ProtocolError, UsageError, WrongHistory
from grampus.http_client.connections import Response
from grampus.http_client.transport import SEEN_HEADER, Transport
from grampus.sdk.answers import Key, KeysChanged
from grampus.sdk.http.streams import follow_keys
from grampus.sdk.sessions import Lock, Session
from grampus.system.portable import host_name

T = TypeVar("T")
KV = "/api/v1/kv"
#: Number of keys in one request of `Keys.range`.
PAGE_SIZE = 500
#: Minimum number of revisions between the beginnings of two successive histories of a cluster.
HISTORY_STEP = 2**32
_SAFE = frozenset(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_")


class Keys:
    """Reads and writes the cluster's key-value store.

        kv = client.kv
        revision = kv.put("/app/owner", "me", if_revision=0)  # only if there is no such key
        for key in kv.range("/app/"):
            print(key.key, key.value)

    Keys are strings of up to 512 bytes. Values are bytes, up to 64 KiB, and strings are encoded as
    UTF-8. Every write gives the key a new revision, a number that increases across the whole
    cluster.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        #: The newest state that was seen, as in SEEN_HEADER.
        self._seen: str | None = None

    def get(self, key: str, *, stale: bool = False) -> Key:
        """Returns a key with its value. Raises NotFound.

        `stale`: reads the responding server's own state, which may be behind the leader's.
        """
        return self._read(KV + "/" + _escape(key), {}, stale, Key)

    def put(
        self,
        key: str,
        value: bytes | str,
        *,
        if_revision: int | None = None,
        session: Session | None = None,
    ) -> int:
        """Writes a key, and returns its new revision.

        `if_revision`: write only if the key has this `mod_revision`, or with 0 only if it does not
            exist. Otherwise raises ConditionFailed.
        `session`: delete the key when this session ends. Raises SessionUnknown if it is over.
        """
        data = _encode_value(value)
        headers = {"Content-Type": "application/octet-stream", **_condition_headers(if_revision)}
        if session is not None:
            session.check()
        response = self._transport.request(
            "PUT", KV + "/" + _escape(key), content=data, headers=headers, idempotent=False,
            query=None if session is None else {"session": session.id},
        )  # fmt: skip
        return self._decode(response, _Written).revision

    def delete(self, key: str, *, if_revision: int | None = None) -> int:
        """Deletes a key, and returns the revision of the deletion. Raises NotFound.

        `if_revision`: delete only if the key has this `mod_revision`. Otherwise raises
        ConditionFailed."""
        if if_revision == 0:
            raise UsageError("a key that does not exist cannot be deleted: leave if_revision out")
        response = self._transport.request(
            "DELETE",
            KV + "/" + _escape(key),
            headers=_condition_headers(if_revision),
            idempotent=False,
        )
        return self._decode(response, _Written).revision

    def range(
        self, prefix: str = "", *, limit: int | None = None, stale: bool = False
    ) -> Iterator[Key]:
        """Yields all keys that begin with `prefix`, sorted by their bytes.

        `limit`: at most so many. `stale`: see `get`. The keys are requested in pages, so that
        changes in between may be visible: `snapshot` returns keys of a single revision."""
        after, left = "", limit
        while left is None or left > 0:
            size = PAGE_SIZE if left is None else min(left, PAGE_SIZE)
            query = {"prefix": prefix, "limit": size, "after": after or None}
            page = self._read(KV, query, stale, _Page)
            yield from page.items
            left = None if left is None else left - len(page.items)
            if page.next is None:
                return
            after = page.next

    def snapshot(self, prefix: str = "") -> tuple[list[Key], int]:
        """Returns all keys that begin with `prefix`, and the revision at which they were read.

            keys, revision = kv.snapshot("/app/")
            for change in kv.watch("/app/", first=revision + 1):
                ...

        Raises UsageError when there are more than 1,000."""
        page = self._read(KV, {"prefix": prefix, "limit": 1000}, False, _Page)
        if page.next is not None:
            raise UsageError(f"more than 1,000 keys begin with {prefix!r}: use range")
        return page.items, page.revision

    def watch(self, prefix: str = "", *, first: int | None = None) -> Iterator[KeysChanged]:
        """Yields the changes of keys that begin with `prefix`, without end. Each item has all
        changes of one revision.

        `first`: the first revision to return. Default: from now on.
        Reconnects when a server fails. Raises Compacted when a part of the changes is no longer
        stored, and WrongHistory after a recovery of the cluster, in which some may have been lost:
        then read the keys with `snapshot`, and watch from the next revision on."""
        try:
            yield from follow_keys(self._transport, KV, prefix, first)
        except WrongHistory as error:
            self._forget_seen(error)
            raise

    def txn(
        self,
        compare: Sequence[Mapping[str, Any]],
        then: Sequence[Mapping[str, Any]],
        orelse: Sequence[Mapping[str, Any]] = (),
        *,
        session: Session | None = None,
    ) -> TxnResult:
        """Runs the operations of `then` if all conditions of `compare` hold, else those of
        `orelse`. All of them get one revision.

            kv.txn(
                compare=[{"key": "/a", "version": 0}],
                then=[{"put": {"key": "/a", "value": b"1"}}, {"delete": {"prefix": "/b/"}}],
                orelse=[{"get": {"key": "/a"}}],
            )

        Conditions and operations are those of the HTTP API, with bytes or text as values.
        `session`: raise SessionUnknown if this session is over. Keys that are put with
        `"ephemeral": True` are deleted when it ends.
        """
        body: dict[str, Any] = {
            "compare": [_with_base64(each) for each in compare],
            "then": [_with_base64(each) for each in then],
            "else": [_with_base64(each) for each in orelse],
        }
        if session is not None:
            session.check()
            body["session"] = session.id
        response = self._transport.request("POST", KV + ":txn", body=body, idempotent=False)
        return self._decode(response, TxnResult)

    def session(self, name: str, ttl: float = 10.0) -> Session:
        """Creates a session, which owns locks and ephemeral keys.

            with client.kv.session("me", ttl=10) as session:
                client.kv.put("/members/me", "10.0.0.7", session=session)

        `name`: for people. `ttl`: seconds after which the session ends when this process has died
        or reaches no server. Default: 10."""
        return Session(self._transport, name, ttl)

    def lock(
        self,
        name: str,
        wait: float | None = None,
        *,
        ttl: float = 10.0,
        in_line: Callable[[], None] = lambda: None,
    ) -> Lock:
        """Acquires a lock in a new session, and returns both.

            with client.kv.lock("backup", wait=60) as lock:
                copy_some(lock.token)

        `wait`: seconds after which Refused is raised if others hold the lock. Default: no limit.
        `ttl`: seconds after which others get the lock when this process has died or reaches no
            server.
        `in_line`: called once if the lock is not free immediately."""
        session = self.session(f"{host_name()[:64]}-{os.getpid()}", ttl)
        try:
            return Lock(session, name, session.lock(name, wait, in_line=in_line))
        except BaseException:
            session.close()
            raise

    def _read(self, path: str, query: dict[str, Any], stale: bool, kind: type[T]) -> T:
        headers = {} if self._seen is None else {SEEN_HEADER: self._seen}
        if stale:
            query["stale"] = "true"
        try:
            response = self._transport.request("GET", path, query=query, headers=headers)
        except WrongHistory as error:
            self._forget_seen(error)
            raise
        return self._decode(response, kind)

    def _decode(self, response: Response, kind: type[T]) -> T:
        """Returns the content of a response, and remembers the state that it shows."""
        self._remember_seen(response.headers.get(SEEN_HEADER))
        try:
            return msgspec.json.decode(response.content, type=kind)
        except msgspec.DecodeError as error:
            raise ProtocolError(
                f"the response to a request for keys is invalid: {error}"
            ) from error

    def _forget_seen(self, error: WrongHistory) -> None:
        """Forgets the state that was seen, if the server has a newer history of the cluster. So the
        next read succeeds there. Answers from an older history are still refused."""
        seen = int((self._seen or ":0").rpartition(":")[2])
        if error.revision // HISTORY_STEP >= seen // HISTORY_STEP:
            self._seen = None

    def _remember_seen(self, seen: str | None) -> None:
        """Remembers `seen` if it is the newest state so far, also across cluster histories."""
        if seen is None:
            return
        old, new = (self._seen or ":0").rpartition(":"), seen.rpartition(":")
        if int(new[2]) > int(old[2]) or not old[0]:
            self._seen = seen


class OpResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of one operation of a transaction.

    `type`: `put`, `delete` or `get`.
    `deleted`: of a delete: how many keys were deleted.
    `items`, `more`: of a get: the keys that were found, and whether there are more.
    """

    type: str
    deleted: int = 0
    items: list[Key] = []
    more: bool = False


class TxnResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a transaction.

    `succeeded`: True if `then` was run, False if `orelse` was.
    `results`: one for each operation that was run, in their order.
    """

    revision: int
    succeeded: bool
    results: list[OpResult]


class _Written(msgspec.Struct):
    revision: int


class _Page(msgspec.Struct):
    revision: int
    items: list[Key]
    next: str | None = None


def _escape(key: str) -> str:
    """Returns `key` as one segment of a path. Dots are escaped too: `..` would be another
    folder."""
    return "".join(chr(b) if b in _SAFE else f"%{b:02X}" for b in key.encode())


def _condition_headers(if_revision: int | None) -> dict[str, str]:
    """Returns the header that makes a write conditional."""
    if if_revision is None:
        return {}
    return {"If-None-Match": "*"} if if_revision == 0 else {"If-Match": f'"{if_revision}"'}


def _encode_value(value: object) -> bytes:
    """Returns the bytes of a value. Raises TypeError if it is neither a text nor bytes."""
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    raise TypeError(f"a value is a str or bytes, not {type(value).__name__}")


def _with_base64(part: Mapping[str, Any]) -> dict[str, Any]:
    """Returns a condition or operation of a transaction with its values in base64, as JSON
    needs."""
    encoded: dict[str, Any] = {}
    for name, value in part.items():
        if name == "value":
            encoded[name] = base64.b64encode(_encode_value(value)).decode()
        else:
            encoded[name] = _with_base64(value) if isinstance(value, Mapping) else value
    return encoded
