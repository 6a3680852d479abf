"""Reads, writes and watches keys of the metadata center, also in transactions. See `Client().kv`.

A write is sent once. If its outcome is unknown, `OutcomeUnknown` is raised; it is never repeated,
so that it cannot overwrite a newer write of another client. Reads never go back in time, whichever
server answers: each one requires a state that is not older than the last one seen. After a recovery
of the cluster, the next read raises `WrongHistory` once; later ones return the new history. A
restored cluster is another cluster, and needs a new client.
"""

from __future__ import annotations

import base64
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, TypeVar

import msgspec

from grampus.errors import GrampusError, ProtocolError, UsageError, WrongHistory
from grampus.http_client.connections import Response
from grampus.http_client.transport import SEEN_HEADER, Transport
from grampus.sdk.answers import Key, KeysChanged
from grampus.sdk.callbacks import check_callback
from grampus.sdk.coordination.lifetimes import put_with_ttl
from grampus.sdk.http.subscriptions import Source, Subscription
from grampus.sdk.sessions import Session

T = TypeVar("T")
KV = "/api/v1/kv"
#: Number of keys in one request of `Keys.range`.
PAGE_SIZE = 1000
#: A request that deletes so many keys ends well within its timeout.
DELETES_PER_REQUEST = 1024
#: Minimum number of revisions between the beginnings of two successive histories of a cluster.
HISTORY_STEP = 2**32
_SAFE = frozenset(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_")


class KeyStore:
    """The keys and sessions that the recipes are built on. Threads can share it."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        #: The newest state that was seen, as in SEEN_HEADER.
        self._seen: str | None = None
        self._seen_guard = threading.Lock()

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
        ttl: float | None = None,
    ) -> int:
        """Writes a key, and returns its new revision.

        `if_revision`: write only if the key has this `mod_revision`, or with 0 only if it does not
            exist. Otherwise raises ConditionFailed.
        `session`: delete the key when this session ends. Raises SessionUnknown if it is over.
        `ttl`: delete the key after this many seconds, even if your program has ended. Putting the
            key again restarts that time, or removes it if you pass no `ttl`.
        """
        write = partial(self._put, key, encode_value(value), if_revision)
        if ttl is not None:
            if session is not None:
                raise UsageError("a key ends with its session or after its ttl: pass only one")
            return put_with_ttl(self._transport, key, ttl, write)
        if session is not None:
            session.check()
        return write(None if session is None else session.id)

    def _put(self, key: str, value: bytes, if_revision: int | None, session: int | None) -> int:
        headers = {"Content-Type": "application/octet-stream", **_condition_headers(if_revision)}
        response = self._transport.request(
            "PUT", KV + "/" + _escape(key), content=value, headers=headers, idempotent=False,
            query={"session": session},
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

    def delete_prefix(self, prefix: str) -> int:
        """Deletes all keys that begin with `prefix`, and returns their number.

        Many keys take several revisions. After an error some may be gone already, so call it again.
        """
        count = 0
        while True:
            query = {"prefix": prefix, "limit": DELETES_PER_REQUEST}
            response = self._transport.request("DELETE", KV, query=query, idempotent=False)
            deleted = self._decode(response, _Deleted).deleted
            count += deleted
            if deleted < DELETES_PER_REQUEST:
                return count

    def range(
        self, prefix: str = "", *, limit: int | None = None, stale: bool = False
    ) -> Iterator[Key]:
        """Yields all keys that begin with `prefix`, sorted by their bytes.

        `limit`: at most so many. `stale`: see `get`. The keys are requested in pages, so that
        changes in between may be visible: `snapshot` returns keys of a single revision."""
        for page in self._pages(prefix, limit, stale):
            yield from page.items

    def _pages(self, prefix: str, limit: int | None = None, stale: bool = False) -> Iterator[_Page]:
        after, left = "", limit
        while left is None or left > 0:
            size = PAGE_SIZE if left is None else min(left, PAGE_SIZE)
            query = {"prefix": prefix, "limit": size, "after": after or None}
            page = self._read(KV, query, stale, _Page)
            yield page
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

    def watch(
        self, prefix: str = "", *, first: int | None = None, reconnect_timeout: float | None = 60.0
    ) -> Subscription[KeysChanged]:
        """Yields the changes of keys that begin with `prefix`, until you close the subscription.
        Each item has all changes of one revision.

        `first`: the first revision to return. Default: the next one after this call.
        `reconnect_timeout`: seconds without a server after which it raises ServerUnreachable. With
            None, it waits out any outage.

        Reconnects when a server fails. Raises Compacted when a part of the changes is no longer
        stored, and WrongHistory after a recovery of the cluster, in which some may have been lost:
        then read the keys with `snapshot`, and watch from the next revision on."""
        return self._watch(prefix, first, reconnect_timeout)._start()

    def _watch(
        self, prefix: str, first: int | None, reconnect_timeout: float | None
    ) -> Subscription[KeysChanged]:
        query = {"watch": "true", "prefix": prefix}
        source = Source(KV, KeysChanged, query, {"from": first})
        return Subscription(self._transport, source, reconnect_timeout, on_error=self._forget_seen)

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
            "compare": [with_base64(each) for each in compare],
            "then": [with_base64(each) for each in then],
            "else": [with_base64(each) for each in orelse],
        }
        if session is not None:
            session.check()
            body["session"] = session.id
        response = self._transport.request("POST", KV + ":txn", body=body, idempotent=False)
        return self._decode(response, TxnResult)

    def session(
        self, name: str, ttl: float = 10.0, *, on_lost: Callable[[], object] | None = None
    ) -> Session:
        """Creates a session, which owns locks and ephemeral keys.

            with client.kv.session("me", ttl=10) as session:
                client.kv.put("/app/owner", "10.0.0.7", session=session)

        `name`: for people. `ttl`: seconds after which the session ends when this process has died
        or reaches no server. Default: 10.
        `on_lost`: called once, in another thread, if the session ends before you close it."""
        check_callback(on_lost)
        session = Session(self._transport, name, ttl)
        if on_lost is not None:
            session.on_lost(on_lost)
        return session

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

    def _forget_seen(self, error: GrampusError) -> None:
        """Forgets the state that was seen, if the server has a newer history of the cluster. So the
        next read succeeds there. Answers from an older history are still refused."""
        seen = int((self._seen or ":0").rpartition(":")[2])
        if (
            isinstance(error, WrongHistory)
            and error.revision // HISTORY_STEP >= seen // HISTORY_STEP
        ):
            self._seen = None

    def _remember_seen(self, seen: str | None) -> None:
        """Remembers `seen` if it is the newest state so far, also across cluster histories."""
        if seen is None:
            return
        with self._seen_guard:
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


class _Deleted(msgspec.Struct):
    deleted: int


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


def encode_value(value: object) -> bytes:
    """Returns the bytes of a value. Raises TypeError if it is neither a text nor bytes."""
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    raise TypeError(f"a value is a str or bytes, not {type(value).__name__}")


def with_base64(part: Mapping[str, Any]) -> dict[str, Any]:
    """Returns a condition or operation of a transaction with its values in base64, as JSON
    needs."""
    encoded: dict[str, Any] = {}
    for name, value in part.items():
        if name == "value":
            encoded[name] = base64.b64encode(encode_value(value)).decode()
        else:
            encoded[name] = with_base64(value) if isinstance(value, Mapping) else value
    return encoded
